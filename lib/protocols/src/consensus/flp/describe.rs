//! The description of the protocol of the initial clique: its texts and invariants.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use synod_machine::*;

use super::invariants::History;
use super::{Command, Message, Process};
use crate::consensus::binary::describe;
use crate::words::few;

impl Describe for Process {
    type Config = Vec<NodeId>;
    type History = History;

    const ROLES: &'static [(char, &'static str)] =
        &[('0', "decided 0"), ('1', "decided 1"), ('h', "in stage 1"), ('w', "in stage 2")];

    fn default_config(nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.to_vec()
    }

    fn boot(processes: &Vec<NodeId>, node: NodeId) -> Self {
        Process::new(node, processes.iter().copied())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        describe::parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        // `awaits` is empty until the process has enough hellos, and has sent its second message.
        describe::role_letter(self, if self.awaits().is_empty() { 'h' } else { 'w' })
    }

    fn summary(&self) -> String {
        match (self.clique(), self.awaits()) {
            (Some(clique), _) => format!("has decided {}; the initial clique is {clique}", clique.decision),
            (None, awaited) if awaited.is_empty() => "waits for hellos".into(),
            (None, awaited) => format!("waits for the second message of {}", few(&awaited, usize::MAX)),
        }
    }

    fn observe(history: &mut History, _: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        if let Observed::Step(process) = seen { history.observe(process) } else { Ok(()) }
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message {
        Self::Hello => "hello";
        Self::Heard { input, others } => "heard {}, input {input}", few(others, usize::MAX);
    }
}
