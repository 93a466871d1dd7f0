//! [`TraceWriter`]: writes records as JSON lines. `docs/build/trace.md` describes the format.
//!
//! All drivers use this writer, so that their traces have the same form. Messages, commands and
//! other values of a machine's own types are written in their `Debug` form, because a trace is
//! meant for people and tools. To repeat a run, use its seed.

mod json;
mod lines;

use alloc::collections::BTreeMap;
use core::fmt::{self, Display, Write};

use json::{DebugJson, Json, commas};
pub use lines::{TraceFault, TraceHeader, TraceInput, TraceStep, TraceVerdict};

use crate::{
    Effect, Fate, Loss, Machine, Mono, NodeId, Picture, Record, SendId, Sentence, Stamp, View, Weight,
};

/// Version of the format. It is raised when readers of the old one would misread the new one.
pub const TRACE_VERSION: u32 = 1;

/// Writes trace lines.
pub struct TraceWriter<W> {
    out: W,
    /// The role and the state that were last written for each node.
    nodes: BTreeMap<NodeId, (Option<char>, View)>,
}

impl<W: Write> TraceWriter<W> {
    /// Writes a header line without roles, names or a title.
    pub fn begin(out: W, machine: &str, seed: Option<u64>, nodes: &[NodeId]) -> Result<Self, fmt::Error> {
        Self::begin_with(out, &TraceHeader { machine, seed, nodes, ..TraceHeader::default() })
    }

    /// Writes the header line.
    pub fn begin_with(out: W, header: &TraceHeader<'_>) -> Result<Self, fmt::Error> {
        Self::begin_with_pictures(out, header, &[], &[])
    }

    /// Writes the header line, with a machine's pictures and sentences.
    pub fn begin_with_pictures(
        mut out: W,
        header: &TraceHeader<'_>,
        pictures: &[Picture],
        sentences: &[Sentence],
    ) -> Result<Self, fmt::Error> {
        let &TraceHeader { machine, seed, nodes, roles, names, title } = header;
        write!(out, "{{\"synod_trace\":{TRACE_VERSION},\"machine\":{}", Json(machine))?;
        if let Some(seed) = seed {
            // A string, because seeds use all 64 bits, and JSON numbers are only exact up to 53.
            write!(out, ",\"seed\":\"{seed}\"")?;
        }
        write!(out, ",\"nodes\":{}", ids(nodes))?;
        if !roles.is_empty() {
            let roles = roles.iter().map(|(letter, name)| {
                fmt::from_fn(move |f| write!(f, "{}:{}", Json(letter.encode_utf8(&mut [0; 4])), Json(name)))
            });
            write!(out, ",\"roles\":{{{}}}", commas(roles))?;
        }
        if !names.is_empty() {
            let names = names
                .iter()
                .map(|(node, name)| fmt::from_fn(move |f| write!(f, "\"{}\":{}", node.0, Json(name))));
            write!(out, ",\"names\":{{{}}}", commas(names))?;
        }
        if let Some(title) = title {
            write!(out, ",\"title\":{}", Json(title))?;
        }
        writeln!(out, "{}}}", picture_fields(pictures, sentences))?;
        Ok(Self::without_header(out))
    }

    /// A writer of lines that become part of another trace.
    pub fn without_header(out: W) -> Self {
        TraceWriter { out, nodes: BTreeMap::new() }
    }

    /// The sink, for example to take the lines that have been written so far.
    pub fn sink(&mut self) -> &mut W {
        &mut self.out
    }

    /// Writes a step without its role, its state and the kinds of its messages.
    pub fn record<M: Machine>(&mut self, record: &Record<M>, stamp: Option<&Stamp>) -> fmt::Result {
        let &Record { number, node, time, cause, ref input, ref effects, first_send } = record;
        let input = &TraceInput::of(input, cause);
        let (kinds, role, state) = (&[], None, None);
        self.step(TraceStep { number, node, time, input, effects, first_send, kinds, role, state, stamp })
    }

