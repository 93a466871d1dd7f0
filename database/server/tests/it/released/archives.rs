//! Opens the archives in `tests/released`: data of a released version, with its answers about it.
//!
//! | in an archive | what |
//! |---|---|
//! | each folder | the data directory of a member that was killed, under the member's name |
//! | `snapshot` | `synod snapshot save` |
//! | `expected.json`, `expected-200.json` | `synod get --prefix / -w json`, also at revision 200 |
//! | `expected-hash.json` | `synod endpoint hashkv -w json` |
//! | `leases.txt`, `users.txt` | `synod lease list`, `synod user list` |
//! | `role-reader.txt` | `synod role get reader` |
//! | `shards.txt` | `synod shard list`, if the keyspace is divided |

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use pb::auth_client::AuthClient;
use pb::full_maintenance_client::FullMaintenanceClient;
use pb::lease_client::LeaseClient;
use serde_json::Value;
use synod_server::engine::{MemberConfig, Membership, PeerMember, StoreFormat, restore};
use synod_server::proto::shards::{ListRequest, shards_client::ShardsClient};
use synod_server::proto::{etcdserverpb as pb, mvccpb};
use synod_server::serve::Running;
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::{FORMATS, has_format, start_as};
use crate::cluster::support::{Cluster, Kv, get, put, soon, wait_for};

/// Each archive, the number of its members, and the format of their stores.
const ARCHIVES: [(&str, usize, u8); 6] = [
    ("059ca76", 1, 3),
    ("059ca76-shards", 6, 3),
    ("08adf66", 1, 4),
    ("08adf66-shards", 6, 4),
    ("9368bcb", 1, 4),
    ("9368bcb-shards", 6, 4),
];

/// An unpacked archive.
struct Archive(TempDir);

impl Archive {
    fn unpack(name: &str) -> Archive {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{name}.tar.gz"));
        let folder = TempDir::new().expect("a folder");
        let status = Command::new("tar").arg("-xzf").arg(file).current_dir(&folder).status();
        assert!(status.expect("tar runs").success(), "{name} cannot be unpacked");
        Archive(folder)
    }

    fn text(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).expect(file)
    }

    fn json(&self, file: &str) -> Value {
        serde_json::from_str(&self.text(file)).expect(file)
    }

    fn revision(&self) -> i64 {
        self.json("expected.json")["header"]["revision"].as_i64().expect("a revision")
    }

    fn keys(&self, file: &str) -> Vec<mvccpb::KeyValue> {
        let pair = |pair: &Value| {
            let bytes = |name| BASE64_STANDARD.decode(pair[name].as_str().unwrap_or_default()).expect(name);
            let number = |name| pair[name].as_i64().unwrap_or_default();
            mvccpb::KeyValue {
                key: bytes("key").into(),
                value: bytes("value").into(),
                create_revision: number("create_revision"),
                mod_revision: number("mod_revision"),
                version: number("version"),
                lease: number("lease"),
            }
        };
        self.json(file)["kvs"].as_array().expect("keys").iter().map(pair).collect()
    }

    /// The members keep their peer URLs, but are reached at the ports of `free`.
    fn configs(&self, free: &Cluster) -> Vec<MemberConfig> {
        let folders = fs::read_dir(&self.0).expect("a folder").map(|entry| entry.expect("an entry").path());
        let config = |data_dir: std::path::PathBuf| {
            let known = Membership::read(&data_dir).expect("it is sound").expect("it lists the members");
            let address = |index| -> SocketAddr { free.founding_config(index).listen_peers[0] };
            let own = known.members.iter().position(|member| member.id == known.member_id).expect("itself");
            let members = known.members.into_iter().enumerate().map(|(index, member)| PeerMember {
                id: member.id,
                name: member.name,
                urls: member.peer_urls,
                addresses: vec![address(index).into()],
            });
            let (cluster_id, member_id, members) = (known.cluster_id, known.member_id, members.collect());
            MemberConfig { cluster_id, member_id, data_dir, members, ..free.founding_config(own) }
        };
        folders.filter(|path| path.is_dir()).map(config).collect()
    }

    /// Compares the answers of a member with the recorded ones, up to their revision.
    async fn is_whole_at(&self, channel: &Channel) {
        let (kv, newest) = (Kv::new(channel.clone()), self.revision());
        let range = |revision| pb::RangeRequest { range_end: "0".into(), revision, ..get("/") };
        for (file, revision) in [("expected.json", newest), ("expected-200.json", 200)] {
            let found = answer(async || kv.clone().range(range(revision)).await).await;
            assert!(found.kvs == self.keys(file), "the keys differ from {file}");
        }

        let recorded = &self.json("expected-hash.json")[0]["HashKV"];
        let maintenance = FullMaintenanceClient::new(channel.clone());
        let found =
            answer(async || maintenance.clone().hash_kv(pb::HashKvRequest { revision: newest }).await).await;
        assert_eq!(recorded["hash"], found.hash);
        assert_eq!(recorded["compact_revision"], found.compact_revision);
        let compacted = outcome(async || kv.clone().range(range(found.compact_revision - 1)).await).await;
        assert_eq!(compacted.err().map(|status| status.code()), Some(Code::OutOfRange));

        let leases = LeaseClient::new(channel.clone());
        let listed =
            answer(async || leases.clone().lease_leases(pb::LeaseLeasesRequest {}).await).await.leases;
        assert_eq!(
            self.text("leases.txt"),
            format!("found {} leases\n{:016x}\n", listed.len(), listed[0].id)
        );
        let request = pb::LeaseTimeToLiveRequest { id: listed[0].id, keys: true };
        let lease = answer(async || leases.clone().lease_time_to_live(request).await).await;
        assert_eq!(lease.keys, [Bytes::from_static(b"/leased")]);

        let auth = AuthClient::new(channel.clone());
        let users = answer(async || auth.clone().user_list(pb::AuthUserListRequest {}).await).await.users;
        assert_eq!(users, self.text("users.txt").lines().collect::<Vec<_>>());
        let request = || pb::AuthRoleGetRequest { role: "reader".to_owned() };
        let role = answer(async || auth.clone().role_get(request()).await).await;
        let [permission] = &role.perm[..] else { panic!("expected one permission, found {role:?}") };
        let [from, to] = [&permission.key, &permission.range_end].map(|key| String::from_utf8_lossy(key));
        let read = format!("KV Read:\n\t[{from}, {to})");
        assert!(permission.perm_type == 0 && self.text("role-reader.txt").contains(&read), "{role:?}");
    }

    /// Compares the shards that a member lists, and those that it holds, with the recorded ones.
    async fn has_shards_at(&self, channel: &Channel, config: &MemberConfig) {
        let shards = ShardsClient::new(channel.clone());
        let found = answer(async || shards.clone().list(ListRequest::default()).await).await.shards;
        let recorded = self.text("shards.txt").replace("(the first key)", "-");
        let rows: Vec<&str> = recorded.lines().skip(1).take_while(|row| !row.is_empty()).collect();
        assert_eq!(found.len(), rows.len());
        for (shard, row) in found.iter().zip(rows) {
            let words: Vec<&str> = row.split_whitespace().collect();
            let holders = config.members.iter().filter(|member| words.contains(&member.name.as_str()));
            let mut holders: Vec<u64> = holders.map(|member| member.id).collect();
            holders.sort_unstable();
            assert_eq!(
                (&shard.start[..], &shard.replicas),
                (words[1].trim_matches('-').as_bytes(), &holders)
            );
            assert_eq!(shard.held, holders.contains(&config.member_id), "{row}");
        }
    }
}

