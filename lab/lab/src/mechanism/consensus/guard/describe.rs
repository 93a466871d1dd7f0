//! The description of a guarded node: its options, texts and invariants.

use std::collections::BTreeMap;

use synod_guard::{Conflict, Refusal};
use synod_machine::*;
use synod_protocols::consensus::paxos::{self, Paxos};

use super::disks::Mount;
use super::machine::{Config, Event, Guarded, Message, Timer};

#[derive(Clone, Default)]
pub struct History {
    learned: Option<(NodeId, u64)>,
    wrong_lives: BTreeMap<u64, Mount>,
    /// Whether a node has lost its whole log, with all disks in it.
    has_wipe: bool,
}

impl History {
    /// The properties that the run could not violate, each with the reason.
    pub fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let sender = ("known sender", "no node has returned with a wrong disk or list");
        let alarm = ("no false alarm", "a wiped node may stop any other");
        let cases = [(self.wrong_lives.is_empty(), sender), (self.has_wipe, alarm)];
        cases.into_iter().filter_map(|(is_so, unjudged)| is_so.then_some(unjudged)).collect()
    }
}

impl Describe for Guarded {
    type Config = Config;
    type History = History;

    const ROLES: &'static [(char, &'static str)] = &[
        ('E', "on an empty disk"),
        ('O', "on an old copy"),
        ('F', "on a foreign disk"),
        ('R', "on the replaced disk"),
        ('L', "with another list"),
        ('S', "stopped by its guard"),
        ('✓', "knows the value"),
    ];

    fn default_config(nodes: &[NodeId]) -> Config {
        Config { paxos: Paxos::<u64>::default_config(nodes), fault: Mount::Own, flaws: Default::default() }
    }

    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        match name {
            "disk" => {
                let known = Mount::OPTIONS.iter().find(|(name, _)| *name == value);
                let unknown = || TextError::expected(&Mount::OPTIONS.map(|(name, _)| name).join(", "), value);
                known.map(|(_, fault)| config.fault = *fault).ok_or_else(unknown)
            }
            "retry" => Paxos::<u64>::set_option(&mut config.paxos, name, value),
            "bug" => config.flaws.set(value),
            _ => Err(TextError::Unknown),
        }
    }

    fn boot(config: &Config, node: NodeId) -> Guarded {
        Guarded::new(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<paxos::Command<u64>, TextError> {
        Paxos::<u64>::parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        match self.mount {
            _ if self.guard.is_none() => 'S',
            Mount::Empty => 'E',
            Mount::Old => 'O',
            Mount::Foreign => 'F',
            Mount::Replaced => 'R',
            Mount::OtherList => 'L',
            _ if self.paxos.learned().is_some() => '✓',
            _ => '·',
        }
    }

    fn observe(history: &mut History, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        let broken = |property, sentence: String| Err(BrokenInvariant::new(property, sentence));
        match seen {
            Observed::Restart { wiped: true } => history.has_wipe = true,
            Observed::Event(&Event::Learned(value)) => {
                let (first, earlier) = *history.learned.get_or_insert((node, value));
                if earlier != value {
                    return broken(
                        "agreement",
                        format!("{first} learned {earlier}, but {node} learns {value}"),
                    );
                }
            }
            Observed::Step(machine) => {
                if machine.mount.is_wrong() {
                    history.wrong_lives.insert(machine.stamp.life, machine.mount);
                } else if machine.guard.is_none() && !history.has_wipe {
                    return broken("no false alarm", format!("{node} stops, although it has kept its disk"));
                }
                if let Some((from, life)) = machine.taken
                    && let Some(mount) = history.wrong_lives.get(&life)
                {
                    let sentence =
                        format!("{node} takes a message from {from}, which started with {mount:?}");
                    return broken("known sender", sentence);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Kinds for Message {
    const KINDS: &'static [&'static str] = &[
        "greeting",
        "welcome",
        "objection",
        "prepare",
        "promise",
        "accept",
        "accepted",
        "rejected",
        "chosen",
        "inquire",
    ];

    fn kind(&self) -> &'static str {
        match self {
            Self::Greeting(..) => "greeting",
            Self::Answer(_, _, Some(_)) => "welcome",
            Self::Answer(_, _, None) => "objection",
            Self::Paxos(message, ..) => message.kind(),
        }
    }
}

words! {
    Message { Self::Paxos(message, ..) => "{message:?}"; other => "{}", other.kind(); }
    Timer { Self::Greet => "greet"; Self::Paxos(timer) => "{timer:?}"; }
    Event {
        Self::Met(peer) => "meets {peer}";
        Self::Refused(peer) => "refuses {peer}";
        Self::Ignored(peer) => "ignores {peer}";
        Self::TookOver => "takes over";
        Self::Stopped(Refusal::EmptyDisk(_)) => "stops, its disk is empty";
        Self::Stopped(Refusal::OldCopy(_)) => "stops, its disk is an old copy";
        Self::Stopped(Refusal::Replaced(_)) => "stops, it was replaced";
        Self::Stopped(Refusal::Conflict(_, Conflict::OwnDisk)) => "stops, its disk is foreign";
        Self::Stopped(_) => "stops, its list differs";
        Self::Learned(value) => "learns {value}";
    }
}
