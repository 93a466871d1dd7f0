//! Starts, pauses and crashes of processes, and the link notices that other nodes get.

use std::collections::VecDeque;
use std::time::Duration;

use synod_machine::{Input, Machine, NodeId, Output, Runner, Ticket};

use super::{Deadline, Event, Process, World, world_violation};
use crate::disk::{Disk, Recovered, RecoveryError};
use crate::event_queue::SimTime;
use crate::stream::{NodeChoices, nanos};
use crate::subject::{Boot, BootKind};
use crate::{Crash, SavedLog, Stream, Subject, Violation};

impl<S: Subject> World<S> {
    /// Starts a process from its node's disk, unless the node is up or lost.
    pub(super) fn boot(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        if node.up() || node.lost || node.retired {
            return Ok(());
        }
        let id = node.id;
        let recovered = match node.disk.recover(&*self.format) {
            Ok(recovered) => recovered,
            Err(RecoveryError::Broken(sentence)) => {
                return Err(world_violation("log integrity", id, format!("at {id} {sentence}")));
            }
            Err(RecoveryError::Refused(corruption)) => {
                if !std::mem::take(&mut node.rotten) {
                    let sentence = format!("{id} refused a log that was not damaged: {corruption}");
                    return Err(world_violation("log integrity", id, sentence));
                }
                node.lost = true;
                self.counters.add("disk.rot refused", 1);
                self.tracer.world(self.now.mono(), "lost", Some(id), || corruption.to_string());
                return Ok(());
            }
        };
        if recovered.unnoticed {
            // No format can detect every corruption, and an operator could not see it either. The
            // node counts as lost.
            node.lost = true;
            self.counters.add("disk.rot unnoticed", 1);
            return Ok(());
        }
        if recovered.cut {
            self.counters.add("disk.torn tails cut", 1);
        }
        self.start(index, recovered)
    }

