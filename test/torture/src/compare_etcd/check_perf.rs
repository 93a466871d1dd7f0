//! `etcdctl check perf`, the stock client's own benchmark. It takes a minute for each load.

use std::process::Command;

use anyhow::Context as _;
use synod_test_cluster::{Cluster, Program, command};

use super::table::Figure::{Failed, Rate, Seconds};
use super::table::{Figures, Table};

/// Members of the cluster.
const MEMBERS: usize = 3;
/// etcdctl's loads, from the lightest to the heaviest.
pub const LOADS: [&str; 4] = ["s", "m", "l", "xl"];

/// Measures one row for one server.
pub fn measure(program: &Program, load: &str, table: &mut Table) -> anyhow::Result<()> {
    let mut etcdctl = Command::new(command::install("etcdctl", "etcd-client")?);
    let mut cluster = Cluster::temporary(program, MEMBERS)?;
    cluster.start_all()?;
    // etcdctl fails when a check fails, and its output says which one, so only the output counts.
    etcdctl.args(["check", "perf", "--load", load, "--endpoints", &cluster.endpoints().join(",")]);
    let output = etcdctl.env("ETCDCTL_API", "3").output()?;
    cluster.check_alive()?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let figures = read(&said).with_context(|| format!("no result of etcdctl check perf in:\n{said}"))?;
    table.add(&format!("etcdctl check perf {load} n{MEMBERS}"), &[(Failed, 0.0)], program.kind, figures);
    Ok(())
}

/// Parses the lines with PASS or FAIL. They may follow the progress bar on the same line.
fn read(said: &str) -> Option<Figures> {
    let lines: Vec<&str> = said.split(['\n', '\r']).collect();
    let number = |what: &str, unit: &str| {
        let (_, found) = lines.iter().find_map(|line| line.split_once(what))?;
        found.split_whitespace().find_map(|word| word.strip_suffix(unit).unwrap_or(word).parse::<f64>().ok())
    };
    let slowest = number("Slowest request", "s")?;
    let failed = lines.iter().filter(|line| line.contains("FAIL: ")).count();
    let rate = number("Throughput", "writes/s").map(|rate| (Rate, rate));
    Some([(Seconds, slowest), (Failed, failed as f64)].into_iter().chain(rate).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_etcdctl_found_is_read() {
        let good = "60 / 60 Booooo! 100.00% 1m0s\nPASS: Throughput is 150 writes/s\nPASS: Slowest request took 0.032000s\n\
                    PASS: Stddev is 0.001000s\nPASS\n";
        assert_eq!(read(good), Some([(Rate, 150.0), (Seconds, 0.032), (Failed, 0.0)].into()));
        let bad = "FAIL: Throughput too low: 5977 writes/s\nSlowest request took too long: 0.746482s\nFAIL\n";
        assert_eq!(read(bad), Some([(Rate, 5977.0), (Seconds, 0.746_482), (Failed, 1.0)].into()));
        let beside_the_bar =
            "59 / 60 Boooo! 98.33% 59sPASS: Throughput is 151 writes/s\nPASS: Slowest request took 0.04s\n";
        assert_eq!(read(beside_the_bar).unwrap()[&Rate], 151.0);
        assert!(read("Error: context deadline exceeded").is_none());
    }
}
