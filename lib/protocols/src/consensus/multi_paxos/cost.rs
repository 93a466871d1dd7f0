//! The cost of Multi-Paxos, if no message is lost and no node is down.

/// Messages for each command, with a stable leader among `n` members: accept and accepted for each
/// other member.
pub const fn messages_per_command(n: u64) -> u64 {
    2 * n.saturating_sub(1)
}

/// Message delays until a stable leader knows that a command is chosen.
pub const DELAYS_PER_COMMAND: u64 = 2;

/// Messages of phase 1, for all slots.
pub const fn messages_per_election(n: u64) -> u64 {
    2 * n.saturating_sub(1)
}

/// The most no-ops until a change of members applies, if no command comes.
pub const fn noops_per_change(window: u64) -> u64 {
    window.saturating_sub(1)
}
