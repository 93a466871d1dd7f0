//! The client: it numbers calls and repeats them until they are answered or given up. Exactly-once
//! calls are recorded on disk first.
//!
//! A call is *open* until it is answered or given up. It is then *closed*, although an
//! exactly-once call counts as closed only when the record of its end is durable. Each request
//! tells the server which calls are closed, so that the server can drop their results. An
//! *activity* is one incarnation of the client. The exactly-once calls of earlier activities stay
//! open after a restart, under their old ids.
//!
//! The client finds its server through the *binder*, a node at which servers register. It sends an
//! *import*, and the answer has a *binding*: the server and its incarnation. Calls wait for the
//! first binding. The client imports again when a call gets no answers.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, RequestId, Ticket, View};

use super::{
    Activity, Binding, CallId, Command, Event, Failure, Incarnation, Interface, Message, Recorded, Refusal,
    Reply, Request, Semantics, Timer, Write, marshal, unmarshal,
};
use crate::retry::RetryPolicy;

/// The highest number of open calls at a client. Further ones are refused.
pub const OPEN_CALLS_MAX: usize = 256;

/// Number of writes after which the log is rewritten with the open calls.
pub const CALL_WRITES_MAX: u64 = 1_024;

/// Number of unanswered attempts after which the client asks the binder again.
const ATTEMPTS_BEFORE_BINDER: u32 = 4;

/// Options of a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientConfig {
    /// The interface that it calls.
    pub interface: Interface,
    /// The binder that knows the server.
    pub binder: NodeId,
    /// How calls are repeated. Exactly-once calls are never given up.
    pub retry: RetryPolicy,
}

/// The caller's side: it binds to a server, sends calls, and repeats them as their semantics ask.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Client {
    me: NodeId,
    config: ClientConfig,
    incarnation: Incarnation,
    /// The write of this incarnation. Nothing is sent before it is durable.
    started: Ticket,
    /// The server, once the binder has named one.
    binding: Option<Binding>,
    /// The number of imports that were sent while calls wait for the first binding; 0 if no calls
    /// wait for it.
    binder_attempts: u32,
    open: BTreeMap<CallId, Open>,
    /// The answered exactly-once calls whose `Write::Answered` is not durable yet, by its ticket.
    /// They would be repeated after a crash, so the server must keep their results.
    unsynced_answers: BTreeMap<Ticket, CallId>,
    next_sequence: u64,
    /// The records of calls since the log was last rewritten, or since the start.
    writes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Open {
    /// The command that waits for the reply; `None` if the call was found in the log at the start.
    client: Option<RequestId>,
    semantics: Semantics,
    procedure: u32,
    arguments: Bytes,
    attempts: u32,
    /// The server and incarnation that an at-most-once call was first sent to. It is never sent to
    /// another.
    bound: Option<Binding>,
    /// The write that records an exactly-once call; 0 if there is no write to wait for.
    recorded: Ticket,
}

impl Client {
    /// A client before its start.
    pub fn new(me: NodeId, config: ClientConfig) -> Self {
        Client {
            me,
            config,
            incarnation: Incarnation::default(),
            started: Ticket(0),
            binding: None,
            binder_attempts: 0,
            open: BTreeMap::new(),
            unsynced_answers: BTreeMap::new(),
            next_sequence: 1,
            writes: 0,
        }
    }

