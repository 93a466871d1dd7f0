//! A store is damaged again and again while it applies a log, and repairs itself from one that is
//! ahead of it and sweeps at other times. It never gives another answer than a sound store.

use std::{fs, os::unix::fs::FileExt as _, path::Path, path::PathBuf};

use bytes::Bytes;
use synod_storage::{
    kv::{Batch, Direction, FjallKv, FjallOptions, Job, Kv, MemoryKv, Reader, Space, Span},
    mvcc::*,
};

use crate::common::{Random, apply, delete_all, put, quick_directory, reading, sweep};

const KEYS: u64 = 24;
const LEASES: i64 = 3;

fn key(random: &mut Random) -> Bytes {
    format!("k{:02}", random.below(KEYS)).into()
}

pub fn operation(random: &mut Random, revision: Revision, value_bytes: u64) -> Operation {
    let write = |random: &mut Random| {
        let (lease, bytes) = ((random.below(9) as i64 - 5).max(0), 1 + random.below(value_bytes));
        let request =
            PutRequest { lease, prev_kv: random.one_in(4), ..put(key(random), random.bytes(bytes)) };
        if random.one_in(12) {
            PutRequest { ignore_value: true, value: Bytes::new(), ..request }
        } else {
            request
        }
    };
    let delete = |random: &mut Random| {
        let end = if random.one_in(3) { key(random) } else { Bytes::new() };
        DeleteRequest { range: KeyRange { key: key(random), end }, prev_kv: random.one_in(4) }
    };
    match random.below(24) {
        0..3 => Operation::Delete(delete(random)),
        3 => Operation::Compact { revision: revision - random.below(30) as i64 },
        4 | 5 => Operation::LeaseGrant { id: 1 + random.below(LEASES as u64) as i64, ttl_seconds: 9 },
        6 => Operation::LeaseRevoke { id: 1 + random.below(LEASES as u64) as i64 },
        7..10 => {
            let target = CompareTarget::Value(vec![128].into());
            let compare =
                vec![Compare { range: KeyRange::key(key(random)), result: CompareResult::Less, target }];
            let read = RangeRequest { revision: revision - 2, ..reading(KeyRange::key(key(random))) };
            let failure = vec![RequestOp::Range(read), RequestOp::Delete(delete(random))];
            Operation::Txn(TxnRequest { compare, success: vec![RequestOp::Put(write(random))], failure })
        }
        _ => Operation::Put(write(random)),
    }
}

pub fn open<K: Kv>(engine: K) -> Store<K> {
    let mut store = Store::open(engine).unwrap();
    store.set_range_tombstone_keys_min(4);
    store
}

pub fn unless_damaged<T>(result: Result<T, StoreError>) -> Option<T> {
    result.inspect_err(|error| assert!(error.is_damage(), "{error}")).ok()
}

/// One step of the repair. The peer answers for one half of the keys, as the replica of a shard.
pub fn repair_step<K: Kv>(store: &mut Store<K>, peer: Option<&Store<MemoryKv>>) -> bool {
    store.review_damage().unwrap();
    let question = match unless_damaged(store.repair_step(&[Span::ALL])) {
        Some(RepairStep::Ask(question)) => question,
        step => return step != Some(RepairStep::Idle),
    };
    let middle = Bytes::from("k12");
    let halves = [Span { start: Bytes::new(), end: Some(middle.clone()) }, Span { start: middle, end: None }];
    for half in halves {
        if let Some(RepairAnswer::Found(answer)) = peer.map(|it| it.view().answer_repair(&question, &[half]))
            && unless_damaged(store.take_repair(&question, &answer)) != Some(false)
        {
            return true;
        }
    }
    if peer.is_some() {
        unless_damaged(store.postpone_refused_repair());
    } else {
        store.postpone_repair();
    }
    true
}

