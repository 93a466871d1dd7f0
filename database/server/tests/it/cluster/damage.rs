//! Members in whose stores a read or the scrubber finds damage.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use synod_server::engine::{hash_file, salvage_offline};
use synod_server::proto::etcdserverpb as pb;
use synod_storage::wal::format::DATA_OFFSET;

use super::support::*;

const DAMAGE: &str = r#"the disk has lost the value of \"large0\""#;
const VALUE_BYTES: usize = 5_000;

/// Starts a cluster with one large value for each member, all in value files.
async fn cluster_with_values(members: usize) -> Cluster {
    let mut cluster = Cluster::start(members).await;
    for member in cluster.members() {
        wait_until("value files", async || cluster.figure(member, "synod_store_format").await == 4.0).await;
    }
    for member in cluster.members() {
        cluster.put(0, &format!("large{member}"), &large(member)).await;
    }
    cluster.put(0, "small", "v").await;
    for member in cluster.members() {
        assert!(cluster.value(member, "small").await.is_some());
    }
    for member in cluster.members() {
        cluster.stop(member).await;
    }
    cluster
}

fn large(number: usize) -> String {
    char::from(b'a' + number as u8).to_string().repeat(VALUE_BYTES)
}

/// Changes each file in a folder of a member's store.
fn damage(cluster: &Cluster, member: usize, folder: &str, change: impl Fn(&mut Vec<u8>)) {
    for file in
        fs::read_dir(cluster.directory(member).join("member/store/generation-1").join(folder)).unwrap()
    {
        let path = file.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        change(&mut bytes);
        fs::File::options().write(true).open(path).unwrap().write_all_at(&bytes, 0).unwrap();
    }
}

/// Flips a bit of a large value at a member.
fn damage_value(cluster: &Cluster, member: usize, number: usize) {
    damage(cluster, member, "values", |bytes| {
        let at = bytes.len() * number / cluster.members().len();
        bytes[at + 5] ^= 1;
    });
}

/// Whether a probe of a member fails because of the damage.
async fn fails(cluster: &Cluster, member: usize, path: &str) -> bool {
    let answer = cluster.fetch(member, path).await;
    answer.contains("503 ") && answer.replace('\\', "").contains(&DAMAGE.replace('\\', ""))
}

async fn read_fails(cluster: &Cluster, member: usize) {
    let error = soon(cluster.kv(member).await.range(get("large0"))).await.expect_err("the value is lost");
    assert!(error.message().contains("\"large0\"") && error.message().contains("checksum"), "{error}");
}

