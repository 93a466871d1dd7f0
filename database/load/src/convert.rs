//! Converts between the API's messages and the *model*: the requests and answers of `synod-check`.
//!
//! One request is both recorded and sent, so a history always matches what the server received.

use bytes::{BufMut, Bytes};
use prost::Message;
use synod_api::{Encoded, RpcMethod, etcdserverpb as wire, mvccpb};
use synod_check::specification::key_value::{
    Answer, Blob, Compare, Operand, Pair, Relation, Reply, Request, Span, SpanEnd,
};
use tonic::Status;
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, StdError};

use crate::value;
use wire::compare::{CompareResult, CompareTarget, TargetUnion};
use wire::request_op::Request as RequestUnion;
use wire::response_op::Response as ResponseUnion;

/// A request as a message of the API.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant is named after its message")]
pub enum Call {
    Put(wire::PutRequest),
    Delete(wire::DeleteRangeRequest),
    Range(wire::RangeRequest),
    Txn(wire::TxnRequest),
    Grant(wire::LeaseGrantRequest),
    Revoke(wire::LeaseRevokeRequest),
}

impl Call {
    /// Converts a request of the model.
    pub fn of(request: &Request) -> Self {
        if let Request::Revoke { lease } = request {
            return Self::Revoke(wire::LeaseRevokeRequest { id: *lease });
        }
        match operation(request) {
            RequestUnion::RequestRange(range) => Self::Range(range),
            RequestUnion::RequestPut(put) => Self::Put(put),
            RequestUnion::RequestDeleteRange(delete) => Self::Delete(delete),
            RequestUnion::RequestTxn(txn) => Self::Txn(txn),
        }
    }

    /// A put of a value that is sent as it is.
    pub fn put(key: String, value: Bytes) -> Self {
        Self::Put(wire::PutRequest { key: key.into(), value, ..Default::default() })
    }

    /// The method that takes the message.
    pub fn rpc_method(&self) -> RpcMethod {
        match self {
            Self::Put(_) => RpcMethod::Put,
            Self::Delete(_) => RpcMethod::DeleteRange,
            Self::Range(_) => RpcMethod::Range,
            Self::Txn(_) => RpcMethod::Txn,
            Self::Grant(_) => RpcMethod::LeaseGrant,
            Self::Revoke(_) => RpcMethod::LeaseRevoke,
        }
    }

    /// Appends the message to a buffer that can grow.
    pub fn encode(&self, out: &mut impl BufMut) {
        let encoded = match self {
            Self::Put(request) => request.encode(out),
            Self::Delete(request) => request.encode(out),
            Self::Range(request) => request.encode(out),
            Self::Txn(request) => request.encode(out),
            Self::Grant(request) => request.encode(out),
            Self::Revoke(request) => request.encode(out),
        };
        encoded.expect("the buffer grows");
    }

    /// Sends the message with tonic, and returns the encoded response.
    pub async fn send<T>(self, transport: T) -> Result<Bytes, Status>
    where
        T: GrpcService<tonic::body::Body>,
        T::ResponseBody: Body<Error: Into<StdError>> + Send + 'static,
    {
        let mut grpc = Grpc::new(transport).max_decoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let mut message = Vec::new();
        let path = PathAndQuery::from_static(self.rpc_method().path());
        self.encode(&mut message);
        let response = grpc.unary(tonic::Request::new(message.into()), path, Encoded).await?;
        Ok(response.into_inner())
    }
}

/// Parses the response to `request`. Returns the answer and the term of the member that sent it.
pub fn answer(request: &Request, message: Bytes) -> Result<(Answer, u64), String> {
    let (header, reply) = match request {
        Request::Range { .. } => reply(ResponseUnion::ResponseRange(decode(message)?))?,
        Request::Put { .. } => reply(ResponseUnion::ResponsePut(decode(message)?))?,
        Request::Delete { .. } => reply(ResponseUnion::ResponseDeleteRange(decode(message)?))?,
        Request::Txn { .. } => reply(ResponseUnion::ResponseTxn(decode(message)?))?,
        Request::Revoke { .. } => (decode::<wire::LeaseRevokeResponse>(message)?.header, Reply::Revoke),
    };
    let header = header.ok_or("the response has no header")?;
    Ok((Answer { revision: unsigned(header.revision), reply }, header.raft_term))
}

pub(crate) fn decode<M: Message + Default>(message: Bytes) -> Result<M, String> {
    M::decode(message).map_err(|error| format!("cannot decode the response: {error}"))
}

/// Converts a request to the form that it has within a transaction.
///
/// # Panics
/// If it revokes a lease, which has no such form.
fn operation(request: &Request) -> RequestUnion {
    let operations = |requests: &[Request]| {
        requests.iter().map(|request| wire::RequestOp { request: Some(operation(request)) }).collect()
    };
    match *request {
        Request::Range { ref span, limit, count_only } => {
            RequestUnion::RequestRange(wire::RangeRequest { limit: signed(limit), count_only, ..range(span) })
        }
        Request::Put { ref key, ref value, lease, return_previous: prev_kv } => {
            let key = Bytes::copy_from_slice(key);
            let value = value::to_wire(value);
            RequestUnion::RequestPut(wire::PutRequest { key, value, lease, prev_kv, ..Default::default() })
        }
        Request::Delete { ref span, return_previous: prev_kv } => {
            let (key, range_end) = ends(span);
            RequestUnion::RequestDeleteRange(wire::DeleteRangeRequest { key, range_end, prev_kv })
        }
        Request::Txn { ref compares, ref success, ref failure } => {
            RequestUnion::RequestTxn(wire::TxnRequest {
                compare: compares.iter().map(compare).collect(),
                success: operations(success),
                failure: operations(failure),
            })
        }
        Request::Revoke { .. } => unreachable!("a transaction cannot revoke a lease"),
    }
}

