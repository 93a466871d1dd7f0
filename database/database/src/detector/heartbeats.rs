//! A follower's φ accrual detector for the heartbeats of its leader. It learns the distribution of
//! the gaps between them, and φ says how unlikely the present silence is.
//!
//! The leader has two intervals: the usual one, and a longer one *at rest*. Each heartbeat
//! announces which of them follows. Reads cause further heartbeats in between. To make all gaps
//! comparable, a gap is counted as the usual interval plus its excess over the announced one.
//! With a usual interval of 100 ms and an announced one of 300 ms, a gap of 320 ms counts as
//! 120 ms, and one of 40 ms as 100 ms.

use std::time::Duration;

use synod_estimators::phi_accrual::{Config, Gaps, Phi};
use synod_machine::{Mono, NodeId};

use super::Report;

/// The level at which the leader is suspected, as in Cassandra and Akka.
const THRESHOLD: Phi = Phi::thousandths(8_000);
/// The gaps that count: half a minute of a busy leader.
const WINDOW_GAPS: usize = 300;
/// The window begins with so many gaps of the usual interval. With few, one late heartbeat would
/// dominate it.
const FIRST_GAPS: usize = 30;
/// The *pause* by which a heartbeat may be late, in hundredths of the election timeout. TCP needs
/// 200 ms and a round trip to repeat a lost packet.
const PAUSE_PERCENT: u32 = 27;

#[derive(Debug)]
pub(super) struct Heartbeats {
    pub leader: NodeId,
    /// Whether that member is still known to lead.
    pub is_current: bool,
    config: Config,
    /// The leader's longer interval.
    at_rest: Duration,
    gaps: Gaps,
    /// When the last heartbeat has arrived.
    last: Option<Mono>,
    /// The interval that the last heartbeat has announced; the usual one before the first.
    announced: Duration,
    /// When the last gap was added. At most two count in each interval, however many heartbeats
    /// reads cause.
    counted_at: Mono,
}

impl Heartbeats {
    pub fn new(leader: NodeId, report: &Report, election: Duration) -> Heartbeats {
        let config = Config {
            interval: report.heartbeat,
            deviation_min: election / 100,
            pause: election / 100 * PAUSE_PERCENT,
            ..Config::default()
        };
        let mut gaps = Gaps::default();
        for _ in 0..FIRST_GAPS {
            gaps.add(report.heartbeat, WINDOW_GAPS);
        }
        Heartbeats {
            leader,
            is_current: true,
            config,
            at_rest: report.heartbeat_at_rest,
            gaps,
            last: None,
            announced: report.heartbeat,
            counted_at: Mono::ZERO,
        }
    }

    /// Whether these are the heartbeats of a leader with the intervals of this report.
    pub fn describes(&self, leader: NodeId, report: &Report) -> bool {
        self.leader == leader
            && self.config.interval == report.heartbeat
            && self.at_rest == report.heartbeat_at_rest
    }

    pub fn arrived(&mut self, now: Mono, is_at_rest: bool) {
        let interval = self.config.interval;
        if let Some(last) = self.last
            && now.since(self.counted_at) >= interval / 2
        {
            // The gap is capped, because a longer one was an outage, which says nothing about the
            // next heartbeat.
            let gap_max = interval + self.config.pause * 2;
            let gap = self.gap(now.since(last)).min(gap_max);
            self.gaps.add(gap, WINDOW_GAPS);
            self.counted_at = now;
        }
        self.last = Some(now);
        self.announced = if is_at_rest { self.at_rest } else { interval };
    }

    /// A silence, as if the usual interval had been announced.
    fn gap(&self, silence: Duration) -> Duration {
        self.config.interval + silence.saturating_sub(self.announced)
    }

    /// The level of suspicion after so long without any message of the leader.
    pub fn phi(&self, silence: Duration) -> Phi {
        let (mean, deviation) = self.config.estimate(&self.gaps);
        let phi = self.config.fit.phi(self.gap(silence).as_secs_f64(), mean, deviation);
        Phi::thousandths((phi * 1e3) as u32)
    }

    /// The silence after which the leader is suspected, with a round trip added: first for a busy
    /// leader, and then for one at rest.
    pub fn patience(&self, round_trip: Duration) -> (Duration, Duration) {
        let busy = self.config.patience(THRESHOLD, &self.gaps) + round_trip;
        (busy, busy + self.at_rest.saturating_sub(self.config.interval))
    }
}
