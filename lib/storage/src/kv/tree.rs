//! A persistent ordered map: clones share all nodes, and a write copies only the path to its leaf.
//!
//! # Problem
//! Engines take snapshots of what they have in memory, and the simulator clones whole clusters to
//! explore alternatives. Both must be almost free, and a write between two snapshots must cost
//! little more than in an ordinary map.
//!
//! # How it works
//! A B+tree of small nodes in `Arc`s. A clone increments one reference count. A write copies one
//! node for each level if the tree is shared, and none otherwise. Copying a node touches the
//! reference count of each of its items, and each may be a cache miss. So nodes are small, and an
//! entry is a single item.
//!
//! The *items* of a node, in the order of their keys, form its *row*. They are entries in a leaf,
//! and children in a branch. The key of a child is `low`, a lower bound of the keys in its subtree.
//!
//! A search compares numbers that are in the node itself. Each item has one, its *head*: the eight
//! bytes of its key after the prefix that all keys of the node share. The prefix is in the node
//! too, unless it is long. Only if these bytes are equal, the search reads the keys, which are
//! elsewhere in memory; on the way down it rarely has to. For example, in a node with the keys
//! `/pods/a` and `/pods/bc`, the prefix is `/pods/`, and the heads are `a` and `bc`, padded with
//! zeros.
//!
//! # Cost
//! About 110 bytes an entry beside its key and value. Full nodes are split. Nodes that shrink are
//! not merged, only removed when empty: a search is logarithmic in the largest size that the tree
//! ever had, which is enough for a store whose keys come and go.

use std::{cmp::Ordering, ops::Range, sync::Arc};

use bytes::Bytes;

use super::{Direction, Span};

/// The most entries of a leaf, and the most children of a branch.
const NODE_ITEMS_MAX: usize = 16;

/// The most bytes of the keys' shared prefix that are in the node itself.
const PREFIX_BYTES: usize = 40;

/// What a tree can hold. It tells its size, so that the tree can count its memory.
pub trait TreeValue: Clone {
    /// The size that the tree counts.
    fn bytes(&self) -> u64;
}

impl TreeValue for Bytes {
    fn bytes(&self) -> u64 {
        self.len() as u64
    }
}

/// A change: a value, or `None` for a removal.
impl TreeValue for Option<Bytes> {
    fn bytes(&self) -> u64 {
        self.as_ref().map_or(0, TreeValue::bytes)
    }
}

/// The map from keys to `V`. An empty one consists of a leaf without entries.
#[derive(Clone, Debug)]
pub struct Tree<V> {
    root: Arc<Node<V>>,
    /// The size of all keys and values.
    bytes: u64,
    entries: u64,
}

impl<V: TreeValue> Default for Tree<V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::leaf(Row::default())), bytes: 0, entries: 0 }
    }
}

impl<V: TreeValue> Tree<V> {
    /// The value under `key`.
    pub fn get(&self, key: &[u8]) -> Option<&V> {
        let mut node = &*self.root;
        loop {
            match &node.items {
                Items::Branch(children) => node = children.at(children.child_of(key)),
                Items::Leaf(entries) => return entries.find(key).ok().map(|index| &entries.at(index).value),
            }
        }
    }

    /// Inserts or replaces the value under `key`.
    pub fn insert(&mut self, key: Bytes, value: V) {
        let key_bytes = key.len() as u64;
        self.bytes += key_bytes + value.bytes();
        let Inserted { replaced, split } = Arc::make_mut(&mut self.root).insert(Entry { key, value });
        match replaced {
            Some(old) => self.bytes -= key_bytes + old.value.bytes(),
            None => self.entries += 1,
        }
        if let Some(right) = split {
            let children = Row::of(vec![Arc::clone(&self.root), right]);
            self.root = Arc::new(Node { low: self.root.low.clone(), items: Items::Branch(children) });
        }
    }

