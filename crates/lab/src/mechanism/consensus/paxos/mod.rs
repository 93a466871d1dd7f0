//! Single-decree Paxos in the laboratory.

use std::sync::Arc;
use std::time::Duration;

use synod_machine::{Machine, NodeId};
use synod_protocols::consensus::paxos::{Announce, Config, Flaws, Paxos, SOURCE, cost};
use synod_sim::{Delay, Fault, FaultKind, Odds, Plan, Swarm, Tolerance};

use crate::client_history::ClientHistory;
use crate::entry::{
    About, Cost, EnsembleSubject, Family, Figure, Mechanism, Origin, Parameter, Property, Settings, Weakness,
};
use crate::planted;

pub mod explore;
mod group;
mod measure;

pub use group::Group;

/// The catalogue entry.
pub struct SingleDecree;

impl Mechanism for SingleDecree {
    type Subject = EnsembleSubject<Group>;

    const ABOUT: &'static About = &ABOUT;

    fn subject(&self, plan: &Plan, settings: &Settings) -> EnsembleSubject<Group> {
        EnsembleSubject::new(Group::new(
            Arc::unwrap_or_clone(config(plan.nodes, settings)),
            settings.duration("within"),
        ))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.ensemble_mut().client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        // If roles have separate nodes, dead nodes could be all nodes of a role, so none stays
        // down.
        let apart = settings.word("roles") == "apart";
        Swarm {
            needs: <Paxos<group::Value> as Machine>::NEEDS,
            nodes: settings.sizes(if apart { &[6, 8] } else { &[3, 4, 5] }),
            // There is only one decision, so many short runs show more than a few long ones.
            safety: (Duration::from_millis(200), Duration::from_secs(4)),
            tolerance: Tolerance { wipes_max: 0, lost_max: u64::from(!apart) },
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        if settings.word("roles") == "apart" {
            plan.leave_dead = 0;
        }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = Duration::from_millis(60);
    }
}

/// The roles of a group: every node has all of them, or the first two propose, the last one learns,
/// and the others accept.
fn config(nodes: u64, settings: &Settings) -> Arc<Config> {
    if settings.word("roles") == "together" || nodes < 4 {
        return settings.config::<Paxos<group::Value>>(nodes);
    }
    let mut config = Arc::new(settings_config(1..=2, 3..=nodes - 1, [nodes]));
    settings.apply::<Paxos<group::Value>>(&mut config);
    config
}

fn settings_config(
    proposers: impl IntoIterator<Item = u64>,
    acceptors: impl IntoIterator<Item = u64>,
    learners: impl IntoIterator<Item = u64>,
) -> Config {
    Config::separate(
        proposers.into_iter().map(NodeId),
        acceptors.into_iter().map(NodeId),
        learners.into_iter().map(NodeId),
    )
}

fn announce(settings: &Settings) -> Announce {
    if settings.word("announce") == "acceptors" { Announce::ByAcceptors } else { Announce::ByProposer }
}

/// The properties of which a broken rule violates one.
const SAFETY: &[&str] =
    &["agreement", "only chosen is learned", "P1a", "P2b", "P2c", "acceptances kept", "one value a ballot"];

/// Kills proposers again and again on a slow network, so that few ballots complete.
fn restless_proposers(plan: &mut Plan) {
    plan.network.delay = Delay::micros(2_000, 30_000);
    plan.network.loss = Odds::percent(20);
    for (number, at) in (1..).zip((20..2_000).step_by(23)) {
        let what = FaultKind::Kill(NodeId(1 + number % 2));
        plan.faults.faults.push(Fault {
            at: Duration::from_millis(at),
            what,
            lasts: Some(Duration::from_millis(5)),
        });
    }
}

static ABOUT: About = About {
    name: "paxos",
    family: Family::Consensus,
    chapter: "4.2",
    question: "How do processes that crash agree on one value, and never on two?",
    source: SOURCE,
    survives: &[
        "crashes of any node at any moment, also in the middle of a sync",
        "loss, repetition, reordering and any delay of messages; partitions",
        "clocks of any rate",
    ],
    parameters: &[
        Parameter::integer(
            "nodes",
            3,
            1..=64,
            "Nodes; a hunt draws 3 to 5 (apart: 6 or 8) if it is not set.",
        ),
        Parameter::word(
            "roles",
            &["together", "apart"],
            "Every node plays every role; or n1 and n2 propose, the last node learns, the others vote.",
        ),
        Parameter::word("announce", &["proposer", "acceptors"], "Who tells the learners."),
        Parameter::duration(
            "retry",
            Duration::from_millis(200),
            Duration::from_millis(1)..=Duration::from_secs(60),
            "What was not answered for this long is asked again.",
        ),
        Parameter::duration(
            "backoff",
            Duration::from_millis(20),
            Duration::ZERO..=Duration::from_secs(2),
            "Bound of a refused proposer's first wait; it doubles.",
        ),
        Parameter::duration(
            "within",
            Duration::from_millis(40),
            Duration::ZERO..=Duration::from_secs(10),
            "All clients have asked once within this time: short, and they duel.",
        ),
        Parameter::integer(
            "prepare-quorum",
            2,
            1..=64,
            "Promises that end phase 1; a majority if it is not set.",
        ),
        Parameter::word("bug", Flaws::NAMES, "A known bug to switch on."),
    ],
    properties: &[
        Property::new("agreement", "No two nodes ever learn different values.", "Lamport 2001, section 2.1"),
        Property::new(
            "validity",
            "Only a value that a client proposed is learned.",
            "Lamport 2001, section 2.1",
        ),
        Property::new(
            "only chosen is learned",
            "What a node learns has been accepted by a quorum under one ballot.",
            "Lamport 2001, section 2.1",
        ),
        Property::new(
            "P1a",
            "What an acceptor promised, and its disk confirmed, it never goes back on.",
            "Lamport 2001, sections 2.2 and 2.5",
        ),
        Property::new(
            "acceptances kept",
            "An acceptance that a disk confirmed is never forgotten.",
            "Lamport 2001, section 2.5",
        ),
        Property::new(
            "one value a ballot",
            "Under one ballot at most one value is ever proposed.",
            "Lamport 2001, section 2.2",
        ),
        Property::new(
            "P2b",
            "Once a value is chosen, nothing else is chosen under a higher ballot.",
            "Lamport 2001, section 2.2",
        ),
        Property::new(
            "P2c",
            "A value is proposed only if a quorum, bound by that ballot, has accepted nothing else last.",
            "Lamport 2001, section 2.2",
        ),
        Property::new(
            "liveness",
            "Once faults are over, every node that is asked says what is chosen.",
            "Lamport 2001, section 2.4: with back-off, with probability 1",
        ),
    ],
    costs: &[
        Cost {
            name: "messages until the proposer knows, n acceptors on other nodes",
            formula: "4 n",
            value: |settings| {
                let acceptors = settings.integer("nodes");
                cost::messages(&settings_config([0], 1..=acceptors, [])) as f64
            },
            unit: "messages",
        },
        Cost {
            name: "messages until all know, every node in every role",
            formula: "5 (n - 1)",
            value: |settings| {
                let mut config = Config::colocated((1..=settings.integer("nodes")).map(NodeId));
                config.announce = Announce::ByProposer;
                cost::messages(&config) as f64
            },
            unit: "messages",
        },
        Cost {
            name: "delays until the proposer knows",
            formula: "4",
            value: |_| cost::DELAYS as f64,
            unit: "delays",
        },
        Cost {
            name: "forced writes, every node in every role",
            formula: "2 n",
            value: |settings| {
                cost::forced_writes(&Config::colocated((1..=settings.integer("nodes")).map(NodeId))) as f64
            },
            unit: "writes",
        },
    ],
    papers: &[
        "Lamport: The Part-Time Parliament. ACM TOCS 16(2), 1998",
        "Lamport: Paxos Made Simple. ACM SIGACT News 32(4), 2001",
        "Fischer, Lynch, Paterson: Impossibility of Distributed Consensus with One Faulty Process. JACM 32(2), 1985",
        "Howard, Malkhi, Spiegelman: Flexible Paxos: Quorum Intersection Revisited. OPODIS 2016",
    ],
    figures: &[Figure {
        name: "4.2 One value in two phases",
        script: include_str!("../../../../scripts/paxos/scripts/figure_4_2"),
    }],
    weaknesses: &[
        Weakness {
            name: "forgetful-acceptor",
            sentence: "An acceptor's disk is lost, it votes again, and two quorums no longer share a memory.",
            origin: Origin::Need("stable_storage"),
            violates: SAFETY,
            space: |space| {
                space.needs.stable_storage = false;
                space.tolerance = Tolerance { wipes_max: 1_000, lost_max: 0 };
            },
            ..Weakness::EMPTY
        },
        Weakness {
            name: "quorums-that-do-not-meet",
            sentence: "One promise is taken for enough: a proposer does not hear of what was chosen.",
            settings: &[("prepare-quorum", "1")],
            violates: SAFETY,
            ..Weakness::EMPTY
        },
        planted!(Flaws, "answer-before-durable", SAFETY),
        planted!(Flaws, "accept-below-promise", SAFETY),
        planted!(Flaws, "ignore-accepted", SAFETY),
        planted!(Flaws, "adopt-lowest", SAFETY),
        Weakness { plan: restless_proposers, ..planted!(Flaws, "reuse-ballot", SAFETY, roles = "apart") },
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[measure::COST],
    must_exercise: &["paxos.chosen", "client.answered", "note.paxos.gave_way", "note.paxos.attempt"],
};
