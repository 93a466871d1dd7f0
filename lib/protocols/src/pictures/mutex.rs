//! The pictures and sentences of mutual exclusion.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence, Tone};

/// The times during which each process waits or is inside. Every algorithm has this picture.
const TURNS: Picture = Picture::marks("The turns").span("is inside", Tone::Focus, "inside").span(
    "is waiting",
    Tone::Waiting,
    "waits",
);

const REFUSED: Sentence =
    Sentence::new("command {what} & answers refused", "{node} cannot {what} now, and refuses its client.");

/// A table with the first requests in the queue of each process.
const fn queue(title: &'static str) -> Picture {
    Picture::table(title).pairs("_queue").tone("first=*", Tone::Focus, "may enter")
}

pub const CENTRAL: &[Picture] = &[TURNS.label("queue"), queue("The queue")];

pub const CENTRAL_SAYS: &[Sentence] = &[
    REFUSED,
    Sentence::turning("becomes inside", "{node} has the grant, and enters."),
    Sentence::new("command enter & sends request", "{node} asks the coordinator for its turn."),
    Sentence::new("command leave & sends release", "{node} leaves, and gives the grant back."),
    Sentence::new("gets request & sends grant", "The grant is free, so {node} grants the request of {from}."),
    Sentence::new(
        "gets request & sets queue=*",
        "{holder} has the grant, so {node} puts {from} into the queue.",
    ),
    Sentence::new(
        "gets release & sends grant",
        "{from} has left, so {node} grants the oldest request, that of {to}.",
    ),
    Sentence::new("gets release & sets holder=none", "{from} has left, and nobody waits."),
];

pub const LAMPORT: &[Picture] = &[queue("Each node's queue").column("clock", "clock"), TURNS];

pub const LAMPORT_SAYS: &[Sentence] = &[
    REFUSED,
    Sentence::turning(
        "becomes inside",
        "The request of {node} is the oldest in its queue, and all others have sent something later, so it enters.",
    ),
    Sentence::new("sends request {stamp}", "{node} stamps its request with {stamp}, and sends it to all."),
    Sentence::new("sends release *", "{node} leaves, and tells all to drop its request."),
    Sentence::new(
        "gets request {stamp} & sets queue=*",
        "{node} sorts the request of {from} into its queue, by the stamp {stamp}.",
    ),
    Sentence::new(
        "gets acknowledge *",
        "{node} hears from {from}. If the channel keeps its order, no older request can follow.",
    ),
    Sentence::new("gets release * & sets queue=*", "{node} drops the request of {from} from its queue."),
];

pub const RICART_AGRAWALA: &[Picture] = &[
    Picture::table("The permissions")
        .column("stamp", "request")
        .pairs("_peers")
        .tone("*=✓", Tone::Settled, "has")
        .tone("*=?", Tone::Waiting, "awaits")
        .tone("*=•", Tone::Focus, "holds its reply back"),
    TURNS,
];

pub const RICART_AGRAWALA_SAYS: &[Sentence] = &[
    REFUSED,
    Sentence::turning(
        "becomes inside & has suspected={dead} & not has suspected=none",
        "{node} takes {dead} for dead, and has all other permissions, so it enters.",
    ),
    Sentence::turning("becomes inside", "{node} has the permission of all others, and enters."),
    Sentence::new(
        "command enter & sends request {stamp}",
        "{node} stamps its request with {stamp}, and asks {to}.",
    ),
    Sentence::new(
        "command leave & sends reply *",
        "{node} leaves, and sends the replies that it held back to {to}.",
    ),
    Sentence::new("command leave", "{node} leaves. Nobody waits for its reply."),
    Sentence::new(
        "gets request {stamp} & has request={stamp} & is waiting & sends reply *",
        "Both requests have the stamp {stamp}. The lower id goes first, so {node} permits {from}.",
    ),
    Sentence::turning(
        "gets request {stamp} & has request={stamp} & is waiting & sets deferred=*",
        "Both requests have the stamp {stamp}. The lower id goes first, so {node} holds back its reply to {from}.",
    ),
    Sentence::new(
        "gets request * & sends reply * & is waiting",
        "The request of {from} is older than that of {node}, so {node} permits it.",
    ),
    Sentence::new("gets request * & sends reply *", "{node} does not want to enter, and permits {from}."),
    Sentence::new(
        "gets request * & is inside & sets deferred=*",
        "{node} is inside, and holds back its reply to {from}.",
    ),
    Sentence::turning(
        "gets request * & is waiting & sets deferred=*",
        "The request of {node} is older, so it holds back its reply to {from}.",
    ),
    Sentence::new("gets reply * & sets permissions=*", "{node} has the permission of {from}."),
];

