//! Stores gain and lose spans while they apply a log, compact, fall behind and crash. Each span
//! that a store holds must be the same as in one store that applies everything.

use bytes::Bytes;
use synod_storage::{
    kv::{Direction, FjallKv, FjallOptions, Kv, MemoryKv, Reader, Space, Span},
    mvcc::*,
};

use super::operations::{LEASES, decide, division, is_shared, operation};
use crate::common::{Random, kept_size, quick_directory, reading, recount, sweep};

/// What a store has of a span.
#[derive(Clone, Debug, PartialEq)]
enum Holding {
    Absent,
    Copying(CopyCursor),
    Held,
    Clearing(ClearCursor),
}

/// An entry of the log. It has a decision if the keyspace is divided.
type LogEntry = (Operation, Option<Decision>);

struct Member<K> {
    store: Store<K>,
    holdings: Vec<Holding>,
}

fn open<K: Kv>(engine: K) -> Store<K> {
    let mut store = Store::open(engine).unwrap();
    store.set_range_tombstone_keys_min(2);
    store
}

fn apply_entry<K: Kv>(store: &mut Store<K>, (operation, decision): &LogEntry, spans: &[Span]) {
    let index = store.applied_index() + 1;
    match decision {
        Some(decision) => {
            drop(store.apply_parts(index, operation, Some(decision), spans, Events::Skip).unwrap())
        }
        None => drop(store.apply(index, operation, Events::Skip).unwrap()),
    }
    store.flush().unwrap();
}

impl<K: Kv> Member<K> {
    /// Opens a store, and reads its holdings from it.
    fn open(engine: K, spans: usize) -> Self {
        let store = open(engine);
        let holding = |at: usize| match store.meta(&[b'h', at as u8]).unwrap() {
            None => Holding::Held,
            Some(value) if value.is_empty() => Holding::Absent,
            Some(value) if value == "clearing" => Holding::Clearing(ClearCursor::default()),
            Some(value) => Holding::Copying(CopyCursor::decode(value).unwrap()),
        };
        Self { holdings: (0..spans).map(holding).collect(), store }
    }

    fn set(&mut self, at: usize, holding: Holding) {
        let value = match &holding {
            Holding::Held => None,
            Holding::Absent => Some(Bytes::new()),
            Holding::Clearing(_) => Some("clearing".into()),
            Holding::Copying(cursor) => Some(cursor.encode()),
        };
        self.store.set_meta(&[b'h', at as u8], value);
        self.holdings[at] = holding;
    }

    fn held(&self, spans: &[Span]) -> Vec<Span> {
        let held = spans.iter().zip(&self.holdings).filter(|(_, holding)| **holding == Holding::Held);
        held.map(|(span, _)| span.clone()).collect()
    }

    /// Skips the log up to the source's index. The held spans are stale then.
    fn install(&mut self, source: &View<impl Reader>) {
        let (stale, mut installer) = (self.store.revision(), self.store.begin_install().unwrap());
        while !installer.is_complete() {
            installer.accept(&source.shared_chunk(installer.cursor(), 40).unwrap().bytes).unwrap();
        }
        self.store.install_shared(installer, |name| name.starts_with(b"h")).unwrap();
        for at in 0..self.holdings.len() {
            if self.holdings[at] == Holding::Held {
                self.set(at, Holding::Copying(CopyCursor::after(stale)));
            }
        }
    }

