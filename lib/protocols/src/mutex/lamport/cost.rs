//! The costs of an entry, as the paper counts them.

use core::time::Duration;

/// Messages per entry with `processes` processes: a request, an acknowledgement and a release for
/// each of the others.
pub const fn messages_per_entry(processes: u64) -> u64 {
    3 * processes.saturating_sub(1)
}

/// Time from one process leaving to the next one entering under load: one release.
pub const fn synchronization_delay(message_delay: Duration) -> Duration {
    message_delay
}
