//! How a member processes rumours about others, and refutes those about itself.
//!
//! A claim overrides an entry of the table if it is about a higher incarnation, or about the same
//! incarnation and a later state (Alive < Suspect < Failed < Left). So a member refutes a claim by
//! announcing itself with a higher incarnation, which it must first have reserved on disk.
//!
//! A *rumour* is a claim about one incarnation of one member. A member is *present* while it is
//! alive or suspect. A suspect counts as failed after a timeout, which further accusers shorten.
//!
//! The reservation keeps a member from using an incarnation again after a restart. One write allows
//! all incarnations up to `reserve.upto`, and the next is made when half of them are used. An
//! incarnation above that waits in `reserve.wanted` until such a write is durable.

use alloc::vec::Vec;

use synod_machine::{Context, NodeId, Ticket};

use super::permutation::Permutation;
use super::types::{Claim, Event, Incarnation, Member, Message, Phase, Rumour, State, Timer, Write};
use super::{Fx, Reservation, Suspicion, Swim};
use crate::credible::credible_max;

impl Swim {
    pub(super) fn on_rumours(&mut self, rumours: Vec<Rumour>, cx: &Context<'_>, fx: &mut Fx) {
        for rumour in rumours {
            self.on_rumour(rumour, cx, fx);
        }
    }

    /// Processes a rumour. If it overrides what is known, this member spreads it, too.
    pub(super) fn on_rumour(&mut self, rumour: Rumour, cx: &Context<'_>, fx: &mut Fx) {
        // An implausibly high incarnation is dropped, because a member could not refute a claim
        // about the highest possible one. For an unknown member, the own incarnation is the
        // yardstick.
        let yardstick = self.table.get(rumour.node).map_or(self.incarnation, |member| member.incarnation);
        if rumour.incarnation.0 > credible_max(yardstick.0) {
            fx.note("swim nonsense", 1);
            return;
        }
        if rumour.node == self.me {
            self.on_rumour_about_self(&rumour, fx);
            return;
        }
        if let Claim::Alive { metadata } = &rumour.claim
            && metadata.len() > self.config.metadata_bytes_max
        {
            fx.note("swim metadata too long", 1);
            return;
        }

        let Some(known) = self.table.get(rumour.node) else {
            self.on_rumour_about_unknown(rumour, fx);
            return;
        };
        let is_newer = (rumour.incarnation, rumour.claim.state()) > (known.incarnation, known.state);
        if is_newer {
            self.apply(rumour, cx, fx);
            return;
        }
        if rumour.incarnation != known.incarnation {
            return;
        }
        match rumour.claim {
            // The announcement of this incarnation arrives after a claim that overrides it. The
            // state stays, but only the announcement has the metadata.
            Claim::Alive { metadata } if known.state != State::Alive => {
                let member = Member { metadata, ..known.clone() };
                self.put(member);
            }
            Claim::Suspect { by } => self.confirm(rumour.node, by, cx, fx),
            _ => {}
        }
    }

    /// Claims that `node` did not answer a probe of the member `by`.
    pub(super) fn claim_unresponsive(&mut self, node: NodeId, by: NodeId, cx: &Context<'_>, fx: &mut Fx) {
        let Some(known) = self.table.get(node) else { return };
        let claim = if self.config.suspicion { Claim::Suspect { by } } else { Claim::Failed { by } };
        let rumour = Rumour { node, incarnation: known.incarnation, claim };
        self.on_rumour(rumour, cx, fx);
    }

    /// Claims that a suspect has failed, after its timeout.
    pub(super) fn claim_failed(&mut self, node: NodeId, cx: &Context<'_>, fx: &mut Fx) {
        let Some(known) = self.table.get(node).filter(|known| known.state == State::Suspect) else { return };
        let claim = Claim::Failed { by: self.me };
        let rumour = Rumour { node, incarnation: known.incarnation, claim };
        self.on_rumour(rumour, cx, fx);
    }

    /// Forgets a member that failed or left long ago.
    pub(super) fn forget(&mut self, node: NodeId) {
        if self.table.get(node).is_some_and(|member| !member.state.is_present()) {
            self.rumours.remove(node);
            let is_renumbered = self.table.forget(node);
            // The current pass of probes refers to the old slots. An empty order starts a new one.
            if is_renumbered {
                self.order = Permutation::default();
            }
        }
    }

