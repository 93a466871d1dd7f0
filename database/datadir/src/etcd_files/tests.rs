//! Files of etcd that are built here, and read.

use std::fs;

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;
use ring::digest;
use synod_api::etcdserverpb::{AlarmMember, AlarmType};
use synod_api::mvccpb::KeyValue;
use synod_database::auth::{Access, auth_of};
use synod_database::{Restored, raft};
use synod_storage::bbolt::{self, Buckets};
use synod_storage::kv::{FjallKv, FjallOptions, MemoryKv};
use synod_storage::mvcc::{Events, KeyRange, Operation, PutRequest, RangeRequest, Store, StoreError, View};
use tempfile::NamedTempFile;

use super::export::ExportError;
use super::*;
use crate::restore_error::RestoreError;

pub(super) type Entry = (&'static str, Vec<u8>, Vec<u8>);

/// A snapshot with these entries, by bucket.
pub(super) fn snapshot(entries: &[Entry]) -> Vec<u8> {
    let mut file = Vec::new();
    let fill = |out: &mut Buckets<'_, StoreError>| {
        for bucket in BUCKETS {
            out.begin(bucket)?;
            for (_, key, value) in entries.iter().filter(|(name, ..)| name == bucket) {
                out.put(key.clone().into(), value.clone().into())?;
            }
        }
        Ok(())
    };
    let written = bbolt::write(fill, |page| {
        file.extend_from_slice(&page);
        Ok(())
    });
    written.unwrap();
    with_hash(file)
}

fn with_hash(mut file: Vec<u8>) -> Vec<u8> {
    file.extend_from_slice(digest::digest(&digest::SHA256, &file).as_ref());
    file
}

pub(super) fn put(main: i64, key: &str, version: i64, value: &str) -> Entry {
    let kv = KeyValue {
        key: key.to_owned().into(),
        create_revision: main + 1 - version,
        mod_revision: main,
        version,
        value: value.to_owned().into(),
        lease: 0,
    };
    ("key", revision(main), kv.encode_to_vec())
}

fn deletion(main: i64, key: &'static str) -> Entry {
    let kv = KeyValue { key: key.into(), ..KeyValue::default() };
    ("key", RevisionKey { main, sub: 0, deleted: true }.encode(), kv.encode_to_vec())
}

fn revision(main: i64) -> Vec<u8> {
    RevisionKey { main, sub: 0, deleted: false }.encode()
}

fn on_disk(content: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(file.path(), content).unwrap();
    file
}

/// The entries of a bucket of a snapshot.
fn bucket(snapshot: &[u8], name: &str) -> Vec<(Bytes, Bytes)> {
    let file = on_disk(snapshot);
    let reader = bbolt::Reader::open(file.as_file()).unwrap();
    reader.bucket(name.as_bytes()).unwrap().map(Result::unwrap).collect()
}

fn import(file: &EtcdFile, engine: FjallKv, notes: &mut Vec<String>) -> Result<Restored, RestoreError> {
    let importing = file.begin_import(engine, notes)?;
    let founding = file.import_keys(importing, 0, &mut |_| std::ops::ControlFlow::Continue(()))?;
    Ok(founding.finish(raft::Configuration::default()).unwrap())
}

/// Restores into a store on disk, and returns its content.
fn restore(
    file: &[u8],
    options: RestoreOptions,
) -> Result<(Restored, Vec<String>, Vec<(Bytes, Bytes)>), RestoreError> {
    let directory = tempfile::tempdir().unwrap();
    let on_disk = on_disk(file);
    let mut notes = Vec::new();
    let Some(file) = EtcdFile::open(on_disk.path(), options, &mut notes)? else {
        panic!("it is a file of etcd")
    };
    let engine = FjallKv::open(directory.path(), FjallOptions::default()).unwrap();
    let restored = import(&file, engine, &mut notes)?;
    let store = Store::open(FjallKv::open(directory.path(), FjallOptions::default()).unwrap()).unwrap();
    let request = RangeRequest { range: KeyRange::all(), ..RangeRequest::default() };
    let kvs = store.view().range(&request).unwrap().kvs;
    Ok((restored, notes, kvs.into_iter().map(|kv| (kv.key, kv.value)).collect()))
}

