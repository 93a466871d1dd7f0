//! Logs that are truncated, damaged, renamed and mixed up after they were written. They must be
//! recovered exactly, or refused with file and offset, and never return other bytes.

use super::disk::{Faults, MemoryDirectory};
use super::{create, open, payload, read, reopen, write};
use std::sync::Arc;
use synod_storage::wal::format::{
    DATA_OFFSET, FRAME_HEADER_BYTES, MARK_FRAME_BYTES, SECTOR_BYTES, frame_bytes,
};
use synod_storage::wal::scan::Evidence;
use synod_storage::wal::{LogError, RecordNumber, Remains, replace_damaged};

const RECORD_BYTES: usize = 100;

/// A log with one synced record per write; the first segment is [`SEGMENT`]. Without `settled`, no
/// mark follows the last record.
fn written(records: usize, bytes: usize, settled: bool) -> (Arc<MemoryDirectory>, Vec<Vec<u8>>) {
    let (disk, mut log) = create();
    let payloads: Vec<Vec<u8>> = (0..records).map(|number| payload(number, bytes)).collect();
    for batch in payloads.chunks(1) {
        write(&mut log, batch);
    }
    if settled {
        log.settle().unwrap();
    }
    (disk, payloads)
}

const SEGMENT: &str = "0000000000000001.wal";

/// The offset of the frame of record `index`. A mark precedes every record but the first.
fn frame_at(index: usize) -> usize {
    DATA_OFFSET + index * (frame_bytes(RECORD_BYTES) + MARK_FRAME_BYTES)
}

