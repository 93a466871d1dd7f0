//! The φ accrual failure detector in the laboratory.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::phi_accrual::{
    Config, Detector, Event, Fit, Gaps, Levels, Message, Phi, SOURCE, detection_time, messages_per_interval,
};
use synod_sim::{Plan, Swarm};

use super::detectors::{self, Detectors, calm};
use super::mistakes::{Reports, Verdict};
use crate::entry::*;

mod measure;

/// The catalogue entry.
pub struct PhiAccrual;

impl detectors::Detector for Detector {
    type Options = Config;
    type Past = Levels;

    fn start(me: NodeId, nodes: u64, config: &Config) -> Self {
        Detector::new(me, (1..=nodes).map(NodeId), config.clone())
    }

    fn suspects(&self, node: NodeId) -> bool {
        self.reached(node).is_some()
    }

    fn kind(message: &Message) -> &'static str {
        match message {
            Message::Start => "start",
            Message::Heartbeat => "heartbeat",
        }
    }

    fn detection_time_max(config: &Config, is_timely: bool) -> Option<Duration> {
        // The estimate before the first heartbeat is the most cautious one, if all come in time.
        // Twice that leaves room for messages of a former life.
        is_timely.then(|| patience(config) * 2)
    }

    fn restarted(levels: &mut Levels, node: NodeId) {
        levels.restarted(node);
    }

    fn check(
        &self,
        levels: &mut Levels,
        me: NodeId,
        events: &[&Event],
    ) -> Result<(), (&'static str, String)> {
        let verdict = events.iter().try_for_each(|event| levels.observe(me, event));
        verdict.map_err(|sentence| ("accruement", sentence))
    }
}

impl Reports for Detector {
    fn verdict(event: &Event) -> Verdict {
        match event {
            Event::Trusted(_) => Verdict::Trusted,
            Event::Reached(_, phi) => Verdict::Suspected(phi.in_thousandths()),
        }
    }
}

impl Mechanism for PhiAccrual {
    type Subject = EnsembleSubject<Detectors<Detector>>;

    const ABOUT: &'static About = &ABOUT;
    const MESSAGE_KINDS: &'static [&'static str] = &["start", "heartbeat"];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::new(Detectors::new(plan, config(settings)))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        detectors::space::<Detector>(settings)
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        detectors::story(plan, patience(&config(settings)));
    }
}

fn config(settings: &Settings) -> Config {
    let threshold = Phi::thousandths((settings.number("threshold") * 1e3) as u32);
    Config {
        interval: settings.duration("interval"),
        thresholds: vec![threshold],
        fit: fit(settings),
        window: usize::try_from(settings.integer("window")).unwrap_or(usize::MAX),
        deviation_min: settings.duration("deviation-min"),
        pause: settings.duration("pause"),
        counts_downtime: settings.switch("counts-downtime"),
    }
}

fn fit(settings: &Settings) -> Fit {
    match settings.word("fit").as_str() {
        "logistic" => Fit::Logistic,
        "exponential" => Fit::Exponential,
        _ => Fit::Normal,
    }
}

/// How long a detector waits for a heartbeat before it has received any.
fn patience(config: &Config) -> Duration {
    let longest =
        config.thresholds.iter().map(|phi| config.patience(*phi, &Gaps::expecting(config.interval)));
    longest.max().unwrap_or_default()
}

parameters! {
    /// The distribution that is fitted to the gaps: the paper's, Akka's or Cassandra's.
    const FIT = word("fit", &["normal", "logistic", "exponential"]);
    /// The number of gaps to which the distribution is fitted (WS).
    const WINDOW = integer("window", 1_000, 2..=100_000);
    /// The time that is added to the mean gap (Akka's acceptable pause).
    const PAUSE = duration("pause", ms(0), ms(0)..=secs(600));
}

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
        Cost::new("messages an interval", "N (N - 1)", "messages", |settings| {
            messages_per_interval(settings.integer("nodes")) as f64
        }),
        Cost::new("first detection time", "F^-1(1 - 10^-Phi) - eta/2", "ms", |settings| {
            let config = config(settings);
            let gaps = Gaps::expecting(config.interval);
            detection_time(&config, config.thresholds[0], &gaps, Duration::ZERO).as_secs_f64() * 1e3
        }),
    ],
    papers: &[
        "Hayashibara, Defago, Yared, Katayama: The Phi Accrual Failure Detector. SRDS 2004",
        "Lakshman, Malik: Cassandra - A Decentralized Structured Storage System. LADIS 2009",
    ],
    figures: &[figure!("9.1 Phi-Accrual Failure Detector", "detectors/phi_accrual_scripts/figure_9_1")],
    weaknesses: &[
        Weakness {
            name: "like-clockwork",
            sentence: "Very regular heartbeats have such a small deviation that the slightest delay raises a suspicion.",
            origin: Origin::Known("Akka: min-std-deviation"),
            violates: &["accuracy"],
            settings: &[("deviation-min", "0s"), ("window", "10"), ("threshold", "3")],
            plan: calm,
            ..Weakness::EMPTY
        },
        Weakness {
            name: "downtime",
            sentence: "The downtime of a process counts as a gap, so its next crash is noticed late.",
            origin: Origin::Planted,
            violates: &["detection time"],
            settings: &[("counts-downtime", "true")],
            plan: |plan| {
                calm(plan);
                plan.safety = secs(8);
                plan.faults = "at 0.5s crash n1 for 2s\nat 3s crash n1 for 4s".parse().expect("fault lines");
            },
            ..Weakness::EMPTY
        },
    ],
    explorations: &[],
    experiments: &[measure::LEVELS, measure::THRESHOLDS],
    must_exercise: &["note.failure.suspected", "note.failure.trusted"],
};
