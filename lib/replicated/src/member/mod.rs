//! [`Member`]: one node of a group, as a pure state machine around Raft.
//!
//! The member steps a nested [`Raft`], and gives the committed entries as jobs to its worker, the
//! *replica*, which owns the user's state. Raft is *opened* only when the replica has loaded the
//! state and the node knows its group.
//!
//! - A [`Charter`] is a node's durable record of its group. A group is known by its *origin*, a
//!   random number, and nodes tell each other theirs in *introductions* (`founding.rs`).
//!
//! - The *session* holds the commands of this process in numbered batches, and repeats each batch
//!   until it is applied.
//!
//! - `applying.rs` has the jobs and the reads, `changes.rs` the changes of members, and
//!   `comparison.rs` the comparison of the replicas.

mod applying;
mod changes;
mod comparison;
mod founding;
mod types;

use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, Effects, Input, Machine, Mono, Needs, NodeId, RequestId, Scope, Ticket};
use synod_protocols::consensus::raft::{self, Configuration, Raft, SnapshotMeta};
use synod_protocols::consensus::replicated::session::{Batch, Session};

use crate::{Error, Problem, StateMachine};
use applying::{Backlog, Reads};
use changes::Changes;
use comparison::Comparison;
use founding::Contact;

pub(crate) use types::*;

const TICK: Duration = Duration::from_millis(200);
/// While the replica is behind, only one in so many ticks counts towards the repetition of a batch.
const BUSY_TICKS: u64 = 16;
/// How long a batch that could not be decoded is reported as a problem. Its sender repeats it
/// within this time.
const UNREADABLE_LASTS: Duration = Duration::from_secs(60);
/// The id of the commands whose replies are dropped. Raft's replies are not needed, except for
/// reads: all else is repeated until it has happened.
const UNANSWERED: RequestId = RequestId(0);

pub(crate) struct Member<S> {
    pub me: NodeId,
    settings: Settings,
    /// The writes that Raft made before this start. They wait here until it is opened.
    saved: Vec<raft::Write>,
    /// `None` until the replica has loaded the state.
    loaded: Option<LoadedState>,
    /// `None` until this node has found or founded a group.
    charter: Option<Charter>,
    /// The last write of the charter. Introductions wait until it is durable.
    charter_ticket: Ticket,
    /// `None` until Raft is opened.
    raft: Option<Raft>,
    /// The inputs that Raft gets before this step ends.
    inputs: VecDeque<Input<Raft>>,
    /// Raft's leader when `submit` last looked.
    pub leader: Option<NodeId>,
    /// Whether this node has been a voter of a committed configuration. It serves only then. So an
    /// operator who replaces members one by one can go on to the next as soon as this one answers.
    pub is_ready: bool,
    /// Why the node has left its group for good.
    pub ending: Option<String>,
    session: Session,
    ticks: u64,
    /// The last member whose commands this leader could not decode, and when it sent them.
    unreadable: Option<(NodeId, Mono)>,
    /// The nodes that were heard lately, in whatever group.
    contacts: BTreeMap<NodeId, Contact>,
    /// When this node last introduced itself to all members.
    introduced: Mono,
    backlog: Backlog,
    reads: Reads,
    changes: Changes,
    comparison: Comparison,
    state: PhantomData<fn(S)>,
}

/// The state with which the replica has begun.
struct LoadedState {
    /// The snapshot that it has loaded; `None` if there was none.
    snapshot: Option<SnapshotMeta>,
}

type Fx<'a, S> = Effects<'a, Member<S>>;

impl<S: StateMachine> Member<S> {
    pub(crate) fn new(me: NodeId, settings: Settings) -> Self {
        Member {
            me,
            settings,
            saved: Vec::new(),
            loaded: None,
            charter: None,
            charter_ticket: Ticket(0),
            raft: None,
            inputs: VecDeque::new(),
            leader: None,
            is_ready: false,
            ending: None,
            session: Session::default(),
            ticks: 0,
            unreadable: None,
            contacts: BTreeMap::new(),
            introduced: Mono::ZERO,
            backlog: Backlog::default(),
            reads: Reads::default(),
            changes: Changes::default(),
            comparison: Comparison::default(),
            state: PhantomData,
        }
    }

    pub(crate) fn term(&self) -> u64 {
        self.raft.as_ref().map_or(0, |raft| raft.term().0)
    }

