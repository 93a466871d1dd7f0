//! The failure detector of a node: it tells a slow member from a dead one, and finds a better
//! leader or a way round a bad link.
//!
//! # What is measured
//! - The gaps between the leader's heartbeats, by φ accrual (`heartbeats.rs`).
//! - The node's own syncs and late timers (`own.rs`). Lifeguard's *local health* is a score that
//!   rises with each bad sign. Waits are multiplied by that score plus one.
//! - The round trip and the clock offset of each peer, by NTP's exchange and filter (`peer.rs`).
//!   Each [`Probe`] also carries its sender's [`Report`] about itself.
//!
//! # What follows from it
//! - Raft's [`Timing`]: when the leader is suspected, and how long an election may take.
//! - A leader hands over to a member that is measurably better (`handover.rs`).
//! - A member that is stalled while the others are sound sends its clients away.
//! - A peer that does not answer is pinged through others, as in SWIM. If only that path works,
//!   the driver is asked for a *detour* (`probes.rs`).
//!
//! Safety rests on none of it. All times are multiples of Raft's `election_least`, which the code
//! calls the *unit* or the election timeout; constants named `_ELECTIONS` count in it. It is also
//! the longest time until a leader is suspected. Members of format level 8 and below get no probes,
//! and such a leader is suspected after that time.
//!
//! The detector has no timer. The node calls `review` when a timer of Raft fires or a heartbeat
//! arrives, so that an idle member does not wake more often.

mod handover;
mod heartbeats;
mod notice;
mod own;
mod peer;
mod probes;
mod report;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_estimators::local_health::LocalHealth;
use synod_machine::{Context, Input, Mono, NodeId};
use synod_raft::quorum::Voters;
use synod_raft::{self as raft, PeerMessage, Raft, RaftNode, Role, Timing};

use self::handover::Handover;
use self::heartbeats::Heartbeats;
pub use self::notice::{Cause, Motive, Notice};
use self::own::Own;
pub use self::peer::Link;
use self::peer::Peer;
pub(crate) use self::probes::Outlet;
pub use self::probes::{Probe, Stamp};
pub use self::report::Report;

/// The most notices that wait for the driver. Older ones are dropped.
const NOTICES_MAX: usize = 64;
/// The most elections without a result that count. Each lengthens the wait for the next by its
/// original length.
const ELECTION_SCORE_MAX: u32 = 4;
/// A longer sync or round trip counts as this many election timeouts, so that waits stay bounded. A
/// peer's report is also used for this long.
const ESTIMATE_ELECTIONS_MAX: u32 = 10;

/// Known bugs of the detector, which tests switch on.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DetectorFlaw {
    /// The wait for an election depends neither on the disks nor on earlier attempts.
    FixedElectionWait,
    /// A leader hands over whenever its own disk is slow.
    HandsOverToEquals,
    /// A slow leader stays.
    NeverHandsOver,
    /// No detour is requested.
    NoDetours,
}

/// The failure detector of one node.
#[derive(Debug)]
pub(crate) struct Detector {
    me: NodeId,
    /// Raft's `election_least`, the unit of all times.
    unit: Duration,
    /// A random number that tells this process's pings from those of earlier ones.
    life: u64,
    own: Own,
    /// Whether the driver has found a fault. This or a damaged store makes the node *unfit* to
    /// lead.
    has_driver_fault: bool,
    is_store_damaged: bool,
    peers: BTreeMap<NodeId, Peer>,
    /// The heartbeats of the present or the last leader; `None` if that has sent no report, as when
    /// this node leads.
    heartbeats: Option<Heartbeats>,
    /// A score that rises with each election of this node that brings no leader, and lengthens the
    /// wait for the next.
    elections: LocalHealth,
    /// The cause that the notice of this node's next election will give. A new leader clears it.
    cause: Option<Cause>,
    handover: Handover,
    /// The members that are announced as away, and so should not lead.
    pub(crate) away: BTreeSet<NodeId>,
    timing: Timing,
    /// The longest time that large messages have recently taken to the leader, and when it was
    /// seen.
    longest_transit: Duration,
    longest_transit_at: Mono,
    /// Whether this node is stalled while a majority without it is sound, as of the last review.
    sheds_clients: bool,
    next_review: Mono,
    notices: VecDeque<Notice>,
    pub(crate) flaw: Option<DetectorFlaw>,
}

