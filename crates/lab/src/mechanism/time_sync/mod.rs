//! Synchronization of physical clocks in the laboratory: one ensemble for all mechanisms.

pub mod berkeley;
mod compare;
pub mod cristian;
mod ensemble;
pub mod ntp;

use std::time::Duration;

use synod_sim::{Delay, Plan};

use crate::entry::*;

parameters! {
    /// The largest initial error of a clock without a reference.
    const INITIAL = duration("initial", secs(2), ms(0)..=secs(900));
}

/// A local network with only these faults.
fn calm(plan: &mut Plan, faults: &str) {
    plan.faults = faults.parse().expect("fault lines");
    plan.network = synod_sim::NetworkShape::default();
    plan.network.delay = Delay::micros(200, 1_000);
    plan.safety = secs(120);
    plan.heal = Duration::ZERO;
}
