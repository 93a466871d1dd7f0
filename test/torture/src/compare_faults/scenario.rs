//! The faults, and Synod's goals for each.

use std::time::Duration;

use anyhow::Context as _;
use synod_test_cluster::{Cluster, Process, Signal};

use super::figures::Figure::{self, Elections, Failed, Pause, Watch, Write};
use super::relay::{Relay, Shape};
use super::slow_syncs;
use crate::network::{Cut, Cuts};

/// The places in [`Bench::order`]. The third member never has a fault of its own.
const LEADER: usize = 0;
const FOLLOWER: usize = 1;
/// The pairs of places, the leader's first.
const PAIRS: [(usize, usize); 3] = [(0, 1), (0, 2), (1, 2)];
const LOST: Shape = Shape { is_lost: true, ..Shape::PLAIN };
/// A sync of this length does not end within a run.
const HANGS: Duration = Duration::from_secs(1_000);

/// A running cluster, with the means to harm it.
pub struct Bench {
    /// They end before the members do.
    pub tracers: Vec<Process>,
    pub cluster: Cluster,
    pub cuts: Cuts,
    pub relay: Relay,
    /// The members, the leader first.
    pub order: [usize; 3],
}

pub struct Scenario {
    pub name: &'static str,
    /// Sets the conditions that hold from the start.
    pub before: fn(&mut Bench) -> anyhow::Result<()>,
    pub fault: fn(&mut Bench) -> anyhow::Result<()>,
    /// The leader is alternately stopped and resumed, for these times.
    pub pauses: Option<(Duration, Duration)>,
    /// The size of a value that one more client writes again and again.
    pub large_value_bytes: Option<usize>,
    /// The place of the member at which the watch begins.
    pub ill: usize,
    /// The highest acceptable figures.
    pub goals: &'static [(Figure, f64)],
}

const CALM: Scenario = Scenario {
    name: "no fault",
    before: |_| Ok(()),
    fault: |_| Ok(()),
    pauses: None,
    large_value_bytes: None,
    ill: LEADER,
    goals: &[(Elections, 0.0), (Failed, 0.0)],
};

pub const SCENARIOS: &[Scenario] = &[
    CALM,
    Scenario { name: "leader killed", fault: Bench::kill_leader, goals: &[(Pause, 0.2)], ..CALM },
    Scenario {
        name: "leader killed, syncs of 7 ms",
        before: |bench| bench.slow_syncs(&[0, 1, 2], millis(7)),
        fault: Bench::kill_leader,
        goals: &[(Pause, 0.2)],
        ..CALM
    },
    Scenario {
        name: "leader killed, syncs of 1.1 s",
        fault: |bench| bench.slow_syncs(&[1, 2], millis(1_100)).and_then(|()| bench.kill_leader()),
        goals: &[(Pause, 6.0)],
        ..CALM
    },
    Scenario {
        name: "leader killed, far links",
        before: Bench::spread_out,
        fault: Bench::kill_leader,
        goals: &[(Pause, 1.0)],
        ..CALM
    },
    Scenario {
        name: "leader silent",
        fault: |bench| {
            bench.cuts.make(Cut::Alone(bench.order[LEADER]))?;
            bench.shape(&PAIRS[..2], LOST)
        },
        goals: &[(Pause, 0.5)],
        ..CALM
    },
    Scenario {
        name: "leader cut off from its peers",
        fault: |bench| bench.shape(&PAIRS[..2], LOST),
        goals: &[(Pause, 0.5)],
        ..CALM
    },
    Scenario {
        name: "leader paused for 3 s",
        pauses: Some((millis(3_000), Duration::MAX)),
        goals: &[(Pause, 0.5)],
        ..CALM
    },
    Scenario {
        name: "leader starved of CPU time",
        pauses: Some((millis(390), millis(10))),
        goals: &[(Write, 20.0)],
        ..CALM
    },
    Scenario {
        name: "leader far from the others",
        fault: |bench| bench.shape(&PAIRS[..2], far(150)),
        goals: &[(Write, 20.0)],
        ..CALM
    },
    Scenario {
        name: "large values, far links",
        before: Bench::spread_out,
        large_value_bytes: Some(1_000_000),
        ..CALM
    },
    Scenario {
        name: "large values, links of 4 Mbit/s",
        before: |bench| bench.shape(&PAIRS, Shape { bytes_per_second: Some(500_000), ..Shape::PLAIN }),
        large_value_bytes: Some(1_000_000),
        ..CALM
    },
    Scenario {
        name: "a follower does not reach the leader",
        fault: |bench| bench.shape(&PAIRS[..1], LOST),
        ill: FOLLOWER,
        goals: &[(Failed, 2.0), (Elections, 0.0)],
        ..CALM
    },
    Scenario {
        name: "the leader's disk hangs",
        fault: |bench| bench.slow_syncs(&[LEADER], HANGS),
        goals: &[(Watch, 3.0)],
        ..CALM
    },
    Scenario {
        name: "a follower's disk hangs",
        fault: |bench| bench.slow_syncs(&[FOLLOWER], HANGS),
        ill: FOLLOWER,
        goals: &[(Watch, 3.0)],
        ..CALM
    },
];

impl Bench {
    fn kill_leader(&mut self) -> anyhow::Result<()> {
        // The pause begins with the signal, not when the process has been reaped.
        let process = self.cluster.members[self.order[LEADER]].process.as_ref();
        process.context("the leader is not running")?.signal(Signal::KILL)
    }

    fn slow_syncs(&mut self, places: &[usize], time: Duration) -> anyhow::Result<()> {
        for place in places {
            self.tracers.push(slow_syncs::attach(&self.cluster.members[self.order[*place]], time)?);
        }
        Ok(())
    }

    fn shape(&mut self, pairs: &[(usize, usize)], shape: Shape) -> anyhow::Result<()> {
        pairs.iter().for_each(|(one, other)| self.relay.shape(self.order[*one], self.order[*other], shape));
        Ok(())
    }

    /// Puts the members into three regions.
    fn spread_out(&mut self) -> anyhow::Result<()> {
        PAIRS
            .iter()
            .zip([80, 120, 150])
            .try_for_each(|(pair, round_trip)| self.shape(&[*pair], far(round_trip)))
    }
}

fn far(round_trip_millis: u64) -> Shape {
    Shape { delay: millis(round_trip_millis / 2), ..Shape::PLAIN }
}

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}
