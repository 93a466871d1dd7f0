//! `synod check perf` and `synod check datascale`: put a cluster under load, with the same loads
//! and thresholds as etcdctl.

use std::time::Duration;

use clap::ValueEnum;
use synod_api::etcdserverpb::{CompactionRequest, DefragmentRequest, RangeRequest};
use synod_cli_support::{Exit, Failure};
use synod_client::{self as client, Client, Repeat, call, resident_bytes};
use synod_load::{Distribution, Keys, Load, Workload};

use super::bench::{self, Measurement, Sending};
use super::{Context, block_on};
use crate::key_range::KeyRange;

const PERF_EXAMPLES: &str = "\
Examples:
  synod check perf                       150 writes a second for a minute
  synod check perf --load=l --endpoints 10.0.0.1:2379,10.0.0.2:2379
";
const DATASCALE_EXAMPLES: &str = "\
Examples:
  synod check datascale                  measure the memory for 10,000 keys
  synod check datascale --load=m
";

/// How long `perf` writes, and to how many keys.
const PERF_TIME: Duration = Duration::from_secs(60);
const PERF_KEYS: u64 = 1_000_000;
/// The check passes with this fraction of the requested throughput.
const THROUGHPUT_PART_MIN: f64 = 0.9;
/// The limits of `perf` for the highest latency, and for the standard deviation of the latencies.
const SLOWEST_SECONDS_MAX: f64 = 0.5;
const DEVIATION_SECONDS_MAX: f64 = 0.1;
const MEBIBYTE: f64 = 1_048_576.0;

/// The checks of a running cluster.
#[derive(Debug, clap::Subcommand)]
pub enum ClusterCheck {
    /// Write for a minute, and check that the cluster is fast enough
    #[command(before_help = PERF_EXAMPLES)]
    Perf {
        /// Writes per second: s is 150, m is 1000, l is 8000, xl is 15000
        #[arg(long, value_enum, default_value = "s", hide_possible_values = true)]
        load: Size,
        /// Prefix of the test keys, which are deleted at the end
        #[arg(long, default_value = "/etcdctl-check-perf/")]
        prefix: String,
        /// What to do with the store afterwards.
        #[command(flatten)]
        after: After,
    },
    /// Write keys of 1 KiB, and show how much memory the first endpoint needs for them
    #[command(before_help = DATASCALE_EXAMPLES)]
    Datascale {
        /// Number of keys: s is 10,000, m is 100,000, l is 1 million, xl is 3 million
        #[arg(long, value_enum, default_value = "s", hide_possible_values = true)]
        load: Size,
        /// Prefix of the test keys, which are deleted at the end
        #[arg(long, default_value = "/etcdctl-check-datascale/")]
        prefix: String,
        /// What to do with the store afterwards.
        #[command(flatten)]
        after: After,
    },
}

/// The name of one of etcdctl's four loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "clap would put comments on the variants into the help")]
pub enum Size {
    #[value(alias = "small")]
    S,
    #[value(alias = "medium")]
    M,
    #[value(alias = "large")]
    L,
    #[value(alias = "xLarge")]
    Xl,
}

/// The maintenance after a check.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct After {
    /// Compact the history at the end
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the endpoints at the end
    #[arg(long)]
    auto_defrag: bool,
}

/// Writes test keys, deletes them again, and prints what it has measured.
pub fn run(context: &Context, check: &ClusterCheck) -> Result<Exit, Failure> {
    let client = context.client()?;
    let options = context.client_options()?;
    match check {
        ClusterCheck::Perf { load, prefix, after } => {
            let (rate, clients) = match load {
                Size::S => (150, 50),
                Size::M => (1_000, 200),
                Size::L => (8_000, 500),
                Size::Xl => (15_000, 1_000),
            };
            let sending = Sending {
                time: PERF_TIME,
                rate: Some(rate),
                connections: None,
                is_plain: false,
                is_round_robin: false,
            };
            let measured = block_on(async {
                demand_no_keys(&client, prefix).await?;
                // The keys are deleted even if the measurement has failed.
                let measured = bench::measure(&options, &writes(prefix, PERF_KEYS, clients), &sending).await;
                clean_up(context, &client, prefix, *after).await?;
                measured
            })?;
            perf_verdict(context, rate.into(), &measured)
        }
        ClusterCheck::Datascale { load, prefix, after } => {
            let keys = match load {
                Size::S => 10_000,
                Size::M => 100_000,
                Size::L => 1_000_000,
                Size::Xl => 3_000_000,
            };
            let mut printer = context.printer();
            printer.line(format_args!(
                "Start data scale check for work load [{keys} key-value pairs, 1024 bytes per key-value]."
            ))?;
            // The resident memory of the first endpoint in bytes, without and with the keys.
            let (before, filled) = block_on(async {
                demand_no_keys(&client, prefix).await?;
                let before = resident_bytes(&options).await?;
                // The keys are deleted even if only some of them could be written.
                let filled = match bench::fill(&options, &writes(prefix, keys, 1)).await {
                    Ok(()) => resident_bytes(&options).await,
                    Err(failure) => Err(failure),
                };
                clean_up(context, &client, prefix, *after).await?;
                Ok((before, filled?))
            })?;
            let used = (filled - before) / MEBIBYTE;
            printer.line(format_args!("PASS: Approximate system memory used : {used:.2} MB."))?;
            Ok(Exit::Fine)
        }
    }
}

