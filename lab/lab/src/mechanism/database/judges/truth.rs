//! [`TruthJudge`]: requests do not keep failing while every member says that it is healthy.
//!
//! A cluster counts as healthy while all members run, know the same leader, have all their data and
//! report no damage, no stall and no alarm. These are the signals from which a server makes its
//! probes. The judge only listens to the replies that clients get anyway.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use synod_database::node::{Refusal, Reply};
use synod_machine::NodeId;
use synod_sim::{Odds, Plan, Violation};

use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::properties::TRUTH;

/// Health has to follow the failures within this time.
const FAILING_MAX: Duration = Duration::from_secs(4);
/// A request may fail so long after the cause has ended, because it waits for its answer.
const AFTERMATH: Duration = Duration::from_secs(10);

/// The judge of one run.
pub struct TruthJudge {
    /// The times in which the plan's faults explain a timeout.
    faults: Vec<Range<Duration>>,
    /// The time since which no member has complained.
    healthy_since: Option<Duration>,
    /// The first request that has met damage since then.
    damage_met_at: Option<Duration>,
    /// For each member, the first timeout since then that no success has followed.
    timed_out_at: BTreeMap<NodeId, Duration>,
    /// The replies that came while the cluster was healthy.
    pub replies: u64,
}

impl TruthJudge {
    /// The judge of a plan. Timeouts count only if the world `is_quick`.
    pub fn new(plan: &Plan, is_quick: bool) -> TruthJudge {
        let mut faults = Vec::new();
        for fault in &plan.faults.faults {
            faults.push(fault.at..fault.lasts.map_or(Duration::MAX, |lasts| fault.at + lasts + AFTERMATH));
        }
        if !is_quick || plan.network.loss != Odds::NEVER || !plan.commands_lost.is_empty() {
            faults.push(Duration::ZERO..Duration::MAX);
        }
        TruthJudge {
            faults,
            healthy_since: None,
            damage_met_at: None,
            timed_out_at: BTreeMap::new(),
            replies: 0,
        }
    }

    /// Looks at all `members`.
    pub fn look(&mut self, view: &dyn Nodes, members: &[NodeId]) {
        let leader = members.first().and_then(|first| view.node(*first)?.leader());
        let has_leader = |node: &NodeId| view.node(*node).is_some_and(|it| it.leader() == leader);
        if leader.is_some() && members.iter().all(|node| has_leader(node) && !complains(view, *node)) {
            self.healthy_since.get_or_insert(view.time());
        } else {
            self.forgive();
        }
    }

    /// Looks at a node after its step. A repair may be over before the next look at all members.
    pub fn look_at(&mut self, view: &dyn Nodes, node: NodeId) {
        if self.healthy_since.is_some() && complains(view, node) {
            self.forgive();
        }
    }

    /// Ends the period of health.
    pub fn forgive(&mut self) {
        self.healthy_since = None;
        self.damage_met_at = None;
        self.timed_out_at.clear();
    }

    /// Judges a reply to a client. It `has_met_damage` if it only reports that.
    pub fn hear(
        &mut self,
        now: Duration,
        from: NodeId,
        reply: &Reply,
        has_met_damage: bool,
    ) -> Result<(), Violation> {
        let Some(healthy_since) = self.healthy_since else { return Ok(()) };
        self.replies += 1;
        let is_excused = now < healthy_since + AFTERMATH || self.faults.iter().any(|it| it.contains(&now));
        let failing_since = match reply {
            _ if has_met_damage => *self.damage_met_at.get_or_insert(now),
            Reply::Refused(Refusal::TimedOut { .. }) if !is_excused => {
                *self.timed_out_at.entry(from).or_insert(now)
            }
            Reply::Applied { .. } | Reply::Refused(Refusal::TimedOut { .. }) => {
                self.timed_out_at.remove(&from);
                return Ok(());
            }
            _ => return Ok(()),
        };
        if now - failing_since <= FAILING_MAX {
            return Ok(());
        }
        let sentence = format!(
            "requests have failed since {failing_since:?}, the last at {from} with {reply:?}, and every member has \
             said since {healthy_since:?} that it is healthy"
        );
        Err(Violation::new(TRUTH, [from], sentence))
    }
}

/// Whether the probes of a member would fail.
fn complains(view: &dyn Nodes, node: NodeId) -> bool {
    let Some((group, replica)) = view.node(node).zip(view.replica(node)) else { return true };
    group.is_recovering()
        || group.sheds_clients()
        || group.is_log_full()
        || replica.is_damaged()
        || !replica.cluster().alarms.is_empty()
}
