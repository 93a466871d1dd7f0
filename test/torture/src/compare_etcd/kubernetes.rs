//! The load of a large Kubernetes cluster: compare-and-put of small objects under random keys, a
//! watch with previous values for each API server, and compaction.
//!
//! Every server gets the same number of updates, because their cost depends on the store's state.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_api::etcdserverpb::CompactionRequest;
use synod_check::specification::key_value::{Reply, Request};
use synod_load::convert::{answer, range, signed, unsigned};
use synod_load::{Call, Keys, Rng, Values};
use synod_test_cluster::{Cluster, Program};
use tokio::task::JoinSet;

use super::million;
use super::server::{LARGE_QUOTA, Server, bench_keys};
use super::table::Figure::{Cpu, Rate, Resident, Thread, Written};
use super::table::{Table, Targets};
use crate::connection::Connection;

/// The names of the rows begin with these, for so many keys.
pub const SIZES: [(&str, u64); 2] = [("among 10,000", 10_000), ("among 1,000,000", 1_000_000)];
/// The size of a node's lease.
const VALUE_BYTES: usize = 450;
const WATCHES: usize = 6;
/// The name of each row, its concurrent requests, whether it has the whole load, and its targets.
/// Only with many requests does a member divide its work among threads, as it would at its limit.
const ROWS: [(&str, u64, bool, Targets); 4] = [
    ("put", 64, false, &[(Cpu, 0.5), (Written, 0.8)]),
    ("kubernetes", 64, true, &[(Cpu, 0.35), (Written, 0.8)]),
    ("kubernetes c1024", 1_024, true, &[]),
    ("put of rewritten keys", 64, false, &[]),
];
/// A measurement has this many periods. Each one compacts the changes of the period before it.
const PERIODS: u64 = 3;
pub const PERIOD_UPDATES: u64 = 50_000;
/// The keys of one request while their revisions are listed.
const LISTED_KEYS: u64 = 5_000;
const PERIOD_TIME_MAX: Duration = Duration::from_secs(600);

/// The rows of one size, which are measured together.
pub fn names(size: &str) -> [String; ROWS.len()] {
    ROWS.map(|(load, ..)| format!("{size}: {load} n3"))
}

/// Measures plain puts and the whole load, among so many keys in three members.
pub async fn measure(
    (size, keys): (&str, u64),
    program: &Program,
    generator: &Path,
    table: &mut Table,
) -> anyhow::Result<()> {
    let mut cluster = Cluster::temporary(program, 3)?;
    cluster.flags = LARGE_QUOTA;
    let server = Server::start(cluster, generator)?;
    million::load(&server, &bench_keys(keys), VALUE_BYTES).await?;
    let mut is_rewritten = false;
    for (name, (_, in_flight, is_whole, targets)) in names(size).into_iter().zip(ROWS) {
        if is_whole && !std::mem::replace(&mut is_rewritten, true) {
            Objects::warm_up(&server, keys, in_flight).await?;
        }
        let objects = Objects::list(&server, keys, in_flight).await?;
        server.wait_until_idle().await?;
        let (cpu, written, threads) =
            (server.cpu_seconds()?, server.written()?, server.cpu_seconds_of_threads()?);
        let (began, updates) = (Instant::now(), (PERIODS * PERIOD_UPDATES) as f64);
        for _ in 0..PERIODS {
            if is_whole { objects.run_period().await? } else { objects.run(JoinSet::new(), false).await? }
        }
        let rate = updates / began.elapsed().as_secs_f64();
        server.wait_until_idle().await?;
        let spent = |(thread, seconds)| (seconds - threads.get(&thread).unwrap_or(&0.0), thread);
        let (mut busiest, mut by_name) = (0.0_f64, BTreeMap::new());
        for (seconds, thread) in server.cpu_seconds_of_threads()?.into_iter().map(spent) {
            busiest = busiest.max(seconds);
            let name = std::fs::read_to_string(thread.join("comm")).unwrap_or_default();
            *by_name.entry(name.trim().to_owned()).or_insert(0.0) += seconds * 1e6 / updates;
        }
        by_name.retain(|_, micros| *micros >= 1.0);
        eprintln!("  {name}, microseconds in the threads of all members: {by_name:.0?}");
        let figures = [
            (Rate, rate),
            (Cpu, (server.cpu_seconds()? - cpu) * 1e6 / updates),
            (Written, (server.written()? - written) / updates),
            (Thread, busiest * 1e6 / updates),
            (Resident, server.resident()?),
        ];
        table.add(&name, targets, program.kind, figures);
    }
    Ok(())
}

/// The keys of a cluster that no other client changes, and a connection to each member.
pub struct Objects {
    keys: Keys,
    values: Values,
    /// The last revision of each key.
    revisions: Vec<AtomicU64>,
    newest: AtomicU64,
    connections: Vec<Connection>,
    clients: u64,
}

