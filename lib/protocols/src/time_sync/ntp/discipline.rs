//! The clock discipline: it adjusts the clock by the measured offsets (RFC 5905, section 11.3).
//!
//! Small offsets are *slewed*, that is, corrected gradually. They also show the frequency error of
//! the oscillator: with short poll intervals from the phase (phase-locked loop, PLL), with long
//! ones from the change of the offset (frequency-locked loop, FLL). Large offsets are first treated
//! as a spike. The clock is *stepped*, that is, set at once, only if they last for
//! [`Config::stepout`].
//!
//! `offset` is how far the servers are ahead of the adjusted clock, and `hardware_offset` how far
//! they are ahead of the hardware time, which is never adjusted. `since` is the time since the last
//! update. All are in seconds. Names in capitals are the RFC's, and "the appendix" is its code.

use synod_estimators::ntp::{Config, STAGES, Timestamp, power_of_two};

use super::clock::SoftwareClock;

/// Gain of the phase-locked loop, as in the reference implementation. With the appendix's 65536 it
/// would take weeks to correct an offset.
pub const PLL_GAIN: f64 = 16.0;
/// Gain of the frequency-locked loop (`FLL`, one more than `MAXPOLL`).
pub const FLL_GAIN: f64 = 18.0;
/// Averaging constant of jitter and wander (`AVG`): 4 as in the appendix.
pub const AVERAGE: f64 = 4.0;
/// The poll interval grows while the offset is less than this many times the jitter (`PGATE`).
pub const POLL_GATE: f64 = 4.0;
/// The limit of the counter that changes the poll interval (`LIMIT`).
pub const POLL_LIMIT: i32 = 30;

/// The state of the discipline (RFC 5905, figure 24).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The clock was never set (`NSET`).
    NeverSet,
    /// The frequency is known from before a restart (`FSET`).
    FrequencySet,
    /// The frequency is being measured (`FREQ`).
    Measuring,
    /// An offset above the step threshold was seen (`SPIK`).
    Spike,
    /// The clock is synchronized (`SYNC`).
    Synchronized,
}

/// The result of an update.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    /// The offset is above the panic threshold, and was ignored.
    Panic,
    /// The offset may be a spike, and was ignored.
    Ignored,
    /// The offset is being slewed.
    Slewed,
    /// The clock was stepped by this many seconds.
    Stepped(f64),
}

/// The state of the clock discipline.
#[derive(Clone, Debug, PartialEq)]
pub struct Discipline {
    mode: Mode,
    /// The measurement of the last update that was not ignored.
    last: Measurement,
    /// The measurement from which the mode `Measuring` computes the frequency.
    base: Measurement,
    jitter: f64,
    wander: f64,
    poll: i8,
    /// Rises while offsets are only noise, and falls otherwise. It stays within ±[`POLL_LIMIT`].
    count: i32,
}

/// The offset of the hardware time in seconds, and the hardware time at which it was found.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Measurement {
    offset: f64,
    at: Timestamp,
}

impl Discipline {
    /// The state before the first offset.
    pub fn new(is_frequency_known: bool, now: Timestamp, config: &Config) -> Self {
        Discipline {
            mode: if is_frequency_known { Mode::FrequencySet } else { Mode::NeverSet },
            last: Measurement { offset: 0.0, at: now },
            base: Measurement { offset: 0.0, at: now },
            jitter: config.resolution(),
            wander: 0.0,
            poll: config.min_poll,
            count: 0,
        }
    }

    /// The current mode.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The poll interval, as an exponent of 2 in seconds.
    pub fn poll(&self) -> i8 {
        self.poll
    }

    /// The jitter of the clock: the average unexpected part of an offset, in seconds.
    pub fn jitter(&self) -> f64 {
        self.jitter
    }

    /// The wander of the frequency: its average change in an update, in seconds per second.
    pub fn wander(&self) -> f64 {
        self.wander
    }

