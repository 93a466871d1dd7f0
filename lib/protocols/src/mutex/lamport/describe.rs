//! The description of Lamport's mutual exclusion: its texts and invariants.

use alloc::string::String;

use synod_machine::*;

use super::*;
use crate::mutex::describe as shared;

impl Describe for Process {
    /// All processes.
    type Config = Vec<NodeId>;
    type History = shared::LastEntry;

    const INVARIANTS: &'static [StateInvariant<Self>] = &[shared::exclusion()];
    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.to_vec()
    }

    fn boot(processes: &Vec<NodeId>, node: NodeId) -> Self {
        Process::new(node, processes.iter().copied())
    }

    fn parse_command(name: &str, _: &Arguments<'_>) -> Result<Command, TextError> {
        shared::parse_command(name)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self.inside().is_some(), self.waits())
    }

    fn observe(
        last: &mut Self::History,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        let Observed::Step(process) = seen else { return Ok(()) };
        shared::check_order(last, node, process.inside())
    }
}

/// Mutual exclusion (Lamport 1978, condition I): at most one process is in its critical section.
/// The error names two processes that are inside.
pub fn exclusion<'a>(processes: impl Iterator<Item = (NodeId, &'a Process)>) -> Result<(), String> {
    shared::at_most_one_inside(processes)
}

// This table defines the `Debug` texts that traces and diagrams show.
messages! {
    Message {
        Self::Request(stamp) => "request {stamp}";
        Self::Acknowledge(stamp) => "acknowledge {stamp}";
        Self::Release(stamp) => "release {stamp}";
    }
}
