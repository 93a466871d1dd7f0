//! Exports to Chrome's trace event format, for Perfetto: nodes are processes, steps are slices,
//! messages are flows, and lost messages are slices on a separate track.

use serde_json::{Value, json};

use super::Caption;
use super::source::{Source, What};

/// The tracks of a node.
const STEPS: u64 = 1;
const LOST: u64 = 2;
/// Steps take no time in the simulation, but a slice without width would be invisible.
const STEP_MICROS: f64 = 1.0;

pub(super) fn export(source: &Source, caption: &Caption<'_>) -> String {
    // Each event becomes text at once, which takes a fraction of the memory of a tree of values.
    let mut events: Vec<String> = Vec::new();
    let mut add = |event: Value| events.push(event.to_string());
    for (node, name) in &source.nodes {
        add(json!({"ph": "M", "name": "process_name", "pid": node, "args": {"name": name}}));
        for (track, name) in [(STEPS, "steps"), (LOST, "lost messages")] {
            add(json!({"ph": "M", "name": "thread_name", "pid": node, "tid": track, "args": {"name": name}}));
        }
    }
    for event in &source.events {
        let at = micros(event.nanos);
        match &event.what {
            What::Step(step) => {
                let state: serde_json::Map<String, Value> =
                    step.state.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
                add(json!({
                    "ph": "X", "name": step.input, "cat": "step", "pid": step.node, "tid": STEPS, "ts": at,
                    "dur": STEP_MICROS,
                    "args": {"event": format!("e{}", step.number), "effects": step.effects, "state": state},
                }));
                let ends = step.cause.iter().map(|id| ("f", id));
                for (phase, id) in ends.chain(step.sends.iter().map(|id| ("s", id))) {
                    let Some(message) = source.messages.get(id).filter(|message| message.sent.is_some())
                    else {
                        continue;
                    };
                    add(json!({
                        "ph": phase, "bp": "e", "name": message.kind, "cat": "message", "id": id,
                        "pid": step.node, "tid": STEPS, "ts": at,
                    }));
                }
            }
            What::Unreceived { message: id, end } => {
                let message = &source.messages[id];
                let sent = message.sent.map_or(at, micros);
                let name = format!("{} to {}: {}", message.kind, source.name(message.to), end.words());
                add(json!({
                    "ph": "X", "name": name, "cat": "lost", "pid": message.from, "tid": LOST, "ts": sent,
                    "dur": (at - sent).max(STEP_MICROS),
                    "args": {"message": format!("m{id}"), "text": message.text},
                }));
            }
            What::World { node, kind, text } => {
                let (pid, scope) = node.map_or((0, "g"), |node| (node, "p"));
                add(json!({
                    "ph": "i", "name": format!("{kind}: {text}"), "cat": "world", "pid": pid, "tid": STEPS,
                    "ts": at, "s": scope,
                }));
            }
        }
    }
    let other = json!({"title": caption.title});
    format!("{{\"displayTimeUnit\":\"ms\",\"otherData\":{other},\"traceEvents\":[{}]}}\n", events.join(","))
}

fn micros(nanos: u64) -> f64 {
    nanos as f64 / 1e3
}
