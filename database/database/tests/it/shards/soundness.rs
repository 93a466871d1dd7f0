//! Replicas that are in touch, but cannot serve.

use synod_database::shard_map::Condition;
use synod_sim::manual::InFlight;

use super::*;

impl World {
    /// Lets time pass while the replicas of the `busy` members do no job.
    fn run_while_busy(&mut self, busy: &[u64], millis: u64) {
        self.cluster.work_at_once = false;
        for _ in 0..millis {
            self.cluster.run(Duration::from_millis(1), |_| ());
            for id in self.up().into_iter().filter(|id| !busy.contains(&id.0)) {
                while self.cluster.work(id) {}
            }
        }
    }

    fn end_jobs(&mut self) {
        self.run_while_busy(&[], 1);
        self.cluster.work_at_once = true;
    }
}

// Guarantee (shards): A replica that is behind is asked last.
#[test]
fn a_replica_without_a_leader_delays_no_read() {
    for cut_off in [2, 3, 4] {
        let mut world = World::divided(1, SPREAD, |_| ());
        world.elect(1);
        let others = (1..=4).filter(|id| *id != cut_off).map(NodeId);
        world.cluster.cut.extend(others.map(|id| (id, NodeId(cut_off))));
        world.change(5, put("a", 0));
        // Member 5 still passes the leader's entries on, unless their messages are lost.
        for _ in 0..40 {
            world.cluster.network.retain(|it| it.to.0 != cut_off || matches!(it.message, Message::Shards(_)));
            world.run(100);
        }
        for _ in 0..10 {
            world.change(5, put("d", 0));
            let began = world.cluster.now;
            assert_eq!(world.list(5, KeyRange::key("d")).count, 1);
            assert!(world.cluster.now.since(began) < Duration::from_millis(100));
        }
    }
}

// Guarantee (shards): Replicas that a long job keeps busy do not count as absent: requests wait for
// them, and do not fail.
#[test]
fn busy_is_not_absent() {
    let mut world = World::divided(2, &[("", &[2, 3]), ("c", &[1, 4])], |_| ());
    world.elect(1);
    world.change(5, put("a", 0));
    world.run_while_busy(&[2, 3], 500);
    let read = world.send(5, read("a"));
    world.run_while_busy(&[2, 3], 4_000);
    assert_eq!(
        (world.replica(5).condition_of(NodeId(2)), world.cluster.reply(read)),
        (Condition::Behind, None)
    );
    world.end_jobs();
    assert!(matches!(world.wait(read), Reply::Read { answer: Ok(_), .. }));
    world.run_until("a sound replica", |world| world.replica(5).condition_of(NodeId(2)) == Condition::Sound);
    world.run_while_busy(&[2], 33_000);
    assert_eq!(world.replica(5).condition_of(NodeId(2)), Condition::Absent, "its disk may hang");
}

// Guarantee (shards): Writers wait for the replicas of their own shard, and for no others.
#[test]
fn a_writer_gets_only_so_far_ahead() {
    let ahead = |flaw| {
        let shards: Shards = &[("", &[2, 3]), ("c", &[1, 4])];
        let mut world =
            World::divided(3, shards, |config| (config.lag_entries_min, config.flaw) = (20, flaw));
        world.elect(1);
        world.run(2_000);
        let mut puts = vec![world.send(5, Command::Propose(Change::Store(put("a", 0))))];
        for _ in 0..100 {
            world.run_while_busy(&[2, 3], 10);
            if world.cluster.reply(puts[puts.len() - 1]).is_some() {
                puts.push(world.send(5, Command::Propose(Change::Store(put("a", 0)))));
            }
        }
        let other = world.send(5, Command::Propose(Change::Store(put("d", 0))));
        world.run_while_busy(&[2, 3], 50);
        assert!(world.cluster.reply(other).is_some());
        world.end_jobs();
        assert!(puts.iter().all(|id| matches!(world.wait(*id), Reply::Applied { outcome: Ok(_), .. })));
        puts.len()
    };
    assert!(ahead(None) <= 25 && ahead(Some(ShardFlaw::WritersOutrunReplicas)) > 40);
}

// Guarantee (shards): A member knows when it reaches no replica of a shard that the leader reaches.
#[test]
fn a_member_knows_that_it_is_cut_off_from_a_shard() {
    let mut world = World::divided(4, &[("", &[1, 2, 3]), ("c", &[4])], |_| ());
    world.elect(1);
    world.cluster.cut.extend([(NodeId(4), NodeId(5)), (NodeId(5), NodeId(4))]);
    world.run_until("a member that is cut off", |world| world.replica(5).is_cut_off());
    assert!((1..=4).all(|id| !world.replica(id).is_cut_off()));
    assert!(!world.replica(5).is_lost(1), "the others hear its replica");
    // Another member would serve these keys no better.
    world.crash(4);
    world.run_until("a member like the others", |world| !world.replica(5).is_cut_off());
    world.run_until("a lost shard", |world| world.replica(5).is_lost(1));
}

#[test]
fn a_late_report_from_a_lost_disk_does_not_hide_the_new_ones() {
    let mut world = World::divided(5, SPREAD, |_| ());
    world.elect(1);
    for _ in 0..3 {
        world.crash(5);
        world.start(5);
    }
    world.run(3_000);
    let is_report = |it: &&InFlight<Message>| (it.from.0, it.to.0) == (5, 1) && shard_bytes(&it.message) > 0;
    let mut late = Vec::new();
    world.cluster.run(Duration::from_secs(2), |it| late.extend(it.network.iter().filter(is_report).cloned()));
    world.wipe(5);
    world.start_with(5, |config| config.recovers = true);
    world.run(1);
    late.into_iter().for_each(|message| _ = world.cluster.receive(message));
    world.fill("a", 3);
    world.run(10_000);
    assert_eq!(world.replica(1).condition_of(NodeId(5)), Condition::Sound);
}
