//! What a lookup reads from the files.

use std::fs;

use synod_storage::kv::{Batch, FjallKv, FjallOptions, Kv as _, Reader as _, Space};

use crate::common::quick_directory;

const KEYS: u32 = 40_000;
const LOOKUPS: u32 = 100;

/// The bytes that this thread has read from files.
fn bytes_read() -> u32 {
    let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() as u32
}

// Guarantee (store): A lookup reads only one block of a table, also if the cache of blocks is too
// small for the table's filter. The filters in memory keep to their limit.
#[test]
fn filters_and_indexes_stay_in_memory_up_to_the_limit() {
    // The filter of this table has about 50 kB.
    for (pinned_bytes, expected) in [(130_000, 0..6_000), (20_000, 40_000..100_000)] {
        let (directory, options) =
            (quick_directory(), FjallOptions { cache_bytes: 0, layer_bytes: 64 << 20 });
        let mut engine = FjallKv::open_without_threads(directory.path(), options).unwrap();
        engine.views().set_limits(pinned_bytes, 0);
        // The later tables need the room of those that were merged away.
        for round in 0..4_u8 {
            let mut batch = Batch::default();
            for key in 0..KEYS {
                batch.push(Space::Current, key.to_be_bytes().to_vec().into(), Some(vec![round].into()));
            }
            engine.write(batch).unwrap();
            engine.persist().unwrap();
            let before = bytes_read();
            for key in (0..LOOKUPS).map(|number| number * (KEYS / LOOKUPS)) {
                assert_eq!(engine.get(Space::Current, &key.to_be_bytes()).unwrap().unwrap(), [round][..]);
            }
            let found = bytes_read().wrapping_sub(before) / LOOKUPS;
            assert!(expected.contains(&found), "{found} bytes in round {round}, with {pinned_bytes} pinned");
            engine.views().defragment().unwrap();
        }
    }
}
