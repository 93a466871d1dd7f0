//! Shards that move: copies, and the keys that their former replicas clear away.

use synod_database::shard_map::{AutoMode, SpanSet};
use synod_storage::kv::Span;
use synod_storage::mvcc::{DeleteRequest, Revision};

use super::*;

/// Member 5 takes the first shard over from member 1.
const MOVED: Shards = &[("", &[2, 3, 5]), ("c", &[2, 3, 4]), ("f", &[1, 4])];

impl World {
    /// Puts keys with a prefix, and waits for the last of them.
    pub(super) fn fill(&mut self, prefix: &str, keys: usize) {
        let leader = self.leader();
        (1..keys).for_each(|key| {
            _ = self.send(leader, Command::Propose(Change::Store(put(format!("{prefix}{key}"), 0))))
        });
        self.change(leader, put(format!("{prefix}0"), 0));
    }

    /// Runs until each member that is up has exactly its shards, and checks that the replicas of
    /// each shard have the same history.
    #[track_caller]
    pub(super) fn assert_replicas_agree(&mut self) {
        self.settle();
        self.run_until("members that hold their shards", |world| {
            let newest = world.up().iter().map(|id| world.replica(id.0).point().index).max();
            world.up().into_iter().all(|id| {
                let replica = world.replica(id.0);
                let own = replica.shard_map().iter().filter(|(_, shard)| shard.names(id));
                *replica.held_keys() == own.map(|(span, _)| span).collect()
                    && !replica.is_clearing()
                    && Some(replica.point().index) == newest
            })
        });
        for (span, shard) in self.replica(self.up()[0].0).shard_map().iter() {
            let sum = |id: &NodeId| {
                let replica = self.replica(id.0);
                replica.view().span_sum(&span, replica.compacted(), replica.revision()).unwrap()
            };
            let sums: BTreeSet<u64> = self.up().iter().filter(|id| shard.names(**id)).map(sum).collect();
            assert_eq!(sums.len(), 1, "the replicas of {span:?} differ");
        }
    }

    /// The keys that are in a member's store, held or not.
    pub(super) fn stored_keys(&self, id: u64) -> u64 {
        self.replica(id).view().span_size(&Span::ALL).unwrap().keys
    }

    pub(super) fn compact(&mut self) {
        let leader = self.leader();
        self.change(leader, Operation::Compact { revision: self.replica(leader).revision() });
    }

    /// Starts a member again with a quota. Every store is too full for one byte, and none for 0.
    fn start_with_quota(&mut self, id: u64, limit_bytes: u64) {
        self.quotas.insert(NodeId(id), limit_bytes);
        self.start(id);
    }

    fn copied_bytes(&self, id: u64) -> u64 {
        self.replica(id).copy_progress().iter().map(|copy| copy.bytes).sum()
    }

    /// Three hundred keys of the first shard, whose copy to member 5 has begun and takes seconds.
    fn copying(seed: u64) -> World {
        let mut world = World::divided(seed, SPREAD, |config| {
            (config.page_bytes, config.copy_bytes_per_second) = (200, 2_000);
        });
        world.fill("a", 150);
        world.fill("b", 150);
        assert_eq!(world.plan(MOVED), Reply::Completed);
        world.run_until("some pages", |world| world.copied_bytes(5) > 1_000);
        world
    }
}

// Guarantee (shards): A shard moves with its history, and the member that gives it up removes its
// keys.
#[test]
fn a_shard_moves_with_its_history() {
    let mut world = World::divided(1, SPREAD, |config| config.page_bytes = 100);
    world.fill("a", 20);
    let before: Revision = world.replica(1).revision();
    world.change(1, Operation::Delete(DeleteRequest { range: KeyRange::key("a7"), prev_kv: false }));
    world.fill("g", 3);
    assert_eq!(world.plan(MOVED), Reply::Completed);
    world.assert_replicas_agree();
    let old = RangeRequest { range: KeyRange::key("a7"), revision: before, ..RangeRequest::default() };
    assert!(matches!(world.replica(5).answer(&Query::Range(old)).1, Ok(Answer::Range(it)) if it.count == 1));
    assert_eq!((world.stored_keys(5), world.stored_keys(1)), (19, 3));
}

