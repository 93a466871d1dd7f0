//! Measures the cost of an entry for any number of processes that want to enter.

use std::time::Duration;

use super::*;
use crate::mechanism::mutex::measure::{self, ASKING, DELAY, ENTRIES, HOLD, Load, NODES, asking};

pub(super) const COST: Experiment = Experiment {
    name: "token-ring-cost",
    sentence: "Messages per entry, entries per second, and the time from an exit to the next entry, while \
               some neighbours always want to enter and the others never do.",
    parameters: &[NODES, ASKING, DELAY, HOLD, ENTRIES],
    rows: &[row(
        &[ANY],
        &[
            measure::messages("a round has N messages and K entries", |settings| {
                messages_per_entry(settings.integer("nodes"), asking(settings))
            }),
            measure::entries("a round has K entries in N T + K E", |s| turn(s).as_secs_f64().recip()),
            delay("shortest delay / T", |settings| in_delays(settings, shortest_synchronization_delay)),
            delay("longest delay / T", |settings| in_delays(settings, longest_synchronization_delay)),
        ],
    )],
    run: cost,
    ..measure::COST
};

const fn delay(figure: &'static str, value: fn(&Settings) -> f64) -> Expected {
    Expected::of(figure, value, Tolerance::Relative(0.01), "T to (N - 1) T with two clients")
}

fn in_delays(settings: &Settings, formula: fn(u64, u64, Duration) -> Duration) -> f64 {
    formula(settings.integer("nodes"), asking(settings), secs(1)).as_secs_f64()
}

/// The mean time from one entry to the next.
fn turn(settings: &Settings) -> Duration {
    settings.duration("delay") * small(settings, "nodes") / asking(settings) as u32
        + settings.duration("hold")
}

fn cost(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (clients, turn) = (asking(settings), turn(settings));
    let (delay_max, round_max) = (settings.duration("delay"), turn * clients as u32 * 2);
    let config = Config { delay_max, round_max, ..settings.config::<Process>(settings.integer("nodes")) };
    // The first token is made when the silence is over and a process has missed the token.
    let warm_up = ms(20) + config.silence() + config.patience() * 2 + config.inquiry_max();
    measure::cost_and_delays::<Process>(trial, &config, &Load { clients: 1..=clients, warm_up, turn })
}
