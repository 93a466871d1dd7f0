//! The service Lock: a lock is held by the first key of a [queue](super::queue).

use std::sync::Arc;

use bytes::Bytes;
use tonic::Status;

use super::KvService;
use super::edge::Edge;
use super::queue::{ClientGone, QueueEntry, Turn, final_errors_are_unknown};
use crate::member_api::MemberApi;
use crate::proto::etcdserverpb::DeleteRangeRequest;
use crate::proto::v3lockpb as pb;

/// Answers the calls with which clients take and release named locks.
pub struct LockService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> LockService<B> {
    /// Waits until the client holds the lock. If the client goes away before, it leaves the queue.
    ///
    /// # Errors
    /// The errors of leases and transactions, with the code Unknown.
    pub async fn lock(
        self,
        request: pb::LockRequest,
        mut client: ClientGone,
    ) -> Result<pb::LockResponse, Status> {
        let entry = QueueEntry::take(self.0, &request.name, request.lease, Bytes::new()).await;
        let entry = entry.map_err(final_errors_are_unknown)?;
        match entry.turn_for(&mut client).await.map_err(final_errors_are_unknown)? {
            Turn::Come(header) => Ok(pb::LockResponse { header, key: entry.key }),
            Turn::Lost => Err(Status::unknown("mutex: session is expired")),
        }
    }

    /// Deletes the key of a lock or of an entry in its queue.
    ///
    /// # Errors
    /// The errors of deletions, with the code Unknown.
    pub async fn unlock(self, request: pb::UnlockRequest) -> Result<pb::UnlockResponse, Status> {
        let request = DeleteRangeRequest { key: request.key, ..Default::default() };
        let deleted = KvService(self.0).delete_range(request).await.map_err(final_errors_are_unknown)?;
        Ok(pb::UnlockResponse { header: deleted.header })
    }
}
