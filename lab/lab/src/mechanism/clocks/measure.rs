//! Measures what clocks guarantee and cost on random executions.

use std::time::Duration;

use synod_protocols::clocks::hybrid::units;
use synod_protocols::clocks::{
    DifferentialClock, EventId, HybridClock, LamportClock, VectorClock, VersionVector,
};
use synod_sim::Stream;

use super::executions::{Shape, random};
use super::siblings;
use crate::entry::*;
use crate::mechanism::shorthand::*;

const fn none(figure: &'static str, source: &'static str) -> Expected {
    exact(figure, source, |_| 0.0)
}

parameters! {
    /// Processes (N).
    const NODES = integer("nodes", 8, 2..=1_000);
    /// Events per execution.
    const EVENTS = integer("events", 500, 2..=20_000);
}

/// Vector and Lamport clocks against the real order of events.
pub const VECTOR: Experiment = Experiment {
    name: "vector-clock",
    sentence: "All pairs of events of random executions: do the clocks show their real order? It uses the clocks without the simulator, over channels that reorder.",
    parameters: &[NODES, EVENTS],
    runs: 50,
    rows: &[Row {
        settings: &[("nodes", "*"), ("events", "*")],
        expected: &[
            none("mismatches of vectors", "Mattern 1989, theorem 10; Fidge 1988"),
            none("contradictions of Lamport's clock", "Lamport 1978, clock condition"),
            Expected::is(
                "counterexamples to the converse",
                1.0,
                Tolerance::AtLeast,
                "Lamport 1978, after the clock condition",
            ),
        ],
    }],
    run: vector,
};

fn vector(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (nodes, events) = (settings.integer("nodes"), settings.integer("events"));
    let shape = Shape { nodes, events, partners: nodes - 1, fifo: false };
    let counts = trial.collect(|run, _| {
        // The same execution, once with each clock.
        let seed = trial.seed_of(run);
        let vectors = random(shape, VectorClock::new, &mut Stream::named(seed, "execution"));
        let lamport = random(shape, |_| LamportClock::default(), &mut Stream::named(seed, "execution"));
        let pasts = vectors.execution.pasts();
        let (mut mismatches, mut contradictions, mut converse, mut concurrent) = (0, 0, 0, 0);
        for e in 0..vectors.readings.len() {
            for f in 0..vectors.readings.len() {
                let before = pasts.happened_before(EventId(e), EventId(f));
                let says = e != f && vectors.readings[e] < vectors.readings[f];
                let smaller = lamport.readings[e] < lamport.readings[f];
                mismatches += u64::from(says != before);
                contradictions += u64::from(before && !smaller);
                if e != f && !before && !pasts.happened_before(EventId(f), EventId(e)) {
                    concurrent += 1;
                    converse += u64::from(smaller);
                }
            }
        }
        (mismatches, contradictions, converse, concurrent)
    });
    let sum = |part: fn(&(u64, u64, u64, u64)) -> u64| counts.iter().map(part).sum::<u64>();
    let pairs = counts.len() as u64 * events * (events - 1);
    Ok(vec![
        Measured::exact("mismatches of vectors", sum(|counts| counts.0) as f64),
        Measured::exact("contradictions of Lamport's clock", sum(|counts| counts.1) as f64),
        Measured::exact("counterexamples to the converse", sum(|counts| counts.2) as f64),
        Measured::share("share of pairs that are concurrent", sum(|counts| counts.3), pairs),
    ])
}

/// The savings of differential vector clocks.
pub const DIFFERENTIAL: Experiment = Experiment {
    name: "differential-clock",
    sentence: "Entries per message of the differential vector clock, on random executions over FIFO channels and without the simulator.",
    parameters: parameters![
        NODES,
        EVENTS,
        /// The number of successors on a ring to which each process sends, at most all others.
        integer("partners", 1_000, 1..=1_000),
    ],
    runs: 100,
    rows: &[Row {
        settings: &[("nodes", "*"), ("events", "*"), ("partners", "*")],
        expected: &[
            none("mismatches with full vectors", "Singhal and Kshemkalyani 1992, section 3"),
            Expected::of(
                "entries a message",
                |settings| settings.integer("nodes") as f64,
                Tolerance::AtMost,
                "Singhal and Kshemkalyani 1992, section 4",
            ),
        ],
    }],
    run: differential,
};

