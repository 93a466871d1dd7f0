//! Random clusters in trouble, with an operator who does what the leader advises.

use std::panic::catch_unwind;

use synod_sim::Stream;

use super::*;

/// No cluster needs more pieces of advice.
const ADVICE_MAX: usize = 16;

// Guarantee (shards): A command that the leader advises is not refused, costs no copy, and leads to
// all copies or to other advice.
#[test]
fn advice_works() {
    let obeyed = Vec::from_iter((0..300).flat_map(obey));
    for remedy in [Remedy::Rebalance, Remedy::AddMember, Remedy::MakeRoom] {
        assert!(obeyed.contains(&remedy), "no cluster has needed {remedy:?}");
    }
    assert!(obeyed.iter().any(|remedy| matches!(remedy, Remedy::Back(_))));
}

#[test]
#[ignore = "slow"]
fn advice_works_in_thousands_of_clusters() {
    let first = std::env::var("SEED").map_or(1_000, |seed| seed.parse().expect("SEED is a number"));
    let failed = Vec::from_iter((first..first + 10_000).filter(|seed| catch_unwind(|| obey(*seed)).is_err()));
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

fn troubled_cluster(draw: &mut Stream) -> Model {
    let count = draw.between(4, 8);
    let zones = *draw.pick(&["", "abcabcabc", "aabbcaabc", "ababababa"]);
    let mut model = Model::new(count, &[("", [1, 2, 3])]).in_zones(zones);
    model.leader = 1;
    let bytes = QUOTA_BYTES / draw.pick(&[20, 50, 200]);
    let keys = (count * QUOTA_BYTES / 3 * draw.between(5, 70) / 100).min(2 * QUOTA_BYTES) / bytes;
    model.put("/k/", keys as usize, (bytes, 0));
    model.run();
    model.mode = *draw.pick(&[AutoMode::Off, AutoMode::Off, AutoMode::Repair, AutoMode::On]);
    for _ in 0..draw.between(1, 4) {
        let victim = draw.between(2, count);
        let start = draw.pick(&model.map.shards).start.clone();
        match draw.below(8) {
            0 => model.intend(|it| it.leaving.extend([NodeId(victim)])),
            1 => model.intend(|it| it.away.extend([(NodeId(victim), 100_000)])),
            2 => model.intend(|it| it.pinned.extend([start])),
            3 => model.fill_disk(victim),
            4 => model.member(victim).is_damaged = true,
            _ => model.set(&[victim], Condition::Absent),
        }
        model.run_for(Some(*draw.pick(&[1, 100, 1_000])), &|_, _| ());
    }
    model.set(&[draw.between(2, count)], Condition::Absent);
    model
}

/// Returns the advice that was given.
fn obey(seed: u64) -> Vec<Remedy> {
    let mut model = troubled_cluster(&mut Stream::named(seed, "advice"));
    let mut obeyed = Vec::new();
    loop {
        model.next();
        let Some(remedy) = model.assessment.remedy.clone() else { break };
        assert!(obeyed.len() < ADVICE_MAX, "seed {seed}: the advice does not end: {obeyed:?}");
        let before = model.map.clone();
        follow(&mut model, &remedy, seed);
        while model.copy() {}
        for shard in &model.map.shards {
            let former = &before.shards[before.rank(&shard.start)];
            let sound = |shard: &Shard| shard.replicas.iter().filter(|id| model.is_sound(id)).count().min(3);
            assert!(sound(shard) >= sound(former), "seed {seed}: {remedy:?} has cost a copy");
            let mut receivers = shard.target.iter().filter(|id| !former.names(**id));
            assert!(
                receivers.all(|id| !model.members[id].is_disk_full),
                "seed {seed}: a full disk gets a copy"
            );
        }
        model.next();
        match remedy {
            Remedy::Rebalance => assert_eq!(model.assessment.remedy, None, "seed {seed}"),
            Remedy::Back(_) => assert_eq!(model.assessment.remedy, Some(Remedy::Rebalance), "seed {seed}"),
            Remedy::MakeRoom | Remedy::AddMember => {}
        }
        obeyed.push(remedy);
    }
    // Otherwise the status advises to start the members that are missed.
    let misses_members = !model.assessment.absent_zones.is_empty() || !model.intents.away.is_empty();
    for shard in &model.map.shards {
        let sound = shard.replicas.iter().filter(|id| model.is_sound(id)).count();
        assert!(
            sound >= 3 || sound == 0 || misses_members,
            "seed {seed}: a copy is missing after {obeyed:?}"
        );
    }
    obeyed
}

fn follow(model: &mut Model, remedy: &Remedy, seed: u64) {
    match remedy {
        Remedy::Rebalance => assert_eq!(model.rebalance(), Ok(()), "seed {seed}"),
        Remedy::Back(members) => {
            model.intents.leaving.retain(|id| !members.contains(id));
            model.intents.away.retain(|id, _| !members.contains(id));
        }
        Remedy::MakeRoom => {
            for member in model.members.values_mut() {
                member.quota_bytes = member.quota_bytes.map(|bytes| 2 * bytes);
                member.room_bytes = None;
                member.lacks_room = false;
                member.is_disk_full = false;
            }
        }
        Remedy::AddMember => {
            let id = NodeId(model.members.len() as u64 + 1);
            model
                .members
                .insert(id, MemberSignals { quota_bytes: Some(QUOTA_BYTES), ..MemberSignals::default() });
        }
    }
}
