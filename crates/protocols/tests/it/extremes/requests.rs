//! Chord, remote calls and Kerberos.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::*;
use synod_protocols::kerberos::exchanges as kerberos;
use synod_protocols::retry::RetryPolicy;
use synod_protocols::routing::chord;
use synod_protocols::rpc::call;

use crate::extremes::trial::{Trial, World};
use synod_protocols::fields::Fields;

pub struct Chord;

fn peer(node: u64) -> chord::Peer {
    chord::Peer { id: chord::Identifier(node * 40), node: NodeId(node) }
}

impl Trial for Chord {
    type Machine = chord::Chord;
    type Past = ();
    const NODES: u64 = 5;
    // What peers say of each other's places can send recursive lookups round and round.
    const MAY_STORM: bool = true;

    /// Four that found a ring, and one that joins.
    fn boot(node: NodeId) -> chord::Chord {
        let founders = [1, 2, 3, 4].map(peer);
        let config = chord::Config {
            ring: chord::Ring::of_bits(8),
            id: peer(node.0).id,
            successors: 3,
            ..chord::Config::default()
        };
        let config = match node {
            NodeId(5) => chord::Config { contacts: founders.into(), ..config },
            _ => chord::Config { founders: founders.into(), ..config },
        };
        chord::Chord::new(node, config)
    }

    fn ask(world: &mut World<chord::Chord>, number: u64) {
        let (key, node) = (chord::Identifier(number * 37 % 256), NodeId(1 + number % 5));
        let manner = if number.is_multiple_of(2) {
            chord::LookupMode::Recursive
        } else {
            chord::LookupMode::Iterative
        };
        let command = match number % 4 {
            0 => chord::Command::Put { key, value: Bytes::from("x") },
            1 => chord::Command::Get { key },
            _ => chord::Command::Lookup { key, manner },
        };
        world.command(node, command);
    }

    fn is_done(world: &World<chord::Chord>, since: Mono) -> bool {
        world.replies.iter().any(|(at, _, _, reply)| *at > since && *reply == chord::Reply::Stored)
    }
}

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

pub struct Kerberos;

const ALICE: kerberos::Principal = kerberos::Principal(7);
const FILES: kerberos::Principal = kerberos::Principal(1);

impl Trial for Kerberos {
    type Machine = kerberos::Party;
    type Past = ();

    fn boot(node: NodeId) -> kerberos::Party {
        let lifetime = Duration::from_secs(1);
        match node {
            NodeId(1) => kerberos::Party::Client(kerberos::Client::new(kerberos::ClientConfig {
                me: ALICE,
                key: kerberos::Key::LongTerm { owner: ALICE, version: 1 },
                centre: NodeId(2),
                services: BTreeMap::from([(FILES, NodeId(3))]),
                wire: None,
                retry: RetryPolicy { attempts_max: Some(3), ..RetryPolicy::default() },
                proves: false,
                lifetime,
            })),
            NodeId(2) => {
                let entry = |requires_proof| kerberos::Entry { key_version: 1, requires_proof };
                let principals = BTreeMap::from([(ALICE, entry(true)), (FILES, entry(false))]);
                let granting = kerberos::Acceptor::new(kerberos::TICKET_GRANTING);
                kerberos::Party::Centre(kerberos::Kdc::new(principals, lifetime, granting, None))
            }
            _ => kerberos::Party::Service(kerberos::Service::new(kerberos::Acceptor::new(FILES), None)),
        }
    }

    fn ask(world: &mut World<kerberos::Party>, _: u64) {
        world.command(NodeId(1), kerberos::Command::Access { service: FILES, mutual: true });
    }

    fn is_done(world: &World<kerberos::Party>, since: Mono) -> bool {
        let is_known = |reply: &kerberos::Reply| matches!(reply, kerberos::Reply::Authenticated { .. });
        world.replies.iter().any(|(at, _, _, reply)| *at > since && is_known(reply))
    }
}
