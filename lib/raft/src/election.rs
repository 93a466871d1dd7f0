//! Terms, votes and elections (paper, sections 5.1, 5.2 and 5.4.1; thesis, sections 4.2.3 and 9.6).
//!
//! **The election timer is not reset at each message.** A follower only notes the time of its
//! leader's last message. When the timer fires and the silence is shorter than `election_least`, it
//! is armed for the rest. Otherwise a random wait follows, up to `election_most`. So the timeout is
//! drawn evenly from the configured range, as in the paper, but needs only about one timer per
//! election time.
//!
//! **A failure detector may replace these fixed timeouts** (`timing.rs`). Its methods are called
//! first, and return `false` or `None` if it *has no say*. It also notes when a timer is due
//! (`set_due`), to measure how late that fires. Apart from this, an idle group may become
//! *quiescent* and stop its timers, until `wake` starts them again (`quiescence.rs`).
//!
//! **A learner forgets a silent leader** after `election_most`, although it starts no election.
//!
//! **Term and vote are written before any message of the new term is sent.** The paper requires
//! this for answers. Here the messages wait for the write while the node goes on, and a candidate's
//! requests wait as well. If they left earlier, a crash could lose the end of the log that they
//! refer to. The restarted node could then stand again in the same term and win with votes for the
//! lost log. For the same reason a candidate counts its own vote only once it is durable.
//!
//! **A term that is too high is ignored.** A node that receives a newer term enters it, so a single
//! message with the highest possible term would leave none for the next election. Messages with a
//! term above [`credible_max`] are therefore dropped. Members can get further apart than that if
//! one was away while invalid messages raised the term of the others. So a node that has no leader,
//! and receives a request of such a term, enters the highest term that one message may bring it to.
//! After a few such *leaps* it has caught up. A node that hears its leader leaps only if it could
//! then accept the message's term.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Context, Mono, NodeId, Ticket};

use super::{EntryId, Event, Fx, Message, Raft, Refusal, Reply, Role, State, Term, Timer, Write};
use crate::credible::credible_max;
use crate::quorum::Tally;

/// The term and the vote on disk (etcd's `HardState`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct HardState {
    /// Whether term or vote changed in memory and are not written yet.
    changed: bool,
    /// The newest write of a changed term or vote, until it is durable. All messages wait for it.
    pub pending: Option<Ticket>,
    /// The newest write of term and vote, even one that only repeats them. The next start needs it.
    pub written: Ticket,
    /// Term and vote that are durable.
    pub durable: (Term, Option<NodeId>),
}

impl HardState {
    /// The state that was read from disk at a start.
    pub fn restored(term: Term, vote: Option<NodeId>) -> Self {
        HardState { durable: (term, vote), ..HardState::default() }
    }

    /// Records that writes up to `ticket` are durable. Returns whether the pending write is among
    /// them. `term` and `vote` are the node's current ones.
    pub fn confirm(&mut self, ticket: Ticket, term: Term, vote: Option<NodeId>) -> bool {
        let confirmed = self.pending.is_some_and(|pending| pending <= ticket);
        if confirmed {
            self.pending = None;
            self.durable = (term, vote);
        }
        confirmed
    }
}

/// For each voter that has answered, whether it granted its vote. It includes the candidate's own.
pub(super) type Votes = BTreeMap<NodeId, bool>;

/// Who wants an election.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Initiative {
    /// The candidate itself.
    Own,
    /// The leader, which transfers its leadership to the candidate.
    Leader,
}

/// This node's last contact with a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct LeaderContact {
    /// The time of a leader's last message, or of this node's start. Withheld votes, and so leases,
    /// depend on it.
    pub heard: Mono,
    /// When the current election timeout began: at a leader's last message, or when this node last
    /// started, voted, stood for election or led.
    pub silent_since: Mono,
    /// The value of `silent_since` for which the random part of the timeout was already drawn.
    drawn_for: Option<Mono>,
    /// Whether the node stands for election as soon as its timer fires, without the full timeout:
    /// for example because its connection to the leader broke, or because it has just started.
    pub suspected: bool,
}

