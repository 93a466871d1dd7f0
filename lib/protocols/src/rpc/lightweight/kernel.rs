//! The kernel: makes bindings, checks calls, and knows to which caller each thread returns.
//!
//! A *binding* is a client's permission to call the server, and an *A-stack* is the memory for the
//! arguments of one call. The numbered rules are those of the [parent module](super).

use alloc::collections::{BTreeMap, BTreeSet};

use synod_machine::{NodeId, View};

use super::CopyOperation::{Across, FromKernel, ToKernel};
use super::{Binding, Call, Config, Event, Failure, Fx, Message, Payload, SERVER, Stack, Transport};
use crate::credible::credible_max;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Kernel {
    /// The number of the server's present domain; 0 until the server has exported its interface.
    life: u64,
    /// The clients that wait for a binding.
    importing: BTreeSet<NodeId>,
    /// The binding of each client.
    bindings: BTreeMap<NodeId, Binding>,
    bindings_made: u64,
    /// The linkage records: the caller of each A-stack that is in use.
    linkages: BTreeMap<Stack, Linkage>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Linkage {
    client: NodeId,
    call: Call,
}

impl Kernel {
    pub(super) fn receive(&mut self, config: &Config, from: NodeId, message: Message, fx: &mut Fx<'_>) {
        match (from, message) {
            (SERVER, Message::Export { life }) if life > self.life && life <= credible_max(self.life) => {
                self.export(life, fx);
            }
            (SERVER, Message::Accept { client, life }) if life == self.life => self.bind(client, fx),
            (SERVER, Message::Return { stack, results }) => self.resume(config, stack, results, fx),
            (SERVER, _) => {}
            (client, Message::Import) => {
                self.importing.insert(client);
                fx.send(SERVER, Message::Bind { client, life: self.life });
            }
            (client, Message::Trap { call, stack, arguments }) => {
                self.enter_server(config, Linkage { client, call }, stack, arguments, fx);
            }
            _ => {}
        }
    }

    /// Checks a call, records its caller, and lets the thread enter the server (rule 3).
    fn enter_server(
        &mut self,
        config: &Config,
        linkage: Linkage,
        stack: Stack,
        arguments: Payload,
        fx: &mut Fx<'_>,
    ) {
        let Linkage { client, call } = linkage;
        if let Err(failure) = self.check(config, client, stack) {
            fx.note("lrpc.refused", 1);
            fx.send(client, Message::Raise { call, failure });
            return;
        }

        self.linkages.insert(stack, linkage);
        let arguments = match config.transport {
            Transport::Lrpc => arguments,
            Transport::Messages => arguments.copied(ToKernel, fx).copied(FromKernel, fx),
            Transport::Restricted => arguments.copied(Across, fx),
        };
        fx.send(SERVER, Message::Upcall { client, life: self.life, stack, arguments });
    }

    /// Begins the server's domain `life`, and revokes all that belonged to the earlier one (rule
    /// 5). The imports that still wait are passed on to the new domain.
    fn export(&mut self, life: u64, fx: &mut Fx<'_>) {
        self.life = life;
        self.bindings.clear();
        for Linkage { client, call } in core::mem::take(&mut self.linkages).into_values() {
            fx.note("lrpc.unwound", 1);
            fx.send(client, Message::Raise { call, failure: Failure::ServerEnded });
        }
        for client in &self.importing {
            fx.send(SERVER, Message::Bind { client: *client, life });
        }
    }

    fn bind(&mut self, client: NodeId, fx: &mut Fx<'_>) {
        if self.importing.remove(&client) {
            self.bindings_made += 1;
            let binding = Binding(self.bindings_made);
            self.bindings.insert(client, binding);
            fx.emit(Event::Bound { binding, client });
            fx.send(client, Message::Bound(binding));
        }
    }

    fn check(&self, config: &Config, client: NodeId, stack: Stack) -> Result<(), Failure> {
        let is_valid = if config.flaws.any_owner {
            self.bindings.values().any(|binding| *binding == stack.binding)
        } else {
            self.bindings.get(&client) == Some(&stack.binding)
        };
        if !is_valid {
            Err(Failure::InvalidBinding)
        } else if stack.index >= config.stacks || self.linkages.contains_key(&stack) {
            Err(Failure::InvalidStack)
        } else {
            Ok(())
        }
    }

    /// Returns the thread to its caller (rule 4). This needs no check of rights, because the
    /// linkage record proves the call.
    fn resume(&mut self, config: &Config, stack: Stack, results: Payload, fx: &mut Fx<'_>) {
        let Some(Linkage { client, call }) = self.linkages.remove(&stack) else { return };
        let results = match config.transport {
            Transport::Lrpc => results,
            Transport::Messages => results.copied(ToKernel, fx).copied(FromKernel, fx),
            Transport::Restricted => results.copied(ToKernel, fx),
        };
        fx.send(client, Message::Resume { call, results });
    }

    pub(super) fn inspect(&self, view: &mut View) {
        view.pairs(
            "bindings",
            self.bindings.iter().map(|(client, binding)| (client, alloc::format!("{binding:?}"))),
        );
        view.pairs(
            "linkage records",
            self.linkages.iter().map(|(stack, linkage)| (alloc::format!("{stack:?}"), linkage.client)),
        );
    }
}
