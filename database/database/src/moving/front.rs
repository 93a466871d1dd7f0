//! Decides which cluster serves a client's request during a move. Every member does this, through
//! [`change`], [`read`] and [`ask`].
//!
//! While etcd leads, a member passes changes on to it, and answers when the copy has repeated them.
//! A standby refuses changes instead. The member's knowledge of the phase may be old, so each
//! answer rests on a read index, or on the entry that repeats its revision.
//!
//! The *copy* is what this cluster has of the source's keys. While it is incomplete or stale, reads
//! are passed on too. A *switch* gives this cluster the lead. It then *feeds* its changes to the
//! source, which keeps the *way back* open for a *return* of the lead.
//!
//! A *handover* is a completed switch or return. The hard case is a change that is on its way to
//! the source during one. The *epoch* rises with each new phase, and a *unit* of time is one
//! election timeout.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use synod_storage::mvcc::{Operation, Outcome, ResponseOp, Revision, TxnResponse};

use super::host::{
    Executed, Host, MoveError, MoveFlaw, Progress, Source as _, propose, race, recent_progress, within,
};
use super::leader::Leader;
use super::primary::FENCED;
use super::witness;
use crate::move_state::{MoveState, Phase, Step};

/// The units of time after which a request fails, as in etcd with its default settings.
const REQUEST_UNITS: u32 = 7;
/// The reason why a standby refuses changes.
pub const STANDBY: &str = "this cluster is a standby; send changes to its primary";
/// The reason why a member that may not change its source refuses changes, renewals and a switch.
pub const READ_ONLY: &str =
    "this member has --follow-read-only, and changes nothing in the cluster that it follows";

/// Who has chosen the ids in a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdOrigin {
    /// The client has. The id of a new lease may then be that of one which has just ended.
    Client,
    /// This member has. The change is a grant, and no lease has had its id.
    Member,
}

/// The time after which a client's request fails.
pub(super) fn request_limit(host: &impl Host) -> Duration {
    host.config().unit * REQUEST_UNITS
}

/// Waits for a phase in which one of the clusters serves.
async fn serving(host: &impl Host) -> Result<Progress, MoveError> {
    let progress = host.until(|it| !matches!(it.state.phase, Phase::Idle | Phase::Returning)).await;
    if progress.state.is_fenced() { Err(MoveError::Obstacle(FENCED.to_owned())) } else { Ok(progress) }
}

/// Waits for the end of a switch that is under way, and fails unless this standby then leads.
async fn check_standby(host: &impl Host) -> Result<(), MoveError> {
    // The phase should be current. But a standby without a majority must refuse the change too, so
    // this waits for one unit at most.
    race(host.read_index().map(drop), host.sleep(host.config().unit)).await;

    let settled = host.until(|it| it.state.phase != Phase::Switching).await;
    if settled.state.phase.source_leads() {
        return Err(MoveError::Obstacle(STANDBY.to_owned()));
    }
    Ok(())
}

/// Fails if this member may not change the source.
pub fn check_may_write(host: &impl Host) -> Result<(), MoveError> {
    if host.config().is_read_only { Err(MoveError::Obstacle(READ_ONLY.to_owned())) } else { Ok(()) }
}

/// Fails if the source has answered with the revision `found`, which is below that of `own`, and
/// records in the log that the source has parted. This must not wait for the leader to notice,
/// because the source may have passed that revision again by then.
async fn check_not_behind(host: &impl Host, own: &Progress, found: Revision) -> Result<(), MoveError> {
    let leader = Leader { host, stage: own.state.stage };
    let Err(MoveError::Parted(reason)) = leader.check_not_behind(found, own.revision) else { return Ok(()) };
    leader.record_parting(reason.clone()).await?;
    Err(MoveError::Parted(reason))
}

/// Waits for a moment, or for a new epoch.
async fn pause(host: &impl Host, epoch: u32) {
    race(host.until(|it| it.state.epoch != epoch).map(drop), host.sleep(host.config().pause())).await;
}

/// Waits until the copy has a revision of the source, or no longer needs it. `asked` is the state
/// in which the source was asked.
async fn reach(host: &impl Host, asked: &MoveState, revision: Revision) -> Progress {
    let is_moot = |state: &MoveState| state.handovers != asked.handovers || state.phase.passes_reads_on();
    host.until(|it| it.revision >= revision || is_moot(&it.state)).await
}

