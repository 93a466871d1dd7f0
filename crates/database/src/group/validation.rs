//! The leader's check of decisions ([`decided`](crate::decided)).
//!
//! A decision about a key that changes all the time would be outdated at every attempt. So the
//! leader *reserves* the keys when it appends an operation that needs a decision, or an outdated
//! one: proposals that conflict with it wait until the next attempt has arrived, for at most
//! [`RESERVED_FOR`]. So a transaction over several shards keeps its place among the changes of its
//! keys. Older reservations come first. Safety does not rest on them.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, Mono};
use synod_raft::{self as raft, Role};
use synod_storage::mvcc::{KeyRange, Operation, Step};

use super::{Fx, Group, RaftRequest};
use crate::Level;
use crate::auth::{AuthChange, Caller};
use crate::decided::Decided;
use crate::proposal::{Change, ChangeName, Envelope};
use crate::shard_map::SpanSet;

/// The longest time for which the keys of a decision are reserved.
const RESERVED_FOR: Duration = Duration::from_millis(250);
/// The most reservations. Each is compared with every proposal.
const RESERVATIONS_MAX: usize = 64;
/// The most proposals that wait for reservations. Further ones pass.
const DEFERRED_MAX: usize = 1_024;
/// A decision that is older by more entries is outdated. This bounds the time of a check.
const CHECKED_ENTRIES_MAX: u64 = 8_192;

/// The reservations of a leader, and the proposals that wait for them.
#[derive(Default)]
pub(super) struct Reservations {
    /// The oldest first.
    held: Vec<Reservation>,
    deferred: Vec<Bytes>,
    deferred_bytes: usize,
}

struct Reservation {
    name: ChangeName,
    caller: Caller,
    decided: Box<Decided>,
    until: Mono,
}

impl Group {
    /// Marks the outdated decisions of a batch, and takes out the proposals that have to wait. Raft
    /// must get the batch next, so that the log is the one that was checked.
    pub(super) fn validate(&mut self, cx: &Context<'_>, batch: &mut Vec<Bytes>, fx: &mut Fx<'_, '_>) {
        let is_divided = self.is_divided();
        let matters = |bytes: &Bytes| {
            Envelope::peek_level(bytes) == Level::SHARDS || (is_divided && !Envelope::is_put(bytes))
        };
        if (self.reservations.held.is_empty() && !batch.iter().any(matters))
            || self.raft.role() != Role::Leader
        {
            return;
        }
        let mut taken: Vec<Envelope> = Vec::new();
        for mut bytes in std::mem::take(batch) {
            let mut envelope = Envelope::decode(bytes.clone()).expect("a proposal is an envelope");
            let name = envelope.name();
            if self.must_wait(&envelope) {
                // It takes effect later, even if Raft refuses the rest of this batch.
                self.proposals.mark_sent((envelope.origin == self.me).then_some(envelope.sequence));
                self.reservations.deferred_bytes += bytes.len();
                self.reservations.deferred.push(bytes);
                continue;
            }
            if let Change::Auth(caller, AuthChange::Decided(decided)) = &mut envelope.change {
                if self.is_current(name, caller, decided, &taken) {
                    self.release_reservation(name);
                } else {
                    fx.note("decision outdated", 1);
                    let until = cx.now + RESERVED_FOR;
                    self.reserve(Reservation {
                        name,
                        caller: caller.clone(),
                        decided: decided.clone(),
                        until,
                    });
                    decided.is_outdated = true;
                    bytes = envelope.encode();
                }
            } else if let Some(reservation) = self.reservation_for(cx, &envelope) {
                self.reserve(reservation);
            }
            taken.push(envelope);
            batch.push(bytes);
        }
    }

