//! Multi-Paxos in the laboratory: a group that replicates a log of commands.

use std::time::Duration;

use synod_machine::{Machine, Sentence};
use synod_protocols::consensus::multi_paxos::{Config, Flaws, MultiPaxos, SOURCE, cost};
use synod_sim::{Plan, Standalone, Swarm};

use super::shared::{self, ANY_YES_NO, has_option};
use super::{log_clients, log_measure};
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::planted;

mod explore;
mod group;

pub use group::{Group, Upkeep};

/// The catalogue entry.
pub struct MultiPaxosEntry;

impl Mechanism for MultiPaxosEntry {
    type Subject = EnsembleSubject<Group>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let snapshots = has_option("snapshots", 0, plan, settings);
        let (config, upkeep) =
            (config(plan, settings), Upkeep { snapshots, changes: changes(plan, settings) });
        EnsembleSubject::portable(Group::new(plan.nodes, config, settings.duration("pause"), upkeep))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.ensemble_mut().client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        let (nodes, safety) = (settings.sizes(&[3, 5]), shared::LOG_RUN);
        Swarm { needs: MultiPaxos::NEEDS, nodes, safety, ..Swarm::default() }
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        if changes(plan, settings) {
            // A majority of the last members need not survive, and other nodes learn nothing.
            plan.heal = Duration::ZERO;
        }
    }

    fn check_settings(&self, settings: &Settings, _: u64) -> Result<(), String> {
        shared::check_timeouts(settings)
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        // A story has snapshots and changes only if they are set.
        plan.workload = 0;
        // An election, and some requests of each client.
        plan.safety = config(plan, settings).election_most + settings.duration("pause") * 2;
    }
}

/// One run in four changes its members.
fn changes(plan: &Plan, settings: &Settings) -> bool {
    has_option("changes", 1, plan, settings) && has_option("changes", 2, plan, settings)
}

fn config(plan: &Plan, settings: &Settings) -> Config {
    let least = settings.duration("timeout-least");
    // In a short window, commands wait and share slots.
    let is_short = !settings.is_given("window") && plan.workload >> 3 & 1 == 1;
    let mut config = Config {
        election_least: least,
        election_most: settings.duration("timeout-most").max(least),
        heartbeat: least / 5,
        retry: least / 3,
        window: if is_short { 2 } else { settings.integer("window") },
        ..Config::default()
    };
    config.flaws.set(&settings.word("bug")).expect("the parameter allows only known bugs");
    config
}

/// A broken rule violates one of these properties.
const SAFETY: &[&str] = &["agreement", "prefix", "P1a", "votes kept", "one value a ballot", "durability"];

const CARD: Card = Card {
    title: "Multi-Paxos",
    notation: &[super::BALLOT, "2: 10 is the value 10 in slot 2; #4 is a round of heartbeats"],
    thumbnail: "time 3 0=3-12 0>2@0+1.5 2<0@1.5+1.5 0>1@4 0>2@4 0>1@6.5 0>2@6.5 0>1@9 0>2@9",
    script_sentences: &[Sentence::new("gets alive *", "{node} hears that {from} still follows it.")],
    standalone: Some(|entry| {
        Standalone::of::<MultiPaxos>(entry.name()).with_first_members().examples(
            &["propose blue", "read", "members n1..n4"],
            &["members=n1..n3", "retry=200ms", "window=16"],
        )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "multi-paxos",
    family: Family::Consensus,
    chapter: "4.2",
    question: "How does Paxos choose one command after the other, with one round trip for each?",
    source: SOURCE,
    survives: &[shared::CRASHES, shared::NETWORK, "clocks of any rate"],
    parameters: parameters![
        shared::NODES,
        shared::TIMEOUT_LEAST,
        shared::TIMEOUT_MOST,
        /// How many slots a leader may be ahead (α); a hunt also tries 2 if it is not set.
        integer("window", 16, 1..=1_000_000),
        /// The longest pause of a client.
        duration("pause", log_clients::PAUSE, ms(1)..=secs(60)),
        /// Whether snapshots replace the beginning of logs; with any, each run draws it.
        word("snapshots", ANY_YES_NO),
        /// Whether the members change, each time to a random majority of the nodes.
        word("changes", ANY_YES_NO),
        /// A known bug to switch on.
        word("bug", Flaws::NAMES),
    ],
    properties: properties![
        shared::AGREEMENT,
        shared::PREFIX,
        /// A value that a node reports as chosen is on the disks of a majority of its slot's
        /// members.
        new("durability", "Lamport 2001, sections 2.2 and 2.5, for each slot"),
        shared::P1A,
        /// A durable vote is neither forgotten nor replaced by one of a lower ballot.
        new("votes kept", "Lamport 2001, section 2.5"),
        /// A ballot proposes at most one value in a slot.
        new("one value a ballot", "Lamport 2001, section 2.2"),
        /// A read includes every slot that was chosen anywhere when the read arrived.
        new("linearizable reads", "Herlihy and Wing 1990"),
        /// Once the faults are over, every survivor learns a newly chosen value.
        new("liveness", "Lamport 2001, section 3: if one leader is elected"),
    ],
    costs: &[
        Cost::new("messages a command, steady state", "2 (n - 1)", "messages", |settings| {
            cost::messages_per_command(settings.integer("nodes")) as f64
        }),
        Cost::new("delays until the leader knows", "2", "delays", |_| cost::DELAYS_PER_COMMAND as f64),
        Cost::new("messages of phase 1, for all slots", "2 (n - 1)", "messages", |settings| {
            cost::messages_per_election(settings.integer("nodes")) as f64
        }),
    ],
    papers: &[
        "Lamport: Paxos Made Simple. ACM SIGACT News 32(4), 2001",
        "Chandra, Griesemer, Redstone: Paxos Made Live: An Engineering Perspective. PODC 2007",
        "van Renesse, Altinbuken: Paxos Made Moderately Complex. ACM Computing Surveys 47(3), 2015",
    ],
    figures: &[figure!("4.2 Many slots, and a leader that fails", "multi_paxos/scripts/paper_section_3")],
    weaknesses: &[
        shared::lost_disk("forgetful-acceptor", SAFETY).settings(&[("changes", "no")]),
        planted!(Flaws, "answer-before-durable", SAFETY),
        planted!(Flaws, "accept-below-promise", SAFETY),
        planted!(Flaws, "ignore-votes", SAFETY),
        planted!(Flaws, "read-without-quorum", &["linearizable reads"]),
        planted!(Flaws, "change-at-once", SAFETY, changes = "yes", nodes = "5"),
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[log_measure::STEADY, log_measure::FAILOVER],
    must_exercise: &[
        "client.proposed",
        "log.chosen",
        "log.reads served",
        "log.snapshots",
        "log.changes of members",
        "note.multi_paxos.campaign",
        "note.multi_paxos.caught_up",
    ],
};
