//! The member and its replica in the simulator, under all faults, while an operator wipes, removes
//! and promotes members. `SYNOD_SEED` and `SYNOD_RUNS` choose other runs.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::*;
use synod_protocols::consensus::raft;
use synod_sim::manual::{Cluster, InFlight, Workers};
use synod_sim::{Boot, Clients, ClusterView, Crash, Hunt, Intervention, LogSource, Stream};
use synod_sim::{Plan, Report, Subject, Swarm, Tolerance, Violation};

use crate::member::{self, Body, Change, Command, IDS_PER_NUMBER, Member, Settings, number};
use crate::replica::{Replica, Shared};
use crate::snapshot::Archive;
use crate::{Problem, StateMachine};

/// Keeps its commands, and answers each with its position.
#[derive(Default, Serialize, Deserialize)]
struct List(Vec<u64>);

impl StateMachine for List {
    type Command = u64;
    type Output = usize;

    fn apply(&mut self, command: u64) -> usize {
        self.0.push(command);
        self.0.len() - 1
    }
}

struct Memory(Option<Vec<u8>>);

impl Archive for Memory {
    type File = Cursor<Vec<u8>>;

    fn open(&self) -> io::Result<Option<Self::File>> {
        Ok(self.0.clone().map(Cursor::new))
    }

    fn create(&self, _: &str) -> io::Result<Self::File> {
        Ok(Cursor::default())
    }

    fn sync(_: &Self::File) -> io::Result<()> {
        Ok(())
    }

    fn publish(&mut self, _: &str, file: Self::File) -> io::Result<()> {
        self.0 = Some(file.into_inner());
        Ok(())
    }

    fn discard(&self, _: &str) {}
}

type Inner = Member<List>;

/// A host, whose id is the member's number. It does what the runtime does: it drops the messages
/// for its earlier disks, and tells the other hosts every two seconds which disk it has.
struct Host(NodeId, Inner, u64);

impl Machine for Host {
    type Message = (NodeId, Option<(NodeId, member::Message)>);
    type Timer = Option<member::Timer>;
    type Command = Command<u64>;
    type Reply = <Inner as Machine>::Reply;
    type Event = Never;
    type Write = member::Write;
    type Job = member::Job;
    type Done = member::Done<usize>;
    const NEEDS: Needs = Inner::NEEDS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let input = match input {
            Input::Start { saved } => {
                fx.arm(None, Duration::ZERO..=Duration::from_millis(50));
                Input::Start { saved }
            }
            Input::Fire(None) => {
                let others = (1..=self.2).map(NodeId).filter(|host| *host != cx.me);
                others.for_each(|host| fx.send(host, (self.0, None)));
                return fx.arm(None, Duration::from_secs(1)..=Duration::from_secs(2));
            }
            Input::Receive { message: (peer, None), .. } => Input::Link { peer, up: true },
            Input::Receive { message: (from, Some((to, message))), .. } if to == self.0 => {
                Input::Receive { from, message }
            }
            Input::Receive { .. } | Input::Link { .. } => return,
            Input::Fire(Some(timer)) => Input::Fire(timer),
            Input::Command { id, command } => Input::Command { id, command },
            Input::Durable(ticket) => Input::Durable(ticket),
            Input::Done(done) => Input::Done(done),
        };
        let cx = Context { me: self.0, credit: &Unlimited, ..*cx };
        self.1.step(&cx, input, &mut Effects::new(&mut Relay(self.0, fx)));
    }

    fn inspect(&self, view: &mut View) {
        self.1.inspect(view);
    }
}

struct Relay<'a, 'b>(NodeId, &'a mut Effects<'b, Host>);

impl Sink<Inner> for Relay<'_, '_> {
    fn put(&mut self, effect: Effect<Inner>) {
        let Relay(me, fx) = self;
        match effect {
            Effect::Send { to, message, after } => fx.hold(after.unwrap_or_default(), |fx| {
                fx.send(NodeId(number(to).into()), (*me, Some((to, message))));
            }),
            Effect::Reply { id, reply, .. } => fx.reply(id, reply),
            Effect::Emit(loaded) => assert_eq!(loaded, Ok(())),
            Effect::Arm { timer, least, most } => fx.arm(Some(timer), least..=most),
            Effect::Disarm(timer) => fx.disarm(Some(timer)),
            Effect::Write { .. } => unreachable!("writes have a method of their own"),
            Effect::Forget { before } => fx.forget(before),
            Effect::Work(job) => fx.work(job),
            Effect::Note { name, value } => fx.note(name, value),
        }
    }

