//! What the entries of a [move](crate::moving) do to the state.
//!
//! A copy of the source begins with its *base*: the versions up to the source's compacted revision,
//! which arrive in pages. After that, each revision of the source is *mirrored* by an entry with
//! its operation. A cluster that leads in its source's place retains the history that the source
//! lacks, as the *way back*.
//!
//! A primary applies steps too, which its standbys send: their fences and their witnesses. A
//! witness can *hold* history, so that it is retained. The way back is held by a witness that this
//! cluster leaves in its own store, under the id of its move. When a hold advances or ends, the
//! history that it releases has to be swept, so such steps set the flag `compacting`.
//!
//! Pages and revisions have numbers. One that was applied already does nothing, so the leader may
//! repeat any proposal whose result it does not know.

use std::sync::Arc;

use synod_machine::Output;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{KeyChange, LeaseId, Operation, Revision};

use super::{State, seconds};
use crate::MemberChange;
use crate::auth::UserChange;
use crate::change::{Change, Envelope};
use crate::codec::Codec;
use crate::decided::leases_of;
use crate::move_state::named_grants::META_GRANTS;
use crate::move_state::{
    Fence, GUESSED_TTL, META_MOVE, META_PROOFS, MoveChange, MoveState, Phase, Proofs, Step, UNKNOWN_TTL,
};
use crate::moving::Room;
use crate::moving::witness::{self, Witness};
use crate::node::{Done, Node, Refusal, Reply};
use crate::replica::batch::{AbandonedRange, Batch};
use crate::replica::failure::{Damaged, expect_engine, unless_damaged};

/// The reply to a step that no longer fits the state of the move.
const OUTDATED: Reply = Reply::Refused(Refusal::Moving);
/// The reply to a page or a revision whose predecessor was lost on its way to the log.
const TOO_EARLY: Reply = Reply::Refused(Refusal::Overloaded);
/// The store takes no higher revision.
const REVISION_MAX: Revision = 1 << 62;

/// Why a new copy of the source may replace all keys and leases of the store.
#[derive(Clone, Copy, Debug)]
enum Replaceable {
    /// The store has never been changed, and has no users.
    Unused,
    /// The store has only a part of an earlier copy.
    UnfinishedCopy,
    /// The store has a whole copy, which ends before the new one begins.
    OlderCopy,
}

impl<K: Kv> State<K> {
    /// Whether the phase of the move, or the fence of a standby, forbids an ordinary change.
    pub(super) fn is_barred_by_move(&self, change: &Change) -> bool {
        let moving = &self.moving;
        if !moving.phase.is_under_way() && !moving.is_fenced() {
            return false;
        }
        match change {
            Change::Store(_) | Change::Guarded(..) | Change::LeaseCheckpoint(_) => !moving.takes_changes(),
            Change::Users(_, change) => !matches!(change, UserChange::Login { .. }),
            // A divided keyspace skips revisions, but both clusters need the same ones.
            Change::Shards(..) => true,
            // A base grows without new revisions, so sound replicas would seem to differ until it
            // is complete.
            Change::Cluster(_, MemberChange::Compare) => self.moving.next_page.is_some(),
            _ => false,
        }
    }

    /// Tells the node whether it ends leases, if there has been a move.
    pub fn report_phase(&self, out: &mut Output<Node>) {
        if self.moving.phase != Phase::Idle || self.moving.was_fenced() {
            out.done(Done::MovePhase { ends_leases: self.moving.takes_changes() });
        }
    }

    /// Applies a step of a move, or refuses it if the state has gone on since it was proposed.
    pub(super) fn change_move(
        &mut self,
        envelope: &Envelope,
        change: &MoveChange,
        batch: &mut Batch,
    ) -> Result<Reply, Damaged> {
        // The proof is taken first, because the step changes the state that it rests on.
        let proof = match change.step {
            Step::Begin { compacted, .. } => self.why_replaceable(compacted),
            _ => None,
        };
        let reply = match &change.step {
            _ if self.is_step_outdated(change) => OUTDATED,
            // Only a standby that renews its witness names a `least` revision.
            &Step::Witness { revision, least, holds_history } => {
                let standby = change.standby.expect("only a standby's witness is accepted");
                self.leave_witness(Witness { standby, revision, holds_history, is_renewed: least.is_some() })
            }
            &Step::HoldWayBack(revision) => {
                let standby = self.moving.id;
                self.leave_witness(Witness { standby, revision, holds_history: true, is_renewed: true })
            }
            &Step::Lapse { standby, revision } => {
                self.compacting |= self.store.is_sweep_held();
                expect_engine(witness::lapse(&mut self.store, standby, revision));
                Reply::Completed
            }
            Step::Base { page, changes } => self.add_base(*page, changes)?,
            Step::Mirror { revision, operation } => self.mirror(*revision, operation, batch)?,
            _ => self.change_records(change.clone(), batch),
        };
        self.sessions.record(envelope);

        // This comes last, because it makes the state durable, including the session table.
        if let (Step::Begin { compacted, .. }, Reply::Completed) = (&change.step, &reply) {
            let proof = proof.expect("a copy begins only in a replaceable store");
            self.empty_store(*compacted, proof, batch);
        }
        Ok(reply)
    }

