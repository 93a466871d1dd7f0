//! Failure detectors by heartbeats.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::failure::{heartbeat, phi_accrual};
use synod_sim::EPOCH;

use crate::extremes::trial::{Trial, World};

/// A process that never starts, so that all have somebody to suspect.
const ABSENT: NodeId = NodeId(4);

fn processes() -> impl Iterator<Item = NodeId> {
    (1..=ABSENT.0).map(NodeId)
}

/// With synchronized clocks, or without.
pub struct Heartbeat<const SYNCHRONIZED: bool>;

impl<const SYNCHRONIZED: bool> Trial for Heartbeat<SYNCHRONIZED> {
    type Machine = heartbeat::Detector;
    /// With the number of events that it has seen.
    type Past = (usize, heartbeat::Suspicions);

    fn boot(node: NodeId) -> heartbeat::Detector {
        let estimated = heartbeat::Freshness::Estimated { window: 5 };
        let freshness = if SYNCHRONIZED { heartbeat::Freshness::Synchronized } else { estimated };
        let config = heartbeat::Config { origin: EPOCH, freshness, ..heartbeat::Config::default() };
        heartbeat::Detector::new(node, processes(), config)
    }

    /// Heartbeats come by themselves.
    fn ask(_: &mut World<heartbeat::Detector>, _: u64) {}

    /// All have had time for many heartbeats, and know who is up.
    fn is_done(world: &World<heartbeat::Detector>, since: Mono) -> bool {
        let is_right = |detector: &heartbeat::Detector, node| match detector.state(node) {
            Some(heartbeat::State::Alive) | None => node != ABSENT,
            Some(_) => node == ABSENT,
        };
        world.now > since + Duration::from_secs(1)
            && world.machines().all(|(_, detector)| processes().all(|node| is_right(detector, node)))
    }

    fn look(past: &mut Self::Past, world: &World<heartbeat::Detector>) -> Result<(), String> {
        let (seen, suspicions) = past;
        world.events.iter().skip(*seen).for_each(|(_, node, event)| suspicions.observe(*node, event));
        *seen = world.events.len();
        world.machines().try_for_each(|(node, detector)| suspicions.confirmation(node, detector))
    }
}

pub struct PhiAccrual;

impl Trial for PhiAccrual {
    type Machine = phi_accrual::Detector;
    type Past = (usize, phi_accrual::Levels);

    fn boot(node: NodeId) -> phi_accrual::Detector {
        phi_accrual::Detector::new(node, processes(), phi_accrual::Config::default())
    }

    fn ask(_: &mut World<phi_accrual::Detector>, _: u64) {}

    fn is_done(world: &World<phi_accrual::Detector>, since: Mono) -> bool {
        world.now > since + Duration::from_secs(1)
            && world.machines().all(|(id, detector)| {
                processes().all(|node| node == id || detector.reached(node).is_some() == (node == ABSENT))
            })
    }

    fn look(past: &mut Self::Past, world: &World<phi_accrual::Detector>) -> Result<(), String> {
        let (seen, levels) = past;
        let mut events = world.events.iter().skip(std::mem::replace(seen, world.events.len()));
        events.try_for_each(|(_, node, event)| levels.observe(*node, event))
    }
}
