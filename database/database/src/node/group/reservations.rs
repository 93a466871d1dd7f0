//! The leader's check of decisions ([`decided`](crate::decided)).
//!
//! A transaction over several shards first enters the log *bare*, without an effect. Its origin
//! then reads its conditions, and proposes it again with a *decision*. The leader marks that
//! decision as *outdated* if an entry since those reads may have changed them, and the origin tries
//! again.
//!
//! A decision about a key that changes all the time would be outdated at every attempt. So the
//! leader *reserves* the keys when it appends an operation that needs a decision, or an outdated
//! one: proposals that conflict with it wait until the next attempt has arrived, for at most
//! [`RESERVED_FOR`], or twice as long as the last attempt took. So a transaction over several shards
//! keeps its place among the changes of its keys. Older reservations come first. Safety does not
//! rest on them.
//!
//! Two rules keep a crowd of such transactions from blocking their keys for good:
//! - A decision that comes after the end of its reservation does not wait again. Otherwise, if all
//!   decisions are slow, each would wait for the next transaction, and be outdated by it.
//! - A transaction that has waited for half the time limit of a request reserves nothing. Its
//!   origin may have given it up or crashed, and each such reservation would make further
//!   transactions time out.
//!
//! All attempts of a transaction have the same *name*, which identifies a proposal. A `status` is
//! the replica's last report on the shards, and is `None` while the keyspace is undivided. Its
//! flags `skips_validation` and `ignores_users` are planted bugs.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, Mono};
use synod_raft::{self as raft, Raft, Role};
use synod_storage::mvcc::{KeyRange, Operation, Step};

use super::consensus::{Consensus, RaftRequest};
use super::pending_proposals::PendingProposals;
use crate::Level;
use crate::auth::Caller;
use crate::change::{Change, ChangeName, Envelope};
use crate::decided::Decided;
use crate::node::effects::Fx;
use crate::node::{GroupConfig, ShardStatus};
use crate::session::INTERNAL;
use crate::shard_map::SpanSet;

/// The time for which the keys of a decision are reserved at first.
const RESERVED_FOR: Duration = Duration::from_millis(250);
/// The most reservations. Each is compared with every proposal.
const RESERVATIONS_MAX: usize = 64;
/// The most forwarded proposals that wait for reservations. Further ones are dropped, and their
/// origins send them again. If they passed, they could outdate each other's decisions without end.
const DEFERRED_MAX: usize = 1_024;
/// The start of a proposal's wait is remembered for this multiple of the time limit of a request,
/// which outlasts any queue.
const REMEMBERED_REQUEST_TIMES: u32 = 3;
/// A decision counts as outdated if more entries have followed its reads. This bounds the time of a
/// check.
const CHECKED_ENTRIES_MAX: u64 = 8_192;

/// The reservations of a leader, and the proposals that wait for them.
#[derive(Default)]
pub(super) struct Reservations {
    /// The reservations in force, the oldest first.
    held: Vec<Reservation>,
    /// The last reservations whose time ran out, the oldest first.
    expired: VecDeque<Expired>,
    /// The envelopes of the proposals that wait, in order. There are none without a reservation.
    deferred: Vec<Bytes>,
    /// The place in `deferred` of each of the leader's own proposals, by sequence number.
    own: BTreeMap<u64, usize>,
    /// The bytes of the other proposals in `deferred`.
    forwarded_bytes: usize,
    /// When each recent proposal first had to wait. Plain puts are left out, since they never
    /// reserve keys.
    waiting_since: BTreeMap<ChangeName, Mono>,
}

struct Reservation {
    name: ChangeName,
    caller: Caller,
    decided: Box<Decided>,
    since: Mono,
    until: Mono,
}

struct Expired {
    name: ChangeName,
    /// When the reservation began.
    since: Mono,
}

impl Reservations {
    /// Marks the outdated decisions of a batch, and takes out the proposals that have to wait. Raft
    /// must get the batch next, so that the log is the one that was checked. Returns the names of
    /// the forwarded proposals that have to wait, and for which there is no room.
    ///
    /// It also reserves keys for bare transactions and outdated decisions, and ends the reservation
    /// of each decision that is current.
    pub fn validate(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        status: Option<&ShardStatus>,
        pending: &mut PendingProposals,
        batch: &mut Vec<Bytes>,
        fx: &mut Fx<'_, '_>,
    ) -> Vec<ChangeName> {
        let mut dropped = Vec::new();
        // Without a reservation, a batch is decoded only if it may have a decision, whose format
        // level is `SHARDS`, or a transaction that needs one.
        let may_concern_decision = |bytes: &Bytes| {
            Envelope::peek_level(bytes) == Level::SHARDS || (status.is_some() && !Envelope::is_put(bytes))
        };
        let needs_check = !self.held.is_empty() || batch.iter().any(may_concern_decision);
        if !needs_check || consensus.raft.role() != Role::Leader {
            return dropped;
        }
        // The proposals of this batch that go into the log, where they will precede the present
        // one.
        let mut admitted: Vec<Envelope> = Vec::new();
        for mut bytes in std::mem::take(batch) {
            let mut envelope = Envelope::decode(bytes.clone()).expect("a proposal is an envelope");
            let name = envelope.name();
            if self.must_wait(&envelope) {
                if !Envelope::is_put(&bytes) {
                    self.waiting_since.entry(name).or_insert(cx.now);
                }
                if envelope.origin == consensus.me {
                    self.defer_own(pending, envelope.sequence, bytes);
                } else if self.has_room_for_forwarded(fx.config) {
                    self.defer_forwarded(bytes);
                } else {
                    fx.note("forwarded change without room to wait", 1);
                    dropped.push(name);
                }
                continue;
            }

            if let Change::Decided(caller, decided) = &mut envelope.change {
                if is_current(&consensus.raft, status, name, caller, decided, &admitted) {
                    self.release(consensus, name);
                } else {
                    fx.note("decision outdated", 1);
                    self.reserve_for_next_attempt(cx.now, name, caller, decided, fx.config);
                    decided.is_outdated = true;
                    bytes = envelope.encode();
                }
            } else {
                self.reserve_for_first_attempt(cx, status, &envelope, fx.config);
            }
            admitted.push(envelope);
            batch.push(bytes);
        }
        dropped
    }

