//! The log of one node, byte by byte.
//!
//! Writes wait in the process's memory while a sync is running. Then all of them are written, and
//! one sync covers them (group commit). If the process is killed, the writes in its memory are
//! lost, and the operating system keeps the rest. If power is lost, any subset of the 512-byte
//! sectors written since the last sync is lost as well. Recovery scans the log, cuts off a torn
//! tail, syncs what it read, and only then returns it.
//!
//! A hash of every record is kept beside the bytes. For any format it also checks that no durable
//! record is missing, and that none comes back with other bytes.

use std::collections::VecDeque;
use std::hash::Hasher;
use std::time::Duration;

use synod_machine::Fingerprint;

use super::{Corruption, LogFormat, SECTOR_BYTES, SegmentPlace};
use crate::event_queue::SimTime;
use crate::stream::nanos;
use crate::{Delay, Stream};

/// The size of a block, which is what a disk loses at once.
const BLOCK_BYTES: usize = 8 * SECTOR_BYTES;

/// The disks of all nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct DiskShape {
    /// How long a sync takes.
    pub sync: Delay,
    /// The size from which on a segment is followed by a new one.
    pub segment_bytes: usize,
}

impl Default for DiskShape {
    /// A solid-state disk.
    fn default() -> Self {
        DiskShape { sync: Delay::micros(80, 400), segment_bytes: 64 * 1024 }
    }
}

/// The result of starting a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncStart {
    /// There is nothing to write, or a sync is running.
    Idle,
    /// The sync takes this many nanoseconds.
    Started { nanos: u64 },
    /// The disk is full.
    Full,
}

#[derive(Debug)]
pub(crate) struct Recovered {
    /// The records, oldest first.
    pub payloads: Vec<Vec<u8>>,
    pub next: u64,
    /// A torn tail was cut off.
    pub cut: bool,
    /// Durable records were lost to corruption, and the format did not detect it.
    pub unnoticed: bool,
}

#[derive(Debug)]
pub(crate) enum RecoveryError {
    /// The format detected corruption.
    Refused(Corruption),
    /// The format or the driver is wrong; the sentence says how.
    Broken(String),
}

#[derive(Clone, Debug)]
struct Segment {
    sequence: u64,
    first: u64,
    bytes: Vec<u8>,
    synced: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Disk {
    segments: Vec<Segment>,
    waiting: Vec<u8>,
    waiting_ends: Vec<usize>,
    /// The number of the next record to write.
    next: u64,
    /// The last durable record.
    durable: u64,
    /// The last record that the running sync covers.
    syncing: Option<u64>,
    hashes: VecDeque<u64>,
    hashes_first: u64,
    rotten: bool,
    draw: Stream,
    pub stalled_until: SimTime,
    pub full_until: SimTime,
    pub fail_next_sync: bool,
}

impl Disk {
    pub(crate) fn new(draw: Stream) -> Self {
        Disk {
            segments: Vec::new(),
            waiting: Vec::new(),
            waiting_ends: Vec::new(),
            next: 1,
            durable: 0,
            syncing: None,
            hashes: VecDeque::new(),
            hashes_first: 1,
            rotten: false,
            draw,
            stalled_until: SimTime(0),
            full_until: SimTime(0),
            fail_next_sync: false,
        }
    }

    pub(crate) fn durable(&self) -> u64 {
        self.durable
    }

    /// The bytes of the records that the next sync will write.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.waiting.len() as u64
    }

    /// The last record that was appended.
    pub(crate) fn last_appended(&self) -> u64 {
        self.next + self.waiting_ends.len() as u64 - 1
    }

    /// Appends a record, whose payload `encode` writes.
    pub(crate) fn append(&mut self, number: u64, encode: impl FnOnce(&mut Vec<u8>)) {
        assert_eq!(number, self.last_appended() + 1, "records are written in order");
        let start = self.waiting.len();
        encode(&mut self.waiting);
        self.waiting_ends.push(self.waiting.len());
        self.hashes.push_back(fingerprint(&self.waiting[start..]));
    }

