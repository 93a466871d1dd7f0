//! Trace events as rows of a diagram, each with the row that caused it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use synod_machine::{
    Effect, Fate, Input, Loss, Machine, Mono, NodeId, Record, RequestId, SendId, Ticket, Weight,
};

use crate::erased::{Erased, Text};
use crate::{RoleNames, TraceEvent, display};

/// The kind of event in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The first start of a node.
    Start,
    /// A connection came up or went down.
    Link,
    Timer,
    /// Writes are durable.
    Sync,
    /// A worker has done its job.
    Job,
    Command,
    Receive,
    /// A message was dropped or blocked.
    Loss,
    /// A message was in flight at the end.
    InFlight,
    /// A `drop` fault begins or ends. Its losses name it, so it needs no row of its own.
    Drop,
    /// Any other event of the world.
    World,
    Violation,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    Message { from: NodeId, to: NodeId, head: char },
    Node { node: NodeId, sign: Option<char> },
    World,
}

impl Mark {
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        match self {
            Mark::Message { from, to, .. } => vec![*from, *to],
            Mark::Node { node, .. } => vec![*node],
            Mark::World => Vec::new(),
        }
    }
}

/// The state that a node's column shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NodeState {
    role: Option<char>,
    is_down: bool,
    is_paused: bool,
}

const UP: NodeState = NodeState { role: None, is_down: false, is_paused: false };
const DOWN: NodeState = NodeState { role: None, is_down: true, is_paused: false };

type NodeStates = BTreeMap<NodeId, NodeState>;

#[derive(Clone, Debug)]
pub(super) struct Row {
    pub time: Mono,
    pub mark: Mark,
    pub kind: Kind,
    /// The event: `n1→n2 append 4`.
    pub text: String,
    /// The events that its step emits.
    pub events: String,
    /// Its result: a new role, replies, or the fate of a message.
    pub outcome: String,
    /// `e12`, or `m17` for a message that did not arrive.
    pub name: String,
    pub weight: Weight,
    /// It says nothing that the rows of its messages do not, as a sync that only releases them.
    pub is_silent: bool,
    /// The number of its step, and the node that took it.
    pub step: Option<(u64, NodeId)>,
    /// The row that sent its message, armed its timer, made its write or gave its job.
    pub cause: Option<usize>,
    /// The requests that it receives or answers.
    pub requests: Vec<RequestId>,
    /// Shared by the rows between two changes.
    nodes: Rc<NodeStates>,
}

impl Row {
    /// The character in a node's column.
    pub(super) fn column(&self, node: NodeId) -> char {
        let state = self.nodes.get(&node).unwrap_or(&UP);
        match state {
            _ if self.touches(node) => state.role.unwrap_or('·'),
            NodeState { is_down: true, .. } => ' ',
            NodeState { is_paused: true, .. } => '≈',
            _ => '│',
        }
    }

    /// Whether it shows a part of the mechanism's real work, or a fault.
    pub(super) fn matters(&self) -> bool {
        self.weight > Weight::Routine && !self.is_silent
    }

    /// Whether it shows more than the event itself.
    pub(super) fn has_result(&self) -> bool {
        !self.outcome.is_empty() || !self.events.is_empty()
    }

    /// Its words, which only the exact repetitions of an event share.
    pub(super) fn words(&self) -> [&str; 3] {
        [&self.text, &self.events, &self.outcome]
    }

    /// Its words without their numbers, which the repetitions of an event share.
    pub(super) fn shape(&self) -> String {
        self.text.chars().chain(self.outcome.chars()).filter(|c| !c.is_ascii_digit()).collect()
    }

    fn touches(&self, node: NodeId) -> bool {
        match &self.mark {
            Mark::Message { from, to, head } => node == *from || (node == *to && matches!(head, '▶' | '»')),
            Mark::Node { node: at, .. } => node == *at,
            Mark::World => false,
        }
    }
}

