//! Plans, reads and changes through members that lack the keys.

use bytes::Bytes;
use synod_sim::Stream;
use synod_storage::kv::{MemoryKv, Span};
use synod_storage::mvcc::*;

use super::*;

fn key(draw: &mut Stream) -> Bytes {
    (*draw.pick(&["a", "b", "c", "c\0", "d", "e", "f", "g", "h"])).into()
}

pub fn range(draw: &mut Stream) -> KeyRange {
    match draw.below(4) {
        0 => KeyRange::all(),
        1 => KeyRange { key: key(draw), end: key(draw) },
        _ => KeyRange::key(key(draw)),
    }
}

fn range_request(draw: &mut Stream, newest: Revision) -> RangeRequest {
    let revision = |draw: &mut Stream| if draw.below(5) == 0 { newest + 1 - draw.below(8) as i64 } else { 0 };
    RangeRequest {
        range: if draw.below(2) == 0 { KeyRange::all() } else { range(draw) },
        limit: draw.below(4) as i64,
        revision: revision(draw),
        sort_order: *draw.pick(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
        sort_target: *draw.pick(&[SortTarget::Key, SortTarget::Key, SortTarget::Mod, SortTarget::Value]),
        keys_only: draw.below(4) == 0,
        count_only: draw.below(8) == 0,
        max_create_revision: revision(draw),
        ..RangeRequest::default()
    }
}

fn put_request(draw: &mut Stream) -> PutRequest {
    let (value, lease) = (draw.below(3).to_string().into(), i64::from(draw.below(5) == 0));
    let (prev_kv, ignore_value) = (draw.below(2) == 0, draw.below(8) == 0);
    PutRequest { key: key(draw), value, lease, prev_kv, ignore_value, ignore_lease: false }
}

fn txn(draw: &mut Stream, newest: Revision, writes: bool, depth: u32) -> TxnRequest {
    let compare = |draw: &mut Stream| Compare {
        range: range(draw),
        result: *draw.pick(&[CompareResult::Equal, CompareResult::Greater, CompareResult::NotEqual]),
        target: draw.pick(&[CompareTarget::Version(0), CompareTarget::Value("1".into())]).clone(),
    };
    let op = |draw: &mut Stream| match draw.below(6) {
        0 if depth > 0 => RequestOp::Txn(txn(draw, newest, writes, depth - 1)),
        1 | 2 if writes => RequestOp::Put(put_request(draw)),
        3 if writes => RequestOp::Delete(DeleteRequest { range: range(draw), prev_kv: true }),
        _ => RequestOp::Range(range_request(draw, newest)),
    };
    TxnRequest {
        compare: (0..draw.below(3)).map(|_| compare(draw)).collect(),
        success: (0..draw.below(4)).map(|_| op(draw)).collect(),
        failure: (0..draw.below(3)).map(|_| op(draw)).collect(),
    }
}

pub fn operation(draw: &mut Stream, newest: Revision) -> Operation {
    match draw.below(16) {
        0 => Operation::LeaseGrant { id: 1, ttl_seconds: 3_600 },
        1 => Operation::LeaseRevoke { id: 1 },
        2 => Operation::Compact { revision: newest - 4 },
        3 => Operation::Delete(DeleteRequest { range: range(draw), prev_kv: draw.below(2) == 0 }),
        4..=9 => Operation::Put(put_request(draw)),
        _ => Operation::Txn(txn(draw, newest, true, 1)),
    }
}

/// The reply of one store that holds all keys.
fn apply_whole(store: &mut Store<MemoryKv>, operation: &Operation) -> Reply {
    let index = store.applied_index() + 1;
    let outcome = if matches!(operation, Operation::Compact { .. } | Operation::LeaseGrant { .. }) {
        store.apply(index, operation, Events::Skip).unwrap().outcome
    } else {
        let applied = store.apply_parts(index, operation, None, &[Span::ALL], Events::Skip).unwrap();
        let whole = |parts: Vec<Part>| {
            operation.outcome(applied.revision, &parts[0].path, vec![parts[0].results.clone()])
        };
        applied.parts.map(whole)
    };
    store.flush().unwrap();
    Reply::Applied { revision: store.revision(), outcome }
}

// Guarantee (shards): Every member answers reads, changes and transactions as one store of all keys
// would, whichever shards it holds.
#[test]
fn every_member_answers_as_a_store_of_all_keys() {
    for seed in 0..4 {
        let mut world =
            World::divided(seed, SPREAD, |config| config.page_bytes = [1, 1 << 20][seed as usize % 2]);
        let (mut draw, mut whole) = (Stream::named(seed, "requests"), Store::open(MemoryKv::new()).unwrap());
        for _ in 0..120 {
            let operation = operation(&mut draw, whole.revision());
            if check_operation(&operation, TXN_OPERATIONS_MAX).is_ok() {
                let found = world.ask(draw.between(1, 5), Command::Propose(Change::Store(operation.clone())));
                assert!(
                    found == apply_whole(&mut whole, &operation),
                    "seed {seed}: {found:?} to {operation:?}"
                );
            }
            let query = match draw.below(6) {
                0 => Query::LeaseKeys(1),
                1 => Query::Txn(txn(&mut draw, whole.revision(), false, 1)),
                _ => Query::Range(range_request(&mut draw, whole.revision())),
            };
            let (revision, answer) = synod_database::query::answer(&whole.view(), &query);
            let read = Command::Read { query: query.clone(), consistency: Consistency::Linearizable };
            let Reply::Read { revision: at, answer: found } = world.ask(draw.between(1, 5), read) else {
                panic!()
            };
            assert_eq!((at, found), (revision, answer), "seed {seed}: {query:?}");
        }
        assert_eq!(world.replica(5).held_keys().spans(), []);
    }
}

// Guarantee (shards): Revisions skip no numbers as long as every member holds every shard.
#[test]
fn a_split_alone_leaves_the_keyspace_whole() {
    let mut world = World::divided(1, &[("", &[]), ("c", &[1, 2, 3, 4, 5])], |_| ());
    let nothing = || Operation::Delete(DeleteRequest { range: KeyRange::all(), prev_kv: false });
    world.change(1, nothing());
    assert_eq!((world.replica(1).is_divided(), world.replica(1).revision()), (false, 1));
    assert_eq!(world.plan(SPREAD), Reply::Completed);
    world.change(1, nothing());
    assert_eq!((world.replica(1).is_divided(), world.replica(1).revision()), (true, 2));
}

#[test]
fn a_plan_that_does_not_fit_is_refused() {
    let mut world = World::divided(1, SPREAD, |_| ());
    assert_eq!(world.plan(&[("a", &[1])]), refused(ShardError::BadBoundaries));
    assert_eq!(world.plan(&[("", &[1]), ("b", &[1]), ("b", &[1])]), refused(ShardError::BadBoundaries));
    assert_eq!(world.plan(&[("", &[1, 9])]), refused(ShardError::UnknownMember(NodeId(9))));
    assert_eq!(world.plan(&[("", &[1, 2, 3])]), refused(ShardError::DifferentReplicas));
    let outdated = ShardChange::Plan(world.replica(1).shard_map().unchanged());
    assert_eq!(world.plan(SPREAD), Reply::Completed);
    let again = world.ask(1, Command::Propose(Change::Shards(Caller::Member, outdated)));
    assert_eq!(again, refused(ShardError::MapChanged));
}

// Guarantee (shards): A shard that has lost most replicas refuses changes but serves reads. Other
// shards are not affected.
#[test]
fn a_shard_without_most_replicas_refuses_changes() {
    let mut world = World::divided(2, &[("", &[1, 2, 3]), ("c", &[3, 4, 5]), ("f", &[1])], |_| ());
    world.change(5, put("a", 0));
    [1, 2].into_iter().for_each(|id| world.crash(id));
    world.run(5_000);
    let too_few = refused(ShardError::TooFewReplicas { in_touch: 1, replicas: 3 });
    assert_eq!(world.ask(5, Command::Propose(Change::Store(put("b", 0)))), too_few);
    world.change(5, put("d", 0));
    assert_eq!(world.list(5, KeyRange { key: "a".into(), end: "f".into() }).count, 2);
    assert_eq!(world.ask(5, read("g")), refused(ShardError::Unreachable));
    [1, 2].into_iter().for_each(|id| world.start(id));
    world.run(2_000);
    world.change(5, put("b", 0));
    assert_eq!(world.list(5, KeyRange::all()).count, 3);
}

#[test]
fn reads_and_results_go_to_another_replica_when_one_is_silent() {
    for silent in [1, 2, 3] {
        let mut world = World::divided(3, SPREAD, |_| ());
        world.change(5, put("a", 0));
        world.crash(silent);
        let deleted =
            world.change(5, Operation::Delete(DeleteRequest { range: KeyRange::key("a"), prev_kv: false }));
        assert_eq!(deleted, Outcome::Delete(DeleteResponse { deleted: 1, prev_kvs: Vec::new() }));
        assert_eq!(world.list(5, KeyRange::key("a")).count, 0);
    }
}

// Guarantee (shards): Serializable reads of any shard go on without a majority of the voters.
#[test]
fn a_serializable_read_needs_no_leader() {
    let mut world = World::divided(4, &[("", &[1]), ("c", &[2]), ("f", &[3])], |_| ());
    world.change(5, put("a", 0));
    world.run(1_000);
    // Member 1 misses the last entry that member 5 applies.
    world.cluster.isolate(NodeId(1));
    world.change(5, put("d", 0));
    [2, 3, 4].into_iter().for_each(|id| world.crash(id));
    world.cluster.cut.clear();
    world.run(10_000);
    let read = world.ask(5, Command::Read { query: get("a"), consistency: Consistency::Serializable });
    assert!(
        matches!(&read, Reply::Read { answer: Ok(Answer::Range(found)), .. } if found.count == 1),
        "{read:?}"
    );
}

#[test]
fn a_count_at_an_old_revision_stays_right_when_neighbouring_keys_move_away() {
    let mut world = World::divided(5, &[("", &[1])], |_| ());
    ["a", "b", "d", "e"].into_iter().for_each(|key| _ = world.change(5, put(key, 0)));
    let revision = world.replica(5).revision() - 1;
    let count_from = |world: &mut World, key: &'static str| {
        let range = KeyRange { key: key.into(), end: "z".into() };
        let query = Query::Range(RangeRequest { range, revision, count_only: true, ..Default::default() });
        match world.ask(5, Command::Read { query, consistency: Consistency::Linearizable }) {
            Reply::Read { answer: Ok(Answer::Range(found)), .. } => found.count,
            reply => panic!("expected a count, found {reply:?}"),
        }
    };
    assert_eq!(count_from(&mut world, "a"), 3);
    assert_eq!(world.plan(&[("", &[2]), ("c", &[1])]), Reply::Completed);
    world.settle();
    world.run_until("a cleared store", |world| !world.replica(1).is_clearing());
    assert_eq!(count_from(&mut world, "c"), 1);
}

