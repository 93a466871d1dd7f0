//! Heartbeats in the laboratory.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::heartbeat::{
    Config, Detector, Event, Freshness, Message, SOURCE, State, Suspicions, detection_time_max,
    messages_per_interval,
};
use synod_sim::{Delay, EPOCH, Plan, Swarm};

use super::detectors::{self, Detectors, calm};
use super::mistakes::{Reports, Verdict};
use crate::entry::*;

mod explore;
mod measure;

/// The catalogue entry.
pub struct Heartbeat;

impl detectors::Detector for Detector {
    type Options = Config;
    type Past = Suspicions;

    fn start(me: NodeId, nodes: u64, config: &Config) -> Self {
        Detector::new(me, (1..=nodes).map(NodeId), *config)
    }

    fn suspects(&self, node: NodeId) -> bool {
        self.state(node).is_some_and(|state| state != State::Alive)
    }

    fn knows_failure(&self) -> bool {
        self.in_state(State::Failed).next().is_some()
    }

    fn kind(_: &Message) -> &'static str {
        "heartbeat"
    }

    fn detection_time_max(config: &Config, _: bool) -> Option<Duration> {
        // The mean delay, which an estimate adds, has no bound.
        (!matches!(config.freshness, Freshness::Estimated { .. })).then(|| detection_time_max(config))
    }

    fn check(
        &self,
        past: &mut Suspicions,
        me: NodeId,
        events: &[&Event],
    ) -> Result<(), (&'static str, String)> {
        events.iter().for_each(|event| past.observe(me, event));
        past.confirmation(me, self).map_err(|sentence| ("confirmation", sentence))
    }
}

impl Reports for Detector {
    fn verdict(event: &Event) -> Verdict {
        match event {
            Event::Trusted(_) => Verdict::Trusted,
            Event::Suspected(_) | Event::Failed(_) => Verdict::Suspected(0),
        }
    }
}

impl Mechanism for Heartbeat {
    type Subject = EnsembleSubject<Detectors<Detector>>;

    const ABOUT: &'static About = &ABOUT;
    const MESSAGE_KINDS: &'static [&'static str] = &["heartbeat"];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::new(Detectors::new(plan, config(settings)))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        detectors::space::<Detector>(settings)
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        let config = config(settings);
        detectors::story(plan, detection_time_max(&config) + config.interval / 2);
    }
}

fn config(settings: &Settings) -> Config {
    Config {
        interval: settings.duration("interval"),
        shift: settings.duration("shift"),
        freshness: freshness(settings),
        origin: EPOCH,
        confirmations: u32::try_from(settings.integer("confirmations")).unwrap_or(u32::MAX),
        counts_repeats: settings.switch("counts-repeats"),
    }
}

fn freshness(settings: &Settings) -> Freshness {
    match settings.word("freshness").as_str() {
        "nfd-e" => Freshness::Estimated { window: WINDOW },
        "common" => Freshness::SinceReceipt,
        _ => Freshness::Synchronized,
    }
}

/// Heartbeats from which NFD-E estimates the next one, as in the paper's simulations.
const WINDOW: usize = 32;

parameters! {
    /// The source of a heartbeat's deadline: synchronized clocks, the mean delay, or a timeout
    /// since the last heartbeat.
    const FRESHNESS = word("freshness", &["nfd-s", "nfd-e", "common"]);
}

