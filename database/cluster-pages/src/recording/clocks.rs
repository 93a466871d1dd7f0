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
    // `bounds[a][b]` is the most by which the offset of b exceeds that of a. This process is last.
    let own = gathered.parts.len();
    let mut bounds = vec![vec![UNBOUNDED; own + 1]; own + 1];
    for (number, part) in gathered.parts.iter().enumerate() {
        bounds[own][number] = part.began_by;
        bounds[number][own] = -part.began_after;
    }
    for Flight { from, left, to, arrived } in flights {
        // The bound follows from `offset[from] + left <= offset[to] + arrived`.
        bounds[to][from] = bounds[to][from].min(arrived - left);
    }

    let mut slack = 0;
    let distances = loop {
        match shortest_paths(&bounds, slack) {
            Some(distances) => break distances,
            None => slack = SLACK_MIN.max(2 * slack),
        }
    };

    // With any clock as the base, the distances from it are a solution, and so are the negated
    // distances to it. `middle` is the mean of all these, which fixes only the differences.
    let sum =
        |clock: usize| (0..=own).map(|base| distances[base][clock] - distances[clock][base]).sum::<i64>();
    let middle: Vec<i64> = (0..own).map(|part| sum(part).div_euclid(2 * (own as i64 + 1))).collect();
    // The latest possible offsets. All parts are shifted alike, as far as none passes its own.
    let latest = &distances[own];
    let shift = (0..own).map(|part| latest[part] - middle[part]).min().unwrap_or(0);
    // The maximum of two solutions satisfies the bounds too.
    let offsets: Vec<i64> =
        (0..own).map(|part| (middle[part] + shift).max(latest[part] - EARLY_MAX)).collect();

    let pairs = (0..own).flat_map(|one| (0..own).map(move |other| (one, other)));
    // The most by which the true difference of two offsets can exceed the chosen one.
    let error =
        |(one, other): (usize, usize)| distances[one][other] - (offsets[other] - offsets[one]) + slack;
    // Whether each of two parts has received a message from the other.
    let exchange = |(one, other): &(usize, usize)| bounds[*one][*other].max(bounds[*other][*one]) < UNBOUNDED;
    Clocks {
        error: pairs.clone().map(error).max().unwrap_or(0),
        error_of_exchanges: pairs.filter(exchange).map(error).max(),
        offsets,
    }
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
