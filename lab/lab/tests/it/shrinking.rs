//! Checks that a shrunk run shows the same violation, is a local minimum, and can be saved and
//! explained.

use std::sync::Mutex;
use std::{iter, thread};

use synod_lab::catalogue::ENTRIES;
use synod_lab::entry::{Entry, Family, Weakness};
use synod_lab::replay::ReplayOptions;
use synod_lab::scenario::Scenario;
use synod_lab::shrink::{Shrunk, shrink};
use synod_sim::{Hunt, Plan};

fn found(entry: &'static dyn Entry, name: &str) -> Scenario {
    let weakness = entry.about().weakness(name).expect("it is known");
    let settings = entry.settings().showing(weakness);
    let hunt = Hunt { runs: 500, twice: false, violations_max: usize::MAX, ..Hunt::default() };
    let mut found = None;
    let hunted = entry.hunt(&hunt, &settings, &mut |_, run| {
        let plan = entry.plan(run.seed, &settings);
        found = entry.shows_weakness(&plan, &settings, run).then_some(plan);
        found.is_none()
    });
    hunted.expect("plans can be run");
    let plan =
        found.unwrap_or_else(|| panic!("{}: {name} was not found in {} runs", entry.name(), hunt.runs));
    Scenario::new(entry, settings, plan)
}

fn shrunk(scenario: &Scenario) -> (Shrunk, Scenario) {
    let mut records = 0;
    let shrunk = shrink(scenario, &mut |_, _, run| {
        records += run.records;
        records < RECORDS_TRIED_MAX
    });
    shrunk.expect("the plan can be run").expect("it violates something")
}

/// The approximate limit of records for each weakness. Large runs are not shrunk to a minimum here;
/// `synod lab break` does that.
const RECORDS_TRIED_MAX: u64 = 120_000;

#[test]
#[ignore = "slow"]
fn every_weakness_is_found_and_shrinks_to_a_run_that_is_explained() {
    // The database has its own tests.
    let mechanisms = ENTRIES.iter().copied().filter(|entry| entry.about().family != Family::Database);
    let of = |entry: &'static dyn Entry| entry.about().weaknesses.iter().map(move |it| (entry, it));
    // Each thread takes the next weakness.
    let queue = Mutex::new(mechanisms.flat_map(of));
    let next = || queue.lock().expect("no thread panics while it takes one").next();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let results: Vec<(bool, Result<(), String>)> = thread::scope(|scope| {
        let work = || iter::from_fn(next).map(|(entry, weakness)| shrinks(entry, weakness)).collect();
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        let results = threads.into_iter().map(|thread| thread.join().expect("each weakness is found"));
        results.collect::<Vec<Vec<_>>>().concat()
    });
    let wrong: Vec<&String> = results.iter().filter_map(|(_, verdict)| verdict.as_ref().err()).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    let (minimal, all) = (results.iter().filter(|(is_minimal, _)| *is_minimal).count(), results.len());
    assert!(minimal * 3 > all, "expected that a third reach their minimum, found {minimal} of {all}");
}

/// Checks that the run of a weakness shrinks to its minimum, and describes the problem otherwise.
fn shrinks(entry: &'static dyn Entry, weakness: &Weakness) -> (bool, Result<(), String>) {
    let (shrunk, small) = shrunk(&found(entry, weakness.name));
    println!("{} {}: {:?} -> {:?}", entry.name(), weakness.name, shrunk.before, shrunk.after);
    let verdict = is_smaller(weakness, &shrunk)
        .and_then(|()| keeps_weakness(&shrunk, &small))
        .and_then(|()| is_explained(&shrunk, &small));
    (shrunk.is_minimal, verdict.map_err(|sentence| format!("{} {}: {sentence}", entry.name(), weakness.name)))
}

fn is_smaller(weakness: &Weakness, Shrunk { run, before, after, .. }: &Shrunk) -> Result<(), String> {
    let fits =
        after.faults <= before.faults && after.records <= before.records && after.nodes <= before.nodes;
    match weakness.explains(run) {
        true if fits => Ok(()),
        true => Err(format!("expected less than {before:?}, found {after:?}")),
        false => Err(format!("the small run shows something else: {:?}", run.found)),
    }
}

