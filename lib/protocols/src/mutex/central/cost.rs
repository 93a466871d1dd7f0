//! The costs of an entry.

use core::time::Duration;

/// Messages per entry of a process that is not the coordinator: request, grant, release.
pub const fn messages_per_entry() -> u64 {
    3
}

/// Time from one process leaving to the next one entering: a release and a grant, one after the
/// other.
pub const fn synchronization_delay(message_delay: Duration) -> Duration {
    message_delay.saturating_mul(2)
}
