//! Ricart and Agrawala's algorithm in the laboratory.

use std::time::Duration;

use synod_machine::Needs;
use synod_protocols::mutex::ricart_agrawala::{
    Detector, Process, SOURCE, Setup, messages_per_entry, synchronization_delay,
};
use synod_sim::Standalone;
use synod_sim::explore::Budgets;

use super::ensemble::Processes;
use super::explore::{PARAMETERS, world};
use super::workload::Workload;
use super::*;
use crate::client_history::ClientHistory;
use crate::mechanism::shorthand::*;

mod measure;

/// The catalogue entry.
pub struct RicartAgrawala;

impl Mechanism for RicartAgrawala {
    type Subject = EnsembleSubject<Processes<Process>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    const REASONS: &'static [Reason] =
        &[Reason::new("later-defers", "two processes are inside", |witness| {
            witness.property() == "exclusion"
        })];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let delay_max = plan.network.delay_bound.unwrap_or(plan.network.delay.most());
        let mut clients = Workload::drawn(plan, settings);
        clients.asks_again = has_detector(settings);
        EnsembleSubject::portable(Processes::new(config(settings, plan.nodes, delay_max), clients))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(&mut subject.ensemble_mut().clients.client_history)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        let space = space::<Process>(settings.sizes(&[2, 3, 5, 7]));
        let needs = Needs { bounded_delay: true, bounded_drift: true, ..space.needs };
        if has_detector(settings) { Swarm { needs, without: Vec::new(), ..space } } else { space }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(25);
    }
}

fn has_detector(settings: &Settings) -> bool {
    settings.word("detector") == "heartbeats"
}

/// The timeouts of the detector follow from the longest delay of a message.
fn config(settings: &Settings, nodes: u64, delay_max: Duration) -> Setup {
    let mut setup = settings.config::<Process>(nodes);
    setup.options.detector = has_detector(settings).then(|| Detector::for_delay(delay_max));
    setup
}

fn messages(settings: &Settings) -> f64 {
    messages_per_entry(settings.integer("nodes")) as f64
}

parameters! {
    /// Whether a permission is for one entry (1981), or is kept until its owner requests it
    /// (Carvalho and Roucairol).
    const PERMISSIONS = word("permissions", &["returned", "kept"]);
    /// Whether processes wait for a crashed one for ever, or only until they suspect it.
    const DETECTOR = word("detector", &["none", "heartbeats"]);
}

const PAPER: &str = "Ricart and Agrawala 1981";

const CARD: Card = Card {
    title: "Ricart–Agrawala",
    notation: &["the number of a message is a Lamport timestamp"],
    thumbnail: "time 3 0>2@0 2>0@.6 2<0@2.6 0=4.6-7.4 0<2@7.4 2=9.4-12",
    script_sentences: super::SCRIPT_SENTENCES,
    standalone: Some(|entry| {
        Standalone::of::<Process>(entry.name())
            .examples(&["enter", "leave"], &["permissions=kept", "detector-delay=1s"])
            .unanswered("leave")
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "ricart-agrawala",
    family: Family::Mutex,
    chapter: "5.2",
    question: "How few messages does an entry take if all processes must agree?",
    source: SOURCE,
    survives: &[
        "any delay, any order of messages and any pause",
        "any number of concurrent requests",
        "crashes, with detector=heartbeats and bounds on delays and drift",
    ],
    parameters: parameters![
        /// Processes (N); a hunt draws 2 to 7 if it is not set.
        integer("nodes", 3, 2..=64),
        PERMISSIONS,
        DETECTOR,
        /// Which of two waiting processes defers its reply: that with the earlier request, or, as a
        /// widespread mistake has it, that with the later one.
        word("defers", &["earlier", "later"]),
        HOLD,
        THINK,
        DELAY,
    ],
    properties: &[
        exclusion(PAPER),
        Property::new(
            "order",
            "Requests are granted in the order of their stamps, unless permissions are kept or processes may crash.",
            PAPER,
        ),
        Property::new(
            "one permission a pair",
            "Of any two processes, at most one has the permission of the other.",
            "Carvalho and Roucairol 1983",
        ),
        liveness(PAPER),
    ],
    costs: &[
        Cost::new("messages an entry", "2 (N - 1)", "messages", messages),
        Cost::new("synchronization delay", "T", "ms", |s| {
            in_millis(synchronization_delay(s.duration("delay")))
        }),
    ],
    papers: &[
        "Ricart, Agrawala: An Optimal Algorithm for Mutual Exclusion in Computer Networks. CACM 24(1), 1981",
        "Carvalho, Roucairol: On Mutual Exclusion in Computer Networks. CACM 26(2), 1983",
        "Chandra, Toueg: Unreliable Failure Detectors for Reliable Distributed Systems. JACM 43(2), 1996",
    ],
    figures: &[figure!("5.2 P1 and P3 ask at once", "ricart_agrawala/scripts/figure_5_2")],
    weaknesses: explained![
        /// A request is lost. Its process waits for ever, and soon all others wait for that
        /// process.
        Weakness::need("lost-message", "reliable", &["liveness"])
            .plan(|plan| set_faults(plan, "at 0.2s drop request n1 -> n2 x1")),
        /// A process crashes, and all others wait for its reply for ever.
        Weakness::known("crash", "Ricart and Agrawala 1981: a failed node must be detected", &["liveness"])
            .plan(|plan| set_faults(plan, "at 0.2s crash n2")),
        /// A process that is inside is only slow. The others suspect it, and one of them enters.
        Weakness::known("wrong-suspicion", "Chandra and Toueg 1996: strong accuracy", &["exclusion"])
            .settings(&[("detector", "heartbeats"), ("hold", "100ms"), ("think", "0s")])
            .plan(|plan| {
                set_faults(plan, "at 0.9s pause n1 for 1s");
                plan.safety = secs(3);
            }),
        /// The process with the later request defers its reply, and two processes can enter
        /// together.
        Weakness::known("later-defers", "a widespread misreading of the rule", &["exclusion", "order"])
            .settings(&[("defers", "later")]),
    ],
    explorations: explained![
        /// Each process enters and leaves, while messages overtake each other.
        Exploration::new("small", PARAMETERS, explorer!(|settings| world::<Process>(settings, &[]))),
        /// Processes keep their permissions. Of any two, at most one has that of the other.
        Exploration::new("kept-permissions", PARAMETERS, explorer!(|s| world::<Process>(s, KEPT))),
        /// One process may crash, and then the others wait for its reply.
        Exploration::new("crash", PARAMETERS, explorer!(|s| world::<Process>(s, &[]).budgets(CRASH)))
            .violates("liveness"),
        /// The process with the later request defers its reply, and two processes enter.
        Exploration::new(
            "later-defers",
            PARAMETERS,
            explorer!(|s| world::<Process>(s, &[("defers", "later")])),
        )
        .violates("exclusion"),
    ],
    experiments: &[measure::COST, measure::CRASH],
    must_exercise: &["note.mutex.entered", "mutex.waited"],
};

const KEPT: &[(&str, &str)] = &[("permissions", "kept")];
const CRASH: Budgets = Budgets { crashes: 1, ..Budgets::NONE };
