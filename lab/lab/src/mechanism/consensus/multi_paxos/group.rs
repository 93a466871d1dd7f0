//! The group, its clients and its properties. In some runs, an operator gives snapshots to the
//! nodes and changes the members.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_protocols::consensus::multi_paxos::{Command, Config, MultiPaxos, Reply, Slot, Write};
use synod_protocols::consensus::replicated_log::GroupConfig;
use synod_sim::{Clients, Ensemble, Nodes, Step, Violation};

use crate::client_history::ClientHistory;
use crate::mechanism::consensus::log_clients::LogClients;

/// The requests of a run beside proposals and reads.
#[derive(Clone, Copy, Debug)]
pub struct Upkeep {
    /// Nodes get snapshots of their state machines.
    pub snapshots: bool,
    /// The members change: a random majority of all nodes takes over.
    pub changes: bool,
}

/// The timer of the upkeep; the timer of a client has the number of its node.
const UPKEEP: u64 = 0;
/// The longest time between two requests of the upkeep.
const UPKEEP_PAUSE: Duration = Duration::from_millis(400);

/// All nodes of a run, with a client at each.
#[derive(Debug)]
pub struct Group {
    nodes: u64,
    group: synod_machine::Group<MultiPaxos>,
    upkeep: Upkeep,
    clients: LogClients,
    /// The last node that led.
    leader: NodeId,
    snapshots: u64,
    changes: u64,
}

impl Group {
    /// `nodes` nodes, at first all of them members, whose clients pause up to `pause`.
    pub fn new(nodes: u64, config: Config, pause: Duration, upkeep: Upkeep) -> Self {
        let group = synod_machine::Group::new(GroupConfig::new(config, (1..=nodes).map(NodeId)));
        let clients = LogClients::new(pause);
        Group { nodes, group, upkeep, clients, leader: NodeId(1), snapshots: 0, changes: 0 }
    }

    /// The clients' history: a register, to which each command of the log writes.
    pub fn client_history(&mut self) -> &mut ClientHistory {
        &mut self.clients.register.client_history
    }

    fn keep_up(&mut self, clients: &mut Clients<MultiPaxos>) {
        let node = NodeId(1 + clients.draw.below(self.nodes));
        let slot = self.group.history.log.reported(node);
        if self.upkeep.snapshots && slot > Slot(0) {
            self.snapshots += 1;
            clients.send(node.0, node, Command::Snapshot { slot, state: Bytes::from(slot.to_string()) });
        }
        if self.upkeep.changes {
            self.changes += 1;
            let mut members: Vec<NodeId> = clients.nodes().collect();
            while members.len() as u64 > self.nodes / 2 + 1 {
                members.swap_remove(clients.draw.below(members.len() as u64) as usize);
            }
            let change = Command::ChangeMembers(members.into_iter().collect());
            clients.send(self.leader.0, self.leader, change);
        }
        let pause = clients.draw.duration(Duration::ZERO, UPKEEP_PAUSE);
        clients.after(pause, UPKEEP);
    }
}

impl Ensemble for Group {
    type Machine = MultiPaxos;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<MultiPaxos>) {
        self.clients.begin(clients);
        if self.upkeep.snapshots || self.upkeep.changes {
            clients.after(UPKEEP_PAUSE, UPKEEP);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<MultiPaxos>) -> Result<(), Violation> {
        match token {
            UPKEEP => self.keep_up(clients),
            _ => self.clients.on_timer(token, clients),
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<MultiPaxos>,
    ) -> Result<(), Violation> {
        self.clients.on_reply(&self.group.history.log, (from, id), &reply, clients)
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, MultiPaxos>) -> Result<(), Violation> {
        if nodes.machine(step.node).is_some_and(MultiPaxos::leads) {
            self.leader = step.node;
        }
        self.clients.check_reads(&mut self.group.history.log, step)
    }

    fn heal(
        &mut self,
        _: &Nodes<'_, Self>,
        _: &[NodeId],
        _: &mut Clients<MultiPaxos>,
    ) -> Result<(), Violation> {
        self.clients.heal(&self.group.history.log);
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        survivors.iter().all(|node| self.clients.has_progressed(nodes.machine(*node)))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let mut counts = self.clients.exercised(&self.group.history.log, ["log.reads served", "log.chosen"]);
        counts.extend([("log.snapshots", self.snapshots), ("log.changes of members", self.changes)]);
        counts
    }

    fn write_bytes(&self, write: &Write) -> usize {
        if matches!(write, Write::Promise(_)) { 40 } else { 700 }
    }
}
