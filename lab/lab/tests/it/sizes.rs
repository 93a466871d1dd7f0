//! Worlds of the database with sizes and speeds, and their judge of progress.

use std::time::Duration;

use synod_database::limits::SEND_QUEUE_BYTES_MAX;
use synod_lab::entry::Entry;
use synod_lab::mechanism::database::{DatabaseMechanism, DatabaseSubject, RunConfig};
use synod_machine::NodeId;
use synod_sim::{Fault, FaultKind, Plan, Run};

const DATABASE: &dyn Entry = &DatabaseMechanism;

/// The plans of a hunt that have this scale.
fn plans(scale: usize) -> impl Iterator<Item = Plan> {
    let plans = (0..).map(|seed| DATABASE.plan(seed, &DATABASE.settings()));
    plans.filter(move |plan| plan.network.queue_bytes_max == Some(SEND_QUEUE_BYTES_MAX / scale))
}

fn run(plan: Plan, change: fn(&mut RunConfig)) -> Run {
    let make = |plan: &Plan| {
        let mut config = RunConfig::draw(plan);
        change(&mut config);
        DatabaseSubject::new(plan, config)
    };
    synod_sim::run(plan, make).expect("a drawn plan can be run")
}

fn is_calm(plan: &Plan) -> bool {
    plan.nodes == 3 && plan.faults.faults.is_empty()
}

// Guarantee (cluster): Under bursts of the largest requests no member ends, and a connected
// majority answers within a bound that follows from its speeds.
#[test]
fn bursts_get_through_with_scaled_and_with_true_sizes() {
    // A world whose members change has no judge of progress.
    let is_judged = |plan: &Plan| {
        let Run { seed, found, exercised, .. } = run(plan.clone(), |_| ());
        assert_eq!(found, None, "seed {seed}");
        assert!(exercised.count("client.bursts") > 0, "seed {seed} has no bursts");
        exercised.count("client.rounds of probes in time") > 0
    };
    for (scale, worlds) in [(512, 6), (1, 1)] {
        let judged = plans(scale).filter(is_calm).take(worlds + 2).filter(is_judged).take(worlds);
        assert_eq!(judged.count(), worlds, "at a scale of {scale}");
    }
}

/// Where large bursts meet slow hardware, the minute after the heal ends before the judge's bound.
#[test]
fn the_judge_finds_members_that_refuse_every_change() {
    let refusing = |plan| run(plan, |config| config.shard.proposals_max = 0).found.expect("a violation");
    let mut found = plans(512).filter(is_calm).take(12).map(refusing);
    assert!(found.any(|found| found.violation.sentence.contains("a majority is connected")));
}

#[test]
fn the_judge_asks_a_bare_majority_too() {
    let mut rounds = 0;
    for mut plan in plans(512).filter(is_calm).take(3) {
        let (at, what) = (Duration::from_millis(1), FaultKind::Crash(NodeId(3)));
        plan.faults.faults.push(Fault { at, what, lasts: None });
        let Run { seed, found, exercised, .. } = run(plan, |_| ());
        assert_eq!(found, None, "seed {seed}");
        // One round comes after the heal.
        rounds += exercised.count("client.rounds of probes in time") - 1;
    }
    assert!(rounds > 0, "no round was judged while a member was down");
}
