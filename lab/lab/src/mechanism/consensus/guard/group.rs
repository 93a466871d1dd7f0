//! The clients of guarded nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::{NodeId, RequestId};
use synod_protocols::consensus::paxos::{Command, Reply};
use synod_sim::{Clients, Ensemble, Nodes, Violation};

use super::machine::{Config, Guarded};

/// All nodes of a run, with a client at each.
#[derive(Debug)]
pub struct Group {
    group: synod_machine::Group<Guarded>,
    /// The unit of the scene's times.
    beat: Duration,
    sent: u64,
    /// The nodes that have answered since the faults ended.
    answered: BTreeSet<NodeId>,
}

impl Group {
    pub fn new(config: Config, beat: Duration) -> Group {
        Group { group: synod_machine::Group::new(config), beat, sent: 0, answered: BTreeSet::new() }
    }
}

impl Ensemble for Group {
    type Machine = Guarded;

    synod_sim::described!(group);

    /// n1 proposes before the wrong disk appears, and the others after that.
    fn begin(&mut self, clients: &mut Clients<Guarded>) {
        for node in clients.nodes() {
            clients.after(self.beat * if node.0 == 1 { 7 } else { 12 }, node.0);
        }
    }

    fn on_timer(&mut self, node: u64, clients: &mut Clients<Guarded>) -> Result<(), Violation> {
        self.sent += 1;
        clients.send(node, NodeId(node), Command::Propose(self.sent));
        let pause = clients.draw.duration(self.beat * 12, self.beat * 16);
        clients.after(pause, node);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        _: RequestId,
        reply: Reply<u64>,
        _: &mut Clients<Guarded>,
    ) -> Result<(), Violation> {
        self.answered.extend(matches!(reply, Reply::Chosen(_)).then_some(from));
        Ok(())
    }

    fn heal(&mut self, _: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<Guarded>) -> Result<(), Violation> {
        self.answered.clear();
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        survivors.iter().all(|node| match nodes.machine(*node) {
            Some(machine) if machine.mount.is_wrong() => machine.guard.is_none(),
            _ => self.answered.contains(node),
        })
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        self.group.history.unjudged()
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![("client.asked", self.sent)]
    }
}
