//! `cargo xtask scale`: how many more puts and gets six and nine members can take than three.
//!
//! All members share this machine's cores, so rates say nothing about separate machines. CPU time
//! does: a cluster is saturated when its busiest member is. So each cluster gets a full load, and
//! the figure is the CPU time of the busiest member, divided by the operations of all members.
//! docs/performance.md describes the method and its limits.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_harness::{Cluster, Program, ServerKind};

use crate::compare_etcd::Server;
use crate::journal::Shared;
use crate::shards::{COPIES, Shards};

const KEYS: u32 = 100_000;
const CONNECTIONS_PER_MEMBER: usize = 4;
/// The time for the work that a load leaves behind, such as the merging of tables.
const AFTERMATH: Duration = Duration::from_secs(1);
/// How long a load runs before it is measured, in seconds.
const WARM_UP_SECONDS: u32 = 2;

/// Measure how many more puts and gets six and nine members can take than three
#[derive(clap::Args)]
pub struct Scale {
    /// The program to measure; by default it is built here in release mode
    #[arg(long)]
    program: Option<PathBuf>,
    /// The sizes of the clusters to compare with three members
    #[arg(long, value_delimiter = ',', default_value = "6,9", value_parser = clap::value_parser!(u8).range(4..=64))]
    members: Vec<u8>,
    /// Concurrent requests at each member
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    in_flight: u16,
    /// Number of rounds, in each of which all sizes are measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=99))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=600))]
    seconds: u32,
}

/// A measured load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Load {
    /// Linearizable gets while every member holds all keys.
    Gets,
    PutsOnShards,
    GetsOnShards,
}

impl Load {
    fn name(self) -> &'static str {
        match self {
            Self::Gets => "get, all keys everywhere",
            Self::PutsOnShards => "put, three copies",
            Self::GetsOnShards => "get, three copies",
        }
    }

    /// The least ratio to three members that Synod promises.
    fn target(self, members: usize) -> Option<f64> {
        match (self, members) {
            (Self::Gets, 9) => Some(2.0),
            (Self::PutsOnShards, 6) => Some(1.6),
            (Self::PutsOnShards, 9) => Some(2.2),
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

/// The costs in each round, by load and number of members.
type Costs = BTreeMap<(Load, usize), Vec<Cost>>;

impl Scale {
    pub async fn run(self) -> anyhow::Result<()> {
        let program = Program::find(ServerKind::Synod, self.program.clone())?;
        let mut costs = Costs::new();
        for round in 1..=self.rounds {
            for members in [COPIES].into_iter().chain(self.members.iter().map(|&members| members.into())) {
                eprintln!("round {round} of {}: {members} members", self.rounds);
                for (load, cost) in self.measure_cluster(&program, members).await? {
                    costs.entry((load, members)).or_default().push(cost);
                }
            }
        }
        let Self { in_flight, seconds, rounds, .. } = self;
        println!(
            "{}\n\
             The times are a member's user and system time for one operation of the whole cluster.\n\
             Every member, the leader too, has {in_flight} requests in flight over {CONNECTIONS_PER_MEMBER} \
             connections, for {seconds} s.\n\
             There are {KEYS} keys, chosen evenly, with values of 256 bytes. `synod shard rebalance` has\n\
             placed the copies. A ratio compares the busiest members of one round. Each cell is the\n\
             median of {rounds} rounds.",
            table(&costs)
        );
        Ok(())
    }

    async fn measure_cluster(&self, program: &Program, members: usize) -> anyhow::Result<[(Load, Cost); 3]> {
        let mut server = Server::start(Cluster::temporary(program, members)?, &program.path)?;
        server.bench_report(&format!("get --keys {KEYS} --keep-keys --seconds 1")).await?;
        let gets = self.measure(&mut server, "get").await?;
        if members > COPIES {
            let shards = Shards::new(program, Shared::new(server.cluster.endpoints()));
            shards.change_and_wait("rebalance").await?;
        }
        let puts = self.measure(&mut server, "put").await?;
        let gets_on_shards = self.measure(&mut server, "get").await?;
        Ok([(Load::Gets, gets), (Load::PutsOnShards, puts), (Load::GetsOnShards, gets_on_shards)])
    }

    async fn measure(&self, server: &mut Server, workload: &str) -> anyhow::Result<Cost> {
        let members = server.cluster.members.len();
        let (in_flight, connections) =
            (usize::from(self.in_flight) * members, CONNECTIONS_PER_MEMBER * members);
        let load =
            format!("{workload} --no-fill --keys {KEYS} --in-flight {in_flight} --connections {connections}");
        server.bench_report(&format!("{load} --seconds {WARM_UP_SECONDS}")).await?;
        tokio::time::sleep(AFTERMATH).await;

        let (leader, before) = (server.leader().await?, server.cpu_seconds_of_each()?);
        let report = server.bench_report(&format!("{load} --seconds {}", self.seconds)).await?;
        tokio::time::sleep(AFTERMATH).await;
        server.cluster.check_alive()?;
        let after = server.cpu_seconds_of_each()?;
        ensure!(
            report["errors"] == 0,
            "expected every {workload} to succeed, found {}",
            report["first_error"]
        );
        ensure!(server.leader().await? == leader, "the leader has changed; measure on an idle machine");

        let answers = report["answers"].as_f64().context("synod bench gave no number of answers")?;
        let each: Vec<f64> =
            after.iter().zip(before).map(|(after, before)| (after - before) * 1e6 / answers).collect();
        eprintln!("  {answers} {workload}s; m{} leads; microseconds at each member: {each:.2?}", leader + 1);
        let (busiest, sum) = (each.iter().copied().fold(0.0, f64::max), each.iter().sum::<f64>());
        Ok(Cost { busiest, leader: each[leader], mean: sum / members as f64 })
    }
}

/// The results as a Markdown table.
fn table(costs: &Costs) -> String {
    let mut text =
        "| load | members | busiest member, µs | leader, µs | mean, µs | ratio (range) | target |\n\
                    |---|--:|--:|--:|--:|--:|---|\n"
            .to_owned();
    for (&(load, members), rounds) in costs {
        let of = |part: fn(&Cost) -> f64| spread(rounds.iter().map(part))[1];
        let (busiest, leader, mean) = (of(|cost| cost.busiest), of(|cost| cost.leader), of(|cost| cost.mean));
        let ratios =
            costs[&(load, COPIES)].iter().zip(rounds).map(|(three, more)| three.busiest / more.busiest);
        let [least, ratio, most] = spread(ratios);
        let verdict = |target| format!("{target:.1}: {}", if ratio >= target { "met" } else { "missed" });
        let (name, target) = (load.name(), load.target(members).map(verdict).unwrap_or_default());
        let _ = writeln!(
            text,
            "| {name} | {members} | {busiest:.1} | {leader:.1} | {mean:.1} | {ratio:.2} ({least:.2}-{most:.2}) | {target} |"
        );
    }
    text
}

/// The least value, the median and the greatest value.
fn spread(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let last = values.len() - 1;
    [values[0], values[last / 2].midpoint(values[last.div_ceil(2)]), values[last]]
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
        assert!(table.contains("| 6 | 20.0 | 1.0 | 2.0 | 2.00 (1.50-3.00) | 1.6: met |"), "{table}");
        assert!(table.contains("| 9 | 10.0 | 1.0 | 2.0 | 2.00 (2.00-3.00) | 2.2: missed |"), "{table}");
    }
}
