//! A store of a million small keys: its size, restarts, reads, and the effect of maintenance on
//! concurrent writes.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_api::etcdserverpb::{CompactionRequest, DefragmentRequest, RangeRequest, SnapshotRequest};
use synod_check::specification::key_value::{Request, Span};
use synod_load::convert::range;
use synod_load::{Call, Keys, Values};
use synod_test_cluster::{Cluster, Program, Signal};
use tokio::task::JoinSet;
use tonic::{Code, Status};

use super::server::Server;
use super::table::Figure::{Disk, Grown, Rate, Resident, Seconds};
use super::table::Table;
use crate::connection::Connection;

/// The name of the first row.
pub const NAME: &str = "million keys n1";
const KEYS: u64 = 1_000_000;
/// Puts per transaction and concurrent transactions while the keys are written.
const LOAD_PUTS: u64 = 100;
const LOAD_IN_FLIGHT: u64 = 8;
pub const VALUE_BYTES: usize = 64;
/// Reads of one key with the count of all keys behind it.
const READS: u64 = 50;
/// The puts that run during maintenance, and the time before it starts.
const PUTS: &str = "put --keep-keys --rate 500 --in-flight 64 --seconds 5";
const BEFORE: Duration = Duration::from_secs(1);

/// Measures all rows of one server on a cluster of one new member.
pub async fn measure(program: &Program, generator: &Path, table: &mut Table) -> anyhow::Result<()> {
    let (kind, mut server) = (program.kind, Server::start(Cluster::temporary(program, 1)?, generator)?);
    let keys = Keys { prefix: "m/".to_owned(), count: KEYS, per_range: KEYS };
    let rate = KEYS as f64 / load(&server, &keys, VALUE_BYTES).await?;
    let resident = server.resident()?;
    server.wait_until_idle().await?;
    let figures = [(Rate, rate), (Resident, resident), (Disk, server.disk()?)];
    table.add(NAME, &[(Resident, 250e6), (Disk, 200e6)], kind, figures);

    for (name, signal) in [("million: restart n1", Signal::TERM), ("million: kill -9 n1", Signal::KILL)] {
        let figures = [(Seconds, server.restart(signal).await?), (Resident, server.resident()?)];
        table.add(name, &[(Seconds, 1.0)], kind, figures);
    }

    server.wait_until_idle().await?;
    let (mut connection, mut times) = (server.connect().await?, Vec::new());
    for turn in 0..READS {
        times.push(read(&mut connection, &keys, turn.wrapping_mul(0x9e37_79b9_7f4a_7c15) % KEYS, 1).await?);
    }
    times.sort_by(f64::total_cmp);
    table.add("million: limit 1 n1", &[(Seconds, 0.001)], kind, [(Seconds, times[times.len() / 2])]);
    let before = server.resident()?;
    let figures =
        [(Seconds, read(&mut connection, &keys, 0, 0).await?), (Grown, server.memory("VmHWM:")? - before)];
    table.add("million: all n1", &[(Seconds, 1.0), (Grown, 50e6)], kind, figures);

    for task in ["defragment", "compact", "snapshot"] {
        let (report, done) = tokio::join!(server.bench_report(PUTS), maintain(server.connect().await?, task));
        if done.as_ref().is_err_and(|status| status.code() == Code::Unimplemented) {
            eprintln!("{kind:?} does not implement {task}");
            continue;
        }
        done?;
        // The longest put counts from its intended start.
        let longest = report?["max_us"].as_f64().context("synod bench gave no max_us")? / 1e6;
        table.add(&format!("million: {task} n1"), &[(Seconds, 0.05)], kind, [(Seconds, longest)]);
    }
    Ok(())
}

/// Writes the keys, and returns how many seconds it took.
pub async fn load(server: &Server, keys: &Keys, value_bytes: usize) -> anyhow::Result<f64> {
    let values = Values::letters(value_bytes);
    let (began, mut clients) = (Instant::now(), JoinSet::new());
    for client in 0..LOAD_IN_FLIGHT {
        let (service, keys, values) = (server.connect().await?.service, keys.clone(), values.clone());
        clients.spawn(async move {
            for first in (client * LOAD_PUTS..keys.count).step_by((LOAD_IN_FLIGHT * LOAD_PUTS) as usize) {
                let put = |number| Request::put(keys.key(number), values.take());
                let success = (first..keys.count.min(first + LOAD_PUTS)).map(put).collect();
                let request = Request::Txn { compares: Vec::new(), success, failure: Vec::new() };
                Call::of(&request).send(service.clone()).await?;
            }
            anyhow::Ok(())
        });
    }
    clients.join_all().await.into_iter().collect::<anyhow::Result<()>>()?;
    Ok(began.elapsed().as_secs_f64())
}

/// Reads the keys from a number on, with the count of all of them. Returns the seconds it took.
async fn read(connection: &mut Connection, keys: &Keys, from: u64, limit: i64) -> anyhow::Result<f64> {
    let request = RangeRequest { limit, ..range(&Span::between(keys.key(from), "m0")) };
    let began = Instant::now();
    let answer = connection.kv.range(request).await?.into_inner();
    let (seconds, count) = (began.elapsed().as_secs_f64(), i64::try_from(KEYS - from)?);
    let (expected, found) =
        ((count, if limit == 0 { count } else { limit }), (answer.count, answer.kvs.len() as i64));
    ensure!(found == expected, "expected the count and the number of keys {expected:?}, found {found:?}");
    Ok(seconds)
}

async fn maintain(mut connection: Connection, task: &str) -> Result<(), Status> {
    tokio::time::sleep(BEFORE).await;
    match task {
        "defragment" => connection.maintenance.defragment(DefragmentRequest {}).await.map(drop),
        "compact" => {
            let header = connection.kv.range(range(&Span::key("k"))).await?.into_inner().header;
            let revision = header.unwrap_or_default().revision;
            connection.kv.compact(CompactionRequest { revision, physical: true }).await.map(drop)
        }
        _ => {
            let mut chunks = connection.maintenance.snapshot(SnapshotRequest {}).await?.into_inner();
            while chunks.message().await?.is_some() {}
            Ok(())
        }
    }
}