    /// Whether a step does not fit the state of the move, or that of the store.
    fn is_step_outdated(&self, change: &MoveChange) -> bool {
        if !self.moving.accepts(change) {
            return true;
        }
        match change.step {
            Step::Begin { compacted, .. } => self.why_replaceable(compacted).is_none(),
            Step::Overtaken { compacted } => self.store.revision() >= compacted,
            Step::Fence { is_raised: true } => self.map.is_divided(),
            Step::Saved(revision) => revision != self.store.revision(),
            _ => false,
        }
    }

    /// Gives up all keys and leases, for a new copy whose history begins at `compacted`.
    fn empty_store(&mut self, compacted: Revision, proof: Replaceable, batch: &mut Batch) {
        let revision = self.store.revision();
        match proof {
            Replaceable::Unused => assert!(revision == 1, "expected an unused store, found {revision}"),
            Replaceable::UnfinishedCopy => {}
            Replaceable::OlderCopy => {
                assert!(revision < compacted, "expected a copy from before {compacted}, found {revision}");
            }
        }
        let least = self.store.compacted();
        assert!(compacted >= least, "expected a copy compacted at {least} or later, found {compacted}");

        for (id, ..) in expect_engine(self.store.present_leases()) {
            batch.applied.leases.push((id, None));
        }
        batch.abandoned = Some(AbandonedRange { span: Span::ALL, revision_before: revision });
        self.was_emptied = true;

        // The emptied store is durable at once, so it needs the position of this entry first.
        self.record_position();
        expect_engine(self.store.start_over(compacted));
        batch.has_emptied_store = true;
    }

    /// Adds or renews a witness.
    fn leave_witness(&mut self, witness: Witness) -> Reply {
        // A later witness releases retained history, which then has to be swept.
        self.compacting |= self.store.is_sweep_held();
        expect_engine(witness::leave(&mut self.store, witness));
        Reply::Completed
    }

    /// Ends the hold for the way back, if this cluster no longer leads a move in the `next` phase.
    fn release_way_back(&mut self, next: Phase) {
        if self.moving.phase.at_rest() == Phase::Leading && next.at_rest() != Phase::Leading {
            self.compacting |= self.store.is_sweep_held();
            expect_engine(witness::remove(&mut self.store, self.moving.id));
        }
    }

    /// Stops retaining history for standbys at this member, if its store needs the room. The leader
    /// has an entry for that, `Step::Lapse`, but it is refused while a member runs 0.1.4.
    pub(super) fn drop_holds_without_room(&mut self) {
        let size_bytes = self.usage().bytes;
        let room =
            Room { size_bytes, quota_bytes: self.config.quota_bytes_max, is_short: self.disk.is_full() };
        if room.shortage().is_some() {
            witness::drop_holds(&mut self.store);
        }
    }

    /// Why a new copy may begin at the revision `compacted`; `None` if it may not. The first copy
    /// must replace no data of this cluster's own. A later one must begin beyond the revisions of a
    /// whole copy, so that no revision gets other content.
    fn why_replaceable(&self, compacted: Revision) -> Option<Replaceable> {
        if !(self.store.compacted()..REVISION_MAX).contains(&compacted) {
            return None;
        }
        let revision = self.store.revision();
        if self.moving.phase == Phase::Idle {
            // A store that has never been changed is at revision 1.
            let is_unused = revision == 1 && self.auth.users().next().is_none() && !self.map.is_divided();
            return is_unused.then_some(Replaceable::Unused);
        }
        if self.moving.next_page.is_some() {
            return Some(Replaceable::UnfinishedCopy);
        }
        (revision < compacted).then_some(Replaceable::OlderCopy)
    }

