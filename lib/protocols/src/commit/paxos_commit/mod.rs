//! Paxos Commit: a transaction is decided by consensus, so that no single node can block it.
//!
//! # The problem
//!
//! With [two-phase commit](super::two_phase) all participants wait for a coordinator that crashed.
//! With [three-phase commit](super::three_phase) the others go on, but a partition can split the
//! decision. Both have the same reason: one node knows something that the others need, and they
//! cannot tell whether it is down or only silent. Consensus is the answer to that question. Gray
//! and Lamport ("Consensus on Transaction Commit", 2006: *the paper*) let 2F + 1 acceptors remember
//! the votes. Then F of them may fail, and so may any coordinator.
//!
//! # The rules, and where they are
//!
//! - **Each participant's vote is decided by an instance of Paxos** (paper, section 4.2). A
//!   transaction is committed if every instance chooses Yes, and aborted if one chooses No. The
//!   participants are the paper's resource managers.
//! - **Ballot 0 belongs to the participant.** It writes its promise and proposes its own vote to
//!   the acceptors (phase 2a), without a phase 1: `participant.rs`.
//! - **Acceptors answer for all instances at once.** An acceptor waits until it has the votes of
//!   all, or a No. Then it writes them and sends them to the leader (phase 2b): `acceptor.rs`.
//! - **The leader decides** when a quorum of F + 1 acceptors has accepted the same votes, and sends
//!   the outcome to the participants. It forces no write: `leader.rs`.
//! - **Any node can finish a transaction.** If votes are missing, or a participant receives no
//!   outcome, the node leads a higher ballot for all instances. Phase 1 returns the accepted votes.
//!   It must propose the vote with the highest ballot that was reported, and No if there was none.
//!
//! Participants send their votes to F + 1 acceptors only. Any quorum has one of them.
//!
//! # What is guaranteed
//!
//! The conditions AC1 to AC4 of the atomic commitment problem, which [two-phase
//! commit](super::two_phase) lists, whatever nodes crash and restart, and whatever messages are
//! lost, delayed, repeated or reordered. AC5 holds as soon as F + 1 acceptors are up and messages
//! arrive, with probability 1: the running nodes decide without the crashed ones.
//!
//! # What is assumed
//!
//! Stable storage. A transaction id is never used twice. All nodes have the same acceptors, which
//! never change. Time is only used for timeouts.
//!
//! # What it costs
//!
//! With N participants, each acceptor on the node of one, and the leader there as well: N(F + 3) -
//! 3 messages, and N + F + 1 forced writes (paper, figure 4). The participants know the outcome
//! after 4 delays, and the client after 3. *Faster Paxos Commit* ([`Config::faster`]) saves the
//! leader's message: (N - 1)(2F + 3) messages and 3 delays.
//!
//! With F = 0 there is one acceptor. If it is on the leader's node, this is two-phase commit: its
//! record of the votes is the coordinator's commit record, and the costs are the same. `cost.rs`
//! has the formulas.
//!
//! # Where this differs from the paper, and why
//!
//! - *A client asks the leader.* In the paper a participant begins, and needs no request.
//! - *Leaders are not elected.* Each participant in doubt leads after a timeout. The waits are
//!   random and grow, so that one of them finishes.
//! - *A node that knows the outcome answers a new leader with it*, which ends late ballots early.
//!
//! # What is left out
//!
//! Participants that join while the transaction runs (paper, section 6), and a vote for those that
//! only read: they vote Yes like the others. Acceptors keep the votes of the latest transactions of
//! each coordinator and do not answer about older ones. No transaction waits for locks: a
//! participant that needs a held lock votes No.

mod acceptor;
mod config;
pub mod cost;
mod describe;
mod leader;
mod participant;
mod types;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, View};

use super::common::journal::{Journal, Local};
use super::invariants::CommitNode;
use super::{
    Command, Event, Message, Outcome, Prepared, Refusal, Reply, Resource, Timeout, TransactionId, Vote,
};
use crate::consensus::paxos::{Ballot, Proposal};
use crate::credible::credible_max;
use crate::pictures;
pub use config::Config;
#[doc(hidden)]
pub use config::Flaws;
pub use leader::Round;
pub use types::*;

