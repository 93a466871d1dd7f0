//! The pictures and sentences of logical clocks, snapshots, and the synchronization of real clocks.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence, Tone};

pub const LOGICAL: &[Picture] = &[Picture::marks("The clocks").label("clock").cones()];

pub const SNAPSHOT: &[Picture] =
    &[Picture::marks("The cut").cut("recorded {id}", "balance").carries("money {amount}")];

/// The sentences of Chandy and Lamport's snapshot, and of the detection of a stable property.
pub const MARKERS_SAY: &[Sentence] = &[
    Sentence::turning("reports detected {id}", "Snapshot {id} shows that all work has ended."),
    Sentence::turning(
        "reports completed {id} of *",
        "{node} has all parts of snapshot {id}: the balances, and what the channels have recorded.",
    ),
    Sentence::turning(
        "gets marker * & reports recorded *",
        "The first marker makes {node} record its balance of {balance}, and send markers of its own.",
    ),
    Sentence::turning(
        "reports recorded *",
        "{node} begins a snapshot: it records its balance of {balance}, and sends a marker on each channel.",
    ),
    Sentence::new(
        "gets marker * & sends part *",
        "The last marker reaches {node}, which sends its part to {to}.",
    ),
    Sentence::new("gets marker *", "The marker ends the recording of the channel from {from} at {node}."),
    Sentence::new("gets part *", "{node} collects the part of {from}."),
    Sentence::new(
        "gets money * & is recording",
        "{node} gets money while it records. If no marker came first, it counts as in transit.",
    ),
    Sentence::new("gets money *", "{node} gets money from {from}, and has {balance}."),
    Sentence::new("sends money *", "{node} pays {to}, and keeps {balance}."),
];

/// The sentences of Lai and Yang's snapshot.
pub const COLOURS_SAY: &[Sentence] = &[
    Sentence::turning(
        "reports completed {id} of *",
        "{node} has all parts of snapshot {id}. Money that was sent and not received is in transit.",
    ),
    Sentence::turning(
        "gets *, colour {new} & reports recorded *",
        "A message has the new colour {new}, so {node} records its state before it reads the message.",
    ),
    Sentence::turning(
        "reports recorded *",
        "{node} begins a snapshot: it records its balance, and changes its colour.",
    ),
    Sentence::new("gets part *", "{node} collects the part of {from}."),
    Sentence::new("gets announcement*", "{node} has that colour already."),
    Sentence::new(
        "gets money *, colour {old}",
        "{node} gets money of colour {old} from {from}, and has {balance}.",
    ),
    Sentence::new("sends money *", "{node} pays {to}, and keeps {balance}."),
];

/// The curve that Cristian's algorithm, Berkeley's and NTP share.
const OFFSETS: Picture = Picture::curve("Each clock beside the majority").value("_clock").clocks();

pub const CRISTIAN: &[Picture] = &[
    OFFSETS,
    Picture::marks("One reading").to_scale().label("clock").chip(
        "reports sets clock by {by}",
        Tone::Settled,
        "{by}",
    ),
];

pub const CRISTIAN_SAYS: &[Sentence] = &[
    Sentence::turning("reports has lost its server", "{node} gets no timely answer, and loses its bound."),
    Sentence::turning(
        "reports sets clock by {by}",
        "{node} adds half the round trip to the server's time, and moves its clock by {by}.",
    ),
    Sentence::new("gets time * & is in rapport", "{node} has a reading. Its clock is right within {error}."),
    Sentence::new("gets time *", "The round trip was too long, so {node} discards the reading."),
    Sentence::new("sends time {time}", "{node} reads its clock, and answers {time}."),
    Sentence::new("sends ask", "{node} asks {to} for the time, and starts to measure the round trip."),
];

pub const BERKELEY: &[Picture] = &[OFFSETS];

pub const BERKELEY_SAYS: &[Sentence] = &[
    Sentence::turning("reports is the master", "{node} is the master, and asks all others for their clocks."),
    Sentence::turning("reports quits as master", "{node} has met another master, and quits."),
    Sentence::turning(
        "sends correct *",
        "{node} averages the clocks, and tells each node how far it is off.",
    ),
    Sentence::new("gets correct {by}", "{node} corrects its clock by {by}."),
    Sentence::new("sends candidate", "{node} hears no master, and stands for election."),
    Sentence::new("gets candidate & sends accept", "{node} accepts the candidate {from}."),
    Sentence::new("gets candidate", "{node} does not accept the candidate {from}."),
    Sentence::new("gets accept", "{from} has accepted {node}."),
    Sentence::new("sends ask", "{node} begins a round, and asks all others for their clocks."),
    Sentence::new("sends clock {time}", "The clock of {node} shows {time}."),
    Sentence::new("gets clock *", "{node} estimates how far the clock of {from} is from its own."),
];

pub const NTP: &[Picture] = &[
    OFFSETS,
    Picture::table("The strata")
        .column("follows", "follows")
        .column("bound on the error", "error")
        .column("drift, ppm", "frequency ppm"),
];

pub const NTP_SAYS: &[Sentence] = &[
    Sentence::turning(
        "reports follows {server} & reports steps by {by}",
        "{node} takes its time from {server}. Their clocks are far apart, so it steps by {by}.",
    ),
    Sentence::turning(
        "reports steps by {by}",
        "The clock of {node} is far from its source, so it steps by {by}.",
    ),
    Sentence::turning(
        "reports follows {server}",
        "{node} takes its time from {server}, and has stratum {stratum}.",
    ),
    Sentence::turning("reports runs on by itself", "{node} trusts no server, and runs on by itself."),
    Sentence::turning(
        "reports refuses {by}",
        "{node} refuses an offset of {by}, which is too large to be true.",
    ),
    Sentence::new("gets time unknown", "{from} does not know the time yet."),
    Sentence::new(
        "gets time *",
        "{node} notes T4. The four stamps give the offset of {from}, and the delay.",
    ),
    Sentence::new("gets ask", "{node} notes the arrival T2, and answers with T3."),
    Sentence::new("sends ask", "{node} notes T1, and asks {to} for the time."),
    Sentence::new("becomes {role}", "{node} now has {role}."),
];