fn error(file: &[u8], options: RestoreOptions) -> String {
    match restore(file, options) {
        Ok((restored, ..)) => panic!("expected an error, found {restored:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_compaction_that_was_only_begun_counts() {
    let entries = [
        put(2, "a", 1, "old"),
        put(3, "b", 1, "b"),
        put(4, "a", 2, "a"),
        deletion(5, "b"),
        put(7, "c", 1, "c"),
        ("meta", b"consistent_index".to_vec(), 77u64.to_be_bytes().to_vec()),
        ("meta", b"finishedCompactRev".to_vec(), revision(2)),
        ("meta", b"scheduledCompactRev".to_vec(), revision(6)),
        ("meta", b"term".to_vec(), 5u64.to_be_bytes().to_vec()),
    ];
    let (restored, notes, kvs) = restore(&snapshot(&entries), RestoreOptions::default()).unwrap();
    assert_eq!((restored.revision, restored.point.index.0, restored.point.term.0), (7, 77, 5));
    assert_eq!((notes.len(), kvs), (0, vec![("a".into(), "a".into()), ("c".into(), "c".into())]));
}

#[test]
fn all_keys_beyond_a_limit_are_named_at_once() {
    let (huge, long) = ("x".repeat(15 << 20), "k".repeat(32_001));
    let entries = [
        put(2, "models/größe", 1, &huge),
        deletion(3, "models/größe"),
        put(4, &long[1..], 1, "fits"),
        put(5, &long, 1, "a"),
        put(6, &long, 2, "b"),
    ];
    let file = snapshot(&entries);
    let warning = snapshot_summary(on_disk(&file).path()).unwrap().oversized.unwrap();
    assert!(error(&file, RestoreOptions::default()).ends_with(&warning));
    let [_, value, key, cure] = warning.lines().collect::<Vec<_>>()[..] else { panic!("{warning}") };
    assert!(value.contains("\"models/größe\" at revision 2") && cure.contains("compact"), "{warning}");
    assert!(key.contains("at revision 6: the key has 32001 bytes") && key.len() < 300, "{key}");
}

#[test]
fn a_raised_revision_is_that_of_the_store() {
    let entries = [put(2, "a", 1, "a"), ("key", revision(1_000), Vec::new())];
    let (restored, _, kvs) = restore(&snapshot(&entries), RestoreOptions::default()).unwrap();
    assert_eq!((restored.revision, kvs), (1_000, vec![("a".into(), "a".into())]));
}

/// As etcd 3.5 writes them: the role `app` may read and write from `a` to `b`, and root has the
/// role root.
pub(super) fn users() -> [Entry; 4] {
    let role = b"\n\x03app\x12\x08\x08\x02\x12\x01a\x1a\x01b".to_vec();
    let root = b"\n\x04root\x12\x04hash\x1a\x04root".to_vec();
    [
        ("auth", b"authEnabled".to_vec(), vec![1]),
        ("authRoles", b"app".to_vec(), role),
        ("authRoles", b"root".to_vec(), b"\n\x04root".to_vec()),
        ("authUsers", b"root".to_vec(), root),
    ]
}

#[test]
fn users_come_along_and_go_back() {
    let directory = tempfile::tempdir().unwrap();
    let on_disk = on_disk(&snapshot(&users()));
    let mut notes = Vec::new();
    let file = EtcdFile::open(on_disk.path(), RestoreOptions::default(), &mut notes).unwrap();
    let open = || FjallKv::open(directory.path(), FjallOptions::default()).unwrap();
    import(&file.unwrap(), open(), &mut notes).unwrap();
    let view = Store::open(open()).unwrap().view();
    let auth = auth_of(&view).unwrap();
    assert_eq!((auth.version().enabled, notes.len()), (true, 0));
    assert_eq!(auth.user("root").expect("a user").password, "hash");
    let range = (Bytes::from("a"), Bytes::from("b"));
    assert_eq!(auth.role("app").expect("a role").permissions[&range], Access::ReadWrite);
    for (name, key, value) in users() {
        let entries = bucket(&exported(&view), name);
        let found = entries.iter().find(|(found, _)| *found == key).expect("it is there");
        // The options of a user follow, though they say nothing.
        assert!(found.1.starts_with(&value), "{name} {key:?}: {found:?}");
    }
}

#[test]
fn users_are_left_out_only_if_that_is_wanted() {
    let options = RestoreOptions { without_auth: true, ..RestoreOptions::default() };
    let (_, notes, _) = restore(&snapshot(&users()), options).unwrap();
    assert_eq!(notes, ["etcd's users and roles are left out: every client has full access."]);
    let [enabled, ..] = users();
    let refused = error(&snapshot(&[enabled]), RestoreOptions::default());
    assert!(refused.contains("there is no user root") && refused.contains("--without-auth"), "{refused}");
}

#[test]
fn alarms_are_told_of() {
    let alarm = |kind: AlarmType| AlarmMember { member_id: 0xab, alarm: kind.into() }.encode_to_vec();
    let entries =
        [("alarm", alarm(AlarmType::Nospace), vec![]), ("alarm", alarm(AlarmType::Corrupt), vec![])];
    let (_, notes, _) = restore(&snapshot(&entries), RestoreOptions::default()).unwrap();
    assert!(notes[0].contains("NOSPACE for its member ab"), "{notes:?}");
    assert!(notes[1].contains("CORRUPT: the keys of its member ab"), "{notes:?}");
}

#[test]
fn a_members_file_has_no_checksum_and_a_snapshot_has() {
    let whole = snapshot(&[put(2, "a", 1, "value"), put(3, "b", 1, "b")]);
    let without_hash = &whole[..whole.len() - 32];
    let (_, notes, kvs) = restore(without_hash, RestoreOptions::default()).unwrap();
    assert!(notes[0].contains("has no checksum") && kvs.len() == 2, "{notes:?}");
    // bbolt extends its file before it needs the space.
    let extended = [without_hash, &[0; 8_192]].concat();
    assert_eq!(restore(&extended, RestoreOptions::default()).unwrap().2, kvs);
    let mut damaged = whole.clone();
    let at = whole.windows(5).position(|bytes| bytes == b"value").expect("it is in the file");
    damaged[at] = b'V';
    let refused = error(&damaged, RestoreOptions::default());
    assert!(refused.contains("its SHA-256 does not fit its bytes"), "{refused}");
    let options = RestoreOptions { skip_hash_check: true, ..RestoreOptions::default() };
    assert_eq!(restore(&damaged, options).unwrap().2[0].1, "Value");
    for cut in [4_096, whole.len() / 2, whole.len() - 33] {
        let refused = error(&whole[..cut], options);
        assert!(refused.contains("it is cut off"), "at {cut}: {refused}");
    }
}

#[test]
fn entries_that_no_etcd_writes_are_named() {
    for (entry, expected) in [
        (("key", b"k".to_vec(), vec![]), "the entry k of its bucket `key` is no revision"),
        (("key", revision(2), vec![0xff]), "is damaged: "),
        (("key", revision(3), put(2, "a", 1, "").2), "says that it is of revision 2"),
        (put(2, "a", 2, ""), "does not follow the key's version before it"),
        (("lease", vec![1], vec![0xff]), "a lease: "),
        (("alarm", vec![0xff], vec![]), "an alarm: "),
        (("meta", b"term".to_vec(), vec![0xff; 8]), "its term is damaged"),
        (("meta", b"finishedCompactRev".to_vec(), vec![]), "its finishedCompactRev is damaged"),
        (("meta", b"storageVersion".to_vec(), b"3.10.0".to_vec()), "storage version 3.10.0"),
    ] {
        let refused = error(&snapshot(&[entry]), RestoreOptions::default());
        assert!(refused.contains(expected), "expected {expected:?}, found {refused:?}");
    }
}

/// All deletions of a range tombstone have one position, and etcd needs one for each.
#[test]
fn a_large_deletion_is_written_key_by_key() {
    let mut store = Store::open(MemoryKv::new()).unwrap();
    store.set_range_tombstone_keys_min(2);
    let key = |key: &'static str| PutRequest { key: key.into(), ..PutRequest::default() };
    let all = synod_storage::mvcc::DeleteRequest { range: KeyRange::all(), prev_kv: false };
    let operations = [Operation::Put(key("b")), Operation::Put(key("a")), Operation::Delete(all)];
    for (index, operation) in (1..).zip(&operations) {
        store.apply(index, operation, Events::Skip).unwrap();
    }
    store.flush().unwrap();
    let file = exported(&store.view());
    let changes = bucket(&file, "key");
    let found: Vec<(RevisionKey, Bytes)> = changes
        .into_iter()
        .map(|(at, kv)| (RevisionKey::decode(&at).unwrap(), KeyValue::decode(kv).unwrap().key))
        .collect();
    let at = |main, sub, deleted| RevisionKey { main, sub, deleted };
    let expected =
        [(at(2, 0, false), "b"), (at(3, 0, false), "a"), (at(4, 0, true), "a"), (at(4, 1, true), "b")];
    assert_eq!(found, expected.map(|(at, key)| (at, Bytes::from(key))));
    let (restored, ..) = restore(&file, RestoreOptions::default()).unwrap();
    assert_eq!((restored.revision, restored.point.index.0), (4, 3));
}

fn exported<S: synod_storage::kv::Reader>(view: &View<S>) -> Vec<u8> {
    let mut file = Vec::new();
    let written = export(view, std::env::temp_dir(), |piece| {
        file.extend_from_slice(&piece);
        true
    });
    written.unwrap();
    file
}

#[test]
fn a_receiver_that_is_gone_ends_an_export() {
    let store = Store::open(MemoryKv::new()).unwrap();
    let ended = export(&store.view(), std::env::temp_dir(), |_| false);
    assert!(matches!(ended, Err(ExportError::Gone)));
}

#[test]
fn the_status_is_that_of_etcds_tools() {
    let file = snapshot(&[put(2, "a", 1, "1"), put(9, "a", 2, "2"), ("lease", vec![0; 8], vec![])]);
    let on_disk = on_disk(&file);
    let status = snapshot_status(on_disk.path()).unwrap();
    assert_eq!((status.revision, status.entries, status.bytes), (9, 3, file.len() as u64 - 32));
}

#[test]
fn a_summary_counts_the_keys_that_exist_and_names_the_storage_version() {
    let version = ("meta", STORAGE_VERSION.into(), "3.6.0".into());
    let changes = [put(2, "a", 1, "1"), put(3, "a", 2, "2"), put(4, "b", 1, "1"), deletion(5, "b")];
    let file = on_disk(&snapshot(&[&changes[..], &[("key", revision(9), vec![]), version]].concat()));
    let summary = snapshot_summary(file.path()).unwrap();
    assert_eq!((summary.keys, summary.status.revision, &*summary.version), (Some(1), 9, "3.6.0"));
}

proptest! {
    #[test]
    fn revisions_come_back(main: i64, sub: i64, deleted: bool) {
        let key = RevisionKey { main, sub, deleted };
        prop_assert_eq!(RevisionKey::decode(&key.encode()), Some(key));
    }

    #[test]
    fn arbitrary_bytes_are_no_revision_or_come_back(bytes in prop::collection::vec(any::<u8>(), 16..20)) {
        if let Some(key) = RevisionKey::decode(&bytes) {
            prop_assert_eq!(key.encode(), bytes);
        }
    }
}
