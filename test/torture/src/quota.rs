//! A cluster near its quota. It is a cluster of its own, since the size of its history must be
//! known, and the judge of a window allows no compaction within it.
//!
//! 1. *Churn.* Values are overwritten in rounds, and each round compacts the history before the
//!    last one, as Kubernetes does. Keys and history stay below the quota, so no write is refused.
//!    A follower crashes in between.
//! 2. *Full.* Without compaction, writes must be refused in the end. The leader stays, and members
//!    answer reads and pass `/livez`.
//! 3. *Relief.* After one compaction, writes come back without an operator.
//!
//! At the end every member has the last acknowledged value of each key.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use synod_api::etcdserverpb as wire;
use synod_load::Rng;
use synod_test_cluster::{Cluster, Place, Program};
use tokio::time::timeout;

use crate::connection::{Connection, leader};
use crate::journal::Shared;
use crate::probes::Probes;
use crate::testbed::MEMBERS;

/// A quota of 48 MiB. The election timeout is long, so that a busy machine causes no election.
const FLAGS: &str = "--quota-backend-bytes=50331648 --election-timeout=2000 --heartbeat-interval=200";
/// The keys and two rounds of history are 34 MB, or two thirds of the quota.
const KEYS: u64 = 840;
const VALUE_BYTES: usize = 20_000;
const PUTS_PER_TRANSACTION: u64 = 20;
const TRANSACTIONS_PER_ROUND: u64 = KEYS / 2 / PUTS_PER_TRANSACTION;
const ROUNDS: u64 = 16;
/// These rounds write three times the quota.
const ROUNDS_TO_FILL_MAX: u64 = 18;
/// How long the store stays full: longer than a member waits until it reports a stalled store.
const FULL_TIME: Duration = Duration::from_secs(25);
/// How long a request may be repeated, and how long writes may take to come back.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_millis(200);
/// Values are taken from this many random bytes, so that they cannot be compressed.
const NOISE_BYTES: usize = 8 << 20;

/// Runs the three phases, and removes the cluster's files if all went well.
pub async fn run(
    program: &Program,
    directory: &Path,
    places: &[Place],
    shared: Shared,
    rng: Rng,
) -> anyhow::Result<()> {
    std::fs::create_dir(directory)?;
    let mut cluster = Cluster::new(program, directory, places.to_vec());
    cluster.flags = FLAGS;
    let probes = Probes::start(&shared, &cluster);
    let mut trial = Trial::new(cluster, probes, shared, rng);
    trial.start().await?;
    trial.churn().await.context("while keys and history are two thirds of the quota")?;
    let revision = trial.fill().await.context("while the store is filled to its quota")?;
    trial.relieve(revision).await.context("after the compaction of a full store")?;
    trial.compare().await?;
    drop(trial);
    Ok(std::fs::remove_dir_all(directory)?)
}

struct Trial {
    cluster: Cluster,
    probes: Probes,
    shared: Shared,
    rng: Rng,
    noise: Bytes,
    /// The last acknowledged values; `None` for a key that a write without an answer may change.
    values: BTreeMap<Bytes, Option<Bytes>>,
    /// The keys are written in turn.
    puts: u64,
    revision: i64,
}

/// The refusal of a write because of the quota.
struct NoSpace;

impl Trial {
    fn new(cluster: Cluster, probes: Probes, shared: Shared, mut rng: Rng) -> Self {
        let noise = (0..NOISE_BYTES / 8).flat_map(|_| rng.below(u64::MAX).to_le_bytes()).collect();
        Self { cluster, probes, shared, rng, noise, values: BTreeMap::new(), puts: 0, revision: 1 }
    }

    /// Starts the members that are down, and waits until all are ready.
    async fn start(&mut self) -> anyhow::Result<()> {
        self.cluster.down().into_iter().try_for_each(|index| self.cluster.start(index))?;
        let began = Instant::now();
        while !self.cluster.members.iter().all(|member| member.is_ready()) {
            ensure!(began.elapsed() < PATIENCE, "the members do not start; {}", self.cluster.log_tails());
            self.pause().await?;
        }
        Ok(())
    }

    async fn churn(&mut self) -> anyhow::Result<()> {
        let crash_in = 3 + self.rng.below(ROUNDS - 6);
        for round in 0..ROUNDS {
            if round == crash_in {
                let (leader, _) = self.leader().await?;
                self.cluster.members[(leader + 1) % MEMBERS].kill();
            } else {
                self.start().await?;
            }
            let before = self.revision;
            if self.write_round().await?.is_err() {
                bail!("a write of round {round} is refused with NOSPACE; {}", self.cluster.log_tails());
            }
            self.compact(before).await?;
            self.shared.count("rounds of churn near the quota");
        }
        Ok(())
    }

    /// Returns the newest revision.
    async fn fill(&mut self) -> anyhow::Result<i64> {
        let mut rounds = 0;
        while self.write_round().await?.is_ok() {
            rounds += 1;
            ensure!(rounds < ROUNDS_TO_FILL_MAX, "three times the quota was written, and nothing is refused");
        }
        let (before, began) = (self.leader().await?, Instant::now());
        while began.elapsed() < FULL_TIME {
            self.pause().await?;
            let now = self.leader().await?;
            ensure!(
                now == before,
                "expected the leader and term {before:?}, found {now:?}; {}",
                self.cluster.log_tails()
            );
        }
        self.compare().await?;
        Ok(self.revision)
    }

