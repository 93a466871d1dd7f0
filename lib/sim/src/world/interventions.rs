//! Carries out the [interventions](Intervention) of the subject.

use synod_machine::{Input, Machine, RequestId, SendId};

use super::World;
use crate::{ClusterView, Crash, Intervention, LogSource, Subject, Violation};

impl<S: Subject> World<S> {
    /// Carries out all interventions that the subject requests.
    pub(super) fn intervene(&mut self) -> Result<(), Violation> {
        loop {
            self.clients.now = self.core.now.mono();
            let view =
                ClusterView { nodes: &self.core.nodes, software: &self.software, now: self.core.now.mono() };
            let intervention = self.subject.intervene(&view, &mut self.clients)?;
            self.send_clients();
            match intervention {
                None => return Ok(()),
                Some(Intervention::Restart(node, log)) => self.restart(self.core.known(node), log)?,
                Some(Intervention::Retire(node)) => {
                    let index = self.core.known(node);
                    self.core.nodes[index].retired = true;
                    self.crash(index, Crash::Power, "ends for good")?;
                }
                Some(Intervention::CopyLog(node)) => {
                    let index = self.core.known(node);
                    self.core.nodes[index].copy = Some(self.core.nodes[index].disk.durable_copy());
                }
                Some(Intervention::Release(node)) => self.release_commands(self.core.known(node))?,
                Some(Intervention::Reconnect) => self.core.schedule_all_link_notices(),
                Some(Intervention::Detour(one, other, via)) => {
                    let [one, other, via] = [one, other, via].map(|node| self.core.known(node));
                    self.core.network.set_detour(one, other, via);
                    self.core.schedule_link_notice(one, other);
                    self.core.schedule_link_notice(other, one);
                }
            }
        }
    }

    /// Whether the subject lets two nodes exchange messages.
    pub(super) fn connects(&mut self, from: usize, to: usize) -> bool {
        let is_reachable = self.core.is_reachable(from, to);
        let view =
            ClusterView { nodes: &self.core.nodes, software: &self.software, now: self.core.now.mono() };
        self.subject.connects(&view, self.core.nodes[from].id, self.core.nodes[to].id, is_reachable)
    }

    fn restart(&mut self, index: usize, log: LogSource) -> Result<(), Violation> {
        let why = match log {
            LogSource::Own => "stopped for a restart",
            LogSource::Empty => "its disk is replaced by an empty one",
            LogSource::Copy => "its disk is replaced by an older copy",
            LogSource::Damaged => "its log is damaged",
        };
        self.crash(index, Crash::Power, why)?;
        if matches!(log, LogSource::Empty | LogSource::Copy) {
            self.core.nodes[index].first_message = SendId(self.core.sends);
        }
        match log {
            LogSource::Own => {}
            LogSource::Damaged => return self.boot_damaged(index),
            LogSource::Empty => self.wipe(index)?,
            LogSource::Copy => {
                let node = &mut self.core.nodes[index];
                node.disk = node.copy.take().expect("a log is copied before its copy is used");
            }
        }
        self.boot(index)
    }

    fn release_commands(&mut self, index: usize) -> Result<(), Violation> {
        let Some(process) = &mut self.software[index].process else { return Ok(()) };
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
        let node = &mut self.core.nodes[index];
        match &mut self.software[index].process {
            Some(process) if self.subject.holds(node.id, id) => {
                process.held_commands.push((id, command));
                Ok(())
            }
            _ if self.core.mirror.is_some() => {
                self.order_live(index, id, &command);
                Ok(())
            }
            _ => self.step(index, Input::Command { id, command }, None),
        }
    }
}
