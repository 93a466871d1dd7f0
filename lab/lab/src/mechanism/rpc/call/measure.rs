//! Measures the executions and messages of a call in the simulator, on a network that loses
//! messages.

use std::time::Duration;

use synod_machine::Describe;
use synod_protocols::retry::RetryPolicy;
use synod_protocols::rpc::call::{Party, Setup, cost};
use synod_sim::Odds;

use super::ensemble::{Parties, Workload};
use super::semantics;
use crate::entry::*;
use crate::mechanism::shorthand::*;

const MODEL: &str = "geometric attempts: each message is lost with probability p";

pub(super) const EXPERIMENT: Experiment = Experiment {
    name: "rpc-executions",
    sentence: "Executions, requests and responses of a call whose messages are lost with the same probability, and which is repeated until it is answered.",
    parameters: parameters![
        /// The semantics of each call.
        word("semantics", &["at-least-once", "maybe", "at-most-once", "exactly-once"]),
        /// The probability that a message is lost (p).
        number("loss", 0.1, 0.0..=0.9),
        /// Calls per run.
        integer("calls", 2_000, 10..=1_000_000),
    ],
    runs: 10,
    rows: &[
        row(
            &[("loss", "*"), ("calls", "*")],
            &[near(EXECUTIONS, |s| cost::executions_at_least_once(s.number("loss"))), REQUESTS, RESPONSES],
        ),
        row(
            &[("semantics", "maybe"), ANY],
            &[near(EXECUTIONS, |s| cost::executions_maybe(s.number("loss")))],
        ),
        row(&[("semantics", "at-most-once"), ANY], &[exact(EXECUTIONS, MODEL, |_| 1.0), REQUESTS, RESPONSES]),
        row(&[("semantics", "exactly-once"), ANY], &[exact(EXECUTIONS, MODEL, |_| 1.0), REQUESTS, RESPONSES]),
    ],
    run: measure,
};

const EXECUTIONS: &str = "executions a call";
const REQUESTS: Expected = near("requests a call", |s| cost::requests_per_call(s.number("loss")));
const RESPONSES: Expected = near("responses a call", |s| cost::responses_per_call(s.number("loss")));

const fn near(figure: &'static str, value: fn(&Settings) -> f64) -> Expected {
    Expected::of(figure, value, Tolerance::Relative(0.03), MODEL)
}

/// The delay of a message.
const DELAY: Duration = ms(1);
/// The time after which a client retries. By then, every message that was not lost has arrived, and
/// its writes are durable.
const WAIT: Duration = secs(1);

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (loss, calls) = (settings.number("loss"), settings.integer("calls"));
    let retry = RetryPolicy { growth_percent: 100, attempts_max: None, ..RetryPolicy::once(WAIT) };
    let workload = Workload {
        semantics: semantics(&settings.word("semantics")),
        think: Duration::ZERO,
        measured: Some(calls),
        at_most_once: false,
    };
    // Nearly always long enough for all calls. Otherwise fewer are counted.
    let attempts = cost::requests_per_call(loss);
    let length = WAIT.mul_f64(attempts * calls as f64 * 1.5) + secs(10);
    let runs = trial.collect(|run, _| {
        let mut plan = constant_delay(trial.seed_of(run), 3, DELAY);
        plan.network.loss = Odds::per_million((loss * 1e6) as u32);
        plan.safety = length;
        let parties = Parties::new(&plan, Setup { retry, ..Party::default_config(&[]) }, workload.clone());
        simulate_clean(plan, parties).map(|run| run.exercised)
    });
    let runs: Vec<_> = runs.into_iter().collect::<Result<_, _>>()?;
    let per_call = |figure: &str, name: &str| {
        mean(figure, &runs, |run| {
            run.count(name) as f64 / (run.count("client.returned") + run.count("client.failed")).max(1) as f64
        })
    };
    Ok(vec![
        per_call(EXECUTIONS, "rpc.executions"),
        per_call(REQUESTS.figure, "rpc.requests"),
        per_call(RESPONSES.figure, "rpc.responses"),
    ])
}