    /// Removes `key`.
    pub fn remove(&mut self, key: &[u8]) {
        // Checked first, so that the removal of a missing key copies no path.
        let Some(value) = self.get(key) else { return };
        self.bytes -= key.len() as u64 + value.bytes();
        self.entries -= 1;
        Arc::make_mut(&mut self.root).remove(key);

        // A root with fewer than two children is not needed.
        loop {
            let only = match &self.root.items {
                Items::Branch(children) if children.len() == 1 => Arc::clone(&children.items[0].content),
                Items::Branch(children) if children.len() == 0 => Arc::new(Node::leaf(Row::default())),
                _ => return,
            };
            self.root = only;
        }
    }

    /// The entries of a span, in order.
    pub fn scan(&self, span: Span, direction: Direction) -> Scan<V> {
        let mut scan = Scan { span, direction, path: Vec::new() };
        if !scan.span.is_empty() && self.entries > 0 {
            // Either bound may lie within the root.
            let has_start = true;
            let has_end = true;
            scan.descend(Arc::clone(&self.root), has_start, has_end);
        }
        scan
    }

    /// The size of all keys and values in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether a clone or a scan of its present state exists.
    #[cfg(feature = "disk")]
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.root) > 1
    }

    /// The number of entries.
    #[cfg_attr(not(feature = "disk"), allow(dead_code))]
    pub fn entries(&self) -> u64 {
        self.entries
    }
}

/// The entries of a span, in order. Like a clone, it keeps the tree in memory.
pub struct Scan<V> {
    span: Span,
    direction: Direction,
    /// The nodes from the root to the current leaf.
    path: Vec<Visit<V>>,
}

/// A node on the path of a scan, and how far the scan has come in it.
struct Visit<V> {
    node: Arc<Node<V>>,
    /// The indexes of its items that are not read yet.
    unread: Range<usize>,
    /// The children that have the start and the end of the span. Those between need no search.
    edges: Edges,
}

/// The indexes of a node's items at the bounds of a span; `None` if a bound is outside the node.
#[derive(Clone, Copy)]
struct Edges {
    start: Option<usize>,
    end: Option<usize>,
}

impl<V: TreeValue> Iterator for Scan<V> {
    type Item = (Bytes, V);

    fn next(&mut self) -> Option<(Bytes, V)> {
        loop {
            let Visit { node, unread, edges } = self.path.last_mut()?;
            let index = match self.direction {
                Direction::Forward => unread.next(),
                Direction::Backward => unread.next_back(),
            };
            let Some(index) = index else {
                self.path.pop();
                continue;
            };
            match &node.items {
                Items::Leaf(entries) => {
                    let Entry { key, value } = entries.at(index);
                    return Some((key.clone(), value.clone()));
                }
                Items::Branch(children) => {
                    let child = Arc::clone(&children.items[index].content);
                    let has_start = edges.start == Some(index);
                    let has_end = edges.end == Some(index);
                    self.descend(child, has_start, has_end);
                }
            }
        }
    }
}

impl<V> Scan<V> {
    /// Enters a node. `has_start` and `has_end` say whether that bound of the span may lie within
    /// it, and so has to be searched for.
    fn descend(&mut self, node: Arc<Node<V>>, has_start: bool, has_end: bool) {
        let start = if has_start { Some(&self.span.start) } else { None };
        let end = if has_end { self.span.end.as_ref() } else { None };
        // `beyond` is the first index that is not read. In a branch, the child in which the span
        // ends may still have keys before that end.
        let (edges, beyond) = match &node.items {
            Items::Leaf(entries) => {
                let place = |key: &Bytes| entries.count_below(key);
                let edges = Edges { start: start.map(place), end: end.map(place) };
                (edges, edges.end.unwrap_or(entries.len()))
            }
            Items::Branch(children) => {
                let place = |key: &Bytes| children.child_of(key);
                let edges = Edges { start: start.map(place), end: end.map(place) };
                (edges, edges.end.map_or(children.len(), |last| last + 1))
            }
        };
        self.path.push(Visit { node, unread: edges.start.unwrap_or(0)..beyond, edges });
    }
}

#[derive(Clone, Debug)]
struct Node<V> {
    /// A lower bound for the keys.
    low: Bytes,
    items: Items<V>,
}

#[derive(Clone, Debug)]
enum Items<V> {
    Leaf(Row<Entry<V>>),
    Branch(Row<Node<V>>),
}