    /// Takes one step towards holding a span. Returns whether a copy was completed.
    fn gain(&mut self, at: usize, span: &Span, source: &View<impl Reader>, size: usize) -> bool {
        let until = self.store.revision();
        let next = match self.holdings[at].clone() {
            Holding::Held => return false,
            Holding::Absent => Holding::Copying(CopyCursor::new(self.store.compacted())),
            Holding::Clearing(mut cursor) => {
                match self.store.clear_step(std::slice::from_ref(span), &mut cursor, size).unwrap() {
                    Sweep::Done => Holding::Absent,
                    Sweep::Unfinished => Holding::Clearing(cursor),
                }
            }
            Holding::Copying(cursor) => match source.copy_page(span, &cursor, until, size * 20) {
                Ok(page) => match self.store.import_page(span, &cursor, &page).unwrap() {
                    cursor if cursor.complete_up_to() == Some(until) => Holding::Held,
                    cursor => Holding::Copying(cursor),
                },
                Err(StoreError::FutureRevision { .. }) => return false,
                Err(StoreError::Compacted { .. }) => Holding::Clearing(ClearCursor::default()),
                Err(error) => panic!("{error}"),
            },
        };
        self.set(at, next);
        self.holdings[at] == Holding::Held
    }
}

/// The events since a revision, and the first revision that waits for a range tombstone.
fn history(
    view: &View<impl Reader>,
    span: &Span,
    from: Revision,
) -> Result<(Vec<(u32, Event)>, Revision), StoreError> {
    let (mut events, mut cursor) = (Vec::new(), EventCursor::at(from));
    loop {
        let page = view.event_page(std::slice::from_ref(span), &cursor, Revision::MAX, true, 250)?;
        events.extend(page.events);
        if page.next == cursor {
            return Ok((events, cursor.revision));
        }
        cursor = page.next;
    }
}

/// Compares a span with that of a store that is at the same index, and has no range tombstones.
fn compare(found: &View<impl Reader>, whole: &View<impl Reader>, span: &Span) {
    let (compacted, revision) = (whole.compacted(), whole.revision());
    assert_eq!((found.compacted(), found.revision(), found.leases()), (compacted, revision, whole.leases()));
    for (revision, count_only) in (compacted.max(1)..=revision).flat_map(|at| [(at, false), (at, true)]) {
        let request = RangeRequest { revision, count_only, ..reading(span.clone().into()) };
        assert_eq!(found.range(&request).unwrap(), whole.range(&request).unwrap());
    }
    for lease in LEASES {
        let within = |keys: Vec<Bytes>| keys.into_iter().filter(|key| span.contains(key)).collect::<Vec<_>>();
        assert_eq!(within(found.lease_keys(lease).unwrap()), within(whole.lease_keys(lease).unwrap()));
    }
    assert_eq!(found.span_size(span).unwrap().keys, whole.span_size(span).unwrap().keys);
    let sum = whole.span_sum(span, compacted, revision).unwrap();
    assert_eq!(found.span_sum(span, compacted, revision), Ok(sum));
    // The whole store has all its history. The other one has what it claims, unless a range
    // tombstone has dropped a compacted version.
    let oldest = found.oldest_revision(span).unwrap();
    let from = if history(found, span, oldest).is_ok() { oldest } else { compacted };
    let (events, end) = history(found, span, from).unwrap();
    let (mut expected, _) = history(whole, span, from).unwrap();
    expected.retain(|(_, event)| event.kv.mod_revision < end);
    for (_, event) in expected.iter_mut().filter(|(_, event)| event.kv.mod_revision <= oldest) {
        event.prev_kv = None;
    }
    assert_eq!(events, expected);
}

fn entries(engine: &impl Reader, space: Space) -> usize {
    engine.scan(space, Span::ALL, Direction::Forward).count()
}

struct World<K> {
    random: Random,
    spans: Vec<Span>,
    log: Vec<LogEntry>,
    /// Applies everything and never sweeps.
    whole: Store<MemoryKv>,
    /// Its view after each entry.
    views: Vec<View<<MemoryKv as Kv>::Snapshot>>,
    /// The first member always holds everything.
    members: Vec<Member<K>>,
    copies: usize,
}

