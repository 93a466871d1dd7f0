//! NTP: a node adjusts its clock by the answers of several servers, and knows a bound on its error.
//!
//! # The problem
//!
//! Oscillators drift, and a message with the current time is late when it arrives. A client can
//! measure the round trip but not how it divides between the two directions. Some servers are far
//! away, some are wrong, and some follow others in a circle. The Network Time Protocol (Mills,
//! Martin, Burbank and Kasch, RFC 5905, 2010: *the RFC*; its *appendix* is code) asks several
//! servers repeatedly, and uses the best samples of those that agree. It adjusts the clock gently,
//! because others rely on a steady clock.
//!
//! # The rules, and where they are
//!
//! - **Four timestamps** give offset and delay: `θ = ((T2 - T1) + (T3 - T4)) / 2`,
//!   `δ = (T4 - T1) - (T3 - T2)` (section 8): [`Exchange`]. The request leaves at T1 and arrives at
//!   T2, and the answer leaves at T3 and arrives at T4.
//! - **Of a server's last eight samples the one with the lowest delay is used**, and spikes are
//!   ignored (section 10): [`ClockFilter`].
//! - **Only servers that a majority agrees with are used**: intersection after Marzullo,
//!   clustering, combining (section 11.2): `selection.rs`.
//! - **The stated error comes from the interval that a majority supports**, not from the server
//!   that is followed: `selection.rs`.
//! - **Small offsets are slewed** (corrected gradually), **large ones that last are stepped**
//!   (corrected at once), and the frequency is learned from both (section 11.3): `discipline.rs`.
//!   The adjusted clock itself is in `clock.rs`.
//! - **Strata**: a server with a reference clock has stratum 1, and a node that follows stratum s
//!   has s + 1. At 16 a node is unsynchronized. A node follows neither a server that follows it,
//!   nor one that follows the same server as itself (section 11.1): `association.rs`.
//!
//! `invariants.rs` has the properties that must hold.
//!
//! # What is guaranteed
//!
//! If more than half of the usable servers are correct, the true time is within [`Reading::time`] ±
//! [`Reading::error`] at every moment after the first synchronization. A server is correct if the
//! true time is in the interval that it claims: half of the round trip to the reference clock, plus
//! all errors of clock readings and drift on the path. The bound covers the whole range that more
//! than half of the servers support, so it includes the offset that is still being slewed. It grows
//! while no server answers. For a single exchange the error of θ is half the difference of the two
//! directions, at most δ/2. Except for steps the clock never goes back. If two nodes follow each
//! other this ends soon, because their strata rise, and the bound shows it.
//!
//! # What is assumed
//!
//! Reference clocks are within their stated error. Unadjusted oscillators drift by at most
//! [`Config::phi_ppb`]. Both directions of a path take about equally long. Otherwise *accuracy*
//! suffers by half the difference, which no protocol can detect, but the *bound* still holds.
//! Delays may have any length, and packets may be lost, repeated or reordered. The saved frequency
//! only makes synchronization after a restart faster.
//!
//! # What it costs
//!
//! One request and one answer per server and poll interval, which grows from 2^6 s to 2^10 s when
//! the clock is stable. The only write is the frequency, once an hour.
//!
//! # Choices where the RFC's text and appendix disagree
//!
//! - The step threshold is the appendix's 0.128 s, not the text's 0.125 s. The averaging constant
//!   is the appendix's 4. An intersection succeeds as in the appendix, if its low end is before its
//!   high end.
//! - The gain of the phase-locked loop is the reference implementation's 16. With the appendix's
//!   65536 corrections take weeks.
//!
//! # Where this differs from the RFC, and why
//!
//! - *Samples are stored relative to the hardware time* instead of the adjusted clock. The hardware
//!   time is the wall clock at the start plus the monotonic time since, and is never adjusted. So
//!   samples stay valid through slews and steps, and none are discarded after a step. Their age
//!   adds only the drift of the oscillator, corrected by the learned frequency.
//! - *The first offset is slewed at once*, while the frequency is being measured. Because
//!   measurements use the hardware time, the two do not interfere.
//! - *An offset changes the frequency for as long as it lasted*, up to eight poll intervals instead
//!   of one, because only a new best sample makes an update.
//! - *The first selection waits until the initial bursts are over*, the first few requests to each
//!   server, which follow each other quickly. Otherwise the first server that answers well enough
//!   would be alone, and need not agree with any other.
//! - *Slews are computed by formulas*, not by a correction every second.
//! - *Root delay and root dispersion belong to their sample*, because an old sample's server may
//!   have been less accurate than it is now.
//! - *The dispersion of a server is at least that of its best sample.* With the weights of the RFC
//!   it can be less, and the bound would not hold.
//! - *The root dispersion that is sent to others covers the stated error.* The RFC sends that of
//!   the followed server. The true time may be outside of it, if that server is wrong or worse
//!   servers were averaged in.
//! - Without a majority of agreeing servers the clock continues with a growing bound, and reports
//!   this.
//!
//! # What is left out
//!
//! Symmetric, broadcast and interleaved modes, and setting the hardware clock. The packet format,
//! keys, kiss codes and leap seconds belong to `synod ntp`, which shares the selection of servers.
//!
//! # Example
//!
//! A client that is 50 ms behind polls its server. Each message takes 10 ms.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::time_sync::ntp::*;
//!
//! let (client, server) = (NodeId(1), NodeId(2));
//! let mut group = synod_sim::manual::Cluster::new();
//! group.delay = synod_sim::Delay::Constant(Duration::from_millis(10));
//! group.node(client).wall_offset_nanos = -50_000_000;
//! group.start(server, Ntp::primary(server, Config::default()));
//! group.start(client, Ntp::secondary(client, Config::default(), [server]));
//! group.fire(client, Timer::Poll(server));
//! group.run(Duration::from_millis(20), |_| {});
//! let associations = group.machine(client).unwrap().associations();
//! let filtered = associations[&server].filtered().expect("a sample");
//! assert_eq!(filtered.offset, Offset::from_nanoseconds(50_000_000));
//! assert_eq!(filtered.delay, 0.020);
//! ```

