//! Saves what can be read of a damaged store.
//!
//! [`Salvaged`] copies the readable part of a view. [`salvage_offline`] works on the directory of a
//! stopped member: it opens what is left of the store in a scratch directory, applies the log to
//! that, and writes a snapshot.
//!
//! It also uses the member's small files, as far as they can be read. `Membership` names the
//! founders. `LivesRecord` notes an entry that is known as committed, and how far the log has
//! reached.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use synod_database::guard::{LogEvidence, LogVerdict};
use synod_database::node::Write;
use synod_database::raft::{self, Configuration, EntryId};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_machine::NodeId;
use synod_storage::kv::{FjallKv, KvError, Remains};
use synod_storage::mvcc::{KeyRange, RangeRequest, Revision, Store, StoreError};
use tempfile::TempDir;

use crate::config::{StartError, directory_error};
use crate::lives::LivesRecord;
use crate::log_reading::{ReadLog, inspect_log};
use crate::membership::Membership;
use crate::new_member::open_engine;
use crate::removal::{self, Proof};
use crate::snapshot_file;
use crate::timed_kv::StoreView;

/// The beginning of the names of temporary directories.
const PREFIX: &str = removal::SALVAGE_PREFIX;

/// A sound store in a temporary directory, with all that could be read of a damaged one.
pub struct Salvaged {
    /// For the operator, a description of each part that it lacks.
    pub left_out: Vec<String>,
    view: StoreView,
    _store: Store<FjallKv>,
    /// Dropped last, because it removes the files.
    _directory: TempDir,
}

impl Salvaged {
    /// Copies a view into a temporary directory below `parent`, which needs room for the store.
    ///
    /// # Errors
    /// As [`View::salvage`](synod_storage::mvcc::View::salvage).
    pub fn of(damaged: &StoreView, parent: &Path) -> Result<Salvaged, StoreError> {
        let directory = TempDir::with_prefix_in(PREFIX, parent).map_err(|error| KvError::Failed {
            doing: format!("creating a directory in {}", parent.display()),
            cause: error.to_string(),
        })?;
        let (store, left_out) = damaged.salvage(open_engine(directory.path())?)?;
        Ok(Salvaged { left_out, view: store.view(), _store: store, _directory: directory })
    }

    /// The content of the new store.
    pub fn view(&self) -> &StoreView {
        &self.view
    }
}

/// What [`salvage_offline`] has written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SalvageReport {
    /// The revision of the snapshot.
    pub revision: Revision,
    /// The number of its keys.
    pub keys: u64,
    /// For the operator, a description of each part that the snapshot lacks.
    pub left_out: Vec<String>,
}

/// Writes a snapshot with all that can be read of a stopped member's store and log. It writes
/// nothing in `data_dir`, and goes on past files that cannot be read. The directory of `output`
/// needs room for twice the store. Of a cluster's log it applies only the entries that are known as
/// committed.
///
/// # Errors
/// When the member runs or holds only some shards, when `output` exists or cannot be written, or
/// when the store has lost the list of its tables.
pub fn salvage_offline(data_dir: &Path, output: &Path) -> Result<SalvageReport, StartError> {
    salvage(data_dir, output, LogEnd::Committed)
}

/// As [`salvage_offline`], but it also applies the end of the log, as a forced start would.
///
/// # Errors
/// As [`salvage_offline`].
#[doc(hidden)]
pub fn salvage_whole_log(data_dir: &Path, output: &Path) -> Result<SalvageReport, StartError> {
    salvage(data_dir, output, LogEnd::Last)
}

/// The entry up to which a salvage applies the log. The entries between the last one known as
/// committed and the very last one may have been acknowledged, because the note of the commit index
/// lags. But a later leader may also have replaced them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LogEnd {
    Committed,
    Last,
}

fn last_entry(writes: &[Write]) -> Option<EntryId> {
    writes.iter().rev().find_map(|write| match write {
        Write::Raft(raft::Write::Append(entries)) => entries.last().map(raft::Entry::id),
        _ => None,
    })
}

