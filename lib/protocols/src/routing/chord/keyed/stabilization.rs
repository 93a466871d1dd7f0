//! Keeping one ring while nodes join and fail: join, stabilize, rectify and fix_fingers.
//!
//! In each round a node asks its first successor (`head`) for its neighbours, adopts its list, and
//! *notifies* it. The notified node decides whether the sender is its new predecessor, which Zave
//! (2017) calls *rectify*. The branches for the flaw `original_join` follow the paper of 2001.
//!
//! Apart from its neighbours, a node keeps its *owned range*: the keys after `owned_after`, up to
//! its own identifier. A new member owns nothing (`None`), and asks for its keys in each
//! notification (`wants_keys`). Its successor then transfers that part of its own range. So the
//! range usually begins at the predecessor, but may differ from that for a while. A notification
//! from the present predecessor is called a *report*, and reports end such a difference.
//!
//! A join and the lookup of a finger are both a *search* for the owner of an identifier. It asks
//! node after node for *advice*, which names the nodes to ask next.

use alloc::vec::Vec;

use super::{
    Advice, Answer, Chord, Event, Fx, GoneReason, Membership, Message, Next, Peer, Purpose, Question,
    RingKey, Search, SearchPurpose, Timer, advise,
};

/// After more than this many notifications in a row from the predecessor, no other node is assumed
/// to own keys between the two, and the owned range is made to begin at the predecessor.
const REPORTS_AFTER_RANGE_MAX: u32 = 4;

impl<K: RingKey> Chord<K> {
    /// Searches for this node's position on the ring, through the next contact.
    pub(super) fn join(&mut self, fx: &mut Fx<'_, K>) {
        if self.is_member() {
            return;
        }
        let me = self.table.me;
        let contacts: Vec<Peer> =
            self.config.contacts.iter().copied().filter(|contact| contact.node != me.node).collect();
        if contacts.is_empty() {
            return;
        }

        self.membership = Membership::Joining;
        let contact = contacts[self.next_contact % contacts.len()];
        self.next_contact += 1;
        let search = Search::through(self.config.ring, me.id, me, contact);
        self.continue_search(SearchPurpose::Join, search, fx);
    }

    /// Joins the ring (Zave, figure 4): adopts the predecessor, and the successor list in its
    /// `advice` from `owner` on. `owner` has owned this node's identifier so far, and becomes its
    /// successor.
    fn complete_join(&mut self, predecessor: Peer, owner: Peer, advice: Advice, fx: &mut Fx<'_, K>) {
        if self.config.flaws.original_join {
            // Paper of 2001, figure 6: successor = n'.find_successor(n), predecessor = nil.
            self.table.set_successors(owner, &[]);
            self.table.predecessor = None;
        } else {
            let from_owner = advice.successors.iter().position(|peer| *peer == owner).unwrap_or(0);
            let after_owner = advice.successors.get(from_owner + 1..).unwrap_or_default();
            self.table.set_successors(owner, after_owner);
            self.table.predecessor = Some(predecessor);
        }

        self.membership = Membership::Member;
        self.drop_all_keys();
        // Without the flaw, the node serves nothing until its successor has sent the keys.
        self.owned_after = self.config.flaws.serve_at_once.then_some(predecessor.id);
        fx.emit(Event::Joined);
        self.arm_timers(fx);
        self.stabilize(fx);
    }

    pub(super) fn arm_timers(&mut self, fx: &mut Fx<'_, K>) {
        let round = self.config.stabilize_every;
        let finger = self.config.fix_finger_every;
        // The delay is random, so that nodes do not act at the same time. The first round begins
        // late enough for all founders to be up.
        fx.arm(Timer::Stabilize, round / 2..=round + round / 2);
        fx.arm(Timer::FixFinger, finger / 2..=finger + finger / 2);
    }

    /// Begins a round of stabilization (Zave, figure 5): asks the first successor for its
    /// neighbours.
    pub(super) fn stabilize(&mut self, fx: &mut Fx<'_, K>) {
        if !self.is_member() {
            return;
        }
        fx.arm(Timer::Stabilize, self.config.stabilize_every..=self.config.stabilize_every);
        if self.has_call(|purpose| matches!(purpose, Purpose::Successor | Purpose::Candidate)) {
            return;
        }
        if self.config.flaws.original_join {
            self.check_predecessor(fx);
        }
        self.ask_successor(fx);
    }

    fn ask_successor(&mut self, fx: &mut Fx<'_, K>) {
        let me = self.table.me;
        match self.table.head() {
            // This is the only node of its ring, so its predecessor is also its successor.
            Some(head) if head == me => {
                if let Some(peer) = self.table.predecessor.filter(|peer| *peer != me) {
                    self.ask_candidate(peer, head, fx);
                }
            }
            Some(head) => self.call(head, Question::Neighbours, Purpose::Successor, fx),
            None => self.on_isolated(fx),
        }
    }

