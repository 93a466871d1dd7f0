//! Raft: a replicated log that makes progress as long as a majority of its nodes is up.
//!
//! # The problem
//!
//! A service should survive the failure of some of its nodes and still look like one machine to its
//! clients. If every node applies the same commands in the same order, any of them can take over.
//! So the nodes must agree on a log of commands. In Raft an elected leader orders the log, and the
//! rules ensure that a change of leader loses nothing that was committed. Sources: Ongaro and
//! Ousterhout, "In Search of an Understandable Consensus Algorithm", 2014 (*the paper*), and
//! Ongaro's dissertation of the same year (*the thesis*).
//!
//! # The rules, and where they are
//!
//! - **Terms** number the leaders. A node votes once in a term, and writes term and vote to disk
//!   before it sends any message of that term (paper, sections 5.1 and 5.2): `election.rs`.
//! - **A voter refuses a candidate whose log is behind its own** (section 5.4.1), so the winner has
//!   every committed entry: `election.rs`.
//! - **A follower takes entries only if its log matches the leader's right before them**, and
//!   replaces entries that conflict (section 5.3): `follower.rs`, `replication.rs`.
//! - **A leader commits an entry of its own term once a majority has it on disk**. This commits all
//!   entries before it as well (section 5.4.2): `replication.rs`.
//! - **A membership change needs two majorities**, one of the old and one of the new voters, while
//!   it lasts (section 6): `membership.rs`.
//! - **A snapshot replaces the beginning of the log** (section 7): `snapshot.rs`. **A restarted
//!   node continues from what it wrote**: `restore.rs`.
//! - **A linearizable read** needs a round of heartbeats or a lease (thesis, section 6.4):
//!   `read.rs`. **Leadership can be transferred** (section 3.10): `transfer.rs`. **An idle group
//!   can stop its heartbeats** (*quiesce*): `quiescence.rs`.
//! - **A node that has lost data** follows without a vote until it has caught up: `recovery.rs`.
//! - **A failure detector can set the times** after which a leader is suspected and an election is
//!   repeated: `timing.rs`.
//! - **A leader of more than five members saves messages**: `read_rounds.rs`, `learner_delay.rs`.
//!
//! `log.rs` is the log in memory, and `removal.rs` has the functions that remove its entries.
//! `progress.rs` is a leader's view of each follower, `wire.rs` the binary format, `invariants.rs`
//! the guarantees below as functions, and `checks.rs` the part of them that a running node checks.
//!
//! # What is guaranteed
//!
//! Messages may be lost, repeated, delayed and reordered, nodes may crash and lose what was not yet
//! on disk, and clocks may run at any rate. Still these hold: Election Safety, Leader Append-Only,
//! Log Matching, Leader Completeness and State Machine Safety (paper, figure 3). The commit index
//! never falls. A vote or an entry that is on disk survives a crash. Between two starts of a node,
//! [`Event::Committed`] reports each entry once, in order and without gaps. [`Reply::ReadAt`] names
//! an index that includes every entry that was committed anywhere when the read was requested.
//!
//! # What is assumed
//!
//! Progress needs a majority of the voters that is up and connected. Safety needs only stable
//! storage: a write stays once the disk has reported it as durable. A node whose disk was wiped
//! or put back must return under another id, or as a [`RaftNode`] with
//! [`Options::has_lost_data`]. Nodes are not malicious. An invalid message does no harm: it is
//! dropped and counted. Leases, off by default, assume that clock rates stay within
//! [`Config::lease_drift_ppm`].
//!
//! # What it costs
//!
//! - *A command:* one append and one answer per follower, and a notice of the commit, which the
//!   next append replaces under load. Each node writes once, the leader in parallel with the
//!   others. The command is committed after two message delays and one write.
//! - *A read:* one heartbeat and one answer per follower, shared by all reads that wait.
//! - *An election:* a round for the pre-vote and a round for the vote, and a write at each node.
//! - *An idle group:* one heartbeat and one answer per follower and interval, or none if it
//!   quiesces.
//!
//! # Where this differs from the paper, and why
//!
//! - *Timers instead of ticks.* A follower does not reset its election timer at each message. When
//!   the timer fires it checks the time of the last message.
//! - *Pre-vote* (thesis, section 9.6), and *no votes while a leader is alive* (section 4.2.3):
//!   nodes that were cut off or removed do not depose a leader. In return a leader must notice by
//!   itself that it has lost its majority: check-quorum (section 6.2).
//! - *A node does not stop while its disk writes.* Only the messages that depend on a write wait
//!   for it. Requests for votes wait as well, see `election.rs`.
//! - *Pipelined appends, probing and snapshots in chunks* replace one AppendEntries at a time and a
//!   single InstallSnapshot.
//! - *Conflicts are found term by term*, in at most one round trip per term instead of one per
//!   entry: the hint of section 5.3, used by both sides.
//! - *A node may apply a committed entry before its own disk has it.* The entry is on the disks of
//!   a majority. A state machine that is ahead of its log is accepted at a restart.
//! - *A broken connection to the leader shortens the wait* for an election, since it is better
//!   evidence than silence. With pre-vote, one node's false alarm is harmless.
//! - *Each leader begins with an empty entry*, which commits the entries of earlier leaders.
//!   Section 8 requires it only for reads.
//! - *A configuration applies as soon as it is in the log*, as in the paper. In etcd it applies
//!   when it is committed. So a node that is left out by an uncommitted configuration may still
//!   have to stand for election (thesis, section 4.2.2).
//!
//! # What is left out
//!
//! Witnesses, read-only replicas outside the group, priorities among candidates, several chunks of
//! a snapshot in flight at once, appends relayed by followers, and Byzantine faults. Requests are
//! not deduplicated: if a client repeats a command after a lost answer, the state machine has to
//! detect it.
//!
//! # Example
//!
//! Three nodes, driven by hand. The first one whose election timer fires becomes leader, and the
//! command that it proposes is committed at all three.
//!
//! ```
//! use std::collections::VecDeque;
//! use synod_machine::*;
//! use synod_raft::*;
//!
//! let names = [NodeId(1), NodeId(2), NodeId(3)];
//! let group = SnapshotMeta { configuration: Configuration::of(names), ..SnapshotMeta::default() };
//! let mut nodes = names.map(|me| (Raft::new(me, Config::default(), group.clone()), Runner::<Raft>::new(Ticket(0))));
//! let mut committed = Vec::new();
//! let mut drive = |first: (NodeId, Input<Raft>), now: Mono| {
//!     let mut inputs = VecDeque::from([first]);
//!     while let Some((me, input)) = inputs.pop_front() {
//!         let (raft, runner) = &mut nodes[me.0 as usize - 1];
//!         let mut actions = if let Input::Durable(ticket) = input { runner.synced(ticket) } else { Vec::new() };
//!         let mut effects = Vec::new();
//!         runner.step(raft, &Context::at(me, now), input, &mut FirstChoice, &mut effects);
//!         actions.extend(effects.into_iter().filter_map(|effect| runner.admit(effect)));
//!         for action in actions {
//!             match action {
//!                 Action::Write(ticket, _) => inputs.push_back((me, Input::Durable(ticket))),
//!                 Action::Send { to, message, .. } => inputs.push_back((to, Input::Receive { from: me, message })),
//!                 Action::Emit(Event::Committed(entries)) => committed.extend(entries.into_iter().map(|e| (me, e.payload))),
//!                 _ => {} // a real driver also arms timers and answers commands
//!             }
//!         }
//!     }
//! };
//! let at = |ms: u64| Mono::ZERO + std::time::Duration::from_millis(ms);
//! for name in names {
//!     drive((name, Input::Start { saved: Vec::new() }), at(0));
//! }
//! drive((NodeId(1), Input::Fire(Timer::Election)), at(10_000));
//! drive((NodeId(1), Input::Command { id: RequestId(7), command: Command::Propose("x = 5".into()) }), at(10_001));
//! let command = Payload::Command("x = 5".into());
//! let mut committed_at: Vec<u64> = committed.iter().filter(|(_, payload)| *payload == command).map(|(node, _)| node.0).collect();
//! committed_at.sort_unstable();
//! assert_eq!(committed_at, [1, 2, 3]);
//! ```
#![no_std]

