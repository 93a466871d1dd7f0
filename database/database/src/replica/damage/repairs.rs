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
//!    apply it: there is none, or each says that it is stuck at the same entry. A member whose
//!    read error may pass never says so: it could still apply the entry after another has refused
//!    it. A member that was removed since the entry counts too, because it may have acknowledged
//!    the entry. It is not asked, so it prevents the refusal.
//! 5. An entry that may have been applied before is never refused. It follows the record of its
//!    first outcome (`outcomes.rs`), or waits. A refusal and a loss of keys are not in the log, so
//!    the store is durable before anybody hears of them.
//! 6. If a sound member has compacted what this one needs, this one takes its snapshot
//!    (`replacement.rs`). Failing that, it sets its data directory aside and
//!    [recovers](crate::guard). Damaged members do that in the order of their ids. With shards,
//!    two rounds of questions must show that sound members hold all its keys.
//!
//! # How the parts fit together
//! Work that meets damage waits in the host's *impairment*: entries are *stalled*, and the upkeep
//! (sweeps and counts) and the watches are paused. `resume` tries that work again, with a
//! *tolerance* that says how far it may do without the lost data. `Strict` allows nothing, and the
//! higher ones serve rules 3 and 4.
//!
//! A *round* asks each of the store's questions once. A question that no member can answer is
//! *postponed* to the next round, which begins after a pause.
//!
//! The replica calls `Repairs::step` after every job, and when it is idle. It has no timers, so it
//! asks the node for a *tick*, a job at a later time. The node is also told while the store is
//! damaged, so that a leader hands over if that lasts.

// This file asks the questions. Its parts:
// - `others`: the members that can help;
// - `failed_questions` and `retries`: what members have said, and when they are asked again;
// - `without_data`: rules 3 to 5;
// - `sound_copy`: rule 6;
// - `report`: what the driver is told.
mod failed_questions;
mod others;
mod report;
mod retries;
mod sound_copy;
mod without_data;

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Mono, NodeId, Output};
use synod_raft::Index;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{FirstOutcome, RepairAnswer, RepairStep, Revision, Tolerance};

use self::failed_questions::{FailedQuestions, RefusedByAll, Responses};
use self::others::peers;
pub use self::report::DamageReport;
use self::retries::Retries;
use self::sound_copy::SoundCopySearch;
use super::host::{Applier, Host};
use super::offers;
use super::outcomes::lost_keys_of;
use super::replacement::Replacement;
use crate::flaws::DamageFlaw;
use crate::node::{Done, Node, RepairMessage};
use crate::repair::message::{Repair, Response, Standing, name_of};
use crate::repair::outside_copy::{Offer, Receipt};
use crate::replica::failure::{expect_engine, unless_damaged};

/// How often the engine is asked whether it has examined its tables, and a member that is behind
/// whether it has caught up.
const POLL: Duration = Duration::from_millis(20);
/// How long a question waits for members that are behind.
const LATER_MAX: Duration = Duration::from_secs(2);
/// The time for an answer. The pause between rounds is added to it, so that it grows in case the
/// link or the member is only slow.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// The repair of the store: by questions about the lost data, or else by replacing the whole store.
pub(in crate::replica) struct Repairs<K: Kv> {
    replacement: Replacement<K>,
    questions: Questions,
}

/// The repair of single values and ranges.
#[derive(Default)]
struct Questions {
    asked: Option<Asked>,
    /// The member that has helped last. It is asked first.
    helper: NodeId,
    failed_questions: FailedQuestions,
    retries: Retries,
    sound_copy_search: SoundCopySearch,
    /// Whether the last round has left only damage that ends after the member's own sweep: the
    /// store has said so, or it has lacked compacted changes and no member was asked in vain.
    is_rest_left_to_sweep: bool,
    /// See [`Standing::stuck_at`].
    stuck_at: Index,
    /// Whether another step is due at once.
    has_work: bool,
    /// Whether the node was last told that the store is damaged.
    is_damage_reported: bool,
    /// When the node will give the replica a job for the next step.
    tick_at: Option<Mono>,
    totals: Totals,
}

