//! The KV service: reads, writes, transactions, compaction.
//!
//! A transaction that only reads is not written to the log, so the log's limit on the size of a
//! request does not apply to it.

use std::sync::Arc;

use synod_storage::mvcc::{
    Operation, Outcome, RangeRequest, SortOrder, SortTarget, StoreError, check_operation,
};
use tonic::Status;

use super::edge::{Edge, mismatch};
use super::encode::RangeAnswer;
use super::range_pieces::{self, PieceSender, RangeMessage, STREAM_END};
use super::{check, convert, errors};
use crate::member_api::{Applied, MemberApi, RequestError};
use crate::proto::etcdserverpb as pb;

/// Answers etcd's calls that read, change and compact keys.
pub struct KvService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> KvService<B> {
    /// Reads keys.
    ///
    /// # Errors
    /// The errors of [`check`] and of the backend.
    pub async fn range(&self, request: pb::RangeRequest) -> Result<RangeAnswer, Status> {
        self.check_range(&request)?;
        let consistency = convert::consistency(request.serializable);
        let read = self.0.backend.range(convert::range_request(request), consistency).await?;
        let (header, response) = self.0.read(read);
        Ok(RangeAnswer { header, response })
    }

    /// Reads a range that may have many keys. If possible, its response is encoded while the client
    /// receives it.
    pub async fn range_in_pieces(&self, request: pb::RangeRequest) -> Result<RangeMessage, Status> {
        let consistency = convert::consistency(request.serializable);
        let range = convert::range_request(request.clone());
        if !range.is_pageable() || !self.0.backend.has_range_views() {
            return Ok(RangeMessage::Whole(self.range(request).await?.to_bytes()));
        }
        self.check_range(&request)?;
        let view = self.0.backend.range_view(&range.range, consistency).await?;
        let header = self.0.header(view.revision());
        range_pieces::range(view, header, range).await
    }

    /// Checks the request of a RangeStream call. The future sends its messages, and then
    /// [`STREAM_END`] or an error.
    pub(crate) fn range_stream(
        self,
        request: pb::RangeRequest,
        messages: PieceSender,
    ) -> Result<impl Future<Output = ()>, Status> {
        self.check_range(&request)?;
        let consistency = convert::consistency(request.serializable);
        let range = convert::range_request(request);
        check_streamable(&range)?;
        // Errors of sending are ignored: if the receiver is gone, so is the client.
        Ok(async move {
            let send_all = async {
                if !range.is_pageable() || !self.0.backend.has_range_views() {
                    let (header, response) = self.0.read(self.0.backend.range(range, consistency).await?);
                    range_pieces::stream_whole(RangeAnswer { header, response }, &messages).await;
                    return Ok(());
                }
                let view = self.0.backend.range_view(&range.range, consistency).await?;
                let header = self.0.header(view.revision());
                range_pieces::stream(view, header, range, &messages).await
            };
            let _ = messages.send(send_all.await.map(|()| STREAM_END)).await;
        })
    }

    /// Writes a key.
    pub async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse, Status> {
        check::put(&request)?;
        check::size(&request, &self.0.limits)?;
        let applied = self.0.backend.propose(Operation::Put(convert::put_request(request))).await?;
        let Applied { revision, outcome: Outcome::Put(response) } = applied else { return Err(mismatch()) };
        Ok(convert::put_response(self.0.header(revision), response))
    }

    /// Deletes keys.
    pub async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        check::delete(&request)?;
        check::size(&request, &self.0.limits)?;
        let applied = self.0.backend.propose(Operation::Delete(convert::delete_request(request))).await?;
        let Applied { revision, outcome: Outcome::Delete(response) } = applied else {
            return Err(mismatch());
        };
        Ok(convert::delete_response(self.0.header(revision), response))
    }

    /// Runs a transaction.
    pub async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        check::txn(&request, self.0.limits.txn_operations_max)?;
        if let Some(consistency) = convert::read_only(&request) {
            let read = self.0.backend.read_txn(convert::txn_request(request), consistency).await?;
            let (header, response) = self.0.read(read);
            return Ok(convert::txn_response(header, response));
        }

        let size = check::size(&request, &self.0.limits);
        let operation = Operation::Txn(convert::txn_request(request));
        // As in etcd, a key that is written twice is reported before a request that is too large.
        check_operation(&operation, self.0.limits.txn_operations_max).map_err(errors::store_status)?;
        size?;
        let applied = self.0.backend.propose(operation).await?;
        let Applied { revision, outcome: Outcome::Txn(response) } = applied else { return Err(mismatch()) };
        Ok(convert::txn_response(self.0.header(revision), response))
    }

    /// Validates a range request. A learner serves only serializable reads.
    fn check_range(&self, request: &pb::RangeRequest) -> Result<(), Status> {
        check::range(request)?;
        if !request.serializable && self.0.backend.position().is_learner {
            return Err(errors::LEARNER.status());
        }
        Ok(())
    }

    /// Compacts history.
    pub async fn compact(&self, request: pb::CompactionRequest) -> Result<pb::CompactionResponse, Status> {
        // Replicas accept any user's compaction, because older logs have such entries. So this is
        // the only check of the permission. It therefore waits until this member has applied all
        // changes of users and roles that were acknowledged before.
        self.0.check_root().await?;
        let pb::CompactionRequest { revision, physical } = request;
        let applied = match self.0.backend.propose(Operation::Compact { revision }).await {
            // etcd accepts a compaction at revision 0 if there has been none before.
            Err(RequestError::Store(StoreError::Compacted { requested: 0, compacted: 0 })) => {
                return Ok(pb::CompactionResponse { header: self.0.header_now() });
            }
            applied => applied?,
        };
        if physical {
            self.0.backend.compaction_finished(revision).await?;
        }
        Ok(pb::CompactionResponse { header: self.0.header(applied.revision) })
    }
}

/// Refuses the options that RangeStream does not support.
fn check_streamable(range: &RangeRequest) -> Result<(), Status> {
    // For a single key neither an order nor a filter is an obstacle.
    if range.range.is_single() {
        return Ok(());
    }
    let unsupported = |option: &str| Status::unimplemented(format!("RangeStream does not support {option}"));
    // As in etcd, a sort target is accepted if it comes without an order.
    let has_custom_order = range.sort_order == SortOrder::Descend
        || (range.sort_order == SortOrder::Ascend && range.sort_target != SortTarget::Key);
    if has_custom_order {
        return Err(unsupported("custom sort orders"));
    }
    // Without its sort target, only a filter can keep this range from being pageable.
    let unsorted = RangeRequest { sort_target: SortTarget::Key, ..range.clone() };
    if !unsorted.is_pageable() {
        return Err(unsupported("revision filters"));
    }
    Ok(())
}
