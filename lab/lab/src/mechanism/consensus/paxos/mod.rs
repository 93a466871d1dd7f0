//! Single-decree Paxos in the laboratory.

use std::sync::Arc;

use synod_machine::{Machine, NodeId};
use synod_protocols::consensus::paxos::{Config, Flaws, SOURCE, cost};
use synod_sim::{Delay, Fault, FaultKind, Odds, Plan, Standalone, Swarm, Tolerance};

use super::shared;
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::shorthand::*;
use crate::planted;

pub mod explore;
mod group;
mod measure;

pub use group::Group;
use group::Node;

/// The catalogue entry.
pub struct SingleDecree;

impl Mechanism for SingleDecree {
    type Subject = EnsembleSubject<Group>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let (nodes, is_apart) = (plan.nodes, are_apart(settings) && plan.nodes >= 4);
        let mut config = Arc::new(if is_apart { separate(2, nodes - 1, nodes) } else { colocated(nodes) });
        settings.apply::<Node>(&mut config);
        EnsembleSubject::portable(Group::new(Arc::unwrap_or_clone(config), settings.duration("within")))
            .overlooking(overlooked(settings, &["P2b", "P2c"]))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.ensemble_mut().client_history())
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        if are_apart(settings) && nodes < 4 {
            return Err(format!(
                "expected at least 4 nodes for two proposers, an acceptor and a learner, found {nodes}"
            ));
        }
        let acceptors = if are_apart(settings) { nodes - 3 } else { nodes };
        at_most(settings, "prepare-quorum", acceptors, "the number of acceptors")
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Node::NEEDS,
            nodes: settings.sizes(if are_apart(settings) { &[6, 8] } else { &[3, 4, 5] }),
            // There is only one decision, so many short runs show more than a few long ones.
            safety: (ms(200), secs(4)),
            tolerance: Tolerance { wipes_max: 0, lost_max: u64::from(!are_apart(settings)) },
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        if are_apart(settings) {
            plan.leave_dead = 0;
        }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(60);
    }
}

/// Whether the roles have separate nodes. Then no node stays down, because it could be the last one
/// of its role.
fn are_apart(settings: &Settings) -> bool {
    settings.word("roles") == "apart"
}

fn colocated(nodes: u64) -> Config {
    Config::colocated((1..=nodes).map(NodeId))
}

/// A group of proposers, acceptors and learners, in this order, given by the last node of each
/// role.
fn separate(proposer: u64, acceptor: u64, learner: u64) -> Config {
    let nodes = |after: u64, last: u64| (after + 1..=last).map(NodeId);
    Config::separate(nodes(0, proposer), nodes(proposer, acceptor), nodes(acceptor, learner))
}

/// A broken rule violates one of these properties.
const SAFETY: &[&str] =
    &["agreement", "only chosen is learned", "P1a", "P2b", "P2c", "acceptances kept", "one value a ballot"];

/// Kills proposers again and again on a slow network, so that few ballots complete.
fn restless_proposers(plan: &mut Plan) {
    plan.network.delay = Delay::micros(2_000, 30_000);
    plan.network.loss = Odds::percent(20);
    for (number, at) in (1..).zip((20..2_000).step_by(23)) {
        let what = FaultKind::Kill(NodeId(1 + number % 2));
        plan.faults.faults.push(Fault { at: ms(at), what, lasts: Some(ms(5)) });
    }
}

parameters! {
    /// The role that sends the outcome to the learners.
    const ANNOUNCE = word("announce", &["proposer", "acceptors"]);
}