    /// Writes the buffered records and starts a sync, unless one is running.
    pub(crate) fn start_sync(
        &mut self,
        shape: &DiskShape,
        format: &dyn LogFormat,
        now: SimTime,
    ) -> SyncStart {
        if self.syncing.is_some() || self.waiting_ends.is_empty() {
            return SyncStart::Idle;
        }
        if now < self.full_until {
            return SyncStart::Full;
        }
        // Everything before is durable now, so a new segment can begin, and only the last one can
        // be torn.
        if self.segments.last().is_none_or(|last| last.bytes.len() >= shape.segment_bytes) {
            let sequence = self.segments.last().map_or(1, |last| last.sequence + 1);
            let mut bytes = Vec::new();
            format.header(sequence, self.next, &mut bytes);
            self.segments.push(Segment { sequence, first: self.next, bytes, synced: 0 });
        }
        let segment = self.segments.last_mut().expect("one was just made");
        // A format reads the header, which a real process has in memory, where it does not rot.
        let mut header = Vec::new();
        if self.rotten {
            format.header(segment.sequence, segment.first, &mut header);
        }
        segment.bytes[..header.len()].swap_with_slice(&mut header);
        let mut start = 0;
        for end in self.waiting_ends.drain(..) {
            format.frame(self.next, self.durable, &self.waiting[start..end], &mut segment.bytes);
            (start, self.next) = (end, self.next + 1);
        }
        segment.bytes[..header.len()].copy_from_slice(&header);
        self.waiting.clear();
        self.syncing = Some(self.next - 1);
        let lasts = shape.sync.draw_nanos(self.draw.bits()) + self.stalled_until.since(now);
        SyncStart::Started { nanos: lasts }
    }

    /// Ends the running sync. Returns the last durable record.
    pub(crate) fn end_sync(&mut self) -> u64 {
        self.durable = self.syncing.take().expect("a sync was under way");
        let segment = self.segments.last_mut().expect("synced records lie in a segment");
        segment.synced = segment.bytes.len();
        self.durable
    }

    /// Makes the buffered records durable, for a process that has not started yet.
    pub(crate) fn sync_at_once(&mut self, shape: &DiskShape, format: &dyn LogFormat) {
        // At that time every fault of the disk is over.
        if self.start_sync(shape, format, SimTime(u64::MAX)) != SyncStart::Idle {
            self.end_sync();
        }
    }

    /// A disk without faults that has the durable records of this one.
    pub(crate) fn durable_copy(&self) -> Disk {
        let mut copy = self.clone();
        copy.kill();
        copy.calm();
        copy.segments.iter_mut().for_each(|segment| segment.bytes[segment.synced..].fill(0));
        copy
    }

    /// Deletes segments whose records are all before `before`.
    pub(crate) fn forget(&mut self, before: u64) {
        while self.segments.len() > 1 && self.segments[1].first <= before {
            self.segments.remove(0);
        }
        let kept = self.segments.first().map_or(self.next, |segment| segment.first);
        while self.hashes_first < kept {
            self.hashes.pop_front();
            self.hashes_first += 1;
        }
    }

    /// The process has ended: its buffered records are lost.
    pub(crate) fn kill(&mut self) {
        self.waiting.clear();
        self.waiting_ends.clear();
        self.syncing = None;
        let written = (self.next - self.hashes_first) as usize;
        self.hashes.truncate(written);
    }

    /// Power is lost, and with it any subset of the unsynced sectors. Returns how many were lost.
    pub(crate) fn lose_power(&mut self) -> u64 {
        self.kill();
        // Keep none, all, or a random part.
        let keep_of_four = self.draw.below(5);
        let mut lost = 0;
        for segment in &mut self.segments {
            let first_sector = segment.synced / SECTOR_BYTES;
            let sectors = segment.bytes.len().div_ceil(SECTOR_BYTES);
            for sector in first_sector..sectors {
                if self.draw.below(4) >= keep_of_four {
                    // A lost sector keeps its old content: the bytes that were synced before, and
                    // zeros.
                    let start = (sector * SECTOR_BYTES).max(segment.synced);
                    let end = ((sector + 1) * SECTOR_BYTES).min(segment.bytes.len());
                    segment.bytes[start..end].fill(0);
                    lost += u64::from(start < end);
                }
            }
        }
        lost
    }

    /// Flips one durable bit. Returns false if there is none.
    pub(crate) fn rot(&mut self) -> bool {
        let durable: usize = self.segments.iter().map(|segment| segment.synced).sum();
        if durable == 0 {
            return false;
        }
        let mut at = self.draw.below(durable as u64) as usize;
        let bit = 1 << self.draw.below(8);
        for segment in &mut self.segments {
            if at < segment.synced {
                segment.bytes[at] ^= bit;
                break;
            }
            at -= segment.synced;
        }
        self.rotten = true;
        true
    }

