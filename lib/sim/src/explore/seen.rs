//! The set of visited states: for each, a 64-bit fingerprint and 64 bits that link to a
//! predecessor.
//!
//! The set consists of hash tables with open addressing and linear probing, whose entries are pairs
//! of atomic words. The thread that changes the first word of an empty entry to a state's
//! fingerprint has found the state. Every thread that reaches the state at the same depth, the
//! finder included, puts the least [`Link`] into the second word. So the result does not depend on
//! the order of threads, no lock is needed, and a visited state costs one cache miss. The set grows
//! only between phases, while no thread uses it.
//!
//! An entry takes 16 bytes, and tables are between half and three quarters full, so a state takes
//! 21 to 32 bytes, whatever its own size. To find the path to a state, links are followed back to
//! an initial state, and the model is replayed along them.

use std::sync::atomic::{AtomicU64, Ordering};

/// The number of tables; the highest bits of a fingerprint select one. Each thread grows one table
/// at a time, so that growing needs little extra memory.
const SHARDS: usize = 64;
const SHARD_BITS: u32 = SHARDS.trailing_zeros();
const SHARD_ENTRIES_MIN: usize = 256;
const ENTRY_BYTES: u64 = size_of::<Entry>() as u64;

const DEPTH_BITS: u32 = 20;
const PARENT_BITS: u32 = 64 - DEPTH_BITS;
/// The greatest depth of a state.
pub(super) const DEPTH_MAX: u32 = (1 << DEPTH_BITS) - 2;

/// How a state was reached: its depth, and the highest bits of a predecessor's fingerprint. The
/// least link has the least depth, and of all predecessors it names the one with the least
/// fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link(u64);

impl Link {
    /// The link of an initial state.
    pub(super) const ROOT: Link = Link(0);
    const NONE: Link = Link(u64::MAX);

    pub(super) fn new(depth: u32, parent: u64) -> Self {
        Link((u64::from(depth) << PARENT_BITS) | (parent >> DEPTH_BITS))
    }

    fn depth(self) -> u32 {
        (self.0 >> PARENT_BITS) as u32
    }

    /// The least and the greatest fingerprint that the predecessor can have.
    fn parents(self) -> (u64, u64) {
        let least = self.0 << DEPTH_BITS;
        (least, least | ((1 << DEPTH_BITS) - 1))
    }
}

/// Whether a state was known when a thread reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Known {
    /// It was new, and is in the set now.
    New,
    /// It had been found at the same depth.
    Now,
    /// It had been found at a lesser depth.
    Old,
    /// It is new, but the set must grow before it can be added.
    Full,
}

/// The first word of an entry without a state.
const EMPTY: u64 = 0;

#[derive(Debug)]
struct Entry {
    fingerprint: AtomicU64,
    link: AtomicU64,
}

impl Default for Entry {
    fn default() -> Self {
        Entry { fingerprint: AtomicU64::new(EMPTY), link: AtomicU64::new(Link::NONE.0) }
    }
}

/// One table.
#[derive(Debug)]
struct Shard(Vec<Entry>);

impl Shard {
    fn new(entries: usize) -> Self {
        Shard((0..entries).map(|_| Entry::default()).collect())
    }

    /// The entry where probing for a fingerprint starts. It grows with the fingerprint.
    fn home(&self, fingerprint: u64) -> usize {
        let within = fingerprint << SHARD_BITS;
        ((u128::from(within) * self.0.len() as u128) >> 64) as usize
    }

    /// All entries in the order of probing.
    fn probe(&self, fingerprint: u64) -> impl Iterator<Item = &Entry> {
        let (before, after) = self.0.split_at(self.home(fingerprint));
        after.iter().chain(before)
    }

    // An entry guards no other memory than its own two words, and threads are joined between
    // phases, so relaxed ordering is enough.
    #[inline]
    fn insert(&self, fingerprint: u64, link: Link) -> Known {
        let mut index = self.home(fingerprint);
        for _ in 0..self.0.len() {
            let entry = &self.0[index];
            let mut found = entry.fingerprint.load(Ordering::Relaxed);
            if found == EMPTY {
                match entry.fingerprint.compare_exchange(
                    EMPTY,
                    fingerprint,
                    Ordering::Relaxed,
                    Ordering::Relaxed,
                ) {
                    Ok(_) => {
                        entry.link.fetch_min(link.0, Ordering::Relaxed);
                        return Known::New;
                    }
                    Err(other) => found = other,
                }
            }
            if found == fingerprint {
                // If the thread that added it has not set the link yet, the state cannot be older.
                let known = Link(entry.link.load(Ordering::Relaxed));
                if known.depth() < link.depth() {
                    return Known::Old;
                }
                if link < known {
                    entry.link.fetch_min(link.0, Ordering::Relaxed);
                }
                return Known::Now;
            }
            index = if index + 1 == self.0.len() { 0 } else { index + 1 };
        }
        Known::Full
    }

