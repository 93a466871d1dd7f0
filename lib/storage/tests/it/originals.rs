//! Files of a store cannot be read for a while, and nobody else has a copy. When they are back, so
//! are the keys, and nothing that was written meanwhile is undone.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use synod_storage::{
    kv::{CheckedStore, Direction, FjallKv, Job, Kv, MemoryKv, Reader as _, Remains, Space, Span},
    mvcc::*,
};
use tempfile::TempDir;

use crate::{
    common::{Random, apply, delete_all, put, quick_directory, reading, sweep},
    repair::{compare, files, open, open_on_disk, operation, repair_step, runs, unless_damaged},
};

/// The only copy of a store.
struct Member {
    directory: TempDir,
    /// `None` only during a restart.
    store: Option<Store<FjallKv>>,
    /// The files that cannot be read now, with their content.
    hidden: Vec<(PathBuf, Vec<u8>)>,
}

impl Member {
    fn new() -> Self {
        let directory = quick_directory();
        Self { store: Some(open(open_on_disk(directory.path()))), directory, hidden: Vec::new() }
    }

    /// A member with so many keys in one table, and without history.
    fn with_keys(keys: u64, value_bytes: u64) -> Self {
        let mut member = Self::new();
        for number in 0..keys {
            member.apply(&Operation::Put(put(key(number), value(number, value_bytes))));
        }
        member.compact();
        member.store().engine().views().defragment().unwrap();
        member
    }

