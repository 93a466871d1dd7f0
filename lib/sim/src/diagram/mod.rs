//! Space-time diagrams as text: one column per node, time running down, and each message with its
//! fate.
//!
//! If a run has more events than there is room for, a diagram shows those that make its point, and
//! folds the others into counts. `focus.rs` finds the steps that a violation is about, and
//! `selection.rs` chooses the rows.

mod focus;
mod rows;
mod selection;

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::{Machine, NodeId, RequestId, SendId};

use crate::erased::{self, Erased};
use crate::{RoleNames, TraceEvent, Violation};
use focus::Focus;
use rows::{Kind, Mark, Row, Rows};
use selection::Selection;

/// The form of a diagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagram {
    /// The width in characters.
    pub columns_max: usize,
    /// The most events that are shown. Folds, head and legend take more lines.
    pub lines_max: usize,
    /// Use ASCII characters only.
    pub ascii: bool,
    /// Show time as a number of steps, one for each millisecond, for explored paths.
    pub steps: bool,
}

impl Default for Diagram {
    fn default() -> Self {
        Diagram { columns_max: 80, lines_max: 40, ascii: false, steps: false }
    }
}

/// The most nodes with a column. If there are more, those involved most are shown.
const COLUMNS_MAX: usize = 12;
const TIME_CHARS: usize = 11;

/// The outcome of an event is cut short only after its text has been cut to this width.
const TEXT_CHARS_MIN: usize = 24;
/// The events of a step are left out if they would be cut to less than this width.
const EVENT_CHARS_MIN: usize = 13;
/// The most nodes without a column that are named.
const NAMED_MAX: usize = 8;

/// The signs besides the letters of roles.
const SIGNS: [(char, &str); 13] = [
    ('·', "active"),
    ('│', "idle"),
    ('#', "down"),
    ('*', "start"),
    ('≈', "paused"),
    ('▶', "delivered"),
    ('»', "again"),
    ('✕', "dropped"),
    ('▮', "blocked"),
    ('○', "in flight"),
    ('⇒', "reply"),
    ('⋮', "folded"),
    ('!', "part of the violation"),
];

/// The facts of a run that its events do not contain.
#[derive(Clone, Copy, Default)]
pub(crate) struct Facts<'a> {
    pub violation: Option<&'a Violation>,
    /// The requests that the checker holds against the run.
    pub requests: &'a [RequestId],
    pub roles: RoleNames,
    /// The number of the fault that dropped a message.
    pub dropped_by: Option<&'a BTreeMap<SendId, u64>>,
}

impl Facts<'_> {
    fn rows(&self, events: &mut dyn Iterator<Item = TraceEvent<Erased>>) -> (Vec<Row>, Focus) {
        let rows =
            Rows::of(&events.collect::<Vec<_>>(), self.roles, self.dropped_by.unwrap_or(&BTreeMap::new()));
        let focus = self.violation.map(|violation| Focus::of(&rows, violation, self.requests));
        (rows, focus.unwrap_or_default())
    }

    /// The numbers of the steps that the violation is about. For a lack of progress, these are the
    /// last steps of its nodes that were not routine.
    pub(crate) fn focus(&self, events: &mut dyn Iterator<Item = TraceEvent<Erased>>) -> Vec<u64> {
        let Some(violation) = self.violation else { return Vec::new() };
        let (rows, Focus { mut decisive, .. }) = self.rows(events);
        if decisive.is_empty() {
            decisive.extend(focus::last_work(&rows, &violation.nodes));
        }
        decisive.into_iter().filter_map(|place| Some(rows[place].step?.0)).collect()
    }
}

impl Diagram {
    /// Draws events, given in order.
    pub fn draw<'a, M: Machine + 'a>(
        &self,
        events: impl Iterator<Item = &'a TraceEvent<M>>,
        violation: Option<&Violation>,
    ) -> String {
        self.draw_erased(&mut events.map(erased::event), &Facts { violation, ..Facts::default() })
    }

