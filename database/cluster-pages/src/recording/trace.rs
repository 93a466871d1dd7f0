//! Merges the events of all members into one trace, whose lines `docs/build/trace.md` describes.
//! The short names of their fields are `e` for the number of a step, `t` for a time, `n` for a
//! node, `m` for the id of a message, `k` for a kind, `b` for a text, and `w` for the kind of an
//! event that is no step.
//!
//! The events of a member are its *lane*. They are written in the order of their times, but a
//! receive always waits for its send. So the order is causal even where the clocks are wrong. Each
//! step gets a time at least one nanosecond after the one before it.
//!
//! A *part* is the records of one call to a member, so a member that restarts has several. A
//! message is *sent* by a step, has *left* when its member hands it to the network, and ends with
//! its *fate*: it is delivered, dropped, or still in flight.
//!
//! The nodes of the trace are the members, numbered from 1, and one more node for all clients. The
//! clients' own clocks are unknown, so their messages seem to take no time.

use std::fmt::{self, Display, Write as _};

use serde_json::{Map, json};
use synod_api::inspect::departure::Outcome;
use synod_api::inspect::{Item, State, Step};
use synod_machine::{Machine as _, picture_fields};
use synod_raft::Raft;

use super::gathered::Gathered;
use super::lanes::{Aligned, Entry, Fate, Request};
use super::remarks;

/// The marks of roles, as in simulated runs of Raft.
const ROLES: [(&str, &str); 6] = [
    ("L", "leader"),
    ("C", "candidate"),
    ("c", "pre-candidate"),
    ("·", "follower"),
    ("l", "learner"),
    ("o", "observer"),
];

/// The text of the trace for all that is recorded so far.
pub fn write(gathered: &Gathered) -> String {
    let aligned = Aligned::of(gathered);
    let mut requests = Vec::new();
    let members = 0..gathered.members.len();
    let lanes: Vec<_> = members.clone().map(|member| aligned.lane(member, &mut requests)).collect();
    let mut lanes: Vec<&[(i64, Entry<'_>)]> = lanes.iter().map(Vec::as_slice).collect();
    let mut notes = remarks::notes(&aligned, &requests).into_iter().peekable();
    let mut writer = Writer {
        aligned: &aligned,
        requests: &requests,
        out: String::new(),
        steps: 0,
        time: -1,
        states: vec![None; lanes.len()],
        sent: vec![None; aligned.messages.all.len()],
        answers: vec![None; requests.len()],
        next_message: 0,
        has_reads: requests.iter().any(|request| matches!(request.call.kind.as_str(), "range" | "txn")),
    };

    writer.header();
    loop {
        let heads = members.clone().filter_map(|member| Some((member, lanes[member].first()?)));
        // The earliest event that does not wait is next. A receive goes before its send only if
        // every lane waits, which happens when that send is beyond the end of the trace.
        let next = heads.min_by_key(|(_, (time, entry))| (writer.waits(entry), *time));
        // The notes before that event are written first. After the last event, these are all.
        let until = next.map_or(i64::MAX, |(_, (time, _))| *time);
        while let Some((time, note)) = notes.next_if(|(time, _)| *time < until) {
            writer.world(time, "note", None, &note);
        }
        let Some((member, (time, entry))) = next else { break };
        writer.entry(member, *time, entry);
        lanes[member] = &lanes[member][1..];
    }
    writer.finish()
}

struct Writer<'a> {
    aligned: &'a Aligned<'a>,
    requests: &'a [Request<'a>],
    out: String,
    /// The number of steps that are written.
    steps: usize,
    /// The time of the last step or event of the world; -1 before the first.
    time: i64,
    /// The state of each member after its last written step; `None` before its first step, and
    /// after a restart.
    states: Vec<Option<&'a State>>,
    /// The written sends, by the position of their messages.
    sent: Vec<Option<Sent>>,
    /// The written sends of answers, by the position of their requests.
    answers: Vec<Option<Sent>>,
    /// The id in the trace for the next send.
    next_message: usize,
    /// Whether any recorded request of a client may be a read.
    has_reads: bool,
}

