//! Chord for real processes, which restart with the configuration of their first start.
//!
//! That configuration may make the node a founder, but a ring must be founded only once. So the
//! node records on disk that it has run before.

use alloc::vec::Vec;
use core::ops::Deref;

use serde::{Deserialize, Serialize};
use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, Ticket, View,
};

use super::{Call, Chord, Command, Config, Event, Message, Reply, Timer};
use crate::adapter::Converted;
use crate::pictures;

/// A [`Chord`] that founds a ring only at its first start, and joins it after a restart. Its keys
/// are not durable. If all nodes have restarted, give one of them [`Command::FoundRing`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    chord: Chord,
    /// The write of [`Started`], until it is durable.
    unsynced: Option<Ticket>,
}

/// The only write of a [`Node`]: it has run before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Started;

impl Node {
    /// The node `me`, as in [`Chord::new`].
    pub fn new(me: NodeId, config: Config) -> Self {
        Node { chord: Chord::new(me, config), unsynced: None }
    }

    fn start(&mut self, is_first: bool, fx: &mut Effects<'_, Self>) {
        // Answers to the calls of an earlier life may still arrive, so the numbers of calls begin
        // at random. The upper half of the numbers is left free, so that they do not overflow.
        self.chord.next_call = Call(fx.entropy() % (1 << 63));
        if is_first {
            self.unsynced = Some(fx.write(Started));
            return;
        }
        // The founders become contacts. With no founders left, the inner machine joins.
        let Config { founders, contacts, .. } = &mut self.chord.config;
        founders.retain(|founder| !contacts.contains(founder));
        contacts.append(founders);
    }
}

impl Deref for Node {
    type Target = Chord;

    fn deref(&self) -> &Chord {
        &self.chord
    }
}

impl From<Never> for Started {
    fn from(never: Never) -> Self {
        match never {}
    }
}

impl Machine for Node {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Started;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..<Chord>::NEEDS };
    const PICTURES: &'static [Picture] = pictures::routing::CHORD;
    const SENTENCES: &'static [Sentence] = pictures::routing::CHORD_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let input = match input {
            Input::Start { saved } => {
                self.start(saved.is_empty(), fx);
                Input::Start { saved: Vec::new() }
            }
            Input::Receive { from, message } => Input::Receive { from, message },
            Input::Fire(timer) => Input::Fire(timer),
            Input::Command { id, command } => Input::Command { id, command },
            Input::Link { peer, up } => Input::Link { peer, up },
            Input::Durable(_) => {
                self.unsynced = None;
                return;
            }
        };
        let step = |fx: &mut Effects<'_, Self>| fx.scope(&mut Converted, |fx| self.chord.step(cx, input, fx));
        match self.unsynced {
            // No message may leave before `Started` is durable. Otherwise a crash could make this
            // node found the ring a second time, after others have heard from it.
            Some(ticket) => fx.hold(ticket, step),
            None => step(fx),
        }
    }

    fn inspect(&self, view: &mut View) {
        self.chord.inspect(view);
    }

    fn is_routine_message(message: &Message) -> bool {
        <Chord>::is_routine_message(message)
    }
}
