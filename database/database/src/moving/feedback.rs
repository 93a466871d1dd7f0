//! Keeps the source equal while this cluster leads, so that there is a way back.
//!
//! The leader *feeds* the source in rounds. etcd gets the revisions in [windows](super::window) of
//! transactions. Its leases are renewed until this cluster has ended them. The source of a standby
//! is a fenced primary, which gets the same steps with which a copy repeats revisions. A *unit* of
//! time is one election timeout.
//!
//! `Feedback::begin` finds out what the source has. Each `round` then gives it the newer revisions.
//! A round that includes the leases also *settles* it: the source gets the compaction and the
//! leases, which make no revisions. etcd gets the compaction in every round. `during` makes rounds
//! while other work runs. A *hold* makes this cluster retain the compacted revisions that the
//! source still lacks.
//!
//! The *epoch* of a move rises with each new phase, and each fence names its epoch. A `Leader`
//! belongs to one *stage*, which lasts until a new copy begins or the phase changes for good. Its
//! reads and proposals fail after that.

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{maybe_done, try_join_all};
use synod_machine::Mono;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{
    EventKind, HistoryLimits, KeyChange, KeyRange, LeaseId, Operation, Outcome, RangeRequest, RequestOp,
    ResponseOp, Revision, StoreError, TxnRequest, View,
};

use super::feed::bytes_of;
use super::host::{Host, MoveError, Progress, Source as _, SourceStatus, propose, race, recent_progress};
use super::kept_history;
use super::leader::{Leader, Leases};
use super::operations::{by_revision, is_large, mirror_step, operation_of, requests_for};
use super::upkeep::{LEASE_REQUESTS_MAX, fence, lease_steps};
use super::window::Window;
use crate::move_state::{Fence, GUESSED_TTL, MoveState, Phase, Step};

/// The most changes that are on their way to etcd, apart from the rest of the last revision.
const WINDOW_MAX: usize = 128;
/// The changes that a primary gets in one exchange. It proposes them all at once.
const PRIMARY_WINDOW: usize = 2_048;
/// A revision with more bytes may be close to etcd's limit, which is 1.5 MiB by default.
const LARGE_BYTES_MIN: usize = 1 << 20;
/// Retained history is read by size and not by count. This is the size that a change is taken to
/// have.
const KEPT_CHANGE_BYTES: usize = 2 << 10;
/// The words with which etcd and its gRPC refuse a request beyond their limits.
const TOO_LARGE: [&str; 2] = ["request is too large", "message larger than max"];

/// What the leader knows of the source that it feeds. After any failure it must be dropped and
/// begun anew, because a request may still be on its way.
pub(super) struct Feedback<'l, H> {
    leader: &'l Leader<'l, H>,
    /// The newest revision that the source has confirmed.
    pub revision: Revision,
    /// The last change of that revision, if it has one.
    last: Option<KeyChange>,
    /// The compaction that the source is known to have; 0 at first.
    compacted: Revision,
    /// The source's leases, with their seconds to live.
    pub leases: BTreeMap<LeaseId, i64>,
    /// When the source was last given this cluster's leases.
    leases_set_at: Mono,
    /// How long etcd has needed to renew all leases.
    pub renewal_time: Duration,
    /// The number of changes that are read for the next request. For etcd it is about twice what
    /// the last one has confirmed.
    window: usize,
    /// The epoch of the fence under which a primary is fed; `None` for etcd.
    fenced_in: Option<u32>,
}

