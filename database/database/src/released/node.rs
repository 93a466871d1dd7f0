//! The released node: one [`node::Node`] for each group, on one log.
//!
//! Each step passes its input to the group that it concerns, and converts that group's effects to
//! the released types. The log is truncated only as far as all groups allow.

#![allow(missing_docs, reason = "the items are documented at their successors in `node`")]

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Needs, NodeId, RequestId, Scope, Ticket, View};
use synod_raft::{self as raft, Index, Raft};
use synod_storage::mvcc::LeaseId;

use super::types::*;
use crate::node::{self, StartState};
use crate::peers::{Peers, Roster};
use crate::{Consistency, GroupConfig, Level, MemberMessage, VoteConfig};

#[derive(Clone, Debug)]
#[deprecated(note = "use `node::NodeConfig`")]
pub struct NodeConfig {
    pub me: NodeId,
    pub groups: Vec<(GroupId, GroupConfig, GroupBoot)>,
}

#[derive(Clone, Debug, Default)]
#[deprecated(note = "use `node::StartState`")]
pub struct GroupBoot {
    pub applied: raft::SnapshotMeta,
    pub leases: Vec<(LeaseId, Duration)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[deprecated(note = "use `node::StartState`")]
pub struct Remembered {
    pub level: Level,
    pub boot: u64,
}

/// A database node with any number of consensus groups. The first has all keys.
#[deprecated(note = "use `node::Node`")]
pub struct Node {
    me: NodeId,
    groups: BTreeMap<GroupId, Group>,
    /// The last boot that the replicas remember.
    boot: u64,
    /// Everything before this write has been truncated.
    truncated: Ticket,
}

/// One consensus group of a [`Node`].
#[deprecated(note = "use `node::Node`")]
pub struct Group {
    node: node::Node,
    log: Share,
}

/// A group's share of the common log. As a `Scope`, it also converts the group's effects.
#[derive(Default)]
struct Share {
    group: GroupId,
    /// Whether the group's keyspace was divided before the present step.
    is_divided: bool,
    /// The group's last write.
    last: Ticket,
    /// The last of its writes that the group has heard to be durable.
    durable: Ticket,
    /// The oldest write that the group still needs.
    needed: Ticket,
}

/// The effects of a [`Node`]. Only a node can make this value, so only a node can step its groups.
pub struct Fx<'a, 'f>(&'a mut Effects<'f, Node>);

impl Node {
    pub fn new(NodeConfig { me, groups }: NodeConfig) -> Self {
        let groups = groups.into_iter().map(|(id, config, boot)| (id, Group::new(id, me, config, boot)));
        Node { me, groups: groups.collect(), boot: 0, truncated: Ticket::default() }
    }

    pub fn group(&self, group: GroupId) -> Option<&Group> {
        self.groups.get(&group)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to group")]
    pub fn shard(&self, group: GroupId) -> Option<&Group> {
        self.group(group)
    }

    pub fn id(&self) -> NodeId {
        self.me
    }

    pub fn remember(&mut self, group: GroupId, remembered: Remembered) {
        self.boot = self.boot.max(remembered.boot);
        self.groups.entry(group).and_modify(|group| group.node.raise_level(remembered.level));
    }

    pub fn set_vote_config(&mut self, config: VoteConfig) {
        self.groups.values_mut().for_each(|group| group.node.set_vote_config(config));
    }

    pub fn set_observer_delay(&mut self, delay: Duration) {
        self.groups.values_mut().for_each(|group| group.node.set_observer_delay(delay));
    }

    /// Calls `act` with the group `id`. `ROUTER` is no real group, but marks the traffic of shards.
    /// Its inputs go to the first group.
    fn with_group(
        &mut self,
        id: GroupId,
        fx: &mut Fx<'_, '_>,
        act: impl FnOnce(&mut Group, &mut Fx<'_, '_>),
    ) {
        let id = if id == ROUTER { GroupId::default() } else { id };
        match self.groups.get_mut(&id) {
            Some(group) => act(group, fx),
            None => fx.0.note("input for a group that is not here", 1),
        }
    }
}

impl From<node::Node> for Node {
    fn from(node: node::Node) -> Node {
        let me = node.id();
        let group = Group { node, log: Share::default() };
        Node { me, groups: [(GroupId::default(), group)].into(), boot: 0, truncated: Ticket::default() }
    }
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

