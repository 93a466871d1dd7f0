//! A member whose disk hangs. To simulate that, the next segment of its log is a pipe without a
//! reader, so opening it blocks.

use std::path::PathBuf;

use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};
use synod_server::member_api::MemberApi as _;
use synod_server::proto::etcdserverpb::{PutRequest, WatchCreateRequest};
use synod_server::proto::health::health_check_response::ServingStatus;
use synod_server::proto::health::{HealthCheckRequest, health_client::HealthClient};
use tonic::Code;

use super::shards::noise;
use super::support::*;

/// A few dozen of these puts fill the segments that are prepared.
fn large_put() -> PutRequest {
    PutRequest { value: noise(1, 1 << 20), ..put("large", "") }
}

/// Blocks the preparation of segments until it is dropped.
struct Hang(PathBuf);

impl Hang {
    async fn of(cluster: &Cluster, member: usize) -> Hang {
        let log = cluster.config(member).data_dir.join("member").join("wal");
        let is_ready = async || log.join("0000000000000002.wal").exists().then_some(());
        wait_for("the next segment, which comes the usual way", is_ready).await;
        let path = log.join("preparing.tmp");
        mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)
            .expect("a pipe in its log's directory");
        Hang(path)
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        // With a reader, opening the pipe returns. It is not a valid segment, and is removed.
        let _ = open(&self.0, OFlags::RDONLY | OFlags::NONBLOCK, Mode::empty());
    }
}

// Guarantee (node): A leader whose disk hangs reports the problem, and another member becomes the
// leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_says_so_and_another_leads() {
    let cluster = Cluster::start(3).await;
    let hung = cluster.leader().await;
    assert!(cluster.fetch(hung, "/livez").await.contains("200 OK"));
    // Dropped first, since a member that hangs cannot be stopped.
    let hang = Hang::of(&cluster, hung).await;
    let large = large_put();
    let other = (hung + 1) % 3;
    let mut kv = cluster.kv(other).await;
    wait_for("another leader", async || {
        // Some puts fail while the leader changes.
        let _ = soon(kv.put(large.clone())).await;
        let leader = cluster.running(other).handle().position().leader?;
        // A busy machine may have brought about another leader earlier.
        let is_reported =
            cluster.fetch(hung, "/livez").await.contains("a write to the log has not completed");
        (is_reported && leader != hung as u64 + 1).then_some(())
    })
    .await;
    for path in ["/livez", "/readyz", "/health"] {
        let answer = cluster.fetch(hung, path).await;
        assert!(
            answer.contains("503 ") && answer.contains("a write to the log has not completed"),
            "{path}: {answer}"
        );
    }
    assert!(cluster.figure(hung, r#"synod_server_part_stalled_seconds{part="log"}"#).await > 0.0);
    soon(kv.put(put("k", "v"))).await.expect("the others go on");
    assert_eq!(value(&mut kv, "k").await.unwrap(), "v");
    drop(hang);
    // The preparation that began while the disk hung has failed, and is tried again.
    wait_until("the member to go on", async || cluster.fetch(hung, "/livez").await.contains("200 OK")).await;
}

// Guarantee (node): A member whose disk hangs sends its clients away, and takes them back later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_disk_hangs_ends_its_watches_and_does_not_serve() {
    let cluster = Cluster::start(3).await;
    let hung = cluster.follower().await;
    let mut events = cluster.watch(hung, WatchCreateRequest { key: "k".into(), ..Default::default() }).await;
    let mut states =
        ok(HealthClient::new(cluster.channel(hung).await).watch(HealthCheckRequest::default())).await;
    let mut next_state = async || soon(states.message()).await.unwrap().unwrap().status();
    assert_eq!(next_state().await, ServingStatus::Serving);
    let hang = Hang::of(&cluster, hung).await;
    let (large, mut kv) = (large_put(), cluster.kv((hung + 1) % 3).await);
    wait_until("the disk to hang", async || {
        let _ = soon(kv.put(large.clone())).await;
        cluster.fetch(hung, "/livez").await.contains("503 ")
    })
    .await;
    let end = soon(events.message()).await.expect_err("the watch ends");
    assert_eq!(end.code(), Code::Unavailable);
    assert!(end.message().contains("sends its clients to the others"), "{end}");
    assert_eq!(next_state().await, ServingStatus::NotServing);
    drop(hang);
    while next_state().await != ServingStatus::Serving {}
}