    async fn relieve(&mut self, revision: i64) -> anyhow::Result<()> {
        self.compact(revision).await?;
        let began = Instant::now();
        while self.write().await?.is_err() {
            ensure!(
                began.elapsed() < PATIENCE,
                "writes are refused for {PATIENCE:?}; {}",
                self.cluster.log_tails()
            );
            self.pause().await?;
        }
        self.shared.count("full stores relieved");
        Ok(())
    }

    async fn compare(&mut self) -> anyhow::Result<()> {
        let everything = Bytes::from_static(&[0]);
        let request =
            wire::RangeRequest { key: everything.clone(), range_end: everything, ..Default::default() };
        for index in self.cluster.present() {
            let found =
                self.ask(index, async |mut member| Ok(member.kv.range(request.clone()).await?)).await?;
            let found: BTreeMap<_, _> =
                found.into_inner().kvs.into_iter().map(|kv| (kv.key, kv.value)).collect();
            let differs = |(key, value): &(&Bytes, &Option<Bytes>)| {
                value.is_some() && found.get(*key) != value.as_ref()
            };
            if let Some((key, _)) = self.values.iter().find(differs) {
                return Err(self.cluster.members[index].error(format!("lacks the last value of {key:?}")));
            }
        }
        Ok(())
    }

    async fn write_round(&mut self) -> anyhow::Result<Result<(), NoSpace>> {
        for _ in 0..TRANSACTIONS_PER_ROUND {
            if let Err(refusal) = self.write().await? {
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(()))
    }

    /// Overwrites the next keys in one transaction.
    async fn write(&mut self) -> anyhow::Result<Result<(), NoSpace>> {
        let pair = |number| {
            let at = self.rng.index(NOISE_BYTES - VALUE_BYTES);
            (Bytes::from(format!("churn/{:04}", number % KEYS)), self.noise.slice(at..at + VALUE_BYTES))
        };
        let pairs: Vec<(Bytes, Bytes)> = (self.puts..self.puts + PUTS_PER_TRANSACTION).map(pair).collect();
        let put = |(key, value)| {
            let put = wire::PutRequest { key, value, ..Default::default() };
            wire::RequestOp { request: Some(wire::request_op::Request::RequestPut(put)) }
        };
        let request =
            wire::TxnRequest { success: pairs.iter().cloned().map(put).collect(), ..Default::default() };
        let (index, mut attempts) = (self.rng.pick(&self.cluster.running()), 0);
        let send = async |mut member: Connection| {
            attempts += 1;
            match member.kv.txn(request.clone()).await {
                Err(status) if status.message().contains("database space exceeded") => Ok(None),
                answer => Ok(answer?.into_inner().header),
            }
        };
        let header = self.ask(index, send).await?;
        let is_certain = header.is_some() && attempts == 1;
        self.values.extend(pairs.into_iter().map(|(key, value)| (key, is_certain.then_some(value))));
        let Some(header) = header else { return Ok(Err(NoSpace)) };
        (self.puts, self.revision) = (self.puts + PUTS_PER_TRANSACTION, header.revision);
        Ok(Ok(()))
    }

    async fn compact(&mut self, revision: i64) -> anyhow::Result<()> {
        let send = async |mut member: Connection| {
            match member.kv.compact(wire::CompactionRequest { revision, physical: true }).await {
                // An earlier attempt has done it.
                Err(status) if status.message().contains("has been compacted") => Ok(()),
                answer => Ok(answer.map(drop)?),
            }
        };
        let index = self.rng.pick(&self.cluster.running());
        self.ask(index, send).await
    }

    /// Repeats a request to a member until it is answered.
    async fn ask<T>(
        &mut self,
        index: usize,
        mut send: impl AsyncFnMut(Connection) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let (endpoint, began) = (self.cluster.members[index].endpoint(), Instant::now());
        loop {
            self.check()?;
            let sending = async { send(Connection::open(&endpoint).await?).await };
            match timeout(PATIENCE, sending).await.unwrap_or_else(|late| Err(late.into())) {
                Ok(answer) => return Ok(answer),
                Err(error) if began.elapsed() > PATIENCE => {
                    return Err(self.cluster.members[index].error(format!("gives no answer: {error:#}")));
                }
                Err(_) => self.pause().await?,
            }
        }
    }

    /// The leader and its term.
    async fn leader(&mut self) -> anyhow::Result<(usize, u64)> {
        let began = Instant::now();
        loop {
            if let Some(found) = leader(&self.cluster).await {
                return Ok(found);
            }
            ensure!(began.elapsed() < PATIENCE, "there is no leader; {}", self.cluster.log_tails());
            self.pause().await?;
        }
    }

    async fn pause(&mut self) -> anyhow::Result<()> {
        tokio::time::sleep(RETRY).await;
        self.check()
    }

    fn check(&mut self) -> anyhow::Result<()> {
        self.cluster.check_alive()?;
        self.probes.judge(&self.cluster, |_| false, false)
    }
}
