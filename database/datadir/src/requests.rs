//! Converts etcd's requests, as its log has them, into the store's types. Clients send the same
//! messages. No keys or values are copied.
//!
//! An unknown value of an enumeration becomes the first value. A comparison whose operand does not
//! match its target compares with zero or the empty value, as in etcd.

use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::request_op::Request;
use synod_storage::mvcc;

/// Converts a range request.
pub fn range_request(request: pb::RangeRequest) -> mvcc::RangeRequest {
    use pb::range_request::{SortOrder, SortTarget};
    let sort_order = match request.sort_order() {
        SortOrder::None => mvcc::SortOrder::None,
        SortOrder::Ascend => mvcc::SortOrder::Ascend,
        SortOrder::Descend => mvcc::SortOrder::Descend,
    };
    let sort_target = match request.sort_target() {
        SortTarget::Key => mvcc::SortTarget::Key,
        SortTarget::Version => mvcc::SortTarget::Version,
        SortTarget::Create => mvcc::SortTarget::Create,
        SortTarget::Mod => mvcc::SortTarget::Mod,
        SortTarget::Value => mvcc::SortTarget::Value,
    };
    mvcc::RangeRequest {
        range: mvcc::KeyRange { key: request.key, end: request.range_end },
        limit: request.limit,
        revision: request.revision,
        sort_order,
        sort_target,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    }
}

/// Converts a put.
pub fn put_request(request: pb::PutRequest) -> mvcc::PutRequest {
    mvcc::PutRequest {
        key: request.key,
        value: request.value,
        lease: request.lease,
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    }
}

/// Converts a deletion.
pub fn delete_request(request: pb::DeleteRangeRequest) -> mvcc::DeleteRequest {
    mvcc::DeleteRequest {
        range: mvcc::KeyRange { key: request.key, end: request.range_end },
        prev_kv: request.prev_kv,
    }
}

/// Converts a transaction. Empty operations are left out.
pub fn txn_request(request: pb::TxnRequest) -> mvcc::TxnRequest {
    let operations = |ops: Vec<pb::RequestOp>| ops.into_iter().filter_map(operation).collect();
    mvcc::TxnRequest {
        compare: request.compare.into_iter().map(comparison).collect(),
        success: operations(request.success),
        failure: operations(request.failure),
    }
}

fn operation(op: pb::RequestOp) -> Option<mvcc::RequestOp> {
    Some(match op.request? {
        Request::RequestRange(request) => mvcc::RequestOp::Range(range_request(request)),
        Request::RequestPut(request) => mvcc::RequestOp::Put(put_request(request)),
        Request::RequestDeleteRange(request) => mvcc::RequestOp::Delete(delete_request(request)),
        Request::RequestTxn(request) => mvcc::RequestOp::Txn(txn_request(request)),
    })
}

fn comparison(compare: pb::Compare) -> mvcc::Compare {
    use pb::compare::{CompareResult, CompareTarget, TargetUnion};
    let result = match compare.result() {
        CompareResult::Equal => mvcc::CompareResult::Equal,
        CompareResult::Greater => mvcc::CompareResult::Greater,
        CompareResult::Less => mvcc::CompareResult::Less,
        CompareResult::NotEqual => mvcc::CompareResult::NotEqual,
    };
    let target = match (compare.target(), compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(version))) => {
            mvcc::CompareTarget::Version(version)
        }
        (CompareTarget::Version, _) => mvcc::CompareTarget::Version(0),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(revision))) => {
            mvcc::CompareTarget::Create(revision)
        }
        (CompareTarget::Create, _) => mvcc::CompareTarget::Create(0),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(revision))) => mvcc::CompareTarget::Mod(revision),
        (CompareTarget::Mod, _) => mvcc::CompareTarget::Mod(0),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => mvcc::CompareTarget::Value(value),
        (CompareTarget::Value, _) => mvcc::CompareTarget::Value(Default::default()),
        (CompareTarget::Lease, Some(TargetUnion::Lease(lease))) => mvcc::CompareTarget::Lease(lease),
        (CompareTarget::Lease, _) => mvcc::CompareTarget::Lease(0),
    };
    mvcc::Compare { range: mvcc::KeyRange { key: compare.key, end: compare.range_end }, result, target }
}