/// A copy of the disk in which the file `name` is changed.
fn changed(disk: &MemoryDirectory, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> Arc<MemoryDirectory> {
    let (copy, mut bytes) = (disk.image(), disk.get(name));
    change(&mut bytes);
    copy.put(name, bytes);
    copy
}

/// The error of opening or reading the log.
fn refusal(disk: &Arc<MemoryDirectory>) -> Option<LogError> {
    reopen(disk).err()
}

// Guarantee (log): A flipped bit in acknowledged data is never served. The error names the file and
// the offset.
#[test]
fn every_flipped_bit_is_repaired_or_refused_with_its_place() {
    for settled in [false, true] {
        let (disk, payloads) = written(5, RECORD_BYTES, settled);
        let mut offsets: Vec<usize> = (0..64).chain(4096..4160).collect();
        for index in [0, 2, 4] {
            let frame = frame_at(index);
            offsets.extend(frame..frame + frame_bytes(RECORD_BYTES));
        }
        offsets.extend(frame_at(3) - MARK_FRAME_BYTES..frame_at(3));
        for byte in offsets {
            for bit in 0..8 {
                let damaged = changed(&disk, SEGMENT, |bytes| bytes[byte] ^= 1 << bit);
                match reopen(&damaged) {
                    Ok((_, records)) => assert_eq!(records, payloads, "bit {bit} of byte {byte}"),
                    Err(LogError::Corrupt { file, offset, .. }) => {
                        assert_eq!(file, SEGMENT);
                        let frame = offset as usize..offset as usize + frame_bytes(RECORD_BYTES);
                        assert!(frame.contains(&byte), "byte {byte} was flipped, {frame:?} was refused");
                    }
                    Err(other) => panic!("bit {bit} of byte {byte}: {other}"),
                }
            }
        }
    }
}

#[test]
fn a_flip_in_the_last_record_needs_no_mark_to_be_refused() {
    let (disk, _) = written(3, RECORD_BYTES, false);
    let byte = frame_at(2) + FRAME_HEADER_BYTES + 10;
    let damaged = changed(&disk, SEGMENT, |bytes| bytes[byte] ^= 4);
    let Some(LogError::Corrupt { offset, record, evidence, .. }) = refusal(&damaged) else {
        panic!("served")
    };
    assert_eq!((offset, record), (frame_at(2) as u64, RecordNumber(3)));
    assert_eq!(evidence, Evidence::FlippedBit { byte: byte as u64, bit: 2 });
}

#[test]
fn a_lost_sector_that_held_a_single_bit_is_a_torn_write() {
    // The payload ends in the second data sector with a single bit: the loss of that sector looks
    // like a flipped bit, but is a torn write.
    let (disk, mut log) = create();
    let mut record = payload(1, SECTOR_BYTES - FRAME_HEADER_BYTES);
    record.extend([0, 0, 1, 0]);
    write(&mut log, &[record]);
    let damaged = changed(&disk, SEGMENT, |bytes| bytes[DATA_OFFSET + SECTOR_BYTES..].fill(0));
    assert!(reopen(&damaged).unwrap().1.is_empty());
}

// Guarantee (log): The log refuses to open if a segment is truncated.
#[test]
fn a_file_cut_at_any_byte_is_refused() {
    let (disk, _) = written(4, RECORD_BYTES, false);
    for cut in (frame_at(2)..frame_at(3) + frame_bytes(RECORD_BYTES) + 32).chain([0, 1, 64, 4096, 5000]) {
        let damaged = changed(&disk, SEGMENT, |bytes| bytes.truncate(cut));
        match refusal(&damaged) {
            Some(LogError::Unusable { file, .. } | LogError::Corrupt { file, .. }) => {
                assert_eq!(file, SEGMENT)
            }
            other => panic!("cut at {cut}: {other:?}"),
        }
    }
}

// Guarantee (log): After a torn write, the log is truncated to its last complete record.
#[test]
fn an_unsynced_batch_torn_at_any_byte_is_cut_to_its_whole_records() {
    let (disk, mut payloads) = written(2, RECORD_BYTES, false);
    let (mut log, _) = open(&disk).unwrap();
    let active = begun_segments(&disk).pop().unwrap();
    let batch: Vec<Vec<u8>> = (2..6).map(|number| payload(number, RECORD_BYTES)).collect();
    write(&mut log, &batch);
    payloads.extend(batch);
    // These bytes also show the moment before the sync: there is no mark behind the batch.
    let end = DATA_OFFSET + 4 * frame_bytes(RECORD_BYTES);
    let mut flips = 0;
    for cut in DATA_OFFSET..end {
        let damaged = changed(&disk, &active, |bytes| bytes[cut..].fill(0));
        let content_end = |index: usize| {
            DATA_OFFSET + index * frame_bytes(RECORD_BYTES) + FRAME_HEADER_BYTES + RECORD_BYTES
        };
        let whole = (0..4).take_while(|index| content_end(*index) <= cut).count();
        match reopen(&damaged) {
            Ok((_, records)) => assert_eq!(records, payloads[..2 + whole], "cut at {cut}"),
            // A cut between sectors, which no disk makes, can remove exactly one bit and look like
            // a flip.
            Err(LogError::Corrupt { evidence: Evidence::FlippedBit { .. }, .. })
                if cut % SECTOR_BYTES != 0 =>
            {
                flips += 1
            }
            Err(error) => panic!("cut at {cut}: {error}"),
        }
    }
    assert!(flips < 10, "{flips} cuts were refused");
}

#[test]
fn a_lost_sector_of_an_acknowledged_record_is_refused_once_anything_was_written_after_it() {
    for (records, settled, evidence_wanted) in [(16, false, true), (10, true, true), (10, false, false)] {
        let (disk, payloads) = written(records, RECORD_BYTES, settled);
        // The record that extends into the third data sector, and what follows in that sector.
        let sector = frame_at(9) / 512 * 512;
        let damaged = changed(&disk, SEGMENT, |bytes| bytes[sector + 64..sector + 512].fill(0));
        let lost =
            (0..records).find(|index| frame_at(*index) + frame_bytes(RECORD_BYTES) > sector + 64).unwrap();
        match reopen(&damaged) {
            Err(LogError::Corrupt { record, offset, evidence: Evidence::Mark { .. }, .. })
                if evidence_wanted =>
            {
                assert_eq!(record, RecordNumber(lost as u64 + 1));
                assert!(offset as usize <= frame_at(lost));
            }
            // This cannot be detected, as the module says: nothing behind the damage shows that it
            // was acknowledged.
            Ok((_, found)) if !evidence_wanted => assert_eq!(found, payloads[..lost]),
            other => {
                panic!("{records} records, settled {settled}: {:?}", other.map(|(_, records)| records.len()))
            }
        }
    }
}

/// A log of several full segments, at least one of them before the active one.
fn several_segments() -> (Arc<MemoryDirectory>, Vec<Vec<u8>>, Vec<String>) {
    let (disk, payloads) = written(120, 1000, false);
    let names = begun_segments(&disk);
    assert!(names.len() >= 4, "{} segments are too few", names.len());
    (disk, payloads, names)
}

/// The names of the segments in use, without the last one, which is only prepared.
fn begun_segments(disk: &Arc<MemoryDirectory>) -> Vec<String> {
    let mut names: Vec<String> = disk.names().into_iter().filter(|name| name.ends_with(".wal")).collect();
    names.pop();
    names
}

// Guarantee (log): The log refuses to open if an earlier segment is damaged.
#[test]
fn damage_in_an_earlier_segment_is_refused_with_its_file() {
    let (disk, _, names) = several_segments();
    let damaged = changed(&disk, &names[1], |bytes| bytes.last_chunk_mut::<2048>().unwrap().fill(0));
    let Some(LogError::Corrupt { file, evidence: Evidence::LaterSegment { .. }, .. }) = refusal(&damaged)
    else {
        panic!("served")
    };
    assert_eq!(file, names[1]);
}

// Guarantee (log): The log refuses to open if a segment is missing, renamed or from another log.
#[test]
fn a_missing_or_renamed_or_foreign_segment_is_refused() {
    let (disk, payloads, names) = several_segments();
    assert_eq!(reopen(&disk.image()).unwrap().1, payloads);

    let missing = disk.image();
    missing.remove_now(&names[1]);
    assert!(matches!(refusal(&missing), Some(LogError::Corrupt { file, .. }) if file == names[0]));

    let renamed = disk.image();
    let (first, second) = (renamed.get(&names[1]), renamed.get(&names[2]));
    renamed.put(&names[1], second);
    renamed.put(&names[2], first);
    assert!(matches!(refusal(&renamed), Some(LogError::Unusable { file, .. }) if file == names[1]));

    for name in [&names[1], names.last().unwrap()] {
        let headless = refusal(&changed(&disk, name, |bytes| bytes[..DATA_OFFSET].fill(0)));
        assert!(matches!(headless, Some(LogError::Unusable { file, offset: 0, .. }) if file == *name));
    }
}

#[test]
fn remnants_behind_a_cut_never_come_back() {
    let (disk, mut log) = create();
    write(&mut log, &[payload(1, 488)]);
    write(&mut log, &[payload(2, 488), payload(3, 488), payload(4, 488)]);
    // Record 2 is lost, and 3 and 4 are complete, as if the sync had not returned.
    let damaged = changed(&disk, SEGMENT, |bytes| {
        let second = DATA_OFFSET + frame_bytes(488) + MARK_FRAME_BYTES;
        bytes[second..second + frame_bytes(488)].fill(0);
    });
    for _ in 0..3 {
        let (mut log, records) = reopen(&damaged).unwrap();
        let kept = records.len();
        assert!(
            records.iter().skip(1).all(|record| record.len() == 488 && record[0] == 0xEE),
            "a remnant came back"
        );
        // Exactly the size of the lost record: written in its place, the old records would follow
        // it.
        log.append(&[vec![0xEE; 488]]).unwrap();
        log.sync().unwrap();
        drop(log);
        assert_eq!(reopen(&damaged).unwrap().1.len(), kept + 1);
    }
}

// Guarantee (log): Old records in a reused segment never reappear.
#[test]
fn recycled_segments_show_nothing_of_their_former_life() {
    let (disk, mut log) = create();
    for number in 0..400 {
        let durable_to = write(&mut log, &[payload(number, 1000)]);
        log.forget(durable_to).unwrap();
        if number % 7 == 0 {
            let (_, records) = reopen(&disk.image()).unwrap();
            // A removed segment may come back unchanged.
            assert!(records.len() as u64 >= log.next_number().0 - log.first().0);
            let written = (0..=number).rev().map(|number| payload(number, 1000));
            assert!(records.iter().rev().cloned().eq(written.take(records.len())));
        }
    }
    assert!(disk.names().len() <= 6, "segments are recycled, not piled up: {:?}", disk.names());
}

#[test]
fn another_log_in_a_record_is_only_bytes() {
    let (inner, payloads) = written(3, RECORD_BYTES, true);
    let image = inner.get(SEGMENT)[..DATA_OFFSET + 600].to_vec();
    let (disk, mut log) = create();
    log.append(&[payloads[0].clone(), image.clone()]).unwrap();
    log.append(std::slice::from_ref(&image)).unwrap();
    // Tear the first record. The images of frames behind it must not count as frames or marks.
    log.sync().unwrap();
    let damaged = changed(&disk, SEGMENT, |bytes| bytes[DATA_OFFSET..DATA_OFFSET + 64].fill(0));
    let (_, recovered) = open(&damaged).unwrap();
    assert!(recovered.torn().is_some());
    assert!(read(recovered).unwrap().is_empty());
    assert_eq!(reopen(&disk).unwrap().1, vec![payloads[0].clone(), image.clone(), image]);
}

/// The numbers of the records that remain, and the next one. Their payloads must be right.
fn remaining(disk: &MemoryDirectory, payloads: &[Vec<u8>]) -> (Vec<u64>, Option<u64>) {
    let remains = Remains::read(disk).unwrap();
    assert!(remains.records.iter().all(|(number, bytes)| bytes[..] == payloads[number.0 as usize - 1][..]));
    (remains.records.iter().map(|(number, _)| number.0).collect(), remains.next.map(|next| next.0))
}

// Guarantee (log): The records on both sides of damage can still be read.
#[test]
fn what_is_sound_of_a_damaged_log_remains() {
    let (disk, payloads, names) = several_segments();
    let (numbers, next) =
        remaining(&changed(&disk, &names[1], |bytes| bytes[DATA_OFFSET + 99] ^= 1), &payloads);
    assert_eq!((numbers.len(), next), (119, Some(121)));
    let (numbers, next) = remaining(&changed(&disk, names.last().unwrap(), Vec::clear), &payloads);
    assert!(numbers.len() > 90 && next.is_none(), "{numbers:?} {next:?}");
    disk.set_faults(Faults { bad_sector: Some(2 * DATA_OFFSET as u64), ..Faults::default() });
    assert!(refusal(&disk).unwrap().is_damage());
    let (numbers, next) = remaining(&disk, &payloads);
    assert!((80..120).contains(&numbers.len()) && next.is_none(), "{numbers:?} {next:?}");
}

// Guarantee (log): A read error is told from wrong bytes, also if these come first.
#[test]
fn a_read_error_behind_other_damage_is_reported() {
    let (disk, _, names) = several_segments();
    let flipped = changed(&disk, &names[0], |bytes| bytes[DATA_OFFSET + 9] ^= 1);
    assert!(Remains::read(&*flipped).unwrap().read_error().is_none());
    for bad_sector in [0, 2 * DATA_OFFSET as u64] {
        flipped.set_faults(Faults { bad_sector: Some(bad_sector), ..Faults::default() });
        let error = Remains::read(&*flipped).unwrap().read_error();
        assert!(matches!(error, Some(LogError::Io { .. })), "{error:?}");
    }
}

// Guarantee (log): The errors of a sick file system are damage, and in `EXTENT` they cost nothing.
#[test]
fn a_file_that_cannot_be_opened_is_damaged() {
    use rustix::io::Errno;
    let (disk, payloads, _) = several_segments();
    for code in [Errno::IO, Errno::BADMSG, Errno::NODATA, Errno::ILSEQ, Errno::STALE] {
        let with_bad = |name| {
            let copy = disk.image();
            copy.set_faults(Faults { bad_inode: Some((name, code.raw_os_error())), ..Faults::default() });
            copy
        };
        assert_eq!(reopen(&with_bad("EXTENT")).unwrap().1, payloads, "{code}");
        assert!(refusal(&with_bad(SEGMENT)).unwrap().is_damage(), "{code}");
        assert_eq!(remaining(&with_bad(SEGMENT), &payloads).1, Some(121), "{code}");
    }
}

// Guarantee (log): An interrupted replacement of a damaged log leaves the old records or the new.
#[test]
fn a_damaged_log_is_replaced_as_a_whole() {
    let (disk, mut payloads, names) = several_segments();
    payloads.push(payload(120, 50_000));
    let replaced = |faults| {
        let copy = disk.image();
        copy.set_faults(faults);
        let is_done = replace_damaged(&*copy, RecordNumber(121), &payloads[120..]).is_ok();
        copy.set_faults(Faults::default());
        copy.crash(|| is_done);
        copy
    };
    let early = replaced(Faults { directory_sync_fails: true, ..Faults::default() });
    assert_eq!(remaining(&early, &payloads).0.len(), 120);
    let late = replaced(Faults { stuck_name: Some(names[1].clone()), ..Faults::default() });
    assert_eq!(remaining(&late, &payloads), (vec![121], Some(122)));
    let done = replaced(Faults::default());
    assert_eq!(reopen(&done).unwrap().1, payloads[120..]);
    assert_eq!(done.get(&names[0].replace(".wal", ".damaged")), disk.get(&names[0]));
}
