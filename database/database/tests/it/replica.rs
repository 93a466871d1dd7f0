//! Replicas have the same state, whether entries come from the log or a snapshot, in one batch or
//! many, and with crashes in between.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use synod_database::auth::{Access, Caller, UserChange};
use synod_database::raft::{self, Chunk, Entry, Index, Payload, SnapshotMeta, Term};
use synod_database::watch::{WatchControl, WatchCreate, WatchOutput};
use synod_machine::{NodeId, Output, RequestId};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{self, DeleteRequest, KeyRange, Operation, PutRequest, Revision};

use crate::common::*;

const STREAM: RequestId = RequestId(u64::MAX);

fn replica(me: NodeId, engine: MemoryKv) -> Replica<MemoryKv> {
    let config = changed(config(me, &[ME, PEER]), |it| (it.chunk_bytes, it.marked_keys_min) = (64, 2));
    Replica::open(config, engine).unwrap()
}

/// Everything that could differ between two replicas.
fn state(replica: &Replica<MemoryKv>) -> impl PartialEq + std::fmt::Debug + use<> {
    let members = replica.answer(&Query::Members);
    let hash = replica.view().hash().unwrap();
    let auth = replica.auth().clone();
    (replica.point().clone(), replica.sessions().clone(), members, auth, hash, replica.view().revision())
}

/// Transfers the state of `from` to `to` in chunks. Every chunk is sent twice.
fn install(from: &mut Replica<MemoryKv>, to: &mut Replica<MemoryKv>) -> Output<Node> {
    let mut out = Output::default();
    for (point, chunk) in chunks(from) {
        let done = raft::Done::Installed { point: point.clone(), next: chunk.next.clone() };
        let installed = Done::Snapshot(done);
        let is_inner = !chunk.cursor.is_empty() && chunk.next.is_some();
        let job = Job::Snapshot(raft::Job::Install { from: ME, point, chunk });
        out = work(to, job.clone());
        assert_eq!(out.done.last(), Some(&installed));
        if is_inner {
            assert_eq!(work(to, job).done, [installed], "a copy changes nothing");
        }
    }
    out
}

/// A change by one of two nodes. Some are copies of earlier ones.
fn changes() -> impl Strategy<Value = Change> {
    let key = || (0..5u8).prop_map(|key| Bytes::from(vec![b'a' + key]));
    let put = (key(), any::<u16>(), 0..3i64).prop_map(|(key, value, lease)| {
        let value = Bytes::from(value.to_string());
        Operation::Put(PutRequest { key, value, lease, ..PutRequest::default() })
    });
    let delete = key().prop_map(|key| {
        let range = KeyRange { key, end: Bytes::from_static(b"d") };
        Operation::Delete(DeleteRequest { range, ..DeleteRequest::default() })
    });
    let grant = (1..3i64).prop_map(|id| Operation::LeaseGrant { id, ttl_seconds: 60 + id });
    let revoke = (1..3i64).prop_map(|id| Operation::LeaseRevoke { id });
    let compact = (1..20i64).prop_map(|revision| Operation::Compact { revision });
    let publish = (1..3u64, "[a-z]{1,4}").prop_map(|(member, name)| {
        let client_urls = vec![format!("http://{name}")];
        Change::Publish(Attributes { member: NodeId(member), home: 7, name, client_urls })
    });
    let guarded = (put.clone(), 0..3usize).prop_map(|(put, user)| {
        let caller = Caller::User { name: ["root", "a", "b"][user].to_owned(), revision: u64::MAX };
        Change::Guarded(caller, put)
    });
    prop_oneof![
        3 => guarded,
        2 => users().prop_map(|change| Change::Users(Caller::Member, change)),
        6 => put.prop_map(Change::Store),
        2 => delete.prop_map(Change::Store),
        2 => grant.prop_map(Change::Store),
        1 => revoke.prop_map(Change::Store),
        1 => compact.prop_map(Change::Store),
        1 => (0..3u64, any::<bool>()).prop_map(|(member, raised)| {
            let alarm = Alarm { member: NodeId(member), kind: AlarmKind::NoSpace };
            Change::Cluster(None, if raised { MemberChange::Raise(alarm) } else { MemberChange::Lower(alarm) })
        }),
        1 => Just(Change::Cluster(None, MemberChange::Compare)),
        1 => publish,
    ]
}

