//! The description of central mutual exclusion: its texts and invariants.

use synod_machine::*;

use super::*;
use crate::mutex::describe as shared;

impl Describe for Process {
    /// The coordinator.
    type Config = NodeId;
    type History = ();

    const INVARIANTS: &'static [StateInvariant<Self>] = &[shared::exclusion()];
    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(nodes: &[NodeId]) -> NodeId {
        nodes.first().copied().unwrap_or_default()
    }

    fn boot(coordinator: &NodeId, node: NodeId) -> Self {
        Process::new(node, *coordinator)
    }

    fn parse_command(name: &str, _: &Arguments<'_>) -> Result<Command, TextError> {
        shared::parse_command(name)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self.is_inside(), self.waits())
    }
}

// This table defines the `Debug` texts that traces and diagrams show.
messages! {
    Message { Self::Request => "request"; Self::Grant => "grant"; Self::Release => "release"; }
}
