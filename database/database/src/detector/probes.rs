//! Pings between members, direct and through others (SWIM, section 3.1).
//!
//! A leader pings each member once in an election timeout (`unit`), beside a heartbeat. Other pairs
//! ping less often, unless something is in doubt. A member that does not answer is pinged through
//! others, the *helpers*. If it answers these and still not the direct ping, the link is at fault,
//! and the driver is asked for a detour.
//!
//! ```text
//! origin --PingRequest--> helper --IndirectPing--> target
//! origin <----Reached---- helper <--IndirectAck--- target
//! ```
//!
//! A peer is *doubted* while a ping to it is overdue, which is when the helpers are asked. It is
//! *hurried* if its next ping is due after a quarter of `unit` already. It is *readable* if its
//! program is known to understand probes.

use std::time::Duration;

use synod_machine::{Context, Mono, NodeId};
use synod_raft::{Raft, Role};

use super::peer::Relay;
use super::report::Report;
use super::{Detector, DetectorFlaw, Notice, Peer};
use crate::codec::{record, variants};
use crate::level::PeerLevels;

/// The detector's access to its node.
pub(crate) trait Outlet {
    /// The links to the peers, and the formats that they read.
    fn peers(&self) -> &PeerLevels;
    fn send_probe(&mut self, to: NodeId, probe: Probe);
    /// Counts a detour round a bad link.
    fn note_detour(&mut self);
    /// Chooses at random which of so many helpers is asked first.
    fn choose_helper(&mut self, helpers: u32) -> u32;
}

/// The election timeouts that a member which does not lead waits between two pings to one peer.
pub(super) const FOLLOWER_ELECTIONS: u32 = 4;
/// In a large cluster such a member waits longer, so that it sends only about this many pings in an
/// election timeout.
const FOLLOWER_PINGS_MAX: u32 = 4;
/// The most helpers that are asked to ping a member. In a cluster of five, these are all the
/// others.
const HELPERS_MAX: usize = 3;
/// The election timeouts before a detour is requested again.
const DETOUR_ELECTIONS: u32 = 2;
/// A larger offset of clocks is reported, as in etcd.
const OFFSET_MAX: Duration = Duration::from_secs(1);

/// A message between the detectors of two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Probe {
    /// Requests an [`Probe::Ack`].
    Ping {
        /// The answer repeats it.
        stamp: Stamp,
        /// The sender's state.
        report: Report,
        /// The sender is a leader that considers handing over to a faster member, so the receiver
        /// should measure its links again.
        compares: bool,
    },
    /// The answer to a ping.
    Ack {
        /// As in the ping.
        stamp: Stamp,
        /// The sender's state.
        report: Report,
        /// The sender's wall clock, since 1970.
        clock: Duration,
        /// How long its large messages take to the receiver.
        transit: Duration,
    },
    /// Asks the receiver to ping the named member for the sender. This variant and the next three
    /// are the four legs of an indirect ping.
    PingRequest(NodeId),
    /// A ping on behalf of the named member.
    IndirectPing(NodeId),
    /// The answer to a ping on behalf of the named member.
    IndirectAck(NodeId),
    /// The named member has answered the ping that the receiver requested.
    Reached(NodeId),
}

/// Identifies a ping to its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stamp {
    /// See [`Detector::life`].
    life: u64,
    /// The sender's monotonic time.
    sent: Duration,
}

variants!(Probe {
    0 => Ping { stamp, report, compares },
    1 => Ack { stamp, report, clock, transit },
    2 => PingRequest(target),
    3 => IndirectPing(origin),
    4 => IndirectAck(origin),
    5 => Reached(target),
});
record!(Stamp { life, sent });

impl Detector {
    /// Sends the pings that are due, and looks for detours to the doubted peers.
    pub(super) fn send_probes(&mut self, cx: &Context<'_>, raft: &Raft, fx: &mut impl Outlet) {
        let now = cx.now;
        let unit = self.unit;
        let compares = self.handover.is_comparing();
        let usual_interval = match raft.role() {
            Role::Leader => unit,
            _ => unit * FOLLOWER_ELECTIONS.max(self.peers.len() as u32 / FOLLOWER_PINGS_MAX),
        };
        // A member that may be stalled has to know whether the others are too.
        let may_be_stalled = self.own.is_unfit || self.own.sync(now) > self.own.stall() / 2;
        let is_urgent = compares || may_be_stalled;

        let ids: Vec<NodeId> = self.peers.keys().copied().collect();
        for id in ids {
            let peer = &self.peers[&id];
            let interval = if is_urgent || peer.is_hurried { unit / 4 } else { usual_interval };
            if !peer.is_readable {
                // This peer cannot be pinged, because its program is too old or not known. While it
                // is disconnected, it counts as not answering, because helpers may know its program
                // and reach it.
                let is_connected = fx.peers().is_connected(id);
                let peer = self.peer(id);
                peer.unanswered = if is_connected { None } else { peer.unanswered.or(Some(now)) };
            } else if peer.pinged.is_none_or(|at| now.since(at) >= interval) {
                let stamp = Stamp { life: self.life, sent: now.since_start() };
                fx.send_probe(id, Probe::Ping { stamp, report: self.report(now, raft), compares });
                let peer = self.peer(id);
                peer.pinged = Some(now);
                peer.is_hurried = false;
                peer.unanswered.get_or_insert(now);
            }
            if self.peers[&id].is_doubted(now, unit) && self.flaw != Some(DetectorFlaw::NoDetours) {
                self.look_for_detour(now, id, usual_interval, fx);
            }
        }
    }

