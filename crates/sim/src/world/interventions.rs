//! Carries out the [interventions](Intervention) of the subject.

use synod_machine::{Input, Machine, NodeId, RequestId, SendId};

use super::World;
use crate::{ClusterView, Crash, Intervention, LogSource, Subject, Violation};

impl<S: Subject> World<S> {
    /// Does all that the subject asks for.
    pub(super) fn intervene(&mut self) -> Result<(), Violation> {
        loop {
            self.clients.now = self.now.mono();
            let view = ClusterView { nodes: &self.nodes, now: self.now.mono() };
            let intervention = self.subject.intervene(&view, &mut self.clients)?;
            self.send_clients();
            match intervention {
                None => return Ok(()),
                Some(Intervention::Restart(node, log)) => self.restart(self.known(node), log)?,
                Some(Intervention::Retire(node)) => {
                    let index = self.known(node);
                    self.nodes[index].retired = true;
                    self.crash(index, Crash::Power, "ends for good")?;
                }
                Some(Intervention::CopyLog(node)) => {
                    let index = self.known(node);
                    self.nodes[index].copy = Some(self.nodes[index].disk.durable_copy());
                }
                Some(Intervention::Release(node)) => self.release_commands(self.known(node))?,
                Some(Intervention::Reconnect) => self.schedule_all_link_notices(),
            }
        }
    }

    /// Whether the subject lets two nodes exchange messages.
    pub(super) fn connects(&mut self, from: usize, to: usize) -> bool {
        let is_reachable = self.nodes[from].up()
            && self.nodes[to].up()
            && self.network.open(from, to, self.now)
            && self.network.open(to, from, self.now);
        let view = ClusterView { nodes: &self.nodes, now: self.now.mono() };
        self.subject.connects(&view, self.nodes[from].id, self.nodes[to].id, is_reachable)
    }

    fn known(&self, node: NodeId) -> usize {
        self.index(node).unwrap_or_else(|| panic!("expected a node of this world, found {node}"))
    }

    fn restart(&mut self, index: usize, log: LogSource) -> Result<(), Violation> {
        let why = match log {
            LogSource::Own => "stopped for a restart",
            LogSource::Empty => "its disk is replaced by an empty one",
            LogSource::Copy => "its disk is replaced by an older copy",
        };
        self.crash(index, Crash::Power, why)?;
        if log != LogSource::Own {
            self.nodes[index].first_message = SendId(self.sends);
        }
        match log {
            LogSource::Own => {}
            LogSource::Empty => self.wipe(index),
            LogSource::Copy => {
                let node = &mut self.nodes[index];
                node.disk = node.copy.take().expect("a log is copied before its copy is used");
            }
        }
        self.boot(index)
    }

    fn release_commands(&mut self, index: usize) -> Result<(), Violation> {
        let Some(process) = &mut self.nodes[index].process else { return Ok(()) };
        for (id, command) in std::mem::take(&mut process.held_commands) {
            self.offer(index, id, command)?;
        }
        Ok(())
    }

    /// Gives a command to a node's machine, unless the subject holds it.
    pub(super) fn offer(
        &mut self,
        index: usize,
        id: RequestId,
        command: <S::Machine as Machine>::Command,
    ) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        match &mut node.process {
            Some(process) if self.subject.holds(node.id, id) => {
                process.held_commands.push((id, command));
                Ok(())
            }
            _ => self.step(index, Input::Command { id, command }, None),
        }
    }
}
