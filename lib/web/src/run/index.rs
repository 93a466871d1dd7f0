//! [`Run`]: a trace with its index.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::declared::Declared;
use super::line::Header;

/// The kinds of inputs, as the trace names them.
pub(super) const INPUTS: [&str; 7] = ["start", "receive", "fire", "command", "durable", "done", "link"];
/// The fates of messages, as the trace names them.
pub(super) const FATES: [&str; 5] = ["delivered", "duplicated", "dropped", "blocked", "in flight"];
/// The role of a node that is down.
pub(super) const DOWN: char = '#';
/// The role of a node whose trace gives none.
pub(super) const NO_ROLE: char = '·';

/// A trace with its index. Steps, messages and nodes refer to each other by their positions.
#[derive(Default)]
pub(super) struct Run {
    pub text: Bytes,
    pub header: Header,
    pub declared: Declared,
    pub nodes: Vec<Node>,
    pub steps: Vec<Step>,
    /// In the order of sending.
    pub messages: Vec<Message>,
    pub message_positions: HashMap<u64, u32>,
    /// The steps that received a further copy of a message.
    pub copies: HashMap<u32, Vec<u32>>,
    /// The kinds of messages.
    pub kinds: Vec<String>,
    /// The reasons of losses.
    pub reasons: Vec<String>,
    pub world: Vec<WorldEvent>,
    pub faults: Vec<Fault>,
    pub remarks: Vec<String>,
    /// Who waits for whom at the end.
    pub blocked: Option<String>,
    pub verdict: Value,
    pub focus: Vec<usize>,
    pub fingerprint: Option<String>,
    /// The latest time of any line.
    pub end: u64,
}

#[derive(Default)]
pub(super) struct Node {
    pub id: u64,
    pub name: String,
    /// Each entry of the state, with the steps that changed it.
    pub state: BTreeMap<String, Vec<(u32, Option<Box<str>>)>>,
    /// The changes of its role, including crashes.
    pub roles: Vec<RoleChange>,
}

#[derive(Clone, Copy)]
pub(super) struct RoleChange {
    /// The number of steps up to and including the change.
    pub steps: usize,
    pub time: u64,
    pub role: char,
}

pub(super) struct Step {
    pub line: Range<u32>,
    pub time: u64,
    pub node: u32,
    pub lamport: u32,
    /// The number of steps of its node, including this one.
    pub ordinal: u32,
    /// The message that it received, if the trace contains the send.
    pub cause: Option<u32>,
    pub first_message: u32,
    pub role: char,
    /// A position in [`INPUTS`], or past its end.
    pub input: u8,
    pub weight: Weight,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Weight {
    Routine,
    Plain,
    Command,
    Role,
    Focus,
}

pub(super) struct Message {
    pub id: u64,
    pub step: u32,
    /// The receiver's id.
    pub to: u64,
    pub kind: u32,
    pub is_routine: bool,
    /// A position in [`FATES`].
    pub fate: u8,
    pub left: u64,
    /// The time of its fate.
    pub end: u64,
    pub received: Option<u32>,
    pub reason: Option<u32>,
    pub fault: Option<u32>,
}

#[derive(Serialize)]
pub(super) struct WorldEvent {
    pub w: String,
    pub t: u64,
    pub n: Option<u64>,
    pub what: String,
    /// The next step.
    pub e: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<u64>,
}

#[derive(Serialize)]
pub(super) struct Fault {
    pub id: u64,
    pub line: String,
    pub kind: String,
    pub from: u64,
    pub to: Option<u64>,
    pub e: usize,
    pub nodes: Vec<u64>,
    pub groups: Vec<Vec<u64>>,
    /// The number of messages that it dropped or blocked.
    pub lost: usize,
}

impl Run {
    /// The line of a step.
    pub(super) fn line(&self, step: usize) -> &[u8] {
        let line = &self.steps[step].line;
        &self.text[line.start as usize..line.end as usize]
    }

    /// The line of a step as JSON.
    pub(super) fn parse(&self, step: usize) -> Value {
        serde_json::from_slice(self.line(step)).unwrap_or_default()
    }

    /// The node of a step.
    pub(super) fn node(&self, step: usize) -> &Node {
        &self.nodes[self.steps[step].node as usize]
    }

    /// The name of the node with this id.
    pub(super) fn name(&self, id: u64) -> String {
        self.header.names.get(&id).cloned().unwrap_or_else(|| format!("n{id}"))
    }

    /// The message with this id.
    pub(super) fn message_with_id(&self, id: u64) -> Option<&Message> {
        self.message_positions.get(&id).map(|position| &self.messages[*position as usize])
    }

    /// The messages that a step sent.
    pub(super) fn sent(&self, step: usize) -> Range<usize> {
        let end = self.steps.get(step + 1).map_or(self.messages.len(), |next| next.first_message as usize);
        self.steps[step].first_message as usize..end
    }

    /// The step that sent the message which this step received.
    pub(super) fn sender(&self, step: usize) -> Option<usize> {
        self.steps[step].cause.map(|message| self.messages[message as usize].step as usize)
    }

    /// The earliest time of a step or an event of the world.
    pub(super) fn start(&self) -> u64 {
        let firsts = [self.steps.first().map(|step| step.time), self.world.first().map(|event| event.t)];
        firsts.into_iter().flatten().min().unwrap_or(0)
    }

    /// All nodes after the first `steps` steps, and before the world's events that follow them.
    pub(super) fn states(&self, steps: usize) -> Value {
        let describe = |node: &Node| {
            let entry = |key: &String| Some((key.clone(), Value::from(node.value(key, steps)?)));
            let state: Map<_, _> = node.state.keys().filter_map(entry).collect();
            let role = node.role(steps);
            json!({ "role": role.filter(|role| *role != DOWN).unwrap_or(NO_ROLE), "down": role == Some(DOWN), "state": state })
        };
        Value::Object(self.nodes.iter().map(|node| (node.id.to_string(), describe(node))).collect())
    }

    /// The number of first steps that are equal in both runs.
    pub(super) fn common_steps(&self, other: &Run) -> usize {
        let shorter = self.steps.len().min(other.steps.len());
        (0..shorter).find(|step| self.line(*step) != other.line(*step)).unwrap_or(shorter)
    }
}

impl Node {
    /// An entry of the state after the run's first `steps` steps.
    pub(super) fn value(&self, key: &str, steps: usize) -> Option<&str> {
        let changes = self.state.get(key)?;
        changes[..changes.partition_point(|(step, _)| (*step as usize) < steps)].last()?.1.as_deref()
    }

    /// The role after the run's first `steps` steps.
    pub(super) fn role(&self, steps: usize) -> Option<char> {
        Some(self.roles[..self.roles.partition_point(|change| change.steps <= steps)].last()?.role)
    }
}

impl Message {
    /// Whether it was dropped or blocked.
    pub(super) fn is_lost(&self) -> bool {
        matches!(FATES[usize::from(self.fate)], "dropped" | "blocked")
    }
}