    /// The latest configuration that this node knows to be committed.
    pub(crate) fn members(&self) -> Option<&Configuration> {
        self.raft.as_ref().map(|raft| raft.log().configuration_at(raft.commit()))
    }

    /// The members for the node's status. A start forgets what was committed, and only a leader
    /// tells it again. So without a leader this is the latest configuration in the log.
    pub(crate) fn shown_members(&self) -> Option<&Configuration> {
        if self.leader.is_some() { self.members() } else { self.raft.as_ref().map(Raft::configuration) }
    }

    /// The reason why this node cannot serve, if there is one.
    fn reason_not_to_serve(&self) -> Option<Problem> {
        match (&self.raft, self.missing_founders()) {
            (None, Some(missing)) => Some(Problem::Founding(missing)),
            (None, None) => Some(Problem::NoGroup),
            (Some(raft), _) if self.leader.is_none() && raft.configuration().is_voter(self.me) => {
                Some(Problem::NoLeader)
            }
            _ if !self.is_ready => Some(Problem::Joining),
            _ => self.leader.is_none().then_some(Problem::NoLeader),
        }
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        let failure = self.backlog.failure.as_ref().or(self.backlog.transfer_failure.as_ref());

        let mut problems = Vec::from_iter(self.reason_not_to_serve());
        problems.extend(self.divergence());
        problems.extend(failure.cloned().map(Problem::Snapshot));
        problems.extend(self.unreadable.map(|(id, _)| Problem::UnknownCommand(number(id))));
        problems.extend(self.changes.silent.iter().map(|id| Problem::Silent(number(*id))));
        if self.charter.is_some() {
            problems.extend(self.foreigners().map(|(id, _)| Problem::Foreign(number(id))));
        }
        problems
    }

    fn take_input(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_, S>) {
        match input {
            Input::Start { saved } => self.start(saved, fx),
            Input::Receive { from, message: Message::Within(origin, body) } => {
                if self.origin() == Some(origin) {
                    self.receive(cx, from, body);
                }
            }
            Input::Receive { from, message } => self.on_introduction(cx.now, from, message, fx),
            // The runtime reports a link whenever a seed has answered.
            Input::Link { peer, up: true } => self.on_link(cx.now, peer, fx),
            Input::Link { up: false, .. } => {}
            Input::Fire(Timer::Raft(timer)) => self.inputs.push_back(Input::Fire(timer)),
            Input::Fire(Timer::Tick) => self.tick(cx, fx),
            Input::Command { id, command } => self.command(cx, id, command, fx),
            Input::Durable(ticket) => self.inputs.push_back(Input::Durable(ticket)),
            Input::Done(done) => self.on_done(done, fx),
        }
    }

    /// Sorts the saved writes, and asks the replica to load the state.
    fn start(&mut self, saved: Vec<Write>, fx: &mut Fx<'_, S>) {
        let mut pieces = Vec::new();
        // The entry after which Raft's log begins.
        let mut base = None;
        for write in saved {
            match write {
                Write::Raft(write) => {
                    if let raft::Write::Base(point) | raft::Write::Reset(point) = &write {
                        base = Some(point.clone());
                    }
                    self.saved.push(write);
                }
                Write::Piece(piece) => pieces.push(piece),
                Write::Charter(charter) => self.charter = Some(charter),
            }
        }

        if self.charter.is_none()
            && let Some(base) = &base
        {
            // The groups of the first release had no origin, and never changed their members.
            self.adopt(Founding { origin: 0, founders: base.configuration.voters.clone() }, fx);
        }
        self.session = Session::new(self.me, fx.entropy());
        fx.work(Job::Load { session: self.session.id(), base, pieces });
        fx.arm(Timer::Tick, TICK..=TICK);
    }

    /// Starts Raft, once the state is loaded and the group is known.
    fn open_raft(&mut self) {
        if self.raft.is_some() {
            return;
        }
        let Some(LoadedState { snapshot }) = &self.loaded else { return };
        let Some(charter) = &self.charter else { return };
        let configuration = Configuration::of(charter.founding.founders.clone());
        let applied = snapshot.clone().unwrap_or(SnapshotMeta { configuration, ..SnapshotMeta::default() });
        let timeout = self.settings.election_timeout;
        let config = raft::Config {
            election_least: timeout,
            election_most: timeout * 2,
            heartbeat: timeout / 10,
            retained_entries_max: 100_000,
            retained_bytes_max: (self.settings.snapshot_after_bytes as usize).min(16 << 20),
            catch_up_bytes_max: 128 << 20,
            ..raft::Config::default()
        };
        self.backlog.begin_at(applied.index);
        self.raft = Some(Raft::new(self.me, config, applied));
        self.inputs.push_front(Input::Start { saved: std::mem::take(&mut self.saved) });
    }

