//! What the entries of primary-backup and chain replication have in common.

use synod_machine::{Machine, NodeId};
use synod_protocols::replication::view_service::{Arrangement, Config, Node};
use synod_sim::{Delay, Plan, Swarm, Tolerance};

use super::servers::{Servers, Workload};
use crate::entry::*;

pub(super) const SURVIVES: &[&str] = &[
    "messages lost, repeated, late and out of order; partitions of any kind",
    "crashes and power losses of any nodes at any time; with f + 1 servers, f may stay away",
    "a view service that is down for a while: clients wait meanwhile",
];

parameters! {
    /// The view service n1 and the servers; a hunt draws 3 to 5 if it is not set.
    pub(super) const NODES = integer("nodes", 4, 2..=64);
    /// Clients, each with one request at a time.
    pub(super) const CLIENTS = integer("clients", 3, 1..=60);
    /// Registers that clients read and write.
    pub(super) const KEYS = integer("keys", 2, 1..=26);
    /// How long a client pauses between requests, at most.
    pub(super) const THINK = duration("think", ms(30), ms(0)..=secs(10));
    /// Whether a server stops answering when the view service has not renewed its lease.
    pub(super) const LEASE = switch("lease", true);
    /// The delay of a message (T), for the cost formulas.
    pub(super) const DELAY = duration("delay", ms(1), micros(1)..=secs(1));
}

pub(super) fn subject(
    arrangement: Arrangement,
    plan: &Plan,
    settings: &Settings,
) -> EnsembleSubject<Servers> {
    let mut config = Config::new(arrangement, (2..=plan.nodes).map(NodeId));
    if !settings.switch("lease") {
        config.lease = None;
    }
    // In every other run, logs are so short that servers get all registers, and checkpoints replace
    // records.
    if plan.workload.is_multiple_of(2) {
        (config.retained_max, config.records_max) = (5, 20);
    }
    let workload = Workload {
        clients: settings.integer("clients"),
        keys: settings.integer("keys"),
        think: settings.duration("think"),
    };
    EnsembleSubject::new(Servers::new(config, workload))
}

/// All nodes return, because neither the view service nor the last server of a view can be
/// replaced.
pub(super) fn space(settings: &Settings) -> Swarm {
    Swarm {
        needs: Node::NEEDS,
        nodes: settings.sizes(&[3, 4, 5]),
        safety: (secs(2), secs(10)),
        tolerance: Tolerance { wipes_max: 0, lost_max: 0 },
        without: vec!["wipe", "rot"],
        ..Swarm::default()
    }
}

pub(super) fn shape(plan: &mut Plan) {
    plan.leave_dead = 0;
}

pub(super) fn stage(plan: &mut Plan) {
    plan.safety = ms(60);
}

properties! {
    /// Each register behaves like a single copy: every operation takes effect at one instant
    /// between its invocation and its return.
    pub(super) const LINEARIZABILITY = new("linearizability", "Herlihy and Wing 1990");
    /// An acknowledged write stays in the log, at the position given in its acknowledgement.
    pub(super) const NO_LOST_WRITE = new("no lost write", "Alsberg and Day 1976");
    /// Every update of a server is also at its upstream neighbour.
    pub(super) const UPDATE_PROPAGATION = new("update propagation", "van Renesse and Schneider 2004, section 3");
    /// When faults pause, clients are answered, and every server comes back into the view.
    pub(super) const LIVENESS = new("liveness", "Budhiraja, Marzullo, Schneider, Toueg 1993");
}

/// A plan in which one of the first view's three servers reaches its clients, but no other node.
fn cut_off(plan: &mut Plan, server: u64) {
    let others: Vec<String> = (1..=4).filter(|node| *node != server).map(|node| format!("n{node}")).collect();
    let fault = format!("at 0.3s partition n{server} | {} for 2s", others.join(" "));
    plan.faults = fault.parse().expect("a fault line");
    plan.safety = ms(2_500);
    plan.network.delay = Delay::micros(200, 2_000);
    plan.network.delay_bound = Some(plan.network.delay.most());
}

