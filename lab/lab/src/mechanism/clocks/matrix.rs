//! The matrix clock and its log in the laboratory.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use synod_machine::{NodeId, Picture, Sentence, View, Wall};
use synod_protocols::clocks::matrix::invariants::{claims_are_true, nothing_is_kept_in_vain};
use synod_protocols::clocks::matrix::{SOURCE, Update};
use synod_protocols::clocks::{Dot, LogicalClock, ReplicatedLog, VersionVector};
use synod_sim::{Plan, Swarm};

use super::ensemble::{Claimed, Claims, Judgement, Processes};
use super::{ISOMORPHISM, MUST_EXERCISE, NODES, PACE, UTTERANCES, space};
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// A log of a process's steps, and how many records of each process were ever in it.
#[derive(Clone, Debug)]
pub struct Logged {
    me: NodeId,
    log: ReplicatedLog<()>,
    had: VersionVector,
    /// The latest event of each process whose record has arrived.
    arrived: VersionVector,
    /// The record of the last event, by its number among those of its process.
    appended: Option<Dot>,
}

/// The pictures of a matrix clock, in a run and in its worked example.
pub(crate) const MATRIX_PICTURES: &[Picture] = &[
    Picture::table("The matrices").pairs("_matrix").column("records", "records"),
    Picture::marks("Own rows").label("clock").cones(),
];

/// A process after an event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reading {
    vector: VersionVector,
    had: VersionVector,
    appended: Option<Dot>,
    kept: usize,
}

impl LogicalClock for Logged {
    type Stamp = Update<()>;
    type Reading = Reading;
    const PICTURES: &'static [Picture] = MATRIX_PICTURES;
    const SENTENCES: &'static [Sentence] = &[
        Sentence::new(
            "gets *",
            "{node} learns what {from} knows, and drops the records that all have. It keeps {records}.",
        ),
        Sentence::new(
            "sends *",
            "{node} sends its matrix to {to}, with the records that may be missing there.",
        ),
        Sentence::new("timer *", "{node} appends a record, and must keep it until all have it."),
    ];

    fn inspect(&self, view: &mut View) {
        let clock = self.log.clock();
        view.pairs("clock", clock.now().iter());
        view.show("records", self.log.len());
        let row = |known: &VersionVector| {
            clock.rows().keys().map(|node| known.get(node).to_string()).collect::<Vec<_>>().join(" ")
        };
        view.pairs(
            "_matrix",
            clock
                .rows()
                .iter()
                .map(|(node, known)| (format!("knows that this node has seen/{node}"), row(known))),
        );
    }

    fn local(&mut self, _: Wall) {
        self.log.append(());
        self.appended = Some(self.had.advance(self.me));
    }

    fn send(&mut self, to: NodeId, _: Wall) -> Update<()> {
        self.appended = None;
        self.log.send_to(to)
    }

    fn receive(&mut self, from: NodeId, stamp: &Update<()>, _: Wall) {
        self.appended = None;
        for (event, ()) in self.log.receive(from, stamp) {
            assert!(!self.arrived.contains(&event), "expected that the record of {event} arrives only once");
            self.arrived.raise(event.replica, event.counter);
            self.had.advance(event.replica);
        }
    }

    fn reading(&self) -> Reading {
        let Logged { log, had, appended, .. } = self;
        Reading { vector: log.clock().now().clone(), had: had.clone(), appended: *appended, kept: log.len() }
    }
}

impl Claims for Logged {
    fn of(me: NodeId, claims: &Claimed) -> Self {
        let log = ReplicatedLog::new(me, (1..=claims.nodes).map(NodeId));
        let log = log.forgetting(claims.forgotten as usize);
        Logged { me, log, had: VersionVector::new(), arrived: VersionVector::new(), appended: None }
    }

    fn judge(_: &Claimed, e: &Reading, f: &Reading, truth: Option<Ordering>) -> Judgement {
        if e.vector.partial_cmp(&f.vector) != truth {
            return Err(("isomorphism", format!("their vectors are {} and {}", e.vector, f.vector)));
        }
        match e.appended.filter(|record| truth == Some(Ordering::Less) && !f.had.contains(record)) {
            None => Ok(()),
            Some(record) => Err(("log", format!("its record {record} has not arrived there"))),
        }
    }

    fn unclaimed(claims: &Claimed) -> Option<(&'static str, &'static str)> {
        (claims.records_max == 0).then_some(("bounded log", "it is claimed only with records-max"))
    }

    fn check_reading(claims: &Claimed, reading: &Reading) -> Judgement {
        if claims.records_max == 0 || reading.kept as u64 <= claims.records_max {
            return Ok(());
        }
        let sentence =
            format!("the log has {} records, expected at most {}", reading.kept, claims.records_max);
        Err(("bounded log", sentence))
    }

    fn check_all(clocks: &BTreeMap<NodeId, &Self>) -> Judgement {
        let logs: BTreeMap<NodeId, &ReplicatedLog<()>> =
            clocks.iter().map(|(node, clock)| (*node, &clock.log)).collect();
        claims_are_true(&logs).map_err(|sentence| ("knowledge", sentence))?;
        logs.iter()
            .try_for_each(|(node, log)| nothing_is_kept_in_vain(*node, log))
            .map_err(|sentence| ("exact log", sentence))
    }
}

/// The entry.
pub struct Matrix;

