//! [`Guest`]: a program in a real process, which follows orders and reports its steps.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use synod_machine::{Context, Credit, Effect, Effects, Input, Machine, Needs, Never, NodeId, View};

use super::reports::{Circumstances, Given, Order, Pace, Report, Tag, Tape};
use crate::clock::Clock;
use crate::panics::catch_panic;
use crate::program::{Drawn, Encoded, Program};
use crate::stream::nanos;

/// A node of a live run. Its commands are the orders that the [`Host`](super::Host) gets. Unlike
/// other machines, it reads a clock and writes reports during its steps.
pub struct Guest {
    program: Program,
    host_clock: fn() -> Duration,
    report: Box<dyn FnMut(Encoded) + Send>,
    saved: Vec<Encoded>,
    booted: Option<Booted>,
    /// The messages that wait for the boot or for their release. Those that the world has dropped
    /// stay until the run ends.
    held: BTreeMap<Tag, Vec<u8>>,
    released: BTreeSet<Tag>,
}

struct Booted {
    life: u32,
    pace: Pace,
    clock: Clock,
    is_gated: bool,
    sends: u64,
}

/// The driver's credit, and the values that it has given.
struct Asked<'a>(&'a dyn Credit, RefCell<Vec<u64>>);

impl Credit for Asked<'_> {
    fn bytes(&self, peer: NodeId) -> usize {
        let bytes = self.0.bytes(peer);
        self.1.borrow_mut().push(bytes as u64);
        bytes
    }
}

impl Guest {
    /// A guest that waits for its first order. `host_clock` is the clock of
    /// [`Host::clock`](super::Host::clock). `report` must return only when the report has its place
    /// in the order of all reports.
    pub fn new(
        program: Program,
        host_clock: fn() -> Duration,
        report: impl FnMut(Encoded) + Send + 'static,
    ) -> Guest {
        let (held, released) = Default::default();
        Guest {
            program,
            host_clock,
            report: Box::new(report),
            saved: Vec::new(),
            booted: None,
            held,
            released,
        }
    }

    fn obey(&mut self, cx: &Context<'_>, order: Order, fx: &mut Effects<'_, Self>) {
        match order {
            Order::Boot { life, pace, mut clock, is_gated } => {
                clock.restart(pace.time((self.host_clock)()));
                self.booted = Some(Booted { life, pace, clock, is_gated, sends: 0 });
                let saved = self.saved.drain(..).map(|write| write.0).collect();
                self.give(cx, Given::Start(saved), fx);
                for (tag, message) in std::mem::take(&mut self.held) {
                    self.receive(cx, tag, message, fx);
                }
            }
            Order::Command(id, command) => self.give(cx, Given::Command(id, command), fx),
            Order::Release(tag) => match self.held.remove(&tag) {
                Some(message) => self.give(cx, Given::Receive(tag, message), fx),
                None => drop(self.released.insert(tag)),
            },
            Order::Jump(by) => self.booted.iter_mut().for_each(|booted| booted.clock.jump_wall(by)),
        }
    }

    fn receive(&mut self, cx: &Context<'_>, tag: Tag, message: Vec<u8>, fx: &mut Effects<'_, Self>) {
        match &self.booted {
            Some(booted) if !booted.is_gated || self.released.remove(&tag) => {
                self.give(cx, Given::Receive(tag, message), fx)
            }
            _ => drop(self.held.insert(tag, message)),
        }
    }

    /// Steps the machine with an input, and then with each result of its worker.
    fn give(&mut self, cx: &Context<'_>, given: Given, fx: &mut Effects<'_, Self>) {
        let is_understood = self.step_once(cx, &given, fx);
        assert!(is_understood, "expected an input that the machine can decode, found {given:?}");
        while self.step_once(cx, &Given::Done, fx) {}
    }

    fn step_once(&mut self, cx: &Context<'_>, given: &Given, fx: &mut Effects<'_, Self>) -> bool {
        let Booted { life, pace, clock, sends, .. } =
            self.booted.as_mut().expect("the first order is the boot");
        let input = match given.clone() {
            Given::Start(saved) => Input::Start { saved: saved.into_iter().map(Encoded).collect() },
            Given::Receive((from, ..), message) => Input::Receive { from, message: Encoded(message) },
            Given::Fire(timer) => Input::Fire(timer),
            Given::Command(id, command) => Input::Command { id, command: Encoded(command) },
            Given::Durable(ticket) => Input::Durable(ticket),
            Given::Done => Input::Done(()),
        };
        let time = pace.time((self.host_clock)());
        let (now, wall, credit) = (clock.mono(time), clock.wall(time), Asked(cx.credit, RefCell::default()));
        let (own, mut drawn) = (Context { me: cx.me, now, wall, credit: &credit }, Drawn(fx, Vec::new()));
        let Some(stepped) = catch_panic(|| self.program.try_step(&own, input, &mut drawn)).transpose() else {
            return false;
        };
        let step = Circumstances {
            time,
            now: now.since_start(),
            wall: (wall.since_epoch, wall.error),
            choices: Tape::of(drawn.1),
            credit: Tape::of(credit.1.into_inner()),
            effects: stepped.as_ref().ok().map(|(_, hash)| *hash),
        };
        (self.report)(Encoded::of(&Report { node: cx.me, input: given.clone(), step }));
        let real = |delay| {
            let due = clock.time_of(clock.read(time).saturating_add(nanos(delay)));
            pace.stretch(due.duration().saturating_sub(time.duration()))
        };
        for mut effect in stepped.unwrap_or_else(|panic| std::panic::resume_unwind(Box::new(panic))).0 {
            match &mut effect {
                Effect::Send { message, .. } => {
                    *message = Encoded::of(&(*life, *sends, &message));
                    *sends += 1;
                }
                Effect::Arm { least, most, .. } => (*least, *most) = (real(*least), real(*most)),
                // The world has the same replies and events, in their own types.
                Effect::Reply { .. } | Effect::Emit(_) => continue,
                _ => {}
            }
            self.program.forward(effect, fx);
        }
        true
    }
}

impl Machine for Guest {
    type Message = Encoded;
    type Timer = u64;
    type Command = Encoded;
    type Reply = String;
    type Event = String;
    type Write = Encoded;
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { saved } => self.saved = saved,
            Input::Command { command, .. } => self.obey(cx, command.decode().expect("expected an order"), fx),
            Input::Receive { from, message } => {
                let (life, number, Encoded(message)) = message.decode().expect("expected a guest's message");
                self.receive(cx, (from, life, number), message, fx);
            }
            Input::Fire(timer) => self.give(cx, Given::Fire(timer), fx),
            Input::Durable(ticket) => self.give(cx, Given::Durable(self.program.own_ticket(ticket)), fx),
            Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        self.program.inspect(view);
    }
}

impl fmt::Debug for Guest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guest").finish_non_exhaustive()
    }
}
