//! The values of a benchmark's unrecorded puts.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::rng::Rng;

/// Letters repeat after this many bytes, which is far more than LZ4 looks back.
const CYCLE_BYTES: usize = 4 << 20;

/// An endless supply of values of one size. Clones share it.
#[derive(Clone, Debug)]
pub struct Values {
    /// Each value is a slice of these bytes, so that none is copied.
    pool: Bytes,
    value_bytes: usize,
    /// The bytes of all values so far. It decides where in the pool the next value begins.
    given_bytes: Arc<AtomicUsize>,
}

impl Values {
    /// A supply that gives this one value each time.
    pub(crate) fn same(value: Bytes) -> Values {
        Values { value_bytes: value.len(), pool: value, given_bytes: Arc::default() }
    }

    /// Values of random letters. LZ4 can compress them neither alone nor one after the other.
    pub fn letters(value_bytes: usize) -> Values {
        let mut rng = Rng::new(0, 0);
        let pool = (0..CYCLE_BYTES + value_bytes).map(|_| b'a' + rng.below(26) as u8).collect();
        Values { pool, value_bytes, given_bytes: Arc::default() }
    }

    /// The next value, which shares its memory with the supply.
    pub fn take(&self) -> Bytes {
        // The number of places at which a whole value can begin.
        let starts = self.pool.len() - self.value_bytes + 1;
        let start = self.given_bytes.fetch_add(self.value_bytes, Ordering::Relaxed) % starts;
        self.pool.slice(start..start + self.value_bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn letters_do_not_repeat_in_a_megabyte_whichever_clone_takes_them() {
        let values = Values::letters(2_000);
        let clones = [values.clone(), values];
        // The values pass the end of the pool.
        let taken: Vec<Bytes> = (0..2_300).map(|turn| clones[turn % 2].take()).collect();
        assert!(taken.iter().all(|value| value.len() == 2_000));
        let last = taken[1_800..].concat();
        assert_eq!(last.windows(16).collect::<BTreeSet<_>>().len(), last.len() - 15);
    }

    #[test]
    fn the_same_value_stays_whole() {
        for value in [&b""[..], b"abc"] {
            let values = Values::same(Bytes::from_static(value));
            assert_eq!([values.take(), values.take()], [value, value]);
        }
    }
}