// Guarantee (shards): A call to a replica fits into one frame, however long the start and the end
// of its range are.
#[test]
fn the_bounds_of_a_range_are_cut_for_a_call() {
    let mut world = World::divided(1, SPREAD, |_| ());
    world.change(5, put("a", 0));
    world.change(5, put("b", 0));
    let range = KeyRange { key: "a".into(), end: [&b"a"[..], &vec![0; 17 << 20]].concat().into() };
    let query = Query::Range(RangeRequest { range, ..RangeRequest::default() });
    let id = world.send(5, Command::Read { query, consistency: Consistency::Serializable });
    let calls = world.cluster.network.iter().map(|sent| shard_bytes(&sent.message));
    assert!((32_000..64_000).contains(&calls.max().expect("a call")));
    let Reply::Read { answer: Ok(Answer::Range(found)), .. } = world.wait(id) else {
        panic!("expected keys")
    };
    assert_eq!(found.count, 1);
}

// Guarantee (shards): A range with a filter or an order moves about its answer between the members.
#[test]
fn replicas_filter_and_sort_their_own_keys() {
    let mut world = World::divided(6, SPREAD, |_| ());
    for key in (0..90).map(|number| format!("{}{number}", ["a", "d", "g"][number % 3])) {
        let put = PutRequest { key: key.into(), value: vec![0; 1_000].into(), ..PutRequest::default() };
        world.change(5, Operation::Put(put));
    }
    world.run(1_500);
    let (all, newest) =
        (RangeRequest { range: KeyRange::all(), ..Default::default() }, world.replica(5).revision());
    let sorted = RangeRequest {
        limit: 1,
        sort_order: SortOrder::Descend,
        sort_target: SortTarget::Mod,
        ..all.clone()
    };
    for request in [sorted, RangeRequest { min_mod_revision: newest, ..all }] {
        let id = world
            .send(5, Command::Read { query: Query::Range(request), consistency: Consistency::Linearizable });
        let sent = world.traffic_until("an answer", |world| world.cluster.reply(id).is_some());
        let Reply::Read { answer: Ok(Answer::Range(found)), .. } = world.wait(id) else {
            panic!("expected keys")
        };
        assert_eq!(
            (Vec::from_iter(found.kvs.iter().map(|kv| &kv.key[..])), found.count),
            (vec![&b"g89"[..]], 90)
        );
        assert!(sent.iter().map(shard_bytes).sum::<usize>() < 9_000);
    }
}
