//! Lamport's mutual exclusion in small worlds, for the model checker.

use synod_protocols::mutex::lamport::Process;

use crate::entry::Exploration;
use crate::mechanism::mutex::explore::{PARAMETERS, world};
use crate::mechanism::shorthand::explorer;

pub static EXPLORATIONS: [Exploration; 2] = [
    Exploration::new("small", &PARAMETERS, explorer!(|settings| world::<Process>(settings, ())))
        .sentence("Each process is asked to enter, and to leave when it is in."),
    Exploration::new(
        "no-fifo",
        &PARAMETERS,
        explorer!(|settings| world::<Process>(settings, ()).unordered()),
    )
    .sentence("Messages are reordered: an acknowledgement overtakes a request, and two processes enter.")
    .violates("exclusion"),
];
