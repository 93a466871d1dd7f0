//! Sequential consistency of any object: one order of all operations that respects the order of
//! each session and the specification (Lamport 1979).
//!
//! Real time does not count, so a session may lag behind all others forever. The model is weaker
//! than linearizability and, unlike it, not local: two objects that are each sequentially
//! consistent need not be so together (Herlihy and Wing 1990, with two queues). So a history is
//! never divided by keys here.
//!
//! The problem is NP-complete (Gibbons and Korach 1997). It is decided by the search of
//! [`crate::views`], depth first. A history that keeps the model is mostly explained without
//! backtracking. One that breaks it costs the number of combinations of how far each session has
//! come, with their states, at worst the product of the sessions' lengths. [`Effort`] bounds steps,
//! places and time, and the answer is *unknown* if a limit is reached. For reads and writes whose
//! values identify their writes, [`crate::read_write`] is faster.
//!
//! Left out: several threads, and a smaller set of operations that is already impossible.

use crate::linearizability::Effort;
use crate::model::{Judgement, Model};
use crate::specification::{HistoryOf, Specification};
use crate::views;

/// Decides whether a history is sequentially consistent.
pub fn check<S: Specification>(spec: &S, history: &HistoryOf<S>, effort: Effort<'_>) -> Judgement {
    Judgement { model: Model::Sequential, finding: views::sequential(spec, history, effort) }
}
