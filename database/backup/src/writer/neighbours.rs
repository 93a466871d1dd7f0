//! Notices when another line in the writer's target grows, which shows that a second writer is at
//! work there. Each line is compared only with its own earlier state, because the clock of its
//! cluster may differ from this one's.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalogue::Line;

#[derive(Default)]
pub struct Neighbours {
    /// The tip of each line when it was first listed, by its id; `None` if it had no piece.
    first_tips: BTreeMap<u64, Option<Tip>>,
    /// The ids of the lines that were already reported as growing.
    growing: BTreeSet<u64>,
}

/// The end of a line's pieces. Tips are ordered by the log's index, and then by the time, because
/// the pieces of an idle cluster differ only in that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Tip {
    index: u64,
    millis: u64,
}

impl Neighbours {
    /// Whether the line has grown since it was first listed. Returns true only once for each line.
    pub fn has_begun_to_grow(&mut self, line: &Line) -> bool {
        let tip = line.pieces.iter().map(|piece| Tip { index: piece.to.index, millis: piece.millis }).max();
        let first = *self.first_tips.entry(line.id).or_insert(tip);
        let has_grown = tip.is_some_and(|tip| first.is_none_or(|first| tip > first));
        if !has_grown {
            return false;
        }
        // The insertion returns `false` for a line that was reported before.
        self.growing.insert(line.id)
    }
}
