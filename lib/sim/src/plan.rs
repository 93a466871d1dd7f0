//! [`Plan`]: the full description of a run. Together with the subject's code, it determines every
//! record.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::{Needs, NodeId};
use thiserror::Error;

use crate::fault::{FaultKind, Script};
use crate::{Delay, DiskShape, Odds};

/// Everything that determines a run, except the subject. [`crate::Swarm`] draws a plan from a seed;
/// tests write theirs out.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The seed of every random stream.
    pub seed: u64,
    /// The number of nodes, `n1` to `n<nodes>`.
    pub nodes: u64,
    /// The network.
    pub network: NetworkShape,
    /// The disks.
    pub disk: DiskShape,
    /// The errors of clocks.
    pub clock: ClockShape,
    /// How long a worker's jobs take.
    pub work: Delay,
    /// How long a command takes to reach its node, and a reply its client.
    pub client: Delay,
    /// The seed of the subject's workload and configuration.
    pub workload: u64,
    /// Client commands that are lost, by number in the order sent, from 1. Shrinking uses this to
    /// leave out commands that a violation does not need.
    pub commands_lost: BTreeSet<u64>,
    /// The faults.
    pub faults: Script,
    /// Length of the first phase, in which faults happen.
    pub safety: Duration,
    /// Length of the second phase, without faults, within which the system must make progress. Zero
    /// skips it.
    pub heal: Duration,
    /// How many nodes stay down in the second phase; always less than half of the cluster.
    pub leave_dead: u64,
    /// The faults that the mechanism claims to survive.
    pub tolerance: Tolerance,
    /// A run with more records violates `bounded work`.
    pub records_max: u64,
    /// Run even if the world breaks an assumption of the mechanism. The result lists those that are
    /// broken.
    pub break_assumptions: bool,
    /// Bugs of the simulated driver, to prove that the checks find them.
    pub sabotage: Sabotage,
}

impl Plan {
    /// Ten simulated seconds without faults, on a fast network.
    pub fn calm(seed: u64, nodes: u64) -> Self {
        Plan {
            seed,
            nodes,
            network: NetworkShape::default(),
            disk: DiskShape::default(),
            clock: ClockShape::default(),
            work: Delay::micros(10, 200),
            client: Delay::micros(100, 500),
            workload: seed,
            commands_lost: BTreeSet::new(),
            faults: Script::default(),
            safety: Duration::from_secs(10),
            heal: Duration::ZERO,
            leave_dead: 0,
            tolerance: Tolerance::default(),
            records_max: 20_000_000,
            break_assumptions: false,
            sabotage: Sabotage::default(),
        }
    }

    /// The needs that this plan breaks, one sentence each.
    pub fn broken(&self, needs: Needs) -> Vec<String> {
        let mut broken = Vec::new();
        let mut refuse = |sentence: &str| broken.push(sentence.to_owned());
        let network = &self.network;
        if needs.fifo {
            if !network.fifo {
                refuse("needs fifo: the network reorders");
            }
            if network.duplication != Odds::NEVER {
                refuse("needs fifo: the network duplicates, and a copy arrives out of its turn");
            }
        }
        if needs.reliable {
            if network.loss != Odds::NEVER || network.duplication != Odds::NEVER {
                refuse("needs reliable: the network loses or duplicates");
            }
            if network.queue_bytes_max.is_some() {
                refuse("needs reliable: full queues drop");
            }
            self.refuse_faults(&mut refuse, "needs reliable", |what| {
                matches!(
                    what,
                    FaultKind::Partition(_)
                        | FaultKind::Flap { .. }
                        | FaultKind::Block { .. }
                        | FaultKind::Lose { .. }
                        | FaultKind::Reset(..)
                        | FaultKind::Drop { .. }
                )
            });
        }
        if needs.bounded_delay {
            match network.delay_bound {
                None => refuse("needs bounded_delay: the network states no bound"),
                Some(bound) if network.delay.most() > bound => {
                    refuse("needs bounded_delay: delays exceed the network's stated bound");
                }
                Some(_) => {}
            }
            if network.bytes_per_second.is_some() {
                refuse("needs bounded_delay: a message may wait for bandwidth without bound");
            }
            self.refuse_faults(&mut refuse, "needs bounded_delay", |what| {
                matches!(what, FaultKind::Pause(_) | FaultKind::Slow { .. })
            });
        }
        self.check_local_needs(needs, &mut refuse);
        broken
    }

