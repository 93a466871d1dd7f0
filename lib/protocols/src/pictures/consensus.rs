//! The pictures and sentences of consensus, and of the limits of agreement.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence, Tone};

pub const GENERALS: &[Picture] = &[Picture::marks("The messengers")
    .span("is will attack", Tone::Focus, "would attack")
    .chip("reports attacks", Tone::Settled, "attacks")
    .chip("reports stays", Tone::Waiting, "stays")];

pub const GENERALS_SAY: &[Sentence] = &[
    Sentence::turning("reports attacks", "It is dawn, and {node} attacks."),
    Sentence::turning("reports stays", "It is dawn. {node} is not sure of the other, and stays."),
    Sentence::turning("command *", "{node} wants to attack at dawn, and sends a messenger."),
    Sentence::new("gets * & sends *", "{node} confirms. It cannot know whether this messenger arrives."),
    Sentence::turning(
        "gets * & has at dawn=stays",
        "The messenger reaches {node} after dawn, too late to matter.",
    ),
    Sentence::turning("gets *", "The last messenger reaches {node}, but {from} never learns that."),
];

pub const FLP: &[Picture] = &[
    Picture::marks("The wait").span("is in stage 2", Tone::Waiting, "waits").chip(
        "answers decided {value}",
        Tone::Settled,
        "decides {value}",
    ),
    Picture::table("Who knows which input")
        .pairs("_knows")
        .column("decided", "decided")
        .tone("decided=*", Tone::Settled, "decided")
        .tone("*=?", Tone::Waiting, "waits for that node, which may be slow or dead")
        .agreement("decided"),
];

pub const FLP_SAYS: &[Sentence] = &[
    Sentence::turning(
        "becomes decided {value}",
        "{node} has heard from all on whom it depends, and decides {value}.",
    ),
    Sentence::new(
        "command propose {value} & not sends heard *",
        "{node} has the input {value}, and says hello to all.",
    ),
    Sentence::turning(
        "sends heard {others}, input *",
        "{node} has heard enough nodes. From now on it cannot decide without {others}.",
    ),
    Sentence::new("gets hello", "{node} hears that {from} was alive."),
    Sentence::new(
        "gets heard {others}, input {value}",
        "{node} learns that {from} has the input {value}, and depends on {others}.",
    ),
];

pub const BEN_OR: &[Picture] = &[Picture::table("The rounds")
    .pairs("_said")
    .remember()
    .column("decided", "decided")
    .tone("decided=*", Tone::Settled, "decided")
    .tone("*=?", Tone::Waiting, "saw no majority")
    .agreement("decided")];

pub const BEN_OR_SAYS: &[Sentence] = &[
    Sentence::turning(
        "reports decided {value}, round {n}",
        "{node} has enough proposals of {value} in round {n}, and decides it.",
    ),
    Sentence::new("command propose {value}", "{node} has the input {value}, and reports it to all."),
    Sentence::turning(
        "sends proposal ?, round {n}",
        "{node} sees no majority in round {n}, and proposes nothing.",
    ),
    Sentence::new(
        "sends proposal {value}, round {n}",
        "{node} sees a majority for {value} in round {n}, and proposes it.",
    ),
    Sentence::new(
        "sends report {value}, round {n}",
        "{node} begins round {n} with {value}: a proposed value, or else a coin's.",
    ),
    Sentence::new("gets proposal ?, round {n}", "{node} notes that {from} proposes nothing in round {n}."),
    Sentence::new("gets {what}, round {n}", "{node} notes the {what} of {from} for round {n}."),
];

pub const PAXOS: &[Picture] = &[Picture::table("The acceptors")
    .pairs("_ballots")
    .remember()
    .tone("*/accepted=*", Tone::Settled, "accepted")
    .enough("*/promised", "_promises needed", "quorum")
    .enough("*/accepted", "_votes needed", "chosen")];