impl<K: Kv> World<K> {
    fn new(seed: u64, engines: Vec<K>) -> Self {
        let (mut random, mut whole) = (Random::new(seed), open(MemoryKv::new()));
        whole.hold_sweep("model", Some(0));
        let spans = division(&mut random);
        let members = engines.into_iter().map(|engine| Member::open(engine, spans.len())).collect();
        let views = vec![whole.view()];
        let mut world = Self { random, spans, log: Vec::new(), whole, views, members, copies: 0 };
        for _ in 0..world.random.below(30) {
            world.append(false);
        }
        (0..world.members.len()).for_each(|member| world.follow(member, usize::MAX));
        world.members.iter_mut().for_each(|member| _ = member.store.persist().unwrap());
        world
    }

    fn append(&mut self, is_divided: bool) {
        let operation = operation(&mut self.random, self.whole.revision());
        let decision = (is_divided && !is_shared(&operation)).then(|| decide(&operation, &self.whole.view()));
        let entry = (operation, decision);
        apply_entry(&mut self.whole, &entry, &[Span::ALL]);
        sweep(&mut self.whole, 100);
        self.views.push(self.whole.view());
        self.log.push(entry);
    }

    fn follow(&mut self, member: usize, count: usize) {
        let member = &mut self.members[member];
        let held = member.held(&self.spans);
        for entry in self.log[member.store.applied_index() as usize..].iter().take(count) {
            apply_entry(&mut member.store, entry, &held);
        }
    }

    fn check(&self, member: usize) {
        let member = &self.members[member];
        let (view, whole) = (member.store.view(), &self.views[member.store.applied_index() as usize]);
        member.held(&self.spans).iter().for_each(|span| compare(&view, whole, span));
        view.hash().expect("a store can be hashed whatever it has of each span");
    }

    fn step(&mut self, crash: &impl Fn(K, &mut Random) -> K) {
        let random = &mut self.random;
        let (me, at) = (random.below(3) as usize, random.below(self.spans.len() as u64) as usize);
        let (other, size) = (random.below(3) as usize, 1 + random.below(5) as usize);
        let other = if self.members[other].holdings[at] == Holding::Held { other } else { 0 };
        let (source, member) = (self.members[other].store.view(), &mut self.members[me]);
        match random.below(100) {
            0..=14 => self.append(true),
            15..=29 => self.follow(me, size * 2),
            30..=41 => _ = member.store.compact_step(size).unwrap(),
            42..=44 => {
                let hold = member.store.compacted() - random.below(8) as Revision;
                member.store.hold_sweep("test", (!random.one_in(3)).then_some(hold));
            }
            45..=49 if me > 0 && !matches!(member.holdings[at], Holding::Clearing(_)) => {
                member.set(at, Holding::Clearing(ClearCursor::default()));
            }
            50 if me > 0 && source.applied_index() >= member.store.applied_index() => member.install(&source),
            51 => {
                let engine = crash(self.members.remove(me).store.into_engine(), random);
                self.members.insert(me, Member::open(engine, self.spans.len()));
            }
            52 => _ = member.store.persist().unwrap(),
            _ => {
                if member.gain(at, &self.spans[at], &source, size) {
                    member.store.flush().unwrap();
                    self.copies += 1;
                    self.check(me);
                }
            }
        }
        let store = &mut self.members[me].store;
        store.flush().unwrap();
        if size == 1 && store.applied_index() > 0 {
            assert_eq!(kept_size(store), recount(&store.view()));
        }
        // The events that a store keeps in memory are those of its history.
        let from = EventCursor::at((store.revision() - self.random.below(8) as Revision).max(1));
        let (spans, until, prev_kv) = (&self.spans[at..], store.revision() - size as Revision / 4, size != 3);
        let expected = store.view().event_page(spans, &from, until, prev_kv, size * 150);
        assert_eq!(store.event_page(spans, &from, until, prev_kv, size * 150), expected);
        // A census takes many steps, with all other work between them.
        let starts = || self.spans.iter().map(|span| span.start.clone()).collect();
        if store.counted_starts().is_empty() {
            store.count_spans(starts()).unwrap();
        }
        store.census_step(size).unwrap();
        if let Some(kept) = store.span_bytes().filter(|_| size == 2) {
            assert_eq!(kept, store.view().census(&Span::ALL, starts()).unwrap().bytes());
        }
    }