mod association;
mod clock;
mod describe;
pub mod discipline;
pub mod invariants;
pub mod selection;
mod types;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use synod_estimators::ntp::power_of_two;
use synod_machine::{Context, Effects, Input, Machine, Mono, Needs, Never, NodeId, Picture, Sentence, View};

use super::LastStep;
use crate::pictures;

pub use association::{Association, Refused};
pub use clock::SoftwareClock;
pub use describe::Setup;
pub(super) use describe::{correction, time_of_day};
#[doc(hidden)]
pub use synod_estimators::ntp::Flaws;
pub use synod_estimators::ntp::{
    ClockFilter, Config, DISPERSION_MAX, Exchange, Filtered, Offset, Oscillator, STAGES, Sample, Timestamp,
};
pub use types::*;

use discipline::{Discipline, Outcome};
use selection::{Candidate, cluster, combine, correctness, overlapping, truechimers};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A node: a server with a reference clock, or a client that also serves others.
#[derive(Clone, Debug, PartialEq)]
pub struct Ntp {
    me: NodeId,
    config: Config,
    /// Whether the node's wall clock is a reference clock: stratum 1.
    is_primary: bool,
    /// The state of each server that it asks.
    associations: BTreeMap<NodeId, Association>,
    /// The offset that is added to the wall clock at the start.
    initial: Offset,
    /// See [`Ntp::for_own_clock`].
    has_own_clock: bool,
    /// The hardware time is the monotonic time plus this.
    epoch: Timestamp,
    clock: SoftwareClock,
    discipline: Discipline,
    system: System,
    /// The clocks at the last step.
    seen: LastStep,
    /// The frequency correction on disk, in parts per billion.
    saved: Option<i32>,
}

/// The result of the last update of the clock, from which the node's packets are made (the system
/// variables of section 11.1).
#[derive(Clone, Debug, Default, PartialEq)]
struct System {
    /// The server of the last update. It stays when the majority is lost.
    follows: Option<NodeId>,
    stratum: u8,
    /// The round trip to the reference clock, in seconds.
    root_delay: f64,
    /// The range of true time minus hardware time, at the time `updated`.
    ahead: Bounds,
    /// The hardware time of the last update.
    updated: Timestamp,
    /// Whether a majority of servers agrees.
    has_majority: bool,
}

/// The lowest and the highest value of an offset, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Bounds {
    least: f64,
    most: f64,
}

impl Bounds {
    /// The range of the true time relative to the clock; zero if no majority has a common point.
    fn of_true_time(candidates: &[Candidate]) -> Self {
        let (least, most) = correctness(candidates).unwrap_or_default();
        Bounds { least, most }
    }
}

type Fx<'a> = Effects<'a, Ntp>;

