//! Records the steps of a figure as trace lines, from which the laboratory draws it.
//!
//! A figure prints a message at its receipt, so only the driver knows when it was sent. The lines
//! are golden files in the folder `figures`. A line `{"command":3}` begins the steps of a command.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value, json};
use synod_machine::{Loss, Mono, NodeId, SendId, View, loss_name};
use synod_sim::manual::InFlight;

/// A longer figure keeps only the steps that it prints.
const STEPS_MAX: usize = 100;
/// The time between two steps. A script fixes only the order of events.
const STEP_NANOS: usize = 1_000_000;

thread_local! {
    /// Runners build their worlds in many ways, and replace them; the recorder outlives them all.
    static RECORDER: RefCell<Option<Recorder>> = const { RefCell::new(None) };
}

/// Calls `note` if a figure is running.
pub fn record(note: impl FnOnce(&mut Recorder)) {
    RECORDER.with_borrow_mut(|recorder| recorder.as_mut().map(note));
}

/// Records the figure that `run` runs, and compares its steps with their golden file.
pub fn check(script: &Path, run: impl FnOnce()) {
    // The level of suspicion is a curve over time.
    let has_times = script.components().any(|part| part.as_os_str() == "phi_accrual_scripts");
    RECORDER.set(Some(Recorder { has_times, ..Recorder::default() }));
    run();
    let recorder = RECORDER.take().filter(|recorder| !recorder.messages.is_empty());
    let Some(text) = recorder.map(Recorder::text) else { return };
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it");
    let name = script.strip_prefix(&folder).expect("the scripts are beside the tests");
    let file = folder.join("figures").join(name).with_extension("jsonl");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::create_dir_all(file.parent().expect("a folder")).expect("a writable folder");
        std::fs::write(&file, &text).expect("a writable file");
    }
    let is_current = std::fs::read_to_string(&file).is_ok_and(|golden| golden == text);
    assert!(is_current, "{} is out of date; run the test with UPDATE_GOLDENFILES=1", file.display());
}

/// A message, as the driver names it.
pub type Key = (SendId, NodeId, NodeId);

pub fn key<T>(message: &InFlight<T>) -> Key {
    (message.id, message.from, message.to)
}

#[derive(Default)]
pub struct Recorder {
    entries: Vec<Entry>,
    steps: Vec<Step>,
    messages: Vec<Message>,
    roles: BTreeMap<String, &'static str>,
    /// Whether the lines get the times of the script, and the time of the last effect.
    has_times: bool,
    now: usize,
    command: String,
    is_silent: bool,
    /// The first step of the command.
    first: usize,
    /// Whether the last step is still producing effects.
    is_open: bool,
    /// The message that the next step receives.
    arriving: Option<usize>,
}

enum Entry {
    Command,
    Step(usize),
    Loss(usize, &'static str),
    Crash(NodeId),
}

struct Step {
    node: NodeId,
    time: usize,
    input: Value,
    cause: Option<usize>,
    out: Vec<Value>,
    role: char,
    state: BTreeMap<String, String>,
    is_printed: bool,
}

struct Message {
    key: Key,
    kind: &'static str,
    text: String,
    step: usize,
    is_settled: bool,
    is_printed: bool,
}

impl Recorder {
    pub fn command(&mut self, line: &str) {
        self.is_silent = line.starts_with('(');
        line.trim_matches(['(', ')']).clone_into(&mut self.command);
        self.first = self.steps.len();
        self.entries.push(Entry::Command);
    }

    /// Notes which steps of the command appear in its output.
    pub fn answered(&mut self, output: &str) {
        let is_shown = |effect: &Value| effect["b"].as_str().is_some_and(|text| output.contains(text));
        for (index, step) in self.steps[self.first..].iter_mut().enumerate().filter(|_| !self.is_silent) {
            step.is_printed |= index == 0 && step.input["k"] == "command" || step.out.iter().any(is_shown);
        }
    }

