//! How a member answers until it has *joined*: between its start and its first linearizable read.
//!
//! etcd answers no client in that time. Its clients therefore take "no leader" as final, and any
//! revision in a status as one that the member has caught up to. A member of Synod does answer,
//! because an operator needs it most when it finds no leader. So those two answers wait.

use std::time::{Duration, Instant};

use super::MemberHandle;
use crate::member_api::{MemberApi as _, RequestError};

/// How long a call waits for the member to join, in election timeouts. Then its client had better
/// try another member.
const JOIN_WAIT_ELECTIONS: u32 = 3;
/// The longest such wait. etcdctl gives up after 5 s.
const JOIN_WAIT_MAX: Duration = Duration::from_secs(3);

impl MemberHandle {
    /// Waits a few seconds at most for the member to join. A recovering member does not wait: that
    /// may take long, so its clients should go to another member at once.
    pub(super) async fn wait_unless_recovering(&self) {
        if !self.shared.recovery.is_recovering() {
            self.wait_to_join_since(Instant::now()).await;
        }
    }

    /// Checks that the member may show its revision in a status, and waits a few seconds at most
    /// for that. See [`MemberApi::check_revision`](crate::member_api::MemberApi::check_revision).
    pub(super) async fn vouch_for_revision(&self) -> Result<(), RequestError> {
        if self.has_joined() {
            return Ok(());
        }
        let has_leader = || self.position().leader.is_some();
        // Without a leader, the wait counts from the member's start. So a member that has found
        // none for long does not keep its operator waiting.
        let since = if has_leader() { Instant::now() } else { self.shared.inspection.began };
        self.wait_to_join_since(since).await;
        // If the member has still not joined and has a leader, it is catching up, so it refuses.
        // One without a leader answers, unless its store may lack data that was written before it
        // got its directory (`is_new`), or that it has shown before a crash (`may_be_behind`).
        let is_behind = has_leader() || self.shared.members.is_new() || self.shared.freshness.may_be_behind();
        // A status that reports a loss of data misleads nobody, and has the operator's advice.
        let is_refused = is_behind && !self.has_joined() && self.losses().is_empty();
        if is_refused { Err(RequestError::NotJoined) } else { Ok(()) }
    }

    /// Waits until the member has joined or stopped, but no longer than the limit from `since` on.
    async fn wait_to_join_since(&self, since: Instant) {
        let deadline = since + (self.config.election * JOIN_WAIT_ELECTIONS).min(JOIN_WAIT_MAX);
        tokio::select! {
            () = self.shared.freshness.first_confirmation() => {}
            () = tokio::time::sleep_until(deadline.into()) => {}
            () = self.stopped() => {}
        }
    }
}
