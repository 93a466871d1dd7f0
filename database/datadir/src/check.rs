//! Checks a member's data directory before anything in it is changed: its identity, its log and its
//! store, and whether they belong together.
//!
//! The log is judged against *evidence* from outside it: the store, and the notes that the member
//! has kept in the record of its lives. A log that is not sound is replaced by a new one, which is
//! built from its intact records. If the member needs some of the missing records, it starts as a
//! recovering member, and gets them from the others. The only voter has nobody to get them from,
//! so it refuses to start unless it is forced.
//!
//! The verdict `Sound` keeps the log. `Whole` and `Lost` both replace it: with `Whole` the member
//! needs none of the missing records, and with `Lost` it may. The *corrected* log is a further
//! reading, which also has the records that become valid when one bit is flipped back.

use std::io;
use std::path::PathBuf;

use synod_database::guard::{Condition, LogEvidence, LogVerdict, NewLog, Remnant};
use synod_database::raft::Configuration;
use synod_machine::NodeId;
use synod_storage::kv::{CheckedStore, Space};
use synod_storage::mvcc::meta_key;
use synod_storage::wal::LogError;

use crate::config::{MemberConfig, StartError};
use crate::force_mark;
use crate::identity::{self, Identity};
use crate::lives::LivesRecord;
use crate::log_reading::{ReadLog, read_log};
use crate::membership::Membership;
use crate::set_aside::set_diverged_aside;

/// The kind of start for which a directory is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Ordinary,
    /// The member goes on without what it has lost.
    Forced,
}

/// A directory in which the member can start.
pub(crate) struct Checked {
    /// `None` in a new directory.
    pub identity: Option<Identity>,
    pub membership: Membership,
    /// The record of the lives, with the condition in which the member starts.
    pub lives: LivesRecord,
    pub log: ReadLog,
    /// The log that must take the place of a damaged one; `None` if the log stays.
    pub new_log: Option<NewLog>,
    /// What the damaged log has beyond the new one, if the member may get the missing entries back
    /// without a leader.
    pub remnant: Option<Remnant>,
    pub store: CheckedStore,
}

/// Checks a directory as a start does, but neither repairs it nor opens its store.
///
/// # Errors
/// The one with which a start would fail.
pub fn check_directory(config: &MemberConfig) -> Result<(), StartError> {
    Checked::of(config, Start::Ordinary).map(drop)
}

impl Checked {
    /// Checks the directory.
    pub fn of(config: &MemberConfig, start: Start) -> Result<Checked, StartError> {
        let directory = config.data_dir.join("member");
        set_diverged_aside(&config.data_dir)?;
        let known = Membership::read_if_sound(&directory)?;
        if known.as_ref().is_some_and(Membership::is_removed) {
            return Err(StartError::Removed { path: config.data_dir.clone() });
        }
        let identity = identity::read(&directory, config, known.as_ref())?;
        let mut log = read_log(&config.data_dir)?;
        let lives = match &identity {
            Some(identity) => LivesRecord::read(&directory, identity.id)?,
            None => {
                // The log is created before the identity, so only a new directory may lack it.
                log.found.records.get_or_insert(0);
                LivesRecord::default()
            }
        };

        let path = directory.join("store");
        let unusable = |source| StartError::Engine { path: path.clone(), source };
        let store = CheckedStore::of(&path).map_err(unusable)?;
        let membership = known.unwrap_or_else(|| Membership::of(config));
        let founders = Configuration::of(membership.founders.iter().copied().map(NodeId));
        let meta = |name: &[u8]| store.get(Space::Meta, &meta_key(name)).map_err(unusable);
        let mut evidence = LogEvidence::of_store(meta, founders)?;
        evidence.note = lives.log;
        evidence.committed = lives.committed;
        evidence.stopped_at = lives.stopped_at;
        let mut checked = Checked { identity, membership, lives, log, new_log: None, remnant: None, store };
        let is_forced = start == Start::Forced;
        checked.new_log = checked.judge_log(config, &evidence, is_forced)?;
        Ok(checked)
    }

    /// Returns what must take the place of the log; `None` if it stays. After a loss this also sets
    /// the condition in which the member starts, and its remnant.
    fn judge_log(
        &mut self,
        config: &MemberConfig,
        evidence: &LogEvidence,
        is_forced: bool,
    ) -> Result<Option<NewLog>, StartError> {
        if evidence.judge(&self.log.found) == LogVerdict::Sound {
            return Ok(None);
        }
        let damage = self.describe_damage();
        // The log is read again as a damaged one, which may yield more records, and judged again.
        self.log.read_remains()?;
        match evidence.judge(&self.log.found) {
            LogVerdict::Whole(new_log) => {
                self.require_identity(config)?;
                self.refuse_unmounted_log(config, is_forced)?;
                tracing::warn!(damage, "the log is damaged, but this member no longer needs what is missing");
                Ok(Some(new_log))
            }
            LogVerdict::Lost(new_log) => {
                self.require_identity(config)?;
                self.judge_loss(config, evidence, new_log, &damage, is_forced).map(Some)
            }
            LogVerdict::StoreBehind(base) => {
                Err(StartError::StoreLost { applied: evidence.applied.index.0, base: base.0 })
            }
            _ => Ok(None),
        }
    }

