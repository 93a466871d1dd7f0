//! Begins and ends the planned faults of a run.

use std::time::Duration;

use synod_machine::NodeId;

use super::{Core, Event, World};
use crate::event_queue::SimTime;
use crate::fault::{Fault, FaultKind};
use crate::live::reports::Order;
use crate::network::LinkFault;
use crate::outcome::Phase;
use crate::stream::nanos;
use crate::{Coverage, Crash, Subject, Violation};

impl<S: Subject> World<S> {
    /// Begins a fault. It is not counted if it has no effect, such as a crash of a node that is
    /// down.
    pub(super) fn fault(&mut self, number: u32) -> Result<(), Violation> {
        if self.core.phase != Phase::Safety {
            return Ok(());
        }
        let Fault { what, lasts, .. } = self.core.faults[number as usize].clone();
        let (now, fault) = (self.core.now.mono(), &self.core.faults[number as usize]);
        self.core.tracer.fault(now, u64::from(number), fault);
        let took_effect = match what.node() {
            Some(node) => self.node_fault(self.core.known(node), &what, lasts)?,
            None => self.core.network_fault(number, &what, lasts),
        };
        if took_effect {
            self.core.begun.push(number);
        } else {
            self.core.tracer.fault_without_effect(now, u64::from(number));
        }
        // Those three are counted when they strike.
        if took_effect
            && !matches!(what, FaultKind::CrashAtSync(_) | FaultKind::FailSync(_) | FaultKind::Fill(_))
        {
            self.core.counters.add(what.counter(), 1);
        }
        Ok(())
    }

    fn node_fault(
        &mut self,
        index: usize,
        what: &FaultKind,
        lasts: Option<Duration>,
    ) -> Result<bool, Violation> {
        let up = self.core.nodes[index].up;
        match what {
            FaultKind::Crash(_) | FaultKind::Kill(_) | FaultKind::Upgrade(_) if !up => return Ok(false),
            FaultKind::Crash(_) => {
                self.crash(index, Crash::Power, "power lost")?;
                self.core.boot_after(index, lasts);
            }
            FaultKind::Kill(_) => {
                self.crash(index, Crash::Kill, "killed")?;
                self.core.boot_after(index, lasts);
            }
            FaultKind::Upgrade(_) => {
                self.crash(index, Crash::Kill, "stopped for an upgrade")?;
                self.core.nodes[index].version += 1;
                self.core.boot_after(index, lasts.or(Some(Duration::ZERO)));
            }
            FaultKind::Pause(_) if up => {
                self.core.pause_live(index, true)?;
                return Ok(self.core.hardware_fault(index, what, lasts));
            }
            FaultKind::Restart(_) if up => return Ok(false),
            FaultKind::Restart(_) => self.boot(index)?,
            FaultKind::Wipe(_) => return self.wipe_fault(index, lasts),
            FaultKind::Drift { ppm, .. } => {
                let before = self.core.nodes[index].clock.drift_ppm();
                self.drift(index, *ppm);
                if let Some(lasts) = lasts {
                    let undo = FaultKind::Drift { node: NodeId(index as u64 + 1), ppm: before };
                    self.core.inject(undo, self.core.now.plus(nanos(lasts)), None);
                }
            }
            _ => return Ok(self.core.hardware_fault(index, what, lasts)),
        }
        Ok(true)
    }

    fn wipe_fault(&mut self, index: usize, lasts: Option<Duration>) -> Result<bool, Violation> {
        let returns = self.core.wipes < self.core.plan.tolerance.wipes_max;
        if !returns && !self.core.may_lose(index) {
            return Ok(false);
        }
        self.crash(index, Crash::Power, "the disk is wiped")?;
        self.wipe(index)?;
        if returns {
            self.core.wipes += 1;
            self.core.boot_after(index, lasts);
        } else {
            self.core.nodes[index].lost = true;
        }
        Ok(true)
    }
}

