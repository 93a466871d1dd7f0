//! The description of remote procedure calls to a ledger: options, texts and invariants. A
//! call is named by client, incarnation and number, as `n1.2#7`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use synod_machine::{
    Arguments, BrokenInvariant, Describe, FromText, NodeId, Observed, TextError, messages, parse, words,
};

use super::invariants::Executions;
use super::ledger::{COUNT, Ledger, POST};
use super::*;
use crate::retry::RetryPolicy;
use crate::words::{few, text};

/// The configuration of a whole group: a binder, a server, and clients at all other nodes.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The options of the server, which name the interface and the binder.
    pub server: ServerConfig,
    /// The retry policy of the clients.
    pub retry: RetryPolicy,
}

impl Setup {
    /// The node of the server.
    pub const SERVER: NodeId = NodeId(2);
}

impl Describe for Party<Ledger> {
    type Config = Setup;
    type History = Executions;

    const ROLES: &'static [(char, &'static str)] = &[('B', "binder"), ('S', "server"), ('c', "calling")];

    fn default_config(_: &[NodeId]) -> Setup {
        Setup { server: ServerConfig::new(Interface(7), NodeId(1)), retry: RetryPolicy::default() }
    }

    fn set_option(Setup { server, retry }: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("binder", _) => server.binder = parse(value)?,
            ("execution", _) => server.execution = parse(value)?..=parse(value)?,
            ("retention", _) => server.retention = Some(parse(value)?),
            ("incarnation-check", _) => server.checks_incarnation = parse(value)?,
            ("table-recovery", _) => server.recovers_table = parse(value)?,
            ("orphans", "leave") => server.orphans = Orphans::Leave,
            ("attempts", _) => retry.attempts_max = Some(parse(value)?),
            ("retry", _) => retry.first = parse(value)?,
            ("spread", _) => retry.spread_percent = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(Setup { server, retry }: &Setup, node: NodeId) -> Self {
        let ServerConfig { interface, binder, .. } = *server;
        match node {
            Setup::SERVER => Party::Server(Server::new(node, server.clone(), Ledger::default())),
            _ if node == binder => Party::Binder(Binder::new()),
            _ => Party::Client(Client::new(node, ClientConfig { interface, binder, retry: *retry })),
        }
    }

    /// Parses `post at-most-once 42`, `count maybe`, or `call maybe 99` for any procedure.
    fn parse_command(name: &str, words: &Arguments<'_>) -> Result<Command, TextError> {
        let (procedure, arguments) = match name {
            "post" => (POST, Vec::from([Value::Integer(words.at(1)?)])),
            "count" => (COUNT, Vec::new()),
            "call" => (words.at(1)?, Vec::new()),
            _ => return Err(TextError::Unknown),
        };
        Ok(Command::Call { procedure, arguments, semantics: words.at(0)? })
    }

    fn role_letter(&self) -> char {
        match self {
            Party::Binder(_) => 'B',
            Party::Server(_) => 'S',
            Party::Client(client) if client.open_calls().next().is_some() => 'c',
            Party::Client(_) => '·',
        }
    }

    fn summary(&self) -> String {
        match self {
            Party::Client(client) => {
                format!(
                    "client in {:?}, open {:?}",
                    client.incarnation(),
                    client.open_calls().collect::<Vec<_>>()
                )
            }
            Party::Server(server) => {
                let postings = server.service().postings().map(|(number, count)| format!("{number}×{count}"));
                let ledger = postings.collect::<Vec<_>>().join(" ");
                let results = server.remembered_results();
                format!(
                    "server in {:?}, ledger [{ledger}], {results} results remembered",
                    server.incarnation()
                )
            }
            Party::Binder(_) => "binder".into(),
        }
    }

    fn observe(past: &mut Executions, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        let checked = match seen {
            Observed::Event(event) => past.observe(node, event),
            Observed::Reply(Reply::Returned { call, .. }) => {
                past.answered(*call).map_err(|text| ("at least once", text))
            }
            Observed::Restart { .. } => {
                past.crashed(node);
                Ok(())
            }
            _ => Ok(()),
        };
        checked.map_err(|(property, sentence)| BrokenInvariant::new(property, sentence))
    }
}

