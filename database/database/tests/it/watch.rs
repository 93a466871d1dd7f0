//! Compares the hub with a model: with any streams, watches, slow clients, compactions and replaced
//! stores, each watch gets exactly the events that it should, in order.

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use synod_database::watch::*;
use synod_machine::RequestId;
use synod_storage::mvcc::{Event, EventKind, KeyRange, KeyValue, Revision, StoreError};

const KEYS: [&str; 4] = ["a", "b", "c", "d"];
/// The number of revisions in a page of history: catching up takes several.
const PAGE_REVISIONS: Revision = 3;

/// The complete history. Revision 1 is the empty store.
#[derive(Default)]
struct Past {
    /// The events of revision `index + 2`.
    revisions: Vec<Vec<Event>>,
    compacted: Revision,
    /// Deletions of ranges whose events are not in the history yet.
    untold: BTreeMap<Revision, KeyRange>,
    /// The number of reads.
    reads: Cell<u32>,
}

impl Past {
    fn change(&mut self, changes: &[(usize, bool)]) -> Revision {
        let revision = self.revision() + 1;
        let mut events: Vec<Event> = Vec::new();
        for (key, put) in changes {
            let key = Bytes::from_static(KEYS[key % KEYS.len()].as_bytes());
            if events.iter().all(|event| event.kv.key != key) {
                let kind = if *put { EventKind::Put } else { EventKind::Delete };
                let kv = KeyValue { key, mod_revision: revision, ..KeyValue::default() };
                events.push(Event { kind, kv, prev_kv: None });
            }
        }
        self.revisions.push(events);
        revision
    }

    /// The events that a watch gets from revision `from` up to `to`.
    fn wanted(&self, create: &WatchCreate, from: Revision, to: Revision) -> Vec<Event> {
        let all = (from.max(2)..=to).flat_map(|revision| &self.revisions[revision as usize - 2]);
        all.filter(|event| contains(&create.range, &event.kv.key))
            .filter(|event| match event.kind {
                EventKind::Put => !create.no_put,
                EventKind::Delete => !create.no_delete,
            })
            .cloned()
            .collect()
    }
}

impl History for Past {
    fn revision(&self) -> Revision {
        self.revisions.len() as Revision + 1
    }

    fn compacted(&self) -> Revision {
        self.compacted
    }

