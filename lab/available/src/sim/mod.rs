//! The store in the simulator: nodes on engines in memory, clients, an operator and a judge.
//!
//! [`plan`] draws the faults of a run, and [`Simulated`] draws the rest from the plan: which nodes
//! found the group and which join later, which member leaves, and how the one disk that a run may
//! lose is lost.

mod judge;
mod ledger;
mod operator;
mod story;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Effect, Machine, NodeId, RequestId};
use synod_sim::{
    Boot, BootKind, Clients, ClusterView, Codec, Crash, Hunt, Intervention, Odds, Plan, Report, Run, Step,
    Stream, Subject, Swarm, Tolerance, TraceOptions, Violation, World,
};
use synod_storage::kv::MemoryKv;

use crate::messages::{Ask, Body, Item, Message, Write};
use crate::{Command, Config, Flaw, Kind, Refusal, Replica, Reply, Store, Update};
use judge::{Judge, key_of, number_of};
#[doc(hidden)]
pub use ledger::{Act, Ledger};
use operator::Operator;
use story::{CHANGE, NOTICED, Story};

const PROPERTIES: &[&str] = &[
    "durability",
    "causality",
    "deletion",
    "unique dots",
    "absence",
    "size",
    "availability",
    "listing",
    "merging",
    "membership",
    "liveness",
];
const CLIENT_TIMER: u64 = 0;
const OPERATOR_TIMER: u64 = 1;
/// The clients use this many keys at a time, and move on so that the last writes of a key stay.
const KEYS_IN_USE: u64 = 6;
const REQUESTS_PER_KEY: u64 = 4;
/// The same for counters and sets. The checker's time doubles with each unanswered addition.
const REQUESTS_PER_NAME: u64 = 50;
/// R and W. The default would be 1 while a group has one member.
const QUORUM: Option<u8> = Some(2);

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
    if let Some(story) = Story::of_seed(seed) {
        return story.plan(seed);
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

/// A group of nodes with its clients. The properties are `durability`, `causality`, `deletion`,
/// `unique dots`, `absence`, `size`, `availability`, `listing`, `merging` and `membership`;
/// `liveness` stands for convergence.
#[derive(Debug)]
pub struct Simulated {
    config: Config,
    operator: Operator,
    judge: Judge,
    /// The nodes that have lost their disk, and are no longer started as founders.
    wiped: BTreeSet<NodeId>,
    story: Option<Story>,
    /// The unanswered requests other than writes of values.
    pending: BTreeMap<RequestId, Pending>,
    requests: u64,
    listings: u64,
    is_healed: bool,
}

#[derive(Debug)]
enum Pending {
    /// A read of this key, and its start.
    Read(Bytes, Duration),
    /// A read of the set with this name.
    Elements(u64),
    /// An update, by its number in the ledger.
    Update(usize),
    /// The writes that a listing must show, and its keys so far.
    Listing(Vec<usize>, Vec<Bytes>),
    /// An order at a node that is cut off.
    Coup,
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
        let story = Story::of_seed(plan.seed).filter(|story| story.plan(plan.seed) == *plan);
        if story == Some(Story::Partition) {
            judge.available = NOTICED;
        }
        if let Some(story) = story {
            operator = Operator::of_story(plan, story);
            config.backlog_bytes_max = Config::default().backlog_bytes_max;
        }
        Simulated {
            config,
            operator,
            judge,
            wiped: BTreeSet::new(),
            story,
            pending: BTreeMap::new(),
            listings: 0,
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
        self.pending.insert(id, Pending::Read(key, clients.now().since_start()));
    }

    /// Adds to a counter, reads a set in order to change it, or begins a listing.
    fn other_request(&mut self, clients: &mut Clients<Store>) {
        let name = self.requests / REQUESTS_PER_NAME + clients.draw.below(2);
        let (command, pending) = match clients.draw.below(10) {
            0 => (page(Bytes::new()), Pending::Listing(self.judge.listable(), Vec::new())),
            1..5 => {
                let amount = clients.draw.below(2_000) as i64 - 500;
                let number = self.judge.ledger.count(name, amount);
                (update(Kind::Counter, name, Update::Add(amount)), Pending::Update(number))
            }
            _ => (Command::Get { key: key_of(Kind::Set, name), r: QUORUM }, Pending::Elements(name)),
        };
        self.pending.insert(send(command, clients), pending);
    }

    fn change_set(&mut self, name: u64, read: &[Bytes], clients: &mut Clients<Store>) {
        let removable = if clients.draw.happens(Odds::percent(50)) { read } else { &[] };
        let (number, act) =
            self.judge.ledger.change_set(name, removable.iter().map(|it| number_of(it) as u64));
        let one = |element: u64| vec![Bytes::copy_from_slice(&element.to_be_bytes())];
        let (add, remove) = match act {
            Act::Remove(element) => (Vec::new(), one(element)),
            _ => (one(number as u64), Vec::new()),
        };
        let id = send(update(Kind::Set, name, Update::Elements { add, remove }), clients);
        self.pending.insert(id, Pending::Update(number));
    }

    /// Tells the minority of a partition to dismiss the majority. Its orders end before that does.
    fn attempt_coup(&mut self, clients: &mut Clients<Store>) {
        if (CHANGE..NOTICED.end - self.config.timeout * 2).contains(&clients.now().since_start()) {
            let commands = [Command::Leave, Command::Remove];
            let command = clients.draw.pick(&commands)(NodeId(5));
            self.pending.insert(clients.send(0, NodeId(1), command), Pending::Coup);
        }
    }

    /// Without faults every read must succeed at a member that stays.
    fn check_read(&self, node: NodeId, reply: &Reply) -> Result<(), Violation> {
        let is_demanded =
            matches!(self.story, Some(Story::Joins | Story::Leaves)) && !self.operator.dismisses(node);
        if is_demanded && *reply != Reply::Refused(Refusal::NotMember) {
            let sentence = format!("expected a read to succeed while all nodes are up, found: {reply:?}");
            return Err(Violation::new("availability", [node], sentence));
        }
        Ok(())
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

fn update(kind: Kind, name: u64, update: Update) -> Command {
    Command::Update { key: key_of(kind, name), update, r: QUORUM, w: QUORUM }
}

fn page(after: Bytes) -> Command {
    Command::List { kind: Kind::Value, prefix: "k".into(), after, limit: 10, r: QUORUM }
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
        postcard::to_extend(write, out).expect("a write can always be encoded");
    }

    fn decode(&self, bytes: &[u8]) -> Result<Write, String> {
        postcard::from_bytes(bytes)
            .map_err(|error| format!("expected a write, found other bytes ({error:?})"))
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
            for (node, command) in self.operator.orders(clients.now().since_start()) {
                match node {
                    Some(node) => clients.send(0, node, command),
                    None => send(command, clients),
                };
            }
            if self.story == Some(Story::Quarrel) {
                self.attempt_coup(clients);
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
            if clients.draw.happens(Odds::percent(60)) {
                self.other_request(clients);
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
        match (self.pending.remove(&id), reply) {
            (None, reply) => self.judge.on_write_reply(id, &reply, clients.now().since_start()),
            (Some(Pending::Read(key, began)), Reply::Values { values, context }) => {
                if context.is_empty() && !self.operator.hides_a_loss() {
                    self.judge.on_absent(from, &key, began)?;
                }
                if !self.is_healed && clients.draw.happens(Odds::percent(60)) {
                    self.write(key, context, &values, clients);
                }
            }
            (Some(Pending::Elements(name)), Reply::Values { values, .. }) if !self.is_healed => {
                self.change_set(name, &values, clients);
            }
            (Some(Pending::Listing(listable, mut keys)), Reply::Keys { names, next }) => {
                keys.extend(names);
                if let Some(after) = next {
                    self.pending.insert(send(page(after), clients), Pending::Listing(listable, keys));
                } else if !self.operator.hides_a_loss() {
                    self.listings += 1;
                    self.judge.on_listed(from, &listable, &keys)?;
                }
            }
            (Some(Pending::Read(..) | Pending::Listing(..)), reply) => self.check_read(from, &reply)?,
            (Some(Pending::Update(number)), Reply::Written { .. }) => self.judge.ledger.end(number, true),
            (Some(Pending::Update(number)), Reply::Refused(_)) => self.judge.ledger.end(number, false),
            (Some(Pending::Coup), Reply::Accepted) => {
                let sentence = "expected a minority to dismiss no member, found that it does";
                return Err(Violation::new("membership", [from], sentence));
            }
            (Some(Pending::Elements(_) | Pending::Update(_) | Pending::Coup), _) => {}
        }
        Ok(())
    }

    fn check(&mut self, view: &ClusterView<'_, Self>, step: &Step<'_, Store>) -> Result<(), Violation> {
        let lacks_owners =
            |store: &Store| store.roster().has(step.node) && store.placement().owners(0).is_empty();
        if view.machine(step.node).is_some_and(lacks_owners) {
            return Err(Violation::new(
                "membership",
                [step.node],
                "expected an owner of each key, found none",
            ));
        }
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
        let mut dismissed = view.nodes().filter(|node| self.operator.dismisses(*node));
        let has_keys = |replica: &Replica<MemoryKv>| replica.partitions().iter().any(|it| it.keys > 0);
        !dismissed.any(|node| view.worker(node).is_some_and(has_keys))
            && self.members(view).is_some_and(|members| judge::has_converged(&members))
    }

    fn check_end(&mut self, view: &ClusterView<'_, Self>) -> Result<(), Violation> {
        self.judge.check_availability()?;
        let members = self.members(view).filter(|members| judge::has_converged(members));
        let Some(members) = members else { return Ok(()) };
        self.judge.check_records(&members).and_then(|()| self.judge.check_merging(&members))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        [self.judge.exercised(), self.operator.exercised(), vec![("client.listings", self.listings)]].concat()
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = self.judge.unjudged();
        if matches!(self.story, Some(Story::Joins | Story::Leaves)) {
            unjudged.retain(|(property, _)| *property != "availability");
        }
        if self.operator.hides_a_loss() {
            let reason = "a removal or a restored backup may hide a key for a while";
            unjudged.extend([("absence", reason), ("listing", reason)]);
        }
        unjudged
    }

    fn message_bytes(&self, message: &Message) -> usize {
        postcard::serialized_size(message).expect("a message can always be encoded")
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
                Some(Item::Forward { .. } | Item::ForwardEdit { .. }) => "forward",
                Some(Item::Scan { .. }) => "scan",
                Some(Item::Scanned { .. }) => "scanned",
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
