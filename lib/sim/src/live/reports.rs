//! The orders of a world to its guests, and their reports.

use std::cell::Cell;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{Choices, Credit, NodeId, RequestId, Ticket};

use crate::clock::Clock;
use crate::event_queue::SimTime;

/// Names a message: its sender, the number of that process, and the number of the send in it.
pub(crate) type Tag = (NodeId, u32, u64);

/// Converts between the host's clock and the time of the run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Pace {
    pub zero: Duration,
    /// The real seconds that one second of the run takes.
    pub slowdown: f64,
}

impl Pace {
    pub(crate) fn time(self, real: Duration) -> SimTime {
        SimTime::of(real.saturating_sub(self.zero).div_f64(self.slowdown))
    }

    pub(crate) fn real(self, time: SimTime) -> Duration {
        self.zero.saturating_add(self.stretch(time.duration()))
    }

    /// The real duration, rounded up so that no timer fires early.
    pub(crate) fn stretch(self, duration: Duration) -> Duration {
        Duration::try_from_secs_f64(duration.as_secs_f64() * self.slowdown + 1e-6).unwrap_or(Duration::MAX)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Starts the machine. If `is_gated`, each message waits for its `Release`.
    Boot {
        life: u32,
        pace: Pace,
        clock: Clock,
        is_gated: bool,
    },
    Command(RequestId, Vec<u8>),
    Release(Tag),
    /// Moves the wall clock by these nanoseconds.
    Jump(i64),
}

/// One step of a real machine.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub node: NodeId,
    pub input: Given,
    pub step: Circumstances,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Given {
    Start(Vec<Vec<u8>>),
    Receive(Tag, Vec<u8>),
    /// The fingerprint of the timer.
    Fire(u64),
    Command(RequestId, Vec<u8>),
    Durable(Ticket),
    /// The worker's next result.
    Done,
}

/// All that a step depends on besides its input, and the fingerprint of its effects.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Circumstances {
    pub time: SimTime,
    pub now: Duration,
    pub wall: (Duration, Duration),
    pub choices: Tape,
    pub credit: Tape,
    /// None if the machine panicked.
    pub effects: Option<u64>,
}

/// The answers that a machine got, to be given again. A machine that asks for more gets zeros.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tape {
    values: Vec<u64>,
    #[serde(skip)]
    position: Cell<usize>,
}

impl Tape {
    pub(crate) fn of(values: Vec<u64>) -> Tape {
        Tape { values, position: Cell::new(0) }
    }

    fn next(&self) -> u64 {
        self.values.get(self.position.replace(self.position.get() + 1)).copied().unwrap_or(0)
    }
}

impl Choices for Tape {
    fn choose(&mut self, _: &'static str, options: u32) -> u32 {
        (self.next() % u64::from(options)) as u32
    }

    fn entropy(&mut self) -> u64 {
        self.next()
    }
}

impl Credit for Tape {
    fn bytes(&self, _: NodeId) -> usize {
        self.next() as usize
    }
}
