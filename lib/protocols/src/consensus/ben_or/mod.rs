//! Ben-Or's consensus: processes that flip coins agree on a bit, without any bound on time.
//!
//! # The problem
//!
//! N processes each begin with 0 or 1 and must decide on one of these values. Up to t of them crash
//! and do not come back. Messages take any time, so a crashed process cannot be distinguished from
//! a slow one. No deterministic protocol always ends here, even with t = 1 (Fischer, Lynch and
//! Paterson, 1985; see [`flp`](super::flp)). Ben-Or's gives up the word *always*: it ends with
//! probability 1.
//!
//! # The rules
//!
//! Ben-Or, "Another Advantage of Free Choice: Completely Asynchronous Agreement Protocols", PODC
//! 1983, the protocol for fail-stop processes. Every process goes through rounds of two steps, and
//! counts its own messages like those of others.
//!
//! 1. *Report*: it sends its value to all, and waits for N - t reports of this round. If more than
//!    N / 2 of them have the same value, it proposes that value; otherwise it proposes none.
//! 2. *Proposal*: it sends its proposal to all, and waits for N - t proposals of this round.
//!    - If more than t of them name a value, it decides that value.
//!    - If at least one names a value, it takes that value into the next round.
//!    - Otherwise it flips a coin for its next value.
//!
//! Two values cannot both have more than N / 2 reports, so all proposals of a round name the same
//! value. A process that decides has seen it in more than t proposals. Every other process has
//! missed at most t proposals, so it has seen the value too, and adopts it. In the next round all
//! report this value, and decide it.
//!
//! # What is guaranteed
//!
//! - *Agreement*: no two processes decide different values, whatever the coins show.
//! - *Validity*: a value that is decided was the input of a process. If all inputs are the same,
//!   they are decided in round 1.
//! - *Termination* with probability 1: at the latest when all coins of a round fall alike. With
//!   local coins this holds against any scheduler. With a common coin it does not: see below.
//!
//! # What is assumed
//!
//! Messages between live processes arrive. A minority may crash (t < N / 2), and a process that
//! crashed does not take part again. The scheduler of messages cannot foresee the coins of a
//! process: the driver draws them ([`Effects::choose`](synod_machine::Effects::choose)).
//!
//! # What it costs
//!
//! 2 N (N - 1) messages a round, and one more round of them after the decision. If each process has
//! its own coins, the number of rounds grows with N, exponentially if the scheduler is an
//! adversary.
//!
//! A *common coin* shows the same to all processes (Rabin, "Randomized Byzantine Generals", FOCS
//! 1983). If the scheduler does not see the coins, every round ends with equal values with a
//! probability of at least one half, and the mean is at most 3 rounds for any N. This holds for a
//! fair scheduler only. An adversary that sees a common coin as soon as one process has flipped it
//! can steer a slower process to the other value, round after round. Then the protocol may never
//! end, although every message arrives (Aguilera and Toueg 2012). `synod lab measure
//! ben-or-adversary` plays this adversary: half of its runs never decide.
//!
//! # Where this differs from the paper, and why
//!
//! *A process that decides sends its messages of the next round at once, and stops.* All others
//! report the decided value in that round, so its messages are known in advance. The paper's
//! processes go on for ever.
//!
//! # What is left out
//!
//! The protocol for Byzantine processes (t < N / 5) is missing. So is the dealer of the common
//! coins: [`Coin::Common`] has a seed instead, so the coins are as secret as the seed.
//!
//! # Example
//!
//! Two of three processes begin with 1, and the third has crashed. Each of the two needs the
//! other's messages only.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//! use synod_machine::NodeId;
//! use synod_protocols::consensus::{ben_or::*, binary::*};
//!
//! let config = Arc::new(Config::of([1, 2, 3].map(NodeId)));
//! let mut cluster = synod_sim::manual::Cluster::new();
//! for me in [1, 2].map(NodeId) {
//!     cluster.start(me, Process::new(me, config.clone()));
//!     cluster.command(me, Command::Propose(Bit::One));
//! }
//! cluster.run(Duration::from_secs(1), |_| ());
//! for me in [1, 2].map(NodeId) {
//!     let Some(process) = cluster.machine(me) else { panic!("{me} is up") };
//!     assert_eq!(process.decision(), Some(Bit::One));
//! }
//! ```

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::binary::{BinaryProcess, Bit, Command, REQUESTS_MAX, Reply};
use crate::credible::credible_max;
use crate::pictures;
use crate::position;

