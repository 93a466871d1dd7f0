//! Tasks and threads of a member that panic. A log whose lines panic stands for any bug.

use std::fmt::Debug;
use std::path::Path;

use bytes::Bytes;
use synod_transport::{Config, PeerAddresses};
use tokio::net::TcpStream;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::set_default;
use tracing::{Event, Metadata, Subscriber};

use super::super::*;
use crate::engine::{AutoCompaction, PeerMember};
use crate::http;
use crate::serve::{Running, ServeOptions};

const PATIENCE: Duration = Duration::from_secs(60);

/// A log that panics at a line with these words.
struct PanicsAt(&'static str);

impl Subscriber for PanicsAt {
    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &Field, value: &dyn Debug| {
            assert!(!format!("{value:?}").contains(self.0), "a bug");
        });
    }

    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Member 1 of two. It cannot reach the other.
fn config(data: &Path) -> MemberConfig {
    let members = [1, 2].map(|id| PeerMember::at(id, format!("n{id}"), Vec::new())).into();
    MemberConfig {
        listen_peers: vec![([127, 0, 0, 1], 0).into()],
        heartbeat: Duration::from_secs(1),
        election: Duration::from_secs(600),
        snapshot_entries: 100,
        cache_bytes: 1 << 20,
        ..MemberConfig::of_directory(data.to_owned(), 7, 1, members)
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("it happens in time")
}

// Guarantee (node): A member whose transport has lost a task stops with the reason.
#[tokio::test]
async fn a_panic_in_the_transport_stops_the_member() {
    let _log = set_default(PanicsAt("not of this version"));
    let data = tempfile::tempdir().unwrap();
    let member = Member::start(config(data.path()), Arc::default(), &Handle::current()).unwrap();
    let mut peer = Config::new(7, 2, vec![([127, 0, 0, 1], 0).into()]);
    peer.peers = vec![PeerAddresses { id: 1, addresses: vec![member.transport.local_addresses()[0].into()] }];
    let (sender, mut deliveries) = tokio::sync::mpsc::unbounded_channel();
    let peer =
        Transport::start(peer, move |delivery| drop(sender.send(delivery)), &Handle::current()).unwrap();
    assert!(matches!(soon(deliveries.recv()).await, Some(Delivery::Up { .. })));
    peer.send(1, Bytes::from_static(b"no message")).unwrap();
    assert_eq!(soon(member.failure()).await, "receiving from a peer: a bug");
}

// Guarantee (node): A member that can no longer accept clients stops with the reason.
#[tokio::test]
async fn a_panic_of_a_listener_stops_the_member() {
    let _log = set_default(PanicsAt("too many connections"));
    let data = tempfile::tempdir().unwrap();
    let mut edge = http::Options::default();
    edge.limits.connections_max = 0;
    let clients = vec![(([127, 0, 0, 1], 0).into(), None)];
    let options =
        ServeOptions { member: config(data.path()), clients, edge, auto_compaction: AutoCompaction::Off };
    let running = Running::start(options).await.unwrap();
    let _client = TcpStream::connect(running.addresses()[0]).await.unwrap();
    assert_eq!(soon(running.failure()).await, "serving clients: a bug");
}

#[tokio::test]
async fn a_panic_of_a_thread_or_of_a_task_stops_the_member() {
    for name in ["thread", "task"] {
        let data = tempfile::tempdir().unwrap();
        let mut member = Member::start(config(data.path()), Arc::default(), &Handle::current()).unwrap();
        match name {
            "thread" => member.spawn_thread(name, |_| panic!("a bug")).unwrap(),
            _ => member.spawn_task(name, async { panic!("a bug") }, &Handle::current()),
        }
        assert_eq!(soon(member.failure()).await, format!("{name}: a bug"));
    }
}

#[tokio::test]
async fn the_watchdog_reports_a_stall_before_it_logs_it() {
    let _log = set_default(PanicsAt("has not prepared"));
    let data = tempfile::tempdir().unwrap();
    let mut member = Member::start(config(data.path()), Arc::default(), &Handle::current()).unwrap();
    // The test takes the place of the member's own watchdog.
    member.threads.monitors.drain(..).map(|monitor| monitor.thread).for_each(|own| own.join().unwrap());
    let segments = Arc::new(Progress::default());
    segments.set_work(true);
    let mut watchdog = Watchdog::new(member.handle(), [segments, Arc::default()], Handle::current());
    watchdog.check(Duration::ZERO);
    assert_eq!(catch_panic(|| watchdog.check(1_000 * PATIENCE)), Err("a bug".to_owned()));
    assert_eq!(member.shared.metrics.health.complaints()[0].part, "segments");
}
