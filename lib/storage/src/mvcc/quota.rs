//! The size of the store that a quota counts.
//!
//! # Problem
//! A quota must mean what it means in etcd: whatever fits there has to fit here. The size of the
//! engine is of no use for that. It includes dead data that a merge will remove, and the store has
//! some values and keys twice. It also differs between engines, and between equal replicas.
//!
//! # What counts
//! Each version counts once, with its key, its value and `VERSION_BYTES`, until the sweep removes
//! it. A deletion counts like a version without a value, and a lease counts `LEASE_BYTES`. etcd
//! stores all of this and more. The named entries that the store's owner keeps in the space `Meta`
//! do not count.
//!
//! # How it works
//! Whatever adds or removes a version, a deletion or a lease also updates the sum. A put only adds,
//! so it needs nothing of the version before it. Each flush stores the sum in `Meta`, with a
//! checksum of the store's state. An older program changes the state but not that entry, which
//! shows that the sum is stale.
//!
//! Without a valid sum, the store counts a snapshot of its engine in steps, and adds the changes
//! since. The same happens after an import, and after a snapshot was installed. The sum is kept in
//! the *overlay*, with the changes that are not flushed to the engine yet.
//!
//! # Guarantees
//! The size never includes more than etcd would store, except for history that a hold keeps
//! (`retention.rs`), and except for some compacted versions in a damaged store. The sweep cannot
//! find a version if the change that superseded it was lost, so it counts until the repair. It may
//! stay counted if keys were lost too, and the store was reopened before their repair.
//!
//! It is too low while the store is being counted, while the keys of large deletions are being
//! removed (`range_tombstones.rs`), and while compacted history is being removed: new data is then
//! assumed to take the place of that history, so that a slow sweep causes no refusal. A further
//! compaction or a restart ends that allowance, or frequent compactions would suspend the quota.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Store, StoreError, Sweep,
    accounting::{Recount, Sizing},
    census::SpanSums,
    encoding::{DecodeError, Decoder, put_varint},
    record::FORMAT,
};
use crate::kv::{Kv, Reader as _, Space};

/// The `Meta` key of the sum. Snapshots and hashes leave it out.
pub(super) const SIZE_KEY: Bytes = Bytes::from_static(&[4]);
/// The entries that a store counts when it is opened, so that a small one is exact from the start.
const FIRST_STEP_ENTRIES: usize = 4_096;
/// The longest entry of the sum: the format, a varint and a checksum.
const ENTRY_BYTES_MAX: usize = 1 + 10 + 8;

impl<K: Kv> Store<K> {
    /// The size in bytes that a quota counts: the key, the value and 32 bytes for each version and
    /// deletion that is not compacted, and 24 bytes for each lease. It does not depend on the
    /// engine, and etcd needs more for the same content.
    ///
    /// It falls as [`Store::compact_step`] removes compacted history. Until that is done, new data
    /// does not count, up to the size at the compaction. It is too low while
    /// [`Store::is_counting`].
    pub fn quota_bytes(&self) -> u64 {
        let sum = self.sum();
        // `ceiling` is the size at the compaction. Growth beyond it is taken to replace compacted
        // history, and does not count. But the sweep cannot remove more than there was then, so at
        // least the sum minus the ceiling remains. With a ceiling of 100, the sums 80, 150 and 230
        // count as 80, 100 and 130.
        self.sizing.ceiling.map_or(sum, |ceiling| sum.min(ceiling).max(sum.saturating_sub(ceiling)))
    }

    /// Whether [`Store::count_step`] has work: the content was imported, installed, or last changed
    /// by an older program.
    pub fn is_counting(&self) -> bool {
        self.sizing.recount.is_some()
    }

    /// Adds up to `entries_max` entries of the engine to [`Store::quota_bytes`]. Operations may be
    /// applied between the steps. The first flush after the last step stores the result.
    ///
    /// # Errors
    /// A fatal one of the engine.
    pub fn count_step(&mut self, entries_max: usize) -> Result<Sweep, StoreError> {
        let Some(recount) = &mut self.sizing.recount else { return Ok(Sweep::Done) };
        match recount.advance(entries_max, &mut |_, _| {}) {
            // The count reads a snapshot, which stays damaged after a repair. So it begins anew.
            Err(error) if error.is_damage() => {
                self.restart_count()?;
                return Err(error);
            }
            Err(error) => return Err(error),
            Ok(bytes) => self.overlay.sum_bytes += bytes,
        }
        if !recount.is_done() {
            return Ok(Sweep::Unfinished);
        }
        self.sizing.recount = None;
        Ok(Sweep::Done)
    }

