//! The write-ahead log on a simulated disk with all faults that it must survive, and on a real one.

mod copies;
mod crash;
mod damage;
mod disk;
mod faults;
mod real;

use disk::MemoryDirectory;
use std::sync::Arc;
use synod_storage::wal::{Log, LogError, LogId, LogOptions, RecordNumber, Recovered};

/// Small segments, and no background thread, so that a run is reproducible.
fn options() -> LogOptions {
    LogOptions { segment_bytes: 32 << 10, spares_max: 2, background: false, log_id: Some(LogId(0xC0FFEE)) }
}

fn open(disk: &Arc<MemoryDirectory>) -> Result<(Log, Recovered), LogError> {
    Log::open_in(disk.clone(), options())
}

/// A new log on a new disk.
fn create() -> (Arc<MemoryDirectory>, Log) {
    let disk = MemoryDirectory::new();
    let (log, _) = open(&disk).unwrap();
    (disk, log)
}

/// Appends a batch and syncs it. Returns the number of the next record.
fn write(log: &mut Log, batch: &[Vec<u8>]) -> RecordNumber {
    log.append(batch).unwrap();
    log.sync().unwrap()
}

/// Appends these records of 1,000 bytes one by one, and syncs them.
fn fill(log: &mut Log, numbers: std::ops::Range<usize>) -> RecordNumber {
    numbers.for_each(|number| _ = log.append(&[payload(number, 1000)]).unwrap());
    log.sync().unwrap()
}

/// All records in the log. Checks that their numbers have no gaps.
fn read(recovered: Recovered) -> Result<Vec<Vec<u8>>, LogError> {
    let first = recovered.first();
    let mut records = Vec::new();
    for record in recovered {
        let (number, payload) = record?;
        assert_eq!(number, first.after(records.len() as u64), "numbers are dense");
        records.push(payload.to_vec());
    }
    Ok(records)
}

/// Opens the log and reads it to the end.
fn reopen(disk: &Arc<MemoryDirectory>) -> Result<(Log, Vec<Vec<u8>>), LogError> {
    let (log, recovered) = open(disk)?;
    Ok((log, read(recovered)?))
}

/// A payload that identifies its record and has no zeros.
fn payload(number: usize, bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| ((number * 31 + at * 7) % 255 + 1) as u8).collect()
}
