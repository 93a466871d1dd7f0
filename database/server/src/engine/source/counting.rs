//! Counts the bytes of responses as they arrive, so that a slow link is not taken for a silent one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use tonic::body::Body;
use tonic::codegen::Service;

use super::connection::Transport;

/// A connection that adds the bytes of its responses to `received`.
pub struct Counting {
    pub transport: Transport,
    pub received: Arc<AtomicU64>,
}

impl Service<Request<Body>> for Counting {
    type Response = Response<Body>;
    type Error = <Transport as Service<Request<Body>>>::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Service::<Request<Body>>::poll_ready(&mut self.transport, context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.transport.call(request);
        let received = Arc::clone(&self.received);
        let count = move |frame: hyper::body::Frame<Bytes>| {
            received.fetch_add(frame.data_ref().map_or(0, Bytes::len) as u64, Ordering::Relaxed);
            frame
        };
        Box::pin(async move { Ok(response.await?.map(|body| Body::new(body.map_frame(count)))) })
    }
}
