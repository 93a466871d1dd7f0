//! Opens the data of released versions with a real member of this version.
//!
//! Each folder in `tests/released` is named after the commit that wrote it. Its member, `keep`, was
//! killed while some changes were only in the log, and during a compaction. The files are stored
//! without trailing zeros; `sizes.txt` has their original sizes.
//!
//! All members have the same data:
//!
//! | revisions | what |
//! |---|---|
//! | 2 to 121 | `/a/k00` to `/a/k29` one after the other, four times: `v1-00` and so on |
//! | 122 | `/leased` with a lease of 100,000 s |
//! | 123 | `/a/k07` is deleted |
//! | 124 | `/large`: 20,000 times `x` |
//! | 125 to 134 | `/b/k0` to `/b/k9`: `w0` and so on |
//!
//! History was compacted at revision 60 before the last of them. `snapshot` was made after that by
//! `synod snapshot save`.
//!
//! The data of later versions is in [`archives`].

mod archives;
mod backend;
mod formats;
mod methods;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use pb::full_maintenance_client::FullMaintenanceClient;
use pb::lease_client::LeaseClient;
use synod_server::engine::{AutoCompaction, MemberConfig, MemberOptions, PeerMember, StoreFormat, restore};
use synod_server::http::Options;
use synod_server::member_api::MemberApi as _;
use synod_server::metrics::Metrics;
use synod_server::proto::etcdserverpb as pb;
use synod_server::serve::{Running, ServeOptions};
use tonic::transport::{Channel, Endpoint};

use crate::cluster::support::{Cluster, Kv, ok, put, soon, wait_until};

/// The ids that follow from the member's flags.
const CLUSTER: u64 = 13_702_702_186_807_247_128;
const MEMBER: u64 = 5_564_554_195_671_808_407;
const LEASE: i64 = 5_261_208_519_465_887_004;
/// The newest revision, and the hash of its keys as the released version reported it.
const NEWEST: i64 = 134;
const HASH: u32 = 3_343_684_138;
const COMPACTED: i64 = 60;

/// The folders of all released versions.
fn versions() -> Vec<PathBuf> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let entries = fs::read_dir(here).expect("the folder of this test");
    let folders: Vec<PathBuf> =
        entries.map(|entry| entry.expect("an entry").path()).filter(|path| path.is_dir()).collect();
    assert!(!folders.is_empty(), "something was released");
    folders
}

/// Restores the member's directory.
fn unpack(version: &Path, to: &Path) {
    let sizes = fs::read_to_string(version.join("sizes.txt")).expect("the files' sizes");
    for line in sizes.lines() {
        let (size, file) = line.split_once(' ').expect("a size and a file");
        let to = to.join(file);
        fs::create_dir_all(to.parent().expect("a folder")).expect("the folder is made");
        fs::copy(version.join(file), &to).expect("a file is copied");
        let file = File::options().write(true).open(&to).expect("it is there");
        file.set_len(size.parse().expect("a size")).expect("it grows");
    }
}

/// The configuration of the released member, in a new directory of `free`.
fn config(free: &Cluster) -> MemberConfig {
    let config = free.config(0);
    let members = vec![PeerMember { id: MEMBER, name: "keep".to_owned(), ..config.members[0].clone() }];
    MemberConfig { cluster_id: CLUSTER, member_id: MEMBER, members, ..config }
}

/// The formats of three starts. The second converts the store, and the third reads the result.
const FORMATS: [(StoreFormat, u8); 3] =
    [(StoreFormat::Automatic, 3), (StoreFormat::Newest, 4), (StoreFormat::Automatic, 4)];

async fn start(config: &MemberConfig) -> (Running, Channel) {
    start_as(config, StoreFormat::Automatic).await
}

/// Waits until the member's store has this format, and is not being converted.
async fn has_format(running: &Running, format: u8) {
    let metrics = Metrics::new();
    let lines = [format!("\nsynod_store_format {format}\n"), "\nsynod_store_converting 0\n".to_owned()];
    let has_lines = async || {
        running.handle().measure(&metrics);
        lines.iter().all(|line| metrics.expose().contains(line))
    };
    wait_until("the store's format", has_lines).await;
}

async fn start_as(config: &MemberConfig, format: StoreFormat) -> (Running, Channel) {
    let mut member = MemberOptions::default();
    member.store_format = format;
    let options = ServeOptions {
        member: config.clone(),
        clients: vec![("127.0.0.1:0".parse().expect("an address"), None)],
        edge: Options::default(),
        auto_compaction: AutoCompaction::Off,
    };
    let running = Running::start_with_options(options, member, Vec::new(), Metrics::new()).await;
    let running = running.expect("it opens what a released version stored");
    let endpoint = Endpoint::from_shared(format!("http://{}", running.addresses()[0])).expect("a URL");
    let channel = soon(endpoint.connect()).await.expect("it listens");
    (running, channel)
}

