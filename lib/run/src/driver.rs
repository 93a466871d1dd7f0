//! The loop that steps a machine and carries out its actions.
//!
//! It runs on the node's core thread. Writes and jobs are collected over several steps, and then
//! *handed over* together to the threads of the disk and the worker, which answer with a
//! [`Notice`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use synod_machine::{Action, Context, Input, Mono, Output, RequestId, Runner, Ticket, Wall};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::disk;
use crate::draw::Draw;
use crate::encoding::{Portable, VALUE_BYTES_MAX, decode, encode};
use crate::links::{Arrival, Links};
use crate::monitor::Warning;

/// No commands or messages are taken while more bytes wait for the disk, or more jobs are open.
const UNSYNCED_BYTES_MAX: usize = 32 << 20;
const JOBS_MAX: usize = 4096;
/// The most commands and messages whose writes and jobs are handed over together.
const BATCH_MAX: usize = 256;

/// A command, and the channel for its replies.
pub(crate) type Submission<M> =
    (<M as synod_machine::Machine>::Command, mpsc::Sender<<M as synod_machine::Machine>::Reply>);

/// What the node's other threads tell the driver. Unlike commands and messages, notices are taken
/// even while the disk or the worker is behind.
pub(crate) enum Notice<M: Portable> {
    /// The writes up to this ticket are durable. The newly synced ones have this many bytes.
    Synced(Ticket, usize),
    /// The worker has done this many jobs.
    Worked(usize, Output<M>),
    /// A function to be called with the machine between two steps.
    Inspect(Box<dyn FnOnce(&M) + Send>),
    /// Another thread of the node has failed for this reason.
    Failed(String),
    Stop,
}

pub(crate) struct Inputs<M: Portable> {
    pub notices: mpsc::UnboundedReceiver<Notice<M>>,
    pub commands: mpsc::Receiver<Submission<M>>,
    pub arrivals: mpsc::UnboundedReceiver<Arrival>,
}

pub(crate) struct Outputs<M: Portable> {
    pub links: Arc<Links>,
    pub disk: std::sync::mpsc::Sender<Vec<disk::Request>>,
    pub jobs: std::sync::mpsc::Sender<Vec<M::Job>>,
    pub events: mpsc::Sender<M::Event>,
}

pub(crate) struct Driver<M: Portable> {
    machine: M,
    runner: Runner<M, Mono>,
    out: Outputs<M>,
    /// The zero of the machine's monotonic time.
    start: Instant,
    wall_error: Duration,
    draw: Draw,
    /// The requests for the disk since the last hand-over.
    batch: Vec<disk::Request>,
    /// The jobs since the last hand-over.
    new_jobs: Vec<M::Job>,
    unsynced_bytes: usize,
    /// The jobs that are not done yet, including `new_jobs`.
    jobs: usize,
    /// The channel for the replies to each command. A command may get any number of replies, so its
    /// entry stays until the client has dropped the receiver.
    clients: BTreeMap<RequestId, mpsc::Sender<M::Reply>>,
    last_request: u64,
    /// The length of `clients` at which those that have left are removed. It grows with the number
    /// that remain, so that a command costs constant time on average.
    sweep_at: usize,
}

impl<M: Portable> Driver<M> {
    pub(crate) fn new(
        machine: M,
        durable: Ticket,
        out: Outputs<M>,
        start: Instant,
        wall_error: Duration,
    ) -> Self {
        Driver {
            machine,
            runner: Runner::new(durable),
            out,
            start,
            wall_error,
            draw: Draw::new(),
            batch: Vec::new(),
            new_jobs: Vec::new(),
            unsynced_bytes: 0,
            jobs: 0,
            clients: BTreeMap::new(),
            last_request: 0,
            sweep_at: 0,
        }
    }

    /// Runs until the node is stopped, or fails with the reason that is returned.
    pub(crate) async fn run(&mut self, saved: Vec<M::Write>, inputs: &mut Inputs<M>) -> Result<(), String> {
        self.out.links.ready().await.map_err(|error| error.to_string())?;
        self.step(Input::Start { saved });
        loop {
            self.hand_over();
            let due = self.runner.next_timer().and_then(|(_, due)| self.start.checked_add(due.since_start()));
            tokio::select! {
                notice = inputs.notices.recv() => match notice {
                    Some(Notice::Synced(ticket, bytes)) => self.synced(ticket, bytes),
                    Some(Notice::Worked(jobs, output)) => self.worked(jobs, output),
                    Some(Notice::Inspect(look)) => look(&self.machine),
                    Some(Notice::Failed(reason)) => return Err(reason),
                    Some(Notice::Stop) | None => return Ok(()),
                },
                Some(command) = inputs.commands.recv(), if self.has_room() => self.command(command),
                Some(arrival) = inputs.arrivals.recv(), if self.has_room() => self.receive(arrival),
                () = sleep_until(due.unwrap_or(self.start)), if due.is_some() => self.fire(),
            }
            self.take_waiting(inputs);
        }
    }

