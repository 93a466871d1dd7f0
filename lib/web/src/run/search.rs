//! The search in a run. A query is a list of terms such as `type:append fate:dropped term>2`, and a
//! step matches if all of them hold. Terms about messages must hold for one message that it sent.

use std::cmp::Ordering;

use serde_json::{Value, json};

use super::index::{FATES, INPUTS, Message, Run};
use crate::Error;

/// The most steps that an answer lists.
const RESULTS_MAX: usize = 1_000;
const FIELDS: [&str; 10] = ["type", "fate", "from", "to", "fault", "node", "in", "role", "before", "after"];

enum Term {
    Step(Box<dyn Fn(&Run, usize) -> bool>),
    Message(Box<dyn Fn(&Run, &Message) -> bool>),
}

impl Run {
    /// The number of matching steps and messages, and the steps that follow or precede `from`.
    pub(super) fn search(&self, query: &str, from: usize, is_backward: bool) -> Result<Value, Error> {
        let (mut of_steps, mut of_messages) = (Vec::new(), Vec::new());
        let mut start = 0;
        for word in query.split(char::is_whitespace) {
            if !word.is_empty() {
                match self.term(word, start)? {
                    Term::Step(test) => of_steps.push(test),
                    Term::Message(test) => of_messages.push(test),
                }
            }
            start += width(word) + 1;
        }
        if of_steps.is_empty() && of_messages.is_empty() {
            return Err(Error::bad("expected a term such as fate:dropped or node:n1").with("at", 0));
        }
        let (mut messages, mut events) = (0, Vec::new());
        for step in 0..self.steps.len() {
            let matches = |message: &&Message| of_messages.iter().all(|test| test(self, message));
            let sent = self.messages[self.sent(step)].iter().filter(matches).count();
            if (sent > 0 || of_messages.is_empty()) && of_steps.iter().all(|test| test(self, step)) {
                messages += sent;
                events.push(step);
            }
        }
        let count = events.len();
        let (earlier, later) = events.split_at(events.partition_point(|step| *step < from));
        let events = if is_backward {
            &earlier[earlier.len().saturating_sub(RESULTS_MAX)..]
        } else {
            &later[..later.len().min(RESULTS_MAX)]
        };
        Ok(
            json!({ "count": count, "messages": (!of_messages.is_empty()).then_some(messages), "events": events }),
        )
    }

    /// Parses a term that begins at position `start` of the query.
    fn term(&self, word: &str, start: usize) -> Result<Term, Error> {
        let Some(split) = word.find([':', '<', '=', '>']).filter(|split| *split > 0) else {
            return Ok(plain_term(word));
        };
        let (field, value) = (&word[..split], &word[split + 1..]);
        let at = start + width(field) + 1;
        let ordering = match &word[split..=split] {
            ":" => return self.field_term(field, value, start, at),
            "<" => Ordering::Less,
            "=" => Ordering::Equal,
            _ => Ordering::Greater,
        };
        let mut keys: Vec<&str> =
            self.nodes.iter().flat_map(|node| node.state.keys()).map(String::as_str).collect();
        keys.sort_unstable();
        keys.dedup();
        let key = keys[choose("an entry of the state", &keys, field, start)?].to_owned();
        let (or_equal, value) = value.strip_prefix('=').map_or((false, value), |rest| (true, rest));
        let (bound, text) = (value.parse::<f64>().ok(), value.to_owned());
        if bound.is_none() && ordering.is_ne() {
            return Err(expected("a number", value, at + usize::from(or_equal)));
        }
        Ok(Term::Step(Box::new(move |run, step| {
            let Some(found) = run.node(step).value(&key, step + 1) else { return false };
            match found.parse::<f64>().ok().zip(bound) {
                Some((found, bound)) => {
                    found.total_cmp(&bound) == ordering || (or_equal && found.total_cmp(&bound).is_eq())
                }
                None => ordering.is_eq() && is_same(found, &text),
            }
        })))
    }

