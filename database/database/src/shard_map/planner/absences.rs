//! The announced absences, each with a timer of its own.
//!
//! The log has the seconds that are left of each, so that they outlast elections and restarts. The
//! leader writes them anew from time to time. That entry would overwrite an operator's change that
//! it has not seen, so the node drops it while such a change is not applied.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::Index;

use crate::shard_map::{IntentChange, Intents, ShardChange};

/// The leader counts an absence down at this interval.
const COUNT_EVERY_SECONDS: u64 = 10;
/// The entry that does so is seen within this time, which must not prolong the absence.
const COUNT_DELAY_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeId, Absence>);

#[derive(Clone, Copy, Debug)]
struct Absence {
    /// The seconds that are left according to the log.
    seconds: u64,
    /// The entry that has set `seconds`, if it is known.
    announced: Option<Index>,
    /// The end of the absence by this planner's clock.
    ends_at: Duration,
}

impl Absences {
    /// Starts the timers of the absences that are new or were changed.
    pub fn follow(&mut self, now: Duration, intents: &Intents) {
        self.0.retain(|member, _| intents.away.contains_key(member));
        for (member, &seconds) in &intents.away {
            let announced = intents.announced.get(member).copied();
            let mut ends_at = now + Duration::from_secs(seconds);
            if let Some(known) = self.0.get(member) {
                let is_same = seconds == known.seconds && announced == known.announced;
                // The leader's countdown is seen with a delay, and must not postpone the end. Any
                // other change is an operator's, and starts the timer anew.
                let is_counted_down = seconds < known.seconds && ends_at <= known.ends_at + COUNT_DELAY_MAX;
                if is_same || is_counted_down {
                    ends_at = ends_at.min(known.ends_at);
                }
            }
            self.0.insert(*member, Absence { seconds, announced, ends_at });
        }
    }

    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied()
    }

    /// The time that is left of a member's absence; `None` if it has none, or it is over.
    pub fn left(&self, now: Duration, member: NodeId) -> Option<Duration> {
        self.0.get(&member)?.ends_at.checked_sub(now)
    }

    /// The change that writes the remaining seconds of the absences to the log, if that is due for
    /// one of them.
    pub fn countdown(&self, now: Duration) -> Option<ShardChange> {
        let mut change = IntentChange::default();
        let mut is_due = false;
        for (member, absence) in &self.0 {
            let left = absence.ends_at.saturating_sub(now).as_millis().div_ceil(1_000) as u64;
            if left < absence.seconds {
                is_due |= left == 0 || absence.seconds - left >= COUNT_EVERY_SECONDS;
                change.added.away.insert(*member, left);
            }
        }
        is_due.then(|| ShardChange::Intend(change.into()))
    }
}
