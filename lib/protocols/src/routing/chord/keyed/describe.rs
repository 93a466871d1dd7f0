//! The description of Chord: its options and texts. A question and its answer share a
//! number, such as `#7`.
//!
//! The description has no invariants, because those of Chord hold only once all founders have
//! started, which the states of the running machines do not show. So harnesses call
//! [`Members`](super::super::invariants::Members) themselves.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{Debug, Display};

use synod_machine::{Arguments, Describe, NodeId, TextError, messages, parse, words};

use super::*;
use crate::data::{self, Value, in_full};
use crate::words::{few, text};

/// The configuration of a whole ring.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The nodes that a joining node may ask.
    pub nodes: Vec<NodeId>,
    /// The nodes that found the ring.
    pub founders: Vec<NodeId>,
    /// The nodes that have run before. They join at once, even if they were founders.
    pub restarted: Vec<NodeId>,
    /// Whether a node's identifier is its number, as in the papers' figures, instead of a hash.
    pub ids_are_numbers: bool,
    /// The options of every node, without its identifier, founders and contacts.
    pub config: Config,
}

impl Setup {
    /// The configuration of one node.
    pub(crate) fn of_node(&self, node: NodeId) -> Config {
        let id = |node: NodeId| {
            if self.ids_are_numbers { Identifier(node.0) } else { self.config.ring.of_node(node) }
        };
        let peer = |node: &NodeId| Peer { id: id(*node), node: *node };
        let contacts = self.nodes.iter().filter(|other| **other != node).map(peer).collect();
        let mut config = Config { id: id(node), contacts, ..self.config.clone() };
        if self.restarted.contains(&node) {
            config.join_after = core::time::Duration::ZERO;
        } else if self.founders.contains(&node) {
            config.founders = self.founders.iter().map(peer).collect();
        }
        config
    }
}

impl Describe for Chord {
    type Config = Setup;
    type History = ();

    const ROLES: &'static [(char, &'static str)] =
        &[('j', "joining"), ('m', "joined"), ('M', "member"), ('l', "leaving")];

    fn default_config(nodes: &[NodeId]) -> Setup {
        let founders = nodes.into();
        let config = Config::default();
        Setup { nodes: nodes.into(), founders, restarted: Vec::new(), ids_are_numbers: false, config }
    }

    fn set_option(setup: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("founders", _) => setup.founders = parse(value)?,
            ("ids", "numbers") => setup.ids_are_numbers = true,
            ("bits", _) => setup.config.ring = Ring::of_bits(parse(value)?),
            ("successors", _) => setup.config.successors = parse(value)?,
            ("answer-timeout", _) => setup.config.answer_timeout = parse(value)?,
            ("stabilize-every", _) => setup.config.stabilize_every = parse(value)?,
            ("fix-finger-every", _) => setup.config.fix_finger_every = parse(value)?,
            ("retry-after", _) => setup.config.retry_after = parse(value)?,
            ("original-join", _) => setup.config.flaws.original_join = parse(value)?,
            ("serve-at-once", _) => setup.config.flaws.serve_at_once = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        Chord::new(node, setup.of_node(node))
    }

    /// A key is a name, or a position such as `at=54`.
    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        let position = arguments.get("at")?.map(|at| Key::At(Identifier(at)));
        let value_count = if name == "put" { 1 } else { 0 };
        // With `at=`, the only positional argument is the value of a put. A further one is a name.
        let has_key_name = arguments.at::<String>(value_count).is_ok();
        if position.is_some() && has_key_name {
            return Err(TextError::Invalid("expected a key's name or `at=`, found both".into()));
        }
        // The value follows the key's name, if there is one.
        let value_index = if position.is_some() { 0 } else { 1 };
        let key = || match position {
            Some(position) => Ok(position),
            None => data::Key::argument(arguments, 0).map(Key::Name),
        };

        match name {
            "lookup" => Ok(Command::Lookup {
                key: key()?,
                manner: match arguments.get("recursive")? {
                    Some(true) => LookupMode::Recursive,
                    _ => LookupMode::Iterative,
                },
            }),
            "put" => Ok(Command::Put { key: key()?, value: Value::argument(arguments, value_index)? }),
            "get" => Ok(Command::Get { key: key()? }),
            "leave" => Ok(Command::Leave),
            "join" => Ok(Command::Join),
            "found" => Ok(Command::FoundRing),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        self.letter()
    }

    fn summary(&self) -> String {
        self.in_one_line()
    }
}

impl Describe for Node {
    type Config = Setup;
    type History = ();

    const ROLES: &'static [(char, &'static str)] = Chord::ROLES;

    fn default_config(nodes: &[NodeId]) -> Setup {
        Chord::default_config(nodes)
    }

    fn set_option(setup: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        Chord::set_option(setup, name, value)
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        Node::new(node, setup.of_node(node))
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        Chord::parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        self.letter()
    }

    fn summary(&self) -> String {
        self.in_one_line()
    }
}

