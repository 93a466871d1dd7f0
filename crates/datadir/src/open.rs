//! Opens a member's data directory: its identity, its log and its store, and whether they belong
//! together.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use synod_database::node::{StartState, Write};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_database::{Level, raft};
use synod_machine::NodeId;
use synod_storage::Progress;
use synod_storage::kv::{FjallKv, FjallOptions, FjallViews};
use synod_storage::mvcc::StoreError;
use synod_storage::wal::{Log, LogOptions};

use crate::config::{MemberConfig, StartError};
use crate::free_space::Reserve;
use crate::lives::LivesRecord;
use crate::log_compression::Decompressor;
use crate::membership::Membership;
use crate::set_aside::set_diverged_aside;
use crate::timed_kv::{Engine, TimedKv};
use crate::{identity, padding, panic_text, placeholder};

/// An open data directory.
pub struct DataDir {
    /// The random id of this directory, by which peers notice that it was replaced.
    pub id: u64,
    /// The members, as they were saved last.
    pub membership: Membership,
    /// What the member knows of its own starts and those of its peers.
    pub lives: LivesRecord,
    /// The replica may lack changes that it had applied before a crash.
    pub may_be_behind: bool,
    /// The write-ahead log.
    pub log: Log,
    /// The content of the log.
    pub saved: Vec<Write>,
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
/// When the directory cannot be used, or the log or the store has lost data.
pub fn open(
    config: &MemberConfig,
    on_commit: impl Fn(Duration) + Send + Sync + 'static,
) -> Result<DataDir, StartError> {
    Reserve::of(&config.data_dir).release();
    let directory = config.data_dir.join("member");
    set_diverged_aside(&config.data_dir)?;
    match Membership::read(&config.data_dir) {
        Ok(Some(known)) if known.is_removed() => {
            return Err(StartError::Removed { path: config.data_dir.clone() });
        }
        // Only the first released version did not save the members.
        Ok(None) if identity::exists(&directory) => placeholder::postpone(&directory)?,
        _ => {}
    }
    restrict_access(&directory);
    let log_path = directory.join("wal");
    if log_path.is_symlink() {
        restrict_access(&log_path);
    }
    let (id, log, saved) = open_log(config, &directory, &log_path)?;
    // The file is there since the directory has its identity.
    let membership = Membership::read(&config.data_dir)?.unwrap_or_else(|| Membership::of(config));
    let lives = LivesRecord::read(&directory, id)?;
    let (mut replica, views, commit_progress) =
        open_store(config, &membership.founders, &directory, on_commit)?;
    if replica.point().index.0 > 0 && saved.is_empty() {
        return Err(StartError::LogLost { path: log_path });
    }
    check_log_reaches(&saved, replica.point().index)?;
    let may_be_behind = replay(&mut replica, &saved, records_of(&log), &lives)?;
    if replica.cluster().level > Level::FIRST || !placeholder::is_postponed(&directory) {
        placeholder::create(&directory)?;
    }
    let boot = replica.start_state()?;
    Ok(DataDir { id, membership, lives, may_be_behind, log, saved, replica, boot, views, commit_progress })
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
) -> Result<bool, StartError> {
    let replayed = catch_unwind(AssertUnwindSafe(|| replica.replay(saved, lives.committed)));
    let replayed = replayed.map_err(|panic| StoreError::Engine(panic_text(&*panic)))?;
    if replayed.entries > 0 {
        tracing::info!(
            entries = replayed.entries,
            "applied committed entries of the log that the store lacked"
        );
    }
    let has_all = lives.stopped_at == Some(records) && replica.point().index >= lives.committed.index;
    Ok(replayed.may_be_behind && !has_all)
}

/// The log is created before the identity. So a directory with an identity and no log has lost it,
/// and the member's votes with it.
fn open_log(
    config: &MemberConfig,
    directory: &Path,
    log_path: &Path,
) -> Result<(u64, Log, Vec<Write>), StartError> {
    let found_id = identity::read(directory, config)?;
    if found_id.is_some() && !has_segments(log_path) {
        return Err(StartError::LogLost { path: log_path.to_owned() });
    }
    let (log, recovered) = Log::open(log_path, LogOptions::default())?;
    let id = match found_id {
        Some(id) => id,
        None => identity::create(directory, config)?,
    };
    if let Some(torn) = recovered.torn() {
        tracing::warn!(file = torn.file, offset = torn.offset, "cut off a torn write at the end of the log");
    }
    for file in recovered.leftovers() {
        tracing::warn!(
            file,
            "an older copy was laid over the data directory, and the member continues from that copy. This \
             later part of the log is set aside; delete it when you no longer need it"
        );
    }
    let (mut saved, mut decompressor) = (Vec::new(), Decompressor::default());
    for record in recovered {
        let (number, bytes) = record?;
        let write = padding::unpad(bytes).and_then(|record| decompressor.decompress(record));
        saved.push(write.and_then(Write::decode).ok_or(StartError::Record { record: number.0 })?);
    }
    Ok((id, log, saved))
}

fn open_store(
    config: &MemberConfig,
    founders: &[u64],
    directory: &Path,
    on_commit: impl Fn(Duration) + Send + Sync + 'static,
) -> Result<(Replica<Engine>, FjallViews, Arc<Progress>), StartError> {
    let options = FjallOptions { cache_bytes: config.cache_bytes, layer_bytes: layer_bytes(config) };
    let path = directory.join("store");
    let engine = FjallKv::open(&path, options).map_err(|source| StartError::Engine { path, source })?;
    let views = engine.views();
    let engine = TimedKv::new(engine, on_commit);
    let commit_progress = Arc::clone(engine.progress());
    let bootstrap = raft::Configuration::of(founders.iter().copied().map(NodeId));
    let mut replica_config = ReplicaConfig::new(NodeId(config.member_id), bootstrap);
    replica_config.persist_entries = config.snapshot_entries;
    replica_config.quota_bytes_max = config.quota_bytes;
    Ok((Replica::open(replica_config, engine)?, views, commit_progress))
}

/// Keeps other users out: the directory holds all keys and values. A copy, or one that an older
/// version created, may be open to them.
fn restrict_access(directory: &Path) {
    let Ok(found) = fs::metadata(directory) else { return };
    let (mode, closed) = (found.permissions().mode() & 0o777, fs::Permissions::from_mode(0o700));
    if mode & 0o077 == 0 {
        return;
    }
    let (shown, rights) = (directory.display(), format!("{mode:o}"));
    match fs::set_permissions(directory, closed) {
        Ok(()) => tracing::info!(directory = %shown, rights, "closed the directory to other users"),
        Err(error) => {
            tracing::warn!(directory = %shown, rights, %error, "other users may read the directory: close it to them");
        }
    }
}

/// Fails if the store lacks entries that the log no longer has.
fn check_log_reaches(saved: &[Write], applied: raft::Index) -> Result<(), StartError> {
    let bases = saved.iter().filter_map(|write| match write {
        Write::Raft(raft::Write::Base(point) | raft::Write::Reset(point)) => Some(point.index),
        _ => None,
    });
    match bases.max().filter(|base| *base > applied) {
        Some(base) => Err(StartError::StoreLost { applied: applied.0, base: base.0 }),
        None => Ok(()),
    }
}

fn has_segments(directory: &Path) -> bool {
    let segment = |entry: io::Result<fs::DirEntry>| {
        entry.is_ok_and(|entry| entry.path().extension().is_some_and(|extension| extension == "wal"))
    };
    fs::read_dir(directory).is_ok_and(|mut entries| entries.any(segment))
}

/// The engine writes a layer to disk when it is full, and all members fill theirs at the same pace.
/// With different sizes they write at different times, so that most of the time a majority is not
/// writing.
fn layer_bytes(config: &MemberConfig) -> u64 {
    let rank = config.members.iter().filter(|member| member.id < config.member_id).count();
    layer_bytes_of(rank)
}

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
