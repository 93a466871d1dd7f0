//! Large groups of SWIM members, for experiments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::failure::swim::{Config, Event, Incarnation, Member, Message, Swim, Table, Timer};
use synod_sim::{Delay, Odds};

use crate::lean_driver::{LeanDriver, Monitor};

/// The delay of messages within a data centre.
pub(super) const DELAY: Delay = Delay::micros(200, 1_000);

/// Members that know each other, not yet started. They share one membership table.
pub(super) fn members(seed: u64, count: u64, config: &Config, loss: Odds) -> LeanDriver<Swim> {
    // Every member already knows the first incarnations of the others, so these are not gossiped.
    let first = Incarnation(1);
    let base: Arc<[Member]> =
        (1..=count).map(|node| Member { incarnation: first, ..Member::new(NodeId(node)) }).collect();
    let machines = (1..=count).map(|node| {
        let table = Table::new(base.clone());
        Swim::new(NodeId(node), config.clone(), table, Vec::new())
    });
    LeanDriver::new(seed, machines, DELAY, loss)
}

/// The threads of the implementation that Lifeguard was measured in: one probes, one gossips, one
/// compares tables. Suspicions time out by themselves.
pub(super) fn thread(timer: &Timer) -> Option<&'static str> {
    match timer {
        Timer::Period | Timer::Direct => Some("probe"),
        Timer::Gossip => Some("gossip"),
        Timer::Sync => Some("sync"),
        Timer::Nack(_) | Timer::Suspicion(_) | Timer::Forget(_) | Timer::Leave => None,
    }
}

/// Counts messages, and notes the first ping to each failed member.
#[derive(Debug, Default)]
pub(super) struct Pings {
    /// For each failed member, when it failed and when it was first pinged afterwards.
    pub wanted: BTreeMap<NodeId, (Duration, Option<Duration>)>,
    missing: usize,
    waits: bool,
    pub sent: u64,
    pub received: u64,
}

impl Pings {
    /// A monitor that ends the run when each of these members was pinged after its failure.
    pub fn of(failures: impl IntoIterator<Item = (NodeId, Duration)>) -> Self {
        let wanted: BTreeMap<_, _> = failures.into_iter().map(|(node, at)| (node, (at, None))).collect();
        Pings { missing: wanted.len(), waits: true, wanted, ..Pings::default() }
    }
}

impl Monitor<Swim> for Pings {
    fn sent(&mut self, now: Duration, _: NodeId, to: NodeId, message: &Message) {
        self.sent += 1;
        if matches!(message, Message::Ping { .. })
            && let Some((failed, first)) = self.wanted.get_mut(&to)
            && first.is_none()
            && now >= *failed
        {
            *first = Some(now);
            self.missing -= 1;
        }
    }

    fn received(&mut self, _: Duration, _: NodeId) {
        self.received += 1;
    }

    fn is_over(&self) -> bool {
        self.waits && self.missing == 0
    }
}

/// Reports of failed members.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The reports of members that the experiment disturbed, by other members.
    pub disturbed: BTreeMap<NodeId, Reported>,
    /// The number of reports of healthy members.
    pub false_positives: u64,
    /// The number of those by healthy members.
    pub false_positives_at_healthy: u64,
    /// The number of probes without an answer.
    pub unanswered: u64,
    /// If set, the run ends when each disturbed member was reported by this many others.
    pub enough: Option<u64>,
}

/// The reports of one member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reported {
    pub first: Option<Duration>,
    pub last: Option<Duration>,
    pub count: u64,
}

impl Failures {
    /// A monitor of a run in which these members are disturbed.
    pub fn of(disturbed: impl IntoIterator<Item = NodeId>) -> Self {
        let disturbed = disturbed.into_iter().map(|node| (node, Reported::default())).collect();
        Failures { disturbed, ..Failures::default() }
    }
}

impl Monitor<Swim> for Failures {
    fn told(&mut self, now: Duration, by: NodeId, event: &Event) {
        let Event::Failed(node) = event else { return };
        if let Some(reported) = self.disturbed.get_mut(node) {
            reported.first.get_or_insert(now);
            reported.last = Some(now);
            reported.count += 1;
        } else {
            self.false_positives += 1;
            self.false_positives_at_healthy += u64::from(!self.disturbed.contains_key(&by));
        }
    }

    fn noted(&mut self, _: Duration, _: NodeId, name: &'static str, value: u64) {
        if name == "swim probes without answer" {
            self.unanswered += value;
        }
    }

    fn is_over(&self) -> bool {
        self.enough.is_some_and(|enough| self.disturbed.values().all(|reported| reported.count >= enough))
    }
}
