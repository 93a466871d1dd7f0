//! Runs the node's state machine: feeds it inputs and carries out its effects.
//!
//! [`Core`] is the worker of the core's queue, so it runs on whichever thread processes that queue
//! at the time (the *combiner*). It handles all waiting inputs as one *round*. The steps of a round
//! only collect their writes, messages, responses and jobs, and `flush` hands these out at its end.
//! There `enqueue` leaves work to another thread, and `run_or_enqueue` does it on this one if no
//! other is at it.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::{Bytes, BytesMut};
use synod_database::node::{Command, Event, Job, Node, Timer, Write};
use synod_database::raft::{self, EntryId};
use synod_datadir::{MemberConfig, panic_text};
use synod_machine::{
    Action, Choices, Context, Credit, Effect, Input, Mono, NodeId, RequestId, Runner, Ticket, Wall,
};
use synod_transport::{Permit, Transport, random, random_fraction};

use super::outbox::{Network, Outbox};
use super::read_ahead::ReadAhead;
use super::{apply, detection, disk};
use crate::engine::inspect::{LogView, Mark, OwnCommits, Words};
use crate::engine::state::clients::ClientResponse;
use crate::engine::state::combiner::{Combiner, QueueWorker};
use crate::engine::state::inputs::{ClientCommand, CoreInput, DiskWork};
use crate::engine::state::{Shared, recovery};
use crate::proto::inspect::{Item, Step, record};

/// The most commands in one step.
const BATCH_COMMANDS_MAX: usize = 1_024;

pub struct Core {
    node: Node,
    me: NodeId,
    config: Arc<MemberConfig>,
    shared: Arc<Shared>,
    network: Network,
    runner: Runner<Node, Mono>,

    began: Instant,
    /// When the last step began.
    step_began: Mono,
    /// The id of the next command.
    next_request: u64,
    /// Writes that the disk does not have yet, and the ticket of the first.
    writes: Vec<Bytes>,
    first_write: Option<Ticket>,
    outbox: Outbox,
    /// The threads that read keys ahead. They start when they are first needed.
    read_ahead: Option<ReadAhead>,
    is_only_voter: bool,
    leads: bool,
    /// When the round's first step as the leader began, for the metric of a leader's work.
    leader_work_began: Option<Instant>,
    /// This and `effects` are empty between calls, and kept for their allocations.
    batch: Vec<ClientCommand>,
    effects: Vec<Effect<Node>>,
    /// The round's jobs for the replica, and its responses to clients.
    jobs: Vec<Job>,
    responses: Vec<(RequestId, ClientResponse)>,
    /// The buffer in which writes are encoded.
    scratch: BytesMut,
}

impl Core {
    /// `next` is the ticket of the first write.
    pub fn new(
        node: Node,
        config: Arc<MemberConfig>,
        shared: Arc<Shared>,
        transport: Arc<Transport>,
        next: Ticket,
    ) -> Core {
        Core {
            me: node.id(),
            node,
            network: Network { transport, recorder: Arc::clone(&shared.recorder) },
            config,
            shared,
            runner: Runner::new(Ticket(next.0.saturating_sub(1))),

            began: Instant::now(),
            step_began: Mono::ZERO,
            // A proposal is named by its member, boot number and id. A life on an older copy of the
            // directory repeats a boot number, so the ids begin at random, from 1 to 2^61.
            next_request: (random() >> 3) + 1,
            writes: Vec::new(),
            first_write: None,
            outbox: Outbox::default(),
            read_ahead: None,
            is_only_voter: false,
            leads: false,
            leader_work_began: None,
            batch: Vec::new(),
            effects: Vec::new(),
            jobs: Vec::new(),
            responses: Vec::new(),
            scratch: BytesMut::new(),
        }
    }

    /// Starts the node with what the log holds.
    pub fn start(&mut self, saved: Vec<Write>) {
        self.step(Input::Start { saved });
        self.flush();
    }

