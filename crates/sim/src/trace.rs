//! The trace of a run: its last events in memory, for diagrams and timelines, and all of them as
//! JSON lines.
//!
//! Both are off unless requested, so that a hunt neither copies nor formats records.

use std::collections::VecDeque;
use std::fmt;
use std::io;

use synod_machine::{Fate, Machine, Mono, NodeId, Observer, Record, SendId, TraceWriter, View};

use crate::erased::Erased;

/// One event of a trace.
pub enum TraceEvent<M: Machine> {
    /// A machine took a step.
    Record {
        /// The step.
        record: Record<M>,
        /// The node's role after the step; see [`crate::Subject::role`].
        role: char,
        /// The kinds of the messages it sent; see [`crate::Subject::message_kind`].
        kinds: Vec<&'static str>,
        /// The machine's state after the step, if states are kept; see
        /// [`crate::World::keep_states`].
        state: View,
    },
    /// A message was delivered or lost.
    Fate {
        /// True time.
        time: Mono,
        /// The message.
        id: SendId,
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// Its fate.
        fate: Fate,
    },
    /// The world did something.
    World {
        /// True time.
        time: Mono,
        /// The node, if only one is affected.
        node: Option<NodeId>,
        /// The kind of event: `crash`, `start`, `fault` and others.
        kind: &'static str,
        /// A description.
        what: String,
    },
}

/// The sink of a trace.
pub(crate) struct Out(pub Box<dyn fmt::Write>);

impl fmt::Write for Out {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write_str(text)
    }
}

/// Writes all events of a run to a sink, and collects those that the world keeps in memory.
#[derive(Default)]
pub(crate) struct Tracer {
    pub events_max: usize,
    pub states: bool,
    /// Fates and events of the world that have not been moved into the typed list yet.
    fresh: Vec<TraceEvent<Erased>>,
    writer: Option<(TraceWriter<Out>, Observer)>,
}

impl Tracer {
    pub(crate) fn write_to(&mut self, writer: TraceWriter<Out>, observer: Observer) {
        self.writer = Some((writer, observer));
    }

    #[inline]
    pub(crate) fn active(&self) -> bool {
        self.events_max > 0 || self.writer.is_some()
    }

    /// Writes a record to the sink, if there is one.
    pub(crate) fn write(&mut self, record: &dyn Fn() -> Record<Erased>) {
        if let Some((writer, observer)) = &mut self.writer {
            let record = record();
            let stamp = observer.stamp(record.node, record.cause, record.sends().map(|(id, _, _)| id));
            ignore_error(writer.record(&record, Some(&stamp)));
        }
    }

    pub(crate) fn fate(&mut self, time: Mono, id: SendId, (from, to): (NodeId, NodeId), fate: &Fate) {
        if let Some((writer, observer)) = &mut self.writer {
            ignore_error(writer.fate(id, time, fate));
            observer.settled(id);
        }
        if self.events_max > 0 {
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
        if let Some((writer, _)) = &mut self.writer {
            ignore_error(writer.world(time, kind, node, &what.to_string()));
        }
        if self.events_max > 0 {
            self.fresh.push(TraceEvent::World { time, node, kind, what: what.to_string() });
        }
    }

    pub(crate) fn end(&mut self, records: u64, fingerprint: u64) {
        if let Some((writer, _)) = self.writer.take() {
            drop(writer.end(records, fingerprint));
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
            events.pop_front();
        }
    }
}

/// A run continues although its trace cannot be written. [`TextWriter::finish`] reports the error.
fn ignore_error(_: fmt::Result) {}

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