/// These often enable authentication.
fn users() -> impl Strategy<Value = UserChange> {
    let user = || prop::sample::select(vec!["root", "a"]).prop_map(str::to_owned);
    let role = || prop::sample::select(vec!["root", "r"]).prop_map(str::to_owned);
    let range = KeyRange { key: "a".into(), end: "c".into() };
    prop_oneof![
        Just(UserChange::Enable),
        Just(UserChange::Disable),
        user().prop_map(|name| UserChange::AddUser { name, password: None }),
        user().prop_map(UserChange::DeleteUser),
        role().prop_map(UserChange::AddRole),
        (user(), role()).prop_map(|(user, role)| UserChange::GrantRole { user, role }),
        role().prop_map(move |role| {
            UserChange::GrantPermission { role, range: range.clone(), access: Access::Write }
        }),
    ]
}

fn logs(entries: usize) -> impl Strategy<Value = Vec<Entry>> {
    // Origin 0 is the cluster itself, whose changes have no session: each copy would take effect.
    let entry = (changes(), 0..3u64, any::<bool>(), 0..12u8);
    prop::collection::vec(entry, entries).prop_map(|changes| {
        let mut next = BTreeMap::from([(0, 0u64), (1, 0), (2, 0)]);
        let entries = changes.into_iter().zip(1..).map(|((change, origin, copy, kind), index)| {
            let sequence = next.get_mut(&origin).unwrap();
            if !(copy && *sequence > 0) {
                *sequence += 1;
            }
            let (sequence, floor) = (*sequence, sequence.saturating_sub(3));
            let envelope = Envelope::new((NodeId(origin), 1, sequence), floor, change);
            let payload = if kind == 0 { Payload::Noop } else { Payload::Command(envelope.encode()) };
            Entry { term: Term(1 + index / 10), index: Index(index), payload }
        });
        entries.collect()
    })
}

fn watch_all(replica: &mut Replica<MemoryKv>) {
    let range = KeyRange { key: Bytes::from_static(b"a"), end: Bytes::from_static(b"\0") };
    let create = WatchCreate { range, ..WatchCreate::default() };
    let control = WatchControl::Create(create);
    work(replica, Job::Watch { stream: STREAM, control });
}

/// The keys and revisions that a watch has received, and whether it still exists.
fn told(outs: impl IntoIterator<Item = Output<Node>>) -> (Vec<(Revision, Bytes)>, bool) {
    let (mut told, mut lives) = (Vec::new(), true);
    for (_, reply) in outs.into_iter().flat_map(|out| out.replies) {
        match reply {
            Reply::Watch(WatchOutput::Events { events, .. }) => {
                told.extend(events.iter().map(|event| (event.kv.mod_revision, event.kv.key.clone())));
            }
            Reply::Watch(WatchOutput::Canceled { .. }) => lives = false,
            _ => {}
        }
    }
    (told, lives)
}

