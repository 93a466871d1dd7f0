//! [`Setup`]: the settings of a test, and the plan that a seed draws from them.

use std::time::Duration;

use serde_json::Value;
use synod_check::model::Model;
use synod_machine::NodeId;
use synod_sim::{Delay, Fault, FaultKind, Odds, Plan, Stream};

use crate::message::Names;
use crate::workload::Workload;

/// The most nodes. Each has two processes and three pipes.
pub const NODES_MAX: u64 = 100;
/// The most steps of a simulated run, and of one in real time.
const SIMULATED_STEPS_MAX: u64 = 200_000;
const REAL_STEPS_MAX: u64 = 100_000_000;
/// The kinds of faults.
pub const FAULTS: [&str; 7] = ["partition", "lose", "duplicate", "slow", "pause", "crash", "jump"];
/// The shapes of the neighbourhoods that the workload `broadcast` suggests.
pub const TOPOLOGIES: [&str; 7] = ["grid", "line", "total", "tree", "tree2", "tree3", "tree4"];

/// The settings of a test.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The requests and the properties.
    pub workload: &'static Workload,
    /// Whether time is simulated.
    pub is_simulated: bool,
    /// The number of nodes.
    pub nodes: u64,
    /// Whether their names begin with `n0`.
    pub has_zero: bool,
    /// The number of clients, each of which has one request at a time.
    pub clients: u64,
    /// The mean time between two requests of all clients.
    pub gap: Duration,
    /// The time with requests and faults.
    pub length: Duration,
    /// The delay of a message between nodes.
    pub latency: Delay,
    /// The kinds of [`FAULTS`] that are drawn.
    pub faults: Vec<String>,
    /// Further faults.
    pub script: Vec<Fault>,
    /// The mean time between two faults of a kind, and their mean length.
    pub interval: Duration,
    /// The time between the end of the faults and the last reads.
    pub recovery: Duration,
    /// The time after which a client gives up.
    pub timeout: Duration,
    /// The share of requests that must succeed.
    pub availability: f64,
    /// One of [`TOPOLOGIES`].
    pub topology: String,
    /// The models of transactions. None stands for read uncommitted.
    pub models: Vec<Model>,
    /// The number of keys in use at a time, for transactions and logs.
    pub keys: u64,
    /// The writes after which such a key is replaced.
    pub writes_per_key: u64,
    /// The most operations of a transaction.
    pub transaction_length: u64,
    /// Whether the nodes may use Maelstrom's services.
    pub has_services: bool,
    /// Whether a minority of the nodes may stay down when the faults end.
    pub leaves_dead: bool,
    /// Whether the nodes must send nothing in the second half of the recovery.
    pub must_rest: bool,
}

impl Setup {
    /// The usual settings, which in real time are Maelstrom's.
    pub fn new(workload: &'static Workload, is_simulated: bool, nodes: u64) -> Setup {
        let millis = |simulated, real| Duration::from_millis(if is_simulated { simulated } else { real });
        Setup {
            workload,
            is_simulated,
            nodes,
            has_zero: false,
            clients: nodes * workload.clients_per_node,
            gap: millis(20, 200),
            length: millis(2_000, 10_000),
            latency: if is_simulated {
                Delay::micros(1_000, 10_000)
            } else {
                Delay::Constant(Duration::ZERO)
            },
            faults: FAULTS.iter().filter(|_| is_simulated).map(|kind| (*kind).to_owned()).collect(),
            script: Vec::new(),
            interval: millis(300, 10_000),
            recovery: millis(2_000, 10_000),
            timeout: millis(500, workload.timeout_millis),
            availability: 0.0,
            topology: TOPOLOGIES[0].to_owned(),
            models: vec![Model::StrictSerializable],
            keys: 4,
            writes_per_key: 16,
            transaction_length: 4,
            has_services: true,
            leaves_dead: false,
            must_rest: false,
        }
    }

    /// Refuses what does not fit the kind of time.
    pub fn check(&self) -> Result<(), String> {
        if self.is_simulated && self.clients == 0 {
            return Err("a test in simulated time needs requests; give a rate above 0".to_owned());
        }
        let needs_simulation =
            ["jump", "drift", "crash-at-sync", "fail-sync", "fill", "stall", "rot", "wipe"];
        let mut kinds =
            self.faults.iter().map(String::as_str).chain(self.script.iter().map(|fault| fault.what.name()));
        let refused = kinds.find(|kind| !self.is_simulated && needs_simulation.contains(kind));
        refused.map_or(Ok(()), |kind| {
            Err(format!("the fault {kind} needs simulated time, but this node runs in real time"))
        })
    }

