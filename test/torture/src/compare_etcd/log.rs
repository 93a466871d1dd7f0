//! The write-ahead log beside a preallocated raw file, measured by a benchmark of the storage crate.

use anyhow::Context as _;
use synod_test_cluster::command::{cargo, output};
use synod_test_cluster::{ServerKind, repository};

use super::table::Figure::Rate;
use super::table::Table;

/// Records per batch.
pub const BATCHES: [&str; 3] = ["1", "64", "1024"];

/// The name of a row.
pub fn name(batch: &str) -> String {
    format!("log, {batch} a sync; raw file")
}

/// Measures the rows; the raw file is in etcd's column.
pub fn measure(table: &mut Table) -> anyhow::Result<()> {
    let mut bench = cargo("bench --quiet --package synod-storage --bench log_ratio --");
    let said = output(bench.arg(repository::target()))?;
    for batch in BATCHES {
        for (contender, side) in [("log", ServerKind::Synod), ("raw, prepared", ServerKind::Etcd)] {
            let rate = read(&said, batch, contender).with_context(|| format!("no rate in:\n{said}"))?;
            table.add(&name(batch), &[(Rate, 0.9)], side, [(Rate, rate)]);
        }
    }
    Ok(())
}

/// Records per second, from the line of that batch and contender.
fn read(said: &str, batch: &str, contender: &str) -> Option<f64> {
    said.lines().find_map(|line| {
        let rest = line.trim_start().strip_prefix(batch)?.trim_start().strip_prefix(contender)?;
        rest.split_whitespace().next()?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_found_by_its_batch_and_contender() {
        let said = "batch  contender        records/s     p50 us\n    1  raw, prepared         7432      129.2\n   \
                    64  raw, prepared       430000      139.2\n   64  log                 440001      130.0\n";
        assert_eq!(read(said, "1", "raw, prepared"), Some(7432.0));
        assert_eq!(read(said, "64", "log"), Some(440_001.0));
        assert_eq!(read(said, "1024", "log"), None);
    }
}
