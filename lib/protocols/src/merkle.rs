//! The Merkle tree: two replicas find where they differ by comparing a few digests per level
//! (Merkle 1987; for replicas DeCandia et al. 2007, section 4.7).
//!
//! Keys have positions in a range of 2^64, over which a hash spreads them evenly. Each level of the
//! tree divides a range into sixteen. The digest of a leaf covers its entries, that of an inner
//! node the digests of its children. Empty ranges are not stored, so the size of the tree depends
//! on the number of entries. A change updates one path, with sixteen digests per level.
//!
//! Trees with the same entries have the same digests, in whatever order the entries were added.
//! [`MerkleTree::differing`] is one step of the descent to the differences. Different contents have
//! equal digests with probability 2^-64 per comparison. The hash is fast but not secure: someone
//! who chooses keys deliberately could hide a difference, so the replicas must trust each other.
//!
//! ```
//! use synod_protocols::merkle::{MerkleTree, Range};
//!
//! let (mut ours, mut theirs) = (MerkleTree::new(4), MerkleTree::new(4));
//! for position in 1..100_u64 {
//!     let spread = position.wrapping_mul(0x9e37_79b9_7f4a_7c15);
//!     ours.put(spread, 7);
//!     theirs.put(spread, 7);
//! }
//! assert_eq!(ours.digest(Range::ALL), theirs.digest(Range::ALL));
//!
//! theirs.put(42, 7);
//! let mut range = Range::ALL;
//! while !ours.is_leaf(range) {
//!     range = theirs.differing(&ours.children(range), range)[0];
//! }
//! assert!(range.contains(42) && ours.entries(range).next().is_none());
//! ```

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};

use serde::{Deserialize, Deserializer, Serialize, de};
use synod_machine::Fingerprint;

/// Bits of a position that one level uses.
const LEVEL_BITS: u32 = 4;
/// Children of an inner node.
pub const FANOUT: u64 = 1 << LEVEL_BITS;
/// The highest number of levels below the root, with a single position in each leaf.
pub const LEVELS_MAX: u8 = 16;

/// A digest of some contents; zero for no contents.
pub type Digest = u64;

/// The digest of any value, the same on every machine; never zero.
pub fn digest_of(value: &(impl Hash + ?Sized)) -> Digest {
    let mut hasher = Fingerprint::default();
    value.hash(&mut hasher);
    hasher.finish().max(1)
}

/// A node of the tree: the range of all positions that begin with certain hexadecimal digits, one
/// digit for each level below the root.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Range {
    level: u8,
    /// The leading bits that all its positions share, four for each level, in the lowest bits.
    prefix: u64,
}

impl<'de> Deserialize<'de> for Range {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(rename = "Range")]
        struct Unchecked {
            level: u8,
            prefix: u64,
        }
        let Unchecked { level, prefix } = Unchecked::deserialize(from)?;
        let range = Range { level, prefix };
        if !range.is_sound(LEVELS_MAX) {
            return Err(de::Error::custom("expected a range of a Merkle tree"));
        }
        Ok(range)
    }
}

impl Range {
    /// All positions: the root.
    pub const ALL: Range = Range { level: 0, prefix: 0 };

    /// The range at `level` that contains `position`.
    pub const fn around(position: u64, level: u8) -> Self {
        let level = if level > LEVELS_MAX { LEVELS_MAX } else { level };
        if level == 0 {
            return Range::ALL;
        }
        Range { level, prefix: position >> (u64::BITS - level as u32 * LEVEL_BITS) }
    }

    /// Levels below the root.
    pub const fn level(self) -> u8 {
        self.level
    }

    /// The smallest and the largest position in it.
    pub const fn bounds(self) -> (u64, u64) {
        if self.level == 0 {
            return (0, u64::MAX);
        }
        // Between 0, a single position, and 60.
        let shift = u64::BITS - self.level as u32 * LEVEL_BITS;
        let first = self.prefix << shift;
        (first, first | ((1 << shift) - 1))
    }

    /// Whether the range contains a position.
    pub const fn contains(self, position: u64) -> bool {
        let (first, last) = self.bounds();
        first <= position && position <= last
    }

