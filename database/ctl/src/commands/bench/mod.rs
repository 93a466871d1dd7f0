//! `synod bench`: measures how fast an etcd v3 cluster answers.
//!
//! By default it is a closed loop: a fixed number of requests is in flight, and each client sends
//! the next one after an answer. With `--rate` it is an open loop: requests have intended times and
//! latency counts from those, so that requests which a paused server delays are counted too. The
//! load generator uses CPU time of the machine, so it runs on one thread by default, has its own
//! [`ClientConnection`](synod_client::ClientConnection), and reports how much CPU time it used.

mod measure;
mod plain;
mod report;
mod request_loop;
mod ring;
mod run;
mod watch;

use std::fs::File;
use std::io::BufWriter;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use synod_api::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use synod_cli_support::note;
use synod_client::call;
use synod_load::{Distribution, History, Keys, Load, Workload};

use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure};
use synod_client::{self as client, Client, Repeat};

pub(crate) use self::measure::{Sending, fill, measure};
pub(crate) use self::run::Measurement;
use super::Context;
use crate::key_range::KeyRange;

const EXAMPLES: &str = "\
Examples:
  synod bench put                        64 puts in flight for 5 s
  synod bench get --in-flight 512 --keys 100000
  synod bench mixed --reads 90 --distribution skewed
  synod bench put --rate 500             500 puts per second
  synod bench put --client plain         use an ordinary gRPC library
  synod bench watch --in-flight 100      one writer, 100 watchers
  synod bench mixed --keys 10 --history h.jsonl && synod check h.jsonl
  synod bench requests --keys 10 --reads 50 --rate 2000 --history h.jsonl
";

/// The kind of load, its size and its duration.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The kind of requests to send
    #[arg(value_enum)]
    workload: Workload,
    /// Number of concurrent requests. For watch, the number of watchers
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    in_flight: u32,
    /// Number of connections, which are spread over the endpoints [default: 9, or 18 above 64
    /// concurrent requests]
    #[arg(long, visible_alias = "clients", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    connections: Option<u32>,
    /// How requests are sent. Watchers always use the lean client
    #[arg(long, value_enum, default_value_t = ClientKind::Lean)]
    client: ClientKind,
    /// Send each request of a client over the next connection, as etcd's Go client does. All
    /// endpoints then get equal shares
    #[arg(long, conflicts_with_all = ["history", "client"])]
    round_robin: bool,
    /// Size of each value, in bytes. Values are random letters, except with --history
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    value_bytes: u32,
    /// Number of different keys
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    keys: u32,
    /// How keys are chosen
    #[arg(long, value_enum, default_value_t = Distribution::Even)]
    distribution: Distribution,
    /// Percentage of reads in the workloads mixed and requests
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(0..=100))]
    reads: u32,
    /// Number of keys in each range read
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    list_keys: u32,
    /// How long to run: a number of seconds, or a duration such as 300ms or 2m
    #[arg(long, default_value = "5", value_parser = seconds, value_name = "TIME")]
    seconds: Duration,
    /// Send this many requests per second on a fixed schedule, and measure latency from the
    /// scheduled time. The limit of --in-flight still applies
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    rate: Option<u32>,
    /// Number of threads that send requests
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    threads: u32,
    /// Use the keys of an earlier run: do not write them first or delete them at the end
    #[arg(long)]
    no_fill: bool,
    /// Keep the keys at the end, for a later run with --no-fill
    #[arg(long)]
    keep_keys: bool,
    /// Record all requests and responses in this file, for `synod check`. With the workloads cas
    /// and requests, no other client may write to the cluster during the run
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,
}

/// How requests are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ClientKind {
    /// Batch the requests of each connection, which uses little CPU time
    Lean,
    /// Use an ordinary gRPC library, as most programs do
    Plain,
}

