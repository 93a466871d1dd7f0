//! A run in words: a sentence for each step, and the list of the moments that matter.

use serde::Serialize;
use serde_json::Value;

use super::declared::Weakness;
use super::index::{DOWN, NO_ROLE, Run, Weight};

/// The most moments in a story.
const MOMENTS_MAX: usize = 200;
/// The kinds of moments. A story that is too long keeps the earlier kinds.
const KINDS: [&str; 10] =
    ["violation", "focus", "note", "fault", "crash", "fault end", "start", "loss", "role", "turn"];
/// The most steps that are read in search of turning points, apart from changes of roles.
const SEARCHED_MAX: usize = 10_000;

/// One line of the story.
#[derive(Serialize)]
pub(super) struct Moment {
    e: usize,
    t: u64,
    n: Option<u64>,
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<char>,
    text: String,
}

impl Run {
    /// The words about a step, whose parsed line is `line`.
    pub(super) fn sentence(&self, step: usize, line: &Value) -> String {
        let is_faulty = self.is_faulty(step, line);
        // The machine's sentences tell the rules, which a faulty step does not follow.
        let declared = || self.declared_sentence(step, line).map(|(text, _)| text);
        let told = if is_faulty { None } else { declared().or_else(|| self.role_sentence(step)) };
        let told = told.unwrap_or_else(|| self.input_sentence(step, line));
        let is_harm = |weakness: &Weakness| {
            let violated = &self.verdict["violated"][0]["property"];
            self.focus.last() == Some(&step) && weakness.violates.iter().any(|name| violated == name)
        };
        let more = match &self.declared.weakness {
            Some(weakness) if is_faulty => format!("This step runs the faulty code: {}", weakness.text),
            Some(weakness) if is_harm(weakness) => format!("The weakness shows here: {}", weakness.text),
            _ if self.is_silenced(step) => {
                format!("But {} goes down before these messages have left.", self.node(step).name)
            }
            _ => return told,
        };
        format!("{}. {more}", told.trim_end_matches('.'))
    }

    fn is_faulty(&self, step: usize, line: &Value) -> bool {
        self.declared
            .weakness
            .iter()
            .flat_map(|it| &it.when)
            .any(|when| when.test(self, step, line).is_some())
    }

    /// Whether the messages of a step wait for the disk, and a crash loses all of them.
    fn is_silenced(&self, step: usize) -> bool {
        let sent = &self.messages[self.sent(step)];
        let never_left = |reason: u32| self.reasons[reason as usize] == "never left";
        !sent.is_empty() && sent.iter().all(|message| message.reason.is_some_and(never_left))
    }

    fn input_sentence(&self, step: usize, line: &Value) -> String {
        let (name, input) = (&self.node(step).name, &line["in"]);
        let body = input["b"].as_str().unwrap_or_default();
        let other = |field: &str| self.name(input[field].as_u64().unwrap_or_default());
        match input["k"].as_str().unwrap_or_default() {
            "start" => format!("{name} starts"),
            "receive" => format!("{name} receives “{body}” from {}", other("from")),
            "fire" if ["", "()"].contains(&body) => format!("The timer of {name} fires"),
            "fire" => format!("The timer “{body}” of {name} fires"),
            "command" => format!("{name} gets the command “{body}”"),
            "durable" => format!("The disk of {name} has synced write {}", input["ticket"]),
            "done" => format!("The worker of {name} reports “{body}”"),
            "link" => {
                let state = if input["up"] == true { "up" } else { "down" };
                format!("The link from {name} to {} is {state}", other("peer"))
            }
            _ => format!("{name} takes a step"),
        }
    }

    /// The sentence of a step that changes the role of a running node.
    fn role_sentence(&self, step: usize) -> Option<String> {
        let (node, role) = (self.node(step), self.steps[step].role);
        let changes = &node.roles[..node.roles.partition_point(|change| change.steps <= step + 1)];
        let [.., before, last] = changes else { return None };
        if last.steps != step + 1 || before.role == DOWN {
            return None;
        }
        let (name, roles) = (&node.name, &self.header.roles);
        let [old, new] = [before.role, role].map(|role| roles.get(&role).map(String::as_str));
        Some(match (old, new, node.value("term", step + 1)) {
            (_, Some("leader"), Some(term)) => format!("{name} leads term {term}"),
            (Some("leader"), Some("follower"), Some(term)) => format!("{name} steps down in term {term}"),
            (_, Some(new @ ("follower" | "candidate" | "pre-candidate" | "learner")), Some(term)) => {
                format!("{name} is a {new} in term {term}")
            }
            (_, Some(new), Some(term)) => format!("{name} enters the state “{new}” in term {term}"),
            (_, Some(new), None) => format!("{name} enters the state “{new}”"),
            (_, None, _) if role == NO_ROLE => format!("{name} leaves the state “{}”", old?),
            (_, None, _) => format!("{name} takes the role {role}"),
        })
    }

