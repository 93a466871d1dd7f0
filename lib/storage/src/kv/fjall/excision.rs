//! Removes the damaged blocks of tables, so that reads and merges no longer meet them.
//!
//! # How it works
//! lsm-tree cannot replace a table. So the engine makes a new generation of hard links to the files
//! of the present one, in which each broken table is written again from its sound blocks. `CURRENT`
//! switches to it atomically, and old snapshots keep their files and their errors.
//!
//! A lost block may have overwritten or removed entries of older tables, which would show again.
//! Those that its table's filter does not rule out get a tombstone. Afterwards, an entry that is
//! there is right, and only the absence of one in a lost span means nothing. The owner records
//! these spans in the new generation before the switch.

use std::{
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use lsm_tree::{AbstractTree as _, InternalValue, SeqNo, Slice, Table, table::filter::standard_bloom};

use super::{
    BackgroundThreads, Batch, FjallKv, FjallSnapshot, KvError, RecordLoss, Space, Span,
    blocks::{sound_entries, write_table},
    current_file::{generation_path, replace_file, sync_directory},
    errors::{damaged, failed, tree_error},
    generation::{Generation, LEDGER_KEY},
    make_live,
    memtable::Memtable,
    open::new_catalog,
    recovery_check::CheckedGeneration,
    scrub::{read_table, tables_of},
    separation, spare_manifest, successor,
    tables::Tables,
    tree_format::{TREE_POINTER, encode_pointer, with_checksum},
};

/// A broken table that was written again.
struct Rewritten {
    broken: Table,
    checksum: u128,
    /// The keys of the tree that its lost blocks may have had.
    lost: Vec<Span>,
}

impl FjallKv {
    /// See [`Kv::excise`](super::Kv::excise).
    pub(super) fn excise_tables(&mut self, record: RecordLoss<'_>) -> Result<(), KvError> {
        let old = Arc::clone(self.state.tables().generation());
        let (ids, mut broken) = (old.found().broken(), tables_of(&old));
        broken.retain(|table| ids.contains(&table.id()));
        if broken.is_empty() {
            old.found().forget_broken();
            return Ok(());
        }
        let FjallSnapshot { flushing, memtable, .. } = &self.state.snapshot();
        let memtables = flushing.iter().chain([memtable]).map(Memtable::bytes);
        let bytes: u64 = broken.iter().map(|table| table.metadata.file_size).chain(memtables).sum();
        let room = old.check_room("replacing a damaged table", 2 * (bytes + self.options.layer_bytes));
        // The background threads cannot be started again, so this must not fail halfway.
        if !old.found().allows_excision(room.is_ok()) {
            return Ok(());
        }
        self.background.stop();
        self.newest += 1;
        let path = generation_path(&self.directory, self.newest);
        let rewritten = copy_without(&old, &broken, &path)?;
        // Nothing has read the small files since the start. A new catalog takes the next number.
        CheckedGeneration::of(&path)?.repair(|| new_catalog(&self.directory, &self.options, &self.format))?;
        let new = Generation::open(path, &self.options, &self.format)?;
        let (mut changes, mut lost) = (Batch::default(), Vec::new());
        for table in &rewritten {
            hide_older(&tables_of(&new), table, &mut changes)?;
            lost.extend(table.lost.iter().flat_map(by_space));
        }
        let (mut memtable, visible) = (Memtable::default(), self.state.snapshot());
        for write in visible.flushing.iter().chain([&visible.memtable]).flat_map(Memtable::writes) {
            changes.push(write.space, write.key, write.value);
        }
        memtable.apply(changes);
        memtable.apply(record(&lost));
        separation::flush(&Tables::of(&new), &memtable, &Default::default(), true)?;
        sync_directory(&self.directory)?;
        make_live(self.newest, &new)?;
        self.newest += 1;
        old.retire(true);
        self.state.count_mended(rewritten.len());
        self.state.replace(FjallSnapshot::of(&new));
        self.background = BackgroundThreads::start(&self.state, &new, self.options.layer_bytes, self.manual)?;
        Ok(())
    }
}

/// Makes a durable copy of a generation at `path`, with the sound blocks of the `broken` tables.
fn copy_without(old: &Generation, broken: &[Table], path: &Path) -> Result<Vec<Rewritten>, KvError> {
    let tree = old.tree().tree_config().path.as_path();
    // The generation is the parent of `keyspaces/<n>`.
    let root = tree.ancestors().nth(2).expect("a tree is within its generation");
    let tree = path.join(tree.strip_prefix(root).expect("it is an ancestor"));
    link_all(root, path, broken).map_err(failed("linking the files of", root))?;
    let (version, ledger) = (old.version(), old.values().ledger().encode(0));
    let ledger = old.format().separates_values().then_some(&ledger[..]);
    let manifest_path = tree.join(format!("v{version}"));
    let manifest = spare_manifest::sound_manifest(&tree, version);
    let mut manifest = manifest.ok_or_else(|| damaged(&manifest_path, "its checksum does not match"))?;
    let (live, mut rewritten) = (tables_of(old), Vec::new());
    for table in broken.iter().filter(|table| live.iter().any(|live| live.id() == table.id())) {
        let new = rewrite(table, &tree.join(format!("tables/{}", table.id())), ledger)?;
        manifest = with_checksum(&manifest, table.checksum().into_u128(), new.checksum)
            .ok_or_else(|| damaged(&manifest_path, "expected the checksum of a table, found none"))?;
        rewritten.push(new);
    }
    replace_file(&manifest_path, &manifest)
        .and_then(|()| replace_file(&tree.join(TREE_POINTER), &encode_pointer(version, &manifest)))
        .map_err(failed("writing", &manifest_path))?;
    Ok(rewritten)
}

fn link_all(from: &Path, to: &Path, left_out: &[Table]) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let (source, name) = entry.map(|entry| (entry.path(), entry.file_name()))?;
        let target = to.join(&name);
        let linked = if source.is_dir() {
            link_all(&source, &target, left_out)
        } else if left_out.iter().any(|table| *table.path == source) {
            Ok(())
        } else if name == "lock" || source.extension().is_some_and(|extension| extension == "jnl") {
            // The old generation still holds its lock, and the journal is empty.
            File::create_new(&target).map(drop)
        } else {
            let copy = |_| {
                let (mut source, mut target) = (File::open(&source)?, File::create_new(&target)?);
                io::copy(&mut source, &mut target).and_then(|_| target.sync_all())
            };
            fs::hard_link(&source, &target).or_else(copy)
        };
        // A table that was merged away may have been removed meanwhile.
        linked.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    File::open(to)?.sync_all()
}

