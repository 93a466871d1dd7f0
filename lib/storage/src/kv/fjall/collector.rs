//! The collector: frees the space of dead values, and converts a store from format 3 to format 4.
//!
//! In format 4, a table has only the *head* of a large value, and a *pointer* to its *tail* in a
//! value file (`separation.rs`). A tail is *dead*, or *released*, once it has lost its last
//! pointer. The *ledger* lists the value files, and has the estimate of the released bytes
//! (`value_set.rs`).
//!
//! # How it works
//! A round has up to three phases, each of which takes short steps.
//!
//! 1. A liveness scan reads all pointers (`liveness.rs`). Files without any are removed.
//! 2. If much is still dead, the emptiest files become *victims*. The entries that point into them
//!    are flushed again, which writes their tails to a new file.
//! 3. A second scan finds the victims empty, and removes them.
//!
//! One run through these phases is a *pass*. If the disk has no room to move all victims, a round
//! makes further passes, each with the room that the one before has freed.
//!
//! A conversion is the second phase for the large values that are still in the tables. It comes
//! before the first scan of its round.
//!
//! # Why it is safe
//! The steps run on the flusher's thread, between flushes. So a step reads the newest tables, and
//! writes the same content on top of them before any newer change gets there. Only a scan removes
//! a file. A round keeps nothing on disk but the result of its flushes, so a crash or a failure may
//! end it after any step.
//!
//! # Cost
//! A scan reads the tables, which have no large values. It begins when the values that have lost
//! their last pointer amount to a tenth of the store, or up to a quarter if the tables are large.
//! That is an estimate from samples, which can miss a few large values among many small ones. So a
//! store that has changed is also scanned every few minutes.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    KvError,
    engine_state::EngineState,
    generation::Totals,
    liveness::{Cursor, LivenessScan, SMALL_FILES_MAX, Usage, choose_victims, is_small},
    memtable::Memtable,
    separation::{flush, long_tail},
    tables::Tables,
};

/// A scan is due when as many bytes are released as it would read, which is the size of the tables.
/// That threshold is kept between the store's size divided by the first and by the second of these.
const RELEASED_FRACTIONS: [u64; 2] = [10, 4];
/// A store that has changed is scanned after this time, whatever the estimate says.
const SCAN_EVERY: Duration = Duration::from_secs(5 * 60);
/// Such scans take at most one part in this many of the flusher's time.
const SCANNING_SHARE: u32 = 200;
/// A step reads one entry for this many bytes of a memtable, which takes some milliseconds.
const BYTES_PER_ENTRY: u64 = 256;
/// A step that moves values ends after this time, because a flush may be waiting.
const STEP_TIME_MAX: Duration = Duration::from_millis(200);
/// The most files that a step removes.
pub const REMOVED_FILES_MAX: usize = 16;
/// Moves leave the space of this many memtables to the log, or half of the free space if that is
/// less.
const RESERVE_MEMTABLES: u64 = 8;
/// No values are moved with less free space than this many memtables.
const RESERVE_MEMTABLES_MIN: u64 = 2;
/// The reserve of a conversion, in memtables. It frees nothing until the tables are merged.
const CONVERSION_RESERVE_MEMTABLES: u64 = 32;
/// The most passes that a round makes after its first one.
const PASSES_MAX: u32 = 16;

/// The collector of a generation.
pub struct Collector {
    /// The size of a full memtable.
    memtable_bytes: u64,
    phase: Phase,
    victims: BTreeSet<u64>,
    /// Whether this round frees all dead space.
    is_thorough: bool,
    /// The number of small files that the last round has left.
    small_files: usize,
    /// The number of passes that this round has begun after its first one.
    further_passes: u32,
    /// Whether the present pass lacks the room for all its victims, and frees some space.
    needs_another_pass: bool,
    /// When a scan last made a step, or [`Collector::review`] last called for one.
    scanned_at: Instant,
    /// How long the scans of its round have taken.
    scanning_time: Duration,
    /// The number of written batches at the last review that has called for a scan. While it is the
    /// same, the store has not changed.
    batches_at_review: Option<u64>,
    /// Whether a review has called for a round that has not begun yet.
    is_overdue: bool,
}

