//! [`Memories`]: stores side by side, one client at each node, and what each store's history is
//! judged by.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_check::model::Model;
use synod_machine::{Effect, Kinds, Mono, NodeId, RequestId};
use synod_protocols::replication::shared_memory::{
    self, Command, Config, Key, Level, Reply, Value, invariants,
};
use synod_sim::{ALL_STARTED, Boot, Clients, InputKind, Step, Violation};

use super::history::{Moment, StoreHistory};
use super::judge;
use super::side_by_side::{Message, SideBySide};
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// The operations of the clients.
#[derive(Clone, Copy, Debug)]
pub enum Workload {
    /// These operations at these times.
    Written(&'static [super::Step]),
    /// Reads and writes drawn from the seed.
    Drawn {
        /// The number of keys.
        keys: u64,
        /// The longest pause between two operations.
        think: Duration,
    },
}

impl Default for Workload {
    fn default() -> Self {
        Workload::Written(&[])
    }
}

/// The demands on every store, besides its own promise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// Its history keeps this model.
    pub model: Option<Model>,
    /// It answers every operation.
    pub availability: bool,
}

/// All nodes and clients of a run.
#[derive(Debug, Default)]
pub struct Memories {
    nodes: u64,
    configs: Vec<Config>,
    workload: Workload,
    demand: Demand,
    histories: Vec<StoreHistory>,
    /// Commands in flight to a node.
    asked: BTreeMap<RequestId, Command>,
    values: Value,
    healed: Option<Mono>,
    /// The answers of every store to each client since the heal.
    answered_since_heal: BTreeMap<(Level, NodeId), u64>,
    /// The number of operations at the eventual store when its copies had become equal for good.
    settled: Option<usize>,

    tally: Tally,
}

/// Commands that were sent before the heal have arrived after this time.
const COMMANDS_ARRIVE: Duration = ms(100);
/// The approximate number of reads of each key at each node that must agree in the end.
const LAST_READS: u64 = 3;

impl Memories {
    /// A store of each configuration.
    pub fn new(nodes: u64, configs: Vec<Config>, workload: Workload, demand: Demand) -> Self {
        let histories = configs.iter().map(|config| StoreHistory::new(config.level)).collect();
        Memories { nodes, histories, configs, workload, demand, ..Memories::default() }
    }

    /// The clients' history of the first store, which is the strongest.
    pub fn client_history(&mut self) -> &mut ClientHistory {
        &mut self.histories[0].client_history
    }

    fn send(&mut self, node: u64, command: Command, clients: &mut Clients<SideBySide>) {
        let id = clients.send(node, NodeId(node), command);
        self.asked.insert(id, command);
    }

    /// The next operation of a client: any at first, only reads after the faults.
    fn drawn(&mut self, keys: u64, clients: &mut Clients<SideBySide>) -> Command {
        let (key, writes) = (Key(clients.draw.below(keys)), clients.draw.below(2) == 0);
        if writes && self.healed.is_none() {
            self.values += 1;
            Command::Write(key, self.values)
        } else {
            Command::Read(key)
        }
    }

    fn judge(&self, history: &StoreHistory) -> Result<(), Violation> {
        // The store's own model is checked first, so that a history that breaks a demand keeps the
        // promise.
        judge::kept(history.level).map_or(Ok(()), |model| history.keeps(model))?;
        self.demand.model.map_or(Ok(()), |model| history.keeps(model))
    }

    /// Whether the eventual store's copies have become equal, and were read after that.
    fn has_settled(&mut self, nodes: &Nodes<'_, Self>) -> bool {
        let Some(history) = self.histories.iter().find(|history| history.level == Level::Eventual) else {
            return true;
        };
        let replicas = nodes.machines().filter_map(|(_, node)| node.replica(Level::Eventual));
        let is_quiet = self.healed.is_some_and(|healed| nodes.now() > healed + COMMANDS_ARRIVE);
        if !is_quiet || invariants::converged(replicas).is_err() {
            self.settled = None;
            return false;
        }
        let keys = match self.workload {
            Workload::Drawn { keys, .. } => keys,
            Workload::Written(_) => 0,
        };
        let first = *self.settled.get_or_insert(history.len());
        (history.len() - first) as u64 >= LAST_READS * keys * self.nodes
    }
}

impl Ensemble for Memories {
    type Machine = SideBySide;

