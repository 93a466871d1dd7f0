//! Forced orders while the other cluster runs. They come after the faults, because a cluster that
//! is only cut off cannot be told from a lost one.

use synod_database::move_state::{Order, Phase};
use synod_database::moving::{MoveError, orders};
use synod_sim::Violation;

use super::super::judge::ONE_LEADER;
use super::super::primary::Primary;
use super::Operator;

impl Operator {
    /// Forces a switch while the source answers, if only to refuse the login. The judge sees to it
    /// that this does not succeed.
    pub(super) async fn force_beside_source(&self) -> Result<(), MoveError> {
        let shared = &self.shared;
        let member = self.any_member()?;
        let order = Order { to: Phase::Leading, is_forced: true, ignores_clients: false };
        shared.etcd.borrow_mut().refuses_login = shared.one_in(2);
        let result = member.run(orders::order(&member, order)).await;
        shared.etcd.borrow_mut().refuses_login = false;
        if let Err(MoveError::Obstacle(_)) = result {
            shared.count("operator.forced switches refused");
        }
        Ok(())
    }

    /// Tells a fenced primary to lead by force while its standby serves.
    pub(super) async fn overrule_standby(&self) -> Result<(), MoveError> {
        let order = Order { to: Phase::Following, is_forced: true, ignores_clients: false };
        if orders::order(&Primary(self.any_member()?), order).await.is_ok() {
            let sentence = "the primary leads by force while its standby runs";
            self.shared.report(Err(Violation::new(ONE_LEADER, [], sentence.to_owned())));
        }
        self.shared.count("operator.forced returns refused");
        Ok(())
    }
}
