//! A world whose nodes are real processes: it orders them about, and plays their reports into its
//! own machines. See [`crate::live`].

use std::time::Duration;

use synod_machine::{Effect, Fate, Input, Loss, Machine, Mono, NodeId, RequestId, SendId, Ticket, Worker};

use super::{Core, Deadline, Event, World, world_violation};
use crate::event_queue::SimTime;
use crate::live::reports::{Circumstances, Given, Order, Report, Tag};
use crate::live::{Change, Error, HOST_FAILED, Host, Launch, Start, supports};
use crate::mirror::{Flight, Mirror, RealLog, RealNode, host_failed};
use crate::network::Departure;
use crate::program::{Codec, Encoded, fingerprint};
use crate::stream::nanos;
use crate::{Odds, Phase, Plan, Subject, Violation};

/// The real time within which a process must have booted its machine.
const BOOT_MAX: Duration = Duration::from_secs(60);

/// The properties of the world that no delay can excuse.
const TIMELESS: &[&str] = &["determinism", "log integrity", "links", HOST_FAILED];

impl<S: Subject> World<S> {
    /// A world whose nodes are the real processes of `host`; see [`crate::live`]. One second of the
    /// plan takes `slowdown` real seconds. Messages are never duplicated, and the plan's delays
    /// apply only if it has faults of links.
    ///
    /// # Errors
    /// When the plan or the subject cannot run live, or the processes cannot be started.
    ///
    /// # Panics
    /// When `slowdown` is not a positive number.
    pub fn live(plan: Plan, subject: S, host: Box<dyn Host>, slowdown: f64) -> Result<Self, Error> {
        subject.codec().ok_or(Error::NoCodec)?;
        let mut world = World::new(without_simulated_links(plan), subject)?;
        world.core.go_live(host, slowdown)?;
        Ok(world)
    }

    fn live_codec(&self) -> Codec<S::Machine, S::Worker> {
        self.subject.codec().expect("a live world has a codec")
    }

    /// Plays the next report, unless an event or the end of the phase comes first. A quiet
    /// world waits only until its next check of progress. Returns whether it did one of the two.
    pub(super) fn follow(&mut self, phase_ends: SimTime) -> Result<bool, Violation> {
        let due = self.core.events.next_time().map_or(phase_ends, |at| at.min(phase_ends));
        let until = if self.core.phase == Phase::Heal { due.min(self.core.next_progress_check) } else { due };
        match self.core.mirror().report_by(until)? {
            Some(report) => self.play(report)?,
            None if until < due => self.core.now = self.core.now.max(until),
            None => return Ok(false),
        }
        Ok(true)
    }

    /// Starts a real process, and follows all nodes until its machine has started.
    pub(super) fn boot_live(&mut self, index: usize) -> Result<(), Violation> {
        let Some(limit) = self.core.launch(index)? else { return Ok(()) };
        while !self.core.nodes[index].up {
            let late = || host_failed(format!("n{} has not started within {BOOT_MAX:?}", index + 1));
            let report = self.core.mirror().report_by(limit)?.ok_or_else(late)?;
            self.play(report)?;
        }
        Ok(())
    }

    /// Kills a real process, and plays its last steps.
    pub(super) fn kill_live(&mut self, index: usize) -> Result<(), Violation> {
        self.core.kill(index)?;
        while let Some(report) = self.core.mirror().reports.pop_front() {
            self.play(report)?;
        }
        let node = &self.core.nodes[index];
        let end = node.up.then_some(Change::End(node.id));
        self.core.mirror().past.extend(end);
        Ok(())
    }

    /// Ends a live run. A timer that is overdue shows that its process has stalled.
    pub(super) fn end_live(&mut self) {
        for (index, software) in self.software.iter().enumerate() {
            let next = software.process.as_ref().map_or(&[][..], |process| process.runner.timers());
            next.iter().for_each(|(_, deadline)| self.core.note_lateness(index, Some(*deadline)));
        }
        self.core.end_live(S::Machine::NEEDS.bounded_delay);
    }

    /// Gives a command to the real process.
    pub(super) fn order_live(
        &mut self,
        index: usize,
        id: RequestId,
        command: &<S::Machine as Machine>::Command,
    ) {
        let (node, command) = (self.core.nodes[index].id, (self.live_codec().command.encode)(command));
        self.core.mirror().order(node, &Order::Command(id, command.0));
    }

