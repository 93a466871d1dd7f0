//! Views do not change.

use synod_storage::{
    kv::{FjallKv, FjallOptions, Job, MemoryKv},
    mvcc::*,
};

use crate::common::{apply, put, reading, transfer};

// Guarantee (store): A follower that is restored from an old view ends up with the leader's data.
/// A follower gets a view in chunks, and meanwhile the leader writes, flushes, compacts and lists.
#[test]
fn a_follower_made_from_an_old_view_agrees_with_the_leader() {
    let directory = tempfile::tempdir().unwrap();
    let engine = FjallKv::open_without_threads(directory.path(), FjallOptions::default()).unwrap();
    let mut leader = Store::open(engine).unwrap();
    for number in 0..100 {
        apply(&mut leader, &Operation::Put(put(format!("a{number:03}"), "old")));
    }
    leader.persist().unwrap();
    let view = leader.view();
    let list = reading(KeyRange::prefix("a"));
    let log = [put("a050", "new"), put("a100", "new")].map(Operation::Put);
    for operation in &log {
        apply(&mut leader, operation);
        leader.begin_persist().unwrap();
        leader.engine().step(Job::Flush);
        leader.engine().step(Job::Compact);
        leader.view().range(&list).unwrap();
    }

    let mut follower = transfer(&view, Store::open(MemoryKv::new()).unwrap(), 1_000);
    log.iter().for_each(|operation| drop(apply(&mut follower, operation)));
    assert_eq!(follower.view().range(&list), leader.view().range(&list));
    assert_eq!(follower.revision(), 103);
    assert_eq!(follower.view().hash(), leader.view().hash());
}
