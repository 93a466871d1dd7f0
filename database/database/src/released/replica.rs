//! The released replica, which belongs to one of a node's groups.

#![allow(missing_docs, reason = "the items are documented at their successors in `replica`")]

use std::collections::BTreeMap;

use synod_machine::{Mono, NodeId, Output, Worker};
use synod_raft::{self as raft, EntryId, Index, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{Revision, StoreError, View};

use super::node::{GroupBoot, Node, Remembered, writes_of};
use super::types::{Done, GroupId, Job, ROUTER, Write};
use crate::auth::AuthState;
use crate::session::Sessions;
use crate::shard_map::{CopyProgress, Report, ShardMap, SpanSet};
use crate::{
    Answer, Attributes, ClusterState, Flaws, ForceRefusal, ListedMember, MemberList, Query, Replayed,
    ShardingConfig, Survivor, Tally, node, replica,
};

#[derive(Clone, Debug)]
#[deprecated(note = "use `replica::ReplicaConfig`")]
pub struct ReplicaConfig {
    pub me: NodeId,
    pub group: GroupId,
    pub persist_entries: u64,
    pub persist_bytes: usize,
    pub compact_step_changes: usize,
    #[doc(hidden)]
    pub marked_keys_min: u64,
    pub chunk_bytes: usize,
    pub bootstrap: raft::Configuration,
    #[doc(hidden)]
    pub flaws: Flaws,
}

#[deprecated(note = "use `replica::Replica`")]
pub struct Replica<K: Kv> {
    replica: replica::Replica<K>,
    group: GroupId,
}

/// The replicas of a node, by group.
#[deprecated(note = "`replica::Replica` is the worker of a `node::Node`")]
pub struct Replicas<K: Kv> {
    replicas: BTreeMap<GroupId, Replica<K>>,
}

impl ReplicaConfig {
    pub fn new(me: NodeId, group: GroupId, bootstrap: raft::Configuration) -> Self {
        let replica::ReplicaConfig {
            bootstrap,
            persist_entries,
            persist_bytes,
            compact_step_changes,
            marked_keys_min,
            chunk_bytes,
            flaws,
            ..
        } = replica::ReplicaConfig::new(me, bootstrap);
        ReplicaConfig {
            me,
            group,
            persist_entries,
            persist_bytes,
            compact_step_changes,
            marked_keys_min,
            chunk_bytes,
            bootstrap,
            flaws,
        }
    }
}

impl<K: Kv> Replica<K> {
    pub fn open(config: ReplicaConfig, engine: K) -> Result<Self, StoreError> {
        let successor = replica::ReplicaConfig {
            persist_entries: config.persist_entries,
            persist_bytes: config.persist_bytes,
            compact_step_changes: config.compact_step_changes,
            marked_keys_min: config.marked_keys_min,
            chunk_bytes: config.chunk_bytes,
            flaws: config.flaws,
            ..replica::ReplicaConfig::new(config.me, config.bootstrap)
        };
        Ok(Replica { replica: replica::Replica::open(successor, engine)?, group: config.group })
    }

    pub fn boot(&self) -> Result<GroupBoot, StoreError> {
        self.replica.start_state().map(|state| GroupBoot { applied: state.applied, leases: state.leases })
    }

    pub fn remembered(&self) -> Remembered {
        Remembered { level: self.cluster().level, boot: self.sessions().boot(self.node()) }
    }

    pub fn into_engine(self) -> K {
        self.replica.into_engine()
    }

    pub fn work(&mut self, job: Job, out: &mut Output<Node>) {
        self.with_output(out, |replica, out| replica.work(Mono::ZERO, job.into(), out));
    }

    pub fn idle(&mut self, out: &mut Output<Node>) -> bool {
        self.with_output(out, |replica, out| replica.idle(Mono::ZERO, out))
    }

    pub fn replay(&mut self, saved: &[Write], committed: EntryId) -> Replayed {
        self.replica.replay(&self.own(saved), committed)
    }

    pub fn force(&self, saved: &[Write], members: BTreeMap<NodeId, ListedMember>) -> (Vec<Write>, EntryId) {
        self.in_group(self.replica.force_unchecked(&self.own(saved), members))
    }

    pub fn force_with(
        &self,
        saved: &[Write],
        members: BTreeMap<NodeId, ListedMember>,
        survivors: &BTreeMap<NodeId, Survivor>,
    ) -> Result<(Vec<Write>, EntryId), ForceRefusal> {
        self.replica.force(&self.own(saved), members, survivors).map(|forced| self.in_group(forced))
    }

    forward! { replica:
        fn node(&self) -> NodeId;
        fn view(&self) -> View<K::Snapshot>;
        fn answer(&self, query: &Query) -> (Revision, Result<Answer, StoreError>);
        fn revision(&self) -> Revision;
        fn compacted(&self) -> Revision;
        fn point(&self) -> &SnapshotMeta;
        fn sessions(&self) -> &Sessions;
        fn auth(&self) -> &AuthState;
        fn cluster(&self) -> &ClusterState;
        fn member_list(&self) -> Option<&MemberList>;
        fn attributes(&self) -> &BTreeMap<NodeId, Attributes>;
        fn members_changed(&self) -> u64;
        fn size_bytes(&self) -> u64;
        fn watches_behind(&self) -> usize;
        fn is_compacting(&self) -> bool;
        fn is_persisting(&self) -> bool;
        fn has_idle_work(&self) -> bool;
        fn take_tally(&mut self) -> Tally;
        fn take_swept_versions(&mut self) -> u64;
        fn set_sharding(&mut self, config: ShardingConfig);
        fn shard_map(&self) -> &ShardMap;
        fn is_divided(&self) -> bool;
        fn held_keys(&self) -> &SpanSet;
        fn persisted_keys(&self) -> (Index, &SpanSet);
        fn is_clearing(&self) -> bool;
        fn copy_progress(&self) -> Vec<CopyProgress>;
        fn suspend_copies(&mut self, is_suspended: bool);
        fn is_in_touch(&self, member: NodeId) -> bool;
        fn report_of(&self, member: NodeId) -> Option<&Report>;
    }

    /// Runs `work` on the inner replica, and adds its output to `out` in the released types.
    fn with_output<T>(
        &mut self,
        out: &mut Output<Node>,
        work: impl FnOnce(&mut replica::Replica<K>, &mut Output<node::Node>) -> T,
    ) -> T {
        let mut inner = Output::default();
        let result = work(&mut self.replica, &mut inner);
        out.done.extend(inner.done.into_iter().map(|done| Done::from(done).in_group(self.group)));
        out.replies.extend(inner.replies.into_iter().map(|(id, reply)| (id, reply.into())));
        result
    }

    /// The writes of this replica's group, as the inner replica takes them.
    fn own(&self, saved: &[Write]) -> Vec<node::Write> {
        writes_of(self.group, saved).cloned().map(node::Write::Raft).collect()
    }

    /// Converts the result of a forced start to writes of this replica's group.
    fn in_group(&self, (writes, last): (Vec<node::Write>, EntryId)) -> (Vec<Write>, EntryId) {
        (writes.into_iter().map(|write| Write::from(write).in_group(self.group)).collect(), last)
    }
}

impl<K: Kv> From<replica::Replica<K>> for Replica<K> {
    fn from(replica: replica::Replica<K>) -> Self {
        Replica { replica, group: GroupId::default() }
    }
}

impl<K: Kv> From<Replica<K>> for replica::Replica<K> {
    fn from(released: Replica<K>) -> Self {
        released.replica
    }
}

impl<K: Kv> AsRef<replica::Replica<K>> for Replica<K> {
    fn as_ref(&self) -> &replica::Replica<K> {
        &self.replica
    }
}

impl<K: Kv> Replicas<K> {
    pub fn new(replicas: impl IntoIterator<Item = (GroupId, Replica<K>)>) -> Self {
        Replicas { replicas: replicas.into_iter().collect() }
    }

    pub fn get(&self, group: GroupId) -> Option<&Replica<K>> {
        self.replicas.get(&group)
    }

    pub fn get_mut(&mut self, group: GroupId) -> Option<&mut Replica<K>> {
        self.replicas.get_mut(&group)
    }

    pub fn into_inner(self) -> BTreeMap<GroupId, Replica<K>> {
        self.replicas
    }
}

impl<K: Kv> Worker<Node> for Replicas<K> {
    fn work(&mut self, _: Mono, job: Job, out: &mut Output<Node>) {
        let group = if job.group() == ROUTER { GroupId::default() } else { job.group() };
        self.get_mut(group).expect("a group only gives jobs for its own replica").work(job, out);
    }

    fn idle(&mut self, _: Mono, out: &mut Output<Node>) -> bool {
        // Every replica takes its step, even if an earlier one has more to do.
        self.replicas.values_mut().fold(false, |has_more, replica| replica.idle(out) | has_more)
    }
}