    pub(super) fn write_live(&mut self, index: usize, write: &<S::Machine as Machine>::Write) {
        let write = (self.live_codec().write.encode)(write);
        self.core.mirror().nodes[index].log.writes.push(write.0);
    }

    /// Does a job at once, as the real process has done.
    pub(super) fn work_live(&mut self, index: usize, job: <S::Machine as Machine>::Job) {
        let now = self.core.mirror().stepped_at;
        let Some(process) = &mut self.software[index].process else { return };
        process.worker.work(now, job, &mut process.output);
        for (id, reply) in std::mem::take(&mut process.output.replies) {
            self.answer(index, id, reply);
        }
    }

    /// Compares the effects of a played step with those of the real one.
    pub(super) fn compare(
        &mut self,
        index: usize,
        played: &Circumstances,
        effects: &[Effect<S::Machine>],
    ) -> Result<(), Violation> {
        let sends = effects.iter().filter(|effect| matches!(effect, Effect::Send { .. })).count();
        self.core.compare(index, played, (fingerprint(effects), sends))
    }

    fn play(&mut self, Report { node, input, step }: Report) -> Result<(), Violation> {
        let (index, codec) = (self.core.known(node), self.live_codec());
        self.core.now = self.core.now.max(step.time);
        self.core.mirror().playing = Some(step);
        let unknown = |what: &str| differs(node, &format!("{what} that its copy does not have"));
        let process = self.software[index].process.as_mut();
        let (input, cause) = match (input, process) {
            (Given::Start(encoded), None) => {
                self.core.recover_live(index, &encoded)?;
                let mut saved = Vec::new();
                for write in encoded {
                    saved.push((codec.write.decode)(&Encoded(write)).ok_or_else(|| unknown("a write"))?);
                }
                return self.start_with(index, saved, 0);
            }
            (Given::Start(_), Some(_)) | (_, None) => return Err(unknown("a process")),
            (Given::Receive(tag, message), _) => {
                let message =
                    (codec.message.decode)(&Encoded(message)).ok_or_else(|| unknown("a message"))?;
                (Input::Receive { from: tag.0, message }, Some(self.core.deliver(index, tag)?))
            }
            (Given::Fire(name), Some(process)) => {
                let armed = process.runner.timers().iter().find(|(timer, _)| fingerprint(timer) == name);
                let timer = armed.ok_or_else(|| unknown("a timer"))?.0.clone();
                let deadline = process.runner.disarm(&timer);
                self.core.note_lateness(index, deadline);
                (Input::Fire(timer), None)
            }
            (Given::Command(id, command), _) => {
                let command =
                    (codec.command.decode)(&Encoded(command)).ok_or_else(|| unknown("a command"))?;
                (Input::Command { id, command }, None)
            }
            (Given::Durable(ticket), _) => {
                let log = &mut self.core.mirror().nodes[index].log;
                log.durable = log.base + ticket.0 as usize;
                return self.release(index, ticket);
            }
            (Given::Done, Some(process)) if process.output.done.is_empty() => {
                return Err(unknown("a result"));
            }
            (Given::Done, Some(process)) => (Input::Done(process.output.done.remove(0)), None),
        };
        self.step(index, input, cause)
    }
}

fn differs(node: NodeId, how: &str) -> Violation {
    world_violation(
        "determinism",
        node,
        format!("the real process of {node} had {how}, after the same inputs"),
    )
}

fn without_simulated_links(mut plan: Plan) -> Plan {
    let network = &mut plan.network;
    (network.duplication, network.queue_bytes_max, network.link_notice) = (Odds::NEVER, None, None);
    plan
}

impl Core {
    pub(super) fn mirror(&mut self) -> &mut Mirror {
        self.mirror.as_mut().expect("only a live world has real processes")
    }