impl Ntp {
    /// A server whose wall clock is a reference clock.
    pub fn primary(me: NodeId, config: Config) -> Self {
        let is_primary = true;
        Ntp::new(me, config, is_primary, Vec::new())
    }

    /// A client of `servers`.
    pub fn secondary(me: NodeId, config: Config, servers: impl IntoIterator<Item = NodeId>) -> Self {
        let is_primary = false;
        Ntp::new(me, config, is_primary, servers.into_iter().filter(|server| *server != me).collect())
    }

    fn new(me: NodeId, config: Config, is_primary: bool, servers: Vec<NodeId>) -> Self {
        if let Err(sentence) = config.validate() {
            panic!("{sentence}");
        }
        let zero = Timestamp::default();
        let is_frequency_known = false;
        Ntp {
            me,
            is_primary,
            associations: servers.into_iter().map(|node| (node, Association::new(&config))).collect(),
            initial: Offset::ZERO,
            has_own_clock: false,
            epoch: zero,
            clock: SoftwareClock::new(zero, 0.0),
            discipline: Discipline::new(is_frequency_known, zero, &config),
            system: System { stratum: STRATUM_MAX, ..System::default() },
            seen: LastStep::before_start(),
            saved: None,
            config,
        }
    }

    /// Sets a known offset of the wall clock at the start, for a node without a battery or for an
    /// experiment.
    #[must_use]
    pub fn starting_at(mut self, offset: Offset) -> Self {
        self.initial = offset;
        self
    }

    /// Changes the rules for a clock that only this node's clients read, and that may be wrong by
    /// any amount at the start.
    ///
    /// - The first offset is stepped, whatever its size, as soon as most of the servers that answer
    ///   have ended their bursts and agree.
    /// - Servers agree by the rule of [`selection::overlapping`], and a server that replaces the
    ///   followed one is used at once, without waiting for a new sample.
    /// - A large offset that contradicts the stated error is reported as [`Event::Panicked`],
    ///   instead of being ignored silently as a spike.
    #[must_use]
    pub fn for_own_clock(mut self) -> Self {
        self.has_own_clock = true;
        self
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.me
    }

    /// Whether its wall clock is a reference clock.
    pub fn is_primary(&self) -> bool {
        self.is_primary
    }

    /// Options and limits.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The state of each server.
    pub fn associations(&self) -> &BTreeMap<NodeId, Association> {
        &self.associations
    }

    /// The server that it follows; `None` while no majority agrees.
    pub fn follows(&self) -> Option<NodeId> {
        if self.system.has_majority { self.system.follows } else { None }
    }

    /// The clock discipline.
    pub fn discipline(&self) -> &Discipline {
        &self.discipline
    }

    /// The adjusted clock.
    pub fn clock(&self) -> &SoftwareClock {
        &self.clock
    }

    /// The time and its error at the last step.
    pub fn reading(&self) -> Reading {
        let LastStep { now, wall, wall_error } = self.seen;
        if self.is_primary {
            return Reading { time: wall, error: Some(wall_error), stratum: 1 };
        }
        let hardware = self.hardware(now);
        let is_synchronized = self.system.stratum < STRATUM_MAX;
        let error = self.error(hardware);
        Reading {
            time: self.clock.read(hardware),
            error: is_synchronized.then(|| Duration::from_secs_f64(error.min(1e9))),
            stratum: self.system.stratum,
        }
    }

    fn hardware(&self, now: Mono) -> Timestamp {
        let elapsed = i64::try_from(now.since_start().as_nanos()).unwrap_or(i64::MAX);
        self.epoch + Offset::from_nanoseconds(elapsed)
    }

    fn oscillator(&self) -> Oscillator {
        Oscillator { frequency: self.clock.frequency(), phi: self.config.phi() }
    }

    /// The highest error of the clock, in seconds.
    fn error(&self, hardware: Timestamp) -> f64 {
        let Bounds { least, most } = self.system.ahead;
        let correction = self.clock.correction(hardware);
        let drift = self.config.phi() * (hardware - self.system.updated).seconds().max(0.0);
        (most - correction).max(correction - least).max(0.0) + drift
    }

