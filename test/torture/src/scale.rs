//! `cargo xtask scale`: how many more puts and gets six and nine members can take than three.
//!
//! All members share this machine's cores, so rates say nothing about separate machines. CPU time
//! does: a cluster is saturated when its busiest member is. So each cluster gets a full load, and
//! the figure is the CPU time of the busiest member, divided by the operations of all members.
//! docs/operate/performance.md describes the method and its limits.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use synod_test_cluster::{Cluster, Program, ServerKind};

use crate::compare_etcd::kubernetes::{Objects, PERIOD_UPDATES};
use crate::compare_etcd::{Server, bench_keys, million};
use crate::journal::Shared;
use crate::shards::{COPIES, Shards};

const CONNECTIONS_PER_MEMBER: usize = 4;
/// How often to check for the end of the work that a load leaves behind, such as merging tables.
const AFTERMATH: Duration = Duration::from_millis(250);
/// The operations for each key before a measurement. The first change of a key costs twice as much
/// as later ones, and merges take longer in a larger store. So all clusters get the same number.
const WARM_UP_OPERATIONS: u32 = 3;
/// Gets of held keys are measured in this multiple of the operations.
const QUICK_GETS_FACTOR: u32 = 4;
/// A load runs in slices of this number of seconds, until it has its operations.
const SLICE_SECONDS: u32 = 2;
/// A cluster is at rest when it takes less than this share of one core.
const REST_CORES_MAX: f64 = 0.3;
/// The most periods of [`AFTERMATH`] for which a cluster may be busy without a load.
const AFTERMATHS_MAX: usize = 2_400;

/// Measure how many more puts and gets six and nine members can take than three
#[derive(clap::Args)]
pub struct Scale {
    /// The program to measure; by default it is built here in release mode
    #[arg(long)]
    program: Option<PathBuf>,
    /// The sizes of the clusters to compare with three members
    #[arg(long, value_delimiter = ',', default_value = "6,9", value_parser = clap::value_parser!(u8).range(4..=64))]
    members: Vec<u8>,
    /// Concurrent requests for each member
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    in_flight: u16,
    /// Number of rounds, in each of which all sizes are measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=99))]
    rounds: u32,
    /// The least number of operations in each measurement
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u32).range(1..))]
    operations: u32,
    /// The number of keys
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(65_536..=2_000_000))]
    keys: u32,
    /// Measure only these loads
    #[arg(long, value_delimiter = ',')]
    only: Vec<Load>,
}

/// A measured load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
enum Load {
    /// Linearizable gets while every member holds all keys.
    Gets,
    PutsOnShards,
    GetsOnShards,
    KubernetesOnShards,
}

impl Load {
    fn name(self) -> &'static str {
        match self {
            Self::Gets => "get, all keys everywhere",
            Self::PutsOnShards => "put, three copies",
            Self::GetsOnShards => "get, three copies",
            Self::KubernetesOnShards => "Kubernetes, three copies",
        }
    }

    /// The least ratio to three members that Synod promises.
    fn target(self, members: usize) -> Option<f64> {
        match (self, members) {
            (Self::Gets, 9) => Some(2.0),
            (Self::PutsOnShards, 6) => Some(1.6),
            (Self::PutsOnShards, 9) => Some(2.2),
            (Self::KubernetesOnShards, 6) => Some(1.5),
            _ => None,
        }
    }
}

/// The members' CPU times for one operation of the cluster, in microseconds.
#[derive(Clone, Copy, Debug)]
struct Cost {
    busiest: f64,
    leader: f64,
    mean: f64,
}

/// The operations of a cluster so far, and its members' CPU times for them.
struct Usage {
    answers: f64,
    seconds: Vec<f64>,
    leader: usize,
    /// For the load of Kubernetes.
    objects: Option<Arc<Objects>>,
}

/// The costs in each round, by load and number of members.
type Costs = BTreeMap<(Load, usize), Vec<Cost>>;

