//! The start of a node: from its directory to a replica that is as new as its log allows.

use std::collections::{BTreeMap, BTreeSet};

use synod_database::Survivor;
use synod_database::guard::{Condition, Guard, LogNote};
use synod_database::lives::Lives;
use synod_database::node::Write;
use synod_database::peers::Peers;
use synod_database::raft::{self, Configuration, Entry, EntryId, Index};
use synod_database::replica::{Outcomes, Replica, ReplicaConfig};
use synod_machine::NodeId;
use synod_sim::SavedLog;
use synod_storage::kv::MemoryKv;

use super::directory::{Directory, Loss, checksum, damage};
use super::{Backup, DirectoryCopy, Driver, DriverFlaw, Process};
use crate::mechanism::database::operator::listed;
use crate::mechanism::database::oracle::OUTSIDER;

/// The circumstances of a start.
pub enum Start {
    /// The node starts on the directory as the crash left it.
    Ordinary,
    /// The node starts on an empty disk, under the old name.
    Wiped,
    /// The same, but it has asked its peers first, or has set its directory aside.
    Rejoined,
    /// The node starts on an older copy of the directory.
    Copied(DirectoryCopy),
    /// The member starts with a store whose keys have gone back to their values in this copy.
    Damaged(DirectoryCopy),
    /// The member starts on a damaged log, whose note would be this one if it were up to date.
    LogDamaged(LogNote),
    /// The member starts as the only member of a new cluster.
    Forced,
    /// The member starts as the only voter of its divided cluster, and keeps these other members.
    ForcedWith(BTreeMap<NodeId, Survivor>),
    /// The node starts on a directory made from a backup, for a new cluster with these members.
    Restored(Backup, Configuration),
}

/// The part of the former cluster's history that a new cluster continues.
pub struct Inheritance {
    /// All committed entries up to this one.
    pub index: Index,
    /// The entries that follow in the log of a forced member.
    pub entries: Vec<Entry>,
    /// After a restore, the revision of the users.
    pub restored: Option<u64>,
    /// After a restore with shards, the engine of a node that is no member.
    pub shared_state: Option<MemoryKv>,
}

impl Driver {
    /// The configuration with which the log begins.
    pub fn founders(&self) -> Configuration {
        self.founders.clone()
    }

    /// The history of a new cluster whose first member has just started.
    pub fn take_inheritance(&mut self) -> Option<Inheritance> {
        self.inheritance.take()
    }

    /// The outcomes that a node has saved, if it is about to start on its own directory.
    pub fn outcomes_at_start(&self, node: NodeId) -> Option<Outcomes> {
        let is_ordinary = self.starts.get(&node).is_none_or(|start| matches!(start, Start::Ordinary));
        let is_own = is_ordinary && self.is_current(node) && !self.has_lost_data(node);
        is_own.then(|| self.directories[&node].outcomes.clone())
    }

    /// Opens a node's replica, and begins a life.
    ///
    /// # Errors
    /// When the store is damaged.
    pub fn open(
        &mut self,
        config: ReplicaConfig,
        engine: MemoryKv,
        log: &mut SavedLog<Write>,
    ) -> Result<Replica<MemoryKv>, String> {
        let me = config.me;
        let start = self.starts.remove(&me).unwrap_or(Start::Ordinary);
        let (is_forced, is_restored) = (matches!(start, Start::Forced), matches!(start, Start::Restored(..)));
        let survivors =
            if let Start::ForcedWith(survivors) = &start { Some(survivors.clone()) } else { None };
        let is_first = !self.directories.values().any(|directory| directory.epoch == self.epoch);
        let shared_state = match &start {
            Start::Restored(backup, members) if is_first && self.has_shards => {
                Some(backup.restore((OUTSIDER, members.clone()), true, None))
            }
            _ => None,
        };
        let present = if let Start::LogDamaged(note) = &start { Some(*note) } else { None };
        let engine = self.prepare(me, start, engine)?;
        let mut replica = Replica::open(config, engine)
            .unwrap_or_else(|error| panic!("expected {me}'s engine to open, found: {error}"));
        let records = self.check_log(&replica, log, present);
        let tag = self.draw.bits();
        self.directory(me).guard.begin(tag, records);
        if is_forced {
            self.force(&replica, log, &BTreeMap::new());
        } else if let Some(survivors) = survivors {
            self.count("shards.divided clusters forced");
            self.force(&replica, log, &survivors);
            self.forced_log = Some(entries_after(replica.point().index, log.writes()));
        }
        if is_first && (is_forced || is_restored) {
            let index = replica.point().index;
            let restored = is_restored.then(|| replica.auth().version().revision);
            self.inheritance = Some(Inheritance {
                index,
                entries: entries_after(index, log.writes()),
                restored,
                shared_state,
            });
        }
        let is_behind = self.replay(&mut replica, log.writes()) || self.is_recovering(me);
        let process = self.new_process(&replica, log.writes());
        self.processes.insert(me, Process { is_behind, ..process });
        self.update_links(me);
        Ok(replica)
    }

