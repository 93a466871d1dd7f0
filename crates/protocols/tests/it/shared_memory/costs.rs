//! The cost formulas against what is counted.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::replication::shared_memory::*;
use synod_sim::Delay;

use crate::shared_memory::scripts::Copies;
use crate::steered::world;

const DELAY: Duration = Duration::from_millis(1);
const NODES: u64 = 4;

/// Messages and message delays of one operation at the last node.
fn count(config: &Config, commands: &[Command]) -> (u64, Duration) {
    let stage = Copies { config: config.clone(), count: NODES };
    let mut world = world(stage, (1..=NODES).map(NodeId));
    world.delay = Delay::Constant(DELAY);
    let id = commands.iter().map(|command| world.command(NodeId(NODES), *command)).last();
    // The first exchange comes later.
    world.run(DELAY * 10, |_| ());
    let answered = world.replies.iter().find(|(.., request, _)| Some(*request) == id).expect("an answer").0;
    (world.sent, answered.since_start())
}

#[test]
fn what_is_counted_is_what_the_formulas_say() {
    let write = Command::Write(Key(0), 1);
    let read = Command::Read(Key(0));
    for (level, fast_writes) in [
        (Level::Linearizable, false),
        (Level::Sequential, false),
        (Level::Sequential, true),
        (Level::Causal, false),
        (Level::Eventual, false),
    ] {
        let config = Config { level, fast_writes, ..Config::default() };
        let expected = (cost::write_messages(level, NODES), DELAY * cost::write_delays(level, fast_writes));
        assert_eq!(count(&config, &[write]), expected, "a write, {config:?}");
        // With fast writes, a read waits for the write before it.
        let (before, commands) = match fast_writes {
            true => (cost::write_messages(level, NODES), vec![write, read]),
            false => (0, vec![read]),
        };
        let expected = (before + cost::read_messages(level), DELAY * cost::read_delays(level, fast_writes));
        assert_eq!(count(&config, &commands), expected, "a read, {config:?}");
    }
}