// Guarantee (damage): A single member names a damaged value, serves and saves the other values, and
// is sound again when the key is overwritten and compacted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_with_damage_goes_on() {
    let mut cluster = cluster_with_values(1).await;
    damage_value(&cluster, 0, 0);
    cluster.restart(0).await;
    read_fails(&cluster, 0).await;
    wait_until("the report", async || fails(&cluster, 0, "/health").await).await;
    assert_eq!(cluster.figure(0, r#"synod_server_part_stalled_seconds{part="data"}"#).await, 1.0);
    assert_eq!(cluster.value(0, "small").await.unwrap(), "v");
    for path in ["/livez", "/readyz", "/health?exclude=CORRUPT"] {
        let answer = cluster.fetch(0, path).await;
        assert!(answer.contains("200 OK"), "{path}: {answer}");
    }
    let mut pieces = ok(cluster.maintenance(0).await.snapshot(pb::SnapshotRequest {})).await;
    let refusal = soon(pieces.trailers()).await.unwrap_err();
    assert!(refusal.message().ends_with(r#"the value of "large0""#), "{refusal}");
    let new = pb::MemberAddRequest { peer_ur_ls: vec!["http://127.0.0.1:1".to_owned()], is_learner: false };
    let refusal = soon(cluster.membership(0).await.member_add(new)).await.unwrap_err();
    assert!(refusal.message().contains("has damaged data"), "{refusal}");
    let saved = cluster.save(0).await;
    cluster.stop(0).await;
    let folder = tempfile::tempdir().unwrap();
    let report = salvage_offline(&cluster.directory(0), &folder.path().join("rest.db")).unwrap();
    assert_eq!((report.keys, &report.left_out[..]), (1, &[r#"the value of "large0""#.to_owned()][..]));
    assert_eq!(hash_file(saved.path(), 0).unwrap(), hash_file(&folder.path().join("rest.db"), 0).unwrap());

    cluster.restart(0).await;
    wait_until("the report after a restart", async || fails(&cluster, 0, "/health").await).await;
    let revision = cluster.put(0, "large0", "new").await;
    assert_eq!(cluster.value(0, "large0").await.unwrap(), "new");
    wait_until("health", async || cluster.fetch(0, "/health").await.contains("200 OK")).await;
    let revision = revision.max(cluster.put(0, "small", "w").await);
    ok(cluster.kv(0).await.compact(pb::CompactionRequest { revision, physical: true })).await;
    wait_until("no damage", async || cluster.figure(0, "synod_store_damaged_items").await == 0.0).await;
}

// Guarantee (damage): Members that all have damaged values, each another, repair each other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_damaged_members_repair_each_other() {
    let mut cluster = cluster_with_values(3).await;
    cluster.members().for_each(|member| damage_value(&cluster, member, member));
    cluster.start_all().await;
    // The last member is not read until its scrubber has found the damage.
    for member in [0, 1] {
        assert_eq!(cluster.value(member, &format!("large{member}")).await.unwrap(), large(member));
    }
    for member in cluster.members() {
        wait_until("a repair", async || {
            cluster.figure(member, "synod_repair_restored_entries_total").await > 0.0
        })
        .await;
        for number in cluster.members() {
            assert_eq!(cluster.value(member, &format!("large{number}")).await.unwrap(), large(number));
        }
    }
}

// Guarantee (damage): Changes that depend on a value which all members have lost are refused by
// all of them, and the key can then be overwritten.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_refuse_what_none_can_decide() {
    let mut cluster = cluster_with_values(3).await;
    cluster.members().for_each(|member| damage_value(&cluster, member, 0));
    cluster.start_all().await;
    let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put("small", "wrong"))) };
    let compare = pb::Compare {
        key: "large0".into(),
        target: pb::compare::CompareTarget::Value.into(),
        target_union: Some(pb::compare::TargetUnion::Value(large(0).into())),
        ..Default::default()
    };
    let txn = pb::TxnRequest { compare: vec![compare], success: vec![op.clone()], failure: vec![op] };
    let mut clients = [cluster.kv(0).await, cluster.kv(1).await];
    let answers = join_all(clients.iter_mut().map(|client| soon(client.txn(txn.clone())))).await;
    assert!(answers.iter().all(Result::is_err), "{answers:?}");
    wait_until("a put", async || clients[0].put(put("large0", "new")).await.is_ok()).await;
    for member in cluster.members() {
        let mut client = cluster.kv(member).await;
        let is_new =
            async || client.range(get("large0")).await.is_ok_and(|it| it.get_ref().kvs[0].value == "new");
        wait_until("the new value", is_new).await;
        assert_eq!(cluster.value(member, "small").await.unwrap(), "v");
    }
}

// Guarantee (damage): No member of a cluster refuses a change for a read error that may pass, since
// another might still apply it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_comparison_waits_for_files_that_all_members_miss() {
    /// A refusal would come within the first second.
    const OBSERVED: Duration = Duration::from_secs(2);
    let mut cluster = cluster_with_values(3).await;
    let mut moved = Vec::new();
    for member in cluster.members() {
        for file in fs::read_dir(cluster.directory(member).join("member/store/generation-1/values")).unwrap()
        {
            let path = file.unwrap().path();
            moved.push((fs::read(&path).unwrap(), path.clone()));
            fs::remove_file(path).unwrap();
        }
    }
    cluster.start_all().await;
    let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put("small", "done"))) };
    let compare = pb::Compare {
        key: "large0".into(),
        target: pb::compare::CompareTarget::Value.into(),
        target_union: Some(pb::compare::TargetUnion::Value(large(0).into())),
        ..Default::default()
    };
    let txn = pb::TxnRequest { compare: vec![compare], success: vec![op], failure: Vec::new() };
    let mut client = cluster.kv(0).await;
    // A leader that hands over may drop a request, so the client repeats it.
    let requests = tokio::spawn(async move {
        while client.txn(txn.clone()).await.is_err() {
            tokio::task::yield_now().await;
        }
    });
    let waiting_entry = async || {
        let health = cluster.fetch(0, "/health").await;
        Some(health.split_once(" waits for that")?.0.rsplit_once("index ")?.1.to_owned())
    };
    let mut first = None;
    wait_until("a waiting entry", async || {
        first = waiting_entry().await;
        first.is_some()
    })
    .await;
    requests.abort();
    let began = Instant::now();
    wait_until("several rounds of questions", async || began.elapsed() >= OBSERVED).await;
    wait_until("the same waiting entry", async || waiting_entry().await == first).await;
    for (content, path) in moved {
        // A file that is half written would be damage that lasts.
        fs::write(path.with_extension("new"), content).unwrap();
        fs::rename(path.with_extension("new"), path).unwrap();
    }
    for member in cluster.members() {
        let mut client = cluster.kv(member).await;
        let is_done =
            async || client.range(get("small")).await.is_ok_and(|it| it.get_ref().kvs[0].value == "done");
        wait_until("the change", is_done).await;
    }
}