    /// Handles one input. A client's command is only added to `batch`, for `run_commands`.
    fn handle(&mut self, input: CoreInput, batch: &mut Vec<ClientCommand>) {
        match input {
            CoreInput::Client(command) => batch.push(command),
            CoreInput::Frame { from, message, permit } => {
                self.outbox.received(from, &message);
                self.step_with(Input::Receive { from, message }, Some(&permit));
                drop(permit);
            }
            CoreInput::Link { peer, up } => self.step(Input::Link { peer, up }),
            CoreInput::Durable(ticket) => {
                for action in self.runner.synced(ticket) {
                    self.execute(action);
                }
                self.step(Input::Durable(ticket));
            }
            CoreInput::Done(done) => self.step(Input::Done(done)),
            CoreInput::Work(job) => self.jobs.push(job),
            CoreInput::Inspect => self.shared.inspection.log.answer(LogView::of(&self.node, self.now())),
            CoreInput::Successor(answer) => {
                // The asker may have gone.
                let _ = answer.send(self.node.successor(self.now()));
            }
            CoreInput::Unfit(is_unfit) => self.node.set_unfit(is_unfit),
            CoreInput::RecordState => self.record_step(None, Vec::new()),
        }
    }

    /// Runs one step for all commands of a batch.
    fn run_commands(&mut self, batch: &mut Vec<ClientCommand>) {
        if batch.is_empty() {
            return;
        }
        let first = self.next_request;
        self.next_request += batch.len() as u64;
        let mut waiters = Vec::with_capacity(batch.len());
        let mut commands = Vec::with_capacity(batch.len());
        for (ClientCommand { command, waiter }, id) in batch.drain(..).zip(first..) {
            if let Some(waiter) = waiter {
                waiters.push((RequestId(id), waiter));
            }
            commands.push(command);
        }
        // The clients are registered before the step, since another thread may respond at once.
        self.shared.clients.register(waiters);
        self.step(Input::Command { id: RequestId(first), command: Command::Batch(commands) });
    }

    fn step(&mut self, input: Input<Node>) {
        self.step_with(input, None);
    }

    /// Steps the node, and carries out the effects that need not wait for a write. `permit` is that
    /// of a received frame, by which a recording names the frame.
    fn step_with(&mut self, input: Input<Node>, permit: Option<&Permit>) {
        let mut effects = std::mem::take(&mut self.effects);
        if let Some(words) = self.network.recorder.words() {
            self.step_recorded(&words, input, permit, &mut effects);
        } else {
            self.step_node(input, &mut effects);
        }
        for effect in effects.drain(..) {
            if let Some(action) = self.runner.admit(effect) {
                self.execute(action);
            }
        }
        self.effects = effects;
    }

    fn step_node(&mut self, input: Input<Node>, effects: &mut Vec<Effect<Node>>) {
        self.step_began = self.now();
        if self.leader_work_began.is_none() && self.leads {
            self.leader_work_began = Some(self.began + self.step_began.since_start());
        }
        let credit = TransportCredit(&self.network.transport);
        let context = Context { me: self.me, now: self.step_began, wall: wall(), credit: &credit };
        let step = || self.runner.step(&mut self.node, &context, input, &mut RandomChoices, effects);
        if let Err(panic) = catch_unwind(AssertUnwindSafe(step)) {
            // The node panics when it finds that this member has lost data. The next start must
            // then be a recovery.
            if self.node.has_lost_data() {
                recovery::begin_in_place(&self.shared, &panic_text(&*panic));
            }
            resume_unwind(panic);
        }
    }

    /// As `step_node`, while a recording is on.
    #[cold]
    fn step_recorded(
        &mut self,
        words: &Words,
        input: Input<Node>,
        permit: Option<&Permit>,
        effects: &mut Vec<Effect<Node>>,
    ) {
        // The step consumes its input.
        let described = words.input(&input, permit.map(Permit::frame));
        self.step_node(input, effects);
        self.record_step(
            Some(described),
            words.effects(effects, self.runner.next_send(), self.runner.durable()),
        );
    }

    /// Adds a step to the recording, with the node's present state. Without an input, it records
    /// only that state.
    fn record_step(&self, input: Option<Item>, effects: Vec<Item>) {
        let step = Step { input, effects, state: Some(Words::state(&self.node)) };
        self.network.recorder.add(record::Event::Step(step));
    }

    /// Adds this round to the timeline that explains slow requests. It must come before any client
    /// of the round is answered.
    fn add_to_timeline(&self) {
        if self.shared.clients.waiting() == 0 {
            return;
        }
        let node = &self.node;
        self.shared.inspection.timeline.add(Mark {
            at: self.began + self.step_began.since_start(),
            term: node.raft().term().0,
            has_leader: node.leader().is_some(),
            next_request: self.next_request,
            last: node.raft().last_index().0,
            durable: node.raft().durable_index().0,
            commits: OwnCommits::among(&self.jobs, self.me),
        });
    }