/// A send that is written.
#[derive(Clone, Copy)]
struct Sent {
    /// The id of its message in the trace.
    id: usize,
    time: i64,
    /// Whether a step of a member has received it. [`Writer::finish`] writes the fates of the other
    /// messages between members.
    has_fate: bool,
}

/// The parts of a step's line, as JSON. The input and each effect are fields without their braces.
#[derive(Default)]
struct Line {
    input: String,
    effects: Vec<String>,
    /// Fields for the role and the changes of the state, each after a comma.
    state: String,
    /// How much the step matters to a reader: `role`, `command`, `plain` or `routine`.
    weight: &'static str,
}

impl<'a> Writer<'a> {
    fn header(&mut self) {
        let members = self.aligned.gathered.members.iter().map(|member| member.name.as_str());
        let names: Vec<&str> = members.chain(["client"]).collect();
        let header = json!({
            "machine": "database",
            "title": remarks::title(self.aligned),
            "nodes": (1..=names.len()).collect::<Vec<_>>(),
            "names": (1..).zip(names).map(|(id, name)| (format!("{id}"), json!(name))).collect::<Map<_, _>>(),
            "roles": ROLES.iter().map(|(mark, name)| ((*mark).to_owned(), json!(name))).collect::<Map<_, _>>(),
        });
        // The field that identifies a line must come first, so the other fields are spliced in
        // behind it, without their braces.
        let header = header.to_string();
        let declared = picture_fields(Raft::PICTURES, Raft::SENTENCES);
        self.line(format_args!("{{\"synod_trace\":1,{}{declared}}}", &header[1..header.len() - 1]));
    }

    /// Whether an event receives a message whose send is recorded, but not written yet.
    fn waits(&self, entry: &Entry<'_>) -> bool {
        let Entry::Step { step: Step { input: Some(input), .. }, .. } = entry else { return false };
        self.aligned.messages.received(input).is_some_and(|message| self.sent[message].is_none())
    }

    /// Writes the lines for one event of a lane.
    fn entry(&mut self, member: usize, time: i64, entry: &Entry<'a>) {
        let node = member + 1;
        match entry {
            Entry::Step { part, step, request, answers } => {
                self.member_step(*part, time, step, *request, answers)
            }
            Entry::Request(request) => {
                let (input, sent) = self.request(*request);
                self.step(node, time, Line { input, weight: "plain", ..Line::default() });
                self.delivered(sent, None);
            }
            Entry::Answer { request, is_sent } => self.answer(*request, *is_sent),
            Entry::Crash => self.world(time, "crash", Some(node), "it has stopped"),
            Entry::Restart => {
                self.world(time, "start", Some(node), "it starts again");
                self.states[member] = None;
                let input = r#""k":"start""#.to_owned();
                let state = r#","role":"·""#.to_owned();
                self.step(node, time, Line { input, state, weight: "plain", ..Line::default() });
            }
            Entry::BreaksOff => {
                let name = &self.aligned.gathered.members[member].name;
                self.world(time, "note", Some(node), &format!("The recording of {name} breaks off"));
            }
        }
    }

