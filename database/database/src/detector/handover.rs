//! When a leader hands over its leadership, and to whom. Each review of the detector ends with
//! `review_leadership`.
//!
//! - **A stalled leader** hands over, but only if a majority without it is sound. When all disks
//!   are slow, an election would only add to the wait. A leader that is *unfit*, because of damage
//!   or a fault that its driver has found, needs only a sound successor.
//! - **A slow leader** hands over when, for four election timeouts, a write would have been twice
//!   as fast at another member, and faster by at least a twentieth of a timeout. Each member
//!   reports the round trip to its nearest majority and the lateness of its timers. The syncs are
//!   the same for any leader.
//! - **A leader that is announced as away** hands over to a voter that is not.
//! - **Leadership does not go round in a circle.** A slowness that moves with the leadership, such
//!   as that from the load, would cause endless hand-overs. So after any hand-over a slow leader
//!   stays for a pause, which doubles with each hand-over that follows soon.
//!
//! A voter is *ready* if it answers and has nearly all entries, so that it can take over at once.
//! It is *sound* if it is much better off than this stalled leader. `unit` is the election timeout.

use std::cmp::Reverse;
use std::time::Duration;

use synod_machine::{Mono, NodeId};
use synod_raft::{Index, Mode, Progress, Raft};

use super::{Detector, DetectorFlaw, Motive, Notice, Report, quickest_majority, voters_of};

/// The election timeouts for which another member must have been better.
const COMPARED_ELECTIONS: u32 = 4;
/// A hand-over for speed must gain at least the election timeout divided by this.
const GAIN_DIVISOR: u32 = 20;
/// The election timeouts after a hand-over in which a slow leader stays.
const PAUSE_ELECTIONS: u32 = 60;
/// That pause doubles up to this many times, to about an hour.
const DOUBLINGS_MAX: u32 = 6;
/// A hand-over doubles the pause if it follows the last one within this many pauses.
const SOON_PAUSES: u32 = 4;
/// The election timeouts between two attempts of a stalled leader.
const RETRY_ELECTIONS: u32 = 4;
/// A sound disk is this many times as fast as a stalled one.
const SOUND_FACTOR: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Handover {
    /// Since when a successor has been so much faster than this leader, in every review.
    outdone_since: Option<Mono>,
    /// The pause after the last hand-over that this node has seen.
    last: Option<Pause>,
    /// This node's own last attempt.
    attempt: Option<Attempt>,
    /// The commit index is sampled every half election timeout. This is the sample before the last.
    /// A successor must have these entries.
    older_commit: Index,
    /// The commit index at the last sample, and the time of that.
    newer_commit: Index,
    sampled_at: Mono,
}

/// The time after a hand-over in which a slow leader stays.
#[derive(Clone, Copy, Debug)]
struct Pause {
    since: Mono,
    doublings: u32,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    to: NodeId,
    at: Mono,
}

/// The order of successors, from the best to the worst. An earlier field outweighs the later ones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// It is not ready to lead (`Detector::is_ready`).
    is_lacking: bool,
    /// This node is stalled, and that member is not much better off.
    is_no_better: bool,
    is_away: bool,
    /// This node's last attempt went to that member, and this node leads nevertheless.
    has_failed: bool,
    /// Its [`Report::delay`], in multiples of the least gain. An unknown delay counts as the
    /// longest.
    delay: u128,
    matched: Reverse<Index>,
    heard: Reverse<Mono>,
    id: NodeId,
}

impl Handover {
    /// Notes a hand-over between any two members.
    pub fn note(&mut self, now: Mono, unit: Duration) {
        let doublings = match self.last {
            // One hand-over is noted several times, once for each of its messages.
            Some(last) if now.since(last.since) < unit => last.doublings,
            Some(last) if now.since(last.since) < last.length(unit) * SOON_PAUSES => {
                DOUBLINGS_MAX.min(last.doublings + 1)
            }
            _ => 0,
        };
        self.last = Some(Pause { since: now, doublings });
    }

    /// Whether this leader has found a faster member, and is waiting to see whether that lasts.
    pub fn is_comparing(&self) -> bool {
        self.outdone_since.is_some()
    }

