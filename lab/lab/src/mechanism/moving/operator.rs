//! The operator: it gives orders during the faults, and afterwards checks that the move can go on.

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
        while !shared.is_healed() {
            shared.rest(unit * 6).await;
            self.act().await;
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
        let to = match shared.phase().at_rest() {
            Phase::Following if shared.is_rough() && shared.one_in(12) => return self.lose_etcd().await,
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
        let process = self.shared.any_process().ok_or(MoveError::NotSent("no member runs".to_owned()))?;
        let (member, is_forced) = (Member::new(&self.shared, process), self.shared.etcd.borrow().is_lost);
        member.run(orders::order(&member, Order { to, is_forced, ignores_clients: false })).await
    }

    /// Forces a switch. If the copy is not fit for that, etcd has to be repaired.
    async fn lose_etcd(&self) {
        let shared = &self.shared;
        shared.at_etcd(|etcd, _| etcd.is_lost = true);
        while shared.judge.borrow().etcd_leads() {
            shared.rest(shared.config.unit).await;
            let is_refused = matches!(self.order(Phase::Leading).await, Err(MoveError::Obstacle(_)));
            if is_refused && shared.judge.borrow().state().equal.is_none() {
                return shared.at_etcd(|etcd, _| etcd.is_lost = false);
            }
        }
        shared.count("move.switches forced");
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
        let processes = shared.processes.borrow().clone();
        for process in processes.into_values() {
            client.probe(&Member::new(shared, process)).await?;
        }
        self.compact_if_stale();
        let state = shared.judge.borrow().state();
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
