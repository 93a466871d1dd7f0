//! Asks the source for what its watch does not show: its term, alarms, leases, compactions and
//! users. It also compares the hashes of both clusters. The leader repeats each of these as a task.
//!
//! The answers may be old when they reach the log, and a client may have used the id of an ended
//! lease for a new one. An old answer must not end the new lease. So a *round* for etcd's leases
//! has four steps, in which the *copy* is this cluster's store:
//! 1. It notes the copy's leases, as the *baseline*.
//! 2. It asks for the source's leases.
//! 3. It proposes the differences, except for leases that have changed here since the baseline.
//! 4. It asks again for the leases that differed, in case its entry has overwritten a later grant.
//!
//! The source's watch does not show grants. So a member that passes a grant on to etcd also writes
//! it to this cluster's log. Those with ids that clients have chosen are counted in
//! [`MoveState::grants`], by which the entry of step 3 can tell those that came after the baseline.
//!
//! A source that was restored or has lost data has *another history*, and the copy may then be the
//! last one of this history. So the history is checked before an answer may remove anything here.
//!
//! At etcd, a fence is the alarm CORRUPT for a made-up member id. That id names the move and its
//! *epoch*, which rises with each new phase. A *unit* of time is one election timeout.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use synod_storage::mvcc::{KeyRange, LeaseId, Operation, RangeRequest, Revision};

use super::host::{Host, MoveError, Source as _, SourceHash, SourceStatus, propose, race};
use super::leader::{LONG_REST_FACTOR, Leader, Leases};
use crate::auth::auth_version_of;
use crate::move_state::{MoveState, Phase, Step, UNKNOWN_TTL};

/// The top 16 bits of a fence's member id. 24 bits of the move's id follow, and then 24 of the
/// epoch.
const FENCE_PREFIX: u64 = 0x5f0d;
/// The member id of a fence that an operator has raised. No move lifts it, since no epoch is so
/// high.
pub const FENCE_BY_HAND: u64 = FENCE_PREFIX << 48 | 0xff_ffff;
/// The most requests about single leases that wait at the source.
pub(super) const LEASE_REQUESTS_MAX: usize = 64;
/// The most leases in one entry.
const ENTRY_LEASES_MAX: usize = 50_000;
/// Reading a lease again can show that its id now belongs to another lease, but it takes a request
/// for each. Where time matters, all leases are read again only if there are at most so many.
pub(super) const REREAD_LEASES_MAX: usize = 1_000;
/// The least units of time before hashes that have differed are compared again.
const DIVERGED_REST_UNITS: u32 = 5;

/// Which leases the source is asked for their times to live.
#[derive(Clone, Copy, PartialEq)]
enum Times {
    /// Those for which the copy has no time.
    OnlyUnknown,
    /// All of them, because the list of ids does not show that a lease has ended and another one
    /// has got its id.
    All,
}

/// Whether an operator waits for a comparison.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Urgency {
    Routine,
    Ordered,
}

/// What is done about the users of a source that does not tell whether they have changed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum IfUnknown {
    Download,
    Skip,
}

/// What the copy has had before the source was asked for its leases.
pub(super) struct LeaseBaseline {
    pub revision: Revision,
    /// The leases, with their seconds to live.
    pub leases: BTreeMap<LeaseId, i64>,
    /// The count of [`MoveState::grants`] at that time.
    grants: u64,
}

/// The member id under which the source is fenced in an epoch.
pub(super) fn fence(state: &MoveState, epoch: u32) -> u64 {
    FENCE_PREFIX << 48 | u64::from(state.id >> 8) << 24 | u64::from(epoch)
}

/// Whether the member id of an alarm looks like a fence of any move.
pub fn is_fence(member_id: u64) -> bool {
    member_id >> 48 == FENCE_PREFIX
}

/// The ids in which two sets of leases differ.
fn changed_leases(from: &BTreeMap<LeaseId, i64>, to: &BTreeMap<LeaseId, i64>) -> Vec<LeaseId> {
    let ids = to.keys().chain(from.keys().filter(|id| !to.contains_key(id)));
    ids.filter(|id| from.get(id) != to.get(id)).copied().collect()
}

