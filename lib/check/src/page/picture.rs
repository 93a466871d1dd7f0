//! The layout of a history.
//!
//! Every end of an operation has a rank, its position in the order of events. Each rank is placed
//! to the right of the previous one, far enough for the text of the bar that ends there. So bars
//! overlap in the picture if and only if the operations did. Clients that follow one another, such
//! as processes that replace crashed ones, share a lane.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::format::{End, Ending, Log, Operation};
use crate::history::Client;
use crate::judge::{Answer, describe, named};

/// A history, laid out. Positions are in pixels from the left.
#[derive(Clone, Debug)]
pub struct Picture {
    /// The picture's title.
    pub title: String,
    /// The verdict, in lines.
    pub verdict: String,
    /// The lanes, from top to bottom.
    pub lanes: Vec<Lane>,
    /// The bars, one for each operation of the log, in the order of invocation.
    pub bars: Vec<Bar>,
    /// Disturbances of the system.
    pub bands: Vec<Band>,
    /// The problems that break a model, the earliest first.
    pub problems: Vec<Problem>,
    /// The bars that are impossible already, taken together.
    pub core: Vec<usize>,
    /// For each part of the object, the bars in the order in which they take effect.
    pub orders: Vec<Vec<usize>>,
    /// The prefix of an operation's number in the verdict: `#7`, `T7`.
    pub mark: &'static str,
    /// The width.
    pub width: f64,
}

/// An operation that breaks a model.
#[derive(Clone, Debug)]
pub struct Problem {
    /// Its bar.
    pub bar: usize,
    /// The problem, as a clause.
    pub why: String,
}

/// A row of bars that do not overlap.
#[derive(Clone, Debug)]
pub struct Lane {
    /// The clients whose operations are in it.
    pub clients: Vec<String>,
}

/// An operation.
#[derive(Clone, Debug)]
pub struct Bar {
    /// The index of its lane.
    pub lane: usize,
    /// The name of its client.
    pub client: String,
    /// The position of its invocation.
    pub from: f64,
    /// The position of its end; for an open operation, the end of its text.
    pub to: f64,
    /// Its input and output.
    pub label: String,
    /// How it ended.
    pub kind: Kind,
    /// Where it takes effect, if that is known.
    pub point: Option<f64>,
    /// The line of the file where it begins.
    pub line: u64,
    /// When it was invoked, if that is known.
    pub invoked: Option<Duration>,
    /// How long it took, if that is known.
    pub took: Option<Duration>,
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It returned.
    Returned,
    /// It did not happen.
    Failed,
    /// The outcome is not known.
    Open,
}

/// A time in which something was done to the system.
#[derive(Clone, Debug)]
pub struct Band {
    /// Where it begins.
    pub from: f64,
    /// Where it ends.
    pub to: f64,
    /// The description.
    pub what: String,
}

/// Least distance between two events.
const GAP: f64 = 10.0;
/// Least distance between two bars of a lane.
const LANE_GAP: f64 = 8.0;
/// Width of a character of a label, and the padding at its sides.
pub(super) const CHARACTER_WIDTH: f64 = 7.25;
const PADDING: f64 = 14.0;
/// Longest label, in characters; the rest is shown on demand.
const LABEL_CHARACTERS_MAX: usize = 28;
/// Up to this many clients each has a lane of its own.
const OWN_LANES_MAX: usize = 12;

impl Picture {
    /// Lays a log out, with its verdict.
    pub fn new(log: &Log, answer: &Answer, title: &str, verdict: &str) -> Self {
        let lane_of = lanes(log);
        let labels: Vec<String> =
            log.operations.iter().map(|operation| describe(operation, answer.keying)).collect();
        let layout = Layout::new(log, &labels, &lane_of);
        let end = layout.positions.last().copied().unwrap_or_default() + GAP;
        let width = layout.lane_ends.iter().fold(end, |width, lane_end| width.max(*lane_end + GAP));
        let points = points(log, answer, &layout);
        let mut lanes = vec![Lane { clients: Vec::new() }; layout.lane_ends.len()];
        for (&client, &lane) in &lane_of {
            lanes[lane].clients.push(log.client_name(client));
        }
        let bars = log.operations.iter().zip(labels).enumerate().map(|(index, (operation, label))| {
            let (kind, ended) = match &operation.ending {
                Ending::Returned { at, .. } => (Kind::Returned, Some(*at)),
                Ending::Failed { at, .. } => (Kind::Failed, Some(*at)),
                Ending::Unknown { .. } => (Kind::Open, None),
            };
            Bar {
                lane: lane_of[&operation.client],
                client: log.client_name(operation.client),
                from: layout.from[index],
                to: layout.to[index],
                label,
                kind,
                point: points[index],
                line: operation.place.line,
                invoked: log.is_timed.then_some(operation.invoked),
                took: ended.filter(|_| log.is_timed).map(|at| at.saturating_sub(operation.invoked)),
            }
        });
        Self {
            title: title.to_owned(),
            verdict: verdict.to_owned(),
            lanes,
            bars: bars.collect(),
            bands: bands(log, &layout, width),
            problems: problems(answer),
            core: core(answer),
            mark: answer.mark(),
            orders: answer.orders.clone(),
            width,
        }
    }
}

