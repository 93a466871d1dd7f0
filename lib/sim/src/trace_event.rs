//! [`TraceEvent`]: a step, the fate of a message, or something that the world did.

use synod_machine::{Fate, Machine, Mono, NodeId, Record, SendId, View};

/// One event of a trace.
pub enum TraceEvent<M: Machine> {
    /// A machine took a step.
    Record {
        /// The step.
        record: Record<M>,
        /// The node's role after the step; see [`crate::Subject::role`].
        role: char,
        /// The kinds of the messages it sent; see [`crate::Subject::message_kind`].
        kinds: Vec<&'static str>,
        /// The machine's state after the step, if states are kept; see
        /// [`crate::World::keep_states`].
        state: View,
    },
    /// A message was delivered or lost.
    Fate {
        /// True time.
        time: Mono,
        /// The message.
        id: SendId,
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// Its fate.
        fate: Fate,
    },
    /// The world did something.
    World {
        /// True time.
        time: Mono,
        /// The node, if only one is affected.
        node: Option<NodeId>,
        /// The kind of event: `crash`, `start`, `fault` and others.
        kind: &'static str,
        /// A description.
        what: String,
    },
}
