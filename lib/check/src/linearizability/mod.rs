//! Linearizability: one order of all operations that respects real time and the specification.
//!
//! # The search
//!
//! The checker processes the returns of the history in real-time order and keeps the set of all
//! *configurations* that explain what has returned so far: a state, and which of the operations in
//! flight have taken effect. An operation that has not taken effect when it returns must do so now,
//! possibly after others in flight (just-in-time linearization: Lowe, "Testing for
//! linearizability", 2017). If no configuration is left, the prefix up to this return is the
//! shortest impossible one.
//!
//! The set of operations in flight is small, whereas the depth-first search of Wing and Gong has to
//! store sets over the whole history. Rules against redundant orders keep the number of
//! configurations small:
//!
//! 1. *Eager reads.* A read-only operation takes effect as soon as it is legal. Delaying it gains
//!    nothing.
//! 2. *Hidden writes.* Of two consecutive blind writes nobody sees the first. So it is not
//!    linearized at all. Instead a configuration stores which writes in flight *could be hidden*
//!    just before its last overwrite. If one of these returns, it is hidden there without changing
//!    the state. A write is linearized before its return only if a read in flight sees it, or if it
//!    makes another operation legal that then follows.
//! 3. *Symmetry.* Of equal operations in flight, called twins, the one that returns first takes
//!    effect first, and open ones last.
//! 4. *Useful open operations.* An open operation, one without a response, takes effect only if it
//!    changes the state or hides a write that nothing has hidden yet.
//! 5. *Dominance.* Of two configurations with the same state, one that leaves all the options of
//!    the other replaces it.
//!
//! Each rule is justified by an exchange argument: an explanation that breaks it can be changed
//! into one that keeps it. Tests compare the result with [`brute_force`] on random histories.
//!
//! # Histories that need no search
//!
//! If every operation is a read or a write, and no value is written twice, the zones of the values
//! decide in linear time, apart from sorting (Gibbons and Korach, 1997; module `zones`). If
//! elements are only added to a set, once each, and read all at once, the results determine the
//! order (`grow_only_set`). A queue in which no value is enqueued twice is decided by four patterns
//! (`fifo_queue`).
//!
//! # What it costs
//!
//! A configuration is a few words: two bit sets and the number of its state. While there are few
//! states and operations, each step of the specification is computed once. The operations in flight
//! that are legal in a state form one bit set that is updated incrementally. So an operation takes
//! some hundred nanoseconds with five clients.
//!
//! Open operations stay in flight until they have taken effect in every configuration, and multiply
//! the configurations. If there are too many, a beam search looks for one explanation, a relaxed
//! condition for a refutation, and a depth-first search that learns from conflicts for either
//! (`strategy`). Only then are more configurations kept.
//!
//! # Guarantees and limits
//!
//! The problem is NP-complete (Gibbons and Korach, 1997), so on some histories the set explodes.
//! [`Limits`] bounds steps and configurations, and with them time and memory, and [`TimeLimit`] the
//! time itself. If a limit is reached the answer is [`Verdict::Unknown`], never a guess. If the
//! specification divides the object, its parts are checked one by one, or in parallel by
//! [`check_with`].
//!
//! Left out: several threads for one part. ([`judge`](crate::judge) finds a set of operations
//! smaller than the prefix that is already impossible.)

mod automaton;
mod beam_search;
pub mod brute_force;
mod checker;
mod configuration;
mod conflict_learning;
mod explored;
mod fifo_queue;
mod flight;
mod frontier;
mod grow_only_set;
mod limits;
mod mask;
mod online;
mod problem;
#[cfg(test)]
mod random_histories;
mod reachable_states;
mod search;
mod spans;
mod strategy;
mod suffix_refutation;
mod transition;
mod witness;
mod zones;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::history::Event;
use crate::specification::{Contradiction, HistoryOf, Specification};
use crate::verdict::Verdict;

use checker::Checker;
pub(crate) use limits::Deadline;
pub use limits::{Effort, Limits, TimeLimit};
pub use online::{Online, OnlineError};
use problem::{HistoryProblem, Problem};
pub(crate) use suffix_refutation::Suffix;
pub use witness::{Witness, WitnessLimits, witness};

/// Checks a history with the default limits.
pub fn check<S: Specification>(spec: &S, history: &HistoryOf<S>) -> Verdict {
    check_within(spec, history, Limits::default())
}

/// Checks a history. The limits hold for each part of the object, where it is divided.
pub fn check_within<S: Specification>(spec: &S, history: &HistoryOf<S>, limits: Limits) -> Verdict {
    let (problem, parts) = (HistoryProblem::new(spec, history), divide(spec, history));
    let effort = Effort { limits, ..Effort::default() };
    combined(&mut parts.iter().map(|part| part.check(&problem, effort)))
}

