//! Cristian's clock synchronization in the laboratory.

use std::time::Duration;

use synod_machine::{Machine, NodeId};
use synod_protocols::time_sync::cristian::{
    Config, Cristian, Event, Message, SOURCE, drift, loss_of_contact, messages_per_reading,
};
use synod_protocols::time_sync::ntp::{Offset, Reading, Timestamp};
use synod_sim::{Plan, RoleNames, Step, Swarm};

use super::ensemble::{Change, Clocks, Timekeeper};
use super::{INITIAL, calm, compare};
use crate::entry::*;

mod measure;

/// The catalogue entry.
pub struct CristianEntry;

/// The only server.
const SERVER: NodeId = NodeId(1);

impl Timekeeper for Cristian {
    type Config = Config;
    type Memory = ();

    const ROLES: RoleNames = &[('S', "server"), ('r', "in rapport")];
    const SAMPLES: &'static str = "cristian.readings";

    fn start(node: NodeId, config: &Config, initial: Offset) -> Self {
        if node == SERVER {
            Cristian::server()
        } else {
            Cristian::client(SERVER, *config).starting_at(initial)
        }
    }

    fn has_reference(node: NodeId, _: &Config) -> bool {
        node == SERVER
    }

    fn reading(&self) -> Reading {
        Cristian::reading(self)
    }

    fn is_synchronized(&self) -> bool {
        self.is_in_rapport()
    }

    fn change(event: &Event) -> Option<Change> {
        Some(match event {
            Event::Rapport => Change::Followed,
            Event::Lost => Change::RanOn,
            Event::Set(_) => Change::Stepped,
        })
    }

    fn judge(&self, (): &mut (), _: &Step<'_, Self>, _: Timestamp) -> Result<(), (&'static str, String)> {
        Ok(())
    }

    fn kind(message: &Message) -> &'static str {
        match message {
            Message::Ask { .. } => "ask",
            Message::Time { .. } => "time",
        }
    }

    fn role(&self) -> char {
        match (Cristian::reading(self).stratum, self.is_in_rapport()) {
            (1, _) => 'S',
            (_, true) => 'r',
            (_, false) => '·',
        }
    }
}

impl Mechanism for CristianEntry {
    type Subject = EnsembleSubject<Clocks<Cristian>>;

    const ABOUT: &'static About = &ABOUT;
    const MESSAGE_KINDS: &'static [&'static str] = &["ask", "time"];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::new(Clocks::new(config(settings), settings.duration("initial"), plan.workload))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Cristian::NEEDS,
            nodes: settings.sizes(&[2, 3, 5]),
            safety: (secs(20), secs(120)),
            heal: secs(240),
            drift_ppm_bound: settings.integer("drift") as u32,
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        plan.clock.drift_ppm_bound = settings.integer("drift") as u32;
        plan.clock.drift_ppm_max = plan.clock.drift_ppm_max.min(plan.clock.drift_ppm_bound);
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = secs(2);
    }
}

fn config(settings: &Settings) -> Config {
    let mut config = Config {
        delay_min: settings.duration("min"),
        drift_ppb: settings.integer("drift") as u32 * 1_000,
        error_max: settings.duration("error"),
        deviation_max: settings.duration("deviation"),
        attempts_max: settings.integer("attempts") as u32,
        attempt_interval: ms(500),
    };
    config.attempt_interval = config.attempt_interval.max(config.round_trip_max());
    // All attempts must fit in before the clock is too far off.
    let attempts = config.attempt_interval * (config.attempts_max + 1);
    config.deviation_max = config.deviation_max.max(config.error_max + drift(attempts, config.drift_ppb * 2));
    config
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
    /// A client reads the server's clock again before its own can be off by this much (ms).
    duration("deviation", ms(8), MILLISECONDS),
    /// The number of failed attempts after which the server counts as lost (k).
    integer("attempts", 4, 1..=1_000),
    /// The highest drift of a clock, in parts per million (ρ).
    integer("drift", 100, 1..=500),
];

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
        Cost::new("messages a reading, if half of all attempts fail", "2 / (1 - p)", "messages", |_| {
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
    weaknesses: &[
        Weakness {
            name: "wrong-server",
            sentence: "The server's clock is wrong, and its clients follow it because they have no other source.",
            origin: Origin::Need("wall_clock"),
            violates: &["within its bound"],
            plan: |plan| calm(plan, "at 5s jump n1 +3s"),
            ..Weakness::EMPTY
        },
        Weakness {
            name: "drifting-oscillator",
            sentence: "Clocks drift by more than ρ, and the stated error grows more slowly than the true one.",
            origin: Origin::Need("bounded_drift"),
            violates: &["within its bound"],
            plan: |plan| {
                calm(plan, "");
                plan.clock.drift_ppm_max = 2_000;
            },
            ..Weakness::EMPTY
        },
        Weakness {
            name: "faster-than-min",
            sentence: "Messages can be faster than the configured minimum, and the error is underestimated.",
            origin: Origin::Known("Cristian 1989: min is a lower bound on delays"),
            violates: &["within its bound"],
            settings: &[("min", "1ms")],
            plan: |plan| {
                calm(plan, "");
                plan.clock.wall_error = Duration::ZERO;
                plan.clock.wall_offset_max = Duration::ZERO;
            },
            ..Weakness::EMPTY
        },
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
