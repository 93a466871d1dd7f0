//! The servers of a view service with their clients, for primary-backup and chain replication.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Effect, Group, NodeId, RequestId};
use synod_protocols::replication::view_service::{self, Arrangement, Config, Reads, View};
use synod_sim::{ALL_STARTED, Clients, Plan, Step, Violation};

use super::machine::{self, Message, Node, Record, Reply};
use super::registers::{Outcome, Registers};
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// After this time, a client gives up on a request.
const TIMEOUT: Duration = ms(1_000);
/// The first view has begun by this time, unless there is a fault.
const FIRST_VIEW: Duration = ms(12);
/// The longest pause of a client that was redirected.
const RETRY: Duration = ms(20);
/// When all servers are back after the heal, clients make this many writes, and then only read. A
/// server has to come back while the writes go on.
const LAST_WRITES: u64 = 10;

/// All nodes of a run with their clients.
#[derive(Debug)]
pub struct Servers {
    config: Config,
    group: Group<Node>,
    pub(super) registers: Registers,
    keys: u64,
    /// The longest pause of a client between two requests.
    think: Duration,
    /// For each client, the servers for its reads and its writes, if it knows them.
    known: Vec<[Option<NodeId>; 2]>,
    /// The number of writes and of reads until all servers were back after the heal.
    complete: Option<(u64, u64)>,
    /// The time that clients have waited for their writes.
    pub(super) waited: Duration,
    tally: Tally,
}

impl Servers {
    /// The ensemble of a run.
    pub(super) fn of(plan: &Plan, settings: &Settings) -> Self {
        let mut config = settings.config::<view_service::keyed::Node>(plan.nodes).config;
        if settings.iter().any(|(name, value)| name == "reads" && value == "any") {
            let reads = if plan.workload.is_multiple_of(3) { Reads::Everywhere } else { Reads::Tail };
            config.arrangement = Arrangement::Chain { reads };
        }
        // In every other run, logs are so short that servers get all registers, and checkpoints replace
        // records.
        if plan.workload.is_multiple_of(2) {
            (config.retained_max, config.records_max) = (5, 20);
        }
        let (clients, keys) = (settings.integer("clients"), settings.integer("keys"));
        Servers::new(config, clients, keys, settings.duration("think"))
    }

    /// Servers with clients that know the first view.
    pub(super) fn new(config: Config, clients: u64, keys: u64, think: Duration) -> Self {
        let first = View { number: 1, servers: config.servers.clone(), joining: None };
        let known =
            vec![[config.arrangement.answering(&first), first.servers.first().copied()]; clients as usize];
        let (group, registers) =
            (Group::new(machine::setup(config.clone())), Registers::new(clients, TIMEOUT, true));
        Servers {
            config,
            group,
            registers,
            keys,
            think,
            known,
            complete: None,
            waited: Duration::ZERO,
            tally: Tally::default(),
        }
    }

    /// The clients' history.
    pub fn client_history(&mut self) -> &mut ClientHistory {
        &mut self.registers.history
    }

    /// The same, in the form that a mechanism gives it.
    pub(super) fn checked_history(&mut self) -> Result<&mut ClientHistory, &'static str> {
        Ok(self.client_history())
    }

    fn reads_everywhere(&self) -> bool {
        matches!(self.config.arrangement, Arrangement::Chain { reads } if reads != Reads::Tail)
    }

    fn has_last_writes(&self) -> bool {
        self.complete.is_some_and(|(before, _)| self.registers.written >= before + LAST_WRITES)
    }
}

