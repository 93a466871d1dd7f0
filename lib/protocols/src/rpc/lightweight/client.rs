//! A client's stub: imports the interface, hands out A-stacks, and traps.
//!
//! An *A-stack* is the memory for the arguments of one call, which the client shares with the
//! server. To *trap* is to enter the kernel. The numbered rules are those of the [parent
//! module](super).

use alloc::collections::{BTreeMap, VecDeque};

use synod_machine::{RequestId, View};

use super::{
    Binding, Call, Command, Config, CopyOperation, Failure, Fx, KERNEL, Message, Payload, Reply, SERVER,
    Stack, Transport,
};

/// The most calls of a client that wait for a binding or an A-stack.
pub const WAITING_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Client {
    binding: Option<Binding>,
    is_importing: bool,
    /// The number of calls so far, which also numbers them.
    calls_made: u64,
    /// The calls that have no A-stack yet, oldest first.
    waiting: VecDeque<Waiting>,
    /// The calls whose threads are in other domains.
    open: BTreeMap<Call, Open>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Waiting {
    id: RequestId,
    value: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Open {
    id: RequestId,
    stack: Stack,
}

impl Client {
    pub(super) fn command(&mut self, config: &Config, id: RequestId, command: Command, fx: &mut Fx<'_>) {
        match command {
            Command::Call(_) if self.waiting.len() >= WAITING_MAX => {
                fx.reply(id, Reply::Failed(Failure::TooManyWaiting));
            }
            Command::Call(value) => {
                self.waiting.push_back(Waiting { id, value });
                self.proceed(config, fx);
                if self.binding.is_some() && !self.waiting.is_empty() {
                    fx.note("lrpc.waited", 1);
                }
            }
            // This plays another thread of the client, which changes the latest call's argument.
            Command::Overwrite(value) => match self.open.values().next_back() {
                Some(Open { stack, .. }) if config.transport == Transport::Lrpc => {
                    fx.send(SERVER, Message::Store { stack: *stack, value });
                    fx.reply(id, Reply::Done);
                }
                _ => fx.reply(id, Reply::Failed(Failure::NothingShared)),
            },
            Command::Forge(binding) => self.trap(config, id, Stack { binding, index: 0 }, 0, fx),
            Command::Terminate => fx.reply(id, Reply::Failed(Failure::WrongDomain)),
        }
    }

    pub(super) fn receive(&mut self, config: &Config, message: Message, fx: &mut Fx<'_>) {
        match message {
            Message::Bound(binding) => {
                self.binding = Some(binding);
                self.is_importing = false;
            }
            Message::Resume { call, results } => {
                let Some(Open { id, .. }) = self.open.remove(&call) else { return };
                let results = results.copied(CopyOperation::ToClient, fx);
                fx.reply(id, Reply::Returned { value: results.value(), copies: results.copies });
            }
            Message::Raise { call, failure } => {
                let Some(Open { id, stack }) = self.open.remove(&call) else { return };
                // Any failure but `InvalidStack` means that the call's binding is not valid. If it
                // is the current one, the next call imports the interface again.
                if failure != Failure::InvalidStack && self.binding == Some(stack.binding) {
                    self.binding = None;
                }
                fx.reply(id, Reply::Failed(failure));
            }
            _ => {}
        }
        self.proceed(config, fx);
    }

    /// Starts as many waiting calls as there are free A-stacks, or imports the interface first.
    fn proceed(&mut self, config: &Config, fx: &mut Fx<'_>) {
        let Some(binding) = self.binding else {
            if !self.waiting.is_empty() && !self.is_importing {
                self.is_importing = true;
                fx.send(KERNEL, Message::Import);
            }
            return;
        };
        for stack in (0..config.stacks).map(|index| Stack { binding, index }) {
            let is_free = self.open.values().all(|open| open.stack != stack);
            if is_free && let Some(Waiting { id, value }) = self.waiting.pop_front() {
                self.trap(config, id, stack, value, fx);
            }
        }
    }

    /// Copies the arguments onto the A-stack, and enters the kernel (rule 2).
    fn trap(&mut self, config: &Config, id: RequestId, stack: Stack, value: u64, fx: &mut Fx<'_>) {
        self.calls_made += 1;
        let call = Call(self.calls_made);
        self.open.insert(call, Open { id, stack });
        let arguments = Payload::of(value, config.bytes).copied(CopyOperation::FromClient, fx);
        fx.send(KERNEL, Message::Trap { call, stack, arguments });
    }

    pub(super) fn is_calling(&self) -> bool {
        !self.open.is_empty() || !self.waiting.is_empty()
    }

    pub(super) fn inspect(&self, view: &mut View) {
        view.list("binding", self.binding);
        view.show("open calls", self.open.len());
        view.show("waiting calls", self.waiting.len());
    }
}