    fn execute(&mut self, action: Action<Node>) {
        match action {
            Action::Send { id, to, message } => {
                self.outbox.send(&self.network, Instant::now(), id, to, &message);
            }
            Action::Reply(id, reply) => self.responses.push((id, ClientResponse::Reply(reply))),
            Action::Emit(event) => self.handle_event(event),
            Action::Arm(timer, least, most) => {
                let drawn = most.saturating_sub(least).mul_f64(random_fraction());
                self.runner.arm(timer, self.now() + least + drawn);
            }
            Action::Disarmed(_) => {}
            Action::Write(ticket, write) => {
                self.first_write.get_or_insert(ticket);
                self.scratch.clear();
                write.encode(&mut self.scratch);
                self.writes.push(self.scratch.split().freeze());
                if let Write::Raft(raft::Write::Append(entries)) = &write {
                    self.read_ahead(entries);
                }
            }
            Action::Forget(before) => {
                self.shared.disk.enqueue([DiskWork::Forget { before }]);
            }
            // The client reads the published view itself, which is fresh enough by now.
            Action::Work(Job::Read { id, .. }) => self.responses.push((id, ClientResponse::ReadAllowed)),
            Action::Work(job) => self.jobs.push(job),
            Action::Note("raft.quorum_lost", _) => {
                tracing::warn!("stepping down, because no majority has answered for an election timeout")
            }
            Action::Note(name, value) => {
                // An answer is overdue. A ping shows sooner whether a link has died.
                if name == "raft.resend" {
                    self.network.transport.ping_soon();
                }
                self.shared.metrics.note(name, value)
            }
        }
    }

    /// Reads the keys of entries ahead, but only while the store's reads are slow. Keys that are in
    /// memory would only be read twice.
    fn read_ahead(&mut self, entries: &[raft::Entry]) {
        if self.shared.store.views.has_slow_reads() {
            let views = self.shared.store.views.clone();
            let start = || ReadAhead::start(move |key| views.read_ahead(key));
            let queued = self.read_ahead.get_or_insert_with(start).add(entries);
            self.shared.metrics.read_ahead_keys.inc_by(queued);
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Role { role, term, leader, .. } => {
                self.leads = leader == Some(self.me);
                let previous = self.shared.raft_status().leader;
                self.shared.update_raft_status(|raft| {
                    raft.role = role;
                    raft.term = term.0;
                    raft.leader = leader;
                });
                if leader.is_some() && leader != previous {
                    self.shared.metrics.leader_changes.inc();
                }
                if previous.is_some() && leader != previous {
                    self.shared.freshness.lose_leader();
                }
                self.shared.leader.send_replace(leader.map(|leader| leader.0));
                tracing::debug!(member = format!("{:x}", self.me.0), ?role, term = term.0, "role");
            }
            Event::Configured(configuration) => {
                self.is_only_voter =
                    configuration.voters.len() == 1 && configuration.voters.contains(&self.me);
                let lacks_vote = configuration.learners.contains(&self.me);
                self.shared.update_raft_status(|raft| raft.lacks_vote = lacks_vote);
            }
            _ => {}
        }
    }

    /// Hands out what the steps produced. The disk takes longest, so its work goes first.
    fn flush(&mut self) {
        self.add_to_timeline();
        // A single voter has nothing else to do while its disk writes. So under light load this
        // thread writes the log itself, after it has handed out everything else.
        let writes_here = self.is_only_voter
            && self.shared.is_lightly_loaded()
            && self.shared.syncs_quickly()
            && disk::is_quick(&self.writes);
        if !writes_here {
            self.flush_writes(Combiner::enqueue);
        }

        self.outbox.flush(&self.network);
        if let Some(since) = self.leader_work_began.take() {
            self.shared.metrics.leader_log_seconds.inc_by(since.elapsed().as_secs_f64());
        }
        if !self.responses.is_empty() {
            self.shared.clients.respond(self.responses.drain(..));
        }
        self.flush_jobs();
        if writes_here {
            self.flush_writes(Combiner::run_or_enqueue);
        }
    }

    /// Gives the replica the round's jobs. This thread does them itself if that is quick.
    fn flush_jobs(&mut self) {
        if self.jobs.is_empty() {
            return;
        }
        let applies_here = !self.shared.is_heavily_loaded()
            && self.shared.applies_quickly()
            && apply::is_quick(&self.jobs, self.shared.shards.has_large_reads());
        if applies_here {
            self.shared.apply.run_or_enqueue(self.jobs.drain(..));
        } else {
            self.shared.apply.enqueue(self.jobs.drain(..));
        }
    }

