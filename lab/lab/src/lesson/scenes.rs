//! The pictures of the figures that no driver runs, and the entries that those pictures read.

use std::time::Duration;

use serde_json::json;
use synod_machine::{Machine, NodeId, Picture, Sentence, Tone, parse};
use synod_protocols::replication::quorum::keyed::Quorum;
use synod_protocols::routing::hash_ring::{Config, HashRing, Member};

use super::Lesson;
use super::sketch::Sketch;
use crate::entry::Step;
use crate::mechanism::clocks::MATRIX_PICTURES;

/// The positions of the ring of virtual nodes, and the number of keys on it.
const POSITIONS: u64 = 1_000_000;
const KEYS: u32 = 60;

const LAMPORT: Picture = Picture::marks("Lamport's clock").label("Lamport").cones();
const VECTORS: Picture = Picture::marks("Vector clocks").label("vector").cones();
const CLOCKS_SAY: &[Sentence] = &[
    Sentence::new(
        "gets {message}",
        "{node} receives {message}. It takes the larger of each counter, and counts the event.",
    ),
    Sentence::new("sends {message}", "{node} counts the event, and sends {message} with its clock to {to}."),
    Sentence::new("command local * {event}", "{node} counts the event {event}."),
];

const EXCHANGE: &[Picture] =
    &[Picture::marks("The exchange").to_scale().label("stamp").band("estimate", "bound", "truth")];
const EXCHANGE_SAYS: &[Sentence] = &[
    Sentence::new(
        "gets time & has truth={truth}",
        "The estimate is {estimate}, within {bound}. The true offset is {truth}.",
    ),
    Sentence::new(
        "gets time",
        "The client adds {estimate} to the server's time, and is right within {bound}.",
    ),
    Sentence::new("sends time", "The server answers with its time."),
    Sentence::new("gets ask", "The request reaches the server."),
    Sentence::new("sends ask", "The client notes its own time, and asks."),
];

const CUT: &[Picture] =
    &[Picture::marks("The cut").cut("recorded * for {id}", "balance").carries("money {amount}")];
const CLOCKS: &[Picture] = &[Picture::table("The clocks").column("clock", "clock").agreement("clock")];

const VIRTUAL_NODES: &[Picture] = &[Picture::ring("The ring").size("_size").place("points").keys("_keys")];
const VIRTUAL_NODES_SAY: &[Sentence] = &[
    Sentence::new(
        "command insert * weight={weight} & not command * weight=1",
        "{node} has {weight} points, and takes the arc before each. No other key moves.",
    ),
    Sentence::new(
        "command insert *",
        "{node} has one point, and takes the arc before it. No other key moves.",
    ),
    Sentence::new("command remove *", "{node} leaves, and each of its arcs goes to the next point."),
];

const DATA_FLOW: &[Picture] = &[
    Picture::boxes("The data flow")
        .stage("Client", "put")
        .stage("Any member", "routing")
        .stage("Leader", "log")
        .stage("Majority", "disks")
        .stage("Holders", "store")
        .whole_run()
        .arrow("sends forward *", "1", "2")
        .arrow("gets forward *", "2", "3")
        .arrow("gets append * & reports appends *put *", "3", "4")
        .arrow("gets appended to 6*", "4", "3")
        .arrow("reports applies *put *", "3", "5")
        .arrow("answers applied*", "2", "1"),
    Picture::marks("The messages").chip("reports is Leader*", Tone::Focus, "leads"),
];

