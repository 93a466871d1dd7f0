//! Removes the damaged blocks of tables, so that reads and merges no longer meet them.
//!
//! # How it works
//! lsm-tree cannot replace a table. So the engine makes a new generation of hard links to the files
//! of the present one, in which each broken table is written again from its trusted blocks.
//! `CURRENT` switches to it atomically, and old snapshots keep their files and their errors. If
//! entries are left out, the old generation is kept as an *original* (`originals.rs`). A table is
//! *broken* if an examination could neither read nor correct it (`examination.rs`).
//!
//! There are two phases. `prepare` copies the generation, rewrites the broken tables, and collects
//! the tombstones and the changes that are only in memory. `switch_to` flushes these to the new
//! generation, and makes it the live one. The background threads stand still during both. A
//! generation's `found()` has the damage that is known in it.
//!
//! A lost block may have overwritten or removed entries of older tables, which would show again.
//! Those that its table's filter does not rule out get a tombstone. Afterwards, an entry that is
//! there is right, but a key that is absent within a lost span may have been lost. The store
//! records these spans in the new generation before the switch.
//!
//! # Failures
//! The preparation reads many files of a failing disk. If it fails, the old generation goes on, and
//! is examined again. Only the last flush and the switch end the engine when they fail.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use lsm_tree::InternalValue;

use super::{
    BackgroundThreads, Batch, Direction, FjallKv, FjallSnapshot, KvError, RecordLoss, Space, Span,
    blocks::{Entries, inspect, write_table},
    checksum_files::verify,
    current_file::{generation_path, replace_file, replace_file_through, sync_directory, unused_generation},
    errors::{disk_damage, entry_error, io_failure},
    generation::{Generation, LEDGER_KEY, Totals},
    make_live,
    memtable::Memtable,
    merged_scan::MergedScan,
    open::new_catalog,
    original_marks::{is_mark, mark},
    recovery_check::CheckedGeneration,
    removal::{GenerationProof, Proof, remove_file, remove_generation},
    separation,
    spare_manifest::{self, SPARE},
    successor,
    table_reader::{Run, TableReader, look_up},
    tables::Tables,
    tolerant_read::{Access, read_whole},
    tree_format::{TABLES, TREE_POINTER, encode_pointer, with_checksum},
};

/// When the old generation becomes an original.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keep {
    /// If the new one lacks some of its entries or files.
    IfNeeded,
    /// Even if no table is broken.
    Always,
}

/// A broken table that was written again.
struct Rewritten {
    broken: Arc<TableReader>,
    /// The checksum of the new file.
    checksum: u128,
    /// The spans of keys that its lost blocks may have had. The keys begin with their space's
    /// number.
    lost: Vec<Span>,
}

/// A generation without the lost blocks, which lacks only its last flush.
struct Prepared {
    number: u64,
    generation: Arc<Generation>,
    /// The tombstones for older entries, and the changes that were only in memory.
    changes: Batch,
    lost: Vec<(Space, Span)>,
    /// Whether the old generation becomes an original.
    keeps_old: bool,
}

impl FjallKv {
    /// See [`Kv::excise`](super::Kv::excise). `record` gives the batch that records the lost spans.
    /// Returns false if it has to wait for room. A failed preparation is only noted in the old
    /// generation, and the result is true then too.
    pub(super) fn excise_tables(&mut self, record: RecordLoss<'_>, keep: Keep) -> Result<bool, KvError> {
        let old = Arc::clone(self.state.tables().generation());
        let broken = broken_tables(&old);
        if broken.is_empty() && keep == Keep::IfNeeded {
            old.found().forget_broken();
            return Ok(true);
        }

        let FjallSnapshot { flushing, memtable, .. } = &self.state.snapshot();
        let memtables = flushing.iter().chain([memtable]).map(Memtable::bytes);
        let bytes: u64 = broken.iter().map(|reader| reader.table.metadata.file_size).chain(memtables).sum();
        let room = old.check_room("replacing a damaged table", 2 * (bytes + self.options.layer_bytes));
        // If tables are broken, `allows_excision` also notes a lack of room, so that they are
        // excised later.
        let may_begin =
            if broken.is_empty() { room.is_ok() } else { old.found().allows_excision(room.is_ok()) };
        if !may_begin {
            return Ok(false);
        }
        drop(broken);

        self.background.stop();
        // A merge may have ended meanwhile, and replaced tables. So `prepare` lists the broken ones
        // again.
        self.state.install_compacted(&old);
        match self.prepare(&old, keep) {
            Ok(Some(prepared)) => self.switch_to(prepared, &old, record)?,
            Ok(None) => old.found().forget_broken(),
            Err(error) => old.found().note_failed_excision(error),
        }

        let live = Arc::clone(self.state.tables().generation());
        self.background =
            BackgroundThreads::start(&self.state, &live, self.options.layer_bytes, self.scheduling)?;
        Ok(true)
    }

