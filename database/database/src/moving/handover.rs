//! Carries out an operator's orders: the switch, the return, and the end of the move.
//!
//! In a *switch* the leader fences the source, takes its last changes, and lets this cluster lead.
//! Afterwards it *feeds* its changes to the source, until a *return* lets the source lead again, or
//! the move is finished. Clients wait during a switch or a return, so all slow work is done before.
//! The feed and the return together are the *way back*.
//!
//! ```text
//! a switch:  Following -> Switching -> Leading
//! a return:  Leading   -> Returning -> Following
//! ```
//! The move is *at rest* in every phase but the two in the middle, which last for one attempt.
//!
//! An attempt that fails or takes too long is abandoned, and so is one that another leader has
//! begun. The order stays in the log until it has succeeded or is refused. The *epoch* rises with
//! each new phase, and a *unit* of time is one election timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{try_join, try_join4};
use synod_machine::Mono;
use synod_storage::mvcc::{LeaseId, Operation};

use super::feedback::Feedback;
use super::host::{Host, MoveError, MoveFlaw, Source as _, propose, race, within};
use super::leader::{Leader, Leases};
use super::standby::is_fence_by_hand;
use super::upkeep::{REREAD_LEASES_MAX, Urgency, fence};
use crate::move_state::{Order, Phase, Step};

/// The units of time that a switch or a return may take, during which clients have to wait.
const PAUSE_UNITS: u32 = 2;
/// A return has up to so many more, if etcd needs them to renew its leases.
const RENEWAL_UNITS_MAX: u32 = 3;
/// The units of time after the first failed attempt in which further ones are made.
const RETRY_UNITS: u32 = 15;
/// The units of time in which one cluster has to come close to the other.
const APPROACH_UNITS: u32 = 30;

/// Why the leader has stopped feeding the source.
enum FeedEnd {
    OrderedToFinish,
    /// The return has succeeded, or it or the feed has failed.
    WentBack(Result<(), MoveError>),
}

