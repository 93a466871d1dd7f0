//! The futures that an HTTP/2 connection waits for besides its socket. Their set wakes the
//! connection's task once, however many items are ready.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use ::http::Response;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_database::auth::Caller;
use synod_grpc::StreamId;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::Status;

use crate::api::range_pieces::RangeMessage;
use crate::http::methods::ResponseFuture;
use crate::http::plain::Body;
use crate::member_api::{Pieces, RequestError, WatchOutput};

/// A future that a connection waits for. The frequent kinds have variants, which save an
/// allocation.
pub enum Pending {
    /// The response to a call, or to one message of a LeaseKeepAlive stream.
    Response(StreamId, ResponseFuture),
    /// The next output of a watch stream. The receiver moves into the result, and leaves `None`.
    WatchOutput(StreamId, Option<mpsc::UnboundedReceiver<WatchOutput>>),
    Other(BoxFuture<'static, Completed>),
}

/// The result of a [`Pending`]. Receivers are returned, to wait for what comes next.
pub enum Completed {
    Response(StreamId, Result<Bytes, Status>),
    /// The response to a large range, which may come in pieces.
    Range(StreamId, Result<RangeMessage, Status>),
    /// A response without gRPC, with a receiver that resolves when its request is dropped.
    PlainHead(StreamId, Box<Response<Body>>, oneshot::Receiver<()>),
    /// The next data of such a response, with the rest of its body and that receiver.
    PlainData(StreamId, Bytes, Body, oneshot::Receiver<()>),
    /// Such a response is complete, or its request was dropped.
    PlainEnd(StreamId),
    /// A call has waited for the member to join its cluster, with or without success.
    JoinWait(StreamId),
    /// The user of a streaming call was identified.
    Caller(StreamId, Result<Caller, Status>),
    /// The next output of a watch stream; `None` when the member has ended the stream.
    WatchOutput(StreamId, Option<WatchOutput>, mpsc::UnboundedReceiver<WatchOutput>),
    /// The next piece of a response; `None` after the last one.
    Piece(StreamId, Option<Result<Bytes, RequestError>>, Pieces),
    Shutdown,
    /// [`Signals::leaderless`](crate::api::Signals::leaderless) has changed.
    Leaderless(watch::Receiver<bool>),
    /// The member has begun or ceased to send its clients away.
    Shedding,
    /// The calls that were under way when the client was sent away have had their time to finish.
    Shed,
    /// Idle watches are due for a progress notification.
    ProgressTimer,
}

impl Pending {
    pub fn other(future: impl Future<Output = Completed> + Send + 'static) -> Self {
        Pending::Other(Box::pin(future))
    }

    pub fn piece(stream: StreamId, mut pieces: Pieces) -> Self {
        Pending::other(async move { Completed::Piece(stream, pieces.recv().await, pieces) })
    }

    pub fn leaderless(mut leaderless: watch::Receiver<bool>) -> Self {
        Pending::other(async move {
            if leaderless.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            Completed::Leaderless(leaderless)
        })
    }
}

impl Future for Pending {
    type Output = Completed;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Completed> {
        match &mut *self {
            Pending::Response(stream, response) => {
                response.as_mut().poll(cx).map(|response| Completed::Response(*stream, response))
            }
            Pending::WatchOutput(stream, outputs) => {
                let Some(receiver) = outputs else { return Poll::Pending };
                let output = ready!(receiver.poll_recv(cx));
                let Some(receiver) = outputs.take() else { return Poll::Pending };
                Poll::Ready(Completed::WatchOutput(*stream, output, receiver))
            }
            Pending::Other(future) => future.as_mut().poll(cx),
        }
    }
}
