//! The paper's table of costs against what is counted.

use synod_machine::NodeId;
use synod_protocols::commit::paxos_commit::Config;
use synod_protocols::commit::paxos_commit::cost::{Setting, forced_writes, messages};
use synod_protocols::commit::{Command, Operation, Outcome, Reply};

use crate::paxos_commit::scripts::Node;
use crate::steered::commit::world;

/// Messages and forced writes of a commit where nothing fails. The leader is n1, an acceptor.
fn count(setting: Setting) -> (u64, u64) {
    let Setting { participants, failures, together, faster } = setting;
    let acceptors = 2 * failures + 1;
    let first = if together { 1 } else { acceptors + 1 };
    let last = (first + participants - 1).max(acceptors);
    let all: Vec<NodeId> = (1..=last).map(NodeId).collect();
    let config = Config { faster, ..Config::new((1..=acceptors).map(NodeId)) };
    let mut world = world::<Node>(&all, config);
    let part = |id: u64| (NodeId(id), vec![Operation::Add('a', 1)]);
    let work = (first..first + participants).map(part).collect();
    world.command(NodeId(1), Command::Commit { number: 1, work });
    while !world.network.is_empty() {
        world.deliver(0);
    }
    assert_eq!(world.violation, None);
    assert_eq!(world.replies[0].3, Reply::Decided(Outcome::Commit));
    // Nobody waits until the outcome is on the disks of those who know it.
    let outcomes = participants + u64::from(!together);
    (world.sent, world.environment.written - outcomes)
}

#[test]
fn what_is_counted_is_what_the_formulas_say() {
    for failures in 0..=2 {
        for participants in 2 * failures + 1..=8 {
            for (together, faster) in [(true, false), (true, true), (false, false), (false, true)] {
                let setting = Setting { participants, failures, together, faster };
                let expected = (messages(setting), forced_writes(participants, failures));
                assert_eq!(count(setting), expected, "{setting:?}");
            }
        }
    }
}

/// Gray and Lamport 2006, section 5: "for a transaction with 5 RMs", F = 1 and co-location.
#[test]
fn the_example_of_the_paper_comes_out() {
    let with = |failures, faster| count(Setting { participants: 5, failures, together: true, faster }).0;
    assert_eq!((with(0, false), with(1, false), with(1, true)), (12, 17, 20));
}
