//! Periodic work of an idle member happens at the same moments, so that its thread wakes less
//! often.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// Sleeps until the next multiple of `period` in the life of this process.
pub async fn next(period: Duration) {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let origin = *ORIGIN;
    let now = Instant::now();
    let passed = (now - origin).as_nanos() % period.as_nanos().max(1);
    sleep_until(now + period - Duration::from_nanos(passed as u64)).await;
}
