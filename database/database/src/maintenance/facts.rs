//! What the maintenance knows of a replica.

use std::collections::BTreeSet;

use synod_machine::NodeId;
use synod_raft::Configuration;
use synod_storage::kv::Kv;

use super::MaintenanceFlaw;
use crate::quota::Quota;
use crate::replica::Replica;
use crate::shard_map::ShardMap;
use crate::{Alarm, AlarmKind, ClusterState, MemberList};

/// A copy of the part of a replica's state that seldom changes: alarms, members and shards. Other
/// threads can decide by it while the replica goes on.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub(super) me: NodeId,
    pub(super) quota: Quota,
    pub(super) cluster: ClusterState,
    /// The list of members; `None` if they have not changed since the cluster was founded.
    pub(super) list: Option<MemberList>,
    /// The configuration of consensus at the last applied entry.
    pub(super) configuration: Configuration,
    pub(super) map: ShardMap,
    /// Whether a change that this member proposed before its start can still take effect.
    pub(super) admits_old_changes: bool,
    /// A number that changes whenever `list` or `configuration` may have changed.
    members_changed: u64,
}

impl Facts {
    /// The facts of a replica.
    pub fn of<K: Kv>(replica: &Replica<K>) -> Facts {
        Facts {
            me: replica.node(),
            quota: replica.quota(),
            cluster: replica.cluster().clone(),
            list: replica.member_list().cloned(),
            configuration: replica.point().configuration.clone(),
            map: replica.shard_map().clone(),
            admits_old_changes: replica.admits_old_changes(),
            members_changed: replica.members_changed(),
        }
    }

    /// Whether the replica still has these facts. This is quick.
    pub fn are_current<K: Kv>(&self, replica: &Replica<K>) -> bool {
        self.members_changed == replica.members_changed()
            && self.admits_old_changes == replica.admits_old_changes()
            && self.map.version == replica.shard_map().version
            && self.cluster == *replica.cluster()
    }

    /// The alarms and the comparison.
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    /// Whether this member answers no reads, because its keys are corrupt.
    pub fn refuses_reads(&self) -> bool {
        self.has_alarm(self.me, AlarmKind::Corrupt)
    }

    /// Whether it also ends watch streams, whose events may be wrong. A corrupt member that is
    /// alone keeps them, as in etcd, because it applies no changes.
    pub fn refuses_watches(&self) -> bool {
        self.refuses_reads() && !self.is_alone()
    }

    pub(super) fn has_alarm(&self, member: NodeId, kind: AlarmKind) -> bool {
        self.cluster.alarms.contains(&Alarm { member, kind })
    }

    pub(super) fn has_any_alarm(&self) -> bool {
        !self.cluster.alarms.is_empty()
    }

    pub(super) fn is_alone(&self) -> bool {
        match &self.list {
            Some(list) => list.members.keys().all(|id| *id == self.me),
            None => self.configuration.members().all(|id| id == self.me),
        }
    }

    /// Whether this member was removed.
    pub(super) fn is_former(&self) -> bool {
        self.list.as_ref().is_some_and(|list| list.is_former(self.me))
    }

    /// The members that vote, or will when consensus has followed the list.
    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        self.list.as_ref().map_or_else(|| self.configuration.voters.clone(), |list| list.voters().collect())
    }

    /// Whether a test has switched this known bug on.
    pub(super) fn has(&self, flaw: MaintenanceFlaw) -> bool {
        self.quota.flaw == Some(flaw)
    }
}
