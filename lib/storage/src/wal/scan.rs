//! Finds the end of the valid records in a segment, and decides whether what follows is a torn tail
//! or corruption.
//!
//! A segment is a series of *frames* with checksums. A frame holds a record or a *mark*, which here
//! says that all records before some number were durable. A record's *number* counts in the whole
//! log, and a frame's *index* counts the records before it in its segment. If a segment begins with
//! record 10, record 12 has the index 2.
//!
//! The first invalid frame ends the *valid prefix*. It counts as a *torn tail*, a write that a
//! crash has interrupted, unless there is `Evidence` that no crash can have caused it.
//!
//! The module above has the full rules, and what they cannot detect. This file implements them for
//! bytes in memory, so that the simulator and the fuzzer run the same code as the server.

use std::ops::Range;

use super::format::{
    DATA_OFFSET, FLIP_SEARCH_BYTES_MAX, FRAME_ALIGNMENT_BYTES, FRAME_HEADER_BYTES, FrameDamage, FrameKind,
    Framer, RecordNumber, SECTOR_BYTES, SegmentHeader, flipped_payload_bit, u64_at,
};

/// The content of a valid segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    /// The number after the last valid record.
    pub next: RecordNumber,
    /// The end of the valid prefix, as an offset in the segment.
    pub end: usize,
    /// All records before this one are known to have been durable.
    pub durable_to: RecordNumber,
    /// Whether the log was closed at `end`.
    pub closed: bool,
    /// Whether the prefix is followed by remains of unacknowledged writes or by old bytes.
    pub torn: bool,
}

/// Why a segment is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// The offset of the first invalid frame.
    pub offset: u64,
    /// The record that was expected there.
    pub record: RecordNumber,
    /// Why it is not a torn tail.
    pub evidence: Evidence,
}

/// The difference between corruption and a torn tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Evidence {
    /// A mark behind the damage, or before it, says that the record was durable.
    #[error("a mark at offset {mark} says that all records before {durable_to} were durable")]
    Mark {
        /// The offset of the mark.
        mark: u64,
        /// The record number in the mark.
        durable_to: RecordNumber,
    },
    /// A later segment continues the log after the damage.
    #[error("the log goes on at record {first} in a later segment")]
    LaterSegment {
        /// The first record of the later segment.
        first: RecordNumber,
    },
    /// One flipped bit explains the damage.
    #[error("a single bit is flipped at offset {byte}, bit {bit}; a lost write cannot do that")]
    FlippedBit {
        /// The byte, from the beginning of the segment.
        byte: u64,
        /// The bit in that byte.
        bit: u8,
    },
    /// A valid frame is out of order.
    #[error("a sound frame is out of order: expected index {expected}, found {found}")]
    OutOfOrder {
        /// The index that was expected.
        expected: u32,
        /// The index in the frame.
        found: u32,
    },
}

/// Reads the segment in `bytes`, whose header is `header`.
///
/// `continues_at` is the first record of the next segment, if there is one. Then all records before
/// it must be in this segment, and what follows them is ignored. Otherwise this is the last
/// segment, and a torn tail is cut.
pub fn scan(
    bytes: &[u8],
    header: &SegmentHeader,
    continues_at: Option<RecordNumber>,
) -> Result<Scan, Corruption> {
    scan_from(bytes, header, FramePlace::FIRST, continues_at)
}

/// The valid records that a damaged segment still has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SoundRecords {
    /// Their numbers, and the positions of their payloads.
    pub records: Vec<(RecordNumber, Range<usize>)>,
    /// The first damage.
    pub damage: Option<Corruption>,
    /// The result of scanning the part after the last damage; `None` if the damage reaches to the
    /// end.
    pub end: Option<Scan>,
}

/// Like [`scan`], but continues at the next valid frame behind any damage.
#[must_use]
pub fn sound_records(
    bytes: &[u8],
    header: &SegmentHeader,
    continues_at: Option<RecordNumber>,
) -> SoundRecords {
    let framer = Framer::new(header.log_id, header.sequence);
    let mut found = SoundRecords::default();
    let mut next_start = Some(FramePlace::FIRST);
    // Each turn takes one run of valid frames, and looks for the next run behind the damage.
    while let Some(start) = next_start.take() {
        let scanned = scan_from(bytes, header, start, continues_at);
        let until = match &scanned {
            Ok(end) => end.next,
            Err(damage) => damage.record,
        };
        let mut records =
            Records { next: start.number(header), offset: start.offset, ..Records::new(header, until) };
        while let Some((number, payload)) = records.next(bytes) {
            // The payload is a slice of `bytes`, so the difference of the addresses is its offset.
            let begin = payload.as_ptr().addr() - bytes.as_ptr().addr();
            found.records.push((number, begin..begin + payload.len()));
        }

        match scanned {
            Ok(end) => found.end = Some(end),
            Err(damage) => {
                let behind = (damage.offset as usize..bytes.len()).step_by(FRAME_ALIGNMENT_BYTES).skip(1);
                next_start = behind
                    .filter_map(|offset| FramePlace::of_sound_frame(&framer, bytes, offset))
                    .find(|place| place.number(header) >= until);
                found.damage.get_or_insert(damage);
            }
        }
    }
    found
}

