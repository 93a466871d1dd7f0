//! Programs that were written for the releases up to 0.1.2. Of the database they use only what
//! these releases had, except where they meet the successors.

#![allow(deprecated)]

mod conversions;
mod embedding;
mod mixed;
mod restarts;
mod shards;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::{
    Answer, Command, Consistency, GroupConfig, GroupId, Node, NodeConfig, Refusal, Replica, ReplicaConfig,
    Replicas, Reply, raft,
};
use synod_machine::{Input, NodeId};
use synod_sim::manual::{Cluster, Environment, Workers};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::Revision;

use crate::common::{ME, PEER, get, put};

const FIRST: GroupId = GroupId(0);
const THREE: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

type World = Cluster<Node, Workers<Replicas<MemoryKv>>>;

fn world() -> World {
    Cluster::with(Workers(BTreeMap::new())).seeded(1)
}

/// A replica that makes its entries durable after every few, so that the log is truncated soon.
fn open(me: NodeId, group: GroupId, voters: &[NodeId], engine: MemoryKv) -> Replica<MemoryKv> {
    let bootstrap = raft::Configuration::of(voters.iter().copied());
    let config = ReplicaConfig { persist_entries: 5, ..ReplicaConfig::new(me, group, bootstrap) };
    Replica::open(config, engine).unwrap()
}

/// A node that starts from the state of its replicas.
fn node_of(me: NodeId, replicas: &[(GroupId, Replica<MemoryKv>)]) -> Node {
    let config = || GroupConfig::new(raft::Config { retained_entries_max: 2, ..raft::Config::default() });
    let groups = replicas.iter().map(|(id, replica)| (*id, config(), replica.boot().unwrap())).collect();
    let mut node = Node::new(NodeConfig { me, groups });
    replicas.iter().for_each(|(id, replica)| node.remember(*id, replica.remembered()));
    node
}

fn start(world: &mut World, me: NodeId, replicas: Vec<(GroupId, Replica<MemoryKv>)>) {
    let node = node_of(me, &replicas);
    world.environment.0.insert(me, Replicas::new(replicas));
    world.start(me, node);
}

/// New members with these groups, which are connected and have had time to elect leaders.
fn founded(voters: &[NodeId], groups: &[GroupId]) -> World {
    let mut world = world();
    for me in voters.iter().copied() {
        let replicas = groups.iter().map(|id| (*id, open(me, *id, voters, MemoryKv::new())));
        start(&mut world, me, replicas.collect());
    }
    for (me, peer) in voters.iter().flat_map(|me| voters.iter().map(move |peer| (*me, *peer))) {
        if me != peer {
            world.step(me, Input::Link { peer, up: true });
        }
    }
    pass(&mut world, 5_000);
    world
}

fn pass(cluster: &mut Cluster<Node, impl Environment<Node>>, millis: u64) {
    cluster.run(Duration::from_millis(millis), |_| ());
}

#[track_caller]
fn ask(cluster: &mut Cluster<Node, impl Environment<Node>>, node: NodeId, command: Command) -> Reply {
    let id = cluster.command(node, command);
    for _ in 0..1_000 {
        if let Some(reply) = cluster.reply(id) {
            return reply.clone();
        }
        pass(cluster, 10);
    }
    panic!("expected a reply within ten seconds")
}

fn read(key: &'static str, consistency: Consistency) -> Command {
    Command::Read { query: get(key), consistency }
}

/// A reply in a few words. Like any program of these releases, this has no arm for new variants.
fn summary(reply: Reply) -> String {
    let at = |text: String, revision: Revision| format!("{text} at {revision}");
    match reply {
        Reply::Applied { revision, outcome } => at(outcome.map(|_| "applied".into()).unwrap(), revision),
        Reply::Read { revision, answer: Ok(Answer::Range(range)) } => {
            at(format!("{} found", range.kvs.len()), revision)
        }
        Reply::Read { revision, answer } => at(format!("{answer:?}"), revision),
        Reply::Lease(time) => format!("{:?}", time.map(|time| time.granted)),
        Reply::Watch(output) => format!("{output:?}"),
        Reply::Membership(result) => format!("{result:?}"),
        Reply::Completed => "completed".into(),
        Reply::Denied(error) => error.to_string(),
        Reply::Refused(Refusal::TimedOut { .. }) => "timed out".into(),
        Reply::Refused(Refusal::Overloaded) => "overloaded".into(),
        Reply::Refused(Refusal::BadTarget | Refusal::NotLeader) => "no transfer".into(),
        Reply::Refused(Refusal::Outdated(member)) => format!("{member} is outdated"),
    }
}
