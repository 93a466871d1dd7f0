//! The store in the simulator: nodes on engines in memory, clients, an operator and a judge.
//!
//! [`plan`] draws the faults of a run, and [`Simulated`] draws the rest from the plan: which nodes
//! found the group and which join later, which member leaves, and how the one disk that a run may
//! lose is lost.

mod judge;
mod operator;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Effect, Machine, NodeId, RequestId};
use synod_sim::{
    Boot, BootKind, Clients, ClusterView, Codec, Crash, Hunt, Intervention, Odds, Plan, Report, Run, Step,
    Stream, Subject, Swarm, Tolerance, TraceOptions, Violation, World,
};
use synod_storage::kv::MemoryKv;

use crate::messages::{Ask, Body, Item, Message, Write};
use crate::{Command, Config, Flaw, Replica, Reply, Store};
use judge::Judge;
use operator::Operator;

const PROPERTIES: &[&str] =
    &["durability", "causality", "deletion", "unique dots", "absence", "size", "availability", "liveness"];
const CLIENT_TIMER: u64 = 0;
const OPERATOR_TIMER: u64 = 1;
/// The clients use this many keys at a time, and move on so that the last writes of a key stay.
const KEYS_IN_USE: u64 = 6;
const REQUESTS_PER_KEY: u64 = 4;
/// R and W. The default would be 1 while a group has one member.
const QUORUM: Option<u8> = Some(2);
/// Random faults excuse any refusal. So one seed in this many has a single partition instead, in
/// which every write must succeed once the nodes have had three seconds to notice it.
const SEEDS_PER_PARTITION: u64 = 16;
const PARTITION: &str = "at 1s partition n1 n2 | n3 n4 n5 for 6s";
const AVAILABLE: Range<Duration> = Duration::from_secs(4)..Duration::from_secs(7);

/// Makes the runs of a hunt, with a planted bug or without. `progress` is that of [`Hunt::go`].
pub fn hunt(
    hunt: &Hunt,
    flaw: Option<Flaw>,
    progress: &mut (dyn FnMut(&Report, &Run) -> bool + Send),
) -> Report {
    hunt.go(plan, |plan| Simulated::new(plan, flaw), progress).expect("drawn plans can be run")
}

/// Makes the run of a seed, and writes its trace to `out`.
///
/// # Errors
/// The error of `out`.
pub fn trace(seed: u64, flaw: Option<Flaw>, out: Box<dyn fmt::Write>) -> Result<Run, fmt::Error> {
    let plan = plan(seed);
    let subject = Simulated::new(&plan, flaw);
    let mut world = World::new(plan, subject).expect("drawn plans can be run");
    let options =
        TraceOptions { machine: "available", title: Some("The available store"), properties: PROPERTIES };
    world.trace_with(&options, out)?;
    Ok(world.run())
}

/// The plan of a seed, with the faults that the store claims to survive.
pub fn plan(seed: u64) -> Plan {
    if seed.is_multiple_of(SEEDS_PER_PARTITION) {
        return single_partition(seed);
    }
    let swarm = Swarm {
        needs: Store::NEEDS,
        nodes: vec![3, 4, 5, 5],
        safety: (Duration::from_secs(2), Duration::from_secs(6)),
        heal: Duration::from_secs(120),
        tolerance: Tolerance { wipes_max: seed % 2, lost_max: 0 },
        ..Swarm::default()
    };
    Plan { leave_dead: 0, ..swarm.plan(seed) }
}

fn single_partition(seed: u64) -> Plan {
    let faults = PARTITION.parse().expect("the fault is valid");
    Plan { faults, safety: AVAILABLE.end, heal: Duration::from_secs(30), ..Plan::calm(seed, 5) }
}

/// A group of nodes with its clients. The properties are `durability`, `causality`, `deletion`,
/// `unique dots`, `absence`, `size` and `availability`; `liveness` stands for convergence.
#[derive(Debug)]
pub struct Simulated {
    config: Config,
    operator: Operator,
    judge: Judge,
    /// The nodes that have lost their disk, and are no longer started as founders.
    wiped: BTreeSet<NodeId>,
    /// The key and the start of each unanswered read.
    reads: BTreeMap<RequestId, (Bytes, Duration)>,
    requests: u64,
    is_healed: bool,
}