    /// Adds a page to the base, if it is the next one. An empty page ends the base.
    fn add_base(&mut self, page: u32, changes: &[KeyChange]) -> Result<Reply, Damaged> {
        match self.moving.next_page {
            Some(next) if page > next => return Ok(TOO_EARLY),
            Some(next) if page == next => {}
            _ => return Ok(Reply::Completed),
        }

        // A change without a key is no version. A restore has raised the source's revision with it.
        let (keyless, versions): (Vec<_>, Vec<_>) =
            changes.iter().cloned().partition(|change| change.kv.key.is_empty());
        match self.store.add_base(&versions) {
            Err(error) if !error.is_fatal() => {
                return Ok(Reply::Applied { revision: self.store.revision(), outcome: Err(error) });
            }
            added => unless_damaged(added)?,
        }

        let mut moving = MoveState::clone(&self.moving);
        moving.next_page = (!changes.is_empty()).then_some(page + 1);
        // A standby's saved copy of the former data stops counting once the new base is complete:
        // `saved_revision` is `None` from then on.
        moving.proofs.saved = moving.saved_revision();
        moving.marks.extend(keyless);
        self.store_move(moving);
        Ok(Reply::Completed)
    }

    /// Repeats the other cluster's operation that has led to `revision`, or its compaction at
    /// `revision`.
    fn mirror(
        &mut self,
        revision: Revision,
        operation: &Operation,
        batch: &mut Batch,
    ) -> Result<Reply, Damaged> {
        // The revision that has been mirrored already, and the highest one that can come next.
        let (mirrored, reachable) = match operation {
            Operation::Compact { .. } => (self.store.compacted(), self.store.revision()),
            _ => (self.store.revision(), self.store.revision() + 1),
        };
        if revision <= mirrored {
            return Ok(Reply::Completed);
        }
        if revision > reachable {
            return Ok(TOO_EARLY);
        }
        // A key may name a lease that has not been copied yet.
        for id in leases_of(operation) {
            if !expect_engine(self.store.has_lease(id)) {
                self.set_lease(id, Some(UNKNOWN_TTL), batch);
            }
        }
        let done = unless_damaged(self.store.apply_unchecked(self.point.index.0, operation, batch.events()))?;
        Ok(self.note_effects(operation, done, batch))
    }

    /// Applies a step that changes the state of the move, the users or the leases.
    ///
    /// A standby *notes* its witness in its own log, and trusts that note while it is recent.
    /// Otherwise the primary has to show a witness of this store's revision. After `Step::Saved`, a
    /// new base raises that revision beyond the witness. The leader has checked the witness before
    /// it saved the copy, so that step renews the trust in the note.
    fn change_records(
        &mut self,
        MoveChange { epoch, standby, step }: MoveChange,
        batch: &mut Batch,
    ) -> Reply {
        let mut moving = MoveState::clone(&self.moving);
        let revision = self.store.revision();
        if let Step::Begin { users, .. } | Step::Users(users) = &step {
            if let Err(error) = self.auth.adopt(users.revision, users.changes.clone()) {
                return Reply::Denied(error);
            }
            moving.users_revision = users.revision;
            self.store_users();
        }

        match step {
            Step::Begin { id, cluster_id, term, is_standby, .. } => {
                if moving.phase == Phase::Idle {
                    moving.id = id;
                    moving.is_standby = is_standby;
                    moving.cluster_id = cluster_id;
                    moving.term = term;
                }
                moving.next_page = Some(0);
                moving.marks = Vec::new();
                moving.enter(Phase::Copying, revision, "");
            }
            // The steps of these three arms are handled above or in `change_move`, or never enter
            // the log.
            Step::Base { .. } | Step::Mirror { .. } | Step::Users(_) => {}
            Step::Witness { .. } | Step::AskWitness | Step::AskHistory(_) | Step::Lapse { .. } => {}
            Step::HoldWayBack(_) => {}
            Step::Witnessed(revision) => moving.proofs.note(revision),
            Step::Saved(revision) => {
                moving.proofs.saved = Some(revision);
                // The noted witness counts as recent again, for the reason above.
                moving.proofs.rounds.missed = 0;
            }
            Step::FallBehind(reason) => moving.enter(Phase::Copying, revision, &reason),
            Step::Leases(leases) => self.set_leases(leases, &[], batch),
            Step::LeasesSince { grants, leases } => {
                self.set_leases(leases, moving.grants.since(grants), batch)
            }
            Step::NamedGrant { id, ttl_seconds } => {
                self.set_lease(id, Some(ttl_seconds), batch);
                moving.grants.add(id);
            }
            // Patroni, a client, fails if the term of a cluster goes down.
            Step::Identify { cluster_id, term } => {
                moving.cluster_id = cluster_id;
                moving.term = term.max(moving.term);
            }
            Step::Replace { cluster_id, term } => {
                let least = if cluster_id == moving.cluster_id { moving.term } else { 0 };
                moving.cluster_id = cluster_id;
                moving.term = term.max(least);
            }
            Step::Equal { revision, at } => moving.equal = Some((revision, at)),
            Step::Unequal => moving.equal = None,
            Step::Note { topic, text } => {
                if text.is_empty() {
                    moving.notes.remove(&topic);
                } else {
                    moving.notes.insert(topic, text);
                }
            }
            Step::Order(order) => moving.order = Some(order),
            Step::Refuse(text) => {
                moving.order = None;
                moving.refusal = text;
            }
            Step::Enter(phase, reason) => moving.enter(phase, revision, &reason),
            Step::Overtaken { compacted } => {
                let reason = format!(
                    "{} has compacted at revision {compacted}, and the copy has only reached {revision}",
                    moving.source_name()
                );
                moving.enter(Phase::Stale, revision, &reason);
            }
            Step::Complete { at, lag } => moving.end_round(at, lag, revision),
            Step::Fence { is_raised } => set_fence(&mut moving, standby, Fence { epoch, is_raised }),
            Step::TakeFence => {
                moving.fences.retain(|_, fence| !fence.is_raised);
                set_fence(&mut moving, standby, Fence { epoch, is_raised: true });
            }
            // A forced switch skips and compacts revisions, so that clients do not keep what the
            // other cluster has told them. The watches of all keys end.
            Step::Force { skipped } | Step::ForceStale { skipped } | Step::Revert { skipped, .. } => {
                if let Err(error) = self.store.bump_revision(skipped) {
                    return Reply::Applied { revision, outcome: Err(error) };
                }
                batch.abandoned = Some(AbandonedRange { span: Span::ALL, revision_before: revision });
                self.compacting = true;
                moving.lead_by_force(revision);
            }
        }

        self.adopt_move(moving, batch);
        Reply::Completed
    }