/// All keys and values at a revision.
async fn all(channel: &Channel, revision: i64) -> BTreeMap<String, Bytes> {
    let everything = Bytes::from_static(&[0]);
    let request =
        pb::RangeRequest { key: everything.clone(), range_end: everything, revision, ..Default::default() };
    let answer = ok(Kv::new(channel.clone()).range(request)).await;
    let text = |key: Bytes| String::from_utf8(key.into()).expect("keys are texts");
    answer.kvs.into_iter().map(|kv| (text(kv.key), kv.value)).collect()
}

/// The expected keys and values at a revision; not below 92.
fn expected(revision: i64) -> BTreeMap<String, Bytes> {
    let mut keys = BTreeMap::new();
    for number in 0..30 {
        let round = if revision >= 92 + number { 4 } else { 3 };
        keys.insert(format!("/a/k{number:02}"), Bytes::from(format!("v{round}-{number:02}")));
    }
    if revision == NEWEST {
        keys.remove("/a/k07");
        keys.insert("/leased".to_owned(), Bytes::from_static(b"with-a-lease"));
        keys.insert("/large".to_owned(), Bytes::from("x".repeat(20_000)));
        keys.extend((0..10).map(|number| (format!("/b/k{number}"), Bytes::from(format!("w{number}")))));
    }
    keys
}

async fn is_whole(channel: &Channel) {
    assert_eq!(all(channel, 0).await, expected(NEWEST));
    assert_eq!(all(channel, 100).await, expected(100), "at an old revision");
    let mut maintenance = FullMaintenanceClient::new(channel.clone());
    let hash = ok(maintenance.hash_kv(pb::HashKvRequest { revision: NEWEST })).await;
    assert_eq!((hash.hash, hash.compact_revision), (HASH, COMPACTED));
    let ask = pb::LeaseTimeToLiveRequest { id: LEASE, keys: true };
    let lease = ok(LeaseClient::new(channel.clone()).lease_time_to_live(ask)).await;
    assert_eq!((lease.granted_ttl, &*lease.keys), (100_000, &[Bytes::from_static(b"/leased")][..]));
}

// Guarantee (store): The data directory of every released version can be opened, read at any
// revision, written, and converted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_every_released_version_are_read_and_go_on() {
    for version in versions() {
        let free = Cluster::down(1);
        let config = config(&free);
        unpack(&version, &config.data_dir);
        let (running, channel) = start(&config).await;
        is_whole(&channel).await;
        let answer = soon(Kv::new(channel).put(put("/new", "v"))).await.expect("it goes on").into_inner();
        assert_eq!(answer.header.map(|header| header.revision), Some(NEWEST + 1), "revisions go on");
        running.stop().await;
        // The directory can be opened again after this version has changed it.
        for (format, expected_format) in FORMATS {
            let (running, channel) = start_as(&config, format).await;
            has_format(&running, expected_format).await;
            assert_eq!(all(&channel, 0).await.remove("/new").as_deref(), Some(&b"v"[..]));
            assert_eq!(all(&channel, NEWEST).await, expected(NEWEST));
            running.stop().await;
        }
    }
}

// Guarantee (store): A snapshot from every released version can be restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_every_released_version_is_restored() {
    for version in versions() {
        let free = Cluster::down(1);
        let config = config(&free);
        let restored = restore(&config, &version.join("snapshot")).expect("it is restored");
        assert_eq!(restored.revision, NEWEST);
        let (running, channel) = start(&config).await;
        is_whole(&channel).await;
        running.stop().await;
    }
}

/// The first released version refuses a directory with the file, and a member may return to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_gets_the_file_that_scripts_look_for_unless_its_version_refuses_it() {
    for version in versions() {
        let free = Cluster::down(1);
        let config = config(&free);
        unpack(&version, &config.data_dir);
        let file = config.data_dir.join("member/snap/db");
        for _ in 0..2 {
            start(&config).await.0.stop().await;
            assert_eq!(file.exists(), !version.ends_with("209711f"), "{}", version.display());
        }
        // A role raises the format level, which rules out the return.
        let (running, channel) = start(&config).await;
        let role = pb::AuthRoleAddRequest { name: "app".to_owned() };
        soon(pb::auth_client::AuthClient::new(channel).role_add(role)).await.expect("it is added");
        running.stop().await;
        start(&config).await.0.stop().await;
        assert!(file.exists(), "{}", version.display());
    }
}
