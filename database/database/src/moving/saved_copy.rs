//! Keeps a standby able to lead while it copies its primary anew.
//!
//! A store is *whole* if it has all keys of its revision. A new copy empties the store, which is
//! not whole again until the copy's *base* is complete, that is, the pages with the versions up to
//! the primary's compacted revision. The primary may be lost before that. So each member saves the
//! stale copy on its own disk, and the leader begins only when it has saved its own.
//!
//! A forced switch then *reverts*: the member that gets the order sends its saved copy through the
//! log, as the base of a further copy. One entry completes that base and lets the cluster lead, so
//! the old keys never pass for those of the primary's later revision. A *unit* of time is one
//! election timeout.
//!
//! Each new copy begins a new *stage* of the move. A `Leader` belongs to one stage, and its reads
//! and proposals fail as outdated in any other (`leader.rs`).

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt as _;
use synod_storage::mvcc::Revision;

use super::host::{Changes as _, Host, MoveError, MoveFlaw, Progress, SavedCopy as _, propose, race};
use super::leader::Leader;
use super::upkeep::lease_steps;
use crate::move_state::{MoveState, Phase, Step};

/// The units of time without a new page after which an import counts as interrupted.
const IMPORT_SILENCE_UNITS: u32 = 5;
/// The units of time after which a member tries again to save or discard its copy.
const RETRY_UNITS: u32 = 10;

/// Whether the store has a whole copy that a new one is going to replace.
fn is_worth_saving(state: &MoveState) -> bool {
    state.is_standby && state.phase == Phase::Stale && state.is_whole()
}

/// Saves each stale copy, and discards it when the store has a later whole state. Every member of a
/// standby runs this.
pub async fn tend_saved_copy(host: &impl Host) {
    let saved = host.saved_copy();
    // `None` is below any revision, so a member without a saved copy lacks it too.
    let lacks = |it: &Progress| is_worth_saving(&it.state) && saved.revision() < Some(it.revision);
    let is_spare = |it: &Progress| it.state.is_whole() && saved.revision().is_some_and(|at| at < it.revision);
    loop {
        let own = host.until(|it| lacks(it) || is_spare(it)).await;
        let result = if lacks(&own) { save(host).await } else { saved.discard(own.revision) };
        if result.is_err() {
            // The leader reports its own failure, and needs no other member's copy.
            host.sleep(host.config().unit * RETRY_UNITS).await;
        }
    }
}

async fn save(host: &impl Host) -> Result<(), MoveError> {
    let view = host.view()?;
    if !is_worth_saving(&MoveState::of(&view)?) {
        return Err(MoveError::Outdated);
    }
    host.saved_copy().save(view).await
}

impl<H: Host> Leader<'_, H> {
    /// Saves the whole copy of a standby, before a new one replaces it.
    pub async fn save_copy(&self) -> Result<(), MoveError> {
        let own = self.progress()?;
        // Version 0.1.4 can read neither `Step::Saved` nor the step that notes the witness in this
        // cluster's log. So a noted witness shows that no member was known to run it then. Without
        // one, this is a first copy in a cluster that may have such a member, and nothing is saved.
        if own.state.proofs.witnessed.is_none() || self.has(MoveFlaw::ErasesFirst) {
            return Ok(());
        }
        if !is_worth_saving(&own.state) {
            return Ok(());
        }
        // This member saves the copy even if an earlier leader has done so, because that one may be
        // gone.
        save(self.host).await?;
        if own.state.proofs.saved != Some(own.revision) {
            propose(self.host, self.stage, &[Step::Saved(own.revision)]).await?;
        }
        Ok(())
    }

    /// Fails as outdated if a new copy is still growing, so that the order is tried again. The
    /// leader imports a downloaded snapshot without the primary, and a forced switch should have
    /// all of it.
    pub async fn check_import_has_ended(&self) -> Result<(), MoveError> {
        let own = self.progress()?;
        if own.state.phase != Phase::Copying {
            return Ok(());
        }
        let extent = |it: &Progress| (it.state.stage, it.state.next_page, it.revision);
        let has_grown = self.host.until(|it| extent(it) != extent(&own)).map(|_| Err(MoveError::Outdated));
        let silence = self.host.sleep(self.host.config().unit * IMPORT_SILENCE_UNITS).map(Ok);
        race(has_grown, silence).await
    }

    /// Lets the cluster lead with this member's saved copy.
    pub async fn revert(mut self) -> Result<(), MoveError> {
        let host = self.host;
        let Progress { state, compacted, .. } = self.progress()?;
        if state.is_whole() {
            return Err(MoveError::Outdated);
        }
        let revision = self.check_saved_copy()?;

        let mut snapshot = host.saved_copy().read().await?;
        let users = std::mem::take(&mut snapshot.users);
        let MoveState { id, cluster_id, term, is_standby, .. } = *state;
        self.commit(&[Step::Begin { id, cluster_id, term, compacted, users, is_standby }]).await?;
        // `Begin` has started a new stage, in which this leader goes on.
        self.stage += 1;
        self.commit(&lease_steps(&BTreeMap::new(), &snapshot.leases)).await?;

        let mut leases = BTreeSet::from_iter(snapshot.leases.keys().copied());
        let mut page = 0;
        while let changes = snapshot.history.next().await?
            && !changes.is_empty()
        {
            self.add_base(page, changes, &mut leases).await?;
            page += 1;
        }
        self.commit(&[Step::Revert { page, revision, skipped: host.config().skipped_revisions }]).await
    }

    /// The revision of the cluster's last whole copy. Fails unless this member has saved that.
    pub fn check_saved_copy(&self) -> Result<Revision, MoveError> {
        let revision = self.progress()?.state.saved_revision().ok_or(MoveError::Outdated)?;
        if self.host.saved_copy().revision() != Some(revision) {
            return Err(MoveError::Obstacle(format!(
                "the new copy is not complete, and this member has not saved the one of revision {revision}. \
                 Give the order to each of the other members: the one that led at that time has it"
            )));
        }
        Ok(revision)
    }
}
