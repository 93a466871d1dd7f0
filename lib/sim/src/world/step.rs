//! Steps of machines, and carrying out their effects.

use std::collections::VecDeque;
use std::hash::Hash;
use std::time::Duration;

use synod_machine::{
    Action, Choices, Context, Effect, Fate, Input, Loss, Machine, Mono, NodeId, Record, SendId, Ticket, View,
    Wall, Worker,
};

use super::{Deadline, Event, Process, World, world_violation};
use crate::network::Departure;
use crate::panics::catch_panic;
use crate::stream::nanos;
use crate::subject::InputKind;
use crate::trace::Tracer;
use crate::{ClusterView, Crash, Step, Subject, TraceEvent, Violation, erased};

type MessageOf<S> = <<S as Subject>::Machine as Machine>::Message;

/// Once its jobs take this long, a worker hands out their output before it takes more.
const BUSY_MAX: Duration = Duration::from_millis(50);

impl<S: Subject> World<S> {
    /// Steps a node, if it is up. Each step is one record.
    pub(super) fn step(
        &mut self,
        index: usize,
        input: Input<S::Machine>,
        cause: Option<SendId>,
    ) -> Result<(), Violation> {
        let (number, time, first_send) = (self.core.records, self.core.now.mono(), SendId(self.core.sends));
        let node = &mut self.core.nodes[index];
        let me = node.id;
        let Some(process) = &mut self.software[index].process else { return Ok(()) };
        self.core.records += 1;
        // In the order of `Record`'s fields, because the fingerprint is the hash of all records.
        (number, me, time, cause, first_send).hash(&mut self.core.fingerprint);
        input.hash(&mut self.core.fingerprint);
        let given = InputKind::of(&input);
        let kept = self.core.tracer.active().then(|| input.clone());
        let credit = self.core.network.credit(index, self.core.now);
        let (now, wall) = (node.clock.mono(self.core.now), node.clock.wall(self.core.now));
        let mut cx = Context { me, now, wall, credit: &credit };
        let Process { machine, runner, choices, .. } = process;
        let mut choices: &mut dyn Choices = choices;
        let mut played = self.core.mirror.as_mut().and_then(|mirror| mirror.playing.take());
        if let Some(played) = &mut played {
            let wall = Wall { since_epoch: played.wall.0, error: played.wall.1 };
            cx = Context { me, now: Mono::from_start(played.now), wall, credit: &played.credit };
            choices = &mut played.choices;
        }
        let mut effects = std::mem::take(&mut self.effects);
        runner.number_sends_from(first_send);
        let stepped = catch_panic(|| runner.step(machine, &cx, input, choices, &mut effects));
        if let Some(input) = kept {
            // A step that panics is recorded with its input only, because its machine is broken.
            let machine = stepped.is_ok().then_some(&*machine);
            let effects = machine.map_or(Vec::new(), |_| effects.clone());
            let record = Record { number, node: me, time, cause, input, effects, first_send };
            Self::trace_step(&mut self.core.tracer, &mut self.kept, &self.subject, record, machine);
        }
        stepped.map_err(|message| {
            world_violation("no panic", me, format!("{me} panicked, given {given:?}: {message}"))
        })?;
        effects.hash(&mut self.core.fingerprint);
        match &played {
            Some(played) => self.compare(index, played, &effects)?,
            None => self.check_encoding(me, &effects)?,
        }
        self.core.nodes[index].stepped_at = played.map_or(time, |played| played.time.mono());
        let step = Step { number, node: me, time, cause, given, effects: &effects };
        self.subject
            .check(&ClusterView { nodes: &self.core.nodes, software: &self.software, now: time }, &step)?;
        for effect in effects.drain(..) {
            let Some(Process { runner, .. }) = &mut self.software[index].process else { break };
            let is_forget = matches!(effect, Effect::Forget { .. });
            let action = runner.admit(effect);
            self.core.sends = runner.next_send().0;
            match action {
                Some(action) => self.carry_out(index, action),
                None if is_forget => {}
                None => self.core.counters.add("disk.held effects", 1),
            }
        }
        self.effects = effects;
        if self.core.start_sync(index) { Ok(()) } else { self.crash(index, Crash::Kill, "its disk is full") }
    }