    fn sample_commit(&mut self, now: Mono, unit: Duration, commit: Index) {
        if now.since(self.sampled_at) >= unit / 2 {
            self.older_commit = self.newer_commit;
            self.newer_commit = commit;
            self.sampled_at = now;
        }
    }

    /// Whether this node's last attempt was less than `time` ago.
    fn has_tried_within(&self, now: Mono, time: Duration) -> bool {
        self.attempt.is_some_and(|attempt| now.since(attempt.at) < time)
    }
}

impl Pause {
    fn length(self, unit: Duration) -> Duration {
        unit * (PAUSE_ELECTIONS << self.doublings)
    }
}

impl Detector {
    /// The best voter to lead next, by `Rank`; `None` if this node does not lead, or reaches no
    /// voter that may. Even the best one need not be ready.
    pub(crate) fn successor(&self, now: Mono, raft: &Raft) -> Option<NodeId> {
        let rank = |(id, progress): (&NodeId, &Progress)| {
            let delay = self.fresh_report(*id, now).and_then(|report| report.delay);
            // Smaller differences are noise.
            let delay = delay.map(|delay| delay.as_nanos() / (self.unit / GAIN_DIVISOR).as_nanos().max(1));
            Rank {
                is_lacking: !self.is_ready(*id, now, raft),
                is_no_better: self.own.is_stalled(now) && !self.is_sound(*id, now, raft),
                is_away: self.away.contains(id),
                has_failed: self.handover.attempt.is_some_and(|attempt| attempt.to == *id),
                delay: delay.unwrap_or(u128::MAX),
                matched: Reverse(progress.matched),
                heard: Reverse(progress.heard),
                id: *id,
            }
        };
        let may_lead =
            |id: &NodeId| raft.configuration().voters.contains(id) && !raft.is_follower_recovering(*id);
        let reachable = raft.progress()?.iter().filter(|(id, progress)| may_lead(id) && !progress.down);
        reachable.map(rank).min().map(|best| best.id)
    }

    /// Whether a follower answers, is not stalled, and has nearly all entries. During a hand-over,
    /// proposals stop until it has the rest.
    fn is_ready(&self, id: NodeId, now: Mono, raft: &Raft) -> bool {
        let Some(progress) = raft.progress().and_then(|peers| peers.get(&id)) else { return false };
        now.since(progress.heard) < self.unit
            && matches!(progress.mode, Mode::Replicate(_))
            && progress.matched >= self.handover.older_commit
            && self.fresh_report(id, now).is_none_or(|report| !report.is_stalled)
    }

    /// Whether a member is known to be stalled or damaged.
    pub(crate) fn is_impaired(&self, id: NodeId, now: Mono) -> bool {
        if id == self.me {
            return self.own.is_stalled(now);
        }
        self.fresh_report(id, now).is_some_and(|report| report.is_stalled)
    }

    fn fresh_report(&self, id: NodeId, now: Mono) -> Option<Report> {
        let peer = self.peers.get(&id).filter(|peer| !peer.is_down)?;
        peer.report_within(now, self.unit * 2)
    }

    /// See [`Report::delay`].
    pub(super) fn own_delay(&self, now: Mono, raft: &Raft) -> Option<Duration> {
        // `Duration::MAX` stands for a voter that does not answer, or whose round trip is unknown.
        let round_trip = |id| match self.peers.get(&id) {
            _ if id == self.me => Duration::ZERO,
            Some(peer) if peer.answers(now, self.unit) => peer.round_trip.unwrap_or(Duration::MAX),
            _ => Duration::MAX,
        };
        let nearest = quickest_majority(voters_of(raft), round_trip).filter(|time| *time < Duration::MAX)?;
        Some(nearest + self.own.lag)
    }

