//! [`Source`]: the events that an export shows, taken from a timeline or from the lines of a trace.

use std::collections::BTreeMap;

use synod_machine::{Fate, loss_name};
use synod_sim::{Shown, Timeline};

/// A run, or a part of one, in the form that all exports read.
#[derive(Debug, Default)]
pub(super) struct Source {
    /// The nodes with their names, in the order of their columns.
    pub nodes: Vec<(u64, String)>,
    /// The names of the roles.
    pub roles: BTreeMap<char, String>,
    pub events: Vec<Event>,
    pub messages: BTreeMap<u64, Message>,
}

#[derive(Debug)]
pub(super) struct Event {
    pub nanos: u64,
    pub what: What,
}

#[derive(Debug)]
pub(super) enum What {
    Step(Step),
    /// A message ends without being received.
    Unreceived {
        message: u64,
        end: End,
    },
    World {
        node: Option<u64>,
        kind: String,
        text: String,
    },
}

#[derive(Debug)]
pub(super) struct Step {
    pub number: u64,
    pub node: u64,
    /// The message that the step received.
    pub cause: Option<u64>,
    pub input: String,
    pub effects: Vec<String>,
    pub sends: Vec<u64>,
    pub role: Option<char>,
    pub state: Vec<(String, String)>,
    pub is_routine: bool,
}

#[derive(Debug)]
pub(super) enum End {
    /// With the reason.
    Dropped(String),
    /// With the name of the fault.
    Blocked(String),
    InFlight,
}

#[derive(Debug)]
pub(super) struct Message {
    pub from: u64,
    pub to: u64,
    pub kind: String,
    pub text: String,
    /// The time of the send, if the source has that step.
    pub sent: Option<u64>,
    pub is_routine: bool,
}

impl End {
    pub fn words(&self) -> String {
        match self {
            End::Dropped(reason) => format!("lost: {reason}"),
            End::Blocked(fault) => format!("lost: blocked by {fault}"),
            End::InFlight => "in flight at the end".to_owned(),
        }
    }
}

impl Source {
    pub fn of(timeline: &Timeline) -> Self {
        let nodes = timeline.nodes.iter().map(|node| (node.0, node.to_string())).collect();
        let mut source = Source { nodes, ..Source::default() };
        for event in timeline.events() {
            let nanos = u64::try_from(event.time.since_start().as_nanos()).unwrap_or(u64::MAX);
            let what = match &event.shown {
                Shown::Step { number, node, cause, input, effects, sends, role, state } => {
                    for send in sends {
                        let (kind, text) = (send.kind.to_owned(), send.text.clone());
                        let (from, to, sent) = (node.0, send.to.0, Some(nanos));
                        let message = Message { from, to, kind, text, sent, is_routine: false };
                        source.messages.insert(send.id.0, message);
                    }
                    What::Step(Step {
                        number: *number,
                        node: node.0,
                        cause: cause.map(|cause| cause.0),
                        input: input.clone(),
                        effects: effects.clone(),
                        sends: sends.iter().map(|send| send.id.0).collect(),
                        role: Some(*role),
                        state: state.clone(),
                        is_routine: false,
                    })
                }
                Shown::Fate { id, from, to, fate } => {
                    source.messages.entry(id.0).or_insert_with(|| Message::earlier(from.0, to.0, "message"));
                    let end = match fate {
                        Fate::Delivered(_) | Fate::Duplicated(_) => continue,
                        Fate::Dropped(loss) => End::Dropped(loss_name(*loss).to_owned()),
                        Fate::Blocked(fault) => End::Blocked(format!("f{fault}")),
                        Fate::InFlight => End::InFlight,
                    };
                    What::Unreceived { message: id.0, end }
                }
                Shown::World { node, kind, what } => What::World {
                    node: node.map(|node| node.0),
                    kind: (*kind).to_owned(),
                    text: what.clone(),
                },
            };
            source.events.push(Event { nanos, what });
        }
        source
    }

    /// The name of a node.
    pub fn name(&self, node: u64) -> String {
        let known = self.nodes.iter().find(|(id, _)| *id == node);
        known.map_or_else(|| format!("n{node}"), |(_, name)| name.clone())
    }

    /// The message that a step received.
    pub fn received(&self, step: &Step) -> Option<&Message> {
        self.messages.get(&step.cause?)
    }

    /// An event in one line, without its time.
    pub fn words(&self, event: &Event) -> String {
        match &event.what {
            What::Step(step) => format!("e{} {} {}", step.number, self.name(step.node), step.input),
            What::Unreceived { message: id, end } => {
                let message = &self.messages[id];
                format!("m{id} {} to {} {}", message.text, self.name(message.to), end.words())
            }
            What::World { kind, text, .. } if kind == "note" => text.clone(),
            What::World { node: Some(node), kind, text } if text.starts_with(kind) => {
                format!("{} {text}", self.name(*node))
            }
            What::World { node: Some(node), kind, text } => format!("{kind} {} {text}", self.name(*node)),
            What::World { node: None, kind, text } => format!("{kind} {text}"),
        }
    }

    /// Removes routine steps and messages. A lost message stays, and so does a message that leads
    /// to a step that stays. Returns the number of removed events.
    pub fn remove_routine(&mut self) -> usize {
        for event in &self.events {
            let needed = match &event.what {
                What::Step(step) if !step.is_routine => step.cause,
                What::Unreceived { message, end: End::Dropped(_) | End::Blocked(_) } => Some(*message),
                _ => None,
            };
            if let Some(message) = needed.and_then(|id| self.messages.get_mut(&id)) {
                message.is_routine = false;
            }
        }
        self.messages.retain(|_, message| !message.is_routine);
        let (messages, before) = (&self.messages, self.events.len());
        self.events.retain(|event| match &event.what {
            What::Step(step) => {
                !step.is_routine || step.cause.iter().chain(&step.sends).any(|id| messages.contains_key(id))
            }
            What::Unreceived { message, .. } => messages.contains_key(message),
            What::World { .. } => true,
        });
        before - self.events.len()
    }
}

impl Message {
    /// A message that was sent before the first event of the source.
    pub fn earlier(from: u64, to: u64, text: &str) -> Self {
        Message { from, to, kind: "message".to_owned(), text: text.to_owned(), sent: None, is_routine: false }
    }
}
