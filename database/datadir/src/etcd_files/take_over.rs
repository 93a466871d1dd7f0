//! Takes over the data directory of an etcd that was stopped, in place.
//!
//! The data of one member is the cluster's if no other member has ever voted with it, or if all
//! were restored from one snapshot and never served. Otherwise another member may know more, and
//! the operator has to choose. A cluster *has served* if it has ever elected a leader.
//!
//! The new member is made beside etcd's, from the database file and the end of the log. An import
//! that was interrupted continues if the database file is unchanged. Then etcd's directory is
//! renamed, and stays for the way back. The next start completes what a crash leaves undone after
//! that.
//!
//! | after the step | `member` | `member.from-etcd` (*fresh*) | `member.etcd` (*kept*) |
//! |---|---|---|---|
//! | the import | etcd's | the new member | - |
//! | the first renaming | - | the new member | etcd's |
//! | the second renaming | the new member | - | etcd's |
//!
//! The cluster keeps its id, so no number that clients have seen may fall. The term and the index
//! come from etcd's log: the database file has no term in 3.4, and lags behind in all versions.

use std::fs;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use synod_database::guard::PeerData;
use synod_database::{Importing, ListedMember, MemberList, Restored, raft};
use synod_machine::NodeId;
use synod_storage::kv::FjallKv;

use super::import::{EtcdFile, ImportProgress, Observer, RestoreOptions};
use super::log::EtcdLog;
use super::members::{EtcdCluster, EtcdMember};
use super::replay;
use crate::config::{MemberConfig, PeerMember};
use crate::log_directory::LogDirectory;
use crate::membership::{self, Membership};
use crate::removal::{self, Proof};
use crate::restore_error::{RestoreError, file_error, sync_directory};
use crate::{checked_file, identity, new_member, placeholder};

/// Where the new member is made.
const FRESH: &str = removal::FROM_ETCD;
/// Where etcd's files are afterwards, in the data directory and in that of the log.
const KEPT: &str = "member.etcd";
/// A directory that exists for a moment, to find out whether etcd's can be renamed.
const PROBE: &str = "member.probe";
/// The file in [`FRESH`] that says which database file is being imported.
const SOURCE: &str = "source";

/// The settings that etcd was run with, and the plan for its cluster.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TakeOverOptions {
    /// The directory of the log, if it has one of its own. The new log is made there too.
    pub wal_dir: Option<PathBuf>,
    /// Whether the member continues without the others, whatever they may know.
    pub force_new_cluster: bool,
    /// The member's quota in bytes; 0 for none. If the data does not fit, a note says so.
    pub quota_bytes: u64,
}

/// The result of a take-over.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TakenOver {
    /// The store's revision. `None` if an earlier start was interrupted when all was done but the
    /// last step.
    pub revision: Option<i64>,
    /// The directory with etcd's own files. The member does without them.
    pub kept: PathBuf,
    /// Notes for the operator.
    pub notes: Vec<String>,
}

/// Why the data of an etcd is not taken over. etcd's files are unchanged, but those of an earlier
/// take-over may have been renamed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TakeOverError {
    /// Other members may know more.
    #[error(
        "{} has the data of one of {members} members of an etcd cluster, and another one may know more. Choose one file for all: \
         stop every etcd, and run `synod snapshot restore` with the file of the highest revision, on each machine, for a new \
         --data-dir. `synod snapshot status {}` prints the revision. Or start only that member, with \
         --force-new-cluster, and add the others anew",
        data_dir.display(),
        file.display()
    )]
    Several {
        /// The data directory.
        data_dir: PathBuf,
        /// The keys of this member.
        file: PathBuf,
        /// How many members the cluster has.
        members: usize,
    },
    /// etcd was killed, and its log has changes that only etcd can apply.
    #[error(
        "{}: etcd's log has changes that its database file lacks, and Synod cannot apply them. Start etcd once more, write any \
         key, stop it with SIGTERM, and start Synod again",
        .0.display()
    )]
    Behind(PathBuf),
    /// etcd has run again after a take-over that was all but finished, and has begun without data.
    #[error(
        "etcd has run after a take-over that was almost finished, and has begun without data. Your data is in {} and in \
         {FRESH} beside it: keep both. Move `member` out of the data directory, and etcd's new log out of --wal-dir, and \
         start Synod again",
        .0.display()
    )]
    Kept(PathBuf),
    /// The database file has no log beside it.
    #[error(
        "{} has no log of etcd, and the log has the last writes. If etcd ran with --wal-dir, give the same, and check that its \
         disk is mounted. To go on with the database file alone, run `synod snapshot restore {}` with a new --data-dir",
        log.display(),
        file.display()
    )]
    NoLog {
        /// Where the log should be.
        log: PathBuf,
        /// The database file.
        file: PathBuf,
    },
    /// The member is a learner, or was removed.
    #[error(
        "{}: etcd's cluster lacks the member as a voter, so its data may be outdated. Move the voters to Synod first. Then start \
         this member with an empty data directory and --initial-cluster-state=existing",
        .0.display()
    )]
    NoVoter(PathBuf),
    /// The observer has interrupted it. The next attempt continues.
    #[error("the take-over of etcd's data was interrupted, and continues at the next start")]
    Interrupted,
    /// The files cannot be read, or the member cannot be made.
    #[error(transparent)]
    Restore(RestoreError),
    /// etcd's directory cannot make room for the new one.
    #[error(
        "{} is a mount point or part of a container's image, so it cannot be renamed to make room for Synod's files. \
         Put it into a directory on a volume, as `member`, and give that directory as --data-dir",
        .0.display()
    )]
    Immovable(PathBuf),
}

