//! Large commands: messages and writes stay below 8 MiB, and are rarely repeated.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_protocols::consensus::multi_paxos::*;
use synod_sim::manual::Cluster;

const LEADER: NodeId = NodeId(1);
const LAGGARD: NodeId = NodeId(3);
const MEMBERS: [NodeId; 3] = [LEADER, NodeId(2), LAGGARD];

type Nodes = Cluster<MultiPaxos>;

fn start(nodes: &mut Nodes, me: NodeId) {
    nodes.start(me, MultiPaxos::new(me, Config::default(), MEMBERS));
}

fn fits(value: &impl serde::Serialize) {
    let bytes = postcard::serialized_size(value).unwrap();
    assert!(bytes <= 8 << 20, "expected at most 8 MiB, found {bytes} bytes");
}

fn run(nodes: &mut Nodes, millis: u64) {
    nodes.run(Duration::from_millis(millis), |nodes| {
        nodes.network.iter().for_each(|sent| fits(&sent.message))
    });
    nodes.nodes.values().flat_map(|node| &node.log).for_each(|(_, write)| fits(write));
}

/// Proposes commands of 100 kB at once.
fn propose(nodes: &mut Nodes, count: usize) {
    let command = Command::Propose(vec![0; 100_000].into());
    (0..count).for_each(|_| _ = nodes.command(LEADER, command.clone()));
    run(nodes, 0);
}

fn chosen(nodes: &Nodes, node: NodeId) -> Slot {
    nodes.machine(node).unwrap().log().chosen()
}

/// A group in which one node has missed this many commands.
fn lagging(count: usize) -> Nodes {
    let mut nodes = Cluster::new();
    MEMBERS.into_iter().for_each(|me| start(&mut nodes, me));
    nodes.fire(LEADER, Timer::Election);
    run(&mut nodes, 0);
    nodes.isolate(LAGGARD);
    propose(&mut nodes, count);
    assert_eq!(nodes.replies.iter().filter(|(.., reply)| matches!(reply, Reply::Chosen(_))).count(), count);
    nodes.cut.clear();
    nodes
}

#[test]
fn a_burst_is_chosen_and_learned_in_parts() {
    let mut nodes = lagging(200);
    run(&mut nodes, 100);
    assert_eq!(chosen(&nodes, LAGGARD), chosen(&nodes, LEADER));
}

#[test]
fn a_node_that_lags_keeps_no_more_votes_than_a_promise_holds() {
    let mut nodes = lagging(1);
    propose(&mut nodes, 100);
    fits(nodes.machine(LAGGARD).unwrap().log().votes());
    assert!(nodes.notes["multi_paxos.too_far_ahead"] > 0);
    run(&mut nodes, 100);
    assert_eq!(chosen(&nodes, LAGGARD), chosen(&nodes, LEADER));
}

#[test]
fn a_checkpoint_waits_for_a_snapshot_with_less_after_it() {
    let mut nodes = lagging(100);
    let last = chosen(&nodes, LEADER);
    for (slot, saved) in [(Slot(1), Slot(0)), (last, last)] {
        nodes.command(LEADER, Command::Snapshot { slot, state: Bytes::new() });
        run(&mut nodes, 100);
        nodes.crash(LEADER, 0);
        start(&mut nodes, LEADER);
        run(&mut nodes, 5_000);
        assert_eq!(nodes.machine(LEADER).unwrap().log().snapshot().slot, saved);
        assert_eq!(chosen(&nodes, LEADER), last);
    }
}

#[test]
fn a_large_answer_is_not_repeated_for_every_heartbeat() {
    let mut nodes = lagging(1);
    nodes.delay = synod_sim::Delay::micros(200_000, 200_000);
    run(&mut nodes, 650);
    let answers = nodes.network.iter().filter(|sent| matches!(sent.message, Message::Chosen { .. }));
    assert_eq!(answers.count(), 1);
}

#[test]
fn a_large_proposal_is_repeated_ever_more_rarely() {
    let mut nodes = lagging(0);
    nodes.sync_at_once = false;
    propose(&mut nodes, 1);
    run(&mut nodes, 3_000);
    assert_eq!(nodes.notes["multi_paxos.proposed_again"], 2 * 3);
}
