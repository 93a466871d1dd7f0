//! Summaries of a whole run: its head, and the overview strip.

use serde_json::{Map, Value, json};

use super::index::{FATES, Run};

/// The most spans of one role that a lane of the overview has for each bucket.
const SPANS_PER_BUCKET: usize = 2;

impl Run {
    /// The facts that the page shows before any event.
    pub(super) fn head(&self) -> Value {
        let mut counts = [0usize; FATES.len()];
        self.messages.iter().for_each(|message| counts[usize::from(message.fate)] += 1);
        let fates: Map<_, _> =
            FATES.iter().zip(counts).map(|(fate, count)| ((*fate).to_owned(), count.into())).collect();
        let nodes: Vec<Value> =
            self.nodes.iter().map(|node| json!({ "id": node.id, "name": node.name })).collect();
        let (story, story_omitted) = self.story();
        let header = &self.header;
        json!({
            "title": header.title.as_ref().unwrap_or(&header.machine), "mechanism": header.machine,
            "seed": header.seed, "nodes": nodes, "roles": header.roles,
            "events": self.steps.len(), "start": self.start(), "end": self.end, "fingerprint": self.fingerprint,
            "remarks": self.remarks, "fates": fates, "kinds": self.kinds, "verdict": self.verdict,
            "blocked": self.blocked, "pictures": self.declared.pictures,
            "has_logs": self.nodes.iter().any(|node| node.state.contains_key("log")),
            "focus": self.focus, "faults": self.faults, "story": story, "story_omitted": story_omitted,
        })
    }

    /// The roles of each node over time, and the steps and losses in equal slices of time.
    pub(super) fn overview(&self, buckets: usize) -> Value {
        let (start, end) = (self.start(), self.end);
        let length = u128::from(end.saturating_sub(start)) + 1;
        let bucket =
            |time: u64| (u128::from(time.clamp(start, end) - start) * buckets as u128 / length) as usize;
        let (mut events, mut lost) = (vec![0usize; buckets], vec![0usize; buckets]);
        self.steps.iter().for_each(|step| events[bucket(step.time)] += 1);
        self.messages
            .iter()
            .filter(|message| message.is_lost())
            .for_each(|message| lost[bucket(message.end)] += 1);
        let last = self.steps.len().saturating_sub(1);
        let first =
            events.iter().scan(0, |before, count| Some(std::mem::replace(before, *before + count).min(last)));
        let first: Vec<usize> = first.collect();
        let lanes = self.nodes.iter().map(|node| {
            let ends = node.roles.iter().skip(1).map(|next| next.time).chain([end]);
            let is_crowded = node.roles.len() > SPANS_PER_BUCKET * buckets;
            let spans = node
                .roles
                .iter()
                .zip(ends)
                .filter(|(change, to)| !is_crowded || bucket(change.time) != bucket(*to));
            let spans =
                spans.map(|(change, to)| json!({ "from": change.time, "to": to, "role": change.role }));
            json!({ "n": node.id, "spans": spans.collect::<Vec<_>>() })
        });
        let lanes: Vec<Value> = lanes.collect();
        json!({ "start": start, "end": end, "lanes": lanes, "events": events, "first": first, "lost": lost })
    }
}
