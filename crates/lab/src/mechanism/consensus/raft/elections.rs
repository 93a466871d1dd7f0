//! Measures Raft as its paper describes it: how often votes are split, how long an election takes,
//! and the cost of a command.

use std::time::Duration;

use synod_machine::{Input, NodeId};
use synod_protocols::consensus::raft::{Entry, Index, Payload, Raft, Role, Term, Write};
use synod_sim::Delay;

use crate::entry::*;
use crate::lean_driver::LeanDriver;
use crate::mechanism::consensus::log_measure::{
    self, AsPublished, ELECTION_MOST, SteadyState, Timeouts, leader,
};
use crate::mechanism::shorthand::row;

const THESIS: &str = "Ongaro 2014 (thesis), chapter 9";
const PAPER: &str = "Ongaro and Ousterhout 2014, figure 16";

/// A group whose first `dead` servers never start. Its heartbeat is half the shortest timeout.
fn group(
    seed: u64,
    (servers, dead): (u64, u64),
    delay: Delay,
    [least, most]: [Duration; 2],
) -> LeanDriver<Raft> {
    let mut group = Raft::group(seed, servers, delay, Timeouts { least, most, heartbeat: least / 2 });
    (1..=dead).for_each(|node| group.start_later(NodeId(node), Duration::MAX));
    group
}

/// Whether an election after the one of `term` has begun.
fn is_past(group: &LeanDriver<Raft>, term: u64) -> bool {
    group.machines().any(|raft| raft.term() > Term(term))
}

/// The values of the parameters `<name>-least` and `<name>-most`.
fn range(settings: &Settings, name: &str) -> Result<[Duration; 2], String> {
    let [least, most] = ["least", "most"].map(|end| settings.duration(&format!("{name}-{end}")));
    if least <= most { Ok([least, most]) } else { Err(format!("expected {name}-least up to {name}-most")) }
}

const fn split(share: f64) -> Expected {
    Expected::is("split votes", share, Tolerance::Absolute(0.005), THESIS)
}

pub(super) const SPLIT_VOTE: Experiment = Experiment {
    name: "raft-split-vote",
    sentence: "The share of first elections that no candidate wins. Timeouts are uniform in [1, 2], and every \
               message takes the latency. The lean driver runs it.",
    parameters: parameters![
        /// The servers of the group (n).
        integer("servers", 5, 1..=31),
        /// The servers that are up (s); they must be a majority of n.
        integer("available", 4, 1..=31),
        /// The delay of a message, in shortest timeouts (l).
        number("latency", 0.1, 0.0001..=0.5),
    ],
    runs: 100_000,
    rows: &[
        row(&[("latency", "0.01")], &[split(0.0006)]),
        row(&[], &[split(0.0523)]),
        row(&[("latency", "0.2")], &[split(0.1808)]),
        row(&[("available", "3")], &[split(0.2710)]),
        row(&[("available", "3"), ("latency", "0.2")], &[split(0.4880)]),
    ],
    run: measure_split_vote,
};

fn measure_split_vote(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (servers, available) = (trial.settings.integer("servers"), trial.settings.integer("available"));
    if available > servers || available * 2 <= servers {
        return Err(format!("expected a majority of {servers} servers to be available, found {available}"));
    }
    let latency = Delay::Constant(secs(1).mul_f64(trial.settings.number("latency")));
    let are_split = trial.collect(|run, _| {
        let mut group =
            group(trial.seed_of(run), (servers, servers - available), latency.clone(), [secs(1), secs(2)]);
        group.start(&mut ());
        group.run_until(ELECTION_MOST, &mut (), &|group| leader(group).is_some() || is_past(group, 1));
        leader(&group).is_none()
    });
    let splits = are_split.iter().filter(|is_split| **is_split).count();
    Ok(vec![Measured::share("split votes", splits as u64, are_split.len() as u64)])
}

const fn wan(mean: f64, p50: f64, p90: f64, p99: f64) -> [Expected; 4] {
    [
        Expected::is("mean, ms", mean, Tolerance::Relative(0.03), THESIS),
        Expected::is("p50, ms", p50, Tolerance::Relative(0.015), THESIS),
        Expected::is("p90, ms", p90, Tolerance::Relative(0.08), THESIS),
        Expected::is("p99, ms", p99, Tolerance::Relative(0.08), THESIS),
    ]
}

