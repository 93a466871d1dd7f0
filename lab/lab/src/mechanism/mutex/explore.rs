//! A few processes that each want to enter a few times, for the model checker.

use synod_machine::NodeId;
use synod_protocols::mutex::{Command, Reply, waits};
use synod_sim::explore::{Explorable, Observation, SmallWorld};

use super::Contender;
use crate::entry::*;

parameters! {
    /// The number of times that each process is asked to enter.
    pub(super) const ENTRIES = integer("entries", 1, 1..=3);
}

/// The parameters of most small worlds.
pub(super) const PARAMETERS: &[Parameter] = parameters![
    /// Processes.
    integer("nodes", 3, 2..=4),
    ENTRIES,
];

/// A world whose history is the number of entries.
pub(super) type World<P> = SmallWorld<P, u8>;

/// Processes that each get commands to enter and to leave, under the invariants of the description.
pub(super) fn safe_world<P: Contender + Explorable>(settings: &Settings, config: P::Config) -> World<P> {
    let (nodes, entries) = (settings.integer("nodes"), settings.integer("entries"));
    let count = |entered: &mut u8, seen: Observation<'_, P>| {
        *entered += u8::from(matches!(seen, Observation::Reply { reply: Reply::Entered, .. }));
    };
    let world = SmallWorld::with_history(nodes as usize, move |node| P::boot(&config, node), 0, count);
    let requests = (1..=nodes).flat_map(|process| (0..entries).map(move |_| NodeId(process)));
    requests
        .fold(world, |world, process| world.command(process, Command::Enter).then(process, Command::Leave))
        .with_description()
        .sometimes("all processes but one wait", move |view| {
            view.machines().filter(|(_, process)| waits(*process)).count() + 1 == nodes as usize
        })
}

/// Like [`safe_world`] with these options of the description, and every request must be granted.
pub(super) fn world<P: Contender + Explorable>(settings: &Settings, options: &[(&str, &str)]) -> World<P> {
    let nodes = settings.integer("nodes");
    let mut config = settings.config::<P>(nodes);
    for (name, value) in options {
        P::set_option(&mut config, name, value).expect("the catalogue has valid options");
    }
    let wanted = nodes * settings.integer("entries");
    safe_world(settings, config).eventually("liveness", move |view| match u64::from(*view.history()) {
        entered if entered == wanted => Ok(()),
        entered => Err(format!("{entered} of {wanted} requests were granted")),
    })
}
