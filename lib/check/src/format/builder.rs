//! Pairs invocations with responses, which come in the order in which they happened.
//!
//! # Which invocation a response completes
//! A process runs one operation at a time, so its next response completes that operation, unless it
//! is of another function or key. If the process is missing, or invoked again before a response,
//! the response itself has to identify its invocation, by its id, function, key and value. If it
//! fits several invocations that differ, the file is rejected. If it fits invocations that are
//! identical, only their times are in doubt. Then there are two logs. In one all of them were
//! invoked when the last one was, in the other when the first one was. Whichever is true, a model
//! that the first log keeps is kept, and a model that the second one breaks is broken.
//!
//! A process that repeats an invocation before it got a response has given up the first one, unless
//! a response to that arrives too.
//!
//! # Operations without an invocation
//! Examples of transactions often have no invocations. Such an operation may have begun at any time
//! since its process completed the previous one, so no real-time order is claimed that was not
//! observed. If the process is missing too, each operation has a process of its own and may have
//! begun at any time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Format;
use super::datum::Datum;
use super::disturbances::Disturbances;
use super::entry::Entry;
use super::error::{Fault, Place};
use super::header::Header;
use super::log::{Ending, Log, NOBODY_FROM, OPERATIONS_MAX, Operation, Origin, Other};
use super::objects;
use super::record::{Kind, What};
use super::sessions;
use crate::history::Client;

/// A position in the order of events: after this many records, and before or after the record
/// there.
type Position = (u64, bool);

/// Collects records and pairs them to operations.
#[derive(Debug, Default)]
pub(super) struct Builder {
    operations: Vec<Operation>,
    /// Each end of an operation, with its position.
    order: Vec<(Position, usize, bool)>,
    numbers: BTreeMap<Datum, Client>,
    /// By process, its operations in flight. Those without a process are stored under [`NOBODY`].
    in_flight: BTreeMap<Client, Vec<Flight>>,
    /// Processes that invoked before they had a response, each with the fault to report unless a
    /// later response shows that this was intended.
    overlaps: BTreeMap<Client, Option<Fault>>,
    /// For clients without invocations: the record count and the time at which their last operation
    /// completed.
    ended: BTreeMap<Client, (u64, Duration)>,
    disturbances: Disturbances,
    records: u64,
    nobodies: u64,
    invocations: u64,
    latest: Duration,
    has_no_times: bool,
    /// The latest invocation time of all completed operations, and its line.
    latest_invoked: Option<(Duration, u64)>,
    /// For operations that cannot be distinguished, by the index of the invocation in `order`: the
    /// earliest and the latest moment at which it may have been invoked.
    doubts: BTreeMap<usize, [(Position, Duration); 2]>,
    /// The reason for the doubt, in a sentence.
    doubt: Option<String>,
    /// Two lines whose times contradict the order of the records.
    contradiction: Option<[u64; 2]>,
    /// The latest time of an invocation and that of a response, each with its line.
    latest_times: [Option<(Duration, u64)>; 2],
    /// The lines of an invocation and a response that stand in another order than their times.
    swapped: Option<[u64; 2]>,
    was_invocation: bool,
    /// Whether two invocations have followed each other.
    has_concurrency: bool,
}

/// An operation in flight.
#[derive(Debug)]
struct Flight {
    operation: usize,
    /// The place of its invocation in the order.
    begun: usize,
    id: Option<Datum>,
    /// The position of a repeated invocation by the same process.
    invoked_again: Option<usize>,
    /// The invocation time in the file, and the value of [`Builder::latest_invoked`] then.
    invoked: Option<Duration>,
    after: Option<(Duration, u64)>,
}

/// The client of all operations without a process.
const NOBODY: Client = Client(NOBODY_FROM);

/// Processes without a number are numbered from here.
const NAMED_FROM: u64 = 1 << 62;

