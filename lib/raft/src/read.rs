//! Linearizable reads without a log entry (thesis, sections 6.4 and 6.4.1).
//!
//! The leader notes its commit index when a read arrives. The read may be served from a state that
//! includes this index, once it is certain that no other leader had committed more by then. That is
//! certain when a majority has answered a heartbeat that was sent *after* the read arrived. One
//! round of heartbeats serves all reads that wait. A read that arrives during a round waits for the
//! next one, which begins when the current one is answered. A new leader does not know the commit
//! index until its own first entry is committed, so until then it uses the index of that entry.
//!
//! A follower sends the leader one request for all reads that have gathered. The request carries a
//! token that is never used twice, not even after a restart. Otherwise a late answer to an earlier
//! request could serve a stale read.
//!
//! The request itself shows what a round would show: it was sent after the reads arrived, by a
//! voter that had not voted in a later term. If leader and follower are a majority, as in a group
//! of three, no round is needed (`completes_majority`): two messages instead of six. In any case, a
//! read that arrived after a request was sent must not use its answer.
//!
//! A lease (off by default) replaces the round: members that received a heartbeat withhold their
//! votes for `election_least` by their own clocks. The lease begins when the last confirmed round
//! was *sent*, and is shortened by the drift bound.

use alloc::vec::Vec;

use synod_machine::{Context, NodeId, RequestId};

use super::{Fx, Index, Message, Raft, Refusal, Reply, Timer};
use crate::credible::credible_max;

/// A read that waits for a round at the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct PendingRead {
    reader: Reader,
    /// The index to read at, which must be committed before the read is served.
    index: Index,
    /// It is served once a majority has answered this round or a later one.
    round: u64,
}

/// The origin of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Reader {
    Client(RequestId),
    Follower { node: NodeId, token: u64 },
}

impl PendingRead {
    pub(super) fn is_forwarded(&self) -> bool {
        matches!(self.reader, Reader::Follower { .. })
    }

    /// Refuses a client. A follower gets no answer, because it repeats its request to the next
    /// leader.
    pub(super) fn refuse(self, refusal: Refusal, fx: &mut Fx) {
        if let Reader::Client(id) = self.reader {
            Raft::refuse(id, refusal, fx);
        }
    }
}

/// The reads that a follower forwards to its leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ForwardedReads {
    /// The last token used. It begins at a random value after each start.
    last_token: u64,
    /// The request that the leader has not answered yet.
    in_flight: Option<ReadRequest>,
    /// Reads that arrived after that request was sent, and must not use its answer.
    waiting: Vec<RequestId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ReadRequest {
    token: u64,
    reads: Vec<RequestId>,
    tries: u32,
}

impl ForwardedReads {
    /// `entropy` keeps the tokens apart from those of earlier lives.
    pub(super) fn new(entropy: u64) -> Self {
        ForwardedReads { last_token: entropy, ..ForwardedReads::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_none() && self.waiting.is_empty()
    }

    fn len(&self) -> usize {
        self.waiting.len() + self.in_flight.as_ref().map_or(0, |request| request.reads.len())
    }

    fn take(&mut self) -> Vec<RequestId> {
        let mut reads = self.in_flight.take().map_or_else(Vec::new, |request| request.reads);
        reads.append(&mut self.waiting);
        reads
    }

    fn fresh_token(&mut self) -> u64 {
        self.last_token = self.last_token.wrapping_add(1);
        self.last_token
    }
}

impl Raft {
    pub(super) fn read(&mut self, cx: &Context<'_>, id: RequestId, fx: &mut Fx) {
        self.wake(cx, fx);
        if self.is_leader() {
            self.read_as_leader(cx, Reader::Client(id), fx);
        } else if self.leader.is_none() || self.is_recovering() {
            Self::refuse(id, Refusal::NotLeader(None), fx);
        } else if self.forwarded.len() >= self.config.reads_max {
            Self::refuse(id, Refusal::Overloaded, fx);
        } else {
            match &mut self.forwarded.in_flight {
                Some(request) if self.config.flaws.read_joins_question => request.reads.push(id),
                _ => self.forwarded.waiting.push(id),
            }
            self.request_read(fx);
        }
    }

    fn read_as_leader(&mut self, cx: &Context<'_>, reader: Reader, fx: &mut Fx) {
        let commit = self.commit;
        let leased = self.holds_lease(cx);
        let reads_max = self.config.reads_max;
        let is_flawed = self.config.flaws.read_without_quorum;
        let Some(leader) = self.as_leader_mut() else { return };
        // Until its own first entry is committed, a leader's commit index may be too low.
        let index = commit.max(leader.first);
        if (leased && leader.established) || is_flawed {
            fx.note("raft.lease_read", u64::from(leased));
            self.answer_read(reader, commit, fx);
            return;
        }
        if leader.reads.len() >= reads_max {
            if let Reader::Client(id) = reader {
                Self::refuse(id, Refusal::Overloaded, fx);
            }
            return;
        }
        // The follower's request takes the place of a round, if the two are a majority.
        if let Reader::Follower { node, .. } = reader
            && index <= commit
            && self.completes_majority(node)
        {
            fx.note("raft.read_by_question", 1);
            self.answer_read(reader, commit, fx);
            return;
        }
        let Some(leader) = self.as_leader_mut() else { return };
        // If earlier reads wait for a round, `serve_reads` starts the next one when that is
        // confirmed.
        let is_round_open = leader.round > leader.confirmed_round && !leader.reads.is_empty();
        let round = leader.round + 1;
        leader.reads.push_back(PendingRead { reader, index, round });
        if !is_round_open {
            self.start_read_round(cx, fx);
        }
    }

