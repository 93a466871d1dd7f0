//! The log that is kept for replicas, and members that come back after it has gone on.

use synod_database::raft::Index;
use synod_storage::mvcc::DeleteRequest;

use super::*;

impl World {
    fn base(&self, id: u64) -> Index {
        self.group(id).raft().log().base().index
    }

    pub(super) fn snapshots(&self) -> u64 {
        self.cluster.notes.get("raft.snapshot_installed").copied().unwrap_or(0)
    }

    /// Writes to the second shard until the members that hear the leader have compacted their logs.
    pub(super) fn outrun(&mut self) {
        let leader = self.leader();
        let last = self.replica(leader).point().index;
        while self
            .up()
            .iter()
            .any(|id| self.base(id.0) <= last && !self.cluster.cut.contains(&(NodeId(leader), *id)))
        {
            assert!(self.replica(leader).point().index.0 < last.0 + 500, "expected the logs to go on");
            self.fill("d", 10);
            self.run(300);
        }
    }

    /// Goes on event by event until a chunk of a snapshot is on its way, and returns it.
    fn await_chunk(&mut self) -> (raft::SnapshotMeta, Message) {
        let chunk = |message: &Message| match message {
            Message::Raft(raft::Message::Snapshot { point, .. }) => Some((point.clone(), message.clone())),
            _ => None,
        };
        let next = |_| {
            self.cluster
                .advance()
                .then(|| self.cluster.network.iter().find_map(|sent| chunk(&sent.message)))?
        };
        (0..10_000).find_map(next).expect("a snapshot")
    }

    /// Hands the leadership to a member.
    pub(super) fn elect(&mut self, id: u64) {
        while self.leader() != id {
            let leader = self.leader();
            self.ask(leader, Command::Transfer(NodeId(id)));
            self.run(100);
        }
    }
}

const THREE_COPIES: Shards = &[("", &[1, 2, 3]), ("c", &[3, 4, 5])];

/// Whether all members keep the entries that two of three replicas lack, across a restart.
fn keeps_log(flaw: Option<ShardFlaw>) -> bool {
    let mut world = World::divided(1, THREE_COPIES, |config| config.flaw = flaw);
    world.fill("a", 3);
    let needed = world.replica(1).point().index;
    world.crash(1);
    world.crash(2);
    world.fill("d", 50);
    world.run(3_000);
    world.crash(4);
    world.start(4);
    world.fill("d", 50);
    world.run(3_000);
    let is_kept = (3..=5).all(|id| world.base(id) <= needed);
    if flaw.is_none() {
        world.start(1);
        world.run_until("short logs", |world| (3..=5).all(|id| world.group(id).kept_entries() < 20));
        assert_eq!(world.snapshots(), 0);
    }
    is_kept
}

// Guarantee (shards): An entry stays in every log until most replicas of each shard have it on
// disk.
#[test]
fn the_log_waits_for_most_replicas_of_each_shard() {
    assert!(keeps_log(None));
    assert!(!keeps_log(Some(ShardFlaw::LogForgetsWhatVotersHave)));
    assert!(!keeps_log(Some(ShardFlaw::LogForgetsWhatOneReplicaHas)));
    assert!(!keeps_log(Some(ShardFlaw::LogForgetsWhatFormerReplicaHad)));
}

#[test]
fn a_cluster_at_rest_writes_no_entries() {
    let mut world = World::divided(2, SPREAD, |_| ());
    world.fill("a", 30);
    world.run(5_000);
    let last = world.replica(1).point().index;
    world.run(5_000);
    assert_eq!(world.replica(1).point().index, last);
}

