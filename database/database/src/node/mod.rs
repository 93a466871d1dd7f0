//! One database node: a state machine that takes all decisions, and gives its
//! [`Replica`](crate::replica::Replica) the work on the store.
//!
//! This file numbers the node's boots, exchanges format levels with the peers, and truncates the
//! log. All other inputs go to the *group* (`group/`), which has Raft and the pending requests.
//!
//! The boot number is a part of the name of each change that the node proposes, so no two lives may
//! use the same one. It is written to the log at each start, and all outputs wait for that write.

mod command;
mod config;
mod debug;
mod driver;
mod effects;
mod flow_control;
mod group;
mod job;
mod message;
mod wire;

use std::time::Duration;

use synod_machine::{
    Context, Effects, Input, Machine, Mono, Needs, NodeId, Picture, RequestId, Sentence, Ticket, View,
};
use synod_raft::{Index, Raft};

use self::effects::{Fx, LogUsage, Timers};
use self::group::Group;
use crate::detector::{Link, Notice};
use crate::level::PeerLevels;
use crate::{Level, VoteConfig};

pub use self::command::{Command, Refusal, Reply};
pub use self::config::{GroupConfig, NodeConfig, StartState};
pub use self::driver::{Event, Timer, Write};
pub use self::job::{Applied, Done, Job, ShardStatus};
pub use self::message::{MemberMessage, Message};
pub use self::wire::WIRE_VERSION;
pub use crate::repair::message::RepairMessage;
pub use crate::shard_map::messages::ShardMessages;

/// A member that has lost data skips this many boot numbers for its claim, and as many again for
/// its own number. Its last boots may have proposed changes that are still on their way to the log.
const FORGOTTEN_BOOTS_MAX: u64 = 1_000;

/// One database node.
pub struct Node {
    config: GroupConfig,
    group: Group,
    /// The number of this boot, from 1.
    boot: u64,
    /// The last write of that number to the log.
    boot_ticket: Ticket,
    /// Whether that write is durable. Until then no output of this boot leaves the node.
    boot_durable: bool,
    /// The newest durable write.
    durable: Ticket,
    /// Which writes of the log are still needed, and which are not synced.
    log: LogUsage,
    /// Everything before this write has been truncated.
    truncated: Ticket,
    /// The format levels that the peers have said they read.
    peers: PeerLevels,
    timers: Timers,
}

impl Node {
    /// A node that has not started yet, in the state of its replica.
    pub fn new(config: NodeConfig, state: StartState) -> Self {
        Node {
            boot: state.boot,
            group: Group::new(&config, state),
            config: config.group,
            boot_ticket: Ticket::default(),
            boot_durable: false,
            durable: Ticket::default(),
            log: LogUsage::default(),
            truncated: Ticket::default(),
            peers: PeerLevels::default(),
            timers: Timers::default(),
        }
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.group.consensus.me
    }

    /// The node's Raft, to inspect it.
    pub fn raft(&self) -> &Raft {
        &self.group.consensus.raft
    }

    /// The leader that this node knows of.
    pub fn leader(&self) -> Option<NodeId> {
        self.group.consensus.leader
    }

    /// The last entry that the replica has applied.
    pub fn applied(&self) -> Index {
        self.group.consensus.applied()
    }

    /// The number of entries that the log keeps.
    pub fn kept_entries(&self) -> u64 {
        self.raft().last_index().0 - self.raft().log().base().index.0
    }

    /// The number of leases.
    pub fn lease_count(&self) -> usize {
        self.group.leases.len()
    }

    /// Whether a connected peer runs an older version, or has not told its version yet.
    pub fn has_older_peer(&self) -> bool {
        self.peers.has_older()
    }

    /// Whether the list of members has this node as an observer.
    pub fn is_observer(&self) -> bool {
        self.group.members.votes.is_observer(self.id())
    }

    /// Whether the keyspace is divided, as far as the replica has said.
    pub fn is_divided(&self) -> bool {
        self.group.shards.status().is_some()
    }

    /// Whether the log of a divided keyspace has reached its bound, so that clients' changes are
    /// refused. That happens while most replicas of some shard are away or far behind.
    pub fn is_log_full(&self) -> bool {
        self.group.shards.is_log_full(self.raft())
    }

    /// How many members get a heartbeat too late if its timer fires `delay` after its time. As in
    /// etcd, a heartbeat is too late when the next one should have left already.
    pub fn late_heartbeats(&self, delay: Duration) -> u64 {
        if delay <= self.config.raft.heartbeat {
            return 0;
        }
        self.raft().progress().map_or(0, |peers| peers.len() as u64)
    }

    /// What the failure detector has measured of each peer. `now` is the node's own time.
    pub fn links(&self, now: Mono) -> impl Iterator<Item = (NodeId, Link)> {
        self.group.detector.links(now, self.raft())
    }

