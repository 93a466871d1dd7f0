//! Properties of a whole run of an etcd-like store.
//!
//! Linearizability judges responses. An etcd promises more: acknowledged writes persist, a watcher
//! misses nothing, a lease lives as long as promised, and replicas are equal. Each promise is one
//! function here. It takes what clients, or a simulator with access to the inside, observed, and
//! returns the first [`PropertyViolation`] as a sentence that names what is wrong.
//!
//! The reference is a [`StoreHistory`]: the changes of the store in the order of application, taken
//! from one replica at the end of the run ([`replicas_agree`] checks that the replicas are equal).
//! [`revisions_are_dense`] checks the history itself, or [`revisions_skip_only_after`] if the
//! keyspace is divided into shards; the other functions assume that it is in order.

mod leases;
mod old_reads;
mod replicas;
mod retained_history;
mod watches;
mod windows;
mod writes;

use std::fmt;

pub use leases::{LeaseEnd, LeaseRun, Renewal, leased_keys_go_at_once, leases_never_expire_early};
pub use old_reads::{OldRead, OldReadAnswer, old_reads};
pub use replicas::{ReplicaHash, replicas_agree};
pub use watches::{WatchResponse, WatchRun, watch_misses_nothing};
pub use windows::{Counts, WindowError, Windows};
pub use writes::{
    AcknowledgedEffect, AcknowledgedWrite, acknowledged_writes, acknowledged_writes_survive,
    revisions_are_dense, revisions_skip_only_after,
};

use crate::specification::key_value::{Blob, Evidence, LeaseId, Text};

/// A property that a store promises for a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Property {
    /// A write that was acknowledged is in the history of the store, at the revision that its
    /// response named, with the requested effect.
    AcknowledgedWritesSurvive,
    /// Revisions rise by one from change to change, none is skipped or used twice, and none changes
    /// a key twice. A keyspace that is divided into shards may skip revisions.
    RevisionsAreDense,
    /// A watcher sees every change in its span once, in order, from its start revision, without a
    /// gap, the changes of one revision together.
    WatchesMissNothing,
    /// A lease does not expire before its time to live has passed since the last renewal that was
    /// acknowledged.
    LeasesNeverExpireEarly,
    /// All keys attached to a lease are deleted in one revision when it ends, and none is attached
    /// to it afterwards.
    LeasedKeysGoAtOnce,
    /// Replicas that have applied the same number of log entries hold the same data.
    ReplicasAgree,
    /// A read at an old revision returns the data as of that revision, whatever was compacted below
    /// it.
    OldReadsAreStable,
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AcknowledgedWritesSurvive => "acknowledged writes are never lost",
            Self::RevisionsAreDense => "revisions are dense and increasing",
            Self::WatchesMissNothing => "watchers see every event once, in order, without a gap",
            Self::LeasesNeverExpireEarly => "leases never expire early",
            Self::LeasedKeysGoAtOnce => "the keys of a lease go at once",
            Self::ReplicasAgree => "replicas are equal at equal applied index",
            Self::OldReadsAreStable => "reads at old revisions are stable",
        })
    }
}

/// A promise that was broken, and how.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Broken: {property}. {sentence}")]
pub struct PropertyViolation {
    /// The violated property.
    pub property: Property,
    /// What was expected and what was found, in a full sentence.
    pub sentence: String,
}

impl PropertyViolation {
    fn new(property: Property, sentence: String) -> Self {
        Self { property, sentence }
    }
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    /// The revision at which it was made.
    pub revision: u64,
    /// The key.
    pub key: Blob,
    /// The value that was put; `None` if the key was deleted.
    pub value: Option<Blob>,
    /// The lease that a put attached the key to; 0 if none.
    pub lease: LeaseId,
}

impl Change {
    /// A put without lease.
    pub fn put(revision: u64, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self { revision, key: key.as_ref().into(), value: Some(value.as_ref().into()), lease: 0 }
    }

    /// A deletion.
    pub fn delete(revision: u64, key: impl AsRef<[u8]>) -> Self {
        Self { revision, key: key.as_ref().into(), value: None, lease: 0 }
    }

    /// The same put, attached to a lease.
    pub fn with_lease(self, lease: LeaseId) -> Self {
        Self { lease, ..self }
    }

    fn is_same_event(&self, other: &Self) -> bool {
        self.revision == other.revision && self.key == other.key && self.value == other.value
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "the put of {} = {}", Text(&self.key), Text(value))?,
            None => write!(f, "the deletion of {}", Text(&self.key))?,
        }
        write!(f, " at revision {}", self.revision)
    }
}

/// Everything that ever happened to a store, in the order of application. The changes of one
/// revision stand together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreHistory {
    /// The revision before the first change; the store was empty then. 1 for a store seen from its
    /// beginning.
    pub base_revision: u64,
    /// The changes.
    pub changes: Vec<Change>,
}

impl StoreHistory {
    /// The history of a store that was seen from its beginning.
    pub fn new(changes: Vec<Change>) -> Self {
        Self { base_revision: 1, changes }
    }

    /// The revision of the last change.
    pub fn last_revision(&self) -> u64 {
        self.changes.last().map_or(self.base_revision, |change| change.revision)
    }

    /// The changes made at a revision.
    pub fn at(&self, revision: u64) -> &[Change] {
        let from = self.changes.partition_point(|change| change.revision < revision);
        let to = self.changes.partition_point(|change| change.revision <= revision);
        // If the history is out of order the two may cross; then there are no such changes.
        self.changes.get(from..to).unwrap_or_default()
    }

    /// Adds what this history says about each revision to the evidence for a linearizability check.
    /// With it, nothing is left to search about operations without a response.
    pub fn add_to(&self, evidence: &mut Evidence) {
        for change in &self.changes {
            evidence.add_change(change.revision, change.key.clone(), change.value.clone());
        }
        evidence.complete_until = self.last_revision();
    }
}
