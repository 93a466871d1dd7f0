//! Restores a member of a new cluster from a [snapshot file](crate::snapshot_file).
//!
//! The file may also be one of etcd (`etcd_files`). The content of a file shows
//! its kind.
//!
//! A member is restored into a directory of another name, which is renamed once all of it is
//! durable. The next restore removes the remains of a crash.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use synod_database::shard_map::Division;
use synod_database::{Founding, Restored, raft};
use synod_machine::NodeId;
use synod_storage::kv::FjallKv;
use synod_storage::mvcc::StoreError;

use crate::config::{MemberConfig, StartError};
use crate::etcd_files::{EtcdFile, RestoreOptions, warn_of_log};
use crate::log_directory::LogDirectory;
use crate::new_member;
use crate::removal::{self, Proof};
use crate::restore_error::{RestoreError, file_error, sync_directory};
use crate::snapshot_file::{HashCheck, SnapshotFile};

/// Restores the member that `config` describes from a snapshot file, or from a file of etcd. Its
/// cluster should have another id than the file's had, as `synod snapshot restore` gives it.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
pub fn restore(config: &MemberConfig, path: &Path) -> Result<Restored, RestoreError> {
    restore_with(config, path, RestoreOptions::default()).map(|(restored, _)| restored)
}

/// As [`restore`], with `options`. Also returns notes for the operator.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
pub fn restore_with(
    config: &MemberConfig,
    path: &Path,
    options: RestoreOptions,
) -> Result<(Restored, Vec<String>), RestoreError> {
    restore_as(config, path, &RestorePlan { options, ..RestorePlan::default() })
}

/// Checks that a file begins as a snapshot or a file of etcd does, without reading all of it.
///
/// # Errors
/// When the file cannot be read, or is something else.
pub fn check_restorable(path: &Path) -> Result<(), RestoreError> {
    let options = RestoreOptions { skip_hash_check: true, ..RestoreOptions::default() };
    match EtcdFile::open(path, options, &mut Vec::new())? {
        Some(_) => Ok(()),
        None => SnapshotFile::open(path, HashCheck::Skipped).map(drop),
    }
}

/// How a member is restored.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestorePlan {
    /// The checks that the file must pass.
    pub options: RestoreOptions,
    /// An empty or missing directory for the log, which `member/wal` then links to.
    pub wal_dir: Option<PathBuf>,
    /// Unless it is 0, it is added to the revision, and all history before the new revision is
    /// compacted. All members of a cluster need the same number.
    pub bump_revision: u64,
    /// Unless it is 0, the keyspace is divided so that this many members hold each key. All
    /// members of a cluster need the same number.
    pub copies: u32,
}

/// As [`restore_with`], with all that `etcdutl snapshot restore` can do.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
pub fn restore_as(
    config: &MemberConfig,
    path: &Path,
    plan: &RestorePlan,
) -> Result<(Restored, Vec<String>), RestoreError> {
    restore_and_continue(config, path, plan, &mut |_| Ok(0))
}

/// A function that adds later changes to a snapshot. It returns a number that tells its result from
/// others, and that is mixed into the cluster's id. 0 leaves the id as it is.
#[doc(hidden)]
pub type Continuation<'c> = dyn FnMut(&mut Founding<FjallKv>) -> Result<u64, RestoreError> + 'c;

/// As [`restore_as`], with later changes. Members that get different ones form different clusters.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
#[doc(hidden)]
pub fn restore_and_continue(
    config: &MemberConfig,
    path: &Path,
    plan: &RestorePlan,
    later: &mut Continuation<'_>,
) -> Result<(Restored, Vec<String>), RestoreError> {
    let member = config.data_dir.join("member");
    // Scripts may have created the directory, or emptied it.
    if member.exists() && !fs::read_dir(&member).is_ok_and(|mut entries| entries.next().is_none()) {
        return Err(RestoreError::Exists(config.data_dir.clone()));
    }
    let log_directory = LogDirectory::of(&config.data_dir, plan.wal_dir.as_deref())?;
    if let Some(directory) = &log_directory {
        directory.check_empty()?;
    }
    let mut notes = Vec::new();
    let mut source = match EtcdFile::open(path, plan.options, &mut notes)? {
        Some(file) => {
            notes.extend(warn_of_log(&file, path));
            Source::Etcd(file)
        }
        None => {
            let hash_check =
                if plan.options.skip_hash_check { HashCheck::Skipped } else { HashCheck::Required };
            Source::Synod(Box::new(SnapshotFile::open(path, hash_check)?))
        }
    };

    let fresh = config.data_dir.join(removal::RESTORING);
    new_member::clear(&fresh)?;
    let created = create(config, &fresh, &mut source, later, plan, &mut notes).and_then(|restored| {
        if let Some(directory) = log_directory {
            directory.receive_log(&fresh)?;
        }
        Ok(restored)
    });
    let restored = created.inspect_err(|_| {
        // The next attempt removes the remains.
        let _ = removal::remove(&fresh, Proof::Unfinished);
    })?;
    fs::rename(&fresh, &member).map_err(file_error(&member))?;
    sync_directory(&config.data_dir)?;
    Ok((restored, notes))
}

