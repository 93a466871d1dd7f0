//! The leader: it needs only phase 2, and works on several slots at once.
//!
//! The values that promises reported come first, each in its slot, with no-ops in the gaps ("Paxos
//! Made Simple", section 3). Commands follow, one or more in a slot. The leader is at most
//! [`Config::window`](super::Config::window) slots ahead of the *chosen prefix*, which is the log
//! up to the first slot that is not known to be chosen.
//!
//! A change of members applies one window after its own slot. With a window of 8, a change that is
//! chosen in slot 20 lets the new set of members choose the slots from 28 on. `members.newest()` is
//! that first slot of the newest set.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use synod_machine::{Context, Mono, NodeId, RequestId};

use super::acceptor::last_slot;
use super::read::Rounds;
use super::weight::{BATCH_BYTES_MAX, OPEN_BYTES_MAX, fitting, weight};
use super::{
    Ballot, Config, Fx, Memberships, Message, MultiPaxos, Refusal, Reply, Slot, Timer, Value, Vote, Write,
};
use crate::pacer::Pacer;

/// The state that only a leader has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leadership {
    /// The first slot without a proposal.
    pub next: Slot,
    /// The last slot so far in which this leader has proposed a reported value, or filled a gap
    /// before one; 0 if there is none. An earlier leader may have used it, so a read waits until it
    /// is chosen.
    pub recovered: Slot,
    /// The proposals that are not chosen. They fill the slots from the chosen prefix to `next`.
    open: BTreeMap<Slot, Proposal>,
    /// The sum of the bytes of the open proposals.
    open_bytes: usize,
    /// The pacer that spaces out large proposals which are sent again.
    repetitions: Pacer,
    /// The values that wait for a slot.
    waiting: VecDeque<(RequestId, Value)>,
    /// The rounds of heartbeats, and the reads that wait for them.
    pub rounds: Rounds,
}

/// The progress of an open slot. Its value is the leader's own vote in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Proposal {
    accepted_by: BTreeSet<NodeId>,
    /// When it was first sent, or last due to be repeated.
    sent: Mono,
    bytes: usize,
    /// The clients that are answered when it is chosen.
    requests: Vec<RequestId>,
}

impl Leadership {
    pub fn new(next: Slot) -> Self {
        Leadership {
            next,
            recovered: Slot(0),
            open: BTreeMap::new(),
            open_bytes: 0,
            repetitions: Pacer::default(),
            waiting: VecDeque::new(),
            rounds: Rounds::default(),
        }
    }

    /// The requests that were proposed, and those that were not, reads included.
    pub fn into_requests(self) -> (Vec<RequestId>, Vec<RequestId>) {
        let proposed = self.open.into_values().flat_map(|proposal| proposal.requests).collect();
        let waiting = self.waiting.into_iter().map(|(id, _)| id);
        (proposed, waiting.chain(self.rounds.into_reads()).collect())
    }

    /// The value for the next slot, if there is one, and the requests that it answers. `reported`
    /// has the highest vote that the promises have reported in each slot without a proposal.
    fn next_value(
        &mut self,
        reported: &mut BTreeMap<Slot, Vote>,
        members: &Memberships,
        config: &Config,
    ) -> Option<(Value, Vec<RequestId>)> {
        if let Some(vote) = reported.remove(&self.next) {
            // The reported value may already be chosen, so no other may be proposed.
            self.recovered = self.next;
            return Some((vote.value, Vec::new()));
        }

        // No vote was reported in this slot, so nothing is chosen in it. No earlier leader can then
        // have proposed a whole window ahead of it, and votes that far ahead are invalid.
        let beyond_window = Slot(self.next.0.saturating_add(config.window));
        reported.retain(|slot, _| *slot < beyond_window);
        if !reported.is_empty() {
            // A gap before a reported value.
            self.recovered = self.next;
            return Some((Value::Noop, Vec::new()));
        }
        let newest_set_begins = members.newest();
        if self.next < newest_set_begins {
            // A change of members is chosen, and no-ops fill the slots until it applies.
            return Some((Value::Noop, Vec::new()));
        }
        if self.open_bytes >= OPEN_BYTES_MAX {
            return None;
        }
        self.next_batch(config.batch_max)
    }

