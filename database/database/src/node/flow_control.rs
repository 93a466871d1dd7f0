//! Flow control: how many bytes may wait at each stage of a change, and what happens beyond that.
//!
//! | stage | bound | beyond it |
//! |---|---|---|
//! | pending at its origin | [`GroupConfig::pending_bytes_max`] | The client is refused. |
//! | ahead of the replicas of its shard | their window (`replica/pace.rs`) | It waits for them. |
//! | proposed, not applied at its origin | [`GroupConfig::window_bytes`] | It waits its turn. |
//! | waiting for a reservation | the leader's window | A forwarded one is sent again. |
//! | in the leader's log, not committed | Raft's `uncommitted_bytes_max` | The leader refuses. |
//! | not on disk, or not applied | [`GroupConfig::backlog_bytes_max`] | The node takes no more. |
//!
//! So a slow disk or replica slows its member down, and a slow majority slows the clients down. The
//! *origin* of a change is the node where its client waits. After a refusal, it sends the change
//! again, or tells its client that nothing was done. A *reservation* is the leader's claim on the
//! keys of a transaction over several shards.
//!
//! The bounds are multiples of Raft's, so that they fit together in any configuration. Each may be
//! exceeded by one change or batch, so that the largest change always gets through.

use std::collections::VecDeque;

use super::GroupConfig;

/// The bound of pending changes, and that of a backlog, in multiples of the uncommitted bytes.
const WAITING_PER_UNCOMMITTED: usize = 4;

/// The bytes of work that was handed out and is not finished. Work ends in order, and `K` is a
/// place in that order: the ticket of a write, or the index of an entry.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlog<K> {
    /// The oldest first.
    pieces: VecDeque<Piece<K>>,
    /// The sum over all pieces.
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Piece<K> {
    place: K,
    bytes: usize,
}

impl<K: Copy + Ord> Backlog<K> {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn add(&mut self, place: K, bytes: usize) {
        self.pieces.push_back(Piece { place, bytes });
        self.bytes += bytes;
    }

    /// Records that all work up to and including `place` is finished.
    pub fn finish(&mut self, place: K) {
        while let Some(piece) = self.pieces.pop_front_if(|piece| piece.place <= place) {
            self.bytes -= piece.bytes;
        }
    }
}

impl GroupConfig {
    /// The bytes of pending changes from which a node refuses further ones.
    pub(super) fn pending_bytes_max(&self) -> usize {
        self.raft.uncommitted_bytes_max.saturating_mul(WAITING_PER_UNCOMMITTED)
    }

    /// The bytes of entries that may wait for the disk, and those that may wait for the replica.
    pub(super) fn backlog_bytes_max(&self) -> usize {
        self.raft.uncommitted_bytes_max.saturating_mul(WAITING_PER_UNCOMMITTED)
    }

    /// The *window*: how many bytes of its oldest pending changes a node proposes at a time.
    pub(super) fn window_bytes(&self, leads: bool) -> usize {
        if leads { self.leader_window_bytes() } else { self.follower_window_bytes() }
    }

    /// Raft takes or refuses a batch as a whole, so a leader stays well below Raft's limit.
    pub(super) fn leader_window_bytes(&self) -> usize {
        self.raft.uncommitted_bytes_max.div_ceil(2)
    }

    /// A follower leaves room in its send queue for its acknowledgements.
    pub(super) fn follower_window_bytes(&self) -> usize {
        self.raft.inflight_bytes_max
    }
}