/// Passes a change on if the source leads, after `permit` has allowed it.
///
/// With `None` the caller proposes it in this cluster, and calls this again if the reply is
/// [`Refusal::Moving`](crate::node::Refusal::Moving).
pub async fn change(
    host: &impl Host,
    operation: &Operation,
    origin: IdOrigin,
    permit: impl Fn() -> Result<(), MoveError>,
) -> Result<Option<Executed>, MoveError> {
    let attempts = async {
        loop {
            let state = serving(host).await?.state;
            if state.is_standby && state.phase.source_leads() {
                // Without an error, the standby has begun to lead.
                check_standby(host).await?;
                continue;
            }
            if state.phase.source_leads() {
                check_may_write(host)?;
            }
            if let Operation::Compact { revision } = operation {
                delay_compaction(host, &state, *revision).await;
            }
            if !state.phase.source_leads() {
                return Ok(None);
            }
            match pass_on(host, operation, origin, &permit).await {
                Err(MoveError::Fenced | MoveError::Outdated) => pause(host, state.epoch).await,
                Err(error) if error.is_unsent() => pause(host, state.epoch).await,
                result => return result.map(Some),
            }
        }
    };
    within(host, "the request", request_limit(host), attempts).await
}

/// Delays a compaction at `revision` for a while, if it would remove history that the cluster which
/// follows still needs.
async fn delay_compaction(host: &impl Host, state: &MoveState, revision: Revision) {
    let caught_up = async {
        if state.phase.source_leads() {
            let newest = host.source().revision().await.unwrap_or_default();
            reach(host, state, revision.min(newest)).await;
        } else {
            await_feed(host, state, revision).await;
        }
    };
    // The limit is a little longer than the quiet time, after which the leader begins to feed etcd.
    race(caught_up, host.sleep(host.config().quiet_time() + host.config().unit / 2)).await;
}

/// Waits until the source has this cluster's changes up to `revision`, if they are fed to it.
async fn await_feed(host: &impl Host, state: &MoveState, revision: Revision) {
    let revision = revision.min(host.progress().revision);
    // `equal` is `None` whenever the two clusters may differ.
    let is_fed = state.phase == Phase::Leading && state.equal.is_some();
    if !is_fed {
        return;
    }
    loop {
        match host.source().revision().await {
            Ok(found) if found >= revision => return,
            // A source that is down would delay every compaction. There is no need to wait if its
            // history is retained anyway.
            Err(_) if is_way_back_held(host, state) => return,
            _ => host.sleep(host.config().pause()).await,
        }
    }
}

/// Whether this cluster has a witness of its own move that retains the history for a return.
fn is_way_back_held(host: &impl Host, state: &MoveState) -> bool {
    let own = host.view().and_then(|view| witness::find(&*view, state.id));
    own.is_ok_and(|own| own.is_some_and(|it| it.holds_history))
}

/// Sends a change to the source once, and returns its answer when that is sure to count.
/// [`MoveError::Outdated`] means that the change has not taken effect, and may be repeated.
async fn pass_on(
    host: &impl Host,
    operation: &Operation,
    origin: IdOrigin,
    permit: &impl Fn() -> Result<(), MoveError>,
) -> Result<Executed, MoveError> {
    host.source().connect().await?;
    // This state is at most one unit old, so a switch may have happened since. The source is then
    // fenced, and refuses the request: the leader lifts the fence only after that unit and the time
    // that a request may take to arrive. The end of this function handles a request that is later.
    let own = recent_progress(host).await?;
    let sent = Arc::clone(&own.state);
    if !sent.phase.source_leads() {
        return Err(MoveError::Outdated);
    }
    permit()?;

    let result = match host.source().execute(operation).await {
        Err(error) if error.is_transient() || error == MoveError::Fenced => return Err(error),
        result => result,
    };
    if let Ok(executed) = &result
        && has_made_revision(&executed.outcome)
    {
        let is_copied = await_copy(host, &own, executed.revision).await?;
        if is_copied {
            return result;
        }
    }

    // No revision in the copy vouches for this answer, so the present state must show that there
    // has been no handover.
    host.read_index().await?;
    if let Ok(executed) = &result {
        repeat_here(host, &sent, operation, origin, executed).await?;
    }
    let is_late = host.progress().state.handovers != sent.handovers;
    if !is_late || host.config().flaw == Some(MoveFlaw::TrustsLateAnswers) {
        return result;
    }
    let executed = result.map_err(|_| MoveError::Outdated)?;
    judge_late_answer(host, &sent, operation, executed)
}

