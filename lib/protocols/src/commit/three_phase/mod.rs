//! Three-phase commit: participants that are up end a transaction without those that crashed.
//!
//! # The problem
//!
//! With [two-phase commit](super::two_phase), a coordinator that crashes after all voted Yes leaves
//! the participants in doubt. They cannot know whether it has committed, so they can neither commit
//! nor abort, and keep their locks until it is back. Skeen ("Nonblocking Commit Protocols", 1981)
//! found what is missing: a node may still be in doubt while another one has committed. So there
//! must be a state between the two. No node commits until every running node knows that all voted
//! Yes.
//!
//! # The rules, and where they are
//!
//! - **First phase**: the coordinator asks for votes. A participant that votes Yes writes its
//!   promise first, and is in WAIT. One No, or a vote that is missing for too long, aborts:
//!   `commitment.rs`.
//! - **Second phase**: if all vote Yes, the coordinator writes PRECOMMIT and sends PRE-COMMIT. The
//!   participants acknowledge it and are in PRECOMMIT.
//! - **Third phase**: when all have acknowledged it, the coordinator writes *commit* and sends it
//!   to all participants. It does not wait for participants that are down.
//! - **Termination protocol**: participants that wait for too long elect a backup coordinator. It
//!   is the first member that is up, where the coordinator comes first and then the participants by
//!   their ids. It asks the others for their states. If one of them is in PRECOMMIT, it first
//!   brings the members in WAIT to PRECOMMIT, and then commits. Otherwise a commit is impossible,
//!   and it aborts: `termination.rs`.
//! - **Independent recovery**: after a crash, a participant that had not voted aborts, and so does
//!   a coordinator that had not written PRECOMMIT. They decide without any message (Skeen and
//!   Stonebraker, "A Formal Model of Crash Recovery in a Distributed System", 1983).
//! - **Recovery**: all other restarted nodes request the outcome and take no part in the decision,
//!   because the survivors may have decided without them. If every member crashed there are no
//!   survivors. Then all must be back. If none of them has a decision on its disk, they abort.
//!
//! A participant that has received PRE-COMMIT must not commit alone. The coordinator may have
//! crashed while it sent PRE-COMMIT. If the only participant that got it crashes as well, the
//! others abort.
//!
//! # What is guaranteed
//!
//! The conditions AC1 to AC4 of the atomic commitment problem, which [two-phase
//! commit](super::two_phase) lists, whatever nodes crash and restart. And instead of AC5:
//!
//! - *No blocking*: every participant that is up, and has been since its vote, reaches a decision,
//!   even if all others are down.
//! - After a crash of all members, they reach a decision when all are back.
//!
//! # What is assumed
//!
//! Crashes can be detected. Messages between nodes that are up arrive, and within a known time;
//! clocks run at about the same rate. So a node that does not answer for
//! [`answers_within`](Config::answers_within) is down. Disks may be slow, because a question for
//! the state is answered without them. Stable storage. A transaction id is never used twice.
//!
//! # What it does not survive: a partition
//!
//! If the network is divided, each side takes the other one for dead and ends the transaction
//! alone. If PRE-COMMIT has reached only one side, that side commits and the other one aborts. No
//! protocol can do better: every protocol that survives partitions can block (Skeen and
//! Stonebraker, 1983). [Paxos Commit](super::paxos_commit) lets only a majority decide.
//!
//! # What it costs
//!
//! For n participants besides the coordinator, 5n messages in 5 message delays: prepare, vote,
//! pre-commit, acknowledgement, commit. The client knows after 4 of them. An abort takes 3 delays.
//! n + 2 forced writes. `cost.rs` has the formulas.
//!
//! # Where this differs from the papers, and why
//!
//! - *The network does not report failures.* The papers assume that it does. Here timeouts take its
//!   place, and the essay's assumptions are those that make them true.
//! - *A participant does not write PRECOMMIT to disk.* It would only read it after a crash, when it
//!   takes no part in the decision.
//!
//! # What is left out
//!
//! The decentralized variant, quorum-based termination (Skeen, 1982), which blocks minorities
//! instead of splitting the decision, and a vote for participants that only read: they vote Yes
//! like the others. No transaction waits for locks: a participant that needs a held lock votes No.

mod commitment;
mod config;
pub mod cost;
mod describe;
mod termination;
mod types;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::common::journal::{Journal, Local};
use super::invariants::CommitNode;
use super::{
    Command, Coordinated, Event, LogState, Message, Outcome, Prepared, Refusal, Reply, Resource, Timeout,
    TransactionId, Vote,
};
use crate::pictures;
pub use config::Config;
#[doc(hidden)]
pub use config::Flaws;
pub use types::*;

