//! A few processes that each want to enter once, for the model checker.

use synod_machine::NodeId;
use synod_protocols::mutex::maekawa::{Config, DeadlockHandling, points};
use synod_protocols::mutex::waits;
use synod_sim::explore::{Budgets, SmallWorld};

use super::*;

pub(super) const EXPLORATIONS: &[Exploration] = explained![
    /// Some processes of a projective plane each enter once, and leave after a timeout.
    Exploration::new("small", PARAMETERS, explorer!(|settings| set(settings, FULL))),
    /// Arbiters only queue requests, and processes that hold each other's grants wait in a circle.
    Exploration::new("no-handling", PARAMETERS, explorer!(|settings| set(settings, DeadlockHandling::None)))
        .violates("no deadlock"),
    /// Three of seven processes want to enter. An INQUIRE overtakes its GRANT and is ignored.
    Exploration::new("no-fifo", &[], explorer!(|_| world(2, 3, FULL).unordered())).violates("no deadlock"),
    /// One message arrives twice. A process returns a grant that it does not need any more.
    Exploration::new("repeated-message", PARAMETERS, explorer!(|s| set(s, FULL).budgets(DUPLICATE))),
    /// One message is lost, and a process waits for ever.
    Exploration::new("lost-message", PARAMETERS, explorer!(|settings| set(settings, FULL).budgets(LOSS)))
        .violates("no deadlock"),
];

const FULL: DeadlockHandling = DeadlockHandling::Full;
const TIMERS: Budgets = Budgets { timeouts: Budgets::UNLIMITED, ..Budgets::NONE };
const DUPLICATE: Budgets = Budgets { duplicates: 1, ..TIMERS };
const LOSS: Budgets = Budgets { losses: 1, ..TIMERS };

const PARAMETERS: &[Parameter] = &[
    Parameter::integer("order", 1, 1..=2, "The order of the plane: 1 has three processes, 2 has seven."),
    Parameter::integer("asking", 3, 1..=7, "The number of processes that want to enter."),
];

fn set(settings: &Settings, handling: DeadlockHandling) -> SmallWorld<Process> {
    world(small(settings, "order"), settings.integer("asking"), handling)
}

/// The processes of a projective plane, of which the first `asking` want to enter once.
fn world(order: u32, asking: u64, handling: DeadlockHandling) -> SmallWorld<Process> {
    let coterie = Coterie::plane(order).expect("planes of orders 1 and 2 exist");
    let config = Config { handling, hold: Some(ms(1)), ..Config::of(&coterie, NodeId(1)) };
    let world = SmallWorld::<Process>::described(coterie.processes(), Setup { coterie, config });
    (1..=asking.min(points(order).into()))
        .fold(world, |world, node| world.command(NodeId(node), Command::Enter))
        .budgets(TIMERS)
        .eventually("no deadlock", |view| invariants::no_deadlock(&view.machines().collect()))
        .sometimes("a process waits while another is inside", |view| {
            view.machines().any(|(_, one)| one.is_inside()) && view.machines().any(|(_, one)| waits(one))
        })
}
