//! The pictures and sentences of replication and consistency.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence, Tone};

pub const QUORUM: &[Picture] = &[Picture::table("The quorums")
    .pairs("_copies")
    .set("write", "_write {column}", "_W")
    .set("read", "_read {column}", "_R")
    .among("_N")
    .agreement("*")];

pub const QUORUM_SAYS: &[Sentence] = &[
    Sentence::turning("answers written*", "The write is on {_W} of the copies, so {node} confirms it."),
    Sentence::turning(
        "answers value {one}, {others}",
        "{node} has read {_R} of the copies, and returns concurrent values: {one}, {others}.",
    ),
    Sentence::turning(
        "answers value {value}",
        "{node} has read {_R} of the copies, and returns the newest value that it saw: {value}.",
    ),
    Sentence::new("answers no value", "{node} has read {_R} of the copies, and finds no value."),
    Sentence::turning("answers unavailable", "Too few copies have answered, so {node} gives up."),
    Sentence::new(
        "command read * & sends fetch {key}",
        "{node} asks the copies of {key}, and needs {_R} of them.",
    ),
    Sentence::new("command read *", "{node} reads its own copy."),
    Sentence::new(
        "command write * & sends fetch {key}",
        "Before it writes {key}, {node} asks the copies for their newest tag.",
    ),
    Sentence::turning(
        "gets fetched * & sends store {key} * & not has _write {key}=*",
        "{node} has met a stale copy. It writes the newest back before it returns it.",
    ),
    Sentence::new(
        "sends store {key} *",
        "{node} sends the write to the copies of {key}, and needs {_W} of them.",
    ),
    Sentence::turning("sends repair {key} *", "{node} repairs the old copy of {key} at {to}."),
    Sentence::turning(
        "sends hint {key} * for {owner}",
        "{owner} is silent, so {to} keeps the write of {key} for it.",
    ),
    Sentence::new("gets fetch {key}", "{node} sends its copy of {key}."),
    Sentence::new(
        "gets store {key} *",
        "{node} gets the write of {key}, and keeps it unless its copy is newer.",
    ),
    Sentence::new("gets repair {key} * & sets *", "{node} takes the newer copy of {key}."),
    Sentence::new("gets fetched {copy}", "{from} has answered with {copy}."),
    Sentence::new("gets stored", "{from} has stored the write."),
];

/// The pictures of `shared_memory`.
pub const MEMORY: &[Picture] = &[
    Picture::table("The copies")
        .pairs("_copies")
        .tone("*waiting=*", Tone::Waiting, "requests without an answer")
        .agreement("*x")
        .agreement("*y")
        .agreement("*z"),
    Picture::marks("The answers")
        .chip("answers *unavailable*", Tone::Fault, "refuses")
        .chip("command {request} & not answers *", Tone::Waiting, "{request}?")
        .chip(
            "command {request} & answers {answer} & not answers *unavailable*",
            Tone::Settled,
            "{request}: {answer}",
        )
        .chip(
            "not command * & answers {answer} & not answers *unavailable*",
            Tone::Settled,
            "answers {answer}",
        ),
];

pub const MEMORY_SAYS: &[Sentence] = &[
    Sentence::turning(
        "answers unavailable*",
        "{node} cannot reach the sequencer. It refuses, so that no answer is wrong.",
    ),
    Sentence::turning(
        "command {request} & answers {answer}",
        "{node} is asked to {request}, and answers at once: {answer}.",
    ),
    Sentence::new("command {request}", "{node} is asked to {request}, and must wait for the sequencer."),
    Sentence::new(
        "gets request * & sends order *",
        "The sequencer {node} gives the request of {from} its place in the order.",
    ),
    Sentence::new(
        "gets order * & answers {answer}",
        "{node} finds its own request in the order, and answers: {answer}.",
    ),
    Sentence::new("gets order *", "{node} learns the place of a request in the order."),
    Sentence::new(
        "gets update *",
        "{node} applies the write of {from} once it has all writes that came before.",
    ),
    Sentence::new("gets mail *", "{node} keeps the write of {from} if its stamp is the latest."),
    Sentence::new("gets copies *", "{node} merges the copies of {from}: the latest stamp wins."),
    Sentence::new("gets received *", "{node} learns what {from} has received."),
    Sentence::new("timer exchange* & sends *", "{node} tells the others what it has."),
];

/// The pictures of primary-backup and chain replication, which both run on the view service.
pub const VIEWS: &[Picture] = &[Picture::table("The copies")
    .column("log/last", "_last")
    .column("log/committed", "_committed")
    .pairs("_copies")
    .agreement("copies/*")];

pub const VIEWS_SAY: &[Sentence] = &[
    Sentence::turning("is view service & sets view={view}", "{node} announces view {view}."),
    Sentence::turning(
        "gets ack * & answers written lsn {lsn}",
        "All copies have update {lsn}, so {node} answers the client.",
    ),
    Sentence::turning(
        "is tail & answers written lsn {lsn}",
        "All copies have update {lsn}, so {node} answers the client.",
    ),
    // An asynchronous primary waits for no backup.
    Sentence::turning("answers written lsn {lsn}", "{node} has logged update {lsn}, and answers the client."),
    Sentence::new(
        "command * & sends replicate {update} lsn *",
        "{node} gives {update} the next number, and sends it to {to}.",
    ),
    Sentence::new(
        "gets replicate * & sends replicate *",
        "{node} logs the update, and passes it on to {to}.",
    ),
    Sentence::new(
        "gets replicate * & sets *",
        "{node} logs the update, and acknowledges it once it is on disk.",
    ),
    Sentence::new("gets ack lsn {lsn}", "{node} learns that {from} has update {lsn}."),
    Sentence::new("reports commit {update} lsn *", "{node} commits {update}."),
    Sentence::new("answers ask {other}", "{node} does not serve this request, and names {other}."),
    Sentence::new("answers not now", "{node} is not sure of its place in the view, and refuses."),
    Sentence::new(
        "has _bug=no-lease & is primary & command read {key} & answers {answer}",
        "{node} has no lease, so it may have been replaced. It reads {key} all the same: {answer}.",
    ),
    Sentence::new("command read {key} & answers {answer}", "{node} reads {key} from its own copy: {answer}."),
    Sentence::new("becomes {role}", "{node} takes the place of the {role}."),
    Sentence::new("timer tick & sends follow *", "{node} is not in step yet, and asks {to} again."),
    Sentence::new("gets follow * & sends transfer *", "{node} sends {from} the updates that it lacks."),
    Sentence::new("gets follow *", "{from} asks {node} for the updates that it lacks."),
    Sentence::new("gets transfer * & sets in step=yes", "{node} is now in step with {from}."),
    Sentence::new("gets view {view}", "{node} learns of view {view}."),
    Sentence::new("timer tick & sends alive*", "{node} tells the view service that it is alive."),
    Sentence::new("gets alive*", "The view service hears that {from} is alive."),
];
