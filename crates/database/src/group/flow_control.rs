//! Flow control: how many bytes may wait at each stage of a change, and what happens beyond that.
//!
//! | stage | bound | beyond it |
//! |---|---|---|
//! | pending at its origin | [`GroupConfig::pending_bytes_max`] | The client is refused. |
//! | proposed, not applied at its origin | [`GroupConfig::window_bytes`] | It waits its turn. |
//! | waiting for a reservation | the leader's window | It passes. |
//! | in the leader's log, not committed | Raft's `uncommitted_bytes_max` | The leader refuses. |
//! | not on disk, or not applied | [`GroupConfig::backlog_bytes_max`] | The node takes no more. |
//!
//! So a slow disk or replica slows its member down, and a slow majority slows the clients down. The
//! origin of a refused change sends it again, or tells its client that nothing was done.
//!
//! The bounds are multiples of Raft's, so that they fit together in any configuration. Each may be
//! exceeded by one change or batch, so that the largest change always gets through.

use std::collections::VecDeque;
use std::time::Duration;

use synod_machine::{Context, RequestId};

use super::{Fx, Group, GroupConfig};
use crate::{Refusal, Reply};

/// The bound of pending changes, and that of a backlog, in multiples of the uncommitted bytes.
const WAITING_PER_UNCOMMITTED: usize = 4;

/// The bytes of work that was handed out and is not finished. `K` is its place in the order.
#[derive(Clone, Debug, Default)]
pub struct Backlog<K> {
    pieces: VecDeque<(K, usize)>,
    bytes: usize,
}

impl<K: Copy + Ord> Backlog<K> {
    pub fn add(&mut self, place: K, bytes: usize) {
        self.pieces.push_back((place, bytes));
        self.bytes += bytes;
    }

    /// Records that all work up to and including `place` is finished.
    pub fn finish(&mut self, place: K) {
        while let Some(&(_, bytes)) = self.pieces.front().filter(|(first, _)| *first <= place) {
            self.pieces.pop_front();
            self.bytes -= bytes;
        }
    }
}

impl GroupConfig {
    /// The bytes of pending changes from which a node refuses further ones.
    pub(super) fn pending_bytes_max(&self) -> usize {
        self.raft.uncommitted_bytes_max.saturating_mul(WAITING_PER_UNCOMMITTED)
    }

    /// The bytes of entries that may wait for the disk, and those that may wait for the replica.
    fn backlog_bytes_max(&self) -> usize {
        self.raft.uncommitted_bytes_max.saturating_mul(WAITING_PER_UNCOMMITTED)
    }

    /// The bytes of a node's oldest pending changes that are proposed. Raft takes or refuses a
    /// batch as a whole, so a leader stays well below its limit. A follower leaves room in its send
    /// queue for its acknowledgements.
    pub(super) fn window_bytes(&self, leads: bool) -> usize {
        if leads { self.raft.uncommitted_bytes_max.div_ceil(2) } else { self.raft.inflight_bytes_max }
    }
}

impl Group {
    /// Whether the disk or the replica is so far behind that this node takes no more entries.
    pub(super) fn is_backlogged(&self, fx: &Fx<'_, '_>) -> bool {
        self.unapplied.bytes.max(fx.log.unsynced_bytes.bytes) >= self.config.backlog_bytes_max()
    }

    /// How long a forwarded change is waited for before it is sent again. Many bytes take longer,
    /// and their copies would slow the link down further.
    pub(super) fn resend_proposals_after(&self) -> Duration {
        let GroupConfig { resend_after, request_time, forward_bytes_max, .. } = self.config;
        let under_way = self.proposals.bytes_within(self.config.window_bytes(false));
        let messages = u32::try_from(under_way / forward_bytes_max.max(1)).unwrap_or(u32::MAX);
        resend_after.saturating_mul(messages).min(request_time / 2).max(resend_after)
    }

    /// Refuses the changes that have waited half their time for a place in the window. Otherwise,
    /// under lasting overload, each would be proposed just before it times out, and none would
    /// succeed.
    pub(super) fn shed_proposals(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let Some(leader) = self.leader else { return };
        let window = self.config.window_bytes(leader == self.me);
        for sequence in self.proposals.shed(window, cx.now, self.config.request_time / 2) {
            fx.reply(RequestId(sequence), Reply::Refused(Refusal::Overloaded));
        }
    }

    /// Sends the changes for which the window now has room.
    pub(super) fn advance_window(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if self.proposals.has_held_back() {
            self.send_proposals(cx, None, fx);
        }
    }
}
