//! The happened-before relation between the steps of a run (Lamport 1978).
//!
//! Each question costs one pass over the steps. Stored vector clocks would need memory for the
//! product of steps and nodes.

use serde_json::{Map, Value, json};

use super::index::Run;

/// One step for each node, at the edge of another step's past or future.
type Frontier = Vec<Option<usize>>;

impl Run {
    /// The clocks of a step, the size of its past and future, and its relation to another step.
    pub(super) fn causality(&self, at: usize, other: Option<usize>) -> Value {
        let (past, future) = (self.past(at), self.future(at));
        let vector: Vec<usize> =
            past.iter().map(|step| step.map_or(0, |step| self.steps[step].ordinal as usize)).collect();
        let before = vector.iter().sum::<usize>() - 1;
        let follows =
            |step: &usize| future[self.steps[*step].node as usize].is_some_and(|first| first <= *step);
        let after = (at + 1..self.steps.len()).filter(follows).count();
        let by_node = |frontier: &Frontier| -> Map<String, Value> {
            self.nodes.iter().zip(frontier).map(|(node, step)| (node.id.to_string(), json!(step))).collect()
        };
        let mut answer = json!({
            "lamport": self.steps[at].lamport, "vector": vector, "past": by_node(&past), "future": by_node(&future),
            "before": before, "after": after, "concurrent": self.steps.len() - 1 - before - after,
        });
        if let Some(other) = other {
            let via = self.path(at.min(other), at.max(other));
            answer["relation"] = json!(match &via {
                _ if at == other => "same",
                None => "concurrent",
                Some(_) if at < other => "before",
                Some(_) => "after",
            });
            answer["via"] = json!(via.unwrap_or_default());
        }
        answer
    }

    /// Each node's last step that is `at` or happened before it.
    fn past(&self, at: usize) -> Frontier {
        let mut past = vec![None; self.nodes.len()];
        past[self.steps[at].node as usize] = Some(at);
        for step in (0..=at).rev() {
            if let Some(sender) =
                self.sender(step).filter(|_| past[self.steps[step].node as usize] >= Some(step))
            {
                let last = &mut past[self.steps[sender].node as usize];
                *last = (*last).max(Some(sender));
            }
        }
        past
    }

    /// Each node's first step that is `at` or happened after it.
    fn future(&self, at: usize) -> Frontier {
        let mut future = vec![None; self.nodes.len()];
        future[self.steps[at].node as usize] = Some(at);
        for step in at + 1..self.steps.len() {
            let follows =
                |sender: usize| future[self.steps[sender].node as usize].is_some_and(|first| first <= sender);
            if self.sender(step).is_some_and(follows) {
                future[self.steps[step].node as usize].get_or_insert(step);
            }
        }
        future
    }

    /// The ids of a chain of messages from one step to a later one; none if they are concurrent.
    fn path(&self, from: usize, to: usize) -> Option<Vec<u64>> {
        let future = self.future(from);
        let mut step = future[self.steps[to].node as usize].filter(|first| *first <= to)?;
        let mut messages = Vec::new();
        while step != from {
            let message = &self.messages[self.steps[step].cause? as usize];
            messages.push(message.id);
            step = future[self.steps[message.step as usize].node as usize]?;
        }
        messages.reverse();
        Some(messages)
    }
}