    /// Gives the disk the round's writes. `submit` is `enqueue` or `run_or_enqueue`.
    fn flush_writes(&mut self, submit: impl FnOnce(&Combiner<DiskWork>, [DiskWork; 1]) -> bool) {
        if let Some(first) = self.first_write.take() {
            let writes = std::mem::take(&mut self.writes);
            // The disk refuses work only after a failure, which stops the member.
            submit(&self.shared.disk, [DiskWork::Append { first, writes }]);
        }
    }

    /// Publishes the node's state for the other threads.
    fn publish(&mut self) {
        detection::follow(
            &mut self.node,
            self.step_began,
            &self.config,
            &self.shared,
            &self.network.transport,
        );
        let node = &self.node;
        let index = node.raft().commit();
        let last_committed = EntryId { term: node.raft().log().term(index).unwrap_or_default(), index };
        self.shared.update_raft_status(|raft| {
            assert!(
                index.0 >= raft.committed,
                "expected a commit index of at least {}, found {index}",
                raft.committed
            );
            raft.committed = index.0;
            raft.applied = node.applied().0;
            raft.last_committed = last_committed;
            raft.durable_records = self.runner.durable().0;
            raft.last = node.raft().log().last();
            raft.recovered_at = node.recovered_at();
            raft.log_note = Some(synod_database::guard::LogNote::of(node, raft.durable_records));
            raft.has_older_peer = node.has_older_peer();
            raft.has_restored_log = node.has_restored_log();
            raft.kept_entries = node.kept_entries();
            raft.kept_bytes = node.raft().log().bytes() as u64;
        });
    }

    fn now(&self) -> Mono {
        Mono::from_start(self.began.elapsed())
    }
}

impl QueueWorker for Core {
    type Item = CoreInput;

    fn process(&mut self, inputs: &mut VecDeque<CoreInput>) {
        let mut batch = std::mem::take(&mut self.batch);
        for input in inputs.drain(..) {
            self.handle(input, &mut batch);
            if batch.len() >= BATCH_COMMANDS_MAX {
                self.run_commands(&mut batch);
            }
        }
        self.run_commands(&mut batch);
        self.batch = batch;
        // A client that has its answer must not get a commit index from before it.
        self.publish();
        self.flush();
    }

    fn run_timers(&mut self) {
        self.outbox.flush_delayed(&self.network, Instant::now());
        let now = self.now();
        if self.runner.next_timer().is_none_or(|(_, due)| *due > now) {
            return;
        }
        while let Some((timer, due)) = self.runner.next_timer().filter(|(_, due)| *due <= now).cloned() {
            self.runner.disarm(&timer);
            if let Timer::Raft(raft::Timer::Heartbeat) = timer {
                self.shared.metrics.late_heartbeats.inc_by(self.node.late_heartbeats(now.since(due)));
            }
            self.step(Input::Fire(timer));
        }
        self.publish();
        self.flush();
    }

    fn deadline(&self) -> Option<Instant> {
        let timer = self.runner.next_timer().map(|(_, at)| self.began + at.since_start());
        [timer, self.outbox.deadline()].into_iter().flatten().min()
    }
}

/// The wall clock. Its error is unknown, so it has the largest bound.
fn wall() -> Wall {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Wall { since_epoch, error: Duration::MAX }
}

/// Tells the node how much the links to its peers can take, and how they are doing.
struct TransportCredit<'t>(&'t Transport);

impl Credit for TransportCredit<'_> {
    fn bytes(&self, peer: NodeId) -> usize {
        self.0.credit(peer.0).bytes
    }

    fn transit(&self, peer: NodeId) -> Duration {
        self.0.transit(peer.0)
    }

    fn is_connected_from(&self, peer: NodeId) -> bool {
        self.0.is_connected_from(peer.0)
    }

    fn since_last_part(&self, peer: NodeId) -> Option<Duration> {
        self.0.since_last_part(peer.0)
    }
}

/// Draws the node's choices from the process's random source.
struct RandomChoices;

impl Choices for RandomChoices {
    fn choose(&mut self, _: &'static str, options: u32) -> u32 {
        (random() % u64::from(options)) as u32
    }

    fn entropy(&mut self) -> u64 {
        random()
    }
}
