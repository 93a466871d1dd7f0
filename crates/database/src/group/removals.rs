//! The leader's check that every shard keeps a running replica when a member is removed.
//!
//! All members judge a removal by the map ([`ShardMap::check_removal`]), and so agree. But the map
//! hears of a lost replica only seconds later. So the leader holds a removal back until the map is
//! right about it: either another complete replica of each shard has answered since the request
//! came, or the silent ones have left [`Shard::complete`], and the map refuses the removal.
//!
//! [`ShardMap::check_removal`]: crate::shard_map::ShardMap::check_removal
//! [`Shard::complete`]: crate::shard_map::Shard::complete

use super::Group;
use crate::auth::AuthChange;
use crate::proposal::{Change, Envelope};
use crate::shard_map::Holders;
use crate::{MembershipAction, Observed};

impl Group {
    /// Whether the map can judge a change of the members that enters the log now.
    pub(super) fn is_map_ready_for(&self, action: &MembershipAction, observed: &Observed) -> bool {
        let (MembershipAction::Remove(member), Some(status)) = (action, &self.divided) else { return true };
        let has_successor = |holders: &Holders| {
            !holders.replicas.contains(member)
                || holders.complete.intersection(&observed.in_touch).any(|other| other != member)
        };
        let is_refused = status.holders.iter().any(|holders| holders.depend_on(*member));
        let is_safe = status.are_holders_confirmed && status.holders.iter().all(has_successor);
        (is_refused || is_safe) && !self.may_change_map()
    }

    /// Whether the map may change before an entry that is proposed now.
    fn may_change_map(&self) -> bool {
        let changes_map = |envelope: Envelope| {
            envelope.change.membership().is_some()
                || matches!(envelope.change, Change::Auth(_, AuthChange::Shards(_)))
        };
        let unapplied = self.raft.log().range(self.applied, self.raft.last_index());
        !self.knows_list()
            || !self.raft_inputs.is_empty()
            || unapplied.filter_map(Envelope::of).any(changes_map)
    }
}
