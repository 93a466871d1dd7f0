//! Repairs the replica's store from the other members, and decides what happens without them.
//!
//! # Rules
//! 1. Damage never ends the member. An entry that needs damaged data waits, with all after it.
//! 2. The store has one question at a time. It goes to one member after the other, until an answer
//!    helps. Every member answers as far as it can read, also a damaged one.
//! 3. When they have answered in vain, the work goes on as far as its effect does not depend on
//!    the lost data. So a damaged key can be overwritten and deleted. The questions are repeated at
//!    growing intervals.
//! 4. An entry whose effect depends on the lost data is refused only where no other replica can
//!    apply it: there is none, or each says that it is stuck at the same entry. One that was
//!    removed since may have acknowledged the entry. A member whose read error may pass never says
//!    so: it could still apply the entry after another has refused it.
//! 5. An entry that may have been applied before is never refused. It follows the record of its
//!    first outcome (`outcomes.rs`), or waits. A refusal and a loss of keys are not in the log, so
//!    the store is durable before anybody hears of them.
//! 6. If a sound member has compacted what this one needs, this one takes its snapshot
//!    (`replacement.rs`). Failing that, it sets its data directory aside and
//!    [recovers](crate::guard). Damaged members do that in the order of their ids. With shards,
//!    two rounds of questions must show that sound members hold all its keys.
//!
//! The node is told while the store is damaged, so that a leader hands over if that lasts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Mono, NodeId, Output};
use synod_raft::{Configuration, Entry, Index};
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{Damage, FirstOutcome, Operation, RepairAnswer, RepairStep, Revision, Tolerance};

use super::apply::apply;
use super::base::Base;
use super::offers;
use super::replacement::Replacement;
use super::sharding::Sharding;
use super::snapshots::Snapshots;
use super::state::{State, expect_engine, unless_damaged};
use crate::change::Envelope;
use crate::flaws::DamageFlaw;
use crate::node::{Done, Node, RepairMessage};
use crate::outside_copy::{Offer, Receipt};
use crate::repair_message::{Repair, Response, Standing, name_of};
use crate::shard_map::{Report, Shard, ShardMap, SpanSet};

/// How often the engine is asked whether it has examined its tables, and a member that is behind
/// whether it has caught up.
const POLL: Duration = Duration::from_millis(20);
/// How long a question waits for members that are behind.
const LATER_MAX: Duration = Duration::from_secs(2);
/// The time for an answer. It doubles with the pause, in case the link or the member is only slow.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// The first pause after all members were asked in vain, and the longest.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Watches wait for history until the pause has grown to this. Until then the repair may only be
/// waiting for other work, such as a large deletion.
const LOST_AT_PAUSE: Duration = Duration::from_secs(16);
/// How long all members must have refused held history before it is given up. A member that seems
/// sound may have found its damage only by the question, and the error of a damaged one may pass.
const SOUND_REFUSAL_MIN: Duration = Duration::from_secs(1);
const DAMAGED_REFUSAL_MIN: Duration = Duration::from_secs(30);
/// The longest pause while entries wait.
const STALLED_PAUSE_MAX: Duration = Duration::from_secs(2);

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
    /// The committed entries that were refused since the start, because they depend on lost data.
    pub refused: u64,
    /// The range of lost keys in which an entry has last replaced or deleted some since the start.
    pub last_given_up: Option<Span>,
    /// The revision below which a repair has last given up the history that was held for a backup,
    /// a standby or a copy, since the start.
    pub history_given_up_below: Option<Revision>,
    /// The entries that other members have restored since the start.
    pub restored: u64,
    /// The bytes of their answers.
    pub fetched_bytes: u64,
}

pub(super) struct Repairs<K: Kv> {
    pub replacement: Replacement<K>,
    questions: Questions,
}

