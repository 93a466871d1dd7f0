//! The ways to connect a node with its replica.

use synod_database::{Done, Event, Job, Shard, ShardBoot, ShardConfig, ShardTimer, Timer};
use synod_machine::{Mono, Output};
use synod_storage::mvcc::{Operation, PutRequest};

use super::*;

#[test]
fn replicas_are_the_worker_of_a_node() {
    let mut world = founded(&THREE, &[FIRST]);
    let grant = Operation::LeaseGrant { id: 7, ttl_seconds: 60 };
    let commands = [
        (Command::Propose(grant), "applied at 1"),
        (Command::Propose(put("k", 7)), "applied at 2"),
        (read("k", Consistency::Linearizable), "1 found at 2"),
        (Command::LeaseRenew(7), "Some(60s)"),
        (Command::Persist, "completed"),
    ];
    for ((command, expected), node) in commands.into_iter().zip(THREE.into_iter().cycle()) {
        assert_eq!(summary(ask(&mut world, node, command)), expected);
    }
    let announced = world.events.iter().rev().find_map(|(.., event)| match event {
        Event::Role { group, leader, .. } => Some((*group, *leader)),
        Event::Configured { .. } => None,
    });
    let group = world.machine(ME).unwrap().group(FIRST).unwrap();
    assert_eq!((announced, group.lease_count()), (Some((FIRST, group.leader())), 1));
}

#[test]
fn a_change_that_is_too_large_is_refused_without_effect() {
    let mut world = founded(&[ME], &[FIRST]);
    let large = PutRequest { key: "k".into(), value: vec![0; 32 << 20].into(), ..PutRequest::default() };
    assert_eq!(summary(ask(&mut world, ME, Command::Propose(Operation::Put(large)))), "overloaded");
    assert_eq!(summary(ask(&mut world, ME, read("k", Consistency::Linearizable))), "0 found at 1");
}

/// A driver that knows nothing of shards, and so has no replica for their group.
struct OwnDriver {
    replicas: BTreeMap<GroupId, Replica<MemoryKv>>,
    reads: usize,
    persisted: raft::Index,
}

impl Environment<Node> for OwnDriver {
    fn work(&mut self, _: NodeId, _: Mono, job: Job, out: &mut Output<Node>) {
        match job {
            Job::Read { .. } => self.reads += 1,
            Job::Apply { .. } | Job::AwaitCompaction { .. } | Job::Snapshot { .. } | Job::Persist { .. } => {}
            Job::Watch { .. } | Job::WatchTaken { .. } | Job::WatchClosed { .. } => {}
        }
        let replica = self.replicas.get_mut(&job.group()).expect("a job of a known group");
        replica.work(job, out);
        while replica.idle(out) {}
        for done in &out.done {
            match done {
                Done::Persisted { point, .. } => self.persisted = point.index,
                Done::Applied { .. }
                | Done::Restored { .. }
                | Done::Listed { .. }
                | Done::Snapshot { .. } => {}
            }
        }
    }
}

#[test]
fn a_driver_looks_the_replica_up_by_the_group_of_a_job() {
    let replicas = [(FIRST, open(ME, FIRST, &[ME], MemoryKv::new()))];
    let node = node_of(ME, &replicas);
    let mut cluster =
        Cluster::with(OwnDriver { replicas: replicas.into(), reads: 0, persisted: raft::Index(0) });
    cluster.start(ME, node);
    let commands = [
        (Command::Propose(put("k", 0)), "applied at 2"),
        (read("k", Consistency::Linearizable), "1 found at 2"),
        (read("k", Consistency::Serializable), "1 found at 2"),
        (Command::Propose(Operation::Compact { revision: 2 }), "applied at 2"),
        (Command::AwaitCompaction(2), "completed"),
        (Command::Persist, "completed"),
    ];
    for (command, expected) in commands {
        assert_eq!(summary(ask(&mut cluster, ME, command)), expected);
    }
    let applied = cluster.machine(ME).unwrap().group(FIRST).unwrap().applied();
    assert_eq!((cluster.environment.reads, cluster.environment.persisted), (2, applied));
}

#[test]
fn the_first_release_calls_a_group_a_shard() {
    let replica = open(ME, FIRST, &[ME], MemoryKv::new());
    let (config, boot): (_, ShardBoot) = (ShardConfig::new(raft::Config::default()), replica.boot().unwrap());
    let mut world = world();
    world.environment.0.insert(ME, Replicas::new([(FIRST, replica)]));
    world.start(ME, Node::new(NodeConfig { me: ME, groups: vec![(FIRST, config, boot)] }));
    ask(&mut world, ME, Command::Propose(Operation::LeaseGrant { id: 7, ttl_seconds: 60 }));
    pass(&mut world, 10_000);
    let is_for_leases = |timer: &Timer| match timer {
        Timer::Shard(group, ShardTimer::Lease) => *group == FIRST,
        Timer::Shard(_, ShardTimer::Request | ShardTimer::Resend) | Timer::Raft(..) => false,
    };
    assert!(world.nodes[&ME].timers.keys().any(is_for_leases));
    pass(&mut world, 60_000);
    let shard: &Shard = world.machine(ME).unwrap().shard(FIRST).unwrap();
    assert_eq!((shard.leader(), shard.lease_count()), (Some(ME), 0));
}
