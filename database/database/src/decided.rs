//! An operation whose conditions were evaluated before it was proposed.
//!
//! # Problem
//! A transaction may compare keys of one shard and write keys of another. The replicas of the
//! second shard cannot evaluate its conditions.
//!
//! # Rules
//! 1. Such an operation has no effect when it is applied *bare*, that is, without a decision. The
//!    session table does not record it then.
//! 2. Its origin, the node where the client waits, reads the conditions from the replicas, as of
//!    the last entry that it has applied. It proposes the operation again under the same identity,
//!    with the decision and that entry's index.
//! 3. The leader looks through the entries after that index. If one of them may have changed what
//!    was read, it marks the decision as outdated, and rules 1 and 2 apply again
//!    (`node/group/reservations.rs`).
//!
//! An entry is committed only with the entries that its leader had before it. So a decision that
//! counts is the one that a store of all keys would make at that entry, and no replica ever waits
//! for another. This is optimistic validation (Kung and Robinson, 1981), as in FoundationDB.
//!
//! A user may attach a key to a lease, or revoke the lease, only if the user may write all keys of
//! that lease. These can be in any shard, so that permission is part of the decision.

use std::collections::BTreeSet;

use synod_raft::Index;
use synod_storage::mvcc::{Decision, KeyRange, LeaseId, Operation, Step};

use crate::auth::Caller;
use crate::codec::record;

/// An operation with the decision about it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Decided {
    /// The last entry that was applied when the conditions were read.
    pub read_at: Index,
    /// The keys that were read for the decision.
    pub keys: Vec<KeyRange>,
    /// The leases of these keys. The revocation of one would delete keys that were read.
    pub leases: BTreeSet<LeaseId>,
    /// Whether the caller may write the keys of the operation's leases; `None` if the caller needs
    /// no such check.
    pub may_use_leases: Option<bool>,
    /// Set by the leader if a later entry may have changed what was read. The entry then has no
    /// effect.
    pub is_outdated: bool,
    /// Which branches of the operation are taken.
    pub decision: Decision,
    /// The client's operation, with all its branches.
    pub operation: Operation,
}

record!(Decided { read_at, keys, leases, may_use_leases, is_outdated, decision, operation });
record!(Decision { path, missing });

impl Decided {
    /// A placeholder for a decision that is yet to be made from these keys. The leader uses it to
    /// find the proposals that would conflict with that decision.
    pub(crate) fn awaited(operation: Operation, keys: Vec<KeyRange>) -> Decided {
        Decided {
            read_at: Index(0),
            keys,
            leases: BTreeSet::new(),
            may_use_leases: None,
            is_outdated: false,
            decision: Decision::default(),
            operation,
        }
    }

    /// Whether a later operation of `writer`, with its own decision if it has one, may make this
    /// decision of `caller` wrong.
    pub(crate) fn is_outdated_by(
        &self,
        caller: &Caller,
        writer: &Caller,
        operation: &Operation,
        decision: Option<&Decision>,
    ) -> bool {
        if let Operation::LeaseRevoke { id } = operation {
            return self.leases.contains(id);
        }

        // If the caller's right to its leases was checked, another user who attaches a key to one
        // of them may void that check. A key that the caller attaches is one that the caller may
        // write.
        let may_void_check = self.may_use_leases.is_some() && !caller.is_same_user(writer);
        let checked_leases = if may_void_check { leases_of(&self.operation) } else { BTreeSet::new() };
        let path = decision.map(|decision| &decision.path[..]);
        operation.steps(path).iter().filter(|step| step.writes()).any(|step| {
            let attaches_key = matches!(step, Step::Put(put) if checked_leases.contains(&put.lease));
            let span = step.span();
            attaches_key || self.keys.iter().any(|read| read.span().overlaps(&span))
        })
    }
}

/// The leases that an operation ends, or attaches keys to on any of its branches.
pub(crate) fn leases_of(operation: &Operation) -> BTreeSet<LeaseId> {
    if let Operation::LeaseRevoke { id } = operation {
        return [*id].into();
    }
    let lease = |step| match step {
        Step::Put(put) if put.lease != 0 => Some(put.lease),
        _ => None,
    };
    operation.steps(None).into_iter().filter_map(lease).collect()
}