enum Phase {
    Idle,
    /// The large values that are still in the tables are moved to value files.
    Convert(Cursor),
    /// `released_bytes` is the ledger's estimate at the beginning of the scan.
    Scan {
        scan: LivenessScan,
        released_bytes: u64,
        kind: ScanKind,
    },
    /// The entries that point into victims are flushed again.
    Move(Cursor),
    /// The files that have left the ledger are removed from the disk.
    Remove,
}

/// The two scans of a pass. Both find the empty files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanKind {
    /// It also chooses the victims.
    First,
    /// It follows the moves, and chooses none.
    Second,
}

/// The entries that a step flushes again.
#[derive(Clone, Copy)]
enum Moving {
    /// Those that point into victims.
    OutOfVictims,
    /// Also those that have a large value in their table, for the conversion to format 4.
    LargeValuesToo,
}

impl Collector {
    pub fn new(layer_bytes: u64) -> Self {
        Self {
            memtable_bytes: layer_bytes,
            phase: Phase::Idle,
            victims: BTreeSet::new(),
            is_thorough: false,
            small_files: 0,
            further_passes: 0,
            needs_another_pass: false,
            scanned_at: Instant::now(),
            scanning_time: Duration::ZERO,
            batches_at_review: None,
            is_overdue: false,
        }
    }

