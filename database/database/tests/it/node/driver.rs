//! A single node with its log, replica and clock, advanced step by step.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use synod_machine::*;
use synod_sim::manual::{Cluster, Workers};
use synod_storage::kv::MemoryKv;

use crate::common::*;

/// A cluster of which only one node is there.
pub struct Driver(Cluster<Node, Workers<Replica<MemoryKv>>>);

impl Deref for Driver {
    type Target = Cluster<Node, Workers<Replica<MemoryKv>>>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Driver {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Driver {
    /// A node that starts for the first time, in a cluster with these voters.
    pub fn new(voters: &[NodeId]) -> Driver {
        Driver::configured(voters, raft::Config::default())
    }

    /// As [`Driver::new`], with this configuration of Raft in place of the default.
    pub fn configured(voters: &[NodeId], config: raft::Config) -> Driver {
        let mut driver = Driver(Cluster::with(Workers(BTreeMap::new())));
        driver.sync_at_once = false;
        driver.work_at_once = false;
        driver.start(voters, config, MemoryKv::new());
        driver
    }

    fn start(&mut self, voters: &[NodeId], raft: raft::Config, engine: MemoryKv) {
        let replica = Replica::open(config(ME, voters), engine).unwrap();
        let node = node_of(&replica, raft);
        self.environment.0.insert(ME, replica);
        self.0.start(ME, node);
    }

    /// A started node that leads its cluster of one.
    pub fn leading() -> Driver {
        let mut driver = Driver::new(&[ME]);
        driver.run();
        driver.fire_next();
        driver.run();
        assert_eq!(driver.group().leader(), Some(ME), "one voter elects itself");
        driver
    }

    /// A power cut, and another start. Only the log and the persisted state of the engine survive.
    pub fn crash(&mut self, voters: &[NodeId]) {
        self.0.crash(ME, 0);
        let replica = self.environment.0.remove(&ME).unwrap();
        let mut engine = replica.into_engine();
        engine.crash(0);
        self.start(voters, raft::Config::default(), engine);
    }

    pub fn group(&self) -> &Node {
        self.machine(ME).unwrap()
    }

    pub fn replica(&self) -> &Replica<MemoryKv> {
        &self.environment.0[&ME]
    }

    /// The jobs that are not done yet.
    pub fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.nodes[&ME].jobs.iter()
    }

    /// The writes, durable or not.
    pub fn log(&self) -> impl Iterator<Item = &Write> {
        self.nodes[&ME].log.iter().map(|(_, write)| write)
    }

    /// Whether a write waits for the disk.
    pub fn is_unsynced(&self) -> bool {
        let node = &self.nodes[&ME];
        node.log.last().is_some_and(|(last, _)| *last > node.durable)
    }

    pub fn command(&mut self, command: Command) -> RequestId {
        self.0.command(ME, command)
    }

    pub fn step(&mut self, input: Input<Node>) {
        self.0.step(ME, input);
    }

    /// Makes all writes durable.
    pub fn sync(&mut self) -> bool {
        self.0.sync(ME)
    }

    /// Does the waiting jobs of the replica.
    pub fn work(&mut self) {
        while self.0.work(ME) {}
    }

    /// Runs until the node only waits for a timer.
    pub fn run(&mut self) {
        while self.sync() || self.jobs().next().is_some() {
            self.work();
        }
    }

    /// Advances the clock to the next timer.
    pub fn fire_next(&mut self) {
        let (_, node, timer) = self.next_timer().expect("some deadline is set");
        self.fire(node, timer);
    }

    /// Advances the clock, and runs everything that follows.
    pub fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while self.next_timer().is_some_and(|(at, ..)| at <= until) {
            self.fire_next();
            self.run();
        }
        self.now = until;
    }

    /// Passes a message of the peer to the node.
    pub fn receive(&mut self, message: Message) {
        self.step(Input::Receive { from: PEER, message });
    }

    /// Sends a command, runs, and takes its answers.
    pub fn ask(&mut self, command: Command) -> Vec<Reply> {
        let id = self.command(command);
        self.run();
        self.answers(id)
    }

    /// Takes the answers to a request.
    pub fn answers(&mut self, id: RequestId) -> Vec<Reply> {
        self.replies.extract_if(.., |(_, _, to, _)| *to == id).map(|(.., reply)| reply).collect()
    }
}
