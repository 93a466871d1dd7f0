//! [`RaftNode`]: Raft with the extensions that need messages or options of their own.
//!
//! [`Message`] and [`Config`] describe the protocol of the thesis. They are released, and programs
//! match and build them exhaustively, so a further variant or field would break those programs.
//! [`PeerMessage`] and [`Options`] contain them, and can grow.

use core::ops::{Deref, DerefMut};
use core::time::Duration;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, NodeId, Picture, RequestId, Scope, Sentence, Ticket, View,
};

use super::{
    Command, Config, Done, Entry, Event, Job, Message, Raft, RecoveryFlaw, RecoveryMessage, Reply,
    SnapshotMeta, Timer, Timing, Write,
};

/// A message between the nodes of one group.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum PeerMessage {
    /// A message about elections, the log, reads or snapshots.
    Log(Message),
    /// A message about the recovery of a node that has lost data.
    Recovery(RecoveryMessage),
}

/// The options of a [`RaftNode`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Options {
    /// The times and limits of the protocol.
    pub config: Config,
    /// Whether the node has lost votes or entries, so that it follows without a vote until it has
    /// caught up. Set this at every start until [`Raft::recovered_at`] has a value.
    pub has_lost_data: bool,
    /// The initial delay, as for [`Raft::set_learner_delay`].
    pub learner_delay: Duration,
    /// The initial estimates of a failure detector, as for [`Raft::set_timing`]. `None`: the times
    /// of `config` apply.
    pub timing: Option<Timing>,
    /// A known bug of recovery, for tests.
    #[doc(hidden)]
    pub recovery_flaw: Option<RecoveryFlaw>,
    /// A known bug, for tests: a batch of any size becomes one write.
    #[doc(hidden)]
    pub leaves_writes_uncut: bool,
}

impl From<Config> for Options {
    fn from(config: Config) -> Self {
        Options { config, ..Options::default() }
    }
}

/// One node of a group whose members may lose their data. It has all methods of [`Raft`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RaftNode(Raft);

impl RaftNode {
    /// As [`Raft::new`].
    ///
    /// # Panics
    /// If `options.config` is not valid.
    pub fn new(me: NodeId, options: Options, applied: SnapshotMeta) -> Self {
        let mut raft = Raft::new(me, options.config, applied);
        if options.has_lost_data {
            raft.begin_recovery();
        }
        if let Some(timing) = options.timing {
            raft.set_timing(timing);
        }
        raft.learner_delay = options.learner_delay;
        raft.recovery.flaw = options.recovery_flaw;
        raft.leaves_writes_uncut = options.leaves_writes_uncut;
        RaftNode(raft)
    }

    /// As [`Raft::renew`].
    pub fn renew(&mut self, fx: &mut Effects<'_, Self>) {
        self.with_raft(fx, Raft::renew);
    }

    /// As [`Raft::restore_entries`].
    #[doc(hidden)]
    pub fn restore_entries(&mut self, cx: &Context<'_>, entries: &[Entry], fx: &mut Effects<'_, Self>) {
        self.with_raft(fx, |raft, fx| raft.restore_entries(cx, entries, fx));
    }

    /// As [`Raft::drop_first_entry`].
    #[doc(hidden)]
    pub fn drop_first_entry(&mut self, fx: &mut Effects<'_, Self>) {
        self.with_raft(fx, Raft::drop_first_entry);
    }

    /// Runs `step` on the inner machine. That cannot send a [`RecoveryMessage`] itself, so it
    /// leaves one in `recovery.outgoing`, which is sent here.
    fn with_raft(
        &mut self,
        fx: &mut Effects<'_, Self>,
        step: impl FnOnce(&mut Raft, &mut Effects<'_, Raft>),
    ) {
        fx.scope(&mut PassOn, |fx| step(&mut self.0, fx));
        if let Some((to, message)) = self.0.recovery.outgoing.take() {
            fx.send(to, PeerMessage::Recovery(message));
        }
    }
}

impl Deref for RaftNode {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        &self.0
    }
}

impl DerefMut for RaftNode {
    fn deref_mut(&mut self) -> &mut Raft {
        &mut self.0
    }
}

impl Machine for RaftNode {
    type Message = PeerMessage;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Job;
    type Done = Done;

    const NEEDS: Needs = Raft::NEEDS;
    const PICTURES: &'static [Picture] = Raft::PICTURES;
    const SENTENCES: &'static [Sentence] = Raft::SENTENCES;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let input = match input {
            Input::Receive { from, message: PeerMessage::Recovery(message) } => {
                self.with_raft(fx, |raft, fx| raft.on_recovery_message(cx, from, message, fx));
                return;
            }
            Input::Receive { from, message: PeerMessage::Log(message) } => Input::Receive { from, message },
            Input::Start { saved } => Input::Start { saved },
            Input::Fire(timer) => Input::Fire(timer),
            Input::Command { id, command } => Input::Command { id, command },
            Input::Durable(ticket) => Input::Durable(ticket),
            Input::Done(done) => Input::Done(done),
            Input::Link { peer, up } => Input::Link { peer, up },
        };
        self.with_raft(fx, |raft, fx| raft.step(cx, input, fx));
    }

    fn is_routine_message(message: &PeerMessage) -> bool {
        matches!(message, PeerMessage::Log(message) if Raft::is_routine_message(message))
    }

    fn is_routine_reply(reply: &Reply) -> bool {
        Raft::is_routine_reply(reply)
    }

    fn is_routine_event(event: &Event) -> bool {
        Raft::is_routine_event(event)
    }

    fn inspect(&self, view: &mut View) {
        self.0.inspect(view);
    }
}

/// Passes the effects of [`Raft`] on.
struct PassOn;

impl Scope<Raft, RaftNode> for PassOn {
    fn message(&mut self, _: NodeId, message: Message, _: Option<Ticket>) -> PeerMessage {
        PeerMessage::Log(message)
    }

    fn timer(&mut self, timer: Timer) -> Timer {
        timer
    }

    fn write(&mut self, write: Write) -> Write {
        write
    }

    fn work(&mut self, job: Job, fx: &mut Effects<'_, RaftNode>) {
        fx.work(job);
    }

    fn reply(&mut self, id: RequestId, reply: Reply, fx: &mut Effects<'_, RaftNode>) {
        fx.reply(id, reply);
    }

    fn event(&mut self, event: Event, fx: &mut Effects<'_, RaftNode>) {
        fx.emit(event);
    }

    fn forget(&mut self, before: Ticket, fx: &mut Effects<'_, RaftNode>) {
        fx.forget(before);
    }
}