#[derive(Debug)]
struct Entry<V> {
    key: Bytes,
    value: V,
}

/// The result of an insertion into a subtree.
struct Inserted<V> {
    /// The entry that the key had before, if there was one.
    replaced: Option<Arc<Entry<V>>>,
    /// The right half, if the node had to be split.
    split: Option<Arc<Node<V>>>,
}

impl<V: TreeValue> Node<V> {
    fn leaf(entries: Row<Entry<V>>) -> Self {
        let low = entries.items.first().map_or_else(Bytes::new, |first| first.content.key.clone());
        Self { low, items: Items::Leaf(entries) }
    }

    fn is_empty(&self) -> bool {
        match &self.items {
            Items::Leaf(entries) => entries.len() == 0,
            Items::Branch(children) => children.len() == 0,
        }
    }

    fn insert(&mut self, entry: Entry<V>) -> Inserted<V> {
        // A new lowest key must lower `low`. Its bytes are elsewhere in memory, so only a key that
        // is before all items is compared with it.
        match &mut self.items {
            Items::Leaf(entries) => match entries.find(&entry.key) {
                Ok(index) => {
                    let replaced = std::mem::replace(&mut entries.items[index].content, Arc::new(entry));
                    Inserted { replaced: Some(replaced), split: None }
                }
                Err(index) => {
                    if index == 0 && (entries.len() == 0 || entry.key < self.low) {
                        self.low = entry.key.clone();
                    }
                    entries.insert(index, Arc::new(entry));
                    let right = entries.split(index);
                    Inserted { replaced: None, split: right.map(|right| Arc::new(Node::leaf(right))) }
                }
            },
            Items::Branch(children) => {
                let not_above = children.count_up_to(&entry.key);
                let index = not_above.saturating_sub(1);
                let is_before_all = not_above == 0;
                if is_before_all && entry.key < self.low {
                    self.low = entry.key.clone();
                }

                let mut inserted = Arc::make_mut(&mut children.items[index].content).insert(entry);
                // The first child's `low`, which is its key in this row, has just fallen.
                if is_before_all {
                    children.update_prefix();
                }
                if let Some(right) = inserted.split.take() {
                    children.insert(index + 1, right);
                    inserted.split = children.split(index + 1).map(|right| {
                        let low = right.at(0).low.clone();
                        Arc::new(Node { low, items: Items::Branch(right) })
                    });
                }
                inserted
            }
        }
    }

    fn remove(&mut self, key: &[u8]) {
        match &mut self.items {
            Items::Leaf(entries) => {
                if let Ok(index) = entries.find(key) {
                    entries.items.remove(index);
                }
            }
            Items::Branch(children) => {
                let index = children.child_of(key);
                let child = Arc::make_mut(&mut children.items[index].content);
                child.remove(key);
                if child.is_empty() {
                    children.items.remove(index);
                }
            }
        }
    }
}

/// The content of an item, with the key by which its row orders it.
trait Keyed {
    fn key(&self) -> &[u8];
}

impl<V> Keyed for Entry<V> {
    fn key(&self) -> &[u8] {
        &self.key
    }
}

impl<V> Keyed for Node<V> {
    fn key(&self) -> &[u8] {
        &self.low
    }
}

/// An entry of a leaf, or a child of a branch.
#[derive(Debug)]
struct Item<T> {
    /// The eight bytes of its key after the prefix that all keys of the row share ([`head`]).
    head: u64,
    content: Arc<T>,
}

impl<T> Clone for Item<T> {
    fn clone(&self) -> Self {
        Self { head: self.head, content: Arc::clone(&self.content) }
    }
}

/// The items of a node, ordered by their keys.
#[derive(Debug)]
struct Row<T> {
    /// The length of the prefix that all keys share.
    shared: usize,
    /// The beginning of that prefix.
    prefix: [u8; PREFIX_BYTES],
    items: Vec<Item<T>>,
}

impl<T> Default for Row<T> {
    fn default() -> Self {
        Self { shared: 0, prefix: [0; PREFIX_BYTES], items: Vec::new() }
    }
}

