//! The cost of a protocol, and the probability that it works.

use libm::pow;

use super::Protocol;

/// Messengers, if no message is lost.
pub fn messengers(protocol: &Protocol) -> u64 {
    u64::from(protocol.messages) * u64::from(protocol.messengers)
}

/// The probability that the second general is informed by `messengers` messengers, each of whom is
/// caught with probability `loss`.
pub fn informed(loss: f64, messengers: u32) -> f64 {
    1.0 - pow(loss, f64::from(messengers))
}

/// The probability that one general attacks alone, if each needs all the messages that are meant
/// for it. That happens if all messages but the last arrive.
pub fn lone_attack(loss: f64, messengers: u32, messages: u32) -> f64 {
    let arrives = informed(loss, messengers);
    pow(arrives, f64::from(messages.saturating_sub(1))) * (1.0 - arrives)
}
