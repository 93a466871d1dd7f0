//! Selection of servers: intersection, clustering and combining (RFC 5905, section 11.2; Marzullo
//! 1984).
//!
//! Each server claims an interval that contains the true time. The intervals of correct servers
//! have a point in common; those of wrong ones need not. The largest set with a common point is
//! considered correct if it is a majority: the *truechimers*. The others are *falsetickers*.
//! Clustering removes the servers that differ most from the others, as long as that reduces the
//! error, and the offsets of the rest, the *survivors*, are averaged.
//!
//! The RFC's steps are `intersection`, `truechimers`, `cluster` and `combine`. `correctness` and
//! `overlapping` are a more tolerant alternative to the first two. `marzullo` is the earlier
//! algorithm, which ignores the midpoints of the intervals; the other functions do not use it.

use alloc::vec::Vec;

use synod_machine::NodeId;

use crate::quorum::majority;

/// A server that could be followed. All times are in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Candidate {
    /// The server.
    pub node: NodeId,
    /// 1 if the server has a reference clock, otherwise one more than that of the node it follows.
    pub stratum: u8,
    /// How far it is ahead of this node's clock.
    pub offset: f64,
    /// The root distance: if the server is correct the true time is within `offset ± distance`.
    pub distance: f64,
    /// The jitter of its samples.
    pub jitter: f64,
}

/// An end or the midpoint of an interval.
#[derive(Clone, Copy)]
struct Edge {
    at: f64,
    kind: EdgeKind,
}

/// Lower ends sort first, so that intervals that touch have this point in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EdgeKind {
    Low,
    Middle,
    High,
}

fn sort(edges: &mut [Edge]) {
    edges.sort_by(|one, other| one.at.total_cmp(&other.at).then(one.kind.cmp(&other.kind)));
}

/// The interval that the highest number of intervals have in common (Marzullo 1984), as
/// `(low, high, number)`. If there are several, it is the first.
pub fn marzullo(intervals: &[(f64, f64)]) -> Option<(f64, f64, usize)> {
    let mut edges = Vec::new();
    for (low, high) in intervals {
        edges.push(Edge { at: *low, kind: EdgeKind::Low });
        edges.push(Edge { at: *high, kind: EdgeKind::High });
    }
    sort(&mut edges);

    let mut count: i32 = 0;
    let mut best = None;
    for (index, edge) in edges.iter().enumerate() {
        if edge.kind == EdgeKind::High {
            count -= 1;
            continue;
        }
        count += 1;
        if best.is_none_or(|(_, _, most)| count > most) {
            best = Some((edge.at, edges[index + 1].at, count));
        }
    }
    best.map(|(low, high, count)| (low, high, count.unsigned_abs() as usize))
}

/// The interval in which the truechimers agree.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Intersection {
    /// The lower end, in seconds.
    pub low: f64,
    /// The upper end, in seconds.
    pub high: f64,
    /// How many candidates may be wrong: less than half. The true time is in the interval if no
    /// more are.
    pub falsetickers: usize,
}

/// The intersection algorithm. It finds the range from the lowest to the highest point that all but
/// the falsetickers have in common, with no more midpoints outside than there are falsetickers.
/// `None` without a majority. It allows as few falsetickers as possible. The test for success is
/// that of the RFC's appendix, low before high, but also accepts intervals that touch in one point.
pub fn intersection(candidates: &[Candidate]) -> Option<Intersection> {
    let edges = edges(candidates);
    let count = candidates.len();
    for falsetickers in (0..count).take_while(|allowed| 2 * allowed < count) {
        let Some(Shared { low, high, outside }) = shared(&edges, count - falsetickers) else { continue };
        if outside <= falsetickers && low <= high {
            return Some(Intersection { low, high, falsetickers });
        }
    }
    None
}

/// The range of the true time if more than half of the candidates are correct: from the lowest to
/// the highest point that is in a majority of the intervals. The intersection can be narrower and
/// exclude the true time, because a slightly wrong server can agree with some correct ones.
pub fn correctness(candidates: &[Candidate]) -> Option<(f64, f64)> {
    let Shared { low, high, .. } = shared(&edges(candidates), majority(candidates.len()))?;
    Some((low, high))
}