    /// Decides how a member starts whose log has lost records that it needs. `new_log` is built
    /// from the intact records. Returns the log to start on, or the reason for not starting.
    fn judge_loss(
        &mut self,
        config: &MemberConfig,
        evidence: &LogEvidence,
        mut new_log: NewLog,
        damage: &str,
        is_forced: bool,
    ) -> Result<NewLog, StartError> {
        // Whether the member has no leader from which to get the records back, and may not go on
        // without them either.
        let is_stuck = !is_forced && self.is_alone(&new_log);

        // A leader's entries are more certain than ones with a corrected bit. So the corrected log
        // is used only if no leader will help. Otherwise only its boot number, its vote and its
        // count of records are taken.
        let corrected = self.log.corrected()?;
        match evidence.judge(&corrected) {
            LogVerdict::Whole(whole) if is_stuck || is_forced => {
                tracing::warn!(damage, "corrected a flipped bit in the log; check the disk");
                return Ok(whole);
            }
            LogVerdict::Whole(fuller) | LogVerdict::Lost(fuller) => new_log.take_votes_of(&fuller),
            _ => {}
        }
        // With a remnant, a member ends its recovery once it has these records back. A member that
        // was not sound before has lost more than them, so it gets none.
        let has_lost_more = self.lives.guard.condition != Condition::Sound;
        self.remnant = if has_lost_more { None } else { evidence.remnant(&corrected) };

        if is_stuck {
            return Err(self.error_of_only_voter(config, damage, &new_log));
        }
        self.refuse_unmounted_log(config, is_forced)?;

        // A read error may pass, and the logs of the other members may have it too. So the member
        // does not give its log up for that.
        if !is_forced
            && let Some(error) = self.log.damage.take_if(|damage| matches!(damage, LogError::Io { .. }))
        {
            return Err(StartError::Log(error));
        }
        tracing::warn!(
            damage,
            last_entry = new_log.last.0,
            "the log has lost records that this member needs"
        );
        if self.lives.guard.condition == Condition::Sound {
            self.lives.guard.condition = Condition::Recovering;
        }
        Ok(new_log)
    }

    /// Refuses a damaged log in a directory without an identity, which has data, but no owner who
    /// could recover.
    fn require_identity(&mut self, config: &MemberConfig) -> Result<(), StartError> {
        if self.identity.is_some() {
            return Ok(());
        }
        let path = log_path(config);
        Err(self.log.damage.take().map_or(StartError::LogLost { path }, StartError::Log))
    }

    /// Refuses a log that has no segments and is a link, because its disk may just not be mounted.
    fn refuse_unmounted_log(&self, config: &MemberConfig, is_forced: bool) -> Result<(), StartError> {
        let path = log_path(config);
        if self.log.directory.is_none() && !is_forced && path.is_symlink() {
            return Err(StartError::LogLost { path });
        }
        Ok(())
    }

    /// The error with which the only voter refuses to start after a loss of records.
    fn error_of_only_voter(&self, config: &MemberConfig, damage: &str, new_log: &NewLog) -> StartError {
        let path = log_path(config);
        if self.log.directory.is_none() {
            return StartError::LogLost { path };
        }
        let is_unreadable = matches!(self.log.damage, Some(LogError::Io { .. }));
        let text =
            if is_unreadable { unreadable_refusal(config, damage) } else { refusal(config, damage, new_log) };
        let source = io::Error::new(io::ErrorKind::InvalidData, text);
        StartError::Directory { path, source }
    }

    /// Whether no other member can become the leader. The lost records may have changed the voters,
    /// and then the saved members are newer.
    fn is_alone(&self, log: &NewLog) -> bool {
        let Membership { members, member_id, index, .. } = &self.membership;
        let is_only_voter = log.voters.iter().eq([&NodeId(*member_id)]);
        let log_has_newest_list = *index <= log.last.0;
        members.len() == 1 || (is_only_voter && log_has_newest_list)
    }

    fn describe_damage(&self) -> String {
        let found = &self.log.found;
        let noted = self.lives.log.map_or(0, |note| note.records);
        match (&self.log.damage, found.records) {
            (Some(damage), _) => damage.to_string(),
            (None, None) => "it has no segments".to_owned(),
            (None, Some(records)) if records < noted => format!(
                "expected at least {noted} records, as this member has noted, found {records}: the end of the newest \
                 segment is damaged, or that segment is missing"
            ),
            (None, Some(records)) => format!(
                "expected records before number {}, found none: the oldest segment is missing",
                found.numbers.first().map_or(records + 1, |first| *first)
            ),
        }
    }
}

fn log_path(config: &MemberConfig) -> PathBuf {
    config.data_dir.join("member").join("wal")
}

/// The advice for a segment of the log that has an unreadable sector.
#[doc(hidden)]
pub const COPY_READABLE_SECTORS: &str = "move the segment out of its folder and keep it, and put a copy with the \
                                         same owner in its place (`dd conv=noerror,sync`)";

/// Why a single voter does not start after a read error. A forced start would be refused too.
fn unreadable_refusal(config: &MemberConfig, damage: &str) -> String {
    format!(
        "{damage}. That segment may have acknowledged writes, and no other member votes. Nothing was changed. Try \
         again when the disk works. If a sector stays bad, {COPY_READABLE_SECTORS}. The next start then says \
         which writes are missing. If the cluster has no shards, `synod salvage {}` saves what is sound",
        config.data_dir.display()
    )
}

/// Why a single voter does not start, and what its operator can do.
fn refusal(config: &MemberConfig, damage: &str, log: &NewLog) -> String {
    let mark = if force_mark::can_be_forced(&config.data_dir) {
        String::new()
    } else {
        format!("delete {} and ", force_mark::path(&config.data_dir).display())
    };
    format!(
        "{damage}. Acknowledged writes after entry {} may be missing, and no other member votes. Nothing was changed. Put \
         the segment back if you have it. To go on without these writes, {mark}start once with --force-new-cluster. \
         If the cluster has no shards, `synod salvage {}` saves what is sound",
        log.last.0,
        config.data_dir.display()
    )
}
