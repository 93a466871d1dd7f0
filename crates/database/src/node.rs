//! The node: routes inputs to its groups, and truncates the log that they share.

use std::collections::BTreeMap;

use synod_machine::{Context, Effects, Input, Machine, Needs, NodeId, RequestId, Ticket, View};
use synod_raft::{Index, Raft, RecoveryFlaw};

use crate::detector::{DetectorFlaw, Notice};
use crate::group::{Fx, Group, GroupBoot, GroupConfig, LogUsage};
use crate::level::PeerLevels;
use crate::routing::ROUTER;
use crate::{
    Command, Done, Event, GroupId, Job, Level, MemberMessage, Message, Remembered, Reply, Timer, VoteConfig,
    Write,
};

/// A member that has lost data skips this many boot numbers. Its last boots may have proposed
/// changes that are still on their way to the log.
const FORGOTTEN_BOOTS_MAX: u64 = 1_000;

/// The configuration of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// This node. Never 0, which stands for the group itself in the session table.
    pub me: NodeId,
    /// The groups of this node, each with the state that its replica has.
    pub groups: Vec<(GroupId, GroupConfig, GroupBoot)>,
}

/// One database node.
pub struct Node {
    me: NodeId,
    groups: BTreeMap<GroupId, Group>,
    /// The number of this boot, from 1.
    boot: u64,
    /// The write with that number.
    boot_ticket: Ticket,
    /// Whether that write is durable. Until then no output of this boot leaves the node.
    boot_durable: bool,
    /// The newest durable write.
    durable: Ticket,
    log: LogUsage,
    /// Everything before this write has been truncated.
    truncated: Ticket,
    peers: PeerLevels,
}

impl Node {
    /// A node that has not started yet.
    pub fn new(config: NodeConfig) -> Self {
        let me = config.me;
        let open = |(id, config, boot)| (id, Group::new(id, me, config, boot));
        Node {
            me,
            groups: config.groups.into_iter().map(open).collect(),
            boot: 0,
            boot_ticket: Ticket::default(),
            boot_durable: false,
            durable: Ticket::default(),
            log: LogUsage::default(),
            truncated: Ticket::default(),
            peers: PeerLevels::default(),
        }
    }