/// The ends of all intervals and their midpoints, in order.
fn edges(candidates: &[Candidate]) -> Vec<Edge> {
    let mut edges = Vec::new();
    for Candidate { offset, distance, .. } in candidates {
        edges.push(Edge { at: offset - distance, kind: EdgeKind::Low });
        edges.push(Edge { at: *offset, kind: EdgeKind::Middle });
        edges.push(Edge { at: offset + distance, kind: EdgeKind::High });
    }
    sort(&mut edges);
    edges
}

/// The lowest and the highest point that are in enough intervals, and the number of midpoints
/// outside.
struct Shared {
    low: f64,
    high: f64,
    outside: usize,
}

fn shared(edges: &[Edge], wanted: usize) -> Option<Shared> {
    let (low, below) = sweep(edges.iter(), EdgeKind::Low, wanted)?;
    let (high, above) = sweep(edges.iter().rev(), EdgeKind::High, wanted)?;
    Some(Shared { low, high, outside: below + above })
}

/// Walks along the edges until it is in `wanted` intervals, each of which it enters at its edge of
/// the kind `entry`. Returns that point, and the number of midpoints that it has passed.
fn sweep<'a>(edges: impl Iterator<Item = &'a Edge>, entry: EdgeKind, wanted: usize) -> Option<(f64, usize)> {
    let mut inside = 0;
    let mut midpoints = 0;
    for edge in edges {
        if edge.kind == EdgeKind::Middle {
            midpoints += 1;
        } else if edge.kind == entry {
            inside += 1;
        } else {
            inside -= 1;
        }
        if inside >= wanted as i32 {
            return Some((edge.at, midpoints));
        }
    }
    None
}

/// The truechimers: the candidates with their midpoint in the intersection, the best first: by
/// stratum, then by distance.
pub fn truechimers(candidates: &[Candidate], distance_max: f64) -> Vec<Candidate> {
    let Some(Intersection { low, high, .. }) = intersection(candidates) else { return Vec::new() };
    let is_inside = |server: &&Candidate| (low..=high).contains(&server.offset);
    best_first(candidates.iter().filter(is_inside).copied().collect(), distance_max)
}

/// As [`truechimers`], but a candidate only needs a point in the range of [`correctness`]. The RFC's
/// rule rejects a correct but distant server beside a near one, whose interval is much narrower.
pub fn overlapping(candidates: &[Candidate], distance_max: f64) -> Vec<Candidate> {
    let Some((low, high)) = correctness(candidates) else { return Vec::new() };
    let overlaps = |server: &&Candidate| {
        server.offset - server.distance <= high && server.offset + server.distance >= low
    };
    best_first(candidates.iter().filter(overlaps).copied().collect(), distance_max)
}

/// Sorts by stratum, then by distance. As in the RFC, one stratum weighs as much as `distance_max`,
/// the limit on a candidate's distance in seconds.
fn best_first(mut chimers: Vec<Candidate>, distance_max: f64) -> Vec<Candidate> {
    let metric = |server: &Candidate| distance_max * f64::from(server.stratum) + server.distance;
    chimers.sort_by(|one, other| metric(one).total_cmp(&metric(other)));
    chimers
}

/// Removes the candidates that differ most from the others, while this reduces the error. Ends when
/// the highest selection jitter is below the lowest jitter of a server's own samples, or when
/// `survivors_min` are left. Keeps the order.
pub fn cluster(mut survivors: Vec<Candidate>, survivors_min: usize) -> Vec<Candidate> {
    while survivors.len() > survivors_min.max(1) {
        let smallest = survivors.iter().map(|server| server.jitter).fold(f64::INFINITY, f64::min);
        let jitters = survivors.iter().map(|server| selection_jitter(server, &survivors));
        let worst = jitters.enumerate().max_by(|(_, one), (_, other)| one.total_cmp(other));
        match worst {
            Some((index, jitter)) if jitter >= smallest => {
                survivors.remove(index);
            }
            _ => break,
        }
    }
    survivors
}

/// How much a server's offset differs from those of the other survivors, as a root mean square.
fn selection_jitter(server: &Candidate, survivors: &[Candidate]) -> f64 {
    let differences = survivors.iter().map(|other| server.offset - other.offset);
    let squares: f64 = differences.map(|difference| difference * difference).sum();
    libm::sqrt(squares / (survivors.len() - 1) as f64)
}

