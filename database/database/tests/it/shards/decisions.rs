//! Operations that depend on the keys of other shards.

use synod_database::auth::{Access, AuthError, ROOT, UserChange};
use synod_storage::mvcc::{Compare, CompareResult, CompareTarget, PutRequest, RequestOp, TxnRequest};

use super::*;

/// Puts `written` if the version of `read` compares with 0 in this way.
fn put_if(read: &'static str, result: CompareResult, written: &'static str) -> Operation {
    let compare = Compare { range: KeyRange::key(read), result, target: CompareTarget::Version(0) };
    let put = RequestOp::Put(PutRequest { key: written.into(), ..PutRequest::default() });
    Operation::Txn(TxnRequest { compare: vec![compare], success: vec![put], failure: Vec::new() })
}

/// The keys that exist after two transactions that each write only if the other has not.
fn keys_after_write_skew(flaw: Option<ShardFlaw>) -> i64 {
    let mut world = World::divided(1, SPREAD, |config| config.flaw = flaw);
    let followers: Vec<u64> = (1..=5).filter(|id| *id != world.leader()).collect();
    let first =
        world.send(followers[2], Command::Propose(Change::Store(put_if("a", CompareResult::Equal, "g"))));
    let second =
        world.send(followers[3], Command::Propose(Change::Store(put_if("g", CompareResult::Equal, "a"))));
    for id in [first, second] {
        assert!(matches!(world.wait(id), Reply::Applied { outcome: Ok(_), .. }));
    }
    world.list(5, KeyRange::all()).count
}

// Guarantee (shards): Transactions over several shards are serializable.
#[test]
fn of_two_transactions_that_exclude_each_other_one_writes() {
    assert_eq!(keys_after_write_skew(None), 1);
    assert_eq!(keys_after_write_skew(Some(ShardFlaw::DecisionUnchecked)), 2);
}

/// The outdated decisions about a transaction whose key changes all the time. Its origin gets
/// its entry late.
fn outdated_decisions(late_millis: u64) -> u64 {
    let mut world = World::divided(2, SPREAD, |_| ());
    world.change(1, put("a", 0));
    world.elect(1);
    world.cluster.delay = synod_sim::Delay::Constant(Duration::from_millis(1));
    let late = synod_sim::Delay::Constant(Duration::from_millis(late_millis));
    world.cluster.delays.insert((NodeId(1), NodeId(5)), late);
    let txn = world.send(5, Command::Propose(Change::Store(put_if("a", CompareResult::Greater, "g"))));
    world.run(late_millis);
    world.cluster.delays.clear();
    let mut puts = Vec::new();
    while world.cluster.reply(txn).is_none() {
        puts.push(world.send(1, Command::Propose(Change::Store(put("a", 0)))));
        world.cluster.run(Duration::from_micros(300), |_| ());
    }
    for id in puts.into_iter().chain([txn]) {
        assert!(matches!(world.wait(id), Reply::Applied { outcome: Ok(_), .. }));
    }
    assert_eq!(world.list(5, KeyRange::key("g")).kvs[0].version, 1);
    world.cluster.notes.get("decision outdated").copied().unwrap_or(0)
}

// Guarantee (shards): Later changes to its keys do not overtake a transaction over several shards.
// Even if it is decided late, constant changes to these keys do not starve it.
#[test]
fn a_decision_about_a_busy_key_does_not_starve() {
    // A reservation ends with the first heartbeat after its 250 ms.
    assert_eq!((outdated_decisions(0), outdated_decisions(355)), (0, 1));
}

// Guarantee (shards): A transaction keeps its place even if more changes arrive than can wait.
#[test]
fn changes_without_room_to_wait_do_not_overtake_a_decision() {
    let mut world = World::divided(2, &[("", &[2, 3]), ("c", &[1, 4])], |_| ());
    world.change(1, put("a", 0));
    world.elect(1);
    for replica in [2, 3] {
        let delay = synod_sim::Delay::Constant(Duration::from_millis(100));
        world.cluster.delays.insert((NodeId(replica), NodeId(5)), delay);
    }
    let txn = world.send(5, Command::Propose(Change::Store(put_if("a", CompareResult::Greater, "g"))));
    world.run(30);
    let puts: Vec<_> =
        (0..1_100).map(|_| world.send(4, Command::Propose(Change::Store(put("a", 0))))).collect();
    for id in [txn].into_iter().chain(puts) {
        assert!(matches!(world.wait(id), Reply::Applied { outcome: Ok(_), .. }), "{:?}", world.wait(id));
    }
    assert_eq!(world.cluster.notes.get("decision outdated"), None);
    assert!(world.cluster.notes.contains_key("forwarded change without room to wait"));
}

