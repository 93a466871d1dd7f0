//! The contents of the lines that a [`TraceWriter`](super::TraceWriter) writes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::json::DebugJson;
use crate::{Effect, Input, Machine, Mono, NodeId, SendId, Stamp, View, Weight};

/// The first line of a trace.
#[derive(Clone, Copy, Debug, Default)]
pub struct TraceHeader<'a> {
    /// The machine's name.
    pub machine: &'a str,
    /// The seed of a simulated run.
    pub seed: Option<u64>,
    /// The nodes, in the order of the components of vector clocks.
    pub nodes: &'a [NodeId],
    /// The letters of roles with their names.
    pub roles: &'a [(char, &'a str)],
    /// The names of nodes that are not called `n1`, `n2` and so on.
    pub names: &'a [(NodeId, &'a str)],
    /// A title for people.
    pub title: Option<&'a str>,
}

/// The input of a step as a trace shows it. A driver takes it before the step consumes the input.
#[derive(Clone, Debug)]
pub struct TraceInput {
    pub(super) json: String,
    pub(super) weight: Weight,
    pub(super) is_start: bool,
}

impl TraceInput {
    /// Describes an input. `cause` is the id of the message that it delivers.
    pub fn of<M: Machine>(input: &Input<M>, cause: Option<SendId>) -> Self {
        let json = match input {
            Input::Start { saved } => format!("\"start\",\"saved\":{}", saved.len()),
            Input::Receive { from, message } => {
                let (from, message) = (from.0, DebugJson(message));
                match cause {
                    Some(SendId(id)) => format!("\"receive\",\"from\":{from},\"m\":{id},\"b\":{message}"),
                    None => format!("\"receive\",\"from\":{from},\"b\":{message}"),
                }
            }
            Input::Fire(timer) => format!("\"fire\",\"b\":{}", DebugJson(timer)),
            Input::Command { id, command } => {
                format!("\"command\",\"id\":{},\"b\":{}", id.0, DebugJson(command))
            }
            Input::Durable(ticket) => format!("\"durable\",\"ticket\":{}", ticket.0),
            Input::Done(done) => format!("\"done\",\"b\":{}", DebugJson(done)),
            Input::Link { peer, up } => format!("\"link\",\"peer\":{},\"up\":{up}", peer.0),
        };
        TraceInput { json, weight: Weight::of_input(input), is_start: matches!(input, Input::Start { .. }) }
    }
}

/// A step with all that is known about it.
#[derive(Debug)]
pub struct TraceStep<'a, M: Machine> {
    /// The number of the step, from 0.
    pub number: u64,
    /// The node.
    pub node: NodeId,
    /// The time.
    pub time: Mono,
    /// The input.
    pub input: &'a TraceInput,
    /// The effects, in order.
    pub effects: &'a [Effect<M>],
    /// The id of the first message sent. The others follow in order.
    pub first_send: SendId,
    /// The kinds of the messages sent, in order; empty if they are not known.
    pub kinds: &'a [&'a str],
    /// The letter of the node's role after the step.
    pub role: Option<char>,
    /// The whole state after the step. The writer writes the entries that have changed.
    pub state: Option<View>,
    /// The logical clocks.
    pub stamp: Option<&'a Stamp>,
}

/// A fault, for the lines at its beginning and its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceFault {
    /// The fault's number in its run.
    pub number: u64,
    /// Its kind, such as `partition`.
    pub kind: String,
    /// Its line in a script of faults.
    pub line: String,
    /// The nodes that it names.
    pub nodes: Vec<NodeId>,
    /// The groups that it separates.
    pub groups: Vec<Vec<NodeId>>,
}

/// The verdict on the properties of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceVerdict {
    /// The properties that hold.
    pub holds: Vec<String>,
    /// The violated properties, each with a sentence that says how.
    pub violated: Vec<(String, String)>,
    /// The properties that the run could not judge.
    pub unjudged: Vec<String>,
}
