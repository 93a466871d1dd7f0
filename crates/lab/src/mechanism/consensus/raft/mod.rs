//! Raft in the laboratory: a group that replicates a log of commands.

use std::time::Duration;

use synod_machine::{Machine, NodeId};
use synod_protocols::consensus::raft::{Config, Raft, SOURCE};
use synod_sim::{Delay, Fault, FaultKind, Plan, Stream, Swarm, Tolerance};

use crate::client_history::ClientHistory;
use crate::entry::{About, Cost, Family, Figure, Mechanism, Origin, Parameter, Property, Settings, Weakness};
use crate::mechanism::consensus::log_clients;

mod elections;
mod explore;
mod group;
mod lean_group;
pub(crate) mod properties;

pub use group::Group;

/// The catalogue entry.
pub struct PlainRaft;

impl Mechanism for PlainRaft {
    type Subject = Group;

    const ABOUT: &'static About = &ABOUT;
    const MESSAGE_KINDS: &'static [&'static str] = &[
        "pre-vote",
        "vote",
        "pre-voted",
        "voted",
        "append",
        "appended",
        "rejected",
        "heartbeat",
        "alive",
        "committed",
        "read request",
        "read answer",
        "snapshot",
        "snapshot progress",
        "timeout now",
        "outdated",
    ];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Group {
        Group::new(plan.nodes, config(plan, settings))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: <Raft as Machine>::NEEDS,
            nodes: settings.sizes(&[3, 5]),
            safety: (Duration::from_secs(1), Duration::from_secs(10)),
            drift_ppm_bound: DRIFT_PPM_BOUND,
            ..Swarm::default()
        }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = Duration::from_millis(450);
    }
}

/// The bound on clock drift that leases rely on.
const DRIFT_PPM_BOUND: u32 = 500;

fn config(plan: &Plan, settings: &Settings) -> Config {
    // A hunt covers all combinations of the options, each drawn from a bit of the workload.
    let chosen = |name: &str, bit: u32| match settings.word(name).as_str() {
        "yes" => true,
        "no" => false,
        _ => plan.workload >> bit & 1 == 1,
    };
    let least = settings.duration("timeout-least");
    let leases = chosen("leases", 2);
    let pre_vote = chosen("pre-vote", 0);
    let mut config = Config {
        election_least: least,
        election_most: settings.duration("timeout-most").max(least),
        heartbeat: least / 5,
        retry: least / 3,
        read_retry: least / 2,
        suspicion: (plan.workload >> 4 & 1 == 1).then_some(least / 5),
        pre_vote,
        check_quorum: chosen("check-quorum", 1) || leases,
        lease_drift_ppm: leases.then_some(DRIFT_PPM_BOUND),
        // The log is never compacted, because a snapshot needs a state machine.
        retained_entries_max: usize::MAX,
        retained_bytes_max: usize::MAX,
        ..Config::default()
    };
    let flaws = &mut config.flaws;
    match settings.word("bug").as_str() {
        "reply-before-durable" => flaws.reply_before_durable = true,
        "forget-vote" => flaws.forget_vote = true,
        "commit-older-term" => {
            flaws.commit_older_term = true;
            // One entry per append, as in the figure. Otherwise the leader's first entry is sent
            // together with the old ones, which hides the bug.
            (config.append_bytes_max, config.inflight_messages_max) = (1, 1);
        }
        "read-without-quorum" => flaws.read_without_quorum = true,
        "lease-ignores-drift" => flaws.lease_ignores_drift = true,
        "vote-for-stale-log" => flaws.vote_for_stale_log = true,
        "append-without-check" => flaws.append_without_check = true,
        _ => {}
    }
    config
}

/// The properties of which a broken rule violates one.
const SAFETY: &[&str] = &[
    "election safety",
    "leader append-only",
    "log matching",
    "leader completeness",
    "state machine safety",
    "durability",
    "durability of votes",
    "durability of entries",
    "no panic",
];
const PLANTED: Weakness = Weakness { origin: Origin::Planted, violates: SAFETY, ..Weakness::EMPTY };

/// Crashes nodes again and again on a slow network. This gives many leaders whose entries reach
/// only some nodes.
fn restless_leaders(plan: &mut Plan) {
    let mut draw = Stream::named(plan.seed, "restless");
    plan.network.delay = Delay::micros(2_000, 30_000);
    plan.heal = Duration::ZERO;
    plan.faults.faults.clear();
    let mut at = Duration::from_millis(200);
    while at < plan.safety {
        let what = FaultKind::Kill(NodeId(1 + draw.below(plan.nodes)));
        let lasts = draw.duration(Duration::from_millis(50), Duration::from_millis(900));
        plan.faults.faults.push(Fault { at, what, lasts: Some(lasts) });
        at += draw.duration(Duration::from_millis(20), Duration::from_millis(250));
    }
}

