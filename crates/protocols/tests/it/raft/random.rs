//! A small hostile world: messages are lost, repeated and overtake each other, nodes crash and lose
//! what was not synced, links are cut, members change. All invariants are checked after every step,
//! and afterwards, in a world at peace, the group must make progress.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::*;
use synod_protocols::consensus::raft::*;
use synod_sim::manual::{Deadline, InFlight};

use crate::raft::cluster::{self, Cluster};
use crate::steered::boot;

/// SplitMix64 (Steele, Lea and Flood 2014): small, and the same in every version.
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        self.next() % limit
    }

    fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        (!from.is_empty()).then(|| from[self.below(from.len() as u64) as usize])
    }
}

/// One run, and what it exercised.
pub struct Run {
    pub cluster: Cluster,
    random: Random,
    commands: u64,
    arrivals: BTreeMap<(Mono, u64), InFlight<Message>>,
    deadlines: BTreeMap<(NodeId, Timer), (Mono, Mono)>,
    next: u64,
    crashes: bool,
    loss: u64,
    /// Reads by request: the highest commit index that any node knew when it was asked.
    reads: BTreeMap<u64, Index>,
    pub reads_served: u64,
    pub stale: Option<String>,
}

const MEMBERS: u64 = 5;

impl Run {
    pub fn new(seed: u64, change: impl Fn(&mut Config)) -> Run {
        let mut random = Random(seed);
        let mut cluster = cluster::new();
        let mut config = Config {
            election_least: Duration::from_millis(150),
            election_most: Duration::from_millis(300),
            heartbeat: Duration::from_millis(30),
            suspicion: random.one_in(2).then_some(Duration::from_millis(30)),
            retry: Duration::from_millis(60),
            read_retry: Duration::from_millis(80),
            read_tries_max: 4,
            retained_entries_max: random.below(12) as usize,
            append_bytes_max: 40 << random.below(6),
            inflight_messages_max: 1 + random.below(6) as usize,
            pre_vote: !random.one_in(3),
            check_quorum: !random.one_in(3),
            ..Config::default()
        };
        // Without either, a removed node that does not know it deposes leaders for ever (paper,
        // section 6).
        config.check_quorum |= !config.pre_vote;
        config.quiesce = config.pre_vote && random.one_in(2);
        config.heartbeat_at_rest = random.one_in(2).then_some(Duration::from_millis(50));
        change(&mut config);
        cluster.sync_at_once = false;
        cluster.work_at_once = false;
        cluster.environment.stage.chunk_commands = 5 + random.below(30) as usize;
        let size = 1 + random.below(MEMBERS);
        let voters = Configuration::of((1..=size.max(3)).map(NodeId));
        for id in 1..=MEMBERS {
            let first = if voters.is_voter(NodeId(id)) { voters.clone() } else { Configuration::default() };
            cluster::add(&mut cluster, NodeId(id), config.clone(), first);
        }
        Run {
            cluster,
            random,
            commands: 0,
            arrivals: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            next: 0,
            crashes: true,
            loss: 4 + seed % 40,
            reads: BTreeMap::new(),
            reads_served: 0,
            stale: None,
        }
    }

    /// Runs so many events of trouble, then peace; returns what went wrong.
    pub fn run(&mut self, events: u64) -> Result<(), String> {
        for _ in 0..events {
            self.event();
            self.verdict()?;
        }
        self.heal();
        let goal = self.highest_commit();
        for _ in 0..30_000 {
            self.event();
            self.verdict()?;
            if self.caught_up(goal) {
                return Ok(());
            }
        }
        Err(format!("liveness: no progress beyond {goal} in a world at peace"))
    }

    fn verdict(&self) -> Result<(), String> {
        match self.cluster.violation.clone().or_else(|| self.stale.clone()) {
            Some(sentence) => Err(sentence),
            None => Ok(()),
        }
    }

    pub fn highest_commit(&self) -> Index {
        self.cluster.machines().map(|(_, raft)| raft.commit()).max().unwrap_or_default()
    }

    fn caught_up(&self, goal: Index) -> bool {
        let leader = cluster::leader(&self.cluster).and_then(|id| self.cluster.machine(id));
        let Some(leader) = leader else { return false };
        let members: Vec<NodeId> = leader.configuration().members().collect();
        let there = |id: &NodeId| self.cluster.machine(*id).is_some_and(|raft| raft.commit() > goal);
        leader.is_established() && members.iter().all(there)
    }

    fn heal(&mut self) {
        self.cluster.cut.clear();
        self.crashes = false;
        self.loss = 0;
        let down: Vec<NodeId> =
            self.cluster.nodes.iter().filter(|(_, node)| node.machine.is_none()).map(|(id, _)| *id).collect();
        for id in down {
            boot(&mut self.cluster, id);
        }
    }

