//! Pairs the start and the end of each disturbance of the system.

use std::time::Duration;

use super::datum::Datum;
use super::log::Disturbance;

/// Disturbances so far.
#[derive(Debug, Default)]
pub(super) struct Disturbances {
    all: Vec<Disturbance>,
    /// Those that have not ended: their number or name, and their index.
    open: Vec<(Option<i64>, String, usize)>,
    /// The one that ended last, by the name of its end: Jepsen records the end twice, when it
    /// starts and when it is done.
    closed: Option<(String, usize)>,
}

impl Disturbances {
    /// A nemesis records each action twice, before and after.
    pub fn nemesis(&mut self, at: Duration, function: &str, value: &Datum) {
        if let Some((_, index)) = self.closed.as_ref().filter(|(name, _)| name == function) {
            self.all[*index].to = Some(at);
            self.closed = None;
            return;
        }
        self.closed = None;
        if let Some(position) = self.open.iter().position(|(_, name, _)| ends(name, function)) {
            let (_, _, index) = self.open.remove(position);
            self.all[index].to = Some(at);
            self.closed = Some((function.to_owned(), index));
            return;
        }
        let what = if value.is_nil() { function.to_owned() } else { format!("{function} {}", plain(value)) };
        if let Some((_, _, index)) = self.open.iter().find(|(_, name, _)| name == function) {
            self.all[*index].what = what;
            return;
        }
        self.begin(at, None, function.to_owned(), what);
    }

    /// One begins, under a number or a name.
    pub fn begin(&mut self, at: Duration, id: Option<i64>, name: String, what: String) {
        if self.all.len() == DISTURBANCES_MAX {
            return;
        }
        self.open.push((id, name, self.all.len()));
        self.all.push(Disturbance { what, from: at, to: None });
    }

    /// The one with a number ends.
    pub fn end_numbered(&mut self, at: Duration, id: i64) {
        if let Some(position) = self.open.iter().position(|(other, _, _)| *other == Some(id)) {
            let (_, _, index) = self.open.remove(position);
            self.all[index].to = Some(at);
        }
    }

    /// All of them, in the order of their beginning.
    pub fn finish(self) -> Vec<Disturbance> {
        self.all
    }
}

/// The greatest number of disturbances that are kept.
const DISTURBANCES_MAX: usize = 100_000;

/// Whether the current action of a nemesis ends the one called `name`: `start` and `stop`,
/// `start-partition` and `stop-partition`, `kill` and `start`, `pause` and `resume`, `isolate` and
/// `recover`.
fn ends(name: &str, now: &str) -> bool {
    let (begun, subject) = name.split_once('-').unwrap_or((name, ""));
    let (ending, other) = now.split_once('-').unwrap_or((now, ""));
    if subject != other && !matches!(ending, "heal" | "recover" | "reset") {
        return false;
    }
    matches!(
        (begun, ending),
        ("start", "stop" | "heal" | "recover")
            | ("kill" | "crash", "start" | "restart" | "recover" | "stop")
            | ("pause", "resume" | "start" | "stop")
            | (
                "partition" | "isolate" | "split" | "majority" | "bridge",
                "heal" | "recover" | "stop" | "start"
            )
            | ("bump" | "strobe" | "scramble" | "skew", "reset" | "stop" | "fix")
    )
}

/// A value in words, without the quotes around a single text.
fn plain(value: &Datum) -> String {
    match value {
        Datum::Text(text) => text.to_string(),
        other => other.to_string(),
    }
}
