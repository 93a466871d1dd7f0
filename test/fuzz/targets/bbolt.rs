//! Files of etcd's database: damaged ones give entries or an error with its position, and every
//! walk ends.
//!
//! The meta pages have a checksum, which mutations would not find. So they are always those of a
//! small file, and the input is what comes after them.

#![no_main]

use std::convert::Infallible;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use synod_storage::bbolt::{Reader, write};

const META_BYTES: usize = 2 * 4_096;

/// A tree of two levels, and one of a single page.
static FILE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut file = Vec::new();
    let Ok(()) = write(
        |buckets| {
            buckets.begin("key")?;
            for number in 0..400u32 {
                buckets.put(number.to_be_bytes().to_vec().into(), "value".into())?;
            }
            buckets.begin("meta")?;
            buckets.put("term".into(), "5".into())
        },
        |page| {
            file.extend_from_slice(&page);
            Ok::<(), Infallible>(())
        },
    );
    file
});

fuzz_target!(
    init: synod_fuzz::plant([&FILE[META_BYTES..]]),
    |input: &[u8]| exercise(input)
);

fn exercise(input: &[u8]) {
    // The input alone is a file, too.
    read(input);
    let mut file = FILE[..META_BYTES].to_vec();
    file.extend_from_slice(input);
    file.resize(FILE.len(), 0);
    read(&file);
}

fn read(file: &[u8]) {
    let Ok(reader) = Reader::open(file) else { return };
    for name in reader.names().unwrap_or_default() {
        let Ok(bucket) = reader.bucket(&name) else { continue };
        let entries = bucket.take_while(Result::is_ok).count();
        assert!(entries <= file.len(), "each entry takes some bytes");
    }
}