impl Simulated {
    /// The subject of a plan with at least three nodes, with a planted bug or without.
    pub fn new(plan: &Plan, flaw: Option<Flaw>) -> Simulated {
        let mut draw = Stream::named(plan.workload, "available");
        // Small limits, so that short runs reach them.
        let mut config = Config {
            partition_bits: draw.between(2, 4) as u32,
            patience: Duration::from_millis(200),
            timeout: Duration::from_millis(1500),
            round_interval: Duration::from_secs(2),
            batch_bytes: *draw.pick(&[500, 4_000]),
            backlog_bytes_max: *draw.pick(&[20_000, 1 << 20]),
            checkpoint_bytes: *draw.pick(&[2_000, 50_000]),
            flaw,
            ..Config::default()
        };
        let (mut operator, mut judge) = (Operator::draw(plan, &mut draw), Judge::default());
        if *plan == single_partition(plan.seed) {
            (operator, judge.available) = (Operator::idle(plan), AVAILABLE);
            config.backlog_bytes_max = Config::default().backlog_bytes_max;
        }
        Simulated {
            config,
            operator,
            judge,
            wiped: BTreeSet::new(),
            reads: BTreeMap::new(),
            requests: 0,
            is_healed: false,
        }
    }

    /// Sets the size of the largest record that may travel. Larger ones keep a run from converging.
    #[must_use]
    pub fn with_records_up_to(mut self, bytes: usize) -> Simulated {
        self.config.record_bytes_max = bytes;
        self
    }

    fn request(&mut self, clients: &mut Clients<Store>) {
        self.requests += 1;
        let key =
            Bytes::from(format!("k{}", self.requests / REQUESTS_PER_KEY + clients.draw.below(KEYS_IN_USE)));
        if clients.draw.happens(Odds::percent(30)) {
            return self.write(key, Bytes::new(), &[], clients);
        }
        let id = send(Command::Get { key: key.clone(), r: QUORUM }, clients);
        self.reads.insert(id, (key, clients.now().since_start()));
    }

    /// Replaces or deletes the values that a client has seen.
    fn write(&mut self, key: Bytes, context: Bytes, seen: &[Bytes], clients: &mut Clients<Store>) {
        let is_deletion = !seen.is_empty() && clients.draw.happens(Odds::percent(35));
        let value =
            (!is_deletion).then(|| self.judge.next_value(*clients.draw.pick(&[8, 8, 8, 40, 600, 5_000])));
        let command = match value {
            Some(value) => Command::Put { key: key.clone(), value, context, w: QUORUM },
            None => Command::Delete { key: key.clone(), context, w: QUORUM },
        };
        let id = send(command, clients);
        self.judge.on_write(id, key, is_deletion, seen, clients.now().since_start());
    }
}

/// Sends a command to any node, on any connection.
fn send(command: Command, clients: &mut Clients<Store>) -> RequestId {
    let node = NodeId(clients.draw.between(1, clients.nodes().count() as u64));
    let connection = clients.draw.bits();
    clients.send(connection, node, command)
}

impl Subject for Simulated {
    type Machine = Store;
    type Worker = Replica<MemoryKv>;
    type Persisted = MemoryKv;

    fn boot(&mut self, boot: Boot<MemoryKv>) -> (Store, Replica<MemoryKv>) {
        if boot.kind == BootKind::Wiped {
            self.wiped.insert(boot.node);
        }
        let founders = if self.wiped.contains(&boot.node) { &[][..] } else { &self.operator.founders };
        let store = Store::new(boot.node, self.config.clone(), founders);
        let engine = self.operator.restored_engine(boot.node).or(boot.persisted).unwrap_or_default();
        (store, Replica::open(engine, &self.config).expect("an engine in memory holds only records"))
    }

    fn crash_worker(
        &mut self,
        _: NodeId,
        worker: Replica<MemoryKv>,
        _: Crash,
        draw: &mut Stream,
    ) -> MemoryKv {
        // The engine on disk keeps its batches in memory, so a kill loses them too.
        let mut engine = worker.engine().clone();
        engine.crash(draw.between(0, engine.batches_pending() as u64) as usize);
        engine
    }

    fn encode(&self, write: &Write, out: &mut Vec<u8>) {
        out.extend(postcard::to_allocvec(write).expect("a write can always be encoded"));
    }

    fn decode(&self, bytes: &[u8]) -> Result<Write, String> {
        postcard::from_bytes(bytes).map_err(|error| format!("expected a write, found: {error}"))
    }

    fn codec(&self) -> Option<Codec<Store, Replica<MemoryKv>>> {
        Some(Codec::derived())
    }

