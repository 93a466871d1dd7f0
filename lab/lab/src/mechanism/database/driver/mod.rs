//! [`Driver`]: the work of a server around its node, through the same code of `synod_database`.
//!
//! - A start brings the store up to the log, and clients wait if it may still be behind
//!   ([`start`]).
//! - Messages pass only between peers that have checked each other's lives ([`links`]).
//! - A member that has lost data starts again without a vote, and catches up ([`losses`]).
//! - A data directory has more than a log and a store, and can be copied, damaged and restored
//!   ([`directory`]).
//! - A member goes on with what is sound of a damaged log ([`damaged_log`]).

mod damaged_log;
mod directory;
mod links;
mod losses;
mod start;
pub mod votes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_database::guard::{LogNote, Remnant};
use synod_database::node::{Command, Job, Node};
use synod_database::peers::Peers;
use synod_database::raft::{Configuration, Entry, EntryId, Index, RecoveryFlaw};
use synod_database::replica::Replica;
use synod_database::{Consistency, Query};
use synod_machine::{Effect, NodeId, RequestId};
use synod_sim::{Clients, InputKind, Intervention, LogSource, Plan, Step, Stream, Violation};
use synod_storage::kv::MemoryKv;

use super::nodes::Nodes;
use super::shards::Layout;
use super::workload::LANE;
use directory::Directory;
use votes::Votes;

pub use directory::{Backup, DirectoryCopy};
pub use start::{Inheritance, Start, entries_after};

/// How often a driver notes its commit index, and sends its progress to its peers.
pub const NOTE_EVERY: Duration = Duration::from_millis(250);

/// A known bug of the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverFlaw {
    /// The peers are the members of the applied list, however old it is.
    PeersFromReplayedLists,
    /// A batch of entries becomes one write. The driver only passes this switch on.
    WriteNotCut,
    /// A follower forwards its window in one message. The driver only passes this switch on.
    ForwardNotCut,
    /// A follower forwards all its pending changes at once. The driver only passes this switch on.
    ForwardWithoutWindow,
    /// A node serves clients from its store as it finds it.
    StartsFromStoreAlone,
    /// Peers do not check each other's lives.
    AdmitsAnyDirectory,
    /// A restored cluster has the id of the original.
    RestoreKeepsClusterId,
    /// A restore does not end logins.
    RestoreKeepsLogins,
    /// Each restored member places the shards in its own way.
    RestoredMembersDisagree,
    /// A store is opened without a check of its checksum.
    OpensDamagedStore,
    /// A start does not compare the length of the log with its note.
    IgnoresShorterLog,
    /// The leader gives a vote to any observer. The driver only passes this switch on.
    VoteIgnoresLog,
    /// A forced start asks its peers only whether they have a leader.
    ForceAsksOnlyForLeader,
    /// The advice names any member that has its disk.
    AdviceIgnoresLogs,
    /// A bug of a recovering member. The driver only passes this switch on.
    Recovery(RecoveryFlaw),
}

/// The drivers of all nodes.
pub struct Driver {
    /// The bug that is switched on.
    pub flaw: Option<DriverFlaw>,
    /// The configuration with which the log begins.
    founders: Configuration,
    /// Whether a restored cluster is divided into shards.
    has_shards: bool,
    directories: BTreeMap<NodeId, Directory>,
    processes: BTreeMap<NodeId, Process>,
    /// How the next start of a node differs from an ordinary one.
    starts: BTreeMap<NodeId, Start>,
    /// What the damaged log of a node that is starting has had.
    remnant: Option<Remnant>,
    retired: BTreeSet<NodeId>,
    /// The number of clusters before the one that clients use.
    epoch: u32,
    /// Earlier requests were meant for an earlier cluster.
    first_request: RequestId,
    inheritance: Option<Inheritance>,
    /// The log of a member that was just forced within its cluster. All of it counts as committed.
    pub forced_log: Option<Vec<Entry>>,
    /// Whether a removed member ends when it learns of its removal from a peer.
    ends_when_removed: bool,
    /// One in this many notes of the commit index reaches the disk.
    notes_between: u64,
    /// The nodes that must request a linearizable read.
    readers: Vec<NodeId>,
    own_reads: BTreeSet<RequestId>,
    /// A node that has just received a roster which may be newer than its log.
    pub laggard: Option<NodeId>,
    interventions: VecDeque<Intervention>,
    violation: Option<Violation>,
    draw: Stream,
    /// The settings and the checks of observers.
    pub votes: Votes,
    /// The counts of events, by name.
    pub counts: BTreeMap<&'static str, u64>,
}

