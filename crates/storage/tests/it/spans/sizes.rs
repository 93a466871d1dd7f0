//! The sizes of spans, and the keys that cut them.

use synod_storage::{
    kv::{MemoryKv, Span},
    mvcc::*,
};

use crate::common::put;

#[test]
fn cuts_make_pieces_of_about_equal_bytes() {
    for keys in [200, 20_000] {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        let size = |key: u64| if key < keys / 2 { 20 } else { 400 };
        for key in 0..keys {
            let put = Operation::Put(put(format!("{key:05}"), vec![0; size(key)]));
            store.apply(key + 1, &put, Events::Skip).unwrap();
        }
        store.flush().unwrap();
        let (view, span) = (store.view(), Span { start: "00010".into(), end: None });
        let bytes = |keys: std::ops::Range<u64>| keys.map(|key| size(key) as u64 + 15).sum::<u64>();
        let is_near = |found: u64, expected: u64| found.abs_diff(expected) < expected / 6;
        let found = view.span_size(&span).unwrap();
        assert!(found.keys == keys - 10 && is_near(found.bytes, bytes(10..keys)), "{found:?}");
        let cuts = view.cut_keys(&span, 5).unwrap();
        let cuts = cuts.iter().map(|key| str::from_utf8(key).unwrap().parse().unwrap());
        let bounds: Vec<u64> = [10].into_iter().chain(cuts).chain([keys]).collect();
        assert_eq!(bounds.len(), 6);
        assert!(
            bounds.windows(2).all(|piece| is_near(bytes(piece[0]..piece[1]), found.bytes / 5)),
            "{bounds:?}"
        );
        assert_eq!(view.cut_keys(&KeyRange::key("00007").span(), 5), Ok(Vec::new()));
        assert_eq!(view.cut_keys(&Span::prefix("none".into()), 5), Ok(Vec::new()));
    }
}