    /// Adjusts the clock by the combined offset of the servers, in seconds relative to the adjusted
    /// clock. `now` is the hardware time.
    pub(super) fn update(
        &mut self,
        offset: f64,
        now: Timestamp,
        clock: &mut SoftwareClock,
        config: &Config,
    ) -> Outcome {
        if offset.abs() > config.panic_threshold.as_secs_f64() {
            return Outcome::Panic;
        }
        let hardware_offset = offset + clock.correction(now);
        let since = (now - self.last.at).seconds().max(0.0);
        let outcome = if offset.abs() > config.step_threshold.as_secs_f64() {
            self.on_large_offset(offset, hardware_offset, now, since, clock, config)
        } else {
            self.on_small_offset(offset, hardware_offset, now, since, clock, config);
            Outcome::Slewed
        };
        if outcome != Outcome::Ignored {
            self.last = Measurement { offset: hardware_offset, at: now };
            self.adjust_poll(offset, config);
        }
        outcome
    }

    /// Ignores an offset above the step threshold, or steps the clock by it.
    fn on_large_offset(
        &mut self,
        offset: f64,
        hardware_offset: f64,
        now: Timestamp,
        since: f64,
        clock: &mut SoftwareClock,
        config: &Config,
    ) -> Outcome {
        match self.mode {
            Mode::Synchronized => {
                self.mode = Mode::Spike;
                return Outcome::Ignored;
            }
            Mode::Spike | Mode::Measuring if since < config.stepout.as_secs_f64() => return Outcome::Ignored,
            Mode::Measuring => self.learn_frequency(hardware_offset, now, clock, config),
            Mode::NeverSet | Mode::FrequencySet | Mode::Spike => {}
        }

        clock.step(now, offset);
        self.count = 0;
        self.poll = config.min_poll;
        if self.mode == Mode::NeverSet {
            self.mode = Mode::Measuring;
            self.base = Measurement { offset: hardware_offset, at: now };
        } else {
            self.mode = Mode::Synchronized;
        }
        Outcome::Stepped(offset)
    }

    /// Slews the clock by an offset, and learns the frequency from it as the mode allows.
    fn on_small_offset(
        &mut self,
        offset: f64,
        hardware_offset: f64,
        now: Timestamp,
        since: f64,
        clock: &mut SoftwareClock,
        config: &Config,
    ) {
        // The part of the offset that the current slew has yet to correct is expected. Only the
        // rest counts as jitter.
        let surprise = offset - clock.pending(now);
        self.jitter = average(self.jitter, surprise.abs().max(config.resolution()));

        match self.mode {
            Mode::NeverSet => {
                self.mode = Mode::Measuring;
                self.base = Measurement { offset: hardware_offset, at: now };
            }
            Mode::Measuring => {
                if (now - self.base.at).seconds() >= config.stepout.as_secs_f64() {
                    self.learn_frequency(hardware_offset, now, clock, config);
                    self.mode = Mode::Synchronized;
                }
            }
            Mode::FrequencySet => self.mode = Mode::Synchronized,
            Mode::Spike | Mode::Synchronized => {
                let change = self.frequency_change(offset, surprise, since, config);
                self.change_frequency(change, now, clock, config);
                self.mode = Mode::Synchronized;
            }
        }

        let interval = power_of_two(self.poll).min(config.allan.as_secs_f64());
        clock.slew(now, offset, PLL_GAIN * interval);
    }

    /// The change of frequency from both loops, of which the poll interval determines the weights.
    /// The time since the last update counts up to the span of a server's filter, because only a
    /// new best sample makes an update. With one poll interval at most, as in the appendix, it
    /// would take days to learn the frequency.
    fn frequency_change(&self, offset: f64, surprise: f64, since: f64, config: &Config) -> f64 {
        let poll = power_of_two(self.poll);
        let allan = config.allan.as_secs_f64();
        let mut change = 0.0;
        // The FLL takes part only at long poll intervals. The PLL's term below always does.
        if poll > allan / 2.0 {
            let gain = (FLL_GAIN - f64::from(self.poll)).max(AVERAGE);
            change += surprise / (since.max(allan) * gain);
        }
        let time_constant = 4.0 * PLL_GAIN * poll;
        change + offset * since.min(poll * STAGES as f64) / (time_constant * time_constant)
    }

