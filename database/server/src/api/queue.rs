//! The queue of clients that want a lock, or to lead. The services Lock and Election are made of
//! it.
//!
//! A client that joins the queue `NAME` puts the key `NAME/LEASE`, with the lease's number in
//! hexadecimal, and attaches it to the lease. The key that was created first has its turn. The
//! recipes of etcd's own clients use the same keys, so both kinds of clients share a queue.
//!
//! Each client waits for the key right before its own, so an end of one turn wakes one waiter.
//! Waiting takes a task and a watch. It ends early when the waiter's own key is gone, because its
//! lease has ended: no client waits for longer than its lease lives.
//!
//! A client that gives up leaves the queue ([`QueueEntry::leave`]). Otherwise its turn would come
//! with no client to use or end it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_storage::mvcc::{Event, KeyRange, LeaseId, Operation, Revision};
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::edge::{Edge, mismatch};
use super::{KvService, LeaseService, convert, errors};
use crate::member_api::{
    MemberApi, RequestError, WatchControl, WatchCreate, WatchEnd, WatchOutput, WatchStream,
};
use crate::proto::etcdserverpb as pb;
use crate::proto::mvccpb::KeyValue;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request;
use pb::response_op::Response;

/// The time to live of the lease that is granted to a request without one, as in etcd.
const LEASE_TTL_SECONDS: i64 = 60;
/// The attempts to leave a queue. After the last one the entry stays until its lease ends.
const LEAVE_ATTEMPTS_MAX: u32 = 10;
/// The pause between two attempts.
const LEAVE_PAUSE: Duration = Duration::from_secs(1);

/// Resolves when the client has gone away.
pub type ClientGone = oneshot::Receiver<()>;

/// A client's entry in a queue for a lock or an election.
pub struct QueueEntry<B: MemberApi> {
    edge: Arc<Edge<B>>,
    /// The prefix of all keys of the queue.
    prefix: Bytes,
    /// The key that holds this place in the queue. It begins with `prefix`.
    pub key: Bytes,
    /// The revision that created it.
    pub revision: Revision,
    /// The lease that it is attached to.
    pub lease: LeaseId,
    /// The header of the response that created or found the entry.
    pub header: Option<pb::ResponseHeader>,
    /// The key's value, if the lease had an entry in this queue already.
    pub found: Option<Bytes>,
    /// Whether the lease was granted for this entry alone.
    owns_lease: bool,
    /// Whether the entry was the first of the queue when it was taken.
    is_first: bool,
}

/// The result of a wait.
pub enum Turn {
    /// It is this entry's turn. The header is that of the read which showed it.
    Come(Option<pb::ResponseHeader>),
    /// The entry's key does not exist any more.
    Lost,
}

impl<B: MemberApi> QueueEntry<B> {
    /// Creates the entry of a lease in a queue, or finds it if the lease has one. If `lease` is 0,
    /// a lease is granted for the entry.
    ///
    /// # Errors
    /// The errors of transactions and of leases.
    pub async fn take(edge: Arc<Edge<B>>, name: &[u8], lease: LeaseId, value: Bytes) -> Result<Self, Status> {
        let owns_lease = lease == 0;
        let lease = if owns_lease {
            let request = pb::LeaseGrantRequest { ttl: LEASE_TTL_SECONDS, id: 0 };
            LeaseService(Arc::clone(&edge)).lease_grant(request).await?.id
        } else {
            lease
        };

        let prefix = prefix(name);
        let sign = if lease < 0 { "-" } else { "" };
        let number = format!("{sign}{:x}", lease.unsigned_abs());
        let key = Bytes::from([&prefix, number.as_bytes()].concat());
        let put = pb::PutRequest { key: key.clone(), value, lease, ..Default::default() };
        let first = Request::RequestRange(first(&prefix));
        // The transaction creates the key or else reads it. In both cases it then reads the first
        // key of the queue.
        let request = pb::TxnRequest {
            compare: vec![created_at(&key, 0)],
            success: operations([Request::RequestPut(put), first.clone()]),
            failure: operations([Request::RequestRange(get(&key)), first]),
        };
        let taken = KvService(Arc::clone(&edge)).txn(request).await;
        let pb::TxnResponse { header, succeeded, responses } = match taken {
            Ok(response) => response,
            Err(status) => {
                if owns_lease {
                    leave(&edge, &Operation::LeaseRevoke { id: lease }).await;
                }
                return Err(status);
            }
        };

        let mut ranges = responses.into_iter().map(first_of);
        // The first response is that of the put, which gives `None`, or has the existing key.
        let own = ranges.next().flatten();
        let first = ranges.next().flatten().ok_or_else(mismatch)?;
        let revision = match &own {
            Some(own) => own.create_revision,
            None if succeeded => header.map_or(0, |header| header.revision),
            None => return Err(mismatch()),
        };
        let is_first = first.create_revision == revision;
        let found = own.map(|own| own.value);
        Ok(QueueEntry { edge, prefix, key, revision, lease, header, found, owns_lease, is_first })
    }

