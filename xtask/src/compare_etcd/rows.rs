//! The rows of the comparison, with their targets.

/// Keys of every workload: few enough to be written once before they are read.
pub const KEYS: &str = "20000";

/// The 99th percentile of gets from a store that is larger than memory.
const GETS_P99_SECONDS: f64 = 0.005;

/// A row of the table.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// Workload, load, and number of members.
    pub name: String,
    pub target: Target,
}

/// A row's targets: ratios to etcd's figures for the first four, absolute figures for the others.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Target {
    /// At least this ratio of rates.
    pub rate: Option<f64>,
    /// At most this ratio of CPU time.
    pub cpu: Option<f64>,
    /// At most this ratio of median latencies.
    pub p50: Option<f64>,
    /// At most this ratio of 99th percentiles.
    pub p99: Option<f64>,
    pub seconds: Option<f64>,
    /// At most this share of one core.
    pub cpu_share: Option<f64>,
    /// At most so many bytes per member.
    pub resident: Option<f64>,
    /// At most so many additional bytes of memory.
    pub grown: Option<f64>,
    /// At most so many bytes on disk.
    pub disk: Option<f64>,
    /// At most so many failed checks.
    pub failed: Option<f64>,
}

/// A row that `synod bench` measures.
#[derive(Clone, Copy, Debug)]
pub struct BenchRow {
    /// Its name for `synod bench`.
    pub workload: &'static str,
    pub in_flight: u32,
    pub members: usize,
    /// More arguments for `synod bench`.
    pub more: &'static [&'static str],
    target: Target,
}

impl BenchRow {
    pub fn name(&self) -> String {
        let load = match self.more {
            ["--rate", rate] => format!("{rate}/s"),
            ["--connections", connections] if self.workload != "watch" => {
                format!("c{} over {connections}", self.in_flight)
            }
            _ => format!("c{}", self.in_flight),
        };
        format!("{} {load} n{}", self.workload, self.members)
    }

    pub fn row(&self) -> Row {
        Row { name: self.name(), target: self.target }
    }
}

/// The time until a new cluster serves clients.
pub fn start(members: usize) -> Row {
    Row { name: format!("start n{members}"), target: Target::default() }
}

/// A cluster without load.
pub fn idle(members: usize) -> Row {
    let target = Target { cpu_share: Some(0.005), resident: Some(25e6), ..Target::default() };
    Row { name: format!("idle n{members}"), target }
}

/// Memory after all workloads.
pub fn memory(members: usize) -> Row {
    let target = Target { resident: Some(80e6), ..Target::default() };
    Row { name: format!("memory after load n{members}"), target }
}

/// The longest pause of writes after SIGKILL for the leader.
pub fn leader_killed() -> Row {
    timed("leader killed n3", 0.4)
}

/// The longest pause of writes after SIGTERM for the leader.
pub fn leader_stopped() -> Row {
    timed("leader stopped n3", 0.010)
}

/// A million small keys are written.
pub fn million() -> Row {
    let target = Target { resident: Some(250e6), disk: Some(200e6), ..Target::default() };
    Row { name: "million keys n1".to_owned(), target }
}

/// A restart after SIGTERM, with a million keys.
pub fn million_restart() -> Row {
    timed("million: restart n1", 1.0)
}

/// A restart after SIGKILL, with a million keys.
pub fn million_restart_killed() -> Row {
    timed("million: kill -9 n1", 1.0)
}

/// A store that is larger than its member's memory, just after it was filled.
pub fn larger_first() -> Row {
    timed("4 GB in 512 MB, new n1", GETS_P99_SECONDS)
}

/// The same store a while later.
pub fn larger() -> Row {
    let target = Target { seconds: Some(GETS_P99_SECONDS), grown: Some(10e6), ..Target::default() };
    Row { name: "4 GB in 512 MB n1".to_owned(), target }
}

/// `etcdctl check perf`: no check may fail.
pub fn check_perf(load: &str) -> Row {
    let target = Target { failed: Some(0.0), ..Target::default() };
    Row { name: format!("etcdctl check perf {load} n3"), target }
}

/// Synced appends to the log, `batch` records at a time, beside a raw file.
pub fn log(batch: &str) -> Row {
    let target = Target { rate: Some(0.9), ..Target::default() };
    Row { name: format!("log, {batch} a sync; raw file"), target }
}