impl Raft {
    /// Enters the message's term if it is newer. Returns whether to process the message.
    pub(super) fn update_term(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: &Message,
        fx: &mut Fx,
    ) -> bool {
        let term = message.term();
        if term.0 > credible_max(self.term.0) {
            self.on_implausible_term(cx, message, fx);
            return false;
        }
        if term > self.term {
            return match message {
                // A pre-vote and the promise of a vote name a term that no node has entered yet.
                Message::Vote { pre: true, .. } | Message::Voted { pre: true, granted: true, .. } => true,
                Message::Vote { transfer: false, .. } if self.withholds_votes(cx) => {
                    fx.note("raft.vote_withheld", 1);
                    // A quiescent leader must send heartbeats again, or the candidate would not
                    // learn of it.
                    self.wake(cx, fx);
                    false
                }
                _ => {
                    let leader = message.is_from_leader().then_some(from);
                    self.become_follower(cx, term, leader, fx);
                    true
                }
            };
        }
        if term < self.term {
            // An answer counts for the election that it names, not for the voter's own term.
            if matches!(message, Message::Voted { .. }) {
                return true;
            }
            // Requests get `Outdated`, so that their senders learn the newer term.
            let is_request = message.is_from_leader()
                || matches!(message, Message::Vote { .. } | Message::ReadRequest { .. });
            if is_request {
                self.send(from, Message::Outdated { term: self.term }, fx);
            }
            return false;
        }
        true
    }

    /// Handles a message whose term is too high to be accepted. The node may instead enter `reach`,
    /// the highest term that it accepts, so as to catch up in leaps.
    fn on_implausible_term(&mut self, cx: &Context<'_>, message: &Message, fx: &mut Fx) {
        fx.note("raft.nonsense", 1);
        let reach = credible_max(self.term.0);
        // The term would be accepted after one leap. Its sender may have made the same leap as this
        // node could, and then stood for election.
        let is_one_leap_away = message.term().0 <= credible_max(reach);
        // Answers do not count, or one member in a far too high term could end every candidacy.
        let is_request = message.is_from_leader() || matches!(message, Message::Vote { .. });
        let lacks_leader = matches!(self.state, State::Follower | State::PreCandidate(_))
            && self.silent_for(cx.now) >= self.config.election_least;
        if is_one_leap_away || (is_request && lacks_leader) {
            self.become_follower(cx, Term(reach), None, fx);
        }
    }

    /// Whether votes are refused because a leader has sent a message recently. Without this a
    /// removed or disconnected node could depose leaders again and again, and leases would be
    /// unsafe.
    fn withholds_votes(&self, cx: &Context<'_>) -> bool {
        self.config.check_quorum && self.has_live_leader(cx)
    }

    /// Whether this node leads, or believes that its leader is alive.
    fn has_live_leader(&self, cx: &Context<'_>) -> bool {
        let lately = cx.now.since(self.contact.heard) < self.config.election_least;
        if self.config.lease_drift_ppm.is_some() {
            // This also holds after a restart: the node may have granted a lease before it.
            return self.is_leader() || lately;
        }
        let is_trusted = || self.leader.is_some() && !self.contact.suspected && (lately || self.quiescent);
        // The failure detector decides if it has a say, and the fixed timeout otherwise.
        self.is_leader() || self.trusts_leader(cx).unwrap_or_else(is_trusted)
    }

    /// Answers a request for a vote or a pre-vote. The arguments are those of [`Message::Vote`].
    pub(super) fn on_vote(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        term: Term,
        last: EntryId,
        pre: bool,
        transfer: bool,
        fx: &mut Fx,
    ) {
        assert!(pre || term == self.term, "expected a request for a vote in {}, found {term}", self.term);
        // The ids of entries compare by term, and then by index.
        let is_up_to_date = last >= self.log.last() || self.config.flaws.vote_for_stale_log;
        let is_vote_free = match self.vote {
            // Only a pre-vote names a later term, and this node has not voted in that one.
            _ if term > self.term => true,
            None => self.leader.is_none(),
            Some(vote) => vote == from,
        };
        // `update_term` withholds votes only for a newer term. So they are withheld here as well,
        // because this node may have entered the term by another message.
        let withheld = if pre { self.has_live_leader(cx) } else { !transfer && self.withholds_votes(cx) };
        let granted = is_up_to_date && is_vote_free && !withheld && !self.abstains();
        if pre {
            self.wake(cx, fx);
        } else if granted {
            if self.vote != Some(from) {
                assert!(self.vote.is_none(), "expected one vote in {term}, found {:?} and {from}", self.vote);
                self.vote = Some(from);
                self.hard_state.changed = true;
            }
            // Give the candidate time to win.
            self.contact.silent_since = cx.now;
            self.contact.suspected = false;
        }
        let message = Message::Voted { term: self.term, ballot: term, pre, granted };
        self.send(from, message, fx);
        if pre {
            self.meet_rival(from, last, granted, fx);
        }
    }

