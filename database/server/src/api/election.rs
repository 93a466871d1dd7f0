//! The service Election: the first key of a [queue](super::queue) is the leader's, and its value is
//! the value that the leader has proclaimed.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use synod_storage::mvcc::{EventKind, KeyRange, Revision};
use tokio::sync::mpsc;
use tonic::Status;

use super::edge::Edge;
use super::queue::{self, Changes, ClientGone, QueueEntry, Report, Turn, final_errors_are_unknown};
use super::{KvService, convert};
use crate::member_api::MemberApi;
use crate::proto::etcdserverpb::{PutRequest, RangeRequest, ResponseHeader};
use crate::proto::mvccpb::KeyValue;
use crate::proto::v3electionpb as pb;

/// Answers the calls with which clients elect a leader among themselves.
pub struct ElectionService<B>(pub Arc<Edge<B>>);

/// The most responses that wait for an *observer*, a client of the method Observe. No more are read
/// until it takes one.
pub const LEADERS_MAX: usize = 1;

impl<B: MemberApi> ElectionService<B> {
    /// Waits until the candidate leads. If the client goes away before, it stops being a candidate.
    ///
    /// # Errors
    /// The errors of leases and transactions, with the code Unknown. A candidate whose lease ends
    /// while it waits gets "not leader"; etcd reports that it leads.
    pub async fn campaign(
        self,
        request: pb::CampaignRequest,
        mut client: ClientGone,
    ) -> Result<pb::CampaignResponse, Status> {
        let pb::CampaignRequest { name, lease, value } = request;
        let entry = QueueEntry::take(Arc::clone(&self.0), &name, lease, value.clone()).await;
        let entry = entry.map_err(final_errors_are_unknown)?;
        let leader = pb::LeaderKey { name, key: entry.key.clone(), rev: entry.revision, lease: entry.lease };
        // The lease was a candidate already, with another value. Its key gets the new value, and
        // keeps its place in the queue.
        if entry.found.as_ref().is_some_and(|found| *found != value)
            && let Err(status) = self.put(leader.clone(), value).await
        {
            entry.leave().await;
            return Err(status);
        }
        match entry.turn_for(&mut client).await.map_err(final_errors_are_unknown)? {
            Turn::Come(_) => Ok(pb::CampaignResponse { header: entry.header, leader: Some(leader) }),
            Turn::Lost => Err(not_leader()),
        }
    }

    /// Changes the leader's value.
    ///
    /// # Errors
    /// "not leader" if the leader's key is gone; the errors of transactions, with the code Unknown.
    pub async fn proclaim(self, request: pb::ProclaimRequest) -> Result<pb::ProclaimResponse, Status> {
        let leader = request.leader.ok_or_else(no_leader_key)?;
        Ok(pb::ProclaimResponse { header: self.put(leader, request.value).await? })
    }

    /// Sets the value of a candidate's key, if that key is still the one created at `leader.rev`.
    async fn put(&self, leader: pb::LeaderKey, value: Bytes) -> Result<Option<ResponseHeader>, Status> {
        let put = PutRequest { key: leader.key, value, lease: leader.lease, ..Default::default() };
        let request = queue::put_if(put, leader.rev);
        let put = KvService(Arc::clone(&self.0)).txn(request).await.map_err(final_errors_are_unknown)?;
        if put.succeeded { Ok(put.header) } else { Err(not_leader()) }
    }

    /// Gives leadership up. Does nothing if another candidate leads.
    ///
    /// # Errors
    /// The errors of transactions, with the code Unknown.
    pub async fn resign(self, request: pb::ResignRequest) -> Result<pb::ResignResponse, Status> {
        let leader = request.leader.ok_or_else(no_leader_key)?;
        let request = queue::delete_if(&leader.key, leader.rev);
        let deleted = KvService(self.0).txn(request).await.map_err(final_errors_are_unknown)?;
        Ok(pb::ResignResponse { header: deleted.header })
    }

    /// The present leader.
    ///
    /// # Errors
    /// "no leader"; the errors of reads, with the code Unknown.
    pub async fn leader(&self, request: pb::LeaderRequest) -> Result<pb::LeaderResponse, Status> {
        let request = queue::first(&queue::prefix(&request.name));
        let (header, kv) = self.read(request).await?;
        if kv.is_none() {
            return Err(Status::unknown("election: no leader"));
        }
        Ok(pb::LeaderResponse { header, kv })
    }

