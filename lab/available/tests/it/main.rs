//! The store's promises, judged in simulated runs.

use std::time::Duration;

use synod_available::sim::{Simulated, plan};
use synod_available::{Command, Config, Flaw, Replica, Reply, Store};
use synod_machine::NodeId;
use synod_sim::manual::{Cluster, Workers};
use synod_sim::{Delay, Hunt, Plan, Report, Run};
use synod_storage::kv::MemoryKv;

fn hunt(hunt: &Hunt, flaw: Option<Flaw>) -> Report {
    synod_available::sim::hunt(hunt, flaw, &mut |_, _| true)
}

fn violated(run: &Run) -> Option<&str> {
    run.found.as_ref().map(|found| found.violation.property.as_str())
}

fn run(seed: u64, flaw: Option<Flaw>) -> Run {
    synod_sim::run(plan(seed), |plan| Simulated::new(plan, flaw)).unwrap()
}

// Guarantee (available store): Under crashes, torn writes, a lost disk, partitions, joins and
// leaves, no acknowledged write is lost or replaced by one that did not see it, and the replicas
// converge without reads, and without the deleted values. Counters and sets have each
// acknowledged update once, and a listing misses no key.
#[test]
fn the_promises_hold_under_faults() {
    let report = hunt(&Hunt { runs: 200, twice: false, threads: 1, ..Hunt::default() }, None);
    assert_eq!(report.violations.first().map(|run| (run.seed, &run.found)), None);
    assert_eq!(report.proves_nothing(), None);
    for counter in [
        "client.writes",
        "client.deletions",
        "client.siblings resolved",
        "client.absences",
        "client.additions to counters",
        "client.removals from sets",
        "client.listings",
        "operator.joins",
        "operator.removals",
        "operator.restores",
        "node.restart",
        "node.start on a wiped disk",
        "fault.partition",
        "fault.crash-at-sync",
        "note.available.leaves",
        "note.available.leaves of all members",
        "note.available.reads of moving keys",
        "note.available.drops",
        "note.available.fallbacks",
        "note.available.forwarded",
        "note.available.log cuts",
        "note.available.read repairs",
        "note.available.records sent in rounds",
        "note.available.failures detected",
        "note.available.refused in overload",
    ] {
        assert!(report.exercised.count(counter) > 0, "expected {counter}, found {:?}", report.exercised);
    }
}

#[test]
fn runs_are_deterministic() {
    assert_eq!(hunt(&Hunt { runs: 5, threads: 1, ..Hunt::default() }, None).violations, []);
}

// Guarantee (available store): Both sides of a partition take every write, if each has W members.
#[test]
fn both_sides_of_a_partition_take_writes() {
    for seed in [16, 32, 48] {
        let run = run(seed, None);
        assert_eq!(run.found, None);
        assert!(run.exercised.count("client.writes demanded") > 30, "{:?}", run.exercised);
    }
}

// Guarantee (available store): Reads and listings succeed while three nodes join or leave at once.
#[test]
fn reads_succeed_while_members_change() {
    for first in [8, 24] {
        let seeds = || (first..).step_by(32).take(4);
        seeds().for_each(|seed| assert_eq!(run(seed, None).found, None, "seed {seed}"));
        assert!(seeds().any(|seed| violated(&run(seed, Some(Flaw::AskOnlyOwners))) == Some("availability")));
    }
}

// Guarantee (available store): A minority dismisses no member. When the majority removes it, it
// hands over the writes that it has taken meanwhile.
#[test]
fn a_partition_with_removals_loses_nothing() {
    assert_eq!(run(4, None).found, None);
    assert_eq!(violated(&run(4, Some(Flaw::DismissAlone))), Some("membership"));
    assert!(matches!(violated(&run(4, Some(Flaw::NoHandover))), Some("durability" | "liveness")));
}

#[test]
fn availability_is_judged_only_where_writes_had_to_succeed() {
    let is_judged = |seed| run(seed, None).exercised.unjudged("availability").is_none();
    assert!(is_judged(16) && !is_judged(3));
}

// Guarantee (available store): A record that merging has made too large for a message is never sent
// or logged. It can delay convergence, but breaks no other promise.
#[test]
fn records_that_are_too_large_stay_where_they_are() {
    let mut held_back = 0;
    for seed in 1..=30 {
        let plan = Plan { heal: Duration::from_secs(20), ..plan(seed) };
        let run = synod_sim::run(plan, |plan| Simulated::new(plan, None).with_records_up_to(5_500)).unwrap();
        assert!(matches!(violated(&run), None | Some("liveness")), "seed {seed}: {:?}", run.found);
        held_back += run.exercised.count("note.available.records too large");
    }
    assert!(held_back > 0);
}

