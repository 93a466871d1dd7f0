//! What a replica does when a round has not brought the lost data (rules 3 to 5 of the
//! [repairs](super)).
//!
//! 1. Sweeps and watches are told how far they may do without it.
//! 2. The entry that waits is tried again, as far as its effect does not depend on the data.
//! 3. If it still waits, it is *stuck*. The replica looks for a sound copy, and refuses the entry
//!    only if no other replica can apply it.
//!
//! A *round* asks the other members each question about the damage once, and `failed_questions`
//! keeps their responses. These decide the *tolerance*, which says what an operation does at lost
//! data. With `Strict` it fails. With `Lenient` it goes on if its effect is that in a sound store.
//! With `LastCopy` it also replaces keys that may be missing. With `Refusing` it is refused if it
//! still depends on the data. Sweeps go by the tolerance that is stored in the host's impairment.
//! The entry that waits gets one of its own in each attempt, as the argument of `resume`.
//!
//! The members agree on a refusal through `stuck_at`, which each sends with its responses: the last
//! entry at which it was stuck with no hope of the data. Unless a member decides alone, it refuses
//! an entry only when it and all others that apply the entry name it there.

use std::time::Duration;

use synod_machine::{Mono, NodeId, Output};
use synod_raft::Index;
use synod_storage::mvcc::{FirstOutcome, Tolerance};

use super::others::{members, peers};
use super::{Questions, resume};
use crate::flaws::DamageFlaw;
use crate::node::Node;
use crate::repair::message::Standing;
use crate::replica::damage::host::{Applier, Coverage, Host};
use crate::replica::failure::expect_engine;

/// Watches wait for damaged history until the pause between rounds has grown to this. Until then
/// the repair may only be waiting for other work, such as a large deletion.
const LOST_AT_PAUSE: Duration = Duration::from_secs(16);

/// The first entry that waits for the repair.
struct WaitingEntry {
    index: Index,
    /// The other members that may have applied it to their keys, or will.
    appliers: Vec<NodeId>,
    /// Whether this member decides about it as the last copy does, without the others.
    is_decided_alone: bool,
}

impl Questions {
    /// Does what can be done without the data that nobody has supplied. Returns the time of the
    /// next round. Until then, every step of the repair calls this again.
    pub(super) fn go_on_without<H: Host>(
        &mut self,
        now: Mono,
        host: &mut H,
        applier: &mut impl Applier<H>,
        out: &mut Output<Node>,
    ) -> Mono {
        // Each call ends by planning the next round, so only the first after a round finds none.
        let has_round_just_ended = !self.retries.is_next_round_planned();
        if has_round_just_ended {
            self.retries.lengthen_pause(now);
        }

        let applied_before = host.applied();
        let is_last_copy = host.is_last_copy() || host.has_flaw(DamageFlaw::GapsAreEmpty);
        self.tolerate_loss(host, is_last_copy);

        if let Some(entry) = waiting_entry(host, is_last_copy) {
            self.try_again(host, applier, &entry, has_round_just_ended, out);
            let is_stuck = host.impairment().is_stalled() && host.applied() < entry.index;
            if is_stuck {
                self.handle_stuck(host, applier, &entry, has_round_just_ended, out);
            }
        } else if has_round_just_ended {
            // Only sweeps and watches wait, and they go by what `tolerate_loss` has just set.
            // `Strict` does not undo that: it would apply only to a waiting entry.
            resume(host, applier, Tolerance::Strict, out);
        }

        // Another step is due at once if a later entry waits now, or if new damage was found.
        // `tolerate_loss` never sets `Strict`, so that value shows that new damage has reset it.
        let is_stalled = host.impairment().is_stalled();
        let has_advanced = host.applied() >= applied_before.next();
        let has_new_damage = host.impairment().tolerance == Tolerance::Strict;
        self.has_work = is_stalled && (has_advanced || has_new_damage);
        self.retries.plan(now, is_stalled)
    }

    /// Decides how far sweeps and watches go on without the data.
    fn tolerate_loss(&mut self, host: &mut impl Host, is_last_copy: bool) {
        let round = self.failed_questions.round();
        let damage = host.store().damage();
        self.is_rest_left_to_sweep = damage.awaits_sweep || (damage.has_compacted_gap && round.is_empty());

        // A member that is ahead proves no loss: it may have compacted the data, and then this one
        // is about to compact it too.
        let do_all_lack_it = round.all_say(|_, peer| peer.applied <= host.applied());
        host.impairment_mut().is_lost =
            do_all_lack_it && (is_last_copy || self.retries.pause >= LOST_AT_PAUSE);
        host.impairment_mut().tolerance = if is_last_copy { Tolerance::LastCopy } else { Tolerance::Lenient };
    }