fn compare(compare: &Compare) -> wire::Compare {
    let (key, range_end) = ends(&compare.span);
    let (target, union) = match &compare.operand {
        Operand::Value(value) => (CompareTarget::Value, TargetUnion::Value(value::to_wire(value))),
        Operand::Version(number) => (CompareTarget::Version, TargetUnion::Version(signed(*number))),
        Operand::CreateRevision(number) => {
            (CompareTarget::Create, TargetUnion::CreateRevision(signed(*number)))
        }
        Operand::ModRevision(number) => (CompareTarget::Mod, TargetUnion::ModRevision(signed(*number))),
        Operand::Lease(lease) => (CompareTarget::Lease, TargetUnion::Lease(*lease)),
    };
    let result = match compare.relation {
        Relation::Equal => CompareResult::Equal,
        Relation::NotEqual => CompareResult::NotEqual,
        Relation::Greater => CompareResult::Greater,
        Relation::Less => CompareResult::Less,
    };
    wire::Compare { result: result.into(), target: target.into(), key, range_end, target_union: Some(union) }
}

/// The API's `key` and `range_end` for a span.
pub fn ends(span: &Span) -> (Bytes, Bytes) {
    // No key is empty, so a zero byte is the smallest key. As `range_end` it means "no end".
    let zero = Bytes::from_static(&[0]);
    let from = if span.from.is_empty() { zero.clone() } else { Bytes::copy_from_slice(&span.from) };
    match &span.end {
        SpanEnd::Single => (from, Bytes::new()),
        SpanEnd::Before(end) => (from, Bytes::copy_from_slice(end)),
        SpanEnd::Unbounded => (from, zero),
    }
}

/// A linearizable read of a span.
pub fn range(span: &Span) -> wire::RangeRequest {
    let (key, range_end) = ends(span);
    wire::RangeRequest { key, range_end, ..Default::default() }
}

/// Splits a response into its header and the model's reply.
fn reply(response: ResponseUnion) -> Result<(Option<wire::ResponseHeader>, Reply), String> {
    Ok(match response {
        ResponseUnion::ResponseRange(wire::RangeResponse { header, kvs, count, .. }) => {
            (header, Reply::Range { count: unsigned(count), pairs: pairs(kvs) })
        }
        ResponseUnion::ResponsePut(put) => (put.header, Reply::Put { previous: put.prev_kv.map(pair) }),
        ResponseUnion::ResponseDeleteRange(wire::DeleteRangeResponse { header, deleted, prev_kvs }) => {
            (header, Reply::Delete { deleted: unsigned(deleted), previous: pairs(prev_kvs) })
        }
        ResponseUnion::ResponseTxn(wire::TxnResponse { header, succeeded, responses }) => {
            let part = |part: wire::ResponseOp| {
                let response = part.response.ok_or("a part of the response is empty")?;
                let (_header, reply) = reply(response)?;
                Ok(reply)
            };
            let replies = responses.into_iter().map(part).collect::<Result<_, String>>()?;
            (header, Reply::Txn { succeeded, replies })
        }
    })
}

/// Converts keys with their metadata.
pub fn pairs(kvs: Vec<mvccpb::KeyValue>) -> Vec<Pair> {
    kvs.into_iter().map(pair).collect()
}

/// Converts a key with its metadata.
pub fn pair(kv: mvccpb::KeyValue) -> Pair {
    Pair {
        key: Blob::from(&kv.key[..]),
        value: value::from_wire(&kv.value),
        create_revision: unsigned(kv.create_revision),
        mod_revision: unsigned(kv.mod_revision),
        version: unsigned(kv.version),
        lease: kv.lease,
    }
}

/// Converts a revision or a count for the API.
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Converts a revision or a count. A negative one becomes a number that no check accepts.
pub fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_the_ends_that_the_wire_gives_them() {
        assert_eq!(ends(&Span::key("k")), ("k".into(), "".into()));
        assert_eq!(ends(&Span::prefix("k")), ("k".into(), "l".into()));
        assert_eq!(ends(&Span::everything()), ("\0".into(), "\0".into()));
    }

    #[test]
    fn a_swap_is_sent_with_its_padding_and_read_without() {
        let request = Request::put_if_unchanged("k", 7, "1-1~20");
        let Call::Txn(txn) = Call::of(&request) else { panic!("a swap is a transaction") };
        let Some(RequestUnion::RequestPut(put)) = &txn.success[0].request else { panic!("it puts") };
        assert_eq!((&put.key[..], put.value.len()), (&b"k"[..], 20));
        assert_eq!(txn.compare[0].target_union, Some(TargetUnion::ModRevision(7)));

        let kv = mvccpb::KeyValue { value: put.value.clone(), ..Default::default() };
        let range = wire::RangeResponse { kvs: vec![kv], count: 1, ..Default::default() };
        let part = wire::ResponseOp { response: Some(ResponseUnion::ResponseRange(range)) };
        let header = Some(wire::ResponseHeader { revision: 9, ..Default::default() });
        let response = wire::TxnResponse { header, succeeded: false, responses: vec![part] };
        let (answer, _) = answer(&request, response.encode_to_vec().into()).expect("it is an answer");
        let Reply::Txn { succeeded: false, replies } = answer.reply else { panic!("it failed") };
        let Reply::Range { pairs, .. } = &replies[0] else { panic!("it reads") };
        assert_eq!((answer.revision, &pairs[0].value[..]), (9, &b"1-1~20"[..]));
    }

    #[test]
    fn a_malformed_response_is_an_error() {
        for (message, expected) in [(&b"\xff\xff"[..], "cannot decode"), (b"", "no header")] {
            let error = answer(&Request::put("k", "v"), message.into()).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
