//! Random groups: losses, crashes, restarts, cuts; then calm, in which everybody must come to know
//! the truth.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use synod_machine::NodeId;
use synod_protocols::failure::swim::*;
use synod_sim::{Odds, Stream};

use crate::steered::{World, boot, world};
use crate::swim::scripts::Group;

#[derive(Clone, Debug)]
enum Act {
    Crash(u64),
    Restart(u64),
    Mute(u64),
    Unmute(u64),
    Say(u64, u8),
    Pass { milliseconds: u64, lost_percent: u32 },
}

const NODES: u64 = 5;

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        (1..=NODES).prop_map(Act::Crash),
        (1..=NODES).prop_map(Act::Restart),
        (1..=NODES).prop_map(Act::Mute),
        (1..=NODES).prop_map(Act::Unmute),
        (1..=NODES, any::<u8>()).prop_map(|(node, text)| Act::Say(node, text)),
        (100_u64..20_000, 0_u32..60)
            .prop_map(|(milliseconds, lost_percent)| Act::Pass { milliseconds, lost_percent }),
    ]
}

fn config(lifeguard: (bool, bool, bool), gossip: bool) -> Config {
    let (probe, suspicion, buddy) = lifeguard;
    Config {
        lifeguard: Lifeguard { probe, suspicion, buddy },
        gossip: if gossip { Config::default().gossip } else { None },
        sync_interval: Some(Duration::from_secs(10)),
        alpha: 2,
        reservation: 2,
        ..Config::default()
    }
}

fn group(seed: u64, config: Config, nodes: u64, seeds: &[NodeId]) -> World<Group> {
    let all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
    let members = all.iter().map(|id| (*id, (all.clone(), seeds.to_vec()))).collect();
    let mut group = world(Group { config, members, ..Group::default() }, []).seeded(seed);
    all.into_iter().for_each(|id| boot(&mut group, id));
    group
}

fn play(group: &mut World<Group>, acts: &[Act], draw: &mut Stream) {
    let mut mute = BTreeSet::new();
    for act in acts {
        match act {
            Act::Crash(node) => group.crash(NodeId(*node), 0),
            Act::Restart(node) if group.machine(NodeId(*node)).is_none() => boot(group, NodeId(*node)),
            Act::Restart(_) => {}
            Act::Mute(node) => drop(mute.insert(NodeId(*node))),
            Act::Unmute(node) => drop(mute.remove(&NodeId(*node))),
            Act::Say(node, text) => {
                group.command(NodeId(*node), Command::SetMetadata(Bytes::from(vec![*text])));
            }
            Act::Pass { milliseconds, lost_percent } => {
                group.cut.clear();
                mute.iter().for_each(|node| group.isolate(*node));
                pass(group, Duration::from_millis(*milliseconds), *lost_percent, draw);
            }
        }
    }
    group.cut.clear();
}

/// Time passes: timers fire, and messages arrive at once in any order, or never.
fn pass(group: &mut World<Group>, time: Duration, lost_percent: u32, draw: &mut Stream) {
    let end = group.now + time;
    loop {
        while !group.network.is_empty() {
            let place = draw.below(group.network.len() as u64) as usize;
            if draw.happens(Odds::percent(lost_percent)) {
                group.network.remove(place);
            } else {
                group.deliver(place);
            }
        }
        match group.next_timer() {
            Some((at, id, timer)) if at <= end => drop(group.fire(id, timer)),
            _ => break,
        }
    }
    group.now = end;
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, ..ProptestConfig::default() })]

    /// Safety at every step; and after the calm, completeness and accuracy: everybody up knows
    /// exactly who is up, and what they say.
    #[test]
    fn the_truth_wins(
        seed in any::<u64>(),
        lifeguard in any::<(bool, bool, bool)>(),
        gossip in any::<bool>(),
        acts in prop::collection::vec(act(), 0..30),
    ) {
        let mut group = group(seed, config(lifeguard, gossip), NODES, &[NodeId(1), NodeId(2)]);
        let all: Vec<NodeId> = group.nodes.keys().copied().collect();
        let mut draw = Stream::named(seed, "network");
        play(&mut group, &acts, &mut draw);
        pass(&mut group, Duration::from_secs(120), 0, &mut draw);
        prop_assert_eq!(&group.violation, &None);
        let up: Vec<NodeId> = all.iter().copied().filter(|node| group.machine(*node).is_some()).collect();
        for viewer in &up {
            for subject in &all {
                let expected = if up.contains(subject) { State::Alive } else { State::Failed };
                let known = group.machine(*viewer).and_then(|swim| swim.table().get(*subject));
                let state = known.map(|known| known.state);
                prop_assert_eq!(state, Some(expected), "{} of {}", viewer, subject);
            }
            for subject in &up {
                let said = group.machine(*subject).map(|swim| swim.metadata().clone());
                let known = group.machine(*viewer).and_then(|swim| swim.table().get(*subject));
                prop_assert_eq!(known.map(|known| known.metadata.clone()), said);
            }
        }
    }
}

/// A life that begins with the incarnations of the former says different things under one.
#[test]
fn a_forgotten_incarnation_is_found() {
    let flaws = Flaws { forgetful_incarnation: true, ..Flaws::default() };
    let mut group = group(7, Config { flaws, ..config((false, false, false), true) }, 3, &[]);
    let mut draw = Stream::named(7, "network");
    group.command(NodeId(2), Command::SetMetadata(Bytes::from("one")));
    pass(&mut group, Duration::from_secs(3), 0, &mut draw);
    boot(&mut group, NodeId(2));
    group.command(NodeId(2), Command::SetMetadata(Bytes::from("two")));
    pass(&mut group, Duration::from_secs(3), 0, &mut draw);
    let violation = group.violation.expect("two lives gave one incarnation");
    assert!(violation.starts_with("one metadata an incarnation"), "{violation}");
}