impl Scale {
    pub async fn run(self) -> anyhow::Result<()> {
        let program = Program::find(ServerKind::Synod, self.program.clone())?;
        let mut costs = Costs::new();
        for round in 1..=self.rounds {
            eprintln!("round {round} of {}", self.rounds);
            self.measure_round(&program, &mut costs).await?;
        }
        let Self { in_flight, operations, rounds, keys, .. } = self;
        println!(
            "{}\n\
             The times are a member's user and system time for one operation of the whole cluster.\n\
             For each member there are {in_flight} requests in flight and {CONNECTIONS_PER_MEMBER} connections. \
             Clients take them in turn, for at least {operations} operations.\n\
             There are {keys} keys, chosen evenly, with values of 256 bytes. `synod shard rebalance` has\n\
             placed the copies. A ratio compares the busiest members of one round. Each cell is the\n\
             median of {rounds} rounds. The load of Kubernetes is that of compare-etcd.",
            table(&costs)
        );
        Ok(())
    }

    async fn measure_round(&self, program: &Program, costs: &mut Costs) -> anyhow::Result<()> {
        let mut servers = Vec::new();
        for members in [COPIES].into_iter().chain(self.members.iter().map(|&members| members.into())) {
            let server = Server::start(Cluster::temporary(program, members)?, &program.path)?;
            million::load(&server, &bench_keys(self.keys.into()), 256).await?;
            servers.push(server);
        }
        self.measure(&mut servers, Load::Gets, costs).await?;
        for server in &mut servers[1..] {
            let shards = Shards::new(program, Shared::new(server.cluster.endpoints()));
            shards.change_and_wait("rebalance").await?;
            await_rest(server).await?;
        }
        self.measure(&mut servers, Load::PutsOnShards, costs).await?;
        self.measure(&mut servers, Load::GetsOnShards, costs).await?;
        self.measure(&mut servers, Load::KubernetesOnShards, costs).await
    }

    async fn measure(&self, servers: &mut [Server], load: Load, costs: &mut Costs) -> anyhow::Result<()> {
        if !self.only.is_empty() && !self.only.contains(&load) {
            return Ok(());
        }
        // These are so quick that a cluster would get only one or two turns.
        let operations =
            self.operations.saturating_mul(if load == Load::Gets { QUICK_GETS_FACTOR } else { 1 });
        if load != Load::KubernetesOnShards {
            self.run_load(servers, load, WARM_UP_OPERATIONS * self.keys).await?;
        }
        for Usage { answers, seconds, leader, .. } in self.run_load(servers, load, operations).await? {
            let each: Vec<f64> = seconds.iter().map(|seconds| seconds * 1e6 / answers).collect();
            eprintln!(
                "  {}: {answers} operations; m{} leads; microseconds at each member: {each:.2?}",
                load.name(),
                leader + 1
            );
            let (busiest, sum) = (each.iter().copied().fold(0.0, f64::max), each.iter().sum::<f64>());
            let cost = Cost { busiest, leader: each[leader], mean: sum / each.len() as f64 };
            costs.entry((load, each.len())).or_default().push(cost);
        }
        Ok(())
    }

    /// Gives each cluster at least this number of operations. The clusters take turns, because the
    /// speed of a shared machine drifts by more than they differ.
    async fn run_load(
        &self,
        servers: &mut [Server],
        load: Load,
        operations: u32,
    ) -> anyhow::Result<Vec<Usage>> {
        let mut usages = Vec::new();
        for server in &mut *servers {
            let (seconds, mut objects) = (vec![0.0; server.cluster.members.len()], None);
            if load == Load::KubernetesOnShards {
                let clients = u64::from(self.in_flight) * seconds.len() as u64;
                objects = Some(Objects::warm_up(server, self.keys.into(), clients).await?);
                await_rest(server).await?;
            }
            usages.push(Usage { answers: 0.0, seconds, leader: server.leader().await?, objects });
        }
        while let Some((server, usage)) = (servers.iter_mut().zip(&mut usages))
            .filter(|(_, usage)| usage.answers < f64::from(operations))
            .min_by(|(_, one), (_, other)| one.answers.total_cmp(&other.answers))
        {
            self.run_slice(server, load, usage).await?;
        }
        Ok(usages)
    }