impl Detector {
    pub(crate) fn new(me: NodeId, config: &raft::Config) -> Detector {
        Detector {
            me,
            unit: config.election_least,
            life: 0,
            own: Own::new(config),
            has_driver_fault: false,
            is_store_damaged: false,
            peers: BTreeMap::new(),
            heartbeats: None,
            elections: LocalHealth::new(ELECTION_SCORE_MAX),
            cause: None,
            handover: Handover::default(),
            away: BTreeSet::new(),
            timing: Timing::new(config),
            longest_transit: Duration::ZERO,
            longest_transit_at: Mono::ZERO,
            sheds_clients: false,
            next_review: Mono::ZERO,
            notices: VecDeque::new(),
            flaw: None,
        }
    }

    pub(crate) fn links(&self, now: Mono, raft: &Raft) -> impl Iterator<Item = (NodeId, Link)> {
        let silence = raft.leader_silence(now);
        self.peers.iter().map(move |(id, peer)| {
            let heartbeats = self.heartbeats.as_ref().filter(|it| it.leader == *id && it.is_current);
            (*id, peer.link(now, heartbeats.map(|it| it.phi(silence)), self.unit))
        })
    }

    pub(crate) fn sheds_clients(&self) -> bool {
        self.sheds_clients
    }

    pub(crate) fn start(&mut self, life: u64) {
        self.life = life;
    }

    pub(crate) fn set_unfit(&mut self, is_unfit: bool) {
        self.has_driver_fault = is_unfit;
        self.own.is_unfit = self.has_driver_fault || self.is_store_damaged;
    }

    pub(crate) fn set_damaged(&mut self, is_damaged: bool) {
        self.is_store_damaged = is_damaged;
        self.own.is_unfit = self.has_driver_fault || self.is_store_damaged;
    }

    pub(crate) fn take_notice(&mut self) -> Option<Notice> {
        self.notices.pop_front()
    }

    fn notify(&mut self, notice: Notice) {
        if self.notices.len() == NOTICES_MAX {
            self.notices.pop_front();
        }
        self.notices.push_back(notice);
    }

    /// Notes the beginning of a step, at which a timer is late by `overdue`. Returns for how long
    /// the node has stood still before it, as a paused process does.
    pub(crate) fn begin_step(&mut self, now: Mono, overdue: Duration) -> Duration {
        self.own.begin_step(now, overdue)
    }

    /// Notes the end of a step. `is_unsynced` says that some write still waits for the disk.
    pub(crate) fn end_step(&mut self, now: Mono, is_unsynced: bool) {
        self.own.end_step(now, is_unsynced);
    }

    pub(crate) fn synced(&mut self, now: Mono) {
        self.own.synced(now);
    }

    /// Notes an input before Raft gets it.
    pub(crate) fn observe(&mut self, now: Mono, input: &Input<RaftNode>, raft: &Raft) {
        match input {
            Input::Fire(raft::Timer::Heartbeat | raft::Timer::Election) => {
                if let Some(late) = raft.overdue(now) {
                    self.own.fired(now, late);
                }
            }
            Input::Receive { from, message: PeerMessage::Log(message) } => match *message {
                raft::Message::Heartbeat { quiesce, .. } => {
                    if let Some(heartbeats) = self.heartbeats.as_mut().filter(|it| it.leader == *from) {
                        heartbeats.arrived(now, quiesce);
                    }
                }
                raft::Message::Vote { transfer: true, .. } => self.handover.note(now, self.unit),
                raft::Message::TimeoutNow { term } if term >= raft.term() => {
                    self.handover.note(now, self.unit);
                    self.cause = Some(Cause::Asked { leader: *from });
                }
                _ => {}
            },
            Input::Link { peer, up } => self.peers.entry(*peer).or_default().set_link(*up),
            _ => {}
        }
    }