    fn write(&mut self, write: member::Write) -> Ticket {
        self.1.write(write)
    }

    fn choose(&mut self, label: &'static str, options: u32) -> u32 {
        self.1.choose(label, options)
    }

    fn entropy(&mut self) -> u64 {
        self.1.entropy()
    }
}

struct Disk(NodeId, Replica<List, Memory>, Shared<List>);

impl Worker<Host> for Disk {
    fn work(&mut self, now: Mono, job: member::Job, out: &mut Output<Host>) {
        let mut own = Output::default();
        self.1.work(now, job, &mut own);
        out.done.extend(own.done);
    }

    fn idle(&mut self, _: Mono, _: &mut Output<Host>) -> bool {
        false
    }
}

/// Clients that append the numbers 0, 1, 2 and so on and read, and an operator.
#[derive(Default)]
struct Users {
    hosts: u32,
    /// The number of each command, and the length that the list is known to have had before it.
    asked: BTreeMap<RequestId, (u64, usize)>,
    reads: BTreeMap<RequestId, usize>,
    acknowledged: BTreeMap<usize, u64>,
    /// The member that is removed in this run.
    victim: Option<(NodeId, Removal)>,
    wipe: Option<NodeId>,
    counts: BTreeMap<&'static str, u64>,
    /// The number of commands until the heal, and the hosts that have answered a later one.
    healed: Option<(u64, Vec<NodeId>)>,
}

#[derive(Clone, Copy)]
enum Removal {
    Planned,
    Asked,
    Done,
}

impl Users {
    fn known_length(&self) -> usize {
        self.acknowledged.last_key_value().map_or(0, |(position, _)| position + 1)
    }
}

fn list<T>(view: &ClusterView<'_, Users>, host: NodeId, look: impl FnOnce(&[u64]) -> T) -> Option<T> {
    Some(look(&view.worker(host)?.2.read().unwrap().as_ref()?.0))
}

impl Subject for Users {
    type Machine = Host;
    type Worker = Disk;
    type Persisted = (NodeId, Memory);

    fn boot(&mut self, boot: Boot<Self::Persisted>) -> (Host, Disk) {
        let new = (NodeId(boot.node.0 * IDS_PER_NUMBER + boot.life), Memory(None));
        let ((id, memory), state) =
            (boot.persisted.unwrap_or(new), Arc::new(RwLock::new(Some(List::default()))));
        let election_timeout = Duration::from_millis(500);
        let settings = Settings { founders: self.hosts, election_timeout, snapshot_after_bytes: 2_000 };
        (
            Host(id, Member::new(id, settings), self.hosts.into()),
            Disk(id, Replica::new(Arc::clone(&state), memory), state),
        )
    }

    fn crash_worker(&mut self, _: NodeId, disk: Disk, _: Crash, _: &mut Stream) -> Self::Persisted {
        (disk.0, disk.1.archive)
    }

    fn encode(&self, write: &member::Write, out: &mut Vec<u8>) {
        out.extend(postcard::to_vec(write).unwrap());
    }

    fn decode(&self, bytes: &[u8]) -> Result<member::Write, String> {
        postcard::from_bytes(bytes).map_err(|error| error.to_string())
    }

    fn begin(&mut self, clients: &mut Clients<Host>) {
        clients.after(Duration::from_millis(20), 0);
    }