/// Repairs and sweeps until no damage is known.
pub fn repair<K: Kv>(store: &mut Store<K>, peer: &mut Store<MemoryKv>) {
    sweep(peer, 100);
    for round in 0..2_000 {
        if !repair_step(store, Some(peer)) {
            if !store.is_damaged() {
                return;
            }
            // The peer may have compacted a version that a range tombstone hides here.
            store.set_tolerance(if round < 1_000 { Tolerance::Strict } else { Tolerance::Lenient });
            unless_damaged(store.compact_step(100));
            store.set_tolerance(Tolerance::Strict);
            store.retry_repairs(true);
        }
    }
    panic!("expected a repair, found {:?}", store.damage());
}

/// Compares all that can be read. Returns whether all could be.
pub fn compare(found: &View<impl Reader>, sound: &View<impl Reader>, random: &mut Random) -> bool {
    fn same<T: PartialEq + std::fmt::Debug>(
        found: Result<T, StoreError>,
        sound: Result<T, StoreError>,
        what: &str,
    ) -> bool {
        let is_read = !found.as_ref().is_err_and(StoreError::is_fatal);
        assert!(!is_read || found == sound, "{what}: expected {sound:?}, found {found:?}");
        assert!(found.err().is_none_or(|error| is_read || error.is_damage()), "{what} fails without damage");
        is_read
    }
    let mut is_whole = same(found.hash_content(), sound.hash_content(), "the hash");
    for revision in sound.compacted().max(1)..=sound.revision() {
        let range = if random.one_in(2) { KeyRange::all() } else { KeyRange::key(key(random)) };
        let request = RangeRequest { revision, count_only: random.one_in(4), ..reading(range) };
        is_whole &= same(found.range(&request), sound.range(&request), &format!("{request:?}"));
    }
    // Other members may ask for the history that the sweep has left.
    for from in found.oldest_revision(&Span::ALL).into_iter().chain([sound.compacted()]) {
        let (all, from) = ([Span::ALL], EventCursor::at(from));
        let page = found.event_page(&all, &from, sound.revision(), true, usize::MAX);
        assert!(page.as_ref().err().is_none_or(|it| !it.is_fatal() || it.is_damage()), "{from:?}: {page:?}");
        if let Ok(page) = found.event_page(&all, &from, sound.revision(), false, usize::MAX) {
            let whole = sound.event_page(&all, &from, page.next.revision - 1, false, usize::MAX).unwrap();
            assert_eq!(page.events, whole.events, "{from:?}");
        }
    }
    (1..=LEASES).fold(is_whole, |is_whole, id| {
        same(found.lease_keys(id), sound.lease_keys(id), "a lease") && is_whole
    })
}