    fn on_rumour_about_unknown(&mut self, rumour: Rumour, fx: &mut Fx) {
        // An unknown member is added only by its own announcement.
        let Claim::Alive { metadata } = &rumour.claim else { return };
        if self.table.known() >= self.config.members_max {
            fx.note("swim members refused", 1);
            return;
        }
        let node = rumour.node;
        let metadata = metadata.clone();
        self.put(Member { node, state: State::Alive, incarnation: rumour.incarnation, metadata });
        fx.emit(Event::Joined(node));
        self.spread(rumour, fx);
    }

    /// Applies a rumour that overrides what is known.
    fn apply(&mut self, rumour: Rumour, cx: &Context<'_>, fx: &mut Fx) {
        let node = rumour.node;
        let Some(known) = self.table.get(node).cloned() else { return };
        let mut member =
            Member { state: rumour.claim.state(), incarnation: rumour.incarnation, ..known.clone() };
        if let Claim::Alive { metadata } = &rumour.claim {
            member.metadata = metadata.clone();
        }
        let has_new_metadata = member.metadata != known.metadata;
        let state = member.state;
        self.put(member);

        if self.suspicions.remove(&node).is_some() {
            fx.disarm(Timer::Suspicion(node));
        }
        if state.is_present() && !known.state.is_present() {
            fx.disarm(Timer::Forget(node));
            fx.emit(Event::Joined(node));
        }
        if !state.is_present() && known.state.is_present() {
            fx.arm(Timer::Forget(node), self.config.forget_after..=self.config.forget_after);
        }

        match (&rumour.claim, known.state) {
            (Claim::Alive { .. }, State::Suspect) => fx.emit(Event::Refuted(node)),
            (Claim::Suspect { by }, _) => {
                let is_news = known.state != State::Suspect;
                self.suspect(node, *by, is_news, cx, fx);
            }
            (Claim::Failed { .. }, State::Alive | State::Suspect) => fx.emit(Event::Failed(node)),
            (Claim::Left, State::Alive | State::Suspect | State::Failed) => fx.emit(Event::Left(node)),
            _ => {}
        }
        if has_new_metadata {
            fx.emit(Event::Changed(node));
        }
        self.spread(rumour, fx);
    }

    /// Starts the timeout of a suspect. `by` is the accuser, or the suspect itself if the accuser
    /// is not known. `is_news` is false if an earlier incarnation was suspected already.
    fn suspect(&mut self, node: NodeId, by: NodeId, is_news: bool, cx: &Context<'_>, fx: &mut Fx) {
        let present = self.table.present();
        let (least, most) = self.config.suspicion_bounds(present);
        // Members that could confirm the suspicion: all but the suspect and the first accuser.
        let others = present.saturating_sub(2);
        let can_be_confirmed =
            self.config.lifeguard.suspicion && others >= self.config.confirmations as usize;
        let needed = if can_be_confirmed { self.config.confirmations } else { 0 };

        let accuser = (by != node).then_some(by);
        let suspicion = Suspicion::new(accuser, cx.now, least, most, needed);
        let wait = suspicion.wait();
        self.suspicions.insert(node, suspicion);
        fx.arm(Timer::Suspicion(node), wait..=wait);
        if is_news {
            fx.emit(Event::Suspected(node));
        }
    }

    /// Counts `by` as a further accuser of the suspect `node`, which may shorten the timeout. As in
    /// `suspect`, `by` is the suspect itself if the accuser is not known.
    fn confirm(&mut self, node: NodeId, by: NodeId, cx: &Context<'_>, fx: &mut Fx) {
        let Some(suspicion) = self.suspicions.get_mut(&node) else { return };
        if by != node && suspicion.confirm(by) {
            let left = suspicion.left(cx.now);
            fx.arm(Timer::Suspicion(node), left..=left);
            // The others need to know, too: each counts the confirmations itself.
            let incarnation = self.table.get(node).map(|member| member.incarnation).unwrap_or_default();
            self.spread(Rumour { node, incarnation, claim: Claim::Suspect { by } }, fx);
        }
    }

