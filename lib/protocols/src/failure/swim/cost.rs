//! The paper's formulas for the cost of SWIM and for the time until it detects a failure.

/// Messages that a member sends per period, and receives, if all answer: a ping and an ack (section
/// 3.1).
pub const MESSAGES_PER_PERIOD: f64 = 2.0;

/// Average number of periods until some member pings a failed one: `1 / (1 - (1 - 1/(n-1))^(n-f))`,
/// with `failed` of `members` down; e/(e-1) for one failure in a large group (section 3.1). The
/// period of the ping counts as one, and the timeouts are added.
pub fn first_detection_periods(members: u64, failed: u64) -> f64 {
    let others = members.saturating_sub(1).max(1) as f64;
    let probers = members.saturating_sub(failed.max(1)) as f64;
    1.0 / (1.0 - libm::pow(1.0 - 1.0 / others, probers))
}

/// Number of periods within which *each* member pings a failed one, with round-robin order (section
/// 4.3).
pub fn detection_periods_max(members: u64) -> u64 {
    (2 * members).saturating_sub(1)
}

/// Probability that a probe of a live member gets no answer, in a large group without failures, if
/// each message is lost with probability `loss`. A direct probe takes two messages, one by a helper
/// four (section 3.1). The probability that a member is suspected in a period is higher by e/(e-1),
/// because any member's probe counts.
pub fn false_probe_probability(loss: f64, helpers: u32) -> f64 {
    let passed = 1.0 - loss;
    let direct = 1.0 - libm::pow(passed, 2.0);
    let by_helper = 1.0 - libm::pow(passed, 4.0);
    direct * libm::pow(by_helper, f64::from(helpers))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_detection_of_a_large_group() {
        assert!((first_detection_periods(1_000_000, 1) - 1.581_977).abs() < 1e-5);
        assert_eq!(first_detection_periods(2, 1), 1.0);
        assert_eq!(detection_periods_max(5), 9);
        assert_eq!(false_probe_probability(0.0, 3), 0.0);
        assert!((false_probe_probability(0.1, 3) - 0.19 * 0.3439_f64.powi(3)).abs() < 1e-12);
    }
}
