//! The description of Paxos: its options, texts and invariants.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use synod_machine::*;

use super::invariants::{History, agreement};
use super::*;

impl<V: Value + FromText + 'static> Describe for Paxos<V> {
    type Config = Arc<Config>;
    type History = History<V>;

    const INVARIANTS: &'static [StateInvariant<Self>] = &[StateInvariant {
        property: "agreement",
        holds: |nodes| agreement(nodes.iter().map(|(_, node)| *node)).map_err(|broken| broken.sentence),
    }];

    const ROLES: &'static [(char, &'static str)] =
        &[('1', "in phase 1"), ('2', "in phase 2"), ('b', "backing off"), ('✓', "knows the value")];

    fn default_config(nodes: &[NodeId]) -> Arc<Config> {
        Arc::new(Config::colocated(nodes.iter().copied()))
    }

    fn set_option(config: &mut Arc<Config>, name: &str, value: &str) -> Result<(), TextError> {
        let config = Arc::make_mut(config);
        match (name, value) {
            ("proposers", _) => config.proposers = parse(value)?,
            ("acceptors", _) => {
                config.acceptors = parse(value)?;
                config.prepare_quorum = config.acceptors.len() / 2 + 1;
                config.accept_quorum = config.prepare_quorum;
            }
            ("learners", _) => config.learners = parse(value)?,
            ("announce", "proposer") => config.announce = Announce::ByProposer,
            ("announce", "acceptors") => config.announce = Announce::ByAcceptors,
            ("prepare-quorum", _) => config.prepare_quorum = config.acceptors.len().min(parse(value)?),
            ("accept-quorum", _) => config.accept_quorum = parse(value)?,
            ("retry", _) => config.retry = parse(value)?,
            ("backoff", _) => config.backoff_least = parse(value)?,
            ("bug", _) => config.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Arc<Config>, node: NodeId) -> Self {
        // The options may set quorums that do not intersect, to show what goes wrong.
        Paxos::new_unchecked(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command<V>, TextError> {
        match name {
            "propose" => Ok(Command::Propose(arguments.at(0)?)),
            "learn" => Ok(Command::Learn),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        match (self.learned(), self.phase()) {
            (Some(_), _) => '✓',
            (None, Phase::Idle) => '·',
            (None, Phase::BackingOff) => 'b',
            (None, Phase::Preparing { .. }) => '1',
            (None, Phase::Accepting(_)) => '2',
        }
    }

    fn summary(&self) -> String {
        let phase = match self.phase() {
            Phase::Idle => String::new(),
            Phase::BackingOff => ", backs off".into(),
            Phase::Preparing { ballot, promises, .. } => {
                format!(", prepares {ballot} with {} promises", promises.len())
            }
            Phase::Accepting(proposal) => format!(", proposes {proposal:?}"),
        };
        let learned = self.learned().map(|value| format!(", knows {value:?}")).unwrap_or_default();
        format!("{:?}{phase}{learned}", self.pledge())
    }

    fn observe(
        history: &mut History<V>,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Restart { wiped: true } => history.wiped(node),
            Observed::Restart { wiped: false } => history.restarted(node),
            Observed::Step(paxos) => history.observe(paxos)?,
            _ => {}
        }
        Ok(())
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message<V> {
        Self::Prepare { ballot } => "prepare {ballot}";
        Self::Promise { ballot, accepted: None } => "promise {ballot}";
        Self::Promise { ballot, accepted: Some(proposal) } => "promise {ballot} (accepted {proposal:?})";
        Self::Accept(proposal) => "accept {proposal:?}";
        Self::Accepted(proposal) => "accepted {proposal:?}";
        Self::Rejected { ballot, promised } => "rejected {ballot}, promised {promised}";
        Self::Chosen(value) => "chosen {value:?}";
        Self::Inquire => "inquire";
    }
}

words! {
    Ballot { ballot => "{ballot}"; }
    Proposal<V> { Self { ballot, value } => "{ballot}: {value:?}"; }
    Command<V> { Self::Propose(value) => "propose {value:?}"; Self::Learn => "learn"; }
    Reply<V> {
        Self::Chosen(value) => "chosen {value:?}";
        Self::Refused(refusal) => "refused, {refusal:?}";
    }
    Refusal { Self::NotProposer => "not a proposer"; Self::Overloaded => "overloaded"; }
    Event<V> { Self::Chosen(value) => "learns {value:?}"; }
    Timer { Self::Attempt => "attempt"; Self::Retry => "retry"; Self::Learn => "learn"; }
    Pledge<V> {
        Self { promised, accepted: None } => "promised {promised}";
        Self { promised, accepted: Some(proposal) } => "promised {promised}, accepted {proposal:?}";
    }
    Write<V> {
        Self::Attempted(ballot) => "attempted {ballot}";
        Self::Pledged(pledge) => "{pledge:?}";
    }
}
