//! Starts, pauses and crashes of processes, and the link notices that other nodes get.

use std::collections::VecDeque;

use synod_machine::{Input, Machine, NodeId, Output, Runner, Ticket};

use super::{Deadline, Process, World, world_violation};
use crate::disk::Recovered;
use crate::stream::NodeChoices;
use crate::subject::{Boot, BootKind};
use crate::{Crash, SavedLog, Subject, Violation};

impl<S: Subject> World<S> {
    /// Starts a process from its node's disk, unless the node is up or lost.
    pub(super) fn boot(&mut self, index: usize) -> Result<(), Violation> {
        if self.core.mirror.is_some() {
            return self.boot_live(index);
        }
        self.core.recover(index)?.map_or(Ok(()), |recovered| self.start(index, recovered))
    }

    fn start(&mut self, index: usize, recovered: Recovered) -> Result<(), Violation> {
        let saved = self.decode_saved(index, &recovered.payloads)?;
        self.start_with(index, saved, recovered.next - 1)
    }

    /// Damages the log of a node that is down, and starts it on what is left.
    pub(super) fn boot_damaged(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.core.nodes[index];
        let (id, may_start) = (node.id, !node.lost && !node.retired);
        let Some(name) = may_start.then(|| node.disk.damage()).flatten() else { return self.boot(index) };
        self.core.counters.add(name, 1);
        let remains = node.disk.remains(&*self.core.format);
        let (found, end) =
            remains.map_err(|wrong| world_violation("log integrity", id, format!("at {id} {wrong}")))?;
        let (numbers, payloads): (Vec<u64>, Vec<Vec<u8>>) = found.into_iter().unzip();
        let (writes, records) = (self.decode_saved(index, &payloads)?, numbers.last().copied().unwrap_or(0));
        self.start_on(index, SavedLog { writes, records, damage: Some((numbers, end)) })
    }

    fn decode_saved(
        &self,
        index: usize,
        payloads: &[Vec<u8>],
    ) -> Result<Vec<<S::Machine as Machine>::Write>, Violation> {
        let id = self.core.nodes[index].id;
        let decoded: Result<Vec<_>, String> =
            payloads.iter().map(|payload| self.subject.decode(payload)).collect();
        decoded.map_err(|error| {
            world_violation("log integrity", id, format!("a write of {id} cannot be read back: {error}"))
        })
    }

    /// Starts a process whose log has had this many records, of which `saved` are left.
    pub(super) fn start_with(
        &mut self,
        index: usize,
        saved: Vec<<S::Machine as Machine>::Write>,
        records: u64,
    ) -> Result<(), Violation> {
        self.start_on(index, SavedLog { writes: saved, records, damage: None })
    }

