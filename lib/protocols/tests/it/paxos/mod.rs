//! Single-decree Paxos: scripts, cost formulas and the checks of its configuration.

use std::sync::Arc;
use std::time::Duration;

use synod_machine::*;
use synod_protocols::consensus::paxos::*;

use crate::extremes::{Trial, World};
use crate::steered::{deliver_all, run_scripts, world};

fn n(numbers: impl IntoIterator<Item = u64>) -> Vec<NodeId> {
    numbers.into_iter().map(NodeId).collect()
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Paxos<char>, ()>("paxos/scripts", 9);
}

#[test]
fn messages_and_writes_are_as_the_formulas_say() {
    for acceptors in 1..=9 {
        for announce in [Announce::ByProposer, Announce::ByAcceptors] {
            let separate = |learners| Config::separate(n([1]), n(2..2 + acceptors), learners);
            let together = Config::colocated(n(1..=acceptors));
            for config in [separate(n([])), separate(n(20..23)), separate(n(2..2 + acceptors)), together] {
                let config = Config { announce, ..config };
                let mut world =
                    world::<Paxos<char>, ()>(Arc::new(config.clone()), &Vec::from_iter((1..23).map(NodeId)));
                world.command(NodeId(1), Command::Propose('X'));
                deliver_all(&mut world);
                assert_eq!(world.machine(NodeId(1)).and_then(Paxos::learned), Some(&'X'), "{config:?}");
                assert_eq!(world.sent, cost::messages(&config), "messages of {config:?}");
                assert_eq!(world.environment.written, cost::forced_writes(&config), "writes of {config:?}");
            }
            let apart = Config { announce, ..separate(n([])) };
            assert_eq!(cost::messages(&apart), 4 * acceptors, "4n with the proposer apart");
        }
    }
}

#[test]
fn configurations_are_checked() {
    let good = Config::colocated(n(1..=3));
    assert_eq!(good.validate(), Ok(()));
    let bad: [fn(&mut Config); 7] = [
        |config| config.acceptors.clear(),
        |config| config.prepare_quorum = 0,
        |config| config.accept_quorum = 4,
        |config| (config.prepare_quorum, config.accept_quorum) = (1, 2),
        |config| config.retry = Duration::ZERO,
        |config| config.backoff_most = Duration::ZERO,
        |config| config.requests_max = 0,
    ];
    for (number, spoil) in bad.iter().enumerate() {
        let mut config = good.clone();
        spoil(&mut config);
        assert!(config.validate().is_err(), "rule {number} is not checked");
    }
}

/// All nodes propose, and get into each other's way.
fn propose(world: &mut World<Paxos<char>>, number: u64) {
    world.command(NodeId(1 + number % 3), Command::Propose(char::from(b'a' + (number % 26) as u8)));
}

fn is_learned(world: &World<Paxos<char>>, since: Mono) -> bool {
    world.replies.iter().any(|(at, ..)| *at > since)
        && world.machines().all(|(_, paxos)| paxos.learned().is_some())
}

crate::trials! { "consensus/paxos" =>
    trial: Trial {
        pace: Duration::from_millis(3),
        shown: Duration::from_millis(30),
        ..Trial::new(3, "", propose, is_learned)
    };
}
