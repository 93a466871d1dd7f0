//! Steps of machines, and carrying out their effects.

use std::hash::Hash;

use synod_machine::{
    Action, Context, Effect, Fate, Input, Loss, Machine, NodeId, Record, SendId, Ticket, Worker,
};

use super::{Event, Process, World, world_violation};
use crate::disk::SyncStart;
use crate::network::Departure;
use crate::panics::catch_panic;
use crate::stream::nanos;
use crate::subject::InputKind;
use crate::{ClusterView, Crash, Step, Subject, Violation};

type MessageOf<S> = <<S as Subject>::Machine as Machine>::Message;

impl<S: Subject> World<S> {
    /// Steps a node, if it is up. Each step is one record.
    pub(super) fn step(
        &mut self,
        index: usize,
        input: Input<S::Machine>,
        cause: Option<SendId>,
    ) -> Result<(), Violation> {
        let (number, time, first_send) = (self.records, self.now.mono(), SendId(self.sends));
        let node = &mut self.nodes[index];
        let me = node.id;
        let Some(process) = &mut node.process else { return Ok(()) };
        self.records += 1;
        // In the order of `Record`'s fields, because the fingerprint is the hash of all records.
        (number, me, time, cause, first_send).hash(&mut self.fingerprint);
        input.hash(&mut self.fingerprint);
        let given = InputKind::of(&input);
        let kept = self.tracer.active().then(|| input.clone());
        let credit = self.network.credit(index);
        let (now, wall) = (node.clock.mono(self.now), node.clock.wall(self.now));
        let cx = Context { me, now, wall, credit: &credit };
        let Process { machine, runner, choices, .. } = process;
        let mut effects = std::mem::take(&mut self.effects);
        runner.number_sends_from(first_send);
        catch_panic(|| runner.step(machine, &cx, input, choices, &mut effects)).map_err(|message| {
            world_violation("no panic", me, format!("{me} panicked, given {given:?}: {message}"))
        })?;
        effects.hash(&mut self.fingerprint);
        if let Some(input) = kept {
            let record =
                Record { number, node: me, time, cause, input, effects: effects.clone(), first_send };
            let kinds = record.sends().map(|(_, _, message)| self.subject.message_kind(message)).collect();
            let mut state = synod_machine::View::default();
            if self.tracer.states {
                machine.inspect(&mut state);
            }
            self.tracer.record(record, self.subject.role(machine), kinds, state);
        }
        let step = Step { number, node: me, time, cause, given, effects: &effects };
        self.subject.check(&ClusterView { nodes: &self.nodes, now: time }, &step)?;
        for effect in effects.drain(..) {
            let Some(Process { runner, .. }) = &mut self.nodes[index].process else { break };
            let is_forget = matches!(effect, Effect::Forget { .. });
            let action = runner.admit(effect);
            self.sends = runner.next_send().0;
            match action {
                Some(action) => self.carry_out(index, action),
                None if is_forget => {}
                None => self.counters.add("disk.held effects", 1),
            }
        }
        self.effects = effects;
        self.start_sync(index)
    }

