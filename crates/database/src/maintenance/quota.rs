//! The decisions about room: which changes a member takes, and when its store counts as full.

use synod_machine::NodeId;
use synod_storage::mvcc::{Operation, PutRequest, RequestOp, Step, TxnRequest};

use super::{Facts, MaintenanceFlaw, Usage};
use crate::{Alarm, AlarmKind};

/// The bytes that the quota charges for a put beside its key and value, as in etcd.
const PUT_COST_BYTES: u64 = 256;
/// The same for a lease.
const LEASE_COST_BYTES: u64 = 64;
/// A store that was full has room again below this share of the quota. At the quota itself the
/// alarm would come and go.
const ROOM_PERCENT: u64 = 90;
/// Copies stop at this share of the quota. At the quota itself, the alarm would stop the changes of
/// the shards that the member holds already.
const COPIES_STOP_AT_PERCENT: u64 = 95;
/// The key with which the API servers of Kubernetes agree on which of them compacts.
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// Its value is a revision in decimal digits.
const COMPACTION_VALUE_BYTES_MAX: usize = 20;
/// Writes of that key may fill the store up to this share of the quota. A store can reach twice
/// its quota while it takes new data in the place of history that turns out to be small.
const COMPACTION_KEY_PERCENT_MAX: u64 = 250;

/// Whether a client's change goes to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// It does.
    Accept,
    /// This member is corrupt, or the members differ and no majority decides which are right.
    Corrupt,
    /// It would fill a member that has the alarm `NoSpace`.
    NoSpace,
    /// This member has no room for it. Tell [`Maintenance::refused`](super::Maintenance::refused).
    Full,
}

/// The quota of a replica.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quota {
    /// 0 for none.
    pub limit_bytes: u64,
    pub flaw: Option<MaintenanceFlaw>,
}

/// Whether a store of `used_bytes` stays below `quota_bytes`, which is 0 for none, if it takes an
/// operation. While no alarm is raised, such an operation needs no [`Facts::judge`].
pub fn fits(operation: &Operation, used_bytes: u64, quota_bytes: u64) -> bool {
    quota_bytes == 0 || used_bytes + cost_bytes(operation) < quota_bytes
}

impl Facts {
    /// Decides about a client's change, at a store of `used_bytes`.
    pub fn judge(&self, operation: &Operation, used_bytes: u64) -> Verdict {
        if self.refuses_reads() || self.has_alarm(NodeId(0), AlarmKind::Corrupt) {
            return Verdict::Corrupt;
        }
        if cost_bytes(operation) == 0 || self.quota.exempts(operation, used_bytes) {
            return Verdict::Accept;
        }
        let is_heeded = |member| member == self.me || !self.has(MaintenanceFlaw::AlarmBindsOnlyItsMember);
        // An alarm that names no member counts for all keys.
        let fills =
            |member| self.may_grow(member, operation) || self.configuration.members().all(|id| id != member);
        let forbids = |it: &Alarm| it.kind == AlarmKind::NoSpace && is_heeded(it.member) && fills(it.member);
        if self.cluster.alarms.iter().any(forbids) {
            Verdict::NoSpace
        } else if !fits(operation, used_bytes, self.quota.limit_bytes) && self.may_grow(self.me, operation) {
            Verdict::Full
        } else {
            Verdict::Accept
        }
    }

    /// Whether an operation that makes stores grow may do so at a member.
    fn may_grow(&self, member: NodeId, operation: &Operation) -> bool {
        let is_held = |step: &Step<'_>| match step {
            Step::Put(put) => self.map.shards[self.map.rank(&put.key)].replicas.contains(&member),
            _ => false,
        };
        !self.map.is_divided() || operation.steps(None).iter().any(is_held)
    }
}

impl Quota {
    pub(super) fn is_reached(self, used_bytes: u64) -> bool {
        self.limit_bytes > 0 && used_bytes >= self.limit_bytes
    }

    /// Whether a member takes no further shards.
    pub fn stops_copies(self, used_bytes: u64) -> bool {
        self.limit_bytes > 0 && used_bytes >= self.limit_bytes / 100 * COPIES_STOP_AT_PERCENT
    }

    /// Whether a store that was `full` has room again. One large request raises the alarm far below
    /// the quota, so the store must also have been compacted since, or have shrunk.
    pub(super) fn has_room_again(self, now: Usage, full: Option<Usage>) -> bool {
        let is_well_below = |bytes: u64| now.bytes < bytes / 100 * ROOM_PERCENT;
        let has_changed = |full: Usage| now.compacted != full.compacted || is_well_below(full.bytes);
        (self.limit_bytes == 0 || is_well_below(self.limit_bytes)) && full.is_none_or(has_changed)
    }

    /// Whether a full store accepts an operation anyway: the transaction that Kubernetes makes
    /// before each compaction. If it were refused, Kubernetes would never make room again.
    fn exempts(self, operation: &Operation, used_bytes: u64) -> bool {
        let Operation::Txn(txn) = operation else { return false };
        let ([RequestOp::Put(put)], [RequestOp::Range(_)]) = (&txn.success[..], &txn.failure[..]) else {
            return false;
        };
        put.key == COMPACTION_KEY
            && put.value.len() <= COMPACTION_VALUE_BYTES_MAX
            && !put.ignore_value
            && (self.limit_bytes == 0 || used_bytes / COMPACTION_KEY_PERCENT_MAX < self.limit_bytes / 100)
    }
}

/// The bytes that the quota charges for an operation; 0 if it cannot make the store grow.
fn cost_bytes(operation: &Operation) -> u64 {
    match operation {
        Operation::Put(put) => put_cost_bytes(put),
        Operation::Txn(txn) => txn_cost_bytes(txn),
        Operation::LeaseGrant { .. } => LEASE_COST_BYTES,
        _ => 0,
    }
}

fn put_cost_bytes(put: &PutRequest) -> u64 {
    PUT_COST_BYTES + (put.key.len() + put.value.len()) as u64
}

/// The cost of the more expensive branch.
fn txn_cost_bytes(txn: &TxnRequest) -> u64 {
    let cost = |op: &RequestOp| match op {
        RequestOp::Put(put) => put_cost_bytes(put),
        RequestOp::Txn(txn) => txn_cost_bytes(txn),
        RequestOp::Range(_) | RequestOp::Delete(_) => 0,
    };
    u64::max(txn.success.iter().map(cost).sum(), txn.failure.iter().map(cost).sum())
}
