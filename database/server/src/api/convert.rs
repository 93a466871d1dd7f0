//! Conversions between wire messages and the store's types. They copy no keys or values.
//!
//! [`check`](super::check) has refused unknown values of enumerations; any that are left become the
//! first value. A comparison whose operand does not match its target compares with zero or the
//! empty value, as in etcd.

use synod_storage::mvcc;

use crate::member_api::Consistency;
use crate::proto::etcdserverpb as pb;
use crate::proto::mvccpb;
use pb::request_op::Request;
use pb::response_op::Response;

pub use synod_datadir::requests::{delete_request, put_request, range_request, txn_request};

/// The consistency of a read.
pub fn consistency(serializable: bool) -> Consistency {
    if serializable { Consistency::Serializable } else { Consistency::Linearizable }
}

/// The consistency of a transaction that only reads; `None` if it writes. It is serializable if it
/// has ranges and all of them are, so one that only compares is linearizable.
pub fn read_only(request: &pb::TxnRequest) -> Option<Consistency> {
    let mut reads = Reads::default();
    let only_reads = reads.visit(request);
    only_reads.then(|| consistency(reads.has_range && !reads.has_linearizable_range))
}

/// Converts the response to a range request.
pub fn range_response(
    header: Option<pb::ResponseHeader>,
    response: mvcc::RangeResponse,
) -> pb::RangeResponse {
    let kvs = response.kvs.into_iter().map(key_value).collect();
    pb::RangeResponse { header, kvs, more: response.more, count: response.count }
}

/// Converts the response to a put.
pub fn put_response(header: Option<pb::ResponseHeader>, response: mvcc::PutResponse) -> pb::PutResponse {
    pb::PutResponse { header, prev_kv: response.prev_kv.map(key_value) }
}

/// Converts the response to a deletion.
pub fn delete_response(
    header: Option<pb::ResponseHeader>,
    response: mvcc::DeleteResponse,
) -> pb::DeleteRangeResponse {
    let prev_kvs = response.prev_kvs.into_iter().map(key_value).collect();
    pb::DeleteRangeResponse { header, deleted: response.deleted, prev_kvs }
}

/// Converts the response to a transaction. The headers inside have only a revision, and those of
/// nested transactions not even that, as in etcd.
pub fn txn_response(header: Option<pb::ResponseHeader>, response: mvcc::TxnResponse) -> pb::TxnResponse {
    let responses = response.responses.into_iter().map(operation_response).collect();
    pb::TxnResponse { header, succeeded: response.succeeded, responses }
}

/// Converts a key with its value.
pub fn key_value(kv: mvcc::KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

/// Converts an event, with the previous value only if `prev_kv` is set. Other watchers share the
/// event, so this clones references to its keys and values.
pub fn event(event: &mvcc::Event, prev_kv: bool) -> mvccpb::Event {
    let kind = match event.kind {
        mvcc::EventKind::Put => mvccpb::event::EventType::Put,
        mvcc::EventKind::Delete => mvccpb::event::EventType::Delete,
    };
    mvccpb::Event {
        r#type: kind.into(),
        kv: Some(key_value(event.kv.clone())),
        prev_kv: if prev_kv { event.prev_kv.clone().map(key_value) } else { None },
    }
}

fn operation_response(response: mvcc::ResponseOp) -> pb::ResponseOp {
    let header = |revision| Some(pb::ResponseHeader { revision, ..Default::default() });
    pb::ResponseOp {
        response: Some(match response {
            mvcc::ResponseOp::Range { revision, response } => {
                Response::ResponseRange(range_response(header(revision), response))
            }
            mvcc::ResponseOp::Put { revision, response } => {
                Response::ResponsePut(put_response(header(revision), response))
            }
            mvcc::ResponseOp::Delete { revision, response } => {
                Response::ResponseDeleteRange(delete_response(header(revision), response))
            }
            mvcc::ResponseOp::Txn { response, .. } => {
                Response::ResponseTxn(txn_response(header(0), response))
            }
        }),
    }
}

/// The reads that were found in a transaction so far.
#[derive(Default)]
struct Reads {
    has_range: bool,
    has_linearizable_range: bool,
}

impl Reads {
    /// Notes the ranges of a transaction and of those nested in it. Returns `false` if it writes.
    fn visit(&mut self, request: &pb::TxnRequest) -> bool {
        request.success.iter().chain(&request.failure).all(|op| match &op.request {
            Some(Request::RequestRange(range)) => {
                self.has_range = true;
                self.has_linearizable_range |= !range.serializable;
                true
            }
            Some(Request::RequestTxn(txn)) => self.visit(txn),
            _ => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_is_shared_has_the_previous_version_only_on_request() {
        let before = mvcc::KeyValue { value: "old".into(), ..Default::default() };
        let shared =
            mvcc::Event { kind: mvcc::EventKind::Put, kv: Default::default(), prev_kv: Some(before) };
        assert!(event(&shared, false).prev_kv.is_none());
        assert_eq!(event(&shared, true).prev_kv.unwrap().value, "old");
    }
}
