//! The graph of received hellos, and its initial clique.
//!
//! Each process takes the first few hellos that arrive, and their senders are its *parents*. In its
//! *second message* it sends its input and its parents to all others. From these messages a process
//! finds its ancestors, and among them the clique, whose first member's input it decides.

use alloc::collections::{BTreeMap, BTreeSet};
use core::fmt;

use synod_machine::NodeId;

use crate::consensus::binary::Bit;
use crate::words::few;

/// The content of a process's second message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Second {
    pub input: Bit,
    /// The senders of the hellos that it took: its parents in the graph.
    pub heard: BTreeSet<NodeId>,
}

/// The second messages, by sender.
pub(super) type Said = BTreeMap<NodeId, Second>;

/// The processes that are all ancestors of each other, and have no further ancestors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clique {
    /// Every process that decides finds this same set.
    pub members: BTreeSet<NodeId>,
    /// The input of the member with the lowest id.
    pub decision: Bit,
}

impl Clique {
    /// The initial clique among `process` and its ancestors; `None` until `said` has the second
    /// messages of all of them.
    pub(super) fn find(process: NodeId, said: &Said) -> Option<Self> {
        let known = ancestors(process, said);
        if !known.iter().chain([&process]).all(|other| said.contains_key(other)) {
            return None;
        }

        // A process is in the clique if each of its ancestors also descends from it.
        let is_member = |process: &NodeId| {
            let above = ancestors(*process, said);
            above.iter().all(|ancestor| ancestors(*ancestor, said).contains(process))
        };
        let members: BTreeSet<NodeId> = known.into_iter().chain([process]).filter(is_member).collect();
        let first = members.first()?;
        let decision = said.get(first)?.input;
        Some(Clique { members, decision })
    }
}

impl fmt::Display for Clique {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", few(&self.members, usize::MAX))
    }
}

/// The ancestors of `process` whose second message is missing.
pub(super) fn unknown_ancestors(process: NodeId, said: &Said) -> BTreeSet<NodeId> {
    ancestors(process, said).into_iter().filter(|ancestor| !said.contains_key(ancestor)).collect()
}

/// The known ancestors of `process`. In a cycle, a process is its own ancestor.
fn ancestors(process: NodeId, said: &Said) -> BTreeSet<NodeId> {
    let mut found = BTreeSet::new();
    let mut next = alloc::vec![process];
    while let Some(process) = next.pop() {
        let Some(second) = said.get(&process) else { continue };
        for parent in &second.heard {
            let is_new = found.insert(*parent);
            if is_new {
                next.push(*parent);
            }
        }
    }
    found
}
