//! The pictures and sentences of failure detectors, membership and gossip.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence, Tone};

/// A table of the state in which each node believes each other one to be.
const fn beliefs(entry: &'static str) -> Picture {
    Picture::table("Who believes what")
        .pairs(entry)
        .tone("*=alive", Tone::Settled, "")
        .tone("*=suspect*", Tone::Waiting, "")
        .tone("*=failed", Tone::Fault, "")
}

pub const HEARTBEAT: &[Picture] = &[
    Picture::marks("The silence")
        .span("has suspected={others} & not has suspected=none", Tone::Waiting, "suspects {others}")
        .chip("reports considers {other} failed", Tone::Fault, "{other} failed"),
    beliefs("_beliefs"),
];

pub const HEARTBEAT_SAYS: &[Sentence] = &[
    Sentence::turning(
        "reports considers {other} failed",
        "Enough nodes suspect {other}, so {node} considers it failed.",
    ),
    Sentence::turning(
        "reports suspects {other}",
        "A heartbeat of {other} is overdue. {node} suspects it, though it may only be slow.",
    ),
    Sentence::turning("reports trusts {other}", "{node} hears {other} again, and withdraws its suspicion."),
    Sentence::new("gets heartbeat *, suspects {others}", "{node} hears that {from} suspects {others}."),
    Sentence::new("gets heartbeat *", "{node} hears a heartbeat of {from}."),
    Sentence::new("sends heartbeat *", "{node} sends a heartbeat to {to}."),
];

pub const PHI: &[Picture] =
    &[Picture::curve("The level of suspicion").course("_φ of {other}").threshold("_threshold", "threshold")];

pub const PHI_SAYS: &[Sentence] = &[
    Sentence::turning(
        "reports has {other} at phi {phi}",
        "The silence of {other} has raised φ to {phi}, so {node} suspects it.",
    ),
    Sentence::turning("reports trusts {other}", "{node} hears {other} again, and φ falls to 0."),
    Sentence::new("gets heartbeat", "{node} adds the gap to those of {from}, and φ begins at 0 again."),
    Sentence::new("gets start", "{node} learns that {from} has started."),
    Sentence::new("sends heartbeat", "{node} sends a heartbeat to {to}."),
];

pub const SWIM: &[Picture] = &[
    beliefs("_beliefs"),
    Picture::grid("The news spreads")
        .state("has not alive=*failed*", Tone::Focus, "know of a failure")
        .state("has not alive=*suspect*", Tone::Waiting, "suspect a node")
        .state("", Tone::Quiet, "have no bad news")
        .count("has not alive=*failed*", "know of a failure"),
];

pub const SWIM_SAYS: &[Sentence] = &[
    Sentence::turning(
        "has _bug=no-incarnations & timer suspicion * & reports considers {other} failed",
        "Without incarnations no refutation counts, so {node} declares {other} failed.",
    ),
    Sentence::turning(
        "timer suspicion * & reports considers {other} failed",
        "{other} has not refuted the suspicion in time, so {node} declares it failed.",
    ),
    Sentence::new("reports considers {other} failed", "{node} learns from {from} that {other} has failed."),
    Sentence::new(
        "gets * & reports suspects {other}",
        "{node} learns from {from} that {other} is suspected.",
    ),
    Sentence::turning(
        "reports suspects {other}",
        "Neither {node} nor its helpers have reached {other}, so {node} suspects it.",
    ),
    Sentence::turning(
        "reports sees {other} refute",
        "{other} has raised its incarnation, so {node} trusts it again.",
    ),
    Sentence::new("reports sees {other} join", "{node} learns that {other} has joined."),
    Sentence::new("reports sees {other} leave", "{node} learns that {other} has left."),
    Sentence::turning("sends ping-req *", "{node} has no answer to its ping, and asks {to} to try."),
    Sentence::new("gets ping-req * & sends ping*", "{node} pings on behalf of {from}."),
    Sentence::new(
        "gets ping* & sends ack*",
        "{node} answers the ping of {from}. Both messages carry the latest news.",
    ),
    Sentence::new("sends ping*", "{node} probes {to}, the next in its random order."),
    Sentence::new("gets ack*", "{node} has the answer of {from}."),
    Sentence::new("gets nack", "{from} has not reached the target either."),
    Sentence::new("gets sync *", "{node} merges the whole list of {from} into its own."),
    Sentence::new("sends sync *", "{node} sends its whole list to {to}."),
    Sentence::new("becomes starting", "{node} reserves incarnation numbers on its disk."),
    Sentence::new("sets phase=member", "{node} is a member."),
];

pub const GOSSIP: &[Picture] = &[
    Picture::grid("The epidemic")
        .state("is infective", Tone::Focus, "spread it")
        .state("has keys=0", Tone::Quiet, "have not heard")
        .state("", Tone::Settled, "have it, and keep quiet")
        .count("not has keys=0", "informed"),
    Picture::table("The copies")
        .pairs("_copies")
        .tone("*=deleted", Tone::Waiting, "a death certificate")
        .agreement("*"),
];

pub const GOSSIP_SAYS: &[Sentence] = &[
    Sentence::turning("command write {update}", "{node} writes {update}, and begins to spread it."),
    Sentence::turning(
        "command delete {key}",
        "{node} deletes {key}. A death certificate spreads in its place.",
    ),
    Sentence::turning(
        "gets heard knew * & reports loses interest in *",
        "{node} has met too many who knew it, and stops spreading the rumor.",
    ),
    // This is for a site without feedback, which never hears whether its partners knew the rumor.
    Sentence::turning("reports loses interest in *", "{node} loses interest, and stops spreading the rumor."),
    Sentence::turning(
        "gets rumor * & reports news of *",
        "{node} hears the rumor from {from}, and will spread it too.",
    ),
    Sentence::turning(
        "gets entries {entries} & reports news of *",
        "By anti-entropy, {node} takes entries from {from}: {entries}.",
    ),
    Sentence::turning(
        "timer expire & sets keys=*",
        "{node} drops a death certificate, and so forgets that its key was deleted.",
    ),
    Sentence::new("gets rumor * & sends heard *", "{node} knew it already, and tells {from} so."),
    Sentence::new("gets rumor *", "{node} knew it already."),
    Sentence::new("sends rumor *", "{node} tells the rumor to {to}, chosen at random."),
    Sentence::new("timer rumor & has hot=none & not sends *", "{node} has no rumor left to spread."),
    Sentence::new("gets heard needed *", "It was news to {from}, so {node} goes on."),
    Sentence::new("gets heard knew *", "{from} knew it already, so {node} may lose interest."),
    Sentence::new("gets digests *", "{node} compares the digests of {from} with its own."),
    Sentence::new("sends digests *", "{node} begins anti-entropy with {to}."),
    Sentence::new("gets versions*", "{node} compares the versions of {from} with its own."),
    Sentence::new("gets want * & sends entries *", "{node} sends {from} the entries that it lacks."),
    Sentence::new("gets entries *", "{node} has these entries already."),
];