    fn start(&mut self, index: usize, recovered: Recovered) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        let id = node.id;
        let decoded: Result<Vec<_>, String> =
            recovered.payloads.iter().map(|payload| self.subject.decode(payload)).collect();
        let saved = decoded.map_err(|error| {
            world_violation("log integrity", id, format!("a write of {id} cannot be read back: {error}"))
        })?;
        node.clock.restart(self.now);
        let kind = match (node.wiped, node.blank) {
            (true, true) => BootKind::Wiped,
            (_, true) => BootKind::First,
            _ => BootKind::Restart,
        };
        (node.blank, node.wiped) = (false, false);
        let life = u64::from(node.life);
        let persisted = node.persisted.take();
        let boot = Boot { node: id, kind, version: node.version, life, persisted };
        let mut log = SavedLog { writes: saved, records: recovered.next - 1 };
        let (machine, worker) = match self.subject.open(boot, &mut log) {
            Ok(opened) => opened,
            Err(reason) => {
                node.retired = true;
                self.counters.add("node.start refused", 1);
                self.tracer.world(self.now.mono(), "lost", Some(id), || reason);
                return Ok(());
            }
        };
        let SavedLog { writes: saved, records } = log;
        for (number, write) in (recovered.next..).zip(&saved[recovered.payloads.len()..]) {
            node.disk.append(number, |out| self.subject.encode(write, out));
        }
        node.disk.sync_at_once(&self.plan.disk, &*self.format);
        let choices = NodeChoices::new(self.plan.seed, id.0, life);
        let mut runner = Runner::new(Ticket(records));
        if self.plan.sabotage.leak_held_effects {
            runner.ignore_holds();
        }
        node.process = Some(Process {
            machine,
            worker,
            runner,
            choices,
            timer_events: 0,
            held_commands: Vec::new(),
            jobs: VecDeque::new(),
            output: Output::default(),
            working: false,
            more_work: false,
        });
        let name = match kind {
            BootKind::First => "node.first start",
            BootKind::Restart => "node.restart",
            BootKind::Wiped => "node.start on a wiped disk",
        };
        self.counters.add(name, 1);
        let writes = saved.len();
        self.tracer.world(self.now.mono(), "start", Some(id), || format!("start with {writes} writes"));
        self.step(index, Input::Start { saved }, None)?;
        for peer in 0..self.nodes.len() {
            if peer != index {
                self.network.report(index, peer, false);
                self.schedule_link_notice(index, peer);
                self.schedule_link_notice(peer, index);
            }
        }
        Ok(())
    }

    /// Ends a process. Its memory is lost, and in a power loss unsynced sectors as well.
    pub(super) fn crash(&mut self, index: usize, crash: Crash, why: &str) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        let id = node.id;
        let Some(process) = node.process.take() else { return Ok(()) };
        self.tracer.world(self.now.mono(), "crash", Some(id), || why.to_owned());
        node.life += 1;
        node.paused_until = None;
        let lost_sectors = match crash {
            Crash::Kill => {
                node.disk.kill();
                0
            }
            Crash::Power => node.disk.lose_power(),
        };
        let persisted = self.subject.crash_worker(id, process.worker, crash, &mut node.crash_draw);
        node.persisted = Some(persisted);
        let backlog = std::mem::take(&mut node.backlog);
        self.counters.add("disk.sectors lost", lost_sectors);
        let mut replies = process.runner.held_count() as u64;
        for (send, to) in process.runner.held_sends() {
            replies -= 1;
            self.never_left(send, id, to);
        }
        if replies > 0 {
            self.counters.add("client.replies never left", replies);
        }
        for peer in 0..self.nodes.len() {
            if peer != index {
                self.schedule_link_notice(peer, index);
            }
        }
        // Events that waited because the process was paused find the node down.
        for event in backlog {
            self.dispatch(event)?;
        }
        Ok(())
    }

    /// Replaces the disk by an empty one.
    pub(super) fn wipe(&mut self, index: usize) {
        let seed = self.plan.seed;
        let node = &mut self.nodes[index];
        assert!(!node.up(), "only the disk of a node that is down is wiped, {} is up", node.id);
        let label = u64::from(node.life) << 32 | node.id.0;
        node.disk = Disk::new(Stream::numbered(seed, "wiped disk", label));
        node.persisted = None;
        (node.blank, node.wiped, node.rotten) = (true, true, false);
    }

    pub(super) fn boot_after(&mut self, index: usize, lasts: Option<Duration>) {
        if let Some(lasts) = lasts {
            self.events.push(self.now.plus(nanos(lasts)), Event::Boot(index as u32));
        }
    }

    /// Ends a pause. The events that waited are handled first.
    pub(super) fn resume(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        if node.paused_until.take().is_none() {
            return Ok(());
        }
        let id = node.id;
        let backlog = std::mem::take(&mut node.backlog);
        self.tracer.world(self.now.mono(), "resume", Some(id), || format!("{id} goes on"));
        backlog.into_iter().try_for_each(|event| self.dispatch(event))
    }

    /// Arms a timer for a reading of its node's clock. It queues an event, unless the one that is
    /// `queued` comes in time.
    pub(super) fn arm(
        &mut self,
        index: usize,
        timer: <S::Machine as Machine>::Timer,
        reading: u64,
        queued: Option<(SimTime, u32)>,
    ) {
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return };
        // A slow clock shows one reading for several nanoseconds, and the first may have passed.
        let at = node.clock.time_of(reading).max(self.now);
        let queued = queued.filter(|(queued, _)| *queued <= at).unwrap_or_else(|| {
            process.timer_events = process.timer_events.wrapping_add(1);
            let number = process.timer_events;
            self.events.push(at, Event::Timer { node: index as u32, life: node.life, number });
            (at, number)
        });
        process.runner.arm(timer, Deadline { reading, queued });
    }

    /// Handles a timer's event: fires the timer, or queues the event again if the deadline moved.
    pub(super) fn timer(&mut self, index: usize, number: u32) -> Result<(), Violation> {
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return Ok(()) };
        let armed = process.runner.timers().iter().find(|(_, deadline)| deadline.queued.1 == number);
        let Some((timer, deadline)) = armed.cloned() else { return Ok(()) };
        if node.clock.read(self.now) < deadline.reading {
            self.arm(index, timer, deadline.reading, None);
            return Ok(());
        }
        process.runner.disarm(&timer);
        self.step(index, Input::Fire(timer), None)
    }

    /// Changes the rate of a node's clock.
    pub(super) fn drift(&mut self, index: usize, ppm: i32) {
        let node = &mut self.nodes[index];
        node.clock.set_drift(self.now, ppm);
        let Some(process) = &node.process else { return };
        let timers = process.runner.timers().to_vec();
        for (timer, Deadline { reading, queued }) in timers {
            self.arm(index, timer, reading, Some(queued));
        }
    }

    /// Queues a notice to a node about its link, which [`World::link`] skips if nothing has
    /// changed.
    pub(super) fn schedule_link_notice(&mut self, from: usize, to: usize) {
        if let Some(notice) = &self.network.shape().link_notice {
            let delay = notice.draw_nanos(self.notice_draw.bits());
            self.events.push(self.now.plus(delay), Event::Link { from: from as u32, to: to as u32 });
        }
    }

    /// Tells a node that its link came up or went down, if it did.
    pub(super) fn link(&mut self, from: usize, to: usize) -> Result<(), Violation> {
        if !self.nodes[from].up() {
            return Ok(());
        }
        let up = self.nodes[to].up()
            && self.network.open(from, to, self.now)
            && self.network.open(to, from, self.now)
            && self.connects(from, to);
        if !self.network.report(from, to, up) {
            return Ok(());
        }
        self.counters.add(if up { "link.up" } else { "link.down" }, 1);
        self.step(from, Input::Link { peer: NodeId(to as u64 + 1), up }, None)
    }
}