    /// Makes the new generation. `None` if there is nothing to do any more. After a failure nothing
    /// is left of the attempt.
    fn prepare(&mut self, old: &Arc<Generation>, keep: Keep) -> Result<Option<Prepared>, KvError> {
        let mut broken = broken_tables(old);
        // An error may have passed since the examination. Such a table is trusted again, and stays.
        broken.retain(|reader| match verify(&reader.table) {
            Ok(checksums) => {
                reader.trust(checksums);
                false
            }
            Err(_) => true,
        });
        if broken.is_empty() && keep == Keep::IfNeeded {
            return Ok(None);
        }
        self.newest = unused_generation(&self.directory, self.newest)?;
        let path = generation_path(&self.directory, self.newest);
        let prepared = self.prepare_in(&path, old, &broken, keep);
        if prepared.is_err() {
            // If the removal fails, the next opening tries again.
            let _ = remove_generation(&path, GenerationProof::Retired);
        }
        prepared.map(Some)
    }

    fn prepare_in(
        &self,
        path: &Path,
        old: &Arc<Generation>,
        broken: &[Arc<TableReader>],
        keep: Keep,
    ) -> Result<Prepared, KvError> {
        let rewritten = copy_without_lost_blocks(old, broken, path)?;
        // The small files, such as the catalog, may be damaged too: nothing has read them since the
        // start.
        CheckedGeneration::of(path)?.repair(|| new_catalog(&self.directory, &self.options, &self.format))?;
        let generation = Generation::open(path.to_owned(), &self.options, &self.format)?;
        let expected = table_ids(old);
        let found = table_ids(&generation);
        assert_eq!(found, expected, "expected the same tables in the same order");

        let mut changes = Batch::default();
        let mut lost = Vec::new();
        for table in &rewritten {
            hide_older(&generation, table, &mut changes)?;
            lost.extend(table.lost.iter().flat_map(by_space));
        }
        // The changes in memory are newer than any lost block, so they come after the tombstones.
        let visible = self.state.snapshot();
        for write in visible.flushing.iter().chain([&visible.memtable]).flat_map(Memtable::writes) {
            changes.push(write.space, write.key, write.value);
        }

        // Once there is an original, every later excision keeps one too: the store reads them as a
        // chain, in which none may be left out.
        let keeps_old = keep == Keep::Always
            || !lost.is_empty()
            || generation.lacks_value_files(visible.tables.files())
            || self.state.originals().count() > 0;
        if keeps_old {
            // The changes in memory thus go to both generations: here to the old one, and later to
            // the new.
            self.flush_all(old)?;
        }
        Ok(Prepared { number: self.newest, generation, changes, lost, keeps_old })
    }

    /// Flushes both memtables, in place of the flusher. An original that lacked a deletion would
    /// bring its key back.
    fn flush_all(&self, old: &Arc<Generation>) -> Result<(), KvError> {
        let batches = self.state.request_flush();
        // No memtable reaches this size, so only those that the request covers are frozen.
        while let Some(frozen) = self.state.freeze(u64::MAX) {
            separation::flush(&frozen.tables, &frozen.memtable, &BTreeSet::new(), Totals::Write)?;
            self.state.install_flushed(frozen, Tables::of(old));
        }
        let durable = self.state.durable()?;
        assert_eq!(durable, batches, "expected the original to have all batches");
        Ok(())
    }