mod config;
pub mod cost;
mod describe;
pub mod invariants;
mod message;

#[doc(hidden)]
pub use config::Flaws;
pub use config::{Coin, Config};
pub use message::{Event, Message, Step};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// One of the processes that agree on a bit, with the help of a coin.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    me: NodeId,
    config: Arc<Config>,
    /// The value of the first client's command. The process does not begin before it has one.
    input: Option<Bit>,
    /// Its value in the current round, once it has begun.
    value: Option<Bit>,
    round: u64,
    step: Step,
    /// The messages of the current step and of later ones, its own included: by round and step, the
    /// value of each sender. `None` is a proposal without a value.
    heard: BTreeMap<(u64, Step), BTreeMap<NodeId, Option<Bit>>>,
    decided: Option<Decision>,
    /// The clients that wait for the decision.
    waiting: Vec<RequestId>,
}

/// The value that a process has decided, and the round in which it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Decision {
    round: u64,
    value: Bit,
}

type Fx<'a> = Effects<'a, Process>;

impl Process {
    /// The process `me` of the group that `config` describes.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Arc<Config>) -> Self {
        if let Err(error) = config.validate() {
            panic!("expected a valid configuration, found: {error}");
        }
        Process::new_unchecked(me, config)
    }

    /// As [`Process::new`], but allows too many faults, to show what goes wrong. A process must
    /// still wait for at least one other, or it could go through rounds without end.
    #[doc(hidden)]
    pub fn new_unchecked(me: NodeId, config: Arc<Config>) -> Self {
        Process {
            me,
            config,
            input: None,
            value: None,
            round: 1,
            step: Step::Report,
            heard: BTreeMap::new(),
            decided: None,
            waiting: Vec::new(),
        }
    }

    /// Its round, from 1.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// How far it has come within its current round.
    pub fn step_of_round(&self) -> Step {
        self.step
    }

    /// Its value in this round, once it has begun.
    pub fn value(&self) -> Option<Bit> {
        self.value
    }

    /// The value that it proposes in this round; `None` if it proposes none, or is not in step 2.
    pub fn proposal(&self) -> Option<Bit> {
        let proposals = self.heard.get(&(self.round, Step::Proposal))?;
        proposals.get(&self.me).copied().flatten()
    }

    /// The round in which it has decided.
    pub fn decided_in(&self) -> Option<u64> {
        self.decided.map(|decision| decision.round)
    }

    fn command(&mut self, id: RequestId, Command::Propose(value): Command, fx: &mut Fx<'_>) {
        if let Some(decision) = self.decided {
            fx.reply(id, Reply::Decided(decision.value));
            return;
        }
        if self.waiting.len() >= REQUESTS_MAX {
            fx.reply(id, Reply::Refused);
            return;
        }
        self.waiting.push(id);
        if self.input.is_none() {
            self.input = Some(value);
            self.report(value, fx);
            self.go_on(fx);
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, fx: &mut Fx<'_>) {
        let Message { round, step, value } = message;
        if !self.config.processes.contains(&from) || round > credible_max(self.round) {
            fx.note("ben-or.nonsense", 1);
            return;
        }
        let is_late = (round, step) < (self.round, self.step);
        if self.decided.is_some() || is_late {
            return;
        }

        let heard = self.heard.entry((round, step)).or_default();
        heard.entry(from).or_insert(value);
        self.go_on(fx);
    }

    /// Begins step 1 of the current round with this value.
    fn report(&mut self, value: Bit, fx: &mut Fx<'_>) {
        self.value = Some(value);
        self.enter(Step::Report, Some(value), fx);
    }

    /// Begins a step: sends this process's message to the others, and counts it here.
    fn enter(&mut self, step: Step, value: Option<Bit>, fx: &mut Fx<'_>) {
        self.step = step;
        self.heard.entry((self.round, step)).or_default().insert(self.me, value);
        self.send_all(Message { round: self.round, step, value }, fx);
    }

    fn send_all(&self, message: Message, fx: &mut Fx<'_>) {
        for other in self.config.processes.iter().filter(|other| **other != self.me) {
            fx.send(*other, message);
        }
    }

    /// Completes steps for as long as there are enough messages.
    fn go_on(&mut self, fx: &mut Fx<'_>) {
        while self.input.is_some() && self.decided.is_none() {
            let current = (self.round, self.step);
            let heard = self.heard.get(&current).map_or(0, BTreeMap::len);
            if heard < self.config.awaited() {
                return;
            }
            let heard = self.heard.remove(&current).unwrap_or_default();
            match self.step {
                Step::Report => self.propose(&heard, fx),
                Step::Proposal => self.end_round(&heard, fx),
            }
        }
    }

    /// Ends step 1: proposes the value that more than half of all processes reported, or none.
    fn propose(&mut self, reports: &BTreeMap<NodeId, Option<Bit>>, fx: &mut Fx<'_>) {
        let all =
            if self.config.flaws.majority_of_heard { reports.len() } else { self.config.processes.len() };
        let majority = Bit::BOTH.into_iter().find(|value| count(reports, *value) > all / 2);
        self.enter(Step::Proposal, majority, fx);
    }

    /// Ends step 2: decides, or begins the next round with a proposed value or with a coin.
    fn end_round(&mut self, proposals: &BTreeMap<NodeId, Option<Bit>>, fx: &mut Fx<'_>) {
        let proposed = Bit::BOTH.into_iter().find(|value| count(proposals, *value) > 0);
        // A decision needs more proposals than this.
        let enough = if self.config.flaws.decide_on_one { 0 } else { self.config.faults };
        if let Some(value) = proposed
            && count(proposals, value) > enough
        {
            self.decide(value, fx);
            return;
        }

        self.round += 1;
        let value = proposed.unwrap_or_else(|| self.flip(fx));
        fx.note("ben-or.another round", 1);
        self.report(value, fx);
    }

    fn flip(&self, fx: &mut Fx<'_>) -> Bit {
        fx.note("ben-or.coin", 1);
        match self.config.coin {
            Coin::Local => Bit::of(fx.choose("ben-or.coin", 2).into()),
            Coin::Common { seed } => Bit::of(position::of_numbers(self.round, 0, seed)),
        }
    }

    fn decide(&mut self, value: Bit, fx: &mut Fx<'_>) {
        self.decided = Some(Decision { round: self.round, value });
        self.value = Some(value);
        self.heard.clear();
        fx.emit(Event::Decided { value, round: self.round });
        for id in core::mem::take(&mut self.waiting) {
            fx.reply(id, Reply::Decided(value));
        }

        // Every process reports and proposes this value in the next round. This one stops here, so
        // it sends both messages in advance, or the others might wait for them for ever.
        for step in [Step::Report, Step::Proposal] {
            self.send_all(Message { round: self.round + 1, step, value: Some(value) }, fx);
        }
    }
}

