//! Writes the log: appends all that waits, syncs once, and reports what is durable.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_datadir::log_compression::Compressor;
use synod_datadir::{padding, records_of};
use synod_machine::Ticket;
use synod_storage::wal::format::frame_bytes;
use synod_storage::wal::{Log, LogError, RecordNumber};

use crate::engine::state::Shared;
use crate::engine::state::combiner::QueueWorker;
use crate::engine::state::inputs::{CoreInput, DiskWork};
use crate::metrics::signed;

/// After this time without writes the log is *settled*: it appends marks, so that damage to its
/// last records cannot be mistaken for a torn write.
const SETTLE_AFTER: Duration = Duration::from_millis(500);
/// A sync that takes at most this long is not worth waking the disk's thread, which takes a third
/// of this time.
const QUICK_SYNC: Duration = Duration::from_micros(500);
/// This many bytes take no longer to write than one byte.
const QUICK_BYTES_MAX: usize = 4 << 10;

pub struct Disk {
    log: Log,
    shared: Arc<Shared>,
    settle_at: Option<Instant>,
    /// Whether records may be compressed and padded, because no older version opens the store any
    /// more.
    has_new_format: bool,
    compressor: Compressor,
    /// Once set, nothing more is written.
    failure: Option<LogError>,
}

/// Whether these writes are so small that they add nothing to the time of a sync.
pub fn is_quick(writes: &[Bytes]) -> bool {
    writes.iter().map(Bytes::len).sum::<usize>() <= QUICK_BYTES_MAX
}

impl Disk {
    pub fn new(log: Log, shared: Arc<Shared>) -> Disk {
        Disk {
            log,
            shared,
            settle_at: None,
            has_new_format: false,
            compressor: Compressor::default(),
            failure: None,
        }
    }

    /// Appends all writes of `works` and syncs them at once. Only then does it truncate the log.
    fn write(&mut self, works: &mut VecDeque<DiskWork>) -> Result<(), LogError> {
        let woke = Instant::now();
        // A store that separates values has format 4, which is what keeps older versions out.
        self.has_new_format = self.has_new_format || self.shared.store.views.separates_values();

        let mut last_ticket = None;
        let mut unsynced_bytes = 0;
        let mut forget_before = None;
        while let Some(work) = works.pop_front() {
            match work {
                DiskWork::Append { first, writes } => {
                    assert_eq!(self.log.next_number().0, first.0, "a ticket is its record's number");
                    let is_last_work = works.is_empty();
                    let bytes = self.append(writes, unsynced_bytes, is_last_work)?;
                    unsynced_bytes += bytes;
                    last_ticket = Some(Ticket(self.log.next_number().0 - 1));
                }
                DiskWork::Forget { before } => forget_before = Some(before),
            }
        }

        if let Some(last_ticket) = last_ticket {
            self.sync(last_ticket, woke)?;
        }
        if let Some(before) = forget_before {
            let next = self.log.next_number().0;
            assert!(before.0 <= next, "expected to forget records before {next} at most, found {before:?}");
            self.log.forget(RecordNumber(before.0))?;
        }
        Ok(())
    }

    /// Appends writes behind the `unsynced_bytes` that wait for the same sync. Returns their own
    /// bytes, after compression and without padding.
    fn append(
        &mut self,
        mut writes: Vec<Bytes>,
        unsynced_bytes: usize,
        is_last_work: bool,
    ) -> Result<usize, LogError> {
        if self.has_new_format {
            self.compressor.compress(&self.log, &mut writes);
        }
        let bytes: usize = writes.iter().map(|write| frame_bytes(write.len())).sum();
        self.shared.metrics.wal_write_bytes.inc_by(signed(bytes as u64));
        // Only the last write before a sync may be padded, which saves the next sync a block.
        if self.has_new_format && is_last_work {
            padding::pad(&self.log, unsynced_bytes, &mut writes);
        }
        append_in_batches(&mut self.log, &writes)?;
        self.shared.disk.progress().step();
        Ok(bytes)
    }

    /// Syncs the log, and tells the core that all writes up to `last_ticket` are durable. `woke` is
    /// when the work on them began, for the metrics.
    fn sync(&mut self, last_ticket: Ticket, woke: Instant) -> Result<(), LogError> {
        let began = Instant::now();
        self.log.sync()?;
        let took = began.elapsed();
        self.shared.metrics.wal_fsync_seconds.observe(took.as_secs_f64());
        self.shared.metrics.wal_write_seconds.observe((began - woke).as_secs_f64());
        self.shared.set_syncs_quickly(took <= QUICK_SYNC);
        let now = Instant::now();
        self.settle_at = Some(now + SETTLE_AFTER);
        self.shared.inspection.syncs.add(now, took);
        self.shared.submit([CoreInput::Durable(last_ticket)]);
        Ok(())
    }

    /// Runs `act`, and stops the member if that fails. After a failure it does nothing, because the
    /// content of the disk is unknown then.
    fn unless_failed(&mut self, act: impl FnOnce(&mut Disk) -> Result<(), LogError>) {
        if self.failure.is_none()
            && let Err(failure) = act(self)
        {
            self.shared.fail(failure.to_string());
            self.failure = Some(failure);
        }
    }
}

impl QueueWorker for Disk {
    type Item = DiskWork;

    fn process(&mut self, works: &mut VecDeque<DiskWork>) {
        if !works.is_empty() {
            self.unless_failed(|disk| disk.write(works));
        }
    }

    fn run_timers(&mut self) {
        if self.settle_at.is_some_and(|at| at <= Instant::now()) {
            self.settle_at = None;
            self.unless_failed(|disk| disk.log.settle());
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.settle_at
    }

    fn close(self: Box<Self>) -> Result<(), String> {
        let Disk { log, failure, shared, .. } = *self;
        shared.update_raft_status(|raft| raft.records_at_close = records_of(&log));
        match failure {
            Some(failure) => Err(failure.to_string()),
            None => log.close().map_err(|error| error.to_string()),
        }
    }
}

/// Appends in batches that fit into a segment.
fn append_in_batches(log: &mut Log, writes: &[Bytes]) -> Result<(), LogError> {
    let bytes_max = log.options().batch_bytes_max();
    let mut rest = writes;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = rest.iter().take_while(|write| {
            bytes += frame_bytes(write.len());
            bytes <= bytes_max
        });
        // A write that fits into no segment is passed on alone. The log refuses it, and says why.
        let (batch, later) = rest.split_at(fits.count().max(1));
        log.append(batch)?;
        rest = later;
    }
    Ok(())
}
