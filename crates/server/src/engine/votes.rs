//! The member's part in the [votes](synod_database::votes): it reports them, and limits them in
//! a cluster that was founded with more than five members.
//!
//! All founders vote at first. A cluster that an older program has founded keeps these votes, so a
//! file in the data directory says that this program was there from the beginning.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_database::auth::{AuthChange, Caller};
use synod_database::{Command, VOTERS_MAX, VoteChange, Write};
use synod_machine::NodeId;

use super::config::{MemberConfig, StartError, directory_error};
use super::members::MembersState;
use super::membership::Membership;
use super::requests::MemberBackend;

const MARK: &str = "five-votes";
/// How often a founder checks whether it leads, and whether all members know observers.
const LIMIT_EVERY: Duration = Duration::from_millis(100);

/// Marks the directory, if this is the first start of one of more than five founders.
pub(super) fn note_founding(
    config: &MemberConfig,
    known: &Membership,
    saved: &[Write],
) -> Result<(), StartError> {
    let has_started = saved.iter().any(|write| matches!(write, Write::Boot { .. }));
    if has_started || known.index > 0 || known.founders.len() <= VOTERS_MAX {
        return Ok(());
    }
    let path = config.data_dir.join("member").join(MARK);
    super::checked_file::create(&path, std::io::empty()).map_err(directory_error(&path))
}

/// Limits the votes of a cluster that this program has founded, and ends when that is done. The
/// leader keeps its vote, which saves an election.
pub(super) async fn limit(backend: MemberBackend) {
    let (config, me) = (&backend.config, NodeId(backend.config.member_id));
    if !config.data_dir.join("member").join(MARK).exists() {
        return;
    }
    loop {
        let voters = backend.shared.members.state().voters(config);
        if voters.len() <= VOTERS_MAX {
            return;
        }
        if backend.leads() {
            let mut others: Vec<NodeId> = voters.into_iter().filter(|id| *id != me).collect();
            others.sort_by_cached_key(|id| config.name_of(id.0));
            let voters = [me].into_iter().chain(others).take(VOTERS_MAX).collect();
            let change = AuthChange::Votes(VoteChange::Limit { founders: config.listed(), voters });
            // It is refused until each member has said that it knows observers.
            let _ = backend.command(Command::Auth(Caller::Member, change)).await;
        }
        tokio::time::sleep(LIMIT_EVERY).await;
    }
}

/// Shows the votes in the metrics, and logs those that have moved between two states.
pub(super) fn report(backend: &MemberBackend, before: &MembersState, now: &MembersState) {
    let (config, metrics) = (&*backend.config, &backend.shared.metrics);
    let (voters, observers) = (now.voters(config), now.observers());
    metrics.is_observer.set(observers.contains(&NodeId(config.member_id)).into());
    metrics.voters.set(voters.len() as i64);
    metrics.observers.set(observers.len() as i64);
    metrics.votes_moved.inc_by(before.observers().intersection(&voters).count() as u64);
    let describe = |ids: &BTreeSet<NodeId>, voters: BTreeSet<NodeId>| {
        let members: Vec<String> = ids.intersection(&voters).map(|id| now.describe(config, id.0)).collect();
        Some(members.join(", ")).filter(|members| !members.is_empty())
    };
    let from = describe(&observers, before.voters(config));
    match (from, describe(&before.observers(), voters)) {
        (Some(from), Some(to)) => {
            tracing::warn!("the vote of {from} moves to {to}, because the leader has not heard the voter")
        }
        (None, Some(to)) => tracing::info!("a free vote goes to {to}"),
        (Some(from), None) => tracing::info!("these members are observers now, without a vote: {from}"),
        (None, None) => {}
    }
}
