//! Two-phase commit in the laboratory.

use synod_protocols::commit::two_phase::cost::{self, Load};
use synod_protocols::commit::two_phase::{
    Accounts, Config, Flaws, Message, Operation, Presumption, Record, SOURCE, TwoPhase,
};
use synod_sim::{Delay, NetworkShape, Plan, Script, Standalone, Swarm};

use super::about::*;
use super::bank;
use crate::entry::*;
use crate::mechanism::shorthand::set_delay;
use crate::planted;

pub mod explore;
mod measure;

/// The nodes of a run.
pub type Bank = bank::Bank<Node>;

type Node = TwoPhase<Accounts>;

impl bank::Node for Node {
    fn is_acknowledgement(message: &Message<Vec<Operation>>) -> bool {
        matches!(message, Message::Ack { .. })
    }

    fn record_bytes(record: &Record<Accounts>) -> usize {
        match record {
            Record::Checkpoint(_) => 4_000,
            Record::Prepared { .. } => 700,
            _ => 60,
        }
    }
}

/// The catalogue entry.
pub struct TwoPhaseCommit;

impl Mechanism for TwoPhaseCommit {
    type Subject = EnsembleSubject<Bank>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    const REASONS: &'static [Reason] = &[Reason::new(
        "blocking",
        "the coordinator is dead, and two or more live participants voted Yes and are all in doubt",
        |witness| witness.count(bank::BLOCKED) > 1,
    )];

    fn subject(&self, plan: &Plan, settings: &Settings) -> EnsembleSubject<Bank> {
        let mut bank = Bank::new(config(plan, settings), settings.duration("think"));
        bank.only_deposits = settings.switch("deposits");
        EnsembleSubject::portable(bank)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Node>(settings)
    }

    /// AC5 only requires progress if all failures are repaired.
    fn shape(&self, plan: &mut Plan, _: &Settings) {
        plan.leave_dead = 0;
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = bank::STORY;
    }
}

fn config(plan: &Plan, settings: &Settings) -> Config {
    // A hunt covers every presumption, with and without help from peers.
    let draw = |options: u64, shift: u32| (plan.workload >> shift) % options;
    let drawn = [Presumption::Nothing, Presumption::Abort, Presumption::Commit][draw(3, 0) as usize];
    let presumption =
        if settings.word("presumption") == "any" { drawn } else { measure::presumption(settings) };
    let cooperative = match settings.word("cooperative").as_str() {
        "yes" => true,
        "no" => false,
        _ => draw(2, 8) == 0,
    };
    let mut config = Config {
        presumption,
        cooperative,
        votes_within: settings.duration("votes-within"),
        retry: settings.duration("retry"),
        records_max: [3, 20, 4_096][draw(3, 16) as usize],
        outcomes_max: [8, 1_024][draw(2, 24) as usize],
        ..Config::default()
    };
    config.flaws.set(&settings.word("bug")).expect("the parameter lists the known bugs");
    config
}

/// The participants of the settings, all of which write.
fn load(settings: &Settings) -> Load {
    Load { updating: settings.integer("nodes").saturating_sub(1), reading: 0 }
}

