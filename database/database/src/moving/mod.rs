//! A move from another cluster with etcd's API, the *source*, while its clients go on. This module
//! serves the server and the laboratory, and offers no API.
//!
//! # How it works
//! The [phase](crate::move_state::Phase) is in the log, and decides which cluster makes changes.
//! The leader runs [`lead`]: it copies the source, follows it with one watch, compares hashes, and
//! carries out orders. After a switch it *feeds* this cluster's changes to the source, which keeps
//! the *way back* open for a *return*. Every member takes its clients' requests through [`front`].
//!
//! Both are `async` functions over a [`Host`], which supplies time, the log and the source. They
//! use nothing else, so a simulator runs the same decisions as the server.
//!
//! Times are counted in *units* of one election timeout. The *epoch* rises with each new phase. A
//! *stage* lasts until a new copy begins or the phase changes for good, so it outlasts an abandoned
//! switch or return. The leader starts its tasks anew in each stage.
//!
//! # Why only one cluster leads
//! 1. A replica refuses its clients' changes unless the phase is `Leading`.
//! 2. A switch commits `Switching`, *fences* the source with an alarm that stops all its changes,
//!    applies the source's last revision, and commits `Leading`. That entry counts only in the
//!    epoch in which the switch began.
//! 3. Each fence names its epoch, and is lifted only when a later epoch is committed. So a late
//!    request cannot lift the fence of a switch that may still succeed.
//! 4. A change that a member has passed on may reach the source after a switch. The member
//!    answers at once only if the copy has got its revision before any switch. Otherwise it asks
//!    for a read index, and repeats a late change in this cluster.
//! 5. A return commits `Returning`, brings the source up to date, and commits `Following`.
//!
//! # A standby
//! If the source is a Synod that keeps its clients, members refuse changes instead of passing them
//! on. Its fence is checked in its log, and stays while this cluster leads (`primary.rs`).
//!
//! # The last copy
//! If the source was restored or has lost its disks, the copy may be the last one, and must be kept
//! (`parting.rs`). A standby follows only a primary that proves that it has the same history
//! (`witness.rs`). etcd can prove nothing, so it is believed unless it has shown another history. A
//! standby rarely needs a new copy (`kept_history.rs`), and can lead with the old one until the new
//! one is whole (`saved_copy.rs`).
//!
//! # Assumptions about etcd
//! No other client writes to the source after a switch, and nobody else disarms its alarms during
//! one. A request that feeds the source arrives within [`MoveConfig::settling_time`], or never:
//! etcd has no condition on its revision, so a later one could create a deleted key again.

mod copy;
mod feed;
mod feedback;
pub mod front;
mod handover;
mod host;
mod kept_history;
mod leader;
mod operations;
pub mod orders;
mod pace;
mod parting;
mod primary;
mod rival;
mod saved_copy;
mod standby;
#[cfg(test)]
mod tests;
mod upkeep;
mod window;
pub(crate) mod witness;

use std::time::Duration;

use futures_util::future::{join, join3, join5};

use self::host::race;
pub use self::host::{
    Changes, Exchange, Executed, Host, MoveConfig, MoveError, MoveFlaw, Primary, Progress, SavedCopy,
    Snapshot, Source, SourceHash, SourceStatus, Spool,
};
pub use self::kept_history::{Hold, Room};
use self::leader::Leader;
pub use self::primary::{FENCED, history_hash};
pub use self::saved_copy::tend_saved_copy;
use self::upkeep::IfUnknown;
pub use self::upkeep::{FENCE_BY_HAND, is_fence};
use crate::move_state::{Phase, RIVAL_TOPIC};

/// Does the leader's work until a move from etcd is finished; that of a standby never ends. Drop it
/// when the member no longer leads.
pub async fn lead(host: &impl Host) {
    loop {
        // The tasks must begin from a state that has all committed entries.
        while host.read_index().await.is_err() {
            host.sleep(host.config().pause()).await;
        }

        let state = host.progress().state;
        let leader = Leader { host, stage: state.stage };
        let unit = host.config().unit;
        if state.phase == Phase::Finished {
            join(leader.fence_lost_primary(), leader.show_life()).await;
            return;
        }

        // A switch or a return that is under way has the tasks of the phase from which it began.
        let work = async {
            match state.phase.at_rest() {
                Phase::Following => run_following_tasks(&leader, unit).await,
                Phase::Leading => run_leading_tasks(&leader, unit, state.is_standby).await,
                _ => Box::pin(copy::run(host)).await,
            }
        };

        // The work is dropped when its stage ends. Only `copy::run` goes on through several stages,
        // because it uses one snapshot for them.
        let needs_copy = |phase: Phase| phase == Phase::Idle || phase.passes_reads_on();
        let has_ended = |it: &Progress| {
            if needs_copy(state.phase) { !needs_copy(it.state.phase) } else { it.state.stage != state.stage }
        };
        let end = async {
            host.until(has_ended).await;
        };
        race(end, work).await;
    }
}

/// Runs the leader's tasks while the source makes the changes, until it is dropped. Each `repeat`
/// gets the topic under which the task shows its errors to the operator, and the pause between two
/// of its runs.
async fn run_following_tasks<H: Host>(leader: &Leader<'_, H>, unit: Duration) {
    let compare =
        leader.repeat("comparison", unit, || leader.sparingly("comparison", leader.compare_if_due()));
    let status = leader.repeat("status", unit, || leader.follow_status());
    let feed = leader.repeat("feed", unit / 10, || leader.feed());
    let leases = leader.repeat("leases", unit * 2, || leader.follow_leases_and_compactions());
    let users =
        leader.repeat("users", unit, || leader.sparingly("users", leader.follow_users(IfUnknown::Skip)));
    let orders = leader.repeat("order", unit / 10, || leader.switch_on_order());
    let pace = leader.repeat("pace", unit, || leader.keep_pace());
    join3(feed, pace, join5(status, leases, users, compare, orders)).await;
}

/// Runs the leader's tasks while this cluster makes the changes, until it is dropped.
async fn run_leading_tasks<H: Host>(leader: &Leader<'_, H>, unit: Duration, is_standby: bool) {
    let compare =
        leader.repeat("comparison", unit, || leader.sparingly("comparison", leader.compare_if_due()));
    let status = leader.repeat("status", unit, || leader.follow_status());
    let feed = leader.repeat("way back", unit / 10, || leader.feed_back_until_order());
    let leases = async {
        // A fenced primary ends no leases.
        if !is_standby {
            leader.repeat("leases", unit / 10, || leader.renew_leases_for_ever()).await;
        }
    };
    let rival = leader.repeat(RIVAL_TOPIC, unit, || leader.look_for_rival());
    join5(feed, status, leases, compare, rival).await;
}