impl Core {
    /// Queues a fault that is not in the plan.
    pub(super) fn inject(&mut self, what: FaultKind, at: SimTime, lasts: Option<Duration>) {
        self.events.push(at, Event::Fault(self.faults.len() as u32));
        self.faults.push(Fault { at: at.duration(), what, lasts });
    }

    /// The positions of the planned faults that never took effect.
    pub(super) fn idle_faults(&self, exercised: &Coverage) -> Vec<usize> {
        let met: Vec<u64> = self.network.met_faults().collect();
        let has_struck = |number: usize, what: &FaultKind| match what {
            FaultKind::CrashAtSync(_) | FaultKind::FailSync(_) | FaultKind::Fill(_) => {
                exercised.count(what.counter()) > 0
            }
            // Nodes that are notified of their links notice a cut without any message.
            FaultKind::Partition(_) | FaultKind::Flap { .. } | FaultKind::Block { .. } => {
                self.plan.network.link_notice.is_some() || met.contains(&(number as u64))
            }
            FaultKind::Slow { .. } | FaultKind::Lose { .. } | FaultKind::Drop { .. } => {
                met.contains(&(number as u64))
            }
            _ => true,
        };
        let is_idle = |(number, fault): &(usize, &Fault)| {
            !(self.begun.contains(&(*number as u32)) && has_struck(*number, &fault.what))
        };
        self.plan.faults.faults.iter().enumerate().filter(is_idle).map(|(number, _)| number).collect()
    }

    /// Begins a fault of a node that leaves its process alone. Returns whether it had an effect.
    fn hardware_fault(&mut self, index: usize, what: &FaultKind, lasts: Option<Duration>) -> bool {
        let node = &mut self.nodes[index];
        let ends = self.now.plus(lasts.map_or(u64::MAX / 2, nanos));
        match what {
            FaultKind::CrashAtSync(_) | FaultKind::FailSync(_) => {
                match what {
                    FaultKind::FailSync(_) => node.disk.fail_next_sync = true,
                    _ => node.crash_at_sync = true,
                }
                node.back_after = lasts;
            }
            FaultKind::Pause(_) if !node.up => return false,
            FaultKind::Pause(_) => {
                node.paused_until = node.paused_until.max(Some(ends));
                let event = Event::Resume { node: index as u32, life: node.life };
                self.events.push(ends, event);
            }
            FaultKind::Fill(_) => {
                node.disk.full_until = ends;
                // A node that this stops restarts when there is room.
                self.boot_after(index, lasts);
            }
            FaultKind::Stall(_) => node.disk.stall(self.now, lasts.unwrap_or_default()),
            FaultKind::Rot(_) => return self.rot_fault(index),
            FaultKind::Jump { back, by, .. } => {
                let by = nanos(*by).min(i64::MAX as u64) as i64;
                let by = if *back { -by } else { by };
                node.clock.jump_wall(by);
                if let Some(mirror) = self.mirror.as_mut().filter(|_| node.up) {
                    mirror.order(node.id, &Order::Jump(by));
                }
            }
            _ => unreachable!("expected a fault of a node, found {what}"),
        }
        true
    }

    fn rot_fault(&mut self, index: usize) -> bool {
        let may = self.nodes[index].rotten || self.may_lose(index);
        let node = &mut self.nodes[index];
        if !may || node.lost || !node.disk.rot() {
            return false;
        }
        node.rotten = true;
        true
    }

    /// Whether this node, as one more, may lose its durable state for good.
    fn may_lose(&self, index: usize) -> bool {
        let minority = (self.nodes.len() as u64 - 1) / 2;
        let budget = minority.min(self.plan.tolerance.lost_max);
        let gone = self.nodes.iter().filter(|node| node.lost || node.rotten).count() as u64;
        gone < budget && !self.nodes[index].lost && !self.nodes[index].rotten
    }

