//! Failing writes, failing syncs, short writes and full disks.

use super::disk::{Faults, MemoryDirectory};
use super::{create, fill, open, options, payload, reopen, write};
use std::sync::{Arc, Mutex};
use synod_storage::wal::{Log, LogError, LogOptions, RecordNumber};
use synod_test_support::wait_until;

// Guarantee (log): After a failed sync, the log accepts no more writes.
#[test]
fn a_failed_sync_ends_the_log_for_ever() {
    let (disk, mut log) = create();
    assert_eq!(write(&mut log, &[payload(0, 50)]), RecordNumber(2));
    log.append(&[payload(1, 50)]).unwrap();
    disk.set_faults(Faults { sync_fails: true, ..Faults::default() });
    assert!(matches!(log.sync(), Err(LogError::Fatal { .. })));
    // The disk works again, but the log must not rely on it.
    disk.set_faults(Faults::default());
    assert!(matches!(log.sync(), Err(LogError::Fatal { .. })));
    assert!(matches!(log.append(&[payload(2, 50)]), Err(LogError::Fatal { .. })));
    assert!(matches!(log.settle(), Err(LogError::Fatal { .. })));
    assert!(matches!(log.forget(RecordNumber(2)), Err(LogError::Fatal { .. })));
    assert_eq!(log.durable_to(), RecordNumber(2));
    assert!(matches!(log.close(), Err(LogError::Fatal { .. })));
    disk.crash(|| false);
    assert_eq!(reopen(&disk).unwrap().1, vec![payload(0, 50)]);
}

// Guarantee (log): A failed write to the log is never retried.
#[test]
fn a_failed_write_ends_the_log_for_ever() {
    let (disk, mut log) = create();
    log.append(&[payload(0, 50)]).unwrap();
    disk.set_faults(Faults { write_fails: true, ..Faults::default() });
    assert!(matches!(log.sync(), Err(LogError::Fatal { .. })));
    disk.set_faults(Faults::default());
    assert!(matches!(log.sync(), Err(LogError::Fatal { .. })));
    assert!(reopen(&disk).unwrap().1.is_empty());
}

// Guarantee (log): If a full disk makes an overwrite fail, the log stops with that reason and keeps
// all synced records.
#[test]
fn a_write_that_finds_no_room_ends_the_log_says_so_and_costs_nothing_that_was_synced() {
    let (disk, mut log) = create();
    write(&mut log, &[payload(0, 50)]);
    disk.set_faults(Faults { full_on_write: true, ..Faults::default() });
    log.append(&[payload(1, 50)]).unwrap();
    let error = log.sync().unwrap_err();
    assert!(matches!(error, LogError::Fatal { .. }), "{error}");
    assert!(error.to_string().contains("free space and start again"), "{error}");
    assert!(matches!(reopen(&disk), Err(LogError::NoSegment { .. })), "there is no room to begin anew");
    disk.set_faults(Faults::default());
    assert!(matches!(log.sync(), Err(LogError::Fatal { .. })), "it is not tried again");
    assert_eq!(reopen(&disk).unwrap().1, vec![payload(0, 50)]);
}

#[test]
fn short_writes_are_completed() {
    let disk = MemoryDirectory::new();
    disk.set_faults(Faults { write_bytes_max: Some(6000), ..Faults::default() });
    let (mut log, _) = open(&disk).unwrap();
    let batch: Vec<Vec<u8>> = (0..20).map(|number| payload(number, 700)).collect();
    write(&mut log, &batch);
    disk.crash(|| false);
    assert_eq!(reopen(&disk).unwrap().1, batch);
}

// Guarantee (log): If there is no space for a new segment, only the append fails.
#[test]
fn a_full_disk_refuses_the_append_and_nothing_else() {
    let (disk, mut log) = create();
    disk.set_faults(Faults { capacity_bytes: Some(70 << 10), ..Faults::default() });
    let mut records = Vec::new();
    let refused = loop {
        let record = payload(records.len(), 1000);
        match log.append(&[&record]) {
            Ok(_) => records.push(record),
            Err(error) => break error,
        }
        assert!(records.len() < 1000, "the disk never filled up");
    };
    assert!(matches!(refused, LogError::NoSegment { .. }), "{refused}");
    assert!(refused.to_string().contains("nothing was appended"));
    // Earlier records can still become durable.
    let durable_to = log.sync().unwrap();
    assert_eq!(durable_to.0 - 1, records.len() as u64);
    assert!(matches!(log.append(&[payload(0, 1000)]), Err(LogError::NoSegment { .. })));

    log.forget(durable_to).unwrap();
    let range = log.append(&[payload(7, 1000)]).unwrap();
    assert_eq!(range.start, durable_to, "no number was lost to the refusals");
    log.sync().unwrap();
    disk.crash(|| false);
    // Without space for the next segment the log is not opened, with an error that names the cause,
    // and nothing changes.
    assert!(matches!(reopen(&disk), Err(LogError::NoSegment { .. })));
    disk.set_faults(Faults::default());
    assert_eq!(reopen(&disk).unwrap().1.last().unwrap(), &payload(7, 1000));
}