impl<H: Host> Leader<'_, H> {
    /// Waits for the order of a switch, and makes attempts until one succeeds.
    pub async fn switch_on_order(&self) -> Result<(), MoveError> {
        let mut failed_at = None;
        loop {
            // An earlier leader may have left an attempt under way.
            self.abandon().await?;
            let order = self.next_order().await;
            let Err(error) = race(self.switch(order), self.fail_when_replaced(order)).await else {
                return Ok(());
            };

            // The failed attempt is abandoned first, since only a fence of an earlier epoch can be
            // lifted. `follow_status` would lift it too, but later, and clients are waiting.
            self.abandon().await?;
            let _ = self.lift_fences().await;
            if let MoveError::Diverged(_) = error {
                return Err(error);
            }
            self.retry_or_refuse(order, &error, &mut failed_at).await?;
        }
    }

    /// Feeds the source until a return or the end of the move is ordered and has succeeded.
    pub async fn feed_back_until_order(&self) -> Result<(), MoveError> {
        let mut failed_at = None;
        loop {
            // An earlier leader may have left an attempt under way.
            self.abandon().await?;
            self.hold_history_since_switch().await?;

            let awaits_finish = async {
                self.host.until(|it| it.state.order.is_some_and(|order| order.to == Phase::Finished)).await;
                FeedEnd::OrderedToFinish
            };
            let goes_back =
                async { FeedEnd::WentBack(race(self.go_back(), self.refuse_while_losing_ground()).await) };
            // This future never ends, so it cannot win the race below.
            let forgets_failures = async {
                // The failures of an order that was refused do not count against the next one.
                self.host.until(|it| it.state.order.is_none()).await;
                failed_at = None;
                std::future::pending().await
            };
            let result = match race(awaits_finish, race(forgets_failures, goes_back)).await {
                FeedEnd::OrderedToFinish => self.finish().await,
                FeedEnd::WentBack(result) => result,
            };
            let Err(error) = result else { return Ok(()) };

            // Clients wait while a failed return is under way, so it is abandoned before any pause.
            self.abandon().await?;
            self.report("way back", Err(error.clone())).await;
            if let Some(order) = self.progress()?.state.order {
                self.retry_or_refuse(order, &error, &mut failed_at).await?;
            } else if self.is_standby() {
                // For etcd, `Feedback::begin` has a pause of its own.
                self.host.sleep(self.host.config().unit).await;
            }
        }
    }

    /// Refuses a return while the source is slower than this cluster's clients.
    async fn refuse_while_losing_ground(&self) -> Result<(), MoveError> {
        loop {
            let order = self.next_order().await;
            let own_start = self.progress()?.revision;
            let start = self.source().revision().await;
            self.host.sleep(self.host.config().unit * RETRY_UNITS).await;
            let end = self.source().revision().await;
            let own = self.progress()?;
            let (Ok(start), Ok(end)) = (start, end) else { continue };

            let made = own.revision - own_start;
            let fed = end - start;
            // The source has worked, but more slowly than this cluster, and has not even reached
            // where this cluster was at the start. After a mere pause it would have passed that
            // point.
            let is_losing_ground = fed > 0 && made > fed && end < own_start;
            let is_still_waiting = own.state.order == Some(order) && own.state.phase == Phase::Leading;
            if is_losing_ground && is_still_waiting {
                let text = format!(
                    "{} has taken {fed} revisions while this cluster has made {made}; try again under less load",
                    self.name()
                );
                propose(self.host, own.state.epoch, &[Step::Refuse(text)]).await?;
            }
        }
    }

    async fn next_order(&self) -> Order {
        let ordered = self.host.until(|it| it.state.order.is_some()).await;
        ordered.state.order.expect("it has waited for one")
    }

    /// Fails as outdated as soon as this order no longer stands.
    async fn fail_when_replaced(&self, order: Order) -> Result<(), MoveError> {
        self.host.until(|it| it.state.order != Some(order)).await;
        Err(MoveError::Outdated)
    }

    /// Drops the work if an earlier attempt, which was given up, enters its phase after all.
    async fn while_at_rest<T>(
        &self,
        work: impl Future<Output = Result<T, MoveError>>,
    ) -> Result<T, MoveError> {
        let entered = async {
            self.host.until(|it| it.state.phase != it.state.phase.at_rest()).await;
            Err(MoveError::Outdated)
        };
        race(entered, work).await
    }

    /// Gives up a switch or a return that is under way, and goes back to the phase before it.
    async fn abandon(&self) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        if state.phase != state.phase.at_rest() {
            self.enter(state.epoch, state.phase.at_rest()).await?;
        }
        Ok(())
    }

    /// Pauses before the next attempt, or refuses the order. `failed_at` is the time of its first
    /// failure, which this function sets and clears.
    async fn retry_or_refuse(
        &self,
        order: Order,
        error: &MoveError,
        failed_at: &mut Option<Mono>,
    ) -> Result<(), MoveError> {
        let now = self.host.now();
        let unit = self.host.config().unit;
        let state = self.progress()?.state;
        let is_final =
            matches!(error, MoveError::Obstacle(_) | MoveError::Diverged(_) | MoveError::Parted(_));
        if state.order != Some(order) {
            *failed_at = None;
            return Ok(());
        }
        let first_failure = *failed_at.get_or_insert(now);
        if is_final || now.since(first_failure) > unit * RETRY_UNITS {
            *failed_at = None;
            propose(self.host, state.epoch, &[Step::Refuse(error.to_string())]).await?;
        } else {
            self.host.sleep(unit).await;
        }
        Ok(())
    }

    async fn switch(&self, order: Order) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        if order.is_forced {
            self.check_loss().await?;
            let epoch = self.enter(state.epoch, Phase::Switching).await?;
            let step = if state.is_standby {
                Step::Force { skipped: self.host.config().skipped_revisions }
            } else {
                Step::Enter(Phase::Leading, String::new())
            };
            return propose(self.host, epoch, &[step]).await;
        }

        let leases = self.while_at_rest(self.prepare_switch(order)).await?;
        let fenced = async {
            let epoch = self.enter(state.epoch, Phase::Switching).await?;
            if state.is_standby {
                self.take_over_from_primary(epoch).await?;
            } else {
                self.take_over(fence(&state, epoch), epoch, leases).await?;
            }
            self.enter(epoch, Phase::Leading).await.map(drop)
        };
        within(self.host, "the switch", self.host.config().unit * PAUSE_UNITS, fenced).await
    }

    /// Does all that needs no fence. Returns the leases of an etcd with their seconds to live, and
    /// none for a standby.
    async fn prepare_switch(&self, order: Order) -> Result<BTreeMap<LeaseId, i64>, MoveError> {
        self.check_switch(order).await?;
        if self.is_standby() {
            return Ok(BTreeMap::new());
        }
        self.follow_leases_and_compactions().await?;
        // A lease that expired under the fence could not be renewed, and would end the way back.
        self.renew_all().await
    }

    /// Makes all checks that can refuse a planned switch before the fence is raised.
    pub async fn check_switch(&self, order: Order) -> Result<(), MoveError> {
        self.host.check_room()?;
        self.lift_fences().await?;
        within(self.host, "catching up", self.host.config().unit * APPROACH_UNITS, self.catch_up()).await?;
        if self.is_standby() {
            return self.compare(Urgency::Ordered).await;
        }
        try_join(self.check_clients(order), self.compare(Urgency::Ordered)).await.map(drop)
    }

    /// The check before a forced switch. It fails unless the source is silent, and the copy is fit
    /// to lead without it.
    pub async fn check_loss(&self) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        let name = self.name();
        let can_switch = state.phase == Phase::Following && state.parting().is_none();
        let obstacle = match self.source().revision().await {
            Ok(_) if can_switch => format!("{name} answers, so switch without --force"),
            Ok(_) => format!("{name} answers, and would go on taking changes. Stop it first"),
            Err(MoveError::LoginRefused(text)) if !self.has(MoveFlaw::ForcesDespiteLogin) => format!(
                "{name} runs, and may still take changes: {text}\nMend the login and switch without --force, or \
                 stop {name} first. If only a proxy answers, restart this cluster with a --follow at which nothing \
                 listens"
            ),
            Err(MoveError::OtherCluster(text)) => format!(
                "{text}\nThat cluster may take the changes of your clients, so stop it first. If it is unrelated, \
                 restart this cluster with a --follow at which nothing listens"
            ),
            // A primary that an operator has fenced is as good as stopped.
            Err(error) if is_fence_by_hand(&error) => return Ok(()),
            // Another standby may lead already.
            Err(MoveError::Obstacle(text)) if self.is_standby() => text,
            Err(_) if state.equal.is_none() && can_switch && !self.is_standby() => {
                "the copy was never compared with etcd, and may lack acknowledged writes".to_owned()
            }
            Err(_) => return Ok(()),
        };
        Err(MoveError::Obstacle(obstacle))
    }

    async fn check_clients(&self, order: Order) -> Result<(), MoveError> {
        let clients = if order.ignores_clients { Vec::new() } else { self.source().other_clients().await? };
        if clients.is_empty() {
            return Ok(());
        }
        Err(MoveError::Obstacle(format!(
            "other clients may still use etcd:\n  {}\nMove them to Synod, or give --ignore-clients if they do not matter",
            clients.join("\n  ")
        )))
    }

    /// Fences etcd with an alarm for the member id `fence`, and takes its last changes. `leases`
    /// are those that it had before the fence.
    async fn take_over(
        &self,
        fence: u64,
        epoch: u32,
        mut leases: BTreeMap<LeaseId, i64>,
    ) -> Result<(), MoveError> {
        // This planted bug takes the last changes before the fence, instead of under it.
        let is_hasty = self.has(MoveFlaw::RevisionBeforeFence);
        if is_hasty {
            self.catch_up().await?;
        }
        self.source().set_fence(fence, true).await?;

        let fence_check = self.check_fence();
        let last_leases = self.reread_leases(&mut leases);
        let last_keys = async { if is_hasty { Ok(()) } else { self.catch_up().await } };
        let ((), (), (), have_users_changed) =
            try_join4(fence_check, last_leases, last_keys, self.have_users_changed()).await?;
        if have_users_changed == Some(true) {
            return Err(MoveError::Unavailable("etcd's users have changed during the switch".to_owned()));
        }
        self.set_leases(epoch, &self.own_leases()?, &leases).await
    }

    /// Fails unless the fence stops a change. No lease has the id 0, so the attempt does no harm.
    async fn check_fence(&self) -> Result<(), MoveError> {
        match self.source().execute(&Operation::LeaseRevoke { id: 0 }).await {
            Err(MoveError::Fenced) => Ok(()),
            Err(error) if error.is_transient() => Err(error),
            _ => Err(MoveError::Obstacle(
                "the alarm CORRUPT does not stop the changes of this source; follow a Synod with --standby"
                    .to_owned(),
            )),
        }
    }

    /// Turns the leases from before the fence into those that the source has under it.
    async fn reread_leases(&self, leases: &mut BTreeMap<LeaseId, i64>) -> Result<(), MoveError> {
        if self.has(MoveFlaw::LeasesBeforeFence) {
            return Ok(());
        }
        let ids = self.source().leases().await?;
        // A few leases are all read again. Of many, those that seem unchanged are trusted.
        if ids.len() <= REREAD_LEASES_MAX {
            leases.clear();
        }

        // A lease seems unchanged if the source still lists it, and the copy has the same time to
        // live for it. With another time, it may have ended, and a client may have used its id for
        // a new one. The other listed leases are renewed, which yields their times.
        let own = self.own_leases()?;
        leases.retain(|id, ttl| ids.contains(id) && own.get(id) == Some(ttl));
        let new = ids.iter().copied().filter(|id| !leases.contains_key(id)).collect();
        leases.extend(self.renew(new).await?);

        // Such a lease is listed but could not be renewed. Its keys are still there, and the source
        // deletes them when the fence is lifted.
        if let Some(id) = ids.iter().find(|id| !leases.contains_key(id)) {
            return Err(MoveError::Unavailable(format!("lease {id:x} has expired during the switch")));
        }
        Ok(())
    }

    /// Feeds the source, and hands over to it when that is ordered.
    async fn go_back(&self) -> Result<(), MoveError> {
        let feedback = self.while_at_rest(self.prepare_return()).await?;
        let unit = self.host.config().unit;
        let limit = unit * PAUSE_UNITS + (feedback.renewal_time * 2).min(unit * RENEWAL_UNITS_MAX);
        within(self.host, "the return", limit, self.hand_over(feedback)).await
    }

    /// Feeds the source until there is an order, and the source is equal and close.
    async fn prepare_return(&self) -> Result<Feedback<'_, H>, MoveError> {
        let host = self.host;
        let mut feedback = Feedback::begin(self).await?;
        loop {
            feedback.during(self.next_order()).await?;
            self.prove_feedback(&mut feedback).await?;
            if self.is_standby() {
                self.adopt_primary(feedback.revision).await?;
            } else {
                let began = host.now();
                feedback.during(self.renew_all()).await??;
                feedback.renewal_time = host.now().since(began);
            }

            let is_close = self.feed_until_close(&mut feedback).await?;
            if is_close {
                return Ok(feedback);
            }
        }
    }

    /// Feeds the source in *rounds*, each with the revisions that it lacks. The rounds get shorter
    /// as long as the source is the faster one. Returns `true` when they are short and no longer
    /// shrink, and `false` when there is no order any more. It refuses the order if the source
    /// takes too long to come close.
    async fn feed_until_close(&self, feedback: &mut Feedback<'_, H>) -> Result<bool, MoveError> {
        let host = self.host;
        let mut last_round = Duration::MAX;
        let approach_began = host.now();
        while let state = self.progress()?.state
            && state.order.is_some()
        {
            let round_began = host.now();
            feedback.round(Leases::Included).await?;
            let took = host.now().since(round_began);
            let has_stopped_shrinking = took >= last_round;
            if has_stopped_shrinking && took < host.config().unit {
                return Ok(true);
            }
            last_round = took;
            if round_began.since(approach_began) > host.config().unit * APPROACH_UNITS {
                let text = format!("{} does not catch up; try again under less load", self.name());
                propose(host, state.epoch, &[Step::Refuse(text)]).await?;
            }
        }
        Ok(false)
    }

    /// Feeds the source until its hash shows that it is equal.
    async fn prove_feedback(&self, feedback: &mut Feedback<'_, H>) -> Result<(), MoveError> {
        let host = self.host;
        // The source's answers confirm each revision that is fed from here on. Only a hash can
        // confirm the earlier ones, so it must be of this revision or a later one.
        let unconfirmed = feedback.revision;
        let ordered_at = host.now();
        loop {
            feedback.round(Leases::Omitted).await?;
            let may_repeat = host.now().since(ordered_at) < host.config().unit * RETRY_UNITS;
            match feedback.during(self.prove_equality()).await? {
                Ok(hash) if hash.revision >= unconfirmed => return Ok(()),
                Err(error) if !error.is_transient() || !may_repeat => return Err(error),
                // The feed must go on, or the next compaction could overtake it.
                _ => {}
            }
            feedback.during(host.sleep(host.config().unit)).await?;
        }
    }

    /// Stops this cluster's changes, gives the source the last ones, and lets it lead.
    async fn hand_over(&self, mut feedback: Feedback<'_, H>) -> Result<(), MoveError> {
        let epoch = self.enter(self.progress()?.state.epoch, Phase::Returning).await?;
        if self.is_standby() {
            feedback.complete_primary(epoch).await?;
            return self.enter(epoch, Phase::Following).await.map(drop);
        }

        feedback.round(Leases::Included).await?;
        // A client may have just renewed a lease here, and was promised its full time. etcd is
        // about to decide when leases end, so all of them are renewed there.
        let theirs = if self.has(MoveFlaw::ReturnWithoutRenewals) {
            feedback.leases
        } else {
            self.renew_all().await?
        };
        let own = self.own_leases()?;
        // Both clusters must have the same leases, and none may be shorter at etcd.
        let is_wrong = |id: &&LeaseId| match (own.get(id), theirs.get(id)) {
            (Some(own_ttl), Some(their_ttl)) => their_ttl < own_ttl,
            _ => true,
        };
        if let Some(id) = own.keys().chain(theirs.keys()).find(is_wrong) {
            return Err(MoveError::Unavailable(format!("lease {id:x} is not the same in etcd and Synod")));
        }
        let found = self.source().revision().await?;
        if found != feedback.revision {
            return Err(MoveError::Diverged(format!("etcd has made revision {found} by itself")));
        }

        // From here on etcd answers the renewals, and promises its own times, which may be longer.
        // So this cluster takes those times too.
        self.set_leases(epoch, &own, &theirs).await?;
        self.enter(epoch, Phase::Following).await.map(drop)
    }

    /// Fences the source for good, and ends the move.
    async fn finish(&self) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        let fenced = if state.is_standby {
            self.exchange(state.epoch, &[Step::Fence { is_raised: true }], Leases::Omitted).await.map(drop)
        } else {
            self.source().set_fence(fence(&state, state.epoch), true).await
        };
        if let Err(error) = fenced
            && !state.order.is_some_and(|order| order.is_forced)
        {
            // The request for the fence may still arrive. The phase is `Leading` already, and is
            // entered again for the sake of a new epoch. At etcd, the late fence is then one of an
            // earlier epoch, and is lifted.
            self.enter(state.epoch, Phase::Leading).await?;
            return Err(MoveError::Obstacle(format!(
                "{} cannot be fenced: {error}\nIf it is gone for good, give --force",
                self.name()
            )));
        }
        self.enter(state.epoch, Phase::Finished).await.map(drop)
    }
}
