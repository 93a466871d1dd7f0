//! [`ReplicaComparison`]: compares replicas with the oracle and with each other. At the same
//! applied index, all must have the same state.
//!
//! A comparison reads the whole store. So it is made from time to time, and always after a restart,
//! after a snapshot was installed, and at the end.

use std::collections::BTreeMap;

use synod_database::{GroupId, Replicas};
use synod_machine::NodeId;
use synod_sim::Violation;
use synod_storage::kv::MemoryKv;

use super::oracle::Oracle;

const PROPERTY: &str = "replicas are equal at equal applied index";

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

    /// Compares a replica with the oracle.
    pub fn compare(
        &mut self,
        oracle: &Oracle,
        node: NodeId,
        worker: &Replicas<MemoryKv>,
    ) -> Result<(), Violation> {
        let Some(replica) = worker.get(GroupId::default()) else { return Ok(()) };
        let violation = |sentence: String| Err(Violation::new(PROPERTY, [node], sentence));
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
        let whole = view.hash().expect("an engine in memory can be read");
        if self.hashes.get(&applied).is_some_and(|(_, known)| *known == whole) {
            // The first replica with this state was compared with the oracle.
            return Ok(());
        }
        if (view.revision(), view.compacted()) != (truth.revision(), truth.compacted()) {
            return violation(format!(
                "{node} is at revision {}, compacted {}, after entry {applied}; it should be at {}, compacted {}",
                view.revision(),
                view.compacted(),
                truth.revision(),
                truth.compacted()
            ));
        }
        let (found, expected) = (view.hash_kv(0), truth.hash_kv(0));
        if found != expected {
            let sentence = format!(
                "after entry {applied} {node} holds other keys than it should: {found:?} and not {expected:?}"
            );
            return violation(sentence);
        }
        if view.leases() != truth.leases() {
            let sentence = format!(
                "after entry {applied} {node} has the leases {:?} and not {:?}",
                view.leases(),
                truth.leases()
            );
            return violation(sentence);
        }
        let (found, expected) = (replica.auth().version(), oracle.permissions().after(applied));
        if (found.enabled, found.revision) != (expected.enabled, expected.revision) {
            return violation(format!(
                "after entry {applied} {node} checks requests with the users of {found:?}; enabled should be {}, and the revision {}",
                expected.enabled, expected.revision
            ));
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
            "after entry {applied} {first} and {node} hold equal keys and leases, but differ in sessions, members or place"
        );
        Err(Violation::new(PROPERTY, [first, node], sentence))
    }
}