    /// The ranges at the next level that this one is divided into.
    pub fn children(self) -> impl Iterator<Item = Range> {
        (0..FANOUT)
            .map(move |child| Range { level: self.level + 1, prefix: (self.prefix << LEVEL_BITS) | child })
    }

    /// Whether this is a valid range in a tree with so many levels. This checks ranges that a peer
    /// sent.
    pub fn is_sound(self, levels: u8) -> bool {
        // The prefix must have no more digits than the level. At the last level every prefix is
        // valid, and a shift by 64 bits would overflow.
        self.level <= levels
            && (self.level == LEVELS_MAX || self.prefix >> (u32::from(self.level) * LEVEL_BITS) == 0)
    }
}

impl fmt::Debug for Range {
    /// The prefix as hexadecimal digits, a digit a level: `3f*`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.level > 0 {
            write!(f, "{:0width$x}", self.prefix, width = usize::from(self.level))?;
        }
        f.write_str("*")
    }
}

/// A tree over a set of entries, each a position and the digest of what is stored there.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MerkleTree {
    levels: u8,
    /// The digest of each entry, by position.
    entries: BTreeMap<u64, Digest>,
    /// The digests of the ranges that are not empty.
    nodes: BTreeMap<Range, Digest>,
}

impl MerkleTree {
    /// An empty tree with `levels` levels below the root, 1 to 16. Choose about the logarithm to
    /// base 16 of the number of entries. Replicas that compare their trees must use the same.
    pub fn new(levels: u8) -> Self {
        MerkleTree { levels: levels.clamp(1, LEVELS_MAX), entries: BTreeMap::new(), nodes: BTreeMap::new() }
    }

    /// Levels below the root.
    pub fn levels(&self) -> u8 {
        self.levels
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Sets the digest at a position; zero removes the entry.
    pub fn put(&mut self, position: u64, digest: Digest) {
        let before =
            if digest == 0 { self.entries.remove(&position) } else { self.entries.insert(position, digest) };
        if before.unwrap_or(0) != digest {
            self.refresh(position);
        }
    }

    /// The digest of a range. Equal digests mean equal contents.
    pub fn digest(&self, range: Range) -> Digest {
        self.nodes.get(&range).copied().unwrap_or(0)
    }

    /// Whether a range is not divided further.
    pub fn is_leaf(&self, range: Range) -> bool {
        range.level >= self.levels
    }

    /// The non-empty children of a range with their digests; none for a leaf.
    pub fn children(&self, range: Range) -> Vec<(Range, Digest)> {
        if self.is_leaf(range) {
            return Vec::new();
        }
        range.children().map(|child| (child, self.digest(child))).filter(|(_, digest)| *digest != 0).collect()
    }

    /// The children of `range` in which this tree differs from another one. `children` is what
    /// [`MerkleTree::children`] returns for that range in the other tree.
    pub fn differing(&self, children: &[(Range, Digest)], range: Range) -> Vec<Range> {
        if self.is_leaf(range) {
            return Vec::new();
        }
        let theirs = |child: Range| {
            children.iter().find(|(range, _)| *range == child).map_or(0, |(_, digest)| *digest)
        };
        range.children().filter(|child| self.digest(*child) != theirs(*child)).collect()
    }

    /// The entries in a range: positions and digests.
    pub fn entries(&self, range: Range) -> impl Iterator<Item = (u64, Digest)> {
        let (first, last) = range.bounds();
        self.entries.range(first..=last).map(|(position, digest)| (*position, *digest))
    }

    /// Computes the digests on the path to a position again.
    fn refresh(&mut self, position: u64) {
        let leaf = Range::around(position, self.levels);
        let mut hasher = Fingerprint::default();
        let mut empty = true;
        for entry in self.entries(leaf) {
            entry.hash(&mut hasher);
            empty = false;
        }
        // Zero stands for an empty range, so no other range may have that digest.
        self.set(leaf, if empty { 0 } else { hasher.finish().max(1) });

        for level in (0..self.levels).rev() {
            let range = Range::around(position, level);
            let children = self.children(range);
            self.set(range, if children.is_empty() { 0 } else { digest_of(&children) });
        }
    }

    fn set(&mut self, range: Range, digest: Digest) {
        if digest == 0 {
            self.nodes.remove(&range);
        } else {
            self.nodes.insert(range, digest);
        }
    }
}
