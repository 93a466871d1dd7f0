//! Ben-Or's consensus in the laboratory.

use std::sync::Arc;

use synod_machine::Machine;
use synod_protocols::consensus::ben_or::{Coin, Config, Flaws, Process, SOURCE, cost};
use synod_sim::{Delay, Odds, Plan, Standalone, Swarm, Tolerance};

use super::binary::{self, Processes};
use crate::entry::*;
use crate::mechanism::shorthand::set_delay;
use crate::planted;

mod adversary;
mod explore;
mod measure;

/// The catalogue entry.
pub struct BenOr;

impl Mechanism for BenOr {
    type Subject = EnsembleSubject<Processes<Process>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(Processes::new(config(plan.nodes, plan.workload, settings), plan, settings))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Process::NEEDS,
            nodes: settings.sizes(&[3, 4, 5, 7]),
            // There is only one decision, so many short runs show more than a few long ones.
            safety: (ms(100), secs(2)),
            // A process that crashes does not come back: its disk is lost.
            without: Swarm::CRASHES.into_iter().filter(|kind| *kind != "wipe").collect(),
            tolerance: Tolerance { wipes_max: 0, lost_max: 1_000 },
            ..Swarm::default()
        }
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        // Each process must wait for another one, or it would go through rounds without end.
        let (faults, most) = (settings.integer("faults"), nodes.saturating_sub(2));
        match settings.is_given("faults") && faults > most {
            true => Err(format!("expected at most {most} faults with {nodes} nodes, found faults={faults}")),
            false => Ok(()),
        }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.workload = binary::STORY;
        plan.safety = ms(40);
    }
}

/// The configuration of the settings. `seed` determines the common coin.
fn config(nodes: u64, seed: u64, settings: &Settings) -> Arc<Config> {
    let mut config = settings.config::<Process>(nodes);
    if settings.word("coin") == "common" {
        Arc::make_mut(&mut config).coin = Coin::Common { seed };
    }
    config
}

parameters! {
    /// Whether each process flips its own coin, or all see the same one.
    const COIN = word("coin", &["local", "common"]);
}

const PROOF: &str = "Ben-Or 1983; Aguilera and Toueg 2012";

const CARD: Card = Card {
    title: "Ben-Or",
    aliases: "randomized-consensus common-coin",
    thumbnail: "time 3 0>1@0 2>1@0 1<0@2.5 1<2@2.5 0:5.7:0 1:5.7:1 2:5.7:1 1>0@7 1>2@7 0:11:1 1:11:1 \
             2:11:1",
    standalone: Some(|entry| {
        Standalone::of::<Process>(entry.name()).examples(&["propose 1"], &["faults=1", "common-coin=7"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "ben-or",
    family: Family::Consensus,
    chapter: "1",
    question: "How can coins let processes agree without any bound on time?",
    source: SOURCE,
    survives: &["crashes of any minority, for good", binary::ASYNCHRONY],
    parameters: parameters![
        binary::NODES,
        /// How many processes may crash (t); any minority if it is not set.
        integer("faults", 1, 0..=63),
        COIN,
        binary::INPUTS,
        binary::WITHIN,
        /// A known bug to switch on.
        word("bug", Flaws::NAMES),
    ],
    properties: properties![
        binary::AGREEMENT,
        binary::VALIDITY,
        /// All proposals of a round name the same value.
        new("one value a round", PROOF),
        /// After a round in which a process has decided, every process has the decided value.
        new("decisions bind", PROOF),
        /// Every live process decides, with probability 1. A common coin needs a scheduler that
        /// does not react to it.
        new("liveness", "Ben-Or 1983"),
    ],
    costs: &[
        Cost::new("messages a round", "2 N (N - 1)", "messages", |settings| {
            cost::messages_per_round(settings.integer("nodes")) as f64
        }),
        Cost::new("delays of a round", "2", "delays", |_| cost::DELAYS_PER_ROUND as f64),
    ],
    papers: &[
        "Ben-Or: Another Advantage of Free Choice: Completely Asynchronous Agreement Protocols. PODC 1983",
        "Rabin: Randomized Byzantine Generals. FOCS 1983",
        "Aguilera, Toueg: The correctness proof of Ben-Or's randomized consensus algorithm. Distributed Computing 25, 2012",
    ],
    weaknesses: &[
        Weakness::need("lost-messages", "reliable", &["liveness"])
            .sentence("Lost messages are not sent again, so a process waits for ever.")
            .plan(|plan| plan.network.loss = Odds::percent(30)),
        Weakness::known("half-may-crash", "Bracha and Toueg 1985: t < N / 2 is needed", &["liveness"])
            .sentence("If half of the processes may crash, each waits for only half of them, and never sees a majority.")
            .settings(&[("nodes", "4"), ("faults", "2")])
            .plan(|plan| {
                // The rounds never end, so they are slow and the run is short.
                set_delay(plan, Delay::micros(5_000, 20_000));
                (plan.safety, plan.heal) = (ms(20), ms(400));
                plan.faults.faults.clear();
            }),
        planted!(Flaws, "majority-of-heard", &["one value a round", "decisions bind", "agreement"], nodes = "5"),
        planted!(Flaws, "decide-on-one", &["decisions bind", "agreement"]),
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[measure::ROUNDS, adversary::ADVERSARY],
    must_exercise: &["client.answered", "note.ben-or.coin", "fault.wipe"],
    ..About::EMPTY
};
