//! Data directories of etcd that are built here, and taken over.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use serde_json::{Value, json};
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::etcdserverpb::{self as pb};
use synod_database::node::Write;
use synod_database::{member_list_of, raft};
use synod_machine::NodeId;
use synod_storage::kv::{FjallKv, FjallOptions};
use synod_storage::mvcc::{KeyRange, RangeRequest, Store};
use synod_storage::wal::{Log, LogOptions};
use tempfile::TempDir;

use super::log::{self, HardState, Metadata, Record, SnapshotMark};
use super::members::{ADD, ADD_LEARNER, REMOVE, SnapContent, SnapFile, UPDATE};
use super::request::{
    Attributes, CONFIGURATION, Change, ClusterRequest, DatabaseRequest, Entry, Header, MemberChange,
    Published, V2Request,
};
use super::take_over::check_movable;
use super::tests::{Entry as Stored, put, snapshot, users};
use super::{
    EtcdFile, RestoreOptions, TakeOverError, TakeOverOptions, TakenOver, has_data_of_etcd, members_of_etcd,
    take_over_etcd, take_over_etcd_with, warn_of_log,
};
use crate::membership::Membership;
use crate::placeholder;

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

/// The files of the member 1 of a cluster. Its database file has the keys `a` and `b`.
struct Etcd {
    directory: TempDir,
    stored: Vec<Stored>,
    /// The last entry in the database file.
    applied: u64,
    /// The term in the log's state.
    term: u64,
    entries: Vec<Entry>,
    snapshot: SnapshotMark,
}

impl Etcd {
    /// The files after a restore: with so many members, and without a leader.
    fn restored(members: u64) -> Etcd {
        let mut etcd = Etcd {
            directory: tempfile::tempdir().expect("a directory"),
            stored: vec![put(2, "a", 1, "one"), put(3, "b", 1, "two")],
            applied: members,
            term: 1,
            entries: Vec::new(),
            snapshot: SnapshotMark::default(),
        };
        for id in 1..=members {
            etcd.change(ADD, id, &json!({ "name": format!("n{id}"), "peerURLs": [url(id)] }));
        }
        etcd.entries.iter_mut().for_each(|entry| entry.term = 1);
        etcd
    }

    /// The files after an election and the puts of both keys.
    fn served(members: u64) -> Etcd {
        let mut etcd = Etcd::restored(members);
        etcd.append(0, Vec::new());
        etcd.request("", write("a", "one"));
        etcd.request("", write("b", "two"));
        etcd.applied = etcd.entries.len() as u64;
        etcd
    }

    fn append(&mut self, kind: i32, data: Vec<u8>) {
        let index = self.entries.last().map_or(1, |entry| entry.index + 1);
        self.entries.push(Entry { kind, term: 2, index, data: data.into() });
    }

    fn change(&mut self, kind: i32, id: u64, member: &Value) {
        self.append(
            CONFIGURATION,
            MemberChange { kind, id, member: member.to_string().into() }.encode_to_vec(),
        );
    }

    fn request(&mut self, user: &str, change: Change) {
        let header = Some(Header { user: user.to_owned(), users_revision: 5 });
        self.append(0, DatabaseRequest { header, change: Some(change) }.encode_to_vec());
    }

    /// Publishes a name as etcd does up to 3.5.
    fn publish(&mut self, id: u64, name: &str) {
        let path = format!("/0/members/{id:x}/attributes").into();
        let value = json!({ "name": name }).to_string().into();
        self.append(0, V2Request { method: "PUT".to_owned(), path, value }.encode_to_vec());
    }