    fn start_on(
        &mut self,
        index: usize,
        mut log: SavedLog<<S::Machine as Machine>::Write>,
    ) -> Result<(), Violation> {
        let node = &mut self.core.nodes[index];
        let (id, mut next, mut kept) = (node.id, log.records + 1, log.writes.len());
        node.clock.restart(self.core.now);
        let kind = BootKind::of(node.blank, node.wiped);
        (node.blank, node.wiped) = (false, false);
        let life = u64::from(node.life);
        let persisted = self.software[index].persisted.take();
        let boot = Boot { node: id, kind, version: node.version, life, persisted };
        let (machine, worker) = match self.subject.open(boot, &mut log) {
            Ok(opened) => opened,
            Err(reason) => {
                node.retired = true;
                self.core.counters.add("node.start refused", 1);
                self.core.tracer.world(self.core.now.mono(), "lost", Some(id), format_args!("{reason}"));
                return Ok(());
            }
        };
        let SavedLog { writes: saved, records, damage } = log;
        if damage.is_some() {
            (next, kept) = (records + 1 - saved.len() as u64, 0);
            node.disk.begin_anew(next - 1);
        }
        for (number, write) in (next..).zip(&saved[kept..]) {
            node.disk.append(number, |out| self.subject.encode(write, out));
        }
        node.disk.sync_at_once(&self.core.plan.disk, &*self.core.format);
        let choices = NodeChoices::new(self.core.plan.seed, id.0, life);
        let mut runner = Runner::new(Ticket(records));
        if self.core.plan.sabotage.leak_held_effects {
            runner.ignore_holds();
        }
        node.up = true;
        self.software[index].process = Some(Process {
            machine,
            worker,
            runner,
            choices,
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
        self.core.counters.add(name, 1);
        let writes = saved.len();
        self.core.tracer.world(
            self.core.now.mono(),
            "start",
            Some(id),
            format_args!("start with {writes} writes"),
        );
        self.step(index, Input::Start { saved }, None)?;
        self.core.connect(index);
        Ok(())
    }

    /// Ends a process. Its memory is lost, and in a power loss unsynced sectors as well.
    pub(super) fn crash(&mut self, index: usize, crash: Crash, why: &str) -> Result<(), Violation> {
        if self.core.mirror.is_some() {
            self.kill_live(index)?;
        }
        let Some(process) = self.software[index].process.take() else { return Ok(()) };
        let backlog = self.core.crash(
            index,
            crash,
            why,
            process.runner.held_sends().collect(),
            process.runner.held_count(),
        );
        let node = &mut self.core.nodes[index];
        let persisted = self.subject.crash_worker(node.id, process.worker, crash, &mut node.crash_draw);
        self.software[index].persisted = Some(persisted);
        // Events that waited because the process was paused find the node down.
        for event in backlog {
            self.dispatch(event)?;
        }
        Ok(())
    }

    /// Replaces the disk by an empty one, for the log and for the worker.
    pub(super) fn wipe(&mut self, index: usize) -> Result<(), Violation> {
        self.core.wipe(index);
        self.software[index].persisted = None;
        self.core.wipe_live(index)
    }

    /// Ends a pause. The events that waited are handled first.
    pub(super) fn resume(&mut self, index: usize) -> Result<(), Violation> {
        let node = &mut self.core.nodes[index];
        if node.paused_until.take().is_none() {
            return Ok(());
        }
        let id = node.id;
        let backlog = std::mem::take(&mut node.backlog);
        self.core.tracer.world(self.core.now.mono(), "resume", Some(id), format_args!("{id} goes on"));
        self.core.pause_live(index, false)?;
        backlog.into_iter().try_for_each(|event| self.dispatch(event))
    }

    /// Handles a timer's event: fires the timer, or queues the event again if the deadline moved.
    pub(super) fn timer(&mut self, index: usize, number: u32) -> Result<(), Violation> {
        let node = &mut self.core.nodes[index];
        let Some(process) = &mut self.software[index].process else { return Ok(()) };
        let armed = process.runner.timers().iter().find(|(_, deadline)| deadline.queued.1 == number);
        let Some((timer, deadline)) = armed.cloned() else { return Ok(()) };
        if node.clock.read(self.core.now) < deadline.reading {
            process.runner.arm(timer, self.core.deadline(index, deadline.reading, None));
            return Ok(());
        }
        process.runner.disarm(&timer);
        self.step(index, Input::Fire(timer), None)
    }

    /// Changes the rate of a node's clock.
    pub(super) fn drift(&mut self, index: usize, ppm: i32) {
        let node = &mut self.core.nodes[index];
        node.clock.set_drift(self.core.now, ppm);
        let Some(process) = &mut self.software[index].process else { return };
        for timer in 0..process.runner.timers().len() {
            let (timer, Deadline { reading, queued }) = process.runner.timers()[timer].clone();
            process.runner.arm(timer, self.core.deadline(index, reading, Some(queued)));
        }
    }

    /// Notifies a node that its link came up or went down, if it did.
    pub(super) fn link(&mut self, from: usize, to: usize) -> Result<(), Violation> {
        if !self.core.nodes[from].up {
            return Ok(());
        }
        let up = self.core.is_reachable(from, to) && self.connects(from, to);
        if !self.core.network.report(from, to, up) {
            return Ok(());
        }
        self.core.counters.add(if up { "link.up" } else { "link.down" }, 1);
        self.step(from, Input::Link { peer: NodeId(to as u64 + 1), up }, None)
    }
}
