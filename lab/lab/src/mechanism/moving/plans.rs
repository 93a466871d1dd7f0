//! The plans of a hunt.

use synod_database::node::Node;
use synod_machine::Machine;
use synod_sim::{Delay, Plan, Stream, Swarm, Tolerance};

use crate::entry::secs;

pub const SIZES: &[u64] = &[1, 3, 3, 3, 3, 5];

pub fn space(nodes: Vec<u64>) -> Swarm {
    Swarm {
        needs: Node::NEEDS,
        nodes,
        safety: (secs(5), secs(20)),
        heal: secs(120),
        tolerance: Tolerance { wipes_max: 0, lost_max: 0 },
        ..Swarm::default()
    }
}

pub fn shape(plan: &mut Plan) {
    // The commands come from the node's own process.
    plan.client = Delay::micros(10, 200);
    // Without notices, members never learn that the others can read the entries of a move.
    plan.network.link_notice.get_or_insert(Delay::micros(200, 100_000));
    // Under all faults of a plan, few moves would get as far as a return.
    let mut draw = Stream::named(plan.workload, "share of faults");
    let quarters = *draw.pick(&[0, 1, 1, 1, 2, 4]);
    plan.faults.faults.retain(|_| draw.below(4) < quarters);
    // A single node has no links.
    plan.faults.faults.retain(|fault| plan.nodes > 1 || fault.what.node().is_some());
    if quarters == 0 {
        let calm = Plan::calm(plan.seed, plan.nodes);
        (plan.network, plan.disk, plan.work, plan.leave_dead) = (calm.network, calm.disk, calm.work, 0);
    }
}
