//! [`Processes`]: the processes of any mutual exclusion mechanism, with their clients.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Effect, Group, Kinds, Mono, NodeId, RequestId};
use synod_protocols::mutex::{Command, Reply, is_inside, waits};
use synod_sim::{Clients, InputKind, Step, Violation};

use super::Contender;
use super::workload::Workload;
use crate::entry::*;

/// The token of the timer that causes a step every second after the heal, so that a deadlock is
/// noticed. No process has this token.
const PROBE: u64 = u64::MAX;
/// A message that was sent over a slow link before the heal can take ten more seconds. After a
/// longer silence, no message is in flight.
const SILENCE: Duration = secs(12);

/// All processes of a run.
#[derive(Debug)]
pub struct Processes<P: Contender> {
    group: Group<P>,
    /// The clients.
    pub clients: Workload,
    /// A check for circular waits, which applies while no message is in flight.
    pub no_deadlock: Option<fn(&BTreeMap<NodeId, &P>) -> Result<(), String>>,
    /// Kinds of messages to count, each with the name of its count.
    pub counted: &'static [(&'static str, &'static str)],
    /// The number of messages of each kind between different processes.
    pub sent: BTreeMap<&'static str, u64>,
    /// The number of exits, and that of the messages up to the last exit.
    pub completed: (u64, u64),
    /// Every exit that was followed by an entry.
    pub handovers: Vec<Handover>,
    /// The last exit, if no process has entered since.
    exit: Option<Handover>,
    states: BTreeMap<NodeId, State>,
    /// The number of steps at which a process waited while another was inside.
    waited: u64,
    /// After the heal, the last time at which a message was sent or received.
    active: Option<Mono>,
}

/// The passing of the critical section from one process to the next.
#[derive(Debug)]
pub struct Handover {
    /// The time of the exit.
    pub at: Mono,
    /// The time from the exit to the entry.
    pub delay: Duration,
    /// Whether a process was waiting at the exit.
    pub is_contended: bool,
}

#[derive(Debug, Default)]
struct State {
    is_inside: bool,
    /// Whether it has entered since the heal.
    has_entered: bool,
}

impl<P: Contender> Processes<P> {
    /// Processes with this configuration and these clients.
    pub fn new(config: P::Config, clients: Workload) -> Self {
        Processes {
            group: Group::new(config),
            clients,
            no_deadlock: None,
            counted: &[],
            sent: BTreeMap::new(),
            completed: (0, 0),
            handovers: Vec::new(),
            exit: None,
            states: BTreeMap::new(),
            waited: 0,
            active: None,
        }
    }

    fn count_messages(&mut self, step: &Step<'_, P>) {
        let mut is_active = matches!(step.given, InputKind::Receive(_));
        for effect in step.effects {
            if let Effect::Send { to, message, .. } = effect
                && *to != step.node
            {
                *self.sent.entry(message.kind()).or_default() += 1;
                is_active = true;
            }
        }
        self.active = self.active.map(|before| if is_active { step.time } else { before });
    }

    /// A process that waits after a long silence is in a deadlock. One whose request has just left
    /// is not.
    fn check_deadlock(&self, nodes: &Nodes<'_, Self>, now: Mono) -> Result<(), Violation> {
        let is_silent = self.active.is_some_and(|active| now.since(active) >= SILENCE);
        let Some(no_deadlock) = self.no_deadlock.filter(|_| is_silent) else { return Ok(()) };
        let waiting = nodes.machines().filter(|(_, process)| waits(*process)).map(|(node, _)| node);
        no_deadlock(&nodes.machines().collect()).map_err(|text| Violation::new("no deadlock", waiting, text))
    }
}

impl<P: Contender> Ensemble for Processes<P> {
    type Machine = P;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<P>) {
        self.clients.begin(clients);
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<P>) -> Result<(), Violation> {
        if token == PROBE {
            clients.send(0, NodeId(1), Command::Enter);
            clients.after(secs(1), PROBE);
        } else {
            self.clients.on_timer(token, clients);
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        _: RequestId,
        reply: Reply,
        clients: &mut Clients<P>,
    ) -> Result<(), Violation> {
        self.states.entry(from).or_default().has_entered |= reply == Reply::Entered;
        self.clients.on_reply(from, reply, clients);
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, P>) -> Result<(), Violation> {
        let Some(process) = nodes.machine(step.node) else { return Ok(()) };
        self.count_messages(step);
        let inside = is_inside(process);
        if std::mem::replace(&mut self.states.entry(step.node).or_default().is_inside, inside) != inside {
            self.clients.passed(step.node, inside, step.time.since_start());
            if inside {
                self.handovers
                    .extend(self.exit.take().map(|exit| Handover { delay: step.time - exit.at, ..exit }));
            } else {
                let is_contended = nodes.machines().any(|(_, process)| waits(process));
                self.exit = Some(Handover { at: step.time, delay: Duration::ZERO, is_contended });
                self.completed = (self.completed.0 + 1, self.sent.values().sum());
            }
        }
        self.waited += u64::from(waits(process) && self.states.values().any(|state| state.is_inside));
        self.check_deadlock(nodes, step.time)
    }

    fn crashed(&mut self, node: NodeId) {
        if std::mem::take(&mut self.states.entry(node).or_default().is_inside) {
            self.clients.crashed_inside(node);
        }
    }

    fn heal(
        &mut self,
        nodes: &Nodes<'_, Self>,
        _: &[NodeId],
        clients: &mut Clients<P>,
    ) -> Result<(), Violation> {
        self.active = Some(nodes.now());
        self.states.values_mut().for_each(|state| state.has_entered = false);
        if self.no_deadlock.is_some() {
            clients.after(secs(1), PROBE);
        }
        Ok(())
    }

    fn progressed(&mut self, _: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let mut with_client = survivors.iter().filter(|node| self.clients.nodes.contains(&node.0));
        with_client.all(|node| self.states.get(node).is_some_and(|state| state.has_entered))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let mut counts = vec![
            ("client.asked", self.clients.asked),
            ("client.entered", self.clients.entered),
            ("client.refused", self.clients.refused),
            ("mutex.waited", self.waited),
        ];
        counts.extend(
            self.counted.iter().map(|(kind, name)| (*name, self.sent.get(kind).copied().unwrap_or(0))),
        );
        counts
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = Vec::new();
        if self.clients.entered == 0 {
            unjudged.extend(["exclusion", "order", "fairness"].map(|name| (name, "no process entered")));
        }
        if self.no_deadlock.is_some() && self.active.is_none() {
            unjudged.push(("no deadlock", "the run ends while messages are in flight"));
        }
        unjudged
    }
}
