//! Copies a snapshot of the source through the log, and catches up with it. The leader runs this in
//! the phases `Idle`, `Copying` and `Stale`.
//!
//! The copy begins with a *base*: the snapshot's versions up to its compacted revision, in numbered
//! pages. Each later revision is then repeated by one entry. A new leader skips the revisions that
//! the copy has, but begins an incomplete base again. A stale copy is replaced only when the source
//! has compacted beyond it. So the revision of this cluster never goes down, and a lasting cause of
//! staleness costs at most one copy for each compaction.
//!
//! A copy may take longer than the source keeps its history. So a watch is opened before the
//! snapshot, and its revisions wait on disk, in a *spool*, until the snapshot is copied. After the
//! spool, the *feed* follows the source with watches of its own (`feed.rs`). A *unit* of time is
//! one election timeout.
//!
//! The methods here belong to a `Leader`, which acts for one *stage* of the move, and fails with
//! `Outdated` once that is over (`leader.rs`). A new stage begins, for example, when a copy begins
//! or becomes stale. An attempt that causes this itself goes on by raising its own `stage`.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt as _;
use futures_util::future::join3;
use synod_machine::Mono;
use synod_storage::mvcc::{KeyChange, LeaseId, Revision, StoreError};

use super::feed::{bytes_of, fill_batch};
use super::host::{Changes as _, Host, MoveError, Snapshot, Source, SourceStatus, Spool, race};
use super::leader::{LONG_REST_FACTOR, Leader};
use super::operations::by_revision;
use super::upkeep::{IfUnknown, lease_steps};
use crate::auth::auth_of;
use crate::held_keys_of;
use crate::move_state::{MoveState, Phase, Step, UNKNOWN_TTL};

/// The topic of the note that shows the operator the progress of the copy, or its error.
const TOPIC: &str = "copy";
/// The units of time between two watches of a stale copy. For each, etcd reads all later revisions.
const WATCH_UNITS: u32 = 60;
/// The most units of time of one attempt that count towards the rest after it.
const ATTEMPT_UNITS_MAX: u32 = 60;

/// What a leader keeps from one attempt to the next.
struct Attempts {
    /// The id for a move that begins. It is chosen once, because each further id would leave
    /// another witness at a primary.
    id: u32,
    /// The last time at which a stale copy was compared with the source's history.
    watched_at: Option<Mono>,
}

/// What a new copy records of its source.
struct Origin {
    /// The id of the move.
    id: u32,
    is_standby: bool,
    status: SourceStatus,
    /// The revision in the witness that was left for this copy.
    witness: Option<Revision>,
}

/// The last revision of a copy that goes on with another snapshot. That snapshot must have the same
/// changes for it, or it is of another history.
struct UncheckedRevision {
    revision: Revision,
    /// The snapshot's changes of that revision, as far as they were read.
    changes: Vec<KeyChange>,
}

/// Runs three loops until it is dropped: one attempts the copy, with a rest after each attempt, and
/// two follow the source's status and its users.
pub(super) async fn run(host: &impl Host) {
    let unit = host.config().unit;
    let leader = || Leader { host, stage: host.progress().state.stage };

    let copy = async {
        let mut attempts = Attempts { id: host.entropy() as u32, watched_at: None };
        loop {
            let mut leader = leader();
            let began = host.now();
            // The rest after an attempt is, within bounds, as long as the attempt, or a multiple of
            // that. The first attempt includes the wait for the other members, so its time must not
            // be multiplied. A note on the topic shows that there was an earlier one.
            let is_repeated = host.progress().state.notes.contains_key(TOPIC);
            let result = leader.copy(&mut attempts).await;

            // Before the first copy, in stage 0, a lasting failure causes a long rest. In later
            // stages it makes the copy stale instead.
            let is_lasting =
                result.as_ref().is_err_and(|error| !error.is_transient() && *error != MoveError::Outdated);
            let factor = if is_lasting && is_repeated && leader.stage == 0 { LONG_REST_FACTOR } else { 1 };
            let took = host.now().since(began).min(unit * ATTEMPT_UNITS_MAX);
            let rest = (took * factor).max(unit);
            leader.report(TOPIC, result).await;
            host.sleep(rest).await;
        }
    };
    // Two things cannot wait for the copy. A fence of an earlier switch may still block the source,
    // and `follow_status` lifts it. And the requests that this cluster passes on to the source
    // meanwhile need the source's users.
    let status = async {
        loop {
            host.until(|it| it.state.phase != Phase::Idle).await;
            leader().report("status", leader().follow_status().await).await;
            host.sleep(unit).await;
        }
    };
    let users = async {
        loop {
            host.until(|it| it.state.phase != Phase::Idle).await;
            let leader = leader();
            let result = leader.sparingly("users", leader.follow_users(IfUnknown::Skip)).await;
            leader.report("users", result).await;
            host.sleep(unit).await;
        }
    };
    let ((), (), ()) = join3(copy, status, users).await;
}

