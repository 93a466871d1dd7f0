//! The rounds of heartbeats for reads in a group of more than five members.
//!
//! Every member of such a group asks the leader for read indexes, so the leader's work for them
//! bounds the reads of the whole group. Two rules keep that work small.
//!
//! **A round goes to a bare majority**: to the voters that were the first to answer the last one.
//! Periodic heartbeats go to all members, so the choice follows the quickest voters. If a round is
//! not confirmed in a tenth of the heartbeat interval, the next one goes to all voters at once.
//!
//! **A round that several followers share is followed by a pause**, in which further requests
//! gather. A follower has one request in flight, so this bounds the requests per second, and each
//! one serves more reads. A single follower never waits.
//!
//! Neither rule concerns safety: a read still waits for a majority that has answered a later
//! heartbeat. In a smaller group every round goes to all members at once, which is quickest.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Context, Mono, NodeId};

use super::{Fx, Raft, State, Timer};

/// The most members of a group whose leader sends everything to all of them at once.
const SMALL_GROUP_MAX: usize = 5;
/// The pause after a round grows by this for each request of a follower that the round serves,
/// except the first.
const PAUSE_PER_REQUEST: Duration = Duration::from_micros(100);
/// A round is late after the heartbeat interval divided by this.
const LATE_DIVISOR: u32 = 10;

/// The state of a leader about its rounds for reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ReadRounds {
    /// The members whose answers confirmed the last round.
    quickest: Vec<NodeId>,
    /// The end of the pause after the last round.
    pause_end: Mono,
    /// See [`Raft::poll_all_members`].
    polls_all: bool,
}

impl Raft {
    /// Makes the next round for a read go to all members, however many they are. Afterwards
    /// [`Progress::round`](super::Progress::round) shows which of them are alive.
    pub fn poll_all_members(&mut self) {
        if self.leads_large_group()
            && let Some(leader) = self.as_leader_mut()
        {
            leader.read_rounds.polls_all = true;
        }
    }

    /// Whether this node leads more than `SMALL_GROUP_MAX` members.
    pub(super) fn leads_large_group(&self) -> bool {
        // `progress` has every member but the leader, hence `>=`.
        self.as_leader().is_some_and(|leader| leader.progress.len() >= SMALL_GROUP_MAX)
    }

    /// Begins the round that reads wait for, now or at the end of the pause.
    pub(super) fn start_read_round(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if !self.leads_large_group() {
            self.start_round(cx, fx);
            return;
        }
        let Some(leader) = self.as_leader_mut() else { return };
        if leader.read_rounds.polls_all {
            leader.read_rounds.polls_all = false;
            self.start_round(cx, fx);
            return;
        }
        let pause = leader.read_rounds.pause_end.since(cx.now);
        if !pause.is_zero() {
            fx.arm(Timer::Read, pause..=pause);
            return;
        }

        let forwarded = leader.reads.iter().filter(|read| read.is_forwarded()).count();
        // A follower may have repeated its request, so at most one counts for each follower.
        let requests = forwarded.min(leader.progress.len());
        leader.read_rounds.pause_end = cx.now + PAUSE_PER_REQUEST * (requests as u32).saturating_sub(1);

        let late = self.config.heartbeat / LATE_DIVISOR;
        fx.arm(Timer::Read, late..=late);
        let asked = self.quickest_majority().unwrap_or_else(|| self.all_voters());
        self.start_round_among(cx, |peer| asked.contains(&peer), fx);
    }

    /// Begins the next round if the pause is over, or asks all voters if the open round is late.
    pub(super) fn on_read_round_timer(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let Some(leader) = self.as_leader().filter(|leader| !leader.reads.is_empty()) else { return };
        if leader.round <= leader.confirmed_round {
            self.serve_reads(cx, fx);
            return;
        }
        let voters = self.all_voters();
        self.start_round_among(cx, |peer| voters.contains(&peer), fx);
    }

    /// Notes the voters that have just confirmed a round.
    pub(super) fn note_quickest(&mut self, round: u64) {
        let mut quickest = self.all_voters();
        let Some(leader) = self.as_leader_mut() else { return };
        quickest.retain(|voter| leader.progress.get(voter).is_some_and(|progress| progress.round >= round));
        leader.read_rounds.quickest = quickest;
    }

    /// The voters that confirmed the last round, if they can do so again.
    fn quickest_majority(&self) -> Option<Vec<NodeId>> {
        let State::Leader(leader) = &self.state else { return None };
        let quickest = &leader.read_rounds.quickest;
        let counts = |node| node == self.me || (quickest.contains(&node) && !self.down.contains(&node));
        self.voters().decided_by(counts).then(|| quickest.clone())
    }

    fn all_voters(&self) -> Vec<NodeId> {
        let configuration = self.log.configuration();
        configuration.voters.union(&configuration.outgoing).copied().collect()
    }
}
