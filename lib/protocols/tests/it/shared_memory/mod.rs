//! Shared memory: scripts that tell its levels apart, their costs, and extreme messages.

use std::time::Duration;

use synod_machine::{Mono, NodeId};
use synod_protocols::replication::shared_memory::*;
use synod_sim::Delay;

use crate::extremes::{Trial, World};
use crate::steered::{run_scripts, world};

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Replica, ()>("shared_memory/scripts", 11);
}

const DELAY: Duration = Duration::from_millis(1);
const NODES: u64 = 4;

/// The messages of these operations at the last node, and the time until the last is answered.
fn count(config: &Config, commands: &[Command]) -> (u64, Duration) {
    let nodes: Vec<NodeId> = (1..=NODES).map(NodeId).collect();
    let mut world = world::<Replica, ()>((nodes.clone(), config.clone()), &nodes);
    world.delay = Delay::Constant(DELAY);
    let id = commands.iter().map(|command| world.command(NodeId(NODES), *command)).last();
    // The first exchange comes later.
    world.run(DELAY * 10, |_| ());
    let answered = world.replies.iter().find(|(.., request, _)| Some(*request) == id).expect("an answer").0;
    (world.sent, answered.since_start())
}

#[test]
fn messages_and_delays_are_as_the_formulas_say() {
    let (write, read) = (Command::Write(Key(0), 1), Command::Read(Key(0)));
    for (level, fast_writes) in
        Level::ALL.map(|level| (level, false)).into_iter().chain([(Level::Sequential, true)])
    {
        let config = Config { level, fast_writes, ..Config::default() };
        let expected = (cost::write_messages(level, NODES), DELAY * cost::write_delays(level, fast_writes));
        assert_eq!(count(&config, &[write]), expected, "a write, {config:?}");
        // With fast writes, a read waits for the write before it.
        let (before, commands) = if fast_writes { (expected.0, vec![write, read]) } else { (0, vec![read]) };
        let expected = (before + cost::read_messages(level), DELAY * cost::read_delays(level, fast_writes));
        assert_eq!(count(&config, &commands), expected, "a read, {config:?}");
    }
}

/// Writes the current time, and then reads at the same node.
fn write_or_read(world: &mut World<Replica>, number: u64) {
    let write = Command::Write(Key(0), world.now.since_start().as_millis() as u64);
    world.command(
        NodeId(1 + number / 2 % 3),
        if number.is_multiple_of(2) { write } else { Command::Read(Key(0)) },
    );
}

fn reads_a_new_value(world: &World<Replica>, since: Mono) -> bool {
    let since = since.since_start().as_millis() as u64;
    world.replies.iter().any(|(.., reply)| matches!(reply, Reply::Value(value) if *value > since))
}

crate::trials! { "replication/shared_memory" =>
    linearizable: Trial::new(3, "level=linearizable", write_or_read, reads_a_new_value);
    sequential: Trial::new(3, "level=sequential", write_or_read, reads_a_new_value);
    causal: Trial::new(3, "level=causal", write_or_read, reads_a_new_value);
    eventual: Trial::new(3, "level=eventual", write_or_read, reads_a_new_value);
}
