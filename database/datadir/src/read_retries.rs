//! The pauses of a start between its attempts to read a file, since an error may pass.

use std::fmt::Display;
use std::thread;
use std::time::Duration;

/// The first pause. Each further one is twice as long, and together they take five seconds.
const FIRST_PAUSE: Duration = Duration::from_millis(160);
const PAUSES_MAX: u32 = 5;

/// Counts the attempts.
#[derive(Default)]
pub(crate) struct ReadRetries(u32);

impl ReadRetries {
    /// Pauses and returns true, if there is to be another attempt after this error.
    pub fn should_retry(&mut self, error: &impl Display) -> bool {
        if self.0 == PAUSES_MAX {
            return false;
        }
        if self.0 == 0 {
            tracing::warn!(%error, "a file cannot be read; trying again for some seconds");
        }
        thread::sleep(FIRST_PAUSE * 2_u32.pow(self.0));
        self.0 += 1;
        true
    }
}
