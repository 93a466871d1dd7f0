//! Finds the order of the events of a file.
//!
//! The lines are in event order if one observer wrote them as the events happened. But a file may
//! be two logs, one after the other, or be sorted by response. Then its indices or times give the
//! order. So three sources are compared: the order of the lines, a number that is unique on each
//! line, and times, if every record has one.
//!
//! If they agree, that is the order. (A clock is read a moment before its line is written, so times
//! that go back are no contradiction, unless by them an operation had completed before another one
//! that precedes it was invoked, or operations overlap that never do by the lines.) An order in
//! which a response precedes its invocation is discarded. So is one that the other two contradict,
//! with a remark. If two orders are left that contradict each other, either may be right, and a
//! verdict has to hold for both ([`Log::others`]).
//!
//! A number or an id that an invocation shares with its response pairs the two. If one map
//! describes a whole operation, only times give an order. Simultaneous events are ordered only
//! within a process, which runs one operation at a time.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use super::Format;
use super::builder::Builder;
use super::datum::Datum;
use super::entry::Entry;
use super::error::Fault;
use super::header::Header;
use super::log::{Log, Other};
use super::record::What;
use super::simultaneous;
use super::timestamp::Timestamp;

/// The records of a file, to be sorted.
pub(super) struct EventOrder {
    format: Format,
    entries: Vec<Entry>,
    /// Whether whole numbers are seconds.
    are_seconds: bool,
    /// The start of the run, subtracted from times that count from 1970.
    began: i64,
    /// Whether each record has a number of its own; whether each has a time.
    are_numbered: bool,
    are_timed: bool,
    remarks: Vec<String>,
}

/// The source of the records' order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    Lines,
    Indices,
    Times,
}

/// A log in one of the orders, and two lines whose times contradict it.
type Built = (Log, Option<[u64; 2]>);

/// Times above this, in nanoseconds, count from 1970: no run lasts a year.
pub(super) const RUN_MAX: i64 = 365 * 24 * 3_600 * 1_000_000_000;

impl EventOrder {
    /// Collects the records' information about their order.
    ///
    /// # Errors
    /// Two records are equal, and have neither a time nor an index.
    pub fn new(format: Format, entries: Vec<Entry>) -> Result<Self, Fault> {
        let times = || entries.iter().filter_map(|entry| entry.time);
        let are_seconds = times().any(Timestamp::tells_seconds);
        let first = times().map(|time| time.nanoseconds(are_seconds)).min().unwrap_or_default();
        let are_timed = entries.iter().all(|entry| entry.time.is_some());
        let mut order = Self {
            are_seconds,
            began: if first > RUN_MAX { first } else { 0 },
            are_numbered: false,
            are_timed,
            remarks: Vec::new(),
            format,
            entries,
        };
        order.drop_repeated()?;
        order.sort_out_ids();
        if let Some(without) = order.entries.iter().find(|entry| entry.time.is_none() && !are_timed)
            && order.entries.iter().any(|entry| entry.time.is_some())
        {
            let line = without.place.line;
            order.remarks.push(format!("The times are not used, since line {line} has none."));
        }
        Ok(order)
    }

    /// Returns the log, or the fault in the file.
    pub fn finish(mut self) -> Result<Log, Fault> {
        let are_whole = self.entries.iter().any(Entry::is_of_whole);
        let mut log = match self.rival() {
            _ if are_whole => self.by_times_alone()?,
            None => {
                let mut entries = std::mem::take(&mut self.entries).into_iter();
                self.pair(&mut entries)?.0
            }
            Some(rival) => self.choose(rival)?,
        };
        log.remarks.extend(self.remarks);
        Ok(log)
    }

