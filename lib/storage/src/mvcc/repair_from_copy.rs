//! Repairs the newest versions of a store from an older copy, such as a backup.
//!
//! The copy sends a [`Supply`]: the versions that the lost spans had at one of its revisions. A
//! *gap* is a span in which keys may be missing. An *original* is the store as it was just before
//! lost blocks were cut out. Its *age* is 0 for the newest one, and higher for older ones.
//!
//! The repair is exact: it makes no revision, and a key comes back only in the version that was
//! lost. The owner must know that the copy has this store's history.
//!
//! # Values
//! The head of a damaged value, the part of its entry that can still be read, names its version, so
//! the copy either has that version or not.
//!
//! # Keys
//! A key that is missing in a gap has not been put since it was lost, and a deletion since then has
//! a record (`deletions.rs`). The changes between the copy and the loss are in the `Log` of the
//! original that was set aside then, which no compaction reaches. They replace what the copy has.
//! If one of them cannot be read, its key stays lost.
//!
//! For example, the copy is of revision 100, a block was cut out at revision 150, and the store is
//! at 200. The copy gives each key as of 100, and the original gives its changes from 101 to 150.
//! Together they give the key's `Fate` at the time of the loss. The key is restored in that
//! version, unless it was deleted between 151 and 200.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    Revision, Store, StoreError, View,
    changes::place_in,
    copy::CopiedChange,
    deletions::Deletions,
    gaps::{Guarded, revisions},
    record::{LoggedChange, Version, damaged},
    repair_originals::add_deletions,
    supply::{Supply, version_of},
    versions::{is_missing, written_version},
};
use crate::kv::{Blocks, Direction, Head, Kv, Reader, Space, Span};

/// The most spans in a list of lost keys.
const LOST_SPANS_MAX: usize = 256;
/// The most changes since the copy that are read. No operation is applied meanwhile.
const LATER_CHANGES_MAX: usize = 1 << 20;
/// The bit that marks a sub-revision which this store could not confirm. No revision has that many
/// changes, so a marked sub-revision is no other version's.
const UNKNOWN_SUB_REVISION: u32 = 1 << 31;

/// Whether a copy has numbered the changes within each revision as the damaged store has.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubRevisions {
    /// It has taken them over, as a backup does.
    Same,
    /// It has repeated the changes, as a standby does, and may have counted those of a large
    /// deletion differently.
    MayDiffer,
}

/// Why a store takes no missing keys from a supply.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SupplyObstacle {
    /// It is still examining its tables, or writing out a large deletion. That passes.
    Busy,
    /// It cannot tell what has become of the keys since the revision of the copy.
    UnknownChanges,
}

/// What a store has made of a supply.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Supplied {
    /// The number of keys that can be read again.
    pub restored: u64,
    /// Why it has left some missing keys.
    pub obstacle: Option<SupplyObstacle>,
}

/// A part of a gap, and what has happened since its keys were lost.
struct Loss {
    span: Span,
    /// The age of the original that was set aside then.
    age: usize,
    /// The deletions that were recorded in the span since then.
    deletions: Deletions,
}

/// What has become of a key.
enum Fate {
    /// This is its newest version.
    Has(Version),
    Deleted,
    /// Its last put cannot be read.
    Unknown,
}

impl<K: Kv> Store<K> {
    /// The first spans from a key on in which newest versions are damaged or may be missing. They
    /// ascend and do not overlap.
    #[doc(hidden)]
    pub fn lost_keys(&self, from: &Bytes) -> Vec<Span> {
        let gaps = &self.overlay.gaps;
        let rest = Span { start: from.clone(), end: None };
        let values = self.values.entries.range((Space::Current, from.clone())..(Space::Past, Bytes::new()));
        let values = values.map(|(_, key)| key).filter(|key| !gaps.contains(Space::Current, key));
        let mut lost = Vec::from_iter(values.take(LOST_SPANS_MAX).map(Span::of_key));
        lost.extend(gaps.of(Space::Current).map(|gap| gap.span.intersection(&rest)));
        lost.retain(|span| !span.is_empty());
        lost.sort_by(|one, other| one.start.cmp(&other.start));
        lost.truncate(LOST_SPANS_MAX);
        lost
    }