/// Corrects the frames of a segment in which one flipped bit explains the wrong checksum.
///
/// A checksum has 32 bits, so other damage looks like that once in 2^32 divided by the payload's
/// bits. Frames with a sector of zeros, which is the usual other damage, are left as they are.
pub fn correct_flipped_bits(bytes: &mut [u8], header: &SegmentHeader, continues_at: Option<RecordNumber>) {
    let framer = Framer::new(header.log_id, header.sequence);
    let mut start = FramePlace::FIRST;
    while let Err(Corruption { offset, record, .. }) = scan_from(bytes, header, start, continues_at) {
        start = FramePlace { offset: offset as usize, index: (record.0 - header.first.0) as u32 };
        let Err(damage) = framer.decode(bytes, start.offset) else { return };
        // A whole sector of zeros in the payload is more likely lost than one bit off.
        if let FrameDamage::Payload { start, end, .. } = damage
            && let Some(sectors) = bytes.get(start.next_multiple_of(SECTOR_BYTES)..end)
            && sectors.as_chunks::<SECTOR_BYTES>().0.contains(&[0; SECTOR_BYTES])
        {
            return;
        }
        let Some(Evidence::FlippedBit { byte, bit }) = flipped_bit(bytes, &framer, start.offset, damage)
        else {
            return;
        };
        bytes[byte as usize] ^= 1 << bit;
    }
}

/// Where a frame is in its segment.
#[derive(Clone, Copy)]
struct FramePlace {
    offset: usize,
    /// The number of records before it.
    index: u32,
}

impl FramePlace {
    const FIRST: FramePlace = FramePlace { offset: DATA_OFFSET, index: 0 };

    /// `None` if there is no valid frame at `offset`.
    fn of_sound_frame(framer: &Framer, bytes: &[u8], offset: usize) -> Option<FramePlace> {
        let frame = framer.decode(bytes, offset).ok()?;
        Some(FramePlace { offset, index: frame.index })
    }

    /// The number of the first record from this place on.
    fn number(self, header: &SegmentHeader) -> RecordNumber {
        header.first.after(self.index.into())
    }
}

/// Scans from the frame at `start` on.
fn scan_from(
    bytes: &[u8],
    header: &SegmentHeader,
    start: FramePlace,
    continues_at: Option<RecordNumber>,
) -> Result<Scan, Corruption> {
    let framer = Framer::new(header.log_id, header.sequence);
    let mut index = start.index;
    let next = start.number(header);
    let mut state = Scan { next, end: start.offset, durable_to: header.first, closed: false, torn: false };

    let corrupt =
        |state: &Scan, evidence| Corruption { offset: state.end as u64, record: state.next, evidence };
    loop {
        if continues_at.is_some_and(|first| state.next >= first) || state.closed {
            break;
        }
        let frame = match framer.decode(bytes, state.end) {
            Ok(frame) => frame,
            Err(damage) => return judge(bytes, header, &framer, state, damage, continues_at),
        };

        if frame.index != index {
            return Err(corrupt(&state, Evidence::OutOfOrder { expected: index, found: frame.index }));
        }
        match frame.kind {
            FrameKind::Record => {
                index += 1;
                state.next = state.next.after(1);
            }
            FrameKind::Mark | FrameKind::Closed => {
                let durable_to = RecordNumber(u64_at(frame.payload, 0));
                if durable_to > state.next {
                    return Err(corrupt(&state, Evidence::Mark { mark: state.end as u64, durable_to }));
                }
                state.durable_to = state.durable_to.max(durable_to);
                state.closed = frame.kind == FrameKind::Closed;
            }
        }
        state.end = frame.end;
    }

    match continues_at {
        Some(first) if state.next < first => Err(corrupt(&state, Evidence::LaterSegment { first })),
        _ => Ok(state),
    }
}

/// Iterates over the records of a segment that [`scan`] accepted, up to number `until`, exclusive.
#[derive(Debug)]
pub struct Records {
    framer: Framer,
    next: RecordNumber,
    until: RecordNumber,
    offset: usize,
}

