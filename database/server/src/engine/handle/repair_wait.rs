//! How long a read that has met damage waits for the repair.

use std::time::{Duration, Instant};

use crate::engine::state::Shared;
use crate::member_api::RequestError;

/// How long a read waits for a repair. That leaves a client time to ask another member.
const REPAIR_WAIT: Duration = Duration::from_secs(3);
/// The first pause before a read is repeated. Each further one is twice as long.
const REPAIR_PAUSE_MIN: Duration = Duration::from_millis(2);

/// The patience of one read with damage.
#[derive(Default)]
pub(super) struct RepairWait {
    began: Option<Instant>,
    pauses: u32,
}

impl RepairWait {
    /// Whether a read with this error should be repeated, on a new view. It has paused then.
    pub async fn repeats(&mut self, shared: &Shared, error: Option<&RequestError>) -> bool {
        if !matches!(error, Some(RequestError::Store(error)) if error.is_damage()) {
            return false;
        }
        // The report may be older than the damage that the first attempt has met.
        let is_hopeless = self.pauses > 1 && shared.damage.report().is_unrepaired;
        shared.review_damage();
        let pause = REPAIR_PAUSE_MIN * (1 << self.pauses);
        if is_hopeless || self.began.get_or_insert_with(Instant::now).elapsed() + pause > REPAIR_WAIT {
            return false;
        }
        self.pauses += 1;
        Box::pin(tokio::time::sleep(pause)).await;
        true
    }
}