    fn events(
        &self,
        range: &KeyRange,
        from: Revision,
        _: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError> {
        assert!(from >= self.compacted, "the hub asks for what is compacted");
        self.reads.set(self.reads.get() + 1);
        let next = (from.max(1) + PAGE_REVISIONS).min(self.revision() + 1);
        let mut untold = self.untold.range(from..).filter(|(_, deleted)| deleted.meets(range));
        let next = untold.next().map_or(next, |(revision, _)| next.min(*revision));
        let create = WatchCreate { range: range.clone(), ..WatchCreate::default() };
        Ok((self.wanted(&create, from, next - 1), next))
    }
}

fn contains(range: &KeyRange, key: &Bytes) -> bool {
    match &range.end[..] {
        b"" => *key == range.key,
        b"\0" => *key >= range.key,
        end => *key >= range.key && &key[..] < end,
    }
}

/// The client of a stream. It knows its requests and checks the outputs.
#[derive(Default)]
struct Client {
    watches: BTreeMap<WatchId, Seen>,
    /// The number of outputs with events that were not taken.
    untaken: u32,
    progress_asked: bool,
    /// A watch was ahead of the store since the last request for progress, which may be dropped.
    was_ahead: bool,
}

struct Seen {
    create: WatchCreate,
    created: bool,
    /// Every event before this revision was received.
    next: Revision,
}

#[derive(Clone, Debug)]
enum Step {
    /// A stream, its new watch, and that watch's start relative to the newest revision.
    Create(u64, WatchCreate, Revision),
    Cancel(u64, WatchId),
    Progress(u64),
    /// The changes of one revision, and the number of revisions that repeat them.
    Publish(Vec<(usize, bool)>, usize),
    /// Several revisions at once.
    PublishRun(Vec<Vec<(usize, bool)>>),
    /// The keys from one index up to another are deleted by a range tombstone.
    DeleteLater(usize, usize),
    /// The oldest range tombstone is expanded.
    CarryOut,
    Take(u64),
    /// At most this many pages are read from history.
    CatchUp(usize),
    /// All but this many revisions are compacted.
    Compact(Revision),
    /// A snapshot brings so many revisions at once.
    Replace(usize),
    Close(u64),
}

fn steps() -> impl Strategy<Value = Step> {
    let stream = 1..4u64;
    let id = 0..4 as WatchId;
    let range = prop_oneof![
        (0..KEYS.len()).prop_map(|key| (KEYS[key], "")),
        Just(("a", "c")),
        Just(("b", "\0")),
        Just(("c", "zz")),
    ];
    let create = (stream.clone(), id.clone(), range, 0..3u8, -20..10i64).prop_map(
        |(stream, id, (key, end), filter, back)| {
            let range = KeyRange { key: key.into(), end: end.into() };
            let (no_put, no_delete) = (filter == 1, filter == 2);
            let create = WatchCreate { id, range, no_put, no_delete, ..WatchCreate::default() };
            Step::Create(stream, create, back)
        },
    );
    let changes = prop::collection::vec((0..KEYS.len(), any::<bool>()), 1..4);
    prop_oneof![
        4 => create,
        1 => (stream.clone(), id).prop_map(|(stream, id)| Step::Cancel(stream, id)),
        1 => stream.clone().prop_map(Step::Progress),
        6 => changes.clone().prop_map(|changes| Step::Publish(changes, 1)),
        3 => prop::collection::vec(changes.clone(), 2..9).prop_map(Step::PublishRun),
        1 => changes.prop_map(|changes| Step::Publish(changes, 300)),
        1 => (0..KEYS.len(), 1..=KEYS.len()).prop_map(|(from, to)| Step::DeleteLater(from, to)),
        2 => Just(Step::CarryOut),
        3 => stream.clone().prop_map(Step::Take),
        3 => prop_oneof![0..3usize, 0..70usize].prop_map(Step::CatchUp),
        1 => (0..30i64).prop_map(Step::Compact),
        1 => (0..5usize).prop_map(Step::Replace),
        1 => stream.prop_map(Step::Close),
    ]
}

#[derive(Default)]
struct World {
    hub: Hub,
    past: Past,
    clients: BTreeMap<u64, Client>,
    out: HubOutput,
}

impl World {
    fn step(&mut self, step: Step) {
        match step {
            Step::Create(stream, create, back) => self.create(stream, create, back),
            Step::Cancel(stream, id) => {
                self.hub.control(RequestId(stream), WatchControl::Cancel(id), &self.past, &mut self.out);
            }
            Step::Progress(stream) => {
                if let Some(client) = self.clients.get_mut(&stream) {
                    let is_ahead = |seen: &Seen| seen.create.start_revision > self.past.revision();
                    (client.progress_asked, client.was_ahead) = (true, client.watches.values().any(is_ahead));
                }
                self.hub.control(RequestId(stream), WatchControl::Progress(None), &self.past, &mut self.out);
            }
            Step::Publish(changes, times) => {
                for _ in 0..times {
                    let revision = self.past.change(&changes);
                    let events = &self.past.revisions[revision as usize - 2];
                    self.hub.publish(revision, events, &mut self.out);
                }
            }
            Step::PublishRun(run) => {
                let first = self.past.revisions.len();
                let last = run.iter().fold(0, |_, changes| self.past.change(changes));
                self.hub.publish(last, &self.past.revisions[first..].concat(), &mut self.out);
            }
            Step::DeleteLater(from, to) => {
                let keys: Vec<(usize, bool)> = (from..to).map(|key| (key, false)).collect();
                if let Some(after) = keys.last().map(|(last, _)| last + 1) {
                    let end = KEYS
                        .get(after)
                        .map_or(Bytes::from_static(b"\0"), |key| Bytes::from_static(key.as_bytes()));
                    let deleted = KeyRange { key: KEYS[from].into(), end };
                    let revision = self.past.change(&keys);
                    self.hub.publish_later(revision, &deleted);
                    self.past.untold.insert(revision, deleted);
                }
            }
            Step::CarryOut => drop(self.past.untold.pop_first()),
            Step::Take(stream) => {
                if let Some(client) = self.clients.get_mut(&stream) {
                    self.hub.taken(RequestId(stream), std::mem::take(&mut client.untaken));
                }
            }
            Step::CatchUp(outputs) => {
                self.hub.catch_up(&self.past, outputs, &mut self.out);
            }
            Step::Compact(kept) => {
                self.past.compacted = self.past.compacted.max(self.past.revision() - kept);
            }
            Step::Replace(missed) => {
                let seen = self.past.revision();
                for key in 0..missed {
                    self.past.change(&[(key, true)]);
                }
                self.hub.replaced(seen);
            }
            Step::Close(stream) => {
                self.hub.close(RequestId(stream));
                self.clients.remove(&stream);
            }
        }
        self.check_outputs();
    }

