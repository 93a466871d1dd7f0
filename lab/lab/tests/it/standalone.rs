//! Every mechanism can leave the simulator.

use synod_lab::entry::Family;
use synod_lab::{catalogue, standalone};
use synod_machine::NodeId;
use synod_sim::live::Launch;

fn mechanisms() -> impl Iterator<Item = &'static dyn synod_lab::entry::Entry> {
    catalogue::ENTRIES.iter().copied().filter(|entry| entry.about().family != Family::Database)
}

// Guarantee (runtime): Every mechanism has an encoding, which its hunts check.
#[test]
fn every_mechanism_has_a_program_for_live_runs() {
    for entry in mechanisms() {
        let settings = entry.settings();
        let program = entry.program(&entry.story(1, &settings), &settings, Launch::first(NodeId(1)));
        assert_eq!(program.map(|program| program.needs()), Some(entry.needs()), "{}", entry.name());
    }
}

#[test]
fn every_mechanism_boots_alone_and_takes_its_examples() {
    let mut problems = Vec::new();
    for entry in mechanisms() {
        let name = entry.name();
        let mechanism =
            standalone::of(entry).unwrap_or_else(|| panic!("the card of {name} has no standalone form"));
        let nodes: Vec<_> = (1..=mechanism.nodes).map(NodeId).collect();
        for options in mechanism.options.chunks(1).chain([&[][..]]) {
            let booted = nodes.iter().try_for_each(|node| mechanism.boot(*node, &nodes, options).map(drop));
            problems.extend(booted.err().map(|error| format!("{name}: {error}")));
        }
        let refused = mechanism.commands.iter().filter_map(|command| mechanism.parse(command).err());
        problems.extend(refused.map(|error| format!("{name}: {error}")));
        mechanism.boot(NodeId(1), &nodes, &["no-such=option"]).expect_err(name);
        mechanism.parse("no such command").expect_err(name);
    }
    assert_eq!(problems, Vec::<String>::new());
}
