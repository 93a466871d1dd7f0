//! Bounds the work that a peer causes without requesting anything.
//!
//! Most bounds are on memory. These two are on frames that request nothing but need a response, and
//! on streams that are reset right after they were opened, which no bound on open streams limits.
//! Useful frames reset the first count, and so does time, since an idle client may send pings for
//! days. Served streams lower the second.

use super::Failure;
use crate::frame::Code;
use crate::limits::{IDLE_FRAMES_MAX, RAPID_RESETS_MAX};

#[derive(Debug, Default)]
pub struct FloodGuard {
    idle_frames: u32,
    rapid_resets: u32,
}

impl FloodGuard {
    /// Counts a frame that requests nothing.
    pub fn idle(&mut self) -> Result<(), Failure> {
        self.idle_frames += 1;
        if self.idle_frames > IDLE_FRAMES_MAX {
            return Err(Failure {
                code: Code::ENHANCE_YOUR_CALM,
                reason: "too many frames without a request",
            });
        }
        Ok(())
    }

    /// Counts a stream that ended before it could be served.
    pub fn rapid_reset(&mut self) -> Result<(), Failure> {
        self.rapid_resets += 1;
        if self.rapid_resets > RAPID_RESETS_MAX {
            return Err(Failure {
                code: Code::ENHANCE_YOUR_CALM,
                reason: "streams are reset as fast as opened",
            });
        }
        Ok(())
    }

    /// A useful frame was received or sent, or time has passed.
    pub fn worked(&mut self) {
        self.idle_frames = 0;
    }

    /// A stream was served.
    pub fn served(&mut self) {
        self.rapid_resets = self.rapid_resets.saturating_sub(1);
    }
}
