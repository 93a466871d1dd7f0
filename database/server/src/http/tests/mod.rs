//! The task of an HTTP/2 connection, on a simulated socket, with a scripted member and a paused
//! clock.
//!
//! The task is polled only when it was woken, so a lost wake-up leaves work undone. After every
//! step [`World::check`] checks what must hold while the task sleeps: nothing is unsent that the
//! client would take, and every byte of a window is accounted for.

mod admission;
mod client;
mod deadlines;
mod large_requests;
mod laws;
mod member;
mod socket;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use std::{future, io};

use bytes::BytesMut;
use prost::Message as _;
use tokio::sync::watch;
use tokio::task::{unconstrained, yield_now};
use tokio::time::Instant;

use super::calls::{Call, CallState};
use super::dispatch::Dispatch;
use super::http2::Http2Connection;
use crate::api::{Edge, Limits, Signals};
use crate::member_api::Credentials;
use crate::metrics::Metrics;
use crate::proto::etcdserverpb as pb;
use client::{Client, Windows};
use member::{Scripted, Watches};
use socket::Socket;

/// Turns of the other tasks within which one of them wakes the connection's, if any does.
const OTHER_TURNS_MAX: u32 = 24;

/// Whether the task was woken.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A method that the client has called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Called {
    Put,
    Range,
    Watch,
    Renew,
    Copy,
}

struct World {
    member: Arc<Scripted>,
    dispatch: Arc<Dispatch<Scripted>>,
    socket: Socket,
    client: Client,
    connection: Http2Connection<Scripted, Socket>,
    woken: Arc<Woken>,
    /// How the task ended.
    ended: Option<io::Result<()>>,
    stop: watch::Sender<bool>,
    _lost: watch::Sender<bool>,
    /// A moment before the clock began: a timer that is set to it fires.
    past: Instant,
    calls: Vec<(Called, u32)>,
}

/// Runs a test with a connection whose socket returns at most `read_bytes_max` per read.
fn within<T>(windows: Windows, read_bytes_max: usize, test: impl AsyncFnOnce(&mut World) -> T) -> T {
    let past = Instant::now();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(async { test(&mut World::new(windows, read_bytes_max, past)).await })
}

/// Creates a watch from `k` on.
fn creation(range_end: &'static str) -> Vec<u8> {
    let create =
        pb::WatchCreateRequest { key: "k".into(), range_end: range_end.into(), ..Default::default() };
    let union = pb::watch_request::RequestUnion::CreateRequest(create);
    pb::WatchRequest { request_union: Some(union) }.encode_to_vec()
}

/// Low enough for a test to reach them.
fn limits() -> Limits {
    let never = Duration::from_secs(1 << 20);
    Limits {
        stream_window_bytes: 100_000,
        connection_window_bytes: 150_000,
        send_buffer_bytes_max: 50_000,
        keep_alive_interval: never,
        keep_alive_timeout: never,
        ..Limits::default()
    }
}

impl World {
    fn new(windows: Windows, read_bytes_max: usize, past: Instant) -> Self {
        let member = Arc::new(Scripted::default());
        let socket = Socket::new(read_bytes_max);
        let (stop, stopping) = watch::channel(false);
        let (lost, leaderless) = watch::channel(false);
        let edge = Edge {
            backend: Arc::clone(&member),
            limits: limits(),
            watch_progress_interval: Duration::from_secs(1 << 20),
            metrics: Arc::new(Metrics::new()),
            signals: Signals { stopping, leaderless },
        };
        let client = Client::new(socket.clone(), windows);
        let dispatch = Arc::new(Dispatch::new(Arc::new(edge)));
        let connection = Http2Connection::new(
            Arc::clone(&dispatch),
            socket.clone(),
            BytesMut::new(),
            Credentials::default(),
        );
        let woken = Arc::new(Woken(AtomicBool::new(true)));
        World {
            member,
            dispatch,
            socket,
            client,
            connection,
            woken,
            ended: None,
            stop,
            _lost: lost,
            past,
            calls: Vec::new(),
        }
    }

