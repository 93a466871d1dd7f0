//! Which members are up. SWIM decides, and recent traffic corrects it where that is quicker.

use bytes::Bytes;
use synod_machine::{Context, Input, Machine, Mono, Never, NodeId, RequestId, Scope, Ticket};
use synod_protocols::failure::swim::{self, Claim, Incarnation, Rumour, State, Swim};

use super::{Fx, Store, Timer};
use crate::api::Stage;
use crate::messages::{Body, MARK, MARK_MASK, Message, Write};

#[derive(Debug, Default)]
pub struct Peer {
    /// The life and the time of its last message.
    heard: Option<(u64, Mono)>,
    /// Its link is down, or it has not answered a forwarded write.
    is_silent: bool,
}

impl Store {
    /// Notes a message of a peer. Returns whether it comes from a new life.
    pub(super) fn hear(&mut self, node: NodeId, life: u64) -> bool {
        let Some(peer) = self.peers.get_mut(&node) else { return false };
        peer.heard.replace((life, self.now)).is_none_or(|(known, _)| known != life)
    }

    pub(super) fn set_silent(&mut self, node: NodeId, is_silent: bool) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.is_silent = is_silent;
        }
    }

    pub(super) fn life_of(&self, node: NodeId) -> Option<u64> {
        Some(self.peers.get(&node)?.heard?.0)
    }

    /// Whether a node is known to understand all messages of this version.
    pub(super) fn is_current(&self, node: NodeId) -> bool {
        self.life_of(node).is_some_and(|life| life & MARK_MASK == MARK)
    }

    /// Whether a node is expected to answer promptly.
    pub(super) fn is_up(&self, node: NodeId) -> bool {
        let is_heard = |peer: &Peer| peer.heard.is_some() && !peer.is_silent;
        node == self.me || self.peers.get(&node).is_some_and(is_heard) && self.state_of(node) == State::Alive
    }

    /// Whether a node is not worth waiting for. One that is neither up nor gone may only be slow.
    pub(super) fn is_gone(&self, node: NodeId) -> bool {
        node != self.me && !self.state_of(node).is_present()
    }

    fn state_of(&self, node: NodeId) -> State {
        match self.peers.get(&node) {
            None => State::Left,
            Some(Peer { heard: Some((_, at)), .. }) if self.now.since(*at) < self.config.patience => {
                State::Alive
            }
            Some(_) => self.swim.table().get(node).map_or(State::Suspect, |member| member.state),
        }
    }

    /// Tells SWIM of the members that it does not probe yet, and of those that it should no longer
    /// probe. A member that is down or removed cannot announce that itself.
    pub(super) fn align_swim(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let table = self.swim.table();
        let new = self.peers.keys().filter(|node| table.get(**node).is_none()).map(|node| Rumour {
            node: *node,
            incarnation: Incarnation::default(),
            claim: Claim::Alive { metadata: Bytes::new() },
        });
        let removed = table
            .members()
            .filter(|member| member.node != self.me && member.state != State::Left)
            .filter(|member| self.roster.stage(member.node) == Some(Stage::Removed))
            .map(|member| Rumour { node: member.node, incarnation: member.incarnation, claim: Claim::Left });
        for rumour in new.chain(removed).collect::<Vec<_>>() {
            let (from, message) = (rumour.node, swim::Message::Gossip { rumours: vec![rumour] });
            self.step_swim(cx, Input::Receive { from, message }, fx);
        }
    }

    pub(super) fn step_swim(&mut self, cx: &Context<'_>, input: Input<Swim>, fx: &mut Fx) {
        let Store { swim, life, view, roster, settled, log, .. } = self;
        let mut state = |write| {
            log.swim = Some(write);
            Write::State { roster: roster.clone(), settled: settled.clone(), swim: log.swim }
        };
        fx.scope(&mut SwimScope { life: *life, view: *view, state: &mut state }, |fx| {
            swim.step(cx, input, fx)
        });
    }
}

struct SwimScope<'a> {
    life: u64,
    view: u64,
    state: &'a mut dyn FnMut(swim::Write) -> Write,
}

impl Scope<Swim, Store> for SwimScope<'_> {
    fn message(&mut self, _: NodeId, message: swim::Message, _: Option<Ticket>) -> Message {
        Message { life: self.life, view: self.view, body: Body::Swim(message) }
    }

    fn timer(&mut self, timer: swim::Timer) -> Timer {
        Timer::Swim(timer)
    }

    fn write(&mut self, write: swim::Write) -> Write {
        (self.state)(write)
    }

    fn work(&mut self, job: Never, _: &mut Fx) {
        match job {}
    }

    // SWIM gets no commands.
    fn reply(&mut self, _: RequestId, _: swim::Reply, _: &mut Fx) {}

    fn event(&mut self, event: swim::Event, fx: &mut Fx) {
        if let swim::Event::Failed(_) = event {
            fx.note("available.failures detected", 1);
        }
    }

    // Only checkpoints cut the log, since it also holds records.
    fn forget(&mut self, _: Ticket, _: &mut Fx) {}
}
