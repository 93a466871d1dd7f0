//! The worlds and workloads that the hunts for several known bugs share.

use std::time::Duration;

use synod_machine::NodeId;
use synod_sim::{Delay, Fault, FaultKind, NetworkShape, Plan, Script, Stream, Swarm};

use crate::mechanism::database::incidents::has_outage;
use crate::mechanism::database::scenario::Scenario;
use crate::mechanism::database::sizes::{SCALE, Sizes};
use crate::mechanism::database::{Mix, RunConfig};

pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Three nodes, which are enough to disagree.
pub fn replicated(space: &mut Swarm) {
    space.nodes = vec![3];
}

/// Repeats one kind of fault at random nodes.
pub fn repeat_fault(plan: &mut Plan, between: Duration, lasts: Duration, what: impl Fn(NodeId) -> FaultKind) {
    let mut draw = Stream::named(plan.seed, "focus");
    let mut at = draw.duration(Duration::ZERO, between * 2);
    while at < plan.safety {
        let lasts = Some(draw.duration(lasts / 4, lasts * 2));
        plan.faults.faults.push(Fault { at, what: what(NodeId(draw.between(1, plan.nodes))), lasts });
        at += draw.duration(between / 4, between * 2);
    }
    plan.faults.faults.sort_by_key(|fault| fault.at);
}

/// A partition that isolates one node.
pub fn isolated(nodes: u64) -> impl Fn(NodeId) -> FaultKind {
    move |node| {
        let others = (1..=nodes).map(NodeId).filter(|other| *other != node).collect();
        FaultKind::Partition(vec![vec![node], others])
    }
}

/// Removes all other faults, and makes the world fast and the run long.
pub fn quiet(plan: &mut Plan) {
    plan.faults = Script::default();
    plan.network = NetworkShape::default();
    plan.disk.sync = Delay::micros(50, 300);
    (plan.work, plan.client) = (Delay::micros(5, 50), Delay::micros(50, 500));
    plan.safety = Duration::from_secs(15);
}

/// A quiet world with sizes, in which bursts wait for a leader now and then.
pub fn flooded(plan: &mut Plan) {
    quiet(plan);
    Sizes::impose(plan, SCALE);
    repeat_fault(plan, ms(3_000), ms(1_500), FaultKind::Pause);
}

/// Makes elections fast and frequent, and entries go out one at a time, so that logs differ.
pub fn contested(setting: &mut RunConfig) {
    let raft = &mut setting.shard.raft;
    (raft.pre_vote, raft.quiesce, raft.lease_drift_ppm) = (false, false, None);
    (raft.election_least, raft.election_most) = (ms(150), ms(300));
    (raft.heartbeat, raft.heartbeat_at_rest) = (ms(40), None);
    raft.suspicion = None;
    raft.append_bytes_max = 1;
    setting.load.think = ms(10);
}

/// Makes clients write and read all the time, at all nodes.
pub fn busy_readers(setting: &mut RunConfig) {
    let load = &mut setting.load;
    (load.clients, load.keys, load.batch_max) = (8, 4, 1);
    // The timeout is so short that no client waits long at an isolated node.
    (load.think, load.patience) = (ms(10), ms(100));
    load.mix = Mix { put: 30, read: 50, delete: 0, local_read: 0, lease: 0, ..load.mix };
}

/// Enables lease reads, which are safe up to this drift.
pub fn leased_reads(setting: &mut RunConfig, drift_ppm: u32) {
    let raft = &mut setting.shard.raft;
    (raft.check_quorum, raft.quiesce) = (true, false);
    raft.lease_drift_ppm = Some(drift_ppm);
    (raft.election_least, raft.election_most) = (ms(600), ms(700));
    (raft.heartbeat, raft.heartbeat_at_rest) = (ms(50), None);
    raft.suspicion = None;
    busy_readers(setting);
}

/// Makes logs so short that a node that was down for a moment needs a snapshot.
pub fn installing(setting: &mut RunConfig) {
    let raft = &mut setting.shard.raft;
    (raft.retained_entries_max, raft.retained_bytes_max, raft.catch_up_bytes_max) = (0, 1_000, 0);
    setting.persist_entries = 5;
    setting.load.think = ms(10);
}

/// A quiet world with the incidents of a scenario.
pub fn only(plan: &mut Plan, scenario: Scenario) {
    quiet(plan);
    plan.network.link_notice.get_or_insert(Delay::micros(200, 100_000));
    scenario.impose(plan);
}

/// Most disks are lost while one node after the other is cut off, so that logs differ.
pub fn outage(plan: &mut Plan) {
    while !has_outage(plan) || Scenario::drawn(plan) != Scenario::ForcedNewCluster {
        plan.workload = plan.workload.wrapping_add(1);
    }
    only(plan, Scenario::ForcedNewCluster);
    repeat_fault(plan, ms(700), ms(700), isolated(plan.nodes));
}

/// Members lose their data while one node after the other is cut off, so that logs differ.
pub fn losses_among_elections(plan: &mut Plan) {
    only(plan, Scenario::Replacement);
    repeat_fault(plan, ms(700), ms(700), isolated(plan.nodes));
}