    /// Notes that Raft has changed to `role`. `former` is the leader that was known before.
    pub(crate) fn follow_role(&mut self, now: Mono, raft: &Raft, (role, former): (Role, Option<NodeId>)) {
        if raft.leader().is_some() {
            self.elections = LocalHealth::new(ELECTION_SCORE_MAX);
            self.cause = None;
            self.next_review = now;
            return;
        }

        if let Some(leader) = former
            && leader != self.me
            && self.cause.is_none()
        {
            self.cause = Some(self.cause_of_suspicion(leader, now, raft));
            self.peers.values_mut().for_each(Peer::hurry);
        }

        if role == Role::Candidate {
            let cause = self.cause.unwrap_or(Cause::NoLeader);
            // If another election follows, this one has had no result.
            self.cause = Some(Cause::NoResult);
            self.elections.worsen(u32::from(cause == Cause::NoResult));
            self.notify(Notice::Election { term: raft.term(), cause });
        }
    }

    fn cause_of_suspicion(&self, leader: NodeId, now: Mono, raft: &Raft) -> Cause {
        if self.peers.get(&leader).is_some_and(|peer| peer.is_down) {
            return Cause::Disconnected { leader };
        }
        let silence = raft.leader_silence(now);
        let heartbeats = self.heartbeats.as_ref().filter(|heartbeats| heartbeats.leader == leader);
        Cause::Silence { leader, silence, phi: heartbeats.map(|heartbeats| heartbeats.phi(silence)) }
    }

    /// Whether it is time for [`Detector::review`].
    pub(crate) fn is_due(&self, now: Mono) -> bool {
        now >= self.next_review
    }

    /// Sends the probes that are due, and draws the conclusions. Returns the member to hand over
    /// to, if this node leads and should not.
    pub(crate) fn review(&mut self, cx: &Context<'_>, raft: &Raft, fx: &mut impl Outlet) -> Option<NodeId> {
        self.next_review = cx.now + raft.config().heartbeat / 2;
        if self.own.is_unfit {
            self.own.unfit_since.get_or_insert(cx.now);
        } else {
            self.own.unfit_since = None;
        }
        self.follow_members(raft, fx);
        self.follow_leader(raft);
        self.timing = self.estimate(cx.now, raft);
        self.send_probes(cx, raft, fx);

        let sheds_clients = self.own.is_stalled(cx.now) && self.are_others_sound(cx.now, raft);
        if sheds_clients != self.sheds_clients {
            self.sheds_clients = sheds_clients;
            self.notify(if sheds_clients { Notice::ShedsClients } else { Notice::TakesClients });
        }
        self.review_leadership(cx.now, raft)
    }

    /// Keeps a `Peer` for each other member, and notes which of them understand probes.
    fn follow_members(&mut self, raft: &Raft, fx: &impl Outlet) {
        let configuration = raft.configuration();
        self.peers.retain(|id, _| configuration.is_voter(*id) || configuration.learners.contains(id));
        for id in configuration.members().filter(|id| *id != self.me) {
            self.peers.entry(id).or_default().set_readable(fx.peers().reads(id, crate::Level::PROBES));
        }
    }

    /// Begins new statistics of heartbeats if the leader or its intervals have changed.
    fn follow_leader(&mut self, raft: &Raft) {
        let Some(leader) = raft.leader() else {
            // The gaps stay, in case the suspicion was false.
            if let Some(heartbeats) = &mut self.heartbeats {
                heartbeats.is_current = false;
            }
            return;
        };
        let report = self.peers.get(&leader).and_then(Peer::last_report);
        match (&mut self.heartbeats, report) {
            (Some(known), Some(report)) if known.describes(leader, &report) => known.is_current = true,
            _ => self.heartbeats = report.map(|report| Heartbeats::new(leader, &report, self.unit)),
        }
    }

    /// The estimates for Raft, as of the last review.
    pub(crate) fn timing(&self) -> Timing {
        self.timing
    }

