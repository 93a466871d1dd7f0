//! Random runs with everything that Raft has: snapshots, arbitrary changes of members, transfers
//! and quiescence. Messages are lost, repeated and reordered, links are cut, and nodes crash. The
//! invariants are checked after every step, and the group must make progress when the faults end.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::*;
use synod_protocols::consensus::raft::*;
use synod_protocols::consensus::replicated_log::Slot;
use synod_sim::manual::{Due, InFlight};
use synod_sim::{Delay, Stream};

use super::cluster::{self, Cluster};
use crate::steered::boot;

const NODES: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];
/// The number of events with faults, and the most events after them.
const FAULTY_EVENTS: u64 = 4_000;
const CALM_EVENTS_MAX: u64 = 30_000;

struct Run {
    cluster: Cluster,
    draw: Stream,
    has_faults: bool,
    /// Whether the nodes get the estimates of a failure detector, which are arbitrary.
    has_detectors: bool,
    /// One in this many messages is lost.
    losses_between: u64,
    commands: u64,
    reads_served: u64,
}

fn draw_config(draw: &mut Stream) -> Config {
    let ms = Duration::from_millis;
    let pre_vote = draw.below(3) > 0;
    Config {
        election_least: ms(150),
        election_most: ms(300),
        heartbeat: ms(30),
        heartbeat_at_rest: *draw.pick(&[None, Some(ms(50))]),
        suspicion: *draw.pick(&[None, Some(ms(30))]),
        retry: ms(60),
        read_retry: ms(80),
        read_tries_max: 4,
        retained_entries_max: draw.below(12) as usize,
        append_bytes_max: 40 << draw.below(6),
        inflight_messages_max: draw.between(1, 6) as usize,
        pre_vote,
        // Without either, a node that has missed its removal deposes leaders for ever (paper,
        // section 6).
        check_quorum: draw.below(3) > 0 || !pre_vote,
        quiesce: pre_vote && draw.below(2) == 0,
        ..Config::default()
    }
}

impl Run {
    fn new(seed: u64, flaws: Flaws) -> Run {
        let mut draw = Stream::named(seed, "raft");
        let mut cluster = cluster::world(&[], "").seeded(seed);
        (cluster.sync_at_once, cluster.work_at_once, cluster.delay) =
            (false, false, Delay::micros(200, 8_200));
        cluster.environment.stage.chunk_commands = draw.between(5, 34) as usize;
        let config = &mut cluster.environment.group.config;
        config.options = Config { flaws, ..draw_config(&mut draw) };
        config.members.extend(&NODES[..*draw.pick(&[3, 3, 3, 4, 5])]);
        NODES.into_iter().for_each(|node| boot(&mut cluster, node));
        Run {
            cluster,
            draw,
            has_faults: true,
            has_detectors: false,
            losses_between: 4 + seed % 40,
            commands: 0,
            reads_served: 0,
        }
    }

    /// Makes the events with faults. An error is the first violation.
    fn suffer(&mut self) -> Result<(), String> {
        (0..FAULTY_EVENTS).try_for_each(|_| self.event())
    }

    /// Ends the faults, and makes events until all members have committed a new entry.
    fn recover(&mut self) -> Result<(), String> {
        self.has_faults = false;
        self.cluster.cut.clear();
        for node in NODES {
            if self.cluster.machine(node).is_none() {
                boot(&mut self.cluster, node);
            }
        }
        let goal = self.cluster.environment.group.history.log.chosen().0;
        for _ in 0..CALM_EVENTS_MAX {
            self.event()?;
            let has_passed = |id| self.cluster.machine(id).is_some_and(|raft| raft.commit().0 > goal);
            let leader = cluster::leader(&self.cluster).and_then(|id| self.cluster.machine(id));
            if leader
                .is_some_and(|raft| raft.is_established() && raft.configuration().members().all(has_passed))
            {
                return Ok(());
            }
        }
        Err(format!("liveness: no progress beyond index {goal} without faults"))
    }

    fn event(&mut self) -> Result<(), String> {
        let (node, other) = (*self.draw.pick(&NODES), *self.draw.pick(&NODES));
        let leader = cluster::leader(&self.cluster).unwrap_or(node);
        let is_up = self.cluster.machine(node).is_some();
        match self.draw.below(if self.has_faults { 100 } else { 60 }) {
            0..=19 => drop(self.cluster.sync(node)),
            20..=27 => drop(self.cluster.work(node)),
            28..=35 if self.has_faults || self.one_in(8) => self.request(node, leader),
            60 if !is_up => boot(&mut self.cluster, node),
            60 if node == leader || self.one_in(3) => self.crash(node),
            61 if self.one_in(3) => {
                let links = [(node, other), (other, node)];
                self.cluster.cut.extend(&links[..self.draw.between(1, 2) as usize]);
            }
            62 if self.one_in(4) => self.cluster.cut.clear(),
            63 if is_up => cluster::compact(&mut self.cluster, node),
            64 if self.one_in(2) => {
                let roles = NODES.map(|node| (node, *self.draw.pick(&["none", "learner", "voter", "voter"])));
                let with =
                    |role| roles.iter().filter(|(_, has)| *has == role).map(|(node, _)| *node).collect();
                self.cluster
                    .command(leader, Command::Configure { voters: with("voter"), learners: with("learner") });
            }
            65 if self.one_in(3) => drop(self.cluster.command(leader, Command::Transfer(node))),
            66 if node != other && self.one_in(2) => {
                if self.one_in(2) {
                    self.cluster.step(node, Input::Link { peer: other, up: false });
                }
                self.cluster.step(node, Input::Link { peer: other, up: true });
            }
            67 if self.has_detectors => self.estimate(node),
            _ => self.pass_time(),
        }
        let history = &mut self.cluster.environment.group.history.log;
        for (_, node, id, reply) in self.cluster.replies.drain(..) {
            let Reply::ReadAt(index) = reply else { continue };
            self.reads_served += 1;
            history.answered(node, id, Slot(index.0)).map_err(|broken| broken.to_string())?;
        }
        self.cluster.violation.take().map_or(Ok(()), Err)
    }

