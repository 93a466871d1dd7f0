//! Primary-backup and chain replication of [keys and values of bytes](crate::data).
//!
//! A checkpoint and a transfer each hold all data of a server, so the data is limited to
//! [`STORE_BYTES_MAX`], and no message or write exceeds 8 MiB. The type parameters `K` and `V`
//! exist only so that the deprecated [machine with letters as keys](super::Node) can share this
//! code.

mod describe;
pub mod invariants;
mod log;
mod server;
pub(super) mod service;
mod types;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, View as Inspection,
};

use super::{Arrangement, Config, Lsn, Place, Reads, Tick, View};
use crate::data::{Key, Value};
use crate::pictures;
use service::Service;

pub use describe::Setup;
pub use log::{Log, Record};
pub use server::Server;
pub(crate) use types::Datum;
pub use types::{Command, Event, Message, Reply, Update};

/// The most bytes of all keys and values together. Each pair counts 32 bytes more than its length.
pub const STORE_BYTES_MAX: usize = 4 << 20;

type Fx<'a, K, V> = Effects<'a, Node<K, V>>;

/// A node: the view service, or a server.
#[allow(clippy::large_enum_variant, reason = "all nodes but one are servers")]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Node<K = Key, V = Value> {
    /// The view service.
    Service(Service),
    /// It keeps a copy of the registers, in the role that the view gives it.
    Server(Server<K, V>),
}

impl Node {
    /// The node `me` before its start. Each reply comes from the node that took the command, so the
    /// head of a chain answers a write when the tail's acknowledgement has come back.
    pub fn new(me: NodeId, config: Config) -> Self {
        let replies_anywhere = false;
        Node::with(me, config, replies_anywhere)
    }

    /// See [`Setup::replies_anywhere`] for the last parameter.
    fn with(me: NodeId, config: Config, replies_anywhere: bool) -> Self {
        if me == config.service {
            Node::Service(Service::new(config))
        } else {
            Node::Server(Server::with(me, config, replies_anywhere))
        }
    }
}

impl<K: Datum, V: Datum> Node<K, V> {
    /// The server, if it is one.
    pub fn server(&self) -> Option<&Server<K, V>> {
        match self {
            Node::Server(server) => Some(server),
            Node::Service(_) => None,
        }
    }

    /// The newest view that the node knows.
    pub fn view(&self) -> &View {
        match self {
            Node::Service(service) => service.view(),
            Node::Server(server) => server.view(),
        }
    }
}

impl<K: Datum, V: Datum> Machine for Node<K, V> {
    type Message = Message<K, V>;
    type Timer = Tick;
    type Command = Command<K, V>;
    type Reply = Reply<V>;
    type Event = Event<K, V>;
    type Write = Record<K, V>;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { bounded_drift: true, stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::replication::VIEWS;
    const SENTENCES: &'static [Sentence] = pictures::replication::VIEWS_SAY;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_, K, V>) {
        match self {
            Node::Service(service) => service.step(cx, input, fx),
            Node::Server(server) => server.step(cx, input, fx),
        }
    }

    fn is_routine_message(message: &Self::Message) -> bool {
        matches!(message, Message::Alive { restarted: false, .. } | Message::View { at: Some(_), .. })
    }

    fn is_routine_reply(reply: &Self::Reply) -> bool {
        matches!(reply, Reply::NotHere(_))
    }

    fn inspect(&self, view: &mut Inspection) {
        view.show("view", self.view());
        if let Some(server) = self.server() {
            server.inspect(view);
        }
    }
}