/// `harm` damages the engine, `scrub` finds all damage, and `restart` crashes the engine.
fn run<K: Kv>(
    seed: u64,
    (engine, value_bytes, entries): (K, u64, usize),
    mut harm: impl FnMut(&mut Store<K>, &mut Random),
    scrub: impl Fn(&K),
    restart: impl Fn(K) -> K,
) -> u64 {
    let (mut random, mut log, mut restored) = (Random::new(seed), Vec::<Operation>::new(), 0);
    let (mut store, mut sound, mut peer) = (open(engine), open(MemoryKv::new()), open(MemoryKv::new()));
    sound.hold_sweep("test", Some(0));
    for index in 0..entries {
        while log.len() <= index + (seed % 4) as usize {
            log.push(operation(&mut random, peer.revision(), value_bytes));
            peer.hold_sweep(
                "test",
                (!seed.is_multiple_of(4))
                    .then_some(store.view().oldest_revision(&Span::ALL).unwrap_or(0) - 1),
            );
            apply(&mut peer, &log[log.len() - 1]);
            peer.compact_step(random.below(20) as usize).unwrap();
        }
        let applied = loop {
            match unless_damaged(store.apply(index as u64 + 1, &log[index], Events::Collect)) {
                Some(applied) => break applied,
                None => {
                    store.flush().unwrap();
                    // An entry waits only for what it needs, but the peer is at hand.
                    repair(&mut store, &mut peer);
                }
            }
        };
        store.flush().unwrap();
        assert_eq!(applied, apply(&mut sound, &log[index]), "seed {seed}, entry {index}");
        sweep(&mut sound, 100);
        match random.below(12) {
            0 | 1 => harm(&mut store, &mut random),
            2..5 => _ = unless_damaged(store.compact_step(1 + random.below(6) as usize)),
            5..9 => _ = repair_step(&mut store, Some(&peer)),
            // The peer does not answer for a while.
            11 if seed % 3 == 2 => (0..8).for_each(|_| _ = repair_step(&mut store, None)),
            9 => _ = compare(&store.view(), &sound.view(), &mut random),
            10 => {
                // Damage in the small spaces can be repaired only from memory.
                scrub(store.engine());
                store.review_damage().unwrap();
                store.persist().unwrap();
                restored += store.take_restored();
                let was_damaged = store.is_damaged();
                store = open(restart(store.into_engine()));
                assert_eq!(store.is_damaged(), was_damaged, "seed {seed}: a restart keeps the record");
            }
            _ => {}
        }
    }
    for _ in 0..2 {
        scrub(store.engine());
        repair(&mut store, &mut peer);
    }
    assert!(compare(&store.view(), &sound.view(), &mut random), "seed {seed}: some damage is left");
    sound.hold_sweep("test", None);
    sweep(&mut store, 100);
    sweep(&mut sound, 100);
    let history =
        |view: &View<_>| view.history(&KeyRange::all(), sound.compacted(), true, HistoryLimits::default());
    let found = store.view().history(&KeyRange::all(), sound.compacted(), true, HistoryLimits::default());
    assert!(found == history(&sound.view()), "seed {seed}: the events differ");
    // A count begins anew if its old snapshot has a damaged table.
    while unless_damaged(store.count_step(1_000)) != Some(Sweep::Done) {}
    assert_eq!(store.quota_bytes(), sound.quota_bytes(), "seed {seed}: the quota counts another size");
    restored + store.take_restored()
}

pub fn harm_in_memory(store: &mut Store<MemoryKv>, random: &mut Random) {
    let space = Space::ALL[if random.one_in(2) { random.below(3) } else { random.below(8) } as usize];
    let entries = store.engine().scan_heads(space, Span::ALL, Direction::Forward).map_while(Result::ok);
    let keys = Vec::from_iter(entries.map(|(key, _)| key));
    let at = random.below(keys.len() as u64 + 1) as usize;
    let start = keys.get(at).cloned().filter(|_| at > 0 || random.one_in(2)).unwrap_or_default();
    if random.one_in(2) || !store.engine_mut().damage_value(space, &start) {
        let end = keys.get(at + 1 + random.below(8) as usize).cloned();
        store.engine_mut().damage_block(space, Span { start, end });
    }
}

/// The seeds. `SYNOD_REPAIR_SEEDS=1000..5000` chooses others.
pub fn runs(usual: u64) -> impl Iterator<Item = u64> {
    let chosen = std::env::var("SYNOD_REPAIR_SEEDS").unwrap_or(format!("0..{usual}"));
    let (first, end) = chosen.split_once("..").expect("a range such as 1000..5000");
    (first.parse().unwrap()..end.parse().unwrap()).inspect(|seed| println!("seed {seed}"))
}

// Guarantee (damage): A store that has lost values and blocks of any space gives no wrong answer,
// and repairs itself from a peer while it applies the log.
#[test]
fn a_store_in_memory_is_repaired() {
    let restart = |mut engine: MemoryKv| {
        engine.crash(0);
        engine
    };
    let run = |seed| run(seed, (MemoryKv::new(), 8, 150), harm_in_memory, |it| _ = it.scrub(), restart);
    let restored: u64 = runs(150).map(run).sum();
    assert!(restored > 1_000, "expected many repairs, found {restored}");
}

