//! A client's knowledge of one server.
//!
//! Each answer becomes a sample in the server's clock filter, which picks the best of the last
//! eight. `hardware` and `now` are *hardware times*, read from a clock that is never adjusted.
//! `poll` is the poll interval, as an exponent of 2 in seconds.

use synod_machine::NodeId;

use synod_estimators::ntp::{
    ClockFilter, Config, Exchange, Filtered, Oscillator, Sample, Timestamp, power_of_two,
};

use super::selection::Candidate;
use super::types::{Packet, STRATUM_MAX};

/// The state of one server at a client (the peer variables of RFC 5905, section 9.1).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Association {
    /// Shifted left with each request, and set to 1 in the lowest bit by each answer. 0 means
    /// unreachable.
    reach: u8,
    asked: Option<Asked>,
    filter: ClockFilter,
    /// The last output of the filter that was accepted.
    filtered: Option<Filtered>,
    stratum: u8,
    /// The server that this server follows, by its last answer.
    reference: Option<NodeId>,
    /// Remaining requests of the initial burst.
    burst: u32,
}

/// The unanswered request.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Asked {
    /// Its `transmit` time, which the answer must repeat.
    carried: Timestamp,
    /// When it was sent, by hardware time.
    left: Timestamp,
}

impl Association {
    /// A server without any requests so far.
    pub fn new(config: &Config) -> Self {
        Association { stratum: STRATUM_MAX, burst: config.burst, ..Association::default() }
    }

    /// Whether any of the last eight requests was answered.
    pub fn is_reachable(&self) -> bool {
        self.reach != 0
    }

    /// Its stratum by its last answer: 1 with a reference clock, and one more for each further hop.
    pub fn stratum(&self) -> u8 {
        self.stratum
    }

    /// The server that it follows, by its last answer.
    pub fn reference(&self) -> Option<NodeId> {
        self.reference
    }

    /// The output of its clock filter.
    pub fn filtered(&self) -> Option<&Filtered> {
        self.filtered.as_ref()
    }

    /// Records a request whose `transmit` time is `carries`. Returns whether the server has just
    /// become unreachable.
    pub(super) fn on_request(&mut self, carries: Timestamp, hardware: Timestamp) -> bool {
        let was_reachable = self.is_reachable();
        self.reach <<= 1;
        self.asked = Some(Asked { carried: carries, left: hardware });
        self.burst = self.burst.saturating_sub(1);
        let is_lost = was_reachable && !self.is_reachable();
        if is_lost {
            self.filter.clear();
            self.filtered = None;
        }
        is_lost
    }

    /// Whether requests are sent at short intervals, as at the beginning.
    pub(super) fn is_in_burst(&self) -> bool {
        self.burst > 0
    }

    /// Processes an answer. Returns whether there is a new best sample.
    pub(super) fn on_answer(
        &mut self,
        packet: &Packet,
        hardware: Timestamp,
        oscillator: Oscillator,
        config: &Config,
        poll: i8,
    ) -> Result<bool, Refused> {
        let Asked { carried, left } = self.asked.ok_or(Refused::Duplicate)?;
        if packet.origin != carried {
            return Err(Refused::Bogus);
        }

        self.asked = None;
        self.reach |= 1;
        self.stratum = packet.stratum;
        self.reference = packet.reference;
        if packet.stratum == 0 || packet.stratum >= STRATUM_MAX {
            return Err(Refused::Unsynchronized);
        }
        if packet.transmit < packet.receive {
            return Err(Refused::Nonsense);
        }

        let exchange = Exchange {
            origin: left,
            receive: packet.receive,
            transmit: packet.transmit,
            destination: hardware,
        };
        let delay = exchange.delay().seconds().max(config.resolution());
        // The error from reading the two clocks, each with its own resolution.
        let readings = power_of_two(packet.precision.clamp(-32, 0)) + config.resolution();
        let dispersion = readings + oscillator.error((hardware - left).seconds());
        self.filter.add(Sample {
            offset: exchange.offset(),
            delay,
            dispersion,
            root_delay: packet.root_delay.as_secs_f64(),
            root_dispersion: packet.root_dispersion.as_secs_f64(),
            at: hardware,
        });
        Ok(self.update_filtered(hardware, oscillator, config, poll))
    }

    /// Accepts the filter's output if it is newer than the last one and not a spike. Returns
    /// whether it did.
    fn update_filtered(&mut self, now: Timestamp, oscillator: Oscillator, config: &Config, poll: i8) -> bool {
        let Some(new) = self.filter.output(now, oscillator, config) else { return false };
        let is_new = self.filtered.is_none_or(|last| {
            new.at > last.at && !ClockFilter::is_spike(&last, &new, oscillator, power_of_two(poll))
        });
        if is_new {
            self.filtered = Some(new);
        }
        is_new
    }

    /// The root distance in seconds: half of the round trip to the reference clock and all
    /// dispersions (section 11.1).
    fn root_distance(filtered: &Filtered, now: Timestamp, oscillator: Oscillator) -> f64 {
        (filtered.root_delay + filtered.delay) / 2.0
            + filtered.root_dispersion
            + filtered.dispersion
            + oscillator.error((now - filtered.at).seconds())
            + filtered.jitter
    }

    /// The server as a candidate, if it can be followed. It must be reachable, synchronized and
    /// near enough to its reference clock. It must follow neither this node, which would be a loop,
    /// nor the server that this node follows, which would be no second opinion (section 11.1).
    /// `node` is this server, and `correction` is how many seconds the adjusted clock is ahead of
    /// the hardware time.
    pub(super) fn candidate(
        &self,
        node: NodeId,
        me: NodeId,
        follows: Option<NodeId>,
        correction: f64,
        now: Timestamp,
        oscillator: Oscillator,
        config: &Config,
        poll: i8,
    ) -> Option<Candidate> {
        if !self.is_reachable() {
            return None;
        }
        let filtered = self.filtered.as_ref()?;
        let is_synchronized = self.stratum > 0 && self.stratum < STRATUM_MAX;
        let is_loop = self.reference.is_some() && (self.reference == Some(me) || self.reference == follows);
        let distance = Self::root_distance(filtered, now, oscillator);
        let distance_max = config.distance_max.as_secs_f64() + oscillator.error(power_of_two(poll));
        if !is_synchronized || distance > distance_max || (is_loop && !config.flaws.ignore_loops) {
            return None;
        }
        Some(Candidate {
            node,
            stratum: self.stratum,
            offset: filtered.offset_at(now, oscillator) - correction,
            distance,
            jitter: filtered.jitter,
        })
    }
}

/// Why an answer was not used (RFC 5905, section 8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// There is no unanswered request.
    Duplicate,
    /// It answers another request.
    Bogus,
    /// The server is not synchronized.
    Unsynchronized,
    /// The answer was sent before the request arrived.
    Nonsense,
}