/// The memory of one driver.
struct Process {
    peers: Peers,
    /// The members to keep links to.
    members: BTreeSet<NodeId>,
    /// The members of the applied list, if there is one.
    listed: Option<BTreeSet<NodeId>>,
    /// See [`Replica::members_changed`].
    members_changed: u64,
    /// The last entry that the replica had applied at the start.
    applied_at_start: Index,
    /// The admitted peers, each with the time of its next note of progress.
    admitted: BTreeMap<NodeId, Duration>,
    /// Clients wait until a linearizable read has succeeded.
    is_behind: bool,
    /// That read has succeeded. Requests wait until the earlier ones are released, to keep order.
    has_caught_up: bool,
}

impl Driver {
    /// The drivers of a plan, whose cluster begins with these members.
    pub fn new(plan: &Plan, founders: Configuration) -> Self {
        let mut draw = Stream::named(plan.workload, "driver");
        let directory = |node| (node, Directory::first(node, &founders));
        Driver {
            flaw: None,
            directories: (1..=plan.nodes).map(NodeId).map(directory).collect(),
            founders,
            has_shards: Layout::of(plan).is_some(),
            processes: BTreeMap::new(),
            starts: BTreeMap::new(),
            remnant: None,
            retired: BTreeSet::new(),
            epoch: 0,
            first_request: RequestId::default(),
            inheritance: None,
            forced_log: None,
            ends_when_removed: draw.below(2) == 0,
            notes_between: *draw.pick(&[1, 1, 4, 40]),
            readers: Vec::new(),
            own_reads: BTreeSet::new(),
            laggard: None,
            interventions: VecDeque::new(),
            violation: None,
            draw,
            votes: Votes::new(plan),
            counts: BTreeMap::new(),
        }
    }

    /// Whether a node belongs to the cluster that clients use.
    pub fn is_in_epoch(&self, node: NodeId) -> bool {
        self.directories[&node].epoch == self.epoch
    }

    /// Whether a node belongs to that cluster, and has not ended for good.
    pub fn is_current(&self, node: NodeId) -> bool {
        self.is_in_epoch(node) && !self.retired.contains(&node)
    }

    /// Whether a node was ever started as a member.
    pub fn has_joined(&self, node: NodeId) -> bool {
        self.directories[&node].cluster.is_some()
    }

    /// Whether a request has to wait. A request for an earlier cluster waits forever: its client
    /// would have lost its connection.
    pub fn holds(&self, node: NodeId, id: RequestId) -> bool {
        let is_behind = self.processes.get(&node).is_some_and(|process| process.is_behind);
        id < self.first_request || (is_behind && !self.own_reads.contains(&id))
    }

    /// Whether a reply is for the driver itself, or for a client of an earlier cluster.
    pub fn takes_reply(&mut self, from: NodeId, id: RequestId) -> bool {
        self.own_reads.remove(&id) || id < self.first_request || !self.is_in_epoch(from)
    }

    /// Gives up the present cluster. The nodes that are restarted next make the new one.
    pub fn begin_epoch(&mut self, node: NodeId, clients: &mut Clients<Node>) {
        self.epoch += 1;
        self.first_request = self.read(node, clients);
    }

