//! Shared memory at each of its levels.

use synod_machine::*;
use synod_protocols::replication::shared_memory::{self as memory, Config, Key, Level, Replica, Reply};

use crate::extremes::trial::{Trial, World};

/// Replicas of the level with this place in [`Level::ALL`].
pub struct Memory<const LEVEL: usize>;

impl<const LEVEL: usize> Trial for Memory<LEVEL> {
    type Machine = Replica;
    type Past = ();

    fn boot(node: NodeId) -> Replica {
        let config = Config { level: Level::ALL[LEVEL], ..Config::default() };
        Replica::new(node, (1..=Self::NODES).map(NodeId), config)
    }

    /// A write of the present time, then a read at the same node.
    fn ask(world: &mut World<Replica>, number: u64) {
        let node = NodeId(1 + number / 2 % Self::NODES);
        let command = match number % 2 {
            0 => memory::Command::Write(Key(0), world.now.since_start().as_millis() as u64),
            _ => memory::Command::Read(Key(0)),
        };
        world.command(node, command);
    }

    /// What is read was written since.
    fn is_done(world: &World<Replica>, since: Mono) -> bool {
        let since = since.since_start().as_millis() as u64;
        world.replies.iter().any(|(.., reply)| matches!(reply, Reply::Value(value) if *value > since))
    }
}