/// The figures of a [`DamageReport`] that count since the start, and so outlast the damage.
#[derive(Clone, Copy, Default)]
struct Totals {
    history_given_up_below: Option<Revision>,
    refused: u64,
    restored: u64,
    fetched_bytes: u64,
}

/// The open question.
struct Asked {
    question: Bytes,
    since: Mono,
    /// The member whose response is due, if any.
    awaited: Option<NodeId>,
    /// The time until which the repair waits for that response, or for members that are behind.
    waits_until: Mono,
    /// The members that have been asked without success, with what they have said.
    responses: Responses,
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

    /// Gives way to a snapshot of the leader, of which a chunk has come.
    pub fn yield_to_leader(&mut self, now: Mono) {
        self.replacement.yield_to_leader(now);
    }

    /// Answers a request, or takes a response.
    pub fn receive(
        &mut self,
        now: Mono,
        host: &mut impl Host<Engine = K>,
        from: NodeId,
        message: RepairMessage,
        out: &mut Output<Node>,
    ) {
        match message.0 {
            Repair::Question(question) => {
                let answer = self.questions.answer(host, &question);
                let message = RepairMessage(Repair::Response(name_of(&question), answer));
                out.done(Done::RepairMessage { to: from, message });
            }
            Repair::Response(name, response) => self.questions.take_response(host, from, name, response),
            // The node sends this whenever the repair's timer fires. It matters only while entries
            // wait, because the applied members may be out of date then.
            Repair::Members(members) => {
                host.impairment_mut().members = host.impairment().is_stalled().then_some(members);
            }
            Repair::ChunkWanted(request) => self.replacement.answer(now, host, from, request, out),
            Repair::Chunk(request, chunk) => self.replacement.receive(from, &request, chunk),
            // These are about the log, and the node handles them.
            Repair::EntriesWanted(_) | Repair::Entries(..) => {}
        }
    }

    /// Takes keys from a backup or a standby. An error is the reason for a refusal.
    pub fn take_offer(
        &mut self,
        host: &mut impl Host,
        offer: &Offer,
        out: &mut Output<Node>,
    ) -> Result<Receipt, String> {
        let mut receipt = offers::take(host, offer, out)?;
        if offer.supply.is_none() {
            // The store may still end some damage by itself.
            receipt.is_examining |= self.questions.has_work;
        } else {
            self.questions.totals.restored += host.store_mut().take_restored();
            self.questions.retries.reset();
        }
        Ok(receipt)
    }

    /// Takes over what the engine has found, and does the next step of the repair. Returns whether
    /// the replica may have more to do at once.
    pub fn step<H: Host>(
        &mut self,
        now: Mono,
        host: &mut H,
        applier: &mut impl Applier<H>,
        out: &mut Output<Node>,
    ) -> bool {
        if let Some(peer) = self.questions.sound_copy_search.peer.take() {
            self.replacement.begin(now, peer, host.applied());
        }
        let successes_before = self.replacement.successes;
        let fetch_at = self.replacement.step(now, host, applier, out);
        if self.replacement.successes > successes_before {
            // The open question and the answers so far were about the former store.
            self.questions.asked = None;
            self.questions.begin(host, out);
        }

        let has_work = self.questions.step(now, fetch_at, host, applier, out);
        // The store has no damage, so the failed transfers no longer count.
        if !self.questions.is_damage_reported {
            self.replacement.failures = 0;
        }
        has_work
    }
}

impl Questions {
    /// Takes a member's response, if `name` is that of the open question. An answer that helps
    /// closes the question.
    fn take_response(&mut self, host: &mut impl Host, from: NodeId, name: u64, response: Response) {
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

        self.totals.fetched_bytes += answer.len() as u64;
        // If taking the answer meets further damage, the question is closed too.
        let has_helped =
            unless_damaged(host.store_mut().take_repair(&asked.question, &answer)).unwrap_or(true);
        if has_helped {
            self.asked = None;
            self.helper = from;
            self.retries.pause = Duration::ZERO;
            self.failed_questions.note_help();
            self.totals.restored += host.store_mut().take_restored();
            // The rest of the damage may wait for the sweep.
            host.impairment_mut().pauses_upkeep = false;
            // Only persists bound the memory of the engine, so the restored bytes count towards the
            // next.
            host.count_unpersisted(answer.len());
        } else {
            asked.responses.insert(from, None);
        }
    }