    fn event(&mut self) {
        self.gather();
        match self.random.below(if self.crashes { 100 } else { 60 }) {
            0..=19 => self.sync_one(),
            20..=27 => self.work_one(),
            28..=35 if self.crashes || self.random.one_in(8) => self.command(),
            60 => self.crash_or_restart(),
            61 if self.random.one_in(3) => self.cut(),
            62 if self.random.one_in(4) => self.cluster.cut.clear(),
            63 => self.compact(),
            64 if self.random.one_in(2) => self.configure(),
            65 if self.random.one_in(3) => self.transfer(),
            66 if self.random.one_in(2) => self.link(),
            _ => self.time(),
        }
        self.gather();
    }

    /// Takes new messages and deadlines into the calendar.
    fn gather(&mut self) {
        for flight in std::mem::take(&mut self.cluster.network) {
            if self.loss > 0 && self.random.one_in(self.loss) {
                continue;
            }
            let copies = if self.loss > 0 && self.random.one_in(20) { 2 } else { 1 };
            for _ in 0..copies {
                let delay = Duration::from_micros(200 + self.random.below(8000));
                self.next += 1;
                self.arrivals.insert((self.cluster.now + delay, self.next), flight.clone());
            }
        }
        for (_, _, id, reply) in self.cluster.replies.drain(..) {
            if let Reply::ReadAt(index) = reply
                && let Some(least) = self.reads.remove(&id.0)
            {
                self.reads_served += 1;
                if index < least && self.stale.is_none() {
                    self.stale =
                        Some(format!("stale read: {index} was served when {least} was committed before"));
                }
            }
        }
        let mut fresh = BTreeMap::new();
        for (id, node) in &self.cluster.nodes {
            for (timer, Deadline { least, most, .. }) in &node.timers {
                let at = match self.deadlines.get(&(*id, *timer)) {
                    Some((drawn_for, at)) if drawn_for == most => *at,
                    _ => {
                        let span = most.since(*least).as_micros() as u64 + 1;
                        *least + Duration::from_micros(self.random.below(span))
                    }
                };
                fresh.insert((*id, *timer), (*most, at));
            }
        }
        self.deadlines = fresh;
    }

    /// The next message or deadline, whichever is first.
    fn time(&mut self) {
        let arrival = self.arrivals.keys().next().copied();
        let deadline =
            self.deadlines.iter().min_by_key(|(_, (_, at))| *at).map(|(name, (_, at))| (*at, *name));
        match (arrival, deadline) {
            (Some((at, _)), Some((due, name))) if due < at => self.fire(due, name),
            (Some(key), _) => {
                let flight = self.arrivals.remove(&key).expect("it was just looked at");
                self.cluster.now = self.cluster.now.max(key.0);
                self.cluster.receive(flight);
            }
            (None, Some((due, name))) => self.fire(due, name),
            (None, None) => self.cluster.now = self.cluster.now + Duration::from_millis(10),
        }
    }

    fn fire(&mut self, due: Mono, (id, timer): (NodeId, Timer)) {
        self.cluster.now = self.cluster.now.max(due);
        if let Some(node) = self.cluster.nodes.get_mut(&id) {
            node.timers.remove(&timer);
        }
        self.cluster.step(id, Input::Fire(timer));
    }

    fn any(&mut self) -> NodeId {
        NodeId(1 + self.random.below(MEMBERS))
    }

    fn sync_one(&mut self) {
        let id = self.any();
        self.cluster.sync(id);
    }

    fn work_one(&mut self) {
        let id = self.any();
        if self.cluster.machine(id).is_some() {
            self.cluster.work(id);
        }
    }

    fn command(&mut self) {
        self.commands += 1;
        let id = RequestId(self.commands);
        let node = if self.random.one_in(3) {
            self.any()
        } else {
            cluster::leader(&self.cluster).unwrap_or(NodeId(1))
        };
        let text = |n: u64| Bytes::from(format!("c{n}"));
        let command = match self.random.below(6) {
            0 => Command::ProposeBatch((0..3).map(|i| text(self.commands * 10 + i)).collect()),
            1..=2 => {
                self.reads.insert(id.0, self.highest_commit());
                Command::ReadIndex
            }
            _ => Command::Propose(text(self.commands)),
        };
        self.cluster.step(node, Input::Command { id, command });
    }

    fn crash_or_restart(&mut self) {
        let id = self.any();
        if self.cluster.machine(id).is_none() {
            boot(&mut self.cluster, id);
        } else if self.random.one_in(3) || cluster::leader(&self.cluster) == Some(id) {
            if self.random.one_in(2) {
                self.cluster.environment.stage.persist(id);
            }
            let keep = self.random.below(4) as usize;
            self.cluster.crash(id, keep);
        }
    }

    fn cut(&mut self) {
        let (a, b) = (self.any(), self.any());
        self.cluster.cut.insert((a, b));
        if self.random.one_in(2) {
            self.cluster.cut.insert((b, a));
        }
    }

