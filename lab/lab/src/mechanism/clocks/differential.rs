//! The differential vector clock in the laboratory, compared with full vectors.

use std::cmp::Ordering;
use std::fmt;

use synod_machine::{NodeId, Picture, Sentence, View, Wall};
use synod_protocols::clocks::differential::SOURCE;
use synod_protocols::clocks::{DifferentialClock, LogicalClock, VectorClock, VersionVector};
use synod_sim::{Delay, Plan, Swarm};

use super::ensemble::{Claimed, Claims, Judgement, Processes};
use super::{ISOMORPHISM, MUST_EXERCISE, NODES, PACE, UTTERANCES, space};
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// A differential clock, and the full vector clock that it must equal.
#[derive(Clone, Debug)]
pub struct Both {
    differential: DifferentialClock,
    full: VectorClock,
}

/// The timestamps of a message.
#[derive(Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Stamps {
    changed: VersionVector,
    full: VersionVector,
}

impl fmt::Debug for Stamps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.changed, self.full)
    }
}

impl LogicalClock for Both {
    type Stamp = Stamps;
    type Reading = (VersionVector, VersionVector);
    const NEEDS_CHANNELS: bool = true;
    const PICTURES: &'static [Picture] = &[Picture::marks("Vector clocks").label("clock").cones()];
    const SENTENCES: &'static [Sentence] = &[
        Sentence::new(
            "gets word {changed} of *",
            "{node} merges {changed}. The channel has brought it the rest before.",
        ),
        Sentence::new(
            "sends word {changed} of {all}",
            "Of {all}, {node} sends only what has changed since its last message there: {changed}.",
        ),
        Sentence::new("timer *", "{node} counts an event of its own."),
    ];

    fn inspect(&self, view: &mut View) {
        view.pairs("clock", self.differential.reading().iter());
    }

    fn local(&mut self, wall: Wall) {
        self.differential.local(wall);
        self.full.local(wall);
    }

    fn send(&mut self, to: NodeId, wall: Wall) -> Self::Stamp {
        Stamps { changed: self.differential.send(to, wall), full: self.full.send(to, wall) }
    }

    fn receive(&mut self, from: NodeId, stamp: &Self::Stamp, wall: Wall) {
        LogicalClock::receive(&mut self.differential, from, &stamp.changed, wall);
        LogicalClock::receive(&mut self.full, from, &stamp.full, wall);
    }

    fn reading(&self) -> Self::Reading {
        (self.differential.reading(), self.full.reading())
    }
}

impl Claims for Both {
    fn of(me: NodeId, _: &Claimed) -> Self {
        Both { differential: DifferentialClock::new(me), full: VectorClock::new(me) }
    }

    fn judge(_: &Claimed, e: &Self::Reading, f: &Self::Reading, truth: Option<Ordering>) -> Judgement {
        let found = e.0.partial_cmp(&f.0);
        if found == truth {
            return Ok(());
        }
        Err(("isomorphism", format!("their vectors are {} and {}", e.0, f.0)))
    }

    fn check_reading(_: &Claimed, (decoded, full): &Self::Reading) -> Judgement {
        if decoded == full {
            return Ok(());
        }
        Err(("decoding", format!("the full vector is {full}, the differential form gives {decoded}")))
    }
}

/// The entry.
pub struct Differential;

impl Mechanism for Differential {
    type Subject = EnsembleSubject<Processes<Both>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let claims = Claimed { nodes: plan.nodes, ..Claimed::default() };
        EnsembleSubject::portable(Processes::new(claims, settings))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space::<Both>(settings)
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(60);
    }
}

const CARD: Card = Card {
    title: "Differential vector clock",
    aliases: "singhal-kshemkalyani differential-vector-clock",
    notation: &["{n2:11} of {n1:7 n2:11} is the changed part of a vector clock, which is all that is \
             sent"],
    thumbnail: "time 3 0>1@0 1:4.3:+n1:2 1>2@6.5 2:11:+n2:3",
    standalone: Some(super::standalone),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "differential-clock",
    family: Family::Clocks,
    chapter: "2.2",
    question: "How much of a vector clock must a message carry?",
    source: SOURCE,
    survives: &["any delay and any pause", "clocks of any rate"],
    parameters: &[NODES, PACE, UTTERANCES],
    properties: properties![
        /// After every event the vector equals that of a full vector clock.
        new("decoding", "Singhal and Kshemkalyani 1992, section 3"),
        ISOMORPHISM,
    ],
    costs: &[Cost::new("entries a message, at most", "N", "entries", |settings| {
        settings.integer("nodes") as f64
    })],
    papers: &[
        "Singhal, Kshemkalyani: An Efficient Implementation of Vector Clocks. Information Processing Letters 43(1), 1992",
    ],
    weaknesses: explained![
        /// A message overtakes the one that carried an entry, and its receiver does not know the
        /// entry yet.
        Weakness::need("no-fifo", "fifo", &["decoding", "isomorphism"]).plan(|plan| {
            plan.network.fifo = false;
            set_delay(plan, Delay::micros(100, 20_000));
        }),
        /// A message with entries is lost, and they are not sent again.
        Weakness::need("lost-message", "reliable", &["decoding", "isomorphism"]).plan(|plan| {
            set_faults(plan, "at 0.03s drop * n1 -> n2 x3");
        }),
    ],
    experiments: &[super::measure::DIFFERENTIAL],
    must_exercise: MUST_EXERCISE,
    ..About::EMPTY
};
