//! A large etcd is moved, returned and moved again, while it is written and compacted.
//!
//! A tenth of its keys is deleted at once during the copy, while Synod leads, and after the return.
//! No request may fail once the clients are at Synod. Each order compares the hashes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use synod_api::etcdserverpb as wire;
use synod_api::etcdserverpb::request_op::Request;
use synod_check::specification::key_value::Span;
use synod_load::Rng;
use tokio::time::sleep;

use super::pair::{Pair, Setting};
use crate::connection::Connection;
use crate::journal::Shared;
use crate::waiting::start;

const VALUE_BYTES: usize = 2_000;
/// The keys are in so many folders, of which each deletion takes one.
const FOLDERS: u64 = 10;
/// The puts in a transaction of the filling.
const TXN_PUTS: u64 = 128;
const WRITERS: u64 = 8;
/// With this pause the writers make up to 200 puts and as many reads a second.
const WRITER_PAUSE: Duration = Duration::from_millis(40);
const COMPACT_EVERY: Duration = Duration::from_secs(60);
const STEP_TIME_MAX: Duration = Duration::from_secs(3_600);

/// What the clients have seen.
#[derive(Default)]
struct Tally {
    requests: AtomicU64,
    slowest_millis: AtomicU64,
}

pub async fn run(setting: &Setting, keys: u64) -> anyhow::Result<()> {
    let mut pair = Pair::new(setting, 1, 3)?;
    pair.etcd.flags = "--quota-backend-bytes=8589934592 --snapshot-count=10000";
    pair.synod.flags = "--quota-backend-bytes=8589934592";
    start(&mut pair.etcd).await?;
    timed("the filling", fill(&pair.at_etcd().await?, keys / FOLDERS, setting.seed)).await?;
    pair.link(None).await?;
    (0..3).try_for_each(|index| pair.synod.start(index))?;

    let copy = async {
        sleep(COMPACT_EVERY / 4).await;
        delete_folder(&pair.shared, 0, keys).await?;
        timed("the copy and its comparison", wait_until_in_step(&pair)).await
    };
    under_load(&pair.shared, copy).await?;

    pair.shared.set_endpoints(pair.synod.endpoints());
    let handovers = async {
        timed("the switch", order(&pair, "switch")).await?;
        delete_folder(&pair.shared, 1, keys).await?;
        sleep(COMPACT_EVERY).await;
        timed("the return", order(&pair, "back")).await?;
        delete_folder(&pair.shared, 2, keys).await?;
        sleep(COMPACT_EVERY).await;
        wait_until_in_step(&pair).await?;
        timed("the second switch", order(&pair, "switch")).await
    };
    under_load(&pair.shared, handovers).await?;

    let left = connect(&pair.shared, 0).await?.count(&Span::prefix("keys/")).await?.unsigned_abs();
    ensure!(left == keys / FOLDERS * (FOLDERS - 3), "expected seven tenths of {keys} keys, found {left}");
    Ok(())
}

async fn timed(what: &str, step: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let began = Instant::now();
    let ended = tokio::time::timeout(STEP_TIME_MAX, step).await;
    ended.with_context(|| format!("{what} hangs"))?.with_context(|| format!("{what} fails"))?;
    println!("  {what}: {:.1?}", began.elapsed());
    Ok(())
}

async fn connect(shared: &Shared, number: u64) -> anyhow::Result<Connection> {
    let endpoints = shared.endpoints();
    shared.connect(&endpoints[number as usize % endpoints.len()]).await
}