    pub(crate) fn draw_erased(
        &self,
        events: &mut dyn Iterator<Item = TraceEvent<Erased>>,
        facts: &Facts<'_>,
    ) -> String {
        let (rows, focus) = facts.rows(events);
        let selection = match facts.violation {
            _ if self.steps => Selection::of_path(&rows, self.lines_max),
            Some(_) => Selection::of_violation(&rows, &focus, self.lines_max),
            None => Selection::of_calm_run(&rows, self.lines_max),
        };
        let mut parts = Vec::new();
        let mut next = 0;
        for place in selection.shown.iter().copied().chain([rows.len()]) {
            match selection.told_in(next..place).collect::<Vec<_>>()[..] {
                [] => {}
                // A fold would take a line as well.
                [only] => parts.push(Part::Row(only)),
                ref folded => parts.push(Part::Fold(folded.len())),
            }
            parts.extend((place < rows.len()).then_some(Part::Row(place)));
            next = place + 1;
        }
        let (columns, left_out) = columns(&rows, &parts, facts.violation);
        let mut lines = vec![self.head(&columns)];
        let mut signs = BTreeSet::new();
        for part in parts {
            lines.push(match part {
                Part::Row(place) => {
                    self.line(&rows[place], focus.decisive.contains(&place), &columns, &mut signs)
                }
                Part::Fold(count) => self.fold(&format!("{count} more"), &mut signs),
            });
        }
        let mut omitted = routine_counts(selection.routine());
        omitted.splice(..0, left_out);
        if !omitted.is_empty() {
            let head = self.fold("not shown:", &mut signs);
            let last = omitted.len() - 1;
            let parts = omitted
                .iter()
                .enumerate()
                .map(|(place, part)| format!(" {part}{}", if place < last { "," } else { "" }));
            lines.push(self.wrapped(head, TIME_CHARS, parts));
        }
        lines.push(self.legend(&signs, facts.roles));
        lines.iter().map(|line| self.fit(line) + "\n").collect()
    }

    fn head(&self, columns: &[NodeId]) -> String {
        let names: String = columns.iter().map(|node| format!("{:<3}", node.to_string())).collect();
        format!("{:>TIME_CHARS$} {names}", if self.steps { "step" } else { "ms" })
    }

    fn fold(&self, what: &str, signs: &mut BTreeSet<char>) -> String {
        signs.insert('⋮');
        format!("{:>TIME_CHARS$} {what}", '⋮')
    }

    /// The line of a row. Adds the signs in it to those that the legend explains.
    fn line(&self, row: &Row, is_decisive: bool, columns: &[NodeId], signs: &mut BTreeSet<char>) -> String {
        let place = |node: NodeId| columns.iter().position(|column| *column == node).map(|column| 3 * column);
        let mut chart = vec![' '; 3 * columns.len()];
        for (column, node) in columns.iter().enumerate() {
            chart[3 * column] = row.column(*node);
        }
        match &row.mark {
            Mark::Message { from, to, head } => {
                if let Some(start) = place(*from) {
                    let end = place(*to).unwrap_or(3 * columns.len());
                    arrow(&mut chart, start, end, *head);
                }
            }
            Mark::Node { node, sign } => {
                if let (Some(place), Some(sign)) = (place(*node), sign) {
                    chart[place] = *sign;
                }
            }
            Mark::World => {}
        }
        signs.extend(chart.iter().map(|sign| if *sign == '◀' { '▶' } else { *sign }));
        let chart: String = chart.into_iter().collect();
        let since_start = row.time.since_start();
        let time = match self.steps {
            true => since_start.as_millis().to_string(),
            false => format!("{:.3}", since_start.as_secs_f64() * 1_000.0),
        };
        signs.extend(row.outcome.contains('⇒').then_some('⇒'));
        signs.extend(is_decisive.then_some('!'));
        let time = if is_decisive { format!("!{time:>0$}", TIME_CHARS - 1) } else { time };
        let left = format!("{time:>TIME_CHARS$} {chart} ");
        // The event's name is at the right edge.
        let room = self.columns_max.saturating_sub(left.chars().count() + row.name.chars().count() + 1);
        let before_outcome = room.saturating_sub(row.outcome.chars().count());
        let mut text = cut(&row.text, before_outcome.max(TEXT_CHARS_MIN));
        let for_events = before_outcome.saturating_sub(text.chars().count());
        if for_events >= row.events.chars().count().min(EVENT_CHARS_MIN) {
            text += &cut(&row.events, for_events);
        }
        format!("{left}{:<room$} {}", cut(&(text + &row.outcome), room), row.name)
    }

    /// Explains the roles and signs that occur.
    fn legend(&self, signs: &BTreeSet<char>, roles: RoleNames) -> String {
        let mut unexplained = signs.clone();
        unexplained.retain(|sign| !matches!(sign, ' ' | '─'));
        let mut parts = Vec::new();
        for (sign, name) in roles.iter().chain(&SIGNS) {
            parts.extend(unexplained.take(sign).map(|sign| format!("  {sign} {name}")));
        }
        parts.extend(unexplained.iter().map(|letter| format!("  {letter} a role")));
        self.wrapped(" legend".to_owned(), " legend".len(), parts.into_iter())
    }

