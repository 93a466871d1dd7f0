//! [`LogClients`]: the clients of a replicated log, whichever mechanism keeps it.
//!
//! Each node has a client, which proposes a command or reads after a random pause. When the node
//! does not lead and names the leader, the client sends its request there.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Effect, NodeId, RequestId};
use synod_protocols::consensus::replicated_log::invariants::History;
use synod_protocols::consensus::replicated_log::{Answer, ReplicatedLog, Slot, Value};
use synod_sim::{ALL_STARTED, Clients, InputKind, Step, Violation};

use super::register::Register;

/// The longest pause of a client.
pub const PAUSE: Duration = Duration::from_millis(100);

/// The clients of a run.
#[derive(Debug, Default)]
pub struct LogClients {
    pause: Duration,
    /// The unanswered requests, each with its command unless it is a read.
    open: BTreeMap<RequestId, Option<Bytes>>,
    requests: u64,
    proposed: u64,
    reads_served: u64,
    chosen_at_heal: Option<Slot>,
    /// The clients' history.
    pub register: Register,
}

impl LogClients {
    /// Clients with pauses up to `pause`.
    pub fn new(pause: Duration) -> Self {
        LogClients { pause, ..LogClients::default() }
    }

    pub fn begin<L: ReplicatedLog>(&self, clients: &mut Clients<L>) {
        for node in clients.nodes().collect::<Vec<_>>() {
            let pause = clients.draw.duration(Duration::ZERO, self.pause);
            clients.after(ALL_STARTED + pause, node.0);
        }
    }

    /// Proposes a number as a command, or reads if there is none.
    fn send<L: ReplicatedLog>(&mut self, node: NodeId, number: Option<u64>, clients: &mut Clients<L>) {
        let command = number.map(|number| Bytes::from(number.to_string()));
        let id = clients.send(node.0, node, command.clone().map_or_else(L::read, L::propose));
        self.register.invoked(clients.now().since_start(), node, id, command.as_deref());
        self.open.insert(id, command);
    }

    /// The client of the node `token` makes a request.
    pub fn on_timer<L: ReplicatedLog>(&mut self, token: u64, clients: &mut Clients<L>) {
        self.requests += 1;
        let number = (clients.draw.below(3) > 0).then_some(self.requests);
        self.send(NodeId(token), number, clients);
        let pause = clients.draw.duration(Duration::ZERO, self.pause);
        clients.after(pause, token);
    }

    /// Takes a reply, and checks that an acknowledged command is in the log.
    pub fn on_reply<L: ReplicatedLog>(
        &mut self,
        history: &History,
        (from, id): (NodeId, RequestId),
        reply: &L::Reply,
        clients: &mut Clients<L>,
    ) -> Result<(), Violation> {
        let (answer, request) = (L::answer(reply), self.open.remove(&id));
        self.register.answered(clients.now().since_start(), id, answer);
        self.proposed += u64::from(matches!(answer, Answer::Chosen(_) | Answer::Proposed { .. }));
        match (answer, request) {
            (Answer::Chosen(slot), Some(Some(command))) => match history.log().get(&slot) {
                Some((_, Value::Commands(batch))) if batch.contains(&command) => {}
                found => {
                    let sentence =
                        format!("{from} acknowledged {command:?} in slot {slot}, which has {found:?}");
                    return Err(Violation::new("durability", [from], sentence));
                }
            },
            (Answer::NotLeader(Some(leader)), Some(None)) => self.send(leader, None, clients),
            (Answer::NotLeader(Some(leader)), _) => self.send(leader, Some(id.0), clients),
            _ => {}
        }
        Ok(())
    }

    /// Checks that each read includes all slots that were chosen when it arrived. It is called
    /// after each step, before the history has seen the reports of that step.
    pub fn check_reads<L: ReplicatedLog>(
        &mut self,
        history: &mut History,
        step: &Step<'_, L>,
    ) -> Result<(), Violation> {
        if let InputKind::Command(id) = step.given {
            // Only the entries of reads are used.
            history.asked(id, history.chosen());
        }
        let at = step.time.since_start();
        for effect in step.effects {
            if let Effect::Emit(event) = effect
                && let Some(report) = L::report(event)
            {
                self.register.reported(at, &report);
            }
        }
        for effect in step.effects {
            let Effect::Reply { id, reply, .. } = effect else { continue };
            let answer = L::answer(reply);
            // This comes first, so that the clients' history has the answer that ends the run.
            if let Answer::ReadAt(_) | Answer::Chosen(_) = answer {
                self.register.answered(at, *id, answer);
            }
            if let Answer::ReadAt(slot) = answer {
                self.reads_served += 1;
                history.answered(step.node, *id, slot).map_err(|broken| {
                    Violation::new(
                        broken.property,
                        [step.node],
                        format!("{} (e{})", broken.sentence, step.number),
                    )
                })?;
            }
        }
        Ok(())
    }

    /// The faults are over.
    pub fn heal(&mut self, history: &History) {
        self.chosen_at_heal = Some(history.chosen());
    }

    /// Whether a node is up, and knows a value that was not chosen when the faults ended.
    pub fn has_progressed(&self, node: Option<&impl ReplicatedLog>) -> bool {
        node.zip(self.chosen_at_heal).is_some_and(|(node, then)| node.chosen() > then)
    }

    /// The counts of requests and of answered proposals, and under these names the counts of
    /// answered reads and of chosen slots.
    pub fn exercised(
        &self,
        history: &History,
        [reads, chosen]: [&'static str; 2],
    ) -> Vec<(&'static str, u64)> {
        vec![
            ("client.asked", self.requests),
            ("client.proposed", self.proposed),
            (reads, self.reads_served),
            (chosen, history.chosen().0),
        ]
    }
}
