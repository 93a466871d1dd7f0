//! [`Room`]: the quotas of a world, the checks of the decisions about them, and the operator who
//! makes room after the faults.
//!
//! A quota holds a few dozen versions, and clients delete and compact all the time. So stores fill
//! up and get room again several times in a run. The fault `fill` comes with a warning here: the
//! disk is nearly full for a while before it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::maintenance::{DiskSpace, Usage, Verdict};
use synod_database::node::Command;
use synod_database::replica::Replica;
use synod_database::shard_map::SpanSet;
use synod_database::{Alarm, AlarmKind, MemberChange};
use synod_machine::NodeId;
use synod_sim::{FaultKind, Plan, Stream, Violation};
use synod_storage::kv::{MemoryKv, Span};
use synod_storage::mvcc::{DeleteRequest, KeyRange, Operation, RequestOp, Revision};

use super::history::History;
use crate::mechanism::database::illness::Illness;
use crate::mechanism::database::oracle::{IN_MEMORY, Oracle};
use crate::mechanism::database::properties::{NO_GROWTH, NO_SPACE, ROOM_RETURNS};
use crate::mechanism::database::run_config::{LONG, RunConfig};
use crate::mechanism::database::scenario::{self, Scenario};
use crate::mechanism::database::shards::Layout;
use crate::mechanism::database::sizes::Sizes;
use crate::mechanism::database::strain::Strain;

/// One in this many of the worlds that can have quotas has them.
const WORLDS_BETWEEN: u64 = 3;
/// What etcd charges for a put beside its key and value.
const PUT_BYTES: u64 = 256;
/// What etcd charges for a lease, which is more than it stores.
const LEASE_BYTES: u64 = 64;
/// The pause between two requests of the operator.
const ERRANDS_EVERY: Duration = Duration::from_millis(1_000);
/// The operator leaves a store alone below this share of the smallest quota. A request needs at
/// most half of a quota, so such a store is well below any that was full.
const ROOMY_PERCENT: u64 = 40;
/// How long a member that knows of the room may keep its alarm.
const LOWERED_WITHIN: Duration = Duration::from_secs(20);
/// How long a disk is nearly full before it is filled.
const NEARLY_FULL_FOR: Duration = Duration::from_millis(500);
const DISK_BYTES: u64 = 1 << 30;

/// The quotas of a world.
pub struct Room {
    quota_bytes: u64,
    /// In some worlds only this member has that quota, and the others have twice as much.
    smallest: Option<NodeId>,
    /// The times at which other programs leave little of a member's disk.
    shortages: Vec<(NodeId, Range<Duration>)>,
    history: History,
    next_errand_at: Duration,
    /// Since when each member has had room and the alarm.
    roomy_since: BTreeMap<NodeId, Duration>,
    /// The members that crashed while they raised their alarm. The simulator may give that command
    /// to the next process, which then takes the alarm for an operator's.
    pub interrupted: BTreeSet<NodeId>,
    draw: Stream,
}

/// The state of a replica on which its member decides.
#[derive(Default)]
pub struct Sample {
    node: NodeId,
    pub usage: Usage,
    /// Whether a request has found no room since the last step of the maintenance.
    pub has_refused: bool,
    applied: u64,
    /// The members with the alarm `NoSpace`.
    full: Vec<NodeId>,
    is_divided: bool,
    /// Whether the world has a backup.
    has_backup: bool,
    /// The keys of which the store has exactly the history since `swept`. `None` while it removes
    /// or copies some, or counts them anew.
    exact: Option<SpanSet>,
    swept: Revision,
    /// Whether the store has lost blocks, which take no room until they are repaired.
    has_gaps: bool,
    /// Whether it has gaps, and some of its damage is in the history.
    has_lost_history: bool,
    /// Whether an entry waits for a repair, with all after it.
    is_stalled: bool,
}

/// Whether the world of a plan has quotas. Users raise alarms by hand, which would stop most runs.
pub fn has_quotas(plan: &Plan) -> bool {
    let is_possible = !plan.heal.is_zero()
        && plan.safety < LONG
        && !scenario::has_users(plan)
        && Sizes::of(plan).is_none()
        && Illness::of(plan).is_none()
        && Strain::of(plan).is_none()
        && !Scenario::of(plan).ends_cluster();
    is_possible && Stream::named(plan.workload, "has quotas").below(WORLDS_BETWEEN) == 0
}

impl Sample {
    pub fn of(replica: &Replica<MemoryKv>, has_backup: bool) -> Sample {
        let mut sample = Sample { node: replica.node(), has_backup, ..Sample::default() };
        sample.follow(replica);
        sample
    }

    pub fn is_disk_full(&self) -> bool {
        self.usage.disk == DiskSpace::new(0, DISK_BYTES)
    }

