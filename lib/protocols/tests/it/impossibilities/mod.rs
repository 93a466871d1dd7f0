//! The impossibility results and the protocols that come near them: Ben-Or's consensus, the
//! protocol of Fischer, Lynch and Paterson, and the two generals.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::consensus::binary::{BinaryProcess, Bit, Command};
use synod_protocols::consensus::two_generals::{self, General};
use synod_protocols::consensus::{ben_or, flp};

use crate::extremes::{Trial, Wire, World};
use crate::steered::{Stage, run_scripts, world};

#[derive(Default)]
struct Coins;

impl Stage<ben_or::Process> for Coins {
    const NOTES: Option<&[&str]> = Some(&["ben-or.coin", "ben-or.nonsense"]);
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<ben_or::Process, Coins>("impossibilities/ben_or_scripts", 6);
    run_scripts::<flp::Process, ()>("impossibilities/flp_scripts", 3);
    run_scripts::<General, ()>("impossibilities/two_generals_scripts", 3);
}

#[test]
fn ben_or_refuses_a_group_of_which_half_may_crash() {
    let config = ben_or::Config { faults: 2, ..ben_or::Config::of([1, 2, 3, 4].map(NodeId)) };
    let error = config.validate().expect_err("half of them may crash").to_string();
    assert!(error.contains("fewer than half"), "{error}");
}

#[test]
fn the_initial_clique_takes_as_many_messages_as_the_formula_says() {
    for size in 1..=7 {
        let nodes: Vec<NodeId> = (1..=size).map(NodeId).collect();
        let mut world = world::<flp::Process, ()>(nodes.clone(), &nodes);
        for node in nodes {
            world.command(node, Command::Propose(Bit::of(node.0)));
        }
        world.run(Duration::ZERO, |_| ());
        assert_eq!((world.replies.len() as u64, world.sent), (size, flp::cost::messages(size)));
    }
}

/// The processes propose 0 and 1 in turn. They do not survive lies: a process may then wait for one
/// that has stopped or does not exist.
fn proposals<P>() -> Trial<P>
where
    P: Describe<Command = Command, Message: Wire> + BinaryProcess + Clone,
{
    let propose = |world: &mut World<P>, number: u64| {
        world.command(NodeId(1 + number % 3), Command::Propose(Bit::of(number)));
    };
    let have_decided = |world: &World<P>, since| {
        world.replies.iter().any(|(at, ..)| *at > since)
            && world.machines().all(|(_, process)| process.decision().is_some())
    };
    let (pace, shown) = (Duration::from_millis(3), Duration::from_millis(60));
    Trial { pace, shown, survives_lies: false, ..Trial::new(3, "", propose, have_decided) }
}

crate::trials! { "consensus/ben_or" => coins: proposals::<ben_or::Process>(); }
crate::trials! { "consensus/flp" => clique: proposals::<flp::Process>(); }
crate::trials! { "consensus/two_generals" =>
    generals: Trial::<General>::new(
        2,
        "messages=4",
        |world, _| _ = world.command(two_generals::FIRST, two_generals::Command::Attack),
        |world, _| world.machines().all(|(_, general)| general.done().is_some()),
    );
}