/// Checks that the small run is still about the weakness.
fn keeps_weakness(shrunk: &Shrunk, small: &Scenario) -> Result<(), String> {
    match small.entry.shows_weakness(&small.plan, &small.settings, &shrunk.run) {
        true => Ok(()),
        false => Err(format!("the small run is bad without the weakness as well: {small}")),
    }
}

/// Checks that the shrunk run is the same after saving, and that a proof names events of it.
fn is_explained(shrunk: &Shrunk, small: &Scenario) -> Result<(), String> {
    let read: Scenario =
        small.to_string().parse().map_err(|error| format!("it does not read back: {error}"))?;
    if read.plan != small.plan {
        return Err(format!("it reads back as {:?}", read.plan));
    }
    let replayed = small
        .entry
        .replay(read.plan, &read.settings, &ReplayOptions::whole(), None)
        .map_err(|error| format!("it cannot be run: {error}"))?;
    if !replayed.same || replayed.run != shrunk.run {
        return Err("it comes out differently".into());
    }
    let violation = &shrunk.run.found.as_ref().ok_or("it violates nothing")?.violation;
    match violation.nodes.is_empty() || !replayed.timeline().proof(violation).is_empty() {
        true if violation.sentence.len() > 10 => Ok(()),
        _ => Err(format!("no event proves it: {violation}")),
    }
}

#[test]
fn a_majority_of_wrong_clocks_does_not_shrink_to_the_only_clock() {
    let entry = synod_lab::catalogue::entry("ntp").expect("the catalogue has it");
    let (_, small) = shrunk(&found(entry, "falsetickers-in-majority"));
    let jumps = small.plan.faults.faults.iter().filter(|fault| fault.what.name() == "jump").count();
    assert_eq!((small.plan.nodes, small.settings.integer("primaries"), jumps), (4, 3, 2), "{small}");
}

#[test]
fn no_fault_or_node_of_the_shrunk_run_can_be_removed() {
    let entry = synod_lab::catalogue::entry("lamport-mutex").expect("the catalogue has it");
    let weakness = entry.about().weakness("lost-message").expect("it is known");
    let settings = entry.settings().showing(weakness);
    // Irrelevant faults, which must all be removed.
    let chaff =
        "at 0.05s slow n1 -> n2 x5 for 0.1s\nat 0.1s slow n2 -> n1 x2 for 0.2s\nat 0.15s stall n1 for 0.1s";
    let chaff: synod_sim::Script = chaff.parse().expect("fault lines");
    let with_chaff = |seed| {
        let mut plan = entry.plan(seed, &settings);
        plan.faults.faults.extend(chaff.faults.iter().cloned());
        plan
    };
    let shows = |plan: &Plan| weakness.explains(&entry.run(plan.clone(), &settings).expect("it can be run"));
    let plan = (1..500).map(with_chaff).find(shows).expect("the weakness is found");
    let scenario = Scenario::new(entry, settings, plan);
    let (shrunk, small) = shrunk(&scenario);
    assert!(shrunk.is_minimal);
    assert!(shrunk.after.faults < 4, "{:?}", shrunk.after);
    let shows = |plan: Plan| weakness.explains(&entry.run(plan, &small.settings).expect("it can be run"));
    assert!(shows(shrunk.plan.clone()));
    for place in 0..shrunk.plan.faults.faults.len() {
        let mut without = shrunk.plan.clone();
        let fault = without.faults.faults.remove(place);
        assert!(!shows(without), "it shows without `{fault}` as well");
    }
}

#[test]
fn a_saved_run_shows_where_another_build_differs() {
    let entry = synod_lab::catalogue::entry("lamport-mutex").expect("the catalogue has it");
    let settings = entry.settings();
    let plan = entry.story(1, &settings);
    let made = entry.replay(plan.clone(), &settings, &ReplayOptions::default(), None).expect("it can be run");
    let options = ReplayOptions { marks: made.marks, ..ReplayOptions::default() };
    let again = entry.replay(plan.clone(), &settings, &options, None).expect("it can be run");
    assert_eq!(again.parting, None);
    // A different plan stands for a different build.
    let mut other = plan;
    other.faults = "at 15ms slow n1 -> n2 x20 for 20ms".parse().expect("a fault line");
    let other = entry.replay(other, &settings, &options, None).expect("it can be run");
    let parting = other.parting.expect("they part");
    assert!(parting.same_to > 10 && parting.differs_by <= made.run.records, "{parting:?}");
}
