//! Raft in the laboratory: a group that replicates a log of commands.

use std::time::Duration;

use synod_machine::{Machine, NodeId};
use synod_protocols::consensus::raft::{Config, Flaws, Raft, SOURCE};
use synod_sim::{Delay, Fault, FaultKind, Plan, Standalone, Stream, Swarm};

use super::shared::{self, ANY_YES_NO, has_option};
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::shorthand::{RULE_OR_HARM, overlooked};
use crate::planted;

mod elections;
mod explore;
mod group;
pub(crate) mod guarantees;
mod lost_data;
mod safety;

pub use group::Group;
pub(crate) use group::NoSnapshots;

/// The catalogue entry.
pub struct PlainRaft;

impl Mechanism for PlainRaft {
    type Subject = Group;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Group {
        let mut group = Group::new(plan.nodes, config(plan, settings));
        group.overlooked = overlooked(settings, &[guarantees::DURABLE_VOTES.name]);
        group
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        let (nodes, safety) = (settings.sizes(&[3, 5]), shared::LOG_RUN);
        Swarm { needs: Raft::NEEDS, nodes, safety, drift_ppm_bound: DRIFT_PPM_BOUND, ..Swarm::default() }
    }

    fn check_settings(&self, settings: &Settings, _: u64) -> Result<(), String> {
        shared::check_timeouts(settings)
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(450);
    }
}

/// The bound on clock drift that leases rely on.
const DRIFT_PPM_BOUND: u32 = 500;

fn config(plan: &Plan, settings: &Settings) -> Config {
    let (least, leases) = (settings.duration("timeout-least"), has_option("leases", 2, plan, settings));
    let mut config = Config {
        election_least: least,
        election_most: settings.duration("timeout-most").max(least),
        heartbeat: least / 5,
        retry: least / 3,
        read_retry: least / 2,
        suspicion: (plan.workload >> 4 & 1 == 1).then_some(least / 5),
        pre_vote: has_option("pre-vote", 0, plan, settings),
        check_quorum: has_option("check-quorum", 1, plan, settings) || leases,
        lease_drift_ppm: leases.then_some(DRIFT_PPM_BOUND),
        ..Config::default()
    };
    config.flaws.set(&settings.word("bug")).expect("the parameter allows only known bugs");
    if config.flaws.commit_older_term {
        // One entry per append, as in the figure. Otherwise the leader's first entry is sent
        // together with the old ones, which hides the bug.
        (config.append_bytes_max, config.inflight_messages_max) = (1, 1);
    }
    config
}

/// A broken rule violates one of these properties.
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

/// Crashes nodes again and again on a slow network. This gives many leaders whose entries reach
/// only some nodes.
fn restless_leaders(plan: &mut Plan) {
    let mut draw = Stream::named(plan.seed, "restless");
    plan.network.delay = Delay::micros(2_000, 30_000);
    plan.heal = Duration::ZERO;
    plan.faults.faults.clear();
    let mut at = ms(200);
    while at < plan.safety {
        let what = FaultKind::Kill(NodeId(1 + draw.below(plan.nodes)));
        let lasts = draw.duration(ms(50), ms(900));
        plan.faults.faults.push(Fault { at, what, lasts: Some(lasts) });
        at += draw.duration(ms(20), ms(250));
    }
}

const CARD: Card = Card {
    aliases: "raft-consensus leader-election log-replication replicated-log \
             state-machine-replication append-entries",
    thumbnail: "time 3 0=0-3.5 0>1@.5 0>2@.5 0#4 1>2@5+1.3 2<1@6.4+1.3 1=7.7-12 1>2@9 1x0@9+3",
    standalone: Some(|entry| {
        Standalone::with_worker::<Raft, NoSnapshots>(entry.name()).with_first_members().examples(
            &["propose blue", "read", "transfer n2", "configure voters=n1..n3 learners=n4"],
            &["members=n1..n3", "heartbeat=50ms", "pre-vote=true", "check-quorum=true"],
        )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "raft",
    family: Family::Consensus,
    chapter: "4.3",
    question: "How do nodes keep one log, as long as a majority of them works?",
    source: SOURCE,
    survives: &[shared::CRASHES, shared::NETWORK, "clocks of any rate; with leases, within the stated bound"],
    parameters: parameters![
        shared::NODES,
        shared::TIMEOUT_LEAST,
        shared::TIMEOUT_MOST,
        /// Whether a pre-vote comes before each election; with any, each run draws it.
        word("pre-vote", ANY_YES_NO),
        /// Whether a leader without a majority steps down.
        word("check-quorum", ANY_YES_NO),
        /// Whether reads use leases, which also switches on check-quorum.
        word("leases", ANY_YES_NO),
        /// A known bug to switch on. Runs here have no transfers or changes of members.
        word("bug", Flaws::NAMES),
        /// A run ends when a node has forgotten its vote, or goes on until that does harm.
        word("stop-at", RULE_OR_HARM),
    ],
    properties: properties![
        guarantees::ELECTION_SAFETY,
        guarantees::LEADER_APPEND_ONLY,
        guarantees::LOG_MATCHING,
        guarantees::LEADER_COMPLETENESS,
        guarantees::STATE_MACHINE_SAFETY,
        guarantees::DURABILITY,
        guarantees::DURABLE_VOTES,
        guarantees::DURABLE_ENTRIES,
        guarantees::MONOTONE_COMMIT,
        guarantees::MONOTONE_TERM,
        shared::AGREEMENT,
        shared::PREFIX,
        /// A read includes every entry that was committed anywhere when the read arrived.
        new("linearizable reads", "Ongaro 2014 (thesis), section 6.4"),
        /// Once the faults are over, every survivor commits a new entry.
        new("liveness", "Ongaro and Ousterhout 2014, section 5.6"),
        guarantees::NO_PANIC,
    ],
    costs: &[
        Cost::new("messages a command, steady state", "2 (n - 1)", "messages", |settings| {
            2.0 * (settings.integer("nodes") - 1) as f64
        }),
        Cost::new("delays until the leader commits", "2", "delays", |_| 2.0),
    ],
    papers: &[
        "Ongaro, Ousterhout: In Search of an Understandable Consensus Algorithm. USENIX ATC 2014 (extended version)",
        "Ongaro: Consensus: Bridging Theory and Practice. Dissertation, Stanford, 2014",
    ],
    figures: &[figure!("4.3 One entry of the log", "raft/scripts/figure_4_3")],
    weaknesses: &[
        shared::lost_disk("lost-disk", SAFETY),
        Weakness::known("lease-past-drift", "Ongaro 2014 (thesis), section 6.4.1", &["linearizable reads"])
            .sentence("Clocks drift further than leases allow, and a deposed leader serves an old state.")
            .settings(&[("leases", "yes")])
            .plan(|plan| plan.clock.drift_ppm_max = 600_000),
        planted!(Flaws, "forget-vote", SAFETY),
        planted!(Flaws, "commit-older-term", SAFETY)
            .settings(&[("bug", "commit-older-term"), ("nodes", "5"), ("leases", "no"), ("pre-vote", "no")])
            .plan(restless_leaders),
        planted!(Flaws, "reply-before-durable", SAFETY),
        planted!(Flaws, "read-without-quorum", &["linearizable reads"]),
        planted!(Flaws, "vote-for-stale-log", SAFETY),
        planted!(Flaws, "append-without-check", SAFETY),
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[elections::SPLIT_VOTE, elections::WAN, elections::LAN, elections::STEADY],
    must_exercise: &["client.proposed", "raft.committed", "raft.reads served", "note.raft.election"],
};
