//! Clusters whose keys are divided into shards.

mod abandonment;
mod backups;
mod copies;
mod damage;
mod decisions;
mod force;
mod members;
mod planner;
mod requests;
mod soundness;
mod truncation;
mod watches;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_database::auth::Caller;
use synod_database::shard_map::{AutoMode, ShardChange, ShardError};
use synod_machine::{Input, NodeId, Output, RequestId};
use synod_storage::mvcc::{KeyRange, Operation, Outcome, RangeRequest, RangeResponse};

use crate::common::*;
use crate::simulated::{self, Nodes, Simulated};

/// The shards of a plan: the first key of each, and the members that shall hold it.
type Shards<'s> = &'s [(&'static str, &'s [u64])];

/// Five voters. Member 5 holds nothing, and no other member holds all keys.
const SPREAD: Shards = &[("", &[1, 2, 3]), ("c", &[2, 3, 4]), ("f", &[1, 4])];

struct World {
    cluster: Nodes,
    members: Vec<NodeId>,
    sharding: ShardingConfig,
    /// The quota with which a member starts, if it has one.
    quotas: BTreeMap<NodeId, u64>,
}

impl Simulated for World {
    type Id = u64;

    fn node_id(id: u64) -> NodeId {
        NodeId(id)
    }

    fn cluster(&self) -> &Nodes {
        &self.cluster
    }

    fn cluster_mut(&mut self) -> &mut Nodes {
        &mut self.cluster
    }
}

impl World {
    /// Five voters with a leader, and a whole keyspace.
    fn new(seed: u64, configure: impl FnOnce(&mut ShardingConfig)) -> World {
        let mut sharding = ShardingConfig::default();
        configure(&mut sharding);
        let cluster = simulated::seeded(seed);
        let members: Vec<NodeId> = (1..=5).map(NodeId).collect();
        let mut world = World { cluster, members: members.clone(), sharding, quotas: BTreeMap::new() };
        members.iter().for_each(|id| world.start(id.0));
        world.leader();
        world
    }

    /// Sixty shards from `k00` to `k59`, which members 1 to 4 hold in turns.
    fn finely_divided(seed: u64) -> World {
        const HOLDERS: [&[u64]; 4] = [&[1, 2, 3], &[2, 3, 4], &[1, 3, 4], &[1, 2, 4]];
        let shard =
            |rank: usize| (if rank == 0 { "" } else { &*format!("k{rank:02}").leak() }, HOLDERS[rank % 4]);
        World::divided(seed, &Vec::from_iter((0..60).map(shard)), |_| ())
    }

    fn divided(seed: u64, shards: Shards, configure: impl FnOnce(&mut ShardingConfig)) -> World {
        let mut world = World::new(seed, configure);
        assert_eq!(world.plan(shards), Reply::Completed);
        world.settle();
        world
    }

    /// Starts a node on what its disk has.
    fn start(&mut self, id: u64) {
        self.start_with(id, |_| ());
    }

    fn start_with(&mut self, id: u64, prepare: fn(&mut NodeConfig)) {
        let me = NodeId(id);
        let mut replica_config = config(me, &self.members);
        replica_config.persist_entries = 5;
        replica_config.sharding = self.sharding.clone();
        replica_config.quota_bytes_max = self.quotas.get(&me).copied().unwrap_or_default();
        let raft = raft::Config { retained_entries_max: 5, ..raft::Config::default() };
        let config = changed(NodeConfig::new(me, GroupConfig::new(raft)), prepare);
        simulated::start(&mut self.cluster, me, replica_config, config);
        for peer in self.up().into_iter().filter(|peer| *peer != me) {
            self.cluster.step(me, Input::Link { peer, up: true });
            self.cluster.step(peer, Input::Link { peer: me, up: true });
        }
    }

    fn run(&mut self, millis: u64) {
        self.cluster.run(Duration::from_millis(millis), |_| ());
        self.up().into_iter().for_each(|id| self.idle(id));
        assert_eq!(self.cluster.violation, None);
    }

    /// Lets a replica do all the work that can wait.
    fn idle(&mut self, id: NodeId) {
        let (replica, mut out) = (self.cluster.environment.replicas.get_mut(&id).unwrap(), Output::default());
        while replica.idle(Mono::ZERO, &mut out) {}
        let now = self.cluster.now;
        self.cluster
            .replies
            .extend(out.replies.into_iter().map(|(request, reply)| (now, id, request, reply)));
        out.done.into_iter().for_each(|done| self.cluster.step(id, Input::Done(done)));
    }

