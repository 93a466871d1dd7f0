//! Elections that follow a failure detector instead of fixed timeouts.
//!
//! A program that measures heartbeats, round trips and syncs passes its estimates to
//! [`Raft::set_timing`]. They only move timers, so safety never rests on them. From then on:
//!
//! - **A follower suspects its leader** after [`Timing::silence`], or soon after both connections
//!   to it have closed. If the node has lost a majority of its links, the network is the likelier
//!   cause, and it waits for `election_least`. A timer that fires late is armed once more, because
//!   this node itself has *stood still*: its process or its host was paused. The time in which
//!   parts of a large message arrive is no silence, up to `election_least`.
//! - **Rivals do not split the votes.** Followers suspect their leader at the same moment, without
//!   a random wait. So a node that grants a pre-vote stands back, unless it is a pre-candidate with
//!   a better log or id. To *stand back* is to wait as a follower while the rival tries. It does so
//!   once in a term, in case the rival cannot win.
//! - **The wait for an election begins when the vote is durable**, and lasts [`Timing::election`].
//!   A long wait shrinks with the round trip. Its timer fires after each `election_most`, which is
//!   the moment to measure again (`long_wait.rs`).
//! - **A leader announces heartbeats at rest**, by the flag `quiesce`. These are the slower
//!   heartbeats of an idle group ([`Config::heartbeat_at_rest`]).
//! - **Entries are not sent twice** unless the follower lacks them: see `replication.rs`.
//!
//! To suspect the leader is not yet to stand for election. With a `silence` of 300 ms and a
//! `reluctance` of 100 ms, a follower suspects its leader 300 ms after the last message, and begins
//! its pre-vote after 400 ms. `election_least` and `election_most` are the bounds of the fixed
//! timeout. Rest differs from *quiescence*, in which an idle group stops its timers.
//!
//! Without a pre-vote a false suspicion would depose the leader, and leases need the full timeout.
//! In both cases the detector *has no say*, and the leader is suspected as without a detector. The
//! other modules call the methods here first, and use the fixed timeouts if one returns `false` or
//! `None`.

use core::ops::RangeInclusive;
use core::time::Duration;

use synod_machine::{Context, Mono, NodeId};

use super::{Config, EntryId, Fx, Raft, State, Timer};

/// The heartbeat interval divided by this is the *grace*: the wait for further news after a
/// connection has closed.
const GRACE_DIVISOR: u32 = 10;

/// How often the wait between two pre-votes doubles at most.
const DOUBLINGS_MAX: u32 = 16;

/// The estimates of a failure detector. Begin with [`Timing::new`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Timing {
    /// The silence after which the leader is suspected. A value above `election_least` counts as
    /// `election_least`.
    pub silence: Duration,
    /// Takes the place of `silence` while the leader sends heartbeats at rest.
    pub silence_at_rest: Duration,
    /// The time for which this node lets others stand first, because it would be a poor leader.
    pub reluctance: Duration,
    /// The shortest wait for the result of an election. A value below `election_least` counts as
    /// `election_least`.
    pub election: Duration,
    /// The round trip within which a majority answers.
    pub round_trip: Duration,
    /// The time within which a majority has synced a write.
    pub sync: Duration,
}

impl Timing {
    /// The timing of a node that has measured nothing.
    pub fn new(config: &Config) -> Timing {
        Timing {
            silence: config.election_least,
            silence_at_rest: config.election_least,
            reluctance: Duration::ZERO,
            election: config.election_least,
            round_trip: Duration::ZERO,
            sync: Duration::ZERO,
        }
    }
}

/// The state of a node that has a [`Timing`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Adaptive {
    timing: Timing,
    /// When the timer of a leader's heartbeat, or of a follower's suspicion, should fire.
    due: Option<Mono>,
    /// Whether the last heartbeat that this node has sent or received was one at rest.
    pub is_at_rest: bool,
    /// Whether a late timer was armed again since the leader's last message. That happens only
    /// once.
    is_excused: bool,
    /// Since when the link to the leader is down.
    link_lost: Option<Mono>,
    /// Whether a majority of the links was down since the leader's last message.
    doubts_network: bool,
    /// The leader that was heard last, which may be the present one. If there is an election, it is
    /// not expected to vote.
    former_leader: Option<NodeId>,
    /// The term in which this node has stood back for a rival.
    yielded_in: Option<super::Term>,
    /// The number of pre-votes since a leader was last heard, or a link last came up.
    pre_votes: u32,
    /// When the last pre-vote began.
    pre_voted_at: Option<Mono>,
}

impl Raft {
    /// Makes the node follow these estimates. Call this before the start, and when they change.
    pub fn set_timing(&mut self, timing: Timing) {
        let first = Adaptive {
            timing,
            due: None,
            is_at_rest: false,
            is_excused: false,
            link_lost: None,
            doubts_network: false,
            former_leader: None,
            yielded_in: None,
            pre_votes: 0,
            pre_voted_at: None,
        };
        self.adaptive.get_or_insert(first).timing = timing;
    }

