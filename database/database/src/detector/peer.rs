//! What a node knows about one peer: its answers to pings, its report, and its clock.
//!
//! A peer is *doubted* while a ping to it is overdue. Other members are then asked to ping it, and
//! one that reaches it can serve for a detour (`probes.rs`). `unit` is the election timeout.

use std::time::Duration;

use synod_estimators::ntp::{self, ClockFilter, Exchange, Offset, Oscillator, Sample, Timestamp};
use synod_estimators::phi_accrual::Phi;
use synod_machine::{Context, Mono, NodeId};

use super::Report;

/// The clocks of members are disciplined, so they drift by NTP's usual bound at most.
const OSCILLATOR: Oscillator = Oscillator { frequency: 0.0, phi: 15e-6 };

/// The measurements of the link to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Link {
    /// The time from a ping to its answer, the time in the queues of both nodes included.
    pub round_trip: Option<Duration>,
    /// The level of suspicion, if the peer is this node's leader.
    pub phi: Option<Phi>,
    /// How long a sync of the peer's log takes, as it has reported.
    pub sync: Option<Duration>,
    /// How far the peer's clock is ahead.
    pub clock_offset: Option<Offset>,
    /// The member through which this node has last asked to reach the peer.
    pub detour: Option<NodeId>,
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    /// Whether its program can read probes.
    pub is_readable: bool,
    /// Whether the connection to it has closed.
    pub is_down: bool,
    /// When it was last pinged.
    pub pinged: Option<Mono>,
    /// Whether the next ping is due earlier than usual.
    pub is_hurried: bool,
    /// When the oldest ping without an answer was sent.
    pub unanswered: Option<Mono>,
    /// When others were last asked to ping it.
    pub asked_around: Option<Mono>,
    /// A member that has reached it since, and when that became known.
    pub helper: Option<Relay>,
    /// The last detour that was requested, with its time.
    pub detour: Option<Relay>,
    pub round_trip: Option<Duration>,
    report: Option<Report>,
    /// When that report has arrived.
    reported_at: Mono,
    clock: ClockFilter,
    clock_offset: Option<Offset>,
    /// Whether the last answer has shown too large an offset. Only the first of a series of such
    /// answers causes a notice.
    pub is_clock_off: bool,
}

/// A member through which a peer can be reached, as of some time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Relay {
    pub via: NodeId,
    pub at: Mono,
}

impl Peer {
    pub fn set_link(&mut self, up: bool) {
        self.is_down = !up;
        if up {
            self.end_doubt();
        }
        self.hurry();
    }

    fn end_doubt(&mut self) {
        self.unanswered = None;
        self.asked_around = None;
        self.helper = None;
    }

    pub fn note_report(&mut self, now: Mono, report: Report) {
        self.report = Some(report);
        self.reported_at = now;
    }

    pub fn last_report(&self) -> Option<Report> {
        self.report
    }

    /// Its last report, if that is younger than `age_max`.
    pub fn report_within(&self, now: Mono, age_max: Duration) -> Option<Report> {
        let report = self.report?;
        (now.since(self.reported_at) < age_max).then_some(report)
    }

    pub fn set_readable(&mut self, is_readable: bool) {
        self.is_readable = is_readable;
        if !is_readable {
            // It may have returned to an older program.
            self.report = None;
        }
    }

    pub fn hurry(&mut self) {
        self.is_hurried = true;
    }

    /// Notes the answer to a ping, in which the peer's wall clock has shown `clock`. `is_queued`
    /// says that large messages have delayed the ping or the answer.
    pub fn answered(&mut self, cx: &Context<'_>, round_trip: Duration, clock: Duration, is_queued: bool) {
        self.end_doubt();
        // A delayed round trip is too long, so it counts only if it is shorter than the known one.
        if !is_queued || self.round_trip.is_some_and(|earlier| round_trip < earlier) {
            self.round_trip = Some(round_trip);
        }

        // These are the four times of NTP's exchange. The time of sending, `origin`, is computed
        // from the round trip on the monotonic clock, so a step of the wall clock in between does
        // no harm.
        let destination = Timestamp::since_epoch(cx.wall.since_epoch);
        let origin = Timestamp::since_epoch(cx.wall.since_epoch.saturating_sub(round_trip));
        let receive = Timestamp::since_epoch(clock);
        let exchange = Exchange { origin, receive, transmit: receive, destination };
        let offset = exchange.offset();
        let config = ntp::Config::default();
        // After one of the clocks has jumped, the filter's earlier samples are of no use.
        let is_step = |known: Offset| (offset - known).magnitude() > round_trip + config.step_threshold;
        if self.clock_offset.is_some_and(is_step) {
            self.clock.clear();
        }

        let at = Timestamp::since_epoch(cx.now.since_start());
        let delay = exchange.delay().seconds();
        self.clock.add(Sample { offset, delay, dispersion: 0.0, root_delay: 0.0, root_dispersion: 0.0, at });
        self.clock_offset = self.clock.output(at, OSCILLATOR, &config).map(|filtered| filtered.offset);
    }

    /// The offset of its clock, if that exceeds `limit` whatever the delays were.
    pub fn offset_beyond(&self, limit: Duration) -> Option<Offset> {
        self.clock_offset.filter(|offset| offset.magnitude() > limit + self.round_trip.unwrap_or_default())
    }

    /// Whether a ping has been without an answer for longer than a slow link explains.
    pub fn is_doubted(&self, now: Mono, unit: Duration) -> bool {
        let limit = (unit / 2).max(self.round_trip.unwrap_or_default() * 4);
        self.unanswered.is_some_and(|since| now.since(since) >= limit)
    }

    pub fn answers(&self, now: Mono, unit: Duration) -> bool {
        !self.is_down && !self.is_doubted(now, unit)
    }

    pub fn link(&self, now: Mono, phi: Option<Phi>, unit: Duration) -> Link {
        let detour = self.detour.map(|detour| detour.via);
        // The figures of a peer that does not answer would only mislead.
        if !self.answers(now, unit) {
            return Link { round_trip: None, phi, sync: None, clock_offset: None, detour };
        }
        let sync = self.report.map(|report| report.sync);
        Link { round_trip: self.round_trip, phi, sync, clock_offset: self.clock_offset, detour }
    }
}
