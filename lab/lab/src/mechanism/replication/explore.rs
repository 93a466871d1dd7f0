//! Small worlds for the model checker: the view service, two servers, and one or two requests.

use synod_machine::{Describe, NodeId, RequestId};
use synod_protocols::replication::view_service::keyed::{Event, Node, Reply};
use synod_protocols::replication::view_service::{Arrangement, Config, Reads, invariants};
use synod_sim::explore::{Budgets, Observation, SmallWorld};

use super::machine::{command, setup};
use crate::entry::*;
use crate::mechanism::shorthand::*;

const SYNCHRONOUS: Arrangement = Arrangement::PrimaryBackup { synchronous: true };
const ASYNCHRONOUS: Arrangement = Arrangement::PrimaryBackup { synchronous: false };
const LINE: Arrangement = Arrangement::Chain { reads: Reads::Tail };

pub(super) static PRIMARY_BACKUP: &[Exploration] = explained![
    /// A write at the primary and one at its backup. A server crashes, or the view service wrongly
    /// considers it dead.
    Exploration::new("takeover", &[], explorer!(|_| takeover(SYNCHRONOUS))),
    /// The same with a primary that acknowledges at once: the backup takes over without the write.
    Exploration::new("asynchronous", &[], explorer!(|_| takeover(ASYNCHRONOUS))).violates("no lost write"),
    /// A write at the backup when it has taken over, and a read at the old primary, whose clock
    /// stands still.
    Exploration::new("unbounded-drift", &[], explorer!(|_| stale_read(SYNCHRONOUS, FIRST)))
        .violates("linearizability"),
];

pub(super) static CHAIN: &[Exploration] = explained![
    /// A write at the head and one at the tail. A server crashes, or the view service wrongly
    /// considers it dead.
    Exploration::new("takeover", &[], explorer!(|_| takeover(LINE))),
    /// A write at the head when it is alone, and a read at the old tail, whose clock stands still.
    Exploration::new("unbounded-drift", &[], explorer!(|_| stale_read(LINE, SECOND)))
        .violates("linearizability"),
];

const FIRST: NodeId = NodeId(2);
const SECOND: NodeId = NodeId(3);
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
        Observation::Event { event: Event::Committed(update), .. } => {
            seen.history.committed_at(update.lsn, update.request)
        }
        Observation::Reply { id, reply: Reply::Written(lsn), .. } => {
            seen.is_written |= id == WRITE;
            seen.history.acknowledged(*lsn, id)
        }
        Observation::Command { id, .. } if id != WRITE => {
            seen.is_late = seen.is_written;
            Ok(())
        }
        Observation::Reply { reply: Reply::Value(None), .. } if seen.is_late => {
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

/// The clock of a node advances by the time after which a server is considered dead whenever its
/// timer fires, and stands still otherwise.
fn world(arrangement: Arrangement, budgets: Budgets) -> SmallWorld<Node, Seen> {
    let setup = setup(Config::new(arrangement, [FIRST, SECOND]));
    let step = setup.config.dead_after;
    let boot = move |node| Node::boot(&setup, node);
    let holds = |seen: &Seen, property: &str| match &seen.broken {
        Some((broken, sentence)) if *broken == property => Err(sentence.clone()),
        _ => Ok(()),
    };
    SmallWorld::with_history(3, boot, Seen::default(), observe)
        .role(Node::role_letter)
        .role_names(Node::ROLES)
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
        .command(FIRST, command(b'x', Some(1)))
        .command(SECOND, command(b'x', Some(2)))
}

/// A write at the one server, and a read at the `old` one that is considered dead.
fn stale_read(arrangement: Arrangement, old: NodeId) -> SmallWorld<Node, Seen> {
    let other = if old == FIRST { SECOND } else { FIRST };
    world(arrangement, Budgets { timeouts: 1, ..Budgets::NONE })
        .command(other, command(b'x', Some(1)))
        .command(old, command(b'x', None))
}
