//! The report for people.

use std::fmt::Write as _;

use super::{Anomalous, Answer, Core, Explained};
use crate::format::objects::{self, Keying, Parts};
use crate::format::{Datum, Ending, Log, Operation};
use crate::model::{AnomalyName, Breach, Finding, Judgement, Summary};
use crate::words::{cut, joined, printable};

/// How many operations of a core, of an order or of a witness are listed.
const LISTED_MAX: usize = 24;
/// How much of an order is shown.
const ORDER_SHOWN_MAX: usize = 12;
/// Longest description of a value within a line, in characters.
const VALUE_CHARACTERS_MAX: usize = 48;
/// Longest description of a request to an etcd, and of its answer, in characters.
const REQUEST_CHARACTERS_MAX: usize = 160;

/// The report on an answer, in lines of at most `columns` characters as far as words allow.
/// Control characters from the log are escaped.
pub fn report(log: &Log, answer: &Answer, columns: usize) -> String {
    let mut report = Report { log, answer, columns, text: String::new() };
    match answer.findings.as_slice() {
        [explained] => report.finding(explained),
        findings => report.several(findings),
    }
    report.anomalies();
    answer.assumptions.iter().for_each(|assumption| report.paragraph(assumption));
    report.text
}

/// A report that is being written.
struct Report<'a> {
    log: &'a Log,
    answer: &'a Answer,
    columns: usize,
    text: String,
}

