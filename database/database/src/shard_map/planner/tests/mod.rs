//! The planner in a model of a cluster.

mod advice;
mod model;
mod worlds;

use self::model::{Model, QUOTA_BYTES};
use super::*;
use crate::shard_map::placement;
use crate::shard_map::rebalance::Refusal;

fn two_shards() -> Model {
    Model::new(7, &[("", [1, 2, 3]), ("m", [3, 4, 5])])
}

fn unsound(ids: &[u64], shards: usize) -> Reason {
    Reason::Unsound(ids.iter().copied().map(NodeId).collect(), shards)
}

// Guarantee (shards): The planner replaces a replica that stays down, behind or corrupt, and does
// so sooner if its shard has lost its majority.
#[test]
fn an_unsound_replica_is_replaced_after_a_time() {
    for condition in [Condition::Absent, Condition::Behind, Condition::Corrupt] {
        let mut model = two_shards().in_mode(AutoMode::Repair);
        model.member(3).condition = condition;
        assert_eq!(model.run(), [(300, unsound(&[3], 2))]);
        assert!(model.targets().iter().all(|target| target.len() == 3 && !target.contains(&3)));
    }
    let mut model = two_shards().in_mode(AutoMode::Repair);
    [2, 3].into_iter().for_each(|id| model.member(id).condition = Condition::Absent);
    assert_eq!(model.run(), [(30, unsound(&[2, 3], 1)), (300, unsound(&[3], 1))]);
}

#[test]
fn a_nearly_full_member_gets_room_before_its_shards_are_split() {
    let mut model = Model::new(7, &[("", [1, 2, 3]), ("g", [1, 4, 5]), ("m", [1, 2, 6])]);
    ["a", "h", "n"].into_iter().for_each(|prefix| model.put(prefix, 250, (1_000, 0)));
    let reason = model.next().map(|step| step.reason);
    assert!(matches!(reason, Some(Reason::Full(NodeId(1), _))), "{reason:?}");
}

// Guarantee (shards): A member that keeps crashing is replaced, and gets no shards back while it
// does.
#[test]
fn a_return_resets_no_timer() {
    for (down, up) in [(200, 10), (5, 30)] {
        let mut model = Model::new(4, &[("", [1, 2, 3])]).in_zones("abcc");
        let mut reasons = Vec::new();
        for (condition, seconds) in [(Condition::Absent, down), (Condition::Sound, up)].repeat(30) {
            model.set(&[1], condition);
            reasons.extend(model.run_for(Some(seconds), &|_, _| ()).into_iter().map(|(_, reason)| reason));
        }
        assert_eq!(
            (reasons, model.waits()),
            (vec![unsound(&[1], 1)], vec![(Aim::Zones, Obstacle::Suspect, 1)])
        );
    }
}

// Guarantee (shards): To relieve a member, the planner gives up a third zone before a second one.
#[test]
fn all_copies_share_a_zone_only_as_a_last_resort() {
    let shards = [("", [1, 2, 4]), ("g", [1, 4, 5]), ("m", [2, 4, 5])];
    let mut model = Model::new(5, &shards).in_zones("aaabc").in_mode(AutoMode::Repair);
    [("a", 400_000), ("h", 200_000), ("n", 200_000)].iter().for_each(|it| model.put(it.0, 1, (it.1, 0)));
    assert!(matches!(model.run()[0], (0, Reason::Full(NodeId(4), _))));
    assert!(!model.targets().contains(&vec![1, 2, 3]), "{:?}", model.targets());
}

#[test]
fn a_replica_that_will_be_away_is_better_than_a_dead_one() {
    let mut model = Model::new(4, &[("", [1, 2, 3])]).in_mode(AutoMode::Off);
    model.intend(|it| it.away.extend([2, 3].map(|id| (NodeId(id), 1_800))));
    model.set(&[1], Condition::Absent);
    model.run_for(Some(400), &|_, _| ());
    model.mode = AutoMode::Repair;
    model.run();
    assert_eq!(model.targets(), [[2, 3, 4]]);
    assert_eq!(model.waits(), [(Aim::Evacuation, Obstacle::NoMember, 1)]);
}

