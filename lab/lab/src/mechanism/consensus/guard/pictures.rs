//! The picture of a guarded node, and its sentences.

use synod_machine::{Machine, Picture, Sentence, Tone};
use synod_protocols::consensus::paxos::Paxos;

pub const PICTURES: &[Picture] = &[Picture::table("The disks")
    .column("started with", "started with")
    .column("welcome at", "welcome at")
    .column("stopped", "stopped")
    .column("accepted", "accepted")
    .tone("stopped=yes", Tone::Fault, "refused")];

const OWN: &[Sentence] = &[
    Sentence::turning(
        "starts & reports stops, *",
        "{node} starts with another list of members, so it stops.",
    ),
    Sentence::turning("reports stops, {why}", "{from} knows better, so {node} stops: {why}."),
    Sentence::new("has stopped=yes", "{node} has stopped, and takes no part."),
    Sentence::new("starts & has started with=its own disk", "{node} starts a new life on its own disk."),
    Sentence::turning("starts & has started with={disk}", "{node} starts with {disk}."),
    Sentence::turning("reports takes over", "{from} knows {node} by another disk, so {node} takes over."),
    Sentence::turning(
        "reports refuses *",
        "{from} does not match what {node} has seen, so the link stays closed.",
    ),
    Sentence::new("reports meets *", "{node} finds nothing wrong with the greeting of {from}."),
    Sentence::new(
        "reports ignores *",
        "{node} ignores the message, because it has not met this life of {from}.",
    ),
    Sentence::new(
        "sends chosen {value} & not reports learns *",
        "{node} knows that {value} is chosen, and says so.",
    ),
    Sentence::new("timer greet", "{node} greets the peers that have not admitted it yet."),
    Sentence::new("sends welcome", "{node} has saved what it has seen, and admits {to}."),
];
const INNER: &[Sentence] = Paxos::<u64>::SENTENCES;

pub const SENTENCES: &[Sentence] = &{
    let mut all = [OWN[0]; OWN.len() + INNER.len()];
    let (own, inner) = all.split_at_mut(OWN.len());
    own.copy_from_slice(OWN);
    inner.copy_from_slice(INNER);
    all
};
