//! Central mutual exclusion in the laboratory.

use synod_protocols::mutex::central::{Process, SOURCE, messages_per_entry, synchronization_delay};
use synod_sim::Standalone;
use synod_sim::explore::Budgets;

use super::ensemble::Processes;
use super::explore::{PARAMETERS, World, world};
use super::measure::{self, Load};
use super::workload::Workload;
use super::*;
use crate::client_history::ClientHistory;
use crate::mechanism::shorthand::*;

/// The catalogue entry.
pub struct Central;

impl Mechanism for Central {
    type Subject = EnsembleSubject<Processes<Process>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let mut clients = Workload::drawn(plan, settings);
        clients.nodes = FIRST_CLIENT..=plan.nodes;
        EnsembleSubject::portable(Processes::new(settings.config::<Process>(plan.nodes), clients))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(&mut subject.ensemble_mut().clients.client_history)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Process>(settings.sizes(&[2, 3, 5, 9]))
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(25);
    }
}

/// The coordinator n1 has no client, because its own entries would cost no messages.
const FIRST_CLIENT: u64 = 2;

const CARD: Card = Card {
    title: "Central coordinator",
    aliases: "central-mutex central-server centralized-mutex lock-server",
    thumbnail: "time 3 0>1@0+1.5 1<0@1.7+1.5 0=3.2-6 2>1@3+1.5 0>1@6+1.5 1<2@7.7+1.5 2=9.2-12",
    standalone: Some(|entry| {
        Standalone::of::<Process>(entry.name()).examples(&["enter", "leave"], &[]).unanswered("leave")
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "central",
    family: Family::Mutex,
    chapter: "5",
    question: "How do processes take turns with the help of a coordinator?",
    source: SOURCE,
    survives: &["any delay, any order of messages and any pause", "any number of concurrent requests"],
    parameters: parameters![
        /// Processes, including the coordinator; a hunt draws 2 to 9 if it is not set.
        integer("nodes", 4, 2..=1_024),
        HOLD,
        THINK,
        DELAY,
    ],
    properties: &[exclusion("Dijkstra 1965"), liveness("Dijkstra 1965")],
    costs: &[
        Cost::new("messages an entry", "3", "messages", |_| messages_per_entry() as f64),
        Cost::new("synchronization delay", "2T", "ms", |s| {
            in_millis(synchronization_delay(s.duration("delay")))
        }),
    ],
    papers: &[
        "Tanenbaum, van Steen: Distributed Systems. Section on mutual exclusion, a centralized algorithm",
    ],
    weaknesses: explained![
        /// A release is lost, and the coordinator waits for it for ever.
        Weakness::need("lost-message", "reliable", &["liveness"])
            .plan(|plan| set_faults(plan, "at 0.2s drop release n2 -> n1 x1")),
        /// The coordinator restarts without its state while a process is inside, and admits
        /// another.
        Weakness::known("forgetful-coordinator", SINGLE_POINT, &["exclusion"])
            .settings(&[("think", "60ms"), ("hold", "30ms")])
            .space(|space| space.nodes = vec![3, 5])
            .plan(|plan| set_faults(plan, "at 0.2s crash n1 for 0.005s")),
    ],
    explorations: explained![
        /// Each process, including the coordinator, enters and leaves.
        Exploration::new("small", PARAMETERS, explorer!(|settings| with(settings, Budgets::NONE))),
        /// One message may be lost, and then a process waits for ever.
        Exploration::new("lost-message", PARAMETERS, explorer!(|settings| with(settings, LOSS)))
            .violates("liveness"),
        /// One process may restart without its state, and then two processes can be inside.
        Exploration::new("forgetful-coordinator", PARAMETERS, explorer!(|settings| with(settings, RESTART)))
            .violates("exclusion"),
    ],
    experiments: &[Experiment {
        name: "central-cost",
        rows: &[row(
            &[ANY],
            &[
                measure::messages("Tanenbaum, van Steen: 3", |_| messages_per_entry() as f64),
                measure::entries("heavy load: 1 / (SD + E), SD = 2T", |settings| {
                    measure::rate(settings, synchronization_delay(settings.duration("delay")))
                }),
            ],
        )],
        run: |trial| {
            let clients = FIRST_CLIENT..=trial.settings.integer("nodes");
            measure::cost::<Process>(trial, &Load { clients, ..Load::saturated(trial.settings, 2) })
        },
        ..measure::COST
    }],
    must_exercise: &["note.mutex.entered", "mutex.waited"],
    ..About::EMPTY
};

const SINGLE_POINT: &str = "Tanenbaum, van Steen: the coordinator is a single point of failure";
const LOSS: Budgets = Budgets { losses: 1, ..Budgets::NONE };
const RESTART: Budgets = Budgets { crashes: 1, restarts: 1, ..Budgets::NONE };

fn with(settings: &Settings, budgets: Budgets) -> World<Process> {
    world(settings, &[]).budgets(budgets)
}