    /// Damages the log of a node that is down. Returns the name of the damage, if there is a log.
    pub(crate) fn damage(&mut self) -> Option<&'static str> {
        let newest = self.segments.len().checked_sub(1)?;
        // Only at its end can damage pass for a torn write.
        let is_at_end = self.draw.below(2) == 0;
        let index = if is_at_end { newest } else { self.draw.below(newest as u64 + 1) as usize };
        let older = self.segments[index.saturating_sub(1)].bytes.clone();
        let bytes = &mut self.segments[index].bytes;
        let last = bytes.iter().rposition(|byte| *byte != 0)?;
        let at = if is_at_end { last } else { self.draw.below(last as u64 + 1) as usize };
        let block = at / BLOCK_BYTES * BLOCK_BYTES..(at + 1).next_multiple_of(BLOCK_BYTES).min(bytes.len());
        Some(match self.draw.below(5) {
            0 => {
                bytes[at] ^= 1 << self.draw.below(8);
                "disk.bits flipped"
            }
            1 => {
                bytes[block].fill(0);
                "disk.blocks zeroed"
            }
            2 => {
                bytes[self.draw.between(block.start as u64, at as u64) as usize..block.end].fill(0);
                "disk.blocks of an earlier write returned"
            }
            3 => {
                block.for_each(|at| bytes[at] = older.get(at).copied().unwrap_or(0));
                "disk.blocks of an earlier segment returned"
            }
            _ => {
                self.segments.remove(index);
                "disk.segments lost"
            }
        })
    }

    /// Reads the sound records of a damaged log, with their numbers. Also returns the number of its
    /// last record, unless its end is damaged. The error says how the format is wrong.
    pub(crate) fn remains(
        &self,
        format: &dyn LogFormat,
    ) -> Result<(Vec<(u64, Vec<u8>)>, Option<u64>), String> {
        let (mut records, mut end) = (Vec::new(), None);
        for (index, Segment { sequence, first, bytes, .. }) in self.segments.iter().enumerate() {
            let place =
                SegmentPlace { sequence: *sequence, first: *first, last: index + 1 == self.segments.len() };
            let bytes = [bytes, &[0; 2 * SECTOR_BYTES][..]].concat();
            let (found, next) = format.remains(place, &bytes);
            for (number, range) in found {
                let hash = number.checked_sub(self.hashes_first).and_then(|at| self.hashes.get(at as usize));
                if hash != Some(&fingerprint(&bytes[range.clone()])) {
                    return Err(format!("the log gave record {number} with bytes that were never written"));
                }
                records.push((number, bytes[range].to_vec()));
            }
            end = next.map(|next| next - 1);
        }
        Ok((records, end))
    }

    /// Drops all records. The next one follows the number `after`.
    pub(crate) fn begin_anew(&mut self, after: u64) {
        self.segments.clear();
        self.hashes.clear();
        (self.durable, self.next, self.hashes_first) = (after, after + 1, after + 1);
    }

    /// Reads the log after a crash.
    pub(crate) fn recover(&mut self, format: &dyn LogFormat) -> Result<Recovered, RecoveryError> {
        let mut payloads = Vec::new();
        let mut cut = false;
        let mut expected = self.segments.first().map_or(self.next, |segment| segment.first);
        let count = self.segments.len();
        for (index, segment) in self.segments.iter_mut().enumerate() {
            let last = index + 1 == count;
            let place = SegmentPlace { sequence: segment.sequence, first: segment.first, last };
            // Segments are prewritten: zeros follow the last write.
            let written = segment.bytes.len();
            segment.bytes.resize(written.next_multiple_of(SECTOR_BYTES) + SECTOR_BYTES, 0);
            let scan = format.scan(place, &segment.bytes).map_err(RecoveryError::Refused)?;
            for (number, range) in scan.records {
                let payload = segment.bytes.get(range).unwrap_or_default();
                let hash = self.hashes.get((expected - self.hashes_first) as usize);
                if number != expected || hash != Some(&fingerprint(payload)) {
                    return Err(RecoveryError::Broken(format!(
                        "the log gave record {number} with bytes that were never written as record {expected}"
                    )));
                }
                payloads.push(payload.to_vec());
                expected += 1;
            }
            segment.bytes.truncate(scan.valid_bytes);
            cut |= scan.valid_bytes < written;
            if scan.valid_bytes == 0 {
                format.header(segment.sequence, segment.first, &mut segment.bytes);
            }
            segment.synced = segment.bytes.len();
        }
        let unnoticed = expected <= self.durable;
        if unnoticed && !self.rotten {
            return Err(RecoveryError::Broken(format!(
                "record {} was durable, but the log ends before record {expected}",
                self.durable
            )));
        }
        (self.next, self.durable) = (expected, expected - 1);
        self.hashes.truncate((expected - self.hashes_first) as usize);
        Ok(Recovered { payloads, next: expected, cut, unnoticed })
    }

    /// Ends all faults of the disk. Damage remains.
    pub(crate) fn calm(&mut self) {
        (self.stalled_until, self.full_until) = (SimTime(0), SimTime(0));
        self.fail_next_sync = false;
    }

    /// Delays syncs until the stall ends.
    pub(crate) fn stall(&mut self, now: SimTime, lasts: Duration) {
        self.stalled_until = self.stalled_until.max(now.plus(nanos(lasts)));
    }
}