/// Waits for a `revision` that the source has made for a request. `own` is this member's progress
/// when it sent the request. Returns whether the copy has got that revision from the source.
async fn await_copy(host: &impl Host, own: &Progress, revision: Revision) -> Result<bool, MoveError> {
    let sent = &own.state;
    if !sent.phase.passes_reads_on() {
        // Just before this change, the source must have had all revisions that the copy had.
        match check_not_behind(host, own, revision - 1).await {
            // After a parting the copy is stale, so later reads go to the source, which has the
            // change.
            Ok(()) | Err(MoveError::Parted(_)) => {}
            Err(error) => return Err(MoveError::Unavailable(error.to_string())),
        }
    }
    // Before the next handover, the copy can have this revision only from the source.
    let state = reach(host, sent, revision).await.state;
    Ok(state.handovers == sent.handovers && !state.phase.passes_reads_on())
}

/// Decides about a change that the source has made, if there has been a handover since the state in
/// which the request was `sent`. The change counts only if this cluster has got it with that
/// handover.
fn judge_late_answer(
    host: &impl Host,
    sent: &MoveState,
    operation: &Operation,
    executed: Executed,
) -> Result<Executed, MoveError> {
    let view = host.view()?;
    let state = MoveState::of(&view)?;
    let is_kept = match (operation, &executed.outcome) {
        // If this cluster's lease has a shorter time to live, it is not the one that was granted,
        // but an earlier one with the same id.
        (_, &Outcome::LeaseGrant { id, ttl_seconds }) => {
            view.lease_ttl_seconds(id)?.is_some_and(|kept| kept >= ttl_seconds)
        }
        (Operation::LeaseRevoke { id }, _) => view.lease_ttl_seconds(*id)?.is_none(),
        (Operation::Compact { revision }, _) => view.compacted() >= *revision,
        (_, outcome) => has_made_revision(outcome),
    };

    let is_one_handover_later = state.handovers == sent.handovers + 1;
    if is_one_handover_later && is_kept && executed.revision <= state.handed_over_at {
        Ok(executed)
    } else if is_one_handover_later && state.phase != Phase::Returning {
        // The one handover was a switch, so this cluster leads and lacks the change, which may be
        // repeated here. The stray change at the source cannot come back: a return that begins from
        // now on finds it, and is refused.
        Err(MoveError::Outdated)
    } else {
        // A return has begun, and may have missed the stray change. So the outcome is unknown.
        Err(MoveError::Unavailable("the request has outlasted a switch and a return".to_owned()))
    }
}

fn has_made_revision(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Put(_) => true,
        Outcome::Delete(delete) => delete.deleted > 0,
        Outcome::Txn(txn) => has_changed_keys(txn),
        _ => false,
    }
}

fn has_changed_keys(txn: &TxnResponse) -> bool {
    txn.responses.iter().any(|response| match response {
        ResponseOp::Range { .. } => false,
        ResponseOp::Put { .. } => true,
        ResponseOp::Delete { response, .. } => response.deleted > 0,
        ResponseOp::Txn { response, .. } => has_changed_keys(response),
    })
}