    /// The voter that should lead after this node; `None` if this node does not lead, or has no
    /// link to one.
    pub fn successor(&self, now: Mono) -> Option<NodeId> {
        self.group.detector.successor(now, self.raft())
    }

    /// Whether this member is stalled while a majority without it is sound. Its clients are then
    /// better off elsewhere.
    pub fn sheds_clients(&self) -> bool {
        self.group.detector.sheds_clients()
    }

    /// Tells the node whether its driver has found a fault that the node cannot see, such as a
    /// stalled store. An unfit leader hands over, and an unfit member is not chosen to lead.
    pub fn set_unfit(&mut self, is_unfit: bool) {
        self.group.detector.set_unfit(is_unfit);
    }

    /// The oldest notice of the failure detector that the driver has not taken yet.
    pub fn take_notice(&mut self) -> Option<Notice> {
        self.group.detector.take_notice()
    }

    /// Whether this member has ended because its own log lacks what it once had. It can
    /// [recover](NodeConfig::recovers) at its next start.
    pub fn has_lost_data(&self) -> bool {
        self.group.recovery.has_lost_data()
    }

    /// Whether this member has lost data, and does not serve clients yet.
    pub fn is_recovering(&self) -> bool {
        self.group.recovery.is_under_way()
    }

    /// The barrier of this start's recovery, once all that it has brought is durable.
    pub fn recovered_at(&self) -> Option<Index> {
        if !self.boot_durable || self.is_recovering() {
            return None;
        }
        self.raft().recovered_at()
    }

    /// Whether this member, without a leader, has fetched all entries that its damaged log had lost
    /// (see [`NodeConfig::remnant`]), and has them on disk. It should then start again as a member
    /// with an intact log.
    pub fn has_restored_log(&self) -> bool {
        // Raft also counts entries as durable that only the store has so far, so its last write to
        // the log must be synced too.
        self.log.unsynced.is_none() && self.group.log_repair.is_done(self.raft())
    }

    /// The boot number that this node has written last.
    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    /// Changes [`NodeConfig::votes`].
    pub(crate) fn set_vote_config(&mut self, config: VoteConfig) {
        self.group.members.votes.config = config;
    }

    /// Changes [`NodeConfig::observer_delay`].
    pub(crate) fn set_observer_delay(&mut self, delay: Duration) {
        self.group.consensus.raft.set_learner_delay(delay);
    }

    /// Raises [`StartState::level`].
    pub(crate) fn raise_level(&mut self, level: Level) {
        self.group.consensus.raise_level(level);
    }

    /// The group, and the effects through which it acts.
    fn split<'a, 'f>(&'a mut self, effects: &'a mut Effects<'f, Node>) -> (&'a mut Group, Fx<'a, 'f>) {
        let Node { config, group, log, peers, timers, .. } = self;
        (group, Fx { effects, config, log, peers, timers })
    }

    fn write_boot(&mut self, fx: &mut Effects<'_, Node>) {
        self.boot_ticket = fx.write(Write::Boot { number: self.boot });
        self.log.last = self.boot_ticket;
    }

    /// Begins the boot after the last one that the store or the `saved` writes know of.
    fn start(&mut self, cx: &Context<'_>, saved: Vec<Write>, fx: &mut Effects<'_, Node>) {
        let mut of_raft = Vec::with_capacity(saved.len());
        for write in saved {
            match write {
                Write::Boot { number } => self.boot = self.boot.max(number),
                Write::Raft(write) => of_raft.push(write),
            }
        }

        self.boot += 1;
        self.write_boot(fx);
        let boot = self.boot;
        fx.hold(self.boot_ticket, |fx| {
            let (group, mut fx) = self.split(fx);
            group.start(cx, boot, of_raft, &mut fx);
        });
    }

    /// Handles any input but the start.
    fn act(&mut self, cx: &Context<'_>, input: Input<Self>, effects: &mut Effects<'_, Self>) {
        let (group, mut fx) = self.split(effects);
        group.begin_step(cx, &mut fx);
        match input {
            Input::Start { .. } => panic!("a node starts once: expected another input, found Start"),
            Input::Receive { from, message } => self.receive(cx, from, message, effects),
            Input::Fire(timer) => group.fire(cx, timer, &mut fx),
            Input::Command { id, command } => {
                let commands = if let Command::Batch(commands) = command { commands } else { vec![command] };
                group.commands(cx, (id.0..).map(RequestId).zip(commands), &mut fx);
            }
            Input::Durable(ticket) => self.durable(cx, ticket, effects),
            Input::Done(done) => {
                group.done(cx, done, &mut fx);
                self.claim_boot(cx, effects);
            }
            Input::Link { peer, up } => self.link(cx, peer, up, effects),
        }
        while let Some(peer) = self.peers.next_to_ask(cx.now) {
            effects.send(peer, level_question());
        }
    }

    fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Effects<'_, Node>) {
        match message {
            Message::Member(MemberMessage::Reads { level, asks }) => {
                self.peers.set(from, level);
                if asks {
                    fx.send(from, level_answer());
                }
            }
            message => {
                let (group, mut fx) = self.split(fx);
                group.receive(cx, from, message, &mut fx);
            }
        }
    }

    fn durable(&mut self, cx: &Context<'_>, ticket: Ticket, fx: &mut Effects<'_, Node>) {
        let after = self.durable;
        let last = self.log.last;
        assert!(
            after < ticket && ticket <= last,
            "expected a durable ticket after {after:?} and up to {last:?}, found {ticket:?}"
        );

        self.durable = ticket;
        self.group.detector.synced(cx.now);
        self.log.unsynced_bytes.finish(ticket);
        self.boot_durable |= ticket >= self.boot_ticket;

        // Raft hears of the ticket only while it waits for a write of its own.
        if let Some(unsynced) = self.log.unsynced {
            if unsynced <= ticket {
                self.log.unsynced = None;
            }
            let (group, mut fx) = self.split(fx);
            group.step_raft(cx, Input::Durable(ticket), &mut fx);
        }
    }

    fn link(&mut self, cx: &Context<'_>, peer: NodeId, up: bool, fx: &mut Effects<'_, Node>) {
        if up {
            self.peers.connect(peer, cx.now);
            fx.send(peer, level_question());
        } else {
            self.peers.disconnect(peer);
        }
        let (group, mut fx) = self.split(fx);
        group.link(cx, peer, up, &mut fx);
    }

    /// Chooses the boot numbers of a recovery (`group/recovery.rs`), once the replica has reported
    /// the last boot that this member had before it lost its data.
    fn claim_boot(&mut self, cx: &Context<'_>, fx: &mut Effects<'_, Node>) {
        let Some(last) = self.group.recovery.last_boot() else { return };
        // The claim depends on the session table alone. So the claim of an earlier life, which may
        // still be on its way, is never higher than this one.
        let claimed = last + FORGOTTEN_BOOTS_MAX;
        self.boot = self.boot.max(claimed + FORGOTTEN_BOOTS_MAX);
        self.write_boot(fx);
        self.boot_durable = false;
        let boot = self.boot;
        fx.hold(self.boot_ticket, |fx| {
            let (group, mut fx) = self.split(fx);
            group.claim_boot(cx, claimed, boot, &mut fx);
        });
    }

    /// Truncates the log to the writes that Raft still needs.
    fn forget_old_writes(&mut self, fx: &mut Effects<'_, Node>) {
        let needed = self.log.needed;
        if needed <= self.truncated {
            return;
        }
        let last = self.log.last;
        assert!(needed <= last, "expected to keep a write up to the last one, {last:?}, found {needed:?}");

        if self.boot_ticket < needed {
            // The boot number is written again, behind the truncated part. The old copy survives
            // until the new one is durable.
            self.write_boot(fx);
        }
        let kept = self.boot_ticket;
        assert!(kept >= needed, "expected the boot number at {needed:?} or later, found it at {kept:?}");

        self.truncated = needed;
        fx.forget(needed);
    }
}

/// A message with the format level that this program reads. The peer answers with its own level.
fn level_question() -> Message {
    Message::Member(MemberMessage::Reads { level: Level::NEWEST, asks: true })
}

/// The answer to a peer's `level_question`.
fn level_answer() -> Message {
    Message::Member(MemberMessage::Reads { level: Level::NEWEST, asks: false })
}

impl Machine for Node {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Job;
    type Done = Done;

    const NEEDS: Needs = Needs {
        fifo: false,
        reliable: false,
        bounded_delay: false,
        bounded_drift: false,
        stable_storage: true,
        wall_clock: false,
    };
    const PICTURES: &'static [Picture] = synod_raft::Raft::PICTURES;
    const SENTENCES: &'static [Sentence] = synod_raft::Raft::SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { saved } => self.start(cx, saved, fx),
            input if self.boot_durable => self.act(cx, input, fx),
            // After a crash the same boot number may be used again, so no output may carry it
            // before it is durable.
            input => {
                let ticket = self.boot_ticket;
                fx.hold(ticket, |fx| self.act(cx, input, fx));
            }
        }
        self.forget_old_writes(fx);
        let is_unsynced = self.log.last > self.durable;
        self.group.detector.end_step(cx.now, is_unsynced);
    }

    fn inspect(&self, view: &mut View) {
        self.group.inspect(view);
        view.show("boot", self.boot);
    }

    fn is_routine_event(event: &Event) -> bool {
        matches!(event, Event::Role { .. })
    }

    fn is_routine_message(message: &Message) -> bool {
        match message {
            Message::Raft(message) => Raft::is_routine_message(message),
            Message::Shards(messages) => messages.are_routine(),
            Message::Member(_) => true,
            _ => false,
        }
    }
}
