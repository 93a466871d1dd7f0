//! Finds the watches of a key or of a range.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use synod_storage::mvcc::{Event, KeyRange};

use super::range_index::{Range, RangeIndex};

/// A set of watches, named by `W`, by their ranges.
#[derive(Clone, Debug, Default)]
pub struct WatchIndex<W> {
    /// The watches of a single key, by that key.
    keys: BTreeMap<Bytes, BTreeSet<W>>,
    /// The watches of a range, by its begin and end.
    ranges: BTreeMap<Range, BTreeSet<W>>,
    /// The keys of `ranges` as a tree, which finds those that contain a key.
    range_index: RangeIndex,
}

impl<W: Copy + Ord> WatchIndex<W> {
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty()
    }

    pub fn insert(&mut self, range: &KeyRange, watch: W) {
        // As in etcd's API, a range with an empty end is a single key.
        if range.end.is_empty() {
            self.keys.entry(range.key.clone()).or_default().insert(watch);
        } else {
            let members = self.ranges.entry((range.key.clone(), range.end.clone())).or_default();
            if members.is_empty() {
                self.range_index.insert((range.key.clone(), range.end.clone()));
            }
            members.insert(watch);
        }
    }

    pub fn remove(&mut self, range: &KeyRange, watch: W) {
        if range.end.is_empty() {
            remove_from(&mut self.keys, &range.key, watch);
        } else if remove_from(&mut self.ranges, &(range.key.clone(), range.end.clone()), watch) {
            self.range_index.remove(&(range.key.clone(), range.end.clone()));
        }
    }

    pub fn all(&self) -> Vec<W> {
        self.keys.values().chain(self.ranges.values()).flatten().copied().collect()
    }

    /// The watches that have a key in common with a range.
    pub fn meeting(&self, range: &KeyRange) -> Vec<W> {
        let keys = self.keys.range::<Bytes, _>((Bound::Included(&range.key), Bound::Unbounded));
        let keys = keys.take_while(|(key, _)| range.contains(key));
        let mut found: Vec<W> = keys.flat_map(|(_, members)| members).copied().collect();
        if range.end.is_empty() {
            self.range_index.containing(&range.key, &mut |watched| found.extend(&self.ranges[watched]));
        } else {
            let meets = |(key, end): &Range| KeyRange { key: key.clone(), end: end.clone() }.meets(range);
            let met = self.ranges.iter().filter(|(watched, _)| meets(watched));
            found.extend(met.flat_map(|(_, members)| members));
        }
        found
    }

    /// For each watched key or range that has some of these events: its watches, and its events in
    /// their order.
    pub fn matches<'e>(&self, events: &'e [Event]) -> Vec<(Vec<W>, Vec<&'e Event>)> {
        let mut by_key: BTreeMap<&Bytes, Vec<&Event>> = BTreeMap::new();
        let mut by_range: BTreeMap<&Range, Vec<&Event>> = BTreeMap::new();
        for event in events {
            let key = &event.kv.key;
            if let Some((key, _)) = self.keys.get_key_value(key) {
                by_key.entry(key).or_default().push(event);
            }
            self.range_index.containing(key, &mut |range| by_range.entry(range).or_default().push(event));
        }

        let keys = by_key.into_iter().map(|(key, events)| (self.keys[key].iter().copied().collect(), events));
        let ranges = by_range
            .into_iter()
            .map(|(range, events)| (self.ranges[range].iter().copied().collect(), events));
        keys.chain(ranges).collect()
    }
}

/// Removes a watch, and returns whether it was the last one of its key or range.
fn remove_from<K: Ord, W: Ord>(watches: &mut BTreeMap<K, BTreeSet<W>>, key: &K, watch: W) -> bool {
    let is_last = watches.get_mut(key).is_some_and(|members| members.remove(&watch) && members.is_empty());
    if is_last {
        watches.remove(key);
    }
    is_last
}