/// Puts the source's revisions from `first` on into a spool, for as long as that is possible. The
/// feed has to fetch the rest. This never returns, so that it cannot win a `race`.
async fn record<T>(host: &impl Host, first: Revision, spool: &impl Spool) -> T {
    let mut last = Vec::new();
    while record_watch(host, first, &mut last, spool).await.is_err_and(|error| error.is_transient()) {
        host.sleep(host.config().unit / 10).await;
    }
    std::future::pending().await
}

/// Records one watch, and returns `Ok` if the recording must end for good. `last` has the changes
/// of the spool's newest revision. A new watch must begin with these, or the source may have been
/// restored in between.
async fn record_watch(
    host: &impl Host,
    first: Revision,
    last: &mut Vec<KeyChange>,
    spool: &impl Spool,
) -> Result<(), MoveError> {
    let from = last.first().map_or(first, |change| change.kv.mod_revision);
    let mut watch = host.source().watch(from).await?;
    let mut is_unchecked = !last.is_empty();
    while !host.is_disk_full() {
        let mut changes = watch.next().await?;
        fill_batch(&mut changes, &mut watch)?;
        if is_unchecked {
            is_unchecked = false;
            let repeats_last = by_revision(&changes).first() == Some(&&last[..]);
            if !repeats_last {
                break;
            }
            changes.drain(..last.len());
        }
        if let Some(newest) = by_revision(&changes).last().map(|newest| newest.to_vec()) {
            spool.push(changes).await?;
            *last = newest;
        }
    }
    Ok(())
}

