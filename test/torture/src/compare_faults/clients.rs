//! The load: requests at fixed rates, which do not wait for earlier ones, and a watch.
//!
//! The client of all endpoints behaves like etcd's Go client. It takes the endpoints in turn, and
//! skips those whose connection has ended. It repeats a read that was refused, but not a write. Its
//! watch requires a leader, and moves only when the server ends it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{interval, sleep, timeout};
use tokio_stream::StreamExt as _;
use tonic::Streaming;

use crate::connection::Connection;

/// The time after which a request has failed.
const DEADLINE: Duration = Duration::from_secs(5);
/// The same for the put of a large value.
const LARGE_DEADLINE: Duration = Duration::from_secs(10);
/// The spacing of the writes at the sound member, which is part of every pause.
const SOUND_INTERVAL: Duration = Duration::from_millis(10);
/// The spacing of the requests to all endpoints. Every second one is a read.
const ALL_INTERVAL: Duration = Duration::from_millis(50);
/// The pause between two large values.
const LARGE_PAUSE: Duration = Duration::from_secs(2);
const RETRY_WAIT: Duration = Duration::from_millis(25);
const WATCHED_KEY: &str = "sound";
const VALUE_BYTES: usize = 100;

/// When a request began, and when it succeeded.
pub type Call = (Instant, Option<Instant>);

/// What the clients have seen.
#[derive(Default)]
pub struct Record {
    /// The writes at the last member, which has no fault of its own.
    pub sound: Vec<Call>,
    /// The requests to all endpoints, and the large values.
    pub all: Vec<Call>,
    /// When the watch got events.
    pub events: Vec<Instant>,
}

/// A member's connection, while it is open.
type Endpoint = Rc<RefCell<Option<Connection>>>;

pub struct Clients {
    /// The tasks that begin requests.
    sources: JoinSet<()>,
    requests: Rc<RefCell<JoinSet<()>>>,
    record: Rc<RefCell<Record>>,
}

impl Clients {
    /// Starts the load in the current `LocalSet`. The watch begins at the endpoint `ill`.
    /// `large_values` has their size, and the time until the first one.
    pub fn start(urls: [String; 3], ill: usize, large_values: Option<(usize, Duration)>) -> Clients {
        let mut clients = Clients { sources: JoinSet::new(), requests: Rc::default(), record: Rc::default() };
        let endpoints = urls.map(|url| {
            let endpoint = Endpoint::default();
            spawn_local(stay_connected(url, endpoint.clone()));
            endpoint
        });
        let [first, _, last] = endpoints.clone();
        clients.repeat(
            SOUND_INTERVAL,
            |it| &mut it.sound,
            move |_| put(last.borrow().clone(), WATCHED_KEY, VALUE_BYTES),
        );
        let all = Rc::new(InTurn { endpoints: endpoints.clone(), turn: Cell::new(0) });
        clients.repeat(
            ALL_INTERVAL,
            |it| &mut it.all,
            move |number| {
                let all = all.clone();
                async move {
                    if number % 2 == 0 { put(all.next(), "all", VALUE_BYTES).await } else { get(&all).await }
                }
            },
        );
        if let Some((bytes, begin)) = large_values {
            let (requests, record) = (clients.requests.clone(), clients.record.clone());
            clients.sources.spawn_local(async move {
                sleep(begin).await;
                loop {
                    let (request, record) = (put(first.borrow().clone(), "large", bytes), record.clone());
                    let (done, is_done) = tokio::sync::oneshot::channel::<()>();
                    requests.borrow_mut().spawn_local(async move {
                        let call = measure(LARGE_DEADLINE, request).await;
                        record.borrow_mut().all.push(call);
                        drop(done);
                    });
                    let _ = is_done.await;
                    sleep(LARGE_PAUSE).await;
                }
            });
        }
        clients
            .sources
            .spawn_local(follow(InTurn { endpoints, turn: Cell::new(ill) }, clients.record.clone()));
        clients
    }

