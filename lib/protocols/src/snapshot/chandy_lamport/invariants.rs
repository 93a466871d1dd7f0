//! The invariants of every snapshot, checked against all messages that were sent and received.
//!
//! - *Consistent cut* (Chandy and Lamport 1985, section 2.1; theorem 1): if a message was received
//!   before its receiver recorded its state, it was sent before its sender did. Checked by the
//!   happens-before relation of the run.
//! - *Channel states* (section 3.2): exactly the messages that were sent before the sender recorded
//!   its state, and not received before the receiver did, in order if channels are FIFO.
//! - *One marker* per directed channel and snapshot (section 3.2).

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use synod_machine::NodeId;

use super::{GlobalState, SnapshotId};
use crate::clocks::happens_before::{EventId, Execution};

/// A directed channel: sender and receiver.
type Channel = (NodeId, NodeId);

/// The events of a run. `T` is the type of the application's messages.
#[derive(Clone, Debug)]
pub struct History<T> {
    /// The happens-before relation of all sends, receives and recordings.
    execution: Execution,
    /// All messages of each channel, in the order in which they were sent.
    channels: BTreeMap<Channel, Vec<SentMessage<T>>>,
    /// For each snapshot, the event at which each node recorded its state.
    cuts: BTreeMap<SnapshotId, BTreeMap<NodeId, EventId>>,
    /// How many markers of each snapshot were sent on each channel. More than one is a violation.
    markers: BTreeMap<(SnapshotId, Channel), u64>,
    is_fifo: bool,
}

/// A message of the application.
#[derive(Clone, Debug)]
struct SentMessage<T> {
    message: T,
    sent: EventId,
    received: Option<EventId>,
}

impl<T> Default for History<T> {
    fn default() -> Self {
        History {
            execution: Execution::default(),
            channels: BTreeMap::new(),
            cuts: BTreeMap::new(),
            markers: BTreeMap::new(),
            is_fifo: true,
        }
    }
}

impl<T: Clone + PartialEq + core::fmt::Debug> History<T> {
    /// Makes this a history of channels that may reorder, so the order of the messages in transit
    /// is not checked.
    #[must_use]
    pub fn unordered(mut self) -> Self {
        self.is_fifo = false;
        self
    }

    /// Records that a message was sent. Returns its index on the channel.
    pub fn sent(&mut self, from: NodeId, to: NodeId, message: T) -> usize {
        let sent = self.execution.event(from, None);
        let channel = self.channels.entry((from, to)).or_default();
        channel.push(SentMessage { message, sent, received: None });
        channel.len() - 1
    }

    /// Records that the message with this index on the channel was received.
    pub fn received(&mut self, from: NodeId, to: NodeId, index: usize) {
        let Some(message) = self.channels.get_mut(&(from, to)).and_then(|channel| channel.get_mut(index))
        else {
            return;
        };
        let received = self.execution.event(to, Some(message.sent));
        // If a message is repeated, the first receive counts.
        message.received.get_or_insert(received);
    }

    /// Records that a marker was sent.
    ///
    /// # Errors
    /// If this is not the first marker of the snapshot on this channel.
    pub fn marker(&mut self, from: NodeId, to: NodeId, id: SnapshotId) -> Result<(), String> {
        let sent = self.markers.entry((id, (from, to))).or_insert(0);
        *sent += 1;
        if *sent == 1 {
            return Ok(());
        }
        Err(format!("one marker a channel: {from} sent {sent} markers of snapshot {id} to {to}"))
    }

    /// Number of messages so far.
    pub fn messages(&self) -> u64 {
        self.channels.values().map(|channel| channel.len() as u64).sum()
    }

    /// Number of markers of a snapshot so far.
    pub fn markers(&self, id: SnapshotId) -> u64 {
        self.markers.iter().filter(|((of, _), _)| *of == id).map(|(_, count)| *count).sum()
    }

    /// Records that a node recorded its state.
    pub fn recorded(&mut self, node: NodeId, id: SnapshotId) {
        let event = self.execution.event(node, None);
        self.cuts.entry(id).or_default().entry(node).or_insert(event);
    }

    /// Checks that a complete snapshot is a consistent cut with the right channel states.
    ///
    /// # Errors
    /// A sentence with the expected and the found state.
    pub fn completed<S>(&self, state: &GlobalState<S, T>) -> Result<(), String> {
        let id = state.id;
        let empty = BTreeMap::new();
        let cut = self.cuts.get(&id).unwrap_or(&empty);
        if let Err(message) = self.execution.check_cut(cut) {
            let from = self.execution.node(message.send);
            let to = self.execution.node(message.receive);
            return Err(format!(
                "consistent cut: in snapshot {id} a message of {from} was received before {to} recorded, but sent after {from} did"
            ));
        }

        for ((from, to), messages) in &self.channels {
            let expected = in_transit(messages, cut.get(from), cut.get(to));
            let part = state.parts.get(to);
            let found = part.and_then(|part| part.channels.get(from)).map_or(&[][..], Vec::as_slice);
            let is_right = if self.is_fifo {
                expected == found.iter().collect::<Vec<_>>()
            } else {
                are_same(&expected, found)
            };
            if !is_right {
                return Err(format!(
                    "channel state: in snapshot {id} expected {expected:?} in transit from {from} to {to}, found {found:?}"
                ));
            }
        }
        Ok(())
    }
}

/// Whether both have the same messages, in any order.
fn are_same<T: PartialEq>(expected: &[&T], found: &[T]) -> bool {
    let mut left: Vec<&T> = expected.to_vec();
    for message in found {
        let Some(index) = left.iter().position(|other| *other == message) else { return false };
        left.swap_remove(index);
    }
    left.is_empty()
}

/// The messages that were sent before the sender recorded its state, and not received before the
/// receiver did. `sender` and `receiver` are the events of those two recordings.
fn in_transit<'a, T>(
    messages: &'a [SentMessage<T>],
    sender: Option<&EventId>,
    receiver: Option<&EventId>,
) -> Vec<&'a T> {
    let sent = |message: &&SentMessage<T>| sender.is_some_and(|recorded| message.sent < *recorded);
    let received = |message: &SentMessage<T>| {
        message.received.is_some_and(|at| receiver.is_some_and(|recorded| at < *recorded))
    };
    let mut in_transit: Vec<&SentMessage<T>> =
        messages.iter().filter(sent).filter(|message| !received(message)).collect();
    // Sort by arrival, with those that have not arrived last. The order of the sends can differ,
    // because a message that waited for a disk left later than it was sent.
    in_transit.sort_by_key(|message| (message.received.is_none(), message.received));
    in_transit.into_iter().map(|message| &message.message).collect()
}
