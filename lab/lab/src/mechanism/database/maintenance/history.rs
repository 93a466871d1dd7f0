//! [`History`]: the size of keys and history at any revision, from the committed changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_storage::mvcc::{EventKind, Revision};

use crate::mechanism::database::oracle::Oracle;

/// The least that etcd stores for a version, beside its key and value.
const VERSION_BYTES: u64 = 36;

/// All changes of a run, by key.
#[derive(Default)]
pub struct History {
    keys: BTreeMap<Bytes, Vec<Version>>,
    /// The number of events so far.
    events: usize,
}

struct Version {
    revision: Revision,
    is_deletion: bool,
    /// The bytes of the keys and values of all its key's versions up to this one.
    sum_bytes: u64,
}

/// The size of some versions.
#[derive(Clone, Copy, Default)]
pub struct Size {
    /// Their keys and values.
    pub payload_bytes: u64,
    /// The least that etcd needs for them.
    pub etcd_bytes: u64,
}

impl History {
    /// Takes the oracle's new changes.
    pub fn follow(&mut self, oracle: &Oracle) {
        for event in oracle.events(self.events) {
            let versions = self.keys.entry(event.kv.key.clone()).or_default();
            let bytes = (event.kv.key.len() + event.kv.value.len()) as u64;
            versions.push(Version {
                revision: event.kv.mod_revision,
                is_deletion: event.kind == EventKind::Delete,
                sum_bytes: versions.last().map_or(0, |last| last.sum_bytes) + bytes,
            });
            self.events += 1;
        }
    }

    /// The size of the held keys at a revision, with their history since a compaction.
    pub fn size(&self, revision: Revision, compacted: Revision, is_held: impl Fn(&[u8]) -> bool) -> Size {
        let mut size = Size::default();
        for (_, versions) in self.keys.iter().filter(|(key, _)| is_held(key)) {
            let up_to = |revision| versions.partition_point(|version| version.revision <= revision);
            let stays = |last: &Version| !last.is_deletion || last.revision == compacted;
            let (past, end) = (up_to(compacted), up_to(revision));
            let start = past - usize::from(versions[..past].last().is_some_and(stays));
            let sum = |count: usize| versions[..count].last().map_or(0, |last| last.sum_bytes);
            size.payload_bytes += sum(end) - sum(start);
            size.etcd_bytes += sum(end) - sum(start) + (end - start) as u64 * VERSION_BYTES;
        }
        size
    }
}