    /// Makes the directory and the engine that a start finds.
    fn prepare(&mut self, me: NodeId, start: Start, mut engine: MemoryKv) -> Result<MemoryKv, String> {
        match start {
            Start::Ordinary | Start::LogDamaged(_) | Start::Forced | Start::ForcedWith(_) => {}
            Start::Wiped | Start::Rejoined => {
                self.count("start.on an empty disk");
                let guard = Guard::new(Lives::new(self.draw.bits()));
                let directory = self.directory(me);
                (directory.guard, directory.committed, directory.log) = (guard, EntryId::default(), None);
                directory.outcomes = Outcomes::default();
                directory.loss = Some(Loss::Unnoticed);
                if matches!(start, Start::Rejoined) {
                    directory.guard.condition = Condition::Recovering;
                }
            }
            Start::Copied(copy) => {
                self.count("start.on an older copy");
                *self.directory(me) = Directory { loss: Some(Loss::Unnoticed), ..copy.directory };
                engine = copy.engine;
            }
            Start::Damaged(older) => {
                let expected = checksum(&engine);
                damage(&mut engine, &older.engine);
                if checksum(&engine) != expected && self.flaw != Some(DriverFlaw::OpensDamagedStore) {
                    self.count("start.on a damaged store");
                    self.retired.insert(me);
                    return Err("its store is damaged".to_owned());
                }
            }
            Start::Restored(backup, members) => {
                self.count("start.restored");
                let mut directory = Directory::founding(self.draw.bits(), &members);
                if self.flaw != Some(DriverFlaw::RestoreKeepsClusterId) {
                    directory.cluster = directory.cluster.map(|id| id + u64::from(self.epoch));
                }
                *self.directory(me) = Directory { epoch: self.epoch, ..directory };
                engine = backup.restore((me, members), self.has_shards, self.flaw);
            }
        }
        Ok(engine)
    }

    /// Adds the entries that make a member the only voter.
    fn force(
        &mut self,
        replica: &Replica<MemoryKv>,
        log: &mut SavedLog<Write>,
        survivors: &BTreeMap<NodeId, Survivor>,
    ) {
        self.count("start.forced");
        let me = replica.node();
        let known = self.new_process(replica, log.writes()).peers.members().into_keys().chain([me]);
        let forced =
            replica.force(log.writes(), known.map(|id| (id, listed(id, false))).collect(), survivors);
        let (writes, last) = forced.expect("a member is forced only where no shard is lost");
        writes.into_iter().for_each(|write| log.append(write));
        let epoch = self.epoch;
        let directory = self.directory(me);
        (directory.committed, directory.epoch) = (last, epoch);
        directory.guard.reinstate(last.index);
    }

    /// Brings a replica up to the noted commit index. Returns whether clients have to wait.
    fn replay(&mut self, replica: &mut Replica<MemoryKv>, saved: &[Write]) -> bool {
        if self.flaw == Some(DriverFlaw::StartsFromStoreAlone) {
            return false;
        }
        let directory = &self.directories[&replica.node()];
        replica.recall_outcomes(directory.outcomes.clone(), saved, false);
        let replayed = replica.replay(saved, directory.committed);
        *self.counts.entry("start.entries replayed").or_default() += replayed.entries as u64;
        if replayed.may_be_behind {
            self.count("start.clients wait for a leader");
            self.readers.push(replica.node());
        }
        replayed.may_be_behind
    }

    fn new_process(&self, replica: &Replica<MemoryKv>, saved: &[Write]) -> Process {
        let me = replica.node();
        let mut process = Process {
            peers: Peers::at_start(me, self.directories[&me].roster.clone(), saved),
            members: BTreeSet::new(),
            listed: None,
            members_changed: 0,
            applied_at_start: replica.point().index,
            admitted: BTreeMap::new(),
            is_behind: false,
            has_caught_up: false,
        };
        process.apply(replica);
        process
    }
}

/// The entries of a log after `index`. The oracle must not get them from the product.
pub fn entries_after(index: Index, saved: &[Write]) -> Vec<Entry> {
    let mut log = BTreeMap::new();
    for write in saved {
        match write {
            Write::Raft(raft::Write::Append(entries)) => {
                for entry in entries {
                    log.split_off(&entry.index);
                    log.insert(entry.index, entry.clone());
                }
            }
            Write::Raft(raft::Write::Reset(_)) => log.clear(),
            _ => {}
        }
    }
    log.split_off(&index.next()).into_values().collect()
}
