//! [`TraceFile`]: the events of a run as JSON lines, with their logical clocks.
//!
//! A run continues although its trace cannot be written, so errors are ignored here. The sink
//! reports them; see [`TextWriter::finish`](super::TextWriter::finish).

use std::collections::BTreeMap;
use std::fmt;

use synod_machine::{
    Fate, Machine, Mono, NodeId, Observer, Record, SendId, TraceFault, TraceHeader, TraceInput, TraceStep,
    TraceVerdict, TraceWriter, View,
};

use crate::erased::Erased;
use crate::{Fault, FaultKind, Found, Run};

/// The facts of a trace that the world does not know.
#[derive(Clone, Copy, Debug, Default)]
pub struct TraceOptions<'a> {
    /// The machine's name.
    pub machine: &'a str,
    /// A title for people.
    pub title: Option<&'a str>,
    /// The names of the properties that the subject checks, for the verdict.
    pub properties: &'a [&'a str],
}

/// Lines are passed to the sink in pieces of about this size.
const PIECE_BYTES: usize = 8 << 10;
/// The most nodes of a trace with logical clocks, because each vector grows with the nodes.
const STAMPED_NODES_MAX: usize = 128;

pub(crate) struct TraceFile {
    out: Box<dyn fmt::Write>,
    writer: TraceWriter<String>,
    observer: Option<Observer>,
    properties: Vec<String>,
    /// The messages without a fate, each with the time at which it left if it was held.
    unsettled: BTreeMap<SendId, Option<Mono>>,
    /// The number of the next step.
    next_step: u64,
    /// The fate of the message that the next step receives. It is written after that step, which
    /// needs the sender's clock from the observer.
    delivery: Option<(Mono, SendId, Fate)>,
}

impl TraceFile {
    pub(crate) fn begin<M: Machine>(
        mut out: Box<dyn fmt::Write>,
        header: &TraceHeader<'_>,
        properties: &[&str],
    ) -> Result<Self, fmt::Error> {
        let mut writer = TraceWriter::begin_with_pictures(String::new(), header, M::PICTURES, M::SENTENCES)?;
        out.write_str(&std::mem::take(writer.sink()))?;
        Ok(TraceFile {
            out,
            writer,
            observer: (header.nodes.len() <= STAMPED_NODES_MAX)
                .then(|| Observer::new(header.nodes.iter().copied())),
            properties: properties.iter().map(|name| (*name).to_owned()).collect(),
            unsettled: BTreeMap::new(),
            next_step: 0,
            delivery: None,
        })
    }

    pub(super) fn step(
        &mut self,
        record: &Record<Erased>,
        kinds: &[&str],
        role: Option<char>,
        state: Option<View>,
    ) {
        let &Record { number, node, time, cause, ref input, ref effects, first_send } = record;
        let sends = || record.sends().map(|(id, ..)| id);
        let stamp = self.observer.as_mut().map(|observer| observer.stamp(node, cause, sends()));
        self.unsettled.extend(sends().map(|id| (id, None)));
        let (input, stamp) = (&TraceInput::of(input, cause), stamp.as_ref());
        let _ = self.writer.step(TraceStep {
            number,
            node,
            time,
            input,
            effects,
            first_send,
            kinds,
            role,
            state,
            stamp,
        });
        self.next_step = number + 1;
        if let Some((time, id, fate)) = self.delivery.take() {
            self.settle(time, id, &fate, None);
        }
        if self.writer.sink().len() >= PIECE_BYTES {
            self.flush();
        }
    }

    pub(super) fn released(&mut self, time: Mono, id: SendId) {
        self.unsettled.insert(id, Some(time));
    }

    pub(super) fn fate(&mut self, time: Mono, id: SendId, fate: &Fate, fault: Option<u64>) {
        let receiver = match fate {
            Fate::Delivered(step) => Some(step),
            Fate::Duplicated(steps) => steps.last(),
            _ => None,
        };
        if receiver.is_some_and(|step| *step >= self.next_step) {
            self.delivery = Some((time, id, fate.clone()));
        } else {
            self.settle(time, id, fate, fault);
        }
    }

    pub(super) fn world(&mut self, time: Mono, kind: &str, node: Option<NodeId>, what: &str) {
        let _ = self.writer.world(time, kind, node, what);
    }

    pub(super) fn fault(&mut self, time: Mono, kind: &str, what: &str, number: u64, fault: &Fault) {
        let groups = match &fault.what {
            FaultKind::Partition(groups) | FaultKind::Flap { groups, .. } => groups.clone(),
            FaultKind::Block { from, to } => vec![from.clone(), to.clone()],
            _ => Vec::new(),
        };
        let (name, line, nodes) = (fault.what.name().to_owned(), fault.to_string(), fault.what.nodes());
        let _ = self.writer.fault(time, kind, what, &TraceFault { number, kind: name, line, nodes, groups });
    }

    pub(super) fn end(mut self, run: &Run, focus: &[u64]) {
        // The messages of a step that violates a property have never reached the network.
        while let Some((&id, _)) = self.unsettled.first_key_value() {
            self.settle(Mono::from_start(run.simulated), id, &Fate::InFlight, None);
        }
        for broken in &run.broken_needs {
            let _ =
                self.writer.remark(&format!("This run breaks an assumption of the mechanism ({broken})."));
        }
        if let Some(reason) = &run.vacuous {
            let _ = self.writer.remark(&format!("This run proves nothing: {reason}."));
        }
        if let Some(clause) = run.exercised.blocked() {
            let _ = self.writer.blocked(&format!("{clause}."));
        }
        if run.found.is_some() || !self.properties.is_empty() {
            let verdict = self.verdict(run);
            let _ = self.writer.verdict(&verdict);
        }
        if !focus.is_empty() {
            let _ = self.writer.focus(focus);
        }
        let writer = std::mem::replace(&mut self.writer, TraceWriter::without_header(String::new()));
        let _ = writer.end(run.records, run.fingerprint).and_then(|rest| self.out.write_str(&rest));
    }

    fn verdict(&self, run: &Run) -> TraceVerdict {
        let mut verdict = TraceVerdict::default();
        if let Some(Found { violation, .. }) = &run.found {
            verdict.violated.push((violation.property.clone(), violation.sentence.clone()));
        }
        // A run ends at its first violation, so the other properties are unknown.
        let is_judged = run.found.is_none() && run.vacuous.is_none();
        for name in &self.properties {
            if is_judged && run.exercised.unjudged(name).is_none() {
                verdict.holds.push(name.clone());
            } else if verdict.violated.iter().all(|(violated, _)| violated != name) {
                verdict.unjudged.push(name.clone());
            }
        }
        verdict
    }

    fn settle(&mut self, time: Mono, id: SendId, fate: &Fate, fault: Option<u64>) {
        let left = self.unsettled.remove(&id).flatten();
        let _ = self.writer.fate_with(id, time, fate, left, fault);
        self.observer.iter_mut().for_each(|observer| observer.settled(id));
    }

    fn flush(&mut self) {
        let _ = self.out.write_str(self.writer.sink());
        self.writer.sink().clear();
    }
}

/// A world may be dropped before its run ends.
impl Drop for TraceFile {
    fn drop(&mut self) {
        self.flush();
    }
}