pub use crate::config_error::ConfigError;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The phase of an open transaction at a node. A participant that only waits has no phase.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    /// Coordinator in WAIT: it collects votes.
    Voting {
        /// The request that gets the outcome.
        client: RequestId,
        /// The nodes that were asked to prepare. A commit needs a Yes of each.
        participants: BTreeSet<NodeId>,
        /// The participants that voted Yes.
        willing: BTreeSet<NodeId>,
    },
    /// Coordinator or backup in PRECOMMIT: it waits for acknowledgements.
    Precommitting {
        /// The request that gets the outcome; `None` at a backup coordinator.
        client: Option<RequestId>,
        /// The participants that have not acknowledged it.
        silent: BTreeSet<NodeId>,
    },
    /// Participant: it asks whether a member before it is up.
    Electing,
    /// Backup coordinator: it collects states.
    Collecting {
        /// The members that have not answered.
        silent: BTreeSet<NodeId>,
        /// The members in WAIT.
        waiting: BTreeSet<NodeId>,
    },
    /// Any node after a crash: it asks for the outcome.
    Recovering {
        /// The members that are known to be recovering from a crash, including this node.
        recovering: BTreeSet<NodeId>,
    },
}

/// A node, which may be coordinator and participant of different transactions at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ThreePhase<R: Resource> {
    me: NodeId,
    config: Arc<Config>,
    log_state: LogState<R>,
    phases: BTreeMap<TransactionId, Phase>,
    /// The open transactions for which this node is in PRECOMMIT: it knows that all voted Yes. A
    /// crash loses this set.
    precommitted: BTreeSet<TransactionId>,
    journal: Journal<Message<Body<R::Work>>>,
}

type Fx<'a, R> = Effects<'a, ThreePhase<R>>;

impl<R: Resource> ThreePhase<R> {
    /// The node `me`. After a restart, its log comes with `Input::Start`.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Arc<Config>) -> Self {
        if let Err(error) = config.validate() {
            panic!("expected a valid configuration, found: {error}");
        }
        ThreePhase {
            me,
            config,
            log_state: LogState::default(),
            phases: BTreeMap::new(),
            precommitted: BTreeSet::new(),
            journal: Journal::default(),
        }
    }

    /// The state that its log adds up to, including records that are not durable yet.
    pub fn log_state(&self) -> &LogState<R> {
        &self.log_state
    }

    /// The phases of its open transactions.
    pub fn phases(&self) -> &BTreeMap<TransactionId, Phase> {
        &self.phases
    }

    /// The transactions that it voted Yes for without knowing the decision, with the state that it
    /// is in and the work that they lock.
    pub fn in_doubt(&self) -> impl Iterator<Item = (TransactionId, State, &R::Work)> {
        self.log_state.prepared.iter().map(|(transaction, prepared)| {
            let state = match self.phases.get(transaction) {
                Some(Phase::Recovering { .. }) => State::Recovering,
                _ if self.precommitted.contains(transaction) => State::Precommit,
                _ => State::Wait,
            };
            (*transaction, state, &prepared.work)
        })
    }

    /// Whether this node takes part in the transaction, and has not ended it yet.
    fn is_open(&self, transaction: TransactionId) -> bool {
        self.phases.contains_key(&transaction)
            || self.log_state.prepared.contains_key(&transaction)
            || self.log_state.coordinated.contains_key(&transaction)
    }

    /// The coordinator and the participants of an open transaction, in the order in which they
    /// lead.
    fn members(&self, transaction: TransactionId) -> Vec<NodeId> {
        let LogState { coordinated, prepared, .. } = &self.log_state;
        let participants = if let Some(Phase::Voting { participants, .. }) = self.phases.get(&transaction) {
            Some(participants)
        } else if let Some(Coordinated { told, .. }) = coordinated.get(&transaction) {
            Some(told)
        } else {
            prepared.get(&transaction).map(|Prepared { peers, .. }| peers)
        };
        let participants = participants.into_iter().flatten().copied();
        let others = participants.filter(|node| *node != transaction.coordinator);
        core::iter::once(transaction.coordinator).chain(others).collect()
    }

    /// Replays the log, and aborts or recovers each transaction that was open.
    fn start(&mut self, saved: Vec<Record<R>>, fx: &mut Fx<R>) {
        self.journal.records = saved.len();
        for record in saved {
            record.apply(&mut self.log_state, self.config.outcomes_max);
        }
        let LogState { coordinated, prepared, .. } = &self.log_state;
        let open: BTreeSet<TransactionId> = coordinated.keys().chain(prepared.keys()).copied().collect();
        for transaction in open {
            if transaction.coordinator == self.me && !self.log_state.coordinated.contains_key(&transaction) {
                // This node is the coordinator and has no `Precommitted` record. So it had not sent
                // PRE-COMMIT, and a commit is impossible.
                self.decide(transaction, Outcome::Abort, fx);
            } else {
                self.recover(transaction, fx);
            }
        }
    }

    fn receive(&mut self, from: NodeId, message: Message<Body<R::Work>>, fx: &mut Fx<R>) {
        let Message { transaction, body } = message;
        if self.is_open(transaction) && !self.members(transaction).contains(&from) {
            fx.note("three_phase.nonsense", 1);
            return;
        }
        match body {
            Body::Prepare { work, participants } if transaction.coordinator == from => {
                self.on_prepare(transaction, work, participants, fx);
            }
            Body::Prepare { .. } => fx.note("three_phase.nonsense", 1),
            Body::Vote(vote) => self.on_vote(from, transaction, vote, fx),
            Body::Precommit => self.on_precommit(from, transaction, fx),
            Body::Ack => self.on_ack(from, transaction, fx),
            Body::Decision(outcome) => self.on_decision(transaction, outcome, fx),
            Body::Inquire => self.on_inquire(from, transaction, fx),
            Body::State(state) => self.on_state(from, transaction, state, fx),
        }
    }

    /// Sets the transaction's only timer, which replaces the one before.
    fn wait(&mut self, transaction: TransactionId, time: Duration, fx: &mut Fx<R>) {
        fx.arm(Timeout(transaction), time..=time);
    }

    /// Applies a record and writes it. A checkpoint replaces the log when that has many records.
    fn write(&mut self, transaction: TransactionId, record: Record<R>, fx: &mut Fx<R>) {
        record.clone().apply(&mut self.log_state, self.config.outcomes_max);
        let checkpoint = || Record::Checkpoint(Box::new(self.log_state.clone()));
        self.journal.write(transaction, record, self.config.records_max, checkpoint, fx);
    }

    /// Sends a message. A message that leads to a commit waits until its record is durable. An
    /// abort need not wait, because a node without a record aborts too. The other messages must not
    /// wait for a slow disk.
    fn send(&mut self, to: NodeId, transaction: TransactionId, body: Body<R::Work>, fx: &mut Fx<R>) {
        let forced =
            matches!(body, Body::Vote(Vote::Yes) | Body::Precommit | Body::Decision(Outcome::Commit));
        self.journal.send(self.me, to, transaction, Message { transaction, body }, forced, fx);
    }
}