impl Semantics {
    /// All semantics, from the weakest to the strongest.
    pub const ALL: [Self; 4] = [Self::Maybe, Self::AtLeastOnce, Self::AtMostOnce, Self::ExactlyOnce];
}

impl FromText for Semantics {
    const EXPECTED: &'static str = "maybe, at-least-once, at-most-once or exactly-once";

    fn from_text(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|semantics| format!("{semantics:?}") == text)
    }
}

/// The values of a marshaled list: `(1 "a")`.
fn marshaled(bytes: &[u8]) -> String {
    match unmarshal(bytes) {
        Ok(values) => format!("({})", few(&values, 3)),
        Err(_) => format!("({} bytes)", bytes.len()),
    }
}

messages! {
    Message {
        Self::Request(request) => "request {request:?}";
        Self::Response { call, results } => "response {call}: {}", marshaled(results);
        Self::Refused { call, refusal } => "refused {call}: {refusal:?}";
        Self::Working { call } => "working {call}";
        Self::Import(interface) => "import {interface:?}";
        Self::Imported(interface, Some(binding)) => "imported {interface:?}: {binding:?}";
        Self::Imported(interface, None) => "imported {interface:?}: no server";
        Self::Export(interface, incarnation) => "export {interface:?}, {incarnation:?}";
        Self::Exported(interface, incarnation) => "exported {interface:?}, {incarnation:?}";
    }
}

words! {
    Semantics {
        Self::Maybe => "maybe";
        Self::AtLeastOnce => "at-least-once";
        Self::AtMostOnce => "at-most-once";
        Self::ExactlyOnce => "exactly-once";
    }
    Interface { Self(number) => "interface {number}"; }
    Incarnation { Self(number) => "life {number}"; }
    Activity { Self { client, incarnation } => "{client}.{}", incarnation.0; }
    CallId { call => "{call}"; }
    Binding { Self { server, incarnation } => "{server} in {incarnation:?}"; }
    Value {
        Self::Integer(number) => "{number}";
        Self::Text(string) => "{string:?}";
        Self::Opaque(bytes) => "{}", text(bytes);
    }
    Request { Self { call, procedure, arguments, .. } => "{call}: {procedure}{}", marshaled(arguments); }
    Refusal {
        Self::Stale(current) => "stale, server in {current:?}";
        Self::Orphan => "orphan";
        Self::Garbage => "garbage";
        Self::NoSuchProcedure => "no such procedure";
        Self::Busy => "busy";
    }
    Command {
        Self::Call { procedure, arguments, semantics } => "call {procedure}({}) {semantics:?}", few(arguments, 3);
    }
    Reply {
        Self::Returned { results, .. } => "returned ({})", few(results, 3);
        Self::Failed { failure, .. } => "failed, {failure:?}";
    }
    Failure {
        Self::Unknown => "no answer";
        Self::ServerRestarted => "server restarted";
        Self::Refused(refusal) => "{refusal:?}";
        Self::TooManyOpen => "too many open calls";
        Self::TooLarge => "too large";
        Self::NotBound => "not bound";
    }
    Event {
        Self::Executed { call, .. } => "executed {call}";
        Self::Exterminated { call } => "exterminated {call}";
        Self::Reincarnated(activity) => "reincarnated {activity:?}";
        Self::Recovered { call } => "recovered {call}";
    }
    Timer {
        Self::Retry(call) => "retry {call}";
        Self::Bind => "bind";
        Self::Execute(run) => "execute {run}";
        Self::Expire(activity) => "expire {activity:?}";
    }
    Recorded { Self { call, procedure, arguments } => "{call}: {procedure}{}", marshaled(arguments); }
    Remembered { Self { activity, results, .. } => "{activity:?} with {} results", results.len(); }
    Write {
        Self::Incarnation(incarnation) => "{incarnation:?}";
        Self::Called(call) => "called {call:?}";
        Self::Answered(call) => "answered {call}";
        Self::Calls(incarnation, calls) => "{incarnation:?}, {} open calls", calls.len();
        Self::Executed { request } => "executed {request:?}";
        Self::Base { incarnation, table, .. } => "base, {incarnation:?}, {} activities", table.len();
        Self::Bound(interface, binding) => "bound {interface:?}: {binding:?}";
    }
}