pub const MAEKAWA: &[Picture] = &[
    Picture::table("The request sets")
        .pairs("_set")
        .tone("*=✓", Tone::Settled, "granted")
        .tone("*=?", Tone::Waiting, "asked")
        .tone("*=•", Tone::Quiet, "in the set"),
    TURNS,
];

pub const MAEKAWA_SAYS: &[Sentence] = &[
    REFUSED,
    Sentence::turning(
        "becomes inside",
        "{node} has the grants of its whole set, and enters. Every set that meets it lacks one of them.",
    ),
    Sentence::new("command enter & sends request *", "{node} asks the arbiters of its set for their grants."),
    Sentence::new("reports leaves by *", "{node} leaves, and gives all grants back."),
    Sentence::turning(
        "sends yield *",
        "{node} cannot get all grants now, and yields one to avoid a deadlock.",
    ),
    Sentence::new("sends inquire *", "An older request has come, so {node} asks {to} to yield its grant."),
    Sentence::new("gets request * & sends grant *", "{node} gives its only grant to {to}."),
    Sentence::new(
        "gets request * & sets queue=*",
        "The grant of {node} is taken, so the request of {from} waits.",
    ),
    Sentence::new("gets grant * & sets grants=*", "{node} has the grant of {from}."),
    Sentence::new(
        "gets failed * & sets failed=*",
        "{node} learns that an older request is ahead of it at {from}.",
    ),
    Sentence::new(
        "gets inquire * & sets inquiries=*",
        "{node} keeps the grant of {from}, as long as it may still get all others.",
    ),
    Sentence::new("gets inquire * & is inside", "{node} is inside, so {from} must wait until it leaves."),
    Sentence::new("gets inquire *", "{node} has no grant of {from} to yield."),
    Sentence::new("gets * & sends grant *", "{node} has its grant back, and gives it to {to}."),
    Sentence::new("gets * & sets granted to=*", "{node} has its grant back."),
];

pub const TOKEN_RING: &[Picture] = &[
    Picture::ring("The ring")
        .token("has token=* & not has token=none", "token")
        .state("is inside", Tone::Focus, "inside")
        .state("is waiting", Tone::Waiting, "waits"),
    TURNS,
];

pub const TOKEN_RING_SAYS: &[Sentence] = &[
    REFUSED,
    Sentence::turning("becomes inside", "{node} holds a token, and enters."),
    Sentence::new("command enter", "{node} wants to enter, and waits for the token to come round."),
    Sentence::new("command leave & sends token *", "{node} leaves, and passes the token on."),
    Sentence::new(
        "gets token * & not sends token * & not sets token=*",
        "{node} discards the token, which may be outdated.",
    ),
    Sentence::new("gets token * & sends token *", "{node} does not want to enter, so the token goes on."),
    Sentence::turning(
        "timer missing & sends token *",
        "{node} misses the token, and makes a new one without asking anybody.",
    ),
    Sentence::turning(
        "sends inquiry *",
        "{node} misses the token, and asks all whether it may make a new one.",
    ),
    Sentence::turning(
        "gets consent * & sends token *",
        "All have consented, so {node} makes a token, and sends it to {to}.",
    ),
    Sentence::turning(
        "timer retry & sends token *",
        "{node} takes the silent processes for dead, makes a new token, and sends it to {to}.",
    ),
    Sentence::new("sends token *", "{node} passes the token to {to}."),
    Sentence::new("sends consent * & sets token=none", "{node} gives its token up, and consents."),
    Sentence::new("sends consent *", "{node} has no token, and consents."),
    Sentence::new("sends refusal *", "{node} knows of a token or a later inquiry, and refuses."),
    Sentence::new("gets consent * & sets consents=*", "{node} has the consent of {from}."),
];
