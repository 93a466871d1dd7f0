//! [`WalFormat`]: the format of the product's write-ahead log, on simulated disks.
//!
//! A segment has the same bytes as in [`synod_storage::wal`]: two copies of a header, frames, and a
//! mark before the first record of each write. Only the handling of segments differs. The real log
//! begins a new segment at every start and recycles old ones. The simulated disk continues in the
//! same segment, after cutting off a torn tail.

use std::ops::Range;

use synod_sim::{Corruption, LogFormat, Scan, SegmentPlace};
use synod_storage::wal::format::{
    FRAME_HEADER_BYTES, FrameKind, Framer, SEGMENT_BYTES_MAX, SegmentHeader, frame_bytes,
};
use synod_storage::wal::scan::{Records, scan, sound_records};
use synod_storage::wal::{LogId, RecordNumber};

/// All nodes have the same log id, because their logs are never mixed up here.
const LOG_ID: LogId = LogId(0x5e60_0d1a_b0f0_c0de);
/// The size in a segment's header. Simulated segments are only as long as what was written.
const SEGMENT_BYTES: u64 = SEGMENT_BYTES_MAX as u64;

/// The format of the write-ahead log.
#[derive(Clone, Copy, Debug, Default)]
pub struct WalFormat;

impl LogFormat for WalFormat {
    fn header(&self, sequence: u64, first: u64, out: &mut Vec<u8>) {
        let header = SegmentHeader {
            log_id: LOG_ID,
            sequence,
            first: RecordNumber(first),
            segment_bytes: SEGMENT_BYTES,
        };
        out.extend_from_slice(&header.encode());
    }

    fn frame(&self, number: u64, durable: u64, payload: &[u8], out: &mut Vec<u8>) {
        let header = SegmentHeader::decode(out).expect("a segment begins with the header that was put there");
        let framer = Framer::new(LOG_ID, header.sequence);
        let index = (number - header.first.0) as u32;
        // The first record after a sync, when everything before it is durable. The mark records
        // that.
        if number == durable + 1 && index > 0 {
            put_frame(&framer, FrameKind::Mark, index, &number.to_le_bytes(), out);
        }
        put_frame(&framer, FrameKind::Record, index, payload, out);
    }

    fn scan(&self, segment: SegmentPlace, bytes: &[u8]) -> Result<Scan, Corruption> {
        let corrupt =
            |offset: usize, reason: String| Corruption { sequence: segment.sequence, offset, reason };
        let header = match SegmentHeader::decode(bytes) {
            Ok(header) => header,
            // The header was lost together with the first write, so nothing in the segment was
            // durable.
            Err(_) if segment.last => return Ok(Scan::default()),
            Err(damage) => return Err(corrupt(0, format!("expected a header, found {damage:?}"))),
        };
        if (header.sequence, header.first.0) != (segment.sequence, segment.first) {
            let reason = format!(
                "expected segment {} from record {}, found {header:?}",
                segment.sequence, segment.first
            );
            return Err(corrupt(0, reason));
        }
        let found = scan(bytes, &header, None).map_err(|damage| {
            corrupt(damage.offset as usize, format!("record {}: {}", damage.record, damage.evidence))
        })?;
        if found.torn && !segment.last {
            return Err(corrupt(
                found.end,
                "expected a whole segment, since a later one follows; found damage".to_owned(),
            ));
        }
        let mut records = Vec::new();
        let mut reader = Records::new(&header, found.next);
        while let Some((number, payload)) = reader.next(bytes) {
            let start = payload.as_ptr().addr() - bytes.as_ptr().addr();
            records.push((number.0, start..start + payload.len()));
        }
        Ok(Scan { records, valid_bytes: found.end })
    }

    fn remains(&self, segment: SegmentPlace, bytes: &[u8]) -> (Vec<(u64, Range<usize>)>, Option<u64>) {
        let header = SegmentHeader::decode(bytes).ok().filter(|header| header.sequence == segment.sequence);
        let found = header.map(|header| sound_records(bytes, &header, None)).unwrap_or_default();
        let records = found.records.into_iter().map(|(number, payload)| (number.0, payload));
        (records.collect(), found.end.map(|end| end.next.0))
    }
}

fn put_frame(framer: &Framer, kind: FrameKind, index: u32, payload: &[u8], out: &mut Vec<u8>) {
    let offset = out.len();
    let header: [u8; FRAME_HEADER_BYTES] = framer.header(offset, kind, index, payload);
    out.extend_from_slice(&header);
    out.extend_from_slice(payload);
    out.resize(offset + frame_bytes(payload.len()), 0);
}