    /// Begins a step. A `kind` of `command` has the script's command as its body.
    pub fn input(&mut self, node: NodeId, kind: &str, body: &str) {
        self.is_open = true;
        let follows =
            matches!(self.entries.last(), Some(Entry::Step(step)) if self.steps[*step].node == node);
        // The figure does not tell a step from the sync or the job that follows it at once.
        if follows && matches!(kind, "durable" | "done") {
            return;
        }
        let body = if kind == "command" { &self.command } else { body };
        let (input, cause) = (json!({"k": kind, "b": body}), self.arriving.take());
        self.entries.push(Entry::Step(self.steps.len()));
        self.steps.push(Step {
            node,
            time: self.now,
            input,
            cause,
            out: Vec::new(),
            role: '·',
            state: BTreeMap::new(),
            is_printed: false,
        });
    }

    /// Begins a step if a script has called a method of a machine, which has no input.
    pub fn effect(&mut self, node: NodeId, now: Mono) {
        if !self.is_open {
            self.input(node, "command", "");
        }
        self.now = now.since_start().as_nanos() as usize;
        self.steps.last_mut().into_iter().for_each(|step| step.time = self.now);
    }

    /// Adds a reply or an event to the node's last step.
    pub fn output(&mut self, node: NodeId, kind: &str, text: &str) {
        if let Some(step) = self.steps.iter_mut().rfind(|step| step.node == node).filter(|_| !text.is_empty())
        {
            step.out.push(json!({"k": kind, "b": text}));
        }
    }

