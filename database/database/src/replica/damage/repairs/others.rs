//! The other members, as a damaged replica sees them.

use synod_machine::NodeId;
use synod_raft::Configuration;

use crate::replica::damage::host::Host;

/// The members that can help. A replica that waits at an entry has not applied the later changes of
/// members, so it goes by the committed configuration that its node has reported.
pub(super) fn members(host: &impl Host) -> &Configuration {
    let impairment = host.impairment();
    match &impairment.members {
        Some(committed) if impairment.is_stalled() => committed,
        _ => &host.point().configuration,
    }
}

pub(super) fn peers(host: &impl Host) -> impl Iterator<Item = NodeId> {
    members(host).members().filter(|member| *member != host.config().me)
}

/// Whether the other members can elect a leader without this one.
pub(super) fn can_others_elect(host: &impl Host) -> bool {
    let voters = &members(host).voters;
    peers(host).filter(|peer| voters.contains(peer)).count() * 2 > voters.len()
}