    /// Drops records that occur twice, with the same time or number.
    fn drop_repeated(&mut self) -> Result<(), Fault> {
        let is_marked = |entry: &Entry| entry.time.is_some() || entry.index.is_some() || entry.id.is_some();
        let is_same = |one: &Entry, other: &Entry| {
            (one.time, one.index, &one.id, &one.what) == (other.time, other.index, &other.id, &other.what)
        };
        let twice =
            self.entries.windows(2).find(|pair| pair[1].process().is_some() && is_same(&pair[0], &pair[1]));
        if let Some(pair) = twice.filter(|pair| !is_marked(&pair[1]) && pair[1].is_invocation()) {
            let found = format!("the same as in line {}", pair[0].place.line);
            return Err(Fault::new(pair[1].place, "a `time` or an `index` on lines that stand twice", found));
        }
        // Duplicates are neighbours, unless the lines are out of order somewhere.
        let rises = self.entries.is_sorted_by(|one, other| (one.index, one.time) < (other.index, other.time));
        if twice.is_none() && rises {
            return Ok(());
        }
        let mut seen = HashSet::new();
        let is_repeated: Vec<bool> = (self.entries.iter())
            .map(|entry| {
                let is_identified = is_marked(entry) && entry.process().is_some();
                let id = entry.id.as_ref().filter(|_| !entry.is_of_whole());
                is_identified && !seen.insert((entry.time, entry.index, id, &entry.what))
            })
            .collect();
        let lines = self.entries.iter().zip(&is_repeated).filter(|(_, is_repeated)| **is_repeated);
        let count = lines.clone().count();
        if let Some((first, _)) = lines.min_by_key(|(entry, _)| entry.place) {
            let others = match count {
                1 => " repeats an earlier one, and does not count".to_owned(),
                _ => format!(" and {} others repeat earlier ones, and do not count", count - 1),
            };
            self.remarks.push(format!("Line {}{others}.", first.place.line));
            let mut is_repeated = is_repeated.into_iter();
            self.entries.retain(|_| !is_repeated.next().unwrap_or_default());
        }
        Ok(())
    }

    /// Finds out whether indices and ids number lines, operations or processes, and ignores those
    /// that do neither.
    fn sort_out_ids(&mut self) {
        if self.entries.iter().any(Entry::is_of_whole) {
            return;
        }
        let clients = || self.entries.iter().filter(|entry| entry.is_client());
        let use_of = |name: &dyn Fn(&Entry) -> Option<Datum>| {
            Use::of(clients().map(|entry| (name(entry), entry.is_invocation())))
        };
        let by_id = use_of(&|entry| entry.id.clone());
        let rises = self.entries.iter().all(|entry| entry.index.is_some())
            && self.entries.is_sorted_by(|one, other| one.index < other.index);
        let by_index = if rises { Use::Lines } else { use_of(&|entry| entry.index.map(Datum::Integer)) };
        let has_processes = clients().any(|entry| entry.process().is_some());
        // Without indices, an id on each line serves as an index if the ids increase.
        let are_ids_numbers = by_id == Use::Lines
            && by_index == Use::Nothing
            && self.entries.iter().all(|entry| entry.id.as_ref().is_some_and(|id| id.as_integer().is_some()));
        self.are_numbered = by_index == Use::Lines || are_ids_numbers;
        for entry in &mut self.entries {
            let id = entry.id.take();
            match by_id {
                Use::Lines if are_ids_numbers => entry.index = id.and_then(|id| id.as_integer()),
                Use::Operations => entry.id = id,
                Use::Processes if !has_processes => {
                    if let What::Client { process, .. } = &mut entry.what {
                        *process = id.unwrap_or_default();
                    }
                }
                _ => {}
            }
            if by_index == Use::Operations && by_id != Use::Operations {
                entry.id = entry.index.map(Datum::Integer);
            }
            if !self.are_numbered {
                entry.index = None;
            }
        }
    }

    /// An order that differs from that of the lines, if there is one. Indices are better evidence
    /// than times.
    fn rival(&self) -> Option<Basis> {
        let rises = |basis| self.first_descent(basis).is_none();
        match (self.are_numbered, self.are_timed) {
            (true, _) if !rises(Basis::Indices) => Some(Basis::Indices),
            (_, true) if !rises(Basis::Times) => Some(Basis::Times),
            _ => None,
        }
    }