    /// Stabilize: adopts the successor's list, and asks its predecessor if that is nearer.
    pub(super) fn on_successor_answer(&mut self, head: Peer, answer: Answer, fx: &mut Fx<'_, K>) {
        let Answer::Neighbours { predecessor, successors } = answer else {
            fx.note("chord.answers_strange", 1);
            return;
        };
        self.table.set_successors(head, &successors);
        match predecessor {
            Some(peer) if self.config.ring.between(self.table.me.id, peer.id, head.id) => {
                self.ask_candidate(peer, head, fx)
            }
            _ => self.notify_successor(fx),
        }
    }

    /// Asks a node between this one and its successor, which may be the better successor.
    fn ask_candidate(&mut self, peer: Peer, head: Peer, fx: &mut Fx<'_, K>) {
        if self.config.flaws.original_join {
            // Paper of 2001: adopt it at the front of the list without asking it.
            let rest = if head == self.table.me { Vec::new() } else { self.table.successors.clone() };
            self.table.set_successors(peer, &rest);
            self.notify_successor(fx);
        } else {
            self.call(peer, Question::Neighbours, Purpose::Candidate, fx);
        }
    }

    /// Stabilize: the nearer node has answered, so it becomes the first successor.
    pub(super) fn on_candidate_answer(&mut self, peer: Peer, answer: Answer, fx: &mut Fx<'_, K>) {
        if let Answer::Neighbours { successors, .. } = answer {
            self.table.set_successors(peer, &successors);
        }
        self.notify_successor(fx);
    }

    pub(super) fn on_successor_gone(&mut self, head: Peer, fx: &mut Fx<'_, K>) {
        self.remove_peer(head, fx);
        if self.is_member() {
            self.ask_successor(fx);
        }
    }

    pub(super) fn notify_successor(&mut self, fx: &mut Fx<'_, K>) {
        let me = self.table.me;
        let Some(head) = self.table.head().filter(|head| *head != me) else { return };
        let wants_keys = self.owned_after.is_none() && self.membership == Membership::Member;
        fx.send(head.node, Message::Notify { peer: me, wants_keys });
    }

    /// Processes a notification (Zave, figure 6: rectify).
    pub(super) fn on_notify(&mut self, peer: Peer, wants_keys: bool, fx: &mut Fx<'_, K>) {
        let me = self.table.me;
        if !self.is_member() || peer.node == me.node {
            return;
        }
        match self.table.predecessor {
            Some(before) if before == peer => self.on_predecessor_report(peer, wants_keys, fx),
            Some(before) if !self.config.ring.between(before.id, peer.id, me.id) => {
                // The sender is farther, so it replaces the predecessor only if that is dead.
                if !self.config.flaws.original_join && !self.is_checking_predecessor() {
                    let purpose = Purpose::Predecessor { instead: Some(peer), wants_keys };
                    self.call(before, Question::Neighbours, purpose, fx);
                }
            }
            // The sender is nearer, or there is no predecessor.
            _ => {
                self.table.predecessor = Some(peer);
                self.transfer_range_to(peer, wants_keys, fx);
            }
        }
    }

    fn is_checking_predecessor(&self) -> bool {
        self.has_call(|purpose| matches!(purpose, Purpose::Predecessor { .. }))
    }

    /// Handles a notification of the current predecessor. If the owned range has begun elsewhere
    /// for several of them in a row, it is made to begin there.
    fn on_predecessor_report(&mut self, peer: Peer, wants_keys: bool, fx: &mut Fx<'_, K>) {
        if wants_keys {
            self.transfer_range_to(peer, wants_keys, fx);
        }

        let ring = self.config.ring;
        let me = self.table.me.id;
        // The range still includes a predecessor that has joined and has not got its keys yet.
        let awaits_transfer = |after| wants_keys && ring.between(after, peer.id, me);
        let begins_elsewhere =
            self.owned_after.is_some_and(|after| after != peer.id && !awaits_transfer(after));
        if begins_elsewhere {
            self.reports_after_range += 1;
        } else {
            self.reports_after_range = 0;
        }
        if self.reports_after_range > REPORTS_AFTER_RANGE_MAX {
            self.owned_after = Some(peer.id);
        }
    }

    /// Replaces the predecessor `gone` by `instead`, the node whose notification caused the check.
    /// `wants_keys` is from that notification.
    pub(super) fn on_predecessor_gone(
        &mut self,
        gone: Peer,
        instead: Option<Peer>,
        wants_keys: bool,
        how: GoneReason,
        fx: &mut Fx<'_, K>,
    ) {
        if self.table.predecessor != Some(gone) {
            return;
        }
        self.table.predecessor = instead;
        let Some(peer) = instead else { return };
        // A node that left has transferred its range before. If it crashed, its range falls to this
        // node.
        let has_left = how == GoneReason::Said { left: true };
        if !has_left && self.owned_after.is_some() {
            self.owned_after = Some(peer.id);
        }
        self.transfer_range_to(peer, wants_keys, fx);
    }

