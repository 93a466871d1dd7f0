//! The cluster in etcd's place: one agreed state, and members that may show an older one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_database::moving::{Executed, MoveError};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{
    Events, LeaseId, Operation, Outcome, Revision, Store, TXN_OPERATIONS_MAX, check_operation,
};

use super::history::{IN_MEMORY, StoreView, Version};

pub const MEMBERS: u64 = 3;

/// What a member has applied.
#[derive(Clone)]
pub struct Applied {
    pub view: StoreView,
    pub term: u64,
    /// The member ids of the alarms CORRUPT.
    pub alarms: BTreeSet<u64>,
}

pub struct Etcd {
    store: Store<MemoryKv>,
    pub agreed: Applied,
    /// The members that are cut off from the others.
    pub behind: BTreeMap<u64, Applied>,
    /// All revisions, also the compacted ones.
    pub versions: Vec<Version>,
    deadlines: BTreeMap<LeaseId, Duration>,
    /// Whether all members are gone.
    pub is_lost: bool,
}

impl Etcd {
    pub fn new() -> Etcd {
        let store = Store::open(MemoryKv::new()).expect(IN_MEMORY);
        let view = Arc::new(store.view());
        Etcd {
            store,
            versions: vec![Version::newest(&view); 2],
            agreed: Applied { view, term: 2, alarms: BTreeSet::new() },
            behind: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            is_lost: false,
        }
    }

    pub fn revision(&self) -> Revision {
        self.store.revision()
    }

    pub fn compacted(&self) -> Revision {
        self.store.compacted()
    }

    pub fn is_fenced(&self) -> bool {
        !self.agreed.alarms.is_empty()
    }

    pub fn member(&self, member: u64) -> &Applied {
        self.behind.get(&member).unwrap_or(&self.agreed)
    }

    pub fn execute(&mut self, operation: &Operation, now: Duration) -> Result<Executed, MoveError> {
        check_operation(operation, TXN_OPERATIONS_MAX)?;
        if self.is_fenced() {
            return Err(MoveError::Fenced);
        }
        let applied = self.store.apply(self.store.applied_index() + 1, operation, Events::Skip)?;
        self.store.flush()?;
        self.agreed.view = Arc::new(self.store.view());
        if applied.revision as usize == self.versions.len() {
            self.versions.push(Version::newest(&self.agreed.view));
        }
        match (operation, &applied.outcome) {
            (_, Ok(Outcome::LeaseGrant { id, .. })) => drop(self.restart_lease(*id, now)),
            (Operation::LeaseRevoke { id }, _) => drop(self.deadlines.remove(id)),
            _ => {}
        }
        Ok(Executed { revision: applied.revision, outcome: applied.outcome? })
    }

    pub fn is_overdue(&self, id: LeaseId, now: Duration) -> bool {
        self.deadlines.get(&id).is_some_and(|deadline| *deadline <= now)
    }

    pub fn renew(&mut self, id: LeaseId, now: Duration) -> Option<i64> {
        if self.is_overdue(id, now) { None } else { self.restart_lease(id, now) }
    }

    /// Revokes the overdue leases, unless an alarm forbids it.
    pub fn expire(&mut self, now: Duration) {
        for (id, _) in self.deadlines.clone().into_iter().filter(|(_, deadline)| *deadline <= now) {
            let _ = self.execute(&Operation::LeaseRevoke { id }, now);
        }
    }

    /// A new leader gives all leases their full time.
    pub fn elect(&mut self, now: Duration) {
        self.agreed.term += 1;
        for id in self.deadlines.clone().into_keys() {
            self.restart_lease(id, now);
        }
    }

    fn restart_lease(&mut self, id: LeaseId, now: Duration) -> Option<i64> {
        let seconds = self.agreed.view.lease_ttl_seconds(id).expect(IN_MEMORY)?;
        self.deadlines.insert(id, now + Duration::from_secs(seconds.unsigned_abs()));
        Some(seconds)
    }
}