    /// Whether this leader and the requesting follower are a majority. Neither had left the term
    /// when the request was sent.
    fn completes_majority(&self, reader: NodeId) -> bool {
        self.voters().decided_by(|node| node == self.me || node == reader)
    }

    /// Serves the reads whose round is confirmed and whose index is committed, and begins the round
    /// that the others wait for.
    pub(super) fn serve_reads(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let commit = self.commit;
        loop {
            let Some(leader) = self.as_leader_mut() else { return };
            let confirmed = leader.confirmed_round;
            let Some(waiting) = leader.reads.front().copied() else { return };
            if waiting.round > confirmed || waiting.index > commit {
                // The next round begins only when the current one is confirmed.
                if waiting.round > leader.round && leader.round <= confirmed {
                    self.start_read_round(cx, fx);
                }
                return;
            }
            leader.reads.pop_front();
            self.answer_read(waiting.reader, waiting.index, fx);
        }
    }

    fn answer_read(&mut self, reader: Reader, index: Index, fx: &mut Fx) {
        match reader {
            Reader::Client(id) => fx.reply(id, Reply::ReadAt(index)),
            Reader::Follower { node, token } => {
                self.send(node, Message::ReadAnswer { term: self.term, token, index }, fx);
            }
        }
    }

    /// Whether a majority still withholds its votes from other candidates.
    fn holds_lease(&self, cx: &Context<'_>) -> bool {
        let Some(lease) = self.config.lease() else { return false };
        let Some(leader) = self.as_leader() else { return false };
        let void = leader.lease_void && !self.config.flaws.lease_survives_transfer;
        !void && leader.confirmed_sent.is_some_and(|sent| cx.now.since(sent) < lease)
    }

    pub(super) fn on_read_request(&mut self, cx: &Context<'_>, from: NodeId, token: u64, fx: &mut Fx) {
        self.wake(cx, fx);
        if self.is_leader() {
            if self.delays_entries() {
                self.expedite_for_read(cx, from, fx);
            }
            self.read_as_leader(cx, Reader::Follower { node: from, token }, fx);
        }
    }

    /// Sends one request to the leader for all waiting reads, unless one is in flight.
    fn request_read(&mut self, fx: &mut Fx) {
        if self.forwarded.in_flight.is_some() || self.forwarded.waiting.is_empty() {
            return;
        }
        let reads = core::mem::take(&mut self.forwarded.waiting);
        let token = self.forwarded.fresh_token();
        self.forwarded.in_flight = Some(ReadRequest { token, reads, tries: 1 });
        self.send_read_request(fx);
    }

    /// Sends the request in flight to the current leader; again if the leader is new.
    pub(super) fn send_read_request(&mut self, fx: &mut Fx) {
        let Some(token) = self.forwarded.in_flight.as_ref().map(|request| request.token) else { return };
        let retry = self.config.read_retry;
        fx.arm(Timer::Read, retry..=retry);
        if let Some(leader) = self.leader {
            self.send(leader, Message::ReadRequest { term: self.term, token }, fx);
        }
    }

    pub(super) fn on_read_answer(&mut self, token: u64, index: Index, fx: &mut Fx) {
        if index.0 > credible_max(self.log.last().index.0) {
            // The client would wait for an index that never comes. The request is sent again.
            fx.note("raft.nonsense", 1);
            return;
        }
        let Some(request) = self.forwarded.in_flight.take_if(|request| request.token == token) else {
            return;
        };
        fx.disarm(Timer::Read);
        for id in request.reads {
            fx.reply(id, Reply::ReadAt(index));
        }
        self.request_read(fx);
    }

    /// Repeats a follower's unanswered request, or refuses all its reads after too many tries.
    pub(super) fn on_read_timer(&mut self, fx: &mut Fx) {
        let tries_max = self.config.read_tries_max;
        let Some(request) = &mut self.forwarded.in_flight else { return };
        request.tries += 1;
        if request.tries <= tries_max {
            self.send_read_request(fx);
            return;
        }
        for id in self.forwarded.take() {
            Self::refuse(id, Refusal::Unknown, fx);
        }
    }

    /// Serves this node's own forwarded reads, now that it leads.
    pub(super) fn serve_forwarded_reads(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let reads = self.forwarded.take();
        if !reads.is_empty() {
            fx.disarm(Timer::Read);
        }
        for id in reads {
            self.read_as_leader(cx, Reader::Client(id), fx);
        }
    }
}
