//! Finds the first difference between two runs, and prints it with the states there.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use synod_machine::NodeId;
use synod_sim::{Shown, Timeline, TimelineEvent};

use crate::report::fold;

/// The number of common events shown before the difference.
const BEFORE: usize = 3;
/// The number of events shown after it, of each run.
const AFTER: usize = 3;

/// The first difference of two runs as text; none if they are equal.
pub fn diff(one: &Timeline, other: &Timeline, names: (&str, &str)) -> Option<String> {
    let place = one.first_difference(other)?;
    let mut text = format!("the same up to moment {place}");
    let common = &one.events()[..place];
    text += if common.is_empty() { "\n" } else { ":\n" };
    for event in &common[place.saturating_sub(BEFORE)..] {
        text += &line("    ", event);
    }
    for (name, timeline) in [(names.0, one), (names.1, other)] {
        let _ = writeln!(text, "\n{name} goes on");
        match timeline.events().get(place..).unwrap_or_default() {
            [] => text += "    nothing: it ends here\n",
            rest => rest.iter().take(AFTER).for_each(|event| text += &line("    ", event)),
        }
    }
    text += &states(one, other, place, names);
    Some(text)
}

fn line(margin: &str, event: &TimelineEvent) -> String {
    let millis = event.time.since_start().as_secs_f64() * 1e3;
    let mut text = fold(&format!("{margin}{millis:.3} ms  {}", event.words()), margin.len() + 2);
    if let Shown::Step { effects, .. } = &event.shown {
        for effect in effects {
            text += &fold(&format!("{margin}    ⇒ {effect}"), margin.len() + 6);
        }
    }
    text
}

/// The states of both runs that differ, after the first step of each from the difference on.
fn states(one: &Timeline, other: &Timeline, place: usize, names: (&str, &str)) -> String {
    let (mine, theirs) = (state_after(one, place), state_after(other, place));
    let mut text = String::new();
    for node in &one.nodes {
        let (Some(mine), Some(theirs)) = (mine.get(node), theirs.get(node)) else { continue };
        for (name, value) in mine {
            let also = theirs.iter().find(|(known, _)| known == name).map(|(_, value)| value);
            if also != Some(value) {
                let also = also.map_or("-", String::as_str);
                text += &fold(&format!("    {node} {name}: {value} | {also}"), 6);
            }
        }
    }
    match text.is_empty() {
        true => "\nstates are the same\n".to_owned(),
        false => format!("\nstates there, {} | {}\n{text}", names.0, names.1),
    }
}

type State = Vec<(String, String)>;

fn state_after(timeline: &Timeline, place: usize) -> BTreeMap<NodeId, State> {
    // The first event that differs may be a message's fate, which has no state.
    let rest = timeline.events().get(place..).unwrap_or_default();
    let step = rest.iter().position(|event| matches!(event.shown, Shown::Step { .. })).unwrap_or(0);
    states_until(timeline, place + step + 1)
}

/// The states of all nodes after that many events.
pub fn states_until(timeline: &Timeline, events: usize) -> BTreeMap<NodeId, State> {
    let mut states = BTreeMap::new();
    for event in timeline.events().iter().take(events) {
        if let Shown::Step { node, state, .. } = &event.shown {
            states.insert(*node, state.clone());
        }
    }
    states
}

/// The step of that number as text, with the states of all nodes after it and its changes. None if
/// there is no such step.
pub fn moment(timeline: &Timeline, number: u64) -> Option<String> {
    let at = timeline
        .events()
        .iter()
        .position(|event| matches!(&event.shown, Shown::Step { number: known, .. } if *known == number))?;
    let (before, after) = (states_until(timeline, at), states_until(timeline, at + 1));
    let mut text = line("", &timeline.events()[at]);
    for node in &timeline.nodes {
        let Some(state) = after.get(node) else {
            let _ = writeln!(text, "\n{node} has not started");
            continue;
        };
        let _ = writeln!(text, "\n{node}");
        for (name, value) in state {
            let was = before.get(node).and_then(|state| state.iter().find(|(known, _)| known == name));
            let changed = match was {
                Some((_, was)) if was != value => format!("   (was {was})"),
                _ => String::new(),
            };
            text += &fold(&format!("  {name}: {value}{changed}"), 4);
        }
    }
    Some(text)
}