    fn on_timer(&mut self, _: u64, clients: &mut Clients<Host>) -> Result<(), Violation> {
        let hosts: Vec<NodeId> = clients.nodes().collect();
        let [host, other] = [(); 2].map(|()| *clients.draw.pick(&hosts));
        let change = |change, to: NodeId| Command::Change(change, to.0 as u32, Duration::from_secs(1));
        match (clients.draw.below(60), self.victim) {
            (0, _) if self.healed.is_none() => drop(clients.send(0, host, change(Change::Lead, other))),
            (1, None) if self.healed.is_none() => self.wipe = Some(other),
            (2, None) if self.healed.is_none() => self.victim = Some((other, Removal::Planned)),
            (3..10, Some((victim, Removal::Asked))) => {
                clients.send(0, host, change(Change::Remove, victim));
            }
            (10..25, _) => drop(self.reads.insert(clients.send(0, host, Command::Read), self.known_length())),
            _ => {
                for _ in 0..=clients.draw.below(4) {
                    let number = self.asked.len() as u64;
                    let id = clients.send(0, host, Command::Apply(number));
                    self.asked.insert(id, (number, self.known_length()));
                }
            }
        }
        let pause = clients.draw.duration(Duration::ZERO, Duration::from_millis(100));
        clients.after(pause, 0);
        Ok(())
    }

    fn intervene(
        &mut self,
        view: &ClusterView<'_, Self>,
        _: &mut Clients<Host>,
    ) -> Result<Option<Intervention>, Violation> {
        if let Some((host, machine)) = view.machines().find(|(_, host)| host.1.ending.is_some()) {
            if self.victim.is_none_or(|(victim, _)| victim != host) {
                return Err(Violation::new("no false end", [host], machine.1.ending.as_ref().unwrap()));
            }
            *self.counts.entry("removed").or_default() += 1;
            // A late request may remove the next disk too, so nothing else is taken away in this
            // run.
            self.victim = Some((host, Removal::Done));
            return Ok(Some(Intervention::Restart(host, LogSource::Empty)));
        }
        let is_whole = view.nodes().all(|host| view.machine(host).is_some_and(|host| host.1.is_ready));
        match (self.victim, self.wipe.take()) {
            (None, Some(host)) if is_whole => {
                *self.counts.entry("wiped").or_default() += 1;
                return Ok(Some(Intervention::Restart(host, LogSource::Empty)));
            }
            (Some((host, Removal::Planned)), _) => self.victim = is_whole.then_some((host, Removal::Asked)),
            _ => {}
        }
        Ok(None)
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: <Host as Machine>::Reply,
        _: &mut Clients<Host>,
    ) -> Result<(), Violation> {
        let (Ok(Some(position)), Some(&(number, least))) = (reply, self.asked.get(&id)) else {
            return Ok(());
        };
        if position < least || self.acknowledged.insert(position, number).is_some() {
            let sentence = format!("expected a new position from {least} on for {number}, found {position}");
            return Err(Violation::new("linearizability", [from], sentence));
        }
        self.healed
            .iter_mut()
            .filter(|(before, _)| number >= *before)
            .for_each(|(_, hosts)| hosts.push(from));
        Ok(())
    }

    fn check(
        &mut self,
        view: &ClusterView<'_, Self>,
        step: &synod_sim::Step<'_, Host>,
    ) -> Result<(), Violation> {
        for effect in step.effects {
            let Effect::Reply { id, reply: Ok(None), .. } = effect else { continue };
            let (Some(least), Some(found)) = (self.reads.remove(id), list(view, step.node, <[_]>::len))
            else {
                continue;
            };
            *self.counts.entry("reads").or_default() += 1;
            if found < least {
                let sentence = format!("expected a read of at least {least} numbers, found {found}");
                return Err(Violation::new("linearizability", [step.node], sentence));
            }
        }
        Ok(())
    }

    fn heal(
        &mut self,
        _: &ClusterView<'_, Self>,
        _: &[NodeId],
        _: &mut Clients<Host>,
    ) -> Result<(), Violation> {
        self.healed = Some((self.asked.len() as u64, Vec::new()));
        Ok(())
    }

    fn progressed(&mut self, _: &ClusterView<'_, Self>, survivors: &[NodeId]) -> bool {
        self.healed.as_ref().is_some_and(|(_, answered)| survivors.iter().all(|host| answered.contains(host)))
    }

