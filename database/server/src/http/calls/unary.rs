//! Calls with one request message. This file collects that message, passes it to the method's
//! handler, and sends the response if that is a single message too.

use bytes::Bytes;
use futures_util::FutureExt as _;
use synod_grpc::{Connection, Encoding, MessageError, Messages, Request, StreamId};
use tonic::{Code, Status};

use super::pending::{Completed, Pending};
use super::{Call, CallState, Calls, StreamingCall, end};
use crate::api::range_pieces::RangeMessage;
use crate::http::counters::ActiveRpc;
use crate::http::dispatch::Dispatched;
use crate::http::methods::{self, Handler};
use crate::member_api::{Credentials, MemberApi, SnapshotFormat};

/// A request message that is arriving, with the values from its head that are needed later.
#[derive(Default)]
pub struct PartialRequest {
    /// The decoder of the received bytes.
    messages: Messages,
    /// The first message, once it is complete.
    message: Option<Bytes>,
    /// The bytes received so far, or more if the message was compressed.
    pub bytes: usize,
    /// The response that it gets when it has arrived, if its call was not admitted.
    pub refusal: Option<Status>,
    /// Present while authentication is enabled.
    credentials: Option<Credentials>,
    /// The format, if this is a request for a snapshot.
    snapshot_format: SnapshotFormat,
    /// The shards that the snapshot shall leave out, as the header names them.
    lost_shards: Option<Bytes>,
    /// Whether it comes from a version of Synod's own client.
    is_synod: bool,
    /// Whether the response, if it is a stream, ends when there has been no leader for long.
    requires_leader: bool,
}

impl PartialRequest {
    /// A request with this head.
    pub fn new(
        head: &Request,
        encoding: Encoding,
        credentials: Option<Credentials>,
        requires_leader: bool,
    ) -> Self {
        Self {
            messages: Messages::encoded(encoding),
            credentials,
            snapshot_format: snapshot_format(head),
            lost_shards: head.field("lost-shards").map(Bytes::copy_from_slice),
            is_synod: is_synod(head),
            requires_leader,
            ..Self::default()
        }
    }

    pub fn push(&mut self, data: Bytes, bytes_max: usize) -> Result<(), Status> {
        self.bytes += data.len();
        self.messages.push(data);
        if self.message.is_none() {
            self.message = self.messages.next(bytes_max).map_err(message_status)?;
            self.bytes = self.bytes.max(self.message.as_ref().map_or(0, Bytes::len));
        }
        Ok(())
    }

    fn finish(self) -> Result<Bytes, Status> {
        if let Some(refusal) = self.refusal {
            return Err(refusal);
        }
        self.messages.end().map_err(message_status)?;
        self.message.ok_or_else(|| Status::internal("grpc: the request has no message"))
    }
}