    /// The first two lines that are swapped in an order.
    fn first_descent(&self, basis: Basis) -> Option<[u64; 2]> {
        let pair =
            self.entries.windows(2).find(|pair| self.rank(basis, &pair[1]) < self.rank(basis, &pair[0]))?;
        Some([pair[0].place.line, pair[1].place.line])
    }

    fn rank(&self, basis: Basis, entry: &Entry) -> i64 {
        match basis {
            Basis::Lines => 0,
            Basis::Indices => entry.index.unwrap_or_default(),
            Basis::Times => self.nanoseconds(entry).unwrap_or_default(),
        }
    }

    fn nanoseconds(&self, entry: &Entry) -> Option<i64> {
        Some(entry.time?.nanoseconds(self.are_seconds) - self.began)
    }

    /// Decides between the order of the lines and another.
    fn choose(&mut self, rival: Basis) -> Result<Log, Fault> {
        let lines = self.build(Basis::Lines);
        if let (Basis::Times, Ok((_, contradiction))) = (rival, &lines)
            && (contradiction.is_none() || self.are_numbered)
        {
            // The indices, if there are any, agree with the order of the lines.
            if let Some(lines) = *contradiction {
                self.remark(rival, lines);
            }
            return lines.map(|(log, _)| log);
        }
        let descent = self.first_descent(rival).expect("the two orders differ");
        let other = self.build(rival);
        // Whether the times support one order and contradict the other.
        let is_backed = |one: &Built, other: &Built| {
            rival == Basis::Indices && self.are_timed && one.1.is_none() && other.1.is_some()
        };
        match (lines, other) {
            (Ok(lines), Ok(other)) if is_backed(&lines, &other) == is_backed(&other, &lines) => {
                let ([one, two], names, mut log) = (descent, rival.name(), lines.0);
                let doubt = format!(
                    "lines {one} and {two} stand in another order than their {names} say; sort the lines, or \
                     leave the {names} out"
                );
                log.others.push(Other { doubt, is_of_time: false, log: other.0 });
                Ok(log)
            }
            (lines, Ok(other)) if lines.as_ref().ok().is_none_or(|lines| is_backed(&other, lines)) => {
                self.remark(Basis::Lines, descent);
                Ok(other.0)
            }
            (lines, _) => {
                self.remark(rival, descent);
                lines.map(|(log, _)| log)
            }
        }
    }

    /// Remarks which order was not used, with two lines that show the difference.
    fn remark(&mut self, unused: Basis, [one, other]: [u64; 2]) {
        let numbers = if self.are_numbered { Basis::Indices } else { Basis::Times };
        self.remarks.push(if unused == Basis::Lines {
            format!(
                "Lines {one} and {other} are out of order, so the order of the {} counts.",
                numbers.name()
            )
        } else {
            let names = unused.name();
            format!("The {names} of lines {one} and {other} contradict the order of the lines, which counts.")
        });
    }

    /// The log in one of the orders.
    fn build(&self, basis: Basis) -> Result<Built, Fault> {
        let ranks: Vec<i64> = self.entries.iter().map(|entry| self.rank(basis, entry)).collect();
        let mut order: Vec<usize> = (0..ranks.len()).collect();
        order.sort_by_key(|&index| ranks[index]);
        let tie = (basis == Basis::Times).then(|| simultaneous::arrange(&mut order, &self.entries, &ranks));
        let (mut log, contradiction) =
            self.pair(&mut order.into_iter().map(|index| self.entries[index].clone()))?;
        if let Some([one, other]) = tie.flatten() {
            let doubt = format!(
                "the operations of lines {one} and {other} end and begin at the same time, and the file does not \
                 say which came first; finer times would decide it"
            );
            log.others.push(Other { doubt, is_of_time: true, log: simultaneous::at_once(&log) });
        }
        Ok((log, contradiction.filter(|_| basis != Basis::Times)))
    }