    #[cold]
    fn trace_step(
        tracer: &mut Tracer,
        kept: &mut VecDeque<TraceEvent<S::Machine>>,
        subject: &S,
        record: Record<S::Machine>,
        machine: Option<&S::Machine>,
    ) {
        let kinds: Vec<_> = record.sends().map(|(_, _, message)| subject.message_kind(message)).collect();
        let role = machine.map(|machine| subject.role(machine));
        let state = machine.filter(|_| tracer.states || tracer.writes()).map(|machine| {
            let mut state = View::default();
            machine.inspect(&mut state);
            state
        });
        let kept_state = state.as_ref().filter(|_| tracer.states).cloned().unwrap_or_default();
        if tracer.writes() {
            tracer.write(&erased::record(&record, |value| format!("{value:?}")), &kinds, role, state);
        }
        tracer.move_to(kept);
        kept.push_back(TraceEvent::Record { record, role: role.unwrap_or('·'), kinds, state: kept_state });
    }

    fn carry_out(&mut self, index: usize, action: Action<S::Machine>) {
        let node = &mut self.core.nodes[index];
        let Some(process) = &mut self.software[index].process else { return };
        let is_live = self.core.mirror.is_some();
        match action {
            Action::Arm(timer, _, most) if is_live => {
                let reading = node.clock.read(self.core.now).saturating_add(nanos(most));
                process.runner.arm(timer, Deadline::real(reading));
            }
            Action::Write(_, write) if is_live => self.write_live(index, &write),
            Action::Forget(before) if is_live => self.core.forget_live(index, before),
            Action::Work(job) if is_live => self.work_live(index, job),
            Action::Send { id, to, message } => self.send(index, id, to, message),
            Action::Reply(id, reply) => self.answer(index, id, reply),
            Action::Emit(_) | Action::Disarmed(_) => {}
            Action::Arm(timer, least, most) => {
                let delay = nanos(node.timer_draw.duration(least, most));
                let reading = node.clock.read(self.core.now).saturating_add(delay);
                let queued = process.runner.deadline(&timer).map(|deadline| deadline.queued);
                process.runner.arm(timer, self.core.deadline(index, reading, queued));
            }
            Action::Write(ticket, write) => {
                node.disk.append(ticket.0, |out| self.subject.encode(&write, out))
            }
            Action::Forget(before) => node.disk.forget(before.0),
            Action::Work(job) => {
                process.jobs.push_back(job);
                if !process.working {
                    process.working = true;
                    self.core.schedule_work(index, Duration::ZERO, |node, life| Event::Work { node, life });
                }
            }
            Action::Note(name, value) => self.core.notes.add(name, value.max(1)),
        }
    }

    fn send(&mut self, index: usize, id: SendId, to: NodeId, message: MessageOf<S>) {
        let from = self.core.nodes[index].id;
        let Some(target) = self.core.index(to) else {
            self.core.settle(id, from, to, &Fate::Dropped(Loss::ReceiverDown));
            return;
        };
        if !self.connects(index, target) {
            let loss = if self.core.nodes[target].up { Loss::LinkDown } else { Loss::ReceiverDown };
            self.core.settle(id, from, to, &Fate::Dropped(loss));
            return;
        }
        let bytes = self.subject.message_bytes(&message);
        let (kind, is_urgent) = (self.subject.message_kind(&message), self.subject.is_urgent(&message));
        if self.core.mirror.is_some() {
            return self.core.send_live((index, target), (id, kind, bytes));
        }
        match self.core.network.send(self.core.now, (index, target), (id, kind, bytes), is_urgent) {
            Departure::InFlight { packets: [first, copy] } => {
                let copy = copy.map(|copy| (copy, message.clone()));
                for ((slot, arrives), message) in
                    [first.map(|first| (first, message)), copy].into_iter().flatten()
                {
                    self.core.events.push(arrives, Event::Arrive(slot));
                    // A slab takes a free slot, or the one after its last.
                    match self.messages.get_mut(slot as usize) {
                        Some(free) => *free = Some(message),
                        None => self.messages.push(Some(message)),
                    }
                }
            }
            Departure::Ended((fate, fault)) => self.core.settle_by(id, (from, to), &fate, fault),
        }
    }

