//! The leader in one stage of a move, and the schedule of its tasks.
//!
//! The other files of this module add their work as methods of [`Leader`]. Each task shows its
//! error to the operator as a *note* in the replicated state, under its own topic.
//!
//! The *copy* is this cluster's copy of the source's keys. The *epoch* is a number that rises with
//! each new phase, and every proposal names one, so that a late proposal can be refused. A *stage*
//! is a series of epochs, and has the number of the first. It lasts until a new copy begins or the
//! phase changes for good, which a mere attempt at a switch does not. A `Leader` belongs to one
//! stage, and afterwards its reads and proposals fail with `MoveError::Outdated`.

use std::time::Duration;

use synod_storage::mvcc::Revision;

use super::host::{Host, MoveError, MoveFlaw, Progress, Source as _, propose};
use crate::move_state::{MoveState, Phase, Step};

/// After a failure, a task rests for this multiple of the time that it has taken.
const REST_FACTOR: u32 = 4;
/// The multiple after a failure that only an operator can end.
pub(super) const LONG_REST_FACTOR: u32 = 50;

/// Whether a request to a primary, or a round that feeds the source, also deals with the leases.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Leases {
    Included,
    Omitted,
}

/// A member that takes itself for the leader. If it is wrong, its proposals still do no harm.
pub(super) struct Leader<'h, H> {
    pub host: &'h H,
    /// See [`MoveState::stage`].
    pub stage: u32,
}

impl<'h, H: Host> Leader<'h, H> {
    pub fn source(&self) -> &'h H::Source {
        self.host.source()
    }

    /// What messages call the source.
    pub fn name(&self) -> &'static str {
        self.host.progress().state.source_name()
    }

    pub fn has(&self, flaw: MoveFlaw) -> bool {
        self.host.config().flaw == Some(flaw)
    }

    /// The progress, unless the stage is over.
    pub fn progress(&self) -> Result<Progress, MoveError> {
        let progress = self.host.progress();
        if progress.state.stage == self.stage { Ok(progress) } else { Err(MoveError::Outdated) }
    }

    /// Proposes steps that count throughout the stage, and repeats that after transient errors.
    pub async fn commit(&self, steps: &[Step]) -> Result<(), MoveError> {
        loop {
            match propose(self.host, self.stage, steps).await {
                Err(error) if error.is_transient() => self.host.sleep(self.host.config().pause()).await,
                result => return result,
            }
        }
    }

    /// Enters a phase, unless the move has left `epoch`. Returns the new epoch.
    pub async fn enter(&self, epoch: u32, phase: Phase) -> Result<u32, MoveError> {
        propose(self.host, epoch, &[Step::Enter(phase, String::new())]).await?;
        Ok(epoch + 1)
    }

    /// Waits until the copy has a revision of the source. It fails if the source is found to have
    /// another history, whose revisions would never come.
    pub async fn reach(&self, revision: Revision) -> Result<(), MoveError> {
        let reached = self.host.until(|it| it.revision >= revision || it.state.parting().is_some()).await;
        match reached.state.parting() {
            Some(reason) => Err(MoveError::Parted(reason.to_owned())),
            None => Ok(()),
        }
    }

    /// The source's revision, while the source leads. It fails if that is below the copy's.
    pub async fn source_revision(&self) -> Result<Revision, MoveError> {
        let own = self.progress()?.revision;
        let found = self.source().revision().await?;
        self.check_not_behind(found, own)?;
        Ok(found)
    }

    /// Waits until the copy has all that the source has now.
    pub async fn catch_up(&self) -> Result<(), MoveError> {
        self.reach(self.source_revision().await?).await
    }

    /// Shows a text to the operator, or removes it if it is empty.
    pub async fn note(&self, topic: &str, text: String) {
        if self.host.progress().state.notes.get(topic).map_or("", String::as_str) != text {
            // A failure is ignored, because the task's next round repeats the note.
            let _ = propose(self.host, self.stage, &[Step::Note { topic: topic.to_owned(), text }]).await;
        }
    }

    /// Shows the result of a task, and stops following a source that has diverged.
    pub async fn report(&self, topic: &str, result: Result<(), MoveError>) {
        let MoveState { phase, equal, .. } = *self.host.progress().state;
        let were_hashes_equal = equal.is_some();
        if matches!(result, Err(MoveError::Diverged(_))) && !phase.source_leads() && were_hashes_equal {
            // The source has changed by itself while this cluster leads. Its feed may seem to work
            // again, but only a hash can show that all is well.
            let _ = self.commit(&[Step::Unequal]).await;
        }
        match result {
            Ok(()) => self.note(topic, String::new()).await,
            Err(MoveError::Outdated) => {}
            Err(MoveError::Parted(reason)) => {
                // A failure is ignored, because the task's next round repeats the finding.
                let _ = self.record_parting(reason).await;
                self.note(topic, String::new()).await;
            }
            Err(MoveError::Diverged(reason)) if phase.source_leads() && phase != Phase::Stale => {
                let _ = self.commit(&[Step::Enter(Phase::Stale, reason)]).await;
            }
            Err(error) => self.note(topic, error.to_string()).await,
        }
    }

    /// Runs work that burdens the source. If that fails, it shows the error and rests before it
    /// returns, so that the work is not repeated soon.
    pub async fn sparingly<T: Clone>(
        &self,
        topic: &str,
        work: impl Future<Output = Result<T, MoveError>>,
    ) -> Result<T, MoveError> {
        let began = self.host.now();
        let result = work.await;
        if !matches!(result, Ok(_) | Err(MoveError::Outdated)) {
            let rest = self.host.now().since(began) * REST_FACTOR;
            self.report(topic, result.clone().map(drop)).await;
            self.host.sleep(rest).await;
        }
        result
    }

    /// Runs a task again and again, with a pause in between.
    pub async fn repeat<F>(&self, topic: &str, pause: Duration, task: impl Fn() -> F)
    where
        F: Future<Output = Result<(), MoveError>>,
    {
        loop {
            // The task is boxed, because together the tasks would be too large for the stack of a
            // debug build.
            self.report(topic, Box::pin(task()).await).await;
            self.host.sleep(pause).await;
        }
    }
}
