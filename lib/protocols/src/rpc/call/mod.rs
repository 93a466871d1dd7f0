//! Remote procedure calls: procedures of another machine that are called like local ones, and how
//! often they are executed.
//!
//! # The problem
//!
//! A remote call can fail in a way that a local one cannot: there is no answer. The caller cannot
//! distinguish a lost request from a lost response, or a slow server from a dead one. If it repeats
//! the request the procedure may be executed twice, otherwise perhaps never. What is guaranteed is
//! the *call semantics* (Nelson, "Remote Procedure Call", 1981; Spector, "Performing Remote
//! Operations Efficiently on a Local Computer Network", CACM 25(4), 1982; Birrell and Nelson,
//! "Implementing Remote Procedure Calls", ACM Transactions on Computer Systems 2(1), 1984: *the
//! paper*).
//!
//! # How it works
//!
//! - **Stubs** convert arguments to bytes and back (`marshal.rs`: XDR, RFC 4506). Each stage is a
//!   note in the trace with its number of bytes: marshal at the client, unmarshal and marshal at
//!   the server.
//! - **Binding** (paper, section 2): when a server starts it exports its interface to the *binder*
//!   (`binder.rs`), with the number of its incarnation. A client imports the interface before its
//!   first call, and again when it gets no answers.
//! - **Calls have unique ids**: client, its incarnation and a sequence number ([`CallId`]; paper,
//!   section 3.2). All repetitions of a call have the same id.
//! - **The client** (`client.rs`) repeats a request until it is answered, as its [`Semantics`] and
//!   the [retry policy](crate::retry) say.
//! - **The server** (`server.rs`) recognises repeated at-most-once and exactly-once calls by its
//!   *duplicate table* (`duplicate_table.rs`). It answers them from the table, or says that the
//!   call is being executed. With each request the client says which calls are *closed*, that is,
//!   answered or given up, so that their results can be dropped. The entries of an inactive client
//!   expire.
//! - **When a server crashes** it loses the table of at-most-once calls. These calls are bound to
//!   its incarnation, a durable number. If a repetition arrives in a later incarnation the server
//!   refuses it, and the client reports that the outcome is unknown.
//! - **Exactly-once** calls are recorded by the client before they are sent, and by the server
//!   before they are answered. The server's record contains the effect, the entry of the table and
//!   the result in one write. After a crash of either side the call is repeated, or found in the
//!   table.
//! - **Orphans** (Nelson 1981, chapter 5): when a server sees a new incarnation of a client, it
//!   ends the calls of earlier ones (reincarnation).
//!
//! # What is guaranteed
//!
//! | semantics | if the client got results | in any case |
//! |---|---|---|
//! | maybe | executed once | at most once, if the network repeats no messages |
//! | at least once | executed at least once | - |
//! | at most once | executed once | at most once |
//! | exactly once | its effect is there once, for ever | its effect is there once, when both have been up long enough |
//!
//! Results are those of the execution with the id of the call. A server executes no orphan after it
//! has seen the client's new incarnation.
//!
//! # What is assumed
//!
//! Durable writes survive crashes ([`Needs::stable_storage`]), or an incarnation would be used
//! twice. No message is in transit longer than the table remembers an inactive client
//! ([`Needs::bounded_delay`], [`ServerConfig::retention_least`]); a later one would be executed
//! again. Messages may be lost, repeated and reordered, and all nodes may crash. Procedures are
//! deterministic.
//!
//! # What it costs
//!
//! Two messages per call. The next call acknowledges the result (paper, section 3.2). If each
//! message is lost with probability p, a call takes 1/(1-p)² requests and 1/(1-p) responses, and an
//! at-least-once call is executed as often as it is answered (`cost.rs`). Only exactly-once calls
//! force writes: one at the client before the request, one at the server, and one at the client
//! after the answer, which nothing waits for. Binding takes two messages per incarnation of a
//! server, and two per import.
//!
//! Marshalling is a small part of the time. A null call has no value to marshal, and took 1,097 µs
//! (paper, table I). With ten arguments and results it took 1,278 µs, and 108 µs of the difference
//! were transmission. That leaves 73 µs, or 6 % of the call, for all other work on the values. With
//! arrays of 100 words the same share is 25 %. The rest is the fixed cost of two packets.
//!
//! # What is left out
//!
//! Arguments that do not fit into a message (the paper sends several packets), several servers of
//! one interface, call-backs, and authentication (the paper uses keys; see `kerberos`). A client's
//! new incarnation is announced only by its next call, and until then orphans continue.
//!
//! # Example
//!
//! ```
//! use synod_protocols::rpc::call::{Value, marshal, unmarshal};
//!
//! let arguments = [Value::Text("account 7".into()), Value::Integer(-50)];
//! let bytes = marshal(&arguments)?; // what the client's stub sends
//! assert_eq!(bytes.len(), 36);
//! assert_eq!(unmarshal(&bytes)?, arguments); // what the server's stub calls with
//! # Ok::<(), synod_protocols::rpc::call::MarshalError>(())
//! ```

mod binder;
mod client;
pub mod cost;
mod describe;
mod duplicate_table;
pub mod invariants;
pub mod ledger;
mod marshal;
mod server;
mod types;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, Picture, Sentence, View};

pub use binder::{Binder, INTERFACES_MAX};
pub use client::{CALL_WRITES_MAX, Client, ClientConfig, OPEN_CALLS_MAX};
pub use describe::Setup;
pub use marshal::{MARSHALED_BYTES_MAX, MarshalError, VALUES_MAX, Value, marshal, unmarshal};
pub use server::{ACTIVITIES_MAX, EXECUTED_WRITES_MAX, Orphans, RUNNING_MAX, Server, ServerConfig, Service};
pub use types::*;

use crate::pictures;
use crate::role::{Same, input};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The assumptions of all roles.
const NEEDS: Needs = Needs { bounded_delay: true, stable_storage: true, ..Needs::NONE };

/// A node of any role.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Party<S> {
    /// It calls procedures, and waits for their results.
    Client(Client),
    /// It executes the procedures of the service `S`.
    Server(Server<S>),
    /// It tells clients which server has an interface.
    Binder(Binder),
}

impl<S: Service> Machine for Party<S> {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = NEEDS;
    const PICTURES: &'static [Picture] = pictures::services::RPC;
    const SENTENCES: &'static [Sentence] = pictures::services::RPC_SAYS;

    fn step(&mut self, cx: &Context<'_>, given: Input<Self>, fx: &mut Effects<'_, Self>) {
        match self {
            Party::Client(client) => fx.scope(&mut Same, |fx| client.step(cx, input(given), fx)),
            Party::Server(server) => fx.scope(&mut Same, |fx| server.step(cx, input(given), fx)),
            Party::Binder(binder) => fx.scope(&mut Same, |fx| binder.step(cx, input(given), fx)),
        }
    }

    fn inspect(&self, view: &mut View) {
        match self {
            Party::Client(client) => client.inspect(view),
            Party::Server(server) => server.inspect(view),
            Party::Binder(binder) => binder.inspect(view),
        }
    }
}
