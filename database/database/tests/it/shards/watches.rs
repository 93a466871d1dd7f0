//! Watches through members that lack some of their keys.

use std::collections::BTreeSet;

use synod_database::watch::*;
use synod_sim::Stream;
use synod_storage::kv::{MemoryKv, Span};
use synod_storage::mvcc::{Event, *};

use super::requests::{operation, range};
use super::*;

/// A client's stream of watches at one member.
#[derive(Clone, Copy)]
pub(super) struct Client {
    node: u64,
    stream: RequestId,
}

impl Client {
    pub(super) fn at(node: u64) -> Client {
        Client { node, stream: RequestId(1 << 40 | node) }
    }

    fn control(self, world: &mut World, control: WatchControl) {
        world.send(self.node, Command::Watch { stream: self.stream, control });
    }

    pub(super) fn watch(self, world: &mut World, id: WatchId, range: KeyRange, start_revision: Revision) {
        let create = WatchCreate { id, range, start_revision, prev_kv: true, ..WatchCreate::default() };
        self.control(world, WatchControl::Create(create));
    }

    fn take(self, world: &mut World) {
        world.send(self.node, Command::WatchTaken { stream: self.stream, outputs: STREAM_OUTPUTS_MAX });
    }

    fn outputs(self, world: &World) -> impl Iterator<Item = &WatchOutput> {
        world.cluster.replies.iter().filter_map(move |(.., id, reply)| match reply {
            Reply::Watch(output) if *id == self.stream => Some(output),
            _ => None,
        })
    }

    /// The events of a watch, output by output.
    fn batches(self, world: &World, watch: WatchId) -> impl Iterator<Item = &[Event]> {
        self.outputs(world).filter_map(move |output| match output {
            WatchOutput::Events { id, events, .. } if *id == watch => Some(&events[..]),
            _ => None,
        })
    }