pub fn open_on_disk(directory: &Path) -> FjallKv {
    let options = FjallOptions { layer_bytes: 64 << 10, cache_bytes: 0 };
    let engine = FjallKv::open_without_threads(directory, options).unwrap();
    engine.views().separate_values().unwrap();
    engine
}

/// The tables of the content, or the value files, of the live generation.
pub fn files(directory: &Path, are_tables: bool) -> Vec<PathBuf> {
    let current = fs::read_to_string(directory.join("CURRENT")).unwrap();
    let generation = directory.join(format!("generation-{}", current.split(' ').nth(1).unwrap()));
    let folder = generation.join(if are_tables { "keyspaces/1/tables" } else { "values" });
    let mut files = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().map(|it| it.unwrap().path()));
    files.sort();
    files
}

/// Flips a bit of a file, zeroes a part of it, cuts it or deletes it.
fn harm_file(path: &Path, kind: u64, random: &mut Random) {
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let (length, mut byte) = (file.metadata().unwrap().len(), [0]);
    let at = random.below(length.max(1));
    match kind {
        _ if length == 0 => {}
        0..4 => {
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[byte[0] ^ (1 << random.below(8))], at).unwrap();
        }
        4..8 => file.write_all_at(&vec![0; (length - at).min(1 + random.below(4_096)) as usize], at).unwrap(),
        8 => file.set_len(at).unwrap(),
        _ => fs::remove_file(path).unwrap(),
    }
}

// Guarantee (damage): Tables and value files that are flipped, zeroed, cut or deleted while the
// store is open are repaired from a peer.
#[test]
fn a_store_on_disk_is_repaired() {
    let run = |seed| {
        let directory = quick_directory();
        let harm = |store: &mut Store<FjallKv>, random: &mut Random| {
            store.persist().unwrap();
            store.engine().step(Job::Compact);
            let files = files(directory.path(), random.one_in(2));
            if !files.is_empty() {
                harm_file(&files[random.below(files.len() as u64) as usize], random.below(10), random);
            }
        };
        let scrub = |engine: &FjallKv| _ = engine.views().scrub(|_| true).unwrap();
        let restart = |engine| {
            drop(engine);
            open_on_disk(directory.path())
        };
        run(seed, (open_on_disk(directory.path()), 2_000, 200), harm, scrub, restart)
    };
    let restored: u64 = runs(4).map(run).sum();
    assert!(restored > 50, "expected many repairs, found {restored}");
}

// Guarantee (damage): One flipped bit in a block of a table is corrected without another copy.
#[test]
fn a_flipped_bit_in_a_table_is_corrected_in_place() {
    let (directory, mut random) = (quick_directory(), Random::new(1));
    let mut store = open(open_on_disk(directory.path()));
    for key in 0..100 {
        apply(&mut store, &Operation::Put(put(format!("k{key}"), random.bytes(100))));
    }
    store.persist().unwrap();
    let table = files(directory.path(), true).remove(0);
    let sound = fs::read(&table).unwrap();
    // The last bytes are the table of contents, which is no block.
    for at in (0..sound.len() - 300).step_by(701) {
        fs::write(&table, [&sound[..at], &[sound[at] ^ 4], &sound[at + 1..]].concat()).unwrap();
        assert_eq!(store.engine().views().scrub(|_| true).unwrap().damaged, 1);
        assert!(fs::read(&table).unwrap() == sound, "byte {at} of {}", sound.len());
        assert!(!store.review_damage().unwrap());
    }
}

/// Applies an operation as the only copy does.
pub fn apply_alone(store: &mut Store<MemoryKv>, operation: &Operation) -> Applied {
    for tolerance in [Tolerance::Strict, Tolerance::LastCopy, Tolerance::LastCopy, Tolerance::Refusing] {
        store.set_tolerance(tolerance);
        let applied = unless_damaged(store.apply(store.applied_index() + 1, operation, Events::Collect));
        store.set_tolerance(Tolerance::Strict);
        store.flush().unwrap();
        store.engine().scrub();
        while repair_step(store, None) {}
        if let Some(applied) = applied {
            return applied;
        }
    }
    panic!("expected the only copy to go on, found {:?} at {operation:?}", store.damage());
}

