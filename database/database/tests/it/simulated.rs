//! A simulated cluster of whole nodes, which start, crash and lose their disks.

use std::collections::BTreeMap;

use synod_machine::{NodeId, Output};
use synod_sim::manual::{Cluster, Environment, InFlight};
use synod_storage::kv::MemoryKv;

use crate::common::*;

pub type Nodes = Cluster<Node, Stores>;

/// The data of each node, besides its log.
#[derive(Default)]
pub struct Stores {
    /// The replicas of nodes that are up.
    pub replicas: BTreeMap<NodeId, Replica<MemoryKv>>,
    /// The engines of nodes that are down.
    pub engines: BTreeMap<NodeId, MemoryKv>,
}

impl Environment<Node> for Stores {
    fn work(&mut self, node: NodeId, now: Mono, job: Job, out: &mut Output<Node>) {
        self.replicas.get_mut(&node).expect("a replica for each node").work(now, job, out);
    }
}

/// A cluster without nodes.
pub fn seeded(seed: u64) -> Nodes {
    Cluster::with(Stores::default()).seeded(seed)
}

/// Starts a node on what its disk has.
pub fn start(cluster: &mut Nodes, me: NodeId, replica_config: ReplicaConfig, node_config: NodeConfig) {
    let engine = cluster.environment.engines.remove(&me).unwrap_or_default();
    let replica = Replica::open(replica_config, engine).unwrap();
    let node = Node::new(node_config, replica.start_state().unwrap());
    cluster.environment.replicas.insert(me, replica);
    cluster.start(me, node);
}

/// The faults and lookups of a test's world that has such a cluster.
pub trait Simulated {
    /// How its tests name a node.
    type Id: Copy;

    fn node_id(id: Self::Id) -> NodeId;

    fn cluster(&self) -> &Nodes;

    fn cluster_mut(&mut self) -> &mut Nodes;

    /// A power cut. The other members notice it only by the silence.
    fn crash(&mut self, id: Self::Id) {
        let id = Self::node_id(id);
        let cluster = self.cluster_mut();
        cluster.crash(id, 0);
        let mut engine = cluster.environment.replicas.remove(&id).unwrap().into_engine();
        engine.crash(0);
        cluster.environment.engines.insert(id, engine);
    }

    /// Crashes a node, and loses its disk.
    fn wipe(&mut self, id: Self::Id) {
        self.crash(id);
        let id = Self::node_id(id);
        let cluster = self.cluster_mut();
        cluster.wipe(id);
        cluster.environment.engines.remove(&id);
    }

    /// Removes the changes that are on their way to a leader from the network, and returns them.
    fn intercept_changes(&mut self) -> Vec<InFlight<Message>> {
        let is_change = |sent: &mut InFlight<Message>| matches!(sent.message, Message::Forward(_));
        self.cluster_mut().network.extract_if(.., is_change).collect()
    }

    /// Runs until a change is on its way to a leader, and intercepts it.
    fn intercept_next_change(&mut self) -> InFlight<Message> {
        for _step in 0..100_000 {
            if let Some(sent) = self.intercept_changes().pop() {
                return sent;
            }
            assert!(self.cluster_mut().advance());
        }
        panic!("expected a change on its way to a leader")
    }

    fn up(&self) -> Vec<NodeId> {
        self.cluster().machines().map(|(id, _)| id).collect()
    }

    fn group(&self, id: Self::Id) -> &Node {
        self.cluster().machine(Self::node_id(id)).unwrap()
    }

    fn replica(&self, id: Self::Id) -> &Replica<MemoryKv> {
        &self.cluster().environment.replicas[&Self::node_id(id)]
    }
}