/// The effects of a process that later steps follow from, each with its row.
#[derive(Default)]
struct Pending {
    timers: BTreeMap<Text, usize>,
    writes: BTreeMap<Ticket, usize>,
    job: Option<usize>,
    /// The writes up to this one are durable.
    durable: Option<Ticket>,
    /// The replies that wait for a write.
    replies: Vec<(Ticket, RequestId, Text)>,
}

/// Builds the rows from a run's events.
pub(super) struct Rows {
    rows: Vec<Row>,
    roles: RoleNames,
    nodes: Rc<NodeStates>,
    /// The nodes that have started once.
    started: BTreeSet<NodeId>,
    senders: BTreeMap<SendId, usize>,
    pending: BTreeMap<NodeId, Pending>,
}

impl Rows {
    /// `dropped_by` has the number of the fault that dropped a message.
    pub(super) fn of(
        events: &[TraceEvent<Erased>],
        roles: RoleNames,
        dropped_by: &BTreeMap<SendId, u64>,
    ) -> Vec<Row> {
        let messages = messages(events);
        let nodes = Rc::new(not_started(events).into_iter().map(|node| (node, DOWN)).collect());
        let (started, senders, pending) = Default::default();
        let mut rows = Rows { rows: Vec::new(), roles, nodes, started, senders, pending };
        for event in events {
            match event {
                TraceEvent::Record { record, role, .. } => rows.record(record, *role),
                TraceEvent::Fate { time, id, from, to, fate } => {
                    rows.fate(*time, *id, (*from, *to), messages.get(id).copied(), fate, dropped_by.get(id));
                }
                TraceEvent::World { time, node, kind, what } => rows.world(*time, *node, kind, what),
            }
        }
        rows.rows
    }

    fn record(&mut self, record: &Record<Erased>, role: char) {
        let Record { number, node, input, effects, .. } = record;
        let before = self.nodes.get(node).and_then(|state| state.role);
        self.change(*node, |state| *state = NodeState { role: Some(role), ..*state });
        self.input(record);
        let Some(place) = self.rows.len().checked_sub(1) else { return };
        self.senders.extend(record.sends().map(|(id, ..)| (id, place)));
        let pending = self.pending.entry(*node).or_default();
        let row = &mut self.rows[place];
        row.step = Some((*number, *node));
        row.cause = row.cause.or(pending.cause(input));
        let replies = pending.note(record, place);
        if matches!(input, Input::Start { .. }) {
            return;
        }
        (row.name, row.nodes) = (format!("e{number}"), self.nodes.clone());
        let changes_role = before.is_some_and(|before| before != role);
        row.weight = Weight::of_step(Weight::of_input(input), effects, changes_role);
        // An arrow has two nodes.
        let whose = if matches!(row.mark, Mark::Message { .. }) { format!("{node} ") } else { String::new() };
        match self.roles.iter().find(|(letter, _)| *letter == role) {
            Some((_, name)) if changes_role => row.outcome += &format!(", {whose}{name}"),
            None if changes_role && role != '·' => row.outcome += &format!(", {node} is {role} now"),
            // The events of a new role repeat it.
            _ => {
                let events = effects.iter().filter_map(|effect| match effect {
                    Effect::Emit(event) if !Erased::is_routine_event(event) => Some(display::short(event)),
                    _ => None,
                });
                let news = events.filter(|event| !row.text.contains(event));
                row.events = news.map(|event| format!("; {event}")).collect();
            }
        }
        for (count, (id, reply)) in replies.iter().enumerate() {
            row.outcome += &format!("{} {reply:?}", if count == 0 { " ⇒" } else { "," });
            row.requests.push(*id);
            if !Erased::is_routine_reply(reply) {
                row.weight = row.weight.max(Weight::Plain);
            }
        }
        row.is_silent = !row.has_result()
            && !changes_role
            && match input {
                // The only timer of a machine needs no name.
                Input::Fire(timer) => display::short(timer) == "()",
                Input::Link { up, .. } => *up,
                Input::Durable(_) | Input::Done(_) => true,
                _ => false,
            };
    }

