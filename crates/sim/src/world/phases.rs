//! The phases of a run: first faults, then the heal, then the end.

use std::time::Duration;

use synod_machine::{Fate, Mono};

use super::{Event, World};
use crate::event_queue::SimTime;
use crate::run::{Found, Phase};
use crate::stream::nanos;
use crate::{ClusterView, Crash, Subject, Violation};

/// How often, in virtual time, progress is checked after the heal.
const PROGRESS_CHECK_EVERY: Duration = Duration::from_millis(10);

impl<S: Subject> World<S> {
    /// Handles the next event, or ends the phase when its time is over.
    pub(super) fn next_event(&mut self) -> Result<(), Violation> {
        if self.records >= self.plan.records_max {
            let sentence = format!(
                "{} records within {:?} of simulated time, and no end",
                self.records,
                self.now.duration()
            );
            return Err(Violation::new("bounded work", [], sentence));
        }
        let next = self.events.next_time();
        let phase_ends = match self.phase {
            Phase::Safety => SimTime::of(self.plan.safety),
            Phase::Heal => self.heal_ends,
        };
        let Some(at) = next.filter(|at| *at < phase_ends) else {
            self.now = phase_ends;
            return self.phase_over();
        };
        if self.phase == Phase::Heal && at >= self.next_progress_check {
            self.next_progress_check = at.plus(nanos(PROGRESS_CHECK_EVERY));
            if self.progressed() {
                return self.finish();
            }
        }
        let (at, event) = self.events.pop().expect("the queue has a next event, as checked above");
        assert!(at >= self.now, "time went back from {:?} to {at:?}", self.now);
        self.now = at;
        self.dispatch(event)?;
        self.intervene()
    }

    /// Handles an event. Events of a paused node wait.
    pub(super) fn dispatch(&mut self, event: Event) -> Result<(), Violation> {
        if let Some((index, life)) = self.node_of(event) {
            let node = &mut self.nodes[index];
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
                let paused = &self.nodes[node as usize];
                let due = paused.life == life && paused.paused_until.is_some_and(|until| until <= self.now);
                if due { self.resume(node as usize) } else { Ok(()) }
            }
            Event::Boot(node) => match self.may_boot(node as usize) {
                true => self.boot(node as usize),
                false => Ok(()),
            },
            Event::Fault(number) => self.fault(number),
            Event::FaultEnd(number) => {
                self.fault_end(number);
                Ok(())
            }
            Event::Flap { fault, cut } => {
                self.flap(fault, cut);
                Ok(())
            }
        }
    }

    /// The node that an event is for, and the number of its process if the event is for that one
    /// only.
    fn node_of(&self, event: Event) -> Option<(usize, Option<u32>)> {
        match event {
            Event::Arrive(slot) => Some((self.network.receiver(slot), None)),
            Event::Timer { node, life, .. }
            | Event::Synced { node, life }
            | Event::Work { node, life }
            | Event::Worked { node, life } => Some((node as usize, Some(life))),
            Event::Command(slot) => {
                let (_, to, _) = self.commands.get(slot).expect("an event has a command");
                self.index(*to).map(|index| (index, None))
            }
            Event::Link { from, .. } => Some((from as usize, None)),
            _ => None,
        }
    }

    /// After the heal, only survivors start.
    fn may_boot(&self, index: usize) -> bool {
        self.phase == Phase::Safety || self.survivors.contains(&self.nodes[index].id)
    }

    fn phase_over(&mut self) -> Result<(), Violation> {
        if self.phase == Phase::Safety && self.plan.heal > Duration::ZERO {
            return self.heal();
        }
        if self.phase == Phase::Heal && !self.progressed() {
            let survivors: Vec<String> = self.survivors.iter().map(ToString::to_string).collect();
            let sentence = format!(
                "no progress within {:?} after all faults ended, although {} are up and connected",
                self.plan.heal,
                survivors.join(", ")
            );
            return Err(Violation::new("liveness", self.survivors.clone(), sentence));
        }
        self.finish()
    }

    /// Ends all faults. A majority of the nodes is restarted; the others may stay down.
    fn heal(&mut self) -> Result<(), Violation> {
        self.phase = Phase::Heal;
        self.heal_ends = self.now.plus(nanos(self.plan.heal));
        let mut sound: Vec<usize> =
            (0..self.nodes.len()).filter(|i| !self.nodes[*i].lost && !self.nodes[*i].rotten).collect();
        let majority = self.nodes.len() / 2 + 1;
        if sound.len() < majority {
            // Only a handwritten script can lose a majority. No progress is expected then.
            self.counters.add("heal.no majority left", 1);
            return self.finish();
        }
        self.heal_draw.shuffle(&mut sound);
        let dead = (self.plan.leave_dead as usize).min(sound.len() - majority);
        let mut survivors = sound.split_off(dead);
        survivors.sort_unstable();
        self.survivors = survivors.iter().map(|index| self.nodes[*index].id).collect();
        self.tracer.world(self.now.mono(), "heal", None, || "all faults end".to_owned());
        self.network.calm();
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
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
        self.schedule_all_link_notices();
        self.clients.now = self.now.mono();
        let view = ClusterView { nodes: &self.nodes, now: self.now.mono() };
        self.subject.heal(&view, &self.survivors, &mut self.clients)?;
        self.send_clients();
        Ok(())
    }

    fn progressed(&mut self) -> bool {
        let view = ClusterView { nodes: &self.nodes, now: self.now.mono() };
        self.subject.progressed(&view, &self.survivors)
    }

    fn finish(&mut self) -> Result<(), Violation> {
        let view = ClusterView { nodes: &self.nodes, now: self.now.mono() };
        self.subject.check_end(&view)?;
        self.end();
        Ok(())
    }

    /// Ends the run. Every message without a fate gets one.
    pub(super) fn end(&mut self) {
        self.ended = true;
        let in_flight: Vec<_> = self.network.in_flight().collect();
        for (id, from, to, fate) in in_flight {
            let (from, to) = (self.nodes[from as usize].id, self.nodes[to as usize].id);
            self.settle(id, from, to, &fate);
        }
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            let held: Vec<_> = node.process.iter().flat_map(|process| process.runner.held_sends()).collect();
            let from = node.id;
            held.into_iter().for_each(|(id, to)| self.settle(id, from, to, &Fate::InFlight));
        }
        if let Some(Found { violation, time, .. }) = &self.found {
            let (time, sentence): (Mono, String) = (*time, violation.to_string());
            self.tracer.world(time, "violation", None, || sentence);
        }
        self.tracer.end(self.records, self.fingerprint());
    }
}
