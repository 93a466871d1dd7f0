//! The server: it executes calls as often as their semantics allow, and remembers their results.
//!
//! At-most-once and exactly-once calls each have a duplicate table, from which repetitions are
//! answered. Only exactly-once calls are logged, and a start executes them again to restore the
//! service's state and their table. An *activity* is one incarnation of a client.
//!
//! Each start of a client or a server begins a new *incarnation*. The calls of a client's earlier
//! incarnations are *orphans*. A request also declares earlier calls *closed*: the server may drop
//! their results, and ignores their repetitions.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Ticket, View};

use super::duplicate_table::{DuplicateTable, Known};
use super::{
    Activity, CallId, Command, Event, Failure, Incarnation, Interface, Message, Refusal, Reply, Request,
    Semantics, Timer, Value, Write, marshal, unmarshal,
};
use crate::credible::credible_max;
use crate::retry::RetryPolicy;

/// The highest number of calls that a server executes at a time. It refuses further ones as busy.
pub const RUNNING_MAX: usize = 256;

/// The number of remembered activities at which a server refuses all new calls as busy.
pub const ACTIVITIES_MAX: usize = 4_096;

/// Number of recorded calls after which the log is replaced by the state.
pub const EXECUTED_WRITES_MAX: u64 = 1_024;

/// The ticket of a result that waits for no write. It holds nothing back.
const NO_WRITE: Ticket = Ticket(0);

/// The procedures of a server. They must be deterministic, because recorded calls are executed
/// again after a restart.
pub trait Service: Clone + core::fmt::Debug + PartialEq + Eq + core::hash::Hash {
    /// Executes a procedure; `None` if it does not exist. Results must stay within the limits of
    /// [`marshal`].
    fn call(&mut self, procedure: u32, arguments: &[Value]) -> Option<Vec<Value>>;
    /// The state, for the log.
    fn save(&self) -> Bytes;
    /// Restores the state from the output of `save`.
    fn restore(&mut self, saved: &Bytes);
}

/// Options of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServerConfig {
    /// The interface that it serves.
    pub interface: Interface,
    /// The binder that it exports the interface to.
    pub binder: NodeId,
    /// How exports are repeated.
    pub retry: RetryPolicy,
    /// How long an execution takes.
    pub execution: RangeInclusive<Duration>,
    /// How long the results of at-most-once calls of an inactive client are kept, see
    /// [`ServerConfig::retention_least`]. `None`: until the server restarts.
    pub retention: Option<Duration>,
    /// Whether at-most-once calls for an earlier incarnation are refused. Otherwise they are
    /// executed again after a crash.
    pub checks_incarnation: bool,
    /// Whether the duplicate table of exactly-once calls is restored from the log. Otherwise only
    /// their effects survive.
    pub recovers_table: bool,
    /// The treatment of calls of a client's earlier incarnations.
    pub orphans: Orphans,
}

impl ServerConfig {
    /// Options of a server that executes calls at once and has no deliberate faults.
    pub fn new(interface: Interface, binder: NodeId) -> Self {
        ServerConfig {
            interface,
            binder,
            retry: RetryPolicy::default(),
            execution: Duration::ZERO..=Duration::ZERO,
            retention: Some(Duration::from_secs(300)),
            checks_incarnation: true,
            recovers_table: true,
            orphans: Orphans::Reincarnation,
        }
    }

    /// The shortest retention in which no repetition of a call can arrive after its result was
    /// dropped. The client sends until it gives up, and a message is in transit for at most
    /// `lifetime`. `None` if the client never gives up.
    pub fn retention_least(client: &RetryPolicy, lifetime: Duration) -> Option<Duration> {
        Some(client.patience()? + lifetime)
    }
}

/// The treatment of calls of a client's earlier incarnations (Nelson 1981, chapter 5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Orphans {
    /// They continue, and may interfere with the new incarnation.
    Leave,
    /// When the server sees the new incarnation, it ends the calls of earlier ones and accepts no
    /// more. Exactly-once calls continue, because the new incarnation still needs them.
    Reincarnation,
}

