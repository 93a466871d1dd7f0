//! The repair of compacted history that a hold keeps for a backup, a standby or a copy.

use bytes::Bytes;
use synod_storage::{
    kv::{Direction, MemoryKv, Reader as _, Space, Span},
    mvcc::*,
};

use crate::common::{Random, apply, put, sweep};
use crate::repair::{compare, harm_in_memory, open, operation, repair, repair_step, runs};

const HOLDER: &str = "test";
const HELD: Revision = 5;
const COMPACTED: Revision = 30;
const NEWEST: Revision = 41;

/// Forty puts of ten keys, of which a hold keeps most of the compacted ones.
fn held_store() -> Store<MemoryKv> {
    let mut store = open(MemoryKv::new());
    store.hold_sweep(HOLDER, Some(HELD));
    for revision in 2..=NEWEST {
        apply(&mut store, &Operation::Put(put(format!("k{:02}", revision % 10), revision.to_string())));
    }
    apply(&mut store, &Operation::Compact { revision: COMPACTED });
    sweep(&mut store, 100);
    store
}

fn revisions(first: Revision, last: Revision) -> Span {
    let bound = |revision: Revision| Bytes::copy_from_slice(&revision.to_be_bytes());
    Span { start: bound(first), end: Some(bound(last + 1)) }
}

fn lose(store: &mut Store<MemoryKv>, space: Space, first: Revision, last: Revision) {
    let lost = revisions(first, last);
    assert!(store.engine().scan(space, lost.clone(), Direction::Forward).next().is_some());
    store.engine_mut().damage_block(space, lost);
    store.engine().scrub();
    store.review_damage().unwrap();
    assert!(store.is_damaged());
}

fn events(store: &Store<MemoryKv>, from: Revision) -> Result<EventPage, StoreError> {
    store.view().event_page(&[Span::ALL], &EventCursor::at(from), store.revision(), true, usize::MAX)
}

fn quota_bytes(store: &mut Store<MemoryKv>) -> u64 {
    while store.count_step(1_000).unwrap() == Sweep::Unfinished {}
    store.quota_bytes()
}

/// Ends the holds, after which a repair must have left nothing behind.
fn assert_same_size(store: &mut Store<MemoryKv>, peer: &mut Store<MemoryKv>) {
    for one in [&mut *store, &mut *peer] {
        one.hold_sweep(HOLDER, None);
        sweep(one, 100);
    }
    assert_eq!(quota_bytes(store), quota_bytes(peer));
}

// Guarantee (damage): Compacted history that is kept for a backup or a standby is repaired from a
// peer, and no repair drops it while a peer has it.
#[test]
fn held_history_is_fetched_and_stays() {
    let losses = [(Space::Log, 12, 18), (Space::Log, 25, 35), (Space::Log, 33, 36), (Space::Past, 6, 9)];
    for (space, first, last) in losses {
        let mut store = held_store();
        let mut peer = held_store();
        lose(&mut store, space, first, last);
        repair(&mut store, &mut peer);
        assert_eq!(events(&store, HELD), events(&peer, HELD), "{space:?} from {first} to {last}");
        assert!(events(&store, HELD).is_ok());
        assert_same_size(&mut store, &mut peer);
    }
}

#[test]
fn silence_gives_up_no_held_history() {
    for (space, first, last) in [(Space::Log, 25, 35), (Space::Past, 6, 9)] {
        let mut store = held_store();
        let mut peer = held_store();
        lose(&mut store, space, first, last);
        // The peer returns just after the first question.
        while !matches!(store.repair_step(&[Span::ALL]).unwrap(), RepairStep::Ask(_)) {}
        store.postpone_repair();
        repair(&mut store, &mut peer);
        assert_eq!(events(&store, HELD), events(&peer, HELD), "{space:?}");
    }
}