    /// Ends the open step. `after` gives the role and the state of a node.
    pub fn stepped(&mut self, roles: &[(char, &'static str)], after: impl FnOnce(NodeId) -> (char, View)) {
        self.roles.extend(roles.iter().map(|(letter, name)| (letter.to_string(), *name)));
        if let Some(step) = self.steps.last_mut().filter(|_| std::mem::take(&mut self.is_open)) {
            let (role, view) = after(step.node);
            (step.role, step.state) = (role, view.entries.into_iter().collect());
        }
    }

    pub fn sent(&mut self, key: Key, kind: &'static str, text: String) {
        let step = self.steps.iter().rposition(|step| step.node == key.1).expect("a step has sent it");
        self.messages.push(Message { key, kind, text, step, is_settled: false, is_printed: false });
    }

    /// Scripts can reset the driver's count of messages, so a key may occur again.
    fn find(&self, key: Key) -> Option<usize> {
        let open = self.messages.iter().position(|message| message.key == key && !message.is_settled);
        open.or_else(|| self.messages.iter().rposition(|message| message.key == key))
    }

    /// Notes that the figure prints a message. Call it before the message is settled.
    pub fn printed(&mut self, key: Key) {
        if let Some(index) = self.find(key).filter(|_| !self.is_silent) {
            self.messages[index].is_printed = true;
            self.steps[self.messages[index].step].is_printed = true;
        }
    }

    /// A message reaches its receiver, or is lost for this reason.
    pub fn settled(&mut self, key: Key, loss: Option<Loss>) {
        let Some(index) = self.find(key) else { return };
        let is_first = !std::mem::replace(&mut self.messages[index].is_settled, true);
        match loss {
            Some(loss) => self.entries.extend(is_first.then_some(Entry::Loss(index, loss_name(loss)))),
            None => self.arriving = Some(index),
        }
    }

    pub fn crash(&mut self, node: NodeId) {
        self.entries.push(Entry::Crash(node));
    }

    /// Decides which steps are printed, and returns the steps that the file keeps.
    fn kept(&mut self) -> BTreeSet<usize> {
        for step in &mut self.steps {
            step.is_printed |= step.cause.is_some_and(|cause| self.messages[cause].is_printed);
        }
        let keeps_all = self.has_times || self.steps.len() <= STEPS_MAX;
        let kept = |(_, step): &(usize, &Step)| keeps_all || step.is_printed || step.input["k"] == "start";
        self.steps.iter().enumerate().filter(kept).map(|(index, _)| index).collect()
    }

    fn text(mut self) -> String {
        let kept = self.kept();
        let numbers: BTreeMap<usize, usize> = kept.iter().copied().zip(0..).collect();
        let omitted = self.steps.len() - kept.len();
        let has = |index: &usize| omitted == 0 || self.messages[*index].is_printed;
        let ids: BTreeMap<usize, usize> = (0..self.messages.len()).filter(has).zip(0..).collect();
        let nodes: BTreeSet<u64> = self.steps.iter().map(|step| step.node.0).collect();
        let mut lines = vec![json!({"nodes": nodes, "roles": self.roles})];
        if self.has_times {
            lines[0]["has_times"] = json!(true);
        }
        if omitted > 0 {
            lines[0]["omitted"] = json!(omitted);
        }
        let (mut commands, mut time, mut states) = (0.., 0, BTreeMap::new());
        let mut times = Vec::new();
        let mut received: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for entry in &self.entries {
            match entry {
                Entry::Command => lines.push(json!({"command": commands.next()})),
                Entry::Crash(node) => {
                    states.remove(node);
                    lines.push(json!({"w": "crash", "t": time, "n": node.0, "what": "by the script"}));
                }
                Entry::Loss(message, by) => {
                    lines.extend(
                        ids.get(message).map(|id| json!({"m": id, "t": time, "fate": "dropped", "by": by})),
                    );
                }
                Entry::Step(index) => {
                    let (Some(number), step) = (numbers.get(index), &self.steps[*index]) else { continue };
                    time = if self.has_times { step.time } else { number * STEP_NANOS };
                    times.push(time);
                    if step.input["k"] == "start" {
                        // A reader forgets the entries of a node at its start.
                        states.remove(&step.node);
                        lines.push(
                            json!({"w": "start", "t": time, "n": step.node.0, "what": "by the script"}),
                        );
                    }
                    let mut line = self.line(*index, &ids);
                    (line["e"], line["t"]) = (json!(number), json!(time));
                    let before = states.insert(step.node, &step.state);
                    let names = before.into_iter().flat_map(BTreeMap::keys).chain(step.state.keys());
                    for name in
                        names.filter(|name| before.and_then(|it| it.get(*name)) != step.state.get(*name))
                    {
                        line["set"][name] = json!(step.state.get(name));
                    }
                    lines.push(line);
                    step.cause.into_iter().for_each(|cause| received.entry(cause).or_default().push(*number));
                }
            }
        }
        for (message, id) in &ids {
            lines.push(match received.get(message).map(Vec::as_slice) {
                Some([step]) => json!({"m": id, "t": times[*step], "fate": "delivered", "e": step}),
                Some(steps) => json!({"m": id, "t": time, "fate": "duplicated", "e": steps}),
                None if self.messages[*message].is_settled => continue,
                None => json!({"m": id, "t": time, "fate": "in flight"}),
            });
        }
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    /// The line of a step. `ids` has the messages that the file keeps.
    fn line(&self, index: usize, ids: &BTreeMap<usize, usize>) -> Value {
        let step = &self.steps[index];
        let mut input = step.input.clone();
        if let Some(cause) = step.cause {
            (input["from"], input["b"]) =
                (json!(self.messages[cause].key.1.0), json!(self.messages[cause].text));
            ids.get(&cause).into_iter().for_each(|id| input["m"] = json!(id));
        }
        let mut out = step.out.clone();
        for (message, id) in ids.iter().map(|(message, id)| (&self.messages[*message], id)) {
            if message.step == index {
                let Message { key: (_, _, to), kind, text, is_printed, .. } = message;
                out.push(json!({"k": "send", "m": id, "to": to.0, "kind": kind, "b": text, "routine": !is_printed}));
            }
        }
        let weight = match step.is_printed {
            true if input["k"] == "command" => "command",
            true => "plain",
            false => "routine",
        };
        json!({"n": step.node.0, "in": input, "out": out, "role": step.role, "weight": weight})
    }
}