/// The repair of single values and ranges.
#[derive(Default)]
struct Questions {
    asked: Option<Asked>,
    /// The member that has helped last is asked first.
    helper: NodeId,
    /// When the postponed questions are asked again, once nothing else is left to do.
    retry_at: Option<Mono>,
    pause: Duration,
    /// When the first of the rounds has ended that have made the pause grow.
    pause_grows_since: Mono,
    /// What the members have said about the questions that were postponed since the last retry.
    refusals: Vec<(NodeId, Option<Standing>)>,
    /// Whether the last round has left only damage that ends after the member's own sweep.
    awaits_sweep: bool,
    /// See [`Standing::stuck_at`].
    stuck_at: Index,
    /// A sound member that has compacted what the waiting entry needs.
    sound_peer: Option<NodeId>,
    /// How often one has been chosen.
    rounds: usize,
    /// Whether another step is due at once.
    has_work: bool,
    /// What the node was told last.
    is_reported: bool,
    tick_at: Option<Mono>,
    /// The waiting entry at which the last round has shown that the others can do without this
    /// member's directory, and that it is its turn.
    may_recover_at: Option<Index>,
    /// The first of the successive rounds that have suggested so.
    seems_spare: Option<SeemsSpare>,
    /// Since when every member has refused a question about held history, by the question's name.
    /// A refusal says nothing about another question, not even about the rest of the same hole.
    refused_since: BTreeMap<u64, Mono>,
    /// Whether a question has gone to other members in vain, since the last news or help. Unlike
    /// `refusals`, it lasts through a retry.
    has_asked_in_vain: bool,
    history_given_up_below: Option<Revision>,
    refused: u64,
    restored: u64,
    fetched_bytes: u64,
}

#[derive(Clone, Copy)]
struct SeemsSpare {
    /// The entry that waited.
    entry: Index,
    /// The replica's time.
    since: Duration,
}

struct Asked {
    question: Bytes,
    since: Mono,
    /// The member whose response is due, if any.
    awaited: Option<NodeId>,
    /// The time until which nothing else is done.
    waits_until: Mono,
    /// The responses that have not helped. `None` stands for silence.
    responses: BTreeMap<NodeId, Option<Response>>,
}

impl<K: Kv> Default for Repairs<K> {
    fn default() -> Self {
        Repairs { replacement: Replacement::default(), questions: Questions::default() }
    }
}

impl<K: Kv> Repairs<K> {
    /// Whether another step is due at once.
    pub fn has_work(&self) -> bool {
        self.questions.has_work
    }

    pub fn report(&self, base: &Base<K>) -> DamageReport {
        let Base { state, impairment, .. } = base;
        let Repairs { replacement, questions } = self;
        let damage = state.store.damage();
        let is_last_copy = is_last_copy(base);
        let stalled_at = impairment.stalled.as_ref().map(|_| state.point.index.next());
        let seems_spare = questions.seems_spare.is_some_and(|spare| Some(spare.entry) == stalled_at);
        let has_sound_copy = replacement.is_fetching() || questions.sound_peer.is_some() || seems_spare;
        let is_given_up = impairment.tolerance > Tolerance::Strict && !has_sound_copy;
        let cannot_replace = state.map.is_divided() || replacement.is_futile();
        // The sweep does not come while the history is held, and that was asked for.
        let is_held_in_vain = damage.awaits_hold && questions.has_asked_in_vain;
        let ends_by_sweep = (damage.awaits_sweep || questions.awaits_sweep) && !is_held_in_vain;
        DamageReport {
            is_unrepaired: is_given_up && (is_last_copy || !ends_by_sweep),
            damage,
            is_last_copy,
            is_divided: state.map.is_divided(),
            is_follower: !state.moving.phase.takes_changes(),
            stalled_at,
            is_outcome_unknown: stalled_at.is_some_and(|at| state.first_outcome(at) != FirstOutcome::None),
            is_being_replaced: replacement.is_fetching(),
            replaced: replacement.successes,
            must_recover: cannot_replace && stalled_at.is_some() && questions.may_recover_at == stalled_at,
            refused: questions.refused,
            last_given_up: impairment.last_given_up.clone(),
            history_given_up_below: questions.history_given_up_below,
            restored: questions.restored,
            fetched_bytes: questions.fetched_bytes,
        }
    }