impl Report<'_> {
    /// Adds a line. Any part of it may come from the file, so all text goes through here.
    fn put(&mut self, line: &str) {
        let _ = writeln!(self.text, "{}", printable(line));
    }

    /// Adds a sentence, and indents all its lines but the first.
    fn line(&mut self, sentence: &str, indent: &str) {
        wrapped(sentence, self.columns, indent).iter().for_each(|line| self.put(line));
    }

    /// Adds an empty line, unless the report begins here, and a sentence.
    fn paragraph(&mut self, sentence: &str) {
        self.gap(!self.text.is_empty());
        self.line(sentence, "");
    }

    fn gap(&mut self, is_wanted: bool) {
        self.text.extend(is_wanted.then_some('\n'));
    }

    fn steps(&mut self, breach: &Breach) {
        breach.steps.iter().for_each(|step| self.line(&format!("- {}", step.text), "  "));
    }

    /// Reports several models: a summary, a line for each, and why the weakest broken ones are
    /// broken. A stronger one is broken for the same reason.
    fn several(&mut self, findings: &[Explained]) {
        let summary = Summary::new(findings.iter().map(|explained| explained.judgement.clone()).collect());
        summary.to_string().lines().for_each(|line| self.line(line, "  "));
        self.gap(true);
        let titles = summary.judgements.iter().map(|judgement| judgement.model.title().chars().count());
        let wide = titles.max().unwrap_or_default();
        for Judgement { model, finding } in &summary.judgements {
            let verdict = match finding {
                Finding::Kept => "kept".to_owned(),
                Finding::Broken(breach) => breach
                    .anomaly
                    .as_ref()
                    .map_or_else(|| "broken".to_owned(), |name| format!("broken: {name}")),
                Finding::Unknown { .. } => "unknown".to_owned(),
            };
            let lines =
                wrapped(&format!("{:<wide$}  {verdict}", model.title()), self.columns.max(wide + 2), "  ");
            lines.iter().for_each(|line| self.put(line));
        }
        let broken = findings.iter().filter(|each| summary.weakest_broken.contains(&each.judgement.model));
        let mut reported: Vec<&Finding> = Vec::new();
        for explained in broken.chain(findings.iter().filter(|each| each.judgement.is_unknown())) {
            if !reported.contains(&&explained.judgement.finding) {
                reported.push(&explained.judgement.finding);
                self.finding(explained);
            }
        }
    }

    /// The names of all anomalies of transactions, if there are more than were already named.
    fn anomalies(&mut self) {
        let mut named: Vec<&AnomalyName> = match &self.answer.findings[..] {
            [only] => Vec::from_iter(only.judgement.breach().and_then(|breach| breach.anomaly.as_ref())),
            _ => Vec::new(),
        };
        let mut heading = Some(if named.is_empty() { "\nAnomalies:\n" } else { "\nOther anomalies:\n" });
        for Anomalous { name, meaning, breaks, operations } in &self.answer.anomalies {
            if !named.contains(&name) {
                named.push(name);
                self.text.extend(heading.take());
                let more =
                    operations.len().checked_sub(LISTED_MAX + 1).map(|more| format!("and {} more", more + 1));
                let them = joined(
                    operations.iter().take(LISTED_MAX).map(|index| format!("T{index}")).chain(more),
                    ", ",
                );
                let them = if operations.is_empty() { String::new() } else { format!(" ({them})") };
                self.line(&format!("- {name}: {meaning}{them}; it breaks {}.", breaks.title()), "  ");
            }
        }
    }

    fn finding(&mut self, explained: &Explained) {
        let title = explained.judgement.model.title();
        let breach = match &explained.judgement.finding {
            Finding::Kept => return self.paragraph(&format!("Kept: {title}.")),
            Finding::Unknown { reason } => {
                return self.paragraph(&format!("Unknown: {title}, because {reason}."));
            }
            Finding::Broken(breach) => breach,
        };
        let operations: Vec<usize> = breach.witness.iter().map(|each| each.id.0 as usize).collect();
        if let (Some(core), [last, concurrent @ ..]) = (&explained.core, &operations[..]) {
            return self.linearizability(core, breach, *last, concurrent);
        }
        let sentence = named(self.answer, breach);
        let starts_with_name = breach.anomaly.is_some() && self.answer.object.is_transactional();
        let sentence = if starts_with_name { sentence } else { capitalized(&sentence) };
        self.paragraph(&format!("Broken: {title}. {sentence}."));
        self.gap(!operations.is_empty());
        self.list(&operations, Some(self.answer.mark()), &|_| String::new());
        self.gap(!breach.steps.is_empty());
        self.steps(breach);
        if let Some(first) = operations.first().filter(|_| starts_with_name && !breach.steps.is_empty()) {
            self.line(&format!("So T{first} would come before itself."), "");
        }
    }

    /// Explains why there is no linearization: the operation, the operations that already
    /// contradict it, the possible states, and an order of what came before.
    fn linearizability(&mut self, core: &Core, breach: &Breach, last: usize, concurrent: &[usize]) {
        let (log, keying) = (self.log, self.answer.keying);
        let operation = &log.operations[last];
        let (what, process, lines) =
            (describe(operation, keying), log.client_name(operation.client), lines_of(operation));
        self.paragraph(&format!(
            "Broken: linearizability. `{what}` of process {process} ({lines}) cannot have taken effect at any \
             moment between its invocation and its return."
        ));
        self.paragraph(&core_sentence(core));
        self.list(&core.operations, None, &|index| {
            let alike = core.alike.iter().find(|(other, _)| *other == index);
            let alike = alike.map_or_else(String::new, |(_, count)| format!("  and {count} such before it"));
            alike + if index == last { "  <- cannot be placed" } else { "" }
        });
        if !breach.steps.is_empty() {
            self.paragraph("It fails in every state that was possible when it returned:");
            self.steps(breach);
        }
        if !concurrent.is_empty() {
            self.paragraph("These operations were in flight, and no order of them helps:");
            self.list(concurrent, None, &|_| String::new());
        }
        if let Some(order) = self.answer.orders.first().filter(|order| !order.is_empty()) {
            let cut = order.len().saturating_sub(ORDER_SHOWN_MAX);
            let shown = order[cut..].iter().map(|&index| &log.operations[index]);
            let shown =
                joined(shown.map(|it| format!("{} (line {})", describe(it, keying), it.place.line)), ", ");
            let lead = if cut > 0 { format!("{cut} others, then ") } else { String::new() };
            self.paragraph(&format!(
                "Everything before it can be explained, for example in this order: {lead}{shown}."
            ));
        }
    }

    /// Lists operations, one a line: with their numbers if these have a `mark`, and with a `note`.
    fn list(&mut self, operations: &[usize], mark: Option<&str>, note: &dyn Fn(usize) -> String) {
        let (earlier, shown) = operations.split_at(operations.len().saturating_sub(LISTED_MAX));
        if !earlier.is_empty() {
            self.put(&format!("  {} earlier ones, and", earlier.len()));
        }
        let log = self.log;
        let cells = |&index: &usize| {
            let operation = &log.operations[index];
            let number = mark.map_or_else(String::new, |mark| format!("{mark}{index}  "));
            [
                number,
                lines_of(operation),
                log.client_name(operation.client),
                describe(operation, self.answer.keying),
            ]
        };
        let rows: Vec<[String; 4]> = shown.iter().map(cells).collect();
        let [a, b, c] =
            [0, 1, 2].map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
        for ([number, lines, process, what], &index) in rows.iter().zip(shown) {
            let (line, note) =
                (format!("  {number:<a$}{lines:<b$}  process {process:<c$}  {what}"), note(index));
            self.put(&(cut(&line, self.columns.saturating_sub(note.chars().count())) + &note));
        }
    }
}

/// The reason with the anomaly's name in the literature. For transactions the name comes first.
pub fn named(answer: &Answer, breach: &Breach) -> String {
    match &breach.anomaly {
        Some(name) if answer.object.is_transactional() => format!("{name}: {}", breach.sentence),
        Some(name) => format!("{} ({name})", breach.sentence),
        None => breach.sentence.clone(),
    }
}

fn capitalized(sentence: &str) -> String {
    let mut characters = sentence.chars();
    characters.next().map_or_else(String::new, |first| first.to_uppercase().chain(characters).collect())
}

