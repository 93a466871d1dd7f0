//! Steps of machines, and carrying out their effects.

use std::collections::VecDeque;
use std::hash::Hash;

use synod_machine::{Context, Effect, Fate, Input, Loss, Machine, NodeId, Record, SendId, Ticket, Worker};

use super::{Event, Held, World, world_violation};
use crate::disk::SyncStart;
use crate::network::Departure;
use crate::panics::catch_panic;
use crate::stream::nanos;
use crate::subject::InputKind;
use crate::{ClusterView, Crash, Step, Subject, Violation};

type MessageOf<S> = <<S as Subject>::Machine as Machine>::Message;
type EffectOf<S> = Effect<<S as Subject>::Machine>;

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
        let machine = &mut process.machine;
        let mut sink = process.buffer.effects();
        catch_panic(|| machine.step(&cx, input, &mut sink)).map_err(|message| {
            world_violation("no panic", me, format!("{me} panicked, given {given:?}: {message}"))
        })?;
        let mut effects = std::mem::take(&mut process.buffer.effects);
        effects[..].hash(&mut self.fingerprint);
        self.sends += effects.iter().filter(|effect| matches!(effect, Effect::Send { .. })).count() as u64;
        if let Some(input) = kept {
            let record = Record { number, node: me, time, cause, input, effects, first_send };
            effects = self.trace(index, record);
        }
        let step = Step { number, node: me, time, cause, given, effects: &effects };
        self.subject.check(&ClusterView { nodes: &self.nodes, now: time }, &step)?;
        self.carry_out(index, first_send, &mut effects);
        if let Some(process) = &mut self.nodes[index].process {
            process.buffer.effects = effects;
        }
        self.start_sync(index)
    }

    /// Traces a record, and returns its effects.
    fn trace(&mut self, index: usize, record: Record<S::Machine>) -> Vec<EffectOf<S>> {
        let effects = record.effects.clone();
        let process = self.nodes[index].process.as_ref().expect("a node that takes a step is up");
        let role = self.subject.role(&process.machine);
        let kinds = record.sends().map(|(_, _, message)| self.subject.message_kind(message)).collect();
        let mut state = synod_machine::View::default();
        if self.tracer.states {
            process.machine.inspect(&mut state);
        }
        self.tracer.record(record, role, kinds, state);
        effects
    }

    fn carry_out(&mut self, index: usize, first_send: SendId, effects: &mut Vec<EffectOf<S>>) {
        let mut send = first_send;
        for effect in effects.drain(..) {
            let node = &mut self.nodes[index];
            let Some(process) = &mut node.process else { return };
            let durable = node.disk.durable();
            let leak = self.plan.sabotage.leak_held_effects;
            let holds = |after: Option<Ticket>| after.filter(|ticket| ticket.0 > durable && !leak);
            match effect {
                Effect::Send { to, message, after } => {
                    let id = send;
                    send = SendId(send.0 + 1);
                    match holds(after) {
                        Some(ticket) => {
                            process.held.push_back((ticket.0, Held::Send { id, to, message }));
                            self.counters.add("disk.held effects", 1);
                        }
                        None => self.send(index, id, to, message),
                    }
                }
                Effect::Reply { id, reply, after } => match holds(after) {
                    Some(ticket) => {
                        process.held.push_back((ticket.0, Held::Reply { id, reply }));
                        self.counters.add("disk.held effects", 1);
                    }
                    None => self.answer(index, id, reply),
                },
                Effect::Emit(_) => {}
                Effect::Arm { timer, least, most } => {
                    let delay = nanos(node.timer_draw.duration(least, most));
                    let reading = node.clock.read(self.now).saturating_add(delay);
                    let (slot, event) = process.timers.arm(timer, reading, self.now, &node.clock);
                    if let Some(at) = event {
                        let event = Event::Timer { node: index as u32, life: node.life, slot };
                        self.events.push(at, event);
                    }
                }
                Effect::Disarm(timer) => process.timers.disarm(&timer),
                Effect::Write { ticket, write } => {
                    node.disk.append(ticket.0, |out| self.subject.encode(&write, out));
                }
                Effect::Forget { before } => self.forget(index, before.0),
                Effect::Work(job) => {
                    process.jobs.push_back(job);
                    if !process.working {
                        process.working = true;
                        let delay = self.plan.work.draw_nanos(node.work_draw.bits());
                        let event = Event::Work { node: index as u32, life: node.life };
                        self.events.push(self.now.plus(delay), event);
                    }
                }
                Effect::Note { name, value } => self.notes.add(name, value.max(1)),
            }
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
        match received {
            true => {
                let input = Input::Receive { from, message: packet.message };
                self.step(index, input, Some(packet.id))
            }
            false => Ok(()),
        }
    }

    /// Deletes old writes once every write so far is durable, because those that replace them may
    /// be among the latest.
    fn forget(&mut self, index: usize, before: u64) {
        let node = &mut self.nodes[index];
        let after = node.disk.last_appended();
        if node.disk.durable() >= after {
            node.disk.forget(before);
        } else {
            node.forgetting.push_back((after, before));
        }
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
        let durable = node.disk.end_sync();
        self.counters.add("disk.syncs", 1);
        while let Some((after, before)) = node.forgetting.front().copied()
            && after <= durable
        {
            node.forgetting.pop_front();
            node.disk.forget(before);
        }
        self.release(index, durable);
        self.step(index, Input::Durable(Ticket(durable)), None)
    }

    /// Releases the effects held for tickets up to `durable`, in order.
    fn release(&mut self, index: usize, durable: u64) {
        let Some(process) = &mut self.nodes[index].process else { return };
        let (ready, waiting): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut process.held).into_iter().partition(|(ticket, _)| *ticket <= durable);
        process.held = waiting;
        for (_, effect) in ready {
            match effect {
                Held::Send { id, to, message } => self.send(index, id, to, message),
                Held::Reply { id, reply } => self.answer(index, id, reply),
            }
        }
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
