//! The invariants of a group: the five properties of the paper's figure 3, commit indices and terms
//! that never fall, and durable state that survives a crash.
//!
//! A [`History`] observes a node after each of its steps and remembers what the properties need.
//! The cost of an observation depends on what the step changed: new entries and newly committed
//! ones. Elections and truncations cost more. The history sees nodes, not messages. Only the
//! durable state of a node counts as its promises, and majorities are counted among durable logs.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use core::hash::{Hash, Hasher};

use synod_machine::{BrokenInvariant, Fingerprint, NodeId};

use super::{Configuration, Entry, EntryId, Index, Raft, Role, Term};
use crate::quorum::Voters;

/// The part of a group's past that the properties need.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The leader of each term.
    leaders: BTreeMap<Term, NodeId>,
    entries: BTreeMap<EntryId, Known>,
    committed: BTreeMap<Index, Committed>,
    nodes: BTreeMap<NodeId, LastSeen>,
    /// The disks that nodes had before they lost data. They still count for majorities, because
    /// their acknowledgements may still be under way.
    lost: BTreeMap<NodeId, Disk>,
}

/// An entry that some log contains or contained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Known {
    /// The term of the entry before it.
    previous: Term,
    /// A hash of its payload.
    digest: u64,
}

/// A committed entry.
#[derive(Clone, Copy, Debug)]
struct Committed {
    term: Term,
    digest: u64,
    /// The current term of the node that first reported it as committed.
    by: Term,
}

/// A node when it was last observed.
#[derive(Clone, Debug, Default)]
struct LastSeen {
    /// Whether it was observed since its last start.
    alive: bool,
    term: Term,
    role: Role,
    commit: Index,
    last: EntryId,
    /// The generation of its log, which changes whenever entries are removed from the end.
    generation: u64,
    /// Its durable term and vote.
    vote: (Term, Option<NodeId>),
    disk: Disk,
}

/// The entries on a node's disk. It has all up to `last`, and those up to `base` only in a
/// snapshot.
#[derive(Clone, Debug, Default)]
struct Disk {
    base: Index,
    /// The first index and the term of each run of entries with one term.
    runs: BTreeMap<Index, Term>,
    last: Index,
}

impl Disk {
    fn term(&self, index: Index) -> Option<Term> {
        if index > self.last {
            return None;
        }
        self.runs.range(..=index).next_back().map(|(_, term)| *term)
    }

    fn holds(&self, id: EntryId) -> bool {
        id.index <= self.base || self.term(id.index) == Some(id.term)
    }

    /// Records the node's durable entries. If the log `may_be_rewritten`, it reads all again.
    fn update(&mut self, raft: &Raft, may_be_rewritten: bool) {
        let log = raft.log();
        // If the state machine was ahead of the log, the new base leaves a gap after the old runs.
        if may_be_rewritten || log.durable() < self.last || log.base().index > self.last {
            *self = Disk::default();
        }
        let from = self.last.max(log.base().index);
        for entry in log.range(from, log.durable()) {
            if self.runs.last_key_value().map(|(_, term)| *term) != Some(entry.term) {
                self.runs.insert(entry.index, entry.term);
            }
        }
        self.last = log.durable();
        self.base = log.base().index;
        // Only the run that contains the base is needed of the older ones.
        while let Some((second, _)) = self.runs.iter().nth(1)
            && *second <= self.base
        {
            self.runs.pop_first();
        }
    }
}

impl History {
    /// A node restarts: its next state is compared with what its disk had.
    pub fn restarted(&mut self, node: NodeId) {
        if let Some(past) = self.nodes.get_mut(&node) {
            past.alive = false;
        }
    }