extern crate alloc;

mod checks;
mod config;
pub mod credible;
mod debug;
mod describe;
mod election;
mod follower;
pub mod invariants;
mod leader;
mod learner_delay;
mod log;
mod long_wait;
mod membership;
mod message;
mod node;
mod pictures;
mod progress;
mod quiescence;
pub mod quorum;
mod read;
mod read_rounds;
mod recovery;
mod released;
mod removal;
pub mod replicated_log;
mod replication;
mod restore;
#[cfg(feature = "serde")]
mod serde_impls;
mod snapshot;
mod timing;
mod transfer;
mod types;
pub mod wire;
#[doc(hidden)]
pub mod words;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use synod_machine::{
    Context, Effects, Input, Machine, Mono, Needs, NodeId, Picture, RequestId, Sentence, Ticket, View,
};

pub use checks::Contradiction;
pub use config::Config;
#[doc(hidden)]
pub use config::Flaws;
pub use log::Log;
pub use message::Message;
pub use node::{Options, PeerMessage, RaftNode};
pub use progress::{Mode, Progress, Transfer, Window};
#[doc(hidden)]
pub use recovery::RecoveryFlaw;
pub use recovery::RecoveryMessage;
pub use synod_machine::config_error::ConfigError;
pub use timing::Timing;
pub use types::*;

