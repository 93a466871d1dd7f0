//! Reads a trace and builds its index.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use bytes::Bytes;
use serde_json::Value;
use synod_machine::TRACE_VERSION;

use super::declared::Declared;
use super::index::{
    DOWN, FATES, Fault, INPUTS, Message, NO_ROLE, Node, RoleChange, Run, Step, Weight, WorldEvent,
};
use super::line::{Header, Item, Line};
use crate::Error;

/// The longest trace. The index has offsets of 32 bits.
const TRACE_BYTES_MAX: usize = 1 << 30;
/// The most kinds of messages; further ones are counted as the last.
const KINDS_MAX: usize = 256;
/// The longest line. A parsed line takes many times its size in memory.
const LINE_BYTES_MAX: usize = 4 << 20;
/// The most nodes.
const NODES_MAX: usize = 2_048;

/// The state while reading.
#[derive(Default)]
struct Reader {
    run: Run,
    node_positions: HashMap<u64, u32>,
    /// The last step of each node.
    last: Vec<Option<usize>>,
    /// The position of the latest fault with each id.
    fault_positions: HashMap<u64, usize>,
}

impl Run {
    /// Takes the steps that lose a message out of the routine. A lasting fault loses the same kind
    /// of message again and again, so only its first loss on each link counts.
    fn reveal_losses(&mut self) {
        let mut seen = HashSet::new();
        for message in self.messages.iter().filter(|message| message.is_lost()) {
            let step = &mut self.steps[message.step as usize];
            let is_first = seen.insert((step.node, message.to, message.fault, message.reason));
            let is_chosen = message.fault.is_some() && FATES[usize::from(message.fate)] == "dropped";
            if step.weight == Weight::Routine && (is_first || is_chosen) {
                step.weight = Weight::Plain;
            }
        }
    }

    /// Indexes a trace. One that is cut off is read as far as it goes.
    pub(super) fn read(text: String) -> Result<Run, Error> {
        if text.len() > TRACE_BYTES_MAX {
            let (most, found) = (TRACE_BYTES_MAX >> 20, text.len() >> 20);
            return Err(Error::new(
                413,
                format!("expected a trace of at most {most} MiB, found {found} MiB"),
            ));
        }
        let mut reader: Option<Reader> = None;
        let mut offset = 0;
        for (number, whole) in (1u64..).zip(text.split_inclusive('\n')) {
            let line = whole.trim_start_matches('\u{feff}').trim_start();
            let start = offset + whole.len() - line.len();
            let line = line.trim_end();
            offset += whole.len();
            let located =
                |problem: String| Error::bad(format!("line {number}: {problem}")).with("line", number);
            match &mut reader {
                _ if line.is_empty() => {}
                _ if line.len() > LINE_BYTES_MAX => {
                    let (most, found) = (LINE_BYTES_MAX >> 20, line.len());
                    return Err(located(format!(
                        "expected a line of at most {most} MiB, found {found} bytes"
                    )));
                }
                None => reader = Some(Reader::begin(line).map_err(located)?),
                Some(reader) => match serde_json::from_str(line) {
                    Ok(parsed) => {
                        reader.add(parsed, start as u32..(start + line.len()) as u32).map_err(located)?
                    }
                    Err(error) if error.is_eof() && text[offset..].trim().is_empty() => {
                        reader.run.remarks.push(format!("The trace is cut off in line {number}."));
                    }
                    Err(error) => {
                        let problem = error.to_string().replace("at line 1 column", "at column");
                        return Err(located(problem).with("column", error.column()));
                    }
                },
            }
        }
        let reader = reader.ok_or_else(|| Error::bad("expected a trace, found an empty file"))?;
        Ok(reader.finish(text.into()))
    }
}

impl Reader {
    fn begin(line: &str) -> Result<Reader, String> {
        let header: Header = serde_json::from_str(line).unwrap_or_default();
        match header.synod_trace {
            Some(TRACE_VERSION) => {}
            Some(version) => {
                return Err(format!(
                    "expected version {TRACE_VERSION} of traces, found {version}: use a newer Synod"
                ));
            }
            None => {
                return Err("expected the header of a trace, such as {\"synod_trace\":1,…}; \
                            `synod lab run raft --trace FILE` writes a trace"
                    .to_owned());
            }
        }
        let (ids, declared) = (header.nodes.clone(), Declared::read(&header));
        let omitted = format!(
            "Pictures or sentences that are malformed or beyond the limits are left out: {}.",
            declared.omitted
        );
        let remarks = (declared.omitted > 0).then_some(omitted).into_iter().collect();
        let mut reader =
            Reader { run: Run { header, declared, remarks, ..Run::default() }, ..Reader::default() };
        for id in ids {
            reader.node(id)?;
        }
        Ok(reader)
    }