impl Builder {
    /// Adds the next record, which happened at `time`, if that is known.
    pub fn take(&mut self, entry: Entry, time: Option<Duration>) -> Result<(), Fault> {
        self.records += 1;
        self.has_no_times |= time.is_none();
        let at = match time {
            Some(time) if !self.has_no_times => time.max(self.latest),
            _ => self.latest + Duration::from_nanos(1),
        };
        self.latest = at;
        let Entry { place, id, what, .. } = entry;
        match what {
            What::Nemesis { function, value } => self.disturbances.nemesis(at, &function, &value),
            What::Fault { id, what } => self.disturbances.begin(at, Some(id), String::new(), what),
            What::FaultEnd { id } => self.disturbances.end_numbered(at, id),
            What::Client { process, kind, function, key, value, error } => {
                self.order.try_reserve(2).map_err(|_| Fault::no_memory(place))?;
                self.note_time(kind, time, place);
                let caller = if process.is_nil() { NOBODY } else { self.client(process) };
                if kind == Kind::Invoke {
                    let client = self.or_new(caller);
                    self.note_overlap(caller, place);
                    self.invocations += 1;
                    let operation = self.begin(client, at, place, function, key, value)?;
                    let (begun, after) = (self.order.len(), self.latest_invoked);
                    self.order.push(((self.records, false), operation, true));
                    let flight = Flight { operation, begun, id, invoked_again: None, invoked: time, after };
                    self.in_flight.entry(caller).or_default().push(flight);
                    return Ok(());
                }
                let end =
                    End { place, id: id.as_ref(), function: &function, key: key.as_ref(), value: &value };
                let index = match self.ended_operation(caller, &end)? {
                    Some(flight) => {
                        // If the invocation was repeated, it had not been given up. Either response
                        // may belong to either invocation.
                        flight.invoked_again.inspect(|again| self.doubt(&[flight.begun, *again], &end));
                        self.compare_times(&flight, time, place);
                        flight.operation
                    }
                    None => self.late(caller, place, function, key, &value)?,
                };
                self.operations[index].ending = match kind {
                    Kind::Ok => Ending::Returned { at, value, place },
                    Kind::Fail => Ending::Failed { at, error, value },
                    Kind::Invoke | Kind::Info => Ending::Unknown { at: Some(at), error },
                };
                self.order.push(((self.records, false), index, false));
                if self.invocations == 0 {
                    self.ended.insert(self.operations[index].client, (self.records, at));
                }
            }
        }
        Ok(())
    }

    /// Whether each process has waited for its responses, and the times agree with the records.
    pub fn is_orderly(&self) -> bool {
        self.overlaps.is_empty() && self.contradiction.is_none()
    }

    /// Two lines whose times cannot be explained by a clock that is read shortly before a line is
    /// written. If operations overlap by their times but never by their lines, both records of
    /// each were written together.
    pub fn contradiction(&self) -> Option<[u64; 2]> {
        self.contradiction.or(self.swapped.filter(|_| !self.has_concurrency && !self.has_no_times))
    }

    /// Notes if the time of a record and its place disagree on whether two operations overlap.
    fn note_time(&mut self, kind: Kind, time: Option<Duration>, place: Place) {
        let is_invocation = kind == Kind::Invoke;
        self.has_concurrency |= std::mem::replace(&mut self.was_invocation, is_invocation) && is_invocation;
        // The end of an operation whose outcome is unknown orders nothing.
        let Some(time) = time.filter(|_| kind != Kind::Info) else { return };
        let [own, other] = [is_invocation, !is_invocation].map(usize::from);
        if let Some((_, line)) = self.latest_times[other].filter(|(latest, _)| time < *latest) {
            self.swapped.get_or_insert([line, place.line]);
        }
        self.latest_times[own] = self.latest_times[own].max(Some((time, place.line)));
    }

    /// Notes that a process invokes before it got a response.
    fn note_overlap(&mut self, caller: Client, place: Place) {
        let last = self.in_flight.get(&caller).and_then(|waiting| waiting.last());
        let Some(last) = last.filter(|_| caller != NOBODY) else { return };
        let other = &self.operations[last.operation];
        let (name, function, line) = (self.name(caller), &other.function, other.place.line);
        let found =
            format!("another invocation of process {name}, whose {function} of line {line} has not ended");
        let fault = Fault::new(place, "one operation of a process at a time", found);
        // Ids distinguish operations in any case.
        self.overlaps.entry(caller).or_insert(last.id.is_none().then_some(fault));
    }

