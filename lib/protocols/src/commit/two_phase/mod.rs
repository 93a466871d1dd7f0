//! Two-phase commit: a transaction takes effect at all of its nodes or at none, even if nodes
//! crash.
//!
//! # The problem
//!
//! A transaction changes something at several resource managers. Each can do its part or refuse it,
//! each may crash and restart, and messages may be lost. All must end the transaction in the same
//! way. But a node cannot send its decision to the others and act on it in one atomic step. So one
//! node, the *coordinator*, decides, and the others promise beforehand that they can follow either
//! decision (Gray, "Notes on Data Base Operating Systems", 1978; Lampson and Sturgis, 1976;
//! Bernstein, Hadzilacos and Goodman, "Concurrency Control and Recovery in Database Systems", 1987,
//! chapter 7: *the book*).
//!
//! # The rules, and where they are
//!
//! - **Voting phase**: the coordinator sends each participant its part. A participant that can do
//!   it writes a *prepared* record and votes Yes. One that cannot aborts its part and votes No. If
//!   its part changes nothing, and touches nothing that another transaction has locked, it votes
//!   read-only and needs no decision (Mohan et al., below): `participant.rs`.
//! - **Decision phase**: if all vote Yes, the coordinator writes *commit*, which is the commit
//!   point of the transaction, and sends it to all participants. If one votes No, or a vote is
//!   missing for too long, it aborts: `coordinator.rs`.
//! - **A participant that voted Yes is in doubt** until it receives the decision. It keeps its
//!   locks and must not decide by itself. It asks the coordinator and, if configured, the other
//!   participants: one that knows the decision answers with it, and one that has not voted yet
//!   aborts (*cooperative termination*, book, section 7.4): `participant.rs`.
//! - **Recovery**: a restarted coordinator repeats its decisions and aborts what was undecided. A
//!   restarted participant asks again (the book). Both replay the log: `types.rs`.
//! - **The coordinator need not remember every outcome**: about an unknown transaction it answers
//!   with the presumed one, abort or commit (Mohan, Lindsay and Obermarck, "Transaction Management
//!   in the R* Distributed Database Management System", 1986). `config.rs` says which records and
//!   acknowledgements this saves.
//!
//! A record is *forced* if a message or an answer waits until it is durable. Other records become
//! durable with the next forced one. So forced writes can be counted from outside: they are the
//! tickets for which something was held back.
//!
//! # What is guaranteed
//!
//! The five conditions of the atomic commitment problem (book, section 7.3), whatever nodes crash
//! and restart, and whatever messages are lost, delayed, repeated or reordered:
//!
//! - *AC1*: all nodes that reach a decision reach the same one.
//! - *AC2*: no node reverses its decision.
//! - *AC3*: commit is decided only if all participants voted Yes or read-only.
//! - *AC4*: if all vote Yes and nothing fails, commit is decided.
//! - *AC5*: if all failures are repaired and no new ones occur for long enough, all nodes reach a
//!   decision.
//!
//! # What it does not guarantee: it blocks
//!
//! If the coordinator crashes after all participants voted Yes, and before any of them received the
//! decision, they stay in doubt and keep their locks until it is back. [`TwoPhase::in_doubt`] lists
//! these transactions, [`Event::InDoubt`] reports them, and work that needs their locks is refused.
//! A participant that voted No has aborted already, and one that has not voted may still abort, so
//! neither is blocked.
//!
//! Other protocols block less often, but each of them blocks in some partition: a participant that
//! voted Yes and is cut off from all other nodes has to wait (Skeen, 1982).
//!
//! # What is assumed
//!
//! Stable storage. A transaction id is never used twice. All nodes have the same presumption. Time
//! is only used for timeouts: slow clocks or messages abort transactions but do no harm.
//!
//! # What it costs
//!
//! For a commit with n participants besides the coordinator:
//!
//! - *Presumed nothing*: 3n messages (prepare, vote, decision) in 3 message delays, and n
//!   acknowledgements that no client waits for. 1 + 2n forced writes: the coordinator's commit, and
//!   prepared and commit at each participant.
//! - *Presumed abort*: the same for a commit. An abort needs no record at the coordinator and no
//!   acknowledgement.
//! - *Presumed commit*: 3n messages; the coordinator forces 2 records and each participant 1.
//! - *A read-only participant* writes nothing, and after its vote it gets no further message. If
//!   all participants only read, nothing is written.
//!
//! `cost.rs` has the formulas.
//!
//! # Where this differs from the literature, and why
//!
//! - *Channels may reorder and repeat messages*, while the papers assume sessions. So a decision
//!   may arrive before the request to prepare. A participant that receives an abort first records
//!   it if the presumption could otherwise contradict it (with presumed commit also before it votes
//!   No).
//! - *A read-only participant is never asked by others*: it keeps no record, so after a crash it
//!   could not tell whether it has voted. The coordinator knows which participants only read, and
//!   names the others.
//! - *No transaction waits for locks*: a participant that needs a held lock votes No, even if it
//!   only reads. So there are no deadlocks.
//! - *The collecting record names only participants that change something*, while in R\* it names
//!   all. So presumed commit writes nothing if all only read.
//!
//! # What is left out
//!
//! Heuristic decisions by operators (they violate AC1), trees of coordinators, the linear and
//! decentralized variants, transfer of coordination, waiting for locks, and the work of the
//! transaction before its commit. A read-only participant releases its locks when it votes. The
//! transaction is serializable only if its earlier work had taken all locks by then, at every
//! participant. [Three-phase commit](super::three_phase) avoids blocking only for crashes, not for
//! lost messages. [Paxos Commit](super::paxos_commit) replicates the coordinator by consensus, so
//! a participant is blocked only while it cannot reach a majority of the acceptors.
//!
//! # Example
//!
//! ```
//! use std::{collections::BTreeMap, sync::Arc, time::Duration};
//! use synod_machine::NodeId;
//! use synod_protocols::commit::two_phase::*;
//!
//! let [n1, n2, n3] = [1, 2, 3].map(NodeId);
//! let mut group = synod_sim::manual::Cluster::new();
//! for me in [n1, n2, n3] {
//!     group.start(me, TwoPhase::<Accounts>::new(me, Arc::new(Config::default())));
//! }
//! // Add 5 to an account at n2 and 7 to one at n3, or neither; n1 coordinates.
//! let work = BTreeMap::from([(n2, vec![Operation::Add('a', 5)]), (n3, vec![Operation::Add('b', 7)])]);
//! let request = group.command(n1, Command::Commit { number: 1, work });
//! group.run(Duration::ZERO, |_| {});
//! assert_eq!(group.reply(request), Some(&Reply::Decided(Outcome::Commit)));
//! let balance = |node, account| group.machine(node).unwrap().log_state().resource.balances[&account];
//! assert_eq!((balance(n2, 'a'), balance(n3, 'b')), (5, 7));
//! ```