    /// Writes a file `*.snap` with this store of etcd 2, and drops the entries so far but the last.
    fn truncate(&mut self, members: &Value, keys: &Value) {
        self.snapshot = SnapshotMark { index: self.entries.len() as u64, term: 2 };
        self.entries.drain(..self.entries.len() - 1);
        let cluster = json!({ "Children": { "members": { "Children": members } } });
        let json = json!({ "Root": { "Children": { "0": cluster, "1": { "Children": keys } } } });
        let content = SnapContent { json: json.to_string().into() }.encode_to_vec();
        let file = SnapFile { checksum: crc32c::crc32c(&content), content: content.into() };
        self.put_file(
            &format!("member/snap/{:016x}-{:016x}.snap", 2, self.snapshot.index),
            &file.encode_to_vec(),
        );
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn put_file(&self, name: &str, content: &[u8]) {
        fs::create_dir_all(self.path(name).parent().expect("a folder")).expect("made");
        fs::write(self.path(name), content).expect("written");
    }

    /// Writes the database file and the log. Returns the data directory.
    fn write(&self) -> &Path {
        let applied = ("meta", b"consistent_index".to_vec(), self.applied.to_be_bytes().to_vec());
        let mut stored = [&self.stored[..], &[applied]].concat();
        stored.sort();
        let file = snapshot(&stored);
        // A member's own file has no hash.
        self.put_file("member/snap/db", &file[..file.len() - 32]);
        self.put_file(&format!("member/wal/{SEGMENT}"), &self.log_file());
        self.directory.path()
    }

    /// A file of etcd's log, allocated ahead.
    fn log_file(&self) -> Vec<u8> {
        let mut records = vec![
            (log::CHECKSUM, Vec::new()),
            (log::METADATA, Metadata { member: 1, cluster: 0xc1 }.encode_to_vec()),
            (log::SNAPSHOT, self.snapshot.encode_to_vec()),
            (log::STATE, HardState { term: self.term, commit: self.applied }.encode_to_vec()),
        ];
        records.extend(self.entries.iter().map(|entry| (log::ENTRY, entry.encode_to_vec())));
        let (mut file, mut checksum) = (Vec::new(), 0);
        for (kind, data) in records {
            checksum = crc32c::crc32c_append(checksum, &data);
            let record = Record { kind, checksum, data: data.into() }.encode_to_vec();
            let padding = record.len().next_multiple_of(8) - record.len();
            let flag = if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
            file.extend((record.len() as u64 | flag).to_le_bytes());
            file.extend(record);
            file.resize(file.len() + padding, 0);
        }
        file.resize(file.len() + 64, 0);
        file
    }

    fn take_over(&self) -> TakenOver {
        take_over_etcd(self.write()).expect("taken over").expect("etcd's data")
    }

    fn take_over_with(&self, options: &TakeOverOptions) -> Result<Option<TakenOver>, TakeOverError> {
        take_over_etcd_with(self.directory.path(), options, |_| ControlFlow::Continue(()))
    }

    fn refusal(&self) -> TakeOverError {
        let before = fs::read(self.path("member/snap/db")).expect("etcd's file");
        let error = take_over_etcd(self.directory.path()).expect_err("expected a refusal");
        assert_eq!(fs::read(self.path("member/snap/db")).expect("it stays"), before);
        error
    }

    fn store(&self) -> Store<FjallKv> {
        let engine = FjallKv::open(&self.path("member/store"), FjallOptions::default());
        Store::open(engine.expect("an engine")).expect("a store")
    }

    /// The new member's keys and values, as `key=value`.
    fn keys(&self) -> Vec<String> {
        let all = RangeRequest { range: KeyRange::all(), ..RangeRequest::default() };
        let kvs = self.store().view().range(&all).expect("readable").kvs;
        kvs.iter().map(|kv| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii())).collect()
    }

    /// The new member's cluster, as `name=URL`.
    fn members(&self) -> Vec<String> {
        let known = Membership::read(self.directory.path()).expect("readable").expect("members");
        assert_eq!((known.cluster_id, known.member_id), (0xc1, 1));
        known.members.iter().map(|member| format!("{}={}", member.name, member.peer_urls.join(","))).collect()
    }
}

fn url(id: u64) -> String {
    format!("http://n{id}:2380")
}

fn write(key: &str, value: &str) -> Change {
    Change::Put(pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    })
}

fn stored_member(id: u64) -> Stored {
    let member = json!({ "id": id, "name": format!("old{id}"), "peerURLs": [url(id)] });
    ("members", format!("{id:x}").into_bytes(), member.to_string().into_bytes())
}

#[test]
fn a_member_alone_goes_on_with_its_ids() {
    let etcd = Etcd::served(1);
    let taken = etcd.take_over();
    assert_eq!((taken.revision, taken.notes.len()), (Some(3), 0));
    assert!(placeholder::is_placeholder(&etcd.path("member/snap/db")));
    assert!(taken.kept.join("snap/db").exists(), "expected etcd's files to be kept");
    assert_eq!(etcd.members(), ["n1=http://n1:2380"]);
    assert!(take_over_etcd(etcd.directory.path()).expect("the next start").is_none());
}