pub(super) const WAN: Experiment = Experiment {
    name: "raft-election-wan",
    sentence: "The time from fresh timers until a leader is elected, when messages take tens of milliseconds. \
               The lean driver runs it.",
    parameters: parameters![
        /// The servers of the group.
        integer("servers", 5, 1..=31),
        /// The servers that are down (f).
        integer("dead", 0, 0..=15),
        /// The shortest one-way delay.
        duration("delay-least", ms(30), ms(0)..=secs(10)),
        /// The longest one-way delay.
        duration("delay-most", ms(40), ms(0)..=secs(10)),
        /// The shortest election timeout.
        duration("timeout-least", ms(300), ms(1)..=secs(60)),
        /// The longest election timeout.
        duration("timeout-most", ms(600), ms(1)..=secs(60)),
    ],
    runs: 10_000,
    rows: &[
        row(&[], &wan(429.9, 409.6, 489.2, 833.0)),
        row(&[("dead", "1")], &wan(468.5, 423.3, 562.4, 1005.0)),
    ],
    run: measure_wan,
};

fn measure_wan(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (servers, dead) = (trial.settings.integer("servers"), trial.settings.integer("dead"));
    let ([least, most], timeouts) = (range(trial.settings, "delay")?, range(trial.settings, "timeout")?);
    if dead * 2 >= servers {
        return Err(format!("expected a majority of {servers} servers to be up, found {dead} that are down"));
    }
    Ok(figures(&trial.collect(|run, _| {
        let mut group = group(trial.seed_of(run), (servers, dead), Delay::Uniform { least, most }, timeouts);
        group.start(&mut ());
        group.run_until(ELECTION_MOST, &mut (), &|group| leader(group).is_some());
        (group.now(), is_past(&group, 1))
    })))
}

/// Election times in milliseconds, and how often the first election failed.
fn figures(times: &[(Duration, bool)]) -> Vec<Measured> {
    let mut sample: Sample = times.iter().map(|(time, _)| time.as_secs_f64() * 1e3).collect();
    let splits = times.iter().filter(|(_, split)| *split).count() as u64;
    let mut figures = vec![sample.mean_as("mean, ms")];
    figures.extend(
        [5, 50, 75, 90, 95, 99].map(|p| sample.quantile_as(format!("p{p}, ms"), f64::from(p) / 100.0)),
    );
    figures.push(Measured::share("more than one election", splits, times.len() as u64));
    figures
}

/// A point of a curve in the paper's figure. The vector graphics of the thesis have every point.
const fn point(figure: &'static str, value: f64, tolerance: f64) -> Expected {
    Expected::is(figure, value, Tolerance::Relative(tolerance), PAPER)
}

const fn lan(median: f64, mean: f64) -> [Expected; 2] {
    [point("p50, ms", median, 0.1), point("mean, ms", mean, 0.1)]
}

pub(super) const LAN: Experiment = Experiment {
    name: "raft-election-lan",
    sentence: "The time from a leader's crash until another server receives a message of the next leader. The \
               crash is uniform within the heartbeat interval, which is half the shortest timeout. The last \
               heartbeat reaches all servers at once. The lean driver runs it.",
    parameters: parameters![
        log_measure::SERVERS_WITH_LEADER,
        /// The lengths of the survivors' logs; if they differ, servers with short logs cannot win.
        word("logs", &["different", "equal"]),
        log_measure::TIMEOUT_LEAST,
        log_measure::TIMEOUT_MOST,
        /// Timeouts are whole multiples of this, unless it is 0s. The paper's implementation draws
        /// whole milliseconds.
        duration("tick", ms(1), ms(0)..=secs(1)),
        /// The time of a disk write, during which a server does nothing else. An election takes
        /// five in a row and three messages: the paper's broadcast time is roughly 15 ms, and at
        /// most 12 ms in the quickest elections of its figure.
        duration("write", micros(2_600), ms(0)..=secs(1)),
        /// The delay of a message.
        duration("delay", micros(200), ms(0)..=secs(10)),
    ],
    runs: 2_000,
    rows: &[
        row(
            &[],
            &[point("p50, ms", 171.3, 0.1), point("mean, ms", 180.8, 0.1), point("p95, ms", 265.0, 0.1)],
        ),
        row(&[("timeout-most", "200ms")], &lan(146.5, 156.0)),
        row(&[("timeout-most", "175ms")], &lan(141.1, 163.8)),
        row(&[("timeout-most", "155ms")], &lan(287.0, 345.0)),
        // Fractions of a millisecond decide here, and the servers of the model are all equally fast.
        row(&[("timeout-most", "151ms")], &[point("p50, ms", 1199.0, 0.3), point("mean, ms", 1538.0, 0.3)]),
        row(&[("timeout-most", "150ms")], &[Expected::is("p5, ms", 10_000.0, Tolerance::AtLeast, PAPER)]),
        row(&[("timeout-least", "100ms"), ("timeout-most", "200ms")], &lan(120.2, 125.5)),
        row(&[("timeout-least", "50ms"), ("timeout-most", "100ms")], &lan(66.7, 71.4)),
        row(&[("timeout-least", "25ms"), ("timeout-most", "50ms")], &lan(43.0, 47.9)),
        row(&[("timeout-least", "12ms"), ("timeout-most", "24ms")], &lan(30.1, 34.7)),
    ],
    run: measure_lan,
};