/// The combined offset of the survivors.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Combined {
    /// The mean of their offsets, weighted by the inverse of their distances, in seconds.
    pub offset: f64,
    /// How much they differ from the followed server, in seconds.
    pub jitter: f64,
}

/// Averages the survivors, which include `followed`.
pub fn combine(survivors: &[Candidate], followed: &Candidate) -> Combined {
    let mut weights = 0.0;
    let mut offsets = 0.0;
    let mut squares = 0.0;
    for survivor in survivors {
        let weight = 1.0 / survivor.distance.max(1e-9);
        weights += weight;
        offsets += survivor.offset * weight;
        squares += (survivor.offset - followed.offset) * (survivor.offset - followed.offset) * weight;
    }
    if weights <= 0.0 {
        return Combined { offset: followed.offset, jitter: 0.0 };
    }
    Combined { offset: offsets / weights, jitter: libm::sqrt(squares / weights) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn candidate(node: u64, low: f64, high: f64) -> Candidate {
        let (offset, distance) = (f64::midpoint(low, high), (high - low) / 2.0);
        Candidate { node: NodeId(node), stratum: 1, offset, distance, jitter: 0.001 }
    }

    #[test]
    fn marzullos_example() {
        assert_eq!(marzullo(&[(8.0, 12.0), (11.0, 13.0), (14.0, 15.0)]), Some((11.0, 12.0, 2)));
        assert_eq!(marzullo(&[(8.0, 12.0), (11.0, 13.0), (10.0, 12.0)]), Some((11.0, 12.0, 3)));
        assert_eq!(marzullo(&[]), None);
    }

    #[test]
    fn one_falseticker_of_four_is_thrown_out() {
        let servers = [
            candidate(1, -1.0, 1.0),
            candidate(2, -0.8, 1.1),
            candidate(3, -0.95, 1.1),
            candidate(4, 9.0, 11.0),
        ];
        let chimers: Vec<u64> = truechimers(&servers, 1.0).iter().map(|c| c.node.0).collect();
        assert_eq!(chimers, [2, 1, 3]);
        assert!(truechimers(&[servers[0], servers[3]], 1.0).is_empty(), "two against each other");
        assert!(truechimers(&[], 1.0).is_empty());
    }

    #[test]
    fn clustering_drops_the_outlier_and_stops() {
        let mut servers: Vec<Candidate> =
            [0.0, 0.001, -0.001, 0.0005, 0.4].map(|offset| candidate(1, offset - 1.0, offset + 1.0)).to_vec();
        let left = cluster(servers.clone(), 3);
        assert!(left.iter().all(|c| c.offset < 0.1), "{left:?}");
        servers.truncate(2);
        assert_eq!(cluster(servers.clone(), 3), servers);
    }

    proptest! {
        /// If no more candidates are wrong than the intersection allows for, it contains the true
        /// time. If more than half are correct, the range of `correctness` always does. The largest
        /// set that agrees is at least as large as the set of correct ones.
        #[test]
        fn the_truth_is_where_the_right_agree(
            right in prop::collection::vec((-1.0..1.0_f64, 0.0..1.0_f64), 1..8),
            wrong in prop::collection::vec((-50.0..50.0_f64, 0.01..5.0_f64), 0..7),
        ) {
            let mut all: Vec<Candidate> = Vec::new();
            for (offset, more) in &right {
                all.push(candidate(1, offset - offset.abs() - more, offset + offset.abs() + more));
            }
            for (offset, distance) in wrong.iter().take(right.len() - 1) {
                all.push(candidate(2, offset - distance, offset + distance));
            }
            let falsetickers = all.len() - right.len();
            if let Some(found) = intersection(&all).filter(|found| found.falsetickers >= falsetickers) {
                prop_assert!(found.low <= 1e-9 && found.high >= -1e-9, "{:?} of {:?}", found, all);
            }
            let (low, high) = correctness(&all).expect("the right agree, and are more than half");
            prop_assert!(low <= 1e-9 && high >= -1e-9, "{:?} of {:?}", (low, high), all);
            let (low, high, count) = marzullo(&all.iter().map(|c| (c.offset - c.distance, c.offset + c.distance)).collect::<Vec<_>>()).expect("not empty");
            prop_assert!(count >= right.len() && low <= high);
        }
    }
}
