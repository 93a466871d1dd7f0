//! The operator: it gives orders during the faults, and afterwards checks that the move can go on.
//! It also makes mistakes, and does what the status advises.

mod losses;
mod mistakes;
mod status;

use std::cell::RefCell;
use std::rc::Rc;

use synod_database::move_state::{Order, Phase};
use synod_database::moving::{MoveError, orders};
use synod_sim::Violation;
use synod_storage::mvcc::Operation;

use super::clients::Client;
use super::judge::NO_INTERRUPTION;
use super::member::Member;
use super::shared::Shared;
use super::tasks::unless;

pub struct Operator {
    pub shared: Rc<Shared>,
    /// Whether the run has no fault, and is fast enough for every order.
    pub is_calm: bool,
    /// What it is waiting for; `None` when it is content.
    pub obstacle: RefCell<Option<String>>,
}

impl Operator {
    pub async fn run(self: Rc<Self>) {
        let (shared, unit) = (&self.shared, self.shared.config.unit);
        while !shared.is_healed() && !shared.has_two_histories() {
            self.idle().await;
            self.act().await;
        }
        if shared.has_two_histories() {
            // The copy was lost in a crash, so the advice is to begin again.
            shared.count("move.given up");
            return drop(self.obstacle.take());
        }
        let (mut client, handovers) = (Client::new(shared, 0), shared.judge.borrow().state().handovers);
        while let Err(error) = self.conclude(&mut client, handovers).await {
            self.obstacle.replace(Some(error.to_string()));
            shared.rest(unit * 2).await;
        }
        self.obstacle.take();
    }

    async fn act(&self) {
        let shared = &self.shared;
        let is_unlucky = |cases| shared.is_rough() && shared.one_in(cases);
        let to = match shared.phase().at_rest() {
            phase
                if self.may_lose_history() && is_unlucky(if phase == Phase::Following { 12 } else { 5 }) =>
            {
                return self.lose_history().await;
            }
            Phase::Following if is_unlucky(12) => return self.lose_source().await,
            Phase::Following if is_unlucky(if shared.config.is_standby { 2 } else { 8 }) => {
                return self.suffer_outage().await;
            }
            // A new copy is about to begin, and the loss is worse then.
            Phase::Stale if shared.config.is_standby && !shared.one_in(4) => return,
            _ if shared.state().may_lead_while_stale() && is_unlucky(2) => return self.lose_source().await,
            _ if is_unlucky(12) => {
                *shared.draw.borrow_mut().pick(&[Phase::Leading, Phase::Following, Phase::Finished])
            }
            Phase::Following => Phase::Leading,
            Phase::Leading if shared.one_in(8) => Phase::Finished,
            Phase::Leading => Phase::Following,
            _ => return self.compact_if_stale(),
        };
        let patience = shared.up_to(shared.config.unit * 20);
        if !self.is_calm {
            // An operator who loses patience may give another order.
            unless(shared.schedule.sleep(patience), self.order(to)).await;
        } else if let Err(error) = self.order(to).await
            && !shared.phase().passes_reads_on()
        {
            let sentence = format!("the order for the phase {to} fails without any fault: {error}");
            shared.report(Err(Violation::new(NO_INTERRUPTION, [], sentence)));
        }
    }

    async fn order(&self, to: Phase) -> Result<(), MoveError> {
        let member = self.any_member()?;
        let is_forced = self.shared.etcd.borrow().is_lost;
        member.run(orders::order(&member, Order { to, is_forced, ignores_clients: false })).await
    }

    fn any_member(&self) -> Result<Member, MoveError> {
        let process = self.shared.any_process().ok_or(MoveError::NotSent("no member runs".to_owned()))?;
        Ok(Member::new(&self.shared, process))
    }

    /// Waits for a while, or until a new copy has begun to replace a saved one.
    async fn idle(&self) {
        let shared = &self.shared;
        let until = shared.now() + shared.up_to(shared.config.unit * 6);
        loop {
            shared.rest(shared.config.unit / 2).await;
            if shared.now() >= until || shared.state().saved_revision().is_some() {
                return;
            }
        }
    }

    /// A new copy waits for a compaction.
    fn compact_if_stale(&self) {
        if self.shared.phase() == Phase::Stale {
            let compaction = Operation::Compact { revision: self.shared.etcd.borrow().revision() };
            let _ = self.shared.at_etcd(|etcd, now| etcd.execute(&compaction, now));
        }
    }

    /// Succeeds if all members serve, and there was one more handover or a reason against it.
    async fn conclude(&self, client: &mut Client, handovers: u32) -> Result<(), MoveError> {
        let shared = &self.shared;
        self.compact_if_stale();
        if shared.judge.borrow().etcd_leads() {
            self.await_health(client).await?;
        } else {
            self.probe_all(client).await?;
        }
        let state = shared.state();
        if shared.is_quiet() && state.order.is_none() && !shared.etcd.borrow().is_lost && shared.one_in(3) {
            match state.phase {
                Phase::Following => self.force_beside_source().await?,
                Phase::Leading | Phase::Finished if state.is_standby => self.overrule_standby().await?,
                _ => {}
            }
        }
        if state.phase == Phase::Finished || state.handovers > handovers {
            return Ok(());
        }
        match self.order(if state.phase.source_leads() { Phase::Leading } else { Phase::Following }).await {
            Err(MoveError::Obstacle(_))
                if shared.phase() == Phase::Leading
                    && !self.is_calm
                    && shared.judge.borrow().has_lost_way_back(&shared.etcd.borrow()) =>
            {
                shared.count("move.ways back lost");
                self.order(Phase::Finished).await
            }
            // The members must serve in the new phase too.
            result => result.and(Err(MoveError::Outdated)),
        }
    }
}
