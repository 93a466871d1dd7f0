//! The scanner of the write-ahead log. The input says which records are written and how they are
//! damaged. The scanner must not return data that was not written.

#![no_main]

use libfuzzer_sys::fuzz_target;
use synod_storage::wal::exercise::exercise_scanner;

fuzz_target!(
    init: synod_fuzz::plant(seeds()),
    |input: &[u8]| exercise_scanner(input)
);

/// Records and a mark, each time with another kind of damage: a byte, a sector, a moved range, a
/// truncation.
fn seeds() -> Vec<Vec<u8>> {
    let records = [40, 0, 100, 200, 17, 255];
    (0..4).map(|damage| [&records[..], &[damage, 0, 90, 7, 1]].concat()).collect()
}
