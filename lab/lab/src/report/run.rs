//! A run as text: the verdicts of its properties, and what it exercised.

use synod_sim::{Found, Run};

use super::{exercised, fold, number, time, violation};
use crate::scenario::{Parting, Scenario, is_unclaimed};
use crate::shrink::{Shrunk, Size};

/// The head of a run, with the assumptions that its world breaks.
pub fn head(scenario: &Scenario, run: &Run, verb: &str) -> String {
    let plan = &scenario.plan;
    let weakness =
        scenario.settings.weakness().map_or(String::new(), |weakness| format!(", {}", weakness.name));
    let nodes = if plan.nodes == 1 { "1 node".to_owned() } else { format!("{} nodes", plan.nodes) };
    let mut text = fold(
        &format!(
            "{verb} {}: seed {}, {nodes}{weakness}; {} records in {}",
            scenario.entry.name(),
            plan.seed,
            number(run.records),
            time(run.simulated)
        ),
        2,
    );
    let given: Vec<String> =
        scenario.settings.given().map(|(name, value)| format!("{name}={value}")).collect();
    if !given.is_empty() {
        text += &fold(&format!("set {}", given.join(" ")), 2);
    }
    for broken in &run.broken_needs {
        text += &fold(&format!("this world breaks an assumption: {broken}"), 2);
    }
    text
}

/// A line for each property, the violation in full, and the counts of exercised events.
pub fn verdicts(scenario: &Scenario, run: &Run) -> String {
    let mut text = String::new();
    let violated = run.found.as_ref().map(|found| found.violation.property.as_str());
    for name in &scenario.properties {
        let Some(property) = scenario.entry.about().property(name) else { continue };
        let mark = match violated {
            Some(violated) if violated == name => "✗",
            _ if run.exercised.unjudged(name).is_some_and(is_unclaimed) => "-",
            // The run ended at the first violation, so the others are unknown.
            Some(_) => "?",
            None if run.exercised.unjudged(name).is_some() => "?",
            None if run.exercised.is_judged_later(name) => "~",
            None => "✓",
        };
        let unjudged = run.exercised.unjudged(name).filter(|why| violated.is_none() || is_unclaimed(why));
        let unjudged = match unjudged {
            Some(reason) => format!(" Not judged: {reason}."),
            None if run.exercised.is_judged_later(name) => {
                " Not judged in this run. It holds in a longer one, in which all faults end.".to_owned()
            }
            None => String::new(),
        };
        text += &fold(&format!("{mark} {name}: {}{unjudged}", property.sentence), 4);
    }
    if let Some(found) = &run.found {
        text += "\n";
        text += &violation(run, found, scenario.plan.nodes);
    }
    if let Some(clause) = run.exercised.blocked() {
        text += &fold(&format!("? blocked: {clause}"), 2);
    }
    if let Some(vacuous) = &run.vacuous {
        text += &fold(&format!("? inconclusive: {vacuous}"), 2);
    }
    text + "\n" + &exercised(&run.exercised)
}

/// The result of shrinking.
pub fn shrunk(shrunk: &Shrunk) -> String {
    let Shrunk { before, after, .. } = shrunk;
    let Size { faults, nodes, commands, simulated, records } = before;
    let mut text = String::new();
    let mut line = |what: &str, before: String, after: String| {
        if before != after {
            text += &format!("  {what:<16} {before:>12} → {after}\n");
        }
    };
    line("faults", number(*faults as u64), number(after.faults as u64));
    line("nodes", number(*nodes), number(after.nodes));
    line("client commands", number(*commands), number(after.commands));
    line("simulated time", precise(*simulated), precise(after.simulated));
    line("records", number(*records), number(after.records));
    let end = if shrunk.is_minimal { "no single fault or command can be left out" } else { "stopped early" };
    format!("shrunk in {} runs; {end}\n{text}", number(shrunk.tries))
}

fn precise(time: std::time::Duration) -> String {
    format!("{:.3} s", time.as_secs_f64())
}

/// Where a run differs from one that another build saved.
pub fn parting(build: &str, parting: Parting) -> String {
    let Parting { same_to, differs_by } = parting;
    let location = match differs_by - same_to {
        1 => format!("at record e{same_to}"),
        _ => format!("between records e{same_to} and e{differs_by}"),
    };
    format!("this run first differs from the one that build {build} saved {location}")
}

/// The events that prove a violation.
pub fn proof(found: &Found, events: &[String]) -> String {
    let mut text = fold(&format!("✗ {}: {}", found.violation.property, found.violation.sentence), 2);
    events.iter().for_each(|event| text += &fold(&format!("    {event}"), 8));
    text
}
