//! `synod bench`: measures how fast an etcd v3 cluster answers.
//!
//! By default it is a closed loop: a fixed number of requests is in flight, and each client sends
//! the next one after an answer. With `--rate` it is an open loop: requests have intended times and
//! latency counts from those, so that requests which a paused server delays are counted too. The
//! load generator uses CPU time of the machine, so it runs on one thread by default, has its own
//! [`ClientConnection`](crate::client::ClientConnection), and reports how much CPU time it used.

mod convert;
mod history;
mod measure;
mod plain;
mod report;
mod request_loop;
mod watch;
mod workload;

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use synod_server::proto::etcdserverpb::DeleteRangeRequest;

use super::Context;
use crate::client::{self, Client, Repeat};
use crate::failure::{Exit, Failure};
use crate::go_syntax::duration;
use crate::key_range::KeyRange;

pub use self::measure::{Measurement, fill, measure};
use self::workload::{Distribution, Workload};

const EXAMPLES: &str = "\
Examples:
  synod bench put                        64 puts in flight for 5 s
  synod bench get --in-flight 512 --keys 100000
  synod bench mixed --reads 90 --distribution skewed
  synod bench put --rate 500             500 puts/s, latency from the intended start
  synod bench put --client plain         as most programs send them
  synod bench watch --in-flight 100      one writer, 100 watchers
  synod bench mixed --keys 10 --history h.jsonl && synod check h.jsonl
  synod bench requests --keys 10 --reads 50 --rate 2000 --history h.jsonl
";

#[derive(Clone, Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// What is asked
    #[arg(value_enum)]
    workload: Workload,
    /// Requests in flight; for watch, the watchers
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    in_flight: u32,
    /// Connections, spread over all endpoints; by default 9 up to 64 in flight and 18 above, 1 for
    /// 1
    #[arg(long, visible_alias = "clients", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    connections: Option<u32>,
    /// How requests are sent; watchers always read as lean clients do
    #[arg(long, value_enum, default_value_t = ClientKind::Lean)]
    client: ClientKind,
    /// Bytes of a value
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    value_bytes: u32,
    /// Keys
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    keys: u32,
    /// How keys are chosen
    #[arg(long, value_enum, default_value_t = Distribution::Even)]
    distribution: Distribution,
    /// Reads in a hundred requests, for mixed and requests
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(0..=100))]
    reads: u32,
    /// Keys that a list asks for
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    list_keys: u32,
    /// How long: a number of seconds, or a time such as 300ms or 2m
    #[arg(long, default_value = "5", value_parser = seconds, value_name = "TIME")]
    seconds: Duration,
    /// Requests a second, sent at their times whatever the answers do; --in-flight bounds those
    /// that wait
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    rate: Option<u32>,
    /// Threads of the generator
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    threads: u32,
    /// The keys are there: do not write them before reading, nor remove them at the end
    #[arg(long)]
    no_fill: bool,
    /// Leave the keys there, for --no-fill
    #[arg(long)]
    keep_keys: bool,
    /// Write what the clients did and saw, for synod check. Of cas and requests the whole answers,
    /// revisions included: nobody else may change the store meanwhile
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// One JSON object instead of a sentence
    #[arg(long)]
    json: bool,
    /// Of all keys.
    #[arg(skip = workload::PREFIX.to_owned())]
    prefix: String,
}

/// How requests are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ClientKind {
    /// Those of one connection together, which takes little CPU time
    Lean,
    /// Through an ordinary gRPC library, as most programs do
    Plain,
}

impl Arguments {
    /// Writes of 1 KiB to keys with this prefix, which stay there.
    pub fn writes(prefix: &str, in_flight: u32, keys: u32, rate: Option<u32>, seconds: Duration) -> Self {
        Arguments {
            workload: Workload::Put,
            in_flight,
            connections: None,
            client: ClientKind::Lean,
            value_bytes: 1_024,
            keys,
            distribution: Distribution::Even,
            reads: 0,
            list_keys: 1,
            seconds,
            rate,
            threads: 1,
            no_fill: true,
            keep_keys: true,
            history: None,
            json: false,
            prefix: prefix.to_owned(),
        }
    }

    /// The workload's name on the command line.
    fn name(&self) -> String {
        let value = self.workload.to_possible_value().expect("no workload is hidden");
        value.get_name().to_owned()
    }
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    if arguments.history.is_some() && !arguments.workload.has_history() {
        let name = arguments.name();
        return Err(Failure::usage(format!(
            "--history: not of {name}, but of put, get, get-serializable, mixed, cas and requests"
        )));
    }
    let mut threads = match arguments.threads {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    let runtime = threads.worker_threads(arguments.threads as usize).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::internal(format!("no threads to drive with: {error}")))?;
    let mut measurement = runtime.block_on(measure(context, arguments))?;
    // Keys that were there before the measurement are somebody's.
    if !arguments.keep_keys && !arguments.no_fill {
        let removed = runtime.block_on(remove(&context.client()?, &measurement.prefix));
        if let Err(failure) = removed {
            let (prefix, why) = (&measurement.prefix, failure.message.unwrap_or_default());
            note!("The keys that begin with {prefix} are still there: {why}");
        }
    }
    runtime.shutdown_background();
    if let Some(file) = &arguments.history {
        let histories = std::mem::take(&mut measurement.histories);
        let operations = history::write(file, measurement.initial_state, histories).map_err(|error| {
            Failure::internal(format!("{}: it cannot be written: {error}", file.display()))
        })?;
        note!("Written: {}, {operations} operations", file.display());
    }
    report::print(arguments, &measurement)?;
    Ok(if measurement.latency.is_empty() { Exit::Unreachable } else { Exit::Fine })
}

/// Removes all keys with a prefix, and returns the revision of that.
pub async fn remove(client: &Client, prefix: &str) -> Result<i64, Failure> {
    let KeyRange { start: key, end: range_end } = KeyRange::from_arguments(prefix, None, true, false)?;
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    let send = async |channel| client::kv(channel).delete_range(request.clone()).await;
    // A second deletion does no harm. Millions of keys may take a while.
    let answer = client.call_patiently(Repeat::Allowed, send).await?;
    Ok(answer.header.map_or(0, |header| header.revision))
}

/// Parses a number of seconds, or a duration with units.
fn seconds(text: &str) -> Result<Duration, String> {
    match text.parse::<u32>() {
        Ok(whole) => Ok(Duration::from_secs(whole.into())),
        Err(_) => duration::parse(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_number_is_one_of_seconds() {
        assert_eq!(seconds("2"), Ok(Duration::from_secs(2)));
        assert_eq!(seconds("1m30s"), Ok(Duration::from_secs(90)));
        assert!(seconds("two").is_err_and(|error| error.contains("expected")));
    }
}