    /// Checks all members. Then checks that sweeps leave nothing behind, and neither does clearing.
    fn finish(mut self) -> usize {
        for member in 0..3 {
            self.follow(member, usize::MAX);
            self.check(member);
            self.members[member].store.hold_sweep("test", None);
        }
        let (view, compacted, revision) = (self.whole.view(), self.whole.compacted(), self.whole.revision());
        let sums = self.spans.iter().map(|span| view.span_sum(span, compacted, revision).unwrap());
        let hash = RevisionHash::of_sum(sums.fold(0, u64::wrapping_add), compacted, revision);
        assert_eq!(view.hash_kv(0), Ok(hash));

        let (mut first, mut second, mut third) =
            (self.members.remove(0), self.members.remove(0), self.members.remove(0));
        sweep(&mut first.store, 3);
        for (at, span) in self.spans.iter().enumerate() {
            while second.holdings[at] != Holding::Held {
                second.gain(at, span, &first.store.view(), 5);
            }
        }
        for parity in 0..2 {
            let spans: Vec<Span> = self.spans.iter().skip(parity).step_by(2).cloned().collect();
            let mut cursor = ClearCursor::default();
            while third.store.clear_step(&spans, &mut cursor, 3).unwrap() == Sweep::Unfinished {}
        }
        second.store.flush().unwrap();
        assert_eq!(second.store.view().hash_kv(0), Ok(hash));
        second.store.bump_revision(1).unwrap();
        sweep(&mut second.store, 3);
        let (keys, attached) =
            (entries(self.whole.engine(), Space::Current), entries(self.whole.engine(), Space::LeaseKey));
        let spaces = [Space::Current, Space::LeaseKey, Space::Log, Space::Past, Space::Milestone];
        assert_eq!(spaces.map(|space| entries(second.store.engine(), space)), [keys, attached, 0, 0, 0]);
        assert_eq!(spaces.map(|space| entries(third.store.engine(), space)), [0; 5]);
        sweep(&mut third.store, 3);
        assert_eq!(third.store.quota_bytes(), 24 * view.leases().unwrap().len() as u64);
        assert_eq!(second.store.quota_bytes(), recount(&second.store.view()));
        assert_eq!(third.store.view().span_size(&Span::ALL).unwrap().keys, 0);
        self.copies
    }
}

/// Returns the number of copies that were completed.
fn run<K: Kv>(seed: u64, engines: Vec<K>, crash: impl Fn(K, &mut Random) -> K) -> usize {
    println!("seed {seed}");
    let mut world = World::new(seed, engines);
    (0..800).for_each(|_| world.step(&crash));
    world.finish()
}

// Guarantee (shards): A copied range of keys is the same as if the store had applied its changes
// itself, despite compactions and crashes. A dropped range leaves nothing behind.
#[test]
fn stores_with_changing_spans_equal_one_that_applies_everything() {
    let crash = |mut engine: MemoryKv, random: &mut Random| {
        engine.crash(random.below(engine.batches_pending() as u64 + 1) as usize);
        engine
    };
    let seeds = std::env::var("SYNOD_SPAN_SEEDS").map_or(30, |seeds| seeds.parse().unwrap());
    let copies: usize = (0..seeds).map(|seed| run(seed, vec![MemoryKv::new(); 3], crash)).sum();
    assert!(copies > 5 * seeds as usize, "only {copies} copies were completed");
}

#[test]
fn changing_spans_are_the_same_on_disk() {
    for seed in 1_000..1_002 {
        let directories = [(); 3].map(|()| quick_directory());
        let options = FjallOptions { layer_bytes: 4 << 10, ..FjallOptions::default() };
        let engines = directories.iter().map(|at| FjallKv::open(at.path(), options.clone()).unwrap());
        assert!(run(seed, engines.collect(), |engine, _| engine) > 0);
    }
}