impl From<RestoreError> for TakeOverError {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::File { source, .. } if source.kind() == io::ErrorKind::Interrupted => {
                Self::Interrupted
            }
            error => Self::Restore(error),
        }
    }
}

/// Whether a directory has the data of an etcd. An etcd that is started in the directory of a
/// member of Synod ends at once, because it cannot read the log. The empty database file that it
/// leaves there, without a log, does not count.
pub fn has_data_of_etcd(data_dir: &Path) -> bool {
    let member = data_dir.join("member");
    let has_file = placeholder::path(&member).exists();
    let has_log = EtcdLog::exists(&member.join("wal"));
    if identity::has_existed(&member) { has_file && has_log } else { has_file || has_log }
}

/// Makes a member of the data of an etcd in `data_dir`. `None` if there is none.
///
/// # Errors
/// [`TakeOverError`].
pub fn take_over_etcd(data_dir: &Path) -> Result<Option<TakenOver>, TakeOverError> {
    take_over_etcd_with(data_dir, &TakeOverOptions::default(), |_| ControlFlow::Continue(()))
}

/// As [`take_over_etcd`], with options. `observer` is called many times a second while etcd's data
/// is read, and may interrupt that.
///
/// # Errors
/// [`TakeOverError`].
pub fn take_over_etcd_with(
    data_dir: &Path,
    options: &TakeOverOptions,
    mut observer: impl FnMut(ImportProgress) -> ControlFlow<()>,
) -> Result<Option<TakenOver>, TakeOverError> {
    TakeOver::new(data_dir, options)?.run(&mut observer)
}

/// The cluster that the data of an etcd in `data_dir` belongs to; `None` if there is no such data.
/// Its other members may still serve, so ask them before a forced take-over. Nothing is changed.
///
/// # Errors
/// [`TakeOverError`].
pub fn members_of_etcd(
    data_dir: &Path,
    options: &TakeOverOptions,
) -> Result<Option<Membership>, TakeOverError> {
    if !has_data_of_etcd(data_dir) {
        return Ok(None);
    }
    let take_over = TakeOver::new(data_dir, options)?;
    let Some((file, log)) = take_over.open(&mut |_| ControlFlow::Continue(()))? else { return Ok(None) };
    let cluster = EtcdCluster::read(&file, &log, &take_over.member.join("snap"))?;
    Ok(Some(Membership::of(&take_over.config(&log, &cluster))))
}

/// How far the data of an etcd in `data_dir` reaches that a forced take-over would keep; `None` if
/// there is no such data. Nothing is changed.
///
/// # Errors
/// [`TakeOverError`].
pub fn data_of_etcd(data_dir: &Path, options: &TakeOverOptions) -> Result<Option<PeerData>, TakeOverError> {
    let take_over = TakeOver::new(data_dir, options)?;
    let Some((_, log)) = take_over.open(&mut |_| ControlFlow::Continue(()))? else { return Ok(None) };
    let entry = |term, index| raft::EntryId { term: raft::Term(term), index: raft::Index(index) };
    let snapshots = log.snapshots.iter().map(|mark| entry(mark.term, mark.index));
    let mut data = PeerData::default();
    data.last = Some(snapshots.fold(entry(log.last_term, log.last), Ord::max));
    Ok(Some(data))
}