    fn go_live(&mut self, mut host: Box<dyn Host>, slowdown: f64) -> Result<(), Error> {
        assert!(slowdown.is_normal() && slowdown > 0.0, "expected a positive slowdown, found {slowdown}");
        if let Some(fault) = self.faults.iter().find(|fault| !supports(&fault.what)) {
            return Err(Error::Fault(fault.clone()));
        }
        // The time of the run begins when all processes are ready.
        let mut order: Vec<_> = self.start_times().into_iter().zip(0..).collect();
        order.sort_unstable();
        let (mut nodes, mut past) =
            (Vec::from_iter(self.nodes.iter().map(|_| RealNode::default())), Vec::new());
        for (_, index) in order {
            let launch = Launch { past: past.clone(), start: self.start_of(index) };
            past.push(Change::Start(launch.start));
            host.spawn(nodes[index].process.insert(launch).clone()).map_err(Error::Host)?;
        }
        let is_gated = self.plan.network.loss != Odds::NEVER
            || self.faults.iter().any(|fault| fault.what.node().is_none());
        self.mirror = Some(Box::new(Mirror::new(host, slowdown, is_gated, nodes)));
        Ok(())
    }

    fn start_of(&self, index: usize) -> Start {
        let node = &self.nodes[index];
        Start { node: node.id, life: node.life, is_blank: node.blank, is_wiped: node.wiped }
    }

    /// Orders a node to boot, unless it is up or lost. Returns the time by which it must have.
    fn launch(&mut self, index: usize) -> Result<Option<SimTime>, Violation> {
        let (node, start) = (&self.nodes[index], self.start_of(index));
        if node.up || node.lost || node.retired {
            return Ok(None);
        }
        let (clock, launch) = (node.clock.clone(), Launch { past: self.mirror().past.clone(), start });
        // The process that waits since the beginning is of no use after an early fault.
        if self.mirror().nodes[index].process.as_ref() != Some(&launch) {
            self.kill(index)?;
            self.mirror().nodes[index].process = Some(launch.clone());
            self.mirror().host.spawn(launch).map_err(host_failed)?;
        }
        let mirror = self.mirror();
        mirror.past.push(Change::Start(start));
        mirror.nodes[index].sends = 0;
        let (pace, is_gated) = (mirror.pace, mirror.is_gated);
        mirror.order(start.node, &Order::Boot { life: start.life, pace, clock, is_gated });
        Ok(Some(pace.time(mirror.host.clock() + BOOT_MAX)))
    }

    fn kill(&mut self, index: usize) -> Result<(), Violation> {
        let (node, mirror) = (self.nodes[index].id, self.mirror());
        if mirror.nodes[index].process.take().is_none() {
            return Ok(());
        }
        let reports = mirror.host.kill(node).map_err(host_failed)?;
        mirror.take(reports)
    }

    pub(super) fn wipe_live(&mut self, index: usize) -> Result<(), Violation> {
        let (node, Some(mirror)) = (self.nodes[index].id, &mut self.mirror) else { return Ok(()) };
        mirror.nodes[index].log = RealLog::default();
        mirror.host.wipe(node).map_err(host_failed)
    }

    pub(super) fn pause_live(&mut self, index: usize, is_paused: bool) -> Result<(), Violation> {
        let (node, Some(mirror)) = (self.nodes[index].id, &mut self.mirror) else { return Ok(()) };
        mirror.host.pause(node, is_paused).map_err(host_failed)
    }

    pub(super) fn forget_live(&mut self, index: usize, before: Ticket) {
        let log = &mut self.mirror().nodes[index].log;
        log.forgotten = log.forgotten.max(log.base + (before.0 as usize).saturating_sub(1));
    }

    fn recover_live(&mut self, index: usize, saved: &[Vec<u8>]) -> Result<(), Violation> {
        let node = self.nodes[index].id;
        let recovered = self.mirror().nodes[index].log.recover(saved);
        recovered.map_err(|sentence| world_violation("log integrity", node, format!("{node} {sentence}")))
    }

    fn compare(
        &mut self,
        index: usize,
        played: &Circumstances,
        (hash, sends): (u64, usize),
    ) -> Result<(), Violation> {
        let (node, life, first) = (self.nodes[index].id, self.nodes[index].life, self.sends);
        if played.effects != Some(hash) {
            return Err(differs(node, &format!("other effects in e{} than its copy", self.records - 1)));
        }
        self.counters.add("node.real steps repeated", 1);
        self.mirror().stepped_at = Mono::from_start(played.now);
        (first..first + sends as u64).for_each(|id| self.mirror().name((node, life), SendId(id)));
        Ok(())
    }

