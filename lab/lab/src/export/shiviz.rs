//! Exports to ShiViz: two lines for each event, `event` and `host {clock}`, as its default regular
//! expression expects.
//!
//! ShiViz has events and vector clocks, but no messages. So a lost message becomes an event of its
//! sender.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::source::{Source, What};

type Clock = BTreeMap<u64, u64>;

pub(super) fn export(source: &Source) -> String {
    // The expression ends a host at the first space.
    let host = |node: u64| source.name(node).replace(|c: char| c.is_whitespace() || "\"\\".contains(c), "_");
    let mut clocks: BTreeMap<u64, Clock> = BTreeMap::new();
    let mut sent: BTreeMap<u64, Clock> = BTreeMap::new();
    let mut text = String::new();
    let mut write_event = |node: u64, cause: Option<&Clock>, what: &str| {
        let clock = clocks.entry(node).or_default();
        for (other, count) in cause.into_iter().flatten() {
            let known = clock.entry(*other).or_default();
            *known = (*known).max(*count);
        }
        *clock.entry(node).or_default() += 1;
        let counts: Vec<String> =
            clock.iter().map(|(node, count)| format!("\"{}\":{count}", host(*node))).collect();
        let _ = writeln!(text, "{}\n{} {{{}}}", one_line(what), host(node), counts.join(", "));
        clock.clone()
    };
    for event in &source.events {
        match &event.what {
            What::Step(step) => {
                let cause = step.cause.and_then(|cause| sent.get(&cause));
                let clock = write_event(step.node, cause, &source.words(event));
                sent.extend(step.sends.iter().map(|id| (*id, clock.clone())));
            }
            What::Unreceived { message, .. } => {
                write_event(source.messages[message].from, None, &source.words(event));
            }
            What::World { node: Some(node), kind, text } => {
                write_event(*node, None, &format!("{kind}: {text}"));
            }
            What::World { node: None, .. } => {}
        }
    }
    text
}

fn one_line(text: &str) -> String {
    text.replace(['\n', '\r'], " ")
}
