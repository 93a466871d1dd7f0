//! [`Nodes`]: the view of all nodes that drivers, incidents and checks have.

use std::time::Duration;

use synod_database::node::Node;
use synod_database::replica::Replica;
use synod_machine::NodeId;
use synod_sim::{ClusterView, Subject};
use synod_storage::kv::MemoryKv;

use super::guarded_reads::GuardedReplica;

/// The nodes of a world, without the type of its subject.
pub trait Nodes {
    /// The time since the start of the run.
    fn time(&self) -> Duration;
    /// A node that is up.
    fn node(&self, node: NodeId) -> Option<&Node>;
    /// All nodes, also those that are down.
    fn ids(&self) -> Vec<NodeId>;
    /// The replica of a node that is up.
    fn replica(&self, node: NodeId) -> Option<&Replica<MemoryKv>>;
    /// The number of durable records that were written to a node's log.
    fn records(&self, node: NodeId) -> u64;
}

impl<S: Subject<Machine = Node, Worker = GuardedReplica>> Nodes for ClusterView<'_, S> {
    fn time(&self) -> Duration {
        self.now().since_start()
    }

    fn node(&self, node: NodeId) -> Option<&Node> {
        self.machine(node)
    }

    fn ids(&self) -> Vec<NodeId> {
        self.nodes().collect()
    }

    fn replica(&self, node: NodeId) -> Option<&Replica<MemoryKv>> {
        Some(&self.worker(node)?.replica)
    }

    fn records(&self, node: NodeId) -> u64 {
        self.durable(node).map_or(0, |ticket| ticket.0)
    }
}
