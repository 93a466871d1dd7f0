//! What the driver, and through it an operator, is told about the damage.
//!
//! A repair has three remedies. It first asks the other members for the lost data. If a committed
//! entry waits and their answers do not help, it *replaces* the store with the snapshot of a sound
//! member. If that is not possible either, the member *recovers* in a new data directory.

use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{Damage, FirstOutcome, Revision, Tolerance};

use super::Repairs;
use crate::replica::damage::host::Host;

/// The damage of a replica's store, and the progress of its repair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamageReport {
    /// What is known to be damaged.
    pub damage: Damage,
    /// Whether all members have been asked for it in vain.
    pub is_unrepaired: bool,
    /// Whether this member has the only copy of its keys.
    pub is_last_copy: bool,
    /// Whether the keyspace is divided.
    pub is_divided: bool,
    /// Whether the keys are a copy of another cluster's, so that clients cannot change them here.
    pub is_follower: bool,
    /// The committed entry that waits for the repair.
    pub stalled_at: Option<Index>,
    /// Whether that entry may have been applied before, with an outcome that has no record.
    pub is_outcome_unknown: bool,
    /// Whether the snapshot of a sound member is being fetched.
    pub is_being_replaced: bool,
    /// How often such a snapshot has replaced the store since the start.
    pub replaced: u64,
    /// Whether the member should give up its data directory, and recover in a new one.
    pub must_recover: bool,
    /// The number of committed entries that were refused since the start, because they depend on
    /// lost data.
    pub refused: u64,
    /// The range of lost keys in which an entry has last replaced or deleted some since the start.
    pub last_given_up: Option<Span>,
    /// The revision below which a repair has last given up the history that was held for a backup,
    /// a standby or a copy, since the start.
    pub history_given_up_below: Option<Revision>,
    /// The number of the store's entries that repairs have restored since the start.
    pub restored: u64,
    /// The bytes of the answers that other members have sent since the start.
    pub fetched_bytes: u64,
}

impl<K: Kv> Repairs<K> {
    /// The damage of the store, and the progress of its repair.
    pub fn report(&self, host: &impl Host) -> DamageReport {
        let impairment = host.impairment();
        let Repairs { replacement, questions } = self;
        let damage = host.store().damage();
        let is_last_copy = host.is_last_copy();
        let stalled_at = impairment.stalled.as_ref().map(|_| host.applied().next());

        let has_sound_copy = replacement.is_fetching() || questions.sound_copy_search.is_in_sight(stalled_at);
        // The tolerance stays `Strict` until a round of questions has been in vain.
        let is_given_up = impairment.tolerance != Tolerance::Strict && !has_sound_copy;

        let cannot_replace = !host.snapshot_has_keys() || replacement.is_futile();
        // The proof that the others can do without this directory must be for the entry that waits.
        let may_recover = stalled_at.is_some() && questions.sound_copy_search.may_recover_at == stalled_at;

        // Damage in compacted history needs no remedy, because the sweep removes it. The exception
        // is history that a hold keeps from the sweep, and that no other member could give.
        let is_held_in_vain = damage.awaits_hold && questions.failed_questions.has_asked();
        let ends_by_sweep = (damage.awaits_sweep || questions.is_rest_left_to_sweep) && !is_held_in_vain;

        DamageReport {
            is_unrepaired: is_given_up && (is_last_copy || !ends_by_sweep),
            damage,
            is_last_copy,
            is_divided: host.is_divided(),
            is_follower: host.is_follower(),
            stalled_at,
            is_outcome_unknown: stalled_at.is_some_and(|at| host.first_outcome(at) != FirstOutcome::None),
            is_being_replaced: replacement.is_fetching(),
            replaced: replacement.successes,
            must_recover: cannot_replace && may_recover,
            refused: questions.totals.refused,
            last_given_up: impairment.last_given_up.clone(),
            history_given_up_below: questions.totals.history_given_up_below,
            restored: questions.totals.restored,
            fetched_bytes: questions.totals.fetched_bytes,
        }
    }
}
