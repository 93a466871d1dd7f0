//! The methods of [`Replica`] by which its driver reads the state as of the last applied entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_machine::NodeId;
use synod_raft::SnapshotMeta;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{Revision, StoreError, View};

use super::Replica;
use crate::auth::AuthState;
use crate::move_state::MoveState;
use crate::session::Sessions;
use crate::{Answer, Attributes, ClusterState, MemberList, Query, query};

impl<K: Kv> Replica<K> {
    /// The member whose clients this replica answers.
    pub fn node(&self) -> NodeId {
        self.base.state.config.me
    }

    /// A snapshot of the store for readers, which later entries do not change.
    pub fn view(&self) -> View<K::Snapshot> {
        self.base.state.store.view()
    }

    /// Answers a query from the current state. Also returns the revision of that state.
    pub fn answer(&self, query: &Query) -> (Revision, Result<Answer, StoreError>) {
        query::answer(&self.view(), query)
    }

    /// The newest revision of the store.
    pub fn revision(&self) -> Revision {
        self.base.state.store.revision()
    }

    /// The store's compacted revision: the oldest that can be read.
    pub fn compacted(&self) -> Revision {
        self.base.state.store.compacted()
    }

    /// The last entry that was applied.
    pub fn point(&self) -> &SnapshotMeta {
        &self.base.state.point
    }

    /// The sessions, to compare replicas.
    pub fn sessions(&self) -> &Sessions {
        &self.base.state.sessions
    }

    /// The users and roles as of the last applied entry.
    pub fn auth(&self) -> &AuthState {
        &self.base.state.auth
    }

    /// The state of the move from another cluster. Each change of it makes a new `Arc`.
    #[doc(hidden)]
    pub fn move_state(&self) -> &Arc<MoveState> {
        &self.base.state.moving
    }

    /// The format level, the alarms and the comparison of replicas.
    pub fn cluster(&self) -> &ClusterState {
        &self.base.state.cluster.status
    }

    /// The list of members; `None` if it never changed since the cluster was founded.
    pub fn member_list(&self) -> Option<&MemberList> {
        self.base.state.cluster.list()
    }

    /// The attributes that the members have published.
    pub fn attributes(&self) -> &BTreeMap<NodeId, Attributes> {
        self.base.state.cluster.attributes()
    }

    /// A number that changes whenever the list, the attributes or the applied configuration may
    /// have changed.
    pub fn members_changed(&self) -> u64 {
        self.base.state.cluster.members_changed
    }

    /// Whether a change that this member proposed before its start can still take effect. The
    /// first change of the present start ends that.
    pub(crate) fn admits_old_changes(&self) -> bool {
        let state = &self.base.state;
        state.boot > 1 && state.sessions.boot(state.config.me) < state.boot
    }
}