#[test]
fn a_decision_without_replicas_fails_and_holds_nothing_up() {
    let mut world = World::divided(3, &[("", &[1]), ("c", &[2, 3, 4])], |_| ());
    world.crash(1);
    world.run(5_000);
    let txn = world.send(5, Command::Propose(Change::Store(put_if("a", CompareResult::Equal, "d"))));
    world.change(5, put("e", 0));
    assert_eq!(world.cluster.reply(txn), None);
    assert_eq!(world.wait(txn), refused(ShardError::Unreachable));
    assert_eq!(world.list(5, KeyRange::key("d")).count, 0);
}

// Guarantee (shards): A transaction over several shards finishes although each of its attempts is slow.
#[test]
fn a_slow_decision_gets_more_time() {
    let mut world = World::divided(2, &[("", &[2, 3]), ("c", &[1, 4])], |_| ());
    world.change(1, put("a", 0));
    world.elect(1);
    for replica in [2, 3] {
        let delay = synod_sim::Delay::Constant(Duration::from_millis(400));
        world.cluster.delays.insert((NodeId(replica), NodeId(5)), delay);
    }
    let txn = world.send(5, Command::Propose(Change::Store(put_if("a", CompareResult::Greater, "g"))));
    while world.cluster.reply(txn).is_none() {
        world.send(1, Command::Propose(Change::Store(put("a", 0))));
        world.run(50);
    }
    assert!(matches!(world.wait(txn), Reply::Applied { outcome: Ok(_), .. }), "{:?}", world.wait(txn));
}

/// A transaction over two shards that conflicts with every other one of its kind.
fn exclusive_txn() -> Command {
    let Operation::Txn(mut txn) = put_if("a", CompareResult::Greater, "g") else { unreachable!() };
    txn.success.push(RequestOp::Put(PutRequest { key: "a".into(), ..PutRequest::default() }));
    Command::Propose(Change::Store(Operation::Txn(txn)))
}

/// A cluster in which the member 5 needs 450 ms to read the key `a` from its replicas.
fn with_slow_decisions() -> World {
    let mut world = World::divided(2, &[("", &[2, 3]), ("c", &[1, 4])], |_| ());
    world.change(1, put("a", 0));
    world.change(1, put("g", 0));
    world.elect(1);
    for replica in [2, 3] {
        let delay = synod_sim::Delay::Constant(Duration::from_millis(450));
        world.cluster.delays.insert((NodeId(replica), NodeId(5)), delay);
    }
    world
}

// Guarantee (shards): The transactions of a crashed member do not block their keys for long.
#[test]
fn a_queue_of_abandoned_transactions_ends_soon() {
    let mut world = with_slow_decisions();
    for _ in 0..100 {
        world.send(5, exclusive_txn());
    }
    world.run(30);
    world.crash(5);
    let put = world.send(4, Command::Propose(Change::Store(put("a", 0))));
    let reply = world.wait(put);
    assert!(matches!(reply, Reply::Applied { outcome: Ok(_), .. }), "{reply:?}");
}

// Guarantee (shards): A slow transaction keeps its place before later ones that want its keys.
#[test]
fn a_late_decision_does_not_wait_for_later_transactions() {
    let mut world = with_slow_decisions();
    let first = world.send(5, exclusive_txn());
    world.run(10);
    for _ in 0..30 {
        world.send(5, exclusive_txn());
    }
    // It needs three attempts. If it waited behind the others, it would take over 4 s.
    world.run(2_500);
    assert!(matches!(world.cluster.reply(first), Some(Reply::Applied { outcome: Ok(_), .. })));
}

/// A cluster with the users `root` and `u`. The second may use the keys from `a` up to `e`.
fn with_users(seed: u64, shards: Shards) -> World {
    let mut world = World::divided(seed, shards, |_| ());
    let user = |name: &str| {
        let (user, role) = (name.to_owned(), name.to_owned());
        let add = UserChange::AddUser { name: user.clone(), password: None };
        [add, UserChange::AddRole(role.clone()), UserChange::GrantRole { user, role }]
    };
    let range = KeyRange { key: "a".into(), end: "e".into() };
    let permit = UserChange::GrantPermission { role: "u".into(), range, access: Access::ReadWrite };
    for change in user(ROOT).into_iter().chain(user("u")).chain([permit, UserChange::Enable]) {
        assert_eq!(world.ask(1, Command::Propose(Change::Users(Caller::Member, change))), Reply::Completed);
    }
    world
}

