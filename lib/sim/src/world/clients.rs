//! Clients: their commands, the replies, and their timers.

use synod_machine::{Machine, RequestId};

use super::{Event, World};
use crate::node::CONNECTIONS_MAX;
use crate::stream::nanos;
use crate::{Subject, Violation};

impl<S: Subject> World<S> {
    /// Queues the commands and timers that clients issued during a call of the subject.
    pub(super) fn send_clients(&mut self) {
        for (id, to, command) in self.clients.commands.drain(..) {
            let delay = self.core.plan.client.draw_nanos(self.core.client_draw.bits());
            let Some(node) = (to.0 as usize).checked_sub(1).and_then(|index| self.core.nodes.get_mut(index))
            else {
                continue;
            };
            if self.core.plan.commands_lost.contains(&(id.0 / CONNECTIONS_MAX)) {
                self.core.counters.add("client.commands lost", 1);
                continue;
            }
            let last = &mut node.connections[(id.0 % CONNECTIONS_MAX) as usize].0;
            *last = self.core.now.plus(delay).max(*last);
            let at = *last;
            let slot = self.commands.insert((id, to, command));
            self.core.events.push(at, Event::Command(slot));
        }
        for (delay, token) in self.clients.timers.drain(..) {
            self.core.events.push(self.core.now.plus(nanos(delay)), Event::ClientTimer(token));
        }
    }

    /// A command arrives at its node, which may be down.
    pub(super) fn command(&mut self, slot: u32) -> Result<(), Violation> {
        let (id, to, command) = self.commands.take(slot);
        self.core.counters.add("client.commands", 1);
        match self.core.index(to).filter(|index| self.core.nodes[*index].up) {
            Some(index) => self.offer(index, id, command),
            None => {
                self.core.counters.add("client.commands lost", 1);
                Ok(())
            }
        }
    }

    /// Sends a reply to its client.
    pub(super) fn answer(&mut self, index: usize, id: RequestId, reply: <S::Machine as Machine>::Reply) {
        let delay = self.core.plan.client.draw_nanos(self.core.client_draw.bits());
        let node = &mut self.core.nodes[index];
        let last = &mut node.connections[(id.0 % CONNECTIONS_MAX) as usize].1;
        *last = self.core.now.plus(delay).max(*last);
        let at = *last;
        let slot = self.replies.insert((node.id, id, reply));
        self.core.events.push(at, Event::Reply(slot));
    }

    pub(super) fn reply(&mut self, slot: u32) -> Result<(), Violation> {
        let (from, id, reply) = self.replies.take(slot);
        self.core.counters.add("client.replies", 1);
        self.clients.now = self.core.now.mono();
        let checked = self.subject.on_reply(from, id, reply, &mut self.clients);
        checked.inspect_err(|_| self.core.tracer.witness = vec![id])?;
        self.send_clients();
        Ok(())
    }

    pub(super) fn client_timer(&mut self, token: u64) -> Result<(), Violation> {
        self.clients.now = self.core.now.mono();
        self.subject.on_timer(token, &mut self.clients)?;
        self.send_clients();
        Ok(())
    }
}
