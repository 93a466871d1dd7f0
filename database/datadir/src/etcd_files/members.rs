//! Finds the members of an etcd's cluster.
//!
//! The database file is not reliable for that. etcd 3.5 writes neither new names and peer URLs nor
//! promotions into it, and a restore by etcd 3.4 leaves the members of the old cluster there. Up to
//! 3.5 etcd itself reads the members from its newest file `snap/*.snap`, which has the store of
//! etcd 2 as JSON, and applies the later entries of its log. Later versions still write the members
//! into that file. So the same is done here, and the database file is only the last resort.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use serde_json::Value;

use super::import::EtcdFile;
use super::log::{EtcdLog, SnapshotMark};
use super::request::{MemberChange, Request};
use crate::restore_error::RestoreError;

/// The kinds of changes of the members.
pub const ADD: i32 = 0;
pub const REMOVE: i32 = 1;
pub const UPDATE: i32 = 2;
pub const ADD_LEARNER: i32 = 3;

/// A member of etcd's cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdMember {
    /// Empty if it was added to a running cluster and has never started.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
}

/// The present and the removed members that etcd's files record.
#[derive(Debug, Default)]
pub struct EtcdCluster {
    pub members: BTreeMap<u64, EtcdMember>,
    pub removed: BTreeSet<u64>,
    /// Whether clients have written keys with the API of etcd 2.
    pub has_v2_keys: bool,
}

/// The protobuf message in one of etcd's files `*.snap`, with its checksum.
#[derive(Clone, PartialEq, Message)]
pub struct SnapFile {
    #[prost(uint32, tag = "1")]
    pub checksum: u32,
    /// An encoded [`SnapContent`].
    #[prost(bytes = "bytes", tag = "2")]
    pub content: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct SnapContent {
    #[prost(bytes = "bytes", tag = "1")]
    pub json: Bytes,
}

impl EtcdCluster {
    /// The cluster after the last entry of the log. `snap` is the directory of the files `*.snap`.
    pub fn read(file: &EtcdFile, log: &EtcdLog, snap: &Path) -> Result<Self, RestoreError> {
        let stored = Self::of_database(file)?;
        let stored_ids = stored.members.keys().chain(&stored.removed).copied().collect();
        // The newest snapshot that is committed, and from which the log goes on without a gap.
        let marks = log.snapshots.iter().rev();
        let mut marks = marks.filter(|mark| mark.index <= log.committed && log.continues(mark.index));
        let newest_snapshot =
            marks.find_map(|mark| Self::of_snap(snap, *mark).map(|cluster| (mark.index, cluster)));
        let (after, mut cluster) = match newest_snapshot {
            Some(found) => found,
            // Without a snapshot, a log that has all entries has all changes of the members.
            None if log.continues(0) => (0, Self::default()),
            None => (file.applied()?, stored),
        };
        for request in log.requests_after(after) {
            match request {
                Request::Members(change) => cluster.change(change, &stored_ids),
                Request::Name(id, name) => {
                    if let Some(member) = cluster.members.get_mut(id) {
                        member.name.clone_from(name);
                    }
                }
                Request::V2Write => cluster.has_v2_keys = true,
                _ => {}
            }
        }
        Ok(cluster)
    }

    fn of_database(file: &EtcdFile) -> Result<Self, RestoreError> {
        let mut cluster = Self::default();
        for (id, json) in file.entries("members")? {
            let parsed = parse_id(&id).zip(EtcdMember::parse(&json));
            let (id, member) = parsed.ok_or_else(|| file.content_error("one of its members is damaged"))?;
            cluster.members.insert(id, member);
        }
        let removed = file.entries("members_removed")?;
        cluster.removed = removed.iter().filter_map(|(id, _)| parse_id(id)).collect();
        Ok(cluster)
    }

    /// The cluster in a file `*.snap`. `None` if the file is missing or damaged, or has no members.
    /// etcd skips such a file too.
    fn of_snap(directory: &Path, mark: SnapshotMark) -> Option<Self> {
        let bytes = fs::read(directory.join(format!("{:016x}-{:016x}.snap", mark.term, mark.index))).ok()?;
        let file = SnapFile::decode(Bytes::from(bytes)).ok()?;
        if crc32c::crc32c(&file.content) != file.checksum {
            return None;
        }
        let content = SnapContent::decode(file.content).ok()?;
        let store: Value = serde_json::from_slice(&content.json).ok()?;

        // The store of etcd 2 has the cluster below `/0`, and the keys of clients below `/1`.
        let root = &store["Root"]["Children"];
        let children = |name: &str| root["0"]["Children"][name]["Children"].as_object().into_iter().flatten();
        let mut members = BTreeMap::new();
        for (id, node) in children("members") {
            let json = |name: &str| node["Children"][name]["Value"].as_str().map(str::as_bytes);
            let mut member = EtcdMember::parse(json("raftAttributes")?)?;
            member.name = json("attributes").and_then(EtcdMember::parse).unwrap_or_default().name;
            members.insert(parse_id(id.as_bytes())?, member);
        }
        let removed = children("removed_members").filter_map(|(id, _)| parse_id(id.as_bytes())).collect();
        let has_v2_keys = root["1"]["Children"].as_object().is_some_and(|keys| !keys.is_empty());
        (!members.is_empty()).then_some(Self { members, removed, has_v2_keys })
    }

    /// Applies a change, unless etcd has refused it: it checks changes after they are in the log.
    /// `stored_ids` are the present and former members in the database file.
    fn change(&mut self, change: &MemberChange, stored_ids: &BTreeSet<u64>) {
        let id = change.id;
        if change.kind == REMOVE {
            if self.members.remove(&id).is_some() {
                self.removed.insert(id);
            }
            return;
        }
        let Ok(json) = serde_json::from_slice::<Value>(&change.member) else { return };
        let wanted = EtcdMember::of(&json);
        let has_url = |member: &EtcdMember| member.peer_urls.iter().any(|url| wanted.peer_urls.contains(url));
        let is_url_taken = self.members.iter().any(|(other, member)| *other != id && has_url(member));
        // etcd allows one learner, unless a flag has raised that limit. Then the database file has
        // the further learners.
        let is_one_too_many = wanted.is_learner
            && self.members.values().any(|member| member.is_learner)
            && !stored_ids.contains(&id);
        let is_promotion = json["isPromote"] == true;

        match (change.kind, self.members.get_mut(&id)) {
            (ADD | ADD_LEARNER, Some(member)) if is_promotion => member.is_learner = false,
            _ if is_url_taken || is_promotion => {}
            // etcd forgets here that a member is a learner, but Raft gives it no vote.
            (UPDATE, Some(member)) => member.peer_urls = wanted.peer_urls,
            (ADD | ADD_LEARNER, None) if !self.removed.contains(&id) && !is_one_too_many => {
                self.members.insert(id, wanted);
            }
            _ => {}
        }
    }
}

impl EtcdMember {
    fn parse(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok().as_ref().map(Self::of)
    }

    fn of(json: &Value) -> Self {
        let urls = json["peerURLs"].as_array().into_iter().flatten().filter_map(Value::as_str);
        Self {
            name: json["name"].as_str().unwrap_or_default().to_owned(),
            peer_urls: urls.map(str::to_owned).collect(),
            is_learner: json["isLearner"] == true,
        }
    }
}

fn parse_id(hex: &[u8]) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(hex).ok()?, 16).ok()
}
