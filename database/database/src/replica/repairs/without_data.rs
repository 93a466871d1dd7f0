//! What a replica does when a round has not brought the lost data (rules 3 to 5 of the
//! [repairs](super)).
//!
//! 1. Sweeps and watches are told how far they may do without it.
//! 2. The entry that waits is tried again, as far as its effect does not depend on the data.
//! 3. If it still waits, it is *stuck*. The replica looks for a sound copy, and refuses the entry
//!    only if no other replica can apply it.

use std::time::Duration;

use synod_machine::{Mono, NodeId, Output};
use synod_raft::Index;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{FirstOutcome, Tolerance};

use super::others::{is_last_copy, members, other_appliers, peers};
use super::{Questions, resume};
use crate::flaws::DamageFlaw;
use crate::node::Node;
use crate::repair::message::Standing;
use crate::replica::base::Base;
use crate::replica::sharding::Sharding;
use crate::replica::state::expect_engine;

/// Watches wait for history until the pause has grown to this. Until then the repair may only be
/// waiting for other work, such as a large deletion.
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
    /// next round. Every step comes here until then.
    pub(super) fn go_on_without<K: Kv>(
        &mut self,
        now: Mono,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        out: &mut Output<Node>,
    ) -> Mono {
        let has_round_just_ended = self.retries.at.is_none();
        if has_round_just_ended {
            self.retries.lengthen_pause(now);
        }

        let next = base.state.point.index.next();
        let is_last_copy = is_last_copy(base) || base.state.has_damage_flaw(DamageFlaw::GapsAreEmpty);
        self.tolerate_loss(base, is_last_copy);

        if let Some(entry) = waiting_entry(base, is_last_copy) {
            self.try_again(base, sharding, &entry, has_round_just_ended, out);
            let is_stuck = base.impairment.stalled.is_some() && base.state.point.index < entry.index;
            if is_stuck {
                self.handle_stuck(base, sharding, &entry, has_round_just_ended, out);
            }
        } else if has_round_just_ended {
            // Only sweeps and watches wait, and they go by the tolerance that was just set.
            resume(base, sharding, Tolerance::Strict, out);
        }

        // Another step is due at once if a later entry waits now, or there was news of damage.
        let is_stalled = base.impairment.stalled.is_some();
        let has_advanced = base.state.point.index >= next;
        let has_news = base.impairment.tolerance == Tolerance::Strict;
        self.has_work = is_stalled && (has_advanced || has_news);
        self.retries.plan(now, is_stalled)
    }

    /// Decides how far sweeps and watches go on without the data.
    fn tolerate_loss<K: Kv>(&mut self, base: &mut Base<K>, is_last_copy: bool) {
        let round = self.in_vain.round();
        let damage = base.state.store.damage();
        self.awaits_sweep = damage.awaits_sweep || (damage.has_compacted_gap && round.is_empty());

        // A member that is ahead may have compacted it, and then this one is about to.
        let do_all_lack_it = round.all_say(|_, peer| peer.applied <= base.state.point.index);
        base.impairment.is_lost = do_all_lack_it && (is_last_copy || self.retries.pause >= LOST_AT_PAUSE);
        base.impairment.tolerance = if is_last_copy { Tolerance::LastCopy } else { Tolerance::Lenient };
    }

    /// Applies the waiting entries again, the first with as much tolerance as the round allows.
    fn try_again<K: Kv>(
        &self,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        entry: &WaitingEntry,
        has_round_just_ended: bool,
        out: &mut Output<Node>,
    ) {
        let tolerance = if entry.is_decided_alone {
            Tolerance::LastCopy
        } else if self.has_heard_enough(base) {
            Tolerance::Lenient
        } else {
            Tolerance::Strict
        };
        let paused_upkeep = base.impairment.pauses_upkeep;
        let paused_watches = base.impairment.pauses_watches;
        resume(base, sharding, tolerance, out);

        if !has_round_just_ended && base.state.point.index < entry.index {
            // Nothing has changed, so that work would meet the same damage in every idle step.
            base.impairment.pauses_upkeep |= paused_upkeep;
            base.impairment.pauses_watches |= paused_watches;
        }
    }

    /// Whether an entry may go on without the previous value, which its event then lacks. A member
    /// that is only cut off waits, and with shards any silent member may be the one that has it.
    fn has_heard_enough<K: Kv>(&self, base: &Base<K>) -> bool {
        let round = self.in_vain.round();
        let is_only_voter = !peers(base).any(|peer| members(base).voters.contains(&peer));
        let has_answer = is_only_voter || round.answers().next().is_some();
        !round.has_silence() || (has_answer && !base.state.map.is_divided())
    }

    /// Looks for a way past an entry whose effect depends on the lost data.
    fn handle_stuck<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        entry: &WaitingEntry,
        has_round_just_ended: bool,
        out: &mut Output<Node>,
    ) {
        let is_news = expect_engine(base.state.store.review_damage());
        if is_news {
            // The entry has met other damage, which may be repaired.
            self.begin(base, out);
            return;
        }

        let is_first_time = base.state.first_outcome(entry.index) == FirstOutcome::None;
        let is_final = is_first_time && self.is_loss_final(base);
        // The others must get past the former entry before they no longer see it here.
        if is_final && self.in_vain.round().all_say(|_, peer| peer.applied >= self.stuck_at) {
            self.stuck_at = entry.index;
        }

        if has_round_just_ended {
            self.sound_copy.look_for(base, self.in_vain.round(), entry.index);
        }

        let is_refused_alone = is_first_time && entry.is_decided_alone;
        let is_refused_by_all = is_final && self.are_all_stuck_at(entry);
        if is_refused_alone || is_refused_by_all {
            resume(base, sharding, Tolerance::Refusing, out);
            if base.state.point.index >= entry.index {
                self.totals.refused += 1;
            }
        }
    }

    /// Whether all members have said that they lack the data, and this store cannot regain it.
    fn is_loss_final<K: Kv>(&self, base: &Base<K>) -> bool {
        let round = self.in_vain.round();
        let store = &base.state.store;
        let has_heard_all = !round.is_empty() && !round.has_silence();
        has_heard_all && !store.damage().has_gaps && !store.may_regain_values()
    }

    /// Whether this member and all others that apply an entry say that they are stuck at it.
    fn are_all_stuck_at(&self, entry: &WaitingEntry) -> bool {
        let round = self.in_vain.round();
        // A member that was removed since is not asked, and may have applied the entry.
        let were_all_asked = entry.appliers.iter().all(|id| round.has_asked(*id));
        let cannot_apply = |id, peer: Standing| peer.stuck_at == entry.index || !entry.appliers.contains(&id);
        self.stuck_at == entry.index && were_all_asked && round.all_say(cannot_apply)
    }
}

/// The entry that waits, if one does. If the members that may have applied it are gone, this also
/// notes that it may have been applied before.
fn waiting_entry<K: Kv>(base: &mut Base<K>, is_last_copy: bool) -> Option<WaitingEntry> {
    let first = base.impairment.stalled.as_ref()?.first()?;
    let index = base.state.point.index.next();
    let appliers = other_appliers(base, first);
    let is_only_applier = is_last_copy || appliers.is_empty();

    // After a forced start or a removal, the members that applied the entry cannot be asked.
    let is_left_alone = !is_only_applier && peers(base).next().is_none();
    if is_left_alone {
        base.state.outcomes.expect_repeats_through(index);
    }
    Some(WaitingEntry { index, appliers, is_decided_alone: is_only_applier || is_left_alone })
}
