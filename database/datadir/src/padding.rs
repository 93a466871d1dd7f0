//! Pads records of the log to the end of a block.
//!
//! A sync writes whole blocks, so it writes the last block of the sync before it again. Padding
//! prevents that, at the price of space in the log. At a steady load of 2 kB values it saves a
//! quarter of the bytes that the log writes. It saves half a block for each sync on average, so a
//! large sync is not padded. Versions before 0.1.3 refuse a padded record. So a member pads only
//! once its store has a format that those versions refuse anyway.
//!
//! For example, a sync of 3,000 bytes leaves 1,096 of a new block's 4,096 bytes as *room*. The next
//! sync of that size would write this block and the following one. If the room is filled with
//! padding, it writes only the following one.
//!
//! ```text
//! padded record = ff · length of the write (4, little-endian) · write · zeros
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};
use synod_storage::wal::Log;
use synod_storage::wal::format::{BLOCK_BYTES, FRAME_HEADER_BYTES, frame_bytes};

/// The first byte of a padded record. A plain write begins with its version, which is never this.
const TAG: u8 = 0xff;
/// The tag and the length.
const HEAD_BYTES: usize = 5;
/// Beyond this, padding saves less than a sixth of the writes, and still makes the log longer.
const SYNC_BYTES_MAX: usize = 2 * BLOCK_BYTES;
/// The more of a block is padding, the less likely it is to save the next sync a block.
const PADDING_BYTES_MAX: usize = BLOCK_BYTES / 4 * 3;

/// Pads the last of the `writes` that are about to be appended and synced, if that is likely to
/// save the next sync a block. Padding at most doubles their size. `appended` is the number of
/// bytes that were appended for the same sync before.
pub fn pad(log: &Log, appended: usize, writes: &mut [Bytes]) {
    let bytes: usize = writes.iter().map(|write| frame_bytes(write.len())).sum();
    let Some(room) = log.room_in_block(bytes) else { return };
    if room < HEAD_BYTES {
        return;
    }
    // If the next sync is as large as this one and fits into the room, it writes one block anyway.
    let would_next_sync_fit = bytes <= room;
    let is_sync_large = appended + bytes > SYNC_BYTES_MAX;
    if would_next_sync_fit || is_sync_large || room >= PADDING_BYTES_MAX {
        return;
    }

    let Some(last) = writes.last_mut() else { return };
    let length = frame_bytes(last.len()) - FRAME_HEADER_BYTES + room;
    let mut padded = Vec::with_capacity(length);
    padded.put_u8(TAG);
    padded.put_u32_le(last.len() as u32);
    padded.extend_from_slice(last);
    padded.resize(length, 0);
    *last = padded.into();
}

/// The write in a record, which may be padded. `None` if the record is malformed.
pub(crate) fn unpad(mut record: Bytes) -> Option<Bytes> {
    if record.first() != Some(&TAG) {
        return Some(record);
    }
    record.advance(1);
    let length = record.try_get_u32_le().ok()? as usize;
    (length <= record.len()).then(|| record.slice(..length))
}

#[cfg(test)]
mod tests {
    use synod_storage::wal::LogOptions;

    use super::*;

    // Guarantee (store): A sync of large records does not write the block before them again.
    #[test]
    fn large_writes_end_with_a_block_and_all_come_back_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let options = || LogOptions { segment_bytes: 16 * BLOCK_BYTES, ..LogOptions::default() };
        let (mut log, _) = Log::open(directory.path(), options()).unwrap();
        let (mut written, mut padded) = (Vec::new(), 0);
        for length in (1..9_000).step_by(173) {
            let mut writes = [Bytes::from(vec![1; 9]), Bytes::from(vec![2; length])];
            written.extend(writes.clone());
            pad(&log, 0, &mut writes);
            log.append(&writes).unwrap();
            assert!(writes[1].len() < 2 * length + 100, "{length} bytes became {}", writes[1].len());
            if writes[1].len() > length {
                assert_eq!(log.room_in_block(0), Some(0), "after {length} bytes");
                padded += 1;
            }
            log.sync().unwrap();
        }
        assert!(padded > 20, "only {padded} were padded");
        drop(log);
        let (_, recovered) = Log::open(directory.path(), options()).unwrap();
        assert!(recovered.map(|record| unpad(record.unwrap().1).unwrap()).eq(written));
    }

    #[test]
    fn a_sync_that_is_large_or_has_hardly_begun_a_block_is_not_padded() {
        let directory = tempfile::tempdir().unwrap();
        let options = LogOptions { segment_bytes: 16 * BLOCK_BYTES, ..LogOptions::default() };
        let (log, _) = Log::open(directory.path(), options).unwrap();
        for (appended, length, is_padded) in
            [(0, 3_000, true), (6_000, 3_000, false), (0, 9_000, false), (0, 4_200, false)]
        {
            let mut writes = [Bytes::from(vec![1; length])];
            pad(&log, appended, &mut writes);
            assert_eq!(writes[0].len() > length, is_padded, "{length} bytes after {appended}");
        }
    }

    #[test]
    fn a_length_beyond_the_record_is_refused() {
        for record in [&b"\xff"[..], b"\xff\x02\0\0\0a"] {
            assert_eq!(unpad(Bytes::from_static(record)), None);
        }
    }
}