/// Elections that take longer are given up. The paper's longest, with a range of timeouts, took 8 s.
const LAN_MOST: Duration = secs(12);

fn measure_lan(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (servers, timeouts) = (trial.settings.integer("servers"), range(trial.settings, "timeout")?);
    let [write, delay, tick] = ["write", "delay", "tick"].map(|name| trial.settings.duration(name));
    let are_equal = trial.settings.word("logs") == "equal";
    Ok(figures(&trial.collect(|run, stream| {
        // n1 was the leader of term 1. All nodes received its last heartbeat at time zero.
        let crash = stream.duration(Duration::ZERO, timeouts[0] / 2);
        let group = group(trial.seed_of(run), (servers, 1), Delay::Constant(delay), timeouts);
        let mut group = group.tick(tick).slow_disk(write, disk_writes, |raft, input| {
            u32::from(matches!(input, Input::Receive { message, .. } if message.term() > raft.term()))
        });
        group.start_from(&|node| log(if are_equal { 1 } else { servers + 1 - node.0 }), &mut ());
        let follows = |raft: &Raft| raft.role() == Role::Follower && raft.leader().is_some();
        group.run_until(LAN_MOST, &mut (), &|group| group.machines().any(follows));
        (group.now().saturating_sub(crash), is_past(&group, 2))
    })))
}

/// The writes of LogCabin, which the paper measured. It writes a newer term before it handles the
/// message, then its vote, and after an entry the end of its log.
fn disk_writes(write: &Write) -> u32 {
    match write {
        Write::Vote { vote: None, .. } => 0,
        Write::Append(_) => 2,
        _ => 1,
    }
}

/// The log of a follower of term 1 with this number of entries.
fn log(entries: u64) -> Vec<Write> {
    let entry = |index| Entry { term: Term(1), index: Index(index), payload: Payload::Noop };
    let vote = Write::Vote { term: Term(1), vote: Some(NodeId(1)) };
    vec![vote, Write::Append((1..=entries).map(entry).collect())]
}

const REPLICATION: &str = "Ongaro and Ousterhout 2014, section 5.3";
const CLOSE: Tolerance = Tolerance::Relative(0.01);

pub(super) const STEADY: Experiment = Experiment {
    name: "raft-steady-state",
    sentence: "The messages and delays of a stream of commands at a stable leader. The lean driver runs it.",
    parameters: parameters![
        log_measure::SERVERS,
        log_measure::COMMANDS,
        /// The time between commands, in message delays.
        number("spacing", 0.5, 0.001..=10.0),
    ],
    runs: 1,
    rows: &[row(
        &[("servers", "*"), ("commands", "*")],
        &[
            Expected::of("appends and answers a command", log_measure::round_trip, CLOSE, REPLICATION),
            Expected::is("delays until the leader commits", 2.0, CLOSE, REPLICATION),
        ],
    )],
    run: |trial| {
        let cost = SteadyState::measure::<Raft>(trial)?;
        Ok(vec![
            cost.messages("appends and answers a command", log_measure::carries_command),
            cost.messages("notices of a commit a command", |kind| kind == "committed"),
            cost.messages("heartbeats and answers a command", |kind| matches!(kind, "heartbeat" | "alive")),
            cost.delays.mean_as("delays until the leader commits"),
            Measured::exact("commands committed", cost.delays.len() as f64),
        ])
    },
};
