//! The server: accepts bindings, and runs its procedure on the threads of its clients.
//!
//! The procedure checks its argument when it is entered, and uses and returns it when a timer
//! fires. If it reads the argument from the *A-stack*, which it shares with the client, the client
//! can change it in between.

use alloc::collections::BTreeMap;

use synod_machine::{NodeId, View};

use super::{Config, CopyOperation, Event, Fx, KERNEL, Message, Payload, Stack, Timer, Transport};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Server {
    /// The number of the server's present domain, from 1.
    life: u64,
    running: BTreeMap<Stack, Activation>,
}

/// A thread inside the procedure.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Activation {
    /// The memory from which the procedure reads its argument.
    arguments: Payload,
    /// The client that can write to this memory, if it is the A-stack itself.
    shared_with: Option<NodeId>,
    /// The argument when the procedure checked it.
    checked: u64,
}

impl Server {
    /// Ends the present domain with all its activations, and exports the interface of a new one.
    pub(super) fn begin_life(&mut self, fx: &mut Fx<'_>) {
        for stack in core::mem::take(&mut self.running).into_keys() {
            fx.disarm(Timer(stack));
        }
        self.life += 1;
        fx.send(KERNEL, Message::Export { life: self.life });
    }

    pub(super) fn receive(&mut self, config: &Config, from: NodeId, message: Message, fx: &mut Fx<'_>) {
        match (from, message) {
            // The kernel knows no interface, because it has started after the server's export.
            (KERNEL, Message::Bind { life: 0, .. }) => fx.send(KERNEL, Message::Export { life: self.life }),
            (KERNEL, Message::Bind { client, life }) if life == self.life => {
                fx.send(KERNEL, Message::Accept { client, life });
            }
            (KERNEL, Message::Upcall { client, life, stack, arguments }) if life == self.life => {
                let is_shared = config.transport == Transport::Lrpc && !config.immutable;
                let arguments =
                    if is_shared { arguments } else { arguments.copied(CopyOperation::ToServer, fx) };
                let checked = arguments.value();
                fx.emit(Event::Entered { client, binding: stack.binding, value: checked });
                let shared_with = is_shared.then_some(client);
                self.running.insert(stack, Activation { arguments, shared_with, checked });
                if !config.captures {
                    fx.arm(Timer(stack), config.execution..=config.execution);
                }
            }
            (client, Message::Store { stack, value }) => {
                let Some(Activation { arguments, shared_with, .. }) = self.running.get_mut(&stack) else {
                    return;
                };
                fx.note("lrpc.overwritten", 1);
                if *shared_with == Some(client) {
                    arguments.bytes = Payload::of(value, config.bytes).bytes;
                }
            }
            _ => {}
        }
    }

    /// Ends the procedure, and returns its argument as the result. The result is built in place, so
    /// it needs no copy in this domain.
    pub(super) fn finish(&mut self, stack: Stack, fx: &mut Fx<'_>) {
        let Some(Activation { arguments, checked, .. }) = self.running.remove(&stack) else { return };
        fx.emit(Event::Executed { checked, used: arguments.value() });
        fx.send(KERNEL, Message::Return { stack, results: arguments });
    }

    pub(super) fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    pub(super) fn inspect(&self, view: &mut View) {
        view.show("life", self.life);
        view.show("threads inside", self.running.len());
    }
}
