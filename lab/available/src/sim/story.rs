//! Runs with a fixed course. Random faults excuse any refusal, so only these can demand success.

use std::ops::Range;
use std::time::Duration;

use synod_sim::Plan;

/// Each story has the seeds that leave certain remainders by this number.
const SEEDS: u64 = 32;
const PARTITION: &str = "at 1s partition n1 n2 | n3 n4 n5 for 6s";
/// The time of the partition, once the nodes have had three seconds to notice it.
pub const NOTICED: Range<Duration> = Duration::from_secs(4)..Duration::from_secs(7);
/// When the operator acts. A node that was cut off just before still believes that all are up.
pub const CHANGE: Duration = Duration::from_millis(1_050);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Story {
    /// Both sides of a partition must take every write.
    Partition,
    /// Each side of a partition is told to dismiss the other, and only the majority may.
    Quarrel,
    /// Three nodes join three, and every read must succeed.
    Joins,
    /// Three of six members leave, and every read must succeed.
    Leaves,
    /// All three founders are told to leave at once, and two nodes join later.
    Exodus,
}

impl Story {
    pub fn of_seed(seed: u64) -> Option<Story> {
        match seed % SEEDS {
            0 | 16 => Some(Story::Partition),
            4 => Some(Story::Quarrel),
            8 => Some(Story::Joins),
            20 => Some(Story::Exodus),
            24 => Some(Story::Leaves),
            _ => None,
        }
    }

    pub fn plan(self, seed: u64) -> Plan {
        let nodes = if matches!(self, Story::Joins | Story::Leaves) { 6 } else { 5 };
        let calm = Plan { safety: NOTICED.start, heal: Duration::from_secs(30), ..Plan::calm(seed, nodes) };
        match self {
            Story::Partition | Story::Quarrel => {
                Plan { faults: PARTITION.parse().expect("the fault is valid"), safety: NOTICED.end, ..calm }
            }
            _ => calm,
        }
    }
}
