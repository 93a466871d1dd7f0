//! The members that a member knows, with little memory and little work per change.
//!
//! All members of a group know nearly the same. So a table consists of a base, which several tables
//! can share, and the differences from it. The program that starts a group can give all members the
//! same base. When there are many differences they are merged into a new base. So a change takes
//! time proportional to the logarithm of the group, averaged over many changes.
//!
//! Each member has a slot: first those of the base, then those that joined since. A slot number
//! stays valid until the next merge.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use synod_machine::NodeId;

use super::types::{Member, State};

/// Up to this many differences never cause a merge, however small the base is.
const CHANGES_MIN: usize = 64;

/// All members that a member knows, itself included.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Table {
    /// The members at the table's creation or last merge, ordered by node.
    base: Arc<[Member]>,
    /// Members that differ from the base or are not in it; `None` if forgotten.
    changed: BTreeMap<NodeId, Option<Member>>,
    /// Members that are not in the base, in the order of joining.
    joined: Vec<NodeId>,
    /// The number of members that are alive or suspected.
    present: usize,
    /// The number of members in any state.
    known: usize,
    /// Failed members, which may come back.
    failed: BTreeSet<NodeId>,
}

impl Table {
    /// A table with a base that may be shared. If a node occurs twice the first entry counts.
    pub fn new(base: Arc<[Member]>) -> Self {
        let is_ordered = base.is_sorted_by(|member, next| member.node < next.node);
        let base = if is_ordered { base } else { ordered(&base) };
        let failed = base.iter().filter(|member| member.state == State::Failed);
        Table {
            failed: failed.map(|member| member.node).collect(),
            present: base.iter().filter(|member| member.state.is_present()).count(),
            known: base.len(),
            base,
            changed: BTreeMap::new(),
            joined: Vec::new(),
        }
    }

    /// The entry of a member.
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        match self.changed.get(&node) {
            Some(changed) => changed.as_ref(),
            None => self.in_base(node),
        }
    }

    /// All members, in the order of slots.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        // `base` and `changed` are both ordered by node, so one pass over each is enough.
        let mut changed = self.changed.iter().peekable();
        let of_base = self.base.iter().filter_map(move |member| {
            // Skips the members that joined, which are not in the base.
            while changed.next_if(|(node, _)| **node < member.node).is_some() {}
            match changed.next_if(|(node, _)| **node == member.node) {
                Some((_, new)) => new.as_ref(),
                None => Some(member),
            }
        });
        of_base.chain(self.joined.iter().filter_map(|node| self.get(*node)))
    }

    /// The members whose entries may differ from those in `earlier`, or are missing there. Without
    /// an earlier table, or after a merge, these are all members. Otherwise it takes time
    /// proportional to the differences from the base.
    pub(super) fn changed_since<'a>(&'a self, earlier: Option<&'a Table>) -> Vec<&'a Member> {
        let Some(earlier) = earlier.filter(|earlier| Arc::ptr_eq(&earlier.base, &self.base)) else {
            return self.members().collect();
        };
        // The members that differed from the base then, and equal it again.
        let undone = earlier.changed.keys().filter(|node| !self.changed.contains_key(node));
        self.changed.values().flatten().chain(undone.filter_map(|node| self.in_base(*node))).collect()
    }

    /// Number of present members: alive or suspected.
    pub fn present(&self) -> usize {
        self.present
    }

    /// Number of known members in any state.
    pub fn known(&self) -> usize {
        self.known
    }

    /// Failed members that may come back.
    pub fn failed(&self) -> impl ExactSizeIterator<Item = NodeId> + use<'_> {
        self.failed.iter().copied()
    }

    /// Number of slots, some of which may be empty.
    pub(super) fn slots(&self) -> u32 {
        (self.base.len() + self.joined.len()) as u32
    }

    /// The member in a slot.
    pub(super) fn slot(&self, slot: u32) -> Option<&Member> {
        let slot = slot as usize;
        match self.base.get(slot) {
            Some(member) => self.changed.get(&member.node).map_or(Some(member), Option::as_ref),
            None => self.get(*self.joined.get(slot - self.base.len())?),
        }
    }

    /// The first acceptable member from slot `start` on, wrapping around. For a random `start`, a
    /// member that follows empty slots or unacceptable members is more likely than others.
    pub(super) fn find_from(&self, start: u32, accept: impl Fn(&Member) -> bool) -> Option<NodeId> {
        let slots = self.slots();
        let order = (start..slots).chain(0..start.min(slots));
        order.filter_map(|slot| self.slot(slot)).find(|member| accept(member)).map(|member| member.node)
    }

    /// Adds or replaces a member. Returns whether slots were renumbered.
    pub(super) fn put(&mut self, member: Member) -> bool {
        let node = member.node;
        let before = self.get(node).map(|known| known.state);
        let had_slot = self.changed.contains_key(&node) || self.in_base(node).is_some();

        if before.is_none() {
            self.known += 1;
        }
        if before.is_some_and(State::is_present) {
            self.present -= 1;
        }
        if member.state.is_present() {
            self.present += 1;
        }
        if member.state == State::Failed {
            self.failed.insert(node);
        } else {
            self.failed.remove(&node);
        }

        if !had_slot {
            self.joined.push(node);
        }
        if self.in_base(node) == Some(&member) {
            self.changed.remove(&node);
        } else {
            self.changed.insert(node, Some(member));
        }
        self.merge_changes()
    }

    /// Removes a member. Returns whether slots were renumbered.
    pub(super) fn forget(&mut self, node: NodeId) -> bool {
        let Some(member) = self.get(node) else { return false };
        if member.state.is_present() {
            self.present -= 1;
        }
        self.known -= 1;
        self.failed.remove(&node);
        // Its slot stays empty until the next merge, because the order of probes refers to slots.
        self.changed.insert(node, None);
        self.merge_changes()
    }

    fn in_base(&self, node: NodeId) -> Option<&Member> {
        let index = self.base.binary_search_by_key(&node, |member| member.node).ok()?;
        Some(&self.base[index])
    }

    /// Makes a new base if there are many differences. Returns whether it did.
    fn merge_changes(&mut self) -> bool {
        if self.changed.len() <= CHANGES_MIN.max(self.base.len() / 4) {
            return false;
        }
        let members: Vec<Member> = self.members().cloned().collect();
        self.base = ordered(&members);
        self.changed.clear();
        self.joined.clear();
        true
    }
}