/// How many messages have this value.
fn count(messages: &BTreeMap<NodeId, Option<Bit>>, value: Bit) -> usize {
    messages.values().filter(|found| **found == Some(value)).count()
}

impl BinaryProcess for Process {
    fn id(&self) -> NodeId {
        self.me
    }

    fn input(&self) -> Option<Bit> {
        self.input
    }

    fn decision(&self) -> Option<Bit> {
        self.decided.map(|decision| decision.value)
    }
}

impl Machine for Process {
    type Message = Message;
    type Timer = Never;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::consensus::BEN_OR;
    const SENTENCES: &'static [Sentence] = pictures::consensus::BEN_OR_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Start { .. } | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.list("decided", self.decision());
        view.list("value", self.value);
        view.show("round", self.round);
        view.show("step", self.step);
        let heard = self.heard.get(&(self.round, self.step));
        view.list("heard", heard.into_iter().flat_map(BTreeMap::keys));
        view.show("waiting", self.waiting.len());

        // `_said` is only for the picture: this process's own message in the current step.
        let own = heard.and_then(|heard| heard.get(&self.me));
        let said = own.map(|value| {
            let step = alloc::format!("round {}/{:?}", self.round, self.step);
            let value = value.map_or("?".into(), |value| alloc::format!("{value}"));
            (step, value)
        });
        view.pairs("_said", said);

        if self.input.is_some() && self.decided.is_none() {
            let is_silent = |node: &NodeId| heard.is_none_or(|heard| !heard.contains_key(node));
            view.waits_for(self.config.processes.iter().copied().filter(is_silent));
        }
    }
}
