//! The delay by which a leader of more than five members batches the entries for its learners.
//!
//! No commit waits for a learner. A single entry costs a learner two messages, a write and the
//! wake-ups of its threads, and ten entries together cost hardly more. So a leader may hold entries
//! back for a short time ([`Raft::set_learner_delay`]), and then send them in one append.
//!
//! A learner gets its entries at once if a client waits there: when it asks for a read index, and
//! after [`Raft::expedite`]. A learner that catches up is never delayed. The learners see nothing
//! that a slower network could not have caused.

use alloc::collections::BTreeSet;
use core::time::Duration;

use synod_machine::{Context, NodeId};

use super::{Fx, Index, Mode, Progress, Raft, Timer};

/// The most entries that are held back. A learner that lags by many more cannot be promoted.
const DELAYED_ENTRIES_MAX: u64 = 256;

/// The state of a leader about the entries that it holds back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct DelayedEntries {
    /// The entries up to here may go to all learners.
    released: Index,
    /// Whether the timer for later entries is armed.
    is_timed: bool,
    /// The learners at which a client waits. Each is exempt from the delay until it has been sent
    /// all entries.
    pub awaited: BTreeSet<NodeId>,
}

impl DelayedEntries {
    /// Ends the wait of the entries up to `last`. The next entry begins a new one.
    fn release(&mut self, last: Index) {
        self.released = last;
        self.is_timed = false;
    }
}

impl Raft {
    /// Sets how long entries may wait on their way to a learner, while this node leads more than
    /// five members. By default they do not wait.
    pub fn set_learner_delay(&mut self, delay: Duration) {
        self.learner_delay = delay;
    }

    /// Tells a leader that a client waits at a member. The member's entries then leave with the
    /// next proposal or [`Command::Wake`](super::Command::Wake). Returns whether the delay applies
    /// to this member. If not, the call has no effect.
    pub fn expedite(&mut self, member: NodeId) -> bool {
        let is_delayed = self.delays_entries() && self.is_mere_learner(member);
        if is_delayed && let Some(leader) = self.as_leader_mut() {
            leader.delayed.awaited.insert(member);
        }
        is_delayed
    }

    pub(super) fn delays_entries(&self) -> bool {
        self.leads_large_group() && !self.learner_delay.is_zero()
    }

    /// Whether a member is a learner, and not also an outgoing voter of a joint configuration.
    fn is_mere_learner(&self, member: NodeId) -> bool {
        let configuration = self.log.configuration();
        configuration.learners.contains(&member) && !configuration.outgoing.contains(&member)
    }

    /// Whether the next entry of a follower has to wait.
    pub(super) fn is_delayed(&self, peer: NodeId, progress: &Progress) -> bool {
        if !self.delays_entries() {
            return false;
        }
        let Some(leader) = self.as_leader() else { return false };
        progress.next > leader.delayed.released
            && matches!(progress.mode, Mode::Replicate(_))
            && !leader.delayed.awaited.contains(&peer)
            && self.is_mere_learner(peer)
    }

    /// Begins the wait of new entries, or ends it if they are many. The timer for the wait is
    /// `Timer::Retry` with the leader's own id.
    pub(super) fn delay_new_entries(&mut self, fx: &mut Fx) {
        let Raft { me, learner_delay: delay, .. } = *self;
        let last = self.log.last().index;
        let Some(delayed) = self.as_leader_mut().map(|leader| &mut leader.delayed) else { return };
        if last.0.saturating_sub(delayed.released.0) >= DELAYED_ENTRIES_MAX {
            delayed.release(last);
            fx.disarm(Timer::Retry(me));
        } else if last > delayed.released && !delayed.is_timed {
            delayed.is_timed = true;
            fx.arm(Timer::Retry(me), delay..=delay);
        }
    }

    /// Sends all entries that wait.
    pub(super) fn release_entries(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let last = self.log.last().index;
        let Some(leader) = self.as_leader_mut().filter(|leader| leader.delayed.is_timed) else { return };
        leader.delayed.release(last);
        self.broadcast_appends(cx, fx);
    }

    /// Sends a learner the entries that its reads will wait for.
    pub(super) fn expedite_for_read(&mut self, cx: &Context<'_>, reader: NodeId, fx: &mut Fx) {
        let Some(leader) = self.as_leader() else { return };
        // This is the index at which the read will be served.
        let index = self.commit.max(leader.first);
        if leader.progress.get(&reader).is_some_and(|progress| progress.next <= index)
            && self.expedite(reader)
        {
            self.send_appends(cx, reader, fx);
        }
    }
}
