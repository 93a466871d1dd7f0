//! [`View`]: the state of a machine as text.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::{Debug, Display};
use core::time::Duration;

use crate::{Mono, NodeId};

/// The text of an absent value and of an empty list.
const NONE: &str = "none";
/// The name of the entry of [`View::waits_for`].
const WAITS_FOR: &str = "waits for";

/// A machine's state as names and values, for the laboratory and for status pages.
///
/// [Pictures](crate::Picture) read the forms that these methods write. A name that begins with `_`
/// is only for pictures, and pages do not list it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The lines, in the order in which they were added.
    pub entries: Vec<(String, String)>,
}

impl View {
    /// Adds a value in its `Debug` form. That suits numbers, and types that have
    /// [words](crate::words!).
    pub fn show(&mut self, name: &str, value: impl Debug) {
        self.text(name, format_args!("{value:?}"));
    }

    /// Adds a text.
    pub fn text(&mut self, name: &str, value: impl Display) {
        self.entries.push((name.to_string(), value.to_string()));
    }

    /// Adds `yes` or `no`.
    pub fn flag(&mut self, name: &str, value: bool) {
        self.text(name, if value { "yes" } else { "no" });
    }

    /// Adds values as `14, 21, 42`, or `none` if there are none. An `Option` is such a list.
    pub fn list(&mut self, name: &str, items: impl IntoIterator<Item: Debug>) {
        self.join(name, ", ", items.into_iter().map(|item| format!("{item:?}")));
    }

    /// Adds pairs as `n1=3; n2=5`, or `none`. A semicolon in a pair becomes a comma.
    pub fn pairs<K: Display, V: Display>(&mut self, name: &str, pairs: impl IntoIterator<Item = (K, V)>) {
        self.join(
            name,
            "; ",
            pairs.into_iter().map(|(key, value)| format!("{key}={value}").replace(';', ",")),
        );
    }

    /// Adds a number that changes between steps: its values at some times after `since`. A curve
    /// starts them at each step that changes the entry.
    pub fn course(&mut self, name: &str, since: Mono, points: impl IntoIterator<Item = (Duration, f64)>) {
        let millis = |time: Duration| format!("{:.3} ms", time.as_secs_f64() * 1e3);
        let points = points.into_iter().map(|(after, value)| (millis(after), format!("{value:.2}")));
        self.pairs(name, [("since".to_string(), millis(since.since_start()))].into_iter().chain(points));
    }

    /// Names the nodes from which this one needs a message before it can go on, if there are any.
    /// The simulator then says who is blocked by whom.
    pub fn waits_for(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        let mut nodes: Vec<NodeId> = nodes.into_iter().collect();
        nodes.sort_unstable();
        nodes.dedup();
        if !nodes.is_empty() {
            self.list(WAITS_FOR, nodes);
        }
    }

    /// The nodes of [`View::waits_for`].
    pub fn awaited(&self) -> Vec<NodeId> {
        let lists = self.entries.iter().filter(|(name, _)| name == WAITS_FOR);
        lists.flat_map(|(_, nodes)| nodes.split(", ")).filter_map(|node| crate::parse(node).ok()).collect()
    }

    /// The entries that are meant for people.
    pub fn listed(&self) -> impl Iterator<Item = &(String, String)> {
        self.entries.iter().filter(|(name, _)| !name.starts_with('_') && !name.contains("._"))
    }

    /// Adds the lines of a part, with `prefix.` before each name.
    pub fn scope(&mut self, prefix: &str, child: impl FnOnce(&mut View)) {
        let mut view = View::default();
        child(&mut view);
        self.entries
            .extend(view.entries.into_iter().map(|(name, value)| (format!("{prefix}.{name}"), value)));
    }

    fn join(&mut self, name: &str, separator: &str, items: impl Iterator<Item = String>) {
        let items: Vec<String> = items.collect();
        self.text(name, if items.is_empty() { NONE.to_string() } else { items.join(separator) });
    }
}