    /// Reads a range, and returns the header and the first key.
    async fn read(
        &self,
        request: RangeRequest,
    ) -> Result<(Option<ResponseHeader>, Option<KeyValue>), Status> {
        let range = KvService(Arc::clone(&self.0)).range(request).await.map_err(final_errors_are_unknown)?;
        Ok((range.header, range.response.kvs.into_iter().next().map(convert::key_value)))
    }

    /// Sends the present leader, and then each change of its value and of the leader, as encoded
    /// messages. Ends when the observer goes away, or a read fails.
    pub async fn stream_leaders<E>(
        self,
        request: pb::LeaderRequest,
        observer: mpsc::Sender<Result<Bytes, E>>,
    ) {
        // The status is only logged. The observer's stream ends with `closed_early` instead.
        if let Err(status) = self.send_leaders(&request, &observer).await {
            tracing::debug!(%status, "the observation of an election has ended");
        }
    }

    async fn send_leaders<E>(
        &self,
        request: &pb::LeaderRequest,
        observer: &mpsc::Sender<Result<Bytes, E>>,
    ) -> Result<(), Status> {
        let prefix = queue::prefix(&request.name);
        // Each turn finds the leader's key, and follows it until it is deleted. It also begins
        // again when a watch says that the keys have to be read again.
        loop {
            let (header, first) = self.read(queue::first(&prefix)).await?;
            let next_revision = header.map_or(0, |header| header.revision) + 1;
            let leader = match first {
                Some(first) => {
                    let key = first.key.clone();
                    self.send_response(header, first, observer).await?;
                    Some(SentLeader { key, next_revision })
                }
                None => self.send_next_leader(queue::range(&prefix), next_revision, observer).await?,
            };
            if let Some(leader) = leader {
                self.send_new_values(leader, observer).await?;
            }
        }
    }

    /// Waits for a key to be put into an `empty_queue`, and sends it, because the first key is the
    /// leader's. `None` if the keys have to be read again.
    async fn send_next_leader<E>(
        &self,
        empty_queue: KeyRange,
        from: Revision,
        observer: &mpsc::Sender<Result<Bytes, E>>,
    ) -> Result<Option<SentLeader>, Status> {
        let mut changes = Changes::new(&self.0, [empty_queue], from, Report::PutsAndDeletions);
        while let Some(event) = changes.next().await? {
            if event.kind == EventKind::Put {
                let key = event.kv.key.clone();
                let revision = event.kv.mod_revision;
                self.send_response(self.0.header(revision), convert::key_value(event.kv), observer).await?;
                return Ok(Some(SentLeader { key, next_revision: revision + 1 }));
            }
        }
        Ok(None)
    }

    /// Sends each new value of a leader, until its key is deleted or has to be read again.
    async fn send_new_values<E>(
        &self,
        leader: SentLeader,
        observer: &mpsc::Sender<Result<Bytes, E>>,
    ) -> Result<(), Status> {
        let key = KeyRange { key: leader.key, end: Bytes::new() };
        let mut changes = Changes::new(&self.0, [key], leader.next_revision, Report::PutsAndDeletions);
        while let Some(event) = changes.next().await?
            && event.kind == EventKind::Put
        {
            let header = self.0.header(event.kv.mod_revision);
            self.send_response(header, convert::key_value(event.kv), observer).await?;
        }
        Ok(())
    }

    async fn send_response<E>(
        &self,
        header: Option<ResponseHeader>,
        kv: KeyValue,
        observer: &mpsc::Sender<Result<Bytes, E>>,
    ) -> Result<(), Status> {
        let message = pb::LeaderResponse { header, kv: Some(kv) }.encode_to_vec();
        self.0.metrics.rpc.streams().observe_responses.add(1);
        observer.send(Ok(message.into())).await.map_err(|_| Status::cancelled("the observer has gone away"))
    }
}

/// A leader of which the observer has been told.
struct SentLeader {
    key: Bytes,
    /// The first revision whose changes of that key the observer has not got.
    next_revision: Revision,
}

/// The status of an observer's stream that ends before its client ends it.
pub fn closed_early() -> Status {
    Status::unknown("election: observe closed early")
}

fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

fn no_leader_key() -> Status {
    Status::unknown("\"leader\" field must be provided")
}
