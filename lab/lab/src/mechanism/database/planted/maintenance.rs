//! The known bugs of a member's maintenance, with the worlds of their hunts.

use synod_database::maintenance::MaintenanceFlaw;
use synod_sim::{Delay, FaultKind, Plan};

use super::Planted;
use super::focus::{ms, quiet, repeat_fault, replicated};
use crate::mechanism::database::maintenance::{compares, keepers, room};
use crate::mechanism::database::properties::{
    FULL_LEADER, HELD_HISTORY, HOLD_ENDS, MARKS, NO_GROWTH, NO_SPACE, ROOM_RETURNS, SOUND_REPLICAS,
};

/// The parts that most of these bugs share: a world with quotas, whose clients mostly put.
const USUAL: Planted = Planted {
    name: "",
    sentence: "",
    breaks: &[],
    space: replicated,
    plan: |plan| world_that(room::has_quotas, plan),
    setting: |setting| (setting.load.think, setting.load.mix.put) = (ms(40), 60),
};

/// Each bug, with its switch.
pub const BUGS: &[(MaintenanceFlaw, Planted)] = &[
    (
        MaintenanceFlaw::DeadDataCounts,
        Planted {
            name: "dead-data-counts",
            sentence: "The quota counts all that the engine stores, and not only keys and their history.",
            breaks: &[NO_SPACE],
            ..USUAL
        },
    ),
    (
        MaintenanceFlaw::MeasuresOnlyAfterWrites,
        Planted {
            name: "alarm-waits-for-a-write",
            sentence: "A member measures its store only after a write, so the alarm that stops writes stays.",
            breaks: &[ROOM_RETURNS],
            ..USUAL
        },
    ),
    (
        MaintenanceFlaw::AlarmBindsOnlyItsMember,
        Planted {
            name: "alarm-binds-one-member",
            sentence: "Members with room go on taking puts, which fill the member that has the alarm.",
            breaks: &[NO_GROWTH],
            ..USUAL
        },
    ),
    (
        MaintenanceFlaw::FullLeaderHandsOver,
        Planted {
            name: "full-leader-hands-over",
            sentence: "A leader takes its full store for a fault, and hands over to a member that is as full.",
            breaks: &[FULL_LEADER],
            ..USUAL
        },
    ),
    (
        MaintenanceFlaw::HashIgnoresCompaction,
        Planted {
            name: "hash-ignores-compaction",
            sentence: "A member hashes its keys for a comparison although it has compacted some of their history since.",
            breaks: &[SOUND_REPLICAS],
            plan: |plan| world_that(compares, plan),
            setting: |setting| (setting.load.think, setting.load.mix.compact) = (ms(40), 10),
            ..USUAL
        },
    ),
    (
        MaintenanceFlaw::HoldEndsOnlyWithReport,
        Planted {
            name: "silent-backup-keeps-its-hold",
            sentence: "Only a report of its writer ends the hold of a backup, so a writer that is gone fills the store.",
            breaks: &[HOLD_ENDS],
            plan: |plan| world_that(keepers::has_backup, plan),
            setting: |setting| {
                setting.load.think = ms(40);
                setting.load.mix.compact = 10;
            },
            ..USUAL
        },
    ),
    (
        MaintenanceFlaw::SweepIgnoresBackups,
        Planted {
            name: "sweep-ignores-backups",
            sentence: "A member removes compacted history that a backup still needs.",
            breaks: &[HELD_HISTORY],
            plan: |plan| world_that(keepers::has_backup, plan),
            setting: |setting| {
                setting.load.think = ms(40);
                setting.load.mix.compact = 10;
            },
            ..USUAL
        },
    ),
    (
        MaintenanceFlaw::MarkKeepsEarlierTime,
        Planted {
            name: "marks-go-back",
            sentence: "A new leader whose clock is behind gives a later revision an earlier time.",
            breaks: &[MARKS],
            plan: |plan| {
                world_that(keepers::has_backup, plan);
                plan.safety = ms(15_000);
                repeat_fault(plan, ms(3_000), ms(1_500), FaultKind::Pause);
            },
            setting: |setting| setting.load.think = ms(40),
            ..USUAL
        },
    ),
];

/// A short world without faults, with the next workload that has a quality.
fn world_that(has: fn(&Plan) -> bool, plan: &mut Plan) {
    quiet(plan);
    plan.safety = ms(4_000);
    plan.network.link_notice.get_or_insert(Delay::micros(200, 100_000));
    while !plan.heal.is_zero() && !has(plan) {
        plan.workload = plan.workload.wrapping_add(1);
    }
}
