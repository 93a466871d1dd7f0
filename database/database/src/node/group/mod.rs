//! The consensus group at one node: Raft, and the pending requests of this node's clients.
//!
//! The group passes each input to the parts that it concerns, and [`raft_loop`] does the same with
//! the outputs of Raft. The parts only queue their commands for Raft, so most handlers end with
//! `run_raft`. Each part has its own state:
//! - [`consensus`]: Raft, its queues, and the positions in the log;
//! - [`proposals`]: changes are sent to the leader until they are applied here or time out;
//! - [`pending_reads`] and [`leases`]: reads and requests about leases wait for a read index;
//! - [`members`]: the configuration of consensus follows the replicated list of members;
//! - [`votes`]: observers get the votes of silent members;
//! - [`shards`] and [`reservations`]: the work for a divided keyspace;
//! - [`recovery`]: a member that has lost data serves nobody until it has caught up;
//! - [`log_repair`]: without a leader, the peers supply the entries that a damaged log has lost;
//! - the [detector](crate::detector) sees the inputs of Raft, and sets its times.
//!
//! A pending change can wait for two reasons before it is sent. It waits while the earlier ones
//! fill the *window*, the bytes that may be under way (`advance_window`). In a divided keyspace it
//! also *awaits replicas* while those of its shards are too far behind (`release_waiting`).
//! Its *sequence* number is the id of its request.
//!
//! The number of pending requests is limited ([`GroupConfig`](super::GroupConfig)); further ones
//! are refused at once. Each is answered within its time limit. Messages may get lost: one that
//! reaches the wrong node is dropped, and its sender sends it again.

mod consensus;
mod leases;
mod log_repair;
mod members;
mod pending_proposals;
mod pending_reads;
mod proposals;
mod raft_loop;
mod recovery;
mod reservations;
mod reused_leases;
mod shards;
mod votes;

use std::time::Duration;

use synod_machine::{Context, Input, Machine, NodeId, RequestId, View};
use synod_raft::{self as raft, Index, Role};

use self::consensus::{Consensus, RaftRequest};
use self::leases::{LeaseAction, Leases};
use self::log_repair::LogRepair;
use self::members::Members;
use self::pending_reads::{LeaseRequest, PendingRead};
use self::proposals::Proposals;
use self::recovery::Recovery;
use self::reservations::Reservations;
use self::shards::Shards;
use super::effects::Fx;
use super::{
    Applied, Command, Done, Job, MemberMessage, Message, NodeConfig, Refusal, Reply, ShardStatus, StartState,
    Timer,
};
use crate::auth::Caller;
use crate::change::{Change, Envelope};
use crate::detector::Detector;
use crate::repair::message::{Repair, RepairMessage};
use crate::shard_map::ShardChange;
use crate::{Consistency, Level};

/// The parts of the group.
pub(super) struct Group {
    pub consensus: Consensus,
    pub detector: Detector,
    pub recovery: Recovery,
    pub log_repair: LogRepair,
    pub leases: Leases,
    pub members: Members,
    pub shards: Shards,
    proposals: Proposals,
    reservations: Reservations,
}

impl Group {
    pub fn new(config: &NodeConfig, state: StartState) -> Self {
        let mut detector = Detector::new(config.me, &config.group.raft);
        detector.flaw = config.detector_flaw;
        Group {
            recovery: Recovery::new(config),
            log_repair: LogRepair::new(config.remnant.clone()),
            consensus: Consensus::new(config, state.applied, state.level, detector.timing()),
            detector,
            leases: Leases::new(&config.group, state.leases),
            members: Members::new(config.votes),
            shards: Shards::default(),
            proposals: Proposals::default(),
            reservations: Reservations::default(),
        }
    }

    /// Starts the group, with the writes that are in the log.
    pub fn start(&mut self, cx: &Context<'_>, boot: u64, saved: Vec<raft::Write>, fx: &mut Fx<'_, '_>) {
        // A member that has lost data has also forgotten its boot numbers (`recovery.rs`). It uses
        // 0 until `claim_boot`.
        let boot = if self.recovery.is_under_way() { 0 } else { boot };
        self.consensus.boot = boot;
        self.leases.started = cx.now;
        self.detector.start(fx.entropy());
        // This passes the boot number to the replica. It comes before any entry, because a snapshot
        // may be installed first and answer clients of this boot.
        fx.work(Job::Apply { boot, entries: Vec::new() });

        // In a divided keyspace other replicas may need entries that this store already has.
        if self.consensus.level() >= Level::SHARDS {
            self.consensus.raft.keep_log_behind_state();
        }
        self.step_raft(cx, Input::Start { saved }, fx);
        self.consensus.skip_to(self.consensus.raft.commit());
        self.log_repair.arm(fx);
    }