// Guarantee (damage): Without another copy, a damaged key can be overwritten or deleted, and then
// reads again. A salvage has all sound keys, and names the others.
#[test]
fn the_only_copy_goes_on_and_can_be_salvaged() {
    for seed in runs(150) {
        let (mut random, mut store) = (Random::new(seed), open(MemoryKv::new()));
        for _ in 0..100 {
            let operation = operation(&mut random, store.revision(), 8);
            apply_alone(&mut store, &operation);
            store.set_tolerance(Tolerance::LastCopy);
            unless_damaged(store.compact_step(3));
            store.set_tolerance(Tolerance::Strict);
            if random.one_in(15) {
                harm_in_memory(&mut store, &mut random);
            }
        }
        apply_alone(&mut store, &Operation::Put(put("last", "v")));
        store.set_tolerance(Tolerance::LastCopy);
        sweep(&mut store, 100);
        let get = |view: &View<_>, key: &Bytes| view.range(&reading(KeyRange::key(key.clone())));
        let (salvaged, left_out) = store.view().salvage(MemoryKv::new()).unwrap();
        let (view, salvaged) = (store.view(), salvaged.view());
        salvaged.hash().expect("it is sound");
        for key in (0..KEYS).map(|key| Bytes::from(format!("k{key:02}"))) {
            match get(&view, &key) {
                Ok(found) => assert_eq!(get(&salvaged, &key), Ok(found), "seed {seed}"),
                Err(error) => {
                    assert!(error.is_damage() && error.to_string().contains("\""), "{error}");
                    let is_saved = get(&salvaged, &key).unwrap().count == 1;
                    let name = format!("of \"{}\"", key.escape_ascii());
                    let is_named =
                        left_out.iter().any(|part| part.ends_with(&name) || part.starts_with("some of"));
                    assert!(is_saved || is_named, "seed {seed}: nothing is said of {key:?}");
                    let delete = DeleteRequest { range: KeyRange::key(key.clone()), prev_kv: false };
                    let is_put = random.one_in(2);
                    let cure = if is_put {
                        Operation::Put(put(key.clone(), "new"))
                    } else {
                        Operation::Delete(delete)
                    };
                    apply_alone(&mut store, &cure).outcome.unwrap();
                    assert_eq!(
                        get(&store.view(), &key).unwrap().kvs.len(),
                        usize::from(is_put),
                        "seed {seed}"
                    );
                }
            }
        }
        apply_alone(&mut store, &delete_all()).outcome.unwrap();
        for _ in 0..2 {
            let revision = apply_alone(&mut store, &Operation::Put(put("k00", "v"))).revision;
            apply_alone(&mut store, &Operation::Compact { revision }).outcome.unwrap();
            sweep(&mut store, 100);
        }
        store.retry_repairs(false);
        while repair_step(&mut store, None) {}
        assert!(
            !store.is_damaged(),
            "seed {seed}: deleting and compacting ends it, found {:?}",
            store.damage()
        );
    }
}

/// A store with the keys `a`, `b` and `c`, whose cache is empty.
fn with_three_keys() -> Store<MemoryKv> {
    let mut store = open(MemoryKv::new());
    apply(&mut store, &Operation::Put(put("a", "first")));
    apply(&mut store, &Operation::Put(put("b", "second")));
    apply(&mut store, &Operation::Put(put("c", "third")));
    open(store.into_engine())
}

fn damage_value(store: &mut Store<MemoryKv>, key: &'static str) {
    assert!(store.engine_mut().damage_value(Space::Current, &key.into()));
}

