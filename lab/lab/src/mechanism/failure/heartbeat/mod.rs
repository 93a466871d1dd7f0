//! Heartbeats in the laboratory.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::heartbeat::*;
use synod_sim::{Delay, EPOCH, Plan, Shown, Standalone, Swarm};

use super::detectors::{self, Detectors, calm};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod explore;
mod measure;

/// The catalogue entry.
pub struct Heartbeat;

impl detectors::Detector for Detector {
    fn suspects(&self, node: NodeId) -> bool {
        self.state(node).is_some_and(|state| state != State::Alive)
    }

    fn threshold(event: &Event) -> Option<u32> {
        (!matches!(event, Event::Trusted(_))).then_some(0)
    }

    fn detection_time_max((_, config): &Self::Config, _: bool) -> Option<Duration> {
        // The mean delay, which an estimate adds, has no bound.
        (!matches!(config.freshness, Freshness::Estimated { .. })).then(|| detection_time_max(config))
    }
}

impl Mechanism for Heartbeat {
    type Subject = EnsembleSubject<Detectors<Detector>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    const REASONS: &'static [Reason] = &[
        Reason::new("unsynchronized", STALE, was_stale),
        Reason::new("hasty", "the suspected process has sent a heartbeat", has_sent),
    ];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let (nodes, config) = settings.config::<Detector>(plan.nodes);
        Detectors::subject(plan, (nodes, Config { origin: EPOCH, ..config }))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        detectors::space::<Detector>(settings)
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        let needed = settings.integer("confirmations");
        match needed > nodes {
            true => Err(format!(
                "expected at most one confirmation for each of the {nodes} nodes, found {needed}"
            )),
            false => Ok(()),
        }
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        let (_, config) = settings.config::<Detector>(plan.nodes);
        detectors::story(plan, detection_time_max(&config) + config.interval / 2);
    }
}

const STALE: &str = "a heartbeat of the suspected process has arrived, and was taken for an old one";

fn was_stale(witness: &Witness<'_>) -> bool {
    let [watcher, suspect] = *witness.nodes() else { return false };
    witness.effects_of_messages(suspect, watcher).iter().any(|effect| effect.contains("failure.stale"))
}

fn has_sent(witness: &Witness<'_>) -> bool {
    witness.timeline().events().iter().any(|event| {
        matches!(&event.shown, Shown::Step { node, sends, .. }
            if witness.nodes().get(1) == Some(node) && !sends.is_empty())
    })
}

parameters! {
    /// The source of a heartbeat's deadline: synchronized clocks, the mean delay, or a timeout
    /// since the last heartbeat.
    const FRESHNESS = word("freshness", &["nfd-s", "nfd-e", "common"]);
}

const CARD: Card = Card {
    title: "Heartbeats",
    aliases: "heartbeat-detector heartbeat-based-detector heartbeat-failure-detector",
    thumbnail: "time 2 0>1@0+1.2 0>1@2.2+1.2 0>1@4.4+1.2 0#6.6 1:10:?",
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::failure::heartbeat::Detector>(entry.name())
            .preset(&[("interval", "500ms"), ("shift", "1s")])
            .examples(&[], &["interval=1s", "shift=500ms", "freshness=nfd-e", "confirmations=1"])
    }),
    ..Card::EMPTY
};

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
        Cost::new("messages per interval", "N (N - 1)", "messages", |settings| {
            messages_per_interval(settings.integer("nodes")) as f64
        }),
        Cost::new("detection time", "delta + eta", "ms", |settings| {
            detection_time_max(&settings.config::<Detector>(0).1).as_secs_f64() * 1e3
        }),
    ],
    papers: &[
        "Chen, Toueg, Aguilera: On the Quality of Service of Failure Detectors. IEEE Transactions on Computers 51(5), 2002",
        "Chandra, Toueg: Unreliable Failure Detectors for Reliable Distributed Systems. Journal of the ACM 43(2), 1996",
    ],
    figures: &[figure!("9.1 Heartbeat-Based Detectors", "detectors/heartbeat_scripts/figure_9_1")],
    weaknesses: WEAKNESSES,
    explorations: explore::EXPLORATIONS,
    experiments: &[measure::QUALITY, measure::CONFIGURATOR],
    must_exercise: &["note.failure.suspected", "note.failure.trusted", "note.failure.failed"],
};

static WEAKNESSES: &[Weakness] = explained![
    /// The clocks of two processes differ, and each heartbeat of one seems old to the other.
    Weakness::need("unsynchronized", "wall_clock", &["accuracy"]).plan(|plan| {
        calm(plan);
        plan.clock.wall_offset_max = secs(1);
    }),
    /// A very slow clock sends heartbeats late, and a very fast one considers punctual heartbeats
    /// late.
    Weakness::need("drifting-clock", "bounded_drift", &["accuracy"]).plan(|plan| {
        calm(plan);
        plan.clock.drift_ppm_max = 900_000;
    }),
    /// If delta is shorter than the message delay, every heartbeat arrives too late.
    Weakness::known("hasty", "Chen, Toueg, Aguilera 2002: detection time against accuracy", &["accuracy"])
        .settings(&[("shift", "0s")])
        .plan(calm),
    /// A late heartbeat restarts the timeout although its sender has already crashed.
    Weakness::known(
        "late-heartbeat",
        "Chen, Toueg, Aguilera 2002: the common algorithm",
        &["detection time"]
    )
    .settings(&[("freshness", "common")])
    .plan(|plan| {
        calm(plan);
        set_delay(plan, Delay::micros(200, 1_000_000));
        set_faults(plan, "at 0.5s crash n1 for 5s");
    }),
    /// A repeated suspicion counts twice, so two processes are enough where three are required.
    Weakness::planted("repeated-source", &["confirmation"])
        .settings(&[("counts-repeats", "true"), ("confirmations", "3")])
        .space(|space| space.nodes = vec![3])
        .plan(|plan| {
            calm(plan);
            set_faults(plan, "at 0.5s crash n1 for 5s");
        }),
];