    /// The reservation for a bare transaction that has conditions and spans several shards.
    fn reservation_for(&self, cx: &Context<'_>, envelope: &Envelope) -> Option<Reservation> {
        let operation = envelope.change.operation().filter(|it| matches!(it, Operation::Txn(_)))?;
        let starts = &self.divided.as_ref().filter(|status| !status.skips_validation)?.starts;
        let (rank, mut first) = (|key: &Bytes| starts.partition_point(|start| start <= key), None);
        if operation.all_keys(&mut |key| *first.get_or_insert(rank(key)) == rank(key)) {
            return None;
        }
        let keys: Vec<KeyRange> = operation.conditions().into_iter().map(|read| read.range).collect();
        let steps = operation.steps(None);
        let named: SpanSet = steps.iter().map(Step::span).chain(keys.iter().map(KeyRange::span)).collect();
        let (lowest, highest) = (named.spans().first()?, named.spans().last()?);
        let next_shard = starts.get(rank(&lowest.start)).filter(|_| !keys.is_empty())?;
        highest.end.as_ref().is_none_or(|end| next_shard < end).then(|| Reservation {
            name: envelope.name(),
            caller: Caller::Nobody,
            decided: Box::new(Decided::awaited(operation.clone(), keys)),
            until: cx.now + RESERVED_FOR,
        })
    }

    /// Whether no entry since the reads of a decision conflicts with it, nor one of `earlier`.
    fn is_current(&self, name: ChangeName, caller: &Caller, decided: &Decided, earlier: &[Envelope]) -> bool {
        if self.divided.as_ref().is_some_and(|status| status.skips_validation) {
            return true;
        }
        let (log, last) = (self.raft.log(), self.raft.last_index());
        let ignores_users = self.divided.as_ref().is_some_and(|status| status.ignores_users);
        // Another copy of this proposal either had no effect, or makes this one void.
        let conflicts = |other: &Envelope| {
            other.name() != name
                && decided.conflicts_with(caller, &other.change)
                && !(ignores_users && other.change.operation().is_none())
        };
        (log.base().index..=last).contains(&decided.read_at)
            && last.0 - decided.read_at.0 <= CHECKED_ENTRIES_MAX
            && !earlier.iter().any(conflicts)
            && !log.range(decided.read_at, last).filter_map(Envelope::of).any(|other| conflicts(&other))
    }

    fn must_wait(&self, envelope: &Envelope) -> bool {
        let Reservations { held, deferred, deferred_bytes } = &self.reservations;
        let mut older = held.iter().take_while(|reservation| reservation.name != envelope.name());
        deferred.len() < DEFERRED_MAX
            && *deferred_bytes < self.config.window_bytes(true)
            && envelope.change.operation().is_some()
            && envelope.origin != crate::session::INTERNAL
            && older
                .any(|reservation| reservation.decided.conflicts_with(&reservation.caller, &envelope.change))
    }

    fn reserve(&mut self, reservation: Reservation) {
        let held = &mut self.reservations.held;
        match held.iter().position(|other| other.name == reservation.name) {
            Some(place) => held[place] = reservation,
            None if held.len() < RESERVATIONS_MAX => held.push(reservation),
            None => {}
        }
    }

    pub(super) fn expire_reservations(&mut self, cx: &Context<'_>) {
        self.end_reservations(|reservation| reservation.until <= cx.now);
    }

    /// Ends the reservation of an operation, if it has one.
    pub(super) fn release_reservation(&mut self, name: ChangeName) {
        self.end_reservations(|reservation| reservation.name == name);
    }

    /// Ends some reservations, and proposes the waiting changes again.
    fn end_reservations(&mut self, ends: impl Fn(&Reservation) -> bool) {
        let ended = self.reservations.held.extract_if(.., |reservation| ends(reservation)).count();
        if ended > 0 && !self.reservations.deferred.is_empty() {
            let deferred = std::mem::take(&mut self.reservations.deferred);
            self.reservations.deferred_bytes = 0;
            let names = deferred.iter().filter_map(|bytes| Envelope::peek_name(bytes)).collect();
            self.request_raft(RaftRequest::Forwarded(names), raft::Command::ProposeBatch(deferred));
        }
    }
}
