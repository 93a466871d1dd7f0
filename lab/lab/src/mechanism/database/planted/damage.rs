//! The known bugs of members whose stores are damaged, with the worlds of their hunts.

use synod_database::DamageFlaw;
use synod_sim::{Delay, FaultKind, Plan};

use super::Planted;
use super::focus::{installing, isolated, ms, only, quiet, repeat_fault, replicated};
use crate::mechanism::consensus::raft::guarantees::NO_PANIC;
use crate::mechanism::database::bit_rot::{has_hiccups, is_everywhere, is_shared};
use crate::mechanism::database::properties::{
    DENSE_REVISIONS, EQUAL_REPLICAS, FITTING_ANSWERS, LAST_COPY, LINEARIZABILITY, LIVENESS, TRUTH, WATCHES,
};
use crate::mechanism::database::scenario::Scenario;

/// Each bug, with its switch.
pub const BUGS: &[(DamageFlaw, Planted)] = &[
    (
        DamageFlaw::SnapshotEndsMember,
        Planted {
            name: "damage-ends-the-sender",
            sentence: "A leader that meets a damaged value while it reads a snapshot takes its engine for broken.",
            breaks: &[NO_PANIC.name],
            space: replicated,
            plan: |plan| {
                rotting(plan, true);
                repeat_fault(plan, ms(2_000), ms(1_000), FaultKind::Pause);
            },
            setting: installing,
        },
    ),
    (
        DamageFlaw::DamagedMemberHelpsNobody,
        Planted {
            name: "damaged-members-help-nobody",
            sentence: "A member with damage of its own sends no repairs, so three damaged members stay damaged.",
            breaks: &[LIVENESS, EQUAL_REPLICAS, WATCHES],
            space: replicated,
            plan: |plan| {
                rotting(plan, true);
                plan.network.delay = Delay::micros(30_000, 40_000);
            },
            setting: |setting| (setting.load.think, setting.load.mix.compact) = (ms(200), 0),
        },
    ),
    (
        DamageFlaw::GapsAreEmpty,
        Planted {
            name: "lost-keys-are-absent",
            sentence: "A member that cannot reach the others takes the keys of a lost block for absent.",
            breaks: &[EQUAL_REPLICAS, LINEARIZABILITY, DENSE_REVISIONS, FITTING_ANSWERS, WATCHES],
            space: replicated,
            plan: |plan| {
                rotting(plan, false);
                repeat_fault(plan, ms(2_000), ms(2_500), isolated(plan.nodes));
            },
            setting: |setting| setting.load.think = ms(20),
        },
    ),
    (
        DamageFlaw::ReplayGuesses,
        Planted {
            name: "replay-guesses",
            sentence: "After a crash, the only copy decides an entry anew that depends on a lost key.",
            breaks: &[LAST_COPY],
            space: |space| space.nodes = vec![1],
            plan: |plan| {
                quiet(plan);
                repeat_fault(plan, ms(1_000), ms(200), FaultKind::Kill);
            },
            setting: |setting| setting.load.think = ms(10),
        },
    ),
    (
        DamageFlaw::ReadsHideDamage,
        Planted {
            name: "failed-reads-are-not-reported",
            sentence: "A member reports damage only when a change meets it, so its probes pass while reads fail.",
            breaks: &[TRUTH],
            space: replicated,
            plan: |plan| rotting(plan, true),
            setting: |setting| setting.load.think = ms(100),
        },
    ),
    (
        DamageFlaw::NeedsAllOthersSound,
        Planted {
            name: "damaged-members-wait-for-each-other",
            sentence: "A member takes a sound store only if all others are sound, so two damaged ones both wait.",
            breaks: &[LIVENESS],
            space: replicated,
            plan: |plan| {
                while !is_shared(plan) || !has_lasting_damage(plan) {
                    plan.workload = plan.workload.wrapping_add(1);
                }
                only(plan, Scenario::BitRot);
                plan.network.delay = Delay::micros(30_000, 40_000);
            },
            setting: |setting| {
                setting.load.think = ms(10);
                setting.load.mix.compact = 30;
            },
        },
    ),
];

/// A quiet world with bit rot, at all members at once or at one after the other.
fn rotting(plan: &mut Plan, everywhere: bool) {
    while is_everywhere(plan) != everywhere || !has_lasting_damage(plan) {
        plan.workload = plan.workload.wrapping_add(1);
    }
    only(plan, Scenario::BitRot);
}

fn has_lasting_damage(plan: &Plan) -> bool {
    Scenario::drawn(plan) == Scenario::BitRot && !has_hiccups(plan)
}
