//! The two generals in the laboratory.

use std::time::Duration;

use synod_machine::{Group, Machine, NodeId};
use synod_protocols::consensus::two_generals::{Command, FIRST, General, Protocol, SECOND, SOURCE, cost};
use synod_sim::{ALL_STARTED, Clients, Delay, Odds, Plan, Standalone, Swarm, Violation};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod explore;
mod measure;

/// The catalogue entry.
pub struct TwoGenerals;

/// Both generals, with a client that orders the attack.
#[derive(Debug)]
pub struct Generals {
    group: Group<General>,
}

impl Ensemble for Generals {
    type Machine = General;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<General>) {
        clients.after(ALL_STARTED, 0);
    }

    fn on_timer(&mut self, _: u64, clients: &mut Clients<General>) -> Result<(), Violation> {
        clients.send(0, FIRST, Command::Attack);
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        [FIRST, SECOND].into_iter().all(|node| nodes.machine(node).and_then(General::done).is_some())
    }
}

/// The longest time until the first general has its order.
const ORDERED: Duration = ms(31);
/// Nodes start within this time, so their dawns differ by as much.
const MARGIN: Duration = ms(15);

impl Mechanism for TwoGenerals {
    type Subject = EnsembleSubject<Generals>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    /// All messages arrive before dawn.
    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let protocol = settings.config::<General>(2);
        let dawn = ORDERED + MARGIN + plan.network.delay_bound.unwrap_or_default() * protocol.messages;
        EnsembleSubject::portable(Generals { group: Group::new(Protocol { dawn, ..protocol }) })
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        if nodes != 2 {
            return Err(format!("expected 2 nodes, one for each general, found {nodes}"));
        }
        let (messages, limit) = (settings.integer("messages"), "the messages that this general gets");
        at_most(settings, "first-needs", messages / 2, limit)?;
        at_most(settings, "second-needs", messages.div_ceil(2), limit)
    }

    fn space(&self, _: &Settings) -> Swarm {
        // There is only one dawn, so runs are short.
        let (safety, without) = ((ms(200), ms(400)), Swarm::CRASHES.to_vec());
        Swarm { needs: General::NEEDS, nodes: vec![2], safety, without, ..Swarm::default() }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(70);
    }
}

const PROTOCOL: &[Parameter] = parameters![
    /// The messages of the protocol (k).
    integer("messages", 3, 1..=12),
    /// The messages that the first general needs to attack; all of its messages if it is not set.
    integer("first-needs", 1, 0..=6),
    /// The messages that the second general needs to attack; all of its messages if it is not set.
    integer("second-needs", 2, 1..=6),
    /// The messengers for each message (m).
    integer("messengers", 1, 1..=16),
];

const CARD: Card = Card {
    aliases: "coordinated-attack 2-generals",
    thumbnail: "time 2 0>1@0 1<0@2.3 0>1@4.6 1<0@6.9 0x1@9.2+3",
    is_timed: true,
    standalone: Some(|entry| {
        let mut general = Standalone::of::<General>(entry.name())
            .preset(&[("dawn", "30s")])
            .unanswered("attack")
            .examples(&["attack"], &["messages=3", "dawn=30s"]);
        general.nodes = 2;
        general
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "two-generals",
    family: Family::Consensus,
    chapter: "1",
    question: "How many messengers make a joint attack certain, if each may be caught?",
    source: SOURCE,
    survives: &["any delay up to a known bound, and nothing else"],
    parameters: PROTOCOL,
    properties: &[
        Property::new("coordination", "Both generals attack, or neither does.", "Gray 1978"),
        Property::new("liveness", "At dawn, each general either attacks or stays.", "Gray 1978"),
    ],
    costs: &[Cost::new("messengers", "m k", "messengers", |settings| {
        cost::messengers(&settings.config::<General>(2)) as f64
    })],
    papers: &[
        "Akkoyunlu, Ekanadham, Huber: Some Constraints and Tradeoffs in the Design of Network Communications. SOSP 1975",
        "Gray: Notes on Data Base Operating Systems. 1978",
        "Varghese, Lynch: A Tradeoff Between Safety and Liveness for Randomized Coordinated Attack Protocols. PODC 1992",
    ],
    weaknesses: &[
        Weakness::need("caught-messenger", "reliable", &["coordination"])
            .sentence("The last message is lost. Its sender cannot know that, and attacks alone.")
            .plan(|plan| plan.network.loss = Odds::percent(30)),
        Weakness::need("late-messenger", "bounded_delay", &["coordination"])
            .sentence("A message is still on its way at dawn, which has the same effect as its loss.")
            .plan(|plan| plan.network.delay = Delay::micros(1_000, 50_000)),
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[measure::CERTAINTY],
    must_exercise: &["note.generals.attacks"],
    ..About::EMPTY
};