    /// Writes a step. Its weight follows from its input, its effects and the node's previous role.
    pub fn step<M: Machine>(&mut self, step: TraceStep<'_, M>) -> fmt::Result {
        let TraceStep { number, node, time, input, effects, first_send, kinds, role, state, stamp } = step;
        let (out, time) = (&mut self.out, nanos(time));
        write!(
            out,
            "{{\"e\":{number},\"t\":{time},\"n\":{},\"in\":{{\"k\":{}}},\"out\":[",
            node.0, input.json
        )?;
        let mut sends = (first_send.0..).zip(kinds.iter().copied().chain(core::iter::repeat("")));
        for (place, asked) in effects.iter().enumerate() {
            if place > 0 {
                out.write_char(',')?;
            }
            effect(out, asked, &mut sends)?;
        }
        out.write_char(']')?;
        let (last_role, last_state) = self.nodes.entry(node).or_default();
        let changes_role = !input.is_start && last_role.is_some() && role.is_some() && *last_role != role;
        if let Some(role) = role {
            write!(out, ",\"role\":{}", Json(role.encode_utf8(&mut [0; 4])))?;
            *last_role = Some(role);
        }
        if let Some(state) = state {
            changes(out, last_state, &state, input.is_start)?;
            *last_state = state;
        }
        match Weight::of_step(input.weight, effects, changes_role) {
            Weight::Plain => {}
            weight => write!(out, ",\"weight\":\"{}\"", weight.name())?,
        }
        if let Some(Stamp { lamport, vector }) = stamp {
            write!(out, ",\"lamport\":{lamport},\"vector\":{vector:?}")?;
        }
        out.write_str("}\n")
    }

    /// Writes the fate of a message.
    pub fn fate(&mut self, id: SendId, time: Mono, fate: &Fate) -> fmt::Result {
        self.fate_with(id, time, fate, None, None)
    }

    /// Writes the fate of a message, with the time at which it `left` if it was held, and the
    /// number of the `fault` that dropped it.
    pub fn fate_with(
        &mut self,
        id: SendId,
        time: Mono,
        fate: &Fate,
        left: Option<Mono>,
        fault: Option<u64>,
    ) -> fmt::Result {
        write!(self.out, "{{\"m\":{},\"t\":{},\"fate\":", id.0, nanos(time))?;
        match fate {
            Fate::Delivered(record) => write!(self.out, "\"delivered\",\"e\":{record}")?,
            Fate::Dropped(loss) => write!(self.out, "\"dropped\",\"by\":{}", Json(loss_name(*loss)))?,
            Fate::Blocked(fault) => write!(self.out, "\"blocked\",\"by\":\"f{fault}\"")?,
            Fate::Duplicated(records) => write!(self.out, "\"duplicated\",\"e\":{records:?}")?,
            Fate::InFlight => self.out.write_str("\"in flight\"")?,
        }
        if let Some(left) = left {
            write!(self.out, ",\"left\":{}", nanos(left))?;
        }
        if let Some(fault) = if let Fate::Blocked(fault) = fate { Some(*fault) } else { fault } {
            write!(self.out, ",\"fault\":{fault}")?;
        }
        self.out.write_str("}\n")
    }

    /// Writes an event of the world, such as a crash. The kind `note` is a sentence of a story.
    pub fn world(&mut self, time: Mono, kind: &str, node: Option<NodeId>, what: &str) -> fmt::Result {
        self.open_world(time, kind, node, what)?;
        self.out.write_str("}\n")
    }

