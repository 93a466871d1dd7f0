//! A member whose disk hangs. To simulate that, the next segment of its log is a pipe without a
//! reader, so opening it blocks.

use std::path::PathBuf;

use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};
use synod_server::backend::Backend as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::support::{Cluster, put, soon, value, wait_for};

/// A few dozen of these values fill the segments that are prepared.
const VALUE_BYTES: usize = 1 << 20;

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
        // With a reader, opening the pipe returns. It is no valid segment, and is removed.
        let _ = open(&self.0, OFlags::RDONLY | OFlags::NONBLOCK, Mode::empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_says_so_and_another_leads() {
    let cluster = Cluster::start(3).await;
    let hung = cluster.leader().await;
    assert!(get(&cluster, hung, "/livez").await.contains("200 OK"));
    // Dropped first, since a member that hangs cannot be stopped.
    let hang = Hang::of(&cluster, hung).await;
    let large = "v".repeat(VALUE_BYTES);
    let other = (hung + 1) % 3;
    let mut kv = cluster.kv(other).await;
    wait_for("another leader", async || {
        // Some puts fail while the leader changes.
        let _ = soon(kv.put(put("large", &large))).await;
        let leader = cluster.running(other).backend().position().leader?;
        // A busy machine may have brought about another leader earlier.
        let is_told = get(&cluster, hung, "/livez").await.contains("the disk has not taken");
        (is_told && leader != hung as u64 + 1).then_some(())
    })
    .await;
    for path in ["/livez", "/readyz", "/health"] {
        let answer = get(&cluster, hung, path).await;
        assert!(answer.contains("503 ") && answer.contains("the disk has not taken"), "{path}: {answer}");
    }
    let metrics = get(&cluster, hung, "/metrics").await;
    let stalled = metrics.lines().find(|line| line.contains(r#"part_stalled_seconds{part="log"}"#));
    assert!(stalled.is_some_and(|line| !line.ends_with(" 0")), "{stalled:?}");
    soon(kv.put(put("k", "v"))).await.expect("the others go on");
    assert_eq!(value(&mut kv, "k").await.unwrap(), "v");
    drop(hang);
    // What was begun while the disk hung has failed, and is tried again.
    wait_for("the member to go on", async || {
        get(&cluster, hung, "/livez").await.contains("200 OK").then_some(())
    })
    .await;
}

/// Sends a request over HTTP/1.1.
async fn get(cluster: &Cluster, member: usize, path: &str) -> String {
    let mut socket = soon(TcpStream::connect(cluster.running(member).addresses()[0])).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    soon(socket.read_to_string(&mut answer)).await.unwrap();
    answer
}
