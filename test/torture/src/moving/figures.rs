//! Measures what a move costs. `synod bench` makes the load, and this tool only probes.
//!
//! Both clusters have three members, except that the first copy is of one etcd, to save disk space.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_api::etcdserverpb::RangeRequest;
use synod_load::Call;
use synod_test_cluster::command::checked;
use synod_test_cluster::{Cluster, Process};
use synod_trial::load::cpu_time;
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use super::pair::{Pair, Setting};
use crate::campaign::resources::memory;
use crate::connection::Connection;
use crate::waiting::{WAIT_MAX, output, start};

/// The resolution of pauses and lags.
const PROBE_PAUSE: Duration = Duration::from_millis(5);
const LAG_SAMPLE_PAUSE: Duration = Duration::from_millis(100);
const WARM_UP: Duration = Duration::from_secs(1);
/// Two loads are compared in turns of this length, because the machine's speed drifts.
const TURN_SECONDS: u32 = 2;
/// The ratio of two latencies varies by a tenth, so its median needs more turns, of a second each.
const LATENCY_TURNS_FACTOR: u32 = 2;
const COPY_VALUE_BYTES: u64 = 10_000;
const COPY_WAIT_MAX: Duration = Duration::from_secs(3_600);
const PUTS: &str = "bench put --no-fill --keys 1000";

struct Bench {
    pair: Pair,
    /// The writes per second of a steady load.
    rate: u32,
    /// The length of one measurement.
    seconds: u32,
}

