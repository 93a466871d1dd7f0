//! [`Stepper`]: a driver without links or a disk, for machines that speak the protocols of others.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant, SystemTime};

use synod_machine::{
    Action, Context, Effect, Input, Kinds, Machine, Mono, NodeId, Runner, Ticket, Unlimited, Wall,
};

use crate::draw::Draw;
use crate::recording::Recording;

/// If reading both clocks takes longer, the thread was interrupted between them.
const READING_MAX: Duration = Duration::from_micros(1);
/// How often the clocks are read for one step at most.
const READINGS_MAX: u32 = 4;

/// Steps a machine on the caller's thread, with real clocks, timers and random numbers.
///
/// The caller takes the machine's sends, replies, events, writes and jobs from
/// [`Stepper::next_action`], and calls [`Stepper::fire`] at the [`Stepper::deadline`]. No write ever
/// becomes durable, so the machine must hold nothing back for one.
pub struct Stepper<M: Machine> {
    machine: M,
    runner: Runner<M, Mono>,
    start: Instant,
    wall_error: Duration,
    draw: Draw,
    /// Empty between steps; kept for its allocation.
    effects: Vec<Effect<M>>,
    actions: VecDeque<Action<M>>,
    counters: BTreeMap<&'static str, u64>,
    recording: Option<Recording>,
}

impl<M: Machine<Message: Kinds>> Stepper<M> {
    /// The id of the machine's own node.
    pub const ME: NodeId = Recording::ME;

    /// Starts a machine. The system's clock may be `wall_error` away from the true time.
    pub fn start(machine: M, wall_error: Duration, recording: Option<Recording>) -> Self {
        let mut stepper = Stepper {
            machine,
            runner: Runner::new(Ticket(0)),
            start: Instant::now(),
            wall_error,
            draw: Draw::new(),
            effects: Vec::new(),
            actions: VecDeque::new(),
            counters: BTreeMap::new(),
            recording,
        };
        stepper.step(Input::Start { saved: Vec::new() });
        stepper
    }

    /// Steps the machine with a message or a command.
    pub fn step(&mut self, input: Input<M>) {
        let (now, wall) = self.read_clocks();
        let cx = Context { me: Self::ME, now, wall, credit: &Unlimited };
        let recorded = self.recording.as_mut().and_then(|recording| recording.input(now, &input));
        self.runner.step(&mut self.machine, &cx, input, &mut self.draw, &mut self.effects);
        if let Some(recording) = &mut self.recording
            && let Some(input) = recorded
        {
            recording.step(now, &input, &self.machine, &self.effects);
        }
        for effect in self.effects.drain(..) {
            match self.runner.admit(effect) {
                Some(Action::Arm(timer, least, most)) => {
                    self.runner.arm(timer, now + self.draw.delay(least, most));
                }
                Some(Action::Note(name, value)) => {
                    let counter = self.counters.entry(name).or_default();
                    *counter = counter.saturating_add(value);
                }
                Some(Action::Disarmed(_)) => {}
                Some(action) => self.actions.push_back(action),
                None => panic!("expected a machine that waits for no write, found one that does"),
            }
        }
    }

    /// The next action that the caller has to carry out.
    pub fn next_action(&mut self) -> Option<Action<M>> {
        self.actions.pop_front()
    }

    /// When the next timer is due.
    pub fn deadline(&self) -> Option<Instant> {
        self.runner.next_timer().and_then(|(_, due)| self.start.checked_add(due.since_start()))
    }

    /// Fires the next timer, if it is due.
    pub fn fire(&mut self) {
        let due = self.runner.next_timer().filter(|(_, due)| *due <= self.now());
        if let Some((timer, _)) = due.cloned() {
            self.runner.disarm(&timer);
            self.step(Input::Fire(timer));
        }
    }

    /// The machine as the last step has left it.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The sums of the machine's notes.
    pub fn counters(&self) -> &BTreeMap<&'static str, u64> {
        &self.counters
    }

    /// The recording, to name a peer in it or to take it.
    pub fn recording(&mut self) -> &mut Option<Recording> {
        &mut self.recording
    }

    /// Reads both clocks at the same moment. It tries again if the thread was interrupted between
    /// them.
    fn read_clocks(&self) -> (Mono, Wall) {
        let mut before = self.now();
        let mut tries = 1;
        loop {
            let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            let now = self.now();
            if now.since(before) <= READING_MAX || tries == READINGS_MAX {
                return (now, Wall { since_epoch, error: self.wall_error });
            }
            before = now;
            tries += 1;
        }
    }

    fn now(&self) -> Mono {
        Mono::from_start(self.start.elapsed())
    }
}
