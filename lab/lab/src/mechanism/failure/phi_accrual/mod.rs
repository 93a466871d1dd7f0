//! The φ accrual failure detector in the laboratory.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::phi_accrual::*;
use synod_sim::{Plan, Standalone, Swarm};

use super::detectors::{self, Detectors, calm};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod measure;

/// The catalogue entry.
pub struct PhiAccrual;

impl detectors::Detector for Detector {
    fn suspects(&self, node: NodeId) -> bool {
        self.reached(node).is_some()
    }

    fn threshold(event: &Event) -> Option<u32> {
        let Event::Reached(_, phi) = event else { return None };
        Some(phi.in_thousandths())
    }

    fn detection_time_max((_, config): &Self::Config, is_timely: bool) -> Option<Duration> {
        // If all heartbeats arrive in time, the estimate before the first one is the most cautious.
        // Twice that leaves room for messages from before a restart.
        is_timely.then(|| patience(config) * 2)
    }
}

impl Mechanism for PhiAccrual {
    type Subject = EnsembleSubject<Detectors<Detector>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        Detectors::subject(plan, settings.config::<Detector>(plan.nodes))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        detectors::space::<Detector>(settings)
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        detectors::story(plan, patience(&settings.config::<Detector>(plan.nodes).1));
    }
}

/// How long a detector waits for a heartbeat before it has received any.
fn patience(config: &Config) -> Duration {
    config.patience(config.thresholds[0], &Gaps::expecting(config.interval))
}

parameters! {
    /// The distribution that is fitted to the gaps: the paper's, Akka's or Cassandra's.
    const FIT = word("fit", &["normal", "logistic", "exponential"]);
    /// The number of gaps to which the distribution is fitted (WS).
    const WINDOW = integer("window", 1_000, 2..=100_000);
    /// The time that is added to the mean gap (Akka's acceptable pause).
    const PAUSE = duration("pause", ms(0), ms(0)..=secs(600));
}

const CARD: Card = Card {
    aliases: "phi accrual phi-accrual-detector phi-accrual-failure-detector",
    thumbnail: "time 2 0>1@0+1 0>1@1.6+1 0>1@3.6+1 0#5 1:6.4:1 1:8.6:3 1:11.2:φ8",
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::failure::phi_accrual::Detector>(entry.name())
            .preset(&[("interval", "500ms"), ("deviation-min", "100ms")])
            .examples(&[], &["interval=1s", "threshold=8", "fit=normal", "window=100", "pause=1s"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "phi-accrual",
    family: Family::Failure,
    chapter: "9.1",
    question: "How likely is it that a process is down, and how sure must an application be?",
    source: SOURCE,
    survives: &[
        "lost, late, repeated and reordered messages, at any rate",
        "crashes and restarts; pauses; slow, full and failing disks",
        "partitions, one-way cuts, links that come and go",
        "clocks of any rate and wall clocks that jump",
    ],
    parameters: parameters![
        detectors::NODES,
        detectors::INTERVAL,
        /// The level at which a process is suspected (Phi).
        number("threshold", 8.0, 0.001..=300.0),
        FIT,
        WINDOW,
        /// The lower bound of the standard deviation.
        duration("deviation-min", ms(10), ms(0)..=secs(60)),
        PAUSE,
        /// Whether the time that a process was down counts as a gap.
        switch("counts-downtime", false),
    ],
    properties: properties![
        /// From one heartbeat to the next the level of suspicion only rises.
        new("accruement", "Hayashibara, Defago, Yared, Katayama 2004"),
        /// If messages arrive within 10 ms, a crashed process is suspected within twice the time
        /// that the first estimate gives.
        new("detection time", "model: gaps that vary less than was expected"),
        detectors::ACCURACY,
        detectors::LIVENESS,
    ],
    costs: &[
        Cost::new("messages per interval", "N (N - 1)", "messages", |settings| {
            messages_per_interval(settings.integer("nodes")) as f64
        }),
        Cost::new("first detection time", "F^-1(1 - 10^-Phi) - eta/2", "ms", |settings| {
            let (_, config) = settings.config::<Detector>(0);
            let gaps = Gaps::expecting(config.interval);
            detection_time(&config, config.thresholds[0], &gaps, Duration::ZERO).as_secs_f64() * 1e3
        }),
    ],
    papers: &[
        "Hayashibara, Defago, Yared, Katayama: The Phi Accrual Failure Detector. SRDS 2004",
        "Lakshman, Malik: Cassandra - A Decentralized Structured Storage System. LADIS 2009",
    ],
    figures: &[figure!("9.1 Phi-Accrual Failure Detector", "detectors/phi_accrual_scripts/figure_9_1")],
    weaknesses: explained![
        /// Very regular heartbeats have such a small deviation that the slightest delay raises a
        /// suspicion.
        Weakness::known("like-clockwork", "Akka: min-std-deviation", &["accuracy"])
            .settings(&[("deviation-min", "0s"), ("window", "10"), ("threshold", "3")])
            .plan(calm),
        /// The downtime of a process counts as a gap, so its next crash is noticed late.
        Weakness::planted("downtime", &["detection time"]).settings(&[("counts-downtime", "true")]).plan(
            |plan| {
                calm(plan);
                plan.safety = secs(8);
                set_faults(plan, "at 0.5s crash n1 for 2s\nat 3s crash n1 for 4s");
            }
        ),
    ],
    explorations: &[],
    experiments: &[measure::LEVELS, measure::THRESHOLDS],
    must_exercise: &["note.failure.suspected", "note.failure.trusted"],
};
