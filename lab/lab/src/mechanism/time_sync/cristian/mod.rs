//! Cristian's clock synchronization in the laboratory.

use std::time::Duration;

use synod_machine::{Machine, NodeId};
use synod_protocols::time_sync::cristian::*;

use synod_sim::{Plan, Standalone, Swarm};

use super::ensemble::Clocks;
use super::{INITIAL, calm, compare};
use crate::entry::*;
use crate::mechanism::shorthand::*;

mod measure;

/// The catalogue entry.
pub struct CristianEntry;

impl Mechanism for CristianEntry {
    type Subject = EnsembleSubject<Clocks<Cristian>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(Clocks::new(config(settings), settings.duration("initial"), plan.workload))
    }

    fn check_settings(&self, settings: &Settings, _: u64) -> Result<(), String> {
        let limit = "error, and the drift during all attempts";
        at_least(settings, "deviation", config(settings).1.deviation_max, limit)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        super::space(Cristian::NEEDS, settings.sizes(&[2, 3, 5]), small(settings, "drift"))
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        super::limit_drift(plan, small(settings, "drift"));
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = secs(2);
    }
}

fn config(settings: &Settings) -> (NodeId, Config) {
    let (server, mut config) = config_in_full::<Cristian>(settings, 1, "");
    config.attempt_interval = config.round_trip_max().max(ms(500));
    // All attempts must fit in before the clock is too far off.
    let attempts = config.attempt_interval * (config.attempts_max + 1);
    config.deviation_max = config.deviation_max.max(config.error_max + drift(attempts, config.drift_ppb * 2));
    (server, config)
}

const MILLISECONDS: std::ops::RangeInclusive<Duration> = micros(1)..=secs(1);

static PARAMETERS: &[Parameter] = parameters![
    /// The server and its clients; a hunt draws 2 to 5 if it is not set.
    integer("nodes", 3, 2..=64),
    INITIAL,
    /// The shortest delay of a message (min).
    duration("min", micros(100), ms(0)..=secs(1)),
    /// The largest error of a reading that is used (ε).
    duration("error", ms(4), MILLISECONDS),
    /// A client reads the server's clock again before its own can be off by this much (ms). It is
    /// at least the error and the drift during all attempts.
    duration("deviation", ms(8), MILLISECONDS),
    /// The number of failed attempts after which the server counts as lost (k).
    integer("attempts", 4, 1..=1_000),
    /// The highest drift of a clock, in parts per million (ρ).
    integer("drift", 100, 1..=500),
];

const CARD: Card = Card {
    title: "Cristian's algorithm",
    thumbnail: "time 2 1>0@1+3 0:5.5:t 0<1@7+3",
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::time_sync::cristian::Cristian>(entry.name())
            .preset(&[("error", "50ms"), ("deviation", "60ms")])
            .examples(&[], &["min=0s", "error=50ms", "deviation=100ms", "attempts=5"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "cristian",
    family: Family::TimeSync,
    chapter: "10",
    question: "How well can a clock be read over a network?",
    source: SOURCE,
    survives: &[
        "lost, late, repeated and reordered messages, of any delay",
        "crashes, restarts and pauses of the server and of clients",
        "partitions: the stated error grows",
    ],
    parameters: PARAMETERS,
    properties: properties![
        /// The true time is within the error that a client states.
        new("within its bound", "Cristian 1989"),
        /// A clock does not go back, unless it is set.
        new("forward", "Cristian 1989"),
        /// Once the faults are over, every client is in rapport with its server, if that is up.
        new("liveness", "Cristian 1989"),
    ],
    costs: &[
        Cost::new("messages per reading, if half of all attempts fail", "2 / (1 - p)", "messages", |_| {
            messages_per_reading(0.5)
        }),
        Cost::new(
            "the server counts as lost, if half of all attempts fail",
            "p^k",
            "of all readings",
            |settings| loss_of_contact(0.5, settings.integer("attempts") as u32),
        ),
    ],
    papers: &["Cristian: Probabilistic Clock Synchronization. Distributed Computing 3(3), 1989"],
    figures: &[figure!(
        "10 The best of three readings (Coulouris et al., exercise 14.4)",
        "time_sync/cristian_scripts/exercise"
    )],
    weaknesses: explained![
        /// The server's clock is wrong, and its clients follow it because they have no other
        /// source.
        Weakness::need("wrong-server", "wall_clock", &["within its bound"])
            .plan(|plan| calm(plan, "at 5s jump n1 +3s")),
        /// Clocks drift by more than ρ, and the stated error grows more slowly than the true one.
        Weakness::need("drifting-oscillator", "bounded_drift", &["within its bound"]).plan(|plan| {
            calm(plan, "");
            plan.clock.drift_ppm_max = 2_000;
        }),
        /// Messages can be faster than the configured minimum, and the error is underestimated.
        Weakness::known(
            "faster-than-min",
            "Cristian 1989: min is a lower bound on delays",
            &["within its bound"],
        )
        .settings(&[("min", "1ms")])
        .plan(|plan| {
            calm(plan, "");
            plan.clock.wall_error = Duration::ZERO;
            plan.clock.wall_offset_max = Duration::ZERO;
        }),
    ],
    experiments: &[measure::ATTEMPTS, compare::COMPARE],
    must_exercise: &[
        "time.followed",
        "time.stepped",
        "time.ran on",
        "note.cristian.readings",
        "note.cristian.discarded",
    ],
    ..About::EMPTY
};