// Guarantee (configuration): Neither the term nor the index of the log falls at a take-over, even
// if etcd's database file lacks them.
#[test]
fn the_term_and_the_index_come_from_the_log() {
    let forced = TakeOverOptions { force_new_cluster: true, ..TakeOverOptions::default() };
    for (mut etcd, index) in [(Etcd::served(1), 7), (Etcd::served(3), 9), (Etcd::restored(3), 3)] {
        let has_served = etcd.applied > 3;
        // Each election leaves an empty entry, and a member that campaigns in vain only a term.
        (0..3).filter(|_| has_served).for_each(|_| etcd.append(0, Vec::new()));
        etcd.term = 9;
        etcd.write();
        etcd.take_over_with(&if has_served { forced.clone() } else { TakeOverOptions::default() }).unwrap();
        let (_, records) = Log::open(&etcd.path("member/wal"), LogOptions::default()).unwrap();
        let writes = records.map(|record| match Write::decode(record.unwrap().1) {
            Some(Write::Raft(raft::Write::Vote { term, .. })) => term.0,
            Some(Write::Raft(raft::Write::Reset(point))) => point.index.0,
            other => panic!("expected a term and an index, found {other:?}"),
        });
        assert_eq!(writes.collect::<Vec<_>>(), [9, index]);
    }
}

#[test]
fn the_members_of_etcd_are_known_before_a_take_over() {
    let (etcd, options) = (Etcd::served(3), TakeOverOptions::default());
    let known = members_of_etcd(etcd.write(), &options).unwrap().unwrap();
    assert_eq!((known.cluster_id, known.member_id, known.members.len()), (0xc1, 1, 3));
    assert_eq!(known.members[2].peer_urls, [url(3)]);
    assert!(has_data_of_etcd(etcd.directory.path()));
}

#[test]
fn data_beyond_the_quota_is_taken_over_with_a_note() {
    for (quota_bytes, notes) in [(72, 1), (73, 0)] {
        let etcd = Etcd::served(1);
        etcd.write();
        let taken = etcd.take_over_with(&TakeOverOptions { quota_bytes, ..TakeOverOptions::default() });
        let found = taken.expect("taken over").expect("etcd's data").notes;
        assert_eq!(found.iter().filter(|note| note.contains("take 72 bytes")).count(), notes, "{found:?}");
    }
}

#[test]
fn an_etcd_that_was_started_in_a_members_directory_changes_nothing() {
    let etcd = Etcd::served(1);
    etcd.take_over();
    // Without a placeholder it makes this file before it finds that it cannot read the log.
    etcd.put_file("member/snap/db", &snapshot(&[]));
    assert!(take_over_etcd(etcd.directory.path()).expect("it is no etcd's").is_none());
    // An etcd that has served there has data of its own, which is not ignored silently.
    assert!(has_data_of_etcd(etcd.write()));
}

#[test]
fn a_crash_between_the_renames_is_made_up_for() {
    let etcd = Etcd::served(1);
    etcd.take_over();
    fs::rename(etcd.path("member"), etcd.path("member.from-etcd")).expect("renamed");
    let taken = take_over_etcd(etcd.directory.path()).expect("taken over").expect("what was begun");
    assert_eq!((taken.revision, etcd.keys().len()), (None, 2));
}

// Guarantee (configuration): A member of a larger etcd cluster is imported only if it has never
// served or if you force it.
#[test]
fn members_of_a_cluster_are_taken_over_if_they_never_served_or_are_forced() {
    let served = Etcd::served(3);
    served.write();
    assert!(matches!(served.refusal(), TakeOverError::Several { members: 3, .. }));
    let forced = TakeOverOptions { force_new_cluster: true, ..TakeOverOptions::default() };
    served.take_over_with(&forced).expect("taken over");
    assert_eq!(served.members(), ["n1=http://n1:2380"]);

    let mut restored = Etcd::restored(3);
    // etcdctl 3.4 leaves the members of the old cluster in the file.
    restored.stored.push(stored_member(9));
    restored.take_over();
    assert_eq!(restored.members().len(), 3);
}