    fn grow(&mut self) {
        let grown = Shard::new(self.0.len() + self.0.len() / 2);
        for entry in std::mem::take(&mut self.0) {
            let (fingerprint, link) = (entry.fingerprint.into_inner(), Link(entry.link.into_inner()));
            if fingerprint != EMPTY {
                grown.insert(fingerprint, link);
            }
        }
        *self = grown;
    }

    /// The states with fingerprints in a range, each with its link.
    fn between(&self, least: u64, greatest: u64) -> Vec<(u64, Link)> {
        let (mut states, last) = (Vec::new(), self.home(greatest) - self.home(least));
        for (distance, entry) in self.probe(least).enumerate() {
            match entry.fingerprint.load(Ordering::Relaxed) {
                EMPTY if distance >= last => break,
                fingerprint if (least..=greatest).contains(&fingerprint) && fingerprint != EMPTY => {
                    states.push((fingerprint, Link(entry.link.load(Ordering::Relaxed))));
                }
                _ => {}
            }
        }
        states.sort_unstable();
        states
    }
}

/// The set of visited states.
#[derive(Debug)]
pub(super) struct Seen {
    shards: Vec<Shard>,
    states: AtomicU64,
}

impl Seen {
    pub(super) fn new() -> Self {
        let shards = (0..SHARDS).map(|_| Shard::new(SHARD_ENTRIES_MIN)).collect();
        Seen { shards, states: AtomicU64::new(0) }
    }

    /// Adds a state if it is new. New states are counted by [`Seen::add`].
    #[inline]
    pub(super) fn insert(&self, fingerprint: u64, link: Link) -> Known {
        let fingerprint = stored(fingerprint);
        self.shards[shard_of(fingerprint)].insert(fingerprint, link)
    }

    /// Loads the entries of several states at once, so that their cache misses overlap.
    #[inline]
    pub(super) fn touch(&self, fingerprints: impl Iterator<Item = u64>) {
        let words = fingerprints.map(|fingerprint| {
            let shard = &self.shards[shard_of(fingerprint)];
            shard.0[shard.home(fingerprint)].fingerprint.load(Ordering::Relaxed)
        });
        std::hint::black_box(words.fold(0, |all, word| all ^ word));
    }

    /// Counts new states.
    pub(super) fn add(&self, states: u64) {
        self.states.fetch_add(states, Ordering::Relaxed);
    }

    pub(super) fn len(&self) -> u64 {
        self.states.load(Ordering::Relaxed)
    }

    /// Whether it should grow before more states are added.
    pub(super) fn is_full(&self) -> bool {
        self.len() * 4 > self.entries() * 3
    }

    fn entries(&self) -> u64 {
        self.shards.iter().map(|shard| shard.0.len() as u64).sum()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.entries() * ENTRY_BYTES
    }

    /// The memory that the next growth adds.
    pub(super) fn bytes_to_grow(&self) -> u64 {
        self.bytes() / 2
    }

    /// Grows by half, on `threads` threads.
    pub(super) fn grow(&mut self, threads: usize) {
        let share = self.shards.len().div_ceil(threads);
        std::thread::scope(|scope| {
            let mut shares = self.shards.chunks_mut(share);
            let mine = shares.next();
            for share in shares {
                scope.spawn(|| share.iter_mut().for_each(Shard::grow));
            }
            mine.into_iter().flatten().for_each(Shard::grow);
        });
    }

