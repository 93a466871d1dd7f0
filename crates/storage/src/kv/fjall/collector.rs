//! The collector: frees the space of dead values, and converts a store of the format before.
//!
//! # How it works
//! A round has up to three phases, each of which takes short steps.
//!
//! 1. A liveness scan reads all pointers (`liveness.rs`). Files without any are removed.
//! 2. If much is still dead, the emptiest files become *victims*. The entries that point into them
//!    are flushed again, which writes their tails to a new file.
//! 3. A second scan finds the victims empty, and removes them.
//!
//! A conversion is the second phase for the large values that are still in the tables.
//!
//! # Why it is safe
//! The steps run on the flusher's thread, between flushes. So a step reads the newest tables, and
//! writes the same content on top of them before any newer change gets there. Only a scan removes
//! a file. A round keeps nothing on disk but the result of its flushes, so a crash or a failure may
//! end it after any step.
//!
//! # Cost
//! A scan reads the tables, which have no large values. It begins when the values that have lost
//! a pointer amount to a quarter of the store. A dictionary that outlives its own pointer is not
//! counted again when it dies, so its space waits for a later scan or a defragmentation.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    KvError,
    engine_state::EngineState,
    liveness::{Cursor, LivenessScan, SMALL_FILES_MAX, Usage, choose_victims, is_small},
    memtable::Memtable,
    separation::{flush, long_tail},
    tables::Tables,
};

/// A scan is due when this fraction of the store has been released.
const RELEASED_FRACTION: u64 = 4;
/// A step reads one entry for this many bytes of a memtable, which takes some milliseconds.
const BYTES_PER_ENTRY: u64 = 256;
/// A step that moves values ends after this time, because a flush may be waiting.
const STEP_TIME_MAX: Duration = Duration::from_millis(200);
/// The files that a step removes.
pub const REMOVED_FILES_MAX: usize = 16;
/// No values are moved with less free space than this many memtables. The log needs space, too.
const RESERVE_MEMTABLES: u64 = 8;
/// The same for a conversion, which frees nothing until the tables are merged.
const CONVERSION_RESERVE_MEMTABLES: u64 = 32;

/// The collector of a generation.
pub struct Collector {
    layer_bytes: u64,
    phase: Phase,
    victims: BTreeSet<u64>,
    /// Whether this round frees all dead space.
    is_thorough: bool,
    /// The number of small files that the last round has left.
    small_files: usize,
}

enum Phase {
    Idle,
    Convert(Cursor),
    /// `released_bytes` is the ledger's number at the beginning.
    Scan {
        scan: LivenessScan,
        released_bytes: u64,
        is_last: bool,
    },
    Move(Cursor),
    Remove,
}

impl Collector {
    pub fn new(layer_bytes: u64) -> Self {
        Self { layer_bytes, phase: Phase::Idle, victims: BTreeSet::new(), is_thorough: false, small_files: 0 }
    }