// Guarantee (configuration): An import of etcd's data includes the writes that are only in etcd's
// log.
#[test]
fn writes_that_are_only_in_the_log_are_applied() {
    let mut killed = Etcd::served(1);
    killed.request("", write("lost", "by a later leader"));
    killed.entries.push(Entry { data: Bytes::new(), ..killed.entries.last().expect("an entry").clone() });
    killed.request("", Change::GrantLease(pb::LeaseGrantRequest { ttl: 60, id: 7 }));
    for (key, lease) in [("c", 7), ("d", 8)] {
        killed.request("", Change::Put(pb::PutRequest { key: key.into(), lease, ..Default::default() }));
    }
    killed.request("", Change::Delete(pb::DeleteRangeRequest { key: "a".into(), ..Default::default() }));
    let path = killed.write().join("member/snap/db");
    let file = EtcdFile::open(&path, RestoreOptions::default(), &mut Vec::new()).expect("readable");
    let warning = warn_of_log(&file.expect("etcd's file"), &path).expect("a restore would lack them");
    assert!(warning.contains("has 4 later requests"), "{warning}");
    assert_eq!(killed.take_over().revision, Some(5));
    assert_eq!(killed.keys(), ["b=two", "c="]);
    assert_eq!(killed.store().lease_keys(7).expect("readable"), ["c"]);
}

/// etcd 3.4 saves the applied index only with changes of keys and users.
#[test]
fn requests_that_etcd_has_refused_stay_without_effect() {
    let mut etcd = Etcd::served(1);
    etcd.stored.extend(users());
    etcd.stored.push(("auth", b"authRevision".to_vec(), 5u64.to_be_bytes().to_vec()));
    etcd.publish(1, "n1");
    etcd.request("root", Change::AddRole(pb::AuthRoleAddRequest { name: "app".to_owned() }));
    etcd.request("root", Change::EnableAuth(pb::AuthEnableRequest {}));
    etcd.request("stranger", Change::DisableAuth(pb::AuthDisableRequest {}));
    etcd.request("stranger", write("a", "without the permission"));
    let outdated = Some(Header { user: "root".to_owned(), users_revision: 4 });
    etcd.append(
        0,
        DatabaseRequest { header: outdated, change: Some(write("a", "outdated")) }.encode_to_vec(),
    );
    for (action, key) in [(AlarmAction::Activate, "full"), (AlarmAction::Deactivate, "c")] {
        let alarm =
            pb::AlarmRequest { action: action.into(), member_id: 1, alarm: pb::AlarmType::Nospace.into() };
        etcd.request("root", Change::Alarm(alarm));
        etcd.request("root", write(key, "v"));
    }
    etcd.take_over();
    assert_eq!(etcd.keys(), ["a=one", "b=two", "c=v"]);
}

// Guarantee (configuration): An import fails instead of dropping a change that it cannot apply.
#[test]
fn changes_that_cannot_be_applied_are_not_lost() {
    let mut with_role = Etcd::served(1);
    with_role.request("", Change::AddRole(pb::AuthRoleAddRequest { name: "new".to_owned() }));
    let mut with_gap = Etcd::served(1);
    with_gap.entries.push(Entry { index: 9, term: 2, ..Entry::default() });
    // etcd 3.5.16 does not check the permissions of a nested transaction, and later versions do.
    let mut with_doubt = Etcd::served(1);
    with_doubt.stored.extend(users());
    with_doubt.stored.push(("authUsers", b"ann".to_vec(), b"\n\x03ann".to_vec()));
    let only = |request| pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(request) }],
        ..Default::default()
    };
    let nested =
        only(pb::request_op::Request::RequestPut(pb::PutRequest { key: "k".into(), ..Default::default() }));
    with_doubt.request("ann", Change::Txn(only(pb::request_op::Request::RequestTxn(nested))));
    for etcd in [with_role, with_gap, with_doubt] {
        etcd.write();
        assert!(matches!(etcd.refusal(), TakeOverError::Behind(_)));
        assert!(!etcd.path("member.from-etcd").exists());
    }
}

#[test]
fn names_and_peer_urls_are_those_of_the_log() {
    let mut etcd = Etcd::served(1);
    etcd.stored.push(stored_member(1));
    etcd.change(UPDATE, 1, &json!({ "peerURLs": ["https://moved:2380"] }));
    etcd.publish(1, "renamed");
    // etcd refuses the first, whose URL is taken, when it applies it.
    etcd.change(ADD, 2, &json!({ "peerURLs": ["https://moved:2380"] }));
    etcd.change(ADD, 3, &json!({ "peerURLs": [url(3)] }));
    etcd.change(REMOVE, 3, &Value::Null);
    etcd.applied = etcd.entries.len() as u64;
    etcd.take_over();
    assert_eq!(etcd.members(), ["renamed=https://moved:2380"]);
}

