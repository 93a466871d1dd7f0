//! The released subjects, whose machines are the released ones.

#![allow(deprecated)]

use synod_lab::entry::{Entry, Mechanism};
use synod_lab::mechanism::database::{DatabaseEntry, DatabaseMechanism};
use synod_lab::mechanism::{gossip, replication, routing};
use synod_protocols as protocols;
use synod_sim::{Plan, Run, Subject};

const DATABASE: &dyn Entry = &DatabaseMechanism;

fn plan(seed: u64) -> Plan {
    DATABASE.plan(seed, &DATABASE.settings())
}

// Guarantee (node): A node and a replica of the released Rust types do the same as their
// successors, under faults and with shards.
#[test]
fn the_released_types_make_the_same_runs() {
    let course = |run: &Run| (run.records, run.simulated, format!("{:?}", run.exercised));
    let mut with_shards = 0;
    for seed in 0..12 {
        let released = synod_sim::run(plan(seed), |plan| DatabaseEntry::database(plan, None));
        let successor =
            synod_sim::run(plan(seed), |plan| DatabaseMechanism::database(plan, None).without_history());
        let (released, successor) = (released.expect("it is drawn"), successor.expect("it is drawn"));
        assert!(released.found.is_none(), "seed {seed}: {:?}", released.found);
        assert_eq!(course(&released), course(&successor), "seed {seed}");
        with_shards += u32::from(course(&released).2.contains("keyspaces divided"));
    }
    assert!(with_shards > 0, "no run divided its keyspace");
}

fn runs_as_its_successor<N, M: Mechanism<Subject: Subject<Machine = N>>>(released: M) {
    let successor = synod_lab::catalogue::entry(M::ABOUT.name).expect("it is in the catalogue");
    let settings = successor.settings();
    let plan = successor.story(1, &settings);
    assert_eq!(plan, released.story(1, &settings));
    let old = synod_sim::run(plan.clone(), |plan| released.subject(plan, &settings)).expect("it is valid");
    let new = successor.replay(plan, &settings, &Default::default(), None).expect("it is valid").run;
    assert_eq!((old.found, old.records), (None, new.records), "{}", M::ABOUT.name);
}

#[test]
fn the_released_entries_of_the_stores_have_the_released_machines() {
    use protocols::replication::{quorum, view_service};
    runs_as_its_successor::<protocols::gossip::epidemic::Epidemic<u8, u64>, _>(gossip::Rumor);
    runs_as_its_successor::<protocols::routing::chord::Chord, _>(routing::chord::Chord);
    runs_as_its_successor::<quorum::Quorum, _>(replication::quorum::Quorum);
    runs_as_its_successor::<view_service::Node, _>(replication::chain::Chain);
    runs_as_its_successor::<view_service::Node, _>(replication::primary_backup::PrimaryBackup);
}
