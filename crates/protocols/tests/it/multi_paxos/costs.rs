//! The costs that the paper states, counted.

use bytes::Bytes;
use synod_machine::{Effect, NodeId, RequestId};
use synod_protocols::consensus::multi_paxos::*;

use crate::multi_paxos::scripts::{Group, group};
use crate::steered::World;

fn deliver_all(group: &mut World<Group>) {
    while !group.network.is_empty() {
        group.deliver(0);
    }
}

fn led(n: u64) -> World<Group> {
    let mut group = group(Config::default(), (1..=n).map(NodeId));
    assert!(group.fire(NodeId(1), Timer::Election), "it waits for a leader");
    deliver_all(&mut group);
    assert!(group.machine(NodeId(1)).is_some_and(MultiPaxos::leads), "nobody else stands");
    group.sent = 0;
    group
}

#[test]
fn a_command_costs_one_round_trip() {
    for n in 1..=7 {
        let mut group = led(n);
        for _ in 0..10 {
            let request = group.command(NodeId(1), Command::Propose(Bytes::from_static(b"X")));
            deliver_all(&mut group);
            assert!(matches!(group.reply(request), Some(Reply::Chosen(_))), "{n} nodes");
        }
        assert_eq!(group.sent, 10 * cost::messages_per_command(n), "{n} nodes");
    }
}

#[test]
fn commands_that_wait_for_the_window_share_a_slot() {
    let config = Config { window: 2, ..Config::default() };
    let mut group = group(config, (1..=3).map(NodeId));
    group.fire(NodeId(1), Timer::Election);
    deliver_all(&mut group);
    let requests: Vec<RequestId> = (0..6)
        .map(|number| group.command(NodeId(1), Command::Propose(Bytes::from(format!("c{number}")))))
        .collect();
    deliver_all(&mut group);
    let slots: Vec<Option<&Reply>> = requests.iter().map(|request| group.reply(*request)).collect();
    let chosen = [1, 2, 3, 3, 3, 3].map(|slot| Reply::Chosen(Slot(slot)));
    assert_eq!(slots, chosen.each_ref().map(Some));
}

/// A step of a member that was never started by a driver: commands find no leader.
#[test]
fn without_a_leader_requests_are_refused() {
    let mut node = MultiPaxos::new(NodeId(1), Config::default(), [NodeId(1), NodeId(2)]);
    let mut buffer = synod_machine::Buffer::new(synod_machine::FirstChoice, synod_machine::Ticket(1));
    let cx = synod_machine::Context::at(NodeId(1), synod_machine::Mono::ZERO);
    let input = synod_machine::Input::Command { id: RequestId(1), command: Command::Read };
    synod_machine::Machine::step(&mut node, &cx, input, &mut buffer.effects());
    let refused = Reply::Refused(Refusal::NotLeader(None));
    assert!(matches!(&buffer.effects[..], [Effect::Reply { reply, .. }] if *reply == refused));
}