    /// Takes the value for one slot from the queue, with its requests: up to `most` commands, or a
    /// change of members, which has a slot for itself.
    fn next_batch(&mut self, most: usize) -> Option<(Value, Vec<RequestId>)> {
        let (id, first) = self.waiting.pop_front()?;
        let mut requests = Vec::from([id]);
        let mut bytes = weight([&first]);
        let Value::Commands(mut batch) = first else { return Some((first, requests)) };

        while batch.len() < most
            && let Some((_, value @ Value::Commands(_))) = self.waiting.front()
        {
            bytes += weight([value]);
            if bytes > BATCH_BYTES_MAX {
                break;
            }
            if let Some((id, Value::Commands(more))) = self.waiting.pop_front() {
                batch.extend(more);
                requests.push(id);
            }
        }
        Some((Value::Commands(batch), requests))
    }

    /// Whether the oldest open slot lacks the vote of a node.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.open.values().next().is_some_and(|open| !open.accepted_by.contains(&node))
    }
}

impl MultiPaxos {
    /// Queues a client's value, and proposes it as soon as there is a slot for it.
    pub(super) fn propose(&mut self, cx: &Context<'_>, id: RequestId, value: Value, fx: &mut Fx) {
        let requests_max = self.config.requests_max;
        let Some(leadership) = self.leadership_mut() else {
            Self::refuse(id, Refusal::NotLeader(self.leader), fx);
            return;
        };
        if leadership.waiting.len() >= requests_max {
            Self::refuse(id, Refusal::Overloaded, fx);
            return;
        }
        leadership.waiting.push_back((id, value));
        self.propose_waiting(cx, fx);
    }

    /// Phase 2a for every value that may be proposed now, in as few messages as possible.
    pub(super) fn propose_waiting(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let chosen = self.log.chosen();
        let members = self.log.members();
        let Some(proposer) = &mut self.proposer else { return };
        // The leadership is put back below. It is taken out so that `proposer` can be borrowed too.
        let Some(mut leadership) = proposer.leadership.take() else { return };
        let ballot = proposer.ballot;

        let first = leadership.next;
        let mut values = Vec::new();
        while leadership.next.0 <= chosen.0.saturating_add(self.config.window)
            && proposer.may_propose(leadership.next, members)
            && let Some((value, requests)) =
                leadership.next_value(&mut proposer.reported, members, &self.config)
        {
            let bytes = weight([&value]);
            leadership.open_bytes += bytes;
            let proposal = Proposal { accepted_by: BTreeSet::new(), sent: cx.now, bytes, requests };
            leadership.open.insert(leadership.next, proposal);
            leadership.next = leadership.next.next();
            values.push(value);
        }
        proposer.leadership = Some(leadership);

        self.send_proposals(ballot, first, values, chosen, fx);
    }

    /// Sends values for the slots from `first` on to all members, and accepts them here.
    fn send_proposals(
        &mut self,
        ballot: Ballot,
        mut first: Slot,
        mut unsent: Vec<Value>,
        chosen: Slot,
        fx: &mut Fx,
    ) {
        while !unsent.is_empty() {
            let count = fitting(&unsent).count();
            let values: Vec<Value> = unsent.drain(..count).collect();
            for peer in self.peers() {
                fx.send(peer, Message::Accept { ballot, first, values: values.clone(), chosen });
            }
            // The leader's own disk works in parallel with the others.
            let last = last_slot(first, &values);
            self.persist(Write::Votes { ballot, first, values, chosen }, fx);
            self.send_when_durable(self.me, Message::Accepted { ballot, first, last }, fx);
            first = last.next();
        }
    }

    /// Repeats proposals if any has been open for too long. Each member is sent those from the
    /// first that it has not accepted, as many as fit into a message.
    pub(super) fn propose_again(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let peers = self.peers();
        let retry = self.config.retry;
        let chosen = self.log.chosen();
        let Some(proposer) = &mut self.proposer else { return };
        let ballot = proposer.ballot;
        let Some(leadership) = &mut proposer.leadership else { return };

        let mut is_any_old = false;
        for proposal in leadership.open.values_mut() {
            if cx.now.since(proposal.sent) >= retry {
                proposal.sent = cx.now;
                is_any_old = true;
            }
        }
        if !is_any_old {
            return;
        }

        for peer in peers {
            let missing = leadership.open.iter().find(|(_, proposal)| !proposal.accepted_by.contains(&peer));
            let Some((first, _)) = missing else { continue };
            let votes = self.log.votes().range(*first..leadership.next);
            let values: Vec<Value> = fitting(votes.map(|(_, vote)| &vote.value)).cloned().collect();
            if !leadership.repetitions.admits(peer, first.0, weight(&values), cx.now) {
                continue;
            }
            fx.note("multi_paxos.proposed_again", values.len() as u64);
            fx.send(peer, Message::Accept { ballot, first: *first, values, chosen });
        }
    }