    /// Requests a detour if a helper has reached `target`. Otherwise it asks the helpers, about
    /// once in the usual `interval` of pings.
    fn look_for_detour(&mut self, now: Mono, target: NodeId, interval: Duration, fx: &mut impl Outlet) {
        let unit = self.unit;
        let peer = self.peer(target);
        // A member that was paused answers all pings at once, in any order. So the direct answer
        // gets a moment to follow that of the helper.
        let reached = peer.helper.take_if(|helper| now.since(helper.at) >= unit / 10);
        if let Some(Relay { via, .. }) = reached {
            if peer.detour.is_none_or(|last| now.since(last.at) >= unit * DETOUR_ELECTIONS) {
                peer.detour = Some(Relay { via, at: now });
                fx.note_detour();
                self.notify(Notice::Detour { peer: target, via });
            }
            return;
        }

        if peer.asked_around.is_some_and(|at| now.since(at) < interval.min(unit * DETOUR_ELECTIONS)) {
            return;
        }
        peer.asked_around = Some(now);
        peer.hurry();
        self.ask_helpers(now, target, fx);
    }

    /// Asks some of the peers that answer to ping `target`.
    fn ask_helpers(&self, now: Mono, target: NodeId, fx: &mut impl Outlet) {
        let able = self.peers.iter().filter(|(_, peer)| peer.is_readable && peer.answers(now, self.unit));
        let mut helpers: Vec<NodeId> = able.map(|(id, _)| *id).collect();
        if helpers.len() > HELPERS_MAX {
            let first = fx.choose_helper(helpers.len() as u32);
            helpers.rotate_left(first as usize);
        }
        for helper in helpers.into_iter().take(HELPERS_MAX) {
            fx.send_probe(helper, Probe::PingRequest(target));
        }
    }

    pub(crate) fn receive(
        &mut self,
        cx: &Context<'_>,
        (from, probe): (NodeId, Probe),
        raft: &Raft,
        fx: &mut impl Outlet,
    ) {
        let now = cx.now;
        let is_readable = |id| self.peers.get(&id).is_some_and(|peer| peer.is_readable);
        match probe {
            Probe::Ping { stamp, report, compares } => {
                let clock = cx.wall.since_epoch;
                let transit = cx.credit.transit(from);
                fx.send_probe(from, Probe::Ack { stamp, report: self.report(now, raft), clock, transit });
                if let Some(peer) = self.peers.get_mut(&from) {
                    peer.note_report(now, report);
                }
                if compares {
                    self.peers.values_mut().for_each(Peer::hurry);
                }
            }
            Probe::Ack { stamp, report, clock, transit } => {
                self.on_ack(cx, from, stamp, report, clock, transit)
            }
            Probe::PingRequest(target) if is_readable(target) => {
                fx.send_probe(target, Probe::IndirectPing(from))
            }
            Probe::IndirectAck(origin) if is_readable(origin) => fx.send_probe(origin, Probe::Reached(from)),
            Probe::PingRequest(_) | Probe::IndirectAck(_) => {}
            Probe::IndirectPing(origin) => {
                fx.send_probe(from, Probe::IndirectAck(origin));
                // This node's own link to that member is probably bad too.
                self.peers.entry(origin).and_modify(Peer::hurry);
            }
            Probe::Reached(target) => {
                if let Some(peer) = self.peers.get_mut(&target).filter(|peer| peer.asked_around.is_some()) {
                    peer.helper.get_or_insert(Relay { via: from, at: now });
                }
            }
        }
    }

    /// Learns the round trip, the clock and the state of a peer from the fields of its `Ack`.
    fn on_ack(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        stamp: Stamp,
        report: Report,
        clock: Duration,
        transit: Duration,
    ) {
        let now = cx.now;
        if stamp.life != self.life {
            // An earlier process of this member has sent the ping.
            return;
        }
        let Some(round_trip) = now.since_start().checked_sub(stamp.sent) else { return };
        let Some(peer) = self.peers.get_mut(&from) else { return };

        // The time in a queue of large messages says nothing about the link. Such a queue goes away
        // with its messages, or moves with the leadership.
        let is_queued = transit.max(cx.credit.transit(from)) > round_trip * 2 + self.unit / 10;
        peer.answered(cx, round_trip, clock, is_queued);
        peer.note_report(now, report);

        let offset = peer.offset_beyond(OFFSET_MAX);
        let was_clock_off = peer.is_clock_off;
        peer.is_clock_off = offset.is_some();
        if !was_clock_off && let Some(offset) = offset {
            self.notify(Notice::ClockOffset { peer: from, offset });
        }
    }

    fn report(&self, now: Mono, raft: &Raft) -> Report {
        let config = raft.config();
        Report {
            sync: self.own.sync(now),
            delay: self.own_delay(now, raft),
            is_stalled: self.own.is_stalled(now),
            health: self.own.health.score(),
            heartbeat: config.heartbeat,
            heartbeat_at_rest: config.heartbeat_at_rest.unwrap_or(config.heartbeat),
        }
    }

    fn peer(&mut self, id: NodeId) -> &mut Peer {
        self.peers.entry(id).or_default()
    }
}