    pub(super) fn arrive(&mut self, slot: u32) -> Result<(), Violation> {
        if self.core.mirror.is_some() {
            self.core.arrive_live(slot);
            return Ok(());
        }
        let (packet, mut fate) = self.core.network.arrive(slot, self.core.now);
        let message = self.messages[slot as usize].take().expect("a packet has a message");
        let (from, to, index) =
            (NodeId(u64::from(packet.from) + 1), NodeId(u64::from(packet.to) + 1), packet.to as usize);
        if fate.is_none() && !self.core.nodes[index].up {
            fate = Some((Fate::Dropped(Loss::ReceiverDown), None));
        }
        if fate.is_none()
            && (packet.id < self.core.nodes[index].first_message || !self.subject.accepts(from, to))
        {
            fate = Some((Fate::Dropped(Loss::LinkDown), None));
        }
        let received = fate.is_none();
        let fate = fate.unwrap_or((Fate::Delivered(self.core.records), None));
        if let Some((fate, fault)) = self.core.network.settle(&packet, fate) {
            self.core.settle_by(packet.id, (from, to), &fate, fault);
        }
        if !received {
            return Ok(());
        }
        self.step(index, Input::Receive { from, message }, Some(packet.id))
    }

    pub(super) fn synced(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.core.nodes[index];
        let failure = if std::mem::take(&mut node.crash_at_sync) {
            Some(("fault.crash-at-sync", "power lost during a sync"))
        } else if std::mem::take(&mut node.disk.fail_next_sync) {
            Some(("fault.fail-sync", "a sync failed"))
        } else {
            None
        };
        if let Some((counter, why)) = failure {
            self.core.counters.add(counter, 1);
            let back = node.back_after.take();
            self.crash(index, Crash::Power, why)?;
            self.core.boot_after(index, back);
            return Ok(());
        }
        let durable = Ticket(node.disk.end_sync());
        self.release(index, durable)
    }

    /// Carries out what waited for a sync, and tells the machine.
    pub(super) fn release(&mut self, index: usize, durable: Ticket) -> Result<(), Violation> {
        self.core.counters.add("disk.syncs", 1);
        let Some(process) = &mut self.software[index].process else { return Ok(()) };
        for action in process.runner.synced(durable) {
            if let Action::Send { id, .. } = &action {
                self.core.tracer.released(self.core.now.mono(), *id);
            }
            self.carry_out(index, action);
        }
        self.step(index, Input::Durable(durable), None)
    }

    /// Lets the worker do some of its jobs. Its output follows after a delay.
    pub(super) fn work(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.core.nodes[index];
        let Some(process) = &mut self.software[index].process else { return Ok(()) };
        let (id, now) = (node.id, node.clock.mono(self.core.now));
        let waiting = process.jobs.len() as u64;
        // A worker may take any number of jobs at once.
        let drawn = if waiting == 0 { 0 } else { node.work_draw.between(1, waiting) };
        let (mut taken, mut busy) = (0, Duration::ZERO);
        while taken < drawn && busy < BUSY_MAX {
            busy += self.subject.job_time(id, &process.jobs[taken as usize]);
            taken += 1;
        }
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
            self.core.counters.add("worker.jobs", taken);
        }
        self.core.schedule_work(index, busy, |node, life| Event::Worked { node, life });
        Ok(())
    }

    pub(super) fn worked(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.core.nodes[index];
        let life = node.life;
        let Some(process) = &mut self.software[index].process else { return Ok(()) };
        let output = std::mem::take(&mut process.output);
        process.working = process.more_work || !process.jobs.is_empty();
        if process.working {
            self.core.schedule_work(index, Duration::ZERO, |node, life| Event::Work { node, life });
        }
        for (id, reply) in output.replies {
            self.answer(index, id, reply);
        }
        for done in output.done {
            if self.core.nodes[index].life == life {
                self.step(index, Input::Done(done), None)?;
            }
        }
        Ok(())
    }
}