    /// Appends parts to a head, in as many indented lines as they need.
    fn wrapped(&self, head: String, indent: usize, parts: impl Iterator<Item = String>) -> String {
        let mut lines = vec![head];
        for part in parts {
            let last = lines.last_mut().expect("one was put in");
            if last.chars().count() + part.chars().count() > self.columns_max.max(40) {
                lines.push(" ".repeat(indent) + &part);
            } else {
                *last += &part;
            }
        }
        lines.join("\n")
    }

    /// Cuts lines at the width, and replaces characters that are not ASCII if `ascii` is set.
    fn fit(&self, text: &str) -> String {
        let lines = text.lines().map(|line| {
            let cut: String = line.chars().take(self.columns_max).map(|c| self.ascii_char(c)).collect();
            cut.trim_end().to_owned()
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    fn ascii_char(&self, c: char) -> char {
        if !self.ascii || c.is_ascii() {
            return c;
        }
        match c {
            '─' => '-',
            '│' => '|',
            '▶' | '→' | '⇒' => '>',
            '◀' => '<',
            '✕' => 'x',
            '▮' => '=',
            '○' => 'o',
            '»' => '%',
            '·' | '…' => '.',
            '⋮' => ':',
            '≈' => '~',
            '✓' => 'v',
            _ => '?',
        }
    }
}

/// A line between the head and the legend.
#[derive(Clone, Copy)]
enum Part {
    /// The row at this place.
    Row(usize),
    /// This many rows that are not shown.
    Fold(usize),
}

/// A text of at most `width` characters.
fn cut(text: &str, width: usize) -> String {
    match text.chars().count() > width {
        true => text.chars().take(width.saturating_sub(1)).chain(['…']).collect(),
        false => text.to_owned(),
    }
}

/// The numbers of routine events by kind, in words.
fn routine_counts<'a>(rows: impl Iterator<Item = &'a Row>) -> Vec<String> {
    let mut counts: BTreeMap<Kind, usize> = BTreeMap::new();
    for row in rows {
        *counts.entry(row.kind).or_default() += 1;
    }
    let words = |(kind, count)| {
        let (one, many) = match kind {
            Kind::Command => ("refusal", "refusals"),
            Kind::Receive => ("routine message", "routine messages"),
            Kind::Loss => ("more loss", "more losses"),
            Kind::InFlight => ("in flight", "in flight"),
            Kind::Timer => ("timer", "timers"),
            Kind::Sync => ("sync", "syncs"),
            Kind::Job => ("job", "jobs"),
            // Every run has its starts and links, and the loss of a `drop` fault names it.
            _ => return None,
        };
        Some(format!("{count} {}", if count == 1 { one } else { many }))
    };
    counts.into_iter().filter_map(words).collect()
}

/// The nodes with a column: those of the violation and those with the most events. Also returns
/// the other nodes in words, if there are any.
fn columns(rows: &[Row], parts: &[Part], violation: Option<&Violation>) -> (Vec<NodeId>, Option<String>) {
    let mut touched: BTreeMap<NodeId, usize> = BTreeMap::new();
    for part in parts {
        let Part::Row(place) = part else { continue };
        for node in rows[*place].mark.nodes() {
            *touched.entry(node).or_default() += 1;
        }
    }
    for node in violation.iter().flat_map(|violation| &violation.nodes) {
        *touched.entry(*node).or_default() += rows.len();
    }
    let mut columns: Vec<NodeId> = touched.keys().copied().collect();
    columns.sort_by_key(|node| std::cmp::Reverse(touched[node]));
    columns.truncate(COLUMNS_MAX);
    columns.sort_unstable();
    let others: BTreeSet<NodeId> =
        rows.iter().flat_map(|row| row.mark.nodes()).filter(|node| !columns.contains(node)).collect();
    let names: Vec<String> = others.iter().map(ToString::to_string).collect();
    let idle = if touched.len() > COLUMNS_MAX { "" } else { " (idle here)" };
    let words = match names.len() {
        0 => None,
        1..=NAMED_MAX => Some(format!("{}{idle}", names.join(" "))),
        count => Some(format!("{count} other nodes{idle}")),
    };
    (columns, words)
}

/// Draws a line from one column towards another, whose head shows the message's fate.
fn arrow(chart: &mut [char], start: usize, end: usize, head: char) {
    let turned = if head == '▶' && end < start { '◀' } else { head };
    if start < end {
        let last = (end - 1).min(chart.len() - 1);
        chart[start + 1..last].fill('─');
        chart[last] = turned;
    } else if end < start {
        chart[end + 2..start].fill('─');
        chart[end + 1] = turned;
    }
}