    fn check_local_needs(&self, needs: Needs, refuse: &mut impl FnMut(&str)) {
        if needs.bounded_drift {
            let bound = self.clock.drift_ppm_bound;
            if self.clock.drift_ppm_max > bound {
                refuse("needs bounded_drift: clocks drift past the stated bound");
            }
            self.refuse_faults(
                refuse,
                "needs bounded_drift",
                |what| matches!(what, FaultKind::Drift { ppm, .. } if ppm.unsigned_abs() > bound),
            );
        }
        if needs.stable_storage {
            let wipes = self.tolerance.wipes_max;
            self.refuse_faults(refuse, "needs stable_storage", |what| {
                matches!(what, FaultKind::Wipe(_)) && wipes == 0
            });
        }
        if needs.wall_clock {
            if self.clock.wall_offset_max > self.clock.wall_error {
                refuse("needs wall_clock: wall clocks are further off than their stated error");
            }
            self.refuse_faults(refuse, "needs wall_clock", |what| matches!(what, FaultKind::Jump { .. }));
        }
    }

    fn refuse_faults(&self, refuse: &mut impl FnMut(&str), need: &str, breaks: impl Fn(&FaultKind) -> bool) {
        if let Some(fault) = self.faults.faults.iter().find(|fault| breaks(&fault.what)) {
            refuse(&format!("{need}: the fault `{fault}` breaks it"));
        }
    }

    /// Checks the number of nodes, and that every node a fault names exists.
    pub(crate) fn check(&self) -> Result<(), PlanError> {
        if self.nodes == 0 || self.nodes > NODES_MAX {
            return Err(PlanError::Nodes(self.nodes));
        }
        for fault in &self.faults.faults {
            let unknown = fault.what.nodes().into_iter().find(|node| node.0 == 0 || node.0 > self.nodes);
            if let Some(node) = unknown {
                return Err(PlanError::UnknownNode { fault: fault.to_string(), node });
            }
        }
        Ok(())
    }
}

/// The most nodes of a world.
pub const NODES_MAX: u64 = 1_024;

/// A plan that cannot be run.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PlanError {
    /// Too few or too many nodes.
    #[error("a world has 1 to {NODES_MAX} nodes, found {0}")]
    Nodes(u64),
    /// A fault names a node that does not exist.
    #[error("the fault `{fault}` names {node}, which is not in this world")]
    UnknownNode {
        /// The fault as text.
        fault: String,
        /// The node.
        node: NodeId,
    },
    /// The plan breaks assumptions of the mechanism without [`Plan::break_assumptions`].
    #[error("the world breaks what the mechanism needs: {}", .0.join("; "))]
    Needs(Vec<String>),
}

/// The network. All links behave the same, apart from faults.
#[derive(Clone, Debug, PartialEq)]
pub struct NetworkShape {
    /// The delay of a message.
    pub delay: Delay,
    /// The probability that a message is lost.
    pub loss: Odds,
    /// The probability that a message is delivered twice.
    pub duplication: Odds,
    /// Messages of a link arrive in the order in which they were sent.
    pub fifo: bool,
    /// The bytes that can be in flight on a link; messages beyond it are dropped. `None`:
    /// unbounded.
    pub queue_bytes_max: Option<usize>,
    /// Bandwidth of a link. `None`: unbounded.
    pub bytes_per_second: Option<u64>,
    /// How long it takes until a node learns that a connection came up or went down. `None`: it
    /// never does.
    pub link_notice: Option<Delay>,
    /// The stated bound on delays, for mechanisms that need one.
    pub delay_bound: Option<Duration>,
}

