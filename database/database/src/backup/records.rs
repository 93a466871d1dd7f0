//! What a cluster knows of its continuous backups.
//!
//! A record has three uses. Every member can tell the age of a backup, also when its writer is
//! dead. Every member keeps compacted history that the backup still lacks, until the hold lapses.
//! And the record is a witness: a writer reports a revision before it stores it. So a cluster whose
//! record is behind the backup has lost a part of its history, even if it has made as many
//! revisions since.
//!
//! Beside its progress, a writer reports its own `WriterState` (`writers.rs`). That state travels
//! in the form of a `Report` that fits no record: it demands the revision `NEVER_FETCHED`, and has
//! the state as text in the field `target`. Earlier versions therefore ignore it.

use bytes::Bytes;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{Revision, Store, StoreError, View};

use super::writers::{self, NEVER_FETCHED, WriterState};
use crate::auth::AuthVersion;
use crate::codec::{Codec, decode_stored, record, variants};

const META_BACKUPS: &[u8] = b"backups";
/// The most backups of one cluster.
pub const BACKUPS_MAX: usize = 8;

/// The progress of one backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Record {
    /// The random id of its line of history.
    pub line: u64,
    /// The random id of the process that writes it; 0 in a cluster that was restored.
    pub writer: u64,
    /// Its place, for the operator.
    pub target: String,
    /// The last revision that the writer may have stored.
    pub fetched: Revision,
    /// The last revision that it has stored.
    pub saved: Revision,
    /// The version of the users that it has stored.
    pub users: AuthVersion,
    /// A time up to which it has stored all revisions, in milliseconds since 1970.
    pub saved_millis: u64,
    /// Whether a snapshot leads to `saved`.
    pub has_snapshot: bool,
    /// Whether the members keep the history after `saved`.
    pub holds_history: bool,
}

/// A change of the records. One that does not fit them has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RecordChange {
    /// A writer takes over. It replaces the records of its line and of its target.
    Begin(Record),
    /// A writer's progress. The record must have fetched at least this revision.
    Report(Record, Revision),
    /// The end of the hold of this line, if it is still at this revision.
    Lapse(u64, Revision),
    /// The removal of the record of this line.
    Forget(u64),
}

record!(Record { line, writer, target, fetched, saved, users, saved_millis, has_snapshot, holds_history });
variants!(RecordChange {
    0 => Begin(record), 1 => Report(record, least), 2 => Lapse(line, saved), 3 => Forget(line),
});

fn decoded(stored: Option<Bytes>) -> Result<Vec<Record>, StoreError> {
    Ok(decode_stored(stored, "records of backups")?.unwrap_or_default())
}

impl Record {
    /// The records in a view.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn all<S: Reader>(view: &View<S>) -> Result<Vec<Record>, StoreError> {
        decoded(view.meta(META_BACKUPS)?)
    }

    /// Whether the backup has all of a store with this revision and these users.
    pub fn is_complete(&self, (revision, users): (Revision, AuthVersion)) -> bool {
        self.saved >= revision && self.users == users
    }

    /// Whether it is the backup of the cluster from which this one was restored.
    pub fn is_inherited(&self) -> bool {
        self.writer == 0
    }

    /// The last reports of the records' writers in a view.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn writers<S: Reader>(view: &View<S>) -> Result<Vec<WriterState>, StoreError> {
        let records = Record::all(view)?;
        let mut states = WriterState::stored(view)?;
        states.retain(|state| has_record(state, &records));
        Ok(states)
    }
}

fn has_record(state: &WriterState, records: &[Record]) -> bool {
    records.iter().any(|record| record.line == state.line && record.writer == state.writer)
}

impl RecordChange {
    /// The change that stores a writer's state, and leaves the records as they are.
    pub fn of_state(state: &WriterState) -> RecordChange {
        let WriterState { line, writer, .. } = *state;
        RecordChange::Report(
            Record { line, writer, target: state.to_text(), ..Record::default() },
            NEVER_FETCHED,
        )
    }

    pub(crate) fn apply<K: Kv>(self, store: &mut Store<K>) -> Result<(), StoreError> {
        let mut records = decoded(store.meta(META_BACKUPS)?)?;
        let mut state = None;
        match self {
            // This report only carries a writer's state, as `of_state` has packed it.
            RecordChange::Report(carrier, NEVER_FETCHED) => {
                state = WriterState::from_text(carrier.line, carrier.writer, &carrier.target);
            }
            RecordChange::Begin(new) => add_new_writer(&mut records, new),
            RecordChange::Report(new, least) => note_progress(&mut records, new, least),
            RecordChange::Lapse(line, saved) => {
                for record in &mut records {
                    if record.line == line && record.saved == saved {
                        record.holds_history = false;
                    }
                }
            }
            RecordChange::Forget(line) => records.retain(|it| it.line != line),
        }

        store.set_meta(META_BACKUPS, (!records.is_empty()).then(|| records.to_bytes()));
        writers::update(store, state, |state| has_record(state, &records))
    }
}

