//! Short cycles as witnesses, and their classes.
//!
//! # How it works
//! A cycle lies within one strongly connected component, and these are small in a history with few
//! anomalies. A cycle of each class contains an edge of one kind, and otherwise edges of certain
//! kinds. So a breadth-first search runs from each edge of the first kind back to its start, over
//! edges of the other kinds. The shortest cycle of each class is kept: first from the data alone,
//! then with session order, then with real time.
//!
//! # Costs
//! Each search visits the component once. The total number of edges visited is bounded; when the
//! bound or the time limit is reached, the witnesses found so far are reported. Whether there is a
//! cycle at all has been decided before, in linear time, and [`any`] finds one in linear time too.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use super::anomaly::{Anomaly, Dependency, Order};
use super::facts::NONE;
use super::graph::{Edge, Graph, Kinds, Label, Points, View};
use super::history::{History, Stored, values_written};
use crate::linearizability::{Deadline, TimeLimit};
use crate::model::Model;

/// Edges visited in all searches of one [`Allowance`] together.
const VISITS_MAX: usize = 20_000_000;

/// The work that may go into making an explanation better. No verdict depends on it.
pub(super) struct Allowance<'a> {
    visits: Cell<usize>,
    deadline: Deadline<'a>,
}

impl<'a> Allowance<'a> {
    pub fn new(time: Option<TimeLimit<'a>>) -> Self {
        Self { visits: Cell::new(0), deadline: Deadline::new(time) }
    }

    /// Counts some visits, and returns whether the work may go on.
    pub fn allows(&self, visits: usize) -> bool {
        self.visits.set(self.visits.get() + visits);
        self.visits.get() <= VISITS_MAX && self.deadline.allows(visits)
    }
}

/// A cycle: each transaction, and how and by which key it is before the next.
pub(super) type Cycle = Vec<(u32, Dependency, u32)>;

/// The name of a cycle, and the weakest model that forbids it.
pub(super) type Class = (Anomaly, Order, Model);

/// The shortest cycle found under each name.
pub(super) fn find(history: &History, graph: &Graph, time: Option<TimeLimit<'_>>) -> BTreeMap<Class, Cycle> {
    let (mut search, allowance) = (Search::new(graph), Allowance::new(time));
    let mut found: BTreeMap<Class, Cycle> = BTreeMap::new();
    let (ww, wr, rw) = (Kinds::WRITES, Kinds::READS, Kinds::ANTI);
    let mut orders = Kinds::NO_ORDER;
    for order in [None, Some(Kinds::PROCESS), Some(Kinds::REAL_TIME)] {
        orders = order.map_or(orders, |order| orders.and(order));
        let patterns = [
            (ww, ww, Points::One),
            (wr, ww.and(wr), Points::One),
            (rw, ww.and(wr), Points::One),
            (rw, Kinds::DATA, Points::Two),
            (rw, Kinds::DATA, Points::One),
        ];
        for (first, rest, points) in patterns {
            let view = View { graph, kinds: rest.and(orders), points };
            for (from, edge) in leading(graph, first) {
                if !search.may_go_on(&allowance) {
                    return found;
                }
                let Some(cycle) = search.cycle(&view, from, edge) else { continue };
                let class = classify(history, &cycle);
                let known = found.entry(class).or_default();
                if known.is_empty() || cycle.len() < known.len() {
                    *known = cycle;
                }
            }
        }
    }
    keep_weakest_order(&mut found);
    found
}

/// Any cycle of a view, for when the search for short ones reached its bound.
pub(super) fn any(view: &View<'_>) -> Option<Cycle> {
    let components = view.component_numbers();
    let (from, edge) = leading(view.graph, view.kinds).find(|&(from, edge)| {
        let (begin, end) = way_back(view, from, edge);
        components[begin as usize] == components[end as usize]
    })?;
    Search::new(view.graph).cycle(view, from, edge)
}

/// The points at which a path has to begin and end to form a cycle with this edge.
fn way_back(view: &View<'_>, from: u32, edge: Edge) -> (u32, u32) {
    let is_anti = edge.label.dependency() == Some(Dependency::ReadWrite);
    match view.points {
        Points::One => (edge.to, from),
        Points::Two => (2 * edge.to + u32::from(is_anti), 2 * from + u32::from(!is_anti)),
    }
}

