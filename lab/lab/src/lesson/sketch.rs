//! Makes a trace from the text of a figure that no driver runs, such as the figures of clocks.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value, json};
use synod_protocols::routing::hash_ring::HashRing;

use super::line::{Line, is_node};
use crate::entry::Step;

/// The time between two steps. A script fixes only the order of events.
const STEP_NANOS: u64 = 1_000_000;

/// The lines of a figure's trace.
pub(super) struct Lines {
    /// The fields `nodes`, `names`, `roles`, `omitted` and `has_times`.
    pub header: Value,
    /// The lines of each command.
    pub of_commands: Vec<Vec<Value>>,
}

/// The steps of a figure as the lines of a trace. `alone` names the only node of a figure without
/// nodes.
pub(super) fn lines(steps: &[&Step], alone: &str) -> Lines {
    let mut sketch = Sketch::default();
    for step in steps {
        sketch.lines.push(Vec::new());
        sketch.lifecycle(step.command);
        if let Some(names) = step.command.strip_prefix("processes ") {
            // The columns have the order of the components of the vectors.
            names.split(' ').for_each(|name| _ = sketch.id(name));
        }
        let is_drawn = sketch.ring(step) || sketch.exchange(step);
        if !is_drawn && !step.answer.is_empty() && !sketch.explicit(step) {
            sketch.answer(step);
        }
    }
    if sketch.steps == 0 {
        for (index, step) in steps.iter().enumerate() {
            let replies = step.answer.iter().map(|line| json!({"k": "reply", "id": index, "b": line.trim()}));
            let line = sketch.step(
                alone,
                json!({"k": "command", "id": index, "b": step.command}),
                replies.collect(),
            );
            sketch.lines[index].push(line);
        }
    }
    let ids = 1..=sketch.names.len();
    let names: BTreeMap<_, _> = ids.clone().map(|id| id.to_string()).zip(&sketch.names).collect();
    let mut header = json!({"nodes": ids.collect::<Vec<_>>(), "names": names});
    if sketch.has_times {
        header["has_times"] = json!(true);
    }
    Lines { header, of_commands: sketch.lines }
}

#[derive(Default)]
pub(super) struct Sketch {
    /// The ring of the figure of virtual nodes.
    pub ring: Option<HashRing>,
    /// The time of the next step, and whether the figure gives times.
    time: u64,
    has_times: bool,
    names: Vec<String>,
    lines: Vec<Vec<Value>>,
    steps: u64,
    sends: u64,
    /// The nodes that have crashed.
    down: Vec<&'static str>,
    /// The id and the sender of each message that a command `send` has named.
    named: BTreeMap<&'static str, (u64, usize)>,
}

