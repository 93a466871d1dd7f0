//! Validation of requests, without any state. The checks are in etcd's order, since the first
//! failure determines the error.
//!
//! The longest of a transaction's three lists must fit its budget of operations, and a nested
//! transaction gets what its parent's longest list has left. So the depth is bounded, too. A branch
//! that writes a key twice is refused by the store, after these checks.

use prost::Message;
use prost::encoding::encoded_len_varint;

use super::errors::{self, ApiError};
use super::limits::{LOGGED_BYTES_MAX, Limits};
use crate::proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, compare, range_request,
    request_op::Request,
};

/// etcd applies its limit to the entry of its log. Besides the request and its length, that has
/// these bytes: a header with the request's id, and a tag.
const ETCD_ENVELOPE_BYTES: usize = 14;

/// The key is not empty, and the sort options are known.
pub fn range(request: &RangeRequest) -> Result<(), ApiError> {
    key(&request.key)?;
    let order = range_request::SortOrder::try_from(request.sort_order);
    let target = range_request::SortTarget::try_from(request.sort_target);
    if order.is_err() || target.is_err() { Err(errors::INVALID_SORT_OPTION) } else { Ok(()) }
}

/// The key is not empty, and the request gives no value or lease while it asks to keep the present
/// one.
pub fn put(request: &PutRequest) -> Result<(), ApiError> {
    key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(errors::VALUE_PROVIDED);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(errors::LEASE_PROVIDED);
    }
    Ok(())
}

/// The key is not empty.
pub fn delete(request: &DeleteRangeRequest) -> Result<(), ApiError> {
    key(&request.key)
}

/// The transaction fits its budget, and all its operations are valid.
pub fn txn(request: &TxnRequest, operations_max: usize) -> Result<(), ApiError> {
    let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
    let Some(remaining) = operations_max.checked_sub(longest) else {
        return Err(errors::TOO_MANY_OPERATIONS);
    };
    request.compare.iter().try_for_each(comparison)?;
    request.success.iter().chain(&request.failure).try_for_each(|op| operation(op, remaining))
}

/// The request fits into the log.
pub fn size(request: &impl Message, limits: &Limits) -> Result<(), ApiError> {
    let bytes = request.encoded_len();
    let entry_bytes = ETCD_ENVELOPE_BYTES + encoded_len_varint(bytes as u64) + bytes;
    if entry_bytes > limits.request_bytes_max.min(LOGGED_BYTES_MAX) {
        Err(errors::REQUEST_TOO_LARGE)
    } else {
        Ok(())
    }
}

/// Checks an operation of a transaction. `remaining` is the budget of a nested transaction.
fn operation(op: &RequestOp, remaining: usize) -> Result<(), ApiError> {
    match &op.request {
        Some(Request::RequestRange(request)) => range(request),
        Some(Request::RequestPut(request)) => put(request),
        Some(Request::RequestDeleteRange(request)) => delete(request),
        Some(Request::RequestTxn(request)) => txn(request, remaining),
        None => Err(errors::KEY_NOT_FOUND),
    }
}

/// The key is not empty, and the result and the target are known. This differs from etcd, where a
/// comparison with an unknown result holds: a condition that is not understood must not let the
/// transaction pass.
fn comparison(compare: &Compare) -> Result<(), ApiError> {
    key(&compare.key)?;
    let result = compare::CompareResult::try_from(compare.result);
    let target = compare::CompareTarget::try_from(compare.target);
    if result.is_err() || target.is_err() { Err(errors::UNKNOWN_COMPARE) } else { Ok(()) }
}

fn key(key: &[u8]) -> Result<(), ApiError> {
    if key.is_empty() { Err(errors::EMPTY_KEY) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_no_record_of_the_log_holds_is_too_large_whatever_the_limit() {
        let limits = Limits { request_bytes_max: 60_000_000, ..Limits::default() };
        let put =
            |bytes| PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..PutRequest::default() };
        assert_eq!(size(&put(16_000_000), &limits), Ok(()));
        assert_eq!(size(&put(16 << 20), &limits), Err(errors::REQUEST_TOO_LARGE));
    }
}
