//! Whole epidemics on a hostile network: what is written anywhere is everywhere in the end, if
//! anti-entropy is on.

use std::time::Duration;

use proptest::prelude::*;
use synod_machine::*;
use synod_protocols::gossip::anti_entropy::Comparison;
use synod_protocols::gossip::epidemic::*;
use synod_protocols::gossip::replica::Lifetimes;
use synod_protocols::gossip::rumor::{Direction, Policy, Removal};
use synod_sim::Stream;
use synod_sim::manual::Cluster;

type Site = Epidemic<u8, u32>;

pub fn config(me: u64, sites: u64) -> Config {
    Config {
        peers: (1..=sites).filter(|peer| *peer != me).map(NodeId).collect(),
        rumor: Some(Policy::feedback_counter(2)),
        rumor_cycle: Duration::from_millis(10),
        anti_entropy: None,
        anti_entropy_cycle: Duration::from_millis(100),
        redistribute: true,
        lifetimes: Lifetimes { active: Duration::from_secs(3_600), dormant: Duration::from_secs(36_000) },
        retention_sites: 2,
        levels: 3,
    }
}

fn any_config() -> impl Strategy<Value = (Option<Policy>, Option<AntiEntropy>, bool)> {
    let direction = prop_oneof![Just(Direction::Push), Just(Direction::Pull), Just(Direction::PushPull)];
    let removal = prop_oneof![(1..4_u32).prop_map(Removal::Counter), (1..4_u32).prop_map(Removal::Coin)];
    let comparison = prop_oneof![Just(Comparison::Full), Just(Comparison::Digest), Just(Comparison::Merkle)];
    let policy = (direction.clone(), any::<bool>(), removal)
        .prop_map(|(direction, feedback, removal)| Policy { direction, feedback, removal });
    let anti_entropy =
        (direction, comparison).prop_map(|(direction, comparison)| AntiEntropy { direction, comparison });
    (proptest::option::of(policy), anti_entropy.prop_map(Some), any::<bool>())
}

/// Writes and deletes at random sites, on a network that loses one message in five; then quiet.
fn live(seed: u64, sites: u64, config: impl Fn(u64) -> Config, quiet_steps: usize) -> Cluster<Site> {
    let mut draw = Stream::named(seed, "network");
    let mut cluster = Cluster::new().seeded(seed);
    for id in 1..=sites {
        cluster.start(NodeId(id), Epidemic::new(NodeId(id), config(id)));
    }
    for step in 0..400 + quiet_steps {
        if step < 400 && draw.below(10) == 0 {
            let key = draw.below(6) as u8;
            let command = match draw.below(4) {
                0 => Command::Delete(key),
                _ => Command::Write(key, step as u32),
            };
            cluster.command(NodeId(1 + draw.below(sites)), command);
        }
        if !cluster.network.is_empty() && draw.below(4) > 0 {
            let place = draw.below(cluster.network.len() as u64) as usize;
            if draw.below(5) == 0 {
                cluster.network.remove(place);
            } else {
                cluster.deliver(place);
            }
        } else if let Some((_, id, timer)) = cluster.next_timer() {
            cluster.fire(id, timer);
        }
    }
    cluster
}

fn equal(cluster: &Cluster<Site>) -> bool {
    let mut digests = cluster.machines().map(|(_, site)| site.replica().tree());
    let first = digests.next();
    digests.all(|tree| Some(tree) == first)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn with_anti_entropy_all_replicas_become_equal(
        seed in any::<u64>(),
        sites in 2..6_u64,
        (rumor, anti_entropy, redistribute) in any_config(),
    ) {
        let cluster = live(seed, sites, |id| Config { rumor, anti_entropy, redistribute, ..config(id, sites) }, 20_000);
        prop_assert!(equal(&cluster), "{:?}", cluster.next_timer());
    }
}

#[test]
fn rumors_alone_leave_a_residue() {
    let different = (0..200).filter(|seed| {
        let cluster = live(*seed, 5, |id| config(id, 5), 3_000);
        assert!(cluster.machines().all(|(_, site)| site.hot() == 0), "everybody has lost interest");
        !equal(&cluster)
    });
    assert!(different.count() > 20);
}

#[test]
fn nothing_leaves_before_it_is_durable() {
    let mut cluster: Cluster<Site> = Cluster::new();
    cluster.sync_at_once = false;
    for id in 1..=3 {
        cluster.start(NodeId(id), Epidemic::new(NodeId(id), config(id, 3)));
    }
    cluster.command(NodeId(1), Command::Write(1, 10));
    cluster.command(NodeId(1), Command::Read(1));
    cluster.fire(NodeId(1), Timer::Rumor);
    assert_eq!(cluster.network, [], "the rumor waits for the disk");
    cluster.sync(NodeId(1));
    assert_eq!(cluster.network.len(), 1);
}

#[test]
fn a_log_is_compacted_and_restored() {
    let me = NodeId(1);
    let mut cluster: Cluster<Site> = Cluster::new();
    cluster.start(me, Site::new(me, config(1, 3)));
    for number in 0..5_000_u32 {
        cluster.command(me, Command::Write((number % 7) as u8, number));
    }
    let log = cluster.nodes[&me].log.len();
    assert!(log < 2_500, "{log}");
    let entries = |cluster: &Cluster<Site>| -> Vec<_> {
        let replica = cluster.machine(me).expect("it is up").replica();
        replica.entries().map(|(key, entry)| (*key, entry.clone())).collect()
    };
    let before = entries(&cluster);
    cluster.start(me, Site::new(me, config(1, 3)));
    assert_eq!(entries(&cluster), before);
    cluster.command(me, Command::Write(1, 1));
    let stamps = cluster.replies.iter().map(|(.., reply)| match reply {
        Reply::Written(stamp) => *stamp,
        other => panic!("{other:?}"),
    });
    let stamps: Vec<_> = stamps.collect();
    assert!(stamps.is_sorted_by(|a, b| a < b), "no stamp is given twice");
}