const ALL_KEYS: &str = "the snapshot is of a divided keyspace, and this member gets all of its keys. To \
    divide them among more than three members, restore each with --copies 3.";

/// Creates a member in the empty directory `fresh`, durably.
fn create(
    config: &MemberConfig,
    fresh: &Path,
    source: &mut Source,
    later: &mut Continuation<'_>,
    plan: &RestorePlan,
    notes: &mut Vec<String>,
) -> Result<Restored, RestoreError> {
    let engine = new_member::open_engine(fresh)?;
    let me = NodeId(config.member_id);
    let members = config.listed().into_keys().collect();
    // With as many copies as members, every member holds every key anyway.
    let divides = (1..config.members.len()).contains(&(plan.copies as usize));

    // If the new cluster is to be divided, the snapshot of a divided keyspace is sampled first, so
    // that only this member's part is restored. Any other file is restored whole, and divided
    // afterwards.
    let mut division = None;
    if let Source::Synod(snapshot) = &*source
        && snapshot.is_divided
    {
        if divides {
            division = Division::new(&snapshot.sample()?, &members, plan.copies);
        } else if plan.copies == 0 {
            notes.push(ALL_KEYS.to_owned());
        }
    }
    let part = division.as_ref().map(|division| (division, me));
    let mut founding = source.fill(engine, fresh, part, notes)?;

    // Members that add different later changes get different cluster ids.
    let distinction = later(&mut founding)?;
    let config = &MemberConfig { cluster_id: config.cluster_id ^ distinction, ..config.clone() };
    // This comes before the store is sampled. Members may have kept different parts of the history
    // that this drops, and all must get the same sample.
    if plan.bump_revision > 0 {
        bump_revision(&mut founding, plan.bump_revision)?;
    }

    let has_all_keys = division.is_none();
    if divides && has_all_keys {
        division = Division::new(&founding.sample().map_err(StartError::Store)?, &members, plan.copies);
    }
    if let Some(division) = division {
        founding.divide(division, me).map_err(StartError::Store)?;
    }

    let configuration = raft::Configuration::of(config.listed().into_keys());
    let (restored, engine) = founding.finish_with_engine(configuration).map_err(StartError::Store)?;
    if divides && has_all_keys {
        // Most of the disk space belongs to the keys of the other members.
        engine.views().defragment()?;
    }
    let quota_note = new_member::check_new_store(engine, config.quota_bytes).map_err(StartError::Store)?;
    notes.extend(quota_note);
    new_member::complete(config, fresh, &restored, restored.point.term)?;
    Ok(restored)
}

fn bump_revision(founding: &mut Founding<FjallKv>, amount: u64) -> Result<(), StartError> {
    founding.bump_revision(amount).map_err(|error| match error {
        StoreError::Snapshot(_) => {
            StartError::Config(format!("--bump-revision {amount} is too large: revisions stay below 2^62"))
        }
        error => StartError::Store(error),
    })
}

/// The file from which a member is restored.
enum Source {
    Synod(Box<SnapshotFile>),
    Etcd(EtcdFile),
}

impl Source {
    /// Fills the empty engine in `fresh`. Of a snapshot, it takes only a member's `part` if one is
    /// given. The result is a store that has yet to get its new cluster.
    fn fill(
        &mut self,
        engine: FjallKv,
        fresh: &Path,
        part: Option<(&Division, NodeId)>,
        notes: &mut Vec<String>,
    ) -> Result<Founding<FjallKv>, RestoreError> {
        match self {
            Source::Etcd(file) => {
                let importing = file.begin_import(engine, notes)?;
                file.import_keys(importing, 0, &mut |_| ControlFlow::Continue(()))
            }
            Source::Synod(snapshot) => snapshot.restore(engine, fresh, part),
        }
    }
}
