//! Measures the cost of a transaction, and the participants' behaviour without the leader and some
//! of the acceptors.

use synod_machine::NodeId;
use synod_protocols::commit::paxos_commit::Config;
use synod_protocols::commit::paxos_commit::cost::{self, Setting};

use super::Node;
use crate::entry::*;
use crate::mechanism::commit::measure::*;
use crate::mechanism::shorthand::*;

const PAPER: &str = "Gray and Lamport 2006, figure 4";

parameters! {
    /// Participants (N).
    const PARTICIPANTS = integer("participants", 5, 1..=40);
    /// Failures that the protocol survives (F).
    const FAILURES = integer("failures", 1, 0..=10);
}

const FORCED_WRITES: Expected = exact("forced writes", PAPER, |s| {
    cost::forced_writes(s.integer("participants"), s.integer("failures")) as f64
});

/// With F = 0 the only acceptor is on the leader's node, which saves one delay.
const ROUNDS: Expected = rounds(PAPER, |settings| match settings.integer("failures") {
    0 => 3.0,
    _ => cost::delays(settings.switch("faster")) as f64,
});

const fn messages(source: &'static str) -> Expected {
    exact(MESSAGES, source, |settings| {
        let (participants, failures) = (settings.integer("participants"), settings.integer("failures"));
        let (together, faster) = (settings.switch("together"), settings.switch("faster"));
        cost::messages(Setting { participants, failures, together, faster }) as f64
    })
}

pub(super) const COST: Experiment = Experiment {
    name: "paxos-commit-cost",
    sentence: "Messages, delays and forced writes of one transaction that commits where nothing fails.",
    parameters: parameters![
        PARTICIPANTS,
        FAILURES,
        /// Whether the acceptors and the leader are on nodes of participants.
        switch("together", true),
        /// Whether acceptors report directly to the participants.
        switch("faster", false),
    ],
    runs: 1,
    rows: &[
        row(&[("participants", "*"), ("failures", "*")], &[messages(PAPER), ROUNDS, FORCED_WRITES]),
        row(
            &[("participants", "*"), ("failures", "*"), ("faster", "true")],
            &[messages(PAPER), ROUNDS, FORCED_WRITES],
        ),
        row(
            &[("participants", "*"), ("failures", "*"), ("together", "false")],
            &[
                messages(
                    "Gray and Lamport 2006, figure 4, and a request to the participant that begins there",
                ),
                FORCED_WRITES,
            ],
        ),
        row(
            &[("participants", "*"), ("failures", "*"), ("together", "false"), ("faster", "true")],
            &[messages("N (2F + 3), and F acceptors that report to the leader")],
        ),
    ],
    run: measure_cost,
};

fn measure_cost(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (participants, acceptors) = (settings.integer("participants"), 2 * settings.integer("failures") + 1);
    let first = if settings.switch("together") { 1 } else { 1 + acceptors };
    let last = first + participants - 1;
    if last < acceptors {
        return Err(format!(
            "expected a participant for each of {acceptors} acceptors, found {participants}"
        ));
    }
    let config = Config { faster: settings.switch("faster"), ..Config::new((1..=acceptors).map(NodeId)) };
    costs::<Node>(calm(trial.seed_of(0), last), config, work(first..=last))
}

const DECIDED: &str = "decided while it was away";

pub(super) const CRASH: Experiment = Experiment {
    name: "paxos-commit-crash",
    sentence: "The leader and F acceptors, the leader's among them, lose power when all have voted. The others go on.",
    parameters: &[PARTICIPANTS, FAILURES, AWAY],
    runs: 1,
    rows: &[
        row(
            &[("participants", "*"), ("failures", "0")],
            &[exact(DECIDED, "Gray and Lamport 2006, section 5: two-phase commit, which blocks", |_| 0.0)],
        ),
        row(
            &[("participants", "*"), ("failures", "*")],
            &[exact(DECIDED, "Gray and Lamport 2006, section 4.2", n)],
        ),
    ],
    run: measure_crash,
};

fn measure_crash(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let failures = settings.integer("failures");
    let acceptors = 2 * failures + 1;
    let last = acceptors + settings.integer("participants");
    let config = Config { retry: DELAY * 8, ..Config::new((1..=acceptors).map(NodeId)) };
    // Requests arrive after one delay, and votes after another.
    let crashed = (1..=failures.max(1)).collect();
    let crash = Outage { nodes: last, crashed, delays: 1, away: settings.duration("away") };
    outage::<Node>(trial.seed_of(0), &crash, config, &work(acceptors + 1..=last))
}
