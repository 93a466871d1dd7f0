//! Much work at once in three members: watches that resume, new watches among many, leases that
//! end together, and a large compaction.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, PutRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use synod_check::specification::key_value::Span;
use synod_load::convert::ends;
use synod_test_cluster::{Cluster, Program};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use super::million;
use super::server::{LARGE_QUOTA, Server, bench_keys};
use super::table::Figure::{Cpu, Seconds};
use super::table::{Table, Targets};
use crate::connection::Connection;

const RESUMED: &str = "burst: 300 watches resume n3";
const NEW_WATCH: &str = "burst: a new watch beside 50,000 n3";
const EXPIRY: &str = "burst: 100,000 leases end n3";
const COMPACTION: &str = "burst: 5,000,000 changes compacted n3";
pub const NAMES: [&str; 4] = [RESUMED, NEW_WATCH, EXPIRY, COMPACTION];
/// The pause between the puts whose latency is measured.
const PUT_PAUSE: Duration = Duration::from_millis(2);

/// Measures the row with one of the [`NAMES`].
pub async fn measure(
    name: &str,
    program: &Program,
    generator: &Path,
    table: &mut Table,
) -> anyhow::Result<()> {
    let mut cluster = Cluster::temporary(program, 3)?;
    cluster.flags = LARGE_QUOTA;
    let server = Server::start(cluster, generator)?;
    let (targets, found): (Targets, f64) = match name {
        RESUMED => (&[(Cpu, 0.5)], resume(&server).await?),
        NEW_WATCH => (&[(Cpu, 1.0)], add_watches(&server).await?),
        EXPIRY => (&[(Seconds, 0.1)], expire(&server).await?),
        _ => (&[(Seconds, 0.1)], compact(&server).await?),
    };
    table.add(name, targets, program.kind, [(targets[0].0, found)]);
    Ok(())
}

/// The microseconds of CPU time for each watch that resumes 20,000 changes back, and gets the last.
async fn resume(server: &Server) -> anyhow::Result<f64> {
    const WATCHES: u64 = 300;
    const REPEATS: u64 = 20;
    million::load(server, &bench_keys(20_000), 1).await?;
    let mut connection = server.connect().await?;
    for number in 0..WATCHES {
        put(&mut connection, format!("watched/{number}/"), 0).await?;
    }
    server.wait_until_idle().await?;
    let before = server.cpu_seconds()?;
    for _ in 0..REPEATS {
        let mut watches = Watches::open(&mut connection, 2).await?;
        (1..WATCHES).try_for_each(|number| watches.create(number))?;
        // Each watch is created, and has one event.
        watches.receive(2 * WATCHES).await?;
    }
    Ok((server.cpu_seconds()? - before) * 1e6 / (REPEATS * WATCHES) as f64)
}

/// The microseconds of CPU time for a new watch and a put.
async fn add_watches(server: &Server) -> anyhow::Result<f64> {
    const PRESENT: u64 = 50_000;
    const ADDED: u64 = 1_000;
    let mut connection = server.connect().await?;
    let mut watches = Watches::open(&mut connection, 0).await?;
    (1..PRESENT).try_for_each(|number| watches.create(number))?;
    watches.receive(PRESENT).await?;
    server.wait_until_idle().await?;
    let before = server.cpu_seconds()?;
    for number in PRESENT..PRESENT + ADDED {
        watches.create(number)?;
        watches.receive(1).await?;
        put(&mut connection, "other".into(), 0).await?;
    }
    Ok((server.cpu_seconds()? - before) * 1e6 / ADDED as f64)
}

/// The longest put while leases with one key each end within a second.
async fn expire(server: &Server) -> anyhow::Result<f64> {
    const LEASES: usize = 100_000;
    const CLIENTS: usize = 256;
    const GRANTING: Duration = Duration::from_secs(120);
    let (end, mut connection, mut clients) =
        (Instant::now() + GRANTING, server.connect().await?, JoinSet::new());
    for client in 0..CLIENTS {
        let mut connection = connection.clone();
        clients.spawn(async move {
            for number in (client..LEASES).step_by(CLIENTS) {
                let ttl = end.saturating_duration_since(Instant::now()).as_secs().cast_signed() + 1;
                ensure!(
                    ttl > 2,
                    "the leases were not granted within {GRANTING:?}; measure on an idle machine"
                );
                let lease =
                    connection.lease.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await?.into_inner().id;
                put(&mut connection, format!("leased/{number}"), lease).await?;
            }
            anyhow::Ok(())
        });
    }
    clients.join_all().await.into_iter().collect::<anyhow::Result<()>>()?;
    tokio::time::sleep_until(end.into()).await;
    longest_put(server, async {
        while connection.count(&Span::between("leased/", "leased0")).await? > 0 {
            ensure!(end.elapsed() < 10 * GRANTING, "the leases have not ended");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    })
    .await
}

/// The longest put while five versions of a million keys are compacted.
async fn compact(server: &Server) -> anyhow::Result<f64> {
    for _ in 0..5 {
        million::load(server, &bench_keys(1_000_000), million::VALUE_BYTES).await?;
    }
    server.wait_until_idle().await?;
    let mut connection = server.connect().await?;
    let revision = put(&mut connection, "other".into(), 0).await?;
    let compaction = connection.kv.compact(CompactionRequest { revision, physical: true });
    longest_put(server, async { Ok(compaction.await.map(drop)?) }).await
}

/// Puts one key after the other until `work` is done. Returns the seconds of the longest put.
async fn longest_put(server: &Server, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<f64> {
    let (mut connection, mut longest, mut work) =
        (server.connect().await?, Duration::ZERO, std::pin::pin!(work));
    loop {
        if let Ok(done) = tokio::time::timeout(PUT_PAUSE, &mut work).await {
            return done.map(|()| longest.as_secs_f64());
        }
        let began = Instant::now();
        put(&mut connection, "other".into(), 0).await?;
        longest = longest.max(began.elapsed());
    }
}

/// Returns the revision.
async fn put(connection: &mut Connection, key: String, lease: i64) -> anyhow::Result<i64> {
    let answer = connection.kv.put(PutRequest { key: key.into(), lease, ..Default::default() }).await?;
    Ok(answer.into_inner().header.unwrap_or_default().revision)
}

/// A stream of watches, each of a prefix with its own number.
struct Watches {
    requests: mpsc::UnboundedSender<WatchRequest>,
    answers: Streaming<WatchResponse>,
    start_revision: i64,
}

impl Watches {
    /// Creates watch 0 as well, because etcd sends no headers before its first answer.
    async fn open(connection: &mut Connection, start_revision: i64) -> anyhow::Result<Self> {
        let (requests, receiver) = mpsc::unbounded_channel();
        requests.send(creation(0, start_revision))?;
        let answers = connection.watch.watch(UnboundedReceiverStream::new(receiver)).await?.into_inner();
        Ok(Self { requests, answers, start_revision })
    }

    fn create(&self, number: u64) -> anyhow::Result<()> {
        Ok(self.requests.send(creation(number, self.start_revision))?)
    }

    async fn receive(&mut self, answers: u64) -> anyhow::Result<()> {
        for _ in 0..answers {
            self.answers.message().await?.filter(|answer| !answer.canceled).context("a watch has ended")?;
        }
        Ok(())
    }
}

fn creation(number: u64, start_revision: i64) -> WatchRequest {
    let (key, range_end) = ends(&Span::between(format!("watched/{number}/"), format!("watched/{number}0")));
    let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}