// Guarantee (shards): If one replica of a shard is left, the leader replaces the lost ones before
// the log is full, so the other shards never stop.
#[test]
fn lost_replicas_are_replaced_before_the_log_is_full() {
    let mut world = World::divided(3, THREE_COPIES, |config| config.log_bytes_max = 20_000);
    world.fill("a", 3);
    world.crash(1);
    world.crash(2);
    world.run(10_000);
    assert!(world.replica(3).shard_map().shards[0].target.contains(&NodeId(1)), "they may return");
    for _ in 0..100 {
        world.fill("d", 10);
        world.run(300);
    }
    assert_eq!(world.replica(3).shard_map().shards[0].replicas, [3, 4, 5].map(NodeId).into());
    world.change(4, put("b", 0));
    world.start(1);
    world.run(5_000);
    world.assert_replicas_agree();
    assert_eq!((world.list(1, KeyRange::all()).count, world.stored_keys(1)), (14, 0));
}

// Guarantee (shards): A leader that hears no majority takes no replica away from a shard.
/// The plan would take effect just when those replicas are back.
#[test]
fn a_leader_that_is_alone_does_not_keep_the_only_copy() {
    let mut world =
        World::divided(3, &[("", &[1, 2]), ("c", &[3, 4])], |config| config.log_bytes_max = 10_000);
    world.elect(3);
    world.crash(1);
    world.crash(2);
    world.run(5_000);
    while !world.group(3).is_log_full() {
        world.ask(3, Command::Propose(Change::Store(put("d", 0))));
    }
    for peer in [4, 5] {
        world.crash(peer);
        world.cluster.step(NodeId(3), Input::Link { peer: NodeId(peer), up: false });
    }
    world.run(5_000);
    [4, 5].into_iter().for_each(|id| world.start(id));
    world.leader();
    world.run(5_000);
    assert_eq!(world.replica(3).shard_map().shards[1].target, [3, 4].map(NodeId).into());
}

// Guarantee (shards): A full log refuses clients' changes until a replica of each shard is back.
#[test]
fn a_full_log_refuses_changes_until_a_replica_is_back() {
    let mut world =
        World::divided(3, &[("", &[1, 2]), ("c", &[3, 4, 5])], |config| config.log_bytes_max = 10_000);
    world.crash(1);
    world.crash(2);
    let refusal = (0..500).map(|_| world.ask(4, Command::Propose(Change::Store(put("d", 0)))));
    let refusal = refusal.into_iter().find(|reply| !matches!(reply, Reply::Applied { .. }));
    assert_eq!(refusal, Some(Reply::Refused(Refusal::Overloaded)));
    world.start(1);
    world.run_until("room in the log", |world| !world.group(4).is_log_full());
    world.change(4, put("a", 0));
}

/// The keys of member 1 after it has missed puts, a deletion and the end of a lease.
fn keys_after_return(compacts: bool, flaw: Option<ShardFlaw>) -> u64 {
    let mut world = World::divided(4, THREE_COPIES, |config| config.flaw = flaw);
    world.change(3, Operation::LeaseGrant { id: 7, ttl_seconds: 1_000 });
    world.change(3, put("b", 7));
    world.fill("a", 10);
    world.run(1_000);
    world.crash(1);
    world.change(3, Operation::LeaseRevoke { id: 7 });
    world.change(3, Operation::Delete(DeleteRequest { range: KeyRange::key("a1"), prev_kv: false }));
    world.fill("aa", 5);
    if compacts {
        world.compact();
    }
    world.outrun();
    world.start(1);
    world.run_until("a snapshot", |world| world.snapshots() == 1);
    if flaw.is_none() {
        assert_eq!(world.list(1, KeyRange::all()).count, 24);
        world.assert_replicas_agree();
        assert_eq!(world.replica(1).sessions(), world.replica(3).sessions());
    }
    world.run(2_000);
    world.stored_keys(1)
}

// Guarantee (shards): A member that comes back gets the changes of its shards from other replicas.
#[test]
fn a_member_that_comes_back_catches_up() {
    assert_eq!(keys_after_return(false, None), 14);
    assert_eq!(keys_after_return(true, None), 14);
    assert_ne!(keys_after_return(false, Some(ShardFlaw::ReturnKeepsShards)), 14);
}

