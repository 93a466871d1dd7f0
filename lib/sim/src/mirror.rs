//! [`Mirror`]: what a live world knows about its real processes, their messages and their logs.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_machine::{Mono, NodeId, SendId};

use crate::Violation;
use crate::event_queue::SimTime;
use crate::live::reports::{Circumstances, Order, Pace, Report, Tag};
use crate::live::{Change, HOST_FAILED, Host, Launch};
use crate::program::Encoded;

pub(crate) struct Mirror {
    pub host: Box<dyn Host>,
    pub pace: Pace,
    /// Whether messages wait for the simulated network.
    pub is_gated: bool,
    pub nodes: Vec<RealNode>,
    pub past: Vec<Change>,
    /// Reports that were taken from the host, and have not been played.
    pub reports: VecDeque<Report>,
    /// The circumstances of the step that is being played.
    pub playing: Option<Circumstances>,
    /// The names of the messages that have not been delivered, in both directions.
    pub ids: BTreeMap<Tag, SendId>,
    pub tags: BTreeMap<SendId, Tag>,
    pub in_flight: BTreeMap<SendId, Flight>,
    pub longest_delay: Duration,
    /// The most by which a timer has fired late.
    pub latest_timer: Duration,
    /// The reading of the node's clock in the last step.
    pub stepped_at: Mono,
}

/// A message that its receiver may take.
pub(crate) struct Flight {
    pub link: (NodeId, NodeId),
    pub since: SimTime,
    /// The receiver's process at that time; none if it was down.
    pub receiver_life: Option<u32>,
}

#[derive(Default)]
pub(crate) struct RealNode {
    /// How its process was started, if it has one.
    pub process: Option<Launch>,
    /// The sends of its process.
    pub sends: u64,
    pub log: RealLog,
}

/// The writes that a node has made, to be compared with those that it reads back.
#[derive(Default)]
pub(crate) struct RealLog {
    pub writes: Vec<Vec<u8>>,
    /// The number of writes before those of the current process.
    pub base: usize,
    pub durable: usize,
    pub forgotten: usize,
}

impl RealLog {
    /// Checks that `saved` is a run of the writes with all durable ones that were not forgotten.
    pub(crate) fn recover(&mut self, saved: &[Vec<u8>]) -> Result<(), String> {
        let fits = |end: &usize| {
            end.checked_sub(saved.len())
                .is_some_and(|first| first <= self.forgotten && self.writes[first..*end] == *saved)
        };
        let Some(end) = (self.durable..=self.writes.len()).find(fits) else {
            let (needed, found) = (self.durable.saturating_sub(self.forgotten), saved.len());
            return Err(format!(
                "expected its {needed} durable writes in its log, found {found} writes that differ"
            ));
        };
        self.writes.truncate(end);
        (self.base, self.durable) = (end, end);
        Ok(())
    }
}

pub(crate) fn host_failed(reason: String) -> Violation {
    Violation::new(HOST_FAILED, [], reason)
}

impl Mirror {
    pub(crate) fn new(host: Box<dyn Host>, slowdown: f64, is_gated: bool, nodes: Vec<RealNode>) -> Mirror {
        Mirror {
            pace: Pace { zero: host.clock(), slowdown },
            host,
            is_gated,
            nodes,
            past: Vec::new(),
            reports: VecDeque::new(),
            playing: None,
            ids: BTreeMap::new(),
            tags: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            longest_delay: Duration::ZERO,
            latest_timer: Duration::ZERO,
            stepped_at: Mono::ZERO,
        }
    }

    pub(crate) fn order(&mut self, node: NodeId, order: &Order) {
        self.host.order(node, Encoded::of(order));
    }

    /// The next report, if its step was made by `due`. Waits until then at most.
    pub(crate) fn report_by(&mut self, due: SimTime) -> Result<Option<Report>, Violation> {
        if self.reports.is_empty() {
            let report = self.host.next(self.pace.real(due)).map_err(host_failed)?;
            self.take(report)?;
        }
        Ok(self.reports.pop_front_if(|report| report.step.time <= due))
    }

    pub(crate) fn take(&mut self, reports: impl IntoIterator<Item = Encoded>) -> Result<(), Violation> {
        for report in reports {
            let damaged = || host_failed("expected the report of a step, found other bytes".to_owned());
            self.reports.push_back(report.decode().ok_or_else(damaged)?);
        }
        Ok(())
    }

    /// Gives the next send of a node's process its tag, as the guest does.
    pub(crate) fn name(&mut self, (node, life): (NodeId, u32), id: SendId) {
        let sends = &mut self.nodes[node.0 as usize - 1].sends;
        self.ids.insert((node, life, *sends), id);
        self.tags.insert(id, (node, life, *sends));
        *sends += 1;
    }

    /// Notes a delivery. There is none if the message is not in flight to this node.
    pub(crate) fn deliver(&mut self, tag: Tag, to: (NodeId, u32), now: SimTime) -> Option<SendId> {
        let id = self.ids.remove(&tag)?;
        self.tags.remove(&id);
        let flight = self.in_flight.remove(&id).filter(|flight| flight.link.1 == to.0)?;
        if flight.receiver_life == Some(to.1) {
            self.longest_delay = self.longest_delay.max(Duration::from_nanos(now.since(flight.since)));
        }
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_may_lose_only_forgotten_writes_and_those_that_were_not_durable() {
        let recovers = |saved: &[u8]| {
            let mut log =
                RealLog { writes: (1..=5).map(|n| vec![n]).collect(), base: 0, durable: 4, forgotten: 1 };
            log.recover(&saved.iter().map(|n| vec![*n]).collect::<Vec<_>>()).is_ok()
        };
        assert!(recovers(&[1, 2, 3, 4, 5]) && recovers(&[2, 3, 4]));
        assert!(!recovers(&[1, 2, 3]) && !recovers(&[3, 4]) && !recovers(&[2, 4]) && !recovers(&[]));
    }
}