impl Default for NetworkShape {
    /// A network within a data centre, which may reorder messages but loses none.
    fn default() -> Self {
        NetworkShape {
            delay: Delay::micros(200, 1_000),
            loss: Odds::NEVER,
            duplication: Odds::NEVER,
            fifo: false,
            queue_bytes_max: None,
            bytes_per_second: None,
            link_notice: Some(Delay::micros(500, 20_000)),
            delay_bound: Some(Duration::from_millis(1)),
        }
    }
}

/// The errors of clocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockShape {
    /// The most by which a monotonic clock runs fast or slow, in parts per million. Each node's
    /// rate is drawn.
    pub drift_ppm_max: u32,
    /// The stated bound on drift, for mechanisms that need one.
    pub drift_ppm_bound: u32,
    /// The largest offset of a wall clock. Each node's offset is drawn.
    pub wall_offset_max: Duration,
    /// The error bound stated with every wall-clock reading.
    pub wall_error: Duration,
}

impl Default for ClockShape {
    /// Clocks of machines that run NTP.
    fn default() -> Self {
        ClockShape {
            drift_ppm_max: 100,
            drift_ppm_bound: 500,
            wall_offset_max: Duration::from_millis(5),
            wall_error: Duration::from_millis(10),
        }
    }
}

/// The faults that a mechanism claims to survive beyond crashes. Faults stay within it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tolerance {
    /// Nodes that may return with an empty disk after a wipe. 0: a wiped node never returns.
    pub wipes_max: u64,
    /// Nodes that may be lost for good, by corrupted or wiped disks; always less than half of the
    /// cluster.
    pub lost_max: u64,
}

/// Planted bugs of the simulated driver, for tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sabotage {
    /// Held sends and replies leave before their ticket is durable.
    pub leak_held_effects: bool,
    /// The log accepts torn records.
    pub accept_torn_tail: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broken(change: impl FnOnce(&mut Plan), needs: Needs) -> bool {
        let mut plan = Plan::calm(1, 3);
        plan.network.fifo = true;
        assert_eq!(plan.broken(needs), Vec::<String>::new(), "the calm world meets every need");
        change(&mut plan);
        !plan.broken(needs).is_empty()
    }

    fn fault(plan: &mut Plan, line: &str) {
        plan.faults = line.parse().expect("a fault");
    }

    #[test]
    fn each_need_is_checked() {
        let fifo = Needs { fifo: true, ..Needs::default() };
        assert!(broken(|plan| plan.network.fifo = false, fifo));
        assert!(broken(|plan| plan.network.duplication = Odds::percent(1), fifo));
        let reliable = Needs { reliable: true, ..Needs::default() };
        assert!(broken(|plan| plan.network.loss = Odds::percent(1), reliable));
        assert!(broken(|plan| plan.network.queue_bytes_max = Some(1), reliable));
        assert!(broken(|plan| fault(plan, "at 1s partition n1 | n2"), reliable));
        let bounded = Needs { bounded_delay: true, ..Needs::default() };
        assert!(broken(|plan| plan.network.delay = Delay::micros(1, 2_000), bounded));
        assert!(broken(|plan| plan.network.delay_bound = None, bounded));
        assert!(broken(|plan| fault(plan, "at 1s pause n1 for 1s"), bounded));
        let drift = Needs { bounded_drift: true, ..Needs::default() };
        assert!(broken(|plan| plan.clock.drift_ppm_max = 501, drift));
        assert!(broken(|plan| fault(plan, "at 1s drift n1 -501ppm"), drift));
        let stable = Needs { stable_storage: true, ..Needs::default() };
        assert!(broken(|plan| fault(plan, "at 1s wipe n1"), stable));
        let wall = Needs { wall_clock: true, ..Needs::default() };
        assert!(broken(|plan| plan.clock.wall_offset_max = Duration::from_secs(1), wall));
        assert!(broken(|plan| fault(plan, "at 1s jump n1 +1s"), wall));
    }
}