    /// The files that are being emptied.
    pub fn victims(&self) -> &BTreeSet<u64> {
        &self.victims
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle)
    }

    /// Whether a round would be due if `more_bytes` were released in addition. A review, a pending
    /// conversion and many new small files also make one due.
    pub fn is_due(&self, tables: &Tables, more_bytes: u64) -> bool {
        let released = tables.generation().values().ledger().released_bytes + more_bytes;
        let [least, most] = RELEASED_FRACTIONS.map(|fraction| tables.bytes() / fraction);
        let released_max = tables.table_bytes().clamp(least, most).max(self.memtable_bytes);
        can_collect(tables)
            && (self.is_overdue
                || is_unconverted(tables)
                || released > released_max
                || self.count_small(tables) >= self.small_files + SMALL_FILES_MAX)
    }

    /// Makes a round due if the last scan is long ago, and requests a flush before it: the scan
    /// sees only the changes that are in the tables.
    pub fn review(&mut self, state: &EngineState, now: Instant) {
        if now < self.scanned_at + SCAN_EVERY.max(self.scanning_time * SCANNING_SHARE) {
            return;
        }
        let written = Some(state.written());
        if written != self.batches_at_review && !state.tables().files().is_empty() {
            self.batches_at_review = written;
            self.scanned_at = now;
            self.is_overdue = true;
            state.request_flush();
        }
    }

    /// Begins a round, in place of the present one. A thorough one frees all dead space, for a
    /// defragmentation.
    pub fn begin(&mut self, tables: Arc<Tables>, is_thorough: bool) {
        self.victims.clear();
        self.is_thorough = is_thorough;
        self.is_overdue = false;
        self.scanning_time = Duration::ZERO;
        self.further_passes = 0;
        self.needs_another_pass = false;
        self.phase = if !can_collect(&tables) {
            Phase::Remove
        } else if is_unconverted(&tables) && (tables.bytes() == 0 || self.check_room(&tables).is_ok()) {
            Phase::Convert(Cursor::default())
        } else {
            // Without room for a conversion, the scan may make some.
            begin_scan(tables, ScanKind::First)
        };
    }

    /// Runs the next step of the round. A failure ends the round.
    pub fn step(&mut self, state: &EngineState) -> Result<(), KvError> {
        let phase = std::mem::replace(&mut self.phase, Phase::Idle);
        self.phase = self.advance(phase, state).inspect_err(|_| self.victims.clear())?;
        Ok(())
    }

    /// Makes one step in `phase`, and returns the phase for the next step.
    fn advance(&mut self, phase: Phase, state: &EngineState) -> Result<Phase, KvError> {
        let generation = Arc::clone(state.tables().generation());
        Ok(match phase {
            Phase::Convert(mut cursor) => {
                let is_done = self.move_values(state, &mut cursor, Moving::LargeValuesToo)?;
                if is_done {
                    generation.values().ledger().is_converted = true;
                    begin_scan(state.tables(), ScanKind::First)
                } else {
                    Phase::Convert(cursor)
                }
            }
            Phase::Move(mut cursor) => {
                let is_done = self.move_values(state, &mut cursor, Moving::OutOfVictims)?;
                if is_done { begin_scan(state.tables(), ScanKind::Second) } else { Phase::Move(cursor) }
            }
            Phase::Scan { mut scan, released_bytes, kind } => {
                let began = Instant::now();
                let files = scan.advance(self.entries_max())?;
                self.scanned_at = Instant::now();
                self.scanning_time += self.scanned_at - began;
                match files {
                    None => Phase::Scan { scan, released_bytes, kind },
                    Some(files) => self.conclude(state, files, released_bytes, kind)?,
                }
            }
            Phase::Remove => {
                let removed = generation.values().remove_obsolete(REMOVED_FILES_MAX)?;
                if removed > 0 { Phase::Remove } else { self.end_pass(state)? }
            }
            Phase::Idle => Phase::Idle,
        })
    }

    /// Begins another pass, or ends the round. Returns the next phase.
    fn end_pass(&mut self, state: &EngineState) -> Result<Phase, KvError> {
        if self.needs_another_pass && self.further_passes < PASSES_MAX {
            self.further_passes += 1;
            return Ok(begin_scan(state.tables(), ScanKind::First));
        }
        if is_unconverted(&state.tables()) {
            // The error says why the conversion waits, and delays the next round.
            self.check_room(&state.tables())?;
        }
        Ok(Phase::Idle)
    }

    /// Ends a scan: takes the files that it has found empty out of the ledger, and chooses the
    /// victims. Returns the next phase.
    fn conclude(
        &mut self,
        state: &EngineState,
        files: Vec<Usage>,
        released_bytes: u64,
        kind: ScanKind,
    ) -> Result<Phase, KvError> {
        let generation = Arc::clone(state.tables().generation());
        let (empty, used): (Vec<Usage>, Vec<Usage>) =
            files.into_iter().partition(|usage| usage.live_bytes == 0);
        self.victims.clear();

        if kind == ScanKind::First {
            let room = self.movable_bytes(generation.free_bytes()?);
            let fitting = choose_victims(&used, self.is_thorough, self.memtable_bytes, room);
            let wanted = choose_victims(&used, self.is_thorough, self.memtable_bytes, u64::MAX);
            let frees_some = !fitting.is_empty() || !empty.is_empty();
            self.needs_another_pass = fitting != wanted && frees_some;
            self.victims = fitting;
        }

        {
            let mut ledger = generation.values().ledger();
            for usage in &empty {
                ledger.unlist(usage.file);
            }
            ledger.dead_bytes = used.iter().map(Usage::dead_bytes).sum();
            // The estimate is lowered only when no victims are left. So if this round is cut short,
            // another one stays due.
            if self.victims.is_empty() {
                ledger.released_bytes -= released_bytes;
            }
        }

        // An empty flush makes the changed ledger durable.
        self.write(state, &Memtable::default())?;
        self.small_files = self.count_small(&state.tables());
        Ok(if self.victims.is_empty() { Phase::Remove } else { Phase::Move(Cursor::default()) })
    }

    /// The live bytes that a pass may move on a disk with `free` bytes: half of what the log's
    /// reserve leaves.
    fn movable_bytes(&self, free: u64) -> u64 {
        if free <= RESERVE_MEMTABLES_MIN * self.memtable_bytes {
            return 0;
        }
        let reserve = (RESERVE_MEMTABLES * self.memtable_bytes).min(free / 2);
        (free - reserve) / 2
    }

    /// Flushes the next entries again that `moving` chooses. Returns whether it has reached the
    /// end.
    fn move_values(&self, state: &EngineState, cursor: &mut Cursor, moving: Moving) -> Result<bool, KvError> {
        // Only a scan chooses victims, and a conversion comes before the first scan of its round.
        // `check_room` relies on that when it chooses the reserve.
        let victims = self.victims.len();
        match moving {
            Moving::OutOfVictims => assert!(victims > 0, "expected victims for a move, found none"),
            Moving::LargeValuesToo => {
                assert_eq!(victims, 0, "expected no victims in a conversion, found {victims}");
            }
        }

        let tables = state.tables();
        if tables.bytes() > 0 {
            self.check_room(&tables)?;
        }

        let layout = match moving {
            Moving::LargeValuesToo => tables.generation().format().layout(),
            Moving::OutOfVictims => None,
        };
        let mut moved = Memtable::default();
        let mut entries = 0;
        let began = Instant::now();
        // The visitor returns whether this step goes on.
        let is_done = cursor.advance(&tables, |space, key, stored| {
            entries += 1;
            let moves = match stored.tail {
                Some(pointer) => self.victims.contains(&pointer.file),
                None => layout.is_some_and(|layout| {
                    long_tail(layout, space, &key.to_vec().into(), &stored.head).is_some()
                }),
            };
            if moves {
                match tables.value(space, key, stored) {
                    // The value stays, and with it its file, until it is repaired or dead.
                    Err(KvError::Damaged { .. }) => {}
                    value => moved.insert(space, key.to_vec().into(), value?),
                }
            }
            let is_full = moves && (moved.bytes() >= self.memtable_bytes || began.elapsed() >= STEP_TIME_MAX);
            Ok(!is_full && entries < self.entries_max())
        })?;

        if moved.entries() > 0 {
            self.write(state, &moved)?;
        }
        Ok(is_done)
    }

    /// Flushes entries that the tables have already, and makes the new tables visible.
    fn write(&self, state: &EngineState, memtable: &Memtable) -> Result<(), KvError> {
        let tables = state.tables();
        flush(&tables, memtable, &self.victims, Totals::Write)?;
        state.install_rewritten(Tables::of(tables.generation()));
        Ok(())
    }

    /// Fails if the disk has less free space than the reserve for a conversion or for a move.
    fn check_room(&self, tables: &Tables) -> Result<(), KvError> {
        let converts = is_unconverted(tables) && self.victims.is_empty();
        let reserve = if converts { CONVERSION_RESERVE_MEMTABLES } else { RESERVE_MEMTABLES_MIN };
        tables.generation().check_room("moving the values", reserve * self.memtable_bytes)
    }

    fn count_small(&self, tables: &Tables) -> usize {
        tables.files().values().filter(|bytes| is_small(***bytes, self.memtable_bytes)).count()
    }

    fn entries_max(&self) -> usize {
        (self.memtable_bytes / BYTES_PER_ENTRY) as usize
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

/// The phase for a new scan of these tables.
fn begin_scan(tables: Arc<Tables>, kind: ScanKind) -> Phase {
    let released_bytes = tables.generation().values().ledger().released_bytes;
    Phase::Scan { scan: LivenessScan::of(tables), released_bytes, kind }
}

/// Whether the engine has format 4, and knows its `Layout`, which says where values are divided.
/// The store sets that only after the engine was opened.
fn can_collect(tables: &Tables) -> bool {
    let format = tables.generation().format();
    format.separates_values() && format.layout().is_some()
}

fn is_unconverted(tables: &Tables) -> bool {
    can_collect(tables) && !tables.generation().values().ledger().is_converted
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{FjallKv, FjallOptions, Reader as _, Space};
    use crate::mvcc::{DeleteRequest, Events, KeyRange, Operation, PutRequest, Store, Sweep};

    fn apply(store: &mut Store<FjallKv>, operation: &Operation) {
        store.apply(store.applied_index() + 1, operation, Events::Collect).unwrap();
        while store.compact_step(1_000).unwrap() == Sweep::Unfinished {}
        store.flush().unwrap();
    }

    fn put(byte: u8) -> Operation {
        Operation::Put(PutRequest { key: "k".into(), value: vec![byte; 500].into(), ..PutRequest::default() })
    }

    fn create() -> (tempfile::TempDir, Arc<EngineState>, Store<FjallKv>) {
        let directory = tempfile::tempdir().unwrap();
        let engine = FjallKv::open_without_threads(directory.path(), FjallOptions::default()).unwrap();
        engine.views().separate_values().unwrap();
        (directory, Arc::clone(&engine.state), Store::open(engine).unwrap())
    }

    // Guarantee (store): A value that is read while the collector moves it stays in the history.
    #[test]
    fn no_entry_gets_a_pointer_into_a_file_that_a_scan_finds_empty() {
        let (_directory, state, mut store) = create();
        store.set_version_cache_bytes(0);
        apply(&mut store, &put(1));
        store.persist().unwrap();
        let (tables, mut moved) = (state.tables(), Memtable::default());
        moved.insert(
            Space::Current,
            "k".into(),
            state.snapshot().get(Space::Current, b"k").unwrap().unwrap(),
        );
        flush(&tables, &moved, &tables.files().keys().copied().collect(), Totals::Write).unwrap();
        apply(&mut store, &put(2));
        state.install_rewritten(Tables::of(tables.generation()));
        let (expected, mut collector) = (store.view().hash().unwrap(), Collector::new(1 << 20));
        collector.begin(state.tables(), false);
        store.persist().unwrap();
        while !collector.is_idle() {
            collector.step(&state).unwrap();
        }
        assert_eq!(store.view().hash(), Ok(expected));
    }

    // Guarantee (store): Overwritten values in the history begin no search for dead ones.
    #[test]
    fn a_value_is_released_only_with_its_last_pointer() {
        let (_directory, state, mut store) = create();
        store.set_version_cache_bytes(0);
        let other = Operation::Put(PutRequest { key: "other".into(), ..PutRequest::default() });
        let released = [put(1), put(2), put(3), other, Operation::Compact { revision: 5 }].map(|operation| {
            apply(&mut store, &operation);
            store.persist().unwrap();
            state.tables().generation().values().ledger().released_bytes
        });
        assert_eq!(released, [0, 0, 0, 0, 1_000]);
    }

    // Guarantee (store): Dead values that the estimate has missed are freed within minutes.
    /// This value is too small for the estimate to begin a round, and its deletion is not flushed.
    #[test]
    fn a_store_that_has_changed_is_scanned_after_some_time() {
        let (_directory, state, mut store) = create();
        let put = PutRequest { key: "k".into(), value: vec![1; 100_000].into(), ..PutRequest::default() };
        apply(&mut store, &Operation::Put(put));
        store.persist().unwrap();
        apply(&mut store, &Operation::Delete(DeleteRequest { range: KeyRange::all(), prev_kv: false }));
        apply(&mut store, &Operation::Compact { revision: 3 });

        let mut collector = Collector::new(FjallOptions::default().layer_bytes);
        let files_after = |collector: &mut Collector, time| {
            collector.review(&state, Instant::now() + time);
            if let Some(frozen) = state.freeze(u64::MAX) {
                flush(&frozen.tables, &frozen.memtable, collector.victims(), Totals::Write).unwrap();
                state.install_flushed(frozen, Tables::of(state.tables().generation()));
            }
            if collector.is_due(&state.tables(), 0) {
                collector.begin(state.tables(), false);
            }
            while !collector.is_idle() {
                collector.step(&state).unwrap();
            }
            state.tables().files().len()
        };
        assert_eq!([SCAN_EVERY / 2, SCAN_EVERY].map(|time| files_after(&mut collector, time)), [1, 0]);
    }
}
