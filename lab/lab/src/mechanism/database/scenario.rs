//! [`Scenario`]: the incidents of a run beside the faults of its plan.
//!
//! A cluster survives only so many losses for good. So a world with incidents loses no disk by its
//! plan, and a plan marks its incidents in that way: its tolerance for lost nodes is 0.

use std::time::Duration;

use synod_database::VOTERS_MAX;
use synod_sim::{FaultKind, Plan, Stream};

/// The upper bits of the workload of a plan with shards. The layout follows them.
pub const SHARDS_MARK: u64 = 0x5a_4d5e;
/// The incidents of a run need this much time.
const LENGTH_MIN: Duration = Duration::from_secs(8);
/// One in this many worlds has users.
const WORLDS_BETWEEN: u64 = 4;

/// Whether the world of a plan has users.
pub fn has_users(plan: &Plan) -> bool {
    Stream::named(plan.workload, "users").below(WORLDS_BETWEEN) == 0
}

/// The kind of a world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// No incidents.
    Ordinary,
    /// One member after the other loses data, and repairs itself or is replaced.
    Replacement,
    /// A member is lost, and the operator requests the removal of healthy ones during elections.
    LostMember,
    /// One member is started as a new cluster.
    ForcedNewCluster,
    /// Most voters of a divided keyspace are lost, and one of the other members is forced.
    LostMajority,
    /// A majority is restored from a backup, and the other members keep running.
    Restore,
    /// Voters are lost one after the other, and observers take their votes.
    Takeover,
    /// The stores of running members are damaged, and repaired from the others.
    BitRot,
}

impl Scenario {
    /// The scenario of a plan.
    pub fn of(plan: &Plan) -> Scenario {
        match Scenario::drawn(plan) {
            _ if plan.tolerance.lost_max > 0 => Scenario::Ordinary,
            Scenario::ForcedNewCluster if has_shards(plan) => Scenario::LostMajority,
            drawn => drawn,
        }
    }

    /// The scenario that a hunt draws for a plan.
    pub fn drawn(plan: &Plan) -> Scenario {
        match Stream::named(plan.workload, "scenario").below(10) {
            0 | 1 if plan.nodes >= 3 => Scenario::Replacement,
            2 if plan.nodes >= 3 => Scenario::LostMember,
            3 => Scenario::ForcedNewCluster,
            4 => Scenario::Restore,
            5..=7 if plan.nodes > VOTERS_MAX as u64 => Scenario::Takeover,
            8 if plan.nodes >= 3 => Scenario::BitRot,
            _ => Scenario::Ordinary,
        }
    }

    /// Makes a plan one of this scenario, with another workload if necessary. A plan with too few
    /// nodes for it stays as it is.
    pub fn impose(self, plan: &mut Plan) {
        let nodes_min = if self == Scenario::Takeover { VOTERS_MAX as u64 + 1 } else { 3 };
        if self == Scenario::Ordinary || (plan.nodes < nodes_min && !self.ends_cluster()) {
            return;
        }
        while Scenario::drawn(plan) != self {
            plan.workload = plan.workload.wrapping_add(1);
        }
        (plan.tolerance.lost_max, plan.leave_dead) = (0, 0);
        plan.faults.faults.retain(|fault| !matches!(fault.what, FaultKind::Rot(_)));
        plan.safety = plan.safety.max(LENGTH_MIN);
    }

    /// Whether another cluster replaces the first.
    pub fn ends_cluster(self) -> bool {
        matches!(self, Scenario::ForcedNewCluster | Scenario::Restore)
    }
}

/// Whether the keyspace of a plan is divided.
pub fn has_shards(plan: &Plan) -> bool {
    plan.workload >> 40 == SHARDS_MARK
}