    /// Restores the lost keys that a supply has in their newest versions, and flushes.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] for a supply that no copy of this store can give. Otherwise as
    /// [`Store::repair_step`].
    #[doc(hidden)]
    pub fn take_supply(&mut self, supply: &Supply, numbers: SubRevisions) -> Result<Supplied, StoreError> {
        supply.check(self.state.revision)?;
        if self.blocks != Blocks::Sound {
            return Ok(Supplied { restored: 0, obstacle: Some(SupplyObstacle::Busy) });
        }
        let supplied = self.repairing(|store| {
            let values = store.take_supplied_values(supply)?;
            let keys = store.take_supplied_keys(supply, numbers)?;
            Ok(Supplied { restored: values + keys.restored, ..keys })
        });
        // The postponed values and gaps are tried again.
        let asks_again = true;
        self.retry_repairs(asks_again);
        supplied
    }

    /// Returns the number of restored values.
    fn take_supplied_values(&mut self, supply: &Supply) -> Result<u64, StoreError> {
        let mut restored = 0;
        for change in &supply.versions {
            let key = &change.kv.key;
            let Some(entry) = self.head_of_damaged(Space::Current, key)? else { continue };
            let own = entry.version;
            // The copy may have another sub-revision, so only the revisions are compared.
            if own.position.main == change.kv.mod_revision {
                let version = Version { position: own.position, ..version_of(change) };
                restored += u64::from(self.restore_value(key, &version)?);
            }
        }
        Ok(restored)
    }

    /// Fills the gaps within the supply's spans. The changes since the copy are read once for all
    /// gaps that were lost in the same original.
    fn take_supplied_keys(&mut self, supply: &Supply, numbers: SubRevisions) -> Result<Supplied, StoreError> {
        let mut by_original: BTreeMap<usize, Vec<Loss>> = BTreeMap::new();
        for span in &supply.spans {
            let gaps = self.overlay.gaps.of(Space::Current).map(|gap| gap.span.intersection(span));
            for gap in gaps.filter(|gap| !gap.is_empty()) {
                let has_range_tombstone = self.overlay.tombstones.first_overlapping(&gap, 0).is_some();
                if has_range_tombstone {
                    return Ok(Supplied { restored: 0, obstacle: Some(SupplyObstacle::Busy) });
                }
                let loss = self.trace_loss(gap)?;
                by_original.entry(loss.age).or_default().push(loss);
            }
        }

        let restored_before = self.restored;
        let mut obstacle = None;
        for (age, mut losses) in by_original {
            // Without a usable original, the store's own history has to show these changes.
            let original = self.original(age).unwrap_or_else(|| self.view());
            let all_losses = losses.len();
            losses.retain(|loss| original.has_events_after(supply.revision, &loss.span));
            if losses.len() < all_losses {
                obstacle = Some(SupplyObstacle::UnknownChanges);
            }
            let spans = Vec::from_iter(losses.iter().map(|loss| loss.span.clone()));
            let Some(later) = original.fates_after(supply.revision, &spans)? else {
                obstacle = Some(SupplyObstacle::UnknownChanges);
                continue;
            };

            let mut fates = self.fates_in_copy(supply, &spans, numbers)?;
            // What has happened since the copy replaces what the copy has.
            fates.extend(later);
            for loss in &losses {
                self.fill_gap(loss, &fates, &original)?;
            }
        }
        Ok(Supplied { restored: self.restored - restored_before, obstacle })
    }

