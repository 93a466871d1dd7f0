//! The cost of lists and counts at old revisions, in entries that are read from the engine.

use std::{cell::Cell, rc::Rc, sync::Arc};

use synod_storage::kv::{CountCache, Kv as _};

use super::{history::Counted, *};

const KEYS: usize = 20_000;
const PAGE_KEYS: i64 = 500;

fn key(number: usize) -> Bytes {
    format!("k{number:06}").into()
}

fn write(fixture: &mut Fixture, numbers: impl Iterator<Item = usize>) {
    for number in numbers {
        fixture.put(key(number), "");
    }
}

/// A store with [`KEYS`] keys, and its revision.
fn filled() -> (Fixture, Revision) {
    let mut fixture = Fixture::new();
    write(&mut fixture, 0..KEYS);
    let revision = fixture.store.revision();
    (fixture, revision)
}

// Guarantee (store): A count at an old revision reads only the changes since that revision.
#[test]
fn a_count_at_a_recent_revision_reads_the_changes_since() {
    let (mut fixture, revision) = filled();
    write(&mut fixture, KEYS - 50..KEYS + 50);
    fixture.delete(KeyRange { key: key(100), end: key(130) });
    let read = Rc::new(Cell::new(0));
    let view = View::of(Counted(fixture.store.engine().snapshot(), Rc::clone(&read))).unwrap();
    let all = RangeRequest { revision, ..reading(KeyRange::prefix("k")) };
    for request in [
        RangeRequest { count_only: true, ..all.clone() },
        RangeRequest { limit: 1, ..all.clone() },
        RangeRequest { limit: 1, sort_order: SortOrder::Descend, ..all },
    ] {
        read.set(0);
        assert_eq!(view.range(&request).unwrap().count, KEYS as i64);
        assert!(read.get() < KEYS / 8, "{} entries were read for {request:?}", read.get());
    }
}

// Guarantee (store): A paged list takes linear time, also at an old revision.
#[test]
fn a_paged_list_takes_linear_time_however_much_was_written_since() {
    let (mut fixture, revision) = filled();
    write(&mut fixture, 0..KEYS + 100);
    let (read, cache) = (Rc::new(Cell::new(0)), Arc::new(CountCache::default()));
    let mut request = RangeRequest { revision, limit: PAGE_KEYS, ..reading(KeyRange::prefix("k")) };
    for listed in (0..KEYS).step_by(PAGE_KEYS as usize) {
        let view = View::of(Counted(fixture.store.engine().snapshot(), Rc::clone(&read))).unwrap();
        let page = view.with_count_cache(Arc::clone(&cache)).range(&request).unwrap();
        assert_eq!((&page.kvs[0].key, page.count), (&key(listed), (KEYS - listed) as i64));
        request.range.key = [&page.kvs.last().unwrap().key[..], &[0]].concat().into();
    }
    assert!(read.get() < 7 * KEYS, "{} entries were read for {KEYS} keys", read.get());
}
