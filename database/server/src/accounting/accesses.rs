//! The keys that a call has read or changed, as its request and its response show them.

use bytes::Bytes;
use prost::Message;
use synod_api::RpcMethod;

use crate::proto::etcdserverpb::request_op::Request;
use crate::proto::etcdserverpb::{ResponseHeader, TxnRequest};
use crate::proto::load::Kind;

/// One read, put or deletion.
pub struct Access<'r> {
    pub kind: Kind,
    pub key: &'r Bytes,
    /// The end of its range, as in a request.
    pub end: &'r [u8],
    /// The lease of a put; 0 for none.
    pub lease: i64,
    /// The number of keys that it has deleted, if it is a deletion and that is known.
    pub deleted: Option<i64>,
    /// The bytes of its key, and of its value or the end of its range.
    pub bytes_in: usize,
    /// The bytes of its part of the response; 0 if that is not known.
    pub bytes_out: usize,
}

/// What a call has answered, as far as its accesses depend on it.
#[derive(Clone, Copy)]
pub enum Response<'r> {
    /// There is no response, as after a failure. Either branch of a transaction may have run, or
    /// none.
    Unknown,
    Encoded(&'r Bytes),
    /// The size of a response to a read.
    Sized(usize),
}

// The parts of responses that matter here. Decoding the real messages would allocate for every key.

/// The header, which is the first field of every response of etcd's services.
#[derive(Message)]
pub struct AnyResponse {
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

#[derive(Message)]
struct DeleteResponse {
    #[prost(int64, tag = "2")]
    deleted: i64,
}

#[derive(Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    responses: Vec<ResponseOp>,
}

/// A part of a transaction's response. The one field that is set stays encoded.
#[derive(Message)]
struct ResponseOp {
    #[prost(bytes = "bytes", optional, tag = "1")]
    range: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "2")]
    put: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    delete: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "4")]
    txn: Option<Bytes>,
}

/// The request of a method that names keys; `None` for other methods and for malformed requests.
pub fn decode(method: RpcMethod, message: &Bytes) -> Option<Request> {
    let message = || message.clone();
    let request = match method {
        RpcMethod::Range | RpcMethod::RangeStream => Message::decode(message()).map(Request::RequestRange),
        RpcMethod::Put => Message::decode(message()).map(Request::RequestPut),
        RpcMethod::DeleteRange => Message::decode(message()).map(Request::RequestDeleteRange),
        RpcMethod::Txn => Message::decode(message()).map(Request::RequestTxn),
        _ => return None,
    };
    request.ok()
}

/// Visits the accesses of a request, in their order.
pub fn visit<'r>(request: &'r Request, response: Response<'_>, each: &mut impl FnMut(Access<'r>)) {
    let (encoded, bytes_out) = match response {
        Response::Unknown => (None, 0),
        Response::Encoded(bytes) => (Some(bytes), bytes.len()),
        Response::Sized(bytes) => (None, bytes),
    };
    let access = |kind, key: &'r Bytes, end: &'r [u8]| Access {
        kind,
        key,
        end,
        lease: 0,
        deleted: None,
        bytes_in: key.len() + end.len(),
        bytes_out,
    };
    match request {
        Request::RequestRange(range) => each(access(Kind::Reads, &range.key, &range.range_end)),
        Request::RequestPut(put) => {
            let bytes_in = put.key.len() + put.value.len();
            each(Access { lease: put.lease, bytes_in, ..access(Kind::Puts, &put.key, &[]) });
        }
        Request::RequestDeleteRange(delete) => {
            let deleted = decoded::<DeleteResponse>(encoded).map(|response| response.deleted);
            each(Access { deleted, ..access(Kind::Deletions, &delete.key, &delete.range_end) });
        }
        Request::RequestTxn(txn) => visit_txn(txn, decoded(encoded), each),
    }
}

/// Visits the branch that has run, or both branches if there is no response.
fn visit_txn<'r>(txn: &'r TxnRequest, response: Option<TxnResponse>, each: &mut impl FnMut(Access<'r>)) {
    let Some(TxnResponse { succeeded, responses }) = response else {
        let requests = txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref());
        for request in requests {
            visit(request, Response::Unknown, each);
        }
        return;
    };
    let branch = if succeeded { &txn.success } else { &txn.failure };
    for (op, response) in branch.iter().zip(responses) {
        let encoded = response.range.or(response.put).or(response.delete).or(response.txn);
        if let Some(request) = &op.request {
            visit(request, encoded.as_ref().map_or(Response::Unknown, Response::Encoded), each);
        }
    }
}

/// Decodes a message; `None` if there is none, or it is malformed.
pub fn decoded<M: Message + Default>(encoded: Option<&Bytes>) -> Option<M> {
    M::decode(encoded?.clone()).ok()
}

/// The longest prefix that all keys of a range have. As in a request, an empty `end` stands for the
/// key alone, and a zero byte for all keys from it on.
pub fn prefix_of<'k>(key: &'k [u8], end: &[u8]) -> &'k [u8] {
    let common = key.iter().zip(end).take_while(|(one, other)| one == other).count();
    match (&key[common..], &end[common..]) {
        _ if end.is_empty() => key,
        _ if end == b"\0" => &[],
        // The usual range of a prefix, such as from `ab` to `ac`. No key in it begins with `ac`.
        ([last, ..], [next]) if last.checked_add(1) == Some(*next) => &key[..=common],
        _ => &key[..common],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_counts_for_the_prefix_of_all_its_keys() {
        let ranges = [
            ("/a/b", "", "/a/b"),
            ("/a/", "/a0", "/a/"),
            ("/a/page\0", "/a0", "/a/"),
            ("/a/b", "/a/d", "/a/"),
            ("/a", "/a\0", "/a"),
            ("/a", "\0", ""),
            ("\0", "\0", ""),
        ];
        for (key, end, prefix) in ranges {
            assert_eq!(prefix_of(key.as_bytes(), end.as_bytes()), prefix.as_bytes(), "{key:?} {end:?}");
        }
    }
}
