//! Serves clients and operators during a [move](synod_database::moving).
//!
//! The futures are boxed, so that they do not enlarge those of a cluster that is not moving.
//!
//! The other cluster is the *source*, and this cluster's keys are a *copy* of its keys. The
//! functions of [`front`] choose the cluster that serves a request, and repeat it if the lead
//! changes meanwhile. Some closures `at_source` return two layers of `Result` for that: an error of
//! the outer one may cause another attempt, and the inner one is the client's answer.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use synod_database::auth::{AuthError, Rights};
use synod_database::move_state::{MoveState, Order, Phase};
use synod_database::moving::front::IdOrigin;
use synod_database::moving::orders::{self, FENCE, REHEARSAL};
use synod_database::moving::{
    Exchange, Executed, FENCED, Host as _, MoveError, Primary, Progress, Source as _, front,
};
use synod_datadir::StoreView;
use synod_storage::mvcc::{LeaseId, Operation, Revision, check_operation};
use tonic::Code;

use super::{MemberHandle, MoveHost};
use crate::engine::inspect::hex;
use crate::engine::source::{self, Etcd};
use crate::member_api::{Applied, Consistency, LeaseTimeToLive, MoveApi, RequestError, WatchStream};
use crate::proto::moving::OrderRequest;

type Answer<'a, T> = BoxFuture<'a, Result<T, RequestError>>;

impl MemberHandle {
    pub(super) fn source(&self) -> &Etcd {
        &self.shared.moving.source
    }