    /// Flushes the changes and the record of the loss to the new generation, and makes it the live
    /// one.
    fn switch_to(
        &mut self,
        prepared: Prepared,
        old: &Arc<Generation>,
        record: RecordLoss<'_>,
    ) -> Result<(), KvError> {
        let Prepared { number, generation, changes, lost, keeps_old } = prepared;
        assert!(keeps_old || lost.is_empty(), "expected an original for {lost:?}, found none");
        // Without `CURRENT`, an opening tries the generations from the highest number down.
        let live = self.format.live();
        assert!(number > live, "expected a generation after {live}, found {number}");

        let mut memtable = Memtable::default();
        memtable.apply(changes);
        memtable.apply(record(&lost));
        separation::flush(&Tables::of(&generation), &memtable, &BTreeSet::new(), Totals::Write)?;

        sync_directory(&self.directory)?;
        if keeps_old {
            // A new generation removes its files when it is dropped, unless `keep_files` was
            // called. `make_live` calls that too, but too late for this case. The mark names the
            // old generation as an original, and once it exists, an opening takes the new one for
            // the live one. So the new files must stay from here on, even if `CURRENT` is never
            // changed.
            generation.keep_files();
            mark(generation.path(), self.format.live())?;
        }

        make_live(number, &generation)?;
        if keeps_old {
            old.keep_files();
        } else {
            old.retire(&generation);
        }
        self.state.count_mended(old.found().broken().len());
        self.state.replace(FjallSnapshot::of(&generation));
        self.state.originals().adopt(&generation, Some(old))
    }
}

fn broken_tables(generation: &Generation) -> Vec<Arc<TableReader>> {
    let ids = generation.found().broken();
    let mut tables = readers_of(&generation.runs());
    tables.retain(|reader| ids.contains(&reader.table.id()));
    tables
}

fn table_ids(generation: &Generation) -> Vec<u64> {
    readers_of(&generation.runs()).iter().map(|reader| reader.table.id()).collect()
}

fn readers_of(runs: &[Run]) -> Vec<Arc<TableReader>> {
    runs.iter().flat_map(|run| run.iter().cloned()).collect()
}

/// Makes a durable copy of a generation at `path`, with the trusted blocks of the `broken` tables.
fn copy_without_lost_blocks(
    old: &Generation,
    broken: &[Arc<TableReader>],
    path: &Path,
) -> Result<Vec<Rewritten>, KvError> {
    let old_tree = old.path().join(old.tree_name());
    let tree = path.join(old.tree_name());
    let table_path =
        |tree: &Path, reader: &TableReader| tree.join(TABLES).join(reader.table.id().to_string());
    // The spare manifest is overwritten in place, so two generations cannot share it.
    let mut left_out = vec![old_tree.join(SPARE)];
    left_out.extend(broken.iter().map(|reader| table_path(&old_tree, reader)));
    link_all(old.path(), path, &|file| left_out.iter().any(|other| other == file))
        .map_err(io_failure("linking the files of", old.path()))?;

    let version = old.version();
    let ledger = old.format().separates_values().then(|| old.values().ledger().encode(0));
    let manifest_path = tree.join(format!("v{version}"));
    let manifest = spare_manifest::sound_manifest(&old_tree, version);
    let mut manifest =
        manifest.ok_or_else(|| disk_damage(&old_tree, "expected a sound manifest, found none"))?;
    let mut rewritten = Vec::new();
    for reader in broken {
        let new = rewrite(reader, &table_path(&tree, reader), ledger.as_deref())?;
        manifest = with_checksum(&manifest, reader.file_checksum(), new.checksum)
            .ok_or_else(|| disk_damage(&manifest_path, "expected the checksum of a table, found none"))?;
        rewritten.push(new);
    }

    replace_file_through(&path.join("manifest.new"), &manifest_path, &manifest)
        .and_then(|()| replace_file(&tree.join(TREE_POINTER), &encode_pointer(version, &manifest)))
        .map_err(io_failure("writing", &manifest_path))?;
    Ok(rewritten)
}

fn link_all(from: &Path, to: &Path, is_left_out: &dyn Fn(&Path) -> bool) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let source = entry.path();
        let name = entry.file_name();
        let target = to.join(&name);
        let is_journal = source.extension().is_some_and(|extension| extension == "jnl");
        if source.is_dir() {
            link_all(&source, &target, is_left_out)?;
        } else if name == "lock" || is_mark(&name) || is_journal {
            // The old generation still holds its lock, so that file cannot be shared. Marks and
            // journals have no content.
            File::create_new(&target)?;
        } else if !is_left_out(&source) && link_or_copy(&source, &target).is_err() {
            // The file is left out. If it is a table, the check of the copy fails. A small file is
            // rebuilt by that check, and a value file is linked later, from the original.
            remove_file(&target, Proof::NeverFinished)?;
        }
    }
    File::open(to)?.sync_all()
}

fn link_or_copy(source: &Path, target: &Path) -> io::Result<()> {
    if fs::hard_link(source, target).is_ok() {
        return Ok(());
    }
    let mut source = File::open(source)?;
    let mut target = File::create_new(target)?;
    io::copy(&mut source, &mut target)?;
    target.sync_all()
}