pub use crate::config_error::ConfigError;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A node, which may be leader, participant and acceptor at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PaxosCommit<R: Resource> {
    me: NodeId,
    config: Arc<Config>,
    log_state: LogState<R>,
    /// The transactions whose outcome this node waits for, as participant or as their first leader,
    /// which is the node that got the client's command.
    rounds: BTreeMap<TransactionId, Round>,
    journal: Journal<Message<Body<R::Work>>>,
}

type Fx<'a, R> = Effects<'a, PaxosCommit<R>>;

impl<R: Resource> PaxosCommit<R> {
    /// The node `me`. After a restart, its log comes with `Input::Start`.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Arc<Config>) -> Self {
        if let Err(error) = config.validate() {
            panic!("expected a valid configuration, found: {error}");
        }
        PaxosCommit {
            me,
            config,
            log_state: LogState::default(),
            rounds: BTreeMap::new(),
            journal: Journal::default(),
        }
    }

    /// The state that its log adds up to, including records that are not durable yet.
    pub fn log_state(&self) -> &LogState<R> {
        &self.log_state
    }

    /// The transactions whose outcome it waits for.
    pub fn rounds(&self) -> &BTreeMap<TransactionId, Round> {
        &self.rounds
    }

    /// The transactions that it voted Yes for without knowing the decision, and the work that they
    /// lock.
    pub fn in_doubt(&self) -> impl Iterator<Item = (TransactionId, &R::Work)> {
        let prepared = &self.log_state.participant.prepared;
        prepared.iter().map(|(transaction, prepared)| (*transaction, &prepared.work))
    }

    /// Replays the log, and waits again for the outcomes of the transactions that are in doubt.
    fn start(&mut self, saved: Vec<Record<R>>, fx: &mut Fx<R>) {
        self.journal.records = saved.len();
        for record in saved {
            record.apply(&mut self.log_state, self.config.outcomes_max);
        }
        for (transaction, Prepared { peers, .. }) in &self.log_state.participant.prepared {
            self.rounds.insert(*transaction, Round { participants: peers.clone(), ..Round::default() });
        }
        for transaction in self.rounds.keys().copied().collect::<Vec<_>>() {
            self.wait(transaction, fx);
        }
    }

    fn receive(&mut self, from: NodeId, message: Message<Body<R::Work>>, fx: &mut Fx<R>) {
        let Message { transaction, body } = message;
        if !self.is_valid(from, transaction, &body) {
            fx.note("paxos_commit.nonsense", 1);
            return;
        }
        match body {
            Body::Prepare { work, participants } => self.on_prepare(transaction, work, participants, fx),
            Body::Phase1a(ballot) => self.on_phase1a(from, transaction, ballot, fx),
            Body::Phase1b { ballot, accepted } => self.on_phase1b(from, transaction, ballot, accepted, fx),
            Body::Phase2a { ballot, votes, participants } => {
                self.on_phase2a(transaction, ballot, votes, &participants, fx);
            }
            Body::Phase2b { ballot, votes } => self.on_phase2b(from, transaction, ballot, votes, fx),
            Body::Rejected(promised) => self.on_rejected(transaction, promised),
            Body::Decision(outcome) => self.on_decision(transaction, outcome, fx),
        }
    }

    /// Whether that node may send such a message, this one plays the role that it is for, and its
    /// ballot can have been reached.
    fn is_valid(&self, from: NodeId, transaction: TransactionId, body: &Body<R::Work>) -> bool {
        let is_acceptor = |node: NodeId| self.config.acceptors.contains(&node);
        let is_credible = |ballot: &Ballot| {
            let known = self.log_state.pledges.get(&transaction);
            ballot.round <= credible_max(known.map_or(0, |pledge| pledge.promised.round))
        };
        match body {
            Body::Prepare { .. } => transaction.coordinator == from,
            Body::Phase1a(ballot) => ballot.proposer == from && is_acceptor(self.me) && is_credible(ballot),
            Body::Phase2a { ballot, votes, .. } => {
                // The default is ballot 0, in which a participant proposes only its own vote.
                let is_first = *ballot == Ballot::default();
                let may_propose = if is_first { votes.keys().eq([&from]) } else { ballot.proposer == from };
                may_propose && is_acceptor(self.me) && is_credible(ballot)
            }
            Body::Phase1b { .. } | Body::Phase2b { .. } => is_acceptor(from),
            Body::Rejected(promised) => is_acceptor(from) && is_credible(promised),
            Body::Decision(_) => true,
        }
    }

    /// Applies a record and writes it. A checkpoint replaces the log when that has many records.
    fn write(&mut self, transaction: TransactionId, record: Record<R>, fx: &mut Fx<R>) {
        record.clone().apply(&mut self.log_state, self.config.outcomes_max);
        let checkpoint = || Record::Checkpoint(Box::new(self.log_state.clone()));
        self.journal.write(transaction, record, self.config.records_max, checkpoint, fx);
    }

    /// Sends a message once the transaction's newest record is durable.
    fn send(&mut self, to: NodeId, transaction: TransactionId, body: Body<R::Work>, fx: &mut Fx<R>) {
        let is_vote = matches!(body, Body::Phase2a { ballot, .. } if ballot == Ballot::default());
        let forced = !(is_vote && self.config.flaws.vote_before_durable);
        self.journal.send(self.me, to, transaction, Message { transaction, body }, forced, fx);
    }
}