    pub fn follow(&mut self, replica: &Replica<MemoryKv>) {
        let disk = self.usage.disk;
        (self.usage, self.applied) = (replica.usage(), replica.point().index.0);
        self.usage.disk = disk;
        let alarms = replica.cluster().alarms.iter().filter(|alarm| alarm.kind == AlarmKind::NoSpace);
        self.full = alarms.map(|alarm| alarm.member).collect();
        (self.is_divided, self.swept) = (replica.is_divided(), replica.compacted());
        if self.may_hold_sweep() {
            // No copy has an empty span.
            let nothing = Span { end: Some(Bytes::new()), ..Span::ALL };
            self.swept = replica.view().oldest_revision(&nothing).expect(IN_MEMORY);
        }
        let (held, mut shards) = (replica.held_keys(), replica.shard_map().iter());
        let is_copying = shards.any(|(span, shard)| shard.names(self.node) && !held.covers(&span));
        let is_busy = replica.is_compacting() || replica.is_clearing() || self.usage.is_counting;
        self.exact = (!is_busy && !is_copying).then(|| held.clone());
        self.has_gaps = replica.is_damaged() && replica.damage().damage.has_gaps;
        self.has_lost_history = self.has_gaps && replica.damage().damage.history > 0;
        self.is_stalled = replica.is_damaged() && replica.damage().stalled_at.is_some();
    }

    /// A backup holds the sweep back, and so do the watches and copies of other members.
    fn may_hold_sweep(&self) -> bool {
        self.is_divided || self.has_backup
    }
}

impl Room {
    /// The quotas of a plan, if it has any.
    pub fn draw(plan: &Plan, run: &mut RunConfig) -> Option<Room> {
        if !has_quotas(plan) || run.has_users {
            return None;
        }
        let (mut draw, load) = (Stream::named(plan.workload, "quotas"), &mut run.load);
        (load.mix.delete, load.mix.compact) = (load.mix.delete.max(3), load.mix.compact.max(2));
        // A transaction has up to four puts, and a probe of shards one for each key.
        let probe_bytes = Layout::of(plan).map_or(0, |_| load.keys * (PUT_BYTES + 20));
        let request_bytes = probe_bytes.max(4 * (PUT_BYTES + 20 + load.value_bytes_max));
        let shortages = plan.faults.faults.iter().filter_map(|fault| {
            let FaultKind::Fill(node) = fault.what else { return None };
            let end = fault.lasts.map_or(plan.safety, |lasts| plan.safety.min(fault.at + lasts));
            Some((node, fault.at.saturating_sub(NEARLY_FULL_FOR)..end))
        });
        Some(Room {
            shortages: shortages.collect(),
            quota_bytes: 2 * request_bytes + draw.between(0, 40 * (load.value_bytes_max + 40)),
            smallest: (draw.below(2) == 0).then(|| NodeId(draw.between(1, plan.nodes))),
            history: History::default(),
            next_errand_at: Duration::ZERO,
            roomy_since: BTreeMap::new(),
            interrupted: BTreeSet::new(),
            draw,
        })
    }

    /// The quota of a member.
    pub fn quota_bytes(&self, node: NodeId) -> u64 {
        self.quota_bytes * if self.smallest.is_none_or(|smallest| smallest == node) { 1 } else { 2 }
    }

    /// The disk of a member.
    pub fn disk(&self, node: NodeId, now: Duration) -> DiskSpace {
        let is_short = self.shortages.iter().any(|(at, time)| *at == node && time.contains(&now));
        DiskSpace::new(if is_short { 0 } else { DISK_BYTES }, DISK_BYTES)
    }

    /// Checks a member's verdict about an operation.
    pub fn check_verdict(
        &mut self,
        sample: &Sample,
        operation: &Operation,
        verdict: Verdict,
        oracle: &Oracle,
    ) -> Result<(), Violation> {
        let cost = match operation {
            Operation::Put(put) => PUT_BYTES + (put.key.len() + put.value.len()) as u64,
            Operation::Txn(txn) => cost_of(&txn.success).max(cost_of(&txn.failure)),
            Operation::LeaseGrant { .. } => LEASE_BYTES,
            _ => 0,
        };
        match verdict {
            Verdict::Accept if cost == 0 || sample.is_divided => Ok(()),
            Verdict::Accept => self.check_growth(sample, cost, oracle),
            Verdict::Full if cost > 0 => self.check_full(sample, cost, oracle),
            Verdict::NoSpace if cost > 0 => Ok(()),
            _ => {
                let sentence = format!("{} refuses {operation:?} with {verdict:?}", sample.node);
                Err(Violation::new(NO_SPACE, [sample.node], sentence))
            }
        }
    }

    /// Checks that the member's disk is full, or that etcd too would lack room for `cost` bytes
    /// with its keys.
    pub fn check_full(&mut self, sample: &Sample, cost: u64, oracle: &Oracle) -> Result<(), Violation> {
        let Some(truth) = oracle.view(sample.applied) else { return Ok(()) };
        self.history.follow(oracle);
        // A hold may stop the sweep one revision early.
        let swept = sample.swept - Revision::from(sample.may_hold_sweep());
        // A compacted version whose successor is lost stays until the repair removes it.
        let swept = if sample.has_lost_history { 0 } else { swept };
        let size = match &sample.exact {
            Some(held) => self.history.size(truth.revision(), swept, |key| held.contains(key)),
            None => self.history.size(truth.revision(), 0, |_| true),
        };
        let bytes = size.etcd_bytes + truth.leases().expect(IN_MEMORY).len() as u64 * LEASE_BYTES;
        let (node, quota) = (sample.node, self.quota_bytes(sample.node));
        if bytes + cost >= quota || sample.is_disk_full() {
            return Ok(());
        }
        let sentence = format!(
            "{node} has no room for {cost} bytes after entry {}, where keys, history and leases take {bytes} of its {quota} bytes",
            sample.applied
        );
        Err(Violation::new(NO_SPACE, [node], sentence))
    }