    fn begin(
        &mut self,
        client: Client,
        at: Duration,
        place: Place,
        function: Arc<str>,
        key: Option<Datum>,
        argument: Datum,
    ) -> Result<usize, Fault> {
        if self.operations.len() == OPERATIONS_MAX {
            return Err(Fault::new(place, format!("at most {OPERATIONS_MAX} operations"), "one more"));
        }
        self.operations.try_reserve(1).map_err(|_| Fault::no_memory(place))?;
        let ending = Ending::Unknown { at: None, error: None };
        self.operations.push(Operation { client, function, key, argument, invoked: at, place, ending });
        Ok(self.operations.len() - 1)
    }

    /// An operation of a history without invocations, known only by its response.
    fn late(
        &mut self,
        caller: Client,
        place: Place,
        function: Arc<str>,
        key: Option<Datum>,
        value: &Datum,
    ) -> Result<usize, Fault> {
        if self.invocations > 0 || function.is_empty() {
            let found = format!("the end of one that process {} never began", self.name(caller));
            return Err(Fault::new(place, "the end of an operation in flight", found));
        }
        let client = self.or_new(caller);
        let (after, at) = self.ended.get(&client).copied().unwrap_or_default();
        let index = self.begin(client, at, place, function, key, value.clone())?;
        self.order.push(((after, true), index, true));
        Ok(index)
    }

    /// The operation in flight that this response completes, if there is one.
    fn ended_operation(&mut self, caller: Client, end: &End<'_>) -> Result<Option<Flight>, Fault> {
        if let Some(flights) = self.in_flight.get_mut(&caller)
            && let [flight] = flights.as_slice()
            && caller != NOBODY
        {
            let invocation = &self.operations[flight.operation];
            let is_other = end.id.is_some() && flight.id.is_some() && end.id != flight.id.as_ref();
            let found = end.contradicts(invocation).or(is_other.then(|| "the end of another one".to_owned()));
            if let Some(found) = found {
                let expected =
                    format!("the end of the {} of line {}", invocation.function, invocation.place.line);
                return Err(Fault::new(end.place, expected, found));
            }
            return Ok(flights.pop());
        }
        let mut fitting = self.fitting(caller, end);
        if fitting.is_empty() && caller != NOBODY {
            // The invocation had no process.
            fitting = self.fitting(NOBODY, end);
        } else if fitting.is_empty() {
            // The response has no process.
            fitting = self.in_flight.keys().flat_map(|&caller| self.fitting(caller, end)).collect();
        }
        if fitting.iter().any(|found| found.is_certain) {
            fitting.retain(|found| found.is_certain);
        }
        let Some(chosen) = self.choose(&fitting, end)? else { return Ok(None) };
        if self.in_flight[&chosen.caller].len() > 1
            && let Some(overlap) = self.overlaps.get_mut(&chosen.caller)
        {
            // The overlap was intended, since the response identifies its invocation.
            *overlap = None;
        }
        Ok(self.in_flight.get_mut(&chosen.caller).map(|flights| flights.remove(chosen.index)))
    }

    /// The operations in flight of one process that this response can complete.
    fn fitting(&self, caller: Client, end: &End<'_>) -> Vec<Fitting> {
        let flights = self.in_flight.get(&caller).map_or(&[][..], Vec::as_slice);
        let fitting = |(index, flight): (usize, &Flight)| {
            let invocation = &self.operations[flight.operation];
            if let (Some(one), Some(other)) = (&flight.id, end.id) {
                return (one == other).then_some(Fitting { caller, index, is_certain: true });
            }
            if end.contradicts(invocation).is_some() || end.is_of_other_value(invocation) {
                return None;
            }
            let parts = |value: &Datum| value.as_list().map(<[Datum]>::len);
            let is_whole = parts(&invocation.argument) == parts(end.value);
            // A value alone may be the result of a read.
            let is_named = !end.function.is_empty() || parts(end.value).is_some();
            let is_certain = is_named
                && is_whole
                && !invocation.argument.is_nil()
                && repeats(&invocation.argument, end.value);
            Some(Fitting { caller, index, is_certain })
        };
        flights.iter().enumerate().filter_map(fitting).collect()
    }

