//! Compresses the large writes of the log with LZ4.
//!
//! Kubernetes' objects resemble each other much more than their parts do. So successive writes form
//! a *stream*, an LZ4 frame with linked blocks, in which a write may refer to the 64 KiB before it.
//! That costs a reader nothing, because the log is only read in order. A stream ends with its
//! segment, because segments are removed as a whole. It is also short, because a damaged record
//! takes the rest of it along. Writes that are not compressed stand between those of the stream,
//! and are no part of it.
//!
//! Compression that saves too little is paused. A `Sampler` judges each *sample*, a run of at
//! least 64 KiB of writes. If 64 KiB have shrunk by less than a quarter, the next 1 MiB stays as it
//! is, and then another sample is taken.
//!
//! Versions before 0.1.3 refuse a compressed record. So a member compresses only once its store has
//! a format that those versions refuse anyway.
//!
//! ```text
//! first record of a stream = fe · frame header · blocks
//! later record             = fd · blocks
//! ```

use std::io::{BufRead as _, Cursor, Write as _};

use bytes::{Buf as _, Bytes};
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use synod_storage::wal::format::{RECORD_BYTES_MAX, frame_bytes};
use synod_storage::wal::{Log, RecordNumber};

/// The first bytes of compressed records. A plain write begins with its version, which is neither.
const FIRST_TAG: u8 = 0xfe;
const LATER_TAG: u8 = 0xfd;
/// A shorter write is not compressed, because it seldom adds a block to its sync.
const WRITE_BYTES_MIN: usize = 1 << 10;
/// A stream ends after this many bytes of writes.
const STREAM_BYTES: usize = 256 << 10;
/// Compression is judged after at least this many bytes, since the first object of a kind gains
/// little.
const SAMPLE_BYTES_MIN: usize = 64 << 10;
/// Compression pays if it saves at least the bytes of a sample divided by this.
const SAVED_FRACTION_MIN: usize = 4;
/// If it does not pay, this multiple of the sample's bytes is then left uncompressed. So encrypted
/// values cost little time.
const PAUSE_FACTOR: usize = 16;
/// When its streams have saved this multiple of a segment's size, the rest of the segment is not
/// compressed. A start holds all writes of the log in memory, and a segment of compressed zeros
/// would otherwise have gigabytes of them.
const SAVED_SEGMENTS_MAX: usize = 2;

/// Compresses the writes of one log, in their order.
#[derive(Default)]
pub struct Compressor {
    /// The first record of the stream's segment.
    segment: Option<RecordNumber>,
    stream: Option<FrameEncoder<Vec<u8>>>,
    /// The bytes of the writes that count towards the end of the stream.
    stream_bytes: usize,
    /// The bytes that the streams of the segment have saved.
    saved_bytes: usize,
    /// The sampler for writes below the size of a sample.
    small_writes: Sampler,
    /// The sampler for the other writes. With only one for all, a single archive would stop the
    /// compression of thousands of objects.
    large_writes: Sampler,
}

impl Compressor {
    /// Replaces large `writes` by compressed records. The caller must append all of them next,
    /// since later records refer to them.
    pub fn compress(&mut self, log: &Log, writes: &mut [Bytes]) {
        let segment = Some(log.segment_start());
        if self.segment != segment {
            self.segment = segment;
            self.stream = None;
            self.saved_bytes = 0;
        }
        let bytes_max = writes.iter().map(|write| frame_bytes(compressed_bytes_max(write.len()))).sum();
        if log.room_in_block(bytes_max).is_none() {
            // Some of the writes may go to the next segment, and a stream must not reach into that.
            return;
        }
        let saved_bytes_max = SAVED_SEGMENTS_MAX * log.options().segment_bytes;
        for write in writes.iter_mut().filter(|write| write.len() >= WRITE_BYTES_MIN) {
            if self.saved_bytes >= saved_bytes_max {
                break;
            }
            let sampler = self.sampler_for(write.len());
            if sampler.is_paused() {
                sampler.skip(write.len());
                continue;
            }
            let record = self.record_of(write);
            let saved_bytes = write.len().saturating_sub(record.len());
            self.saved_bytes += saved_bytes;
            self.sampler_for(write.len()).count(write.len(), saved_bytes);
            *write = record;
        }
    }

    fn sampler_for(&mut self, write_bytes: usize) -> &mut Sampler {
        if write_bytes < SAMPLE_BYTES_MIN { &mut self.small_writes } else { &mut self.large_writes }
    }