impl Sketch {
    pub(super) fn id(&mut self, name: &str) -> usize {
        1 + self.names.iter().position(|known| known == name).unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.names.len() - 1
        })
    }

    pub(super) fn step(&mut self, node: &str, input: Value, out: Vec<Value>) -> Value {
        let (number, time) = (self.steps, self.time);
        (self.steps, self.time) = (number + 1, time + STEP_NANOS);
        json!({"e": number, "t": time, "n": self.id(node), "in": input, "out": out})
    }

    /// Lets the next step follow the last one after this time.
    pub(super) fn delay(&mut self, delay: Duration) {
        (self.time, self.has_times) = (self.time - STEP_NANOS + delay.as_nanos() as u64, true);
    }

    /// Adds entries to the state after the last step.
    pub(super) fn set(&mut self, entries: &Value) {
        let last = self.lines.iter_mut().flatten().rfind(|line| line.get("in").is_some());
        if let Some((line, entries)) = last.zip(entries.as_object()) {
            entries.iter().for_each(|(name, value)| line["set"][name] = value.clone());
        }
    }

    pub(super) fn add(&mut self, line: Value) {
        self.lines.last_mut().into_iter().for_each(|lines| lines.push(line.clone()));
    }

    pub(super) fn add_command(&mut self, node: &str, step: &Step, out: Vec<Value>) {
        let line = self.step(node, json!({"k": "command", "id": self.lines.len(), "b": step.command}), out);
        self.add(line);
    }

    pub(super) fn send(&mut self, to: &str, kind: &str, text: &str) -> (u64, Value) {
        let id = self.sends;
        self.sends += 1;
        (id, json!({"k": "send", "m": id, "to": self.id(to), "kind": kind, "b": text}))
    }

    pub(super) fn receive(&mut self, node: &str, (id, from): (u64, usize), text: &str, out: Vec<Value>) {
        let line = self.step(node, json!({"k": "receive", "from": from, "m": id, "b": text}), out);
        let fate = json!({"m": id, "t": line["t"], "fate": "delivered", "e": line["e"]});
        self.add(line);
        self.add(fate);
    }

    /// Adds the crash of a node, or its start after a crash.
    fn lifecycle(&mut self, command: &'static str) {
        let (kind, node) = match command.split_once(' ') {
            Some(("crash", node)) if is_node(node) => ("crash", node),
            Some(("start" | "restart", node)) if self.down.contains(&node) => ("start", node),
            _ => return,
        };
        self.down.retain(|other| *other != node);
        self.down.extend((kind == "crash").then_some(node));
        let id = self.id(node);
        self.add(json!({"w": kind, "t": self.time, "n": id, "what": "by the script"}));
    }

    /// Adds a command that is one event of a process, such as `send P1 m1 P2`. Returns whether the
    /// command has such a form.
    fn explicit(&mut self, step: &Step) -> bool {
        let event = |line: &&str| {
            let text = match Line::of(line) {
                Line::State { text, .. } => text,
                _ => line.trim(),
            };
            json!({"k": "event", "b": text.split_whitespace().collect::<Vec<_>>().join(" ")})
        };
        let mut out: Vec<Value> = step.answer.iter().map(event).collect();
        match step.command.split(' ').collect::<Vec<_>>()[..] {
            ["send", from, name, to] if is_node(from) => {
                let from_id = self.id(from);
                let (id, send) = self.send(to, "message", name);
                self.named.insert(name, (id, from_id));
                out.push(send);
                self.add_command(from, step, out);
            }
            ["receive", node, name] if self.named.contains_key(name) => {
                self.receive(node, self.named[name], name, out)
            }
            [_, node, _] if node.starts_with('P') && is_node(node) => self.add_command(node, step, out),
            _ => return false,
        }
        let node = step.command.split(' ').nth(1).unwrap_or_default();
        self.set(&Value::Object(clock_entries(node, &step.answer)));
        true
    }

    /// Adds the arrows and events of an answer. The text does not say when a message left, so it
    /// leaves at the sender's latest step within this command, or at a step of its own.
    fn answer(&mut self, step: &Step) {
        for line in &step.answer {
            let time = self.time;
            match Line::of(line) {
                Line::Arrow { from, kind, to, text, is_lost } => {
                    let (from_id, text) = (self.id(from), format!("{kind} {text}").trim_end().to_owned());
                    let (id, send) = self.send(to, kind, &text);
                    self.add_effect(from, step, send);
                    if is_lost {
                        let by = if self.down.contains(&to) { "receiver down" } else { "by hand" };
                        self.add(json!({"m": id, "t": self.time.saturating_sub(STEP_NANOS), "fate": "dropped", "by": by}));
                    } else {
                        self.receive(to, (id, from_id), &text, Vec::new());
                    }
                }
                Line::Reply { node, text } => {
                    self.add_effect(node, step, json!({"k": "reply", "id": 0, "b": text}))
                }
                Line::Event { node, text } | Line::State { node, text } => {
                    self.add_effect(node, step, json!({"k": "event", "b": text}));
                }
                Line::Other if self.steps > 0 => {
                    self.add(json!({"w": "note", "t": time, "what": line.trim()}))
                }
                Line::Other => {}
            }
        }
    }

    fn add_effect(&mut self, node: &str, step: &Step, effect: Value) {
        let id = self.id(node);
        let latest = self.lines.last_mut().and_then(|lines| lines.iter_mut().rfind(|line| line["n"] == id));
        match latest.and_then(|line| line["out"].as_array_mut()) {
            Some(out) => out.push(effect),
            None => self.add_command(node, step, vec![effect]),
        }
    }
}

/// The entries in the answer to an event of a logical clock: `LC=3 VC=[0,1,2]`, or the rows of a
/// matrix such as `P1[2,0,0] P2[2,1,0]  log [x]`.
fn clock_entries(node: &str, answer: &[&str]) -> Map<String, Value> {
    let vector = |counters: &str| {
        let pairs = counters.split(',').zip(1..).map(|(counter, process)| format!("P{process}={counter}"));
        json!(pairs.collect::<Vec<_>>().join("; "))
    };
    let (mut entries, mut rows) = (Map::new(), Vec::new());
    for word in answer.iter().flat_map(|line| line.split(' ')) {
        match (word.strip_prefix("LC="), word.strip_suffix(']').and_then(|word| word.split_once('['))) {
            (Some(counter), _) => _ = entries.insert("Lamport".into(), json!(counter)),
            (_, Some(("VC=", counters))) => _ = entries.insert("vector".into(), vector(counters)),
            (_, Some((process, counters))) if !process.is_empty() => {
                entries.extend((process == node).then(|| ("clock".into(), vector(counters))));
                rows.push(format!("knows that this node has seen/{process}={}", counters.replace(',', " ")));
            }
            _ => {}
        }
    }
    if let Some((_, records)) = answer.last().and_then(|line| line.split_once("log [")) {
        let records = Some(records.trim_end_matches(']')).filter(|records| !records.is_empty());
        entries.insert("records".into(), json!(records.unwrap_or("none")));
        entries.insert("_matrix".into(), json!(rows.join("; ")));
    }
    entries
}