    fn check_end(&mut self, view: &ClusterView<'_, Self>) -> Result<(), Violation> {
        for (host, machine) in view.machines() {
            let Some(mut list) = list(view, host, <[_]>::to_vec) else { continue };
            if let Some((at, number)) =
                self.acknowledged.range(..list.len()).find(|(at, it)| list[**at] != **it)
            {
                return Err(Violation::new("durability", [host], format!("expected {number} at {at}")));
            }
            list.sort_unstable();
            if let Some(pair) = list.windows(2).find(|pair| pair[0] == pair[1]) {
                return Err(Violation::new("at most once", [host], format!("{} was applied twice", pair[0])));
            }
            let is_false = |it: &Problem| matches!(it, Problem::Diverged(_) | Problem::Snapshot(_));
            if let Some(problem) = machine.1.problems().into_iter().find(is_false) {
                return Err(Violation::new("no false alarm", [host], problem.to_string()));
            }
        }
        Ok(())
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.counts
            .clone()
            .into_iter()
            .chain([("client.operations", self.acknowledged.len() as u64)])
            .collect()
    }
}

fn hunt() -> Report {
    let (safety, heal) = ((Duration::from_secs(10), Duration::from_secs(30)), Duration::from_secs(60));
    let tolerance = Tolerance { wipes_max: 0, lost_max: 0 };
    let swarm = Swarm { needs: Host::NEEDS, safety, heal, tolerance, ..Swarm::default() };
    let set = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let hunt =
        Hunt { runs: set("SYNOD_RUNS", 60), seed: set("SYNOD_SEED", 1), twice: false, ..Hunt::default() };
    let users = |plan: &Plan| Users { hosts: plan.nodes as u32, ..Users::default() };
    hunt.go(|seed| Plan { leave_dead: 0, ..swarm.plan(seed) }, users, &mut |_, _| true).unwrap()
}

// Guarantee (runtime): A replicated state keeps every acknowledged command, and its reads are
// linearizable, while its members crash, lose their disks, are removed and join again.
#[test]
fn commands_and_reads_are_linearizable_while_the_members_change() {
    let report = hunt();
    let found: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    assert_eq!((found, report.proves_nothing()), (vec![], None));
    for name in ["wiped", "removed", "reads", "fault.crash", "note.raft.snapshot_installed"] {
        println!("{name}: {}", report.exercised.count(name));
        assert!(report.exercised.count(name) > 0, "{name} was not exercised: {:?}", report.exercised);
    }
}

// Guarantee (runtime): No group is founded while a founder hears a second node with the number 1,
// or a member of an older group.
#[test]
fn a_founder_objects_to_what_member_1_cannot_hear() {
    let [first, second] = [1, 2].map(|number| NodeId(number * IDS_PER_NUMBER));
    let election_timeout = Duration::from_secs(1);
    let settings = Settings { founders: 2, election_timeout, snapshot_after_bytes: 2_000 };
    let twin = (NodeId(first.0 + 1), member::Message::Seeking { founders: 2 });
    let old = (NodeId(3), member::Message::Hello { origin: 7, is_joining: false });
    for (from, message) in [twin, old] {
        let mut cluster = Cluster::<Inner>::new();
        cluster.work_at_once = false;
        [first, second].into_iter().for_each(|id| cluster.start(id, Member::new(id, settings)));
        cluster.step(first, Input::Link { peer: second, up: true });
        for _ in 0..20 {
            cluster.step(second, Input::Receive { from, message: message.clone() });
            cluster.run(Duration::from_secs(1), |_| {});
        }
        assert_eq!(cluster.notes.get("replicated.founded"), None, "{message:?}");
        cluster.run(Duration::from_secs(20), |_| {});
        assert_eq!(cluster.notes.get("replicated.founded"), Some(&1), "{message:?}");
    }
}

/// A group of three whose steps a test chooses.
struct Trio {
    cluster: Cluster<Inner, Workers<Replica<List, Memory>>>,
    lists: BTreeMap<NodeId, Shared<List>>,
    leader: NodeId,
    follower: NodeId,
}

impl Trio {
    const SETTINGS: Settings =
        Settings { founders: 3, election_timeout: Duration::from_secs(1), snapshot_after_bytes: 2_000 };

