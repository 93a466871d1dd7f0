//! A leader's view of a follower: how far the logs match, and which appends are in flight.
//!
//! Progress has the three states of etcd; the paper leaves pipelining open. While the leader
//! searches for the last matching entry it *probes* with one append at a time. Then it *replicates*
//! entries without waiting for answers, within a window. A follower that needs entries which the
//! leader no longer has gets a *snapshot* and nothing else.

use alloc::collections::VecDeque;

use bytes::Bytes;
use synod_machine::Mono;

use super::{Config, Index, SnapshotMeta};

/// A leader's view of one follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    /// Up to here the follower's log matches the leader's and is durable.
    pub matched: Index,
    /// Index of the next entry to send.
    pub next: Index,
    /// The state of replication.
    pub mode: Mode,
    /// The last round of heartbeats that the follower answered.
    pub round: u64,
    /// When the follower last answered anything.
    pub heard: Mono,
    /// The commit index that was last sent to the follower.
    pub commit_told: Index,
    /// The time from which a retry is timed: when an answer last arrived for something in flight,
    /// or something was sent while nothing was in flight, or the last retry was made.
    pub moved: Mono,
    /// Whether the retry timer is armed.
    pub watched: bool,
    /// Whether the connection is known to be down. Then only heartbeats are sent.
    pub down: bool,
    /// Whether the follower received a snapshot and has not yet reached the commit index.
    /// Compaction keeps the entries that it needs.
    pub catching_up: bool,
}

/// The state of replication to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Searching for the last matching entry, with one append in flight at most.
    Probe {
        /// Whether an append is in flight.
        waiting: bool,
    },
    /// Streaming entries.
    Replicate(Window),
    /// Sending a snapshot.
    Snapshot(Transfer),
}

/// The appends in flight: last index and bytes of each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Window {
    appends: VecDeque<AppendInFlight>,
    /// The sum over `appends`.
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct AppendInFlight {
    last: Index,
    bytes: usize,
}

/// A snapshot that is being sent, one chunk at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Transfer {
    /// The metadata of the snapshot, known once the first chunk was read.
    pub point: Option<SnapshotMeta>,
    /// The position of the next chunk, which only the worker that reads the snapshot understands.
    pub cursor: Bytes,
    /// Whether the worker is reading that chunk.
    pub reading: bool,
}

impl Progress {
    /// A new follower, which is probed first at `next`.
    pub fn new(next: Index, now: Mono) -> Self {
        Progress {
            matched: Index(0),
            next,
            mode: Mode::Probe { waiting: false },
            round: 0,
            heard: now,
            commit_told: Index(0),
            moved: now,
            watched: false,
            down: false,
            catching_up: false,
        }
    }

    /// Whether an append may be sent now.
    pub fn has_room(&self, config: &Config) -> bool {
        match &self.mode {
            _ if self.down => false,
            Mode::Probe { waiting } => !waiting,
            Mode::Replicate(window) => {
                window.appends.len() < config.inflight_messages_max
                    && window.bytes < config.inflight_bytes_max
            }
            Mode::Snapshot(_) => false,
        }
    }

    /// Whether nothing is in flight.
    pub fn is_idle(&self) -> bool {
        match &self.mode {
            Mode::Probe { waiting } => !waiting,
            Mode::Replicate(window) => window.appends.is_empty(),
            Mode::Snapshot(_) => false,
        }
    }

    /// Number of appends in flight.
    pub fn inflight(&self) -> usize {
        match &self.mode {
            Mode::Probe { waiting } => usize::from(*waiting),
            Mode::Replicate(window) => window.appends.len(),
            Mode::Snapshot(_) => 0,
        }
    }

    /// Records that an append up to `last` was sent.
    pub fn sent(&mut self, last: Index, bytes: usize, now: Mono) {
        if self.is_idle() {
            self.restart_retry_wait(now);
        }
        match &mut self.mode {
            Mode::Probe { waiting } => *waiting = true,
            Mode::Replicate(window) => {
                window.appends.push_back(AppendInFlight { last, bytes });
                window.bytes += bytes;
                self.next = last.next();
            }
            Mode::Snapshot(_) => {}
        }
    }

    /// Records that the follower was sent this commit index.
    pub(super) fn note_commit_sent(&mut self, commit: Index) {
        self.commit_told = self.commit_told.max(commit);
    }

    /// Begins the wait for the next retry anew.
    pub(super) fn restart_retry_wait(&mut self, now: Mono) {
        self.moved = now;
    }

    /// When the wait for the next retry has begun.
    pub(super) fn retry_wait_began(&self) -> Mono {
        self.moved
    }

    pub(super) fn is_retry_armed(&self) -> bool {
        self.watched
    }

    pub(super) fn set_retry_armed(&mut self, is_armed: bool) {
        self.watched = is_armed;
    }

    /// Records that the follower has all entries up to `index`. Returns whether this is new.
    pub fn acknowledged(&mut self, index: Index, now: Mono) -> bool {
        let news = index > self.matched;
        self.matched = self.matched.max(index);
        self.next = self.next.max(self.matched.next());
        self.restart_retry_wait(now);
        match &mut self.mode {
            Mode::Replicate(window) => window.release(index),
            Mode::Probe { .. } => self.mode = Mode::Replicate(Window::default()),
            Mode::Snapshot(transfer) => {
                if transfer.point.as_ref().is_some_and(|point| index >= point.index) {
                    self.mode = Mode::Replicate(Window::default());
                    self.catching_up = true;
                }
            }
        }
        news
    }

    /// Whether the follower gets entries (in the mode `Probe` or `Replicate`), not a snapshot.
    pub fn mode_is_stream(&self) -> bool {
        !matches!(self.mode, Mode::Snapshot(_))
    }

    /// Probes again after the last matching entry, since the appends in flight may be lost.
    pub fn probe(&mut self) {
        self.next = self.matched.next();
        self.mode = Mode::Probe { waiting: false };
    }

    /// As [`Progress::probe`], for a log that begins with `first`. A follower that has never
    /// answered is probed at `first` before it is sent a snapshot, because it may have all
    /// compacted entries.
    pub fn probe_in(&mut self, first: Index) {
        self.probe();
        if self.matched == Index(0) {
            self.next = first;
        }
    }

    /// The follower rejected an append after `previous`. Returns whether the rejection is current,
    /// and not a late answer to an earlier append. The caller must then lower `next`.
    pub fn refused(&mut self, previous: Index) -> bool {
        match self.mode {
            Mode::Replicate(_) => previous > self.matched,
            Mode::Probe { .. } => previous.next() == self.next,
            Mode::Snapshot(_) => false,
        }
    }
}

impl Window {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn release(&mut self, upto: Index) {
        while let Some(append) = self.appends.pop_front_if(|append| append.last <= upto) {
            self.bytes -= append.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_never_answered_is_probed_before_it_is_sent_a_snapshot() {
        let first = Index(6);
        let mut progress = Progress::new(Index(9), Mono::ZERO);
        progress.probe_in(first);
        assert_eq!(progress.next, first, "it may have all compacted entries");
        progress.acknowledged(Index(3), Mono::ZERO);
        progress.probe_in(first);
        assert_eq!(progress.next, Index(4), "it is known to lack compacted entries");
    }
}
