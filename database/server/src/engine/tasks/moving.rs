//! Runs the leader's part of a [move](synod_database::moving), and reports its progress.

use std::sync::Arc;
use std::time::Duration;

use synod_database::move_state::{MoveState, Phase};
use synod_database::moving::{self, FENCED};

use crate::engine::handle::{MemberHandle, MoveHost};
use crate::metrics::signed;

/// How often the member measures how far one cluster is behind the other.
const MEASURE_EVERY: Duration = Duration::from_secs(2);

/// The member's task. It sleeps in a cluster that is not moving.
pub async fn run(handle: MemberHandle) {
    tokio::join!(take_part(&handle), report_fences(&handle));
}

/// Logs when a standby fences this cluster, and when that ends.
async fn report_fences(handle: &MemberHandle) {
    let shared = &handle.shared;
    let mut states = shared.moving.state.subscribe();
    loop {
        let _ = states.wait_for(|state| state.is_fenced()).await;
        shared.metrics.move_fenced.set(1);
        tracing::warn!(revision = shared.store.revision(), "{FENCED}");

        let _ = states.wait_for(|state| !state.is_fenced()).await;
        shared.metrics.move_fenced.set(0);
        tracing::info!(revision = shared.store.revision(), "the fence is lifted, and this cluster leads");
    }
}

/// Does this member's work in a move, from its beginning on.
async fn take_part(handle: &MemberHandle) {
    let moving = &handle.shared.moving;
    if !moving.is_active() {
        let _ = moving.state.subscribe().wait_for(|state| state.phase != Phase::Idle).await;
    }

    let measure = async {
        if moving.source.options().members.is_empty() {
            // This member lacks --follow, so as the leader it would hold up all others, and it must
            // stop. It catches up first, because the rest of the log may finish the move.
            handle.shared.freshness.first_confirmation().await;
            if moving.is_active() {
                let reason = "the cluster follows another one: start this member with --follow";
                handle.shared.fail(reason.to_owned());
            }
        }
        loop {
            handle.measure_lag().await;
            tokio::time::sleep(MEASURE_EVERY).await;
        }
    };
    // Only `report` ever ends, when the move is finished or the member has failed.
    tokio::select! {
        biased;
        () = report(handle) => {}
        () = Box::pin(lead(handle)) => {}
        () = measure => {}
        () = tend_saved_copy(handle) => {}
    }

    handle.shared.metrics.move_lag.set(0);
    // The leader of a former standby still has work: it fences its old primary, should that return,
    // and shows it that this cluster leads.
    if moving.source.is_standby() && !moving.source.options().members.is_empty() {
        Box::pin(lead(handle)).await;
    }
}

/// At a standby, keeps the last whole copy in a file while the store gets a new one.
async fn tend_saved_copy(handle: &MemberHandle) {
    let _ = handle.shared.moving.state.subscribe().wait_for(|state| state.is_standby).await;
    Box::pin(moving::tend_saved_copy(&MoveHost(handle))).await;
}

/// Does the leader's work whenever this member leads. It never returns.
async fn lead(handle: &MemberHandle) {
    let host = MoveHost(handle);
    let me = Some(handle.config.member_id);
    let mut leaders = handle.shared.leader.subscribe();
    loop {
        let _ = leaders.wait_for(|leader| *leader == me).await;
        tokio::select! {
            biased;
            // The work begins anew even if this member leads again, since another may have led in
            // between.
            _ = leaders.changed() => {}
            () = moving::lead(&host) => std::future::pending().await,
        }
    }
}

/// Logs each change until the move is finished. Stops a member whose flags do not fit its cluster.
async fn report(handle: &MemberHandle) {
    let shared = &handle.shared;
    let mut before = Arc::<MoveState>::default();
    let mut progress = shared.moving.progress.subscribe();
    let mut states = shared.moving.state.subscribe();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let revision = shared.store.revision();
        if state.phase != before.phase {
            tracing::info!(phase = %state.phase, revision, "the move has a new phase");
        }
        for (topic, text) in &state.notes {
            if before.notes.get(topic) != Some(text) {
                tracing::info!(topic, "the move: {text}");
            }
        }

        shared.metrics.move_phase.set(state.phase as i64);
        shared.metrics.move_notes.set(state.notes.len() as i64);
        shared.metrics.move_equal_at.set(state.equal.map_or(0, |(_, at)| signed(at)));
        shared.metrics.move_complete_at.set(state.complete.map_or(0, |(at, _)| signed(at)));
        if state.phase == Phase::Finished {
            return;
        }

        before = state;
        // A new cluster is at revision 1. A higher one before the move has begun is a client's
        // change.
        let has_own_keys = progress.wait_for(|now| now.state.phase == Phase::Idle && now.revision > 1);
        tokio::select! {
            _ = states.changed() => {}
            _ = has_own_keys, if before.phase == Phase::Idle => {
                let advice = "remove that flag, or start all members with empty directories";
                shared.fail(format!("--follow needs a new cluster, and this one has keys of its own: {advice}"));
                return;
            }
        }
    }
}
