//! The semantics of remote procedure calls in the laboratory.

use synod_machine::{FromText, Machine, Sentence};
use synod_protocols::rpc::call::ledger::Ledger;
use synod_protocols::rpc::call::{Party, SOURCE, Semantics, cost};
use synod_sim::{Delay, Odds, Plan, Standalone, Swarm, Tolerance};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod ensemble;
mod explore;
mod marshalling;
mod measure;

use ensemble::{Parties, Workload};

/// The catalogue entry.
pub struct Call;

impl Mechanism for Call {
    type Subject = EnsembleSubject<Parties>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> EnsembleSubject<Parties> {
        let setup = config_in_full::<Party<Ledger>>(settings, plan.nodes, "");
        let workload = Workload {
            semantics: semantics(&settings.word("semantics")),
            think: settings.duration("think"),
            measured: None,
            at_most_once: settings.word("held-to") == "at-most-once",
        };
        EnsembleSubject::portable(Parties::new(plan, setup, workload))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Party::<Ledger>::NEEDS,
            nodes: settings.sizes(&[3, 4, 5]),
            // There is only one server and one binder, so a node that is lost cannot be replaced.
            tolerance: Tolerance { wipes_max: 0, lost_max: 0 },
            without: vec!["wipe", "rot"],
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        plan.leave_dead = 0;
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        plan.workload = SCENE_WORKLOAD;
        plan.safety = ensemble::SCENE_START + settings.duration("execution") + ms(20);
    }
}

/// The semantics of a workload, by its name in the settings.
fn semantics(word: &str) -> Vec<Semantics> {
    Semantics::from_text(word).map_or(Semantics::ALL.to_vec(), |one| vec![one])
}

