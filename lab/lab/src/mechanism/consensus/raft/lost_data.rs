//! A node that loses data and recovers, in a small world.
//!
//! Commands take the place of timers, which keeps the world small enough for two elections and a
//! recovery between them. At any moment one node restarts on an empty disk, or on a copy from any
//! earlier moment. Messages of its former life stay in flight. The only entries are those of new
//! leaders and the barrier.

use std::time::Duration;

use synod_machine::{
    Context, Describe, Effects, Input, Machine, Mono, Needs, NodeId, Picture, RequestId, Scope, Sentence,
    Ticket, View,
};
use synod_protocols::consensus::raft::{self, Config, Options, PeerMessage, Raft, RaftNode, RecoveryFlaw};
use synod_sim::explore::{Observation, SmallWorld};

use super::safety::{Past, with_safety};
use crate::entry::Settings;

const NODES: u64 = 3;

/// A Raft node with the program around it.
#[derive(Clone, Debug, Hash)]
pub(super) struct Member {
    raft: RaftNode,
    flaw: Option<RecoveryFlaw>,
    now: Mono,
    /// The writes of the copy, if this node's disk is the one that is put back.
    copy: Option<Vec<raft::Write>>,
    is_copied: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Command {
    Campaign,
    Resend(NodeId),
    CopyDisk,
    PutCopyBack,
}

synod_machine::words! {
    Command {
        Self::Campaign => "stand for election";
        Self::Resend(follower) => "resend to {follower}";
        Self::CopyDisk => "copy the disk";
        Self::PutCopyBack => "restart on the copy";
    }
}

/// n1 and n3 stand for election, one node loses data, and a leader sends it its entries again.
pub(super) fn world(settings: &Settings, flaw: Option<RecoveryFlaw>) -> SmallWorld<Member, Past> {
    let victim = NodeId(settings.integer("victim"));
    let is_empty = settings.word("disk") == "empty";
    let boot = move |me| {
        let copy = (me == victim).then(Vec::new);
        Member { raft: boot(me, Options::default()), flaw, now: Mono::ZERO, copy, is_copied: is_empty }
    };
    let see = |past: &mut Past, seen: Observation<'_, Member>| {
        if let Observation::Event { node, event } = seen {
            past.see(node, event);
        }
    };
    let mut world = SmallWorld::with_history(NODES as usize, boot, Past::default(), see)
        .role(|member| member.raft.role_letter())
        .role_names(Raft::ROLES)
        .command(NodeId(3), Command::Campaign);
    if !is_empty {
        world = world.command(victim, Command::CopyDisk);
    }
    let sound_candidate = NodeId(if victim == NodeId(1) { 3 } else { 1 });
    world = world
        .command(NodeId(1), Command::Campaign)
        .command(victim, Command::PutCopyBack)
        .command(sound_candidate, Command::Resend(victim));
    if settings.word("links") == "fifo" {
        world = world.fifo();
    }
    with_safety(world.synchronous_disk(), |member| &member.raft).sometimes("the node recovers", |view| {
        view.machines().any(|(_, member)| member.raft.recovered_at().is_some())
    })
}

fn boot(me: NodeId, mut options: Options) -> RaftNode {
    options.config = Config { pre_vote: false, check_quorum: false, suspicion: None, ..Config::default() };
    let configuration = raft::Configuration::of((1..=NODES).map(NodeId));
    RaftNode::new(me, options, raft::SnapshotMeta { configuration, ..Default::default() })
}

impl Member {
    fn give(&mut self, input: Input<RaftNode>, fx: &mut Effects<'_, Member>) {
        let cx = Context::at(self.raft.id(), self.now);
        let mut scope = Wrap { copy: self.copy.as_mut().filter(|_| !self.is_copied) };
        fx.scope(&mut scope, |fx| self.raft.step(&cx, input, fx));
    }

    fn obey(&mut self, command: Command, fx: &mut Effects<'_, Member>) {
        match command {
            Command::Campaign => {
                self.now = self.now + Duration::from_secs(60);
                // The first time it notices that the leader is silent.
                (0..2).for_each(|_| self.give(Input::Fire(raft::Timer::Election), fx));
            }
            Command::Resend(follower) => {
                self.now = self.now + Config::default().retry;
                self.give(Input::Fire(raft::Timer::Retry(follower)), fx);
            }
            Command::CopyDisk => self.is_copied = true,
            Command::PutCopyBack => {
                let saved = self.copy.take().unwrap_or_default();
                let mut options = Options::default();
                (options.has_lost_data, options.recovery_flaw) = (true, self.flaw);
                self.raft = boot(self.raft.id(), options);
                self.give(Input::Start { saved }, fx);
            }
        }
    }
}

impl Machine for Member {
    type Message = PeerMessage;
    type Timer = raft::Timer;
    type Command = Command;
    type Reply = raft::Reply;
    type Event = raft::Event;
    type Write = ();
    type Job = raft::Job;
    type Done = raft::Done;

    const NEEDS: Needs = Needs::NONE;
    const PICTURES: &'static [Picture] = Raft::PICTURES;
    const SENTENCES: &'static [Sentence] = Raft::SENTENCES;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { .. } => self.give(Input::Start { saved: Vec::new() }, fx),
            Input::Receive { from, message } => self.give(Input::Receive { from, message }, fx),
            Input::Command { command, .. } => self.obey(command, fx),
            Input::Durable(ticket) => self.give(Input::Durable(ticket), fx),
            Input::Fire(_) | Input::Done(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        self.raft.inspect(view);
    }
}

/// Passes Raft's effects on, and adds its writes to the copy until that is taken.
struct Wrap<'c> {
    copy: Option<&'c mut Vec<raft::Write>>,
}

impl Scope<RaftNode, Member> for Wrap<'_> {
    fn message(&mut self, _: NodeId, message: PeerMessage, _: Option<Ticket>) -> PeerMessage {
        message
    }

    fn timer(&mut self, timer: raft::Timer) -> raft::Timer {
        timer
    }

    fn write(&mut self, write: raft::Write) {
        if let Some(copy) = &mut self.copy {
            copy.push(write);
        }
    }

    fn work(&mut self, job: raft::Job, fx: &mut Effects<'_, Member>) {
        fx.work(job);
    }

    fn reply(&mut self, id: RequestId, reply: raft::Reply, fx: &mut Effects<'_, Member>) {
        fx.reply(id, reply);
    }

    fn event(&mut self, event: raft::Event, fx: &mut Effects<'_, Member>) {
        fx.emit(event);
    }

    fn forget(&mut self, _: Ticket, _: &mut Effects<'_, Member>) {}
}
