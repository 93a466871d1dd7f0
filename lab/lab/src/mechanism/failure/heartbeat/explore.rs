//! Heartbeats in small worlds for the model checker, with suspicions in any order.

use synod_machine::NodeId;
use synod_protocols::failure::heartbeat::{Config, Detector, Freshness, State, Suspicions};
use synod_sim::explore::{Budgets, Observation, SmallWorld};

use crate::entry::*;
use crate::mechanism::shorthand::*;

static PARAMETERS: &[Parameter] = parameters![
    /// Processes.
    integer("nodes", 3, 2..=4),
    /// The number of timers that fire. Each sends a heartbeat or notices a missing one.
    integer("timeouts", 4, 1..=8),
];

pub(super) static EXPLORATIONS: &[Exploration] = explained![
    /// Any timer may fire at any time. A process counts as failed only after two others have
    /// suspected it.
    Exploration::new("small", PARAMETERS, |settings, explore, progress| {
        let world = world(settings, Config::default()).sometimes("a process counts as failed", |view| {
            view.machines().any(|(_, detector)| detector.in_state(State::Failed).next().is_some())
        });
        explore.run_with(&world, progress)
    }),
    /// The same world with three confirmations, where a repeated suspicion from one process counts
    /// twice.
    Exploration::new("repeated-source", PARAMETERS, |settings, explore, progress| {
        let config = Config { confirmations: 3, counts_repeats: true, ..Config::default() };
        explore.run_with(&world(settings, config), progress)
    })
    .violates("confirmation"),
];

fn world(settings: &Settings, config: Config) -> SmallWorld<Detector, Suspicions> {
    let nodes = settings.integer("nodes");
    // Time stands still here, so heartbeats are compared with each other, not with the clock.
    let freshness = Freshness::Estimated { window: 1 };
    let config = Config { freshness, ..config };
    let boot = move |me| Detector::new(me, (1..=nodes).map(NodeId), config);
    let observe = |suspicions: &mut Suspicions, seen: Observation<'_, Detector>| {
        if let Observation::Event { node, event } = seen {
            suspicions.observe(node, event);
        }
    };
    SmallWorld::with_history(nodes as usize, boot, Suspicions::default(), observe)
        .with_description()
        .budgets(Budgets { timeouts: small(settings, "timeouts"), ..Budgets::NONE })
        .always("confirmation", |view| {
            view.machines().try_for_each(|(node, detector)| view.history().confirmation(node, detector))
        })
}