    /// Makes a change in the cluster that leads.
    pub(super) fn propose_in_move(&self, operation: Operation, origin: IdOrigin) -> Answer<'_, Applied> {
        Box::pin(async move {
            // etcd would take a key that this cluster cannot repeat.
            check_operation(&operation, usize::MAX)?;
            if self.is_restricted() {
                // A permission may just have been granted or revoked.
                self.wait_for(Consistency::Linearizable).await?;
                front::await_users(&MoveHost(self)).await?;
            }
            // The check may need the keys of leases. A first run only finds out which, and these
            // keys are fetched. `permit` is the real check.
            let mut attached = BTreeMap::new();
            for id in self.permit_change(&operation, &attached)? {
                attached.insert(id, self.lease_keys_in_move(id).await?);
            }
            // If the check needs further leases by now, the users have changed meanwhile.
            let permit = || {
                let unchecked = self.permit_change(&operation, &attached)?;
                if unchecked.is_empty() { Ok(()) } else { Err(AuthError::OldRevision.into()) }
            };

            loop {
                match front::change(&MoveHost(self), &operation, origin, permit).await? {
                    Some(Executed { revision, outcome }) => return Ok(Applied { revision, outcome }),
                    // This cluster leads. If that ends before the change is applied, it is refused
                    // with `Moving`, and the choice is made again.
                    None => match self.propose_here(operation.clone()).await {
                        Err(RequestError::Moving) => {}
                        result => return result,
                    },
                }
            }
        })
    }

    /// Checks the caller's rights for a change. The source gets it from root, so this is its only
    /// check there. `attached` has the keys of some leases. Returns the other leases whose keys
    /// matter, which the check has taken for empty.
    fn permit_change(
        &self,
        operation: &Operation,
        attached: &BTreeMap<LeaseId, Vec<Bytes>>,
    ) -> Result<BTreeSet<LeaseId>, AuthError> {
        let missing = RefCell::new(BTreeSet::new());
        let lease_keys = |id| {
            if !attached.contains_key(&id) {
                missing.borrow_mut().insert(id);
            }
            attached.get(&id).cloned().unwrap_or_default()
        };
        self.shared.auth.state().rights(&self.caller)?.check(operation, &lease_keys)?;
        Ok(missing.take())
    }

    /// The keys of a lease in the cluster that leads, because the copy may lack some.
    pub(super) fn lease_keys_in_move(&self, id: LeaseId) -> Answer<'_, Vec<Bytes>> {
        let at_source = move |_| async move {
            let with_keys = true;
            Ok(Ok(self.source().time_to_live(id, with_keys).await?.unwrap_or_default().keys))
        };
        Box::pin(async move { front::ask(&MoveHost(self), at_source, || self.own_attached_keys(id)).await? })
    }

    /// Fails before the first copy of a move has begun. The source's users are not known then, so
    /// every client would count as root.
    pub(super) fn check_users_are_known(&self) -> Result<(), RequestError> {
        if self.shared.moving.is_active() && self.shared.moving.phase() == Phase::Idle {
            return Err(MoveError::NotSent("the copy has not begun".to_owned()).into());
        }
        Ok(())
    }

    /// Prepares a read that `check` must permit. Returns the source's answer if that has to serve
    /// it. With `None`, this member's store is as fresh as `consistency` demands, and the caller
    /// reads that.
    pub(super) fn read_in_move<'a, T: Send + 'a>(
        &'a self,
        consistency: Consistency,
        check: impl Fn(Rights<'_>) -> Result<(), AuthError> + Send + Sync + 'a,
        at_source: impl Fn() -> BoxFuture<'a, Result<T, MoveError>> + Send + Sync + 'a,
    ) -> Answer<'a, Option<T>> {
        Box::pin(async move {
            if consistency == Consistency::Serializable && !self.shared.moving.lacks_copy() {
                return Ok(None);
            }
            // The first check spares the source forbidden reads, and the second one has the newest
            // users.
            if self.shared.moving.lacks_copy() {
                self.permit_now(&check)?;
            }
            let found = front::read(&MoveHost(self), at_source).await?;
            self.permit_now(check)?;
            Ok(found)
        })
    }

    /// Prepares a linearizable read during a move. Returns whether the own store can answer it.
    pub(super) fn wait_for_source(&self) -> Answer<'_, bool> {
        Box::pin(async {
            let from_source = front::read(&MoveHost(self), || self.source().revision()).await?;
            Ok(from_source.is_none())
        })
    }

    /// Fails if a view has only a part of the source's keys, or old ones.
    pub(super) fn check_copy(&self, view: &StoreView) -> Result<(), RequestError> {
        let moving = &self.shared.moving;
        if moving.is_active() && (moving.lacks_copy() || MoveState::of(view)?.phase.passes_reads_on()) {
            return Err(MoveError::NotSent("the copy is not complete".to_owned()).into());
        }
        Ok(())
    }

    /// The last complete state of a copy that no longer follows, if the source cannot show a later
    /// one because it is unreachable or has another history. Otherwise `None`, and also if this
    /// member has no view of that state.
    pub(super) fn last_copy_of_source(&self) -> Result<Option<Arc<StoreView>>, RequestError> {
        let moving = &self.shared.moving;
        if !moving.lacks_copy() {
            return Ok(None);
        }
        let view = self.shared.view()?;
        let state = MoveState::of(&view)?;
        let has_source = || state.parting().is_none() && moving.last_lag().is_ok();
        if !state.may_lead_while_stale() || has_source() {
            return Ok(None);
        }
        // While the store is being filled with a new copy, only the view that was saved before has
        // the old one.
        let is_saved_copy = |saved: &Arc<StoreView>| state.saved_revision() == Some(saved.revision());
        Ok(if state.is_whole() { Some(view) } else { moving.saved_copy.view().filter(is_saved_copy) })
    }

    /// The view for a serializable read at a standby that waits for a new copy, and has lost its
    /// primary; `None` in all other cases.
    pub(super) fn last_copy_for(
        &self,
        consistency: Consistency,
        check: impl Fn(Rights<'_>) -> Result<(), AuthError>,
    ) -> Result<Option<Arc<StoreView>>, RequestError> {
        if consistency == Consistency::Linearizable || !self.source().is_standby() {
            return Ok(None);
        }
        let Some(view) = self.last_copy_of_source()? else { return Ok(None) };
        self.permit_now(check)?;
        Ok(Some(view))
    }

    /// A watch stream that the source serves. It ends when the copy can be read again, and its
    /// client then resumes it.
    pub(super) fn watch_at_source(&self) -> WatchStream {
        let handle = self.clone();
        let mut state = self.shared.moving.state.subscribe();
        let (stream, relay) = source::pass_on(async move { handle.source().current_member().await });
        // Before the first copy the users are not known, so no watch can be permitted. Then `relay`
        // is dropped, which ends the stream at once.
        if state.borrow().phase.passes_reads_on() {
            tokio::spawn(async move {
                tokio::select! {
                    _ = relay => {}
                    () = state.wait_for(|state| !state.phase.passes_reads_on()).map(drop) => {}
                }
            });
        }
        stream
    }

    pub(super) fn renew_in_move(&self, id: LeaseId) -> Answer<'_, Option<i64>> {
        let at_source = move |_| async move {
            front::check_may_write(&MoveHost(self))?;
            Ok(Ok(self.source().renew(&[id]).await?[0]))
        };
        Box::pin(async move { front::ask(&MoveHost(self), at_source, || self.renew_here(id)).await? })
    }

    pub(super) fn time_to_live_in_move(
        &self,
        id: LeaseId,
        keys: bool,
    ) -> Answer<'_, Option<LeaseTimeToLive>> {
        let at_source = move |_| async move {
            let lease = self.source().time_to_live(id, keys).await?;
            let keys = lease.as_ref().map_or(&[][..], |lease| &lease.keys);
            Ok(self.permit_now(|rights| rights.read_keys(keys)).map(|()| lease))
        };
        Box::pin(
            async move { front::ask(&MoveHost(self), at_source, || self.time_to_live_here(id, keys)).await? },
        )
    }

    pub(super) fn leases_in_move(&self) -> Answer<'_, Vec<LeaseId>> {
        let at_source = move |_| async move {
            let ids = Vec::from_iter(self.source().leases().await?);
            Ok(if self.is_restricted() { self.permit_listing(&ids).await.map(|()| ids) } else { Ok(ids) })
        };
        Box::pin(async move { front::ask(&MoveHost(self), at_source, || self.list_leases()).await? })
    }

    /// Asks the source for its revision, and publishes how far one cluster is behind the other.
    pub(crate) async fn measure_lag(&self) {
        let shared = &self.shared;
        let before = shared.store.revision();
        if shared.moving.is_active() {
            let theirs = self.source().revision().await.map_err(|error| error.to_string());
            // The leading cluster's revision is always the one that was read first. So changes
            // during the measurement do not count as lag.
            let lag = match theirs {
                Ok(theirs) if shared.moving.phase().at_rest() == Phase::Leading => {
                    self.check_not_ahead(theirs).await.map(|()| (before - theirs).max(0))
                }
                theirs => theirs.map(|theirs| (theirs - shared.store.revision()).max(0)),
            };
            // The metric is -1 if the lag is not known.
            shared.metrics.move_lag.set(*lag.as_ref().unwrap_or(&-1));
            let _ = shared.moving.lag.send_replace(Some(lag));
        }
    }

    /// Fails if the source has a revision that this cluster, which leads, has not made.
    async fn check_not_ahead(&self, theirs: Revision) -> Result<(), String> {
        // This member may only be behind its leader.
        if theirs > self.shared.store.revision() {
            self.wait_for(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        }
        let Progress { state, revision, .. } = MoveHost(self).progress();
        if theirs > revision && state.phase == Phase::Leading {
            return Err(format!("{} has made revision {theirs} by itself", state.source_name()));
        }
        Ok(())
    }

    /// The state of the move in JSON, for `synod move status` and the pages; `None` if there has
    /// never been a move.
    pub(super) fn describe_move(&self) -> Option<Value> {
        let moving = &self.shared.moving;
        let host = MoveHost(self);
        let state = host.progress().state;
        let lag = moving.is_active().then(|| moving.last_lag());
        let phase = match state.phase {
            _ if state.is_fenced() => "fenced".to_owned(),
            Phase::Idle | Phase::Finished if state.was_fenced() => "primary".to_owned(),
            phase => phase.to_string(),
        };
        let has_moved = moving.is_active() || state.phase != Phase::Idle || state.was_fenced();
        if !has_moved {
            return None;
        }

        let mut notes = state.notes.clone();
        if let Some(text) = self.shared.damage.complaint() {
            notes.insert("damage".to_owned(), text);
        }
        Some(json!({
            "phase": phase,
            "is_standby": self.source().is_standby(),
            "complete_timestamp_seconds": state.complete.map(|(at, _)| at),
            "lag_seconds": state.complete.map(|(_, lag)| lag.as_secs_f64()),
            "forced_after_revision": state.forced_at,
            "source_cluster_id": hex(state.cluster_id),
            "source_error": lag.clone().and_then(Result::err),
            "revision": self.shared.store.revision(),
            "behind": lag.and_then(Result::ok),
            "equal_revision": state.equal.map(|(revision, _)| revision),
            "equal_seconds_ago": state.equal.map(|(_, at)| host.unix_seconds().saturating_sub(at)),
            "order": state.order.map(|order| order.to.to_string()),
            "notes": notes,
            "is_in_step": state.is_in_step(),
            "last_copy_revision": state.may_lead_while_stale().then(|| {
                state.saved_revision().unwrap_or(self.shared.store.revision())
            }),
        }))
    }

    /// Carries out an operator's order for a phase, or for the rehearsal of a switch.
    async fn give_order(&self, request: OrderRequest) -> Result<(), MoveError> {
        let OrderRequest { phase, force: is_forced, ignore_clients: ignores_clients } = request;
        let order = |to| Order { to, is_forced, ignores_clients };
        let phases = [Phase::Leading, Phase::Following, Phase::Finished];
        match phases.into_iter().find(|known| known.to_string() == phase) {
            Some(to) => orders::order(&MoveHost(self), order(to)).await,
            None if phase == REHEARSAL => {
                orders::rehearse_switch(&MoveHost(self), order(Phase::Leading)).await
            }
            None => Err(MoveError::Obstacle("expected the phase leading, following or finished".to_owned())),
        }
    }
}

