//! The happens-before relation of an execution, computed from its events: the reference for clocks.
//!
//! # The problem
//!
//! A clock claims that one event happened before another, or that they are concurrent. To check the
//! claim, the actual relation must be known without a clock.
//!
//! # The rules
//!
//! Lamport 1978, section "The partial ordering": `e` happened before `f` if `e` came first at the
//! same process, or if `e` is the send of a message and `f` its receive, or through a third event.
//! So each event has at most two direct causes, the previous event at its process and the send of
//! the message that it receives. `e` happened before `f` iff a path of direct causes leads from `f`
//! back to `e`: [`Execution::happened_before`].
//!
//! A *cut* contains the first events of each process up to some event. It is consistent iff it
//! contains the send of each message whose receive it contains (Chandy and Lamport 1985; Mattern
//! 1989): [`Execution::check_cut`].
//!
//! # What is guaranteed
//!
//! The exact relation on the recorded events. If a message is received twice, that is two events
//! with one cause.
//!
//! # What is assumed
//!
//! Events are recorded in an order in which causes come before effects, as in any trace.
//!
//! # What it costs
//!
//! Memory: two numbers per event. A query visits at most the past of `f`. The relation of all pairs
//! at once ([`Execution::pasts`]) takes one bit per pair.
//!
//! # What is left out
//!
//! Real time: no process knows that one event ended before another began.
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::clocks::Execution;
//!
//! let (p1, p2) = (NodeId(1), NodeId(2));
//! let mut execution = Execution::default();
//! let send = execution.event(p1, None);
//! let other = execution.event(p2, None);
//! let receive = execution.event(p2, Some(send));
//! assert!(execution.happened_before(send, receive));
//! assert!(execution.concurrent(send, other));
//! ```

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use synod_machine::NodeId;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("happens_before.rs");

/// An event of an execution, numbered from 0 in the order of recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventId(pub usize);

/// A set of events has one bit for each, in words of this many bits.
const WORD_BITS: usize = 64;

impl EventId {
    /// The index of its word in a set of events.
    fn word(self) -> usize {
        self.0 / WORD_BITS
    }

    /// Its bit in that word.
    fn bit(self) -> u64 {
        1 << (self.0 % WORD_BITS)
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "e{}", self.0)
    }
}

/// An event with its direct causes.
#[derive(Clone, Copy, Debug)]
struct Event {
    node: NodeId,
    /// The event before it at the same process; `None` for the first.
    previous: Option<EventId>,
    /// The send of the message that it receives; `None` if it is not a receive.
    cause: Option<EventId>,
}

/// The events of an execution and their direct causes.
#[derive(Clone, Debug, Default)]
pub struct Execution {
    /// The events, indexed by `EventId`.
    events: Vec<Event>,
    /// The latest event of each process.
    last: BTreeMap<NodeId, EventId>,
}

/// A message that makes a cut inconsistent: received inside, but sent outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FromTheFuture {
    /// The send, after the last event of its process in the cut.
    pub send: EventId,
    /// The receive, inside the cut.
    pub receive: EventId,
}

impl Execution {
    /// Records the next event of a process. `cause` is the send of the message that it receives, if
    /// any.
    ///
    /// # Panics
    /// If the cause was not recorded before.
    pub fn event(&mut self, node: NodeId, cause: Option<EventId>) -> EventId {
        let id = EventId(self.events.len());
        assert!(
            cause.is_none_or(|cause| cause < id),
            "expected a cause before its effect, found {cause:?} at {id}"
        );
        let previous = self.last.insert(node, id);
        self.events.push(Event { node, previous, cause });
        id
    }

    /// Number of events.
    pub fn len(&self) -> usize {
        self.events.len()
    }

    /// Whether there are no events.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// The process of an event.
    pub fn node(&self, event: EventId) -> NodeId {
        self.events[event.0].node
    }

    /// The last event of a process.
    pub fn last(&self, node: NodeId) -> Option<EventId> {
        self.last.get(&node).copied()
    }

    /// Whether `e` happened before `f`. No event happened before itself.
    pub fn happened_before(&self, e: EventId, f: EventId) -> bool {
        self.path(e, f).is_some()
    }

