//! Hands leadership to another member: when this one stops or stalls.

use std::time::Duration;

use synod_database::{Command, raft};
use synod_machine::NodeId;

use super::inputs::{ClientCommand, CoreInput};
use super::requests::MemberBackend;

/// How long a stopping leader waits for its successor.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);

impl MemberBackend {
    pub(super) fn leads(&self) -> bool {
        self.shared.raft_status().role == raft::Role::Leader
    }

    /// The other members that can lead.
    fn other_voters(&self) -> impl Iterator<Item = u64> + use<> {
        let me = self.config.member_id;
        let mut voters = self.shared.members.state().voters(&self.config);
        voters.retain(|id| id.0 != me && !self.shared.recovery.has_lost_data(*id));
        voters.into_iter().map(|id| id.0)
    }

    /// The reachable voter with the most room in its queue; `None` unless this member leads.
    fn successor(&self) -> Option<NodeId> {
        if !self.leads() {
            return None;
        }
        let transport = self.transport.upgrade()?;
        let reachable =
            self.other_voters().map(|id| (transport.credit(id).bytes, id)).filter(|(credit, _)| *credit > 0);
        reachable.max().map(|(_, id)| NodeId(id))
    }

    /// Waits until a successor leads, or [`HANDOVER_TIMEOUT`] is over: then the others elect one.
    pub(super) async fn hand_over(&self) {
        if let Some(successor) = self.successor() {
            let handover = self.command(Command::Transfer(successor));
            let _ = tokio::time::timeout(HANDOVER_TIMEOUT, handover).await;
        }
    }

    /// Offers leadership to a successor without waiting for it.
    pub(super) fn offer_leadership(&self) {
        let Some(successor) = self.successor() else { return };
        let to = self.shared.members.state().describe(&self.config, successor.0);
        let command = ClientCommand { command: Command::Transfer(successor), waiter: None };
        self.shared.core.enqueue([CoreInput::Client(command)]);
        tracing::warn!("offering leadership to {to}, because this member is stalled");
    }
}
