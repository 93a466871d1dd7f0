//! Views do not change.

use bytes::Bytes;
use synod_storage::{
    kv::{FjallKv, FjallOptions, Job, Kv, MemoryKv},
    mvcc::*,
};

fn put(key: &str, value: &'static str) -> Operation {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::from_static(value.as_bytes()));
    Operation::Put(PutRequest { key, value, ..PutRequest::default() })
}

fn apply<K: Kv>(store: &mut Store<K>, operation: &Operation) {
    store.apply(store.applied_index() + 1, operation, Events::Skip).unwrap().outcome.unwrap();
    store.flush().unwrap();
}

/// A follower gets a view in chunks, and meanwhile the leader writes, flushes, compacts and lists.
#[test]
fn a_follower_made_from_an_old_view_agrees_with_the_leader() {
    let directory = tempfile::tempdir().unwrap();
    let engine = FjallKv::open_without_threads(directory.path(), FjallOptions::default()).unwrap();
    let mut leader = Store::open(engine).unwrap();
    for number in 0..100 {
        apply(&mut leader, &put(&format!("a{number:03}"), "old"));
    }
    leader.persist().unwrap();
    let view = leader.view();
    let list = RangeRequest { range: KeyRange::prefix("a"), ..RangeRequest::default() };
    let log = [put("a050", "new"), put("a100", "new")];
    for operation in &log {
        apply(&mut leader, operation);
        leader.begin_persist().unwrap();
        leader.engine().step(Job::Flush);
        leader.engine().step(Job::Compact);
        leader.view().range(&list).unwrap();
    }

    let mut follower = Store::open(MemoryKv::new()).unwrap();
    let mut installer = follower.begin_install().unwrap();
    while !installer.is_complete() {
        installer.accept(&view.snapshot_chunk(installer.cursor(), 1_000).unwrap().bytes).unwrap();
    }
    follower.install(installer).unwrap();
    log.iter().for_each(|operation| apply(&mut follower, operation));
    assert_eq!(follower.view().range(&list), leader.view().range(&list));
    assert_eq!(follower.view().hash(), leader.view().hash());
}