use checks::Marks;
use election::{HardState, LeaderContact, Votes};
use leader::Leader;
use quorum::Voters;
use read::ForwardedReads;
use recovery::Recovery;
use replication::ReplyForm;
use snapshot::SnapshotInstall;
use timing::Adaptive;
use transfer::LeadershipTransfer;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("lib.rs");

/// One node of one Raft group. In a group whose nodes may lose data, use [`RaftNode`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    me: NodeId,
    config: Config,
    /// The last entry and the configuration that the state machine included when the node started.
    applied: SnapshotMeta,
    /// See [`Raft::keep_log_behind_state`].
    keeps_log: bool,
    /// See [`Options::leaves_writes_uncut`].
    leaves_writes_uncut: bool,
    term: Term,
    /// The vote in `term`. Both may be newer than what is on disk, which `hard_state` tracks.
    vote: Option<NodeId>,
    hard_state: HardState,
    log: Log,
    /// The commit index, which is never beyond the end of the log.
    commit: Index,
    /// The leader of `term`; `None` if it is unknown, or if this node has given up on it.
    leader: Option<NodeId>,
    state: State,
    contact: LeaderContact,
    forwarded: ForwardedReads,
    /// The snapshot that this node is receiving from a leader.
    installing: Option<SnapshotInstall>,
    leadership_transfer: Option<LeadershipTransfer>,
    /// The peers whose links the driver has reported as down.
    down: BTreeSet<NodeId>,
    /// Whether the timers are stopped because the group is idle.
    quiescent: bool,
    /// The write that records the log's *base*, the last entry before the log.
    base_ticket: Ticket,
    pending_forget: Option<PendingForget>,
    /// See [`Raft::contradiction`].
    contradiction: Option<Contradiction>,
    /// See [`Raft::set_learner_delay`].
    learner_delay: core::time::Duration,
    recovery: Recovery,
    /// The state of elections that follow a failure detector; `None` until [`Raft::set_timing`].
    adaptive: Option<Adaptive>,
    /// The rest of a wait for an election that is too long for one timer.
    long_wait: Option<long_wait::LongWait>,
}

/// Writes before `before` may be forgotten once the write `after` is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct PendingForget {
    after: Ticket,
    before: Ticket,
}

/// The role, with the state that only this role has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum State {
    Follower,
    PreCandidate(Votes),
    Candidate(Votes),
    Leader(Box<Leader>),
}

type Fx<'a> = Effects<'a, Raft>;