impl Arguments {
    /// The load for these arguments. A recorded run has new keys, so that every value that it reads
    /// was written in it.
    async fn load(&self, client: &Client) -> Result<Load, Failure> {
        let mut prefix = "bench/".to_owned();
        let mut history = None;
        if self.history.is_some() {
            prefix = format!("bench-{:x}/", SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos());
            // The history of these workloads needs the store's revision at the start, which any
            // read returns. `Allowed` lets the client repeat that read.
            let mut revision = None;
            if matches!(self.workload, Workload::Cas | Workload::Requests) {
                let request = RangeRequest { key: prefix.clone().into(), ..RangeRequest::default() };
                let found = call!(client, Allowed, kv.range(request)).await?;
                revision = Some(found.header.unwrap_or_default().revision.unsigned_abs());
            }
            history = Some(History::new(revision));
        }
        Ok(Load {
            workload: self.workload,
            keys: Keys { prefix, count: self.keys.into(), per_range: self.list_keys.into() },
            distribution: self.distribution,
            reads_percent: self.reads.into(),
            value: vec![b'v'; self.value_bytes as usize].into(),
            clients: self.in_flight.into(),
            history,
        })
    }

    /// The workload's name on the command line.
    fn name(&self) -> String {
        let value = self.workload.to_possible_value().expect("no workload is hidden");
        value.get_name().to_owned()
    }
}

/// Puts the cluster under load, and prints what it has measured.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let Arguments { workload, seconds: time, rate, connections, .. } = *arguments;
    if arguments.history.is_some() && matches!(workload, Workload::List | Workload::Watch | Workload::Lease) {
        return Err(Failure::usage(format!(
            "--history does not work with the workload {}",
            arguments.name()
        )));
    }
    if arguments.round_robin && workload == Workload::Watch {
        return Err(Failure::usage("--round-robin does not work with the workload watch".to_owned()));
    }

    let mut threads = match arguments.threads {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    let runtime = threads.worker_threads(arguments.threads as usize).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::internal(format!("cannot start threads: {error}")))?;

    let client = context.client()?;
    let options = context.client_options()?;
    let load = runtime.block_on(arguments.load(&client))?;
    // A recorded run does not write the keys first, because its history would lack these puts.
    let reads =
        matches!(workload, Workload::Get | Workload::GetSerializable | Workload::Mixed | Workload::List);
    if reads && !arguments.no_fill && load.history.is_none() {
        note!("Writing {} keys first", arguments.keys);
        runtime.block_on(fill(&options, &load))?;
    }

    let is_plain = arguments.client == ClientKind::Plain;
    let is_round_robin = arguments.round_robin;
    let sending = Sending { time, rate, connections, is_plain, is_round_robin };
    let mut measurement = runtime.block_on(measure(&options, &load, &sending))?;

    let prefix = &load.keys.prefix;
    if !arguments.keep_keys
        && !arguments.no_fill
        && let Err(failure) = runtime.block_on(remove(&client, prefix))
    {
        note!("Cannot delete the keys that begin with {prefix}: {}", failure.message.unwrap_or_default());
    }
    runtime.shutdown_background();

    if let (Some(path), Some(history)) = (&arguments.history, &load.history) {
        let histories = std::mem::take(&mut measurement.histories);
        let written = File::create(path).and_then(|file| history.write(histories, &mut BufWriter::new(file)));
        let path = path.display();
        let operations =
            written.map_err(|error| Failure::internal(format!("cannot write {path}: {error}")))?;
        note!("Wrote {operations} operations to {path}");
    }
    report::print(arguments, &measurement)?;
    Ok(if measurement.latency.is_empty() { Exit::Unreachable } else { Exit::Fine })
}

/// Deletes all keys with a prefix, and returns the store's revision after the deletion.
pub async fn remove(client: &Client, prefix: &str) -> Result<i64, Failure> {
    let KeyRange { start: key, end: range_end } = KeyRange::of_prefix(prefix);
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
