//! Logs which member leads, and when there is no leader.
//!
//! An election is short, so only its winner is logged. When there is no leader for longer, that is
//! logged once, and again when there is one.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::engine::handle::MemberHandle;

/// How long there is no leader before that is logged.
const LEADERLESS_MIN: Duration = Duration::from_secs(1);

/// The member's task; runs until it stops.
pub async fn run(handle: MemberHandle) {
    let mut leaders = handle.shared.leader.subscribe();
    let describe = |id| handle.shared.members.state().describe(&handle.config, id);
    // The leader that was logged last.
    let mut last = None;
    loop {
        let began = Instant::now();
        let is_quick = timeout(LEADERLESS_MIN, leaders.wait_for(Option::is_some)).await.is_ok();
        if !is_quick {
            let before = last.map_or_else(String::new, |id| format!(" since {} is lost", describe(id)));
            tracing::warn!(
                "there is no leader{before}: changes wait until a majority of the members is connected"
            );
            let _ = leaders.wait_for(Option::is_some).await;
        }
        let leader = *leaders.borrow_and_update();
        let Some(id) = leader else { continue };
        if !is_quick {
            tracing::info!("{} leads, after {} s without a leader", describe(id), began.elapsed().as_secs());
        } else if last != leader {
            tracing::info!("{} leads", describe(id));
        }
        if id == handle.config.member_id {
            // Scripts look for these words of etcd.
            tracing::info!("{id:x} became leader at term {}", handle.shared.raft_status().term);
        }
        last = leader;
        let _ = leaders.wait_for(|now| *now != leader).await;
    }
}
