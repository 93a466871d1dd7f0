//! A persistent sorted map: copies are free, and comparison only costs time where maps differ.
//!
//! A checker keeps many states of one object that differ by a few changes. With a full copy of the
//! map for each state, the check of a store with n keys would be n times slower. So this map shares
//! what has not changed. It is a treap (a binary search tree that is also a heap over priorities)
//! with immutable nodes. The priority of a node is the hash of its key, so the shape of the tree
//! depends on the content alone and not on the order of insertion: equal maps have equal shapes,
//! and shared subtrees are recognized by address. Each node has a fingerprint of its subtree, which
//! serves as the map's hash.
//!
//! The depth is logarithmic as long as the hashes of the keys look random. Keys chosen to collide
//! would degrade it, but histories are not adversaries.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::hashing::hash_of;

type Link<K, V> = Option<Arc<Node<K, V>>>;

struct Node<K, V> {
    key: K,
    value: V,
    priority: u64,
    /// Entries in this subtree.
    count: usize,
    /// Sum of the hashes of the entries in this subtree.
    fingerprint: u64,
    left: Link<K, V>,
    right: Link<K, V>,
}

/// The sorted map.
pub struct OrderedMap<K, V> {
    root: Link<K, V>,
}

impl<K, V> Clone for OrderedMap<K, V> {
    fn clone(&self) -> Self {
        Self { root: self.root.clone() }
    }
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        Self { root: None }
    }
}

impl<K, V> OrderedMap<K, V> {
    /// Number of entries.
    pub fn len(&self) -> usize {
        count_of(&self.root)
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }
}

impl<K: Clone + Ord + Hash, V: Clone + Hash> OrderedMap<K, V> {
    /// The value at `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut link = &self.root;
        while let Some(node) = link {
            link = match key.cmp(node.key.borrow()) {
                Ordering::Less => &node.left,
                Ordering::Greater => &node.right,
                Ordering::Equal => return Some(&node.value),
            };
        }
        None
    }

    /// Puts `value` at `key`.
    pub fn insert(&mut self, key: K, value: V) {
        let priority = hash_of(&key);
        self.root = Node::insert(&self.root, key, value, priority);
    }

    /// Removes the entry at `key`, if there is one.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        if self.get(key).is_some() {
            self.root = Node::remove(&self.root, key);
        }
    }

    /// Calls `visit` with the entries whose keys are at least `from` and, where `below` is given,
    /// less than it, in order, until it returns `false`.
    pub fn visit_range<'a, Q: Ord + ?Sized>(
        &'a self,
        from: &Q,
        below: Option<&Q>,
        mut visit: impl FnMut(&'a K, &'a V) -> bool,
    ) where
        K: Borrow<Q>,
    {
        visit_range(&self.root, from, below, &mut visit);
    }

    /// Calls `visit` with every entry in order.
    pub fn visit_all<'a>(&'a self, mut visit: impl FnMut(&'a K, &'a V)) {
        visit_all(&self.root, &mut visit);
    }
}

fn count_of<K, V>(link: &Link<K, V>) -> usize {
    link.as_ref().map_or(0, |node| node.count)
}

fn fingerprint_of<K, V>(link: &Link<K, V>) -> u64 {
    link.as_ref().map_or(0, |node| node.fingerprint)
}

impl<K: Clone + Ord + Hash, V: Clone + Hash> Node<K, V> {
    fn link(key: K, value: V, priority: u64, left: Link<K, V>, right: Link<K, V>) -> Link<K, V> {
        let count = 1 + count_of(&left) + count_of(&right);
        let fingerprint =
            hash_of(&(&key, &value)).wrapping_add(fingerprint_of(&left)).wrapping_add(fingerprint_of(&right));
        Some(Arc::new(Self { key, value, priority, count, fingerprint, left, right }))
    }

    fn with_left(&self, left: Link<K, V>) -> Link<K, V> {
        Self::link(self.key.clone(), self.value.clone(), self.priority, left, self.right.clone())
    }

    fn with_right(&self, right: Link<K, V>) -> Link<K, V> {
        Self::link(self.key.clone(), self.value.clone(), self.priority, self.left.clone(), right)
    }

    /// The higher node is above the other. Keys break ties, so that the shape is a function of the
    /// content.
    fn height(&self) -> (u64, &K) {
        (self.priority, &self.key)
    }

    fn insert(link: &Link<K, V>, key: K, value: V, priority: u64) -> Link<K, V> {
        let Some(old) = link.as_ref().filter(|old| old.height() >= (priority, &key)) else {
            // The key cannot occur below, since it would be under itself.
            let (left, right) = Self::split(link, &key);
            return Self::link(key, value, priority, left, right);
        };
        match key.cmp(&old.key) {
            Ordering::Less => old.with_left(Self::insert(&old.left, key, value, priority)),
            Ordering::Greater => old.with_right(Self::insert(&old.right, key, value, priority)),
            Ordering::Equal => Self::link(key, value, priority, old.left.clone(), old.right.clone()),
        }
    }

    /// The entries below `key` and those above it.
    fn split(link: &Link<K, V>, key: &K) -> (Link<K, V>, Link<K, V>) {
        let Some(old) = link else { return (None, None) };
        if *key < old.key {
            let (left, rest) = Self::split(&old.left, key);
            (left, old.with_left(rest))
        } else {
            let (rest, right) = Self::split(&old.right, key);
            (old.with_right(rest), right)
        }
    }

