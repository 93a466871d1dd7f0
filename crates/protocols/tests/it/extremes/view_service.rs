//! The servers of a view service, as a primary with backups and as a chain.

use synod_machine::{Mono, NodeId, RequestId};
use synod_protocols::replication::view_service::*;

use crate::extremes::trial::{Trial, World};
use synod_protocols::fields::Fields;

pub struct Servers<const CHAIN: bool>;

impl<const CHAIN: bool> Trial for Servers<CHAIN> {
    type Machine = Node;
    type Past = ();
    const NODES: u64 = 4;
    /// The view service is believed: no server goes back from a view that it named.
    const SURVIVES_LIES: bool = false;

    fn boot(node: NodeId) -> Node {
        let arrangement = if CHAIN {
            Arrangement::Chain { reads: Reads::Everywhere }
        } else {
            Arrangement::PrimaryBackup { synchronous: true }
        };
        Node::new(node, Config::new(arrangement, (2..=Self::NODES).map(NodeId)))
    }

    fn ask(world: &mut World<Node>, number: u64) {
        let first = world.machine(NodeId(1)).and_then(|service| service.view().servers.first().copied());
        world.command(first.unwrap_or(NodeId(2)), Command::Write(Key('x'), number));
        world.command(NodeId(2 + number % 3), Command::Read(Key('x')));
    }

    fn is_done(world: &World<Node>, since: Mono) -> bool {
        let is_written = |reply: &Reply| matches!(reply, Reply::Written(_));
        world.replies.iter().filter(|(at, _, _, reply)| *at > since && is_written(reply)).count() > 5
    }
}