    /// Checks that a member of a whole keyspace may take `cost` bytes, by all that it has applied.
    /// So stores exceed their quotas only by the changes that were on their way, and by repairs.
    fn check_growth(&mut self, sample: &Sample, cost: u64, oracle: &Oracle) -> Result<(), Violation> {
        self.history.follow(oracle);
        let Sample { node, usage, .. } = *sample;
        let bytes = self.history.size(usage.revision, usage.compacted, |_| true).payload_bytes;
        let bytes = if sample.has_gaps { usage.bytes.min(bytes) } else { bytes };
        // Until the sweep has removed compacted history, new data may take its place in the quota.
        // Even then the quota counts at least half of what the store has.
        let quota = self.quota_bytes(node);
        let bytes_max = if sample.swept >= usage.compacted { quota } else { quota.saturating_mul(2) };
        let reason = match sample.full.first() {
            Some(full) => format!("{full} has the alarm NOSPACE"),
            None if sample.is_disk_full() => "its disk is full".to_owned(),
            None if sample.exact.is_some() && bytes + cost > bytes_max => {
                format!("keys and values take {bytes} of its {quota} bytes")
            }
            None => return Ok(()),
        };
        let sentence = format!("{node} takes {cost} bytes after entry {}, where {reason}", sample.applied);
        Err(Violation::new(NO_GROWTH, [node], sentence))
    }

    /// Checks that a member which has room and applies a leader's entries does not keep its alarm.
    pub fn check_return(
        &mut self,
        sample: &Sample,
        has_leader: bool,
        now: Duration,
        oracle: &Oracle,
    ) -> Result<(), Violation> {
        self.history.follow(oracle);
        let Sample { node, usage, swept, .. } = *sample;
        let bytes = self.history.size(usage.revision, swept, |_| true).etcd_bytes;
        let can_apply = has_leader && !sample.is_stalled;
        if !(can_apply && sample.exact.is_some() && sample.full.contains(&node) && self.is_roomy(bytes)) {
            self.roomy_since.remove(&node);
        } else if now >= *self.roomy_since.entry(node).or_insert(now) + LOWERED_WITHIN {
            let sentence = format!(
                "{node} has had only {bytes} of {} bytes for {LOWERED_WITHIN:?}, and keeps its alarm NOSPACE. \
                 It counts {}",
                self.quota_bytes(node),
                usage.bytes
            );
            return Err(Violation::new(ROOM_RETURNS, [node], sentence));
        }
        Ok(())
    }

    /// The operator's next request after the faults, with the member that gets it. The operator
    /// deletes and compacts, and disarms only the alarms of members that are gone or interrupted.
    pub fn errand(
        &mut self,
        survivors: &[NodeId],
        now: Duration,
        oracle: &Oracle,
    ) -> Option<(NodeId, Command)> {
        if now < self.next_errand_at || survivors.is_empty() {
            return None;
        }
        self.history.follow(oracle);
        let (revision, compacted) = (oracle.revision(), oracle.compacted());
        let bytes = |compacted| self.history.size(revision, compacted, |_| true).etcd_bytes;
        let is_roomy = self.is_roomy(bytes(compacted));
        let is_orphan = |Alarm { member, .. }: &Alarm| {
            !survivors.contains(member) || (is_roomy && self.interrupted.contains(member))
        };
        let orphan = oracle.administration.alarms_after(oracle.applied()).into_iter().find(is_orphan);
        let command = if let Some(alarm) = orphan {
            Command::Propose(Change::Cluster(None, MemberChange::Lower(alarm)))
        } else if is_roomy {
            return None;
        } else if !self.is_roomy(2 * bytes(revision + 1)) {
            Command::Propose(Change::Store(Operation::Delete(DeleteRequest {
                range: KeyRange::all(),
                prev_kv: false,
            })))
        } else {
            Command::Propose(Change::Store(Operation::Compact { revision }))
        };
        self.next_errand_at = now + ERRANDS_EVERY;
        Some((*self.draw.pick(survivors), command))
    }

    fn is_roomy(&self, bytes: u64) -> bool {
        bytes < self.quota_bytes * ROOMY_PERCENT / 100
    }
}

fn cost_of(branch: &[RequestOp]) -> u64 {
    let cost = |op: &RequestOp| match op {
        RequestOp::Put(put) => PUT_BYTES + (put.key.len() + put.value.len()) as u64,
        RequestOp::Txn(txn) => cost_of(&txn.success).max(cost_of(&txn.failure)),
        RequestOp::Range(_) | RequestOp::Delete(_) => 0,
    };
    branch.iter().map(cost).sum()
}
