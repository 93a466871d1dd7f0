//! Answers a standby, and refuses clients while that has fenced this cluster.

use synod_database::move_state::Phase;
use synod_database::moving::{Exchange, FENCED, Host as _, MoveError, Primary};
use synod_database::node::Refusal;
use tonic::Code;

use super::{MemberHandle, MoveHost, refused};
use crate::engine::background;
use crate::member_api::{Consistency, RequestError};

fn fenced() -> RequestError {
    MoveError::Obstacle(FENCED.to_owned()).into()
}

impl MemberHandle {
    /// A linearizable read checks this after its read index, and before it takes its view.
    pub(super) fn check_fence(&self) -> Result<(), RequestError> {
        if self.shared.moving.is_fenced() { Err(fenced()) } else { Ok(()) }
    }

    pub(super) fn error_for(&self, refusal: Refusal) -> RequestError {
        // The fence may be gone again by now.
        if refusal == Refusal::Moving && !self.shared.moving.is_active() {
            fenced()
        } else {
            refused(refusal)
        }
    }

    pub(super) async fn answer_standby(&self, request: Exchange) -> Result<Primary, RequestError> {
        self.shared.alarms.check_read()?;
        if self.shared.moving.is_active() && self.shared.moving.phase() == Phase::Idle {
            // A new standby at a lost primary's address must not get the fence of that one.
            return Err(
                MoveError::Obstacle("the primary is about to follow another cluster".to_owned()).into()
            );
        }
        let (host, view) = (MoveHost(self), self.view(Consistency::Linearizable).await?);
        request.receive(&*view, |changes| host.propose(changes)).await.map_err(|error| match error {
            MoveError::Unavailable(_) | MoveError::Outdated => {
                RequestError::Status(Code::Unavailable.into(), format!("synod: {error}"))
            }
            error => error.into(),
        })?;
        let view = self.shared.view()?;
        if !request.wants_hash && !request.wants_history() {
            return Ok(request.answer(&*view)?);
        }
        let answer = background::run("synod-hash", move || request.answer(&*view)).await?;
        Ok(answer
            .ok_or_else(|| RequestError::Internal("the answer to the standby has failed".to_owned()))??)
    }
}
