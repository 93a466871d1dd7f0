//! The known bugs of the failure detector, with the worlds of their hunts.

use synod_database::detector::DetectorFlaw;

use super::Planted;
use super::focus::replicated;
use crate::mechanism::database::illness::{Ailment, Illness};
use crate::mechanism::database::properties::{LIVENESS, RELIEF, STABLE_LEADER};

/// The parts that these bugs share.
const USUAL: Planted =
    Planted { name: "", sentence: "", breaks: &[], space: replicated, plan: |_| {}, setting: |_| {} };

/// Each bug, with its switch.
pub const BUGS: &[(DetectorFlaw, Planted)] = &[
    (
        DetectorFlaw::FixedElectionWait,
        Planted {
            name: "election-wait-does-not-grow",
            sentence: "A candidate waits a fixed time for votes that wait for slow disks, so no election ends.",
            breaks: &[LIVENESS, STABLE_LEADER],
            plan: |plan| Illness::impose(plan, Some(Ailment::SlowDisksAndKill)),
            ..USUAL
        },
    ),
    (
        DetectorFlaw::HandsOverToEquals,
        Planted {
            name: "leadership-goes-round",
            sentence: "A leader with a slow disk hands over to a member whose disk is as slow, which does the same.",
            breaks: &[STABLE_LEADER],
            plan: |plan| Illness::impose(plan, Some(Ailment::SlowDisks)),
            ..USUAL
        },
    ),
    (
        DetectorFlaw::NeverHandsOver,
        Planted {
            name: "slow-leader-stays",
            sentence: "A leader that is far from the others stays, because its heartbeats arrive in time.",
            breaks: &[RELIEF],
            plan: |plan| Illness::impose(plan, Some(Ailment::Far)),
            ..USUAL
        },
    ),
    (
        DetectorFlaw::NoDetours,
        Planted {
            name: "no-way-round-a-bad-link",
            sentence: "A follower that cannot reach its leader serves nobody, although a third member reaches both.",
            breaks: &[LIVENESS],
            plan: |plan| Illness::impose(plan, Some(Ailment::BadLink)),
            ..USUAL
        },
    ),
];