fn core_sentence(core: &Core) -> String {
    let named = core.operations.len() + core.alike.iter().map(|(_, count)| count).sum::<usize>();
    let these = match named {
        1 => "This operation alone is".to_owned(),
        count => format!("These {count} operations are"),
    };
    let before = match core.before {
        0 => String::new(),
        count => format!(" after the {count} before them"),
    };
    let others = match core.others {
        0 => String::new(),
        1 if core.others_are_answered => ", whenever the other one returned".to_owned(),
        1 => ", whether the other one took effect at any time after its invocation or never".to_owned(),
        count if core.others_are_answered => format!(", whenever the other {count} of the prefix returned"),
        count => {
            format!(
                ", whenever after their invocation the other {count} of the prefix took effect, if at all"
            )
        }
    };
    let rest = if core.is_minimal { "" } else { " (fewer may be; the search was cut short)" };
    format!("{these} impossible already{before}{others}{rest}:")
}

fn lines_of(operation: &Operation) -> String {
    match &operation.ending {
        Ending::Returned { place, .. } if place.line != operation.place.line => {
            format!("lines {}-{}", operation.place.line, place.line)
        }
        _ => format!("line {}", operation.place.line),
    }
}

/// An operation in a few words: `write 3`, `read → 3`, `"a": append "x" → ?`,
/// `append x 1, r y [1 2]`. `keying` says how the log names its objects.
pub fn describe(operation: &Operation, keying: Keying) -> String {
    let mut text = String::new();
    if let Some(request) = etcd_request(operation) {
        return request;
    }
    let parts = keying.split(operation).unwrap_or(Parts {
        key: operation.key.as_ref(),
        argument: &operation.argument,
        answer: None,
    });
    if let Some(key) = parts.key {
        let _ = write!(text, "{}: ", short(key));
    }
    if !transaction(&mut text, operation) {
        single(&mut text, operation, parts);
    }
    match &operation.ending {
        Ending::Returned { .. } => {}
        Ending::Failed { .. } => text.push_str(" → failed"),
        Ending::Unknown { .. } => text.push_str(" → ?"),
    }
    text
}

/// A request to an etcd, if it is one, as its client would write it.
fn etcd_request(operation: &Operation) -> Option<String> {
    let Datum::Map(_) = operation.argument else { return None };
    let shown = match &operation.ending {
        // A failed operation is shown as it was invoked.
        Ending::Failed { .. } => {
            &Operation { ending: Ending::Unknown { at: None, error: None }, ..operation.clone() }
        }
        _ => operation,
    };
    let (request, answer) = objects::etcd(shown).ok()??;
    let answer = match (&operation.ending, answer) {
        (_, Some(answer)) => answer.to_string(),
        (Ending::Failed { .. }, None) => "failed".to_owned(),
        (_, None) => "?".to_owned(),
    };
    let request = cut(&request.to_string(), REQUEST_CHARACTERS_MAX);
    Some(format!("{request} → {}", cut(&answer, REQUEST_CHARACTERS_MAX)))
}

/// The parts of a transaction, if it is one.
fn transaction(text: &mut String, operation: &Operation) -> bool {
    let value = objects::returned(operation).filter(|value| !value.is_nil()).unwrap_or(&operation.argument);
    let Some(parts) = value.as_list() else { return false };
    if &*operation.function != "txn" && !objects::has_parts(value) {
        return false;
    }
    if parts.is_empty() {
        text.push_str("nothing");
    }
    for (index, part) in parts.iter().enumerate() {
        let before = if index == 0 { "" } else { ", " };
        let words = part.as_list().unwrap_or_default().iter().enumerate().map(|(index, word)| {
            // The function and the key are names; values are distinguished by how they are written.
            word.as_name().filter(|_| index < 2).map_or_else(|| word.to_string(), str::to_owned)
        });
        let _ = write!(text, "{before}{}", joined(words, " "));
    }
    true
}

fn single(text: &mut String, operation: &Operation, parts: Parts<'_>) {
    let Parts { argument, answer, .. } = parts;
    text.push_str(&operation.function);
    if !argument.is_nil() {
        let _ = write!(text, " {}", short(argument));
    }
    let is_question =
        matches!(&*operation.function, "read" | "r" | "get" | "dequeue" | "elements" | "contains" | "range");
    if let Some(value) = answer {
        // `nil` is a result only of a read.
        let is_news = value != argument && !value.is_nil();
        if is_question || is_news {
            let _ = write!(text, " → {}", short(value));
        }
    }
}

fn short(value: &Datum) -> String {
    cut(&value.to_string(), VALUE_CHARACTERS_MAX)
}

/// A sentence in lines of at most `columns` characters, all but the first indented. A longer word
/// has its own line.
pub fn wrapped(sentence: &str, columns: usize, indent: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut width = 0;
    for word in sentence.split(' ') {
        let length = word.chars().count();
        let line = lines.last_mut().expect("there is always a line");
        if width > 0 && width + 1 + length > columns {
            lines.push(format!("{indent}{word}"));
            width = indent.chars().count() + length;
        } else {
            if width > 0 {
                line.push(' ');
                width += 1;
            }
            line.push_str(word);
            width += length;
        }
    }
    lines
}