fn cut_off_primary(plan: &mut Plan) {
    cut_off(plan, 2);
}

fn cut_off_tail(plan: &mut Plan) {
    cut_off(plan, 4);
}

fn slow_clock(plan: &mut Plan, server: u64) {
    let drift = format!("at 0.2s drift n{server} -900000ppm").parse::<synod_sim::Script>();
    plan.faults.faults.splice(0..0, drift.expect("a fault line").faults);
}

fn slow_primary(plan: &mut Plan) {
    cut_off_primary(plan);
    slow_clock(plan, 2);
}

fn slow_tail(plan: &mut Plan) {
    cut_off_tail(plan);
    slow_clock(plan, 4);
}

fn three_servers(space: &mut Swarm) {
    space.nodes = vec![4];
}

/// All servers lose their disks, one after the other, and return with the same names.
fn forget(plan: &mut Plan) {
    plan.tolerance.wipes_max = plan.nodes;
    let lines = (2..=plan.nodes).map(|node| format!("at {:.1}s wipe n{node} for 0.05s", node as f64 / 5.0));
    plan.faults = lines.collect::<Vec<_>>().join("\n").parse().expect("fault lines");
    plan.safety = plan.safety.max(secs(2));
}

/// The view service loses its disk and never returns; later a server is away for a while.
fn lose_service(plan: &mut Plan) {
    plan.tolerance.lost_max = 1;
    plan.faults = "at 0.5s wipe n1\nat 0.8s crash n2 for 0.1s".parse().expect("fault lines");
}

pub(super) const FORGOTTEN_LOGS: Weakness = Weakness {
    name: "forgotten-logs",
    sentence: "Servers lose their disks and come back under their names. The empty log of a view's first server replaces the other logs.",
    origin: Origin::Need("stable_storage"),
    violates: &["linearizability", "no lost write", "update propagation"],
    plan: forget,
    ..Weakness::EMPTY
};
pub(super) const VIEW_SERVICE_LOST: Weakness = Weakness {
    name: "view-service-lost",
    sentence: "The view service is gone for good. It is a single point of failure: views stop changing, and all leases end.",
    origin: Origin::Need("stable_storage"),
    violates: &["liveness"],
    space: three_servers,
    plan: lose_service,
    ..Weakness::EMPTY
};
pub(super) const TWO_PRIMARIES: Weakness = Weakness {
    name: "no-lease",
    sentence: "A primary that is cut off goes on to answer reads, while another one has taken over.",
    origin: Origin::Known("a view service without leases: both sides of a partition serve clients"),
    violates: &["one primary", "linearizability"],
    settings: &[("lease", "false")],
    space: three_servers,
    plan: cut_off_primary,
};
pub(super) const SLOW_PRIMARY: Weakness = Weakness {
    name: "slow-clock",
    sentence: "The primary's clock runs at a tenth of its speed. When it is cut off its lease does not end in time.",
    origin: Origin::Need("bounded_drift"),
    violates: &["one primary", "linearizability"],
    space: three_servers,
    plan: slow_primary,
    ..Weakness::EMPTY
};
pub(super) const TWO_TAILS: Weakness = Weakness {
    name: "no-lease",
    sentence: "A tail that is cut off goes on to answer reads, while another one has taken over.",
    origin: Origin::Known(
        "van Renesse and Schneider 2004 assume fail-stop servers: a server that is left out has stopped",
    ),
    violates: &["one tail", "linearizability"],
    settings: &[("lease", "false")],
    space: three_servers,
    plan: cut_off_tail,
};
pub(super) const SLOW_TAIL: Weakness = Weakness {
    name: "slow-clock",
    sentence: "The tail's clock runs at a tenth of its speed. When it is cut off its lease does not end in time.",
    origin: Origin::Need("bounded_drift"),
    violates: &["one tail", "linearizability"],
    space: three_servers,
    plan: slow_tail,
    ..Weakness::EMPTY
};