/// The operations that break models, each once.
fn problems(answer: &Answer) -> Vec<Problem> {
    let mut problems: Vec<Problem> = Vec::new();
    for explained in &answer.findings {
        let Some(breach) = explained.judgement.breach() else { continue };
        let Some(bar) = breach.witness.first().map(|operation| operation.id.0 as usize) else { continue };
        if problems.iter().any(|problem| problem.bar == bar) {
            continue;
        }
        let why = match explained.core {
            Some(_) => "it cannot be placed anywhere between its invocation and its return".to_owned(),
            None => format!("{} is broken: {}", explained.judgement.model.title(), named(answer, breach)),
        };
        problems.push(Problem { bar, why });
    }
    problems
}

/// The operations that are impossible together, in the order of invocation.
fn core(answer: &Answer) -> Vec<usize> {
    let mut all = BTreeSet::new();
    for explained in &answer.findings {
        match (&explained.core, explained.judgement.breach()) {
            (Some(core), _) => all.extend(core.operations.iter().copied()),
            (None, Some(breach)) => {
                all.extend(breach.witness.iter().map(|operation| operation.id.0 as usize))
            }
            (None, None) => {}
        }
    }
    all.into_iter().collect()
}

/// The lane of each client: its own, or, where there are many, one whose clients were gone before.
fn lanes(log: &Log) -> BTreeMap<Client, usize> {
    let mut last_seen: BTreeMap<Client, usize> = BTreeMap::new();
    for (rank, end) in log.ends().enumerate() {
        last_seen.insert(log.operations[end.operation].client, rank);
    }
    if last_seen.len() <= OWN_LANES_MAX {
        return last_seen.into_keys().zip(0..).collect();
    }
    let mut lane_of = BTreeMap::new();
    let mut lane_ends: Vec<usize> = Vec::new();
    for (rank, end) in log.ends().enumerate() {
        let client = log.operations[end.operation].client;
        if lane_of.contains_key(&client) {
            continue;
        }
        let free = lane_ends.iter().position(|last| *last < rank);
        let lane = free.unwrap_or_else(|| {
            lane_ends.push(0);
            lane_ends.len() - 1
        });
        lane_ends[lane] = last_seen[&client];
        lane_of.insert(client, lane);
    }
    lane_of
}

/// The positions of the ends of operations.
struct Layout {
    /// The position of each rank.
    positions: Vec<f64>,
    /// The start of each operation's bar.
    from: Vec<f64>,
    to: Vec<f64>,
    /// By lane, where its last bar ends.
    lane_ends: Vec<f64>,
}

impl Layout {
    fn new(log: &Log, labels: &[String], lane_of: &BTreeMap<Client, usize>) -> Self {
        let (mut from, mut to) = (vec![0.0; labels.len()], vec![0.0; labels.len()]);
        let mut lane_ends = vec![0.0; lane_of.values().max().map_or(0, |last| last + 1)];
        let mut positions: Vec<f64> = Vec::with_capacity(labels.len() * 2);
        for End { operation: index, is_invocation, .. } in log.ends() {
            let operation = &log.operations[index];
            let lane_end = &mut lane_ends[lane_of[&operation.client]];
            let width =
                labels[index].chars().count().min(LABEL_CHARACTERS_MAX) as f64 * CHARACTER_WIDTH + PADDING;
            let mut at = positions.last().unwrap_or(&0.0) + GAP;
            if is_invocation {
                at = at.max(*lane_end + LANE_GAP);
                from[index] = at;
                if is_open(operation) {
                    (to[index], *lane_end) = (at + width, at + width);
                }
            } else if !is_open(operation) {
                at = at.max(from[index] + width);
                (to[index], *lane_end) = (at, at);
            }
            positions.push(at);
        }
        Self { positions, from, to, lane_ends }
    }
}

fn is_open(operation: &Operation) -> bool {
    matches!(operation.ending, Ending::Unknown { .. })
}

/// Where each operation takes effect. Within an order it is the middle between the earliest point
/// that the previous operation allows and the latest one that the next operation allows.
fn points(log: &Log, answer: &Answer, layout: &Layout) -> Vec<Option<f64>> {
    let mut points = vec![None; log.operations.len()];
    for order in &answer.orders {
        let mut earliest = 0.0;
        let not_earlier = |&index: &usize| {
            earliest = f64::max(earliest, layout.from[index]);
            earliest
        };
        let first: Vec<f64> = order.iter().map(not_earlier).collect();
        let mut latest = f64::MAX;
        for (place, &index) in order.iter().enumerate().rev() {
            let is_open = is_open(&log.operations[index]);
            // An operation without an end takes effect as late as possible.
            let own_end = if is_open { f64::max(first[place], layout.to[index]) } else { layout.to[index] };
            latest = f64::min(latest, own_end);
            points[index] = Some(f64::midpoint(first[place], f64::max(first[place], latest)));
        }
    }
    points
}

fn bands(log: &Log, layout: &Layout, width: f64) -> Vec<Band> {
    let times: Vec<Duration> = log.ends().map(|end| end.at).collect();
    let at = |time: Duration| {
        let rank = times.partition_point(|at| *at < time);
        layout.positions.get(rank).copied().unwrap_or(width)
    };
    let place = |fault: &crate::format::Disturbance| {
        let from = at(fault.from);
        let to = fault.to.map_or(width, at);
        Band { from, to: f64::max(to, from + GAP / 2.0), what: fault.what.clone() }
    };
    log.faults.iter().map(place).collect()
}