impl Objects {
    /// Lists so many keys of `synod bench` at the first three members, as API servers do. So
    /// neither server begins with files that the system has dropped from its cache. Each of the
    /// `clients` will update its own share of the keys.
    async fn list(server: &Server, count: u64, clients: u64) -> anyhow::Result<Arc<Self>> {
        let (keys, mut connections, mut revisions) = (bench_keys(count), Vec::new(), Vec::new());
        for endpoint in server.cluster.endpoints() {
            connections.push(Connection::open(&endpoint).await?);
        }
        for first in (0..count).step_by(LISTED_KEYS as usize) {
            let mut found = Vec::new();
            for connection in connections.iter_mut().take(3) {
                found = connection.kv.range(range(&keys.span(first, LISTED_KEYS))).await?.into_inner().kvs;
            }
            revisions.extend(found.iter().map(|kv| unsigned(kv.mod_revision)));
        }
        ensure!(revisions.len() as u64 == count, "expected {count} keys, found {}", revisions.len());
        let newest = AtomicU64::new(revisions.iter().copied().max().unwrap_or(0));
        let (values, revisions) =
            (Values::letters(VALUE_BYTES), revisions.into_iter().map(AtomicU64::new).collect());
        Ok(Arc::new(Self { keys, values, revisions, newest, connections, clients }))
    }

    /// Rewrites all keys, because a node has renewed its lease before, and runs the first period,
    /// whose compaction has all earlier history to remove.
    pub async fn warm_up(server: &Server, count: u64, clients: u64) -> anyhow::Result<Arc<Self>> {
        million::load(server, &bench_keys(count), VALUE_BYTES).await?;
        let objects = Self::list(server, count, clients).await?;
        objects.run_period().await.map(|()| objects)
    }

    /// Makes [`PERIOD_UPDATES`] updates while the earlier history is compacted, and waits until all
    /// watches have them.
    pub async fn run_period(self: &Arc<Self>) -> anyhow::Result<()> {
        let (mut tasks, newest) = (JoinSet::new(), self.newest.load(Relaxed));
        for mut connection in self.connections.iter().cycle().take(WATCHES).cloned() {
            let (requests, mut answers) =
                connection.watch(&self.keys.span(0, self.keys.count), newest + 1).await?;
            tasks.spawn(async move {
                let (_requests, mut events) = (requests, 0);
                while events < PERIOD_UPDATES {
                    let answer = answers.message().await?.filter(|answer| !answer.canceled);
                    let found = answer.context("a watch has ended")?.events;
                    ensure!(
                        found.iter().all(|event| event.prev_kv.is_some()),
                        "an event has no previous value"
                    );
                    events += found.len() as u64;
                }
                Ok(())
            });
        }
        let (mut kv, revision) = (self.connections[0].kv.clone(), signed(newest));
        tasks.spawn(async move {
            Ok(kv.compact(CompactionRequest { revision, physical: false }).await.map(drop)?)
        });
        self.run(tasks, true).await
    }

    /// Makes [`PERIOD_UPDATES`] updates, and waits for them and for the other tasks.
    async fn run(
        self: &Arc<Self>,
        mut tasks: JoinSet<anyhow::Result<()>>,
        compares: bool,
    ) -> anyhow::Result<()> {
        let (seed, deadline) = (self.newest.load(Relaxed), tokio::time::Instant::now() + PERIOD_TIME_MAX);
        for client in 0..self.clients {
            tasks.spawn(Arc::clone(self).update(client, Rng::new(seed, client), compares));
        }
        let late = || format!("the updates and their events were not done within {PERIOD_TIME_MAX:?}");
        while let Some(ended) =
            tokio::time::timeout_at(deadline, tasks.join_next()).await.with_context(late)?
        {
            ended??;
        }
        Ok(())
    }

    async fn update(self: Arc<Self>, client: u64, mut rng: Rng, compares: bool) -> anyhow::Result<()> {
        for _ in (client..PERIOD_UPDATES).step_by(self.clients as usize) {
            let number = rng.below(self.keys.count / self.clients) * self.clients + client;
            let (key, value, known) =
                (self.keys.key(number), self.values.take(), &self.revisions[number as usize]);
            let request = match compares {
                true => Request::put_if_unchanged(&key, known.load(Relaxed), value),
                false => Request::put(&key, value),
            };
            let service = self.connections[rng.below(self.connections.len() as u64) as usize].service.clone();
            let (found, _) =
                answer(&request, Call::of(&request).send(service).await?).map_err(anyhow::Error::msg)?;
            ensure!(
                !matches!(found.reply, Reply::Txn { succeeded: false, .. }),
                "another client has changed {key}"
            );
            known.store(found.revision, Relaxed);
            self.newest.fetch_max(found.revision, Relaxed);
        }
        Ok(())
    }
}
