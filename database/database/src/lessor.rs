//! The leases of a cluster. Which leases exist is replicated; how long they last is decided by the
//! leader.
//!
//! The rules are those of etcd's lessor:
//! - Every node knows the leases and their times to live from the applied entries. Only the leader
//!   has deadlines.
//! - A new leader gives each lease its full time, or what remained at its last checkpoint, from the
//!   moment at which it has applied everything that earlier leaders committed. So a lease may last
//!   longer than requested, but never shorter.
//! - A *checkpoint* is an entry of the log with the remaining time of leases that were not renewed
//!   for a while. Without it a long lease would never end in a cluster whose leaders change more
//!   often. A renewal after a checkpoint is recorded in the log before it is answered. A lease that
//!   is renewed in time needs neither.
//! - A renewal takes effect only after a read index has confirmed that the node still leads. So a
//!   deposed leader does not renew a lease that its successor may revoke.
//! - Time in which the leader has *stood still*, as in a paused process, does not count, since it
//!   could renew nothing.
//! - An expired lease is revoked by an ordinary entry of the log. The leader proposes it only in
//!   the term in which the lease expired, so a stale leader's decision never reaches the log of a
//!   later one.
//!
//! # Guarantee
//! If a client sends a request at time `t` and gets `ttl`, the lease exists at least until `t +
//! ttl` on the leader's clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::Mono;
use synod_storage::mvcc::LeaseId;

/// The longest time to live, in seconds. Some clocks cannot count further, and the API does not
/// allow more either.
pub const LEASE_SECONDS_MAX: i64 = 9_000_000_000;

/// How long a lease was granted for, and how much of that is left.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LeaseTime {
    /// Its full time to live.
    pub granted: Duration,
    /// The time until it expires, on the leader's clock when it answered.
    pub remaining: Duration,
}

/// The pause after a full batch of checkpoints. All leases are due together five minutes after a
/// change of the leader, and clients' changes must not wait for a million of them.
const CHECKPOINT_PAUSE: Duration = Duration::from_millis(100);

/// Leases of one cluster, with deadlines while this node leads.
#[derive(Clone, Debug, Default)]
pub struct Lessor {
    /// The full time to live of each lease that exists.
    granted: BTreeMap<LeaseId, Duration>,
    /// The time that remained at the last checkpoint of leases that were not renewed since.
    recorded: BTreeMap<LeaseId, Duration>,
    /// Whether this node keeps the deadlines, which it does from `promote` until `demote`.
    leads: bool,
    /// When leases expire. It is empty unless this node leads, and so are `checkpoints`, `proposed`
    /// and `unrecorded`.
    deadlines: Deadlines,
    /// When leases are due for a checkpoint.
    checkpoints: Deadlines,
    /// How long a lease goes without a renewal before its checkpoint; `None` if there are no
    /// checkpoints.
    checkpoint_every: Option<Duration>,
    /// No lease is due for a checkpoint before this time.
    checkpoints_pause: Mono,
    /// The last kind of entry that this leader has proposed about the time of each lease. A lease
    /// stays here until its renewal is applied or it is revoked.
    proposed: BTreeMap<LeaseId, Proposed>,
    /// Leases that were renewed after a checkpoint, until the log has that renewal.
    unrecorded: BTreeSet<LeaseId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proposed {
    Checkpoint,
    /// The renewal after a checkpoint.
    Renewal,
}

/// A time for each lease, which can be looked up by lease or taken in the order of the times.
#[derive(Clone, Debug, Default)]
struct Deadlines {
    times: BTreeMap<LeaseId, Mono>,
    /// The queue of the times. [`Deadlines::pop`] removes a lease only from here. So an expired
    /// lease that is in `times` and not in `order` is waiting for its revocation.
    order: BTreeSet<(Mono, LeaseId)>,
}

impl Deadlines {
    fn set(&mut self, id: LeaseId, time: Mono) {
        self.remove(id);
        self.times.insert(id, time);
        self.order.insert((time, id));
    }

    fn remove(&mut self, id: LeaseId) {
        if let Some(time) = self.times.remove(&id) {
            self.order.remove(&(time, id));
        }
    }

    fn next(&self) -> Option<Mono> {
        self.order.first().map(|(time, _)| *time)
    }