fn salvage(data_dir: &Path, output: &Path, end: LogEnd) -> Result<SalvageReport, StartError> {
    let refused = |path: &Path, text: &str| Err(directory_error(path)(io::Error::other(text.to_owned())));
    let member = data_dir.join("member");
    let parent = output.parent().unwrap_or(output).join(".");
    if !member.join("store").is_dir() {
        return refused(data_dir, "expected the data directory of a member, found no member/store in it");
    }
    if output.exists() {
        let text = format!("{} exists: move it away, or name another file with --output", output.display());
        return Err(StartError::Config(text));
    }

    let scratch = TempDir::with_prefix_in(PREFIX, &parent).map_err(directory_error(&parent))?;
    let store = member.join("store");
    let mut log = inspect_log(data_dir)?;
    // The small files may be lost. The store and the log have all that a snapshot needs of them.
    let membership = Membership::read_if_sound(&member).unwrap_or_default();
    let founders = membership.iter().flat_map(|known| &known.founders);
    let founders = Configuration::of(founders.copied().map(NodeId));
    let me = membership.as_ref().map_or(0, |known| known.member_id);
    let lives = LivesRecord::directory_id(&member).and_then(|id| LivesRecord::read(&member, id).ok());
    let lives = lives.unwrap_or_default();

    let SoundParts { engine, writes, has_whole_log, mut left_out, .. } =
        SoundParts::open_best(&store, scratch.path(), &mut log, &founders, &lives)?;

    let mut replica = Replica::open(ReplicaConfig::new(NodeId(me), founders), engine)?;
    if replica.is_divided() {
        return refused(
            data_dir,
            "it holds only some shards: run `synod snapshot save` against the other members",
        );
    }
    // An orderly stop notes the number of records in the log. That note counts only if the log has
    // not grown since. If the end of the log is damaged, its length is unknown, and the note
    // counts.
    let stopped_at = lives.stopped_at.filter(|noted| log.found.records.is_none_or(|found| found <= *noted));
    crate::outcomes::recall(&mut replica, &member, &writes, stopped_at);
    let through = match end {
        LogEnd::Committed => lives.committed,
        LogEnd::Last => last_entry(&writes).unwrap_or(lives.committed),
    };
    left_out.extend(apply_log(&mut replica, &writes, through, has_whole_log)?);
    if replica.move_state().phase.passes_reads_on() {
        return refused(data_dir, "its copy of etcd is incomplete or stale: take a snapshot of etcd");
    }

    let salvaged = Salvaged::of(&replica.view(), scratch.path())?;
    write_snapshot(salvaged.view(), &scratch.path().join("snapshot"), output)?;
    // The snapshot exists by now, and an error would keep the report of its losses from the user.
    if let Err(error) = fs::File::open(&parent).and_then(|directory| directory.sync_all()) {
        tracing::warn!(%error, "cannot sync the directory of the snapshot; run `sync` before you rely on it");
    }
    let all = RangeRequest { range: KeyRange::all(), count_only: true, ..RangeRequest::default() };
    let revision = salvaged.view().revision();
    let keys = salvaged.view().range(&all)?.count as u64;
    Ok(SalvageReport { revision, keys, left_out: [salvaged.left_out.clone(), left_out].concat() })
}

/// Applies the log up to the entry `through`, as far as that is possible. Returns descriptions of
/// the changes that are left out.
fn apply_log(
    replica: &mut Replica<FjallKv>,
    writes: &[Write],
    through: EntryId,
    has_whole_log: bool,
) -> Result<Vec<String>, StoreError> {
    let mut left_out = Vec::new();
    let unapplied = replica.replay_last_copy(writes, through)?;
    if !has_whole_log {
        left_out.push(format!("any changes after revision {}", replica.view().revision()));
    }
    let has_reached_it = unapplied == 0 && replica.point().index >= through.index;
    // This replay has nothing left to apply. It only finds out whether the log has further changes.
    if has_reached_it && replica.replay(writes, through).may_be_behind {
        left_out.push(format!(
            "the changes after revision {} at the end of the log, which may or may not have been \
             acknowledged. If no other member has a newer log, add --whole-log to apply them",
            replica.view().revision()
        ));
    }
    if unapplied > 0 {
        let revision = replica.view().revision();
        left_out.push(format!(
            "all changes after revision {revision} ({unapplied} in the log), because the outcome of the first \
             depends on lost data"
        ));
    }
    Ok(left_out)
}

/// What becomes of the tables that are broken.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BrokenTables {
    KeepSoundBlocks,
    /// The caller expects their changes from the log.
    LeaveOut,
}

/// What can be read of a store, and of the log that follows it.
struct SoundParts {
    engine: FjallKv,
    /// Whether exactly one table was broken, and that may have had only the changes of one flush.
    has_lost_one_flush: bool,
    /// Whether it is known which entries the store has applied. If not, `writes` is empty.
    knows_position: bool,
    /// The writes of the log that can be used.
    writes: Vec<Write>,
    /// Whether the log lacks nothing that this store needs.
    has_whole_log: bool,
    /// Descriptions of what the broken tables have lost.
    left_out: Vec<String>,
}

