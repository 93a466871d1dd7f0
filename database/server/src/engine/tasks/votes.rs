//! Reports the [votes](synod_database::votes) in the log and in the metrics.

use std::collections::BTreeSet;

use synod_machine::NodeId;

use crate::engine::handle::MemberHandle;
use crate::engine::state::members::MembersState;

/// Shows the votes in the metrics, and logs those that have moved between two states.
pub(crate) fn report(handle: &MemberHandle, before: &MembersState, now: &MembersState) {
    let config = &*handle.config;
    let metrics = &handle.shared.metrics;
    let voters = now.voters(config);
    let observers = now.observers();
    metrics.is_observer.set(observers.contains(&NodeId(config.member_id)).into());
    metrics.voters.set(voters.len() as i64);
    metrics.observers.set(observers.len() as i64);
    metrics.votes_moved.inc_by(before.observers().intersection(&voters).count() as u64);

    // The voters that have become observers, and the observers that have become voters.
    let givers = &observers & &before.voters(config);
    let takers = &before.observers() & &voters;
    let describe = |ids: &BTreeSet<NodeId>| {
        let members: Vec<String> = ids.iter().map(|id| now.describe(config, id.0)).collect();
        if members.is_empty() { None } else { Some(members.join(", ")) }
    };
    let shards = handle.shared.shards.state();
    let are_away = givers.iter().all(|id| shards.outlook.summary.away_seconds.contains_key(&id.0));
    match (describe(&givers), describe(&takers)) {
        (Some(from), Some(to)) if are_away => {
            tracing::info!("the vote of {from} moves to {to}, because the voter is announced as away")
        }
        (Some(from), Some(to)) if shards.map.is_divided() => tracing::warn!(
            "the vote of {from} moves to {to}, because the leader has not heard the voter, or to spread the \
             votes over the zones"
        ),
        (Some(from), Some(to)) => {
            tracing::warn!("the vote of {from} moves to {to}, because the leader has not heard the voter")
        }
        (None, Some(to)) => tracing::info!("a free vote goes to {to}"),
        (Some(from), None) => tracing::info!("these members are observers now, without a vote: {from}"),
        (None, None) => {}
    }
}
