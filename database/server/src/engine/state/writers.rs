//! How long the writers of backups have been silent. No clocks of two machines are compared: the
//! member measures from when it first saw a report.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use synod_database::backup::WriterState;

use crate::proto::backup::Writer;

#[derive(Default)]
pub struct Writers {
    /// By the id of the writer's process.
    seen: Mutex<BTreeMap<u64, Seen>>,
}

/// The last report of a writer.
struct Seen {
    /// The number of the report, which rises with each.
    serial: u64,
    /// When this member first saw it.
    at: Instant,
}

impl Writers {
    /// Describes the writers of `states`, each with the time since this member first saw its
    /// report.
    pub fn review(&self, states: Vec<WriterState>, now: Instant) -> Vec<Writer> {
        let mut all = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        // A writer with a newer report is dropped too, and enters again below with the time `now`.
        all.retain(|writer, seen| {
            states.iter().any(|state| state.writer == *writer && state.serial == seen.serial)
        });
        let with_silence = |state: WriterState| {
            let seen = all.entry(state.writer).or_insert(Seen { serial: state.serial, at: now });
            Writer {
                line: state.line,
                silence_seconds: now.saturating_duration_since(seen.at).as_secs(),
                snapshot_millis: state.snapshot_millis,
                verified_millis: state.verified_millis,
                error_millis: state.error_millis,
                error: state.error,
            }
        };
        states.into_iter().map(with_silence).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_new_report_ends_a_silence() {
        let writers = Writers::default();
        let start = Instant::now();
        let silence = |writer, serial, second| {
            let state = WriterState { writer, serial, ..WriterState::default() };
            writers.review(vec![state], start + Duration::from_secs(second))[0].silence_seconds
        };
        assert_eq!([silence(1, 1, 0), silence(1, 1, 500)], [0, 500]);
        assert_eq!([silence(1, 2, 501), silence(1, 2, 510)], [0, 9]);
        assert_eq!(silence(2, 2, 600), 0);
    }
}
