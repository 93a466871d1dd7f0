//! Makes a running store the copy of another database, for a live migration or a standby.
//!
//! The copy begins with an empty store at the other's compacted revision. It then gets the *base*:
//! the versions up to that revision. Each later revision is an ordinary operation. Leases are set
//! apart from their keys, because a watch does not show them.

use super::{
    KeyChange, LeaseId, Revision, Store, StoreError,
    accounting::{LEASE_BYTES, deletion_bytes, version_bytes},
    import::ChangeWriter,
    key_counts::CountChange,
    record::{Lease, damaged, lease_key, meta_key, split_lease_key},
};
use crate::kv::{Kv, Space, Span};

#[doc(hidden)]
impl<K: Kv> Store<K> {
    /// Durably drops all keys and leases, and continues at the revision `compacted`. The entries of
    /// [`Store::set_meta`] and the applied index stay, also if they were not flushed.
    pub fn start_over(&mut self, compacted: Revision) -> Result<(), StoreError> {
        let mut importer = self.begin_import(compacted)?;
        for (key, value) in self.overlay.resident_entries(Space::Meta, Span::prefix(meta_key(b"")))? {
            // The name follows the one byte that `meta_key` puts before it.
            importer.set_meta(&key[1..], value);
        }
        let installer = importer.finish(compacted, self.state.applied_index)?;
        self.install(installer)?;
        Ok(())
    }

    /// Adds the next changes of the base. After an error it has added none of them.
    pub fn add_base(&mut self, changes: &[KeyChange]) -> Result<(), StoreError> {
        let mut created_or_deleted = Vec::new();
        let bytes_before = self.overlay.sum_bytes;
        self.overlay.begin_with_undo_log();
        for change in changes {
            if let Err(error) = self.add_to_base(change, &mut created_or_deleted) {
                self.overlay.rollback();
                // A rollback does nothing if the undo log was dropped on the way.
                let found = self.overlay.sum_bytes;
                assert_eq!(
                    found, bytes_before,
                    "expected the quota's sum {bytes_before} after a refused base, found {found}"
                );
                return Err(error);
            }
        }
        self.counts.update(&mut self.overlay, &created_or_deleted)
    }

    /// Adds one change, and lists its key in `created_or_deleted` if the number of keys changes.
    fn add_to_base(
        &mut self,
        change: &KeyChange,
        created_or_deleted: &mut Vec<CountChange>,
    ) -> Result<(), StoreError> {
        let KeyChange { kv, deleted, .. } = change;
        let state = self.state;
        if kv.mod_revision > state.compacted {
            return Err(StoreError::FutureRevision { requested: kv.mod_revision, current: state.compacted });
        }

        // The key is attached to its lease even if that has not been set yet.
        let mut writer = ChangeWriter { overlay: &mut self.overlay, state, has_lease: kv.lease != 0 };
        let replaced = writer.add(change, None)?;
        // The change deletes a key that exists, or puts one that does not.
        if replaced.is_some() == *deleted {
            created_or_deleted.push(CountChange { key: kv.key.clone(), is_created: !deleted });
        }

        // The writer leaves the quota's sum alone. It drops a replaced version from before the
        // compacted revision, and keeps a deletion only at that revision.
        if let Some(dropped) = replaced.filter(|version| version.position.main < state.compacted) {
            self.overlay.account(&kv.key, -version_bytes(&kv.key, &dropped));
        }
        if !deleted || kv.mod_revision == state.compacted {
            // This serves puts too: a version counts as much as a deletion, plus its value.
            self.overlay.account(&kv.key, deletion_bytes(&kv.key) + kv.value.len() as i64);
        }
        Ok(())
    }

    /// Sets a lease, or removes it for `None`, and leaves its keys as they are.
    pub fn set_lease(&mut self, id: LeaseId, ttl_seconds: Option<i64>) -> Result<(), StoreError> {
        if self.has_lease(id)? {
            self.overlay.remove(Space::Lease, lease_key(id));
            self.overlay.sum_bytes -= LEASE_BYTES;
        }
        match ttl_seconds {
            Some(ttl_seconds) if id != 0 => self.grant(id, ttl_seconds),
            _ => Ok(()),
        }
    }

    /// All leases, including changes that are not flushed. Each has its id, the seconds that it was
    /// granted, and whether it has a [checkpoint](Store::checkpoint_lease).
    pub fn present_leases(&self) -> Result<Vec<(LeaseId, i64, bool)>, StoreError> {
        let decode = |(key, value)| {
            let (id, _) = split_lease_key(key).map_err(damaged(Space::Lease))?;
            let lease = Lease::decode(value).map_err(damaged(Space::Lease))?;
            Ok((id, lease.ttl_seconds, lease.remaining_seconds.is_some()))
        };
        self.overlay.resident_entries(Space::Lease, Span::ALL)?.into_iter().map(decode).collect()
    }
}