    /// The moments that matter in the order of time, and the number of those left out.
    pub(super) fn story(&self) -> (Vec<Moment>, usize) {
        let mut moments = self.world_moments();
        let of_step = |e: usize, kind, text| {
            let step = &self.steps[e];
            Moment { e, t: step.time, n: Some(self.node(e).id), kind, role: Some(step.role), text }
        };
        moments.extend(self.focus.iter().map(|e| of_step(*e, "focus", self.sentence(*e, &self.parse(*e)))));
        let changes = self.nodes.iter().flat_map(|node| &node.roles).filter(|change| change.role != DOWN);
        let mut steps: Vec<(usize, &str)> = changes.map(|change| (change.steps - 1, "role")).collect();
        let has_turning_points = self.declared.has_turning_points();
        if has_turning_points {
            let shown = (0..self.steps.len()).filter(|e| self.steps[*e].weight != Weight::Routine);
            steps.truncate(SEARCHED_MAX);
            steps.extend(shown.take(SEARCHED_MAX).map(|e| (e, "turn")));
            steps.sort_unstable();
            steps.dedup_by_key(|(e, _)| *e);
        }
        for (e, kind) in steps.into_iter().filter(|(e, _)| self.focus.binary_search(e).is_err()) {
            let text = match has_turning_points {
                true => {
                    let line = self.parse(e);
                    let turns = self.declared_sentence(e, &line).is_some_and(|(_, turns)| turns);
                    (turns || self.is_faulty(e, &line)).then(|| self.sentence(e, &line))
                }
                false => self.role_sentence(e),
            };
            moments.extend(text.map(|text| of_step(e, kind, text)));
        }
        // Other faults lose many messages, and the list of faults counts them.
        let drops: Vec<u64> =
            self.faults.iter().filter(|fault| fault.kind == "drop").map(|fault| fault.id).collect();
        for message in self.messages.iter().filter(|message| message.is_lost()) {
            if let Some(fault) = message.fault.filter(|fault| drops.contains(&u64::from(*fault))) {
                let (kind, to) = (&self.kinds[message.kind as usize], self.name(message.to));
                let text = format!("“{kind}” to {to} is dropped by f{fault}");
                moments.push(Moment { role: None, ..of_step(message.step as usize, "loss", text) });
            }
        }
        let omitted = moments.len().saturating_sub(MOMENTS_MAX);
        if omitted > 0 {
            moments.sort_by_key(|moment| (KINDS.iter().position(|kind| *kind == moment.kind), moment.t));
            // The kind that does not fit is thinned out evenly, so that the story reaches the end.
            let cut = moments[MOMENTS_MAX].kind;
            moments
                .truncate(moments.iter().rposition(|moment| moment.kind == cut).map_or(0, |last| last + 1));
            let surplus = moments.split_off(moments.partition_point(|moment| moment.kind != cut));
            let (room, count) = (MOMENTS_MAX - moments.len(), surplus.len());
            let kept = surplus.into_iter().enumerate().filter(|(index, _)| index * room % count < room);
            moments.extend(kept.map(|(_, moment)| moment));
        }
        moments.sort_by_key(|moment| (moment.t, moment.e, moment.kind == "violation"));
        (moments, omitted)
    }

    fn world_moments(&self) -> Vec<Moment> {
        let mut crashed = Vec::new();
        let mut moments = Vec::new();
        for event in &self.world {
            let name = event.n.map(|id| self.name(id)).unwrap_or_default();
            let fault = || self.faults.iter().find(|fault| Some(fault.id) == event.fault);
            let what = &event.what;
            let (kind, text) = match event.w.as_str() {
                "violation" => ("violation", what.clone()),
                "note" => ("note", what.clone()),
                "crash" | "lost" => {
                    crashed.push(event.n);
                    ("crash", format!("{name} is down: {what}"))
                }
                "start" if crashed.contains(&event.n) => ("start", format!("{name} starts again")),
                "heal" => ("fault end", "All faults end".to_owned()),
                // A crash and a loss have moments of their own.
                "fault" | "fault end"
                    if fault().is_some_and(|fault| ["crash", "drop"].contains(&&*fault.kind)) =>
                {
                    continue;
                }
                "fault" => match fault().filter(|fault| fault.groups.len() > 1) {
                    Some(fault) => ("fault", self.partition_sentence(&fault.groups)),
                    None => ("fault", what.clone()),
                },
                "fault end" => match fault() {
                    Some(fault) if fault.kind == "partition" => {
                        ("fault end", "The partition ends".to_owned())
                    }
                    Some(fault) => ("fault end", format!("f{} ({}) ends", fault.id, fault.kind)),
                    None => ("fault end", what.clone()),
                },
                _ => continue,
            };
            // A violation follows the step that caused it.
            let e = if kind == "violation" { event.e.saturating_sub(1) } else { event.e };
            let e = e.min(self.steps.len().saturating_sub(1));
            moments.push(Moment { e, t: event.t, n: event.n, kind, role: None, text });
        }
        moments
    }

    fn partition_sentence(&self, groups: &[Vec<u64>]) -> String {
        let names = |group: &Vec<u64>| group.iter().map(|id| self.name(*id)).collect::<Vec<_>>().join(", ");
        format!("A partition separates {}", groups.iter().map(names).collect::<Vec<_>>().join(" from "))
    }
}
