//! Lightweight remote procedure calls in the laboratory.

use synod_machine::{Machine, Sentence};
use synod_protocols::rpc::lightweight::{Domain, Flaws, SOURCE};
use synod_sim::{Plan, Standalone, Swarm};

use crate::entry::*;
use crate::mechanism::shorthand::*;
use crate::planted;

mod ensemble;
mod measure;

use ensemble::Domains;

/// The catalogue entry.
pub struct Lightweight;

impl Mechanism for Lightweight {
    type Subject = EnsembleSubject<Domains>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let config = settings.config::<Domain>(plan.nodes);
        EnsembleSubject::portable(Domains::new(plan, config, settings.duration("think")))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Domain::NEEDS,
            nodes: settings.sizes(&[3, 4, 5]),
            safety: (secs(1), secs(2)),
            // A domain ends by a command, because the kernel always learns of it.
            without: Swarm::CRASHES.to_vec(),
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        plan.leave_dead = 0;
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        plan.safety = ms(30) + settings.duration("think") + settings.duration("execution");
    }
}

parameters! {
    /// How arguments and results get from one domain to the other.
    const TRANSPORT = word("transport", &["lrpc", "messages", "restricted"]);
    /// Whether the server's stub copies the arguments from the A-stack; with messages it always
    /// does.
    const IMMUTABLE = switch("immutable", true);
    /// The size of the arguments, and of the results.
    const BYTES = integer("bytes", 8, 8..=4_096);
}

const PAPER: &str = "Bershad et al. 1990";

const CARD: Card = Card {
    title: "Lightweight RPC",
    aliases: "lightweight-rpc lightweight-remote-procedure-call local-rpc local-call ipc a-stack",
    notation: &["b1.0 is A-stack 0 of the binding b1; (42), copy 2 is a value after its second copy"],
    thumbnail: "time 2 0=0-3 0>1@3+.5 1=3.5-8 1<0@8+.5 0=8.5-12",
    script_sentences: &[Sentence::new(
        "command overwrite * {value}",
        "Another thread of {node} tries to change the argument to {value}.",
    )],
    standalone: Some(|entry| {
        Standalone::of::<Domain>(entry.name())
            .examples(&["call 7", "terminate"], &["transport=messages", "stacks=2"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "lrpc",
    family: Family::Rpc,
    chapter: "11.2",
    question: "How much of a remote call can be saved if client and server share a machine?",
    source: SOURCE,
    survives: &[
        "a server whose domain ends during calls",
        "clients that forge bindings, or overwrite their arguments during a call",
        "any scheduling of the domains",
    ],
    parameters: parameters![
        /// The kernel, the server and clients; a hunt draws 1 to 3 clients if it is not set.
        integer("nodes", 3, 3..=32),
        TRANSPORT,
        IMMUTABLE,
        BYTES,
        /// The A-stacks of a binding, which limit the concurrent calls of a client.
        integer("stacks", 5, 1..=255),
        /// The time from the procedure's check of its argument to the use.
        duration("execution", ms(5), ms(0)..=secs(1)),
        /// The longest pause of a client between two commands.
        duration("think", ms(30), ms(1)..=secs(10)),
        /// Whether the server keeps the threads of its clients for ever.
        switch("captures", false),
        /// A known bug.
        word("bug", Flaws::NAMES),
    ],
    properties: properties![
        /// Only the client for which the kernel made a binding enters the server with it.
        new("protection", PAPER),
        /// The procedure uses the argument that it has checked.
        new("stable arguments", PAPER),
        /// A call that returns was executed once, and has the result of that execution. A refused
        /// call was not executed.
        new("exactly once", PAPER),
        /// Every thread comes back to its client, with results or with an exception.
        new("liveness", PAPER),
    ],
    papers: &["Bershad, Anderson, Lazowska, Levy: Lightweight Remote Procedure Call. ACM TOCS 8(1), 1990"],
    figures: &[
        figure!("11.2 One copy instead of four", "lrpc/scripts/figure"),
        figure!("11.2 An argument that changes after its check", "lrpc/scripts/overwritten"),
    ],
    weaknesses: explained![
        /// The procedure reads its argument from the shared A-stack. The client overwrites it
        /// between the check and the use.
        Weakness::known("mutable-arguments", PAPER, &["stable arguments"])
            .settings(&[("immutable", "false")]),
        /// The server runs on the client's thread and never returns it. The kernel cannot take it
        /// back.
        Weakness::known("captured-thread", PAPER, &["liveness"]).settings(&[("captures", "true")]),
        /// A trap is lost, as a packet between two machines can be. Nothing repeats it, so the call
        /// never ends.
        Weakness::need("across-a-network", "reliable", &["liveness"])
            .plan(|plan| set_faults(plan, "at 0s drop trap n3 -> n1 x1")),
        ANY_OWNER,
    ],
    experiments: &[measure::COPIES],
    must_exercise: &["client.returned", "note.lrpc.refused", "note.lrpc.unwound", "note.lrpc.overwritten"],
    ..About::EMPTY
};

const ANY_OWNER: Weakness = planted!(Flaws, "any-owner", &["protection"]);