impl<H: Host> Leader<'_, H> {
    /// Renews leases at the source, and returns the seconds of those that exist.
    pub async fn renew(&self, ids: Vec<LeaseId>) -> Result<BTreeMap<LeaseId, i64>, MoveError> {
        let seconds = if ids.is_empty() { Vec::new() } else { self.source().renew(&ids).await? };
        Ok(ids.into_iter().zip(seconds).filter_map(|(id, ttl)| Some((id, ttl?))).collect())
    }

    pub async fn renew_all(&self) -> Result<BTreeMap<LeaseId, i64>, MoveError> {
        self.renew(Vec::from_iter(self.source().leases().await?)).await
    }

    /// As [`history`], but it also reads compacted revisions that are retained for the way back.
    fn changes_for_source(
        &self,
        view: &View<H::Reader>,
        from: Revision,
        events_max: usize,
    ) -> Result<Vec<KeyChange>, MoveError> {
        let is_read_from_hold =
            from < view.compacted() && self.way_back_held_from(view)?.is_some_and(|held| held <= from);
        if !is_read_from_hold {
            return history(view, from, events_max);
        }
        let bytes_max = (events_max * KEPT_CHANGE_BYTES).min(kept_history::PAGE_BYTES);
        let mut changes = match kept_history::page(view, from, bytes_max) {
            Err(StoreError::Compacted { .. }) => return Err(compacted_error(from)),
            page => page?,
        };
        // It keeps `events_max` changes, and the rest of the revision that the last of them is in.
        if let Some(last) = changes.get(events_max - 1).map(|it| it.kv.mod_revision) {
            changes.retain(|it| it.kv.mod_revision <= last);
        }
        Ok(changes)
    }

    /// Renews each lease at the source after an eighth of its time to live. If the source ended a
    /// lease by itself, it would use up the revision of another change.
    pub async fn renew_leases_for_ever(&self) -> Result<(), MoveError> {
        let unit = self.host.config().unit;
        // The time of the next renewal, for each lease that needs none now.
        let mut due = BTreeMap::new();
        loop {
            let ids = self.source().leases().await?;
            let now = self.host.now();
            due.retain(|id, at| *at > now && ids.contains(id));
            let ids = ids.into_iter().filter(|id| !due.contains_key(id)).collect();
            for (id, ttl) in self.renew(ids).await? {
                due.insert(id, now + Duration::from_secs(ttl.unsigned_abs()) / 8);
            }
            // An empty text removes the operator's note about an earlier failure.
            self.note("leases", String::new()).await;
            self.host.sleep(unit / 2).await;
        }
    }

    /// Records the new cluster id of the source. An operator may have replaced the source by one
    /// from a snapshot of this cluster, which equal hashes prove.
    async fn accept_replaced_source(&self, status: SourceStatus, own: &Progress) -> Result<(), MoveError> {
        // After a forced switch a primary must be fenced first, before its leases end. So if its
        // revision is plausible, its id is taken now, and its origin is checked under the fence.
        let is_proof_postponed = own.state.may_have_unfenced_primary()
            && (own.compacted..=own.revision).contains(&status.revision);
        let cluster_id = if is_proof_postponed {
            // This step forgets that the hashes were ever equal. That was found for the former
            // source, and would let the new one skip the check of its origin.
            self.commit(&[Step::Unequal]).await?;
            status.cluster_id
        } else {
            self.sparingly("way back", self.prove_equality()).await?.cluster_id
        };
        let term = status.term;
        if propose(self.host, self.stage, &[Step::Replace { cluster_id, term }]).await.is_err() {
            // A member of 0.1.4 knows only this step, which keeps the higher term.
            self.commit(&[Step::Identify { cluster_id, term }]).await?;
        }
        Ok(())
    }

    /// Lifts the fences at etcd. Returns its revision, and its leases with their seconds to live.
    async fn begin_to_feed_etcd(
        &self,
        state: &MoveState,
    ) -> Result<(Revision, BTreeMap<LeaseId, i64>), MoveError> {
        let source = self.source();
        if source.alarms().await?.contains(&fence(state, state.epoch)) {
            // An order to finish has left this fence. Entering `Leading` anew raises the epoch. The
            // order can then no longer succeed, so the fence may be lifted below.
            self.enter(state.epoch, Phase::Leading).await?;
        }
        self.lift_fences().await?;
        let leases = self.renew_all().await?;
        Ok((source.revision().await?, leases))
    }
}

impl<'l, H: Host> Feedback<'l, H> {
    /// Finds out what the source has, after the requests of an earlier feed have settled.
    pub async fn begin(leader: &'l Leader<'l, H>) -> Result<Self, MoveError> {
        let host = leader.host;
        let source = leader.source();
        if !leader.is_standby() {
            host.sleep(host.config().quiet_time()).await;
        }

        let status = source.status().await?;
        let own = leader.progress()?;
        if status.cluster_id != own.state.cluster_id {
            leader.accept_replaced_source(status, &own).await?;
        }

        let state = leader.progress()?.state;
        let fenced_in = state.is_standby.then_some(state.epoch);
        let (revision, leases) = match fenced_in {
            Some(epoch) => leader.begin_to_feed_primary(epoch).await?,
            None => leader.begin_to_feed_etcd(&state).await?,
        };

        // Afterwards this member has applied all that any leader has fed to the source so far, even
        // if it no longer leads. So a higher revision can only be the source's own.
        host.read_index().await?;
        if revision > leader.progress()?.revision {
            return Err(MoveError::Diverged(format!(
                "{} has made revision {revision} by itself",
                leader.name()
            )));
        }
        let last = leader.changes_for_source(&*host.view()?, revision, 1)?.pop();
        let last = last.filter(|it| it.kv.mod_revision == revision);
        leader.hold_way_back(revision).await?;

        Ok(Feedback {
            leader,
            revision,
            last,
            compacted: 0,
            leases,
            leases_set_at: host.now(),
            renewal_time: Duration::ZERO,
            window: if state.is_standby { PRIMARY_WINDOW } else { 1 },
            fenced_in,
        })
    }

