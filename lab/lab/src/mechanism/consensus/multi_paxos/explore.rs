//! Multi-Paxos in small worlds, for the model checker: two leaders, and two commands for one slot.
//!
//! Acceptors answer every candidate here, because their trust in a live leader depends on clocks.

use std::time::Duration;

use synod_machine::{Describe, NodeId};
use synod_protocols::consensus::multi_paxos::{Command, Config, MultiPaxos};
use synod_protocols::consensus::replicated_log::invariants::History;
use synod_protocols::consensus::replicated_log::{GroupConfig, ReplicatedLog, Slot};
use synod_sim::explore::{Observation, SmallWorld};

use crate::entry::*;
use crate::mechanism::consensus::shared::budgets;
use crate::mechanism::shorthand::explorer;

/// The worlds.
pub static EXPLORATIONS: [Exploration; 3] = [
    Exploration::new("two-leaders", &parameters(2), explorer!(|settings| world(settings, "none")))
        .sentence("n1 proposes X, n2 proposes Y, and both may lead at once. Each slot gets only one value."),
    Exploration::new("ignore-votes", &parameters(3), explorer!(|settings| world(settings, "ignore-votes")))
        .sentence("Among three nodes, a new leader ignores the reported votes: a slot gets two values.")
        .violates("agreement"),
    Exploration::new(
        "accept-below-promise",
        &parameters(3),
        explorer!(|settings| world(settings, "accept-below-promise")),
    )
    .sentence("Three acceptors accept the proposals of a deposed leader: a slot gets two values.")
    .violates("agreement"),
];

const fn parameters(nodes: u64) -> [Parameter; 3] {
    [
        Parameter::integer("nodes", nodes, 2..=3, "Nodes, all of them members."),
        Parameter::integer("timeouts", 2, 1..=4, "Timers that fire: a candidacy takes one."),
        Parameter::integer("crashes", 0, 0..=1, "Crashes, each with a restart from the disk."),
    ]
}

/// The reports of all nodes, and the first property that did not hold.
#[derive(Clone, Debug, Default, Hash)]
struct Past {
    log: History,
    broken: Option<String>,
}

impl Past {
    fn see(&mut self, seen: Observation<'_, MultiPaxos>) {
        match seen {
            // The node will report the log again.
            Observation::Crash { node } => self.log.started(node, Slot(0)),
            Observation::Event { node, event } => {
                if let Some(report) = MultiPaxos::report(event)
                    && let Err(broken) = self.log.report(node, &report)
                {
                    self.broken.get_or_insert(broken.sentence);
                }
            }
            _ => {}
        }
    }
}

/// The election timeout.
const ELECTION_MOST: Duration = Duration::from_secs(2);

fn world(settings: &Settings, bug: &str) -> SmallWorld<MultiPaxos, Past> {
    let mut config = Config { election_most: ELECTION_MOST, trust_leader: false, ..Config::default() };
    config.flaws.set(bug).expect("the catalogue names a known bug");
    let nodes = settings.integer("nodes");
    let group = GroupConfig::new(config, (1..=nodes).map(NodeId));
    let boot = move |me| MultiPaxos::boot(&group, me);
    SmallWorld::with_history(nodes as usize, boot, Past::default(), Past::see)
        .with_description()
        .command(NodeId(1), Command::Propose("X".into()))
        .command(NodeId(2), Command::Propose("Y".into()))
        .budgets(budgets(settings))
        .clock_step(ELECTION_MOST)
        // Heartbeats in any order among proposals would give many more states.
        .fifo()
        // All messages wait for the writes before them, so a crash between a step and its sync adds
        // no behaviour.
        .synchronous_disk()
        .always("agreement", |view| view.history().broken.clone().map_or(Ok(()), Err))
        .sometimes("a command is chosen", |view| view.history().log.chosen() > Slot(0))
}