// Guarantee (damage): An entry goes on without a previous value only after the other members have
// been asked for that value.
#[test]
fn a_deletion_gives_up_no_value_that_nobody_was_asked_for() {
    let mut peer = with_three_keys();
    damage_value(&mut peer, "a");
    let mut store = with_three_keys();
    damage_value(&mut store, "a");
    damage_value(&mut store, "b");
    let delete = DeleteRequest { range: KeyRange { key: "a".into(), end: "c".into() }, prev_kv: false };
    let delete = Operation::Delete(delete);
    let mut attempts = [Tolerance::Strict, Tolerance::Lenient, Tolerance::Lenient].into_iter();
    let applied = loop {
        store.set_tolerance(attempts.next().expect("the deletion goes on without the first value"));
        if let Some(applied) = unless_damaged(store.apply(4, &delete, Events::Collect)) {
            break applied;
        }
        store.set_tolerance(Tolerance::Strict);
        while repair_step(&mut store, Some(&peer)) {}
    };
    let previous = applied.events.into_iter().map(|event| event.prev_kv.map(|it| it.value));
    assert_eq!(Vec::from_iter(previous), [None, Some("second".into())]);
    store.flush().unwrap();
    let mut sound = with_three_keys();
    apply(&mut sound, &delete);
    let counts = |store: &Store<MemoryKv>| {
        Vec::from_iter(store.engine().scan(Space::Count, Span::ALL, Direction::Forward))
    };
    assert_eq!(counts(&store), counts(&sound), "an attempt that fails counts no deletion");
}

#[test]
fn a_value_that_is_found_during_a_question_is_asked_for_in_the_same_round() {
    let mut peer = with_three_keys();
    damage_value(&mut peer, "b");
    let mut store = with_three_keys();
    damage_value(&mut store, "b");
    store.engine().scrub();
    store.review_damage().unwrap();
    assert!(matches!(store.repair_step(&[Span::ALL]), Ok(RepairStep::Ask(_))));
    damage_value(&mut store, "a");
    store.engine().scrub();
    while repair_step(&mut store, Some(&peer)) {}
    assert_eq!(store.view().range(&reading(KeyRange::key("a"))).unwrap().kvs[0].value, "first");
}

// Guarantee (damage): A member that has dropped a shard gives up none of its keys, and ends no
// watch of them.
#[test]
fn a_postponed_gap_ends_with_the_keys_that_it_is_about() {
    let mut store = with_three_keys();
    store.engine_mut().damage_block(Space::Current, Span::ALL);
    store.engine().scrub();
    while repair_step(&mut store, None) {}
    assert!(store.damage().newest > 0);
    while store.repair_step(&[]).unwrap() != RepairStep::Idle {}
    assert_eq!(store.damage().newest, 0);
}

#[test]
fn a_page_that_ends_before_lost_milestones_fails() {
    let mut store = open(MemoryKv::new());
    let write = |key: &'static str| Operation::Put(put(key, "v"));
    let delete = || Operation::Delete(DeleteRequest { range: KeyRange::key("a"), prev_kv: false });
    // At revision 5 the key exists, and only the milestone of its second deletion leads there.
    for operation in [write("a"), delete(), write("a"), write("b"), delete()] {
        apply(&mut store, &operation);
    }
    store.flush().unwrap();
    let (last, _) =
        store.engine().scan(Space::Milestone, Span::ALL, Direction::Backward).next().unwrap().unwrap();
    store.engine_mut().damage_block(Space::Milestone, Span { start: last, end: None });
    let page = store.view().copy_page(&Span::ALL, &CopyCursor::new(5), 6, 1);
    assert!(page.as_ref().is_err_and(StoreError::is_damage), "{page:?}");
}

