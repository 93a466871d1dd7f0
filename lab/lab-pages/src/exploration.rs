//! The result of an exploration as JSON, for the command and for the page.

use serde_json::{Value, json};
use synod_lab::entry::{Exploration, Settings};
use synod_sim::explore::{Report, Verdict};

/// The document of `synod lab explore --json`.
pub fn document(world: &Exploration, settings: &Settings, report: &Report) -> Value {
    let (verdict, reason) = match &report.verdict {
        Verdict::Holds => ("holds", None),
        Verdict::Violated(_) => ("violated", None),
        Verdict::Incomplete(why) => ("not complete", Some(why)),
        Verdict::Vacuous(why) => ("proves nothing", Some(why)),
    };
    let counts = &report.counts;
    json!({
        "world": world.name,
        "params": settings.iter().collect::<std::collections::BTreeMap<_, _>>(),
        "verdict": verdict,
        "reason": reason,
        "properties": report.demanded,
        "states": counts.states,
        "represented": counts.represented,
        "asleep": counts.asleep,
        "transitions": counts.transitions,
        "depth": counts.depth,
        "over": counts.over,
        "cut": counts.cut,
        "set_bytes": counts.set_bytes,
        "memory_bytes": report.memory_bytes,
        "took_seconds": report.elapsed.as_secs_f64(),
        "remarks": report.remarks,
        "reached": report.reached.iter().map(|(name, path)| {
            json!({ "name": name, "path": path.as_ref().map(ToString::to_string) })
        }).collect::<Vec<_>>(),
        "violation": report.violation().map(|found| json!({
            "property": found.property,
            "sentence": found.sentence,
            "path": found.path.to_string(),
            "steps": found.lines,
        })),
    })
}
