//! The scrubber's thread: it reads the store from the disk again and again, at a bounded rate.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use synod_storage::kv::{Scrubbed, lower_priority};

use crate::engine::state::Shared;

/// The default rate of a pass.
pub const SCRUB_BYTES_PER_SECOND: u64 = 16 << 20;
/// A start has more urgent reads.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(5);
/// The shortest pause between two passes.
const PAUSE_MIN: Duration = Duration::from_secs(30);
/// A pause is this many times as long as the pass before it.
const PAUSE_PER_PASS: u32 = 4;
/// How often a pause checks whether damage was found elsewhere.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Runs passes until the sender of `ended` is dropped. Damage seldom comes alone, so a pass follows
/// each repair without a pause.
pub fn run(shared: &Shared, bytes_per_second: u64, ended: &Receiver<()>) {
    lower_priority();
    let sleep = |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
    let repairs = || (shared.damage.report().restored, shared.store.views.mended_tables());
    let (metrics, mut due, mut seen) = (&shared.metrics, Instant::now() + FIRST_PASS_AFTER, repairs());
    while sleep(CHECK_EVERY) {
        if Instant::now() < due && repairs() == seen {
            continue;
        }
        let (began, mut counted, mut is_ended) = (Instant::now(), Scrubbed::default(), false);
        seen = repairs();
        let passed = shared.store.views.scrub(|so_far| {
            metrics.scrub_bytes.inc_by(so_far.bytes - counted.bytes);
            metrics.scrub_findings.inc_by(so_far.damaged - counted.damaged);
            counted = so_far;
            shared.review_damage();
            let allowed = Duration::from_secs_f64(so_far.bytes as f64 / bytes_per_second as f64);
            is_ended = !sleep(allowed.saturating_sub(began.elapsed()));
            !is_ended
        });
        match passed {
            _ if is_ended => return,
            Ok(Scrubbed { damaged, bytes, .. }) => {
                if damaged > 0 || metrics.scrub_last_findings.get() > 0 || metrics.scrub_passes.get() == 0 {
                    tracing::info!(damaged, bytes, "the scrubber has read the whole store");
                }
                metrics.scrub_last_findings.set(crate::metrics::signed(damaged));
                metrics.scrub_passes.inc();
            }
            Err(error) => tracing::warn!(%error, "the scrubber cannot read the store, and tries again later"),
        }
        due = Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_PER_PASS);
    }
}