    /// Answers a request, or takes a response.
    pub fn receive(
        &mut self,
        now: Mono,
        base: &mut Base<K>,
        from: NodeId,
        message: RepairMessage,
        out: &mut Output<Node>,
    ) {
        match message.0 {
            Repair::Question(question) => {
                let answer = self.questions.answer(&base.state, &question);
                let message = RepairMessage(Repair::Response(name_of(&question), answer));
                out.done(Done::RepairMessage { to: from, message });
            }
            Repair::Response(name, response) => self.questions.take_response(base, from, name, response),
            Repair::Members(members) => {
                base.impairment.members = base.impairment.stalled.is_some().then_some(members);
            }
            Repair::ChunkWanted(request) => self.replacement.answer(now, base, from, request, out),
            Repair::Chunk(request, chunk) => self.replacement.receive(from, &request, chunk),
            Repair::EntriesWanted(_) | Repair::Entries(..) => {}
        }
    }

    /// Takes keys from a backup or a standby. An error is the reason for a refusal.
    pub fn take_offer(
        &mut self,
        base: &mut Base<K>,
        offer: &Offer,
        out: &mut Output<Node>,
    ) -> Result<Receipt, String> {
        let mut receipt = offers::take(base, offer, out)?;
        if offer.supply.is_none() {
            // The store may still end some damage by itself.
            receipt.is_examining |= self.questions.has_work;
        } else {
            self.questions.restored += base.state.store.take_restored();
            self.questions.pause = Duration::ZERO;
            self.questions.retry_at = None;
        }
        Ok(receipt)
    }

    /// Takes over what the engine has found, and does the next step of the repair. Returns whether
    /// the replica may have more to do at once.
    pub fn step(
        &mut self,
        now: Mono,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        snapshots: &mut Snapshots<K>,
        out: &mut Output<Node>,
    ) -> bool {
        if let Some(peer) = self.questions.sound_peer.take() {
            self.replacement.begin(now, peer, base.state.point.index);
        }
        let replaced = self.replacement.successes;
        let fetch_at = self.replacement.step(now, base, sharding, snapshots, out);
        if self.replacement.successes > replaced {
            // The open question and the answers so far were about the former store.
            self.questions.asked = None;
            self.questions.begin(base, out);
        }
        let has_work = self.questions.step(now, fetch_at, base, sharding, out);
        if !self.questions.is_reported {
            self.replacement.failures = 0;
        }
        has_work
    }
}

impl Questions {
    fn take_response<K: Kv>(&mut self, base: &mut Base<K>, from: NodeId, name: u64, response: Response) {
        let state = &mut base.state;
        let Some(asked) = self.asked.as_mut().filter(|asked| name_of(&asked.question) == name) else {
            return;
        };
        if asked.awaited == Some(from) {
            asked.awaited = None;
            asked.waits_until = Mono::ZERO;
        }
        let Response::Found(answer) = response else {
            asked.responses.insert(from, Some(response));
            return;
        };

        self.fetched_bytes += answer.len() as u64;
        let has_helped = unless_damaged(state.store.take_repair(&asked.question, &answer)).unwrap_or(true);
        if has_helped {
            self.asked = None;
            self.helper = from;
            self.pause = Duration::ZERO;
            self.refused_since.clear();
            self.has_asked_in_vain = false;
            self.restored += state.store.take_restored();
            // The rest of the damage may wait for the sweep.
            base.impairment.pauses_upkeep = false;
            // The memory of the engine is bounded by the applied entries alone.
            base.persistence.bytes += answer.len();
        } else {
            asked.responses.insert(from, None);
        }
    }

    fn answer<K: Kv>(&self, state: &State<K>, question: &Bytes) -> Response {
        let is_sound = !state.store.is_damaged() && !state.is_corrupt();
        let standing = Standing { applied: state.point.index, is_sound, stuck_at: self.stuck_at };
        // A member that recovers has no boot number and no vote. It counts as silent, so that no
        // other gives up its vote meanwhile.
        let lacking = if state.boot == 0 { Response::Unreachable } else { Response::Lacking(standing) };
        // Corrupt data must not spread.
        if state.is_corrupt() || (!is_sound && state.has_damage_flaw(DamageFlaw::DamagedMemberHelpsNobody)) {
            return lacking;
        }
        match state.store.view().answer_repair(question, state.holdings.held().spans()) {
            RepairAnswer::Found(answer) => Response::Found(answer),
            RepairAnswer::Later => Response::Later,
            _ => lacking,
        }
    }

