//! Multi-Paxos: a replicated log in which a stable leader needs one round trip for each slot.
//!
//! # The problem
//!
//! Single-decree Paxos chooses one value, and takes two phases for it. A replicated state machine
//! needs a sequence of commands, each in a numbered *slot*, with little delay. Multi-Paxos runs one
//! instance of Paxos for each slot, but phase 1 once for all of them. As long as the leader stays,
//! each command costs only phase 2. The sources are Lamport, "Paxos Made Simple", 2001, section 3
//! (*the paper*), Chandra, Griesemer and Redstone, "Paxos Made Live", 2007, and van Renesse and
//! Altinbuken, "Paxos Made Moderately Complex", 2015.
//!
//! # The rules, and where they are
//!
//! - **Phase 1 for all slots**: after a random time without a message from a leader, a node takes a
//!   ballot that is higher than all it knows. A promise binds an acceptor in every slot, and
//!   reports its votes in all slots that it does not know to be chosen: `election.rs`,
//!   `acceptor.rs`.
//! - **Phase 2 for each slot**: the new leader proposes in each slot the reported value with the
//!   highest ballot, and fills gaps with no-ops. Then it proposes the commands of clients, several
//!   slots at a time, and several commands in a slot if they had to wait: `leader.rs`.
//! - **A value is chosen** when a majority has accepted it under one ballot. The leader's next
//!   message has the last chosen slot. A node that missed a value requests it: `learner.rs`.
//! - **Promises and votes are on disk before they are sent.** The state that survives is a log of
//!   writes, and a restart applies the same writes again: `log.rs`.
//! - **A change of members** is a value like any other. Chosen in slot i, it applies from slot i +
//!   α on, where α is how far a leader may be ahead: `members.rs`.
//! - **A read** waits for a round of heartbeats: `read.rs`.
//! - **A snapshot** of the state machine replaces the beginning of the log, and travels to nodes
//!   that need the replaced slots: `learner.rs`.
//!
//! Why this is safe: each slot is an instance of Paxos, so the proof of Paxos applies. Its quorums
//! are majorities of one set of members, which the log before the slot determines.
//!
//! # What is guaranteed
//!
//! - *Agreement*: no two nodes report different values for a slot, also after restarts.
//! - *Prefix*: each node reports the slots in order, without a gap.
//! - *Durability*: when a client receives the answer that its command is chosen, a majority has it
//!   on disk, and every later leader finds it.
//! - *Linearizable reads*: the answer to a read includes every slot that was chosen before the read
//!   began.
//! - *Progress*, if a majority is up, connected, and not deposed by others again and again. Random
//!   waits make that unlikely.
//!
//! # What is assumed
//!
//! Stable storage: a node whose disk was wiped must come back under another id. Messages may be
//! lost, repeated, delayed and reordered, and clocks may run at any rate. Nodes are not malicious;
//! invalid messages are dropped and counted as `multi_paxos.nonsense`.
//!
//! # What it costs
//!
//! - *A command*, with a stable leader: 2(n-1) messages, and 2 message delays until the leader
//!   knows that it is chosen. The followers learn it with the next proposal or heartbeat. Each node
//!   writes once, all in parallel.
//! - *A change of leader*: phase 1, 2(n-1) messages and 2 delays, and one more round for the slots
//!   that the last leader left open.
//! - *A read*: 2(n-1) messages, for all reads that wait. *An idle group*: the same, each heartbeat.
//!
//! `cost.rs` has the formulas.
//!
//! # Where this differs from the paper, and from Raft
//!
//! - *A node knows a prefix of the log as chosen.* In the paper it may know single slots beyond,
//!   and needs phase 2 only for the others. Here a new leader proposes in all of them.
//! - *Any member may become leader*, also one that lags, and first learns the values that it
//!   missed. In Raft only a node with a complete log can win. In return Raft's leader need not
//!   propose old entries again, and its log has no gaps.
//! - *A candidate with a higher ballot wins over one with a lower*, where Raft's votes are split
//!   and a timeout has to pass.
//! - *Acceptors with a live leader promise nothing to others* ([`Config::trust_leader`]). In "Paxos
//!   Made Live" a similar rule makes a lease for reads.
//!
//! # What is left out
//!
//! Leases, reads at followers, the transfer of leadership (a removed leader steps down, and the
//! others wait for their timeouts), and Byzantine faults. Requests are not deduplicated. Removed
//! members are notified once. If several of them miss the notice, and are still a majority of the
//! old set, one of them can depose the leader for a moment, until it learns that it is no member.
//!
//! Commands, snapshots and promises in pieces. `weight.rs` bounds the bytes of everything else. The
//! runtime takes messages and writes of 8 MiB, so keep each command and each state below 1 MiB
//! there. Even then, several leaders in a row that fail with megabytes under way can leave a node
//! more votes than fit into a promise or a checkpoint. [`replicated`](super::replicated) has none
//! of these limits on its state or its votes.
//!
//! # Example
//!
//! Three nodes, driven by the simulator's manual driver. The first one whose timer fires becomes
//! leader.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::consensus::multi_paxos::*;
//!
//! let names = [NodeId(1), NodeId(2), NodeId(3)];
//! let mut cluster = synod_sim::manual::Cluster::new();
//! for me in names {
//!     cluster.start(me, MultiPaxos::new(me, Config::default(), names));
//! }
//! cluster.run(Duration::from_secs(3), |_| ());
//! let request = cluster.command(NodeId(1), Command::Propose("x = 5".into()));
//! cluster.run(Duration::from_secs(1), |_| ());
//! assert_eq!(cluster.reply(request), Some(&Reply::Chosen(Slot(1))));
//! ```

