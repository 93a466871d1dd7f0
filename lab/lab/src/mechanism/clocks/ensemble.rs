//! Processes with logical clocks, which are checked against the real order of events.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Data, Effect, NodeId, SendId};
use synod_protocols::clocks::{EventId, Execution, LogicalClock, Stamped, StampedMessage};
use synod_sim::{Boot, Step, Violation};

use super::chatter::{Chatter, Word};
use crate::entry::*;

/// The result of a check: the violated property and a sentence, if there is one.
pub type Judgement = Result<(), (&'static str, String)>;

/// A clock with the properties that it claims.
pub trait Claims: LogicalClock + Sized + std::fmt::Debug + 'static {
    /// The clock of a process.
    fn of(me: NodeId, claims: &Claimed) -> Self;

    /// Checks the readings of two events `e` and `f`, given their real order: `Less` if `e`
    /// happened before `f`, `None` if they are concurrent.
    fn judge(claims: &Claimed, e: &Self::Reading, f: &Self::Reading, truth: Option<Ordering>) -> Judgement;

    /// Checks the reading of one event.
    fn check_reading(_: &Claimed, _: &Self::Reading) -> Judgement {
        Ok(())
    }

    /// The property that is not claimed in a run, and the reason.
    fn unclaimed(_: &Claimed) -> Option<(&'static str, &'static str)> {
        None
    }

    /// Checks the clocks of all processes together.
    fn check_all(_: &BTreeMap<NodeId, &Self>) -> Judgement {
        Ok(())
    }
}

/// The claims that are checked in a run.
#[derive(Clone, Debug, Default)]
pub struct Claimed {
    /// Also check the false claim that a smaller Lamport clock means "happened before".
    pub converse: bool,
    /// The largest difference between two wall clocks.
    pub epsilon: Duration,
    /// The number of processes.
    pub nodes: u64,
    /// The most records of a log; 0 if there is no claim.
    pub records_max: u64,
    /// The number of processes that may lack a discarded record. More than 0 is a bug.
    pub forgotten: u64,
}

/// All processes of a run.
#[derive(Debug)]
pub struct Processes<C: Claims> {
    claims: Claimed,
    /// The longest time between two sends of a process.
    pace: Duration,
    /// The number of sends of each process.
    utterances: u64,
    execution: Execution,
    readings: Vec<(C::Reading, u64)>,
    /// The event that sent each message.
    sends: BTreeMap<SendId, EventId>,
    next_send: u64,
    concurrent: u64,
    ordered: u64,
}

impl<C: Claims> Processes<C> {
    /// Processes with these claims, and the traffic of these settings.
    pub fn new(claims: Claimed, settings: &Settings) -> Self {
        Processes {
            claims,
            pace: settings.duration("pace"),
            utterances: settings.integer("utterances"),
            execution: Execution::default(),
            readings: Vec::new(),
            sends: BTreeMap::new(),
            next_send: 0,
            concurrent: 0,
            ordered: 0,
        }
    }

    /// Checks a new event against all earlier ones.
    fn event(
        &mut self,
        node: NodeId,
        cause: Option<EventId>,
        reading: C::Reading,
        record: u64,
    ) -> Result<EventId, Violation> {
        let event = self.execution.event(node, cause);
        let past = self.execution.past(event);
        let violation = |(property, sentence): (&str, String), other: Option<NodeId>| {
            Violation::new(property, other.into_iter().chain([node]), sentence)
        };
        C::check_reading(&self.claims, &reading)
            .map_err(|(property, sentence)| violation((property, format!("{sentence} (e{record})")), None))?;
        for (index, (earlier, at)) in self.readings.iter().enumerate() {
            let before = past.contains(EventId(index));
            let truth = before.then_some(Ordering::Less);
            C::judge(&self.claims, earlier, &reading, truth).map_err(|(property, sentence)| {
                let other = self.execution.node(EventId(index));
                let related = if before { "happened before" } else { "is concurrent with" };
                let sentence =
                    format!("an event of e{at} at {other} {related} one of e{record} at {node}: {sentence}");
                violation((property, sentence), Some(other))
            })?;
            if before {
                self.ordered += 1;
            } else {
                self.concurrent += 1;
            }
        }
        self.readings.push((reading, record));
        Ok(event)
    }
}

impl<C: Claims> Ensemble for Processes<C>
where
    C::Stamp: Data,
{
    type Machine = Stamped<Chatter, C>;

    const MESSAGE_KINDS: &'static [&'static str] = &["word"];

    fn boot(&mut self, boot: &Boot<()>) -> Stamped<Chatter, C> {
        let peers = (1..=self.claims.nodes).map(NodeId).filter(|peer| *peer != boot.node).collect();
        Stamped::new(Chatter::new(peers, self.pace, self.utterances), C::of(boot.node, &self.claims))
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Self::Machine>) -> Result<(), Violation> {
        let Some(machine) = nodes.machine(step.node) else { return Ok(()) };
        let cause = step.cause.and_then(|send| self.sends.get(&send).copied());
        let mut readings = machine.events().iter().cloned();
        let expected = "a stamped machine has a reading for its input and for each send";
        self.event(step.node, cause, readings.next().expect(expected), step.number)?;
        for effect in step.effects {
            if let Effect::Send { .. } = effect {
                let sent = self.event(step.node, None, readings.next().expect(expected), step.number)?;
                self.sends.insert(SendId(self.next_send), sent);
                self.next_send += 1;
            }
        }
        let clocks = nodes.machines().map(|(node, machine)| (node, machine.clock())).collect();
        C::check_all(&clocks).map_err(|(property, sentence)| {
            Violation::new(property, [step.node], format!("{sentence} (e{})", step.number))
        })
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("clocks.events", self.execution.len() as u64),
            ("clocks.pairs ordered", self.ordered),
            ("clocks.pairs concurrent", self.concurrent),
        ]
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        C::unclaimed(&self.claims).into_iter().collect()
    }

    fn message_kind(&self, _: &StampedMessage<C::Stamp, Word>) -> &'static str {
        "word"
    }
}