    /// Applies the waiting entries again, the first with as much tolerance as the round allows.
    fn try_again<H: Host>(
        &self,
        host: &mut H,
        applier: &mut impl Applier<H>,
        entry: &WaitingEntry,
        has_round_just_ended: bool,
        out: &mut Output<Node>,
    ) {
        let tolerance = if entry.is_decided_alone {
            Tolerance::LastCopy
        } else if self.has_heard_enough(host) {
            Tolerance::Lenient
        } else {
            Tolerance::Strict
        };
        let paused_upkeep = host.impairment().pauses_upkeep;
        let paused_watches = host.impairment().pauses_watches;
        resume(host, applier, tolerance, out);

        if !has_round_just_ended && host.applied() < entry.index {
            // `resume` has lifted the pauses of upkeep and watches. But nothing has changed, so
            // they are put back. Otherwise that work would meet the same damage in every idle step.
            host.impairment_mut().pauses_upkeep |= paused_upkeep;
            host.impairment_mut().pauses_watches |= paused_watches;
        }
    }

    /// Whether enough members have answered for an entry to go on without a key's previous value,
    /// which its event then lacks. A member that is only cut off from the others waits instead.
    /// With shards all must answer, since any silent member may be the one that has the value.
    fn has_heard_enough(&self, host: &impl Host) -> bool {
        let round = self.failed_questions.round();
        if !round.has_silence() {
            return true;
        }
        let is_only_voter = !peers(host).any(|peer| members(host).voters.contains(&peer));
        let has_answer = round.answers().next().is_some();
        // The coverage is certain only where every member has all keys, whoever is named.
        let has_every_member_all_keys = host.coverage(&[]) == Coverage::Certain;
        (is_only_voter || has_answer) && has_every_member_all_keys
    }

    /// Looks for a way past an entry whose effect depends on the lost data.
    fn handle_stuck<H: Host>(
        &mut self,
        host: &mut H,
        applier: &mut impl Applier<H>,
        entry: &WaitingEntry,
        has_round_just_ended: bool,
        out: &mut Output<Node>,
    ) {
        let has_new_damage = expect_engine(host.store_mut().review_damage());
        if has_new_damage {
            // The entry has met other damage, which may be repaired.
            self.begin(host, out);
            return;
        }

        // An entry that may have been applied before is never refused.
        let is_first_time = host.first_outcome(entry.index) == FirstOutcome::None;
        let is_final = is_first_time && self.is_loss_final(host);
        // The others learn of `stuck_at` from this member's responses. One that is still stuck at
        // the former entry can refuse it only while this member names it. So the value is replaced
        // only when they have all got past that entry.
        let has_passed_former = |_, peer: Standing| peer.applied >= self.stuck_at;
        if is_final && self.failed_questions.round().all_say(has_passed_former) {
            self.stuck_at = entry.index;
        }

        if has_round_just_ended {
            self.sound_copy_search.look_for(host, self.failed_questions.round(), entry.index);
        }

        let is_refused_alone = is_first_time && entry.is_decided_alone;
        let is_refused_by_all = is_final && self.are_all_stuck_at(entry);
        if is_refused_alone || is_refused_by_all {
            resume(host, applier, Tolerance::Refusing, out);
            if host.applied() >= entry.index {
                self.totals.refused += 1;
            }
        }
    }

    /// Whether all members have said that they lack the data, and this store cannot regain it.
    fn is_loss_final(&self, host: &impl Host) -> bool {
        let round = self.failed_questions.round();
        let store = host.store();
        let has_heard_all = !round.is_empty() && !round.has_silence();
        has_heard_all && !store.damage().has_gaps && !store.may_regain_values()
    }

    /// Whether this member and all others that apply an entry say that they are stuck at it.
    fn are_all_stuck_at(&self, entry: &WaitingEntry) -> bool {
        let round = self.failed_questions.round();
        // A member that was removed since is not asked, and may have applied the entry.
        let were_all_asked = entry.appliers.iter().all(|id| round.has_asked(*id));
        let cannot_apply = |id, peer: Standing| peer.stuck_at == entry.index || !entry.appliers.contains(&id);
        self.stuck_at == entry.index && were_all_asked && round.all_say(cannot_apply)
    }
}

/// The entry that waits, if one does. If the members that may have applied it are gone, this also
/// notes that it may have been applied before.
fn waiting_entry(host: &mut impl Host, is_last_copy: bool) -> Option<WaitingEntry> {
    let first = host.impairment().stalled.as_ref()?.first()?;
    let index = host.applied().next();
    let appliers = host.other_appliers(first);
    let is_only_applier = is_last_copy || appliers.is_empty();

    // After a forced start or a removal, the members that applied the entry cannot be asked.
    let is_left_alone = !is_only_applier && peers(host).next().is_none();
    if is_left_alone {
        host.outcomes_mut().expect_repeats_through(index);
    }
    Some(WaitingEntry { index, appliers, is_decided_alone: is_only_applier || is_left_alone })
}
