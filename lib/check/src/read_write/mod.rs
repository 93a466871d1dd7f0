//! Consistency of reads and writes: every model of single operations, for registers and key-value
//! stores.
//!
//! A [`Trace`] is a history of reads and writes. [`check`] judges it by one model, and
//! [`check_all`] by several, with a summary. The module that decides a model states its definition;
//! `docs/build/consistency-models.md` has all of them.
//!
//! If a model is broken, the result is an argument: a sentence, the operations that are impossible
//! together, and the steps of the proof, each justified by operations.
//!
//! # What is polynomial, and what is not
//!
//! | model | how | cost, n operations, k sessions |
//! |---|---|---|
//! | read your writes, causal, causal convergence | one pass with vector clocks | n·k |
//! | causal memory, PRAM | saturation for each session | n·k² times passes |
//! | monotonic reads and writes | one walk | n |
//! | writes follow reads | lists of what was read | n·k² log n |
//! | eventual | one walk | n |
//! | staleness in time | zones | n log n |
//! | sequential | saturation, then search | NP-complete |
//! | linearizable, staleness in versions | search | NP-complete if values repeat |
//!
//! All but the last two lines assume that each write of a key has a unique value. If values repeat,
//! a read may have several sources. The module `reads_from` then decides what it can, and the
//! answer is *unknown* otherwise.
//!
//! Left out: compare-and-swap and other operations that read and write at once. For these,
//! [`crate::linearizability`] and [`crate::sequential`] decide the two strongest models, and
//! [`crate::views`] the weaker ones.

mod argument;
mod as_history;
pub mod brute_force;
mod eventual;
mod graph;
mod known_orders;
mod reads_from;
mod saturation;
mod sequential;
mod session_guarantees;
mod staleness;
mod trace;

use std::time::Duration;

use crate::linearizability::{Deadline, Effort};
use crate::model::{Family, Finding, Judgement, Model, Summary, judge_each};
use crate::specification::Keyed;
use crate::views::Budget;

use graph::Graph;
use reads_from::{Sources, judge};
pub use trace::{OPERATIONS_MAX, Trace, TraceError};

/// Judges a history by one model.
pub fn check(model: Model, trace: &Trace<'_>, effort: Effort<'_>) -> Judgement {
    Judgement { model, finding: find(model, trace, &Sources::new(trace), effort) }
}

/// Judges a history by the given models (usually [`Model::OPERATIONS`], and some with parameters).
/// A verdict that follows from earlier ones is not decided again: a model that a kept one implies
/// is kept, and one that implies a broken one is broken, for the same reason.
pub fn check_all(models: &[Model], trace: &Trace<'_>, effort: Effort<'_>) -> Summary {
    let sources = Sources::new(trace);
    // Cheap models that are often broken come first, then the others by strength: a broken one
    // settles all that imply it.
    let first = [
        Model::Causal,
        Model::CausalConvergence,
        Model::CausalMemory,
        Model::Pram,
        Model::Sequential,
        Model::Linearizable,
    ];
    let mut order: Vec<Model> = models.to_vec();
    order.sort_by_key(|model| first.iter().position(|other| other == model).unwrap_or(first.len()));
    let mut judged = judge_each(order, |model| find(model, trace, &sources, effort));
    judged.sort_by_key(|judgement| models.iter().position(|model| *model == judgement.model));
    Summary::new(judged)
}

fn find(model: Model, trace: &Trace<'_>, sources: &Sources, effort: Effort<'_>) -> Finding {
    if let Some(unknown) = Budget::is_spent(effort) {
        return unknown;
    }
    if model.family() == Family::Transactions {
        let reason = "it is a model of transactions, and this is a history of single operations".to_owned();
        return Finding::Unknown { reason };
    }
    if let Some(breach) = sources.thin_air(trace) {
        return breach.into();
    }
    let deadline = &Deadline::new(effort.time);
    match model {
        Model::Linearizable => staleness::decide(trace, 1, Duration::ZERO, effort),
        Model::StalenessVersions { versions } => staleness::decide(trace, versions, Duration::ZERO, effort),
        Model::StalenessTime { age_max } => staleness::decide(trace, 1, age_max, effort),
        Model::Eventual { quiet } => eventual::decide(trace, quiet),
        Model::Sequential => sequential_consistency(trace, sources, effort, deadline),
        _ => judge(trace, sources, |sources| match Graph::new(trace, sources, deadline) {
            Err(reason) => Finding::Unknown { reason },
            Ok(graph) => graph.if_complete(match model {
                Model::MonotonicReads | Model::MonotonicWrites | Model::WritesFollowReads => {
                    session_guarantees::decide(model, &graph)
                }
                _ => saturation::decide(model, &graph, effort),
            }),
        }),
    }
}

/// Decides sequential consistency: by the reads-from relation if it is known, and otherwise by a
/// search over values.
fn sequential_consistency(
    trace: &Trace<'_>,
    sources: &Sources,
    effort: Effort<'_>,
    deadline: &Deadline<'_>,
) -> Finding {
    let graph = match Graph::new(trace, sources.settled(), deadline) {
        Ok(graph) => graph,
        Err(reason) => return Finding::Unknown { reason },
    };
    if sources.are_settled() {
        return sequential::decide(&graph, effort);
    }
    // If the history is impossible without the reads that have several sources, it is impossible
    // with them.
    if let Err(breach) = saturation::one_order(&graph) {
        return breach.into();
    }
    let spec = Keyed::new(as_history::Recent::new(trace, 1));
    crate::sequential::check(&spec, &as_history::history(trace, trace.events.to_vec()), effort).finding
}
