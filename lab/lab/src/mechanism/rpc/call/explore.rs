//! One call with a client, a server and a binder, under losses, duplicates and crashes, for the
//! model checker.

use synod_machine::{Describe, NodeId};
use synod_protocols::rpc::call::ledger::{Ledger, POST};
use synod_protocols::rpc::call::{Command, Party, Semantics, ServerConfig, Setup, Value, invariants};
use synod_sim::explore::{Budgets, Observation, SmallWorld};

use crate::entry::*;
use crate::mechanism::shorthand::explorer;

/// The worlds.
pub(super) const EXPLORATIONS: &[Exploration] = explained![
    /// One at-most-once call with two attempts, a duplicate, and a crash and restart of any node.
    Exploration::new("at-most-once", &[], explorer!(|_| world(Semantics::AtMostOnce, |_| {}, CRASH))),
    /// One exactly-once call with a duplicate, and a crash and restart of any node.
    Exploration::new("exactly-once", &[], explorer!(|_| world(Semantics::ExactlyOnce, |_| {}, CRASH))),
    /// One at-most-once call. The server does not check for which incarnation a call is meant.
    Exploration::new("amnesia", &[], explorer!(|_| world(Semantics::AtMostOnce, forgetful, CRASH)))
        .violates("at most once"),
    /// One at-most-once call, with a loss and a duplicate.
    Exploration::new("losses", &[], explorer!(|_| world(Semantics::AtMostOnce, |_| {}, TROUBLE))),
    /// One at-least-once call, with a loss and a duplicate. It is executed twice.
    Exploration::new("at-least-once", &[], explorer!(|_| world(Semantics::AtLeastOnce, |_| {}, TROUBLE)))
        .violates("exactly once"),
    /// One at-most-once call. The server forgets it before its duplicate arrives.
    Exploration::new("expired-table", &[], explorer!(|_| world(Semantics::AtMostOnce, hasty, TROUBLE)))
        .violates("at most once"),
];

fn forgetful(server: &mut ServerConfig) {
    server.checks_incarnation = false;
}

fn hasty(server: &mut ServerConfig) {
    server.retention = Some(ms(1));
}

const CRASH: Budgets = Budgets { crashes: 1, restarts: 1, duplicates: 1, timeouts: 2, ..Budgets::NONE };
const TROUBLE: Budgets = Budgets { losses: 1, duplicates: 1, timeouts: 2, ..Budgets::NONE };

const CLIENT: NodeId = NodeId(3);

/// The executions, and the first violation.
#[derive(Clone, Debug, Hash)]
struct Seen {
    executions: invariants::Executions,
    broken: Option<invariants::Broken>,
}

/// A client that makes one call with these semantics and at most two attempts, and a server like
/// `server`.
fn world(
    semantics: Semantics,
    server: fn(&mut ServerConfig),
    budgets: Budgets,
) -> SmallWorld<Party<Ledger>, Seen> {
    let mut setup = Party::default_config(&[]);
    setup.retry.attempts_max = Some(2);
    // Time does not pass here, so entries of the server's table must not expire.
    setup.server.retention = None;
    server(&mut setup.server);
    let boot = move |node| Party::boot(&setup, node);
    let seen = Seen { executions: invariants::Executions::new(false, false), broken: None };
    let observe = |seen: &mut Seen, observation: Observation<'_, Party<Ledger>>| match observation {
        Observation::Event { node, event } => {
            let broken = seen.executions.observe(node, event).err();
            seen.broken = seen.broken.take().or(broken);
        }
        Observation::Crash { node } => seen.executions.crashed(node),
        _ => {}
    };
    let post = Command::Call { procedure: POST, arguments: vec![Value::Integer(1)], semantics };
    SmallWorld::with_history(3, boot, seen, observe)
        .command(CLIENT, post)
        .budgets(budgets)
        .synchronous_disk()
        .always("at most once", |view| match &view.history().broken {
            Some((_, sentence)) => Err(sentence.clone()),
            None => Ok(()),
        })
        .always("exactly once", |view| match view.machine(Setup::SERVER) {
            Some(Party::Server(server)) if server.service().posted(1) > 1 => {
                Err(format!("expected the posting once, found it {} times", server.service().posted(1)))
            }
            _ => Ok(()),
        })
        .sometimes("it was executed", |view| view.history().executions.total() > 0)
}
