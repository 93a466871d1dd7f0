//! Counts RPCs by service and method: how many were started, how many ended with which code, and
//! their messages.
//!
//! All series exist from the start, since `rate()` misses the step with which a series appears. A
//! method has an array of numbers, and labels are made only for a scrape. A unary call receives one
//! message, and sends one if it succeeds, so only streams count their messages.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use tonic::Code;

use super::clients::ClientVersions;
use super::{collect, encode_counters};

/// The names that Go's gRPC gives the status codes, by their numbers.
const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// An RPC of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rpc {
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// `unary`, `server_stream` or `bidi_stream`.
    pub kind: &'static str,
}

impl Rpc {
    /// The service and the method of the path.
    pub fn names(&self) -> (&'static str, &'static str) {
        self.path.trim_start_matches('/').split_once('/').unwrap_or((self.path, ""))
    }
}

type Labels = [(&'static str, &'static str); 3];

/// Counters of RPCs.
pub struct RpcMetrics {
    methods: Arc<Methods>,
    clients: Arc<ClientVersions>,
    /// The histograms of the calls' durations. They exist only with `--metrics=extensive`.
    seconds: OnceLock<SecondsFamily>,
}

/// The counts of all methods, from which the `grpc_server_` counters are made at each scrape.
#[derive(Debug, Default)]
struct Methods {
    calls: Mutex<Vec<(Rpc, Arc<Calls>)>>,
    streams: Streams,
}

/// The counts of one method.
#[derive(Debug, Default)]
struct Calls {
    started: Count,
    /// The ended calls, by code.
    handled: [Count; CODE_NAMES.len()],
}

/// The messages of streaming calls, which their services count.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    pub watch_requests: Count,
    pub watch_responses: Count,
    pub keep_alive_requests: Count,
    pub keep_alive_responses: Count,
    pub snapshot_responses: Count,
    pub observe_responses: Count,
    pub record_responses: Count,
    pub range_responses: Count,
}

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

type SecondsFamily = Family<Labels, Histogram, fn() -> Histogram>;

/// Upper bounds of the buckets, in seconds, as in Go's gRPC.
const SECONDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

impl RpcMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        RpcMetrics {
            methods: collect(registry, Methods::default()),
            clients: collect(registry, ClientVersions::default()),
            seconds: OnceLock::new(),
        }
    }

    pub(super) fn measure_time(&self, registry: &mut Registry) {
        let new: fn() -> Histogram = || Histogram::new(SECONDS);
        let seconds = SecondsFamily::new_with_constructor(new);
        if self.seconds.set(seconds.clone()).is_ok() {
            super::register(registry, "grpc_server_handling_seconds", "Seconds that RPCs took", seconds);
        }
    }

    /// The counters of one RPC.
    pub fn call(&self, rpc: Rpc) -> RpcCounters {
        let mut all = self.methods.calls.lock().unwrap_or_else(PoisonError::into_inner);
        let calls = match all.iter().find(|(known, _)| *known == rpc) {
            Some((_, calls)) => Arc::clone(calls),
            None => {
                let calls = Arc::default();
                all.push((rpc, Arc::clone(&calls)));
                calls
            }
        };
        let seconds = self.seconds.get().map(|seconds| seconds.get_or_create_owned(&labels(rpc)));
        RpcCounters { calls, seconds }
    }

    /// Counts a call by the value of its metadata `client-api-version`.
    pub fn count_client(&self, version: Option<&[u8]>, is_stream: bool) {
        self.clients.count(version, is_stream);
    }

    /// The number of successful calls about keys, leases, locks and elections.
    pub(crate) fn answered(&self) -> u64 {
        const SERVICES: [&str; 4] =
            ["etcdserverpb.KV", "etcdserverpb.Lease", "v3lockpb.Lock", "v3electionpb.Election"];
        let all = self.methods.calls.lock().unwrap_or_else(PoisonError::into_inner);
        let counted = all.iter().filter(|(rpc, _)| SERVICES.contains(&rpc.names().0));
        counted.map(|(_, calls)| calls.handled[Code::Ok as usize].get()).sum()
    }

    pub(crate) fn streams(&self) -> &Streams {
        &self.methods.streams
    }
}

impl Methods {
    /// The messages that the calls of a method have received and sent.
    fn messages(&self, rpc: Rpc, calls: &Calls) -> (u64, u64) {
        let streams = &self.streams;
        let started = calls.started.get();
        match rpc.names() {
            ("etcdserverpb.Watch", _) => (streams.watch_requests.get(), streams.watch_responses.get()),
            (_, "LeaseKeepAlive") => (streams.keep_alive_requests.get(), streams.keep_alive_responses.get()),
            (_, "Snapshot") => (started, streams.snapshot_responses.get()),
            (_, "RangeStream") => (started, streams.range_responses.get()),
            (_, "Record") => (started, streams.record_responses.get()),
            (_, "Observe") => (started, streams.observe_responses.get()),
            // Only the first response of each call is counted, which has the health at its start.
            ("grpc.health.v1.Health", "Watch") => (started, started),
            _ => (started, calls.handled[Code::Ok as usize].get()),
        }
    }
}

impl Collector for Methods {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let all = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
        let started = all.iter().map(|(rpc, calls)| (labels(*rpc), calls.started.get()));
        encode_counters(&mut encoder, "grpc_server_started", "RPCs begun.", started)?;

        let handled = all.iter().flat_map(|(rpc, calls)| {
            let [method, service, kind] = labels(*rpc);
            let codes = CODE_NAMES.into_iter().zip(&calls.handled);
            codes.map(move |(code, count)| ([("grpc_code", code), method, service, kind], count.get()))
        });
        encode_counters(&mut encoder, "grpc_server_handled", "RPCs ended, by code.", handled)?;

        let messages = all.iter().map(|(rpc, calls)| (labels(*rpc), self.messages(*rpc, calls)));
        let received = messages.clone().map(|(labels, (received, _))| (labels, received));
        encode_counters(&mut encoder, "grpc_server_msg_received", "Messages received.", received)?;
        let sent = messages.map(|(labels, (_, sent))| (labels, sent));
        encode_counters(&mut encoder, "grpc_server_msg_sent", "Messages sent.", sent)
    }
}

/// The handles with which the calls of one method are counted and, if need be, timed.
pub struct RpcCounters {
    calls: Arc<Calls>,
    seconds: Option<Histogram>,
}

impl RpcCounters {
    /// Counts a start.
    pub fn begin(&self) {
        self.calls.started.add(1);
    }

    /// Whether [`RpcCounters::took`] is of use.
    pub fn measures_time(&self) -> bool {
        self.seconds.is_some()
    }

    /// Records how long a call took.
    pub fn took(&self, time: Duration) {
        if let Some(seconds) = &self.seconds {
            seconds.observe(time.as_secs_f64());
        }
    }

    /// Counts an end.
    pub fn end(&self, code: Code) {
        self.calls.handled[code as usize].add(1);
    }
}

fn labels(rpc: Rpc) -> Labels {
    let (service, method) = rpc.names();
    [("grpc_method", method), ("grpc_service", service), ("grpc_type", rpc.kind)]
}