impl<H: Host> Leader<'_, H> {
    /// One attempt: copies a snapshot, and then follows the source until the copy is close enough
    /// for the next phase. A copy that has only fallen behind needs no snapshot.
    async fn copy(&mut self, attempts: &mut Attempts) -> Result<(), MoveError> {
        if !self.progress()?.state.has_fallen_behind() {
            self.copy_snapshot_and_spool(attempts).await?;
        }

        let unit = self.host.config().unit;
        let feed = self.repeat("feed", unit / 10, || self.feed());
        let end = self.repeat(TOPIC, unit / 10, || self.end_copy_if_close());
        let next_stage = async {
            self.host.until(|it| it.state.stage != self.stage).await;
        };
        race(next_stage, race(feed, end)).await;
        Ok(())
    }

    async fn copy_snapshot_and_spool(&mut self, attempts: &mut Attempts) -> Result<(), MoveError> {
        let own = self.progress()?;
        self.check_not_parted()?;
        if own.state.phase == Phase::Stale && !self.is_overtaken(own.revision).await? {
            // The stale copy has to wait until the source has compacted beyond it. If the source is
            // restored meanwhile, this copy may be the last one of the lost changes, and that
            // compaction must not lead to its replacement. No feed runs that would notice a
            // restore, so this call and the watch below look for one.
            self.source_revision().await?;
            let is_long_ago = |at: Mono| self.host.now().since(at) > self.host.config().unit * WATCH_UNITS;
            if attempts.watched_at.is_none_or(is_long_ago) {
                self.check_source_shows_no_other_history().await?;
                attempts.watched_at = Some(self.host.now());
            }
            let text = format!(
                "a new copy begins when {} is compacted beyond revision {}",
                self.name(),
                own.revision
            );
            return Err(MoveError::Obstacle(text));
        }
        if own.state.phase == Phase::Idle && self.has_own_data()? {
            let text = "this cluster has keys, users or shards of its own; start it with empty directories";
            return Err(MoveError::Obstacle(text.to_owned()));
        }

        // The old copy may be given up only if the source is known to have all that it has.
        self.check_copy_may_be_given_up().await?;
        // The old copy is saved before the download, so that a failure spares the source a
        // snapshot.
        self.save_copy().await?;
        let status = self.source().status().await?;
        // Committing this note also waits until all members can read the entries of a move.
        let text = "the leader is downloading a snapshot".to_owned();
        self.commit(&[Step::Note { topic: TOPIC.to_owned(), text }]).await?;

        let spool = self.host.spool()?;
        let revision = self.source_revision().await?;
        let recording = record(self.host, revision, &spool);
        let copied = async {
            let origin = self.origin(attempts.id, status, revision).await?;
            self.copy_snapshot(origin).await?;
            self.note(TOPIC, "the snapshot is copied, and the later revisions follow".to_owned()).await;
            self.drain(&spool).await
        };
        race(copied, recording).await
    }

    /// The facts for a new copy. `new_id` counts only if the move begins with it. A standby without
    /// a copy leaves its witness at `revision` here, before the snapshot, which is then of the same
    /// history.
    async fn origin(
        &self,
        new_id: u32,
        status: SourceStatus,
        revision: Revision,
    ) -> Result<Origin, MoveError> {
        let state = self.progress()?.state;
        let id = if state.phase == Phase::Idle { new_id } else { state.id };
        let is_standby =
            if state.phase == Phase::Idle { self.host.config().is_standby } else { state.is_standby };
        let needs_witness = is_standby && !state.has_last_copy();
        let witness = if needs_witness { self.leave_first_witness(id, revision).await? } else { None };
        Ok(Origin { id, is_standby, status, witness })
    }

    /// Downloads a snapshot, and only then replaces what this cluster has.
    async fn copy_snapshot(&mut self, origin: Origin) -> Result<(), MoveError> {
        let mut snapshot = self.source().snapshot().await?;
        // The source may have been replaced meanwhile.
        self.check_copy_may_be_given_up().await?;
        let own = self.progress()?;
        let compacted = snapshot.compacted;
        if own.state.phase == Phase::Stale {
            self.check_not_bumped(compacted)?;
        }

        // An earlier attempt has completed the base, and the snapshot has all revisions after the
        // copy's.
        let can_go_on =
            own.state.phase == Phase::Copying && own.state.next_page.is_none() && compacted <= own.revision;
        if !can_go_on {
            self.begin_copy(&own.state, origin, &mut snapshot).await?;
        }
        self.import(snapshot).await
    }

    /// Empties this cluster's store, and gives it the users of a snapshot. A standby gets its
    /// leases too. `state` is the move's state before that.
    async fn begin_copy<S>(
        &mut self,
        state: &MoveState,
        origin: Origin,
        snapshot: &mut Snapshot<S>,
    ) -> Result<(), MoveError> {
        let Origin { id, is_standby, status, witness } = origin;
        let SourceStatus { cluster_id, term, .. } = status;
        let compacted = snapshot.compacted;
        if state.is_standby && state.phase == Phase::Copying && state.is_whole() {
            // The standby has a whole copy, which must be saved before the snapshot replaces it.
            // Only a stale copy is saved, because only that stands still. This step makes it stale.
            self.commit(&[Step::Overtaken { compacted }]).await?;
            // That step has begun a new stage, in which this attempt goes on.
            self.stage += 1;
        }
        // `save_copy` was also called before the download, but it saves only a stale copy. This
        // call covers one that has become stale since.
        self.save_copy().await?;

        let users = std::mem::take(&mut snapshot.users);
        self.commit(&[Step::Begin { id, cluster_id, term, compacted, users, is_standby }]).await?;
        // `Begin` has started a new stage too.
        self.stage += 1;
        if witness.is_some() {
            self.note_witness(witness).await;
        }

        // The leases of etcd are read later, one by one, in case that an id is used again
        // meanwhile.
        if !is_standby {
            snapshot.leases.clear();
        }
        self.commit(&lease_steps(&BTreeMap::new(), &snapshot.leases)).await
    }

    /// Applies the revisions of a spool, until the rest takes only a moment, because a busy source
    /// would never leave it empty. It also ends at a gap between the copy and the spool.
    async fn drain(&self, spool: &impl Spool) -> Result<(), MoveError> {
        loop {
            let began = self.host.now();
            let changes = spool.pop().await?;
            let copied = self.progress()?.revision;
            if changes.first().is_none_or(|change| change.kv.mod_revision > copied + 1) {
                return Ok(());
            }
            // The snapshot may be of another history than the spool.
            if changes[0].kv.mod_revision <= copied {
                self.check_overlap(copied, &changes)?;
            }
            self.mirror(&changes).await?;
            if spool.is_drained() && self.host.now().since(began) <= self.host.config().unit {
                return Ok(());
            }
        }
    }

    /// Whether the source can no longer tell what has changed since a revision.
    async fn is_overtaken(&self, revision: Revision) -> Result<bool, MoveError> {
        if self.source().is_compacted(revision).await? {
            return Ok(true);
        }
        if !self.is_standby() {
            return Ok(false);
        }
        // A damaged primary may have given up lost keys, which leaves no events. The question above
        // does not show that, but the primary ends a watch from before that point as compacted.
        let mut watch = self.source().watch(revision).await?;
        let is_ended =
            watch.next().map(|next| matches!(next, Err(MoveError::Store(StoreError::Compacted { .. }))));
        let stays_open = self.host.sleep(self.host.config().unit).map(|()| false);
        Ok(race(is_ended, stays_open).await)
    }

    fn has_own_data(&self) -> Result<bool, MoveError> {
        let view = self.host.view()?;
        Ok(view.revision() > 1 || auth_of(&view)?.users().next().is_some() || held_keys_of(&view)?.is_some())
    }

    /// Sends a snapshot through the log: the base up to its compacted revision, and then each later
    /// revision that the copy lacks.
    async fn import(&self, mut snapshot: Snapshot<<H::Source as Source>::History>) -> Result<(), MoveError> {
        // This is `None` once the base is complete.
        let mut next_page = self.progress()?.state.next_page;
        let mut bytes = 0;
        let mut noted_at = self.host.now();
        let mut leases = BTreeSet::from_iter(snapshot.leases.keys().copied());
        // If the base is complete already, the copy goes on from an earlier snapshot.
        let mut unchecked = match next_page {
            Some(_) => None,
            None => Some(UncheckedRevision { revision: self.progress()?.revision, changes: Vec::new() }),
        };
        loop {
            let changes = snapshot.history.next().await?;
            if let Some(last) = unchecked.take() {
                unchecked = self.check_once_passed(last, &changes)?;
            }

            let base_length = changes.partition_point(|change| change.kv.mod_revision <= snapshot.compacted);
            let (base, later) = changes.split_at(base_length);
            if let Some(page) = next_page {
                let has_base_ended = base.is_empty() || !later.is_empty();
                next_page = self.continue_base(page, base, has_base_ended, &mut leases).await?;
            }
            if changes.is_empty() {
                return Ok(());
            }
            self.mirror(later).await?;

            bytes += bytes_of(&changes) as u64;
            if self.host.now().since(noted_at) >= self.host.config().unit * 2 {
                let done = bytes / 1_000_000;
                let all = snapshot.bytes / 1_000_000;
                self.note(TOPIC, format!("{done} MB are copied from a snapshot of {all} MB")).await;
                noted_at = self.host.now();
            }
        }
    }

    /// Collects the changes of the `last` revision from the next `changes` of a snapshot. Once the
    /// snapshot has passed that revision, it compares them with the copy's, and returns `None`.
    fn check_once_passed(
        &self,
        mut last: UncheckedRevision,
        changes: &[KeyChange],
    ) -> Result<Option<UncheckedRevision>, MoveError> {
        let revision = last.revision;
        // A change without a key only stands for a restore that has raised the revision.
        let is_wanted = |it: &&KeyChange| it.kv.mod_revision == revision && !it.kv.key.is_empty();
        last.changes.extend(changes.iter().filter(is_wanted).cloned());
        let has_passed = changes.last().is_none_or(|change| change.kv.mod_revision > revision);
        if !has_passed {
            return Ok(Some(last));
        }
        self.check_overlap(revision, &last.changes)?;
        Ok(None)
    }

    /// Adds `changes`, if there are any, to the base as the page with the number `page`. If the
    /// base `has_ended`, an empty page closes it. Returns the number of its next page otherwise.
    async fn continue_base(
        &self,
        mut page: u32,
        changes: &[KeyChange],
        has_ended: bool,
        leases: &mut BTreeSet<LeaseId>,
    ) -> Result<Option<u32>, MoveError> {
        if !changes.is_empty() {
            self.add_base(page, changes.to_vec(), leases).await?;
            page += 1;
        }
        if !has_ended {
            return Ok(Some(page));
        }
        self.commit(&[Step::Base { page, changes: Vec::new() }]).await?;
        Ok(None)
    }

    /// Adds a page to the base. It first creates the leases that the page names and that are not
    /// `known`, without a time to live. The copy may be forced to lead before it has asked the
    /// source for these, and their keys would then never expire.
    pub async fn add_base(
        &self,
        page: u32,
        changes: Vec<KeyChange>,
        known: &mut BTreeSet<LeaseId>,
    ) -> Result<(), MoveError> {
        let mut unknown = BTreeMap::new();
        for id in changes.iter().map(|change| change.kv.lease) {
            if id != 0 && known.insert(id) {
                unknown.insert(id, UNKNOWN_TTL);
            }
        }
        let mut steps = lease_steps(&BTreeMap::new(), &unknown);
        steps.push(Step::Base { page, changes });
        self.commit(&steps).await
    }

    /// Enters `Following` if the copy catches up within one unit. Clients wait for the copy from
    /// then on, so it must not be far behind.
    async fn end_copy_if_close(&self) -> Result<(), MoveError> {
        self.follow_leases_and_compactions().await?;
        let began = self.host.now();
        self.catch_up().await?;
        if self.host.now().since(began) <= self.host.config().unit {
            self.enter(self.stage, Phase::Following).await?;
        }
        Ok(())
    }
}
