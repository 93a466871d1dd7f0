//! Clocks that are synchronized with a server, or with each other.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::time_sync::ntp::{Offset, Timestamp};
use synod_protocols::time_sync::{berkeley, cristian};

use crate::extremes::trial::{Trial, World};
use synod_protocols::fields::Fields;

pub struct Cristian;

impl Trial for Cristian {
    type Machine = cristian::Cristian;
    type Past = ();
    const PACE: Duration = Duration::from_secs(60);
    const SHOWN: Duration = Duration::from_secs(600);
    const PATIENCE: Duration = Duration::from_secs(3_000);

    /// A server and two clients, which are behind.
    fn boot(node: NodeId) -> cristian::Cristian {
        match node {
            NodeId(1) => cristian::Cristian::server(),
            // The messages of this world take up to 4 ms.
            _ => {
                let config =
                    cristian::Config { error_max: Duration::from_millis(4), ..cristian::Config::default() };
                cristian::Cristian::client(NodeId(1), config).starting_at(Offset::from_seconds(-0.05))
            }
        }
    }

    /// Clients ask by themselves.
    fn ask(_: &mut World<cristian::Cristian>, _: u64) {}

    /// Everybody has had time for a reading, and is right.
    fn is_done(world: &World<cristian::Cristian>, since: Mono) -> bool {
        let is_right = |client: &cristian::Cristian| {
            let reading = client.reading();
            // The clock was read at its last step, not now.
            let off = reading.time - Timestamp::since_epoch(synod_sim::EPOCH + world.now.since_start());
            reading.error.is_some_and(|error| error < Duration::from_millis(20))
                && off < Offset::from_seconds(0.02)
        };
        world.now > since + Duration::from_secs(300) && world.machines().all(|(_, client)| is_right(client))
    }
}

pub struct Berkeley;

impl Trial for Berkeley {
    type Machine = berkeley::Berkeley;
    type Past = ();
    const PACE: Duration = Duration::from_secs(60);
    const SHOWN: Duration = Duration::from_secs(600);
    const PATIENCE: Duration = Duration::from_secs(3_000);

    fn boot(node: NodeId) -> berkeley::Berkeley {
        let members = [1, 2, 3].map(NodeId).into();
        let seconds = node.0 as f64;
        berkeley::Berkeley::new(node, berkeley::Config { members, ..berkeley::Config::default() })
            .starting_at(Offset::from_seconds(seconds))
    }

    /// The master asks by itself.
    fn ask(_: &mut World<berkeley::Berkeley>, _: u64) {}

    /// Since then every clock was found to be right within a few milliseconds.
    fn is_done(world: &World<berkeley::Berkeley>, since: Mono) -> bool {
        let is_small = |event: &berkeley::Event| match event {
            berkeley::Event::Corrected(by) => by.magnitude() < Duration::from_millis(10),
            _ => false,
        };
        [1, 2, 3].map(NodeId).iter().all(|node| {
            world.events.iter().any(|(at, id, event)| *at > since && id == node && is_small(event))
        })
    }
}
