//! Keeps large values apart from their keys, once each, and compressed where that pays.
//!
//! # Problem
//! A table is rewritten by every merge that overlaps it, with all its values. And the store writes
//! a value into up to three entries during its life: the change in `Log`, the newest version in
//! `Current`, and a superseded one in `Past`. With values such as Kubernetes has, most work of the
//! engine would be copying.
//!
//! # How it works
//! This follows Lu et al., "WiscKey: Separating Keys from Values in SSD-conscious Storage" (FAST
//! 2016). The store's [`Layout`] divides a value into a short *head* and a *tail*. A flush writes
//! the long tails to a new value file (`value_file.rs`, `value_compression.rs`). The table gets the
//! head and a pointer (`value_pointer.rs`). Memtables have whole values.
//!
//! The layout also gives each tail a name, and entries with one name share one copy of their tail.
//! A flush looks for that copy in the file that it writes, in the entry of `Log` that has the name
//! as its key, among the tails that were just read (`read_tails.rs`), and in the entries of
//! `Current` that it deletes or, from 1 KiB on, replaces. It compares the bytes or their checksum,
//! so a wrong name only costs space.
//!
//! The tails of `Past` that are written again die with the next compaction of the history. All but
//! the first few get a file of their own, which can then be removed without moving the others.
//!
//! Nothing counts the pointers to a tail. The collector finds the files that hold mostly dead tails
//! (`collector.rs`).
//!
//! # Formats
//! In format 3 all values are in the tables. Format 4 allows pointers as well, so the conversion is
//! a change of `CURRENT`, after which the collector moves the old values in steps. A store is
//! complete and valid between any two steps.
//!
//! # Cost
//! Reading a large value that is not in a memtable takes a system call, or two. Its bytes are
//! cached by the operating system, not by the engine. Each value file costs a flush two syncs.

use std::{cell::OnceCell, collections::BTreeSet};

use bytes::Bytes;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{
    Direction, KvError, Layout, Space, Span, Split, TailName, Write,
    generation::Totals,
    liveness::is_small,
    memtable::Memtable,
    tables::{SEPARATED_SPACES, Tables},
    value_file::{Writer, is_plain_copy},
    value_pointer::{Pointer, Stored, escape, needs_escape},
};
use crate::arena::Arena;

/// Shorter tails stay in the tables, where a scan reads many with one block. From this length on,
/// an entry with a pointer has less than a quarter of the size of the whole entry.
const TAIL_BYTES_MIN: usize = 384;
/// When a put moves a version to `Past` without reading it from the tables, a shorter tail is
/// written again: that costs less than finding its copy. A deletion always looks for the copy,
/// because it has to work on a full disk.
const REPLACED_BYTES_MIN: usize = 1 << 10;

/// Writes a memtable on top of `tables`, which must be the newest, durably and atomically. No entry
/// gets a pointer into the files `victims`, which the collector is emptying.
pub fn flush(
    tables: &Tables,
    memtable: &Memtable,
    victims: &BTreeSet<u64>,
    totals: Totals,
) -> Result<(), KvError> {
    let generation = tables.generation();
    let mut writes = memtable.writes();
    if !generation.format().separates_values() {
        let growth = tables.effect(&writes).growth;
        return generation.flush(writes, growth, totals, None);
    }

    let values = generation.values();
    let mut separator = Separator {
        tables,
        memtable,
        victims,
        writers: vec![Writer::new(&values.folder, values.next_number()?)],
        past_bytes: 0,
        placed_tails: FxHashMap::default(),
        log_keys: FxHashSet::default(),
        read_tails: values.read_tails.take(),
        replaced_tails: OnceCell::new(),
        deleted_tails: OnceCell::new(),
    };

    separator.separate(generation.format().layout(), &mut writes)?;
    for writer in &mut separator.writers {
        writer.sync()?;
    }
    // The new files are durable. They enter the ledger, which lists the value files
    // (`value_set.rs`), before a table points to them.
    let new_files = Vec::from_iter(separator.writers.into_iter().filter_map(Writer::keep));
    for file in &new_files {
        values.ledger().add(file.number, file.bytes);
    }

    // `effect.released` estimates the bytes of the tails that lose their last pointer. The ledger
    // adds these up, and a large sum makes the collector scan for dead tails.
    let effect = tables.effect(&writes);
    let ledger = (totals == Totals::Write).then(|| values.ledger().encode(effect.released));
    let newest_before = generation.newest();
    let result = generation.flush(writes, effect.growth, totals, ledger.as_deref());
    if result.is_ok() {
        values.ledger().mark_durable(effect.released);
        return result;
    }

    for file in &new_files {
        values.ledger().note_failure(file.number, newest_before);
    }
    // A flush that reports an error may still have left a table on disk that points into the new
    // files. That is ruled out if the newest entry is the one from before the flush, and would be
    // after a crash too.
    if generation.is_settled_at(newest_before) {
        // The flush has failed for good, so its files go. Otherwise each attempt on a full disk
        // would leave another one.
        values.ledger().discard_failed(newest_before);
        let _ = values.remove_obsolete(usize::MAX);
    } else {
        // A crash may still bring the table back, so the files are left to a later attempt, or to a
        // scan. They count as released, which brings that scan nearer.
        values.ledger().released_bytes += new_files.iter().map(|file| file.bytes).sum::<u64>();
    }
    result
}

