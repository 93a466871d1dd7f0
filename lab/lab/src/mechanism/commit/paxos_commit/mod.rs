//! Paxos Commit in the laboratory.

use synod_machine::NodeId;
use synod_protocols::commit::Accounts;
use synod_protocols::commit::paxos_commit::cost::{self, Setting};
use synod_protocols::commit::paxos_commit::{Config, Flaws, PaxosCommit, Record, SOURCE};
use synod_sim::{Fault, FaultKind, Odds, Plan, Standalone, Swarm};

use super::about::*;
use super::bank::{self, Bank};
use crate::entry::*;
use crate::mechanism::shorthand::*;
use crate::planted;

mod explore;
mod measure;

/// The catalogue entry.
pub struct PaxosCommitEntry;

type Node = PaxosCommit<Accounts>;

impl bank::Node for Node {
    /// The leader's own acceptor sends no message that waits for its records.
    fn is_forced(record: &Record<Accounts>) -> bool {
        matches!(record, Record::Prepared { .. } | Record::Pledged { .. })
    }

    fn record_bytes(record: &Record<Accounts>) -> usize {
        match record {
            Record::Checkpoint(_) => 4_000,
            Record::Prepared { .. } => 700,
            Record::Pledged { .. } => 200,
            Record::Resolved { .. } => 60,
        }
    }
}

impl Mechanism for PaxosCommitEntry {
    type Subject = EnsembleSubject<Bank<Node>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(Bank::new(config(plan, settings), settings.duration("think")).staged(plan))
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        at_most(settings, "failures", nodes.saturating_sub(1) / 2, "F failures need 2F + 1 nodes")
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Node>(settings)
    }

    /// As many nodes may stay down as acceptors may fail.
    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        plan.leave_dead = plan.leave_dead.min(failures(plan.nodes, settings));
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        (plan.workload, plan.safety) = (SCENE_WORKLOAD, bank::STORY);
    }
}

/// How many acceptors may fail: F.
fn failures(nodes: u64, settings: &Settings) -> u64 {
    let most = nodes.saturating_sub(1) / 2;
    if settings.is_given("failures") { settings.integer("failures").min(most) } else { most }
}

fn config(plan: &Plan, settings: &Settings) -> Config {
    let acceptors = 2 * failures(plan.nodes, settings) + 1;
    let mut config = Config {
        faster: match settings.word("faster").as_str() {
            "yes" => true,
            "no" => false,
            _ => plan.workload.is_multiple_of(2),
        },
        votes_within: settings.duration("votes-within"),
        retry: settings.duration("retry"),
        records_max: [3, 20, 4_096][((plan.workload >> 8) % 3) as usize],
        ..Config::new((1..=acceptors).map(NodeId))
    };
    config.flaws.set(&settings.word("bug")).expect("the parameter lists the known bugs");
    config
}

/// Empties one disk after another, while decisions get lost.
fn forgetful_nodes(plan: &mut Plan) {
    plan.network.loss = Odds::percent(20);
    for (number, at) in (0..).zip((200..1_000).step_by(150)) {
        let what = FaultKind::Wipe(NodeId(1 + number % plan.nodes));
        let (at, lasts) = (ms(at), Some(ms(5)));
        plan.faults.faults.push(Fault { at, what, lasts });
    }
}

/// Every node participates, and as many as possible are acceptors.
fn setting(settings: &Settings, faster: bool) -> Setting {
    let participants = settings.integer("nodes");
    Setting { participants, failures: failures(participants, settings), together: true, faster }
}

const CARD: Card = Card {
    title: "Paxos Commit",
    notation: &[super::TRANSACTION, "2a proposes a vote to the acceptors, and 2b reports the accepted votes"],
    thumbnail: "time 4 0>1@0 0>2@0 0>3@0 0#3.5 2<1@4 3<1@4.5 1>2@8.5 1>3@8.5",
    standalone: Some(|entry| {
        Standalone::of::<PaxosCommit<Accounts>>(entry.name())
            .examples(&["commit 1 n1=a+5 n2=b+5,b?"], &["acceptors=n1..n3", "faster=yes"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "paxos-commit",
    family: Family::Commit,
    chapter: "6.3",
    question: "How does a transaction end in the same way everywhere, without waiting for crashed or unreachable nodes?",
    source: SOURCE,
    survives: &[
        "crashes of any node at any moment, also in the middle of a sync; F of 2F + 1 acceptors may stay down",
        "loss, repetition, reordering and any delay of messages; partitions",
        "clocks of any rate",
    ],
    parameters: parameters![
        /// Nodes, each leader and participant; a hunt draws 2 to 5 if it is not set.
        integer("nodes", 3, 1..=64),
        /// F: the first 2F + 1 nodes are acceptors; as many as there can be if it is not set.
        integer("failures", 1, 0..=31),
        /// Whether acceptors report directly to the participants; with `any`, each run draws it.
        word("faster", &["any", "yes", "no"]),
        VOTES_WITHIN,
        /// A participant in doubt leads after this time at the earliest.
        duration("retry", ms(400), ms(1)..=secs(60)),
        THINK,
        /// A known bug to plant.
        word("bug", Flaws::NAMES),
    ],
    properties: PROPERTIES,
    costs: &[
        Cost::new("messages, N participants", "N (F + 3) - 3", "messages", |settings| cost::messages(setting(settings, false)) as f64),
        Cost::new("messages of Faster Paxos Commit", "(N - 1) (2F + 3)", "messages", |settings| cost::messages(setting(settings, true)) as f64),
        Cost::new("delays until participants decide", "4", "delays", |_| cost::delays(false) as f64),
        Cost::new("forced writes", "N + F + 1", "writes", |settings| {
                let Setting { participants, failures, .. } = setting(settings, false);
                cost::forced_writes(participants, failures) as f64
            }),
    ],
    papers: &[
        "Gray, Lamport: Consensus on Transaction Commit. ACM TODS 31(1), 2006",
        "Lamport: Paxos Made Simple. ACM SIGACT News 32(4), 2001",
    ],
    weaknesses: &[
        FORGETFUL.space(|space| {
(FORGETFUL.space)(space);
space.nodes = vec![3];
})
            .plan(forgetful_nodes),
        Weakness::known("one-acceptor", "Gray and Lamport 2006, section 5", &["liveness"])
            .sentence("With F = 0 it is two-phase commit: while the only acceptor is down, all participants are in doubt.")
            .settings(&[("failures", "0")])
            .space(|space| space.nodes = vec![3, 4, 5])
            .plan(|plan| plan.leave_dead = 1),
        planted!(Flaws, "vote-before-durable", ATOMICITY),
        planted!(Flaws, "presume-yes", ATOMICITY),
        planted!(Flaws, "ignore-accepted", ATOMICITY),
    ],
    explorations: explore::EXPLORATIONS,
    experiments: &[measure::COST, measure::CRASH],
    must_exercise: &["client.committed", "client.aborted", "commit.was in doubt", "note.paxos_commit.ballot"],
    ..About::EMPTY
};
