//! A replicated state machine: your own state and commands, kept the same on several nodes by Raft
//! or Multi-Paxos.
//!
//! # The problem
//!
//! A [replicated log](super::replicated_log) orders commands, and leaves the rest to its user:
//! finding the leader, repeating lost commands without applying them twice, and replacing the log
//! by snapshots (Schneider, "Implementing Fault-Tolerant Services Using the State Machine
//! Approach", 1990; Ongaro, "Consensus: Bridging Theory and Practice", 2014, chapters 5 and 6).
//! [`Replicated`] does these for any [`StateMachine`].
//!
//! # The rules
//!
//! - **Any node takes commands.** It sends them to the leader in numbered batches, and repeats each
//!   batch until it finds it in the log. Commands that arrive meanwhile share the next batch:
//!   `session.rs`.
//! - **Each node applies the log.** It applies a batch only if that is the next one of its session,
//!   which is one run of a node. The node that took a command replies with its output.
//! - **A snapshot replaces the log** when the log has grown by 4 MiB, or by the size of the last
//!   snapshot if that is more. It is written in pieces before the log is cut: `snapshots.rs`.
//! - **The log's own snapshots are empty.** When one arrives, the node first fetches the state from
//!   its sender, piece by piece. So no message or write grows with the state: `consensus.rs`.
//!
//! # What is guaranteed
//!
//! A command takes effect at most once. If it gets an output, it took effect between its arrival
//! and its reply (*linearizability*), and is on the disks of a majority. The commands of one session
//! take effect in the order of their arrival. Each gets its reply if its node stays up and can
//! reach a leader with a majority.
//!
//! A command without a reply may still take effect. Giving it to a node again makes a second
//! command.
//!
//! # What is assumed
//!
//! [`Needs::stable_storage`]: a node that has lost its disk must not return. All nodes have the
//! same members, first state and program, and [`StateMachine::apply`] depends only on the state and
//! the command. A node that cannot decode a chosen command panics, because skipping it would make
//! the states differ.
//!
//! # What it costs
//!
//! One slot of the log for each batch, and one more message if a follower took it. Each node keeps
//! its last snapshot in memory beside the state, and does nothing else while it encodes one and
//! decodes it as a test. The state has 16 bytes for each session that there ever was.
//!
//! # What is left out
//!
//! Changes of the members. Reads that bypass the log: a read is a command, or a look at
//! [`Replicated::state`], which may be behind. The crate `synod-replicated` has both, on Raft.
//!
//! # Example
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::consensus::replicated::{Replicated, StateMachine};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//!
//! impl StateMachine for Sum {
//!     type Command = u64;
//!     type Output = u64;
//!
//!     fn apply(&mut self, amount: u64) -> u64 {
//!         self.0 = self.0.saturating_add(amount);
//!         self.0
//!     }
//! }
//!
//! let members = [NodeId(1), NodeId(2), NodeId(3)];
//! let mut cluster = synod_sim::manual::Cluster::new();
//! for me in members {
//!     cluster.start(me, Replicated::raft(me, members, Sum(40)));
//! }
//! let request = cluster.command(NodeId(2), 2);
//! cluster.run(Duration::from_secs(5), |_| ());
//! assert_eq!(cluster.reply(request), Some(&Ok(42)));
//! ```

mod consensus;
mod describe;
#[doc(hidden)]
pub mod session;
mod snapshots;
mod types;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::{
    Context, Data, Effects, Input, Machine, Needs, Never, NodeId, RequestId, Scope, Ticket, View,
};

use super::multi_paxos::MultiPaxos;
use super::raft::Raft;
use super::replicated_log::{Report, Slot, Value};
use session::{Batch, Session};
use snapshots::Snapshots;

pub use consensus::Consensus;
pub use describe::Setup;
pub use types::{Error, Event, Message, Piece, Timer, Write};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The most bytes of an encoded command.
pub const COMMAND_BYTES_MAX: usize = 256 << 10;
/// The most bytes of the commands that wait at a node. Each counts 64 bytes more than its length.
pub const WAITING_BYTES_MAX: usize = 32 << 20;

/// The default for the least growth of the log between two snapshots.
const SNAPSHOT_AFTER_BYTES: usize = 4 << 20;
/// The bytes that a slot takes in memory beside its commands.
const SLOT_BYTES: usize = 64;
/// The interval between the session's ticks. Batches are repeated if none of them was applied in a
/// whole interval. The pause doubles with each repetition, up to a limit.
const REPEAT_EVERY: Duration = Duration::from_millis(200);