    /// The position of a node. One that the header omits is added.
    fn node(&mut self, id: u64) -> Result<usize, String> {
        if self.last.len() == NODES_MAX && !self.node_positions.contains_key(&id) {
            return Err(format!("expected at most {NODES_MAX} nodes, found more"));
        }
        Ok(*self.node_positions.entry(id).or_insert_with(|| {
            self.run.nodes.push(Node { id, name: self.run.name(id), ..Node::default() });
            self.last.push(None);
            self.last.len() as u32 - 1
        }) as usize)
    }

    fn add(&mut self, mut line: Line<'_>, range: Range<u32>) -> Result<(), String> {
        self.run.end = self.run.end.max(line.t);
        if let Some(input) = line.input.take() {
            return self.step(line, &input, range);
        }
        if !line.fate.is_empty() {
            self.fate(&line);
        } else if let Some(kind) = line.w.take() {
            self.world(kind, line)?;
        } else {
            self.run.remarks.extend(line.remark);
            self.run.blocked = line.blocked.or(self.run.blocked.take());
            self.run.focus.extend(line.focus);
            self.run.fingerprint = line.fingerprint.or(self.run.fingerprint.take());
            if line.verdict.is_object() {
                self.run.verdict = line.verdict;
            }
        }
        Ok(())
    }

    fn step(&mut self, line: Line<'_>, input: &Item<'_>, range: Range<u32>) -> Result<(), String> {
        let number = self.run.steps.len();
        if line.e.as_u64() != Some(number as u64) {
            return Err(format!(
                "expected step {number}, found {}: lines are missing or out of order",
                line.e
            ));
        }
        let position = self.node(line.n.ok_or("expected the node of the step in `n`")?)?;
        let run = &mut self.run;
        // Windows and spans rely on times that never fall.
        let time = line.t.max(run.steps.last().map_or(0, |step| step.time));
        let cause = input.m.and_then(|id| run.message_positions.get(&id).copied());
        if let Some(cause) = cause {
            match &mut run.messages[cause as usize].received {
                Some(_) => run.copies.entry(cause).or_default().push(number as u32),
                first => *first = Some(number as u32),
            }
        }
        let previous = self.last[position].replace(number).map(|step| &run.steps[step]);
        let sender = cause.map(|cause| &run.steps[run.messages[cause as usize].step as usize]);
        let lamport = 1 + previous.iter().chain(&sender).map(|step| step.lamport).max().unwrap_or(0);
        let ordinal = 1 + previous.map_or(0, |step| step.ordinal);
        let role = line.role.or(previous.map(|step| step.role)).unwrap_or(NO_ROLE);
        let node = &mut run.nodes[position];
        let changes_role = node.roles.last().is_some_and(|last| last.role != role && last.role != DOWN);
        if node.roles.last().is_none_or(|last| last.role != role) {
            node.roles.push(RoleChange { steps: number + 1, time, role });
        }
        let matters = (previous.is_some() && (input.k == "start" || line.set.contains_key("term")))
            || cause.is_some_and(|cause| !run.messages[cause as usize].is_routine);
        let weight = match &*line.weight {
            _ if changes_role => Weight::Role,
            "routine" if !matters => Weight::Routine,
            "command" => Weight::Command,
            "role" => Weight::Role,
            _ => Weight::Plain,
        };
        if input.k == "start" {
            let forgotten = node.state.iter_mut().filter(|(key, _)| !line.set.contains_key(*key));
            forgotten.for_each(|(_, changes)| changes.push((number as u32, None)));
        }
        for (key, value) in line.set {
            let value = match value {
                Value::Null => None,
                Value::String(text) => Some(text.into()),
                other => Some(other.to_string().into()),
            };
            node.state.entry(key).or_default().push((number as u32, value));
        }
        run.steps.push(Step {
            line: range,
            time,
            node: position as u32,
            lamport,
            ordinal,
            cause,
            first_message: run.messages.len() as u32,
            role,
            input: INPUTS.iter().position(|name| *name == input.k).unwrap_or(INPUTS.len()) as u8,
            weight,
        });
        line.out.iter().filter(|effect| effect.k == "send").try_for_each(|send| self.send(send, number, time))
    }