    /// Writes a recorded step, and the delivery of the message that caused it. A client's `request`
    /// takes the place of its input, and the `answers` to requests are added to its effects.
    fn member_step(
        &mut self,
        part: usize,
        time: i64,
        step: &'a Step,
        request: Option<usize>,
        answers: &[usize],
    ) {
        let aligned = self.aligned;
        let member = self.aligned.gathered.parts[part].member;
        let message = step.input.as_ref().and_then(|input| aligned.messages.received(input));
        let left = message.and_then(|message| aligned.left(&aligned.messages.all[message]));
        // The send of the message or the request that this step receives, if that is in the trace.
        let mut cause = message.and_then(|message| self.mark_received(message));
        let input = match (request, &step.input) {
            (Some(request), _) => {
                let (input, sent) = self.request(request);
                cause = Some(sent);
                input
            }
            (None, Some(input)) => self.input(input, cause),
            (None, None) => r#""k":"done","b":"the recording begins""#.to_owned(),
        };

        // A receive is not written before the time at which its message left.
        let earliest = if cause.is_some() { left.unwrap_or(0) } else { 0 };
        let time = time.max(self.time + 1).max(earliest);
        let mut effects: Vec<String> =
            step.effects.iter().filter_map(|effect| self.effect(part, time, effect)).collect();
        effects.extend(answers.iter().map(|request| self.send_answer(*request, time)));

        let before = std::mem::replace(&mut self.states[member], step.state.as_ref());
        let serves_client = request.is_some() || !answers.is_empty();
        let weight = self.weight_of(step, before, serves_client);
        let state = step.state.as_ref().map(|after| self.changes(before, after)).unwrap_or_default();
        self.step(member + 1, time, Line { input, effects, state, weight });
        if let Some(cause) = cause {
            self.delivered(cause, left);
        }
    }

    /// Notes that a step has received the message at this position. Returns its send, if that is
    /// written.
    fn mark_received(&mut self, message: usize) -> Option<Sent> {
        let sent = self.sent[message].as_mut()?;
        sent.has_fate = true;
        Some(*sent)
    }