impl Mechanism for Matrix {
    type Subject = EnsembleSubject<Processes<Logged>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let claims = Claimed {
            nodes: plan.nodes,
            records_max: settings.integer("records-max"),
            forgotten: settings.integer("forgotten"),
            ..Claimed::default()
        };
        EnsembleSubject::portable(Processes::new(claims, settings))
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        at_most(settings, "forgotten", nodes.saturating_sub(1), "the number of other processes")
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Logged>(settings)
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(60);
    }
}

const WB: &str = "Wuu and Bernstein 1984";

const CARD: Card = Card {
    aliases: "matrix-time wuu-bernstein",
    notation: &["row i of [a b c|d e f|g h i] is the vector clock of node i, as the sender knows it; \
             the records are those that the receiver may lack"],
    thumbnail: "ring 3 0>1 1>2 2>0 1<0 2<1 0<2 *0",
    script_sentences: &[Sentence::new(
        "command append * {record}",
        "{node} adds the record {record} to its log.",
    )],
    standalone: Some(super::standalone),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "matrix-clock",
    family: Family::Clocks,
    chapter: "2.3",
    question: "When does every process have a record, so that a log can discard it?",
    source: SOURCE,
    survives: &["lost, late, repeated and reordered messages", "partitions and pauses"],
    parameters: parameters![
        NODES,
        PACE,
        UTTERANCES,
        /// Also claim that a log has at most this many records.
        integer("records-max", 0, 0..=1_000_000),
        /// A bug: discard records that this many processes may lack.
        integer("forgotten", 0, 0..=63),
    ],
    properties: properties![
        ISOMORPHISM,
        /// If e happened before f, the record of e has been in the log of f's process.
        new("log", WB),
        /// If MC[k][j] = t, k has had the records of j up to t.
        new("knowledge", WB),
        /// A log keeps no record that every row covers.
        new("exact log", WB),
        /// A log has a bounded number of records. It does not hold; it is claimed only to see it
        /// fail.
        new("bounded log", WB),
    ],
    costs: &[Cost::new("numbers a message", "N²", "numbers", |settings| {
        settings.integer("nodes").pow(2) as f64
    })],
    papers: &["Wuu, Bernstein: Efficient Solutions to the Replicated Log and Dictionary Problems. PODC 1984"],
    figures: &[figure!("2.3 The last row covers a record", "clocks/matrix_scripts/discard")],
    weaknesses: explained![
        /// One process receives but cannot send, and all others keep every record for it.
        Weakness::known(
            "silent-member",
            "Wuu and Bernstein 1984: a record is kept until every process is known to have it",
            &["bounded log"]
        )
        .settings(&[("nodes", "3"), ("utterances", "60"), ("records-max", "100")])
        .plan(|plan| {
            plan.network = synod_sim::NetworkShape::default();
            plan.safety = secs(2);
            set_faults(plan, "at 0s block n3 -> n1 n2");
        }),
        /// A record is discarded although one process may lack it, and no process can send it any
        /// more.
        Weakness::planted("forgets-early", &["log"]).settings(&[("forgotten", "1")]),
    ],
    explorations: &[],
    experiments: &[LOG],
    must_exercise: MUST_EXERCISE,
};

/// The cost of a silent process.
const LOG: Experiment = Experiment {
    name: "matrix-log",
    sentence: "Records in a log after exchanges in which each process adds a record and sends to all others: while all send, while one is silent, and after it has sent again. It uses the logs without the simulator.",
    parameters: parameters![
        /// Processes (N).
        integer("nodes", 5, 2..=64),
        /// Exchanges while all send, and as many while one is silent.
        integer("exchanges", 100, 2..=10_000),
    ],
    runs: 1,
    rows: &[Row {
        settings: &[("nodes", "*"), ("exchanges", "*")],
        expected: &[
            Expected::of("records, all send", last_exchange, Tolerance::Exact, WB),
            Expected::of(
                "records, one is silent",
                // The records since its last message, and those that it had not confirmed then.
                |settings| ((settings.integer("nodes") - 1) * (settings.integer("exchanges") + 1)) as f64,
                Tolerance::Exact,
                WB,
            ),
            Expected::of("records, it has sent again", last_exchange, Tolerance::Exact, WB),
        ],
    }],
    run: measure,
};

/// The records of the last exchange are left, because no process knows yet that the others have
/// them. With two processes, each knows that both have the other's record.
fn last_exchange(settings: &Settings) -> f64 {
    match settings.integer("nodes") {
        2 => 1.0,
        nodes => nodes as f64,
    }
}

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (nodes, exchanges) = (trial.settings.integer("nodes"), trial.settings.integer("exchanges"));
    let ids = || (1..=nodes).map(NodeId);
    let mut logs: BTreeMap<NodeId, ReplicatedLog<()>> =
        ids().map(|me| (me, ReplicatedLog::new(me, ids()))).collect();
    let mut exchange = |speakers: u64, times: u64| {
        for _ in 0..times {
            let mut sent = Vec::new();
            for from in (1..=speakers).map(NodeId) {
                let Some(log) = logs.get_mut(&from) else { continue };
                log.append(());
                sent.extend(ids().filter(|to| *to != from).map(|to| (from, to, log.send_to(to))));
            }
            for (from, to, update) in sent {
                logs.entry(to).and_modify(|log| drop(log.receive(from, &update)));
            }
        }
        logs[&NodeId(1)].len() as f64
    };
    Ok(vec![
        Measured::exact("records, all send", exchange(nodes, exchanges)),
        Measured::exact("records, one is silent", exchange(nodes - 1, exchanges)),
        Measured::exact("records, it has sent again", exchange(nodes, 1)),
    ])
}