    /// As [`Repairs::step`]. `fetch_at` is the time at which a replacement needs its next step.
    fn step<K: Kv>(
        &mut self,
        now: Mono,
        fetch_at: Option<Mono>,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        out: &mut Output<Node>,
    ) -> bool {
        if base.state.has_damage_flaw(DamageFlaw::ReadsHideDamage)
            && base.impairment.stalled.is_none()
            && !self.is_reported
        {
            return false;
        }
        let is_news = expect_engine(base.state.store.review_damage());
        let impairment = &base.impairment;
        let is_impaired =
            impairment.stalled.is_some() || impairment.pauses_upkeep || impairment.pauses_watches;
        if !is_news && !is_impaired && !self.is_reported && !base.state.store.is_damaged() {
            return false;
        }
        if is_news {
            self.begin(base, out);
        }
        let State { store, holdings, map, .. } = &mut base.state;
        let may_copy = is_news || !holdings.partial_in(&Span::ALL).is_empty();
        if map.is_divided() && may_copy && store.damage().has_gaps {
            // Only keys that are complete up to the store's revision can be asked for.
            holdings.drop_partial(store, &SpanSet::all());
            sharding.copies.abandon(&Span::ALL);
            expect_engine(store.flush());
        }

        self.tick_at.take_if(|at| *at <= now);
        let is_ticking = self.tick_at.is_some();
        let wake_at = self.advance(now, base, sharding, out).into_iter().chain(fetch_at).min();
        record_lost_keys(base, out);
        let damage = base.state.store.damage();
        // A hold does not keep the history that the repair has given up.
        base.state.compacting |= damage.has_compacted_gap && base.state.store.is_sweep_due();
        base.impairment.has_holes = damage.has_gaps || damage.has_bad_blocks;
        let is_damaged = !damage.is_none() || base.impairment.stalled.is_some();
        let has_ended = self.is_reported && !is_damaged;
        if has_ended && base.state.point.configuration.members().count() == 1 {
            base.persist(out);
            out.done(Done::DamageEndedAlone);
        } else if has_ended || base.persistence.is_due(&base.state.config) {
            base.begin_persist(out);
        }
        if !is_damaged {
            base.impairment.tolerance = Tolerance::Strict;
            base.impairment.is_lost = false;
            base.impairment.members = None;
            *self = Questions {
                history_given_up_below: self.history_given_up_below,
                refused: self.refused,
                restored: self.restored,
                fetched_bytes: self.fetched_bytes,
                stuck_at: self.stuck_at,
                is_reported: self.is_reported,
                ..Questions::default()
            };
        }
        let tick_at = wake_at.filter(|at| !is_ticking || self.tick_at.is_none_or(|tick| *at < tick));
        if self.is_reported != is_damaged || tick_at.is_some() {
            self.is_reported = is_damaged;
            self.tick_at = tick_at.or(self.tick_at);
            out.done(Done::Damage { is_damaged, tick_in: tick_at.map(|at| at.since(now)) });
        }
        self.has_work || base.may_sweep() || (is_impaired && base.may_catch_up())
    }

    /// Follows the news of damage.
    fn begin<K: Kv>(&mut self, base: &mut Base<K>, out: &mut Output<Node>) {
        self.retry_at = None;
        base.impairment.tolerance = Tolerance::Strict;
        base.impairment.is_lost = false;
        self.refusals.clear();
        self.may_recover_at = None;
        self.seems_spare = None;
        self.refused_since.clear();
        self.has_asked_in_vain = false;
        // The record of the damage has to survive a crash.
        if base.state.store.is_damaged() {
            base.begin_persist(out);
        }
    }

