//! Snapshots of a divided keyspace, and replicas that are made from them.

use bytes::Bytes;
use synod_database::backup::PageOrder;
use synod_database::shard_map::{AutoMode, Division, SpanSet};
use synod_storage::kv::{MemoryKv, Span};
use synod_storage::mvcc::{CopyPage, SnapshotCursor};

use super::*;

impl World {
    /// Takes a snapshot as a driver does, and calls `meanwhile` after each page.
    fn save(&mut self, id: u64, mut meanwhile: impl FnMut(&mut World, usize)) -> Vec<Bytes> {
        let (me, view) = (NodeId(id), self.replica(id).view());
        let mut chunks = vec![view.shared_chunk(&SnapshotCursor::default(), 1 << 20).unwrap().bytes];
        let mut order = PageOrder::new(view.compacted(), view.revision());
        while let Some((span, cursor)) = order.wanted().cloned() {
            let request = RequestId(u64::MAX - chunks.len() as u64);
            let job = Job::BackupPage {
                id: request,
                span,
                cursor,
                compacted: view.compacted(),
                until: view.revision(),
            };
            let replica = self.cluster.environment.replicas.get_mut(&me).unwrap();
            let out = work(replica, job);
            out.done.into_iter().for_each(|done| self.cluster.step(me, Input::Done(done)));
            let reply = out.replies.into_iter().next().map_or_else(|| self.wait(request), |(_, reply)| reply);
            let Reply::BackupPage { page: Ok(page), .. } = reply else { panic!("{reply:?}") };
            order.advance(&CopyPage::of(&page).unwrap()).unwrap();
            chunks.push(page);
            meanwhile(self, chunks.len());
        }
        chunks
    }
}

fn founding(chunks: &[Bytes], part: Option<(&Division, NodeId)>) -> Result<Founding<MemoryKv>, String> {
    let mut restoring = Restoring::begin(MemoryKv::new()).unwrap();
    part.into_iter().for_each(|(division, member)| restoring.keep_part(division, member));
    let accepted = chunks.iter().try_for_each(|chunk| restoring.accept(chunk).map(drop));
    accepted.and_then(|()| restoring.into_founding()).map_err(|error| error.to_string())
}

fn finish(founding: Founding<MemoryKv>, me: NodeId, members: &[NodeId]) -> Replica<MemoryKv> {
    let (_, engine) = founding.finish_with_engine(raft::Configuration::of(members.iter().copied())).unwrap();
    Replica::open(config(me, members), engine).unwrap()
}

fn filled() -> World {
    let mut world = World::divided(1, SPREAD, |config| config.page_bytes = 200);
    ["a", "d", "g"].iter().for_each(|prefix| world.fill(prefix, 20));
    world.compact();
    world.fill("g", 5);
    world.assert_replicas_agree();
    world
}

fn sum(replica: &Replica<MemoryKv>, span: &Span) -> u64 {
    replica.view().span_sum(span, replica.compacted(), replica.revision()).unwrap()
}

// Guarantee (shards): A snapshot has all keys as of one revision, although keys are written,
// compacted and moved while it is taken.
#[test]
fn a_snapshot_outlasts_compactions_and_new_boundaries() {
    let mut world = filled();
    let map = world.replica(5).shard_map().clone();
    let sums = map.iter().map(|(span, shard)| sum(world.replica(shard.replicas.first().unwrap().0), &span));
    let expected = sums.fold(0, u64::wrapping_add);
    let chunks = world.save(5, |world, chunks| {
        if chunks == 2 {
            let split: Shards = &[("", &[1, 2, 3]), ("a5", &[2, 3, 4]), ("c", &[2, 3, 4]), ("f", &[1, 4])];
            assert_eq!(world.plan(split), Reply::Completed);
        }
        ["a", "d", "g"].iter().for_each(|prefix| world.fill(prefix, 2));
        world.compact();
        world.run(700);
    });
    let whole = finish(founding(&chunks, None).unwrap(), ME, &[ME]);
    assert!(!whole.is_divided() && whole.cluster().level < Level::SHARDS);
    assert_eq!(sum(&whole, &Span::ALL), expected);
}