    fn origin(&self) -> Option<u64> {
        self.charter.as_ref().map(|charter| charter.founding.origin)
    }

    fn send(&self, to: NodeId, body: Body, fx: &mut Fx<'_, S>) {
        if let Some(origin) = self.origin() {
            fx.send(to, Message::Within(origin, body));
        }
    }

    fn command_raft(&mut self, command: raft::Command) {
        self.inputs.push_back(Input::Command { id: UNANSWERED, command });
    }

    /// Proposes a batch, unless the replica is too far behind. A batch that is dropped here is
    /// repeated by its session.
    fn propose(&mut self, batch: Bytes) {
        if !self.backlog.is_full() {
            self.command_raft(raft::Command::Propose(batch));
        }
    }

    /// Handles a message from within this node's group.
    fn receive(&mut self, cx: &Context<'_>, from: NodeId, body: Body) {
        match body {
            // Appends are dropped while the replica is too far behind. The leader sends the entries
            // again, and its heartbeats still pass.
            Body::Raft(raft::Message::Append { .. }) if self.backlog.is_full() => {}
            Body::Raft(message) => self.inputs.push_back(Input::Receive { from, message }),
            Body::Forward(batch) if Batch::<S::Command>::decode(&batch).is_some() => self.propose(batch),
            Body::Forward(_) => self.unreadable = Some((from, cx.now)),
            Body::Change(change, target) => self.make_change(cx.now, change, target),
            Body::Digest(index, digest) => self.comparison.note(Some(from), index, digest),
        }
    }

    fn command(&mut self, cx: &Context<'_>, id: RequestId, command: Command<S::Command>, fx: &mut Fx<'_, S>) {
        let taken = match command {
            Command::Apply(command) => self.session.take(id, &command).map_err(Error::from),
            Command::Read => self.reads.take(id),
            Command::Change(change, number, limit) => self.take_change(cx.now, id, change, number, limit, fx),
        };
        if let Err(error) = taken {
            fx.reply(id, Err(error));
        }
    }

    fn tick(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, S>) {
        fx.arm(Timer::Tick, TICK..=TICK);
        self.ticks += 1;
        if self.unreadable.is_some_and(|(_, at)| cx.now.since(at) > UNREADABLE_LASTS) {
            self.unreadable = None;
        }
        // The session's ticks make it repeat a batch that is not applied yet. While there is a
        // backlog, the batch probably only waits for this node's replica. But the backlog may never
        // empty, so some ticks count even then.
        if self.backlog.is_empty() || self.ticks.is_multiple_of(BUSY_TICKS) {
            self.session.tick();
        }
        self.reads.is_paused = false;
        self.tick_founding(cx.now, fx);
        self.tick_changes(cx.now, fx);
        self.tick_comparison(cx.now, fx);
    }

    fn step_raft(&mut self, cx: &Context<'_>, input: Input<Raft>, fx: &mut Fx<'_, S>) {
        let Some(origin) = self.origin() else { return };
        let Some(raft) = &mut self.raft else { return };
        let mut scope = RaftScope { origin, events: Vec::new(), reads: Vec::new(), oldest_needed: None };
        fx.scope(&mut scope, |fx| raft.step(cx, input, fx));
        if scope.events.iter().any(|event| matches!(event, raft::Event::Configured(_))) {
            self.introduce_to_all(cx.now, fx);
        }
        for event in scope.events {
            self.backlog.take(event);
        }
        for (id, reply) in scope.reads {
            self.reads.answered(id, &reply);
        }
        if let Some(oldest_needed) = scope.oldest_needed {
            // The charter must stay in the part of the log that is kept.
            if self.charter_ticket < oldest_needed {
                self.save_charter(fx);
            }
            fx.forget(oldest_needed);
        }
    }

    /// Sends the batches and reads that are due to the leader.
    fn submit(&mut self, fx: &mut Fx<'_, S>) {
        let leader = self.raft.as_ref().and_then(Raft::leader);
        if self.leader != leader {
            self.leader = leader;
            self.session.repeat();
            self.reads.is_paused = false;
            self.unreadable = None;
        }
        if !self.is_ready {
            return;
        }
        let Some(leader) = leader else { return };
        for batch in self.session.due(leader == self.me) {
            if leader == self.me { self.propose(batch) } else { self.send(leader, Body::Forward(batch), fx) }
        }
        if let Some(id) = self.reads.due() {
            self.inputs.push_back(Input::Command { id, command: raft::Command::ReadIndex });
        }
    }

