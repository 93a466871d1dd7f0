//! Starts on directories whose log or small files are damaged.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use futures_util::FutureExt as _;
use synod_server::engine::{
    MemberConfig, StartError, force_new_cluster, hash_file, restore, salvage_offline, salvage_whole_log,
};
use synod_server::member_api::MemberApi as _;
use synod_server::proto::etcdserverpb as pb;

use super::lives::{wait_for_all_names, wait_until_noted};
use super::support::*;

const BLOCK_BYTES: usize = 4096;

/// All files below a directory, in the order of their names.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut files =
        Vec::from_iter(entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }));
    files.sort();
    files
}

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files(directory).into_iter().map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// The segments of a member's log that have records, oldest first, each with its first blocks.
fn segments(cluster: &Cluster, member: usize) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = files(&cluster.directory(member).join("member/wal")).into_iter();
    let segments =
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "wal")).map(|path| {
            let mut bytes = fs::read(&path).unwrap();
            bytes.truncate(16 * BLOCK_BYTES);
            (path, bytes)
        });
    segments.filter(|(_, bytes)| bytes[0] != 0).collect()
}

/// The segment and the offset of a text in a member's log.
fn find(cluster: &Cluster, member: usize, text: &str) -> (PathBuf, usize) {
    let place = |(path, bytes): (PathBuf, Vec<u8>)| {
        Some((path, bytes.windows(text.len()).position(|found| found == text.as_bytes())?))
    };
    segments(cluster, member).into_iter().find_map(place).expect("the text is in the log")
}

fn overwrite(path: &Path, offset: usize, bytes: &[u8]) {
    fs::File::options().write(true).open(path).unwrap().write_all_at(bytes, offset as u64).unwrap();
}

/// Zeroes the log from the block with this text on, as if that had never been written.
fn lose_end(cluster: &Cluster, member: usize, text: &str) {
    let (path, offset) = find(cluster, member, text);
    overwrite(&path, offset / BLOCK_BYTES * BLOCK_BYTES, &[0; 2 * BLOCK_BYTES]);
}

/// A single member that was killed. Only its log has the second of its two keys.
async fn killed_member() -> Cluster {
    let mut cluster = Cluster::start(1).await;
    wait_for_all_names(&cluster, 0).await;
    cluster.put(0, "stored", "in the store").await;
    cluster.stop(0).await;
    cluster.restart(0).await;
    cluster.put(0, "logged", "in the log").await;
    wait_until_noted(&cluster, 0).await;
    cluster.kill(0);
    cluster
}

/// Waits until all members are sound. A member that finds no leader within an election timeout
/// restores its log from its peers, and is started again. Returns how many have done that.
async fn recover(cluster: &mut Cluster) -> usize {
    let mut restored = 0;
    loop {
        let has_ended = |member: &usize| cluster.running(*member).failure().now_or_never().is_some();
        let is_sound = |member| cluster.running(member).handle().losses().is_empty();
        let next = async || match cluster.members().find(has_ended) {
            None => cluster.members().all(is_sound).then_some(None),
            ended => Some(ended),
        };
        let Some(member) = wait_for("a whole log", next).await else { return restored };
        cluster.restart_after_loss(member, "the damaged log is whole again").await;
        restored += 1;
    }
}

async fn refused_unchanged(config: MemberConfig) -> StartError {
    let (directory, before) = (config.data_dir.clone(), contents(&config.data_dir));
    let (error, after) = (refused(config).await, contents(&directory));
    let changed = before.keys().chain(after.keys()).find(|path| before.get(*path) != after.get(*path));
    assert_eq!(changed, None, "after: {error}");
    error
}

