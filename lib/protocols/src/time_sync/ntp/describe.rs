//! The description of NTP: its options, texts and invariants.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::*;

use super::invariants::{no_loop, stratum_in_range};
use super::{
    Command, Config, Event, Mode, Ntp, Offset, Packet, Reading, Reply, STRATUM_MAX, Timer, Timestamp, Write,
};

/// The configuration of a whole network, in which every node may follow every other.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The primaries come first and follow no server. Each of the rest may follow any other node.
    pub nodes: Vec<NodeId>,
    /// The number of nodes at the beginning of the list that have a reference clock.
    pub primaries: usize,
    /// The options of every node.
    pub config: Config,
}

impl Describe for Ntp {
    type Config = Setup;
    type History = ();

    const ROLES: &'static [(char, &'static str)] =
        &[('1', "stratum 1"), ('2', "stratum 2"), ('3', "stratum 3"), ('4', "stratum 4"), ('5', "stratum 5")];

    fn default_config(nodes: &[NodeId]) -> Setup {
        Setup { nodes: nodes.into(), primaries: 1, config: Config::default() }
    }

    fn set_option(
        Setup { primaries, config, .. }: &mut Setup,
        name: &str,
        value: &str,
    ) -> Result<(), TextError> {
        let exponent =
            || parse::<i32>(value).map(|exponent| exponent.clamp(i8::MIN.into(), i8::MAX.into()) as i8);
        match name {
            "primaries" => *primaries = parse(value)?,
            "min-poll" => config.min_poll = exponent()?,
            "max-poll" => config.max_poll = exponent()?.max(config.min_poll),
            "step-threshold" => config.step_threshold = parse(value)?,
            "stepout" => config.stepout = parse(value)?,
            "selection" => config.flaws.trust_anybody = !parse::<bool>(value)?,
            "loop-test" => config.flaws.ignore_loops = !parse::<bool>(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(Setup { nodes, primaries, config }: &Setup, node: NodeId) -> Self {
        if nodes.iter().take(*primaries).any(|primary| *primary == node) {
            Ntp::primary(node, config.clone())
        } else {
            Ntp::secondary(node, config.clone(), nodes.iter().copied())
        }
    }

    fn parse_command(name: &str, _: &Arguments<'_>) -> Result<Command, TextError> {
        if name == "read" { Ok(Command::Read) } else { Err(TextError::Unknown) }
    }

    fn role_letter(&self) -> char {
        match self.reading().stratum {
            stratum @ 1..=9 => char::from(b'0' + stratum),
            STRATUM_MAX => '·',
            _ => '+',
        }
    }

    fn observe((): &mut (), _: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        let Observed::Step(ntp) = seen else { return Ok(()) };
        stratum_in_range(ntp).map_err(crate::broken("stratum"))?;
        no_loop(ntp).map_err(crate::broken("no loop"))
    }
}

/// The time of day in UTC: `3:25:00.012`.
pub(crate) fn time_of_day(time: Timestamp) -> String {
    const MILLIS_PER_DAY: i64 = 86_400_000;
    let of_day = time.nanoseconds().div_euclid(1_000_000).rem_euclid(MILLIS_PER_DAY);
    let seconds = of_day / 1_000;
    let millis = of_day % 1_000;
    format!("{}:{:02}:{:02}.{millis:03}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// An offset, in minutes if they are whole.
pub(crate) fn correction(offset: Offset) -> String {
    const MINUTE: i64 = 60_000_000_000;
    let minutes = offset.nanoseconds() / MINUTE;
    let rest = offset.nanoseconds() % MINUTE;
    if minutes != 0 && rest == 0 { format!("{minutes:+} min") } else { offset.to_string() }
}

fn within(error: Duration) -> String {
    format!("±{:.3} ms", error.as_secs_f64() * 1e3)
}

messages! {
    Packet {
        Self { mode: Mode::Client, .. } => "ask";
        Self { stratum: STRATUM_MAX.., .. } => "time unknown";
        Self { stratum, origin, receive, .. } => "time T2-T1 {}, stratum {stratum}", *receive - *origin;
    }
}

words! {
    Timer { Self::Poll(server) => "poll {server}"; Self::Save => "save"; }
    Command { Self::Read => "read"; }
    Reading {
        Self { time, error: Some(error), .. } => "{} {}", time_of_day(*time), within(*error);
        Self { time, .. } => "{} unsure", time_of_day(*time);
    }
    Reply { Self::Time(reading) => "{reading:?}"; }
    Event {
        Self::Follows(server) => "follows {server}";
        Self::Holdover => "runs on by itself";
        Self::Stepped(offset) => "steps by {offset}";
        Self::Panicked(offset) => "refuses {offset}";
    }
    Write { Self::Frequency(ppb) => "frequency {:+.3} ppm", f64::from(*ppb) / 1e3; }
}