    /// Adds the row of a step, unless the last row is that of its start or of its message's fate.
    fn input(&mut self, record: &Record<Erased>) {
        let &Record { node, time, cause, ref input, .. } = record;
        let kind = match input {
            Input::Start { .. } => return,
            Input::Receive { from, message } => {
                // The first of several copies has no fate yet.
                if self.rows.last().map(|row| &row.name) != cause.map(|id| id.to_string()).as_ref() {
                    let cause = cause.and_then(|id| self.senders.get(&id).copied());
                    let mark = Mark::Message { from: *from, to: node, head: '▶' };
                    self.push(time, mark, Kind::Receive, format!("{from}→{node} {message:?}")).cause = cause;
                }
                return;
            }
            Input::Command { id, command } => {
                let text = format!("{node} command {command:?}");
                self.push(time, Mark::Node { node, sign: None }, Kind::Command, text).requests.push(*id);
                return;
            }
            Input::Fire(_) => Kind::Timer,
            Input::Durable(_) => Kind::Sync,
            Input::Done(_) => Kind::Job,
            Input::Link { .. } => Kind::Link,
        };
        self.push(time, Mark::Node { node, sign: None }, kind, format!("{node} {}", display::input(input)));
    }

    fn fate(
        &mut self,
        time: Mono,
        id: SendId,
        (from, to): (NodeId, NodeId),
        message: Option<&Text>,
        fate: &Fate,
        fault: Option<&u64>,
    ) {
        let (head, kind) = match fate {
            Fate::Delivered(_) => ('▶', Kind::Receive),
            Fate::Duplicated(_) => ('»', Kind::Receive),
            Fate::Dropped(_) => ('✕', Kind::Loss),
            Fate::Blocked(_) => ('▮', Kind::Loss),
            Fate::InFlight => ('○', Kind::InFlight),
        };
        let text = message.map_or("message".to_owned(), |message| display::short(message));
        let cause = self.senders.get(&id).copied();
        // Nodes start at different times, so the first messages of a run may find nobody.
        let is_early = !self.started.contains(&to) && self.nodes.get(&to) == Some(&DOWN) && fault.is_none();
        let row = self.push(time, Mark::Message { from, to, head }, kind, format!("{from}→{to} {text}"));
        (row.name, row.cause) = (id.to_string(), cause);
        row.outcome = match (fate, fault) {
            (Fate::Delivered(_), _) => String::new(),
            (Fate::Dropped(Loss::ByHand | Loss::Lossy | Loss::LinkDown), Some(fault)) => {
                format!(", DROPPED by f{fault}")
            }
            _ => format!(", {}", display::fate(fate)),
        };
        if (kind != Kind::Loss || is_early) && message.is_some_and(Erased::is_routine_message) {
            row.weight = Weight::Routine;
        }
    }

    fn world(&mut self, time: Mono, node: Option<NodeId>, name: &str, what: &str) {
        let mut sign = None;
        let mut kind = match name {
            "violation" => Kind::Violation,
            "fault" | "fault end" if what.split(' ').nth(1) == Some("drop") => Kind::Drop,
            _ => Kind::World,
        };
        if let Some(node) = node {
            match name {
                "crash" | "lost" => {
                    self.change(node, |state| *state = DOWN);
                    self.pending.remove(&node);
                    sign = Some('#');
                }
                "start" => {
                    self.change(node, |state| *state = UP);
                    sign = Some('*');
                    kind = if self.started.insert(node) { Kind::Start } else { kind };
                }
                "resume" => self.change(node, |state| state.is_paused = false),
                "fault" if what.contains(" pause ") => {
                    self.change(node, |state| state.is_paused = !state.is_down);
                }
                _ => {}
            }
            // A node that crashes has started, although that may be before the first event.
            if name == "crash" {
                self.started.insert(node);
            }
        }
        let mark = node.map_or(Mark::World, |node| Mark::Node { node, sign });
        let text = match (name, node) {
            ("crash" | "lost" | "start", Some(node)) => format!("{node} {what}"),
            // The whole sentence is printed below a diagram.
            ("violation", _) => what.split_once(": ").map_or(what, |(head, _)| head).to_owned(),
            _ => what.to_owned(),
        };
        let row = self.push(time, mark, kind, text);
        row.name = if name == "fault" { String::new() } else { name.to_owned() };
        row.is_silent = matches!(kind, Kind::Start | Kind::Drop);
    }

