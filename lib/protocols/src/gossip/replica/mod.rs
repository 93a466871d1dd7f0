//! A site's replica of an epidemic database: keys with their newest known versions, deletions that
//! last, and a Merkle tree over all.
//!
//! # The problem
//!
//! Updates arrive late, repeatedly and in any order, and in the end every site must have the same
//! data. Deletions are difficult: a site that was down still has the old value, and an epidemic
//! protocol would spread it again like a new one.
//!
//! # The rules
//!
//! Demers et al. 1987 ("Epidemic algorithms for replicated database maintenance", sections 1.1 and
//! 2).
//!
//! - Every update has a unique [`Stamp`]. Of two versions the one with the later stamp wins:
//!   [`Replica::apply`].
//! - A deletion is a *death certificate* with a stamp, which replaces older versions like any
//!   update.
//! - Certificates are dropped after τ₁ ([`Lifetimes::active`]), when they have long reached all
//!   sites. Some *retention sites* keep them *dormant* for τ₂ longer ([`Lifetimes::dormant`]).
//!   Dormant certificates are not sent and do not count in comparisons.
//! - If a dormant certificate meets an older version of its key, it is reactivated: it gets a new
//!   *activation* time and spreads again. It keeps its stamp, so that it does not delete later
//!   writes (section 2.2).
//!
//! The Merkle tree contains what takes part in comparisons: everything except dormant certificates
//! and those that are too old to be sent.
//!
//! # What is guaranteed
//!
//! Applying updates is commutative, associative and idempotent: replicas that have received the
//! same updates are equal. A deleted key does not return if a site with the certificate meets the
//! old value within τ₁ + τ₂ of the deletion.
//!
//! # What is assumed
//!
//! Wall clocks are accurate to much less than τ₁, and every update reaches every connected site
//! within τ₁. No stamp is used twice: a site's writes are durable before others see them.
//!
//! # What it costs
//!
//! One stamp per key. The space of a certificate for τ₁ at every site, and for τ₂ at the retention
//! sites. With r of n sites, certificates can be kept n/r times as long in the same space.
//!
//! # What is left out
//!
//! Siblings: the last writer wins. To keep concurrent updates use [`crate::clocks::Siblings`].

mod entry;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Data, NodeId};

pub use entry::{Certificate, Content, Entry, EntryVersion, Stamp};

use crate::clocks::HybridClock;
use crate::merkle::{MerkleTree, Range, digest_of};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// How long death certificates live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Lifetimes {
    /// How long they are active at every site: τ₁.
    pub active: Duration,
    /// How much longer they are dormant at the retention sites: τ₂.
    pub dormant: Duration,
}

/// The result of applying a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Applied {
    /// It was new.
    News,
    /// It was known.
    Known,
    /// The replica has a newer version.
    Obsolete,
    /// It was older than a dormant death certificate here, which was therefore reactivated and
    /// spreads again.
    Awakened,
    /// It was ignored: an expired certificate, or a stamp from years ahead.
    Expired,
}

/// The data of a site.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica<K: Ord, V> {
    site: NodeId,
    clock: HybridClock,
    lifetimes: Lifetimes,
    entries: BTreeMap<K, Entry<V>>,
    /// The keys that take part in comparisons, by their position in the tree. A position is the
    /// hash of a key, so several keys may share one.
    positions: BTreeMap<u64, BTreeSet<K>>,
    tree: MerkleTree,
}

/// How far a stamp may be ahead of the wall clock. Beyond it the sender's clock is wrong: the
/// version is applied, but this site's clock does not follow.
const STAMP_AHEAD_MAX: Duration = Duration::from_secs(60);
/// Versions that are further ahead are ignored: ten years. No clock is that wrong, and the highest
/// possible stamp cannot be reached in a few such steps.
const VERSION_AHEAD_MAX: Duration = Duration::from_secs(10 * 366 * 24 * 3_600);

impl<K: Data + Ord, V: Data> Replica<K, V> {
    /// An empty replica. All sites must use the same number of levels in their Merkle trees.
    pub fn new(site: NodeId, lifetimes: Lifetimes, levels: u8) -> Self {
        Replica {
            site,
            clock: HybridClock::default(),
            lifetimes,
            entries: BTreeMap::new(),
            positions: BTreeMap::new(),
            tree: MerkleTree::new(levels),
        }
    }

    /// The newest version of a key, which may be a death certificate.
    pub fn entry(&self, key: &K) -> Option<&Entry<V>> {
        self.entries.get(key)
    }

