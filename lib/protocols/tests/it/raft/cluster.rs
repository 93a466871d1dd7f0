//! [`Replicas`]: the state machines beside the nodes of a Raft group, with their snapshots.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::*;
use synod_protocols::consensus::raft::*;

use crate::steered::{self, World, boot, configured};

pub type Cluster = World<Raft, Replicas>;

/// A state machine that keeps all commands.
#[derive(Clone, Default)]
pub struct StateMachine {
    pub point: SnapshotMeta,
    pub commands: Vec<Bytes>,
}

/// A node's state machine and its worker.
#[derive(Default)]
pub struct Replica {
    pub machine: StateMachine,
    /// The state that survives a crash.
    persisted: StateMachine,
    /// The snapshots that its peers are reading.
    snapshots: BTreeMap<NodeId, StateMachine>,
    /// The commands of a snapshot that is being received.
    partial: Vec<Bytes>,
    /// Whether the next received chunk counts as damaged.
    pub spoils_next: bool,
}

/// The state machines of all nodes.
pub struct Replicas {
    pub replicas: BTreeMap<NodeId, Replica>,
    /// The number of commands in a chunk of a snapshot.
    pub chunk_commands: usize,
}

impl Default for Replicas {
    fn default() -> Self {
        Replicas { replicas: BTreeMap::new(), chunk_commands: 2 }
    }
}

/// A group of nodes with these options.
pub fn world(nodes: &[NodeId], options: &str) -> Cluster {
    steered::world(configured::<Raft>(nodes, options), nodes)
}

/// The leader of the highest term.
pub fn leader(cluster: &Cluster) -> Option<NodeId> {
    let leaders = cluster.machines().filter(|(_, raft)| raft.role() == Role::Leader);
    leaders.max_by_key(|(_, raft)| raft.term()).map(|(id, _)| id)
}

/// Persists a state machine, and compacts the log.
pub fn compact(cluster: &mut Cluster, id: NodeId) {
    let point = cluster.environment.stage.persist(id);
    cluster.step(id, Input::Command { id: RequestId(0), command: Command::Compact(point) });
}

/// Restarts a node in `term`, without a vote, on a log with entries of these terms.
pub fn remember(cluster: &mut Cluster, id: NodeId, terms: &[u64], term: u64) {
    cluster.wipe(id);
    let entry =
        |(term, index): (&u64, u64)| Entry { term: Term(*term), index: Index(index), payload: Payload::Noop };
    let entries = terms.iter().zip(1..).map(entry).collect();
    let vote = Write::Vote { term: Term(term), vote: None };
    let node = cluster.node(id);
    node.log = vec![(Ticket(1), vote), (Ticket(2), Write::Append(entries))];
    node.durable = Ticket(2);
    boot(cluster, id);
}

impl Replicas {
    pub fn replica(&mut self, id: NodeId) -> &mut Replica {
        self.replicas.entry(id).or_default()
    }

    /// Makes the present state of a state machine durable.
    pub fn persist(&mut self, id: NodeId) -> SnapshotMeta {
        let replica = self.replica(id);
        replica.persisted = replica.machine.clone();
        replica.persisted.point.clone()
    }
}

impl Replica {
    /// Goes back to the persisted state, or to the base of a new machine's log, and returns its
    /// point.
    pub fn restart(&mut self, first: &Raft) -> SnapshotMeta {
        let mut persisted = std::mem::take(&mut self.persisted);
        if persisted.point.index == Index(0) {
            persisted.point = first.log().base_meta();
        }
        *self = Replica { machine: persisted.clone(), persisted, ..Replica::default() };
        self.machine.point.clone()
    }

    pub fn apply(&mut self, entries: &[Entry]) {
        let StateMachine { point, commands } = &mut self.machine;
        for entry in entries {
            (point.index, point.term) = (entry.index, entry.term);
            match &entry.payload {
                Payload::Command(bytes) => commands.push(bytes.clone()),
                Payload::Configuration(configuration) => point.configuration = configuration.clone(),
                Payload::Noop => {}
            }
        }
    }

    /// Reads and installs snapshots. A chunk has a few commands, each followed by a newline, and
    /// its cursor is the number of the first one.
    pub fn work(&mut self, job: Job, chunk_commands: usize) -> Option<Done> {
        match job {
            Job::Read { peer, point, cursor } => {
                if point.is_none() {
                    self.snapshots.insert(peer, self.machine.clone());
                }
                let snapshot = self.snapshots.get(&peer);
                let Some(snapshot) = snapshot.filter(|s| point.is_none_or(|point| point == s.point)) else {
                    return Some(Done::Unreadable { peer });
                };
                let first = String::from_utf8_lossy(&cursor).parse().unwrap_or(0);
                let end = snapshot.commands.len().min(first + chunk_commands);
                let lines = snapshot.commands[first..end].iter().flat_map(|command| [command, &b"\n"[..]]);
                let next = (end < snapshot.commands.len()).then(|| end.to_string().into());
                let chunk = Chunk { cursor, next, data: lines.flatten().copied().collect() };
                Some(Done::Read { peer, point: snapshot.point.clone(), chunk })
            }
            Job::Release { peer } => {
                self.snapshots.remove(&peer);
                None
            }
            Job::Install { point, .. } if std::mem::take(&mut self.spoils_next) => {
                Some(Done::Uninstallable { point })
            }
            Job::Install { point, chunk: Chunk { cursor, next, data }, .. } => {
                if cursor.is_empty() {
                    self.partial.clear();
                }
                self.partial
                    .extend(String::from_utf8_lossy(&data).lines().map(|line| line.to_owned().into()));
                if next.is_none() {
                    let commands = std::mem::take(&mut self.partial);
                    self.machine = StateMachine { point: point.clone(), commands };
                    self.persisted = self.machine.clone();
                }
                Some(Done::Installed { point, next })
            }
        }
    }
}