/// Drops cycles that need an order if the same anomaly also shows without it.
fn keep_weakest_order(found: &mut BTreeMap<Class, Cycle>) {
    let classes: Vec<Class> = found.keys().copied().collect();
    found.retain(|(anomaly, order, _), _| {
        !classes.iter().any(|(other, weaker, _)| other == anomaly && weaker < order)
    });
}

/// The edges of these kinds that leave transactions.
fn leading(graph: &Graph, kinds: Kinds) -> impl Iterator<Item = (u32, Edge)> {
    let edges =
        (0..graph.transactions).flat_map(|from| graph.edges_of(from).iter().map(move |edge| (from, *edge)));
    edges.filter(move |(_, edge)| kinds.has(edge.label) && edge.label.dependency().is_some())
}

/// Breadth-first searches over one graph.
pub(super) struct Search<'a> {
    graph: &'a Graph,
    /// By point: in which round it was reached, in how many steps, from where, by which edge.
    reached: Vec<(u32, u32)>,
    parents: Vec<(u32, Label)>,
    round: u32,
    queue: VecDeque<u32>,
    /// The edges that were visited since an allowance was last asked.
    visits: usize,
}

impl<'a> Search<'a> {
    pub fn new(graph: &'a Graph) -> Self {
        let points = 2 * graph.nodes() as usize;
        let parents = vec![(NONE, Label::onward()); points];
        Self { graph, reached: vec![(0, 0); points], parents, round: 0, queue: VecDeque::new(), visits: 0 }
    }

    /// Counts the searches so far against an allowance, and returns whether another may follow.
    pub fn may_go_on(&mut self, allowance: &Allowance<'_>) -> bool {
        allowance.allows(std::mem::take(&mut self.visits))
    }

    /// The shortest cycle that begins with this edge and goes on in the view.
    pub fn cycle(&mut self, view: &View<'_>, from: u32, edge: Edge) -> Option<Cycle> {
        edge.label.dependency()?;
        let (begin, end) = way_back(view, from, edge);
        self.round += 1;
        self.queue.clear();
        self.queue.push_back(begin);
        self.reached[begin as usize] = (self.round, 0);
        while let Some(point) = self.queue.pop_front() {
            if point == end {
                return Some(self.trace(view, (from, edge), begin, end));
            }
            for (to, label) in view.successors(point) {
                self.visits += 1;
                // An edge out of a junction continues the previous dependency.
                let is_step = label.dependency().is_some();
                let steps = self.reached[point as usize].1 + u32::from(is_step);
                if self.reached[to as usize].0 == self.round && self.reached[to as usize].1 <= steps {
                    continue;
                }
                self.reached[to as usize] = (self.round, steps);
                self.parents[to as usize] = (point, label);
                if is_step {
                    self.queue.push_back(to);
                } else {
                    self.queue.push_front(to);
                }
            }
        }
        None
    }

    fn trace(&self, view: &View<'_>, (from, edge): (u32, Edge), begin: u32, end: u32) -> Cycle {
        let mut steps = Vec::new();
        let mut point = end;
        while point != begin {
            let (parent, label) = self.parents[point as usize];
            steps.push((view.node(parent), label));
            point = parent;
        }
        steps.push((from, edge.label));
        let step =
            |(node, label): (u32, Label)| Some((self.graph.name(node), label.dependency()?, label.key()));
        steps.into_iter().rev().filter(|(node, _)| *node < self.graph.transactions).filter_map(step).collect()
    }
}

/// Names a cycle.
pub(super) fn classify(history: &History, cycle: &Cycle) -> Class {
    let has = |kind| cycle.iter().any(|(_, dependency, _)| *dependency == kind);
    let order = if has(Dependency::RealTime) {
        Order::RealTime
    } else if has(Dependency::Process) {
        Order::Process
    } else {
        Order::Data
    };
    let anti = cycle.iter().filter(|(_, dependency, _)| *dependency == Dependency::ReadWrite).count();
    let (anomaly, breaks) = match anti {
        0 => (acyclic_information(history, cycle), Model::ReadCommitted),
        1 => single(cycle),
        _ => several(history, cycle),
    };
    // A cycle that needs the session order breaks only models that respect sessions.
    let breaks = match (order, breaks) {
        (Order::Data, model) => model,
        (Order::RealTime, _) => Model::StrictSerializable,
        (Order::Process, Model::ReadCommitted | Model::ReadAtomic | Model::TransactionalCausal) => {
            Model::TransactionalCausal
        }
        (Order::Process, Model::SnapshotIsolation) => Model::StrongSessionSnapshotIsolation,
        (Order::Process, _) => Model::StrongSessionSerializable,
    };
    (anomaly, order, breaks)
}

