//! Compresses the tails of a value file with LZ4, each alone or with an earlier one as its
//! dictionary.
//!
//! A *tail* is the part of a large value that is kept in a value file. Kubernetes' objects resemble
//! each other much more than the parts of one object do. So a tail that was compressed alone
//! becomes the *base* of the following ones. A read needs at most two tails.
//!
//! A base that fits badly makes every later tail longer, and a new one costs its own length once.
//! As in the ski rental problem, the base is therefore replaced when the tails that use it would be
//! longer together than it is. For example, a base that is stored in 1,000 bytes serves ten tails
//! that are stored in 100 bytes each.

use lz4_flex::block;

/// A tail is stored compressed if that saves more than one part in this many. A smaller gain is not
/// worth the time of each read.
const SAVED_FRACTION_MIN: usize = 8;
/// A shorter tail gains less than its compression and the read of a base would cost.
const TAIL_BYTES_MIN: usize = 1 << 10;
/// LZ4 does not look back further.
const BASE_BYTES_MAX: usize = u16::MAX as usize;
/// After this many tails in a row without a gain, such as encrypted ones, only one tail in this
/// many is tried. It is a prime, because keys come in patterns.
const FAILURES_MAX: usize = 7;

/// How a tail is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Without a dictionary, compressed or not.
    Alone,
    /// Compressed without a dictionary. It replaces the base.
    Base,
    /// Compressed with the base as its dictionary.
    WithBase,
}

/// Compresses the tails of one file, in their order.
#[derive(Default)]
pub struct Compressor {
    /// The base, not compressed. It is empty until there is one.
    base: Vec<u8>,
    base_stored_bytes: usize,
    /// The stored bytes of the tails that use the base.
    spent_bytes: usize,
    /// The number of long tails since the last one that was compressed.
    failures: usize,
    output: Vec<u8>,
}

impl Compressor {
    /// Returns the form and the bytes to store. They are compressed if they are fewer than those of
    /// `tail`.
    pub fn compress<'a>(&'a mut self, tail: &'a [u8]) -> (Form, &'a [u8]) {
        if tail.len() < TAIL_BYTES_MIN {
            return (Form::Alone, tail);
        }

        // The tail counts as a failure until it is compressed.
        self.failures += 1;
        let is_skipped = self.failures > FAILURES_MAX && !self.failures.is_multiple_of(FAILURES_MAX);
        if is_skipped {
            return (Form::Alone, tail);
        }

        self.output.resize(block::get_maximum_output_size(tail.len()).max(self.output.len()), 0);
        if let Some(bytes) = self.compress_with_base(tail) {
            self.failures = 0;
            self.spent_bytes += bytes;
            return (Form::WithBase, &self.output[..bytes]);
        }

        let saves_enough = |bytes: &usize| *bytes < tail.len() - tail.len() / SAVED_FRACTION_MIN;
        let Some(bytes) = block::compress_into(tail, &mut self.output).ok().filter(saves_enough) else {
            return (Form::Alone, tail);
        };
        self.failures = 0;
        if tail.len() > BASE_BYTES_MAX {
            return (Form::Alone, &self.output[..bytes]);
        }

        tail.clone_into(&mut self.base);
        self.base_stored_bytes = bytes;
        self.spent_bytes = 0;
        (Form::Base, &self.output[..bytes])
    }

    /// Compresses a tail with the base, and returns the length of the output if the base is worth a
    /// second read. The base must be of a similar length, and the tail must shrink twice as much as
    /// the base did alone. All tails that use the base must together be no longer than it.
    fn compress_with_base(&mut self, tail: &[u8]) -> Option<usize> {
        if !(self.base.len() / 2..self.base.len() * 2).contains(&tail.len()) {
            return None;
        }
        let bytes = block::compress_into_with_dict(tail, &mut self.output, &self.base).ok()?;
        let expected_alone = self.base_stored_bytes as u64 * tail.len() as u64 / self.base.len() as u64;
        let is_worthwhile = bytes as u64 <= expected_alone / 2;
        let is_within_budget = self.spent_bytes + bytes <= self.base_stored_bytes;
        (is_worthwhile && is_within_budget).then_some(bytes)
    }
}

/// Fills `tail`, and returns whether `stored` has exactly that much. `base` is empty for a tail
/// without one.
pub fn decompress(stored: &[u8], base: &[u8], tail: &mut [u8]) -> bool {
    let bytes = match base {
        [] => block::decompress_into(stored, tail),
        _ => block::decompress_into_with_dict(stored, tail, base),
    };
    bytes.ok() == Some(tail.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compression_pauses_for_noise_and_resumes_after_it() {
        let noise =
            Vec::from_iter((0..=255).flat_map(|byte| xxhash_rust::xxh3::xxh3_64(&[byte]).to_le_bytes()));
        for (noisy, skipped) in [(6, 0), (7, 6), (100, 4)] {
            let mut compressor = Compressor::default();
            (0..noisy).for_each(|_| assert_eq!(compressor.compress(&noise), (Form::Alone, &noise[..])));
            assert_eq!(
                (0..20).filter(|_| compressor.compress(&[0; 2_000]).1.len() == 2_000).count(),
                skipped
            );
        }
    }
}