/// Fails if `rename` could not move etcd's directory, which is the last step of a take-over.
///
/// It is renamed onto a directory that is not empty. That always fails, so a crash cannot leave it
/// under another name. But Linux reports a mount point or a lower layer of an overlay first.
pub(super) fn check_movable(
    member: &Path,
    rename: impl Fn(&Path, &Path) -> io::Result<()>,
) -> Result<(), TakeOverError> {
    let probe = member.with_file_name(PROBE);
    let content = probe.join(PROBE);
    fs::create_dir_all(&content).map_err(file_error(&probe))?;
    // If a file system breaks that rule and does rename it, it is renamed back.
    let renamed = rename(member, &probe).and_then(|()| rename(&probe, member));
    let _ = fs::remove_dir(&content).and_then(|()| fs::remove_dir(&probe));
    match renamed.map_err(|error| error.kind()) {
        Err(io::ErrorKind::ResourceBusy | io::ErrorKind::CrossesDevices) => {
            Err(TakeOverError::Immovable(member.to_owned()))
        }
        _ => Ok(()),
    }
}

/// What the operator has to do about another member of a cluster that has served.
fn note_about(id: u64, member: &EtcdMember) -> String {
    if member.is_learner {
        format!(
            "The learner {id:x} stays a member: start it with Synod and an empty directory, or remove it."
        )
    } else {
        format!(
            "The member {id:x} has never started, and there is no majority without it: start it with Synod \
             and an empty directory, or start this member again with --force-new-cluster."
        )
    }
}

/// The directories of a take-over.
struct TakeOver<'a> {
    data_dir: &'a Path,
    /// The folder `member`, which has etcd's files until the last step.
    member: PathBuf,
    /// The path of [`FRESH`].
    fresh: PathBuf,
    /// The path of [`KEPT`].
    kept: PathBuf,
    wal_dir: Option<LogDirectory>,
    is_forced: bool,
    quota_bytes: u64,
}

impl<'a> TakeOver<'a> {
    fn new(data_dir: &'a Path, options: &TakeOverOptions) -> Result<Self, RestoreError> {
        Ok(TakeOver {
            data_dir,
            member: data_dir.join("member"),
            fresh: data_dir.join(FRESH),
            kept: data_dir.join(KEPT),
            wal_dir: LogDirectory::of(data_dir, options.wal_dir.as_deref())?,
            is_forced: options.force_new_cluster,
            quota_bytes: options.quota_bytes,
        })
    }

    fn run(&self, observer: Observer<'_>) -> Result<Option<TakenOver>, TakeOverError> {
        let taken = |revision, notes| Ok(Some(TakenOver { revision, kept: self.kept.clone(), notes }));
        if !self.member.exists() && self.is_between_renamings() {
            self.move_in()?;
            return taken(None, Vec::new());
        }
        if !has_data_of_etcd(self.data_dir) {
            return Ok(None);
        }
        // etcd has been started after the crash, and has made a new `member`.
        if self.is_between_renamings() {
            return Err(TakeOverError::Kept(self.kept.clone()));
        }
        if let Some(wal_dir) = &self.wal_dir {
            wal_dir.check_unused()?;
        }
        check_movable(&self.member, |from, to| fs::rename(from, to))?;

        let Some((file, log)) = self.open(observer)? else {
            self.set_blank_files_aside()?;
            return Ok(None);
        };
        let mut notes = Vec::new();
        let cluster = self.cluster(&file, &log, &mut notes)?;
        self.rename_earlier_files()?;
        let restored = self.create(&file, &log, &cluster, observer, &mut notes).inspect_err(|error| {
            if !matches!(error, TakeOverError::Interrupted) {
                // It may have filled the disk. The next attempt removes what is left.
                let _ = removal::remove(&self.fresh, Proof::Unfinished);
            }
        })?;
        if self.wal_dir.is_none() && self.member.join("wal").is_symlink() {
            notes.push(
                "etcd's member/wal is a link. The new log is in the data directory: --wal-dir moves it."
                    .to_owned(),
            );
        }
        fs::rename(&self.member, &self.kept).map_err(file_error(&self.kept))?;
        sync_directory(self.data_dir)?;
        self.move_in()?;
        taken(Some(restored.revision), notes)
    }

    /// Whether a crash came after etcd's directory was renamed, and before the new one took its
    /// place.
    fn is_between_renamings(&self) -> bool {
        identity::exists(&self.fresh) && self.kept.exists()
    }

    /// Moves away the files of an etcd that has stored nothing, so that the member begins without
    /// data.
    fn set_blank_files_aside(&self) -> Result<(), TakeOverError> {
        tracing::warn!(kept = %self.kept.display(), "etcd was stopped before it stored anything: beginning without data");
        self.rename_earlier_files()?;
        fs::rename(&self.member, &self.kept).map_err(file_error(&self.kept))?;
        if let Some(wal_dir) = &self.wal_dir {
            wal_dir.set_aside(KEPT)?;
        }
        Ok(())
    }

