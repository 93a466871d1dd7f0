//! Three-phase commit in the laboratory.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::commit::Accounts;
use synod_protocols::commit::three_phase::{Config, Flaws, Record, SOURCE, ThreePhase, cost};
use synod_sim::{Delay, Fault, FaultKind, Odds, Plan, Script, Standalone, Swarm};

use super::about::*;
use super::bank::{self, Bank};
use crate::entry::*;
use crate::mechanism::shorthand::SCENE_WORKLOAD;
use crate::planted;

mod explore;
mod measure;

/// The catalogue entry.
pub struct ThreePhaseCommit;

type Node = ThreePhase<Accounts>;

impl bank::Node for Node {
    fn record_bytes(record: &Record<Accounts>) -> usize {
        match record {
            Record::Checkpoint(_) => 4_000,
            Record::Prepared { .. } => 700,
            _ => 60,
        }
    }
}

impl Mechanism for ThreePhaseCommit {
    type Subject = EnsembleSubject<Bank<Node>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(Bank::new(config(plan, settings), settings.duration("think")).staged(plan))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Node>(settings)
    }

    /// All nodes may crash, and then all must restart.
    fn shape(&self, plan: &mut Plan, _: &Settings) {
        plan.leave_dead = 0;
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        (plan.workload, plan.safety) = (SCENE_WORKLOAD, bank::STORY);
    }
}

fn config(plan: &Plan, settings: &Settings) -> Config {
    let mut config = Config {
        votes_within: settings.duration("votes-within"),
        answers_within: settings.duration("answers-within"),
        patience: settings.duration("patience"),
        records_max: [3, 20, 4_096][(plan.workload % 3) as usize],
        ..Config::default()
    };
    config.flaws.set(&settings.word("bug")).expect("the parameter lists the known bugs");
    config
}

/// Divides the network again and again, and does nothing else.
fn partitions(plan: &mut Plan) {
    plan.network.loss = Odds::NEVER;
    plan.network.duplication = Odds::NEVER;
    plan.network.queue_bytes_max = None;
    let all: Vec<NodeId> = (1..=plan.nodes).map(NodeId).collect();
    let (one, other) = all.split_at(all.len() / 2);
    plan.faults = (1..10).fold(Script::default(), |script, number| {
        let groups = FaultKind::Partition(vec![one.to_vec(), other.to_vec()]);
        script.at_for(ms(137) * number, groups, ms(90))
    });
}

/// Clocks run almost twice as fast, so that slow answers come too late.
fn fast_clocks(plan: &mut Plan) {
    plan.network.delay = Delay::micros(8_000, 10_000);
    plan.network.delay_bound = Some(plan.network.delay.most());
    plan.disk.sync = Delay::micros(10_000, 50_000);
    for node in (1..=plan.nodes).map(NodeId) {
        let what = FaultKind::Drift { node, ppm: 900_000 };
        plan.faults.faults.push(Fault { at: Duration::ZERO, what, lasts: None });
    }
}

/// All nodes lose power at the end, and all but one restart.
fn total_failure(plan: &mut Plan) {
    plan.leave_dead = 1;
    for node in (1..=plan.nodes).map(NodeId) {
        let at = plan.safety.saturating_sub(ms(1));
        plan.faults.faults.push(Fault { at, what: FaultKind::Crash(node), lasts: None });
    }
}

const CARD: Card = Card {
    title: "Three-phase commit",
    aliases: "3pc three-phase 3-phase-commit",
    notation: &[super::TRANSACTION],
    thumbnail: "time 3 1>0@0+1.6 1>2@0+1.6 0<1@2+1.6 2<1@2+1.6 1>0@4.4+1.6 1>2@4.4+1.6 0<1@6.4+1.6 \
             2<1@6.4+1.6 1>0@9+1.6 1>2@9+1.6",
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<ThreePhase<Accounts>>(entry.name())
            .preset(&[("answers-within", "1s"), ("patience", "2s")])
            .examples(&["commit 1 n1=a+5 n2=b+5,b?"], &["answers-within=1s"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "three-phase-commit",
    family: Family::Commit,
    chapter: "6.3",
    question: "How do the survivors end a transaction without those that crashed?",
    source: SOURCE,
    survives: &[
        "crashes of coordinators and participants at any moment: the nodes that are up decide without them",
        "disks of any speed",
        "but no partition: then each side decides alone",
    ],
    parameters: parameters![
        /// Nodes, each coordinator and participant; a hunt draws 2 to 5 if it is not set.
        integer("nodes", 3, 2..=64),
        VOTES_WITHIN,
        /// A node that does not answer for this long counts as down. It must exceed two message
        /// delays.
        duration("answers-within", ms(25), ms(1)..=secs(60)),
        /// A participant that receives nothing for this long asks whether the coordinator is up.
        duration("patience", ms(100), ms(1)..=secs(60)),
        THINK,
        /// A known bug to plant.
        word("bug", Flaws::NAMES),
    ],
    properties: PROPERTIES,
    costs: &[
        Cost::new("messages, n participants", "5 n", "messages", |settings| {
            cost::messages(settings.integer("nodes").saturating_sub(1)) as f64
        }),
        Cost::new("delays until participants commit", "5", "delays", |_| cost::ROUNDS as f64),
        Cost::new("delays until participants abort", "3", "delays", |_| cost::ROUNDS_OF_ABORT as f64),
        Cost::new("forced writes", "n + 2", "writes", |settings| {
            cost::forced_writes(settings.integer("nodes").saturating_sub(1)) as f64
        }),
    ],
    papers: &[
        "Skeen: Nonblocking Commit Protocols. SIGMOD 1981",
        "Skeen, Stonebraker: A Formal Model of Crash Recovery in a Distributed System. IEEE TSE 9(3), 1983",
        "Skeen: Determining the Last Process to Fail. ACM TOCS 3(1), 1985",
        "Bernstein, Hadzilacos, Goodman: Concurrency Control and Recovery in Database Systems. 1987, chapter 7",
    ],
    figures: &[figure!("6.3 The phase between vote and commit", "three_phase/scripts/figure_6_3")],
    weaknesses: &[
        Weakness::need("split-decision", "reliable", &["AC1"])
            .sentence(
                "The network is divided while PRE-COMMIT is in flight. One side commits, the other aborts.",
            )
            .space(|space| space.nodes = vec![3, 4, 5])
            .plan(partitions),
        Weakness::need("late-messages", "bounded_delay", ATOMICITY)
            .sentence("A node that answers late counts as down, and the others decide without it.")
            .plan(|plan| plan.network.delay = Delay::micros(1_000, 150_000)),
        Weakness::need("fast-clocks", "bounded_drift", ATOMICITY)
            .sentence("A clock runs too fast, so a timeout expires while the answer is still in flight.")
            .plan(fast_clocks),
        FORGETFUL,
        Weakness::known("total-failure", "Skeen 1985", &["liveness"])
            .sentence(
                "All members of a transaction crash, and one stays down. It may have decided last, so the others wait for it.",
            )
            .space(|space| space.nodes = vec![3, 4, 5])
            .plan(total_failure),
        planted!(Flaws, "decide-alone", ATOMICITY),
    ],
    explorations: explore::EXPLORATIONS,
    experiments: &[measure::COST, measure::CRASH],
    must_exercise: &[
        "client.committed",
        "client.aborted",
        "commit.was in doubt",
        "note.three_phase.backup",
        "note.three_phase.total_failure",
    ],
};
