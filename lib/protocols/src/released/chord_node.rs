//! The released form of Chord, with identifiers as keys, and values of any length.
//!
//! It is an adapter around [`keyed::Chord`]. `mirror!` declares each released enum with its
//! conversions to and from the one in `keyed`, and `step_as` applies them around each step. An
//! `else` there says what becomes of variants that the released enum lacks.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{
    Arguments, Context, Describe, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence,
    TextError, View, words,
};

use super::mirror::{mirror, same_kinds, same_words};
use crate::adapter::step_as;
use crate::pictures;
use crate::routing::chord::invariants::Members;
use crate::routing::chord::keyed::{self, RingKey};
use crate::routing::chord::{
    Advice, Call, Config, Departure, Event, Found, Identifier, LookupMode, Membership, Peer, Ring, Setup,
    Table, Timer,
};
use crate::words::text;

// An identifier is its own position on the ring, and the store has no limit.
impl RingKey for Identifier {
    type Value = Bytes;
    const STORE_BYTES_MAX: usize = usize::MAX;

    fn position(&self, _: Ring) -> Identifier {
        *self
    }

    fn weight(&self, _: &Bytes) -> usize {
        0
    }
}

mirror! {
    /// A message between nodes, as [`keyed::Message`].
    #[derive(Serialize, Deserialize)]
    Message = keyed::Message<Identifier> {
        Ask { call: Call, question: Question },
        Answer { call: Call, answer: Answer },
        Notify { peer: Peer, wants_keys: bool },
        Arrived { lookup: Call, found: Found },
    }

    /// A question to another node, as [`keyed::Question`].
    #[derive(Serialize, Deserialize)]
    Question = keyed::Question<Identifier> {
        Neighbours,
        Route { key: Identifier, joining: Option<Peer> },
        Forward { origin: NodeId, lookup: Call, key: Identifier, hops: u32, timeouts: u32 },
        Put { key: Identifier, value: Bytes },
        Get { key: Identifier },
        Take { keys: Vec<(Identifier, Bytes)>, after: Option<Identifier>, leaving: Option<Departure> },
    }

    /// The answer to a question, as [`keyed::Answer`].
    #[derive(Serialize, Deserialize)]
    Answer = keyed::Answer {
        Neighbours { predecessor: Option<Peer>, successors: Vec<Peer> },
        Advice(advice: Advice),
        Accepted,
        Stored,
        Value(value: Option<Bytes>),
        Taken,
        NotMine(nearer: Option<Peer>),
        NotAMember { left: bool },
    }, else keyed::Answer::Full => Answer::NotMine(None),

    /// A request to a node, as [`keyed::Command`].
    #[derive(Serialize, Deserialize)]
    Command = keyed::Command<Identifier, Bytes> {
        Lookup { key: Identifier, manner: LookupMode },
        Put { key: Identifier, value: Bytes },
        Get { key: Identifier },
        Leave,
        Join,
    }, else keyed::Command::FoundRing => Command::Join,

    /// The answer to a [`Command`], as [`keyed::Reply`].
    Reply = keyed::Reply {
        Found(found: Found),
        Stored,
        Value(value: Option<Bytes>),
        Left,
        Joining,
        Unavailable,
        NotAMember,
    }, else keyed::Reply::Full | keyed::Reply::Founded => Reply::Unavailable,
}

/// A node, as [`keyed::Chord`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chord(keyed::Chord<Identifier>);

impl Chord {
    /// The node `me`, as in [`keyed::Chord::new`].
    pub fn new(me: NodeId, config: Config) -> Self {
        Chord(keyed::Chord::with(me, config))
    }

    /// A founder of the ring in the state that it has after its start. It serves to look at routing
    /// tables without running a network.
    pub fn founded(me: NodeId, config: Config) -> Self {
        Chord(keyed::Chord::founded(me, config))
    }

    pub fn me(&self) -> Peer {
        self.0.me()
    }

    pub fn table(&self) -> &Table {
        self.0.table()
    }

    pub fn config(&self) -> &Config {
        self.0.config()
    }

    pub fn membership(&self) -> Membership {
        self.0.membership()
    }

    pub fn is_member(&self) -> bool {
        self.0.is_member()
    }

    pub fn owned_after(&self) -> Option<Identifier> {
        self.0.owned_after()
    }

    pub fn store(&self) -> &BTreeMap<Identifier, Bytes> {
        self.0.store()
    }

    pub fn is_granting(&self, to: NodeId) -> bool {
        self.0.is_granting(to)
    }
}

impl<'a> Members<'a> {
    /// The members among `nodes`.
    pub fn of(nodes: impl IntoIterator<Item = &'a Chord>) -> Self {
        Members::of_keyed(nodes.into_iter().map(|chord| &chord.0))
    }
}

impl Machine for Chord {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = <keyed::Chord>::NEEDS;
    const PICTURES: &'static [Picture] = pictures::routing::CHORD;
    const SENTENCES: &'static [Sentence] = pictures::routing::CHORD_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        step_as(input, fx, |input, fx| self.0.step(cx, input, fx));
    }

    fn inspect(&self, view: &mut View) {
        self.0.inspect(view);
    }

    fn is_routine_message(message: &Message) -> bool {
        keyed::Chord::<Identifier>::is_routine_message(&message.clone().into())
    }
}

impl Describe for Chord {
    type Config = Setup;
    type History = ();

    const ROLES: &'static [(char, &'static str)] = <keyed::Chord>::ROLES;

    fn default_config(nodes: &[NodeId]) -> Setup {
        <keyed::Chord>::default_config(nodes)
    }

    fn set_option(setup: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        <keyed::Chord>::set_option(setup, name, value)
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        Chord::new(node, setup.of_node(node))
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        let key = || arguments.at(0).map(Identifier);
        match name {
            "lookup" if arguments.get("recursive")? == Some(true) => {
                Ok(Command::Lookup { key: key()?, manner: LookupMode::Recursive })
            }
            "lookup" => Ok(Command::Lookup { key: key()?, manner: LookupMode::Iterative }),
            "put" => Ok(Command::Put { key: key()?, value: arguments.at::<String>(1)?.into() }),
            "get" => Ok(Command::Get { key: key()? }),
            "leave" => Ok(Command::Leave),
            "join" => Ok(Command::Join),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        self.0.letter()
    }

    fn summary(&self) -> String {
        self.0.in_one_line()
    }
}

// The released enums have the kinds and the `Debug` texts of those in `keyed`.
same_kinds!(Message = keyed::Message<Identifier>);
same_words! {
    Answer = keyed::Answer;
    Command = keyed::Command<Identifier, Bytes>;
    Message = keyed::Message<Identifier>;
    Question = keyed::Question<Identifier>;
}

words! {
    Reply {
        Self::Found(found) => "{found:?}";
        Self::Stored => "stored";
        Self::Value(Some(value)) => "{}", text(value);
        Self::Value(None) => "no such key";
        Self::Left => "left";
        Self::Joining => "joining";
        Self::Unavailable => "unavailable";
        Self::NotAMember => "no member";
    }
}