    /// The lease with the earliest time, if that has come.
    fn pop(&mut self, now: Mono) -> Option<LeaseId> {
        if self.next()? > now {
            return None;
        }
        self.order.pop_first().map(|(_, id)| id)
    }
}

impl Lessor {
    /// Enables checkpoints of leases that were not renewed for this time and have more than that
    /// left.
    pub fn with_checkpoints(self, every: Duration) -> Self {
        Lessor { checkpoint_every: Some(every), ..self }
    }

    /// Replaces all leases, and forgets their checkpoints.
    pub fn replace(&mut self, leases: impl IntoIterator<Item = (LeaseId, Duration)>, now: Mono) {
        let leads = self.leads;
        self.demote();
        self.granted = leases.into_iter().collect();
        self.recorded.clear();
        if leads {
            self.promote(now);
        }
    }

    /// Adds a lease that the log granted.
    pub fn grant(&mut self, id: LeaseId, ttl: Duration, now: Mono) {
        self.granted.insert(id, ttl);
        if self.leads {
            self.set(id, ttl, now);
        }
    }

    /// Removes a lease that the log revoked.
    pub fn revoke(&mut self, id: LeaseId) {
        self.granted.remove(&id);
        self.recorded.remove(&id);
        self.proposed.remove(&id);
        self.unrecorded.remove(&id);
        self.deadlines.remove(id);
        self.checkpoints.remove(id);
    }

    /// Applies a record of the log: the remaining time of a lease, or `None` for a renewal.
    pub fn record(&mut self, id: LeaseId, remaining: Option<Duration>) {
        match remaining {
            Some(remaining) if self.granted.contains_key(&id) => {
                self.recorded.insert(id, remaining);
            }
            Some(_) => {}
            None => {
                self.recorded.remove(&id);
                self.proposed.remove(&id);
                self.unrecorded.remove(&id);
            }
        }
    }

    /// Begins to keep deadlines: this node leads, and has applied everything that was committed
    /// before. Each lease gets its full time, or what remained at its last checkpoint.
    pub fn promote(&mut self, now: Mono) {
        self.leads = true;
        let remaining = |(id, ttl): (&LeaseId, &Duration)| {
            (*id, self.recorded.get(id).map_or(*ttl, |recorded| *recorded.min(ttl)))
        };
        let leases: Vec<(LeaseId, Duration)> = self.granted.iter().map(remaining).collect();
        for (id, remaining) in leases {
            self.set(id, remaining, now);
        }
    }

    /// Moves the deadlines by a time in which this leader has stood still, up to the full time of
    /// each lease. Leases that had expired before, or are being revoked, stay expired.
    pub(crate) fn postpone(&mut self, by: Duration, now: Mono) {
        let Deadlines { times, order } = &self.deadlines;
        let mut running = Vec::new();
        for (&id, &ends) in times {
            let is_being_revoked = !order.contains(&(ends, id));
            if ends + by > now && !is_being_revoked {
                let remaining = (ends + by).since(now).min(self.granted[&id]);
                running.push((id, remaining));
            }
        }
        for (id, remaining) in running {
            self.deadlines.set(id, now + remaining);
        }
    }

    /// Drops all deadlines: this node does not lead any more.
    pub fn demote(&mut self) {
        self.leads = false;
        self.deadlines = Deadlines::default();
        self.checkpoints = Deadlines::default();
        self.proposed.clear();
        self.unrecorded.clear();
    }

    /// Whether deadlines are kept here.
    pub fn leads(&self) -> bool {
        self.leads
    }

    /// Whether the lease exists. An expired one does until the log revokes it.
    pub fn contains(&self, id: LeaseId) -> bool {
        self.granted.contains_key(&id)
    }

    /// Renews a lease for its full time. `None` if it does not exist or has expired. If it
    /// [has a checkpoint](Lessor::has_checkpoint), the renewal does not count for the next leader
    /// until it is recorded.
    pub fn renew(&mut self, id: LeaseId, now: Mono) -> Option<LeaseTime> {
        let granted = *self.granted.get(&id)?;
        if *self.deadlines.times.get(&id)? <= now {
            return None;
        }
        self.set(id, granted, now);
        if self.has_checkpoint(id) {
            self.unrecorded.insert(id);
        }
        Some(LeaseTime { granted, remaining: granted })
    }

    /// Whether the lease's time comes from a renewal that the next leader would not know of. No
    /// answer may show that time yet, even to a client that only reads it.
    pub(crate) fn has_unrecorded_renewal(&self, id: LeaseId) -> bool {
        self.unrecorded.contains(&id)
    }

