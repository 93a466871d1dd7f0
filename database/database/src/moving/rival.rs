//! Tells the operator of a second cluster that may take changes after a forced switch.
//!
//! After a forced switch, the leader goes on calling the address of its lost primary. It fences
//! only a primary that has the cluster id that it knows, and no fence of another standby. Any other
//! cluster at that address is a *rival*. It may be unrelated, or may be the one that should lead,
//! so neither cluster is stopped.

use super::host::{Exchange, Host, MoveError, Source as _};
use super::leader::Leader;
use super::primary::TAKEN_OVER;
use super::standby::is_fence_by_hand;

const OTHER_ID: &str = "a cluster with another id answers at --follow, and may take changes too. If it is the old \
     primary, stop it or run `synod move fence` there. Otherwise restart this cluster with a --follow at which \
     nothing listens";
const OTHER_STANDBY: &str = "another standby has taken over from the primary too, so both may take changes. Stop \
     one of them, after you have saved what you need from it";

impl<H: Host> Leader<'_, H> {
    /// Fails if there is a rival, with the warning for the operator. The call is also a sign of
    /// life, which keeps a primary that an operator has fenced from being forced to lead again.
    pub async fn look_for_rival(&self) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        // Equal hashes show that the primary is back and follows this cluster. And a fenced cluster
        // takes no changes itself.
        if !state.may_have_unfenced_primary() || state.equal.is_some() || state.is_fenced() {
            return Ok(());
        }
        let Ok(status) = self.source().status().await else { return Ok(()) };
        let rival = match self.source().exchange(Exchange::sign_of_life(state.id)).await {
            Err(error) if is_fence_by_hand(&error) => return Ok(()),
            Err(MoveError::Obstacle(text)) if text == TAKEN_OVER => OTHER_STANDBY,
            _ if status.cluster_id != self.progress()?.state.cluster_id => OTHER_ID,
            _ => return Ok(()),
        };
        Err(MoveError::Obstacle(rival.to_owned()))
    }
}