    fn create(&mut self, stream: u64, mut create: WatchCreate, back: Revision) {
        let client = self.clients.entry(stream).or_default();
        if client.watches.contains_key(&create.id) {
            return;
        }
        let now = self.past.revision();
        create.start_revision = if back == 0 { 0 } else { (now + back).max(1) };
        client.was_ahead |= create.start_revision > now;
        let next = if create.start_revision == 0 { now + 1 } else { create.start_revision };
        client.watches.insert(create.id, Seen { create: create.clone(), created: false, next });
        self.hub.control(RequestId(stream), WatchControl::Create(create), &self.past, &mut self.out);
    }

    fn check_outputs(&mut self) {
        for (stream, output) in std::mem::take(&mut self.out) {
            let client = self.clients.get_mut(&stream.0).expect("no output for a stream that is gone");
            match output {
                WatchOutput::Created { id, revision } => {
                    let seen = client.watches.get_mut(&id).expect("it was asked for");
                    assert!(!std::mem::replace(&mut seen.created, true), "created twice");
                    assert_eq!(revision, self.past.revision());
                }
                WatchOutput::Events { id, revision, events } => {
                    client.untaken += 1;
                    assert!(client.untaken <= STREAM_OUTPUTS_MAX, "a slow client costs more than its window");
                    let seen = client.watches.get_mut(&id).expect("no events after the end of a watch");
                    assert!(seen.created, "events before the watch was created");
                    let last = events.last().expect("never empty").kv.mod_revision;
                    assert!(last <= revision);
                    assert_eq!(events[..], self.past.wanted(&seen.create, seen.next, last)[..]);
                    seen.next = last + 1;
                }
                WatchOutput::Canceled { id, reason, .. } => {
                    let seen = client.watches.remove(&id).expect("it ends once");
                    assert!(seen.created);
                    match reason {
                        WatchEnd::Asked => {}
                        WatchEnd::Compacted(compacted) => {
                            assert_eq!(compacted, self.past.compacted);
                            assert!(seen.next < compacted, "nothing that it needs is gone");
                        }
                        WatchEnd::Refused(reason) => panic!("refused: {reason}"),
                    }
                }
                WatchOutput::Progress { id, revision } => {
                    assert_eq!(id, None);
                    assert!(std::mem::take(&mut client.progress_asked), "nobody asked");
                    for seen in client.watches.values() {
                        let missing = self.past.wanted(&seen.create, seen.next, revision);
                        assert!(missing.is_empty(), "progress before {missing:?}");
                        assert!(revision >= seen.create.start_revision, "progress before the start");
                    }
                }
            }
        }
    }