#[test]
fn a_truncated_log_has_its_members_in_a_snap_file_or_else_in_the_database_file() {
    let value = |json: Value| json!({ "Value": json.to_string() });
    let attributes = json!({
        "raftAttributes": value(json!({ "peerURLs": ["http://moved:2380"] })),
        "attributes": value(json!({ "name": "renamed" })),
    });
    let with_member = json!({ "1": { "Children": attributes } });
    for (members, expected) in
        [(with_member, "renamed=http://moved:2380"), (json!({}), "old1=http://n1:2380")]
    {
        let mut etcd = Etcd::served(1);
        etcd.stored.push(stored_member(1));
        etcd.truncate(&members, &json!({ "coreos.com": {} }));
        let notes = etcd.take_over().notes;
        assert_eq!(etcd.members(), [expected]);
        assert_eq!(notes.iter().any(|note| note.contains("API of etcd 2")), expected.starts_with("renamed"));
    }
}

#[test]
fn the_files_of_etcd_3_6_are_read() {
    let mut etcd = Etcd::served(1);
    etcd.stored.push(("meta", b"storageVersion".to_vec(), b"3.6.0".to_vec()));
    let published = Published { id: 1, attributes: Some(Attributes { name: "renamed".to_owned() }) };
    etcd.append(0, ClusterRequest { v2: None, published: Some(published) }.encode_to_vec());
    etcd.take_over();
    assert_eq!(etcd.members(), ["renamed=http://n1:2380"]);
}

#[test]
fn a_learner_stays_one_and_counts_as_a_voter_once_it_is_promoted() {
    let with_learner = || {
        let mut etcd = Etcd::served(1);
        etcd.change(ADD_LEARNER, 2, &json!({ "peerURLs": [url(2)], "isLearner": true }));
        // etcd refuses a second one.
        etcd.change(ADD_LEARNER, 3, &json!({ "peerURLs": [url(3)], "isLearner": true }));
        etcd
    };
    let etcd = with_learner();
    assert!(etcd.take_over().notes[0].contains("The learner 2 stays"));
    assert_eq!(etcd.members(), ["n1=http://n1:2380", "=http://n2:2380"]);
    let list = member_list_of(&etcd.store().view()).expect("readable").expect("a list");
    assert_eq!(list.configuration().learners, [NodeId(2)].into());

    let mut promoted = with_learner();
    promoted.publish(2, "n2");
    promoted.change(ADD, 2, &json!({ "isPromote": true }));
    promoted.write();
    assert!(matches!(promoted.refusal(), TakeOverError::Several { members: 2, .. }));
}

#[test]
fn a_second_voter_that_never_started_stays_one() {
    let mut etcd = Etcd::served(1);
    etcd.change(ADD, 2, &json!({ "peerURLs": [url(2)] }));
    assert!(etcd.take_over().notes[0].contains("The member 2 has never started"));
    assert_eq!(etcd.members().len(), 2);
}

#[test]
fn a_member_that_was_removed_is_refused() {
    let mut removed = Etcd::served(2);
    removed.change(REMOVE, 1, &Value::Null);
    removed.write();
    assert!(matches!(removed.refusal(), TakeOverError::NoVoter(_)));
}

#[test]
fn a_log_in_a_directory_of_its_own_is_read_and_the_new_one_is_made_there() {
    for (location, kept) in [("disk", "disk/member.etcd"), ("member/log", "member.etcd/log")] {
        let mut etcd = Etcd::served(1);
        etcd.request("", write("c", "only in the log"));
        etcd.write();
        fs::rename(etcd.path("member/wal"), etcd.path(location)).expect("moved");
        assert!(etcd.refusal().to_string().contains("If etcd ran with --wal-dir"));
        let options = TakeOverOptions { wal_dir: Some(etcd.path(location)), ..TakeOverOptions::default() };
        assert_eq!(etcd.take_over_with(&options).expect("taken over").expect("data").revision, Some(4));
        assert_eq!(fs::read_link(etcd.path("member/wal")).expect("a link"), etcd.path(location));
        assert!(etcd.path(location).join("0000000000000001.wal").exists());
        assert!(etcd.path(kept).join(SEGMENT).exists());
        assert!(etcd.take_over_with(&options).expect("the next start").is_none());
    }
}

