//! A member in whose store a read finds damage.

use std::fs;
use std::os::unix::fs::FileExt as _;

use synod_server::member_api::MemberApi as _;

use super::support::*;

const DAMAGE: &str = "does not match its checksum";

/// Starts a cluster, damages a value of its first member, and reads that value there.
async fn cluster_with_damage(members: usize) -> Cluster {
    let mut cluster = Cluster::start(members).await;
    wait_until("value files", async || cluster.figure(0, "synod_store_format").await == 4.0).await;
    cluster.put(0, "large", &"v".repeat(5_000)).await;
    cluster.put(0, "small", "v").await;
    cluster.stop(0).await;
    flip_a_bit(&cluster, "values", 0);
    cluster.restart(0).await;
    let mut kv = cluster.kv(0).await;
    wait_until("a read to find the damage", async || {
        soon(kv.range(get("large"))).await.expect_err("the value is damaged").message().contains(DAMAGE)
    })
    .await;
    wait_until("the report", async || fails(&cluster, "/health").await).await;
    assert_eq!(cluster.figure(0, r#"synod_server_part_stalled_seconds{part="data"}"#).await, 1.0);
    cluster
}

/// Damages each file in a folder of the first member's store.
fn flip_a_bit(cluster: &Cluster, folder: &str, offset: u64) {
    for file in fs::read_dir(cluster.directory(0).join("member/store/generation-1").join(folder)).unwrap() {
        let file = fs::File::options().read(true).write(true).open(file.unwrap().path()).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset).unwrap();
        file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
    }
}

/// Whether a probe of the first member fails because of the damage.
async fn fails(cluster: &Cluster, path: &str) -> bool {
    let answer = cluster.fetch(0, path).await;
    answer.contains("503 ") && answer.contains(DAMAGE)
}

// Guarantee (store): A single member reports a damaged value, and serves the other values.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_with_damage_asks_for_no_restart_and_stays_ready() {
    let cluster = cluster_with_damage(1).await;
    assert_eq!(cluster.value(0, "small").await.unwrap(), "v");
    for path in ["/livez", "/readyz", "/health?exclude=CORRUPT"] {
        let answer = cluster.fetch(0, path).await;
        assert!(answer.contains("200 OK"), "{path}: {answer}");
    }
}

// Guarantee (store): A member that has reported damage asks for no restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_read_its_first_key_is_alive_but_not_ready() {
    let mut cluster = Cluster::start(1).await;
    for key in 0..50 {
        cluster.put(0, &format!("k{key}"), &"v".repeat(500)).await;
    }
    cluster.stop(0).await;
    cluster.restart(0).await;
    // A start would have found this, because it checks all of a small table.
    flip_a_bit(&cluster, "keyspaces/1/tables", 100);
    let answer = cluster.fetch(0, "/readyz/serializable_read").await;
    assert!(answer.contains("503 ") && answer.contains("checksum"), "{answer}");
    wait_until("the probe to pass", async || cluster.fetch(0, "/livez").await.contains("200 OK")).await;
}

// Guarantee (store): A member with a damaged value sends its clients to the other members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_damage_is_not_ready_while_the_others_serve() {
    let cluster = cluster_with_damage(3).await;
    wait_until("the member to send its clients away", async || fails(&cluster, "/readyz").await).await;
    let answer = cluster.fetch(0, "/livez").await;
    assert!(answer.contains("200 OK"), "a restart would only hide the damage: {answer}");
    let is_led_by_another = async || cluster.running(1).handle().position().leader.is_some_and(|id| id != 1);
    wait_until("another leader", is_led_by_another).await;
    assert_eq!(cluster.value(1, "large").await.unwrap().len(), 5_000);
}
