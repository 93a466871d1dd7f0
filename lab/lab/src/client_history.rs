//! [`ClientHistory`]: the operations of a run's clients, as a history for `synod check`.
//!
//! A mechanism whose clients use an object that the checkers know (a register, a lock, an etcd)
//! records each operation with its start and its end. Recording is off until
//! [`ClientHistory::keep`] is called, because a campaign makes a million runs and replays few of
//! them.
//!
//! # When an operation ends
//! Where the subject sees when a node gave an answer, the operation ends then, although the client
//! learns of it later. This is sound: a node answers only what has happened, and an earlier end
//! makes the history stricter. It also means that a run which ends with a violation includes the
//! answer that shows it.
//!
//! If a client has given up on a change, the subject may still know when the change is decided.
//! Then the operation ends there, with the answer that the client did not wait for. So the history
//! contains all that the laboratory knows.
//!
//! # Clients
//! In a history, a process does one operation at a time. A client of the laboratory may have
//! several in progress, in a batch or after giving up. Each further one gets a process of its own,
//! whose number is higher by a multiple of [`PROCESSES_APART`].
//!
//! # Limits
//! A history contains only what clients see. If a node votes twice, a run may end before any client
//! has received a wrong answer. The history is then correct, and `synod check` says so.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::Duration;

use synod_check::format::lines::{Header, Writer};
use synod_check::format::{Datum, Kind, Object};
use synod_machine::RequestId;
use synod_sim::{Fault, Plan};

#[allow(deprecated)]
pub use crate::released::{Chronicle, LANES_APART};

/// The distance between the numbers of one client's processes.
pub const PROCESSES_APART: u64 = 1_000;

/// The operations of a run's clients, in order.
#[derive(Clone, Debug)]
pub struct ClientHistory {
    object: Object,
    initial: Option<Datum>,
    is_kept: bool,
    events: Vec<Event>,
    /// The process of each request in progress.
    open: BTreeMap<u64, u64>,
    busy: BTreeSet<u64>,
}

/// An operation that a client asks for.
#[derive(Clone, Debug)]
pub struct Asked {
    /// The function, as the checkers name it.
    pub function: &'static str,
    /// The object, if there are several.
    pub key: Option<Datum>,
    /// The argument.
    pub value: Datum,
}

impl Asked {
    /// An operation on the only object.
    pub fn new(function: &'static str, value: Datum) -> Self {
        Asked { function, key: None, value }
    }
}

#[derive(Clone, Debug)]
struct Event {
    at: Duration,
    request: u64,
    process: u64,
    kind: Kind,
    asked: Option<Asked>,
    value: Datum,
}

/// A request from its start to its answer.
struct Operation<'a> {
    begin: &'a Event,
    asked: &'a Asked,
    answer: Option<&'a Event>,
}

impl Operation<'_> {
    /// The value that it writes, or else the one that it returns.
    fn value(&self) -> Option<&Datum> {
        let values = [Some(&self.asked.value), self.answer.map(|answer| &answer.value)];
        values.into_iter().flatten().find(|value| **value != Datum::Nil)
    }
}

impl ClientHistory {
    /// A history of an object, with its initial value if it has one.
    pub fn new(object: Object, initial: Option<Datum>) -> Self {
        ClientHistory {
            object,
            initial,
            is_kept: false,
            events: Vec::new(),
            open: BTreeMap::new(),
            busy: BTreeSet::new(),
        }
    }

    /// Replaces the initial value.
    pub(crate) fn set_initial(&mut self, initial: Datum) {
        self.initial = Some(initial);
    }

    /// Starts recording.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Whether operations are recorded.
    pub fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// Whether a request is in progress.
    pub fn is_open(&self, request: u64) -> bool {
        self.open.contains_key(&request)
    }

    /// A client starts an operation. No other request in progress has the number `request`.
    pub fn asks(&mut self, at: Duration, client: u64, request: u64, what: impl FnOnce() -> Asked) {
        if !self.is_kept || self.open.contains_key(&request) {
            return;
        }
        let mut processes = (0..).map(|number| client + number * PROCESSES_APART);
        let process = processes.find(|process| !self.busy.contains(process)).unwrap_or(client);
        self.busy.insert(process);
        self.open.insert(request, process);
        self.events.push(Event {
            at,
            request,
            process,
            kind: Kind::Invoke,
            asked: Some(what()),
            value: Datum::Nil,
        });
    }

    /// A request was answered.
    pub fn answers(&mut self, at: Duration, request: u64, value: impl FnOnce() -> Datum) {
        if self.is_open(request) {
            self.end(at, request, Kind::Ok, value());
        }
    }

    /// A request did not take effect and never will.
    pub fn fails(&mut self, at: Duration, request: u64) {
        self.end(at, request, Kind::Fail, Datum::Nil);
    }

    /// The client gives up. Whether the request takes effect is unknown.
    pub fn gives_up(&mut self, at: Duration, request: u64) {
        self.end(at, request, Kind::Info, Datum::Nil);
    }

