//! The part of a primary: it answers its standby, and refuses clients while this cluster is fenced.

use synod_database::move_state::Phase;
use synod_database::moving::{Exchange, FENCED, Host as _, MoveError, Primary};
use synod_database::node::Refusal;
use synod_datadir::StoreView;
use synod_storage::mvcc::StoreError;
use tonic::Code;

use super::repair_wait::RepairWait;
use super::{MemberHandle, MoveHost, refused};
use crate::engine::background;
use crate::member_api::{Consistency, RequestError};

fn fenced() -> RequestError {
    MoveError::Obstacle(FENCED.to_owned()).into()
}

impl MemberHandle {
    /// Fails while this cluster is fenced. A linearizable read checks this after its read index, so
    /// that it sees every fence that was committed before it, and before it takes its view.
    pub(super) fn check_fence(&self) -> Result<(), RequestError> {
        if self.shared.moving.is_fenced() { Err(fenced()) } else { Ok(()) }
    }

    /// The error for a command that the node has refused.
    pub(super) fn error_for(&self, refusal: Refusal) -> RequestError {
        // Outside of a move, this refusal stands for a fence. `is_fenced` is not asked, because the
        // fence may be gone again by now.
        if refusal == Refusal::Moving && !self.shared.moving.is_active() {
            fenced()
        } else {
            refused(refusal)
        }
    }

    /// Proposes the steps of a standby's request, such as a fence, and then answers its questions.
    pub(super) async fn answer_standby(&self, request: Exchange) -> Result<Primary, RequestError> {
        self.shared.alarms.check_read()?;
        if self.shared.moving.is_active() && self.shared.moving.phase() == Phase::Idle {
            // This cluster is about to become a standby itself, perhaps at the address of a lost
            // primary. It must not get the fence that is meant for that primary.
            return Err(
                MoveError::Obstacle("the primary is about to follow another cluster".to_owned()).into()
            );
        }

        let host = MoveHost(self);
        let view = self.view(Consistency::Linearizable).await?;
        request.receive(&*view, |changes| host.propose(changes)).await.map_err(|error| match error {
            MoveError::Unavailable(_) | MoveError::Outdated => {
                RequestError::Status(Code::Unavailable.into(), format!("synod: {error}"))
            }
            error => error.into(),
        })?;
        if !request.wants_hash && !request.wants_history() {
            return Ok(request.answer(&*self.shared.view()?)?);
        }

        // The standby is often the first to read the history that is kept for it, and so to meet
        // damage there. The answer waits for a repair. If none comes, it leaves the history out,
        // and the standby has to copy anew.
        let mut wait = RepairWait::default();
        loop {
            let answer = self.answer_in_background(&request, Exchange::answer_unless_damaged).await;
            let is_damaged = matches!(&answer, Err(RequestError::Store(error)) if error.is_damage());
            if !is_damaged {
                return answer;
            }
            if !wait.repeats(&self.shared, answer.as_ref().err()).await {
                return self.answer_in_background(&request, Exchange::answer).await;
            }
        }
    }

    /// Runs `answer` on the newest view, on a thread of its own, because a hash or a page of
    /// history takes long.
    async fn answer_in_background(
        &self,
        request: &Exchange,
        answer: fn(&Exchange, &StoreView) -> Result<Primary, StoreError>,
    ) -> Result<Primary, RequestError> {
        let request = request.clone();
        let view = self.shared.view()?;
        let Some(answer) = background::run("synod-hash", move || answer(&request, &view)).await? else {
            return Err(RequestError::Internal("the answer to the standby has failed".to_owned()));
        };
        Ok(answer?)
    }
}
