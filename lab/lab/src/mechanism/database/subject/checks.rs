//! The checks after each step, and their restart when another cluster replaces the first.
//!
//! A forced or restored cluster breaks with the history of its original on purpose. So the checks
//! of the original end there. A new oracle is given the entries that the new cluster must have, and
//! members of the original that keep running are not observed.

use std::time::Duration;

use bytes::BytesMut;
use synod_check::etcd::LeaseEnd;
use synod_database::node::{Job, Message, Node};
use synod_database::raft::{self, invariants};
use synod_machine::{Effect, NodeId};
use synod_sim::{Clients, InputKind, Step, Violation};

use super::DatabaseSubject;
use crate::mechanism::database::driver::Inheritance;
use crate::mechanism::database::model;
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::oracle::{Fact, Horizon, Oracle};
use crate::mechanism::database::properties::WIRE;
use crate::mechanism::database::shards::copies::Durability;

/// The operations that clients may add in a new cluster.
const OPERATIONS_OF_NEW_CLUSTER: u64 = 1_000;
/// At least this many operations are kept, and at most twice as many. Runs of most hunts have
/// fewer.
const OPERATIONS_REMEMBERED: u64 = 10_000;
/// One in this many messages is encoded and decoded as a check.
const MESSAGES_BETWEEN: u64 = 37;

