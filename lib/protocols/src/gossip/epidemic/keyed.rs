//! The epidemic database with [keys and values of bytes](crate::data).
//!
//! Only memory limits the number of keys. A message has up to 256 entries, and so stays below
//! 8 MiB. [`Comparison::Full`](crate::gossip::anti_entropy::Comparison::Full) also sends a whole leaf
//! of the Merkle tree at once, so choose [`Config::levels`] for at most 256 keys in a leaf.

use alloc::string::String;
use core::ops::Deref;

use synod_machine::{
    Arguments, BrokenInvariant, Context, Describe, Effects, Input, Machine, Needs, Never, NodeId, Observed,
    Picture, Sentence, TextError, View,
};

use super::describe::{Latest, forget_site};
use super::{Command, Config, Entry, Epidemic, Event, Message, Reply, Timer};
use crate::adapter::step_as;
use crate::data::{Key, Value};
use crate::pictures;

/// One site. It has the methods of [`Epidemic`].
// It is a wrapper because `Epidemic<u8, u64>` implements `Describe`. With a second implementation
// for `Epidemic`, callers of the first would have to name its type parameters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Site(Epidemic<Key, Value>);

/// The machine with numbers as keys and values, whose options this one shares.
type Numbers = Epidemic<u8, u64>;

impl Site {
    /// An empty site.
    pub fn new(me: NodeId, config: Config) -> Self {
        Site(Epidemic::new(me, config))
    }
}

impl Deref for Site {
    type Target = Epidemic<Key, Value>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Machine for Site {
    type Message = Message<Key, Value>;
    type Timer = Timer;
    type Command = Command<Key, Value>;
    type Reply = Reply<Value>;
    type Event = Event<Key>;
    type Write = (Key, Entry<Value>);
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Numbers::NEEDS;
    const PICTURES: &'static [Picture] = pictures::failure::GOSSIP;
    const SENTENCES: &'static [Sentence] = pictures::failure::GOSSIP_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        // Both machines have equal types of inputs and effects, so this only changes their owner.
        step_as(input, fx, |input, fx| self.0.step(cx, input, fx));
    }

    fn inspect(&self, view: &mut View) {
        self.0.inspect(view);
    }

    fn is_routine_message(message: &Self::Message) -> bool {
        Epidemic::is_routine_message(message)
    }
}

impl Describe for Site {
    /// The options of every site. `peers` has all sites.
    type Config = Config;
    type History = Latest<Key>;

    const ROLES: &'static [(char, &'static str)] = Numbers::ROLES;

    fn default_config(nodes: &[NodeId]) -> Config {
        Numbers::default_config(nodes)
    }

    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        Numbers::set_option(config, name, value)
    }

    fn boot(config: &Config, node: NodeId) -> Self {
        Site(Epidemic::among(config, node))
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Self::Command, TextError> {
        let key = || Key::argument(arguments, 0);
        match name {
            "put" | "write" => Ok(Command::Write(key()?, Value::argument(arguments, 1)?)),
            "get" | "read" => Ok(Command::Read(key()?)),
            "delete" => Ok(Command::Delete(key()?)),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        self.letter()
    }

    fn summary(&self) -> String {
        self.in_one_line()
    }

    fn observe(
        latest: &mut Self::History,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Restart { .. } => forget_site(latest, node),
            Observed::Step(site) => site.check_versions(latest, node)?,
            _ => {}
        }
        Ok(())
    }
}