    /// Learns the frequency from the change of the hardware clock's offset since the measurement
    /// began. Slews and steps do not affect that offset.
    fn learn_frequency(
        &mut self,
        hardware_offset: f64,
        now: Timestamp,
        clock: &mut SoftwareClock,
        config: &Config,
    ) {
        let measured = (hardware_offset - self.base.offset) / (now - self.base.at).seconds().max(1.0);
        self.change_frequency(measured - clock.frequency(), now, clock, config);
    }

    fn change_frequency(&mut self, change: f64, now: Timestamp, clock: &mut SoftwareClock, config: &Config) {
        let most = f64::from(config.frequency_max_ppb) * 1e-9;
        let frequency = (clock.frequency() + change).clamp(-most, most);
        self.wander = average(self.wander, change);
        clock.set_frequency(now, frequency);
    }

    /// Lengthens the poll interval while offsets are only noise, and shortens it otherwise.
    fn adjust_poll(&mut self, offset: f64, config: &Config) {
        if offset.abs() < POLL_GATE * self.jitter {
            self.count += i32::from(self.poll.max(1));
            if self.count > POLL_LIMIT {
                self.count = POLL_LIMIT;
                if self.poll < config.max_poll {
                    self.count = 0;
                    self.poll += 1;
                }
            }
        } else {
            self.count -= 2 * i32::from(self.poll.max(1));
            if self.count < -POLL_LIMIT {
                self.count = -POLL_LIMIT;
                if self.poll > config.min_poll {
                    self.count = 0;
                    self.poll -= 1;
                }
            }
        }
    }
}

/// The exponential moving average, as root mean square.
fn average(old: f64, new: f64) -> f64 {
    libm::sqrt(old * old + (new * new - old * old) / AVERAGE)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::since_epoch(Duration::from_secs(1_000_000 + seconds))
    }

    fn fresh(is_frequency_known: bool) -> (Discipline, SoftwareClock, Config) {
        let config = Config::default();
        (Discipline::new(is_frequency_known, at(0), &config), SoftwareClock::new(at(0), 0.0), config)
    }

    #[test]
    fn a_spike_is_ignored_and_a_lasting_offset_steps() {
        let (mut discipline, mut clock, config) = fresh(true);
        assert_eq!(discipline.update(0.001, at(0), &mut clock, &config), Outcome::Slewed);
        assert_eq!(discipline.update(0.5, at(64), &mut clock, &config), Outcome::Ignored);
        assert_eq!(discipline.mode(), Mode::Spike);
        assert_eq!(discipline.update(0.5, at(600), &mut clock, &config), Outcome::Ignored);
        assert_eq!(discipline.update(0.5, at(901), &mut clock, &config), Outcome::Stepped(0.5));
        assert_eq!(discipline.update(2_000.0, at(950), &mut clock, &config), Outcome::Panic);
    }

    #[test]
    fn the_threshold_between_slew_and_step_is_128_milliseconds() {
        let (mut discipline, mut clock, config) = fresh(false);
        assert_eq!(discipline.update(0.128, at(0), &mut clock, &config), Outcome::Slewed);
        let (mut discipline, mut clock, config) = fresh(false);
        assert_eq!(discipline.update(0.1281, at(0), &mut clock, &config), Outcome::Stepped(0.1281));
        assert_eq!(discipline.mode(), Mode::Measuring);
    }

    /// With an oscillator that loses 50 ppm and noisy measurements, the frequency is learned, phase
    /// and frequency stay correct, and the poll interval grows.
    #[test]
    fn the_frequency_is_learned() {
        let (mut discipline, mut clock, config) = fresh(false);
        let mut now = 0;
        for turn in 0..1_000 {
            let noise = if turn % 2 == 0 { 0.3e-3 } else { -0.3e-3 };
            let true_offset = 50e-6 * now as f64 + 0.02;
            let offset = true_offset + noise - clock.correction(at(now));
            discipline.update(offset, at(now), &mut clock, &config);
            now += 1 << discipline.poll();
        }
        assert!((clock.frequency() - 50e-6).abs() < 1e-6, "{}", clock.frequency());
        let offset = 50e-6 * now as f64 + 0.02 - clock.correction(at(now));
        assert!(offset.abs() < 1.5e-3, "{offset}");
        assert_eq!(discipline.poll(), config.max_poll);
    }
}
