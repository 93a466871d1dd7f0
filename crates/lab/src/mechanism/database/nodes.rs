//! [`Nodes`]: the view of all nodes that drivers, incidents and checks have.

use std::time::Duration;

use synod_database::{Group, GroupId, Node, Replica};
use synod_machine::NodeId;
use synod_sim::{ClusterView, Subject};
use synod_storage::kv::MemoryKv;

use super::guarded_reads::GuardedReplicas;

/// The group that has all keys.
pub const GROUP: GroupId = GroupId(0);
/// The id of a replica that follows the log without being a member.
pub const OUTSIDER: NodeId = NodeId(u64::MAX);

/// The nodes of a world, without the type of its subject.
pub trait Nodes {
    /// The time since the start of the run.
    fn time(&self) -> Duration;
    /// A node that is up.
    fn node(&self, node: NodeId) -> Option<&Node>;
    /// The group of a node that is up.
    fn group(&self, node: NodeId) -> Option<&Group>;
    /// The replica of a node that is up.
    fn replica(&self, node: NodeId) -> Option<&Replica<MemoryKv>>;
    /// The number of durable records that were written to a node's log.
    fn records(&self, node: NodeId) -> u64;
}

impl<S: Subject<Machine = Node, Worker = GuardedReplicas>> Nodes for ClusterView<'_, S> {
    fn time(&self) -> Duration {
        self.now().since_start()
    }

    fn node(&self, node: NodeId) -> Option<&Node> {
        self.machine(node)
    }

    fn group(&self, node: NodeId) -> Option<&Group> {
        self.machine(node)?.group(GROUP)
    }

    fn replica(&self, node: NodeId) -> Option<&Replica<MemoryKv>> {
        self.worker(node)?.replicas.get(GROUP)
    }

    fn records(&self, node: NodeId) -> u64 {
        self.durable(node).map_or(0, |ticket| ticket.0)
    }
}
