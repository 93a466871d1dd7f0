//! The originals: generations from which blocks were cut out, and which are kept because an error
//! may pass.
//!
//! # Problem
//! A table that cannot be read may be sound: a network disk comes back, and a file is put back. It
//! may also be the last copy, if all members have had the same error. But the store must go on
//! meanwhile, so the table is replaced (`excision.rs`). The same holds for a value that cannot be
//! read when a change supersedes it, since the engine then frees its file.
//!
//! # How it works
//! The generation from before the excision stays where it is, with all changes up to then. It is
//! kept whole, because the lost entries need their value files, and the older entries that they
//! may have hidden. The store reads it like a peer that has stopped (`mvcc/repair_originals.rs`),
//! and releases it when its gaps are closed. Earlier versions would remove it, so until then
//! `CURRENT` names a format that they refuse.
//!
//! # Cost
//! At first both generations share all sound files. But what the live one merges away stays in the
//! original, so each original may come to take as much room as the store had.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use lsm_tree::Table;

use super::{
    KvError,
    generation::Generation,
    original_marks::{marked, unmark},
    recovery_check::open_tables,
    removal::{GenerationProof, remove_generation},
    snapshot::FjallSnapshot,
    tables::Tables,
};

/// The originals of the live generation.
#[derive(Default)]
pub struct Originals(Mutex<State>);

#[derive(Default)]
struct State {
    /// From the newest to the oldest.
    kept: Vec<Original>,
    /// They are removed once so many batches are durable.
    released_at: Option<u64>,
}

struct Original {
    number: u64,
    /// Snapshots from the time when it was live may still read it.
    former: Weak<Generation>,
    /// Its content, once all its tables have had their lists of checksums.
    opened: Option<FjallSnapshot>,
}

impl Originals {
    /// Takes the originals that a generation names, which becomes the live one after `former`.
    pub fn adopt(&self, live: &Generation, former: Option<&Arc<Generation>>) -> Result<(), KvError> {
        let numbers = marked(live.path())?;
        let mut state = self.state();
        let mut before = std::mem::take(&mut *state).kept;
        for number in numbers.into_iter().rev() {
            let known = before.extract_if(.., |original| original.number == number).next();
            let is_former = |former: &&Arc<Generation>| former.path() == live.sibling(number);
            let former = former.filter(is_former).map_or_else(Weak::new, Arc::downgrade);
            state.kept.push(known.unwrap_or(Original { number, former, opened: None }));
        }

        drop(state);
        // A snapshot from another member has taken the place of all that these could supply.
        for original in before {
            original.remove(live, GenerationProof::Retired);
        }
        Ok(())
    }

    pub fn count(&self) -> usize {
        self.state().kept.len()
    }

    /// The content of an original, if all its tables can be opened now.
    pub fn open(&self, live: &Generation, age: usize) -> Option<FjallSnapshot> {
        let mut state = self.state();
        let original = state.kept.get_mut(age)?;
        if original.opened.is_none() {
            let path = live.sibling(original.number);
            let tables: Vec<Table> = open_tables(&path.join(live.tree_name())).ok()?;
            let content = FjallSnapshot::of_tables(Tables::of_original(path, &tables, live).ok()?);
            // What is trusted of a table without a list depends on the errors of this moment.
            if !content.tables.readers().all(|reader| reader.checksums().is_some()) {
                return Some(content);
            }
            original.opened = Some(content);
        }
        original.opened.clone()
    }

    /// Notes that no original is needed once so many `batches` are durable. Returns whether that is
    /// news.
    pub fn release(&self, batches: u64) -> bool {
        let mut state = self.state();
        let is_news = !state.kept.is_empty() && state.released_at.is_none();
        if is_news {
            state.released_at = Some(batches);
        }
        is_news
    }

    /// Removes the originals that were released, now that so many batches are `durable`.
    pub fn remove_released(&self, live: &Tables, durable: u64) -> Result<(), KvError> {
        if self.state().released_at.is_none_or(|batches| durable < batches) {
            return Ok(());
        }
        // A value file that could not be linked may still come back to an original.
        if live.generation().lacks_value_files(live.files()) {
            return Ok(());
        }
        loop {
            let Some(number) = self.state().kept.last().map(|oldest| oldest.number) else { break };
            unmark(live.generation().path(), number)?;
            let oldest = self.state().kept.pop().expect("only the flusher removes them while it runs");
            oldest.remove(live.generation(), GenerationProof::GapsClosed);
        }
        live.generation().format().update()?;
        self.state().released_at = None;
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Original {
    fn remove(self, live: &Generation, proof: GenerationProof<'_>) {
        let path = live.sibling(self.number);
        assert_ne!(path, live.path(), "expected an original, found the live generation");
        match self.former.upgrade() {
            Some(former) => former.retire(true),
            None => {
                // A damaged file may resist. Each opening tries again.
                let _ = remove_generation(&path, proof);
            }
        }
    }
}