    /// This member's response to the question of another.
    fn answer(&self, host: &impl Host, question: &Bytes) -> Response {
        let is_sound = !host.store().is_damaged() && !host.is_corrupt();
        let standing = Standing { applied: host.applied(), is_sound, stuck_at: self.stuck_at };
        // A member that recovers has no vote until it has caught up. It counts as silent, so that
        // no other gives up its vote meanwhile.
        let lacking = if host.is_recovering() { Response::Unreachable } else { Response::Lacking(standing) };
        // Corrupt data must not spread.
        if host.is_corrupt() || (!is_sound && host.has_flaw(DamageFlaw::DamagedMemberHelpsNobody)) {
            return lacking;
        }
        match host.store().view().answer_repair(question, host.held_keys().spans()) {
            RepairAnswer::Found(answer) => Response::Found(answer),
            RepairAnswer::Later => Response::Later,
            _ => lacking,
        }
    }

    /// As [`Repairs::step`]. `fetch_at` is the time at which a replacement needs its next step.
    fn step<H: Host>(
        &mut self,
        now: Mono,
        fetch_at: Option<Mono>,
        host: &mut H,
        applier: &mut impl Applier<H>,
        out: &mut Output<Node>,
    ) -> bool {
        if host.has_flaw(DamageFlaw::ReadsHideDamage)
            && !host.impairment().is_stalled()
            && !self.is_damage_reported
        {
            return false;
        }
        // Whether the engine has found damage that the store did not know of.
        let has_new_damage = expect_engine(host.store_mut().review_damage());
        let impairment = host.impairment();
        let has_waiting_work =
            impairment.stalled.is_some() || impairment.pauses_upkeep || impairment.pauses_watches;
        let needs_step =
            has_new_damage || has_waiting_work || self.is_damage_reported || host.store().is_damaged();
        if !needs_step {
            return false;
        }

        if has_new_damage {
            self.begin(host, out);
        }
        applier.drop_incomplete_keys(host, has_new_damage);

        // A tick that is due has been used up.
        self.tick_at = self.tick_at.filter(|at| now < *at);
        let next_step_at = self.advance(now, host, applier, out);
        let wake_at = next_step_at.into_iter().chain(fetch_at).min();
        record_lost_keys(host, out);

        let is_damaged = self.conclude_step(host, out);
        self.tell_node(now, is_damaged, wake_at, out);
        self.has_work || host.may_sweep() || (has_waiting_work && host.may_catch_up())
    }

    /// Acts on the damage that a step has left, and ends the repair if there is none. Returns
    /// whether the store still counts as damaged, which it also does while an entry waits.
    fn conclude_step(&mut self, host: &mut impl Host, out: &mut Output<Node>) -> bool {
        let damage = host.store().damage();
        // History that the repair has given up is swept even while there is a hold on the sweep.
        if damage.has_compacted_gap && host.store().is_sweep_due() {
            host.request_sweep();
        }
        host.impairment_mut().has_holes = damage.has_gaps || damage.has_bad_blocks;

        let is_damaged = !damage.is_none() || host.impairment().is_stalled();
        let has_ended = self.is_damage_reported && !is_damaged;
        // The only member may have given up keys that its log still has, so a later member must get
        // its snapshot and not that log. The node is told so, once the store is durable.
        if has_ended && host.point().configuration.members().count() == 1 {
            host.persist(out);
            out.done(Done::DamageEndedAlone);
        } else if has_ended || host.is_persist_due() {
            host.begin_persist(out);
        }
        if !is_damaged {
            self.end(host);
        }
        is_damaged
    }

    /// Tells the node if the store has become damaged or intact. Also asks it for a job at
    /// `wake_at`, unless an earlier one is due.
    fn tell_node(&mut self, now: Mono, is_damaged: bool, wake_at: Option<Mono>, out: &mut Output<Node>) {
        let new_tick = wake_at.filter(|at| self.tick_at.is_none_or(|tick| *at < tick));
        if self.is_damage_reported != is_damaged || new_tick.is_some() {
            self.is_damage_reported = is_damaged;
            self.tick_at = new_tick.or(self.tick_at);
            out.done(Done::Damage { is_damaged, tick_in: new_tick.map(|at| at.since(now)) });
        }
    }

