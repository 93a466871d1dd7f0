//! Persistent failures: how they are reported, and when they end.

use std::{
    fs,
    ops::Range,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use synod_storage::kv::{Batch, FjallKv, FjallOptions, FjallViews, Job, Kv, KvError, Reader, Space, Span};
use synod_test_support::wait_until;
use tempfile::TempDir;

use super::limits::{Limit, is_own_process};

const LAYER_BYTES: u64 = 64 << 10;
/// Like a full disk: no table can be written.
const FULL: Limit = Limit::FileBytes(4 << 10);

fn options() -> FjallOptions {
    FjallOptions { layer_bytes: LAYER_BYTES, ..FjallOptions::default() }
}

/// An engine in a new directory; `None` if another process has run the test.
fn create_in_own_process(
    open: fn(&Path, FjallOptions) -> Result<FjallKv, KvError>,
) -> Option<(TempDir, FjallKv)> {
    let directory = is_own_process().then(|| tempfile::tempdir().unwrap())?;
    let kv = open(directory.path(), options()).unwrap();
    // The tests count on memtables of one size.
    kv.views().set_limits(0, 0);
    Some((directory, kv))
}

fn fill(kv: &mut FjallKv, numbers: Range<u32>) {
    numbers.for_each(|number| write(kv, number).unwrap());
}

fn write(kv: &mut FjallKv, number: u32) -> Result<(), KvError> {
    let mut batch = Batch::default();
    let key = Bytes::copy_from_slice(&number.to_be_bytes());
    batch.push(Space::Current, key, Some(vec![number as u8; 1_000].into()));
    kv.write(batch)
}

fn count(kv: &FjallKv) -> u64 {
    kv.count(Space::Current, Span::ALL).unwrap()
}

// Guarantee (store): The store survives a disk that is briefly full.
#[test]
fn a_disk_that_is_full_for_a_moment_ends_nothing() {
    let Some((directory, mut kv)) = create_in_own_process(FjallKv::open_without_threads) else { return };
    for job in [Job::Flush, Job::Compact] {
        let first = count(&kv) as u32;
        for layer in 0..9 {
            fill(&mut kv, first + layer * 70..first + (layer + 1) * 70);
            kv.step(Job::Flush);
        }
        fill(&mut kv, first + 630..first + 700);
        let limited = FULL.set();
        kv.step(job);
        let trouble = kv.views().trouble().expect("the failure is reported");
        assert!(trouble.cause.contains("File too large"), "{trouble:?}");
        assert!(trouble.doing.contains(directory.path().to_str().unwrap()), "{trouble:?}");
        drop(limited);
        kv.step(job);
        assert_eq!(kv.views().trouble(), None);
        fill(&mut kv, first + 700..first + 2_000);
    }
    kv.persist().unwrap();
    drop(kv);
    assert_eq!(count(&FjallKv::open(directory.path(), options()).unwrap()), 4_000);
}

#[test]
fn a_merge_reports_the_damage_that_it_finds() {
    let directory = tempfile::tempdir().unwrap();
    let mut kv = FjallKv::open_without_threads(directory.path(), options()).unwrap();
    for layer in 0..9 {
        fill(&mut kv, layer * 70..(layer + 1) * 70);
        kv.step(Job::Flush);
    }
    for table in fs::read_dir(directory.path().join("generation-1/keyspaces/1/tables")).unwrap() {
        let path = table.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        bytes[100] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    assert_eq!(kv.views().damage(), None);
    kv.step(Job::Compact);
    let damage = kv.views().damage().expect("the merge has read the block").to_string();
    assert!(damage.contains("a checksum does not match"), "{damage}");
}

// Guarantee (store): If the disk stays full, a write fails with that reason after a bounded time.
#[test]
fn a_writer_waits_for_a_full_disk_only_so_long_and_learns_why() {
    let Some((directory, mut kv)) = create_in_own_process(FjallKv::open_without_threads) else { return };
    fill(&mut kv, 0..10);
    kv.persist().unwrap();
    let limited = FULL.set();
    let written = (10..).find_map(|number| Some((number, write(&mut kv, number).err()?)));
    let (number, error) = written.expect("memory is bounded");
    assert!(number > 200, "expected some to be taken while there is room, found {number}");
    let said = error.to_string();
    for part in [directory.path().to_str().unwrap(), "File too large", "start the member again"] {
        assert!(said.contains(part), "expected {part:?} in: {said}");
    }
    assert_eq!(write(&mut kv, number), Err(error), "it has ended");
    assert!(kv.views().trouble().is_some());
    drop(kv);
    drop(limited);
    assert_eq!(count(&FjallKv::open(directory.path(), options()).unwrap()), 10);
}

#[test]
fn nobody_waits_for_a_full_disk_when_the_engine_is_about_to_close() {
    let Some((_directory, mut kv)) = create_in_own_process(FjallKv::open) else { return };
    let views = kv.views();
    let limited = FULL.set();
    fill(&mut kv, 0..100);
    let writer = thread::spawn(move || kv.persist());
    until_trouble(&views, true);
    let began = Instant::now();
    views.begin_close();
    let error = writer.join().unwrap().expect_err("nothing could be written");
    assert!(began.elapsed() < Duration::from_secs(20), "expected an end at once, took {:?}", began.elapsed());
    assert!(error.to_string().contains("File too large"), "expected the cause, found: {error}");
    drop(limited);
}

/// Background threads retry a failed write until the disk has room, or the engine is dropped.
#[test]
fn threads_go_on_after_a_failure_and_end_during_one() {
    let Some((directory, mut kv)) = create_in_own_process(FjallKv::open) else { return };
    let views = kv.views();
    let limited = FULL.set();
    fill(&mut kv, 0..100);
    until_trouble(&views, true);
    drop(limited);
    kv.persist().unwrap();
    until_trouble(&views, false);
    let limited = FULL.set();
    fill(&mut kv, 100..200);
    until_trouble(&views, true);
    let waiting = thread::spawn(move || views.defragment());
    drop(kv);
    assert!(waiting.join().unwrap().is_err(), "nobody waits for an engine that is gone");
    drop(limited);
    assert_eq!(count(&FjallKv::open(directory.path(), options()).unwrap()), 100);
}

#[track_caller]
fn until_trouble(views: &FjallViews, expected: bool) {
    wait_until(|| views.trouble().is_some() == expected);
}