    /// Runs until a condition holds, for at most a minute.
    #[track_caller]
    fn run_until(&mut self, expected: &str, holds: impl Fn(&World) -> bool) {
        let deadline = self.cluster.now + Duration::from_secs(60);
        while !holds(self) {
            assert!(self.cluster.now < deadline, "expected within a minute: {expected}");
            self.run(5);
        }
    }

    fn leader(&mut self) -> u64 {
        let find =
            |world: &World| world.up().into_iter().find(|id| world.group(id.0).raft().is_established());
        self.run_until("a leader", |world| find(world).is_some());
        find(self).unwrap().0
    }

    /// Sends a command through a node, without waiting.
    fn send(&mut self, node: u64, command: Command) -> RequestId {
        self.cluster.command(NodeId(node), command)
    }

    #[track_caller]
    fn wait(&mut self, id: RequestId) -> Reply {
        self.run_until("a reply", |world| world.cluster.reply(id).is_some());
        self.cluster.reply(id).unwrap().clone()
    }

    #[track_caller]
    fn ask(&mut self, node: u64, command: Command) -> Reply {
        let id = self.send(node, command);
        self.wait(id)
    }

    #[track_caller]
    fn change(&mut self, node: u64, operation: Operation) -> Outcome {
        match self.ask(node, Command::Propose(Change::Store(operation))) {
            Reply::Applied { outcome: Ok(outcome), .. } => outcome,
            reply => panic!("expected an outcome, found {reply:?}"),
        }
    }

    #[track_caller]
    fn list(&mut self, node: u64, range: KeyRange) -> RangeResponse {
        let query = Query::Range(RangeRequest { range, ..RangeRequest::default() });
        match self.ask(node, Command::Read { query, consistency: Consistency::Linearizable }) {
            Reply::Read { answer: Ok(Answer::Range(response)), .. } => response,
            reply => panic!("expected keys, found {reply:?}"),
        }
    }

    /// Runs until a condition holds. Returns the messages between replicas that were sent meanwhile.
    #[track_caller]
    fn traffic_until(&mut self, expected: &str, holds: impl Fn(&World) -> bool) -> Vec<Message> {
        let (deadline, mut sent) = (self.cluster.now + Duration::from_secs(60), BTreeMap::new());
        while !holds(self) {
            assert!(self.cluster.now < deadline, "expected within a minute: {expected}");
            for it in self.cluster.network.iter().filter(|it| matches!(it.message, Message::Shards(_))) {
                sent.entry(it.id).or_insert_with(|| it.message.clone());
            }
            self.cluster.advance();
        }
        sent.into_values().collect()
    }

    /// Proposes a plan through the leader.
    fn plan(&mut self, shards: Shards) -> Reply {
        let leader = self.leader();
        // The planner would give such a shard further copies at once.
        if shards.iter().any(|(_, members)| members.len() == 1) {
            self.ask(
                leader,
                Command::Propose(Change::Shards(Caller::Member, ShardChange::Auto(AutoMode::Off))),
            );
        }
        let mut plan = self.replica(leader).shard_map().unchanged();
        let ids = |members: &[u64]| members.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        plan.shards = shards.iter().map(|(start, members)| ((*start).into(), ids(members))).collect();
        self.ask(leader, Command::Propose(Change::Shards(Caller::Member, ShardChange::Plan(plan))))
    }

    /// Runs until all members that are up know that each shard is where it shall be.
    #[track_caller]
    fn settle(&mut self) {
        let leader = self.leader();
        let planned = self.replica(leader).shard_map().planned;
        self.run_until("replicas that equal the targets", |world| {
            world.up().into_iter().map(|id| world.replica(id.0).shard_map()).all(|map| {
                map.planned == planned && map.shards.iter().all(|shard| shard.replicas == shard.target)
            })
        });
    }
}

/// The size of a message between replicas; 0 for any other.
fn shard_bytes(message: &Message) -> usize {
    if matches!(message, Message::Shards(_)) { crate::bytes::message_bytes(message).len() } else { 0 }
}

fn refused(error: ShardError) -> Reply {
    Reply::ShardError(error)
}