/// Where a whole value is divided, if its tail belongs in a value file.
pub fn long_tail(layout: Layout, space: Space, key: &Bytes, value: &Bytes) -> Option<Split> {
    if value.len() < TAIL_BYTES_MIN {
        return None;
    }
    let split = layout(space, key, value)?;
    let tail_bytes = value.len().checked_sub(split.head_bytes)?;
    (TAIL_BYTES_MIN..=u32::MAX as usize).contains(&tail_bytes).then_some(split)
}

/// The state of one flush that moves long tails to value files.
struct Separator<'a> {
    tables: &'a Tables,
    memtable: &'a Memtable,
    victims: &'a BTreeSet<u64>,
    /// The new value files. The second one, if there is one, takes the tails of `Past` once these
    /// would no longer make a small file.
    writers: Vec<Writer<'a>>,
    /// The stored bytes of the tails of `Past` that this flush has written again.
    past_bytes: u64,
    /// The tails that this flush has given a place, each with its bytes for a comparison.
    placed_tails: FxHashMap<TailName, (Bytes, Pointer)>,
    /// The places of the tails that the store has just read (`read_tails.rs`).
    read_tails: FxHashMap<TailName, Pointer>,
    /// The memtable's keys of `Log`.
    log_keys: FxHashSet<TailName>,
    /// The tails of the entries of `Current` that the memtable replaces or deletes. They are looked
    /// up when they are first needed.
    replaced_tails: OnceCell<FxHashMap<TailName, Pointer>>,
    /// As `replaced_tails`, but only for the entries that it deletes.
    deleted_tails: OnceCell<FxHashMap<TailName, Pointer>>,
}

