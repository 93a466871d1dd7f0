//! The known bugs of a divided keyspace, with the workloads and faults of their hunts.

use synod_database::ShardFlaw;
use synod_sim::{Delay, FaultKind, Plan};

use super::Planted;
use super::focus::{busy_readers, installing, isolated, ms, quiet, repeat_fault};
use crate::mechanism::database::RunConfig;
use crate::mechanism::database::properties::{
    AUTHORIZATION, BOUNDED_LAG, DECISIONS, DURABLE_SHARDS, EQUAL_REPLICAS, LAST_REPLICA, LINEARIZABILITY,
    NO_LOST_WRITE, PLANS_STOP, REPAIRED, SPREAD, WATCHES,
};
use crate::mechanism::database::shards::Layout;
use crate::mechanism::database::strain::{Burden, Strain};

/// The properties that a replica with wrong keys violates.
const WRONG_KEYS: &[&str] = &[EQUAL_REPLICAS, NO_LOST_WRITE, LINEARIZABILITY];

/// The parts that most of these bugs share.
const USUAL: Planted = Planted {
    name: "",
    sentence: "",
    breaks: &[],
    space: |space| space.nodes = vec![4],
    plan: |plan| divided(plan, 2),
    setting: |_| {},
};

/// Each bug, with its switch.
pub const BUGS: &[(ShardFlaw, Planted)] = &[
    (
        ShardFlaw::DecisionUnchecked,
        Planted {
            name: "decision-unchecked",
            sentence: "The decision about a transaction over several shards counts although its keys have changed since.",
            breaks: &[DECISIONS],
            setting: transactions,
            ..USUAL
        },
    ),
    (
        ShardFlaw::LastDecisionCounts,
        Planted {
            name: "last-decision-counts",
            sentence: "A second decision about a transaction counts like the first.",
            breaks: WRONG_KEYS,
            setting: |setting| {
                transactions(setting);
                setting.shard.resend_after = ms(5);
            },
            ..USUAL
        },
    ),
    (
        ShardFlaw::DecisionKeepsPermission,
        Planted {
            name: "decision-keeps-permission",
            sentence: "A transaction over several shards is checked with the users as of its decision, not of its entry.",
            breaks: &[AUTHORIZATION, EQUAL_REPLICAS, NO_LOST_WRITE, LINEARIZABILITY],
            setting: |setting| {
                transactions(setting);
                (setting.has_users, setting.load.keys) = (true, 25);
            },
            ..USUAL
        },
    ),
    (
        ShardFlaw::ReadSkipsReplica,
        Planted {
            name: "read-skips-replica",
            sentence: "A read waits for the member that was asked, and not for the replica that has its keys.",
            breaks: &[LINEARIZABILITY],
            setting: busy_readers,
            ..USUAL
        },
    ),
    (
        ShardFlaw::ResultTooEarly,
        Planted {
            name: "result-too-early",
            sentence: "A member answers a change before the replicas of its keys have told it the result.",
            breaks: &[NO_LOST_WRITE],
            setting: transactions,
            ..USUAL
        },
    ),
    (
        ShardFlaw::LogForgetsWhatVotersHave,
        Planted {
            name: "log-forgets-committed",
            sentence: "The log forgets committed entries, whether or not the replicas of their shards have them.",
            breaks: &[DURABLE_SHARDS],
            plan: |plan| absences(plan, 2),
            setting: installing,
            ..USUAL
        },
    ),
    (
        ShardFlaw::LogForgetsWhatOneReplicaHas,
        Planted {
            name: "log-trusts-one-replica",
            sentence: "The log forgets entries that only one replica of a shard has.",
            breaks: &[DURABLE_SHARDS],
            plan: |plan| absences(plan, 2),
            setting: installing,
            ..USUAL
        },
    ),
    (
        ShardFlaw::LogForgetsWhatFormerReplicaHad,
        Planted {
            name: "log-trusts-former-replica",
            sentence: "The log forgets entries that only the former replicas of a shard have.",
            breaks: &[DURABLE_SHARDS],
            plan: |plan| absences(plan, 2),
            setting: installing,
            ..USUAL
        },
    ),
    (
        ShardFlaw::GivenUpUnchecked,
        Planted {
            name: "shard-given-up-unchecked",
            sentence: "A member gives a shard up without a look at the replicas that remain.",
            breaks: &[DURABLE_SHARDS],
            plan: |plan| absences(plan, 2),
            setting: installing,
            ..USUAL
        },
    ),
    (
        ShardFlaw::ReturnKeepsShards,
        Planted {
            name: "return-keeps-shards",
            sentence: "A member that returns from a snapshot keeps shards that have changed meanwhile.",
            breaks: WRONG_KEYS,
            plan: |plan| absences(plan, 3),
            setting: installing,
            ..USUAL
        },
    ),
    (
        ShardFlaw::SharedStateLacksSessions,
        Planted {
            name: "shared-state-without-sessions",
            sentence: "The shared state leaves out which requests were applied: a late copy of a change is applied again.",
            breaks: WRONG_KEYS,
            plan: |plan| absences(plan, 3),
            setting: installing,
            ..USUAL
        },
    ),
    (
        ShardFlaw::CopyTooNew,
        Planted {
            name: "copy-too-new",
            sentence: "A copy of a shard is newer than its receiver's place in the log, so changes are applied twice.",
            breaks: WRONG_KEYS,
            setting: |setting| {
                busy_readers(setting);
                (setting.load.mix.read, setting.load.mix.txn) = (0, 0);
            },
            ..USUAL
        },
    ),
    (
        ShardFlaw::WatchFollowsFastestPart,
        Planted {
            name: "watch-follows-fastest-part",
            sentence: "A watch over several shards lets events out as far as its fastest part has come.",
            breaks: &[WATCHES],
            setting: |setting| (setting.load.streams, setting.load.keys) = (4, 12),
            ..USUAL
        },
    ),
    (
        ShardFlaw::AbsentReplicasCount,
        Planted {
            name: "absent-replicas-count",
            sentence: "A member is removed because other replicas had its shards when they were last heard.",
            breaks: &[LAST_REPLICA],
            space: |space| space.nodes = vec![7],
            plan: |plan| {
                // The operator of an even workload adds and removes members.
                plan.workload &= !1;
                // A removal leaves a shard with one copy for a while, whose holder must not die.
                plan.leave_dead = 0;
                divided(plan, 2);
                repeat_fault(plan, ms(700), ms(1_000), FaultKind::Crash);
            },
            setting: |setting| setting.load.think = ms(200),
        },
    ),
    (
        ShardFlaw::WritersOutrunReplicas,
        Planted {
            name: "writers-outrun-replicas",
            sentence: "A put is taken however far the replicas of its shard are behind.",
            breaks: &[BOUNDED_LAG],
            space: |space| space.nodes = vec![6],
            plan: |plan| Strain::impose(plan, Burden::Flood),
            ..USUAL
        },
    ),
    (
        ShardFlaw::PlannerCountsShards,
        Planted {
            name: "planner-counts-shards",
            sentence: "The planner weighs all shards alike, whatever their size.",
            breaks: &[SPREAD],
            space: |space| space.nodes = vec![7],
            plan: |plan| Strain::impose(plan, Burden::Growth),
            ..USUAL
        },
    ),
    (
        ShardFlaw::PlannerOvershoots,
        Planted {
            name: "planner-overshoots",
            sentence: "The planner moves a shard to any emptier member, even if that becomes the fuller one.",
            breaks: &[PLANS_STOP],
            space: |space| space.nodes = vec![6],
            plan: |plan| Strain::impose(plan, Burden::Growth),
            ..USUAL
        },
    ),
    (
        ShardFlaw::PlannerPrefersZones,
        Planted {
            name: "planner-prefers-zones",
            sentence: "The planner keeps the copies of a shard in different zones, even at a member that is full.",
            breaks: &[SPREAD],
            space: |space| space.nodes = vec![7],
            plan: |plan| Strain::impose(plan, Burden::Loss),
            ..USUAL
        },
    ),
    (
        ShardFlaw::PlannerForgetsCrashes,
        Planted {
            name: "planner-forgets-crashes",
            sentence: "The planner forgets the outages of a member as soon as it is back.",
            breaks: &[REPAIRED],
            space: |space| space.nodes = vec![5],
            plan: |plan| Strain::impose(plan, Burden::Loss),
            ..USUAL
        },
    ),
];

/// A world without faults, with four shards, in which messages take milliseconds.
fn divided(plan: &mut Plan, copies: u64) {
    quiet(plan);
    (plan.network.delay, plan.safety) = (Delay::micros(500, 10_000), ms(6_000));
    Layout { shards: 4, copies }.impose(plan, false);
}

/// Such a world, in which one member after the other is cut off for a second or two.
fn absences(plan: &mut Plan, copies: u64) {
    divided(plan, copies);
    repeat_fault(plan, ms(1_500), ms(1_500), isolated(plan.nodes));
}

/// Makes all clients send transactions.
fn transactions(setting: &mut RunConfig) {
    let load = &mut setting.load;
    (load.clients, load.keys, load.think) = (6, 8, ms(20));
    (load.mix.txn, load.mix.put) = (60, 20);
}
