//! Reads of keys that this member's view lacks. The replica gathers them from other members.
//!
//! The caller has waited for the consistency that it needs, so the replica reads at the last entry
//! that it has applied. Permissions are checked here, before the read and again after it: the
//! answer is newer than the view that permitted it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_database::auth::{Access, AuthError, Rights};
use synod_database::node::{Job, Reply};
use synod_database::shard_map::ShardError;
use synod_database::{Answer, Query, Tally};
use synod_machine::RequestId;
use synod_storage::mvcc::{
    LeaseId, RangeCursor, RangePage, RangeRequest, RangeResponse, RangeTotal, Revision, StoreError,
    TxnRequest, TxnResponse,
};
use tokio::sync::oneshot;

use super::calls::{Call, PagedCall};
use super::{MemberHandle, unexpected_reply};
use crate::engine::state::Shared;
use crate::engine::state::clients::Waiter;
use crate::engine::state::inputs::CoreInput;
use crate::engine::threads::apply;
use crate::member_api::{Consistency, RangeView, Read, RequestError};

/// No read is passed to the replica while this many clients wait.
const WAITING_CLIENTS_MAX: usize = 50_000;

/// Counts a read of more than single keys until it is dropped. While there is one, the core does
/// less of the replica's work on its own thread, because a small answer of a peer may continue that
/// read.
struct LargeRead<'s>(&'s AtomicUsize);

impl<'s> LargeRead<'s> {
    fn new(count: &'s AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        LargeRead(count)
    }
}

impl Drop for LargeRead<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl MemberHandle {
    pub(crate) async fn gather_range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<Read<RangeResponse>, RequestError> {
        let range = request.range.clone();
        let Read { revision, response } = self.gather(Query::Range(request), consistency).await?;
        let Answer::Range(response) = response else { return Err(unexpected_reply()) };
        self.permit_now(|rights| rights.read(&range))?;
        Ok(Read { revision, response })
    }

    pub(crate) async fn gather_txn(
        &self,
        request: TxnRequest,
        consistency: Consistency,
    ) -> Result<Read<(Tally, TxnResponse)>, RequestError> {
        let Read { revision, response } = self.gather(Query::Txn(request.clone()), consistency).await?;
        let Answer::Txn(response) = response else { return Err(unexpected_reply()) };
        // A transaction that only reads needs no keys of leases for its check.
        self.permit_now(|rights| rights.txn(&request, &|_| Vec::new()))?;
        Ok(Read { revision, response: (Tally::of_read(&request, &response), response) })
    }

    /// The keys of a lease in all shards. It checks no permissions. With an `access`, it may leave
    /// out the keys to which the client has that access, since a check needs only the others.
    pub(crate) async fn gather_lease_keys(
        &self,
        lease: LeaseId,
        access: Option<Access>,
    ) -> Result<Vec<Bytes>, RequestError> {
        let job = |id| match access {
            Some(access) => {
                let writes = access != Access::Read;
                Job::DoubtfulLeaseKeys { id, lease, caller: self.caller.clone(), writes }
            }
            None => Job::Read { id, query: Query::LeaseKeys(lease), consistency: Consistency::Linearizable },
        };
        let read = self.read_at_replica(job).await?;
        let Answer::LeaseKeys(keys) = read.response else { return Err(unexpected_reply()) };
        Ok(keys)
    }

