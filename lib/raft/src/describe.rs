//! The description of Raft: its options, commands and invariants. The texts are in `debug.rs`.

use alloc::format;
use alloc::string::String;

use bytes::Bytes;
use synod_machine::*;

use super::invariants::History;
use super::*;
use crate::replicated_log::GroupConfig;
use crate::replicated_log::invariants::Histories;

impl Describe for Raft {
    type Config = GroupConfig<Config>;
    type History = Histories<History>;

    const ROLES: &'static [(char, &'static str)] =
        &[('L', "leader"), ('C', "candidate"), ('c', "pre-candidate"), ('·', "follower")];

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        GroupConfig::new(Config::default(), nodes.iter().copied())
    }

    fn set_option(group: &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        let config = &mut group.options;
        match name {
            "members" => group.members = parse(value)?,
            "heartbeat" => config.heartbeat = parse(value)?,
            "quiesce" => config.quiesce = parse(value)?,
            "heartbeat-at-rest" => config.heartbeat_at_rest = Some(parse(value)?),
            "suspicion" if value == "none" => config.suspicion = None,
            "pre-vote" => config.pre_vote = parse(value)?,
            "check-quorum" => config.check_quorum = parse(value)?,
            "append-bytes" => config.append_bytes_max = parse(value)?,
            "inflight" => config.inflight_messages_max = parse(value)?,
            "lease-drift-ppm" => config.lease_drift_ppm = Some(parse(value)?),
            "uncommitted-bytes" => config.uncommitted_bytes_max = parse(value)?,
            "reads" => config.reads_max = parse(value)?,
            "retained" => config.retained_entries_max = parse(value)?,
            "bug" => config.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(group: &Self::Config, node: NodeId) -> Self {
        let configuration = Configuration::of(group.known_at(node));
        Raft::new(node, group.options.clone(), SnapshotMeta { configuration, ..SnapshotMeta::default() })
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        // The parser has split `x=5` into a key and a value. A proposal is the whole text.
        let command = |(key, value): &(Option<&str>, &str)| {
            Bytes::from(key.map_or_else(|| String::from(*value), |key| format!("{key}={value}")))
        };
        let nodes = |key| arguments.get(key).map(Option::unwrap_or_default);
        Ok(match (name, &arguments.0[..]) {
            ("propose", [one]) => Command::Propose(command(one)),
            ("propose", batch) => Command::ProposeBatch(batch.iter().map(command).collect()),
            ("propose-in-term", [_, one]) => Command::ProposeInTerm(Term(arguments.at(0)?), command(one)),
            ("read", _) => Command::ReadIndex,
            ("transfer", _) => Command::Transfer(arguments.at(0)?),
            ("configure", _) => Command::Configure { voters: nodes("voters")?, learners: nodes("learners")? },
            _ => return Err(TextError::Unknown),
        })
    }

    fn role_letter(&self) -> char {
        match self.role() {
            Role::Leader => 'L',
            Role::Candidate => 'C',
            Role::PreCandidate => 'c',
            Role::Follower => '·',
        }
    }

    fn summary(&self) -> String {
        let role = self.role();
        let last = self.log.last();
        let durable = self.log.durable();
        let rest = if self.quiescent { " at rest" } else { "" };
        format!("{role:?} {} commit {:?} last {last:?} durable {durable:?}{rest}", self.term, self.commit)
    }

    fn observe(
        history: &mut Self::History,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        // `own` checks Raft's own invariants, and the last line those of any replicated log.
        match seen {
            Observed::Restart { wiped: true } => history.own.wiped(node),
            Observed::Restart { wiped: false } => history.own.restarted(node),
            Observed::Step(raft) => history.own.check_step(raft)?,
            _ => {}
        }
        history.observe(node, seen)
    }
}

/// The kinds are listed by hand. Some have two words, so they cannot be taken from the first word
/// of a message's text.
impl Kinds for Message {
    const KINDS: &'static [&'static str] = &[
        "pre-vote",
        "vote",
        "pre-voted",
        "voted",
        "append",
        "appended",
        "rejected",
        "heartbeat",
        "alive",
        "committed",
        "read request",
        "read answer",
        "snapshot",
        "snapshot progress",
        "timeout now",
        "outdated",
    ];

    fn kind(&self) -> &'static str {
        self.name()
    }
}