    fn start(&mut self, saved: &[Write], cx: &Context<'_>, fx: &mut Fx) {
        let wall = Timestamp::since_epoch(cx.wall.since_epoch) + self.initial;
        let elapsed = i64::try_from(cx.now.since_start().as_nanos()).unwrap_or(i64::MAX);
        self.epoch = wall + -Offset::from_nanoseconds(elapsed);

        self.saved = saved.last().map(|Write::Frequency(ppb)| *ppb);
        let known = self.saved.unwrap_or(0);
        let most = i32::try_from(self.config.frequency_max_ppb).unwrap_or(i32::MAX);
        self.clock = SoftwareClock::new(wall, f64::from(known.clamp(-most, most)) * 1e-9);
        self.discipline = Discipline::new(!saved.is_empty(), wall, &self.config);

        // The first request to each server goes out at a random time within one interval of a
        // burst: two seconds, or the shortest poll interval if that is less.
        let spread = Duration::from_secs_f64(power_of_two(self.config.min_poll.min(1)));
        for server in self.associations.keys() {
            fx.arm(Timer::Poll(*server), Duration::ZERO..=spread);
        }
        if !self.is_primary {
            fx.arm(Timer::Save, self.config.save_interval..=self.config.save_interval);
        }
    }

    /// A packet with the current state.
    fn packet(&self, mode: types::Mode, cx: &Context<'_>) -> Packet {
        let hardware = self.hardware(cx.now);
        let reading = self.reading();
        let (root_delay, root_dispersion) = if self.is_primary {
            (0.0, cx.wall.error.as_secs_f64())
        } else {
            // The receiver adds half of the delay to the dispersion: together they must cover the
            // error.
            let root_delay = self.system.root_delay;
            (root_delay, self.error(hardware) - root_delay / 2.0)
        };
        let duration = |seconds: f64| Duration::from_secs_f64(seconds.clamp(0.0, DISPERSION_MAX));
        Packet {
            mode,
            stratum: reading.stratum,
            precision: self.config.precision,
            root_delay: duration(root_delay),
            root_dispersion: duration(root_dispersion),
            reference: self.system.follows,
            origin: Timestamp::default(),
            receive: Timestamp::default(),
            transmit: reading.time,
        }
    }

    fn poll(&mut self, server: NodeId, cx: &Context<'_>, fx: &mut Fx) {
        let hardware = self.hardware(cx.now);
        let question = self.packet(types::Mode::Client, cx);
        let Some(association) = self.associations.get_mut(&server) else { return };
        let is_lost = association.on_request(question.transmit, hardware);
        let is_in_burst = association.is_in_burst();
        fx.send(server, question);

        // An interval is 2 to the power of its exponent, in seconds.
        let burst_exponent = self.config.min_poll.min(1);
        let exponent = if is_in_burst { burst_exponent } else { self.discipline.poll() };
        let interval = Duration::from_secs_f64(power_of_two(exponent));
        fx.arm(Timer::Poll(server), interval * 15 / 16..=interval * 17 / 16);
        // The server has become unreachable, which may change the majority.
        if is_lost {
            let has_new_sample = false;
            self.select(hardware, has_new_sample, fx);
        }
    }

    fn receive(&mut self, from: NodeId, packet: &Packet, cx: &Context<'_>, fx: &mut Fx) {
        match packet.mode {
            types::Mode::Client => {
                // The answer is sent in the same step, so both of the server's timestamps are
                // equal.
                let now = self.packet(types::Mode::Server, cx);
                fx.send(from, Packet { origin: packet.transmit, receive: now.transmit, ..now });
            }
            types::Mode::Server => self.on_answer(from, packet, cx, fx),
        }
    }

    fn on_answer(&mut self, from: NodeId, packet: &Packet, cx: &Context<'_>, fx: &mut Fx) {
        let hardware = self.hardware(cx.now);
        let poll = self.discipline.poll();
        let oscillator = self.oscillator();
        let Some(association) = self.associations.get_mut(&from) else {
            fx.note("ntp answers of strangers", 1);
            return;
        };
        match association.on_answer(packet, hardware, oscillator, &self.config, poll) {
            Ok(has_new_sample) => {
                fx.note("ntp samples", 1);
                self.select(hardware, has_new_sample, fx);
            }
            Err(Refused::Duplicate | Refused::Bogus) => fx.note("ntp answers refused", 1),
            Err(Refused::Unsynchronized | Refused::Nonsense) => {
                fx.note("ntp answers without time", 1);
                let has_new_sample = false;
                self.select(hardware, has_new_sample, fx);
            }
        }
    }

