//! `cargo xtask compare-faults`: what the clients of Synod and of etcd get while a member is slow,
//! silent or gone.
//!
//! Each run starts three members with default settings, each in a network namespace, and applies
//! one fault under a light load. `scenario.rs` lists the faults and their goals, `relay.rs` carries
//! the members' packets, `clients.rs` makes the load, and `figures.rs` has the columns.

mod clients;
pub(crate) mod figures;
mod relay;
mod scenario;
mod slow_syncs;
mod table;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Cluster, Program, ServerKind, debian};
use tempfile::TempDir;
use tokio::task::LocalSet;

use self::clients::Clients;
use self::figures::Figures;
use self::relay::Relay;
use self::scenario::{Bench, SCENARIOS, Scenario};
use self::table::Table;
use crate::connection::leader;
use crate::network::{self, Network};

const MEMBERS: usize = 3;
/// How long the load runs before the fault: until the members have measured all links.
const BEFORE: Duration = Duration::from_secs(5);
/// The data is kept in memory, so that only a scenario makes a disk slow.
const MEMORY_FOLDER: &str = "/dev/shm";
const DIRECTORY: &str = "synod-faults-";

/// Measure Synod beside etcd while a member is slow, silent or gone. Needs root and strace.
#[derive(clap::Args)]
pub struct CompareFaults {
    /// The etcd to compare with; by default Debian's 3.5 is downloaded
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// The synod; by default it is built here in release mode
    #[arg(long)]
    synod: Option<PathBuf>,
    /// Measure only Synod
    #[arg(long, conflicts_with = "etcd")]
    without_etcd: bool,
    /// Runs of each scenario with each server
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    runs: u16,
    /// Seconds for which a fault lasts; the time of a write is measured after the first 7 s
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u16).range(1..=600))]
    seconds: u16,
    /// Clusters that run at the same time
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    jobs: u16,
    /// Only the scenario of this name, or else those whose name contains it; may be given several times
    #[arg(long)]
    only: Vec<String>,
}

impl CompareFaults {
    pub fn run(self) -> anyhow::Result<()> {
        let names: Vec<&str> = SCENARIOS.iter().map(|scenario| scenario.name).collect();
        let selects =
            |part: &str, name: &str| if names.contains(&part) { name == part } else { name.contains(part) };
        let is_wanted =
            |it: &&Scenario| self.only.is_empty() || self.only.iter().any(|part| selects(part, it.name));
        let scenarios: Vec<&Scenario> = SCENARIOS.iter().filter(is_wanted).collect();
        ensure!(!scenarios.is_empty(), "--only matches no scenario; they are:\n  {}", names.join("\n  "));
        slow_syncs::check_installed()?;
        let programs = self.programs()?;
        let mut runs = Vec::new();
        for scenario in scenarios {
            (0..self.runs).for_each(|_| runs.extend(programs.iter().map(|program| (scenario, program))));
        }
        let next = AtomicUsize::new(0);
        let work = || {
            let mut results = Vec::new();
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                let Some(&(scenario, program)) = runs.get(number) else { return Ok(results) };
                eprintln!("run {} of {}: {}, {:?}", number + 1, runs.len(), scenario.name, program.kind);
                let once = || run_once(scenario, program, Duration::from_secs(self.seconds.into()));
                let figures =
                    once().inspect_err(|error| eprintln!("trying again: {error:#}")).or_else(|_| once());
                // The other jobs end too.
                let figures = figures.inspect_err(|_| next.store(runs.len(), Ordering::Relaxed));
                results.push((
                    number,
                    figures.with_context(|| format!("{}, {:?}", scenario.name, program.kind))?,
                ));
            }
        };
        let jobs: anyhow::Result<Vec<Vec<_>>> = std::thread::scope(|scope| {
            let jobs: Vec<_> = (0..self.jobs).map(|_| scope.spawn(work)).collect();
            jobs.into_iter().map(|job| job.join().expect("a job does not panic")).collect()
        });
        let mut results = jobs?.concat();
        results.sort_by_key(|(number, _)| *number);
        let mut table = Table::default();
        for (number, figures) in results {
            table.add(runs[number].0, runs[number].1.kind, figures);
        }
        print!("{table}");
        Ok(())
    }

    fn programs(&self) -> anyhow::Result<Vec<Program>> {
        let mut programs = vec![Program::find(ServerKind::Synod, self.synod.clone())?];
        if !self.without_etcd {
            let etcd = self.etcd.clone().map_or_else(|| debian::folder().map(|it| it.join("etcd")), Ok)?;
            programs.push(Program::find(ServerKind::Etcd, Some(etcd))?);
        }
        Ok(programs)
    }
}

/// Creates a directory for the thread with this id, and removes those of interrupted runs.
fn memory_directory(id: u32) -> anyhow::Result<TempDir> {
    for entry in std::fs::read_dir(MEMORY_FOLDER)?.flatten() {
        let name = entry.file_name();
        let maker = name.to_str().and_then(|name| name.strip_prefix(DIRECTORY)?.split_once('-'));
        if maker.is_some_and(|(id, _)| !Path::new("/proc").join(id).exists()) {
            // Another job may be removing it too.
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
    Ok(tempfile::Builder::new().prefix(&format!("{DIRECTORY}{id}-")).tempdir_in(MEMORY_FOLDER)?)
}

/// Moves this thread into a network of its own, and measures there.
fn run_once(scenario: &Scenario, program: &Program, length: Duration) -> anyhow::Result<Figures> {
    let network = Network::make(MEMBERS)?;
    network::enter(&network.hub())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let directory = memory_directory(network.id())?;
    let cuts = Network::inside(network.id(), MEMBERS);
    let mut cluster = Cluster::new(program, directory.path(), cuts.places());
    cluster.start_all()?;
    LocalSet::new().block_on(&runtime, async {
        let relay = Relay::start(&cluster, &cuts)?;
        let (first, _) = leader(&cluster).await.context("no member leads")?;
        let order = [0, 1, 2].map(|place| (first + place) % MEMBERS);
        let mut bench = Bench { cluster, cuts, relay, order, tracers: Vec::new() };
        (scenario.before)(&mut bench)?;
        let endpoints = order.map(|member| bench.cluster.members[member].endpoint());
        // Large values are the fault itself, so they begin after it.
        let large_values = scenario.large_value_bytes.map(|bytes| (bytes, BEFORE + Duration::from_secs(1)));
        let clients = Clients::start(endpoints, scenario.ill, large_values);
        tokio::time::sleep(BEFORE).await;
        let (now, term) = leader(&bench.cluster).await.context("no member leads")?;
        ensure!(now == first, "the leader has changed before the fault; is the machine too busy?");

        (scenario.fault)(&mut bench)?;
        let began = Instant::now();
        if let Some((stopped, running)) = scenario.pauses {
            while began.elapsed() < length {
                bench.cluster.members[first].pause()?;
                tokio::time::sleep(stopped).await;
                bench.cluster.members[first].resume()?;
                tokio::time::sleep(running.min(length.saturating_sub(began.elapsed()))).await;
            }
        }
        tokio::time::sleep(length.saturating_sub(began.elapsed())).await;
        let ended = Instant::now();
        let record = clients.finish().await;
        let last_term = leader(&bench.cluster).await.map(|(_, term)| term);
        Ok(Figures::of(&record, began..ended, last_term.map(|last| last.saturating_sub(term))))
    })
}
