//! What `synod move status` shows, and the judge of its truth.

use synod_database::moving::{Host as _, MoveError, Source as _};
use synod_sim::Violation;

use super::super::clients::Client;
use super::super::judge::TRUTH;
use super::super::member::Member;
use super::Operator;

/// A status must be true once it has stood for so many rounds, of about a unit of time each.
pub const STANDING_ROUNDS: u32 = 8;

impl Operator {
    /// Asks any member after a unit of time. Fails with what keeps the status from exiting with 0.
    pub(super) async fn check_status(&self) -> Result<(), MoveError> {
        self.shared.schedule.sleep(self.shared.config.unit).await;
        let member = self.any_member()?;
        let asked = async {
            member.source().revision().await?;
            member.read_index().await
        };
        member.run(asked).await?;
        let state = member.progress().state;
        if state.is_in_step() { Ok(()) } else { Err(MoveError::Obstacle(format!("{:?}", state.notes))) }
    }

    /// Waits for a status that stands. Every member must then serve.
    pub(super) async fn await_health(&self, client: &mut Client) -> Result<(), MoveError> {
        let shared = &self.shared;
        let mut failures = Vec::new();
        // One request may meet an election.
        while failures.len() < 2 {
            for _ in 0..STANDING_ROUNDS {
                self.check_status().await?;
            }
            shared.count("operator.healthy statuses judged");
            match self.probe_all(client).await {
                Ok(()) => return Ok(()),
                Err(error) => failures.push(error.to_string()),
            }
        }
        let sentence = format!("the status shows no problem, but requests fail: {failures:?}");
        shared.report(Err(Violation::new(TRUTH, [], sentence)));
        Ok(())
    }

    pub(super) async fn probe_all(&self, client: &mut Client) -> Result<(), MoveError> {
        let processes = self.shared.processes.borrow().clone();
        for process in processes.into_values() {
            client.probe(&Member::new(&self.shared, process)).await?;
        }
        Ok(())
    }
}
