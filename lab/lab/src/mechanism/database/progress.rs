//! [`ProgressJudge`]: a majority that is connected and has room answers within a bound.
//!
//! Every world must work again within a minute after its faults. A world with
//! [sizes](super::sizes) is also judged while its clients work, whenever it is *calm*: no fault but
//! a crash is active, a majority is up, and no alarm or full log refuses changes. A *round* of
//! probes then writes and reads at every member that is up, and repeats what is refused. Some
//! rounds write a value of the largest size.
//!
//! The bound of a round follows from the world's speeds. It is the sum of:
//! - the time until the bursts so far have passed the slowest link, disk and worker twice;
//! - the time for a snapshot of all of them, since a slow member may need one;
//! - the longest that anything waits before it is sent again;
//! - in the first round after a fault, the time for several elections.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::node::Command;
use synod_database::{Consistency, Query, VOTERS_MAX};
use synod_machine::NodeId;
use synod_sim::{Fault, FaultKind, Odds, Plan, Violation};
use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RangeRequest};

use super::bursts::padded;
use super::clients::ClientPool;
use super::nodes::Nodes;
use super::properties::LIVENESS;
use super::shards::Layout;
use super::sizes::Sizes;

/// A little more than the longest wait before an append or a proposal is sent again.
const RESEND_TIME: Duration = Duration::from_secs(6);
/// The time for several elections, and for a probe to give up on a request that got lost.
const ELECTION_TIME: Duration = Duration::from_secs(15);
/// Most messages that a fault has delayed arrive within this time after its end. The others take
/// up to 10 s, which [`ELECTION_TIME`] has to cover.
const AFTERMATH: Duration = Duration::from_secs(1);
/// The pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// One in this many rounds writes the largest value, and so does the one after the heal.
const LARGE_ROUNDS_BETWEEN: u64 = 4;

/// The judge of one run.
pub struct ProgressJudge {
    sizes: Sizes,
    nodes: u64,
    /// So many nodes are sure to be enough.
    up_min: usize,
    /// The beginning and the end of each fault.
    faults: Vec<(Duration, Duration)>,
    /// The time from a request for a piece of a snapshot to the next one, without its bytes.
    round_trip: Duration,
    /// The bytes of all large changes, and when they will have passed.
    bytes: usize,
    drained: Duration,
    /// The value of [`Bursts::bytes`](super::bursts::Bursts::bytes) at the last look.
    burst_bytes: usize,
    /// The nodes that were up at the last look, each with the number of its ended processes.
    up: BTreeMap<NodeId, u64>,
    /// Whether a round has ended since the last fault.
    has_settled: bool,
    round: Option<Round>,
    next_round: Duration,
    has_healed: bool,
    /// Whether the run must go on for a round after the heal.
    pub owes_round: bool,
    /// The number of rounds that ended within their bounds.
    pub rounds: u64,
}

struct Round {
    began: Duration,
    is_after_heal: bool,
    /// The client that probes each node.
    clients: BTreeMap<NodeId, usize>,
}

impl ProgressJudge {
    /// The judge of a plan, unless it loses messages or commands without a fault.
    pub fn new(plan: &Plan, sizes: Sizes) -> Option<ProgressJudge> {
        let needs_all = Layout::of(plan).is_some() || plan.nodes > VOTERS_MAX as u64;
        // A node that is down excuses only itself.
        let excuses_all = |fault: &&Fault| !matches!(fault.what, FaultKind::Crash(_) | FaultKind::Kill(_));
        let faults = plan.faults.faults.iter().filter(excuses_all);
        let end = |at, lasts: Option<Duration>| lasts.map_or(Duration::MAX, |lasts| at + lasts + AFTERMATH);
        (plan.network.loss == Odds::NEVER && plan.commands_lost.is_empty()).then(|| ProgressJudge {
            sizes,
            nodes: plan.nodes,
            up_min: if needs_all { plan.nodes } else { plan.nodes / 2 + 1 } as usize,
            faults: faults.map(|fault| (fault.at, end(fault.at, fault.lasts))).collect(),
            round_trip: (plan.network.delay.most() + plan.work.most()) * 2,
            bytes: 0,
            drained: Duration::ZERO,
            burst_bytes: 0,
            up: BTreeMap::new(),
            has_settled: false,
            round: None,
            next_round: Duration::ZERO,
            has_healed: false,
            owes_round: false,
            rounds: 0,
        })
    }