    /// Gives etcd's files of an earlier take-over the next free number.
    fn rename_earlier_files(&self) -> Result<(), RestoreError> {
        let wal_dir = self.wal_dir.as_ref().map(|wal_dir| &*wal_dir.path);
        let folders = || [self.data_dir].into_iter().chain(wal_dir);
        let is_free = |name: &String| folders().all(|folder| !folder.join(name).exists());
        let name = (1..).map(|number| format!("{KEPT}.{number}")).find(is_free).expect("numbers never end");
        for folder in folders().filter(|folder| folder.join(KEPT).exists()) {
            let older = folder.join(&name);
            fs::rename(folder.join(KEPT), &older).map_err(file_error(&older))?;
            sync_directory(folder)?;
            tracing::warn!(path = %older.display(), "renamed etcd's files of an earlier take-over");
        }
        Ok(())
    }

    /// Opens the database file and reads the log. `None` if etcd has written nothing into them.
    fn open(&self, observer: Observer<'_>) -> Result<Option<(EtcdFile, EtcdLog)>, TakeOverError> {
        let path = placeholder::path(&self.member);
        let usual = self.member.join("wal");
        let given = self.wal_dir.as_ref().map_or(&usual, |wal_dir| &wal_dir.path);
        // The flag `--wal-dir` may be new, to give Synod's log a disk of its own.
        let log_path = [given, &usual].into_iter().find(|path| EtcdLog::exists(path));
        if log_path.is_none() && fs::metadata(&path).is_ok_and(|file| file.len() == 0) {
            return Ok(None);
        }

        // Only a snapshot ends with a hash, and a member's database file does not.
        let options = RestoreOptions { skip_hash_check: true, ..RestoreOptions::default() };
        let Some(file) = EtcdFile::open(&path, options, &mut Vec::new())? else {
            return Err(RestoreError::of_content(&path, "it is something else").into());
        };
        file.lock()?;
        file.check_storage_version()?;

        let applied = file.applied()?;
        let log = log_path.map(|path| EtcdLog::read(path, applied, observer)).transpose()?;
        // etcd has created its files, but has stored nothing in them.
        if log.as_ref().is_none_or(|log| log.last.max(log.committed) == 0) && file.is_blank()? {
            return Ok(None);
        }
        // A log that is not at the given place, and ends before the database file, is only a
        // remnant.
        let log = log.filter(|log| log_path == Some(given) || log.last >= applied);
        let log = log.ok_or_else(|| TakeOverError::NoLog { log: given.clone(), file: path })?;
        if !log.continues(applied) {
            return Err(TakeOverError::Behind(self.data_dir.to_owned()));
        }
        Ok(Some((file, log)))
    }

    /// The members that continue. Fails if one of them may know more than this one.
    fn cluster(
        &self,
        file: &EtcdFile,
        log: &EtcdLog,
        notes: &mut Vec<String>,
    ) -> Result<EtcdCluster, TakeOverError> {
        let mut cluster = EtcdCluster::read(file, log, &self.member.join("snap"))?;
        if cluster.members.get(&log.member_id).is_none_or(|own| own.is_learner) {
            return Err(TakeOverError::NoVoter(self.data_dir.to_owned()));
        }
        if self.is_forced && cluster.members.len() > 1 {
            cluster.members.retain(|id, _| *id == log.member_id);
            let note =
                "--force-new-cluster: the other members were given up. Remove the flag, and add them anew.";
            notes.push(note.to_owned());
        }
        let others = || cluster.members.iter().filter(|(id, _)| **id != log.member_id);
        let voters: Vec<&EtcdMember> =
            others().map(|(_, member)| member).filter(|member| !member.is_learner).collect();
        // This member has every committed entry if it is the only voter, or one of two. It may
        // continue alone with that only if the other voter has never started, and so has no name.
        let has_all = voters.is_empty() || matches!(voters[..], [other] if other.name.is_empty());
        if log.has_served && !has_all {
            return Err(TakeOverError::Several {
                data_dir: self.data_dir.to_owned(),
                file: placeholder::path(&self.member),
                members: cluster.members.len(),
            });
        }

        if log.has_served {
            notes.extend(others().map(|(id, member)| note_about(*id, member)));
        }
        if cluster.has_v2_keys {
            notes.push(
                "Keys were written with the API of etcd 2, which Synod lacks. They are only in etcd's files."
                    .to_owned(),
            );
        }
        Ok(cluster)
    }

