//! Which members vote.
//!
//! # Problem
//! Each further voter makes writes slower, and five survive as many failures as operators plan for.
//! Further members are still useful: they answer clients, and can stand in for a voter.
//!
//! # How it works
//! - An *observer* is a member without a vote that answers all requests. For consensus it is a
//!   learner. The [list of members](crate::MemberList) names the observers.
//! - A member that is added or promoted while [`VOTERS_MAX`] members vote becomes an observer.
//! - The leader gives an observer a vote that is free, or the vote of a member that it has not
//!   heard for [`VoteConfig::replace_after`] (`node/group/votes.rs`). That member becomes an
//!   observer. Only the list changes at first. Consensus follows it by a joint configuration, as
//!   always.
//! - All this needs [`Level::OBSERVERS`](crate::Level::OBSERVERS). The leader raises the level when
//!   the cluster grows beyond five members and all of them read it. Before that, each member votes.
//! - All founders of a cluster vote at first, because older programs may be among them. In a larger
//!   cluster their [maintenance](crate::maintenance) then proposes [`VoteChange::Limit`]. Without
//!   that, the voters of a larger cluster keep their votes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::Index;

use crate::codec::variants;
use crate::{ListedMember, MemberList};

pub use crate::membership::VOTERS_MAX;

/// The settings of a leader's care for the votes. Begin with the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VoteConfig {
    /// A voter that one leader has not heard for this time gives its vote to an observer. A time
    /// below the longest election timeout counts as that.
    pub replace_after: Duration,
    /// A known bug, switched on by tests: any observer gets a vote, whatever its log has.
    #[doc(hidden)]
    pub ignores_log: bool,
}

impl Default for VoteConfig {
    fn default() -> Self {
        VoteConfig { replace_after: Duration::from_secs(5 * 60), ignores_log: false }
    }
}

/// A change of the votes. One that does not fit the list of members has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum VoteChange {
    /// Only raises the format level, so that the next change of the members can make an observer.
    Begin,
    /// Turns all voters except the named ones into observers, if more than [`VOTERS_MAX`] vote.
    Limit {
        /// The members that founded the cluster, for the case that there is no list yet.
        founders: BTreeMap<NodeId, ListedMember>,
        /// The [`VOTERS_MAX`] members that keep their votes.
        voters: BTreeSet<NodeId>,
    },
    /// Takes the vote from one member, gives a vote to another, or does both.
    Move {
        /// The version of the list that the leader saw. At any other version the move has no
        /// effect.
        version: Index,
        /// The voter that becomes an observer; `None` for a free vote.
        from: Option<NodeId>,
        /// The observer that becomes a voter; `None` to leave the vote free.
        to: Option<NodeId>,
    },
}

variants!(VoteChange { 0 => Begin, 1 => Limit { founders, voters }, 2 => Move { version, from, to } });

impl VoteChange {
    /// The list after this change by the entry at `index`; `None` if it has no effect.
    pub(crate) fn applied_to(self, list: Option<&MemberList>, index: Index) -> Option<MemberList> {
        let mut list = match self {
            VoteChange::Begin => return None,
            VoteChange::Limit { founders, voters: kept } => {
                let mut list = list.cloned().unwrap_or_else(|| MemberList::founded(founders));
                let voters: BTreeSet<NodeId> = list.voters().collect();
                let fits = voters.len() > VOTERS_MAX && kept.len() == VOTERS_MAX && kept.is_subset(&voters);
                if !fits {
                    return None;
                }
                list.observers.extend(voters.difference(&kept));
                list
            }
            VoteChange::Move { version, from, to } => {
                let mut list = list.filter(|list| list.version == version)?.clone();
                let voters = list.voters().count();
                // There must be a vote to move: that of a voter who is not the only one, or a free
                // one.
                let has_vote = match from {
                    Some(from) => voters > 1 && list.voters().any(|voter| voter == from),
                    None => voters < VOTERS_MAX,
                };
                let is_observer = to.is_none_or(|to| list.observers.contains(&to));
                if !has_vote || !is_observer {
                    return None;
                }
                if let Some(to) = to {
                    list.observers.remove(&to);
                }
                if let Some(from) = from {
                    list.observers.insert(from);
                }
                list
            }
        };
        list.version = index;
        Some(list)
    }
}
