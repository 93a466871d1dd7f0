//! The impossibility of consensus with one faulty process in the laboratory: the most that a
//! deterministic protocol can do, and an adversary for those that promise more.

use synod_machine::Machine;
use synod_protocols::consensus::flp::{Process, SOURCE, cost};
use synod_sim::{Delay, Plan, Standalone, Swarm, Tolerance};

use super::binary::{self, Processes};
use crate::entry::*;
use crate::mechanism::shorthand::{set_delay, set_faults};

mod adversary;
mod configuration;
mod explore;
mod measure;

/// The catalogue entry.
pub struct Flp;

impl Mechanism for Flp {
    type Subject = EnsembleSubject<Processes<Process>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let config = settings.config::<Process>(plan.nodes);
        EnsembleSubject::portable(Processes::new(config, plan, settings).with_dead(plan))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Process::NEEDS,
            nodes: settings.sizes(&[3, 4, 5, 7]),
            safety: (ms(100), secs(1)),
            without: Swarm::CRASHES.to_vec(),
            ..Swarm::default()
        }
    }

    /// n3 is dead from the beginning, and the others decide without it.
    fn stage(&self, plan: &mut Plan, _: &Settings) {
        begin_at_once(plan);
        plan.workload |= ONE_DEAD;
        plan.safety = ms(25);
    }
}

/// The bits of a workload in which the third process is dead.
const ONE_DEAD: u64 = 1 << 1 | 2 << 4;

fn begin_at_once(plan: &mut Plan) {
    plan.workload = binary::STORY;
    plan.client = Delay::Constant(micros(100));
    // Messages arrive in the order in which they were sent, and those of n1 first.
    set_delay(plan, Delay::Constant(ms(3)));
}

/// All begin at once, and n1 crashes while its first message is in flight.
fn crash_in_the_middle(plan: &mut Plan) {
    begin_at_once(plan);
    plan.tolerance = Tolerance { wipes_max: 0, lost_max: 1 };
    set_faults(plan, "at 13ms wipe n1");
}

const THEOREM_1: &str = "Fischer, Lynch and Paterson 1985, theorem 1";

const CARD: Card = Card {
    title: "FLP impossibility",
    aliases: "flp-impossibility fischer-lynch-paterson impossibility",
    thumbnail: "time 3 0>1@0 1<0@2.5 0>1@5 1<0@7.5 2>1@1+10.5 0:11:?",
    standalone: Some(|entry| Standalone::of::<Process>(entry.name()).examples(&["propose 1"], &[])),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "flp",
    family: Family::Consensus,
    chapter: "1",
    question: "Can a deterministic protocol always agree, if one process may crash?",
    source: SOURCE,
    survives: &["any minority that is dead from the beginning", binary::ASYNCHRONY],
    parameters: &[binary::NODES, binary::INPUTS, binary::WITHIN],
    properties: properties![
        binary::AGREEMENT,
        binary::VALIDITY,
        /// All processes find the same initial clique.
        new("one clique", "Fischer, Lynch and Paterson 1985, section 4"),
        /// Every live process decides, if no process crashes after the beginning. This is the
        /// paper's theorem 2. To see the impossibility (theorem 1), run `synod lab break flp
        /// one-crash` or `synod lab measure flp`.
        new("liveness", "Fischer, Lynch and Paterson 1985, theorem 2"),
    ],
    costs: &[
        Cost::new("messages, if all are alive", "2 N (N - 1)", "messages", |settings| {
            cost::messages(settings.integer("nodes")) as f64
        }),
        Cost::new("delays, if all are alive", "2", "delays", |_| cost::DELAYS as f64),
    ],
    papers: &[
        "Fischer, Lynch, Paterson: Impossibility of Distributed Consensus with One Faulty Process. JACM 32(2), 1985",
        "Constable: Effectively Nonblocking Consensus Procedures Can Execute Forever - a Constructive Version of FLP. 2011",
    ],
    weaknesses: &[
        Weakness::known("one-crash", THEOREM_1, &["liveness"])
            .sentence("A process crashes between its two messages, and the others wait for the second one for ever.")
            .plan(crash_in_the_middle),
        Weakness::need("lost-message", "reliable", &["liveness"])
            .sentence("The second message of a process is lost, and its receiver waits for ever.")
            .plan(|plan| set_faults(plan, "at 0s drop heard n1 -> n2 x1")),
    ],
    explorations: &explore::EXPLORATIONS,
    experiments: &[measure::UNDECIDED, measure::ESCAPE],
    must_exercise: &["client.answered", "dead from the beginning"],
    ..About::EMPTY
};
