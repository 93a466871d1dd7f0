//! Shards whose holders have lost keys.

use synod_storage::kv::{Kv as _, Space, Span};
use synod_storage::mvcc::DeleteRequest;

use super::*;

// Guarantee (damage): The lost keys of a shard's only holder can be deleted while another member
// waits to copy that shard. The copy then ends.
#[test]
fn lost_keys_can_be_given_up_during_a_copy() {
    let mut world = World::divided(3, &[("", &[1]), ("c", &[2, 3, 4])], |_| ());
    world.fill("a", 20);
    world.fill("b", 20);
    world.run(5_000);
    world.crash(1);
    let lost = Span { start: "a".into(), end: Some("b".into()) };
    world.start(1);
    world.run(1_000);
    let engine = world.cluster.environment.replicas.get_mut(&NodeId(1)).unwrap().engine_mut();
    engine.damage_block(Space::Current, lost);
    engine.scrub();
    world.run(1_000);
    assert_eq!(world.plan(&[("", &[1, 5]), ("c", &[2, 3, 4])]), Reply::Completed);
    world.run(5_000);
    assert!(!world.replica(5).held_keys().contains(b"b"));

    let range = KeyRange { key: "a".into(), end: "b".into() };
    let deletion = Operation::Delete(DeleteRequest { range, prev_kv: false });
    world.send(1, Command::Propose(Change::Store(deletion)));
    world.run_until("the end of the gap", |world| world.replica(1).damage().damage.newest == 0);
    world.change(1, put("b", 0));
    world.change(1, Operation::Compact { revision: world.replica(1).revision() });
    world.assert_replicas_agree();
    assert_eq!(world.list(5, KeyRange::all()).count, 21);
}

impl World {
    /// Members 1 to 3 hold the first shard. Member 1 is down, and has missed a put of its keys.
    fn with_a_missed_put() -> World {
        let mut world = World::divided(3, &[("", &[1, 2, 3]), ("c", &[3, 4, 5])], |_| ());
        let leader = world.leader();
        world.ask(leader, Command::Propose(Change::Shards(Caller::Member, ShardChange::Auto(AutoMode::Off))));
        world.change(2, put("a", 0));
        world.change(2, put("b", 0));
        world.run(5_000);
        world.cluster.environment.replicas.get_mut(&NodeId(1)).unwrap().engine_mut().persist().unwrap();
        world.crash(1);
        world.run(3_000);
        world.change(2, put("a", 0));
        world
    }

    /// The member finds that out only when it reads them.
    fn lose_keys(&mut self, id: u64) {
        let replica = self.cluster.environment.replicas.get_mut(&NodeId(id)).unwrap();
        replica.engine_mut().damage_block(Space::Current, Span::ALL);
    }
}

// Guarantee (damage): A member does not give up its copy of a shard for that of a member which has
// found its own damage only when it was asked.
#[test]
fn holders_that_lose_the_same_keys_all_keep_their_data() {
    let mut world = World::with_a_missed_put();
    world.start(1);
    world.lose_keys(1);
    world.lose_keys(2);
    world.lose_keys(3);
    world.run_until("an entry that waits", |world| world.replica(1).damage().stalled_at.is_some());
    for _ in 0..2_000 {
        assert!((1..=3).all(|id| !world.replica(id).damage().must_recover));
        world.run(5);
    }
}

#[test]
fn a_member_recovers_if_the_sound_holders_have_compacted_what_it_needs() {
    let mut world = World::with_a_missed_put();
    world.change(2, Operation::Compact { revision: world.replica(2).revision() });
    world.run(10_000);
    world.start(1);
    world.lose_keys(1);
    world.run_until("a recovery", |world| world.replica(1).damage().must_recover);
}