fn differential(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let shape = Shape {
        nodes: settings.integer("nodes"),
        events: settings.integer("events"),
        partners: settings.integer("partners"),
        fifo: true,
    };
    let results = trial.collect(|run, _| {
        let seed = trial.seed_of(run);
        let full = random(shape, VectorClock::new, &mut Stream::named(seed, "execution"));
        let form = random(shape, DifferentialClock::new, &mut Stream::named(seed, "execution"));
        let mismatches = full.readings.iter().zip(&form.readings).filter(|(full, form)| full != form).count();
        let entries = |stamps: &[VersionVector]| {
            stamps.iter().map(VersionVector::len).sum::<usize>() as f64 / stamps.len().max(1) as f64
        };
        (mismatches as f64, entries(&form.stamps), entries(&full.stamps))
    });
    Ok(vec![
        Measured::exact("mismatches with full vectors", results.iter().map(|result| result.0).sum()),
        mean("entries a message", &results, |result| result.1),
        mean("entries a message of full vectors", &results, |result| result.2),
    ])
}

const HLC: &str = "Kulkarni et al. 2014";

const AHEAD: Expected = Expected::of(
    "l - pt at most, ms",
    // Plus one unit of timestamps, 2^-16 s, for rounding.
    |settings| settings.duration("epsilon").as_secs_f64() * 1e3 + 1e3 / 65_536.0,
    Tolerance::AtMost,
    "Kulkarni et al. 2014, corollary 1",
);

const COUNTER: Expected = Expected::of(
    "c at most",
    |settings| settings.integer("nodes") as f64 * (settings.duration("epsilon").as_millis() as f64 + 1.0),
    Tolerance::AtMost,
    "Kulkarni et al. 2014, theorem 4",
);

/// The hybrid clock's bounds.
pub const HYBRID: Experiment = Experiment {
    name: "hybrid-clock",
    sentence: "How far l runs ahead and how large c grows, when every node has an event in each millisecond. It uses the clocks without the simulator.",
    parameters: parameters![
        /// Nodes (N).
        integer("nodes", 32, 2..=10_000),
        /// The largest difference between wall clocks (ε), in whole milliseconds.
        duration("epsilon", ms(5), ms(0)..=secs(10)),
        /// The longest delay of a message.
        duration("delay", ms(1), ms(0)..=secs(10)),
        /// The probability that an event which receives nothing sends.
        number("sends", 0.5, 0.0..=1.0),
        /// The length of a run.
        duration("length", secs(5), ms(10)..=secs(3_600)),
    ],
    runs: 10,
    rows: &[
        Row {
            settings: &[("nodes", "*"), ("length", "*")],
            expected: &[
                AHEAD,
                COUNTER,
                Expected::is("share of events with c <= 4", 0.99, Tolerance::AtLeast, HLC),
            ],
        },
        Row { settings: &[ANY], expected: &[AHEAD, COUNTER] },
    ],
    run: hybrid,
};

/// The result of a run with hybrid clocks.
#[derive(Clone, Copy, Default)]
struct Bounds {
    ahead_units: u64,
    counter: u16,
    events: u64,
    small: u64,
}

/// The counter that nearly no event exceeds.
const SMALL_COUNTER: u16 = 4;

fn hybrid(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let all = trial.collect(|_, stream| hybrid_run(trial.settings, stream));
    let ahead = all.iter().map(|bounds| bounds.ahead_units).max().unwrap_or(0);
    let counter = all.iter().map(|bounds| bounds.counter).max().unwrap_or(0);
    let (small, events) =
        all.iter().fold((0, 0), |sum, bounds| (sum.0 + bounds.small, sum.1 + bounds.events));
    Ok(vec![
        Measured::exact("l - pt at most, ms", ahead as f64 * 1e3 / 65_536.0),
        Measured::exact("c at most", f64::from(counter)),
        Measured::share("share of events with c <= 4", small, events),
    ])
}