impl DatabaseSubject {
    /// Checks a step of a node of the present cluster.
    pub(super) fn check_step(&mut self, view: &dyn Nodes, step: &Step<'_, Node>) -> Result<(), Violation> {
        let (node, now) = (step.node, step.time.since_start());
        let group = view.node(node).expect("a node that steps is up");
        match step.given {
            InputKind::Start => {
                if let Some(inheritance) = self.driver.take_inheritance() {
                    self.inherit(node, now, inheritance)?;
                }
                if let Some(entries) = self.driver.forced_log.take() {
                    self.committed(node, now, &entries)?;
                    self.inherited = self.oracle.applied();
                }
                self.consensus.restarted(node);
                self.comparison.compare(&self.oracle, view, node)?;
            }
            InputKind::Command(id) => self.pool.request_received(node, id),
            InputKind::Done if self.comparison.due(node) => {
                self.comparison.compare(&self.oracle, view, node)?
            }
            _ => {}
        }
        self.maintainers.stepped(view, step, &self.oracle)?;
        self.check_consensus(group, step)?;
        if self.planner.is_some() {
            let replica = view.replica(node).expect("a node that steps is up");
            self.durability.note(replica, self.driver.has_lost_data(node));
        }
        self.durability.removals.note(step);
        for effect in step.effects {
            match effect {
                Effect::Work(Job::Apply { entries, .. }) => self.committed(node, now, entries)?,
                Effect::Send { message, .. } => self.check_wire(node, message)?,
                Effect::Note { name: "raft.snapshot_installed", .. } => {
                    self.comparison.compare(&self.oracle, view, node)?
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_consensus(&mut self, group: &Node, step: &Step<'_, Node>) -> Result<(), Violation> {
        let (node, raft) = (step.node, group.raft());
        self.driver.check_votes(group, step)?;
        if self.driver.is_impostor(node) {
            self.pool.node_lost_data(node);
            // Its broken promises do no harm until a member with a vote sends it a message.
            let counts = |from| self.operator.members.contains(&from) && !self.driver.has_lost_data(from);
            if !matches!(step.given, InputKind::Receive(from) if counts(from)) {
                return Ok(());
            }
        } else {
            // An entry that a majority has can be applied before this node's own disk has it.
            let applied = self.pool.applied.entry(node).or_default();
            *applied = group.applied().min(raft.durable_index()).0.max(*applied);
        }
        match self.consensus.check_step(raft) {
            // A member that joins a forced cluster replays entries whose majority is gone.
            Err(broken) if broken.property == "durability" && raft.commit().0 <= self.inherited => Ok(()),
            checked => checked.map_err(|broken| Violation::new(broken.property, [node], broken.sentence)),
        }
    }

    /// Ends the checks of the first cluster, and directs the clients to the new one.
    pub(super) fn begin_epoch(&mut self, clients: &mut Clients<Node>) -> Result<(), Violation> {
        self.leases.judge_all(&self.oracle)?;
        self.pool.judge_remaining(clients.now().since_start())?;
        self.pool.begin_epoch();
        self.leases.begin_epoch();
        self.comparison.begin_epoch();
        self.consensus = invariants::History::default();
        let load = &mut self.config.load;
        self.watchers.begin_epoch(load, &mut clients.draw);
        load.operations_max = self.pool.known.operations + OPERATIONS_OF_NEW_CLUSTER;
        // Clients would publish the ids of the original's directories.
        load.mix.upkeep = 0;
        self.start_clients(clients);
        Ok(())
    }

    /// Makes the oracle of a new cluster, whose first member has started.
    fn inherit(&mut self, node: NodeId, now: Duration, inheritance: Inheritance) -> Result<(), Violation> {
        let mut entries = self.log.take().expect("the log is kept in a run whose cluster ends");
        entries.truncate(inheritance.index.0 as usize);
        entries.extend(inheritance.entries);
        let empty = self
            .planner
            .as_ref()
            .map_or_else(Oracle::default, |_| Oracle::with_shards(self.driver.founders()));
        let original = std::mem::replace(&mut self.oracle, empty);
        // The maps of these entries were checked when they were new.
        self.durability.is_paused = true;
        self.committed(node, now, &entries)?;
        self.inherited = self.oracle.applied();
        if let Some(revision) = inheritance.restored {
            self.oracle.restore(revision, original.permissions().newest());
        }
        if let Some(shared_state) = inheritance.shared_state {
            self.oracle.restore_shards(shared_state);
            self.durability = Durability::after(self.oracle.shard_map().cloned().unwrap_or_default());
            self.driver.count("shards.restored clusters");
        }
        Ok(())
    }

    /// Passes committed entries to the oracle, and checks their consequences.
    fn committed(&mut self, node: NodeId, now: Duration, entries: &[raft::Entry]) -> Result<(), Violation> {
        self.forget(now)?;
        if let Some(log) = &mut self.log {
            log.extend(entries.iter().filter(|entry| entry.index.0 > self.oracle.applied()).cloned());
        }
        let known = self.oracle.history().changes.len();
        let was_divided = self.oracle.divided_at().is_some();
        let facts = self.oracle.feed(node, entries)?;
        if let Some(revision) = self.oracle.divided_at().filter(|_| !was_divided) {
            self.driver.count("shards.keyspaces divided");
            self.pool.divided(revision);
        }
        if let Some(map) = self.oracle.shard_map().filter(|_| !self.durability.is_paused) {
            self.durability.check(map, &|id| self.oracle.is_former(id))?;
            self.durability.removals.check(entries, &self.oracle)?;
        }
        if self.pool.keeps_history {
            let changes = &self.oracle.history().changes[known..];
            changes.iter().for_each(|change| self.pool.windows.changed(change.clone()));
        }
        for fact in facts {
            match fact {
                Fact::Decided(id) => self.pool.decided(id, now, &self.oracle)?,
                Fact::BeyondModel(revision) => self.pool.committed_unseen(
                    model::making(self.oracle.history().at(revision)),
                    revision,
                    now,
                )?,
                Fact::Ended { lease, revision, revoked } => {
                    self.leases.ended(node, lease, LeaseEnd { at: now, revision, revoked })?;
                    if let Some(revision) = revision.filter(|_| !revoked) {
                        self.pool.lease_expired(lease, revision, now)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Forgets history that is so old that clients rarely request it.
    fn forget(&mut self, now: Duration) -> Result<(), Violation> {
        let operations = self.pool.known.operations;
        if operations < self.marked_at + OPERATIONS_REMEMBERED {
            return Ok(());
        }
        self.marked_at = operations;
        let request = self.pool.newest_request;
        let newest = (now, Horizon { revision: self.oracle.revision(), request });
        let (at, horizon) = std::mem::replace(&mut self.next_horizon, newest);
        self.leases.judge_all(&self.oracle)?;
        self.leases.forget(model::number(horizon.revision), at);
        self.oracle.forget(horizon);
        self.pool.forget(horizon, now, &self.oracle);
        self.comparison.forget(&self.oracle);
        Ok(())
    }

    /// Checks that messages are unchanged after encoding and decoding.
    fn check_wire(&mut self, node: NodeId, message: &Message) -> Result<(), Violation> {
        self.messages += 1;
        if !self.messages.is_multiple_of(MESSAGES_BETWEEN) {
            return Ok(());
        }
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        match Message::decode(bytes.freeze()) {
            Some(decoded) if decoded == *message => Ok(()),
            decoded => {
                let sentence = format!("{message:?} is read back as {decoded:?}");
                Err(Violation::new(WIRE, [node], sentence))
            }
        }
    }
}
