//! Models weaker than sequential consistency, for any object: PRAM, the causal models and the
//! session guarantees of queues, sets, counters, locks and every other [`Specification`].
//!
//! For reads and writes these models are about which write a read returned ([`crate::read_write`]).
//! But a dequeue returns an element and removes it, and many sets of updates explain its output. So
//! the definitions here are those of Perrin, Mostéfaoui and Jard ("Causal Consistency: Beyond
//! Memory", 2016), which apply to any object. An operation changes the state according to its
//! input, whatever its output was. The outputs of a session have to be correct in an order of its
//! own, in which the updates of other sessions have *free* outputs. So a dequeue by another session
//! removes the front element of this session's order, which need not be the one that was returned
//! to the other session.
//!
//! - **PRAM** (pipelined consistency): for each session there is an order of its operations and all
//!   updates that respects the order of each session, in which its outputs are correct.
//! - **Causal memory**: there is a causal order that includes the session orders, and for each
//!   operation an order of its past in which its session's outputs up to it are correct.
//! - **Causal consistency**: the same, but only the operation's own output has to be correct.
//! - **Causal convergence**: the same, with all these orders part of one order of all updates.
//! - The session guarantees are in the module `visibility`.
//! - **Sequential consistency** ([`crate::sequential`]): there is one order of all operations that
//!   respects the order of each session, in which all outputs are correct.
//!
//! An update without a response follows what its session did before it, and nothing of its session
//! follows it.
//!
//! # How a verdict is found
//! All models ask which updates, in which order, explain an output, and one search answers that
//! (`order_search`). Sequential consistency, PRAM and read your writes need nothing else, and are
//! decided within the limits. In the other models, the updates that one output has seen constrain
//! other outputs, and a choice that explains one may prevent another. So a history is found to
//!
//! - *keep* a model by a witness: sets of updates that agree with each other (`visibility`), or
//!   replicas that receive updates only when an output needs them, together with everything these
//!   updates had seen, and that produce all outputs (`replicas`);
//! - *break* it by a proof: some outputs have certainly seen some updates, and no order that
//!   respects this explains some output;
//! - and the answer is *unknown*, with the reason, if neither is found.
//!
//! # What it costs
//! The problems are NP-complete even for registers whose values repeat. A history that keeps a
//! model mostly costs its length times the number of sessions, plus the past of the session for
//! each output that the current state does not explain. One that breaks it costs at worst the
//! product of the sessions' lengths. [`Effort`] bounds all of it.
//!
//! Left out: proofs that causal convergence is broken if causal consistency is kept, conflict
//! orders other than that in which the updates took effect, backtracking over choices, and several
//! threads.

pub mod brute_force;
mod indexed_history;
mod one_order;
mod order_search;
mod replicas;
mod visibility;

use crate::history::OperationId;
use crate::linearizability::{Deadline, Effort};
use crate::model::{Finding, Judgement, Model, judge_each};
use crate::specification::{HistoryOf, Specification};

use indexed_history::IndexedHistory;
pub(crate) use one_order::sequential_breach;
pub(crate) use order_search::Budget;

/// The models that are decided here, ordered so that earlier verdicts settle later ones.
pub const MODELS: [Model; 8] = [
    Model::Pram,
    Model::CausalMemory,
    Model::Causal,
    Model::ReadYourWrites,
    Model::MonotonicReads,
    Model::MonotonicWrites,
    Model::WritesFollowReads,
    Model::CausalConvergence,
];

/// Judges a history by some of [`MODELS`]; others are ignored. The specification must not contain
/// evidence from the outputs of the history
/// ([`Queue::for_history`](crate::specification::Queue::for_history) and the like), which only
/// holds if all outputs are correct in one order.
pub fn check_all<S: Specification>(
    models: &[Model],
    spec: &S,
    history: &HistoryOf<S>,
    effort: Effort<'_>,
) -> Vec<Judgement> {
    let indexed = IndexedHistory::new(spec, history).with_dependencies(&Deadline::new(effort.time));
    // Causal convergence, the last one, may depend on causal consistency.
    let is_wanted = |model: &Model| {
        models.contains(model) || (*model == Model::Causal && models.contains(&Model::CausalConvergence))
    };
    let mut judged = judge_each(MODELS.into_iter().filter(is_wanted), |model| find(model, &indexed, effort));
    judged.retain(|judgement| models.contains(&judgement.model));
    judged
}

/// Judges a history by one of [`MODELS`]; the same restriction applies to the specification.
pub fn check<S: Specification>(
    model: Model,
    spec: &S,
    history: &HistoryOf<S>,
    effort: Effort<'_>,
) -> Judgement {
    check_all(&[model], spec, history, effort)
        .pop()
        .unwrap_or_else(|| Judgement::unknown(model, "it is not decided by the views of sessions"))
}

/// Decides sequential consistency.
pub(crate) fn sequential<S: Specification>(spec: &S, history: &HistoryOf<S>, effort: Effort<'_>) -> Finding {
    one_order::sequential(&IndexedHistory::new(spec, history), effort)
}

fn find<S: Specification>(model: Model, indexed: &IndexedHistory<'_, S>, effort: Effort<'_>) -> Finding {
    if let Some(unknown) = Budget::is_spent(effort) {
        return unknown;
    }
    if let Some(index) = indexed.without_source {
        let sentence = format!("no update could have made the answer of {} right", OperationId(index as u64));
        return indexed.breach(sentence, [index]).into();
    }
    match model {
        Model::Pram => {
            let no_causes = vec![Vec::new(); indexed.history.len()];
            one_order::each_session(indexed, effort, &no_causes, "the order of each session")
        }
        Model::CausalMemory | Model::Causal | Model::CausalConvergence => {
            replicas::decide(indexed, model, effort)
        }
        _ => visibility::session_guarantee(indexed, model, effort),
    }
}
