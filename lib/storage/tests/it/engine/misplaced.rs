//! Tables with valid bytes in the wrong place, and with damage in what follows from their entries.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use synod_storage::kv::{
    Batch, Blocks, Direction, FjallKv, FjallOptions, Job, Kv, KvError, Reader, Remains, Space, Span,
    restore_tables,
};
use tempfile::TempDir;

use crate::common::quick_directory;

const KEYS: u32 = 3_000;
/// A part of a table with several whole blocks, and a torn one at each end.
const LOST_WRITE: Range<usize> = 16 << 10..32 << 10;

fn open(directory: &Path) -> Result<FjallKv, KvError> {
    FjallKv::open_without_threads(directory, FjallOptions { cache_bytes: 0, ..FjallOptions::default() })
}

fn key(number: u32) -> Bytes {
    format!("k{number:05}").into()
}

fn value(turn: u8) -> Bytes {
    vec![turn; 40].into()
}

fn write(kv: &mut FjallKv, keys: u32, turn: u8) {
    let mut batch = Batch::default();
    (0..keys).for_each(|number| batch.push(Space::Current, key(number), Some(value(turn))));
    kv.write(batch).unwrap();
    kv.persist().unwrap();
}

/// A closed engine with one table, whose blocks lie at the same offsets in each turn.
fn written(keys: u32, turn: u8) -> TempDir {
    let directory = quick_directory();
    write(&mut open(directory.path()).unwrap(), keys, turn);
    directory
}

fn table(directory: &TempDir) -> PathBuf {
    directory.path().join("generation-1/keyspaces/1/tables/0")
}

fn change_table(directory: &TempDir, change: impl FnOnce(&mut Vec<u8>)) {
    let mut content = fs::read(table(directory)).unwrap();
    change(&mut content);
    fs::write(table(directory), content).unwrap();
}

/// Gives a part of the table the bytes of one with other values.
fn lose_write(directory: &TempDir, part: Range<usize>) {
    let other = fs::read(table(&written(KEYS, 1))).unwrap();
    change_table(directory, |content| content[part.clone()].copy_from_slice(&other[part]));
}

/// Makes it the directory of a version without lists of checksums.
fn remove_lists(directory: &TempDir) {
    fs::remove_dir_all(directory.path().join("generation-1/keyspaces/1/checksums")).unwrap();
}

/// The keys that cannot be read. No read may give another value than that of turn 2.
fn unreadable(kv: &FjallKv) -> Vec<u32> {
    for direction in [Direction::Forward, Direction::Backward] {
        assert!(kv.scan(Space::Current, Span::ALL, direction).flatten().all(|entry| entry.1 == value(2)));
    }
    let fails = |number: &u32| match kv.get(Space::Current, &key(*number)) {
        Err(KvError::Damaged { .. }) | Ok(None) => true,
        found => {
            assert_eq!(found, Ok(Some(value(2))), "key {number}");
            false
        }
    };
    (0..KEYS).filter(fails).collect()
}

/// Cuts the lost blocks out, and returns their spans.
fn excise(kv: &mut FjallKv) -> Vec<(Space, Span)> {
    assert_eq!(kv.take_findings().blocks, Blocks::Lost);
    let mut lost = Vec::new();
    let mut record = |spans: &[(Space, Span)]| {
        lost = spans.to_vec();
        Batch::default()
    };
    kv.excise(&mut record).unwrap();
    assert_eq!(kv.take_findings().blocks, Blocks::Sound);
    lost
}

fn assert_named(missing: &[u32], lost: &[(Space, Span)]) {
    for number in missing {
        assert!(lost.iter().any(|(space, span)| *space == Space::Current && span.contains(&key(*number))));
    }
}

// Guarantee (damage): Blocks that a lost write has left of another table are never served, also
// before any scrub, and cost only their own keys.
#[test]
fn old_blocks_are_never_served() {
    for is_running in [false, true] {
        let directory = written(KEYS, 2);
        let running = is_running.then(|| open(directory.path()).unwrap());
        running.iter().for_each(|kv| assert_eq!(unreadable(kv), [0; 0]));
        lose_write(&directory, LOST_WRITE);
        let mut kv = running.unwrap_or_else(|| open(directory.path()).unwrap());
        let missing = unreadable(&kv);
        assert!((300..600).contains(&missing.len()), "{} keys", missing.len());
        let lost = excise(&mut kv);
        assert_eq!(unreadable(&kv), missing);
        assert_named(&missing, &lost);
    }
}

