//! The token ring in the laboratory.

use synod_protocols::mutex::token_ring::{
    Config, Process, SOURCE, longest_synchronization_delay, messages_per_entry, messages_per_regeneration,
    shortest_synchronization_delay,
};
use synod_sim::{Odds, Standalone};

use super::ensemble::Processes;
use super::workload::Workload;
use super::*;
use crate::client_history::ClientHistory;
use crate::mechanism::shorthand::*;

mod explore;
mod measure;

/// The catalogue entry.
pub struct TokenRing;

impl Mechanism for TokenRing {
    type Subject = EnsembleSubject<Processes<Process>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let delay_max = plan.network.delay_bound.unwrap_or(plan.network.delay.most());
        // The reply to a client and its command to leave take time as well.
        let stay = settings.duration("hold") + 2 * plan.client.most();
        let round_max = (delay_max + stay) * plan.nodes as u32;
        let config = Config { delay_max, round_max, ..settings.config::<Process>(plan.nodes) };
        let mut clients = Workload::drawn(plan, settings);
        clients.asks_again = true;
        EnsembleSubject::portable(Processes::new(config, clients))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(&mut subject.ensemble_mut().clients.client_history)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        // Single messages may be lost, but an unreachable process counts as crashed.
        let without = vec!["partition", "flap", "block", "lose", "reset"];
        Swarm { without, safety: (secs(2), secs(6)), ..space::<Process>(settings.sizes(&[2, 3, 5, 7])) }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        // All processes are silent at first, and then miss the token.
        plan.safety = ms(81);
    }
}

const PAPER: &str = "Le Lann 1977";
const TWO_TOKENS: &[&str] = &["one token", "exclusion"];

const CARD: Card = Card {
    aliases: "token-ring-mutex",
    notation: &["1.n3 is the first generation of the token, which n3 has made"],
    thumbnail: "ring 6 *0 0>1 1>2 2>3 3>4 4>5 5>0",
    script_sentences: super::SCRIPT_SENTENCES,
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<Process>(entry.name())
            .preset(&[("delay-max", "100ms"), ("round-max", "1s"), ("rest", "50ms")])
            .examples(
                &["enter", "leave"],
                &["rest=100ms", "delay-max=100ms", "attempts=5", "regeneration=never"],
            )
            .unanswered("leave")
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "token-ring",
    family: Family::Mutex,
    chapter: "5.1",
    question: "How do processes take turns without requests, even if the token is lost?",
    source: SOURCE,
    survives: &[
        "the loss of any single message, including the token; copies, and any order",
        "crashes of any process, including the holder of the token, and restarts without state",
    ],
    parameters: parameters![
        /// Processes (N); a hunt draws 2 to 7 if it is not set.
        integer("nodes", 4, 2..=64),
        /// Whether a lost token is replaced with the consent of all, without consent, or never.
        word("regeneration", &["asked", "unasked", "never"]),
        /// The number of unanswered inquiries after which a process counts as crashed.
        integer("attempts", 8, 1..=64),
        /// How long the token stays at a process that does not need it.
        duration("rest", ms(0), ms(0)..=secs(1)),
        HOLD,
        THINK,
        DELAY,
    ],
    properties: &[
        exclusion(PAPER),
        Property::new(
            "one token",
            "At most one process has a usable token, even during a replacement.",
            PAPER,
        ),
        liveness(PAPER),
    ],
    costs: &[
        Cost::new("messages an entry, all asking", "1", "messages", |settings| {
            messages_per_entry(settings.integer("nodes"), settings.integer("nodes"))
        }),
        Cost::new("messages an entry, one asking", "N", "messages", |s| {
            messages_per_entry(s.integer("nodes"), 1)
        }),
        Cost::new("messages for a new token", "2 (N - 1)", "messages", |settings| {
            messages_per_regeneration(settings.integer("nodes")) as f64
        }),
        Cost::new("synchronization delay, shortest", "T", "ms", |settings| {
            in_millis(shortest_synchronization_delay(
                settings.integer("nodes"),
                2,
                settings.duration("delay"),
            ))
        }),
        Cost::new("synchronization delay, longest", "(N - 1) T", "ms", |settings| {
            in_millis(longest_synchronization_delay(settings.integer("nodes"), 2, settings.duration("delay")))
        }),
    ],
    papers: &[
        "Le Lann: Distributed Systems - Towards a Formal Approach. IFIP Congress, 1977",
        "Chang, Roberts: An Improved Algorithm for Decentralized Extrema-Finding in Circular Configurations of Processes. CACM 22(5), 1979",
        "Misra: Detecting Termination of Distributed Computations Using Markers. PODC, 1983",
    ],
    figures: &[figure!("5.1 A ring of four", "token_ring/scripts/figure_5_1")],
    weaknesses: WEAKNESSES,
    explorations: explore::EXPLORATIONS,
    experiments: &[measure::COST],
    must_exercise: &[
        "note.mutex.entered",
        "mutex.waited",
        "note.token_ring.regenerated",
        "note.token_ring.refused",
        "node.restart",
    ],
};

const WEAKNESSES: &[Weakness] = explained![
    /// The process that is inside is slow. The others treat it as crashed, and make a second token.
    Weakness::need("slow-holder", "bounded_delay", TWO_TOKENS)
        .settings(&[("think", "0s")])
        .plan(|plan| slow_network(plan, "at 1s pause n2 for 2s")),
    /// A clock runs almost twice as fast, so its process makes a token before the answers arrive.
    Weakness::need("fast-clock", "bounded_drift", TWO_TOKENS)
        .settings(&[("think", "0s"), ("hold", "20ms"), ("attempts", "1")])
        .plan(|plan| {
            slow_network(plan, "at 1s drift n1 +900000ppm");
            plan.client = Delay::micros(1, 2);
        }),
    /// The ring is partitioned. Each side treats the other as crashed, and both have a token.
    Weakness::known("partition", "a token needs no majority", TWO_TOKENS)
        .space(|space| space.nodes = vec![2])
        .plan(|plan| {
            set_faults(plan, "at 1s partition n1 | n2 for 2s");
            plan.safety = secs(4);
        }),
    /// A process that misses the token makes one without consent, and two tokens are in use.
    Weakness::known("unasked", "Le Lann 1977: several processes may notice the loss", TWO_TOKENS)
        .settings(&[("regeneration", "unasked"), ("think", "0s")]),
    /// The token is lost, and no process enters any more.
    Weakness::known("no-regeneration", "Le Lann 1977: the control token may be lost", &["liveness"])
        .settings(&[("regeneration", "never")])
        .plan(|plan| set_faults(plan, "at 1s drop token n1 -> n2 x1")),
];

/// A run with these faults, on a network that loses nothing and has delays near their bound.
fn slow_network(plan: &mut Plan, faults: &str) {
    (plan.network.loss, plan.network.duplication, plan.safety) = (Odds::NEVER, Odds::NEVER, secs(4));
    set_delay(plan, Delay::micros(900, 1_000));
    set_faults(plan, faults);
}
