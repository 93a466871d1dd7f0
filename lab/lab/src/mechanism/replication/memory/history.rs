//! [`StoreHistory`]: the operations of one store's clients, checked against a model.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_check::format::{Datum, Object};
use synod_check::history::{Client, History, OperationId, Recorder};
use synod_check::model::{Breach, Model};
use synod_machine::{NodeId, RequestId};
use synod_protocols::replication::shared_memory::{Command, INITIAL, Level, Reply};
use synod_sim::Violation;

use super::judge::{self, Asked, Told};
use super::side_by_side::BACKLOG_MAX;
use crate::client_history::{self, ClientHistory};

/// The history of one store.
#[derive(Clone, Debug)]
pub(super) struct StoreHistory {
    pub level: Level,
    recorder: Recorder<Asked, Told>,
    operations: Vec<Known>,
    sessions: BTreeMap<NodeId, Session>,
    /// The number of answers, and with how many the history is judged next.
    answers: usize,
    judged_at: usize,
    pub client_history: ClientHistory,
}

/// One client of the store. It has one operation at a time.
#[derive(Clone, Debug, Default)]
struct Session {
    current: Option<(RequestId, OperationId)>,
    backlog: VecDeque<(RequestId, Command)>,
}

/// An operation with the events that show it.
#[derive(Clone, Debug)]
struct Known {
    node: NodeId,
    command: Command,
    asked: u64,
    told: Option<(Reply, u64)>,
}

/// The moment of a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub node: NodeId,
    pub at: Duration,
    pub event: u64,
}

impl StoreHistory {
    pub(super) fn new(level: Level) -> Self {
        StoreHistory {
            level,
            recorder: Recorder::new(),
            operations: Vec::new(),
            sessions: BTreeMap::new(),
            answers: 0,
            judged_at: 0,
            client_history: ClientHistory::new(Object::Register, Some(Datum::Integer(INITIAL as i64))),
        }
    }

    /// The number of operations.
    pub(super) fn len(&self) -> usize {
        self.operations.len()
    }

    /// Whether every operation has been answered.
    pub(super) fn is_idle(&self) -> bool {
        self.sessions.values().all(|session| session.current.is_none())
    }

    /// A command has arrived at a node. Like the node, the history lets it wait until the one
    /// before is answered.
    pub(super) fn asks(&mut self, now: Moment, id: RequestId, command: Command) {
        let session = self.sessions.entry(now.node).or_default();
        if session.current.is_none() {
            self.invoke(now, id, command);
        } else if session.backlog.len() < BACKLOG_MAX {
            session.backlog.push_back((id, command));
        }
    }

    fn invoke(&mut self, now: Moment, id: RequestId, command: Command) {
        let Moment { node, at, event } = now;
        let operation = self.recorder.invoke(Client(node.0), at, judge::asked(command));
        let operation = operation.expect("a client has one operation at a time");
        self.sessions.entry(node).or_default().current = Some((id, operation));
        self.operations.push(Known { node, command, asked: event, told: None });
        self.client_history.asks(at, node.0, id.0, || {
            let (function, key, value) = match command {
                Command::Read(key) => ("read", key, Datum::Nil),
                Command::Write(key, value) => ("write", key, Datum::Integer(value as i64)),
            };
            client_history::Asked { function, key: Some(Datum::text(key.to_string())), value }
        });
    }

    /// A node has answered, and its client goes on.
    pub(super) fn answers(&mut self, now: Moment, id: RequestId, reply: Reply) {
        let Moment { node, at, event } = now;
        let session = self.sessions.entry(node).or_default();
        let Some((_, operation)) = session.current.take_if(|(current, _)| *current == id) else { return };
        let next = session.backlog.pop_front();
        self.answers += 1;
        self.operations[operation.0 as usize].told = Some((reply, event));
        let ended = match judge::told(reply) {
            Some(told) => self.recorder.complete(operation, at, told),
            None => self.recorder.abandon(operation),
        };
        ended.expect("the operation is in progress");
        match reply {
            Reply::Value(value) => {
                self.client_history.answers(at, id.0, || Datum::Integer(value as i64));
            }
            Reply::Written => self.client_history.answers(at, id.0, || Datum::Nil),
            Reply::Unavailable => self.client_history.gives_up(at, id.0),
        }
        if let Some((id, command)) = next {
            self.invoke(now, id, command);
        }
    }

    /// Whether it is time to judge the history: after each answer while there are few, and then
    /// less and less often.
    pub(super) fn is_due(&mut self) -> bool {
        let is_due = self.answers >= self.judged_at;
        if is_due {
            self.judged_at = self.answers + 1 + self.answers / 8;
        }
        is_due
    }

    /// The history so far.
    pub(super) fn history(&self) -> History<Asked, Told> {
        self.recorder.clone().finish()
    }

    /// Checks that the history keeps a model.
    pub(super) fn keeps(&self, model: Model) -> Result<(), Violation> {
        judge::breach(model, &self.history()).map_or(Ok(()), |breach| Err(self.violation(model, &breach)))
    }

    /// Checks that all reads from the operation `first` on agree, when writes had stopped.
    pub(super) fn agrees_from(&self, first: usize) -> Result<(), Violation> {
        let model = Model::Eventual { quiet: Duration::ZERO };
        let end = judge::end_of(&self.history(), first);
        let breach = judge::breach(model, &end);
        let sentence = |breach: Breach| format!("the {} store: {}", self.level, breach);
        breach.map_or(Ok(()), |breach| Err(Violation::new(judge::property(model), [], sentence(breach))))
    }

    /// A violation, with the operations that prove it and their events.
    fn violation(&self, model: Model, breach: &Breach) -> Violation {
        let mut sentence = match judge::kept(self.level).filter(|kept| !kept.implies(model)) {
            Some(kept) => format!("this history keeps {}, and not {}: ", kept.title(), model.title()),
            None => format!("the {} store: ", self.level),
        };
        sentence += &format!("{}.", breach.sentence);
        let mut nodes = Vec::new();
        for id in proof(breach) {
            let Known { node, command, asked, told } = &self.operations[id.0 as usize];
            nodes.push(*node);
            sentence += &match told {
                Some((reply, event)) if event != asked => {
                    format!("\n  {id} {node} {command:?} ⇒ {reply:?} (e{asked} to e{event})")
                }
                Some((reply, event)) => format!("\n  {id} {node} {command:?} ⇒ {reply:?} (e{event})"),
                None => format!("\n  {id} {node} {command:?}, not answered (e{asked})"),
            };
        }
        breach.steps.iter().for_each(|step| sentence += &format!("\n- {}", step.text));
        nodes.sort_unstable();
        nodes.dedup();
        Violation::new(judge::property(model), nodes, sentence)
    }
}

/// The most operations that a violation lists.
const LISTED_MAX: usize = 8;

/// The operations that prove a breach: those that contradict each other and, if they are few, those
/// that the argument refers to.
fn proof(breach: &Breach) -> BTreeSet<OperationId> {
    let witness: BTreeSet<OperationId> = breach.witness.iter().map(|operation| operation.id).collect();
    let argument = breach.steps.iter().flat_map(|step| &step.operations);
    let all: BTreeSet<OperationId> = argument.chain(&witness).copied().collect();
    if all.len() > LISTED_MAX { witness } else { all }
}
