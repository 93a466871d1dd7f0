//! Lamport, vector and hybrid clocks in one process, so that one run checks all of them.

use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;

use synod_machine::{NodeId, Picture, Sentence, View, Wall};
use synod_protocols::clocks::{
    HybridClock, HybridTimestamp, LamportClock, LogicalClock, VectorClock, VersionVector,
};

use super::ensemble::{Claimed, Claims, Judgement};

/// The three clocks of one process.
#[derive(Clone, Debug)]
pub struct AllClocks {
    lamport: LamportClock,
    vector: VectorClock,
    hybrid: HybridClock,
    wall: Duration,
}

/// The timestamps of a message.
#[derive(Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct AllStamps {
    lamport: u64,
    vector: VersionVector,
    hybrid: HybridTimestamp,
}

impl AllStamps {
    /// `38.9+2`: `l` in milliseconds since the last full second, and `c`.
    fn hybrid_text(&self) -> String {
        let millis = f64::from(self.hybrid.logical().subsec_micros()) / 1e3;
        match self.hybrid.counter() {
            0 => format!("{millis:.1}"),
            counter => format!("{millis:.1}+{counter}"),
        }
    }
}

impl fmt::Debug for AllStamps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "C {}, V {}, l {}", self.lamport, self.vector, self.hybrid_text())
    }
}

/// The readings of all clocks after an event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AllReadings {
    stamps: AllStamps,
    wall: Duration,
}

impl LogicalClock for AllClocks {
    type Stamp = AllStamps;
    type Reading = AllReadings;
    const PICTURES: &'static [Picture] = &[
        Picture::marks("Vector clocks").label("vector").cones(),
        Picture::marks("Lamport").label("Lamport").cones(),
        Picture::marks("Hybrid").label("hybrid").cones(),
    ];
    const SENTENCES: &'static [Sentence] = &[
        Sentence::new(
            "gets * & sets _ahead={time}",
            "The message drags the hybrid clock of {node} {time} ahead of its wall clock.",
        ),
        Sentence::new(
            "gets *",
            "{node} takes the larger of each counter, its own or the message's, and counts the event.",
        ),
        Sentence::new("sends *", "{node} counts the event, and sends its clocks to {to}."),
        Sentence::new("starts", "{node} starts, and counts that as its first event."),
        Sentence::new("timer *", "{node} counts an event of its own."),
    ];

    fn inspect(&self, view: &mut View) {
        let stamps = self.reading().stamps;
        view.show("clock", &stamps);
        view.show("Lamport", stamps.lamport);
        view.pairs("vector", stamps.vector.iter());
        view.text("hybrid", stamps.hybrid_text());
        let ahead = stamps.hybrid.logical().saturating_sub(self.wall).as_millis();
        // The usual offsets of wall clocks are not worth a sentence.
        if ahead >= 100 {
            view.text("_ahead", format_args!("{ahead} ms"));
        }
    }

    fn local(&mut self, wall: Wall) {
        self.wall = wall.since_epoch;
        self.lamport.local(wall);
        self.vector.local(wall);
        self.hybrid.local(wall);
    }

    fn send(&mut self, to: NodeId, wall: Wall) -> AllStamps {
        self.wall = wall.since_epoch;
        AllStamps {
            lamport: self.lamport.send(to, wall),
            vector: self.vector.send(to, wall),
            hybrid: self.hybrid.send(to, wall),
        }
    }

    fn receive(&mut self, from: NodeId, stamp: &AllStamps, wall: Wall) {
        self.wall = wall.since_epoch;
        LogicalClock::receive(&mut self.lamport, from, &stamp.lamport, wall);
        LogicalClock::receive(&mut self.vector, from, &stamp.vector, wall);
        LogicalClock::receive(&mut self.hybrid, from, &stamp.hybrid, wall);
    }

    fn reading(&self) -> AllReadings {
        let stamps = AllStamps {
            lamport: self.lamport.reading(),
            vector: self.vector.reading(),
            hybrid: self.hybrid.reading(),
        };
        AllReadings { stamps, wall: self.wall }
    }
}

impl Claims for AllClocks {
    fn of(me: NodeId, _: &Claimed) -> Self {
        AllClocks {
            lamport: LamportClock::default(),
            vector: VectorClock::new(me),
            hybrid: HybridClock::default(),
            wall: Duration::ZERO,
        }
    }

    fn judge(claims: &Claimed, e: &AllReadings, f: &AllReadings, truth: Option<Ordering>) -> Judgement {
        let (e, f) = (&e.stamps, &f.stamps);
        if e.vector.partial_cmp(&f.vector) != truth {
            return Err(("isomorphism", format!("their vectors are {} and {}", e.vector, f.vector)));
        }
        if truth == Some(Ordering::Less) {
            if e.lamport >= f.lamport {
                return Err((
                    "clock condition",
                    format!("their Lamport clocks are {} and {}", e.lamport, f.lamport),
                ));
            }
            if e.hybrid >= f.hybrid {
                return Err((
                    "hybrid order",
                    format!("their timestamps are {:?} and {:?}", e.hybrid, f.hybrid),
                ));
            }
        } else if claims.converse && e.lamport < f.lamport {
            let sentence = format!("their Lamport clocks are {} and {} all the same", e.lamport, f.lamport);
            return Err(("converse", sentence));
        }
        Ok(())
    }

    fn unclaimed(claims: &Claimed) -> Option<(&'static str, &'static str)> {
        (!claims.converse).then_some(("converse", "it is claimed only with converse=true"))
    }

    fn check_reading(claims: &Claimed, reading: &AllReadings) -> Judgement {
        let logical = reading.stamps.hybrid.logical();
        // Timestamps are rounded down to a unit.
        let behind = reading.wall.saturating_sub(logical) > UNIT;
        let ahead = logical.saturating_sub(reading.wall);
        if behind || ahead > claims.epsilon {
            let sentence = format!(
                "l is {:?} {} the wall clock; expected at most {:?} ahead, and not behind",
                logical.abs_diff(reading.wall),
                if behind { "behind" } else { "ahead of" },
                claims.epsilon
            );
            return Err(("hybrid bound", sentence));
        }
        Ok(())
    }
}

/// A unit of hybrid timestamps, rounded up.
const UNIT: Duration = Duration::from_nanos(15_259);