    fn end(&mut self, at: Duration, request: u64, kind: Kind, value: Datum) {
        let Some(process) = self.open.remove(&request) else { return };
        self.busy.remove(&process);
        self.events.push(Event { at, request, process, kind, asked: None, value });
    }

    /// The requests behind a checker's sentence: the operation that it cannot place, the last one
    /// before it that had another value, and the writes of both values.
    pub(crate) fn witness(&self, sentence: &str) -> Vec<RequestId> {
        let operations = self.operations();
        // Checkers identify an operation by its client and the time of its start.
        let named = operations.iter().filter_map(|operation| {
            let Event { process, at, .. } = operation.begin;
            Some((sentence.find(&format!("client {} (from {at:?}", process % PROCESSES_APART))?, operation))
        });
        let Some((_, accused)) = named.rev().min_by_key(|(place, _)| *place) else { return Vec::new() };
        let of_key = || operations.iter().filter(|operation| operation.asked.key == accused.asked.key);
        let contradicted = of_key()
            .filter(|operation| operation.value() != accused.value())
            .filter_map(|operation| Some((operation.answer?.at, operation)))
            .filter(|(answered, _)| *answered <= accused.begin.at)
            .max_by_key(|(answered, _)| *answered);
        let sides = [Some(accused), contradicted.map(|(_, operation)| operation)].into_iter().flatten();
        let with_write = |side| {
            let value = Operation::value(side);
            [Some(side), of_key().find(|write| Some(&write.asked.value) == value)]
        };
        sides.flat_map(with_write).flatten().map(|operation| RequestId(operation.begin.request)).collect()
    }

    fn operations(&self) -> Vec<Operation<'_>> {
        let mut operations = Vec::new();
        let mut open = BTreeMap::new();
        for event in &self.events {
            if let Some(asked) = &event.asked {
                open.insert(event.request, operations.len());
                operations.push(Operation { begin: event, asked, answer: None });
            } else if let (Some(place), Kind::Ok) = (open.remove(&event.request), event.kind) {
                operations[place].answer = Some(event);
            }
        }
        operations
    }

    /// The object.
    pub fn object(&self) -> Object {
        self.object
    }

    /// The number of operations.
    pub fn len(&self) -> usize {
        self.events.iter().filter(|event| event.kind == Kind::Invoke).count()
    }

    /// Whether there are no operations.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Writes the history with the plan's faults. `source` says where it comes from.
    ///
    /// # Errors
    /// When writing to `out` fails.
    pub fn write<W: Write>(&self, out: W, plan: &Plan, source: &str) -> io::Result<W> {
        let header = Header {
            object: Some(self.object),
            initial: self.initial.clone(),
            source: Some(source.to_owned()),
        };
        let mut writer = Writer::new(out, &header)?;
        let last = self.events.last().map_or(Duration::ZERO, |event| event.at);
        let mut faults = FaultEvents::of(plan, last);
        for event in &self.events {
            faults.write_until(event.at, &mut writer)?;
            let Event { at, process, kind, asked, value, .. } = event;
            match asked {
                Some(Asked { function, key, value }) => {
                    writer.event(*at, *process, *kind, function, key.as_ref(), value)?;
                }
                None => writer.event(*at, *process, *kind, "", None, value)?,
            }
        }
        faults.write_until(last, &mut writer)?;
        writer.finish()
    }
}

/// The starts and ends of a plan's faults, in order.
struct FaultEvents<'a> {
    /// The time, whether it is an end, and the index of the fault.
    events: std::iter::Peekable<std::vec::IntoIter<(Duration, bool, usize)>>,
    faults: &'a [Fault],
    /// The numbers that the current faults have in the history.
    written: BTreeMap<usize, i64>,
}

impl<'a> FaultEvents<'a> {
    /// The faults that begin before the run ends. A fault without a duration lasts until the heal.
    fn of(plan: &'a Plan, last: Duration) -> Self {
        let faults = &plan.faults.faults[..];
        let mut events = Vec::new();
        for (number, fault) in faults.iter().enumerate().filter(|(_, fault)| fault.at <= last) {
            let until = fault.lasts.map_or(plan.safety, |lasts| (fault.at + lasts).min(plan.safety));
            events.push((fault.at, false, number));
            if until <= last {
                events.push((until.max(fault.at), true, number));
            }
        }
        events.sort_unstable();
        FaultEvents { events: events.into_iter().peekable(), faults, written: BTreeMap::new() }
    }

    fn write_until<W: Write>(&mut self, time: Duration, writer: &mut Writer<W>) -> io::Result<()> {
        while let Some((at, is_end, number)) = self.events.next_if(|(at, ..)| *at <= time) {
            if !is_end {
                let id = writer.fault(at, &self.faults[number].what.to_string())?;
                self.written.insert(number, id);
            } else if let Some(id) = self.written.remove(&number) {
                writer.fault_end(at, id)?;
            }
        }
        Ok(())
    }
}
