//! [`Timekeeper`]: the common view of the three mechanisms' clocks.

use std::collections::BTreeMap;
use std::fmt::Debug;

use synod_machine::{Describe, Effect, Mono, Never, NodeId};
use synod_protocols::time_sync::berkeley::invariants::{Corrected, agree};
use synod_protocols::time_sync::berkeley::{self, Berkeley};
use synod_protocols::time_sync::cristian::{self, Cristian};
use synod_protocols::time_sync::ntp::{self, Ntp, Offset, Reading, STRATUM_MAX, Timestamp};
use synod_sim::Step;

/// The names of the counts of clocks that became synchronized, lost that state, and were set.
const FOLLOWED: &str = "time.followed";
const RAN_ON: &str = "time.ran on";
pub(super) const STEPPED: &str = "time.stepped";

/// The highest drift of a clock in a hunt of the Berkeley algorithm, in parts per million.
pub(super) const BERKELEY_DRIFT_PPM: u32 = 100;

/// A node of a mechanism that synchronizes clocks.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Timekeeper: Describe<Job = Never> + Debug {
    /// The note of a node that has read another clock.
    const SAMPLES: &'static str;

    /// The number of first nodes that have a reference clock, which is assumed to be right.
    fn references(config: &Self::Config) -> u64;

    /// The same node with a clock that is off by `initial`.
    fn off_by(self, initial: Offset) -> Self;

    /// The time and its error.
    fn clock(&self) -> Reading;

    /// Whether the clock is synchronized now.
    fn is_synchronized(&self) -> bool;

    /// The count to which an event adds.
    fn count(event: &Self::Event) -> Option<&'static str>;

    /// Checks that the clock agrees with the others, if the mechanism promises that.
    fn agrees(&self, rounds: &mut Rounds, step: &Step<'_, Self>, true_time: Timestamp) -> Result<(), String> {
        Ok(())
    }
}

impl Timekeeper for Ntp {
    const SAMPLES: &'static str = "ntp samples";

    fn references(setup: &ntp::Setup) -> u64 {
        setup.primaries as u64
    }

    fn off_by(self, initial: Offset) -> Self {
        self.starting_at(initial)
    }

    fn clock(&self) -> Reading {
        self.reading()
    }

    fn is_synchronized(&self) -> bool {
        self.follows().is_some() && self.reading().stratum < STRATUM_MAX
    }

    fn count(event: &ntp::Event) -> Option<&'static str> {
        match event {
            ntp::Event::Follows(_) => Some(FOLLOWED),
            ntp::Event::Holdover => Some(RAN_ON),
            ntp::Event::Stepped(_) => Some(STEPPED),
            ntp::Event::Panicked(_) => None,
        }
    }
}

impl Timekeeper for Cristian {
    const SAMPLES: &'static str = "cristian.readings";

    fn references(_: &Self::Config) -> u64 {
        1
    }

    fn off_by(self, initial: Offset) -> Self {
        self.starting_at(initial)
    }

    fn clock(&self) -> Reading {
        self.reading()
    }

    fn is_synchronized(&self) -> bool {
        self.is_in_rapport()
    }

    fn count(event: &cristian::Event) -> Option<&'static str> {
        match event {
            cristian::Event::Rapport => Some(FOLLOWED),
            cristian::Event::Lost => Some(RAN_ON),
            cristian::Event::Set(_) => Some(STEPPED),
        }
    }
}

/// The rounds of the Berkeley algorithm in a run.
#[derive(Debug, Default)]
pub struct Rounds {
    /// When each round began, by master and round.
    began: BTreeMap<(NodeId, u64), Mono>,
    /// The last correction of each clock.
    corrected: BTreeMap<NodeId, Corrected>,
}

impl Timekeeper for Berkeley {
    const SAMPLES: &'static str = "berkeley.corrections";

    fn references(_: &Self::Config) -> u64 {
        0
    }

    fn off_by(self, initial: Offset) -> Self {
        self.starting_at(initial)
    }

    /// The error against true time is unknown.
    fn clock(&self) -> Reading {
        Reading { time: self.time(), error: None, stratum: STRATUM_MAX }
    }

    fn is_synchronized(&self) -> bool {
        self.agreement().is_some()
    }

    fn count(event: &berkeley::Event) -> Option<&'static str> {
        match event {
            berkeley::Event::Master => Some(FOLLOWED),
            berkeley::Event::Quit => Some(RAN_ON),
            berkeley::Event::Set(_) => Some(STEPPED),
            berkeley::Event::Corrected(_) => None,
        }
    }

    /// Compares a clock that was just corrected with the others of the same round.
    fn agrees(&self, rounds: &mut Rounds, step: &Step<'_, Self>, true_time: Timestamp) -> Result<(), String> {
        let mut is_corrected = false;
        for effect in step.effects {
            if let Effect::Send { message: berkeley::Message::Ask { round }, .. } = effect {
                rounds.began.insert((step.node, *round), step.time);
            }
            is_corrected |= matches!(effect, Effect::Note { name: Self::SAMPLES, .. });
        }
        let Some(agreement) = self.agreement().filter(|_| is_corrected) else { return Ok(()) };
        let Some(began) = rounds.began.get(&(agreement.master, agreement.round)) else { return Ok(()) };
        let corrected = Corrected { node: step.node, agreement, ahead: self.settled() - true_time };
        // Three clocks drift: the two that are compared, and the master's.
        let drift = cristian::drift(step.time - *began, BERKELEY_DRIFT_PPM * 1_000) * 3;
        rounds.corrected.insert(step.node, corrected);
        rounds.corrected.values().try_for_each(|other| agree(&corrected, other, drift))
    }
}
