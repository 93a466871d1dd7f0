//! The released subject of the database, whose machine is the released node.

#![allow(deprecated)]

use synod_lab::entry::Entry;
use synod_lab::mechanism::database::{DatabaseEntry, DatabaseMechanism};
use synod_sim::{Plan, Run};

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
        let successor = synod_sim::run(plan(seed), |plan| DatabaseMechanism::database(plan, None));
        let (released, successor) = (released.expect("it is drawn"), successor.expect("it is drawn"));
        assert!(released.found.is_none(), "seed {seed}: {:?}", released.found);
        assert_eq!(course(&released), course(&successor), "seed {seed}");
        with_shards += u32::from(course(&released).2.contains("keyspaces divided"));
    }
    assert!(with_shards > 0, "no run divided its keyspace");
}