    /// Checks the caller's permissions with the users and roles of the newest view.
    pub(crate) fn permit_now(
        &self,
        check: impl FnOnce(Rights<'_>) -> Result<(), AuthError>,
    ) -> Result<(), RequestError> {
        if self.shared.auth.is_guarded() { self.permit(&*self.shared.view()?, check) } else { Ok(()) }
    }

    async fn gather(&self, query: Query, consistency: Consistency) -> Result<Read<Answer>, RequestError> {
        if consistency == Consistency::Serializable {
            // The connection polls such a read once, hoping for an answer at once. If the read has
            // to wait, the connection drops it and begins it anew. A job from this first poll would
            // thus be done twice, so the poll ends here.
            tokio::task::yield_now().await;
        }
        self.read_at_replica(|id| Job::Read { id, query, consistency }).await
    }

    async fn read_at_replica(
        &self,
        job: impl FnOnce(RequestId) -> Job,
    ) -> Result<Read<Answer>, RequestError> {
        match self.ask_replica(job).await? {
            Reply::Read { revision, answer } => Ok(Read { revision, response: answer? }),
            _ => Err(unexpected_reply()),
        }
    }

    /// Gives the replica the job that `job` makes for a new id, and waits for its reply.
    pub(crate) async fn ask_replica(
        &self,
        job: impl FnOnce(RequestId) -> Job,
    ) -> Result<Reply, RequestError> {
        let shared = &self.shared;
        if shared.clients.waiting() >= WAITING_CLIENTS_MAX {
            return Err(RequestError::TooManyRequests);
        }
        let id = shared.next_own_id();
        let (waiter, response) = oneshot::channel();
        let job = job(id);
        // A job is *quick* if it is small enough for the core to do on its own thread. Any other
        // counts as a large read. The job is judged by itself, whatever other reads are under way.
        let has_large_reads = false;
        let is_large = !apply::is_quick(std::slice::from_ref(&job), has_large_reads);
        let _large = if is_large { Some(LargeRead::new(&shared.shards.large_reads)) } else { None };
        shared.clients.register([(id, Waiter::Once(waiter))]);
        // The job goes by way of the core, and not straight into the replica's queue. When the core
        // does quick jobs on its own thread, it must not find a slow one in that queue. The batcher
        // either keeps the input to submit it with others, or returns it.
        if let Some(unbatched) = shared.batcher.add(CoreInput::Work(job)) {
            let is_submitted = shared.submit([unbatched]);
            if !is_submitted {
                return Err(RequestError::Stopped);
            }
        }
        self.reply_of(response.await.ok().map(|(_, response)| response))
    }
}

/// A range that is read from other members in pages, all at one revision.
///
/// The replicas keep nothing for it. So unlike a view it fails if its revision is compacted.
pub struct GatheredRange {
    handle: MemberHandle,
    revision: Revision,
    consistency: Consistency,
    call: Mutex<PagedCall>,
}

impl GatheredRange {
    /// `revision` is that of the view which has permitted the read.
    pub async fn new(
        handle: MemberHandle,
        mut revision: Revision,
        consistency: Consistency,
        call: Call<Arc<Shared>>,
    ) -> Result<GatheredRange, RequestError> {
        if consistency == Consistency::Serializable && handle.shared.raft_status().leader.is_none() {
            // Without a leader, the members that hold the keys may never reach this member's
            // revision. A read of no keys returns the revision at which the replica would read from
            // them.
            let nothing = RangeRequest { count_only: true, ..RangeRequest::default() };
            let read = handle.read_at_replica(|id| Job::read_page(id, &nothing, consistency)).await?;
            revision = revision.min(read.revision);
        }
        Ok(GatheredRange { handle, revision, consistency, call: Mutex::new(PagedCall::new(call)) })
    }

    /// Reads at this range's revision, unless the request names an older one.
    async fn read(
        &self,
        request: RangeRequest,
        job: impl FnOnce(RequestId, RangeRequest) -> Job,
    ) -> Result<RangeResponse, RequestError> {
        let requested = request.revision;
        let current = self.revision;
        if requested > current {
            return Err(StoreError::FutureRevision { requested, current }.into());
        }
        let request = RangeRequest { revision: if requested > 0 { requested } else { current }, ..request };
        match self.handle.read_at_replica(|id| job(id, request)).await {
            Ok(Read { response: Answer::Range(response), .. }) => Ok(response),
            Ok(_) => Err(unexpected_reply()),
            // The client has named no revision, so it should simply try again.
            Err(RequestError::Store(StoreError::Compacted { .. })) if requested <= 0 => {
                Err(RequestError::from(ShardError::Outrun))
            }
            // The leader is lost, and the replicas are behind this member.
            Err(RequestError::Store(StoreError::FutureRevision { .. })) => {
                Err(RequestError::from(ShardError::Unreachable))
            }
            Err(error) => Err(error),
        }
    }
}

impl RangeView for GatheredRange {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn range_total(&self, _: &RangeRequest) -> Result<RangeTotal, StoreError> {
        Err(not_here())
    }

    fn range_piece(&self, _: &RangeRequest, _: &RangeCursor, _: usize) -> Result<RangePage, StoreError> {
        Err(not_here())
    }

    fn fetch_total<'f>(
        &'f self,
        request: &'f RangeRequest,
    ) -> BoxFuture<'f, Result<RangeTotal, RequestError>> {
        Box::pin(async move {
            let job =
                |id, request| Job::Read { id, query: Query::Range(request), consistency: self.consistency };
            let count = self.read(RangeRequest { count_only: true, ..request.clone() }, job).await?.count;
            Ok(RangeTotal { count, more: !request.count_only && request.limit > 0 && count > request.limit })
        })
    }

    /// The replicas choose the size of the piece.
    fn fetch_piece<'f>(
        &'f self,
        request: &'f RangeRequest,
        cursor: &'f RangeCursor,
        _bytes_max: usize,
    ) -> BoxFuture<'f, Result<RangePage, RequestError>> {
        Box::pin(async move {
            let job = |id, request| Job::read_page(id, &request, self.consistency);
            let page = match cursor.rest_of(request) {
                Some(rest) => self.read(rest, job).await.map(|found| cursor.page(request, found)),
                None => Ok(RangePage { kvs: Vec::new(), next: None }),
            };
            let mut call = self.call.lock().unwrap_or_else(PoisonError::into_inner);
            call.count_page(self.revision, request, page.as_ref());
            page
        })
    }
}

fn not_here() -> StoreError {
    StoreError::Engine("other members hold these keys, so they have to be fetched".to_owned())
}
