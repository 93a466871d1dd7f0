//! [`Workload`]: the requests of a test, and the [`Judge`] of their replies.

mod clocks;
mod commit;
mod counter;
mod election;
mod failover;
mod history;
mod kafka;
mod keys;
mod registers;
mod set;
mod stateless;
mod transactions;

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use synod_check::model::Model;
use synod_machine::{NodeId, RequestId};
use synod_sim::{Step, Stream, Violation};

use crate::message::{Message, Names};
use crate::node::Node;

/// The property that a node violates by breaking the protocol or a limit.
pub const PROTOCOL: &str = "protocol";

/// A kind of test.
#[derive(Debug)]
pub struct Workload {
    /// Its name.
    pub name: &'static str,
    /// The properties that its judge checks.
    pub properties: &'static [&'static str],
    /// The kinds of requests that must succeed after the faults.
    pub(crate) requests: &'static [&'static str],
    /// The error codes that are results, and no failures.
    pub(crate) answers: &'static [u64],
    pub(crate) clients_per_node: u64,
    pub(crate) timeout_millis: u64,
    /// Whether the nodes get time to converge before the last reads.
    pub(crate) converges: bool,
    /// Whether every request must succeed as long as no node stops.
    pub(crate) is_total: bool,
    pub(crate) has_topology: bool,
    pub(crate) judge: fn(&Parameters, &mut Stream) -> Box<dyn Judge>,
}

/// The settings that judges need. `Setup` describes them.
pub struct Parameters {
    pub nodes: u64,
    pub length: Duration,
    pub models: Vec<Model>,
    pub keys: u64,
    pub writes_per_key: u64,
    pub transaction_length: u64,
}

const USUAL: Workload = Workload {
    name: "",
    properties: &[],
    requests: &[],
    answers: &[],
    clients_per_node: 1,
    timeout_millis: 5_000,
    converges: false,
    is_total: false,
    has_topology: false,
    judge: |_, _| Box::new(stateless::Echo),
};

/// Maelstrom's workloads.
pub const MAELSTROM: &[Workload] = &[
    stateless::ECHO,
    stateless::UNIQUE_IDS,
    set::BROADCAST,
    set::G_SET,
    counter::G_COUNTER,
    counter::PN_COUNTER,
    registers::LIN_KV,
    kafka::KAFKA,
    transactions::LIST_APPEND,
    transactions::RW_REGISTER,
];

pub use clocks::{LAMPORT, VECTOR};
pub use commit::{COMMIT, COMMIT_WITHOUT_FAULTS};
pub use election::ELECTION;
pub use failover::{FAILOVER, REPLICATION};
pub use registers::LIN_KV;
pub use set::BROADCAST_TO_ALL;

/// The clients of one run. It makes their requests, and checks the properties.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Judge {
    /// A client's next request, and the node that gets it.
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)>;

    /// The same after the recovery. It is called for one client of each node, until nothing is
    /// [missing](Judge::missing).
    fn last(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        None
    }

    fn begin(&mut self, call: &Call) {}

    fn end(&mut self, call: &Call, outcome: &Outcome, now: Duration) -> Result<(), Violation>;

    /// A node has taken a step. `input` is the message or request that it got.
    fn observe(&mut self, step: &Step<'_, Node>, input: Option<&Message>) -> Result<(), Violation> {
        Ok(())
    }

    /// Whether all messages between nodes are lost.
    fn cuts_links(&self) -> bool {
        false
    }

    /// All faults have ended.
    fn heal(&mut self) {}

    /// What further requests must still achieve after the faults, as a clause.
    fn unproven(&self) -> Option<String> {
        None
    }

    /// What has yet to happen after the faults, as a clause.
    fn missing(&self, survivors: &[NodeId], names: Names) -> Option<String> {
        None
    }

    /// Checks the history so far as a whole.
    fn judge(&mut self) -> Result<(), Box<Explained>> {
        Ok(())
    }

    /// Why the last judgement proves nothing, if so.
    fn doubt(&self) -> Option<String> {
        None
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }

    /// The history in the format of `synod check`.
    fn history(&self) -> Option<&str> {
        None
    }
}

/// The occasion for a client to send a request.
pub struct Turn<'a> {
    pub client: usize,
    /// The client's own node.
    pub node: NodeId,
    pub now: Duration,
    pub draw: &'a mut Stream,
}

/// A request that has been sent.
pub struct Call {
    pub id: RequestId,
    pub client: usize,
    pub node: NodeId,
    /// The name of that node.
    pub name: String,
    pub kind: &'static str,
    pub request: Value,
    pub sent: Duration,
    pub is_last: bool,
}

pub enum Outcome {
    Ok(Message),
    /// The request had no effect, for the reason with this code.
    Refused(u64),
    /// It may have had an effect, or may still have one.
    Unknown,
}

/// A violation with lines that explain it, and the requests that show it.
pub struct Explained {
    pub violation: Violation,
    pub details: String,
    pub witness: Vec<RequestId>,
}

impl Call {
    /// The request as the subject of a sentence. Diagrams mark the requests that a sentence names.
    pub fn words(&self) -> String {
        format!("the `{}` at {} (request {})", self.kind, self.name, self.id.0)
    }

    pub fn violation(&self, property: &str, clause: &str) -> Violation {
        Violation::new(property, [self.node], format!("{} {clause}", self.words()))
    }

    /// A field of the reply. `what` describes its type.
    pub fn field<T: DeserializeOwned>(
        &self,
        reply: &Message,
        name: &str,
        what: &str,
    ) -> Result<T, Violation> {
        reply
            .get(name)
            .ok_or_else(|| self.violation(PROTOCOL, &format!("got `{reply:?}`; expected {what} as `{name}`")))
    }

    /// A number that the workload has put into the request.
    pub fn number(&self, name: &str) -> i64 {
        self.request[name].as_i64().expect("the workload has written a number")
    }
}

/// The clause about the first node that has not answered its last read.
fn unread(survivors: &[NodeId], names: Names, has_answered: impl Fn(&NodeId) -> bool) -> Option<String> {
    let node = survivors.iter().find(|node| !has_answered(node))?;
    Some(format!("{} has not answered its last read", names.of(*node)))
}
