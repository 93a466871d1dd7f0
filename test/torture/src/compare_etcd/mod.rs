//! `cargo xtask compare-etcd`: Synod and etcd side by side on this machine, row by row.
//!
//! Both run in turn for several rounds, in clusters of three members on the loopback interface and
//! in clusters of one, with default settings: every change is synced before it is acknowledged.
//! `synod bench` drives both, with an ordinary gRPC library, as users' programs do. The table shows
//! the round with the median ratio, and the spread of the ratios. CPU time is the user and system
//! time of all members. It varies less than the rate, because the load generator runs on the same
//! cores.
//!
//! Without `--etcd`, Debian's etcd 3.5 is downloaded once to a cache below the target folder.

mod bursts;
mod check_perf;
mod failover;
pub mod kubernetes;
mod large_objects;
mod larger_than_memory;
mod log;
mod memory;
pub mod million;
mod rows;
mod server;
mod table;
mod ten_times;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use synod_test_cluster::{Cluster, Program, ServerKind, Signal, command, debian};

use rows::BENCH_ROWS;
pub use server::{LARGE_QUOTA, Server, bench_keys, cpu_seconds_of};
use table::Figure::{CpuShare, Resident, Seconds};
use table::{Table, Targets};

/// A new cluster settles for this long before it is measured.
const SETTLE: Duration = Duration::from_secs(2);
/// How long the CPU time of an idle cluster is measured.
const IDLE: Duration = Duration::from_secs(10);
/// Failovers per round.
const FAILOVERS: usize = 3;

/// Measure Synod beside etcd.
#[derive(clap::Args)]
pub struct CompareEtcd {
    /// The etcd to compare with; by default Debian's 3.5 is downloaded
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// The synod; by default it is built here in release mode
    #[arg(long)]
    synod: Option<PathBuf>,
    /// Number of rounds, in each of which both servers are measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=99))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=600))]
    seconds: u32,
    /// Only rows whose name contains this; may be given several times
    #[arg(long)]
    only: Vec<String>,
    /// Measure only a store of 4 GiB in a member with 512 MiB of memory; takes minutes
    #[arg(long)]
    larger: bool,
    /// Only run `etcdctl check perf` at these loads; each takes a minute
    #[arg(long, value_name = "LOAD", value_delimiter = ',', num_args = 0.., default_missing_values = check_perf::LOADS, value_parser = check_perf::LOADS)]
    check_perf: Vec<String>,
    /// Measure only Synod, at its usual size and with ten times the keys, watchers, leases, value
    /// size and connections; takes ten minutes
    #[arg(long, conflicts_with_all = ["larger", "check_perf", "whole", "only"])]
    ten_times: bool,
    /// Measure only Synod, while 8 GB of objects are rewritten for so many minutes in a member with
    /// 1 GiB of memory; needs 40 GB of disk
    #[arg(long, value_name = "MINUTES", conflicts_with_all = ["larger", "check_perf", "whole", "only", "ten_times"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    churn: Option<u32>,
    /// Measure everything, the rows of --larger and --check-perf too; takes most of an hour a round
    #[arg(long, conflicts_with_all = ["larger", "check_perf", "only"])]
    whole: bool,
    /// Leave out etcd, for example while Synod is profiled
    #[arg(long, conflicts_with = "etcd")]
    alone: bool,
    /// Print a Markdown table, as in docs/operate/performance.md
    #[arg(long)]
    markdown: bool,
}

impl CompareEtcd {
    pub async fn run(self) -> anyhow::Result<()> {
        let synod = Program::find(ServerKind::Synod, self.synod.clone())?;
        if self.ten_times {
            print!("{}", ten_times::measure(&synod).await?);
            return Ok(());
        }
        if let Some(minutes) = self.churn {
            print!("{}", large_objects::churn(&synod, u64::from(minutes)).await?);
            return Ok(());
        }
        let (generator, mut programs, mut table) = (synod.path.clone(), vec![synod], Table::default());
        if !self.alone {
            let etcd =
                self.etcd.clone().map_or_else(|| debian::folder().map(|folder| folder.join("etcd")), Ok)?;
            programs.push(Program::find(ServerKind::Etcd, Some(etcd))?);
        }
        // A failure in the last row must not cost the hours that the others took.
        let measured = self.measure_rounds(&programs, &generator, &mut table).await;
        for program in &programs {
            let version = command::output(Command::new(&program.path).arg("--version"))?;
            println!("{}", version.lines().next().unwrap_or_default());
        }
        print!("{}", if self.markdown { table.markdown() } else { table.text() });
        if !self.whole {
            eprintln!(
                "--check-perf, --churn, --larger and --ten-times measure more, and --whole compares everything"
            );
        }
        measured.context("the table has only the rows before this failure")
    }