    /// Fails all requests with this reason, and the start too if the state is not loaded yet. The
    /// node takes no part in its group any more.
    fn end(&mut self, reason: &str, fx: &mut Fx<'_, S>) {
        if self.loaded.is_none() {
            fx.emit(Err(reason.to_owned()));
        }
        let mut requests = self.reads.drain();
        requests.extend(self.changes.drain());
        requests.extend(self.drain_session());
        for id in requests {
            fx.reply(id, Err(Error::Stopped(reason.to_owned())));
        }

        self.ending = Some(reason.to_owned());
        self.is_ready = false;
        self.leader = None;
    }

    /// Empties the session, and returns its requests. It gives up only requests that are in
    /// batches, and forms few batches at a time. So this has it form batches, as many as a leader
    /// may, and finishes them up to the highest number without sending them.
    fn drain_session(&mut self) -> Vec<RequestId> {
        let mut requests = Vec::new();
        let leads = true;
        while self.session.bytes() > 0 {
            self.session.due(leads);
            requests.extend(self.session.finish(self.session.id(), u64::MAX));
        }
        requests
    }
}

impl<S: StateMachine> Machine for Member<S> {
    type Message = Message;
    type Timer = Timer;
    type Command = Command<S::Command>;
    type Reply = Result<Option<S::Output>, Error>;
    /// Says that the state is loaded, or why it cannot be. The start of a node waits for this.
    type Event = Result<(), String>;
    type Write = Write;
    type Job = Job;
    type Done = Done<S::Output>;

    const NEEDS: Needs = Raft::NEEDS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        if let Some(reason) = &self.ending {
            if let Input::Command { id, .. } = input {
                fx.reply(id, Err(Error::Stopped(reason.clone())));
            }
        } else {
            self.take_input(cx, input, fx);
        }

        self.open_raft();
        // Acting on Raft's results can give it further inputs, such as proposals.
        while self.ending.is_none() {
            while let Some(input) = self.inputs.pop_front() {
                self.step_raft(cx, input, fx);
            }
            if let Some(found) = self.raft.as_ref().and_then(Raft::contradiction) {
                let advice = "keep a copy of this directory, and let the node join again on an empty one";
                self.end(&format!("{found}; a member has lost acknowledged commands; {advice}"), fx);
                return;
            }
            self.follow_members(fx);
            self.give_jobs(fx);
            self.submit(fx);
            if self.inputs.is_empty() {
                break;
            }
        }
    }

    fn inspect(&self, view: &mut synod_machine::View) {
        view.list("problems", self.problems());
        if let Some(raft) = &self.raft {
            view.scope("raft", |view| raft.inspect(view));
        }
    }
}

/// Collects the effects of Raft that the member handles after the step.
struct RaftScope {
    origin: u64,
    events: Vec<raft::Event>,
    /// Raft's replies to the requests for a read index.
    reads: Vec<(RequestId, raft::Reply)>,
    /// The oldest write that Raft still needs, if it has asked to forget the earlier ones.
    oldest_needed: Option<Ticket>,
}

impl<S: StateMachine> Scope<Raft, Member<S>> for RaftScope {
    fn message(&mut self, _: NodeId, message: raft::Message, _: Option<Ticket>) -> Message {
        Message::Within(self.origin, Body::Raft(message))
    }

    fn timer(&mut self, timer: raft::Timer) -> Timer {
        Timer::Raft(timer)
    }

    fn write(&mut self, write: raft::Write) -> Write {
        Write::Raft(write)
    }

    fn work(&mut self, job: raft::Job, fx: &mut Fx<'_, S>) {
        fx.work(Job::Raft(job));
    }

    fn reply(&mut self, id: RequestId, reply: raft::Reply, _: &mut Fx<'_, S>) {
        if id != UNANSWERED {
            self.reads.push((id, reply));
        }
    }

    fn event(&mut self, event: raft::Event, _: &mut Fx<'_, S>) {
        self.events.push(event);
    }

    fn forget(&mut self, before: Ticket, _: &mut Fx<'_, S>) {
        self.oldest_needed = Some(before);
    }
}
