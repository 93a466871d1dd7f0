//! The former names of public items, which released programs may use.

#![allow(missing_docs, reason = "each item is documented under its new name")]

use core::time::Duration;

use crate::local_health::LocalHealth;

impl LocalHealth {
    #[doc(hidden)]
    #[deprecated(note = "renamed to score")]
    pub fn doubts(self) -> u32 {
        self.score()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to scale")]
    pub fn stretch(self, duration: Duration) -> Duration {
        self.scale(duration)
    }
}