// Guarantee (damage): A member that has lost the blocks of its tables gets their keys from the
// others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_blocks_are_repaired() {
    let mut cluster = cluster_with_values(3).await;
    cluster.start_all().await;
    damage(&cluster, 0, "keyspaces/1/tables", |bytes| bytes.fill(0));
    let (is_restored, store) = ("synod_repair_restored_entries_total", "synod_store_damaged_items");
    wait_until("a repair", async || {
        cluster.figure(0, is_restored).await > 0.0 && cluster.figure(0, store).await == 0.0
    })
    .await;
    let revision = cluster.put(0, "last", "v").await;
    assert!(cluster.value(1, "last").await.is_some());
    assert_eq!(cluster.hash_kv(0, revision).await.hash, cluster.hash_kv(1, revision).await.hash);
}

// Guarantee (damage): A single member whose tables are moved away for a while loses no key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_can_be_put_back() {
    let mut cluster = cluster_with_values(1).await;
    cluster.start_all().await;
    let original = cluster.directory(0).join("member/store/generation-1");
    let mut moved = Vec::new();
    for table in fs::read_dir(original.join("keyspaces/1/tables")).unwrap() {
        let path = table.unwrap().path();
        moved.push((fs::read(&path).unwrap(), path.clone()));
        fs::remove_file(path).unwrap();
    }
    let health = async || cluster.fetch(0, "/health").await;
    wait_until("the scrubber", async || health().await.contains("503 ")).await;
    wait_until("the loss", async || health().await.contains("the disk has lost the keys")).await;
    for (content, path) in moved {
        fs::write(path, content).unwrap();
    }
    wait_until("the removal of the original", async || !original.exists()).await;
    wait_until("health", async || health().await.contains("200 ")).await;
    assert_eq!(cluster.value(0, "large0").await.unwrap(), large(0));
}

// Guarantee (damage): A salvage needs no write on the member's disk, and none of the small files.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_salvage_goes_past_unreadable_files() {
    let cluster = cluster_with_values(1).await;
    let member = cluster.directory(0).join("member");
    for name in ["identity", "membership", "lives", "wal/LOCK", "wal/EXTENT", "store/CURRENT"] {
        // A link to itself can be neither read nor written, not even by root.
        fs::remove_file(member.join(name)).unwrap();
        std::os::unix::fs::symlink(member.join(name), member.join(name)).unwrap();
    }
    let output = tempfile::tempdir().unwrap();
    let report = salvage_offline(&cluster.directory(0), &output.path().join("rest.db")).unwrap();
    assert_eq!((report.keys, report.left_out), (2, Vec::new()));
}

// Guarantee (damage): The scrubber finds damage in the log and in the small files, and a start
// repairs it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrubber_reads_the_log_and_the_small_files() {
    let mut cluster = Cluster::start(1).await;
    // The log writes its last block again, so the damage must be before that.
    for key in 0..200 {
        cluster.put(0, &format!("k{key}"), "v").await;
    }
    let member = cluster.directory(0).join("member");
    let files = fs::read_dir(member.join("wal")).unwrap().map(|entry| entry.unwrap().path());
    let segment = files.filter(|path| path.extension().is_some_and(|it| it == "wal")).min().unwrap();
    let small = ["identity", "store/generation-1/keyspaces/0/current"];
    let small = small.map(|name| (member.join(name), 3));
    for (file, offset) in [(segment, DATA_OFFSET as u64)].into_iter().chain(small) {
        fs::File::options().write(true).open(file).unwrap().write_all_at(b"damage", offset).unwrap();
    }
    wait_until("three findings", async || cluster.figure(0, "synod_scrub_last_pass_findings").await == 3.0)
        .await;
    cluster.stop(0).await;
    cluster.restart(0).await;
    wait_until("a pass", async || cluster.figure(0, "synod_scrub_passes_total").await > 0.0).await;
    assert_eq!(cluster.figure(0, "synod_scrub_last_pass_findings").await, 0.0);
    assert_eq!(cluster.value(0, "k0").await.unwrap(), "v");
}

// Guarantee (damage): A member whose damage nobody repairs sends its clients away, asks for no
// restart, and is repaired when a member with a sound copy returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_waits_for_the_last_sound_copy() {
    let mut cluster = cluster_with_values(3).await;
    for member in [0, 1] {
        damage_value(&cluster, member, 0);
        cluster.restart(member).await;
    }
    wait_until("the report", async || fails(&cluster, 0, "/health").await).await;
    let answer = cluster.fetch(0, "/livez").await;
    assert!(answer.contains("200 OK"), "a restart would not help: {answer}");
    let (mut first, mut second) = (cluster.kv(0).await, cluster.kv(1).await);
    let mut puts =
        async || first.put(put("small", "x")).await.is_ok() || second.put(put("small", "x")).await.is_ok();
    wait_until("a put at either member", &mut puts).await;
    cluster.restart(2).await;
    wait_until("health", async || cluster.fetch(0, "/health").await.contains("200 OK")).await;
    let is_read =
        async || first.range(get("large0")).await.is_ok_and(|it| it.get_ref().kvs[0].value == large(0));
    wait_until("the value", is_read).await;
}
