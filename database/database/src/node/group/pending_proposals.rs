//! The proposals of this node's clients that its replica has not applied yet.
//!
//! Only the oldest are sent: those that begin within a *window* of bytes. The others wait until
//! there is room. In a divided keyspace, a proposal also *awaits replicas* while those of its
//! shards are too far behind. It is then not sent, and takes no room in the window.
//!
//! A proposal may be sent several times, and two facts are kept about its copies. `sent` describes
//! the last one, and decides when the next is due; a refusal clears it. `may_take_effect` is never
//! cleared once it is set. Only a proposal without it may be given up as refused.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Mono, NodeId};
use synod_raft::Term;

/// The pending proposals of one node, by sequence number.
#[derive(Clone, Debug, Default)]
pub struct PendingProposals {
    pending: BTreeMap<u64, Pending>,
    /// The bytes of all envelopes.
    bytes: usize,
    /// Whether proposals were left beyond the window when the last ones were sent.
    has_some_beyond_window: bool,
    awaiting_replicas: Totals,
}

/// The sums over some proposals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub count: usize,
    pub bytes: usize,
}

impl Totals {
    fn add(&mut self, envelope: &Bytes) {
        self.count += 1;
        self.bytes += envelope.len();
    }

    fn remove(&mut self, envelope: &Bytes) {
        self.count -= 1;
        self.bytes -= envelope.len();
    }
}

#[derive(Clone, Debug)]
struct Pending {
    envelope: Bytes,
    since: Mono,
    /// The last copy that was sent, unless it was refused.
    sent: Option<Sent>,
    /// A copy was sent to another node or is in the log, so the change may take effect at any time.
    may_take_effect: bool,
    /// Whether it waits for the replicas of its shards.
    awaits_replicas: bool,
}

/// A proposal with its position, if all pending envelopes are laid end to end in their order.
struct Positioned<'a> {
    sequence: u64,
    pending: &'a Pending,
    /// The bytes of all earlier envelopes.
    start: usize,
    /// Those bytes and its own.
    end: usize,
}

/// A sent copy of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    /// The leader at that time; may be this node.
    pub to: NodeId,
    /// The leader's term.
    pub term: Term,
    /// When it was sent.
    pub at: Mono,
}

impl PendingProposals {
    /// The lowest pending sequence number, or `next` if there is none.
    pub fn floor(&self, next: u64) -> u64 {
        self.pending.first_key_value().map_or(next, |(sequence, _)| *sequence)
    }

    /// Adds a proposal.
    pub fn add(&mut self, sequence: u64, envelope: Bytes, now: Mono) {
        self.bytes += envelope.len();
        let pending =
            Pending { envelope, since: now, sent: None, may_take_effect: false, awaits_replicas: false };
        let former = self.pending.insert(sequence, pending);
        assert!(former.is_none(), "expected a new sequence number, found {sequence} again");
    }

    /// Keeps a proposal that was just added from being sent, until it is released.
    pub fn await_replicas(&mut self, sequence: u64) {
        if let Some(pending) = self.pending.get_mut(&sequence) {
            pending.awaits_replicas = true;
            self.awaiting_replicas.add(&pending.envelope);
        }
    }

    /// Ends the wait for replicas of the proposals whose numbers and envelopes `is_free` accepts,
    /// the oldest first.
    pub fn release(&mut self, mut is_free: impl FnMut(u64, &Bytes) -> bool) {
        let awaiting = self.pending.iter_mut().filter(|(_, pending)| pending.awaits_replicas);
        // `take` only spares the search through the proposals after the last one that waits.
        for (sequence, pending) in awaiting.take(self.awaiting_replicas.count) {
            if is_free(*sequence, &pending.envelope) {
                pending.awaits_replicas = false;
                self.awaiting_replicas.remove(&pending.envelope);
            }
        }
    }

    /// The number and the bytes of the proposals that await replicas.
    pub fn awaiting_replicas(&self) -> Totals {
        self.awaiting_replicas
    }

    /// The envelope of a proposal, if it is pending.
    pub fn envelope(&self, sequence: u64) -> Option<&Bytes> {
        self.pending.get(&sequence).map(|pending| &pending.envelope)
    }

    /// Replaces the envelope of a proposal, if it is pending. The new one is due at once.
    pub fn replace(&mut self, sequence: u64, envelope: Bytes) {
        if let Some(pending) = self.pending.get_mut(&sequence) {
            self.bytes = self.bytes - pending.envelope.len() + envelope.len();
            pending.envelope = envelope;
            pending.sent = None;
        }
    }

