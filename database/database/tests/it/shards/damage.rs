//! A shard whose only holder has lost keys.

use synod_storage::kv::{Space, Span};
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
    let engine = world.cluster.environment.0.get_mut(&NodeId(1)).unwrap().engine_mut();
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