/// The new copy has no history from before the compaction, so the other replicas must supply it.
#[test]
fn a_snapshot_outlasts_a_move_to_its_own_member() {
    let mut world = filled();
    let replicas = [(1, "", Some("c")), (2, "c", Some("f")), (4, "f", None)];
    let span = |start: &'static str, end: Option<&'static str>| Span {
        start: start.into(),
        end: end.map(Bytes::from),
    };
    let sums = replicas.map(|(id, start, end)| sum(world.replica(id), &span(start, end)));
    let chunks = world.save(5, |world, chunks| {
        if chunks == 2 {
            world.fill("g", 2);
            world.compact();
            assert_eq!(world.plan(&[("", &[1, 2, 3]), ("c", &[2, 3, 4]), ("f", &[4, 5])]), Reply::Completed);
            world.run(2_000);
            assert!(world.replica(5).held_keys().covers(&span("f", None)));
        }
    });
    let whole = finish(founding(&chunks, None).unwrap(), ME, &[ME]);
    assert_eq!(sum(&whole, &Span::ALL), sums.into_iter().fold(0, u64::wrapping_add));
}

// Guarantee (shards): Members that are restored from one snapshot agree about the shards, and each
// keeps only its own. The planner keeps its mode.
#[test]
fn restored_members_agree_and_keep_their_parts() {
    let mut world = filled();
    world.set_mode(AutoMode::On);
    world.run(500);
    let chunks = world.save(5, |_, _| ());
    let members: Vec<NodeId> = (11..15).map(NodeId).collect();
    let whole = founding(&chunks, None).unwrap();
    let division = Division::new(&whole.sample().unwrap(), &members.iter().copied().collect(), 2).unwrap();
    let whole = finish(whole, ME, &[ME]);
    let restore = |me: &NodeId| {
        // Some skip the other keys, and some remove them afterwards.
        let mut founding = founding(&chunks, (me.0 < 13).then_some((&division, *me))).unwrap();
        founding.divide(division.clone(), *me).unwrap();
        finish(founding, *me, &members)
    };
    let replicas: Vec<_> = members.iter().map(restore).collect();
    for replica in &replicas {
        assert_eq!((replica.shard_map(), replica.cluster().level), (replicas[0].shard_map(), Level::SHARDS));
        assert!(replica.held_keys().spans().iter().all(|span| sum(replica, span) == sum(&whole, span)));
        assert_ne!(*replica.held_keys(), SpanSet::all());
        assert_eq!(replica.auto_mode(), AutoMode::On);
    }
    let keys = |replica: &Replica<MemoryKv>| replica.view().span_size(&Span::ALL).unwrap().keys;
    assert_eq!(replicas.iter().map(keys).sum::<u64>(), 2 * keys(&whole));
}

#[test]
fn a_snapshot_that_lacks_keys_is_refused() {
    let mut world = filled();
    let chunks = world.save(1, |_, _| ());
    for lost in 1..chunks.len() {
        let error = founding(&[&chunks[..lost], &chunks[lost + 1..]].concat(), None).err().unwrap();
        assert!(error.contains("page is missing"), "{error}");
    }
    let own = world.replica(1).view().snapshot_chunk(&SnapshotCursor::default(), 1 << 20).unwrap().bytes;
    assert!(founding(&[own], None).err().unwrap().contains("only one member's part"));
}

// Guarantee (shards): The history in a snapshot takes no more pages with many shards than with one.
#[test]
fn the_pages_of_many_shards_are_merged() {
    for silent in [None, Some(2)] {
        let mut world = World::finely_divided(2);
        (0..60).for_each(|rank| world.fill(&format!("k{:02}", rank * 7 % 60), 2));
        world.elect(1);
        world.run(1_500);
        let map = world.replica(5).shard_map().clone();
        let sums =
            map.iter().map(|(span, shard)| sum(world.replica(shard.replicas.first().unwrap().0), &span));
        let expected = sums.fold(0, u64::wrapping_add);
        silent.into_iter().for_each(|id| world.crash(id));
        let chunks = world.save(5, |_, _| ());
        assert!(silent.is_some() || chunks.len() <= 4, "{} pages", chunks.len());
        assert_eq!(sum(&finish(founding(&chunks, None).unwrap(), ME, &[ME]), &Span::ALL), expected);
    }
}