    /// Removes a proposal. Returns whether it was pending.
    pub fn remove(&mut self, sequence: u64) -> bool {
        let Some(pending) = self.pending.remove(&sequence) else { return false };
        self.bytes -= pending.envelope.len();
        if pending.awaits_replicas {
            self.awaiting_replicas.remove(&pending.envelope);
        }
        true
    }

    /// Returns the proposals of the window to send to the leader `to` now, in order and with their
    /// sequence numbers, and records them as sent. They are those that this leader was not sent in
    /// this term, and those that were sent longer than `resend_after` ago. With `None`, age is no
    /// reason.
    pub fn due(
        &mut self,
        to: NodeId,
        term: Term,
        now: Mono,
        resend_after: Option<Duration>,
        window_bytes: usize,
    ) -> Vec<(u64, Bytes)> {
        let mut due = Vec::new();
        let mut bytes = 0;
        for (sequence, pending) in self.pending.iter_mut().filter(|(_, pending)| !pending.awaits_replicas) {
            if bytes >= window_bytes {
                break;
            }
            bytes += pending.envelope.len();
            let is_fresh = pending.sent.is_some_and(|sent| {
                sent.to == to
                    && sent.term == term
                    && resend_after.is_none_or(|resend_after| now.since(sent.at) < resend_after)
            });
            if !is_fresh {
                pending.sent = Some(Sent { to, term, at: now });
                due.push((*sequence, pending.envelope.clone()));
            }
        }

        // All bytes that neither are in the window nor await replicas lie beyond the window.
        self.has_some_beyond_window = bytes + self.awaiting_replicas.bytes < self.bytes;
        due
    }

    /// Whether the last call of [`PendingProposals::due`] left proposals beyond the window.
    pub fn has_some_beyond_window(&self) -> bool {
        self.has_some_beyond_window
    }

    /// An estimate of the bytes in the window. Unlike `due`, it counts the proposals that await
    /// replicas too.
    pub fn bytes_within(&self, window_bytes: usize) -> usize {
        self.positions().map(|it| it.end).find(|end| *end >= window_bytes).unwrap_or(self.bytes)
    }

    /// Removes the proposals that have been pending for `limit` and were never sent, if they
    /// await replicas or are beyond the window. Returns their sequence numbers.
    pub fn shed(&mut self, window_bytes: usize, now: Mono, limit: Duration) -> Vec<u64> {
        let old = self.positions().take_while(|it| now.since(it.pending.since) >= limit);
        let waiting = old.filter(|it| it.pending.awaits_replicas || it.start >= window_bytes);
        let unsent = waiting.filter(|it| it.pending.sent.is_none() && !it.pending.may_take_effect);
        let shed: Vec<u64> = unsent.map(|it| it.sequence).collect();
        for sequence in &shed {
            self.remove(*sequence);
        }
        shed
    }