/// A load of puts of 1 KiB to `count` keys, with up to `clients` requests in flight.
fn writes(prefix: &str, count: u64, clients: u64) -> Load {
    Load {
        workload: Workload::Put,
        keys: Keys { prefix: prefix.to_owned(), count, per_range: 1 },
        distribution: Distribution::Even,
        reads_percent: 0,
        value: vec![b'v'; 1_024].into(),
        clients,
        history: None,
    }
}

/// Prints etcdctl's line for each threshold. `requested` is the intended rate, in writes per
/// second.
fn perf_verdict(context: &Context, requested: f64, measured: &Measurement) -> Result<Exit, Failure> {
    let mut printer = context.printer();
    let mut passed = measured.errors == 0;
    if !passed {
        printer.line("FAIL: too many errors")?;
        let error = measured.first_error.as_deref().unwrap_or("unknown");
        printer.line(format_args!("FAIL: ERROR({error}) -> {}", measured.errors))?;
    }

    let rate = measured.rate();
    let writes = rate.ceil();
    let slowest_seconds = measured.latency.max() as f64 / 1e6;
    let deviation_seconds = measured.latency.stdev() / 1e6;
    let mut judge = |is_kept: bool, if_kept: String, if_broken: String| {
        if is_kept {
            printer.line(format_args!("PASS: {if_kept}"))
        } else {
            passed = false;
            printer.line(format_args!("FAIL: {if_broken}"))
        }
    };
    judge(
        rate / requested > THROUGHPUT_PART_MIN,
        format!("Throughput is {writes} writes/s"),
        format!("Throughput too low: {writes} writes/s"),
    )?;
    judge(
        slowest_seconds <= SLOWEST_SECONDS_MAX,
        format!("Slowest request took {slowest_seconds:.6}s"),
        format!("Slowest request took too long: {slowest_seconds:.6}s"),
    )?;
    judge(
        deviation_seconds <= DEVIATION_SECONDS_MAX,
        format!("Stddev is {deviation_seconds:.6}s"),
        format!("Stddev too high: {deviation_seconds:.6}s"),
    )?;

    printer.line(if passed { "PASS" } else { "FAIL" })?;
    Ok(if passed { Exit::Fine } else { Exit::Bad })
}

/// Fails if keys with the prefix exist, because all of them are deleted at the end.
async fn demand_no_keys(client: &Client, prefix: &str) -> Result<(), Failure> {
    let range = KeyRange::of_prefix(prefix);
    let request =
        RangeRequest { key: range.start, range_end: range.end, limit: 1, ..RangeRequest::default() };
    let found = call!(client, Allowed, kv.range(request)).await?;
    if found.kvs.is_empty() {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "prefix {prefix:?} has keys. Delete with `synod del --prefix {prefix}` first"
    )))
}

/// Deletes the test keys, and then compacts and defragments if `after` asks for it.
async fn clean_up(context: &Context, client: &Client, prefix: &str, after: After) -> Result<(), Failure> {
    let revision = bench::remove(client, prefix).await?;
    let mut printer = context.printer();
    if after.auto_compact {
        printer.line(format_args!("Compacting with revision {revision}"))?;
        let request = CompactionRequest { revision, physical: true };
        let send = async |channel| client::kv(channel).compact(request).await;
        client.call_patiently(Repeat::Forbidden, send).await?;
        printer.line(format_args!("Compacted with revision {revision}"))?;
    }
    if after.auto_defrag {
        for (name, member) in client.each() {
            printer.line(format_args!("Defragmenting {name:?}"))?;
            let send = async |channel| client::maintenance(channel).defragment(DefragmentRequest {}).await;
            member.call_patiently(Repeat::Allowed, send).await?;
            printer.line(format_args!("Defragmented {name:?}"))?;
        }
    }
    Ok(())
}
