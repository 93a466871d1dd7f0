//! The picture and the sentences of a recording. `docs/teach/pictures.md` explains both.

use synod_machine::{Picture, Sentence, Tone};

pub const PICTURES: &[Picture] = &[Picture::marks("The exchanges")
    .chip("sends time *, stratum {stratum}", Tone::Quiet, "stratum {stratum}")
    .chip("reports follows *", Tone::Settled, "has the time")];

pub const SENTENCES: &[Sentence] = &[
    Sentence::turning("reports follows *", "{node} has chosen a server, and has stratum {stratum}."),
    Sentence::turning("reports steps by {by}", "{node} steps its clock by {by}."),
    Sentence::turning("reports a server {news}", "{node} notes that a server {news}."),
    Sentence::new("sends ask", "{node} notes T1, and asks {to} for the time."),
    Sentence::new("sends time {time}", "{node} answers with its time: {time}."),
    Sentence::new("gets ask", "The request is on its way to {node}."),
    Sentence::new("gets time unknown", "{from} does not know the time yet."),
    Sentence::new(
        "gets time *",
        "{node} notes T4. The four stamps give the offset of {from}, and the delay.",
    ),
];
