//! Spaces out the repetitions of large messages.
//!
//! A message that takes longer than the timeout of its protocol looks lost. Each further copy would
//! make a slow link or disk slower still. So Multi-Paxos and the servers of the view service ask a
//! [`Pacer`] before they send, or send again, a part of their log that a peer lacks.

use alloc::collections::BTreeMap;
use core::time::Duration;

use synod_machine::{Mono, NodeId};

/// A message of up to this size may be repeated at any time.
const SMALL_BYTES_MAX: usize = 64 << 10;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// The last large message to each peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Pacer(BTreeMap<NodeId, Sent>);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Sent {
    /// The position in the log that identifies the message. A message with another position is no
    /// repetition.
    position: u64,
    at: Mono,
    /// How long after `at` the message may be repeated.
    pause: Duration,
}

impl Pacer {
    /// Whether a message of `bytes`, with the log from `position` on, may be sent to a peer. If so,
    /// it counts as sent. Each repetition doubles the pause before the next.
    pub fn admits(&mut self, to: NodeId, position: u64, bytes: usize, now: Mono) -> bool {
        if bytes <= SMALL_BYTES_MAX {
            return true;
        }
        // A message that was not repeated for a long time is forgotten, so its pause starts afresh.
        self.0.retain(|_, sent| now.since(sent.at) < 2 * PAUSE_MAX);
        let repeated = self.0.get(&to).filter(|sent| sent.position == position);
        let pause = match repeated {
            Some(sent) if now.since(sent.at) < sent.pause => return false,
            Some(sent) => PAUSE_MAX.min(2 * sent.pause),
            None => PAUSE_MIN,
        };
        self.0.insert(to, Sent { position, at: now, pause });
        true
    }
}
