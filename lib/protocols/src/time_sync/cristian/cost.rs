//! The cost of a reading.

/// The mean number of messages until a reading succeeds, if an attempt fails with the probability
/// `failure`, because a message is lost or the round trip is too long: 2 / (1 - p).
pub fn messages_per_reading(failure: f64) -> f64 {
    2.0 / (1.0 - failure)
}

/// The probability that none of `attempts` succeeds: p^k.
pub fn loss_of_contact(failure: f64, attempts: u32) -> f64 {
    libm::pow(failure, f64::from(attempts))
}
