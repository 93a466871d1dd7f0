//! The types of a site's interface: configuration, messages, commands, replies and events.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::gossip::anti_entropy::{Comparison, Message as ExchangeMessage};
use crate::gossip::replica::{Entry, EntryVersion, Lifetimes, Stamp};
use crate::gossip::rumor::{Direction, Policy};

/// Options of a site. All sites must have the same, except for `peers`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// All other sites.
    pub peers: Vec<NodeId>,
    /// How rumors spread; `None`: no rumors.
    pub rumor: Option<Policy>,
    /// Interval between the contacts of a site that spreads or requests rumors.
    pub rumor_cycle: Duration,
    /// How replicas are compared; `None`: no anti-entropy.
    pub anti_entropy: Option<AntiEntropy>,
    /// Interval between the comparisons that a site begins.
    pub anti_entropy_cycle: Duration,
    /// Whether updates found by a comparison become rumors again.
    pub redistribute: bool,
    /// How long death certificates live.
    pub lifetimes: Lifetimes,
    /// The number of random sites that keep a death certificate, dormant, after the others have
    /// dropped it.
    pub retention_sites: usize,
    /// Levels of the Merkle tree.
    pub levels: u8,
}

/// A way to compare replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AntiEntropy {
    /// In which directions updates flow.
    pub direction: Direction,
    /// How differences are found.
    pub comparison: Comparison,
}

/// A message between sites.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message<K, V> {
    /// Hot rumors.
    Rumors {
        /// The keys with their entries.
        entries: Vec<(K, Entry<V>)>,
        /// Whether the sender wants to know which of them were new.
        feedback: bool,
    },
    /// The answer to `Rumors`.
    Heard {
        /// The rumors that were new.
        needed: Vec<(K, EntryVersion)>,
        /// The rumors that were known.
        known: Vec<(K, EntryVersion)>,
    },
    /// Asks for rumors.
    Ask,
    /// A comparison of replicas.
    Exchange(ExchangeMessage<K, V>),
}

/// The timers of a site.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The next contact to spread rumors.
    Rumor,
    /// The next comparison.
    AntiEntropy,
    /// Death certificates are checked for their age.
    Expire,
}

/// A request to a site.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command<K, V> {
    /// Write a value.
    Write(K, V),
    /// Delete a key.
    Delete(K),
    /// Read the value at this site.
    Read(K),
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply<V> {
    /// The write or deletion is durable at this site.
    Written(Stamp),
    /// The value, if there is one.
    Value(Option<V>),
}

/// A report to the program that embeds the site.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event<K> {
    /// A version from another site was new here.
    News(K, EntryVersion),
    /// This site has lost interest in a rumor.
    Removed(K),
}