// Guarantee (shards): A lease needs only the shards of its own keys, also for a user who is not root.
#[test]
fn leases_go_on_without_another_shard() {
    let mut world = with_users(6, &[("", &[1, 2, 3]), ("f", &[4])]);
    world.crash(4);
    world.run(5_000);
    let grant = Operation::LeaseGrant { id: 7, ttl_seconds: 600 };
    let puts = ["a1", "a2", "b", "c1", "c2", "d"].map(|key| put(key, 7));
    for operation in [grant].into_iter().chain(puts).chain([Operation::LeaseRevoke { id: 7 }]) {
        let reply = world.ask(5, Command::Propose(Change::Guarded(Caller::certified("u"), operation)));
        assert!(matches!(reply, Reply::Applied { outcome: Ok(_), .. }), "{reply:?}");
    }
}

// Guarantee (shards): A user can revoke a lease, or attach a key to it, only with permission for
// its keys in all shards.
#[test]
fn a_lease_needs_permission_for_its_keys_in_other_shards() {
    let mut world = with_users(4, SPREAD);
    let mut is_done = |name, operation| match world
        .ask(5, Command::Propose(Change::Guarded(Caller::certified(name), operation)))
    {
        Reply::Applied { outcome: Ok(_), .. } => true,
        Reply::Denied(AuthError::Denied) => false,
        reply => panic!("expected an outcome or a denial, found {reply:?}"),
    };
    assert!(is_done("u", Operation::LeaseGrant { id: 7, ttl_seconds: 600 }));
    assert!(is_done("u", put("a", 7)) && is_done("u", put("d", 7)) && is_done(ROOT, put("g", 7)));
    assert!(!is_done("u", put("b", 7)) && !is_done("u", Operation::LeaseRevoke { id: 7 }));
    assert!(is_done(ROOT, put("g", 0)) && is_done("u", Operation::LeaseRevoke { id: 7 }));
    assert_eq!(world.list(5, KeyRange::all()).count, 1);

    // After a restart, a member does not know where the keys of a lease are.
    let guarded = |name, operation| Command::Propose(Change::Guarded(Caller::certified(name), operation));
    world.ask(1, guarded(ROOT, Operation::LeaseGrant { id: 8, ttl_seconds: 600 }));
    (0..10).for_each(|_| _ = world.ask(1, guarded(ROOT, put("h", 8))));
    (0..10).for_each(|_| _ = world.ask(1, guarded(ROOT, put("i", 0))));
    world.crash(5);
    world.start(5);
    world.run(3_000);
    for _ in 0..2 {
        assert_eq!(world.ask(5, guarded("u", put("b", 8))), Reply::Denied(AuthError::Denied));
    }

    // A transaction without permission holds up no change of its keys.
    let (began, leader) = (world.cluster.now, world.leader());
    world.send(
        leader,
        Command::Propose(Change::Guarded(Caller::certified("u"), put_if("g", CompareResult::Equal, "a"))),
    );
    world.ask(leader, Command::Propose(Change::Guarded(Caller::certified(ROOT), put("g", 0))));
    assert!(world.cluster.now.since(began) < Duration::from_millis(100));
}

// Guarantee (shards): A transaction of the largest size works over several shards, although the
// decision in its second entry repeats the compared keys.
#[test]
fn a_decision_that_no_entry_holds_rests_on_all_keys() {
    let mut world = World::divided(5, SPREAD, |_| ());
    let Operation::Txn(mut txn) = put_if("a", CompareResult::Equal, "g") else { unreachable!() };
    txn.compare[0].range.end = vec![b'b'; 9 << 20].into();
    world.change(5, Operation::Txn(txn));
    assert_eq!(world.list(5, KeyRange::key("g")).count, 1);
}

/// The transaction has the boot number of the claim. It lacks a decision, so it is committed without
/// reaching the session table.
#[test]
fn a_late_transaction_of_an_earlier_life_does_not_stand_in_for_a_claim() {
    const WIPED: u64 = 5;
    let start_empty = |world: &mut World| {
        world.wipe(WIPED);
        world.start_with(WIPED, |config| config.recovers = true);
    };
    let has_recovered = |world: &World| !world.group(WIPED).is_recovering();
    let mut world = World::started(8, &[("", &[1, 2, 3]), ("c", &[2, 3, 4])]);
    world.elect(1);
    world.run(3_000);
    let revision = world.replica(1).revision();

    start_empty(&mut world);
    world.run_until("the first recovery", has_recovered);
    world.run(3_000);
    assert_eq!(world.replica(1).revision(), revision, "a claim takes no revision");
    world.send(WIPED, Command::Propose(Change::Store(put_if("a", CompareResult::Equal, "d"))));
    let late = world.intercept_next_change();

    start_empty(&mut world);
    let _lost_claim = world.intercept_next_change();
    assert!(world.cluster.receive(late));
    world.run_until("the second recovery", has_recovered);
}
