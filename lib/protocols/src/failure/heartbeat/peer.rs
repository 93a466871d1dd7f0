//! The state that a process keeps for another, and the freshness of its latest heartbeat.
//!
//! A peer is trusted while its latest heartbeat is *fresh*, which is until the next one is overdue.
//! `Freshness` has three ways to compute that time. A heartbeat's number says when it was sent by
//! its sender's wall clock (`Config::sent_at`).

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use synod_machine::{Context, Mono, NodeId};

use super::config::duration;
use super::{Config, Freshness, Message, State};

/// Another process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Peer {
    pub state: State,
    /// Its latest heartbeat is fresh until this time.
    pub fresh_until: Mono,
    /// The suspects in its latest fresh heartbeat, each with the confirmations that this peer
    /// counts for. That is always 1, except with the planted bug `counts_repeats`.
    pub suspects: BTreeMap<NodeId, u32>,
    /// The number of its latest heartbeat.
    latest: u64,
    /// The offsets of its last heartbeats, which only `Freshness::Estimated` uses.
    offsets: Offsets,
}

/// The result of receiving a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    /// The sender is trusted.
    Fresh,
    /// It came too late, or after a later one.
    Stale,
    /// Its number lies in the future.
    Nonsense,
}

impl Peer {
    /// Processes a heartbeat. If it is fresh, it sets `fresh_until` and replaces the suspects.
    pub fn hear(&mut self, message: &Message, cx: &Context<'_>, config: &Config) -> Heard {
        let number = message.number;
        let fresh_until = match config.freshness {
            Freshness::Estimated { window } => {
                let offset = nanoseconds(cx.now) - signed(config.sent_at(number));
                // If the sender's clock was set, the estimate begins anew, and the number may be
                // lower than the last.
                if self.offsets.is_far_from(offset) {
                    self.offsets.0.clear();
                } else if number <= self.latest {
                    return Heard::Stale;
                }
                self.offsets.add(offset, window);
                self.estimate_fresh_until(number, config)
            }
            // These two checks apply to both of the remaining ways.
            _ if is_too_early(number, cx, config) => return Heard::Nonsense,
            _ if number <= self.latest => return Heard::Stale,
            Freshness::Synchronized => cx.now + config.is_fresh_for(number, cx.wall.since_epoch),
            Freshness::SinceReceipt => cx.now + config.interval + config.shift,
        };

        self.latest = number;
        if fresh_until <= cx.now {
            return Heard::Stale;
        }
        self.fresh_until = fresh_until;

        let before = core::mem::take(&mut self.suspects);
        let count = |node: &NodeId| match before.get(node) {
            Some(count) if config.counts_repeats => count.saturating_add(1),
            _ => 1,
        };
        self.suspects = message.suspects.iter().map(|node| (*node, count(node))).collect();
        Heard::Fresh
    }

    /// The time until which a heartbeat is fresh with `Freshness::Estimated`: the expected arrival
    /// of the next one, plus the shift δ.
    ///
    /// For example, heartbeats are sent at 1000 and 1100 ms by the peer's clock, and arrive at 20
    /// and 140 ms by this process's. Their mean offset is -970 ms. The next one is sent at 1200 ms,
    /// so it is expected at 230 ms. With a shift of 150 ms, the second one is fresh until 380 ms.
    fn estimate_fresh_until(&self, number: u64, config: &Config) -> Mono {
        let next_sent = signed(config.sent_at(number) + config.interval.as_nanos());
        let expected = next_sent + self.offsets.mean();
        let overdue_at = expected.saturating_add(signed(config.shift.as_nanos()));
        Mono::from_start(duration(u128::try_from(overdue_at).unwrap_or(0)))
    }
}

/// Whether a heartbeat's number lies in the future, even if both clocks have their largest errors.
/// One more interval is allowed, because a timer that fires a little early sends a heartbeat before
/// its time.
fn is_too_early(number: u64, cx: &Context<'_>, config: &Config) -> bool {
    let latest = cx.wall.since_epoch + cx.wall.error * 2 + config.interval;
    config.sent_at(number) > latest.as_nanos()
}

/// The offsets of the last heartbeats, in nanoseconds: the time of the receipt by this process's
/// monotonic clock, minus the time of the send by the peer's wall clock. They differ from each
/// other only by the delays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Offsets(VecDeque<i128>);

/// An offset this far from the mean shows that the sender's clock was set, because no message takes
/// so long.
const CLOCK_WAS_SET: Duration = Duration::from_secs(60);

impl Offsets {
    fn add(&mut self, offset: i128, window: usize) {
        if self.0.len() >= window {
            self.0.pop_front();
        }
        self.0.push_back(offset);
    }

    fn mean(&self) -> i128 {
        self.0.iter().sum::<i128>() / (self.0.len().max(1) as i128)
    }

    fn is_far_from(&self, offset: i128) -> bool {
        !self.0.is_empty() && (offset - self.mean()).unsigned_abs() > CLOCK_WAS_SET.as_nanos()
    }
}

fn nanoseconds(time: Mono) -> i128 {
    signed(time.since_start().as_nanos())
}

/// No time here has more than 2^127 nanoseconds.
fn signed(nanoseconds: u128) -> i128 {
    i128::try_from(nanoseconds).unwrap_or(i128::MAX)
}