impl<R: Resource> CommitNode for ThreePhase<R> {
    fn id(&self) -> NodeId {
        self.me
    }

    fn voting(&self) -> impl Iterator<Item = (TransactionId, BTreeSet<NodeId>)> {
        self.phases.iter().filter_map(|(transaction, phase)| match phase {
            Phase::Voting { participants, .. } => Some((*transaction, participants.clone())),
            _ => None,
        })
    }

    fn decided(&self) -> impl Iterator<Item = (TransactionId, Outcome)> {
        self.log_state.outcomes.iter().map(|(transaction, outcome)| (*transaction, *outcome))
    }

    fn undecided(&self) -> impl Iterator<Item = TransactionId> {
        self.log_state.prepared.keys().chain(self.phases.keys()).copied()
    }
}

impl<R: Resource> Machine for ThreePhase<R> {
    type Message = Message<Body<R::Work>>;
    type Timer = Timeout;
    type Command = Command<R::Work>;
    type Reply = Reply;
    type Event = Event;
    type Write = Record<R>;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs {
        reliable: true,
        bounded_delay: true,
        bounded_drift: true,
        stable_storage: true,
        ..Needs::NONE
    };
    const PICTURES: &'static [Picture] = pictures::commit::THREE_PHASES;
    const SENTENCES: &'static [Sentence] = pictures::commit::THREE_PHASE_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let mut durable = None;
        match input {
            Input::Start { saved } => self.start(saved, fx),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Command { id, command: Command::Commit { number, work } } => {
                self.begin(id, number, work, fx);
            }
            Input::Fire(Timeout(transaction)) => self.on_timeout(transaction, fx),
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

    fn inspect(&self, view: &mut View) {
        for (transaction, state, work) in self.in_doubt() {
            view.show(&alloc::format!("{} {transaction}, locks", state.name()), work);
        }
        for (transaction, phase) in &self.phases {
            let activity = match phase {
                Phase::Voting { .. } => "collects the votes",
                Phase::Precommitting { .. } => "collects the acknowledgements",
                Phase::Electing => "looks for a new coordinator",
                Phase::Collecting { .. } => "collects the states",
                Phase::Recovering { .. } => "asks for the outcome",
            };
            view.text(&alloc::format!("leads {transaction}"), activity);
        }
        view.show("resource", &self.log_state.resource);
        view.pairs("outcomes", self.log_state.outcomes.iter().map(|(id, outcome)| (id, outcome.name())));
        view.show("records", self.journal.records);

        // Only a recovering node is blocked by others. In every other state a timeout lets it go on
        // by itself.
        let recovering = self.in_doubt().filter(|(_, state, _)| *state == State::Recovering);
        view.waits_for(recovering.flat_map(|(id, ..)| self.members(id)).filter(|node| *node != self.me));
    }
}