    /// Finds the original in which the keys of a gap were lost. It goes back from the newest one,
    /// past those that had the gap already, and gathers the deletions that they have recorded.
    fn trace_loss(&self, span: Span) -> Result<Loss, StoreError> {
        let mut loss = Loss { deletions: self.deletions_within(&span)?, span, age: 0 };
        while let Some(original) = self.original(loss.age) {
            let has_older_original = self.original(loss.age + 1).is_some();
            if !has_older_original || !self.has_lost_nothing_since(&original, &loss) {
                break;
            }
            let added = add_deletions(&original.snapshot.inner, &loss.span, &mut loss.deletions);
            if added.is_err() {
                break;
            }
            loss.age += 1;
        }
        Ok(loss)
    }

    /// Whether an original has had the gap already, and each key that it has there still exists, or
    /// has a record of its deletion.
    fn has_lost_nothing_since(&self, original: &View<K::Snapshot>, loss: &Loss) -> bool {
        let is_accounted_for = |(key, head): (Bytes, Head)| {
            let is_there = self.overlay.newest_head(&key).is_ok_and(|newest| newest.is_some());
            is_there
                || Version::decode_current(head.bytes)
                    .is_ok_and(|version| loss.deletions.contains(&key, &version))
        };
        let Guarded { inner, gaps } = &original.snapshot;
        let mut entries = inner.scan_heads(Space::Current, loss.span.clone(), Direction::Forward);
        gaps.of(Space::Current).any(|gap| gap.span.covers(&loss.span))
            && entries.all(|entry| entry.is_ok_and(is_accounted_for))
    }

    /// The versions that a supply has within `spans`, at their positions in this store.
    fn fates_in_copy(
        &self,
        supply: &Supply,
        spans: &[Span],
        numbers: SubRevisions,
    ) -> Result<BTreeMap<Bytes, Fate>, StoreError> {
        let within = supply.versions.iter().filter(|change| place_in(spans, &change.kv.key).is_some());
        let mut versions =
            BTreeMap::from_iter(within.map(|change| (change.kv.key.clone(), version_of(change))));
        if numbers == SubRevisions::MayDiffer {
            self.find_sub_revisions(&mut versions)?;
        }

        let fate = |version: Version| {
            let is_unconfirmed = (version.position.sub & UNKNOWN_SUB_REVISION) != 0;
            // A later put of the key may point to this version in `Log`, by its position. But `Log`
            // has no change at an unconfirmed position, so the key must stay lost. If the sweep has
            // passed the position, there is no such danger: that put then moves the version to
            // `Past`, and points there.
            let is_misplaced = is_unconfirmed && !self.state.is_swept(version.position);
            if is_misplaced { Fate::Unknown } else { Fate::Has(version) }
        };
        Ok(versions.into_iter().map(|(key, version)| (key, fate(version))).collect())
    }

    /// Replaces the copy's sub-revisions by those in this store's `Log`. Those that it does not
    /// find there stay marked with [`UNKNOWN_SUB_REVISION`]. Two versions must never share one,
    /// because history is found by position. The first change of a revision has the same number
    /// everywhere.
    fn find_sub_revisions(&self, versions: &mut BTreeMap<Bytes, Version>) -> Result<(), StoreError> {
        // The revisions that have a marked version.
        let mut doubtful = BTreeSet::new();
        for version in versions.values_mut().filter(|version| version.position.sub > 0) {
            version.position.sub |= UNKNOWN_SUB_REVISION;
            doubtful.insert(version.position.main);
        }

        for main in doubtful {
            for entry in self.overlay.scan_heads(Space::Log, revisions(main, main + 1), Direction::Forward) {
                let change = LoggedChange::decode_head(entry?).map_err(damaged(Space::Log))?;
                if !change.deleted
                    && let Some(version) = versions.get_mut(&change.key)
                    && version.position.main == main
                {
                    version.position = change.position;
                }
            }
        }
        Ok(())
    }