impl<B: MemberApi> Calls<B> {
    /// Hands a request that has arrived in full to its handler.
    pub(super) fn respond(&mut self, http: &mut Connection, stream: StreamId) {
        let Some(Call { rpc, state: CallState::Receiving(mut request) }) = self.remove(stream) else {
            return;
        };
        // Authentication may have been enabled since the request began.
        let is_guarded = self.dispatch.edge.backend.is_guarded();
        let mut credentials = request.credentials.take();
        if credentials.is_none() && is_guarded {
            credentials = Some(self.credentials.clone());
        }
        let PartialRequest { snapshot_format, is_synod, requires_leader, .. } = request;
        let lost_shards = request.lost_shards.take();
        let message = match request.finish() {
            Ok(message) => message,
            Err(status) => return self.reject(http, stream, rpc, &status),
        };
        // A summary of the member's status needs no user.
        if credentials.is_some() && methods::is_summary(rpc.method, &message) {
            credentials = None;
        }

        let dispatch = &self.dispatch;
        let caller = |credentials: Option<_>| credentials.map(|found| dispatch.identify(rpc.method, found));
        // The arms for the methods whose response is a stream return at once.
        let dispatched = match methods::handler(rpc.method) {
            Handler::Unary(handler) => match credentials {
                // Earlier versions of Synod's commands ask for the status without a login, and must
                // not be refused.
                Some(found)
                    if is_synod && found.token.is_none() && methods::is_for_status(rpc.method, &message) =>
                {
                    Ok(dispatch.for_status(rpc.method, message, found))
                }
                credentials => dispatch.unary(rpc.method, handler, message, caller(credentials)),
            },
            Handler::InLine(handler) => {
                dispatch.in_line(rpc.method, handler, message, rpc.deadline, caller(credentials))
            }
            Handler::Range => dispatch.range(message, caller(credentials)),
            Handler::RangeStream => {
                let call = StreamingCall::Range(message);
                return self.identify_and_start(http, stream, rpc, call, credentials);
            }
            Handler::HealthWatch => return self.start_health_watch(http, stream, rpc, message),
            Handler::Snapshot => {
                let call = StreamingCall::Snapshot(snapshot_format, lost_shards);
                return self.identify_and_start(http, stream, rpc, call, credentials);
            }
            Handler::Observe => {
                let call = StreamingCall::Observe { request: message, requires_leader };
                return self.identify_and_start(http, stream, rpc, call, credentials);
            }
            Handler::Record => {
                let call = StreamingCall::Record(message);
                return self.identify_and_start(http, stream, rpc, call, credentials);
            }
            Handler::Watch | Handler::LeaseKeepAlive => {
                unreachable!("expected a method with one request message, found {:?}", rpc.method)
            }
        };

        match dispatched {
            Ok(dispatched) => self.answer_or_wait(http, stream, rpc, dispatched),
            Err(status) => self.reject(http, stream, rpc, &status),
        }
    }

    /// Sends the response if it is ready. Otherwise it keeps the call open, to be answered later.
    fn answer_or_wait(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        rpc: ActiveRpc,
        dispatched: Dispatched,
    ) {
        match dispatched {
            Dispatched::Ready(response, entry) => {
                let bytes = http.answer(stream, |out| response.encode(out));
                self.count_sent(bytes);
                if let Some(entry) = entry {
                    entry.end_sized(Ok(bytes));
                }
                rpc.end(Code::Ok);
            }
            Dispatched::Pending(response) => {
                self.pending.push(Pending::Response(stream, response));
                self.insert(stream, rpc, CallState::Responding);
            }
            Dispatched::LargeRange(response, task) => {
                let completed = response.map(move |response| Completed::Range(stream, response));
                self.pending.push(Pending::other(completed));
                self.insert(stream, rpc, CallState::ReadingRange { _task: task });
            }
            // The call waits in line, for example for a lock.
            Dispatched::InLine(response, client) => {
                self.pending.push(Pending::Response(stream, response));
                self.insert(stream, rpc, CallState::InLine { _client: client });
            }
        }
    }

    /// Sends the response of a call. That of any method comes as a `RangeMessage`, which is `Whole`
    /// except for a large range. It does nothing if the client has reset the stream.
    pub(super) fn send_response(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        response: Result<RangeMessage, Status>,
    ) {
        let Some(Call { rpc, .. }) = self.remove(stream) else { return };
        match response {
            Ok(RangeMessage::Whole(message)) => {
                http.begin_answer(stream);
                let bytes = http.shared_message(stream, &[], &message);
                http.finish(stream, 0, "");
                self.count_sent(bytes);
                rpc.end(Code::Ok);
            }
            Ok(RangeMessage::InPieces { bytes, pieces }) => {
                let state = CallState::SendingRange { bytes_left: bytes as usize };
                self.start_pieces(http, stream, rpc, pieces, state);
                http.begin_message(stream, bytes);
            }
            Err(status) => end(http, stream, rpc, &status),
        }
    }
}