static ABOUT: About = About {
    name: "heartbeat",
    family: Family::Failure,
    chapter: "9.1",
    question: "Is a silent process down, or only slow?",
    source: SOURCE,
    survives: &[
        "lost, late, repeated and reordered messages, at any rate",
        "crashes and restarts; pauses; slow, full and failing disks",
        "partitions, one-way cuts, links that come and go",
    ],
    parameters: parameters![
        detectors::NODES,
        detectors::INTERVAL,
        /// How late a heartbeat may arrive (delta).
        duration("shift", ms(150), ms(0)..=secs(600)),
        /// The number of processes that must suspect a process before it counts as failed.
        integer("confirmations", 2, 1..=64),
        FRESHNESS,
        /// Whether a suspicion counts again with each heartbeat that repeats it.
        switch("counts-repeats", false),
    ],
    properties: properties![
        /// A process that is down is suspected within delta + eta, and until it returns.
        new("detection time", "Chen, Toueg, Aguilera 2002: NFD-S"),
        /// A process counts as failed only when enough others have suspected it.
        new("confirmation", "follows from rule 4"),
        detectors::ACCURACY,
        detectors::LIVENESS,
    ],
    costs: &[
        Cost::new("messages an interval", "N (N - 1)", "messages", |settings| {
            messages_per_interval(settings.integer("nodes")) as f64
        }),
        Cost::new("detection time", "delta + eta", "ms", |settings| {
            detection_time_max(&config(settings)).as_secs_f64() * 1e3
        }),
    ],
    papers: &[
        "Chen, Toueg, Aguilera: On the Quality of Service of Failure Detectors. IEEE Transactions on Computers 51(5), 2002",
        "Chandra, Toueg: Unreliable Failure Detectors for Reliable Distributed Systems. Journal of the ACM 43(2), 1996",
    ],
    figures: &[figure!("9.1 Heartbeat-Based Detectors", "detectors/heartbeat_scripts/figure_9_1")],
    weaknesses: WEAKNESSES,
    explorations: &explore::EXPLORATIONS,
    experiments: &[measure::QUALITY, measure::CONFIGURATOR],
    must_exercise: &["note.failure.suspected", "note.failure.trusted", "note.failure.failed"],
};

static WEAKNESSES: &[Weakness] = &[
    Weakness {
        name: "unsynchronized",
        sentence: "The clocks of two processes differ, and each heartbeat of one seems old to the other.",
        origin: Origin::Need("wall_clock"),
        violates: &["accuracy"],
        plan: |plan| {
            calm(plan);
            plan.clock.wall_offset_max = secs(10);
        },
        ..Weakness::EMPTY
    },
    Weakness {
        name: "drifting-clock",
        sentence: "A very slow clock sends heartbeats late, and a very fast one considers punctual heartbeats late.",
        origin: Origin::Need("bounded_drift"),
        violates: &["accuracy"],
        plan: |plan| {
            calm(plan);
            plan.clock.drift_ppm_max = 900_000;
        },
        ..Weakness::EMPTY
    },
    Weakness {
        name: "hasty",
        sentence: "If delta is shorter than the message delay, every heartbeat arrives too late.",
        origin: Origin::Known("Chen, Toueg, Aguilera 2002: a short detection time is paid for with mistakes"),
        violates: &["accuracy"],
        settings: &[("shift", "0s")],
        plan: calm,
        ..Weakness::EMPTY
    },
    Weakness {
        name: "late-heartbeat",
        sentence: "A late heartbeat restarts the timeout although its sender has already crashed.",
        origin: Origin::Known("Chen, Toueg, Aguilera 2002: the common algorithm"),
        violates: &["detection time"],
        settings: &[("freshness", "common")],
        plan: |plan| {
            calm(plan);
            plan.network.delay = Delay::micros(200, 1_000_000);
            plan.network.delay_bound = Some(plan.network.delay.most());
            plan.faults = "at 0.5s crash n1 for 5s".parse().expect("a fault line");
        },
        ..Weakness::EMPTY
    },
    Weakness {
        name: "repeated-source",
        sentence: "A repeated suspicion counts twice, so two processes are enough where three are required.",
        origin: Origin::Planted,
        violates: &["confirmation"],
        settings: &[("counts-repeats", "true"), ("confirmations", "3")],
        space: |space| space.nodes = vec![3],
        plan: |plan| {
            calm(plan);
            plan.faults = "at 0.5s crash n1 for 5s".parse().expect("a fault line");
        },
    },
];