    /// All faults have ended.
    pub fn heal(&mut self) {
        self.faults.clear();
        (self.has_healed, self.owes_round, self.next_round) = (true, true, Duration::ZERO);
    }

    /// Looks at the world. Returns the clients of a new round, which must act next.
    pub fn look(&mut self, view: &dyn Nodes, pool: &mut ClientPool) -> Result<Vec<usize>, Violation> {
        let now = view.time();
        let burst_bytes = pool.bursts.as_ref().map_or(0, |bursts| bursts.bytes);
        self.add_load(now, burst_bytes - self.burst_bytes);
        self.burst_bytes = burst_bytes;
        let up = (1..=self.nodes).map(NodeId).filter(|node| view.node(*node).is_some());
        let up = up.map(|node| (node, pool.process_ends.get(&node).copied().unwrap_or(0))).collect();
        let has_changed = std::mem::replace(&mut self.up, up) != self.up;
        let is_calm = self.is_calm(view);
        if has_changed || !is_calm {
            self.has_settled = false;
            self.owes_round &= is_calm;
            let clients = self.round.take().into_iter().flat_map(|round| round.clients.into_values());
            clients.for_each(|client| pool.cancel_probes(client));
        }
        if let Some(round) = &self.round {
            if let Some((node, _)) = round.clients.iter().find(|(_, client)| pool.is_probing(**client)) {
                return self.check_bound(now, round.began, *node).map(|()| Vec::new());
            }
            self.owes_round &= !round.is_after_heal;
            (self.round, self.has_settled, self.next_round) = (None, true, now + PAUSE);
            self.rounds += 1;
        }
        let is_due = if self.has_healed { self.owes_round } else { now >= self.next_round };
        Ok(if is_calm && is_due { self.begin_round(now, pool) } else { Vec::new() })
    }

    fn is_calm(&self, view: &dyn Nodes) -> bool {
        let has_room = |node: &NodeId| {
            view.replica(*node).is_some_and(|replica| replica.cluster().alarms.is_empty())
                && view.node(*node).is_some_and(|group| !group.is_log_full())
        };
        self.up.len() >= self.up_min
            && self.up.keys().all(has_room)
            && !self.faults.iter().any(|(from, to)| (*from..*to).contains(&view.time()))
    }

    fn add_load(&mut self, now: Duration, bytes: usize) {
        if bytes > 0 {
            self.bytes += bytes;
            self.drained = self.drained.max(now) + self.sizes.time_through_all(2 * bytes);
        }
    }

    fn check_bound(&self, now: Duration, began: Duration, node: NodeId) -> Result<(), Violation> {
        let pieces = (self.bytes / self.sizes.scaled(1 << 20)) as u32;
        let snapshot = self.sizes.time_through_all(self.bytes) + self.round_trip * pieces;
        let elections = if self.has_settled { Duration::ZERO } else { ELECTION_TIME };
        let bound = self.drained.saturating_sub(began) + snapshot + RESEND_TIME + elections;
        if now <= began + bound {
            return Ok(());
        }
        let sentence = format!(
            "expected {node} to answer a write and a read within {bound:.1?}, since a majority is connected \
             and has room; found no success since {began:.1?}"
        );
        Err(Violation::new(LIVENESS, [node], sentence))
    }

    fn begin_round(&mut self, now: Duration, pool: &mut ClientPool) -> Vec<usize> {
        let is_large = self.has_healed || (self.rounds % LARGE_ROUNDS_BETWEEN == 1 && !self.sizes.are_true());
        let large_at = self.up.keys().copied().nth(self.rounds as usize % self.up.len()).filter(|_| is_large);
        self.add_load(now, large_at.map_or(0, |_| self.sizes.request_bytes));
        let add = |node: &NodeId| {
            let bytes = if large_at == Some(*node) { self.sizes.request_bytes } else { 0 };
            let key = Bytes::from(format!("probe/{node}"));
            let value = padded(format!("{now:?}"), bytes);
            let put = PutRequest { key: key.clone(), value, ..PutRequest::default() };
            let query = Query::Range(RangeRequest { range: KeyRange::key(key), ..RangeRequest::default() });
            let read = Command::Read { query, consistency: Consistency::Linearizable };
            (*node, pool.add_probes(*node, vec![Command::Propose(Change::Store(Operation::Put(put))), read]))
        };
        let clients: BTreeMap<NodeId, usize> = self.up.keys().map(add).collect();
        let indices = clients.values().copied().collect();
        self.round = Some(Round { began: now, is_after_heal: self.has_healed, clients });
        indices
    }
}