impl<R: Resource> CommitNode for PaxosCommit<R> {
    fn id(&self) -> NodeId {
        self.me
    }

    fn voting(&self) -> impl Iterator<Item = (TransactionId, BTreeSet<NodeId>)> {
        // Only the first leader has a client.
        let led = self.rounds.iter().filter(|(_, round)| round.client.is_some());
        led.map(|(transaction, round)| (*transaction, round.participants.clone()))
    }

    fn decided(&self) -> impl Iterator<Item = (TransactionId, Outcome)> {
        let outcomes = &self.log_state.participant.outcomes;
        outcomes.iter().map(|(transaction, outcome)| (*transaction, *outcome))
    }

    fn undecided(&self) -> impl Iterator<Item = TransactionId> {
        self.rounds.keys().copied()
    }
}

impl<R: Resource> Machine for PaxosCommit<R> {
    type Message = Message<Body<R::Work>>;
    type Timer = Timeout;
    type Command = Command<R::Work>;
    type Reply = Reply;
    type Event = Event;
    type Write = Record<R>;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::commit::IN_DOUBT;
    const SENTENCES: &'static [Sentence] = pictures::commit::PAXOS_COMMIT_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let mut durable = None;
        match input {
            Input::Start { saved } => self.start(saved, fx),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Command { id, command: Command::Commit { number, work } } => {
                self.begin(id, number, work, fx);
            }
            Input::Fire(Timeout(transaction)) => self.begin_ballot(transaction, fx),
            Input::Durable(ticket) => {
                self.journal.confirm(ticket);
                durable = Some(ticket);
            }
            Input::Link { .. } => {}
        }
        // The events, and the messages to this node itself, that no longer wait for the disk.
        while let Some(local) = self.journal.next_local(durable) {
            match local {
                Local::Event(event) => fx.emit(event),
                Local::Message(message) => self.receive(self.me, message, fx),
            }
        }
    }

    fn fixed_members(&self) -> Option<BTreeSet<NodeId>> {
        Some(self.config.acceptors.clone())
    }

    fn inspect(&self, view: &mut View) {
        for (transaction, work) in self.in_doubt() {
            view.show(&alloc::format!("in doubt {transaction}, locks"), work);
        }
        for (transaction, round) in &self.rounds {
            let ballot = round.ballot;
            let answers = round.accepted.len();
            view.text(
                &alloc::format!("waits for {transaction}"),
                format_args!("ballot {ballot}, answers: {answers}"),
            );
        }
        view.show("resource", &self.log_state.participant.resource);
        let outcomes = &self.log_state.participant.outcomes;
        view.pairs("outcomes", outcomes.iter().map(|(id, outcome)| (id, outcome.name())));
        view.pairs(
            "votes",
            self.log_state.pledges.iter().map(|(id, pledge)| (id, alloc::format!("{pledge:?}"))),
        );
        view.show("records", self.journal.records);

        // The other acceptors that have not promised this node's current ballot.
        let silent = |round: &Round| {
            let has_answered = |node: &NodeId| round.promises.contains_key(node) || *node == self.me;
            self.config.acceptors.iter().copied().filter(|node| !has_answered(node)).collect::<Vec<_>>()
        };
        view.waits_for(self.rounds.values().flat_map(silent));
    }
}