    /// Returns the time of the next step, unless a message or an idle moment brings it.
    fn advance<K: Kv>(
        &mut self,
        now: Mono,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        out: &mut Output<Node>,
    ) -> Option<Mono> {
        self.has_work = false;
        if base.state.store.is_damaged() && base.state.store.damage().has_bad_blocks {
            return Some(now + POLL);
        }
        if let Some(asked) = &self.asked
            && now < asked.waits_until
        {
            return Some(asked.waits_until);
        }
        let is_stalled = base.impairment.stalled.is_some();
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            // With shards, the keys that this member needs may have changed.
            let has_peers = peers(base).next().is_some();
            base.state.store.retry_repairs(has_peers);
            self.refusals.clear();
            self.may_recover_at = None;
        }
        let State { store, holdings, .. } = &mut base.state;
        match unless_damaged(store.repair_step(holdings.held().spans())) {
            Ok(RepairStep::Ask(question)) => {
                if self.asked.as_ref().is_none_or(|asked| asked.question != question) {
                    self.asked = Some(Asked {
                        question,
                        since: now,
                        awaited: None,
                        waits_until: now,
                        responses: BTreeMap::new(),
                    });
                    resume(base, sharding, Tolerance::Strict, out);
                }
                self.ask_next(now, base, out)
            }
            Ok(RepairStep::Idle) if !store.is_damaged() => {
                resume(base, sharding, Tolerance::Strict, out);
                base.impairment.stalled.as_ref().map(|_| now + POLL)
            }
            Ok(RepairStep::Idle) => Some(self.go_on_without(now, is_stalled, base, sharding, out)),
            Ok(_) | Err(_) => {
                self.asked = None;
                self.has_work = true;
                None
            }
        }
    }

    fn ask_next<K: Kv>(&mut self, now: Mono, base: &mut Base<K>, out: &mut Output<Node>) -> Option<Mono> {
        let asked = self.asked.as_mut()?;
        if let Some(silent) = asked.awaited.take() {
            asked.responses.insert(silent, None);
        }
        let untried = peers(base).filter(|peer| !asked.responses.contains_key(peer));
        if let Some(to) = untried.min_by_key(|peer| (*peer < self.helper, *peer)) {
            asked.awaited = Some(to);
            asked.waits_until = now + ANSWER_TIME + self.pause;
            let message = RepairMessage(Repair::Question(asked.question.clone()));
            out.done(Done::RepairMessage { to, message });
            return Some(asked.waits_until);
        }
        let responses = asked.responses.len();
        if now.since(asked.since) < LATER_MAX {
            asked.responses.retain(|_, response| *response != Some(Response::Later));
        }
        if asked.responses.len() < responses {
            asked.waits_until = now + POLL;
            return Some(asked.waits_until);
        }
        let name = name_of(&asked.question);
        let responses = std::mem::take(&mut asked.responses);
        self.has_asked_in_vain |= !responses.is_empty();
        let mut is_refused = false;
        if base.state.store.asks_for_held_history() {
            is_refused = self.count_refusal(now, name, &responses);
        }
        for (peer, response) in responses {
            let standing =
                if let Some(Response::Lacking(standing)) = response { Some(standing) } else { None };
            if !self.refusals.contains(&(peer, standing)) {
                self.refusals.push((peer, standing));
            }
        }
        if is_refused {
            let given_up = unless_damaged(base.state.store.postpone_refused_repair());
            if let Ok(Some(revision)) = given_up {
                self.history_given_up_below = Some(revision);
                // The next hole has its own time, which a long pause would only stretch.
                self.pause = Duration::ZERO;
                self.retry_at = None;
            }
        } else {
            base.state.store.postpone_repair();
        }
        self.asked = None;
        self.has_work = true;
        None
    }

    /// Notes the `responses` to a question about held history. Returns whether all members have
    /// refused it for so long that the history may be given up.
    fn count_refusal(
        &mut self,
        now: Mono,
        name: u64,
        responses: &BTreeMap<NodeId, Option<Response>>,
    ) -> bool {
        let mut needed = Duration::ZERO;
        for response in responses.values() {
            let Some(Response::Lacking(standing)) = response else {
                self.refused_since.remove(&name);
                return false;
            };
            needed = needed.max(if standing.is_sound { SOUND_REFUSAL_MIN } else { DAMAGED_REFUSAL_MIN });
        }
        let since = *self.refused_since.entry(name).or_insert(now);
        now.since(since) >= needed
    }

    /// Whether an entry may go on without the previous value, which its event then lacks. A member
    /// that is only cut off waits, and with shards any silent member may be the one that has it.
    fn has_heard_enough<K: Kv>(&self, base: &Base<K>) -> bool {
        let is_only_voter = !peers(base).any(|peer| members(base).voters.contains(&peer));
        let has_answer = is_only_voter || self.refusals.iter().any(|(_, standing)| standing.is_some());
        self.all_say(|_, _| true) || (has_answer && !base.state.map.is_divided())
    }

    /// Whether no member was silent, and all answers fit.
    fn all_say(&self, fits: impl Fn(NodeId, Standing) -> bool) -> bool {
        self.refusals.iter().all(|(peer, standing)| standing.is_some_and(|it| fits(*peer, it)))
    }

    /// Does what can be done without the data that nobody has supplied. Returns the time of the
    /// retry.
    fn go_on_without<K: Kv>(
        &mut self,
        now: Mono,
        is_stalled: bool,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        out: &mut Output<Node>,
    ) -> Mono {
        let is_last_copy = is_last_copy(base) || base.state.has_damage_flaw(DamageFlaw::GapsAreEmpty);
        let tolerance = if is_last_copy { Tolerance::LastCopy } else { Tolerance::Lenient };
        let damage = base.state.store.damage();
        self.awaits_sweep = damage.awaits_sweep || (damage.has_compacted_gap && self.refusals.is_empty());
        let is_new_round = self.retry_at.is_none();
        if is_new_round {
            self.lengthen_pause(now);
        }
        let entry = base.state.point.index.next();
        // A member that is ahead may have compacted it, and then this one is about to.
        let is_lacking = self.all_say(|_, peer| peer.applied < entry);
        let is_lost = is_lacking && (is_last_copy || self.pause >= LOST_AT_PAUSE);
        base.impairment.tolerance = tolerance;
        base.impairment.is_lost = is_lost;
        let first = base.impairment.stalled.iter().flatten().next();
        let appliers = first.map(|entry| other_appliers(base, entry));
        let is_only_applier = is_last_copy || appliers.as_ref().is_some_and(Vec::is_empty);
        // After a forced start or a removal, the members that applied the entry cannot be asked.
        let is_left_alone = !is_only_applier && is_stalled && peers(base).next().is_none();
        if is_left_alone {
            base.state.outcomes.expect_repeats_through(entry);
        }
        let is_last_copy = is_only_applier || is_left_alone;
        if is_new_round || is_stalled {
            let for_entry = if is_last_copy {
                Tolerance::LastCopy
            } else if self.has_heard_enough(base) {
                tolerance
            } else {
                Tolerance::Strict
            };
            let paused_upkeep = base.impairment.pauses_upkeep;
            let paused_watches = base.impairment.pauses_watches;
            resume(base, sharding, for_entry, out);
            if !is_new_round && base.state.point.index < entry {
                // Nothing has changed, so that work would meet the same damage in every idle step.
                base.impairment.pauses_upkeep |= paused_upkeep;
                base.impairment.pauses_watches |= paused_watches;
            }
        }
        let is_stuck = base.impairment.stalled.is_some() && base.state.point.index < entry;
        if is_stuck && expect_engine(base.state.store.review_damage()) {
            // The entry has met other damage, which may be repaired.
            self.begin(base, out);
        } else if is_stuck {
            let has_heard_all = !self.refusals.is_empty() && self.all_say(|_, _| true);
            let is_first_time = base.state.first_outcome(entry) == FirstOutcome::None;
            let store = &base.state.store;
            let is_final =
                has_heard_all && is_first_time && !store.damage().has_gaps && !store.may_regain_values();
            // A member that was removed since is not asked, and may have applied the entry.
            let was_asked = |id: &NodeId| self.refusals.iter().any(|it| it.0 == *id);
            let are_all_stuck = appliers.iter().flatten().all(was_asked)
                && self.all_say(|id, peer| {
                    peer.stuck_at == entry || appliers.as_ref().is_some_and(|it| !it.contains(&id))
                });
            // The others must get past the former entry before they no longer see it here.
            if is_final && self.all_say(|_, peer| peer.applied >= self.stuck_at) {
                self.stuck_at = entry;
            }
            let is_refused =
                (is_last_copy && is_first_time) || (is_final && are_all_stuck && self.stuck_at == entry);
            if is_new_round {
                self.look_for_sound_copy(base, entry);
            }
            if is_refused {
                resume(base, sharding, Tolerance::Refusing, out);
                self.refused += u64::from(base.state.point.index >= entry);
            }
        }
        let is_stalled = base.impairment.stalled.is_some();
        self.has_work =
            is_stalled && (base.state.point.index >= entry || base.impairment.tolerance == Tolerance::Strict);
        let due = now + if is_stalled { self.pause.min(STALLED_PAUSE_MAX) } else { self.pause };
        *self.retry_at.insert(self.retry_at.map_or(due, |at| at.min(due)))
    }

    /// Doubles the pause after a round, but no faster than the time passes. Further damage and
    /// waiting entries bring rounds early, and a long pause makes the history count as lost.
    fn lengthen_pause(&mut self, now: Mono) {
        if self.pause.is_zero() {
            self.pause_grows_since = now;
        }
        let passed = now.since(self.pause_grows_since);
        self.pause = (self.pause * 2).min(passed + PAUSE_MIN).clamp(PAUSE_MIN, PAUSE_MAX);
    }

    /// Decides how to get past an `entry` with the data of members that have applied it.
    fn look_for_sound_copy<K: Kv>(&mut self, base: &Base<K>, entry: Index) {
        let is_past = |peer: &Standing| peer.is_sound && peer.applied >= entry;
        if base.state.has_damage_flaw(DamageFlaw::NeedsAllOthersSound) && !self.all_say(|_, it| is_past(&it))
        {
            return;
        }
        let past = self.refusals.iter().filter(|(_, standing)| standing.as_ref().is_some_and(is_past));
        let past = Vec::from_iter(past.map(|(peer, _)| *peer));
        if !base.state.map.is_divided() && !past.is_empty() {
            // Each round asks another member, in case the link to one is too slow.
            self.rounds += 1;
            self.sound_peer = Some(past[self.rounds % past.len()]);
        }
        let me = base.state.config.me;
        let waits_for_me = |id: NodeId, peer: &Standing| id > me && !peer.is_sound;
        let is_my_turn = self.all_say(|id, peer| is_past(&peer) || waits_for_me(id, &peer));
        self.may_recover_at = None;
        if past.is_empty() || !is_my_turn || !has_other_copies(base, &past) {
            self.seems_spare = None;
            return;
        }
        if !base.state.map.is_divided() {
            self.may_recover_at = Some(entry);
            return;
        }
        // A peer may have found its own damage only by this question, and its last report may be
        // from before the loss of its disk. So only a later round and later reports are a proof.
        let Some(spare) = self.seems_spare.filter(|spare| spare.entry == entry) else {
            self.seems_spare = Some(SeemsSpare { entry, since: base.state.now });
            return;
        };
        let mut confirmed = past;
        confirmed.retain(|peer| base.reports.has_reported_after(*peer, spare.since));
        if has_other_copies(base, &confirmed) {
            self.may_recover_at = Some(entry);
        }
    }
}