#[test]
fn a_store_that_has_lost_its_list_of_gaps_opens_only_for_a_salvage() {
    let mut store = open(MemoryKv::new());
    ["a", "b"].into_iter().for_each(|key| drop(apply(&mut store, &Operation::Put(put(key, "v")))));
    store.flush().unwrap();
    let keys = |engine: &MemoryKv| {
        Vec::from_iter(engine.scan(Space::Meta, Span::ALL, Direction::Forward).map(|entry| entry.unwrap().0))
    };
    let before = keys(store.engine());
    store.engine_mut().damage_block(Space::Current, Span::prefix(Bytes::from("b")));
    assert!(store.view().range(&reading(KeyRange::all())).is_err());
    store.review_damage().unwrap();
    let (mut engine, mut batch) = (store.into_engine(), Batch::default());
    for key in keys(&engine).into_iter().filter(|key| !before.contains(key)) {
        batch.push(Space::Meta, key, None);
    }
    engine.write(batch).unwrap();
    assert!(Store::open(engine.clone()).is_err(), "lost keys would look absent");
    let store = Store::open_remains(engine).unwrap();
    assert_eq!(store.view().range(&reading(KeyRange::key("a"))).unwrap().count, 1);
}

#[test]
fn lost_keys_of_a_compacted_deletion_leave_no_attachment_and_no_silent_hole() {
    let (mut store, mut peer) = (open(MemoryKv::new()), open(MemoryKv::new()));
    let puts = ["a", "b", "c", "d", "e"].map(|key| Operation::Put(PutRequest { lease: 1, ..put(key, "v") }));
    let (deleted_at, later) = (7, Operation::Put(put("z", "v")));
    let rest = [crate::common::delete_all(), later, Operation::Compact { revision: deleted_at + 1 }];
    for operation in [Operation::LeaseGrant { id: 1, ttl_seconds: 9 }].iter().chain(&puts).chain(&rest) {
        apply(&mut store, operation);
        apply(&mut peer, operation);
    }
    sweep(&mut peer, 100);
    store.engine_mut().damage_block(Space::Current, Span::prefix(Bytes::from("b")));
    store.engine().scrub();
    store.hold_sweep("test", Some(0));
    while repair_step(&mut store, Some(&peer)) {}
    sweep(&mut store, 100);
    assert_eq!(store.lease_keys(1), Ok(Vec::new()));
    let page =
        store.view().event_page(&[Span::ALL], &EventCursor::at(deleted_at), deleted_at, false, 1 << 20);
    assert!(page.is_err(), "one deletion is unknown: {page:?}");
    let page = store.view().copy_page(&Span::ALL, &CopyCursor::new(deleted_at - 1), deleted_at - 1, 1 << 20);
    assert!(page.is_err(), "one key is unknown: {page:?}");
    let oldest = store.view().oldest_revision(&Span::prefix(Bytes::from("d"))).unwrap();
    assert!(oldest < deleted_at, "another damaged member may need the history of the sound keys");
    assert!(store.damage().awaits_sweep && store.damage().awaits_hold);
    store.hold_sweep("test", None);
    assert!(!store.damage().awaits_hold);
    repair(&mut store, &mut peer);
}

#[test]
fn restored_keys_count_for_the_quota_after_a_restart() {
    let (mut store, mut peer) = (open(MemoryKv::new()), open(MemoryKv::new()));
    for store in [&mut store, &mut peer] {
        ["a", "b", "c"].into_iter().for_each(|key| drop(apply(store, &Operation::Put(put(key, "v")))));
        apply(store, &Operation::Compact { revision: 4 });
        sweep(store, 100);
    }
    store.engine_mut().damage_block(Space::Current, Span::prefix(Bytes::from("a")));
    store.engine().scrub();
    store.review_damage().unwrap();
    while store.count_step(100).unwrap() == Sweep::Unfinished {}
    assert!(store.quota_bytes() < peer.quota_bytes());
    while store.is_damaged() {
        assert!(repair_step(&mut store, Some(&peer)));
    }
    assert_eq!(open(store.into_engine()).quota_bytes(), peer.quota_bytes());
}

