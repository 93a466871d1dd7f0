//! The trace of a run: its last events in memory, for diagrams and timelines, and all of them as
//! JSON lines.
//!
//! Both are off unless requested, so that a hunt neither copies nor formats records.

mod faults;
mod file;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io;

use synod_machine::{Fate, Loss, Machine, Mono, NodeId, Record, RequestId, SendId, View};

use faults::OpenFaults;
pub(crate) use file::TraceFile;
pub use file::TraceOptions;

use crate::erased::Erased;
use crate::{Fault, Run, TraceEvent};

/// Writes all events of a run to a sink, and collects those that the world keeps in memory.
#[derive(Default)]
pub(crate) struct Tracer {
    pub events_max: usize,
    pub states: bool,
    /// The number of the fault that dropped each message, for the fates in memory.
    pub dropped_by: BTreeMap<SendId, u64>,
    /// The requests that show the run's violation.
    pub witness: Vec<RequestId>,
    /// Fates and events of the world that have not been moved into the typed list yet.
    fresh: Vec<TraceEvent<Erased>>,
    faults: OpenFaults,
    file: Option<TraceFile>,
}

impl Tracer {
    pub(crate) fn write_to(&mut self, file: TraceFile) {
        self.file = Some(file);
    }

    #[inline]
    pub(crate) fn active(&self) -> bool {
        self.events_max > 0 || self.writes()
    }

    #[inline]
    pub(crate) fn writes(&self) -> bool {
        self.file.is_some()
    }

    /// Writes a step to the sink, if there is one.
    pub(crate) fn write(
        &mut self,
        record: &Record<Erased>,
        kinds: &[&str],
        role: Option<char>,
        state: Option<View>,
    ) {
        self.write_ends(record.time);
        if let Some(file) = &mut self.file {
            file.step(record, kinds, role, state);
        }
    }

    /// A message that was held leaves its node.
    #[inline]
    pub(crate) fn released(&mut self, time: Mono, id: SendId) {
        if let Some(file) = &mut self.file {
            file.released(time, id);
        }
    }

    pub(crate) fn fate(
        &mut self,
        time: Mono,
        id: SendId,
        link: (NodeId, NodeId),
        fate: &Fate,
        fault: Option<u64>,
    ) {
        let (from, to) = link;
        let fault = match fate {
            Fate::Dropped(Loss::NeverLeft) => self.faults.stopped(from),
            Fate::Dropped(Loss::ReceiverDown) => self.faults.stopped(to),
            _ => fault,
        };
        self.write_ends(time);
        if let Some(file) = &mut self.file {
            file.fate(time, id, fate, fault);
        }
        if let Some(fault) = fault {
            self.faults.dropped(time, fault);
        }
        if self.events_max > 0 {
            self.dropped_by.extend(fault.map(|fault| (id, fault)));
            self.fresh.push(TraceEvent::Fate { time, id, from, to, fate: fate.clone() });
        }
    }

    pub(crate) fn world(
        &mut self,
        time: Mono,
        kind: &'static str,
        node: Option<NodeId>,
        what: fmt::Arguments<'_>,
    ) {
        if !self.active() {
            return;
        }
        let what = what.to_string();
        self.faults.observe(time, kind, node);
        self.write_ends(time);
        if let Some(file) = &mut self.file {
            file.world(time, kind, node, &what);
        }
        self.keep_world(time, kind, node, what);
    }

    /// A fault begins.
    pub(crate) fn fault(&mut self, time: Mono, number: u64, fault: &Fault) {
        if !self.active() {
            return;
        }
        // Without the time, which diagrams show on the left.
        let what = format!("f{number} {}", fault.to_string().splitn(3, ' ').nth(2).unwrap_or_default());
        self.write_ends(time);
        self.faults.begin(time, number, fault);
        if let Some(file) = &mut self.file {
            file.fault(time, "fault", &what, number, fault);
        }
        self.keep_world(time, "fault", fault.what.node(), what);
    }

    /// The fault that has just begun changes nothing, as a crash of a node that is down.
    pub(crate) fn fault_without_effect(&mut self, time: Mono, number: u64) {
        self.faults.end(time, number);
    }

    /// The time of a fault of the network is over.
    pub(crate) fn fault_end(&mut self, time: Mono, number: u64, fault: &Fault) {
        if self.active() {
            self.faults.end(time, number);
            self.keep_world(time, "fault end", None, ending(number, fault));
        }
    }

    /// Names the `drop` faults that have met no message, because they seem to have been survived.
    pub(crate) fn note_idle_drops(&mut self, time: Mono) {
        for (number, what) in self.faults.take_idle_drops() {
            self.world(time, "note", None, format_args!("f{number} {what} has met no message"));
        }
    }

    /// Writes the last lines. `focus` has the steps that the run's violation is about.
    pub(crate) fn end(&mut self, run: &Run, focus: &[u64]) {
        self.write_ends(Mono::from_start(run.simulated));
        if let Some(file) = self.file.take() {
            file.end(run, focus);
        }
    }

    fn keep_world(&mut self, time: Mono, kind: &'static str, node: Option<NodeId>, what: String) {
        if self.events_max > 0 {
            self.fresh.push(TraceEvent::World { time, node, kind, what });
        }
    }

    /// Writes the ends of the faults that are over by `now`.
    fn write_ends(&mut self, now: Mono) {
        while let Some((time, number, fault)) = self.faults.take_ended(now) {
            if let Some(file) = &mut self.file {
                file.fault(time, "fault end", &ending(number, &fault), number, &fault);
            }
        }
    }

    /// Appends the fresh events to `events`, and drops the oldest ones beyond the limit.
    pub(crate) fn move_to<M: Machine>(&mut self, events: &mut VecDeque<TraceEvent<M>>) {
        for event in self.fresh.drain(..) {
            events.push_back(match event {
                TraceEvent::Fate { time, id, from, to, fate } => {
                    TraceEvent::Fate { time, id, from, to, fate }
                }
                TraceEvent::World { time, node, kind, what } => TraceEvent::World { time, node, kind, what },
                TraceEvent::Record { .. } => unreachable!("the world adds records to its list itself"),
            });
        }
        while events.len() > self.events_max {
            if let Some(TraceEvent::Fate { id, .. }) = events.pop_front() {
                self.dropped_by.remove(&id);
            }
        }
    }
}

fn ending(number: u64, fault: &Fault) -> String {
    format!("f{number} {} ends", fault.what)
}

/// Writes a trace to a file: adapts an [`io::Write`] to [`fmt::Write`], and keeps its first error.
pub struct TextWriter<W> {
    out: W,
    error: Option<io::Error>,
}

impl<W: io::Write> TextWriter<W> {
    /// Writes to `out`, which should be buffered.
    pub fn new(out: W) -> Self {
        TextWriter { out, error: None }
    }

    /// Flushes. Returns the first error of any write.
    pub fn finish(mut self) -> io::Result<W> {
        match self.error {
            Some(error) => Err(error),
            None => self.out.flush().map(|()| self.out),
        }
    }
}

impl<W: io::Write> fmt::Write for TextWriter<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.error.is_some() {
            return Err(fmt::Error);
        }
        self.out.write_all(text.as_bytes()).map_err(|error| {
            self.error = Some(error);
            fmt::Error
        })
    }
}
