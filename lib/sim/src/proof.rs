//! The events that prove a violation.
//!
//! A violation's sentence names its events as `e12`. Each of them is shown with the step that sent
//! the message it received. If the sentence names none, the last steps of the violation's nodes are
//! shown.

use std::collections::BTreeMap;

use synod_machine::{NodeId, SendId};

use crate::{Shown, Timeline, TimelineEvent, Violation};

/// Events shown at most, without the steps that caused them.
const EVENTS_MAX: usize = 8;

impl Timeline {
    /// The events that prove a violation, in order, one line each.
    pub fn proof(&self, violation: &Violation) -> Vec<String> {
        let (numbers, senders) = match named_events(&violation.sentence) {
            named if !named.is_empty() => (named, self.senders()),
            _ => (violation.nodes.iter().filter_map(|node| self.last_step(*node)).collect(), BTreeMap::new()),
        };
        let mut lines: BTreeMap<u64, String> = BTreeMap::new();
        for number in numbers.into_iter().take(EVENTS_MAX) {
            let Some(event) = self.step(number) else { continue };
            if let Shown::Step { cause: Some(cause), .. } = &event.shown
                && let Some(sender) = senders.get(cause)
                && let Some(sent) = self.step(*sender)
            {
                lines.insert(*sender, line(sent));
            }
            lines.insert(number, line(event));
        }
        lines.into_values().collect()
    }

    fn last_step(&self, at: NodeId) -> Option<u64> {
        self.events().iter().rev().find_map(|event| match &event.shown {
            Shown::Step { number, node, .. } if *node == at => Some(*number),
            _ => None,
        })
    }

    fn step(&self, wanted: u64) -> Option<&TimelineEvent> {
        let is_wanted =
            |event: &&TimelineEvent| matches!(&event.shown, Shown::Step { number, .. } if *number == wanted);
        self.events().iter().find(is_wanted)
    }

    /// The step that sent each message.
    fn senders(&self) -> BTreeMap<SendId, u64> {
        let steps = self.events().iter().filter_map(|event| match &event.shown {
            Shown::Step { number, sends, .. } => Some(sends.iter().map(|sent| (sent.id, *number))),
            _ => None,
        });
        steps.flatten().collect()
    }
}

fn line(event: &TimelineEvent) -> String {
    let millis = event.time.since_start().as_secs_f64() * 1e3;
    let effects = match &event.shown {
        Shown::Step { effects, .. } if !effects.is_empty() => format!(" ⇒ {}", effects.join("; ")),
        _ => String::new(),
    };
    format!("{millis:.3} ms {}{effects}", event.words())
}

/// The numbers of the events that a sentence names.
pub(crate) fn named_events(sentence: &str) -> Vec<u64> {
    let words = sentence.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter_map(|word| word.strip_prefix('e')?.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_found_in_a_sentence() {
        assert_eq!(named_events("two leaders in term 3: n1 (e12) and n4 (e17)"), [12, 17]);
        assert_eq!(named_events("the end e, eve and 3"), Vec::<u64>::new());
    }
}
