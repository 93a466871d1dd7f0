//! The common parts of the entries of primary-backup and chain replication.

use synod_machine::Machine;
use synod_protocols::replication::view_service::keyed::Node;
use synod_sim::{Delay, DiskShape, NetworkShape, Plan, Swarm, Tolerance};

use crate::entry::*;
use crate::mechanism::shorthand::*;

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

/// Implements [`Mechanism`] for an entry whose parameters choose the arrangement of the servers.
macro_rules! mechanism {
    ($entry:ident, $about:ident) => {
        impl Mechanism for $entry {
            type Subject = EnsembleSubject<super::servers::Servers>;

            const ABOUT: &'static About = &$about;
            const CARD: &'static Card = &CARD;

            fn subject(&self, plan: &synod_sim::Plan, settings: &Settings) -> Self::Subject {
                EnsembleSubject::portable(super::servers::Servers::of(plan, settings))
            }

            fn client_history(
                subject: &mut Self::Subject,
            ) -> Result<&mut crate::client_history::ClientHistory, &'static str> {
                subject.ensemble_mut().checked_history()
            }

            fn space(&self, settings: &Settings) -> synod_sim::Swarm {
                shared::space(settings)
            }

            fn shape(&self, plan: &mut synod_sim::Plan, _: &Settings) {
                shared::shape(plan);
            }

            fn stage(&self, plan: &mut synod_sim::Plan, _: &Settings) {
                plan.network = synod_sim::NetworkShape::default();
                plan.safety = ms(60);
            }
        }
    };
}
pub(super) use mechanism;

/// All nodes return, because neither the view service nor the last server of a view can be
/// replaced.
pub(super) fn space(settings: &Settings) -> Swarm {
    Swarm {
        needs: <Node>::NEEDS,
        nodes: settings.sizes(&[3, 4, 5]),
        safety: (secs(2), secs(10)),
        tolerance: Tolerance { wipes_max: 0, lost_max: 0 },
        without: vec!["wipe", "rot"],
        ..Swarm::default()
    }
}

/// In a fifth of the runs the servers are far apart. A round trip between them is then longer than
/// the pause between two writes, so a server that joins is never level with one that is alone.
pub(super) fn shape(plan: &mut Plan) {
    plan.leave_dead = 0;
    if plan.workload % 5 == 4 {
        set_delay(plan, Delay::micros(60_000, 90_000));
    }
}

properties! {
    /// Each register behaves like a single copy: every operation takes effect at one instant
    /// between its invocation and its return.
    pub(super) const LINEARIZABILITY = new("linearizability", "Herlihy and Wing 1990");
    /// An acknowledged write stays in the log, at the position given in its acknowledgement.
    pub(super) const NO_LOST_WRITE = new("no lost write", "Alsberg and Day 1976");
    /// Every update of a server is also at its upstream neighbour.
    pub(super) const UPDATE_PROPAGATION = new("update propagation", "van Renesse and Schneider 2004, section 3");
    /// When faults pause, clients are answered, and every server comes back into the view while
    /// the writes go on.
    pub(super) const LIVENESS = new("liveness", "Budhiraja, Marzullo, Schneider, Toueg 1993");
}

/// A plan in which one of the first view's three servers reaches its clients, but no other node.
pub(super) fn cut_off(plan: &mut Plan, server: u64) {
    let others: Vec<String> = (1..=4).filter(|node| *node != server).map(|node| format!("n{node}")).collect();
    let fault = format!("at 0.3s partition n{server} | {} for 2s", others.join(" "));
    set_faults(plan, &fault);
    plan.safety = ms(2_500);
    plan.network = NetworkShape::default();
    set_delay(plan, Delay::micros(200, 2_000));
}

/// The same, and the server's clock runs at a tenth of its speed.
pub(super) fn cut_off_with_slow_clock(plan: &mut Plan, server: u64) {
    cut_off(plan, server);
    let drift = format!("at 0.2s drift n{server} -900000ppm").parse::<synod_sim::Script>();
    plan.faults.faults.splice(0..0, drift.expect("a fault line").faults);
}

/// A plan in which the first primary fails while its updates are slow.
pub(super) fn crash_primary(plan: &mut Plan) {
    set_faults(plan, "at 0.08s crash n2");
    (plan.network, plan.disk) = (NetworkShape::default(), DiskShape::default());
    plan.client = Delay::Constant(micros(200));
    set_delay(plan, Delay::Constant(ms(10)));
}

pub(super) fn three_servers(space: &mut Swarm) {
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
    plan.network = NetworkShape::default();
    set_faults(plan, "at 0.5s wipe n1\nat 0.8s crash n2 for 0.1s");
}

pub(super) const FORGOTTEN_LOGS: Weakness = Weakness::need(
    "forgotten-logs",
    "stable_storage",
    &["linearizability", "no lost write", "update propagation"],
)
.sentence("A server loses its disk and keeps its place in the view, without the updates that the others rely on it to have.")
.plan(forget);

pub(super) const VIEW_SERVICE_LOST: Weakness =
    Weakness::need("view-service-lost", "stable_storage", &["liveness"])
        .sentence("The view service is lost for good, so views stop changing and all leases end.")
        .space(three_servers)
        .plan(lose_service);
