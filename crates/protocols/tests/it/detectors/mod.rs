//! The failure detectors by heartbeats, tested from outside: readable scripts, and the values that
//! the papers and their implementations give.

mod heartbeat;
mod levels;
mod phi_accrual;
mod quality;

use std::time::Duration;

use goldenscript::ArgumentConsumer;

use crate::steered::{Outcome, Stage, World};

/// Reads `1.5s` or `200ms`.
fn duration(text: &str) -> Outcome<Duration> {
    let (number, unit) = match text.strip_suffix("ms") {
        Some(number) => (number, 1e-3),
        None => (text.trim_end_matches('s'), 1.0),
    };
    Ok(Duration::from_secs_f64(number.parse::<f64>()? * unit))
}

/// `run 3s`: time passes, timers fire, and messages arrive at once. Only what processes report is
/// shown, not each heartbeat. Returns whether that was the command.
fn run<S: Stage>(world: &mut World<S>, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<bool> {
    if name == "run" {
        let time = args.next_pos().ok_or("expected a time such as 3s")?;
        world.run(duration(time)?, |_| {});
    }
    Ok(name == "run")
}

/// The kind of a message, and what it says.
fn kind_and_contents(message: &impl std::fmt::Debug) -> (String, String) {
    let text = format!("{message:?}");
    let (kind, contents) = text.split_once(' ').unwrap_or((&text, ""));
    (kind.to_owned(), contents.to_owned())
}
