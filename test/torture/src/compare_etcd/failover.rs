//! How long writes stop when the leader stops.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use synod_api::etcdserverpb::PutRequest;
use synod_test_cluster::Signal;

use super::server::Server;
use crate::connection::Connection;

/// Puts a second: their spacing is part of every gap.
const PUTS_PER_SECOND: u32 = 1_000;
/// How long puts run before the leader gets its signal, and after.
const BEFORE: Duration = Duration::from_secs(1);
const AFTER: Duration = Duration::from_secs(4);
/// Timeout of one put.
const PUT_WAIT_MAX: Duration = Duration::from_secs(1);

/// Sends puts through the followers, ends the leader with a signal, and returns the longest time
/// between two answers from the signal until the leader's process has exited. Later gaps are the
/// disk's, not the election's. Then the former leader is started again.
pub async fn longest_gap(server: &mut Server, signal: Signal) -> anyhow::Result<Duration> {
    let (leader, cluster) = (server.leader().await?, &mut server.cluster);
    let mut stay = cluster.endpoints();
    stay.remove(leader);
    let began = Instant::now();
    let puts = tokio::spawn(put(stay, began + BEFORE + AFTER));
    tokio::time::sleep(BEFORE).await;
    cluster.members[leader].process.as_ref().context("the leader does not run")?.signal(signal)?;
    let signalled = Instant::now();
    while cluster.members[leader].exit_status().is_none() && !puts.is_finished() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (ended, answered) = (Instant::now(), puts.await??);
    // It has exited, or its time is up.
    cluster.members[leader].kill();
    cluster.start(leader)?;
    cluster.wait_until_ready().context("the former leader did not come back")?;
    let around = answered.windows(2).filter(|pair| pair[1] >= signalled && pair[0] <= ended);
    let longest = around.map(|pair| pair[1] - pair[0]).max();
    match (longest, answered.last()) {
        (Some(longest), Some(last)) if *last > began + BEFORE + AFTER / 2 => Ok(longest),
        _ => bail!("nothing was written after the leader had gone"),
    }
}

/// Sends puts to the members in turn at a fixed rate, without waiting for earlier ones. Returns
/// when the answers came, in order.
async fn put(endpoints: Vec<String>, until: Instant) -> anyhow::Result<Vec<Instant>> {
    let mut clients = Vec::new();
    for endpoint in endpoints {
        clients.push(Connection::open(&endpoint).await?.kv);
    }
    let mut underway = tokio::task::JoinSet::new();
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / PUTS_PER_SECOND);
    let mut clients = (0_u32..).zip(clients.into_iter().cycle());
    while Instant::now() < until {
        ticks.tick().await;
        let (number, mut client) = clients.next().context("a cycle does not end")?;
        underway.spawn(async move {
            let key = format!("failover/{}", number % 100).into();
            let request = PutRequest { key, value: vec![b'v'; 256].into(), ..PutRequest::default() };
            let answer = tokio::time::timeout(PUT_WAIT_MAX, client.put(request)).await;
            matches!(answer, Ok(Ok(_))).then(Instant::now)
        });
    }
    let mut answered: Vec<Instant> = underway.join_all().await.into_iter().flatten().collect();
    answered.sort();
    Ok(answered)
}
