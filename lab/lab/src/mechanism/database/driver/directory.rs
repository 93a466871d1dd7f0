//! Data directories: the files beside log and store, copies, damage, and restores from backups.

use std::hash::{Hash, Hasher};

use bytes::Bytes;
use synod_database::Restoring;
use synod_database::guard::{Guard, LogNote, Situation, Verdict};
use synod_database::lives::Lives;
use synod_database::peers::Roster;
use synod_database::raft::{Configuration, EntryId, Index};
use synod_database::replica::Outcomes;
use synod_database::shard_map::Division;
use synod_machine::{Fingerprint, NodeId};
use synod_sim::Intervention;
use synod_storage::kv::{Batch, Direction, Kv, MemoryKv, MemorySnapshot, Reader, Space, Span};
use synod_storage::mvcc::{SnapshotCursor, Store, View};

use super::{Driver, DriverFlaw};
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::operator::listed;
use crate::mechanism::database::oracle::IN_MEMORY;

/// The id of the cluster that the founders make.
const FIRST_CLUSTER: u64 = 1;

/// The files of a data directory beside the log and the store.
#[derive(Clone)]
pub(super) struct Directory {
    /// The id of its cluster; `None` until the node joins one.
    pub cluster: Option<u64>,
    pub guard: Guard,
    pub roster: Roster,
    /// The commit index that was noted last.
    pub committed: EntryId,
    /// The note of the log that was written with it.
    pub log: Option<LogNote>,
    /// The outcomes of entries that were written with it.
    pub outcomes: Outcomes,
    /// The cluster that it truly belongs to. Only checks know this.
    pub epoch: u32,
    /// Whether it has replaced a newer directory of the same member. Only checks know this.
    pub loss: Option<Loss>,
}

/// The stage of a member's loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// It acts as if it had all its data.
    Unnoticed,
    /// It has started without a vote, and has yet to get back its entries or its shards.
    Noticed,
}

impl Directory {
    /// The first directory of a node. Its id is the node's, which is also published.
    pub fn first(node: NodeId, founders: &Configuration) -> Directory {
        let directory = Directory::founding(node.0, founders);
        if founders.is_voter(node) {
            return directory;
        }
        Directory { cluster: None, roster: Roster::default(), ..directory }
    }

    /// An empty directory with this id, for a cluster that begins with these members.
    pub fn founding(id: u64, founders: &Configuration) -> Directory {
        let members = founders.members().map(|id| (id, listed(id, false).peer_urls));
        Directory {
            cluster: Some(FIRST_CLUSTER),
            guard: Guard::new(Lives::new(id)),
            roster: Roster::new(Index(0), members.collect()),
            committed: EntryId::default(),
            log: None,
            outcomes: Outcomes::default(),
            epoch: 0,
            loss: None,
        }
    }
}

/// A copy of the directory of a running member. The world has the copy of its log.
pub struct DirectoryCopy {
    pub(super) directory: Directory,
    pub(super) engine: MemoryKv,
    /// The records in the member's log when the copy was taken.
    records: u64,
}

impl Driver {
    /// Copies the directory of a node whose store has this content.
    pub fn copy(&mut self, view: &dyn Nodes, node: NodeId, store: &Backup) -> DirectoryCopy {
        self.interventions.push_back(Intervention::CopyLog(node));
        let directory = self.directories[&node].clone();
        DirectoryCopy { records: view.records(node), directory, engine: store.engine() }
    }

    /// Whether a `witness` has seen a later state of a node than this copy of its directory.
    pub fn has_seen_beyond(&self, witness: NodeId, node: NodeId, copy: &DirectoryCopy) -> bool {
        let (mut restarted, mut situation) = (copy.directory.guard.clone(), Situation::default());
        restarted.begin(0, copy.records);
        situation.records = copy.records;
        let greeting =
            self.directories[&witness].guard.greet(node, None, Roster::default(), &Situation::default());
        let verdict = restarted.meet((node, witness), None, &greeting, &situation);
        matches!(verdict, Verdict::Recover(_))
    }
}

/// The content of a store at one entry.
#[derive(Clone)]
pub struct Backup {
    pub view: View<MemorySnapshot>,
    /// The pages of all shards, if only the shared state of the view counts.
    pub pages: Option<Vec<Bytes>>,
}

impl Backup {
    fn chunks(&self) -> impl Iterator<Item = Bytes> {
        let read = if self.pages.is_some() { View::shared_chunk } else { View::snapshot_chunk };
        let chunk = move |cursor: &SnapshotCursor| read(&self.view, cursor, 4_096).expect(IN_MEMORY);
        let first = chunk(&SnapshotCursor::default());
        std::iter::successors(Some(first), move |last| last.next.as_ref().map(chunk)).map(|chunk| chunk.bytes)
    }

    /// An engine with exactly this content.
    fn engine(&self) -> MemoryKv {
        let mut store = Store::open(MemoryKv::new()).expect(IN_MEMORY);
        let mut installer = store.begin_install().expect(IN_MEMORY);
        for chunk in self.chunks() {
            installer.accept(&chunk).expect("the chunks are in order");
        }
        store.install(installer).expect("all chunks are there");
        store.into_engine()
    }

    /// The engine of a member of a new cluster with this configuration. If it `has_shards`, each
    /// has so many copies that every majority holds one.
    pub(super) fn restore(
        &self,
        (me, configuration): (NodeId, Configuration),
        has_shards: bool,
        flaw: Option<DriverFlaw>,
    ) -> MemoryKv {
        let mut restoring = Restoring::begin(MemoryKv::new()).expect(IN_MEMORY);
        if flaw == Some(DriverFlaw::RestoreKeepsLogins) {
            restoring.keep_logins();
        }
        for chunk in self.chunks().chain(self.pages.iter().flatten().cloned()) {
            restoring.accept(&chunk).expect("the chunks are in order");
        }
        let mut founding =
            restoring.into_founding().expect("the backup is of a replica that has applied entries");
        let (sample, members) = (founding.sample().expect(IN_MEMORY), &configuration.voters);
        let division = Division::new(&sample, members, members.len().div_ceil(2) as u32);
        if let Some(division) = division.filter(|_| has_shards) {
            let disagrees = flaw == Some(DriverFlaw::RestoredMembersDisagree);
            founding.divide(if disagrees { division.as_seen_by(me) } else { division }, me).expect(IN_MEMORY);
        }
        founding.finish_with_engine(configuration).expect(IN_MEMORY).1
    }
}

/// Gives keys the values that they have in an `older` engine, as the loss of a newer table does.
pub(super) fn damage(engine: &mut MemoryKv, older: &MemoryKv) {
    let mut batch = Batch::default();
    for entry in older.scan(Space::Current, Span::ALL, Direction::Forward) {
        let (key, value) = entry.expect(IN_MEMORY);
        batch.push(Space::Current, key, Some(value));
    }
    engine.write(batch).and_then(|()| engine.persist()).expect(IN_MEMORY);
}

/// Stands in for the checksums and the list of tables of the engine on disk.
pub(super) fn checksum(engine: &MemoryKv) -> u64 {
    let mut hasher = Fingerprint::default();
    for space in Space::ALL {
        for entry in engine.scan(space, Span::ALL, Direction::Forward) {
            entry.expect(IN_MEMORY).hash(&mut hasher);
        }
    }
    hasher.finish()
}
