//! Reads a window of a trace's lines into a [`Source`]. `docs/build/trace.md` describes the format.

use std::ops::Range;

use serde_json::Value;

use super::source::{End, Event, Message, Source, Step, What};

/// The most lines of a window, which bounds the memory of an export.
const LINES_MAX: usize = 400_000;

/// The lines of a trace.
pub(super) struct Lines<'a> {
    header: Value,
    lines: Vec<&'a str>,
}

impl<'a> Lines<'a> {
    pub fn of(trace: &'a str) -> Result<Self, String> {
        let mut lines = trace.lines().filter(|line| !line.trim().is_empty());
        let header = lines.next().and_then(|line| serde_json::from_str::<Value>(line).ok());
        let header = header.filter(|header| header.get("synod_trace").is_some());
        let header = header.ok_or("expected a trace, whose first line has the field `synod_trace`")?;
        Ok(Lines { header, lines: lines.collect() })
    }

    /// The title of the run.
    pub fn title(&self) -> String {
        let title = self.header["title"].as_str().or(self.header["machine"].as_str()).unwrap_or("A run");
        self.header["seed"].as_str().map_or_else(|| title.to_owned(), |seed| format!("{title}, seed {seed}"))
    }

    /// The lines around a step that fill at most `rows` rows of a picture.
    pub fn window(&self, step: usize, rows: usize) -> Range<usize> {
        let steps = self.lines.iter().enumerate().filter(|(_, line)| is_step(line));
        let centre = steps.take(step.saturating_add(1)).last().map_or(0, |(index, _)| index);
        let (mut window, mut used) = (centre..centre, 0);
        while used < rows && window.len() < LINES_MAX.min(self.lines.len()) {
            if window.start > 0 {
                window.start -= 1;
                used += usize::from(has_row(self.lines[window.start]));
            }
            if let Some(line) = self.lines.get(window.end) {
                window.end += 1;
                used += usize::from(has_row(line));
            }
        }
        window
    }

    /// Says which steps a window has, if it leaves some out.
    pub fn part(&self, window: &Range<usize>) -> Option<String> {
        let steps = |lines: &[&str]| lines.iter().filter(|line| is_step(line)).count();
        let (first, count) = (steps(&self.lines[..window.start]), steps(&self.lines[window.clone()]));
        let all = steps(&self.lines);
        (count < all).then(|| format!("events e{first} to e{} of {all}", (first + count).saturating_sub(1)))
    }

    pub fn read(&self, window: Range<usize>) -> Result<Source, String> {
        let mut source = Source::default();
        for id in self.header["nodes"].as_array().into_iter().flatten().filter_map(Value::as_u64) {
            let name = self.header["names"][id.to_string()].as_str();
            source.nodes.push((id, name.map_or_else(|| format!("n{id}"), ToOwned::to_owned)));
        }
        for (letter, name) in self.header["roles"].as_object().into_iter().flatten() {
            source.roles.extend(letter.chars().next().map(|letter| (letter, text(name))));
        }
        for index in window {
            let line: Value = serde_json::from_str(self.lines[index])
                .map_err(|error| format!("line {} of the trace is not JSON: {error}", index + 2))?;
            let nanos = line["t"].as_u64().unwrap_or_default();
            let what = if line.get("in").is_some() {
                Some(What::Step(step(&mut source, &line, nanos)))
            } else if let Some(kind) = line["w"].as_str() {
                Some(What::World {
                    node: line["n"].as_u64(),
                    kind: kind.to_owned(),
                    text: text(&line["what"]),
                })
            } else {
                unreceived(&source, &line)
            };
            source.events.extend(what.map(|what| Event { nanos, what }));
        }
        Ok(source)
    }
}

/// Quotes within strings are escaped, so only a field can match. This saves parsing a long trace.
fn is_step(line: &str) -> bool {
    line.contains("\"in\":")
}

fn has_row(line: &str) -> bool {
    !line.contains("\"weight\":\"routine\"") && !line.contains("\"fate\":\"delivered\"")
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

fn step(source: &mut Source, line: &Value, nanos: u64) -> Step {
    let number = |value: &Value| value.as_u64().unwrap_or_default();
    let (node, input) = (number(&line["n"]), &line["in"]);
    let (cause, body) = (input["m"].as_u64(), text(&input["b"]));
    if let Some(cause) = cause {
        source.messages.entry(cause).or_insert_with(|| Message::earlier(number(&input["from"]), node, &body));
    }
    let input = match input["k"].as_str().unwrap_or_default() {
        "receive" => format!("from {} {body}", source.name(number(&input["from"]))),
        "fire" => format!("timer {body}"),
        "durable" => format!("durable to {}", input["ticket"]),
        "link" if input["up"] == true => format!("link to {} up", source.name(number(&input["peer"]))),
        "link" => format!("link to {} down", source.name(number(&input["peer"]))),
        kind => format!("{kind} {body}").trim_end().to_owned(),
    };
    let (mut effects, mut sends) = (Vec::new(), Vec::new());
    for effect in line["out"].as_array().into_iter().flatten() {
        let (kind, body) = (text(&effect["k"]), text(effect.get("b").unwrap_or(&effect["name"])));
        let (Some(id), Some(to)) = (effect["m"].as_u64(), effect["to"].as_u64()) else {
            effects.push(format!("{kind} {body}"));
            continue;
        };
        effects.push(format!("send {} {body}", source.name(to)));
        let kind = effect["kind"].as_str().unwrap_or("message").to_owned();
        let is_routine = effect["routine"] == true;
        source
            .messages
            .insert(id, Message { from: node, to, kind, text: body, sent: Some(nanos), is_routine });
        sends.push(id);
    }
    let set = line["set"].as_object().into_iter().flatten();
    Step {
        number: number(&line["e"]),
        node,
        cause,
        input,
        effects,
        sends,
        role: line["role"].as_str().and_then(|role| role.chars().next()),
        state: set.map(|(name, value)| (name.clone(), text(value))).collect(),
        is_routine: line["weight"] == "routine",
    }
}

fn unreceived(source: &Source, line: &Value) -> Option<What> {
    let message = line["m"].as_u64().filter(|id| source.messages.contains_key(id))?;
    let end = match (line["fate"].as_str()?, line["fault"].as_u64()) {
        ("dropped", Some(fault)) => End::Dropped(format!("dropped by f{fault}")),
        ("dropped", None) => End::Dropped(text(&line["by"])),
        ("blocked", _) => End::Blocked(text(&line["by"])),
        ("in flight", _) => End::InFlight,
        _ => return None,
    };
    Some(What::Unreceived { message, end })
}
