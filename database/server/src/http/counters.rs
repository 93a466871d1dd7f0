//! Counts the calls of each method, from their start to their end.

use std::sync::Arc;
use std::time::Instant;

use synod_api::{Kind, RpcMethod};
use tonic::Code;

use crate::accounting::Entry;
use crate::metrics::{Metrics, Rpc, RpcCounters};

/// The counters of every method, in the order of [`RpcMethod::ALL`].
pub struct MethodCounters(Vec<RpcCounters>);

impl MethodCounters {
    pub fn new(metrics: &Metrics) -> Self {
        let counters = |method: &RpcMethod| {
            let kind = match method.kind() {
                Kind::Unary => "unary",
                Kind::ServerStream => "server_stream",
                Kind::BidiStream => "bidi_stream",
            };
            metrics.rpc.call(Rpc { path: method.path(), kind })
        };
        MethodCounters(RpcMethod::ALL.iter().map(counters).collect())
    }

    /// Counts the start of an RPC.
    pub fn start(self: &Arc<Self>, method: RpcMethod) -> ActiveRpc {
        let counters = &self.0[method as usize];
        counters.begin();
        let began = counters.measures_time().then(Instant::now);
        ActiveRpc {
            counters: Arc::clone(self),
            method,
            began,
            deadline: None,
            has_codes_of_3_6: false,
            entry: None,
            code: Code::Cancelled,
        }
    }
}

/// A started RPC. Its end is counted when it is dropped: as cancelled, unless [`ActiveRpc::end`]
/// gives another code.
pub struct ActiveRpc {
    counters: Arc<MethodCounters>,
    pub method: RpcMethod,
    /// The start, if durations are measured.
    began: Option<Instant>,
    /// When the client stops waiting.
    pub deadline: Option<tokio::time::Instant>,
    /// Whether the client knows the error codes of etcd 3.6, and not those of 3.5.
    pub has_codes_of_3_6: bool,
    /// The record for `synod top` and the logs, if the call's response is a stream. Other calls
    /// keep their records in their futures.
    pub entry: Option<Box<Entry>>,
    /// The code under which the end is counted.
    code: Code,
}

impl ActiveRpc {
    /// Counts the end with this code, by dropping `self`.
    pub fn end(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for ActiveRpc {
    fn drop(&mut self) {
        let counters = &self.counters.0[self.method as usize];
        counters.end(self.code);
        if let Some(began) = self.began {
            counters.took(began.elapsed());
        }
    }
}