    /// Writes an event of the world of the kind `fault` or `fault end`, with the fault as data.
    pub fn fault(&mut self, time: Mono, kind: &str, what: &str, fault: &TraceFault) -> fmt::Result {
        let TraceFault { number, kind: name, line, nodes, groups } = fault;
        self.open_world(time, kind, if let [node] = nodes[..] { Some(node) } else { None }, what)?;
        let (name, line, nodes) = (Json(name), Json(line), ids(nodes));
        write!(self.out, ",\"fault\":{number},\"kind\":{name},\"line\":{line},\"nodes\":{nodes}")?;
        if !groups.is_empty() {
            write!(self.out, ",\"groups\":[{}]", commas(groups.iter().map(|group| ids(group))))?;
        }
        self.out.write_str("}\n")
    }

    /// Writes a sentence about the whole run.
    pub fn remark(&mut self, sentence: &str) -> fmt::Result {
        writeln!(self.out, "{{\"remark\":{}}}", Json(sentence))
    }

    /// Writes the verdict on the properties.
    pub fn verdict(&mut self, verdict: &TraceVerdict) -> fmt::Result {
        let [holds, unjudged] =
            [&verdict.holds, &verdict.unjudged].map(|names| commas(names.iter().map(|name| Json(name))));
        let violated = commas(verdict.violated.iter().map(|(property, text)| {
            fmt::from_fn(move |f| write!(f, "{{\"property\":{},\"text\":{}}}", Json(property), Json(text)))
        }));
        writeln!(
            self.out,
            "{{\"verdict\":{{\"holds\":[{holds}],\"violated\":[{violated}],\"unjudged\":[{unjudged}]}}}}"
        )
    }

    /// Writes a sentence that says which nodes are blocked at the end of the run, and by whom.
    pub fn blocked(&mut self, sentence: &str) -> fmt::Result {
        writeln!(self.out, "{{\"blocked\":{}}}", Json(sentence))
    }

    /// Writes the numbers of the steps that a violation is about.
    pub fn focus(&mut self, steps: &[u64]) -> fmt::Result {
        writeln!(self.out, "{{\"focus\":[{}]}}", commas(steps.iter()))
    }

    /// Writes the last line, with the number of records and the run's fingerprint.
    pub fn end(mut self, records: u64, fingerprint: u64) -> Result<W, fmt::Error> {
        writeln!(self.out, "{{\"end\":{records},\"fingerprint\":\"{fingerprint:016x}\"}}")?;
        Ok(self.out)
    }

    fn open_world(&mut self, time: Mono, kind: &str, node: Option<NodeId>, what: &str) -> fmt::Result {
        write!(self.out, "{{\"w\":{},\"t\":{}", Json(kind), nanos(time))?;
        if let Some(node) = node {
            write!(self.out, ",\"n\":{}", node.0)?;
        }
        write!(self.out, ",\"what\":{}", Json(what))
    }
}

/// The fields `pictures` and `says` of a header, each after a comma. An empty list is left out.
pub fn picture_fields(pictures: &[Picture], sentences: &[Sentence]) -> impl Display {
    fmt::from_fn(move |f| {
        if !pictures.is_empty() {
            let pictures = pictures.iter().map(|picture| {
                let slots = commas(picture.slots().map(|slot| {
                    fmt::from_fn(move |f| write!(f, "[{}]", commas(slot.iter().map(|value| Json(value)))))
                }));
                let (kind, title) = (Json(picture.kind()), Json(picture.title()));
                fmt::from_fn(move |f| write!(f, "{{\"kind\":{kind},\"title\":{title},\"slots\":[{slots}]}}"))
            });
            write!(f, ",\"pictures\":[{}]", commas(pictures))?;
        }
        if !sentences.is_empty() {
            let sentences = sentences.iter().map(|sentence| {
                let (when, text) = (Json(sentence.when), Json(sentence.text));
                let turning = if sentence.is_turning_point { ",\"turning\":true" } else { "" };
                fmt::from_fn(move |f| write!(f, "{{\"when\":{when},\"text\":{text}{turning}}}"))
            });
            write!(f, ",\"says\":[{}]", commas(sentences))?;
        }
        Ok(())
    })
}

