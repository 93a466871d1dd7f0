//! The source is lost, or comes back with another history. The operator then does what the status
//! advises.

use futures_util::future::{join, join_all};
use synod_database::move_state::Phase;
use synod_database::moving::MoveError;
use synod_sim::Violation;
use synod_storage::mvcc::{Operation, PutRequest, Revision};

use super::super::clients::Client;
use super::super::judge::{ADVICE, TRUTH};
use super::super::shared::Trouble;
use super::Operator;
use super::status::STANDING_ROUNDS;

/// The command in the advice for a last copy.
const FORCE: &str = "synod move switch --force";
/// An advised command may meet an earlier order so many times.
const REFUSALS_MAX: u32 = 3;

impl Operator {
    /// Loses the source, and forces a switch. If the copy is not fit for that, the source is
    /// repaired.
    pub(super) async fn lose_source(&self) {
        let shared = &self.shared;
        shared.at_etcd(|etcd, _| etcd.is_lost = true);
        if shared.state().saved_revision().is_some() && !shared.one_in(3) {
            // The leader would otherwise complete the new copy from its download.
            shared.weather.borrow_mut().restarts.extend(shared.processes.borrow().keys());
        }
        if !self.force_switch().await {
            shared.at_etcd(|etcd, _| etcd.is_lost = false);
        }
    }

    /// Lets the feed stand still for long. The source goes on meanwhile, and may compact beyond the
    /// copy.
    pub(super) async fn suffer_outage(&self) {
        let shared = &self.shared;
        let time = shared.config.unit * 2 + shared.up_to(shared.config.unit * 4);
        let cuts = Vec::from_iter(shared.processes.borrow().keys().copied().map(Trouble::Cut));
        let troubles = if shared.config.is_standby { cuts } else { vec![Trouble::SlowWatches] };
        let work = async {
            let mut client = Client::new(shared, 100 + shared.now().as_millis() as u64);
            for _ in 0..4 {
                shared.rest(time / 4).await;
                client.change_etcd_if_it_leads();
            }
            if shared.config.is_standby && shared.judge.borrow().etcd_leads() {
                let _ = shared.at_etcd(|etcd, now| {
                    etcd.execute(&Operation::Compact { revision: etcd.revision() }, now)
                });
            }
        };
        join(join_all(troubles.into_iter().map(|trouble| shared.suffer(trouble, time))), work).await;
    }

    /// Whether the source could lose revisions that the copy has.
    pub(super) fn may_lose_history(&self) -> bool {
        let state = self.shared.state();
        let is_at_rest = matches!(state.phase, Phase::Following | Phase::Copying | Phase::Stale);
        is_at_rest && state.order.is_none() && self.shared.judge.borrow().last_whole > 1
    }

    /// Starts the source on empty disks or on old ones, and goes on from the copy as advised.
    pub(super) async fn lose_history(&self) {
        let shared = &self.shared;
        let last_whole = shared.judge.borrow().last_whole;
        let kept =
            if shared.one_in(2) { 0 } else { 1 + shared.below(last_whole.unsigned_abs() - 1) as Revision };
        // The manual has the limit: without a witness, a compaction may hide the other history.
        let is_provable = Some(kept) < shared.state().proofs.witnessed;
        shared.count("operator.sources replaced");
        shared.at_etcd(|etcd, now| etcd.replace(kept, !is_provable, now));
        self.use_other_history(last_whole);
        self.obstacle.replace(Some("the status does not show that the source was replaced".to_owned()));
        let Some(advice) = self.await_parting().await else { return };
        shared.at_etcd(|etcd, _| etcd.takes_only_puts = shared.config.is_standby && !is_provable);
        self.use_other_history(last_whole);
        shared.rest(shared.config.unit * 8).await;
        if shared.state().has_last_copy() && advice.contains(FORCE) {
            self.obstacle.replace(Some(format!("the advice does not lead to health: {advice}")));
            shared.at_etcd(|etcd, _| etcd.is_lost = true);
            if self.force_switch().await {
                shared.count("operator.advice followed");
            }
        }
    }

    /// Lets the source reach or pass the copy's revision, and perhaps compact beyond it.
    fn use_other_history(&self, last_whole: Revision) {
        let shared = &self.shared;
        let goal = if shared.one_in(3) { 0 } else { last_whole + shared.below(4) as Revision };
        let compacts = shared.one_in(2);
        shared.at_etcd(|etcd, now| {
            for number in etcd.revision()..goal {
                let put = PutRequest {
                    key: "k0".into(),
                    value: format!("other {number}").into(),
                    ..Default::default()
                };
                // The old disks may have a fence.
                let _ = etcd.execute(&Operation::Put(put), now);
            }
            if compacts {
                let _ = etcd.execute(&Operation::Compact { revision: etcd.revision() }, now);
            }
        });
    }

    /// Returns the advice; `None` if a crash has interrupted a new copy, and none was saved.
    async fn await_parting(&self) -> Option<String> {
        let shared = &self.shared;
        let mut healthy_rounds = 0;
        loop {
            let state = shared.state();
            if let Some(advice) = state.parting() {
                return Some(advice.to_owned());
            } else if shared.is_quiet() && !state.has_last_copy() {
                return None;
            }
            let is_healthy = self.check_status().await.is_ok() && shared.is_quiet();
            healthy_rounds = if is_healthy { healthy_rounds + 1 } else { 0 };
            if healthy_rounds > STANDING_ROUNDS {
                let sentence = "the status shows no problem, but the source has another history";
                shared.report(Err(Violation::new(TRUTH, [], sentence.to_owned())));
            }
        }
    }

    /// Gives the order to one member after the other. Returns false if it has to be refused.
    async fn force_switch(&self) -> bool {
        let shared = &self.shared;
        let mut refusals = 0;
        while shared.judge.borrow().etcd_leads() {
            shared.rest(shared.config.unit).await;
            let Err(MoveError::Obstacle(refusal)) = self.order(Phase::Leading).await else { continue };
            let state = shared.state();
            let is_fit = match state.phase.passes_reads_on() {
                true => state.may_lead_while_stale(),
                false => state.is_standby || state.equal.is_some(),
            };
            if !is_fit {
                return !shared.judge.borrow().etcd_leads();
            } else if let Some(revision) = state.saved_revision() {
                let saved = shared.saved_copies.borrow();
                let has_it = |node| saved.get(node).is_some_and(|view| view.revision() == revision);
                if shared.is_quiet() && !shared.processes.borrow().keys().any(has_it) {
                    // The member that has saved it stays dead.
                    return false;
                }
            } else if shared.is_quiet() {
                refusals += 1;
                if refusals > REFUSALS_MAX {
                    let sentence = format!("`{FORCE}` is refused after the source was stopped: {refusal}");
                    shared.report(Err(Violation::new(ADVICE, [], sentence)));
                }
            }
        }
        shared.count("move.switches forced");
        true
    }
}
