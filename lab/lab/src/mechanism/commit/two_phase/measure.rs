//! Measures the cost of a transaction for each presumption, and how long participants are in doubt
//! while the coordinator is down.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::commit::two_phase::cost::{self, Load};
use synod_protocols::commit::two_phase::{Config, Operation, Presumption};
use synod_sim::{Fault, FaultKind};

use super::Node;
use crate::entry::*;
use crate::mechanism::commit::measure::*;
use crate::mechanism::shorthand::*;

const BOOK: &str = "Bernstein, Hadzilacos and Goodman 1987, section 7.4";
const R_STAR: &str = "Mohan, Lindsay and Obermarck 1986, table of records and messages";

parameters! {
    /// The presumed outcome.
    const PRESUMPTION = word("presumption", &["nothing", "abort", "commit"]);
}

const PARAMETERS: &[Parameter] = parameters![
    /// Participants that write (n), other than the coordinator.
    integer("participants", 3, 1..=62),
    /// Participants that only read.
    integer("readers", 0, 0..=62),
    PRESUMPTION,
    /// Abort: the last participant refuses.
    word("outcome", &["commit", "abort"]),
];

fn expected(settings: &Settings) -> cost::Cost {
    let load = Load { updating: settings.integer("participants"), reading: settings.integer("readers") };
    match settings.word("outcome").as_str() {
        "commit" => cost::commit(presumption(settings), load),
        _ => cost::abort(presumption(settings), load),
    }
}

/// First the rows of the literature, then all other combinations by the formulas in code.
pub(super) const COST: Experiment = Experiment {
    name: "two-phase-cost",
    sentence: "Messages, with and without acknowledgements, and forced writes of one transaction without failures.",
    parameters: PARAMETERS,
    runs: 1,
    rows: &[
        row(
            &[("participants", "*")],
            &[
                exact(MESSAGES, BOOK, |settings| 3.0 * n(settings)),
                exact("messages with acknowledgements", BOOK, |settings| 4.0 * n(settings)),
                exact("forced writes", R_STAR, |settings| 1.0 + 2.0 * n(settings)),
                rounds(BOOK, |_| 3.0),
            ],
        ),
        row(
            &[("participants", "*"), ("presumption", "abort"), ("outcome", "abort")],
            &[
                exact("forced writes of the coordinator", R_STAR, |_| 0.0),
                exact("acknowledgements", R_STAR, |_| 0.0),
                exact("forced writes of the participants", R_STAR, |settings| n(settings) - 1.0),
            ],
        ),
        row(
            &[("participants", "*"), ("presumption", "commit")],
            &[
                exact("forced writes of the coordinator", R_STAR, |_| 2.0),
                exact("forced writes of the participants", R_STAR, n),
                exact("acknowledgements", R_STAR, |_| 0.0),
                exact("messages with acknowledgements", R_STAR, |settings| 3.0 * n(settings)),
            ],
        ),
        row(
            &[ANY],
            &[
                exact(MESSAGES, R_STAR, |s| expected(s).messages as f64),
                exact("acknowledgements", R_STAR, |s| expected(s).acknowledgements as f64),
                exact("forced writes of the coordinator", R_STAR, |s| expected(s).coordinator_forced as f64),
                exact("forced writes of the participants", R_STAR, |s| {
                    expected(s).participants_forced as f64
                }),
            ],
        ),
    ],
    run: measure_cost,
};

pub(super) fn presumption(settings: &Settings) -> Presumption {
    match settings.word("presumption").as_str() {
        "nothing" => Presumption::Nothing,
        "commit" => Presumption::Commit,
        _ => Presumption::Abort,
    }
}

fn measure_cost(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (updating, reading) = (settings.integer("participants"), settings.integer("readers"));
    let last = 1 + reading + updating;
    let refused = settings.word("outcome") == "abort";
    let part = |id: u64| match id {
        _ if id <= 1 + reading => Operation::Read('a'),
        _ if id == last && refused => Operation::Add('a', -1),
        _ => Operation::Add('a', 1),
    };
    let work = (2..=last).map(|id| (NodeId(id), vec![part(id)])).collect();
    let mut plan = calm(trial.seed_of(0), last);
    if refused {
        // Its vote comes last, when the others have voted.
        let what = FaultKind::Slow { from: NodeId(last), to: NodeId(1), factor: 2 };
        plan.faults.faults.push(Fault { at: Duration::ZERO, what, lasts: None });
    }
    let long = DELAY * 100;
    let config =
        Config { presumption: presumption(settings), votes_within: long, retry: long, ..Config::default() };
    costs::<Node>(plan, config, work)
}

pub(super) const BLOCKING: Experiment = Experiment {
    name: "two-phase-blocking",
    sentence: "The coordinator loses power when all have voted Yes and none has received a decision, and is down for a while.",
    parameters: parameters![
        PARTICIPANTS,
        PRESUMPTION,
        /// Whether participants in doubt ask each other.
        switch("cooperative", true),
        AWAY,
        /// How often participants in doubt ask.
        duration("retry", ms(500), ms(10)..=secs(1)),
    ],
    runs: 1,
    rows: &[Row {
        settings: &[("participants", "*"), ("presumption", "*"), ("cooperative", "*"), ("away", "*")],
        expected: &[
            exact("decided while it was away", BOOK, |_| 0.0),
            exact("decided when it was back", BOOK, n),
            Expected::of(
                "least time in doubt, s",
                |settings| settings.duration("away").as_secs_f64(),
                Tolerance::AtLeast,
                BOOK,
            ),
            Expected::of(
                "most time in doubt, s",
                |settings| settings.duration("away").as_secs_f64() + 1.0,
                Tolerance::AtMost,
                "the time away, one round of questions and two messages",
            ),
        ],
    }],
    run: measure_blocking,
};

fn measure_blocking(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let last = 1 + settings.integer("participants");
    let config = Config {
        presumption: presumption(settings),
        cooperative: settings.switch("cooperative"),
        retry: settings.duration("retry"),
        ..Config::default()
    };
    // Requests arrive after one delay, and votes after another.
    let voted = Outage { nodes: last, crashed: vec![1], delays: 1, away: settings.duration("away") };
    outage::<Node>(trial.seed_of(0), &voted, config, &work(2..=last))
}