/// How the messages of a request are encoded. Responses are never compressed.
pub(super) fn encoding(head: &Request) -> Result<Encoding, Status> {
    match head.field("grpc-encoding") {
        None | Some(b"" | b"identity") => Ok(Encoding::Identity),
        Some(b"gzip") => Ok(Encoding::Gzip),
        Some(other) => Err(Status::unimplemented(format!(
            "grpc: Decompressor is not installed for grpc-encoding {:?}",
            String::from_utf8_lossy(other)
        ))),
    }
}

fn is_synod(head: &Request) -> bool {
    head.field("user-agent").is_some_and(|agent| agent.starts_with(b"synod/"))
}

/// The format in which a client gets a snapshot. `synod snapshot save` asks for Synod's format. Its
/// older versions send no such header, and are recognized by their user agent. All other clients
/// get etcd's format.
fn snapshot_format(head: &Request) -> SnapshotFormat {
    match head.field("snapshot-format") {
        Some(b"synod") => SnapshotFormat::Synod,
        None if is_synod(head) => SnapshotFormat::Synod,
        _ => SnapshotFormat::Etcd,
    }
}

/// Parses the header `lost-shards`. It has the log index of a plan, and then the ranks of shards in
/// that plan's map, separated by commas.
pub(super) fn lost_shards(value: &[u8]) -> Result<(u64, Vec<usize>), Status> {
    let parse = || {
        let mut numbers = str::from_utf8(value).ok()?.split(',');
        let planned = numbers.next()?.parse().ok()?;
        let ranks = numbers.map(|rank| rank.parse().ok()).collect::<Option<_>>()?;
        Some((planned, ranks))
    };
    parse().ok_or_else(|| {
        Status::invalid_argument("synod: expected numbers and commas in the header lost-shards")
    })
}

/// The status that Go's gRPC sends for a message that it cannot read.
pub(super) fn message_status(error: MessageError) -> Status {
    match error {
        MessageError::TooLarge { found, bytes_max } => Status::resource_exhausted(format!(
            "grpc: received message larger than max ({found} vs. {bytes_max})"
        )),
        MessageError::Compressed => {
            Status::internal("grpc: compressed flag set with identity or empty encoding")
        }
        MessageError::Inflated { found, bytes_max } => Status::resource_exhausted(format!(
            "grpc: received message after decompression larger than max ({found} vs. {bytes_max})"
        )),
        MessageError::Damaged => {
            Status::internal("grpc: failed to decompress the received message: it is not gzip's")
        }
        MessageError::Truncated => Status::internal("grpc: the request ended within a message"),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn a_compressed_request_counts_with_all_that_it_holds() {
        let mut data = Vec::new();
        let message = vec![7; 100_000];
        let mut encoder = flate2::bufread::GzEncoder::new(&message[..], flate2::Compression::fast());
        encoder.read_to_end(&mut data).unwrap();
        let data = [&[1][..], &(data.len() as u32).to_be_bytes(), &data].concat();
        let mut request = PartialRequest::new(&Request::default(), Encoding::Gzip, None, false);
        request.push(data.into(), 1 << 20).unwrap();
        assert_eq!((request.bytes, request.finish().unwrap()), (100_000, message.into()));
    }

    #[test]
    fn an_unknown_encoding_is_refused_by_name() {
        let head = |encoding: &'static str| Request {
            fields: vec![("grpc-encoding".into(), encoding.into())],
            ..Request::default()
        };
        assert_eq!(encoding(&Request::default()).unwrap(), Encoding::Identity);
        assert_eq!(encoding(&head("gzip")).unwrap(), Encoding::Gzip);
        let refused = encoding(&head("deflate")).unwrap_err();
        let text = "grpc: Decompressor is not installed for grpc-encoding \"deflate\"";
        assert_eq!((refused.code(), refused.message()), (Code::Unimplemented, text));
    }
}
