//! Lamport's mutual exclusion in the laboratory.

use synod_protocols::mutex::lamport::{Process, SOURCE, messages_per_entry, synchronization_delay};
use synod_sim::Standalone;

use super::ensemble::Processes;
use super::explore::{PARAMETERS, world};
use super::measure::{self, Load};
use super::workload::Workload;
use super::*;
use crate::client_history::ClientHistory;
use crate::mechanism::shorthand::*;

/// The catalogue entry.
pub struct Lamport;

impl Mechanism for Lamport {
    type Subject = EnsembleSubject<Processes<Process>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    const REASONS: &'static [Reason] =
        &[Reason::new("no-fifo", "two processes are inside", |witness| witness.property() == "exclusion")];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let config = settings.config::<Process>(plan.nodes);
        EnsembleSubject::portable(Processes::new(config, Workload::drawn(plan, settings)))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(&mut subject.ensemble_mut().clients.client_history)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Process>(settings.sizes(&[2, 3, 5, 7]))
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(25);
    }
}

const CARD: Card = Card {
    title: "Lamport's mutex",
    aliases: "lamport-mutual-exclusion",
    notation: &["the number of a message is a Lamport timestamp"],
    thumbnail: "time 3 0>1@0 0>2@0 1<0@2.4 2<0@3 0=5-9 0>1@9 0>2@9",
    standalone: Some(|entry| {
        Standalone::of::<Process>(entry.name()).examples(&["enter", "leave"], &[]).unanswered("leave")
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "lamport-mutex",
    family: Family::Mutex,
    chapter: "5",
    question: "How do equal processes take turns without a coordinator?",
    source: SOURCE,
    survives: &["any delay and any pause", "any number of concurrent requests"],
    parameters: parameters![
        /// Processes; a hunt draws 2 to 7 if it is not set.
        integer("nodes", 3, 2..=64),
        HOLD,
        THINK,
        DELAY,
    ],
    properties: &[
        exclusion("Lamport 1978, condition I"),
        Property::new(
            "order",
            "Requests are granted in the order of their stamps.",
            "Lamport 1978, condition II",
        ),
        liveness("Lamport 1978, condition III"),
    ],
    costs: &[
        Cost::new("messages an entry", "3 (N - 1)", "messages", messages),
        Cost::new("synchronization delay", "T", "ms", |s| {
            in_millis(synchronization_delay(s.duration("delay")))
        }),
    ],
    papers: &["Lamport: Time, Clocks, and the Ordering of Events in a Distributed System. CACM 21(7), 1978"],
    weaknesses: explained![
        /// An acknowledgement overtakes the request that was sent before it, and two processes
        /// enter.
        Weakness::need("no-fifo", "fifo", &["exclusion", "order"]).plan(reorder),
        /// A request is lost. Its receiver enters out of turn, or all processes wait for ever.
        Weakness::need("lost-message", "reliable", &["exclusion", "order", "liveness"])
            .plan(|plan| set_faults(plan, "at 0.2s drop request n1 -> n2 x1")),
    ],
    explorations: explained![
        /// Each process enters and leaves.
        Exploration::new("small", PARAMETERS, explorer!(|settings| world::<Process>(settings, &[]))),
        /// An acknowledgement overtakes a request, and two processes enter.
        Exploration::new("no-fifo", PARAMETERS, explorer!(|s| world::<Process>(s, &[]).unordered()))
            .violates("exclusion"),
    ],
    experiments: &[Experiment {
        name: "lamport-mutex-cost",
        rows: &[row(
            &[ANY],
            &[
                measure::messages("Lamport 1978: 3 (N - 1)", messages),
                measure::entries("heavy load: 1 / (SD + E), SD = T", |settings| {
                    measure::rate(settings, synchronization_delay(settings.duration("delay")))
                }),
            ],
        )],
        run: |trial| measure::cost::<Process>(trial, &Load::saturated(trial.settings, 1)),
        ..measure::COST
    }],
    must_exercise: &["note.mutex.entered", "mutex.waited"],
    ..About::EMPTY
};

fn messages(settings: &Settings) -> f64 {
    messages_per_entry(settings.integer("nodes")) as f64
}
