//! Bounds the frames that one peer has delivered and the node has not handled yet.
//!
//! The callback for deliveries must not block, so the node queues frames. Without a bound that
//! queue could grow as fast as the network delivers. So each frame has a [`Permit`], and reading
//! stops while the permits exceed the window. Then TCP's flow control stops the sender, whose queue
//! fills until its caller gets no more credit. A node that handles nothing for longer than the
//! timeout for silence loses its connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

use crate::FrameId;

/// The room that a delivered frame takes. Drop it once the frame has been handled.
#[derive(Debug)]
pub struct Permit {
    window: Arc<Window>,
    bytes: usize,
    frame: FrameId,
}

impl Permit {
    /// The id of the frame. Its sender got the same from [`Transport::queue_with_id`].
    ///
    /// [`Transport::queue_with_id`]: crate::Transport::queue_with_id
    pub fn frame(&self) -> FrameId {
        self.frame
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let before = self.window.held_bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        // The reader waits only while the window is full.
        if before >= self.window.bytes_max && before - self.bytes < self.window.bytes_max {
            self.window.opened.notify_one();
        }
    }
}

#[derive(Debug)]
pub(crate) struct Window {
    held_bytes: AtomicUsize,
    bytes_max: usize,
    opened: Notify,
}

impl Window {
    pub(crate) fn new(bytes_max: usize) -> Arc<Window> {
        Arc::new(Window { held_bytes: AtomicUsize::new(0), bytes_max, opened: Notify::new() })
    }

    /// Takes room for a frame that was read, even if there is none left.
    pub(crate) fn admit(self: &Arc<Self>, bytes: usize, frame: FrameId) -> Permit {
        // The header counts, too, or empty frames would be free.
        let bytes = bytes + crate::frame::HEADER_BYTES;
        self.held_bytes.fetch_add(bytes, Ordering::AcqRel);
        Permit { window: Arc::clone(self), bytes, frame }
    }

    /// Resolves once there is room.
    pub(crate) async fn open(&self) {
        while self.held_bytes.load(Ordering::Acquire) >= self.bytes_max {
            self.opened.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn opens_when_permits_are_dropped() {
        let window = Window::new(100);
        window.open().await;
        let first = window.admit(80, FrameId::default());
        window.open().await;
        let second = window.admit(80, FrameId::default());
        assert!(timeout(Duration::from_secs(1), window.open()).await.is_err());
        drop(first);
        assert!(timeout(Duration::from_secs(1), window.open()).await.is_ok());
        drop(second);
        assert!(timeout(Duration::from_secs(1), window.open()).await.is_ok());
    }
}