    fn new() -> Trio {
        let ids = [1, 2, 3].map(|number| NodeId(number * IDS_PER_NUMBER));
        let lists = BTreeMap::from(ids.map(|id| (id, Arc::new(RwLock::new(Some(List::default()))))));
        let replicas = ids.map(|id| (id, Replica::new(Arc::clone(&lists[&id]), Memory(None))));
        let mut cluster = Cluster::with(Workers(replicas.into())).seeded(1);
        ids.into_iter().for_each(|id| cluster.start(id, Member::new(id, Trio::SETTINGS)));
        for (id, peer) in [(0, 1), (0, 2), (1, 2)] {
            cluster.step(ids[id], Input::Link { peer: ids[peer], up: true });
        }
        cluster.run(Duration::from_secs(20), |_| {});
        let leader = cluster.machine(ids[0]).unwrap().leader.unwrap();
        Trio { cluster, lists, leader, follower: ids.into_iter().find(|id| *id != leader).unwrap() }
    }

    /// Lets time pass. Without `work_at_once`, the replica of the follower stands still.
    fn run(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / 10 {
            self.cluster.run(Duration::from_millis(10), |_| {});
            for id in self.lists.keys().filter(|id| **id != self.follower) {
                while self.cluster.work(*id) {}
            }
        }
    }

    fn append(&mut self, numbers: std::ops::Range<u64>) {
        for number in numbers {
            self.cluster.command(self.leader, Command::Apply(number));
            self.run(20);
        }
    }

    fn has(&self, id: NodeId, number: u64) -> bool {
        self.lists[&id].read().unwrap().as_ref().unwrap().0.contains(&number)
    }
}

#[test]
fn a_member_whose_replica_is_behind_repeats_a_lost_command_later() {
    let mut trio = Trio::new();
    trio.cluster.work_at_once = false;
    trio.append(0..10);
    trio.cluster.command(trio.follower, Command::Apply(77));
    trio.cluster.network.retain(|sent| sent.from != trio.follower);
    trio.run(2_000);
    assert!(!trio.has(trio.leader, 77), "a command that may only wait for the replica is not repeated soon");
    trio.run(6_000);
    assert!(trio.has(trio.leader, 77) && !trio.has(trio.follower, 9));
}

#[test]
fn a_leader_that_cannot_read_its_snapshot_says_so_until_it_can() {
    let mut trio = Trio::new();
    let reports = |trio: &Trio| {
        let problems = trio.cluster.machine(trio.leader).unwrap().problems();
        problems.iter().any(|problem| matches!(problem, Problem::Snapshot(_)))
    };
    trio.cluster.isolate(trio.follower);
    trio.append(0..500);
    let file = trio.cluster.environment.0.get_mut(&trio.leader).unwrap().archive.0.take();
    trio.cluster.cut.clear();
    trio.run(5_000);
    assert!(reports(&trio) && !trio.has(trio.follower, 0));
    trio.cluster.environment.0.get_mut(&trio.leader).unwrap().archive.0 = file;
    // A failure may repeat at any chunk, so the first one that is read ends nothing.
    let is_chunk = |sent: &InFlight<_>| {
        matches!(sent.message, member::Message::Within(_, Body::Raft(raft::Message::Snapshot { .. })))
    };
    assert!((0..10_000).any(|_| trio.cluster.advance() && trio.cluster.network.iter().any(is_chunk)));
    assert!(reports(&trio));
    trio.run(10_000);
    assert!(!reports(&trio) && trio.has(trio.follower, 499));
}

#[test]
fn a_member_stops_when_the_leader_contradicts_its_log() {
    let mut trio = Trio::new();
    let (follower, settings) = (trio.follower, Trio::SETTINGS);
    let length = trio.cluster.node(follower).log.len();
    trio.append(0..5);
    trio.cluster.crash(follower, 0);
    trio.cluster.node(follower).log.truncate(length);
    let state = Arc::new(RwLock::new(Some(List::default())));
    trio.cluster.environment.0.insert(follower, Replica::new(state, Memory(None)));
    trio.cluster.start(follower, Member::new(follower, settings));
    trio.run(2_000);
    let ending = trio.cluster.machine(follower).unwrap().ending.clone();
    assert!(ending.is_some_and(|reason| reason.contains("has lost acknowledged commands")));
}