static ABOUT: About = About {
    name: "raft",
    family: Family::Consensus,
    chapter: "4.3",
    question: "How do nodes that fail keep one log, and go on as long as a majority does?",
    source: SOURCE,
    survives: &[
        "crashes of any node at any moment, also in the middle of a sync; disks that are lost for good, below a majority",
        "loss, repetition, reordering and any delay of messages; partitions",
        "clocks of any rate; with leases, within the stated bound",
    ],
    parameters: &[
        Parameter::integer("nodes", 3, 1..=9, "Nodes; a hunt draws 3 or 5 if it is not set."),
        Parameter::duration(
            "timeout-least",
            Duration::from_millis(150),
            Duration::from_millis(10)..=Duration::from_secs(60),
            "Shortest election timeout.",
        ),
        Parameter::duration(
            "timeout-most",
            Duration::from_millis(300),
            Duration::from_millis(10)..=Duration::from_secs(60),
            "Longest election timeout.",
        ),
        Parameter::word(
            "pre-vote",
            &["any", "yes", "no"],
            "Whether a node asks before it stands; any: a run draws it.",
        ),
        Parameter::word(
            "check-quorum",
            &["any", "yes", "no"],
            "Whether a leader without a majority steps down.",
        ),
        Parameter::word(
            "leases",
            &["any", "yes", "no"],
            "Whether reads rest on leases; brings check-quorum.",
        ),
        Parameter::word(
            "bug",
            &[
                "none",
                "reply-before-durable",
                "forget-vote",
                "commit-older-term",
                "read-without-quorum",
                "lease-ignores-drift",
                "vote-for-stale-log",
                "append-without-check",
            ],
            "A known bug to be put back.",
        ),
    ],
    properties: &[
        properties::ELECTION_SAFETY,
        properties::LEADER_APPEND_ONLY,
        properties::LOG_MATCHING,
        properties::LEADER_COMPLETENESS,
        properties::STATE_MACHINE_SAFETY,
        properties::DURABILITY,
        properties::DURABLE_VOTES,
        properties::DURABLE_ENTRIES,
        properties::MONOTONE_COMMIT,
        properties::MONOTONE_TERM,
        log_clients::AGREEMENT,
        log_clients::PREFIX,
        Property::new(
            "linearizable reads",
            "A read includes all that was committed anywhere when it was asked.",
            "Ongaro 2014 (thesis), section 6.4",
        ),
        Property::new(
            "liveness",
            "Once faults are over, every survivor commits what is new.",
            "Ongaro and Ousterhout 2014, section 5.6",
        ),
        properties::NO_PANIC,
    ],
    costs: &[
        Cost {
            name: "messages a command, steady state",
            formula: "2 (n - 1)",
            value: |settings| 2.0 * (settings.integer("nodes") - 1) as f64,
            unit: "messages",
        },
        Cost { name: "delays until the leader commits", formula: "2", value: |_| 2.0, unit: "delays" },
    ],
    papers: &[
        "Ongaro, Ousterhout: In Search of an Understandable Consensus Algorithm. USENIX ATC 2014 (extended version)",
        "Ongaro: Consensus: Bridging Theory and Practice. Dissertation, Stanford, 2014",
    ],
    figures: &[Figure {
        name: "4.3 One entry of the log",
        script: include_str!("../../../../scripts/raft/scripts/figure_4_3"),
    }],
    weaknesses: &[
        Weakness {
            name: "lost-disk",
            sentence: "A node's disk is lost, it votes again, and a majority no longer remembers.",
            origin: Origin::Need("stable_storage"),
            violates: SAFETY,
            space: |space| {
                space.needs.stable_storage = false;
                space.tolerance = Tolerance { wipes_max: 1_000, lost_max: 0 };
            },
            ..Weakness::EMPTY
        },
        Weakness {
            name: "lease-past-drift",
            sentence: "Clocks run further apart than leases count on, and a deposed leader serves an old state.",
            origin: Origin::Known("Ongaro 2014 (thesis), section 6.4.1"),
            violates: &["linearizable reads"],
            settings: &[("leases", "yes")],
            plan: |plan| plan.clock.drift_ppm_max = 600_000,
            ..Weakness::EMPTY
        },
        Weakness {
            name: "forget-vote",
            sentence: "A restarted node does not remember for whom it voted, and elects a second leader.",
            settings: &[("bug", "forget-vote")],
            ..PLANTED
        },
        Weakness {
            name: "commit-older-term",
            sentence: "Entries of older terms are committed by counting, and lost (figure 8).",
            settings: &[("bug", "commit-older-term"), ("nodes", "5"), ("leases", "no"), ("pre-vote", "no")],
            plan: restless_leaders,
            ..PLANTED
        },
        Weakness {
            name: "reply-before-durable",
            sentence: "Votes and entries are acknowledged before the disk has them.",
            settings: &[("bug", "reply-before-durable")],
            ..PLANTED
        },
        Weakness {
            name: "read-without-quorum",
            sentence: "A leader serves reads without asking whether it still leads.",
            settings: &[("bug", "read-without-quorum")],
            violates: &["linearizable reads"],
            ..PLANTED
        },
        Weakness {
            name: "vote-for-stale-log",
            sentence: "Votes are given to candidates whose logs are behind.",
            settings: &[("bug", "vote-for-stale-log")],
            ..PLANTED
        },
        Weakness {
            name: "append-without-check",
            sentence: "A follower takes entries without looking at what precedes them.",
            settings: &[("bug", "append-without-check")],
            ..PLANTED
        },
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[elections::SPLIT_VOTE, elections::WAN, elections::LAN, elections::STEADY],
    must_exercise: &["client.proposed", "raft.committed", "raft.reads served", "note.raft.election"],
};