/// Tries all work again that has met damage. `tolerance` is for the first entry that waits.
fn resume<K: Kv>(base: &mut Base<K>, sharding: &mut Sharding, tolerance: Tolerance, out: &mut Output<Node>) {
    base.impairment.pauses_upkeep = false;
    base.impairment.pauses_watches = false;
    let Some(mut first) = base.impairment.stalled.take() else { return };
    first.retain(|entry| entry.index > base.state.point.index);
    let rest = first.split_off(first.len().min(1));
    record_lost_keys(base, out);
    let entry = base.state.point.index.next();
    let is_first_time = base.state.first_outcome(entry) == FirstOutcome::None;
    let given_up = base.impairment.given_up;
    base.state.store.set_tolerance(tolerance);
    apply(base, sharding, base.state.boot, first, out);
    base.state.store.set_tolerance(Tolerance::Strict);

    let applied = base.state.point.index;
    assert!(applied <= entry, "expected {tolerance:?} to count only for {entry}, found {applied} applied");

    let is_refused = tolerance == Tolerance::Refusing && applied == entry;
    if is_first_time && (is_refused || base.impairment.given_up > given_up) {
        // The replies leave after this job. A replay could not find this outcome in the log.
        base.persist(out);
    }

    apply(base, sharding, base.state.boot, rest, out);
}