/// A server of one interface.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server<S> {
    me: NodeId,
    config: ServerConfig,
    service: S,
    incarnation: Incarnation,
    /// The write of this incarnation.
    started: Ticket,
    /// Whether this incarnation is durable, so that calls are accepted.
    ready: bool,
    /// Whether the binder has confirmed the export of this incarnation.
    exported: bool,
    /// The number of exports that this incarnation has sent.
    binder_attempts: u32,
    /// The calls that are being executed, by the number of their [`Timer::Execute`].
    running: BTreeMap<u64, Request>,
    next_run: u64,
    /// The table of at-most-once calls, which a crash loses.
    volatile: DuplicateTable,
    /// The table of exactly-once calls, which is restored from the log.
    durable: DuplicateTable,
    /// The newest incarnation of each client that it has seen.
    newest: BTreeMap<NodeId, Incarnation>,
    /// The calls that were recorded since the last checkpoint or start.
    writes: u64,
}

impl<S: Service> Server<S> {
    /// A server before its start.
    pub fn new(me: NodeId, config: ServerConfig, service: S) -> Self {
        Server {
            me,
            config,
            service,
            incarnation: Incarnation::default(),
            started: Ticket(0),
            ready: false,
            exported: false,
            binder_attempts: 0,
            running: BTreeMap::new(),
            next_run: 1,
            volatile: DuplicateTable::default(),
            durable: DuplicateTable::default(),
            newest: BTreeMap::new(),
            writes: 0,
        }
    }

    /// The service and its state.
    pub fn service(&self) -> &S {
        &self.service
    }

    /// The current incarnation.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Number of remembered results.
    pub fn remembered_results(&self) -> usize {
        self.volatile.results() + self.durable.results()
    }

    fn start(&mut self, saved: Vec<Write>, fx: &mut Effects<'_, Self>) {
        for write in saved {
            match write {
                Write::Incarnation(incarnation) => self.incarnation = incarnation,
                Write::Base { incarnation, service, table } => {
                    self.incarnation = incarnation;
                    self.service.restore(&service);
                    self.durable = DuplicateTable::restore(table);
                }
                Write::Executed { request } => {
                    let arguments = unmarshal(&request.arguments).unwrap_or_default();
                    let results = self.service.call(request.procedure, &arguments).unwrap_or_default();
                    self.durable.close(request.call.activity, request.closed, request.oldest);
                    self.durable.remember(request.call, marshaled(&results), NO_WRITE);
                }
                _ => {}
            }
        }

        if !self.config.recovers_table {
            self.durable = DuplicateTable::default();
        }
        self.incarnation.0 += 1;
        self.started = fx.write(Write::Incarnation(self.incarnation));
        self.export(fx);
    }

    fn export(&mut self, fx: &mut Effects<'_, Self>) {
        self.binder_attempts += 1;
        let export = Message::Export(self.config.interface, self.incarnation);
        fx.hold(self.started, |fx| fx.send(self.config.binder, export));
        let patient = RetryPolicy { attempts_max: None, ..self.config.retry };
        if let Some(wait) = patient.wait(self.binder_attempts) {
            fx.arm(Timer::Bind, wait);
        }
    }

    /// Serves a request, unless it is invalid, early, stale or an orphan's.
    fn on_request(&mut self, from: NodeId, request: Request, fx: &mut Effects<'_, Self>) {
        let Request { call, semantics, .. } = request;
        if !self.is_sensible(from, &request) {
            fx.note("rpc.nonsense", 1);
            return;
        }
        if !self.ready {
            fx.note("rpc.not_ready", 1);
            return;
        }

        let refuse = |refusal, fx: &mut Effects<'_, Self>| fx.send(from, Message::Refused { call, refusal });
        let is_stale = semantics == Semantics::AtMostOnce && request.server != self.incarnation;
        if is_stale && self.config.checks_incarnation {
            refuse(Refusal::Stale(self.incarnation), fx);
            return;
        }

        self.note_incarnation(call.activity, fx);
        let is_orphan = self.newest.get(&from).is_some_and(|newest| call.activity.incarnation < *newest);
        if is_orphan && self.config.orphans == Orphans::Reincarnation && semantics != Semantics::ExactlyOnce {
            refuse(Refusal::Orphan, fx);
            return;
        }

        self.serve(from, request, fx);
    }

