//! [`BackupModel`]: the record of a world's one backup after each committed entry, and the history
//! that it keeps. It shares no code with the product.

use std::collections::BTreeMap;

use synod_database::backup::{Record, RecordChange};
use synod_storage::mvcc::Revision;

/// The states of the backup. Only short runs have one, so none is forgotten.
#[derive(Default)]
pub struct BackupModel {
    /// By the index of the entry that has led to each.
    states: BTreeMap<u64, BackupState>,
    /// The number of holds that a leader has ended.
    pub lapses: u64,
}

/// The backup after an entry.
#[derive(Clone, Debug)]
pub struct BackupState {
    pub record: Record,
    /// The first revision that all stores must keep; `None` without a hold.
    pub kept_from: Option<Revision>,
}

impl BackupModel {
    /// The state after an entry, if the backup has begun by then.
    pub fn after(&self, index: u64) -> Option<&BackupState> {
        self.states.range(..=index).next_back().map(|(_, state)| state)
    }

    /// Takes the change at `index`, in a store that is `compacted` up to that revision.
    pub fn change(&mut self, index: u64, compacted: Revision, change: &RecordChange) {
        let before = self.after(index).cloned();
        let record = match (change, &before) {
            (RecordChange::Begin(new), None) => new.clone(),
            (RecordChange::Begin(new) | RecordChange::Report(new, _), Some(old)) => {
                Record { fetched: new.fetched.max(old.record.fetched), ..new.clone() }
            }
            (RecordChange::Lapse(_, saved), Some(old)) if old.record.saved == *saved => {
                self.lapses += u64::from(old.record.holds_history);
                Record { holds_history: false, ..old.record.clone() }
            }
            _ => return,
        };

        // A hold cannot bring back what the sweep was free to remove before it.
        let held_before = before.and_then(|old| old.kept_from);
        let present_from = held_before.map_or(compacted, |held| held.min(compacted));
        let kept_from = record.holds_history.then_some(present_from.max(record.saved + 1));
        self.states.insert(index, BackupState { record, kept_from });
    }
}