fn idle(replica: &mut Replica<MemoryKv>) -> Output<Node> {
    let mut out = Output::default();
    while replica.idle(Mono::ZERO, &mut out) {}
    out
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    // Guarantee (node): Batching and crashes do not affect the state of a store.
    #[test]
    fn batches_and_crashes_leave_no_trace(log in logs(50), cuts in prop::collection::vec((0..50usize, 0..4u8, 0..9usize), 0..9)) {
        let mut whole = replica(ME, MemoryKv::new());
        apply(&mut whole, &log);
        let mut parts = replica(ME, MemoryKv::new());
        for (cut, then, keep) in cuts {
            let from = parts.point().index.0 as usize;
            // After a restart some entries come again and are skipped.
            let again = from.saturating_sub(keep);
            apply(&mut parts, &log[again..cut.max(from)]);
            match then {
                0 => drop(work(&mut parts, Job::Persist { id: None })),
                1 => {
                    let mut engine = parts.into_engine();
                    engine.crash(keep);
                    parts = replica(ME, engine);
                }
                2 => drop(idle(&mut parts)),
                _ => {}
            }
        }
        let from = parts.point().index.0 as usize;
        apply(&mut parts, &log[from..]);
        prop_assert_eq!(state(&parts), state(&whole));
    }

    // Guarantee (node): Installing a snapshot has the same effect on keys, the session table,
    // members, leases, users and watches as applying the entries that it replaces.
    #[test]
    fn a_snapshot_stands_for_the_entries_before_it(log in logs(60), behind in 0..30usize, at in 30..60usize) {
        let (mut a, mut b) = (replica(ME, MemoryKv::new()), replica(PEER, MemoryKv::new()));
        watch_all(&mut a);
        watch_all(&mut b);
        let mut outs_a = vec![apply(&mut a, &log[..at])];
        let mut outs_b = vec![apply(&mut b, &log[..behind])];
        outs_b.push(install(&mut a, &mut b));
        prop_assert_eq!(state(&b), state(&a));
        let restored = outs_b[1].done.iter().find_map(|done| match done {
            Done::Restored { leases, .. } => Some(leases.clone()),
            _ => None,
        });
        prop_assert_eq!(restored, Some(a.start_state().unwrap().leases));
        outs_b.push(idle(&mut b));
        for (replica, outs) in [(&mut a, &mut outs_a), (&mut b, &mut outs_b)] {
            outs.push(apply(replica, &log[at..]));
            outs.push(idle(replica));
        }
        prop_assert_eq!(state(&b), state(&a));
        let (seen_a, lives_a) = told(outs_a);
        let (seen_b, lives_b) = told(outs_b);
        prop_assert!(lives_a, "it never was behind");
        if lives_b {
            prop_assert_eq!(seen_b, seen_a, "a watch does not notice that the store was replaced");
        } else {
            // The missing events were compacted before the watch could read them: it was canceled,
            // and received nothing wrong before.
            prop_assert!(seen_a.starts_with(&seen_b));
        }
        // The installed snapshot is durable.
        let before = state(&b);
        let mut engine = b.into_engine();
        engine.crash(usize::MAX);
        prop_assert_eq!(state(&replica(PEER, engine)), before);
    }
}

#[test]
fn only_the_clients_of_this_life_of_this_node_are_answered() {
    let mut a = replica(ME, MemoryKv::new());
    let entry = |index, origin, boot, sequence| {
        let envelope = Envelope::new((origin, boot, sequence), 0, Change::Store(put("k", 0)));
        entry_with(index, Payload::Command(envelope.encode()))
    };
    let entries = [entry(1, ME, 0, 5), entry(2, ME, 1, 6), entry(3, PEER, 1, 7), entry(4, ME, 1, 6)];
    let out = apply(&mut a, &entries);
    assert_eq!(out.replies.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [6], "once, though it came twice");
    let Some(Done::Applied(applied)) = out.done.first() else { panic!("found {:?}", out.done) };
    assert_eq!((applied.index, &applied.sequences[..]), (Index(4), &[6][..]));
    assert_eq!(a.view().revision(), 4, "three changes were let through");
}

/// An entry with a change by that member.
fn by(index: u64, origin: NodeId, change: MemberChange) -> Entry {
    entry(index, origin, Change::Cluster(None, change))
}

#[test]
fn who_differs_from_the_majority_gets_the_alarm() {
    let at = Index(1);
    let corrupt = |member| Alarm { member, kind: AlarmKind::Corrupt };
    for (hashes, expected) in [
        ([7, 7, 7], vec![]),
        ([7, 8, 7], vec![corrupt(PEER)]),
        ([8, 7, 7], vec![corrupt(ME)]),
        ([7, 8, 9], vec![corrupt(NodeId(0))]),
    ] {
        let mut a = open(config(ME, &[ME, PEER, NodeId(3)]));
        let compared = |(member, hash)| by(member + 1, NodeId(member), MemberChange::Compared { at, hash });
        let compared = (1..).zip(hashes).map(compared);
        let entries: Vec<Entry> = [by(1, ME, MemberChange::Compare)].into_iter().chain(compared).collect();
        apply(&mut a, &entries[..2]);
        assert!(a.cluster().alarms.is_empty(), "one answer is compared with nothing");
        apply(&mut a, &entries[2..]);
        assert_eq!(a.cluster().alarms.iter().copied().collect::<Vec<_>>(), expected, "{hashes:?}");
    }
}

