//! The way of one request through a replicated log, from its client to the last replica.
//!
//! A trace does not say which entry belongs to which request. The way takes the batch that the
//! leader appended next after the request had reached it, and follows that batch by the entries
//! `log`, `durable`, `commit` and `applied`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::index::{INPUTS, Run};
use crate::Error;

/// The most steps between a request and the end of its way.
const REACH: usize = 200_000;
/// The first words of requests that change nothing.
const READS: [&str; 6] = ["get", "range", "read", "watch", "renew", "count"];

impl Run {
    /// The steps on the way of the request that a step makes or answers.
    pub(super) fn way(&self, at: usize) -> Result<BTreeSet<usize>, Error> {
        let no_request = || Error::bad(format!("e{at} neither makes nor answers a request"));
        let id = request_of(&self.parse(at)).ok_or_else(no_request)?;
        let mark = format!("\"id\":{id},");
        let is_its = |step: &usize| {
            self.steps[*step].node == self.steps[at].node
                && str::from_utf8(self.line(*step)).is_ok_and(|line| line.contains(&mark))
        };
        let is_command = |step: &usize| INPUTS.get(usize::from(self.steps[*step].input)) == Some(&"command");
        let request =
            (at.saturating_sub(REACH)..=at).rev().filter(is_command).find(is_its).ok_or_else(no_request)?;
        let answer = self.after(request + 1).find(is_its);
        let line = self.parse(request);
        // In a recording the client has a column, and its request is a message.
        let has_client = self.node(request).state.is_empty();
        let arrival = if has_client { self.receivers_of(request, "").next() } else { Some(request) };
        let mut way: BTreeSet<usize> = [Some(request), arrival, answer].into_iter().flatten().collect();
        way.extend(answer.and_then(|answer| self.sender(answer)).filter(|_| has_client));
        let Some(arrival) = arrival else { return Ok(way) };
        let end = answer.unwrap_or(usize::MAX);
        let is_read = READS
            .contains(&line["in"]["b"].as_str().unwrap_or_default().split(' ').next().unwrap_or_default());
        let own = self.after(arrival).take_while(|step| *step <= end);
        let own = own.filter(|step| self.steps[*step].node == self.steps[arrival].node);
        let kind = if is_read { "read request" } else { "forward" };
        let appends = |step: usize| self.number(step, "log", 1) > self.number(step, "log", 0);
        let leads =
            |step: usize| matches!(self.node(step).value("role", step + 1), Some("leader" | "Leader"));
        let mut appended = None;
        for step in own {
            if let Some(at_leader) = self.receivers_of(step, kind).next() {
                way.extend([step, at_leader]);
                way.extend(self.receivers_of(at_leader, "read answer").take(1));
                let leader = self.steps[at_leader].node;
                appended =
                    self.after(at_leader).find(|step| self.steps[*step].node == leader && appends(*step));
                break;
            }
            if leads(step) && appends(step) {
                appended = Some(step);
                break;
            }
        }
        if let Some(appended) = appended.filter(|step| !is_read && *step <= end) {
            self.follow_entry(appended, &mut way);
        }
        Ok(way)
    }

    /// Adds the steps in which each node gets, syncs, commits and applies the last entry of a step.
    fn follow_entry(&self, appended: usize, way: &mut BTreeSet<usize>) {
        let index = self.number(appended, "log", 1);
        for step in self.after(appended) {
            let reaches = |entry| self.number(step, entry, 0) < index && index <= self.number(step, entry, 1);
            if ["log", "commit"].into_iter().any(reaches) {
                way.extend(self.sender(step).filter(|sender| *sender >= appended));
            }
            if reaches("log") && step != appended {
                way.extend(self.receivers_of(step, "appended"));
            }
            if ["log", "durable", "commit", "applied"].into_iter().any(reaches) {
                way.insert(step);
            }
        }
    }

    fn after(&self, first: usize) -> std::ops::Range<usize> {
        first..self.steps.len().min(first.saturating_add(REACH))
    }

    /// The steps that receive a step's messages of one kind, or of any if it is empty.
    fn receivers_of(&self, step: usize, kind: &str) -> impl Iterator<Item = usize> {
        let sent = self.messages[self.sent(step)].iter();
        let of_kind =
            sent.filter(move |message| kind.is_empty() || self.kinds[message.kind as usize] == kind);
        of_kind.filter_map(|message| message.received).map(|step| step as usize)
    }

    /// An entry as a number, before a step (0) or after it (1). Of a log it is the last index.
    fn number(&self, step: usize, entry: &str, after: usize) -> u64 {
        let text = self.node(step).value(entry, step + after).unwrap_or_default();
        let last = text.rsplit(' ').next().unwrap_or_default().split('@').next().unwrap_or_default();
        last.rsplit('-').next().and_then(|index| index.parse().ok()).unwrap_or(0)
    }
}

/// The id of the request that a line makes or answers.
fn request_of(line: &Value) -> Option<u64> {
    let effects = line["out"].as_array().into_iter().flatten();
    [&line["in"]].into_iter().chain(effects).find_map(|item| item["id"].as_u64())
}