    fn compact(&mut self) {
        let id = self.any();
        if self.cluster.machine(id).is_some() {
            cluster::compact(&mut self.cluster, id);
        }
    }

    fn configure(&mut self) {
        let Some(leader) = cluster::leader(&self.cluster) else { return };
        let mut voters = std::collections::BTreeSet::new();
        let mut learners = std::collections::BTreeSet::new();
        for id in (1..=MEMBERS).map(NodeId) {
            match self.random.below(4) {
                0 => {}
                1 => {
                    learners.insert(id);
                }
                _ => {
                    voters.insert(id);
                }
            }
        }
        let id = RequestId(0);
        self.cluster.step(leader, Input::Command { id, command: Command::Configure { voters, learners } });
    }

    fn transfer(&mut self) {
        let (Some(leader), target) = (cluster::leader(&self.cluster), self.any()) else { return };
        self.cluster.step(leader, Input::Command { id: RequestId(0), command: Command::Transfer(target) });
    }

    fn link(&mut self) {
        let ids: Vec<NodeId> = self.cluster.nodes.keys().copied().collect();
        if let (Some(id), Some(peer)) = (self.random.pick(&ids), self.random.pick(&ids))
            && id != peer
        {
            let up = self.random.one_in(2);
            self.cluster.step(id, Input::Link { peer, up });
            if !up {
                self.cluster.step(id, Input::Link { peer, up: true });
            }
        }
    }
}

const SEEDS: u64 = 400;

#[test]
fn hostile_worlds_keep_every_invariant_and_heal() {
    let mut exercised: BTreeMap<&'static str, u64> = BTreeMap::new();
    let mut served = 0;
    // Besides the first: a seed that once found a snapshot that was never finished.
    for seed in (0..SEEDS).chain([5860]) {
        let mut run = Run::new(seed, |_| {});
        if let Err(sentence) = run.run(4000) {
            panic!("seed {seed}: {sentence}\n{}", portrait(&run));
        }
        served += run.reads_served;
        for (name, count) in &run.cluster.notes {
            *exercised.entry(name).or_default() += count;
        }
    }
    for name in [
        "raft.leader",
        "raft.rejected",
        "raft.truncated",
        "raft.snapshot_installed",
        "raft.compacted",
        "raft.configured",
    ] {
        assert!(exercised.get(name).copied().unwrap_or(0) > 0, "nothing exercised {name}: {exercised:?}");
    }
    // No node lies in these worlds: what a leader calls nonsense would be a broken promise.
    assert_eq!(exercised.get("raft.nonsense"), None, "nonsense among honest nodes");
    assert!(served > 0, "no read was served");
    println!("{exercised:?}, reads served: {served}");
}

/// The first seed that shows a flaw, and what it shows.
fn hunt(seeds: u64, flaw: impl Fn(&mut Flaws)) -> Option<(u64, String)> {
    (0..seeds).find_map(|seed| {
        let mut run = Run::new(seed, |config| flaw(&mut config.flaws));
        let ran = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run.run(4000)));
        match ran {
            Ok(Ok(())) => None,
            // Slow is not wrong: only what must never happen shows a flaw.
            Ok(Err(sentence)) if sentence.starts_with("liveness") => None,
            Ok(Err(sentence)) => Some((seed, sentence)),
            Err(_) => Some((seed, String::from("an assertion failed"))),
        }
    })
}

/// Counting entries of an older term has a script of its own (`scripts/figure_8_flawed`): chance
/// seldom builds that story.
#[test]
fn every_flaw_is_found() {
    let flaws: [(&str, fn(&mut Flaws)); 7] = [
        ("reply_before_durable", |flaws| flaws.reply_before_durable = true),
        ("forget_vote", |flaws| flaws.forget_vote = true),
        ("read_without_quorum", |flaws| flaws.read_without_quorum = true),
        ("read_joins_question", |flaws| flaws.read_joins_question = true),
        ("vote_for_stale_log", |flaws| flaws.vote_for_stale_log = true),
        ("skip_joint", |flaws| flaws.skip_joint = true),
        ("append_without_check", |flaws| flaws.append_without_check = true),
    ];
    for (name, flaw) in flaws {
        let found = hunt(500, flaw);
        println!("{name}: {found:?}");
        assert!(found.is_some(), "{name} was not found in 500 runs");
    }
}

/// What the nodes of a run look like, for the person who reads a failure.
fn portrait(run: &Run) -> String {
    let mut text = format!("at {}\n", run.cluster.now);
    for (id, node) in &run.cluster.nodes {
        let mut view = View::default();
        match &node.machine {
            Some(raft) => raft.inspect(&mut view),
            None => view.show("down", true),
        }
        text.push_str(&format!("{id}"));
        for (name, value) in view.entries {
            text.push_str(&format!(" {name}={value}"));
        }
        text.push_str(&format!(" timers={:?} jobs={:?}\n", node.timers, node.jobs));
    }
    text
}