/// The steps that turn one set of leases into another.
pub(super) fn lease_steps(from: &BTreeMap<LeaseId, i64>, to: &BTreeMap<LeaseId, i64>) -> Vec<Step> {
    let changed: Vec<_> = changed_leases(from, to).into_iter().map(|id| (id, to.get(&id).copied())).collect();
    changed.chunks(ENTRY_LEASES_MAX).map(|part| Step::Leases(part.to_vec())).collect()
}

impl<H: Host> Leader<'_, H> {
    /// Follows the source's term, and lifts fences that have arrived after their switch has ended.
    pub async fn follow_status(&self) -> Result<(), MoveError> {
        let SourceStatus { cluster_id, term, has_alarms, .. } = self.source().status().await?;
        let state = self.progress()?.state;
        if cluster_id == state.cluster_id && term > state.term {
            self.commit(&[Step::Identify { cluster_id, term }]).await?;
        }
        if has_alarms && state.phase.source_leads() { self.lift_fences().await } else { Ok(()) }
    }

    /// Lifts the fences of earlier epochs. Fails at an alarm that this move has not raised.
    pub async fn lift_fences(&self) -> Result<(), MoveError> {
        if self.is_standby() {
            let state = self.progress()?.state;
            assert!(
                state.phase.source_leads(),
                "expected a primary that leads, found the phase {}",
                state.phase
            );
            let steps = [Step::Fence { is_raised: false }];
            return self.exchange(state.epoch, &steps, Leases::Omitted).await.map(drop);
        }

        let alarms = self.source().alarms().await?;
        let state = self.progress()?.state;
        let first = fence(&state, 0);
        let present = fence(&state, state.epoch);
        // The fences of one move are ordered by their epochs, so `first..present` has the earlier
        // ones.
        let mut result = Ok(());
        for id in alarms {
            if (first..present).contains(&id) {
                self.source().set_fence(id, false).await?;
            } else if id != present {
                let text = format!(
                    "etcd has an alarm for member {id:x}; `etcdctl alarm list` shows it at the URLs of --follow, \
                     where etcd must also be defragmented and disarmed"
                );
                result = Err(MoveError::Obstacle(text));
            }
        }
        result
    }

    pub async fn follow_leases_and_compactions(&self) -> Result<(), MoveError> {
        self.follow_leases_and_compactions_with(Times::OnlyUnknown).await
    }

    async fn follow_leases_and_compactions_with(&self, times: Times) -> Result<(), MoveError> {
        // A switch sets the leases itself, and older knowledge must not overwrite them. So this
        // waits for its end, and the steps count only in this epoch.
        let epoch = self.host.until(|it| it.state.phase == it.state.phase.at_rest()).await.state.epoch;
        if self.is_standby() {
            return self.follow_primary(epoch).await;
        }

        // The copy's leases are read before the source's, so that a lease that was just granted
        // does not count as ended.
        let own = self.lease_baseline()?;
        let mut theirs = self.read_source_leases(&own, times).await?;

        let changed = changed_leases(&own.leases, &theirs);
        if !changed.is_empty() {
            // The copy must have deleted the keys of an ended lease before it drops the lease.
            self.catch_up().await?;
            self.check_source_shows_same_history().await?;
            let has_ended_lease = own.leases.keys().any(|id| !theirs.contains_key(id));
            if has_ended_lease {
                self.keep_relisted_leases(&own, &mut theirs).await?;
            }
            self.adopt_leases(epoch, &own, theirs).await?;
            self.restore_later_leases(epoch, changed).await?;
        }
        self.follow_compactions().await
    }

    /// All leases of the source, with their seconds to live. The seconds for which the source is
    /// not asked come from the baseline `own`.
    async fn read_source_leases(
        &self,
        own: &LeaseBaseline,
        times: Times,
    ) -> Result<BTreeMap<LeaseId, i64>, MoveError> {
        let mut theirs = BTreeMap::new();
        let mut wanted = Vec::new();
        for id in self.source().leases().await? {
            match own.leases.get(&id) {
                Some(&ttl) if ttl != UNKNOWN_TTL && times == Times::OnlyUnknown => {
                    theirs.insert(id, ttl);
                }
                _ => wanted.push(id),
            }
        }
        theirs.extend(self.read_leases(&wanted).await?);
        Ok(theirs)
    }

    /// Lists the source's leases once more, and adds those of the baseline to `theirs` that are
    /// back. Since the first list, a client may have been granted a new lease under the id of an
    /// ended one. The copy must not drop that id, because the client relies on its grant.
    async fn keep_relisted_leases(
        &self,
        own: &LeaseBaseline,
        theirs: &mut BTreeMap<LeaseId, i64>,
    ) -> Result<(), MoveError> {
        for id in self.source().leases().await? {
            if let Some(ttl) = own.leases.get(&id) {
                theirs.entry(id).or_insert(*ttl);
            }
        }
        Ok(())
    }

    /// The seconds of those leases that the source has.
    async fn read_leases(&self, ids: &[LeaseId]) -> Result<BTreeMap<LeaseId, i64>, MoveError> {
        let mut leases = BTreeMap::new();
        for ids in ids.chunks(LEASE_REQUESTS_MAX) {
            let requests: Vec<_> = ids.iter().map(|id| self.source().lease_seconds(*id)).collect();
            let found = try_join_all(requests).await?;
            leases.extend(ids.iter().zip(found).filter_map(|(id, seconds)| Some((*id, seconds?))));
        }
        Ok(leases)
    }

    /// Reads the leases again that a round has just changed, and restores those that the copy lacks
    /// or has with a shorter time. The round's entry may have overwritten a later grant of the same
    /// id, if [`MoveState::grants`] has not counted that one.
    async fn restore_later_leases(&self, epoch: u32, mut ids: Vec<LeaseId>) -> Result<(), MoveError> {
        let present = self.source().leases().await?;
        ids.retain(|id| present.contains(id));
        if ids.len() > REREAD_LEASES_MAX {
            // So many change only after a copy or a pause. Then only those that the copy lacks are
            // read, since a missing lease is worse than a short one.
            let own = self.own_leases()?;
            ids.retain(|id| !own.contains_key(id));
        }
        let mut later = self.read_leases(&ids).await?;
        let own = self.own_leases()?;
        // This answer may be old too, so it must not end or shorten anything.
        later.retain(|id, ttl| own.get(id).is_none_or(|known| known < ttl));
        self.set_leases(epoch, &BTreeMap::new(), &later).await
    }

    pub fn lease_baseline(&self) -> Result<LeaseBaseline, MoveError> {
        let grants = self.progress()?.state.grants.count();
        let view = self.host.view()?;
        Ok(LeaseBaseline { revision: view.revision(), leases: view.leases()?.into_iter().collect(), grants })
    }

    /// Takes the source's leases, `theirs`, except those of which the copy has had news since the
    /// baseline `own`.
    pub async fn adopt_leases(
        &self,
        epoch: u32,
        own: &LeaseBaseline,
        mut theirs: BTreeMap<LeaseId, i64>,
    ) -> Result<(), MoveError> {
        let present = self.own_leases()?;
        // A lease that has ended here since the baseline must not come back.
        theirs.retain(|id, _| present.contains_key(id) || !own.leases.contains_key(id));
        // A lease keeps its present time if it was set since the baseline. One that the source has
        // not listed also stays if a newer key shows that its id is in use again.
        for (id, ttl) in &present {
            let has_changed = own.leases.get(id) != Some(ttl);
            let stays = if theirs.contains_key(id) {
                has_changed && *ttl != UNKNOWN_TTL
            } else {
                has_changed || self.has_key_since(*id, own.revision)?
            };
            if stays {
                theirs.insert(*id, *ttl);
            }
        }

        let mut steps = lease_steps(&present, &theirs);
        // `LeasesSince` also spares grants that reach the log before this entry. It is used only
        // once a client has chosen the id of a lease. In most clusters none ever does, and a member
        // can then still go back to version 0.1.4.
        if self.progress()?.state.grants.count() > 0 {
            for step in &mut steps {
                if let Step::Leases(leases) = step {
                    *step = Step::LeasesSince { grants: own.grants, leases: std::mem::take(leases) };
                }
            }
        }
        propose(self.host, epoch, &steps).await
    }

    /// Whether a lease has a key that was put after a revision. It looks only at the first key. If
    /// the lease has ended since and its id was used again, that end has deleted all older keys, so
    /// any key that the id has is a newer one.
    fn has_key_since(&self, id: LeaseId, revision: Revision) -> Result<bool, MoveError> {
        let view = self.host.view()?;
        let Some(key) = view.first_lease_key(id, &[])? else { return Ok(false) };
        let request = RangeRequest { range: KeyRange::key(key), keys_only: true, ..RangeRequest::default() };
        Ok(view.range(&request)?.kvs.iter().any(|kv| kv.mod_revision > revision))
    }

    /// The leases of this cluster, with their seconds to live.
    pub fn own_leases(&self) -> Result<BTreeMap<LeaseId, i64>, MoveError> {
        Ok(self.host.view()?.leases()?.into_iter().collect())
    }

    /// Proposes the steps that turn the leases `own` into `theirs`, in this epoch.
    pub async fn set_leases(
        &self,
        epoch: u32,
        own: &BTreeMap<LeaseId, i64>,
        theirs: &BTreeMap<LeaseId, i64>,
    ) -> Result<(), MoveError> {
        propose(self.host, epoch, &lease_steps(own, theirs)).await
    }

    /// Repeats the source's compaction, up to the copy's revision. It finds the compacted revision
    /// by bisection, because a watch, which would tell it, may read all history.
    async fn follow_compactions(&self) -> Result<(), MoveError> {
        let own = self.progress()?;
        // During the bisection, the source lacks the revision `gone` and is taken to have `kept`.
        let mut gone = own.compacted.max(1);
        let mut kept = own.revision;
        if gone == kept || !self.source().is_compacted(gone).await? {
            return Ok(());
        }
        while kept - gone > 1 {
            let middle = gone.midpoint(kept);
            if self.source().is_compacted(middle).await? {
                gone = middle;
            } else {
                kept = middle;
            }
        }

        // The compaction of another history must not remove the past of this one.
        self.check_source_shows_same_history().await?;
        self.compact(kept).await
    }

    pub async fn compact(&self, revision: Revision) -> Result<(), MoveError> {
        self.commit(&[Step::Mirror { revision, operation: Operation::Compact { revision } }]).await
    }

    /// Whether the source's users are other than this cluster's; `None` if it does not tell.
    pub async fn have_users_changed(&self) -> Result<Option<bool>, MoveError> {
        let found = self.source().users_version().await?;
        let revision = self.progress()?.state.users_revision;
        let own = auth_version_of(&*self.host.view()?)?;
        // The revisions of users begin at 1, whereas `users_revision` may still be 0.
        Ok(found.map(|found| found.revision > revision.max(1) || found.enabled != own.enabled))
    }

    /// Copies the users if they have changed. That takes a snapshot, because only a snapshot has
    /// the hashes of their passwords.
    pub async fn follow_users(&self, if_unknown: IfUnknown) -> Result<(), MoveError> {
        let epoch = self.progress()?.state.epoch;
        if !self.have_users_changed().await?.unwrap_or(if_unknown == IfUnknown::Download) {
            return Ok(());
        }

        // These checks come before the download, so that a failure spares the source a snapshot.
        if self.progress()?.state.phase == Phase::Following && self.is_standby() {
            self.catch_up().await?;
            self.check_witness_not_lost().await?;
        } else {
            self.check_copy_may_be_given_up().await?;
        }
        let users = self.source().snapshot().await?.users;

        // If the source has another history, its users must not replace those that control the
        // access to the last copy of this one.
        let state = self.progress()?.state;
        if state.phase.at_rest() == Phase::Following {
            self.check_source_shows_same_history().await?;
        } else if state.is_whole() {
            // Requests wait for the users, so a copy that is far behind must get them too. The
            // source may need long to show such a copy's history, so this check accepts silence.
            self.check_source_shows_no_other_history().await?;
        }
        propose(self.host, epoch, &[Step::Users(users)]).await
    }

    pub async fn compare_if_due(&self) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        let every = self.host.config().compare_every;
        let is_old = |at: u64| !every.is_zero() && self.host.unix_seconds().abs_diff(at) >= every.as_secs();
        if state.order.is_some() || state.equal.is_some_and(|(_, at)| !is_old(at)) {
            return Ok(());
        }

        let began = self.host.now();
        let result = self.compare(Urgency::Routine).await;
        if let Err(MoveError::Diverged(_)) = result {
            // The difference stays until an operator replaces the source, so a long rest follows.
            // The error is shown here, and `Outdated` below keeps the caller from showing it again.
            self.report("comparison", result.clone()).await;
            let equal_again = async {
                self.host.until(|it| it.state.equal.is_some()).await;
            };
            let took = self.host.now().since(began);
            let rest = self.host.config().unit * DIVERGED_REST_UNITS + took * LONG_REST_FACTOR;
            race(equal_again, self.host.sleep(rest)).await;
            return Err(MoveError::Outdated);
        }
        result
    }

    /// Compares the hashes, records that they are equal, and returns that of the source.
    pub async fn prove_equality(&self) -> Result<SourceHash, MoveError> {
        let hash = self.source().hash().await?;
        let state = self.progress()?.state;
        let SourceHash { revision, compacted, .. } = hash;
        let is_same_cluster = hash.cluster_id == state.cluster_id;
        if state.phase.source_leads() {
            if !is_same_cluster {
                return Err(MoveError::Obstacle("--follow names members of different clusters".to_owned()));
            }
            self.reach(revision).await?;
        }

        let own = self.progress()?;
        let name = self.name();
        if revision > own.revision {
            return Err(MoveError::Diverged(format!("{name} has made revision {revision} by itself")));
        }

        // The hashes can be equal only if both clusters have compacted the same revisions, so this
        // cluster repeats the source's compaction. It does not after a forced switch, when the
        // source may have another history.
        let may_have_other_history = own.state.forced_at.is_some() && own.state.equal.is_none();
        if is_same_cluster && compacted > own.compacted && !may_have_other_history {
            if state.phase.source_leads() {
                self.check_source_shows_same_history().await?;
            }
            self.compact(compacted).await?;
        }
        let view = self.host.view()?;
        if view.compacted() != compacted {
            let text = format!(
                "{name} is compacted at revision {compacted}, and this cluster at {}",
                view.compacted()
            );
            return Err(MoveError::Unavailable(text));
        }

        if !self.host.has_hash(view, hash).await? {
            if state.phase.source_leads() {
                // `Diverged` would make the copy stale and let a new one replace it. That must not
                // happen if the source has lost the copy's history.
                self.check_source_shows_no_other_history().await?;
            }
            return Err(MoveError::Diverged(format!(
                "the hashes of {name} and this cluster differ at revision {revision}"
            )));
        }
        self.commit(&[Step::Equal { revision, at: self.host.unix_seconds() }]).await?;
        Ok(hash)
    }

    /// Brings the copy up to date if it follows, and then compares the hashes.
    pub async fn compare(&self, urgency: Urgency) -> Result<(), MoveError> {
        if self.progress()?.state.phase.source_leads() {
            self.follow_users(IfUnknown::Download).await?;
            // While the copy was incomplete or stale, members have passed changes on to the source
            // and acknowledged them without waiting for the copy. After this call it has them all.
            self.catch_up().await?;
            // The grants of that time were not written to this cluster's log, so the copy may have
            // the time of an earlier lease under the same id. A forced switch could no longer ask
            // the source, so the times of all leases are read here. That is skipped only if an
            // operator waits, there are many leases, and an earlier comparison has read them.
            let is_first = self.progress()?.state.equal.is_none();
            let is_cheap = self.own_leases()?.len() <= REREAD_LEASES_MAX;
            let may_take_long = is_first || urgency == Urgency::Routine;
            let times = if may_take_long || is_cheap { Times::All } else { Times::OnlyUnknown };
            self.follow_leases_and_compactions_with(times).await?;
        } else if self.source().revision().await? < self.progress()?.compacted {
            // No hash can match, so the source is spared the work.
            return Err(MoveError::Unavailable(format!(
                "{} is behind this cluster's compacted revision",
                self.name()
            )));
        }
        self.prove_equality().await.map(drop)
    }
}