// Guarantee (recovery): A single member whose log has lost its end refuses to start, until it is
// forced to go on without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_with_a_shorter_log_starts_only_when_it_is_forced() {
    let mut cluster = killed_member().await;
    lose_end(&cluster, 0, "in the log");
    let error = refused_unchanged(cluster.config(0)).await.to_string();
    assert!(error.contains("expected at least") && error.contains("--force-new-cluster"), "{error}");
    assert!(force_new_cluster(&cluster.config(0)).unwrap());
    for _start in 0..2 {
        cluster.restart(0).await;
        assert_eq!(cluster.value(0, "stored").await.unwrap(), "in the store");
        cluster.put(0, "later", "yes").await;
        cluster.kill(0);
    }
}

// Guarantee (recovery): A member whose log is damaged or shorter helps to elect no leader that
// lacks its entries, and gets them back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_lost_records_has_no_vote_until_it_has_caught_up() {
    let mut cluster = Cluster::start(3).await;
    wait_for_all_names(&cluster, 2).await;
    for key in ["the end", "the middle", "the whole log"] {
        cluster.kill(2);
        cluster.put(1, key, "paid").await;
        cluster.put(1, "later", "paid").await;
        wait_until_noted(&cluster, 1).await;
        cluster.kill(0);
        cluster.kill(1);
        let (segment, offset) = find(&cluster, 1, key);
        match key {
            "the end" => lose_end(&cluster, 1, key),
            "the middle" => overwrite(&segment, offset, b"damage"),
            _ => fs::remove_dir_all(segment.parent().unwrap()).unwrap(),
        }
        cluster.restart(1).await;
        assert!(!cluster.running(1).handle().losses().is_empty(), "{key}: it starts as a sound member");
        cluster.restart(2).await;
        cluster.restart(0).await;
        recover(&mut cluster).await;
        for member in cluster.members() {
            assert_eq!(cluster.value(member, key).await.unwrap(), "paid", "{key}");
        }
    }
}

// Guarantee (recovery): A single member gets over damage to segments whose entries its store has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_the_store_no_longer_needs_cost_nothing() {
    for is_missing in [false, true] {
        let mut cluster = killed_member().await;
        let (oldest, offset) = find(&cluster, 0, "in the store");
        if is_missing {
            fs::remove_file(&oldest).unwrap()
        } else {
            overwrite(&oldest, offset, b"damage")
        }
        cluster.restart(0).await;
        assert_eq!(cluster.value(0, "stored").await.unwrap(), "in the store");
        assert_eq!(cluster.value(0, "logged").await.unwrap(), "in the log");
        assert_eq!(oldest.with_extension("damaged").exists(), !is_missing);
    }
}

// Guarantee (recovery): A start that fails because of damage changes no file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_start_changes_nothing() {
    let mut cluster = killed_member().await;
    let (member, aside) = (cluster.directory(0).join("member"), cluster.directory(0).with_extension("aside"));
    let [(oldest, _), (newest, _)] = &segments(&cluster, 0)[..] else { panic!("expected two segments") };
    let table = files(&member.join("store/generation-1/keyspaces/1/tables")).remove(0);
    let missing = [
        vec![newest.clone()],
        vec![member.join("wal")],
        vec![table],
        vec![oldest.clone(), member.join("store")],
    ];
    for paths in missing {
        let places = || {
            paths.iter().enumerate().map(|(number, path)| (path, aside.with_extension(number.to_string())))
        };
        places().for_each(|(path, aside)| fs::rename(path, aside).unwrap());
        refused_unchanged(cluster.config(0)).await;
        places().for_each(|(path, aside)| fs::rename(aside, path).unwrap());
    }
    refused_unchanged(MemberConfig { cluster_id: 0xbad, ..cluster.config(0) }).await;
    let (segment, offset) = find(&cluster, 0, "in the log");
    overwrite(&segment, offset, b"damage");
    let error = refused_unchanged(cluster.config(0)).await.to_string();
    assert!(error.contains(segment.file_name().unwrap().to_str().unwrap()), "{error}");
    assert!(error.contains("synod salvage"), "{error}");
    overwrite(&segment, offset, b"in the");
    cluster.restart(0).await;
    assert_eq!(cluster.value(0, "logged").await.unwrap(), "in the log");
}

