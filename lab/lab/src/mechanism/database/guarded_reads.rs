//! Reads on behalf of users: [`GuardedReplica`] makes them, and [`judge`] checks them.
//!
//! The database itself answers every query. Its driver checks whether the caller may read that,
//! with the users and roles in the view that it reads (`MemberHandle::permit` in the server). The
//! worker here does the same. So a run checks the users and roles in views, also after restarts and
//! installed snapshots, and the product's rule for reads.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use synod_database::Query;
use synod_database::auth::{AuthError, Caller, auth_of};
use synod_database::node::{Job, Node, Reply};
use synod_database::replica::Replica;
use synod_machine::{Mono, NodeId, Output, RequestId, Worker};
use synod_sim::Violation;
use synod_storage::kv::MemoryKv;

use super::oracle::{IN_MEMORY, Oracle};
use super::properties::AUTHORIZATION;
use super::rot_orders::Orders;

/// The caller of each read. A server knows it from the connection, and does not pass it to the
/// database. So the clients share this with the workers, and no command has it.
#[derive(Clone, Default)]
pub struct Readers {
    callers: Rc<RefCell<BTreeMap<RequestId, Caller>>>,
    /// The reads that needed keys of other members.
    passed_on: Rc<RefCell<BTreeSet<RequestId>>>,
}

impl Readers {
    /// Records the caller of a read.
    pub fn add(&self, id: RequestId, caller: Caller) {
        self.callers.borrow_mut().insert(id, caller);
    }

    /// Whether a request is a read that is checked.
    pub fn contains(&self, id: RequestId) -> bool {
        self.callers.borrow().contains_key(&id)
    }

    /// Whether a read needed keys of other members.
    pub fn is_passed_on(&self, id: RequestId) -> bool {
        self.passed_on.borrow().contains(&id)
    }

    /// Whether a read is permitted in the present view of a replica.
    pub(super) fn permit(
        &self,
        replica: &Replica<MemoryKv>,
        id: RequestId,
        query: &Query,
    ) -> Result<(), AuthError> {
        if replica.is_divided() && !query.is_within(replica.held_keys()) {
            self.passed_on.borrow_mut().insert(id);
        }
        let readers = self.callers.borrow();
        let Some(caller) = readers.get(&id) else { return Ok(()) };
        let state = auth_of(&replica.view()).expect(IN_MEMORY);
        match query {
            Query::Range(request) => state.rights(caller)?.read(&request.range),
            // A transaction that only reads attaches nothing to leases.
            Query::Txn(request) => state.rights(caller)?.txn(request, &|_| Vec::new()),
            _ => Ok(()),
        }
    }

    /// Forgets all requests before this one.
    pub fn forget(&self, horizon: RequestId) {
        let mut readers = self.callers.borrow_mut();
        *readers = readers.split_off(&horizon);
        self.passed_on.borrow_mut().retain(|id| *id >= horizon);
    }
}

/// The replica of a node, with the checks of its driver.
pub struct GuardedReplica {
    /// The database's own worker.
    pub replica: Replica<MemoryKv>,
    pub(super) readers: Readers,
    pub(super) rot: Option<Orders>,
}

impl Worker<Node> for GuardedReplica {
    fn work(&mut self, now: Mono, job: Job, out: &mut Output<Node>) {
        self.rot.iter().for_each(|orders| orders.carry_out(&mut self.replica));
        if let Job::Read { id, query, .. } = &job
            && let Err(error) = self.readers.permit(&self.replica, *id, query)
        {
            return out.reply(*id, Reply::Denied(error));
        }
        self.replica.work(now, job, out)
    }

    fn idle(&mut self, now: Mono, out: &mut Output<Node>) -> bool {
        self.replica.idle(now, out)
    }
}

/// A read by a user.
pub struct UserRead<'r> {
    /// The caller.
    pub caller: &'r Caller,
    /// The query.
    pub query: &'r Query,
    /// The last entry that the answer must include.
    pub since: u64,
    /// Whether it needed keys of other members.
    pub is_passed_on: bool,
}

/// Checks that a read was answered, or denied, by permissions that held between request and answer.
/// A serializable read may use older ones, back to those that its node has shown before, but they
/// must be of the same view as the keys. A read of other members' keys is checked when it begins.
pub fn judge(from: NodeId, read: &UserRead<'_>, reply: &Reply, oracle: &Oracle) -> Result<(), Violation> {
    let UserRead { caller, query, since, is_passed_on } = *read;
    let (expected, revision) = match reply {
        Reply::Read { revision, .. } => (Ok(()), (!is_passed_on).then_some(*revision)),
        Reply::Denied(error) => (Err(*error), None),
        _ => return Ok(()),
    };
    let mut views = oracle.permissions().in_views(since, revision);
    if views.any(|permissions| permissions.check_read(caller, query) == expected) {
        return Ok(());
    }
    let sentence = format!(
        "{from} answered {query:?} of {caller:?} with {reply:?}, which no permissions since entry {since} give"
    );
    Err(Violation::new(AUTHORIZATION, [from], sentence))
}