    /// The current incarnation.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The calls without an answer.
    pub fn open_calls(&self) -> impl Iterator<Item = CallId> + '_ {
        self.open.keys().copied()
    }

    fn start(&mut self, saved: Vec<Write>, fx: &mut Effects<'_, Self>) {
        let mut recorded: BTreeMap<CallId, Recorded> = BTreeMap::new();
        for write in saved {
            match write {
                Write::Incarnation(incarnation) => self.incarnation = incarnation,
                Write::Called(call) => {
                    recorded.insert(call.call, call);
                }
                Write::Answered(call) => {
                    recorded.remove(&call);
                }
                Write::Calls(incarnation, calls) => {
                    self.incarnation = incarnation;
                    recorded = calls.into_iter().map(|call| (call.call, call)).collect();
                }
                _ => {}
            }
        }

        self.incarnation.0 += 1;
        self.started = fx.write(Write::Incarnation(self.incarnation));
        for (call, Recorded { procedure, arguments, .. }) in recorded {
            let semantics = Semantics::ExactlyOnce;
            let recorded = Ticket(0);
            let open =
                Open { client: None, semantics, procedure, arguments, attempts: 0, bound: None, recorded };
            self.open.insert(call, open);
        }
        if !self.open.is_empty() {
            self.ask_binder(fx);
        }
    }

    fn call(&mut self, id: RequestId, command: Command, fx: &mut Effects<'_, Self>) {
        let Command::Call { procedure, arguments, semantics } = command;
        let fail = |failure| Reply::Failed { call: None, failure };
        if self.open.len() >= OPEN_CALLS_MAX {
            fx.reply(id, fail(Failure::TooManyOpen));
            return;
        }
        let Ok(arguments) = marshal(&arguments) else {
            fx.reply(id, fail(Failure::TooLarge));
            return;
        };
        fx.note("rpc.client_stub.marshal_bytes", arguments.len() as u64);

        let activity = Activity { client: self.me, incarnation: self.incarnation };
        let call = CallId { activity, sequence: self.next_sequence };
        self.next_sequence += 1;
        let mut recorded = Ticket(0);
        if semantics == Semantics::ExactlyOnce {
            recorded = fx.write(Write::Called(Recorded { call, procedure, arguments: arguments.clone() }));
            self.writes += 1;
        }

        let client = Some(id);
        let open = Open { client, semantics, procedure, arguments, attempts: 0, bound: None, recorded };
        self.open.insert(call, open);
        match self.binding {
            Some(_) => self.transmit(call, fx),
            None if self.binder_attempts == 0 => self.ask_binder(fx),
            // An import is under way, and its answer sends all waiting calls.
            None => {}
        }
    }

    /// Sends a call, for the first time or again.
    fn transmit(&mut self, call: CallId, fx: &mut Effects<'_, Self>) {
        let closed = self.first_unclosed_sequence(call.activity);
        let oldest = self.oldest_unclosed_incarnation();
        let Some(binding) = self.binding else { return };
        let Some(open) = self.open.get_mut(&call) else { return };
        open.attempts += 1;
        if open.attempts > 1 {
            fx.note("rpc.retransmitted", 1);
        }

        let first_binding = *open.bound.get_or_insert(binding);
        let to = if open.semantics == Semantics::AtMostOnce { first_binding } else { binding };
        let request = Request {
            call,
            semantics: open.semantics,
            server: to.incarnation,
            closed,
            oldest,
            procedure: open.procedure,
            arguments: open.arguments.clone(),
        };
        fx.hold(self.started.max(open.recorded), |fx| fx.send(to.server, Message::Request(request)));

        let wait = match open.semantics {
            Semantics::Maybe => self.config.retry.wait(1),
            Semantics::ExactlyOnce => {
                RetryPolicy { attempts_max: None, ..self.config.retry }.wait(open.attempts)
            }
            _ => self.config.retry.wait(open.attempts),
        };
        if let Some(wait) = wait {
            fx.arm(Timer::Retry(call), wait);
        }
    }

    /// The lowest number of a call in this activity that is not yet closed.
    fn first_unclosed_sequence(&self, activity: Activity) -> u64 {
        let calls = self.unclosed_calls().filter(|call| call.activity == activity);
        calls.map(|call| call.sequence).min().unwrap_or(self.next_sequence)
    }

    /// The oldest incarnation with a call that is not closed.
    fn oldest_unclosed_incarnation(&self) -> Incarnation {
        self.unclosed_calls().map(|call| call.activity.incarnation).min().unwrap_or(self.incarnation)
    }

    /// The open calls, and the exactly-once calls whose end is not durable yet.
    fn unclosed_calls(&self) -> impl Iterator<Item = &CallId> {
        self.open.keys().chain(self.unsynced_answers.values())
    }

    fn on_retry_timer(&mut self, call: CallId, fx: &mut Effects<'_, Self>) {
        let Some(open) = self.open.get(&call) else { return };
        let goes_on = match open.semantics {
            Semantics::Maybe => false,
            Semantics::AtLeastOnce | Semantics::AtMostOnce => {
                self.config.retry.continues_after(open.attempts)
            }
            Semantics::ExactlyOnce => true,
        };
        if !goes_on {
            self.fail(call, Failure::Unknown, fx);
            return;
        }
        // Another server may have taken over the interface.
        if open.attempts.is_multiple_of(ATTEMPTS_BEFORE_BINDER) {
            self.send_import(fx);
        }
        self.transmit(call, fx);
    }

    fn on_response(&mut self, call: CallId, results: &[u8], fx: &mut Effects<'_, Self>) {
        let bytes = results.len() as u64;
        let Ok(results) = unmarshal(results) else {
            fx.note("rpc.nonsense", 1);
            return;
        };
        let Some(open) = self.close(call, fx) else { return };
        fx.note("rpc.client_stub.unmarshal_bytes", bytes);
        match open.client {
            Some(id) => fx.reply(id, Reply::Returned { call, results }),
            None => fx.emit(Event::Recovered { call }),
        }
    }

    fn on_refused(&mut self, from: NodeId, call: CallId, refusal: Refusal, fx: &mut Effects<'_, Self>) {
        let Some(open) = self.open.get(&call) else { return };
        match refusal {
            Refusal::Stale(incarnation) => {
                // The server itself knows its incarnation best.
                if let Some(binding) = &mut self.binding
                    && binding.server == from
                {
                    binding.incarnation = incarnation;
                }
                if open.semantics == Semantics::AtMostOnce {
                    self.fail(call, Failure::ServerRestarted, fx);
                }
            }
            Refusal::Garbage | Refusal::NoSuchProcedure => self.fail(call, Failure::Refused(refusal), fx),
            // The retry timer sends it again.
            Refusal::Busy | Refusal::Orphan => {}
        }
    }

    fn fail(&mut self, call: CallId, failure: Failure, fx: &mut Effects<'_, Self>) {
        let Some(open) = self.close(call, fx) else { return };
        match open.client {
            Some(id) => fx.reply(id, Reply::Failed { call: Some(call), failure }),
            None => fx.emit(Event::Recovered { call }),
        }
    }

    /// Removes an open call and returns it; `None` if it is not open.
    fn close(&mut self, call: CallId, fx: &mut Effects<'_, Self>) -> Option<Open> {
        let open = self.open.remove(&call)?;
        fx.disarm(Timer::Retry(call));
        if open.semantics == Semantics::ExactlyOnce {
            let ticket = fx.write(Write::Answered(call));
            self.unsynced_answers.insert(ticket, call);
            self.writes += 1;
            self.compact(fx);
        }
        Some(open)
    }

    /// Replaces the log by a checkpoint of the open exactly-once calls, if it has grown long
    /// enough.
    fn compact(&mut self, fx: &mut Effects<'_, Self>) {
        if self.writes < CALL_WRITES_MAX {
            return;
        }
        self.writes = 0;
        let exactly_once = self.open.iter().filter(|(_, open)| open.semantics == Semantics::ExactlyOnce);
        let calls = exactly_once
            .map(|(call, open)| Recorded {
                call: *call,
                procedure: open.procedure,
                arguments: open.arguments.clone(),
            })
            .collect();
        let ticket = fx.write(Write::Calls(self.incarnation, calls));
        fx.forget(ticket);
    }

    fn ask_binder(&mut self, fx: &mut Effects<'_, Self>) {
        self.binder_attempts += 1;
        self.send_import(fx);
        let patient = RetryPolicy { attempts_max: None, ..self.config.retry };
        if let Some(wait) = patient.wait(self.binder_attempts) {
            fx.arm(Timer::Bind, wait);
        }
    }

    fn send_import(&self, fx: &mut Effects<'_, Self>) {
        let import = Message::Import(self.config.interface);
        fx.hold(self.started, |fx| fx.send(self.config.binder, import));
    }

    /// Repeats an unanswered import. Once the retry policy is used up, only exactly-once calls keep
    /// waiting, and the others fail.
    fn on_bind_timer(&mut self, fx: &mut Effects<'_, Self>) {
        if !self.config.retry.continues_after(self.binder_attempts) {
            let waiting: Vec<CallId> = self
                .open
                .iter()
                .filter(|(_, open)| open.semantics != Semantics::ExactlyOnce)
                .map(|(call, _)| *call)
                .collect();
            for call in waiting {
                self.fail(call, Failure::NotBound, fx);
            }
        }
        if self.open.is_empty() {
            self.binder_attempts = 0;
        } else {
            self.ask_binder(fx);
        }
    }

    fn on_imported(&mut self, binding: Option<Binding>, fx: &mut Effects<'_, Self>) {
        // Without a server, the timer repeats the import.
        let Some(binding) = binding else { return };
        // A delayed answer must not bring back an earlier incarnation of the same server.
        let known = self.binding.filter(|known| known.server == binding.server);
        if known.is_none_or(|known| known.incarnation < binding.incarnation) {
            self.binding = Some(binding);
        }

        if self.binder_attempts > 0 {
            self.binder_attempts = 0;
            fx.disarm(Timer::Bind);
            let waiting: Vec<CallId> =
                self.open.iter().filter(|(_, open)| open.attempts == 0).map(|(call, _)| *call).collect();
            for call in waiting {
                self.transmit(call, fx);
            }
        }
    }
}

