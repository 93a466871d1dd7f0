//! Synchronization of physical clocks in the laboratory: one ensemble for all mechanisms.

pub mod berkeley;
mod compare;
pub mod cristian;
mod ensemble;
pub mod ntp;
mod timekeeper;

use std::time::Duration;

use synod_machine::Needs;
use synod_sim::{Delay, Plan, Swarm};

use crate::entry::*;
use crate::mechanism::shorthand::*;

parameters! {
    /// The largest initial error of a clock without a reference.
    const INITIAL = duration("initial", secs(2), ms(0)..=secs(900));
}

/// The plans of hunts, with clocks that drift by at most `drift_ppm_bound`.
fn space(needs: Needs, nodes: Vec<u64>, drift_ppm_bound: u32) -> Swarm {
    Swarm {
        needs,
        nodes,
        safety: (secs(20), secs(120)),
        heal: secs(240),
        drift_ppm_bound,
        ..Swarm::default()
    }
}

/// Limits the drift of all clocks of a plan.
fn limit_drift(plan: &mut Plan, ppm: u32) {
    plan.clock.drift_ppm_bound = ppm;
    plan.clock.drift_ppm_max = plan.clock.drift_ppm_max.min(ppm);
}

/// The delays between the parameters `least` and `most`.
fn uniform_delay(settings: &Settings) -> Result<Delay, String> {
    let (least, most) = (settings.duration("least"), settings.duration("most"));
    if least > most {
        return Err(format!("expected least <= most, found {least:?} and {most:?}"));
    }
    Ok(Delay::Uniform { least, most })
}

/// A local network with only these faults.
fn calm(plan: &mut Plan, faults: &str) {
    set_faults(plan, faults);
    plan.network = synod_sim::NetworkShape::default();
    plan.network.delay = Delay::micros(200, 1_000);
    plan.safety = secs(120);
    plan.heal = Duration::ZERO;
}
