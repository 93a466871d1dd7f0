//! The description of Multi-Paxos: its options, texts and invariants.

use alloc::format;
use alloc::string::String;

use synod_machine::*;

use super::invariants::History;
use super::*;
use crate::consensus::replicated_log::GroupConfig;
use crate::consensus::replicated_log::invariants::Histories;
use crate::words::{few, text};

impl Describe for MultiPaxos {
    type Config = GroupConfig<Config>;
    type History = Histories<History>;

    const ROLES: &'static [(char, &'static str)] = &[('L', "leader"), ('C', "candidate"), ('·', "follower")];

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        GroupConfig::new(Config::default(), nodes.iter().copied())
    }

    fn set_option(group: &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        match name {
            "members" => group.members = parse(value)?,
            "retry" => group.options.retry = parse(value)?,
            "window" => group.options.window = parse(value)?,
            "catch-up" => group.options.catch_up_max = parse(value)?,
            "bug" => group.options.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(group: &Self::Config, node: NodeId) -> Self {
        MultiPaxos::new(node, group.options.clone(), group.known_at(node))
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        Ok(match name {
            "propose" => Command::Propose(arguments.at::<String>(0)?.into()),
            "read" => Command::Read,
            "members" => Command::ChangeMembers(arguments.at(0)?),
            "snapshot" => Command::Snapshot { slot: Slot(arguments.at(0)?), state: "the state".into() },
            _ => return Err(TextError::Unknown),
        })
    }

    fn role_letter(&self) -> char {
        match self.ballot() {
            Some(_) if self.leads() => 'L',
            Some(_) => 'C',
            None => '·',
        }
    }

    fn summary(&self) -> String {
        let role = match self.ballot() {
            Some(ballot) if self.leads() => format!("leads with {ballot}"),
            Some(ballot) => format!("is a candidate with {ballot}"),
            None => format!("promised {}", self.log.promised()),
        };
        format!("{role}, chosen to {}, votes {:?}", self.log.chosen(), self.log.votes())
    }

    fn observe(
        history: &mut Self::History,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        // `own` checks the invariants of Paxos, and the last line those of every replicated log.
        match seen {
            Observed::Restart { wiped: true } => history.own.wiped(node),
            Observed::Step(machine) => history.own.observe(machine)?,
            _ => {}
        }
        history.observe(node, seen)
    }
}

/// Consecutive slots: `43`, or `43..45`.
fn range(first: Slot, last: Slot) -> String {
    if first == last { format!("{first}") } else { format!("{first}..{last}") }
}

/// Consecutive slots with their first values: `43..45: X Y Z`.
fn slots(first: &Slot, values: &[Value]) -> String {
    format!("{}: {}", range(*first, last_slot(*first, values)), few(values, 3))
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message {
        Self::Prepare { ballot, after } => "prepare {ballot} after {after}";
        Self::Promise { ballot, chosen, votes } if votes.is_empty() => "promise {ballot} after {chosen}";
        Self::Promise { ballot, chosen, votes } => "promise {ballot} after {chosen}, {votes:?}";
        Self::Accept { ballot, first, values, .. } => "accept {ballot} {}", slots(first, values);
        Self::Accepted { ballot, first, last } => "accepted {ballot} {}", range(*first, *last);
        Self::Refused { ballot, promised } => "refused {ballot} for {promised}";
        Self::Heartbeat { round, chosen, .. } => "heartbeat #{round}, {chosen} chosen";
        Self::Alive { round, .. } => "alive #{round}";
        Self::Ask { after } => "ask after {after}";
        Self::Chosen { first, values, .. } => "chosen {}", slots(first, values);
        Self::Snapshot(snapshot) => "snapshot to {}", snapshot.slot;
    }
}

words! {
    Vote { Self { ballot, value } => "{value:?}@{ballot}"; }
    Snapshot { Self { slot, .. } => "snapshot to {slot}"; }
    Command {
        Self::Propose(command) => "propose {}", text(command);
        Self::ChangeMembers(members) => "members {}", few(members, usize::MAX);
        Self::Read => "read";
        Self::Snapshot { slot, .. } => "snapshot to {slot}";
    }
    Reply {
        Self::Chosen(slot) => "chosen in {slot}";
        Self::ReadAt(slot) => "read at {slot}";
        Self::Completed => "completed";
        Self::Refused(Refusal::NotLeader(Some(leader))) => "refused, {leader} leads";
        Self::Refused(Refusal::NotLeader(None)) => "refused, no leader";
        Self::Refused(Refusal::Overloaded) => "refused, overloaded";
        Self::Refused(Refusal::Invalid) => "refused, invalid";
        Self::Refused(Refusal::Unknown) => "outcome unknown";
    }
    Event {
        Self::Chosen { first, values } => "learns {}", slots(first, values);
        Self::Restored(snapshot) => "is restored to {}", snapshot.slot;
        Self::Leader(Some(leader)) => "has the leader {leader}";
        Self::Leader(None) => "has no leader";
    }
    Write {
        Self::Promise(ballot) => "promise {ballot}";
        Self::Votes { ballot, first, values, .. } => "accept {ballot} {}", slots(first, values);
        Self::Chosen { first, values } => "chosen {}", slots(first, values);
        Self::Checkpoint(log) => "checkpoint of {}", log.snapshot().slot;
    }
    Timer { Self::Election => "election"; Self::Heartbeat => "heartbeat"; }
}