impl Machine for Client {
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
            Input::Command { id, command } => self.call(id, command, fx),
            Input::Receive { message: Message::Response { call, results }, .. } => {
                self.on_response(call, &results, fx)
            }
            Input::Receive { from, message: Message::Refused { call, refusal } } => {
                self.on_refused(from, call, refusal, fx);
            }
            // The server has the call, so the next repetition can wait.
            Input::Receive { message: Message::Working { call }, .. } if self.open.contains_key(&call) => {
                let longest = self.config.retry.longest;
                fx.arm(Timer::Retry(call), longest..=longest);
            }
            Input::Receive { from, message: Message::Imported(interface, binding) }
                if from == self.config.binder && interface == self.config.interface =>
            {
                self.on_imported(binding, fx);
            }
            Input::Receive { .. } => fx.note("rpc.stale", 1),
            Input::Fire(Timer::Retry(call)) => self.on_retry_timer(call, fx),
            Input::Fire(Timer::Bind) if self.binder_attempts > 0 => self.on_bind_timer(fx),
            Input::Durable(ticket) => self.unsynced_answers.retain(|settled, _| *settled > ticket),
            Input::Fire(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("incarnation", self.incarnation.0);
        view.list("binding", self.binding);
        for (call, open) in &self.open {
            let name = alloc::format!("call {call}");
            view.text(&name, format_args!("{:?}, attempts: {}", open.semantics, open.attempts));
        }
        let peer = self.binding.map_or(self.config.binder, |binding| binding.server);
        view.waits_for((!self.open.is_empty()).then_some(peer));
    }
}
