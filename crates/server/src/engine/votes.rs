//! The member's part in the [votes](synod_database::votes): it reports them, and tells its
//! maintenance whether to limit those of the founders.
//!
//! All founders vote at first. A cluster that an older program has founded keeps these votes, so a
//! file in the data directory says that this program was there from the beginning.

use std::collections::BTreeSet;

use synod_database::node::Write;
use synod_database::{ListedMember, VOTERS_MAX};
use synod_machine::NodeId;

use super::config::{MemberConfig, StartError, directory_error};
use super::members::MembersState;
use super::membership::Membership;
use super::requests::MemberBackend;

const MARK: &str = "five-votes";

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

/// The founders by name, if this program has founded their cluster with more than five.
pub(super) fn founders_to_limit(config: &MemberConfig) -> Vec<(NodeId, ListedMember)> {
    if !config.data_dir.join("member").join(MARK).exists() {
        return Vec::new();
    }
    let mut founders = Vec::from_iter(config.listed());
    founders.sort_by_cached_key(|(id, _)| config.name_of(id.0));
    founders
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
