//! Maekawa's algorithm in the laboratory.

use synod_protocols::mutex::maekawa::{Coterie, Maekawa as Process, SOURCE, Setup, cost, invariants};
use synod_sim::{Odds, Standalone};

use super::ensemble::Processes;
use super::measure::DELAY;
use super::workload::Workload;
use super::*;
use crate::client_history::ClientHistory;
use crate::mechanism::shorthand::*;

mod explore;
mod measure;

/// The catalogue entry.
pub struct Maekawa;

impl Mechanism for Maekawa {
    type Subject = EnsembleSubject<Processes<Process>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(processes(
            settings.config::<Process>(plan.nodes),
            Workload::drawn(plan, settings),
        ))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(&mut subject.ensemble_mut().clients.client_history)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Process>(settings.sizes(&[3, 4, 7, 9, 13]))
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(25);
    }
}

fn processes(setup: Setup, clients: Workload) -> Processes<Process> {
    let mut processes = Processes::new(setup, clients);
    processes.no_deadlock = Some(invariants::no_deadlock);
    processes.counted = &[("inquire", "mutex.inquiries"), ("yield", "mutex.yields")];
    processes
}

fn coterie(settings: &Settings) -> Coterie {
    settings.config::<Process>(settings.integer("nodes")).coterie
}

/// The published bound on the messages of an entry.
fn messages_most(settings: &Settings) -> f64 {
    cost::messages_published_most(coterie(settings).largest_set() as u64) as f64
}

parameters! {
    /// The request sets: the lines of a projective plane, or a row and a column of a grid.
    const COTERIE = word("coterie", &["plane", "grid"]);
    /// The prevention of circular waits: with Sanders' correction, as published in 1985, or none.
    const HANDLING = word("handling", &["full", "as-published", "none"]);
}

const SECTION_3_2: &str = "Maekawa 1985, section 3.2";
const STUCK: &[&str] = &["no deadlock", "liveness"];
const ANY_PROPERTY: &[&str] = &["exclusion", "no deadlock", "liveness"];

const CARD: Card = Card {
    aliases: "maekawa-quorum coterie",
    notation: &["n4@2 is the request of n4 with the timestamp 2"],
    thumbnail: "ring 7 *0 *1 *3 0>1 0>3 2<1 4<1",
    script_sentences: super::SCRIPT_SENTENCES,
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::mutex::maekawa::Maekawa>(entry.name())
            .examples(&["enter", "leave"], &["coterie=grid"])
            .unanswered("leave")
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "maekawa",
    family: Family::Mutex,
    chapter: "5.3",
    question: "How few permissions does a process need to enter alone?",
    source: SOURCE,
    survives: &["any delay and any pause", "any number of concurrent requests"],
    parameters: parameters![
        /// Processes (N); a hunt draws 3 to 13 if it is not set.
        integer("nodes", 7, 2..=256),
        COTERIE,
        HANDLING,
        HOLD,
        THINK,
        DELAY,
    ],
    properties: PROPERTIES,
    costs: &[
        Cost::new("messages an entry, alone", "3 (K - 1)", "messages", |settings| {
            cost::messages_uncontended(coterie(settings).largest_set() as u64) as f64
        }),
        Cost::new("messages an entry, most (published)", "5 (K - 1)", "messages", messages_most),
        Cost::new("synchronization delay", "2 T", "ms", |settings| {
            in_millis(cost::synchronization_delay(settings.duration("delay")))
        }),
    ],
    papers: &[
        "Maekawa: A √N Algorithm for Mutual Exclusion in Decentralized Systems. ACM TOCS 3(2), 1985",
        "Sanders: The Information Structure of Distributed Mutual Exclusion Algorithms. ACM TOCS 5(3), 1987",
        "Singer: A Theorem in Finite Projective Geometry. Transactions of the AMS 43, 1938",
    ],
    figures: &[figure!("5.3 Two request sets that meet in P2", "maekawa/scripts/figure")],
    weaknesses: WEAKNESSES,
    explorations: explore::EXPLORATIONS,
    experiments: &[measure::COST, measure::REQUEST_SETS, measure::DEADLOCK],
    must_exercise: &["note.mutex.entered", "mutex.waited", "mutex.inquiries", "mutex.yields"],
};

const EXCLUSION: Property = exclusion("Maekawa 1985, section 1; Lamport 1986, mutual exclusion property");
const LIVENESS: Property = liveness(SECTION_3_2);

const PROPERTIES: &[Property] = properties![
    EXCLUSION,
    /// If processes wait and none stays inside for ever, one of them enters.
    new("no deadlock", "Maekawa 1985, section 3.2; Sanders 1987"),
    /// Once all its arbiters know a request, each other process enters at most twice before it.
    new("fairness", SECTION_3_2),
    /// With full handling, an arbiter has sent FAILED for every request in its queue but the first.
    new("waiting requests have failed", "Sanders 1987"),
    LIVENESS,
];

const WEAKNESSES: &[Weakness] = explained![
    /// Arbiters only queue requests, and processes that hold each other's grants wait in a circle.
    Weakness::known("no-handling", SECTION_3_2, STUCK).settings(&[("handling", "none")]),
    /// A request that is overtaken in a queue receives no FAILED, so it keeps its grants for ever.
    Weakness::known("as-published", "Sanders 1987", STUCK)
        .settings(&[("handling", "as-published"), ("think", "0s")]),
    /// An INQUIRE overtakes its GRANT and is ignored, which leads to a circular wait.
    Weakness::need("no-fifo", "fifo", ANY_PROPERTY).plan(reorder),
    /// A returned grant arrives again, and its process enters although another one has the grant.
    Weakness::need("repeated-message", "reliable", &["exclusion"]).settings(&[("think", "0s")]).plan(
        |plan| {
            plan.network.duplication = Odds::percent(20);
            set_delay(plan, Delay::micros(100, 10_000));
        }
    ),
    /// One message is lost, and the processes that share its arbiter wait for ever. If it was a
    /// grant, the arbiter waits for the process that waits for the arbiter.
    Weakness::need("lost-message", "reliable", STUCK)
        .plan(|plan| set_faults(plan, "at 0.2s drop * n1 -> n2 x1")),
    /// A process restarts without its state. The requests in its queue wait for ever, or it grants
    /// its permission twice.
    Weakness::known("forgetful-arbiter", "Maekawa 1985: its processes do not fail", ANY_PROPERTY)
        .settings(&[("think", "0s")])
        .plan(|plan| set_faults(plan, "at 0.3s kill n2 for 0.01s")),
];
