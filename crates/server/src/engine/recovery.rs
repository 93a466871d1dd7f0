//! The recovery of a member that has lost data: its beginning, its end, and what the operator is
//! told meanwhile. The [guard](synod_database::guard) has the rules.
//!
//! A recovery always begins with a start. A member that learns of its loss saves its condition and
//! fails, and [`MemberBackend::must_restart`] tells its owner to start it again.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_database::guard::{Condition, Situation, Standing, advice};
use synod_database::raft::Index;
use synod_datadir::membership::Membership;
use synod_datadir::{StartError, set_aside};
use synod_machine::NodeId;

use super::requests::MemberBackend;
use super::shared::Shared;

/// How often the member checks whether its recovery has ended, and whether there is advice.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A peer without a link counts as heard for this long after its greeting. A diverged member has no
/// links, and greets at each attempt to connect.
const HEARD_FOR: Duration = Duration::from_secs(10);
/// Advice is logged when it has stayed the same for this long: members start one after the other.
const ADVICE_SETTLES_IN: Duration = Duration::from_secs(3);
/// The state of a recovering member, for the log and for its status.
pub const RECOVERING: &str = "recovering: this member has lost data. It has no vote and serves no clients until it has caught up \
    with a majority of the others";
/// What a diverged member says besides. It may wait for ever if no peer knows of its loss any more.
const DIVERGED: &str = "this member has committed entries since its loss, and waits for a peer that has a leader. If \
    the others have one and this does not end, start it on an empty directory";

/// The state of recoveries, as this member knows it.
#[derive(Default)]
pub struct Recovery {
    is_recovering: AtomicBool,
    /// Locked while the next start is being prepared.
    must_restart: Mutex<bool>,
    /// The peers' last standings, with the time when each was heard.
    standings: Mutex<BTreeMap<NodeId, (Option<Standing>, Instant)>>,
}

impl Recovery {
    /// Whether this member serves no clients because it has lost data.
    pub fn is_recovering(&self) -> bool {
        self.is_recovering.load(Ordering::Acquire)
    }

    pub fn set_recovering(&self, is_recovering: bool) {
        self.is_recovering.store(is_recovering, Ordering::Release);
    }

