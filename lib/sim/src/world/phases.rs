//! The phases of a run: first faults, then the heal, then the end.

use std::time::Duration;

use synod_machine::{Fate, NodeId, SendId};

use super::{Core, Event, World};
use crate::event_queue::SimTime;
use crate::outcome::{Found, Phase};
use crate::stream::nanos;
use crate::{ClusterView, Crash, Subject, Violation};

/// How often, in virtual time, progress is checked after the heal.
const PROGRESS_CHECK_EVERY: Duration = Duration::from_millis(10);

impl<S: Subject> World<S> {
    /// Handles the next event, or ends the phase when its time is over.
    pub(super) fn next_event(&mut self) -> Result<(), Violation> {
        self.core.check_bounded_work()?;
        let phase_ends = self.core.phase_ends();
        if self.core.mirror.is_some() && self.follow(phase_ends)? {
            return if self.has_just_progressed(self.core.now) { self.finish() } else { Ok(()) };
        }
        let Some(at) = self.core.events.next_time().filter(|at| *at < phase_ends) else {
            self.core.now = self.core.now.max(phase_ends);
            return self.phase_over();
        };
        if self.has_just_progressed(at) {
            return self.finish();
        }
        let (at, event) = self.core.events.pop().expect("the queue has a next event, as checked above");
        // Real time passes while a live world waits for a process to start or end.
        let is_live = self.core.mirror.is_some();
        assert!(is_live || at >= self.core.now, "time went back from {:?} to {at:?}", self.core.now);
        self.core.now = self.core.now.max(at);
        self.dispatch(event)?;
        self.intervene()
    }

    /// Checks for progress, if a check is due at this time.
    fn has_just_progressed(&mut self, at: SimTime) -> bool {
        if self.core.phase != Phase::Heal || at < self.core.next_progress_check {
            return false;
        }
        self.core.next_progress_check = at.plus(nanos(PROGRESS_CHECK_EVERY));
        self.progressed()
    }

    /// Handles an event. Events of a paused node wait.
    pub(super) fn dispatch(&mut self, event: Event) -> Result<(), Violation> {
        if let Some((index, life)) = self.node_of(event) {
            let node = &mut self.core.nodes[index];
            if life.is_some_and(|life| life != node.life) {
                return Ok(());
            }
            if node.paused_until.is_some() {
                node.backlog.push_back(event);
                return Ok(());
            }
        }
        match event {
            Event::Arrive(slot) => self.arrive(slot),
            Event::Timer { node, number, .. } => self.timer(node as usize, number),
            Event::Synced { node, .. } => self.synced(node as usize),
            Event::Work { node, .. } => self.work(node as usize),
            Event::Worked { node, .. } => self.worked(node as usize),
            Event::Command(slot) => self.command(slot),
            Event::Reply(slot) => self.reply(slot),
            Event::ClientTimer(token) => self.client_timer(token),
            Event::Link { from, to } => self.link(from as usize, to as usize),
            Event::Resume { node, life } => {
                let paused = &self.core.nodes[node as usize];
                let due =
                    paused.life == life && paused.paused_until.is_some_and(|until| until <= self.core.now);
                if due { self.resume(node as usize) } else { Ok(()) }
            }
            Event::Boot(node) if self.may_boot(node as usize) => self.boot(node as usize),
            Event::Boot(_) => Ok(()),
            Event::Fault(number) => self.fault(number),
            Event::FaultEnd(number) => {
                self.core.fault_end(number);
                Ok(())
            }
            Event::Flap { fault, cut } => {
                self.core.flap(fault, cut);
                Ok(())
            }
        }
    }

    /// The node that an event is for, and the number of its process if the event is for that one
    /// only.
    fn node_of(&self, event: Event) -> Option<(usize, Option<u32>)> {
        match event {
            Event::Arrive(slot) => Some((self.core.network.receiver(slot), None)),
            Event::Timer { node, life, .. }
            | Event::Synced { node, life }
            | Event::Work { node, life }
            | Event::Worked { node, life } => Some((node as usize, Some(life))),
            Event::Command(slot) => {
                let (_, to, _) = self.commands.get(slot).expect("an event has a command");
                self.core.index(*to).map(|index| (index, None))
            }
            Event::Link { from, .. } => Some((from as usize, None)),
            _ => None,
        }
    }

    /// After the heal, only survivors start.
    fn may_boot(&self, index: usize) -> bool {
        self.core.phase == Phase::Safety || self.core.survivors.contains(&self.core.nodes[index].id)
    }

    fn phase_over(&mut self) -> Result<(), Violation> {
        if self.core.phase == Phase::Safety && self.core.plan.heal > Duration::ZERO {
            return self.heal();
        }
        if self.core.phase == Phase::Heal && !self.progressed() {
            return Err(self.core.no_progress(self.who_waits()));
        }
        self.finish()
    }