#[test]
fn a_member_that_was_away_at_the_division_keeps_only_its_shards() {
    let mut world = World::new(5, |_| ());
    world.fill("a", 10);
    world.fill("e", 10);
    assert_eq!(world.plan(&[("", &[]), ("c", &[])]), Reply::Completed);
    world.crash(1);
    world.fill("b", 4);
    assert_eq!(world.plan(THREE_COPIES), Reply::Completed);
    world.outrun();
    world.start(1);
    world.assert_replicas_agree();
    assert_eq!((world.snapshots(), world.stored_keys(1)), (1, 14));
}

// Guarantee (shards): A member that installs a snapshot also receives the entries that lagging
// replicas need, and can pass them on as a leader.
/// It crashes while its store is ahead of its log, before or after the log's new base is durable.
#[test]
fn a_leader_that_got_a_snapshot_has_the_entries_for_an_only_replica() {
    for is_base_durable in [false, true] {
        let mut world = World::divided(6, &[("", &[1]), ("c", &[3, 4])], |_| ());
        world.elect(3);
        world.crash(5);
        world.outrun();
        world.crash(1);
        // Member 1 counts as in touch for a moment, so this change is taken.
        world.change(3, put("a", 0));
        world.fill("d", 30);
        world.start(5);
        let (_, message) = world.await_chunk();
        world.cluster.sync_at_once = is_base_durable;
        world.cluster.step(NodeId(5), Input::Receive { from: NodeId(3), message });
        assert!(world.replica(5).point().index > world.group(5).raft().last_index());
        world.crash(5);
        world.cluster.sync_at_once = true;
        world.cluster.network.clear();
        world.start(5);
        world.run(2_000);
        world.elect(5);
        world.start(1);
        world.assert_replicas_agree();
        assert_eq!(world.stored_keys(1), 1);
    }
}

/// The versions of a key whose put was applied while its origin was cut off, and then sent again.
fn versions_after_snapshot(flaw: Option<ShardFlaw>) -> Vec<i64> {
    let mut world = World::divided(8, THREE_COPIES, |config| config.flaw = flaw);
    world.elect(3);
    world.cluster.cut.extend((2..=5).map(|other| (NodeId(other), NodeId(1))));
    let change = world.send(1, Command::Propose(Change::Store(put("a", 0))));
    let read = world.send(1, Command::Read { query: get("e"), consistency: Consistency::Serializable });
    world.outrun();
    world.cluster.cut.clear();
    world.run_until("a snapshot", |world| world.snapshots() == 1);
    assert!(matches!(world.wait(read), Reply::Read { answer: Ok(_), .. }), "an open read survives");
    world.wait(change);
    world.assert_replicas_agree();
    let version = |id| match world.replica(id).answer(&get("a")).1 {
        Ok(Answer::Range(response)) => response.kvs[0].version,
        answer => panic!("expected a key, found {answer:?}"),
    };
    (1..=3).map(version).collect()
}

#[test]
fn a_snapshot_of_the_shared_state_has_the_sessions() {
    assert_eq!(versions_after_snapshot(None), [1, 1, 1]);
    let flawed = || versions_after_snapshot(Some(ShardFlaw::SharedStateLacksSessions));
    assert!(std::panic::catch_unwind(flawed).is_err(), "member 1 applies the second copy");
}

// Guarantee (shards): A snapshot that comes late does not make a replica skip entries.
#[test]
fn a_late_snapshot_is_ignored() {
    let mut world = World::divided(7, THREE_COPIES, |_| ());
    world.elect(3);
    world.crash(1);
    world.outrun();
    world.start(1);
    let (point, late) = world.await_chunk();
    assert!(point.index <= world.replica(3).shard_map().truncation, "no replica that counts lacks it");
    world.assert_replicas_agree();
    world.cluster.step(NodeId(1), Input::Receive { from: NodeId(3), message: late });
    world.run(100);
    assert_eq!(world.snapshots(), 1);
}
