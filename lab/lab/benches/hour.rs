//! Runs the database for a long simulated time, and prints the memory use of this process.
//!
//! Usage: `cargo bench -p synod-lab --bench hour -- [LENGTH] [SEED] [WEAKNESS]`, with a
//! length such as `1h` or `10m`.
//!
//! It is the same run as `synod lab hunt database --set length=LENGTH --runs 1 --seed SEED`.

use std::time::Duration;

use synod_lab::entry::Entry;
use synod_lab::mechanism::database::{DatabaseMechanism, planted};
use synod_sim::{Seconds, World, parse_duration};

/// The number of lines before the result.
const LINES: u32 = 12;

fn main() {
    let mut arguments = arguments();
    let length = arguments.next().unwrap_or_else(|| "1h".to_owned());
    let seed = arguments.next().map_or(1, |seed| seed.parse().expect("a seed is a whole number"));
    let bug = arguments.next().map(|name| planted::named(&name).expect("a known weakness of the database"));

    let entry: &dyn Entry = &DatabaseMechanism;
    let mut settings = entry.settings();
    settings.put("length", &length).expect("a length is a duration such as 1h");
    if let Some(bug) = bug {
        settings = settings.showing(entry.about().weakness(bug.name).expect("the catalogue knows it"));
    }
    let plan = entry.plan(seed, &settings);
    let length = parse_duration(&length).expect("it was taken as one");
    println!("{} nodes, {} faults are planned, seed {seed}", plan.nodes, plan.faults.faults.len());
    println!(
        "{:>9} {:>11} {:>9} {:>9} {:>7} {:>10}",
        "time", "operations", "revisions", "windows", "held", "resident"
    );
    let mut world =
        World::new(plan.clone(), DatabaseMechanism::database(&plan, bug)).expect("a drawn plan can be run");
    for line in 1..=LINES {
        world.run_until(length * line / LINES);
        show(&world.report());
    }
    let run = world.run();
    show(&run);
    match &run.found {
        None => println!("nothing is violated; {} records", run.records),
        Some(found) => println!("{}: {}", found.violation.property, found.violation.sentence),
    }
    run.exercised
        .iter()
        .filter(|(name, _)| !name.starts_with("message"))
        .for_each(|(name, count)| println!("  {name}: {count}"));
}

fn show(run: &synod_sim::Run) {
    let count = |name| run.exercised.count(name);
    println!(
        "{:>9} {:>11} {:>9} {:>9} {:>7} {:>6} MiB",
        Seconds(Duration::from_secs(run.simulated.as_secs())).to_string(),
        count("client.operations"),
        count("store.revisions"),
        count("client.windows judged"),
        count("client.operations held, at most"),
        resident_bytes().map_or("?".to_owned(), |bytes| (bytes >> 20).to_string()),
    );
}

/// The resident memory of this process, if the operating system reports it.
fn resident_bytes() -> Option<u64> {
    const PAGE_BYTES: u64 = 4_096;
    let pages = std::fs::read_to_string("/proc/self/statm").ok()?;
    Some(pages.split_whitespace().nth(1)?.parse::<u64>().ok()? * PAGE_BYTES)
}

/// The arguments without the one that `cargo bench` adds.
fn arguments() -> impl Iterator<Item = String> {
    std::env::args().skip(1).filter(|argument| argument != "--bench")
}