/// Moves the first shard while a change is applied at every moment, and history is compacted.
fn move_under_load(flaw: Option<ShardFlaw>) {
    let mut world = World::divided(2, SPREAD, |config| {
        (config.page_bytes, config.sweep_delay, config.flaw) = (1_000, Duration::ZERO, flaw);
    });
    world.elect(4);
    world.fill("a", 400);
    world.cluster.delay = synod_sim::Delay::Constant(Duration::from_millis(3));
    assert_eq!(world.plan(MOVED), Reply::Completed);
    let leader = world.leader();
    for step in 0.. {
        assert!(step < 2_000, "expected the copy to finish");
        if *world.replica(5).held_keys() != SpanSet::default() {
            break;
        }
        let compaction = Operation::Compact { revision: world.replica(leader).revision() };
        let operation = if step % 10 == 9 { compaction } else { put(format!("a{}", step % 7), 0) };
        world.send(leader, Command::Propose(Change::Store(operation)));
        world.run(1);
    }
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(5), 400);
}

// Guarantee (shards): Copying a shard finishes although its keys are changed and compacted all the
// time.
#[test]
fn a_copy_finishes_under_writes_and_compactions() {
    move_under_load(None);
    assert!(std::panic::catch_unwind(|| move_under_load(Some(ShardFlaw::CopyTooNew))).is_err());
}

// Guarantee (shards): A member pauses its store for the last pages of a shard that it copies. It
// resumes if their sender fails.
#[test]
fn a_pause_ends_when_the_source_fails() {
    let mut world = World::divided(11, &[("", &[1]), ("c", &[2, 3, 4])], |_| ());
    world.elect(2);
    world.cluster.delays.insert((NodeId(1), NodeId(5)), synod_sim::Delay::Constant(Duration::from_millis(5)));
    assert_eq!(world.plan(&[("", &[5]), ("c", &[2, 3, 4])]), Reply::Completed);
    let is_paused = |world: &World| world.replica(5).point().index < world.group(5).raft().commit();
    while !is_paused(&world) {
        assert_eq!(*world.replica(5).held_keys(), SpanSet::default(), "expected a pause before the end");
        world.send(2, Command::Propose(Change::Store(put("d", 0))));
        world.run(1);
    }
    world.crash(1);
    world.cluster.network.retain(|sent| sent.from != NodeId(1));
    world.run(700);
    assert!(!is_paused(&world));
    world.start(1);
    world.assert_replicas_agree();
}

#[test]
fn a_full_member_takes_no_new_shard_until_it_has_room() {
    let mut world = World::divided(12, &[("", &[1, 2, 3]), ("f", &[2, 4, 5])], |_| ());
    world.set_mode(AutoMode::Off);
    world.fill("a", 20);
    world.fill("f", 100);
    world.assert_replicas_agree();
    let half = world.replica(5).quota_bytes() / 2;
    world.crash(5);
    world.start_with_quota(5, half);
    assert_eq!(world.plan(&[("", &[2, 3, 5]), ("f", &[2, 4, 5])]), Reply::Completed);
    world.run(5_000);
    assert_eq!((world.stored_keys(5), world.stored_keys(1)), (100, 20));
    world.change(2, Operation::Delete(DeleteRequest { range: KeyRange::prefix("f"), prev_kv: false }));
    world.fill("a", 1);
    world.compact();
    world.assert_replicas_agree();
    assert_eq!((world.stored_keys(5), world.stored_keys(1)), (20, 0));
}

// Guarantee (shards): A copy that does not fit stops before its receiver is full.
#[test]
fn the_last_page_of_a_copy_fills_no_member() {
    let mut world = World::divided(12, &[("", &[1, 2, 3])], |config| config.page_bytes = 1 << 20);
    world.set_mode(AutoMode::Off);
    world.fill("a", 200);
    let half = world.replica(1).quota_bytes() / 2;
    world.crash(5);
    world.start_with_quota(5, half);
    assert_eq!(world.plan(&[("", &[2, 3, 5])]), Reply::Completed);
    world.run(5_000);
    let stored = world.replica(5).quota_bytes();
    assert!((half / 10 * 9..half).contains(&stored), "{stored} of {half} bytes");
}

/// They may be the deletions that make room.
#[test]
fn a_full_replica_copies_the_changes_that_it_lacks() {
    let mut world = World::divided(13, &[("", &[1, 2, 3]), ("c", &[3, 4, 5])], |_| ());
    world.elect(4);
    world.fill("a", 5);
    world.run(2_000);
    world.crash(1);
    world.change(4, Operation::Delete(DeleteRequest { range: KeyRange::key("a1"), prev_kv: false }));
    world.fill("b", 3);
    world.outrun();
    world.start_with_quota(1, 1);
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(1), 7);
}