mod config;
mod coordinator;
pub mod cost;
mod describe;
mod participant;
mod symmetry;
mod types;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, View};

use super::common::journal::{Journal, Local};
use super::invariants::CommitNode;
use crate::pictures;

#[doc(hidden)]
pub use config::Flaws;
pub use config::{Config, Presumption};
pub use coordinator::Phase;
pub use types::*;

pub use super::{
    Accounts, Command, Coordinated, Event, LogState, Operation, Outcome, Prepared, Refusal, Reply, Resource,
    TransactionId, Vote, invariants,
};

pub use crate::config_error::ConfigError;

/// The argument of `send` that makes a message wait for the transaction's newest record.
const FORCED: bool = true;
/// The argument of `send` that lets a message leave at once.
const UNFORCED: bool = false;

#[allow(deprecated)]
pub use crate::released::{Ledger, Round};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A node, which may be coordinator and participant of different transactions at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TwoPhase<R: Resource> {
    me: NodeId,
    config: Arc<Config>,
    log_state: LogState<R>,
    coordinating: BTreeMap<TransactionId, Phase<R::Work>>,
    journal: Journal<Message<R::Work>>,
}

type Fx<'a, R> = Effects<'a, TwoPhase<R>>;

impl<R: Resource> TwoPhase<R> {
    /// The node `me`. After a restart, its log comes with `Input::Start`.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Arc<Config>) -> Self {
        if let Err(error) = config.validate() {
            panic!("expected a valid configuration, found: {error}");
        }
        TwoPhase {
            me,
            config,
            log_state: LogState::default(),
            coordinating: BTreeMap::new(),
            journal: Journal::default(),
        }
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.me
    }

    /// Options and limits.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The state that its log adds up to, including records that are not durable yet.
    pub fn log_state(&self) -> &LogState<R> {
        &self.log_state
    }

    /// The transactions that it coordinates and that are not finished.
    pub fn coordinating(&self) -> &BTreeMap<TransactionId, Phase<R::Work>> {
        &self.coordinating
    }

    /// The transactions that it voted Yes for without knowing the decision, and the work that they
    /// lock.
    pub fn in_doubt(&self) -> impl Iterator<Item = (TransactionId, &R::Work)> {
        self.log_state.prepared.iter().map(|(transaction, prepared)| (*transaction, &prepared.work))
    }

    /// Whether a transaction's newest record is not durable yet.
    pub fn has_unsynced_record(&self, transaction: TransactionId) -> bool {
        self.journal.unsynced(transaction).is_some()
    }

    /// Replays the log, and resumes the transactions that this node coordinates or is in doubt
    /// about.
    fn start(&mut self, saved: Vec<Record<R>>, fx: &mut Fx<R>) {
        self.journal.records = saved.len();
        for record in saved {
            record.apply(&mut self.log_state, self.config.presumption, self.config.outcomes_max);
        }
        self.resume_coordinating(fx);
        for transaction in self.log_state.prepared.keys() {
            fx.arm(Timer::InDoubt(*transaction), self.config.retry..=self.config.retry);
        }
    }

    fn receive(&mut self, from: NodeId, message: Message<R::Work>, fx: &mut Fx<R>) {
        let coordinated_here = message.transaction().coordinator == self.me;
        match message {
            Message::Prepare { transaction, work, peers } if transaction.coordinator == from => {
                self.on_prepare(transaction, work, peers, fx);
            }
            Message::Vote { transaction, vote } if coordinated_here => {
                self.on_vote(from, transaction, vote, fx);
            }
            Message::Ack { transaction } if coordinated_here => self.on_ack(from, transaction, fx),
            Message::Inquire { transaction } if coordinated_here => {
                self.on_inquiry(from, transaction, fx);
            }
            Message::Inquire { transaction } => self.on_peer_inquiry(from, transaction, fx),
            Message::Decision { transaction, outcome } => self.on_decision(from, transaction, outcome, fx),
            Message::Prepare { .. } | Message::Vote { .. } | Message::Ack { .. } => {
                fx.note("two_phase.nonsense", 1);
            }
        }
    }

    /// Applies a record and writes it. A checkpoint replaces the log when that has many records.
    fn write(&mut self, transaction: TransactionId, record: Record<R>, fx: &mut Fx<R>) {
        let Config { presumption, outcomes_max, records_max, .. } = *self.config;
        record.clone().apply(&mut self.log_state, presumption, outcomes_max);
        let checkpoint = || Record::Checkpoint(Box::new(self.log_state.clone()));
        self.journal.write(transaction, record, records_max, checkpoint, fx);
    }

    /// Sends a message. If `forced`, it waits until the transaction's newest record is durable.
    fn send(&mut self, to: NodeId, message: Message<R::Work>, forced: bool, fx: &mut Fx<R>) {
        self.journal.send(self.me, to, message.transaction(), message, forced, fx);
    }
}