    /// Selects the servers to use, in stages. The *candidates* are the servers that could be
    /// followed, the *truechimers* those among them that agree with a majority, and the *survivors*
    /// those that are left after clustering. The node follows one of the survivors.
    ///
    /// It adjusts the clock if `has_new_sample` says that a server has a new best sample, and the
    /// followed server has one since the last update. A node with its own clock also does so
    /// whenever it changes its server.
    fn select(&mut self, hardware: Timestamp, has_new_sample: bool, fx: &mut Fx) {
        let is_first = self.system.stratum >= STRATUM_MAX;
        if is_first && self.waits_for_bursts() {
            return;
        }

        let (survivors, true_time) = self.survivors(hardware);
        let Some(best) = survivors.first().copied() else {
            self.set_majority(false, fx);
            return;
        };
        // The node keeps its server as long as that is a survivor, and the best survivor has no
        // lower stratum.
        let present = survivors.iter().copied().find(|survivor| Some(survivor.node) == self.system.follows);
        let kept = present.filter(|present| present.stratum <= best.stratum);
        let followed = kept.unwrap_or(best);

        let follows_at_once = self.has_own_clock && self.system.follows != Some(followed.node);
        if (has_new_sample && self.has_unused_sample(followed.node)) || follows_at_once {
            self.adjust_clock(&survivors, &followed, true_time, hardware, fx);
        }

        // If the node has dropped its server, it is without one until an update from the successor.
        let has_server = kept.is_some() || self.system.follows == Some(followed.node);
        self.set_majority(has_server, fx);
    }

    /// Whether the best sample of a server is newer than the last update. Each is used only once.
    fn has_unused_sample(&self, server: NodeId) -> bool {
        let filtered = self.associations.get(&server).and_then(Association::filtered);
        filtered.is_some_and(|filtered| filtered.at > self.system.updated)
    }

    /// Notes whether the node has a majority, and reports if it has just lost it.
    fn set_majority(&mut self, has_majority: bool, fx: &mut Fx) {
        if self.system.has_majority && !has_majority {
            fx.emit(Event::Holdover);
        }
        self.system.has_majority = has_majority;
    }

    /// Whether servers that answer are still in their initial bursts. With its own clock, a node
    /// waits only while these are at least half of the `voters`.
    fn waits_for_bursts(&self) -> bool {
        let servers = self.associations.values();
        let bursts = servers.filter(|server| server.is_reachable() && server.is_in_burst()).count();
        bursts > 0 && (!self.has_own_clock || 2 * bursts >= self.voters())
    }

    /// Whether a node with its own clock has not yet made its first update, which is a step.
    fn is_waiting_for_step(&self) -> bool {
        self.has_own_clock && self.system.follows.is_none()
    }

    /// The number of servers that are reachable and synchronized.
    fn voters(&self) -> usize {
        let servers = self.associations.values();
        servers.filter(|server| server.is_reachable() && server.stratum() < STRATUM_MAX).count()
    }

    /// The servers that could be followed.
    fn candidates(&self, hardware: Timestamp) -> Vec<Candidate> {
        let follows = self.system.follows;
        let correction = self.clock.correction(hardware);
        let oscillator = self.oscillator();
        let poll = self.discipline.poll();
        let candidate = |(node, server): (&NodeId, &Association)| {
            server.candidate(*node, self.me, follows, correction, hardware, oscillator, &self.config, poll)
        };
        self.associations.iter().filter_map(candidate).collect()
    }

    /// The candidates whose offsets are averaged, the best first, and the range of the true time
    /// relative to the clock.
    fn survivors(&self, hardware: Timestamp) -> (Vec<Candidate>, Bounds) {
        let candidates = self.candidates(hardware);
        if self.config.flaws.trust_anybody {
            let nearest = candidates.into_iter().min_by(|one, other| one.distance.total_cmp(&other.distance));
            let nearest: Vec<Candidate> = nearest.into_iter().collect();
            let true_time = Bounds::of_true_time(&nearest);
            return (nearest, true_time);
        }

        let select = if self.has_own_clock { overlapping } else { truechimers };
        let mut chimers = select(&candidates, self.config.distance_max.as_secs_f64());
        // The first server with enough samples would be a majority by itself.
        if self.is_waiting_for_step() && 2 * chimers.len() <= self.voters() {
            chimers.clear();
        }
        (cluster(chimers, self.config.survivors_min), Bounds::of_true_time(&candidates))
    }

