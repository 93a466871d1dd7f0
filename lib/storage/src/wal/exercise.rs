//! A fuzz target for the scanner.
//!
//! Checksums would stop a fuzzer that mutates a segment directly. So the input is interpreted as a
//! small program: which records to write, and how to damage the bytes. Then the properties of the
//! scanner are checked.

use super::format::{
    DATA_OFFSET, FrameKind, Framer, LogId, RecordNumber, SECTOR_BYTES, SEGMENT_BYTES_MIN, SegmentHeader,
    frame_bytes,
};
use super::scan::{Records, scan};

const SEGMENT_BYTES: usize = 2 * SEGMENT_BYTES_MIN;
/// The bytes of the input below this one append a record, and the others a mark.
const FIRST_MARK: u8 = 128;
/// The byte of the input that ends the writing.
const END_OF_WRITING: u8 = 255;
/// The most operations that damage one segment.
const DAMAGES_MAX: usize = 64;

/// Writes records, damages the segment and scans it, as `input` says.
///
/// # Panics
/// If the scanner returns a record that was not written, returns fewer records than it reports, or
/// does not return all records of an undamaged segment.
pub fn exercise_scanner(input: &[u8]) {
    let header = SegmentHeader {
        log_id: LogId(11),
        sequence: 5,
        first: RecordNumber(100),
        segment_bytes: SEGMENT_BYTES as u64,
    };
    let mut input = input.iter().copied();
    let (mut segment, written) = build(&header, &mut input);
    let whole = scan(&segment, &header, None).expect("what was just written is sound");
    assert_eq!(
        whole.next,
        header.first.after(written.len() as u64),
        "an undamaged segment gives all its records"
    );

    damage(&mut segment, &mut input);
    // If the next byte is odd, the scan is told that a later segment continues the log. The
    // upper five bits of that byte say after how many records.
    let continues_at =
        input.next().filter(|byte| byte & 1 == 1).map(|byte| header.first.after(u64::from(byte) / 8));
    // The result does not matter, but decoding must not panic.
    let _ = SegmentHeader::decode(&segment);
    let Ok(found) = scan(&segment, &header, continues_at) else { return };

    let mut records = Records::new(&header, found.next);
    let mut count = 0;
    while let Some((number, payload)) = records.next(&segment) {
        assert_eq!(number, header.first.after(count as u64), "records come in order");
        assert_eq!(payload, &written[count][..], "record {number} is not what was written");
        count += 1;
    }
    assert_eq!(header.first.after(count as u64), found.next, "the scan counts what can be read");
    assert!(found.durable_to <= found.next, "what was durable is there, or the segment is refused");
}

/// Writes the segment. A byte below 128 appends a record of that many bytes, another one a mark;
/// 255 ends this part of the program. Returns the segment and the payloads of its records.
fn build(header: &SegmentHeader, input: &mut impl Iterator<Item = u8>) -> (Vec<u8>, Vec<Vec<u8>>) {
    let framer = Framer::new(header.log_id, header.sequence);
    let mut segment = header.encode();
    let mut written: Vec<Vec<u8>> = Vec::new();
    for operation in input.by_ref().take_while(|byte| *byte != END_OF_WRITING) {
        let index = written.len() as u32;
        let (kind, payload) = match operation {
            0..FIRST_MARK => {
                // The content varies with the index, so that records can be told apart.
                (FrameKind::Record, vec![operation.wrapping_mul(37) ^ index as u8; usize::from(operation)])
            }
            _ => (FrameKind::Mark, header.first.after(u64::from(index)).0.to_le_bytes().to_vec()),
        };

        let offset = segment.len();
        if offset + frame_bytes(payload.len()) > SEGMENT_BYTES {
            break;
        }
        segment.extend(framer.header(offset, kind, index, &payload));
        segment.extend(&payload);
        segment.resize(offset + frame_bytes(payload.len()), 0);
        if kind == FrameKind::Record {
            written.push(payload);
        }
    }
    segment.resize(SEGMENT_BYTES, 0);
    (segment, written)
}

/// Damages the segment. Each four bytes are an operation: set a byte, fill a sector, copy some
/// bytes, or truncate the file. The first byte selects one of these, and the next two a place after
/// the segment's header. The last is the value to write, or the length to copy.
fn damage(segment: &mut Vec<u8>, input: &mut impl Iterator<Item = u8>) {
    for _ in 0..DAMAGES_MAX {
        let (Some(kind), Some(high), Some(low), Some(value)) =
            (input.next(), input.next(), input.next(), input.next())
        else {
            return;
        };

        let span = segment.len().saturating_sub(DATA_OFFSET);
        if span == 0 {
            return;
        }
        let at = DATA_OFFSET + usize::from(u16::from_be_bytes([high, low])) % span;
        match kind % 4 {
            0 => segment[at] = value,
            1 => {
                let sector = at / SECTOR_BYTES * SECTOR_BYTES;
                let end = (sector + SECTOR_BYTES).min(segment.len());
                segment[sector..end].fill(value);
            }
            2 => {
                let length = usize::from(value).min(segment.len() - at);
                // The copy lands on one of the first 64 multiples of 8 after the header.
                let target = DATA_OFFSET + at % 64 * 8;
                if target + length <= segment.len() {
                    segment.copy_within(at..at + length, target);
                }
            }
            _ => segment.truncate(at.max(DATA_OFFSET)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(400))]
        #[test]
        fn the_scanner_never_returns_what_was_not_written(input in prop::collection::vec(any::<u8>(), 0..300)) {
            exercise_scanner(&input);
        }
    }
}