    /// A message has left its real process.
    pub(super) fn send_live(&mut self, (from, to): (usize, usize), message: (SendId, &str, usize)) {
        let (id, link) = (message.0, (self.nodes[from].id, self.nodes[to].id));
        if !self.mirror().is_gated {
            return self.let_pass(id, link);
        }
        match self.network.send(self.now, (from, to), message, false) {
            Departure::InFlight { packets } => {
                packets.into_iter().flatten().for_each(|(slot, at)| self.events.push(at, Event::Arrive(slot)))
            }
            Departure::Ended((fate, fault)) => self.settle_by(id, link, &fate, fault),
        }
    }

    /// A message has passed the simulated network, so its real receiver may take it.
    pub(super) fn arrive_live(&mut self, slot: u32) {
        let (packet, fate) = self.network.arrive(slot, self.now);
        let (id, receiver) = (packet.id, &self.nodes[packet.to as usize]);
        let link = (self.nodes[packet.from as usize].id, receiver.id);
        match fate {
            Some((fate, fault)) => self.settle_by(id, link, &fate, fault),
            None if !receiver.up => self.settle(id, link.0, link.1, &Fate::Dropped(Loss::ReceiverDown)),
            None => {
                self.let_pass(id, link);
                let tag = self.mirror().tags[&id];
                self.mirror().order(link.1, &Order::Release(tag));
            }
        }
    }

    fn let_pass(&mut self, id: SendId, link: (NodeId, NodeId)) {
        let (receiver, since) = (&self.nodes[self.known(link.1)], self.now);
        let receiver_life = receiver.up.then_some(receiver.life);
        self.mirror().in_flight.insert(id, Flight { link, since, receiver_life });
    }

    fn deliver(&mut self, index: usize, tag: Tag) -> Result<SendId, Violation> {
        let (from, to, life, now) = (tag.0, self.nodes[index].id, self.nodes[index].life, self.now);
        let id = self.mirror().deliver(tag, (to, life), now).ok_or_else(|| {
            let sentence =
                format!("{to} received a message of {from} twice, or before it was allowed to leave");
            world_violation("links", to, sentence)
        })?;
        self.settle(id, from, to, &Fate::Delivered(self.records));
        Ok(id)
    }

    fn note_lateness(&mut self, index: usize, deadline: Option<Deadline>) {
        let (Some(mirror), Some(deadline)) = (&mut self.mirror, deadline) else { return };
        let late = self.nodes[index].clock.read(self.now).saturating_sub(deadline.reading);
        mirror.latest_timer = mirror.latest_timer.max(Duration::from_nanos(late));
    }

    /// Gives the remaining messages their fates, and states the delays that a verdict rests on.
    fn end_live(&mut self, needs_bounded_delay: bool) {
        let Some(mirror) = &mut self.mirror else { return };
        let (mut longest, latest) = (mirror.longest_delay, mirror.latest_timer);
        for (id, Flight { link: (from, to), receiver_life, since }) in std::mem::take(&mut mirror.in_flight) {
            let is_awaited = receiver_life == Some(self.nodes[self.known(to)].life);
            if is_awaited {
                longest = longest.max(Duration::from_nanos(self.now.since(since)));
            }
            self.settle(
                id,
                from,
                to,
                &if is_awaited { Fate::InFlight } else { Fate::Dropped(Loss::ReceiverDown) },
            );
        }
        self.counters.add("message.microseconds of delay, at most", nanos(longest) / 1_000);
        let Some(bound) = self.plan.network.delay_bound else { return };
        let may_be_the_cause =
            self.found.as_ref().is_some_and(|found| !TIMELESS.contains(&found.violation.property.as_str()));
        if longest > bound && (needs_bounded_delay || may_be_the_cause) {
            self.broken.push(format!("a real message took {longest:.1?}, and the plan allows {bound:?}"));
        }
        if latest > bound && may_be_the_cause {
            self.broken.push(format!("a real timer was {latest:.1?} late, and the plan allows {bound:?}"));
        }
    }
}