    /// Cuts a node's power, and starts it again in this way.
    pub fn restart(&mut self, node: NodeId, start: Start) {
        let log = match start {
            Start::Wiped | Start::Rejoined | Start::Restored(..) => LogSource::Empty,
            Start::Copied(_) => LogSource::Copy,
            Start::LogDamaged(_) => LogSource::Damaged,
            Start::Ordinary | Start::Damaged(_) | Start::Forced | Start::ForcedWith(_) => LogSource::Own,
        };
        self.starts.insert(node, start);
        self.interventions.push_back(Intervention::Restart(node, log));
    }

    /// Ends a node for good.
    pub fn retire(&mut self, node: NodeId) {
        if self.retired.insert(node) {
            self.interventions.push_back(Intervention::Retire(node));
        }
    }

    /// A node's process has ended.
    pub fn crashed(&mut self, node: NodeId) {
        self.processes.remove(&node);
    }

    /// The next action that the drivers need of the world.
    pub fn intervene(&mut self, clients: &mut Clients<Node>) -> Result<Option<Intervention>, Violation> {
        while let Some(node) = self.readers.pop() {
            self.read(node, clients);
        }
        if let Some(Intervention::Release(node)) = self.interventions.front()
            && let Some(process) = self.processes.get_mut(node)
        {
            process.is_behind &= !process.has_caught_up;
        }
        self.violation.take().map_or_else(|| Ok(self.interventions.pop_front()), Err)
    }

    /// Requests a linearizable read, whose answer no client gets.
    pub fn read(&mut self, node: NodeId, clients: &mut Clients<Node>) -> RequestId {
        let read = Command::Read { query: Query::Revision, consistency: Consistency::Linearizable };
        let id = clients.send(LANE, node, read);
        self.own_reads.insert(id);
        id
    }

    /// Notes the commit indices, and repeats the reads that clients wait for.
    pub fn tick(&mut self, view: &dyn Nodes) {
        self.finish_recoveries(view);
        for (node, directory) in &mut self.directories {
            let Some(group) = view.node(*node) else { continue };
            let raft = group.raft();
            if let Some(term) = raft.log().term(raft.commit())
                && self.draw.below(self.notes_between) == 0
            {
                directory.committed = EntryId { term, index: raft.commit() };
                directory.log = Some(LogNote::of(group, view.records(*node)));
                directory.outcomes = view.replica(*node).map(Replica::outcomes).cloned().unwrap_or_default();
            }
            if self.processes.get(node).is_some_and(|process| process.is_behind) {
                self.readers.push(*node);
            }
        }
    }

    /// Follows a step of a node.
    pub fn stepped(&mut self, replica: &Replica<MemoryKv>, step: &Step<'_, Node>) {
        let node = step.node;
        let Some(process) = self.processes.get_mut(&node) else { return };
        let is_own_read = |effect: &Effect<Node>| match effect {
            Effect::Work(Job::Read { id, .. }) => self.own_reads.contains(id),
            _ => false,
        };
        if process.is_behind && step.effects.iter().any(is_own_read) {
            process.has_caught_up = true;
            self.interventions.push_back(Intervention::Release(node));
        }
        if step.given == InputKind::Done && process.members_changed != replica.members_changed() {
            process.apply(replica);
            self.update_links(node);
        }
    }

    fn directory(&mut self, node: NodeId) -> &mut Directory {
        self.directories.get_mut(&node).expect("every node has a directory")
    }

    /// Ends the run with a violation that an incident has found.
    pub fn report(&mut self, violation: Violation) {
        self.violation = Some(violation);
    }

    /// Counts an event for the report of a hunt.
    pub fn count(&mut self, name: &'static str) {
        *self.counts.entry(name).or_default() += 1;
    }
}

impl Process {
    /// Takes over the members that the replica has applied.
    fn apply(&mut self, replica: &Replica<MemoryKv>) {
        let list = replica.member_list();
        self.peers.apply(list, &replica.point().configuration, replica.attributes());
        self.listed = list.map(|list| list.members.keys().copied().collect());
        self.members_changed = replica.members_changed();
    }
}