    /// See [`MemberBackend::must_restart`].
    pub fn must_restart(&self) -> bool {
        *self.must_restart.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a peer's standing. A version without one is sound, or it would have ended.
    pub fn hear(&self, peer: NodeId, standing: Option<Standing>) {
        self.standings().insert(peer, (standing, Instant::now()));
    }

    fn standings(&self) -> MutexGuard<'_, BTreeMap<NodeId, (Option<Standing>, Instant)>> {
        self.standings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shared {
    /// The member's present state, for the guard.
    pub fn situation(&self) -> Situation {
        let (raft, mut situation) = (self.raft_status(), Situation::default());
        situation.records = raft.durable_records;
        situation.last = raft.last;
        situation.committed = Index(raft.committed).max(raft.committed_at_start);
        situation.committed_at_start = raft.committed_at_start;
        situation.has_leader = raft.leader.is_some();
        situation.voters.clone_from(&self.members.state().configuration.voters);
        situation.is_restored = self.lives.record().is_restored;
        situation
    }
}

/// Ends a member that has learned of its loss, and whose guard has its new condition. `sets_aside`
/// says that its next start must be in a new directory.
pub fn begin(shared: &Shared, data_dir: &Path, reason: &str, sets_aside: bool) {
    end_for_restart(shared, reason, || {
        shared.lives.save()?;
        match Membership::read(data_dir)? {
            Some(membership) if sets_aside => set_aside::prepare(data_dir, &membership),
            _ => Ok(()),
        }
    });
}

/// Ends a member whose own log has shown the loss.
pub fn begin_in_place(shared: &Shared, reason: &str) {
    shared.lives.record().guard.condition = Condition::Recovering;
    end_for_restart(shared, reason, || shared.lives.save());
}

/// Stops the member at once, and then prepares its next start.
pub fn end_for_restart(shared: &Shared, reason: &str, prepare: impl FnOnce() -> Result<(), StartError>) {
    let mut must_restart = shared.recovery.must_restart.lock().unwrap_or_else(PoisonError::into_inner);
    shared.fail(format!("{reason}. The member must start again, and has no vote until it has caught up"));
    match prepare() {
        Ok(()) => *must_restart = true,
        Err(error) => tracing::error!(%error, "cannot note the loss of data for the next start"),
    }
}

impl MemberBackend {
    /// Whether the member has failed only because it has learned that it has lost data. Start it
    /// again, and it repairs itself as soon as a majority of the others runs. This waits until the
    /// data directory is ready for that start.
    pub fn must_restart(&self) -> bool {
        self.shared.recovery.must_restart()
    }

    /// The sentences about lost data for the member's status.
    pub(super) fn describe_recovery(&self) -> Vec<String> {
        let own = self.shared.recovery.is_recovering().then(|| RECOVERING.to_owned());
        let is_diverged = self.shared.lives.record().guard.condition == Condition::Diverged;
        let own = own.map(|own| if is_diverged { format!("{own}; {DIVERGED}") } else { own });
        own.into_iter().chain(self.advice()).collect()
    }

    /// What the operator has to do, if the cluster cannot repair itself.
    fn advice(&self) -> Option<String> {
        let (shared, transport) = (&self.shared, self.transport.upgrade()?);
        if shared.raft_status().leader.is_some() {
            return None;
        }
        let links = transport.counts().peers;
        let is_heard = |peer: &NodeId, at: &Instant| {
            links.get(&peer.0).is_some_and(|link| link.up || at.elapsed() < HEARD_FOR)
        };
        let mut standings = shared.recovery.standings().clone();
        standings.retain(|peer, (_, at)| is_heard(peer, at));
        let situation = shared.situation();
        let own = (NodeId(self.config.member_id), Some(shared.lives.record().guard.standing(&situation)));
        let standings = standings.into_iter().map(|(peer, (standing, _))| (peer, standing)).chain([own]);
        Some(advice(&standings.collect())?.sentences(|id| self.name_of(id)))
    }

    /// A name that all members give a member, also those whose store is empty.
    fn name_of(&self, id: NodeId) -> String {
        let published = self.shared.members.state().attributes.get(&id).map(|known| known.name.clone());
        published.unwrap_or_else(|| self.config.name_of(id.0))
    }
}

/// Ends this member's recovery when it has caught up, and logs advice, until the member stops.
pub async fn run(backend: MemberBackend) {
    let (shared, mut leaders) = (&backend.shared, backend.shared.leader.subscribe());
    let (mut advised, mut since, mut is_logged) = (None, Instant::now(), false);
    if shared.recovery.is_recovering() {
        tracing::warn!("{RECOVERING}");
    }
    loop {
        shared.metrics.is_recovering.set(shared.recovery.is_recovering().into());
        if advised.is_none() && !shared.recovery.is_recovering() {
            drop(leaders.wait_for(Option::is_none).await);
        }
        tokio::time::sleep(CHECK_EVERY).await;
        if shared.recovery.is_recovering()
            && let Some(barrier) = shared.raft_status().recovered_at
        {
            finish(Arc::clone(shared), barrier).await;
        }
        let advice = backend.advice();
        if advice != advised {
            (advised, since, is_logged) = (advice, Instant::now(), false);
        }
        if let Some(advice) = advised.as_ref().filter(|_| !is_logged && since.elapsed() >= ADVICE_SETTLES_IN)
        {
            tracing::error!("{advice}");
            is_logged = true;
        }
    }
}

async fn finish(shared: Arc<Shared>, barrier: Index) {
    shared.lives.record().guard.reinstate(barrier);
    let saving = Arc::clone(&shared);
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || saving.lives.save()).await {
        tracing::warn!(%error, "cannot note the end of the recovery: the next start repeats it");
    }
    shared.recovery.set_recovering(false);
    tracing::info!(entry = barrier.0, "this member has caught up, and votes and serves clients again");
}