impl Records {
    /// Starts at the first record of the segment.
    #[must_use]
    pub fn new(header: &SegmentHeader, until: RecordNumber) -> Records {
        let framer = Framer::new(header.log_id, header.sequence);
        Records { framer, next: header.first, until, offset: DATA_OFFSET }
    }

    /// The next record of the segment in `bytes`; `None` after the last.
    ///
    /// # Panics
    /// If `bytes` are not the ones that were scanned.
    pub fn next<'a>(&mut self, bytes: &'a [u8]) -> Option<(RecordNumber, &'a [u8])> {
        while self.next < self.until {
            let frame = self.framer.decode(bytes, self.offset).expect("the scan verified this frame");
            self.offset = frame.end;
            if frame.kind == FrameKind::Record {
                let number = self.next;
                self.next = number.after(1);
                return Some((number, frame.payload));
            }
        }
        None
    }
}

/// Decides whether the invalid frame at `state.end` is a torn tail or corruption.
fn judge(
    bytes: &[u8],
    header: &SegmentHeader,
    framer: &Framer,
    mut state: Scan,
    damage: FrameDamage,
    continues_at: Option<RecordNumber>,
) -> Result<Scan, Corruption> {
    let later_segment = continues_at.map(|first| Evidence::LaterSegment { first });
    let index = (state.next.0 - header.first.0) as u32;
    let behind = search_behind(bytes, framer, &state, index);
    let evidence = later_segment.or(behind.mark).or_else(|| flipped_bit(bytes, framer, state.end, damage));
    if let Some(evidence) = evidence {
        return Err(Corruption { offset: state.end as u64, record: state.next, evidence });
    }

    // Zeros without later frames are just the unused rest of the segment.
    let blank = bytes[state.end.min(bytes.len())..].iter().take(FRAME_HEADER_BYTES).all(|byte| *byte == 0);
    state.torn = behind.has_later_frames || !blank;
    Ok(state)
}

/// What a segment has behind an invalid frame.
struct BehindDamage {
    /// A mark that says that the record expected at the damage was durable.
    mark: Option<Evidence>,
    /// Whether some frame has the index of that record, or a later one.
    has_later_frames: bool,
}

/// Searches for valid frames behind the damage, where the record with `index` is expected. Of a
/// record it reads only the header (its *outline*), so the search takes one pass, whatever the
/// bytes are.
fn search_behind(bytes: &[u8], framer: &Framer, state: &Scan, index: u32) -> BehindDamage {
    let mut offset = state.end + FRAME_ALIGNMENT_BYTES;
    let mut has_later_frames = false;
    while offset + FRAME_HEADER_BYTES <= bytes.len() {
        let Some(outline) = framer.outline(bytes, offset) else {
            offset += FRAME_ALIGNMENT_BYTES;
            continue;
        };
        has_later_frames |= outline.index >= index;
        if outline.kind != FrameKind::Record
            && let Ok(mark) = framer.decode(bytes, offset)
        {
            let durable_to = RecordNumber(u64_at(mark.payload, 0));
            if durable_to > state.next {
                let evidence = Evidence::Mark { mark: offset as u64, durable_to };
                return BehindDamage { mark: Some(evidence), has_later_frames: true };
            }
        }
        offset = outline.end;
    }
    BehindDamage { mark: None, has_later_frames }
}

