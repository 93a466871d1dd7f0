//! Objects of some kilobytes that are rewritten at a steady rate, as Kubernetes has them.
//!
//! The history is compacted regularly, and there is one connection to each member. The values are
//! random, so compression gains nothing.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_api::etcdserverpb::{CompactionRequest, RangeRequest};
use synod_check::specification::key_value::Span;
use synod_load::convert::range;
use synod_test_cluster::{Cluster, Program, Signal};

use super::memory::MemoryLimit;
use super::server::Server;
use super::table::Figure::{Cpu, Disk, P50, P99, Rate, Resident, Seconds, Written};
use super::table::{Figure, Figures, Table, Targets};
use crate::compare_faults::figures::median;

/// The number of lists without values that are timed.
const LISTS: u32 = 200;
/// The memory limit of the member with the large store.
const MEMORY_BYTES: u64 = 1 << 30;
/// The longest time for which the small store is rewritten.
const SMALL_STORE_MINUTES: u64 = 5;
/// The seconds before and of a measurement. The logs reach their usual size in the first.
const WARM_UP_SECONDS: u64 = 12;
const MEASURED_SECONDS: u64 = 24;

/// A steady load.
pub struct Load {
    pub name: &'static str,
    keys: i64,
    value_bytes: usize,
    per_second: u32,
    compact_every: Duration,
    /// The revisions that a compaction keeps.
    kept_revisions: i64,
    targets: Targets,
}

/// The loads that both servers get, in clusters of three.
pub const LOADS: [Load; 2] = [
    Load {
        name: "objects of 2 kB, 2000/s n3",
        keys: 10_000,
        value_bytes: 2_000,
        per_second: 2_000,
        compact_every: Duration::from_secs(5),
        kept_revisions: 10_000,
        targets: &[(Cpu, 0.45), (Written, 0.8), (P99, 1.0)],
    },
    Load {
        name: "objects of 20 kB, 500/s n3",
        keys: 3_000,
        value_bytes: 20_000,
        per_second: 500,
        compact_every: Duration::from_secs(3),
        kept_revisions: 1_500,
        targets: &[(Written, 0.8), (P99, 1.0)],
    },
];

/// Measures the rows of one load and one server.
pub async fn measure(
    load: &Load,
    program: &Program,
    generator: &Path,
    table: &mut Table,
) -> anyhow::Result<()> {
    let server = Server::start(Cluster::temporary(program, 3)?, generator)?;
    load.fill(&server, 1).await?;
    load.update(&server, WARM_UP_SECONDS).await?;
    let mut figures = load.update(&server, MEASURED_SECONDS).await?;
    figures.extend([(Resident, server.resident()?), (Disk, server.disk()?)]);
    table.add(load.name, load.targets, program.kind, figures);

    let (mut kv, before) = (server.connect().await?.kv, server.cpu_seconds()?);
    for _ in 0..LISTS {
        let request = RangeRequest { keys_only: true, ..range(&Span::between("bench/", "bench0")) };
        let found = kv.range(request).await?.into_inner().kvs.len() as i64;
        ensure!(found == load.keys, "expected {} keys, found {found}", load.keys);
    }
    let cpu = (server.cpu_seconds()? - before) * 1e6 / f64::from(LISTS);
    table.add(&format!("{}: list of keys", load.name), &[(Cpu, 0.5)], program.kind, [(Cpu, cpu)]);
    Ok(())
}

/// Rewrites objects of 10 kB, with as much history, in one member with a limit on its memory: first
/// 100 MB of them, and then 8 GB for so many `minutes`. Returns a table.
///
/// One slow moment of the disk decides a p99 latency. So each minute is measured by itself, and the
/// table has the median minute and the worst.
pub async fn churn(program: &Program, minutes: u64) -> anyhow::Result<String> {
    let mut out =
        "| objects | p50, ms | p99, ms | p99 of the worst minute, ms | restart, s | after kill -9, s \
                   | memory, MB | disk, MB |\n|---|--:|--:|--:|--:|--:|--:|--:|\n"
            .to_owned();
    let small = ("100 MB", 10_000, minutes.min(SMALL_STORE_MINUTES));
    for (name, keys, minutes) in [small, ("8 GB", 800_000, minutes)] {
        let load =
            Load { name, keys, value_bytes: 10_000, per_second: 1_000, kept_revisions: keys, ..LOADS[0] };
        let (limit, mut cluster) = (MemoryLimit::new(MEMORY_BYTES)?, Cluster::temporary(program, 1)?);
        (cluster.wrapper, cluster.flags) = (limit.words(), "--quota-backend-bytes=-1");
        let mut server = Server::start(cluster, &program.path)?;
        eprintln!("{name}: writing the objects and their history");
        load.fill(&server, 2).await?;
        let (mut p50, mut p99) = (Vec::new(), Vec::new());
        for minute in 1..=minutes {
            let figures = load.update(&server, 60).await?;
            eprintln!("{name}: minute {minute} of {minutes}, p99 {} ms", P99.show(figures[&P99]));
            p50.push(figures[&P50]);
            p99.push(figures[&P99]);
        }
        let worst = p99.iter().copied().fold(0.0, f64::max);
        let (memory, disk) = (server.memory("RssAnon:")?, server.disk()?);
        let killed = server.restart(Signal::KILL).await?;
        let cells = [
            P50.show(median(p50)),
            P99.show(median(p99)),
            P99.show(worst),
            Seconds.show(server.restart(Signal::TERM).await?),
            Seconds.show(killed),
            Resident.show(memory),
            Disk.show(disk),
        ];
        let _ = writeln!(out, "| {name} | {} |", cells.join(" | "));
    }
    Ok(out)
}

impl Load {
    fn arguments(&self) -> String {
        format!("--keep-keys --keys {} --value-bytes {} --connections 3", self.keys, self.value_bytes)
    }

    /// Writes every key so many times, as fast as the cluster takes them.
    async fn fill(&self, server: &Server, times: u32) -> anyhow::Result<()> {
        for _ in 0..times {
            // A load of reads writes its keys first.
            server.bench_report(&format!("get {} --seconds 300ms", self.arguments())).await?;
        }
        Ok(())
    }

    /// Updates random keys on a fixed schedule, and compacts meanwhile.
    async fn update(&self, server: &Server, seconds: u64) -> anyhow::Result<Figures> {
        let (cpu, written) = (server.cpu_seconds()?, server.written()?);
        let schedule = format!("--no-fill --round-robin --rate {} --seconds {seconds}", self.per_second);
        let arguments = format!("put {} {schedule}", self.arguments());
        let report = tokio::select! {
            report = server.bench_report(&arguments) => report?,
            Err(error) = self.compact_regularly(server) => return Err(error),
        };
        ensure!(report["errors"] == 0, "expected no failed update, found {}", report["first_error"]);
        let mut figures = Figure::of_bench(&report, server.cpu_seconds()? - cpu)?;
        let answers = report["answers"].as_f64().context("synod bench gave no answers")?;
        figures.insert(Written, (server.written()? - written) / answers);
        figures.remove(&Rate);
        Ok(figures)
    }

    /// Ends only with an error.
    async fn compact_regularly(&self, server: &Server) -> anyhow::Result<()> {
        let mut kv = server.connect().await?.kv;
        loop {
            tokio::time::sleep(self.compact_every).await;
            let header = kv.range(range(&Span::key("k"))).await?.into_inner().header;
            let revision = header.unwrap_or_default().revision - self.kept_revisions;
            kv.compact(CompactionRequest { revision, physical: false }).await?;
        }
    }
}
