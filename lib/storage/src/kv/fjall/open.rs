//! Opens an engine in two steps: all checks first, and then all changes.
//!
//! The file `CURRENT` names the live generation and its format: 3, or 4 if it *separates* large
//! values into value files. It has no checksum, and may have been put back from another time. So a
//! tree with a ledger, the list of its value files, has format 4, whatever `CURRENT` says. And a
//! generation with content is not discarded even if `CURRENT` says that the first one was being
//! created.
//!
//! An *original* is an earlier generation that the live one keeps after damage. The live one names
//! it by an empty file, its *mark* (`original_marks.rs`).

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bytes::Bytes;

use super::{
    FjallKv, FjallOptions, KvError, Space,
    current_file::{
        CURRENT, Current, GENERATION_PREFIX, generation_path, generations, point_to, point_to_none,
        read_current, remove_generations, sync_directory, unused_generation,
    },
    engine_state::EngineState,
    errors::{file_damage, io_failure},
    format::Format,
    generation::{Generation, LEDGER_KEY, LIVE_BYTES_KEY, prefixed},
    jobs::{BackgroundThreads, Scheduling},
    make_live,
    original_marks::marked,
    recovery_check::{CheckedGeneration, has_content},
    snapshot::FjallSnapshot,
    tree_format::{CATALOG, KEYSPACES},
};

const FIRST_GENERATION: u64 = 1;

/// The directory of an engine that has passed its checks, and is not changed yet.
///
/// Unlike [`FjallKv::open`], this accepts damage to files whose content follows from the others.
/// That needs a caller which keeps other processes out by a lock of its own, and which checks with
/// [`CheckedStore::get`] that the content is as new as it must be.
pub struct CheckedStore {
    directory: PathBuf,
    /// `None` in a new directory.
    live: Option<Live>,
}

/// The generation that will be opened.
struct Live {
    number: u64,
    separates_values: bool,
    generation: CheckedGeneration,
    /// What is wrong with `CURRENT`, if anything. The opening then writes it again.
    misnamed: Option<KvError>,
}

impl CheckedStore {
    /// Checks the files in `directory`, which need not exist.
    ///
    /// # Errors
    /// [`KvError::Damaged`] for damage that only another copy of the data repairs.
    pub fn of(directory: &Path) -> Result<Self, KvError> {
        let numbers = generations(directory)?;
        let has_any_content = numbers.iter().any(|number| has_content(&generation_path(directory, *number)));
        let live = match read_current(directory)? {
            Current::Generation { number, separates_values } if numbers.contains(&number) => {
                Some(Live::named(directory, &numbers, number, separates_values)?)
            }
            // The directory is new.
            Current::Missing if numbers.is_empty() => None,
            // The first start was cut off before it had any content.
            Current::Creating if !has_any_content => None,
            found => {
                let error = misnaming(directory, found, numbers.first().copied());
                Some(Live::newest_complete(directory, &numbers, error)?)
            }
        };
        Ok(Self { directory: directory.to_owned(), live })
    }

    /// The damage that [`CheckedStore::open`] repairs.
    pub fn damage(&self) -> impl Iterator<Item = &KvError> {
        self.live.iter().flat_map(|live| {
            let mended = live.generation.mends.iter().map(|(_, error)| error);
            live.misnamed.iter().chain(mended)
        })
    }

    /// Reads an entry of a space that has no values in value files, such as [`Space::Meta`].
    ///
    /// # Errors
    /// When a table cannot be read.
    pub fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match &self.live {
            Some(live) => live.generation.get(&prefixed(space, key)),
            None => Ok(None),
        }
    }

    /// Repairs and tidies the directory, and opens or creates the engine.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn open(self, options: FjallOptions) -> Result<FjallKv, KvError> {
        self.open_with(options, Scheduling::Threads)
    }

    /// As `open`, with or without threads.
    pub(super) fn open_with(self, options: FjallOptions, scheduling: Scheduling) -> Result<FjallKv, KvError> {
        let Self { directory, live } = self;
        let newest = live.as_ref().map_or(FIRST_GENERATION, |live| live.number);
        let separates_values = live.as_ref().is_some_and(|live| live.separates_values);
        let format = Arc::new(Format::new(&directory, newest, separates_values));
        let live = match live {
            Some(live) => live.open(&directory, &options, &format)?,
            None => create_first(&directory, &options, &format)?,
        };

        let state = Arc::new(EngineState::new(FjallSnapshot::of(&live)));
        state.originals().adopt(&live, None)?;
        let background = BackgroundThreads::start(&state, &live, options.layer_bytes, scheduling)?;
        Ok(FjallKv {
            directory,
            options,
            background,
            state,
            format,
            newest,
            scheduling,
            last_head: Mutex::default(),
        })
    }
}

impl FjallKv {
    pub(super) fn open_with(
        directory: &Path,
        options: FjallOptions,
        scheduling: Scheduling,
    ) -> Result<Self, KvError> {
        let checked = CheckedStore::of(directory)?;
        if let Some(damage) = checked.damage().next() {
            return Err(damage.clone());
        }
        checked.open_with(options, scheduling)
    }
}