const DATA_FLOW_SAYS: &[Sentence] = &[
    Sentence::turning(
        "answers applied, {revision}",
        "{node} has applied the entry, and answers the client: {revision}.",
    ),
    Sentence::new("command status & reports {status}", "The status of {node}: {status}."),
    Sentence::new(
        "reports has φ = {level} for {other}",
        "The silence of {other} has raised φ to {level} at {node}.",
    ),
    Sentence::turning("reports has heard no leader *", "{node} suspects the leader."),
    Sentence::turning(
        "reports is Leader, term {term},*",
        "{node} has a majority of the votes, and leads term {term}.",
    ),
    Sentence::turning("reports is Candidate, term {term}", "{node} could win, so it stands for term {term}."),
    Sentence::turning(
        "gets forward * & reports appends [{entry}]",
        "The leader gives the put its place in the log: {entry}.",
    ),
    Sentence::new("reports appends [{entry}]", "{node} appends {entry}, and answers once that is on disk."),
    Sentence::turning("reports applies [{entry}]", "{node} applies {entry}."),
    Sentence::new("sends forward *", "{node} forwards the put to the leader that it knows."),
    Sentence::new("sends pre-vote *", "{node} asks whether the others would vote for it."),
    Sentence::new("sends pre-voted yes*", "{node} hears no leader either, and would vote for {from}."),
    Sentence::new("sends vote *", "{node} asks for the votes."),
    Sentence::new("gets vote *", "{node} writes its vote for {from} to disk."),
    Sentence::new("sends voted *", "The vote of {node} is on disk, and leaves."),
    Sentence::new("gets *voted {answer}, *", "{from} has answered {answer}."),
    Sentence::new("sends append *", "The leader sends the entry to {to}."),
    Sentence::new("sends appended *", "The entry is on the disk of {node}, which tells the leader."),
    Sentence::new("gets appended to {index}, *", "The leader learns that {from} has entry {index} on disk."),
    Sentence::new("gets committed {index}, *", "{node} learns that entry {index} is committed."),
    Sentence::new("sends heartbeat *", "{node} asks its followers to confirm that it still leads."),
    Sentence::new("gets heartbeat *", "{node} hears its leader."),
    Sentence::new("gets alive *", "{node} hears that {from} still follows it."),
    Sentence::new("sends read request*", "{node} asks the leader how far the log is committed."),
    Sentence::new("sends call *", "{node} does not hold the key, and calls {to}."),
    Sentence::new("gets call *", "{node} holds the key, and reads it at that entry."),
    Sentence::new("sends answer *", "{node} sends the value to {to}."),
    Sentence::turning("answers {pair}, read at *", "{node} answers the client: {pair}."),
    Sentence::new("gets answer *", "{node} has the value for its client."),
    Sentence::new("gets read answer {index}, *", "{node} may read once it has applied entry {index}."),
];

impl Lesson {
    /// The pictures and the sentences of the figure.
    pub(super) fn pictures(&self) -> (&'static [Picture], Vec<Sentence>) {
        let (pictures, sentences) = self.scene();
        (pictures, [self.entry.card().script_sentences, sentences].concat())
    }

    fn scene(&self) -> (&'static [Picture], &'static [Sentence]) {
        let has = |command: &str| self.figure.script.lines().any(|line| line.starts_with(command));
        match (self.entry.name(), self.figure.section()) {
            ("clocks", "2.1") => (&[LAMPORT, VECTORS], CLOCKS_SAY),
            ("clocks", _) => (&[VECTORS, LAMPORT], CLOCKS_SAY),
            ("matrix-clock", _) => (MATRIX_PICTURES, self.entry.sentences()),
            _ if has("exchange ahead=") || has("reading ") => (EXCHANGE, EXCHANGE_SAYS),
            _ if has("ring seed=") => (VIRTUAL_NODES, VIRTUAL_NODES_SAY),
            ("chandy-lamport", _) => (CUT, self.entry.sentences()),
            ("berkeley", _) => (CLOCKS, self.entry.sentences()),
            // A figure has no times, so it has no curve of errors, which is the first picture.
            ("ntp", _) => (&self.entry.pictures()[1..], self.entry.sentences()),
            ("database", _) => (DATA_FLOW, DATA_FLOW_SAYS),
            _ if self.recorded_name() == Some("pacelc/quorum/figure") => {
                (<Quorum>::PICTURES, <Quorum>::SENTENCES)
            }
            _ => (self.entry.pictures(), self.entry.sentences()),
        }
    }
}

