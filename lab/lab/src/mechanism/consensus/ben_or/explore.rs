//! Ben-Or's consensus in small worlds, for the model checker, which tries all coins.

use synod_protocols::consensus::ben_or::Process;
use synod_protocols::consensus::binary::{BinaryProcess as _, Bit};
use synod_sim::explore::{Budgets, SmallWorld};

use crate::entry::*;
use crate::mechanism::consensus::binary::{Decided, all_decide, small_world};
use crate::mechanism::shorthand::{explorer, small};

parameters! {
    /// The rounds that are explored in full; each multiplies the number of states.
    const ROUNDS = integer("rounds", 1, 1..=3);
    /// The rounds without a decision that are explored in full.
    const MORE_ROUNDS = integer("rounds", 3, 2..=8);
    /// Crashes, at any moment.
    const CRASHES = integer("crashes", 0, 0..=1);
}

pub static EXPLORATIONS: [Exploration; 3] = [
    Exploration::new("split", &[ROUNDS, CRASHES], explorer!(|settings| first_rounds(settings)))
        .sentence("Three processes begin with 0, 1 and 1: every order of messages, and every coin."),
    Exploration::new("survivors", &[MORE_ROUNDS], explorer!(|settings| to_the_end(settings, 2, false)))
        .sentence("One of three is dead, and the others begin with 0 and 1. Once one has decided, so does the other."),
    Exploration::new("decide-on-one", &[ROUNDS], explorer!(|settings| to_the_end(settings, 3, true)))
        .sentence("Three processes begin with 0, 1 and 1, and decide on a single proposal: they disagree.")
        .violates("agreement"),
];

/// The first `live` processes of a group of three.
fn world(settings: &Settings, live: usize, decide_on_one: bool) -> SmallWorld<Process, Decided> {
    let mut config = settings.config::<Process>(3);
    std::sync::Arc::make_mut(&mut config).flaws.decide_on_one = decide_on_one;
    // A message of a later step waits at its receiver, so it does not matter if it overtakes.
    let world = small_world::<Process>(config, &[Bit::Zero, Bit::One, Bit::One][..live]).fifo();
    world.sometimes("a coin is flipped", |view| {
        view.machines().any(|(_, process)| process.value().is_some() && process.value() != process.input())
    })
}

/// The world until one process has gone through the rounds.
fn first_rounds(settings: &Settings) -> SmallWorld<Process, Decided> {
    let rounds = settings.integer("rounds");
    world(settings, 3, false)
        .within(move |view| view.machines().all(|(_, process)| process.round() <= rounds))
        .budgets(Budgets { crashes: small(settings, "crashes"), ..Budgets::NONE })
}

/// The same rounds, and everything that follows a decision in them.
fn to_the_end(settings: &Settings, live: usize, decide_on_one: bool) -> SmallWorld<Process, Decided> {
    let rounds = settings.integer("rounds");
    world(settings, live, decide_on_one)
        .within(move |view| {
            !view.history().is_empty() || view.machines().all(|(_, process)| process.round() <= rounds)
        })
        .eventually("termination", all_decide)
        .sometimes("a process decides", |view| !view.history().is_empty())
}
