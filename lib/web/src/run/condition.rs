//! Tests a step against a [`Condition`], as [`synod_machine::Sentence`] describes it.

use serde_json::Value;

use super::declared::{Condition, Term};
use super::index::{DOWN, Run};
use super::pattern::Names;

/// The facts that a condition has found.
#[derive(Default)]
pub(super) struct Found {
    pub names: Names,
    /// The receivers of the messages that matched.
    pub to: Vec<u64>,
}

impl Condition {
    /// Tests a step. Its `line` may be null for a condition that is only about roles and entries.
    pub(super) fn test(&self, run: &Run, step: usize, line: &Value) -> Option<Found> {
        let mut found = Found::default();
        for term in &self.0 {
            if term.holds(run, step, line, &mut found) == term.is_negated {
                return None;
            }
        }
        Some(found)
    }
}

impl Term {
    fn holds(&self, run: &Run, step: usize, line: &Value, found: &mut Found) -> bool {
        let (node, names) = (run.node(step), &mut found.names);
        let fits = |item: &Value, kind: &str, names: &mut Names| {
            item["k"] == kind && self.pattern.matches(item["b"].as_str().unwrap_or_default(), names)
        };
        let mut effects = line["out"].as_array().into_iter().flatten();
        let is_role = |role: Option<char>, names: &mut Names| {
            role.and_then(|role| run.header.roles.get(&role))
                .is_some_and(|name| self.pattern.matches(name, names))
        };
        // The roles show a crash only from the next step on, which may be the restart itself.
        let starts = line["in"]["k"] == "start";
        let before = node.role(step).filter(|role| *role != DOWN && !starts);
        let after = Some(run.steps[step].role);
        match self.verb.as_str() {
            "starts" => starts,
            "gets" => fits(&line["in"], "receive", names),
            "command" => fits(&line["in"], "command", names),
            "timer" => fits(&line["in"], "fire", names),
            "answers" => effects.any(|effect| fits(effect, "reply", names)),
            "reports" => effects.any(|effect| fits(effect, "event", names)),
            "sends" => {
                let mut first = None;
                for effect in effects {
                    let mut own = names.clone();
                    if fits(effect, "send", &mut own) {
                        found.to.extend(effect["to"].as_u64().filter(|to| !found.to.contains(to)));
                        first.get_or_insert(own);
                    }
                }
                first.map(|first| *names = first).is_some()
            }
            "is" => is_role(after, names),
            "was" => is_role(before, names),
            "becomes" => before.is_some() && before != after && is_role(after, names),
            verb @ ("has" | "sets") => {
                let mut fits = |name: &String| {
                    let value = node.value(name, step + 1);
                    let counts = verb == "has" || value != node.value(name, step);
                    value.is_some_and(|value| {
                        counts && self.pattern.matches(&format!("{name}={value}"), names)
                    })
                };
                match &self.entry {
                    Some(name) => fits(name),
                    None => node.state.keys().any(fits),
                }
            }
            _ => false,
        }
    }
}
