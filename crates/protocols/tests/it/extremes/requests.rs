//! Chord, remote calls and Kerberos.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::retry::RetryPolicy;
use synod_protocols::rpc::call;

use crate::extremes::trial::{Trial, World};

pub struct Rpc;

type Party = call::Party<call::ledger::Ledger>;

const CLIENT: NodeId = NodeId(1);
const SERVER: NodeId = NodeId(2);
const BINDER: NodeId = NodeId(3);

impl Trial for Rpc {
    type Machine = Party;
    type Past = ();
    /// A client whose later life was heard of is taken for an orphan.
    const SURVIVES_LIES: bool = false;

    fn boot(node: NodeId) -> Party {
        let (interface, binder) = (call::Interface(7), BINDER);
        match node {
            CLIENT => {
                let config = call::ClientConfig { interface, binder, retry: RetryPolicy::default() };
                call::Party::Client(call::Client::new(node, config))
            }
            SERVER => {
                let execution = Duration::from_millis(20)..=Duration::from_millis(200);
                let config = call::ServerConfig { execution, ..call::ServerConfig::new(interface, binder) };
                call::Party::Server(call::Server::new(node, config, call::ledger::Ledger::default()))
            }
            _ => call::Party::Binder(call::Binder::new()),
        }
    }

    fn ask(world: &mut World<Party>, number: u64) {
        let semantics = match number % 3 {
            0 => call::Semantics::AtLeastOnce,
            1 => call::Semantics::AtMostOnce,
            _ => call::Semantics::ExactlyOnce,
        };
        let arguments = vec![call::Value::Integer(number as i64 % 50)];
        let procedure = call::ledger::POST;
        world.command(CLIENT, call::Command::Call { procedure, arguments, semantics });
    }

    /// Calls of each semantics that were made since are answered.
    fn is_done(world: &World<Party>, since: Mono) -> bool {
        let is_returned = |reply: &call::Reply| matches!(reply, call::Reply::Returned { .. });
        world.replies.iter().filter(|(at, _, _, reply)| *at > since && is_returned(reply)).count() > 30
    }
}
