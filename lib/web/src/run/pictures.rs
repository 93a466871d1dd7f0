//! The declared sentence about a step, and the series that curves draw.

use serde_json::{Value, json};

use super::condition::Found;
use super::declared::Condition;
use super::index::Run;
use super::pattern::Pattern;

/// The most series in an answer, and the most points of each.
const SERIES_MAX: usize = 32;
const POINTS_MAX: usize = 1_000;
/// The most receivers that a sentence names.
const RECEIVERS_MAX: usize = 4;

impl Run {
    /// The declared sentence about a step, and whether the step is a turning point.
    pub(super) fn declared_sentence(&self, step: usize, line: &Value) -> Option<(String, bool)> {
        self.declared.sentences.iter().find_map(|sentence| {
            let Found { names, to } = sentence.when.test(self, step, line)?;
            let value = |name: &str| {
                let named = names.iter().find(|(other, _)| other == name).map(|(_, text)| text.as_str());
                named.or_else(|| self.node(step).value(name, step + 1))
            };
            let mut text = sentence.text.fill(|name| match name {
                "node" => Some(self.node(step).name.as_str().into()),
                "from" => line["in"]["from"].as_u64().map(|id| self.name(id).into()),
                "to" => self.receivers(&to).map(Into::into),
                _ => match name.strip_prefix('@') {
                    Some(name) => Some(self.name(value(name)?.parse().ok()?).into()),
                    None => value(name).map(Into::into),
                },
            })?;
            // A single sentence stands as a heading, like those that no machine has declared.
            if text.ends_with('.') && !text.contains(". ") {
                text.pop();
            }
            Some((text, sentence.is_turning_point))
        })
    }

    fn receivers(&self, ids: &[u64]) -> Option<String> {
        let names: Vec<String> = ids.iter().map(|id| self.name(*id)).collect();
        Some(match names.split_last()? {
            _ if names.len() > RECEIVERS_MAX => format!("{} nodes", names.len()),
            (last, []) => last.clone(),
            (last, rest) => format!("{} and {last}", rest.join(", ")),
        })
    }

    /// The values that each matching entry takes in the whole run, as step, time and text.
    pub(super) fn series(&self, pattern: &str) -> Value {
        let pattern = Pattern::parse(pattern);
        let entries = self.nodes.iter().flat_map(|node| node.state.iter().map(move |entry| (node, entry)));
        let mut entries = entries.filter(|(_, (name, _))| pattern.matches(name, &mut Vec::new()));
        let series = entries.by_ref().take(SERIES_MAX).map(|(node, (name, changes))| {
            let point = |(step, value): &(u32, _)| json!([step, self.steps[*step as usize].time, value]);
            json!({ "n": node.id, "name": name, "points": thinned(changes).map(point).collect::<Value>() })
        });
        json!({ "series": series.collect::<Value>(), "omitted": entries.count() })
    }

    /// The number of nodes for which a condition about roles and entries holds, as one series.
    pub(super) fn count(&self, when: &str) -> Value {
        let (condition, mut holds) = (Condition::parse(when), vec![false; self.nodes.len()]);
        let (mut count, mut changes) = (0, Vec::new());
        for (number, step) in self.steps.iter().enumerate() {
            let now = condition.test(self, number, &Value::Null).is_some();
            let before = std::mem::replace(&mut holds[step.node as usize], now);
            count = count + usize::from(now) - usize::from(before);
            if now != before || number == 0 {
                changes.push((number, step.time, count));
            }
        }
        let points = thinned(&changes).map(|(step, time, count)| json!([step, time, count.to_string()]));
        json!({ "series": [{ "n": null, "name": "", "points": points.collect::<Value>() }], "omitted": 0 })
    }
}

/// Evenly chosen points, with the first and the last.
fn thinned<T>(points: &[T]) -> impl Iterator<Item = &T> {
    let stride = points.len().div_ceil(POINTS_MAX - 1).max(1);
    let is_kept = move |index: usize| index.is_multiple_of(stride) || index + 1 == points.len();
    points.iter().enumerate().filter(move |(index, _)| is_kept(*index)).map(|(_, point)| point)
}