mod acceptor;
mod config;
pub mod cost;
mod describe;
mod election;
pub mod invariants;
mod leader;
mod learner;
mod log;
mod members;
mod read;
mod replicated_log;
mod types;
mod weight;

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{
    Context, Effects, Input, Machine, Mono, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

pub use super::paxos::Ballot;
pub use super::replicated_log::{Slot, Value};
pub use crate::config_error::ConfigError;
use crate::credible::credible_max;
use crate::pacer::Pacer;
use crate::pictures;
use acceptor::{Disk, OwnMessage, last_slot};
pub use config::Config;
#[doc(hidden)]
pub use config::Flaws;
use election::Proposer;
use leader::Leadership;
pub use log::{Log, Write};
pub use members::Memberships;
pub use types::*;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// One node of a group that keeps a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MultiPaxos {
    me: NodeId,
    config: Config,
    /// The promise, the votes and the chosen values, including those that are not durable yet.
    log: Log,
    disk: Disk,
    /// The answers of this node's acceptor to its own proposer, which wait for the disk.
    own: VecDeque<OwnMessage>,
    /// Present while this node is a candidate or leads.
    proposer: Option<Box<Proposer>>,
    /// The leader that this node knows, which may be itself.
    leader: Option<NodeId>,
    /// The time of that leader's last message.
    heard: Mono,
    /// The highest ballot that this node knows of.
    seen: Ballot,
    /// The pacer that spaces out repeated large answers to nodes that lag.
    answers: Pacer,
}

type Fx<'a> = Effects<'a, MultiPaxos>;

