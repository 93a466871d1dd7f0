//! The shards of a cluster that is restored from a snapshot.
//!
//! The members are restored one by one, and do not talk to each other. Each takes the same sample
//! of the file's keys, and so computes the same [`Division`].

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::mvcc::KeyChange;

use super::placement::{self, Load, SAMPLES_PER_PIECE};
use super::{Shard, ShardMap, SpanSet};

/// At this number of keys, a sample drops every other one.
const SAMPLE_KEYS_MAX: usize = 16_384;
/// A sample has only the beginning of a longer key.
const SAMPLE_KEY_BYTES_MAX: usize = 512;

/// Keys at even distances in the bytes of a snapshot. It needs at most 9 MB of memory.
#[derive(Clone, Debug, Default)]
pub struct KeySample {
    keys: Vec<Bytes>,
    /// The bytes of all changes that were added.
    bytes: u64,
    /// A key is taken every `1 << distance_log` bytes.
    distance_log: u32,
}

impl KeySample {
    /// Counts a version or a deletion. They may come in any order, but the same for all members.
    pub fn add(&mut self, change: &KeyChange) {
        let key = &change.kv.key;
        let start = self.bytes;
        self.bytes += (key.len() + change.kv.value.len()) as u64;
        // A large change covers several sampled offsets. Its key is then taken several times, but
        // copied only once.
        let mut copy = None;
        while (start..self.bytes).contains(&self.next_offset()) {
            let beginning = || Bytes::copy_from_slice(&key[..key.len().min(SAMPLE_KEY_BYTES_MAX)]);
            self.keys.push(copy.get_or_insert_with(beginning).clone());
            if self.keys.len() == SAMPLE_KEYS_MAX {
                self.keys = self.keys.iter().step_by(2).cloned().collect();
                self.distance_log += 1;
            }
        }
    }

    /// The place among all bytes at which the next key is taken.
    fn next_offset(&self) -> u64 {
        (self.keys.len() as u64) << self.distance_log
    }
}

/// The shards with which a restored cluster begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Division {
    copies: u32,
    /// The first key and the members of each shard.
    shards: Vec<(Bytes, BTreeSet<NodeId>)>,
}

impl Division {
    /// Divides the keys evenly among `members`. `None` if each of them would hold every key.
    pub fn new(sample: &KeySample, members: &BTreeSet<NodeId>, copies: u32) -> Option<Division> {
        let count = copies as usize;
        if !(1..members.len()).contains(&count) {
            return None;
        }

        let pieces = placement::pieces(&[sample.bytes], members.len(), count)[0];
        let mut keys = sample.keys.clone();
        keys.sort_unstable();
        // The sample is thinned out to about as many keys as `cut` needs. The lowest key divides
        // nothing.
        let step = (keys.len() / (pieces * SAMPLES_PER_PIECE)).max(1);
        let keys: Vec<Bytes> = keys.into_iter().step_by(step).skip(1).collect();
        let cuts = placement::cut(&Bytes::new(), sample.bytes, &keys, pieces);

        let loads: Vec<Load> = cuts.iter().map(|(_, bytes)| Load::new(*bytes, 0, BTreeSet::new())).collect();
        let zones = members.iter().map(|member| (*member, String::new())).collect();
        let targets = placement::place(&loads, &zones, count, None);
        let starts = cuts.into_iter().map(|(start, _)| start);
        Some(Division { copies, shards: starts.zip(targets).collect() })
    }

    /// A known bug, switched on by tests: each member puts itself in the place of another one, so
    /// the members disagree.
    #[doc(hidden)]
    #[must_use]
    pub fn as_seen_by(mut self, member: NodeId) -> Division {
        for (_, members) in &mut self.shards {
            if !members.contains(&member) && members.pop_first().is_some() {
                members.insert(member);
                break;
            }
        }
        self
    }

    /// The keys that a member holds.
    pub fn keys_of(&self, member: NodeId) -> SpanSet {
        self.map(Index(0)).iter().filter(|(_, shard)| shard.names(member)).map(|(span, _)| span).collect()
    }

    /// The map of a cluster whose log begins after `index`.
    pub(crate) fn map(&self, index: Index) -> ShardMap {
        let shard = |(start, members): &(Bytes, BTreeSet<NodeId>)| Shard {
            start: start.clone(),
            replicas: members.clone(),
            target: members.clone(),
            complete: members.clone(),
        };
        ShardMap {
            version: index,
            planned: index,
            divided: Some(index),
            truncation: index,
            copies: self.copies,
            shards: self.shards.iter().map(shard).collect(),
            ..ShardMap::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_storage::mvcc::KeyValue;

    use super::*;

    #[test]
    fn the_members_get_about_equal_shares_of_the_bytes() {
        let key = |number: u64| Bytes::from(format!("/{:05}", number * 7_919 % 20_000));
        let size = |key: &[u8]| if key < &b"/05000"[..] { 900 } else { 100 };
        let mut sample = KeySample::default();
        for key in (0..20_000).map(key) {
            let kv = KeyValue { value: vec![0; size(&key)].into(), key, ..KeyValue::default() };
            sample.add(&KeyChange { kv, ..KeyChange::default() });
        }
        let members: BTreeSet<NodeId> = (1..=6).map(NodeId).collect();
        assert_eq!(Division::new(&sample, &members, 6), None);
        let division = Division::new(&sample, &members, 2).unwrap();
        for member in members {
            let held = division.keys_of(member);
            let is_held = |key: &Bytes| held.spans().iter().any(|span| span.contains(key));
            let bytes: usize = (0..20_000).map(key).filter(is_held).map(|key| size(&key)).sum();
            assert!((1_600_000..2_400_000).contains(&bytes), "{member} holds {bytes} of 6,000,000 bytes");
        }
    }
}
