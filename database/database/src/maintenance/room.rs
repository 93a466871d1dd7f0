//! Decides whether a member has room for a client's change.
//!
//! `Facts` is what the member knows of itself and its cluster, such as the quota, the alarms and
//! the shard map.

use synod_machine::NodeId;
use synod_storage::mvcc::{Operation, PutRequest, RequestOp, Step, TxnRequest};

use super::{Facts, MaintenanceFlaw, Usage};
use crate::{Alarm, AlarmKind};

/// The bytes that the quota charges for a put beside its key and value, as in etcd.
const PUT_COST_BYTES: u64 = 256;
/// The bytes that it charges for a lease.
const LEASE_COST_BYTES: u64 = 64;

/// Whether a client's change goes to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The change goes to the node.
    Accept,
    /// This member is corrupt, or the members differ and no majority decides which are right.
    Corrupt,
    /// The change would add data at a member that has the alarm `NoSpace`.
    NoSpace,
    /// This member has no room for the change. Tell
    /// [`Maintenance::refused`](super::Maintenance::refused).
    Full,
}

/// Whether a store of `used_bytes` stays below `quota_bytes`, which is 0 for none, if it takes an
/// operation. While no alarm is raised and the disk is not full, such an operation needs no
/// [`Facts::judge_at`].
pub fn fits(operation: &Operation, used_bytes: u64, quota_bytes: u64) -> bool {
    quota_bytes == 0 || used_bytes + cost_bytes(operation) < quota_bytes
}

impl Facts {
    /// Decides about a client's change, at a store of `used_bytes` whose disk has room.
    pub fn judge(&self, operation: &Operation, used_bytes: u64) -> Verdict {
        self.judge_at(operation, Usage { bytes: used_bytes, ..Usage::default() })
    }

    /// Decides about a client's change, at this usage of the store and its disk.
    pub fn judge_at(&self, operation: &Operation, usage: Usage) -> Verdict {
        // The alarm names the id 0 if a comparison could not tell which member is wrong.
        if self.refuses_reads() || self.has_alarm(NodeId(0), AlarmKind::Corrupt) {
            return Verdict::Corrupt;
        }
        // The quota exempts the transaction that Kubernetes needs in order to compact.
        if cost_bytes(operation) == 0 || self.quota.exempts(operation, usage.bytes) {
            return Verdict::Accept;
        }

        let has_room = fits(operation, usage.bytes, self.quota.limit_bytes) && !usage.disk.is_full();
        if self.cluster.alarms.iter().any(|alarm| self.is_stopped_by(alarm, operation)) {
            Verdict::NoSpace
        } else if !has_room && self.may_grow(self.me, operation) {
            Verdict::Full
        } else {
            Verdict::Accept
        }
    }

    /// Whether an alarm stops an operation that makes stores grow. `NoSpace` stops only the changes
    /// that add data at its member. If its id is that of no member, it stops them for all keys.
    fn is_stopped_by(&self, alarm: &Alarm, operation: &Operation) -> bool {
        if alarm.kind != AlarmKind::NoSpace {
            return false;
        }
        // With this planted bug, a member ignores the alarms of the others.
        if alarm.member != self.me && self.has(MaintenanceFlaw::AlarmBindsOnlyItsMember) {
            return false;
        }
        self.may_grow(alarm.member, operation) || self.configuration.members().all(|id| id != alarm.member)
    }

    /// Whether an operation that makes stores grow may do so at a member. In a divided keyspace, it
    /// must put a key into one of that member's shards.
    fn may_grow(&self, member: NodeId, operation: &Operation) -> bool {
        let is_held = |step: &Step<'_>| match step {
            Step::Put(put) => self.map.shards[self.map.rank(&put.key)].replicas.contains(&member),
            _ => false,
        };
        !self.map.is_divided() || operation.steps(None).iter().any(is_held)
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
