//! The cluster's own replicated state: the raised alarms, and the comparison of replicas.
//!
//! # Alarms
//! As in etcd: a member raises `NoSpace` when its store has reached the quota, and then all members
//! refuse operations that make stores grow. `Corrupt` says that a member's keys differ from those
//! of the others. An alarm is an entry of the log, so that all members know it, and is active until
//! it is lowered. Each member's [maintenance](crate::maintenance) enforces its restrictions.
//!
//! # Comparison
//! Replicas apply the same entries, so their data is the same. A fault of a disk, of memory or of
//! this program could make them diverge, and nothing else would show it. So a member requests a
//! comparison from time to time. This is an entry of the log: each member hashes its keys as of
//! that entry, and proposes the hash as an entry, too. All members then reach the same conclusion
//! from the hashes: a member that differs from the majority gets the alarm `Corrupt`. Without a
//! majority the alarm names the id 0, which no member has, as in etcd, because the wrong member
//! cannot be identified. In a divided keyspace this is done for each shard
//! ([`ShardComparison`](crate::shard_map::ShardComparison)).

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::mvcc::Revision;

use crate::Level;
use crate::codec::{record, variants};

/// A request for an alarm beyond so many is ignored. There is room for both kinds at each possible
/// member and at the id 0.
const ALARMS_MAX: usize = 256;

/// The trouble that an alarm reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum AlarmKind {
    /// A member's store has reached its quota, or its disk is nearly full.
    NoSpace,
    /// A member's keys differ from those of the others.
    Corrupt,
}

/// A condition of one member that restricts the cluster until it is lowered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Alarm {
    /// The member that it concerns; 0 if that is unknown.
    pub member: NodeId,
    /// What is wrong with that member.
    pub kind: AlarmKind,
}

/// A change of the [`ClusterState`]. It does not alter the members;
/// [`MembershipChange`](crate::MembershipChange) does that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberChange {
    /// Raise an alarm.
    Raise(Alarm),
    /// Lower an alarm.
    Lower(Alarm),
    /// Compare all replicas as they are now. An unfinished comparison is abandoned.
    Compare,
    /// The hash of this member's keys for the current comparison.
    Compared {
        /// The entry that requested the comparison.
        at: Index,
        /// As [`View::hash_kv`](synod_storage::mvcc::View::hash_kv) gives it for the comparison's
        /// revision.
        hash: u64,
    },
}

/// The cluster's own replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct ClusterState {
    /// The format level that is needed to read the log and the store.
    pub level: Level,
    /// The active alarms.
    pub alarms: BTreeSet<Alarm>,
    /// The newest comparison.
    pub comparison: Option<Comparison>,
}

/// A comparison of replicas.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Comparison {
    /// The entry that requested it.
    pub at: Index,
    /// The newest revision at that entry.
    pub revision: Revision,
    /// The compacted revision at that entry. A member that has compacted further since cannot take
    /// part.
    pub compacted: Revision,
    /// The hashes that are known. In a divided keyspace they only show which members have answered.
    pub hashes: BTreeMap<NodeId, u64>,
}

// The level has no bytes here. The store keeps it with the last applied entry (`metadata.rs`).
record!(ClusterState { level as skipped, alarms, comparison });
record!(Comparison { at, revision, compacted, hashes });
record!(Alarm { member, kind });
variants!(AlarmKind { 1 => NoSpace, 2 => Corrupt });
variants!(MemberChange { 0 => Raise(alarm), 1 => Lower(alarm), 2 => Compare, 3 => Compared { at, hash } });

impl ClusterState {
    /// Applies a change that the member `origin` has proposed. `now` makes the empty comparison
    /// that would begin at this entry.
    pub(crate) fn change(
        &mut self,
        change: MemberChange,
        origin: NodeId,
        voters: &BTreeSet<NodeId>,
        now: impl FnOnce() -> Comparison,
    ) {
        match change {
            MemberChange::Raise(alarm) => {
                if self.alarms.len() < ALARMS_MAX {
                    self.alarms.insert(alarm);
                }
            }
            MemberChange::Lower(alarm) => {
                self.alarms.remove(&alarm);
            }
            MemberChange::Compare => self.comparison = Some(now()),
            MemberChange::Compared { at, hash } => {
                let Some(comparison) = &mut self.comparison else { return };
                if comparison.at != at {
                    return;
                }
                comparison.hashes.insert(origin, hash);
                let wrong = different(&comparison.hashes, voters);
                self.raise_corrupt(wrong);
            }
        }
    }

    pub(crate) fn raise_corrupt(&mut self, members: impl IntoIterator<Item = NodeId>) {
        self.alarms.extend(members.into_iter().map(|member| Alarm { member, kind: AlarmKind::Corrupt }));
    }
}

/// The members whose hashes differ from the one that a majority of the `voters` has. Without such a
/// majority, the list has only the id 0 if all voters have answered, and is empty until then.
pub(crate) fn different(hashes: &BTreeMap<NodeId, u64>, voters: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
    for hash in voters.iter().filter_map(|voter| hashes.get(voter)) {
        *votes.entry(*hash).or_default() += 1;
    }

    let majority = votes.iter().find(|(_, votes)| **votes * 2 > voters.len());
    if let Some((right, _)) = majority {
        return hashes.iter().filter(|(_, hash)| *hash != right).map(|(member, _)| *member).collect();
    }
    let have_all_answered = votes.values().sum::<usize>() == voters.len();
    if have_all_answered { vec![NodeId(0)] } else { Vec::new() }
}