#[test]
fn an_etcd_that_ran_before_the_last_rename_does_not_replace_the_import() {
    let etcd = Etcd::served(1);
    take_over_etcd(etcd.write()).expect("taken over");
    fs::rename(etcd.path("member"), etcd.path("member.from-etcd")).expect("as before the last step");
    etcd.write();
    assert!(matches!(take_over_etcd(etcd.directory.path()), Err(TakeOverError::Kept(_))));
    // The advice of the error.
    fs::remove_dir_all(etcd.path("member")).expect("moved away");
    take_over_etcd(etcd.directory.path()).expect("finished");
    assert_eq!(etcd.keys(), ["a=one", "b=two"]);
}

#[test]
fn the_files_of_earlier_take_overs_get_a_number() {
    let etcd = Etcd::served(1);
    etcd.write();
    fs::rename(etcd.path("member/wal"), etcd.path("disk")).expect("moved");
    let moves = [("member.etcd", ".2"), ("disk/member.etcd", ".2"), ("member.etcd.1", "")];
    moves.iter().for_each(|(folder, _)| etcd.put_file(&format!("{folder}/old"), folder.as_bytes()));
    let options = TakeOverOptions { wal_dir: Some(etcd.path("disk")), ..TakeOverOptions::default() };
    etcd.take_over_with(&options).expect("taken over").expect("data");
    for (folder, suffix) in moves {
        assert_eq!(fs::read(etcd.path(&format!("{folder}{suffix}/old"))).expect("kept"), folder.as_bytes());
    }
    assert!(
        etcd.path("member.etcd/snap/db").exists() && etcd.path("disk/member.etcd").join(SEGMENT).exists()
    );
}

#[test]
fn an_etcd_that_was_killed_before_it_made_its_log_has_no_data() {
    for file in [Vec::new(), snapshot(&[])] {
        let etcd = Etcd::restored(0);
        etcd.put_file("member/snap/db", &file);
        assert!(take_over_etcd(etcd.directory.path()).expect("it is no obstacle").is_none());
        assert!(!etcd.path("member").exists());
    }
}