/// The flipped bit that explains the damaged frame at `offset`; `None` if there is none, or if a
/// lost sector explains the damage too.
fn flipped_bit(bytes: &[u8], framer: &Framer, offset: usize, damage: FrameDamage) -> Option<Evidence> {
    // The bit, counted from the beginning of the segment, and the end of what the checksum covers.
    let (bit, frame_end) = match damage {
        FrameDamage::Header => {
            (offset * 8 + framer.flipped_header_bit(bytes, offset)?, offset + FRAME_HEADER_BYTES)
        }
        FrameDamage::Payload { start, end, .. } if end - start > FLIP_SEARCH_BYTES_MAX => return None,
        FrameDamage::Payload { start, end, syndrome } => {
            (start * 8 + flipped_payload_bit(end - start, syndrome)?, end)
        }
    };
    let byte = bit / 8;
    let sector = byte / SECTOR_BYTES * SECTOR_BYTES;
    // If the frame has only zeros in the bit's sector, that sector may never have been written.
    let in_sector = &bytes[sector.max(offset)..(sector + SECTOR_BYTES).min(frame_end)];
    let lost_sector_explains = in_sector.iter().all(|byte| *byte == 0);
    (!lost_sector_explains).then_some(Evidence::FlippedBit { byte: byte as u64, bit: (bit % 8) as u8 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::format::{LogId, frame_bytes};

    const HEADER: SegmentHeader =
        SegmentHeader { log_id: LogId(1), sequence: 1, first: RecordNumber(10), segment_bytes: 16 << 10 };

    fn segment(frames: &[(FrameKind, u32, &[u8])]) -> Vec<u8> {
        let framer = Framer::new(HEADER.log_id, HEADER.sequence);
        let mut bytes = HEADER.encode();
        for (kind, index, payload) in frames {
            let offset = bytes.len();
            bytes.extend(framer.header(offset, *kind, *index, payload));
            bytes.extend(*payload);
            bytes.resize(offset + frame_bytes(payload.len()), 0);
        }
        bytes.resize(16 << 10, 0);
        bytes
    }

    #[test]
    fn sound_frames_that_break_the_order_are_refused() {
        let skipped = segment(&[(FrameKind::Record, 0, b"a"), (FrameKind::Record, 2, b"b")]);
        let refused = scan(&skipped, &HEADER, None).unwrap_err();
        assert_eq!(refused.evidence, Evidence::OutOfOrder { expected: 1, found: 2 });
        assert_eq!(refused.record, RecordNumber(11));

        let mark = 12u64.to_le_bytes();
        let ahead = segment(&[(FrameKind::Record, 0, b"a"), (FrameKind::Mark, 1, &mark)]);
        let refused = scan(&ahead, &HEADER, None).unwrap_err();
        assert!(matches!(refused.evidence, Evidence::Mark { durable_to: RecordNumber(12), .. }));
    }

    #[test]
    fn damage_costs_only_the_records_that_it_touches() {
        let (record, mark) = (|index| (FrameKind::Record, index, &b"payload"[..]), 13u64.to_le_bytes());
        let whole = segment(&[record(0), record(1), record(2), (FrameKind::Mark, 3, &mark)]);
        let found = |frame: usize| {
            let mut bytes = whole.clone();
            bytes[DATA_OFFSET + frame * frame_bytes(7) + FRAME_HEADER_BYTES] ^= 1;
            let found = sound_records(&bytes, &HEADER, None);
            assert!(found.damage.is_some());
            assert!(found.records.iter().all(|(_, payload)| bytes[payload.clone()] == *b"payload"));
            (
                Vec::from_iter(found.records.iter().map(|(number, _)| number.0)),
                found.end.map(|end| end.next.0),
            )
        };
        assert_eq!(found(0), (vec![11, 12], Some(13)));
        assert_eq!(found(2), (vec![10, 11], Some(13)));
        assert_eq!(found(3), (vec![10, 11, 12], None));
    }

    // Guarantee (damage): One flipped bit in each record of the log can be corrected.
    #[test]
    fn a_flipped_bit_is_corrected_and_a_lost_sector_is_not() {
        let payload = [7; 3 * SECTOR_BYTES];
        let whole = segment(&[(FrameKind::Record, 0, b"a"), (FrameKind::Record, 1, &payload)]);
        let (second, corrected) = (DATA_OFFSET + frame_bytes(1), |mut bytes: Vec<u8>| {
            correct_flipped_bits(&mut bytes, &HEADER, None);
            bytes
        });
        for byte in (second..second + FRAME_HEADER_BYTES + payload.len()).step_by(7) {
            let mut bytes = whole.clone();
            bytes[DATA_OFFSET + FRAME_HEADER_BYTES] ^= 4;
            bytes[byte] ^= 1 << (byte % 8);
            assert!(corrected(bytes) == whole, "byte {byte}");
        }
        let mut bytes = whole;
        bytes[DATA_OFFSET + SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
        assert!(corrected(bytes.clone()) == bytes);
    }

    #[test]
    fn a_segment_that_another_follows_must_reach_up_to_it() {
        let frames = segment(&[(FrameKind::Record, 0, b"a"), (FrameKind::Record, 1, b"b")]);
        assert_eq!(scan(&frames, &HEADER, Some(RecordNumber(12))).unwrap().next, RecordNumber(12));
        // Records from the first one of the next segment on were cut when that segment was begun.
        assert_eq!(scan(&frames, &HEADER, Some(RecordNumber(11))).unwrap().next, RecordNumber(11));
        let refused = scan(&frames, &HEADER, Some(RecordNumber(13))).unwrap_err();
        assert_eq!(refused.evidence, Evidence::LaterSegment { first: RecordNumber(13) });
    }
}