/// Writes an effect. `sends` has the id and the kind of each further message.
fn effect<M: Machine>(
    out: &mut dyn Write,
    effect: &Effect<M>,
    sends: &mut dyn Iterator<Item = (u64, &str)>,
) -> fmt::Result {
    match effect {
        Effect::Send { to, message, after } => {
            let (id, kind) = sends.next().ok_or(fmt::Error)?;
            write!(out, "{{\"k\":\"send\",\"m\":{id},\"to\":{}", to.0)?;
            held(out, *after)?;
            if !kind.is_empty() {
                write!(out, ",\"kind\":{}", Json(kind))?;
            }
            if M::is_routine_message(message) {
                out.write_str(",\"routine\":true")?;
            }
            write!(out, ",\"b\":{}}}", DebugJson(message))
        }
        Effect::Reply { id, reply, after } => {
            write!(out, "{{\"k\":\"reply\",\"id\":{}", id.0)?;
            held(out, *after)?;
            write!(out, ",\"b\":{}}}", DebugJson(reply))
        }
        Effect::Emit(event) => write!(out, "{{\"k\":\"event\",\"b\":{}}}", DebugJson(event)),
        Effect::Arm { timer, least, most } => write!(
            out,
            "{{\"k\":\"arm\",\"b\":{},\"least\":{},\"most\":{}}}",
            DebugJson(timer),
            least.as_nanos(),
            most.as_nanos()
        ),
        Effect::Disarm(timer) => write!(out, "{{\"k\":\"disarm\",\"b\":{}}}", DebugJson(timer)),
        Effect::Write { ticket, write } => {
            write!(out, "{{\"k\":\"write\",\"ticket\":{},\"b\":{}}}", ticket.0, DebugJson(write))
        }
        Effect::Forget { before } => write!(out, "{{\"k\":\"forget\",\"before\":{}}}", before.0),
        Effect::Work(job) => write!(out, "{{\"k\":\"work\",\"b\":{}}}", DebugJson(job)),
        Effect::Note { name, value } => {
            write!(out, "{{\"k\":\"note\",\"name\":{},\"value\":{value}}}", Json(name))
        }
    }
}

/// Writes the field `set`: the entries that differ from those `before`, or all of them.
fn changes(out: &mut dyn Write, before: &View, after: &View, is_whole: bool) -> fmt::Result {
    /// Most entries keep their place from step to step.
    fn value<'a>(view: &'a View, place: usize, name: &str) -> Option<&'a str> {
        let mut entries = view.entries.get(place).into_iter().chain(&view.entries);
        entries.find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
    let mut opening = Some(",\"set\":{");
    for (place, (name, new)) in after.entries.iter().enumerate() {
        if is_whole || value(before, place, name) != Some(new) {
            write!(out, "{}{}:{}", opening.take().unwrap_or(","), Json(name), Json(new))?;
        }
    }
    for (place, (name, _)) in before.entries.iter().enumerate() {
        if value(after, place, name).is_none() {
            write!(out, "{}{}:null", opening.take().unwrap_or(","), Json(name))?;
        }
    }
    if opening.is_none() { out.write_char('}') } else { Ok(()) }
}

fn ids(nodes: &[NodeId]) -> impl Display {
    fmt::from_fn(move |f| write!(f, "[{}]", commas(nodes.iter().map(|node| node.0))))
}

/// The name of a loss in traces and diagrams.
pub fn loss_name(loss: Loss) -> &'static str {
    match loss {
        Loss::Lossy => "loss",
        Loss::LinkDown => "link down",
        Loss::ReceiverDown => "receiver down",
        Loss::NeverLeft => "never left",
        Loss::Overflow => "overflow",
        Loss::ByHand => "by hand",
    }
}

fn held(out: &mut dyn Write, after: Option<crate::Ticket>) -> fmt::Result {
    match after {
        Some(ticket) => write!(out, ",\"after\":{}", ticket.0),
        None => Ok(()),
    }
}

fn nanos(time: Mono) -> u128 {
    time.since_start().as_nanos()
}