    /// Gives the combined offset to the discipline, and follows `followed` unless it is ignored.
    /// `true_time` is the range of the true time relative to the clock.
    fn adjust_clock(
        &mut self,
        survivors: &[Candidate],
        followed: &Candidate,
        true_time: Bounds,
        hardware: Timestamp,
        fx: &mut Fx,
    ) {
        let before = self.clock.correction(hardware);
        let combined = combine(survivors, followed);
        let mut config = self.config.clone();
        let error = self.error(hardware);
        // The range that the servers support lies wholly outside the error that this node states.
        let is_contradicted = self.has_own_clock && (true_time.least > error || true_time.most < -error);
        // These thresholds make the discipline step by any offset.
        if self.is_waiting_for_step() {
            config.step_threshold = Duration::ZERO;
            config.panic_threshold = Duration::MAX;
        }

        let outcome = self.discipline.update(combined.offset, hardware, &mut self.clock, &config);
        match outcome {
            Outcome::Panic => {
                fx.emit(Event::Panicked(Offset::from_seconds(combined.offset)));
                return;
            }
            Outcome::Ignored if is_contradicted => {
                fx.emit(Event::Panicked(Offset::from_seconds(combined.offset)));
                return;
            }
            Outcome::Ignored => {
                fx.note("ntp spikes ignored", 1);
                return;
            }
            Outcome::Slewed => fx.note("ntp slews", 1),
            Outcome::Stepped(seconds) => fx.emit(Event::Stepped(Offset::from_seconds(seconds))),
        }

        let Some(association) = self.associations.get(&followed.node) else { return };
        let Some(filtered) = association.filtered().copied() else { return };
        if self.system.follows != Some(followed.node) {
            fx.emit(Event::Follows(followed.node));
        }
        self.system = System {
            follows: Some(followed.node),
            stratum: followed.stratum.saturating_add(1).min(STRATUM_MAX),
            root_delay: filtered.root_delay + filtered.delay,
            ahead: Bounds { least: before + true_time.least, most: before + true_time.most },
            updated: hardware,
            has_majority: true,
        };
    }

    /// Saves the frequency if it has changed enough.
    fn save(&mut self, fx: &mut Fx) {
        let frequency = libm::round(self.clock.frequency() * 1e9) as i32;
        let is_learned = self.discipline.mode() == discipline::Mode::Synchronized;
        if is_learned && self.saved.is_none_or(|saved| saved.abs_diff(frequency) >= SAVED_PPB_MIN) {
            let ticket = fx.write(Write::Frequency(frequency));
            fx.forget(ticket);
            self.saved = Some(frequency);
        }
        fx.arm(Timer::Save, self.config.save_interval..=self.config.save_interval);
    }
}

/// Smaller changes of the frequency are not saved, in parts per billion.
const SAVED_PPB_MIN: u32 = 100;

impl Machine for Ntp {
    type Message = Packet;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { bounded_drift: true, wall_clock: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::clocks::NTP;
    const SENTENCES: &'static [Sentence] = pictures::clocks::NTP_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        self.seen = LastStep::of(cx);
        match input {
            Input::Start { saved } => self.start(&saved, cx, fx),
            Input::Receive { from, message } => self.receive(from, &message, cx, fx),
            Input::Fire(Timer::Poll(server)) => self.poll(server, cx, fx),
            Input::Fire(Timer::Save) => self.save(fx),
            Input::Command { id, command: Command::Read } => fx.reply(id, Reply::Time(self.reading())),
            Input::Durable(_) | Input::Link { .. } => {}
            Input::Done(done) => match done {},
        }
    }

    fn inspect(&self, view: &mut View) {
        let reading = self.reading();
        let mode = match self.discipline.mode() {
            discipline::Mode::NeverSet => "never set",
            discipline::Mode::FrequencySet => "knows its frequency",
            discipline::Mode::Measuring => "measures its frequency",
            discipline::Mode::Spike => "doubts a large offset",
            discipline::Mode::Synchronized => "synchronized",
        };
        view.show("stratum", reading.stratum);
        view.list("follows", self.system.follows);
        super::inspect_clock(view, reading.time, reading.error);
        view.text("mode", mode);
        view.text("frequency ppm", format_args!("{:.1}", self.clock.frequency() * 1e6));
        view.show("poll", self.discipline.poll());
        let reachable = self.associations.iter().filter(|(_, server)| server.is_reachable());
        view.list("reachable", reachable.map(|(node, _)| node));
    }

    fn is_routine_message(_: &Packet) -> bool {
        true
    }
}
