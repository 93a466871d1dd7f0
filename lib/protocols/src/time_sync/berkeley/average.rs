//! The fault-tolerant average of clocks.

use core::time::Duration;

use crate::time_sync::cristian::offset;
use crate::time_sync::ntp::Offset;

/// The average of the clocks that agree (Gusella and Zatti 1989): the largest group of clocks that
/// do not differ by more than `gamma` from each other. `differences` says how far each clock is
/// ahead of the master's, and includes the master's own zero. Among groups of equal size the
/// master's wins, so if all clocks disagree they are set by the master's.
///
/// ```
/// use std::time::Duration;
/// use synod_protocols::time_sync::berkeley::fault_tolerant_average;
/// use synod_protocols::time_sync::ntp::Offset;
///
/// let clocks = [0.0, 0.004, 0.002, 60.0].map(Offset::from_seconds);
/// assert_eq!(fault_tolerant_average(&clocks, Duration::from_millis(20)), Offset::from_seconds(0.002));
/// ```
pub fn fault_tolerant_average(differences: &[Offset], gamma: Duration) -> Offset {
    let mut sorted = differences.to_vec();
    sorted.sort_unstable();
    // For each clock, the group of those that are ahead of it by at most `gamma`.
    let agreeing = sorted.iter().enumerate().map(|(first, lowest)| {
        let end = sorted.partition_point(|difference| *difference <= *lowest + offset(gamma));
        &sorted[first..end]
    });
    let largest = agreeing.max_by_key(|group| (group.len(), group.contains(&Offset::ZERO)));
    let Some(group) = largest else { return Offset::ZERO };
    let sum: i128 = group.iter().map(|difference| i128::from(difference.nanoseconds())).sum();
    Offset::from_nanoseconds((sum / group.len() as i128) as i64)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    const GAMMA: i64 = 1_000;

    fn offsets(nanoseconds: &[i64]) -> Vec<Offset> {
        nanoseconds.iter().copied().map(Offset::from_nanoseconds).collect()
    }

    fn average(nanoseconds: &[i64]) -> i64 {
        fault_tolerant_average(&offsets(nanoseconds), Duration::from_nanos(GAMMA.unsigned_abs()))
            .nanoseconds()
    }

    #[test]
    fn the_largest_group_counts_and_in_doubt_the_masters() {
        assert_eq!(average(&[0, 900, 5_000, 5_100, 5_200]), 5_100);
        assert_eq!(average(&[0, 5_000, -5_000]), 0);
        assert_eq!(average(&[0, 900, 5_000, 5_100]), 450);
        assert_eq!(average(&[]), 0);
    }

    proptest! {
        /// As long as more than half of the clocks are within gamma of each other, the average is
        /// within twice gamma of each of them, whatever the others show: one of them at least is in
        /// the largest group.
        #[test]
        fn a_minority_cannot_move_the_average_far(
            right in prop::collection::vec(0..=GAMMA, 1..9),
            wrong in prop::collection::vec(any::<i32>().prop_map(i64::from), 0..8),
        ) {
            let minority = wrong.iter().take(right.len() - 1);
            let all: Vec<i64> = right.iter().chain(minority).copied().collect();
            let found = average(&all);
            for clock in &right {
                prop_assert!((found - clock).abs() <= 2 * GAMMA, "{found} of {all:?}");
            }
        }
    }
}