/// Sorts members by node. Of two entries for one node the first stays, because the map keeps the
/// last one that it gets, and gets them in reverse.
fn ordered(members: &[Member]) -> Arc<[Member]> {
    let by_number: BTreeMap<NodeId, &Member> =
        members.iter().rev().map(|member| (member.node, member)).collect();
    by_number.into_values().cloned().collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::failure::swim::types::Incarnation;

    fn member(node: u64, state: State) -> Member {
        Member { state, incarnation: Incarnation(1), ..Member::new(NodeId(node)) }
    }

    fn any_state() -> impl Strategy<Value = State> {
        prop_oneof![Just(State::Alive), Just(State::Suspect), Just(State::Failed), Just(State::Left)]
    }

    proptest! {
        /// Compares a table with a plain map under any changes, also across merges.
        #[test]
        fn a_table_is_a_map(
            base in 0_u64..100,
            acts in prop::collection::vec((0_u64..300, prop::option::weighted(0.8, any_state())), 0..400),
        ) {
            let mut table = Table::new((0..base).map(|node| Member::new(NodeId(node))).collect());
            let mut model: BTreeMap<NodeId, Member> =
                (0..base).map(|node| (NodeId(node), Member::new(NodeId(node)))).collect();
            for (node, state) in acts {
                let earlier = table.clone();
                match state {
                    Some(state) => {
                        // A member that is alive may become what it is in the base again.
                        let new = if state == State::Alive { Member::new(NodeId(node)) } else { member(node, state) };
                        table.put(new.clone());
                        let is_named = table.changed_since(Some(&earlier)).contains(&&new);
                        prop_assert!(is_named || earlier.get(new.node) == Some(&new));
                        model.insert(NodeId(node), new);
                    }
                    None => {
                        table.forget(NodeId(node));
                        model.remove(&NodeId(node));
                    }
                }
                prop_assert_eq!(table.get(NodeId(node)), model.get(&NodeId(node)));
            }
            let mut members: Vec<Member> = table.members().cloned().collect();
            members.sort_by_key(|member| member.node);
            prop_assert_eq!(&members, &model.values().cloned().collect::<Vec<_>>());
            prop_assert_eq!(table.known(), members.len());
            prop_assert_eq!(table.present(), members.iter().filter(|m| m.state.is_present()).count());
            let failed: Vec<NodeId> =
                members.iter().filter(|m| m.state == State::Failed).map(|m| m.node).collect();
            prop_assert_eq!(table.failed().collect::<Vec<_>>(), failed);
            prop_assert!(table.members().eq((0..table.slots()).filter_map(|slot| table.slot(slot))));
        }
    }

    #[test]
    fn tables_share_their_base_until_they_differ_much() {
        let base: Arc<[Member]> = (0..1000).map(|node| Member::new(NodeId(node))).collect();
        let mut tables: Vec<Table> = (0..10).map(|_| Table::new(base.clone())).collect();
        assert!(!tables[0].put(member(7, State::Failed)));
        assert_eq!(Arc::strong_count(&base), 11);
        let anew = (0..251).filter(|node| tables[0].put(member(*node, State::Failed))).count();
        assert_eq!((anew, Arc::strong_count(&base)), (1, 10));
        assert_eq!(tables[0].present(), 749);
    }
}
