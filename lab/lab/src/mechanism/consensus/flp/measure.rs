//! Measures how long the adversary keeps protocols undecided.

use synod_protocols::consensus::binary::Bit;
use synod_protocols::consensus::binary::invariants::History as Decisions;
use synod_protocols::consensus::paxos::invariants::History;

use super::THEOREM_1;
use super::adversary::run;
use super::explore::{against_ben_or, against_paxos};
use crate::entry::*;
use crate::mechanism::shorthand::{exact, row};

parameters! {
    /// Steps after which the adversary has won.
    const STEPS = integer("steps", 10_000, 1..=10_000_000);
    /// The most steps by which the adversary may put a message off.
    const PATIENCE = integer("patience", 100, 1..=1_000_000);
}

pub(super) const UNDECIDED: Experiment = Experiment {
    name: "flp",
    sentence: "An adversary that only orders events keeps Paxos undecided: it takes the oldest event after which \
               both values can still be decided. The events have no time.",
    parameters: parameters![
        STEPS,
        /// The processes that propose; the adversary needs at least two.
        integer("proposers", 2, 1..=16),
        /// Acceptors, on other nodes than the proposers.
        integer("acceptors", 3, 2..=63),
        /// The scheduler of events; a fair one takes the oldest event.
        word("scheduler", &["adversary", "fair"]),
        PATIENCE,
    ],
    runs: 1,
    rows: &[
        row(
            &[("steps", "*"), ("acceptors", "*")],
            &[
                exact("decided", THEOREM_1, |_| 0.0),
                exact("steps", THEOREM_1, |settings| settings.integer("steps") as f64),
                exact("safety violations", "Lamport 2001, section 2.1", |_| 0.0),
            ],
        ),
        // This holds only for the default number of steps, since the adversary may run out of
        // patience in a longer run.
        row(
            &[("acceptors", "*"), ("proposers", "1")],
            &[exact("decided", "Lamport 2001, section 2.4: a single proposer suffices", |_| 1.0)],
        ),
    ],
    run: measure_undecided,
};

fn measure_undecided(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let [steps, proposers, acceptors, patience] =
        ["steps", "proposers", "acceptors", "patience"].map(|name| trial.settings.integer(name));
    let (mut configuration, adversary) = against_paxos(proposers, acceptors, patience);
    let adversary = (trial.settings.word("scheduler") == "adversary").then_some(&adversary);
    let (mut history, mut violations) = (History::default(), 0);
    run(&mut configuration, adversary, steps, &mut || Bit::Zero, |now| {
        violations += now.processes().filter(|process| history.observe(process).is_err()).count();
    });
    let ballots = configuration.processes().map(|process| process.pledge().promised.round).max();
    Ok(vec![
        Measured::exact("decided", f64::from(configuration.decision().is_some())),
        Measured::exact("steps", configuration.steps as f64),
        Measured::exact("ballots", ballots.unwrap_or(0) as f64),
        Measured::exact("longest wait of a message, in steps", configuration.wait_max as f64),
        Measured::exact("safety violations", violations as f64),
    ])
}

pub(super) const ESCAPE: Experiment = Experiment {
    name: "flp-escape",
    sentence: "The steps until a process of Ben-Or's consensus has decided against the same adversary, which \
               does not control the coins.",
    parameters: &[
        STEPS,
        Parameter::integer("processes", 3, 2..=9, "Processes (N), with 0 and 1 in turn."),
        PATIENCE,
    ],
    runs: 200,
    rows: &[row(
        &[],
        &[
            exact("decided", "Ben-Or 1983: with probability 1", |_| 1.0),
            exact("safety violations", "Ben-Or 1983", |_| 0.0),
        ],
    )],
    run: measure_escape,
};

fn measure_escape(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let [steps, processes, patience] =
        ["steps", "processes", "patience"].map(|name| trial.settings.integer(name));
    let runs = trial.collect(|_, stream| {
        let (mut configuration, adversary) = against_ben_or(processes, patience);
        let (mut decisions, mut violations) = (Decisions::default(), 0);
        run(&mut configuration, Some(&adversary), steps, &mut || Bit::of(stream.below(2)), |now| {
            violations += now.processes().filter(|process| decisions.observe(*process).is_err()).count();
        });
        (configuration.decision().is_some(), configuration.steps, violations)
    });
    let decided = runs.iter().filter(|(decided, ..)| *decided).count() as u64;
    let mut steps = Sample::default();
    runs.iter().for_each(|(has_decided, taken, _)| steps.add_run(*taken as f64, *has_decided));
    Ok(vec![
        Measured::share("decided", decided, runs.len() as u64),
        steps.mean_as("steps"),
        Measured::exact("safety violations", runs.iter().map(|(.., violations)| *violations as f64).sum()),
    ])
}
