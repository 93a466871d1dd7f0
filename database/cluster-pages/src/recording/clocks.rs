//! Puts the clocks of all parts on one time line. A *part* has the records of one call to a member,
//! on a clock of its own. Its *offset* is the time of this process at which that clock started. All
//! times are nanoseconds.
//!
//! # How it works
//! No message arrives before it has left, so each message bounds the difference between two clocks.
//! So does each response to this process. Shortest paths combine these into the tightest bound for
//! every pair (Floyd and Warshall). The distances from any one clock satisfy all bounds, and so do
//! the negated distances to it. Their mean does too, and lies in the middle of the possible
//! offsets, as the estimate of NTP does. The result is then moved towards the latest possible
//! offsets: the quickest of many responses bounds a clock far more tightly than the one request
//! does.
//!
//! For example, a message leaves part A at 50 by A's clock, and reaches part B at 20 by B's. So
//! B's offset exceeds A's by at least 30. An answer that leaves B at 25 and reaches A at 65 shows
//! that it does so by at most 40. The middle is 35, with an error of 5.
//!
//! Clocks that drift can make the bounds contradict each other. Then all bounds are loosened until
//! they agree, and that slack counts as error.

use super::gathered::Gathered;

/// Stands for the lack of a bound. A few of these can be added without an overflow.
const UNBOUNDED: i64 = i64::MAX / 4;
/// The first slack that is tried, in nanoseconds.
const SLACK_MIN: i64 = 1_000;
/// An offset is at most this many nanoseconds below the latest possible one. Notes have times of
/// this process, so with an earlier offset an event could seem to precede the note about its cause.
const EARLY_MAX: i64 = 200_000;

pub struct Clocks {
    /// For each part, the time of this process at which its clock started.
    pub offsets: Vec<i64>,
    /// The largest possible error between the times of two parts.
    pub error: i64,
    /// The largest error among parts with messages in both directions, if there are any.
    pub error_of_exchanges: Option<i64>,
}

/// A message between two parts, with the time on the clock of each.
pub struct Flight {
    pub from: usize,
    pub left: i64,
    pub to: usize,
    pub arrived: i64,
}

/// Chooses the offsets, as the header describes.
pub fn align(gathered: &Gathered, flights: impl Iterator<Item = Flight>) -> Clocks {
    let bounds = direct_bounds(gathered, flights);
    let mut slack = 0;
    let distances = loop {
        match shortest_paths(&bounds, slack) {
            Some(distances) => break distances,
            None => slack = SLACK_MIN.max(2 * slack),
        }
    };
    let offsets = choose_offsets(&distances);

    let parts = gathered.parts.len();
    let pairs = (0..parts).flat_map(|one| (0..parts).map(move |other| (one, other)));
    // The most by which the true difference of two offsets can exceed the chosen one.
    let error =
        |(one, other): (usize, usize)| distances[one][other] - (offsets[other] - offsets[one]) + slack;
    // Whether each of two parts has received a message from the other.
    let is_exchange =
        |(one, other): &(usize, usize)| bounds[*one][*other] < UNBOUNDED && bounds[*other][*one] < UNBOUNDED;
    Clocks {
        error: pairs.clone().map(error).max().unwrap_or(0),
        error_of_exchanges: pairs.filter(is_exchange).map(error).max(),
        offsets,
    }
}

/// The bounds that single messages and responses give. `bounds[a][b]` is the most by which the
/// offset of clock `b` exceeds that of clock `a`. The clocks are those of the parts, and last that
/// of this process, whose offset is 0.
fn direct_bounds(gathered: &Gathered, flights: impl Iterator<Item = Flight>) -> Vec<Vec<i64>> {
    let process = gathered.parts.len();
    let clocks = process + 1;
    let mut bounds = vec![vec![UNBOUNDED; clocks]; clocks];
    for (number, part) in gathered.parts.iter().enumerate() {
        bounds[process][number] = part.began_by;
        bounds[number][process] = -part.began_after;
    }
    for Flight { from, left, to, arrived } in flights {
        // The bound follows from `offset[from] + left <= offset[to] + arrived`.
        bounds[to][from] = bounds[to][from].min(arrived - left);
    }
    bounds
}

/// An offset for each part. `distances` has the tightest bounds, in the form of `direct_bounds`.
fn choose_offsets(distances: &[Vec<i64>]) -> Vec<i64> {
    let clocks = distances.len();
    let parts = clocks - 1;

    // With any clock as the base, the distances from it are a solution, and so are the negated
    // distances to it. `middle` is the mean of all these, which fixes only the differences.
    let sum_of_solutions =
        |clock: usize| (0..clocks).map(|base| distances[base][clock] - distances[clock][base]).sum::<i64>();
    let solutions = 2 * clocks as i64;
    let middle: Vec<i64> = (0..parts).map(|part| sum_of_solutions(part).div_euclid(solutions)).collect();

    // The distances from this process are the latest possible offsets. All parts are shifted alike,
    // until one of them is at its latest offset and none is beyond it.
    let latest = &distances[clocks - 1];
    let shift = (0..parts).map(|part| latest[part] - middle[part]).min().unwrap_or(0);

    // The maximum of two solutions satisfies the bounds too.
    (0..parts).map(|part| (middle[part] + shift).max(latest[part] - EARLY_MAX)).collect()
}

/// The tightest bound for each pair of clocks, after `slack` is added to every bound. `None` if the
/// bounds still contradict each other, which shows as a cycle of negative length.
fn shortest_paths(bounds: &[Vec<i64>], slack: i64) -> Option<Vec<Vec<i64>>> {
    let clocks = bounds.len();
    let loosened =
        |from: usize| (0..clocks).map(|to| if from == to { 0 } else { bounds[from][to] + slack }).collect();
    let mut distances: Vec<Vec<i64>> = (0..clocks).map(loosened).collect();
    // This process comes first, since it has a bound with every part.
    for via in (0..clocks).rev() {
        let onward = distances[via].clone();
        for row in &mut distances {
            let first = row[via];
            for (direct, second) in row.iter_mut().zip(&onward) {
                *direct = (*direct).min(first + second);
            }
        }
        if (0..clocks).any(|clock| distances[clock][clock] < 0) {
            return None;
        }
    }
    Some(distances)
}
