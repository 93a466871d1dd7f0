//! Formulas for the cost of chain replication. `servers` is the length of the chain.

/// Messages of an update between servers: down the chain, and acknowledgements back.
pub fn update_messages(servers: u64) -> u64 {
    2 * servers.saturating_sub(1)
}

/// Message delays between servers until the tail answers an update.
pub fn update_delays(servers: u64) -> u64 {
    servers.saturating_sub(1)
}