    /// The events of a watch as text: `a` for a put, `-a` for a deletion.
    fn seen(self, world: &World, watch: WatchId) -> String {
        let text = |event: &Event| {
            let sign = if event.kind == EventKind::Delete { "-" } else { "" };
            format!("{sign}{}", String::from_utf8_lossy(&event.kv.key))
        };
        self.batches(world, watch).flatten().map(text).collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    pub(super) fn expect(self, world: &mut World, watch: WatchId, events: &str) {
        world.run_until(events, |world| self.seen(world, watch).len() >= events.len());
        assert_eq!(self.seen(world, watch), events);
    }

    fn progress(self, world: &World) -> Vec<(Option<WatchId>, Revision)> {
        let progress = |output: &WatchOutput| match output {
            WatchOutput::Progress { id, revision } => Some((*id, *revision)),
            _ => None,
        };
        self.outputs(world).filter_map(progress).collect()
    }

    pub(super) fn ends(self, world: &World) -> Vec<(WatchId, WatchEnd)> {
        let end = |output: &WatchOutput| match output {
            WatchOutput::Canceled { id, reason, .. } => Some((*id, reason.clone())),
            _ => None,
        };
        let mut ends: Vec<(WatchId, WatchEnd)> = self.outputs(world).filter_map(end).collect();
        ends.sort_by_key(|(id, _)| *id);
        ends
    }
}

fn between(key: &'static str, end: &'static str) -> KeyRange {
    KeyRange { key: key.into(), end: end.into() }
}

fn delete(range: KeyRange) -> Operation {
    Operation::Delete(DeleteRequest { range, prev_kv: false })
}

fn puts(keys: impl IntoIterator<Item = String>, lease: LeaseId) -> Operation {
    let put = |key: String| PutRequest { key: key.into(), value: "v".into(), lease, ..PutRequest::default() };
    let success = keys.into_iter().map(put).map(RequestOp::Put).collect();
    Operation::Txn(TxnRequest { success, ..TxnRequest::default() })
}

/// Applies an operation and runs for a second. Returns the sizes in bytes of the messages that ask
/// for events, and of those that carry them.
fn traffic(world: &mut World, operation: Operation) -> (Vec<usize>, Vec<usize>) {
    world.send(1, Command::Propose(Change::Store(operation)));
    let (mut known, mut requests, mut responses) = (BTreeSet::new(), Vec::new(), Vec::new());
    world.cluster.run(Duration::from_secs(1), |cluster| {
        for sent in cluster.network.iter().filter(|sent| known.insert(sent.id)) {
            let text = format!("{:?}", sent.message);
            if text.contains("events") {
                let sizes = if text.contains('?') { &mut requests } else { &mut responses };
                sizes.push(shard_bytes(&sent.message));
            }
        }
    });
    (requests, responses)
}

/// Creates random watches at all members while random operations run and `disturb` does its part.
/// Returns whether each watch has got the events of one store of all keys, in whole revisions.
fn watches_agree(seed: u64, world: &mut World, mut disturb: impl FnMut(&mut World, u64)) -> bool {
    let (mut draw, mut whole) = (Stream::named(seed, "watches"), Store::open(MemoryKv::new()).unwrap());
    let (mut all, mut watches) = (Vec::new(), Vec::new());
    for step in 0..100 {
        disturb(world, step);
        if step < 80 && step % 2 == 0 {
            let (client, newest) = (Client::at(draw.between(1, 5)), whole.revision() as u64);
            let create = WatchCreate {
                id: step as WatchId,
                range: if draw.below(3) == 0 { KeyRange::all() } else { range(&mut draw) },
                start_revision: draw.between(1, newest + 3) as Revision,
                no_put: draw.below(6) == 0,
                no_delete: draw.below(6) == 0,
                prev_kv: draw.below(2) == 0,
            };
            client.control(world, WatchControl::Create(create.clone()));
            watches.push((client, create));
        }
        let (operation, index) = (operation(&mut draw, whole.revision()), whole.applied_index() + 1);
        match operation {
            Operation::Compact { .. } => continue,
            _ if check_operation(&operation, TXN_OPERATIONS_MAX).is_err() => continue,
            Operation::LeaseGrant { .. } => drop(whole.apply(index, &operation, Events::Skip).unwrap()),
            _ => {
                let applied = whole.apply_parts(index, &operation, None, &[Span::ALL], Events::Collect);
                all.extend(applied.unwrap().events);
            }
        }
        let leader = world.leader();
        world.ask(leader, Command::Propose(Change::Store(operation)));
    }
    for _ in 0..4 {
        (1..=5).for_each(|node| Client::at(node).take(world));
        world.run(2_000);
    }
    assert!(all.len() > 40, "expected many events, found {}", all.len());
    watches.iter().all(|(client, create)| {
        let is_wanted = |event: &&Event| {
            let is_filtered = if event.kind == EventKind::Put { create.no_put } else { create.no_delete };
            !is_filtered
                && create.range.contains(&event.kv.key)
                && event.kv.mod_revision >= create.start_revision
        };
        let shown = |event: &Event| Event {
            prev_kv: event.prev_kv.clone().filter(|_| create.prev_kv),
            ..event.clone()
        };
        let batches: Vec<&[Event]> = client.batches(world, create.id).collect();
        batches.is_sorted_by(|a, b| a[a.len() - 1].kv.mod_revision < b[0].kv.mod_revision)
            && batches.into_iter().flatten().map(shown).eq(all.iter().filter(is_wanted).map(shown))
    })
}

// Guarantee (shards): A watch gets the events that one store of all keys would give it, in the same
// order, whichever shards its member holds.
#[test]
fn every_member_gives_the_events_of_a_store_of_all_keys() {
    for (seed, page_bytes) in [(1, 1), (2, 300), (3, 1 << 20)] {
        let mut world = World::divided(seed, SPREAD, |config| config.page_bytes = page_bytes);
        assert!(watches_agree(seed, &mut world, |_, _| ()), "seed {seed}");
    }
}

#[test]
fn a_watch_that_follows_its_fastest_shard_loses_events() {
    let mut world = World::divided(1, SPREAD, |it| it.flaw = Some(ShardFlaw::WatchFollowsFastestPart));
    assert!(!watches_agree(1, &mut world, |_, _| ()));
}

// Guarantee (shards): Watches go on without a gap while shards are split, moved and merged.
#[test]
fn watches_go_on_while_shards_change() {
    let plans: [Shards; 4] = [
        &[("", &[1, 2, 3]), ("b", &[5]), ("c", &[2, 3, 4]), ("e", &[1, 5]), ("f", &[1, 4])],
        &[("", &[4, 5]), ("b", &[4, 5]), ("c", &[4, 5]), ("e", &[2]), ("f", &[2])],
        &[("", &[4, 5]), ("e", &[2])],
        &[("", &[1, 3]), ("d", &[3]), ("e", &[3, 5])],
    ];
    for (seed, page_bytes) in [(4, 200), (5, 1 << 20)] {
        let mut world = World::divided(seed, SPREAD, |config| config.page_bytes = page_bytes);
        let disturb = |world: &mut World, step: u64| {
            world.run(40);
            if step % 20 == 19 && step < 80 {
                world.settle();
                assert_eq!(world.plan(plans[step as usize / 20]), Reply::Completed);
            }
        };
        assert!(watches_agree(seed, &mut world, disturb), "seed {seed}");
    }
}

#[test]
fn a_watch_goes_on_when_the_keyspace_is_divided() {
    let (mut world, client) = (World::new(1, |_| ()), Client::at(5));
    client.watch(&mut world, 0, KeyRange::all(), 0);
    world.change(1, puts(["g", "a"].map(String::from), 0));
    assert_eq!(world.plan(SPREAD), Reply::Completed);
    world.change(1, put("d", 0));
    client.watch(&mut world, 1, KeyRange::all(), 1);
    client.expect(&mut world, 0, "g a d");
    client.expect(&mut world, 1, "g a d");
}

// Guarantee (shards): A watch whose keys do not change causes no messages between members. It still
// reports progress and survives compactions.
#[test]
fn an_idle_watch_needs_no_other_member() {
    let (mut world, client) = (World::divided(1, SPREAD, |_| ()), Client::at(5));
    client.watch(&mut world, 0, between("b", "g"), 0);
    for key in ["a", "g", "h"] {
        assert_eq!(traffic(&mut world, put(key, 0)), (vec![], vec![]));
    }
    let revision = world.replica(5).revision();
    world.change(1, Operation::Compact { revision });
    world.run(10_000);
    client.control(&mut world, WatchControl::Progress(None));
    assert_eq!(client.progress(&world), [(None, revision)]);
    // Only the shard of the key is asked.
    assert_eq!(traffic(&mut world, put("d", 0)).0.len(), 1);
    client.expect(&mut world, 0, "d");
}

#[test]
fn a_remote_watch_from_the_future_has_no_progress_before_its_start() {
    let (mut world, client) = (World::divided(1, SPREAD, |_| ()), Client::at(5));
    let start = world.replica(5).revision() + 2;
    client.watch(&mut world, 0, between("b", "g"), start);
    for _ in 0..2 {
        traffic(&mut world, put("d", 0));
        [None, Some(0)].into_iter().for_each(|id| client.control(&mut world, WatchControl::Progress(id)));
    }
    assert_eq!(client.progress(&world), [(None, start), (Some(0), start)]);
}

// Guarantee (shards): A member fetches the events for all its watches of a shard with one call.
#[test]
fn the_end_of_a_lease_costs_one_call_for_each_shard() {
    let (mut world, client) = (World::divided(1, SPREAD, |_| ()), Client::at(5));
    world.change(1, Operation::LeaseGrant { id: 1, ttl_seconds: 600 });
    world.change(5, puts(["a7", "d8", "g9"].map(String::from), 1));
    for id in 0..3_000 {
        client.watch(
            &mut world,
            id,
            KeyRange::key(format!("{}{}", ["a", "d", "g"][id as usize % 3], id / 3)),
            0,
        );
    }
    let (requests, _) = traffic(&mut world, Operation::LeaseRevoke { id: 1 });
    assert!(requests.len() <= 3 && requests.iter().all(|bytes| *bytes < 1_000), "{requests:?}");
    assert_eq!([21, 25, 29].map(|id| client.seen(&world, id)), ["-a7", "-d8", "-g9"]);
    assert_eq!(world.replica(5).watches_behind(), 0);
}

#[test]
fn keys_that_nobody_watches_are_not_fetched() {
    let (mut world, client) = (World::divided(1, SPREAD, |_| ()), Client::at(5));
    client.watch(&mut world, 0, KeyRange::key("a"), 0);
    client.watch(&mut world, 1, KeyRange::key("b"), 0);
    let keys = (0..100).map(|number| format!("a{number}")).chain(["a", "b"].map(String::from));
    let (_, responses) = traffic(&mut world, puts(keys, 0));
    assert!(matches!(responses[..], [..300]), "{responses:?}");
    assert_eq!([0, 1].map(|id| client.seen(&world, id)), ["a", "b"]);
}

// Guarantee (shards): The events of a large revision are fetched in pages, but reach the watch
// together.
#[test]
fn a_large_revision_travels_in_pages() {
    let (mut world, client) = (World::divided(1, SPREAD, |it| it.page_bytes = 1_000), Client::at(5));
    world.change(5, puts((0..120).map(|number| format!("{}{number}", ["a", "g"][number % 2])), 0));
    client.watch(&mut world, 0, KeyRange::all(), 0);
    let (_, responses) = traffic(&mut world, delete(KeyRange::all()));
    assert!(responses.len() > 5 && responses.iter().all(|bytes| *bytes < 2_000), "{responses:?}");
    let [events] = client.batches(&world, 0).collect::<Vec<_>>()[..] else { panic!("expected one output") };
    assert!(events.is_sorted_by_key(|event| &event.kv.key) && events.iter().all(|it| it.prev_kv.is_some()));
    assert_eq!(events.len(), 120);
}

// Guarantee (shards): A compaction right after a change does not cancel a synced watch.
#[test]
fn a_compaction_waits_for_the_watches_at_other_members() {
    let (mut world, client) = (World::divided(1, SPREAD, |_| ()), Client::at(5));
    let keys = (0..RANGE_TOMBSTONE_KEYS_MIN).map(|number| format!("d{number}")).collect::<Vec<_>>();
    keys.chunks(TXN_OPERATIONS_MAX).for_each(|keys| drop(world.change(2, puts(keys.to_vec(), 0))));
    world.change(5, put("a", 0));
    client.watch(&mut world, 0, KeyRange::key("a"), 0);
    client.watch(&mut world, 1, KeyRange::key("d7"), 0);
    // The requests of member 5 arrive after the compaction.
    let slow = synod_sim::Delay::Constant(Duration::from_millis(300));
    world.cluster.delays.extend((1..5).map(|peer| ((NodeId(5), NodeId(peer)), slow.clone())));
    let start = world.replica(5).revision();
    for operation in [put("a", 0), delete(between("d", "e")), put("a", 0), put("g", 0)] {
        world.change(2, operation);
    }
    world.change(2, Operation::Compact { revision: start + 4 });
    let physical = world.send(2, Command::AwaitCompaction(start + 4));
    client.expect(&mut world, 0, "a a");
    client.expect(&mut world, 1, "-d7");
    assert!(
        [0, 1].iter().flat_map(|id| client.batches(&world, *id).flatten()).all(|it| it.prev_kv.is_some())
    );
    assert_eq!(world.cluster.reply(physical), None);

    // A new watch is refused at once, though the replicas still have its events.
    client.watch(&mut world, 2, KeyRange::key("a"), start + 1);
    assert_eq!(client.ends(&world), [(2, WatchEnd::Compacted(start + 4))]);
    assert_eq!(world.wait(physical), Reply::Completed);
}

#[test]
fn a_slow_client_gets_bounded_outputs_and_misses_nothing_but_compacted_events() {
    let (mut world, client) = (World::divided(1, SPREAD, |_| ()), Client::at(5));
    let watches = WatchId::from(STREAM_OUTPUTS_MAX);
    (0..=watches).for_each(|id| client.watch(&mut world, id, KeyRange::key("a"), 0));
    let outputs = |world: &World| client.outputs(world).count() as WatchId - (watches + 1);
    for _ in 0..2 {
        traffic(&mut world, put("a", 0));
    }
    client.control(&mut world, WatchControl::Progress(None));
    assert_eq!(outputs(&world), watches);
    for _ in 0..2 {
        client.take(&mut world);
        world.run(500);
    }
    assert!((0..=watches).all(|id| client.seen(&world, id) == "a a"));
    assert!(matches!(client.outputs(&world).last(), Some(WatchOutput::Progress { revision: 3, .. })));

    for key in ["a", "a", "b"] {
        traffic(&mut world, put(key, 0));
    }
    world.change(1, Operation::Compact { revision: 6 });
    world.run(10_000);
    client.take(&mut world);
    world.run(1_000);
    assert_eq!(client.ends(&world), (0..=watches).map(|id| (id, WatchEnd::Compacted(6))).collect::<Vec<_>>());
}

#[test]
fn a_watch_goes_to_another_replica_when_one_is_silent() {
    for silent in [1, 2, 3] {
        let (mut world, client) = (World::divided(3, SPREAD, |_| ()), Client::at(5));
        client.watch(&mut world, 0, between("a", "f"), 0);
        world.change(5, put("a", 0));
        world.crash(silent);
        world.change(5, puts(["d", "b"].map(String::from), 0));
        client.expect(&mut world, 0, "a d b");
    }
}

// Guarantee (shards): While all replicas of a shard are down, only the watches of its keys wait.
// They go on when a replica is back.
#[test]
fn a_shard_that_is_away_stalls_only_its_own_watches() {
    let (mut world, client) = (World::divided(2, &[("", &[1]), ("c", &[2, 3, 4])], |_| ()), Client::at(5));
    world.change(5, Operation::LeaseGrant { id: 1, ttl_seconds: 600 });
    world.change(5, puts(["a", "d"].map(String::from), 1));
    client.watch(&mut world, 0, KeyRange::all(), 0);
    client.watch(&mut world, 1, between("c", "z"), 0);
    world.run(2_000);
    world.crash(1);
    world.change(5, Operation::LeaseRevoke { id: 1 });
    world.change(5, put("e", 0));
    client.expect(&mut world, 1, "-d e");
    [None, Some(0), Some(1)]
        .into_iter()
        .for_each(|id| client.control(&mut world, WatchControl::Progress(id)));
    world.run(20_000);
    assert_eq!((client.seen(&world, 0), client.progress(&world)), (String::new(), vec![(Some(1), 4)]));
    world.start(1);
    client.expect(&mut world, 0, "-a -d e");
    assert_eq!(client.progress(&world), [(Some(1), 4), (None, 4), (Some(0), 4)]);
}

// Guarantee (shards): Watches miss no event when their member installs a snapshot.
#[test]
fn watches_go_on_after_a_snapshot() {
    let (mut world, client) =
        (World::divided(1, &[("", &[1, 2, 3]), ("c", &[3, 4, 5])], |_| ()), Client::at(5));
    for (id, range) in [(0, KeyRange::key("a")), (1, KeyRange::key("d")), (2, KeyRange::all())] {
        client.watch(&mut world, id, range, 0);
    }
    world.cluster.isolate(NodeId(5));
    world.change(1, puts(["d", "a"].map(String::from), 0));
    for _ in 0..40 {
        world.change(1, delete(KeyRange::key("b")));
        world.run(200);
    }
    let leader = world.leader();
    assert!(world.replica(leader).shard_map().truncation.0 > world.replica(5).point().index.0 + 20);
    world.cluster.cut.clear();
    client.expect(&mut world, 2, "d a");
    world.run(5_000);
    world.change(5, puts(["a", "d"].map(String::from), 0));
    for (id, events) in [(0, "a a"), (1, "d d"), (2, "d a a d")] {
        client.expect(&mut world, id, events);
    }
}

#[test]
fn a_new_watch_with_the_id_of_a_canceled_one_gets_none_of_its_events() {
    let (mut world, client) = (World::divided(1, SPREAD, |_| ()), Client::at(5));
    world.change(5, put("a", 0));
    client.watch(&mut world, 0, KeyRange::key("a"), 1);
    client.control(&mut world, WatchControl::Cancel(0));
    client.watch(&mut world, 0, KeyRange::key("a"), 0);
    world.run(1_000);
    assert_eq!((client.seen(&world, 0), client.ends(&world)), (String::new(), vec![(0, WatchEnd::Asked)]));
    world.send(5, Command::WatchClosed { stream: client.stream });
    assert_eq!(traffic(&mut world, put("a", 0)), (vec![], vec![]));
}

#[test]
fn an_event_that_is_larger_than_a_frame_travels_in_pieces() {
    let (mut world, client) = (World::divided(1, &[("", &[1])], |_| ()), Client::at(5));
    let value = |byte| bytes::Bytes::from(vec![byte; 9 << 20]);
    for byte in [1, 2] {
        let put = PutRequest { key: "a".into(), value: value(byte), ..PutRequest::default() };
        world.change(1, Operation::Put(put));
    }
    client.watch(&mut world, 0, KeyRange::key("a"), 3);
    let mut largest = 0;
    world.cluster.run(Duration::from_millis(100), |cluster| {
        for sent in &cluster.network {
            largest = largest.max(shard_bytes(&sent.message));
        }
    });
    assert!((1 << 20..8 << 20).contains(&largest), "found a message of {largest} bytes");
    client.expect(&mut world, 0, "a");
    let event = &client.batches(&world, 0).next().unwrap()[0];
    assert!(event.kv.value == value(2) && event.prev_kv.as_ref().unwrap().value == value(1));
}

// Guarantee (shards): A watch from an old revision costs calls for each member, not for each shard.
#[test]
fn the_history_of_many_shards_takes_few_calls() {
    for silent in [None, Some(2)] {
        let mut world = World::finely_divided(1);
        let keys = Vec::from_iter((0..60).rev().map(|rank| format!("k{rank:02}")));
        keys.iter().for_each(|key| _ = world.change(1, put(key.clone(), 0)));
        world.elect(1);
        world.run(1_000);
        silent.into_iter().for_each(|id| world.crash(id));
        let client = Client::at(5);
        client.watch(&mut world, 1, KeyRange::all(), 1);
        let sent = world.traffic_until("all events", |world| client.seen(world, 1) == keys.join(" "));
        // A frame may have several calls, but its text names only the first one.
        let calls = sent.iter().filter(|message| format!("{message:?}").contains("events from"));
        let (count, bytes) = calls.fold((0, 0), |sum, call| (sum.0 + 1, sum.1 + shard_bytes(call)));
        assert!((1..=5).contains(&count) && bytes < 1_000, "{count} calls with {bytes} bytes");
    }
}

// Guarantee (shards): A watch over several shards gets at most one page in a response.
#[test]
fn the_pages_of_several_parts_are_not_joined_into_one_output() {
    let mut world = World::divided(1, &[("", &[1, 2]), ("f", &[3, 4])], |config| config.page_bytes = 4_000);
    let keys: Vec<String> = (0..40).map(|number| format!("{}{number}", ["a", "g"][number % 2])).collect();
    for key in &keys {
        let put =
            PutRequest { key: key.clone().into(), value: vec![0; 1_000].into(), ..PutRequest::default() };
        world.change(1, Operation::Put(put));
    }
    let client = Client::at(5);
    client.watch(&mut world, 1, KeyRange::all(), 1);
    client.expect(&mut world, 1, &keys.join(" "));
    assert_eq!(client.batches(&world, 1).map(<[Event]>::len).max(), Some(4));
}

// Guarantee (shards): A watch that is far behind fetches larger pages, so that it gains on its
// writers.
#[test]
fn an_old_watch_gets_several_pages_in_a_round_trip() {
    let mut world = World::divided(1, &[("", &[1, 2]), ("f", &[3, 4])], |config| config.page_bytes = 4_000);
    for number in 0..1_010 {
        let value = vec![0; 1_000].into();
        let key = if number < 40 { "a" } else { "g" }.into();
        world.change(1, Operation::Put(PutRequest { key, value, ..PutRequest::default() }));
    }
    Client::at(5).watch(&mut world, 1, KeyRange::key("a"), 1);
    let (_, responses) = traffic(&mut world, put("g", 0));
    assert!((12_000..20_000).contains(responses.iter().max().unwrap()), "{responses:?}");
}
