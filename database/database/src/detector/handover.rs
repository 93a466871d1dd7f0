//! When a leader hands over, and to whom.
//!
//! - **A stalled leader** hands over, but only if a majority without it is sound. When all
//!   disks are slow, an election would only add to the wait.
//! - **A slow leader** hands over when a write would have been twice as fast at another member for
//!   four election timeouts, and faster by a twentieth of one. Each member reports the round trip
//!   to its nearest majority and the lateness of its timers. The syncs are the same for any leader.
//! - **A leader that is announced as away** hands over to a voter that is not.
//! - **Leadership does not go round in a circle.** A cause that moves with it, such as the load, is
//!   no reason: after any hand-over there is a pause, which doubles with each that follows soon.

use std::cmp::Reverse;
use std::time::Duration;

use synod_machine::{Mono, NodeId};
use synod_raft::{Index, Mode, Progress, Raft};

use super::{Detector, DetectorFlaw, Motive, Notice, Report, quickest_majority, voters_of};

/// The election timeouts for which another member must have been better.
const COMPARED_ELECTIONS: u32 = 4;
/// The least gain, as a share of the election timeout.
const GAIN_DIVISOR: u32 = 20;
/// The election timeouts after a hand-over in which a slow leader stays.
const PAUSE_ELECTIONS: u32 = 60;
/// That pause doubles up to this many times, to about an hour.
const DOUBLINGS_MAX: u32 = 6;
/// The election timeouts between two attempts of a stalled leader.
const RETRY_ELECTIONS: u32 = 4;
/// A sound disk is this many times as fast as a stalled one.
const SOUND_FACTOR: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Handover {
    /// Since when some member has been better.
    outdone_since: Option<Mono>,
    /// The last hand-over that this node has seen, and how often its pause was doubled.
    last: Option<(Mono, u32)>,
    /// This node's own last attempt.
    attempt: Option<(NodeId, Mono)>,
    /// The commit index at two recent times, the older one first, and the time of the newer one.
    commits: (Index, Index, Mono),
}

impl Handover {
    /// Notes a hand-over between any two members.
    pub fn note(&mut self, now: Mono, unit: Duration) {
        self.last = Some(match self.last {
            // These are messages of the same one.
            Some((at, doublings)) if now.since(at) < unit => (now, doublings),
            Some((at, doublings)) if now.since(at) < pause(doublings, unit) * 4 => {
                (now, DOUBLINGS_MAX.min(doublings + 1))
            }
            _ => (now, 0),
        });
    }

    pub fn is_comparing(&self) -> bool {
        self.outdone_since.is_some()
    }
}

fn pause(doublings: u32, unit: Duration) -> Duration {
    unit * (PAUSE_ELECTIONS << doublings)
}

impl Detector {
    /// Sound members come first, then those that have the log, then the quickest.
    pub(crate) fn successor(&self, now: Mono, raft: &Raft) -> Option<NodeId> {
        let rank = |(id, progress): (&NodeId, &Progress)| {
            let delay = self.fresh_report(*id, now).and_then(|report| report.delay);
            // Smaller differences are noise.
            let delay = delay.map(|delay| delay.as_nanos() / (self.unit / GAIN_DIVISOR).as_nanos().max(1));
            let has_failed = self.handover.attempt.is_some_and(|(tried, _)| tried == *id);
            let is_lacking = !self.is_ready(*id, now, raft);
            let is_no_better = self.own.is_stalled(now) && !self.is_sound(*id, now, raft);
            (
                is_lacking,
                is_no_better,
                self.away.contains(id),
                has_failed,
                delay.unwrap_or(u128::MAX),
                Reverse((progress.matched, progress.heard)),
                *id,
            )
        };
        let may_lead =
            |id: &NodeId| raft.configuration().voters.contains(id) && !raft.is_follower_recovering(*id);
        let reachable = raft.progress()?.iter().filter(|(id, progress)| may_lead(id) && !progress.down);
        reachable.map(rank).min().map(|(.., id)| id)
    }

