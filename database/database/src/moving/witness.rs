//! The proof that a primary still has the history that its standby has copied.
//!
//! A cluster that was restored, or started on empty disks, may keep its id and use revisions again.
//! Once it has compacted beyond the copy, no event can show that. So a standby leaves a *witness*
//! with its revision at its primary, as the writer of a backup leaves its record, and *notes* that
//! revision in its own log. A restore drops the witness, empty disks never had it, and an old copy
//! of the disks has an old one. From such a primary the standby takes nothing. Without a recent
//! note, it cannot tell an old witness from its last one. Then only a witness of the copy's own
//! revision counts.
//!
//! For example, a standby has noted the witness 100. A primary that shows 100 or 120 passes, and
//! one that shows 80 or none has lost data. A note stops being *recent* when the copy has been
//! ahead of it for several rounds of renewal. If the copy is at 500 by then, an old copy of the
//! primary's disks could show 100 too, and so only a witness of at least 500 is a proof.
//!
//! Like the record of a backup, a witness also holds the history after it (`kept_history.rs`). A
//! cluster that leads in its source's place uses that too: a witness of its own move holds the
//! history that a return to the source needs.
//!
//! The functions on a store run in the replicas that keep witnesses. The methods of `Leader` are
//! the standby's side. They compare witnesses as `Option<Revision>`, where a missing one is below
//! all others.

use bytes::Bytes;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{Revision, Store, StoreError, View};

use super::host::{Host, MoveError, MoveFlaw, Primary, UNKNOWN_STEP, propose};
use super::leader::{Leader, Leases};
use crate::codec::{Codec as _, decode_stored, record};
use crate::move_state::Step;

const META_WITNESSES: &[u8] = b"standbys";
/// The most witnesses. To make room, the oldest one that was never renewed goes, since its copy has
/// probably failed, or else the oldest of all.
const WITNESSES_MAX: usize = 64;
/// The name of the standbys' hold on the sweep.
const HOLDER: &str = "standbys";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Witness {
    /// The id of the standby's move.
    pub standby: u32,
    /// A revision of this history that the standby has seen.
    pub revision: Revision,
    /// Whether the members keep the history from that revision on.
    pub holds_history: bool,
    /// Whether the standby has renewed it, which it does once its copy is complete.
    pub is_renewed: bool,
}

record!(Witness { standby, revision, holds_history, is_renewed });

fn witnesses_in(stored: Option<Bytes>) -> Result<Vec<Witness>, StoreError> {
    Ok(decode_stored(stored, "witnesses of standbys")?.unwrap_or_default())
}

/// The witnesses in a view, the newest first.
pub(super) fn all<S: Reader>(view: &View<S>) -> Result<Vec<Witness>, StoreError> {
    witnesses_in(view.meta(META_WITNESSES)?)
}

/// The witness of a standby.
pub(crate) fn find<S: Reader>(view: &View<S>, standby: u32) -> Result<Option<Witness>, StoreError> {
    Ok(all(view)?.into_iter().find(|witness| witness.standby == standby))
}

/// Adds or renews a witness. One that comes late does not replace a newer one.
pub(crate) fn leave<K: Kv>(store: &mut Store<K>, mut new: Witness) -> Result<(), StoreError> {
    let mut witnesses = witnesses_in(store.meta(META_WITNESSES)?)?;
    if let Some(place) = witnesses.iter().position(|it| it.standby == new.standby) {
        if witnesses[place].revision > new.revision {
            return Ok(());
        }
        let old = witnesses.remove(place);
        new.is_renewed |= old.is_renewed;
    } else if witnesses.len() >= WITNESSES_MAX {
        let oldest_failed = witnesses.iter().rposition(|witness| !witness.is_renewed);
        witnesses.remove(oldest_failed.unwrap_or(witnesses.len() - 1));
    }
    witnesses.insert(0, new);
    store.set_meta(META_WITNESSES, Some(witnesses.to_bytes()));
    hold_history(store)
}

