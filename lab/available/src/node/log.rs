//! The node's log, which makes records durable until the engine has synced them.
//!
//! Merging a record twice changes nothing, so a start simply merges all that the log still has.

use std::collections::VecDeque;

use synod_machine::Ticket;
use synod_protocols::failure::swim;

use super::{Fx, Store};
use crate::config::Flaw;
use crate::jobs::Job;
use crate::messages::{Entry, Write, batches};

#[derive(Debug, Default)]
pub struct Log {
    /// SWIM's last write, which each state repeats so that it survives a cut.
    pub swim: Option<swim::Write>,
    pub last: Ticket,
    pub unsynced_bytes: usize,
    /// The records of this step, and the requests that wait for them, each with whether this node
    /// is a settled owner of its key.
    entries: Vec<Entry>,
    waiting: Vec<(u64, bool)>,
    unsynced: VecDeque<Unsynced>,
    bytes_since_checkpoint: usize,
    is_checkpointing: bool,
}

#[derive(Debug)]
struct Unsynced {
    ticket: Ticket,
    bytes: usize,
    waiting: Vec<(u64, bool)>,
}

impl Log {
    /// Adds a record. The replica must have it, or get the job to merge it, in this step.
    pub fn append(&mut self, entry: Entry) {
        self.entries.push(entry);
    }

    /// Lets a request wait for the record that was appended last.
    pub fn notify(&mut self, request: u64, is_settled: bool) {
        self.waiting.push((request, is_settled));
    }

    /// Returns the requests whose records have become durable.
    pub fn on_durable(&mut self, ticket: Ticket) -> Vec<(u64, bool)> {
        let mut durable = Vec::new();
        while let Some(write) = self.unsynced.pop_front_if(|write| write.ticket <= ticket) {
            self.unsynced_bytes -= write.bytes;
            durable.extend(write.waiting);
        }
        durable
    }
}

impl Store {
    pub(super) fn replay(&mut self, saved: Vec<Write>, fx: &mut Fx) {
        for write in saved {
            match write {
                Write::State { roster, settled, swim } => {
                    let (expected, found) = (self.settled.len(), settled.len());
                    assert!(expected == found, "expected a log of {expected} partitions, found {found}");
                    (self.roster, self.settled, self.log.swim) = (roster, settled, swim);
                }
                Write::Records(entries) => {
                    let bytes = entries.iter().map(Entry::bytes).sum();
                    self.log.bytes_since_checkpoint += bytes;
                    self.work(Job::Merge(entries), bytes, fx);
                }
            }
        }
    }

    /// Writes the records of this step, and returns the ticket of the last write.
    pub(super) fn flush_log(&mut self, fx: &mut Fx) -> Ticket {
        let log = &mut self.log;
        if !log.entries.is_empty() {
            let bytes = log.entries.iter().map(Entry::bytes).sum();
            for entries in batches(std::mem::take(&mut log.entries), self.config.batch_bytes, Entry::bytes) {
                log.last = fx.write(Write::Records(entries));
            }
            log.unsynced.push_back(Unsynced {
                ticket: log.last,
                bytes,
                waiting: std::mem::take(&mut log.waiting),
            });
            log.unsynced_bytes += bytes;
            log.bytes_since_checkpoint += bytes;
        }
        log.last
    }

    pub(super) fn save_state(&mut self, fx: &mut Fx) -> Ticket {
        // The state may call a partition settled, so its records must not come later in the log.
        self.flush_log(fx);
        let (roster, settled) = (self.roster.clone(), self.settled.clone());
        self.log.last = fx.write(Write::State { roster, settled, swim: self.log.swim });
        self.log.last
    }

    pub(super) fn checkpoint(&mut self, fx: &mut Fx) {
        if self.log.is_checkpointing || self.log.bytes_since_checkpoint < self.config.checkpoint_bytes {
            return;
        }
        self.log.bytes_since_checkpoint = 0;
        let ticket = self.save_state(fx);
        if self.config.has(Flaw::EarlyLogCut) {
            return fx.forget(ticket);
        }
        self.log.is_checkpointing = true;
        self.work(Job::Persist(ticket), 0, fx);
    }

    pub(super) fn on_persisted(&mut self, ticket: Ticket, fx: &mut Fx) {
        self.log.is_checkpointing = false;
        fx.note("available.log cuts", 1);
        fx.forget(ticket);
    }
}