    const NEEDS: Needs = node::Node::NEEDS;
    const PICTURES: &'static [synod_machine::Picture] = node::Node::PICTURES;
    const SENTENCES: &'static [synod_machine::Sentence] = node::Node::SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, effects: &mut Effects<'_, Self>) {
        let fx = &mut Fx(effects);
        match input {
            Input::Start { saved } => {
                let boots =
                    saved.iter().map(|write| if let Write::Boot { number } = write { *number } else { 0 });
                let boot = boots.fold(self.boot, u64::max) + 1;
                for (id, group) in &mut self.groups {
                    group.start(cx, boot, writes_of(*id, &saved).cloned().collect(), fx);
                }
            }
            Input::Receive { from, message: Message::Member(MemberMessage::Reads { level, asks }) } => {
                // Each group keeps the levels of the peers, and the first answers for all.
                for (place, group) in self.groups.values_mut().enumerate() {
                    let reads = MemberMessage::Reads { level, asks: asks && place == 0 };
                    group.receive(cx, from, Message::Member(reads), fx);
                }
            }
            Input::Receive { from, message } => {
                self.with_group(message.group(), fx, |group, fx| group.receive(cx, from, message, fx))
            }
            Input::Fire(timer) => {
                self.with_group(timer.group(), fx, |group, fx| group.step(cx, Input::Fire(timer.into()), fx))
            }
            Input::Command { id, command } => {
                self.with_group(GroupId::default(), fx, |group, fx| group.commands(cx, [(id, command)], fx))
            }
            Input::Done(done) => self.with_group(done.group(), fx, |group, fx| group.done(cx, done, fx)),
            Input::Durable(ticket) => {
                self.groups.values_mut().for_each(|it| it.step(cx, Input::Durable(ticket), fx))
            }
            Input::Link { peer, up } => {
                self.groups.values_mut().for_each(|it| it.step(cx, Input::Link { peer, up }, fx))
            }
        }
        let needed = self.groups.values().map(|group| group.log.needed).min().unwrap_or_default();
        if needed > self.truncated {
            self.truncated = needed;
            effects.forget(needed);
        }
    }

    fn inspect(&self, view: &mut View) {
        for (place, (id, group)) in self.groups.iter().enumerate() {
            match place {
                0 => group.inspect(view),
                _ => view.scope(&format!("g{}", id.0), |view| group.inspect(view)),
            }
        }
    }

    fn is_routine_event(event: &Event) -> bool {
        node::Node::is_routine_event(&event.clone().into())
    }

    fn is_routine_message(message: &Message) -> bool {
        node::Node::is_routine_message(&message.clone().into())
    }
}

impl Group {
    pub fn new(
        group: GroupId,
        me: NodeId,
        config: GroupConfig,
        GroupBoot { applied, leases }: GroupBoot,
    ) -> Self {
        let state = StartState { applied, leases, ..StartState::default() };
        Group {
            node: node::Node::new(node::NodeConfig::new(me, config), state),
            log: Share { group, ..Share::default() },
        }
    }

    forward! { node:
        fn raft(&self) -> &Raft;
        fn leader(&self) -> Option<NodeId>;
        fn applied(&self) -> Index;
        fn lease_count(&self) -> usize;
        fn kept_entries(&self) -> u64;
        fn is_divided(&self) -> bool;
        fn is_log_full(&self) -> bool;
        fn is_observer(&self) -> bool;
        fn late_heartbeats(&self, delay: Duration) -> u64;
        fn inspect(&self, view: &mut View);
    }

    pub fn start(&mut self, cx: &Context<'_>, boot: u64, saved: Vec<raft::Write>, fx: &mut Fx<'_, '_>) {
        // The inner node takes the boot number after the highest that it finds, which is `boot`.
        let before = node::Write::Boot { number: boot - 1 };
        let saved = saved.into_iter().map(node::Write::Raft).chain([before]).collect();
        self.step(cx, Input::Start { saved }, fx);
    }