/// The response to a call that must succeed.
async fn answer<T>(call: impl AsyncFnMut() -> Result<Response<T>, Status>) -> T {
    outcome(call).await.expect("the call succeeds")
}

/// Repeats a call while the members elect a leader, or have yet to find each other.
async fn outcome<T>(mut call: impl AsyncFnMut() -> Result<Response<T>, Status>) -> Result<T, Status> {
    wait_for("an answer", async || match soon(call()).await {
        Err(status) if status.code() == Code::Unavailable => {
            // The output of a failed test then says why it has waited.
            println!("{} is unavailable: {}", std::any::type_name::<T>(), status.message());
            None
        }
        answered => Some(answered.map(Response::into_inner)),
    })
    .await
}

/// Starts the members, and waits until each is up to date.
async fn start_all(configs: &[MemberConfig], format: StoreFormat) -> Vec<(Running, Channel)> {
    let members = futures_util::future::join_all(configs.iter().map(|config| start_as(config, format))).await;
    for (running, _) in &members {
        soon(running.handle().ready()).await;
    }
    members
}

// Guarantee (store): The keys, history, leases, users and shards that a released version stored are
// all there, in a whole and in a divided keyspace.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_gives_the_answers_of_the_released_version_and_goes_on() {
    for (name, size, stored_format) in ARCHIVES {
        let (archive, free) = (Archive::unpack(name), Cluster::down(size));
        let configs = archive.configs(&free);
        assert_eq!(configs.len(), size);
        for (start, (format, expected_format)) in FORMATS.into_iter().enumerate() {
            let members = start_all(&configs, format).await;
            for ((running, channel), config) in members.iter().zip(&configs) {
                has_format(running, expected_format.max(stored_format)).await;
                archive.is_whole_at(channel).await;
                if size > 1 {
                    archive.has_shards_at(channel, config).await;
                }
            }
            let kv = Kv::new(members[0].1.clone());
            if start == 0 {
                answer(async || kv.clone().put(put("new", "v")).await).await;
            }
            let new = answer(async || kv.clone().range(get("new")).await).await.kvs;
            assert!(new[0].create_revision > archive.revision(), "revisions go on: {new:?}");
            futures_util::future::join_all(members.into_iter().map(|(running, _)| running.stop())).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_snapshot_gives_the_answers_of_the_released_version() {
    for (name, ..) in ARCHIVES {
        let (archive, free) = (Archive::unpack(name), Cluster::down(1));
        let config = free.config(0);
        let restored = restore(&config, &archive.0.path().join("snapshot")).expect("it is restored");
        assert_eq!(restored.revision, archive.revision());
        let (running, channel) = start_all(&[config], StoreFormat::Automatic).await.remove(0);
        archive.is_whole_at(&channel).await;
        running.stop().await;
    }
}
