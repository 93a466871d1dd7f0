//! Anti-entropy: two sites compare all their data and resolve the differences.
//!
//! # The problem
//!
//! Updates can miss a site, because a rumor dies out, a message is lost or the site was down. In
//! the end every site should still have the same data.
//!
//! # The rules
//!
//! Demers et al. 1987, section 1.3. From time to time a site chooses a random partner, and they
//! resolve the differences of their replicas. With *push* the first site sends what its partner
//! lacks, with *pull* it fetches what it lacks itself, and with *push-pull* it does both. There are
//! three ways to find the differences ([`Comparison`]):
//!
//! - *Full*: send everything. For little data.
//! - *Digest*: send the version of every key, then only the entries that differ (as in Cassandra's
//!   gossip and Scuttlebutt, van Renesse et al. 2008).
//! - *Merkle*: send digests of ranges, beginning at the root, and descend where they differ. When a
//!   range is small, send its versions. The cost depends on the differences, not on the amount of
//!   data (DeCandia et al. 2007, section 4.7).
//!
//! The sites keep no state about an exchange: every [`Message`] contains all that its answer needs.
//! If one is lost the exchange ends, and a later one repairs the difference. A site answers with
//! its current data, so changes during an exchange do no harm. [`Exchange::answer`] is the complete
//! protocol.
//!
//! # What is guaranteed
//!
//! After an undisturbed push-pull exchange both replicas have the later version of each key. With
//! random partners, every update reaches every site with probability 1, in a time that is
//! logarithmic in the number of sites: push needs log₂ n + ln n + 1.18 cycles (Pittel 1987, cited
//! in section 1.3): [`push_cycles`].
//!
//! # What is assumed
//!
//! Any two sites can communicate from time to time. Messages may be lost and reordered.
//!
//! # What it costs
//!
//! - *Full:* all data per exchange.
//! - *Digest:* one version per key and exchange.
//! - *Merkle:* only the digest of the root if nothing differs. Otherwise at most
//!   [`crate::merkle::FANOUT`] digests per level and differing range.
//!
//! A message has at most [`ITEMS_MAX`] items; more are sent in further messages.
//!
//! # What is left out
//!
//! Checksums with recent update lists, and peel-back order (section 1.3). The Merkle tree has the
//! same purpose, and also works for replicas that were separated for a long time.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::Data;

use super::replica::{Entry, EntryVersion, Replica};
use super::rumor::Direction;
use crate::merkle::{Digest, Range};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The most entries, versions or digests in one message.
pub const ITEMS_MAX: usize = 256;
/// A range with at most this many keys is compared key by key, without further digests.
pub const SMALL_RANGE_KEYS: usize = 16;

/// How two sites find their differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Comparison {
    /// They send everything.
    Full,
    /// They send the versions of all keys.
    Digest,
    /// They compare Merkle trees.
    Merkle,
}

/// The directions in which updates flow in an exchange, as seen by the sender of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Terms {
    /// The sender sends what the receiver lacks.
    pub gives: bool,
    /// The sender wants to receive what it lacks.
    pub wants: bool,
}

impl Terms {
    /// The terms for the site that begins.
    pub const fn of(direction: Direction) -> Self {
        Terms { gives: direction.pushes(), wants: direction.pulls() }
    }

    /// The terms as the other site sees them.
    pub const fn reversed(self) -> Self {
        Terms { gives: self.wants, wants: self.gives }
    }
}

/// A message of an exchange.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message<K, V> {
    /// All entries in a range. If the sender wants updates, the receiver answers with its newer
    /// ones.
    Everything {
        /// The terms as seen by the sender.
        terms: Terms,
        /// The part of the replica that is compared. Entries outside it are not sent.
        range: Range,
        /// All entries in the range that may be sent.
        entries: Vec<(K, Entry<V>)>,
    },
    /// The versions of all keys in a range.
    Versions {
        /// The terms as seen by the sender.
        terms: Terms,
        /// The part of the replica that is compared. Keys outside it are not listed.
        range: Range,
        /// The sender's versions.
        versions: Vec<(K, EntryVersion)>,
    },
    /// The digests of the children of a range.
    Tree {
        /// The terms as seen by the sender.
        terms: Terms,
        /// The parent of `children` in the tree of digests.
        range: Range,
        /// Its non-empty children.
        children: Vec<(Range, Digest)>,
    },
    /// The digest of the root, with which a comparison of Merkle trees begins.
    Root {
        /// The terms as seen by the sender.
        terms: Terms,
        /// The digest of all data.
        digest: Digest,
    },
    /// Asks for the entries of these keys.
    Want(Vec<K>),
    /// Entries that the receiver seems to lack.
    Entries(Vec<(K, Entry<V>)>),
}

/// One side of an exchange.
pub struct Exchange<'a, K: Ord, V> {
    /// The data to compare.
    pub replica: &'a Replica<K, V>,
    /// The time of the wall clock since 1970. It decides which death certificates are dormant, and
    /// so are not sent.
    pub wall: Duration,
}

