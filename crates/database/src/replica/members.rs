//! The replica's state of the cluster's members.

use std::collections::BTreeMap;

use synod_machine::{NodeId, Output};
use synod_raft::Index;
use synod_storage::kv::Kv;

use super::metadata::{self, META_CLUSTER, META_MEMBERS, META_MEMBERSHIP};
use super::{Replica, expect_engine};
use crate::auth::Caller;
use crate::codec::Codec;
use crate::routing::ToNode;
use crate::shard_map::{META_COMPARISON, ShardComparison};
use crate::{
    Attributes, Comparison, Done, Level, MemberChange, MemberList, MembershipAction, MembershipChange,
    MembershipRefusal, Node, Reply, VoteChange,
};

impl<K: Kv> Replica<K> {
    /// The list of members; `None` if it never changed since the group was founded.
    pub fn member_list(&self) -> Option<&MemberList> {
        self.list.as_ref()
    }

    /// The attributes that the members have published.
    pub fn attributes(&self) -> &BTreeMap<NodeId, Attributes> {
        &self.members
    }

    /// A number that changes whenever the list, the attributes or the applied configuration may
    /// have changed.
    pub fn members_changed(&self) -> u64 {
        self.members_changed
    }

    pub(super) fn publish(&mut self, attributes: Attributes) {
        // A removed member may have published them before it learned of its removal.
        if self.list.as_ref().is_some_and(|list| list.is_former(attributes.member)) {
            return;
        }
        self.members.insert(attributes.member, attributes);
        self.store_attributes();
    }

    pub(super) fn change_list(
        &mut self,
        index: Index,
        change: MembershipChange,
    ) -> Result<(), MembershipRefusal> {
        // Older programs must compute the same list, so this applies only once no older program is
        // left.
        if let (MembershipAction::Retain(id), Some(list)) = (&change.action, &mut self.list)
            && let Some(member) = change.founders.get(id)
            && self.cluster.level >= Level::CALLERS
        {
            list.readmit(*id, member.clone());
        }
        let has_started = |id| self.members.contains_key(&id);
        let is_promotion = matches!(change.action, MembershipAction::Promote(_));
        let list = MemberList::changed(self.list.as_ref(), index, change, self.cluster.level, has_started)?;
        self.tally.promotions += u64::from(is_promotion);
        // No member would lower the alarms of a removed member.
        let alarms = self.cluster.alarms.len();
        self.cluster.alarms.retain(|alarm| !list.is_former(alarm.member));
        if self.cluster.alarms.len() < alarms {
            self.store.set_meta(META_CLUSTER, Some(self.cluster.to_bytes()));
        }
        self.members.retain(|member, _| !list.is_former(*member));
        self.store_attributes();
        self.store_list(list);
        Ok(())
    }

    pub(super) fn change_votes(&mut self, index: Index, caller: &Caller, change: VoteChange) -> Reply {
        if let Err(error) = self.auth.rights(caller).and_then(|rights| rights.all()) {
            return Reply::Denied(error);
        }
        if let Some(list) = change.applied_to(self.list.as_ref(), index) {
            self.store_list(list);
        }
        Reply::Completed
    }

    fn store_list(&mut self, list: MemberList) {
        self.store.set_meta(META_MEMBERSHIP, Some(list.to_bytes()));
        self.list = Some(list);
        self.members_changed += 1;
    }

    /// Raises or lowers an alarm, or continues a comparison.
    pub(super) fn change_cluster(&mut self, index: Index, origin: NodeId, change: MemberChange) {
        let (revision, compacted) = (self.store.revision(), self.store.compacted());
        let now = || Comparison { at: index, revision, compacted, hashes: BTreeMap::new() };
        if self.is_divided() && change == MemberChange::Compare {
            let shards = ShardComparison::new(index, self.shard_map());
            self.store.set_meta(META_COMPARISON, Some(shards.to_bytes()));
        }
        // A member of a divided keyspace may have hashed a part of it.
        if !(self.is_divided() && matches!(change, MemberChange::Compared { .. })) {
            self.cluster.change(change, origin, &self.point.configuration.voters, now);
        }
        self.store_cluster();
    }

    /// Continues a comparison of a divided keyspace.
    pub(super) fn compare_shards(&mut self, origin: NodeId, at: Index, sums: &[(u32, u64)]) -> Reply {
        let stored = expect_engine(self.store.meta(META_COMPARISON));
        if let Some(mut shards) = expect_engine(ShardComparison::decode_for(stored, at))
            && let Some(comparison) = self.cluster.comparison.as_mut().filter(|it| it.at == at)
        {
            comparison.hashes.insert(origin, 0);
            self.cluster.raise_corrupt(shards.add(origin, sums));
            self.store.set_meta(META_COMPARISON, Some(shards.to_bytes()));
            self.store_cluster();
        }
        Reply::Completed
    }

    fn store_cluster(&mut self) {
        // A removed member may raise its alarm again before it ends. Older programs keep that
        // alarm, and all replicas must have the same.
        if let Some(list) = self.list.as_ref().filter(|_| self.cluster.level >= Level::CALLERS) {
            self.cluster.alarms.retain(|alarm| !list.is_former(alarm.member));
        }
        self.store.set_meta(META_CLUSTER, Some(self.cluster.to_bytes()));
    }

    fn store_attributes(&mut self) {
        self.store.set_meta(META_MEMBERS, Some(metadata::encode_members(&self.members)));
        self.members_changed += 1;
    }

    /// Reports to the group which configuration the list requires.
    pub(super) fn report_list(&self, out: &mut Output<Node>) {
        if let Some(list) = &self.list {
            if self.cluster.level >= Level::OBSERVERS {
                let (version, observers) = (list.version, list.observers.clone());
                out.done(ToNode::Observers { version, observers }.into_done());
            }
            let mut configuration = list.configuration();
            if self.config.flaws.removed_voter_counts {
                configuration.voters.extend(&list.removed);
            }
            out.done(Done::Listed { group: self.config.group, configuration });
        }
    }
}
