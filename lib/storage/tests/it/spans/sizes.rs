//! The sizes of spans, and the keys that cut them.

use synod_storage::{
    kv::{MemoryKv, Span},
    mvcc::*,
};

use crate::common::put;

/// The bytes that a quota counts for a version, apart from its key and its value.
const OVERHEAD: u64 = 32;

/// A store with these puts, each of a key number and a number of bytes.
fn store_with(puts: impl Iterator<Item = (u64, u64)>) -> Store<MemoryKv> {
    let mut store = Store::open(MemoryKv::new()).unwrap();
    for (index, (key, bytes)) in (1..).zip(puts) {
        let put = Operation::Put(put(format!("{key:05}"), vec![0; bytes as usize]));
        store.apply(index, &put, Events::Skip).unwrap();
    }
    store.flush().unwrap();
    store
}

#[test]
fn cuts_make_pieces_of_about_equal_bytes() {
    for keys in [200, 50_000] {
        let size = |key: u64| if key < keys / 2 { 20 } else { 400 };
        let store = store_with((0..keys).map(|key| (key, size(key))));
        let (view, span) = (store.view(), Span { start: "00010".into(), end: None });
        let bytes = |keys: std::ops::Range<u64>| keys.map(|key| size(key) + 5 + OVERHEAD).sum::<u64>();
        let found = view.span_size(&span).unwrap();
        assert_eq!((found.keys, found.bytes), (keys - 10, bytes(10..keys)));
        let cuts = view.cut_keys(&span, 5).unwrap();
        let cuts = cuts.iter().map(|key| str::from_utf8(key).unwrap().parse().unwrap());
        let bounds: Vec<u64> = [10].into_iter().chain(cuts).chain([keys]).collect();
        assert_eq!(bounds.len(), 6);
        let is_even = |piece: &[u64]| bytes(piece[0]..piece[1]).abs_diff(found.bytes / 5) < found.bytes / 100;
        assert!(bounds.windows(2).all(is_even), "{bounds:?}");
        assert_eq!(view.cut_keys(&KeyRange::key("00007").span(), 5), Ok(Vec::new()));
        assert_eq!(view.cut_keys(&Span::prefix("none".into()), 5), Ok(Vec::new()));
    }
}

// Guarantee (shards): The size of a shard is counted, with its history, for any mix of values.
#[test]
fn one_large_value_and_one_busy_key_weigh_what_they_take() {
    let small = (0..1_000).map(|key| (key, 63));
    let store = store_with(small.chain([(0, 99_963)]).chain((0..1_000).map(|_| (999, 63))));
    let census = store.view().census(&Span::ALL, ["", "00001", "00999"].map(Into::into).into()).unwrap();
    assert_eq!(census.bytes(), [100_100, 99_800, 100_100]);
    assert_eq!(census.bytes().iter().sum::<u64>(), store.quota_bytes());
    assert_eq!(census.quantiles(&Span::ALL, 4), ["00000", "00500", "00999"]);
}