// Guarantee (available store): The hunts find a planted bug for each promise, in a run that is
// correct without it.
#[test]
#[ignore = "slow"]
fn planted_bugs_are_found() {
    for (flaw, property, seed) in [
        (Flaw::AckBeforeSync, "durability", 589),
        (Flaw::EarlyLogCut, "durability", 306),
        (Flaw::DropUnconfirmed, "durability", 20),
        (Flaw::ReuseActor, "unique dots", 250),
        (Flaw::LastWriteWins, "causality", 1),
        (Flaw::NoFallbacks, "availability", 16),
        (Flaw::NoAntiEntropy, "liveness", 1),
        (Flaw::EraseTombstones, "deletion", 2),
        (Flaw::TrustEmptyReplicas, "absence", 32),
        (Flaw::FoldShares, "merging", 2),
    ] {
        // A change of the protocol changes the runs, so the search goes on from the known seed.
        let found = (seed..seed + 500).find(|seed| violated(&run(*seed, Some(flaw))) == Some(property));
        let found = found.unwrap_or_else(|| panic!("expected {flaw:?} to violate {property}, found no run"));
        println!("{flaw:?} violates {property} with seed {found}");
        assert_eq!(run(found, None).found, None, "seed {found}");
    }
}

// Guarantee (available store): A node on an old copy of its disk counts as a new owner until all
// members have handed it their records, also after a restart.
#[test]
fn a_node_that_catches_up_is_not_settled() {
    let (nodes, config) = ([1, 2].map(NodeId), Config::default());
    let replicas = nodes.map(|id| (id, Replica::open(MemoryKv::new(), &config).unwrap()));
    let mut cluster = Cluster::with(Workers(replicas.into()));
    let start = |cluster: &mut Cluster<_, _>, id| cluster.start(id, Store::new(id, config.clone(), &nodes));
    let awaited = |cluster: &mut Cluster<Store, _>| {
        cluster.run(Duration::from_secs(30), |_| {});
        let request = cluster.command(nodes[0], Command::Status);
        let Some(Reply::Status(status)) = cluster.reply(request) else { panic!("expected a status") };
        status.partitions_awaited
    };
    nodes.into_iter().for_each(|id| start(&mut cluster, id));
    assert_eq!(awaited(&mut cluster), 0);
    nodes.into_iter().for_each(|id| cluster.crash(id, 0));
    start(&mut cluster, nodes[0]);
    assert_eq!(awaited(&mut cluster), 0);
    cluster.command(nodes[0], Command::CatchUp);
    cluster.crash(nodes[0], 0);
    start(&mut cluster, nodes[0]);
    assert!(awaited(&mut cluster) > 0);
    start(&mut cluster, nodes[1]);
    assert_eq!(awaited(&mut cluster), 0);
}

#[test]
fn the_batches_of_a_handover_grow_on_a_distant_link() {
    let (nodes, mut config) = ([1, 2].map(NodeId), Config::default());
    config.partition_bits = 1;
    let replicas = nodes.map(|id| (id, Replica::open(MemoryKv::new(), &config).unwrap()));
    let mut cluster = Cluster::with(Workers(replicas.into()));
    nodes.into_iter().for_each(|id| cluster.start(id, Store::new(id, config.clone(), &nodes)));
    cluster.run(Duration::from_secs(30), |_| {});
    cluster.crash(nodes[1], 0);
    cluster.run(Duration::from_secs(30), |_| {});
    for key in 0..600 {
        let (key, value) = (key.to_string().into(), vec![0; 4 << 10].into());
        cluster.command(nodes[0], Command::Put { key, value, context: Default::default(), w: Some(1) });
    }
    cluster.run(2 * config.timeout, |_| {});
    // The round trip alone takes more than half of the node's patience.
    cluster.delay = Delay::Constant(config.patience * 3 / 8);
    cluster.start(nodes[1], Store::new(nodes[1], config.clone(), &nodes));
    let mut totals = vec![0];
    cluster.run(Duration::from_secs(60), |cluster| {
        totals.extend(cluster.notes.get("available.records sent in rounds"));
        totals.dedup();
    });
    let batches: Vec<u64> = totals.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(totals.last() == Some(&600) && batches.iter().any(|it| *it > 8 * batches[0]), "{batches:?}");
}
