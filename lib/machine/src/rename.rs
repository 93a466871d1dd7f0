//! [`Rename`]: renames the nodes in a value, for symmetry reduction.
//!
//! If nodes are interchangeable, states that differ only in their names are equivalent, and a model
//! checker needs to explore only one of them (Ip and Dill 1996). To recognize them, it renames
//! nodes wherever they occur: in a machine's state, in messages and in writes.
//!
//! An implementation destructures the value and names every field, so that a new field cannot be
//! forgotten. The simulator's explorer can also check it, by comparing the steps of renamed states
//! with renamed steps.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use crate::{Never, NodeId, RequestId, Ticket};

/// A value that may contain node ids.
pub trait Rename {
    /// Replaces every `node` by `names(node)`. `names` is a permutation.
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId);
}

impl Rename for NodeId {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        *self = names(*self);
    }
}

macro_rules! without_nodes {
    ($($type:ty),* $(,)?) => {
        $(impl Rename for $type {
            fn rename(&mut self, _: &dyn Fn(NodeId) -> NodeId) {}
        })*
    };
}

without_nodes!(
    (),
    bool,
    char,
    u8,
    u16,
    u32,
    u64,
    usize,
    i8,
    i16,
    i32,
    i64,
    Duration,
    RequestId,
    Ticket,
    Never
);

impl<T: Rename> Rename for Option<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        self.iter_mut().for_each(|value| value.rename(names));
    }
}

impl<T: Rename> Rename for Box<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        (**self).rename(names);
    }
}

impl<T: Rename> Rename for Vec<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        self.iter_mut().for_each(|value| value.rename(names));
    }
}

impl<T: Rename> Rename for VecDeque<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        self.iter_mut().for_each(|value| value.rename(names));
    }
}

impl<A: Rename, B: Rename> Rename for (A, B) {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        self.0.rename(names);
        self.1.rename(names);
    }
}

impl<T: Rename + Ord> Rename for BTreeSet<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        for mut value in core::mem::take(self) {
            value.rename(names);
            self.insert(value);
        }
    }
}

impl<K: Rename + Ord, V: Rename> Rename for BTreeMap<K, V> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        // Collecting would compile a sorting algorithm for each type of map.
        for mut entry in core::mem::take(self) {
            entry.rename(names);
            self.insert(entry.0, entry.1);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    #[test]
    fn every_node_is_renamed_and_collections_are_sorted_again() {
        let turned = |node: NodeId| NodeId(4 - node.0);
        let mut value = (
            BTreeMap::from([(NodeId(1), Some('a')), (NodeId(2), None)]),
            vec![Box::new((NodeId(3), 7u8)), Box::new((NodeId(1), 3))],
        );
        value.rename(&turned);
        assert_eq!(value.0, BTreeMap::from([(NodeId(3), Some('a')), (NodeId(2), None)]));
        assert_eq!(value.1, vec![Box::new((NodeId(1), 7u8)), Box::new((NodeId(3), 3))]);
        let mut set = BTreeSet::from([NodeId(1), NodeId(2)]);
        set.rename(&turned);
        assert_eq!(set, BTreeSet::from([NodeId(2), NodeId(3)]));
    }
}