#[test]
fn a_member_that_often_catches_up_stays() {
    let mut model = two_shards();
    for (condition, seconds) in [(Condition::Behind, 40), (Condition::Sound, 10)].repeat(40) {
        model.set(&[1], condition);
        assert_eq!((model.run_for(Some(seconds), &|_, _| ()), model.waits()), (vec![], vec![]));
    }
}

#[test]
fn a_move_to_an_absent_member_is_given_up() {
    let mut model = two_shards();
    model.map.shards[0].target = [2, 3, 7].map(NodeId).into();
    model.intend(|it| it.away.extend([(NodeId(7), 1_800)]));
    model.set(&[7], Condition::Absent);
    assert_eq!((model.run(), model.targets().remove(0)), (vec![(60, unsound(&[7], 1))], vec![1, 2, 3]));
}

// Guarantee (shards): The planner does nothing when it is off, or in a whole keyspace.
#[test]
fn the_planner_keeps_out() {
    let mut off = two_shards().in_mode(AutoMode::Off);
    off.set(&[1], Condition::Absent);
    let mut whole = Model::new(3, &[("", [1, 2, 3])]);
    whole.put("a", 900, (1_000, 1));
    assert_eq!([off.next(), whole.next()], [None, None]);
    assert_eq!(off.waits(), [(Aim::Copies, Obstacle::Off, 1)]);
}

// Guarantee (shards): Data that is gone holds up no repair.
#[test]
fn room_goes_by_the_present_bytes() {
    let mut model = Model::new(4, &[("", [1, 2, 3]), ("m", [2, 3, 4])]);
    (2..=3).for_each(|id| model.member(id).quota_bytes = Some(3 * QUOTA_BYTES));
    ["a", "n"].into_iter().for_each(|prefix| model.put(prefix, 1, (600_000, 0)));
    model.set(&[1], Condition::Absent);
    model.run_for(Some(400), &|_, _| ());
    assert_eq!(model.waits(), [(Aim::Copies, Obstacle::NoRoom, 1)]);
    model.delete("n");
    assert_eq!(model.run()[0], (0, unsound(&[1], 1)));
}

// Guarantee (shards): If the history of one key fills its members, all other keys move away.
#[test]
fn a_large_key_is_left_alone_with_its_members() {
    for mode in [AutoMode::On, AutoMode::Repair] {
        let mut model = Model::new(6, &[("", [1, 2, 3])]).in_mode(mode);
        model.put("k", 20, (100, 0));
        model.put("k0007", 1, (QUOTA_BYTES, 0));
        model.run();
        assert_eq!(model.targets(), [[4, 5, 6], [1, 2, 3], [4, 5, 6]]);
        assert_eq!(model.waits(), [(Aim::Room, Obstacle::SingleKey, 1)]);
    }
}

// Guarantee (shards): Compactions do not make the planner move shards to and fro.
#[test]
fn the_peaks_of_the_history_damp_the_moves() {
    let mut model = Model::new(8, &[("", [1, 2, 3])]).in_zones("abcabcab");
    model.put("a", 60, (10_000, 0));
    for (round, bytes) in [16_000, 1_000].repeat(8).into_iter().enumerate() {
        model.put("b", 60, (bytes, 0));
        let steps = model.run_for(Some(150), &|_, _| ());
        assert!(round < 4 || steps.is_empty(), "round {round}: {steps:?}");
    }
}

// Guarantee (shards): Members that are away by announcement are replaced only after their time. A
// shard whose majority they would take with them gets another replica first.
#[test]
fn an_announced_absence_is_awaited() {
    for (ids, first) in [([1, 4], None), ([1, 2], Some((0, Reason::Leaving([NodeId(2)].into(), 1))))] {
        let mut model = two_shards();
        model.intend(|it| it.away.extend(ids.map(|id| (NodeId(id), 1_800))));
        assert_eq!(model.run(), Vec::from_iter(first));
        model.set(&ids, Condition::Absent);
        assert_eq!(model.run_for(Some(1_800), &|_, _| ()), []);
        assert!(matches!(model.waits()[..], [(Aim::Copies, Obstacle::Away, _)]));
        assert!(matches!(model.run()[..], [(300, Reason::Unsound(..))]));
    }
}