/// Notes with which lost keys the last copy applies its next entries. A change of them is durable
/// first, so that a replay finds the store as these entries have found it.
fn record_lost_keys<K: Kv>(base: &mut Base<K>, out: &mut Output<Node>) {
    let state = &base.state;
    let lost_keys = if is_last_copy(base) { state.lost_keys() } else { None };
    let lost_keys = state.outcomes.lost_keys_to_record(lost_keys, state.point.index);
    if lost_keys != state.outcomes.lost_keys() {
        base.persist(out);
        base.state.outcomes.set_lost_keys(lost_keys);
    }
}

/// The members that can help. A replica that waits at an entry has not applied the later changes.
fn members<K: Kv>(Base { state, impairment, .. }: &Base<K>) -> &Configuration {
    match &impairment.members {
        Some(committed) if impairment.stalled.is_some() => committed,
        _ => &state.point.configuration,
    }
}

fn peers<K: Kv>(base: &Base<K>) -> impl Iterator<Item = NodeId> {
    members(base).members().filter(|member| *member != base.state.config.me)
}

/// Whether no other member has any of this one's keys, or will apply its entries to them.
fn is_last_copy<K: Kv>(base: &Base<K>) -> bool {
    let State { map, config, point, .. } = &base.state;
    let others = || point.configuration.members().filter(|id| *id != config.me);
    let is_shared = |shard: &Shard| shard.names(config.me) && others().any(|id| shard.names(id));
    others().next().is_none() || (map.is_divided() && !map.shards.iter().any(is_shared))
}

