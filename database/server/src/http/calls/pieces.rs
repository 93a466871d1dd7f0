//! Responses that are sent in pieces. The pieces of a large range form one message. In a snapshot,
//! a streamed range, a recording and an observed election, each piece is a message of its own. A
//! piece is made when the client has read enough of those before.

use bytes::Bytes;
use synod_grpc::{Code as ResetCode, Connection, StreamId};
use tonic::{Code, Status};

use super::pending::Pending;
use super::{CallState, Calls, send_message};
use crate::api::closed_early;
use crate::api::range_pieces::STREAM_END;
use crate::http::counters::ActiveRpc;
use crate::member_api::{MemberApi, Pieces, RequestError};
use crate::proto::etcdserverpb as pb;

impl<B: MemberApi> Calls<B> {
    pub(super) fn start_pieces(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        rpc: ActiveRpc,
        pieces: Pieces,
        state: CallState<B>,
    ) {
        http.begin_answer(stream);
        self.pending.push(Pending::piece(stream, pieces));
        self.insert(stream, rpc, state);
    }

    /// Sends a piece, and waits for the next one from `pieces`. `piece` is `None` if that channel
    /// has closed.
    pub(super) fn send_piece(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        piece: Option<Result<Bytes, RequestError>>,
        pieces: Pieces,
    ) {
        let mut call = self.open.get_mut(&stream);
        if let Some(call) = &mut call
            && let Some(entry) = &mut call.rpc.entry
            && let Some(Ok(piece)) = &piece
        {
            entry.bytes_out += piece.len();
        }

        match (call.map(|call| &mut call.state), piece) {
            (Some(CallState::SendingRange { bytes_left }), Some(Ok(piece))) if piece.len() <= *bytes_left => {
                *bytes_left -= piece.len();
                let is_last = *bytes_left == 0;
                self.count_sent(piece.len());
                http.message_part(stream, piece);
                if is_last {
                    return self.end(http, stream, &Status::ok(""));
                }
            }
            (Some(CallState::SendingRange { .. }), _) => {
                // The announced message cannot be completed. Only a reset signals that to the
                // client.
                http.reset(stream, ResetCode::INTERNAL_ERROR);
                if let Some(call) = self.remove(stream) {
                    call.rpc.end(Code::Internal);
                }
                return;
            }
            (Some(CallState::StreamingRange { .. }), Some(Ok(message))) => {
                if message == STREAM_END {
                    return self.end(http, stream, &Status::ok(""));
                }
                self.count_sent(http.shared_message(stream, &[], &message));
                self.dispatch.edge.metrics.rpc.streams().range_responses.add(1);
            }
            // A channel that closes without `STREAM_END` has lost its task, as by a panic.
            (Some(CallState::StreamingRange { .. }), None) => {
                return self.end(http, stream, &Status::internal("synod: the range was not read to its end"));
            }
            (Some(CallState::SendingSnapshot), Some(Ok(blob))) => {
                // The size of the rest is not known, and clients read to the end. As in etcd there
                // is no header: the member's present revision is not that of the snapshot.
                let mut response = pb::FullSnapshotResponse::default();
                response.blob = blob;
                response.version = self.dispatch.edge.backend.etcd_version().storage().unwrap_or_default();
                self.count_sent(send_message(http, stream, &response));
            }
            (Some(CallState::SendingSnapshot | CallState::StreamingRange { .. }), Some(Err(error))) => {
                return self.end(http, stream, &error.into());
            }
            (Some(CallState::SendingSnapshot), None) => return self.end(http, stream, &Status::ok("")),
            (Some(CallState::Observing { .. }), Some(Ok(leader))) => {
                self.count_sent(http.shared_message(stream, &[], &leader));
            }
            (Some(CallState::Observing { .. }), _) => return self.end(http, stream, &closed_early()),
            (Some(CallState::Recording), Some(Ok(records))) => {
                self.count_sent(http.shared_message(stream, &[], &records));
                self.dispatch.edge.metrics.rpc.streams().record_responses.add(1);
            }
            (Some(CallState::Recording), _) => return self.end(http, stream, &Status::ok("")),
            // The client has reset the stream. Dropping the receiver stops the sender.
            _ => return,
        }
        self.wait_for(http, stream, Some(Pending::piece(stream, pieces)));
    }
}