// Guarantee (recovery): A flipped bit in the log of a single member costs nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_corrects_a_flipped_bit_in_its_log() {
    let mut cluster = killed_member().await;
    let (segment, offset) = find(&cluster, 0, "in the log");
    overwrite(&segment, offset, &[b'i' ^ 1]);
    cluster.restart(0).await;
    assert_eq!(cluster.value(0, "logged").await.unwrap(), "in the log");
}

// Guarantee (recovery): Members whose logs have all lost entries, each other ones, restore them
// from each other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_damaged_logs_make_a_whole_one() {
    let (mut cluster, keys) = (Cluster::start(3).await, ["first key", "second key", "third key", "last key"]);
    for key in keys {
        cluster.put(0, key, "paid").await;
    }
    for member in cluster.members() {
        wait_for_all_names(&cluster, member).await;
        assert!(cluster.value(member, "last key").await.is_some());
        wait_until_noted(&cluster, member).await;
    }
    cluster.members().for_each(|member| cluster.kill(member));
    for member in cluster.members() {
        let (segment, offset) = find(&cluster, member, keys[member]);
        overwrite(&segment, offset, b"damage");
    }
    for member in cluster.members() {
        cluster.restart(member).await;
    }
    // With two votes there is a leader, and the third member may recover with its help.
    let restored = recover(&mut cluster).await;
    assert!(restored >= 2, "only {restored} members have restored their logs");
    for (member, key) in cluster.members().flat_map(|member| keys.map(|key| (member, key))) {
        assert_eq!(cluster.value(member, key).await.unwrap(), "paid", "{key}");
    }
}

// Guarantee (recovery): After an orderly stop, a single member gets over damage to any one file
// other than a table or a value file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_small_file_and_the_log_are_rebuilt() {
    let mut cluster = Cluster::start(1).await;
    let (member, large) = (cluster.directory(0).join("member"), "large".repeat(2_000));
    cluster.put(0, "k", &large).await;
    let content = "store/generation-1/keyspaces/1";
    let names =
        ["identity", "lives", "store/CURRENT", "store/generation-1/lock", "manifest", "segment", "format 3"];
    for (name, harm) in
        names.into_iter().flat_map(|name| ["flipped", "cut", "deleted"].map(|harm| (name, harm)))
    {
        cluster.put(0, "last", harm).await;
        wait_for_all_names(&cluster, 0).await;
        cluster.stop(0).await;
        let version = fs::read(member.join(content).join("current")).unwrap()[0];
        let path = match name {
            "manifest" => member.join(format!("{content}/v{version}")),
            "segment" => segments(&cluster, 0).pop().unwrap().0,
            "format 3" => member.join("store/CURRENT"),
            _ => member.join(name),
        };
        let bytes = fs::read(&path).unwrap();
        let middle = if name == "segment" { 2 * BLOCK_BYTES + 20 } else { bytes.len() / 2 };
        match harm {
            _ if name == "format 3" => fs::write(&path, "generation 1 format 3\n").unwrap(),
            "flipped" if !bytes.is_empty() => overwrite(&path, middle, &[bytes[middle] ^ 1]),
            "cut" => fs::write(&path, &bytes[..middle]).unwrap(),
            _ => fs::remove_file(&path).unwrap(),
        }
        cluster.restart(0).await;
        assert_eq!(cluster.value(0, "k").await.unwrap(), large, "{name} {harm}");
        assert_eq!(cluster.value(0, "last").await.unwrap(), harm, "{name} {harm}");
    }
}