    /// Ends all faults. A majority of the nodes is restarted; the others may stay down.
    fn heal(&mut self) -> Result<(), Violation> {
        let Some(survivors) = self.core.begin_heal() else { return self.finish() };
        for index in 0..self.core.nodes.len() {
            let node = &mut self.core.nodes[index];
            node.disk.calm();
            node.crash_at_sync = false;
            if survivors.binary_search(&index).is_err() {
                self.crash(index, Crash::Power, "stays dead")?;
            }
        }
        for index in &survivors {
            self.resume(*index)?;
            self.boot(*index)?;
        }
        self.core.schedule_all_link_notices();
        self.clients.now = self.core.now.mono();
        let view =
            ClusterView { nodes: &self.core.nodes, software: &self.software, now: self.core.now.mono() };
        self.subject.heal(&view, &self.core.survivors, &mut self.clients)?;
        self.send_clients();
        Ok(())
    }

    fn progressed(&mut self) -> bool {
        let view =
            ClusterView { nodes: &self.core.nodes, software: &self.software, now: self.core.now.mono() };
        self.subject.progressed(&view, &self.core.survivors)
    }

    fn finish(&mut self) -> Result<(), Violation> {
        let view =
            ClusterView { nodes: &self.core.nodes, software: &self.software, now: self.core.now.mono() };
        self.subject.check_end(&view)?;
        self.end();
        Ok(())
    }

    /// Ends the run. Every message without a fate gets one.
    pub(super) fn end(&mut self) {
        let mut held = Vec::new();
        for (software, node) in self.software.iter().zip(&self.core.nodes) {
            if let Some(process) = &software.process {
                held.push((node.id, process.runner.held_sends().collect()));
            }
        }
        self.end_live();
        self.core.end(held);
        if self.core.tracer.writes() {
            self.core.tracer.move_to(&mut self.kept);
            self.core.tracer.end(&self.report(), &self.focus());
        }
    }
}

impl Core {
    pub(super) fn phase_ends(&self) -> SimTime {
        match self.phase {
            Phase::Safety => SimTime::of(self.plan.safety),
            Phase::Heal => self.heal_ends,
        }
    }

    fn check_bounded_work(&self) -> Result<(), Violation> {
        if self.records >= self.plan.records_max {
            let sentence = format!(
                "{} records within {:?} of simulated time, and no end",
                self.records,
                self.now.duration()
            );
            return Err(Violation::new("bounded work", [], sentence));
        }
        Ok(())
    }

    fn no_progress(&self, who_waits: Option<String>) -> Violation {
        let survivors: Vec<String> = self.survivors.iter().map(ToString::to_string).collect();
        let sentence = format!(
            "no progress within {:?} after all faults ended, although {} are up and connected{}",
            self.plan.heal,
            survivors.join(", "),
            who_waits.map_or(String::new(), |clause| format!(": {clause}"))
        );
        Violation::new("liveness", self.survivors.clone(), sentence)
    }

    /// Begins the heal, and returns the indices of the survivors, if there is a majority.
    fn begin_heal(&mut self) -> Option<Vec<usize>> {
        self.phase = Phase::Heal;
        self.heal_ends = self.now.plus(nanos(self.plan.heal));
        let mut sound: Vec<usize> =
            (0..self.nodes.len()).filter(|i| !self.nodes[*i].lost && !self.nodes[*i].rotten).collect();
        let majority = self.nodes.len() / 2 + 1;
        if sound.len() < majority {
            // Only a handwritten script can lose a majority. No progress is expected then.
            self.counters.add("heal.no majority left", 1);
            return None;
        }
        self.heal_draw.shuffle(&mut sound);
        let dead = (self.plan.leave_dead as usize).min(sound.len() - majority);
        let mut survivors = sound.split_off(dead);
        survivors.sort_unstable();
        self.survivors = survivors.iter().map(|index| self.nodes[*index].id).collect();
        self.tracer.world(self.now.mono(), "heal", None, format_args!("all faults end"));
        self.network.calm();
        Some(survivors)
    }

    fn end(&mut self, held: Vec<(NodeId, Vec<(SendId, NodeId)>)>) {
        self.ended = true;
        let in_flight: Vec<_> = self.network.in_flight().collect();
        for (id, from, to, fate) in in_flight {
            let (from, to) = (self.nodes[from as usize].id, self.nodes[to as usize].id);
            self.settle(id, from, to, &fate);
        }
        for (from, sends) in held {
            sends.into_iter().for_each(|(id, to)| self.settle(id, from, to, &Fate::InFlight));
        }
        self.tracer.note_idle_drops(self.now.mono());
        if let Some(Found { violation, time, .. }) = &self.found {
            self.tracer.world(*time, "violation", None, format_args!("{violation}"));
        }
    }
}
