//! Small rings, for the model checker.
//!
//! Time does not pass in a small world, but timers wait until no message is in flight, as they do
//! if delays are within their bound. The token rests at each process until a timer fires, because
//! otherwise it would circulate forever.

use synod_machine::NodeId;
use synod_protocols::mutex::token_ring::Regeneration;
use synod_sim::explore::Budgets;

use super::*;
use crate::mechanism::mutex::explore::{ENTRIES, World, safe_world};

pub(super) const EXPLORATIONS: &[Exploration] = explained![
    /// Each process wants to enter. One may crash and restart, and one message may be lost.
    Exploration::new("small", PARAMETERS, explorer!(|settings| ring(settings, 2, Regeneration::Asked))),
    /// An inquiry is sent only once. Its answer is lost, and a second token comes into use.
    Exploration::new("lost-answer", PARAMETERS, explorer!(|settings| ring(settings, 1, Regeneration::Asked)))
        .violates("one token"),
    /// A process that misses the token makes one without consent, and two tokens are in use.
    Exploration::new("unasked", PARAMETERS, explorer!(|settings| ring(settings, 2, Regeneration::Unasked)))
        .violates("one token"),
];

const PARAMETERS: &[Parameter] = &[
    Parameter::integer("nodes", 2, 2..=4, "Processes."),
    ENTRIES,
    Parameter::integer("timeouts", 8, 1..=20, "Timers that fire; the first ones end the silence."),
    Parameter::integer("crashes", 1, 0..=2, "Processes that crash and restart."),
];

fn ring(settings: &Settings, attempts: u32, regeneration: Regeneration) -> World<Process> {
    let nodes = settings.integer("nodes");
    let config = Config { attempts, regeneration, rest: ms(1), ..settings.config::<Process>(nodes) };
    let (crashes, timeouts) = (small(settings, "crashes"), small(settings, "timeouts"));
    safe_world::<Process>(settings, config)
        .budgets(Budgets { crashes, restarts: crashes, losses: 1, timeouts, ..Budgets::NONE })
        .sometimes("a second token is made", |view| {
            view.machines().any(|(_, process)| process.token().is_some_and(|token| token.number.count > 1))
        })
        .sometimes("the last process has entered", move |view| {
            view.machine(NodeId(nodes)).is_some_and(Process::is_inside)
        })
}