impl Live {
    /// Checks the generation that `CURRENT` names, or the one that has taken over from it.
    fn named(
        directory: &Path,
        numbers: &[u64],
        number: u64,
        separates_values: bool,
    ) -> Result<Self, KvError> {
        // The successor may have become an original in its turn.
        let next = |original: &u64| successor_of(directory, numbers, *original);
        let Some(successor) = std::iter::successors(next(&number), next).last() else {
            return Live::check(directory, number, separates_values);
        };
        // The write of `CURRENT` was lost, or a crash came just before it.
        let error =
            file_damage(&directory.join(CURRENT), format!("it names an original of generation {successor}"));
        Ok(Live { misnamed: Some(error), ..Live::check(directory, successor, separates_values)? })
    }

    /// Checks a generation. `is_named_separating` says whether `CURRENT` has named format 4.
    fn check(directory: &Path, number: u64, is_named_separating: bool) -> Result<Self, KvError> {
        let generation = CheckedGeneration::of(&generation_path(directory, number))?;
        let separates_values = is_named_separating || generation.get(&LEDGER_KEY)?.is_some();
        let misnamed = (separates_values != is_named_separating)
            .then(|| file_damage(&directory.join(CURRENT), "it names format 3, but the store has format 4"));
        Ok(Self { number, separates_values, generation, misnamed })
    }

    /// Finds the live generation when `CURRENT` is of no use: the newest one that is sound,
    /// complete and no original. `error` describes `CURRENT`, and is returned if there is none.
    fn newest_complete(directory: &Path, numbers: &[u64], error: KvError) -> Result<Self, KvError> {
        for &number in numbers.iter().rev() {
            if successor_of(directory, numbers, number).is_some() {
                continue;
            }
            let is_named_separating = false;
            let live = match Live::check(directory, number, is_named_separating) {
                Ok(live) => live,
                Err(KvError::Damaged { .. }) => continue,
                Err(error) => return Err(error),
            };
            // A later generation may be an interrupted transfer of a snapshot. Only the last flush
            // of a transfer writes this key.
            let is_complete = number == FIRST_GENERATION || live.generation.get(&LIVE_BYTES_KEY)?.is_some();
            if is_complete {
                return Ok(Self { misnamed: Some(error), ..live });
            }
        }
        Err(error)
    }

    fn open(
        self,
        directory: &Path,
        options: &FjallOptions,
        format: &Arc<Format>,
    ) -> Result<Arc<Generation>, KvError> {
        self.generation.repair(|| new_catalog(directory, options, format))?;
        let live = Generation::open(generation_path(directory, self.number), options, format)?;
        // A generation is opened as retired, which means that dropping it removes its files. That
        // is turned off first, because an error below drops it.
        live.keep_files();
        if self.misnamed.is_some() {
            point_to(directory, self.number, self.separates_values)?;
        }

        // `CURRENT` also says whether there are originals. This corrects that, if a crash has come
        // just after the last one was released.
        format.update()?;
        // A `CURRENT` whose sync has failed could still go back to another generation.
        sync_directory(directory)?;
        let mut needed = marked(live.path())?;
        needed.insert(self.number);
        remove_generations(directory, &needed)?;
        Ok(live)
    }
}

/// The error for a `CURRENT` that names no generation of the directory, whose lowest is `first`.
fn misnaming(directory: &Path, found: Current, first: Option<u64>) -> KvError {
    let current = directory.join(CURRENT);
    let there = first.map_or("no generation".to_owned(), |first| format!("{GENERATION_PREFIX}{first}"));
    match found {
        Current::Generation { number, .. } => {
            let path = generation_path(directory, number);
            file_damage(&path, format!("{CURRENT} names it, and it does not exist"))
        }
        Current::Missing => file_damage(&current, format!("it is missing although there is {there}")),
        Current::Creating => file_damage(&current, format!("it says `creating` although there is {there}")),
        Current::Damaged(text) => {
            file_damage(&current, format!("expected a generation and its format, found {text:?}"))
        }
    }
}

/// The generation that has taken over from this one, and keeps it as an original.
///
/// A repair makes a new generation from a copy of the live one, with all its marks. Only when the
/// new one is complete does it get a mark for the live one, which is then its highest mark. A later
/// repair that has failed before that point has left a copy with the same highest mark, but under a
/// higher number. So the successor is the first match among the ascending `numbers`.
fn successor_of(directory: &Path, numbers: &[u64], original: u64) -> Option<u64> {
    let is_successor = |number: &u64| {
        marked(&generation_path(directory, *number)).is_ok_and(|marks| marks.last() == Some(&original))
    };
    numbers.iter().copied().filter(|number| *number > original).find(is_successor)
}

/// Creates an empty generation, and returns the directory of its catalog, which is to replace a
/// damaged one (`recovery_check.rs`). An opening removes that generation, like any other that is
/// not needed.
pub fn new_catalog(
    directory: &Path,
    options: &FjallOptions,
    format: &Arc<Format>,
) -> Result<PathBuf, KvError> {
    let path = generation_path(directory, unused_generation(directory, FIRST_GENERATION)?);
    // It is dropped at once, and keeps its files only if it is not retired.
    Generation::open(path.clone(), options, format)?.keep_files();
    Ok(path.join(KEYSPACES).join(CATALOG))
}

fn create_first(
    directory: &Path,
    options: &FjallOptions,
    format: &Arc<Format>,
) -> Result<Arc<Generation>, KvError> {
    fs::create_dir_all(directory).map_err(io_failure("creating", directory))?;
    remove_generations(directory, &BTreeSet::new())?;
    point_to_none(directory)?;
    let generation = Generation::open(generation_path(directory, FIRST_GENERATION), options, format)?;
    sync_directory(directory)?;
    make_live(FIRST_GENERATION, &generation)?;
    Ok(generation)
}
