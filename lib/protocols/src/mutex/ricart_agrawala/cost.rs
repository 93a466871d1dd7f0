//! The costs of an entry, as the papers count them.

use core::time::Duration;

/// Messages per entry with `processes` processes: a request to and a reply from each of the others
/// (Ricart and Agrawala 1981).
pub const fn messages_per_entry(processes: u64) -> u64 {
    2 * processes.saturating_sub(1)
}

/// Messages per entry if permissions are kept, and `asking` processes take turns: each asks only
/// the others of them. It follows from the rules of Carvalho and Roucairol 1983, who give the range
/// 0 to 2 (N - 1).
pub const fn messages_with_kept_permissions(asking: u64) -> u64 {
    2 * asking.saturating_sub(1)
}

/// Time from one process leaving to the next one entering under load: one deferred reply.
pub const fn synchronization_delay(message_delay: Duration) -> Duration {
    message_delay
}