    fn store(&mut self) -> &mut Store<FjallKv> {
        self.store.as_mut().unwrap()
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn restart(&mut self) {
        self.store().persist().unwrap();
        self.store = None;
        self.store = Some(open(open_on_disk(self.path())));
    }

    /// Moves a file away, and lets the store find that out.
    fn hide(&mut self, file: &Path) {
        self.hidden.push((file.to_owned(), fs::read(file).unwrap()));
        fs::remove_file(file).unwrap();
        self.notice();
    }

    fn hide_all(&mut self, are_tables: bool) {
        self.store().persist().unwrap();
        for file in files(self.path(), are_tables) {
            self.hidden.push((file.clone(), fs::read(&file).unwrap()));
            fs::remove_file(file).unwrap();
        }
        self.notice();
    }

    fn notice(&mut self) {
        self.store().engine().views().scrub(|_| true).unwrap();
        self.repair();
    }

    /// Puts the files back where they were, unless the store has given that place up.
    fn put_back(&mut self) {
        for (file, content) in std::mem::take(&mut self.hidden) {
            if file.parent().unwrap().exists() {
                fs::write(file, content).unwrap();
            }
        }
    }

    fn repair(&mut self) {
        self.store().retry_repairs(false);
        while repair_step(self.store(), None) {}
    }

    /// Applies an operation as the replica of the only copy does.
    fn apply(&mut self, operation: &Operation) -> Applied {
        for tolerance in [Tolerance::Strict, Tolerance::LastCopy, Tolerance::LastCopy, Tolerance::Refusing] {
            let store = self.store();
            store.set_tolerance(tolerance);
            let applied = unless_damaged(store.apply(store.applied_index() + 1, operation, Events::Collect));
            store.set_tolerance(Tolerance::Strict);
            store.flush().unwrap();
            if let Some(applied) = applied {
                return applied;
            }
            while repair_step(store, None) {}
        }
        panic!("expected the only copy to go on at {operation:?}");
    }

    fn compact(&mut self) {
        for _ in 0..2 {
            let revision = self.apply(&Operation::Put(put("mark", "v"))).revision;
            self.apply(&Operation::Compact { revision }).outcome.unwrap();
            let store = self.store();
            store.set_tolerance(if store.is_damaged() { Tolerance::LastCopy } else { Tolerance::Strict });
            sweep(store, 100);
            store.set_tolerance(Tolerance::Strict);
            self.repair();
        }
    }

    fn get(&mut self, key: &Bytes) -> Option<Option<Bytes>> {
        let found = unless_damaged(self.store().view().range(&reading(KeyRange::key(key.clone()))))?;
        Some(found.kvs.into_iter().next().map(|found| found.value))
    }

    /// The number of generations, after the flusher has done its work.
    fn generations(&mut self) -> usize {
        (0..3).for_each(|_| self.store().engine().step(Job::Flush));
        let entries = fs::read_dir(self.path()).unwrap();
        entries.filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
    }
}

fn key(number: u64) -> Bytes {
    format!("k{number:04}").into()
}

fn value(number: u64, bytes: u64) -> Bytes {
    Random::new(number).bytes(bytes)
}

fn delete(key: Bytes) -> Operation {
    Operation::Delete(DeleteRequest { range: KeyRange::key(key), prev_kv: false })
}

// Guarantee (damage): A table that cannot be read is kept, also across restarts. When it can be
// read again its keys are back, and then its room.
#[test]
fn keys_come_back_with_their_table() {
    for value_bytes in [50, 600] {
        let mut member = Member::with_keys(300, value_bytes);
        member.hide_all(true);
        assert_eq!(member.get(&key(7)), None);
        // Neither a merge nor the collector may take what only the original points to.
        member.store().engine().views().defragment().unwrap();
        member.restart();
        member.repair();
        assert_eq!((member.get(&key(7)), member.generations()), (None, 2));
        member.put_back();
        member.repair();
        assert!(!member.store().is_damaged(), "{:?}", member.store().damage());
        assert_eq!(member.generations(), 1);
        member.restart();
        for number in 0..300 {
            assert_eq!(member.get(&key(number)), Some(Some(value(number, value_bytes))));
        }
    }
}

// Guarantee (damage): An original brings back no key that was deleted while it could not be read.
/// These deletions are more than the gaps can record.
#[test]
fn each_deletion_outlasts_the_return_of_a_table() {
    const KEYS: u64 = 2_400;
    let mut member = Member::with_keys(KEYS, 8);
    member.hide_all(true);
    member.store().set_tolerance(Tolerance::LastCopy);
    for number in (0..KEYS).step_by(2) {
        apply(member.store(), &delete(key(number))).outcome.unwrap();
    }
    member.store().set_tolerance(Tolerance::Strict);
    member.restart();
    member.put_back();
    member.repair();
    for number in 0..KEYS {
        assert_eq!(member.get(&key(number)), Some((number % 2 == 1).then(|| value(number, 8))), "{number}");
    }
    assert!(member.store().damage().awaits_compaction);
    member.compact();
    assert!(!member.store().is_damaged());
}

// Guarantee (damage): A key whose lease has ended stays deleted, also if the lease's id is used
// again.
#[test]
fn a_new_lease_with_an_old_id_gets_no_keys_from_an_original() {
    let mut member = Member::with_keys(10, 8);
    for id in [1, 2] {
        member.apply(&Operation::LeaseGrant { id, ttl_seconds: 9 });
        member.apply(&Operation::Put(PutRequest { lease: id, ..put(key(id as u64), "leased") }));
    }
    member.hide_all(true);
    member.apply(&Operation::LeaseRevoke { id: 1 }).outcome.unwrap();
    member.apply(&Operation::LeaseGrant { id: 1, ttl_seconds: 9 }).outcome.unwrap();
    member.restart();
    member.put_back();
    member.repair();
    assert_eq!(member.get(&key(1)), Some(None));
    assert_eq!(member.get(&key(2)), Some(Some("leased".into())));
}

// Guarantee (damage): A key that comes back during its deletion gets its event, and leaves its
// lease, also if that has ended meanwhile.
#[test]
fn a_deletion_that_is_under_way_ends_as_at_a_sound_store() {
    let mut store = open(MemoryKv::new());
    let mut sound = open(MemoryKv::new());
    for one in [&mut store, &mut sound] {
        apply(one, &Operation::LeaseGrant { id: 1, ttl_seconds: 9 });
        for number in 0..10 {
            apply(one, &Operation::Put(PutRequest { lease: 1, ..put(key(number), "leased") }));
        }
        apply(one, &delete_all());
        apply(one, &Operation::LeaseRevoke { id: 1 }).outcome.unwrap();
        one.flush().unwrap();
        assert!(one.has_range_tombstones());
    }
    store.engine_mut().make_unreadable(Space::Current, Span::ALL);
    store.engine().scrub();
    while repair_step(&mut store, None) {}
    store.engine_mut().end_read_errors();
    repair_without_peer(&mut store);
    sweep(&mut store, 100);
    sweep(&mut sound, 100);
    assert!(compare(&store.view(), &sound.view(), &mut Random::new(1)));
}

#[test]
fn a_change_takes_its_key_from_an_original_before_it_gives_it_up() {
    let mut member = Member::with_keys(10, 8);
    member.hide_all(true);
    member.put_back();
    let request = PutRequest { prev_kv: true, ..put(key(3), "new") };
    let Ok(Outcome::Put(response)) = member.apply(&Operation::Put(request)).outcome else { panic!() };
    assert_eq!(response.prev_kv.unwrap().value, value(3, 8));
}

#[test]
fn a_block_that_stays_bad_costs_only_its_own_keys() {
    let mut member = Member::with_keys(600, 50);
    member.hide_all(true);
    let lost = value(300, 50);
    for (_, content) in &mut member.hidden {
        if let Some(at) = content.windows(50).rposition(|bytes| *bytes == lost) {
            content[at..at + 50].fill(0);
        }
    }
    member.put_back();
    member.repair();
    let missing = Vec::from_iter((0..600).filter(|number| member.get(&key(*number)).is_none()));
    assert!(missing.contains(&300) && missing.len() < 100, "{missing:?}");
    assert_eq!(member.generations(), 2);
}

// Guarantee (damage): The room of an original comes back when its keys are given up.
#[test]
fn deleting_the_lost_keys_releases_the_original() {
    let mut member = Member::with_keys(300, 50);
    member.hide_all(true);
    member.apply(&delete_all());
    member.compact();
    assert!(!member.store().is_damaged(), "{:?}", member.store().damage());
    assert_eq!(member.generations(), 1);
}

// Guarantee (damage): A value file that cannot be read for a while loses no value, not even one of
// the history, and not if a table is replaced meanwhile.
#[test]
fn values_come_back_with_their_file() {
    for replaces_table in [false, true] {
        let mut member = Member::with_keys(50, 600);
        let before = member.store().revision();
        member.apply(&Operation::Put(put(key(1), "new")));
        member.hide_all(false);
        if replaces_table {
            // Two wrong bits in the trailer lose no entry.
            let table = files(member.path(), true).remove(0);
            let mut content = fs::read(&table).unwrap();
            *content.last_mut().unwrap() ^= 3;
            fs::write(table, content).unwrap();
            member.notice();
        }
        member.store().engine().views().defragment().unwrap();
        member.restart();
        member.notice();
        assert_eq!(member.get(&key(7)), None);
        member.put_back();
        member.repair();
        assert!(!member.store().is_damaged(), "{:?}", member.store().damage());
        let past = RangeRequest { revision: before, ..reading(KeyRange::all()) };
        let past = member.store().view().range(&past).unwrap().kvs;
        assert!((0..50).all(|number| past[number as usize].value == value(number, 600)));
        member.store().engine().views().defragment().unwrap();
        assert_eq!(member.generations(), 1);
    }
}

// Guarantee (damage): A value that is overwritten or deleted while its file cannot be read comes
// back as history.
#[test]
fn a_superseded_value_comes_back_with_its_file() {
    let mut member = Member::with_keys(50, 600);
    let before = member.store().revision();
    member.hide_all(false);
    member.apply(&Operation::Put(put(key(1), "new")));
    member.apply(&delete(key(2)));
    member.restart();
    member.notice();
    (3..50).for_each(|number| _ = member.apply(&Operation::Put(put(key(number), "new"))));
    member.store().engine().views().defragment().unwrap();
    assert_eq!(member.store().engine().originals(), 1);
    member.put_back();
    member.repair();
    assert!(!member.store().is_damaged(), "{:?}", member.store().damage());
    let past = RangeRequest { revision: before, ..reading(KeyRange::all()) };
    let past = member.store().view().range(&past).unwrap().kvs;
    assert!((0..50).all(|number| past[number as usize].value == value(number, 600)));
    assert_eq!(member.get(&key(1)), Some(Some("new".into())));
    assert_eq!(member.get(&key(2)), Some(None));
    assert_eq!(member.generations(), 1);
}

// Guarantee (damage): An unreadable value is not superseded while its original cannot be made.
#[test]
fn a_failed_original_gives_up_no_value() {
    let mut member = Member::with_keys(50, 600);
    // That empties the cache of values.
    member.restart();
    member.hide_all(false);
    let values = std::mem::take(&mut member.hidden);
    let table = files(member.path(), true).remove(0);
    for entry in fs::read_dir(table.ancestors().nth(2).unwrap()).unwrap() {
        let manifest = entry.unwrap().path();
        if manifest.is_file() {
            member.hidden.push((manifest.clone(), fs::read(&manifest).unwrap()));
            fs::write(manifest, "").unwrap();
        }
    }
    let change = Operation::Put(put(key(1), "new"));
    for _ in 0..3 {
        let store = member.store();
        store.set_tolerance(Tolerance::LastCopy);
        assert!(unless_damaged(store.apply(store.applied_index() + 1, &change, Events::Collect)).is_none());
        // The replica refuses the entry unless this is news.
        assert!(store.review_damage().unwrap());
    }
    assert_eq!(member.store().engine().originals(), 0);
    assert!(member.store().damage().lacks_original);
    member.put_back();
    member.notice();
    member.apply(&change);
    assert!(!member.store().damage().lacks_original);
    assert_eq!(member.store().engine().originals(), 1);
    member.hidden = values;
    member.put_back();
    member.repair();
    assert!(!member.store().is_damaged(), "{:?}", member.store().damage());
}

// Guarantee (damage): The first damaged value of a file has all its values checked.
#[test]
fn one_failed_read_finds_all_values_of_a_lost_file() {
    let mut member = Member::with_keys(50, 600);
    files(member.path(), false).iter().for_each(|file| fs::remove_file(file).unwrap());
    member.restart();
    assert_eq!(member.get(&key(7)), None);
    member.store().review_damage().unwrap();
    assert_eq!(member.store().damage().newest, 50);
}

// Guarantee (damage): A salvage reads the originals too.
#[test]
fn a_salvage_has_the_keys_of_an_original() {
    let mut member = Member::with_keys(300, 600);
    member.hide_all(true);
    member.store = None;
    member.put_back();
    let scratch = quick_directory();
    let mut store =
        Store::open_remains(Remains::open(member.path(), scratch.path(), true).unwrap().engine).unwrap();
    store.repair_alone().unwrap();
    let (salvaged, left_out) = store.view().salvage(MemoryKv::new()).unwrap();
    assert_eq!(
        (salvaged.view().range(&reading(KeyRange::all())).unwrap().count, left_out),
        (301, Vec::new())
    );
}

// Guarantee (recovery): An old `CURRENT` does not make an original the live store.
#[test]
fn a_lost_write_of_current_loses_nothing() {
    for originals in [1, 2] {
        let mut member = Member::with_keys(10, 8);
        let current = member.path().join("CURRENT");
        let old = fs::read(&current).unwrap();
        for number in 0..originals {
            member.hide_all(true);
            member.apply(&Operation::Put(put(format!("later {number}"), "v")));
        }
        member.store().persist().unwrap();
        assert_eq!(member.generations(), originals + 1);
        member.store = None;
        member.put_back();
        fs::write(current, old).unwrap();
        let checked = CheckedStore::of(member.path()).unwrap();
        member.store = Some(open(checked.open(Default::default()).unwrap()));
        let newest = format!("later {}", originals - 1);
        assert_eq!(member.get(&newest.into()), Some(Some("v".into())), "{originals} originals");
    }
}

// Guarantee (damage): Earlier versions, which would remove an original, refuse a store only while
// it has one.
#[test]
fn a_store_has_a_later_format_while_it_has_an_original() {
    let mut member = Member::with_keys(10, 8);
    let current = member.path().join("CURRENT");
    let has_format = |format: &str| fs::read_to_string(&current).unwrap().contains(format);
    member.hide_all(true);
    assert!(has_format("format 5,"));
    member.restart();
    assert!(has_format("format 5,") && member.store().engine().views().separates_values());
    let before_release = fs::read(&current).unwrap();
    member.put_back();
    member.repair();
    assert_eq!(member.generations(), 1);
    assert!(has_format("format 4,"));
    // A crash may come between the removal of the original and the change of the format.
    fs::write(&current, before_release).unwrap();
    member.restart();
    assert!(has_format("format 4,"));
}

#[test]
fn a_replacement_that_fails_is_tried_again() {
    let mut member = Member::with_keys(300, 50);
    let tree = files(member.path(), true)[0].ancestors().nth(2).unwrap().to_owned();
    let small = ["current", "spare"].map(|name| (tree.join(name), fs::read(tree.join(name)).unwrap()));
    small.iter().for_each(|(file, _)| fs::remove_file(file).unwrap());
    member.hide_all(true);
    assert!(member.store().damage().has_bad_blocks && member.generations() == 1);
    small.iter().for_each(|(file, content)| fs::write(file, content).unwrap());
    member.repair();
    assert!(!member.store().damage().has_bad_blocks && member.generations() == 2);
    member.put_back();
    member.repair();
    assert_eq!(member.get(&key(7)), Some(Some(value(7, 50))));
}

/// Hides a file of the live generation, after a flush and a step of the compactor.
fn hide_any(member: &mut Member, random: &mut Random) {
    member.store().persist().unwrap();
    member.store().engine().step(Job::Compact);
    let files = files(member.path(), !random.one_in(4));
    if !files.is_empty() {
        member.hide(&files[random.below(files.len() as u64) as usize]);
    }
}

/// Repairs and sweeps without a peer, until no damage is known.
fn repair_without_peer<K: Kv>(store: &mut Store<K>) {
    for _ in 0..100 {
        store.retry_repairs(false);
        while repair_step(store, None) {}
        if !store.is_damaged() {
            return;
        }
        unless_damaged(store.compact_step(100));
    }
    panic!("expected a repair, found {:?}", store.damage());
}

/// Applies entries as a member of a cluster whose peers have the same errors. It waits until they
/// pass, and must then be equal to a store that never had them.
fn wait_for_errors<T, K: Kv>(
    seed: u64,
    mut member: T,
    store_of: fn(&mut T) -> &mut Store<K>,
    harm: fn(&mut T, &mut Random),
    end_errors: fn(&mut T),
) {
    let mut random = Random::new(seed);
    let mut sound = open(MemoryKv::new());
    sound.hold_sweep("test", Some(0));
    for index in 1..150 {
        let operation = operation(&mut random, sound.revision(), 1_000);
        let applied = unless_damaged(store_of(&mut member).apply(index, &operation, Events::Collect));
        store_of(&mut member).flush().unwrap();
        let applied = applied.unwrap_or_else(|| {
            end_errors(&mut member);
            repair_without_peer(store_of(&mut member));
            store_of(&mut member).apply(index, &operation, Events::Collect).unwrap()
        });
        let store = store_of(&mut member);
        store.flush().unwrap();
        assert_eq!(applied, apply(&mut sound, &operation), "seed {seed}, entry {index}");
        sweep(&mut sound, 100);
        match random.below(12) {
            0 | 1 => harm(&mut member, &mut random),
            2..8 => _ = unless_damaged(store.compact_step(5)),
            _ => {}
        }
    }
    end_errors(&mut member);
    let store = store_of(&mut member);
    repair_without_peer(store);
    assert!(compare(&store.view(), &sound.view(), &mut random), "seed {seed}: damage is left");
}

// Guarantee (damage): A member whose peers have the same passing error ends up equal to a store
// that never had it, with its history.
#[test]
fn a_store_that_waits_for_its_files_is_as_if_nothing_had_happened() {
    for seed in runs(4) {
        let harm = |member: &mut Member, random: &mut Random| {
            // An original has no events of a large deletion that was under way.
            if member.store().has_range_tombstones() {
                return;
            }
            hide_any(member, random);
            if random.one_in(3) {
                member.restart();
            }
        };
        wait_for_errors(seed, Member::new(), Member::store, harm, Member::put_back);
    }
}

#[test]
fn the_same_holds_for_any_block() {
    let harm = |store: &mut Store<MemoryKv>, random: &mut Random| {
        let space = Space::ALL[random.below(6) as usize];
        // An original has no events of a large deletion that was under way, but it has the keys.
        let is_history = matches!(space, Space::Log | Space::Past | Space::Milestone);
        let space = if is_history && store.has_range_tombstones() { Space::Current } else { space };
        let entries = store.engine().scan_heads(space, Span::ALL, Direction::Forward);
        let keys = Vec::from_iter(entries.map(|entry| entry.unwrap().0));
        let first = random.below(keys.len() as u64 + 1) as usize;
        let end = keys.get(first + 1 + random.below(8) as usize).cloned();
        store
            .engine_mut()
            .make_unreadable(space, Span { start: keys.get(first).cloned().unwrap_or_default(), end });
        store.engine().scrub();
        while repair_step(store, None) {}
    };
    for seed in runs(150) {
        wait_for_errors(
            seed,
            open(MemoryKv::new()),
            |store| store,
            harm,
            |store| store.engine_mut().end_read_errors(),
        );
    }
}

// Guarantee (damage): The only copy takes puts and deletions while its files come and go, and in
// the end each key has the last value that was acknowledged.
#[test]
fn nothing_that_was_written_since_is_undone() {
    const KEYS: u64 = 40;
    for seed in runs(6) {
        let mut random = Random::new(seed);
        let mut member = Member::new();
        // The value and the lease of each key.
        let mut model: BTreeMap<Bytes, (Bytes, LeaseId)> = BTreeMap::new();
        let mut lease = 1;
        member.apply(&Operation::LeaseGrant { id: lease, ttl_seconds: 9 });
        for _ in 0..200 {
            let number = random.below(KEYS);
            match random.below(40) {
                0..3 => hide_any(&mut member, &mut random),
                3 => member.put_back(),
                4 => member.restart(),
                5 => member.compact(),
                6 => {
                    member.apply(&Operation::LeaseRevoke { id: lease }).outcome.unwrap();
                    model.retain(|_, (_, attached)| *attached != lease);
                    lease += 1;
                    member.apply(&Operation::LeaseGrant { id: lease, ttl_seconds: 9 });
                }
                7 => {
                    let range = KeyRange { key: key(number), end: key(number + 8) };
                    model.retain(|key, _| !range.span().contains(key));
                    member
                        .apply(&Operation::Delete(DeleteRequest { range, prev_kv: false }))
                        .outcome
                        .unwrap();
                }
                8..14 => {
                    member.apply(&delete(key(number))).outcome.unwrap();
                    model.remove(&key(number));
                }
                _ => {
                    let bytes = 1 + random.below(800);
                    let value = random.bytes(bytes);
                    let lease = if random.one_in(3) { lease } else { 0 };
                    member
                        .apply(&Operation::Put(PutRequest { lease, ..put(key(number), value.clone()) }))
                        .outcome
                        .unwrap();
                    model.insert(key(number), (value, lease));
                }
            }
            let expected = model.get(&key(number)).map(|(value, _)| value.clone());
            assert!(
                member.get(&key(number)).is_none_or(|found| found == expected),
                "seed {seed}, key {number}"
            );
        }
        member.put_back();
        member.notice();
        for key in (0..KEYS).map(key) {
            let expected = model.get(&key).map(|(value, _)| value.clone());
            assert!(
                member.get(&key) == Some(expected),
                "seed {seed}, {key:?}: {:?}",
                member.store().damage()
            );
        }
        member.compact();
        assert!(!member.store().is_damaged(), "seed {seed}: {:?}", member.store().damage());
        let all = member.store().view().range(&RangeRequest { count_only: true, ..reading(KeyRange::all()) });
        assert_eq!(all.unwrap().count, model.len() as i64 + 1, "seed {seed}");
        member.store().engine().views().defragment().unwrap();
        assert_eq!(member.generations(), 1, "seed {seed}");
    }
}