// Guarantee (configuration): An interrupted import resumes, unless etcd has run in between.
#[test]
fn an_interrupted_take_over_continues_unless_etcd_has_run_since() {
    const KEYS: i64 = 200;
    for has_run in [false, true] {
        let mut etcd = Etcd::served(1);
        let value = "v".repeat(10_000);
        etcd.stored.extend((0..KEYS).map(|number| put(4 + number, &format!("k{number:03}"), 1, &value)));
        let mut reached = 0;
        let interrupted = take_over_etcd_with(etcd.write(), &TakeOverOptions::default(), |progress| {
            reached = progress.revision;
            if reached > KEYS / 2 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        assert!(matches!(interrupted, Err(TakeOverError::Interrupted)), "{interrupted:?}");
        if has_run {
            etcd.stored[0] = put(2, "a", 1, "new");
            etcd.request("", write("a", "new"));
            etcd.applied += 1;
            etcd.write();
        }
        let mut reports = Vec::new();
        let taken = take_over_etcd_with(etcd.directory.path(), &TakeOverOptions::default(), |progress| {
            reports.extend((progress.revision > 0).then_some(progress));
            ControlFlow::Continue(())
        });
        assert_eq!(taken.expect("taken over").expect("etcd's data").revision, Some(KEYS + 3));
        assert_eq!((reports[0].revision > reached, reports[0].newest_revision), (!has_run, KEYS + 3));
        let keys = etcd.keys();
        assert_eq!((keys.len() as i64, &*keys[0]), (KEYS + 2, if has_run { "a=new" } else { "a=one" }));
    }
}

#[test]
fn a_damaged_log_is_refused_and_a_torn_one_is_not() {
    let mut etcd = Etcd::served(1);
    etcd.request("", write("torn", &"v".repeat(2_000)));
    etcd.write();
    let (name, whole) = (format!("member/wal/{SEGMENT}"), etcd.log_file());
    let mut damaged = whole.clone();
    damaged[1_500] ^= 1;
    etcd.put_file(&name, &damaged);
    assert!(etcd.refusal().to_string().contains("etcd's log is damaged"));
    let mut torn = whole;
    torn[1_024..].fill(0);
    etcd.put_file(&name, &torn);
    take_over_etcd(etcd.directory.path()).expect("taken over");
    assert_eq!(etcd.keys(), ["a=one", "b=two"]);
}

#[test]
fn a_flipped_bit_in_the_length_of_a_record_does_not_end_the_log() {
    let mut etcd = Etcd::served(1);
    etcd.request("", write("acknowledged", &"v".repeat(2_000)));
    etcd.request("", write("after", "it"));
    etcd.write();
    let mut whole = etcd.log_file();
    // etcd allocates its files ahead of need.
    whole.resize(1 << 16, 0);
    let prefix_at = |at: usize| u64::from_le_bytes(*whole[at..].first_chunk().expect("eight bytes"));
    let length_at = |at: usize| prefix_at(at) as u32 as usize;
    let mut at = 0;
    while length_at(at) < 2_000 {
        at += 8 + length_at(at).next_multiple_of(8);
    }

    assert!(prefix_at(at) >> 63 == 1, "expected a padded record, so that the bits 56 to 58 count");
    let flipped = (0..59).map(|bit| prefix_at(at) ^ (1 << bit));
    for prefix in flipped.chain([0]) {
        let mut damaged = whole.clone();
        damaged[at..at + 8].copy_from_slice(&prefix.to_le_bytes());
        etcd.put_file(&format!("member/wal/{SEGMENT}"), &damaged);
        let refusal = etcd.refusal().to_string();
        assert!(refusal.contains(&format!("byte {at} has a wrong length")), "{prefix:x}: {refusal}");
    }

    // The first record has no data by which its true length could be found.
    let mut damaged = whole.clone();
    damaged[4] ^= 1;
    etcd.put_file(&format!("member/wal/{SEGMENT}"), &damaged);
    assert!(etcd.refusal().to_string().contains("byte 0 has a wrong length"));

    // A file that ends within its last record was being extended.
    etcd.put_file(&format!("member/wal/{SEGMENT}"), &whole[..at + 1_000]);
    take_over_etcd(etcd.directory.path()).expect("taken over");
    assert_eq!(etcd.keys(), ["a=one", "b=two"]);
}

// Guarantee (configuration): An import drops etcd's last write if a power failure has lost any
// sector of it.
#[test]
fn a_blank_sector_is_a_torn_write_only_at_the_end_of_the_log() {
    let with_blank_sector = |change: fn(&mut Etcd)| {
        let mut etcd = Etcd::served(1);
        etcd.request("", write("torn", &"v".repeat(2_000)));
        etcd.request("", write("after", "in the same write"));
        change(&mut etcd);
        etcd.write();
        let mut file = etcd.log_file();
        file[1_024..1_536].fill(0);
        etcd.put_file(&format!("member/wal/{SEGMENT}"), &file);
        etcd
    };
    let torn = with_blank_sector(|_| {});
    take_over_etcd(torn.directory.path()).expect("taken over");
    assert_eq!(torn.keys(), ["a=one", "b=two"]);
    let is_applied: fn(&mut Etcd) = |etcd| etcd.applied += 1;
    let has_next_file: fn(&mut Etcd) =
        |etcd| etcd.put_file("member/wal/0000000000000001-0000000000000007.wal", &[]);
    for change in [is_applied, has_next_file] {
        let refusal = with_blank_sector(change).refusal().to_string();
        assert!(
            refusal.contains("etcd's log is damaged") && refusal.contains("snapshot restore"),
            "{refusal}"
        );
    }
}

#[test]
fn a_directory_that_cannot_be_renamed_is_refused_and_the_check_leaves_nothing() {
    use rustix::io::Errno;
    let etcd = Etcd::served(1);
    let member = etcd.write().join("member");
    for errno in [Errno::BUSY, Errno::XDEV] {
        let checked = check_movable(&member, |_, _| Err(errno.into()));
        assert!(matches!(checked, Err(TakeOverError::Immovable(_))), "{checked:?}");
    }
    check_movable(&member, |from, to| fs::rename(from, to)).expect("an ordinary directory");
    assert_eq!(fs::read_dir(&etcd.directory).expect("readable").count(), 1);
    assert!(has_data_of_etcd(etcd.directory.path()));
}