pub async fn run(setting: &Setting, is_short: bool, copy_mb: u64) -> anyhow::Result<()> {
    let (rate, seconds, rounds) = if is_short { (50, 2, 1) } else { (1_000, 20, 10) };
    let new = async |folder: &str, etcds| {
        let setting = Setting { directory: setting.directory.join(folder), ..setting.clone() };
        let mut pair = Pair::new(&setting, etcds, 3)?;
        [pair.etcd.flags, pair.synod.flags] = ["--quota-backend-bytes=17179869184"; 2];
        start(&mut pair.etcd).await.map(|()| Bench { pair, rate, seconds })
    };
    // The logs of a failure are kept, but the first copy needs the room of all others.
    let clear = |folder: &str| anyhow::Ok(std::fs::remove_dir_all(setting.directory.join(folder))?);
    println!("| what | measured |\n|---|---|");
    let pauses = new("pauses", 3).await?.pauses(rounds).await.and_then(|()| clear("pauses"));
    let mut bench = new("shadow", 3).await?;
    bench.cost_of_shadow(new("shadow/control", 3).await?).await?;
    bench.latency().await?;
    let lag = bench.lag().await;
    drop(bench);
    let lag = lag.and_then(|()| clear("shadow"));
    let copy = new("copy", 1).await?.first_copy(copy_mb).await;
    let errors: Vec<_> =
        [lag, pauses, copy].into_iter().filter_map(|it| Some(format!("{:#}", it.err()?))).collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// Measures how far a standby is behind its primary, and the primary after a switch.
pub async fn standby(setting: &Setting, rate: u32, round_trip: Duration) -> anyhow::Result<()> {
    let mut pair = Pair::new(setting, 3, 3)?;
    pair.synod.flags = "--standby";
    start(&mut pair.etcd).await?;
    pair.follow(Some(round_trip / 2)).await?;
    let bench = Bench { pair, rate, seconds: 20 };
    let (pair, load) = (&bench.pair, format!("--client plain --rate {rate}"));
    for (what, order, from, to) in
        [("standby", "switch", &pair.etcd, &pair.synod), ("primary", "back", &pair.synod, &pair.etcd)]
    {
        let (rate, lags) = bench.lag_of(from, to, &load).await?;
        println!("Lag of the {what}, {round_trip:?} away, at {rate:.0} writes a second: {}", summary(lags));
        pair.order(order).await?;
    }
    pair.in_step("following").await
}

impl Bench {
    /// A busy machine makes larger batches, and so cheaper puts. Therefore an etcd without a shadow
    /// gets the same load at the same time.
    async fn cost_of_shadow(&mut self, control: Bench) -> anyhow::Result<()> {
        self.pair.follow(None).await?;
        for rate in [self.rate / 10, self.rate / 2] {
            let turn = async || tokio::try_join!(control.cpu_us_per_put(rate), self.cpu_us_per_put(rate));
            let (alone, followed) = Self::median_turn(self.seconds / TURN_SECONDS + 1, turn).await?;
            let more = (followed / alone - 1.0) * 100.0;
            println!(
                "| etcd's CPU time for a put, at {rate}/s | {alone:.0} us alone, {followed:.0} us with a shadow: {more:+.0} % |"
            );
        }
        Ok(())
    }

    /// The two figures of the turn that has the median ratio.
    async fn median_turn(
        count: u32,
        turn: impl AsyncFn() -> anyhow::Result<(f64, f64)>,
    ) -> anyhow::Result<(f64, f64)> {
        let mut turns = Vec::new();
        for _ in 0..count {
            turns.push(turn().await?);
        }
        turns.sort_by(|a, b| (a.1 / a.0).total_cmp(&(b.1 / b.0)));
        Ok(turns[turns.len() / 2])
    }

    async fn cpu_us_per_put(&self, rate: u32) -> anyhow::Result<f64> {
        let used = || processes(&self.pair.etcd).map(cpu_time).sum::<Result<Duration, _>>();
        let before = used()?;
        let answers = self
            .puts(TURN_SECONDS, &format!("--rate {rate}"), &self.pair.etcd.endpoints(), "answers")
            .await?;
        Ok((used()? - before).as_secs_f64() * 1e6 / answers)
    }

    async fn latency(&self) -> anyhow::Result<()> {
        for (offset, role) in ["leader", "follower"].into_iter().enumerate() {
            let median_ms = async |cluster: &Cluster| {
                let member = &cluster.members[(self.pair.leader(cluster).await?.0 + offset) % 3];
                anyhow::Ok(self.puts(1, "--in-flight 1", &[member.endpoint()], "p50_us").await? / 1e3)
            };
            let turn = async || Ok((median_ms(&self.pair.etcd).await?, median_ms(&self.pair.synod).await?));
            let (direct, through) = Self::median_turn(self.seconds * LATENCY_TURNS_FACTOR + 1, turn).await?;
            let factor = through / direct;
            println!(
                "| median put at a {role} | {direct:.2} ms at etcd, {through:.2} ms through Synod: {factor:.2} times |"
            );
        }
        Ok(())
    }

    async fn lag(&self) -> anyhow::Result<()> {
        let (rate, lags) = self.lag_of(&self.pair.etcd, &self.pair.synod, "--in-flight 512").await?;
        println!("| lag at etcd's highest rate, {rate:.0} writes/s | {} |", summary(lags));
        Ok(())
    }

    /// A lag is the time until a follower of one cluster has a revision that the leader of the
    /// other has shown. Also returns the rate of the load.
    async fn lag_of(&self, from: &Cluster, to: &Cluster, load: &str) -> anyhow::Result<(f64, Vec<Duration>)> {
        let (pair, endpoints) = (&self.pair, from.endpoints());
        let follower = &to.members[(pair.leader(to).await?.0 + 1) % 3];
        let (origin, copy) = (pair.leader(from).await?.1, pair.shared.connect(&follower.endpoint()).await?);
        let sample = async || {
            let (wanted, began) = (revision(&origin).await?, Instant::now());
            while revision(&copy).await? < wanted {
                ensure!(began.elapsed() < WAIT_MAX, "the copy lags by more than {WAIT_MAX:?}");
                sleep(PROBE_PAUSE).await;
            }
            Ok(began.elapsed())
        };
        sampled(self.puts(self.seconds, load, &endpoints, "per_second"), LAG_SAMPLE_PAUSE, sample).await
    }

    /// A pause is the slowest put of a probe while the command runs, with all its checks.
    async fn pauses(mut self, rounds: usize) -> anyhow::Result<()> {
        self.pair.follow(None).await?;
        let pair = &self.pair;
        let synod = pair.leader(&pair.synod).await?.1;
        let sample = async || {
            let began = Instant::now();
            timeout(WAIT_MAX, Call::put("probe".to_owned(), "".into()).send(synod.service.clone())).await??;
            Ok(began.elapsed())
        };
        // A return needs an etcd that catches up, although all members share this machine.
        let mut rows = [("switch", "leading", self.rate), ("back", "following", self.rate / 4)]
            .map(|row| (row, Vec::new(), 0.0));
        for _ in 0..rounds {
            for ((order, phase, wanted), pauses, rate) in &mut rows {
                let mut load = self.steady_load(&pair.synod, *wanted)?;
                sleep(WARM_UP).await;
                let (first, began) = (revision(&synod).await?, Instant::now());
                let (_, latencies) = sampled(pair.order(order), PROBE_PAUSE, sample).await?;
                let writes = revision(&synod).await? - first - latencies.len() as i64;
                *rate += writes as f64 / began.elapsed().as_secs_f64() / rounds as f64;
                pauses.extend(latencies.into_iter().max());
                ensure!(load.try_wait()?.is_none(), "the load has ended during `{order}`");
                drop(load);
                pair.in_step(phase).await?;
            }
        }
        for ((order, ..), pauses, rate) in rows {
            println!("| pause at `{order}`, with {rate:.0} writes/s | {} |", summary(pauses));
        }
        Ok(())
    }

    async fn first_copy(mut self, megabytes: u64) -> anyhow::Result<()> {
        let keys = megabytes * 1_000_000 / COPY_VALUE_BYTES;
        let fill =
            format!("bench get --keep-keys --seconds 1 --keys {keys} --value-bytes {COPY_VALUE_BYTES}");
        let mut fill = self.pair.command(&fill, &self.pair.etcd.endpoints());
        let filled = fill.arg("--command-timeout=60s").output().await;
        checked(fill.as_std(), filled)?;
        let (_load, etcd) = (self.steady_load(&self.pair.etcd, self.rate)?, self.pair.at_etcd().await?);
        let (first, began) = (revision(&etcd).await?, Instant::now());
        self.pair.link(None).await?;
        (0..3).try_for_each(|index| self.pair.synod.start(index))?;
        let synod = self.pair.shared.connect_with_retries(&self.pair.synod.endpoints()[0]).await?;
        let (mut notes, mut copied) = (BTreeSet::new(), None);
        let copied = loop {
            self.pair.synod.check_alive()?;
            let state = synod.move_state().await.unwrap_or_default();
            ensure!(
                began.elapsed() < COPY_WAIT_MAX && state["phase"] != "stale",
                "the copy does not end: {state}"
            );
            notes.extend(state["notes"]["copy"].as_str().filter(|it| it.contains("MB")).map(str::to_owned));
            copied = copied.or((state["phase"] == "following").then(|| began.elapsed()));
            if let Some(copied) = copied.filter(|_| state["equal_revision"].is_u64()) {
                break copied;
            }
            sleep(Duration::from_millis(500)).await;
        };
        let (equal, notes) = (began.elapsed(), notes.len());
        let rate = (revision(&etcd).await? - first) as f64 / equal.as_secs_f64();
        let peaks: Vec<_> =
            processes(&self.pair.synod).filter_map(|id| Some(memory(id, "VmHWM:")? / 1_000_000)).collect();
        println!(
            "| first copy of {megabytes} MB, with {rate:.0} writes/s | following after {copied:.1?}, equal after \
             {equal:.1?}; peak memory {peaks:?} MB; {notes} notes of progress |"
        );
        Ok(())
    }

    /// Runs `synod bench put`, and returns one field of its report.
    async fn puts(
        &self,
        seconds: u32,
        flags: &str,
        endpoints: &[String],
        field: &str,
    ) -> anyhow::Result<f64> {
        let words = format!("{PUTS} --json --seconds {seconds} {flags}");
        let report: serde_json::Value =
            serde_json::from_str(&output(&mut self.pair.command(&words, endpoints)).await?)?;
        ensure!(report["errors"] == 0, "expected no failed request, found {report}");
        report[field].as_f64().with_context(|| format!("synod bench gave no {field}"))
    }

    /// Writes to a cluster until the result is dropped.
    fn steady_load(&self, cluster: &Cluster, rate: u32) -> anyhow::Result<Child> {
        let words = format!("{PUTS} --rate {rate} --seconds {}", COPY_WAIT_MAX.as_secs());
        Ok(self
            .pair
            .command(&words, &cluster.endpoints())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?)
    }
}

/// Takes samples while `work` runs, and a last one when it has ended.
async fn sampled<T>(
    work: impl Future<Output = anyhow::Result<T>>,
    pause: Duration,
    sample: impl AsyncFn() -> anyhow::Result<Duration>,
) -> anyhow::Result<(T, Vec<Duration>)> {
    let (mut work, mut samples) = (Box::pin(work), Vec::new());
    loop {
        let ended = timeout(pause, &mut work).await;
        samples.push(sample().await?);
        if let Ok(result) = ended {
            return Ok((result?, samples));
        }
    }
}

fn summary(mut times: Vec<Duration>) -> String {
    times.sort();
    let count = times.len();
    let median = (times[(count - 1) / 2] + times[count / 2]) / 2;
    format!("median {median:.1?}, at most {:.1?}, of {count}", times[count - 1])
}

/// The revision that a member has itself.
async fn revision(member: &Connection) -> anyhow::Result<i64> {
    let request = RangeRequest { key: "probe".into(), serializable: true, ..RangeRequest::default() };
    let answer = timeout(WAIT_MAX, member.kv.clone().range(request)).await??;
    Ok(answer.into_inner().header.context("an answer has no header")?.revision)
}

fn processes(cluster: &Cluster) -> impl Iterator<Item = u32> {
    cluster.members.iter().filter_map(|member| member.process.as_ref().map(Process::id))
}