    /// Ends the reservations whose time is over.
    pub fn expire(&mut self, cx: &Context<'_>, consensus: &mut Consensus, request_time: Duration) {
        self.waiting_since.retain(|_, since| cx.now.since(*since) < request_time * REMEMBERED_REQUEST_TIMES);

        for reservation in self.held.iter().filter(|reservation| reservation.until <= cx.now) {
            self.expired.push_back(Expired { name: reservation.name, since: reservation.since });
        }
        let surplus = self.expired.len().saturating_sub(RESERVATIONS_MAX);
        self.expired.drain(..surplus);
        self.end(consensus, |reservation| reservation.until <= cx.now);
    }

    /// Ends the reservation of an operation, if it has one.
    pub fn release(&mut self, consensus: &mut Consensus, name: ChangeName) {
        self.end(consensus, |reservation| reservation.name == name);
    }

    /// Reserves the keys of a bare transaction that needs a decision, unless it has waited for half
    /// the time limit of a request.
    fn reserve_for_first_attempt(
        &mut self,
        cx: &Context<'_>,
        status: Option<&ShardStatus>,
        envelope: &Envelope,
        config: &GroupConfig,
    ) {
        if self.time_waited(cx.now, envelope.name()) < config.request_time / 2
            && let Some(reservation) = reservation_for(cx, status, envelope)
        {
            self.reserve(reservation);
        }
    }

    /// Reserves the keys of an outdated decision. That shows that its origin is still at work, so
    /// it may reserve until the whole time limit is over, not only half of it.
    fn reserve_for_next_attempt(
        &mut self,
        now: Mono,
        name: ChangeName,
        caller: &Caller,
        decided: &Decided,
        config: &GroupConfig,
    ) {
        if self.time_waited(now, name) < config.request_time {
            self.reserve(Reservation {
                name,
                caller: caller.clone(),
                decided: Box::new(decided.clone()),
                since: now,
                until: now + self.time_for_next_attempt(now, name, config),
            });
        }
    }

    /// The time since a proposal first had to wait; zero if no such time is remembered.
    fn time_waited(&self, now: Mono, name: ChangeName) -> Duration {
        self.waiting_since.get(&name).map_or(Duration::ZERO, |since| now.since(*since))
    }

    fn has_room_for_forwarded(&self, config: &GroupConfig) -> bool {
        let forwarded = self.deferred.len() - self.own.len();
        forwarded < DEFERRED_MAX && self.forwarded_bytes < config.leader_window_bytes()
    }

    /// For how long the keys of an outdated decision are reserved: twice as long as its last
    /// attempt has taken, within bounds.
    fn time_for_next_attempt(&self, now: Mono, name: ChangeName, config: &GroupConfig) -> Duration {
        let took = self.reserved_at(name).map_or(Duration::ZERO, |since| now.since(since));
        (took * 2).min(config.request_time / 2).max(RESERVED_FOR)
    }

    /// The beginning of the last reservation of an operation, if it is remembered.
    fn reserved_at(&self, name: ChangeName) -> Option<Mono> {
        if let Some(held) = self.held.iter().find(|held| held.name == name) {
            return Some(held.since);
        }
        self.expired.iter().rfind(|expired| expired.name == name).map(|expired| expired.since)
    }

    /// Whether a proposal conflicts with a reservation. If it has one itself, only older ones
    /// count.
    fn must_wait(&self, envelope: &Envelope) -> bool {
        let name = envelope.name();
        let is_late_decision = matches!(envelope.change, Change::Decided(..))
            && self.held.iter().all(|reservation| reservation.name != name)
            && self.expired.iter().any(|expired| expired.name == name);
        if is_late_decision {
            return false;
        }
        if envelope.change.operation().is_none() || envelope.origin == INTERNAL {
            return false;
        }

        let mut older = self.held.iter().take_while(|reservation| reservation.name != name);
        older.any(|reservation| envelope.change.conflicts_with(&reservation.caller, &reservation.decided))
    }