    /// Takes the messages and commands that wait already, one of each in turn.
    fn take_waiting(&mut self, inputs: &mut Inputs<M>) {
        for _ in 0..BATCH_MAX {
            if !self.has_room() {
                return;
            }
            let mut has_taken = false;
            if let Ok(arrival) = inputs.arrivals.try_recv() {
                self.receive(arrival);
                has_taken = true;
            }
            if let Ok(command) = inputs.commands.try_recv() {
                self.command(command);
                has_taken = true;
            }
            if !has_taken {
                return;
            }
        }
    }

    /// Sends the collected requests to the disk, and the new jobs to the worker. A failed send is
    /// ignored: if one of the two threads has ended, its notice is on the way.
    fn hand_over(&mut self) {
        if let Some(addresses) = self.out.links.newly_learned() {
            self.batch.push(disk::Request::Addresses(addresses));
        }
        if !self.batch.is_empty() {
            let _ = self.out.disk.send(std::mem::take(&mut self.batch));
        }
        if !self.new_jobs.is_empty() {
            let _ = self.out.jobs.send(std::mem::take(&mut self.new_jobs));
        }
    }

    fn has_room(&self) -> bool {
        self.unsynced_bytes < UNSYNCED_BYTES_MAX && self.jobs < JOBS_MAX
    }

    fn now(&self) -> Mono {
        Mono::from_start(self.start.elapsed())
    }

    fn fire(&mut self) {
        if let Some((timer, _)) = self.runner.next_timer().cloned() {
            self.runner.disarm(&timer);
            self.step(Input::Fire(timer));
        }
    }

    fn command(&mut self, (command, client): Submission<M>) {
        if self.clients.len() >= self.sweep_at {
            self.clients.retain(|_, client| !client.is_closed());
            self.sweep_at = self.clients.len() * 2 + BATCH_MAX;
        }
        self.last_request += 1;
        let id = RequestId(self.last_request);
        self.clients.insert(id, client);
        self.step(Input::Command { id, command });
    }

    /// Steps the machine with an arrival. `_room` keeps its room in the queue until the step is
    /// done.
    fn receive(&mut self, Arrival { from, message, room: _room }: Arrival) {
        let Some(bytes) = message else {
            self.step(Input::Link { peer: from, up: true });
            return;
        };
        match decode(&bytes) {
            Some(message) => self.step(Input::Receive { from, message }),
            None => self.out.links.monitor.warn("messages not understood", Warning::NotUnderstood(from)),
        }
    }

    fn synced(&mut self, ticket: Ticket, bytes: usize) {
        self.unsynced_bytes -= bytes;
        if let Some(gate) = &self.out.links.gate {
            gate.set_records(ticket);
        }
        let released = self.runner.synced(ticket);
        self.step_after(released, Input::Durable(ticket));
    }

    fn worked(&mut self, jobs: usize, output: Output<M>) {
        self.jobs -= jobs;
        for (id, reply) in output.replies {
            self.carry_out(Action::Reply(id, reply));
        }
        for done in output.done {
            self.step(Input::Done(done));
        }
    }

    fn step(&mut self, input: Input<M>) {
        self.step_after(Vec::new(), input);
    }

    /// Steps the machine. `released` are the actions that were held for a write which has become
    /// durable. They are carried out before the step's own, but after the step itself. A machine
    /// that records its inputs has then recorded the sync before a peer can see its result.
    fn step_after(&mut self, released: Vec<Action<M>>, input: Input<M>) {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let wall = Wall { since_epoch, error: self.wall_error };
        let links = &*self.out.links;
        let cx = Context { me: links.me, now: self.now(), wall, credit: links };
        let mut effects = Vec::new();
        self.runner.step(&mut self.machine, &cx, input, &mut self.draw, &mut effects);

        for action in released {
            self.carry_out(action);
        }
        for effect in effects {
            if let Some(action) = self.runner.admit(effect) {
                self.carry_out(action);
            }
        }
    }

    fn carry_out(&mut self, action: Action<M>) {
        match action {
            Action::Send { to, message, .. } => self.out.links.send(to, encode(&message, Vec::new())),
            Action::Reply(id, reply) => {
                if let Some(client) = self.clients.get(&id)
                    && let Err(mpsc::error::TrySendError::Full(_)) = client.try_send(reply)
                {
                    self.out.links.monitor.count("replies not taken", 1);
                }
            }
            Action::Emit(event) => {
                if self.out.events.try_send(event).is_err() {
                    self.out.links.monitor.count("events not taken", 1);
                }
            }
            Action::Arm(timer, least, most) => {
                let delay = self.draw.delay(least, most);
                self.runner.arm(timer, self.now() + delay);
            }
            Action::Disarmed(_) => {}
            Action::Write(_, write) => {
                let bytes = encode(&write, Vec::new());
                let found = bytes.len();
                assert!(
                    found <= VALUE_BYTES_MAX,
                    "expected a write of at most {VALUE_BYTES_MAX} bytes, found {found}"
                );
                self.unsynced_bytes += found;
                self.batch.push(disk::Request::Write(bytes));
            }
            Action::Forget(before) => self.batch.push(disk::Request::Forget(before)),
            Action::Work(job) => {
                self.jobs += 1;
                self.new_jobs.push(job);
            }
            Action::Note(name, value) => self.out.links.monitor.count(name, value),
        }
    }
}
