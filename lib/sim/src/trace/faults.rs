//! [`OpenFaults`]: when the faults of a run end, and which of them keeps a node down.
//!
//! The world needs neither: most of its faults end without an event of their own. So the trace
//! derives both from the events that it sees, and a hunt pays nothing for them.

use std::collections::BTreeMap;

use synod_machine::{Mono, NodeId};

use crate::{Fault, FaultKind};

/// The faults that have begun, until their end is written.
#[derive(Default)]
pub(super) struct OpenFaults {
    open: Vec<Open>,
    /// The `drop` faults that have dropped nothing yet.
    idle_drops: BTreeMap<u64, FaultKind>,
}

struct Open {
    number: u64,
    fault: Fault,
    ends: Option<Mono>,
    /// It has ended the process of its node.
    has_stopped: bool,
    /// The number of messages that it has dropped.
    dropped: u32,
}

impl OpenFaults {
    pub(super) fn begin(&mut self, now: Mono, number: u64, fault: &Fault) {
        use FaultKind::*;
        let ends = match &fault.what {
            // It ends when its node starts again.
            what if stops(what) && !matches!(what, Fill(_)) => None,
            Heal | Restart(_) | Rot(_) | Jump { .. } => Some(now),
            Reset(..) | Stall(_) => Some(now + fault.lasts.unwrap_or_default()),
            _ => fault.lasts.map(|lasts| now + lasts),
        };
        match fault.what {
            Heal => self.end_all(now, |open| {
                matches!(open.fault.what, Partition(_) | Block { .. } | Slow { .. } | Lose { .. })
            }),
            Drop { .. } => drop(self.idle_drops.insert(number, fault.what.clone())),
            _ => {}
        }
        self.open.push(Open { number, fault: fault.clone(), ends, has_stopped: false, dropped: 0 });
    }

    pub(super) fn end(&mut self, now: Mono, number: u64) {
        self.end_all(now, |open| open.number == number);
    }

    /// Takes note of an event of the world.
    pub(super) fn observe(&mut self, now: Mono, kind: &str, node: Option<NodeId>) {
        let is_there = |open: &Open| open.fault.what.node() == node;
        match kind {
            "crash" => {
                self.end_all(now, |open| is_there(open) && matches!(open.fault.what, FaultKind::Pause(_)));
                let cause = self.open.iter_mut().rfind(|open| is_there(open) && stops(&open.fault.what));
                cause.into_iter().for_each(|open| open.has_stopped = true);
            }
            "start" => self.end_all(now, |open| is_there(open) && open.has_stopped),
            "heal" => {
                self.end_all(now, |open| !open.has_stopped && open.fault.what.dropped_message().is_none())
            }
            _ => {}
        }
    }

    /// The number of the fault that keeps a node down.
    pub(super) fn stopped(&self, node: NodeId) -> Option<u64> {
        let cause = self.open.iter().find(|open| open.has_stopped && open.fault.what.node() == Some(node));
        cause.map(|open| open.number)
    }

    /// A fault has dropped a message.
    pub(super) fn dropped(&mut self, now: Mono, number: u64) {
        self.idle_drops.remove(&number);
        let Some(open) = self.open.iter_mut().find(|open| open.number == number) else { return };
        open.dropped += 1;
        if matches!(open.fault.what, FaultKind::Drop { count, .. } if count == open.dropped) {
            open.ends = Some(now);
        }
    }

    pub(super) fn take_idle_drops(&mut self) -> BTreeMap<u64, FaultKind> {
        std::mem::take(&mut self.idle_drops)
    }

    /// Removes the fault that has ended first, if one has ended by `now`.
    pub(super) fn take_ended(&mut self, now: Mono) -> Option<(Mono, u64, Fault)> {
        let ends = self.open.iter().enumerate().filter_map(|(place, open)| Some((open.ends?, place)));
        let (time, place) = ends.min().filter(|(time, _)| *time <= now)?;
        let Open { number, fault, .. } = self.open.remove(place);
        Some((time, number, fault))
    }

    fn end_all(&mut self, now: Mono, is_over: impl Fn(&Open) -> bool) {
        for open in self.open.iter_mut().filter(|open| is_over(open)) {
            open.ends = Some(open.ends.map_or(now, |ends| ends.min(now)));
        }
    }
}

/// Whether a fault can end the process of its node.
fn stops(what: &FaultKind) -> bool {
    use FaultKind::*;
    matches!(what, Crash(_) | Kill(_) | CrashAtSync(_) | Upgrade(_) | Wipe(_) | FailSync(_) | Fill(_))
}