/// Checks a history with the given effort. The verdict does not depend on the number of threads.
pub fn check_with<S>(spec: &S, history: &HistoryOf<S>, effort: Effort<'_>) -> Verdict
where
    S: Specification<Input: Sync, Output: Sync> + Sync,
{
    check_in_parallel(&HistoryProblem::new(spec, history), &divide(spec, history), effort)
}

/// Linearizability is local, so the parts are independent.
fn check_in_parallel(problem: &(dyn Problem + Sync), parts: &[Part<'_>], effort: Effort<'_>) -> Verdict {
    // Start with the longest: if a long part started last, all other threads would wait for it.
    let mut order: Vec<usize> = (0..parts.len()).collect();
    order.sort_by_key(|&index| std::cmp::Reverse(parts[index].events.len()));
    let (taken, broken) = (AtomicUsize::new(0), AtomicUsize::new(usize::MAX));
    let verdicts: Vec<OnceLock<Verdict>> = vec![OnceLock::new(); parts.len()];
    let work = || {
        while let Some(&index) = order.get(taken.fetch_add(1, Ordering::Relaxed)) {
            // A part after a broken one cannot be the first broken one.
            if index < broken.load(Ordering::Relaxed)
                && verdicts[index].get_or_init(|| parts[index].check(problem, effort)).is_violation()
            {
                broken.fetch_min(index, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..effort.threads.get().min(parts.len()) {
            scope.spawn(work);
        }
        work();
    });
    combined(&mut verdicts.into_iter().filter_map(OnceLock::into_inner))
}

/// The verdict on the whole from those on its parts: the first violation, or else the first
/// unknown.
fn combined(verdicts: &mut dyn Iterator<Item = Verdict>) -> Verdict {
    let mut whole = Verdict::Linearizable;
    for verdict in verdicts {
        if verdict.is_violation() {
            return verdict;
        } else if whole.is_linearizable() {
            whole = verdict;
        }
    }
    whole
}

/// The events of an independent part of an object, or of the whole.
pub(crate) struct Part<'a> {
    partition: Option<String>,
    pub events: Cow<'a, [Event]>,
}

impl Part<'_> {
    fn check(&self, problem: &dyn Problem, effort: Effort<'_>) -> Verdict {
        Checker::new(problem, self.partition.as_deref(), effort).check(&self.events)
    }
}

/// The parts of the object. The whole is the only part if some operation concerns more than one.
pub(crate) fn divide<'a, S: Specification>(spec: &S, history: &'a HistoryOf<S>) -> Vec<Part<'a>> {
    let mut parts: BTreeMap<S::Partition, Vec<Event>> = BTreeMap::new();
    for &event in history.events() {
        let Some(partition) = spec.partition(history.action(event.operation()).0) else {
            return vec![Part { partition: None, events: history.events().into() }];
        };
        parts.entry(partition).or_default().push(event);
    }
    let part =
        |(name, events): (_, Vec<_>)| Part { partition: Some(format!("{name:?}")), events: events.into() };
    parts.into_iter().map(part).collect()
}

/// Whether a history of one part is impossible even if open operations may take effect any number
/// of times. Then it is not linearizable; otherwise nothing is known.
pub(crate) fn is_refuted<S: Specification>(spec: &S, history: &HistoryOf<S>, effort: Effort<'_>) -> bool {
    Checker::new(&HistoryProblem::new(spec, history), Some(""), effort).is_refuted(history.events())
}

/// At most four operations whose returns make a history of one part impossible, whatever the others
/// did. Only for reads and writes with unique values, and for grow-only sets.
pub(crate) fn conflict<S: Specification>(spec: &S, history: &HistoryOf<S>) -> Option<Vec<usize>> {
    let events = history.events();
    let mut operations = match zones::Accesses::new(spec, history, events) {
        Some(accesses) => accesses.culprits(events.len())?,
        None => grow_only_set::GrowOnlySet::new(spec, history, events)?.conflict(events.len())?.operations,
    };
    operations.sort_unstable();
    operations.dedup();
    Some(operations)
}

/// The operations that make a history of one queue with distinct values impossible. `None` for a
/// history that is short enough to be explained by a search.
pub(crate) fn queue_contradiction<S: Specification>(
    spec: &S,
    history: &HistoryOf<S>,
) -> Option<Contradiction> {
    let events = Some(history.events()).filter(|events| events.len() > checker::QUEUE_EVENTS_SEARCHED_MAX)?;
    let conflict = fifo_queue::FifoQueue::new(spec, history, events)?.decide(events.len()).err()?;
    let needs_answers = conflict.needs_answers();
    let mut operations = conflict.operations;
    operations.sort_unstable();
    operations.dedup();
    Some(Contradiction { operations, needs_answers })
}
