//! The failure detector, in three nodes with the server's times. Hunts cover lasting ailments.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::MemberMessage;
use synod_database::detector::{Cause, Motive, Notice};
use synod_database::raft::Term;
use synod_machine::{Input, NodeId};
use synod_sim::Delay;
use synod_storage::mvcc::Operation;

use crate::common::*;
use crate::simulated::{self, Nodes};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const SEEDS: std::ops::Range<u64> = 0..40;

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

struct Members(Nodes);

impl Members {
    /// Members that have followed one leader for some seconds. The seed also chooses the moment.
    fn settled(nodes: &[NodeId], seed: u64) -> Members {
        let mut members = Members(simulated::seeded(seed));
        members.0.delay = Delay::micros(400, 600);
        for node in nodes {
            let raft = raft::Config { heartbeat_at_rest: Some(ms(250)), ..raft::Config::default() };
            let node_config = NodeConfig::new(*node, GroupConfig::new(raft));
            simulated::start(&mut members.0, *node, config(*node, nodes), node_config);
        }
        members.set_links(|_, _| true, true);
        members.pass(ms(10_000 + 27 * seed));
        members.notices();
        members
    }

    fn set_links(&mut self, is_chosen: impl Fn(NodeId, NodeId) -> bool, up: bool) {
        let nodes: Vec<NodeId> = self.0.nodes.keys().copied().collect();
        let pairs = nodes.iter().flat_map(|node| nodes.iter().map(move |peer| (*node, *peer)));
        for (node, peer) in pairs.filter(|(node, peer)| node != peer && is_chosen(*node, *peer)) {
            match up {
                true => self.0.cut.remove(&(node, peer)),
                false => self.0.cut.insert((node, peer)),
            };
            self.0.step(node, Input::Link { peer, up });
        }
    }

    fn pass(&mut self, time: Duration) {
        self.0.run(time, |_| {});
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.0.node(id).machine.as_mut().expect("it runs")
    }

    /// The established leader of the highest term.
    fn leader(&self) -> (Term, NodeId) {
        let rafts = self.0.machines().map(|(_, node)| node.raft());
        rafts
            .filter(|raft| raft.is_established())
            .map(|raft| (raft.term(), raft.id()))
            .max()
            .expect("one leads")
    }

    fn notices(&mut self) -> Vec<Notice> {
        let nodes = self.0.nodes.values_mut().filter_map(|node| node.machine.as_mut());
        nodes.flat_map(|node| std::iter::from_fn(|| node.take_notice())).collect()
    }
}

// Guarantee (node): A leader whose connections close is replaced at once, by one election.
#[test]
fn a_killed_leader_is_replaced_without_a_split_vote() {
    for seed in SEEDS {
        let mut members = Members::settled(&NODES, seed);
        let (term, leader) = members.leader();
        members.0.crash(leader, 0);
        members.set_links(|_, peer| peer == leader, false);
        members.pass(ms(30));
        let (term, cause) = (Term(term.0 + 1), Cause::Disconnected { leader });
        assert_eq!(members.leader().0, term, "seed {seed}");
        assert_eq!(members.notices(), [Notice::Election { term, cause }], "seed {seed}");
    }
}

// Guarantee (node): A silent leader is replaced before the election timeout, and the reason is
// logged.
#[test]
fn a_silent_leader_is_replaced_when_phi_reaches_its_threshold() {
    for seed in SEEDS {
        let mut members = Members::settled(&NODES, seed);
        let (term, leader) = members.leader();
        members.0.isolate(leader);
        members.pass(ms(620));
        assert_eq!(members.leader().0, Term(term.0 + 1), "seed {seed}");
        let [notice @ Notice::Election { cause: Cause::Silence { phi: Some(phi), .. }, .. }] =
            members.notices()[..]
        else {
            panic!("seed {seed}: expected one election after a silence");
        };
        assert!(phi.value() >= 7.9, "seed {seed}: {phi:?}");
        let sentence = notice.describe(&|id| id.to_string());
        assert!(sentence.contains(&format!("{leader} had been silent for 0.6 s, φ = ")), "{sentence}");
    }
}

#[test]
fn connections_that_all_break_for_a_moment_cause_no_election() {
    for seed in SEEDS {
        let mut members = Members::settled(&NODES, seed);
        let before = members.leader();
        members.set_links(|_, _| true, false);
        members.pass(ms(300));
        members.set_links(|_, _| true, true);
        members.pass(ms(3_000));
        assert_eq!(members.leader(), before, "seed {seed}");
    }
}

