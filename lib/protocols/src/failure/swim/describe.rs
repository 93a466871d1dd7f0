//! The description of SWIM: its options, texts and invariants.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Display};

use bytes::Bytes;
use synod_machine::{
    Arguments, BrokenInvariant, Describe, NodeId, Observed, TextError, messages, parse, words,
};

use super::invariants::History;
use super::*;
use crate::words::{few, text};

/// The configuration of a whole group.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The members that know each other at their start. Any other node knows only the seeds.
    pub members: Vec<NodeId>,
    /// The members that a node asks for their tables.
    pub seeds: Vec<NodeId>,
    /// The metadata that a node announces first.
    pub metadata: Bytes,
    /// The options of every member.
    pub config: Config,
}

impl Describe for Swim {
    type Config = Setup;
    type History = History;

    /// A member is *suspicious* while it suspects another one.
    const ROLES: &'static [(char, &'static str)] =
        &[('s', "starting"), ('?', "suspicious"), ('x', "leaving")];

    fn default_config(nodes: &[NodeId]) -> Setup {
        Setup { members: nodes.into(), seeds: Vec::new(), metadata: Bytes::new(), config: Config::default() }
    }

    fn set_option(Setup { config, .. }: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("period", _) => {
                config.period = parse(value)?;
                config.timeout = config.period * 2 / 5;
            }
            ("helpers", _) => config.helpers = parse(value)?,
            ("order", "round-robin") => config.order = ProbeOrder::RoundRobin,
            ("order", "random") => config.order = ProbeOrder::Random,
            ("suspicion", _) => config.suspicion = parse(value)?,
            ("alpha", _) => config.alpha = parse(value)?,
            ("beta", _) => config.beta = parse(value)?,
            ("confirmations", _) => config.confirmations = parse(value)?,
            ("health", _) => config.health_max = parse(value)?,
            ("lambda", _) => config.lambda = parse(value)?,
            ("lifeguard", "all" | "none" | "probe" | "suspicion" | "buddy") => {
                let is_on = |part| value == "all" || value == part;
                config.lifeguard =
                    Lifeguard { probe: is_on("probe"), suspicion: is_on("suspicion"), buddy: is_on("buddy") };
            }
            ("gossip", "never") => config.gossip = None,
            ("sync", "never") => config.sync_interval = None,
            ("sync", _) => config.sync_interval = Some(parse(value)?),
            ("incarnations", _) => config.flaws.refute_without_incarnation = !parse::<bool>(value)?,
            ("forgetful", _) => config.flaws.forgetful_incarnation = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        let known = if setup.members.contains(&node) { &setup.members[..] } else { &[] };
        let table = Table::new(known.iter().copied().map(Member::new).collect());
        Swim::new(node, setup.config.clone(), table, setup.seeds.clone())
            .with_metadata(setup.metadata.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        match name {
            "members" => Ok(Command::Members),
            "say" => Ok(Command::SetMetadata(arguments.at::<String>(0)?.into())),
            "leave" => Ok(Command::Leave),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        match self.phase() {
            Phase::Starting => 's',
            Phase::Leaving(_) | Phase::Left => 'x',
            Phase::Member if self.suspicions().is_empty() => '·',
            Phase::Member => '?',
        }
    }

    fn summary(&self) -> String {
        let mut members: Vec<&Member> = self.table().members().collect();
        members.sort_by_key(|member| member.node);
        let mut line = format!("knows {}", few(&members, usize::MAX));
        for (node, suspicion) in self.suspicions() {
            line += &format!("; waits {:?} for {node}", suspicion.wait());
        }
        if self.health().score() > 0 {
            line += &format!("; local health {}", self.health().score());
        }
        line
    }

    fn observe(history: &mut History, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Restart { .. } => history.restarted(node),
            Observed::Step(swim) => {
                history.observe(swim).map_err(|(name, why)| BrokenInvariant::new(name, why))?
            }
            _ => {}
        }
        Ok(())
    }
}

/// The number of members or rumours that a message shows; the others are counted.
const SHOWN_MAX: usize = 3;

/// The rumours that a message carries, after a space.
fn with(rumours: &[Rumour]) -> impl Display {
    fmt::from_fn(move |f| if rumours.is_empty() { Ok(()) } else { write!(f, " {}", few(rumours, SHOWN_MAX)) })
}

// These tables define the `Debug` texts that traces and diagrams show.
messages! {
    Message {
        Self::Ping { rumours, .. } => "ping{}", with(rumours);
        Self::PingRequest { target, rumours, .. } => "ping-req {target}{}", with(rumours);
        Self::Ack { rumours, .. } => "ack{}", with(rumours);
        Self::Nack { .. } => "nack";
        Self::Gossip { rumours } => "gossip{}", with(rumours);
        Self::Sync { members, .. } => "sync {}", few(members, SHOWN_MAX);
    }
}

words! {
    Incarnation { incarnation => "{incarnation}"; }
    State { Self::Alive => "alive"; Self::Suspect => "suspect"; Self::Failed => "failed"; Self::Left => "left"; }
    Claim { claim => "{:?}", claim.state(); }
    Member {
        Self { node, state: State::Alive, incarnation, .. } => "{node}:{incarnation}";
        Self { node, state, incarnation, .. } => "{node}:{state:?}:{incarnation}";
    }
    Rumour {
        Self { node, incarnation, claim: Claim::Alive { .. } } => "{node}:{incarnation}";
        Self { node, incarnation, claim: Claim::Suspect { by } } => "{node}:suspect:{incarnation}(by {by})";
        Self { node, incarnation, claim } => "{node}:{claim:?}:{incarnation}";
    }
    Timer {
        Self::Period => "period";
        Self::Direct => "direct";
        Self::Nack(_) => "nack";
        Self::Suspicion(node) => "suspicion {node}";
        Self::Gossip => "gossip";
        Self::Sync => "sync";
        Self::Forget(node) => "forget {node}";
        Self::Leave => "leave";
    }
    Command {
        Self::Members => "members";
        Self::SetMetadata(metadata) => "say {}", text(metadata);
        Self::Leave => "leave";
    }
    Reply {
        Self::Members(members) => "members {}", few(members, usize::MAX);
        Self::Announced(incarnation) => "announced {incarnation}";
        Self::Left => "left";
        Self::Refused(refusal) => "refused, {refusal:?}";
    }
    Refusal {
        Self::MetadataTooLong => "metadata too long";
        Self::Leaving => "leaving";
        Self::NotReady => "not ready";
    }
    Event {
        Self::Joined(node) => "sees {node} join";
        Self::Suspected(node) => "suspects {node}";
        Self::Refuted(node) => "sees {node} refute";
        Self::Failed(node) => "considers {node} failed";
        Self::Left(node) => "sees {node} leave";
        Self::Changed(node) => "sees {node} change";
    }
    Write { Self::Reserve(incarnation) => "reserve {incarnation}"; }
}