    fn estimate(&mut self, node: NodeId) {
        let Some(raft) = &mut self.cluster.node(node).machine else { return };
        let mut timing = Timing::new(raft.config());
        let mut time = |least, most| Duration::from_millis(self.draw.between(least, most));
        // A silence below the heartbeat interval would keep the group from progress.
        (timing.silence, timing.silence_at_rest) = (time(60, 300), time(80, 300));
        (timing.reluctance, timing.election) = (time(0, 50), time(0, 400));
        (timing.round_trip, timing.sync) = (time(0, 30), time(0, 30));
        raft.set_timing(timing);
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.draw.below(count) == 0
    }

    /// Lets the next timer fire, or the next message arrive. It may be lost or repeated.
    fn pass_time(&mut self) {
        if let Some((at, Due::Message(index))) = self.cluster.next_due().filter(|_| self.has_faults) {
            if self.one_in(self.losses_between) {
                return drop(self.cluster.network.remove(index));
            }
            if self.one_in(20) {
                let arrives = at + Duration::from_micros(self.draw.below(8_000));
                self.cluster.network.push(InFlight { arrives, ..self.cluster.network[index].clone() });
            }
        }
        if !self.cluster.advance() {
            self.cluster.now = self.cluster.now + Duration::from_millis(10);
        }
    }

    /// Proposes or reads, mostly at the leader.
    fn request(&mut self, node: NodeId, leader: NodeId) {
        self.commands += 1;
        let text = |part: u64| format!("c{}.{part}", self.commands).into();
        let command = match self.draw.below(6) {
            0 => Command::ProposeBatch((0..3).map(text).collect()),
            1 | 2 => Command::ReadIndex,
            _ => Command::Propose(text(0)),
        };
        let chosen = self.cluster.environment.group.history.log.chosen();
        let id = self.cluster.command(*self.draw.pick(&[node, leader, leader]), command);
        self.cluster.environment.group.history.log.asked(id, chosen);
    }

    fn crash(&mut self, node: NodeId) {
        if self.one_in(2) {
            self.cluster.environment.stage.persist(node);
        }
        self.cluster.crash(node, self.draw.below(4) as usize);
    }
}

// Guarantee (raft): Election Safety: each term has at most one leader.
// Guarantee (raft): Leader Append-Only: a leader never changes or removes an entry in its own log.
// Guarantee (raft): Log Matching: if two logs have an entry with the same index and term, they are
// identical up to that entry.
// Guarantee (raft): Leader Completeness: a new leader has every committed entry.
// Guarantee (raft): State Machine Safety: two nodes never commit different entries at the same
// index.
// Guarantee (raft): A node's term and commit index never decrease.
// Guarantee (raft): A node stores a vote or an entry on disk before it acknowledges it.
// Guarantee (raft): A committed entry is on the disks of a majority.
// Guarantee (raft): A group makes progress whenever a majority can communicate.
#[test]
fn every_invariant_holds_and_the_group_recovers() {
    let (mut notes, mut reads_served) = (BTreeMap::new(), 0);
    for seed in 0..150 {
        let mut run = Run::new(seed, Flaws::default());
        if let Err(violation) = run.suffer().and_then(|()| run.recover()) {
            panic!("seed {seed}: {violation}\n{:#?}", run.cluster.nodes);
        }
        reads_served += run.reads_served;
        notes.append(&mut run.cluster.notes);
    }
    for name in ["leader", "rejected", "truncated", "snapshot_installed", "compacted", "configured"] {
        assert!(notes.contains_key(&*format!("raft.{name}")), "no run exercised {name}: {notes:?}");
    }
    assert!(!notes.contains_key("raft.nonsense"), "an honest node sent an invalid message");
    assert!(reads_served > 0, "no read was served");
}

// Guarantee (raft): Safety does not depend on the estimates of a failure detector.
#[test]
fn every_invariant_holds_with_arbitrary_estimates() {
    let mut suspicions = 0;
    for seed in 0..150 {
        let mut run = Run { has_detectors: true, ..Run::new(seed, Flaws::default()) };
        if let Err(violation) = run.suffer().and_then(|()| run.recover()) {
            panic!("seed {seed}: {violation}\n{:#?}", run.cluster.nodes);
        }
        suspicions += run.cluster.notes.get("raft.suspected").unwrap_or(&0);
    }
    assert!(suspicions > 0, "no detector suspected a leader");
}

// Guarantee (raft): A read index covers every entry that was committed before the read began.
/// The other known bugs are weaknesses in the laboratory.
#[test]
#[ignore = "slow"]
fn the_bugs_of_forwarded_reads_and_joint_changes_are_found() {
    let none = Flaws::default();
    for flaws in [Flaws { read_joins_question: true, ..none }, Flaws { skip_joint: true, ..none }] {
        let is_found =
            |seed| !matches!(std::panic::catch_unwind(|| Run::new(seed, flaws).suffer()), Ok(Ok(())));
        assert!((0..500).any(is_found), "500 runs do not show {flaws:?}");
    }
}
