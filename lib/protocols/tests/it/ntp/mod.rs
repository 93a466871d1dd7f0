//! NTP: scripts with clocks that are wrong and drift, its stated error, and extreme messages.

mod bound;
mod scripts;

use std::time::Duration;

use synod_machine::{Mono, NodeId};
use synod_protocols::time_sync::ntp::invariants::within_its_bound;
use synod_protocols::time_sync::ntp::{Command, Ntp, Reading, Reply, Timestamp};

use crate::extremes::{Trial, World};

const CLIENT: NodeId = NodeId(4);

fn true_time(now: Mono) -> Timestamp {
    Timestamp::since_epoch(synod_sim::EPOCH + now.since_start())
}

/// The client has read a time that is right within a few milliseconds, and states a small error.
fn is_accurate(world: &World<Ntp>, since: Mono) -> bool {
    world.replies.iter().any(|&(at, .., Reply::Time(Reading { time, error, .. }))| {
        let is_sure = error.is_some_and(|error| error < Duration::from_millis(100));
        at > since && is_sure && (time - true_time(at)).magnitude() < Duration::from_millis(3)
    })
}

fn bound_holds(world: &World<Ntp>) -> Result<(), String> {
    let Some((at, node, _, Reply::Time(reading))) = world.replies.last() else { return Ok(()) };
    within_its_bound(*node, reading, true_time(*at))
}

crate::trials! { "time_sync/ntp" =>
    trial: Trial {
        pace: Duration::from_secs(60),
        shown: Duration::from_secs(600),
        patience: Duration::from_secs(50_000),
        prepare: |world| world.node(CLIENT).wall_offset_nanos = -50_000_000,
        look: bound_holds,
        ..Trial::new(4, "primaries=3", |world, _| _ = world.command(CLIENT, Command::Read), is_accurate)
    };
}