    /// Makes the whole member in [`FRESH`], durably.
    fn create(
        &self,
        file: &EtcdFile,
        log: &EtcdLog,
        cluster: &EtcdCluster,
        observer: Observer<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Restored, TakeOverError> {
        let importing = self.begin_import(file, notes)?;
        if replay::changes_users(file, log, &importing)? {
            return Err(TakeOverError::Behind(self.data_dir.to_owned()));
        }
        // Members that never served are taken over one by one, and must all begin at one index.
        let index_min = if log.has_served { log.last.max(log.committed) } else { 0 };
        let mut founding = file.import_keys(importing, index_min, observer)?;
        let has_applied_log = replay::apply(file, log, &mut founding)?;
        if !has_applied_log {
            return Err(TakeOverError::Behind(self.data_dir.to_owned()));
        }

        let mut list = MemberList::default();
        list.members.extend(cluster.members.iter().map(|(id, member)| {
            (NodeId(*id), ListedMember { peer_urls: member.peer_urls.clone(), is_learner: member.is_learner })
        }));
        let configuration = list.configuration();
        let has_learners = !configuration.learners.is_empty();
        // Without a stored list, all members would count as voters.
        if has_learners {
            founding.list_members(list.members);
        }
        let (restored, engine) =
            founding.finish_with_engine(configuration).map_err(|error| file.store_error(error))?;
        let quota_note =
            new_member::check_new_store(engine, self.quota_bytes).map_err(|error| file.store_error(error))?;
        notes.extend(quota_note);

        // The store is complete, so the member's other files are written.
        let source = self.fresh.join(SOURCE);
        removal::remove(&source, Proof::Unfinished).map_err(file_error(&source))?;
        let config = self.config(log, cluster);
        if has_learners {
            let founders = restored.point.configuration.voters.iter().map(|id| id.0).collect();
            let known = Membership { index: restored.point.index.0, founders, ..Membership::of(&config) };
            membership::replace(&self.fresh, &known).map_err(RestoreError::from)?;
        }
        let term = restored.point.term.max(raft::Term(log.term));
        new_member::complete(&config, &self.fresh, &restored, term)?;
        Ok(restored)
    }

    /// The configuration of the log's member in this cluster.
    fn config(&self, log: &EtcdLog, cluster: &EtcdCluster) -> MemberConfig {
        let member = |(id, member): (&u64, &EtcdMember)| {
            PeerMember::at(*id, member.name.clone(), member.peer_urls.clone())
        };
        let members = cluster.members.iter().map(member).collect();
        MemberConfig::of_directory(self.data_dir.to_owned(), log.cluster_id, log.member_id, members)
    }

    /// Continues an import of the same file, or begins one.
    fn begin_import(
        &self,
        file: &EtcdFile,
        notes: &mut Vec<String>,
    ) -> Result<Importing<FjallKv>, RestoreError> {
        let path = placeholder::path(&self.member);
        let fingerprint = file.fingerprint()?;
        let begin = || -> Result<_, RestoreError> {
            let mut notes = Vec::new();
            let engine = new_member::open_engine(&self.fresh)?;
            let importing = file.begin_import(engine, &mut notes)?;
            Ok((importing, notes))
        };
        let source = fs::read_to_string(self.fresh.join(SOURCE)).unwrap_or_default();
        let is_same = checked_file::verify(&source) == Some(&*fingerprint);
        // If the former attempt left something unusable, a new one takes its place.
        let continued = if is_same { begin().ok() } else { None };
        let (importing, found) = match continued {
            Some(begun) => begun,
            None => {
                new_member::clear(&self.fresh)?;
                checked_file::write(&self.fresh, SOURCE, &fingerprint)?;
                begin()?
            }
        };
        notes.extend(found);
        match importing.last_change() {
            Some((revision, _)) => {
                tracing::info!(path = %path.display(), revision, "continuing to take over the data of etcd")
            }
            None => tracing::info!(path = %path.display(), "taking over the data of etcd"),
        }
        Ok(importing)
    }

    /// Puts the complete member in the place of etcd's, which was renamed.
    fn move_in(&self) -> Result<(), RestoreError> {
        if let Some(wal_dir) = &self.wal_dir {
            wal_dir.set_aside(KEPT)?;
            wal_dir.receive_log(&self.fresh)?;
        }
        fs::rename(&self.fresh, &self.member).map_err(file_error(&self.member))?;
        sync_directory(self.data_dir)
    }
}
