//! The workload of the assignment on Raft's election. It has no clients: the judge reads the
//! messages.
//!
//! A vote counts once it has arrived. One that a crash has kept from leaving binds nobody.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;
use synod_machine::{Effect, NodeId};
use synod_sim::{InputKind, Step, Violation};

use super::{Call, Judge, Outcome, PROTOCOL, Turn, USUAL, Workload};
use crate::message::{Message, Names};
use crate::node::Node;

pub const ELECTION: Workload = Workload {
    name: "raft-election",
    properties: &["one vote", "majority", "newer term"],
    judge: |given, _| Box::new(Election { nodes: given.nodes, ..Election::default() }),
    ..USUAL
};
/// The time for which all nodes must get the heartbeats of one term, after the faults.
const STABLE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Election {
    nodes: u64,
    /// The candidate of each term and voter, with the step that has received the vote.
    votes: BTreeMap<(u64, NodeId), (NodeId, u64)>,
    /// The votes of others that each candidate has received in each term.
    received: BTreeMap<(u64, NodeId), BTreeSet<NodeId>>,
    /// The highest term that each running node has received, with that step.
    seen: BTreeMap<NodeId, (u64, u64)>,
    /// The term of each node's latest heartbeats, with the times of the first and the last.
    heard: BTreeMap<NodeId, (u64, Duration, Duration)>,
}

impl Election {
    /// The term of a message of the election.
    fn term(step: &Step<'_, Node>, message: &Message) -> Result<Option<u64>, Violation> {
        let term = message.get("term");
        let is_whole = match message.kind() {
            "vote" => term.is_some() && message.get::<bool>("granted").is_some(),
            "request_vote" | "heartbeat" => term.is_some(),
            _ => return Ok(None),
        };
        let expected = "expected a whole number as `term`, and in a vote true or false as `granted`";
        let wrong = || {
            Violation::new(
                PROTOCOL,
                [step.node],
                format!("{} sends `{message:?}` (e{}); {expected}", step.node, step.number),
            )
        };
        is_whole.then_some(term).ok_or_else(wrong)
    }

    fn receive(
        &mut self,
        step: &Step<'_, Node>,
        from: NodeId,
        message: &Message,
        term: u64,
    ) -> Result<(), Violation> {
        let (to, number, now) = (step.node, step.number, step.time.since_start());
        let seen = self.seen.entry(to).or_default();
        *seen = if term > seen.0 { (term, number) } else { *seen };
        let candidate = match message.kind() {
            "vote" if message.get("granted") == Some(true) => to,
            "vote" => return Ok(()),
            _ => from,
        };
        let (first, at) = *self.votes.entry((term, from)).or_insert((candidate, number));
        if first != candidate {
            let sentence = format!(
                "in term {term}, {from} has voted for {first} (e{at}) and for {candidate} (e{number})"
            );
            return Err(Violation::new("one vote", [from], sentence));
        }
        self.received.entry((term, candidate)).or_default().extend((from != candidate).then_some(from));
        for node in [from, to].into_iter().filter(|_| message.kind() == "heartbeat") {
            let heard = self.heard.entry(node).or_insert((term, now, now));
            *heard = (term, if heard.0 == term { heard.1 } else { now }, now);
        }
        Ok(())
    }

    fn lead(&self, step: &Step<'_, Node>, term: u64) -> Result<(), Violation> {
        let (node, votes) =
            (step.node, 1 + self.received.get(&(term, step.node)).map_or(0, BTreeSet::len) as u64);
        let leads = |property, but| {
            Err(Violation::new(
                property,
                [node],
                format!("{node} leads term {term} (e{}), but {but}", step.number),
            ))
        };
        match self.seen.get(&node) {
            _ if 2 * votes <= self.nodes => {
                leads("majority", format!("has only {votes} of {} votes, with its own", self.nodes))
            }
            Some((newer, at)) if *newer > term => {
                leads("newer term", format!("has received term {newer} (e{at})"))
            }
            _ => Ok(()),
        }
    }
}

impl Judge for Election {
    fn next(&mut self, _: Turn<'_>) -> Option<(NodeId, Value)> {
        None
    }

    fn end(&mut self, _: &Call, _: &Outcome, _: Duration) -> Result<(), Violation> {
        Ok(())
    }

    fn observe(&mut self, step: &Step<'_, Node>, input: Option<&Message>) -> Result<(), Violation> {
        match (step.given, input) {
            (InputKind::Start, _) => drop(self.seen.remove(&step.node)),
            (InputKind::Receive(from), Some(message)) => {
                Election::term(step, message)?
                    .map_or(Ok(()), |term| self.receive(step, from, message, term))?;
            }
            _ => {}
        }
        for effect in step.effects {
            if let Effect::Send { message, .. } = effect
                && let Some(term) = Election::term(step, message)?
                && message.kind() == "heartbeat"
            {
                self.lead(step, term)?;
            }
        }
        Ok(())
    }

    fn heal(&mut self) {
        self.heard.clear();
    }

    fn missing(&self, survivors: &[NodeId], _: Names) -> Option<String> {
        let newest = self.heard.values().map(|(term, ..)| *term).max();
        let is_stable = |&(term, first, last): &(u64, Duration, Duration)| {
            Some(term) == newest && last - first >= STABLE_TIME
        };
        let node = survivors.iter().find(|node| !self.heard.get(node).is_some_and(is_stable))?;
        Some(match newest {
            Some(term) => format!(
                "{node} has not had the heartbeats of one term for a whole second; the latest term is {term}"
            ),
            None => "no node has received a heartbeat".to_owned(),
        })
    }
}
