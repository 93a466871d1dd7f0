//! Data directories of etcd that are built here, and taken over.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use prost::Message as _;
use serde_json::json;
use tempfile::TempDir;

use super::log::{Entry, Metadata, Record};
use super::tests::{put, snapshot};
use super::{TakeOverError, has_data_of_etcd, take_over_etcd};
use crate::engine::{Membership, placeholder};

const CHANGE: (i32, &[u8]) = (0, b"a put");
const ELECTION: (i32, &[u8]) = (0, b"");
const MEMBER: (i32, &[u8]) = (1, b"a member");

/// A directory with two keys, whose last change is entry 4, of a member of a cluster of so many.
fn directory(members: u64, log: &[(i32, &'static [u8])]) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let mut entries = vec![
        put(2, "a", 1, "one"),
        put(3, "b", 1, "two"),
        ("meta", b"consistent_index".to_vec(), 4u64.to_be_bytes().to_vec()),
        ("meta", b"term".to_vec(), 2u64.to_be_bytes().to_vec()),
    ];
    entries.extend((1..=members).map(|id| {
        let member =
            json!({ "id": id, "name": format!("n{id}"), "peerURLs": [format!("http://n{id}:2380")] });
        ("members", format!("{id:016x}").into_bytes(), member.to_string().into_bytes())
    }));
    let mut file = snapshot(&entries);
    // A member's own file has no hash.
    file.truncate(file.len() - 32);
    fs::create_dir_all(directory.path().join("member/snap")).expect("made");
    fs::create_dir_all(directory.path().join("member/wal")).expect("made");
    fs::write(directory.path().join("member/snap/db"), file).expect("written");
    let name = "0000000000000000-0000000000000000.wal";
    fs::write(directory.path().join("member/wal").join(name), log_file(log)).expect("written");
    directory
}

/// A file of etcd's log with these entries, allocated ahead.
fn log_file(entries: &[(i32, &'static [u8])]) -> Vec<u8> {
    let metadata = Metadata { member: 1, cluster: 0xc1 };
    let mut records = vec![(4, Vec::new()), (1, metadata.encode_to_vec())];
    records.extend((1..).zip(entries).map(|(index, (kind, data))| {
        (2, Entry { kind: *kind, term: 2, index, data: Bytes::from_static(data) }.encode_to_vec())
    }));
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

fn refusal(directory: &Path) -> TakeOverError {
    let before = fs::read(directory.join("member/snap/db")).expect("etcd's file");
    let error = take_over_etcd(directory).expect_err("expected a refusal");
    assert_eq!(fs::read(directory.join("member/snap/db")).expect("it stays"), before);
    error
}

#[test]
fn a_member_alone_goes_on_with_its_ids() {
    let directory = directory(1, &[MEMBER, ELECTION, CHANGE, CHANGE, ELECTION]);
    let taken = take_over_etcd(directory.path()).expect("taken over").expect("etcd's data");
    assert_eq!((taken.revision, taken.notes.len()), (Some(3), 0));
    assert!(placeholder::is_placeholder(&directory.path().join("member/snap/db")));
    assert!(taken.kept.join("snap/db").exists(), "expected etcd's files to be kept");
    let known = Membership::read(directory.path()).expect("readable").expect("members");
    assert_eq!((known.cluster_id, known.member_id, &*known.members[0].name), (0xc1, 1, "n1"));
    assert!(take_over_etcd(directory.path()).expect("the next start").is_none());
}

#[test]
fn an_etcd_that_was_started_in_a_members_directory_changes_nothing() {
    let directory = directory(1, &[MEMBER, CHANGE]);
    take_over_etcd(directory.path()).expect("taken over");
    // It makes this file before it finds that it cannot read the log.
    let keys = directory.path().join("member/snap/db");
    fs::create_dir_all(directory.path().join("member/snap")).expect("made");
    fs::write(&keys, snapshot(&[])).expect("written");
    assert!(take_over_etcd(directory.path()).expect("it is no etcd's").is_none());

    // One that has served there has data of its own, which is not passed over in silence.
    fs::create_dir_all(directory.path().join("member/wal")).expect("made");
    fs::write(directory.path().join("member/wal/0-0.wal"), log_file(&[CHANGE])).expect("written");
    assert!(has_data_of_etcd(directory.path()));
}

#[test]
fn an_interrupted_start_is_made_up_for() {
    let directory = directory(1, &[MEMBER, CHANGE]);
    take_over_etcd(directory.path()).expect("taken over");
    // As a crash between the renames leaves them.
    fs::rename(directory.path().join("member"), directory.path().join("member.from-etcd")).expect("renamed");
    let taken = take_over_etcd(directory.path()).expect("taken over").expect("what was begun");
    assert_eq!(taken.revision, None);
    assert!(Membership::read(directory.path()).expect("readable").is_some());
}

#[test]
fn members_of_a_cluster_are_taken_over_only_if_they_never_served() {
    let served = directory(3, &[MEMBER, MEMBER, MEMBER, ELECTION]);
    let error = refusal(served.path());
    assert!(matches!(error, TakeOverError::Several { members: 3, .. }), "{error}");
    let restored = directory(3, &[MEMBER, MEMBER, MEMBER]);
    take_over_etcd(restored.path()).expect("taken over").expect("etcd's data");
    assert_eq!(Membership::read(restored.path()).expect("readable").expect("members").members.len(), 3);
}

#[test]
fn changes_that_are_only_in_the_log_are_not_lost() {
    let killed = directory(1, &[MEMBER, ELECTION, CHANGE, CHANGE, CHANGE]);
    assert!(matches!(refusal(killed.path()), TakeOverError::Behind(_)));
}

#[test]
fn a_member_that_its_cluster_does_not_know_is_refused() {
    let unknown = directory(0, &[MEMBER]);
    let error = refusal(unknown.path()).to_string();
    assert!(error.contains("lacks the member"), "{error}");
}

#[test]
fn a_damaged_log_is_noticed() {
    let directory = directory(1, &[MEMBER, CHANGE]);
    let path = directory.path().join("member/wal/0000000000000000-0000000000000000.wal");
    let whole = fs::read(&path).expect("the log");
    let last = whole.iter().rposition(|byte| *byte != 0).expect("a record");
    fs::write(
        &path,
        [&whole[..last], &whole[last..].iter().map(|byte| byte ^ 1).collect::<Vec<_>>()].concat(),
    )
    .expect("damaged");
    let error = refusal(directory.path()).to_string();
    assert!(error.contains("etcd's log is damaged"), "{error}");
    // A record that was cut off by a crash is no damage.
    fs::write(&path, &whole[..last]).expect("cut off");
    assert!(take_over_etcd(directory.path()).expect("taken over").is_some());
}