    /// The time that a forwarded change may need until its entry is back, if large messages take
    /// `transit` to the leader now.
    pub(crate) fn forwarding_time(&mut self, now: Mono, transit: Duration) -> Duration {
        // `transit` falls as soon as a large change has arrived, but its entry needs as long to
        // return. So a peak is remembered for twice its length.
        if transit >= self.longest_transit || now.since(self.longest_transit_at) > self.longest_transit * 2 {
            self.longest_transit = transit;
            self.longest_transit_at = now;
        }
        // Other entries may be ahead of it on the way back, and it may wait for a sync that has
        // just begun. A copy that is sent too early delays the answer itself.
        (self.longest_transit * 2 + self.timing.round_trip + self.timing.sync) * 2
    }

    /// Computes Raft's times from the present measurements.
    fn estimate(&self, now: Mono, raft: &Raft) -> Timing {
        let mut timing = Timing::new(raft.config());
        let most = self.unit * ESTIMATE_ELECTIONS_MAX;
        let own_sync = self.own.sync(now);

        // A peer that has reported nothing is taken to be like this node.
        let sync_of = |id| self.report_of(id, now).map_or(own_sync, |report| report.sync);
        timing.sync = quickest_majority(voters_of(raft), sync_of).unwrap_or_default().min(most);
        timing.round_trip = self.longest_round_trip(now, raft).min(most);

        if self.flaw != Some(DetectorFlaw::FixedElectionWait) {
            // A vote takes a round trip and a sync, and an election gets twice that time.
            let needed = (timing.round_trip + timing.sync.max(own_sync).min(most)) * 2;
            timing.election = self.elections.scale(needed.max(self.unit));
        }
        // A node that is unfit, or whose disk is much slower than the majority's, lets others stand
        // first.
        let is_poor = self.own.is_unfit || own_sync > timing.sync * 2 + self.unit / 4;
        timing.reluctance = if is_poor { self.unit / 4 + timing.round_trip * 2 } else { Duration::ZERO };

        if let Some(heartbeats) = &self.heartbeats {
            let leader = self.peers.get(&heartbeats.leader);
            let health = self.worse_health(leader);
            let round_trip = leader.and_then(|peer| peer.round_trip).unwrap_or_default().min(most);
            let (busy, at_rest) = heartbeats.patience(round_trip);
            timing.silence = health.scale(busy);
            timing.silence_at_rest = health.scale(at_rest);
        }
        timing
    }

    /// The longest round trip to a voter that answers. The last leader counts too, until it has
    /// been silent for long: its measurement is the freshest until the others are pinged again.
    fn longest_round_trip(&self, now: Mono, raft: &Raft) -> Duration {
        let is_fresh = raft.leader_silence(now) < self.unit * probes::FOLLOWER_ELECTIONS;
        let last_leader = if is_fresh { self.heartbeats.as_ref().map(|it| it.leader) } else { None };
        let counts = |id: NodeId, peer: &Peer| {
            last_leader == Some(id) || (raft.configuration().is_voter(id) && peer.answers(now, self.unit))
        };
        let counted = self.peers.iter().filter(|(id, peer)| counts(**id, peer));
        counted.filter_map(|(_, peer)| peer.round_trip).max().unwrap_or_default()
    }

    /// The local health of this node, or the leader's if that is worse. A member that knows that it
    /// is slow waits longer for others, and they wait longer for it.
    fn worse_health(&self, leader: Option<&Peer>) -> LocalHealth {
        let mut health = self.own.health;
        let leader_score = leader.and_then(Peer::last_report).map_or(0, |report| report.health);
        health.worsen(leader_score.saturating_sub(health.score()));
        health
    }

    /// A peer's report, unless it is too old to be of use.
    fn report_of(&self, id: NodeId, now: Mono) -> Option<Report> {
        self.peers.get(&id)?.report_within(now, self.unit * ESTIMATE_ELECTIONS_MAX)
    }
}

fn voters_of(raft: &Raft) -> Voters<'_> {
    let configuration = raft.configuration();
    Voters::joint(&configuration.voters, &configuration.outgoing)
}

/// The time within which a majority is done, if each voter takes `time`.
fn quickest_majority(voters: Voters<'_>, time: impl Fn(NodeId) -> Duration) -> Option<Duration> {
    // `reached` finds the highest value that a majority has, so the order of times is reversed.
    voters.reached(|id| std::cmp::Reverse(time(id))).map(|reached| reached.0)
}