    /// Counts an acceptor's votes for the slots from `first` to `last`.
    pub(super) fn on_accepted(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        first: Slot,
        last: Slot,
        fx: &mut Fx,
    ) {
        let Some(leadership) = self.leadership_mut() else { return };
        for (slot, proposal) in &mut leadership.open {
            if first <= *slot && *slot <= last {
                proposal.accepted_by.insert(from);
            }
        }
        self.choose_accepted(cx, fx);
    }

    /// Extends the chosen prefix by the open slots that a majority has accepted, and answers their
    /// clients. A slot waits until all before it are chosen. Then the leader handles a change of
    /// members, and goes on with the proposals and reads that have waited.
    fn choose_accepted(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let chosen_before = self.log.chosen();
        let members = self.log.members();
        let newest_set_began = members.newest();
        let Some(proposer) = &mut self.proposer else { return };
        let Some(leadership) = &mut proposer.leadership else { return };

        let mut last = chosen_before;
        let mut answers = Vec::new();
        while let Some(entry) = leadership.open.first_entry()
            && members.decide(*entry.key(), |node| entry.get().accepted_by.contains(&node))
        {
            let (slot, proposal) = entry.remove_entry();
            last = slot;
            leadership.open_bytes -= proposal.bytes;
            answers.extend(proposal.requests.into_iter().map(|id| (id, slot)));
        }
        if last == chosen_before {
            return;
        }

        self.choose_votes(last, fx);
        for (id, slot) in answers {
            fx.reply(id, Reply::Chosen(slot));
        }

        self.dismiss_members(chosen_before, fx);
        if !self.is_member() {
            fx.note("multi_paxos.removed", 1);
            // A last heartbeat shows the new members that the change is chosen.
            self.start_round(cx, fx);
            self.step_down(fx);
            return;
        }
        let newest_set_begins = self.log.members().newest();
        if newest_set_begins != newest_set_began {
            self.prepare_new_members(fx);
        }
        self.propose_waiting(cx, fx);
        self.serve_reads(cx, fx);
    }

    /// Sends the last chosen slot to the members that were removed after slot `before`. Once they
    /// have learned it, they do not stand for election.
    fn dismiss_members(&self, before: Slot, fx: &mut Fx) {
        let chosen = self.log.chosen();
        let members = self.log.members();
        let newest_set_begins = members.newest();
        // Whether the chosen prefix has just reached the slot before the newest set's first one.
        let has_just_changed = before.next() < newest_set_begins && newest_set_begins <= chosen.next();
        if !has_just_changed {
            return;
        }
        let Some(ballot) = self.ballot() else { return };
        let former = members.from(before.next());
        let current = members.from(chosen.next());
        for node in former.difference(&current) {
            if *node != self.me {
                // Round 0 is no real round, so the answer confirms no read.
                fx.send(*node, Message::Heartbeat { ballot, round: 0, chosen });
            }
        }
    }

    /// Phase 1 with the members that choose later slots, unless a majority of them has promised.
    pub(super) fn prepare_new_members(&self, fx: &mut Fx) {
        let Some(proposer) = &self.proposer else { return };
        let after = self.log.chosen();
        let members = self.log.members();
        // One slot for each set of members: its first, or the next slot if that is later.
        let slots = members.sets.keys().map(|first| *first.max(&after.next()));
        for slot in slots.filter(|slot| !proposer.may_propose(*slot, members)) {
            for node in members.at(slot).iter().filter(|node| !proposer.has_promise(**node)) {
                fx.send(*node, Message::Prepare { ballot: proposer.ballot, after });
            }
        }
    }

    /// Sends heartbeats, and repeats the requests that are not answered. With `trust_leader`, a
    /// leader that has lost its majority steps down instead. This also runs when a node begins to
    /// lead.
    pub(super) fn on_heartbeat_timer(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if !self.leads() {
            return;
        }
        if self.config.trust_leader && !self.hears_majority(cx) {
            fx.note("multi_paxos.majority_lost", 1);
            self.step_down(fx);
            return;
        }
        fx.arm(Timer::Heartbeat, self.config.heartbeat..=self.config.heartbeat);
        self.start_round(cx, fx);
        self.prepare_new_members(fx);
        self.propose_again(cx, fx);
    }
}