    fn network_fault(&mut self, number: u32, what: &FaultKind, lasts: Option<Duration>) -> bool {
        let fault = u64::from(number);
        let ends = lasts.map(|lasts| self.now.plus(nanos(lasts)));
        match what {
            FaultKind::Partition(groups) => self.cut(fault, groups),
            FaultKind::Flap { period, groups } => {
                self.cut(fault, groups);
                let half = (nanos(*period) / 2).max(1);
                self.events.push(self.now.plus(half), Event::Flap { fault: number, cut: false });
            }
            FaultKind::Block { from, to } => {
                for (from, to) in pairs(from, to) {
                    self.fault_link(fault, from, to, LinkFault::Block);
                }
            }
            FaultKind::Heal => {
                self.network.heal();
                self.schedule_all_link_notices();
            }
            FaultKind::Slow { from, to, factor } => {
                self.fault_link(fault, *from, *to, LinkFault::Slow(*factor))
            }
            FaultKind::Lose { from, to, odds } => self.fault_link(fault, *from, *to, LinkFault::Lose(*odds)),
            FaultKind::Reset(one, other) => {
                let until = ends.unwrap_or(self.now);
                for (from, to) in [(one, other), (other, one)] {
                    let (from, to) = (from.0 as usize - 1, to.0 as usize - 1);
                    self.network.reset(from, to, fault, until);
                    // The node learns of the reset even if the link is up again at once.
                    self.events.push(self.now, Event::Link { from: from as u32, to: to as u32 });
                }
            }
            FaultKind::Drop { kind, from, to, count } => {
                if let Some(id) = what.dropped_message() {
                    self.network.add_named_drop(id, fault);
                } else if *count > 0 {
                    self.network.add_drop(from.0 as usize - 1, to.0 as usize - 1, fault, kind, *count);
                }
            }
            _ => unreachable!("expected a fault of the network, found {what}"),
        }
        self.review_detours();
        if let Some(ends) = ends {
            self.events.push(ends, Event::FaultEnd(number));
        }
        true
    }

    pub(super) fn fault_end(&mut self, number: u32) {
        self.tracer.fault_end(self.now.mono(), u64::from(number), &self.faults[number as usize]);
        self.network.end_fault(u64::from(number));
        self.schedule_all_link_notices();
    }

    pub(super) fn flap(&mut self, number: u32, cut: bool) {
        let Fault { at, what, lasts } = self.faults[number as usize].clone();
        let FaultKind::Flap { period, groups } = what else {
            unreachable!("expected a flap, found {what}");
        };
        let ended = lasts.is_some_and(|lasts| self.now.duration() >= at + lasts);
        if ended || self.phase != Phase::Safety {
            return;
        }
        if cut {
            self.cut(u64::from(number), &groups);
        } else {
            self.network.end_fault(u64::from(number));
            self.schedule_all_link_notices();
        }
        let half = (nanos(period) / 2).max(1);
        self.events.push(self.now.plus(half), Event::Flap { fault: number, cut: !cut });
    }

    fn cut(&mut self, fault: u64, groups: &[Vec<NodeId>]) {
        for (place, group) in groups.iter().enumerate() {
            for (other_place, other) in groups.iter().enumerate() {
                if place != other_place {
                    for (from, to) in pairs(group, other) {
                        self.fault_link(fault, from, to, LinkFault::Block);
                    }
                }
            }
        }
    }

    fn fault_link(&mut self, fault: u64, from: NodeId, to: NodeId, link_fault: LinkFault) {
        let (from, to) = (from.0 as usize - 1, to.0 as usize - 1);
        self.network.add_fault(from, to, fault, link_fault);
        if link_fault == LinkFault::Block {
            self.schedule_link_notice(from, to);
            self.schedule_link_notice(to, from);
        }
    }

    pub(super) fn schedule_all_link_notices(&mut self) {
        for from in 0..self.nodes.len() {
            for to in (0..self.nodes.len()).filter(|to| *to != from) {
                self.schedule_link_notice(from, to);
            }
        }
    }
}

fn pairs<'a>(from: &'a [NodeId], to: &'a [NodeId]) -> impl Iterator<Item = (NodeId, NodeId)> + 'a {
    from.iter().flat_map(move |from| to.iter().map(move |to| (*from, *to)))
}