    fn field_term(&self, field: &str, value: &str, start: usize, at: usize) -> Result<Term, Error> {
        let node =
            || choose("a node", &self.nodes.iter().map(|node| &node.name).collect::<Vec<_>>(), value, at);
        let number = |prefix: char, what| {
            value
                .strip_prefix(prefix)
                .unwrap_or(value)
                .parse::<usize>()
                .map_err(|_| expected(what, value, at))
        };
        let step = |test: Box<dyn Fn(&Run, usize) -> bool>| Ok(Term::Step(test));
        let message = |test: Box<dyn Fn(&Run, &Message) -> bool>| Ok(Term::Message(test));
        match FIELDS[choose("a field", &FIELDS, field, start)?] {
            "type" => {
                let kind = choose("a kind of message", &self.kinds, value, at)?;
                message(Box::new(move |_, message| message.kind as usize == kind))
            }
            "fate" if value == "lost" => message(Box::new(|_, message| message.is_lost())),
            "fate" => {
                let fate = choose("a fate", &FATES, value, at)?;
                message(Box::new(move |_, message| usize::from(message.fate) == fate))
            }
            "from" => {
                let node = node()?;
                message(Box::new(move |run, message| run.steps[message.step as usize].node as usize == node))
            }
            "to" => {
                let id = self.nodes[node()?].id;
                message(Box::new(move |_, message| message.to == id))
            }
            "fault" => {
                let id = number('f', "a fault such as f0")?;
                message(Box::new(move |_, message| message.fault.is_some_and(|fault| fault as usize == id)))
            }
            "node" => {
                let node = node()?;
                step(Box::new(move |run, step| run.steps[step].node as usize == node))
            }
            "in" => {
                let input = choose("a kind of input", &INPUTS, value, at)?;
                step(Box::new(move |run, step| usize::from(run.steps[step].input) == input))
            }
            "role" => {
                let (letters, names): (Vec<char>, Vec<&String>) = self.header.roles.iter().unzip();
                let role = letters[choose("a role", &names, value, at)?];
                step(Box::new(move |run, step| run.steps[step].role == role))
            }
            side => {
                let bound = number('e', "an event such as e12")?;
                let ordering = if side == "before" { Ordering::Less } else { Ordering::Greater };
                step(Box::new(move |_, step| step.cmp(&bound) == ordering))
            }
        }
    }
}

/// An id such as `e250` or `m64`, or a word in the step's input or effects.
fn plain_term(word: &str) -> Term {
    let id = |prefix| word.strip_prefix(prefix)?.parse::<u64>().ok();
    if let Some(id) = id('e') {
        return Term::Step(Box::new(move |_, step| step as u64 == id));
    }
    if let Some(id) = id('m') {
        return Term::Message(Box::new(move |_, message| message.id == id));
    }
    let word = word.to_ascii_lowercase();
    // The raw line rules out most steps much faster than parsing would.
    let escaped = Value::from(word.as_str()).to_string();
    let escaped = escaped[1..escaped.len() - 1].to_owned();
    Term::Step(Box::new(move |run, step| {
        String::from_utf8_lossy(run.line(step)).to_ascii_lowercase().contains(&escaped) && {
            let line = run.parse(step);
            let items = line["out"].as_array().into_iter().flatten().chain([&line["in"]]);
            items.filter_map(|item| item["b"].as_str()).any(|body| body.to_ascii_lowercase().contains(&word))
        }
    }))
}

/// The position of a value among the choices.
fn choose(what: &str, choices: &[impl AsRef<str>], value: &str, at: usize) -> Result<usize, Error> {
    choices.iter().position(|choice| is_same(choice.as_ref(), value)).ok_or_else(|| {
        let mut names: Vec<String> =
            choices.iter().take(20).map(|choice| choice.as_ref().replace(' ', "-")).collect();
        names.extend((choices.len() > names.len()).then(|| "…".to_owned()));
        let names = if names.is_empty() { "this run has none".to_owned() } else { names.join(", ") };
        expected(&format!("{what} ({names})"), value, at)
    })
}

/// A term has no spaces, so a hyphen stands for one.
fn is_same(name: &str, typed: &str) -> bool {
    name.replace([' ', '_'], "-").eq_ignore_ascii_case(&typed.replace('_', "-"))
}

fn expected(what: &str, found: &str, at: usize) -> Error {
    let found = if found.is_empty() { "nothing".to_owned() } else { format!("`{found}`") };
    Error::bad(format!("expected {what}, found {found}")).with("at", at)
}

/// The length of a text in the browser, which counts UTF-16 units.
fn width(text: &str) -> usize {
    text.encode_utf16().count()
}