    /// Adds a write to the stream, and returns its compressed record.
    fn record_of(&mut self, write: &[u8]) -> Bytes {
        let bytes_max = compressed_bytes_max(write.len());
        let mut record = Vec::with_capacity(bytes_max);
        if self.stream_bytes >= STREAM_BYTES {
            self.stream = None;
            self.stream_bytes = 0;
        }
        self.stream_bytes += write.len();
        record.push(if self.stream.is_some() { LATER_TAG } else { FIRST_TAG });
        let stream = self.stream.get_or_insert_with(|| {
            let frame = FrameInfo::new().block_mode(BlockMode::Linked).block_size(BlockSize::Max64KB);
            FrameEncoder::with_frame_info(frame, Vec::new())
        });
        // The encoder appends its output to the tag, and the flush ends the write's last block.
        *stream.get_mut() = record;
        stream.write_all(write).and_then(|()| stream.flush()).expect("a vector takes all bytes");
        let record = std::mem::take(stream.get_mut());
        assert!(record.len() <= bytes_max, "expected at most {bytes_max} bytes, found {}", record.len());
        record.into()
    }
}

/// LZ4 stores a block as it is if it does not shrink, so a record grows only by its headers.
fn compressed_bytes_max(write_bytes: usize) -> usize {
    write_bytes + write_bytes / 1024 + 32
}

/// Pauses compression while it does not pay.
#[derive(Default)]
struct Sampler {
    /// The bytes that were compressed since the last sample ended.
    bytes: usize,
    saved_bytes: usize,
    /// The bytes that are left as they are before the next sample.
    pause_bytes: usize,
}

impl Sampler {
    fn is_paused(&self) -> bool {
        self.pause_bytes > 0
    }

    /// Shortens the pause by a write that is left as it is.
    fn skip(&mut self, bytes: usize) {
        self.pause_bytes = self.pause_bytes.saturating_sub(bytes);
    }

    /// Counts a compressed write.
    fn count(&mut self, bytes: usize, saved_bytes: usize) {
        self.bytes += bytes;
        self.saved_bytes += saved_bytes;
        if self.bytes >= SAMPLE_BYTES_MIN {
            let has_paid = self.saved_bytes >= self.bytes / SAVED_FRACTION_MIN;
            let pause_bytes = if has_paid { 0 } else { PAUSE_FACTOR * self.bytes };
            *self = Sampler { pause_bytes, ..Sampler::default() };
        }
    }
}

/// Reads the records of one log, in their order.
#[derive(Default)]
pub(crate) struct Decompressor {
    stream: Option<FrameDecoder<Cursor<Bytes>>>,
}

impl Decompressor {
    /// The write in the next record, which may be compressed. `None` if the record is malformed.
    pub fn decompress(&mut self, record: Bytes) -> Option<Bytes> {
        match record.first() {
            Some(&FIRST_TAG) => self.stream = Some(FrameDecoder::new(Cursor::default())),
            Some(&LATER_TAG) => {}
            _ => return Some(record),
        }
        let stream = self.stream.as_mut()?;
        *stream.get_mut() = Cursor::new(record.slice(1..));
        let mut write = Vec::new();
        while write.is_empty() || stream.get_ref().has_remaining() {
            let block = stream.fill_buf().ok()?;
            let bytes = block.len();
            if bytes == 0 || write.len() + bytes > RECORD_BYTES_MAX {
                return None;
            }
            write.extend_from_slice(block);
            stream.consume(bytes);
        }
        Some(write.into_boxed_slice().into())
    }
}

#[cfg(test)]
mod tests {
    use synod_sim::Stream;
    use synod_storage::wal::LogOptions;
    use tempfile::TempDir;

    use super::*;
    use crate::padding;

    const SEGMENT_BYTES: usize = 1 << 20;

    fn options() -> LogOptions {
        LogOptions { segment_bytes: SEGMENT_BYTES, background: false, ..LogOptions::default() }
    }

    /// A log that is written as a member writes it.
    struct Writer {
        log: Log,
        compressor: Compressor,
        writes: Vec<Bytes>,
        directory: TempDir,
    }

    impl Writer {
        fn new() -> Writer {
            let directory = tempfile::tempdir().unwrap();
            let (log, _) = Log::open(directory.path(), options()).unwrap();
            Writer { log, compressor: Compressor::default(), writes: Vec::new(), directory }
        }

        /// Returns the records, without their padding.
        fn append(&mut self, mut writes: Vec<Bytes>) -> Vec<Bytes> {
            self.writes.extend(writes.clone());
            self.compressor.compress(&self.log, &mut writes);
            let records = writes.clone();
            padding::pad(&self.log, 0, &mut writes);
            self.log.append(&writes).unwrap();
            records
        }

        /// Opens the log again, and compares its records with the writes. Returns the first one.
        fn read_back(self) -> RecordNumber {
            self.log.close().unwrap();
            let (_, recovered) = Log::open(self.directory.path(), options()).unwrap();
            let first = recovered.first();
            assert_eq!(recovered.next_number().0 - 1, self.writes.len() as u64);
            let mut decompressor = Decompressor::default();
            for (number, record) in recovered.map(Result::unwrap) {
                let write = decompressor.decompress(padding::unpad(record).unwrap());
                assert!(write.as_ref() == Some(&self.writes[number.0 as usize - 1]), "{number:?} differs");
            }
            first
        }
    }