    async fn measure_rounds(
        &self,
        programs: &[Program],
        generator: &Path,
        table: &mut Table,
    ) -> anyhow::Result<()> {
        let is_usual = !self.larger && self.check_perf.is_empty();
        let loads =
            if self.whole { check_perf::LOADS.map(str::to_owned).into() } else { self.check_perf.clone() };
        for round in 1..=self.rounds {
            let each = |what: String| {
                let rounds = self.rounds;
                programs
                    .iter()
                    .inspect(move |one| eprintln!("round {round} of {rounds}: {what}, {:?}", one.kind))
            };
            if is_usual && log::BATCHES.iter().any(|batch| self.wants(&log::name(batch))) {
                log::measure(table)?;
            }
            for members in [3, 1].into_iter().filter(|_| is_usual) {
                for program in each(format!("cluster of {members}")) {
                    self.measure(program, generator, members, table).await?;
                }
            }
            if is_usual && self.wants(million::NAME) {
                for program in each("a million keys".into()) {
                    million::measure(program, generator, table).await?;
                }
            }
            for load in large_objects::LOADS.iter().filter(|load| is_usual && self.wants(load.name)) {
                for program in each(load.name.into()) {
                    large_objects::measure(load, program, generator, table).await?;
                }
            }
            for size in kubernetes::SIZES
                .into_iter()
                .filter(|size| is_usual && kubernetes::names(size.0).iter().any(|name| self.wants(name)))
            {
                for program in each(format!("{} keys", size.0)) {
                    kubernetes::measure(size, program, generator, table).await?;
                }
            }
            for name in bursts::NAMES.into_iter().filter(|name| is_usual && self.wants(name)) {
                for program in each(name.into()) {
                    bursts::measure(name, program, generator, table).await?;
                }
            }
            for load in &loads {
                each(format!("check perf {load}"))
                    .try_for_each(|one| check_perf::measure(one, load, table))?;
            }
            if self.larger || self.whole {
                for program in each("more data than memory".into()) {
                    match larger_than_memory::measure(program, generator, table).await {
                        // The kernel may kill etcd at the limit. The other rows still count.
                        Err(error) if program.kind == ServerKind::Etcd => {
                            eprintln!("etcd has no figures under the memory limit: {error:#}");
                        }
                        result => result?,
                    }
                }
            }
        }
        Ok(())
    }

    /// Measures the usual rows for one server and cluster size.
    async fn measure(
        &self,
        program: &Program,
        generator: &Path,
        members: usize,
        table: &mut Table,
    ) -> anyhow::Result<()> {
        const FAILOVER_ROWS: [(&str, Signal, Targets); 2] = [
            ("leader stopped n3", Signal::TERM, &[(Seconds, 0.010)]),
            ("leader killed n3", Signal::KILL, &[(Seconds, 0.4)]),
        ];
        let rows: Vec<_> =
            BENCH_ROWS.iter().filter(|row| row.members == members && self.wants(&row.name())).collect();
        let failovers: Vec<_> =
            FAILOVER_ROWS.iter().filter(|row| members == 3 && self.wants(row.0)).collect();
        let [start, idle, memory] = ["start", "idle", "memory after load"]
            .map(|name| Some(format!("{name} n{members}")).filter(|name| self.wants(name)));
        if rows.is_empty() && failovers.is_empty() && start.is_none() && idle.is_none() {
            return Ok(());
        }
        let (kind, mut server) =
            (program.kind, Server::start(Cluster::temporary(program, members)?, generator)?);
        if let Some(name) = start {
            table.add(&name, &[], kind, [(Seconds, server.started)]);
        }
        if let Some(name) = idle {
            tokio::time::sleep(SETTLE).await;
            let before = server.cpu_seconds()?;
            tokio::time::sleep(IDLE).await;
            let share = (server.cpu_seconds()? - before) / IDLE.as_secs_f64();
            let figures = [(CpuShare, share), (Resident, server.resident()?)];
            table.add(&name, &[(CpuShare, 0.005), (Resident, 25e6)], kind, figures);
        }
        for row in &rows {
            let figures = server.bench(&format!("{} --seconds {}", row.arguments(), self.seconds)).await?;
            table.add(&row.name(), row.targets, kind, figures);
        }
        if let Some(name) = memory.filter(|_| !rows.is_empty()) {
            table.add(&name, &[(Resident, 80e6)], kind, [(Resident, server.resident()?)]);
        }
        for &(name, signal, targets) in failovers {
            for _ in 0..FAILOVERS {
                let gap = failover::longest_gap(&mut server, signal).await?;
                table.add(name, targets, kind, [(Seconds, gap.as_secs_f64())]);
            }
        }
        Ok(())
    }

    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part))
    }
}