    /// The states that a shortest path to a state may go through: for each depth a few, most often
    /// one.
    pub(super) fn layers(&self, fingerprint: u64) -> Vec<Vec<u64>> {
        let fingerprint = stored(fingerprint);
        let known = self.shards[shard_of(fingerprint)].between(fingerprint, fingerprint);
        let mut layer: Vec<(u64, Link)> = known;
        let mut layers = Vec::new();
        while let Some(depth) = layer.first().map(|(_, link)| link.depth()) {
            layers.push(layer.iter().map(|(fingerprint, _)| *fingerprint).collect());
            if depth == 0 {
                break;
            }
            let links = layer.iter().map(|(_, link)| *link);
            layer = links.flat_map(|link| self.parents(link)).collect();
            layer.sort_unstable();
            layer.dedup();
        }
        layers.reverse();
        layers
    }

    fn parents(&self, link: Link) -> Vec<(u64, Link)> {
        let (least, greatest) = link.parents();
        let near = self.shards[shard_of(least)].between(least, greatest);
        near.into_iter().filter(|(_, of)| of.depth() + 1 == link.depth()).collect()
    }
}

fn shard_of(fingerprint: u64) -> usize {
    (fingerprint >> (64 - SHARD_BITS)) as usize
}

/// A fingerprint as it is stored, which is never that of an empty entry.
pub(super) fn stored(fingerprint: u64) -> u64 {
    if fingerprint == EMPTY { 1 } else { fingerprint }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explore::fingerprint;

    #[test]
    fn only_inserted_fingerprints_are_found() {
        const STATES: u64 = 100_000;
        let (mut seen, mut parent) = (Seen::new(), 0);
        for number in 0..STATES {
            if seen.is_full() {
                seen.grow(1 + number as usize % 3);
            }
            let (fingerprint, link) = (fingerprint(&number), Link::new(number as u32, parent));
            assert_eq!(seen.insert(fingerprint, link), Known::New);
            seen.add(1);
            assert_eq!(seen.insert(fingerprint, link), Known::Now);
            assert_eq!(seen.insert(fingerprint, Link::new(number as u32 + 1, 0)), Known::Old);
            parent = fingerprint;
        }
        assert_eq!(seen.len(), STATES);
        let expected: Vec<Vec<u64>> = (0..STATES).map(|number| vec![fingerprint(&number)]).collect();
        assert_eq!(seen.layers(parent), expected);
        assert!(seen.bytes() < STATES * 33, "{}", seen.bytes());
    }

    #[test]
    fn threads_that_come_at_once_find_each_state_once_and_agree_from_where() {
        let seen = Seen::new();
        let fingerprints: Vec<u64> = (0..8_000u64).map(|number| fingerprint(&number)).collect();
        let come = |turned: bool| {
            let mut new = 0;
            for index in 0..fingerprints.len() {
                let index = if turned { fingerprints.len() - 1 - index } else { index };
                let link = Link::new(1, if turned { 7 << 32 } else { 5 << 32 });
                new += u64::from(seen.insert(fingerprints[index], link) == Known::New);
            }
            new
        };
        let (here, there) = std::thread::scope(|scope| {
            let other = scope.spawn(|| come(true));
            (come(false), other.join().expect("it does not panic"))
        });
        assert_eq!(here + there, 8_000);
        let links = fingerprints
            .iter()
            .map(|fingerprint| seen.shards[shard_of(*fingerprint)].between(*fingerprint, *fingerprint));
        for (fingerprint, found) in fingerprints.iter().zip(links) {
            assert_eq!(found, [(*fingerprint, Link::new(1, 5 << 32))]);
        }
    }

    #[test]
    fn a_parent_is_found_by_the_first_bits_of_its_fingerprint() {
        let seen = Seen::new();
        let (one, other) = (0x0123_4567_89ab_c000, 0x0123_4567_89ab_c001);
        seen.insert(one, Link::ROOT);
        seen.insert(other, Link::ROOT);
        seen.insert(77 << 50, Link::new(1, one));
        assert_eq!(seen.layers(77 << 50), [vec![one, other], vec![77 << 50]]);
    }

    #[test]
    fn a_table_without_room_says_so_and_an_empty_fingerprint_is_a_state_too() {
        let seen = Seen::new();
        assert_eq!(seen.insert(0, Link::ROOT), Known::New);
        assert_eq!(seen.insert(0, Link::new(1, 9)), Known::Old);
        let told: Vec<Known> = (2..=SHARD_ENTRIES_MIN as u64 + 1)
            .map(|fingerprint| seen.insert(fingerprint, Link::ROOT))
            .collect();
        assert_eq!(told.last(), Some(&Known::Full));
        assert!(told[..told.len() - 1].iter().all(|known| *known == Known::New));
    }
}
