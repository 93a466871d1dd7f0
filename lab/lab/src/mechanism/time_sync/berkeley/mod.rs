//! The Berkeley algorithm in the laboratory.

use std::time::Duration;

use synod_machine::Machine;
use synod_protocols::time_sync::berkeley::*;
use synod_sim::{Plan, Standalone, Swarm};

use super::ensemble::Clocks;
use super::timekeeper::BERKELEY_DRIFT_PPM as DRIFT_PPM;
use super::{INITIAL, calm};
use crate::entry::*;
use crate::mechanism::shorthand::*;

mod explore;

/// The catalogue entry.
pub struct BerkeleyEntry;

impl Mechanism for BerkeleyEntry {
    type Subject = EnsembleSubject<Clocks<Berkeley>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        // Only clocks that differ by less than γ are averaged, and the story is about that average.
        let is_close = has_scene(plan) && !settings.is_given("initial");
        let initial = if is_close { settings.duration("gamma") / 4 } else { settings.duration("initial") };
        let clocks = Clocks::new(config(plan.nodes, settings), initial, plan.workload);
        EnsembleSubject::portable(clocks)
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        let config = config(nodes, settings);
        at_least(settings, "round-trip", settings.duration("min") * 2, "twice min")?;
        at_least(settings, "interval", config.interval, "twice round-trip")?;
        at_least(settings, "election", config.election_timeout, "twice interval")
    }

    fn space(&self, settings: &Settings) -> Swarm {
        super::space(Berkeley::NEEDS, settings.sizes(&[2, 3, 5]), DRIFT_PPM)
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        super::limit_drift(plan, DRIFT_PPM);
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        // An election, and a round of the master.
        let config = config(plan.nodes, settings);
        plan.safety = config.election_timeout * 2 + config.round_trip_max * 4;
        plan.workload = SCENE_WORKLOAD;
    }
}

fn config(nodes: u64, settings: &Settings) -> Config {
    let config = config_in_full::<Berkeley>(settings, nodes, "");
    // A round ends before the next one begins, and before the election timeout.
    let interval = config.interval.max(config.round_trip_max * 2);
    let election_timeout = config.election_timeout.max(interval * 2);
    Config { interval, election_timeout, drift_ppb: DRIFT_PPM * 1_000, ..config }
}

const TIMES: std::ops::RangeInclusive<Duration> = ms(1)..=secs(3_600);

static PARAMETERS: &[Parameter] = parameters![
    /// Members; a hunt draws 2 to 5 if it is not set.
    integer("nodes", 4, 2..=64),
    INITIAL,
    /// Time between two rounds (T); at least two round trips.
    duration("interval", secs(2), TIMES),
    /// The largest difference between clocks that agree (γ).
    duration("gamma", ms(20), TIMES),
    /// The longest round trip whose answer counts.
    duration("round-trip", ms(50), TIMES),
    /// The shortest delay of a message.
    duration("min", micros(100), ms(0)..=secs(1)),
    /// A member stands for election after this time without a master, or up to twice as long. It is
    /// at least two intervals.
    duration("election", secs(5), TIMES),
];

const CARD: Card = Card {
    title: "Berkeley algorithm",
    thumbnail: "time 3 1>0@0 1>2@0 0<1@2.6 2<1@2.6 1>0@6.5 1>2@6.5 0:10.7:−20 2:10.7:+15",
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::time_sync::berkeley::Berkeley>(entry.name())
            .preset(&[("round-trip", "200ms"), ("gamma", "200ms")])
            .examples(&[], &["interval=10s", "round-trip=50ms"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "berkeley",
    family: Family::TimeSync,
    chapter: "10",
    question: "How do clocks agree if none of them is known to be right?",
    source: SOURCE,
    survives: &[
        "lost, late, repeated and reordered messages",
        "crashes, restarts and pauses, also of the master",
        "partitions: each side has a master, and one of them quits afterwards",
        "wall clocks that are wrong or jump",
    ],
    parameters: PARAMETERS,
    properties: properties![
        /// Clocks that were corrected in the same round differ by at most the errors of both
        /// measurements, and the drift since.
        new("agreement", "Gusella and Zatti 1989"),
        /// A clock does not go back, unless it is set.
        new("forward", "Gusella and Zatti 1989"),
        /// There is at most one master. It holds only if no answer to a candidate is lost or late.
        new("one master", "Gusella, Zatti and Bloom: The Berkeley UNIX Time Synchronization Protocol"),
        /// Once the faults are over there is one master, and it corrects all clocks.
        new("liveness", "Gusella, Zatti and Bloom: The Berkeley UNIX Time Synchronization Protocol"),
    ],
    costs: &[
        Cost::new("messages per round", "3 (N - 1)", "messages", |settings| {
            messages_per_round(settings.integer("nodes")) as f64
        }),
        Cost::new("messages per election", "2 (N - 1)", "messages", |settings| {
            messages_per_election(settings.integer("nodes")) as f64
        }),
        Cost::new("distance of two clocks, at most", "2ε + 2ρT", "ms", |settings| {
            precision(&config(settings.integer("nodes"), settings)).as_secs_f64() * 1e3
        }),
    ],
    papers: &[
        "Gusella, Zatti: The Accuracy of the Clock Synchronization Achieved by TEMPO in Berkeley UNIX 4.3BSD. IEEE TSE 15(7), 1989",
        "Gusella, Zatti, Bloom: The Berkeley UNIX Time Synchronization Protocol. 4.3BSD System Manager's Manual, 1986",
    ],
    figures: &[figure!(
        "10 The master asks, and tells each what it lacks (Tanenbaum, van Steen)",
        "time_sync/berkeley_scripts/figure"
    )],
    weaknesses: explained![
        /// Clocks drift by more than ρ, and are apart again before all are corrected.
        Weakness::need("drifting-oscillator", "bounded_drift", &["agreement"])
            // Clocks are measured precisely, and their corrections come late.
            .settings(&[("round-trip", "1s"), ("interval", "5s"), ("min", "0.2ms")])
            .plan(|plan| {
                calm(plan, "");
                plan.clock.drift_ppm_max = 100_000;
            }),
        /// Messages can be faster than the configured minimum, and differences are measured less
        /// precisely than the master assumes.
        Weakness::known("faster-than-min", "Cristian 1989: min is a lower bound on delays", &["agreement"])
            .settings(&[("min", "1ms")])
            .plan(|plan| calm(plan, "")),
    ],
    explorations: explore::EXPLORATIONS,
    must_exercise: &[
        "time.followed",
        "time.ran on",
        "note.berkeley.corrections",
        "note.berkeley.elections",
        "note.berkeley.late corrections",
    ],
    ..About::EMPTY
};