impl MultiPaxos {
    /// The node `me` of a group with these first members. The list is empty for a node that joins
    /// later. Its writes before a restart come with `Input::Start`.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Config, members: impl IntoIterator<Item = NodeId>) -> Self {
        if let Err(error) = config.validate() {
            panic!("expected a valid configuration, found: {error}");
        }
        let window = if config.flaws.change_at_once { 1 } else { config.window };
        MultiPaxos {
            me,
            log: Log::new(window, members.into_iter().collect()),
            config,
            disk: Disk::default(),
            own: VecDeque::new(),
            proposer: None,
            leader: None,
            heard: Mono::ZERO,
            seen: Ballot::default(),
            answers: Pacer::default(),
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

    /// Its promise, its votes and the chosen values.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// The highest promise that is durable.
    pub fn durable_promise(&self) -> Ballot {
        self.disk.promised
    }

    /// Whether the log's value of this slot is durable.
    pub fn is_durable(&self, slot: Slot) -> bool {
        self.disk.has(slot)
    }

    /// The leader that this node knows, which may be itself.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Whether this node leads.
    pub fn leads(&self) -> bool {
        self.leadership().is_some()
    }

    /// The ballot of its candidacy or leadership.
    pub fn ballot(&self) -> Option<Ballot> {
        self.proposer.as_ref().map(|proposer| proposer.ballot)
    }

    fn leadership(&self) -> Option<&Leadership> {
        self.proposer.as_ref()?.leadership.as_ref()
    }

    fn leadership_mut(&mut self) -> Option<&mut Leadership> {
        self.proposer.as_mut()?.leadership.as_mut()
    }

    /// The other members of the sets that choose the first slot that is not chosen yet, or a later
    /// one.
    fn peers(&self) -> BTreeSet<NodeId> {
        let mut peers = self.log.members().from(self.log.chosen().next());
        peers.remove(&self.me);
        peers
    }

    fn refuse(id: RequestId, refusal: Refusal, fx: &mut Fx) {
        fx.reply(id, Reply::Refused(refusal));
    }

    /// Replays the writes, and reports the snapshot and the chosen values after it.
    fn start(&mut self, saved: Vec<Write>, fx: &mut Fx) {
        for write in &saved {
            self.log.apply(write);
        }
        self.disk.promised = self.log.promised();
        self.seen = self.log.promised();
        let snapshot = self.log.snapshot();
        if snapshot.slot > Slot(0) {
            fx.emit(Event::Restored(snapshot.clone()));
        }
        self.report_from(snapshot.slot.next(), fx);
        if self.peers().is_empty() && self.is_member() {
            // The only member need not wait for another leader.
            fx.arm(Timer::Election, Duration::ZERO..=Duration::ZERO);
        } else {
            self.arm_election(fx);
        }
    }

    fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx) {
        // `is_credible` also raises `seen`, which only a valid message may do.
        if !self.is_valid(from, &message) || !self.is_credible(&message) {
            fx.note("multi_paxos.nonsense", 1);
            return;
        }
        match message {
            Message::Prepare { ballot, after } => self.on_prepare(cx, ballot, after, fx),
            Message::Promise { ballot, chosen, votes } => {
                self.on_promise(cx, from, ballot, chosen, votes, fx)
            }
            Message::Accept { ballot, first, values, chosen } => {
                self.on_accept(cx, ballot, first, values, chosen, fx);
            }
            // These answer an earlier ballot, which is over.
            Message::Accepted { ballot, .. } | Message::Alive { ballot, .. }
                if self.ballot() != Some(ballot) => {}
            Message::Accepted { first, last, .. } => self.on_accepted(cx, from, first, last, fx),
            Message::Refused { ballot, promised } => self.on_refused(ballot, promised, fx),
            Message::Heartbeat { ballot, round, chosen } => self.on_heartbeat(cx, ballot, round, chosen, fx),
            Message::Alive { round, .. } => self.on_alive(cx, from, round, fx),
            Message::Ask { after } => self.on_ask(cx, from, after, fx),
            Message::Chosen { first, values, chosen } => self.on_chosen(cx, from, first, values, chosen, fx),
            Message::Snapshot(snapshot) => self.on_snapshot(cx, from, snapshot, fx),
        }
    }

    /// Whether that node may send such a message.
    fn is_valid(&self, from: NodeId, message: &Message) -> bool {
        match message {
            Message::Prepare { ballot, .. } | Message::Heartbeat { ballot, .. } => from == ballot.proposer,
            Message::Accept { ballot, first, values, chosen } => {
                // A leader proposes only in the window of slots after those that are chosen.
                let most = chosen.0.saturating_add(self.config.window);
                let is_ahead = *first > *chosen && last_slot(*first, values).0 <= most;
                from == ballot.proposer && is_ahead && !values.is_empty()
            }
            Message::Promise { ballot, votes, .. } => {
                // Nothing was accepted above the ballot that is promised.
                ballot.proposer == self.me && votes.values().all(|vote| vote.ballot <= *ballot)
            }
            Message::Accepted { ballot, .. }
            | Message::Alive { ballot, .. }
            | Message::Refused { ballot, .. } => ballot.proposer == self.me,
            Message::Ask { .. } | Message::Chosen { .. } | Message::Snapshot(_) => true,
        }
    }