#[test]
fn a_full_member_copies_a_shard_that_takes_no_deletions_without_it() {
    let mut world = World::divided(14, &[("", &[1, 2]), ("c", &[3, 4])], |_| ());
    world.set_mode(AutoMode::Off);
    world.elect(4);
    world.fill("a", 5);
    world.crash(5);
    world.start_with_quota(5, 1);
    world.run(2_000);
    world.crash(1);
    assert_eq!(world.plan(&[("", &[2, 5]), ("c", &[3, 4])]), Reply::Completed);
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(5), 5);
}

#[test]
fn a_copy_keeps_to_its_rate_and_shows_its_progress() {
    let mut world = World::copying(3);
    let before = world.copied_bytes(5);
    world.run(1_000);
    assert!((1_500..=2_500).contains(&(world.copied_bytes(5) - before)), "{}", world.copied_bytes(5));
    let reported = &world.replica(4).report_of(NodeId(5)).unwrap().copying;
    assert!(matches!(&reported[..], [copy] if copy.start.is_empty() && copy.percent() > 0), "{reported:?}");
    assert!(world.replica(1).shard_map().shards[0].replicas.contains(&NodeId(1)), "it stays until the end");
}

// Guarantee (shards): Copying a shard continues after a crash of the receiver or of the sender.
#[test]
fn a_copy_survives_crashes_at_both_sides() {
    let mut world = World::copying(4);
    for member in [5, 1, 2, 3] {
        // This many entries make member 5 persist, although they are not of its shards yet.
        world.fill("a", 50);
        world.crash(member);
        world.run(300);
        world.start(member);
        assert!(world.stored_keys(5) > 0, "the durable pages stay");
        world.run(200);
    }
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(5), 300);
}

#[test]
fn a_copy_begins_anew_when_its_changes_are_compacted_away() {
    let mut world = World::copying(5);
    world.fill("a", 6);
    world.crash(5);
    world.change(1, Operation::Delete(DeleteRequest { range: KeyRange::key("a1"), prev_kv: false }));
    world.fill("b", 2);
    world.compact();
    world.run(15_000);
    world.start(5);
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(5), 299);
}

#[test]
fn a_copy_follows_splits_merges_and_new_plans() {
    let mut world = World::copying(6);
    let split: Shards = &[("", &[2, 3, 5]), ("b", &[1, 2, 3]), ("c", &[2, 3, 4]), ("f", &[1, 4])];
    for shards in [split, MOVED, SPREAD, MOVED, split] {
        assert_eq!(world.plan(shards), Reply::Completed);
        world.fill("b", 2);
        world.run(300);
    }
    world.assert_replicas_agree();
    assert_eq!((world.stored_keys(5), world.stored_keys(1)), (150, 150));
}

#[test]
fn a_member_that_holds_a_part_of_a_merged_shard_copies_the_rest() {
    let mut world = World::divided(7, &[("", &[1, 2, 3]), ("b", &[1, 2, 3])], |_| ());
    world.fill("a", 5);
    world.fill("b", 5);
    assert_eq!(world.plan(&[("", &[1, 2, 5]), ("b", &[1, 2, 3])]), Reply::Completed);
    world.run_until("a copy", |world| world.stored_keys(5) == 5);
    assert_eq!(world.plan(&[("", &[1, 2, 5])]), Reply::Completed);
    world.fill("a", 7);
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(5), 12);
}

// Guarantee (shards): Nothing is copied from a member that has the alarm CORRUPT.
#[test]
fn nothing_is_copied_from_a_corrupt_member() {
    let mut world = World::divided(8, &[("", &[1])], |_| ());
    world.fill("a", 3);
    let alarm = Alarm { member: NodeId(1), kind: AlarmKind::Corrupt };
    world.ask(2, Command::Propose(Change::Cluster(None, MemberChange::Raise(alarm))));
    assert_eq!(world.plan(&[("", &[2])]), Reply::Completed);
    world.run(5_000);
    assert_eq!((world.stored_keys(1), world.stored_keys(2)), (3, 0));
    world.ask(2, Command::Propose(Change::Cluster(None, MemberChange::Lower(alarm))));
    world.assert_replicas_agree();
    assert_eq!((world.stored_keys(1), world.stored_keys(2)), (0, 3));
}