/// Puts the record of a new writer in place of those of its line and of its target. If there are
/// too many records, the inherited ones make room. If that is not enough, it is not added.
fn add_new_writer(records: &mut Vec<Record>, mut new: Record) {
    // The last report of the writer before may have arrived in between.
    for old in records.iter().filter(|old| old.line == new.line) {
        new.fetched = new.fetched.max(old.fetched);
    }
    records.retain(|old| old.line != new.line && old.target != new.target);
    if records.len() >= BACKUPS_MAX {
        records.retain(|old| !old.is_inherited());
    }
    if records.len() < BACKUPS_MAX {
        records.push(new);
    }
}

/// Updates the record of the reporting writer, if it has fetched at least the revision `least`.
fn note_progress(records: &mut [Record], new: Record, least: Revision) {
    let fits = |old: &&mut Record| old.line == new.line && old.writer == new.writer && old.fetched >= least;
    if let Some(record) = records.iter_mut().find(fits) {
        // A report whose answer was lost may arrive after the next one.
        *record = Record { fetched: record.fetched.max(new.fetched), ..new };
    }
}

/// Makes the sweep wait for the backups.
pub(crate) fn hold_history<K: Kv>(store: &mut Store<K>) -> Result<(), StoreError> {
    let records = decoded(store.meta(META_BACKUPS)?)?;
    let saved = records.iter().filter(|it| it.holds_history).map(|it| it.saved).min();
    // A hold names the first revision to keep, which is the first one that some backup lacks.
    store.hold_sweep("backups", saved.map(|saved| saved.saturating_add(1)));
    Ok(())
}

/// Keeps of the records only what shows a restored cluster's origin.
pub(crate) fn inherit<K: Kv>(store: &mut Store<K>) -> Result<(), StoreError> {
    let origin = |Record { line, target, .. }| Record { line, target, ..Record::default() };
    let records = Vec::from_iter(decoded(store.meta(META_BACKUPS)?)?.into_iter().map(origin));
    if !records.is_empty() {
        store.set_meta(META_BACKUPS, Some(records.to_bytes()));
    }
    writers::update(store, None, |_| false)
}

#[cfg(test)]
mod tests {
    use synod_storage::kv::MemoryKv;

    use super::*;

    #[test]
    fn a_new_writer_keeps_what_the_one_before_has_fetched() {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        let record = |writer, fetched| Record { writer, fetched, ..Record::default() };
        RecordChange::Begin(record(1, 5)).apply(&mut store).unwrap();
        RecordChange::Report(record(1, 9), 5).apply(&mut store).unwrap();
        RecordChange::Begin(record(2, 5)).apply(&mut store).unwrap();
        store.flush().unwrap();
        assert_eq!(Record::all(&store.view()).unwrap(), [record(2, 9)]);
    }

    #[test]
    fn only_the_newest_state_of_the_present_writer_counts() {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        let record = |writer| Record { line: 7, writer, target: "b".to_owned(), ..Record::default() };
        let error = "no space\nis left".to_owned();
        let first = WriterState { line: 7, writer: 1, serial: 1, error, ..WriterState::default() };
        let second = WriterState { serial: 2, snapshot_millis: 3, verified_millis: 4, ..first.clone() };
        let stranger = WriterState { writer: 2, serial: 9, ..first.clone() };
        RecordChange::Begin(record(1)).apply(&mut store).unwrap();
        for state in [&second, &first, &stranger] {
            RecordChange::of_state(state).apply(&mut store).unwrap();
        }
        store.flush().unwrap();
        assert_eq!(Record::writers(&store.view()).unwrap(), [second]);
        assert_eq!(Record::all(&store.view()).unwrap(), [record(1)]);

        RecordChange::Begin(record(2)).apply(&mut store).unwrap();
        store.flush().unwrap();
        assert_eq!(WriterState::stored(&store.view()).unwrap(), []);
    }

    #[test]
    fn a_long_error_is_cut_between_two_characters() {
        let state = WriterState { error: "€".repeat(5_000), ..WriterState::default() };
        assert_eq!(WriterState::from_text(0, 0, &state.to_text()).unwrap().error, "€".repeat(333));
    }
}
