//! Lets a simulated disk store writes of any type, without a codec for each.
//!
//! A disk stores bytes, which are torn, lost and corrupted by the sector. [`TypedWrites`] keeps
//! each write in memory and gives the disk its number instead, padded to the size that the write
//! would have. The number that is read back is valid, or the record is rejected as damaged.

use std::cell::RefCell;

use synod_machine::Fingerprint;

/// The write's number and its checksum.
const HEAD_BYTES: usize = 16;

/// Keeps every write of a run.
#[derive(Debug)]
pub(crate) struct TypedWrites<W> {
    // `Subject::encode` borrows the subject; only decoding reads what it adds here.
    writes: RefCell<Vec<W>>,
}

impl<W: Clone> TypedWrites<W> {
    pub(crate) fn new() -> Self {
        TypedWrites { writes: RefCell::new(Vec::new()) }
    }

    /// Stores a write, and appends its number as `bytes` bytes.
    pub(crate) fn encode(&self, write: &W, bytes: usize, out: &mut Vec<u8>) {
        let mut writes = self.writes.borrow_mut();
        let number = writes.len() as u64;
        writes.push(write.clone());
        out.extend_from_slice(&number.to_le_bytes());
        out.extend_from_slice(&checksum(number).to_le_bytes());
        out.extend((HEAD_BYTES..bytes).map(|index| (number as u8) ^ (index as u8)));
    }

    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<W, String> {
        let word = |at: usize| {
            let word = bytes.get(at..at + 8).and_then(|word| word.try_into().ok());
            word.map(u64::from_le_bytes)
        };
        let number = word(0).filter(|number| word(8) == Some(checksum(*number)));
        let number =
            number.ok_or_else(|| format!("expected a write's number, found {} other bytes", bytes.len()))?;
        let tail = bytes.get(HEAD_BYTES..).unwrap_or_default();
        if !tail.iter().zip(HEAD_BYTES..).all(|(byte, index)| *byte == (number as u8) ^ (index as u8)) {
            return Err(format!("expected the bytes of write {number}, found others"));
        }
        let writes = self.writes.borrow();
        let write = usize::try_from(number).ok().and_then(|number| writes.get(number));
        write
            .cloned()
            .ok_or_else(|| format!("expected one of {} writes, found number {number}", writes.len()))
    }
}

fn checksum(number: u64) -> u64 {
    use std::hash::Hasher as _;
    let mut fingerprint = Fingerprint::default();
    fingerprint.write_u64(number);
    fingerprint.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_come_back_and_damage_is_refused() {
        let writes = TypedWrites::new();
        let bytes = |write: &str| {
            let mut out = Vec::new();
            writes.encode(&write.to_owned(), 700, &mut out);
            out
        };
        let (first, second) = (bytes("promise"), bytes("accept"));
        assert_eq!((first.len(), writes.decode(&first)), (700, Ok("promise".to_owned())));
        assert_eq!(writes.decode(&second), Ok("accept".to_owned()));
        for index in 0..second.len() {
            let mut damaged = second.clone();
            damaged[index] ^= 0x10;
            writes.decode(&damaged).expect_err("damaged");
        }
        writes.decode(&second[..9]).expect_err("torn");
    }
}