    /// The remaining time of a lease. `None` if it does not exist or has expired.
    pub fn time(&self, id: LeaseId, now: Mono) -> Option<LeaseTime> {
        let granted = *self.granted.get(&id)?;
        let ends = *self.deadlines.times.get(&id)?;
        (ends > now).then(|| LeaseTime { granted, remaining: ends.since(now) })
    }

    /// When the next lease expires.
    pub fn next_deadline(&self) -> Option<Mono> {
        self.deadlines.next()
    }

    /// Returns up to `limit` expired leases, each only once. Within its term the leader's proposal
    /// to revoke one cannot be lost, and a second proposal could revoke a lease that was granted
    /// again in between.
    pub fn expired(&mut self, now: Mono, limit: usize) -> Vec<LeaseId> {
        let mut expired = Vec::new();
        while expired.len() < limit
            && let Some(id) = self.deadlines.pop(now)
        {
            // `retry_revoke` queues a lease under another time than its deadline. Its id may belong
            // to a new lease by now, which has not expired.
            if self.deadlines.times.get(&id).is_some_and(|ends| *ends <= now) {
                expired.push(id);
            }
        }
        expired
    }

    /// The number of leases that [`Lessor::expired`] has returned, and that wait for their
    /// revocation.
    pub(crate) fn revoking(&self) -> usize {
        self.deadlines.times.len().saturating_sub(self.deadlines.order.len())
    }

    /// Makes [`Lessor::expired`] return these leases again at time `at`, because they could not be
    /// revoked yet.
    pub fn retry_revoke(&mut self, ids: &[LeaseId], at: Mono) {
        for id in ids {
            if self.deadlines.times.contains_key(id) {
                self.deadlines.order.insert((at, *id));
            }
        }
    }

    /// When the next lease is due for a checkpoint.
    pub fn next_checkpoint(&self) -> Option<Mono> {
        self.checkpoints.next().map(|due| due.max(self.checkpoints_pause))
    }

    /// Returns up to `limit` leases that are due for a checkpoint, with their remaining time.
    pub fn due_checkpoints(&mut self, now: Mono, limit: usize) -> Vec<(LeaseId, Duration)> {
        if now < self.checkpoints_pause {
            return Vec::new();
        }
        let ids: Vec<_> = std::iter::from_fn(|| self.checkpoints.pop(now)).take(limit).collect();
        if ids.len() == limit {
            self.checkpoints_pause = now + CHECKPOINT_PAUSE;
        }

        let mut due = Vec::new();
        for id in ids {
            let Some(LeaseTime { remaining, .. }) = self.time(id, now) else { continue };
            self.schedule_checkpoint(id, remaining, now);
            // No checkpoint may follow a renewal that is on its way to the log. Applying that
            // renewal removes the lease from `proposed`, so the checkpoint would be forgotten. The
            // next renewal would then not be recorded, and the checkpoint could cut it short.
            if self.proposed.get(&id) != Some(&Proposed::Renewal) {
                due.push((id, remaining));
            }
        }
        due
    }

    /// Notes that a checkpoint of this lease is proposed.
    pub fn propose_checkpoint(&mut self, id: LeaseId) {
        self.proposed.insert(id, Proposed::Checkpoint);
    }

    /// Whether the next leader may assume that less than the lease's full time remains.
    pub fn has_checkpoint(&self, id: LeaseId) -> bool {
        self.recorded.contains_key(&id) || self.proposed.contains_key(&id)
    }

    /// Notes that the renewal of a lease with a checkpoint is proposed. Returns false if that was
    /// noted already, so that no second proposal is needed.
    pub fn propose_renewal(&mut self, id: LeaseId) -> bool {
        let before = self.proposed.insert(id, Proposed::Renewal);
        before != Some(Proposed::Renewal)
    }

    /// The number of leases, with the expired ones that the log has yet to revoke.
    pub fn len(&self) -> usize {
        self.granted.len()
    }

    /// Whether there is no lease.
    pub fn is_empty(&self) -> bool {
        self.granted.is_empty()
    }

    fn set(&mut self, id: LeaseId, remaining: Duration, now: Mono) {
        self.deadlines.set(id, now + remaining);
        self.schedule_checkpoint(id, remaining, now);
    }

    fn schedule_checkpoint(&mut self, id: LeaseId, remaining: Duration, now: Mono) {
        match self.checkpoint_every {
            Some(every) if remaining > every => self.checkpoints.set(id, now + every),
            _ => self.checkpoints.remove(id),
        }
    }
}