    /// Whether a request is the sender's own, and possible. It cannot declare its own call closed.
    /// An absurdly high incarnation is invalid too: all true incarnations of the client would count
    /// as orphans after it.
    fn is_sensible(&self, from: NodeId, request: &Request) -> bool {
        let call = request.call;
        let newest = self.newest.get(&from).copied().unwrap_or_default();
        call.activity.client == from
            && request.closed <= call.sequence
            && request.oldest <= call.activity.incarnation
            && call.activity.incarnation.0 <= credible_max(newest.0)
    }

    /// Answers a repetition from its table, or begins a new call if there is room.
    fn serve(&mut self, from: NodeId, request: Request, fx: &mut Effects<'_, Self>) {
        let Request { call, semantics, .. } = request;
        let is_full = self.running.len() >= RUNNING_MAX
            || self.volatile.activities() + self.durable.activities() >= ACTIVITIES_MAX;
        match self.look_up(&request, fx) {
            Known::Executed(kept) => {
                fx.note("rpc.duplicate_answered", 1);
                let response = Message::Response { call, results: kept.results };
                fx.hold(kept.ticket, |fx| fx.send(from, response));
            }
            Known::Closed => fx.note("rpc.duplicate_dropped", 1),
            Known::Nothing if recognizes_repetitions(semantics) && self.is_running(call) => {
                fx.send(from, Message::Working { call });
            }
            Known::Nothing if is_full => fx.send(from, Message::Refused { call, refusal: Refusal::Busy }),
            Known::Nothing => self.begin(request, fx),
        }
    }

    fn is_running(&self, call: CallId) -> bool {
        self.running.values().any(|running| running.call == call)
    }

    /// Looks a call up in the table for its semantics. It also drops the results that the request
    /// declares closed, and restarts the retention time of an at-most-once activity.
    fn look_up(&mut self, request: &Request, fx: &mut Effects<'_, Self>) -> Known {
        let activity = request.call.activity;
        let table = match request.semantics {
            Semantics::Maybe | Semantics::AtLeastOnce => return Known::Nothing,
            Semantics::AtMostOnce => &mut self.volatile,
            Semantics::ExactlyOnce => &mut self.durable,
        };
        let known = table.look_up(request.call);
        if known != Known::Closed {
            table.close(activity, request.closed, request.oldest);
        }
        if request.semantics == Semantics::AtMostOnce {
            self.arm_expiry(activity, fx);
        }
        known
    }

    /// Records a client's incarnation. If it is a new one, this ends the orphans of earlier ones.
    fn note_incarnation(&mut self, activity: Activity, fx: &mut Effects<'_, Self>) {
        let newest = self.newest.entry(activity.client).or_insert(activity.incarnation);
        if *newest >= activity.incarnation {
            return;
        }
        *newest = activity.incarnation;
        fx.emit(Event::Reincarnated(activity));
        if self.config.orphans == Orphans::Leave {
            return;
        }

        let is_orphan = |request: &Request| {
            request.call.activity.client == activity.client
                && request.call.activity.incarnation < activity.incarnation
                && request.semantics != Semantics::ExactlyOnce
        };
        let orphans: Vec<u64> =
            self.running.iter().filter(|(_, request)| is_orphan(request)).map(|(run, _)| *run).collect();
        for run in orphans {
            if let Some(request) = self.running.remove(&run) {
                fx.disarm(Timer::Execute(run));
                fx.emit(Event::Exterminated { call: request.call });
            }
        }
    }

    /// Executes a call at once, or when the configured time of an execution has passed.
    fn begin(&mut self, request: Request, fx: &mut Effects<'_, Self>) {
        if *self.config.execution.end() == Duration::ZERO {
            self.execute(&request, fx);
            return;
        }
        let run = self.next_run;
        self.next_run += 1;
        self.running.insert(run, request);
        fx.arm(Timer::Execute(run), self.config.execution.clone());
    }