fn acyclic_information(history: &History, cycle: &Cycle) -> Anomaly {
    let (_, _, key) = cycle[0];
    let writes = |transaction: u32| values_written(history.stored(transaction), key).next().is_some();
    let of_versions = |&(transaction, dependency, other): &(u32, Dependency, u32)| {
        dependency == Dependency::WriteRead && other == key && writes(transaction)
    };
    if cycle.iter().all(of_versions) {
        Anomaly::CyclicVersions
    } else if cycle.iter().any(|(_, dependency, _)| *dependency == Dependency::WriteRead) {
        Anomaly::G1c
    } else {
        Anomaly::G0
    }
}

fn single(cycle: &Cycle) -> (Anomaly, Model) {
    let begin = cycle.iter().position(|(_, dependency, _)| *dependency == Dependency::ReadWrite).unwrap_or(0);
    let steps: Vec<(Dependency, u32)> =
        cycle[begin..].iter().chain(&cycle[..begin]).map(|step| (step.1, step.2)).collect();
    let (_, key) = steps[0];
    if steps.len() == 2 && steps[1] == (Dependency::WriteWrite, key) {
        return (Anomaly::LostUpdate, Model::SnapshotIsolation);
    }
    // The cycle goes over later versions of the key and then back along reads: the reader had seen
    // the writer of a newer version.
    let back = steps[1..].iter().skip_while(|step| **step == (Dependency::WriteWrite, key));
    let seen: Vec<Dependency> = back.map(|(dependency, _)| *dependency).collect();
    let is_seen = |dependency: &Dependency| matches!(dependency, Dependency::WriteRead | Dependency::Process);
    if seen == [Dependency::WriteRead] {
        (Anomaly::FracturedRead, Model::ReadAtomic)
    } else if !seen.is_empty() && seen.iter().all(is_seen) {
        (Anomaly::GSingle, Model::TransactionalCausal)
    } else {
        (Anomaly::GSingle, Model::SnapshotIsolation)
    }
}

fn several(history: &History, cycle: &Cycle) -> (Anomaly, Model) {
    let anti = |index: usize| cycle[index % cycle.len()].1 == Dependency::ReadWrite;
    let in_a_row = (0..cycle.len()).any(|index| anti(index) && anti(index + 1));
    if cycle.len() == 2 && in_a_row && cycle[0].2 == cycle[1].2 {
        // Both read a version of one key and both replaced it. Whichever committed second, the
        // first update was lost.
        return (Anomaly::LostUpdate, Model::SnapshotIsolation);
    }
    if in_a_row {
        let anomaly = if cycle.len() == 2 { Anomaly::WriteSkew } else { Anomaly::G2Item };
        return (anomaly, Model::Serializable);
    }
    let anomaly = if is_long_fork(history, cycle) { Anomaly::LongFork } else { Anomaly::GNonadjacent };
    (anomaly, Model::SnapshotIsolation)
}

/// Whether two read-only transactions saw two writes of different transactions and keys in opposite
/// orders.
fn is_long_fork(history: &History, cycle: &Cycle) -> bool {
    let [one, two, three, four] = cycle.as_slice() else { return false };
    let is_fork = |[from_writer, from_reader, other_writer, other_reader]: [&(u32, Dependency, u32); 4]| {
        let is = |steps: [&(u32, Dependency, u32); 2], kind| steps.iter().all(|(_, found, _)| *found == kind);
        let only_reads = |reader: &(u32, Dependency, u32)| {
            let mut stored = history.stored(reader.0).iter();
            !stored.any(|operation| matches!(operation, Stored::Write { .. }))
        };
        is([from_writer, other_writer], Dependency::WriteRead)
            && is([from_reader, other_reader], Dependency::ReadWrite)
            // One reader saw the write that the other missed.
            && (from_writer.2, other_writer.2) == (other_reader.2, from_reader.2)
            && from_writer.2 != other_writer.2
            && only_reads(from_reader)
            && only_reads(other_reader)
    };
    is_fork([one, two, three, four]) || is_fork([two, three, four, one])
}
