//! Multi-Paxos: scripts, costs, and extreme messages. `replicated_log` has the scripts that it
//! shares with Raft.

mod large;

use synod_machine::*;
use synod_protocols::consensus::multi_paxos::*;

use crate::extremes::{self, Trial};
use crate::steered::{self, Outcome, Stage, World, configured, deliver_all, run_scripts};

type Nodes = World<MultiPaxos, Fill>;

/// `fill n1 134`: the leader has this many commands chosen, one after the other.
#[derive(Default)]
struct Fill;

impl Stage<MultiPaxos> for Fill {
    const OPTIONS: &str = "retry=100ms";
    const NOTES: Option<&[&str]> =
        Some(&["multi_paxos.promise_withheld", "multi_paxos.majority_lost", "multi_paxos.removed"]);
    const COMMANDS: &[&str] = &["fill"];

    fn run(world: &mut Nodes, _: &str, args: &Arguments<'_>) -> Outcome<String> {
        for number in 1..=args.at::<u64>(1)? {
            world.command(args.at(0)?, Command::Propose(format!("c{number}").into()));
            deliver_all(world);
        }
        Ok(String::new())
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<MultiPaxos, Fill>("multi_paxos/scripts", 9);
}

/// A group of `n` nodes in which n1 leads.
fn led(n: u64, options: &str) -> Nodes {
    let nodes: Vec<_> = (1..=n).map(NodeId).collect();
    let mut world = steered::world(configured::<MultiPaxos>(&nodes, options), &nodes);
    let read = world.command(NodeId(1), Command::Read);
    assert_eq!(world.reply(read), Some(&Reply::Refused(Refusal::NotLeader(None))));
    assert!(world.fire(NodeId(1), Timer::Election), "n1 waits for a leader");
    deliver_all(&mut world);
    world
}

/// Proposes commands at once, and returns the slot of each.
fn choose(world: &mut Nodes, count: usize) -> Vec<u64> {
    let requests: Vec<_> =
        (0..count).map(|_| world.command(NodeId(1), Command::Propose("X".into()))).collect();
    deliver_all(world);
    let slot = |request| match world.reply(request) {
        Some(Reply::Chosen(slot)) => slot.0,
        other => panic!("expected a slot, found {other:?}"),
    };
    requests.into_iter().map(slot).collect()
}

#[test]
fn a_command_costs_one_round_trip() {
    for n in 1..=7 {
        let mut world = led(n, "");
        let before = world.sent;
        assert_eq!(choose(&mut world, 3), [1, 2, 3]);
        assert_eq!(world.sent - before, 3 * cost::messages_per_command(n), "{n} nodes");
    }
}

#[test]
fn commands_that_wait_for_the_window_share_a_slot() {
    assert_eq!(choose(&mut led(3, "window=2"), 6), [1, 2, 3, 3, 3, 3]);
}

fn work(world: &mut extremes::World<MultiPaxos>, number: u64) {
    let leader = world.machines().find(|(_, node)| node.leads()).map_or(NodeId(1), |(id, _)| id);
    let propose = Command::Propose(number.to_string().into());
    world.command(leader, if number.is_multiple_of(8) { Command::Read } else { propose });
}

fn is_chosen(world: &extremes::World<MultiPaxos>, since: Mono) -> bool {
    let mut replies = world.replies.iter().rev().take_while(|(at, ..)| *at > since);
    replies.any(|(.., reply)| matches!(reply, Reply::Chosen(_)))
}

crate::trials! { "consensus/multi_paxos" => trial: Trial::new(3, "", work, is_chosen); }