/// A comparison of the whole store takes longer than the other trials wait for a command.
async fn order(pair: &Pair, words: &str) -> anyhow::Result<()> {
    let ended = pair.command(&format!("move {words}"), &pair.synod.endpoints()).output().await?;
    let [text, errors] = [&ended.stdout, &ended.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(ended.status.success(), "`move {words}` ended with {}:\n{text}{errors}", ended.status);
    Ok(())
}

async fn wait_until_in_step(pair: &Pair) -> anyhow::Result<()> {
    while let Err(status) = order(pair, "status --skip-clients").await {
        ensure!(!status.to_string().contains("stale:"), "the copy was given up: {status}");
        sleep(Duration::from_secs(2)).await;
    }
    Ok(())
}

async fn fill(etcd: &Connection, keys_per_folder: u64, seed: u64) -> anyhow::Result<()> {
    let fill_folder = async |folder| {
        let mut rng = Rng::new(seed, folder);
        let mut put = |number| {
            let value = Vec::from_iter((0..VALUE_BYTES / 8).flat_map(|_| rng.below(u64::MAX).to_le_bytes()));
            let key = format!("keys/{folder}/{number:07}").into();
            let put = wire::PutRequest { key, value: value.into(), ..Default::default() };
            wire::RequestOp { request: Some(Request::RequestPut(put)) }
        };
        for first in (0..keys_per_folder).step_by(TXN_PUTS as usize) {
            let success = (first..keys_per_folder.min(first + TXN_PUTS)).map(&mut put).collect();
            etcd.kv.clone().txn(wire::TxnRequest { success, ..Default::default() }).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..FOLDERS).map(fill_folder)).await.map(drop)
}

async fn delete_folder(shared: &Shared, folder: u64, keys: u64) -> anyhow::Result<()> {
    let key = format!("keys/{folder}/").into();
    let range_end = format!("keys/{folder}0").into();
    let delete = async {
        let request = wire::DeleteRangeRequest { key, range_end, prev_kv: false };
        let deleted = connect(shared, 0).await?.kv.delete_range(request).await?.into_inner().deleted;
        ensure!(deleted.unsigned_abs() == keys / FOLDERS, "it has deleted {deleted} keys");
        Ok(())
    };
    timed(&format!("the deletion of {} keys", keys / FOLDERS), delete).await
}

/// Does work while clients write, read and compact. It fails with the first of their requests.
async fn under_load(shared: &Shared, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let tally = Tally::default();
    let writers = try_join_all((0..WRITERS).map(|number| write_and_read(shared, number, &tally)));
    tokio::select! {
        done = work => done?,
        failed = writers => failed.map(drop).context("a request has failed")?,
        failed = compact(shared) => failed.context("a compaction has failed")?,
    }
    let [requests, slowest] = [&tally.requests, &tally.slowest_millis].map(|it| it.load(Ordering::Relaxed));
    println!("  {requests} puts with their reads, and none has failed; the slowest pair took {slowest} ms");
    Ok(())
}

async fn write_and_read(shared: &Shared, number: u64, tally: &Tally) -> anyhow::Result<()> {
    let mut writer = connect(shared, number).await?.kv;
    let mut reader = connect(shared, number + 1).await?.kv;
    let key = format!("writer/{number}");
    for count in 0_u64.. {
        let began = Instant::now();
        let value = count.to_string();
        let put =
            wire::PutRequest { key: key.clone().into(), value: value.clone().into(), ..Default::default() };
        writer.put(put).await?;
        let found =
            reader.range(wire::RangeRequest { key: key.clone().into(), ..Default::default() }).await?;
        let found = found.into_inner().kvs.pop().map(|kv| kv.value);
        ensure!(found.as_deref() == Some(value.as_bytes()), "expected {value} in {key}, found {found:?}");
        tally.requests.fetch_add(1, Ordering::Relaxed);
        tally.slowest_millis.fetch_max(began.elapsed().as_millis() as u64, Ordering::Relaxed);
        sleep(WRITER_PAUSE).await;
    }
    Ok(())
}

/// Compacts at the revision of the last round, as Kubernetes does.
async fn compact(shared: &Shared) -> anyhow::Result<()> {
    let mut kv = connect(shared, 0).await?.kv;
    loop {
        let put = wire::PutRequest { key: "compactor".into(), ..Default::default() };
        let revision = kv.put(put).await?.into_inner().header.unwrap_or_default().revision;
        sleep(COMPACT_EVERY).await;
        kv.compact(wire::CompactionRequest { revision, physical: false }).await?;
    }
}