#[test]
fn a_shard_without_a_source_splits_no_other() {
    let mut model = Model::new(7, &[("", [1, 2, 3]), ("m", [4, 5, 6])]).in_mode(AutoMode::Repair);
    model.put("n", 200, (1_000, 0));
    model.set(&[1, 2, 3], Condition::Absent);
    assert_eq!(model.run(), []);
}

#[test]
fn the_parts_of_a_pinned_shard_stay_pinned_unless_they_move() {
    let mut model = two_shards();
    model.intend(|it| it.pinned.extend([Bytes::from("m")]));
    let mut plan = model.map.unchanged();
    plan.shards
        .extend([("p", [3, 4, 5]), ("t", [3, 4, 6])].map(|(at, ids)| (at.into(), ids.map(NodeId).into())));
    model.accept(plan);
    assert_eq!(model.intents.pinned, ["m", "p"].map(Bytes::from).into());
}

// Guarantee (shards): The planner keeps the boundaries and the places that an operator has chosen,
// until a member is nearly full.
#[test]
fn pins_hold() {
    let mut model = Model::new(6, &[("", [1, 2, 3]), ("m", [1, 2, 3])]);
    model.intend(|it| it.pinned.extend(["", "m"].map(Bytes::from)));
    ["a", "n"].into_iter().for_each(|prefix| model.put(prefix, 40, (10_000, 0)));
    assert_eq!((model.run(), model.waits()), (vec![], vec![(Aim::Room, Obstacle::Pinned, 2)]));
    model.put("b", 12, (10_000, 0));
    assert!(matches!(model.run()[..], [(0, Reason::Full(_, 3))]));

    let starts = Vec::from_iter((0..20).map(|length| (&"aaaaaaaaaaaaaaaaaaaa"[..length], [1, 2, 3])));
    let mut model = Model::new(4, &starts);
    model.intend(|it| it.boundaries.extend(starts[2..].iter().map(|(start, _)| Bytes::from(*start))));
    assert_eq!(model.run(), [(60, Reason::Small(vec![0]))]);
}

// Guarantee (shards): The copies that follow from the removal of a member fill no other member.
#[test]
fn a_copy_that_does_not_fit_is_redirected() {
    let mut model = Model::new(7, &[("", [1, 2, 3]), ("m", [4, 5, 6])]).in_mode(AutoMode::Repair);
    ["a", "n"].into_iter().for_each(|prefix| model.put(prefix, 50, (10_000, 0)));
    model.members.remove(&NodeId(3));
    (model.map.shards[0].replicas, model.map.shards[0].target) =
        ([1, 2].map(NodeId).into(), [1, 2, 4].map(NodeId).into());
    assert_eq!(model.run(), [(0, Reason::NoRoom([NodeId(4)].into()))]);
    assert_eq!(model.targets(), [[1, 2, 7], [4, 5, 6]]);
}

#[test]
fn a_replacement_is_in_a_free_zone_and_has_room() {
    let mut model = Model::new(8, &[("", [1, 2, 3])]);
    (1..).zip("abcbcaaa".chars()).for_each(|(id, zone)| model.member(id).zone = zone.into());
    model.put("a", 10, (1_000, 0));
    (model.mode, model.member(1).condition) = (AutoMode::Repair, Condition::Absent);
    (model.member(6).quota_bytes, model.member(7).is_learner) = (Some(10_000), true);
    model.run();
    assert_eq!(model.targets(), [[2, 3, 8]]);
}

// Guarantee (shards): After the outage of a zone, the planner spreads each shard over all zones
// again.
#[test]
fn a_zone_that_returns_gets_its_copies_back() {
    let mut model = Model::new(6, &[("", [1, 2, 3]), ("m", [4, 5, 6])]).in_mode(AutoMode::Repair);
    (1..).zip("abcabc".chars()).for_each(|(id, zone)| model.member(id).zone = zone.into());
    [3, 6].into_iter().for_each(|id| model.member(id).condition = Condition::Absent);
    assert_eq!(model.run(), [(900, unsound(&[3, 6], 2))]);
    [3, 6].into_iter().for_each(|id| model.member(id).condition = Condition::Sound);
    assert_eq!(model.run_for(Some(300), &|_, _| ()), [(300, Reason::TooFewZones(2))]);
    assert!(model.targets().iter().all(|ids| BTreeSet::from_iter(ids.iter().map(|id| id % 3)).len() == 3));
}

