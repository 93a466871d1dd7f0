//! The workloads of a benchmark, and the clients that run them.
//!
//! A run may *record* a history for a checker. Its requests are then made as a `Request` of the
//! checker's model, with unique values, and are converted into a `Call` of the API. Unrecorded puts
//! and gets skip the model and ignore their responses, which saves CPU time. Lists and leases are
//! never recorded.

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
        let key_number = self.choose_key();
        let reads_percent = self.load.reads_percent;
        match self.load.workload {
            Workload::Put | Workload::Watch => self.put(key_number),
            Workload::Get | Workload::GetSerializable => self.get(key_number),
            Workload::Mixed => {
                let is_get = self.generator.rng.percent(reads_percent);
                if is_get { self.get(key_number) } else { self.put(key_number) }
            }
            Workload::Cas => self.swap(key_number),
            Workload::Requests => {
                let request = self.generator.request(key_number, reads_percent);
                self.track(request)
            }
            Workload::List => {
                let keys = &self.load.keys;
                Call::Range(convert::range(&keys.span(key_number, keys.per_range)))
            }
            Workload::Lease => self.grant_or_revoke(),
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

    fn put(&mut self, key_number: u64) -> Call {
        let key = self.load.keys.key(key_number);
        if self.load.history.is_none() {
            return Call::put(key, self.values.take());
        }
        let request = self.generator.put(&key);
        self.track(request)
    }

    fn get(&mut self, key_number: u64) -> Call {
        let key = self.load.keys.key(key_number);
        if self.load.history.is_none() {
            let serializable = self.load.workload == Workload::GetSerializable;
            return Call::Range(RangeRequest { key: key.into(), serializable, ..Default::default() });
        }
        self.track(Request::get(key))
    }

    /// A compare-and-swap. It is tracked even without a history, because the generator learns the
    /// key's revision from the answer.
    fn swap(&mut self, key_number: u64) -> Call {
        let request = if self.load.history.is_some() {
            let value = self.generator.new_value();
            self.generator.swap(&self.load.keys.key(key_number), value)
        } else {
            // Each client swaps its own keys, so that only keys of an earlier run make a swap fail.
            // With four clients, client 1 has the keys 1, 5, 9 and so on.
            let own_number = key_number - key_number % self.load.clients + self.number;
            self.generator.swap(&self.load.keys.key(own_number), self.values.take())
        };
        self.track(request)
    }

    /// Notes a request of the model as pending, also in the history if there is one, and returns
    /// its call.
    fn track(&mut self, request: Request) -> Call {
        if let Some(history) = &mut self.load.history {
            history.invoke(self.number, &request);
        }
        let serializable = self.load.workload == Workload::GetSerializable;
        match Call::of(self.pending.insert(request)) {
            Call::Range(range) => Call::Range(RangeRequest { serializable, ..range }),
            call => call,
        }
    }

    /// Grants a lease, or revokes the one that the last call has granted.
    fn grant_or_revoke(&mut self) -> Call {
        self.is_granting = self.lease.is_none();
        match self.lease.take() {
            Some(id) => Call::Revoke(LeaseRevokeRequest { id }),
            None => Call::Grant(LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 }),
        }
    }

    /// The number of the next key.
    fn choose_key(&mut self) -> u64 {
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