// Guarantee (damage): A lost range has no keys of the shards that only other members hold.
#[test]
fn a_gap_keeps_only_the_keys_that_the_store_holds() {
    let mut store = open(MemoryKv::new());
    apply(&mut store, &Operation::Put(put("a", "v")));
    store.engine_mut().damage_block(Space::Current, Span::ALL);
    store.engine().scrub();
    store.review_damage().unwrap();
    let span = |start: &'static str, end: &'static str| Span { start: start.into(), end: Some(end.into()) };
    let held = [span("a", "c"), span("f", "h")];
    loop {
        match store.repair_step(&held).unwrap() {
            RepairStep::Idle => break,
            RepairStep::Ask(_) => store.postpone_repair(),
            _ => {}
        }
    }
    assert_eq!(store.only_lost_keys(), Some(held.to_vec()));
}

/// A store that has swept past a lost block of its changes, and a sound one.
fn with_an_orphan() -> [Store<MemoryKv>; 2] {
    let mut store = open(MemoryKv::new());
    let mut peer = open(MemoryKv::new());
    for store in [&mut store, &mut peer] {
        for _ in 0..8 {
            apply(store, &Operation::Put(put("a", "v")));
        }
        apply(store, &Operation::Compact { revision: 9 });
    }
    let changes = store.engine().scan(Space::Log, Span::ALL, Direction::Forward);
    let keys = Vec::from_iter(changes.map(|entry| entry.unwrap().0));
    store.engine_mut().damage_block(Space::Log, Span { start: keys[3].clone(), end: Some(keys[5].clone()) });
    store.engine().scrub();
    store.review_damage().unwrap();
    sweep(&mut store, 100);
    sweep(&mut peer, 100);
    while store.count_step(100).unwrap() == Sweep::Unfinished {}
    assert!(store.quota_bytes() > peer.quota_bytes());
    [store, peer]
}

fn quota_bytes_after_repair(store: &mut Store<MemoryKv>, peer: &mut Store<MemoryKv>) -> u64 {
    repair(store, peer);
    while store.count_step(100).unwrap() == Sweep::Unfinished {}
    store.quota_bytes()
}

#[test]
fn a_repair_removes_the_compacted_versions_whose_successors_were_lost() {
    let [mut store, mut peer] = with_an_orphan();
    assert_eq!(quota_bytes_after_repair(&mut store, &mut peer), peer.quota_bytes());
}

// Guarantee (damage): While keys are missing, compactions still free all that they should, and a hold
// keeps its history.
#[test]
fn missing_keys_disturb_neither_the_sweep_nor_a_hold() {
    let [mut store, _] = with_an_orphan();
    let lost = Span { start: "a".into(), end: Some("b".into()) };
    store.engine_mut().damage_block(Space::Current, lost);
    store.engine().scrub();
    store.set_tolerance(Tolerance::LastCopy);
    let mut sizes = Vec::new();
    for _ in 0..4 {
        while repair_step(&mut store, None) {}
        let held = store.revision() + 4;
        for _ in 0..6 {
            apply(&mut store, &Operation::Put(put("z", "v")));
        }
        store.hold_sweep("test", Some(held));
        apply(&mut store, &Operation::Compact { revision: held + 2 });
        sweep(&mut store, 100);
        while repair_step(&mut store, None) {}
        assert_eq!(store.view().oldest_revision(&Span::ALL), Ok(held));
        store.hold_sweep("test", None);
        sweep(&mut store, 100);
        while store.count_step(100).unwrap() == Sweep::Unfinished {}
        sizes.push(store.quota_bytes());
    }
    assert_eq!(sizes, [sizes[0]; 4]);
}

#[test]
fn an_orphan_is_removed_when_its_lost_key_is_back() {
    let [mut store, mut peer] = with_an_orphan();
    store.engine_mut().damage_block(Space::Current, Span::ALL);
    store.engine().scrub();
    while repair_step(&mut store, None) {}
    assert_eq!(quota_bytes_after_repair(&mut store, &mut peer), peer.quota_bytes());
}