    /// Waits until no older key of the queue is left.
    ///
    /// # Errors
    /// The errors of reads and watches.
    pub async fn turn(&self) -> Result<Turn, Status> {
        if self.is_first {
            return Ok(Turn::Come(self.header));
        }
        loop {
            // The key right before this one: the newest of those that were created earlier.
            let before = pb::RangeRequest {
                max_create_revision: self.revision - 1,
                sort_order: SortOrder::Descend.into(),
                ..first(&self.prefix)
            };
            let request = pb::TxnRequest {
                success: operations([get(&self.key), before].map(Request::RequestRange)),
                ..Default::default()
            };
            let response = KvService(Arc::clone(&self.edge)).txn(request).await?;
            let mut ranges = response.responses.into_iter().map(first_of);
            if ranges.next().flatten().is_none_or(|own| own.create_revision != self.revision) {
                return Ok(Turn::Lost);
            }
            let Some(before) = ranges.next().flatten() else { return Ok(Turn::Come(response.header)) };
            let next_revision = response.header.map_or(0, |header| header.revision) + 1;
            let keys = [self.key.clone(), before.key].map(|key| KeyRange { key, end: Bytes::new() });
            let mut changes = Changes::new(&self.edge, keys, next_revision, Report::Deletions);
            // After the deletion of either key, or when the watch ends, both are read again.
            changes.next().await?;
        }
    }

    /// Waits as [`QueueEntry::turn`]. If the client goes away meanwhile, or the wait fails, the
    /// entry is deleted.
    ///
    /// # Errors
    /// As [`QueueEntry::turn`], and [`errors::CANCELED`].
    pub async fn turn_for(&self, client: &mut ClientGone) -> Result<Turn, Status> {
        let turn = tokio::select! {
            biased;
            _ = client => Err(errors::CANCELED.status()),
            turn = self.turn() => turn,
        };
        if turn.is_err() {
            self.leave().await;
        }
        turn
    }

    /// Deletes the key, or revokes the lease if that was granted for it. A key that had its turn
    /// before this request came is kept, because an earlier request of the same client has won that
    /// turn.
    pub async fn leave(&self) {
        if self.found.is_some() && self.is_first {
            return;
        }
        let operation = if self.owns_lease {
            Operation::LeaseRevoke { id: self.lease }
        } else {
            Operation::Txn(convert::txn_request(delete_if(&self.key, self.revision)))
        };
        leave(&self.edge, &operation).await;
    }
}

/// Proposes an operation until it has certainly taken effect, or cannot, or the attempts are used
/// up.
async fn leave<B: MemberApi>(edge: &Edge<B>, operation: &Operation) {
    for _ in 0..LEAVE_ATTEMPTS_MAX {
        match edge.backend.propose(operation.clone()).await {
            Ok(_) | Err(RequestError::Store(_) | RequestError::Stopped) => return,
            Err(error) => tracing::debug!(%error, "an entry of a queue could not be deleted yet"),
        }
        tokio::time::sleep(LEAVE_PAUSE).await;
    }
}

/// The pause before the keys are read again, after a stream has ended during a move.
const REWATCH_PAUSE: Duration = Duration::from_millis(100);

/// The events that a watch reports.
#[derive(Clone, Copy)]
pub enum Report {
    PutsAndDeletions,
    Deletions,
}

/// A watch of some ranges, whose events are taken one at a time.
pub struct Changes {
    stream: WatchStream,
    /// The events that were received and not taken yet.
    events: VecDeque<Event>,
    /// Whether a move is under way. Then a stream also ends when the other cluster has to serve it,
    /// and not only when the member stops.
    is_moving: bool,
}

