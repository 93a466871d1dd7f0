//! Checks that messages and writes can leave a process.

use std::fmt::Debug;
use std::hash::Hash;

use synod_machine::{Effect, NodeId};

use super::{World, world_violation};
use crate::program::{Coder, fingerprint};
use crate::{Subject, Violation, erased};

/// The largest message or write that `synod-run` takes.
const VALUE_BYTES_MAX: usize = 8 << 20;
/// One in this many seeds is checked, because encoding takes about as long as a step.
const SEEDS_PER_CHECK: u64 = 8;

impl<S: Subject> World<S> {
    pub(super) fn check_encoding(
        &self,
        node: NodeId,
        effects: &[Effect<S::Machine>],
    ) -> Result<(), Violation> {
        if self.core.plan.seed % SEEDS_PER_CHECK != 1 {
            return Ok(());
        }
        let Some(codec) = self.subject.codec() else { return Ok(()) };
        for effect in effects {
            match effect {
                Effect::Send { message, .. } => round_trip(node, codec.message, message)?,
                Effect::Write { write, .. } => round_trip(node, codec.write, write)?,
                _ => {}
            }
        }
        Ok(())
    }
}

fn round_trip<T: Debug + Hash>(node: NodeId, coder: Coder<T>, value: &T) -> Result<(), Violation> {
    let encoded = (coder.encode)(value);
    let is_same = (coder.decode)(&encoded).is_some_and(|decoded| fingerprint(&decoded) == fingerprint(value));
    judge(node, value, encoded.0.len(), is_same)
}

fn judge(node: NodeId, value: &dyn Debug, bytes: usize, is_same: bool) -> Result<(), Violation> {
    let problem = match is_same {
        false => "is not the same after encoding and decoding".to_owned(),
        true if bytes > VALUE_BYTES_MAX => format!("has {bytes} bytes, and the limit is {VALUE_BYTES_MAX}"),
        true => return Ok(()),
    };
    Err(world_violation("encoding", node, format!("`{}` of {node} {problem}", erased::short(value))))
}