    /// By how much the timer of a heartbeat or a suspicion is late. The node has stood still for at
    /// least that time. `None` if there is no such timer, or no [`Timing`].
    pub fn overdue(&self, now: Mono) -> Option<Duration> {
        if self.quiescent {
            return None;
        }
        let due = self.adaptive.as_ref()?.due?;
        Some(now.since(due))
    }

    /// The time since the last message of a leader, or since this node's start.
    pub fn leader_silence(&self, now: Mono) -> Duration {
        now.since(self.contact.heard)
    }

    pub(super) fn timing(&self) -> Option<Timing> {
        self.adaptive.as_ref().map(|adaptive| adaptive.timing)
    }

    pub(super) fn set_due(&mut self, due: Option<Mono>) {
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.due = due;
        }
    }

    pub(super) fn set_at_rest(&mut self, is_at_rest: bool) {
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.is_at_rest = is_at_rest;
        }
    }

    /// The range of the wait for an election.
    pub(super) fn election_timeout(&self) -> RangeInclusive<Duration> {
        let Config { election_least, election_most, .. } = self.config;
        match &self.adaptive {
            Some(Adaptive { timing, .. }) if self.leader.is_none() && timing.election > election_least => {
                timing.election..=timing.election.saturating_mul(2).max(election_most)
            }
            _ => election_least..=election_most,
        }
    }

    /// The time that the election in a transfer of leadership needs, once the target has caught up:
    /// a round trip and a sync, twice. Zero without a [`Timing`].
    pub(super) fn election_time(&self) -> Duration {
        let Some(timing) = self.timing() else { return Duration::ZERO };
        timing.round_trip.saturating_add(timing.sync).saturating_mul(2)
    }

    /// The adaptive state, if the detector has a say in when the leader is suspected.
    fn detection(&self) -> Option<&Adaptive> {
        let has_a_say = self.config.pre_vote && self.config.lease_drift_ppm.is_none();
        if has_a_say { self.adaptive.as_ref() } else { None }
    }

    fn grace(&self) -> Duration {
        (self.config.heartbeat / GRACE_DIVISOR).max(Duration::from_nanos(1))
    }

    /// The silence after which the leader is suspected.
    fn silence_max(&self, adaptive: &Adaptive) -> Duration {
        let Timing { silence, silence_at_rest, .. } = adaptive.timing;
        let silence = if adaptive.is_at_rest { silence_at_rest } else { silence };
        if adaptive.doubts_network {
            self.config.election_least
        } else {
            silence.min(self.config.election_least)
        }
    }

    /// When this follower suspects its leader, unless something happens. `None` without a leader,
    /// or if the detector has no say.
    fn suspects_at(&self, cx: &Context<'_>) -> Option<Mono> {
        let adaptive = self.detection()?;
        let leader = self.leader?;
        let limit = self.silence_max(adaptive);
        // A large message fills its link, and the link then drops heartbeats. So the limit is
        // extended by `busy`, the part of the silence until the last part of such a message
        // arrived. With a limit of 300 ms, a part that arrives after 200 ms allows 500 ms, or
        // `election_least` if that is less.
        let silence = cx.now.since(self.contact.silent_since);
        let busy = cx.credit.since_last_part(leader).map(|age| silence.saturating_sub(age));
        let allowed = (limit + busy.unwrap_or_default()).min(self.config.election_least);
        let by_silence = self.contact.silent_since + allowed;
        if adaptive.doubts_network {
            return Some(by_silence);
        }
        let Some(lost) = adaptive.link_lost else { return Some(by_silence) };
        // This node's connection to the leader is down. If the leader's own connection is open, the
        // leader runs, but cannot hear this node. If both are closed, it has probably crashed.
        let wait = if cx.credit.is_connected_from(leader) { limit } else { self.grace() };
        Some(by_silence.min(lost + wait))
    }

    /// Whether the detector trusts the leader. `None` if it has no say.
    pub(super) fn trusts_leader(&self, cx: &Context<'_>) -> Option<bool> {
        let suspects_at = self.suspects_at(cx)?;
        if self.quiescent {
            return None;
        }
        // Followers notice a failure at nearly the same time. One that is about to suspect the
        // leader must not refuse the pre-vote of another that was slightly quicker.
        Some(suspects_at > cx.now + self.grace())
    }

    /// The time until this follower stands for election. `None` if the detector has no say.
    pub(super) fn time_to_campaign(&self, cx: &Context<'_>) -> Option<Duration> {
        let adaptive = self.detection()?;
        let suspects_at = self.suspects_at(cx)?;
        // Without a pause between pre-votes, a leader that is heard but cannot hear would cause one
        // with each message.
        let repeats_at = adaptive.pre_voted_at.map_or(Mono::ZERO, |at| at + self.silence_max(adaptive));
        Some((suspects_at + adaptive.timing.reluctance).max(repeats_at).since(cx.now))
    }

    /// Arms the timer of a follower with a leader. `wait` is its `time_to_campaign`.
    pub(super) fn arm_suspicion(&mut self, cx: &Context<'_>, mut wait: Duration, fx: &mut Fx) {
        let is_trusted = self.suspects_at(cx).is_some_and(|at| at > cx.now);
        if is_trusted && self.detection().is_some_and(|adaptive| adaptive.link_lost.is_some()) {
            // No input reports that the leader's own connection has closed, so the timer polls for
            // that.
            wait = wait.min(self.grace());
        }
        self.arm_with_due_time(cx, Timer::Election, wait, fx);
    }

    /// Arms a timer and notes when it is due. Its lateness shows that this node has stood still.
    pub(super) fn arm_with_due_time(&mut self, cx: &Context<'_>, timer: Timer, wait: Duration, fx: &mut Fx) {
        self.set_due(Some(cx.now + wait));
        self.long_wait = None;
        fx.arm(timer, wait..=wait);
    }

    /// Handles the election timer of a voter, which has fired with the delay `late`. Returns false
    /// if the fixed timeouts decide.
    pub(super) fn on_adaptive_timer(&mut self, cx: &Context<'_>, late: Duration, fx: &mut Fx) -> bool {
        if self.leader.is_none() {
            return self.put_off_election(cx, fx);
        }
        let Some(wait) = self.time_to_campaign(cx) else { return false };
        let Config { heartbeat, heartbeat_at_rest, .. } = self.config;
        if !wait.is_zero() {
            // It is too early to stand, for example because the leader was heard meanwhile.
            self.arm_suspicion(cx, wait, fx);
        } else if let Some(adaptive) = &mut self.adaptive
            && late > heartbeat
            && !adaptive.is_excused
        {
            // This node has stood still. The leader's messages may wait in a socket, or its host
            // has stood still too. So the leader gets the time of one more heartbeat.
            adaptive.is_excused = true;
            self.arm_with_due_time(cx, Timer::Election, heartbeat_at_rest.unwrap_or(heartbeat), fx);
        } else {
            fx.note("raft.suspected", 1);
            self.suspect_leader();
            self.campaign(cx, fx);
        }
        true
    }

    /// Arms the election timer of a node without a leader again, if it has a reason to go on
    /// waiting. Returns false if the fixed timeouts decide.
    fn put_off_election(&mut self, cx: &Context<'_>, fx: &mut Fx) -> bool {
        let Some(adaptive) = &self.adaptive else { return false };
        let timeout_left = self.config.election_least.saturating_sub(self.leader_silence(cx.now));
        if self.vote.is_some() && self.hard_state.pending.is_some() {
            // This node's vote is not durable yet, so the election has not really begun.
            self.arm_randomized_election(fx);
            true
        } else if adaptive.doubts_network && adaptive.former_leader.is_some() && !timeout_left.is_zero() {
            // The leader may be well and the network at fault, so it gets the full timeout.
            self.arm_election_timer(timeout_left..=timeout_left, fx);
            true
        } else {
            false
        }
    }

    /// Restarts the wait for an election, now that this node's vote is durable and can be sent.
    pub(super) fn on_vote_durable(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.adaptive.is_some() && self.leader.is_none() && self.vote.is_some() {
            self.contact.silent_since = cx.now;
            if matches!(self.state, State::Candidate(_)) {
                self.arm_randomized_election(fx);
            }
        }
    }

    /// Notes a message of the leader.
    pub(super) fn note_contact(&mut self, cx: &Context<'_>, leader: NodeId) {
        let Some(adaptive) = &mut self.adaptive else { return };
        // Without `Config::suspicion`, a broken link is no reason to suspect the leader.
        let is_down = self.config.suspicion.is_some() && self.down.contains(&leader);
        if adaptive.former_leader != Some(leader) {
            adaptive.former_leader = Some(leader);
            adaptive.link_lost = None;
            adaptive.pre_voted_at = None;
        }
        if is_down {
            adaptive.link_lost.get_or_insert(cx.now);
        } else {
            adaptive.link_lost = None;
            adaptive.doubts_network = false;
            adaptive.pre_voted_at = None;
        }
        adaptive.is_excused = false;
        adaptive.pre_votes = 0;
        adaptive.yielded_in = None;
    }

    /// Handles a change of a link at a node that does not lead. Returns false if the detector has
    /// no say.
    pub(super) fn on_adaptive_link(&mut self, cx: &Context<'_>, peer: NodeId, up: bool, fx: &mut Fx) -> bool {
        if self.detection().is_none() {
            return false;
        }
        let has_majority = self.voters().decided_by(|node| !self.down.contains(&node));
        let Some(adaptive) = &mut self.adaptive else { return false };
        if !has_majority {
            adaptive.doubts_network = true;
        }
        if adaptive.former_leader == Some(peer) {
            adaptive.link_lost = (!up && self.config.suspicion.is_some()).then_some(cx.now);
        }
        if up && matches!(self.state, State::PreCandidate(_)) {
            // The new link may complete a majority, so the next pre-vote comes soon.
            adaptive.pre_votes = 0;
            let round = self.round_time();
            self.arm_election_timer(round / 2..=round, fx);
        } else if self.leader == Some(peer) {
            if !up {
                self.wake(cx, fx);
            }
            if !self.quiescent {
                self.arm_election(cx, fx);
            }
        }
        true
    }

    /// The time for a round of messages that need no write.
    fn round_time(&self) -> Duration {
        let round_trip = self.timing().map_or(Duration::ZERO, |timing| timing.round_trip);
        round_trip.saturating_mul(2).saturating_add(self.config.heartbeat / 2)
    }

    /// Arms the timer for the next pre-vote, later with each one. Returns false if the detector has
    /// no say.
    pub(super) fn arm_next_pre_vote(&mut self, cx: &Context<'_>, fx: &mut Fx) -> bool {
        let Some(count) = self.detection().map(|adaptive| adaptive.pre_votes) else { return false };
        let longest = *self.election_timeout().start() / 2;
        let shortest = self.round_time();
        let doubled = shortest.saturating_mul(1 << count.min(DOUBLINGS_MAX));
        let wait = doubled.min(longest).max(shortest);
        self.arm_election_timer(wait..=wait.saturating_mul(2), fx);
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.pre_votes = count.saturating_add(1);
            adaptive.pre_voted_at = Some(cx.now);
        }
        true
    }

    /// Called after this node has answered the pre-vote of `rival`, whose log ends with `last`. If
    /// that was `granted`, this node may stand back. If both are pre-candidates and have refused
    /// each other, it asks the rival again.
    pub(super) fn meet_rival(&mut self, rival: NodeId, last: EntryId, granted: bool, fx: &mut Fx) {
        let Some(adaptive) = self.detection() else { return };
        let may_stand_back = match &self.state {
            // The better log wins, and between equal ones the higher id.
            State::PreCandidate(_) => (last, rival) > (self.log.last(), self.me),
            State::Follower => self.is_promotable() && (self.leader.is_some() || self.contact.suspected),
            State::Candidate(_) | State::Leader(_) => false,
        };
        let has_stood_back = adaptive.yielded_in == Some(self.term);
        if granted && may_stand_back && !has_stood_back {
            let wait = self.round_time().saturating_add(adaptive.timing.sync.saturating_mul(2));
            self.stand_back(wait, fx);
        } else if let State::PreCandidate(votes) = &mut self.state
            && !granted
            && votes.get(&rival) == Some(&false)
        {
            // The rival has refused this node while it still trusted the leader. Its own pre-vote
            // shows that it no longer does.
            votes.remove(&rival);
            self.request_pre_vote(rival, fx);
        }
    }

    /// Waits as a follower without a leader, for `wait` to twice that, while a rival tries.
    fn stand_back(&mut self, wait: Duration, fx: &mut Fx) {
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.yielded_in = Some(self.term);
            adaptive.due = None;
        }
        self.state = State::Follower;
        self.leader = None;
        self.suspect_leader();
        self.emit_role(fx);
        self.arm_election_timer(wait..=wait.saturating_mul(2), fx);
    }

    /// Shortens the wait of a candidate that has not won, if no further vote is expected.
    pub(super) fn notice_split_vote(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let Some(adaptive) = self.detection() else { return };
        let State::Candidate(votes) = &self.state else { return };
        let configuration = self.log.configuration();
        let is_awaited = |voter: &NodeId| {
            !votes.contains_key(voter) && !self.down.contains(voter) && adaptive.former_leader != Some(*voter)
        };
        let is_refused = votes.values().any(|granted| !granted);
        if is_refused && !configuration.voters.union(&configuration.outgoing).any(is_awaited) {
            // The estimate of the round trip may be from a stall that has ended. This election has
            // just taken a whole round trip, which bounds it.
            let measured = cx.now.since(self.contact.silent_since).saturating_mul(2);
            let round = self.round_time().min(measured.saturating_add(self.config.election_least));
            // A rival may still win, with a vote that waits for its sync.
            let wait = round.saturating_add(adaptive.timing.sync);
            self.arm_election_timer(wait..=wait.saturating_mul(2), fx);
        }
    }
}
