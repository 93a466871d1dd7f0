//! One group at one node: Raft, and the pending requests of this node's clients.
//!
//! The group translates clients' commands for Raft, tracks pending requests, and passes committed
//! entries to the replica:
//! - [`proposals`]: changes are sent to the leader until they are applied here or time out;
//! - [`flow_control`]: the bytes that may wait at each stage;
//! - [`members`]: the configuration of consensus follows the replicated list of members;
//! - [`votes`]: observers get the votes of silent members;
//! - [`reads`] and [`leases`]: reads and requests about leases wait for a read index;
//! - [`routing`], [`validation`], [`removals`] and [`truncation`]: the work for a divided keyspace;
//! - [`recovery`]: a member that has lost data serves nobody until it has caught up;
//! - [`detection`]: the failure detector sees the inputs of Raft, and sets its times;
//! - [`timers`]: one for time-outs, one for sending again, one for leases.
//!
//! The number of pending requests is limited ([`GroupConfig`]); further ones are refused at once.
//! Each is answered within its time limit. Messages may get lost: one that reaches the wrong node
//! is dropped, and its sender sends it again.

mod checks;
mod consensus;
mod detection;
mod flow_control;
mod leases;
mod members;
mod proposals;
mod reads;
mod recovery;
mod removals;
mod routing;
mod scope;
mod timers;
mod truncation;
mod validation;
mod votes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_machine::{Context, Input, Machine, Mono, NodeId, RequestId, View};
use synod_raft::{self as raft, Index, Raft, Role, Term};
use synod_storage::mvcc::LeaseId;

use crate::detector::Detector;
use crate::lessor::Lessor;
use crate::limits::CHANGE_BYTES_MAX;
use crate::pending_proposals::PendingProposals;
use crate::pending_reads::{LeaseRequest, PendingRead, PendingReads};
use crate::proposal::{Change, ChangeName};
use crate::routing::{ROUTER, Status, ToNode};
use crate::{Command, Consistency, Done, Flaws, GroupId, GroupTimer, Job, Level, Message, Refusal, Reply};

use self::flow_control::Backlog;
use self::members::Inquiry;
use self::recovery::Recovery;
use self::scope::RaftOutput;
use self::validation::Reservations;
use self::votes::Votes;

pub use self::scope::{Fx, LogUsage};

/// The configuration of a group at a node.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// The configuration of Raft.
    pub raft: raft::Config,
    /// How long a client's request may take before it times out.
    pub request_time: Duration,
    /// After this time an unanswered request is sent to the leader again.
    pub resend_after: Duration,
    /// The most pending changes of this node's clients.
    pub proposals_max: usize,
    /// The most pending reads of this node's clients.
    pub reads_max: usize,
    /// The most bytes of proposals in one message to the leader; one larger proposal is sent alone.
    pub forward_bytes_max: usize,
    /// The most leases that are revoked at a time, or checkpointed.
    pub lease_ends_max: usize,
    /// The remaining time of a lease is recorded when it was not renewed for this time.
    pub lease_checkpoint_every: Duration,
    /// The first checkpoint raises the group's format level, unless something else did. It waits
    /// until the node has run for this time, so that a member can go back to an older program.
    pub first_lease_checkpoint_after: Duration,
    /// Known bugs, switched on by tests.
    #[doc(hidden)]
    pub flaws: Flaws,
}

impl GroupConfig {
    /// The defaults, with a configuration of Raft. Its commands are limited to
    /// [`CHANGE_BYTES_MAX`].
    pub fn new(raft: raft::Config) -> Self {
        GroupConfig {
            raft: raft::Config { command_bytes_max: raft.command_bytes_max.min(CHANGE_BYTES_MAX), ..raft },
            request_time: Duration::from_secs(7),
            resend_after: Duration::from_millis(500),
            proposals_max: 5_000,
            reads_max: 50_000,
            forward_bytes_max: 1 << 20,
            lease_ends_max: 500,
            lease_checkpoint_every: Duration::from_secs(5 * 60),
            first_lease_checkpoint_after: Duration::from_secs(24 * 3600),
            flaws: Flaws::default(),
        }
    }
}

/// The durable state of a replica, from which its group starts.
#[derive(Clone, Debug, Default)]
pub struct GroupBoot {
    /// The last entry in the store, with the membership at that entry.
    pub applied: raft::SnapshotMeta,
    /// The leases of that state, with their times to live.
    pub leases: Vec<(LeaseId, Duration)>,
}