pub const PAXOS_SAYS: &[Sentence] = &[
    Sentence::turning(
        "gets accepted * & reports learns {value}",
        "A quorum has accepted {value}, so {node} knows that it is chosen.",
    ),
    Sentence::new("reports learns {value}", "{node} learns that {value} is chosen."),
    Sentence::turning("sends prepare {ballot}", "{node} asks the acceptors to promise ballot {ballot}."),
    Sentence::turning(
        "has _bug=ignore-accepted & gets promise * (accepted *: {other}) & sends accept * & not has wanted={other}",
        "The promise of {from} reports {other}, but {node} ignores that and proposes {wanted}. This is the bug.",
    ),
    Sentence::turning(
        "has _bug=ignore-accepted & sends accept *",
        "{node} proposes its own value {wanted}, whatever the promises have reported.",
    ),
    Sentence::turning(
        "sends accept {ballot}: {value} & has wanted={own} & not has wanted={value}",
        "A promise has reported {value}, so {node} gives up {own} and proposes {value}.",
    ),
    Sentence::turning(
        "sends accept {ballot}: {value}",
        "A quorum has promised {ballot}, so {node} proposes {value}.",
    ),
    Sentence::new(
        "sends promise {ballot} (accepted {earlier}: {value})",
        "{node} promises {ballot}, and reports that it accepted {value} in ballot {earlier}.",
    ),
    Sentence::new("sends promise {ballot}", "{node} promises to accept no ballot below {ballot}."),
    Sentence::new("sends accepted {ballot}: {value}", "{node} accepts {value} in ballot {ballot}."),
    Sentence::new(
        "sends rejected {ballot}, promised {higher}",
        "{node} rejects {ballot}, because it has promised {higher}.",
    ),
    Sentence::new("gets rejected {ballot}, *", "{node} learns that its ballot {ballot} is overtaken."),
    Sentence::new("gets promise *", "{node} has the promise of {from}."),
    Sentence::new("gets accepted *", "{node} has the vote of {from}."),
    Sentence::turning(
        "command propose {own} & answers chosen {value}",
        "{node} is asked for {own}, but {value} is chosen for good.",
    ),
];

pub const MULTI_PAXOS: &[Picture] = &[Picture::table("The slots")
    .pairs("_slots")
    .tone("*=*?", Tone::Waiting, "accepted")
    .tone("*=*", Tone::Settled, "known to be chosen")];

pub const MULTI_PAXOS_SAYS: &[Sentence] = &[
    Sentence::turning("becomes leader", "A majority has promised {ballot} for all slots, so {node} leads."),
    Sentence::turning(
        "sends prepare {ballot} after {slot}",
        "{node} asks for promises of {ballot}, for all slots after {slot}.",
    ),
    Sentence::new(
        "sends promise {ballot} after *",
        "{node} promises {ballot}, and reports what it has accepted.",
    ),
    Sentence::new(
        "command propose {value} & sends accept *",
        "{node} proposes {value} at once: a leader needs no phase 1.",
    ),
    Sentence::new("sends accept *", "{node} asks {to} to accept its open slots."),
    Sentence::new(
        "sends accepted {ballot} {first}..{last}",
        "{node} accepts slots {first} to {last} in ballot {ballot}.",
    ),
    Sentence::new("sends accepted {ballot} {slot}", "{node} accepts slot {slot} in ballot {ballot}."),
    Sentence::new(
        "gets accepted * & reports learns {first}..{last}: *",
        "A majority has accepted slots {first} to {last}, so they are chosen.",
    ),
    Sentence::new(
        "gets accepted * & reports learns {slot}: *",
        "A majority has accepted slot {slot}, so it is chosen.",
    ),
    Sentence::new(
        "reports learns {first}..{last}: *",
        "{node} learns the values of slots {first} to {last}.",
    ),
    Sentence::new("reports learns {slot}: *", "{node} learns the value of slot {slot}."),
    Sentence::new(
        "sends refused {ballot} for {higher}",
        "{node} refuses {ballot}, because it has promised {higher}.",
    ),
    Sentence::new("answers refused, *", "{node} does not lead, and refuses the client."),
    Sentence::new(
        "answers read at {slot}",
        "A majority has confirmed {node} as leader, so the read may see slot {slot}.",
    ),
    Sentence::new("command read", "{node} checks that it still leads, before it answers the read."),
    Sentence::new("gets promise *", "{node} has the promise of {from}."),
    Sentence::new("gets accepted *", "{node} has the vote of {from}."),
    Sentence::turning("becomes follower", "{node} has met a higher ballot, and follows."),
    Sentence::new("gets heartbeat *", "{node} hears that {from} leads, and restarts its election timeout."),
];