// Guarantee (damage): Held history that no member can repair is given up only until the end of its
// hole, and then the damage ends.
#[test]
fn a_hole_that_nobody_fills_ends_the_earlier_history_alone() {
    // The lost versions of `Past` were superseded by the revisions up to 19. A gap of `Log` also
    // has the revision with which the next block begins.
    let holes = [(Space::Log, 22, 24, 26), (Space::Log, 25, 35, COMPACTED), (Space::Past, 6, 9, 19)];
    for (space, first, last, whole_from) in holes {
        let mut store = held_store();
        let mut peer = held_store();
        let mut sound = held_store();
        sound.hold_sweep(HOLDER, Some(whole_from));
        sweep(&mut sound, 100);
        peer.hold_sweep(HOLDER, Some(whole_from + 1));
        lose(&mut store, space, first, last);
        repair(&mut store, &mut peer);
        assert_eq!(store.view().oldest_revision(&Span::ALL), Ok(whole_from), "{space:?} from {first}");
        assert_eq!(events(&store, whole_from), events(&sound, whole_from), "{space:?} from {first}");
        assert_same_size(&mut store, &mut peer);
    }
}

// Guarantee (damage): No held history is given up while a read error may pass.
#[test]
fn an_error_that_may_pass_gives_up_no_held_history() {
    for (space, first, last) in [(Space::Log, 12, 18), (Space::Log, 25, 35), (Space::Past, 6, 9)] {
        let mut store = held_store();
        let whole = events(&store, HELD);
        store.engine_mut().make_unreadable(space, revisions(first, last));
        store.engine().scrub();
        store.repair_alone().unwrap();
        sweep(&mut store, 100);
        store.repair_alone().unwrap();
        assert!(store.is_damaged(), "{space:?} from {first}");
        store.engine_mut().end_read_errors();
        store.retry_repairs(false);
        store.repair_alone().unwrap();
        assert!(!store.is_damaged(), "{:?}", store.damage());
        assert_eq!(events(&store, HELD), whole, "{space:?} from {first}");
    }
}

#[test]
fn a_hole_in_the_later_history_gives_up_no_held_history() {
    let mut store = held_store();
    let mut peer = held_store();
    lose(&mut store, Space::Log, 25, 38);
    lose(&mut peer, Space::Log, 34, 35);
    while repair_step(&mut store, Some(&peer)) {}
    assert!(store.is_damaged());
    assert_eq!(store.view().oldest_revision(&Span::ALL), Ok(HELD));
}

#[test]
fn a_peer_needs_only_the_history_of_the_gap() {
    let mut store = held_store();
    let mut peer = held_store();
    let whole = events(&store, HELD);
    peer.hold_sweep(HOLDER, Some(21));
    lose(&mut store, Space::Log, 24, 27);
    repair(&mut store, &mut peer);
    assert_eq!(events(&store, HELD), whole);
}

/// A store whose hold rises now and then, and is damaged between the entries of a random log.
fn run_with_a_hold(seed: u64) -> u64 {
    let mut random = Random::new(seed);
    let mut store = open(MemoryKv::new());
    let mut peer = open(MemoryKv::new());
    let mut held = 0;
    for _ in 0..150 {
        if random.one_in(20) {
            held += random.below((peer.revision() - held) as u64) as Revision;
        }
        let operation = operation(&mut random, peer.revision(), 8);
        for one in [&mut store, &mut peer] {
            one.hold_sweep(HOLDER, Some(held));
            apply(one, &operation);
            // A range tombstone that is compacted before its expansion has a limit of its own.
            while one.has_range_tombstones() {
                one.compact_step(100).unwrap();
            }
            one.compact_step(random.below(6) as usize).unwrap();
        }
        if random.one_in(8) {
            for _ in 0..=random.below(3) {
                harm_in_memory(&mut store, &mut random);
            }
            store.engine().scrub();
            repair(&mut store, &mut peer);
            let from = peer.view().oldest_revision(&Span::ALL).unwrap();
            assert_eq!(events(&store, from + 1), events(&peer, from + 1), "seed {seed}");
            assert!(store.view().oldest_revision(&Span::ALL).unwrap() <= from, "seed {seed}");
            sweep(&mut store, 100);
            assert!(compare(&store.view(), &peer.view(), &mut random), "seed {seed}");
        }
    }
    assert_same_size(&mut store, &mut peer);
    store.take_restored()
}

#[test]
fn random_damage_leaves_the_held_history_whole() {
    let restored: u64 = runs(100).map(run_with_a_hold).sum();
    assert!(restored > 1_000, "expected many repairs, found {restored}");
}