/// Ends the hold of a standby's witness, if that is still at this revision.
pub(crate) fn lapse<K: Kv>(store: &mut Store<K>, standby: u32, revision: Revision) -> Result<(), StoreError> {
    let mut witnesses = witnesses_in(store.meta(META_WITNESSES)?)?;
    if let Some(witness) = witnesses.iter_mut().find(|it| it.standby == standby && it.revision == revision) {
        witness.holds_history = false;
        store.set_meta(META_WITNESSES, Some(witnesses.to_bytes()));
    }
    hold_history(store)
}

/// Removes the witness of a move, if there is one.
pub(crate) fn remove<K: Kv>(store: &mut Store<K>, standby: u32) -> Result<(), StoreError> {
    let mut witnesses = witnesses_in(store.meta(META_WITNESSES)?)?;
    if let Some(place) = witnesses.iter().position(|it| it.standby == standby) {
        witnesses.remove(place);
        store.set_meta(META_WITNESSES, Some(witnesses.to_bytes()));
    }
    hold_history(store)
}

/// Makes the sweep wait for the standbys.
pub(crate) fn hold_history<K: Kv>(store: &mut Store<K>) -> Result<(), StoreError> {
    let witnesses = witnesses_in(store.meta(META_WITNESSES)?)?;
    let oldest = witnesses.iter().filter(|it| it.holds_history).map(|it| it.revision).min();
    store.hold_sweep(HOLDER, oldest);
    Ok(())
}

/// Lets the sweep of this member go on, until the witnesses change or it restarts.
pub(crate) fn drop_holds<K: Kv>(store: &mut Store<K>) {
    store.hold_sweep(HOLDER, None);
}

/// Removes all witnesses, because the store begins another history.
pub(crate) fn clear<K: Kv>(store: &mut Store<K>) {
    store.set_meta(META_WITNESSES, None);
}