    /// Feeds the source until `work` has ended, and leaves no request on its way.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, MoveError> {
        let host = self.leader.host;
        let mut work = pin!(maybe_done(work));
        loop {
            // The work goes on during a round, but its end must not cut the round short.
            let beside = async {
                work.as_mut().await;
                pending().await
            };
            // Leases and the hold on history are brought up to date only once in a unit.
            let is_upkeep_due = host.now().since(self.leases_set_at) >= host.config().unit;
            let round = async {
                self.round(if is_upkeep_due { Leases::Included } else { Leases::Omitted }).await?;
                if is_upkeep_due {
                    self.leader.hold_way_back(self.revision).await?;
                }
                Ok::<(), MoveError>(())
            };
            race(round, beside).await?;
            self.leader.note("way back", String::new()).await;

            // The next round follows a new revision, or a quarter of a unit.
            let fed = self.revision;
            let news = async {
                host.until(|it| it.revision > fed).await;
            };
            race(work.as_mut(), race(news, host.sleep(host.config().unit / 4))).await;
            if let Some(result) = work.as_mut().take_output() {
                return Ok(result);
            }
        }
    }

    /// Gives the source the revisions that this member has now, and its leases if included.
    /// etcd gets the compaction in each round, and a primary together with the leases.
    pub async fn round(&mut self, leases: Leases) -> Result<(), MoveError> {
        let host = self.leader.host;
        let mut view = host.view()?;
        while self.revision < view.revision() {
            let changes = self.leader.changes_for_source(&view, self.revision + 1, self.window)?;
            if changes.is_empty() {
                // The store is still writing the events of a large deletion.
                host.sleep(host.config().pause()).await;
                view = host.view()?;
            } else if let Some(epoch) = self.fenced_in {
                let step = |changes| mirror_step(changes, is_large(changes).then_some(&*view));
                let steps = Vec::from_iter(by_revision(&changes).into_iter().map(step));
                self.leader.exchange(epoch, &steps, Leases::Omitted).await?;
                self.revision = changes[changes.len() - 1].kv.mod_revision;
            } else {
                self.send(&view, &changes).await?;
            }
        }

        match self.fenced_in {
            Some(epoch) if leases == Leases::Included => self.settle_primary(epoch, &view).await,
            Some(_) => Ok(()),
            None => self.settle_etcd(&view, leases).await,
        }
    }

    /// Gives etcd the compaction of a view whose keys it already has, and the leases if they are
    /// included.
    async fn settle_etcd(&mut self, view: &View<H::Reader>, leases: Leases) -> Result<(), MoveError> {
        if view.compacted() > self.compacted {
            self.compacted = view.compacted();
            self.execute_all(vec![Operation::Compact { revision: self.compacted }]).await?;
        }
        if leases == Leases::Included {
            self.leases_set_at = self.leader.host.now();
            let own: BTreeMap<_, _> = view.leases()?.into_iter().collect();
            // Both clusters have the same keys now, so the leases that have ended here have no keys
            // there. Their revocation makes no revision.
            let ended = self.leases.extract_if(.., |id, _| !own.contains_key(id));
            let ended = ended.map(|(id, _)| Operation::LeaseRevoke { id }).collect();
            self.execute_all(ended).await?;
            self.grant(own).await?;
        }
        Ok(())
    }

    /// Gives a primary all that it lacks, after this cluster has stopped its changes in `epoch`.
    pub async fn complete_primary(&mut self, epoch: u32) -> Result<(), MoveError> {
        let primary =
            self.leader.exchange(epoch, &[Step::Fence { is_raised: true }], Leases::Included).await?;
        self.leases = primary.leases;
        self.compacted = primary.compacted;
        self.fenced_in = Some(epoch);

        let own = self.leader.progress()?;
        let leases = self.leader.own_leases()?;
        // The last revisions may name leases that have ended since, so one round may not do.
        while self.revision < own.revision || self.compacted < own.compacted || self.leases != leases {
            self.round(Leases::Included).await?;
        }
        Ok(())
    }

    /// Gives a primary the compaction and the leases of a view whose keys it already has.
    async fn settle_primary(&mut self, epoch: u32, view: &View<H::Reader>) -> Result<(), MoveError> {
        let revision = view.compacted();
        let mut steps = Vec::new();
        if revision > self.compacted {
            steps.push(Step::Mirror { revision, operation: Operation::Compact { revision } });
        }
        steps.extend(lease_steps(&self.leases, &view.leases()?.into_iter().collect()));

        let primary = self.leader.exchange(epoch, &steps, Leases::Included).await?;
        if primary.fence != Some(Fence { epoch, is_raised: true }) {
            return Err(MoveError::Unavailable("the primary has lost its fence".to_owned()));
        }
        self.leases = primary.leases;
        self.compacted = primary.compacted;
        self.leases_set_at = self.leader.host.now();
        Ok(())
    }

    /// Sends etcd at least the first revision of `changes`, and as many more as fit into one
    /// window.
    async fn send(&mut self, view: &View<H::Reader>, changes: &[KeyChange]) -> Result<(), MoveError> {
        let revisions = by_revision(changes);
        if is_large_deletion(revisions[0]) && self.revoke_if_equal(revisions[0]).await? {
            return Ok(());
        }

        // A revision that may be too large must be the first of its window, where a refusal is
        // handled. So this window ends before it.
        let later = revisions[1..].iter().take_while(|changes| !may_be_too_large(changes));
        let later_count: usize = later.map(|changes| changes.len()).sum();
        let changes = &changes[..revisions[0].len() + later_count];

        let mut leases = BTreeMap::new();
        for id in changes.iter().map(|change| change.kv.lease).filter(|id| *id != 0) {
            let ttl = view.lease_ttl_seconds(id)?.or(self.leases.get(&id).copied());
            leases.insert(id, ttl.unwrap_or(GUESSED_TTL));
        }
        self.grant(leases).await?;

        let window = Window::new(view, self.last.as_ref(), changes);
        self.check_stage().await?;
        let results = self.leader.source().execute_in_order(&window.operations).await;
        if let Some(Err(MoveError::Rejected(_, text))) = results.first()
            && TOO_LARGE.iter().any(|words| text.contains(words))
        {
            return self.send_unguarded(view, revisions[0]).await;
        }

        let last = window.confirmed(results)?.clone();
        let confirmed = changes.partition_point(|it| it.kv.mod_revision <= last.kv.mod_revision);
        self.window = ((confirmed + 1) * 2).min(WINDOW_MAX);
        self.revision = last.kv.mod_revision;
        self.last = Some(last);
        Ok(())
    }

    /// Sends a revision that fits etcd's limit only without the comparisons with which a window
    /// guards it. etcd's revision before and after shows whether it has changed by itself.
    async fn send_unguarded(
        &mut self,
        view: &View<H::Reader>,
        changes: &[KeyChange],
    ) -> Result<(), MoveError> {
        let source = self.leader.source();
        let mut found = source.revision().await?;
        if found == self.revision {
            self.check_stage().await?;
            let operation = operation_of(requests_for(changes, is_large(changes).then_some(view)));
            // The operation makes one revision, so etcd had the one before that when it arrived.
            found = source.execute(&operation).await?.revision - 1;
        }
        if found != self.revision {
            return Err(MoveError::Diverged(format!("etcd has made revision {found} by itself")));
        }
        self.revision += 1;
        self.last = changes.last().cloned();
        Ok(())
    }

    /// Ends a lease at the source if that makes exactly these deletions, and returns whether it did.
    /// A request that names each key may be too large for etcd.
    async fn revoke_if_equal(&mut self, deletions: &[KeyChange]) -> Result<bool, MoveError> {
        let source = self.leader.source();
        let first = RangeRequest { range: KeyRange::key(deletions[0].kv.key.clone()), ..Default::default() };
        let read = TxnRequest { success: vec![RequestOp::Range(first)], ..Default::default() };
        let found = source.execute(&Operation::Txn(read)).await?;
        let Outcome::Txn(txn) = &found.outcome else { return Ok(false) };
        let [ResponseOp::Range { response, .. }] = &txn.responses[..] else { return Ok(false) };
        let Some(id) = response.kvs.first().map(|kv| kv.lease).filter(|id| *id != 0) else {
            return Ok(false);
        };

        let (_, mut keys) = source.lease(id).await?.unwrap_or_default();
        keys.sort_unstable();
        let has_these_keys = keys.iter().eq(deletions.iter().map(|change| &change.kv.key));
        if found.revision != self.revision || !has_these_keys {
            return Ok(false);
        }

        self.check_stage().await?;
        let made = source.execute(&Operation::LeaseRevoke { id }).await?.revision;
        if made != self.revision + 1 {
            return Err(MoveError::Diverged(format!("etcd has changed by itself before revision {made}")));
        }
        self.leases.remove(&id);
        self.revision = made;
        self.last = deletions.last().cloned();
        Ok(true)
    }

    /// Grants the leases that the source lacks. If it has a shorter lease with the same id, that is
    /// an earlier one, and is replaced unless this would delete keys.
    async fn grant(&mut self, leases: BTreeMap<LeaseId, i64>) -> Result<(), MoveError> {
        let mut grants = Vec::new();
        for (id, ttl_seconds) in leases {
            if let Some(theirs) = self.leases.get(&id) {
                if *theirs >= ttl_seconds {
                    continue;
                }
                let shorter = self.leader.source().lease(id).await?;
                if shorter.is_some_and(|(_, keys)| !keys.is_empty()) {
                    continue;
                }
                self.execute_all(vec![Operation::LeaseRevoke { id }]).await?;
            }
            self.leases.insert(id, ttl_seconds);
            grants.push(Operation::LeaseGrant { id, ttl_seconds });
        }
        self.execute_all(grants).await
    }

    /// Executes operations that need no order and make no revision.
    async fn execute_all(&self, operations: Vec<Operation>) -> Result<(), MoveError> {
        for part in operations.chunks(LEASE_REQUESTS_MAX) {
            self.check_stage().await?;
            let requests: Vec<_> = part.iter().map(|it| self.execute_unless_done(it)).collect();
            try_join_all(requests).await?;
        }
        Ok(())
    }

    async fn execute_unless_done(&self, operation: &Operation) -> Result<(), MoveError> {
        match self.leader.source().execute(operation).await {
            Err(MoveError::Store(StoreError::Compacted { .. } | StoreError::LeaseNotFound(_))) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Fails unless the stage was still the same one unit ago. It comes before each write, because
    /// a deposed leader must stop writing within one unit, on which its successor relies.
    async fn check_stage(&self) -> Result<(), MoveError> {
        // Connecting may take long. It comes first, so that the write leaves right after the check.
        self.leader.source().connect().await?;
        recent_progress(self.leader.host).await?;
        self.leader.progress().map(drop)
    }
}

fn may_be_too_large(revision: &[KeyChange]) -> bool {
    is_large_deletion(revision) || bytes_of(revision) > LARGE_BYTES_MIN
}

pub(super) fn is_large_deletion(revision: &[KeyChange]) -> bool {
    is_large(revision) && revision.iter().all(|change| change.deleted)
}

/// The error for a revision that the source still needs, and that is no longer kept.
fn compacted_error(revision: Revision) -> MoveError {
    MoveError::Diverged(format!(
        "this cluster has compacted revision {revision}, which the other one still needs. Finish the move, or \
         restore the other one from a snapshot of this one"
    ))
}

/// The changes of whole revisions, about `events_max` of them.
pub(super) fn history<S: Reader>(
    view: &View<S>,
    from: Revision,
    events_max: usize,
) -> Result<Vec<KeyChange>, MoveError> {
    if from < view.compacted() {
        return Err(compacted_error(from));
    }
    let limits = HistoryLimits { events_max, ..HistoryLimits::default() };
    let prev_kv = false;
    let page = view.history(&KeyRange::all(), from, prev_kv, limits)?;
    let changes = page.events.into_iter().map(|event| KeyChange {
        kv: event.kv,
        sub_revision: 0,
        deleted: event.kind == EventKind::Delete,
    });
    Ok(changes.collect())
}
