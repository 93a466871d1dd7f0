//! Lightweight remote procedure calls (LRPC): calls between the protection domains of one machine,
//! through an argument stack that both share.
//!
//! # The problem
//!
//! In an operating system with a small kernel, most remote procedure calls stay on their machine,
//! and have few and small arguments. A system that sends them as messages still copies each
//! argument four times, and hands the call to another thread (Bershad, Anderson, Lazowska and Levy,
//! "Lightweight Remote Procedure Call", ACM Transactions on Computer Systems 8(1), 1990). How much
//! of that work can be left out while the domains stay protected from each other?
//!
//! # The rules
//!
//! Each node is a protection domain: `n1` is the kernel, `n2` the server, and the others are
//! clients. A message, which diagrams draw as an arrow, is a thread that crosses from one domain
//! into another.
//!
//! 1. **Binding.** The server exports its interface. A client imports it through the kernel, and
//!    the server accepts the client. The kernel maps some *argument stacks* (A-stacks) into both
//!    domains, and gives the client a *binding object*.
//! 2. **Call.** The client's stub takes a free A-stack, copies the arguments onto it, and traps.
//!    Without a free A-stack, the call waits.
//! 3. The kernel checks the binding object and the A-stack, and records the caller in a *linkage
//!    record*. The client's own thread then enters the server by an *upcall*.
//! 4. **Return.** The procedure leaves its results on the A-stack and traps. The kernel finds the
//!    caller in the linkage record, and the client's stub copies the results.
//! 5. **Termination.** When the server's domain ends, the kernel revokes its bindings, and returns
//!    every thread to its caller with an exception.
//!
//! The client can write to the A-stack at any time. If the procedure relies on an argument that it
//! has checked, the server's stub must first copy it ([`Config::immutable`]).
//!
//! # What is guaranteed
//!
//! Only the owner of a binding object can call with it. A call that returns was executed exactly
//! once, and needs no timeout or repetition. An immutable argument keeps its value from the check
//! to the use.
//!
//! # What is assumed
//!
//! All domains are on one machine, so no transfer is lost ([`Needs::reliable`]), and the kernel is
//! trusted. The server returns the client's thread: the kernel cannot force it to.
//!
//! # What it costs
//!
//! The paper names each copy by a letter (table III):
//!
//! - A: from the client's stack to the message or the A-stack.
//! - B and C: from the sender to the kernel, and from the kernel to the receiver.
//! - D: from the sender directly to the receiver, if the kernel has mapped buffers into both.
//! - E: from the message or the A-stack to the server's stack.
//! - F: from the message or the A-stack to the client's results.
//!
//! | transport | call | return | copies |
//! |---|---|---|---|
//! | LRPC | A | F | 2 |
//! | LRPC, immutable arguments | A E | F | 3 |
//! | restricted messages | A D E | B F | 5 |
//! | messages | A B C E | B C F | 7 |
//!
//! So "one copy instead of four" holds for the way in, and only for mutable arguments. A null call
//! copies nothing, and still took 157 µs instead of 464 µs on the Firefly (table IV): LRPC also
//! saves the scheduling of a second thread, the management of buffers, and general stubs.
//!
//! # What is left out
//!
//! Time: traps and context switches are the work of a real kernel, so this model counts copies and
//! does not predict microseconds. The two transports with messages differ from LRPC only in their
//! copies. A client's store to an A-stack is drawn as an arrow, and has an effect only while the
//! procedure runs. There are no execution stacks, no caching of domains on idle processors, and no
//! arguments larger than an A-stack. The crate `synod-lrpc` makes such calls between real processes.
//!
//! # Example
//!
//! The results of a call have been copied three times.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::rpc::lightweight::*;
//!
//! let mut host = synod_sim::manual::Cluster::new();
//! for node in [KERNEL, SERVER, NodeId(3)] {
//!     host.start(node, Domain::new(node, Config::default()));
//! }
//! let request = host.command(NodeId(3), Command::Call(42));
//! host.run(Duration::from_secs(1), |_| {});
//! let returned = Reply::Returned { value: 42, copies: 3 };
//! assert_eq!(host.reply(request), Some(&returned));
//! ```

mod client;
mod describe;
mod kernel;
mod server;
mod types;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, View};

use crate::pictures;

pub use client::WAITING_MAX;
pub use describe::Bindings;
pub use types::*;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The node of the kernel.
pub const KERNEL: NodeId = NodeId(1);
/// The node of the server.
pub const SERVER: NodeId = NodeId(2);

/// A protection domain: the kernel, the server or a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Domain {
    config: Config,
    role: Role,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Role {
    Kernel(kernel::Kernel),
    Server(server::Server),
    Client(client::Client),
}

type Fx<'a> = Effects<'a, Domain>;

impl Domain {
    /// The domain of the node `me`. All domains must have the same configuration.
    pub fn new(me: NodeId, config: Config) -> Self {
        let role = match me {
            KERNEL => Role::Kernel(kernel::Kernel::default()),
            SERVER => Role::Server(server::Server::default()),
            _ => Role::Client(client::Client::default()),
        };
        Domain { config, role }
    }
}

impl Machine for Domain {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::services::LRPC;
    const SENTENCES: &'static [Sentence] = pictures::services::LRPC_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_>) {
        let config = &self.config;
        match (&mut self.role, input) {
            (Role::Kernel(kernel), Input::Receive { from, message }) => {
                kernel.receive(config, from, message, fx)
            }
            (Role::Server(server), Input::Start { .. }) => server.begin_life(fx),
            (Role::Server(server), Input::Command { id, command: Command::Terminate }) => {
                server.begin_life(fx);
                fx.reply(id, Reply::Done);
            }
            (Role::Server(server), Input::Receive { from, message }) => {
                server.receive(config, from, message, fx)
            }
            (Role::Server(server), Input::Fire(Timer(stack))) => server.finish(stack, fx),
            (Role::Client(client), Input::Command { id, command }) => client.command(config, id, command, fx),
            (Role::Client(client), Input::Receive { from: KERNEL, message }) => {
                client.receive(config, message, fx)
            }
            (_, Input::Command { id, .. }) => fx.reply(id, Reply::Failed(Failure::WrongDomain)),
            _ => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        match &self.role {
            Role::Kernel(kernel) => kernel.inspect(view),
            Role::Server(server) => server.inspect(view),
            Role::Client(client) => client.inspect(view),
        }
        view.text("_transport", if self.config.transport == Transport::Lrpc { "shared" } else { "messages" });
    }

    /// All events are routine, because the messages already show the values and how often they were
    /// copied.
    fn is_routine_event(_: &Event) -> bool {
        true
    }
}
