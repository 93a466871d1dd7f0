//! Raft with its queues, and the positions in the log that the other parts of the group go by.
//!
//! The other parts queue their commands for Raft with [`Consensus::request`], each with the reason
//! by which `raft_loop.rs` later handles its reply. This file also decides whether a change may be
//! written yet, by the [format levels](crate::level) that the members read. An *envelope* is a
//! change with its origin and its numbers there, in the form that the log has.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_machine::{Context, Effects, Input, NodeId, RequestId};
use synod_raft::{self as raft, Index, Progress, RaftNode, Role, Term, Timing};
use synod_storage::mvcc::LeaseId;

use super::pending_reads::PendingReads;
use crate::Level;
use crate::change::{Change, ChangeName, Envelope, command_of};
use crate::node::effects::{Fx, RaftOutput, RaftScope};
use crate::node::flow_control::Backlog;
use crate::node::{GroupConfig, Message, NodeConfig};
use crate::session::INTERNAL;

/// Consensus, as this node sees it.
pub(in crate::node) struct Consensus {
    pub me: NodeId,
    /// The number of this boot; 0 until a member that recovers has chosen a new one.
    pub boot: u64,
    pub raft: RaftNode,
    pub role: Role,
    pub term: Term,
    /// The leader that clients are told of. It may stay for a moment while Raft suspects it. A
    /// member that recovers names no other member.
    pub leader: Option<NodeId>,
    /// The first entry of this node's term, once it is committed; only while the node leads.
    pub established: Option<Index>,
    /// The requests that wait for a read index.
    pub(super) reads: PendingReads,
    /// Inputs for Raft, in order.
    pub inputs: VecDeque<Input<RaftNode>>,
    /// Events and replies of Raft that are not handled yet.
    outputs: VecDeque<RaftOutput>,
    /// Commands to Raft that are not answered yet.
    requests: BTreeMap<RequestId, RaftRequest>,
    next_request: RequestId,
    /// The last entry that was passed to the replica.
    committed: Index,
    /// The last entry that the replica has applied. It never decreases.
    applied: Index,
    /// The entries that were passed to the replica and are not applied.
    unapplied: Backlog<Index>,
    /// The term and the last entry of the furthest append that was dropped because of a backlog.
    /// Such pairs are compared by their terms first.
    furthest_dropped: (Term, Index),
    /// The format level that is needed to read the log.
    level: Level,
}

/// Why Raft was given a command.
pub(in crate::node) enum RaftRequest {
    /// The result does not matter.
    Untracked,
    /// Changes of this node's clients, by their sequence numbers.
    Proposals(Vec<u64>),
    /// Changes that peers have forwarded, or that have waited for a reservation.
    Forwarded(Vec<ChangeName>),
    ReadIndex,
    /// A transfer of the leadership, for this request of a client.
    Transfer(RequestId),
    /// The revocation of an expired lease.
    Revoke(LeaseId),
    /// The renewal of a lease with a checkpoint.
    Renew(LeaseId),
    /// A change of Raft's configuration to that of the list of members.
    Configure,
}

impl Consensus {
    pub fn new(config: &NodeConfig, applied: raft::SnapshotMeta, level: Level, timing: Timing) -> Self {
        let index = applied.index;
        let mut options = raft::Options::from(config.group.raft.clone());
        options.has_lost_data = config.recovers;
        options.recovery_flaw = config.recovery_flaw;
        options.learner_delay = config.observer_delay;
        options.timing = Some(timing);
        options.leaves_writes_uncut = config.leaves_writes_uncut;
        Consensus {
            me: config.me,
            boot: 0,
            raft: RaftNode::new(config.me, options, applied),
            role: Role::Follower,
            term: Term::default(),
            leader: None,
            established: None,
            reads: PendingReads::default(),
            inputs: VecDeque::new(),
            outputs: VecDeque::new(),
            requests: BTreeMap::new(),
            next_request: RequestId(1),
            committed: index,
            applied: index,
            unapplied: Backlog::default(),
            furthest_dropped: (Term(0), Index(0)),
            level,
        }
    }

