//! The cluster in etcd's place: one agreed state, and members that may show an older one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use synod_database::change::{Change, Envelope};
use synod_database::moving::{Exchange, Executed, Hold, MoveError, Primary, Progress, Room};
use synod_database::node::{Job, Reply};
use synod_database::raft::{Configuration, Entry, Payload, Term};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_machine::{Mono, NodeId, Output, Worker as _};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{LeaseId, Operation, Outcome, Revision, TXN_OPERATIONS_MAX, check_operation};

use super::history::{IN_MEMORY, StoreView, Version};

pub const MEMBERS: u64 = 3;
const ME: NodeId = NodeId(1);

/// What a member has applied.
#[derive(Clone)]
pub struct Applied {
    pub view: StoreView,
    pub term: u64,
    /// The member ids of the alarms CORRUPT.
    pub alarms: BTreeSet<u64>,
    /// Whether a standby has raised its fence.
    pub has_fence: bool,
}

pub struct Etcd {
    store: Replica<MemoryKv>,
    pub agreed: Applied,
    /// The members that are cut off from the others.
    pub behind: BTreeMap<u64, Applied>,
    /// All revisions, also the compacted ones.
    pub versions: Vec<Version>,
    deadlines: BTreeMap<LeaseId, Duration>,
    /// Whether all members are gone.
    pub is_lost: bool,
    /// Whether it was started with older disks or empty ones, and so has another history.
    pub is_replaced: bool,
    /// Whether it refuses the changes that could hide that.
    pub takes_only_puts: bool,
    /// Whether Synod's password is wrong.
    pub refuses_login: bool,
    /// Whether it removes compacted history. Only a standby could tell.
    sweeps: bool,
    /// All changes, each with the revision after it.
    log: Vec<(Change, Revision)>,
}

impl Etcd {
    pub fn new(sweeps: bool) -> Etcd {
        let store =
            Replica::open(ReplicaConfig::new(ME, Configuration::of([ME])), MemoryKv::new()).expect(IN_MEMORY);
        let view = Arc::new(store.view());
        Etcd {
            store,
            versions: vec![Version::newest(&view); 2],
            agreed: Applied { view, term: 2, alarms: BTreeSet::new(), has_fence: false },
            behind: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            is_lost: false,
            is_replaced: false,
            takes_only_puts: false,
            refuses_login: false,
            sweeps,
            log: Vec::new(),
        }
    }

    /// Goes back to the state at a revision, or to empty disks for 0.
    pub fn replace(&mut self, revision: Revision, takes_only_puts: bool, now: Duration) {
        let former =
            std::mem::replace(self, Etcd { is_replaced: true, takes_only_puts, ..Etcd::new(self.sweeps) });
        for (change, _) in former.log.into_iter().take_while(|(_, after)| *after <= revision) {
            self.apply(change, now);
        }
    }

    pub fn progress(&self) -> Progress {
        Progress {
            state: self.store.move_state().clone(),
            revision: self.revision(),
            compacted: self.compacted(),
        }
    }

    /// Ends the holds of standbys, as the leader of a primary does.
    pub fn review_holds(&mut self, is_short: bool, now: Duration) {
        let room = Room { size_bytes: 0, quota_bytes: 0, is_short };
        if Hold::reason_to_lapse(self.store.move_state(), room, Duration::ZERO).is_some() {
            for hold in Hold::all(&*self.agreed.view).expect(IN_MEMORY) {
                self.apply(hold.lapse(), now);
            }
        }
    }

    pub fn revision(&self) -> Revision {
        self.store.revision()
    }

    pub fn compacted(&self) -> Revision {
        self.store.compacted()
    }

    pub fn is_fenced(&self) -> bool {
        self.agreed.has_fence || !self.agreed.alarms.is_empty()
    }

    pub fn member(&self, member: u64) -> &Applied {
        self.behind.get(&member).unwrap_or(&self.agreed)
    }

    pub fn execute(&mut self, operation: &Operation, now: Duration) -> Result<Executed, MoveError> {
        check_operation(operation, TXN_OPERATIONS_MAX)?;
        if !self.agreed.alarms.is_empty() {
            return Err(MoveError::Fenced);
        } else if self.takes_only_puts && !matches!(operation, Operation::Put(_)) {
            return Err(MoveError::Unavailable("etcd takes only puts".to_owned()));
        }
        let Reply::Applied { revision, outcome } = self.apply(Change::Store(operation.clone()), now) else {
            return Err(MoveError::Fenced);
        };
        match (operation, &outcome) {
            (_, Ok(Outcome::LeaseGrant { id, .. })) => drop(self.restart_lease(*id, now)),
            (Operation::LeaseRevoke { id }, _) => drop(self.deadlines.remove(id)),
            _ => {}
        }
        Ok(Executed { revision, outcome: outcome? })
    }

    /// Answers a standby, and calls `fed` after each new revision.
    pub fn exchange(
        &mut self,
        request: &Exchange,
        now: Duration,
        mut fed: impl FnMut(&Etcd),
    ) -> Result<Primary, MoveError> {
        let view = self.agreed.view.clone();
        let apply = |change| {
            let (before, reply) = (self.revision(), self.apply(change, now));
            if self.revision() > before {
                fed(self);
            }
            reply
        };
        let propose = |changes: Vec<Change>| std::future::ready(changes.into_iter().map(apply).collect());
        request.receive(&*view, propose).now_or_never().expect("the model commits at once")?;
        Ok(request.answer(&*self.agreed.view)?)
    }

    pub fn apply(&mut self, change: Change, now: Duration) -> Reply {
        let (index, mut out) = (self.store.point().index.next(), Output::default());
        let payload = Payload::Command(Envelope::new((ME, 1, index.0), index.0, change.clone()).encode());
        let entries = vec![Entry { term: Term(1), index, payload }];
        self.store.work(Mono::ZERO, Job::Apply { boot: 1, entries }, &mut out);
        while self.sweeps && self.store.idle(Mono::ZERO, &mut Output::default()) {}
        self.log.push((change, self.revision()));
        self.agreed.view = Arc::new(self.store.view());
        if self.revision() as usize == self.versions.len() {
            self.versions.push(Version::newest(&self.agreed.view));
        }
        // No lease ends under a standby's fence, and each has its full time afterwards.
        let has_fence = self.store.move_state().is_fenced();
        if std::mem::replace(&mut self.agreed.has_fence, has_fence) != has_fence {
            self.deadlines.clear();
            for (id, _) in self.agreed.view.leases().expect(IN_MEMORY).into_iter().filter(|_| !has_fence) {
                self.restart_lease(id, now);
            }
        }
        out.replies.remove(0).1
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