    /// Whether the message's slots and ballot are low enough to be valid (`credible_max`). It also
    /// raises `seen` to the ballot. If the ballot is too high, `seen` rises to the bound instead,
    /// so that this node's next ballot comes closer to it, in case the others have accepted it.
    fn is_credible(&mut self, message: &Message) -> bool {
        if message.last_slot().0 > credible_max(self.log.chosen().0) {
            return false;
        }
        let (Message::Prepare { ballot: named, .. }
        | Message::Accept { ballot: named, .. }
        | Message::Heartbeat { ballot: named, .. }
        | Message::Refused { promised: named, .. }) = message
        else {
            return true;
        };

        let most = credible_max(self.seen.round);
        if named.round > most {
            self.seen = Ballot { round: most, ..self.seen };
            return false;
        }
        self.seen = self.seen.max(*named);
        true
    }

    /// Shows the last chosen values and the first votes, for the picture of the log.
    fn show_slots(&self, view: &mut View) {
        /// The most values of each kind that a picture gets.
        const SHOWN_MAX: u64 = 6;

        let last = self.log.chosen().0;
        let first = last.saturating_sub(SHOWN_MAX - 1).max(1);
        let mut slots = Vec::new();
        for slot in first..=last {
            if let Some(value) = self.log.value(Slot(slot)) {
                slots.push((alloc::format!("slot/{slot}"), alloc::format!("{value:?}")));
            }
        }
        for (slot, vote) in self.log.votes().iter().take(SHOWN_MAX as usize) {
            slots.push((alloc::format!("slot/{}", slot.0), alloc::format!("{:?}?", vote.value)));
        }
        view.pairs("_slots", slots);
    }

    fn command(&mut self, cx: &Context<'_>, id: RequestId, command: Command, fx: &mut Fx) {
        match command {
            Command::Propose(command) => {
                self.propose(cx, id, Value::Commands(alloc::vec![command]), fx);
            }
            Command::ChangeMembers(members) => {
                if members.is_empty() || members.len() > self.config.members_max {
                    Self::refuse(id, Refusal::Invalid, fx);
                    return;
                }
                self.propose(cx, id, Value::Members(members), fx);
            }
            Command::Read => self.read(cx, id, fx),
            Command::Snapshot { slot, state } => self.take_snapshot(id, slot, state, fx),
        }
    }
}

impl Machine for MultiPaxos {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::consensus::MULTI_PAXOS;
    const SENTENCES: &'static [Sentence] = pictures::consensus::MULTI_PAXOS_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let mut durable = None;
        match input {
            Input::Start { saved } => self.start(saved, fx),
            Input::Receive { from, message } => self.receive(cx, from, message, fx),
            Input::Fire(Timer::Election) => self.on_election_timer(cx, fx),
            Input::Fire(Timer::Heartbeat) => self.on_heartbeat_timer(cx, fx),
            Input::Command { id, command } => self.command(cx, id, command, fx),
            Input::Durable(ticket) => {
                self.disk.confirm(ticket);
                durable = Some(ticket);
            }
            Input::Link { .. } => {}
        }
        // This node's messages to itself, as far as they no longer wait for the disk.
        self.deliver_own(cx, durable, fx);
    }

    fn inspect(&self, view: &mut View) {
        view.list("leader", self.leader);
        view.list("ballot", self.ballot());
        view.text("promised", self.log.promised());
        view.show("chosen", self.log.chosen());
        view.pairs("votes", self.log.votes().iter().map(|(slot, vote)| (slot.0, alloc::format!("{vote:?}"))));
        view.show("snapshot", self.log.snapshot().slot);
        let members = self.log.members().at(self.log.chosen().next());
        view.list("members", members);
        if let Some(leadership) = self.leadership() {
            view.show("next", leadership.next);
        }
        self.show_slots(view);

        if let Some(proposer) = &self.proposer {
            let has_answered = |node: &NodeId| match &proposer.leadership {
                Some(leadership) => !leadership.awaits(*node),
                None => proposer.has_promise(*node),
            };
            view.waits_for(members.iter().copied().filter(|node| *node != self.me && !has_answered(node)));
        }
    }

    fn is_routine_message(message: &Message) -> bool {
        matches!(message, Message::Heartbeat { .. } | Message::Alive { .. })
    }

    fn is_routine_reply(reply: &Reply) -> bool {
        matches!(reply, Reply::Refused(Refusal::NotLeader(_)))
    }
}
