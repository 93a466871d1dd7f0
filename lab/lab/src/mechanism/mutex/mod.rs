//! Mutual exclusion in the laboratory: one workload and one set of properties for all mechanisms.

use synod_machine::{Describe, Never, Sentence};
use synod_protocols::mutex::{Command, Reply};
use synod_sim::{Delay, Plan, Swarm};

use super::shorthand::set_delay;
use crate::entry::*;

pub mod central;
mod ensemble;
mod explore;
pub mod lamport;
pub mod maekawa;
mod measure;
pub mod ricart_agrawala;
pub mod token_ring;
mod workload;

/// The machine of any algorithm for mutual exclusion.
pub trait Contender: Describe<Command = Command, Reply = Reply, Job = Never> {}

impl<P: Describe<Command = Command, Reply = Reply, Job = Never>> Contender for P {}

parameters! {
    /// How long a client stays in its critical section (E).
    const HOLD = duration("hold", ms(2), ms(0)..=secs(10));
    /// The longest pause of a client between two entries; 0s is the heaviest load.
    const THINK = duration("think", ms(10), ms(0)..=secs(10));
    /// The delay of a message (T) in the cost formulas.
    const DELAY = duration("delay", ms(1), ms(0)..=secs(1));
}

/// The property `exclusion`, as `source` defines it.
const fn exclusion(source: &'static str) -> Property {
    Property::new("exclusion", "At most one process is in its critical section.", source)
}

/// The property `liveness`, as `source` defines it.
const fn liveness(source: &'static str) -> Property {
    Property::new("liveness", "Every request is granted, if every process that enters also leaves.", source)
}

/// The plans of hunts, in which no process crashes.
fn space<P: Contender>(nodes: Vec<u64>) -> Swarm {
    let without = Swarm::CRASHES.to_vec();
    Swarm { needs: P::NEEDS, nodes, safety: (secs(1), secs(5)), without, ..Swarm::default() }
}

/// Lets messages overtake each other.
fn reorder(plan: &mut Plan) {
    plan.network.fifo = false;
    set_delay(plan, Delay::micros(100, 10_000));
}

fn in_millis(time: std::time::Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

const SCRIPT_SENTENCES: &[Sentence] =
    &[Sentence::new("becomes waiting & not sends *", "{node} wants to enter, and waits.")];