// Guarantee (damage): A merge gives no new checksums to blocks that are in the wrong place.
/// A merge reads from the beginning, so whole blocks there leave it no torn one to stumble over.
#[test]
fn a_merge_refuses_old_blocks() {
    for is_full in [false, true] {
        let directory = written(KEYS, 2);
        let content = fs::read(table(&directory)).unwrap();
        let third_block =
            (0..content.len()).filter(|at| content[*at..].starts_with(b"LSM\x03")).nth(2).unwrap();
        let mut kv = open(directory.path()).unwrap();
        lose_write(&directory, 0..third_block);
        if is_full {
            write(&mut kv, 1, 2);
            assert!(matches!(kv.views().defragment(), Err(KvError::Damaged { .. })));
        } else {
            (0..8).for_each(|_| write(&mut kv, 1, 2));
            (0..3).for_each(|_| kv.step(Job::Compact));
        }
        assert!(kv.views().damage().is_some());
        assert!(!unreadable(&kv).is_empty());
    }
}

// Guarantee (damage): Another member's table with the same number is never served.
#[test]
fn a_table_of_another_engine_is_refused() {
    for has_lists in [true, false] {
        let directory = written(KEYS, 2);
        let running = open(directory.path()).unwrap();
        fs::copy(table(&written(KEYS, 1)), table(&directory)).unwrap();
        if !has_lists {
            remove_lists(&directory);
        }
        assert_eq!(unreadable(&running).len(), KEYS as usize);
        drop(running);
        assert_eq!(restore_tables(directory.path()), Ok(0));
        assert!(matches!(open(directory.path()), Err(KvError::Damaged { .. })));
    }
}

// Guarantee (damage): A table of an earlier version is distrusted, unless flipped bits or zeros
// explain why its checksum fails.
#[test]
fn a_table_without_a_list_is_trusted_only_if_its_damage_is_explained() {
    let missing_after = |harm: fn(&TempDir)| {
        let directory = written(KEYS, 2);
        remove_lists(&directory);
        harm(&directory);
        let mut kv = open(directory.path()).ok()?;
        unreadable(&kv);
        if kv.take_findings().blocks == Blocks::Lost {
            excise(&mut kv);
        }
        Some(unreadable(&kv).len())
    };
    assert_eq!(missing_after(|_| {}), Some(0));
    assert_eq!(missing_after(|it| change_table(it, |content| content[20_000] ^= 1)), Some(0));
    let zeroed = missing_after(|it| change_table(it, |content| content[LOST_WRITE].fill(0)));
    assert!(zeroed.is_some_and(|keys| (300..600).contains(&keys)), "{zeroed:?}");
    assert_eq!(missing_after(|it| lose_write(it, LOST_WRITE)), None);
}

// Guarantee (damage): A salvage names the keys of blocks that are in the wrong place.
#[test]
fn the_remains_name_old_blocks() {
    for has_lists in [true, false] {
        let directory = written(KEYS, 2);
        let scratch = quick_directory();
        lose_write(&directory, LOST_WRITE);
        if !has_lists {
            remove_lists(&directory);
        }
        let Remains { mut engine, mut lost, .. } =
            Remains::open(directory.path(), scratch.path(), true).unwrap();
        engine.views().scrub(|_| true).unwrap();
        if has_lists {
            lost.extend(excise(&mut engine));
        }
        let is_wrong = |number: &u32| engine.get(Space::Current, &key(*number)) != Ok(Some(value(2)));
        let wrong = Vec::from_iter((0..KEYS).filter(is_wrong));
        assert!((300..600).contains(&wrong.len()), "{} keys", wrong.len());
        assert_named(&wrong, &lost);
    }
}