    /// The plan of a seed. A simulated run has some of the kinds of faults, and a real one has all.
    pub fn plan(&self, seed: u64) -> Plan {
        let (mut plan, mut draw) = (Plan::calm(seed, self.nodes), Stream::named(seed, "faults"));
        plan.network.delay = self.latency.clone();
        plan.network.link_notice = None;
        plan.disk.sync = Delay::micros(1_000, 5_000);
        plan.safety = self.length;
        plan.heal = self.recovery + (3 * self.timeout).max(Duration::from_secs(4));
        plan.leave_dead = if self.leaves_dead { draw.between(0, self.nodes / 2) } else { 0 };
        plan.records_max = if self.is_simulated { SIMULATED_STEPS_MAX } else { REAL_STEPS_MAX };
        if !self.is_simulated {
            plan.client = Delay::Constant(Duration::ZERO);
        }
        let certain = draw.below(self.faults.len().max(1) as u64) as usize;
        for (index, kind) in self.faults.iter().enumerate() {
            if index == certain || !self.is_simulated || draw.below(2) == 0 {
                self.add_faults(kind, &mut plan, &mut Stream::named(seed, kind));
            }
        }
        plan.faults.faults.extend_from_slice(&self.script);
        plan.faults.faults.sort_by_key(|fault| fault.at);
        plan
    }

    fn add_faults(&self, kind: &str, plan: &mut Plan, draw: &mut Stream) {
        let share = Odds::percent(draw.between(2, 20) as u32);
        match kind {
            "lose" => return plan.network.loss = share,
            "duplicate" => return plan.network.duplication = share,
            "partition" | "slow" if self.nodes == 1 => return,
            _ => {}
        }
        let (least, most) = (Duration::from_millis(1), (2 * self.interval).max(Duration::from_millis(1)));
        let mut at = synod_sim::ALL_STARTED + draw.duration(Duration::ZERO, most.min(self.length / 2));
        while at < self.length {
            let mut nodes: Vec<NodeId> = (1..=self.nodes).map(NodeId).collect();
            draw.shuffle(&mut nodes);
            let (node, mut lasts) = (nodes[0], draw.duration(least, most));
            let faults = match kind {
                "partition" => {
                    let mut minority: Vec<_> =
                        nodes.drain(..draw.between(1, self.nodes / 2) as usize).collect();
                    [&mut minority, &mut nodes].into_iter().for_each(|group| group.sort_unstable());
                    vec![FaultKind::Partition(vec![minority, nodes])]
                }
                "slow" => {
                    vec![FaultKind::Slow { from: node, to: nodes[1], factor: draw.between(5, 50) as u32 }]
                }
                "pause" => vec![FaultKind::Pause(node)],
                "jump" => vec![FaultKind::Jump { node, back: draw.below(2) == 0, by: 10 * lasts }],
                _ if !self.is_simulated => vec![FaultKind::Kill(node)],
                _ => {
                    // A node that is back at once meets the messages of its last life.
                    lasts /= *draw.pick(&[1, 10, 100]);
                    nodes.truncate(*draw.pick(&[1, 1, 2, nodes.len()]));
                    let kinds = [FaultKind::Crash, FaultKind::CrashAtSync];
                    nodes.into_iter().map(*draw.pick(&kinds)).collect()
                }
            };
            let length = (kind != "jump").then_some(lasts);
            plan.faults.faults.extend(faults.into_iter().map(|what| Fault { at, what, lasts: length }));
            at += lasts + draw.duration(least, most);
        }
    }

    /// The neighbours of each node.
    pub(crate) fn neighbours(&self, names: Names) -> Value {
        let nodes = names.nodes();
        let side = (1..).find(|side| side * side >= nodes.len()).expect("a square is large enough");
        let children = self.topology.strip_prefix("tree").map(|width| width.parse().unwrap_or(2));
        let are_linked = |low: usize, high: usize| match (self.topology.as_str(), children) {
            (_, Some::<usize>(children)) => (high - 1) / children == low,
            ("grid", _) => high - low == side || (high - low == 1 && !high.is_multiple_of(side)),
            ("line", _) => high - low == 1,
            _ => true,
        };
        let around = |one: usize| {
            let others = (0..nodes.len())
                .filter(|other| *other != one && are_linked(one.min(*other), one.max(*other)));
            (names.of(nodes[one]), others.map(|other| names.of(nodes[other])).collect::<Value>())
        };
        (0..nodes.len()).map(around).collect()
    }
}

/// Parses the names of [`Setup::models`]. The error lists the choices.
pub fn transaction_models(names: &[String]) -> Result<Vec<Model>, String> {
    let parse = |name: &String| {
        let known = Model::TRANSACTIONS.map(Model::name).join(", ");
        let model = name.parse().ok().filter(|model| Model::TRANSACTIONS.contains(model));
        model.ok_or(format!("expected {known} or read-uncommitted, found `{name}`"))
    };
    names.iter().filter(|name| name.trim() != "read-uncommitted").map(parse).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_topology_has_its_shape() {
        let around = |topology: &str, node: &str| {
            let setup = Setup { topology: topology.to_owned(), ..Setup::new(&crate::MAELSTROM[0], false, 5) };
            setup.neighbours(Names { count: 5, has_zero: true })[node].clone()
        };
        assert_eq!(
            [around("grid", "n1"), around("grid", "n3")],
            [json!(["n0", "n2", "n4"]), json!(["n0", "n4"])]
        );
        assert_eq!(
            [around("line", "n3"), around("tree", "n1")],
            [json!(["n2", "n4"]), json!(["n0", "n3", "n4"])]
        );
        assert_eq!(
            [around("tree4", "n0"), around("total", "n0")],
            [(); 2].map(|()| json!(["n1", "n2", "n3", "n4"]))
        );
    }
}
