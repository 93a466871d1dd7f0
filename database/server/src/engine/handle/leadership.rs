//! Hands leadership to another member when this one stops. The node's
//! [detector](synod_database::detector) chooses the successor, and decides about all other
//! handovers by itself.

use std::time::Duration;

use synod_database::node::Command;
use synod_database::raft;
use tokio::sync::oneshot;

use super::MemberHandle;
use crate::engine::state::inputs::CoreInput;

/// How long a stopping leader waits for its successor: two slow syncs, and still a small part of
/// the time that a stop may take.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(2_500);

impl MemberHandle {
    pub(crate) fn leads(&self) -> bool {
        self.shared.raft_status().role == raft::Role::Leader
    }

    /// Hands leadership to a successor, if there is one, and waits until that leads. If
    /// [`HANDOVER_TIMEOUT`] is over first, the others elect a leader after the stop.
    pub(crate) async fn hand_over(&self) {
        let handover = async {
            let (answer, successor) = oneshot::channel();
            self.shared.core.enqueue([CoreInput::Successor(answer)]);
            let successor = successor.await.ok().flatten()?;
            let name = self.shared.members.state().describe(&self.config, successor.0);
            tracing::info!("handing leadership to {name}, because this member is stopping");
            self.command(Command::Transfer(successor)).await.ok()
        };
        let _ = tokio::time::timeout(HANDOVER_TIMEOUT, handover).await;
    }
}