#[test]
fn room_that_was_missing_for_a_while_does_no_harm_later() {
    let (disk, mut log) = create();
    disk.set_faults(Faults { capacity_bytes: Some(70 << 10), ..Faults::default() });
    // The second segment is there. The third is prepared when that begins, and finds no room.
    while log.segments() < 2 {
        log.append(&[payload(1, 1000)]).expect("the segment was prepared");
    }
    disk.set_faults(Faults::default());
    while log.segments() < 3 {
        log.append(&[payload(2, 1000)]).expect("there is room again");
    }
}

#[test]
fn a_segment_that_is_not_ready_yet_is_seen_and_holds_nobody_up() {
    let disk = MemoryDirectory::new();
    let (mut log, _) = Log::open_in(disk.clone(), LogOptions { background: true, ..options() }).unwrap();
    let preparation = log.preparation().clone();
    wait_until(|| disk.names().contains(&"0000000000000002.wal".to_owned()) && preparation.steps().is_none());
    let gate = Arc::new(Mutex::new(()));
    let closed = gate.lock().unwrap();
    disk.set_faults(Faults { creating_waits_for: Some(gate.clone()), ..Faults::default() });
    while log.segments() < 2 {
        log.append(&[payload(1, 5000)]).unwrap();
    }
    wait_until(|| preparation.steps().is_some());
    let steps = preparation.steps();
    write(&mut log, &[payload(2, 5000)]);
    assert_eq!(preparation.steps(), steps, "the thread has work, and makes no progress");
    drop(closed);
    wait_until(|| preparation.steps().is_none());
}

#[test]
fn limits_are_answers_and_change_nothing() {
    let (disk, mut log) = create();
    let record_max = options().record_bytes_max();
    assert!(matches!(log.append(&[vec![0; record_max + 1]]), Err(LogError::TooLarge { .. })));
    assert!(matches!(log.append(&vec![vec![0; 9000]; 4]), Err(LogError::TooLarge { .. })));
    assert_eq!(log.next_number(), RecordNumber::FIRST);
    let largest = payload(3, record_max);
    for _ in 0..3 {
        log.append(&[&largest, &Vec::new()][..1]).unwrap();
        log.settle().unwrap();
    }
    log.append::<&[u8]>(&[]).unwrap();
    log.append(&[&[] as &[u8]]).unwrap();
    log.close().unwrap();
    let (_, records) = reopen(&disk).unwrap();
    assert_eq!(records, vec![largest.clone(), largest.clone(), largest, Vec::new()]);
}

// Guarantee (log): Segments are removed oldest first.
#[test]
fn segments_go_oldest_first_even_when_names_cannot_be_synced() {
    let (disk, mut log) = create();
    let durable_to = fill(&mut log, 0..150);
    disk.set_faults(Faults { directory_sync_fails: true, ..Faults::default() });
    log.forget(durable_to).unwrap();
    disk.set_faults(Faults::default());
    disk.crash(|| true);
    let (log, records) = reopen(&disk).unwrap();
    assert_eq!(log.next_number(), durable_to);
    assert_eq!(records.last().unwrap(), &payload(149, 1000));
}

#[test]
fn a_segment_that_cannot_go_keeps_the_later_ones() {
    let (disk, mut log) = create();
    let durable_to = fill(&mut log, 0..150);
    let stuck: Vec<String> = disk.names().into_iter().filter(|name| name.ends_with(".wal")).take(1).collect();
    disk.set_faults(Faults { stuck_name: Some(stuck[0].clone()), ..Faults::default() });
    log.forget(durable_to).unwrap();
    // Earlier versions read all segments.
    let all = disk.image();
    all.remove_now("EXTENT");
    assert_eq!(reopen(&all).unwrap().1.len(), 150, "a gap would be refused");
    disk.set_faults(Faults::default());
    fill(&mut log, 150..300);
    assert!(!disk.names().contains(&stuck[0]), "it goes with the next occasion");
    assert!(reopen(&disk.image()).unwrap().1.len() < 300);
}

// Guarantee (log): A segment is never removed while it is being read.
#[test]
fn nothing_is_removed_while_it_is_being_read() {
    let (disk, mut log) = create();
    fill(&mut log, 0..100);
    log.close().unwrap();
    let (mut log, recovered) = open(&disk).unwrap();
    assert!(recovered.clean());
    log.forget(log.next_number()).unwrap();
    assert_eq!(super::read(recovered).unwrap().len(), 100);
    log.forget(log.next_number()).unwrap();
    assert_eq!(log.first(), log.next_number());
}