/// One key is read with the count of all keys behind it.
pub fn million_read_one() -> Row {
    timed("million: limit 1 n1", 0.001)
}

/// All keys are read at once.
pub fn million_read_all() -> Row {
    let target = Target { seconds: Some(1.0), grown: Some(50e6), ..Target::default() };
    Row { name: "million: all n1".to_owned(), target }
}

/// The longest write during a maintenance task.
pub fn million_maintenance(task: &str) -> Row {
    timed(&format!("million: {task} n1"), 0.05)
}

fn timed(name: &str, seconds_max: f64) -> Row {
    Row { name: name.to_owned(), target: Target { seconds: Some(seconds_max), ..Target::default() } }
}

const WRITE: Target = Target { rate: Some(2.5), cpu: Some(0.34), p99: Some(0.5), ..NO_TARGET };
const READ: Target = Target { rate: Some(3.0), cpu: Some(0.25), p99: Some(1.0), ..NO_TARGET };
const FANOUT: Target = Target { rate: Some(4.0), ..NO_TARGET };
const GIVEN_LOAD: Target = Target { cpu: Some(0.5), p99: Some(1.0), ..NO_TARGET };
const PUT_ALONE: Target = Target { p50: Some(0.5), ..NO_TARGET };
const GET_ALONE: Target = Target { p50: Some(1.0), ..NO_TARGET };
const NO_TARGET: Target = Target {
    rate: None,
    cpu: None,
    p50: None,
    p99: None,
    seconds: None,
    cpu_share: None,
    resident: None,
    grown: None,
    disk: None,
    failed: None,
};

/// One connection to each member, as an API server of Kubernetes has them.
const FEW_CONNECTIONS: &[&str] = &["--connections", "3"];
/// For rows with 64 requests in flight: as separate programs connect.
const CONNECTION_PER_CLIENT: &[&str] = &["--connections", "64"];

/// In this order the keys are written before they are read.
pub const BENCH_ROWS: &[BenchRow] = &[
    row("put", 512, 3, &["--distribution", "sequential"], WRITE),
    row("put", 64, 3, &[], WRITE),
    row("put", 64, 3, FEW_CONNECTIONS, WRITE),
    row("put", 64, 3, CONNECTION_PER_CLIENT, WRITE),
    row("put", 1, 3, &[], PUT_ALONE),
    row("put", 64, 3, &["--rate", "3000"], GIVEN_LOAD),
    row("cas", 64, 3, &[], WRITE),
    row("cas", 512, 3, &[], WRITE),
    row("mixed", 64, 3, &[], WRITE),
    row("mixed", 512, 3, &[], WRITE),
    row("get", 1, 3, &[], GET_ALONE),
    row("get", 64, 3, &[], READ),
    row("get", 64, 3, FEW_CONNECTIONS, READ),
    row("get", 64, 3, CONNECTION_PER_CLIENT, READ),
    row("get", 512, 3, &[], READ),
    row("get-serializable", 64, 3, &[], READ),
    row("get-serializable", 512, 3, &[], READ),
    row("get-serializable", 1, 3, &[], GET_ALONE),
    row("list", 16, 3, &[], FANOUT),
    row("watch", 100, 3, &["--connections", "9"], FANOUT),
    row("put", 512, 1, &["--distribution", "sequential"], WRITE),
    row("put", 64, 1, &[], WRITE),
    row("put", 1, 1, &[], PUT_ALONE),
    row("put", 64, 1, &["--rate", "10000"], GIVEN_LOAD),
    row("cas", 64, 1, &[], WRITE),
    row("cas", 512, 1, &[], WRITE),
    row("mixed", 64, 1, &[], WRITE),
    row("mixed", 512, 1, &[], WRITE),
    row("get", 1, 1, &[], GET_ALONE),
    row("get", 64, 1, &[], READ),
    row("get", 512, 1, &[], READ),
    row("get-serializable", 64, 1, &[], READ),
    row("get-serializable", 512, 1, &[], READ),
    row("list", 16, 1, &[], FANOUT),
    row("watch", 100, 1, &["--connections", "9"], FANOUT),
];

const fn row(
    workload: &'static str,
    in_flight: u32,
    members: usize,
    more: &'static [&'static str],
    target: Target,
) -> BenchRow {
    BenchRow { workload, in_flight, members, more, target }
}