    /// A write whose bytes do not repeat.
    fn noise(seed: u64, length: usize) -> Vec<u8> {
        let mut stream = Stream::named(seed, "noise");
        (0..length).map(|at| if at == 0 { 1 } else { stream.bits() as u8 }).collect()
    }

    /// A write that shares three quarters with all others of its kind, and nothing with itself.
    fn object(kind: u64, seed: u64, length: usize) -> Bytes {
        [noise(kind, length - length / 4), noise(seed, length / 4)].concat().into()
    }

    fn bytes_of(records: &[Bytes]) -> usize {
        records.iter().map(Bytes::len).sum()
    }

    // Guarantee (store): Large writes that resemble each other take less room in the log.
    #[test]
    fn similar_writes_shrink_though_each_alone_does_not() {
        let mut writer = Writer::new();
        let records: Vec<Bytes> =
            (0..1000).flat_map(|seed| writer.append(vec![object(1, 100 + seed, 4000)])).collect();
        assert!(bytes_of(&records) < bytes_of(&writer.writes) / 3, "{} bytes", bytes_of(&records));
        writer.read_back();
    }

    #[test]
    fn one_byte_in_seventeen_is_tried_while_nothing_shrinks() {
        let mut writer = Writer::new();
        let records: Vec<Bytes> =
            (0..3 * 17 * 32).flat_map(|seed| writer.append(vec![noise(seed, 2048).into()])).collect();
        assert_eq!(records.iter().filter(|record| record.len() != 2048).count(), 3 * 32);
        writer.read_back();
    }

    #[test]
    fn a_large_write_that_does_not_shrink_does_not_pause_the_small_ones() {
        let mut writer = Writer::new();
        let records = writer.append(vec![noise(1, 200_000).into(), vec![1; 2000].into()]);
        assert!(records[1].len() < 100, "{} bytes", records[1].len());
        writer.read_back();
    }

    // Guarantee (store): A segment of the log holds at most a few times its size in writes.
    #[test]
    fn a_segment_of_equal_bytes_is_bounded() {
        let mut writer = Writer::new();
        while writer.log.segments() == 1 {
            writer.append(vec![vec![1; 50_000].into()]);
            let bytes = bytes_of(&writer.writes);
            assert!(bytes <= 3 * SEGMENT_BYTES + 100_000, "a segment holds {bytes} bytes");
        }
        writer.read_back();
    }

    // Guarantee (store): A compressed write can be read whichever segments are removed before it.
    #[test]
    fn each_segment_can_be_read_without_those_before_it() {
        for seed in 0..6 {
            let mut writer = Writer::new();
            let mut draws = noise(seed, 100_000).into_iter().map(usize::from);
            let mut draw = || draws.next().unwrap();
            while writer.log.segments() < 4 {
                let writes = (0..=draw() % 3).map(|_| {
                    let length = 1 + draw() * [1, 8, 40, 40, 40, 40, 40, 600][draw() % 8];
                    let text = noise(draw() as u64 % 2, 500).into_iter().cycle().take(length);
                    text.chain(noise(1000 + 256 * draw() as u64 + draw() as u64, length)).collect()
                });
                writer.append(writes.collect());
                // Otherwise the last writes of a segment would not be compressed anyway.
                assert!(writer.compressor.saved_bytes < SAVED_SEGMENTS_MAX * SEGMENT_BYTES);
            }
            let forgotten = RecordNumber(writer.log.next_number().0 * (seed % 3 + 2) / 5);
            writer.log.forget(forgotten).unwrap();
            assert!(writer.read_back() > RecordNumber::FIRST, "no segment was removed");
        }
    }

    #[test]
    fn a_record_without_its_stream_or_with_a_partial_block_is_refused() {
        let mut writer = Writer::new();
        let records = writer.append(vec![vec![1; 2000].into(); 2]);
        let decompress = |record: &[u8]| Decompressor::default().decompress(Bytes::copy_from_slice(record));
        assert_eq!(decompress(&records[0]), Some(writer.writes[0].clone()));
        assert_eq!(decompress(&records[1]), None);
        assert_eq!(decompress(&[&records[0][..], &[0]].concat()), None);
        for length in 1..records[0].len() {
            assert_eq!(decompress(&records[0][..length]), None, "{length} bytes");
        }
    }

    #[test]
    fn a_damaged_record_causes_no_panic() {
        let write = [noise(1, 200), noise(1, 200), vec![1; 900]].concat();
        let record = Compressor::default().record_of(&write);
        let mut refused = 0;
        for (at, flipped) in (0..record.len()).flat_map(|at| [1, 0x10, 0xff].map(|bits| (at, bits))) {
            let mut damaged = record.to_vec();
            damaged[at] ^= flipped;
            refused += usize::from(Decompressor::default().decompress(damaged.into()).is_none());
        }
        assert!(refused > 30, "only {refused} were refused");
    }
}
