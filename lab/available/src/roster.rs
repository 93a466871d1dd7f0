//! The list of a group's members.
//!
//! Rosters merge by taking the later stage of each member, so all nodes reach the same one in any
//! order. Removed members stay listed, or an old roster would put them back on the ring.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;
use synod_protocols::merkle::{Digest, digest_of};

use crate::api::Stage;

/// The members of a group. It is empty on a node that has not joined one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Roster {
    /// Keeps apart groups that were founded separately.
    group: Digest,
    pub replicas: u8,
    stages: BTreeMap<NodeId, Stage>,
}

impl Roster {
    pub fn found(founders: &[NodeId], replicas: u8) -> Roster {
        let stages: BTreeMap<_, _> = founders.iter().map(|node| (*node, Stage::Active)).collect();
        Roster { group: digest_of(&(&stages, replicas)), replicas, stages }
    }

    pub fn is_empty(&self) -> bool {
        self.stages.is_empty()
    }

    pub fn is_foreign_to(&self, other: &Roster) -> bool {
        !self.is_empty() && !other.is_empty() && self.group != other.group
    }

    pub fn stage(&self, node: NodeId) -> Option<Stage> {
        self.stages.get(&node).copied()
    }

    pub fn has(&self, node: NodeId) -> bool {
        self.stage(node).is_some_and(|stage| stage != Stage::Removed)
    }

    /// The members that are not removed.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, Stage)> {
        self.stages.iter().map(|(node, stage)| (*node, *stage)).filter(|(_, stage)| *stage != Stage::Removed)
    }

    /// The members on the ring: the active ones. Leaves that did not see each other may have left
    /// none, and then those that leave stay until a node joins.
    pub fn ring(&self) -> impl Iterator<Item = NodeId> {
        let earliest = self.members().map(|(_, stage)| stage).min();
        self.members().filter(move |(_, stage)| Some(*stage) == earliest).map(|(node, _)| node)
    }

    pub fn advance(&mut self, node: NodeId, stage: Stage) {
        let known = self.stages.entry(node).or_insert(stage);
        *known = stage.max(*known);
    }

    pub fn merge(&mut self, other: &Roster) {
        if self.is_empty() {
            (self.group, self.replicas) = (other.group, other.replicas);
        }
        for (node, stage) in &other.stages {
            self.advance(*node, *stage);
        }
    }
}
