//! The workloads of a benchmark, and the clients that run them.

use bytes::Bytes;
use clap::ValueEnum;
use synod_api::etcdserverpb::{LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, RangeRequest};
use synod_check::specification::key_value::Request;

use crate::convert::{self, Call};
use crate::generator::{Generator, Keys};
use crate::history::History;
use crate::rng::Rng;
use crate::supply::Values;

/// Leases live longer than any run, so that none expires during it.
const LEASE_SECONDS: i64 = 3_600;

/// The kind of requests that clients send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// Writes of one key
    Put,
    /// Linearizable reads of one key
    Get,
    /// Serializable reads of one key
    GetSerializable,
    /// A mix of reads and writes of one key (see --reads)
    Mixed,
    /// Compare-and-swap transactions on one key
    Cas,
    /// A mix of all kinds of reads, writes and transactions (see --reads)
    Requests,
    /// Linearizable reads of consecutive keys (see --list-keys)
    List,
    /// One writer and many watchers; measures the time from a put to its event
    Watch,
    /// Leases that are granted and revoked in turn
    Lease,
}

/// How keys are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Distribution {
    /// All keys are equally likely
    Even,
    /// A few keys get most of the requests (Zipf's law)
    Skewed,
    /// The keys are used in order
    Sequential,
}

/// The settings that all clients of a benchmark share.
#[derive(Clone, Debug)]
pub struct Load {
    /// What [`Client::next_call`] returns.
    pub workload: Workload,
    /// All clients choose among these keys.
    pub keys: Keys,
    /// How a key is chosen.
    pub distribution: Distribution,
    /// The share of reads in a mix, in percent.
    pub reads_percent: u64,
    /// The value of unrecorded puts, unless a client has [others](Client::with_values). Recorded
    /// values are unique, and have the same size.
    pub value: Bytes,
    /// The clients have the numbers below this.
    pub clients: u64,
    /// An empty history, if the clients record one.
    pub history: Option<History>,
}

/// A client with one request at a time. Its requests depend on its number and on earlier answers.
#[derive(Debug)]
pub struct Client {
    load: Load,
    number: u64,
    generator: Generator,
    values: Values,
    /// The position in a sequential order of keys. It advances by the number of clients.
    turn: u64,
    /// The request in flight, if its answer is recorded or the generator learns from it.
    pending: Option<Request>,
    /// Whether the request in flight grants a lease.
    is_granting: bool,
    /// The lease that was granted last, until the next request revokes it.
    lease: Option<i64>,
}

impl Client {
    /// Creates the client with this number, which is below [`Load::clients`].
    pub fn new(number: u64, load: Load) -> Self {
        let generator = Generator::new(number, Rng::new(0, number), load.keys.clone(), load.value.len());
        let values = Values::same(load.value.clone());
        Self { load, number, generator, values, turn: number, pending: None, is_granting: false, lease: None }
    }

    /// Takes the values of unrecorded puts from `values`.
    #[must_use]
    pub fn with_values(self, values: Values) -> Self {
        Self { values, ..self }
    }

    /// The history that this client has recorded.
    pub fn into_history(self) -> Option<History> {
        self.load.history
    }

    /// The next request. [`Client::complete`] takes its response.
    pub fn next_call(&mut self) -> Call {
        // The number of a key, whereas `self.number` is that of the client.
        let number = self.choose();
        let Load { workload, ref keys, reads_percent, clients, ref history, .. } = self.load;
        let generator = &mut self.generator;
        let is_get = matches!(workload, Workload::Get | Workload::GetSerializable)
            || workload == Workload::Mixed && generator.rng.percent(reads_percent);
        let serializable = workload == Workload::GetSerializable;

        let request = match workload {
            Workload::Lease => return self.lease(),
            Workload::List => return Call::Range(convert::range(&keys.span(number, keys.per_range))),
            Workload::Requests => generator.request(number, reads_percent),
            Workload::Cas if history.is_some() => {
                let value = generator.new_value();
                generator.swap(&keys.key(number), value)
            }
            // Each client swaps its own keys, so that only keys of an earlier run make a swap fail.
            Workload::Cas => {
                generator.swap(&keys.key(number - number % clients + self.number), self.values.take())
            }
            _ if history.is_some() && is_get => Request::get(keys.key(number)),
            _ if history.is_some() => generator.put(&keys.key(number)),
            // Unrecorded puts and gets skip the model and their responses, which saves CPU time.
            _ if is_get => {
                return Call::Range(RangeRequest {
                    key: keys.key(number).into(),
                    serializable,
                    ..Default::default()
                });
            }
            _ => return Call::put(keys.key(number), self.values.take()),
        };

        if let Some(history) = &mut self.load.history {
            history.invoke(self.number, &request);
        }
        match Call::of(self.pending.insert(request)) {
            Call::Range(range) => Call::Range(RangeRequest { serializable, ..range }),
            call => call,
        }
    }

    /// Handles the response, or `None` if the request failed. Fails if the response is malformed.
    pub fn complete(&mut self, response: Option<Bytes>) -> Result<(), String> {
        if self.is_granting {
            self.is_granting = false;
            let granted = response.map(convert::decode::<LeaseGrantResponse>).transpose()?;
            self.lease = granted.map(|lease| lease.id);
            return Ok(());
        }

        let Some(request) = self.pending.take() else { return Ok(()) };
        let parsed = response.map(|message| convert::answer(&request, message)).transpose();
        let answer = match &parsed {
            Ok(Some((answer, _term))) => Some(answer),
            Ok(None) | Err(_) => None,
        };
        if let Some(history) = &mut self.load.history {
            history.complete(self.number, &request, answer);
        }
        if let Some(answer) = answer {
            self.generator.learn(&request, answer);
        }
        parsed.map(drop)
    }

    /// Grants a lease, or revokes the one that the last call has granted.
    fn lease(&mut self) -> Call {
        self.is_granting = self.lease.is_none();
        match self.lease.take() {
            Some(id) => Call::Revoke(LeaseRevokeRequest { id }),
            None => Call::Grant(LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 }),
        }
    }

    /// The number of the next key.
    fn choose(&mut self) -> u64 {
        /// The number of different fractions that a skewed choice draws from.
        const STEPS: u64 = 1 << 31;
        let keys = self.load.keys.count;
        match self.load.distribution {
            Distribution::Even => self.generator.rng.below(keys),
            Distribution::Skewed => {
                // The logarithm of the rank is uniform, so rank n is chosen in proportion to 1/n.
                let share = self.generator.rng.below(STEPS) as f64 / STEPS as f64;
                ((keys as f64).powf(share) as u64 - 1).min(keys - 1)
            }
            Distribution::Sequential => {
                self.turn += self.load.clients;
                self.turn % keys
            }
        }
    }
}
