//! Follows changes of the members: passes the peers and their addresses to the transport, and saves
//! the members in the data directory for the next start. A member that was removed ends, and its
//! directory records the reason.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_database::Survivor;
use synod_database::raft::Term;
use synod_datadir::StartError;
use synod_datadir::membership::{self, KnownMember, Membership};
use synod_machine::NodeId;

use super::members::Members;
use super::requests::MemberBackend;
use super::votes;
use crate::backend::Member;

/// A removed member serves this much longer, so that the client that removed it gets an answer.
const FAREWELL: Duration = Duration::from_secs(1);

impl MemberBackend {
    /// The members as a data directory saves them and as a joining node receives them.
    pub(super) fn describe_members(&self) -> Membership {
        let Members { founders, .. } = &self.shared.members;
        let state = self.shared.members.state();
        let has_directory = |id| self.shared.members.with_peers(|peers| peers.directory(id).is_some());
        let known = |Member { id, name, peer_urls, .. }| {
            let has_started = !name.is_empty() || has_directory(NodeId(id));
            let name = if name.is_empty() { self.config.name_of(id) } else { name };
            KnownMember::new(id, name, peer_urls, has_started)
        };
        let mut membership = Membership::of(&self.config);
        membership.index = state.list.as_ref().map_or(0, |list| list.version.0);
        membership.members = state.all(&self.config).into_iter().map(known).collect();
        membership.founders.clone_from(founders);
        membership
    }

    /// The answer to a process that asks about the cluster on the peer port.
    pub(super) fn introduction(&self) -> String {
        let raft = self.shared.raft_status();
        let view = self.shared.view().ok();
        let survivor =
            view.and_then(|view| Survivor::of(&view, Term(raft.term), raft.last_committed).ok()?);
        self.describe_members().to_text(raft.leader.is_some(), survivor.as_ref())
    }

    async fn save(&self, membership: Membership) {
        let directory: PathBuf = self.config.data_dir.join("member");
        let saving = tokio::task::spawn_blocking(move || membership::replace(&directory, &membership));
        if let Ok(Err(error)) = saving.await {
            tracing::error!(%error, "cannot save the members for the next start");
        }
    }
}

/// Follows the members until the member stops.
pub async fn run(backend: MemberBackend) {
    let (members, me) = (&backend.shared.members, NodeId(backend.config.member_id));
    let (mut changes, mut reported) = (members.state.subscribe(), members.removal_reported.subscribe());

    let mut saved = None;
    // After a crash the store may be behind the directory.
    let known = Membership::read(&backend.config.data_dir).ok().flatten().map_or(0, |known| known.index);
    let mut last_state = members.state();
    loop {
        let state = Arc::clone(&changes.borrow_and_update());
        votes::report(&backend, &last_state, &state);
        last_state = Arc::clone(&state);
        let is_removed = state.has_left(me) || *reported.borrow_and_update();
        if let Some(transport) = backend.transport.upgrade() {
            let removed: Vec<u64> = members.with_peers(|peers| peers.removed().map(|id| id.0).collect());
            transport.set_removed(removed);
            transport.set_plain_peers(members.plain_peers());
            transport.set_peers(members.peers(&backend.config));
        }
        if let Some(list) = &state.list {
            backend.shared.lives.record().guard.forget(|id| list.is_former(id));
        }
        let mut membership = backend.describe_members();
        if is_removed {
            membership.members.retain(|member| member.id != me.0);
            membership.index = membership.index.max(1);
        }
        // A restart must not forget a removed member, or this one, while a majority may need it.
        let is_newer = is_removed || (membership.index >= known && !state.has_leaving());
        if membership.index > 0 && is_newer && saved.as_ref() != Some(&membership) {
            backend.save(membership.clone()).await;
            saved = Some(membership);
        }
        if is_removed {
            // Start scripts wait for these words of etcd.
            tracing::warn!("the member has been permanently removed from the cluster");
            tokio::time::sleep(FAREWELL).await;
            let path = backend.config.data_dir.clone();
            return backend.shared.fail(StartError::Removed { path }.to_string());
        }
        tokio::select! {
            _ = changes.changed() => {}
            _ = reported.changed() => {}
        }
    }
}