    fn carry_out(&mut self, index: usize, action: Action<S::Machine>) {
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return };
        match action {
            Action::Send { id, to, message } => self.send(index, id, to, message),
            Action::Reply(id, reply) => self.answer(index, id, reply),
            Action::Emit(_) | Action::Disarmed(_) => {}
            Action::Arm(timer, least, most) => {
                let delay = nanos(node.timer_draw.duration(least, most));
                let reading = node.clock.read(self.now).saturating_add(delay);
                let queued = process.runner.deadline(&timer).map(|deadline| deadline.queued);
                self.arm(index, timer, reading, queued);
            }
            Action::Write(ticket, write) => {
                node.disk.append(ticket.0, |out| self.subject.encode(&write, out))
            }
            Action::Forget(before) => node.disk.forget(before.0),
            Action::Work(job) => {
                process.jobs.push_back(job);
                if !process.working {
                    process.working = true;
                    let delay = self.plan.work.draw_nanos(node.work_draw.bits());
                    let event = Event::Work { node: index as u32, life: node.life };
                    self.events.push(self.now.plus(delay), event);
                }
            }
            Action::Note(name, value) => self.notes.add(name, value.max(1)),
        }
    }

    fn send(&mut self, index: usize, id: SendId, to: NodeId, message: MessageOf<S>) {
        let from = self.nodes[index].id;
        let Some(target) = self.index(to) else {
            self.settle(id, from, to, &Fate::Dropped(Loss::ReceiverDown));
            return;
        };
        if !self.connects(index, target) {
            let loss = if self.nodes[target].up() { Loss::LinkDown } else { Loss::ReceiverDown };
            self.settle(id, from, to, &Fate::Dropped(loss));
            return;
        }
        let bytes = self.subject.message_bytes(&message);
        let kind = self.subject.message_kind(&message);
        match self.network.send(self.now, (index, target), (id, kind, bytes), message) {
            Departure::InFlight { packets } => {
                for (slot, arrives) in packets.into_iter().flatten() {
                    self.events.push(arrives, Event::Arrive(slot));
                }
            }
            Departure::Ended(fate) => self.settle(id, from, to, &fate),
        }
    }

    pub(super) fn arrive(&mut self, slot: u32) -> Result<(), Violation> {
        let (packet, mut fate) = self.network.arrive(slot);
        let (from, to, index) =
            (NodeId(u64::from(packet.from) + 1), NodeId(u64::from(packet.to) + 1), packet.to as usize);
        if fate.is_none() && !self.nodes[index].up() {
            fate = Some(Fate::Dropped(Loss::ReceiverDown));
        }
        if fate.is_none() && (packet.id < self.nodes[index].first_message || !self.subject.accepts(from, to))
        {
            fate = Some(Fate::Dropped(Loss::LinkDown));
        }
        let received = fate.is_none();
        let fate = fate.unwrap_or(Fate::Delivered(self.records));
        if let Some(fate) = self.network.settle(&packet, fate) {
            self.settle(packet.id, from, to, &fate);
        }
        if !received {
            return Ok(());
        }
        self.step(index, Input::Receive { from, message: packet.message }, Some(packet.id))
    }

    /// Starts a sync if there are writes that wait for one.
    pub(super) fn start_sync(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        if !node.up() {
            return Ok(());
        }
        match node.disk.start_sync(&self.plan.disk, &*self.format, self.now) {
            SyncStart::Idle => Ok(()),
            SyncStart::Full => {
                self.counters.add("fault.fill", 1);
                self.crash(index, Crash::Kill, "its disk is full")
            }
            SyncStart::Started { nanos } => {
                // A planned power loss happens halfway through the sync.
                let nanos = if node.crash_at_sync { nanos / 2 } else { nanos };
                let event = Event::Synced { node: index as u32, life: node.life };
                self.events.push(self.now.plus(nanos), event);
                Ok(())
            }
        }
    }

    pub(super) fn synced(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        let failure = if std::mem::take(&mut node.crash_at_sync) {
            Some(("fault.crash-at-sync", "power lost during a sync"))
        } else if std::mem::take(&mut node.disk.fail_next_sync) {
            Some(("fault.fail-sync", "a sync failed"))
        } else {
            None
        };
        if let Some((counter, why)) = failure {
            self.counters.add(counter, 1);
            let back = node.back_after.take();
            self.crash(index, Crash::Power, why)?;
            self.boot_after(index, back);
            return Ok(());
        }
        let durable = Ticket(node.disk.end_sync());
        self.counters.add("disk.syncs", 1);
        let Some(process) = &mut node.process else { return Ok(()) };
        for action in process.runner.synced(durable) {
            self.carry_out(index, action);
        }
        self.step(index, Input::Durable(durable), None)
    }

    /// Lets the worker do some of its jobs. Its output follows after a delay.
    pub(super) fn work(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return Ok(()) };
        let (id, now) = (node.id, node.clock.mono(self.now));
        let waiting = process.jobs.len() as u64;
        // A worker may take any number of jobs at once.
        let taken = if waiting == 0 { 0 } else { node.work_draw.between(1, waiting) };
        process.more_work = taken > 0;
        catch_panic(|| {
            if waiting == 0 {
                process.more_work = process.worker.idle(now, &mut process.output);
            }
            for job in process.jobs.drain(..taken as usize) {
                process.worker.work(now, job, &mut process.output);
            }
        })
        .map_err(|message| {
            world_violation("no panic", id, format!("the worker of {id} panicked: {message}"))
        })?;
        if taken > 0 {
            self.counters.add("worker.jobs", taken);
        }
        let delay = self.plan.work.draw_nanos(node.work_draw.bits());
        let event = Event::Worked { node: index as u32, life: node.life };
        self.events.push(self.now.plus(delay), event);
        Ok(())
    }

    pub(super) fn worked(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        let life = node.life;
        let Some(process) = &mut node.process else { return Ok(()) };
        let output = std::mem::take(&mut process.output);
        process.working = process.more_work || !process.jobs.is_empty();
        if process.working {
            let delay = self.plan.work.draw_nanos(node.work_draw.bits());
            self.events.push(self.now.plus(delay), Event::Work { node: index as u32, life });
        }
        for (id, reply) in output.replies {
            self.answer(index, id, reply);
        }
        for done in output.done {
            if self.nodes[index].life == life {
                self.step(index, Input::Done(done), None)?;
            }
        }
        Ok(())
    }
}
