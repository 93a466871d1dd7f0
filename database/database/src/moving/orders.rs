//! Takes an operator's orders, at any member. The leader carries most of them out (`handover.rs`).
//!
//! An order names the phase that the operator wants: `Leading` for a switch, `Following` for a
//! return, or `Finished`. It is stored in the log, and the member that has taken it waits for the
//! result. Two forced orders are carried out by that member itself: the switch of a copy that does
//! not follow, and the return at a fenced primary, which *overrules* the standby. A *unit* of time
//! is one election timeout.
//!
//! The *epoch* of a move rises with each new phase. A proposed step names the epoch in which it was
//! decided, and fails as `Outdated` if the move has gone on too far since. Despite its name, a
//! `Leader` can be made at any member, which then runs the leader's checks itself.

use std::sync::Arc;

use futures_util::FutureExt as _;

use super::front::{READ_ONLY, request_limit};
use super::host::{
    Exchange, Host, MoveError, MoveFlaw, OLDER_MEMBER, Source as _, changes_of, check_replies, propose, race,
    within,
};
use super::leader::Leader;
use super::primary::{AWAITS_SIGN_OF_LIFE, FENCED};
use crate::held_keys_of;
use crate::move_state::{Fence, MoveState, Order, Phase, Step};

/// An operator's request has this text in place of a phase if a switch is only rehearsed. A member
/// of version 0.1.4 refuses it, whereas it would ignore a new field, and really switch.
pub const REHEARSAL: &str = "rehearsal";
/// An operator's request for [`fence`] has this text in place of a phase.
pub const FENCE: &str = "fenced";
/// The units of time for which a standby must be silent before its primary overrules it.
const SILENCE_UNITS: u32 = 5;

/// What an order needs in the present state.
enum Course {
    /// Nothing, because the move has that phase.
    Done,
    /// The leader's work.
    ByLeader,
    /// A forced switch of a copy that does not follow.
    ForceStale,
    /// A forced return at the primary.
    Overrule,
}

/// The course of an order, or what forbids it.
fn course(state: &MoveState, order: Order) -> Result<Course, MoveError> {
    let obstacle = |text: &str| Err(MoveError::Obstacle(text.to_owned()));
    // A fenced cluster takes only two orders: a forced return at a primary, and a forced finish.
    let is_primary = state.was_fenced() && !state.phase.is_under_way();
    if is_primary && order.is_forced && order.to == Phase::Following {
        return Ok(Course::Overrule);
    }
    let is_forced_finish = order.is_forced && order.to == Phase::Finished;
    if state.is_fenced() && !is_forced_finish {
        return obstacle(FENCED);
    }

    if state.phase == order.to {
        return Ok(Course::Done);
    }
    if state.phase == Phase::Finished {
        return obstacle("the move is finished");
    }
    if is_primary {
        return obstacle("this cluster is the primary; give the --endpoints of its standby");
    }

    let is_switch = order.to == Phase::Leading;
    if is_switch && order.is_forced && state.may_lead_while_stale() {
        return Ok(Course::ForceStale);
    }
    // Only a forced switch is possible once the source has shown another history than the copy's.
    if is_switch
        && !order.is_forced
        && let Some(reason) = state.parting()
    {
        return obstacle(reason);
    }
    match state.phase {
        Phase::Stale => obstacle(&format!("the copy is stale: {}", state.refusal)),
        Phase::Idle | Phase::Copying => obstacle("the copy is not complete"),
        Phase::Following if order.to == Phase::Finished => {
            obstacle(&format!("{} still leads, so switch first", state.source_name()))
        }
        _ => Ok(Course::ByLeader),
    }
}

/// The current state, once no switch or return is under way.
async fn state_at_rest(host: &impl Host) -> Result<Arc<MoveState>, MoveError> {
    host.read_index().await?;
    Ok(host.until(|it| it.state.phase == it.state.phase.at_rest()).await.state)
}

/// Gives an order, and waits until it has succeeded or is refused.
pub async fn order(host: &impl Host, order: Order) -> Result<(), MoveError> {
    loop {
        let state = state_at_rest(host).await?;
        if host.config().is_read_only && state.phase.source_leads() && order.to == Phase::Leading {
            return Err(MoveError::Obstacle(READ_ONLY.to_owned()));
        }
        let result = match course(&state, order)? {
            Course::Done => Ok(()),
            Course::ByLeader => order_leader(host, &state, order).await,
            Course::ForceStale => force_stale(host, &state).await,
            Course::Overrule => overrule(host, &state).await,
        };
        // If the move has gone on meanwhile, the order is judged again in the new state.
        if result != Err(MoveError::Outdated) {
            return result;
        }
    }
}