    /// Counts an answer, if `ballot` is the term of this node's present election or pre-vote.
    pub(super) fn on_voted(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        ballot: Term,
        pre: bool,
        granted: bool,
        fx: &mut Fx,
    ) {
        let term = self.term;
        match &mut self.state {
            State::PreCandidate(votes) if pre && Some(ballot) == term.next() => {
                votes.insert(from, granted);
            }
            State::Candidate(votes) if !pre && ballot == term => {
                votes.insert(from, granted);
            }
            _ => return,
        }
        self.count_votes(cx, fx);
    }

    /// Counts the candidate's own vote, which is now durable.
    pub(super) fn count_own_vote(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let me = self.me;
        if let State::Candidate(votes) = &mut self.state
            && self.vote == Some(me)
        {
            votes.insert(me, true);
            self.count_votes(cx, fx);
        }
    }

    fn count_votes(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let (State::PreCandidate(votes) | State::Candidate(votes)) = &self.state else { return };
        match (self.voters().tally(|node| votes.get(&node).copied()), self.role()) {
            (Tally::Won, Role::PreCandidate) => self.become_candidate(cx, Initiative::Own, fx),
            (Tally::Won, _) => self.become_leader(cx, fx),
            // After a lost election, the next attempt begins when the timer fires.
            (Tally::Lost | Tally::Open, _) => self.notice_split_vote(cx, fx),
        }
    }

    /// Begins an election, with a pre-vote first if configured.
    pub(super) fn campaign(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.config.pre_vote {
            self.become_pre_candidate(cx, fx)
        } else {
            self.become_candidate(cx, Initiative::Own, fx)
        }
    }

    fn become_pre_candidate(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let Some(term) = self.next_term(fx) else { return };
        self.state = State::PreCandidate(Votes::from([(self.me, true)]));
        self.leader = None;
        self.set_due(None);
        self.emit_role(fx);
        // A failure detector arms the timer if it has a say. Otherwise the fixed times apply.
        let is_armed_by_detector = self.arm_next_pre_vote(cx, fx);
        if !is_armed_by_detector {
            match self.config.suspicion {
                // Others may notice the broken connection a little later, so ask again soon.
                Some(most) if self.contact.suspected => self.arm_election_timer(most..=most * 2, fx),
                _ => self.arm_randomized_election(fx),
            }
        }
        let message = Message::Vote { term, last: self.log.last(), pre: true, transfer: false };
        self.send_to_voters(&message, fx);
        self.count_votes(cx, fx);
    }

    /// Sends a pre-candidate's request to one voter again.
    pub(super) fn request_pre_vote(&mut self, voter: NodeId, fx: &mut Fx) {
        let Some(term) = self.next_term(fx) else { return };
        self.send(voter, Message::Vote { term, last: self.log.last(), pre: true, transfer: false }, fx);
    }

    /// Enters the next term and requests votes.
    pub(super) fn become_candidate(&mut self, cx: &Context<'_>, initiative: Initiative, fx: &mut Fx) {
        assert!(
            !self.is_leader(),
            "expected a candidate that does not lead, found the leader of {}",
            self.term
        );
        let Some(term) = self.next_term(fx) else { return };
        self.term = term;
        self.vote = Some(self.me);
        self.hard_state.changed = true;
        self.leader = None;
        self.contact.silent_since = cx.now;
        // Its own vote counts only once it is durable (`count_own_vote`).
        self.state = State::Candidate(Votes::new());
        fx.note("raft.election", 1);
        self.emit_role(fx);
        self.arm_randomized_election(fx);
        let transfer = initiative == Initiative::Leader;
        let message = Message::Vote { term: self.term, last: self.log.last(), pre: false, transfer };
        self.write_hard_state(fx);
        self.send_to_voters(&message, fx);
        if self.config.flaws.reply_before_durable {
            self.count_own_vote(cx, fx);
        }
    }

