//! Random clusters with random lives. The judge knows the bytes, but not the planner's measure.

use std::panic::catch_unwind;

use synod_sim::Stream;

use super::*;
use crate::shard_map::SpanSet;
use crate::shard_map::layout::{Layout, Member, Piece};

/// No key is larger, so any shard can be cut into pieces of an eighth of the smallest quota.
const KEY_BYTES_MAX: u64 = QUOTA_BYTES / 16;
/// It outlasts every timer and every peak.
const LONG_SECONDS: u64 = 1_000;

// Guarantee (shards): No step of the planner leaves a cluster worse off, and its plans end. Every
// shard then has its copies if there is room for them, or else the planner gives a reason.
#[test]
fn no_step_makes_a_cluster_worse() {
    lives(
        [2_838, 3_227, 3_264, 3_744, 4_689, 4_912, 5_034, 5_685, 5_827, 1_799_002_972]
            .into_iter()
            .chain(0..80),
    );
}

#[test]
#[ignore = "slow"]
fn no_step_makes_any_of_thousands_of_clusters_worse() {
    let first = std::env::var("SEED").map_or(1_000, |seed| seed.parse().expect("SEED is a number"));
    lives(first..first + 2_000);
}

#[test]
fn the_judge_finds_the_known_bugs() {
    use ShardFlaw::*;
    for flaw in [PlannerCountsShards, PlannerOvershoots, PlannerPrefersZones, PlannerForgetsCrashes] {
        assert!((0..120).any(|seed| catch_unwind(|| live(seed, Some(flaw))).is_err()), "{flaw:?}");
    }
}

