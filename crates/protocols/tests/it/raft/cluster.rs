//! What a Raft cluster has around it: a state machine beside each node, with its snapshots, and the
//! invariants.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::*;
use synod_protocols::consensus::raft::invariants::History;
use synod_protocols::consensus::raft::*;

use crate::steered::{World, boot, world};

pub type Cluster = World<StateMachines>;

/// A state machine that keeps all commands.
#[derive(Clone, Debug, Default)]
pub struct StateMachine {
    pub point: SnapshotMeta,
    pub commands: Vec<Bytes>,
}

/// A node's state machine, and what it needs besides.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    pub config: Config,
    pub machine: StateMachine,
    /// What a crash leaves.
    persisted: StateMachine,
    /// The snapshots that its peers are reading.
    snapshots: BTreeMap<NodeId, StateMachine>,
    /// Commands of a snapshot that is coming in.
    partial: Vec<Bytes>,
    /// The next chunk that comes in is found to be damaged.
    pub spoils_next: bool,
}

/// The state machines of all nodes.
pub struct StateMachines {
    pub replicas: BTreeMap<NodeId, Replica>,
    pub history: History,
    /// How many commands a chunk of a snapshot has.
    pub chunk_commands: usize,
}

impl Default for StateMachines {
    fn default() -> Self {
        StateMachines { replicas: BTreeMap::new(), history: History::default(), chunk_commands: 2 }
    }
}

pub fn new() -> Cluster {
    world(StateMachines::default(), [])
}

pub fn add(cluster: &mut Cluster, id: NodeId, config: Config, first: Configuration) {
    cluster.environment.stage.add(id, config, first);
    boot(cluster, id);
}

pub fn leader(cluster: &Cluster) -> Option<NodeId> {
    let leaders = cluster.machines().filter(|(_, raft)| raft.role() == Role::Leader);
    leaders.max_by_key(|(_, raft)| raft.term()).map(|(id, _)| id)
}

/// Persists the state machine and lets the log be cut.
pub fn compact(cluster: &mut Cluster, id: NodeId) {
    let point = cluster.environment.stage.persist(id);
    cluster.step(id, Input::Command { id: RequestId(0), command: Command::Compact(point) });
}

/// Gives a node a past: it comes back with entries of these terms, and has voted for nobody in
/// `term`.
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

impl StateMachines {
    pub fn add(&mut self, id: NodeId, config: Config, first: Configuration) {
        let point = SnapshotMeta { configuration: first, ..SnapshotMeta::default() };
        let persisted = StateMachine { point, ..StateMachine::default() };
        self.replicas.insert(id, Replica { config, persisted, ..Replica::default() });
    }

    pub fn replica(&mut self, id: NodeId) -> &mut Replica {
        self.replicas.get_mut(&id).expect("a node of the cluster")
    }

    /// A node starts with what its last life has persisted.
    pub fn raft(&mut self, id: NodeId) -> Raft {
        self.history.restarted(id);
        let replica = self.replica(id);
        replica.machine = replica.persisted.clone();
        replica.snapshots.clear();
        replica.partial.clear();
        Raft::new(id, replica.config.clone(), replica.machine.point.clone())
    }

    /// Makes a state machine durable as it stands.
    pub fn persist(&mut self, id: NodeId) -> SnapshotMeta {
        let replica = self.replica(id);
        replica.persisted = replica.machine.clone();
        replica.persisted.point.clone()
    }
}

impl Replica {
    pub fn apply(&mut self, entries: &[Entry]) {
        let StateMachine { point, commands } = &mut self.machine;
        for entry in entries {
            assert_eq!(entry.index.0, point.index.0 + 1, "entries are reported in order, without gap");
            (point.index, point.term) = (entry.index, entry.term);
            match &entry.payload {
                Payload::Command(bytes) => commands.push(bytes.clone()),
                Payload::Configuration(configuration) => point.configuration = configuration.clone(),
                Payload::Noop => {}
            }
        }
    }

    /// Snapshots in chunks of a few commands, each with its length before it.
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
                let first = cursor.first().map_or(0, |place| usize::from(*place));
                let end = (first + chunk_commands).min(snapshot.commands.len());
                let mut data = Vec::new();
                for command in &snapshot.commands[first..end] {
                    data.push(u8::try_from(command.len()).expect("short commands"));
                    data.extend_from_slice(command);
                }
                let next = (end < snapshot.commands.len())
                    .then(|| Bytes::from(vec![u8::try_from(end).expect("few commands")]));
                let point = snapshot.point.clone();
                Some(Done::Read { peer, point, chunk: Chunk { cursor, next, data: data.into() } })
            }
            Job::Release { peer } => {
                self.snapshots.remove(&peer);
                None
            }
            Job::Install { point, .. } if std::mem::take(&mut self.spoils_next) => {
                Some(Done::Uninstallable { point })
            }
            Job::Install { point, chunk: Chunk { cursor, next, mut data }, .. } => {
                if cursor.is_empty() {
                    self.partial.clear();
                }
                while !data.is_empty() {
                    let length = usize::from(data.split_to(1)[0]);
                    self.partial.push(data.split_to(length));
                }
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