/// One group at one node.
pub struct Group {
    group: GroupId,
    me: NodeId,
    config: GroupConfig,
    raft: Raft,
    detector: Detector,
    /// The term and the last entry of the furthest append that came while the node was backlogged.
    dropped: (Term, Index),
    /// The number of this boot.
    boot: u64,
    started: Mono,
    recovery: Recovery,
    /// See [`Group::has_lost_data`].
    has_lost_data: bool,
    role: Role,
    term: Term,
    leader: Option<NodeId>,
    /// The first entry of this node's term, once it is committed; only while the node leads.
    established: Option<Index>,
    applied: Index,
    /// The last entry that was passed to the replica.
    committed: Index,
    /// The entries that were passed to the replica and are not applied.
    unapplied: Backlog<Index>,
    /// The format level that is needed to read the group's log.
    level: Level,
    /// The configuration that the replicated list of members requires, if there is a list.
    listed: Option<raft::Configuration>,
    /// Raft has received a request to change its configuration, and has not answered yet.
    is_configuring: bool,
    /// The list drops a voter, and too few of the others are in touch for that.
    awaits_majority: bool,
    inquiries: Vec<Inquiry>,
    votes: Votes,
    /// The sequence number of this boot's first proposal.
    first_sequence: Option<u64>,
    /// All requests so far have lower sequence numbers.
    next_sequence: u64,
    proposals: PendingProposals,
    /// The proposals of other nodes in the uncommitted part of this leader's log. Further copies of
    /// them are dropped, or a leader that falls behind would get more work the further it is
    /// behind. This only saves work: the session table lets only the first copy take effect in any
    /// case.
    forwarded: BTreeSet<ChangeName>,
    /// The replica's last status, once the keyspace is divided.
    divided: Option<Status>,
    reservations: Reservations,
    reads: PendingReads,
    lessor: Lessor,
    /// Unanswered lease requests of this node's clients.
    lease_requests: BTreeMap<RequestId, ClientLeaseRequest>,
    /// Requests to this leader that wait until the revocation of an expired lease is applied, or
    /// the renewal of one with a checkpoint; with the time since when they wait.
    awaiting_lease_entry: BTreeMap<LeaseRequest, Mono>,
    /// Commands to Raft that are not answered yet.
    raft_requests: BTreeMap<RequestId, RaftRequest>,
    next_raft_request: u64,
    request_timer: bool,
    resend_timer: bool,
    lease_timer: Option<Mono>,
    /// Inputs for Raft, in order.
    raft_inputs: VecDeque<Input<Raft>>,
    /// Events and replies of Raft that are not handled yet.
    raft_outputs: VecDeque<RaftOutput>,
}

/// A request of this node's client about a lease.
struct ClientLeaseRequest {
    lease: LeaseId,
    renew: bool,
    since: Mono,
}

/// Why Raft was given a command.
enum RaftRequest {
    /// The result does not matter.
    Untracked,
    Proposals(Vec<u64>),
    Forwarded(Vec<ChangeName>),
    ReadIndex,
    Transfer(RequestId),
    Revoke(LeaseId),
    /// The renewal of a lease with a checkpoint.
    Renew(LeaseId),
    Configure,
}

impl Group {
    /// A group in the state of its replica.
    pub fn new(group: GroupId, me: NodeId, config: GroupConfig, boot: GroupBoot) -> Self {
        let mut raft = Raft::new(me, config.raft.clone(), boot.applied.clone());
        let detector = Detector::new(me, &config.raft);
        raft.set_timing(detector.timing());
        let mut lessor = Lessor::default().with_checkpoints(config.lease_checkpoint_every);
        lessor.replace(boot.leases, Mono::ZERO);
        Group {
            group,
            me,
            config,
            raft,
            detector,
            dropped: (Term(0), Index(0)),
            boot: 0,
            started: Mono::ZERO,
            recovery: Recovery::None,
            has_lost_data: false,
            role: Role::Follower,
            term: Term::default(),
            leader: None,
            established: None,
            applied: boot.applied.index,
            committed: boot.applied.index,
            unapplied: Backlog::default(),
            level: Level::FIRST,
            listed: None,
            is_configuring: false,
            awaits_majority: false,
            inquiries: Vec::new(),
            votes: Votes::default(),
            first_sequence: None,
            next_sequence: 0,
            proposals: PendingProposals::default(),
            forwarded: BTreeSet::new(),
            divided: None,
            reservations: Reservations::default(),
            reads: PendingReads::default(),
            lessor,
            lease_requests: BTreeMap::new(),
            awaiting_lease_entry: BTreeMap::new(),
            raft_requests: BTreeMap::new(),
            next_raft_request: 1,
            request_timer: false,
            resend_timer: false,
            lease_timer: None,
            raft_inputs: VecDeque::new(),
            raft_outputs: VecDeque::new(),
        }
    }