/// Makes the checks of a switch, and fails as that would. It fences nothing.
pub async fn rehearse_switch(host: &impl Host, order: Order) -> Result<(), MoveError> {
    assert_eq!(order.to, Phase::Leading, "expected the order of a switch");
    let state = state_at_rest(host).await?;
    let leader = Leader { host, stage: state.stage };
    let checked = async {
        match course(&state, order)? {
            Course::Done => Ok(()),
            Course::ForceStale if !state.is_whole() => {
                leader.check_loss().await?;
                leader.check_saved_copy().map(drop)
            }
            _ if order.is_forced => leader.check_loss().await,
            _ => leader.check_switch(order).await,
        }
    };
    let has_gone_on = host.until(|it| it.state.epoch != state.epoch).map(|_| Err(MoveError::Outdated));
    // A rehearsal is not repeated and changes nothing, so each of its errors is a plain refusal.
    race(has_gone_on, checked).await.map_err(|error| MoveError::Obstacle(error.to_string()))
}

/// Fences this cluster by hand, because another one has taken its place. A forced return lifts
/// that.
pub async fn fence(host: &impl Host) -> Result<(), MoveError> {
    let obstacle = |text: &str| Err(MoveError::Obstacle(text.to_owned()));
    let state = state_at_rest(host).await?;
    if state.is_fenced() {
        return Ok(());
    }
    if state.phase.is_under_way() {
        return obstacle(
            "this cluster follows another one, or feeds it; give the --endpoints of the old primary",
        );
    }
    if held_keys_of(&*host.view()?)?.is_some() {
        return obstacle("a cluster with shards cannot be fenced; stop its members instead");
    }

    let steps = [Step::Fence { is_raised: true }];
    // The fence is entered as if a standby with a random id had raised it.
    let changes = changes_of(Some(host.entropy() as u32), Fence::BY_HAND.epoch, &steps);
    match check_replies(&steps, host.propose(changes).await) {
        // A standby has been quicker.
        Err(MoveError::Outdated) if host.progress().state.is_fenced() => Ok(()),
        result => result,
    }
}

/// Puts an order into the log, and waits until the leader has carried it out or refused it.
async fn order_leader(host: &impl Host, state: &MoveState, order: Order) -> Result<(), MoveError> {
    propose(host, state.epoch, &[Step::Order(order)]).await?;
    let after = host.until(|it| it.state.order != Some(order)).await.state;
    if after.phase.at_rest() == order.to {
        return await_lift(host, &after).await;
    }
    let is_refused = after.order.is_none() && !after.refusal.is_empty();
    let obstacle =
        if is_refused { after.refusal.clone() } else { "another order has replaced this one".to_owned() };
    Err(MoveError::Obstacle(obstacle))
}

/// Waits after the return of a standby until its primary serves again.
async fn await_lift(host: &impl Host, state: &MoveState) -> Result<(), MoveError> {
    if !state.is_standby || !state.phase.source_leads() {
        return Ok(());
    }
    let is_old = |fence: Fence| fence.is_raised && fence.epoch < state.epoch;
    let lifted = async {
        loop {
            let answer = host.source().exchange(Exchange::of(state.id)).await;
            if answer.is_ok_and(|primary| !primary.fence.is_some_and(is_old)) {
                return Ok(());
            }
            host.sleep(host.config().pause()).await;
        }
    };
    let late =
        "the standby has handed over, but the primary may still be fenced; `synod move status` shows why";
    let waited = within(host, "the request", request_limit(host), lifted).await;
    waited.map_err(|_| MoveError::Obstacle(late.to_owned()))
}

/// Lets a copy lead that does not follow its source, if that is silent.
async fn force_stale(host: &impl Host, state: &MoveState) -> Result<(), MoveError> {
    let leader = Leader { host, stage: state.stage };
    if leader.has(MoveFlaw::StaleNeverLeads) {
        return Err(MoveError::Obstacle("the copy is stale".to_owned()));
    }
    leader.check_loss().await?;
    leader.check_import_has_ended().await?;
    if !state.is_whole() {
        // The store has only a part of a new copy, so the saved copy leads in its place.
        return leader.revert().await;
    }
    match propose(host, state.epoch, &[Step::ForceStale { skipped: host.config().skipped_revisions }]).await {
        // As a transient error, this would reach the operator only as a time-out.
        Err(MoveError::Unavailable(text)) if text.ends_with(OLDER_MEMBER) => Err(MoveError::Obstacle(text)),
        result => result,
    }
}

/// Lets a primary lead again, although its standby has not handed over, if that is silent.
async fn overrule(host: &impl Host, state: &MoveState) -> Result<(), MoveError> {
    if !state.is_fenced() {
        return Ok(());
    }
    // The text in `refusal` serves as a flag. Any request of the standby clears it (`primary.rs`).
    propose(host, state.epoch, &[Step::Refuse(AWAITS_SIGN_OF_LIFE.to_owned())]).await?;
    let is_heard = host.until(|it| it.state.refusal != AWAITS_SIGN_OF_LIFE).map(|_| true);
    let silence = host.sleep(host.config().unit * SILENCE_UNITS).map(|()| false);
    if race(is_heard, silence).await {
        return Err(MoveError::Obstacle(
            "the standby still runs, and may take changes. Stop all its members first. Unless its move is \
             finished, you can also run `synod move back` with its --endpoints"
                .to_owned(),
        ));
    }

    match propose(host, state.epoch, &[Step::Force { skipped: host.config().skipped_revisions }]).await {
        // The primary is no longer fenced.
        Err(MoveError::Outdated) => Ok(()),
        result => result,
    }
}