    /// All clients take their outputs until there are no more. Then no event may be missing.
    fn settle(&mut self) {
        let streams: Vec<u64> = self.clients.keys().copied().collect();
        self.past.untold.clear();
        loop {
            streams.iter().for_each(|stream| self.step(Step::Take(*stream)));
            if !self.hub.wants_history() {
                break;
            }
            self.step(Step::CatchUp(64));
        }
        let revision = self.past.revision();
        for client in self.clients.values() {
            for seen in client.watches.values() {
                let missing = self.past.wanted(&seen.create, seen.next, revision);
                assert!(missing.is_empty(), "never told of {missing:?}");
            }
            let is_owed = client.progress_asked && !client.was_ahead && !client.watches.is_empty();
            assert!(!is_owed, "progress was never told");
        }
        let watches: usize = self.clients.values().map(|client| client.watches.len()).sum();
        assert_eq!((self.hub.watches(), self.hub.behind()), (watches, 0));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    // Guarantee (node): A watch receives every event from its start revision exactly once and in
    // order, even if its client is slow.
    #[test]
    fn each_watch_sees_exactly_its_events_in_order(steps in prop::collection::vec(steps(), 1..60)) {
        let mut world = World::default();
        steps.into_iter().for_each(|step| world.step(step));
        world.settle();
    }
}

fn watch(id: WatchId, start_revision: Revision) -> WatchControl {
    let range = KeyRange { key: "a".into(), end: "\0".into() };
    WatchControl::Create(WatchCreate { id, range, start_revision, ..WatchCreate::default() })
}

fn past(revisions: usize) -> Past {
    let mut past = Past::default();
    for _ in 0..revisions {
        past.change(&[(0, true)]);
    }
    past
}

#[test]
fn a_watch_from_the_past_is_created_before_its_events() {
    let (mut hub, past, mut out) = (Hub::default(), past(2), HubOutput::new());
    hub.control(RequestId(1), watch(7, 2), &past, &mut out);
    hub.catch_up(&past, 64, &mut out);
    let [(_, WatchOutput::Created { id: 7, revision: 3 }), (_, WatchOutput::Events { events, .. })] =
        &out[..]
    else {
        panic!("found {out:?}")
    };
    assert_eq!(events.iter().map(|event| event.kv.mod_revision).collect::<Vec<_>>(), [2, 3]);
}

// Guarantee (node): A watch that needs compacted history ends with the revision from which it can
// restart.
#[test]
fn a_watch_that_needs_compacted_history_is_created_and_ends_with_the_revision_to_start_from() {
    let (mut hub, mut past, mut out) = (Hub::default(), past(9), HubOutput::new());
    past.compacted = 5;
    hub.control(RequestId(1), watch(7, 4), &past, &mut out);
    hub.catch_up(&past, 64, &mut out);
    let end = WatchOutput::Canceled { id: 7, revision: 10, reason: WatchEnd::Compacted(5) };
    let created = WatchOutput::Created { id: 7, revision: 10 };
    assert_eq!(out, [(RequestId(1), created), (RequestId(1), end)]);
    out.clear();
    hub.control(RequestId(1), watch(7, 5), &past, &mut out);
    hub.catch_up(&past, 64, &mut out);
    assert!(
        matches!(out.last(), Some((_, WatchOutput::Events { .. }))),
        "the compacted revision is readable"
    );
}

// Guarantee (node): A progress notification is sent only after all affected watches have caught up.
#[test]
fn progress_waits_for_watches_that_are_behind_and_not_for_ones_that_were_canceled() {
    let (mut hub, past, mut out) = (Hub::default(), past(2), HubOutput::new());
    hub.control(RequestId(1), watch(1, 0), &past, &mut out);
    hub.control(RequestId(1), watch(2, 2), &past, &mut out);
    out.clear();
    hub.control(RequestId(1), WatchControl::Progress(None), &past, &mut out);
    hub.control(RequestId(1), WatchControl::Progress(None), &past, &mut out);
    assert_eq!(out, [], "watch 2 is behind");
    hub.control(RequestId(1), WatchControl::Cancel(2), &past, &mut out);
    let canceled = WatchOutput::Canceled { id: 2, revision: 3, reason: WatchEnd::Asked };
    let progress = WatchOutput::Progress { id: None, revision: 3 };
    assert_eq!(out, [(RequestId(1), canceled), (RequestId(1), progress)]);
}

// Guarantee (node): A watch from a future revision is told of no progress before that revision, so
// a client that resumes after the last progress gets nothing older.
#[test]
fn no_progress_is_reported_before_the_first_revision_of_a_watch() {
    let (mut hub, mut past, mut out) = (Hub::default(), past(2), HubOutput::new());
    hub.control(RequestId(1), watch(1, 0), &past, &mut out);
    hub.control(RequestId(1), watch(2, 5), &past, &mut out);
    for (revision, answered) in [(3, vec![Some(1)]), (4, vec![Some(1)]), (5, vec![None, Some(1), Some(2)])] {
        out.clear();
        for id in [None, Some(1), Some(2)] {
            hub.control(RequestId(1), WatchControl::Progress(id), &past, &mut out);
        }
        let expected = answered.iter().map(|id| (RequestId(1), WatchOutput::Progress { id: *id, revision }));
        assert_eq!(out, expected.collect::<Vec<_>>());
        let revision = past.change(&[(0, true)]);
        hub.publish(revision, &past.revisions[revision as usize - 2], &mut out);
    }
}

// Guarantee (node): A watch client that stops reading costs a bounded queue and causes no reads of
// history.
#[test]
fn a_client_that_takes_nothing_costs_its_window_and_no_reads_of_history() {
    let (mut hub, mut past, mut out) = (Hub::default(), past(0), HubOutput::new());
    hub.control(RequestId(1), watch(1, 0), &past, &mut out);
    for _ in 0..1_000 {
        let revision = past.change(&[(0, true)]);
        hub.publish(revision, &past.revisions[revision as usize - 2], &mut out);
    }
    assert!(!hub.catch_up(&past, 64, &mut out));
    assert_eq!((out.len() as u32 - 1, past.reads.get()), (STREAM_OUTPUTS_MAX, 0));
    hub.taken(RequestId(1), 1);
    assert!(!hub.catch_up(&past, 64, &mut out), "room for one is used for one");
    assert_eq!(out.len() as u32 - 1, STREAM_OUTPUTS_MAX + 1);
}

// Guarantee (node): The bytes of the events that wait for a slow client are bounded.
#[test]
fn a_stream_falls_behind_when_its_untaken_events_are_large() {
    let (mut hub, mut past, mut out) = (Hub::default(), Past::default(), HubOutput::new());
    let create = WatchCreate { range: KeyRange::all(), ..WatchCreate::default() };
    hub.control(RequestId(1), WatchControl::Create(create), &past, &mut out);
    let value = Bytes::from(vec![0; STREAM_BYTES_MAX / 8]);
    for _ in 0..20 {
        let revision = past.change(&[(0, true)]);
        let events = past.revisions.last_mut().unwrap();
        events[0].kv.value = value.clone();
        hub.publish(revision, events, &mut out);
    }
    assert_eq!((out.len() - 1, hub.behind(), hub.wants_history()), (8, 1, false));
    hub.taken(RequestId(1), 1);
    assert!(hub.wants_history());
}

fn watch_key(hub: &mut Hub, past: &Past, stream: u64, key: &'static str, start_revision: Revision) {
    let create = WatchCreate { range: KeyRange::key(key), start_revision, ..WatchCreate::default() };
    hub.control(RequestId(stream), WatchControl::Create(create), past, &mut HubOutput::new());
}

// Guarantee (node): Watches that resume together share their reads of the history.
#[test]
fn many_watches_read_the_history_at_most_twice() {
    let (mut hub, past) = (Hub::default(), past(30 * PAGE_REVISIONS as usize));
    (0..300).for_each(|stream| {
        watch_key(&mut hub, &past, stream, KEYS[stream as usize % 4], 2 + stream as i64 % 80)
    });
    while hub.catch_up(&past, 1, &mut HubOutput::new()) {}
    assert!(hub.behind() == 0 && past.reads.get() <= 60, "{} reads", past.reads.get());
}

// Guarantee (node): A watch that is far behind, or waits for missing events, delays no other for
// long.
#[test]
fn a_recent_watch_passes_old_and_stalled_ones() {
    let (mut hub, mut past) = (Hub::default(), past(100));
    past.untold.insert(100, KeyRange::key("b"));
    watch_key(&mut hub, &past, 0, "a", 2);
    (1..=100).for_each(|stream| watch_key(&mut hub, &past, stream, "b", 100));
    watch_key(&mut hub, &past, 101, "c", 100);
    assert!(hub.catch_up(&past, 2, &mut HubOutput::new()));
    assert_eq!(hub.behind(), 101, "the watch of c is synced");
    assert!(!hub.catch_up(&past, 64, &mut HubOutput::new()), "stalled watches are no work");
    assert_eq!(hub.behind(), 100);
}
