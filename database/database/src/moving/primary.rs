//! What a standby asks of its *primary*, and how that answers.
//!
//! A request is an [`Exchange`] with some steps. The primary's server proposes them with
//! [`Exchange::receive`], and then reads its state with [`Exchange::answer`].
//!
//! The primary needs no settings for this. A *fence* in its state makes it refuse its own clients,
//! and take the standby's revisions and leases instead. Replicas check the fence when they apply an
//! entry, so no request can come too late. An operator can also raise a fence *by hand*, or
//! *overrule* the fence of a standby that is silent.
//!
//! The primary keeps the newest fence of each standby, raised or lifted, under the id of that
//! standby's move. A fence has the standby's *epoch*, a number that rises with each phase of the
//! move, so a late request cannot undo a newer one.
//!
//! A standby also leaves a *witness* here: the revision of its copy, which it renews as the copy
//! advances. A primary that has lost data has no witness or an old one, and so the standby notices
//! the loss (`witness.rs`).

use std::collections::BTreeMap;
use std::hash::Hasher as _;

use synod_machine::Fingerprint;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{Revision, StoreError, View};

use super::host::{Asked, Exchange, MoveError, Primary, UNKNOWN_STEP, changes_of, check_replies};
use super::{kept_history, witness};
use crate::change::Change;
use crate::codec::Codec;
use crate::held_keys_of;
use crate::move_state::{Fence, MoveState, Step};
use crate::node::Reply;
use crate::query::fold_hash;

/// The reason why a fenced cluster refuses changes, renewals and linearizable reads.
pub const FENCED: &str = "this cluster is fenced, because its counterpart leads; use that one";
/// A fenced primary that is told to lead by force has this text in [`MoveState::refusal`] while it
/// listens for its standby. The next request of the standby removes it, at whichever member it
/// arrives, and the order then fails.
pub(super) const AWAITS_SIGN_OF_LIFE: &str = "the primary is waiting for a sign of life from its standby";
/// What a primary with a fence by hand answers to every standby, until one says that it leads.
pub(super) const FENCED_BY_HAND: &str =
    "the primary was fenced by hand. If no other cluster leads, `synod move back --force` there lifts that";
/// What a primary answers to a standby while it has the fence of another one.
pub(super) const TAKEN_OVER: &str = "another standby has taken over from the primary; follow that one";
/// A request with this epoch only shows that its standby leads.
const SIGN_OF_LIFE_EPOCH: u32 = u32::MAX;
/// No question about the witness has more bytes, so larger steps need not be decoded to find one.
const QUESTION_BYTES_MAX: usize = 32;

impl Exchange {
    /// A request that only asks for the revision.
    pub fn of(id: u32) -> Exchange {
        Exchange { id, ..Exchange::default() }
    }

    /// A request that only shows that a standby leads, also after the end of its move.
    pub(super) fn sign_of_life(id: u32) -> Exchange {
        Exchange { epoch: SIGN_OF_LIFE_EPOCH, ..Exchange::of(id) }
    }

    /// Whether it only shows that a standby leads. That does no harm at any cluster.
    pub fn is_sign_of_life(&self) -> bool {
        self.epoch == SIGN_OF_LIFE_EPOCH && !self.has_steps()
    }

    /// Whether it may change the primary.
    pub fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Whether the answer has a page of history, which takes a while to read and to send.
    pub fn wants_history(&self) -> bool {
        matches!(self.question(), Some(Step::AskHistory(_)))
    }

    /// The request's step, if it is one whose answer has the witness. Such a step comes alone.
    fn question(&self) -> Option<Step> {
        let [step] = &self.steps[..] else { return None };
        if step.len() > QUESTION_BYTES_MAX {
            return None;
        }
        let step = Step::from_bytes(step.clone())?;
        matches!(step, Step::Witness { .. } | Step::AskWitness | Step::AskHistory(_)).then_some(step)
    }

    /// Proposes the steps at the primary, whose `view` is from a linearizable read.
    pub async fn receive<S: Reader, F: Future<Output = Vec<Reply>>>(
        &self,
        view: &View<S>,
        propose: impl FnOnce(Vec<Change>) -> F,
    ) -> Result<(), MoveError> {
        let obstacle = |text: &str| Err(MoveError::Obstacle(text.to_owned()));
        let state = MoveState::of(view)?;
        // Nothing is taken from an overruled standby. It learns of that from the fence in the
        // answer.
        if state.fences.get(&self.id) == Some(&Fence::OVERRULED) {
            return Ok(());
        }
        if held_keys_of(view)?.is_some() {
            return obstacle("the primary has shards, so no standby can follow it; use `synod backup`");
        }
        if state.phase.is_under_way() {
            return obstacle("the primary follows another cluster itself; finish that move first");
        }
        // A fence by hand refuses every request but the one that takes its place.
        if state.is_fenced_by_hand() && self.steps != [Step::TakeFence.to_bytes()] {
            // Only a standby that leads counts as a sign of life here. One that merely follows is
            // no reason to keep a fence by hand.
            let leads = self.epoch == SIGN_OF_LIFE_EPOCH
                || self.steps.contains(&Step::Fence { is_raised: true }.to_bytes());
            if leads && state.refusal == AWAITS_SIGN_OF_LIFE {
                // A failure is ignored, because the standby's next request repeats this.
                propose(note_sign_of_life(&state)).await;
            }
            return obstacle(FENCED_BY_HAND);
        }
        if !state.is_fenced_by_hand() && state.fenced_by().is_some_and(|other| other != self.id) {
            return obstacle(TAKEN_OVER);
        }

        let steps: Option<Vec<Step>> = self.steps.iter().cloned().map(Step::from_bytes).collect();
        let Some(mut steps) = steps else {
            return obstacle(UNKNOWN_STEP);
        };
        let witness = witness::find(view, self.id)?;
        // An entry may raise the primary's format level, so steps that would change nothing stay
        // out of the log.
        steps.retain(|step| self.needs_entry(step, &state, witness, view.revision()));

        let mut changes = changes_of(Some(self.id), self.epoch, &steps);
        if state.is_fenced() && state.refusal == AWAITS_SIGN_OF_LIFE {
            changes.extend(note_sign_of_life(&state));
        }
        if changes.is_empty() {
            return Ok(());
        }
        let replies = propose(changes).await;
        // The log refuses a witness while a member runs an older version. That is no error, because
        // the standby offers it again.
        if matches!(steps[..], [Step::Witness { .. }]) { Ok(()) } else { check_replies(&steps, replies) }
    }