    /// The value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key)?.value()
    }

    /// All keys with their newest versions, including all certificates.
    pub fn entries(&self) -> impl Iterator<Item = (&K, &Entry<V>)> {
        self.entries.iter()
    }

    /// Number of versions, including all certificates.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no versions.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The Merkle tree of what takes part in comparisons.
    pub fn tree(&self) -> &MerkleTree {
        &self.tree
    }

    /// The keys in a range of the tree with their versions.
    pub fn in_range(&self, range: Range) -> impl Iterator<Item = (&K, &Entry<V>)> {
        let (first, last) = range.bounds();
        let keys = self.positions.range(first..=last).flat_map(|(_, keys)| keys);
        keys.filter_map(|key| Some((key, self.entries.get(key)?)))
    }

    /// Whether a version may be sent: all but dormant certificates.
    pub fn spreads(&self, entry: &Entry<V>, wall: Duration) -> bool {
        entry.certificate().is_none_or(|certificate| wall < self.dormant_at(certificate))
    }

    /// Writes a value at wall-clock time `wall`. Returns the new version.
    pub fn write(&mut self, key: K, value: V, wall: Duration) -> Entry<V> {
        self.store(key, Content::Value(value), wall)
    }

    /// Deletes a key. `retention` are the sites that keep the certificate when it is dormant.
    pub fn delete(&mut self, key: K, retention: BTreeSet<NodeId>, wall: Duration) -> Entry<V> {
        self.store(key, Content::Death(Certificate { activated: wall, retention }), wall)
    }

    /// When a certificate becomes dormant.
    fn dormant_at(&self, certificate: &Certificate) -> Duration {
        certificate.activated.saturating_add(self.lifetimes.active)
    }

    /// Applies a version from another site.
    pub fn apply(&mut self, key: K, entry: Entry<V>, wall: Duration) -> Applied {
        // A version from the far future is ignored, because no later write could replace it.
        let latest = wall.max(self.clock.now().logical()) + VERSION_AHEAD_MAX;
        let activated = entry.certificate().map_or(Duration::ZERO, |certificate| certificate.activated);
        if entry.stamp.time.logical().max(activated) > latest {
            return Applied::Expired;
        }
        self.apply_checked(key, entry, wall)
    }

    /// Applies a version whose times are trusted.
    fn apply_checked(&mut self, key: K, entry: Entry<V>, wall: Duration) -> Applied {
        // The next update here must win over everything that is known here. If the stamp is too far
        // ahead, the clock refuses to follow it, and `store` catches up when that key is written.
        let _ = self.clock.receive(entry.stamp.time, wall, STAMP_AHEAD_MAX);

        // Whether it is a certificate that is no longer active, and that this site does not keep.
        let expired = !self.spreads(&entry, wall) && !self.retains(&entry, wall);
        let version = entry.version();
        let applied = match self.entries.get_mut(&key) {
            Some(known) if known.version() == version => return Applied::Known,
            Some(known) if known.version() > version => {
                let active = self.lifetimes.active;
                let dormant =
                    |certificate: &Certificate| wall >= certificate.activated.saturating_add(active);
                match &mut known.content {
                    // An older version meets a dormant certificate, which is reactivated.
                    Content::Death(certificate) if known.stamp > entry.stamp && dormant(certificate) => {
                        certificate.activated = wall;
                        Applied::Awakened
                    }
                    _ => return Applied::Obsolete,
                }
            }
            _ if expired => return Applied::Expired,
            _ => {
                self.entries.insert(key.clone(), entry);
                Applied::News
            }
        };
        self.update_tree(&key, wall);
        applied
    }

    /// Makes old certificates dormant, and removes expired ones. Returns how many were removed.
    pub fn expire(&mut self, wall: Duration) -> usize {
        let old: Vec<K> = self
            .entries
            .iter()
            .filter(|(_, entry)| !self.spreads(entry, wall))
            .map(|(key, _)| key.clone())
            .collect();
        let mut gone = 0;
        for key in old {
            if self.entries.get(&key).is_some_and(|entry| !self.retains(entry, wall)) {
                self.entries.remove(&key);
                gone += 1;
            }
            self.update_tree(&key, wall);
        }
        gone
    }

    /// Applies a version from this site's own log. Its own stamps are accepted however far ahead
    /// they are, because they must not be used again.
    pub fn restore(&mut self, key: K, entry: Entry<V>, wall: Duration) {
        if entry.stamp.site == self.site {
            self.clock = HybridClock::at(entry.stamp.time.max(self.clock.now()));
        }
        self.apply_checked(key, entry, wall);
    }

    /// Makes a new version of a key, with a stamp of this site.
    fn store(&mut self, key: K, content: Content<V>, wall: Duration) -> Entry<V> {
        // A new version must be later than the old one, even if that came from a wrong clock.
        if let Some(known) = self.entries.get(&key)
            && known.stamp.time > self.clock.now()
        {
            self.clock = HybridClock::at(known.stamp.time);
        }
        let stamp = Stamp { time: self.clock.tick(wall), site: self.site };
        let entry = Entry { stamp, content };
        self.entries.insert(key.clone(), entry.clone());
        self.update_tree(&key, wall);
        entry
    }

    /// Whether this site keeps a dormant certificate.
    fn retains(&self, entry: &Entry<V>, wall: Duration) -> bool {
        entry.certificate().is_some_and(|certificate| {
            certificate.retention.contains(&self.site)
                && wall < self.dormant_at(certificate).saturating_add(self.lifetimes.dormant)
        })
    }

    /// Updates the Merkle tree after a change of a key.
    fn update_tree(&mut self, key: &K, wall: Duration) {
        let position = digest_of(key);
        let compared = self.entries.get(key).is_some_and(|entry| self.spreads(entry, wall));
        let keys = self.positions.entry(position).or_default();
        if compared {
            keys.insert(key.clone());
        } else {
            keys.remove(key);
        }

        if keys.is_empty() {
            self.positions.remove(&position);
            self.tree.put(position, 0);
            return;
        }
        let versions: Vec<(&K, EntryVersion)> =
            keys.iter().filter_map(|key| Some((key, self.entries.get(key)?.version()))).collect();
        let digest = digest_of(&versions);
        self.tree.put(position, digest);
    }
}