impl Ensemble for Servers {
    type Machine = Node;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Node>) {
        for client in 0..self.registers.clients {
            let pause = ALL_STARTED + FIRST_VIEW + clients.draw.duration(Duration::ZERO, RETRY);
            clients.after(pause, client);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Node>) -> Result<(), Violation> {
        let now = clients.now().since_start();
        let Some(client) = self.registers.due(token, now)? else { return Ok(()) };
        if token != client {
            // The request has timed out, so its server may have failed.
            self.known[client as usize] = [None; 2];
        }
        let key = clients.draw.below(self.keys);
        let is_write = clients.draw.below(2) == 0 && !self.has_last_writes();
        let nodes: Vec<NodeId> = clients.nodes().collect();
        let somewhere = *clients.draw.pick(&nodes);
        let known = self.known[client as usize][usize::from(is_write)]
            .filter(|_| is_write || !self.reads_everywhere());
        // The keys are x, y, z, a and so on.
        let letter = b'a' + ((23 + key) % 26) as u8;
        let operation = self.registers.next(client, key, is_write, now);
        let command = machine::command(letter, operation.value);
        self.registers.send(operation, known.unwrap_or(somewhere), command, clients);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        let outcome = match &reply {
            Reply::Written(_) => Outcome::Written,
            Reply::Value(value) => Outcome::Read(machine::number(value)),
            _ => Outcome::Refused,
        };
        let now = clients.now().since_start();
        let Some(operation) = self.registers.end(id, outcome, now, Some(from))? else { return Ok(()) };
        let mut pause = clients.draw.duration(Duration::ZERO, self.think);
        if let Reply::NotHere(server) = reply {
            self.tally.add("client.sent away");
            self.known[operation.client as usize][usize::from(operation.value.is_some())] = server;
            // Two servers of different views may name each other, so a client always pauses.
            pause = clients.draw.duration(Duration::ZERO, if server.is_some() { RETRY / 20 } else { RETRY });
        } else if outcome == Outcome::Written {
            self.waited += now - operation.began;
        }
        clients.after(pause, operation.client);
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Node>) -> Result<(), Violation> {
        let view = nodes.machine(step.node).map_or(0, |node| node.view().number);
        let is_chain = matches!(self.config.arrangement, Arrangement::Chain { .. });
        let violation = |broken: synod_machine::BrokenInvariant| {
            let property =
                if is_chain && broken.property == "one primary" { "one tail" } else { broken.property };
            Violation::new(property, [step.node], format!("{} (e{})", broken.sentence, step.number))
        };
        for effect in step.effects {
            match effect {
                Effect::Reply { reply: Reply::NotHere(_), .. } => {}
                Effect::Reply { id, reply, .. } => {
                    if let Reply::Written(lsn) = reply {
                        self.group.history.acknowledged(*lsn, *id).map_err(violation)?;
                    }
                    if !self.reads_everywhere() {
                        self.group.history.answered(step.node, view).map_err(violation)?;
                    }
                }
                Effect::Send { message: Message::Replicate { .. } | Message::Ack { .. }, .. } => {
                    self.tally.add("replication.messages");
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Clients are answered, and all servers are back in the view with the same log.
    fn progressed(&mut self, nodes: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        let servers: Vec<_> = nodes.machines().filter_map(|(_, node)| node.server()).collect();
        let (all, logs) = (self.config.servers.len(), || servers.iter().map(|server| server.log().last()));
        let is_complete = servers.len() == all
            && servers.iter().all(|server| server.place().is_some() && server.view().servers.len() == all);
        let so_far = (self.registers.written, self.registers.read);
        self.complete = is_complete.then(|| self.complete.unwrap_or(so_far));
        self.has_last_writes()
            && self.complete.is_some_and(|(_, before)| self.registers.read > before)
            && logs().min() == logs().max()
    }

    fn check_end(&mut self, _: &Nodes<'_, Self>) -> Result<(), Violation> {
        self.registers.finish()
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.tally.and(&self.registers.exercised())
    }

    fn message_bytes(&self, message: &Message) -> usize {
        match message {
            Message::Replicate { updates, .. } => 64 + 32 * updates.len(),
            Message::Transfer { updates, registers, .. } => {
                64 + 32 * updates.len() + 16 * registers.as_ref().map_or(0, BTreeMap::len)
            }
            _ => 64,
        }
    }

    fn write_bytes(&self, record: &Record) -> usize {
        match record {
            Record::Updates { updates, .. } => 48 + 32 * updates.len(),
            Record::Checkpoint(_, log) => 128 + 16 * log.registers().len() + 32 * log.len(),
            _ => 64,
        }
    }
}
