//! Members that have lost data: what the guard makes of them, and what the checks know.

use synod_database::guard::{Condition, Situation, Verdict};
use synod_database::node::{Node, NodeConfig};
use synod_database::replica::Replica;
use synod_machine::NodeId;
use synod_sim::Violation;
use synod_storage::kv::MemoryKv;

use super::directory::Loss;
use super::{Driver, DriverFlaw, Start};
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::properties::ADMISSION;

impl Driver {
    /// Whether a node lacks data that it once had.
    pub fn has_lost_data(&self, node: NodeId) -> bool {
        self.directories[&node].loss.is_some()
    }

    /// Whether it also acts as if it had all.
    pub fn is_impostor(&self, node: NodeId) -> bool {
        self.directories[&node].loss == Some(Loss::Unnoticed)
    }

    pub(super) fn is_recovering(&self, node: NodeId) -> bool {
        self.directories[&node].guard.condition != Condition::Sound
    }

    /// Prepares a node for its start. Returns whether that is the first without a vote since a
    /// loss.
    pub fn set_up_recovery(&mut self, node: &mut NodeConfig) -> bool {
        let me = node.me;
        if !self.is_recovering(me) {
            return false;
        }
        (node.recovers, node.remnant) = (true, self.remnant.take());
        if let Some(DriverFlaw::Recovery(flaw)) = self.flaw {
            node.recovery_flaw = Some(flaw);
        }
        self.count("start.without a vote");
        self.directory(me).loss.replace(Loss::Noticed) == Some(Loss::Unnoticed)
    }

    pub(super) fn situation(&self, view: &dyn Nodes, node: NodeId) -> Situation {
        let mut situation = Situation::default();
        situation.records = view.records(node);
        if let Some((group, replica)) = view.node(node).zip(view.replica(node)) {
            situation.last = group.raft().log().last();
            situation.committed_at_start = self.processes[&node].applied_at_start;
            situation.committed = group.raft().commit().max(situation.committed_at_start);
            situation.has_leader = group.leader().is_some();
            situation.voters.clone_from(&replica.point().configuration.voters);
        }
        situation
    }

    /// Does what the verdict of a node about a peer's greeting demands.
    pub(super) fn follow(&mut self, node: NodeId, peer: NodeId, verdict: Verdict) {
        let start = match verdict {
            Verdict::Recover(_) => Some(Start::Ordinary),
            Verdict::SetAside(_) => Some(Start::Rejoined),
            Verdict::Foreign => None,
            _ => return,
        };
        if !self.has_lost_data(node) && (start.is_some() || !self.has_lost_data(peer)) {
            let sentence = format!("{node} has all its data, and {peer} refuses it: {verdict:?}");
            self.violation = Some(Violation::new(ADMISSION, [node, peer], sentence));
        } else if let Some(start) = start {
            self.count("peers.losses noticed");
            self.restart(node, start);
        }
    }

    /// Notes the members that have caught up.
    pub(super) fn finish_recoveries(&mut self, view: &dyn Nodes) {
        let noticed = self.directories.iter().filter(|(_, directory)| directory.loss == Some(Loss::Noticed));
        for node in noticed.map(|(node, _)| *node).collect::<Vec<_>>() {
            if self.is_recovering(node)
                && let Some(barrier) = view.node(node).and_then(Node::recovered_at)
            {
                self.directory(node).guard.reinstate(barrier);
                self.count("members.recovered");
            }
            if self.is_recovering(node) && view.node(node).is_some_and(Node::has_restored_log) {
                self.directory(node).guard.note_log_restored();
                self.count("members.logs restored");
                self.restart(node, Start::Ordinary);
            }
            if !self.is_recovering(node) && view.replica(node).is_some_and(has_its_shards) {
                self.directory(node).loss = None;
            }
        }
    }
}

/// Whether a member has all shards on disk of which it is a replica.
fn has_its_shards(replica: &Replica<MemoryKv>) -> bool {
    let (map, (persisted, held)) = (replica.shard_map(), replica.persisted_keys());
    let mut own = map.iter().filter(|(_, shard)| shard.replicas.contains(&replica.node()));
    // An idle member without shards has no reason to persist the last entries.
    let is_recent = persisted >= map.truncation.max(map.planned);
    !map.is_divided() || own.all(|(span, _)| is_recent && held.covers(&span))
}
