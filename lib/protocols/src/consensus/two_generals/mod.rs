//! Two generals: no number of messengers makes a joint attack certain, if each may be caught.
//!
//! # The problem
//!
//! Two armies must attack a city together; one alone is beaten. The first general decides on an
//! attack at dawn. The generals talk only by messengers, who have to pass the city and may be
//! caught. Each wants to attack only if the other does.
//!
//! # The rules
//!
//! Any protocol of at most k messages, which both know beforehand:
//!
//! 1. The first general sends message 1, *attack*. The receiver of message i < k sends message i +
//!    1, which says that i has arrived.
//! 2. Each message goes by m messengers, each with a copy.
//! 3. At dawn a general attacks if it has received enough messages. How many are enough is part of
//!    the protocol, and may differ between the two. The second general needs at least one, since it
//!    does not know of the plan before.
//!
//! # Why none of them works
//!
//! Suppose that both attack if no message is lost. Take away the last message. Its sender cannot
//! tell, so it attacks. So its receiver must attack as well, and the protocol did not need the last
//! message. Nor the one before, and so on, until the second general attacks without any message.
//! The argument was first published by Akkoyunlu, Ekanadham and Huber (SOSP 1975); the generals are
//! Gray's ("Notes on Data Base Operating Systems", 1978).
//!
//! In the protocols above, the failing run is easy to find. Messages are answered one by one, so a
//! run is given by the number of messages that arrived. The first general's mind changes after an
//! even number, the second's after an odd one. Between the two, one attacks alone. The laboratory's
//! explorer finds this run in each of the protocols.
//!
//! # What is guaranteed
//!
//! Both attack, or neither does, if no message is lost and all arrive before dawn. Otherwise a
//! general can attack alone. More messengers and more messages make that rarer, never impossible.
//!
//! # What is assumed
//!
//! Messages arrive, and within a known time. These are exactly the assumptions that the story takes
//! away.
//!
//! # What it costs
//!
//! m k messengers. With a loss of p each, the second general is informed with a probability of
//! 1 - p^m. `cost.rs` has the formulas.
//!
//! # What is left out
//!
//! The laboratory has no protocols in which both send at the same time, or that decide at random.
//! The argument holds for the former, too. The latter can make the odds of a lone attack as small
//! as one over the number of messages, but not zero (Varghese and Lynch, "A Tradeoff Between Safety
//! and Liveness for Randomized Coordinated Attack Protocols", PODC 1992).

use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, View};

use crate::pictures;

pub mod cost;
mod describe;
pub mod invariants;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The general who decides on the attack.
pub const FIRST: NodeId = NodeId(1);
/// The other one.
pub const SECOND: NodeId = NodeId(2);

/// A protocol, which both generals know beforehand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Protocol {
    /// How many messages there are at most (k).
    pub messages: u32,
    /// How many of them the first general must have received to attack.
    pub first_needs: u32,
    /// How many the second general must have received to attack; at least 1.
    pub second_needs: u32,
    /// How many messengers carry each message (m).
    pub messengers: u32,
    /// The time from the start to dawn.
    pub dawn: Duration,
}

impl Protocol {
    /// A protocol in which each general attacks only if it has received all the messages that are
    /// meant for it, with one messenger for each.
    pub const fn of(messages: u32) -> Self {
        Protocol {
            messages,
            first_needs: messages / 2,
            second_needs: messages.div_ceil(2),
            messengers: 1,
            dawn: Duration::from_secs(1),
        }
    }

    /// All protocols of at most `messages` messages in which both attack if none is lost.
    pub fn all(messages: u32) -> impl Iterator<Item = Self> {
        (1..=messages).map(Protocol::of).flat_map(Protocol::with_lower_needs)
    }

    /// This protocol, and those in which the generals need fewer messages.
    fn with_lower_needs(self) -> impl Iterator<Item = Self> {
        (0..=self.first_needs).flat_map(move |first_needs| {
            (1..=self.second_needs).map(move |second_needs| Protocol { first_needs, second_needs, ..self })
        })
    }
}

