//! A window of a run: consecutive steps with their messages and changes of state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_json::{Map, Value, json};

use super::index::{FATES, Message, Run, Weight, WorldEvent};

/// The most events in one window.
const EVENTS_MAX: usize = 5_000;

impl Run {
    /// The steps in a range, with or without the routine ones.
    pub(super) fn window(&self, range: Range<usize>, with_routine: bool) -> Value {
        let total = self.steps.len();
        let (from, to) = (range.start.min(total), range.end.min(total));
        let is_shown = |step: &usize| with_routine || self.steps[*step].weight != Weight::Routine;
        let shown: Vec<usize> = (from..to).filter(is_shown).take(EVENTS_MAX).collect();
        let end = shown.get(EVENTS_MAX - 1).map_or(to.max(from), |last| last + 1);
        self.window_with(from..end, &shown, &|_| true)
    }

    /// Some steps of the whole run, with only the messages among them.
    pub(super) fn window_of(&self, steps: &BTreeSet<usize>) -> Value {
        let is_inside = |message: &Message| {
            [Some(message.step), message.received]
                .iter()
                .all(|step| step.is_some_and(|step| steps.contains(&(step as usize))))
        };
        let shown: Vec<usize> = steps.iter().copied().take(EVENTS_MAX).collect();
        let mut window = self.window_with(0..self.steps.len(), &shown, &is_inside);
        let (first, last) = (shown.first().copied().unwrap_or(0), shown.last().copied().unwrap_or(0));
        let is_near = |event: &&WorldEvent| event.w != "note" && (first..=last).contains(&event.e);
        window["world"] = json!(self.world.iter().filter(is_near).collect::<Vec<_>>());
        window
    }

    fn window_with(&self, range: Range<usize>, shown: &[usize], has: &dyn Fn(&Message) -> bool) -> Value {
        let (from, end, total) = (range.start, range.end, self.steps.len());
        let lines: BTreeMap<usize, Value> = shown.iter().map(|step| (*step, self.parse(*step))).collect();
        // For each node, the number of steps whose changes the page has been given.
        let mut known = vec![from; self.nodes.len()];
        let mut messages = BTreeSet::new();
        let mut next = from;
        let mut events = Vec::new();
        for (step, line) in &lines {
            let since = std::mem::replace(&mut known[self.steps[*step].node as usize], step + 1);
            let mut event = self.event(*step, line, since);
            event["hidden"] = json!(step - std::mem::replace(&mut next, step + 1));
            events.push(event);
            messages.extend(self.sent(*step).chain(self.steps[*step].cause.map(|cause| cause as usize)));
        }
        messages.retain(|message| has(&self.messages[*message]));
        let messages: Vec<Value> =
            messages.into_iter().map(|message| self.message(message, &lines)).collect();
        // The events of the world after the last step belong to the last window.
        let is_inside = |e: usize| e >= from && (e < end || end == total);
        let world: Vec<_> = self.world.iter().filter(|event| is_inside(event.e)).collect();
        json!({
            "from": from, "to": end, "next": (end < total).then_some(end), "before": self.states(from),
            "events": events, "messages": messages, "world": world,
        })
    }

    /// The range with `limit` shown steps around one. It extends over the hidden steps at its ends.
    pub(super) fn range_around(&self, around: usize, limit: usize, with_routine: bool) -> Range<usize> {
        let (total, limit) = (self.steps.len(), limit.clamp(1, EVENTS_MAX - 1));
        let around = around.min(total);
        let is_shown = |step: &usize| with_routine || self.steps[*step].weight != Weight::Routine;
        let earlier: Vec<usize> = (0..around).rev().filter(is_shown).take(limit + 1).collect();
        let later: Vec<usize> = (around..total).filter(is_shown).take(limit + 1).collect();
        let back = earlier.len().min((limit / 2).max(limit.saturating_sub(later.len())));
        earlier.get(back).map_or(0, |step| step + 1)..later.get(limit - back).copied().unwrap_or(total)
    }

    /// A step, with the changes of its node's state after the run's first `since` steps.
    pub(super) fn event(&self, number: usize, line: &Value, since: usize) -> Value {
        let (step, node) = (&self.steps[number], self.node(number));
        let (mut set, mut was) = (Map::new(), Map::new());
        for key in node.state.keys() {
            let (old, new) = (node.value(key, since), node.value(key, number + 1));
            if old != new {
                set.insert(key.clone(), json!(new));
                was.insert(key.clone(), json!(old));
            }
        }
        let input = &line["in"];
        let mut event = json!({
            "e": number, "t": step.time, "n": node.id, "in": input["k"], "b": input["b"].as_str().unwrap_or_default(),
            "role": step.role, "set": set, "was": was, "weight": step.weight, "lamport": step.lamport,
            "text": self.sentence(number, line), "out": line["out"].as_array().unwrap_or(&Vec::new()),
        });
        for field in ["m", "from", "id", "ticket", "peer", "up"] {
            if let Some(value) = input.get(field) {
                event[field] = value.clone();
            }
        }
        event
    }

    /// A message. `lines` has the line of its sender or of a receiver.
    fn message(&self, position: usize, lines: &BTreeMap<usize, Value>) -> Value {
        let message = &self.messages[position];
        let step = message.step as usize;
        let copies = self.copies.get(&(position as u32)).into_iter().flatten();
        let received: Vec<usize> = message.received.iter().chain(copies).map(|step| *step as usize).collect();
        let effects = lines.get(&step).and_then(|line| line["out"].as_array());
        let send = effects.and_then(|out| out.iter().find(|effect| effect["m"] == message.id));
        let either = send.or_else(|| received.iter().find_map(|step| Some(&lines.get(step)?["in"])));
        json!({
            "m": message.id, "e": step, "t": self.steps[step].time, "from": self.node(step).id, "to": message.to,
            "kind": self.kinds[message.kind as usize], "b": either.and_then(|item| item["b"].as_str()).unwrap_or_default(),
            "routine": message.is_routine, "left": message.left, "fate": FATES[usize::from(message.fate)],
            "end": message.end, "received": received, "fault": message.fault,
            "by": message.reason.map(|reason| &self.reasons[reason as usize]),
        })
    }
}