impl<T> Clone for Row<T> {
    fn clone(&self) -> Self {
        // A clone is usually followed by an insertion.
        let mut items = Vec::with_capacity(self.items.len() + 1);
        items.extend(self.items.iter().cloned());
        Self { shared: self.shared, prefix: self.prefix, items }
    }
}

impl<T: Keyed> Row<T> {
    fn of(items: Vec<Arc<T>>) -> Self {
        let items = items.into_iter().map(|content| Item { head: 0, content }).collect();
        let mut row = Self { items, ..Self::default() };
        row.update_prefix();
        row
    }

    fn len(&self) -> usize {
        self.items.len()
    }

    fn at(&self, index: usize) -> &T {
        &self.items[index].content
    }

    /// The number of keys that are less than `key`.
    fn count_below(&self, key: &[u8]) -> usize {
        self.count_keys(key, |own| own < key)
    }

    /// The number of keys that are at most `key`.
    fn count_up_to(&self, key: &[u8]) -> usize {
        self.count_keys(key, |own| own <= key)
    }

    /// The number of keys below `key` or up to it. `is_counted` is the comparison with `key`.
    fn count_keys(&self, key: &[u8], is_counted: impl Fn(&[u8]) -> bool) -> usize {
        match self.compare_prefix(key) {
            Ordering::Less => return 0,
            Ordering::Greater => return self.len(),
            Ordering::Equal => {}
        }

        let wanted = head(key, self.shared);
        // The items with a lower head are below `key`, whatever the rest of their keys.
        let certain = self.items.partition_point(|item| item.head < wanted);
        // Only the keys with the same eight bytes are read.
        let is_below = |item: &&Item<T>| item.head == wanted && is_counted(item.content.key());
        certain + self.items[certain..].iter().take_while(is_below).count()
    }

    /// Compares `key` with the shared prefix; `Equal` if it begins with that prefix.
    fn compare_prefix(&self, key: &[u8]) -> Ordering {
        // The `inline` bytes of the prefix are in the row. Any further ones are read from a key.
        let inline = self.shared.min(PREFIX_BYTES);
        let order = key[..inline.min(key.len())].cmp(&self.prefix[..inline]);
        match self.items.first() {
            Some(first) if self.shared > inline && order == Ordering::Equal => {
                key[..self.shared.min(key.len())].cmp(&first.content.key()[..self.shared])
            }
            _ => order,
        }
    }

    /// The index of the child for `key`.
    fn child_of(&self, key: &[u8]) -> usize {
        // Keys below all children belong to the first.
        self.count_up_to(key).saturating_sub(1)
    }

    /// The index of `key`, or as an error the index where it belongs.
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let index = self.count_below(key);
        let wanted = head(key, self.shared);
        let is_there =
            self.items.get(index).is_some_and(|item| item.head == wanted && item.content.key() == key);
        if is_there { Ok(index) } else { Err(index) }
    }

    fn insert(&mut self, index: usize, content: Arc<T>) {
        let has_prefix = self.compare_prefix(content.key()) == Ordering::Equal;
        let is_first = self.items.is_empty();
        self.items.insert(index, Item { head: head(content.key(), self.shared), content });
        if is_first || !has_prefix {
            self.update_prefix();
        }
    }

    /// Splits the row if it is too full after an insertion at the index `grown_at`, and returns the
    /// right part. A row that grew at its end is split there, so that ascending keys leave full
    /// nodes; others are split in the middle.
    fn split(&mut self, grown_at: usize) -> Option<Self> {
        let items = self.len();
        if items <= NODE_ITEMS_MAX {
            return None;
        }
        let at = if grown_at + 1 == items { items - 1 } else { items / 2 };
        let mut right = Self { items: self.items.split_off(at), ..*self };
        right.update_prefix_after_removal();
        self.update_prefix_after_removal();
        Some(right)
    }

    /// Updates the shared prefix and the eight bytes of each key.
    fn update_prefix(&mut self) {
        self.find_prefix();
        for item in &mut self.items {
            item.head = head(item.content.key(), self.shared);
        }
    }

    /// After items were removed, the eight bytes change only if the prefix has become longer.
    fn update_prefix_after_removal(&mut self) {
        let before = self.shared;
        self.find_prefix();
        if self.shared != before {
            self.update_prefix();
        }
    }

    /// Sets `shared` and `prefix`, and leaves the heads of the items as they are.
    fn find_prefix(&mut self) {
        let Some(first) = self.items.first() else { return };
        let first = first.content.key();
        let last = self.items[self.len() - 1].content.key();
        // The keys between the first and the last share what those two share.
        self.shared = first.iter().zip(last).take_while(|(first, last)| first == last).count();
        let inline = self.shared.min(PREFIX_BYTES);
        self.prefix[..inline].copy_from_slice(&first[..inline]);
    }
}