impl MoveApi for MemberHandle {
    fn steer(&self, order: Option<OrderRequest>, with_clients: bool) -> Answer<'_, String> {
        Box::pin(async move {
            // An operator can also fence a cluster that has never been in a move.
            if order.as_ref().is_some_and(|order| order.phase == FENCE) {
                orders::fence(&MoveHost(self)).await?;
                return Ok(self.describe_move().unwrap_or_default().to_string());
            }
            if self.describe_move().is_none() {
                let text =
                    "this cluster follows no etcd, and is no standby. Ask the cluster that has --follow";
                return Err(MoveError::Obstacle(text.to_owned()).into());
            }
            if let Some(order) = order {
                self.give_order(order).await?;
            }

            let with_clients = with_clients && self.shared.moving.is_active() && !self.source().is_standby();
            let clients = if with_clients { Some(self.source().other_clients().await) } else { None };
            // The description should be current, but must also come without a leader or a source.
            // `is_current` tells the client whether the read index has succeeded.
            let read_index =
                tokio::time::timeout(self.config.election, self.wait_for(Consistency::Linearizable));
            let lag = tokio::time::timeout(self.config.election, self.measure_lag());
            let (confirmed, _) = tokio::join!(read_index, lag);

            let mut document = self.describe_move().unwrap_or_default();
            document["other_clients"] = json!(clients.clone().and_then(Result::ok));
            if let Some(Err(error)) = clients {
                document["notes"]["clients"] = json!(error.to_string());
            }
            document["is_current"] = json!(confirmed == Ok(Ok(())));
            Ok(document.to_string())
        })
    }

    fn exchange(&self, request: Exchange) -> Answer<'_, Primary> {
        Box::pin(self.answer_standby(request))
    }

    fn is_fenced(&self) -> bool {
        self.shared.moving.is_fenced()
    }

    fn refusal(&self) -> Option<&'static str> {
        let moving = &self.shared.moving;
        let follows = moving.is_active() && (moving.phase().source_leads() || moving.phase() == Phase::Idle);
        if moving.is_fenced() {
            Some(FENCED)
        } else if follows && self.source().is_standby() {
            Some(front::STANDBY)
        } else if follows && self.source().options().is_read_only {
            Some(front::READ_ONLY)
        } else {
            None
        }
    }

    fn problem(&self) -> Option<String> {
        self.shared.moving.problem()
    }
}

impl From<MoveError> for RequestError {
    fn from(error: MoveError) -> RequestError {
        let own = |code: Code| RequestError::Status(code.into(), format!("synod: {error}"));
        match error {
            MoveError::Store(error) => error.into(),
            MoveError::Denied(error) => error.into(),
            MoveError::Rejected(code, text) => RequestError::Status(code, text),
            MoveError::Obstacle(_) | MoveError::Diverged(_) | MoveError::Parted(_) => {
                own(Code::FailedPrecondition)
            }
            MoveError::NotSent(_) | MoveError::LoginRefused(_) | MoveError::OtherCluster(_) => {
                own(Code::Unavailable)
            }
            // Clients know this text, and that the outcome is open.
            _ => {
                tracing::debug!(%error, "a request has failed during the move");
                RequestError::Timeout
            }
        }
    }
}