// Guarantee (damage): Any lost sector of a table costs a salvage only the keys of its blocks, also
// one with the table's index or the store's own state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_salvage_keeps_the_sound_blocks_of_a_table() {
    const SECTOR_BYTES: usize = 512;
    let (mut cluster, large) = (Cluster::start(1).await, "large".repeat(1_000));
    wait_until("value files", async || cluster.figure(0, "synod_store_format").await == 4.0).await;
    for lease in [1, 2] {
        cluster.grant(0, lease, 9_000).await;
        ok(cluster.kv(0).await.put(pb::PutRequest { lease, ..put(&format!("a{lease}"), &large) })).await;
        // These values stay in the tables, and ten of them fill a block.
        for key in 0..20 {
            cluster.put(0, &format!("key{lease}-{key}"), &large[..383]).await;
        }
        cluster.stop(0).await;
        cluster.restart(0).await;
    }
    cluster.put(0, "logged", "in the log").await;
    wait_until_noted(&cluster, 0).await;
    cluster.kill(0);
    let (directory, folder) = (cluster.directory(0), tempfile::tempdir().unwrap());
    let output = folder.path().join("rest.db");
    let salvage = || {
        let _ = fs::remove_file(&output);
        (salvage_offline(&directory, &output).unwrap(), hash_file(&output, 0).unwrap())
    };
    let (sound, sound_hash) = salvage();
    assert_eq!((sound.keys, &sound.left_out[..]), (43, &[][..]));
    let tables = files(&directory).into_iter().filter(|path| path.parent().unwrap().ends_with("1/tables"));
    let tables = Vec::from_iter(tables.map(|path| (fs::read(&path).unwrap(), path)));
    for (bytes, path) in &tables {
        for offset in (0..bytes.len()).step_by(SECTOR_BYTES).rev().take(8) {
            overwrite(path, offset, &vec![0; SECTOR_BYTES.min(bytes.len() - offset)]);
            let (report, hash) = salvage();
            assert!(report.keys >= 33, "{path:?} at {offset}: {report:?}");
            assert_eq!(report.left_out.is_empty(), hash == sound_hash, "{path:?} at {offset}: {report:?}");
            overwrite(path, 0, bytes);
        }
    }

    // The newest table is lost with the store's revision, but the log still has its changes.
    let (bytes, path) = tables.last().unwrap();
    fs::write(path, &bytes[..bytes.len() - BLOCK_BYTES / 2]).unwrap();
    assert_eq!(salvage(), (sound, sound_hash));
    fs::write(path, bytes).unwrap();

    // One table has taken the place of another.
    fs::write(&tables[0].1, &tables[1].0).unwrap();
    let (report, _) = salvage();
    assert!(report.keys >= 21 && !report.left_out.is_empty(), "{report:?}");

    // Neither the log nor any table knows the revision, the leases or the value files.
    fs::remove_dir_all(directory.join("member/wal")).unwrap();
    for (bytes, path) in &tables {
        fs::write(path, &bytes[..bytes.len().saturating_sub(BLOCK_BYTES / 2)]).unwrap();
    }
    let (report, _) = salvage();
    assert!(report.left_out.iter().any(|words| words.contains("time to live of 2 leases")), "{report:?}");
    let mut restored = Cluster::down(1);
    restore(&restored.config(0), &output).unwrap();
    restored.restart(0).await;
    assert_eq!(restored.value(0, "a2").await.unwrap(), large);
    let lease = pb::LeaseTimeToLiveRequest { id: 2, keys: true };
    assert_eq!(ok(restored.leases(0).await.lease_time_to_live(lease)).await.keys, ["a2"]);
}

// Guarantee (damage): A salvage names the changes at the end of the log that it does not know as
// committed, and applies them on request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_salvage_names_the_end_of_the_log() {
    let mut cluster = Cluster::start(2).await;
    cluster.put(0, "acknowledged", "yes").await;
    cluster.kill(0);
    let (directory, folder) = (cluster.directory(0), tempfile::tempdir().unwrap());
    // As if the note of the commit index had not been written yet.
    let _ = fs::remove_file(directory.join("member/lives.recent"));
    let report = salvage_offline(&directory, &folder.path().join("committed.db")).unwrap();
    assert_eq!(report.keys, 0);
    assert!(report.left_out.concat().contains("--whole-log"), "{report:?}");
    let report = salvage_whole_log(&directory, &folder.path().join("whole.db")).unwrap();
    assert_eq!((report.keys, report.left_out), (1, Vec::new()));
}
