//! Tells the operator of a second cluster that may take changes after a forced switch.
//!
//! A standby fences only a primary that has its id and no other fence. Any other cluster at that
//! address may be unrelated or may be the right one, so neither is stopped.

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
    /// Fails if there is such a cluster. The call is also a sign of life, which keeps a primary
    /// with a fence by hand from leading again.
    pub async fn look_for_rival(&self) -> Result<(), MoveError> {
        let state = self.progress()?.state;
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
