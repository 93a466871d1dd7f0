//! The parameters of RFC 5905, with its names.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

/// Options and limits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The longest poll interval, as an exponent of 2 in seconds (`MAXPOLL`).
    pub max_poll: i8,
    /// The shortest poll interval, as an exponent of 2 in seconds (`MINPOLL`).
    pub min_poll: i8,
    /// Number of requests in the initial burst to a server.
    pub burst: u32,
    /// The resolution of the clock, as an exponent of 2 in seconds.
    pub precision: i8,
    /// The highest drift of an unadjusted clock, in parts per billion (`PHI`, 15 ppm).
    pub phi_ppb: u32,
    /// Larger offsets are not slewed but stepped (`STEPT`): 0.128 s as in the appendix; the text
    /// says 0.125 s.
    pub step_threshold: Duration,
    /// How long an offset above the step threshold must last before the clock is stepped (`WATCH`).
    pub stepout: Duration,
    /// Larger offsets are considered errors (`PANICT`).
    pub panic_threshold: Duration,
    /// Servers with a larger root distance are not followed (`MAXDIST`).
    pub distance_max: Duration,
    /// The lowest number of servers that clustering leaves (`NMIN`).
    pub survivors_min: usize,
    /// The highest frequency correction, in parts per billion (`MAXFREQ`, 500 ppm).
    pub frequency_max_ppb: u32,
    /// The Allan intercept (`ALLAN`): with longer poll intervals the frequency is learned from the
    /// change of the offset, with shorter ones from its phase.
    pub allan: Duration,
    /// Interval at which the frequency is saved.
    pub save_interval: Duration,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

/// Deliberate bugs, to test that the checkers find them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Flaws {
    /// Follow the nearest server, whatever the others say.
    pub trust_anybody: bool,
    /// Follow servers that follow this node.
    pub ignore_loops: bool,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            max_poll: 10,
            min_poll: 6,
            burst: 8,
            precision: -20,
            phi_ppb: 15_000,
            step_threshold: Duration::from_millis(128),
            stepout: Duration::from_secs(900),
            panic_threshold: Duration::from_secs(1_000),
            distance_max: Duration::from_secs(1),
            survivors_min: 3,
            frequency_max_ppb: 500_000,
            allan: Duration::from_secs(1_500),
            save_interval: Duration::from_secs(3_600),
            flaws: Flaws::default(),
        }
    }
}

impl Config {
    /// # Errors
    /// The option that is wrong and what was expected, as a sentence.
    pub fn validate(&self) -> Result<(), String> {
        let (least, most) = (self.min_poll, self.max_poll);
        if !(-2..=17).contains(&least) || !(least..=17).contains(&most) {
            return Err(format!("expected -2 <= min_poll <= max_poll <= 17, found {least} and {most}"));
        }
        if self.step_threshold >= self.panic_threshold {
            let (step, panic) = (self.step_threshold, self.panic_threshold);
            return Err(format!(
                "expected a step threshold below the panic threshold, found {step:?} and {panic:?}"
            ));
        }
        if self.phi_ppb > self.frequency_max_ppb || self.frequency_max_ppb > 1_000_000 {
            let (phi, most) = (self.phi_ppb, self.frequency_max_ppb);
            return Err(format!("expected phi_ppb <= frequency_max_ppb <= 1000000, found {phi} and {most}"));
        }
        Ok(())
    }

    /// The highest drift of an oscillator, in seconds per second.
    pub fn phi(&self) -> f64 {
        f64::from(self.phi_ppb) * 1e-9
    }

    /// The resolution of the clock, in seconds.
    pub fn resolution(&self) -> f64 {
        power_of_two(self.precision)
    }
}

/// 2 to the power of `exponent`, in seconds.
pub fn power_of_two(exponent: i8) -> f64 {
    libm::ldexp(1.0, i32::from(exponent))
}
