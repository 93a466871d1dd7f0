//! Converts the store's requests into wire messages, and the source's responses back.

use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::{etcdserverpb as pb, mvccpb};
use synod_storage::mvcc;

pub fn revision(header: Option<pb::ResponseHeader>) -> mvcc::Revision {
    header.unwrap_or_default().revision
}

pub fn range_request(request: &mvcc::RangeRequest) -> pb::RangeRequest {
    pb::RangeRequest {
        key: request.range.key.clone(),
        range_end: request.range.end.clone(),
        limit: request.limit,
        revision: request.revision,
        // The store's enumerations have etcd's order.
        sort_order: request.sort_order as i32,
        sort_target: request.sort_target as i32,
        serializable: false,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    }
}

pub fn put_request(request: &mvcc::PutRequest) -> pb::PutRequest {
    let mvcc::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = request.clone();
    pb::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }
}

pub fn delete_request(request: &mvcc::DeleteRequest) -> pb::DeleteRangeRequest {
    let mvcc::DeleteRequest { range, prev_kv } = request.clone();
    pb::DeleteRangeRequest { key: range.key, range_end: range.end, prev_kv }
}

pub fn txn_request(request: &mvcc::TxnRequest) -> pb::TxnRequest {
    let operation = |operation: &mvcc::RequestOp| pb::RequestOp {
        request: Some(match operation {
            mvcc::RequestOp::Range(request) => Request::RequestRange(range_request(request)),
            mvcc::RequestOp::Put(request) => Request::RequestPut(put_request(request)),
            mvcc::RequestOp::Delete(request) => Request::RequestDeleteRange(delete_request(request)),
            mvcc::RequestOp::Txn(request) => Request::RequestTxn(txn_request(request)),
        }),
    };
    pb::TxnRequest {
        compare: request.compare.iter().map(comparison).collect(),
        success: request.success.iter().map(operation).collect(),
        failure: request.failure.iter().map(operation).collect(),
    }
}

fn comparison(compare: &mvcc::Compare) -> pb::Compare {
    use pb::compare::{CompareTarget as Target, TargetUnion as Union};
    let mvcc::Compare { range, result, target } = compare.clone();
    let (target, operand) = match target {
        mvcc::CompareTarget::Version(number) => (Target::Version, Union::Version(number)),
        mvcc::CompareTarget::Create(number) => (Target::Create, Union::CreateRevision(number)),
        mvcc::CompareTarget::Mod(number) => (Target::Mod, Union::ModRevision(number)),
        mvcc::CompareTarget::Value(value) => (Target::Value, Union::Value(value)),
        mvcc::CompareTarget::Lease(id) => (Target::Lease, Union::Lease(id)),
    };
    pb::Compare {
        result: result as i32,
        target: target.into(),
        key: range.key,
        range_end: range.end,
        target_union: Some(operand),
    }
}

fn key_value(kv: mvccpb::KeyValue) -> mvcc::KeyValue {
    let mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
    mvcc::KeyValue { key, value, create_revision, mod_revision, version, lease }
}

pub fn event(event: mvccpb::Event) -> mvcc::Event {
    let is_put = event.r#type() == mvccpb::event::EventType::Put;
    let kind = if is_put { mvcc::EventKind::Put } else { mvcc::EventKind::Delete };
    mvcc::Event { kind, kv: key_value(event.kv.unwrap_or_default()), prev_kv: event.prev_kv.map(key_value) }
}

pub fn range_response(pb::RangeResponse { kvs, more, count, .. }: pb::RangeResponse) -> mvcc::RangeResponse {
    mvcc::RangeResponse { kvs: kvs.into_iter().map(key_value).collect(), more, count }
}

pub fn put_response(response: pb::PutResponse) -> mvcc::PutResponse {
    mvcc::PutResponse { prev_kv: response.prev_kv.map(key_value) }
}

pub fn delete_response(response: pb::DeleteRangeResponse) -> mvcc::DeleteResponse {
    mvcc::DeleteResponse {
        deleted: response.deleted,
        prev_kvs: response.prev_kvs.into_iter().map(key_value).collect(),
    }
}

pub fn txn_response(response: pb::TxnResponse) -> mvcc::TxnResponse {
    let responses =
        response.responses.into_iter().filter_map(|operation| operation.response).map(response_op);
    mvcc::TxnResponse { succeeded: response.succeeded, responses: responses.collect() }
}

fn response_op(response: Response) -> mvcc::ResponseOp {
    use mvcc::ResponseOp::*;
    match response {
        Response::ResponseRange(range) => {
            Range { revision: revision(range.header), response: range_response(range) }
        }
        Response::ResponsePut(put) => Put { revision: revision(put.header), response: put_response(put) },
        Response::ResponseDeleteRange(delete) => {
            Delete { revision: revision(delete.header), response: delete_response(delete) }
        }
        Response::ResponseTxn(txn) => Txn { revision: revision(txn.header), response: txn_response(txn) },
    }
}

#[cfg(test)]
mod tests {
    use mvcc::{CompareResult::*, CompareTarget as Target, SortOrder, SortTarget};

    use super::*;

    #[test]
    fn every_value_of_an_enumeration_reaches_the_source_as_it_was() {
        let targets = [
            Target::Version(1),
            Target::Create(2),
            Target::Mod(3),
            Target::Value("v".into()),
            Target::Lease(4),
        ];
        let compare = |(target, result)| mvcc::Compare { range: mvcc::KeyRange::prefix("k"), result, target };
        let sorts =
            [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];
        let orders = [SortOrder::None, SortOrder::Ascend, SortOrder::Descend].into_iter().cycle();
        let range =
            |(sort_target, sort_order)| mvcc::RangeRequest { sort_target, sort_order, ..Default::default() };
        let request = mvcc::TxnRequest {
            compare: targets.into_iter().zip([Equal, Greater, Less, NotEqual, Equal]).map(compare).collect(),
            success: sorts.into_iter().zip(orders).map(range).map(mvcc::RequestOp::Range).collect(),
            failure: Vec::new(),
        };
        assert_eq!(synod_datadir::requests::txn_request(txn_request(&request)), request);
    }
}
