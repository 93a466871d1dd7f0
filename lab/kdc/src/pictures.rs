//! The picture and the sentences of a recording. `docs/teach/pictures.md` explains both.

use synod_machine::{Picture, Sentence, Tone};

pub const PICTURES: &[Picture] = &[Picture::marks("The exchanges")
    .chip("sends AS-REP *", Tone::Settled, "first ticket")
    .chip("sends TGS-REP *", Tone::Settled, "service ticket")
    .chip("reports refused *", Tone::Fault, "refused")];

pub const SENTENCES: &[Sentence] = &[
    Sentence::turning("reports issued {what}", "The KDC has issued {what}."),
    Sentence::turning("reports refused {what}", "The KDC has refused {what}."),
    Sentence::new("sends error 25: *", "The KDC asks the client to prove that it knows its key."),
    Sentence::new("sends error *: {why}", "The KDC answers with an error: {why}."),
    Sentence::new("gets error *: {why}", "The client learns that {why}."),
    Sentence::new(
        "sends AS-REQ of {client}, with *",
        "{client} asks for its first ticket, and adds the time, sealed with its key.",
    ),
    Sentence::new("sends AS-REQ of {client}", "{client} asks for its first ticket."),
    Sentence::new(
        "sends TGS-REQ for {service}",
        "The client shows its ticket, and asks for one for {service}.",
    ),
    Sentence::new("gets *-REP with {ticket}", "The client gets a session key, and {ticket}."),
    Sentence::new("command load *", "The KDC loads its principals."),
    Sentence::new("command set {name}", "The KDC takes the new keys and settings of {name}."),
    Sentence::new("command remove {name}", "The KDC forgets {name}."),
];