    /// Restores the keys of a gap that were not deleted, and closes it around the unknown ones.
    /// `fates` are as of the `original`.
    fn fill_gap(
        &mut self,
        loss: &Loss,
        fates: &BTreeMap<Bytes, Fate>,
        original: &View<K::Snapshot>,
    ) -> Result<(), StoreError> {
        let mut versions = Vec::new();
        let mut unknown = Vec::new();
        let within = fates.range(loss.span.start.clone()..).take_while(|(key, _)| loss.span.contains(key));
        for (key, fate) in within {
            match fate {
                Fate::Has(version) => {
                    let tombstone = original.tombstones.deletion(key, &version.encode_current());
                    // A range tombstone, a recorded deletion or the end of its lease may have
                    // removed it.
                    let is_deleted = tombstone.map_err(damaged(Space::Current))?.is_some()
                        || loss.deletions.contains(key, version)
                        || (version.lease != 0 && !self.has_lease(version.lease)?);
                    if !is_deleted {
                        let position = version.position;
                        versions.push(CopiedChange {
                            key: key.clone(),
                            position,
                            version: Some(version.clone()),
                        });
                    }
                }
                // It stays lost only if the store has no newest version of it.
                Fate::Unknown if self.overlay.newest_head(key)?.is_none() => unknown.push(Span::of_key(key)),
                Fate::Unknown | Fate::Deleted => {}
            }
        }
        self.restore_keys(&loss.span, versions)?;
        self.close_around(loss.span.clone(), &unknown);
        Ok(())
    }

    /// Closes a gap except for the `unknown` keys, which ascend. If that makes too many gaps, the
    /// rest stays one.
    fn close_around(&mut self, mut gap: Span, unknown: &[Span]) {
        for key in unknown {
            if !self.overlay.gaps.may_divide() {
                return;
            }
            let known = gap.part_below(key);
            if !known.is_empty() {
                self.close_keys(&known);
            }
            gap = gap.part_above(key);
        }
        if !gap.is_empty() {
            self.close_keys(&gap);
        }
    }
}

impl<S: Reader> View<S> {
    /// Whether the events after a revision tell all that became of the keys of a span. They do not
    /// if lost keys were given up, which leaves no event.
    fn has_events_after(&self, revision: Revision, span: &Span) -> bool {
        revision >= self.state.revision
            || self.check_unbroken(std::slice::from_ref(span), revision + 1).is_ok()
    }

    /// What the changes after a revision have made of the keys of `spans`. `None` if some of these
    /// changes are compacted or lost, or if there are too many.
    fn fates_after(
        &self,
        revision: Revision,
        spans: &[Span],
    ) -> Result<Option<BTreeMap<Bytes, Fate>>, StoreError> {
        if revision >= self.state.revision || spans.is_empty() {
            return Ok(Some(BTreeMap::new()));
        }
        let first = revision + 1;
        if self.oldest_revision(&Span::ALL)? > first {
            return Ok(None);
        }

        let later = revisions(first, self.state.revision + 1);
        let mut last_changes = BTreeMap::new();
        for (count, entry) in self.snapshot.scan_heads(Space::Log, later, Direction::Forward).enumerate() {
            let Ok(entry) = entry else { return Ok(None) };
            if count >= LATER_CHANGES_MAX {
                return Ok(None);
            }
            let change = LoggedChange::decode_head(entry).map_err(damaged(Space::Log))?;
            if place_in(spans, &change.key).is_some() {
                last_changes.insert(change.key.clone(), change);
            }
        }

        let mut fates = BTreeMap::new();
        for (key, change) in last_changes {
            fates.insert(key, self.fate_of(&change)?);
        }
        Ok(Some(fates))
    }

    fn fate_of(&self, change: &LoggedChange) -> Result<Fate, StoreError> {
        if change.deleted {
            return Ok(Fate::Deleted);
        }
        match written_version(&self.snapshot, change) {
            Ok(version) => Ok(Fate::Has(version)),
            Err(error) if error.is_damage() || is_missing(&error) => Ok(Fate::Unknown),
            Err(error) => Err(error),
        }
    }
}