impl Raft {
    /// The node `me`. Its state machine durably includes `applied`: index 0 with the first
    /// configuration for a new group, index 0 with an empty configuration for a node that joins a
    /// group. The log comes with `Input::Start`.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Config, applied: SnapshotMeta) -> Self {
        if let Err(error) = config.validate() {
            panic!("expected a valid configuration, found: {error}");
        }
        Raft {
            me,
            config,
            log: Log::new(applied.clone()),
            commit: applied.index,
            applied,
            keeps_log: false,
            leaves_writes_uncut: false,
            term: Term(0),
            vote: None,
            hard_state: HardState::default(),
            leader: None,
            state: State::Follower,
            contact: LeaderContact::default(),
            forwarded: ForwardedReads::default(),
            installing: None,
            leadership_transfer: None,
            down: BTreeSet::new(),
            quiescent: false,
            base_ticket: Ticket(0),
            pending_forget: None,
            contradiction: None,
            learner_delay: core::time::Duration::ZERO,
            recovery: Recovery::default(),
            adaptive: None,
            long_wait: None,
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

    /// The current term.
    pub fn term(&self) -> Term {
        self.term
    }

    /// The candidate that got this node's vote in the current term.
    pub fn vote(&self) -> Option<NodeId> {
        self.vote
    }

    /// Term and vote that are on disk: a crash cannot lose them.
    pub fn durable_vote(&self) -> (Term, Option<NodeId>) {
        self.hard_state.durable
    }

    /// The current role.
    pub fn role(&self) -> Role {
        match self.state {
            State::Follower => Role::Follower,
            State::PreCandidate(_) => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// The current leader, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The commit index: everything up to it is committed and was reported.
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// The entries after the last compaction, including those not yet durable or committed.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Index of the first entry that the log still has.
    pub fn first_index(&self) -> Index {
        self.log.first()
    }

    /// Index of the last entry in the log.
    pub fn last_index(&self) -> Index {
        self.log.last().index
    }

    /// Index of the last entry that is on disk, and would survive a crash.
    pub fn durable_index(&self) -> Index {
        self.log.durable()
    }

    /// The current configuration.
    pub fn configuration(&self) -> &Configuration {
        self.log.configuration()
    }

    /// A leader's view of its followers; `None` if this node does not lead.
    pub fn progress(&self) -> Option<&BTreeMap<NodeId, Progress>> {
        self.as_leader().map(|leader| &leader.progress)
    }

    /// Whether this node leads and its first own entry is committed: only then does it know
    /// everything that is committed.
    pub fn is_established(&self) -> bool {
        self.as_leader().is_some_and(|leader| leader.established)
    }

    /// The newest round of heartbeats that this leader has begun; 0 if this node does not lead.
    /// [`Progress::round`] says which one a follower has answered.
    pub fn round(&self) -> u64 {
        self.as_leader().map_or(0, |leader| leader.round)
    }

    /// Whether this node has stopped its timers because the group is idle.
    pub fn is_quiescent(&self) -> bool {
        self.quiescent
    }

    fn as_leader(&self) -> Option<&Leader> {
        match &self.state {
            State::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    fn as_leader_mut(&mut self) -> Option<&mut Leader> {
        match &mut self.state {
            State::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// This leader's view of a follower.
    fn progress_mut(&mut self, peer: NodeId) -> Option<&mut Progress> {
        self.as_leader_mut()?.progress.get_mut(&peer)
    }

    fn is_leader(&self) -> bool {
        matches!(self.state, State::Leader(_))
    }

    fn voters(&self) -> Voters<'_> {
        let configuration = self.log.configuration();
        Voters::joint(&configuration.voters, &configuration.outgoing)
    }

    /// Sends a message once the current term and vote are durable: no node may receive a term that
    /// this one could forget.
    fn send(&mut self, to: NodeId, message: Message, fx: &mut Fx) {
        self.write_hard_state(fx);
        match self.hard_state.pending {
            Some(ticket) if !self.config.flaws.reply_before_durable => {
                fx.hold(ticket, |fx| fx.send(to, message));
            }
            _ => fx.send(to, message),
        }
    }

    /// As `send`, but also waits until the log is durable up to `index`.
    fn send_when_durable(&mut self, index: Index, to: NodeId, message: Message, fx: &mut Fx) {
        // The entries up to the log's base are durable in the state machine, but the message still
        // waits for the write of the base. Otherwise a start with `keep_log_behind_state` could
        // find a log without acknowledged entries, which looks like a damaged one.
        let base = (index <= self.log.base().index).then_some(self.base_ticket);
        match self.log.ticket_for(index).or(base) {
            Some(ticket) if !self.config.flaws.reply_before_durable => {
                fx.hold(ticket, |fx| self.send(to, message, fx));
            }
            _ => self.send(to, message, fx),
        }
    }

    fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx) {
        if from == self.me {
            fx.note("raft.nonsense", 1);
            return;
        }
        // A node without a vote sends `Outdated` to wake a quiescent leader. Only members may wake
        // it, because a removed learner may keep sending this for ever.
        let is_from_own_follower =
            matches!(&self.state, State::Leader(leader) if leader.progress.contains_key(&from));
        if is_from_own_follower && matches!(message, Message::Outdated { term } if term <= self.term) {
            self.wake(cx, fx);
        }
        let is_term_accepted = self.update_term(cx, from, &message, fx);
        if !is_term_accepted {
            return;
        }
        if message.is_from_leader() {
            let is_leader_accepted = self.on_leader_message(cx, from, &message, fx);
            // `follows` is false only at a recovering node, which then may ask for a barrier.
            if !is_leader_accepted || !self.follows(from, &message) {
                return;
            }
        }
        self.dispatch_message(cx, from, message, fx);
    }

    /// Passes a message that `receive` has accepted to its handler.
    fn dispatch_message(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx) {
        match message {
            Message::Vote { term, last, pre, transfer } => {
                self.on_vote(cx, from, term, last, pre, transfer, fx);
            }
            Message::Voted { ballot, pre, granted, .. } => self.on_voted(cx, from, ballot, pre, granted, fx),
            Message::Append { previous, entries, commit, .. } => {
                self.on_append(cx, from, previous, entries, commit, fx);
            }
            Message::Appended { matched, .. } => self.on_appended(cx, from, matched, fx),
            Message::Rejected { previous, hint, .. } => self.on_rejected(cx, from, previous, hint, fx),
            Message::Heartbeat { commit, round, quiesce, .. } => {
                self.on_heartbeat(from, commit, round, quiesce, fx);
            }
            Message::Alive { round, .. } => self.on_alive(cx, from, round, fx),
            Message::Committed { commit, .. } => self.learn_commit(from, commit, fx),
            Message::ReadRequest { token, .. } => self.on_read_request(cx, from, token, fx),
            Message::ReadAnswer { token, index, .. } => self.on_read_answer(token, index, fx),
            Message::Snapshot { point, chunk, .. } => self.on_snapshot(from, point, chunk, fx),
            Message::SnapshotProgress { index, next, .. } => {
                self.on_snapshot_progress(cx, from, index, next, fx);
            }
            Message::TimeoutNow { .. } => self.on_timeout_now(cx, fx),
            Message::Outdated { .. } => {}
        }
    }

    fn command(&mut self, cx: &Context<'_>, id: RequestId, command: Command, fx: &mut Fx) {
        match command {
            Command::Propose(bytes) => self.propose(cx, id, None, Vec::from([bytes]), ReplyForm::Single, fx),
            Command::ProposeInTerm(term, bytes) => {
                self.propose(cx, id, Some(term), Vec::from([bytes]), ReplyForm::Single, fx);
            }
            Command::ProposeBatch(batch) => self.propose(cx, id, None, batch, ReplyForm::Batch, fx),
            Command::ReadIndex => self.read(cx, id, fx),
            Command::Wake => {
                self.wake(cx, fx);
                if self.delays_entries() {
                    self.broadcast_appends(cx, fx);
                }
                fx.reply(id, Reply::Completed);
            }
            Command::Transfer(target) => self.transfer(cx, id, target, fx),
            Command::Configure { voters, learners } => self.configure(cx, id, voters, learners, fx),
            Command::Compact(point) => {
                // Send the entries that are delayed for learners before they are compacted.
                // Otherwise a learner might need a snapshot for them.
                self.release_entries(cx, fx);
                self.compact(id, &point, fx);
            }
        }
    }

    fn fire(&mut self, cx: &Context<'_>, timer: Timer, fx: &mut Fx) {
        match timer {
            Timer::Election => self.on_election_timer(cx, fx),
            Timer::Heartbeat => self.on_heartbeat_timer(cx, fx),
            Timer::CheckQuorum => self.on_check_quorum_timer(cx, fx),
            Timer::Transfer => self.on_transfer_timer(fx),
            // With the leader's own id, this timer ends the delay of the entries for learners.
            Timer::Retry(peer) if peer == self.me => self.release_entries(cx, fx),
            Timer::Retry(peer) => self.on_retry_timer(cx, peer, fx),
            Timer::Read if self.is_leader() => self.on_read_round_timer(cx, fx),
            Timer::Read => self.on_read_timer(fx),
        }
    }

    fn on_durable(&mut self, cx: &Context<'_>, ticket: Ticket, fx: &mut Fx) {
        if let Some(pending) = self.pending_forget
            && pending.after <= ticket
        {
            self.pending_forget = None;
            fx.forget(pending.before);
        }
        let has_durable_index_risen = self.log.confirm(ticket);
        let has_vote_become_durable = self.hard_state.confirm(ticket, self.term, self.vote);
        if has_vote_become_durable {
            self.on_vote_durable(cx, fx);
            self.count_own_vote(cx, fx);
        }
        if has_durable_index_risen && self.is_leader() {
            self.maybe_commit(cx, fx);
        }
    }

    fn on_link(&mut self, cx: &Context<'_>, peer: NodeId, up: bool, fx: &mut Fx) {
        if up {
            self.down.remove(&peer);
        } else {
            self.down.insert(peer);
        }
        if self.is_leader() {
            self.on_follower_link(cx, peer, up, fx);
            return;
        }
        let is_handled_by_detector = self.on_adaptive_link(cx, peer, up, fx);
        if !is_handled_by_detector && self.leader == Some(peer) {
            self.on_leader_link(cx, up, fx);
        }
    }

    /// Ends every step. `before` is the state at its beginning, against which the result is
    /// checked.
    fn finish_step(&mut self, cx: &Context<'_>, before: Marks, fx: &mut Fx) {
        self.maybe_finish_recovery(cx, fx);
        // Writes a new term even if this step sent no message.
        self.write_hard_state(fx);
        self.log.free_compacted();
        self.assert_step(before);
    }

    /// The time since the current election timeout began.
    fn silent_for(&self, now: Mono) -> core::time::Duration {
        now.since(self.contact.silent_since)
    }
}

impl Machine for Raft {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Job;
    type Done = Done;

    /// Leases, which are off by default, need `bounded_drift` as well: see
    /// [`Config::lease_drift_ppm`].
    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::PICTURES;
    const SENTENCES: &'static [Sentence] = pictures::SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let before = self.marks();
        match input {
            Input::Start { saved } => self.start(cx, saved, fx),
            Input::Receive { from, message } => self.receive(cx, from, message, fx),
            Input::Fire(timer) => self.fire(cx, timer, fx),
            Input::Command { id, command } => self.command(cx, id, command, fx),
            Input::Durable(ticket) => self.on_durable(cx, ticket, fx),
            Input::Done(done) => self.on_done(cx, done, fx),
            Input::Link { peer, up } => self.on_link(cx, peer, up, fx),
        }
        self.finish_step(cx, before, fx);
    }

    fn is_routine_message(message: &Message) -> bool {
        matches!(message, Message::Heartbeat { .. } | Message::Alive { .. })
    }

    fn is_routine_reply(reply: &Reply) -> bool {
        matches!(reply, Reply::Refused(Refusal::NotLeader(_)))
    }

    fn is_routine_event(event: &Event) -> bool {
        matches!(event, Event::Role { .. } | Event::Established { .. })
    }

    fn inspect(&self, view: &mut View) {
        let role = match self.state {
            State::Follower => "follower",
            State::PreCandidate(_) => "pre-candidate",
            State::Candidate(_) => "candidate",
            State::Leader(_) => "leader",
        };
        view.text("role", role);
        view.show("term", self.term.0);
        view.list("leader", self.leader);
        view.show("commit", self.commit.0);
        view.show("log", format_args!("{}", self.log.term_runs()));
        view.show("last", self.log.last());
        view.show("durable", self.log.durable().0);
        view.show("first", self.log.first().0);
        view.list("vote", self.vote);
        view.show("configuration", self.log.configuration());
        view.flag("quiescent", self.quiescent);
        if self.is_recovering() {
            view.flag("recovering", true);
        }
        let configuration = self.log.configuration();
        let voters = configuration.members().filter(|node| *node != self.me && configuration.is_voter(*node));
        match &self.state {
            State::Follower => {}
            State::PreCandidate(votes) | State::Candidate(votes) => {
                view.waits_for(voters.filter(|node| !votes.contains_key(node)))
            }
            State::Leader(leader) => {
                view.flag("established", leader.established);
                for (peer, progress) in &leader.progress {
                    let mode = match progress.mode {
                        progress::Mode::Probe { .. } => "probes",
                        progress::Mode::Replicate(_) => "replicates",
                        progress::Mode::Snapshot(_) => "sends a snapshot",
                    };
                    let matched = progress.matched.0;
                    let next = progress.next.0;
                    view.text(
                        &alloc::format!("progress.{peer}"),
                        format_args!("has {matched}, next {next}, {mode}"),
                    );
                }
                // The leader waits for the voters that have none of its uncommitted entries.
                let has_uncommitted = self.commit < self.log.last().index;
                let lacks = |node: &NodeId| {
                    leader.progress.get(node).is_some_and(|progress| progress.matched <= self.commit)
                };
                view.waits_for(voters.filter(|node| has_uncommitted && lacks(node)));
            }
        }
    }
}