    /// Begins the last step of a recovery, which brings the number `claimed` into the session table.
    /// The group will then serve with the number `boot`.
    pub fn claim_boot(&mut self, cx: &Context<'_>, claimed: u64, boot: u64, fx: &mut Fx<'_, '_>) {
        assert!(boot > claimed, "expected a boot number above the claim's {claimed}, found {boot}");

        self.consensus.boot = boot;
        // As at the start, this passes the boot number to the replica. It must not wait for the
        // claim: a damaged leader may need this replica's answers before it takes any change.
        fx.work(Job::Apply { boot, entries: Vec::new() });
        self.recovery.claim(claimed, &mut self.consensus, fx);
        self.run_raft(cx, fx);
    }

    /// Notes the beginning of a step. If the node has stood still, as in a paused process, its
    /// leases are extended, because no client could renew them meanwhile.
    pub fn begin_step(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        // A late heartbeat usually shows that a leader has stood still, but one without followers
        // has no heartbeats. If its lease timer is late, it may have stood still since its last
        // step.
        let election_timeout = fx.config.raft.election_least;
        let is_late = self.leases.timer().is_some_and(|due| cx.now.since(due) >= election_timeout);
        let overdue = match self.consensus.raft.overdue(cx.now) {
            Some(overdue) => overdue,
            // The detector caps this at the time since the last step.
            None if is_late => Duration::MAX,
            None => Duration::ZERO,
        };

        let stood_still = self.detector.begin_step(cx.now, overdue);
        if stood_still >= election_timeout {
            self.leases.postpone(cx, stood_still, fx);
        }
    }

    /// Handles clients' commands. The proposals are sent together, and the reads share a read
    /// index.
    pub fn commands(
        &mut self,
        cx: &Context<'_>,
        commands: impl IntoIterator<Item = (RequestId, Command)>,
        fx: &mut Fx<'_, '_>,
    ) {
        for (id, command) in commands {
            self.command(cx, id, command, fx);
        }
        self.send_proposals(cx, None, fx);
        self.consensus.request_read_index(fx);
        self.run_raft(cx, fx);
        self.arm_request_timer(cx, fx);
    }