    /// Polls the task whenever it was woken, and lets the client receive, until neither has
    /// anything to do.
    async fn rest(&mut self) {
        let mut turns = 0;
        while turns < OTHER_TURNS_MAX && self.ended.is_none() {
            if self.woken.0.swap(false, Ordering::Relaxed) {
                turns = 0;
                let waker = Waker::from(Arc::clone(&self.woken));
                let connection = &mut self.connection;
                let polled =
                    future::poll_fn(|_| Poll::Ready(connection.poll(&mut Context::from_waker(&waker))));
                if let Poll::Ready(ended) = unconstrained(polled).await {
                    self.ended = Some(ended);
                }
                self.client.receive();
            } else {
                turns += 1;
                yield_now().await;
            }
        }
    }

    fn call(&mut self, called: Called, path: &str) -> u32 {
        let stream = self.client.call(path);
        self.calls.push((called, stream));
        stream
    }

    fn put(&mut self, value_bytes: usize) -> u32 {
        let stream = self.call(Called::Put, "/etcdserverpb.KV/Put");
        let request =
            pb::PutRequest { key: "k".into(), value: vec![7; value_bytes].into(), ..Default::default() };
        self.client.send(stream, &[request.encode_to_vec()], true);
        stream
    }

    /// Reads all keys, about a megabyte.
    fn range(&mut self) -> u32 {
        let stream = self.call(Called::Range, "/etcdserverpb.KV/Range");
        let request = pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
        self.client.send(stream, &[request.encode_to_vec()], true);
        stream
    }

    fn copy(&mut self) -> u32 {
        let stream = self.call(Called::Copy, "/etcdserverpb.Maintenance/Snapshot");
        self.client.send(stream, &[Vec::new()], true);
        stream
    }

    /// Opens a watch stream with one valid watch, and `refused` ones that are refused.
    fn watch(&mut self, refused: usize) -> u32 {
        let stream = self.call(Called::Watch, "/etcdserverpb.Watch/Watch");
        self.client.send(stream, &[creation("")], false);
        self.watch_nothing(stream, refused);
        stream
    }

    fn watch_nothing(&mut self, stream: u32, refused: usize) {
        // The range is empty.
        self.client.send(stream, &vec![creation("a"); refused], false);
    }

    fn renew(&mut self, renewals: usize) -> u32 {
        let stream = self.call(Called::Renew, "/etcdserverpb.Lease/LeaseKeepAlive");
        self.renew_more(stream, renewals);
        stream
    }

    fn renew_more(&mut self, stream: u32, renewals: usize) {
        let renewal = pb::LeaseKeepAliveRequest { id: i64::MAX }.encode_to_vec();
        self.client.send(stream, &vec![renewal; renewals], false);
    }

    /// Responds to at most `answers` requests.
    fn answer(&mut self, answers: usize) {
        let mut asked = self.member.asked.lock().unwrap();
        let answers = answers.min(asked.len());
        for answer in asked.drain(..answers) {
            // The call may have been cancelled.
            let _ = answer.send(());
        }
    }

    /// Creates the requested watches.
    fn serve(&self) {
        self.member.watches.lock().unwrap().iter_mut().for_each(Watches::serve);
    }

    /// The keep-alive timer fires.
    async fn strike(&mut self) {
        self.connection.keep_alive_timer.as_mut().reset(self.past);
        self.woken.0.store(true, Ordering::Relaxed);
        self.rest().await;
    }