    /// Makes one step of Raft, and queues its events and replies.
    pub fn step(
        &mut self,
        fx: &mut Fx<'_, '_>,
        step: impl FnOnce(&mut RaftNode, &mut Effects<'_, RaftNode>),
    ) {
        let mut scope = RaftScope { outputs: &mut self.outputs, log: &mut *fx.log, write_bytes: 0 };
        fx.effects.scope(&mut scope, |fx| step(&mut self.raft, fx));
    }

    pub fn next_output(&mut self) -> Option<RaftOutput> {
        self.outputs.pop_front()
    }

    /// Queues Raft's present role as if it had just changed.
    pub fn repeat_role(&mut self) {
        let raft = &self.raft;
        let event = raft::Event::Role { role: raft.role(), term: raft.term(), leader: raft.leader() };
        self.outputs.push_back(RaftOutput::Event(event));
    }

    /// Queues a command for Raft.
    pub fn request(&mut self, request: RaftRequest, command: raft::Command) {
        let id = self.next_request;
        self.next_request.0 += 1;
        self.requests.insert(id, request);
        self.inputs.push_back(Input::Command { id, command });
    }

    /// Ends a command for Raft, and returns why it was given.
    pub fn take_request(&mut self, id: RequestId) -> RaftRequest {
        self.requests.remove(&id).unwrap_or_else(|| panic!("expected an open request to Raft, found {id:?}"))
    }

    /// Proposes a change of this leader's own, which no later leader may make in its name.
    pub fn propose_internal(&mut self, request: RaftRequest, change: Change) {
        self.request(request, raft::Command::ProposeInTerm(self.term, internal(change)));
    }

    /// Requests a read index for the waiting reads, unless a round is in progress.
    pub fn request_read_index(&mut self, fx: &mut Fx<'_, '_>) {
        if self.leader.is_none() {
            if self.reads.gathering() {
                fx.arm_resend_timer();
            }
        } else if self.reads.begin(self.next_request) {
            self.request(RaftRequest::ReadIndex, raft::Command::ReadIndex);
        }
    }

    /// Wakes a quiescent Raft, because something waits for the leader. Otherwise it would not
    /// notice that the leader is gone.
    pub fn wake(&mut self) {
        if self.raft.is_quiescent() {
            self.request(RaftRequest::Untracked, raft::Command::Wake);
        }
    }

    /// Asks the leader for an entry that it may be holding back from this observer.
    pub fn expedite(&self, index: Index, fx: &mut Fx<'_, '_>) {
        let is_observer = self.raft.configuration().learners.contains(&self.me);
        if is_observer
            && self.raft.last_index() < index
            && let Some(leader) = self.leader
        {
            fx.send(leader, Message::Expedite);
        }
    }

    /// The last entry that the replica has applied.
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// Records that entries are committed, and go to the replica.
    pub fn commit(&mut self, entries: &[raft::Entry]) {
        for entry in entries {
            let expected = self.committed.next();
            let found = entry.index;
            assert!(found == expected, "expected {expected} to be committed next, found {found}");
            self.committed = expected;
        }
        self.unapplied.add(self.committed, entries.iter().map(raft::Entry::bytes).sum());
        // In a divided keyspace, a snapshot may have brought the replica further.
        self.unapplied.finish(self.applied);
    }

    /// Records that the next committed entry follows this one, after a start or a snapshot.
    pub fn skip_to(&mut self, committed: Index) {
        self.committed = committed;
    }

    /// Records how far the replica has applied the log.
    pub fn set_applied(&mut self, index: Index) {
        let least = self.applied;
        assert!(index >= least, "expected a replica that has applied at least {least}, found one at {index}");
        self.applied = index;
        self.unapplied.finish(index);
    }

    /// Whether this node leads, and has applied all that was committed before its term.
    pub fn leads_with_state(&self) -> bool {
        self.established.is_some_and(|index| self.applied >= index)
    }

    /// The changes in the log that are not applied yet.
    pub fn unapplied_changes(&self) -> impl Iterator<Item = Change> {
        self.unapplied_changes_after(Index(0)).map(|(_, change)| change)
    }

    /// Whether an unapplied change begins a phase of a move, or concerns a fence. Entries of other
    /// format levels are not decoded.
    pub fn has_unapplied_phase(&self) -> bool {
        let last = self.raft.last_index();
        let commands = self.raft.log().range(self.applied.min(last), last).filter_map(command_of);
        commands
            .filter(|bytes| {
                matches!(Envelope::peek_level(bytes), Level::MOVE | Level::FENCES | Level::WITNESSES)
            })
            .filter_map(|bytes| Envelope::decode(bytes.clone()))
            .any(|envelope| matches!(envelope.change, Change::Move(change) if change.enters_phase()))
    }

    /// The unapplied changes that follow an entry, with their indexes.
    pub fn unapplied_changes_after(&self, index: Index) -> impl Iterator<Item = (Index, Change)> {
        let last = self.raft.last_index();
        let entries = self.raft.log().range(self.applied.max(index.min(last)), last);
        entries.filter_map(|entry| Some((entry.index, Envelope::of(entry)?.change)))
    }

    /// Whether the disk or the replica is so far behind that this node takes no more entries.
    pub fn is_backlogged(&self, fx: &Fx<'_, '_>) -> bool {
        self.unapplied.bytes().max(fx.log.unsynced_bytes.bytes()) >= fx.config.backlog_bytes_max()
    }

    /// Whether a message is kept from Raft because of a backlog.
    pub fn drops(&mut self, message: &raft::Message, fx: &mut Fx<'_, '_>) -> bool {
        match message {
            // The leader takes the append for lost, and sends it again later.
            raft::Message::Append { term, previous, entries, .. } if self.is_backlogged(fx) => {
                let last = entries.last().map_or(previous.index, |entry| entry.index);
                self.furthest_dropped = self.furthest_dropped.max((*term, last));
                fx.note("append to a node that is backlogged", 1);
                true
            }
            // The leader asks this node to take over. It would lose the election without the
            // entries that it has dropped.
            raft::Message::TimeoutNow { term } => {
                self.furthest_dropped > (*term, self.raft.log().last().index)
            }
            _ => false,
        }
    }

    /// The format level that is needed to read the log.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Records that the log has entries of this level.
    pub fn raise_level(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    /// Whether changes of this level may be written: the log has some already, or every member
    /// reads them.
    pub fn may_write(&self, level: Level, fx: &Fx<'_, '_>) -> bool {
        self.outdated_member(level, fx).is_none()
    }

    /// A member that keeps changes of this level from being written, because it does not read them
    /// as far as this node knows.
    pub fn outdated_member(&self, level: Level, fx: &Fx<'_, '_>) -> Option<NodeId> {
        if level <= self.level {
            return None;
        }
        let mut others = self.raft.configuration().members().filter(|member| *member != self.me);
        others.find(|member| must_read(*member, level, fx) && !fx.peers.reads(*member, level))
    }

    /// An encoded envelope in a form that all members read; `None` if there is no such form. While
    /// a member of an older version is left, changes of members and alarms go without their
    /// callers, and those of a move take their older forms.
    pub fn readable_form(&self, bytes: Bytes, fx: &Fx<'_, '_>) -> Option<Bytes> {
        let level = Envelope::peek_level(&bytes);
        if self.must_omit_caller(level, fx) {
            let envelope = Envelope::decode(bytes)?;
            let change = envelope.change.without_caller();
            return self.encode_if_writable(Envelope { change, ..envelope }, fx);
        }
        if self.may_write(level, fx) {
            return Some(bytes);
        }

        let envelope = Envelope::decode(bytes)?;
        let Change::Move(change) = &envelope.change else { return None };
        let change = Change::Move(change.older_form()?.into());
        self.encode_if_writable(Envelope { change, ..envelope }, fx)
    }

    /// Whether a change of this level would raise the log to `Level::CALLERS`, although some member
    /// has reported that it reads only lower levels.
    fn must_omit_caller(&self, level: Level, fx: &Fx<'_, '_>) -> bool {
        let is_older = |member| fx.peers.reads_less(member, level);
        level == Level::CALLERS && level > self.level && self.raft.configuration().members().any(is_older)
    }

    fn encode_if_writable(&self, envelope: Envelope, fx: &Fx<'_, '_>) -> Option<Bytes> {
        self.may_write(envelope.change.level(), fx).then(|| envelope.encode())
    }
}

/// Whether changes of this level have to wait until a member is known to read them.
///
/// A connected member always counts. One that is disconnected may be lost, and would never answer.
/// It must still be removable, by a user who logs in for that, and its shards must be given up or
/// replaced. So some levels do not wait for it, and some only if it was last known to be older.
fn must_read(member: NodeId, level: Level, fx: &Fx<'_, '_>) -> bool {
    if fx.peers.is_connected(member) {
        return true;
    }
    match level {
        Level::MEMBERS | Level::CALLERS | Level::LEARNERS | Level::PLANNER => false,
        Level::TICKETS | Level::TIMES | Level::FENCES | Level::INTENTS | Level::WITNESSES => {
            fx.peers.reads_less(member, level)
        }
        _ => true,
    }
}

/// The envelope of a change that the cluster makes on its own. It has no session, so its boot
/// number, its sequence number and its floor are 0.
pub(super) fn internal(change: Change) -> Bytes {
    Envelope::new((INTERNAL, 0, 0), 0, change).encode()
}

/// Whether a member has answered this leader, and lately.
pub(super) fn is_in_touch(cx: &Context<'_>, config: &GroupConfig, peer: &Progress) -> bool {
    let has_answered = peer.round > 0 || peer.matched.0 > 0;
    has_answered && cx.now.since(peer.heard) < config.raft.election_least && !peer.down
}
