//! Follows changes of the members: passes the peers and their addresses to the transport, and saves
//! the members in the data directory for the next start. A member that was removed ends, and its
//! directory records the reason.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_datadir::StartError;
use synod_datadir::membership::{self, Membership};
use synod_machine::NodeId;

use super::votes;
use crate::engine::handle::MemberHandle;
use crate::engine::state::members::MembersState;
use crate::engine::state::retries::Work;

/// A removed member serves this much longer, so that the client that removed it gets an answer.
const FAREWELL: Duration = Duration::from_secs(1);
/// The pause after a failure to save the members.
const SAVE_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Follows the members until the member stops.
pub async fn run(handle: MemberHandle) {
    let members = &handle.shared.members;
    let me = NodeId(handle.config.member_id);
    let mut changes = members.state.subscribe();
    let mut removal_reported = members.removal_reported.subscribe();
    let mut saver = Saver::new(&handle);
    let mut last_state = members.state();
    loop {
        let state = Arc::clone(&changes.borrow_and_update());
        votes::report(&handle, &last_state, &state);
        last_state = Arc::clone(&state);
        let is_removed = state.has_left(me) || *removal_reported.borrow_and_update();
        update_transport(&handle);
        if let Some(list) = &state.list {
            handle.shared.lives.record().guard.forget(|id| list.is_former(id));
        }
        saver.save_if_due(&handle, &state, is_removed).await;

        if is_removed {
            // Start scripts wait for these words of etcd.
            tracing::warn!("the member has been permanently removed from the cluster");
            tokio::time::sleep(FAREWELL).await;
            let path = handle.config.data_dir.clone();
            handle.shared.fail(StartError::Removed { path }.to_string());
            return;
        }
        tokio::select! {
            _ = changes.changed() => {}
            _ = removal_reported.changed() => {}
            () = tokio::time::sleep(SAVE_AGAIN_AFTER), if saver.has_failed => {}
        }
    }
}

/// Tells the transport which peers are removed, and where the others are.
fn update_transport(handle: &MemberHandle) {
    let Some(transport) = handle.transport.upgrade() else { return };
    let members = &handle.shared.members;
    let removed: Vec<u64> = members.with_peers(|peers| peers.removed().map(|id| id.0).collect());
    transport.set_removed(removed);
    transport.set_plain_peers(members.plain_peers());
    transport.set_peers(members.peers(&handle.config));
}

/// Keeps the members in the data directory up to date.
struct Saver {
    /// The log index of the members that the directory had at the start. After a crash the store
    /// may be behind it, and the older lists that it applies again must not be saved.
    index_at_start: u64,
    /// The members that this task has saved last.
    saved: Option<Membership>,
    /// Whether the last attempt has failed. Only the first failure of a series is logged.
    has_failed: bool,
}

impl Saver {
    fn new(handle: &MemberHandle) -> Saver {
        let found = Membership::read(&handle.config.data_dir).ok().flatten();
        Saver { index_at_start: found.map_or(0, |found| found.index), saved: None, has_failed: false }
    }

    /// Saves the present members if they have changed. A member that `is_removed` saves a list
    /// without itself.
    async fn save_if_due(&mut self, handle: &MemberHandle, state: &MembersState, is_removed: bool) {
        let mut membership = handle.describe_members();
        if is_removed {
            membership.members.retain(|member| member.id != handle.config.member_id);
            // The index 0 stands for the first members, which are not saved here.
            membership.index = membership.index.max(1);
        }
        // While consensus still has a member that the list has dropped, a majority may need it. So
        // the list is not saved yet, or a restart would forget that member, which may be this one.
        let may_replace = is_removed || (membership.index >= self.index_at_start && !state.has_leaving());
        let is_due = membership.index > 0 && may_replace && self.saved.as_ref() != Some(&membership);

        let result = if is_due { save(handle, membership.clone()).await } else { Ok(()) };
        handle.shared.retries.note(Work::Members, &result, Instant::now());
        match &result {
            Ok(()) if is_due => self.saved = Some(membership),
            Err(error) if !self.has_failed => {
                tracing::error!(%error, "cannot save the members for the next start; trying again");
            }
            _ => {}
        }
        self.has_failed = result.is_err();
    }
}

async fn save(handle: &MemberHandle, membership: Membership) -> Result<(), StartError> {
    let directory: PathBuf = handle.config.data_dir.join("member");
    let saving = tokio::task::spawn_blocking(move || membership::replace(&directory, &membership));
    // The task is cancelled only when the process ends.
    saving.await.unwrap_or(Ok(()))
}