    /// Runs a load for a moment, and counts the time until the cluster is at rest.
    async fn run_slice(&self, server: &mut Server, load: Load, usage: &mut Usage) -> anyhow::Result<()> {
        let members = server.cluster.members.len();
        let in_flight = usize::from(self.in_flight) * members;
        let before = server.cpu_seconds_of_each()?;
        usage.answers += match &usage.objects {
            Some(objects) => objects.run_period().await.map(|()| PERIOD_UPDATES as f64)?,
            None => bench(server, load, self.keys, in_flight).await?,
        };
        await_rest(server).await?;
        for ((seconds, after), before) in
            usage.seconds.iter_mut().zip(server.cpu_seconds_of_each()?).zip(before)
        {
            *seconds += after - before;
        }
        ensure!(server.leader().await? == usage.leader, "the leader has changed; measure on an idle machine");
        Ok(())
    }
}

/// Runs `synod bench` for one slice, and returns the number of its answers.
async fn bench(server: &Server, load: Load, keys: u32, in_flight: usize) -> anyhow::Result<f64> {
    let workload = if load == Load::PutsOnShards { "put" } else { "get" };
    let connections = CONNECTIONS_PER_MEMBER * server.cluster.members.len();
    let load = format!(
        "{workload} --round-robin --no-fill --keys {keys} --in-flight {in_flight} --connections {connections}"
    );
    let report = server.bench_report(&format!("{load} --seconds {SLICE_SECONDS}")).await?;
    ensure!(report["errors"] == 0, "expected every {workload} to succeed, found {}", report["first_error"]);
    let answers = report["answers"].as_f64().filter(|answers| *answers > 0.0);
    answers.context("expected answers from synod bench, found none")
}

async fn await_rest(server: &mut Server) -> anyhow::Result<()> {
    for _ in 0..AFTERMATHS_MAX {
        let before: f64 = server.cpu_seconds_of_each()?.iter().sum();
        tokio::time::sleep(AFTERMATH).await;
        server.cluster.check_alive()?;
        let took = server.cpu_seconds_of_each()?.iter().sum::<f64>() - before;
        if took < REST_CORES_MAX * AFTERMATH.as_secs_f64() {
            return Ok(());
        }
    }
    bail!("expected a cluster without a load to come to rest, found it busy for ten minutes")
}

/// The results as a Markdown table.
fn table(costs: &Costs) -> String {
    let mut text =
        "| load | members | leader, µs | mean, µs | busiest of three, µs | busiest, µs | ratio (range) | target |\n\
                    |---|--:|--:|--:|--:|--:|--:|---|\n"
            .to_owned();
    for (&(load, members), rounds) in costs {
        let ratio_of = |(three, more): (&Cost, &Cost)| three.busiest / more.busiest;
        let mut pairs: Vec<_> = costs[&(load, COPIES)].iter().zip(rounds).collect();
        pairs.sort_by(|one, other| ratio_of(*one).total_cmp(&ratio_of(*other)));
        // All figures are from the round with the median ratio, so a reader can divide them.
        let [least, median, most] = [0, pairs.len() / 2, pairs.len() - 1].map(|at| pairs[at]);
        let (three, Cost { busiest, leader, mean }) = (median.0.busiest, median.1);
        let [least, ratio, most] = [least, median, most].map(ratio_of);
        let verdict = |target| format!("{target:.1}: {}", if ratio >= target { "met" } else { "missed" });
        let (name, target) = (load.name(), load.target(members).map(verdict).unwrap_or_default());
        let _ = writeln!(
            text,
            "| {name} | {members} | {leader:.1} | {mean:.1} | {three:.1} | {busiest:.1} | {ratio:.2} ({least:.2}-{most:.2}) | {target} |"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_compares_the_busiest_members_of_one_round() {
        let rounds = |all: [f64; 3]| all.map(|busiest| Cost { busiest, leader: 1.0, mean: 2.0 }).to_vec();
        let costs = Costs::from([
            ((Load::PutsOnShards, 3), rounds([20.0, 30.0, 60.0])),
            ((Load::PutsOnShards, 6), rounds([10.0, 20.0, 20.0])),
            ((Load::PutsOnShards, 9), rounds([10.0, 10.0, 30.0])),
        ]);
        let table = table(&costs);
        assert!(table.contains("| 6 | 1.0 | 2.0 | 20.0 | 10.0 | 2.00 (1.50-3.00) | 1.6: met |"), "{table}");
        assert!(
            table.contains("| 9 | 1.0 | 2.0 | 60.0 | 30.0 | 2.00 (2.00-3.00) | 2.2: missed |"),
            "{table}"
        );
    }
}