    /// Checks whether the predecessor is alive, and forgets it otherwise, as in the paper of 2001.
    fn check_predecessor(&mut self, fx: &mut Fx<'_, K>) {
        if let Some(peer) = self.table.predecessor
            && peer != self.table.me
            && !self.is_checking_predecessor()
        {
            let purpose = Purpose::Predecessor { instead: None, wants_keys: false };
            self.call(peer, Question::Neighbours, purpose, fx);
        }
    }

    /// Removes a node that is dead or asks to join again.
    pub(super) fn remove_peer(&mut self, peer: Peer, fx: &mut Fx<'_, K>) {
        self.table.forget(peer.node);
        if self.table.successors.is_empty() {
            let me = self.table.me;
            if self.table.predecessor.is_some_and(|before| before == peer || before == me) {
                // There were two nodes, and now there is one. A range from itself to itself is the
                // whole ring.
                self.table.predecessor = Some(me);
                if self.owned_after.is_some() {
                    self.owned_after = Some(me.id);
                }
                self.table.set_successors(me, &[]);
            } else {
                self.on_isolated(fx);
            }
        }
    }

    /// Drops the keys and joins the ring again, because all successors are dead.
    fn on_isolated(&mut self, fx: &mut Fx<'_, K>) {
        fx.note("chord.isolated", 1);
        fx.emit(Event::Isolated);
        self.membership = Membership::Outside { left: false };
        self.owned_after = None;
        self.drop_all_keys();
        self.table.predecessor = None;
        self.join(fx);
    }

    /// Looks up the next finger. Fingers up to the first successor need no lookup.
    pub(super) fn fix_finger(&mut self, fx: &mut Fx<'_, K>) {
        if !self.is_member() {
            return;
        }
        fx.arm(Timer::FixFinger, self.config.fix_finger_every..=self.config.fix_finger_every);
        let ring = self.config.ring;
        let me = self.table.me;
        let Some(head) = self.table.head().filter(|head| *head != me) else { return };

        for _ in 0..ring.bits() {
            let index = self.next_finger;
            self.next_finger = (index + 1) % ring.bits();
            let start = ring.finger_start(me.id, index);
            if ring.up_to(me.id, start, head.id) {
                self.table.fingers[index as usize] = Some(head);
            } else if !self.searches.contains_key(&SearchPurpose::Finger(index)) {
                let search = Search::new(ring, start, advise(&self.table, start));
                self.continue_search(SearchPurpose::Finger(index), search, fx);
                return;
            }
        }
    }

    /// Takes the next step of a search.
    fn continue_search(&mut self, purpose: SearchPurpose, mut search: Search, fx: &mut Fx<'_, K>) {
        match search.step() {
            Next::Ask(peer) => {
                let joining = (purpose == SearchPurpose::Join).then_some(self.table.me);
                let question = Question::Route { key: search.key(), joining };
                self.searches.insert(purpose, search);
                self.call(peer, question, Purpose::Search(purpose), fx);
            }
            Next::Found { owner, predecessor } => {
                self.searches.remove(&purpose);
                match purpose {
                    SearchPurpose::Join if self.membership != Membership::Joining => {}
                    // The ring still believes that this node is a member, from before its restart.
                    SearchPurpose::Join if owner == self.table.me => self.join_later(fx),
                    SearchPurpose::Join => self.complete_join(predecessor, owner, search.last().clone(), fx),
                    SearchPurpose::Finger(index) => {
                        let finger = if owner == self.table.me { None } else { Some(owner) };
                        self.table.fingers[index as usize] = finger;
                    }
                }
            }
            Next::Lost => {
                self.searches.remove(&purpose);
                if purpose == SearchPurpose::Join {
                    self.join_later(fx);
                }
            }
        }
    }

    fn join_later(&mut self, fx: &mut Fx<'_, K>) {
        fx.note("chord.joins_repeated", 1);
        let least = self.config.retry_after;
        let most = self.config.stabilize_every.max(least);
        fx.arm(Timer::Join, least..=most);
    }

    pub(super) fn on_search_answer(&mut self, purpose: SearchPurpose, answer: Answer, fx: &mut Fx<'_, K>) {
        let Some(mut search) = self.searches.remove(&purpose) else { return };
        match answer {
            Answer::Advice(advice) => search.advised(advice),
            _ => fx.note("chord.answers_strange", 1),
        }
        self.continue_search(purpose, search, fx);
    }

    pub(super) fn on_search_failed(&mut self, purpose: SearchPurpose, peer: Peer, fx: &mut Fx<'_, K>) {
        if let Some(mut search) = self.searches.remove(&purpose) {
            search.failed(peer.node);
            self.continue_search(purpose, search, fx);
        }
    }
}