/// A state and the commands that change it. Both are stored in the format of the crate postcard,
/// which has no names of fields and so cannot read `untagged`, `flatten` or `skip_serializing_if`.
pub trait StateMachine: Serialize + DeserializeOwned {
    /// A request to the state.
    type Command: Data + Serialize + DeserializeOwned;
    /// The result of a command.
    type Output: Data;

    /// Applies a command. Every node does so, also again after a restart. So this must not use a
    /// clock, a random number or the order of a hash map, and must not panic.
    fn apply(&mut self, command: Self::Command) -> Self::Output;
}

/// One node of a group that keeps the state `S` by the log `L`.
#[derive(Clone, Debug)]
pub struct Replicated<L: Consensus, S> {
    me: NodeId,
    members: BTreeSet<NodeId>,
    snapshot_after_bytes: usize,
    /// The machine of Raft or Multi-Paxos, which is stepped as a part of this one.
    log: L,
    replica: Replica<S>,
    /// The commands that this node has taken since its start, until they are applied.
    session: Session,
    snapshots: Snapshots<L::Message>,
    /// The log's leader when it was last checked, to notice a change.
    leader: Option<NodeId>,
}

/// The state that results from applying the log. It is the content of a snapshot.
#[derive(Clone, Debug, Serialize, serde::Deserialize)]
struct Replica<S> {
    /// The last slot that was applied.
    applied: Slot,
    /// The number of batches that were applied for each session, by the session's random id.
    sessions: BTreeMap<u64, u64>,
    state: S,
}

type Fx<'a, L, S> = Effects<'a, Replicated<L, S>>;

impl<S: StateMachine> Replicated<Raft, S> {
    /// The node `me` of a group that uses Raft. `state` is the state before the first command.
    ///
    /// # Panics
    /// If `me` is not among the members.
    pub fn raft(me: NodeId, members: impl IntoIterator<Item = NodeId>, state: S) -> Self {
        Self::new(me, members, state)
    }
}

impl<S: StateMachine> Replicated<MultiPaxos, S> {
    /// As [`Replicated::raft`], for a group that uses Multi-Paxos.
    pub fn multi_paxos(me: NodeId, members: impl IntoIterator<Item = NodeId>, state: S) -> Self {
        Self::new(me, members, state)
    }
}

impl<L: Consensus, S: StateMachine> Replicated<L, S> {
    /// As [`Replicated::raft`], for either log.
    pub fn new(me: NodeId, members: impl IntoIterator<Item = NodeId>, state: S) -> Self {
        let members: BTreeSet<NodeId> = members.into_iter().collect();
        assert!(members.contains(&me), "expected {me} among the members, found {members:?}");
        Replicated {
            me,
            log: L::open(me, &members, &[], 0),
            members,
            snapshot_after_bytes: SNAPSHOT_AFTER_BYTES,
            replica: Replica { applied: Slot(0), sessions: BTreeMap::new(), state },
            session: Session::default(),
            snapshots: Snapshots::default(),
            leader: None,
        }
    }

    /// Sets the least growth of the log between two snapshots.
    #[must_use]
    pub fn snapshot_after(self, bytes: usize) -> Self {
        Replicated { snapshot_after_bytes: bytes, ..self }
    }

    /// This node's state, which may lack the latest commands.
    pub fn state(&self) -> &S {
        &self.replica.state
    }

    /// The leader that this node knows, which may be itself.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Restores the last snapshot, begins a new session, and opens the log anew from the saved
    /// writes. Returns the input that starts the log.
    fn start(&mut self, saved: Vec<Write<L::Write>>, fx: &mut Fx<'_, L, S>) -> Input<L> {
        let mut writes = Vec::new();
        let mut pieces = Vec::new();
        for write in saved {
            match write {
                Write::Log(write) => writes.push(write),
                Write::Piece(piece) => pieces.push(piece),
            }
        }
        self.restore(pieces);
        self.session = Session::new(self.me, fx.entropy());
        // After a snapshot, the log may keep this much of its old entries for followers that lag.
        let retained_bytes = self.snapshot_after_bytes / 2;
        self.log = L::open(self.me, &self.members, &writes, retained_bytes);
        fx.arm(Timer::Repeat, REPEAT_EVERY..=REPEAT_EVERY);
        Input::Start { saved: writes }
    }