const CARD: Card = Card {
    title: "Remote procedure call",
    aliases: "remote-procedure-call remote-procedure-call-mechanics rpc-and-ipc-internals call \
             rpc-calls stub marshalling marshaling at-most-once at-least-once exactly-once",
    notation: &["n3.1#2 is call 2 of n3 in its life 1; 1(42) calls procedure 1 with the argument 42"],
    thumbnail: "time 2 0>1@0 1=2-3.4 1x0@3.4+3 0>1@7 1<0@9.6",
    script_sentences: &[Sentence::new(
        "sends import *",
        "The stub of {node} has no server yet, and asks the binder.",
    )],
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<Party<Ledger>>(entry.name())
            .examples(&["post at-most-once 5", "count at-least-once"], &["attempts=5", "retry=200ms"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "rpc",
    family: Family::Rpc,
    chapter: "11.1",
    question: "How often was the procedure executed, if no response arrived?",
    source: SOURCE,
    survives: &[
        "lost, repeated and reordered messages, partitions",
        "crashes of client, server and binder that lose what was not durable",
    ],
    parameters: PARAMETERS,
    properties: PROPERTIES,
    costs: &[
        Cost::new("messages a call", "2", "messages", |_| cost::MESSAGES as f64),
        Cost::new("requests a call", "1 / (1 - p)²", "messages", |settings| {
            cost::requests_per_call(settings.number("loss"))
        }),
        Cost::new("executions an at-least-once call", "1 / (1 - p)", "executions", |settings| {
            cost::executions_at_least_once(settings.number("loss"))
        }),
    ],
    papers: &[
        "Birrell, Nelson: Implementing Remote Procedure Calls. ACM TOCS 2(1), 1984",
        "Spector: Performing Remote Operations Efficiently on a Local Computer Network. CACM 25(4), 1982",
        "Nelson: Remote Procedure Call. Dissertation, Carnegie Mellon University, 1981",
    ],
    figures: &[figure!("11.1 A call through both stubs", "rpc/scripts/figure")],
    weaknesses: WEAKNESSES,
    explorations: explore::EXPLORATIONS,
    experiments: &[measure::EXPERIMENT, marshalling::EXPERIMENT],
    must_exercise: &[
        "client.returned",
        "client.failed",
        "rpc.repeated",
        "note.rpc.retransmitted",
        "note.rpc.duplicate_answered",
        "note.rpc.client_stub.marshal_bytes",
        "note.rpc.server_stub.unmarshal_bytes",
    ],
};

const PARAMETERS: &[Parameter] = parameters![
    /// A binder, a server and clients; a hunt draws 1 to 3 clients if it is not set.
    integer("nodes", 4, 3..=32),
    /// How often a call may be executed; with `mixed`, each call draws it.
    word("semantics", &["mixed", "maybe", "at-least-once", "at-most-once", "exactly-once"]),
    /// The guarantee against which the executions of a call are checked.
    word("held-to", &["its-promise", "at-most-once"]),
    /// The longest pause of a client between calls.
    duration("think", ms(100), ms(0)..=secs(10)),
    /// How long the procedure takes.
    duration("execution", ms(5), ms(0)..=secs(10)),
    /// The longest wait after the first attempt; later ones double.
    duration("retry", ms(100), ms(1)..=secs(10)),
    /// The number of attempts before a call fails; exactly-once calls have no limit.
    integer("attempts", 5, 1..=1_000),
    /// How long an idle activity's results are kept.
    duration("retention", secs(300), ms(1)..=secs(86_400)),
    /// Refuse at-most-once calls that were meant for an earlier incarnation of the server.
    switch("incarnation-check", true),
    /// Restore the duplicate table of exactly-once calls after a crash.
    switch("table-recovery", true),
    /// The treatment of calls whose client has restarted.
    word("orphans", &["reincarnation", "leave"]),
    /// The probability that a message is lost (p), for the cost formulas.
    number("loss", 0.1, 0.0..=0.9),
];

const PROPERTIES: &[Property] = properties![
    /// A call with results was executed.
    new("at least once", "Spector 1982, section 2"),
    /// An at-most-once call is not executed again. Neither is a maybe call, if the network repeats
    /// no message.
    new("at most once", "Birrell and Nelson 1984, section 3.2"),
    /// The effect of an exactly-once call occurs at most once, and once if it was answered, despite
    /// any crashes.
    new("exactly once", "Spector 1982, section 2: only-once-type-2"),
    /// A server that has seen a client's new incarnation executes no call of an earlier one.
    new("no orphans", "Nelson 1981, chapter 5"),
    /// When all nodes are up and connected, every exactly-once call is answered, including those of
    /// earlier incarnations.
    new("liveness", "Spector 1982, section 2"),
];

const WEAKNESSES: &[Weakness] = explained![
    /// A response is lost, the request is repeated, and the procedure is executed twice.
    Weakness::known("at-least-once-repeats", "Spector 1982, section 2", &["at most once"])
        .settings(&[("semantics", "at-least-once"), ("held-to", "at-most-once")]),
    /// The network delivers a request twice, and without a table it is executed twice.
    Weakness::known("maybe-on-repeating-network", "Birrell and Nelson 1984, section 3.2", &["at most once"])
        .settings(&[("semantics", "maybe"), ("held-to", "at-most-once")])
        .plan(|plan| plan.network.duplication = Odds::percent(10)),
    /// A duplicate is in flight for longer than the table remembers its activity, and is executed
    /// again.
    Weakness::need("table-expired", "bounded_delay", &["at most once"])
        .settings(&[("semantics", "at-most-once"), ("retention", "200ms"), ("think", "2s")])
        .plan(|plan| {
            plan.network.delay = Delay::micros(100, 2_000_000);
            plan.network.duplication = Odds::percent(20);
        }),
    /// The server crashes and forgets its table; a duplicate that was meant for its earlier
    /// incarnation is executed again.
    Weakness::known(
        "amnesia",
        "Birrell and Nelson 1984, section 3.2: conversation identifiers",
        &["at most once"]
    )
    .settings(&[("semantics", "at-most-once"), ("incarnation-check", "false"), ("think", "20ms")])
    .plan(crash_the_server),
    /// The server's disk is lost. Effects disappear, an incarnation number is reused, and calls are
    /// executed again.
    Weakness::need("lives-counted-in-memory", "stable_storage", &["at most once", "exactly once"])
        .settings(&[("think", "20ms")])
        .space(|space| space.tolerance.wipes_max = 1)
        .plan(|plan| {
            plan.tolerance.wipes_max = 1;
            plan.network.loss = Odds::percent(20);
            set_faults(plan, "at 1s wipe n2 for 0.05s");
        }),
    /// The effect of a call survives the server's crash and the table does not: the repetition is
    /// executed again.
    Weakness::known(
        "table-not-durable",
        "Spector 1982, section 2: only-once-type-2 needs both in one write",
        &["exactly once"]
    )
    .settings(&[("semantics", "exactly-once"), ("table-recovery", "false"), ("think", "20ms")])
    .plan(crash_the_server),
    /// A client crashes and calls again; a call of its earlier incarnation is executed after that.
    Weakness::known("orphans-left", "Nelson 1981, chapter 5", &["no orphans"])
        .settings(&[("orphans", "leave"), ("execution", "300ms"), ("think", "20ms")])
        .plan(|plan| {
            set_faults(plan, "at 0.5s kill n3 for 0.02s\nat 1s kill n3 for 0.02s");
        }),
];

/// Crashes the server three times, while responses are lost.
fn crash_the_server(plan: &mut Plan) {
    plan.network.loss = Odds::percent(20);
    set_faults(plan, "at 0.5s kill n2 for 0.05s\nat 1s kill n2 for 0.05s\nat 1.5s kill n2 for 0.05s");
}
