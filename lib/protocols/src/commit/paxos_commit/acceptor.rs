//! The acceptor: it promises ballots and accepts votes, and never forgets either.
//!
//! Each participant's vote is decided by an instance of Paxos. One `Pledge` holds the acceptor's
//! state in all instances of a transaction. In ballot 0, which is `Ballot::default()`, each
//! participant proposes its own vote. In a higher ballot a leader proposes the votes of all.

use alloc::collections::BTreeSet;

use synod_machine::NodeId;

use super::{Ballot, Body, Fx, PaxosCommit, Pledge, Proposal, Record, Resource, TransactionId, Vote, Votes};

impl<R: Resource> PaxosCommit<R> {
    /// The promise and the accepted votes of this acceptor. `None` if it may have forgotten them:
    /// then it must not promise anything.
    fn pledge(&self, transaction: TransactionId) -> Option<Pledge> {
        match self.log_state.pledges.get(&transaction) {
            Some(pledge) => Some(pledge.clone()),
            None if self.log_state.participant.may_have_forgotten(transaction) => None,
            None => Some(Pledge::default()),
        }
    }

    /// Phase 1b: promises the ballot unless a higher one is promised, and reports the accepted
    /// votes.
    pub(super) fn on_phase1a(
        &mut self,
        from: NodeId,
        transaction: TransactionId,
        ballot: Ballot,
        fx: &mut Fx<R>,
    ) {
        // If this node knows the outcome, the leader needs no ballot.
        if let Some(outcome) = self.log_state.participant.outcomes.get(&transaction).copied() {
            self.send(from, transaction, Body::Decision(outcome), fx);
            return;
        }
        let Some(mut pledge) = self.pledge(transaction) else { return };
        if ballot < pledge.promised {
            self.send(from, transaction, Body::Rejected(pledge.promised), fx);
            return;
        }
        if ballot > pledge.promised {
            pledge.promised = ballot;
            self.write(transaction, Record::Pledged { transaction, pledge: pledge.clone() }, fx);
        }
        self.send(from, transaction, Body::Phase1b { ballot, accepted: pledge.accepted }, fx);
    }

    /// Phase 2b: accepts votes. In ballot 0 they come one by one, and the acceptor waits until it
    /// can answer for all, or knows that one voted No. So it writes and answers once for all
    /// instances. Until then no other node knows the accepted votes, so a crash may lose them.
    pub(super) fn on_phase2a(
        &mut self,
        transaction: TransactionId,
        ballot: Ballot,
        votes: Votes,
        participants: &BTreeSet<NodeId>,
        fx: &mut Fx<R>,
    ) {
        // Ballot 0 names no proposer, and its answers go to the node that began the transaction.
        let leader = if ballot == Ballot::default() { transaction.coordinator } else { ballot.proposer };
        let Some(mut pledge) = self.pledge(transaction) else { return };
        if ballot < pledge.promised {
            self.send(leader, transaction, Body::Rejected(pledge.promised), fx);
            return;
        }

        let is_refused = votes.values().any(|vote| *vote == Vote::No);
        let proposals = votes.into_iter().map(|(node, value)| (node, Proposal { ballot, value }));
        pledge.promised = ballot;
        pledge.accepted.extend(proposals);

        // All votes under this ballot, including those of earlier messages.
        let accepted = pledge.accepted.iter().filter(|(_, proposal)| proposal.ballot == ballot);
        let votes: Votes = accepted.map(|(node, proposal)| (*node, proposal.value)).collect();
        let all_agree = votes.len() >= participants.len() && votes.values().all(|vote| *vote == Vote::Yes);
        if !is_refused && !all_agree {
            // Votes are missing, so the pledge changes only in memory.
            Record::Pledged { transaction, pledge }.apply(&mut self.log_state, self.config.outcomes_max);
            return;
        }

        self.write(transaction, Record::Pledged { transaction, pledge }, fx);
        if self.config.faster {
            for participant in participants.iter().copied().filter(|participant| *participant != leader) {
                let votes = votes.clone();
                self.send(participant, transaction, Body::Phase2b { ballot, votes }, fx);
            }
        }
        self.send(leader, transaction, Body::Phase2b { ballot, votes }, fx);
    }
}
