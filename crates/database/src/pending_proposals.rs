//! The proposals of this node's clients that its replica has not applied yet.

use std::collections::BTreeMap;
use std::collections::btree_map::OccupiedEntry;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Mono, NodeId};
use synod_protocols::consensus::raft::Term;

/// The pending proposals of one node in one group, by sequence number.
#[derive(Clone, Debug, Default)]
pub struct PendingProposals {
    pending: BTreeMap<u64, Pending>,
}

#[derive(Clone, Debug)]
struct Pending {
    envelope: Bytes,
    since: Mono,
    /// The last copy that was sent, unless it was refused.
    sent: Option<Sent>,
    /// A copy was sent to another node or is in the log, so the change may take effect at any time.
    may_take_effect: bool,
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
        let pending = Pending { envelope, since: now, sent: None, may_take_effect: false };
        let former = self.pending.insert(sequence, pending);
        assert!(former.is_none(), "expected a new sequence number, found {sequence} again");
    }

    /// Replaces the envelope of a proposal, if it is pending. The new one is due at once.
    pub fn replace(&mut self, sequence: u64, change: impl FnOnce(Bytes) -> Bytes) {
        if let Some(pending) = self.pending.get_mut(&sequence) {
            (pending.envelope, pending.sent) = (change(pending.envelope.clone()), None);
        }
    }

    /// Removes a proposal that was applied. Returns whether it was pending.
    pub fn remove(&mut self, sequence: u64) -> bool {
        self.pending.remove(&sequence).is_some()
    }

    /// Returns the proposals to send to the leader now, in order: those that this leader was not
    /// sent in this term, and those that were sent longer than `resend_after` ago.
    pub fn due(
        &mut self,
        to: NodeId,
        term: Term,
        now: Mono,
        resend_after: Option<Duration>,
    ) -> Vec<(u64, Bytes)> {
        let mut due = Vec::new();
        for (sequence, pending) in &mut self.pending {
            let fresh = pending.sent.is_some_and(|sent| {
                sent.to == to
                    && sent.term == term
                    && resend_after.is_none_or(|resend_after| now.since(sent.at) < resend_after)
            });
            if !fresh {
                pending.sent = Some(Sent { to, term, at: now });
                due.push((*sequence, pending.envelope.clone()));
            }
        }
        due
    }

    /// Records that the leader refused a copy. If `give_up` and no other copy can take effect,
    /// removes the proposal and returns true; otherwise it will be sent again.
    pub fn refused(&mut self, sequence: u64, give_up: bool) -> bool {
        let Some(pending) = self.pending.get_mut(&sequence) else { return false };
        pending.sent = None;
        let given_up = give_up && !pending.may_take_effect;
        if given_up {
            self.pending.remove(&sequence);
        }
        given_up
    }

    /// Records that copies were sent to another node or are in the log: from now on they may take
    /// effect.
    pub fn mark_sent(&mut self, sequences: impl IntoIterator<Item = u64>) {
        for sequence in sequences {
            if let Some(pending) = self.pending.get_mut(&sequence) {
                pending.may_take_effect = true;
            }
        }
    }

    /// Removes the proposals that have been pending for `limit`.
    pub fn expire(&mut self, now: Mono, limit: Duration) -> Vec<u64> {
        let is_late = |oldest: &OccupiedEntry<'_, u64, Pending>| now.since(oldest.get().since) >= limit;
        std::iter::from_fn(|| Some(self.pending.first_entry().filter(is_late)?.remove_entry().0)).collect()
    }

    /// When the oldest proposal was added.
    pub fn oldest(&self) -> Option<Mono> {
        self.pending.first_key_value().map(|(_, pending)| pending.since)
    }

    /// The number of pending proposals.
    pub fn len(&self) -> usize {
        self.pending.len()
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
        assert_eq!(sent(proposals.due(A, Term(1), at(10), None)), [1, 2]);
        proposals.add(3, Bytes::new(), at(11));
        assert_eq!(sent(proposals.due(A, Term(1), at(12), None)), [3]);
        assert_eq!(sent(proposals.due(B, Term(2), at(13), None)), [1, 2, 3], "another leader");
        assert_eq!(sent(proposals.due(B, Term(3), at(14), None)), [1, 2, 3], "another term of it");
        assert_eq!(sent(proposals.due(B, Term(3), at(9_999), None)), [] as [u64; 0]);
    }

    #[test]
    fn what_was_sent_long_ago_is_sent_again() {
        let mut proposals = pending(&[1]);
        proposals.due(A, Term(1), at(0), AGAIN);
        proposals.add(2, Bytes::new(), at(400));
        assert_eq!(sent(proposals.due(A, Term(1), at(400), AGAIN)), [2]);
        assert_eq!(sent(proposals.due(A, Term(1), at(499), AGAIN)), [] as [u64; 0]);
        assert_eq!(sent(proposals.due(A, Term(1), at(500), AGAIN)), [1]);
        assert_eq!(sent(proposals.due(A, Term(1), at(900), AGAIN)), [2]);
    }

    #[test]
    fn only_what_never_left_can_be_refused() {
        let mut proposals = pending(&[1, 2, 3]);
        proposals.due(A, Term(1), at(10), None);
        proposals.mark_sent([2]);
        assert!(proposals.refused(1, true), "nothing was done, and nobody can do it any more");
        assert!(!proposals.refused(2, true), "a copy of it may still be applied");
        assert!(!proposals.refused(3, false), "it may go to another leader");
        assert!(!proposals.refused(9, true), "nobody waits for it");
        assert_eq!(sent(proposals.due(A, Term(1), at(11), None)), [2, 3], "the refused copies are gone");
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