    /// Chooses which of several operations in flight completes.
    fn choose(&mut self, fitting: &[Fitting], end: &End<'_>) -> Result<Option<Fitting>, Fault> {
        let (Some(&first), Some(&last)) = (fitting.first(), fitting.last()) else { return Ok(None) };
        if fitting.len() == 1 {
            return Ok(Some(first));
        }
        let flight = |found: &Fitting| &self.in_flight[&found.caller][found.index];
        let invocation = |found: &Fitting| &self.operations[flight(found).operation];
        let one = invocation(&first);
        let is_same = |other: &Operation| {
            (&other.function, &other.key, &other.argument) == (&one.function, &one.key, &one.argument)
        };
        if let Some(other) = fitting.iter().map(invocation).find(|other| !is_same(other)) {
            let found = format!(
                "one that may end the {} of line {} or the {} of line {}",
                one.function, one.place.line, other.function, other.place.line
            );
            let expected = "an answer that names its invocation by `process`, `id`, or `key` and `value`";
            let overlap = self.overlaps.remove(&first.caller).flatten();
            return Err(overlap.unwrap_or_else(|| Fault::new(end.place, expected, found)));
        }
        let begun: Vec<usize> = fitting.iter().map(|found| flight(found).begun).collect();
        if first.caller == NOBODY || first.caller != last.caller {
            self.doubt(&begun, end);
            return Ok(Some(first));
        }
        // The process has given up its earlier invocation, unless a response to that arrives too.
        let flights = self.in_flight.get_mut(&first.caller).expect("it has some");
        for found in &fitting[..fitting.len() - 1] {
            flights[found.index].invoked_again.get_or_insert(begun[begun.len() - 1]);
        }
        Ok(Some(last))
    }

    /// Notes that identical operations, given by the positions of their invocations, may have been
    /// invoked in any order.
    fn doubt(&mut self, begun: &[usize], end: &End<'_>) {
        let times = begun.iter().flat_map(|place| {
            let (position, operation, _) = self.order[*place];
            let own = (position, self.operations[operation].invoked);
            self.doubts.get(place).copied().unwrap_or([own, own])
        });
        let all: Vec<(Position, Duration)> = times.collect();
        let (Some(&earliest), Some(&latest)) = (all.iter().min(), all.iter().max()) else { return };
        self.doubts.extend(begun.iter().map(|&place| (place, [earliest, latest])));
        let [one, other] = [begun[0], begun[1]].map(|index| self.operations[self.order[index].1].place.line);
        let line = end.place.line;
        self.doubt.get_or_insert_with(|| {
            format!(
                "the answer of line {line} may belong to line {one} or to line {other}, which are equal; a \
                 `process` or an `id` on each line would decide it"
            )
        });
    }

    /// Checks whether by the times this operation had completed before the invocation of one that
    /// was in fact completed earlier.
    fn compare_times(&mut self, flight: &Flight, time: Option<Duration>, place: Place) {
        let Some(time) = time else { return };
        if let Some((_, line)) = flight.after.filter(|(invocation, _)| time < *invocation) {
            self.contradiction.get_or_insert([line, place.line]);
        }
        if let Some(invocation) = flight
            .invoked
            .filter(|invocation| self.latest_invoked.is_none_or(|(latest, _)| latest < *invocation))
        {
            self.latest_invoked = Some((invocation, self.operations[flight.operation].place.line));
        }
    }

    /// The client, or a new one for an operation without a process: each may belong to any client.
    fn or_new(&mut self, client: Client) -> Client {
        self.nobodies += u64::from(client == NOBODY);
        if client == NOBODY { Client(NOBODY_FROM + self.nobodies) } else { client }
    }

    fn client(&mut self, process: Datum) -> Client {
        if let Some(number) = process.as_unsigned().filter(|&number| number < NAMED_FROM) {
            return Client(number);
        }
        if let Some(client) = self.numbers.get(&process) {
            return *client;
        }
        // A numbered process keeps its number, even if it is quoted. Named ones get numbers that no
        // process has.
        let number = process.as_name().and_then(|name| name.parse().ok());
        let number = number.filter(|&number| number < NAMED_FROM);
        let client = number.map_or(Client(NAMED_FROM + self.numbers.len() as u64), Client);
        self.numbers.insert(process, client);
        client
    }

    fn name(&self, client: Client) -> String {
        if client.0 >= NOBODY_FROM {
            return "?".to_owned();
        }
        let named = self.numbers.iter().find(|(_, number)| **number == client);
        named.map_or_else(|| client.0.to_string(), |(process, _)| process.to_string())
    }

