//! A running cluster under measurement: its load, and its use of CPU, memory and disk.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_check::specification::key_value::Span;
use synod_load::Keys;
use synod_test_cluster::command::checked;
use synod_test_cluster::{Cluster, Process, READY_WAIT_MAX, Signal};

use super::table::{Figure, Figures};
use crate::connection::{Connection, leader};

/// Linux reports CPU time in these units, whatever the kernel's own timer rate.
const TICKS_PER_SECOND: f64 = 100.0;
/// A quota above the servers' default ones.
pub const LARGE_QUOTA: &str = "--quota-backend-bytes=17179869184";

/// A cluster whose members are ready.
pub struct Server {
    pub cluster: Cluster,
    /// The program whose `bench` makes the load.
    generator: PathBuf,
    /// The time from its start until it was ready, in seconds.
    pub started: f64,
}

impl Server {
    pub fn start(mut cluster: Cluster, generator: &Path) -> anyhow::Result<Self> {
        Ok(Self { started: cluster.start_all()?.as_secs_f64(), cluster, generator: generator.to_owned() })
    }

    /// Connects to the first member.
    pub async fn connect(&self) -> anyhow::Result<Connection> {
        Connection::open(&self.cluster.members[0].endpoint()).await
    }

    pub async fn leader(&self) -> anyhow::Result<usize> {
        if self.cluster.members.len() == 1 {
            return Ok(0);
        }
        Ok(leader(&self.cluster).await.context("no member leads")?.0)
    }

    /// Runs `synod bench`, and returns its report.
    pub async fn bench_report(&self, arguments: &str) -> anyhow::Result<serde_json::Value> {
        // A single request at a time goes to the first endpoint, so both servers are measured
        // through their leader.
        let mut endpoints = self.cluster.endpoints();
        endpoints.rotate_left(self.leader().await?);
        let mut command = tokio::process::Command::new(&self.generator);
        command.args(["bench", "--json", "--endpoints", &endpoints.join(",")]);
        let output = command.args(arguments.split_whitespace()).output().await;
        serde_json::from_str(&checked(command.as_std(), output)?).context("synod bench did not print JSON")
    }

    /// Runs `synod bench`, and returns rate, latencies and the members' CPU time per answer.
    pub async fn bench(&mut self, arguments: &str) -> anyhow::Result<Figures> {
        let before = self.cpu_seconds()?;
        let report = self.bench_report(arguments).await;
        self.cluster.check_alive()?;
        Figure::of_bench(&report?, self.cpu_seconds()? - before)
    }