    /// Lets one of the leader's own proposals wait. It keeps only the newest copy, and none if the
    /// proposal has timed out. So the bound on pending proposals covers these too.
    fn defer_own(&mut self, pending: &mut PendingProposals, sequence: u64, bytes: Bytes) {
        // It takes effect later, even if Raft refuses the rest of this batch.
        pending.note_may_take_effect([sequence]);
        if let Some(place) = self.own.get(&sequence) {
            // An older copy, which has waited before, may arrive after the one with a decision.
            if pending.envelope(sequence) == Some(&bytes) {
                self.deferred[*place] = bytes;
            }
        } else if pending.envelope(sequence).is_some() {
            self.own.insert(sequence, self.deferred.len());
            self.deferred.push(bytes);
        }
    }

    fn defer_forwarded(&mut self, bytes: Bytes) {
        self.forwarded_bytes += bytes.len();
        self.deferred.push(bytes);
    }

    fn reserve(&mut self, reservation: Reservation) {
        match self.held.iter().position(|other| other.name == reservation.name) {
            Some(place) => self.held[place] = reservation,
            None if self.held.len() < RESERVATIONS_MAX => self.held.push(reservation),
            None => {}
        }
    }

    /// Ends some reservations, and proposes the waiting changes again.
    fn end(&mut self, consensus: &mut Consensus, ends: impl Fn(&Reservation) -> bool) {
        let waiting = self.deferred.len();
        assert!(
            waiting == 0 || !self.held.is_empty(),
            "expected a reservation for {waiting} changes, found none"
        );

        let ended = self.held.extract_if(.., |reservation| ends(reservation)).count();
        if ended > 0 && waiting > 0 {
            let deferred = std::mem::take(&mut self.deferred);
            self.own.clear();
            self.forwarded_bytes = 0;
            let names = deferred.iter().filter_map(|bytes| Envelope::peek_name(bytes)).collect();
            consensus.request(RaftRequest::Forwarded(names), raft::Command::ProposeBatch(deferred));
        }
    }
}

/// The reservation for a bare transaction that has conditions and spans several shards.
fn reservation_for(
    cx: &Context<'_>,
    status: Option<&ShardStatus>,
    envelope: &Envelope,
) -> Option<Reservation> {
    let operation = envelope.change.operation()?;
    let status = status?;
    if !matches!(operation, Operation::Txn(_)) || status.skips_validation {
        return None;
    }

    // `starts` has the first key of each shard, so this is the rank of the shard after the one that
    // has the key.
    let next_rank = |key: &Bytes| status.starts.partition_point(|start| start <= key);
    // A quick test for single keys: the first key sets this rank, and all others must have it too.
    let mut first = None;
    let has_keys_of_one_shard = operation.all_keys(&mut |key| {
        let rank = next_rank(key);
        *first.get_or_insert(rank) == rank
    });
    if has_keys_of_one_shard {
        return None;
    }
    let keys: Vec<KeyRange> = operation.conditions().into_iter().map(|read| read.range).collect();
    if keys.is_empty() {
        return None;
    }

    // The quick test above fails for any range. So the lowest and the highest key decide whether
    // the transaction really reaches beyond one shard.
    let steps = operation.steps(None);
    let named: SpanSet = steps.iter().map(Step::span).chain(keys.iter().map(KeyRange::span)).collect();
    let lowest = named.spans().first()?;
    let highest = named.spans().last()?;
    let next_shard = status.starts.get(next_rank(&lowest.start))?;
    let reaches_next_shard = highest.end.as_ref().is_none_or(|end| next_shard < end);
    reaches_next_shard.then(|| Reservation {
        name: envelope.name(),
        caller: Caller::Nobody,
        decided: Box::new(Decided::awaited(operation.clone(), keys)),
        since: cx.now,
        until: cx.now + RESERVED_FOR,
    })
}

/// Whether no entry since the reads of a decision conflicts with it, and none of the `earlier`
/// proposals of its batch.
fn is_current(
    raft: &Raft,
    status: Option<&ShardStatus>,
    name: ChangeName,
    caller: &Caller,
    decided: &Decided,
    earlier: &[Envelope],
) -> bool {
    if status.is_some_and(|status| status.skips_validation) {
        return true;
    }

    let log = raft.log();
    let last = raft.last_index();
    let ignores_users = status.is_some_and(|status| status.ignores_users);
    // An earlier entry with the same name is no conflict. If it was bare or outdated, it had no
    // effect. Otherwise it has applied the transaction, and the session table skips this one.
    let conflicts = |other: &Envelope| {
        other.name() != name
            && other.change.conflicts_with(caller, decided)
            && !(ignores_users && other.change.operation().is_none())
    };
    let can_be_checked = (log.base().index..=last).contains(&decided.read_at)
        && last.0 - decided.read_at.0 <= CHECKED_ENTRIES_MAX;
    can_be_checked
        && !earlier.iter().any(conflicts)
        && !log.range(decided.read_at, last).filter_map(Envelope::of).any(|other| conflicts(&other))
}
