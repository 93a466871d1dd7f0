//! Ends the recovery of a member that has lost data, and logs advice for the operator meanwhile.

use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_database::raft::Index;

use crate::engine::handle::MemberHandle;
use crate::engine::state::Shared;
use crate::engine::state::recovery::{RECOVERING, restart_with_vote};

/// How often the member checks whether its recovery has ended, and whether there is advice.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Advice is logged when it has stayed the same for this long: members start one after the other.
const ADVICE_SETTLES_IN: Duration = Duration::from_secs(3);

/// Ends this member's recovery when it has caught up, and logs advice, until the member stops.
pub async fn run(handle: MemberHandle) {
    let shared = &handle.shared;
    let mut leaders = shared.leader.subscribe();
    let mut advice = Advice::new(None);
    if shared.recovery.is_recovering() {
        tracing::warn!("{RECOVERING}");
    }
    loop {
        shared.metrics.is_recovering.set(shared.recovery.is_recovering().into());
        // There is advice only without a leader, so a sound member sleeps while it has one.
        if advice.text.is_none() && !shared.recovery.is_recovering() {
            let _ = leaders.wait_for(Option::is_none).await;
        }
        tokio::time::sleep(CHECK_EVERY).await;

        if shared.recovery.is_recovering()
            && let Some(barrier) = shared.raft_status().recovered_at
        {
            finish(Arc::clone(shared), barrier).await;
        }
        // A member whose damaged log is whole again gets its vote back by a restart.
        if shared.raft_status().has_restored_log {
            let shared = Arc::clone(shared);
            let _ = tokio::task::spawn_blocking(move || restart_with_vote(&shared)).await;
            return;
        }

        let text = handle.advice();
        if text != advice.text {
            advice = Advice::new(text);
        }
        advice.log_once_settled();
    }
}

/// What the operator has to do at present, if anything.
struct Advice {
    text: Option<String>,
    /// When the text has last changed.
    since: Instant,
    is_logged: bool,
}

impl Advice {
    fn new(text: Option<String>) -> Advice {
        Advice { text, since: Instant::now(), is_logged: false }
    }

    fn log_once_settled(&mut self) {
        if let Some(advice) = &self.text
            && !self.is_logged
            && self.since.elapsed() >= ADVICE_SETTLES_IN
        {
            tracing::error!("{advice}");
            self.is_logged = true;
        }
    }
}

/// Ends the recovery of this member, which has caught up with the entry `barrier`.
async fn finish(shared: Arc<Shared>, barrier: Index) {
    shared.lives.record().guard.reinstate(barrier);
    let saving = Arc::clone(&shared);
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || saving.lives.save()).await {
        tracing::warn!(%error, "cannot note the end of the recovery: the next start repeats it");
    }
    shared.recovery.set_recovering(false);
    tracing::info!(entry = barrier.0, "this member has caught up, and votes and serves clients again");
}