/// The eight bytes of `key` after the first `shared`, as a number that sorts like them. Missing
/// bytes are zeros.
fn head(key: &[u8], shared: usize) -> u64 {
    let rest = key.get(shared..).unwrap_or_default();
    // Copying a slice of a varying length would call `memcpy`, in every node on the way down.
    let padded = || std::array::from_fn(|index| rest.get(index).copied().unwrap_or(0));
    u64::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(padded))
}

/// The first key after `key`.
pub fn successor(key: &[u8]) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::kv::Entry;

    /// Keys of several lengths. Some share long prefixes, and some are others followed by zeros.
    fn key(number: u16) -> Bytes {
        let [high, low] = number.to_be_bytes();
        let middle = vec![0; usize::from(low % 13)];
        match low % 3 {
            0 => Bytes::copy_from_slice(&[high, low]),
            1 => [&[high, 64][..], &middle, &[low]].concat().into(),
            _ => [&[high, low / 32][..], &middle].concat().into(),
        }
    }

    fn bound(number: Option<u16>) -> Option<Bytes> {
        number.map(key)
    }

    proptest! {
        /// The tree is a sorted map in both directions, and a clone does not see later writes.
        #[test]
        fn behaves_as_a_sorted_map(
            writes in prop::collection::vec((0u16..600, any::<Option<u8>>()), 0..1500),
            frozen_after in 0usize..1500,
            spans in prop::collection::vec((0u16..600, any::<Option<u16>>()), 20),
        ) {
            let mut tree = Tree::default();
            let mut model: BTreeMap<Bytes, Bytes> = BTreeMap::new();
            let mut frozen = (tree.clone(), model.clone());
            for (step, (number, value)) in writes.into_iter().enumerate() {
                if step == frozen_after {
                    frozen = (tree.clone(), model.clone());
                }
                match value {
                    // Removals are drawn half the time, so that leaves become empty.
                    Some(value) if value < 128 => {
                        tree.insert(key(number), Bytes::copy_from_slice(&[value]));
                        model.insert(key(number), Bytes::copy_from_slice(&[value]));
                    }
                    _ => {
                        tree.remove(&key(number));
                        model.remove(&key(number));
                    }
                }
                prop_assert_eq!(tree.get(&key(number)), model.get(&key(number)));
            }
            for (tree, model) in [(tree, model), frozen] {
                let bytes: usize = model.iter().map(|(key, value)| key.len() + value.len()).sum();
                prop_assert_eq!((tree.entries(), tree.bytes()), (model.len() as u64, bytes as u64));
                for (start, end) in &spans {
                    let span = Span { start: key(*start), end: bound(end.map(|end| end % 600)) };
                    let mut expected: Vec<Entry> = model
                        .iter()
                        .filter(|(key, _)| span.contains(key))
                        .map(|(key, value)| (key.clone(), value.clone()))
                        .collect();
                    let forward: Vec<Entry> = tree.scan(span.clone(), Direction::Forward).collect();
                    prop_assert_eq!(&forward, &expected);
                    expected.reverse();
                    let backward: Vec<Entry> = tree.scan(span.clone(), Direction::Backward).collect();
                    prop_assert_eq!(&backward, &expected);
                    for (direction, all) in [(Direction::Forward, forward), (Direction::Backward, backward)] {
                        let step = 1 + usize::from(*start) % 40;
                        let sampled: Vec<Entry> = tree.scan(span.clone(), direction).step_by(step).collect();
                        prop_assert_eq!(sampled, all.into_iter().step_by(step).collect::<Vec<Entry>>());
                    }
                }
            }
        }
    }
}