    /// Pairs records that are in the order of events.
    fn pair(&self, entries: &mut dyn Iterator<Item = Entry>) -> Result<Built, Fault> {
        let mut builder = Builder::default();
        for entry in entries {
            // Elle's examples have negative times where none is known.
            let time =
                self.nanoseconds(&entry).map(|nanoseconds| Duration::from_nanos(nanoseconds.max(0) as u64));
            builder.take(entry, time)?;
        }
        let contradiction = builder.contradiction();
        Ok((builder.finish(self.format, Header::default())?, contradiction))
    }

    /// The log of a file whose records each describe a whole operation.
    fn by_times_alone(&mut self) -> Result<Log, Fault> {
        if let Some(end) = self.entries.iter().find(|entry| !entry.is_of_whole() && entry.is_client()) {
            let expected = "an operation with both its times, as others have";
            return Err(Fault::new(end.place, expected, "one end of an operation"));
        }
        self.check_units()?;
        // A process runs its operations one after another, whatever the order of the lines.
        let mut begun = BTreeMap::new();
        for entry in &self.entries {
            let time = self.rank(Basis::Times, entry);
            let times: &mut (i64, i64) = begun.entry(entry.id.clone()).or_insert((time, time));
            times.1 = time;
        }
        let times = |entry: &Entry| begun[&entry.id];
        let mut entries = std::mem::take(&mut self.entries);
        entries.sort_by_key(times);
        self.entries = entries;
        Ok(self.build(Basis::Times)?.0)
    }

    /// Rejects operations that are invoked in seconds and complete in nanoseconds, or the like:
    /// they would never seem to end.
    fn check_units(&self) -> Result<(), Fault> {
        let time =
            |entry: &Entry| entry.time.map(|time| time.nanoseconds(self.are_seconds)).unwrap_or_default();
        let ends = self.entries.iter().filter(|entry| entry.is_client() && !entry.is_invocation());
        let least = ends.map(|entry| (time(entry), entry.place)).min_by_key(|(time, _)| *time);
        let latest =
            self.entries.iter().filter(|entry| entry.is_invocation()).map(time).max().unwrap_or_default();
        // A process that invokes again has completed its previous operation.
        let mut named = HashSet::new();
        let mut processes =
            self.entries.iter().filter(|entry| entry.is_invocation()).filter_map(Entry::process);
        let is_again = processes.any(|process| !named.insert(process));
        match least {
            Some((end, place)) if is_again && latest > 0 && end / UNITS_APART > latest => {
                let expected = "the beginning and the end of an operation in one unit of time";
                Err(Fault::new(place, expected, format!("beginnings until {latest} and ends from {end} on")))
            }
            _ => Ok(()),
        }
    }
}

/// The thing that a number or a name on client records identifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    /// Each record has its own.
    Lines,
    /// An invocation shares it with its response.
    Operations,
    /// Several invocations have the same one.
    Processes,
    /// Some records have none.
    Nothing,
}

impl Use {
    /// Decides by the name of each record, and whether it is an invocation.
    fn of(names: impl Iterator<Item = (Option<Datum>, bool)>) -> Self {
        let mut counts: BTreeMap<Datum, [usize; 2]> = BTreeMap::new();
        for (name, is_invocation) in names {
            let Some(name) = name else { return Self::Nothing };
            counts.entry(name).or_default()[usize::from(is_invocation)] += 1;
        }
        if counts.is_empty() {
            Self::Nothing
        } else if counts.values().all(|count| count[0] + count[1] == 1) {
            Self::Lines
        } else if counts.values().all(|count| count[0] <= 1 && count[1] <= 1) {
            Self::Operations
        } else {
            Self::Processes
        }
    }
}

/// Two units of time differ by a factor of at least a thousand. Times of one run differ by less, or
/// one of them is 0.
const UNITS_APART: i64 = 500;

impl Basis {
    fn name(self) -> &'static str {
        match self {
            Self::Lines => "places",
            Self::Indices => "indices",
            Self::Times => "times",
        }
    }
}
