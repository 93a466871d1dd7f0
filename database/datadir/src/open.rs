//! Opens a member's data directory, after [its checks](crate::check).
//!
//! The steps are: open the store, replace the log if the checks have prepared a new one, open the
//! log, create or complete the directory's identity, and apply the committed entries that the store
//! lacks. The *placeholder* is a file where etcd has its database, for scripts that look for that
//! (`placeholder.rs`).

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use synod_database::guard::{Condition, NewLog, Remnant};
use synod_database::node::{StartState, Write};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_database::{Level, raft};
use synod_machine::NodeId;
use synod_storage::Progress;
use synod_storage::kv::{CheckedStore, FjallOptions, FjallViews, restore_tables};
use synod_storage::mvcc::StoreError;
use synod_storage::wal::directory::{Directory, DiskDirectory};
use synod_storage::wal::{Log, LogOptions, RecordNumber, replace_damaged};

use crate::check::{Checked, Start};
use crate::config::{MemberConfig, StartError};
use crate::free_space::Reserve;
use crate::lives::LivesRecord;
use crate::log_reading::ReadLog;
use crate::membership::{self, Membership};
use crate::read_retries::ReadRetries;
use crate::timed_kv::{Engine, TimedKv};
use crate::{condition, identity, panic_text, placeholder, salvage};

/// An open data directory.
pub struct DataDir {
    /// The random id of this directory, by which peers notice that it was replaced.
    pub id: u64,
    /// The members, as they were saved last.
    pub membership: Membership,
    /// What the member knows of its own starts and those of its peers.
    pub lives: LivesRecord,
    /// Whether the replica may lack changes that it had applied before a crash.
    pub may_be_behind: bool,
    /// The write-ahead log.
    pub log: Log,
    /// The content of the log.
    pub saved: Vec<Write>,
    /// The number of records that the last life has left. If the log was replaced, it does not
    /// count the new log's records, which would hide a loss from the peers.
    pub former_records: u64,
    /// What a damaged log has had beyond the part with which the member starts.
    pub remnant: Option<Remnant>,
    /// The store, with all entries that are known to be committed.
    pub replica: Replica<Engine>,
    /// The state from which the node starts.
    pub boot: StartState,
    /// Makes views of the store for readers.
    pub views: FjallViews,
    /// The progress of the engine's commits.
    pub commit_progress: Arc<Progress>,
}

/// Opens the member's directory, or creates it. `on_commit` gets the time that each commit of the
/// store takes to become durable.
///
/// # Errors
/// When the directory cannot be used, or has damage that this member cannot get over.
pub fn open(
    config: &MemberConfig,
    on_commit: impl Fn(Duration) + Send + Sync + 'static,
) -> Result<DataDir, StartError> {
    let on_commit = Arc::new(on_commit);
    let store = config.data_dir.join("member").join("store");
    let attempt = || {
        let on_commit = Arc::clone(&on_commit);
        open_checked(config, Checked::of(config, Start::Ordinary)?, move |took| on_commit(took))
    };
    // A read error may pass, so the attempt is repeated. After damage there is one last attempt, if
    // some tables of the store could be restored.
    let mut retries = ReadRetries::default();
    loop {
        match attempt() {
            Err(error) if error.is_unreadable() && retries.should_retry(&error) => {}
            Err(damage) if damage.is_damage() => {
                let has_restored = restore_tables(&store).is_ok_and(|tables| tables > 0);
                if !has_restored {
                    return Err(damage);
                }
                tracing::warn!(%damage, "restored damaged tables of the store without a loss; check the disk");
                return attempt();
            }
            opened => return opened,
        }
    }
}

