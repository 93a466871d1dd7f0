//! [`HistoryJudge`]: the checks of what the stores have of times, and of history for a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use synod_database::backup::Record;
use synod_database::replica::Replica;
use synod_database::times::{self, Mark};
use synod_machine::NodeId;
use synod_sim::Violation;
use synod_storage::kv::{MemoryKv, MemorySnapshot, Span};
use synod_storage::mvcc::{CopyCursor, CopyPage, KeyValue, Revision, StoreError, View};

use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::oracle::{IN_MEMORY, Oracle};
use crate::mechanism::database::properties::{EQUAL_REPLICAS, HELD_HISTORY, HOLD_ENDS, MARKS};
use crate::mechanism::database::rot_orders::is_sound;

/// How long a sound cluster may take to release the history of a backup that is too old.
const RELEASED_WITHIN: Duration = Duration::from_secs(20);
/// One page has all history of a short run.
const PAGE_BYTES: usize = 1 << 26;

/// The judge of one run.
pub struct HistoryJudge {
    /// Whether a leader may remove all marks.
    may_remove_marks: bool,
    /// The first marks that were seen at each applied index, with their node.
    marks: BTreeMap<u64, (NodeId, Vec<Mark>)>,
    /// The applied index at which each node was last checked.
    checked_at: BTreeMap<NodeId, u64>,
    /// The obstacles at the last check, each with the time since which it has stood in a sound
    /// cluster. Any progress makes a new obstacle, with a new time.
    obstacle_since: BTreeMap<Obstacle, Duration>,
    /// The members whose sweeps have advanced after the end of the hold.
    sweeping: BTreeSet<NodeId>,
    /// The number of times that two replicas had marks at the same index.
    pub comparisons: u64,
    /// The number of reads of history that only the hold has kept.
    pub reads: u64,
}

impl HistoryJudge {
    /// The judge of a run.
    pub fn new(may_remove_marks: bool) -> HistoryJudge {
        HistoryJudge {
            may_remove_marks,
            marks: BTreeMap::new(),
            checked_at: BTreeMap::new(),
            obstacle_since: BTreeMap::new(),
            sweeping: BTreeSet::new(),
            comparisons: 0,
            reads: 0,
        }
    }

    /// Checks the marks and the backup's record, if the replica has come to another index.
    pub fn check_metadata(&mut self, replica: &Replica<MemoryKv>, oracle: &Oracle) -> Result<(), Violation> {
        let node = replica.node();
        let index = replica.point().index.0;
        if !is_sound(replica) || self.checked_at.insert(node, index) == Some(index) {
            return Ok(());
        }
        let view = replica.view();
        self.check_marks(node, &view)?;

        let applied = view.applied_index();
        let found = Record::all(&view).expect(IN_MEMORY);
        let expected = Vec::from_iter(oracle.backup.after(applied).map(|state| state.record.clone()));
        if found == expected {
            return Ok(());
        }
        let sentence = format!("after entry {applied} {node} has {found:?}, and the oracle has {expected:?}");
        Err(Violation::new(EQUAL_REPLICAS, [node], sentence))
    }

    /// Checks that a replica has the changes that the backup lacks, if they are compacted and held.
    /// The copy of a shard begins with a history of its own, so a divided keyspace is not judged.
    pub fn check_history(&mut self, replica: &Replica<MemoryKv>, oracle: &Oracle) -> Result<(), Violation> {
        if !is_sound(replica) || replica.is_divided() {
            return Ok(());
        }
        let node = replica.node();
        let view = replica.view();
        let applied = view.applied_index();
        let Some(from) = oracle.backup.after(applied).and_then(|state| state.kept_from) else {
            return Ok(());
        };
        if from >= view.compacted() {
            return Ok(());
        }

        self.reads += 1;
        let fault = match is_history_true(&view, from, oracle) {
            Ok(true) => return Ok(()),
            Ok(false) => "has other changes than the oracle".to_owned(),
            Err(error) => format!("cannot read it: {error}"),
        };
        let sentence = format!(
            "after entry {applied} a backup holds the history from revision {from}, and {node} {fault}"
        );
        Err(Violation::new(HELD_HISTORY, [node], sentence))
    }

    /// Checks that a sound cluster does not keep history for ever, when the writer is gone.
    pub fn check_release(
        &mut self,
        view: &dyn Nodes,
        survivors: &[NodeId],
        age_max: Duration,
        oracle: &Oracle,
    ) -> Result<(), Violation> {
        let has_leader = |node| view.node(node).is_some_and(|group| group.leader().is_some());
        let is_able =
            survivors.iter().all(|&node| has_leader(node) && view.replica(node).is_some_and(is_sound));
        let obstacles = if is_able { obstacles_to_release(view, survivors, oracle) } else { Vec::new() };

        let former = std::mem::take(&mut self.obstacle_since);
        for obstacle in obstacles {
            if let Obstacle::History { node, oldest } = obstacle
                && former.keys().any(|former| former.is_history_before(node, oldest))
            {
                self.sweeping.insert(node);
            }

            let since = former.get(&obstacle).copied().unwrap_or(view.time());
            if view.time() >= since + age_max + RELEASED_WITHIN {
                let sentence =
                    format!("the cluster is sound and the writer is gone since {since:?}, and {obstacle}");
                return Err(Violation::new(HOLD_ENDS, survivors.iter().copied(), sentence));
            }
            self.obstacle_since.insert(obstacle, since);
        }
        Ok(())
    }