impl Sketch {
    /// Adds a command of NTP's or Cristian's figure, with its true times. Returns whether it is
    /// one.
    pub(super) fn exchange(&mut self, step: &Step) -> bool {
        let time = |key: &str| {
            let value = step.command.split(' ').find_map(|word| word.strip_prefix(key));
            value.and_then(|value| parse::<Duration>(value).ok()).unwrap_or_default()
        };
        let ms = |time: Duration| format!("{} ms", time.as_secs_f64() * 1e3);
        let after = |line: usize, mark: &str| {
            let rest =
                step.answer.get(line).and_then(|line| line.split_once(mark)).map_or("", |(_, rest)| rest);
            let number = rest.split([' ', '─']).next().and_then(|number| number.parse::<f64>().ok());
            format!("{} ms", number.unwrap_or_default())
        };
        let (delays, stamps, result) = match step.command.split(' ').collect::<Vec<_>>()[..] {
            ["exchange", ..] => {
                let delays = [time("there="), time("server="), time("back=")];
                let stamps = [(0, "T1 "), (0, "T2 "), (1, "T3 "), (1, "T4 ")];
                let stamps = stamps.map(|(line, name)| format!("{name}= {}", after(line, name)));
                let (bound, truth) = (ms((delays[0] + delays[2]) / 2), ms(time("ahead=")));
                (delays, stamps, json!({"estimate": after(2, "θ "), "bound": bound, "truth": truth}))
            }
            ["reading", reading, round_trip, ..] => {
                let half = parse::<Duration>(round_trip).unwrap_or_default() / 2;
                let reading = reading.trim_matches('"').to_owned();
                let stamps = ["0 ms".to_owned(), reading.clone(), reading, ms(2 * half)];
                ([half, Duration::ZERO, half], stamps, json!({"estimate": ms(half), "bound": after(0, "±")}))
            }
            _ => return false,
        };
        let [t1, t2, t3, t4] = stamps.map(|stamp| json!({"stamp": stamp}));
        let (client, server) = (self.id("client"), self.id("server"));
        let (ask, send) = self.send("server", "ask", "ask");
        self.add_command("client", step, vec![send]);
        self.set(&t1);
        self.set(&json!({"estimate": null, "bound": null, "truth": null}));
        self.delay(delays[0]);
        self.receive("server", (ask, client), "ask", vec![json!({"k": "arm", "b": "answer"})]);
        self.set(&t2);
        self.delay(delays[1]);
        let (answer, send) = self.send("client", "time", "time");
        let line = self.step("server", json!({"k": "fire", "b": "answer"}), vec![send]);
        self.add(line);
        self.set(&t3);
        self.delay(delays[2]);
        self.receive("client", (answer, server), "time", Vec::new());
        self.set(&t4);
        self.set(&result);
        true
    }

    /// Adds a command of the figure of virtual nodes. Returns whether it is one.
    pub(super) fn ring(&mut self, step: &Step) -> bool {
        let number =
            |key: &str| step.command.split(' ').find_map(|word| word.strip_prefix(key)?.parse().ok());
        let words: Vec<&str> = step.command.split(' ').collect();
        if let Some(seed) = number("seed=").filter(|_| words[0] == "ring") {
            self.ring = Some(HashRing::new(Config { points_per_weight: 1, seed }));
        }
        let Some(ring) = &mut self.ring else { return false };
        let [verb @ ("insert" | "remove"), server, ..] = words[..] else { return true };
        let node =
            NodeId(server.bytes().next().map_or(0, |letter| u64::from(letter.saturating_sub(b'A')) + 1));
        if verb == "insert" {
            ring.insert(node, Member { weight: number("weight=").unwrap_or(1) as u32, zone: 0 });
        } else {
            ring.remove(node);
        }
        let list = |positions: Vec<u64>| {
            let scaled = positions.iter().map(|position| (position / (u64::MAX / POSITIONS)).to_string());
            Some(scaled.collect::<Vec<_>>().join(", ")).filter(|list| !list.is_empty())
        };
        let points =
            list(ring.walk(0).filter(|(_, owner)| *owner == node).map(|(position, _)| position).collect());
        let keys = list((1..=KEYS).map(|key| ring.position(format!("k{key}").as_bytes())).collect());
        self.add_command(server, step, Vec::new());
        self.set(&json!({"points": points, "_size": POSITIONS.to_string(), "_keys": keys}));
        true
    }
}