impl SoundParts {
    /// Opens the store at `path` in a directory below `scratch`. It keeps the sound blocks of
    /// broken tables, unless it can apply the log only without these tables.
    fn open_best(
        path: &Path,
        scratch: &Path,
        log: &mut ReadLog,
        founders: &Configuration,
        lives: &LivesRecord,
    ) -> Result<SoundParts, StartError> {
        let parts = SoundParts::open(
            path,
            &scratch.join("store"),
            BrokenTables::KeepSoundBlocks,
            log,
            founders,
            lives,
        )?;
        if parts.knows_position || !parts.has_lost_one_flush {
            return Ok(parts);
        }
        // The store has data that is newer than its recorded position. So the broken table is taken
        // for the newest one, and the log may still have all its changes. The second attempt leaves
        // the whole table out, which gives an older state of the store.
        match SoundParts::open(path, &scratch.join("older"), BrokenTables::LeaveOut, log, founders, lives) {
            Ok(older) if older.has_whole_log && older.has_lost_one_flush => Ok(older),
            _ => Ok(parts),
        }
    }

    /// Opens the store at `path` in `scratch`, and records all its damage. Then it finds the writes
    /// of the log that can be applied to it.
    fn open(
        path: &Path,
        scratch: &Path,
        broken_tables: BrokenTables,
        log: &mut ReadLog,
        founders: &Configuration,
        lives: &LivesRecord,
    ) -> Result<SoundParts, StartError> {
        let unusable = |source| StartError::Engine { path: path.to_owned(), source };
        let keeps_blocks = broken_tables == BrokenTables::KeepSoundBlocks;
        let Remains { engine, tables, are_flushes, lost, .. } =
            Remains::open(path, scratch, keeps_blocks).map_err(unusable)?;
        let mut store = Store::open_remains(engine)?;
        store.engine().views().scrub(|_| true).map_err(unusable)?;
        store.review_damage()?;
        if store.damage().has_bad_blocks
            && let Some(damage) = store.engine().views().damage()
        {
            return Err(unusable(damage));
        }
        store.repair_alone()?;
        // A table that is left out whole is not reported as a loss. `open_best` uses such a store
        // only if the log can bring back the table's changes.
        let lost = if keeps_blocks { &lost[..] } else { &[] };
        // `reconcile` raises the store's revision to that of its newest key or change, if it is
        // lower.
        let (revision_fitted_keys, left_out) =
            if tables.is_empty() { (true, Vec::new()) } else { store.reconcile(lost)? };

        let mut evidence = LogEvidence::of_store(|name| store.meta(name), founders.clone())?;
        evidence.note = lives.log;
        evidence.committed = lives.committed;
        evidence.stopped_at = lives.stopped_at;
        // The recorded position cannot be trusted if some key is newer than the store's revision,
        // or the store has applied a later entry.
        let knows_position = revision_fitted_keys && evidence.applied.index.0 >= store.applied_index();
        // A log that is not sound is read again with its flipped bits corrected, and judged anew.
        if evidence.judge(&log.found) != LogVerdict::Sound {
            log.found = log.corrected()?;
        }
        let (writes, has_whole_log) = match evidence.judge(&log.found) {
            _ if !knows_position => (Vec::new(), false),
            LogVerdict::Sound => (log.found.writes.clone(), true),
            LogVerdict::Whole(new) => (new.writes, true),
            LogVerdict::Lost(new) => (new.writes, false),
            _ => (Vec::new(), false),
        };
        let engine = store.into_engine();
        let has_lost_one_flush = are_flushes && tables.len() == 1;
        Ok(SoundParts { engine, has_lost_one_flush, knows_position, writes, has_whole_log, left_out })
    }
}

/// Writes a snapshot to `part`, and then moves it to `output`.
fn write_snapshot(view: &StoreView, part: &Path, output: &Path) -> Result<(), StartError> {
    let mut file = fs::File::create_new(part).map_err(directory_error(part))?;
    let mut written = Ok(());
    let no_pages = None::<fn() -> Result<_, StoreError>>;
    snapshot_file::write(view, no_pages, |piece| {
        written = file.write_all(&piece);
        written.is_ok()
    })?;
    written
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(part, output))
        .map_err(directory_error(output))
}

/// Removes the temporary directories that a crash has left in `parent`.
pub(crate) fn remove_leftovers(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX) {
            // It only takes room.
            let _ = removal::remove(&entry.path(), Proof::Unfinished);
        }
    }
}
