//! The description of Ricart and Agrawala's algorithm: its options, texts and invariants.

use alloc::format;
use alloc::string::String;

use synod_machine::*;

use super::*;
use crate::mutex::describe as shared;

/// The configuration of all processes.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The whole group. With the default options, each asks all the others before it enters.
    pub processes: Vec<NodeId>,
    /// Their options.
    pub options: Options,
    /// The clocks with which `n1`, `n2` and so on start. A missing one is zero.
    pub clocks: Vec<u64>,
}

impl Describe for Process {
    type Config = Setup;
    type History = shared::LastEntry;

    const INVARIANTS: &'static [StateInvariant<Self>] = &[
        shared::exclusion(),
        StateInvariant {
            property: "one permission a pair",
            // The planted bug `later_defers` is exempt, so that its run goes on until two processes
            // are inside.
            holds: |all| {
                one_permission_a_pair(all.iter().copied().filter(|(_, one)| !one.options.later_defers))
            },
        },
    ];
    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(nodes: &[NodeId]) -> Setup {
        Setup { processes: nodes.to_vec(), ..Setup::default() }
    }

    fn set_option(setup: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("permissions", "returned" | "kept") => setup.options.keeps_permissions = value == "kept",
            ("defers", "earlier" | "later") => setup.options.later_defers = value == "later",
            ("detector-delay", _) => setup.options.detector = Some(Detector::for_delay(parse(value)?)),
            ("clocks", _) => setup.clocks = value.split(',').map(parse).collect::<Result<_, _>>()?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        let clock = (1..).zip(&setup.clocks).find(|(id, _)| *id == node.0).map_or(0, |(_, clock)| *clock);
        Process::new(node, setup.processes.iter().copied(), setup.options).with_clock(clock)
    }

    fn parse_command(name: &str, _: &Arguments<'_>) -> Result<Command, TextError> {
        shared::parse_command(name)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self.inside().is_some(), self.waiting().is_some())
    }

    fn summary(&self) -> String {
        let mut text = match (self.inside(), self.waiting()) {
            (Some(stamp), _) => format!("INSIDE with stamp {stamp}"),
            (None, Some(stamp)) => format!("waits with stamp {stamp}"),
            (None, None) => "idle".into(),
        };
        let permissions = shared::list(&self.permissions);
        let deferred = shared::list(self.deferred.keys());
        text += &format!(", permissions {permissions}, defers {deferred}");
        if !self.suspected.is_empty() {
            text += &format!(", suspects {}", shared::list(&self.suspected));
        }
        text
    }

    fn observe(
        last: &mut Self::History,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        let Observed::Step(process) = seen else { return Ok(()) };
        if !process.grants_in_order() {
            return Ok(());
        }
        shared::check_order(last, node, process.inside())
    }
}

// These tables define the `Debug` texts that traces and diagrams show.
messages! {
    Message {
        Self::Request(stamp) => "request {stamp}";
        Self::Reply(stamp) => "reply {stamp}";
        Self::Alive => "alive";
        Self::Join => "join";
    }
}

words! {
    Timer { Self::Join => "join"; Self::Heartbeat => "heartbeat"; Self::Suspect(peer) => "suspect {peer}"; }
}