    /// The term of the next election. There is none after the highest term, which only a corrupt
    /// disk can contain, because no message leads there.
    fn next_term(&self, fx: &mut Fx) -> Option<Term> {
        let next = self.term.next();
        if next.is_none() {
            fx.note("raft.terms_used_up", 1);
        }
        next
    }

    fn send_to_voters(&mut self, message: &Message, fx: &mut Fx) {
        let configuration = self.log.configuration();
        let voters: Vec<NodeId> = configuration
            .voters
            .union(&configuration.outgoing)
            .copied()
            .filter(|node| *node != self.me)
            .collect();
        for voter in voters {
            self.send(voter, message.clone(), fx);
        }
    }

    /// Processes a message that only a leader sends. Returns whether to process its content.
    pub(super) fn on_leader_message(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: &Message,
        fx: &mut Fx,
    ) -> bool {
        if self.is_leader() || self.leader.is_some_and(|leader| leader != from) {
            // Elections do not allow two leaders in one term, so the message is invalid.
            fx.note("raft.nonsense", 1);
            return false;
        }
        self.contact.heard = cx.now;
        self.contact.silent_since = cx.now;
        self.contact.suspected = false;
        self.note_contact(cx, from);
        if let Message::Heartbeat { quiesce, .. } = message {
            self.set_at_rest(*quiesce);
        }
        if self.leader.is_none() {
            self.become_follower(cx, self.term, Some(from), fx);
        }
        if !matches!(message, Message::Heartbeat { quiesce: true, .. }) {
            self.wake(cx, fx);
        }
        true
    }

    /// Becomes a follower in `term`, which is the current or a newer one.
    pub(super) fn become_follower(
        &mut self,
        cx: &Context<'_>,
        term: Term,
        leader: Option<NodeId>,
        fx: &mut Fx,
    ) {
        assert!(term >= self.term, "expected to follow in {} or a later one, found {term}", self.term);
        if term > self.term {
            self.term = term;
            self.vote = None;
            self.hard_state.changed = true;
        }
        let before = core::mem::replace(&mut self.state, State::Follower);
        self.leader = leader;
        self.contact.drawn_for = None;
        self.contact.suspected = false;
        self.quiescent = false;
        if leader.is_some() || matches!(before, State::Leader(_) | State::PreCandidate(_)) {
            // These nodes wait a whole timeout before they stand for election. A former candidate
            // waits for the rest of its own. If a request for votes restarted that, candidates that
            // split the votes would time out together again.
            self.contact.silent_since = cx.now;
        }
        if let Some(leader) = leader {
            self.contact.heard = cx.now;
            self.note_contact(cx, leader);
        }
        if let State::Leader(deposed) = before {
            self.release_leader_state(*deposed, fx);
        }
        self.emit_role(fx);
        self.arm_election(cx, fx);
        if let Some(leader) = leader {
            self.finish_transfer(leader, fx);
            self.send_read_request(fx);
        }
    }

    pub(super) fn emit_role(&self, fx: &mut Fx) {
        fx.emit(Event::Role { role: self.role(), term: self.term, leader: self.leader });
    }

    /// Writes term and vote if they changed.
    pub(super) fn write_hard_state(&mut self, fx: &mut Fx) {
        if self.hard_state.changed {
            self.rewrite_hard_state(fx);
            self.hard_state.changed = false;
            self.hard_state.pending = Some(self.hard_state.written);
        }
    }

    /// Writes term and vote as they are. Messages wait for this write only if something changed.
    pub(super) fn rewrite_hard_state(&mut self, fx: &mut Fx) {
        self.assert_vote_continues_disk();
        self.hard_state.written = fx.write(Write::Vote { term: self.term, vote: self.vote });
    }

    /// Whether this node may start an election: it is a voter, and its state machine is not being
    /// replaced.
    pub(super) fn is_promotable(&self) -> bool {
        self.may_be_voter() && !self.is_installing_last()
    }

    /// Whether this node is a voter in the current configuration, or in one that may still apply.
    /// While the configuration that removes it is uncommitted, it may be the only node whose log
    /// can win (thesis, section 4.2.2).
    fn may_be_voter(&self) -> bool {
        !self.is_recovering()
            && self.log.configurations_from(self.commit).any(|configuration| configuration.is_voter(self.me))
    }

