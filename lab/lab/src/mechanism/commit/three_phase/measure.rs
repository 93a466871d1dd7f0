//! Measures the cost of a transaction, and the participants' behaviour without their coordinator.

use synod_machine::NodeId;
use synod_protocols::commit::Operation;
use synod_protocols::commit::three_phase::{Config, cost};

use super::Node;
use crate::entry::*;
use crate::mechanism::commit::measure::*;
use crate::mechanism::shorthand::*;

const SKEEN: &str = "Skeen 1981";

/// Waits that suit the delay of messages.
fn config() -> Config {
    Config { answers_within: DELAY * 5 / 2, patience: DELAY * 5, ..Config::default() }
}

pub(super) const COST: Experiment = Experiment {
    name: "three-phase-cost",
    sentence: "Messages, delays and forced writes of one transaction without failures.",
    parameters: parameters![
        PARTICIPANTS,
        /// Abort: the last participant refuses.
        word("outcome", &["commit", "abort"]),
    ],
    runs: 1,
    rows: &[
        row(
            &[("participants", "*")],
            &[
                exact(MESSAGES, SKEEN, |settings| cost::messages(settings.integer("participants")) as f64),
                Expected::is("rounds until the client knows", 4.0, Tolerance::Relative(0.02), SKEEN),
                rounds(SKEEN, |_| cost::ROUNDS as f64),
                exact(
                    "forced writes",
                    "a promise each, PRECOMMIT and commit of the coordinator",
                    |settings| cost::forced_writes(settings.integer("participants")) as f64,
                ),
            ],
        ),
        row(
            &[("participants", "*"), ("outcome", "abort")],
            &[
                exact(MESSAGES, SKEEN, |s| cost::messages_of_abort(s.integer("participants")) as f64),
                // A single participant decides as soon as it receives the request.
                rounds(SKEEN, |settings| if n(settings) > 1.0 { cost::ROUNDS_OF_ABORT as f64 } else { 1.0 }),
            ],
        ),
    ],
    run: |trial| {
        let last = 1 + trial.settings.integer("participants");
        let mut work = work(2..=last);
        if trial.settings.word("outcome") == "abort" {
            work.insert(NodeId(last), vec![Operation::Add('a', -1)]);
        }
        costs::<Node>(calm(trial.seed_of(0), last), config(), work)
    },
};

pub(super) const CRASH: Experiment = Experiment {
    name: "three-phase-crash",
    sentence: "The coordinator loses power when all have voted Yes, and is down for a while. The others go on.",
    parameters: parameters![
        PARTICIPANTS,
        /// The state of the participants. In WAIT they abort, in PRECOMMIT they commit.
        word("state", &["wait", "precommit"]),
        AWAY,
    ],
    runs: 1,
    rows: &[Row {
        settings: &[("participants", "*"), ("state", "*")],
        expected: &[
            exact("decided while it was away", SKEEN, n),
            Expected::is(
                "most time in doubt, s",
                2.0,
                Tolerance::AtMost,
                "patience, a question without an answer, and a few messages",
            ),
        ],
    }],
    run: measure_crash,
};

fn measure_crash(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let last = 1 + settings.integer("participants");
    // Requests arrive after one delay, and PRE-COMMIT after three.
    let delays = if settings.word("state") == "wait" { 1 } else { 3 };
    let away = settings.duration("away");
    let crash = Outage { nodes: last, crashed: vec![1], delays, away };
    outage::<Node>(trial.seed_of(0), &crash, config(), &work(2..=last))
}