    /// Whether a step of this request has to enter the primary's log. `witness` is the one that
    /// this standby has left before, and `newest` is the primary's revision.
    fn needs_entry(
        &self,
        step: &Step,
        state: &MoveState,
        witness: Option<witness::Witness>,
        newest: Revision,
    ) -> bool {
        match step {
            Step::Fence { is_raised: true } => {
                state.fences.get(&self.id) != Some(&Fence { epoch: self.epoch, is_raised: true })
            }
            Step::Fence { is_raised: false } => state.fenced_by() == Some(self.id),
            &Step::Witness { revision, least, holds_history } => {
                // `least` is the revision of a witness that the standby has left before. A primary
                // that lacks that witness, or the new `revision`, has lost data, and a new witness
                // would hide the loss. A first witness comes without `least`.
                let has_earlier_witness =
                    least.is_none_or(|least| witness.is_some_and(|old| old.revision >= least));
                let has_standbys_history = has_earlier_witness && revision <= newest;
                let is_news = |old: witness::Witness| {
                    let begins_hold = holds_history && !old.holds_history;
                    old.revision < revision || (old.revision == revision && begins_hold)
                };
                has_standbys_history && witness.is_none_or(is_news)
            }
            Step::AskWitness | Step::AskHistory(_) => false,
            _ => true,
        }
    }

    /// The answer, from a view that shows what [`Exchange::receive`] has done.
    pub fn answer<S: Reader>(&self, view: &View<S>) -> Result<Primary, StoreError> {
        self.answer_with(view, OnDamage::OmitHistory)
    }

    /// As [`Exchange::answer`], but it fails if the history is damaged. So the caller can wait for
    /// a repair, before it makes the standby copy anew.
    pub fn answer_unless_damaged<S: Reader>(&self, view: &View<S>) -> Result<Primary, StoreError> {
        self.answer_with(view, OnDamage::Fail)
    }

    fn answer_with<S: Reader>(&self, view: &View<S>, on_damage: OnDamage) -> Result<Primary, StoreError> {
        let mut asked = Asked::default();
        if let Some(question) = self.question() {
            asked.witness = witness::find(view, self.id)?.map(|witness| witness.revision);
            if let Step::AskHistory(from) = question {
                asked.history = match kept_history::page(view, from, kept_history::PAGE_BYTES) {
                    Ok(changes) => Some(changes),
                    Err(error) if error.is_damage() && on_damage == OnDamage::Fail => return Err(error),
                    // The standby copies anew, if the primary can send a whole snapshot.
                    Err(_) => None,
                };
            }
        }
        Ok(Primary {
            revision: view.revision(),
            compacted: view.compacted(),
            hash: if self.wants_hash { history_hash(view, view.revision())? } else { 0 },
            leases: if self.wants_leases { view.leases()?.into_iter().collect() } else { BTreeMap::new() },
            fence: MoveState::of(view)?.fences.get(&self.id).copied(),
            asked,
        })
    }
}

/// The entries that remove the text `AWAITS_SIGN_OF_LIFE`, because a standby was heard.
fn note_sign_of_life(state: &MoveState) -> Vec<Change> {
    changes_of(None, state.epoch, &[Step::Refuse(String::new())])
}

/// What an answer does about history that is damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnDamage {
    Fail,
    OmitHistory,
}

/// A hash of the history up to a revision, with which a standby and its primary are compared.
/// [`View::hash_kv`] cannot serve, because it also covers the place of a change in its transaction,
/// which a watch does not tell.
pub fn history_hash<S: Reader>(view: &View<S>, revision: Revision) -> Result<u32, StoreError> {
    let mut sum = 0_u64;
    let mut bytes = Vec::new();
    view.changes(|change| {
        if change.kv.mod_revision <= revision {
            let mut hasher = Fingerprint::default();
            bytes.clear();
            (change.kv, change.deleted).encode(&mut bytes);
            hasher.write(&bytes);
            sum = sum.wrapping_add(hasher.finish());
        }
        Ok::<_, StoreError>(())
    })?;
    Ok(fold_hash(sum))
}
