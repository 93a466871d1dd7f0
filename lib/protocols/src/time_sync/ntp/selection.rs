//! Selection of servers: intersection, clustering and combining (RFC 5905, section 11.2; Marzullo
//! 1984).
//!
//! Each server claims an interval that contains the true time. The intervals of correct servers
//! have a point in common; those of wrong ones need not. The largest set with a common point is
//! considered correct if it is a majority: the *truechimers*. Clustering removes the servers that
//! differ most from the others, as long as that reduces the error, and the offsets of the rest are
//! averaged.

use alloc::vec::Vec;

use synod_machine::NodeId;

use crate::quorum::majority;

/// A server that could be followed. All times are in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Candidate {
    /// The server.
    pub node: NodeId,
    /// Its stratum.
    pub stratum: u8,
    /// How far it is ahead of this node's clock.
    pub offset: f64,
    /// The root distance: if the server is correct the true time is within `offset ± distance`.
    pub distance: f64,
    /// The jitter of its samples.
    pub jitter: f64,
}

/// The interval that the highest number of intervals have in common, and their number (Marzullo
/// 1984). If there are several, the first.
pub fn marzullo(intervals: &[(f64, f64)]) -> Option<(f64, f64, usize)> {
    let mut edges: Vec<(f64, i32)> = Vec::new();
    for (low, high) in intervals {
        edges.push((*low, -1));
        edges.push((*high, 1));
    }
    // Lower ends first, so that intervals that touch have this point in common.
    edges.sort_by(|one, other| one.0.total_cmp(&other.0).then(one.1.cmp(&other.1)));
    let (mut count, mut best) = (0, None::<(f64, f64, i32)>);
    for (index, (edge, kind)) in edges.iter().enumerate() {
        count -= kind;
        if *kind == -1 && best.is_none_or(|(_, _, most)| count > most) {
            best = Some((*edge, edges[index + 1].0, count));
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
/// the appendix's, low before high, but also accepts intervals that touch in one point.
pub fn intersection(candidates: &[Candidate]) -> Option<Intersection> {
    let edges = edges(candidates);
    let count = candidates.len();
    for falsetickers in (0..count).take_while(|allowed| 2 * allowed < count) {
        let Some((low, high, outside)) = shared(&edges, count - falsetickers) else { continue };
        if outside <= falsetickers && low <= high {
            return Some(Intersection { low, high, falsetickers });
        }
    }
    None
}

/// The range of the true time if more than half of the candidates are correct: from the lowest to
/// the highest point that is in as many intervals. The intersection can be narrower and exclude the
/// true time, because a slightly wrong server can agree with some correct ones.
pub fn correctness(candidates: &[Candidate]) -> Option<(f64, f64)> {
    shared(&edges(candidates), majority(candidates.len())).map(|(low, high, _)| (low, high))
}

/// The ends of all intervals (-1: low, 1: high) and their midpoints (0), in order.
fn edges(candidates: &[Candidate]) -> Vec<(f64, i32)> {
    let mut edges: Vec<(f64, i32)> = Vec::new();
    for Candidate { offset, distance, .. } in candidates {
        edges.extend([(offset - distance, -1), (*offset, 0), (offset + distance, 1)]);
    }
    edges.sort_by(|one, other| one.0.total_cmp(&other.0).then(one.1.cmp(&other.1)));
    edges
}

/// The lowest and the highest point that are in `wanted` intervals, and the number of midpoints
/// outside.
fn shared(edges: &[(f64, i32)], wanted: usize) -> Option<(f64, f64, usize)> {
    let reach = |edges: &mut dyn Iterator<Item = (f64, i32)>| {
        let (mut inside, mut outside) = (0, 0);
        for (edge, kind) in edges {
            inside -= kind;
            if inside >= wanted as i32 {
                return Some((edge, outside));
            }
            outside += usize::from(kind == 0);
        }
        None
    };
    let (low, below) = reach(&mut edges.iter().copied())?;
    let (high, above) = reach(&mut edges.iter().rev().map(|(edge, kind)| (*edge, -kind)))?;
    Some((low, high, below + above))
}

/// The truechimers: the candidates with their midpoint in the intersection, the best first: by
/// stratum, then by distance.
pub fn truechimers(candidates: &[Candidate], distance_max: f64) -> Vec<Candidate> {
    let Some(Intersection { low, high, .. }) = intersection(candidates) else { return Vec::new() };
    best_first(
        candidates.iter().filter(|c| (low..=high).contains(&c.offset)).copied().collect(),
        distance_max,
    )
}

/// As [`truechimers`], but a candidate only needs a point in the range of [`correctness`]. The RFC's
/// rule rejects a correct but distant server beside a near one, whose interval is much narrower.
pub fn overlapping(candidates: &[Candidate], distance_max: f64) -> Vec<Candidate> {
    let Some((low, high)) = correctness(candidates) else { return Vec::new() };
    let overlaps = |c: &&Candidate| c.offset - c.distance <= high && c.offset + c.distance >= low;
    best_first(candidates.iter().filter(overlaps).copied().collect(), distance_max)
}

fn best_first(mut chimers: Vec<Candidate>, distance_max: f64) -> Vec<Candidate> {
    let metric = |c: &Candidate| distance_max * f64::from(c.stratum) + c.distance;
    chimers.sort_by(|one, other| metric(one).total_cmp(&metric(other)));
    chimers
}

/// Removes the candidates that differ most from the others, while this reduces the error. Ends when
/// the highest selection jitter is below the lowest jitter of a server's own samples, or when
/// `survivors_min` are left. Keeps the order.
pub fn cluster(mut survivors: Vec<Candidate>, survivors_min: usize) -> Vec<Candidate> {
    while survivors.len() > survivors_min.max(1) {
        let selection_jitter = |c: &Candidate| {
            let squares: f64 =
                survivors.iter().map(|other| (c.offset - other.offset) * (c.offset - other.offset)).sum();
            libm::sqrt(squares / (survivors.len() - 1) as f64)
        };
        let smallest = survivors.iter().map(|c| c.jitter).fold(f64::INFINITY, f64::min);
        let jitters: Vec<f64> = survivors.iter().map(selection_jitter).collect();
        let worst = (0..jitters.len()).max_by(|one, other| jitters[*one].total_cmp(&jitters[*other]));
        match worst {
            Some(worst) if jitters[worst] >= smallest => drop(survivors.remove(worst)),
            _ => break,
        }
    }
    survivors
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
    let (mut weights, mut offsets, mut squares) = (0.0, 0.0, 0.0);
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