    const MESSAGE_KINDS: &'static [&'static str] = shared_memory::Message::KINDS;

    fn boot(&mut self, boot: &Boot<()>) -> SideBySide {
        SideBySide::new(boot.node, self.nodes, &self.configs)
    }

    fn begin(&mut self, clients: &mut Clients<SideBySide>) {
        match self.workload {
            Workload::Written(steps) => {
                steps.iter().zip(0..).for_each(|((at, ..), index)| clients.after(*at, index));
            }
            Workload::Drawn { think, .. } => {
                for node in 1..=self.nodes {
                    let pause = ALL_STARTED + clients.draw.duration(Duration::ZERO, think);
                    clients.after(pause, node);
                }
            }
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<SideBySide>) -> Result<(), Violation> {
        match self.workload {
            Workload::Written(steps) => {
                let (_, node, command) = steps[token as usize];
                self.send(node, command, clients);
            }
            Workload::Drawn { keys, think } => {
                let command = self.drawn(keys, clients);
                self.send(token, command, clients);
                // Half of the time a client continues at once, before its last write has reached
                // the others.
                let longest = if clients.draw.below(2) == 0 { think } else { think / 50 };
                let pause = clients.draw.duration(Duration::ZERO, longest).max(PAUSE_MIN);
                clients.after(pause, token);
            }
        }
        Ok(())
    }

    /// Operations begin and end at their node, where the papers see them too.
    fn observe(&mut self, _: &Nodes<'_, Self>, step: &Step<'_, SideBySide>) -> Result<(), Violation> {
        let now = Moment { node: step.node, at: step.time.since_start(), event: step.number };
        if let InputKind::Command(id) = step.given
            && let Some(command) = self.asked.remove(&id)
        {
            self.histories.iter_mut().for_each(|history| history.asks(now, id, command));
        }
        for effect in step.effects {
            let Effect::Reply { id, reply: answer, .. } = effect else { continue };
            for history in self.histories.iter_mut().filter(|history| answer.is_from(history.level)) {
                history.answers(now, *id, answer.reply);
                let is_answer = answer.reply != Reply::Unavailable;
                *self.answered_since_heal.entry((history.level, now.node)).or_default() +=
                    u64::from(is_answer);
                self.tally.add(match answer.reply {
                    Reply::Value(_) => "client.read",
                    Reply::Written => "client.written",
                    Reply::Unavailable => "client.unavailable",
                });
            }
            if answer.reply == Reply::Unavailable && self.demand.availability {
                let sentence =
                    format!("{} has refused a request, though it is up (e{})", now.node, now.event);
                return Err(Violation::new("availability", [now.node], sentence));
            }
        }
        for index in 0..self.histories.len() {
            if self.histories[index].is_due() {
                self.judge(&self.histories[index])?;
            }
        }
        Ok(())
    }

    fn heal(
        &mut self,
        nodes: &Nodes<'_, Self>,
        _: &[NodeId],
        _: &mut Clients<SideBySide>,
    ) -> Result<(), Violation> {
        self.healed = Some(nodes.now());
        self.answered_since_heal.clear();
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let is_answered = |level: Level| {
            survivors.iter().all(|node| self.answered_since_heal.get(&(level, *node)).is_some_and(|n| *n > 2))
        };
        let is_served = match self.workload {
            // No more operations come.
            Workload::Written(_) => self.histories.iter().all(StoreHistory::is_idle),
            Workload::Drawn { .. } => self.configs.iter().all(|config| is_answered(config.level)),
        };
        is_served && self.has_settled(nodes)
    }

    fn check_end(&mut self, _: &Nodes<'_, Self>) -> Result<(), Violation> {
        for history in &self.histories {
            self.judge(history)?;
            if let Some(first) = self.settled.filter(|_| history.level == Level::Eventual) {
                history.agrees_from(first)?;
            }
        }
        for history in &self.histories {
            // With these counts a campaign shows that no store promises too little.
            if let Some((stronger, count)) = judge::not_kept(history.level)
                && history.keeps(stronger).is_err()
            {
                self.tally.add(count);
            }
        }
        Ok(())
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.tally
            .and(&[("client.operations", self.tally.get("client.written") + self.tally.get("client.read"))])
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        message.message.kind()
    }
}

/// The shortest pause between two operations of a client, so that a run ends.
const PAUSE_MIN: Duration = micros(100);