    /// The proposals in order, with their positions. Those that await replicas count too, although
    /// they take no room in the window. So a proposal behind them may seem to be beyond the window
    /// when it is not.
    fn positions(&self) -> impl Iterator<Item = Positioned<'_>> {
        self.pending.iter().scan(0, |end: &mut usize, (sequence, pending)| {
            let start = *end;
            *end += pending.envelope.len();
            Some(Positioned { sequence: *sequence, pending, start, end: *end })
        })
    }

    /// Makes all proposals due, because the copies that were sent may be lost.
    pub fn forget_sent(&mut self) {
        for pending in self.pending.values_mut() {
            pending.sent = None;
        }
    }

    /// Records that the last copy of a proposal was refused, so that it will be sent again.
    pub fn note_refusal(&mut self, sequence: u64) {
        if let Some(pending) = self.pending.get_mut(&sequence) {
            pending.sent = None;
        }
    }

    /// Removes a refused proposal, unless another copy may take effect. Returns whether it did.
    pub fn try_to_give_up(&mut self, sequence: u64) -> bool {
        let may_give_up = self.pending.get(&sequence).is_some_and(|pending| !pending.may_take_effect);
        if may_give_up {
            self.remove(sequence);
        }
        may_give_up
    }

    /// Records that copies were sent to another node or are in the log: from now on they may take
    /// effect.
    pub fn note_may_take_effect(&mut self, sequences: impl IntoIterator<Item = u64>) {
        for sequence in sequences {
            if let Some(pending) = self.pending.get_mut(&sequence) {
                pending.may_take_effect = true;
            }
        }
    }

    /// Removes the proposals that have been pending for `limit`, and returns their sequence
    /// numbers.
    pub fn expire(&mut self, now: Mono, limit: Duration) -> Vec<u64> {
        let late = self.pending.iter().take_while(|(_, pending)| now.since(pending.since) >= limit);
        let late: Vec<u64> = late.map(|(sequence, _)| *sequence).collect();
        for sequence in &late {
            self.remove(*sequence);
        }
        late
    }

    /// When the oldest proposal was added.
    pub fn oldest(&self) -> Option<Mono> {
        self.pending.first_key_value().map(|(_, pending)| pending.since)
    }

    /// The number of pending proposals.
    pub fn len(&self) -> usize {
        self.pending.len()
    }

    /// The bytes of the pending proposals.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether no proposal is pending.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);
    const AGAIN: Option<Duration> = Some(Duration::from_millis(500));
    const WIDE: usize = usize::MAX;

    fn at(millis: u64) -> Mono {
        Mono::from_start(Duration::from_millis(millis))
    }

    fn pending(sequences: &[u64]) -> PendingProposals {
        let mut proposals = PendingProposals::default();
        for sequence in sequences {
            proposals.add(*sequence, Bytes::from(vec![*sequence as u8]), at(*sequence));
        }
        proposals
    }

    fn sent(due: Vec<(u64, Bytes)>) -> Vec<u64> {
        due.into_iter().map(|(sequence, _)| sequence).collect()
    }

    #[test]
    fn each_leader_is_sent_each_proposal_once_a_term() {
        let mut proposals = pending(&[1, 2]);
        assert_eq!(sent(proposals.due(A, Term(1), at(10), None, WIDE)), [1, 2]);
        proposals.add(3, Bytes::new(), at(11));
        assert_eq!(sent(proposals.due(A, Term(1), at(12), None, WIDE)), [3]);
        assert_eq!(sent(proposals.due(B, Term(2), at(13), None, WIDE)), [1, 2, 3], "another leader");
        assert_eq!(sent(proposals.due(B, Term(3), at(14), None, WIDE)), [1, 2, 3], "another term of it");
        assert_eq!(sent(proposals.due(B, Term(3), at(9_999), None, WIDE)), [] as [u64; 0]);
    }

    #[test]
    fn what_was_sent_long_ago_is_sent_again() {
        let mut proposals = pending(&[1]);
        proposals.due(A, Term(1), at(0), AGAIN, WIDE);
        proposals.add(2, Bytes::new(), at(400));
        assert_eq!(sent(proposals.due(A, Term(1), at(400), AGAIN, WIDE)), [2]);
        assert_eq!(sent(proposals.due(A, Term(1), at(499), AGAIN, WIDE)), [] as [u64; 0]);
        assert_eq!(sent(proposals.due(A, Term(1), at(500), AGAIN, WIDE)), [1]);
        assert_eq!(sent(proposals.due(A, Term(1), at(900), AGAIN, WIDE)), [2]);
    }

    #[test]
    fn only_what_never_left_can_be_refused() {
        let mut proposals = pending(&[1, 2, 3]);
        proposals.due(A, Term(1), at(10), None, WIDE);
        proposals.note_may_take_effect([2]);
        for sequence in [1, 2, 3, 9] {
            proposals.note_refusal(sequence);
        }
        assert!(proposals.try_to_give_up(1), "nothing was done, and nobody can do it any more");
        assert!(!proposals.try_to_give_up(2), "a copy of it may still be applied");
        assert!(proposals.envelope(3).is_some(), "it may go to another leader");
        assert!(!proposals.try_to_give_up(9), "nobody waits for it");
        assert_eq!(
            sent(proposals.due(A, Term(1), at(11), None, WIDE)),
            [2, 3],
            "the refused copies are gone"
        );
    }

    #[test]
    fn the_floor_is_the_oldest_that_is_waited_for() {
        let mut proposals = pending(&[4, 6]);
        assert_eq!(proposals.floor(9), 4);
        assert!(proposals.remove(4) && !proposals.remove(4));
        assert_eq!(proposals.floor(9), 6);
        proposals.remove(6);
        assert_eq!((proposals.floor(9), proposals.is_empty()), (9, true));
    }

    #[test]
    fn those_that_waited_for_the_whole_time_are_given_up() {
        let mut proposals = pending(&[10, 20, 30]);
        assert_eq!(proposals.oldest(), Some(at(10)));
        assert_eq!(proposals.expire(at(120), Duration::from_millis(100)), [10, 20]);
        assert_eq!((proposals.len(), proposals.oldest()), (1, Some(at(30))));
    }
}