/// Waits until the copy has a change that the source has made, so that it survives the loss of the
/// source. The watch does not show leases and compactions, so this member proposes those itself.
async fn repeat_here(
    host: &impl Host,
    sent: &MoveState,
    operation: &Operation,
    origin: IdOrigin,
    executed: &Executed,
) -> Result<(), MoveError> {
    loop {
        let state = reach(host, sent, executed.revision).await.state;
        if state.handovers != sent.handovers || state.phase.passes_reads_on() {
            return Ok(());
        }

        let step = match (operation, &executed.outcome) {
            (_, &Outcome::LeaseGrant { id, ttl_seconds }) => match origin {
                IdOrigin::Client => Step::NamedGrant { id, ttl_seconds },
                IdOrigin::Member => Step::Leases(vec![(id, Some(ttl_seconds))]),
            },
            // The lease still has keys here, although the copy has got the deletions that its
            // revocation has made. So these keys are of a later lease with the same id, or of
            // another history. The lease stays, and the leader finds out which.
            (&Operation::LeaseRevoke { id }, _) if host.view()?.first_lease_key(id, &[])?.is_some() => {
                return Ok(());
            }
            (&Operation::LeaseRevoke { id }, _) => Step::Leases(vec![(id, None)]),
            (&Operation::Compact { revision }, _) => Step::Mirror { revision, operation: operation.clone() },
            _ => return Ok(()),
        };

        // A switch sets the leases itself.
        if state.phase == Phase::Following {
            match propose(host, state.epoch, &[step]).await {
                Err(MoveError::Outdated) => {}
                result => return result,
            }
        }
        pause(host, state.epoch).await;
    }
}

/// Makes a request that may be repeated, such as a renewal, in the cluster that leads: with
/// `at_source` or with `here`. A new phase makes it begin again.
pub async fn ask<T, A, B>(
    host: &impl Host,
    at_source: impl Fn(Progress) -> A,
    here: impl Fn() -> B,
) -> Result<T, MoveError>
where
    A: Future<Output = Result<T, MoveError>>,
    B: Future<Output = T>,
{
    let attempts = async {
        host.read_index().await?;
        loop {
            let own = serving(host).await?;
            let epoch = own.state.epoch;
            let source_leads = own.state.phase.source_leads();
            let answer = async { if source_leads { at_source(own).await } else { Ok(here().await) } };
            let new_epoch = host.until(|it| it.state.epoch != epoch).map(|_| Err(MoveError::Outdated));
            match race(new_epoch, answer).await {
                Err(error)
                    if error.is_transient() || matches!(error, MoveError::Outdated | MoveError::Fenced) =>
                {
                    pause(host, epoch).await;
                }
                result => return result,
            }
        }
    };
    within(host, "the request", request_limit(host), attempts).await
}

/// Prepares a linearizable read. With `None` the caller reads its own store, unless the phase in
/// that view [passes reads on](Phase::passes_reads_on). Otherwise `at_source` has answered.
pub async fn read<T, A>(host: &impl Host, at_source: impl Fn() -> A) -> Result<Option<T>, MoveError>
where
    A: Future<Output = Result<T, MoveError>>,
{
    let at_source = &at_source;
    let follow = |own: Progress| async move {
        if own.state.is_standby
            && let Some(reason) = own.state.parting()
        {
            return Err(MoveError::Parted(reason.to_owned()));
        }
        if own.state.phase.passes_reads_on() {
            return at_source().await.map(Some);
        }
        if host.config().flaw != Some(MoveFlaw::ReadsFromCopy) {
            let revision = host.source().revision().await?;
            // The source has parted, and `Outdated` makes `ask` try again. That attempt finds the
            // copy stale, or at a standby the note of the parting.
            check_not_behind(host, &own, revision).await.map_err(|_| MoveError::Outdated)?;
            let reached = host.until(|it| it.revision >= revision || it.state.parting().is_some()).await;
            if reached.state.parting().is_some() {
                return Err(MoveError::Outdated);
            }
        }
        Ok(None)
    };
    ask(host, follow, || async { None }).await
}

/// Waits until this member has the users that etcd has now, or those that this cluster has if it
/// leads. Permissions must be checked here, because etcd gets each change from root, and would not
/// notice that its caller has lost a right.
pub async fn await_users(host: &impl Host) -> Result<(), MoveError> {
    let at_source = |own: Progress| async move {
        if !own.state.is_standby
            && let Some(found) = host.source().users_version().await?
        {
            // The revisions of users begin at 1, whereas `users_revision` may still be 0.
            let has_users = |state: &MoveState| state.users_revision.max(1) >= found.revision;
            let state = host.until(|it| has_users(&it.state) || it.state.parting().is_some()).await.state;
            if found.enabled
                && !has_users(&state)
                && let Some(reason) = state.parting()
            {
                return Err(MoveError::Parted(format!(
                    "etcd has newer users, which are not copied: {reason}"
                )));
            }
        }
        Ok(())
    };
    ask(host, at_source, || async {}).await
}