fn fingerprint(bytes: &[u8]) -> u64 {
    let mut hasher = Fingerprint::default();
    hasher.write_usize(bytes.len());
    hasher.write(bytes);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PlainFormat;

    const NOW: SimTime = SimTime(0);

    fn disk(seed: u64) -> Disk {
        Disk::new(Stream::named(seed, "disk"))
    }

    fn write(disk: &mut Disk, numbers: std::ops::RangeInclusive<u64>, bytes: usize) {
        for number in numbers {
            disk.append(number, |out| out.extend((0..bytes).map(|i| (number as usize + i) as u8)));
        }
    }

    fn start(disk: &mut Disk) -> SyncStart {
        disk.start_sync(&DiskShape::default(), &PlainFormat::default(), NOW)
    }

    #[test]
    fn one_sync_covers_all_that_waits() {
        let mut disk = disk(1);
        write(&mut disk, 1..=1, 10);
        assert!(matches!(start(&mut disk), SyncStart::Started { .. }));
        write(&mut disk, 2..=9, 10);
        assert_eq!(start(&mut disk), SyncStart::Idle);
        assert_eq!(disk.end_sync(), 1);
        assert!(matches!(start(&mut disk), SyncStart::Started { .. }));
        assert_eq!(disk.end_sync(), 9);
    }

    #[test]
    fn a_kill_loses_memory_and_power_loss_any_sectors() {
        let mut lengths = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let mut disk = disk(seed);
            write(&mut disk, 1..=3, 600);
            start(&mut disk);
            disk.end_sync();
            write(&mut disk, 4..=9, 600);
            start(&mut disk);
            write(&mut disk, 10..=12, 600);
            if seed == 0 {
                disk.kill();
                let found = disk.recover(&PlainFormat::default()).expect("nothing is damaged");
                assert_eq!(found.next, 10);
                continue;
            }
            disk.lose_power();
            let found = disk.recover(&PlainFormat::default()).expect("a torn tail is cut");
            lengths.insert(found.payloads.len());
        }
        assert_eq!(lengths.into_iter().collect::<Vec<_>>(), [3, 4, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn a_copy_has_the_records_that_were_durable() {
        let mut disk = disk(1);
        write(&mut disk, 1..=3, 600);
        disk.sync_at_once(&DiskShape::default(), &PlainFormat::default());
        write(&mut disk, 4..=9, 600);
        start(&mut disk);
        let mut copy = disk.durable_copy();
        disk.end_sync();
        let next = |disk: &mut Disk| disk.recover(&PlainFormat::default()).expect("nothing is damaged").next;
        assert_eq!((next(&mut copy), next(&mut disk)), (4, 10));
    }

    #[test]
    fn a_format_without_checksums_is_detected() {
        let found = (0..50).any(|seed| {
            let mut disk = disk(seed);
            write(&mut disk, 1..=5, 2_000);
            start(&mut disk);
            disk.lose_power();
            matches!(disk.recover(&PlainFormat { trusting: true }), Err(RecoveryError::Broken(_)))
        });
        assert!(found, "a torn record that was handed out must be noticed");
    }

    #[test]
    fn rot_is_refused_or_counted_as_unnoticed() {
        let (mut refused, mut unnoticed) = (0, 0);
        for seed in 0..300 {
            let mut disk = disk(seed);
            for number in 1..=20 {
                write(&mut disk, number..=number, 100);
                start(&mut disk);
                disk.end_sync();
            }
            assert!(disk.rot());
            disk.kill();
            match disk.recover(&PlainFormat::default()) {
                Err(RecoveryError::Refused(_)) => refused += 1,
                Ok(found) if found.unnoticed => unnoticed += 1,
                other => panic!("expected a refusal, found {other:?}"),
            }
        }
        assert!(refused > 250 && unnoticed > 0, "refused {refused}, unnoticed {unnoticed}");
    }

    #[test]
    fn deleted_segments_leave_the_numbering_unchanged() {
        let mut disk = disk(1);
        let shape = DiskShape { segment_bytes: 1_000, ..DiskShape::default() };
        for number in 1..=50 {
            write(&mut disk, number..=number, 100);
            disk.start_sync(&shape, &PlainFormat::default(), NOW);
            disk.end_sync();
        }
        let segments = disk.segments.len();
        disk.forget(40);
        assert!(disk.segments.len() < segments);
        disk.lose_power();
        let found = disk.recover(&PlainFormat::default()).expect("nothing is damaged");
        assert_eq!(found.next, 51);
        assert!((11..25).contains(&found.payloads.len()));
    }
}
