//! The damage that reads, merges and the scrubber have found in a generation, until the store has
//! taken it over.
//!
//! A damaged table passes through three stages. A failed read raises a *suspicion*. An
//! *examination* then reads the tables, and notes those that are *broken* (`examination.rs`). An
//! *excision* writes these again without their lost blocks (`excision.rs`).
//!
//! A damaged value in a value file is noted with its key, for the store to repair. It also causes a
//! *check* of the other values in that file.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;

use super::{Blocks, Findings, KvError, Space, value_pointer::Pointer};

/// The most values that wait for the store. The scrubber finds further ones again.
const VALUES_MAX: usize = 1 << 16;

/// The most places of damaged values that are remembered.
const FAILED_VALUES_MAX: usize = 4 * VALUES_MAX;

/// The findings of a generation.
#[derive(Default)]
pub struct Found(Mutex<State>);

/// Why the tables are examined.
pub struct Suspicion {
    /// A table has failed near this key of the tree, which is empty if no key is known.
    pub near: Bytes,
    /// The number of excisions that have failed in this generation.
    pub failed_excisions: u32,
}

/// The place of a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    file: u64,
    offset: u64,
}

#[derive(Default)]
struct State {
    /// The error of the newest finding.
    last: Option<KvError>,
    /// The entries with damaged values that the store has not taken over yet.
    values: BTreeSet<(Space, Bytes)>,
    /// Set if an examination is due. It has the key of the tree near which a table has failed, or
    /// empty bytes if no key is known.
    suspicion: Option<Bytes>,
    is_examining: bool,
    /// The numbers of the tables whose damage an examination could not correct.
    broken: BTreeSet<u64>,
    /// Whether their excision was put off, because the disk had no room.
    lacks_room: bool,
    failed_excisions: u32,
    /// The values that have failed before, and so are no reason to check their files again.
    failed_values: BTreeSet<Place>,
    /// The value files in which other values have failed since the last check began.
    suspect_files: BTreeSet<u64>,
    /// The value files that are being checked.
    checked_files: BTreeSet<u64>,
}

impl Found {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last damage, unless the store has taken over all of it.
    pub fn last(&self) -> Option<KvError> {
        let state = self.state();
        let is_taken_over = state.values.is_empty() && state.blocks() == Blocks::Sound;
        if is_taken_over { None } else { state.last.clone() }
    }

    /// Remembers an error of a table near a key of the tree if it shows damage, and returns it.
    pub fn note_table(&self, near: Bytes, error: KvError) -> KvError {
        if matches!(error, KvError::Damaged { .. }) {
            let mut state = self.state();
            state.last = Some(error.clone());
            state.suspicion = Some(near);
        }
        error
    }

    /// Remembers an error for the value of an entry if it shows damage, and returns it.
    pub fn note_value(&self, space: Space, key: &[u8], pointer: Option<Pointer>, error: KvError) -> KvError {
        let mut state = self.state();
        if !matches!(error, KvError::Damaged { .. }) || state.values.len() >= VALUES_MAX {
            return error;
        }
        state.last = Some(error.clone());
        state.values.insert((space, Bytes::copy_from_slice(key)));
        if let Some(Pointer { file, tail, .. }) = pointer {
            if state.failed_values.len() >= FAILED_VALUES_MAX {
                state.failed_values.clear();
            }
            let is_new = state.failed_values.insert(Place { file, offset: tail.offset });
            if is_new && !state.checked_files.contains(&file) {
                state.suspect_files.insert(file);
            }
        }
        error
    }

    /// Begins the check of the value files in which values have failed, if one is due, and returns
    /// their numbers.
    pub fn begin_checking_files(&self) -> Option<BTreeSet<u64>> {
        let mut state = self.state();
        // The check reads the pointers, which needs sound tables.
        let is_due = !state.suspect_files.is_empty() && state.checked_files.is_empty();
        if !is_due || state.blocks() != Blocks::Sound {
            return None;
        }
        state.checked_files = std::mem::take(&mut state.suspect_files);
        Some(state.checked_files.clone())
    }

    pub fn end_checking_files(&self) {
        self.state().checked_files.clear();
    }

    /// Asks for an examination.
    pub fn suspect(&self) {
        self.state().suspicion.get_or_insert_default();
    }

    /// Returns whether an excision can begin now. One that has waited for room needs another
    /// examination first, since the older tables that it reads may have been damaged meanwhile.
    pub fn allows_excision(&self, has_room: bool) -> bool {
        let mut state = self.state();
        if !has_room {
            state.lacks_room = true;
            return false;
        }
        let has_waited_for_room = state.lacks_room;
        if has_waited_for_room {
            state.lacks_room = false;
            state.broken = BTreeSet::new();
            state.suspicion = Some(Bytes::new());
            return false;
        }
        true
    }

    pub fn note_broken(&self, table: u64) {
        self.state().broken.insert(table);
    }

    pub fn broken(&self) -> BTreeSet<u64> {
        self.state().broken.clone()
    }

    /// Forgets broken tables that no longer exist, or are sound again.
    pub fn forget_broken(&self) {
        self.state().broken.clear();
    }

    /// Asks for another examination, because further damage or a failed write has stopped an
    /// excision.
    pub fn note_failed_excision(&self, error: KvError) {
        let mut state = self.state();
        state.broken.clear();
        state.suspicion = Some(Bytes::new());
        state.failed_excisions += 1;
        state.last = Some(error);
    }

    /// Begins an examination if one is due. None begins while broken tables wait for their
    /// excision, because their reads keep failing until then.
    pub fn begin_examination(&self) -> Option<Suspicion> {
        let mut state = self.state();
        if state.is_examining || !state.broken.is_empty() {
            return None;
        }
        let near = state.suspicion.take()?;
        state.is_examining = true;
        Some(Suspicion { near, failed_excisions: state.failed_excisions })
    }

    pub fn end_examination(&self) {
        self.state().is_examining = false;
    }

    /// Hands the damaged values over to the store, with the state of the blocks.
    pub fn take(&self) -> Findings {
        let mut state = self.state();
        Findings { values: std::mem::take(&mut state.values).into_iter().collect(), blocks: state.blocks() }
    }
}

impl State {
    /// The state of the tables' blocks, as the store learns it. They are suspect while an
    /// examination is due or runs, and lost while broken tables wait for their excision.
    fn blocks(&self) -> Blocks {
        if self.is_examining {
            Blocks::Suspect
        } else if !self.broken.is_empty() {
            if self.lacks_room { Blocks::LostWithoutRoom } else { Blocks::Lost }
        } else if self.suspicion.is_some() {
            Blocks::Suspect
        } else {
            Blocks::Sound
        }
    }
}
