//! The loads that `synod bench` measures, with their targets.

use super::table::Figure::{Cpu, P50, P99, Rate};
use super::table::Targets;

/// A row that `synod bench` measures.
#[derive(Clone, Copy, Debug)]
pub struct BenchRow {
    workload: &'static str,
    in_flight: u32,
    pub members: usize,
    /// More flags for `synod bench`.
    more: &'static str,
    pub targets: Targets,
}

impl BenchRow {
    pub fn name(&self) -> String {
        let Self { workload, in_flight, members, more, .. } = *self;
        match more.split_once(' ') {
            Some(("--rate", rate)) => format!("{workload} {rate}/s n{members}"),
            Some(("--connections", count)) if workload != "watch" => {
                format!("{workload} c{in_flight} over {count} n{members}")
            }
            _ => format!("{workload} c{in_flight} n{members}"),
        }
    }

    /// The arguments of `synod bench`. The keys are few enough for the first row to write them all.
    /// Writing them again would count in the servers' CPU time.
    pub fn arguments(&self) -> String {
        let Self { workload, in_flight, more, .. } = self;
        format!("{workload} --no-fill --client plain --keys 20000 --in-flight {in_flight} {more}")
    }
}

const WRITE: Targets = &[(Rate, 2.5), (Cpu, 0.34), (P99, 0.5)];
const READ: Targets = &[(Rate, 3.0), (Cpu, 0.25), (P99, 1.0)];
const FANOUT: Targets = &[(Rate, 4.0)];
const GIVEN_LOAD: Targets = &[(Cpu, 0.5), (P99, 1.0)];
const PUT_ALONE: Targets = &[(P50, 0.5)];
const GET_ALONE: Targets = &[(P50, 1.0)];

/// One connection to each member, as an API server of Kubernetes has them.
const FEW_CONNECTIONS: &str = "--connections 3";
/// A connection for each of 64 requests in flight, as separate programs have them.
const CONNECTION_PER_CLIENT: &str = "--connections 64";

/// In this order the keys are written before they are read.
pub const BENCH_ROWS: &[BenchRow] = &[
    row("put", 512, 3, "--distribution sequential", WRITE),
    row("put", 64, 3, "", WRITE),
    row("put", 64, 3, FEW_CONNECTIONS, WRITE),
    row("put", 64, 3, CONNECTION_PER_CLIENT, WRITE),
    row("put", 1, 3, "", PUT_ALONE),
    row("put", 64, 3, "--rate 3000", GIVEN_LOAD),
    row("cas", 64, 3, "", WRITE),
    row("cas", 512, 3, "", WRITE),
    row("mixed", 64, 3, "", WRITE),
    row("mixed", 512, 3, "", WRITE),
    row("get", 1, 3, "", GET_ALONE),
    row("get", 64, 3, "", READ),
    row("get", 64, 3, FEW_CONNECTIONS, READ),
    row("get", 64, 3, CONNECTION_PER_CLIENT, READ),
    row("get", 512, 3, "", READ),
    row("get-serializable", 64, 3, "", READ),
    row("get-serializable", 512, 3, "", READ),
    row("get-serializable", 1, 3, "", GET_ALONE),
    row("list", 16, 3, "", FANOUT),
    row("watch", 100, 3, "--connections 9", FANOUT),
    row("put", 512, 1, "--distribution sequential", WRITE),
    row("put", 64, 1, "", WRITE),
    row("put", 1, 1, "", PUT_ALONE),
    row("put", 64, 1, "--rate 10000", GIVEN_LOAD),
    row("cas", 64, 1, "", WRITE),
    row("cas", 512, 1, "", WRITE),
    row("mixed", 64, 1, "", WRITE),
    row("mixed", 512, 1, "", WRITE),
    row("get", 1, 1, "", GET_ALONE),
    row("get", 64, 1, "", READ),
    row("get", 512, 1, "", READ),
    row("get-serializable", 64, 1, "", READ),
    row("get-serializable", 512, 1, "", READ),
    row("list", 16, 1, "", FANOUT),
    row("watch", 100, 1, "--connections 9", FANOUT),
];

const fn row(
    workload: &'static str,
    in_flight: u32,
    members: usize,
    more: &'static str,
    targets: Targets,
) -> BenchRow {
    BenchRow { workload, in_flight, members, more, targets }
}
