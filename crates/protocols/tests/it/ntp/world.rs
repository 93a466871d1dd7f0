//! Drifting clocks, and paths of known delay.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::time_sync::ntp::*;
use synod_sim::manual::{Cluster, Deadline};
use synod_sim::{Delay, EPOCH};

pub type World = Cluster<Ntp>;

pub fn new() -> World {
    let mut world = Cluster::new();
    world.delay = Delay::Constant(Duration::from_millis(1));
    world
}

/// Starts a node whose clock is so far ahead, and runs so fast.
pub fn add(world: &mut World, ntp: Ntp, ahead: Offset, drift_ppm: i32) {
    let (id, nanos) = (ntp.id(), ahead.magnitude().as_nanos() as i64);
    let node = world.node(id);
    node.drift_ppm = drift_ppm;
    node.wall_offset_nanos = if ahead >= Offset::ZERO { nanos } else { -nanos };
    node.wall_error = Duration::from_micros(10);
    world.start(id, ntp);
}

pub fn true_time(world: &World) -> Timestamp {
    Timestamp::since_epoch(EPOCH + world.now.since_start())
}

/// Lets time pass, with polls in the middle of their range.
pub fn pass(world: &mut World, lasts: Duration) {
    let end = world.now + lasts;
    loop {
        for node in world.nodes.values_mut() {
            for (timer, Deadline { least, most, .. }) in node.timers.clone() {
                node.set_due(&timer, least + (most - least) / 2);
            }
        }
        if world.next_due().is_none_or(|(at, _)| at > end) {
            break;
        }
        world.advance();
    }
    world.now = end;
    // A step without an effect: the node reads its clock.
    for id in world.nodes.keys().copied().collect::<Vec<_>>() {
        world.step(id, Input::Link { peer: id, up: true });
    }
}