    /// Takes the sum from the engine, or begins to count. The overlay must have no changes of keys.
    pub(super) fn load_size(&mut self) -> Result<(), StoreError> {
        self.overlay.assert_content_flushed();
        let checksum = xxh3_64(&self.state.encode_with(&self.overlay.tombstones));
        let entry =
            self.overlay.get(Space::Meta, &SIZE_KEY)?.and_then(|value| StoredSize::decode(value).ok());
        // A stale sum counts as none.
        let stored = entry.filter(|size| size.state_checksum == checksum).map(|size| size.sum);
        let recount = stored.is_none().then(|| Recount::of(self.overlay.engine.snapshot(), self.state));
        self.overlay.sum_bytes = stored.map_or(0, u64::cast_signed);
        self.overlay.spans = SpanSums::default();
        self.sizing = Sizing { recount, stored, ceiling: None, census: None };
        // Damage must not keep the store from opening. The count has then begun anew.
        match self.count_step(FIRST_STEP_ENTRIES) {
            Err(error) if !error.is_damage() => Err(error),
            _ => Ok(()),
        }
    }

    /// Flushes, and counts anew, because entries were lost or restored.
    pub(super) fn restart_count(&mut self) -> Result<(), StoreError> {
        self.flush()?;
        self.begin_count();
        self.discard_stored_size();
        Ok(())
    }

    /// Begins to count the engine's content. The overlay must have no changes of keys.
    pub(super) fn begin_count(&mut self) {
        self.overlay.assert_content_flushed();
        let recount = Some(Recount::of(self.overlay.engine.snapshot(), self.state));
        self.overlay.sum_bytes = 0;
        self.overlay.spans = SpanSums::default();
        self.sizing = Sizing { recount, ..Sizing::default() };
    }

    /// Removes the sum with the next batch, so that a restart counts, too.
    pub(super) fn discard_stored_size(&mut self) {
        self.overlay.remove(Space::Meta, SIZE_KEY);
    }

    /// Whether the engine lacks the present sum.
    pub(super) fn has_size_changed(&self) -> bool {
        !self.is_counting() && self.sizing.stored != Some(self.sum())
    }

    /// Adds the sum to the batch that has this encoded state, unless the sum is incomplete.
    pub(super) fn put_size(&mut self, state: &[u8]) {
        if self.is_counting() {
            return;
        }
        let sum = self.sum();
        let size = StoredSize { sum, state_checksum: xxh3_64(state) };
        self.overlay.put(Space::Meta, SIZE_KEY, size.encode());
        self.sizing.stored = Some(sum);
    }

    /// Records that compacted history waits for the sweep from now on.
    pub(super) fn begin_sweep(&mut self) {
        self.sizing.ceiling = (!self.is_counting()).then(|| self.sum());
    }

    /// Records that the sweep has done all that it may. The allowance for compacted history ends,
    /// unless a hold keeps some of that history.
    pub(super) fn end_sweep(&mut self) {
        if !self.is_sweep_held() {
            self.sizing.ceiling = None;
        }
    }

    fn sum(&self) -> u64 {
        // The sum can be negative during a count, because the sweep may remove what is not counted
        // yet.
        self.overlay.sum_bytes.max(0).cast_unsigned()
    }
}

/// The entry of the sum in `Meta`.
struct StoredSize {
    sum: u64,
    /// The sum is valid only beside the encoded state that has this checksum.
    state_checksum: u64,
}

impl StoredSize {
    fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(ENTRY_BYTES_MAX);
        out.push(FORMAT);
        put_varint(&mut out, self.sum);
        out.extend_from_slice(&self.state_checksum.to_le_bytes());
        out.into()
    }

    fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format("size", FORMAT)?;
        let sum = decoder.varint("size")?;
        let state_checksum = u64::from_le_bytes(decoder.array("checksum of the state")?);
        decoder.finish()?;
        Ok(Self { sum, state_checksum })
    }
}