const CARD: Card = Card {
    title: "Two-phase commit",
    aliases: "2pc two-phase 2-phase-commit acid presumed-abort presumed-commit",
    thumbnail: "time 3 1>0@0 1>2@0 0<1@2.6 2<1@2.6 1:5.6:✓ 1>0@6.7 1>2@6.7 0<1@9.4 2<1@9.4",
    standalone: Some(|entry| {
        Standalone::of::<TwoPhase<Accounts>>(entry.name())
            .examples(&["commit 1 n1=a+5 n2=b+5,b?"], &["presumption=abort", "cooperative=yes"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "two-phase-commit",
    family: Family::Commit,
    chapter: "6.2",
    question: "How does a transaction on several nodes take effect at all or at none?",
    source: SOURCE,
    survives: &[
        "crashes of coordinators and participants at any moment, also in the middle of a sync",
        "loss, repetition, reordering and any delay of messages; partitions",
        "but it may have to wait for a crashed coordinator to return",
    ],
    parameters: parameters![
        /// Nodes, each coordinator and participant; a hunt draws 2 to 5 if it is not set.
        integer("nodes", 3, 2..=64),
        /// The presumed outcome of a transaction that no node remembers; with `any`, each run draws
        /// it.
        word("presumption", &["any", "nothing", "abort", "commit"]),
        /// Whether participants in doubt ask their peers.
        word("cooperative", &["any", "yes", "no"]),
        VOTES_WITHIN,
        /// The time after which an unanswered message is sent again.
        duration("retry", ms(200), ms(1)..=secs(60)),
        THINK,
        /// Whether every transaction pays into an account at each node, so that all nodes vote Yes
        /// unless the account is locked.
        switch("deposits", false),
        /// A known bug to plant.
        word("bug", Flaws::NAMES),
    ],
    properties: PROPERTIES,
    costs: &[
        Cost::new("messages without acknowledgements, n participants", "3 n", "messages", |settings| {
            cost::commit(Presumption::Nothing, load(settings)).messages as f64
        }),
        Cost::new("messages with acknowledgements", "4 n", "messages", |settings| {
            cost::commit(Presumption::Nothing, load(settings)).all_messages() as f64
        }),
        Cost::new("forced writes, nothing or abort presumed", "1 + 2 n", "writes", |settings| {
            cost::commit(Presumption::Nothing, load(settings)).forced() as f64
        }),
        Cost::new("forced writes, commit presumed", "2 + n", "writes", |settings| {
            cost::commit(Presumption::Commit, load(settings)).forced() as f64
        }),
        Cost::new("delays until the client knows", "2", "delays", |_| cost::DELAYS_UNTIL_DECIDED as f64),
    ],
    papers: &[
        "Gray: Notes on Data Base Operating Systems. LNCS 60, 1978",
        "Mohan, Lindsay, Obermarck: Transaction Management in the R* Distributed Database Management System. ACM TODS 11(4), 1986",
        "Bernstein, Hadzilacos, Goodman: Concurrency Control and Recovery in Database Systems. 1987, chapter 7",
        "Skeen: Nonblocking Commit Protocols. SIGMOD 1981",
    ],
    figures: &[figure!("6.2 Two participants that vote to commit", "two_phase/scripts/figure_6_2")],
    weaknesses: &[
        Weakness::known(
            "blocking",
            "Bernstein, Hadzilacos and Goodman 1987, section 7.4; Skeen 1981",
            &["liveness"],
        )
        .sentence(
            "A coordinator that dies after all voted Yes leaves them in doubt for as long as it is down.",
        )
        .settings(&[("deposits", "true")])
        .space(|space| (space.nodes, space.safety, space.heal) = (vec![3], (ms(50), ms(150)), secs(1)))
        .plan(|plan| {
            // The messages are slow, so that a node often dies in the middle of a transaction.
            (plan.faults, plan.network, plan.leave_dead) = (Script::default(), NetworkShape::default(), 1);
            set_delay(plan, Delay::Constant(ms(20)));
        }),
        FORGETFUL,
        planted!(Flaws, "vote-before-durable", ATOMICITY),
        planted!(Flaws, "tell-before-durable", ATOMICITY),
        planted!(Flaws, "abort-in-doubt", ATOMICITY),
        planted!(Flaws, "commit-without-all-votes", ATOMICITY),
        planted!(Flaws, "ask-readers", ATOMICITY, cooperative = "yes"),
        planted!(Flaws, "skip-collecting", ATOMICITY, presumption = "commit"),
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[measure::COST, measure::BLOCKING],
    must_exercise: &["client.committed", "client.aborted", "commit.was in doubt"],
};
