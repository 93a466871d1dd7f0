//! Whole sites: their scripts, their logs, and extreme messages.

use synod_machine::*;
use synod_protocols::data;
use synod_protocols::gossip::epidemic::*;
use synod_sim::manual::Cluster;

use crate::extremes::{Trial, World};
use crate::steered::{self, Outcome, Stage, run_scripts};

type Site = Epidemic<u8, u64>;

fn site(node: NodeId) -> Site {
    Site::boot(&Site::default_config(&[1, 2, 3].map(NodeId)), node)
}

#[derive(Default)]
struct Partners;

impl Stage<Site> for Partners {
    const OPTIONS: &str = "redistribute=false";
    const COMMANDS: &[&str] = &["cycle", "compare"];

    /// `cycle n1 n2`, `compare n1 n2`: n1 spreads its rumors, or compares replicas, with n2.
    fn run(world: &mut steered::World<Site, Self>, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        let (site, partner): (NodeId, NodeId) = (args.at(0)?, args.at(1)?);
        let index = world.nodes.keys().filter(|peer| **peer != site).position(|peer| *peer == partner);
        world.choices.push_back(index.ok_or("no such partner")? as u32);
        let fired = world.fire(site, if name == "cycle" { Timer::Rumor } else { Timer::AntiEntropy });
        if fired { Ok(String::new()) } else { Err(format!("{site} has no timer for this cycle").into()) }
    }

    fn reply(_: &Reply<u64>) -> String {
        String::new()
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Site, Partners>("gossip/scripts", 3);
}

/// Sites write the time to 20 keys and delete some, until most keys are new at all sites.
fn writes(comparison: &str) -> Trial<keyed::Site> {
    const KEYS: u8 = 20;
    fn key(number: u8) -> data::Key {
        data::Key::new(vec![number]).unwrap()
    }
    fn value(time: Mono) -> data::Value {
        data::Value::new(format!("{:09}", time.since_start().as_millis())).unwrap()
    }
    let write = |world: &mut World<keyed::Site>, number: u64| {
        let (key, now) = (key((number % u64::from(KEYS)) as u8), value(world.now));
        let command = if number.is_multiple_of(7) { Command::Delete(key) } else { Command::Write(key, now) };
        world.command(NodeId(1 + number % 3), command);
    };
    let options =
        format!("rumor-cycle=50ms anti-entropy-cycle=200ms retention-sites=1 comparison={comparison}");
    Trial::new(3, &options, write, |world, since| {
        let since = value(since);
        let is_new =
            |key: &data::Key| world.machines().all(|(_, site)| site.replica().get(key) > Some(&since));
        (0..KEYS).map(key).filter(is_new).count() >= usize::from(KEYS) * 3 / 4
    })
}

crate::trials! {
    "gossip/epidemic" =>
    with_merkle_trees: writes("merkle");
    with_digests: writes("digest");
    with_all_entries: writes("full");
}

#[test]
fn nothing_leaves_before_it_is_durable() {
    let mut cluster: Cluster<Site> = Cluster::new();
    cluster.sync_at_once = false;
    for id in 1..=3 {
        cluster.start(NodeId(id), site(NodeId(id)));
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
    cluster.start(me, site(me));
    for number in 0..5_000_u64 {
        cluster.command(me, Command::Write((number % 7) as u8, number));
    }
    let log = cluster.nodes[&me].log.len();
    assert!(log < 2_500, "{log}");
    let entries = |cluster: &Cluster<Site>| -> Vec<_> {
        let replica = cluster.machine(me).expect("it is up").replica();
        replica.entries().map(|(key, entry)| (*key, entry.clone())).collect()
    };
    let before = entries(&cluster);
    cluster.start(me, site(me));
    assert_eq!(entries(&cluster), before);
    cluster.command(me, Command::Write(1, 1));
    let stamps = cluster.replies.iter().map(|(.., reply)| match reply {
        Reply::Written(stamp) => *stamp,
        other => panic!("{other:?}"),
    });
    let stamps: Vec<_> = stamps.collect();
    assert!(stamps.is_sorted_by(|a, b| a < b), "no stamp is given twice");
}
