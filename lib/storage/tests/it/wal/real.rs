//! The log on a real file system, with its background thread.

use super::{payload, read, write};
use std::path::Path;
use synod_storage::wal::{Log, LogError, LogOptions, RecordNumber};

fn options() -> LogOptions {
    LogOptions { segment_bytes: 256 << 10, ..LogOptions::default() }
}

fn files(path: &Path) -> usize {
    std::fs::read_dir(path).unwrap().count()
}

#[test]
fn a_life_on_a_real_disk() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("member").join("log");
    let mut written = Vec::new();
    for life in 0..3 {
        let (mut log, recovered) = Log::open(&path, options()).unwrap();
        assert_eq!(recovered.clean(), life != 2, "the second life ends without a close");
        assert_eq!(read(recovered).unwrap(), written);
        for number in 0..40 {
            let batch: Vec<Vec<u8>> = (0..10).map(|index| payload(number + index, 1 + 97 * number)).collect();
            assert_eq!(write(&mut log, &batch), log.next_number());
            written.extend(batch);
        }
        assert!(log.segments() > 3);
        if life != 1 {
            log.close().unwrap();
        }
    }
    let (mut log, recovered) = Log::open(&path, options()).unwrap();
    let next = RecordNumber(1 + written.len() as u64);
    assert_eq!(recovered.next_number(), next);
    drop(recovered);
    log.forget(log.next_number()).unwrap();
    drop(log);
    assert!(files(&path) <= 6, "{} files are left of a log that was forgotten", files(&path));
    let (_, recovered) = Log::open(&path, options()).unwrap();
    assert_eq!(recovered.next_number(), next, "numbers are never used again");
}

#[test]
fn a_new_log_is_closed_to_other_users() {
    use std::os::unix::fs::MetadataExt as _;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("member").join("log");
    let _log = Log::open(&path, options()).unwrap();
    for created in [path.parent().unwrap(), &path] {
        let mode = created.metadata().unwrap().mode() & 0o777;
        assert_eq!(mode, 0o700, "{} has the rights {mode:o}", created.display());
    }
}

/// Without a flag, btrfs writes overwritten blocks elsewhere, which fails when it is full. `TMPDIR`
/// selects the file system of this test; most have no such flag.
#[test]
#[cfg(target_os = "linux")]
fn what_is_overwritten_stays_where_it_is() {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
    use std::fs::File;
    let directory = tempfile::tempdir().unwrap();
    let probe = File::create(directory.path().join("probe")).unwrap();
    if ioctl_setflags(&probe, IFlags::NOCOW).is_err() {
        return;
    }
    let path = directory.path().join("log");
    let (mut log, _) = Log::open(&path, options()).unwrap();
    while log.segments() < 3 {
        log.append(&[payload(1, 5000)]).unwrap();
    }
    log.close().unwrap();
    for file in std::fs::read_dir(&path).unwrap().map(|file| file.unwrap().path()) {
        if file.extension().is_some_and(|extension| extension == "wal") {
            let flags = ioctl_getflags(File::open(&file).unwrap()).unwrap();
            assert!(flags.contains(IFlags::NOCOW), "{} has the flags {flags:?}", file.display());
        }
    }
}

// Guarantee (log): Only one process can open a log at a time.
#[test]
fn only_one_may_hold_a_log() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _) = Log::open(directory.path(), options()).unwrap();
    let refused = Log::open(directory.path(), options());
    assert!(matches!(refused, Err(LogError::Locked { .. })));
    drop(log);
    assert!(Log::open(directory.path(), options()).is_ok());
}

#[test]
fn another_segment_size_takes_effect_with_the_next_segment() {
    let directory = tempfile::tempdir().unwrap();
    let mut written = Vec::new();
    for (life, segment_bytes) in [256 << 10, 64 << 10, 512 << 10].into_iter().enumerate() {
        let (mut log, recovered) =
            Log::open(directory.path(), LogOptions { segment_bytes, ..options() }).unwrap();
        assert_eq!(read(recovered).unwrap(), written);
        for number in 0..30 {
            written.push(payload(life * 100 + number, 5000));
            log.append(&written[written.len() - 1..]).unwrap();
        }
        log.sync().unwrap();
    }
}

#[test]
fn a_flipped_bit_on_a_real_disk_is_refused_with_file_and_offset() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = Log::open(directory.path(), options()).unwrap();
    log.append(&[payload(1, 5000), payload(2, 5000)]).unwrap();
    log.close().unwrap();
    let file = directory.path().join("0000000000000001.wal");
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[8192 + 5016 + 700] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let error = Log::open(directory.path(), options()).unwrap_err().to_string();
    assert!(error.contains("0000000000000001.wal is corrupt at offset 13208"), "{error}");
}