impl<K: Data + Ord, V: Data> Exchange<'_, K, V> {
    /// The first messages of an exchange.
    pub fn begin(&self, direction: Direction, comparison: Comparison) -> Vec<Message<K, V>> {
        let terms = Terms::of(direction);
        match comparison {
            Comparison::Full => {
                self.pieces(Range::ALL).into_iter().map(|range| self.everything(terms, range)).collect()
            }
            Comparison::Digest => {
                self.pieces(Range::ALL).into_iter().map(|range| self.versions(terms, range)).collect()
            }
            Comparison::Merkle => {
                vec![Message::Root { terms, digest: self.replica.tree().digest(Range::ALL) }]
            }
        }
    }

    /// The answers to a message; none if nothing differs. The caller must first apply the entries
    /// of [`Message::Entries`] and [`Message::Everything`].
    pub fn answer(&self, message: &Message<K, V>) -> Vec<Message<K, V>> {
        match message {
            Message::Everything { terms, range, entries } => {
                if !terms.wants {
                    return Vec::new();
                }
                let theirs = entries.iter().map(|(key, entry)| (key, entry.version())).collect();
                in_messages(self.newer(*range, &theirs), Message::Entries)
            }
            Message::Versions { terms, range, versions } => self.compare(*terms, *range, versions),
            Message::Root { terms, digest } => {
                let same = self.replica.tree().digest(Range::ALL) == *digest;
                if same { Vec::new() } else { vec![self.descend(terms.reversed(), Range::ALL)] }
            }
            Message::Tree { terms, range, children } if range.is_sound(self.replica.tree().levels()) => {
                let differing = self.replica.tree().differing(children, *range);
                differing.into_iter().map(|child| self.descend(terms.reversed(), child)).collect()
            }
            Message::Tree { .. } | Message::Entries(_) => Vec::new(),
            Message::Want(keys) => {
                let known = keys.iter().filter_map(|key| Some((key, self.replica.entry(key)?)));
                in_messages(self.spreading(known), Message::Entries)
            }
        }
    }

    /// The message for a range that differs: its versions if it is small, otherwise its children.
    fn descend(&self, terms: Terms, range: Range) -> Message<K, V> {
        if !self.needs_dividing(range, SMALL_RANGE_KEYS) {
            return self.versions(terms, range);
        }
        Message::Tree { terms, range, children: self.replica.tree().children(range) }
    }

    /// Whether a range has more than `keys_max` keys, and the tree divides it further.
    fn needs_dividing(&self, range: Range, keys_max: usize) -> bool {
        let has_more = self.replica.in_range(range).nth(keys_max).is_some();
        has_more && !self.replica.tree().is_leaf(range)
    }

    /// Compares the versions of a range: sends what the other side lacks, and asks for what this
    /// side lacks.
    fn compare(&self, terms: Terms, range: Range, versions: &[(K, EntryVersion)]) -> Vec<Message<K, V>> {
        let mut messages = Vec::new();
        if terms.wants {
            let theirs = versions.iter().map(|(key, version)| (key, *version)).collect();
            messages.extend(in_messages(self.newer(range, &theirs), Message::Entries));
        }
        if terms.gives {
            let older = |key: &K, version: &EntryVersion| {
                self.replica.entry(key).is_none_or(|known| known.version() < *version)
            };
            let wanted =
                versions.iter().filter(|(key, version)| older(key, version)).map(|(key, _)| key.clone());
            messages.extend(in_messages(wanted.collect(), Message::Want));
        }
        messages
    }

    /// The entries in a range that may be sent, and that the other site lacks or has in an older
    /// version. `theirs` has that site's versions.
    fn newer(&self, range: Range, theirs: &BTreeMap<&K, EntryVersion>) -> Vec<(K, Entry<V>)> {
        let ours = self.replica.in_range(range);
        let newer =
            ours.filter(|(key, entry)| theirs.get(key).is_none_or(|version| *version < entry.version()));
        self.spreading(newer)
    }

    /// Copies the entries that may be sent: all but dormant certificates.
    fn spreading<'e>(&self, entries: impl Iterator<Item = (&'e K, &'e Entry<V>)>) -> Vec<(K, Entry<V>)>
    where
        K: 'e,
        V: 'e,
    {
        let spread = entries.filter(|(_, entry)| self.replica.spreads(entry, self.wall));
        spread.map(|(key, entry)| (key.clone(), entry.clone())).collect()
    }

    /// The message that begins a full comparison of a range.
    fn everything(&self, terms: Terms, range: Range) -> Message<K, V> {
        // A site that only pulls sends versions instead, which show what it lacks.
        if !terms.gives {
            return self.versions(terms, range);
        }
        Message::Everything { terms, range, entries: self.spreading(self.replica.in_range(range)) }
    }

    fn versions(&self, terms: Terms, range: Range) -> Message<K, V> {
        let versions = self.replica.in_range(range).map(|(key, entry)| (key.clone(), entry.version()));
        Message::Versions { terms, range, versions: versions.collect() }
    }

    /// Divides a range into parts with at most [`ITEMS_MAX`] keys each, as far as the tree has
    /// levels.
    fn pieces(&self, range: Range) -> Vec<Range> {
        let mut pieces = Vec::new();
        let mut open = vec![range];
        while let Some(range) = open.pop() {
            if self.needs_dividing(range, ITEMS_MAX) {
                open.extend(range.children());
            } else {
                pieces.push(range);
            }
        }
        pieces
    }
}

/// The number of cycles until push has brought an update to all sites: log₂ n + ln n + 1.18.
pub fn push_cycles(sites: u64) -> f64 {
    /// The constant of the fitted formula, which Pittel's theorem leaves open.
    const CONSTANT: f64 = 1.18;
    let ln = libm::log(sites.max(1) as f64);
    ln / core::f64::consts::LN_2 + ln + CONSTANT
}

/// Divides items into as many messages as they need.
fn in_messages<K, V, T>(mut items: Vec<T>, message: impl Fn(Vec<T>) -> Message<K, V>) -> Vec<Message<K, V>> {
    let mut messages = Vec::new();
    while !items.is_empty() {
        let rest = items.split_off(items.len().min(ITEMS_MAX));
        messages.push(message(items));
        items = rest;
    }
    messages
}
