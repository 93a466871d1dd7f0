//! The binder: it knows which server serves which interface, and in which incarnation (Birrell and
//! Nelson 1984, section 2, where Grapevine does this).

use alloc::collections::BTreeMap;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Ticket, View};

use crate::credible::credible_max;

use super::{Binding, Command, Event, Failure, Incarnation, Interface, Message, Reply, Timer, Write};

/// The highest number of interfaces at a binder. Further ones are ignored.
pub const INTERFACES_MAX: usize = 1_024;

/// Records durably which server serves which interface, and answers the imports of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Binder {
    bindings: BTreeMap<Interface, Entry>,
}

/// The server of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    binding: Binding,
    /// The write of this binding, for which all answers about it wait. It is 0 for a binding that
    /// was read from the log, and then holds nothing back.
    ticket: Ticket,
}

impl Binder {
    /// A binder before its start.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that `from` serves the interface, in place of any other server, and confirms it.
    fn export(
        &mut self,
        from: NodeId,
        interface: Interface,
        incarnation: Incarnation,
        fx: &mut Effects<'_, Self>,
    ) {
        let binding = Binding { server: from, incarnation };
        let known = self.bindings.get(&interface).copied();
        let known_incarnation = match known {
            Some(known) if known.binding.server == from => known.binding.incarnation,
            _ => Incarnation(0),
        };
        if incarnation.0 > credible_max(known_incarnation.0) {
            fx.note("rpc.nonsense", 1);
            return;
        }

        let ticket = match known {
            // A repeated export needs no new write.
            Some(known) if known.binding == binding => known.ticket,
            // A delayed export of an earlier incarnation.
            Some(_) if known_incarnation > incarnation => {
                fx.note("rpc.stale_export", 1);
                return;
            }
            None if self.bindings.len() >= INTERFACES_MAX => {
                fx.note("rpc.binder_full", 1);
                return;
            }
            _ => fx.write(Write::Bound(interface, binding)),
        };
        self.bindings.insert(interface, Entry { binding, ticket });
        fx.hold(ticket, |fx| fx.send(from, Message::Exported(interface, incarnation)));
    }

    fn import(&self, from: NodeId, interface: Interface, fx: &mut Effects<'_, Self>) {
        let entry = self.bindings.get(&interface);
        let binding = entry.map(|entry| entry.binding);
        let ticket = entry.map_or(Ticket(0), |entry| entry.ticket);
        fx.hold(ticket, |fx| fx.send(from, Message::Imported(interface, binding)));
    }
}

impl Machine for Binder {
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
            Input::Start { saved } => {
                for write in saved {
                    if let Write::Bound(interface, binding) = write {
                        self.bindings.insert(interface, Entry { binding, ticket: Ticket(0) });
                    }
                }
            }
            Input::Receive { from, message: Message::Export(interface, incarnation) } => {
                self.export(from, interface, incarnation, fx);
            }
            Input::Receive { from, message: Message::Import(interface) } => self.import(from, interface, fx),
            // A binder makes no calls.
            Input::Command { id, .. } => {
                fx.reply(id, Reply::Failed { call: None, failure: Failure::NotBound })
            }
            Input::Receive { .. } => fx.note("rpc.nonsense", 1),
            Input::Fire(_) | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        for (interface, Entry { binding, .. }) in &self.bindings {
            view.show(&alloc::format!("interface {}", interface.0), binding);
        }
    }
}