/// The other members that may have applied an entry to their keys, or will.
fn other_appliers<K: Kv>(Base { state, reports, .. }: &Base<K>, entry: &Entry) -> Vec<NodeId> {
    let others = state.point.configuration.members().filter(|id| *id != state.config.me);
    let Some(ranks) = shards_of(&state.map, entry) else { return others.collect() };
    // A member that only copies the shard may be waiting for the end of this very damage.
    let has_passed_without = |id, rank| {
        let lacks_shard = |report: &Report| !report.held.overlaps(&state.map.span(rank));
        reports.of(id).is_some_and(|report| report.applied >= entry.index && lacks_shard(report))
    };
    let may_apply = |id: NodeId, rank: usize| {
        let shard = &state.map.shards[rank];
        shard.replicas.contains(&id) || (shard.target.contains(&id) && !has_passed_without(id, rank))
    };
    others.filter(|id| ranks.clone().any(|rank| may_apply(*id, rank))).collect()
}

/// The ranks of the shards of a deletion, or of an operation on single keys of one shard. `None`
/// for any other entry, and in a whole keyspace.
fn shards_of(map: &ShardMap, entry: &Entry) -> Option<Range<usize>> {
    if !map.is_divided() {
        return None;
    }
    let envelope = Envelope::of(entry)?;
    let operation = envelope.change.operation()?;
    match operation {
        Operation::Delete(delete) => Some(map.ranks(&delete.range.span())).filter(|ranks| !ranks.is_empty()),
        _ => map.only_rank(operation).map(|rank| rank..rank + 1),
    }
}

/// Whether the `sound` members hold all of this one's keys, and the others can elect a leader.
fn has_other_copies<K: Kv>(base: &Base<K>, sound: &[NodeId]) -> bool {
    let Base { state, reports, .. } = base;
    let voters = &members(base).voters;
    if peers(base).filter(|peer| voters.contains(peer)).count() * 2 <= voters.len() {
        return false;
    }

    let holds = |peer, span: &Span| {
        reports.is_in_touch(state, peer) && reports.of(peer).is_some_and(|report| report.held.covers(span))
    };
    let mut own = state.map.iter().filter(|(span, _)| state.holdings.held().covers(span));
    !state.map.is_divided() || own.all(|(span, _)| sound.iter().any(|peer| holds(*peer, &span)))
}
