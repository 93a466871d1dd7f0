//! Decodes texts with a byte order mark, and texts in UTF-16, as Windows saves them.

use std::io::{self, Cursor, Read};

/// The length of the longest byte order mark.
const MARK_BYTES: usize = 3;

/// The text in UTF-8, without a byte order mark. Its first bytes show its encoding.
pub(super) fn in_utf_8<'a>(source: &'a mut dyn Read) -> io::Result<Box<dyn Read + 'a>> {
    let mut head = Vec::new();
    source.take(MARK_BYTES as u64).read_to_end(&mut head)?;
    let (mark, is_wide, is_big_endian) = match head.as_slice() {
        [0xef, 0xbb, 0xbf] => (3, false, false),
        [0xff, 0xfe, ..] => (2, true, false),
        [0xfe, 0xff, ..] => (2, true, true),
        // A text in UTF-8 has no zero byte. One in UTF-16 usually begins with an ASCII letter,
        // which has one.
        [0, second, ..] if *second != 0 => (0, true, true),
        [first, 0, ..] if *first != 0 => (0, true, false),
        _ => (0, false, false),
    };
    let text = Cursor::new(head.split_off(mark)).chain(source);
    let (units, decoded) = Default::default();
    Ok(if is_wide { Box::new(Utf16 { text, is_big_endian, units, decoded }) } else { Box::new(text) })
}

/// UTF-16 that is read as UTF-8.
struct Utf16<R> {
    text: R,
    is_big_endian: bool,
    /// Units that cannot be decoded without the next ones.
    units: Vec<u16>,
    decoded: Cursor<Vec<u8>>,
}

/// Bytes that are decoded at a time.
const CHUNK_BYTES: u64 = 64 << 10;

impl<R: Read> Utf16<R> {
    fn refill(&mut self) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.text.by_ref().take(CHUNK_BYTES).read_to_end(&mut bytes)?;
        let is_last = (bytes.len() as u64) < CHUNK_BYTES;
        self.units.extend(bytes.chunks(2).map(|pair| match (pair, self.is_big_endian) {
            (&[one, other], false) => u16::from_le_bytes([one, other]),
            (&[one, other], true) => u16::from_be_bytes([one, other]),
            // An incomplete character at the end.
            _ => 0xfffd,
        }));
        let is_cut = self.units.last().is_some_and(|last| (0xd800..0xdc00).contains(last)) && !is_last;
        let kept = if is_cut { self.units.pop() } else { None };
        self.decoded = Cursor::new(String::from_utf16_lossy(&self.units).into_bytes());
        self.units = Vec::from_iter(kept);
        Ok(())
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.position() == self.decoded.get_ref().len() as u64 {
            self.refill()?;
        }
        self.decoded.read(buffer)
    }
}
