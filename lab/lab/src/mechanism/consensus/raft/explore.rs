//! Raft in small worlds, for the model checker: a few elections and one command.
//!
//! A node's clock only advances when its own timers fire, and clocks are independent. So everything
//! that refuses votes by the clock is off: pre-votes and the leader's check of its quorum. The
//! paper's protocol remains, and is explored in every order of messages and timers. A follower
//! becomes a candidate when its timer fires for the second time: the first time, it notices that
//! the leader is silent, and draws the rest of its timeout.

use std::time::Duration;

use synod_machine::{Describe, NodeId};
use synod_protocols::consensus::raft::RecoveryFlaw::{AcknowledgesUncommitted, VotesAtOnce};
use synod_protocols::consensus::raft::{Command, Config, Flaws, Raft};
use synod_protocols::consensus::replicated_log::GroupConfig;
use synod_sim::explore::{Budgets, Observation, SmallWorld};

use super::lost_data;
use super::safety::{Past, with_safety};
use crate::entry::*;
use crate::mechanism::consensus::shared::budgets;
use crate::mechanism::shorthand::explorer;

/// The worlds.
pub static EXPLORATIONS: [Exploration; 7] = [
    Exploration::new("pair", &parameters(2, 4), explorer!(|settings| world(settings, "none")))
        .sentence("Two nodes have time for two elections and one command, so the second leader finds the log of the first."),
    Exploration::new("majority", &parameters(3, 3), explorer!(|settings| world(settings, "none")))
        .sentence("Three nodes have one election, one command, and a timer that fires at any moment."),
    Exploration::new("forget-vote", &parameters(3, 4), explorer!(|settings| with_forgotten_vote(settings)))
        .sentence("One of three nodes crashes and forgets its vote: a term has two leaders.")
        .violates("election safety"),
    Exploration::new("vote-for-stale-log", &parameters(3, 4), explorer!(|settings| world(settings, "vote-for-stale-log")))
        .sentence("Three nodes vote for candidates whose logs are behind: a leader lacks a committed entry.")
        .violates("leader completeness"),
    Exploration::new("lost-data", &LOSS, explorer!(|settings| lost_data::world(settings, None)))
        .sentence("One of three nodes loses its data among two elections, and has no vote until it has caught up."),
    Exploration::new("vote-after-loss", &LOSS, explorer!(|settings| lost_data::world(settings, Some(VotesAtOnce))))
        .sentence("A node that has lost data votes before it has caught up: a term has two leaders.")
        .violates("election safety"),
    Exploration::new("commit-after-loss", &LOSS, explorer!(|settings| lost_data::world(settings, Some(AcknowledgesUncommitted))))
        .sentence("A node that has lost data acknowledges new entries: a deposed leader commits one that its successor lacks.")
        .violates("leader completeness"),
];

const LOSS: [Parameter; 3] = [
    Parameter::word(
        "disk",
        &["empty", "older"],
        "Whether the node restarts on an empty disk or an older copy.",
    ),
    Parameter::integer("victim", 2, 1..=2, "The node that loses data: the first candidate, or a voter."),
    Parameter::word("links", &["fifo", "unordered"], "Whether the messages of a link stay in order."),
];

const fn parameters(nodes: u64, timeouts: u64) -> [Parameter; 3] {
    [
        Parameter::integer("nodes", nodes, 2..=3, "Nodes, all of them voters."),
        Parameter::integer("timeouts", timeouts, 2..=6, "Timers that fire; an election takes two."),
        Parameter::integer("crashes", 0, 0..=1, "Crashes, each with a restart from the disk."),
    ]
}

/// The election timeout.
const ELECTION_MOST: Duration = Duration::from_secs(2);

fn with_forgotten_vote(settings: &Settings) -> SmallWorld<Raft, Past> {
    world(settings, "forget-vote").budgets(Budgets { crashes: 1, restarts: 1, ..budgets(settings) })
}

fn world(settings: &Settings, bug: &str) -> SmallWorld<Raft, Past> {
    let mut flaws = Flaws::default();
    flaws.set(bug).expect("the catalogue names a known bug");
    let plain = Config { pre_vote: false, check_quorum: false, suspicion: None, flaws, ..Config::default() };
    let nodes = settings.integer("nodes");
    let group = GroupConfig::new(Config { election_most: ELECTION_MOST, ..plain }, (1..=nodes).map(NodeId));
    let boot = move |me| Raft::boot(&group, me);
    let see = |past: &mut Past, seen: Observation<'_, Raft>| {
        if let Observation::Event { node, event } = seen {
            past.see(node, event);
        }
    };
    let world = SmallWorld::with_history(nodes as usize, boot, Past::default(), see)
        .with_description()
        .command(NodeId(1), Command::Propose("X".into()))
        .budgets(budgets(settings))
        .clock_step(ELECTION_MOST)
        // All messages wait for the writes before them, so a crash between a step and its sync adds
        // no behaviour.
        .synchronous_disk();
    let world = with_safety(world, |raft| raft)
        .sometimes("a command is committed", |view| view.history().committed.len() > 1);
    if settings.integer("timeouts") < 4 {
        return world;
    }
    world.sometimes("two terms have leaders", |view| view.history().leaders.len() > 1)
}
