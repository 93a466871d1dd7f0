//! Options and limits, with the names and defaults of the papers and of the implementation that
//! Lifeguard was measured in.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

/// Options and limits of a member. All members of a group must have the same. In the formulas, `n`
/// is the number of members that are alive or suspected. Sections are those of SWIM's paper.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// Length of a protocol period, in which each member probes one other.
    pub period: Duration,
    /// How long to wait for a direct answer before asking helpers. Shorter than the period.
    pub timeout: Duration,
    /// Number of helpers that are asked to ping the target (the paper's `k`).
    pub helpers: u32,
    /// The order in which members are probed.
    pub order: ProbeOrder,
    /// Whether a member that does not answer is suspected first (section 4.2). If not, it is
    /// considered failed at once.
    pub suspicion: bool,
    /// A suspect has `alpha · log10(n)` periods to refute.
    pub alpha: u32,
    /// With [`Lifeguard::suspicion`], the timeout of a suspicion is at first `beta` times as long.
    pub beta: u32,
    /// The number of independent confirmations that shorten that timeout to `alpha · log10(n)`
    /// periods (Lifeguard's `K`).
    pub confirmations: u32,
    /// The highest value of the local health score (Lifeguard's `S`). A score of 0 is healthy, and
    /// each point lengthens the timeout and the period of a probe by their configured values.
    pub health_max: u32,
    /// Each member sends a rumour `lambda · ceil(log10(n + 1))` times.
    pub lambda: u32,
    /// The most rumours in one message. With too few, refutations come late when many members are
    /// slow.
    pub rumours_max: usize,
    /// Gossip in addition to probes. `None`: rumours travel only with probes, as in the paper.
    pub gossip: Option<Gossip>,
    /// How often a member compares its table with another's. `None`: never.
    pub sync_interval: Option<Duration>,
    /// The most entries of a table in one message. A larger table is sent in parts.
    pub sync_members_max: usize,
    /// How long failed and departed members are remembered.
    pub forget_after: Duration,
    /// The most members in a table. Further ones are ignored.
    pub members_max: usize,
    /// The most bytes of a member's metadata.
    pub metadata_bytes_max: usize,
    /// The most pings that a helper has in progress for other members. Further requests are
    /// ignored.
    pub relays_max: usize,
    /// The number of incarnations that one write to the disk reserves.
    pub reservation: u64,
    /// The parts of Lifeguard that are used.
    pub lifeguard: Lifeguard,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

/// The order in which members are probed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProbeOrder {
    /// All members once in a random order, then again in another order. So *each* member probes a
    /// failed one within `2n - 1` periods (section 4.3).
    RoundRobin,
    /// A random member each time (section 3.1).
    Random,
}

/// Gossip in addition to probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Gossip {
    /// Interval between rounds, while there are rumours to spread.
    pub interval: Duration,
    /// Number of members that get a message in each round.
    pub fanout: u32,
}

/// The parts of Lifeguard, which can be used independently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lifeguard {
    /// LHA-Probe: a member with low local health waits longer for answers to its probes.
    pub probe: bool,
    /// LHA-Suspicion: a suspicion begins with a long timeout, which shrinks as more members share
    /// it.
    pub suspicion: bool,
    /// Buddy System: a member that probes a suspect sends the suspicion with the ping.
    pub buddy: bool,
}

impl Lifeguard {
    /// All parts.
    pub const ALL: Lifeguard = Lifeguard { probe: true, suspicion: true, buddy: true };
    /// SWIM as in its paper.
    pub const NONE: Lifeguard = Lifeguard { probe: false, suspicion: false, buddy: false };
}

/// Deliberate bugs, to test that the checkers find them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Flaws {
    /// A suspect refutes without raising its incarnation.
    pub refute_without_incarnation: bool,
    /// Incarnations are not written, so each restart begins with the same.
    pub forgetful_incarnation: bool,
}

impl Default for Config {
    /// Lifeguard in a local network.
    fn default() -> Self {
        Config {
            period: Duration::from_secs(1),
            timeout: Duration::from_millis(500),
            helpers: 3,
            order: ProbeOrder::RoundRobin,
            suspicion: true,
            alpha: 5,
            beta: 6,
            confirmations: 3,
            health_max: 8,
            lambda: 4,
            rumours_max: 16,
            gossip: Some(Gossip { interval: Duration::from_millis(200), fanout: 3 }),
            sync_interval: Some(Duration::from_secs(30)),
            sync_members_max: 512,
            forget_after: Duration::from_secs(24 * 3600),
            members_max: 1 << 20,
            metadata_bytes_max: 512,
            relays_max: 1024,
            reservation: 64,
            lifeguard: Lifeguard::ALL,
            flaws: Flaws::default(),
        }
    }
}

impl Config {
    /// SWIM as in its paper: rumours travel only with probes, and suspicions have a fixed timeout.
    pub fn paper() -> Self {
        Config { gossip: None, lifeguard: Lifeguard::NONE, ..Config::default() }
    }

    /// # Errors
    /// The option that is wrong and what was expected, as a sentence.
    pub fn validate(&self) -> Result<(), String> {
        if self.timeout.is_zero() || self.timeout >= self.period {
            let timeout = self.timeout;
            let period = self.period;
            return Err(format!("expected 0 < timeout < period, found {timeout:?} and {period:?}"));
        }
        let positive = [
            ("alpha", u64::from(self.alpha)),
            ("beta", u64::from(self.beta)),
            ("lambda", u64::from(self.lambda)),
            ("rumours_max", self.rumours_max as u64),
            ("sync_members_max", self.sync_members_max as u64),
            ("members_max", self.members_max as u64),
            ("reservation", self.reservation),
        ];
        if let Some((name, _)) = positive.iter().find(|(_, value)| *value == 0) {
            return Err(format!("expected {name} of at least 1, found 0"));
        }
        if self.gossip.is_some_and(|gossip| gossip.interval.is_zero()) {
            return Err(String::from("expected an interval of gossip above zero"));
        }
        if self.sync_interval.is_some_and(|interval| interval.is_zero()) {
            return Err(String::from("expected an interval of table comparisons above zero"));
        }
        Ok(())
    }

    /// How often each member sends a rumour in a group of `members`.
    pub fn transmissions(&self, members: usize) -> u32 {
        self.lambda.saturating_mul(members.max(1).ilog10() + 1)
    }

    /// The shortest and the longest timeout of a suspicion in a group of `members`. With
    /// LHA-Suspicion it begins with the longest, otherwise both are equal.
    pub fn suspicion_bounds(&self, members: usize) -> (Duration, Duration) {
        let scale = libm::log10(members.max(1) as f64).max(1.0);
        let least = self.period.mul_f64(f64::from(self.alpha) * scale);
        let most = if self.lifeguard.suspicion { least * self.beta } else { least };
        (least, most)
    }
}
