//! Measures how the messengers affect the certainty of an attack.

use std::time::Duration;

use synod_machine::RequestId;
use synod_protocols::consensus::two_generals::{Command, FIRST, General, Protocol, SECOND, cost};
use synod_sim::{Delay, Odds};

use crate::entry::*;
use crate::lean_driver::LeanDriver;
use crate::mechanism::shorthand::{ANY, row, small};

/// The numbers of messengers that are compared.
const MESSENGERS: [u32; 5] = [1, 2, 3, 5, 8];

const fn informed<const M: u32>(figure: &'static str) -> Expected {
    let formula = |settings: &Settings| cost::informed(settings.number("loss"), M);
    Expected::of(figure, formula, Tolerance::Absolute(0.02), "1 - p^m, for independent losses")
}

const fn alone<const M: u32>(figure: &'static str) -> Expected {
    let formula = |of: &Settings| cost::lone_attack(of.number("loss"), M, small(of, "messages"));
    Expected::of(figure, formula, Tolerance::Absolute(0.02), "all messages arrive but the last")
}

pub(super) const CERTAINTY: Experiment = Experiment {
    name: "two-generals-certainty",
    sentence: "How often the second general is informed, and how often one attacks alone, by the number of \
               messengers for each message. The lean driver runs it.",
    parameters: &[
        Parameter::number("loss", 0.5, 0.0..=1.0, "The probability that a messenger is caught (p)."),
        Parameter::integer("messages", 1, 1..=12, "Messages of the protocol (k); each general needs all."),
    ],
    runs: 10_000,
    rows: &[row(
        &[ANY],
        &[
            informed::<1>("informed, m = 1"),
            informed::<2>("informed, m = 2"),
            informed::<3>("informed, m = 3"),
            informed::<5>("informed, m = 5"),
            informed::<8>("informed, m = 8"),
            alone::<1>("one attacks alone, m = 1"),
            alone::<2>("one attacks alone, m = 2"),
            alone::<3>("one attacks alone, m = 3"),
            alone::<5>("one attacks alone, m = 5"),
            alone::<8>("one attacks alone, m = 8"),
        ],
    )],
    run: measure,
};

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let loss = Odds::per_million((trial.settings.number("loss") * 1e6).round() as u32);
    let protocol = Protocol::of(small(trial.settings, "messages"));
    let runs = trial.collect(|_, stream| {
        MESSENGERS.map(|messengers| attack(Protocol { messengers, ..protocol }, loss, stream.bits()))
    });
    let mut figures = Vec::new();
    for (outcome, name) in ["informed", "one attacks alone"].into_iter().enumerate() {
        for (index, messengers) in MESSENGERS.into_iter().enumerate() {
            let hits = runs.iter().filter(|run| run[index][outcome]).count() as u64;
            figures.push(Measured::share(format!("{name}, m = {messengers}"), hits, runs.len() as u64));
        }
    }
    Ok(figures)
}

/// Runs until dawn. Returns whether the second general was informed, and whether one attacked
/// alone.
fn attack(protocol: Protocol, loss: Odds, seed: u64) -> [bool; 2] {
    let generals = [FIRST, SECOND].map(|node| General::new(node, protocol));
    let mut driver = LeanDriver::new(seed, generals, Delay::Constant(Duration::ZERO), loss);
    driver.start(&mut ());
    driver.request(FIRST, Duration::ZERO, RequestId(1), Command::Attack);
    driver.run(protocol.dawn, &mut ());
    let generals: Vec<&General> = driver.machines().collect();
    [generals[1].received() > 0, generals[0].done() != generals[1].done()]
}