    fn send(&mut self, send: &Item<'_>, step: usize, time: u64) -> Result<(), String> {
        self.node(send.to)?;
        let run = &mut self.run;
        let id = send.m.ok_or("expected the id of the message in `m`")?;
        if run.message_positions.insert(id, run.messages.len() as u32).is_some() {
            return Err(format!("expected a new id for each message, found m{id} twice"));
        }
        // Traces without kinds begin each message with its kind.
        let first_word = send.b.split([' ', ',', '(']).next().unwrap_or_default();
        let kind = intern(&mut run.kinds, if send.kind.is_empty() { first_word } else { &send.kind });
        run.messages.push(Message {
            id,
            step: step as u32,
            to: send.to,
            kind,
            is_routine: send.routine,
            fate: FATES.len() as u8 - 1,
            left: time,
            end: u64::MAX,
            received: None,
            reason: None,
            fault: None,
        });
        Ok(())
    }

    fn fate(&mut self, line: &Line<'_>) {
        let run = &mut self.run;
        let Some(position) = run.message_positions.get(&line.m) else { return };
        let Some(fate) = FATES.iter().position(|name| *name == line.fate) else { return };
        let message = &mut run.messages[*position as usize];
        (message.fate, message.end, message.left) = (fate as u8, line.t, line.left.unwrap_or(message.left));
        let fault = line.fault.or_else(|| fault_number(&line.by));
        message.fault = fault.and_then(|fault| u32::try_from(fault).ok());
        message.reason = (!line.by.is_empty()).then(|| intern(&mut run.reasons, &line.by));
    }

    fn world(&mut self, kind: String, line: Line<'_>) -> Result<(), String> {
        let next = self.run.steps.len();
        if let (Some(id), "crash" | "lost") = (line.n, kind.as_str()) {
            let node = self.node(id)?;
            // A state "after step e" is the state before the world's next event.
            self.run.nodes[node].roles.push(RoleChange { steps: next + 1, time: line.t, role: DOWN });
        }
        // Traces without the field `fault` describe it as `f1 partition n1 | n2`.
        let (first, rest) = line.what.split_once(' ').unwrap_or((&line.what, ""));
        let fault = line.fault.or_else(|| fault_number(first).filter(|_| kind.starts_with("fault")));
        let faults = &mut self.run.faults;
        match (kind.as_str(), fault) {
            ("fault", Some(id)) => {
                self.fault_positions.insert(id, faults.len());
                faults.push(Fault {
                    id,
                    line: line.line.unwrap_or_else(|| rest.to_owned()),
                    kind: line.kind.unwrap_or_else(|| rest.split(' ').next().unwrap_or_default().to_owned()),
                    from: line.t,
                    to: None,
                    e: next,
                    nodes: line.nodes,
                    groups: line.groups,
                    lost: 0,
                });
            }
            ("fault end", Some(id)) => {
                if let Some(position) = self.fault_positions.get(&id) {
                    faults[*position].to = Some(line.t);
                }
            }
            ("heal", _) => faults.iter_mut().for_each(|fault| fault.to = fault.to.or(Some(line.t))),
            _ => {}
        }
        // A flag has room only for the beginning of its text, and a name such as AC1 tells little.
        let what = match line.what.split_once(" violated: ").filter(|_| kind == "violation") {
            Some((property, sentence)) => format!("{sentence} (violates {property})"),
            None => line.what,
        };
        self.run.world.push(WorldEvent { w: kind, t: line.t, n: line.n, what, e: next, fault });
        Ok(())
    }

    fn finish(self, text: Bytes) -> Run {
        let mut run = Run { text, ..self.run };
        run.focus.retain(|step| *step < run.steps.len());
        run.focus.sort_unstable();
        run.focus.dedup();
        for step in &run.focus {
            run.steps[*step].weight = Weight::Focus;
        }
        for message in &mut run.messages {
            // The fate is missing in a trace that is cut off or still grows.
            if message.end == u64::MAX {
                message.end = message.received.map_or(run.end, |step| run.steps[step as usize].time);
                message.fate = if message.received.is_some() { 0 } else { message.fate };
            }
            if let Some(fault) = message.fault.and_then(|id| self.fault_positions.get(&u64::from(id))) {
                run.faults[*fault].lost += usize::from(message.is_lost());
            }
        }
        run.reveal_losses();
        run
    }
}

fn fault_number(name: &str) -> Option<u64> {
    name.strip_prefix('f')?.parse().ok()
}

fn intern(words: &mut Vec<String>, word: &str) -> u32 {
    let position = words.iter().position(|known| known == word).unwrap_or_else(|| {
        if words.len() < KINDS_MAX {
            words.push(if words.len() + 1 == KINDS_MAX { "other" } else { word }.to_owned());
        }
        words.len() - 1
    });
    position as u32
}
