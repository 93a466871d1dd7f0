//! `synod available bench`: the rate of puts beside the database's, memory, and the cost of a join.
//!
//! The systems run one after the other, each in three processes, and take puts of new keys from
//! the same number of clients. The client matters, so the database is measured with three. The
//! lean one of `synod bench` batches requests on a few connections, which HTTP/1.1 cannot do. An
//! ordinary gRPC library has a connection for each client, as has the client that the store gets.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_cli_support::{Exit, Failure, note};
use synod_trial::load::Plan;
use tokio::task::JoinSet;

use super::database::{self, Cluster, MEMBERS};
use super::group::Group;
use super::process::{DirectoryArgument, PATIENCE, Process, remove_data, wait_for};
use crate::client::Client;
use crate::protocol::Status;

const EXAMPLES: &str = "\
Examples:
  synod available bench                  a million keys; needs 2 GB of disk
  synod available bench --keys 100000 --in-flight 256
";

const VALUE_BYTES: usize = 256;
/// The number of keys from which `synod bench` draws, so that nearly all its puts are of new ones.
const DATABASE_KEYS: u64 = 100_000_000;

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Number of keys with which the store is filled
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1_000..=DATABASE_KEYS))]
    keys: u64,
    /// Number of concurrent puts
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=500))]
    in_flight: u64,
    /// How long each rate is measured
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=60))]
    seconds: u64,
    #[command(flatten)]
    directory: DirectoryArgument,
}

/// Puts of consecutive keys.
struct Load {
    is_database: bool,
    addresses: Vec<SocketAddr>,
    next: AtomicU64,
    end: u64,
}

pub async fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let Arguments { keys, in_flight, seconds, .. } = arguments;
    let (directory, time) = (arguments.directory.create("bench")?, Duration::from_secs(seconds));
    let mut out = std::io::stdout();
    writeln!(out, "Puts a second, with {in_flight} in flight and values of {VALUE_BYTES} bytes")?;
    let cluster = Cluster::start(&directory, None).await?;
    let plain = format!("--client plain --connections {in_flight}");
    for (name, flags) in [("database, batched gRPC", ""), ("database, ordinary gRPC", &plain)] {
        writeln!(out, "  {name:<24}{:>8.0}", grpc_rate(&directory, &cluster, in_flight, time, flags).await?)?;
    }
    let load =
        Load { is_database: true, addresses: cluster.addresses.clone(), next: 0.into(), end: u64::MAX };
    writeln!(out, "  database, HTTP/1.1      {:>8.0}", Arc::new(load).run(in_flight, time).await?)?;
    drop(cluster);

    let mut group = Group::start(&directory, MEMBERS as u64, None).await?;
    let addresses = group.running().into_iter().filter_map(|id| *group.place(id).borrow()).collect();
    let load = Arc::new(Load { is_database: false, addresses, next: 0.into(), end: keys });
    writeln!(out, "  store, HTTP/1.1, W=2    {:>8.0}", Arc::clone(&load).run(in_flight, time).await?)?;
    note!("Filling the store.");
    load.run(in_flight, Duration::from_secs(u32::MAX.into())).await?;
    let limit = PATIENCE + Duration::from_millis(keys);
    let before = wait_for_copies(&mut group, keys, limit).await?;
    writeln!(out, "Peak memory of each node with {keys} keys: {}", memory(&group))?;

    let began = Instant::now();
    group.run(MEMBERS as u64 + 1, Some(1)).await?;
    let after = wait_for_copies(&mut group, keys, limit).await?;
    let percent = |count: u64| 100.0 * count as f64 / (MEMBERS as u64 * keys) as f64;
    writeln!(
        out,
        "A fourth node joins in {:.1} s, and takes {:.1}% of the copies; {:.1}% were sent",
        began.elapsed().as_secs_f64(),
        percent(after[MEMBERS].keys),
        percent(sent(&after) - sent(&before))
    )?;
    writeln!(out, "Peak memory of each node after that: {}", memory(&group))?;
    drop(group);
    remove_data(&directory).map(|()| Exit::Fine)
}

async fn grpc_rate(
    directory: &Path,
    cluster: &Cluster,
    in_flight: u64,
    time: Duration,
    flags: &str,
) -> Result<f64, Failure> {
    let endpoints: Vec<String> = cluster.addresses.iter().map(ToString::to_string).collect();
    let arguments = format!(
        "bench put --endpoints {} --in-flight {in_flight} --value-bytes {VALUE_BYTES} --keys {DATABASE_KEYS} \
         --seconds {} --no-fill --keep-keys --json {flags}",
        endpoints.join(","),
        time.as_secs()
    );
    let line =
        Process::start(directory, "bench", &arguments)?.wait_for_line("per_second", time + PATIENCE).await?;
    let result: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
    let rate = result["per_second"].as_f64().filter(|_| result["errors"] == 0);
    rate.ok_or_else(|| {
        Failure::refused(format!("expected a rate without errors from `synod bench`, found {line}"))
    })
}

impl Load {
    /// Goes on until the time or the keys are used up, and returns the puts per second.
    async fn run(self: Arc<Self>, in_flight: u64, time: Duration) -> Result<f64, Failure> {
        let plan = Plan::new(time, None);
        let addresses = self.addresses.iter().cycle().take(in_flight as usize);
        let clients = addresses.map(|address| Arc::clone(&self).client(Client::new(address), plan.clone()));
        JoinSet::from_iter(clients).join_all().await.into_iter().collect::<Result<(), _>>()?;
        Ok(plan.answer_rate())
    }

    async fn client(self: Arc<Self>, mut client: Client, plan: Plan) -> Result<(), Failure> {
        let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
        for key in plan.turns().map(|_| self.next.fetch_add(1, Relaxed)).take_while(|key| *key < self.end) {
            let path = format!("/kv/bench/{key:010}");
            let put = if self.is_database {
                database::put(&mut client, &path, &value).await
            } else {
                client.write(&path, Some(value.clone()), None).await
            };
            put.map_err(|miss| Failure::refused(format!("a put fails without any fault: {miss}")))?;
            plan.count(1);
        }
        Ok(())
    }
}

/// Waits until the owners have N copies of each key, and no others are left.
async fn wait_for_copies(group: &mut Group, keys: u64, limit: Duration) -> Result<Vec<Status>, Failure> {
    wait_for("all copies to be in place", limit, async || {
        let statuses = group.wait_for_rest(limit).await?;
        let copies: u64 = statuses.iter().map(|status| status.keys).sum();
        Ok((copies == MEMBERS as u64 * keys).then_some(statuses))
    })
    .await
}

fn sent(statuses: &[Status]) -> u64 {
    statuses.iter().filter_map(|status| status.counters.get("available.records sent in rounds")).sum()
}

fn memory(group: &Group) -> String {
    let peak = |id| {
        group
            .process(id)
            .peak_bytes()
            .map_or("unknown".to_owned(), |bytes| format!("{} MB", bytes / 1_000_000))
    };
    group.running().into_iter().map(peak).collect::<Vec<_>>().join(", ")
}
