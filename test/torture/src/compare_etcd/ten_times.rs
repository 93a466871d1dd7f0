//! Synod at its usual size and at ten times it: time and memory should grow no faster than the
//! work.

use anyhow::{Context as _, ensure};
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{LeaseGrantRequest, PutRequest, WatchCreateRequest, WatchRequest};
use synod_load::convert;
use synod_test_cluster::{Cluster, Program, Signal};
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;

use super::million;
use super::server::bench_keys;
use super::server::{LARGE_QUOTA, Server};
use super::table::Figure::{self, Cpu, Disk, P99, Rate, Resident, Seconds};
use super::table::Figures;
use crate::connection::Connection;

/// Keys that are written beside watchers, leases and connections.
const KEYS: u64 = 20_000;
/// Callers that grant leases.
const GRANTING: u64 = 64;
/// Leases live longer than the measurement.
const LEASE_SECONDS: i64 = 3_600;
const COLUMNS: [Figure; 6] = [Rate, P99, Cpu, Seconds, Resident, Disk];

/// Lines of the table at one size.
type Lines = Vec<(&'static str, Figures)>;

/// Measures all loads, and returns a Markdown table. Each cell has the figures of both sizes.
pub async fn measure(program: &Program) -> anyhow::Result<String> {
    let (usual, large) = (all_loads(program, 1).await?, all_loads(program, 10).await?);
    let names = COLUMNS.map(Figure::name).join(" | ");
    let mut text = format!("| usual size / ten times | {names} |\n|---|{}\n", "--:|".repeat(COLUMNS.len()));
    for ((load, usual), (_, large)) in usual.iter().zip(&large) {
        let cell = |figure: Figure| {
            let shown = [usual, large].into_iter().filter_map(|size| Some(figure.show(*size.get(&figure)?)));
            shown.collect::<Vec<_>>().join(" / ")
        };
        text += &format!("| {load} | {} |\n", COLUMNS.map(cell).join(" | "));
    }
    Ok(text)
}

/// Measures each load on a new member.
async fn all_loads(program: &Program, times: u64) -> anyhow::Result<Lines> {
    let start = |load: &str| {
        eprintln!("{load}, times {times}");
        let mut cluster = Cluster::temporary(program, 1)?;
        cluster.flags = LARGE_QUOTA;
        Server::start(cluster, &program.path)
    };
    let mut lines = keys(start("keys")?, times * 1_000_000).await?;
    lines.push(("puts, 100 watchers of different ranges", watchers(start("watchers")?, times * 100).await?));
    lines.extend(leases(start("leases")?, times * 1_000).await?);
    let load = format!("put --in-flight 8 --keys 200 --value-bytes {}", times * 100_000);
    lines.push(("puts of 100 KB", bench(&mut start("values")?, &load).await?));
    let load = format!("put --in-flight {0} --connections {0} --keys {KEYS}", times * 500);
    lines.push(("puts over 500 connections", bench(&mut start("connections")?, &load).await?));
    Ok(lines)
}

/// Runs `synod bench` without writing the keys first.
async fn bench(server: &mut Server, arguments: &str) -> anyhow::Result<Figures> {
    let mut figures = server.bench(&format!("{arguments} --no-fill --seconds 5")).await?;
    figures.insert(Resident, server.resident()?);
    Ok(figures)
}

/// Keys are written, the member is restarted, and keys are read and overwritten.
async fn keys(mut server: Server, count: u64) -> anyhow::Result<Lines> {
    let before = server.cpu_seconds()?;
    let seconds = million::load(&server, &bench_keys(count), million::VALUE_BYTES).await?;
    server.wait_until_idle().await?;
    let cpu = (server.cpu_seconds()? - before) * 1e6 / count as f64;
    let mut written = Figures::from([(Seconds, seconds), (Rate, count as f64 / seconds), (Cpu, cpu)]);
    written.extend([(Resident, server.resident()?), (Disk, server.disk()?)]);
    let mut lines = vec![
        ("a million keys, 100 in a transaction", written),
        ("a restart with them", [(Seconds, server.restart(Signal::TERM).await?)].into()),
    ];
    let flags = format!("--in-flight 64 --keys {count} --no-fill");
    for (name, load) in [("gets among them", "get --seconds 10"), ("puts among them", "put --seconds 30")] {
        // The system may have dropped the files of a long load from its cache.
        let data = &server.cluster.members[0].data;
        crate::damage::files_below(data)?.iter().for_each(|file| drop(std::fs::read(data.join(file))));
        server.bench(&format!("get --seconds 3 {flags}")).await?;
        let (before, report) =
            (server.cpu_seconds()?, server.bench_report(&format!("{load} {flags}")).await?);
        server.wait_until_idle().await?;
        let mut figures = Figure::of_bench(&report, server.cpu_seconds()? - before)?;
        figures.insert(Resident, server.resident()?);
        lines.push((name, figures));
    }
    Ok(lines)
}

/// Puts while each watcher has a range of its own, so that each put makes one event.
async fn watchers(mut server: Server, count: u64) -> anyhow::Result<Figures> {
    let create = move |watcher: u64| {
        let (key, range_end) = convert::ends(&bench_keys(KEYS).span(watcher * (KEYS / count), KEYS / count));
        let create = WatchCreateRequest { key, range_end, ..Default::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    let requests = tokio_stream::iter(0..count).map(create).chain(tokio_stream::pending());
    let mut answers = server.connect().await?.watch.watch(requests).await?.into_inner();
    for _ in 0..count {
        let answer = answers.message().await?.context("the watch stream has ended")?;
        ensure!(answer.created, "expected that a watch was created, found {answer:?}");
    }
    let (load, mut events) = (format!("put --in-flight 64 --keys {KEYS}"), 0);
    let mut puts = std::pin::pin!(bench(&mut server, &load));
    loop {
        tokio::select! {
            figures = &mut puts => return if events > 0 { figures } else { anyhow::bail!("no watcher got an event") },
            answer = answers.message() => events += answer?.context("the watch stream has ended")?.events.len(),
        }
    }
}

/// Leases are granted, each with a key.
async fn leases(mut server: Server, count: u64) -> anyhow::Result<Lines> {
    let mut granting = JoinSet::new();
    for first in 0..GRANTING {
        let Connection { mut lease, mut kv, .. } = server.connect().await?;
        granting.spawn(async move {
            for number in (first..count).step_by(GRANTING as usize) {
                let grant = LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 };
                let lease = lease.lease_grant(grant).await?.into_inner().id;
                kv.put(PutRequest { key: format!("leased/{number}").into(), lease, ..Default::default() })
                    .await?;
            }
            anyhow::Ok(())
        });
    }
    granting.join_all().await.into_iter().collect::<anyhow::Result<()>>()?;
    // The time is left out, because it depends more on these callers than on the member.
    Ok(vec![
        ("1,000 leases, each with a key", [(Resident, server.resident()?)].into()),
        ("puts beside them", bench(&mut server, &format!("put --in-flight 64 --keys {KEYS}")).await?),
    ])
}
