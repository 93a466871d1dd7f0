//! Call semantics: scripts and extreme messages, with the client n1, the server n2 and the binder
//! n3.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::rpc::call::ledger::{Ledger, POST};
use synod_protocols::rpc::call::*;

use crate::extremes::{Trial, World};
use crate::steered::{Stage, run_scripts};

#[derive(Default)]
struct Stubs;

impl Stage<Party<Ledger>> for Stubs {
    const OPTIONS: &str = "binder=n3 attempts=3 spread=0";
    const NOTES: Option<&[&str]> = None;

    /// Adds the fields by which a server recognises stale and closed calls.
    fn message(message: &Message) -> String {
        let Message::Request(Request { semantics, server, closed, .. }) = message else {
            return format!("{message:?}");
        };
        format!("{message:?} {semantics:?} for {server:?}, closed below {closed}")
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Party<Ledger>, Stubs>("rpc/scripts", 9);
}

/// Calls of the three semantics that repeat requests, until 30 of them have returned.
fn calls() -> Trial<Party<Ledger>> {
    let call = |world: &mut World<_>, number: u64| {
        let (semantics, posting) =
            (Semantics::ALL[1 + number as usize % 3], Value::Integer(number as i64 % 50));
        world.command(NodeId(1), Command::Call { procedure: POST, arguments: vec![posting], semantics });
    };
    let mut trial = Trial::<Party<Ledger>>::new(3, "binder=n3", call, |world, since| {
        let replies = world.replies.iter().filter(|(at, ..)| *at > since);
        replies.filter(|(.., reply)| matches!(reply, Reply::Returned { .. })).count() > 30
    });
    trial.config.server.execution = Duration::from_millis(20)..=Duration::from_millis(200);
    // After a false incarnation, the server treats the client's calls as orphans.
    Trial { survives_lies: false, ..trial }
}

crate::trials! { "rpc/call" => with_binder: calls(); }
