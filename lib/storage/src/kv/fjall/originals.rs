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
//! kept whole, because the lost entries need their value files, and the older entries that they may
//! have hidden. The store reads it like a peer that has stopped (`mvcc/repair_originals.rs`), and
//! releases it when its gaps, the ranges with lost entries, are closed. Earlier versions would
//! remove it, so until then `CURRENT` names a format that they refuse.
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
    /// Set once the store has released them. They are removed when so many batches are durable.
    released_at: Option<u64>,
}

struct Original {
    number: u64,
    /// The generation as it was open while it was live. Snapshots from that time may still read it.
    former: Weak<Generation>,
    /// Its content, which is cached once it was opened with a list of checksums for each table.
    opened: Option<FjallSnapshot>,
}

impl Originals {
    /// Takes over the originals that the new `live` generation names, and removes all others.
    /// `former` is the generation that it replaces in an excision.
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
        // The new generation does not name these. It is a snapshot from another member, which has
        // taken the place of all that they could supply.
        for original in before {
            original.remove(live, GenerationProof::Retired);
        }
        Ok(())
    }

    pub fn count(&self) -> usize {
        self.state().kept.len()
    }

    /// The content of an original, if all its tables can be opened now. The newest has the `age` 0.
    pub fn open(&self, live: &Generation, age: usize) -> Option<FjallSnapshot> {
        let mut state = self.state();
        let original = state.kept.get_mut(age)?;
        if original.opened.is_none() {
            let path = live.sibling(original.number);
            let tables: Vec<Table> = open_tables(&path.join(live.tree_name())).ok()?;
            let content = FjallSnapshot::of_tables(Tables::of_original(path, &tables, live).ok()?);
            // What is trusted of a table without a list of checksums depends on the errors of this
            // moment. So such content is not cached, and the next call opens it again.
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
        // The live generation lacks a value file, which may yet become readable in an original.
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
    /// Removes its files, or leaves that to the last snapshot that still reads them.
    fn remove(self, live: &Generation, proof: GenerationProof<'_>) {
        let path = live.sibling(self.number);
        assert_ne!(path, live.path(), "expected an original, found the live generation");
        match self.former.upgrade() {
            Some(former) => former.retire(live),
            None => {
                // The removal of a damaged file may fail. Each opening tries again.
                let _ = remove_generation(&path, proof);
            }
        }
    }
}