    /// Begins the repair afresh, after new damage or with a new store. What the members have said
    /// so far no longer counts.
    fn begin(&mut self, host: &mut impl Host, out: &mut Output<Node>) {
        host.impairment_mut().tolerance = Tolerance::Strict;
        host.impairment_mut().is_lost = false;
        self.retries.forget_next_round();
        self.failed_questions = FailedQuestions::default();
        self.sound_copy_search.forget_proof();
        // The record of the damage has to survive a crash.
        if host.store().is_damaged() {
            host.begin_persist(out);
        }
    }

    /// Forgets all about damage that is over.
    fn end(&mut self, host: &mut impl Host) {
        host.impairment_mut().tolerance = Tolerance::Strict;
        host.impairment_mut().is_lost = false;
        host.impairment_mut().members = None;
        *self = Questions {
            totals: self.totals,
            stuck_at: self.stuck_at,
            is_damage_reported: self.is_damage_reported,
            ..Questions::default()
        };
    }

    /// Makes the store ask its postponed questions again.
    fn begin_round(&mut self, host: &mut impl Host) {
        // Gaps are tried again if there are peers, or preserved stores. With shards, the keys that
        // this member needs may have changed.
        let has_peers = peers(host).next().is_some();
        host.store_mut().retry_repairs(has_peers);
        self.retries.forget_next_round();
        self.failed_questions.begin_round();
        self.sound_copy_search.may_recover_at = None;
    }

    /// Takes the store's next step of the repair, and asks its question if it has one. Returns the
    /// time of the next step; `None` if a message or an idle moment brings it.
    fn advance<H: Host>(
        &mut self,
        now: Mono,
        host: &mut H,
        applier: &mut impl Applier<H>,
        out: &mut Output<Node>,
    ) -> Option<Mono> {
        self.has_work = false;
        // The engine has damaged blocks that are not recorded as gaps yet.
        if host.store().is_damaged() && host.store().damage().has_bad_blocks {
            return Some(now + POLL);
        }
        if let Some(asked) = &self.asked
            && now < asked.waits_until
        {
            return Some(asked.waits_until);
        }

        if self.retries.is_next_round_due(now) {
            self.begin_round(host);
        }
        match unless_damaged(host.repair_step()) {
            Ok(RepairStep::Ask(question)) => {
                if self.asked.as_ref().is_none_or(|asked| asked.question != question) {
                    self.asked = Some(Asked {
                        question,
                        since: now,
                        awaited: None,
                        waits_until: now,
                        responses: Responses::new(),
                    });
                    // The last answer may have brought all that the waiting work needs.
                    resume(host, applier, Tolerance::Strict, out);
                }
                self.ask_next(now, host, out)
            }
            Ok(RepairStep::Idle) if !host.store().is_damaged() => {
                resume(host, applier, Tolerance::Strict, out);
                host.impairment().stalled.as_ref().map(|_| now + POLL)
            }
            // The round is over: all remaining damage has been asked about in vain.
            Ok(RepairStep::Idle) => Some(self.go_on_without(now, host, applier, out)),
            // The store has done some work by itself, or has met further damage.
            Ok(_) | Err(_) => {
                self.asked = None;
                self.has_work = true;
                None
            }
        }
    }

