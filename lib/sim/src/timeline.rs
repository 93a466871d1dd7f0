//! A [`Timeline`]: the events of a run without the types of its machine, for exports, comparisons
//! and pictures.

use synod_machine::{Fate, Input, Mono, NodeId, SendId};

use crate::erased::Erased;
use crate::{TraceEvent, display};

/// The recorded events of a run: each step with its input, effects, sends and state, the fate of
/// each message, and everything that the world did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    /// The nodes.
    pub nodes: Vec<NodeId>,
    /// The events, in order.
    #[deprecated(note = "use the method `events`")]
    pub shots: Vec<TimelineEvent>,
}

/// One event of a [`Timeline`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimelineEvent {
    /// True time.
    pub time: Mono,
    /// The event.
    pub shown: Shown,
}

/// The content of a [`TimelineEvent`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shown {
    /// A machine took a step.
    Step {
        /// The record's number.
        number: u64,
        /// The node.
        node: NodeId,
        /// The message that was received, if one was.
        cause: Option<SendId>,
        /// The input as text.
        input: String,
        /// The effects as text.
        effects: Vec<String>,
        /// The messages sent.
        sends: Vec<Sent>,
        /// The node's role after the step; see [`crate::Subject::role`].
        role: char,
        /// The state after the step, if states were kept.
        state: Vec<(String, String)>,
    },
    /// A message was delivered or lost.
    Fate {
        /// The message.
        id: SendId,
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// Its fate.
        fate: Fate,
    },
    /// The world did something, such as a fault.
    World {
        /// The node, if only one is affected.
        node: Option<NodeId>,
        /// The kind of event; see [`TraceEvent::World`].
        kind: &'static str,
        /// A description.
        what: String,
    },
}

/// A sent message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sent {
    /// Its id.
    pub id: SendId,
    /// The receiver.
    pub to: NodeId,
    /// Its kind; see [`crate::Subject::message_kind`].
    pub kind: &'static str,
    /// The message as text.
    pub text: String,
}

impl Timeline {
    /// The events, in order.
    #[expect(deprecated, reason = "the field keeps its public name")]
    pub fn events(&self) -> &[TimelineEvent] {
        &self.shots
    }

    /// The index of the first event that differs from the other timeline's; none if all are equal.
    pub fn first_difference(&self, other: &Timeline) -> Option<usize> {
        let (mine, theirs) = (self.events(), other.events());
        let same = mine.iter().zip(theirs).take_while(|(mine, theirs)| mine == theirs).count();
        (same < mine.len().max(theirs.len())).then_some(same)
    }
}

impl TimelineEvent {
    /// The event in one line, without its time.
    pub fn words(&self) -> String {
        match &self.shown {
            Shown::Step { number, node, input, .. } => format!("e{number} {node} {input}"),
            Shown::Fate { id, from, to, fate } => format!("{id} {from}→{to} {}", display::fate(fate)),
            Shown::World { node: Some(node), kind, what } => format!("{kind} {node} {what}"),
            Shown::World { node: None, kind, what } => format!("{kind} {what}"),
        }
    }

    pub(crate) fn of(event: &TraceEvent<Erased>) -> Self {
        let (time, shown) = match event {
            TraceEvent::Record { record, role, kinds, state } => {
                let sends = record.sends().zip(kinds).map(|((id, to, message), kind)| Sent {
                    id,
                    to,
                    kind,
                    text: display::short(message),
                });
                let shown = Shown::Step {
                    number: record.number,
                    node: record.node,
                    cause: record.cause.filter(|_| matches!(record.input, Input::Receive { .. })),
                    input: display::input(&record.input),
                    effects: record.effects.iter().map(display::effect).collect(),
                    sends: sends.collect(),
                    role: *role,
                    state: state.listed().cloned().collect(),
                };
                (record.time, shown)
            }
            TraceEvent::Fate { time, id, from, to, fate } => {
                (*time, Shown::Fate { id: *id, from: *from, to: *to, fate: fate.clone() })
            }
            TraceEvent::World { time, node, kind, what } => {
                (*time, Shown::World { node: *node, kind, what: what.clone() })
            }
        };
        TimelineEvent { time, shown }
    }
}