/// Writes the sound entries of a table to `path`, with the `ledger` if that may be lost.
fn rewrite(table: &Table, path: &Path, ledger: Option<&[u8]>) -> Result<Rewritten, KvError> {
    let (mut entries, lost) = remaining_entries(table)?;
    let newest = table.get_highest_seqno() - table.global_seqno();
    // Without the newest ledger, the new generation would drop value files.
    if let Some(ledger) = ledger.filter(|_| lost.iter().any(|span| span.contains(&LEDGER_KEY))) {
        let entry = InternalValue::from_components(LEDGER_KEY, ledger, newest, lsm_tree::ValueType::Value);
        entries.push(entry);
    }
    if entries.is_empty() {
        entries.push(InternalValue::new_tombstone(table.metadata.key_range.min().clone(), newest));
    }
    Ok(Rewritten { broken: table.clone(), checksum: write_table(path, table.id(), entries)?, lost })
}

/// The entries of a table's sound blocks, and the spans between them where blocks are lost.
fn remaining_entries(table: &Table) -> Result<(Vec<InternalValue>, Vec<Span>), KvError> {
    let (mut bytes, regions, keys) = (read_table(table, false)?, &table.regions, &table.metadata.key_range);
    let others = [Some(regions.tli), regions.index, regions.filter, regions.filter_tli];
    bytes.resize(others.into_iter().flatten().map(|region| *region.offset() as usize).min().unwrap_or(0), 0);
    // The index leads only to real entries.
    let is_real = |entry: &InternalValue| matches!(get(table, &entry.key.user_key), Ok(Some(real)) if real.value == entry.value);
    let keys = Span { start: keys.min().clone().into(), end: Some(successor(keys.max())) };
    Ok(sound_entries(&mut bytes, keys, is_real))
}

/// Removes the entries of older tables that a lost block may have hidden.
fn hide_older(tables: &[Table], rewritten: &Rewritten, changes: &mut Batch) -> Result<(), KvError> {
    let Rewritten { broken, lost, .. } = rewritten;
    let place = tables.iter().position(|table| table.id() == broken.id()).expect("it has its old place");
    let (newer, older) = (&tables[..place], &tables[place + 1..]);
    for (table, span) in older.iter().flat_map(|table| lost.iter().map(move |span| (table, span))) {
        let bounds = Slice::from(span.start.clone())..span.end.clone().unwrap_or_default().into();
        for entry in table.range(bounds) {
            let failed = |error| tree_error(format!("reading {}", table.path.display()), error);
            let key = entry.map_err(failed)?.key.user_key;
            let has_key = |table: &Table| get(table, &key).is_ok_and(|found| found.is_some());
            if let Some(space) = Space::from_number(key[0])
                && !matches!(get(broken, &key), Ok(None))
                && !newer.iter().any(has_key)
            {
                changes.push(space, Bytes::copy_from_slice(&key[1..]), None);
            }
        }
    }
    Ok(())
}

fn get(table: &Table, key: &[u8]) -> lsm_tree::Result<Option<InternalValue>> {
    if !table.metadata.key_range.contains_key(key) {
        return Ok(None);
    }
    table.get(key, SeqNo::MAX, standard_bloom::Builder::get_hash(key))
}

/// The parts of a span of the tree's keys, without the numbers of their spaces.
pub fn by_space(span: &Span) -> impl Iterator<Item = (Space, Span)> {
    Space::ALL.into_iter().filter_map(|space| {
        let part = span.intersection(&Span::prefix(vec![space as u8].into()));
        let within = |key: &Bytes| (key[0] == space as u8).then(|| key.slice(1..));
        let start = within(&part.start).filter(|_| !part.is_empty())?;
        Some((space, Span { start, end: part.end.as_ref().and_then(within) }))
    })
}