    /// Handles a message of a peer. The arms that return early need no `run_raft` at the end: a
    /// probe is only for the detector, and `step_raft` runs Raft itself.
    pub fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx<'_, '_>) {
        let Group { consensus, leases, .. } = self;
        match message {
            Message::Raft(message) if consensus.drops(&message, fx) => {}
            Message::Raft(message) => {
                let input = Input::Receive { from, message: raft::PeerMessage::Log(message) };
                return self.step_raft(cx, input, fx);
            }
            Message::Shards(_) if self.recovery.is_under_way() => {}
            Message::Shards(messages) => fx.work(Job::ShardMessages { from, messages }),
            Message::Repair(message) => self.receive_repair(cx, from, message, fx),
            // The message is dropped. Its sender repeats it when it knows the leader.
            Message::Forward(_) | Message::Expedite if consensus.role != Role::Leader => {
                fx.note("forward to a node that does not lead", 1)
            }
            Message::Forward(envelopes) => {
                consensus.raft.expedite(from);
                self.proposals.take_forwarded(cx, consensus, &mut self.members, from, envelopes, fx);
            }
            Message::Expedite => {
                if consensus.raft.expedite(from) {
                    consensus.request(RaftRequest::Untracked, raft::Command::Wake);
                }
            }
            Message::Lease { boot, id, lease, renew } => {
                leases.take_request(cx, consensus, LeaseRequest { lease, from, boot, id, renew }, fx)
            }
            // The answer is to a request of another boot, whose id may be in use again.
            Message::LeaseAnswer { boot, .. } | Message::LeaseRefused { boot, .. }
                if boot != consensus.boot => {}
            Message::LeaseAnswer { id, lease, time, .. } => leases.take_answer(id, lease, time, fx),
            Message::LeaseRefused { id, .. } => leases.take_refusal(id, fx),
            Message::Member(MemberMessage::Recovery(message)) => {
                let input = Input::Receive { from, message: raft::PeerMessage::Recovery(message) };
                return self.step_raft(cx, input, fx);
            }
            Message::Member(MemberMessage::Probe(probe)) => {
                return self.detector.receive(cx, (from, probe), &consensus.raft, fx);
            }
            Message::Member(MemberMessage::Reads { .. }) => {
                unreachable!("the node keeps the levels of its peers")
            }
        }
        self.run_raft(cx, fx);
    }

    /// Handles the result of a job.
    pub fn done(&mut self, cx: &Context<'_>, done: Done, fx: &mut Fx<'_, '_>) {
        let Group { consensus, shards, .. } = self;
        match done {
            Done::Applied(applied) => self.handle_applied(cx, applied, fx),
            // This also compacts the log of an undivided keyspace.
            Done::Persisted(point) => shards.truncate(consensus, point.index),
            Done::Restored { leases, level } => {
                consensus.raise_level(level);
                self.leases.replace(cx, consensus, leases, fx);
            }
            Done::Observers { version, observers } => self.members.votes.set_observers(version, observers),
            Done::Listed(configuration) => {
                self.members.listed = Some(configuration);
                self.members.configure(cx, consensus, fx);
            }
            Done::Snapshot(mut done) => {
                // A snapshot of a divided keyspace has no keys, so its receiver needs the entries
                // that this log still has. The chunk is made to say that it ends before those.
                shards.backdate(&consensus.raft, &mut done);
                consensus.inputs.push_back(Input::Done(done));
            }
            Done::LastBoot(boot) => {
                let has_recovered = self.recovery.take_last_boot(boot);
                if has_recovered {
                    // Clients are told of the leader now.
                    consensus.repeat_role();
                }
            }
            Done::ShardStatus(status) => {
                self.members.votes.zones.clone_from(&status.zones);
                self.members.votes.away.clone_from(&status.away);
                self.detector.away.clone_from(&status.away);
                // The first status starts the ticks.
                let is_first = shards.take_status(consensus, *status);
                if is_first {
                    self.tick(cx, fx);
                }
                self.release_waiting(cx, fx);
            }
            Done::ShardMessages { .. } if self.recovery.is_under_way() => {}
            Done::ShardMessages { to, messages } => {
                shards.silent_for = Duration::ZERO;
                fx.send(to, Message::Shards(messages));
            }
            // Only a leader that has committed an entry of its term proposes these changes.
            Done::ShardChange(_) if consensus.established.is_none() => {}
            // The replica's own `Intend` counts down the announced absences. It is dropped if it
            // could overwrite an operator's change that is not applied yet.
            Done::ShardChange(ShardChange::Intend(_)) if !shards::may_count_down(consensus, fx) => {}
            Done::ShardChange(change) => {
                consensus.propose_internal(RaftRequest::Untracked, Change::Shards(Caller::Member, change))
            }
            Done::Awaited(index) => consensus.expedite(index, fx),
            Done::Decided { sequence, caller, decided } => {
                self.proposals.add_decision(sequence, caller, decided, fx);
                self.send_proposals(cx, None, fx);
            }
            // A denied transaction gets no decision, so the keys reserved for it are free again.
            Done::Denied(name) => self.reservations.release(consensus, name),
            Done::MovePhase { ends_leases } => self.leases.restart(cx, consensus, ends_leases, fx),
            Done::Damage { is_damaged, tick_in } => {
                self.detector.set_damaged(is_damaged);
                if let Some(time) = tick_in {
                    fx.arm(Timer::Repair, time..=time);
                }
            }
            // The only member may have given up lost keys that its log still has. A later member
            // that applied the whole log would get them back, and differ. Without the first entry,
            // it gets a snapshot instead.
            Done::DamageEndedAlone => self.with_raft(fx, |raft, fx| raft.drop_first_entry(fx)),
            Done::RepairMessage { to, message } => send_repair(to, message, fx),
        }
        self.run_raft(cx, fx);
    }

    /// Handles a timer.
    pub fn fire(&mut self, cx: &Context<'_>, timer: Timer, fx: &mut Fx<'_, '_>) {
        match timer {
            Timer::Raft(timer) => return self.step_raft(cx, Input::Fire(timer), fx),
            Timer::ShardTick => return self.tick(cx, fx),
            // The repair goes on with a message from this node to its own replica, which names the
            // committed members.
            Timer::Repair => {
                let raft = &self.consensus.raft;
                let members = Repair::Members(raft.log().configuration_at(raft.commit()).clone());
                fx.work(Job::RepairMessage { from: raft.id(), message: RepairMessage(members) });
            }
            Timer::RepairLog => self.repair_log(cx, fx),
            Timer::Request => self.expire_requests(cx, fx),
            Timer::Resend => self.resend(cx, fx),
            Timer::Lease => self.leases.fire(cx, &mut self.consensus, fx),
        }
        self.run_raft(cx, fx);
    }

    /// Handles a link that has come up or gone down.
    pub fn link(&mut self, cx: &Context<'_>, peer: NodeId, up: bool, fx: &mut Fx<'_, '_>) {
        self.step_raft(cx, Input::Link { peer, up }, fx);
        if up && self.consensus.leader == Some(peer) {
            // The copies that were sent may have gone down with the old link. They are sent again
            // at once, because the usual wait is long for large changes.
            self.proposals.pending.forget_sent();
            self.send_proposals(cx, None, fx);
        }
        if self.shards.status().is_some() {
            fx.work(Job::Link { peer, up });
        }
    }

    /// Shows the state to an inspector.
    pub fn inspect(&self, view: &mut View) {
        self.consensus.raft.inspect(view);
        view.show("applied", self.consensus.applied().0);
        view.show("proposals waiting", self.proposals.pending.len());
        view.show("reads waiting", self.consensus.reads.len());
        view.show("leases", self.leases.len());
    }

    fn command(&mut self, cx: &Context<'_>, id: RequestId, command: Command, fx: &mut Fx<'_, '_>) {
        let Group { consensus, leases, .. } = self;
        match command {
            Command::Batch(_) => unreachable!("the node has split batches"),
            Command::Propose(change) => self.propose(cx, id, change, fx),
            Command::Read { query, consistency: consistency @ Consistency::Serializable } => {
                fx.work(Job::Read { id, query, consistency })
            }
            Command::Read { .. } if consensus.reads.len() >= fx.config.reads_max => {
                fx.reply(id, Reply::Refused(Refusal::Overloaded))
            }
            Command::Read { query, consistency: Consistency::Linearizable } => {
                consensus.reads.add(PendingRead::Query { id, query }, cx.now);
                if fx.config.flaws.read_joins_round {
                    consensus.reads.join();
                }
            }
            Command::LeaseRenew(lease) => leases.request(cx, consensus, id, lease, LeaseAction::Renew, fx),
            Command::LeaseTime(lease) => leases.request(cx, consensus, id, lease, LeaseAction::ReadTime, fx),
            Command::Watch { stream, control } => fx.work(Job::Watch { stream, control }),
            Command::WatchTaken { stream, outputs } => fx.work(Job::WatchTaken { stream, outputs }),
            Command::WatchClosed { stream } => fx.work(Job::WatchClosed { stream }),
            Command::AwaitCompaction(revision) => fx.work(Job::AwaitCompaction { id, revision }),
            Command::Persist => fx.work(Job::Persist { id: Some(id) }),
            Command::Transfer(to) => {
                consensus.request(RaftRequest::Transfer(id), raft::Command::Transfer(to))
            }
        }
    }

    /// Takes a client's change, or refuses it at once.
    fn propose(&mut self, cx: &Context<'_>, id: RequestId, change: Change, fx: &mut Fx<'_, '_>) {
        // A change that has an older form needs only the format level of that form
        // (`Consensus::readable_form`).
        let level = match &change {
            Change::Move(change) if change.older_form().is_some() => Level::MOVE,
            Change::Membership(..) => Level::MEMBERS,
            Change::Cluster(..) => Level::ALARMS,
            _ => change.level(),
        };
        if let Some(member) = self.consensus.outdated_member(level, fx) {
            return fx.reply(id, Reply::Refused(Refusal::Outdated(member)));
        }

        self.proposals.note_id(id);
        let is_log_full = change.operation().is_some() && self.shards.is_log_full(&self.consensus.raft);
        if self.recovery.is_under_way() || self.proposals.is_full(fx.config) || is_log_full {
            return fx.reply(id, Reply::Refused(Refusal::Overloaded));
        }
        if let Some(operation) = change.operation()
            && let Err(error) = self.shards.check_replicas(operation)
        {
            return fx.reply(id, Reply::ShardError(error));
        }
        // In a divided keyspace, a change waits while the replicas of its shards are too far
        // behind.
        let waits =
            change.operation().is_some_and(|operation| self.shards.must_wait(operation, self.next_entry()));
        if waits && self.proposals.is_waiting_full(fx.config) {
            return fx.reply(id, Reply::Refused(Refusal::Overloaded));
        }

        self.proposals.add(cx, &self.consensus, id, change, fx);
        if waits {
            fx.note("change that waits for replicas", 1);
            self.proposals.pending.await_replicas(id.0);
        }
    }

    /// The index that the next change of this node would get, if no other node made any.
    fn next_entry(&self) -> Index {
        let pending = &self.proposals.pending;
        let under_way = pending.len() - pending.awaiting_replicas().count;
        Index(self.consensus.applied().0 + under_way as u64)
    }

    /// Sends the waiting changes whose replicas have caught up, and refuses those whose shards have
    /// lost too many replicas meanwhile.
    fn release_waiting(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let shards = &self.shards;
        let first_entry = self.next_entry();
        // Each released change takes one entry, which brings the next one closer to the limits of
        // its shards.
        let mut entry = first_entry;
        let mut refused = Vec::new();
        self.proposals.pending.release(|sequence, envelope| {
            let change = Envelope::decode(envelope.clone()).expect("this node has encoded it").change;
            let operation = change.operation().expect("only operations wait");
            if let Err(error) = shards.check_replicas(operation) {
                refused.push((sequence, error));
            }
            let is_free = !shards.must_wait(operation, entry);
            if is_free {
                entry.0 += 1;
            }
            is_free
        });
        for (sequence, error) in refused {
            self.proposals.pending.remove(sequence);
            fx.reply(RequestId(sequence), Reply::ShardError(error));
        }
        let has_released_any = entry > first_entry;
        if has_released_any {
            self.send_proposals(cx, None, fx);
        }
    }

    /// Sends the changes that are due. With `resend_after`, those that were sent at least that long
    /// ago are due again.
    fn send_proposals(&mut self, cx: &Context<'_>, resend_after: Option<Duration>, fx: &mut Fx<'_, '_>) {
        self.proposals.send(cx, &mut self.consensus, &mut self.members, resend_after, fx);
    }

    /// Sends the changes for which there is room again in the window of bytes that may be under
    /// way.
    fn advance_window(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if self.proposals.pending.has_some_beyond_window() {
            self.send_proposals(cx, None, fx);
        }
    }

    fn handle_applied(&mut self, cx: &Context<'_>, applied: Applied, fx: &mut Fx<'_, '_>) {
        self.consensus.set_applied(applied.index);
        for sequence in applied.sequences {
            // Committed entries were checked already, but a snapshot may have brought this change.
            self.check_own_change(self.consensus.boot, sequence);
            self.proposals.pending.remove(sequence);
        }
        self.advance_window(cx, fx);

        self.leases.apply(cx, applied.leases, applied.checkpoints);
        // A new leader begins to keep the time of the leases once it has applied them all.
        self.leases.promote(cx, &mut self.consensus, fx);
        self.members.configure(cx, &mut self.consensus, fx);
        self.release_reads(cx, fx);
        self.leases.answer_awaiting(cx, &mut self.consensus, fx);
    }

    /// Ends the member if a change with its id and these numbers is of another life.
    fn check_own_change(&mut self, boot: u64, sequence: u64) {
        self.recovery.check_own_change(self.consensus.boot, boot, self.proposals.has_made(sequence));
    }

    /// Answers the reads whose read index the replica has reached.
    fn release_reads(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let applied = self.consensus.applied();
        for read in self.consensus.reads.ready(applied) {
            match read {
                PendingRead::Query { id, query } => {
                    fx.work(Job::Read { id, query, consistency: Consistency::Linearizable })
                }
                PendingRead::Lease(request) => {
                    self.leases.answer(cx, &mut self.consensus, request, cx.now, fx)
                }
            }
        }
    }

    /// Does the periodic work of a divided keyspace. The replica has no timers, so it gets a tick
    /// too.
    fn tick(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let Group { consensus, shards, .. } = self;
        let Some(&ShardStatus { tick, .. }) = shards.status() else { return };
        fx.arm(Timer::ShardTick, tick..=tick);
        fx.work(Job::ShardTick {
            leader: consensus.leader,
            is_log_large: shards.is_log_large(&consensus.raft),
        });

        if !self.recovery.is_under_way() {
            shards.tick(consensus, fx);
        }
        self.members.review_votes(cx, consensus, fx);
        self.reservations.expire(cx, consensus, fx.config.request_time);
        // A full log is compacted without waiting for the next persist. The applied index is only
        // an upper bound here: `truncate` also stops at the status's truncation point, which is
        // durable in the store.
        if shards.is_log_full(&consensus.raft) {
            let applied = consensus.applied();
            shards.truncate(consensus, applied);
        }
        self.release_waiting(cx, fx);
        self.run_raft(cx, fx);
    }

    /// Repeats all requests that have no answer yet.
    fn resend(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        fx.timers.resend = false;
        self.consensus.wake();
        // This refuses the changes that have waited half their time for the window or for replicas.
        self.proposals.shed(cx, &self.consensus, fx);
        // A forwarded change needs time on links and disks that are only slow.
        let transit = self.consensus.leader.map_or(Duration::ZERO, |leader| cx.credit.transit(leader));
        let age = self.proposals.resend_after(fx.config) + self.detector.forwarding_time(cx.now, transit);
        self.send_proposals(cx, Some(age), fx);
        self.consensus.request_read_index(fx);
        self.leases.ask_leader_again(cx, &mut self.consensus, fx);
        self.members.configure(cx, &mut self.consensus, fx);
        self.members.repeat_inquiries(&mut self.consensus, fx);
        self.recovery.send_claim(&mut self.consensus, fx);
    }

    fn expire_requests(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        fx.timers.request = false;
        let limit = fx.config.request_time;
        let refused = Reply::Refused(Refusal::TimedOut { leader_known: self.consensus.leader.is_some() });

        for sequence in self.proposals.pending.expire(cx.now, limit) {
            fx.reply(RequestId(sequence), refused.clone());
        }
        self.advance_window(cx, fx);

        for read in self.consensus.reads.expire(cx.now, limit) {
            // Lease requests of this node's clients are answered below, others by their nodes.
            if let PendingRead::Query { id, .. } = read {
                fx.reply(id, refused.clone());
            }
        }
        for id in self.leases.expire(cx.now, limit) {
            fx.reply(id, refused.clone());
        }
        self.arm_request_timer(cx, fx);
    }

    fn arm_request_timer(&self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if !fx.timers.request {
            let oldest =
                [self.proposals.pending.oldest(), self.consensus.reads.oldest(), self.leases.oldest()];
            fx.arm_request_timer(cx, oldest.into_iter().flatten().min());
        }
    }

    /// Arms the timer that repeats requests, if any part has one to repeat.
    fn arm_resend_timer(&self, fx: &mut Fx<'_, '_>) {
        if !self.proposals.pending.is_empty()
            || self.leases.has_requests()
            || self.consensus.reads.gathering()
            || self.members.has_work(&self.consensus)
        {
            fx.arm_resend_timer();
        }
    }
}

/// Sends a message of the replica. If the peer cannot get or read a request, the replica gets a
/// negative answer at once, as if from that peer.
fn send_repair(to: NodeId, message: RepairMessage, fx: &mut Fx<'_, '_>) {
    let is_deliverable = fx.peers.is_connected(to) && fx.peers.reads(to, message.level());
    if !is_deliverable && let Some(bounced) = message.bounce() {
        fx.work(Job::RepairMessage { from: to, message: bounced });
    } else {
        fx.send(to, Message::Repair(message));
    }
}
