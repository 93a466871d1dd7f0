//! What the writers of backups say about themselves.
//!
//! A writer sends its state now and then, so the members also notice its end while the cluster is
//! idle.
//!
//! The state has no kind of entry of its own. The cluster keeps a *record* of each backup's
//! progress (`records.rs`), which the writer updates by *reports*. A report names a revision, and
//! counts only if the record has fetched that one already. The state travels as a report that names
//! a revision which no record can have, with its text in the report's field `target`. Earlier
//! versions find no record that fits, and ignore the entry. So it needs no format level, and a
//! cluster can still go back to them.

use bytes::Bytes;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{Revision, Store, StoreError, View};

use crate::codec::{Codec, decode_stored, record};

const META_WRITERS: &[u8] = b"writers";
/// No record has fetched this revision, so a report that demands it is a writer's state.
pub(super) const NEVER_FETCHED: Revision = Revision::MAX;
/// The most bytes of an error's text.
const ERROR_BYTES_MAX: usize = 1_000;

/// The last report of a writer. Times are in milliseconds since 1970, and 0 stands for none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriterState {
    /// The id of its line of history.
    pub line: u64,
    /// The id of its process, as in its record.
    pub writer: u64,
    /// It rises with each report, so that one without news is still a sign of life.
    pub serial: u64,
    /// The time of the snapshot from which its changes lead on.
    pub snapshot_millis: u64,
    /// The time of the last successful verification.
    pub verified_millis: u64,
    /// The time of its last error.
    pub error_millis: u64,
    /// The text of that error.
    pub error: String,
}

record!(WriterState { line, writer, serial, snapshot_millis, verified_millis, error_millis, error });

fn decoded(stored: Option<Bytes>) -> Result<Vec<WriterState>, StoreError> {
    Ok(decode_stored(stored, "states of the backups' writers")?.unwrap_or_default())
}

impl WriterState {
    /// The states in a view. An earlier version may have left some whose writers are gone.
    pub(super) fn stored<S: Reader>(view: &View<S>) -> Result<Vec<WriterState>, StoreError> {
        decoded(view.meta(META_WRITERS)?)
    }

    /// All but the ids, as a text that a report has in the place of its target.
    pub(super) fn to_text(&self) -> String {
        let WriterState { serial, snapshot_millis, verified_millis, error_millis, error, .. } = self;
        let error = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
        format!("{serial} {snapshot_millis} {verified_millis} {error_millis} {error}")
    }

    pub(super) fn from_text(line: u64, writer: u64, text: &str) -> Option<WriterState> {
        let mut words = text.splitn(5, ' ');
        let mut number = || words.next()?.parse().ok();
        Some(WriterState {
            line,
            writer,
            serial: number()?,
            snapshot_millis: number()?,
            verified_millis: number()?,
            error_millis: number()?,
            error: words.next()?.to_owned(),
        })
    }
}

/// Stores a `new` state, if there is one, and removes those that `is_present` denies.
pub(super) fn update<K: Kv>(
    store: &mut Store<K>,
    new: Option<WriterState>,
    is_present: impl Fn(&WriterState) -> bool,
) -> Result<(), StoreError> {
    let former = decoded(store.meta(META_WRITERS)?)?;
    let mut states = former.clone();
    states.retain(&is_present);

    // A report whose answer was lost may arrive after the next one.
    let is_late =
        |new: &WriterState| states.iter().any(|old| old.line == new.line && old.serial >= new.serial);
    if let Some(new) = new.filter(|new| is_present(new) && !is_late(new)) {
        states.retain(|it| it.line != new.line);
        states.push(new);
    }
    if states != former {
        store.set_meta(META_WRITERS, (!states.is_empty()).then(|| states.to_bytes()));
    }
    Ok(())
}