    pub fn commands(
        &mut self,
        cx: &Context<'_>,
        commands: impl IntoIterator<Item = (RequestId, Command)>,
        fx: &mut Fx<'_, '_>,
    ) {
        for (id, command) in commands {
            self.step(cx, Input::Command { id, command: command.into() }, fx);
        }
    }

    pub fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx<'_, '_>) {
        self.step(cx, Input::Receive { from, message: message.into() }, fx);
    }

    pub fn done(&mut self, cx: &Context<'_>, done: Done, fx: &mut Fx<'_, '_>) {
        self.step(cx, Input::Done(done.into()), fx);
    }

    pub fn fire(&mut self, cx: &Context<'_>, timer: GroupTimer, fx: &mut Fx<'_, '_>) {
        self.step(cx, Input::Fire(Timer::Shard(self.log.group, timer).into()), fx);
    }

    pub fn step_raft(&mut self, cx: &Context<'_>, input: Input<Raft>, fx: &mut Fx<'_, '_>) {
        let input = match input {
            Input::Receive { from, message } => {
                Input::Receive { from, message: node::Message::Raft(message) }
            }
            Input::Fire(timer) => Input::Fire(node::Timer::Raft(timer)),
            Input::Done(done) => Input::Done(node::Done::Snapshot(done)),
            Input::Durable(ticket) => Input::Durable(ticket),
            Input::Link { peer, up } => Input::Link { peer, up },
            Input::Start { .. } | Input::Command { .. } => {
                panic!("only the group starts and commands its Raft")
            }
        };
        self.step(cx, input, fx);
    }

    fn step(&mut self, cx: &Context<'_>, mut input: Input<node::Node>, fx: &mut Fx<'_, '_>) {
        if let Input::Durable(ticket) = &mut input {
            // The last durable write may be that of another group. The inner node expects only
            // tickets of its own writes, and each of them once.
            *ticket = self.log.last.min(*ticket);
            if *ticket == self.log.durable {
                return;
            }
            self.log.durable = *ticket;
        }
        self.log.is_divided = self.node.is_divided();
        fx.0.scope(&mut self.log, |fx| self.node.step(cx, input, fx));
    }
}

impl AsRef<node::Node> for Group {
    fn as_ref(&self) -> &node::Node {
        &self.node
    }
}

impl Scope<node::Node, Node> for Share {
    fn message(&mut self, _: NodeId, message: node::Message, _: Option<Ticket>) -> Message {
        Message::from(message).in_group(self.group)
    }

    fn timer(&mut self, timer: node::Timer) -> Timer {
        Timer::from(timer).in_group(self.group)
    }

    fn write(&mut self, write: node::Write) -> Write {
        Write::from(write).in_group(self.group)
    }

    fn written(&mut self, ticket: Ticket) {
        self.last = ticket;
    }

    fn work(&mut self, mut job: node::Job, fx: &mut Effects<'_, Node>) {
        // A serializable read would get the group `ROUTER`, but a program without shards may look
        // its replica up by the group of a read. With all keys at hand, the replica ignores the
        // consistency.
        if !self.is_divided
            && let node::Job::Read { consistency, .. } = &mut job
        {
            *consistency = Consistency::Linearizable;
        }
        fx.work(Job::from(job).in_group(self.group));
    }

    fn reply(&mut self, id: RequestId, reply: node::Reply, fx: &mut Effects<'_, Node>) {
        fx.reply(id, reply.into());
    }

    fn event(&mut self, event: node::Event, fx: &mut Effects<'_, Node>) {
        fx.emit(Event::from(event).in_group(self.group));
    }

    fn forget(&mut self, before: Ticket, _: &mut Effects<'_, Node>) {
        self.needed = before;
    }
}

impl Peers {
    /// As [`Peers::at_start`].
    #[deprecated(note = "use `at_start`")]
    pub fn new(me: NodeId, roster: Roster, saved: &[Write]) -> Peers {
        Peers::at_start(me, roster, &saved.iter().cloned().map(Into::into).collect::<Vec<_>>())
    }
}

/// The writes of a group's Raft.
pub(super) fn writes_of(id: GroupId, saved: &[Write]) -> impl Iterator<Item = &raft::Write> {
    saved.iter().filter_map(move |write| match write {
        Write::Raft { group, write } if *group == id => Some(write),
        _ => None,
    })
}
