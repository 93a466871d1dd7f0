//! Failure detection, epidemics, clocks and snapshots.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::clocks::{
    DifferentialClock, HybridClock, LamportClock, LogicalClock, ReplicatedLog, Stamped, VectorClock,
    VersionVector,
};
use synod_protocols::fields::Fields;
use synod_protocols::gossip::{anti_entropy, epidemic, replica, rumor};
use synod_protocols::mutex::{Reply, central};
use synod_protocols::snapshot::{chandy_lamport, lai_yang, stable_property, transfers};

use crate::extremes::trial::{Trial, World};

pub struct Gossip;

type Site = epidemic::Epidemic<u64, u64>;

/// Keys that are written, and deleted now and then.
const KEYS: u64 = 20;

impl Trial for Gossip {
    type Machine = Site;
    type Past = ();

    fn boot(node: NodeId) -> Site {
        let comparison = match node.0 {
            1 => anti_entropy::Comparison::Merkle,
            2 => anti_entropy::Comparison::Digest,
            _ => anti_entropy::Comparison::Full,
        };
        let config = epidemic::Config {
            peers: [1, 2, 3].map(NodeId).into_iter().filter(|peer| *peer != node).collect(),
            rumor: Some(rumor::Policy::feedback_counter(2)),
            rumor_cycle: Duration::from_millis(50),
            anti_entropy: Some(epidemic::AntiEntropy { direction: rumor::Direction::PushPull, comparison }),
            anti_entropy_cycle: Duration::from_millis(200),
            redistribute: true,
            lifetimes: replica::Lifetimes {
                active: Duration::from_secs(3_600),
                dormant: Duration::from_secs(36_000),
            },
            retention_sites: 1,
            levels: 3,
        };
        epidemic::Epidemic::new(node, config)
    }

    fn ask(world: &mut World<Site>, number: u64) {
        let (key, now) = (number % KEYS, world.now.since_start().as_millis() as u64);
        let command = if number.is_multiple_of(7) {
            epidemic::Command::Delete(key)
        } else {
            epidemic::Command::Write(key, now)
        };
        world.command(NodeId(1 + number % 3), command);
    }

    /// Every key was written anew since, and that is everywhere.
    fn is_done(world: &World<Site>, since: Mono) -> bool {
        let is_new = |site: &Site, key| {
            site.replica().get(&key).is_some_and(|at| u128::from(*at) > since.since_start().as_millis())
        };
        (0..KEYS).filter(|key| world.machines().all(|(_, site)| is_new(site, *key))).count()
            >= KEYS as usize * 3 / 4
    }
}

/// A clock round a machine that others know already.
pub struct Clocked<C>(std::marker::PhantomData<C>);

/// A clock of a node, before its first event.
pub trait First: LogicalClock<Stamp: Fields> + Clone {
    fn first(me: NodeId) -> Self;
}

impl First for LamportClock {
    fn first(_: NodeId) -> Self {
        Self::default()
    }
}

impl First for HybridClock {
    fn first(_: NodeId) -> Self {
        Self::default()
    }
}

impl First for VectorClock {
    fn first(me: NodeId) -> Self {
        Self::new(me)
    }
}

impl First for DifferentialClock {
    fn first(me: NodeId) -> Self {
        Self::new(me)
    }
}

impl First for ReplicatedLog<()> {
    fn first(me: NodeId) -> Self {
        Self::new(me, [1, 2, 3].map(NodeId))
    }
}

impl<C: First> Trial for Clocked<C> {
    type Machine = Stamped<central::Process, C>;
    type Past = ();
    const KNOWS_MEMBERS: bool = false;

    fn boot(node: NodeId) -> Self::Machine {
        Stamped::new(central::Process::new(node, NodeId(1)), C::first(node))
    }

    fn ask(world: &mut World<Self::Machine>, number: u64) {
        crate::extremes::agreement::take_turns(world, number, |process| process.machine().is_inside());
    }

    fn is_done(world: &World<Self::Machine>, since: Mono) -> bool {
        world.replies.iter().any(|(at, _, _, reply)| *at > since && *reply == Reply::Entered)
    }
}

/// Each of three nodes pays the others.
fn application(node: NodeId) -> transfers::Transfers {
    let peers = [1, 2, 3].map(NodeId).into_iter().filter(|peer| *peer != node);
    transfers::Transfers::new(transfers::Config {
        peers: peers.collect(),
        balance: 1_000,
        tasks: vec![20; 3],
        pace: Duration::from_millis(10)..=Duration::from_millis(50),
        logged_one_in: 3,
    })
}

pub struct Snapshots;

type Watched = stable_property::Detector<transfers::Transfers, stable_property::Termination>;

impl Trial for Snapshots {
    type Machine = Watched;
    type Past = ();

    fn boot(node: NodeId) -> Watched {
        let topology = chandy_lamport::Topology::complete(node, [1, 2, 3].map(NodeId));
        let property = stable_property::Termination;
        let detector = stable_property::Detector::new(node, topology, application(node), property);
        if node == NodeId(1) { detector.watching(Duration::from_secs(1)) } else { detector }
    }

    fn ask(world: &mut World<Watched>, number: u64) {
        world.command(NodeId(1 + number % 3), chandy_lamport::Command::Snapshot);
    }

    fn is_done(world: &World<Watched>, since: Mono) -> bool {
        let is_whole =
            |reply: &_| matches!(reply, chandy_lamport::Reply::Snapshot(state) if state.parts.len() == 3);
        world.replies.iter().any(|(at, _, _, reply)| *at > since && is_whole(reply))
    }
}

pub struct Coloured;

type Painted = lai_yang::LaiYang<transfers::Transfers>;

impl Trial for Coloured {
    type Machine = Painted;
    type Past = ();

    fn boot(node: NodeId) -> Painted {
        let topology = chandy_lamport::Topology::complete(node, [1, 2, 3].map(NodeId));
        lai_yang::LaiYang::new(node, topology, NodeId(1), application(node))
    }

    fn ask(world: &mut World<Painted>, number: u64) {
        world.command(NodeId(1 + number % 3), chandy_lamport::Command::Snapshot);
    }

    fn is_done(world: &World<Painted>, since: Mono) -> bool {
        let is_whole =
            |event: &_| matches!(event, chandy_lamport::Event::Completed(state) if state.parts.len() == 3);
        world.events.iter().any(|(at, _, event)| *at > since && is_whole(event))
    }
}

/// Vectors are compared nowhere here: it is enough that a clock goes on.
#[test]
fn a_vector_that_is_full_is_not_believed() {
    let mut clock = VectorClock::new(NodeId(1));
    let full: VersionVector = [(NodeId(1), u64::MAX), (NodeId(2), u64::MAX)].into_iter().collect();
    let before = clock.tick();
    assert!(before < clock.receive(&full));
    assert!(clock.tick() > before);
}