    /// Arms the election timer as the node's role needs it, or stops it. Usually the timer runs for
    /// the rest of `election_least`. At a voter, a failure detector may choose the time instead.
    pub(super) fn arm_election(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        self.set_due(None);
        if self.may_be_voter()
            && let Some(wait) = self.time_to_campaign(cx)
        {
            self.arm_suspicion(cx, wait, fx);
        } else if self.may_be_voter() || self.is_led_learner() {
            let rest = self.election_timeout().start().saturating_sub(self.silent_for(cx.now));
            self.arm_election_timer(rest..=rest, fx);
        } else if self.seeks_leader() {
            self.arm_randomized_election(fx);
        } else {
            fx.disarm(Timer::Election);
        }
    }

    pub(super) fn arm_randomized_election(&mut self, fx: &mut Fx) {
        self.set_due(None);
        self.arm_election_timer(self.election_timeout(), fx);
    }

    pub(super) fn on_election_timer(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.is_leader() || self.quiescent {
            return;
        }
        // This arms the timer again if only a part of a long wait has passed.
        let is_still_waiting = self.continue_long_wait(fx);
        if is_still_waiting {
            return;
        }
        // How long this node itself has stood still. It is measured only with a failure detector.
        let late = self.overdue(cx.now).unwrap_or_default();
        self.set_due(None);
        if !self.is_promotable() {
            // A node whose state is being replaced tries again later.
            if self.is_installing_last() {
                self.arm_randomized_election(fx);
            } else if self.is_led_learner() {
                self.forget_silent_leader(cx, fx);
            }
            self.seek_leader(fx);
            return;
        }
        let is_handled_by_detector = self.on_adaptive_timer(cx, late, fx);
        if is_handled_by_detector {
            return;
        }
        if matches!(self.state, State::Follower) && !self.contact.suspected {
            self.follow_fixed_timeout(cx, fx);
        } else {
            self.campaign(cx, fx);
        }
    }

    /// Takes a follower to the next stage of its timeout, as the module's header describes: the
    /// rest of the shortest timeout, then a random wait, and then the election.
    fn follow_fixed_timeout(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let silent = self.silent_for(cx.now);
        let (least, most) = self.election_timeout().into_inner();
        if silent < least {
            let rest = least - silent;
            self.arm_election_timer(rest..=rest, fx);
        } else if self.contact.drawn_for != Some(self.contact.silent_since) {
            self.contact.drawn_for = Some(self.contact.silent_since);
            self.arm_election_timer(Duration::ZERO..=most.saturating_sub(silent), fx);
        } else {
            self.campaign(cx, fx);
        }
    }

    /// Whether this node has a leader and no vote, because it is a learner or is recovering.
    fn is_led_learner(&self) -> bool {
        self.leader.is_some()
            && (self.is_recovering() || self.log.configuration().learners.contains(&self.me))
    }

    /// Makes a learner forget its leader after `election_most` of silence, and wait for the next
    /// one. A learner starts no election, but its clients have to learn that it is cut off, as
    /// those of a voter do.
    fn forget_silent_leader(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let rest = self.config.election_most.saturating_sub(self.silent_for(cx.now));
        if rest.is_zero() {
            self.leader = None;
            self.emit_role(fx);
        } else {
            self.arm_election_timer(rest..=rest, fx);
        }
    }

    /// Makes the node start an election as soon as the timer fires.
    pub(super) fn suspect_leader(&mut self) {
        self.contact.suspected = true;
    }

    /// A follower's connection to its leader broke or came back. A broken connection suggests that
    /// the leader is down. The pre-vote ensures that a node which alone lost it does not disturb
    /// the others.
    pub(super) fn on_leader_link(&mut self, cx: &Context<'_>, up: bool, fx: &mut Fx) {
        if up {
            if self.contact.suspected {
                self.contact.suspected = false;
                self.arm_election(cx, fx);
            }
            return;
        }
        if self.quiescent {
            self.wake(cx, fx);
        }
        if let Some(most) = self.config.suspicion
            && self.config.lease_drift_ppm.is_none()
            && matches!(self.state, State::Follower)
            && self.is_promotable()
        {
            self.contact.suspected = true;
            fx.note("raft.suspected", 1);
            self.arm_election_timer(Duration::ZERO..=most, fx);
        }
    }

    pub(super) fn refuse(id: synod_machine::RequestId, refusal: Refusal, fx: &mut Fx) {
        fx.reply(id, Reply::Refused(refusal));
    }
}