    /// Whether two events are concurrent: neither happened before the other.
    pub fn concurrent(&self, e: EventId, f: EventId) -> bool {
        e != f && !self.happened_before(e, f) && !self.happened_before(f, e)
    }

    /// The chain of direct causes from `e` to `f`, both included, if `e` happened before `f`.
    pub fn path(&self, e: EventId, f: EventId) -> Option<Vec<EventId>> {
        if e >= f {
            return None;
        }

        // Searches back from `f`, and notes for each event the effect by which it was reached.
        // Causes have lower numbers, so events before `e` are irrelevant. `effect` therefore begins
        // at `e`.
        let mut effect: Vec<Option<EventId>> = vec![None; f.0 - e.0];
        let mut open = vec![f];
        while let Some(event) = open.pop() {
            for cause in self.causes(event).filter(|cause| *cause >= e) {
                let known = &mut effect[cause.0 - e.0];
                if known.is_none() {
                    *known = Some(event);
                    open.push(cause);
                }
            }
        }

        // Follows the notes forward. `e` has none if the search has not reached it.
        let mut path = vec![e];
        let mut event = e;
        while event != f {
            event = effect[event.0 - e.0]?;
            path.push(event);
        }
        Some(path)
    }

    /// The relation between all events.
    pub fn pasts(&self) -> Pasts {
        let words = self.len().div_ceil(WORD_BITS);
        let mut bits = vec![0_u64; words * self.len()];
        // The past of an event consists of its direct causes and their pasts. Causes have lower
        // numbers, so their rows are already complete.
        for id in (0..self.len()).map(EventId) {
            let (earlier, own) = bits.split_at_mut(id.0 * words);
            for cause in self.causes(id) {
                for (word, past) in own[..words].iter_mut().zip(&earlier[cause.0 * words..]) {
                    *word |= past;
                }
                own[cause.word()] |= cause.bit();
            }
        }
        Pasts { words, bits }
    }

    /// The set of events that happened before an event.
    pub fn past(&self, event: EventId) -> Past {
        let mut bits = vec![0_u64; event.0.div_ceil(WORD_BITS)];
        let mut open = vec![event];
        while let Some(event) = open.pop() {
            for cause in self.causes(event) {
                if bits[cause.word()] & cause.bit() == 0 {
                    bits[cause.word()] |= cause.bit();
                    open.push(cause);
                }
            }
        }
        Past(bits)
    }

    /// Checks that a cut is consistent. `cut` has the last event of each process in it; a missing
    /// process has none.
    ///
    /// # Errors
    /// The first message, in the order of receives, that was sent outside the cut.
    pub fn check_cut(&self, cut: &BTreeMap<NodeId, EventId>) -> Result<(), FromTheFuture> {
        let inside = |event: EventId| cut.get(&self.events[event.0].node).is_some_and(|last| event <= *last);
        for receive in (0..self.len()).map(EventId).filter(|event| inside(*event)) {
            if let Some(send) = self.events[receive.0].cause.filter(|send| !inside(*send)) {
                return Err(FromTheFuture { send, receive });
            }
        }
        Ok(())
    }

    /// The direct causes of an event, of which there are at most two.
    fn causes(&self, event: EventId) -> impl Iterator<Item = EventId> + use<> {
        let Event { previous, cause, .. } = self.events[event.0];
        previous.into_iter().chain(cause)
    }
}

/// The set of events that happened before one event, a bit each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Past(Vec<u64>);

impl Past {
    /// Whether `e` is in it.
    pub fn contains(&self, e: EventId) -> bool {
        self.0.get(e.word()).is_some_and(|word| word & e.bit() != 0)
    }
}

/// For each event the set of events that happened before it, a bit each.
#[derive(Clone, Debug)]
pub struct Pasts {
    /// The length of one event's row in `bits`.
    words: usize,
    /// The rows of all events, one after another.
    bits: Vec<u64>,
}

impl Pasts {
    /// Whether `e` happened before `f`.
    pub fn happened_before(&self, e: EventId, f: EventId) -> bool {
        self.bits[f.0 * self.words + e.word()] & e.bit() != 0
    }
}