/// Repairs and opens a directory that has passed its checks.
pub(crate) fn open_checked(
    config: &MemberConfig,
    checked: Checked,
    on_commit: impl Fn(Duration) + Send + Sync + 'static,
) -> Result<DataDir, StartError> {
    let Checked { identity, membership, mut lives, mut log, new_log, remnant, store } = checked;
    Reserve::of(&config.data_dir).release();
    let directory = config.data_dir.join("member");
    let log_path = directory.join("wal");
    let store_path = directory.join("store");
    let log_directory = match log.directory.take() {
        Some(already_locked) => already_locked,
        None => Arc::new(DiskDirectory::open(&log_path)?),
    };

    // The store comes first, because its opening makes further checks.
    let (mut replica, views, commit_progress) =
        open_store(config, &membership.founders, store, &store_path, on_commit)?;
    restrict_access(&directory);
    salvage::remove_leftovers(&directory);
    if log_path.is_symlink() {
        restrict_access(&log_path);
    }

    let replaced_after = new_log.as_ref().map(|new| new.after);
    if let Some(new_log) = new_log {
        // The member must be recovering, durably, before its log is replaced.
        if lives.guard.condition != Condition::Sound {
            condition::write(&directory, lives.guard.condition)?;
        }
        log = replace_log(&log_directory, new_log)?;
    }
    let (log, saved) = open_log(log_directory, log)?;
    let former_records = replaced_after.unwrap_or(records_of(&log));

    // Only the first released version did not save the members. It refuses a directory with the
    // placeholder, which is therefore postponed while the member can still return to that version.
    let is_from_first_release = identity.is_some() && !membership::exists_in(&directory);
    if is_from_first_release {
        placeholder::postpone(&directory)?;
    }
    let id = match identity {
        Some(identity) => identity.complete(&directory, config)?,
        None => {
            let id = identity::create(&directory, config)?;
            lives = LivesRecord::read(&directory, id)?;
            id
        }
    };

    // An orderly stop notes the number of records. That counts only if the log still has as many.
    let stopped_at = lives.stopped_at.filter(|records| *records == records_of(&log));
    crate::outcomes::recall(&mut replica, &directory, &saved, stopped_at);
    let replayed = replay(&mut replica, &saved, records_of(&log), &lives);
    let may_be_behind = replayed.map_err(|error| damage_or(error, &views, &store_path))?;
    let is_past_first_release = replica.cluster().level > Level::FIRST;
    if is_past_first_release || !placeholder::is_postponed(&directory) {
        placeholder::create(&directory)?;
    }
    let boot = replica.start_state().map_err(|error| damage_or(error, &views, &store_path))?;
    Ok(DataDir {
        id,
        membership,
        lives,
        may_be_behind,
        log,
        saved,
        former_records,
        remnant,
        replica,
        boot,
        views,
        commit_progress,
    })
}

/// The number of records that a log has been given.
pub fn records_of(log: &Log) -> u64 {
    log.next_number().0.saturating_sub(1)
}

/// Applies the entries that are known to be committed. Returns whether more may have been applied
/// before.
fn replay(
    replica: &mut Replica<Engine>,
    saved: &[Write],
    records: u64,
    lives: &LivesRecord,
) -> Result<bool, StoreError> {
    // The replica reports a fatal error by unwinding.
    let replayed = catch_unwind(AssertUnwindSafe(|| replica.replay(saved, lives.committed)));
    let replayed = replayed.map_err(|panic| StoreError::Engine(panic_text(&*panic)))?;
    if replayed.entries > 0 {
        tracing::info!(
            entries = replayed.entries,
            "applied committed entries of the log that the store lacked"
        );
    }
    // After an orderly stop, nothing beyond `committed` has been shown to a client.
    let has_all = lives.stopped_at == Some(records) && replica.point().index >= lives.committed.index;
    Ok(replayed.may_be_behind && !has_all)
}

/// Puts a new log in the place of a damaged one, whose files are set aside.
fn replace_log(directory: &Arc<dyn Directory>, new: NewLog) -> Result<ReadLog, StartError> {
    let records = Vec::from_iter(new.writes.iter().map(Write::to_record));
    let kept = replace_damaged(&**directory, RecordNumber(new.after + 1), &records)?;
    if !kept.is_empty() {
        tracing::warn!(
            files = kept.join(", "),
            "the former log is set aside; delete it when you no longer need it"
        );
    }
    let mut log = ReadLog::default();
    log.found.writes = new.writes;
    Ok(log)
}