fn hybrid_run(settings: &Settings, stream: &mut Stream) -> Bounds {
    let nodes = settings.integer("nodes");
    let epsilon = settings.duration("epsilon").as_millis() as u64;
    let delay = settings.duration("delay").as_millis() as u64;
    let sends = (settings.number("sends") * 1e6) as u64;
    // The slowest and the fastest clock differ by epsilon. Time starts a year after 1970.
    let mut offsets: Vec<u64> = (0..nodes).map(|_| stream.between(0, epsilon)).collect();
    (offsets[0], offsets[1]) = (0, epsilon);
    let mut clocks = vec![HybridClock::default(); nodes as usize];
    let mut inboxes = vec![Vec::new(); nodes as usize];
    let mut bounds = Bounds::default();
    for now in 0..settings.duration("length").as_millis() as u64 {
        for node in 0..nodes as usize {
            let wall = secs(31_536_000) + ms(now + offsets[node]);
            let due = inboxes[node].iter().position(|(at, _)| *at <= now);
            let reading = if let Some(index) = due {
                let (_, sent) = inboxes[node].swap_remove(index);
                clocks[node].receive(sent, wall, Duration::MAX).unwrap_or_default()
            } else {
                let reading = clocks[node].tick(wall);
                if stream.below(1_000_000) < sends {
                    let to = (node as u64 + 1 + stream.below(nodes - 1)) % nodes;
                    inboxes[to as usize].push((now + 1 + stream.between(0, delay), reading));
                }
                reading
            };
            bounds.ahead_units = bounds.ahead_units.max(reading.logical_units().saturating_sub(units(wall)));
            bounds.counter = bounds.counter.max(reading.counter());
            bounds.events += 1;
            bounds.small += u64::from(reading.counter() <= SMALL_COUNTER);
        }
    }
    bounds
}

const DVV: &str = "Preguiça et al. 2010; Almeida et al. 2014";

/// Dotted version vectors compared with plain ones.
pub const SIBLINGS: Experiment = Experiment {
    name: "siblings",
    sentence: "False and lost siblings and the length of clocks, by dotted version vectors and by plain ones with a counter per server or per client. They are compared with full causal histories, without the simulator.",
    parameters: parameters![
        /// Replicas that coordinate writes of the key.
        integer("replicas", 3, 1..=64),
        /// Clients that read and write it.
        integer("clients", 50, 1..=10_000),
        /// Reads, writes and exchanges per run.
        integer("operations", 400, 1..=20_000),
    ],
    runs: 50,
    rows: &[Row {
        settings: &[],
        expected: &[
            none("false siblings, dotted", DVV),
            none("lost siblings, dotted", DVV),
            Expected::of(
                "counters at most, dotted",
                |settings| settings.integer("replicas") as f64,
                Tolerance::AtMost,
                DVV,
            ),
            Expected::is("lost siblings, a counter a server", 1.0, Tolerance::AtLeast, DVV),
            none("lost siblings, a counter a client", DVV),
            Expected::of(
                "counters at most, a counter a client",
                // Far more than the number of replicas: nearly the number of clients.
                |settings| settings.integer("clients") as f64 * 0.8,
                Tolerance::AtLeast,
                DVV,
            ),
        ],
    }],
    run: siblings,
};

fn siblings(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (replicas, clients) = (settings.integer("replicas"), settings.integer("clients"));
    let operations = settings.integer("operations");
    let outcomes = trial.collect(|_, stream| siblings::life(replicas, clients, operations, stream));
    let sum = |name: &str, part: fn(&siblings::Outcome) -> u64| {
        Measured::exact(name, outcomes.iter().map(part).sum::<u64>() as f64)
    };
    let most = |name: &str, part: fn(&siblings::Outcome) -> u64| {
        Measured::exact(name, outcomes.iter().map(part).max().unwrap_or(0) as f64)
    };
    Ok(vec![
        sum("false siblings, dotted", |outcome| outcome.dotted_false),
        sum("lost siblings, dotted", |outcome| outcome.dotted_lost),
        most("counters at most, dotted", |outcome| outcome.dotted_counters),
        sum("lost siblings, a counter a server", |outcome| outcome.server_lost),
        sum("lost siblings, a counter a client", |outcome| outcome.client_lost),
        most("counters at most, a counter a client", |outcome| outcome.client_counters),
    ])
}