    /// Handles a message. Returns the input for the log, if one results.
    fn receive(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: Message<L::Message>,
        fx: &mut Fx<'_, L, S>,
    ) -> Option<Input<L>> {
        if !self.members.contains(&from) {
            fx.note("replicated.nonsense", 1);
            return None;
        }
        match message {
            // The log's snapshots are empty. One that is ahead of the state waits until the state
            // has been fetched from its sender.
            Message::Log(message) => match L::required_slot(&message) {
                Some(slot) if slot > self.replica.applied => self.fetch(cx.now, from, message, fx),
                _ => return Some(Input::Receive { from, message }),
            },
            Message::Forward(batch) if Batch::<S::Command>::decode(&batch).is_some() => {
                return Some(propose(batch));
            }
            Message::Forward(_) => fx.note("replicated.nonsense", 1),
            Message::Fetch { snapshot, offset } => self.serve(from, snapshot, offset, fx),
            Message::Piece(piece) => {
                // After the last piece, the log's message that has waited is handled again.
                let message = self.on_piece(cx.now, from, &piece, fx)?;
                return self.receive(cx, from, Message::Log(message), fx);
            }
        }
        None
    }

    /// Steps the log, and applies what it reports. Further inputs for the log are added to
    /// `inputs`: the results of its jobs, and the command to compact after a snapshot.
    fn step_log(
        &mut self,
        cx: &Context<'_>,
        input: Input<L>,
        inputs: &mut VecDeque<Input<L>>,
        fx: &mut Fx<'_, L, S>,
    ) {
        let mut scope = LogScope::<L> { reports: Vec::new(), jobs: Vec::new(), first_needed: None };
        fx.scope(&mut scope, |fx| self.log.step(cx, input, fx));
        for job in scope.jobs {
            if let Some(done) = self.log.work(job) {
                inputs.push_back(Input::Done(done));
            }
        }
        // The snapshot's pieces share the disk with the log's writes, and must be kept too.
        if let Some(first_needed) = scope.first_needed {
            fx.forget(first_needed.min(self.snapshots.begins()));
        }

        for report in scope.reports {
            let applied = self.replica.applied;
            match report {
                // The state was restored or fetched before the log got its empty snapshot.
                Report::Restored(slot) => {
                    assert!(slot <= applied, "expected a state at slot {slot}, found one at {applied}")
                }
                // After a restart or a transfer, the state can be ahead of the log.
                Report::Chosen(entries) => {
                    for entry in entries.into_iter().filter(|entry| entry.slot > applied) {
                        self.apply(entry.slot, entry.value, fx);
                    }
                }
            }
        }

        if self.snapshots.is_due(self.snapshot_after_bytes) {
            let is_saved = self.take_snapshot(fx);
            if is_saved && let Some(command) = self.log.compact(self.replica.applied, &Bytes::new()) {
                inputs.push_back(Input::Command { id: RequestId(0), command });
            }
        }
    }

    /// Applies the chosen value of the next slot, and replies to the commands that this node took.
    fn apply(&mut self, slot: Slot, value: Value, fx: &mut Fx<'_, L, S>) {
        let expected = self.replica.applied.next();
        assert!(slot == expected, "expected the value of slot {expected}, found that of {slot}");
        self.replica.applied = slot;

        let Value::Commands(batches) = value else { return };
        for bytes in batches {
            self.snapshots.count(SLOT_BYTES + bytes.len());
            let Some(Batch { origin, session, number, commands }) = Batch::decode(&bytes) else {
                panic!("expected commands of this program in slot {slot}; run the program that wrote them");
            };

            // Only the next batch of its session is applied. Any other is a repetition, or has
            // overtaken an earlier batch and will be sent again.
            let next_number = self.replica.sessions.entry(session).or_default();
            if number != *next_number {
                fx.note("replicated.skipped", 1);
                continue;
            }
            *next_number += 1;

            // There are requests only at the node that took the commands.
            let mut requests = self.session.finish(session, number).into_iter();
            for command in commands {
                let output = self.replica.state.apply(command);
                if let Some(id) = requests.next() {
                    fx.reply(id, Ok(output));
                }
            }
            // The node that took the commands can reply only when it learns that they are chosen.
            if origin != self.me
                && let Some(message) = self.log.announcement()
            {
                fx.send(origin, Message::Log(message));
            }
        }
    }