// Guarantee (node): Time in which all members stood still costs neither the leader nor leases.
#[test]
fn a_frozen_host_keeps_its_leader_and_its_leases() {
    for (seed, nodes) in SEEDS.map(|seed| (seed, &NODES[..])).chain([(0, &NODES[..1])]) {
        let mut members = Members::settled(nodes, seed);
        let (term, leader) = members.leader();
        members.0.command(
            leader,
            Command::Propose(Change::Store(Operation::LeaseGrant { id: 7, ttl_seconds: 10 })),
        );
        members.pass(ms(2_000));
        members.0.now = members.0.now + ms(30_000);
        members.pass(ms(3_000));
        assert_eq!(members.leader(), (term, leader), "seed {seed}");
        assert_eq!(members.0.notes.get("lease expired"), None, "seed {seed}");
        members.pass(ms(7_100));
        assert_eq!(members.0.notes.get("lease expired"), Some(&1), "seed {seed}");
    }
}

#[test]
fn an_unfit_leader_hands_over_to_a_fit_member_and_sends_its_clients_away() {
    let mut members = Members::settled(&NODES, 0);
    let (_, leader) = members.leader();
    members.node(leader).set_unfit(true);
    members.pass(ms(3_000));
    let to = members.leader().1;
    let notices = members.notices();
    assert!(notices.contains(&Notice::Handover { to, motive: Motive::Unfit }), "{notices:?}");
    assert!(notices.contains(&Notice::ShedsClients), "{notices:?}");
    members.node(leader).set_unfit(false);
    members.pass(ms(1_000));
    assert_eq!(members.notices(), [Notice::TakesClients]);
}

#[test]
fn members_that_become_unfit_one_after_another_keep_their_leader_and_their_clients() {
    let mut members = Members::settled(&NODES, 0);
    let (_, leader) = members.leader();
    members.node(leader).set_unfit(true);
    members.pass(ms(1_000));
    NODES.into_iter().for_each(|node| members.node(node).set_unfit(true));
    members.pass(ms(10_000));
    assert_eq!(members.notices(), []);
}

#[test]
fn a_clock_that_steps_is_measured_and_reported_once() {
    let mut members = Members::settled(&NODES, 0);
    members.0.node(NODES[2]).wall_offset_nanos = 3_000_000_000;
    members.pass(ms(20_000));
    let (now, node) = (members.0.now, members.node(NODES[0]));
    let links: BTreeMap<_, _> = node.links(now).collect();
    let errors = [(NODES[1], 0.0), (NODES[2], 3.0)]
        .map(|(id, ahead)| links[&id].clock_offset.unwrap().seconds() - ahead);
    assert!(errors.iter().all(|error| error.abs() < 0.000_2), "{errors:?}");
    let sentences: Vec<String> =
        std::iter::from_fn(|| node.take_notice()).map(|it| it.describe(&|id| id.to_string())).collect();
    assert_eq!(sentences, ["the clock of n3 is 3.0 s ahead of this member's: check their time service"]);
}

#[test]
fn the_last_round_trip_of_a_member_that_is_gone_delays_no_election() {
    let nodes: Vec<NodeId> = (1..=5).map(NodeId).collect();
    let mut members = Members::settled(&nodes, 0);
    let (term, leader) = members.leader();
    let slow = *nodes.iter().find(|node| **node != leader).unwrap();
    members.0.delays.extend(nodes.iter().map(|node| ((*node, slow), Delay::Constant(ms(3_000)))));
    members.pass(ms(12_000));
    for gone in [slow, leader] {
        members.0.crash(gone, 0);
    }
    members.set_links(|_, peer| peer == slow || peer == leader, false);
    // The first pre-vote is lost.
    let cut = members.0.cut.clone();
    nodes.iter().for_each(|node| members.0.isolate(*node));
    members.pass(ms(20));
    members.0.cut = cut;
    members.pass(ms(900));
    assert!(members.leader().0 > term);
}

// Guarantee (node): The long waits for an election during a stall end soon after the stall.
#[test]
fn a_leader_is_elected_soon_after_a_stall_of_the_network() {
    for seed in SEEDS {
        let mut members = Members::settled(&NODES, seed);
        let (_, leader) = members.leader();
        members.0.delay = Delay::Constant(ms(5_000));
        members.pass(ms(12_000));
        members.0.crash(leader, 0);
        members.set_links(|_, peer| peer == leader, false);
        // The survivors measure the long round trips, but no election gets through.
        for _ in 0..60 {
            members.pass(ms(500));
            members.0.network.retain(|it| matches!(it.message, Message::Member(MemberMessage::Probe(_))));
        }
        members.0.delay = Delay::micros(400, 600);
        members.0.network.clear();
        members.pass(ms(12_000));
        assert_ne!(members.leader().1, leader, "seed {seed}");
    }
}
