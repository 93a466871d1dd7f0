//! Which format a member gives its store, and what it reports when a conversion fails.

use std::fs;

use pb::full_maintenance_client::FullMaintenanceClient;
use synod_server::engine::StoreFormat;
use synod_server::proto::etcdserverpb as pb;
use synod_server::serve::Running;

use super::{has_format, start_as};
use crate::cluster::support::{Cluster, Kv, figure_in, ok, put, value, wait_until};

// Guarantee (store): Only a new store gets format 4 at once, and not with `--store-format=3`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_whose_changes_are_all_in_the_log_is_not_new() {
    let free = Cluster::down(1);
    let (running, _) = start_as(&free.config(0), StoreFormat::Automatic).await;
    has_format(&running, 4).await;

    let free = Cluster::down(1);
    let (running, channel) = start_as(&free.config(0), StoreFormat::Kept).await;
    has_format(&running, 3).await;
    ok(Kv::new(channel).put(put("k", "v"))).await;
    // A crash, so the store is still empty.
    drop(running);
    let (running, channel) = start_as(&free.config(0), StoreFormat::Automatic).await;
    assert_eq!(value(&mut Kv::new(channel), "k").await.as_deref(), Some(&b"v"[..]));
    has_format(&running, 3).await;
}

// Guarantee (store): The log is compressed only with format 4, which earlier versions refuse.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_compressed_with_the_newest_format_and_is_read_after_a_crash() {
    for (format, number) in [(StoreFormat::Kept, 3), (StoreFormat::Automatic, 4)] {
        let free = Cluster::down(1);
        let (running, channel) = start_as(&free.config(0), format).await;
        has_format(&running, number).await;
        let object = |key: usize| format!("object {key} ").repeat(500);
        for key in 0..20 {
            ok(Kv::new(channel.clone()).put(put(&key.to_string(), &object(key)))).await;
        }
        let written = figure_in(&running.metrics().expose(), "etcd_disk_wal_write_bytes_total");
        assert_eq!(written < 20.0 * 4_500.0, number == 4, "{written} bytes with format {number}");
        drop(running);
        let (_running, channel) = start_as(&free.config(0), format).await;
        for key in 0..20 {
            let found = value(&mut Kv::new(channel.clone()), &key.to_string()).await;
            assert_eq!(found.as_deref(), Some(object(key).as_bytes()));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_metric_shows_that_values_cannot_be_moved_until_they_can() {
    let free = Cluster::down(1);
    let config = free.config(0);
    let (running, channel) = start_as(&config, StoreFormat::Kept).await;
    ok(Kv::new(channel).put(put("k", &"v".repeat(5_000)))).await;
    running.stop().await;
    // No folder can be created in place of a link that leads nowhere.
    let obstacle = config.data_dir.join("member/store/generation-1/values");
    std::os::unix::fs::symlink("nowhere/values", &obstacle).expect("the link is made");

    let (running, channel) = start_as(&config, StoreFormat::Newest).await;
    wait_until("the collector to fail", async || collector_fails(&running)).await;
    fs::remove_file(obstacle).expect("the link is removed");
    // This saves the pause before the next round.
    ok(FullMaintenanceClient::new(channel).defragment(pb::DefragmentRequest {})).await;
    wait_until("the collector to work", async || !collector_fails(&running)).await;
    has_format(&running, 4).await;
}

fn collector_fails(running: &Running) -> bool {
    figure_in(&running.metrics().expose(), "synod_store_collector_failing") == 1.0
}