impl<H: Host> Leader<'_, H> {
    /// Sends a step that the primary answers with this standby's witness. Returns `None` for a
    /// primary of 0.1.4, which keeps no witnesses and can still be followed.
    pub async fn ask_primary(&self, standby: u32, step: Step) -> Result<Option<Primary>, MoveError> {
        let epoch = self.progress()?.state.epoch;
        match self.exchange_as(standby, epoch, &[step], Leases::Omitted).await {
            Err(MoveError::Obstacle(text)) if text == UNKNOWN_STEP => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// As [`Leader::ask_primary`], but fails if the primary's witness is missing or older than the
    /// noted one.
    pub async fn ask_same_primary(&self, step: Step) -> Result<Option<Primary>, MoveError> {
        // The note is read before the request, because a later renewal must not count against this
        // answer.
        let state = self.progress()?.state;
        let primary = self.ask_primary(state.id, step).await?;
        let is_lost = primary.as_ref().is_some_and(|it| it.asked.witness < state.proofs.witnessed);
        if is_lost && !self.has(MoveFlaw::IgnoresWitness) {
            return Err(self.parted("lacks the witness of this standby"));
        }
        Ok(primary)
    }

    /// Fails if the source is a primary that has lost the witness.
    pub async fn check_witness_not_lost(&self) -> Result<(), MoveError> {
        if self.progress()?.state.proofs.witnessed.is_some() {
            self.ask_same_primary(Step::AskWitness).await?;
        }
        Ok(())
    }

    /// Moves the witness to the copy's revision. Fails if the primary has lost it.
    pub async fn renew_witness(&self) -> Result<(), MoveError> {
        let own = self.progress()?;
        if own.state.parting().is_some() {
            return Ok(());
        }

        // The primary takes the offer only if it has a witness of at least `least`. That is the
        // recent note, or else whatever witness the primary has now.
        let noted = own.state.proofs.recent_witness();
        let least = if noted.is_some() {
            noted
        } else {
            let Some(primary) = self.ask_same_primary(Step::AskWitness).await? else { return Ok(()) };
            let shown = primary.asked.witness;
            if shown < Some(own.revision) {
                // There is no recent note, and the witness is below the copy's revision or missing,
                // so it proves nothing. A primary that has lost data would take the offer too, and
                // its new witness would pass for a proof from then on. So the histories are
                // compared first.
                self.catch_up().await?;
                self.check_source_shows_same_history().await?;
            }
            shown
        };

        let offer = Step::Witness { revision: own.revision, least, holds_history: true };
        let found = self.ask_same_primary(offer).await?.and_then(|primary| primary.asked.witness);
        // A note makes its witness recent. If the primary has not taken the offer, `found` may be
        // its old witness, which must not become recent. So only one that has reached the copy's
        // revision is noted.
        if found > noted && found >= Some(own.revision) {
            self.note_witness(found).await;
        }
        Ok(())
    }

    /// Leaves a witness at a primary that is taken to have this cluster's history up to `revision`.
    /// Returns the one that the primary has then.
    pub async fn leave_first_witness(
        &self,
        standby: u32,
        revision: Revision,
    ) -> Result<Option<Revision>, MoveError> {
        // This witness holds no history. Another leader may choose another id for the move, and
        // nobody would then release the hold.
        let offer = Step::Witness { revision, least: None, holds_history: false };
        Ok(self.ask_primary(standby, offer).await?.and_then(|primary| primary.asked.witness))
    }

    /// Records a witness that the primary has confirmed. The log refuses that while a member runs
    /// 0.1.4 or has not told its version yet, and the next renewal tries again.
    pub async fn note_witness(&self, revision: Option<Revision>) {
        let _ = propose(self.host, self.stage, &[Step::Witnessed(revision)]).await;
    }

    /// Gives a primary that is equal up to `revision` a witness, before it leads again. It may have
    /// been restored from a snapshot of this cluster, which has dropped its witness.
    pub async fn adopt_primary(&self, revision: Revision) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        let found = self.leave_first_witness(state.id, revision).await?;
        // If the primary's witness is below the noted one, `ask_same_primary` would take that for a
        // loss of data once the primary leads again. So the note must go back to what the primary
        // has, and here a failure to propose it is an error.
        if found < state.proofs.witnessed {
            return propose(self.host, self.stage, &[Step::Witnessed(found)]).await;
        }
        if found >= Some(revision) {
            self.note_witness(found).await;
        }
        Ok(())
    }

    /// Fails unless the source is known to have all that the copy has, or a later state of it. Only
    /// then may the copy be given up.
    pub async fn check_copy_may_be_given_up(&self) -> Result<(), MoveError> {
        self.check_not_parted()?;
        let state = self.progress()?.state;
        let was_never_in_step = state.complete.is_none() && state.proofs.witnessed.is_none();
        if !state.is_standby || !state.has_last_copy() || was_never_in_step {
            return Ok(());
        }

        if !self.has(MoveFlaw::IgnoresWitness) {
            // This fails if the source's revision is below the copy's.
            self.source_revision().await?;
        }
        let found = self.ask_same_primary(Step::AskWitness).await?.and_then(|primary| primary.asked.witness);
        let own = self.progress()?;
        let least = own.state.proofs.recent_witness().unwrap_or(own.revision);
        let is_proved = found.is_some_and(|witness| witness >= least);
        if !is_proved && !self.has(MoveFlaw::IgnoresWitness) {
            return Err(MoveError::Parted(format!(
                "the standby needs a new copy, but the primary cannot show that it has the same history. It has \
                 lost data, or a member of either cluster has run 0.1.4 or has not told its version. {}",
                self.advice_for_last_copy()
            )));
        }

        if own.state.proofs.recent_witness().is_none() {
            // The note was refused or lost, and is made up for here. Before a new copy replaces the
            // old one, `save_copy` saves that to disk, but only if a witness is noted.
            propose(self.host, self.stage, &[Step::Witnessed(found)]).await?;
        }
        Ok(())
    }
}