    fn execute(&mut self, request: &Request, fx: &mut Effects<'_, Self>) {
        let Request { call, semantics, .. } = *request;
        let to = call.activity.client;
        let Ok(arguments) = unmarshal(&request.arguments) else {
            fx.send(to, Message::Refused { call, refusal: Refusal::Garbage });
            return;
        };
        fx.note("rpc.server_stub.unmarshal_bytes", request.arguments.len() as u64);
        let Some(results) = self.service.call(request.procedure, &arguments) else {
            fx.send(to, Message::Refused { call, refusal: Refusal::NoSuchProcedure });
            return;
        };

        fx.emit(Event::Executed { call, semantics });
        let results = marshaled(&results);
        fx.note("rpc.server_stub.marshal_bytes", results.len() as u64);

        // The write that the response waits for.
        let mut ticket = NO_WRITE;
        match semantics {
            Semantics::Maybe | Semantics::AtLeastOnce => {}
            Semantics::AtMostOnce => self.volatile.remember(call, results.clone(), ticket),
            Semantics::ExactlyOnce => {
                ticket = fx.write(Write::Executed { request: request.clone() });
                self.durable.remember(call, results.clone(), ticket);
                self.compact(fx);
            }
        }
        fx.hold(ticket, |fx| fx.send(to, Message::Response { call, results }));
    }

    /// Counts a recorded call, and replaces the log by a checkpoint if it has grown long enough.
    fn compact(&mut self, fx: &mut Effects<'_, Self>) {
        self.writes += 1;
        if self.writes < EXECUTED_WRITES_MAX {
            return;
        }
        self.writes = 0;
        let incarnation = self.incarnation;
        let service = self.service.save();
        let table = self.durable.save();
        let ticket = fx.write(Write::Base { incarnation, service, table });
        fx.forget(ticket);
    }

    fn arm_expiry(&self, activity: Activity, fx: &mut Effects<'_, Self>) {
        if let Some(retention) = self.config.retention {
            fx.arm(Timer::Expire(activity), retention..=retention);
        }
    }

    /// Forgets the at-most-once calls of an inactive activity, unless a call of it is still
    /// running.
    fn expire(&mut self, activity: Activity, fx: &mut Effects<'_, Self>) {
        if self.running.values().any(|request| request.call.activity == activity) {
            self.arm_expiry(activity, fx);
            return;
        }
        self.volatile.expire(activity);
        fx.note("rpc.activity_expired", 1);
    }
}

fn recognizes_repetitions(semantics: Semantics) -> bool {
    matches!(semantics, Semantics::AtMostOnce | Semantics::ExactlyOnce)
}

fn marshaled(results: &[Value]) -> Bytes {
    marshal(results).expect("a service keeps its results within the limits")
}

impl<S: Service> Machine for Server<S> {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = super::NEEDS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { saved } => self.start(saved, fx),
            Input::Receive { from, message: Message::Request(request) } => self.on_request(from, request, fx),
            Input::Receive { from, message: Message::Exported(interface, incarnation) } => {
                let is_ours = from == self.config.binder
                    && interface == self.config.interface
                    && incarnation == self.incarnation;
                if is_ours && !self.exported {
                    self.exported = true;
                    fx.disarm(Timer::Bind);
                }
            }
            Input::Fire(Timer::Execute(run)) => {
                if let Some(request) = self.running.remove(&run) {
                    self.execute(&request, fx);
                }
            }
            Input::Fire(Timer::Expire(activity)) => self.expire(activity, fx),
            Input::Fire(Timer::Bind) if !self.exported => self.export(fx),
            Input::Durable(ticket) => {
                if ticket >= self.started {
                    self.ready = true;
                }
            }
            // A server makes no calls.
            Input::Command { id, .. } => {
                fx.reply(id, Reply::Failed { call: None, failure: Failure::NotBound })
            }
            Input::Receive { .. } => fx.note("rpc.nonsense", 1),
            Input::Fire(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("incarnation", self.incarnation.0);
        view.flag("ready", self.ready);
        view.show("service", &self.service);
        view.list("running", self.running.values().map(|request| request.call));
        view.show("activities remembered", self.volatile.activities() + self.durable.activities());
        view.show("results remembered", self.remembered_results());
    }
}