impl Changes {
    /// Watches ranges from a revision on.
    pub fn new<B: MemberApi>(
        edge: &Edge<B>,
        ranges: impl IntoIterator<Item = KeyRange>,
        start_revision: Revision,
        report: Report,
    ) -> Self {
        let no_put = matches!(report, Report::Deletions);
        let mut stream = edge.backend.watch_stream();
        for (id, range) in (0..).zip(ranges) {
            let create = WatchCreate { id, range, start_revision, no_put, ..Default::default() };
            // This fails only if the member has stopped. Then the outputs end, and `next` notices.
            stream.controls.ask(WatchControl::Create(create));
        }
        Changes { stream, events: VecDeque::new(), is_moving: edge.backend.shown_cluster().is_some() }
    }

    /// The next event; `None` if the keys must be read again, as after a compaction.
    ///
    /// # Errors
    /// When the member stops.
    pub async fn next(&mut self) -> Result<Option<Event>, Status> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(Some(event));
            }
            match self.stream.outputs.recv().await {
                None if self.is_moving => {
                    tokio::time::sleep(REWATCH_PAUSE).await;
                    return Ok(None);
                }
                None => return Err(errors::STOPPED.status()),
                Some(WatchOutput::Events { events, .. }) => {
                    self.stream.controls.taken_events(events.len());
                    self.events.extend(events.iter().cloned());
                }
                Some(WatchOutput::Canceled { reason: WatchEnd::Refused(text), .. }) => {
                    return Err(Status::unknown(text));
                }
                Some(WatchOutput::Canceled { .. }) => return Ok(None),
                Some(WatchOutput::Created { .. } | WatchOutput::Progress { .. }) => {}
            }
        }
    }
}

/// etcd answers Unknown to all errors of these services. Here temporary errors keep their code,
/// so that clients try again. The original error stays as the source, which is not sent.
pub fn final_errors_are_unknown(status: Status) -> Status {
    match status.code() {
        Code::Unavailable | Code::ResourceExhausted | Code::Cancelled => status,
        _ => {
            let mut unknown = Status::unknown(status.message());
            unknown.set_source(std::sync::Arc::new(status));
            unknown
        }
    }
}

/// The prefix of all keys of a queue.
pub fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// All keys of a queue.
pub fn range(prefix: &Bytes) -> KeyRange {
    KeyRange { key: prefix.clone(), end: end(prefix) }
}

/// The request for the key of a queue that was created first.
pub fn first(prefix: &Bytes) -> pb::RangeRequest {
    pb::RangeRequest {
        key: prefix.clone(),
        range_end: end(prefix),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..Default::default()
    }
}

/// The transaction that puts a key if it was created at `revision`.
pub fn put_if(put: pb::PutRequest, revision: Revision) -> pb::TxnRequest {
    let compare = vec![created_at(&put.key, revision)];
    pb::TxnRequest { compare, success: operations([Request::RequestPut(put)]), failure: Vec::new() }
}

/// The transaction that deletes a key if it was created at `revision`.
pub fn delete_if(key: &Bytes, revision: Revision) -> pb::TxnRequest {
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    pb::TxnRequest {
        compare: vec![created_at(key, revision)],
        success: operations([Request::RequestDeleteRange(delete)]),
        failure: Vec::new(),
    }
}

/// The end of the range of a queue's keys. The prefix ends with a slash, and `0` is the byte after
/// that.
fn end(prefix: &Bytes) -> Bytes {
    [&prefix[..prefix.len() - 1], b"0"].concat().into()
}

fn get(key: &Bytes) -> pb::RangeRequest {
    pb::RangeRequest { key: key.clone(), ..Default::default() }
}

/// The comparison that a key was created at `revision`. Revision 0 stands for a key that does not
/// exist.
fn created_at(key: &Bytes, revision: Revision) -> pb::Compare {
    pb::Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Default::default()
    }
}

fn operations(requests: impl IntoIterator<Item = Request>) -> Vec<pb::RequestOp> {
    requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect()
}

/// The first key of a read within a transaction; `None` if it has none, or is no read.
fn first_of(response: pb::ResponseOp) -> Option<KeyValue> {
    match response.response {
        Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
        _ => None,
    }
}