    /// The finished log.
    pub fn finish(mut self, format: Format, header: Header) -> Result<Log, Fault> {
        self.operations.iter_mut().for_each(objects::nest_keyed_swap);
        // Only the caller knows what follows from a contradiction.
        let swapped = self.swapped.filter(|_| !self.has_no_times && self.contradiction().is_none());
        let overlapping: Vec<Client> = self.overlaps.keys().copied().collect();
        if let Some(fault) = self.overlaps.into_values().flatten().min_by_key(|fault| fault.place) {
            return Err(fault);
        }
        let named = self.numbers.into_iter().filter(|(_, client)| client.0 >= NAMED_FROM);
        let mut log = Log {
            format,
            header,
            operations: self.operations,
            faults: self.disturbances.finish(),
            clients: named.map(|(process, client)| (client, process.to_string())).collect(),
            is_timed: !self.has_no_times && self.records > 0,
            order: Vec::new(),
            remarks: Vec::from_iter(swapped.map(times_do_not_count)),
            others: Vec::new(),
            origin: Origin::default(),
        };
        let Some(doubt) = self.doubt else {
            log.order = in_order(self.order);
            sessions::divide(&mut log, &overlapping);
            return Ok(log);
        };
        let mut other = log.clone();
        for (log, bound) in [(&mut other, 0), (&mut log, 1)] {
            let mut order = self.order.clone();
            for (&place, doubt) in &self.doubts {
                let (position, at) = doubt[bound];
                order[place].0 = position;
                log.operations[order[place].1].invoked = at;
            }
            log.order = in_order(order);
            sessions::divide(log, &overlapping);
        }
        log.others.push(Other { doubt, is_of_time: true, log: other });
        Ok(log)
    }
}

/// The remark that two lines have kept their order, though their times give another.
pub(super) fn times_do_not_count([one, other]: [u64; 2]) -> String {
    format!(
        "Lines {one} and {other} stand in another order than their times say, and the times do not count. To judge \
         by the times, sort the lines by them and leave out any indices."
    )
}

/// The ends of operations, sorted by position.
fn in_order(mut order: Vec<(Position, usize, bool)>) -> Vec<(usize, bool)> {
    order.sort_by_key(|(position, _, _)| *position);
    order.into_iter().map(|(_, index, is_invocation)| (index, is_invocation)).collect()
}

/// An operation in flight that a response may complete.
#[derive(Clone, Copy, Debug)]
struct Fitting {
    caller: Client,
    /// Its index among those of its process.
    index: usize,
    /// Whether the id or the value confirms the match.
    is_certain: bool,
}

/// A response as it was recorded.
struct End<'a> {
    place: Place,
    id: Option<&'a Datum>,
    function: &'a str,
    key: Option<&'a Datum>,
    value: &'a Datum,
}

impl End<'_> {
    /// The operation that it completes instead, if it does not fit the invocation.
    fn contradicts(&self, invocation: &Operation) -> Option<String> {
        if !self.function.is_empty() && *self.function != *invocation.function {
            return Some(format!("the end of a {}", self.function));
        }
        match (self.key, &invocation.key) {
            (Some(key), Some(other)) if key != other => {
                Some(format!("the end of a {} of {key}", invocation.function))
            }
            _ => None,
        }
    }

    /// Whether it repeats a value other than the argument. A failed operation or a read has no
    /// value to repeat.
    fn is_of_other_value(&self, invocation: &Operation) -> bool {
        let is_alike = std::mem::discriminant(&invocation.argument) == std::mem::discriminant(self.value);
        let is_repeated =
            invocation.argument.as_list().is_some() || objects::is_repeated(&invocation.function);
        is_alike && is_repeated && !repeats(&invocation.argument, self.value)
    }
}

/// Whether a response contains the whole argument, in which `nil` stands for a value to be read.
fn repeats(argument: &Datum, answer: &Datum) -> bool {
    match (argument, answer) {
        (Datum::Nil, _) => true,
        (Datum::List(invocation), Datum::List(answered)) => {
            invocation.len() <= answered.len()
                && invocation
                    .iter()
                    .zip(answered.iter())
                    .all(|(invocation, answered)| repeats(invocation, answered))
        }
        _ => argument == answer,
    }
}
