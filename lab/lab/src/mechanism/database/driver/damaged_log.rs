//! The check of the log at every start, and what a member does with a damaged one.
//!
//! The other checks judge the outcome: a member that keeps its vote must have every vote and entry
//! that it had, and one that gives it up must get it back without an operator.

use synod_database::guard::{Condition, FoundLog, LogEvidence, LogNote, LogVerdict};
use synod_database::node::Write;
use synod_database::replica::Replica;
use synod_machine::NodeId;
use synod_sim::{SavedLog, Violation};
use synod_storage::kv::MemoryKv;

use super::directory::Loss;
use super::{Driver, DriverFlaw, Start};
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::oracle::IN_MEMORY;
use crate::mechanism::database::properties::ADMISSION;

impl Driver {
    /// Cuts a member's power, damages its log, and starts it again.
    pub fn damage_log(&mut self, view: &dyn Nodes, node: NodeId) {
        if let Some(group) = view.node(node) {
            self.restart(node, Start::LogDamaged(LogNote::of(group, view.records(node))));
        }
    }

    /// Judges a node's log, and replaces it if it is damaged. `present` is its up-to-date note.
    /// Returns the records that its last life has left.
    pub(super) fn check_log(
        &mut self,
        replica: &Replica<MemoryKv>,
        log: &mut SavedLog<Write>,
        present: Option<LogNote>,
    ) -> u64 {
        // A simulated restore makes a store without a log.
        if log.records() == 0 && log.damage().is_none() {
            return 0;
        }
        let (me, store, found) = (replica.node(), replica.view(), found_in(log));
        let mut evidence = LogEvidence::of_store(|name| store.meta(name), self.founders()).expect(IN_MEMORY);
        (evidence.note, evidence.committed) = (self.directories[&me].log, self.directories[&me].committed);
        let is_shorter = found.records.zip(present).is_some_and(|(records, note)| records < note.records);
        let passes_for_sound = log.damage().is_some() && evidence.judge(&found) == LogVerdict::Sound;
        let lacks_unnoted_entries = passes_for_sound && {
            let mut informed = evidence.clone();
            informed.note = present;
            informed.judge(&found) != LogVerdict::Sound
        };
        if is_shorter || lacks_unnoted_entries {
            // Nobody can notice the loss of records that were never noted.
            evidence.note = present.filter(|_| self.flaw != Some(DriverFlaw::IgnoresShorterLog));
            self.directory(me).loss = Some(Loss::Unnoticed);
        }
        let new = match (evidence.judge(&found), log.damage().is_some()) {
            (LogVerdict::Sound, _) => return log.records(),
            (LogVerdict::Whole(new), true) => {
                self.count("start.on a damaged log, with a vote");
                new
            }
            (LogVerdict::Lost(new), true) => {
                self.count("start.on a log that has lost records");
                self.remnant = evidence.remnant(&found).filter(|_| !self.is_recovering(me));
                let directory = self.directory(me);
                (directory.loss, directory.guard.condition) = (Some(Loss::Unnoticed), Condition::Recovering);
                new
            }
            (verdict, _) => {
                let sentence = format!("{me} does not start on its own log and store: {verdict:?}");
                self.violation = Some(Violation::new(ADMISSION, [me], sentence));
                return log.records();
            }
        };
        log.replace(new.after, new.writes);
        new.after
    }
}

fn found_in(log: &SavedLog<Write>) -> FoundLog {
    let mut found = FoundLog::default();
    found.writes = log.writes().to_vec();
    (found.numbers, found.records) = match log.damage() {
        Some((numbers, end)) => (numbers.to_vec(), end),
        None => {
            ((log.records() + 1 - found.writes.len() as u64..=log.records()).collect(), Some(log.records()))
        }
    };
    found
}
