//! The pictures and sentences of atomic commitment.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence, Tone};

/// Adds a label to each step that commits, aborts or votes no.
const fn decisions(picture: Picture) -> Picture {
    picture
        .chip("reports commits *", Tone::Settled, "commits")
        .chip("reports aborts *", Tone::Quiet, "aborts")
        .chip("reports votes no *", Tone::Fault, "no")
}

/// The pictures of two-phase commit and of Paxos Commit.
pub const IN_DOUBT: &[Picture] = &[decisions(Picture::marks("Locks and doubt").span(
    "has in doubt *, locks={locks}",
    Tone::Waiting,
    "in doubt, locks {locks}",
))];

pub const THREE_PHASES: &[Picture] = &[decisions(
    Picture::marks("Locks and doubt")
        .span("has WAIT *, locks=*", Tone::Waiting, "in doubt")
        .span("has PRECOMMIT *, locks=*", Tone::Focus, "knows all voted yes")
        .span("has recovering *, locks=*", Tone::Waiting, "recovers"),
)];

/// The sentences of one protocol, followed by those that all share. The protocol's own come first,
/// so they take precedence.
macro_rules! with_common {
    ($($own:expr),* $(,)?) => {
        &[
            $($own,)*
            Sentence::new("sends prepare {id} *", "{node} coordinates {id}, and asks {to} to prepare."),
            Sentence::turning("reports votes yes on {id}", "{node} has logged its yes on {id}. It can no longer abort by itself."),
            Sentence::turning("reports votes no on {id}", "{node} cannot do its part of {id}, and votes no."),
            Sentence::new("gets prepare {id} * & sets *", "{node} locks its accounts for {id}. Its vote leaves once it is on disk."),
            Sentence::turning("gets inquire {id} & sends commit {id}", "{node} tells {from} that {id} has committed."),
            Sentence::turning("gets inquire {id} & sends abort {id}", "{node} tells {from} that {id} has aborted."),
            Sentence::new("timer * & sends commit {id}", "{node} tells {to} that {id} commits."),
            Sentence::turning("timer * & sends abort {id}", "{node} has waited long enough, and tells {to} that {id} aborts."),
            Sentence::turning("sends commit {id}", "{node} decides that {id} commits, and will tell {to}."),
            Sentence::turning("sends abort {id}", "{node} decides that {id} aborts, and will tell {to}."),
            Sentence::new("gets commit {id} & sets *", "{node} learns that {id} commits, and frees its locks."),
            Sentence::new("gets abort {id} & sets *", "{node} learns that {id} aborts, and frees its locks."),
            Sentence::new("gets commit {id}", "The commit of {id} changes nothing at {node}."),
            Sentence::new("gets abort {id}", "The abort of {id} changes nothing at {node}."),
            Sentence::new("reports commits {id}", "The commit of {id} is final at {node}."),
            Sentence::new("reports aborts {id}", "The abort of {id} is final at {node}."),
            Sentence::turning("starts & reports in doubt about {id}", "{node} finds its yes on {id} in its log, and is still in doubt."),
            Sentence::turning("sends inquire {id}", "{node} is in doubt about {id}, and asks {to}. It must keep its locks."),
            Sentence::turning("reports in doubt about {id}", "{node} has no outcome for {id}, and is in doubt."),
            Sentence::new("gets inquire {id} & has in doubt {id}, locks=*", "{from} asks {node} about {id}, but {node} is in doubt too."),
            Sentence::new("gets inquire {id}", "{from} asks {node} about {id}."),
            Sentence::new("gets vote-commit {id}", "{node} has the yes of {from} on {id}."),
            Sentence::new("gets vote-abort {id}", "{from} has voted no on {id}."),
        ]
    };
}

pub const TWO_PHASE_SAYS: &[Sentence] = with_common![
    Sentence::new(
        "gets ack {id}",
        "{from} has acknowledged {id}. With all acknowledgements, {node} may forget it."
    ),
    Sentence::new("sends vote-read-only {id}", "{node} only reads in {id}, so it needs no second phase."),
];

pub const THREE_PHASE_SAYS: &[Sentence] = with_common![
    Sentence::turning(
        "sends pre-commit {id}",
        "All have voted yes on {id}. {node} tells them so, before anybody commits."
    ),
    Sentence::new(
        "gets pre-commit {id} & sets *",
        "{node} now knows that all voted yes on {id}, and could commit without {from}."
    ),
    Sentence::new("gets ack {id} & not sends commit *", "{from} has the pre-commit of {id}."),
    Sentence::new(
        "gets state {id} {state} & not sends *",
        "{node} learns that {from} is in the state {state}."
    ),
];

pub const PAXOS_COMMIT_SAYS: &[Sentence] = with_common![
    Sentence::turning(
        "sends 1a {id} *",
        "{node} has waited too long for {id}, and takes it over with a new ballot."
    ),
    Sentence::new("sends rejected {id} *", "The acceptor {node} has promised a higher ballot for {id}."),
    Sentence::new("gets rejected {id} *", "{node} learns that its ballot for {id} is overtaken."),
    Sentence::new("gets 1a {id} * & sends commit {id}", "{node} tells {from} that {id} has committed."),
    Sentence::new("gets 1a {id} * & sends abort {id}", "{node} tells {from} that {id} has aborted."),
    Sentence::new("gets 1a {id} *", "The acceptor {node} reports the votes on {id} that it has."),
    Sentence::new("gets 1b {id} *", "{node} learns which votes on {id} the acceptor {from} has."),
    Sentence::new(
        "gets 2a {id} {votes} & sets * & not sends commit * & not sends abort *",
        "The acceptor {node} stores {votes} for {id}."
    ),
    Sentence::new(
        "gets 2b {id} * & not sends commit * & not sends abort *",
        "The acceptor {from} has the votes on {id}."
    ),
];
