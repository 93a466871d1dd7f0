//! Finds out how far damage reaches, after a read, a merge or the scrubber has met some.
//!
//! An *excision* writes a table again without its lost blocks (`excision.rs`). It must also read
//! the older tables, so an examination reads all. A table that gives errors is read again with
//! pauses, since most errors of a network disk pass within seconds. One with wrong bytes is
//! corrected if that is possible (`blocks.rs`). Any other is *broken*, and is left to an excision.
//!
//! When a value in a value file is found damaged, all values of that file are checked, so that they
//! are repaired together.

use std::{
    collections::BTreeSet,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use super::{
    BackgroundThreads, Findings,
    block_checksums::BlockChecksums,
    engine_state::EngineState,
    errors::is_unreadable,
    findings::Suspicion,
    generation::Generation,
    jobs::Scheduling,
    scrub::{check_value_files, mend},
    table_reader::TableReader,
};

/// How long a table may give errors before it counts as broken.
const PATIENCE: Duration = Duration::from_secs(5);
/// The first pause before a table is read again. Each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause before an examination grows by this for each excision that has failed, for up to
/// [`FAILURES_MAX`] of them.
const PAUSE_PER_FAILURE: Duration = Duration::from_secs(1);
const FAILURES_MAX: u32 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Sound,
    /// The system gives an error for a part of it.
    Unreadable,
    Broken,
}

/// Begins the examinations that are due, and returns the damage that the engine has found. They run
/// on threads of their own. An engine without threads runs them at once and without pauses.
pub fn take_findings(
    state: &Arc<EngineState>,
    background: &mut BackgroundThreads,
    scheduling: Scheduling,
) -> Findings {
    let has_threads = scheduling == Scheduling::Threads;
    let generation = Arc::clone(state.tables().generation());
    // Returns whether the work has begun.
    let mut run = |work: Box<dyn FnOnce(&EngineState) + Send>| {
        if !has_threads {
            work(state);
            return true;
        }
        let state = Arc::clone(state);
        let spawned = thread::Builder::new().name("synod-examine".to_owned()).spawn(move || work(&state));
        let Ok(thread) = spawned else { return false };
        background.add(thread);
        true
    };

    if let Some(suspicion) = generation.found().begin_examination() {
        let examined = Arc::clone(&generation);
        let has_begun = run(Box::new(move |state| examine(state, &examined, &suspicion, has_threads)));
        if !has_begun {
            generation.found().end_examination();
        }
    }
    if let Some(files) = generation.found().begin_checking_files() {
        let examined = Arc::clone(&generation);
        let has_begun = run(Box::new(move |state| examine_files(state, &examined, &files)));
        if !has_begun {
            generation.found().end_checking_files();
        }
    }
    generation.found().take()
}

/// Looks for the tables that make reads fail, and notes the broken ones.
fn examine(state: &EngineState, generation: &Generation, suspicion: &Suspicion, may_pause: bool) {
    let pause = |time| {
        state.wait_for_changes(time, |_| generation.is_interrupted());
    };
    if may_pause && suspicion.failed_excisions > 0 {
        pause(PAUSE_PER_FAILURE * suspicion.failed_excisions.min(FAILURES_MAX));
    }

    let mut tables = Vec::from_iter(generation.runs().iter().flat_map(|run| run.iter().cloned()));
    // The tables that may have the suspect key come first, because `false` sorts before `true`.
    tables.sort_by_key(|reader| !reader.table.metadata.key_range.contains_key(&suspicion.near));
    let began = Instant::now();
    let mut next_pause = PAUSE_MIN;
    while !tables.is_empty() && !generation.is_interrupted() {
        let is_last_attempt = !may_pause || began.elapsed() >= PATIENCE;
        // Only the tables that are to be read again stay in the list.
        tables.retain(|reader| {
            if generation.is_interrupted() {
                return false;
            }
            match check(state, reader) {
                Condition::Sound => false,
                Condition::Unreadable if !is_last_attempt => true,
                Condition::Unreadable | Condition::Broken => {
                    generation.found().note_broken(reader.table.id());
                    false
                }
            }
        });
        if !tables.is_empty() {
            pause(next_pause);
            next_pause = (2 * next_pause).min(PAUSE_MAX);
        }
    }
    generation.found().end_examination();
}

/// Reads a whole table, and corrects it on disk if that is possible.
fn check(state: &EngineState, reader: &TableReader) -> Condition {
    match BlockChecksums::of_file(&reader.table.path, reader.file_checksum()) {
        Ok(Some(checksums)) => {
            reader.trust(checksums);
            Condition::Sound
        }
        Err(error) if is_unreadable(&error) => Condition::Unreadable,
        // The process has too many open files, which says nothing about the table. The next failed
        // read asks for another examination.
        Err(error) if error.raw_os_error().is_some() => Condition::Sound,
        // The table has wrong bytes.
        Ok(None) | Err(_) => {
            let is_corrected = mend(state, reader);
            if is_corrected { Condition::Sound } else { Condition::Broken }
        }
    }
}

fn examine_files(state: &EngineState, generation: &Generation, files: &BTreeSet<u64>) {
    // After a failure, reads and the scrubber still find each damaged value.
    let _ = check_value_files(state, files, &mut |_| !generation.is_interrupted());
    generation.found().end_checking_files();
}