    /// The group's Raft, to inspect it.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn set_observer_delay(&mut self, delay: Duration) {
        self.raft.set_learner_delay(delay);
    }

    pub(crate) fn leave_writes_uncut(&mut self) {
        self.raft.leave_writes_uncut();
    }

    /// The leader that this node knows of.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The last entry that the replica has applied.
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// The number of leases.
    pub fn lease_count(&self) -> usize {
        self.lessor.len()
    }

    /// Starts the group, with the writes that are in the log.
    pub fn start(&mut self, cx: &Context<'_>, boot: u64, saved: Vec<raft::Write>, fx: &mut Fx<'_, '_>) {
        let boot = if self.is_recovering() { 0 } else { boot };
        (self.boot, self.started) = (boot, cx.now);
        self.detector.start(fx.entropy());
        // This passes the boot number to the replica. It comes before any entry, because a snapshot
        // may be installed first and answer clients of this boot.
        fx.work(Job::Apply { group: self.group, boot, entries: Vec::new() });
        if self.level >= Level::SHARDS {
            self.raft.keep_log_behind_state();
        }
        self.step_raft(cx, Input::Start { saved }, fx);
        self.committed = self.raft.commit();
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
        self.request_read_index(fx);
        self.run_raft(cx, fx);
        self.arm_request_timer(cx, fx);
    }

    fn command(&mut self, cx: &Context<'_>, id: RequestId, command: Command, fx: &mut Fx<'_, '_>) {
        let group = self.group;
        match command {
            Command::Batch(_) => unreachable!("the node has split batches"),
            Command::Propose(operation) => self.propose(cx, id, Change::Store(operation), fx),
            Command::Publish(attributes) => self.propose(cx, id, Change::Publish(attributes), fx),
            Command::Read { query, consistency: Consistency::Serializable } => {
                fx.work(Job::Read { group: if self.is_divided() { ROUTER } else { group }, id, query });
            }
            Command::Read { query, consistency: Consistency::Linearizable } => {
                if self.reads.len() >= self.config.reads_max {
                    fx.reply(id, Reply::Refused(Refusal::Overloaded));
                } else {
                    self.reads.add(PendingRead::Query { id, query }, cx.now);
                    if self.config.flaws.read_joins_round {
                        self.reads.join();
                    }
                }
            }
            Command::LeaseRenew(lease) => self.request_lease(cx, id, lease, true, fx),
            Command::LeaseTime(lease) => self.request_lease(cx, id, lease, false, fx),
            Command::Watch { stream, control } => fx.work(Job::Watch { group, stream, control }),
            Command::WatchTaken { stream, outputs } => fx.work(Job::WatchTaken { group, stream, outputs }),
            Command::WatchClosed { stream } => fx.work(Job::WatchClosed { group, stream }),
            Command::AwaitCompaction(revision) => fx.work(Job::AwaitCompaction { group, id, revision }),
            Command::Persist => fx.work(Job::Persist { group, id: Some(id) }),
            Command::Member(change) => self.propose_if_read(cx, id, Change::Member(change), fx),
            Command::ProposeFor(caller, operation) => {
                self.propose_if_read(cx, id, Change::Guarded(caller, operation), fx)
            }
            Command::Auth(caller, change) => self.propose_if_read(cx, id, Change::Auth(caller, change), fx),
            Command::Membership(change) => self.propose_if_read(cx, id, Change::Membership(change), fx),
            Command::Transfer(to) => {
                self.request_raft(RaftRequest::Transfer(id), raft::Command::Transfer(to))
            }
        }
    }

    /// How many members get a heartbeat too late if its timer fires `delay` after its time. As in
    /// etcd, a heartbeat is too late when the next one should have left already.
    pub fn late_heartbeats(&self, delay: Duration) -> u64 {
        let peers = self.raft.progress().filter(|_| delay > self.config.raft.heartbeat);
        peers.map_or(0, |peers| peers.len() as u64)
    }

    /// Handles a message of this group.
    pub fn receive(&mut self, cx: &Context<'_>, from: NodeId, message: Message, fx: &mut Fx<'_, '_>) {
        let group = self.group;
        match message {
            // The leader takes it for lost, and sends it again later.
            Message::Raft { message: raft::Message::Append { term, previous, entries, .. }, .. }
                if self.is_backlogged(fx) =>
            {
                let last = entries.last().map_or(previous.index, |entry| entry.index);
                self.dropped = self.dropped.max((term, last));
                fx.note("append to a node that is backlogged", 1)
            }
            // It would lose the election without the entries that it has dropped.
            Message::Raft { message: raft::Message::TimeoutNow { term }, .. }
                if self.dropped > (term, self.raft.log().last().index) => {}
            Message::Raft { message, .. } => return self.step_raft(cx, Input::Receive { from, message }, fx),
            Message::Forward { group: ROUTER, .. } if self.is_recovering() => {}
            Message::Forward { group: ROUTER, envelopes } => self.receive_routed(from, envelopes, fx),
            // Otherwise the message is dropped. Its sender sends it again when it knows the leader.
            Message::Forward { envelopes, .. } if self.role == Role::Leader => {
                // Somebody waits at the sender. A message without proposals says only that.
                if self.raft.expedite(from) && envelopes.is_empty() {
                    self.request_raft(RaftRequest::Untracked, raft::Command::Wake);
                }
                self.propose_forwarded(cx, from, envelopes, fx);
            }
            Message::Forward { .. } => fx.note("forward to a node that does not lead", 1),
            Message::Lease { boot, id, lease, renew, .. } => {
                if self.reads.len() + self.awaiting_lease_entry.len() >= self.config.reads_max {
                    fx.note("lease question beyond the limit", 1);
                } else if self.lessor.leads() {
                    let request = LeaseRequest { lease, from, boot, id, renew };
                    self.reads.add(PendingRead::Lease(request), cx.now);
                    self.request_read_index(fx);
                } else {
                    fx.send(from, Message::LeaseRefused { group, boot, id });
                }
            }
            Message::LeaseAnswer { boot, id, lease, time, .. } => {
                if boot == self.boot
                    && self.lease_requests.get(&id).is_some_and(|request| request.lease == lease)
                {
                    self.lease_requests.remove(&id);
                    fx.reply(id, Reply::Lease(time));
                }
            }
            Message::LeaseRefused { boot, id, .. } => {
                if boot == self.boot && self.lease_requests.contains_key(&id) {
                    self.arm_resend_timer(fx);
                }
            }
            Message::Member(_) => unreachable!("the node handles messages about members"),
        }
        self.run_raft(cx, fx);
    }

    /// Whether changes of this level may be written: the log has some already, or every member
    /// reads them.
    pub(super) fn may_write(&self, level: Level, fx: &Fx<'_, '_>) -> bool {
        self.outdated_member(level, fx).is_none()
    }

    /// Records that the group's log has entries of this level.
    pub(crate) fn raise_level(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    /// Handles the result of a job.
    pub fn done(&mut self, cx: &Context<'_>, done: Done, fx: &mut Fx<'_, '_>) {
        match done {
            Done::Applied { applied, .. } => self.handle_applied(cx, applied, fx),
            Done::Persisted { point, .. } => self.truncate(point.index),
            Done::Restored { leases, level, .. } => {
                self.raise_level(level);
                self.lessor.replace(leases, cx.now);
                self.answer_awaiting_lease_entry(cx, fx);
                self.arm_lease_timer(cx, fx);
            }
            Done::Listed { configuration, .. } => {
                self.listed = Some(configuration);
                self.configure(cx, fx);
            }
            Done::Snapshot { group: ROUTER, .. } => {
                self.handle_routed(cx, ToNode::of(&done).expect("the replica has encoded it"), fx)
            }
            Done::Snapshot { mut done, .. } => {
                self.backdate(&mut done);
                self.raft_inputs.push_back(Input::Done(done));
            }
        }
        self.run_raft(cx, fx);
    }

    /// Handles a timer of the group.
    pub fn fire(&mut self, cx: &Context<'_>, timer: GroupTimer, fx: &mut Fx<'_, '_>) {
        match timer {
            GroupTimer::Request => self.expire_requests(cx, fx),
            GroupTimer::Resend => {
                self.resend_timer = false;
                self.wake_raft();
                self.shed_proposals(cx, fx);
                let age = self.resend_proposals_after() + self.forwarding_time(cx);
                self.send_proposals(cx, Some(age), fx);
                self.request_read_index(fx);
                self.ask_leader_again(cx, fx);
                self.configure(cx, fx);
                self.repeat_inquiries(fx);
            }
            GroupTimer::Lease => {
                self.lease_timer = None;
                self.revoke_expired(cx, fx);
                self.checkpoint_leases(cx, fx);
                self.arm_lease_timer(cx, fx);
            }
        }
        self.run_raft(cx, fx);
    }

    /// Shows the state to an inspector.
    pub fn inspect(&self, view: &mut View) {
        self.raft.inspect(view);
        view.show("applied", self.applied.0);
        view.show("proposals waiting", self.proposals.len());
        view.show("reads waiting", self.reads.len());
        view.show("leases", self.lessor.len());
    }
}