// Guarantee (shards): The planner cuts the keys of Kubernetes at their kinds, and evens the members
// out. When the keys are gone, it merges the shards again.
#[test]
fn shards_follow_the_size_of_their_keys() {
    let mut model = Model::new(6, &[("", [1, 2, 3])]);
    model.put("/registry/events/", 900, (500, 0));
    model.put("/registry/pods/", 100, (2_000, 0));
    model.put("/registry/secrets/", 3, (50_000, 0));
    assert_eq!(model.run()[0], (0, Reason::Large(vec![0])), "three members are nearly full");
    for kind in ["/registry/pods/", "/registry/secrets/"] {
        assert!(model.map.shards.iter().any(|shard| shard.start == kind), "{:?}", model.map);
    }
    assert!(model.peak_percent(|load| load.bytes) <= 120 && model.map.shards.len() > 16, "{:?}", model.map);
    model.delete("");
    model.run_for(Some(1_000), &|_, _| ());
    assert_eq!(model.map.shards.len(), placement::shards_wanted(6, 3));
}

#[test]
fn the_plan_of_an_operator_stays_for_a_minute() {
    let mut model = two_shards();
    model.put("a", 100, (1_000, 0));
    assert_eq!(model.run()[0].0, 60);
}

// Guarantee (shards): The planner spreads a load that has lasted for five minutes.
#[test]
fn lasting_load_is_spread() {
    let (first, second) = ([1, 2, 3], [4, 5, 6]);
    let mut model = Model::new(6, &[("", first), ("b", first), ("c", second), ("d", second)]);
    for (prefix, changes) in [("a", 100), ("b", 100), ("c", 0), ("d", 0)] {
        model.put(prefix, 10, (1_000, changes));
    }
    assert!(matches!(model.run()[0], (300, Reason::Busy(..))));
    assert!(model.peak_percent(|load| load.changes) <= 150, "{:?}", model.targets());
}

// Guarantee (shards): A small range with many changes is cut by its changes, and spread. If that
// cannot help, the planner says why.
#[test]
fn a_small_busy_range_is_spread() {
    let busy = |mode, keys, changes| {
        let mut model = Model::new(6, &[("", [1, 2, 3]), ("m", [4, 5, 6])]).in_mode(mode);
        model.put("leases/", keys, (10, changes));
        let steps = model.run_for(Some(1_000), &|_, _| ());
        (model, steps)
    };
    let (model, steps) = busy(AutoMode::On, 500, 1);
    assert!(matches!(steps[..], [(300, Reason::BusyShard(..)), (360, Reason::Busy(..)), ..]), "{steps:?}");
    assert!(model.peak_percent(|load| load.changes) <= 150, "{:?}", model.targets());
    assert_eq!(model.waits(), []);
    assert_eq!(busy(AutoMode::On, 1, 500).0.waits(), [(Aim::Load, Obstacle::Indivisible, 1)]);
    assert_eq!(busy(AutoMode::Repair, 500, 1).0.waits(), [(Aim::Load, Obstacle::Off, 1)]);
}

// Guarantee (shards): A member with a full disk gives its shards away, and gets none in a repair.
#[test]
fn a_full_disk_is_emptied() {
    let mut model = Model::new(5, &[("", [1, 2, 3]), ("m", [1, 4, 5])]).in_mode(AutoMode::Repair);
    model.put("a", 10, (1_000, 0));
    model.fill_disk(1);
    assert!(matches!(model.run()[..], [(0, Reason::Full(NodeId(1), 2))]));
    model.set(&[4], Condition::Absent);
    model.run();
    assert_eq!(model.targets(), [[2, 3, 5]; 2]);
}