    /// Whether a peer is much better off than this node, which is stalled.
    fn is_sound(&self, id: NodeId, now: Mono, raft: &Raft) -> bool {
        // `sync` is the time that this node's syncs take, and `stall` the time from which a sync
        // counts as a stall. An unfit node may have a fast disk, so the longer of the two is used.
        let sync_max = self.own.sync(now).max(self.own.stall()) / SOUND_FACTOR;
        // A long entry stalls all members, whose drivers notice that at different times. So unless
        // this node's own disk is stalled, its fault must have lasted before any peer counts as
        // better off.
        let is_disk_stalled = self.own.sync(now) >= self.own.stall();
        let has_fault_lasted = self.own.unfit_since.is_some_and(|since| now.since(since) >= self.own.stall());
        if !is_disk_stalled && !has_fault_lasted {
            return false;
        }
        match self.fresh_report(id, now) {
            Some(report) => !report.is_stalled && report.sync < sync_max,
            // An older program sends no reports. Its acknowledgements show that its disk works, and
            // is the faster one if they cover entries that are not yet durable here. An unfit node
            // does not ask for a faster disk.
            None => raft.progress().and_then(|peers| peers.get(&id)).is_some_and(|progress| {
                let is_older = self.peers.get(&id).is_some_and(|peer| !peer.is_readable);
                is_older && !progress.down && (self.own.is_unfit || progress.matched > raft.durable_index())
            }),
        }
    }

    pub(super) fn are_others_sound(&self, now: Mono, raft: &Raft) -> bool {
        voters_of(raft).decided_by(|id| id != self.me && self.is_sound(id, now, raft))
    }

    /// The member to hand over to now; `None` if this node does not lead, or should go on leading.
    pub(super) fn review_leadership(&mut self, now: Mono, raft: &Raft) -> Option<NodeId> {
        let unit = self.unit;
        self.handover.sample_commit(now, unit, raft.commit());
        // The time is put back below only if this review finds a faster member again.
        let outdone_since = self.handover.outdone_since.take();
        if !self.handover.has_tried_within(now, unit * PAUSE_ELECTIONS) {
            self.handover.attempt = None;
        }
        let has_just_tried = self.handover.has_tried_within(now, unit * RETRY_ELECTIONS);
        if !raft.is_established() || has_just_tried || self.flaw == Some(DetectorFlaw::NeverHandsOver) {
            return None;
        }

        let to = self.successor(now, raft)?;
        let motive = self.find_motive(to, now, raft)?;
        // A gain in speed must last before it counts.
        if matches!(motive, Motive::Slower { .. }) {
            let since = outdone_since.unwrap_or(now);
            if now.since(since) < unit * COMPARED_ELECTIONS {
                self.handover.outdone_since = Some(since);
                return None;
            }
        }

        self.handover.attempt = Some(Attempt { to, at: now });
        self.handover.note(now, unit);
        self.notify(Notice::Handover { to, motive });
        Some(to)
    }

    /// The most urgent motive for a hand-over to the member `to` at this moment, if there is one.
    fn find_motive(&self, to: NodeId, now: Mono, raft: &Raft) -> Option<Motive> {
        if self.flaw == Some(DetectorFlaw::HandsOverToEquals) && self.own.sync(now) >= self.unit / 4 {
            return Some(Motive::SlowDisk(self.own.sync(now)));
        }
        if !self.is_ready(to, now, raft) {
            return None;
        }
        if self.own.is_unfit && self.is_sound(to, now, raft) {
            return Some(Motive::Unfit);
        }
        // A node sheds its clients while it is stalled and a majority without it is sound.
        if self.sheds_clients && self.is_sound(to, now, raft) {
            return Some(Motive::SlowDisk(self.own.sync(now)));
        }
        // Only a stall is a reason to choose a member that is away.
        if self.away.contains(&to) {
            return None;
        }
        if self.away.contains(&self.me) {
            return Some(Motive::Away);
        }
        self.speed_motive(to, now, raft)
    }

    /// The motive for a hand-over to the member `to`, if writes would be enough faster there at
    /// this moment, and no pause is running.
    fn speed_motive(&self, to: NodeId, now: Mono, raft: &Raft) -> Option<Motive> {
        if self.handover.last.is_some_and(|pause| now.since(pause.since) < pause.length(self.unit)) {
            return None;
        }
        let sync = self.timing.sync;
        let here = self.own_delay(now, raft)? + sync;
        let there = self.fresh_report(to, now)?.delay? + sync;
        let is_worth_it = here >= there * 2 && here - there >= self.unit / GAIN_DIVISOR;
        is_worth_it.then_some(Motive::Slower { here, there })
    }
}