    /// Ends the first member, starts it again, and returns the seconds until it answers a
    /// linearizable read.
    pub async fn restart(&mut self, signal: Signal) -> anyhow::Result<f64> {
        self.cluster.stop(0, signal)?;
        let began = Instant::now();
        self.cluster.start(0)?;
        let read = async || anyhow::Ok(self.connect().await?.count(&Span::key("k")).await?);
        while read().await.is_err() {
            ensure!(began.elapsed() < READY_WAIT_MAX, "the member was not back within {READY_WAIT_MAX:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(began.elapsed().as_secs_f64())
    }

    /// Waits until the members use less than a tenth of a core. A merge that follows a load holds
    /// two copies of its tables, so a figure taken meanwhile depends on the moment.
    pub async fn wait_until_idle(&self) -> anyhow::Result<()> {
        const PERIOD: Duration = Duration::from_secs(1);
        const WAIT_MAX: Duration = Duration::from_secs(600);
        let began = Instant::now();
        loop {
            let before = self.cpu_seconds()?;
            tokio::time::sleep(PERIOD).await;
            if self.cpu_seconds()? - before < PERIOD.as_secs_f64() / 10.0 {
                return Ok(());
            }
            ensure!(began.elapsed() < WAIT_MAX, "the members were not idle within {WAIT_MAX:?}");
        }
    }

    /// User and system time of all members.
    pub fn cpu_seconds(&self) -> anyhow::Result<f64> {
        Ok(self.cpu_seconds_of_each()?.iter().sum())
    }

    /// User and system time of each running member.
    pub fn cpu_seconds_of_each(&self) -> anyhow::Result<Vec<f64>> {
        self.of_each("stat", |stat| Some(ticks_of(stat)? / TICKS_PER_SECOND))
    }

    /// User and system time of each thread of the members.
    pub fn cpu_seconds_of_threads(&self) -> anyhow::Result<BTreeMap<PathBuf, f64>> {
        let mut threads = BTreeMap::new();
        for process in self.cluster.members.iter().filter_map(|member| member.process.as_ref()) {
            for thread in fs::read_dir(format!("/proc/{}/task", process.id()))? {
                let path = thread?.path();
                // The thread may have ended since it was listed.
                let ticks = fs::read_to_string(path.join("stat")).ok().and_then(|stat| ticks_of(&stat));
                threads.extend(ticks.map(|ticks| (path, ticks / TICKS_PER_SECOND)));
            }
        }
        Ok(threads)
    }

    /// The bytes that all members have written to their disks.
    pub fn written(&self) -> anyhow::Result<f64> {
        let bytes = |io: &str| io.lines().find_map(|line| line.strip_prefix("write_bytes: "))?.parse().ok();
        Ok(self.of_each("io", bytes)?.iter().sum())
    }

    /// The resident memory of the largest member, in bytes.
    pub fn resident(&self) -> anyhow::Result<f64> {
        self.memory("VmRSS:")
    }

    /// The highest value of a field of `/proc/ID/status`, in bytes.
    pub fn memory(&self, field: &str) -> anyhow::Result<f64> {
        let kibibytes = |status: &str| status.split_once(field)?.1.split_whitespace().next()?.parse().ok();
        Ok(self.of_each("status", kibibytes)?.into_iter().fold(0.0, f64::max) * 1024.0)
    }

    fn of_each(&self, file: &str, parse: impl Fn(&str) -> Option<f64>) -> anyhow::Result<Vec<f64>> {
        let read = |process: &Process| {
            let text =
                fs::read_to_string(format!("/proc/{}/{file}", process.id())).context("a member has ended")?;
            parse(&text).with_context(|| format!("cannot parse {text:?}"))
        };
        self.cluster.members.iter().filter_map(|member| member.process.as_ref()).map(read).collect()
    }

    /// The disk space of the first member in bytes. A sparse file takes less than its length.
    pub fn disk(&self) -> anyhow::Result<f64> {
        let data = &self.cluster.members[0].data;
        // Compaction may have removed a file since it was listed.
        let blocks = |file| fs::metadata(data.join(file)).map_or(0, |metadata| metadata.blocks());
        Ok(crate::damage::files_below(data)?.into_iter().map(blocks).sum::<u64>() as f64 * 512.0)
    }
}

/// User and system time of another process.
pub fn cpu_seconds_of(process: &synod_test_cluster::Process) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", process.id()))?;
    Ok(ticks_of(&stat).context("the process has no times")? / TICKS_PER_SECOND)
}

/// The keys of `synod bench`.
pub fn bench_keys(count: u64) -> Keys {
    Keys { prefix: "bench/".to_owned(), count, per_range: 1 }
}

fn ticks_of(stat: &str) -> Option<f64> {
    // Fields 14 and 15. The process name, field 2, is in parentheses and may contain anything.
    let mut fields = stat.rsplit(')').next()?.split_whitespace().skip(11).map(str::parse::<f64>);
    Some(fields.next()?.ok()? + fields.next()?.ok()?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_of_processes_may_hold_anything() {
        assert_eq!(super::ticks_of("7 (a ) b) S 1 2 3 4 5 6 7 8 9 10 30 12 0 0"), Some(42.0));
        assert_eq!(super::ticks_of("7 (a"), None);
    }
}