fn lives(seeds: impl Iterator<Item = u64>) {
    let failed = Vec::from_iter(seeds.filter(|seed| catch_unwind(|| live(*seed, None)).is_err()).take(10));
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

fn live(seed: u64, flaw: Option<ShardFlaw>) {
    let mut draw = Stream::named(seed, "planner");
    let (count, zones) = (
        draw.between(4, 9),
        *draw.pick(&["", "abcabcabc", "abcabcabc", "abcaabaab", "ababababa", "abcdabcaa"]),
    );
    let mut model = Model::new(count, &[("", [1, 2, 3])]).in_zones(zones);
    let quotas = *draw.pick(&[[2; 4], [2, 2, 3, 6]]);
    model
        .members
        .values_mut()
        .for_each(|member| member.quota_bytes = Some(QUOTA_BYTES / 2 * draw.pick(&quotas)));
    (model.flaw, model.leader, model.mode) =
        (flaw, draw.between(1, count), *draw.pick(&[AutoMode::On, AutoMode::Repair]));
    let mut oldest = 0;
    for round in 0..10 {
        let (victim, lost) =
            (draw.between(1, count), Vec::from_iter((1..=count).filter(|id| !model.is_sound(&NodeId(*id)))));
        match draw.below(12) {
            0 | 1 if lost.len() < 2 => {
                model.set(&[victim], *draw.pick(&[Condition::Absent, Condition::Absent, Condition::Corrupt]))
            }
            2 if lost.is_empty() => model.set(&[victim, victim % count + 1], Condition::Absent),
            3 => model.set(&lost, Condition::Sound),
            4 if lost.is_empty() => crash_loop(&mut model, victim),
            5 if model.intents.leaving.is_empty() => model.intend(|it| it.leaving.extend([NodeId(victim)])),
            6 if lost.is_empty() && model.intents.leaving.is_empty() => rebalance(&mut model),
            kind => {
                if kind == 7 {
                    model.delete(&format!("/{oldest}/"));
                    oldest += 1;
                }
                let (bytes, changes) = (KEY_BYTES_MAX / draw.pick(&[1, 3, 6]), *draw.pick(&[0, 0, 3, 100]));
                let keys = count * QUOTA_BYTES / 3 * draw.between(5, 25) / 100 / bytes;
                model.put(&format!("/{round}/"), keys as usize, (bytes, changes));
            }
        }
        if seed.is_multiple_of(5) && round % 3 == 1 {
            model.intents.away.clear();
            model.intend(|it| it.away.extend([(NodeId(victim), 60)]));
        }
        // The next event may come while timers run, and before old peaks are forgotten.
        let seconds = if round == 9 { LONG_SECONDS } else { *draw.pick(&[20, 100, LONG_SECONDS]) };
        model.run_for(Some(seconds), &judge_step);
        if seconds == LONG_SECONDS {
            come_to_rest(&mut model);
        }
    }
    // An operator pins some shards, and then removes a member without emptying it.
    let starts = Vec::from_iter(model.map.shards.iter().map(|shard| shard.start.clone()));
    model.intend(|it| it.pinned.extend((0..draw.below(3)).map(|_| draw.pick(&starts).clone())));
    let (pinned, victim) = (model.intents.pinned_spans(&model.map), draw.between(1, count));
    if victim != model.leader {
        model.remove(victim);
    }
    model.run_for(Some(LONG_SECONDS), &judge_step);
    come_to_rest(&mut model);
    let spans = |spans: Vec<_>| SpanSet::from_iter(spans);
    assert_eq!(spans(model.intents.pinned_spans(&model.map)), spans(pinned), "the same keys are pinned");
}

fn come_to_rest(model: &mut Model) {
    while model.assessment.failing.iter().any(|id| model.is_sound(id)) {
        model.run_for(Some(LONG_SECONDS), &judge_step);
    }
    model.run_for(None, &judge_step);
    judge_rest(model);
}

fn crash_loop(model: &mut Model, victim: u64) {
    for (condition, seconds) in [(Condition::Sound, 10), (Condition::Absent, 100)].repeat(5) {
        model.set(&[victim], condition);
        model.run_for(Some(seconds), &judge_step);
    }
    let is_replaced = model.targets().iter().all(|target| !target.contains(&victim));
    assert!(is_replaced || !has_room_for_copies(model), "n{victim} keeps crashing, and stays");
}

/// The planner moves nothing by size or by zone after the command.
fn rebalance(model: &mut Model) {
    model.run_for(Some(LONG_SECONDS), &judge_step);
    let pieces = model.map.shards.iter().enumerate().map(|(rank, Shard { replicas, target, .. })| {
        let ShardLoad { bytes, changes, .. } = *model.load(rank);
        Piece { bytes, changes, replicas: replicas.clone(), target: target.clone(), ..Piece::default() }
    });
    let member = |id: &NodeId| Member {
        zone: model.members[id].zone.clone(),
        quota_bytes: quota(model, id),
        ..Member::default()
    };
    let layout = Layout::new(pieces.collect(), model.members.keys().map(|id| (*id, member(id))).collect(), 3);
    let mut plan = model.map.unchanged();
    plan.shards
        .iter_mut()
        .zip(layout.spread(Some(NodeId(model.leader)), Aim::Balance))
        .for_each(|(shard, target)| shard.1 = target);
    model.accept(plan);
    model.copy();
    let reason = model.next().map(|step| step.reason);
    assert!(
        !matches!(reason, Some(Reason::Full(..) | Reason::TooFewZones(_))),
        "a rebalance is undone: {reason:?}"
    );
}

fn judge_step(model: &Model, Step { plan, reason, .. }: &Step) {
    let shards = &model.map.shards;
    if plan.shards.len() != shards.len() {
        return assert!(
            plan.shards.iter().all(|(start, target)| shards[model.map.rank(start)].target == *target)
        );
    }
    let (before, after) = (|rank: usize| &shards[rank].target, |rank: usize| &plan.shards[rank].1);
    let sound = |ids: &BTreeSet<NodeId>| ids.iter().filter(|id| model.is_sound(id)).count();
    let is_repair = model.ranks().any(|rank| !is_complete(model, rank));
    let fullest = |figure| {
        model.members.keys().map(|id| percent(model, id, figure, &|rank| before(rank).contains(id))).max()
    };
    let (fullest_now, was_tight) =
        (fullest(|it| it.bytes).unwrap_or(0), fullest(|it| it.peak_bytes) >= Some(68));
    for rank in model.ranks().filter(|rank| before(*rank) != after(*rank)) {
        let replicas = &shards[rank].replicas;
        let gives_way = lacks_zone(model) && fullest_now >= 80 && sound(after(rank)) == 2;
        assert!(
            sound(after(rank)) >= sound(&(before(rank) & replicas)) || gives_way,
            "{reason:?} takes a copy away"
        );
        assert!(
            zones(model, after(rank)) >= zones(model, before(rank)) || is_repair || was_tight,
            "{reason:?} gives up a zone in vain"
        );
        let is_pinned = model.intents.pinned.contains(&shards[rank].start);
        assert!(!is_pinned || is_repair || gives_way || fullest_now >= 90, "{reason:?} moves a pinned shard");
        for id in after(rank).iter().filter(|id| !shards[rank].names(**id)) {
            let is_exposed = sound(replicas) * 2 <= replicas.len() || replicas.len() == 1;
            assert!(is_usable(model, id) || is_exposed, "{reason:?} refills {id}");
            let stored = percent(model, id, |it| it.bytes, &|rank| {
                // A shard without a source has no known size, and is not copied.
                let replicas = &shards[rank].replicas;
                (after(rank).contains(id) && sound(replicas) > 0) || replicas.contains(id)
            });
            assert!(stored <= 90, "{reason:?} fills {id} to {stored} %");
            let kept = percent(model, id, |it| it.bytes, &|rank| after(rank).contains(id));
            assert!(
                kept <= fullest_now.max(70) || !is_placeable(model, 55) || is_repair,
                "{reason:?} makes {id} the fullest, at {kept} %"
            );
        }
    }
}

fn judge_rest(model: &Model) {
    let fill =
        |id: &NodeId| percent(model, id, |it| it.bytes, &|rank| model.map.shards[rank].replicas.contains(id));
    let usable = BTreeSet::from_iter(model.members.keys().copied().filter(|id| is_usable(model, id)));
    let fills = BTreeMap::from_iter(usable.iter().map(|id| (*id, fill(id))));
    let state = || format!("{fills:?}, {:?}, {:?}", model.obstacles, model.targets());
    let fill_max = if model.intents.pinned.is_empty() { 85 } else { 90 };
    assert!(
        fills.values().all(|fill| *fill <= fill_max) || !is_placeable(model, 70),
        "a member fills up: {}",
        state()
    );
    for (rank, Shard { replicas, target, .. }) in model.map.shards.iter().enumerate() {
        let is_complete = is_complete(model, rank) && replicas == target;
        let has_source = replicas.iter().any(|id| model.is_sound(id));
        assert!(
            is_complete || !has_source || !has_room_for_copies(model),
            "shard {rank} lacks a copy: {}",
            state()
        );
        let is_spread = zones(model, target) >= zones(model, &usable).min(3);
        let is_fine = is_complete && is_spread && target.iter().all(|id| fills[id] <= 90);
        let reason =
            model.obstacles.iter().find(|(_, ranks)| ranks.contains(&rank)).map(|((_, reason), _)| *reason);
        assert!(
            is_fine || reason >= Some(Obstacle::NoSource) || reason == Some(Obstacle::Pinned),
            "shard {rank} waits without a lasting reason: {}",
            state()
        );
    }
}

/// The copies of a zone that is out must not make the other members tight.
fn has_room_for_copies(model: &Model) -> bool {
    is_placeable(model, if lacks_zone(model) { 55 } else { 90 })
}

fn lacks_zone(model: &Model) -> bool {
    let staying = model.members.keys().copied().filter(|id| !model.intents.leaving.contains(id));
    let staying = BTreeSet::from_iter(staying.filter(|id| !model.members[id].zone.is_empty()));
    zones(model, &staying.iter().copied().filter(|id| model.is_sound(id)).collect()) < zones(model, &staying)
}

/// Whether some placement of all copies keeps the usable members within a share of their quotas. If
/// bytes can be shared out so, then whole pieces can, with at most one more piece at each member.
fn is_placeable(model: &Model, percent: u64) -> bool {
    let total: u64 = model.ranks().map(|rank| model.load(rank).bytes).sum::<u64>().max(1);
    let usable = || model.members.keys().filter(|id| is_usable(model, id)).map(|id| quota(model, id));
    let piece = usable().min().unwrap_or(0) / 8;
    usable().map(|quota| (quota * percent / 100 - piece).min(total)).sum::<u64>() >= 3 * total
}

fn is_usable(model: &Model, id: &NodeId) -> bool {
    model.is_sound(id) && !model.intents.leaving.contains(id)
}

fn is_complete(model: &Model, rank: usize) -> bool {
    model.map.shards[rank].target.iter().filter(|id| is_usable(model, id)).count() == 3
}

fn zones(model: &Model, ids: &BTreeSet<NodeId>) -> usize {
    BTreeSet::from_iter(
        ids.iter().map(|id| Some(&model.members[id].zone).filter(|zone| !zone.is_empty()).ok_or(id)),
    )
    .len()
}

fn quota(model: &Model, id: &NodeId) -> u64 {
    model.members[id].quota_bytes.expect("a quota")
}

fn percent(model: &Model, id: &NodeId, figure: fn(&ShardLoad) -> u64, holds: &dyn Fn(usize) -> bool) -> u64 {
    model.ranks().filter(|rank| holds(*rank)).map(|rank| figure(model.load(rank))).sum::<u64>() * 100
        / quota(model, id)
}