    /// Sends the leader the batches that are due, and all open ones if the leader has changed. If
    /// this node leads, returns them as inputs for its own log instead.
    fn submit(&mut self, fx: &mut Fx<'_, L, S>) -> VecDeque<Input<L>> {
        if self.leader != self.log.leader() {
            self.leader = self.log.leader();
            self.session.repeat();
            fx.emit(Event::Leader(self.leader));
        }
        let Some(leader) = self.leader else { return VecDeque::new() };
        let batches = self.session.due(leader == self.me);
        if leader == self.me {
            return batches.into_iter().map(propose).collect();
        }
        for batch in batches {
            fx.send(leader, Message::Forward(batch));
        }
        VecDeque::new()
    }
}

/// The input that proposes a batch. Its request id means nothing: the log's reply is not needed,
/// because a batch is repeated until it is applied.
fn propose<L: Consensus>(batch: Bytes) -> Input<L> {
    Input::Command { id: RequestId(0), command: L::propose(batch) }
}

impl<L: Consensus, S: StateMachine> Machine for Replicated<L, S> {
    type Message = Message<L::Message>;
    type Timer = Timer<L::Timer>;
    type Command = S::Command;
    type Reply = Result<S::Output, Error>;
    type Event = Event;
    type Write = Write<L::Write>;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = L::NEEDS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let mut inputs = VecDeque::new();
        match input {
            Input::Start { saved } => inputs.push_back(self.start(saved, fx)),
            Input::Receive { from, message } => inputs.extend(self.receive(cx, from, message, fx)),
            Input::Fire(Timer::Log(timer)) => inputs.push_back(Input::Fire(timer)),
            Input::Fire(Timer::Repeat) => {
                self.session.tick();
                fx.arm(Timer::Repeat, REPEAT_EVERY..=REPEAT_EVERY);
            }
            Input::Command { id, command } => {
                if let Err(error) = self.session.take(id, &command) {
                    fx.reply(id, Err(error));
                }
            }
            Input::Durable(ticket) => inputs.push_back(Input::Durable(ticket)),
            Input::Link { peer, up } => inputs.push_back(Input::Link { peer, up }),
        }

        // A batch that is applied makes room for the next, which a leader gives to its own log. So
        // this goes on until no input is left.
        loop {
            while let Some(input) = inputs.pop_front() {
                self.step_log(cx, input, &mut inputs, fx);
            }
            inputs = self.submit(fx);
            if inputs.is_empty() {
                return;
            }
        }
    }

    fn inspect(&self, view: &mut View) {
        view.list("leader", self.leader);
        view.show("applied", self.replica.applied);
        view.show("waiting bytes", self.session.bytes());
        view.scope("log", |view| self.log.inspect(view));
    }

    fn fixed_members(&self) -> Option<BTreeSet<NodeId>> {
        Some(self.members.clone())
    }

    fn is_routine_message(message: &Self::Message) -> bool {
        matches!(message, Message::Log(message) if L::is_routine_message(message))
    }
}

/// The scope in which the log steps. It wraps the log's messages, timers and writes, drops its
/// replies, and collects the other effects for `step_log`.
struct LogScope<L: Machine> {
    reports: Vec<Report>,
    jobs: Vec<L::Job>,
    /// The first write that the log still needs, if it has asked to forget older ones.
    first_needed: Option<Ticket>,
}

impl<L: Consensus, S: StateMachine> Scope<L, Replicated<L, S>> for LogScope<L> {
    fn message(&mut self, _: NodeId, message: L::Message, _: Option<Ticket>) -> Message<L::Message> {
        Message::Log(message)
    }

    fn timer(&mut self, timer: L::Timer) -> Timer<L::Timer> {
        Timer::Log(timer)
    }

    fn write(&mut self, write: L::Write) -> Write<L::Write> {
        Write::Log(write)
    }

    fn work(&mut self, job: L::Job, _: &mut Fx<'_, L, S>) {
        self.jobs.push(job);
    }

    fn reply(&mut self, _: RequestId, _: L::Reply, _: &mut Fx<'_, L, S>) {}

    fn event(&mut self, event: L::Event, _: &mut Fx<'_, L, S>) {
        self.reports.extend(L::report(&event));
    }

    fn forget(&mut self, before: Ticket, _: &mut Fx<'_, L, S>) {
        self.first_needed = Some(before);
    }
}
