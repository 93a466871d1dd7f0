//! [`Chatter`]: processes that send messages at random, as the application under logical clocks.

use std::fmt;
use std::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, View};

/// A process that sends a number of messages to random peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chatter {
    peers: Vec<NodeId>,
    /// The longest time between two sends.
    pace: Duration,
    /// The number of sends left.
    left: u64,
    heard: u64,
}

/// A message: its number among those of its sender.
#[derive(Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Word(pub u64);

impl fmt::Debug for Word {
    /// The message has no content, since only its timestamp matters.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("word")
    }
}

/// One in this many sends goes to two peers, so that a step sends two messages.
const TWICE_ONE_IN: u32 = 4;
/// One in this many timers sends nothing: a local event.
const SILENT_ONE_IN: u32 = 5;
/// All processes are up by then.
const FIRST: Duration = Duration::from_millis(15);

impl Chatter {
    /// A process that sends `utterances` messages to these peers.
    pub fn new(peers: Vec<NodeId>, pace: Duration, utterances: u64) -> Self {
        Chatter { peers, pace, left: utterances, heard: 0 }
    }

    fn talk(&mut self, fx: &mut Effects<'_, Self>) {
        if self.peers.is_empty() || fx.choose("silent", SILENT_ONE_IN) == 0 {
            return;
        }
        let listeners = if fx.choose("twice", TWICE_ONE_IN) == 0 { 2 } else { 1 };
        for _ in 0..listeners {
            let peer = self.peers[fx.choose("listener", self.peers.len() as u32) as usize];
            fx.send(peer, Word(self.left));
        }
    }
}

impl Machine for Chatter {
    type Message = Word;
    type Timer = ();
    type Command = Never;
    type Reply = Never;
    type Event = Never;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { .. } => fx.arm((), FIRST..=FIRST + self.pace),
            Input::Fire(()) => {
                self.talk(fx);
                self.left = self.left.saturating_sub(1);
                if self.left > 0 {
                    fx.arm((), Duration::ZERO..=self.pace);
                }
            }
            Input::Receive { .. } => self.heard += 1,
            Input::Command { command, .. } => match command {},
            Input::Done(never) => match never {},
            Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("left to say", self.left);
        view.show("heard", self.heard);
    }
}
