//! The cost of a decision.

/// Messages of a round with `processes` processes: each sends a report and a proposal to all others.
pub const fn messages_per_round(processes: u64) -> u64 {
    2 * processes * processes.saturating_sub(1)
}

/// Messages until all processes have stopped, if they decide in round number `rounds`. A process
/// that decides sends its messages of the next round too, so that round is counted as well.
pub const fn messages(processes: u64, rounds: u64) -> u64 {
    messages_per_round(processes) * (rounds + 1)
}

/// Message delays of a round.
pub const DELAYS_PER_ROUND: u64 = 2;

/// An upper bound of the mean number of rounds with a common coin, if the order of messages does
/// not depend on the coins. At the end of each round, the values are then equal with a probability
/// of at least one half; one more round decides.
///
/// There is no bound against a scheduler that reacts to a coin once a process has flipped it
/// (Aguilera and Toueg 2012).
pub const COMMON_COIN_ROUNDS_MAX: u64 = 3;