impl Separator<'_> {
    /// Gives the memtable's writes the form that they have in a table.
    fn separate(&mut self, layout: Option<Layout>, writes: &mut [Write]) -> Result<(), KvError> {
        // The writes are sorted by space and key, and begin with those of `Log`. These are handled
        // last, so that the value file has the newest versions first and in the order of their
        // keys: lists read them so, and neighbouring keys have the most similar values.
        let (log, rest) = writes.split_at_mut(writes.partition_point(|write| write.space == Space::Log));
        if rest.iter().flat_map(|write| &write.value).any(|value| value.len() >= TAIL_BYTES_MIN) {
            self.placed_tails.reserve(rest.len());
            self.log_keys.reserve(log.len());
            self.log_keys.extend(log.iter().filter_map(|write| TailName::try_from(&write.key[..]).ok()));
        }

        let mut entries = Arena::default();
        for Write { space, key, value } in rest.iter_mut().chain(log) {
            let Some(value) = value else { continue };
            if !SEPARATED_SPACES.contains(space) {
                continue;
            }
            if let Some(layout) = layout
                && let Some(Split { head_bytes, name, .. }) = long_tail(layout, *space, key, value)
            {
                let pointer = self.place(layout, *space, name, value.slice(head_bytes..))?;
                *value = entries.store(|out| pointer.encode(out), &value[..head_bytes]);
            } else if needs_escape(value) {
                *value = escape(value.clone());
            }
        }
        Ok(())
    }

    /// Finds a copy of a tail, or writes one.
    fn place(
        &mut self,
        layout: Layout,
        space: Space,
        name: TailName,
        tail: Bytes,
    ) -> Result<Pointer, KvError> {
        // Most entries with one name share their memory, which then need not be read.
        let is_same = |placed: &Bytes| std::ptr::eq(&placed[..], &tail[..]) || *placed == tail;
        if let Some((_, pointer)) = self.placed_tails.get(&name).filter(|(placed, _)| is_same(placed)) {
            return Ok(*pointer);
        }

        let pointer = match self.find_copy(layout, space, name, &tail) {
            Some(pointer) => pointer,
            None => self.append(space, &tail)?,
        };
        self.placed_tails.insert(name, (tail, pointer));
        Ok(pointer)
    }

    /// A copy of a tail that the tables point to already, outside the files `victims`.
    fn find_copy(&self, layout: Layout, space: Space, name: TailName, tail: &Bytes) -> Option<Pointer> {
        let stays = |pointer: Pointer| !self.victims.contains(&pointer.file);
        if space == Space::Past
            && let Some(&pointer) = self.read_tails.get(&name)
        {
            // A tail that was just read is known to be sound, so its checksum is enough.
            let is_usable =
                stays(pointer) && (is_plain_copy(&pointer.tail, tail) || self.points_to(pointer, tail));
            return is_usable.then_some(pointer);
        }

        let pointer = match space {
            // The name is the key of the change in `Log` that wrote this version. If the memtable
            // has an entry with that key, it hides the one in the tables, whose pointer must not be
            // used.
            Space::Current if !self.log_keys.contains(&name) => self.stored(Space::Log, &name)?.tail?,
            Space::Past => *self.superseded_tails(layout, tail.len()).get(&name)?,
            _ => return None,
        };
        (stays(pointer) && self.points_to(pointer, tail)).then_some(pointer)
    }

    /// Whether the bytes at `pointer` can be read, and equal `tail`.
    fn points_to(&self, pointer: Pointer, tail: &Bytes) -> bool {
        let copy = self.tables.whole(Stored { head: Bytes::new(), tail: Some(pointer) });
        copy.is_ok_and(|copy| copy == *tail)
    }

    /// Writes a tail to one of the new value files.
    fn append(&mut self, space: Space, tail: &[u8]) -> Result<Pointer, KvError> {
        let generation = self.tables.generation();
        let is_apart = space == Space::Past && !is_small(self.past_bytes, generation.table_bytes());
        if is_apart && self.writers.len() == 1 {
            self.writers.push(Writer::new(&generation.values().folder, generation.values().next_number()?));
        }
        let writer = if is_apart { &mut self.writers[1] } else { &mut self.writers[0] };
        let pointer = writer.append(tail)?;
        if space == Space::Past {
            self.past_bytes += u64::from(pointer.tail.stored_bytes);
        }
        Ok(pointer)
    }

    /// The tails of `Current` among which a tail of `Past` with this length looks for its copy.
    fn superseded_tails(&self, layout: Layout, tail_bytes: usize) -> &FxHashMap<TailName, Pointer> {
        let only_deleted = tail_bytes < REPLACED_BYTES_MIN;
        let tails = if only_deleted { &self.deleted_tails } else { &self.replaced_tails };
        tails.get_or_init(|| self.find_replaced(layout, only_deleted))
    }

    fn find_replaced(&self, layout: Layout, only_deleted: bool) -> FxHashMap<TailName, Pointer> {
        let mut replaced = FxHashMap::default();
        for (key, value) in self.memtable.changes(Space::Current, Span::ALL, Direction::Forward) {
            if only_deleted && value.is_some() {
                continue;
            }
            if let Some(stored) = self.stored(Space::Current, &key)
                && let Some(split) = layout(Space::Current, &key, &stored.head)
                && let Some(pointer) = stored.tail
            {
                replaced.insert(split.name, pointer);
            }
        }
        replaced
    }

    /// An entry of the tables. If it cannot be read, the tail is written again, and the readers that
    /// need the entry report the error.
    fn stored(&self, space: Space, key: &[u8]) -> Option<Stored> {
        self.tables.peek(space, key).and_then(|entry| Stored::decode(entry).ok())
    }
}