    fn begin(&mut self, clients: &mut Clients<Store>) {
        clients.after(Duration::ZERO, CLIENT_TIMER);
        clients.after(Duration::ZERO, OPERATOR_TIMER);
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Store>) -> Result<(), Violation> {
        if token == OPERATOR_TIMER {
            for command in self.operator.orders(clients.now().since_start()) {
                send(command, clients);
            }
            for node in clients
                .nodes()
                .filter(|node| self.operator.is_joining(*node, clients.now().since_start()))
                .collect::<Vec<_>>()
            {
                let seed = *clients.draw.pick(&self.operator.founders);
                clients.send(0, node, Command::Join(seed));
            }
            clients.after(Duration::from_millis(300), OPERATOR_TIMER);
        } else if !self.is_healed {
            for _ in 0..*clients.draw.pick(&[1, 1, 1, 2, 8]) {
                self.request(clients);
            }
            let pause = clients.draw.duration(Duration::ZERO, Duration::from_millis(100));
            clients.after(pause, CLIENT_TIMER);
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Store>,
    ) -> Result<(), Violation> {
        let Some((key, began)) = self.reads.remove(&id) else {
            self.judge.on_write_reply(id, &reply, clients.now().since_start());
            return Ok(());
        };
        let Reply::Values { values, context } = reply else { return Ok(()) };
        if context.is_empty() && !self.operator.hides_a_loss() {
            self.judge.on_absent(from, &key, began)?;
        }
        if !self.is_healed && clients.draw.happens(Odds::percent(60)) {
            self.write(key, context, &values, clients);
        }
        Ok(())
    }

    fn check(&mut self, _: &ClusterView<'_, Self>, step: &Step<'_, Store>) -> Result<(), Violation> {
        for effect in step.effects {
            if let Effect::Write { write: Write::Records(entries), .. } = effect {
                entries.iter().try_for_each(|entry| self.judge.on_logged(step.node, entry))?;
                let most = self.config.record_bytes_max;
                if let Some(found) =
                    entries.iter().map(|entry| entry.record.len()).find(|found| *found > most)
                {
                    let sentence =
                        format!("expected a record of at most {most} bytes in the log, found {found}");
                    return Err(Violation::new("size", [step.node], sentence));
                }
            }
        }
        Ok(())
    }

    fn intervene(
        &mut self,
        view: &ClusterView<'_, Self>,
        _: &mut Clients<Store>,
    ) -> Result<Option<Intervention>, Violation> {
        let engine = |node| view.worker(node).map(Replica::engine);
        Ok(if self.is_healed { None } else { self.operator.intervene(view.now().since_start(), engine) })
    }

    fn heal(
        &mut self,
        _: &ClusterView<'_, Self>,
        _: &[NodeId],
        _: &mut Clients<Store>,
    ) -> Result<(), Violation> {
        self.is_healed = true;
        Ok(())
    }

    fn progressed(&mut self, view: &ClusterView<'_, Self>, _: &[NodeId]) -> bool {
        self.members(view).is_some_and(|members| judge::has_converged(&members))
    }

    fn check_end(&mut self, view: &ClusterView<'_, Self>) -> Result<(), Violation> {
        self.judge.check_availability()?;
        let members = self.members(view).filter(|members| judge::has_converged(members));
        members.map_or(Ok(()), |members| self.judge.check_records(&members))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        [self.judge.exercised(), self.operator.exercised()].concat()
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = self.judge.unjudged();
        if self.operator.hides_a_loss() {
            unjudged.push(("absence", "a removal or a restored backup may hide a key for a while"));
        }
        unjudged
    }

    fn message_bytes(&self, message: &Message) -> usize {
        postcard::experimental::serialized_size(message).expect("a message can always be encoded")
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        match &message.body {
            Body::Roster(_) => "roster",
            Body::Swim(_) => "swim",
            Body::Ask { ask: Ask::Records(_), .. } => "records",
            Body::Ask { .. } => "ask",
            Body::Answer { .. } => "answer",
            Body::Items(items) => match items.first() {
                Some(Item::Store { .. }) | None => "store",
                Some(Item::Stored { .. }) => "stored",
                Some(Item::Fetch { .. }) => "fetch",
                Some(Item::Fetched { .. }) => "fetched",
                Some(Item::Forward { .. }) => "forward",
                Some(Item::Forwarded { .. }) => "forwarded",
            },
        }
    }
}

impl Simulated {
    /// The nodes that should be members in the end, if all are up.
    fn members<'a>(&self, view: &ClusterView<'a, Self>) -> Option<judge::Members<'a>> {
        let staying = view.nodes().filter(|node| !self.operator.dismisses(*node));
        staying.map(|node| Some((node, (view.machine(node)?, view.worker(node)?)))).collect()
    }
}
