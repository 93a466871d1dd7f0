//! A store that is larger than the memory of its member.
//!
//! The member runs under a memory limit that includes the page cache. Its store is filled with
//! several times as much and then read at a fixed rate. It must survive, answer quickly, and not
//! grow. Then its keys are overwritten as fast as possible.

use std::path::Path;

use synod_test_cluster::{Cluster, Program};

use super::memory::MemoryLimit;
use super::server::{LARGE_QUOTA, Server};
use super::table::Figure::{Cpu, Grown, P99, Resident, Seconds};
use super::table::Table;

/// The member's memory limit.
const MEMORY_BYTES: u64 = 512 << 20;
/// The keys have 4 GiB of values in all.
const READS: &str =
    "get --keep-keys --keys 4194304 --value-bytes 1024 --rate 1000 --in-flight 64 --seconds 20";
const WRITES: &str =
    "put --keep-keys --no-fill --keys 4194304 --value-bytes 1024 --in-flight 64 --seconds 20";
/// The target for the 99th percentile of the latency.
const P99_SECONDS: f64 = 0.005;

/// Measures the rows of one server.
pub async fn measure(program: &Program, generator: &Path, table: &mut Table) -> anyhow::Result<()> {
    let (limit, mut cluster) = (MemoryLimit::new(MEMORY_BYTES)?, Cluster::temporary(program, 1)?);
    (cluster.wrapper, cluster.flags) = (limit.words(), LARGE_QUOTA);
    let mut server = Server::start(cluster, generator)?;
    let mut before = None;
    // The first measurement writes the keys before it reads.
    for (name, flag) in [("4 GB in 512 MB, new n1", ""), ("4 GB in 512 MB n1", "--no-fill")] {
        let mut figures = server.bench(&format!("{READS} {flag}")).await?;
        let (p99, resident) = (figures[&P99], server.resident()?);
        // The other server may take long, so these figures are printed at once.
        eprintln!("{name}: gets p99 {p99:.1} ms, {} MB resident", Resident.show(resident));
        figures.remove(&Cpu);
        figures.extend([(Seconds, p99 / 1e3), (Resident, resident)]);
        figures.extend(before.replace(resident).map(|before: f64| (Grown, (resident - before).max(0.0))));
        table.add(name, &[(Seconds, P99_SECONDS), (Grown, 10e6)], program.kind, figures);
    }
    table.add("4 GB in 512 MB: put n1", &[], program.kind, server.bench(WRITES).await?);
    Ok(())
}
