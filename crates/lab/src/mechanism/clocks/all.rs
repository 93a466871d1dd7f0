//! Lamport, vector and hybrid clocks in one process, so that one run checks all of them.

use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;

use synod_machine::{NodeId, Wall};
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

impl fmt::Debug for AllStamps {
    /// `C 10, V {n1:7 n3:7}, l 38.9+2`: `l` in milliseconds since the last full second, and `c`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = f64::from(self.hybrid.logical().subsec_micros()) / 1e3;
        write!(f, "C {}, V {}, l {millis:.1}", self.lamport, self.vector)?;
        if self.hybrid.counter() == 0 { Ok(()) } else { write!(f, "+{}", self.hybrid.counter()) }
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
                "l is {logical:?} when the wall clock shows {:?}; expected at most {:?} ahead, and not behind",
                reading.wall, claims.epsilon
            );
            return Err(("hybrid bound", sentence));
        }
        Ok(())
    }
}

/// A unit of hybrid timestamps, rounded up.
const UNIT: Duration = Duration::from_nanos(15_259);
