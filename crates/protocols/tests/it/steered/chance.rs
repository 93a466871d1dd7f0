//! Machines left to chance: messages in any order, lost and duplicated, timers at any moment, disks
//! that lag, crashes.

use synod_machine::*;
use synod_sim::{Odds, Stream};

use super::{Stage, World, boot};

/// What may happen beside deliveries, in percent of all steps.
#[derive(Clone, Copy, Debug)]
pub struct Faults {
    pub crash: u32,
    pub restart: u32,
    pub fire: u32,
    pub sync: u32,
    pub lose: u32,
    pub duplicate: u32,
}

/// One step of chance.
pub fn stir<S: Stage>(world: &mut World<S>, faults: Faults, draw: &mut Stream) {
    let ids: Vec<NodeId> = world.nodes.keys().copied().collect();
    let id = *draw.pick(&ids);
    if draw.happens(Odds::percent(faults.crash)) {
        world.crash(id, draw.below(3) as usize);
    }
    if draw.happens(Odds::percent(faults.restart)) && world.machine(id).is_none() {
        boot(world, id);
    }
    if draw.happens(Odds::percent(faults.sync)) {
        world.sync(id);
    }
    let timers: Vec<_> = world.nodes[&id].timers.keys().cloned().collect();
    if !timers.is_empty() && draw.happens(Odds::percent(faults.fire)) {
        world.fire(id, draw.pick(&timers).clone());
    }
    if world.network.is_empty() {
        return;
    }
    let place = draw.below(world.network.len() as u64) as usize;
    if draw.happens(Odds::percent(faults.duplicate)) {
        world.network.push(world.network[place].clone());
    }
    if draw.happens(Odds::percent(faults.lose)) {
        world.network.remove(place);
    } else {
        world.deliver(place);
    }
}

/// From here on nothing fails: everyone is up, disks and messages keep their order. Until `done`,
/// or as many rounds at most.
pub fn calm<S: Stage>(world: &mut World<S>, rounds_max: usize, done: impl Fn(&World<S>) -> bool) -> bool {
    let ids: Vec<NodeId> = world.nodes.keys().copied().collect();
    world.sync_at_once = true;
    for round in 0..rounds_max {
        for id in &ids {
            if world.machine(*id).is_none() {
                boot(world, *id);
            }
            world.sync(*id);
        }
        while !world.network.is_empty() {
            world.deliver(0);
        }
        if done(world) {
            return true;
        }
        // One node at a time: chance would do it too, in the end.
        let id = ids[round % ids.len()];
        let timers: Vec<_> = world.nodes[&id].timers.keys().cloned().collect();
        for timer in timers {
            world.fire(id, timer);
        }
    }
    false
}
