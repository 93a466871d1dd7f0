//! Small worlds for the model checker: the view service, two servers, and one or two requests.

use std::time::Duration;

use synod_machine::{NodeId, RequestId};
use synod_protocols::replication::view_service::{
    Arrangement, Command, Config, Event, Key, Node, Reads, Reply, invariants,
};
use synod_sim::explore::{Budgets, Observation, SmallWorld};

use crate::entry::*;

const SYNCHRONOUS: Arrangement = Arrangement::PrimaryBackup { synchronous: true };
const ASYNCHRONOUS: Arrangement = Arrangement::PrimaryBackup { synchronous: false };
const LINE: Arrangement = Arrangement::Chain { reads: Reads::Tail };

pub(super) static PRIMARY_BACKUP: [Exploration; 3] = [
    Exploration {
        name: "takeover",
        sentence: "A write at the primary and one at its backup. A server crashes, or the view service wrongly considers it dead.",
        run: |_, explore, progress| explore.run_with(&takeover(SYNCHRONOUS), progress),
        ..Exploration::EMPTY
    },
    Exploration {
        name: "asynchronous",
        sentence: "The same with a primary that acknowledges at once: the backup takes over without the write.",
        violates: Some("no lost write"),
        run: |_, explore, progress| explore.run_with(&takeover(ASYNCHRONOUS), progress),
        ..Exploration::EMPTY
    },
    Exploration {
        name: "unbounded-drift",
        sentence: "A write at the backup when it has taken over, and a read at the old primary, whose clock stands still.",
        violates: Some("linearizability"),
        run: |_, explore, progress| explore.run_with(&stale_read(SYNCHRONOUS, FIRST), progress),
        ..Exploration::EMPTY
    },
];

pub(super) static CHAIN: [Exploration; 2] = [
    Exploration {
        name: "takeover",
        sentence: "A write at the head and one at the tail. A server crashes, or the view service wrongly considers it dead.",
        run: |_, explore, progress| explore.run_with(&takeover(LINE), progress),
        ..Exploration::EMPTY
    },
    Exploration {
        name: "unbounded-drift",
        sentence: "A write at the head when it is alone, and a read at the old tail, whose clock stands still.",
        violates: Some("linearizability"),
        run: |_, explore, progress| explore.run_with(&stale_read(LINE, SECOND), progress),
        ..Exploration::EMPTY
    },
];

const FIRST: NodeId = NodeId(2);
const SECOND: NodeId = NodeId(3);
const X: Key = Key('x');
/// The first command of each world is a write, the second another one or a read.
const WRITE: RequestId = RequestId(1);

/// The history that the properties need.
#[derive(Clone, Debug, Default, Hash)]
struct Seen {
    history: invariants::History,
    is_written: bool,
    /// Whether the second command came when the write was done.
    is_late: bool,
    broken: Option<(&'static str, String)>,
}

fn observe(seen: &mut Seen, observation: Observation<'_, Node>) {
    let checked = match observation {
        Observation::Event { event: Event::Committed(update), .. } => seen.history.committed(update),
        Observation::Reply { id, reply: Reply::Written(lsn), .. } => {
            seen.is_written |= id == WRITE;
            seen.history.acknowledged(*lsn, id)
        }
        Observation::Command { id, .. } if id != WRITE => {
            seen.is_late = seen.is_written;
            Ok(())
        }
        Observation::Reply { reply: Reply::Value(0), .. } if seen.is_late => {
            let sentence = "expected the value that was written before, found that of the beginning";
            seen.broken = Some(("linearizability", sentence.to_owned()));
            Ok(())
        }
        _ => Ok(()),
    };
    if let Err(broken) = checked {
        seen.broken = Some((broken.property, broken.sentence));
    }
}

/// The clock of a node goes on by the time after which a server is considered dead whenever its
/// timer fires, and stands still otherwise.
fn world(arrangement: Arrangement, budgets: Budgets) -> SmallWorld<Node, Seen> {
    let config = Config::new(arrangement, [FIRST, SECOND]);
    let step: Duration = config.dead_after;
    let boot = move |node| Node::new(node, config.clone());
    let holds = |seen: &Seen, property: &str| match &seen.broken {
        Some((broken, sentence)) if *broken == property => Err(sentence.clone()),
        _ => Ok(()),
    };
    SmallWorld::with_history(3, boot, Seen::default(), observe)
        .budgets(budgets)
        .fifo()
        .synchronous_disk()
        .clock_step(step)
        .always("no lost write", move |view| holds(view.history(), "no lost write"))
        .always("linearizability", move |view| holds(view.history(), "linearizability"))
        .sometimes("a write is done", |view| view.history().is_written)
}

fn takeover(arrangement: Arrangement) -> SmallWorld<Node, Seen> {
    world(arrangement, Budgets { crashes: 1, timeouts: 1, ..Budgets::NONE })
        .command(FIRST, Command::Write(X, 1))
        .command(SECOND, Command::Write(X, 2))
}

/// A write at the one server, and a read at the `old` one that is considered dead.
fn stale_read(arrangement: Arrangement, old: NodeId) -> SmallWorld<Node, Seen> {
    let other = if old == FIRST { SECOND } else { FIRST };
    world(arrangement, Budgets { timeouts: 1, ..Budgets::NONE })
        .command(other, Command::Write(X, 1))
        .command(old, Command::Read(X))
}