    /// Stores the next state of the move, with all that follows from a new phase or fence.
    fn adopt_move(&mut self, mut moving: MoveState, batch: &mut Batch) {
        self.release_way_back(moving.phase);
        let has_new_fence = moving.is_fenced() != self.moving.is_fenced();
        if moving.handovers != self.moving.handovers || has_new_fence {
            // The leader copies the source's users when their revision is above `users_revision`.
            // The source may be restored from a snapshot of this cluster, and would then count on
            // from this cluster's revision of the users. If that is the lower one, the source's
            // next changes would go unnoticed.
            moving.users_revision = moving.users_revision.min(self.auth.version().revision);
            self.restart_leases(batch);
        }
        batch.has_new_phase |= moving.epoch != self.moving.epoch || has_new_fence;
        self.store_move(moving);
    }

    /// Gives each lease its full time, because the source renews leases without a record here. A
    /// checkpoint of 0 seconds does that for a lease whose remaining time was recorded.
    fn restart_leases(&mut self, batch: &mut Batch) {
        for (id, ttl, has_checkpoint) in expect_engine(self.store.present_leases()) {
            if ttl == UNKNOWN_TTL {
                self.set_lease(id, Some(GUESSED_TTL), batch);
            } else if has_checkpoint {
                self.checkpoint_leases(vec![(id, 0)], &mut batch.applied);
            }
        }
    }

    /// Sets or removes each of the `leases`, except those whose ids are `skipped`.
    fn set_leases(&mut self, leases: Vec<(LeaseId, Option<i64>)>, skipped: &[LeaseId], batch: &mut Batch) {
        for (id, ttl_seconds) in leases {
            if !skipped.contains(&id) {
                self.set_lease(id, ttl_seconds, batch);
            }
        }
    }

    /// Gives a lease this time to live, or removes it for `None`, and tells the node.
    fn set_lease(&mut self, id: LeaseId, ttl_seconds: Option<i64>, batch: &mut Batch) {
        expect_engine(self.store.set_lease(id, ttl_seconds));
        batch.applied.leases.push((id, ttl_seconds.map(seconds)));
        // The store has dropped the checkpoint, so the lessor must drop it too.
        batch.applied.checkpoints.insert(id, None);
    }

    fn store_move(&mut self, moving: MoveState) {
        self.store.set_meta(META_MOVE, Some(moving.to_bytes()));
        // The proofs and the grants are stored apart, so that 0.1.4 still opens the store.
        if moving.proofs != self.moving.proofs {
            let proofs = Some(moving.proofs).filter(|proofs| *proofs != Proofs::default());
            self.store.set_meta(META_PROOFS, proofs.map(|proofs| proofs.to_bytes()));
        }
        if moving.grants != self.moving.grants {
            self.store.set_meta(META_GRANTS, Some(moving.grants.to_bytes()));
        }
        self.moving = Arc::new(moving);
    }
}

/// Records the fence of the standby that has proposed a change, if a standby has.
fn set_fence(moving: &mut MoveState, standby: Option<u32>, fence: Fence) {
    if let Some(standby) = standby {
        moving.fences.insert(standby, fence);
    }
}