/// Writes the trusted entries of a table to `path`. `ledger` is the encoded list of value files
/// (`value_set.rs`), which is added if its entry may have been in a lost block.
fn rewrite(broken: &Arc<TableReader>, path: &Path, ledger: Option<&[u8]>) -> Result<Rewritten, KvError> {
    let table = &broken.table;
    let Entries { mut sound, lost } = remaining_entries(broken)?;
    // The highest sequence number in the file itself, without the offset that the manifest adds.
    let newest = table.get_highest_seqno() - table.global_seqno();
    // Without the newest ledger, the new generation would drop value files.
    if let Some(ledger) = ledger
        && lost.iter().any(|span| span.contains(&LEDGER_KEY))
    {
        sound.push(InternalValue::from_components(LEDGER_KEY, ledger, newest, lsm_tree::ValueType::Value));
    }
    // A table needs an entry. All its keys are lost, so a tombstone for one of them does no harm.
    if sound.is_empty() {
        sound.push(InternalValue::new_tombstone(broken.first_key(), newest));
    }
    Ok(Rewritten { broken: Arc::clone(broken), checksum: write_table(path, table.id(), sound)?, lost })
}

/// The entries of the trusted blocks of a table, and the spans of the others.
fn remaining_entries(broken: &TableReader) -> Result<Entries, KvError> {
    let path = &broken.table.path;
    let keys =
        Span { start: Bytes::copy_from_slice(broken.first_key()), end: Some(successor(broken.last_key())) };
    let mut bytes = read_whole(path, Access::Cached).map_err(io_failure("reading", path))?.bytes;
    let remnant = inspect(&mut bytes, broken.file_checksum(), broken.checksums()).into_remnant();
    if !remnant.is_trusted {
        return Ok(Entries { sound: Vec::new(), lost: vec![keys] });
    }

    let mut entries = remnant.entries(&bytes, keys.clone());
    entries.lost.retain(|span| !span.is_empty());
    for span in &entries.lost {
        assert!(keys.covers(span), "expected a loss within {keys:?}, found {span:?}");
    }
    if entries.sound.is_empty() {
        assert_eq!(entries.lost, [keys], "expected all keys to be lost with all entries");
    }
    Ok(entries)
}

/// Adds a tombstone to `changes` for each entry of an older table that a lost block may have
/// hidden. The tables are in *runs* of tables that do not overlap, and newer runs come first.
fn hide_older(generation: &Generation, rewritten: &Rewritten, changes: &mut Batch) -> Result<(), KvError> {
    let Rewritten { broken, lost, .. } = rewritten;
    let runs = generation.runs();
    let has_broken = |run: &Run| run.iter().any(|reader| reader.table.id() == broken.table.id());
    let place = runs.iter().position(has_broken).expect("it has its old place");
    // The table as it was, with its filter and its damage.
    let old_table: [Run; 1] = [[Arc::clone(broken)].into()];
    let limits = generation.format().limits();
    let failed = |error| entry_error(generation.path(), error);

    for span in lost {
        let keys = span.start.clone()..span.end.clone().expect("a table has a last key");
        let mut older = MergedScan::new(&runs[place + 1..], keys, Direction::Forward);
        while let Some((key, _)) = older.advance().map_err(failed)? {
            assert!(span.contains(&key), "expected to hide keys of {span:?}, found {key:?}");
            // The first byte of a key in the tree is the number of its space.
            let Some(space) = Space::from_number(key[0]) else { continue };
            let is_in_newer_table = look_up(&runs[..place], &key, limits).map_err(failed)?.is_some();
            if is_in_newer_table {
                continue;
            }
            // The broken table is known to lack the key if its filter or a sound block says so.
            let is_ruled_out = matches!(look_up(&old_table, &key, limits), Ok(None));
            if !is_ruled_out {
                changes.push(space, Bytes::copy_from_slice(&key[1..]), None);
            }
        }
    }
    Ok(())
}

/// The parts of a span of the tree's keys, without the numbers of their spaces.
pub fn by_space(span: &Span) -> impl Iterator<Item = (Space, Span)> {
    Space::ALL.into_iter().filter_map(|space| {
        let part = span.intersection(&Span::prefix(vec![space as u8].into()));
        if part.is_empty() {
            return None;
        }
        let within = |key: &Bytes| (key[0] == space as u8).then(|| key.slice(1..));
        let start = within(&part.start)?;
        Some((space, Span { start, end: part.end.as_ref().and_then(within) }))
    })
}