    /// Whether the run has to go on, until the hold has ended and each member's sweep has followed.
    /// A sweep with tiny steps waits for one persist after the other, so it need only be under way.
    pub fn awaits_release(&self, view: &dyn Nodes, survivors: &[NodeId], oracle: &Oracle) -> bool {
        let is_under_way =
            |node| self.sweeping.contains(&node) && view.replica(node).is_some_and(Replica::is_compacting);
        obstacles_to_release(view, survivors, oracle).into_iter().any(|obstacle| match obstacle {
            Obstacle::Hold { .. } => true,
            Obstacle::History { node, .. } => !is_under_way(node),
        })
    }

    fn check_marks(&mut self, node: NodeId, view: &View<MemorySnapshot>) -> Result<(), Violation> {
        let applied = view.applied_index();
        let (_, marks) = times::split(view, |_| false, usize::MAX).expect(IN_MEMORY);
        let violation = |fault: String| {
            let sentence = format!("after entry {applied} {node} has the marks {marks:?}, {fault}");
            Err(Violation::new(MARKS, [node], sentence))
        };
        if let Some((first, known)) = self.marks.get(&applied) {
            self.comparisons += u64::from(*first != node && !marks.is_empty());
            return if *known == marks { Ok(()) } else { violation(format!("and {first} has {known:?}")) };
        }

        if !marks.is_sorted_by(|early, late| early.revision < late.revision && early.millis <= late.millis) {
            return violation("which go back".to_owned());
        }
        let newest = |marks: &[Mark]| marks.last().map_or(0, |mark| mark.revision);
        if newest(&marks) > view.revision() {
            return violation(format!("and only the revision {}", view.revision()));
        }
        if let Some((index, (_, earlier))) = self.marks.range(..applied).next_back()
            && newest(earlier) > newest(&marks)
            && !self.may_remove_marks
        {
            return violation(format!("and revision {} was marked after entry {index}", newest(earlier)));
        }
        self.marks.insert(applied, (node, marks));
        Ok(())
    }
}

/// How a backup that lacks a revision still takes room in the stores.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    /// Its record holds the history after this revision.
    Hold { saved: Revision },
    /// The hold has ended, and a member still has compacted history from this revision on.
    History { node: NodeId, oldest: Revision },
}

impl Obstacle {
    /// Whether this is history that `member` keeps from before `revision`.
    fn is_history_before(self, member: NodeId, revision: Revision) -> bool {
        matches!(self, Obstacle::History { node, oldest } if node == member && oldest < revision)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Hold { saved } => write!(f, "its backup holds the history after revision {saved}"),
            Obstacle::History { node, oldest } => {
                write!(f, "{node} keeps compacted history from revision {oldest}")
            }
        }
    }
}

fn obstacles_to_release(view: &dyn Nodes, survivors: &[NodeId], oracle: &Oracle) -> Vec<Obstacle> {
    let mut obstacles = Vec::new();
    let Some(backup) = oracle.backup.after(oracle.applied()) else { return obstacles };
    if backup.record.holds_history {
        if backup.record.saved < oracle.revision() {
            obstacles.push(Obstacle::Hold { saved: backup.record.saved });
        }
        return obstacles;
    }
    for replica in survivors.iter().filter_map(|node| view.replica(*node)) {
        // With shards, copies and watches have holds too.
        if !is_sound(replica) || replica.is_divided() {
            continue;
        }
        let oldest = replica.view().oldest_revision(&Span::ALL).expect(IN_MEMORY);
        if oldest < replica.compacted() {
            obstacles.push(Obstacle::History { node: replica.node(), oldest });
        }
    }
    obstacles
}

/// Reads the changes from a revision on as a backup does, and compares them with the oracle's.
fn is_history_true(view: &View<MemorySnapshot>, from: Revision, oracle: &Oracle) -> Result<bool, StoreError> {
    let encoded = view.copy_page(&Span::ALL, &CopyCursor::after(from - 1), view.revision(), PAGE_BYTES)?;
    let page = CopyPage::of(&encoded)?;
    // The page ends early at a large deletion whose events are still being written.
    let end = page.next.oldest_needed();

    let content = |kv: &KeyValue| (kv.mod_revision, kv.key.clone(), kv.value.clone());
    let mut found = Vec::new();
    for change in page.changes() {
        if change.kv.mod_revision < end {
            found.push(content(&change.kv));
        }
    }
    let events = oracle.events(oracle.position(from)).iter().take_while(|event| event.kv.mod_revision < end);
    let mut expected = Vec::from_iter(events.map(|event| content(&event.kv)));
    found.sort();
    expected.sort();
    Ok(found == expected)
}