    fn repeat<F: Future<Output = bool> + 'static>(
        &mut self,
        spacing: Duration,
        list: fn(&mut Record) -> &mut Vec<Call>,
        request: impl Fn(u64) -> F + 'static,
    ) {
        let (requests, record) = (self.requests.clone(), self.record.clone());
        self.sources.spawn_local(async move {
            let mut ticks = interval(spacing);
            for number in 0..=u64::MAX {
                ticks.tick().await;
                let (request, record) = (request(number), record.clone());
                requests.borrow_mut().spawn_local(async move {
                    let call = measure(DEADLINE, request).await;
                    list(&mut record.borrow_mut()).push(call);
                });
            }
        });
    }

    /// Begins no more requests, and waits for those under way.
    pub async fn finish(mut self) -> Record {
        self.sources.shutdown().await;
        self.requests.take().join_all().await;
        self.record.take()
    }
}

struct InTurn {
    endpoints: [Endpoint; 3],
    turn: Cell<usize>,
}

impl InTurn {
    fn next(&self) -> Option<Connection> {
        (0..self.endpoints.len()).find_map(|_| {
            let turn = self.turn.replace(self.turn.get() + 1);
            self.endpoints[turn % self.endpoints.len()].borrow().clone()
        })
    }
}

/// The gRPC library does not report the end of a connection. The end of a stream on it does.
async fn stay_connected(url: String, endpoint: Endpoint) {
    loop {
        if let Ok(connection) = Connection::open(&url).await
            && let Some(mut stream) = watch(connection.clone(), "nothing", 0, false).await
            && let Some(Ok(_created)) = stream.next().await
        {
            endpoint.replace(Some(connection));
            while let Some(Ok(_)) = stream.next().await {}
            endpoint.take();
        }
        sleep(RETRY_WAIT * 4).await;
    }
}

async fn measure(deadline: Duration, request: impl Future<Output = bool>) -> Call {
    let began = Instant::now();
    (began, timeout(deadline, request).await.unwrap_or(false).then(Instant::now))
}

async fn put(connection: Option<Connection>, key: &'static str, bytes: usize) -> bool {
    let Some(mut connection) = connection else { return false };
    let request = PutRequest { key: key.into(), value: vec![b'v'; bytes].into(), ..PutRequest::default() };
    connection.kv.put(request).await.is_ok()
}

async fn get(endpoints: &InTurn) -> bool {
    loop {
        let request = RangeRequest { key: "all".into(), ..RangeRequest::default() };
        if let Some(mut connection) = endpoints.next()
            && connection.kv.range(request).await.is_ok()
        {
            return true;
        }
        sleep(RETRY_WAIT).await;
    }
}

async fn follow(endpoints: InTurn, record: Rc<RefCell<Record>>) {
    let mut from = 0;
    // The first turn must not be skipped.
    while endpoints.endpoints.iter().any(|endpoint| endpoint.borrow().is_none()) {
        sleep(RETRY_WAIT).await;
    }
    loop {
        if let Some(connection) = endpoints.next()
            && let Some(mut stream) = watch(connection, WATCHED_KEY, from, true).await
        {
            while let Some(Ok(response)) = stream.next().await {
                if let Some(pair) = response.events.last().and_then(|event| event.kv.as_ref()) {
                    from = pair.mod_revision + 1;
                    record.borrow_mut().events.push(Instant::now());
                }
            }
        }
        sleep(RETRY_WAIT).await;
    }
}

async fn watch(
    mut connection: Connection,
    key: &'static str,
    start_revision: i64,
    requires_leader: bool,
) -> Option<Streaming<WatchResponse>> {
    let create = WatchCreateRequest { key: key.into(), start_revision, ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut request = tonic::Request::new(tokio_stream::once(create).chain(tokio_stream::pending()));
    if requires_leader {
        request.metadata_mut().insert("hasleader", tonic::metadata::MetadataValue::from_static("true"));
    }
    connection.watch.watch(request).await.ok().map(tonic::Response::into_inner)
}