    fn remove<Q: Ord + ?Sized>(link: &Link<K, V>, key: &Q) -> Link<K, V>
    where
        K: Borrow<Q>,
    {
        let old = link.as_ref()?;
        match key.cmp(old.key.borrow()) {
            Ordering::Less => old.with_left(Self::remove(&old.left, key)),
            Ordering::Greater => old.with_right(Self::remove(&old.right, key)),
            Ordering::Equal => Self::join(&old.left, &old.right),
        }
    }

    /// Joins two trees; all keys of the first are below all keys of the second.
    fn join(left: &Link<K, V>, right: &Link<K, V>) -> Link<K, V> {
        match (left, right) {
            (Some(one), Some(other)) if one.height() > other.height() => {
                one.with_right(Self::join(&one.right, right))
            }
            (Some(_), Some(other)) => other.with_left(Self::join(left, &other.left)),
            (only, None) | (None, only) => only.clone(),
        }
    }
}

fn visit_range<'a, K: Borrow<Q>, V, Q: Ord + ?Sized>(
    link: &'a Link<K, V>,
    from: &Q,
    below: Option<&Q>,
    visit: &mut impl FnMut(&'a K, &'a V) -> bool,
) -> bool {
    let Some(node) = link else { return true };
    let key = node.key.borrow();
    let reaches_from = key >= from;
    let before_end = below.is_none_or(|below| key < below);
    if reaches_from && !visit_range(&node.left, from, below, visit) {
        return false;
    }
    if reaches_from && before_end && !visit(&node.key, &node.value) {
        return false;
    }
    !before_end || visit_range(&node.right, from, below, visit)
}

fn visit_all<'a, K, V>(link: &'a Link<K, V>, visit: &mut impl FnMut(&'a K, &'a V)) {
    if let Some(node) = link {
        visit_all(&node.left, visit);
        visit(&node.key, &node.value);
        visit_all(&node.right, visit);
    }
}

fn equal<K: Eq, V: Eq>(first: &Link<K, V>, second: &Link<K, V>) -> bool {
    match (first, second) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            Arc::ptr_eq(a, b)
                || (a.fingerprint == b.fingerprint
                    && a.count == b.count
                    && a.key == b.key
                    && a.value == b.value
                    && equal(&a.left, &b.left)
                    && equal(&a.right, &b.right))
        }
        _ => false,
    }
}

impl<K: Eq, V: Eq> PartialEq for OrderedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        equal(&self.root, &other.root)
    }
}

impl<K: Eq, V: Eq> Eq for OrderedMap<K, V> {}

impl<K, V> Hash for OrderedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(fingerprint_of(&self.root));
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrderedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut entries = Vec::with_capacity(self.len());
        visit_all(&self.root, &mut |key, value| entries.push((key, value)));
        f.debug_map().entries(entries).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn entries(map: &OrderedMap<u8, u16>) -> Vec<(u8, u16)> {
        let mut found = Vec::new();
        map.visit_all(|key, value| found.push((*key, *value)));
        found
    }

    proptest! {
        #[test]
        fn it_is_a_sorted_map_and_its_copies_stay_as_they_were(
            changes in prop::collection::vec((0_u8..24, prop::option::of(0_u16..4)), 0..120),
            from in 0_u8..24,
            below in prop::option::of(0_u8..24),
        ) {
            let (mut map, mut model) = (OrderedMap::default(), BTreeMap::new());
            let mut copies = Vec::new();
            for (key, value) in changes {
                copies.push((map.clone(), model.clone()));
                if let Some(value) = value {
                    map.insert(key, value);
                    model.insert(key, value);
                } else {
                    map.remove(&key);
                    model.remove(&key);
                }
                prop_assert_eq!(map.get(&key), model.get(&key));
                prop_assert_eq!(map.len(), model.len());
            }
            copies.push((map.clone(), model.clone()));
            for (copy, model) in copies {
                prop_assert_eq!(entries(&copy), model.into_iter().collect::<Vec<_>>());
            }
            let mut found = Vec::new();
            map.visit_range(&from, below.as_ref(), |key, value| {
                found.push((*key, *value));
                true
            });
            let expected: Vec<_> = model
                .iter()
                .filter(|(key, _)| **key >= from && below.is_none_or(|below| **key < below))
                .map(|(key, value)| (*key, *value))
                .collect();
            prop_assert_eq!(found, expected);
        }

        #[test]
        fn equality_and_hash_depend_on_the_content_alone(
            mut content in prop::collection::btree_map(0_u8..64, 0_u16..4, 1..40),
            detour in prop::collection::vec(0_u8..64, 0..20),
        ) {
            let (mut forward, mut backward) = (OrderedMap::default(), OrderedMap::default());
            for (key, value) in &content {
                forward.insert(*key, *value);
            }
            for key in detour {
                backward.insert(key, 9);
                if !content.contains_key(&key) {
                    backward.remove(&key);
                }
            }
            for (key, value) in content.iter().rev() {
                backward.insert(*key, *value);
            }
            prop_assert_eq!(&forward, &backward);
            prop_assert_eq!(hash_of(&forward), hash_of(&backward));
            let (key, value) = content.pop_first().expect("at least one entry was drawn");
            forward.insert(key, value + 1);
            prop_assert_ne!(&forward, &backward);
        }
    }
}
