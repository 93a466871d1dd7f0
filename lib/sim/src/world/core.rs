//! [`Core`]: the parts of a world that do not depend on the types of its subject.

use std::collections::VecDeque;
use std::hash::Hasher;
use std::time::Duration;

use synod_machine::{Fate, Fingerprint, Loss, Needs, NodeId, SendId};

use super::{Deadline, Event, Node, world_violation};
use crate::clock::Clock;
use crate::coverage::Counters;
use crate::disk::{Disk, LogFormat, Recovered, RecoveryError, SyncStart};
use crate::event_queue::{EventQueue, SimTime};
use crate::fault::{Fault, FaultKind};
use crate::mirror::Mirror;
use crate::network::Network;
use crate::outcome::{Found, Phase, Run};
use crate::plan::{Plan, PlanError};
use crate::stream::nanos;
use crate::trace::Tracer;
use crate::{Crash, PlainFormat, Stream, Violation};

/// The hardware, the event queue and the counters of a world. It has no type parameter, so its code
/// is compiled once, and not for each of the laboratory's mechanisms.
pub(super) struct Core {
    pub plan: Plan,
    pub format: Box<dyn LogFormat>,
    pub nodes: Vec<Node>,
    pub network: Network,
    pub events: EventQueue<Event>,
    pub now: SimTime,
    pub phase: Phase,
    pub survivors: Vec<NodeId>,
    pub heal_ends: SimTime,
    pub next_progress_check: SimTime,
    /// Planned and injected faults. The index is the fault's number.
    pub faults: Vec<Fault>,
    /// The numbers of the faults that could begin.
    pub begun: Vec<u32>,
    pub client_draw: Stream,
    pub notice_draw: Stream,
    pub heal_draw: Stream,
    pub wipes: u64,
    pub records: u64,
    pub sends: u64,
    pub fingerprint: Fingerprint,
    pub counters: Counters,
    pub notes: Counters,
    pub tracer: Tracer,
    pub broken: Vec<String>,
    pub found: Option<Found>,
    pub ended: bool,
    /// The real processes of a live run.
    pub mirror: Option<Box<Mirror>>,
}

impl Core {
    /// Checks the plan, and queues the starts of the nodes and the faults.
    pub(super) fn new(plan: Plan, needs: Needs, format: Box<dyn LogFormat>) -> Result<Self, PlanError> {
        plan.check()?;
        let broken = plan.broken(needs);
        if !broken.is_empty() && !plan.break_assumptions {
            return Err(PlanError::Needs(broken));
        }
        let seed = plan.seed;
        let format =
            if plan.sabotage.accept_torn_tail { Box::new(PlainFormat { trusting: true }) } else { format };
        let mut core = Core {
            nodes: (1..=plan.nodes).map(|id| Node::new(NodeId(id), seed, draw_clock(&plan, id))).collect(),
            network: Network::new(plan.network.clone(), plan.nodes as usize, seed),
            events: EventQueue::new(),
            now: SimTime(0),
            phase: Phase::Safety,
            survivors: Vec::new(),
            heal_ends: SimTime(0),
            next_progress_check: SimTime(0),
            faults: plan.faults.faults.clone(),
            begun: Vec::new(),
            client_draw: Stream::named(seed, "client"),
            notice_draw: Stream::named(seed, "notice"),
            heal_draw: Stream::named(seed, "heal"),
            wipes: 0,
            records: 0,
            sends: 0,
            fingerprint: Fingerprint::default(),
            counters: Counters::default(),
            notes: Counters::default(),
            tracer: Tracer::default(),
            broken,
            found: None,
            ended: false,
            mirror: None,
            format,
            plan,
        };
        core.begin();
        Ok(core)
    }

    /// When each node first starts.
    pub(super) fn start_times(&self) -> Vec<SimTime> {
        let mut draw = Stream::named(self.plan.seed, "start");
        self.nodes.iter().map(|_| SimTime(draw.below(10_000_000))).collect()
    }

