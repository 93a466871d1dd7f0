//! [`ReplicaComparison`]: compares replicas with the oracle and with each other. At the same
//! applied index, all must have the same state. In a divided keyspace that is the shared state, and
//! the keys of the shards that a member holds.
//!
//! A comparison reads the whole store. So it is made from time to time, and always after a restart,
//! after a snapshot was installed, and at the end.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use synod_database::replica::Replica;
use synod_machine::{Fingerprint, NodeId};
use synod_sim::Violation;
use synod_storage::kv::{MemoryKv, MemorySnapshot};
use synod_storage::mvcc::View;

use super::nodes::Nodes;
use super::oracle::{IN_MEMORY, Oracle, differs};
use super::properties::EQUAL_REPLICAS;
use super::rot_orders::is_sound;
use super::shards::copies;

/// The number of results of a node's worker between two comparisons.
const ANSWERS_BETWEEN: u32 = 150;

/// The comparisons so far.
#[derive(Default)]
pub struct ReplicaComparison {
    answers: BTreeMap<NodeId, u32>,
    /// The first hash of the whole state seen at each applied index, with its node.
    hashes: BTreeMap<u64, (NodeId, u64)>,
    /// The number of comparisons.
    pub made: u64,
}

impl ReplicaComparison {
    /// Whether a node's replica should be compared now.
    pub fn due(&mut self, node: NodeId) -> bool {
        let answers = self.answers.entry(node).or_default();
        *answers += 1;
        answers.is_multiple_of(ANSWERS_BETWEEN)
    }

    /// Forgets hashes that are too old for comparisons.
    pub fn forget(&mut self, oracle: &Oracle) {
        self.hashes.retain(|applied, _| oracle.view(*applied).is_some());
    }

    /// Forgets the hashes of a cluster that has ended.
    pub fn begin_epoch(&mut self) {
        self.hashes.clear();
    }

    /// Compares the replica of a node with the oracle, if the node is up and not damaged.
    pub fn compare(&mut self, oracle: &Oracle, nodes: &dyn Nodes, node: NodeId) -> Result<(), Violation> {
        let Some(replica) = nodes.replica(node).filter(|replica| is_sound(replica)) else { return Ok(()) };
        let violation = |sentence: String| Err(Violation::new(EQUAL_REPLICAS, [node], sentence));
        let view = replica.view();
        let applied = view.applied_index();
        if applied > oracle.applied() {
            let sentence =
                format!("{node} has applied entry {applied}, and only {} are committed", oracle.applied());
            return violation(sentence);
        }
        let Some(truth) = oracle.view(applied) else { return Ok(()) };
        self.made += 1;
        if let Err(difference) = oracle.administration.check(replica) {
            return violation(format!("after entry {applied} {node} {difference}"));
        }
        let is_divided = replica.is_divided();
        let whole = if is_divided { hash_shared(replica) } else { view.hash().expect(IN_MEMORY) };
        if !is_divided && self.hashes.get(&applied).is_some_and(|(_, known)| *known == whole) {
            // The first replica with this state was compared with the oracle.
            return Ok(());
        }
        let (users, permissions) = (replica.auth().version(), oracle.permissions().after(applied));
        let revisions = |of: &View<MemorySnapshot>| (of.revision(), of.compacted());
        let in_keys = || {
            if !is_divided {
                return differs("hash of keys", view.hash_kv(0), truth.hash_kv(0));
            }
            replica.held_keys().spans().iter().find_map(|span| copies::difference(span, &view, truth))
        };
        let difference = differs("newest and compacted revision", revisions(&view), revisions(truth))
            .or_else(in_keys)
            .or_else(|| differs("leases", view.leases(), truth.leases()))
            .or_else(|| differs("switch of users", users.enabled, permissions.enabled))
            .or_else(|| differs("revision of users", users.revision, permissions.revision));
        if let Some(difference) = difference {
            return violation(format!("after entry {applied} {node} {difference}"));
        }
        self.compare_whole(node, applied, whole)
    }

    /// Compares the whole state, including sessions and members, with another replica's at the same
    /// index.
    fn compare_whole(&mut self, node: NodeId, applied: u64, hash: u64) -> Result<(), Violation> {
        if applied == 0 {
            return Ok(());
        }
        let (first, known) = *self.hashes.entry(applied).or_insert((node, hash));
        if known == hash {
            return Ok(());
        }
        let sentence = format!(
            "after entry {applied} {first} and {node} hold equal keys and leases, but differ in sessions, members, shards or position"
        );
        Err(Violation::new(EQUAL_REPLICAS, [first, node], sentence))
    }
}

/// Hashes the state that all members of a divided keyspace share, beside leases and users.
fn hash_shared(replica: &Replica<MemoryKv>) -> u64 {
    let mut hasher = Fingerprint::default();
    (replica.sessions(), replica.shard_map()).hash(&mut hasher);
    format!("{:?}", (replica.point(), replica.member_list(), replica.attributes())).hash(&mut hasher);
    hasher.finish()
}
