//! The state of recoveries from lost data, and the beginning of this member's. The
//! [guard](synod_database::guard) has the rules.
//!
//! A recovery always begins with a start. A member that learns of its loss saves its condition and
//! fails, and [`Recovery::must_restart`] tells its owner to start it again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use synod_database::guard::{Condition, Situation, Standing};
use synod_database::raft::Index;
use synod_datadir::membership::Membership;
use synod_datadir::{StartError, set_aside};
use synod_machine::NodeId;

use super::Shared;

/// The state of a recovering member, for the log and for its status.
pub const RECOVERING: &str = "recovering: this member has lost data. It has no vote and serves no clients until it has caught up \
    with a majority of the others";

/// The state of recoveries, as this member knows it.
#[derive(Default)]
pub struct Recovery {
    is_recovering: AtomicBool,
    /// Whether the directory is ready for a restart. It is locked while that is being prepared.
    must_restart: Mutex<bool>,
    standings: Mutex<BTreeMap<NodeId, Heard>>,
    /// `None` while the advice needs no survey, and until the first one has ended.
    findings: Mutex<Option<Findings>>,
}

/// What the last [survey](crate::engine::survey) adds to the standings that the peers send.
#[derive(Clone, Default)]
pub struct Findings {
    /// The standings of the members that have answered, although the member list lacks them.
    pub unlisted: BTreeMap<NodeId, Option<Standing>>,
    /// The members that the list lacks, and that have not answered.
    pub silent: BTreeSet<NodeId>,
    /// The names of both kinds of members.
    pub names: BTreeMap<NodeId, String>,
    /// Sentences that say where these members are, to be appended to the advice.
    pub locations: String,
    /// The members that have diverged, whether or not they know it.
    pub diverged: BTreeSet<NodeId>,
    /// The members whose forced start would be refused, because a peer may have another history.
    pub incomparable: BTreeSet<NodeId>,
}

/// A peer's last report of its standing, which says among other things whether it has all its data.
#[derive(Clone)]
pub struct Heard {
    /// `None` from a version that has no standings.
    pub standing: Option<Standing>,
    pub at: Instant,
}

impl Recovery {
    /// Whether this member serves no clients because it has lost data.
    pub fn is_recovering(&self) -> bool {
        self.is_recovering.load(Ordering::Acquire)
    }

    pub fn set_recovering(&self, is_recovering: bool) {
        self.is_recovering.store(is_recovering, Ordering::Release);
    }

    /// Whether the member has failed only so that it can start again and recover. The call blocks
    /// while the directory is being prepared for that.
    pub fn must_restart(&self) -> bool {
        *self.must_restart.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a peer's standing. A peer of a version without standings is sound, because such a
    /// version ends when it has lost data.
    pub fn hear(&self, peer: NodeId, standing: Option<Standing>) {
        self.standings().insert(peer, Heard { standing, at: Instant::now() });
    }

    /// Forgets a peer's standing, unless it was recorded at `time` or later.
    pub fn forget_unless_heard_since(&self, peer: NodeId, time: Instant) {
        self.standings().retain(|id, heard| *id != peer || heard.at >= time);
    }

    pub fn standings(&self) -> MutexGuard<'_, BTreeMap<NodeId, Heard>> {
        self.standings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn findings(&self) -> Option<Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn set_findings(&self, findings: Option<Findings>) {
        *self.findings.lock().unwrap_or_else(PoisonError::into_inner) = findings;
    }
}

impl Shared {
    /// The member's present state, for the guard.
    pub fn situation(&self) -> Situation {
        let raft = self.raft_status();
        let mut situation = Situation::default();
        situation.records = raft.durable_records;
        situation.last = raft.last;
        situation.committed = Index(raft.committed).max(raft.committed_at_start);
        situation.committed_at_start = raft.committed_at_start;
        situation.has_leader = raft.leader.is_some();
        situation.voters.clone_from(&self.members.state().configuration.voters);
        situation.is_restored = self.lives.record().is_restored;
        situation
    }

    /// Notes a peer that the member list lacks, for a later forced start. This may wait for the
    /// disk.
    pub fn note_unlisted(&self, peer: NodeId, urls: Vec<String>) {
        if let Err(error) = self.unlisted.note(peer, urls) {
            tracing::warn!(%error, "cannot note a peer that the member list lacks: a forced start may overlook it");
        }
    }
}

/// Where a member that has lost data starts again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NextStart {
    InSameDirectory,
    /// The present directory is set aside.
    InNewDirectory,
}

/// Ends a member that has learned of its loss, and whose guard has its new condition.
pub fn begin(shared: &Shared, data_dir: &Path, reason: &str, next_start: NextStart) {
    end_for_restart(shared, reason, || {
        shared.lives.save()?;
        match Membership::read(data_dir)? {
            Some(membership) if next_start == NextStart::InNewDirectory => {
                set_aside::prepare(data_dir, &membership)
            }
            _ => Ok(()),
        }
    });
}

/// Ends a member whose own log has shown the loss.
pub fn begin_in_place(shared: &Shared, reason: &str) {
    shared.lives.record().guard.condition = Condition::Recovering;
    end_for_restart(shared, reason, || shared.lives.save());
}

/// Ends a recovering member whose damaged log is whole again.
pub fn restart_with_vote(shared: &Shared) {
    let reason = "the damaged log is whole again. The member starts again, with its vote";
    fail_and_prepare(shared, reason.to_owned(), || {
        shared.lives.record().guard.note_log_restored();
        shared.lives.save()
    });
}

/// Stops the member at once, and then prepares its next start, in which it recovers.
pub fn end_for_restart(shared: &Shared, reason: &str, prepare: impl FnOnce() -> Result<(), StartError>) {
    let reason = format!("{reason}. The member must start again, and has no vote until it has caught up");
    fail_and_prepare(shared, reason, prepare);
}

/// The lock is taken before the failure is published. So an owner that sees the failure and calls
/// [`Recovery::must_restart`] waits for the result of `prepare`.
fn fail_and_prepare(shared: &Shared, reason: String, prepare: impl FnOnce() -> Result<(), StartError>) {
    let mut must_restart = shared.recovery.must_restart.lock().unwrap_or_else(PoisonError::into_inner);
    shared.fail(reason);
    match prepare() {
        Ok(()) => *must_restart = true,
        Err(error) => tracing::error!(%error, "cannot save the member's condition for the next start"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_silent_peer_is_forgotten_unless_it_has_greeted_during_the_survey() {
        let [silent, other] = [NodeId(2), NodeId(3)];
        let recovery = Recovery::default();
        let before_greetings = Instant::now();
        recovery.hear(silent, None);
        recovery.hear(other, None);
        let after_greetings = Instant::now() + Duration::from_secs(1);

        recovery.forget_unless_heard_since(silent, before_greetings);
        assert_eq!(recovery.standings().len(), 2);
        recovery.forget_unless_heard_since(silent, after_greetings);
        assert_eq!(Vec::from_iter(recovery.standings().keys().copied()), [other]);
    }
}