impl<K: RingKey> Chord<K> {
    /// The node's letter in `ROLES`. A member has the small `m` while it waits for its keys.
    pub(crate) fn letter(&self) -> char {
        match self.membership() {
            Membership::Outside { .. } => '·',
            Membership::Joining => 'j',
            Membership::Member if self.owned_after().is_some() => 'M',
            Membership::Member => 'm',
            Membership::Leaving { .. } => 'l',
        }
    }

    pub(crate) fn in_one_line(&self) -> String {
        if !self.is_member() {
            return "is no member".into();
        }
        let table = self.table();
        let neighbours =
            Answer::Neighbours { predecessor: table.predecessor, successors: table.successors.clone() };
        format!("{neighbours:?}, keys [{}]", few(self.store().keys(), usize::MAX))
    }
}

/// The number of nodes or keys that a message shows; the others are counted.
const SHOWN_MAX: usize = 3;

fn nodes(peers: &[Peer]) -> impl Display {
    few(peers.iter().map(|peer| peer.node), SHOWN_MAX)
}

fn ids<K: Debug>(keys: &[(K, Bytes)]) -> impl Display {
    few(keys.iter().map(|(key, _)| key), SHOWN_MAX)
}

messages! {
    Message<K> {
        Self::Ask { call, question: Question::Neighbours } => "neighbours {call:?}";
        Self::Ask { call, question: Question::Route { key, joining: Some(_) } } => "join {call:?} at {key}";
        Self::Ask { call, question: Question::Route { key, .. } } => "route {call:?} to {key}";
        Self::Ask { question: Question::Forward { lookup, key, hops, .. }, .. } => "forward {lookup:?} to {key}, hop {hops}";
        Self::Ask { call, question: Question::Put { key, value } } => "put {call:?} {key:?}={}", text(value);
        Self::Ask { call, question: Question::Get { key } } => "get {call:?} {key:?}";
        Self::Ask { call, question: Question::Take { keys, leaving: Some(leaving), .. } } =>
            "take {call:?} of {} [{}]", leaving.peer.node, ids(keys);
        Self::Ask { call, question: Question::Take { keys, .. } } => "take {call:?} [{}]", ids(keys);
        Self::Answer { call, answer } => "answer {call:?}: {answer:?}";
        Self::Notify { peer, wants_keys: true } => "notify {}, wants keys", peer.id;
        Self::Notify { peer, .. } => "notify {}", peer.id;
        Self::Arrived { lookup, found } => "arrived {lookup:?}: {found:?}";
    }
}

words! {
    Identifier { Self(number) => "{number}"; }
    Peer { peer => "{peer}"; }
    Call { Self(number) => "#{number}"; }
    Key { Self::Name(name) => "{name:?}"; Self::At(position) => "{position}"; }
    Question<K: Clone> { question => "{:?}", Message::Ask { call: Call::default(), question: question.clone() }; }
    Answer {
        Self::Neighbours { predecessor: Some(peer), successors } => "pred {}, succ {}", peer.node, nodes(successors);
        Self::Advice(Advice { preceding, successors, .. }) if !preceding.is_empty() =>
            "nearer {}, succ {}", preceding[0].node, nodes(successors);
        Self::Neighbours { successors, .. } | Self::Advice(Advice { successors, .. }) => "succ {}", nodes(successors);
        Self::Accepted => "accepted";
        Self::Stored => "stored";
        Self::Value(Some(value)) => "{}", text(value);
        Self::Value(None) => "no such key";
        Self::Taken => "taken";
        Self::NotMine(Some(nearer)) => "ask {}", nearer.node;
        Self::NotMine(None) => "not mine";
        Self::NotAMember { left: true } => "has left";
        Self::NotAMember { left: false } => "no member";
        Self::Full => "full";
    }
    Found { Self { owner, key, hops, .. } => "{} has {key}, hops: {hops}", owner.node; }
    LookupMode { Self::Iterative => "iterative"; Self::Recursive => "recursive"; }
    Command<K, V: AsRef<[u8]>> {
        Self::Lookup { key, manner } => "lookup {key:?}, {manner:?}";
        Self::Put { key, value } => "put {key:?}={}", text(value.as_ref());
        Self::Get { key } => "get {key:?}";
        Self::Leave => "leave";
        Self::Join => "join";
        Self::FoundRing => "found";
    }
    Reply {
        Self::Found(found) => "{found:?}";
        Self::Stored => "stored";
        Self::Value(Some(value)) => "{}", in_full(value);
        Self::Value(None) => "no such key";
        Self::Left => "left";
        Self::Joining => "joining";
        Self::Founded => "founded";
        Self::Unavailable => "unavailable";
        Self::NotAMember => "no member";
        Self::Full => "the store is full";
    }
    Event { Self::Joined => "joined"; Self::Left => "left"; Self::Isolated => "isolated"; }
    Timer {
        Self::Stabilize => "stabilize";
        Self::FixFinger => "fix-finger";
        Self::Join => "join";
        Self::Answer(call) => "answer {call:?}";
        Self::Retry(call) => "retry {call:?}";
        Self::Leave => "leave";
    }
}