    /// Sends the open question to the next member, or postpones it if none is left. Returns the
    /// time until which a response is awaited.
    fn ask_next(&mut self, now: Mono, host: &mut impl Host, out: &mut Output<Node>) -> Option<Mono> {
        let asked = self.asked.as_mut()?;
        if let Some(silent) = asked.awaited.take() {
            asked.responses.insert(silent, None);
        }

        // The members are asked in the order of their ids, from the last helper on and wrapping
        // around, since `false` sorts first. After the helper 3, that is 3, 4, 5, 1, 2.
        let untried = peers(host).filter(|peer| !asked.responses.contains_key(peer));
        if let Some(to) = untried.min_by_key(|peer| (*peer < self.helper, *peer)) {
            asked.awaited = Some(to);
            asked.waits_until = now + ANSWER_TIME + self.retries.pause;
            let message = RepairMessage(Repair::Question(asked.question.clone()));
            out.done(Done::RepairMessage { to, message });
            return Some(asked.waits_until);
        }

        // Members that are behind are asked again for a while.
        let is_later = |response: &Option<Response>| *response == Some(Response::Later);
        if now.since(asked.since) < LATER_MAX && asked.responses.values().any(is_later) {
            asked.responses.retain(|_, response| !is_later(response));
            asked.waits_until = now + POLL;
            return Some(asked.waits_until);
        }

        let asked = self.asked.take()?;
        self.postpone(now, host, &asked);
        self.has_work = true;
        None
    }

    /// Lets the store go on to its other damage, after all members have been `asked` in vain.
    fn postpone(&mut self, now: Mono, host: &mut impl Host, asked: &Asked) {
        let store = host.store_mut();
        self.failed_questions.note(&asked.responses);
        let mut proof = None;
        // Held history is compacted, but retained for a backup, a standby or a copy. If all members
        // keep refusing a part of it, the store gives it up as far as the end of that hole.
        if store.asks_for_held_history() {
            proof = self.failed_questions.note_held_history(now, name_of(&asked.question), &asked.responses);
        }
        match proof {
            Some(proof) => self.give_up_held_history(host, proof),
            None => store.postpone_repair(),
        }
    }

    /// Gives up the held history that the open question is about, unless the store may still be
    /// able to read it.
    fn give_up_held_history(&mut self, host: &mut impl Host, _proof: RefusedByAll) {
        if let Ok(Some(revision)) = unless_damaged(host.store_mut().postpone_refused_repair()) {
            self.totals.history_given_up_below = Some(revision);
            // The members must refuse each further hole for some time too, and that time begins
            // only when they are asked about it. A long pause between rounds would only add to the
            // wait.
            self.retries.reset();
        }
    }
}

/// Tries all work again that has met damage. `tolerance` applies only to the first entry that
/// waits; the others are applied strictly.
fn resume<H: Host>(
    host: &mut H,
    applier: &mut impl Applier<H>,
    tolerance: Tolerance,
    out: &mut Output<Node>,
) {
    host.impairment_mut().pauses_upkeep = false;
    host.impairment_mut().pauses_watches = false;
    let Some(mut entries) = host.impairment_mut().stalled.take() else { return };
    entries.retain(|entry| entry.index > host.applied());
    let rest = entries.split_off(entries.len().min(1));
    // This list has the first entry, or none if all are applied.
    let first = entries;
    record_lost_keys(host, out);

    let entry = host.applied().next();
    let is_first_time = host.first_outcome(entry) == FirstOutcome::None;
    let given_up_before = host.impairment().given_up;
    host.store_mut().set_tolerance(tolerance);
    applier.apply(host, first, out);
    host.store_mut().set_tolerance(Tolerance::Strict);

    let applied = host.applied();
    assert!(applied <= entry, "expected {tolerance:?} to count only for {entry}, found {applied} applied");

    let is_refused = tolerance == Tolerance::Refusing && applied == entry;
    let has_given_up_keys = host.impairment().given_up > given_up_before;
    if is_first_time && (is_refused || has_given_up_keys) {
        // Rule 5: a replay could not find this outcome in the log, so it must be durable before the
        // replies leave, after this job.
        host.persist(out);
    }

    applier.apply(host, rest, out);
}

/// Notes in the record of outcomes which keys are lost while the last copy applies its next
/// entries. If these keys have changed, the store is made durable first, so that a replay finds the
/// store as those entries have found it.
fn record_lost_keys(host: &mut impl Host, out: &mut Output<Node>) {
    let lost_keys = if host.is_last_copy() { lost_keys_of(host.store()) } else { None };
    let lost_keys = host.outcomes().lost_keys_to_record(lost_keys, host.applied());
    if lost_keys != host.outcomes().lost_keys() {
        host.persist(out);
        host.outcomes_mut().set_lost_keys(lost_keys);
    }
}
