//! The replicated state of the cluster itself: its members, its alarms, and the *comparison* of the
//! members' hashes, which finds corrupt stores. Each change is also written to the store's
//! metadata.

use std::collections::BTreeMap;

use synod_machine::NodeId;
use synod_raft::{Index, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{Store, StoreError};

use crate::codec::{Codec, decode_stored};
use crate::metadata::{self, META_CLUSTER, META_MEMBERS, META_MEMBERSHIP};
use crate::replica::failure::expect_engine;
use crate::shard_map::{META_COMPARISON, ShardComparison};
use crate::{
    Alarm, AlarmKind, Attributes, ClusterState, Comparison, Level, MemberChange, MemberList,
    MembershipAction, MembershipChange, MembershipRefusal, VoteChange,
};

pub(in crate::replica) struct Cluster {
    /// The format level, the alarms and the comparison.
    pub status: ClusterState,
    /// Counts changes of the members: of the list, of attributes and of the configuration.
    pub members_changed: u64,
    /// What each member has published about itself. A member that is missing has not started yet.
    attributes: BTreeMap<NodeId, Attributes>,
    list: Option<MemberList>,
}

impl Default for Cluster {
    fn default() -> Self {
        Cluster {
            status: ClusterState::default(),
            members_changed: 1,
            attributes: BTreeMap::new(),
            list: None,
        }
    }
}

impl Cluster {
    /// Reads all but the format level, which is stored with the position in the log.
    pub fn load<K: Kv>(&mut self, store: &Store<K>) -> Result<(), StoreError> {
        let stored = decode_stored(store.meta(META_CLUSTER)?, "alarms")?.unwrap_or_default();
        self.status = ClusterState { level: self.status.level, ..stored };
        self.attributes = metadata::by_member(decode_stored(store.meta(META_MEMBERS)?, "members")?);
        self.list = decode_stored(store.meta(META_MEMBERSHIP)?, "listed members")?;
        self.members_changed += 1;
        Ok(())
    }

    /// The list of members; `None` if it never changed since the cluster was founded.
    pub fn list(&self) -> Option<&MemberList> {
        self.list.as_ref()
    }

    pub fn list_version(&self) -> Option<Index> {
        self.list().map(|list| list.version)
    }

    pub fn attributes(&self) -> &BTreeMap<NodeId, Attributes> {
        &self.attributes
    }

    /// Whether a member was removed.
    pub fn is_former(&self, member: NodeId) -> bool {
        self.list().is_some_and(|list| list.is_former(member))
    }

    /// Whether a member is a learner, or is not listed.
    pub fn is_learner(&self, member: NodeId) -> bool {
        self.list().is_some_and(|list| list.members.get(&member).is_none_or(|listed| listed.is_learner))
    }

    pub fn is_corrupt(&self, member: NodeId) -> bool {
        self.status.alarms.contains(&Alarm { member, kind: AlarmKind::Corrupt })
    }

    pub fn publish<K: Kv>(&mut self, store: &mut Store<K>, attributes: Attributes) {
        // A removed member may have published them before it learned of its removal.
        if !self.is_former(attributes.member) {
            self.attributes.insert(attributes.member, attributes);
            self.store_attributes(store);
        }
    }

    pub fn change_list<K: Kv>(
        &mut self,
        store: &mut Store<K>,
        index: Index,
        change: MembershipChange,
        learners_max: usize,
    ) -> Result<(), MembershipRefusal> {
        // A forced member is to be the only one, although its log may have its own removal. Older
        // programs do not take that removal back, and all members must compute the same list. So
        // this applies only once no older program is left.
        if let (MembershipAction::Retain(id), Some(list)) = (&change.action, &mut self.list)
            && let Some(member) = change.founders.get(id)
            && self.status.level >= Level::CALLERS
        {
            list.readmit(*id, member.clone());
        }

        let has_started = |id| self.attributes.contains_key(&id);
        let list =
            MemberList::changed(self.list(), index, change, self.status.level, learners_max, has_started)?;

        // No member would lower the alarms of a removed member.
        let alarms = self.status.alarms.len();
        self.status.alarms.retain(|alarm| !list.is_former(alarm.member));
        if self.status.alarms.len() < alarms {
            store.set_meta(META_CLUSTER, Some(self.status.to_bytes()));
        }
        self.attributes.retain(|member, _| !list.is_former(*member));
        self.store_attributes(store);
        self.store_list(store, list);
        Ok(())
    }

    pub fn change_votes<K: Kv>(&mut self, store: &mut Store<K>, index: Index, change: VoteChange) {
        if let Some(list) = change.applied_to(self.list(), index) {
            self.store_list(store, list);
        }
    }

    /// Raises or lowers an alarm, or continues a comparison, by the entry at `point`. `change` is
    /// `None` if the entry does not count. Then the state is only stored again.
    pub fn change<K: Kv>(
        &mut self,
        store: &mut Store<K>,
        point: &SnapshotMeta,
        origin: NodeId,
        change: Option<MemberChange>,
    ) {
        let revision = store.revision();
        let compacted = store.compacted();
        // The comparison that begins here, if the entry requests one.
        let now = || Comparison { at: point.index, revision, compacted, hashes: BTreeMap::new() };
        if let Some(change) = change {
            self.status.change(change, origin, &point.configuration.voters, now);
        }
        self.store_status(store);
    }

    /// Adds the sums of the member `origin` to the comparison of a divided keyspace that the entry
    /// `at` has requested. Each sum comes with the rank of its shard.
    pub fn compare_shards<K: Kv>(
        &mut self,
        store: &mut Store<K>,
        origin: NodeId,
        at: Index,
        sums: &[(u32, u64)],
    ) {
        let stored = expect_engine(store.meta(META_COMPARISON));
        if let Some(mut shards) = expect_engine(ShardComparison::decode_for(stored, at))
            && let Some(comparison) = &mut self.status.comparison
            && comparison.at == at
        {
            // The hash is a placeholder, which only shows that this member has answered.
            comparison.hashes.insert(origin, 0);
            self.status.raise_corrupt(shards.add(origin, sums));
            store.set_meta(META_COMPARISON, Some(shards.to_bytes()));
            self.store_status(store);
        }
    }

    /// Stores the alarms and the comparison.
    fn store_status<K: Kv>(&mut self, store: &mut Store<K>) {
        // A removed member may raise its alarm again before it ends. Older programs keep that
        // alarm, and all replicas must have the same.
        if self.status.level >= Level::CALLERS
            && let Some(list) = &self.list
        {
            self.status.alarms.retain(|alarm| !list.is_former(alarm.member));
        }
        store.set_meta(META_CLUSTER, Some(self.status.to_bytes()));
    }

    fn store_list<K: Kv>(&mut self, store: &mut Store<K>, list: MemberList) {
        store.set_meta(META_MEMBERSHIP, Some(list.to_bytes()));
        self.list = Some(list);
        self.members_changed += 1;
    }

    fn store_attributes<K: Kv>(&mut self, store: &mut Store<K>) {
        store.set_meta(META_MEMBERS, Some(metadata::encode_members(&self.attributes)));
        self.members_changed += 1;
    }
}