fn open_log(directory: Arc<dyn Directory>, read: ReadLog) -> Result<(Log, Vec<Write>), StartError> {
    let log = match read.checked {
        Some(checked) => Log::open_checked(checked, LogOptions::default())?,
        None => Log::open_in(directory, LogOptions::default())?.0,
    };
    if let Some(torn) = read.torn {
        tracing::warn!(file = torn.file, offset = torn.offset, "cut off a torn write at the end of the log");
    }
    for file in read.leftovers {
        tracing::warn!(
            file,
            "an older copy was laid over the data directory, and the member continues from that copy. This \
             later part of the log is set aside; delete it when you no longer need it"
        );
    }
    Ok((log, read.found.writes))
}

fn open_store(
    config: &MemberConfig,
    founders: &[u64],
    store: CheckedStore,
    path: &Path,
    on_commit: impl Fn(Duration) + Send + Sync + 'static,
) -> Result<(Replica<Engine>, FjallViews, Arc<Progress>), StartError> {
    let rebuilt = Vec::from_iter(store.damage().cloned());
    let options = FjallOptions { cache_bytes: config.cache_bytes, layer_bytes: layer_bytes(config) };
    let engine =
        store.open(options).map_err(|source| StartError::Engine { path: path.to_owned(), source })?;
    for damage in rebuilt {
        tracing::warn!(%damage, "rebuilt a file of the store from the others, so no action is needed");
    }
    let views = engine.views();
    let engine = TimedKv::new(engine, on_commit);
    let commit_progress = Arc::clone(engine.progress());
    let bootstrap = raft::Configuration::of(founders.iter().copied().map(NodeId));
    let mut replica_config = ReplicaConfig::new(NodeId(config.member_id), bootstrap);
    replica_config.persist_entries = config.snapshot_entries;
    replica_config.quota_bytes_max = config.quota_bytes;
    let replica = Replica::open(replica_config, engine).map_err(|error| damage_or(error, &views, path))?;
    Ok((replica, views, commit_progress))
}

/// The error of a failed read of the store in `path`. Only the engine knows if damage caused it.
fn damage_or(error: StoreError, views: &FjallViews, path: &Path) -> StartError {
    views.damage().map_or(error.into(), |source| StartError::Engine { path: path.to_owned(), source })
}

/// Keeps other users out: the directory holds all keys and values. A copy, or one that an older
/// version created, may be open to them.
fn restrict_access(directory: &Path) {
    let Ok(found) = fs::metadata(directory) else { return };
    let mode = found.permissions().mode() & 0o777;
    if mode & 0o077 == 0 {
        return;
    }
    let shown = directory.display();
    let rights = format!("{mode:o}");
    match fs::set_permissions(directory, fs::Permissions::from_mode(0o700)) {
        Ok(()) => tracing::info!(directory = %shown, rights, "closed the directory to other users"),
        Err(error) => {
            tracing::warn!(directory = %shown, rights, %error, "other users may read the directory: close it to them");
        }
    }
}

/// The size of this member's memtables, which the engine calls layers. It writes one to disk when
/// it is full, and all members fill theirs at the same pace. With different sizes they write at
/// different times, so that most of the time a majority is not writing.
fn layer_bytes(config: &MemberConfig) -> u64 {
    let rank = config.members.iter().filter(|member| member.id < config.member_id).count();
    layer_bytes_of(rank)
}

/// Four, five and six fifths of the default in turn.
fn layer_bytes_of(rank: usize) -> u64 {
    FjallOptions::default().layer_bytes / 5 * (4 + rank as u64 % 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_members_fills_its_layers_at_other_times_than_any_one() {
        let whole = FjallOptions::default().layer_bytes;
        for members in [3, 5] {
            let layers: Vec<u64> = (0..members).map(layer_bytes_of).collect();
            for bytes in &layers {
                let alike = layers.iter().filter(|other| *other == bytes).count();
                assert!(alike <= members / 2, "{alike} of {members} have layers of {bytes} bytes");
                assert!((whole / 2..whole * 2).contains(bytes), "{bytes} is far from {whole}");
            }
        }
    }
}