/// What one general sends to the other. Its messenger may be caught on the way.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    /// Its number, from 1.
    pub number: u32,
}

impl Message {
    /// The name of its kind in diagrams, and in the lines that describe faults to the simulator.
    pub const fn name(&self) -> &'static str {
        if self.number == 1 { "attack" } else { "received" }
    }
}

/// A request to the first general.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Attack at dawn, together with the other.
    Attack,
}

/// A general's action at dawn.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// This ends well only if the other general attacks too.
    Attacks,
    /// It does not attack, so an attack of the other general would fail.
    Stays,
}

/// The timers of a general.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The time of the attack.
    Dawn,
}

/// One of the two generals, who must both attack at dawn or both stay.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct General {
    me: NodeId,
    protocol: Protocol,
    /// Whether it has been given the command to attack, which only the first general takes.
    has_decided: bool,
    /// How many different messages it has received.
    received: u32,
    /// Its action at dawn; `None` before dawn.
    done: Option<Event>,
}

impl General {
    /// The general `me`.
    pub fn new(me: NodeId, protocol: Protocol) -> Self {
        General { me, protocol, has_decided: false, received: 0, done: None }
    }

    /// Its action, once dawn has come.
    pub fn done(&self) -> Option<Event> {
        self.done
    }

    /// Whether it has been given the command to attack, which only the first general takes.
    pub fn has_decided(&self) -> bool {
        self.has_decided
    }

    /// How many different messages it has received.
    pub fn received(&self) -> u32 {
        self.received
    }

    /// Whether it would attack if it were dawn.
    pub fn is_resolved(&self) -> bool {
        match self.me {
            FIRST => self.has_decided && self.received >= self.protocol.first_needs,
            SECOND => self.received >= self.protocol.second_needs.max(1),
            _ => false,
        }
    }

    fn peer(&self) -> NodeId {
        if self.me == FIRST { SECOND } else { FIRST }
    }

    /// The number of the message that it receives next, if all before have arrived. The first
    /// general receives the even numbers, and the second the odd ones.
    fn awaited(&self) -> u32 {
        let earlier = self.received.saturating_mul(2);
        if self.me == FIRST { earlier.saturating_add(2) } else { earlier.saturating_add(1) }
    }

    /// Sends a message by all its messengers, unless the protocol has ended before this number.
    fn send(&self, number: u32, fx: &mut Effects<'_, Self>) {
        if number <= self.protocol.messages {
            for _ in 0..self.protocol.messengers {
                fx.send(self.peer(), Message { number });
            }
        }
    }

    fn receive(&mut self, from: NodeId, Message { number }: Message, fx: &mut Effects<'_, Self>) {
        if from != self.peer() || number > self.protocol.messages {
            fx.note("generals.nonsense", 1);
            return;
        }
        // Only the first of several copies counts.
        if number == self.awaited() && self.done.is_none() {
            self.received += 1;
            self.send(number + 1, fx);
        }
    }
}

impl Machine for General {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Never;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, bounded_delay: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::consensus::GENERALS;
    const SENTENCES: &'static [Sentence] = pictures::consensus::GENERALS_SAY;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { .. } => fx.arm(Timer::Dawn, self.protocol.dawn..=self.protocol.dawn),
            Input::Command { command: Command::Attack, .. } => {
                if self.me == FIRST && !self.has_decided && self.done.is_none() {
                    self.has_decided = true;
                    self.send(1, fx);
                }
            }
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Fire(Timer::Dawn) => {
                let event = if self.is_resolved() { Event::Attacks } else { Event::Stays };
                self.done = Some(event);
                fx.note("generals.attacks", u64::from(event == Event::Attacks));
                fx.emit(event);
            }
            Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.list("at dawn", self.done);
        view.flag("would attack", self.is_resolved());
        view.show("received", self.received);
    }
}