// Guarantee (damage): Damage in the filter, the index or the trailer of a table costs no key, at a
// start and while the store runs.
#[test]
fn what_follows_from_the_entries_is_rebuilt() {
    // The filter of so many keys is too large to be searched for a flipped bit.
    const MANY: u32 = 20_000;
    let sound = written(MANY, 2);
    let content = fs::read(table(&sound)).unwrap();
    let start_of = |header: &[u8]| content.windows(5).position(|bytes| bytes == header).unwrap();
    let [index, filter, metadata] = [b"LSM\x03\x01", b"LSM\x03\x02", b"LSM\x03\x03"].map(|it| start_of(it));
    let flipped = [index + 50, filter + 9, filter + 9_000, metadata - 1, metadata + 99, content.len() - 60];
    let flipped = flipped.map(|at| at..at + 1);
    let zeroed = [index..index + 4_096, filter + 100..filter + 4_196, filter + 100..content.len()];
    for part in flipped.into_iter().chain(zeroed) {
        for (has_lists, is_running) in [(true, true), (true, false), (false, false)] {
            let case = format!("{part:?} of {}, lists: {has_lists}, running: {is_running}", content.len());
            let directory = quick_directory();
            crate::common::copy(sound.path(), directory.path());
            let running = is_running.then(|| open(directory.path()).unwrap());
            if !has_lists {
                remove_lists(&directory);
            }
            change_table(&directory, |content| match part.len() {
                1 => content[part.start] ^= 1,
                _ => content[part.clone()].fill(0),
            });
            if let Some(mut kv) = running {
                assert_eq!(kv.views().scrub(|_| true).unwrap().damaged, 1, "{case}");
                if kv.take_findings().blocks == Blocks::Lost {
                    assert_eq!(excise(&mut kv), [], "{case}");
                    assert_eq!(kv.originals(), 0, "{case}");
                }
            } else {
                assert_eq!(restore_tables(directory.path()), Ok(1), "{case}");
            }
            let kv = open(directory.path()).unwrap_or_else(|error| panic!("{case}: {error}"));
            assert_eq!(kv.views().scrub(|_| true).unwrap().damaged, 0, "{case}");
            assert_eq!(kv.count(Space::Current, Span::ALL), Ok(MANY.into()), "{case}");
            assert_eq!(kv.get(Space::Current, &key(1_234)), Ok(Some(value(2))), "{case}");
        }
    }
}

// Guarantee (damage): A salvage writes nothing in the member's directory, and needs none of its
// small files that follow from others.
#[test]
fn the_remains_need_no_write_and_go_past_unreadable_files() {
    let directory = written(KEYS, 2);
    let scratch = quick_directory();
    change_table(&directory, |content| content[20_000] ^= 1);
    let before = fs::read(table(&directory)).unwrap();
    for name in ["version", "lock", "keyspaces/0/current", "keyspaces/1/spare", "keyspaces/1/checksums/0"] {
        // A link to itself cannot be opened, not even by root.
        let path = directory.path().join("generation-1").join(name);
        fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&path, &path).unwrap();
    }
    let remains = Remains::open(directory.path(), scratch.path(), true).unwrap();
    assert_eq!((unreadable(&remains.engine), remains.lost), (Vec::new(), Vec::new()));
    assert!(fs::read(table(&directory)).unwrap() == before);
}

// Guarantee (damage): Any error of the system for a table is damage, which does not end the engine.
#[test]
fn a_table_that_cannot_be_opened_is_damage_that_may_pass() {
    let directory = written(KEYS, 2);
    let mut kv = open(directory.path()).unwrap();
    let aside = directory.path().join("aside");
    fs::rename(table(&directory), &aside).unwrap();
    std::os::unix::fs::symlink(table(&directory), table(&directory)).unwrap();
    assert_eq!(kv.views().scrub(|_| true).unwrap().damaged, 1);
    assert!(kv.views().damage().unwrap().is_unreadable());
    assert_eq!(kv.take_findings().blocks, Blocks::Lost);
    fs::rename(aside, table(&directory)).unwrap();
    kv.excise(&mut |lost| panic!("expected no loss, found {lost:?}")).unwrap();
    assert_eq!(unreadable(&kv), [0; 0]);
}