    /// Whether a follower answers, is not stalled, and has nearly all entries. Proposals stop until
    /// it has the others.
    fn is_ready(&self, id: NodeId, now: Mono, raft: &Raft) -> bool {
        let is_sound = |report: Report| !report.is_stalled;
        raft.progress().and_then(|peers| peers.get(&id)).is_some_and(|progress| {
            now.since(progress.heard) < self.unit
                && matches!(progress.mode, Mode::Replicate(_))
                && progress.matched >= self.handover.commits.0
        }) && self.fresh_report(id, now).is_none_or(is_sound)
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
        peer.report.filter(|(at, _)| now.since(*at) < self.unit * 2).map(|(_, report)| report)
    }

    /// See [`Report::delay`].
    pub(super) fn own_delay(&self, now: Mono, raft: &Raft) -> Option<Duration> {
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
        let sync_max = self.own.sync(now).max(self.own.stall()) / SOUND_FACTOR;
        // A long entry stalls all members, whose drivers notice that at different times.
        let is_early = |since: Mono| now.since(since) < self.own.stall();
        if self.own.sync(now) < self.own.stall() && self.own.unfit_since.is_none_or(is_early) {
            return false;
        }
        match self.fresh_report(id, now) {
            Some(report) => !report.is_stalled && report.sync < sync_max,
            // An older program sends no reports. Its acknowledgements show that its disk works.
            None => raft.progress().and_then(|peers| peers.get(&id)).is_some_and(|progress| {
                let is_older = self.peers.get(&id).is_some_and(|peer| !peer.is_readable);
                is_older && !progress.down && (self.own.is_unfit || progress.matched > raft.durable_index())
            }),
        }
    }

    pub(super) fn are_others_sound(&self, now: Mono, raft: &Raft) -> bool {
        voters_of(raft).decided_by(|id| id != self.me && self.is_sound(id, now, raft))
    }

    /// The member to hand over to now.
    pub(super) fn review_leadership(&mut self, now: Mono, raft: &Raft) -> Option<NodeId> {
        let (unit, handover) = (self.unit, &mut self.handover);
        if now.since(handover.commits.2) >= unit / 2 {
            handover.commits = (handover.commits.1, raft.commit(), now);
        }
        let since = handover.outdone_since.take();
        handover.attempt.take_if(|(_, at)| now.since(*at) >= unit * PAUSE_ELECTIONS);
        let has_just_tried = handover.attempt.is_some_and(|(_, at)| now.since(at) < unit * RETRY_ELECTIONS);
        if !raft.is_established() || has_just_tried || self.flaw == Some(DetectorFlaw::NeverHandsOver) {
            return None;
        }
        let to = self.successor(now, raft)?;
        let is_flawed = self.flaw == Some(DetectorFlaw::HandsOverToEquals);
        let motive = if is_flawed && self.own.sync(now) >= unit / 4 {
            Motive::SlowDisk(self.own.sync(now))
        } else if !self.is_ready(to, now, raft) {
            return None;
        } else if self.own.is_unfit && self.is_sound(to, now, raft) {
            Motive::Unfit
        } else if self.sheds_clients && self.is_sound(to, now, raft) {
            Motive::SlowDisk(self.own.sync(now))
        } else if self.away.contains(&to) {
            return None;
        } else if self.away.contains(&self.me) {
            Motive::Away
        } else {
            let motive = self.compare(to, now, raft)?;
            let since = *self.handover.outdone_since.insert(since.unwrap_or(now));
            (now.since(since) >= unit * COMPARED_ELECTIONS).then_some(motive)?
        };
        (self.handover.attempt, self.handover.outdone_since) = (Some((to, now)), None);
        self.handover.note(now, self.unit);
        self.notify(Notice::Handover { to, motive });
        Some(to)
    }

    /// The motive for a hand-over, if that member is so much better at this moment.
    fn compare(&self, to: NodeId, now: Mono, raft: &Raft) -> Option<Motive> {
        if self.handover.last.is_some_and(|(at, doublings)| now.since(at) < pause(doublings, self.unit)) {
            return None;
        }
        let sync = self.timing.sync;
        let (here, there) = (self.own_delay(now, raft)? + sync, self.fresh_report(to, now)?.delay? + sync);
        (here >= there * 2 && here - there >= self.unit / GAIN_DIVISOR)
            .then_some(Motive::Slower { here, there })
    }
}
