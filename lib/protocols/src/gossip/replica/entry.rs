//! The newest known version of a key: a value, or a death certificate.

use alloc::collections::BTreeSet;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::clocks::HybridTimestamp;

/// When and where an update was made. Stamps are unique and totally ordered, and the last writer
/// wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stamp {
    /// The time of the update by the hybrid clock.
    pub time: HybridTimestamp,
    /// The site where it was made.
    pub site: NodeId,
}

/// The content of a version.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Content<V> {
    /// The key was set to this value.
    Value(V),
    /// The key was deleted.
    Death(Certificate),
}

/// A death certificate. It spreads like a value and prevents old copies from restoring the key.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Certificate {
    /// When it was issued or last reactivated, by the wall clock since 1970. It is active for some
    /// time from then on.
    pub activated: Duration,
    /// The retention sites, which keep it dormant after the others have dropped it.
    pub retention: BTreeSet<NodeId>,
}

/// A key's version.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry<V> {
    /// When and where the update was made.
    pub stamp: Stamp,
    /// A value, or the certificate of the key's deletion.
    pub content: Content<V>,
}

/// The order of versions of a key: by stamp, then by the activation time of a certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EntryVersion {
    /// When and where the update was made.
    pub stamp: Stamp,
    /// When a certificate was activated; `None` for a value.
    pub activated: Option<Duration>,
}

impl<V> Entry<V> {
    /// The version, which decides between this entry and another of the key.
    pub fn version(&self) -> EntryVersion {
        EntryVersion {
            stamp: self.stamp,
            activated: self.certificate().map(|certificate| certificate.activated),
        }
    }

    /// The value, unless the key was deleted.
    pub fn value(&self) -> Option<&V> {
        match &self.content {
            Content::Value(value) => Some(value),
            Content::Death(_) => None,
        }
    }

    /// The death certificate, if the key was deleted.
    pub fn certificate(&self) -> Option<&Certificate> {
        match &self.content {
            Content::Value(_) => None,
            Content::Death(certificate) => Some(certificate),
        }
    }
}