    /// The files that are being emptied.
    pub fn victims(&self) -> &BTreeSet<u64> {
        &self.victims
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle)
    }

    /// Whether a round would be due if `more_bytes` were released.
    pub fn is_due(&self, tables: &Tables, more_bytes: u64) -> bool {
        let released = tables.generation().values().ledger().released_bytes + more_bytes;
        can_collect(tables)
            && (is_unconverted(tables)
                || released > (tables.bytes() / RELEASED_FRACTION).max(2 * self.layer_bytes)
                || self.count_small(tables) >= self.small_files + SMALL_FILES_MAX)
    }

    /// Begins a round, in place of the present one.
    pub fn begin(&mut self, tables: Arc<Tables>, is_thorough: bool) {
        self.victims.clear();
        self.is_thorough = is_thorough;
        self.phase = if !can_collect(&tables) {
            Phase::Remove
        } else if is_unconverted(&tables) && (tables.bytes() == 0 || self.check_room(&tables).is_ok()) {
            Phase::Convert(Cursor::default())
        } else {
            // Without room for a conversion, the scan may make some.
            scan(tables, false)
        };
    }

    /// Runs the next step of the round. A failure ends the round.
    pub fn step(&mut self, state: &EngineState) -> Result<(), KvError> {
        let phase = std::mem::replace(&mut self.phase, Phase::Idle);
        self.phase = self.advance(phase, state).inspect_err(|_| self.victims.clear())?;
        Ok(())
    }

    fn advance(&mut self, phase: Phase, state: &EngineState) -> Result<Phase, KvError> {
        let generation = Arc::clone(state.tables().generation());
        Ok(match phase {
            Phase::Convert(mut cursor) => match self.move_values(state, &mut cursor, true)? {
                false => Phase::Convert(cursor),
                true => {
                    generation.values().ledger().is_converted = true;
                    scan(state.tables(), false)
                }
            },
            Phase::Move(mut cursor) => match self.move_values(state, &mut cursor, false)? {
                false => Phase::Move(cursor),
                true => scan(state.tables(), true),
            },
            Phase::Scan { mut scan, released_bytes, is_last } => match scan.advance(self.entries_max())? {
                None => Phase::Scan { scan, released_bytes, is_last },
                Some(files) => self.conclude(state, files, released_bytes, is_last)?,
            },
            Phase::Remove if generation.values().remove_obsolete(REMOVED_FILES_MAX)? > 0 => Phase::Remove,
            // The error says why the conversion waits, and delays the next round.
            Phase::Remove if is_unconverted(&state.tables()) => {
                self.check_room(&state.tables()).map(|()| Phase::Idle)?
            }
            Phase::Remove | Phase::Idle => Phase::Idle,
        })
    }

    /// Unlists the files that a scan has found empty, and chooses the victims.
    fn conclude(
        &mut self,
        state: &EngineState,
        files: Vec<Usage>,
        released_bytes: u64,
        is_last: bool,
    ) -> Result<Phase, KvError> {
        let generation = Arc::clone(state.tables().generation());
        let (empty, used): (Vec<Usage>, Vec<Usage>) =
            files.into_iter().partition(|usage| usage.live_bytes == 0);
        let room = generation.free_bytes()?.saturating_sub(RESERVE_MEMTABLES * self.layer_bytes) / 2;
        self.victims = match is_last {
            true => BTreeSet::new(),
            false => choose_victims(&used, self.is_thorough, self.layer_bytes, room),
        };
        {
            let mut ledger = generation.values().ledger();
            empty.iter().for_each(|usage| ledger.unlist(usage.file));
            ledger.dead_bytes = used.iter().map(Usage::dead_bytes).sum();
            // Until the round is complete, another stays due.
            if self.victims.is_empty() {
                ledger.released_bytes -= released_bytes;
            }
        }
        self.write(state, &Memtable::default())?;
        self.small_files = self.count_small(&state.tables());
        Ok(if self.victims.is_empty() { Phase::Remove } else { Phase::Move(Cursor::default()) })
    }

    /// Flushes the next entries again that point into victims or, if it `converts`, have a large
    /// value. Returns whether it has reached the end.
    fn move_values(&self, state: &EngineState, cursor: &mut Cursor, converts: bool) -> Result<bool, KvError> {
        let tables = state.tables();
        if tables.bytes() > 0 {
            self.check_room(&tables)?;
        }
        let layout = tables.generation().format().layout().filter(|_| converts);
        let (mut moved, mut entries, began) = (Memtable::default(), 0, Instant::now());
        let is_done = cursor.advance(&tables, |space, key, stored| {
            entries += 1;
            let moves = match stored.tail {
                Some(pointer) => self.victims.contains(&pointer.file),
                None => layout.is_some_and(|layout| long_tail(layout, space, key, &stored.head).is_some()),
            };
            if moves {
                // The key is a slice of a block of a table. A copy lets that be freed.
                moved.insert(space, key.to_vec().into(), tables.whole(stored)?);
            }
            let is_full = moves && (moved.bytes() >= self.layer_bytes || began.elapsed() >= STEP_TIME_MAX);
            Ok(!is_full && entries < self.entries_max())
        })?;
        if moved.entries() > 0 {
            self.write(state, &moved)?;
        }
        Ok(is_done)
    }

    fn write(&self, state: &EngineState, memtable: &Memtable) -> Result<(), KvError> {
        let tables = state.tables();
        flush(&tables, memtable, &self.victims, true)?;
        state.install_rewritten(Tables::of(tables.generation()));
        Ok(())
    }

    fn check_room(&self, tables: &Tables) -> Result<(), KvError> {
        let converts = is_unconverted(tables) && self.victims.is_empty();
        let reserve = if converts { CONVERSION_RESERVE_MEMTABLES } else { RESERVE_MEMTABLES };
        tables.generation().check_room("moving the values", reserve * self.layer_bytes)
    }

    fn count_small(&self, tables: &Tables) -> usize {
        tables.files().values().filter(|bytes| is_small(***bytes, self.layer_bytes)).count()
    }

    fn entries_max(&self) -> usize {
        (self.layer_bytes / BYTES_PER_ENTRY) as usize
    }
}

/// The free space with which a conversion may begin: for a copy of the data, for its growth
/// meanwhile, and for the log.
pub fn room_to_convert(tables: &Tables) -> u64 {
    match tables.live_bytes() {
        0 => 0,
        live => live + live / 4 + 2 * CONVERSION_RESERVE_MEMTABLES * tables.generation().table_bytes(),
    }
}

fn scan(tables: Arc<Tables>, is_last: bool) -> Phase {
    let released_bytes = tables.generation().values().ledger().released_bytes;
    Phase::Scan { scan: LivenessScan::of(tables), released_bytes, is_last }
}

/// An engine learns its layout only after it was opened.
fn can_collect(tables: &Tables) -> bool {
    let format = tables.generation().format();
    format.separates_values() && format.layout().is_some()
}

fn is_unconverted(tables: &Tables) -> bool {
    can_collect(tables) && !tables.generation().values().ledger().is_converted
}