    /// A group, to inspect it.
    pub fn group(&self, group: GroupId) -> Option<&Group> {
        self.groups.get(&group)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to group")]
    pub fn shard(&self, group: GroupId) -> Option<&Group> {
        self.group(group)
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.me
    }

    /// Passes on a replica's record of earlier boots. Call this before the node starts.
    pub fn remember(&mut self, group: GroupId, remembered: Remembered) {
        self.boot = self.boot.max(remembered.boot);
        if let Some(group) = self.groups.get_mut(&group) {
            group.raise_level(remembered.level);
        }
    }

    /// Sets when votes move to observers.
    pub fn set_vote_config(&mut self, config: VoteConfig) {
        self.groups.values_mut().for_each(|group| group.set_vote_config(config));
    }

    /// Sets how long entries may wait for company on their way to an observer for which nobody
    /// waits, in a cluster of more than five members. By default they do not wait.
    pub fn set_observer_delay(&mut self, delay: std::time::Duration) {
        self.groups.values_mut().for_each(|group| group.set_observer_delay(delay));
    }

    /// Tells the node whether its driver has found a fault that the node cannot see, such as a
    /// stalled store. An unfit leader hands over, and an unfit member is not chosen to lead.
    pub fn set_unfit(&mut self, is_unfit: bool) {
        self.groups.values_mut().for_each(|group| group.detector_mut().set_unfit(is_unfit));
    }

    /// The oldest notice of the failure detector that the driver has not taken yet.
    pub fn take_notice(&mut self) -> Option<Notice> {
        self.groups.values_mut().find_map(|group| group.detector_mut().take_notice())
    }

    /// Switches on a known bug.
    #[doc(hidden)]
    pub fn set_detector_flaw(&mut self, flaw: Option<DetectorFlaw>) {
        self.groups.values_mut().for_each(|group| group.detector_mut().flaw = flaw);
    }

    /// Switches on a known bug, for tests: a batch of any size becomes one write.
    #[doc(hidden)]
    pub fn leave_writes_uncut(&mut self) {
        self.groups.values_mut().for_each(Group::leave_writes_uncut);
    }

    /// Makes this node start as a member that has lost data. It follows without a vote, refuses
    /// changes and knows no leader until it has caught up. Call this before each start, until
    /// [`Node::recovered_at`] has had a value.
    pub fn recover(&mut self) {
        self.recover_with(None);
    }

    /// The same with a known bug.
    #[doc(hidden)]
    pub fn recover_with(&mut self, flaw: Option<RecoveryFlaw>) {
        self.groups.values_mut().for_each(|group| group.recover(flaw));
    }

    /// The barrier of this start's recovery, once all that it has brought is durable.
    pub fn recovered_at(&self) -> Option<Index> {
        let group = self.group(GroupId::default())?;
        group.raft().recovered_at().filter(|_| self.boot_durable && !group.is_recovering())
    }

    /// Begins a boot after all that this member had before its loss, if it has caught up.
    fn finish_recovery(&mut self, cx: &Context<'_>, group: GroupId, fx: &mut Effects<'_, Node>) {
        let Some(last) = self.groups.get(&group.or_default_for_router()).and_then(Group::last_boot) else {
            return;
        };
        self.boot = self.boot.max(last) + FORGOTTEN_BOOTS_MAX;
        self.boot_ticket = fx.write(Write::Boot { number: self.boot });
        (self.log.last, self.boot_durable) = (self.boot_ticket, false);
        let boot = self.boot;
        fx.hold(self.boot_ticket, |fx| {
            self.with_group(group, fx, |group, fx| group.finish_recovery(cx, boot, fx));
        });
    }

    fn start(&mut self, cx: &Context<'_>, saved: Vec<Write>, fx: &mut Effects<'_, Node>) {
        let mut by_group: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
        for write in saved {
            match write {
                Write::Boot { number } => self.boot = self.boot.max(number),
                Write::Raft { group, write } => by_group.entry(group).or_default().push(write),
            }
        }
        self.boot += 1;
        self.boot_ticket = fx.write(Write::Boot { number: self.boot });
        self.log.last = self.boot_ticket;
        let Node { boot, log, peers, groups, .. } = self;
        fx.hold(self.boot_ticket, |fx| {
            let mut fx = Fx { effects: fx, log, peers };
            for (id, group) in groups {
                group.start(cx, *boot, by_group.remove(id).unwrap_or_default(), &mut fx);
            }
        });
    }

    fn act(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        for group in self.groups.values_mut() {
            group.begin_step(cx, &mut Fx { effects: fx, log: &mut self.log, peers: &self.peers });
        }
        match input {
            Input::Start { .. } => panic!("a node starts once: expected another input, found Start"),
            Input::Receive { from, message: Message::Member(message) } => {
                self.receive_member_message(cx, from, message, fx)
            }
            Input::Receive { from, message } => {
                if self.peers.asks_again(from, cx.now) {
                    fx.send(from, reads(true));
                }
                let group = message.group();
                self.with_group(group, fx, |group, fx| group.receive(cx, from, message, fx));
            }
            Input::Fire(Timer::Raft(group, timer)) => {
                self.with_group(group, fx, |group, fx| group.step_raft(cx, Input::Fire(timer), fx));
            }
            Input::Fire(Timer::Shard(ROUTER, _)) => {
                self.with_group(ROUTER, fx, |group, fx| group.tick(cx, fx))
            }
            Input::Fire(Timer::Shard(group, timer)) => {
                self.with_group(group, fx, |group, fx| group.fire(cx, timer, fx));
            }
            Input::Command { id, command } => self.command(cx, id, command, fx),
            Input::Durable(ticket) => self.durable(cx, ticket, fx),
            Input::Done(done) => {
                let group = done.group();
                self.with_group(group, fx, |group, fx| group.done(cx, done, fx));
                self.finish_recovery(cx, group, fx);
            }
            Input::Link { peer, up } => self.link(cx, peer, up, fx),
        }
    }

    /// Passes an input to its group.
    fn with_group(
        &mut self,
        group: GroupId,
        fx: &mut Effects<'_, Node>,
        act: impl FnOnce(&mut Group, &mut Fx<'_, '_>),
    ) {
        match self.groups.get_mut(&group.or_default_for_router()) {
            Some(group) => act(group, &mut Fx { effects: fx, log: &mut self.log, peers: &self.peers }),
            None => fx.note("input for a group that is not here", 1),
        }
    }

    fn command(&mut self, cx: &Context<'_>, id: RequestId, command: Command, fx: &mut Effects<'_, Node>) {
        // One group has all keys. Routing by key would choose a group here.
        let group = GroupId::default();
        let commands = match command {
            Command::Batch(commands) => commands,
            command => vec![command],
        };
        let numbered = commands.into_iter().zip(id.0..).map(|(command, id)| (RequestId(id), command));
        self.with_group(group, fx, |group, fx| group.commands(cx, numbered, fx));
    }

    fn durable(&mut self, cx: &Context<'_>, ticket: Ticket, fx: &mut Effects<'_, Node>) {
        let (after, last) = (self.durable, self.log.last);
        assert!(
            after < ticket && ticket <= last,
            "expected a durable ticket after {after:?} and up to {last:?}, found {ticket:?}"
        );
        self.durable = ticket;
        self.groups.values_mut().for_each(|group| group.detector_mut().synced(cx.now));
        self.log.unsynced_bytes.finish(ticket);
        self.boot_durable |= ticket >= self.boot_ticket;
        let groups: Vec<GroupId> = self.log.unsynced.keys().copied().collect();
        for group in groups {
            if self.log.unsynced.get(&group).is_some_and(|last| *last <= ticket) {
                self.log.unsynced.remove(&group);
            }
            self.with_group(group, fx, |group, fx| group.step_raft(cx, Input::Durable(ticket), fx));
        }
    }

    fn receive_member_message(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: MemberMessage,
        fx: &mut Effects<'_, Node>,
    ) {
        match message {
            MemberMessage::Reads { level, asks } => {
                self.peers.set(from, level);
                if asks {
                    fx.send(from, reads(false));
                }
            }
            MemberMessage::Recovery(message) => self.with_group(GroupId::default(), fx, |group, fx| {
                group.receive_recovery_message(cx, from, message, fx)
            }),
            MemberMessage::Probe(probe) => {
                self.with_group(GroupId::default(), fx, |group, fx| group.receive_probe(cx, from, probe, fx))
            }
        }
    }

    fn link(&mut self, cx: &Context<'_>, peer: NodeId, up: bool, fx: &mut Effects<'_, Node>) {
        if up {
            self.peers.connect(peer, cx.now);
            fx.send(peer, reads(true));
        } else {
            self.peers.disconnect(peer);
        }
        let mut fx = Fx { effects: fx, log: &mut self.log, peers: &self.peers };
        for group in self.groups.values_mut() {
            group.step_raft(cx, Input::Link { peer, up }, &mut fx);
            group.link(cx, peer, up, &mut fx);
        }
    }

    /// Truncates the log to the writes that some group still needs.
    fn truncate_log(&mut self, fx: &mut Effects<'_, Node>) {
        if !std::mem::take(&mut self.log.needed_changed) {
            return;
        }
        let needed =
            self.groups.keys().map(|group| self.log.needed.get(group).copied().unwrap_or_default()).min();
        let Some(needed) = needed.filter(|needed| *needed > self.truncated) else { return };
        if self.boot_ticket < needed {
            // The boot number is written again, behind the truncated part. The old copy survives
            // until the new one is durable.
            self.boot_ticket = fx.write(Write::Boot { number: self.boot });
            self.log.last = self.boot_ticket;
        }
        self.truncated = needed;
        fx.forget(needed);
    }
}

/// A message with the format level that this program reads.
fn reads(asks: bool) -> Message {
    Message::Member(MemberMessage::Reads { level: Level::NEWEST, asks })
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
        self.truncate_log(fx);
        let is_unsynced = self.log.last > self.durable;
        self.groups.values_mut().for_each(|group| group.detector_mut().end_step(cx.now, is_unsynced));
    }

    fn inspect(&self, view: &mut View) {
        for (place, (id, group)) in self.groups.iter().enumerate() {
            match place {
                0 => group.inspect(view),
                _ => view.scope(&format!("g{}", id.0), |view| group.inspect(view)),
            }
        }
        view.show("boot", self.boot);
    }

    fn is_routine_event(event: &Event) -> bool {
        matches!(event, Event::Role { .. })
    }

    fn is_routine_message(message: &Message) -> bool {
        match message {
            Message::Raft { message, .. } => Raft::is_routine_message(message),
            Message::Forward { group: ROUTER, envelopes } => {
                envelopes.iter().all(|it| crate::replica::describe(it.clone()).1)
            }
            Message::Member(_) => true,
            _ => false,
        }
    }
}