    /// Checks what must hold whenever the task sleeps.
    fn check(&self) {
        let Http2Connection { wire, calls, .. } = &self.connection;
        assert!(!self.member.is_held(), "it keeps others from being served");
        let held: usize = calls.open.values().map(Call::held_bytes).sum();
        assert_eq!(wire.http.held_bytes(), held, "bytes that no call holds count against the window");
        let partial: usize = calls.open.values().map(Call::partial_bytes).sum();
        assert_eq!(calls.partial_bytes, partial, "bytes of requests that are not complete");
        for stream in calls.open.keys() {
            assert!(wire.http.has(*stream), "a call is left of stream {stream}, which is gone");
        }
        for stream in calls.blocked.keys() {
            let is_open = calls.open.contains_key(stream) || calls.plain.contains_key(stream);
            assert!(is_open, "stream {stream} waits without a call");
        }
        if !self.socket.has_room() {
            return;
        }
        assert_eq!(self.socket.unread_bytes(), 0, "bytes that were not read");
        let window = i64::from(limits().connection_window_bytes);
        let unknown = window - self.client.credit - held as i64;
        assert!((0..=window / 2).contains(&unknown), "{unknown} bytes of the window are owed to the client");
        for (id, stream) in &self.client.streams {
            let queued = wire.http.queued_bytes(*id);
            assert!(queued == 0 || !self.client.takes(stream), "stream {id} is owed {queued} bytes");
        }
    }

    /// Checks what must also hold while the client reads everything.
    fn check_taken(&self) {
        self.check();
        for (number, watches) in self.member.watches.lock().unwrap().iter().enumerate() {
            let untaken = watches.told - watches.taken();
            assert!(
                untaken == 0 || watches.is_closed(),
                "{untaken} events of stream {number} were not taken"
            );
        }
        for copy in &*self.member.copies.lock().unwrap() {
            assert!(copy.is_closed() || copy.capacity() == 1, "a piece of a copy was not taken");
        }
    }

    /// Lets all calls complete, and checks that nothing is left.
    async fn finish(&mut self) {
        self.socket.make_room(usize::MAX);
        self.rest().await;
        if self.client.is_wide() {
            self.check_taken();
        }
        self.client.widen();
        self.member.is_prompt.store(true, Ordering::Relaxed);
        loop {
            self.rest().await;
            self.check_taken();
            self.member.copies.lock().unwrap().clear();
            self.answer(usize::MAX);
            self.serve();
            if !self.woken.0.load(Ordering::Relaxed) {
                break;
            }
        }
        assert!(self.ended.is_none(), "the connection has ended: {:?}", self.ended);
        assert!(!self.client.is_held_up(), "a request is kept back, and nobody holds the window");
        assert_eq!(self.connection.wire.http.held_bytes(), 0, "bytes are still held");
        let mut watches = 0;
        for (called, id) in &self.calls {
            let stream = &self.client.streams[id];
            let told = (*called == Called::Watch).then(|| {
                watches += 1;
                self.member.watches.lock().unwrap()[watches - 1].told as usize
            });
            if stream.is_cancelled {
                continue;
            }
            stream.messages.end().expect("whole messages");
            let (expected, ends) = match called {
                Called::Put | Called::Range => (1, true),
                Called::Copy => (stream.received.len(), true),
                // A response to each creation, and the events.
                Called::Watch => (stream.sent + told.unwrap_or(0), false),
                Called::Renew => (stream.sent, false),
            };
            assert_eq!(stream.received.len(), expected, "messages on stream {id}, a {called:?}");
            assert_eq!(stream.status, ends.then_some(0), "the end of stream {id}, a {called:?}");
        }
        let closed = self.member.watches.lock().unwrap().iter().filter(|watches| watches.is_closed()).count();
        let is_cancelled =
            |(called, id): &&(Called, u32)| *called == Called::Watch && self.client.streams[id].is_cancelled;
        assert_eq!(
            closed,
            self.calls.iter().filter(is_cancelled).count(),
            "streams of watches that are gone"
        );
    }
}

impl Call<Scripted> {
    /// Bytes that count against the window.
    fn held_bytes(&self) -> usize {
        match &self.state {
            CallState::Watch { inbound, .. } | CallState::LeaseKeepAlive { inbound, .. } => {
                inbound.held_bytes
            }
            _ => 0,
        }
    }

    /// Bytes of an incomplete request.
    fn partial_bytes(&self) -> usize {
        if let CallState::Receiving(request) = &self.state { request.bytes } else { 0 }
    }
}
