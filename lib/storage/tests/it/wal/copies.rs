//! One copy of a log that is laid over another, without removing any file.

use super::disk::MemoryDirectory;
use super::{create, fill, open, reopen};
use std::sync::Arc;
use synod_storage::wal::LogError;

const EXTENT: &str = "EXTENT";

/// Copies of one log, oldest first. It grows, forgets records, is closed and crashes between them.
fn copies() -> Vec<Arc<MemoryDirectory>> {
    let (disk, mut log) = create();
    let mut copies = Vec::new();
    for (round, records) in [3, 2, 40, 1, 100, 30, 5, 70, 1].into_iter().enumerate() {
        let before = log.next_number();
        fill(&mut log, round * 100..round * 100 + records);
        if round % 3 == 2 {
            log.forget(before).unwrap();
        }
        copies.push(disk.image());
        match round % 4 {
            0 => log.close().unwrap(),
            1 => drop(log),
            _ => continue,
        }
        copies.push(disk.image());
        log = reopen(&disk).unwrap().0;
    }
    copies
}

fn laid_over(top: &MemoryDirectory, bottom: &MemoryDirectory) -> Arc<MemoryDirectory> {
    let both = bottom.image();
    top.names().iter().for_each(|name| both.put(name, top.get(name)));
    both
}

fn records(disk: &Arc<MemoryDirectory>) -> Vec<Vec<u8>> {
    reopen(disk).unwrap().1
}

// Guarantee (log): A copy of the log that is laid over an older or a newer one is read as if it
// were alone.
#[test]
fn the_copy_that_comes_last_counts() {
    let (copies, mut leftovers) = (copies(), 0);
    for (top_at, top) in copies.iter().enumerate() {
        let expected = records(&top.image());
        for (bottom_at, bottom) in copies.iter().enumerate() {
            let both = laid_over(top, bottom);
            let found =
                open(&both.image()).unwrap_or_else(|error| panic!("{top_at} over {bottom_at}: {error}"));
            assert!(found.1.leftovers().is_empty() || top_at < bottom_at, "{top_at} over {bottom_at}");
            leftovers += found.1.leftovers().len();
            for opening in 1..=2 {
                assert!(records(&both) == expected, "{top_at} over {bottom_at}, opening {opening}");
            }
        }
    }
    assert!(leftovers > 0, "expected segments that are set aside");
}

/// An earlier version does not update the file, and a copy may skip it.
#[test]
fn an_outdated_or_damaged_extent_costs_no_record() {
    let copies = copies();
    for (at, copy) in copies.iter().enumerate() {
        let expected = records(&copy.image());
        let mut damaged = copy.get(EXTENT);
        damaged[16] ^= 4;
        for extent in copies[..at].iter().map(|older| older.get(EXTENT)).chain([damaged, Vec::new()]) {
            let disk = copy.image();
            disk.put(EXTENT, extent);
            assert!(records(&disk).ends_with(&expected), "copy {at}");
        }
    }
}

#[test]
fn an_unused_segment_is_skipped_only_if_no_record_is_missing() {
    let copies = copies();
    let both = laid_over(&copies[2], &copies[0]);
    // An earlier version has none.
    both.remove_now(EXTENT);
    assert_eq!(records(&both).len(), 5);

    let (disk, mut log) = create();
    fill(&mut log, 0..100);
    for name in ["0000000000000001.wal", "0000000000000002.wal"] {
        let blank = disk.image();
        blank.put(name, vec![0; disk.get(name).len()]);
        assert!(matches!(reopen(&blank), Err(LogError::Unusable { file, .. }) if file == name), "{name}");
    }
}