    fn begin(&mut self) {
        let starts = self.start_times();
        for (index, at) in starts.iter().enumerate() {
            self.events.push(*at, Event::Boot(index as u32));
        }
        let mut order: Vec<usize> = (0..self.faults.len()).collect();
        order.sort_by_key(|index| self.faults[*index].at);
        for index in order {
            let fault = &self.faults[index];
            let at = match fault.what {
                // No process exists yet. Only time zero moves, so that seeds keep their runs.
                FaultKind::Crash(node)
                | FaultKind::Kill(node)
                | FaultKind::Upgrade(node)
                | FaultKind::Pause(node)
                    if fault.at.is_zero() =>
                {
                    starts[self.known(node)]
                }
                _ => SimTime::of(fault.at),
            };
            self.events.push(at, Event::Fault(index as u32));
        }
    }

    pub(super) fn report(
        &self,
        counts: Vec<(&'static str, u64)>,
        unjudged: Vec<(&'static str, &'static str)>,
    ) -> Run {
        let mut exercised = self.counters.exercised(&self.notes);
        for (name, count) in counts {
            exercised.add(name, count);
        }
        if self.survivors.is_empty() {
            exercised.leave_unjudged(
                "liveness",
                "the run ends while faults are still active, so no progress is expected",
            );
        }
        for (property, reason) in unjudged {
            exercised.leave_unjudged(property, reason);
        }
        exercised.idle_faults = self.idle_faults(&exercised);
        let vacuous = match &self.found {
            Some(_) => None,
            None => exercised.vacuous(self.plan.faults.faults.len()),
        };
        Run {
            seed: self.plan.seed,
            found: self.found.clone(),
            vacuous,
            exercised,
            records: self.records,
            simulated: self.now.duration(),
            fingerprint: self.fingerprint.finish(),
            broken_needs: self.broken.clone(),
        }
    }

    pub(super) fn settle(&mut self, id: SendId, from: NodeId, to: NodeId, fate: &Fate) {
        self.settle_by(id, (from, to), fate, None);
    }

    /// Gives a message its fate, which the fault of the given number has caused.
    pub(super) fn settle_by(&mut self, id: SendId, link: (NodeId, NodeId), fate: &Fate, fault: Option<u64>) {
        self.counters.fate(fate);
        if self.tracer.active() {
            self.tracer.fate(self.now.mono(), id, link, fate, fault);
        }
    }

    pub(super) fn index(&self, node: NodeId) -> Option<usize> {
        let index = (node.0 as usize).checked_sub(1)?;
        (index < self.nodes.len()).then_some(index)
    }

    pub(super) fn known(&self, node: NodeId) -> usize {
        self.index(node).unwrap_or_else(|| panic!("expected a node of this world, found {node}"))
    }

    /// Replaces the disk by an empty one.
    pub(super) fn wipe(&mut self, index: usize) {
        let seed = self.plan.seed;
        let node = &mut self.nodes[index];
        assert!(!node.up, "only the disk of a node that is down is wiped, {} is up", node.id);
        let label = u64::from(node.life) << 32 | node.id.0;
        node.disk = Disk::new(Stream::numbered(seed, "wiped disk", label));
        (node.blank, node.wiped, node.rotten) = (true, true, false);
    }

    pub(super) fn boot_after(&mut self, index: usize, lasts: Option<Duration>) {
        if let Some(lasts) = lasts {
            self.events.push(self.now.plus(nanos(lasts)), Event::Boot(index as u32));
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

    /// Reads the log of a node that is down. Returns `None` if the node cannot start.
    pub(super) fn recover(&mut self, index: usize) -> Result<Option<Recovered>, Violation> {
        let node = &mut self.nodes[index];
        if node.up || node.lost || node.retired {
            return Ok(None);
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
                self.tracer.world(self.now.mono(), "lost", Some(id), format_args!("{corruption}"));
                return Ok(None);
            }
        };
        if recovered.unnoticed {
            // No format can detect every corruption, and an operator could not see it either. The
            // node counts as lost.
            node.lost = true;
            self.counters.add("disk.rot unnoticed", 1);
            return Ok(None);
        }
        if recovered.cut {
            self.counters.add("disk.torn tails cut", 1);
        }
        Ok(Some(recovered))
    }

    /// Queues the link notices for a node that has started.
    pub(super) fn connect(&mut self, index: usize) {
        self.network.is_up[index] = true;
        self.review_detours();
        for peer in 0..self.nodes.len() {
            if peer != index {
                self.network.report(index, peer, false);
                self.schedule_link_notice(index, peer);
                self.schedule_link_notice(peer, index);
            }
        }
    }

    /// Records the end of a process that has `held` messages and replies, of which `sends` are the
    /// messages. Returns the events that waited because it was paused.
    pub(super) fn crash(
        &mut self,
        index: usize,
        crash: Crash,
        why: &str,
        sends: Vec<(SendId, NodeId)>,
        held: usize,
    ) -> VecDeque<Event> {
        let node = &mut self.nodes[index];
        let id = node.id;
        self.tracer.world(self.now.mono(), "crash", Some(id), format_args!("{why}"));
        (node.up, node.life, node.paused_until) = (false, node.life + 1, None);
        let lost_sectors = match crash {
            Crash::Kill => {
                node.disk.kill();
                0
            }
            Crash::Power => node.disk.lose_power(),
        };
        self.counters.add("disk.sectors lost", lost_sectors);
        if held > sends.len() {
            self.counters.add("client.replies never left", (held - sends.len()) as u64);
        }
        for (send, to) in sends {
            self.settle(send, id, to, &Fate::Dropped(Loss::NeverLeft));
        }
        for peer in (0..self.nodes.len()).filter(|peer| *peer != index) {
            self.schedule_link_notice(peer, index);
        }
        self.network.is_up[index] = false;
        self.review_detours();
        std::mem::take(&mut self.nodes[index].backlog)
    }

    /// Queues notices after a change that may have ended a detour, or restored one.
    pub(super) fn review_detours(&mut self) {
        if self.network.has_detours() {
            self.schedule_all_link_notices();
        }
    }

    /// The deadline for a reading of a node's clock. It queues an event, unless the one that is
    /// `queued` comes in time.
    pub(super) fn deadline(
        &mut self,
        index: usize,
        reading: u64,
        queued: Option<(SimTime, u32)>,
    ) -> Deadline {
        let node = &mut self.nodes[index];
        // A slow clock shows one reading for several nanoseconds, and the first may have passed.
        let at = node.clock.time_of(reading).max(self.now);
        let queued = queued.filter(|(queued, _)| *queued <= at).unwrap_or_else(|| {
            node.timer_events = node.timer_events.wrapping_add(1);
            let number = node.timer_events;
            self.events.push(at, Event::Timer { node: index as u32, life: node.life, number });
            (at, number)
        });
        Deadline { reading, queued }
    }

    /// Queues an event of a node's worker, after it was `busy` and a random delay.
    pub(super) fn schedule_work(&mut self, index: usize, busy: Duration, event: fn(u32, u32) -> Event) {
        let node = &mut self.nodes[index];
        let delay = nanos(busy) + self.plan.work.draw_nanos(node.work_draw.bits());
        self.events.push(self.now.plus(delay), event(index as u32, node.life));
    }

    /// Whether both nodes are up, and the network is open in both directions.
    pub(super) fn is_reachable(&self, from: usize, to: usize) -> bool {
        self.nodes[from].up
            && self.nodes[to].up
            && self.network.open(from, to, self.now)
            && self.network.open(to, from, self.now)
    }

    /// Starts a sync if there are writes that wait for one. Returns false if the disk is full.
    pub(super) fn start_sync(&mut self, index: usize) -> bool {
        let node = &mut self.nodes[index];
        if !node.up {
            return true;
        }
        let bytes = node.disk.waiting_bytes();
        match node.disk.start_sync(&self.plan.disk, &*self.format, self.now) {
            SyncStart::Idle => true,
            SyncStart::Full => {
                self.counters.add("fault.fill", 1);
                false
            }
            SyncStart::Started { nanos } => {
                let nanos =
                    nanos + node.disk_bytes_per_second.map_or(0, |rate| bytes * 1_000_000_000 / rate.max(1));
                // A planned power loss happens halfway through the sync.
                let nanos = if node.crash_at_sync { nanos / 2 } else { nanos };
                let event = Event::Synced { node: index as u32, life: node.life };
                self.events.push(self.now.plus(nanos), event);
                true
            }
        }
    }
}

fn draw_clock(plan: &Plan, node: u64) -> Clock {
    let mut draw = Stream::numbered(plan.seed, "clock", node);
    let shape = &plan.clock;
    let most = i64::from(shape.drift_ppm_max);
    let drift = draw.between(0, 2 * most as u64) as i64 - most;
    let off = nanos(shape.wall_offset_max);
    let offset = draw.between(0, 2 * off) as i64 - off as i64;
    Clock::new(drift as i32, offset, shape.wall_error)
}