// Guarantee (node): A member rejects data that needs a newer version, and says so.
#[test]
fn what_needs_a_newer_program_is_refused_with_a_sentence() {
    let mut a = replica(ME, MemoryKv::new());
    let Entry { payload: Payload::Command(bytes), .. } = by(1, ME, MemberChange::Compare) else { panic!() };
    let mut newer = bytes.to_vec();
    newer[0] = Level::NEWEST.0 + 1;
    let expected = format!("the entry at index 1 is of {}", Level(newer[0]));
    assert_stops(&[&expected], || apply(&mut a, &[entry_with(1, Payload::Command(newer.into()))]));
}

#[test]
fn a_snapshot_that_is_gone_is_begun_anew() {
    let mut a = replica(ME, MemoryKv::new());
    let job =
        raft::Job::Read { peer: PEER, point: Some(SnapshotMeta::default()), cursor: "somewhere".into() };
    assert_eq!(snapshot_job(&mut a, job), raft::Done::Unreadable { peer: PEER });
}

// Guarantee (raft): A snapshot piece that is sent again comes from the same snapshot.
#[test]
fn a_first_piece_that_is_sent_again_is_of_the_same_snapshot() {
    let mut a = replica(ME, MemoryKv::new());
    let alarm = Alarm { member: PEER, kind: AlarmKind::NoSpace };
    let mut read = |index: u64, point: Option<SnapshotMeta>| {
        apply(&mut a, &[by(index, ME, MemberChange::Raise(alarm))]);
        read_chunk(&mut a, point, Bytes::new())
    };
    let first = read(1, None);
    // The entry in between must not begin another snapshot: a slow receiver would never get the
    // last chunk.
    assert_eq!(read(2, Some(first.0.clone())), first);
    assert_eq!(read(3, None).0.index, raft::Index(3), "a new snapshot has what was applied since");
}

// Guarantee (node): A damaged snapshot piece leaves the store unchanged.
#[test]
fn a_damaged_piece_replaces_nothing() {
    let mut b = replica(PEER, MemoryKv::new());
    let before = state(&b);
    let point = SnapshotMeta { index: Index(9), term: Term(1), ..SnapshotMeta::default() };
    let chunk = Chunk { cursor: Bytes::new(), next: None, data: Bytes::from_static(b"nonsense") };
    let job = raft::Job::Install { from: ME, point: point.clone(), chunk };
    assert_eq!(snapshot_job(&mut b, job), raft::Done::Uninstallable { point });
    assert_eq!(state(&b), before);
}

/// An entry with an operation of the cluster itself.
fn own(index: u64, operation: Operation) -> Entry {
    entry(index, INTERNAL, Change::Store(operation))
}

#[test]
fn a_sweep_does_not_run_ahead_of_what_is_durable() {
    const CHANGES: u64 = 1_000;
    let mut replica = open(changed(config(ME, &[ME]), |it| it.compact_step_changes = 1));
    let compact = Operation::Compact { revision: CHANGES as Revision };
    let operations = std::iter::repeat_n(put("k", 0), CHANGES as usize).chain([compact]);
    let entries: Vec<Entry> = (1..).zip(operations).map(|(index, operation)| own(index, operation)).collect();
    apply(&mut replica, &entries);
    let out = idle(&mut replica);
    let persisted = out.done.iter().filter(|done| matches!(done, Done::Persisted(_))).count() as u64;
    assert!(persisted >= CHANGES / 100, "it waited for the engine only {persisted} times in {CHANGES} steps");
    let pending = replica.into_engine().batches_pending() as u64;
    assert!(pending < CHANGES / 10, "{pending} steps could be lost at once");
}