impl<R: Resource> CommitNode for TwoPhase<R> {
    fn id(&self) -> NodeId {
        self.me
    }

    fn voting(&self) -> impl Iterator<Item = (TransactionId, BTreeSet<NodeId>)> {
        self.coordinating.iter().filter_map(|(transaction, phase)| match phase {
            Phase::Voting { work, .. } => Some((*transaction, work.keys().copied().collect())),
            Phase::Telling { .. } => None,
        })
    }

    fn decided(&self) -> impl Iterator<Item = (TransactionId, Outcome)> {
        let telling = self.coordinating.iter().filter_map(|(transaction, phase)| match phase {
            Phase::Telling { outcome, .. } => Some((*transaction, *outcome)),
            Phase::Voting { .. } => None,
        });
        telling.chain(self.log_state.outcomes.iter().map(|(transaction, outcome)| (*transaction, *outcome)))
    }

    fn undecided(&self) -> impl Iterator<Item = TransactionId> {
        self.log_state.prepared.keys().chain(self.coordinating.keys()).copied()
    }
}

impl<R: Resource> Machine for TwoPhase<R> {
    type Message = Message<R::Work>;
    type Timer = Timer;
    type Command = Command<R::Work>;
    type Reply = Reply;
    type Event = Event;
    type Write = Record<R>;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::commit::IN_DOUBT;
    const SENTENCES: &'static [Sentence] = pictures::commit::TWO_PHASE_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let mut durable = None;
        match input {
            Input::Start { saved } => self.start(saved, fx),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Command { id, command: Command::Commit { number, work } } => {
                self.begin(id, number, work, fx);
            }
            Input::Fire(Timer::Votes(transaction)) => self.on_votes_timer(transaction, fx),
            Input::Fire(Timer::Acks(transaction)) => self.resend_decision(transaction, fx),
            Input::Fire(Timer::InDoubt(transaction)) => self.on_doubt_timer(transaction, fx),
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
        for (transaction, prepared) in &self.log_state.prepared {
            view.show(&alloc::format!("in doubt {transaction}, locks"), &prepared.work);
        }
        // A participant in doubt waits for its coordinator, and a coordinator for missing votes.
        let mut awaited: Vec<NodeId> = self.log_state.prepared.keys().map(|id| id.coordinator).collect();
        for (transaction, phase) in &self.coordinating {
            let name = alloc::format!("coordinates {transaction}");
            match phase {
                Phase::Voting { work, votes, .. } => {
                    view.text(&name, format_args!("{} of {} votes", votes.len(), work.len()));
                    awaited.extend(work.keys().filter(|node| !votes.contains_key(node)));
                }
                Phase::Telling { outcome, unacknowledged } => {
                    view.text(
                        &name,
                        format_args!("{}, {} to acknowledge", outcome.name(), unacknowledged.len()),
                    );
                }
            }
        }
        view.show("resource", &self.log_state.resource);
        view.pairs("outcomes", self.log_state.outcomes.iter().map(|(id, outcome)| (id, outcome.name())));
        view.show("records", self.journal.records);
        view.waits_for(awaited.into_iter().filter(|node| *node != self.me));
    }
}
