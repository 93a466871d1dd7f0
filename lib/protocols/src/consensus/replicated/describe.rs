//! The description of a replicated state machine: its options and texts.

use alloc::vec::Vec;

use synod_machine::{Describe, NodeId, TextError, messages, parse, words};

use super::{Consensus, Message, Piece, Replicated, SNAPSHOT_AFTER_BYTES, StateMachine, Timer, Write};

/// The configuration of a whole group.
#[derive(Clone, Debug)]
pub struct Setup {
    members: Vec<NodeId>,
    snapshot_after_bytes: usize,
}

impl<L: Consensus, S: StateMachine + Default + 'static> Describe for Replicated<L, S> {
    type Config = Setup;
    type History = ();

    const ROLES: &'static [(char, &'static str)] = &[('L', "leader")];

    fn default_config(nodes: &[NodeId]) -> Setup {
        Setup { members: nodes.into(), snapshot_after_bytes: SNAPSHOT_AFTER_BYTES }
    }

    fn set_option(setup: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        match name {
            "snapshot-after" => setup.snapshot_after_bytes = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        Self::new(node, setup.members.clone(), S::default()).snapshot_after(setup.snapshot_after_bytes)
    }

    fn role_letter(&self) -> char {
        if self.leader == Some(self.me) { 'L' } else { '·' }
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message<M> {
        Self::Log(message) => "log {message:?}";
        Self::Forward(batch) => "forward {} bytes", batch.len();
        Self::Fetch { offset, .. } => "fetch from {offset}";
        Self::Piece(piece) => "piece {piece:?}";
    }
}

words! {
    Piece { Self { offset, total, bytes, .. } => "{offset}+{} of {total}", bytes.len(); }
    Write<W> { Self::Log(write) => "{write:?}"; Self::Piece(piece) => "piece {piece:?}"; }
    Timer<T> { Self::Log(timer) => "{timer:?}"; Self::Repeat => "repeat"; }
}
