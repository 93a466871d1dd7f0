//! Lamport, vector and hybrid clocks in the laboratory.

use std::time::Duration;

use synod_machine::{Machine as _, NodeId};
use synod_protocols::clocks::{LogicalClock, Stamped, vector};
use synod_sim::live::Launch;
use synod_sim::{Plan, Standalone, Swarm};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod all;
mod chatter;
mod differential;
mod ensemble;
mod executions;
mod matrix;
mod measure;
mod siblings;

pub(crate) use matrix::MATRIX_PICTURES;

use all::AllClocks;
use chatter::Chatter;
pub use differential::Differential;
use ensemble::{Claimed, Processes};
pub use matrix::Matrix;

/// The catalogue entry.
pub struct Clocks;

impl Mechanism for Clocks {
    type Subject = EnsembleSubject<Processes<AllClocks>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let claims = Claimed {
            converse: settings.switch("converse"),
            // Offsets can be positive or negative, and drift adds to them.
            epsilon: plan.clock.wall_offset_max * 2 + DRIFT_SLACK,
            nodes: plan.nodes,
            ..Claimed::default()
        };
        EnsembleSubject::portable(Processes::new(claims, settings))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        let mut space = space::<AllClocks>(settings);
        // A wall clock that jumps or drifts can exceed ε.
        space.without.extend(["jump", "drift"]);
        space
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(60);
    }
}

/// The most that drift adds to the offsets of wall clocks in a run.
const DRIFT_SLACK: Duration = ms(5);

parameters! {
    /// The longest time between two steps in which a process may send.
    const PACE = duration("pace", ms(20), micros(1)..=secs(10));
    /// The number of steps in which each process may send.
    const UTTERANCES = integer("utterances", 25, 1..=1_000);
    /// Processes; a hunt draws 2 to 8 if it is not set.
    const NODES = integer("nodes", 3, 2..=64);
}

properties! {
    /// e happened before f if and only if V(e) < V(f).
    const ISOMORPHISM = new("isomorphism", "Mattern 1989; Fidge 1988");
}

const MUST_EXERCISE: &[&str] = &["clocks.events", "clocks.pairs ordered", "clocks.pairs concurrent"];

/// The plans of hunts. No process crashes, because one that loses its clock is another process.
fn space<C: LogicalClock>(settings: &Settings) -> Swarm {
    Swarm {
        needs: Stamped::<Chatter, C>::NEEDS,
        nodes: settings.sizes(&[2, 3, 5, 8]),
        safety: (ms(500), secs(2)),
        without: Swarm::CRASHES.to_vec(),
        ..Swarm::default()
    }
}

const CARD: Card = Card {
    title: "Lamport and vector clocks",
    aliases: "logical-clock logical-time happens-before happened-before causality hybrid-clock \
             hybrid-logical-clock hlc version-vector dotted-version-vector",
    parts: &[
        ("2.1", "lamport-clock lamport-scalar-clock scalar-clock lamport-timestamp lamport-time"),
        ("2.2", "vector-clock vector-time vector-timestamp"),
    ],
    notation: &["a word is a message without content; C is its Lamport clock, V its vector clock, and l \
             its hybrid clock (milliseconds + counter)"],
    thumbnail: "time 3 0:.5:1 0>1@1.5 1:4.5:3 1>2@5.5 2:8.3:5 2<0@9.3 0:12:7",
    standalone: Some(standalone),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "clocks",
    family: Family::Clocks,
    chapter: "2",
    question: "Which event happened before which, if no process has the right time?",
    source: vector::SOURCE,
    survives: &[
        "lost, late, repeated and reordered messages",
        "partitions and pauses",
        "wall clocks that are wrong, for all but the hybrid clock's bound",
    ],
    parameters: parameters![
        NODES,
        PACE,
        UTTERANCES,
        /// Also claim that an event with a smaller Lamport clock happened before.
        switch("converse", false),
    ],
    properties: properties![
        /// If e happened before f, then C(e) < C(f).
        new("clock condition", "Lamport 1978, clock condition"),
        ISOMORPHISM,
        /// If e happened before f, then (l, c)(e) < (l, c)(f).
        new("hybrid order", "Kulkarni et al. 2014, theorem 1"),
        /// l is not behind the process's wall clock, and at most ε ahead.
        new("hybrid bound", "Kulkarni et al. 2014, corollary 1"),
        /// If C(e) < C(f), then e happened before f. It does not hold; it is claimed only to see it
        /// fail.
        new("converse", "Lamport 1978, after the clock condition"),
    ],
    costs: &[
        Cost::new("Lamport: numbers a message", "1", "numbers", |_| 1.0),
        Cost::new("vector: numbers a message", "N", "numbers", |settings| settings.integer("nodes") as f64),
        Cost::new("hybrid: bits a message", "48 + 16", "bits", |_| 64.0),
    ],
    papers: &[
        "Lamport: Time, Clocks, and the Ordering of Events in a Distributed System. CACM 21(7), 1978",
        "Fidge: Timestamps in Message-Passing Systems That Preserve the Partial Ordering. ACSC 1988",
        "Mattern: Virtual Time and Global States of Distributed Systems. 1989",
        "Kulkarni, Demirbas, Madappa, Avva, Leone: Logical Physical Clocks. OPODIS 2014",
        "Preguiça, Baquero, Almeida, Fonte, Gonçalves: Dotted Version Vectors. 2010",
    ],
    figures: &[
        figure!("2.1 Lamport's clock", "clocks/scripts/lamport"),
        figure!("2.2 Vector clocks", "clocks/scripts/vector"),
    ],
    weaknesses: explained![
        /// Of two concurrent events, one has the smaller Lamport clock.
        Weakness::known("lamport-converse", "Lamport 1978, after the clock condition", &["converse"])
            .settings(&[("converse", "true")]),
        /// One wall clock jumps ahead, and drags the hybrid clock of every process that receives
        /// its timestamp beyond ε.
        Weakness::known("wall-clock-jump", "Kulkarni et al. 2014, section 5", &["hybrid bound"])
            .plan(|plan| set_faults(plan, "at 0.05s jump n1 +1s")),
    ],
    explorations: &[],
    experiments: &[measure::VECTOR, measure::HYBRID, measure::SIBLINGS],
    must_exercise: MUST_EXERCISE,
};

/// A clock needs an application, so a real node runs the laboratory's, and takes its parameters.
fn standalone(entry: &'static dyn Entry) -> Standalone {
    let boot = move |me: NodeId, nodes: &[NodeId], options: &[(&str, &str)]| {
        if !nodes.iter().copied().eq((1..=nodes.len() as u64).map(NodeId)) {
            return Err("expected the nodes n1, n2 and so on, without a gap".to_owned());
        }
        let (mut settings, size) = (entry.settings(), nodes.len().to_string());
        for (name, value) in [("nodes", size.as_str())].iter().chain(options) {
            settings.put(name, value).map_err(|error| error.to_string())?;
        }
        let program = entry.program(&entry.story(1, &settings), &settings, Launch::first(me));
        Ok(program.expect("the clocks have an encoding"))
    };
    Standalone::without_commands(entry.name(), boot).examples(&[], &["pace=1s", "utterances=1000"])
}
