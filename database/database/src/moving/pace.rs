//! Notices a copy that does not keep pace with a source that answers.
//!
//! The leader repeats this check while the cluster follows. A *unit* of time is one election
//! timeout.

use std::time::Duration;

use super::host::{Host, MoveError, propose, within};
use super::leader::Leader;
use crate::move_state::Step;

/// The units of time for which the clients of a live migration may wait for the copy. Their
/// requests fail after seven.
const CLIENT_WAIT_UNITS: u32 = 4;
/// The units of time by which a standby may be behind, as in the Prometheus alert.
const STANDBY_LAG_UNITS: u32 = 10;

impl<H: Host> Leader<'_, H> {
    /// Fails if a standby is far behind. A live migration goes back to the phase `Copying` instead,
    /// in which the members pass all requests on to etcd until the copy has caught up.
    pub async fn keep_pace(&self) -> Result<(), MoveError> {
        let units = if self.is_standby() { STANDBY_LAG_UNITS } else { CLIENT_WAIT_UNITS };
        let limit = self.host.config().unit * units;
        // The other tasks report a source that is silent, or has parted.
        if !self.is_behind_by(limit).await.unwrap_or(false) {
            return Ok(());
        }
        let text = format!("the copy is more than {limit:?} behind {}", self.name());
        if self.is_standby() {
            return Err(MoveError::Unavailable(text));
        }
        let reason = format!("{text}, so all requests are passed on until it has caught up");
        match propose(self.host, self.progress()?.state.epoch, &[Step::FallBehind(reason)]).await {
            // A member of 0.1.4 does not know this step.
            Err(error) if error.is_transient() => Err(MoveError::Unavailable(text)),
            result => result,
        }
    }

    /// Whether the copy needs longer than `limit` to reach the source's present revision.
    async fn is_behind_by(&self, limit: Duration) -> Result<bool, MoveError> {
        let revision = self.source_revision().await?;
        match within(self.host, "catching up", limit, self.reach(revision)).await {
            // The source must still answer. If it is lost, the copy should stay in `Following`,
            // which is the better phase for a forced switch.
            Err(error) if error.is_transient() => self.source_revision().await.map(|_| true),
            reached => reached.map(|()| false),
        }
    }
}