// Guarantee (shards): A shard with one copy gets a second one at once, even on a member that is
// leaving.
#[test]
fn a_single_copy_does_not_wait() {
    let mut model = Model::new(4, &[("", [1, 2, 3])]).in_mode(AutoMode::Repair);
    model.intend(|it| it.leaving.extend([2, 3, 4].map(NodeId)));
    model.accept(Plan { shards: vec![(Bytes::new(), [NodeId(1)].into())], ..model.map.unchanged() });
    model.copy();
    assert_eq!(model.run(), [(0, Reason::TooFewCopies(1))]);
    assert_eq!(model.targets()[0].len(), 2);
    assert!(matches!(model.assessment.remedy, Some(Remedy::Back(_))));
}

// Guarantee (shards): The copies of a zone that is out make no other member tight, and are given up
// when the members fill.
#[test]
fn a_lost_zone_does_not_fill_the_others() {
    let mut model = Model::new(6, &[("", [1, 3, 5])]).in_zones("aabbcc");
    model.put("a", 110, (10_000, 0));
    model.run();
    model.mode = AutoMode::Repair;
    model.set(&[5, 6], Condition::Absent);
    let fullest = |model: &Model| (1..=4).map(|id| model.fill_percent(id)).max().expect("members");
    model.run();
    assert!((60..=67).contains(&fullest(&model)), "{}", fullest(&model));
    assert!(matches!(model.waits()[..], [(Aim::Copies, Obstacle::ZoneOut, _)]), "{:?}", model.waits());
    assert_eq!((model.rebalance(), model.assessment.remedy.clone()), (Err(Refusal::ZoneOut), None));

    model.put("a", 110, (13_000, 0));
    assert!(matches!(model.run()[0], (0, Reason::Spare(..))));
    assert!(fullest(&model) <= 80, "{}", fullest(&model));
    model.set(&[5, 6], Condition::Sound);
    model.run_for(Some(1_000), &|model, _| assert!(fullest(model) <= 80));
    assert!(model.targets().iter().all(|target| target.len() == 3), "{:?}", model.targets());
}

// Guarantee (shards): One small member does not make the planner cut all shards down to its size.
#[test]
fn a_tie_breaker_splits_nothing() {
    let mut model = Model::new(5, &[("", [1, 2, 3])]).in_zones("aabbc");
    model.member(5).quota_bytes = Some(QUOTA_BYTES / 200);
    model.put("a", 1_600, (100, 0));
    model.run();
    assert!(model.map.shards.len() <= 8, "{} shards", model.map.shards.len());
}

// Guarantee (shards): A member that fails again after it got its shards back has to stay sound for
// longer each time.
#[test]
fn a_member_that_keeps_failing_is_refilled_ever_later() {
    let mut model = Model::new(4, &[("", [1, 2, 3])]).in_zones("abcc").in_mode(AutoMode::Repair);
    let refilled_after = |model: &mut Model| {
        model.set(&[1], Condition::Absent);
        model.run_for(Some(450), &|_, _| ());
        model.set(&[1], Condition::Sound);
        model.next();
        let is_named = !model.assessment.failing.is_empty();
        let minutes = (1..).find(|_| !model.run_for(Some(60), &|_, _| ()).is_empty());
        (minutes.expect("it is refilled"), is_named)
    };
    assert_eq!([(); 3].map(|()| refilled_after(&mut model)), [(5, false), (20, true), (80, true)]);
    model.run_for(Some(4_000), &|_, _| ());
    assert_eq!(refilled_after(&mut model), (5, false), "old failures are forgotten");
}

#[test]
fn a_member_that_keeps_falling_behind_is_not_refilled_each_time() {
    let mut model = Model::new(4, &[("", [1, 2, 3])]).in_zones("abcc").in_mode(AutoMode::Repair);
    let mut reasons = Vec::new();
    for (condition, seconds) in [(Condition::Behind, 400), (Condition::Sound, 100)].repeat(5) {
        model.set(&[1], condition);
        reasons.extend(model.run_for(Some(seconds), &|_, _| ()).into_iter().map(|(_, reason)| reason));
    }
    assert_eq!(reasons, [unsound(&[1], 1), Reason::TooFewZones(1), unsound(&[1], 1)]);
    assert_eq!(model.assessment.failing, [NodeId(1)].into());
}
