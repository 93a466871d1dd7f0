//! Finds the watched ranges that contain a key, in logarithmic time for each.
//!
//! The ranges form an AVL tree, ordered by their begins. Each node knows the last end in its
//! subtree, so that subtrees which end before the key are skipped (an interval tree: Cormen,
//! Leiserson, Rivest and Stein, section 14.3). An insertion or removal changes one path.

use std::cmp::Ordering;

use bytes::Bytes;

/// A range by its begin and end.
pub type Range = (Bytes, Bytes);

/// The end that stands for no upper bound, as in etcd's API.
const INFINITE: &[u8] = b"\0";

const LEFT: usize = 0;
const RIGHT: usize = 1;

/// A tree of ranges, or a subtree; `None` if it is empty.
#[derive(Clone, Debug, Default)]
pub struct RangeIndex(Option<Box<Node>>);

#[derive(Clone, Debug)]
struct Node {
    range: Range,
    /// The last end of all ranges in its subtree.
    last_end: Bytes,
    height: u8,
    children: [RangeIndex; 2],
}

impl RangeIndex {
    /// Adds a range that it does not have.
    pub fn insert(&mut self, range: Range) {
        let Some(node) = &mut self.0 else {
            let (_, last_end) = range.clone();
            self.0 = Some(Box::new(Node { range, last_end, height: 1, children: Default::default() }));
            return;
        };
        let side = if range > node.range { RIGHT } else { LEFT };
        node.children[side].insert(range);
        self.balance();
    }

    pub fn remove(&mut self, range: &Range) {
        let Some(node) = &mut self.0 else { return };
        match range.cmp(&node.range) {
            Ordering::Less => node.children[LEFT].remove(range),
            Ordering::Greater => node.children[RIGHT].remove(range),
            Ordering::Equal => match node.children[RIGHT].first().cloned() {
                Some(successor) => {
                    node.children[RIGHT].remove(&successor);
                    node.range = successor;
                }
                None => self.0 = node.children[LEFT].0.take(),
            },
        }
        self.balance();
    }

    /// Calls `found` with each range that contains the key.
    pub fn containing<'i>(&'i self, key: &[u8], found: &mut impl FnMut(&'i Range)) {
        let Some(node) = self.0.as_ref().filter(|node| ends_after(&node.last_end, key)) else { return };
        node.children[LEFT].containing(key, found);
        let (begin, end) = &node.range;
        if begin[..] <= *key {
            if ends_after(end, key) {
                found(&node.range);
            }
            node.children[RIGHT].containing(key, found);
        }
    }

    fn first(&self) -> Option<&Range> {
        self.0.as_ref().map(|node| node.children[LEFT].first().unwrap_or(&node.range))
    }

    fn height(&self) -> u8 {
        self.0.as_ref().map_or(0, |node| node.height)
    }

    /// Restores the balance and the summary of the root after a change in one of its subtrees.
    fn balance(&mut self) {
        let Some(node) = &mut self.0 else { return };
        let Some(side) = node.higher_side(2) else {
            node.summarize();
            return;
        };
        // A child that leans inwards is turned first, or the tree would lean the other way.
        let child = &mut node.children[side];
        if child.0.as_ref().and_then(|child| child.higher_side(1)) == Some(opposite(side)) {
            child.rotate(opposite(side));
        }
        self.rotate(side);
    }

    /// Makes the child on this side the root.
    fn rotate(&mut self, side: usize) {
        let mut old = self.0.take().expect("a tree with a higher side has a root");
        let mut new = old.children[side].0.take().expect("the higher side has a node");
        old.children[side].0 = new.children[opposite(side)].0.take();
        old.summarize();
        new.children[opposite(side)].0 = Some(old);
        new.summarize();
        self.0 = Some(new);
    }
}

impl Node {
    /// The side that is higher than the other by at least so many levels.
    fn higher_side(&self, levels: u8) -> Option<usize> {
        let [left, right] = self.children.each_ref().map(RangeIndex::height);
        let side = if right > left { RIGHT } else { LEFT };
        (left.abs_diff(right) >= levels).then_some(side)
    }

    /// Computes its height and its last end from those of its children.
    fn summarize(&mut self) {
        self.height = 1 + self.children[LEFT].height().max(self.children[RIGHT].height());
        let ends = self.children.iter().flat_map(|child| &child.0).map(|child| &child.last_end);
        let (_, own_end) = &self.range;
        // The infinite end counts as the last one, although its bytes sort early.
        let last = ends.chain([own_end]).max_by_key(|end| (end[..] == *INFINITE, *end));
        self.last_end = last.expect("the node has an end itself").clone();
    }
}

fn opposite(side: usize) -> usize {
    if side == LEFT { RIGHT } else { LEFT }
}

fn ends_after(end: &[u8], key: &[u8]) -> bool {
    end == INFINITE || end > key
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(0_u8..4, 0..4).prop_map(Bytes::from)
    }

    fn balanced_height(index: &RangeIndex) -> u8 {
        let Some(node) = &index.0 else { return 0 };
        let [left, right] = node.children.each_ref().map(balanced_height);
        assert!(left.abs_diff(right) <= 1, "expected similar heights, found {left} and {right}");
        1 + left.max(right)
    }

    proptest! {
        #[test]
        fn it_finds_what_a_look_at_each_range_finds(
            added in proptest::collection::vec((key(), key()), 0..80),
            removed in 0_usize..80,
            key in key(),
        ) {
            let (mut index, mut ranges) = (RangeIndex::default(), BTreeSet::new());
            for range in added.iter().chain(added.iter().take(removed)) {
                if ranges.remove(range) {
                    index.remove(range);
                } else {
                    ranges.insert(range.clone());
                    index.insert(range.clone());
                }
                balanced_height(&index);
            }
            let mut found = BTreeSet::new();
            index.containing(&key, &mut |range| {
                assert!(found.insert(range.clone()), "{range:?} is found twice");
            });
            let contains = |(begin, end): &Range| *begin <= key && (end[..] == *INFINITE || key < *end);
            prop_assert_eq!(found, ranges.iter().filter(|range| contains(range)).cloned().collect());
        }
    }
}
