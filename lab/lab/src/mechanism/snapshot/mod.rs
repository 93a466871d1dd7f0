//! Snapshots of global states in the laboratory: one workload and one set of properties for all
//! mechanisms.

use synod_machine::Needs;
use synod_sim::{Delay, Plan, Swarm};

use crate::entry::*;
use crate::mechanism::shorthand::SCENE_WORKLOAD;

pub mod chandy_lamport;
mod ensemble;
mod explore;
pub mod lai_yang;
mod measure;

parameters! {
    /// Processes; a hunt draws 2 to 6 if it is not set.
    const NODES = integer("nodes", 3, 2..=64);
    /// The money of each process.
    const BALANCE = integer("balance", 1_000, 1..=1_000_000_000);
    /// The number of transfers that each process starts.
    const TRANSFERS = integer("transfers", 4, 0..=1_000);
    /// How often each transfer is forwarded.
    const HANDED_ON = integer("handed-on", 2, 0..=100);
    /// The variation of the time between two transfers of a process.
    const PACE = duration("pace", ms(10), ms(0)..=secs(10));
    /// One in this many transfers waits for the disk; 0 stands for none.
    const LOGGED = integer("logged-one-in", 3, 0..=1_000);
    /// The number of snapshots that clients request.
    const SNAPSHOTS = integer("snapshots", 3, 0..=64);
}

const fn consistent_cut(source: &'static str) -> Property {
    let sentence = "No message was received before its receiver recorded and sent after its sender did.";
    Property::new("consistent cut", sentence, source)
}

const fn channel_state(source: &'static str) -> Property {
    let sentence = "A channel's state consists of the messages sent before its sender recorded, and not \
                    received before its receiver did.";
    Property::new("channel state", sentence, source)
}

properties! {
    /// The accounts and channels of a snapshot contain all the money of the system.
    const CONSERVATION = new("conservation", "Chandy and Lamport 1985, section 2.2");
}

/// The plans of hunts, in which no process crashes.
fn space(needs: Needs, settings: &Settings) -> Swarm {
    Swarm {
        needs,
        nodes: settings.sizes(&[2, 3, 4, 6]),
        safety: (ms(500), secs(2)),
        heal: secs(30),
        without: Swarm::CRASHES.to_vec(),
        ..Swarm::default()
    }
}

/// The story: one snapshot that finds money in a channel, and the first transfers after it.
fn stage(plan: &mut Plan) {
    // Both commands of the scene arrive at the same time.
    plan.client = Delay::Constant(micros(100));
    (plan.workload, plan.safety) = (SCENE_WORKLOAD, ms(20));
}

const MONEY: &str = "money 100 is a transfer, and a task makes its receiver send another; a part is the \
                     balance that a node has recorded, with the transfers in transit to it";
