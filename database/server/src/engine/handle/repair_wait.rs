//! How long a read that has met damage waits for the repair.

use std::time::{Duration, Instant};

use crate::engine::state::Shared;
use crate::member_api::RequestError;

/// How long a read waits for a repair. That leaves a client time to ask another member.
const REPAIR_WAIT: Duration = Duration::from_secs(3);
/// The first pause before a read is repeated. Each further one is twice as long, up to the limit.
const REPAIR_PAUSE_MIN: Duration = Duration::from_millis(2);
const REPAIR_PAUSE_MAX: Duration = Duration::from_millis(200);

/// The state of one read's wait for a repair.
#[derive(Default)]
pub(super) struct RepairWait {
    /// When the first pause began.
    began: Option<Instant>,
    /// The number of pauses so far.
    pauses: u32,
}

impl RepairWait {
    /// Decides whether a read should be repeated on a new view, and pauses first if so. `error` is
    /// `None` after a success. Only damage is a reason to repeat it.
    pub async fn repeats(&mut self, shared: &Shared, error: Option<&RequestError>) -> bool {
        let Some(RequestError::Store(error)) = error else { return false };
        if !error.is_damage() {
            return false;
        }
        // The report may be older than the damage that the first attempt has met. So its verdict
        // that no member can repair the damage counts only after two pauses.
        let is_hopeless = self.pauses > 1 && shared.damage.report().is_unrepaired;
        // This makes the replica begin to repair what the read has found.
        shared.review_damage();
        if is_hopeless {
            return false;
        }
        let pause = REPAIR_PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.pauses)).min(REPAIR_PAUSE_MAX);
        if self.began.get_or_insert_with(Instant::now).elapsed() + pause > REPAIR_WAIT {
            shared.damage.note_failed_read(error, Instant::now());
            return false;
        }
        self.pauses += 1;
        // Boxed, so that it does not enlarge the future of every read.
        Box::pin(tokio::time::sleep(pause)).await;
        true
    }
}