    fn change(&mut self, node: NodeId, change: impl FnOnce(&mut NodeState)) {
        let mut state = self.nodes.get(&node).copied().unwrap_or(UP);
        change(&mut state);
        if self.nodes.get(&node) != Some(&state) {
            Rc::make_mut(&mut self.nodes).insert(node, state);
        }
    }

    fn push(&mut self, time: Mono, mark: Mark, kind: Kind, text: String) -> &mut Row {
        let (events, outcome, name, requests) = Default::default();
        let (weight, is_silent, step, cause, nodes) = (Weight::Plain, false, None, None, self.nodes.clone());
        self.rows.push(Row {
            time,
            mark,
            kind,
            text,
            events,
            outcome,
            name,
            weight,
            is_silent,
            step,
            cause,
            requests,
            nodes,
        });
        self.rows.last_mut().expect("one was put in")
    }
}

impl Pending {
    fn cause(&mut self, input: &Input<Erased>) -> Option<usize> {
        match input {
            Input::Fire(timer) => self.timers.remove(timer),
            Input::Durable(ticket) => self.writes.remove(ticket),
            Input::Done(_) => self.job,
            _ => None,
        }
    }

    /// Notes the effects of the step in the row at `place`. Returns the replies that leave with it.
    fn note(&mut self, record: &Record<Erased>, place: usize) -> Vec<(RequestId, Text)> {
        let mut replies = Vec::new();
        if let Input::Durable(ticket) = record.input {
            self.durable = Some(ticket);
            replies.extend(
                self.replies.extract_if(.., |(after, ..)| *after <= ticket).map(|(_, id, reply)| (id, reply)),
            );
        }
        for effect in &record.effects {
            match effect {
                Effect::Arm { timer, .. } => drop(self.timers.insert(timer.clone(), place)),
                Effect::Write { ticket, .. } => drop(self.writes.insert(*ticket, place)),
                Effect::Work(_) => self.job = Some(place),
                Effect::Reply { id, reply, after: Some(ticket) }
                    if self.writes.contains_key(ticket) && self.durable < Some(*ticket) =>
                {
                    self.replies.push((*ticket, *id, reply.clone()));
                }
                Effect::Reply { id, reply, .. } => replies.push((*id, reply.clone())),
                _ => {}
            }
        }
        replies
    }
}

/// All messages that were sent or received.
fn messages(events: &[TraceEvent<Erased>]) -> BTreeMap<SendId, &Text> {
    let mut messages = BTreeMap::new();
    for event in events {
        let TraceEvent::Record { record, .. } = event else { continue };
        messages.extend(record.sends().map(|(id, _, message)| (id, message)));
        if let (Input::Receive { message, .. }, Some(cause)) = (&record.input, record.cause) {
            messages.insert(cause, message);
        }
    }
    messages
}

/// The nodes that are not up when the trace begins: a start is their first event.
fn not_started(events: &[TraceEvent<Erased>]) -> Vec<NodeId> {
    let mut seen = BTreeSet::new();
    let mut not_started = Vec::new();
    for event in events {
        let (node, starts) = match event {
            TraceEvent::Record { record, .. } => (record.node, false),
            TraceEvent::World { node: Some(node), kind, .. } => (*node, *kind == "start"),
            _ => continue,
        };
        if seen.insert(node) && starts {
            not_started.push(node);
        }
    }
    not_started
}