// Guarantee (shards): A plan can copy a shard from its last replica.
#[test]
fn a_plan_mends_a_shard_from_its_last_replica() {
    let mut world = World::divided(9, &[("", &[1, 2, 3])], |_| ());
    world.fill("a", 10);
    world.crash(2);
    world.crash(3);
    world.run(3_000);
    let too_few = refused(ShardError::TooFewReplicas { in_touch: 1, replicas: 3 });
    assert_eq!(world.ask(4, Command::Propose(Change::Store(put("b", 0)))), too_few);
    assert_eq!(world.plan(&[("", &[1, 4, 5])]), Reply::Completed);
    world.settle();
    world.change(4, put("b", 0));
    world.assert_replicas_agree();
    assert_eq!(world.stored_keys(5), 11);
}

// Guarantee (shards): A member drops a shard only when the new replicas are on disk.
#[test]
fn a_replica_stays_until_its_successor_has_the_shard() {
    for (flaw, left) in [(None, 4), (Some(ShardFlaw::GivenUpUnchecked), 0)] {
        let mut world = World::divided(10, &[("", &[1])], |config| config.flaw = flaw);
        world.fill("a", 4);
        world.crash(2);
        assert_eq!(world.plan(&[("", &[2])]), Reply::Completed);
        world.run(5_000);
        assert_eq!(world.stored_keys(1), left);
    }
}

/// The truncation point passes the new copy while the leader does not hear of it.
#[test]
fn a_move_ends_although_the_cluster_comes_to_rest() {
    for keys in 1..5 {
        let mut world = World::divided(1, SPREAD, |_| ());
        world.elect(2);
        world.fill("a", 3);
        assert_eq!(world.plan(MOVED), Reply::Completed);
        world.cluster.cut.insert((NodeId(5), NodeId(2)));
        world.run_until("a durable copy", |world| !world.replica(5).persisted_keys().1.spans().is_empty());
        world.fill("d", keys);
        (1..=4).for_each(|id| _ = world.ask(id, Command::Persist));
        world.run(1_500);
        world.cluster.cut.clear();
        world.settle();
    }
}

impl World {
    /// Runs until a condition holds, while the messages to member 5 share a link of 200 kB/s.
    #[track_caller]
    fn run_on_slow_link(&mut self, expected: &str, holds: impl Fn(&World) -> bool) {
        let deadline = self.cluster.now + Duration::from_secs(60);
        let (mut newest, mut busy_until) = (None, self.cluster.now);
        while !holds(self) {
            assert!(self.cluster.now < deadline, "expected within a minute: {expected}");
            for sent in self.cluster.network.iter_mut().filter(|sent| sent.to == NodeId(5)) {
                if newest < Some(sent.id) {
                    let bytes = shard_bytes(&sent.message);
                    busy_until = busy_until.max(sent.arrives) + Duration::from_micros(5 * bytes as u64);
                    (newest, sent.arrives) = (Some(sent.id), busy_until);
                }
            }
            self.cluster.advance();
        }
    }
}

// Guarantee (shards): When a link becomes too slow for whole pages, the first lists may fail. The
// pages then shrink, so that later lists succeed and shards can be copied.
#[test]
fn pages_shrink_to_fit_a_slow_link() {
    let mut world = World::divided(1, SPREAD, |_| ());
    world.elect(4);
    for key in 0..300 {
        let Operation::Put(mut request) = put(format!("a{key}"), 0) else { unreachable!("it is a put") };
        request.value = vec![0; 8_000].into();
        world.change(4, Operation::Put(request));
    }
    // The pages grow while the link is fast.
    assert_eq!(world.list(5, KeyRange::all()).kvs.len(), 300);

    // The first lists fail, because the large pages are still on their way.
    let is_listed = |_| {
        let query = Query::Range(RangeRequest { range: KeyRange::all(), ..RangeRequest::default() });
        let list = world.send(5, Command::Read { query, consistency: Consistency::Serializable });
        let later = world.cluster.now + Duration::from_secs(20);
        world.run_on_slow_link("time to pass", |world| world.cluster.now > later);
        matches!(world.cluster.reply(list), Some(Reply::Read { answer: Ok(_), .. }))
    };
    assert!((0..3).any(is_listed));
    assert_eq!(world.plan(MOVED), Reply::Completed);
    world.run_on_slow_link("a copy", |world| *world.replica(5).held_keys() != SpanSet::default());
    world.assert_replicas_agree();
}
