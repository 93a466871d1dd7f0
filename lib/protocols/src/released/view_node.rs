//! The released form of primary-backup and chain replication, with letters as keys and numbers as
//! values.
//!
//! It is an adapter around the machine in [`keyed`]. `mirror!` declares each released enum with its
//! conversions to and from the one there, and `step_as` applies them around each step. `as each`
//! converts a list item by item.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::{
    Arguments, BrokenInvariant, Context, Describe, Effects, Input, Machine, Mono, Needs, Never, NodeId,
    Observed, Picture, RequestId, Sentence, StateInvariant, TextError, View as Inspection, words,
};

use super::mirror::{mirror, same_kinds, same_words};
use super::view_server::{Key, Log, Server, Update, each};
use crate::adapter::step_as;
use crate::pictures;
use crate::replication::view_service::keyed::invariants::{History, propagation};
use crate::replication::view_service::keyed::{self, Setup};
use crate::replication::view_service::{Config, Lsn, Service, Tick, View};

mirror! {
    /// A request to a node, as [`keyed::Command`].
    #[derive(Copy, Serialize, Deserialize)]
    Command = keyed::Command<Key, u64> { Read(key: Key), Write(key: Key, value: u64), }

    /// A report to the program that embeds the node, as [`keyed::Event`].
    Event = keyed::Event<Key, u64> { Committed(update: Update), }

    /// A message between nodes, as [`keyed::Message`].
    #[derive(Serialize, Deserialize)]
    Message = keyed::Message<Key, u64> {
        Alive { view: u64, restarted: bool, last: Lsn, at: Mono },
        View { view: View, at: Option<Mono> },
        Follow { view: u64, committed: Lsn },
        Transfer {
            view: u64,
            after: Lsn,
            registers: Option<BTreeMap<Key, u64>>,
            updates: Vec<Update> as each,
            committed: Lsn
        },
        Replicate { view: u64, updates: Vec<Update> as each, committed: Lsn },
        Ack { view: u64, lsn: Lsn },
        Ready { view: u64, node: NodeId },
        Query { view: u64, request: RequestId, key: Key },
    }

    /// A record in the log on disk, as [`keyed::Record`].
    #[derive(Serialize, Deserialize)]
    Record = keyed::Record<Key, u64> {
        View(view: View),
        Updates { after: Lsn, updates: Vec<Update> as each, committed: Lsn },
        Checkpoint(view: View, log: Log),
    }
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The value of a register, 0 if it was never written.
    Value(u64),
    /// The update is at this position.
    Written(Lsn),
    /// The node does not serve such a request, which had no effect. It names a node that may, if it
    /// knows one.
    NotHere(Option<NodeId>),
}

impl From<keyed::Reply<u64>> for Reply {
    fn from(reply: keyed::Reply<u64>) -> Reply {
        match reply {
            keyed::Reply::Value(value) => Reply::Value(value.unwrap_or(0)),
            keyed::Reply::Written(lsn) => Reply::Written(lsn),
            keyed::Reply::NotHere(server) => Reply::NotHere(server),
            keyed::Reply::Full => Reply::NotHere(None),
        }
    }
}

impl Message {
    /// The kind of the message in one word.
    pub fn kind(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

impl History {
    /// A server has committed an update: it must be the one that was committed or acknowledged at
    /// this position before.
    ///
    /// # Errors
    /// `no lost write`
    pub fn committed(&mut self, update: &Update) -> Result<(), BrokenInvariant> {
        self.committed_at(update.lsn, update.request)
    }
}

/// A node: the view service, or a server. A server may answer a request that another one took
/// ([`Setup::replies_anywhere`]). The runtime cannot deliver such a reply, so a real process needs
/// [`keyed::Node`].
#[allow(clippy::large_enum_variant, reason = "all nodes but one are servers")]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Node {
    /// The view service.
    Service(Service),
    /// It keeps a copy of the registers, in the role that the view gives it.
    Server(Server),
}

impl Node {
    /// The node `me` before its start.
    pub fn new(me: NodeId, config: Config) -> Self {
        if me == config.service {
            Node::Service(Service::new(config))
        } else {
            Node::Server(Server::new(me, config))
        }
    }

    /// The server, if it is one.
    pub fn server(&self) -> Option<&Server> {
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

impl Machine for Node {
    type Message = Message;
    type Timer = Tick;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Record;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = <keyed::Node>::NEEDS;
    const PICTURES: &'static [Picture] = pictures::replication::VIEWS;
    const SENTENCES: &'static [Sentence] = pictures::replication::VIEWS_SAY;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        step_as::<keyed::Node<Key, u64>, Self>(input, fx, |input, fx| match self {
            Node::Service(service) => service.step(cx, input, fx),
            Node::Server(server) => server.change(|server| server.step(cx, input, fx)),
        });
    }

    fn is_routine_message(message: &Message) -> bool {
        keyed::Node::<Key, u64>::is_routine_message(&message.clone().into())
    }

    fn is_routine_reply(reply: &Reply) -> bool {
        matches!(reply, Reply::NotHere(_))
    }

    fn inspect(&self, view: &mut Inspection) {
        view.show("view", self.view());
        self.server().inspect(|server| server.keyed().inspect(view));
    }
}

impl Describe for Node {
    type Config = Config;
    type History = History;

    const INVARIANTS: &'static [StateInvariant<Self>] = &[StateInvariant {
        property: "update propagation",
        holds: |nodes| update_propagation(nodes.iter().copied()).map_err(|broken| broken.sentence),
    }];

    const ROLES: &'static [(char, &'static str)] = <keyed::Node>::ROLES;

    fn default_config(nodes: &[NodeId]) -> Config {
        <keyed::Node>::default_config(nodes).config
    }

    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        let mut setup = Setup { config: config.clone(), replies_anywhere: true };
        <keyed::Node>::set_option(&mut setup, name, value).map(|()| *config = setup.config)
    }

    fn boot(config: &Config, node: NodeId) -> Self {
        Node::new(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        match name {
            "read" => Ok(Command::Read(Key(arguments.at(0)?))),
            "write" => Ok(Command::Write(Key(arguments.at(0)?), arguments.at(1)?)),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        self.server().map_or('V', |server| server.keyed().role_letter())
    }

    fn summary(&self) -> String {
        self.server().map_or_else(|| format!("view {:?}", self.view()), |server| server.keyed().summary())
    }

    fn observe(history: &mut History, _: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Event(Event::Committed(update)) => history.committed(update),
            _ => Ok(()),
        }
    }
}

/// A server has no update that its upstream neighbour lacks (van Renesse and Schneider 2004,
/// section 3: *update propagation invariant*).
///
/// # Errors
/// `update propagation`
pub fn update_propagation<'a>(
    nodes: impl Iterator<Item = (NodeId, &'a Node)> + Clone,
) -> Result<(), BrokenInvariant> {
    propagation(nodes.filter_map(|(id, node)| Some((id, node.server()?.keyed()))))
}

// The released enums have the kinds and the `Debug` texts of those in `keyed`.
same_kinds!(Message = keyed::Message<Key, u64>);
same_words! {
    Command = keyed::Command<Key, u64>;
    Event = keyed::Event<Key, u64>;
    Message = keyed::Message<Key, u64>;
    Record = keyed::Record<Key, u64>;
}

words! {
    Key { Self(letter) => "{letter}"; }
    Reply {
        Self::Value(value) => "value {value}";
        Self::Written(lsn) => "written lsn {lsn:?}";
        Self::NotHere(Some(node)) => "ask {node}";
        Self::NotHere(None) => "not now";
    }
}
