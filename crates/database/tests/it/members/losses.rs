//! Members that have lost data are noticed, and a store is brought up to its log.

use std::panic::{AssertUnwindSafe, catch_unwind};

use synod_database::proposal::{Change, Envelope};

use super::*;

const ME: NodeId = NodeId(1);

/// The sentence with which a node ends during `act`.
fn ending(act: impl FnOnce()) -> String {
    let ended = catch_unwind(AssertUnwindSafe(act)).expect_err("a node must end");
    ended.downcast_ref::<String>().expect("a sentence").clone()
}

fn wipe(world: &mut World, id: NodeId) {
    world.crash(id);
    world.cluster.wipe(id);
    world.engines.remove(&id);
}

#[test]
fn a_member_ends_when_a_leader_contradicts_its_committed_entries() {
    let mut world = World::new(0, Flaws::default());
    let (leader, [wiped, behind]) = world.roles();
    world.put(leader, "at all".to_owned());
    world.crash(behind);
    (0..3).for_each(|number| world.put(leader, format!("k{number}")));
    world.cluster.isolate(leader);
    wipe(&mut world, wiped);
    world.start(behind);
    world.start(wiped);
    world.run(5_000);
    world.cluster.cut.clear();
    let sentence = ending(|| world.cluster.run(Duration::from_secs(5), |_| ()));
    assert!(
        sentence.contains("expected the leader's log to have all entries that are committed"),
        "{sentence}"
    );
}

#[test]
fn a_member_ends_when_its_leader_counts_on_entries_that_it_has_lost() {
    let mut world = published(1);
    let (leader, [wiped, _]) = world.roles();
    world.put(leader, "k".to_owned());
    wipe(&mut world, wiped);
    world.start(wiped);
    let sentence = ending(|| world.cluster.run(Duration::from_secs(5), |_| ()));
    assert!(sentence.contains("which this member had acknowledged"), "{sentence}");
}

#[test]
fn a_member_ends_before_it_takes_the_changes_of_another_life_for_its_own() {
    let mut world = World::new(2, Flaws::default());
    let (leader, [wiped, other]) = world.roles();
    world.put(wiped, "of the former life".to_owned());
    wipe(&mut world, wiped);
    // The next leader has heard nothing of it.
    for node in [leader, other] {
        world.crash(node);
        world.start(node);
    }
    world.start(wiped);
    let sentence = ending(|| world.cluster.run(Duration::from_secs(5), |_| ()));
    assert!(sentence.contains("found one of another start with the number 1"), "{sentence}");
}

fn entry(term: u64, index: u64, change: Change) -> raft::Entry {
    let envelope = Envelope { origin: NodeId(2), boot: 1, sequence: term * 100 + index, floor: 0, change };
    raft::Entry {
        term: raft::Term(term),
        index: raft::Index(index),
        payload: raft::Payload::Command(envelope.encode()),
    }
}

fn put(term: u64, index: u64) -> raft::Entry {
    entry(term, index, Change::Store(Operation::Put(PutRequest { key: "k".into(), ..PutRequest::default() })))
}

fn append(entries: Vec<raft::Entry>) -> Write {
    Write::Raft { group: GROUP, write: raft::Write::Append(entries) }
}

fn empty_replica() -> Replica<MemoryKv> {
    let founders = raft::Configuration::of(FOUNDERS.map(NodeId));
    Replica::open(ReplicaConfig::new(ME, GROUP, founders), MemoryKv::new()).unwrap()
}

#[test]
fn a_replay_applies_only_entries_that_are_known_to_be_committed() {
    let publish = entry(2, 4, Change::Publish(Attributes::default()));
    let log = [append(vec![put(1, 1), put(1, 2), put(1, 3)]), append(vec![put(2, 3), publish])];
    // The noted entry; then the applied index, and whether clients have to wait.
    let cases = [
        ((0, 0), (0, true)),
        ((1, 2), (2, true)),
        ((2, 3), (3, false)),
        ((2, 4), (4, false)),
        // Entries were applied before this member's disk had them.
        ((2, 9), (4, true)),
        ((3, 3), (0, true)),
    ];
    for ((term, index), expected) in cases {
        let mut replica = empty_replica();
        let replayed =
            replica.replay(&log, raft::EntryId { term: raft::Term(term), index: raft::Index(index) });
        assert_eq!((replica.point().index.0, replayed.may_be_behind), expected, "noted {term}.{index}");
    }
}

#[test]
fn a_forced_member_is_the_only_one_though_its_log_has_its_own_removal() {
    let founders: BTreeMap<_, _> = FOUNDERS.map(|id| (NodeId(id), member(id, false))).into();
    let publish =
        |id| entry(1, id, Change::Publish(Attributes { member: NodeId(id), ..Attributes::default() }));
    let observed = Observed { in_touch: founders.keys().copied().collect(), in_sync: BTreeSet::new() };
    let removal =
        MembershipChange { founders: founders.clone(), observed, action: MembershipAction::Remove(ME) };
    let mut log =
        vec![append(FOUNDERS.map(publish).into()), append(vec![entry(1, 4, Change::Membership(removal))])];
    let mut replica = empty_replica();
    let (writes, last) = replica.force(&log, founders);
    log.extend(writes);
    assert!(!replica.replay(&log, last).may_be_behind);
    let list = replica.member_list().unwrap();
    assert_eq!((list.configuration(), list.is_former(ME)), (raft::Configuration::of([ME]), false));
    assert_eq!(replica.point().configuration, list.configuration());
}
