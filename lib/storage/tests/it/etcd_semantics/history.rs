//! The events that watchers get.

use std::{cell::Cell, rc::Rc};

use super::*;
use synod_storage::kv::{Direction, Entry, Kv as _, KvError, MemorySnapshot, Reader, Space, Span};

#[test]
fn events_say_what_happened_and_what_was_before() {
    let mut fixture = Fixture::with(&["a"]);
    let before = fixture.get("a");
    let put_event = fixture.put("a", "2").events.remove(0);
    assert_eq!((put_event.kind, &put_event.prev_kv), (EventKind::Put, &before));
    let applied = fixture.apply(delete_all());
    let bare = KeyValue { key: "a".into(), mod_revision: 4, ..KeyValue::default() };
    let delete_event = Event { kind: EventKind::Delete, kv: bare, prev_kv: Some(put_event.kv.clone()) };
    assert_eq!(applied.events, std::slice::from_ref(&delete_event));
    assert_eq!(fixture.history(3).unwrap(), [put_event, delete_event], "the past says the same");
    assert_eq!(fixture.history(5).unwrap(), []);
    assert_eq!(fixture.history(99).unwrap(), []);
}

// Guarantee (store): Watches still see a deletion at the compacted revision.
#[test]
fn a_deletion_at_the_compacted_revision_is_still_watchable() {
    let mut fixture = Fixture::with(&["a", "b"]);
    fixture.delete(KeyRange::key("a"));
    fixture.put("b", "2");
    fixture.compact(4).unwrap();
    let check = |fixture: &Fixture| {
        let events = fixture.history(4).unwrap();
        let seen: Vec<_> = events.iter().map(|event| (event.kind, event.prev_kv.is_some())).collect();
        assert_eq!(seen, [(EventKind::Delete, false), (EventKind::Put, true)]);
        let compacted = Err(StoreError::Compacted { requested: 3, compacted: 4 });
        assert_eq!(fixture.history(3), compacted);
    };
    check(&fixture);
    sweep(&mut fixture.store, 1);
    check(&fixture);
}

#[test]
fn a_page_does_not_split_a_revision_and_narrow_watches_take_short_pages() {
    let mut fixture = Fixture::with(&["x"]);
    fixture.txn(then(vec![put_op("a", "1"), put_op("b", "1"), put_op("c", "1")])).unwrap();
    fixture.put("a", "2");
    let view = fixture.store.view();
    let limits = HistoryLimits { events_max: 2, ..HistoryLimits::default() };
    let page = view.history(&KeyRange::all(), 3, false, limits).unwrap();
    assert_eq!((page.events.len(), page.next_revision), (3, 4));
    let limits = HistoryLimits { changes_max: 1, ..HistoryLimits::default() };
    let page = view.history(&KeyRange::key("nobody"), 2, false, limits).unwrap();
    assert_eq!((page.events.len(), page.next_revision), (0, 3));
}

/// The value of `a` at each revision.
fn written_all_the_time(fixture: &mut Fixture, writes: usize) -> Vec<Option<KeyValue>> {
    let mut at = vec![None; fixture.store.revision() as usize + 1];
    for write in 1..=writes {
        match write % 37 {
            0 => drop(fixture.delete(KeyRange::key("a"))),
            _ => drop(fixture.put("a", ["odd", "even"][write % 2])),
        }
        at.push(fixture.get("a"));
    }
    at
}

fn check_past(fixture: &Fixture, at: &[Option<KeyValue>]) {
    let view = fixture.store.view();
    let from = fixture.store.compacted().max(1);
    for revision in from..at.len() as Revision {
        let expected: Vec<KeyValue> = at[revision as usize].iter().cloned().collect();
        for range in [KeyRange::key("a"), KeyRange::prefix("a"), between("a", "b")] {
            let mut found = view.range(&RangeRequest { revision, ..reading(range) }).unwrap().kvs;
            found.retain(|kv| kv.key == "a");
            assert_eq!(found, expected, "at {revision}");
        }
    }
    for event in fixture.history(from).unwrap().iter().filter(|event| event.kv.key == "a") {
        let main = event.kv.mod_revision as usize;
        assert_eq!((event.kind == EventKind::Put).then_some(&event.kv), at[main].as_ref());
        let has_previous = main as Revision > fixture.store.compacted();
        assert_eq!(event.prev_kv, at[main - 1].clone().filter(|_| has_previous), "before {main}");
    }
}

// Guarantee (store): Every uncompacted revision can be read, however often its keys have changed
// since.
#[test]
fn every_revision_of_a_busy_key_can_be_read_until_it_is_compacted() {
    let mut fixture = Fixture::with(&["b", "ab"]);
    fixture.delete(KeyRange::key("ab"));
    let mut at = written_all_the_time(&mut fixture, 100);
    check_past(&fixture, &at);
    for compacted in [20, 21, 41, 42, 90, 104] {
        fixture.compact(compacted).unwrap();
        check_past(&fixture, &at);
        while fixture.store.compact_step(7).unwrap() == Sweep::Unfinished {
            check_past(&fixture, &at);
        }
        // Swept keys are written again.
        for _ in 0..2 {
            fixture.put("a", "again");
            at.push(fixture.get("a"));
            check_past(&fixture, &at);
        }
    }
}

/// A snapshot that counts its reads.
pub struct Counted(pub MemorySnapshot, pub Rc<Cell<usize>>);

impl Reader for Counted {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.1.set(self.1.get() + 1);
        self.0.get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.0.scan(space, span, direction).inspect(|_| self.1.set(self.1.get() + 1))
    }
}

// Guarantee (store): An old version of a frequently written key is as cheap to read as that of any
// other key.
#[test]
fn the_past_of_a_busy_key_is_as_near_as_that_of_others() {
    let mut fixture = Fixture::new();
    written_all_the_time(&mut fixture, 2_000);
    let reads = Rc::new(Cell::new(0));
    let view = View::of(Counted(fixture.store.engine().snapshot(), Rc::clone(&reads))).unwrap();
    let mut longest = 0;
    for revision in 1..=fixture.store.revision() {
        reads.set(0);
        view.range(&RangeRequest { revision, ..reading(KeyRange::key("a")) }).unwrap();
        longest = longest.max(reads.get());
    }
    assert!((10..=20).contains(&longest), "{longest} reads of the engine");
}