const CARD: Card = Card {
    aliases: "basic-paxos single-decree-paxos flexible-paxos synod",
    notation: &[super::BALLOT, "the value follows the colon"],
    thumbnail: "time 3 0>1@0 0>2@0 1<0@2.5 2<0@3 0>1@6.5 0>2@6.5 1<0@9 2<0@9.5",
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::consensus::paxos::Paxos<String>>(entry.name()).examples(
            &["propose blue", "learn"],
            &["proposers=n1,n2", "acceptors=n1..n3", "learners=n1..n3", "announce=acceptors", "retry=200ms"],
        )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "paxos",
    family: Family::Consensus,
    chapter: "4.2",
    question: "How do processes that crash agree on one value, and never on two?",
    source: SOURCE,
    survives: &[
        "crashes of any node at any moment, also in the middle of a sync",
        shared::NETWORK,
        "clocks of any rate",
    ],
    parameters: parameters![
        /// Nodes; a hunt draws 3 to 5 (apart: 6 or 8) if it is not set.
        integer("nodes", 3, 1..=64),
        /// Every node plays every role; or n1 and n2 propose, the last node learns, and the others
        /// vote.
        word("roles", &["together", "apart"]),
        ANNOUNCE,
        /// A request that has no answer for this long is sent again.
        duration("retry", ms(200), ms(1)..=secs(60)),
        /// The longest first wait of a refused proposer; it doubles with each refusal.
        duration("backoff", ms(20), ms(0)..=secs(2)),
        /// All clients send their first request within this time. If it is short, proposers duel.
        duration("within", ms(40), ms(0)..=secs(10)),
        /// The number of promises that end phase 1; a majority if it is not set.
        integer("prepare-quorum", 2, 1..=64),
        /// A known bug to switch on.
        word("bug", Flaws::NAMES),
        /// A run ends when it breaks P2b or P2c, or goes on until two nodes disagree.
        word("stop-at", RULE_OR_HARM),
    ],
    properties: properties![
        /// No two nodes ever learn different values.
        new("agreement", "Lamport 2001, section 2.1"),
        /// Only a value that a client proposed is learned.
        new("validity", "Lamport 2001, section 2.1"),
        /// A node learns only a value that a quorum has accepted under one ballot.
        new("only chosen is learned", "Lamport 2001, section 2.1"),
        shared::P1A,
        /// An acceptance that a disk has confirmed is never forgotten.
        new("acceptances kept", "Lamport 2001, section 2.5"),
        /// A ballot proposes at most one value.
        new("one value a ballot", "Lamport 2001, section 2.2"),
        /// Once a value is chosen, no other value is chosen under a higher ballot.
        new("P2b", "Lamport 2001, section 2.2"),
        /// A ballot proposes the last value that a quorum of its promisers has accepted, if there
        /// is one.
        new("P2c", "Lamport 2001, section 2.2"),
        /// Once the faults are over, every node answers its client with the chosen value.
        new("liveness", "Lamport 2001, section 2.4: with back-off, with probability 1"),
    ],
    costs: &[
        Cost::new("messages until the proposer knows, n acceptors on other nodes", "4 n", "messages", |of| {
            cost::messages(&separate(1, 1 + of.integer("nodes"), 0)) as f64
        }),
        Cost::new("messages until all know, every node in every role", "5 (n - 1)", "messages", |settings| {
            cost::messages(&colocated(settings.integer("nodes"))) as f64
        }),
        Cost::new("delays until the proposer knows", "4", "delays", |_| cost::DELAYS as f64),
        Cost::new("forced writes, every node in every role", "2 n", "writes", |settings| {
            cost::forced_writes(&colocated(settings.integer("nodes"))) as f64
        }),
    ],
    papers: &[
        "Lamport: The Part-Time Parliament. ACM TOCS 16(2), 1998",
        "Lamport: Paxos Made Simple. ACM SIGACT News 32(4), 2001",
        "Fischer, Lynch, Paterson: Impossibility of Distributed Consensus with One Faulty Process. JACM 32(2), 1985",
        "Howard, Malkhi, Spiegelman: Flexible Paxos: Quorum Intersection Revisited. OPODIS 2016",
    ],
    figures: &[figure!("4.2 One value in two phases", "paxos/scripts/figure_4_2")],
    weaknesses: &[
        shared::lost_disk("forgetful-acceptor", SAFETY),
        Weakness::planted("quorums-that-do-not-meet", SAFETY)
            .sentence("One promise ends phase 1, so a proposer can miss the chosen value.")
            .settings(&[("prepare-quorum", "1")]),
        planted!(Flaws, "answer-before-durable", SAFETY),
        planted!(Flaws, "accept-below-promise", SAFETY),
        planted!(Flaws, "ignore-accepted", SAFETY),
        planted!(Flaws, "adopt-lowest", SAFETY),
        planted!(Flaws, "reuse-ballot", SAFETY, roles = "apart").plan(restless_proposers),
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[measure::COST],
    must_exercise: &["paxos.chosen", "client.answered", "note.paxos.gave_way", "note.paxos.attempt"],
};