    /// Processes a rumour about this member. If it is wrong, it is refuted with a higher
    /// incarnation.
    fn on_rumour_about_self(&mut self, rumour: &Rumour, fx: &mut Fx) {
        if matches!(self.phase, Phase::Leaving(_) | Phase::Left) {
            return;
        }
        let contradicts = match &rumour.claim {
            Claim::Alive { metadata } => {
                rumour.incarnation > self.incarnation
                    || (rumour.incarnation == self.incarnation && *metadata != self.metadata)
            }
            _ => rumour.incarnation >= self.incarnation,
        };
        if !contradicts {
            return;
        }

        // Having been suspected is a sign that this member is slow itself (Lifeguard).
        if self.phase == Phase::Member && rumour.claim.state() != State::Alive {
            self.health.worsen(1);
            fx.note("swim refutations", 1);
        }
        let above = rumour.incarnation.next();
        let flawed = self.config.flaws.refute_without_incarnation && self.phase == Phase::Member;
        self.raise_incarnation(if flawed { self.incarnation } else { above }, fx);
    }

    /// Announces this member with an incarnation of at least `least`: at once if that is reserved
    /// on disk, and otherwise from `on_durable`. Returns the incarnation.
    pub(super) fn raise_incarnation(&mut self, least: Incarnation, fx: &mut Fx) -> Incarnation {
        let wanted = self.reserve.wanted.map_or(least, |wanted| wanted.max(least));
        if wanted <= self.reserve.upto || self.config.flaws.forgetful_incarnation {
            self.announce(wanted, fx);
        } else {
            self.reserve.wanted = Some(wanted);
        }

        // Reserve early, so that a refutation seldom waits for the disk.
        let is_low = wanted.0.saturating_add(self.config.reservation / 2) > self.reserve.upto.0;
        if is_low && self.reserve.pending.is_none() && !self.config.flaws.forgetful_incarnation {
            let upto = Incarnation(wanted.0.saturating_add(self.config.reservation));
            let ticket = fx.write(Write::Reserve(upto));
            self.reserve.pending = Some(Reservation { ticket, upto });
        }
        wanted
    }

    /// Completes a reservation whose write is durable, and makes the announcement that waited for
    /// it.
    pub(super) fn on_durable(&mut self, durable: Ticket, fx: &mut Fx) {
        let Some(Reservation { ticket, upto }) = self.reserve.pending else { return };
        if ticket > durable {
            return;
        }

        self.reserve.pending = None;
        self.reserve.upto = upto;
        // A restart needs only the highest reservation.
        fx.forget(ticket);
        if let Some(wanted) = self.reserve.wanted.take() {
            self.raise_incarnation(wanted, fx);
        }
    }

    /// Spreads the claim that this member is alive. The incarnation must be reserved. The first
    /// announcement makes a starting node a member.
    fn announce(&mut self, incarnation: Incarnation, fx: &mut Fx) {
        if matches!(self.phase, Phase::Leaving(_) | Phase::Left) {
            return;
        }
        self.incarnation = incarnation;
        let metadata = self.metadata.clone();
        self.put(Member { node: self.me, state: State::Alive, incarnation, metadata: metadata.clone() });
        if self.phase == Phase::Starting {
            self.start_probing(fx);
        }
        self.spread(Rumour { node: self.me, incarnation, claim: Claim::Alive { metadata } }, fx);
    }

    /// Begins to spread a rumour.
    pub(super) fn spread(&mut self, rumour: Rumour, fx: &mut Fx) {
        self.rumours.push(rumour);
        if let Some(gossip) = self.config.gossip
            && !self.gossiping
            && self.phase != Phase::Starting
        {
            self.gossiping = true;
            fx.arm(Timer::Gossip, gossip.interval..=gossip.interval);
        }
    }

    /// Sends a round of gossip.
    pub(super) fn gossip(&mut self, fx: &mut Fx) {
        self.gossiping = false;
        let Some(gossip) = self.config.gossip else { return };
        for node in self.choose_members("swim gossip", gossip.fanout, &[], fx) {
            let rumours = self.rumours_for(node);
            if !rumours.is_empty() {
                fx.send(node, Message::Gossip { rumours });
            }
        }
        if !self.rumours.is_empty() {
            self.gossiping = true;
            fx.arm(Timer::Gossip, gossip.interval..=gossip.interval);
        }
    }

    /// Adds or replaces an entry of the table. If that renumbers the slots, the current pass of
    /// probes ends, because it refers to the old ones.
    pub(super) fn put(&mut self, member: Member) {
        let is_renumbered = self.table.put(member);
        if is_renumbered {
            self.order = Permutation::default();
        }
    }
}