    /// The value of `Line::weight` for a recorded step of a member that had the state `before`.
    fn weight_of(&self, step: &Step, before: Option<&State>, serves_client: bool) -> &'static str {
        let is_routine = step.input.as_ref().is_some_and(|input| self.is_routine(input))
            && step.effects.iter().all(|effect| self.is_routine(effect));
        match before.zip(step.state.as_ref()) {
            Some((before, after)) if before.role != after.role => "role",
            _ if is_routine && !serves_client => "routine",
            _ => "plain",
        }
    }

    /// Replaces the members' ids in a text, which are written as `n` and a number, by their names.
    fn with_names(&self, text: &str) -> String {
        // A short id could be part of a key or a value.
        const LONG_ID: u64 = 1 << 32;
        let members = self.aligned.gathered.members.iter().filter(|member| member.id >= LONG_ID);
        members.fold(text.to_owned(), |text, member| text.replace(&format!("n{}", member.id), &member.name))
    }

    /// Whether an input or an effect only keeps the cluster running. The messages that confirm
    /// reads count as such if no client has read: members also confirm reads for themselves, as
    /// they do after each election.
    fn is_routine(&self, item: &Item) -> bool {
        item.routine || !self.has_reads && item.message_kind.starts_with("read ")
    }

    /// The fields of a step's input. `cause` is the send of a received message, if it is written.
    fn input(&self, input: &Item, cause: Option<Sent>) -> String {
        let named = self.with_names(&input.text);
        let kind = quoted(&input.kind);
        let text = quoted(&named);
        let peer = self.node(input.peer);
        match (input.kind.as_str(), cause) {
            ("receive", Some(Sent { id, .. })) => format!(r#""k":{kind},"from":{peer},"m":{id},"b":{text}"#),
            ("receive", None) => format!(r#""k":{kind},"from":{peer},"b":{text}"#),
            ("durable", _) => format!(r#""k":{kind},"ticket":{}"#, input.number),
            ("link", _) => format!(r#""k":{kind},"peer":{peer},"up":{}"#, input.number == 1),
            _ => format!(r#""k":{kind},"b":{text}"#),
        }
    }

    /// The fields of an effect. `None` for a message that a later one replaced before it left.
    fn effect(&mut self, part: usize, time: i64, effect: &Item) -> Option<String> {
        let named = self.with_names(&effect.text);
        let kind = quoted(&effect.kind);
        let text = quoted(&named);
        let number = effect.number;
        Some(match effect.kind.as_str() {
            "send" => {
                let position = self.aligned.messages.sent(part, effect);
                if let Some((_, Outcome::Replaced)) = self.aligned.messages.all[position].departure {
                    return None;
                }
                let (sent, mut line) = self.send(time, self.node(effect.peer), &effect.message_kind, &named);
                self.sent[position] = Some(sent);
                // For a send, the number is the ticket of the write that holds it, or 0.
                if number > 0 {
                    line += &format!(r#","after":{number}"#);
                }
                if self.is_routine(effect) {
                    line += r#","routine":true"#;
                }
                line
            }
            "write" => format!(r#""k":{kind},"ticket":{number},"b":{text}"#),
            "note" => format!(r#""k":{kind},"name":{text},"value":{number}"#),
            _ => format!(r#""k":{kind},"b":{text}"#),
        })
    }

    /// Gives a message to the node `to` its id, and returns it with the fields of its effect.
    fn send(&mut self, time: i64, to: usize, kind: &str, text: &str) -> (Sent, String) {
        let id = self.next_message;
        self.next_message += 1;
        let effect = format!(r#""k":"send","m":{id},"to":{to},"kind":{},"b":{}"#, quoted(kind), quoted(text));
        (Sent { id, time, has_fate: false }, effect)
    }

    /// The role and the entries of the state that have changed.
    fn changes(&self, before: Option<&State>, after: &State) -> String {
        let mark = ROLES.iter().find(|(_, name)| *name == after.role).map_or("·", |(mark, _)| mark);
        if before == Some(after) {
            return format!(r#","role":"{mark}""#);
        }

        let old = before.map(|before| self.entries(before));
        let mut changed = Vec::new();
        for (position, (name, value)) in self.entries(after).iter().enumerate() {
            let old_value = old.as_ref().map(|old| &old[position]).map(|(_name, value)| value);
            if old_value != Some(value) {
                changed.push(format!(r#""{name}":{}"#, quoted(value)));
            }
        }
        format!(r#","role":"{mark}","set":{{{}}}"#, changed.join(","))
    }

    /// The names and values by which the trace shows a state.
    fn entries(&self, state: &State) -> [(&'static str, String); 7] {
        let leader = if state.leader == 0 { "none".to_owned() } else { self.node(state.leader).to_string() };
        [
            ("role", state.role.clone()),
            ("term", state.term.to_string()),
            ("leader", leader),
            ("commit", state.commit.to_string()),
            ("applied", state.applied.to_string()),
            ("durable", state.durable.to_string()),
            ("log", state.log.clone()),
        ]
    }

    /// Writes the client's step of a request. Returns the input of the member's step, and the
    /// client's send.
    fn request(&mut self, position: usize) -> (String, Sent) {
        let Request { member, time, call, .. } = self.requests[position];
        let time = time.max(self.time + 1);
        let clients = self.clients();
        let text = quoted(&call.text);
        let (sent, effect) = self.send(time, member + 1, &call.kind, &call.text);
        let input = format!(r#""k":"command","id":{position},"b":{text}"#);
        self.step(clients, time, Line { input, effects: vec![effect], weight: "command", ..Line::default() });
        (format!(r#""k":"receive","from":{clients},"m":{},"b":{text}"#, sent.id), sent)
    }

    /// The fields of the effect that sends the answer to the request at this position.
    fn send_answer(&mut self, position: usize, time: i64) -> String {
        let text = self.requests[position].answer.map_or("", |(_, answer)| &answer.text);
        let (sent, effect) = self.send(time, self.clients(), "answer", text);
        self.answers[position] = Some(sent);
        effect
    }

    /// Writes the client's step that receives an answer, or gives up its request. Unless a step has
    /// sent the answer (`is_sent`), a step of the member is made up for that.
    fn answer(&mut self, position: usize, is_sent: bool) {
        let Request { member, call, answer: Some((time, answer)), .. } = self.requests[position] else {
            return;
        };
        if answer.kind == "abandoned" {
            let input = format!(r#""k":"command","b":{}"#, quoted(&format!("give up {}", call.text)));
            return self.step(self.clients(), time, Line { input, weight: "command", ..Line::default() });
        }
        if !is_sent {
            let input = format!(r#""k":"done","b":{}"#, quoted(&format!("the result of {}", call.text)));
            let effects = vec![self.send_answer(position, time)];
            self.step(member + 1, time, Line { input, effects, weight: "plain", ..Line::default() });
        }
        let Some(sent) = self.answers[position] else { return };
        let input = format!(
            r#""k":"receive","from":{},"m":{},"id":{position},"b":{}"#,
            member + 1,
            sent.id,
            quoted(&answer.text)
        );
        self.step(self.clients(), time, Line { input, weight: "plain", ..Line::default() });
        self.delivered(sent, None);
    }

    fn step(&mut self, node: usize, time: i64, line: Line) {
        self.time = time.max(self.time + 1);
        let Line { input, effects, state, weight } = line;
        let number = self.steps;
        let time = self.time;
        let effects = if effects.is_empty() { String::new() } else { format!("{{{}}}", effects.join("},{")) };
        self.line(format_args!(
            r#"{{"e":{number},"t":{time},"n":{node},"in":{{{input}}},"out":[{effects}]{state},"weight":"{weight}"}}"#
        ));
        self.steps += 1;
    }

    /// Writes the fate of the message that the last step has received.
    fn delivered(&mut self, sent: Sent, left: Option<i64>) {
        let step = self.steps - 1;
        self.fate(sent, self.time, left, format_args!(r#""delivered","e":{step}"#));
    }

    /// Writes the fate of a message. The time at which it `left` is moved between its send and its
    /// fate, if it is not there.
    fn fate(&mut self, sent: Sent, time: i64, left: Option<i64>, fate: fmt::Arguments<'_>) {
        let id = sent.id;
        let time = time.max(sent.time);
        let left = left.unwrap_or(sent.time).clamp(sent.time, time);
        self.line(format_args!(r#"{{"m":{id},"t":{time},"fate":{fate},"left":{left}}}"#));
    }

    /// Writes an event that is no step: a crash, a start or a note.
    fn world(&mut self, time: i64, kind: &str, node: Option<usize>, what: &str) {
        self.time = time.max(self.time).max(0);
        let time = self.time;
        let node = node.map(|node| format!(r#","n":{node}"#)).unwrap_or_default();
        self.line(format_args!(r#"{{"w":"{kind}","t":{time}{node},"what":{}}}"#, quoted(what)));
    }

    /// Writes the fates of the messages that no step has received, the remarks, and the last line
    /// if the recording is over.
    fn finish(mut self) -> String {
        let aligned = self.aligned;
        for (message, sent) in aligned.messages.all.iter().zip(std::mem::take(&mut self.sent)) {
            let Some(sent) = sent.filter(|sent| !sent.has_fate) else { continue };
            let (time, fate) = aligned.fate(message);
            let fate = match fate {
                Fate::Delivered => r#""delivered""#.to_owned(),
                Fate::Dropped(reason) => format!(r#""dropped","by":"{reason}""#),
                Fate::InFlight => r#""in flight""#.to_owned(),
            };
            self.fate(sent, time.min(aligned.horizon), aligned.left(message), format_args!("{fate}"));
        }

        for remark in remarks::remarks(aligned) {
            self.line(format_args!(r#"{{"remark":{}}}"#, quoted(&remark)));
        }
        if aligned.gathered.is_final {
            let steps = self.steps;
            let time = aligned.horizon.max(self.time).max(0);
            self.line(format_args!(r#"{{"end":{steps},"t":{time}}}"#));
        }
        self.out
    }

    fn line(&mut self, line: fmt::Arguments<'_>) {
        writeln!(self.out, "{line}").expect("a string takes all");
    }

    /// The number of the node that stands for all clients.
    fn clients(&self) -> usize {
        self.states.len() + 1
    }

    /// The number of the member with this id. Members that were added during the recording share
    /// one.
    fn node(&self, id: u64) -> usize {
        self.aligned.gathered.position(id).map_or(self.clients() + 1, |position| position + 1)
    }
}

/// A text as a JSON string.
fn quoted(text: &str) -> impl Display {
    fmt::from_fn(move |f| {
        if text.bytes().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
            json!(text).fmt(f)
        } else {
            write!(f, "\"{text}\"")
        }
    })
}