    /// A node's disk was wiped, and with it every promise that the node made.
    pub fn wiped(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// A node has lost data, and will [recover](crate::Options::has_lost_data). The entries that it
    /// had on disk still count for majorities.
    pub fn lost_data(&mut self, node: NodeId) {
        if let Some(past) = self.nodes.remove(&node) {
            self.lost.insert(node, past.disk);
        }
    }

    /// Observes all these nodes.
    ///
    /// # Errors
    /// The first property that does not hold, as a sentence.
    pub fn check(&mut self, views: &[(NodeId, &Raft)]) -> Result<(), String> {
        views.iter().try_for_each(|(_, raft)| self.observe(raft))
    }

    /// As [`History::check_step`], with the error as a sentence that begins with the property.
    ///
    /// # Errors
    /// The first property that does not hold.
    pub fn observe(&mut self, raft: &Raft) -> Result<(), String> {
        self.check_step(raft).map_err(|broken| broken.to_string())
    }

    /// Observes the node that has made a step.
    ///
    /// # Errors
    /// The first property that does not hold.
    pub fn check_step(&mut self, raft: &Raft) -> Result<(), BrokenInvariant> {
        // The checks compare the node with its last observation, so that is replaced at the end.
        // Only its disk is noted earlier, because it counts for the majority of a new commit.
        self.votes_durable(raft)?;
        self.entries_durable(raft)?;
        self.term_and_commit_monotone(raft)?;
        self.leader_append_only(raft)?;
        self.log_matching(raft)?;
        self.note_disk(raft);
        self.election_safety(raft)?;
        self.leader_completeness(raft)?;
        self.state_machine_safety(raft)?;
        self.note_state(raft);
        self.prune();
        Ok(())
    }

    /// Election Safety (paper, figure 3): at most one leader is elected in a term.
    fn election_safety(&mut self, raft: &Raft) -> Result<(), BrokenInvariant> {
        if raft.role() != Role::Leader {
            return Ok(());
        }
        let leader = *self.leaders.entry(raft.term()).or_insert(raft.id());
        if leader == raft.id() {
            return Ok(());
        }
        let sentence = format!("{leader} and {} both lead in {}", raft.id(), raft.term());
        Err(BrokenInvariant::new("election safety", sentence))
    }

    /// Leader Append-Only (paper, figure 3): a leader never overwrites or deletes entries in its
    /// log; it only appends.
    fn leader_append_only(&self, raft: &Raft) -> Result<(), BrokenInvariant> {
        let Some(past) = self.seen_since_start(raft) else { return Ok(()) };
        let still_leads =
            past.role == Role::Leader && raft.role() == Role::Leader && past.term == raft.term();
        let last = raft.log().last();
        if still_leads && (past.generation != raft.log().generation() || last.index < past.last.index) {
            let node = raft.id();
            let term = raft.term();
            let before = past.last;
            let sentence = format!("{node} leads in {term} and its log went from {before:?} to {last:?}");
            return Err(BrokenInvariant::new("leader append-only", sentence));
        }
        Ok(())
    }

    /// Log Matching (paper, figure 3): if two logs have an entry with the same index and term, they
    /// are identical up to it. By induction it is enough that entries with the same id have the
    /// same payload and the same predecessor.
    fn log_matching(&mut self, raft: &Raft) -> Result<(), BrokenInvariant> {
        let log = raft.log();
        // The entries up to this index were checked in earlier steps.
        let known = match self.seen_since_start(raft) {
            Some(past) if past.generation == log.generation() => past.last.index,
            _ => log.base().index,
        };
        let mut previous = log.term(known.max(log.base().index)).unwrap_or_default();
        for entry in log.range(known, log.last().index) {
            let found = Known { previous, digest: digest(entry) };
            let first = *self.entries.entry(entry.id()).or_insert(found);
            if first != found {
                let node = raft.id();
                let id = entry.id();
                let sentence = format!("{node} has another entry or predecessor than others at {id:?}");
                return Err(BrokenInvariant::new("log matching", sentence));
            }
            previous = entry.term;
        }
        Ok(())
    }

    /// Leader Completeness (paper, figure 3): an entry committed in a term is in the log of every
    /// leader of later terms.
    fn leader_completeness(&self, raft: &Raft) -> Result<(), BrokenInvariant> {
        // A leader is checked only once, in the step in which it is elected.
        let was_elected_earlier = self
            .seen_since_start(raft)
            .is_some_and(|past| past.role == Role::Leader && past.term == raft.term());
        if raft.role() != Role::Leader || was_elected_earlier {
            return Ok(());
        }
        let log = raft.log();
        for (index, committed) in self.committed.range(log.first()..) {
            if committed.by < raft.term() && log.term(*index) != Some(committed.term) {
                let node = raft.id();
                let now = raft.term();
                let Committed { term, by, .. } = committed;
                let sentence = format!(
                    "{node} leads in {now} without the entry of {term} at {index}, committed in {by}"
                );
                return Err(BrokenInvariant::new("leader completeness", sentence));
            }
        }
        Ok(())
    }

    /// State Machine Safety (paper, figure 3): no two nodes apply different entries at one index.
    /// Also, a committed entry is durable at a majority, or it could be lost (paper, section 5.1:
    /// persistent state).
    fn state_machine_safety(&mut self, raft: &Raft) -> Result<(), BrokenInvariant> {
        let log = raft.log();
        let Some(before) = self.seen_since_start(raft).map(|past| past.commit) else { return Ok(()) };
        // The last entry that no node had committed before.
        let mut newly_committed = None;
        for entry in log.range(before, raft.commit()) {
            let found = Committed { term: entry.term, digest: digest(entry), by: raft.term() };
            match self.committed.get(&entry.index) {
                None => {
                    self.committed.insert(entry.index, found);
                    newly_committed = Some(entry.id());
                }
                Some(first) if (first.term, first.digest) == (found.term, found.digest) => {}
                Some(first) => {
                    let node = raft.id();
                    let id = entry.id();
                    let sentence = format!("{node} commits {id:?}, and others an entry of {}", first.term);
                    return Err(BrokenInvariant::new("state machine safety", sentence));
                }
            }
        }
        match newly_committed {
            Some(id) => self.committed_durable(raft, id),
            None => Ok(()),
        }
    }

    /// The entry that a node is the first to commit is durable at a majority of its configuration.
    fn committed_durable(&self, raft: &Raft, id: EntryId) -> Result<(), BrokenInvariant> {
        let holds = |node: NodeId| {
            let present = self.nodes.get(&node).map(|past| &past.disk);
            present.into_iter().chain(self.lost.get(&node)).any(|disk| disk.holds(id))
        };
        let decided =
            |members: &Configuration| Voters::joint(&members.voters, &members.outgoing).decided_by(holds);
        // In one step a leader may commit by one configuration and enter the next.
        if decided(raft.configuration()) || decided(raft.log().configuration_at(raft.commit())) {
            return Ok(());
        }
        let sentence = format!("{} commits {id:?}, which no majority has on disk", raft.id());
        Err(BrokenInvariant::new("durability", sentence))
    }

    /// Terms and commit indices do not fall between restarts (paper, figure 2: "increases
    /// monotonically").
    fn term_and_commit_monotone(&self, raft: &Raft) -> Result<(), BrokenInvariant> {
        let Some(past) = self.seen_since_start(raft) else { return Ok(()) };
        if raft.commit() < past.commit {
            let sentence = format!("{} went from {} to {}", raft.id(), past.commit, raft.commit());
            return Err(BrokenInvariant::new("monotone commit", sentence));
        }
        if raft.term() < past.term {
            let sentence = format!("{} went from {} to {}", raft.id(), past.term, raft.term());
            return Err(BrokenInvariant::new("monotone term", sentence));
        }
        Ok(())
    }

    /// A durable term and vote are neither forgotten nor changed (paper, figure 2: persistent
    /// state).
    fn votes_durable(&self, raft: &Raft) -> Result<(), BrokenInvariant> {
        let Some(past) = self.nodes.get(&raft.id()) else { return Ok(()) };
        let (old_term, old_vote) = past.vote;
        let (term, vote) = raft.durable_vote();
        let kept = term > old_term || (term == old_term && (old_vote.is_none() || old_vote == vote));
        if kept {
            return Ok(());
        }
        let name = |vote: Option<NodeId>| vote.map_or("no node".into(), |node| format!("{node}"));
        let old_vote = name(old_vote);
        let vote = name(vote);
        let sentence =
            format!("{} had voted for {old_vote} in {old_term}, and now for {vote} in {term}", raft.id());
        Err(BrokenInvariant::new("durability of votes", sentence))
    }

    /// Entries that were durable before a crash are there after it, or included in the snapshot.
    fn entries_durable(&self, raft: &Raft) -> Result<(), BrokenInvariant> {
        let Some(past) = self.nodes.get(&raft.id()).filter(|past| !past.alive) else { return Ok(()) };
        let log = raft.log();
        let Some(term) = past.disk.term(past.disk.last) else { return Ok(()) };
        let id = EntryId { term, index: past.disk.last };
        // A snapshot that contradicts the old log has replaced all of it (Raft, section 7).
        let is_replaced = !past.disk.holds(log.base()) && self.entries.contains_key(&log.base());
        if log.base().index >= id.index || log.matches(id) || is_replaced {
            return Ok(());
        }
        let sentence = format!("{} had {id:?} on disk, and lacks it after its restart", raft.id());
        Err(BrokenInvariant::new("durability of entries", sentence))
    }

    /// The node as it was last observed, unless it has restarted since.
    fn seen_since_start(&self, raft: &Raft) -> Option<&LastSeen> {
        self.nodes.get(&raft.id()).filter(|past| past.alive)
    }

    fn note_disk(&mut self, raft: &Raft) {
        let past = self.nodes.entry(raft.id()).or_default();
        let may_be_rewritten = !past.alive || past.generation != raft.log().generation();
        past.disk.update(raft, may_be_rewritten);
    }

    fn note_state(&mut self, raft: &Raft) {
        let past = self.nodes.entry(raft.id()).or_default();
        past.alive = true;
        past.term = raft.term();
        past.role = raft.role();
        past.commit = raft.commit();
        past.last = raft.log().last();
        past.generation = raft.log().generation();
        past.vote = raft.durable_vote();
    }

    /// Forgets the entries that every node has committed: an entry that contradicts them would also
    /// contradict a later one.
    fn prune(&mut self) {
        const KEPT_MAX: usize = 8192;
        if self.committed.len() <= KEPT_MAX && self.entries.len() <= 2 * KEPT_MAX {
            return;
        }
        let Some(everywhere) = self.nodes.values().map(|past| past.commit).min() else { return };
        self.committed = self.committed.split_off(&everywhere);
        self.entries.retain(|id, _| id.index >= everywhere);
    }
}

fn digest(entry: &Entry) -> u64 {
    let mut hasher = Fingerprint::default();
    entry.payload.hash(&mut hasher);
    hasher.finish()
}