// Guarantee (node): Watches receive every event of a large deletion, even if a compaction follows
// at once.
#[test]
fn a_watch_is_told_of_many_deletions_when_they_are_carried_out() {
    const KEYS: u8 = 50;
    let mut replica =
        open(changed(config(ME, &[ME]), |it| (it.compact_step_changes, it.marked_keys_min) = (7, 3)));
    let watch = |replica: &mut Replica<MemoryKv>, stream, control| {
        work(replica, Job::Watch { stream: RequestId(stream), control })
    };
    let key = |number: u8| Bytes::from(vec![b'k', number]);
    let filled: Vec<Entry> = (0..KEYS).map(|number| own(number as u64 + 1, put(key(number), 0))).collect();
    apply(&mut replica, &filled);
    for (stream, range, prev_kv) in [
        (1, KeyRange::prefix("k"), true),
        (2, KeyRange::key(key(7)), false),
        (3, KeyRange::key("other"), false),
    ] {
        let create = WatchCreate { id: 1, range, prev_kv, ..WatchCreate::default() };
        watch(&mut replica, stream, WatchControl::Create(create));
    }
    let next = KEYS as u64 + 1;
    let all = DeleteRequest { range: KeyRange::prefix("k"), prev_kv: false };
    let after =
        [own(next, Operation::Delete(all)), own(next + 1, put(key(7), 0)), own(next + 2, put("other", 0))];
    let out = apply(&mut replica, &after);
    let told = |out: &Output<Node>| -> Vec<(u64, Vec<(Revision, Bytes, bool)>)> {
        let shown =
            |event: &mvcc::Event| (event.kv.mod_revision, event.kv.key.clone(), event.prev_kv.is_some());
        let events = |reply: &Reply| match reply {
            Reply::Watch(WatchOutput::Events { events, .. }) => Some(events.iter().map(shown).collect()),
            _ => None,
        };
        out.replies.iter().filter_map(|(id, reply)| Some((id.0, events(reply)?))).collect()
    };
    let (deleted, put_again) = (KEYS as Revision + 2, KEYS as Revision + 3);
    assert_eq!(told(&out), [(3, vec![(put_again + 1, "other".into(), false)])], "others do not wait");
    assert_eq!(replica.watches_behind(), 2);
    watch(&mut replica, 2, WatchControl::Progress(None));
    let out = idle(&mut replica);
    let mut expected: Vec<_> = (0..KEYS).map(|number| (deleted, key(number), true)).collect();
    expected.push((put_again, key(7), false));
    // The watches share their events, and the API removes the previous versions for the second.
    let one = vec![(deleted, key(7), true), (put_again, key(7), false)];
    let mut found = told(&out);
    found.sort_unstable();
    assert_eq!(found, [(1, expected), (2, one)]);
    let of_one: Vec<&Reply> =
        out.replies.iter().filter(|(stream, _)| stream.0 == 2).map(|(_, reply)| reply).collect();
    let is_told = matches!(
        of_one[..],
        [Reply::Watch(WatchOutput::Events { .. }), Reply::Watch(WatchOutput::Progress { .. })]
    );
    assert!(is_told, "progress comes behind its events: {of_one:?}");
    assert_eq!(replica.watches_behind(), 0);
}

// Guarantee (node): A watch stays synced through a large batch, and its responses stay small.
#[test]
fn the_revisions_of_a_batch_reach_a_watch_in_few_outputs() {
    for (value_bytes, expected) in [(1, vec![256, 44]), (2_600, vec![100; 3])] {
        let mut replica = open(config(ME, &[ME]));
        let create = WatchCreate { range: KeyRange::prefix("k"), ..WatchCreate::default() };
        work(&mut replica, Job::Watch { stream: STREAM, control: WatchControl::Create(create) });
        let entry = |index| {
            let (key, value) = (format!("k{index:03}").into(), vec![0; value_bytes].into());
            own(index, Operation::Put(PutRequest { key, value, ..PutRequest::default() }))
        };
        let entries: Vec<Entry> = (1..=300).map(entry).chain([own(301, put("other", 0))]).collect();
        let mut found = Vec::new();
        for (_, reply) in apply(&mut replica, &entries).replies {
            if let Reply::Watch(WatchOutput::Events { revision, events, .. }) = reply {
                assert_eq!(revision, events[events.len() - 1].kv.mod_revision);
                found.push(events.len());
            }
        }
        assert_eq!((found, replica.watches_behind()), (expected, 0));
    }
}
