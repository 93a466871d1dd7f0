//! [`Writer`]: the writer of a backup, as far as the cluster sees it. It stores nothing.

use std::time::Duration;

use synod_database::backup::Record;
use synod_sim::{Plan, Stream};
use synod_storage::mvcc::Revision;

/// It works and is silent in turns. It waits for no answers, so its reports can pass each other.
pub struct Writer {
    /// The age at which its backup loses the hold. Some silences are shorter, and some longer.
    age_max: Duration,
    is_silent: bool,
    turn_ends_at: Duration,
    /// The frame that it is storing.
    fetched: Option<Frame>,
    draw: Stream,
}

struct Frame {
    revision: Revision,
    millis: u64,
}

impl Writer {
    /// The writer of a plan, which starts within the first second.
    pub fn new(plan: &Plan, age_max: Duration) -> Writer {
        let mut draw = Stream::named(plan.workload, "backup writer");
        let turn_ends_at = draw.duration(Duration::ZERO, Duration::from_secs(1));
        Writer { age_max, is_silent: true, turn_ends_at, fetched: None, draw }
    }

    /// Saves the last frame and fetches the cluster's `revision`, at the true time `millis`.
    /// Returns the record to report, if there is one.
    pub fn save(&mut self, now: Duration, millis: u64, revision: Revision) -> Option<Record> {
        if now >= self.turn_ends_at {
            self.is_silent = !self.is_silent;
            self.turn_ends_at = now + self.draw.duration(self.age_max / 2, self.age_max * 2);
        }
        if self.is_silent {
            return None;
        }
        let saved = self.fetched.replace(Frame { revision, millis })?;
        Some(Record {
            line: 1,
            writer: 1,
            target: "backup".to_owned(),
            fetched: revision,
            saved: saved.revision,
            saved_millis: saved.millis,
            has_snapshot: true,
            ..Record::default()
        })
    }
}
